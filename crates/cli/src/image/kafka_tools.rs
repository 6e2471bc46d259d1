//! The Apache Kafka tools that tutorials and health checks run in a broker's container.
//!
//! Each accepts the common options of its namesake and rejects all others. Most run the equivalent Milena command.

use std::{ffi::OsString, process::ExitCode};

use anyhow::{Result, bail};
use clap::{ArgGroup, Args, Parser, Subcommand, error::ErrorKind};
use options::Shared;

use crate::{context, failure, terminal::note, usage};

#[derive(Debug, Parser)]
#[command(multicall = true)]
enum Tool {
    #[command(name = "kafka-topics")]
    Topics(Topics),
    #[command(name = "kafka-console-producer")]
    Producer(Producer),
    #[command(name = "kafka-console-consumer")]
    Consumer(Consumer),
    /// Print the cluster ID
    #[command(name = "kafka-cluster", subcommand)]
    Cluster(ClusterCommand),
    /// List the brokers, without their API versions
    #[command(name = "kafka-broker-api-versions")]
    Brokers(Connection),
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Print the cluster ID
    ClusterId(Connection),
}

#[derive(Debug, Args)]
struct Connection {
    /// Comma-separated broker addresses
    #[arg(long, short, alias = "broker-list", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// A client properties file
    #[arg(long, aliases = ["producer.config", "consumer.config"], value_name = "FILE")]
    command_config: Option<String>,
}

impl Connection {
    fn arguments(&self) -> Vec<String> {
        let mut arguments = vec![format!("--bootstrap-server={}", self.bootstrap_server)];
        arguments.extend(option("command-config", self.command_config.as_ref()));
        arguments
    }
}

/// Create, list, describe, alter or delete topics; `milena topic` has more options
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("action").required(true).args(["list", "create", "describe", "alter", "delete"]))]
struct Topics {
    #[command(flatten)]
    connection: Connection,
    /// List the topic names
    #[arg(long, conflicts_with = "topic")]
    list: bool,
    /// Create a topic
    #[arg(long, requires = "topic")]
    create: bool,
    /// Describe one topic or all topics
    #[arg(long)]
    describe: bool,
    /// Add partitions to a topic
    #[arg(long, requires_all = ["topic", "partitions"])]
    alter: bool,
    /// Delete a topic
    #[arg(long, requires = "topic")]
    delete: bool,
    /// The topic name; regular expressions are not supported
    #[arg(long)]
    topic: Option<String>,
    /// The number of partitions
    #[arg(long, value_name = "N", conflicts_with_all = ["list", "describe", "delete"])]
    partitions: Option<String>,
    /// With --create: the replication factor
    #[arg(long, value_name = "N", conflicts_with_all = NOT_CREATE)]
    replication_factor: Option<String>,
    /// With --create: the broker IDs of each partition's replicas
    #[arg(long, value_name = "ID:ID,…", conflicts_with_all = NOT_CREATE)]
    replica_assignment: Option<String>,
    /// With --create: a topic config; may be repeated
    #[arg(long, value_name = "NAME=VALUE", conflicts_with_all = NOT_CREATE)]
    config: Vec<String>,
    /// With --create: succeed if the topic exists
    #[arg(long, conflicts_with_all = NOT_CREATE)]
    if_not_exists: bool,
    /// With --delete: succeed if the topic does not exist
    #[arg(long, conflicts_with_all = ["list", "create", "describe", "alter"])]
    if_exists: bool,
    /// With --list: omit internal topics
    #[arg(long, conflicts_with_all = ["create", "describe", "alter", "delete"])]
    exclude_internal: bool,
}

const NOT_CREATE: [&str; 4] = ["list", "describe", "alter", "delete"];

impl Topics {
    /// The Milena command for every action but `--list`.
    fn arguments(&self) -> Vec<String> {
        let actions = [(self.create, "create"), (self.alter, "alter"), (self.delete, "delete")];
        let action = actions.into_iter().find_map(|(is_set, action)| is_set.then_some(action)).unwrap_or("describe");
        let mut arguments = vec!["topic".to_owned(), action.to_owned()];
        arguments.extend(self.connection.arguments());
        arguments.extend(option("partitions", self.partitions.as_ref()));
        arguments.extend(option("replication-factor", self.replication_factor.as_ref()));
        arguments.extend(option("replica-assignment", self.replica_assignment.as_ref()));
        arguments.extend(self.config.iter().map(|config| format!("--config={config}")));
        arguments.extend(self.if_not_exists.then(|| "--if-not-exists".to_owned()));
        arguments.extend(self.if_exists.then(|| "--if-exists".to_owned()));
        arguments.extend(self.topic.iter().flat_map(|topic| ["--".to_owned(), topic.clone()]));
        arguments
    }
}

