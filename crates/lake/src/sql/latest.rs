//! The last record of each key in each partition.
//!
//! A process that serves many queries keeps a map for each partition, and a query only fetches what is new. A topic
//! whose maps do not fit is read in passes, each for a share of the keys' hashes.
//!
//! A scan reads to the end that its last Fetch names, not to a fixed one: the cleaner may remove a record for a newer
//! one beyond a fixed end, and the key would be missing.

mod map;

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
use datafusion::execution::memory_pool::MemoryReservation;
use parking_lot::Mutex;
use protocol::types::{Offset, Uuid};
use registry::codec::Part;

use self::map::{Entry, Hashes, Keys, Map};
use super::{
    SqlError,
    run::Log,
    scan::{Output, Source, Work},
    schemas::Access,
};
use crate::rows::decode::Record;

/// How long a topic that was too large is not tried again.
const TOO_LARGE_FOR: Duration = Duration::from_secs(600);

/// The partitions of one thread.
#[derive(Clone, Debug)]
pub(super) struct Share {
    pub(super) logs: Vec<Log>,
    pub(super) keys: Option<Arc<Keys>>,
    /// The memory for a map that is not kept.
    bytes_max: usize,
}

pub(super) fn share(source: &Source, logs: Vec<Log>, keys: Option<BTreeSet<String>>, workers: usize) -> Vec<Work> {
    let engine = &source.run.user.engine;
    let is_lookup = keys.is_some() && engine.kept.is_some();
    let workers = if is_lookup { 1 } else { workers.min(logs.len()).max(1) };
    let (keys, bytes_max) = (keys.map(|keys| Arc::new(Keys::new(keys))), engine.limits.map_bytes / workers);
    let own = |worker| logs.iter().skip(worker).step_by(workers).cloned().collect();
    (0..workers).map(|worker| Work::Latest(Share { logs: own(worker), keys: keys.clone(), bytes_max })).collect()
}

/// A map, the memory that it has, and how far it has read.
#[derive(Debug)]
struct Partition {
    map: Map,
    position: Option<OffsetAndEpoch>,
    memory: MemoryReservation,
    /// The memory of all kept maps, if this is one.
    total: Option<Arc<AtomicUsize>>,
}

impl Partition {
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
        (self.map, self.position) = (Map::default(), None);
        let freed = self.memory.free();
        self.total.iter().for_each(|total| _ = total.fetch_sub(freed, Relaxed));
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Keys look different to a user who cannot decode them.
type Name = (Uuid, String, Access);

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
    (source.topic.id, source.topic.name.clone(), source.access)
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
            Arc::new(Partition { map: Map::default(), position: None, memory, total }.into())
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
    for (index, log) in share.logs.iter().enumerate() {
        // Only a Fetch shows that this user may read what another has left in a map.
        let entries = match &engine.kept {
            Some(kept) => read_kept(cluster, (kept, index == 0), log, share, out).await?,
            None => None,
        };
        match entries {
            Some(entries) => send(log.partition, entries, out).await?,
            None => read_in_passes(cluster, log, share, out).await?,
        }
        if out.is_done() {
            break;
        }
    }
    Ok(())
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
    let mut partition = partition.lock().await;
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
    Ok(Some(partition.map.entries(share.keys.as_deref())))
}

async fn read_in_passes(cluster: &Cluster, log: &Log, share: &Share, out: &mut Output) -> Result<(), SqlError> {
    let mut open = vec![Hashes::ALL];
    while let Some(hashes) = open.pop().filter(|_| !out.is_done()) {
        let memory = out.source.run.user.engine.reservation("latest");
        let mut partition = Partition { map: Map::of(hashes), position: None, memory, total: None };
        let make_room = |partition: &mut Partition| loop {
            if partition.account(share.bytes_max) {
                return true;
            }
            match partition.map.halve() {
                Some(other) => open.push(other),
                None => return false,
            }
        };
        match catch_up(cluster, log, &mut partition, share.keys.as_deref(), make_room, out).await? {
            Outcome::Current => send(log.partition, partition.map.entries(share.keys.as_deref()), out).await?,
            _ => return Err(SqlError::Memory),
        }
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
    let is_new = partition.position.is_none();
    let from = partition.position.filter(|it| it.offset >= log.offsets.start).unwrap_or(log.offsets.start.into());
    run.progress.add_work((log.offsets.end.0 - from.offset.0).max(0));
    let (range, bytes) = ((from, log.offsets.end), run.user.engine.limits.fetch_bytes);
    let mut reader = RangeReader::new(cluster, source.partition(log.partition), range, bytes).to_current_end();
    while let Some(chunk) = reader.next().await.map_err(failed)? {
        let mut next = chunk.offsets.start;
        for batch in chunk.batches().map_err(failed)? {
            let batch = batch.map_err(failed)?;
            let is_whole =
                batch.header.base_offset <= next && batch.header.record_count > batch.header.last_offset_delta;
            if !is_whole && !is_new {
                return Ok(Outcome::Outdated);
            }
            next = batch.header.next_offset();
            // The reader's position is behind this batch, whatever its end was.
            for record in batch.records(chunk.offsets.start..Offset(i64::MAX)) {
                let record = Record::new(log.partition, &record.map_err(failed)?);
                let is_framed = record.framed(Part::Key).is_some();
                if is_framed {
                    source.prepare(&record, Part::Key, &mut out.decoder).await?;
                }
                let shown = Some(out.decoder.decoded_key(&record, &mut text)).filter(|it| is_framed || it.is_some());
                partition.map.put(&record, shown, keys);
            }
            if !make_room(partition) {
                return Ok(Outcome::TooLarge);
            }
        }
        partition.map.drop_below(chunk.log.start.0);
        partition.position = Some(reader.position());
        run.progress.advance(&chunk);
    }
    Ok(Outcome::Current)
}

async fn send(partition: i32, mut entries: Vec<Entry>, out: &mut Output) -> Result<(), SqlError> {
    entries.sort_by_cached_key(Entry::offset);
    for entry in entries {
        if out.is_done() {
            break;
        }
        out.push(&entry.record(partition)).await?;
    }
    Ok(())
}
