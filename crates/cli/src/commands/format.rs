//! `milena format`: prepares the log directories of a node for its first start.

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::{Result, bail};
use clap::Args;
use metadata::{MetadataRecord, MetadataVersion, config::ServerConfig, controller::features};
use protocol::{sorted::SortedMap, types::BrokerId};
use quorum::{Formatted, Formatter, InitialVoters, VoterSet};
use server::runtime;
use storage::OsDisk;

use super::{restore, server::read_config};
use crate::failure::Usage;

pub(super) mod scram;

/// Format a node's log directories before its first startup
///
/// Formats all directories in log.dirs and metadata.log.dir. If you add a directory later, run the command again with
/// --ignore-formatted, which leaves the others unchanged. The options match Apache Kafka's `kafka-storage format`, and
/// either server can start on a directory formatted by the other.
///
/// If the node has run before, first check that its disks are mounted. Starting on a new directory abandons any records
/// that exist only on the old disk, and they may remain lost even if that disk comes back.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Format {
    /// The node's server.properties
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// The cluster ID; generate one with `milena random-uuid`
    #[arg(short = 't', long, value_name = "ID")]
    cluster_id: String,
    /// Make this node the only voter; others may join the quorum later
    #[arg(short, long)]
    standalone: bool,
    /// Format the node to join an existing quorum
    #[arg(short = 'N', long, conflicts_with = "standalone")]
    no_initial_controllers: bool,
    /// The initial voters, as a comma-separated list of id@host:port:directory-id; must be the same on all of them
    #[arg(short = 'I', long, value_name = "VOTERS", conflicts_with_all = ["standalone", "no_initial_controllers"])]
    initial_controllers: Option<String>,
    /// Format only the directories that are not formatted yet
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Restore topics from remote storage (milena.remote.storage) after losing the rest of the cluster
    ///
    /// The old cluster must no longer be running. Its ID is in the milena.cluster file in remote storage. Only tiered
    /// topics are restored, without records that had not been uploaded. They get unlimited retention; other configs and
    /// groups are lost. Transactions whose end marker was not uploaded are aborted. A multi-node cluster also requires
    /// --broker-list.
    #[arg(long, conflicts_with = "ignore_formatted")]
    restore: bool,
    /// The IDs of all brokers that will host the restored topics, such as 1,2,3; format every node with the same list
    #[arg(long, value_name = "IDS", value_delimiter = ',', requires = "restore")]
    broker_list: Vec<i32>,
    /// The Kafka release whose feature levels the cluster starts with
    #[arg(short, long, value_name = "RELEASE")]
    release_version: Option<String>,
    /// Set an initial feature level, such as transaction.version=1; may be repeated
    #[arg(short, long, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    /// Add a user, as SCRAM-SHA-512=[name=ann,password=…]; may be repeated
    #[arg(short = 'S', long, value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
}

const AFTER_HELP: &str = "\
Examples:
  milena format -c server.properties -t $(milena random-uuid) --standalone

In a cluster, every node requires the same cluster ID. With a static quorum (controller.quorum.voters):
  milena format -c server.properties -t 4L6g3nShT-eMCtK--X86sw

To restore tiered topics when only remote storage is left:
  milena format -c server.properties -t 4L6g3nShT-eMCtK--X86sw -s --restore

To restore a multi-node cluster, run this on each node:
  milena format -c server.properties -t ID --restore --broker-list 1,2,3

After adding a directory to log.dirs, format again with the same cluster ID:
  milena format -c server.properties -t 4L6g3nShT-eMCtK--X86sw -s -g

Exit codes:
  0  all directories are formatted
  1  a directory could not be formatted
  2  the command line is invalid";

/// Formats the directories.
pub(crate) fn run(command: &Format) -> Result<()> {
    let config = read_config(&command.config, &[])?;
    let voters = voters(command, &config)?;
    let mut records = records(command)?;
    records.extend(scram::records(command.add_scram.iter().map(String::as_str))?);
    if command.restore {
        let brokers = restored_on(command, &config)?;
        let found = restore::find(&config, Some(&command.cluster_id))?;
        restore::format(&config, &found, &brokers, voters, records)?;
        crate::terminal::to_stdout(&restore::report(&found));
        return Ok(());
    }
    let wanted = Formatter { cluster_id: &command.cluster_id, voters, records };
    let now = runtime::Clock::start().now().wall;
    let done = quorum::format(&OsDisk, &config, &wanted, command.ignore_formatted, &mut runtime::new_uuid, now)?;
    for (dir, formatted) in done {
        crate::terminal::to_stdout(&match formatted {
            Formatted::Now => format!("Formatted {dir} for cluster {}\n", command.cluster_id),
            Formatted::Before => format!("{dir} is already formatted and was not changed\n"),
        });
    }
    Ok(())
}