/// Produce each line of standard input as a record; `milena produce` has more options
#[derive(Debug, Args)]
struct Producer {
    #[command(flatten)]
    connection: Connection,
    /// The topic name
    #[arg(long)]
    topic: String,
    /// parse.key or key.separator; may be repeated
    #[arg(long, visible_alias = "reader-property", value_name = "NAME=VALUE")]
    property: Vec<String>,
}

impl Producer {
    fn arguments(&self) -> Result<Vec<String>> {
        let properties = Properties::parse(&self.property, &["parse.key", "key.separator"])?;
        let mut arguments = vec!["produce".to_owned(), "--quiet".to_owned()];
        arguments.extend(self.connection.arguments());
        if properties.flag("parse.key", false)? {
            arguments.push(format!("--key-separator={}", properties.key_separator()));
        }
        arguments.extend(["--".to_owned(), self.topic.clone()]);
        Ok(arguments)
    }
}

/// Print records until interrupted; `milena consume` has more options
#[derive(Debug, Args)]
struct Consumer {
    #[command(flatten)]
    connection: Connection,
    /// The topic name
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// A regular expression for the topic names
    #[arg(long, value_name = "REGEX", conflicts_with = "topic")]
    include: Option<String>,
    /// Start at the first record, unless the group has a committed offset
    #[arg(long)]
    from_beginning: bool,
    /// The consumer group
    #[arg(long)]
    group: Option<String>,
    /// Read only this partition
    #[arg(long, value_name = "N")]
    partition: Option<String>,
    /// Where to start in the partition: an offset, 'earliest' or 'latest'
    #[arg(long, requires = "partition")]
    offset: Option<String>,
    /// Exit after this many records
    #[arg(long, value_name = "N")]
    max_messages: Option<String>,
    /// read_committed or read_uncommitted
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// key.separator, or print.timestamp, .partition, .offset, .headers, .key or .value; may be repeated
    #[arg(long, visible_alias = "formatter-property", value_name = "NAME=VALUE")]
    property: Vec<String>,
}

/// The properties that select a record's fields, with their formats, in the order of Kafka's output.
const FIELDS: [(&str, &str); 6] = [
    ("print.timestamp", "Timestamp:%T"),
    ("print.partition", "Partition:%p"),
    ("print.offset", "Offset:%o"),
    ("print.headers", "%h"),
    ("print.key", "%k"),
    ("print.value", "%v"),
];

impl Consumer {
    fn arguments(&self) -> Result<Vec<String>> {
        let mut arguments = vec!["consume".to_owned(), "--follow".to_owned(), format!("--format={}", self.format()?)];
        arguments.extend(self.connection.arguments());
        arguments.extend(self.include.is_some().then(|| "--regex".to_owned()));
        arguments.extend(self.from_beginning.then(|| "--from-beginning".to_owned()));
        arguments.extend(option("group", self.group.as_ref()));
        arguments.extend(option("partition", self.partition.as_ref()));
        arguments.extend(self.offset.as_deref().map(|offset| match offset {
            "earliest" => "--offset=beginning".to_owned(),
            "latest" => "--offset=end".to_owned(),
            offset => format!("--offset={offset}"),
        }));
        arguments.extend(option("max-records", self.max_messages.as_ref()));
        arguments.extend(option("isolation", self.isolation_level.as_ref()));
        arguments.push("--".to_owned());
        arguments.extend(self.topic.iter().chain(&self.include).cloned());
        Ok(arguments)
    }

    fn format(&self) -> Result<String> {
        let supported: Vec<&str> = FIELDS.iter().map(|(name, _)| *name).chain(["key.separator"]).collect();
        let properties = Properties::parse(&self.property, &supported)?;
        let mut fields = Vec::new();
        for (name, format) in FIELDS {
            fields.extend(properties.flag(name, name == "print.value")?.then_some(format));
        }
        let separator = properties.key_separator().replace('\\', r"\\").replace('%', "%%");
        Ok(format!(r"{}\n", fields.join(&separator)))
    }
}

