//! Three nodes, each broker and controller, and each of either product.

use std::{
    ffi::OsStr,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use testkit::{
    certificates::{Certificates, Store},
    cluster::{Quorum, Roles, node_home},
    kafka::Kafka,
    logins::{self, Login},
    node::{Node, Product},
    process,
};

use super::network::{self, Network};
use crate::checks::{
    numbers::{GROUP, TOPIC},
    tiers,
};

/// Time limit for a start and for catching up. Apache Kafka refuses a killed node for nine seconds.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(180);
const IDS: [i32; 3] = [1, 2, 3];
/// One directory id for each node, for voters that the metadata log names.
const DIRECTORIES: [&str; 3] = ["3Db5QLSqSZieL3rJBUUegA", "L3zMBUQ2TF6kX9kpEUhAhQ", "Qx0WmTgMRFyhTfJkeTbG8A"];

const PROPERTIES: &str = "\
inter.broker.listener.name=PLAINTEXT
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=4
offsets.topic.replication.factor=3
transaction.state.log.num.partitions=4
group.consumer.min.session.timeout.ms=6000
group.consumer.session.timeout.ms=10000
group.consumer.min.heartbeat.interval.ms=1000
group.consumer.heartbeat.interval.ms=2000
group.initial.rebalance.delay.ms=0
";

/// The login of clients where they have to be secret.
pub(super) const SCRAM: Login = Login { mechanism: "SCRAM-SHA-512", ..logins::CLIENT };

/// Which broker a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Kafka,
    Milena,
    /// The previous release of Milena.
    Previous,
}

/// Who may connect to the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    /// Everybody.
    Open,
    /// Who logs in, by SASL_PLAINTEXT.
    Logins,
    /// Who logs in, by SASL_SSL. What clients may do there is in ACLs.
    Secured,
}

/// How the nodes are set up.
#[derive(Clone, Copy)]
pub(super) struct Setup<'a> {
    pub quorum: Quorum,
    /// Whether the clients' topics are tiered.
    pub is_tiered: bool,
    pub entry: Entry,
    /// More lines for the node at a place. They override the common ones.
    pub properties: &'a dyn Fn(usize, &Node) -> String,
}

/// What `milena cluster describe` says.
#[derive(Debug)]
struct State {
    controller: Option<usize>,
    is_whole: bool,
}

pub(super) struct Cluster {
    kafka: Kafka,
    milena: PathBuf,
    previous: Option<PathBuf>,
    nodes: Vec<Node>,
    kinds: Vec<Kind>,
    /// If each node has a network namespace of its own.
    network: Option<Network>,
    /// Whether the clients' topics are tiered.
    pub(super) is_tiered: bool,
    /// The folder for them.
    archive: PathBuf,
    entry: Entry,
    /// The file with which clients log in, if they have to.
    pub(super) client_file: Option<PathBuf>,
    /// The same for the programs that watch the cluster.
    admin_file: Option<PathBuf>,
}

/// The folder of each node, in the folder of its cluster.
pub(super) fn homes(home: &Path) -> [PathBuf; 3] {
    IDS.map(|id| node_home(home, id))
}

