//! The current row of each key in each partition: the schemas `latest` and `debezium`.
//!
//! A process that serves many queries keeps a map for each partition, and a query only fetches what is new. A topic
//! whose maps do not fit is read in passes, each for a share of the keys' hashes.
//!
//! A scan reads to the end that its last Fetch names, not to a fixed one: the cleaner may remove a record for a newer
//! one beyond a fixed end, and the key would be missing.
//!
//! With a warehouse, `table` adds the keys that the log does not change, so keys outlive retention.

mod audit;
mod duplicates;
mod map;
mod nulls;
mod superseded;
mod table;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use client::{
    Cluster,
    consumer::{ConsumeError, OffsetAndEpoch, RangeReader},
};
use datafusion::{catalog::Session, execution::memory_pool::MemoryReservation, logical_expr::Expr};
use parking_lot::Mutex;
use protocol::types::{Offset, Uuid};
use registry::codec::Part;
use tools_common::table_problem::Cause;

pub(super) use self::{audit::Audit, table::find as find_table};
use self::{
    duplicates::{Conflict, Duplicates, Sighting},
    map::{Entry, Hashes, Keys, Map},
    superseded::KeyHash,
    table::{Files, TableRows},
};
use super::{
    SqlError,
    deleted::is_deleted,
    ranges,
    run::Log,
    scan::{Output, Source, Work},
    schemas::Access,
};
use crate::{
    drift::{Position, Tracker},
    rows::{
        change::{Change, Classifier, Mode, UNDECODABLE_KEY},
        declared::Typing,
        decode::{Record, as_text},
        event::Event,
    },
};