/// The `--property` options of a console tool.
struct Properties<'a>(Vec<(&'a str, &'a str)>);

impl<'a> Properties<'a> {
    fn parse(options: &'a [String], supported: &[&str]) -> Result<Self> {
        let pair = |option: &'a String| option.split_once('=').filter(|(name, _)| supported.contains(name));
        match options.iter().map(pair).collect() {
            Some(pairs) => Ok(Self(pairs)),
            // The rejected property may be a secret, so the message does not repeat it.
            None => bail!("in this image, --property supports only NAME=VALUE for {}", supported.join(", ")),
        }
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|(key, _)| *key == name).map(|(_, value)| *value)
    }

    fn flag(&self, name: &str, default: bool) -> Result<bool> {
        match self.get(name).map(|value| value.trim().to_ascii_lowercase().parse::<bool>()) {
            None => Ok(default),
            Some(Ok(value)) => Ok(value),
            Some(Err(_)) => bail!("{name} must be true or false"),
        }
    }

    fn key_separator(&self) -> &'a str {
        self.get("key.separator").unwrap_or("\t")
    }
}

fn option(name: &str, value: Option<&String>) -> Option<String> {
    value.map(|value| format!("--{name}={value}"))
}

/// Runs the tool called `name`. Returns `None` if the image has no such tool.
pub(super) fn run(name: &str, arguments: &[OsString]) -> Option<ExitCode> {
    if !Tool::has_subcommand(name) {
        return None;
    }
    let words: Vec<OsString> = [name.into()].into_iter().chain(arguments.iter().cloned()).collect();
    let code = match Tool::try_parse_from(&words) {
        Ok(tool) => execute(&tool).unwrap_or_else(|error| failure::report_lines(Err(error))),
        Err(help) if !help.use_stderr() => help.exit(),
        Err(error) => {
            let is_unsupported = error.kind() == ErrorKind::UnknownArgument;
            _ = usage::without_secrets(error, &words).print();
            if is_unsupported {
                note!("This image's {name} supports only the common options. For more, see `milena --help`.");
            }
            ExitCode::FAILURE
        }
    };
    // Kafka's tools and container health checks use only 0 and 1.
    Some(if code == ExitCode::SUCCESS { code } else { ExitCode::FAILURE })
}

fn execute(tool: &Tool) -> Result<ExitCode> {
    let milena = |arguments: Vec<String>| Ok(super::milena(arguments.iter().map(String::as_str)));
    match tool {
        Tool::Topics(topics) if topics.list => print_metadata(&topics.connection, None, |metadata| {
            let listed = metadata.topics.into_iter().filter(|topic| !(topic.internal && topics.exclude_internal));
            listed.map(|topic| topic.name).collect()
        }),
        Tool::Topics(topics) => milena(topics.arguments()),
        Tool::Producer(producer) => milena(producer.arguments()?),
        Tool::Consumer(consumer) => milena(consumer.arguments()?),
        Tool::Cluster(ClusterCommand::ClusterId(connection)) => {
            print_metadata(connection, Some(&[]), |metadata| vec![format!("Cluster ID: {}", metadata.cluster_id)])
        }
        Tool::Brokers(connection) => print_metadata(connection, Some(&[]), |metadata| {
            note!("note: in this image, kafka-broker-api-versions lists only the brokers");
            let line = |broker: &client::cluster::Broker| {
                format!("{} (id: {} rack: {})", broker.address(), broker.id, broker.rack.as_deref().unwrap_or("null"))
            };
            metadata.brokers.iter().map(line).collect()
        }),
    }
}

/// Prints lines about the cluster in the format of Kafka's tools, because scripts parse them.
fn print_metadata(
    connection: &Connection,
    topics: Option<&[&str]>,
    lines: impl FnOnce(client::cluster::Metadata) -> Vec<String>,
) -> Result<ExitCode> {
    #[derive(Parser)]
    struct Options {
        #[command(flatten)]
        shared: Shared,
    }
    let options = match Options::try_parse_from(["milena".to_owned()].into_iter().chain(connection.arguments())) {
        Ok(options) => options,
        Err(_) => bail!("--bootstrap-server must be HOST:PORT,…, and --command-config a file name"),
    };
    Ok(context::run(&options.shared, async |context| {
        let metadata = context.cluster().await?.metadata(topics, false).await?;
        Ok(lines(metadata).iter().try_for_each(|line| context.out.line(line))?)
    }))
}