impl Cluster {
    /// Formats the directories of three nodes, each with its own product.
    pub(super) fn format(
        (kafka, milena, previous): (&Kafka, &Path, Option<PathBuf>),
        kinds: [Kind; 3],
        Setup { quorum, is_tiered, entry, properties }: Setup<'_>,
        first_port: Option<u16>,
        network: Option<Network>,
        home: &Path,
    ) -> Result<Cluster> {
        let mut cluster = Cluster {
            kafka: kafka.clone(),
            milena: milena.to_owned(),
            previous,
            nodes: Vec::new(),
            kinds: kinds.to_vec(),
            network,
            is_tiered,
            archive: home.join("archive"),
            entry,
            client_file: None,
            admin_file: None,
        };
        fs::create_dir_all(home)?;
        let jaas = home.join("jaas.conf");
        let certificates = match entry {
            Entry::Open => None,
            Entry::Logins => {
                cluster.let_in(home, [logins::CLIENT; 2], "SASL_PLAINTEXT", "")?;
                None
            }
            Entry::Secured => {
                fs::write(&jaas, logins::jaas_file())?;
                let made = Certificates::make(&home.join("certificates"))?;
                cluster.let_in(home, [SCRAM, logins::ADMIN], "SASL_SSL", &made.trust("", Store::Jks))?;
                Some(made)
            }
        };
        let mut builder = testkit::cluster::Cluster::builder(cluster.product(Kind::Milena), home);
        builder = builder.size(3).voters(quorum, &IDS).first_port(first_port);
        if cluster.network.is_some() {
            builder = builder.hosts(|id| network::host(id as usize - 1));
        }
        let nodes = builder.properties(&cluster.properties(certificates.as_ref())).build()?;
        for (place, id) in IDS.into_iter().enumerate() {
            nodes.configure(id, Roles::Combined, &properties(place, nodes.node(id)))?;
        }

        let voter = |(id, directory)| format!("{id}@{}:{directory}", nodes.node(id).controller_address());
        let voters = IDS.into_iter().zip(DIRECTORIES).map(voter).collect::<Vec<_>>().join(",");
        let user = format!("SCRAM-SHA-512=[name={},password={}]", SCRAM.user, SCRAM.password);
        let mut options = Vec::new();
        if quorum == Quorum::Dynamic {
            options.extend(["--initial-controllers", &voters]);
        }
        if entry == Entry::Secured {
            options.extend(["--add-scram", &user]);
        }
        for (place, mut node) in nodes.into_nodes().into_iter().enumerate() {
            node.hand_over(cluster.product(kinds[place]));
            node.format(&options)?;
            let node = node.with_prefix(cluster.network.as_ref().map_or_else(Vec::new, |it| it.prefix(place)));
            cluster.nodes.push(match &certificates {
                Some(certificates) => node.with_tls(certificates.client(false)).with_jaas(jaas.clone()),
                None if entry == Entry::Logins => node.with_logins(),
                None => node,
            });
        }
        Ok(cluster)
    }

    /// The lines that every node has in its `server.properties`.
    fn properties(&self, certificates: Option<&Certificates>) -> String {
        let mut text = PROPERTIES.to_owned();
        if let Some(certificates) = certificates {
            text += &secured(certificates);
        } else if self.entry == Entry::Logins {
            text += &logins::of_listeners(&["PLAINTEXT", "CONTROLLER"].map(|name| (name, "SASL_PLAINTEXT")));
        }
        if self.is_tiered {
            let settings = tiers::SETTINGS.iter().filter(|setting| !setting.contains("replication.factor"));
            settings.for_each(|setting| text.extend([setting, "\n"]));
            let _ = writeln!(text, "rsm.config.dir={}", self.archive.display());
        }
        if self.previous.is_some() {
            text += super::cleanup::PROPERTIES;
        }
        text
    }

    /// Writes the files with which clients and administrators log in.
    fn let_in(&mut self, home: &Path, logins: [Login; 2], protocol: &str, more: &str) -> Result<()> {
        let [client, admin] = ["client", "admin"].map(|name| home.join(format!("{name}.properties")));
        for (file, login) in [&client, &admin].into_iter().zip(logins) {
            fs::write(file, login.properties(protocol) + more)?;
        }
        (self.client_file, self.admin_file) = (Some(client), Some(admin));
        Ok(())
    }

    /// Lets the clients use their topic and their group, where that needs ACLs.
    pub(super) fn grant(&self) -> Result<()> {
        let principal = format!("User:{}", SCRAM.user);
        for words in [&["produce", TOPIC][..], &["consume", TOPIC, "--group", GROUP]] {
            if self.entry == Entry::Secured {
                let mut add = Command::new(&self.milena);
                add.args(["acl", "add", &principal]).args(words).args(["--bootstrap-server", &self.bootstrap()]);
                process::run(add.args(self.command_config()), "", NODE_TIMEOUT)?.success()?;
            }
        }
        Ok(())
    }

    fn product(&self, kind: Kind) -> Product {
        match kind {
            Kind::Kafka => Product::Kafka(self.kafka.clone()),
            Kind::Milena => Product::Milena(self.milena.clone()),
            Kind::Previous => Product::Milena(self.previous.clone().expect("the scenario requires --previous")),
        }
    }

