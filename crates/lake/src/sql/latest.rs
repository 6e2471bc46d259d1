//! The current row of each key in each partition: the schemas `latest` and `debezium`.
//!
//! A process that serves many queries keeps a map for each partition, and a query only fetches what is new. A topic
//! whose maps do not fit is read in passes, each for a share of the keys' hashes.
//!
//! A scan reads to the end that its last Fetch names, not to a fixed one: the cleaner may remove a record for a newer
//! one beyond a fixed end, and the key would be missing.
//!
//! With a warehouse, `table` adds the keys that the log does not change, so keys outlive retention.
//!
//! - `reader` goes through the logs of one thread, `partition` fills a map from one, and `kept` stores maps.
//! - `audit` warns if the rows may differ from their source, and `unread` gives it what a scan has skipped.
//! - `moved_keys` warns of keys in two partitions. `duplicates` compares them, and uses `spill` if they do not fit.

mod audit;
mod duplicates;
mod kept;
mod map;
mod moved_keys;
mod nulls;
mod partition;
mod reader;
mod spill;
mod superseded;
mod table;
#[cfg(test)]
mod tests;
mod unread;

use std::{collections::BTreeSet, sync::Arc};

use client::Cluster;
use datafusion::{catalog::Session, logical_expr::Expr};
use protocol::types::Offset;
use registry::codec::Part;

use self::{
    audit::Audit,
    duplicates::Sighting,
    map::{Entry, Keys},
    moved_keys::MovedKeys,
    reader::Reader,
    superseded::KeyHash,
    table::{Files, TableRows},
};
pub(super) use self::{kept::Kept, table::find as find_table, unread::AuditedScan};
use super::{
    SqlError,
    deleted::is_deleted,
    ranges,
    run::Log,
    scan::{Output, Source, Work},
    schemas::Access,
};
use crate::rows::{
    Headers,
    change::{Mode, UNDECODABLE_KEY},
    decode::{Decoder, Record},
};

/// The part of the memory for maps that is used to find keys in two partitions.
const DUPLICATES_DIVISOR: usize = 16;

/// The partitions of one thread.
#[derive(Clone, Debug)]
pub(super) struct Share {
    pub(super) logs: Vec<Log>,
    pub(super) keys: Option<Arc<Keys>>,
    /// The table that has the older rows of these partitions.
    pub(super) files: Option<Arc<Files>>,
    mode: Mode,
    /// Whether keys are compared as `kafka_key` shows them, because an append table does not have their bytes.
    compares_text: bool,
    /// `None` if the topic has a single partition.
    moved_keys: Option<Arc<MovedKeys>>,
    audit: Arc<Audit>,
    /// The memory for a map that is not kept, and as much again for the rows of the table.
    bytes_max: usize,
}

impl Share {
    /// Whether an append table has older events of these logs. Unlike a keyed table, it has not checked their keys.
    fn has_append_table(&self) -> bool {
        self.files.as_ref().is_some_and(|files| !files.stored.columns.mode().is_keyed())
    }

    /// Passes a current row or a delete to [`MovedKeys`], and returns its key in the form that the table has.
    async fn check_record<'a, 'b: 'a>(
        &self,
        source: &Source,
        (record, mut key): (&Record<'b, impl Headers<'b>>, &'a [u8]),
        decoder: &mut Decoder,
        text: &'a mut String,
    ) -> Result<&'a [u8], SqlError> {
        if self.compares_text {
            source.prepare(record, Part::Key, decoder).await?;
            // The writer of the table could decode it.
            if source.access == Access::Denied && record.framed(Part::Key).is_some() {
                warn_of_undecodable_keys(source);
            }
            key = superseded::key_text(self.mode, record, decoder, text);
        }
        if let Some(moved_keys) = &self.moved_keys {
            let Record { partition, timestamp, value, .. } = *record;
            moved_keys.add(source, key, Sighting { partition, timestamp, is_live: value.is_some() });
        }
        Ok(key)
    }
}

