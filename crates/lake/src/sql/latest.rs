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

mod audit;
mod duplicates;
mod kept;
mod map;
mod nulls;
mod partition;
mod reader;
mod superseded;
mod table;
#[cfg(test)]
mod tests;
mod unread;

use std::{collections::BTreeSet, sync::Arc};

use client::Cluster;
use datafusion::{catalog::Session, logical_expr::Expr};
use parking_lot::Mutex;
use protocol::types::Offset;
use registry::codec::Part;

use self::{
    audit::Audit,
    duplicates::{Conflict, Duplicates, Sighting},
    map::{Entry, Keys},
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
    change::{Mode, UNDECODABLE_KEY},
    decode::{Decoder, as_text},
};

/// How many characters of a key a warning repeats.
const KEY_SHOWN_MAX: usize = 100;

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
    /// Shared by all threads of a scan. `None` if the topic has a single partition.
    duplicates: Option<Arc<Mutex<Duplicates>>>,
    audit: Arc<Audit>,
    /// The memory for a map that is not kept, and as much again for the rows of the table.
    bytes_max: usize,
}

impl Share {
    /// Whether an append table has older events of these logs. Unlike a keyed table, it has not checked their keys.
    fn has_append_table(&self) -> bool {
        self.files.as_ref().is_some_and(|files| !files.stored.columns.mode().is_keyed())
    }

    /// Passes an entry to [`Self::check_key`], and returns its key in the form that the table has.
    async fn check_entry<'a>(
        &self,
        source: &Source,
        (partition, entry): (i32, &'a Entry),
        decoder: &mut Decoder,
        text: &'a mut String,
    ) -> Result<&'a [u8], SqlError> {
        let (record, mut key) = (entry.record(partition), entry.key());
        if self.compares_text {
            source.prepare(&record, Part::Key, decoder).await?;
            // The writer of the table could decode it.
            if source.access == Access::Denied && record.framed(Part::Key).is_some() {
                warn_of_undecodable_keys(source);
            }
            key = superseded::key_text(self.mode, &record, decoder, text);
        }
        let is_live = record.value.is_some();
        self.check_key(source, key, Sighting { partition, timestamp: record.timestamp, is_live });
        Ok(key)
    }

    /// Takes a current row or a delete, and warns if a row may have outlived its key.
    fn check_key(&self, source: &Source, key: &[u8], sighting: Sighting) {
        let topic = &source.topic.name;
        let (what, exception) = match self.duplicates.as_ref().and_then(|all| all.lock().add(key, sighting)) {
            None => return,
            Some(Conflict::TwoRows(one, other)) => (format!("partitions {one} and {other}"), ""),
            Some(Conflict::MissedDelete { row, delete }) => (
                format!("partition {row} that a later record in partition {delete} did not delete"),
                " If that record was a tombstone for such an old row, this one is current.",
            ),
        };
        let key = as_text(key, &mut String::new()).chars().take(KEY_SHOWN_MAX).collect::<String>();
        source.run.note(Some(format!(
            "key '{key}' of topic '{topic}' has a row in {what}, and other keys may have too\nA record only replaces \
             or deletes a row in its own partition. Adding partitions or changing the schema of the key moves keys, \
             and leaves their old rows behind.{exception}"
        )));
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
    let duplicates = Duplicates::new(engine.limits.map_bytes / DUPLICATES_DIVISOR / duplicates::KEY_BYTES);
    let has_one_partition = source.topic.partitions.len() == 1 && !is_resumed;
    let share = Share {
        logs: with_table,
        keys,
        mode: source.layout.mode,
        compares_text: files.as_ref().is_some_and(|files| !files.stored.columns.mode().is_keyed()),
        duplicates: (!has_one_partition).then(|| Arc::new(Mutex::new(duplicates))),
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
        let key = share.check_entry(&source, (partition, &entry), &mut out.decoder, &mut text).await?;
        if let Some(table) = &mut table {
            table.supersede(KeyHash::new(partition, key), out).await?;
        }
        let record = entry.record(partition);
        if record.value.is_some() {
            out.push(&record).await?;
        }
    }
    Ok(())
}