    /// Starts all nodes at once, and waits until the cluster is [whole](Self::wait_until_whole).
    pub(super) fn start(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::launch)?;
        self.wait_until_whole().map(drop)
    }

    /// The addresses of all nodes.
    pub(super) fn bootstrap(&self) -> String {
        self.nodes.iter().map(Node::address).collect::<Vec<_>>().join(",")
    }

    pub(super) fn kind(&self, place: usize) -> Kind {
        self.kinds[place]
    }

    pub(super) fn node(&mut self, place: usize) -> &mut Node {
        &mut self.nodes[place]
    }

    pub(super) fn nodes(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nodes.iter_mut()
    }

    /// Cuts the links between a node and others, in these directions, or mends them. Clients still reach all of them.
    pub(super) fn cut(&self, place: usize, others: &[usize], sends: bool, hears: bool, is_cut: bool) -> Result<()> {
        let network = self.network.as_ref().context("all nodes are in one network")?;
        for &other in others {
            if sends {
                network.cut(place, other, is_cut)?;
            }
            if hears {
                network.cut(other, place, is_cut)?;
            }
        }
        Ok(())
    }

    /// Lets the other product go on with a node that is stopped, from its next start on.
    pub(super) fn hand_over(&mut self, place: usize, kind: Kind) {
        let product = self.product(kind);
        self.nodes[place].hand_over(product);
        self.kinds[place] = kind;
    }

    /// Waits until all brokers are up and all replicas in sync; returns the node that is the active controller.
    pub(super) fn wait_until_whole(&self) -> Result<usize> {
        let begin = Instant::now();
        loop {
            let state = self.describe();
            if let Ok(State { controller: Some(controller), is_whole: true }) = state {
                return Ok(controller);
            }
            if begin.elapsed() > NODE_TIMEOUT {
                bail!("the cluster is not whole after {} s: {state:?}", NODE_TIMEOUT.as_secs());
            }
            thread::sleep(Duration::from_millis(250));
        }
    }

    /// How many copies of segments are in the folder of the clients' tiered topics.
    pub(super) fn copies(&self) -> Result<usize> {
        tiers::copies(&self.archive.join("kafka-tiered-storage"))
    }

    /// The node that is the active controller, if anybody knows one.
    pub(super) fn controller(&self) -> Option<usize> {
        self.describe().ok()?.controller
    }

    /// What one of Apache Kafka's programs prints about this cluster.
    pub(super) fn tool(&self, name: &str, words: &[&str]) -> Result<String> {
        let output = process::run(self.tool_command(name).args(words), "", NODE_TIMEOUT)?;
        output.success().with_context(|| format!("{name} {}", words.join(" ")))
    }

    /// One of Apache Kafka's programs, connected to this cluster.
    pub(super) fn tool_command(&self, name: &str) -> Command {
        let mut program = self.kafka.program(name);
        program.args(["--bootstrap-server", &self.bootstrap()]).args(self.command_config());
        program
    }

    /// With these words, commands of both products log in.
    fn command_config(&self) -> impl Iterator<Item = &OsStr> {
        self.admin_file.iter().flat_map(|file| [OsStr::new("--command-config"), file.as_os_str()])
    }

    /// `milena` with these arguments, which are separated by spaces.
    pub(super) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.milena);
        command.args(arguments.split(' ')).args(["--bootstrap-server", &self.bootstrap()]).args(self.command_config());
        command
    }

    /// The same with the credentials of the clients, which are not super users.
    pub(super) fn client_command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.milena);
        command.args(arguments.split(' ')).args(["--bootstrap-server", &self.bootstrap()]);
        command.args(self.client_file.iter().flat_map(|file| [OsStr::new("--command-config"), file.as_os_str()]));
        command
    }

    /// What a [command](Self::command) prints.
    pub(super) fn cli(&self, arguments: &str, input: &str) -> Result<String> {
        process::run(&mut self.command(arguments), input, NODE_TIMEOUT)?.success()
    }

    fn describe(&self) -> Result<State> {
        let text = self.cli("cluster describe --output json", "")?;
        let ill = number(&text, "under_replicated_partitions")? + number(&text, "leaderless_partitions")?;
        let up = text.matches("\"state\": \"up\"").count();
        let quorum = text.split_once("\"quorum\":").context("no quorum")?.1;
        // It is null while nobody leads.
        let controller = number(quorum, "leader").ok().and_then(|id| usize::try_from(id).ok()?.checked_sub(1));
        Ok(State { controller, is_whole: up == self.nodes.len() && ill == 0 })
    }
}

/// What operators of a secured cluster have in their `server.properties`, besides the JAAS file.
fn secured(certificates: &Certificates) -> String {
    let users = [logins::NODE, logins::ADMIN].map(|login| format!("User:{}", login.user)).join(";");
    format!(
        "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users={users}\n\
         {}{}",
        certificates.node("", Store::Jks),
        certificates.trust("", Store::Jks)
    )
}

/// The first number of that name in a JSON text. There is no need for more than that.
fn number(json: &str, name: &str) -> Result<u64> {
    let value = json.split_once(&format!("\"{name}\": ")).map(|(_, rest)| rest.split([',', '\n']).next());
    value.flatten().and_then(|value| value.trim().parse().ok()).with_context(|| format!("no number {name} in {json}"))
}
