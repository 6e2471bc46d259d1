//! `milena storage`: looks at the remote store of tiered topics.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use client::{
    Admin, Consumer,
    admin::{OffsetSpec, list_offsets},
    consumer::{ConsumerOptions, Isolation},
};
use metadata::topic_name::REMOTE_LOG_METADATA;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Offset, TopicPartition},
};
use serde_json::{Value, json};
use server::runtime;
use tiered_storage::{Differences, Inventory, StoredSegment};

use crate::{
    context::{Context, Shared},
    terminal::note,
    text::{self, Table},
};

/// How long to wait for records before looking again.
const POLL: Duration = Duration::from_millis(500);

/// How often to say how far the check is. An object store needs a request for each copy.
const PROGRESS: Duration = Duration::from_secs(5);

/// Inspect the remote storage of tiered topics
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Storage {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Compare remote storage with the cluster's remote log metadata
    ///
    /// Reports missing or incomplete remote segments, files without metadata, and segments of unknown topics, for
    /// example after a restore from a backup. Makes no changes.
    #[command(after_help = "Examples:\n  milena storage check ./archive\n  milena storage check s3://bucket/prefix")]
    Check {
        /// The directory or URL, as in milena.remote.storage
        store: String,
    },
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Storage) -> Result<()> {
    let Action::Check { store } = &command.action;
    let cluster = context.cluster().await?;
    let cluster_id = cluster.metadata(Some(&[]), false).await?.cluster_id;
    let disks = runtime::Disks::of_store(store)?;
    let folder = Path::new(store);
    let mut inventory =
        Inventory::read(&*disks.all, folder, &cluster_id).with_context(|| format!("cannot check {store}"))?;
    let topic = cluster.topic(REMOTE_LOG_METADATA, false).await.context("this cluster has no tiered topics")?;
    let indexes = topic.partitions.iter().map(|partition| partition.index);
    let partitions = indexes.map(|index| TopicPartition::new(REMOTE_LOG_METADATA, index)).collect::<Vec<_>>();
    let ask = |spec| partitions.iter().map(|partition| (partition.clone(), spec)).collect::<SortedMap<_, _>>();
    let mut ends = SortedMap::<TopicPartition, Offset>::new();
    for (partition, listed) in list_offsets(&cluster, &ask(OffsetSpec::Latest), Isolation::default()).await? {
        match listed {
            Ok(listed) => _ = ends.insert(partition, listed.offset),
            Err(code) => bail!("cannot read {partition}: {}", code.message()),
        }
    }
    let mut consumer = Consumer::new(cluster.clone(), ConsumerOptions::default());
    consumer.assign_at(&ask(OffsetSpec::Earliest)).await?;
    while !consumer.positions().is_empty() {
        let read = consumer.positions().iter().filter(|(partition, at)| **at >= ends[partition]);
        let read = read.map(|(partition, _)| partition.clone()).collect::<Vec<_>>();
        read.iter().for_each(|partition| consumer.unassign(partition));
        if !consumer.positions().is_empty() {
            for record in consumer.poll(POLL).await? {
                inventory.replay(record.value.as_deref().unwrap_or_default(), record.producer_id);
            }
        }
    }
    let topics = Admin::new(cluster).topics(None).await?.iter().map(|topic| topic.id).collect::<SortedSet<_>>();
    let mut told_at = Instant::now();
    let progress = |done: usize, all: usize| {
        if told_at.elapsed() >= PROGRESS {
            note!("checked {} of {}", text::count(done as i64), copies(all));
            told_at = Instant::now();
        }
    };
    let found = inventory.compare(|id| topics.contains(&id), progress)?;
    show(context, &found)?;
    if !found.missing.is_empty() {
        context.out.flush()?;
        bail!("{store} is missing {}", copies(found.missing.len()));
    }
    Ok(())
}

fn show(context: &mut Context, found: &Differences) -> Result<()> {
    if context.out.is_json() {
        let list = |copies: &[StoredSegment]| copies.iter().map(to_json).collect::<Vec<_>>();
        let Differences { complete, bytes, unlisted, missing, orphaned } = found;
        let found = json!({
            "copies": complete,
            "bytes": bytes,
            "unlisted": list(unlisted),
            "missing": list(missing),
            "orphaned": list(orphaned),
        });
        return Ok(context.out.json(&found)?);
    }
    let size = text::size(i64::try_from(found.bytes).unwrap_or(i64::MAX));
    context.out.line(format!("The remote log metadata lists {}, {size}.", copies(found.complete)))?;
    let kinds = [
        (
            &found.missing,
            "Missing or incomplete in remote storage",
            "Consumers that reach these records get KAFKA_STORAGE_ERROR, unless a local log or another remote \
             segment has them.",
        ),
        (
            &found.unlisted,
            "Not in the remote log metadata",
            "The cluster does not read these files. If it has lost disks, they may hold the only copy of some \
             records: copy them to another location, and read them with `milena dev --remote DIR --restore`.",
        ),
        (
            &found.orphaned,
            "Segments of unknown topics",
            "These topics do not exist, or you are not authorized to see them. If they were just deleted, their \
             remote segments will be deleted too.",
        ),
    ];
    if kinds.iter().all(|(copies, ..)| copies.is_empty()) {
        context.out.line("Remote storage matches the metadata.")?;
    }
    for (copies, title, meaning) in kinds.into_iter().filter(|(copies, ..)| !copies.is_empty()) {
        context.out.line("")?;
        context.out.title(title)?;
        context.out.line(meaning)?;
        context.out.table(&table(copies), 2)?;
    }
    Ok(())
}

fn copies(count: usize) -> String {
    if count == 1 { "1 remote segment".to_owned() } else { format!("{} remote segments", text::count(count as i64)) }
}

/// A line for each partition.
fn table(of: &[StoredSegment]) -> Table {
    let mut partitions = SortedMap::<(&str, i32, String), (usize, u64, Offset)>::new();
    for copy in of {
        let sum = partitions.entry((&copy.topic, copy.partition, copy.topic_id.to_string()));
        let (count, bytes, first) = sum.or_insert((0, 0, copy.base));
        (*count, *bytes, *first) = (*count + 1, *bytes + copy.bytes, copy.base.min(*first));
    }
    let mut table = Table::new(&["TOPIC", ">PARTITION", "TOPIC ID", ">SEGMENTS", ">SIZE", ">FIRST OFFSET"]);
    for ((topic, partition, id), (count, bytes, first)) in partitions {
        let size = text::size(i64::try_from(bytes).unwrap_or(i64::MAX));
        table.row([topic.to_owned(), partition.to_string(), id, text::count(count as i64), size, first.to_string()]);
    }
    table
}

fn to_json(copy: &StoredSegment) -> Value {
    json!({
        "topic": copy.topic,
        "partition": copy.partition,
        "topic_id": copy.topic_id.to_string(),
        "first_offset": copy.base.0,
        "id": copy.id.to_string(),
        "bytes": copy.bytes,
        "file": copy.stem.with_extension("log").display().to_string(),
    })
}