/// How long a topic that was too large is not tried again.
const TOO_LARGE_FOR: Duration = Duration::from_secs(600);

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
    /// Takes what the events of a partition have shown.
    fn audit_log(&self, source: &Source, log: &Log, partition: &Partition) {
        if self.mode != Mode::Debezium {
            return;
        }
        self.audit.merge(&partition.tracker, log.partition);
        let start = log.offsets.start.0.max(partition.coverage.missed_until);
        if source.stored.is_none() && start > 0 && !partition.map.is_truncated {
            self.audit.mark_incomplete(log.partition, start);
        }
    }

    /// Takes a current row or a delete, and warns if a row may have outlived its key.
    fn check_key(&self, source: &Source, key: &[u8], sighting: Sighting) {
        let topic = &source.topic.name;
        let what = match self.duplicates.as_ref().and_then(|all| all.lock().add(key, sighting)) {
            None => return,
            Some(Conflict::TwoRows(one, other)) => format!("partitions {one} and {other}"),
            Some(Conflict::MissedDelete { row, delete }) => {
                format!("partition {row} that a later record in partition {delete} did not delete")
            }
        };
        let key = as_text(key, &mut String::new()).chars().take(KEY_SHOWN_MAX).collect::<String>();
        source.run.note(Some(format!(
            "key '{key}' of topic '{topic}' has a row in {what}, and other keys may have too\nA record only replaces \
             or deletes a row in its own partition. Adding partitions or changing the schema of the key moves keys, \
             and leaves their old rows behind."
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
        // An append table adds nothing to a log that still has its beginning.
        let needs_table = |log: &Log| is_keyed || is_resumed || log.offsets.start > Offset::ZERO;
        (with_table, logs) = logs.into_iter().partition::<Vec<_>, _>(needs_table);
        for log in &mut with_table {
            let rest = stored.rest_of(cluster, source, log, &(0..i64::MAX)).await?;
            if is_keyed {
                *log = rest;
            }
        }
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
    let audit = Arc::new(Audit::new(source)?);
    source.run.add_audit(Arc::clone(&audit));
    let share = Share {
        logs: with_table,
        keys,
        mode: source.layout.mode,
        compares_text: files.as_ref().is_some_and(|files| !files.stored.columns.mode().is_keyed()),
        duplicates: (!has_one_partition).then(|| Arc::new(Mutex::new(duplicates))),
        audit,
        bytes_max: engine.limits.map_bytes / (workers + 2 * usize::from(files.is_some())),
        files,
    };
    let from_log = |worker| Share {
        logs: logs.iter().skip(worker).step_by(workers).cloned().collect(),
        files: None,
        ..share.clone()
    };
    let from_table = share.files.is_some().then(|| share.clone());
    Ok((0..workers).map(from_log).chain(from_table).map(Work::Latest).collect())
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

/// What reading a log has shown about it.
#[derive(Clone, Copy, Debug, Default)]
struct Coverage {
    /// Retention has overtaken the reader up to this offset.
    missed_until: i64,
    has_gaps: bool,
}

/// A map, the memory that it has, and how far it has read.
#[derive(Debug)]
struct Partition {
    map: Map,
    position: Option<OffsetAndEpoch>,
    coverage: Coverage,
    /// Only used in Debezium mode.
    tracker: Tracker,
    /// Whether a change depends on a schema that was not found. It may be found later, so the map cannot be kept.
    is_provisional: bool,
    memory: MemoryReservation,
    /// The memory of all kept maps, if this is one.
    total: Option<Arc<AtomicUsize>>,
}

impl Partition {
    fn new(map: Map, memory: MemoryReservation, total: Option<Arc<AtomicUsize>>) -> Self {
        let (coverage, tracker) = Default::default();
        Self { map, position: None, coverage, tracker, is_provisional: false, memory, total }
    }

    /// Takes a change event before the map does.
    fn observe(&mut self, at: Position, change: Change<'_>, event: &Event<'_>) {
        self.tracker.observe(at, change, event);
        self.map.keeps_all_keys = self.tracker.needs_key_check(at);
        if let Change::Upsert(key) = change
            && (event.has_old_key || self.map.keeps_all_keys)
            && let Some(earlier) = self.map.get(key).map(|entry| entry.record(at.partition))
        {
            if event.has_old_key && earlier.value.is_some() {
                self.tracker.mark(Cause::KeyReused, at.next());
            }
            if self.map.keeps_all_keys {
                self.tracker.observe_repeated_key(earlier.position(), at.timestamp);
            }
        }
    }

    /// Returns whether there is memory for the map as it is now.
    fn account(&mut self, bytes_max: usize) -> bool {
        let (old, new) = (self.memory.size(), self.map.bytes());
        let others = self.total.as_ref().map_or(0, |total| total.load(Relaxed).saturating_sub(old));
        if new > old && others + new > bytes_max || self.memory.try_resize(new).is_err() {
            return false;
        }
        self.total.iter().for_each(|total| _ = total.fetch_add(new.wrapping_sub(old), Relaxed));
        true
    }

    fn clear(&mut self) {
        (self.map, self.position, self.is_provisional) = (Map::default(), None, false);
        (self.coverage, self.tracker) = Default::default();
        let freed = self.memory.free();
        self.total.iter().for_each(|total| _ = total.fetch_sub(freed, Relaxed));
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Keys look different to a user who cannot decode them, and events look different under each typing.
type Name = (Uuid, String, Access, Mode, Typing);

#[derive(Debug)]
struct KeptTopic {
    partitions: BTreeMap<i32, Arc<tokio::sync::Mutex<Partition>>>,
    used: Instant,
    too_large_since: Option<Instant>,
}

/// The maps that stay between queries.
#[derive(Debug, Default)]
pub(super) struct Kept {
    topics: Mutex<BTreeMap<Name, KeptTopic>>,
    bytes: Arc<AtomicUsize>,
}

fn name(source: &Source) -> Name {
    (source.topic.id, source.topic.name.clone(), source.access, source.layout.mode, source.decoder.typing())
}

impl Kept {
    /// `None` if the topic is too large.
    fn partition(&self, source: &Source, index: i32) -> Option<Arc<tokio::sync::Mutex<Partition>>> {
        let (mut topics, now) = (self.topics.lock(), Instant::now());
        let new = || KeptTopic { partitions: BTreeMap::new(), used: now, too_large_since: None };
        let topic = topics.entry(name(source)).or_insert_with(new);
        topic.used = now;
        if topic.too_large_since.is_some_and(|since| now - since < TOO_LARGE_FOR) {
            return None;
        }
        let new = || {
            let (memory, total) = (source.run.user.engine.reservation("latest"), Some(Arc::clone(&self.bytes)));
            Arc::new(Partition::new(Map::default(), memory, total).into())
        };
        Some(Arc::clone(topic.partitions.entry(index).or_insert_with(new)))
    }

    /// Drops the maps of the topic that was used least recently, other than `own`. Returns whether there was one.
    fn make_room(&self, own: &Name) -> bool {
        let mut topics = self.topics.lock();
        let others = topics.iter().filter(|(name, topic)| *name != own && !topic.partitions.is_empty());
        let oldest = others.min_by_key(|(_, topic)| topic.used).map(|(name, _)| name.clone());
        oldest.and_then(|name| topics.remove(&name)).is_some()
    }

    fn give_up(&self, own: &Name) {
        if let Some(topic) = self.topics.lock().get_mut(own) {
            (topic.partitions, topic.too_large_since) = (BTreeMap::new(), Some(Instant::now()));
        }
    }
}

pub(super) async fn read(cluster: &Cluster, share: &Share, out: &mut Output) -> Result<(), SqlError> {
    let source = Arc::clone(&out.source);
    let engine = &source.run.user.engine;
    let mut table = match &share.files {
        Some(files) => Some(TableRows::new(share, files, out).await?),
        None => None,
    };
    for (index, log) in share.logs.iter().enumerate() {
        // Only a Fetch shows that this user may read what another has left in a map.
        let entries = match engine.kept.as_ref().filter(|_| table.is_none()) {
            Some(kept) => read_kept(cluster, (kept, index == 0), log, share, out).await?,
            None => None,
        };
        match entries {
            Some(entries) => send(log.partition, entries, share, None, out).await?,
            None => read_in_passes(cluster, log, share, table.as_mut(), out).await?,
        }
        if out.is_done() {
            break;
        }
    }
    match table {
        Some(table) => table.send(cluster, out).await,
        None => Ok(()),
    }
}

/// `None` if the topic is too large to keep.
async fn read_kept(
    cluster: &Cluster,
    (kept, must_fetch): (&Kept, bool),
    log: &Log,
    share: &Share,
    out: &mut Output,
) -> Result<Option<Vec<Entry>>, SqlError> {
    let source = Arc::clone(&out.source);
    let Some(partition) = kept.partition(&source, log.partition) else { return Ok(None) };
    let mut partition = super::panics::ResetOnPanic::new(partition.lock().await, Partition::clear);
    let bytes_max = source.run.user.engine.limits.map_bytes;
    let make_room = |partition: &mut Partition| loop {
        if partition.account(bytes_max) {
            return true;
        }
        if !kept.make_room(&name(&source)) {
            return false;
        }
    };
    while must_fetch || partition.position.is_none_or(|position| position.offset != log.offsets.end) {
        let is_new = partition.position.is_none();
        match catch_up(cluster, log, &mut partition, None, make_room, out).await {
            Ok(Outcome::Current) => break,
            Ok(Outcome::TooLarge) => {
                partition.clear();
                kept.give_up(&name(&source));
                return Ok(None);
            }
            Ok(Outcome::Outdated) | Err(SqlError::Read(ConsumeError::Truncated { .. })) if !is_new => partition.clear(),
            Ok(Outcome::Outdated) => unreachable!("a new map has missed nothing"),
            Err(error) => return Err(error),
        }
    }
    partition.map.drop_below(log.offsets.start.0);
    share.audit_log(&source, log, &partition);
    let entries = partition.map.entries(share.keys.as_deref());
    if partition.is_provisional {
        partition.clear();
    }
    Ok(Some(entries))
}

async fn read_in_passes(
    cluster: &Cluster,
    log: &Log,
    share: &Share,
    mut table: Option<&mut TableRows<'_>>,
    out: &mut Output,
) -> Result<(), SqlError> {
    let mut open = vec![Hashes::ALL];
    while let Some(hashes) = open.pop().filter(|_| !out.is_done()) {
        let memory = out.source.run.user.engine.reservation("latest");
        let map = Map::of(hashes, table.is_some());
        let mut partition = Partition::new(map, memory, None);
        if share.mode == Mode::Debezium {
            partition.tracker = share.audit.tracker();
        }
        let make_room = |partition: &mut Partition| loop {
            if partition.account(share.bytes_max) {
                return true;
            }
            match partition.map.halve() {
                Some(other) => open.push(other),
                None => return false,
            }
        };
        let Outcome::Current = catch_up(cluster, log, &mut partition, share.keys.as_deref(), make_room, out).await?
        else {
            return Err(SqlError::Memory);
        };
        share.audit_log(&out.source, log, &partition);
        let awaits_passes = !open.is_empty() && partition.tracker.key_check_start(log.partition).is_some();
        share.audit.set_keys_unchecked(log.partition, awaits_passes);
        if let Some(table) = &mut table {
            table.cover(log, partition.coverage);
            if partition.map.is_truncated {
                table.truncate();
            }
        }
        send(log.partition, partition.map.entries(share.keys.as_deref()), share, table.as_deref_mut(), out).await?;
    }
    Ok(())
}

enum Outcome {
    Current,
    TooLarge,
    /// The cleaner has passed the map, and may have removed a tombstone that the map has not seen.
    Outdated,
}

/// Brings a map up to the end of its partition. With `keys`, it takes only records that may have one of them.
async fn catch_up(
    cluster: &Cluster,
    log: &Log,
    partition: &mut Partition,
    keys: Option<&Keys>,
    mut make_room: impl FnMut(&mut Partition) -> bool,
    out: &mut Output,
) -> Result<Outcome, SqlError> {
    let source = Arc::clone(&out.source);
    let (run, failed, mut text) = (&source.run, |error| source.failed(error), String::new());
    let (mode, mut classifier) = (source.layout.mode, Classifier::new(source.layout.mode));
    let (is_new, mut has_undecodable_keys) = (partition.position.is_none(), false);
    let from = partition.position.filter(|it| it.offset >= log.offsets.start).unwrap_or(log.offsets.start.into());
    run.progress.add_work((log.offsets.end.0 - from.offset.0).max(0));
    let (range, bytes) = ((from, log.offsets.end), run.user.engine.limits.fetch_bytes);
    let mut reader = RangeReader::new(cluster, source.partition(log.partition), range, bytes).to_current_end();
    while let Some(chunk) = reader.next().await.map_err(failed)? {
        if source.stored.is_some() {
            run.add_missed(&source.topic.name, &chunk.missed);
        }
        if !chunk.missed.is_empty() {
            partition.coverage.missed_until = chunk.missed.end.0;
        }
        let mut next = chunk.offsets.start;
        for batch in chunk.batches().map_err(failed)? {
            let batch = batch.map_err(failed)?;
            let is_whole =
                batch.header.base_offset <= next && batch.header.record_count > batch.header.last_offset_delta;
            if !is_whole && !is_new {
                return Ok(Outcome::Outdated);
            }
            partition.coverage.has_gaps |= !is_whole;
            next = batch.header.next_offset();
            // The reader's position is behind this batch, whatever its end was.
            for record in batch.records(chunk.offsets.start..Offset(i64::MAX)) {
                let record = Record::new(log.partition, &record.map_err(failed)?);
                for part in Part::BOTH {
                    let is_classified = classifier.decodes(&record, part);
                    if let Some(framed) = (is_classified || part == Part::Key).then(|| record.framed(part)).flatten() {
                        source.prepare(&record, part, &mut out.decoder).await?;
                        partition.is_provisional |= is_classified && out.decoder.open(part, framed).is_err();
                    }
                }
                // In Debezium mode, the key of a change is already decoded.
                let shown = (mode == Mode::Upsert).then(|| out.decoder.decoded_key(&record, &mut text));
                let shown = shown.filter(|text| text.is_some() || record.framed(Part::Key).is_some());
                let (change, event) = classifier.classify(&record, &mut out.decoder);
                if change == Change::Truncate && source.topic.partitions.len() > 1 {
                    return Err(ambiguous_truncate(&source, log.partition, record.offset));
                }
                if mode == Mode::Debezium {
                    has_undecodable_keys |= event.is_key_undecodable;
                    // Another user may be able to decode the key, so it is no problem of the table.
                    partition.observe(record.position(), change, &Event { is_key_undecodable: false, ..event });
                }
                partition.map.put(&record, change, shown, keys);
            }
            if !make_room(partition) {
                return Ok(Outcome::TooLarge);
            }
        }
        partition.map.drop_below(chunk.log.start.0);
        partition.position = Some(reader.position());
        run.progress.advance(&chunk);
    }
    if partition.coverage.has_gaps && source.stored.as_ref().is_some_and(|stored| stored.columns.mode().is_keyed()) {
        run.note(Some(format!(
            "topic '{}' was compacted beyond the end of its table, so the result may have rows whose tombstones are \
             gone\nRun `milena table sync` with --mode {} to update the table.",
            source.topic.name,
            mode.name()
        )));
    }
    if has_undecodable_keys {
        partition.is_provisional = true;
        warn_of_undecodable_keys(&source);
    }
    Ok(Outcome::Current)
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
    if share.mode == Mode::Debezium {
        let mut records = entries.iter().map(|entry| entry.record(partition));
        share.audit.add_rows(records.find(|record| record.value.is_some()).map(|oldest| Some(oldest.position())));
    }
    for entry in entries {
        if out.is_done() {
            break;
        }
        let (record, mut key) = (entry.record(partition), entry.key());
        if share.compares_text {
            source.prepare(&record, Part::Key, &mut out.decoder).await?;
            // The writer of the table could decode it.
            if source.access == Access::Denied && record.framed(Part::Key).is_some() {
                warn_of_undecodable_keys(&source);
            }
            key = superseded::key_text(share.mode, &record, &mut out.decoder, &mut text);
        }
        if let Some(table) = &mut table {
            table.supersede(KeyHash::new(partition, key), out).await?;
        }
        let is_live = record.value.is_some();
        share.check_key(&source, key, Sighting { partition, timestamp: record.timestamp, is_live });
        if is_live {
            out.push(&record).await?;
        }
    }
    Ok(())
}
