//! `--restore`, of `milena dev` and `milena format`: new nodes begin with the tiered topics in a remote store.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use metadata::{MetadataRecord, config::ServerConfig};
use protocol::types::BrokerId;
use quorum::{Formatter, InitialVoters};
use server::runtime;
use storage::{OsDisk, log_dir::read_meta_properties};
use tiered_storage::{AbortedTransaction, Restorable, RestorableTopic};

use crate::{failure::Usage, terminal::note, text};
use threads::Threads;

mod threads;

/// Looks for topics in the remote store of a new node.
///
/// # Arguments
/// - `cluster_id`: the id that the user wants, if any. It has to be that of the cluster which wrote the copies.
pub(super) fn find(config: &ServerConfig, cluster_id: Option<&str>) -> Result<Restorable> {
    let Some(folder) = &config.remote_storage else {
        bail!(Usage("--restore: set milena.remote.storage to the location of the remote segments".to_owned()));
    };
    refuse_data(config)?;
    let (disks, readers) = (runtime::Disks::new(config)?, Threads::new(|line| note!("{line}")));
    let found = Restorable::find(&*disks.all, Path::new(folder), config.remote_layout, cluster_id, &readers);
    let found = found.with_context(|| format!("cannot restore topics from {folder}"))?;
    if let Some(wanted) = cluster_id.filter(|id| *id != found.cluster_id) {
        let id = &found.cluster_id;
        bail!(Usage(format!("--restore: {folder} belongs to cluster {id}, not to {wanted}; use --cluster-id {id}")));
    }
    found.warnings.iter().for_each(|warning| note!("warning: {warning}"));
    Ok(found)
}

fn refuse_data(config: &ServerConfig) -> Result<()> {
    for dir in config.all_log_dirs() {
        if read_meta_properties(&OsDisk, Path::new(dir))?.is_some() {
            bail!("{dir} already contains data; omit --restore to use it, or choose another directory");
        }
    }
    Ok(())
}

/// Formats the directories of a new node, and restores the topics in them.
///
/// # Arguments
/// - `brokers`: those that get the topics. They are the same for all nodes.
/// - `records`: the first levels of features.
pub(super) fn format(
    config: &ServerConfig,
    found: &Restorable,
    brokers: &[BrokerId],
    voters: InitialVoters,
    mut records: Vec<MetadataRecord>,
) -> Result<()> {
    refuse_data(config)?;
    let now = runtime::Clock::start().now().wall;
    if config.roles.broker {
        found.write(&OsDisk, Path::new(&config.log_dirs[0]), BrokerId(config.node_id), brokers, now)?;
    }
    records.extend(found.records(brokers, now));
    let wanted = Formatter { cluster_id: &found.cluster_id, voters, records };
    quorum::format(&OsDisk, config, &wanted, false, &mut runtime::new_uuid, now)?;
    Ok(())
}

/// What was restored, in lines for people.
pub(super) fn report(found: &Restorable) -> String {
    let line = |topic: &RestorableTopic| {
        let partitions = text::counted(i64::from(topic.partitions), "partition");
        let name = client::escape::controls(&topic.name);
        let aborted = |AbortedTransaction { partition, producer_id, start }: &AbortedTransaction| {
            format!(
                "  {name}-{partition}: aborted the transaction of producer {producer_id} starting at offset {start}, \
                 because its end marker was not uploaded\n"
            )
        };
        let aborted = topic.aborted.iter().map(aborted).collect::<String>();
        format!("Restored {name}: {partitions}, {}\n{aborted}", text::counted(topic.records, "record"))
    };
    let notes = [
        "Remote storage contains only partitions with uploaded segments. If a topic had more, add them before \
         producing keyed records: milena topic alter NAME --partitions …\n",
        "These topics now have unlimited retention. To set a limit: milena topic alter NAME --set retention.ms=…\n",
    ];
    found.topics().iter().map(line).chain(notes.map(str::to_owned)).collect()
}