/// The brokers that get the restored topics.
fn restored_on(command: &Format, config: &ServerConfig) -> Result<Vec<BrokerId>> {
    let node = config.node_id;
    if command.broker_list.is_empty() {
        if command.standalone && config.roles.broker {
            return Ok(vec![BrokerId(node)]);
        }
        bail!(Usage(
            "--restore: specify all brokers that will host the topics, such as --broker-list 1,2,3; use the same \
             list on every node"
                .into()
        ));
    }
    let brokers: BTreeSet<i32> = command.broker_list.iter().copied().collect();
    if brokers.len() < command.broker_list.len() {
        bail!(Usage("--broker-list: duplicate broker ID".into()));
    }
    if let Some(id) = brokers.iter().find(|id| **id < 0) {
        bail!(Usage(format!("--broker-list: {id} is not a valid broker ID")));
    }
    match (config.roles.broker, brokers.contains(&node)) {
        (true, false) => bail!(Usage(format!(
            "--broker-list does not include this node ({node}); if it should host no restored topics, omit --restore"
        ))),
        (false, true) => bail!(Usage(format!("--broker-list: node {node} is a controller only"))),
        _ => Ok(brokers.into_iter().map(BrokerId).collect()),
    }
}

/// The first voters of the quorum, according to the rules of Kafka's formatter.
fn voters(command: &Format, config: &ServerConfig) -> Result<InitialVoters> {
    let is_static = !config.quorum_voters.is_empty();
    if is_static && (command.standalone || command.initial_controllers.is_some()) {
        let option = if command.standalone { "--standalone" } else { "--initial-controllers" };
        bail!(Usage(format!(
            "controller.quorum.voters already defines the voters; remove either that config or {option}"
        )));
    }
    let voters = if command.standalone {
        if !config.roles.controller {
            bail!(Usage("--standalone is for controllers, and process.roles makes this node a broker only".into()));
        }
        InitialVoters::Standalone
    } else if let Some(text) = &command.initial_controllers {
        let voters = VoterSet::from_initial(text, &config.controller_listener_name);
        let voters = voters.map_err(|error| Usage(format!("--initial-controllers: {error}")))?;
        if voters.is_empty() {
            bail!(Usage("--initial-controllers: no voters specified".into()));
        }
        InitialVoters::Initial(voters)
    } else if command.no_initial_controllers || is_static || !config.roles.controller {
        InitialVoters::Elsewhere
    } else {
        bail!(Usage(
            "no voters specified; add --standalone to make this node the only one, --initial-controllers to list \
             several, or --no-initial-controllers to join an existing quorum"
                .into()
        ));
    };
    Ok(voters)
}

/// The initial feature levels.
fn records(command: &Format) -> Result<Vec<MetadataRecord>> {
    let mut levels = SortedMap::new();
    for feature in &command.feature {
        let Some((name, level)) = feature.split_once('=') else {
            bail!(Usage(format!("--feature {feature}: expected FEATURE=LEVEL")));
        };
        let supported = features::supported(false);
        let range = supported.get(name).ok_or_else(|| {
            let known = supported.keys().cloned().collect::<Vec<_>>().join(", ");
            Usage(format!("--feature {feature}: unknown feature; supported features are {known}"))
        })?;
        let level = level.parse::<i16>().ok().filter(|level| range.contains(level)).ok_or_else(|| {
            Usage(format!("--feature {feature}: {name} supports levels {} to {}", range.start(), range.end()))
        })?;
        levels.insert(name.to_owned(), level);
    }
    let is_dynamic = command.standalone || command.no_initial_controllers || command.initial_controllers.is_some();
    if levels.remove("kraft.version").is_some_and(|level| level != i16::from(is_dynamic)) {
        bail!(Usage(format!(
            "--feature kraft.version: the level must be {} with this quorum configuration",
            i16::from(is_dynamic)
        )));
    }
    let version = match (&command.release_version, levels.remove(MetadataVersion::FEATURE)) {
        (Some(_), Some(_)) => {
            bail!(Usage("--release-version and --feature metadata.version cannot be used together".into()))
        }
        (None, level) => level.map_or(MetadataVersion::DEFAULT, MetadataVersion),
        (Some(release), None) => MetadataVersion::of_release(release)
            .filter(|version| *version <= MetadataVersion::LATEST)
            .ok_or_else(|| Usage(format!("--release-version {release}: supported releases are {}", releases())))?,
    };
    quorum::records_of(version, &levels).map_err(|error| Usage(error.to_string()).into())
}

/// From the first release to the last, as `3.3-IV3 to 4.4-IV2`.
fn releases() -> String {
    let [first, last] = [MetadataVersion::MIN, MetadataVersion::LATEST].map(|version| version.name().unwrap_or("?"));
    format!("{first} to {last}")
}