/// Divides the partitions among threads. One thread reads all those that need the table, because a file can have rows
/// of any partition.
pub(super) async fn share(
    cluster: &Cluster,
    source: &Source,
    mut logs: Vec<Log>,
    query: (&dyn Session, &[Expr]),
    workers: usize,
) -> Result<Vec<Work>, SqlError> {
    let (mut with_table, mut files) = (Vec::new(), None);
    let is_resumed = source.stored.as_ref().is_some_and(|stored| stored.offsets.generation() > 0);
    if let Some(stored) = &source.stored {
        let is_keyed = stored.columns.mode().is_keyed();
        if let Some((partition, offset)) = stored.offsets.keyed.as_ref().and_then(|progress| progress.stopped_at) {
            return Err(ambiguous_truncate(source, partition, offset));
        }
        (with_table, logs) = logs.into_iter().partition::<Vec<_>, _>(|log| follows_table(source, log));
        skip_synced(cluster, source, &mut with_table).await?;
        // The table may also have partitions that the topic no longer has.
        if !with_table.is_empty() || is_resumed || is_deleted(&source.topic) {
            // In an append table, a row that fails a condition still replaces an older row.
            let query = if is_keyed { query } else { (query.0, &[][..]) };
            let parts = stored.share(source, query, (false, 1)).await?.concat();
            let mut ignored = source.topic.partitions.iter().map(|it| it.index).collect::<BTreeSet<_>>();
            with_table.iter().for_each(|log| _ = ignored.remove(&log.partition));
            files = Some(Arc::new(Files { stored: Arc::clone(stored), parts, ignored }));
        }
    }
    // A condition on anything else would bring an old value back.
    let keys = ranges::keys(query.1).map(|keys| Arc::new(Keys::new(keys)));
    let engine = &source.run.user.engine;
    let is_lookup = keys.is_some() && engine.kept.is_some();
    let workers = if is_lookup { 1 } else { workers }.min(logs.len()).max(usize::from(files.is_none()));
    let has_one_partition = source.topic.partitions.len() == 1 && !is_resumed;
    let share = Share {
        logs: with_table,
        keys,
        mode: source.layout.mode,
        compares_text: files.as_ref().is_some_and(|files| !files.stored.columns.mode().is_keyed()),
        moved_keys: (!has_one_partition)
            .then(|| Arc::new(MovedKeys::new(engine.limits.map_bytes / DUPLICATES_DIVISOR))),
        audit: Arc::new(Audit::new(source, has_one_partition)?),
        bytes_max: engine.limits.map_bytes / (workers + 2 * usize::from(files.is_some())),
        files,
    };
    source.run.add_scan(AuditedScan::new(source, &share));
    let from_log = |worker| Share {
        logs: logs.iter().skip(worker).step_by(workers).cloned().collect(),
        files: None,
        ..share.clone()
    };
    let from_table = share.files.is_some().then(|| share.clone());
    Ok((0..workers).map(from_log).chain(from_table).map(Work::Latest).collect())
}

/// Whether the table has rows that come before this log. An append table adds nothing to a log that is still whole.
fn follows_table(source: &Source, log: &Log) -> bool {
    source.stored.as_ref().is_some_and(|stored| {
        stored.columns.mode().is_keyed() || stored.offsets.generation() > 0 || log.offsets.start > Offset::ZERO
    })
}

/// Removes what a keyed table has from logs that follow the table, and warns of records that are in neither.
async fn skip_synced(cluster: &Cluster, source: &Source, logs: &mut [Log]) -> Result<(), SqlError> {
    let Some(stored) = &source.stored else { return Ok(()) };
    for log in logs {
        let rest = stored.rest_of(cluster, source, log, &(0..i64::MAX)).await?;
        if stored.columns.mode().is_keyed() {
            *log = rest;
        }
    }
    Ok(())
}

fn ambiguous_truncate(source: &Source, partition: i32, offset: i64) -> SqlError {
    SqlError::Failed(format!(
        "cannot apply the truncate event at offset {offset} of partition {partition}: topic '{}' has several \
         partitions, and Debezium writes the event to only one, so it is unknown which rows of the others came before \
         it; use a topic with one partition, and take a new snapshot",
        source.topic.name
    ))
}

fn warn_of_skipped(source: &Source) {
    source.run.note(Some(format!(
        "the result leaves out records of topic '{}' that have no key or are not Debezium change events\nFor a table \
         without a primary key, set the connector's message.key.columns.",
        source.topic.name
    )));
}

fn warn_of_undecodable_keys(source: &Source) {
    source.run.note(Some(format!("for some records of topic '{}', {UNDECODABLE_KEY}", source.topic.name)));
}

pub(super) async fn read(cluster: &Cluster, share: &Share, out: &mut Output) -> Result<(), SqlError> {
    let source = Arc::clone(&out.source);
    let mut table = match &share.files {
        Some(files) => Some(TableRows::new(share, files, out).await?),
        None => None,
    };
    let mut reader = Reader::new(cluster, &source, share);
    while let Some(pass) = reader.next(&mut out.decoder).await? {
        if let Some(table) = &mut table {
            table.cover(&pass);
        }
        send(pass.log.partition, pass.entries, share, table.as_mut(), out).await?;
        if out.is_done() {
            return Ok(());
        }
    }
    if let Some(table) = table {
        table.send(cluster, out).await?;
        if !out.is_done() {
            share.logs.iter().for_each(|log| share.audit.set_checked(log.partition));
        }
    }
    if share.audit.unchecked().is_empty() {
        unread::check(&source, share).await;
    }
    Ok(())
}

/// Sends the entries that have a row. All of them supersede the rows of their keys in the table.
async fn send(
    partition: i32,
    mut entries: Vec<Entry>,
    share: &Share,
    mut table: Option<&mut TableRows<'_>>,
    out: &mut Output,
) -> Result<(), SqlError> {
    let (source, mut text) = (Arc::clone(&out.source), String::new());
    entries.sort_by_cached_key(Entry::offset);
    let oldest = entries.iter().map(|entry| entry.record(partition)).find(|record| record.value.is_some());
    share.audit.add_rows(oldest.map(|record| Some(record.position())));
    for entry in entries {
        if out.is_done() {
            break;
        }
        let record = entry.record(partition);
        let key = share.check_record(&source, (&record, entry.key()), &mut out.decoder, &mut text).await?;
        if let Some(table) = &mut table {
            table.supersede(KeyHash::new(partition, key), out).await?;
        }
        if record.value.is_some() {
            out.push(&record).await?;
        }
    }
    Ok(())
}
