//! Fills the map of one partition from its log.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use client::{
    Cluster,
    consumer::{OffsetAndEpoch, RangeReader},
};
use datafusion::execution::memory_pool::MemoryReservation;
use protocol::types::Offset;
use registry::codec::Part;
use tools_common::table_problem::Cause;

use super::{
    Share, ambiguous_truncate,
    map::{Keys, Map},
    warn_of_undecodable_keys,
};
use crate::{
    drift::{Position, Tracker},
    rows::{
        change::{Change, Classifier, Mode},
        decode::{Decoder, Record},
        event::Event,
    },
    sql::{SqlError, run::Log, scan::Source},
};

/// What reading a log has shown about it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Coverage {
    /// Retention has overtaken the reader up to this offset.
    pub(super) missed_until: i64,
    pub(super) has_gaps: bool,
}

/// A map, the memory that it has, and how far it has read.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) map: Map,
    pub(super) position: Option<OffsetAndEpoch>,
    pub(super) coverage: Coverage,
    /// Only used in Debezium mode.
    pub(super) tracker: Tracker,
    /// Whether a change depends on a schema that was not found. It may be found later, so the map cannot be kept.
    pub(super) is_provisional: bool,
    memory: MemoryReservation,
    /// The memory of all kept maps, if this is one.
    total: Option<Arc<AtomicUsize>>,
}

impl Partition {
    pub(super) fn new(map: Map, memory: MemoryReservation, total: Option<Arc<AtomicUsize>>) -> Self {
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
    pub(super) fn account(&mut self, bytes_max: usize) -> bool {
        let (old, new) = (self.memory.size(), self.map.bytes());
        let others = self.total.as_ref().map_or(0, |total| total.load(Relaxed).saturating_sub(old));
        if new > old && others + new > bytes_max || self.memory.try_resize(new).is_err() {
            return false;
        }
        self.total.iter().for_each(|total| _ = total.fetch_add(new.wrapping_sub(old), Relaxed));
        true
    }

    pub(super) fn clear(&mut self) {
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

pub(super) enum Outcome {
    Current,
    TooLarge,
    /// The cleaner has passed the map, and may have removed a tombstone that the map has not seen.
    Outdated,
}

/// Brings a map up to the end of its partition. With `keys`, it takes only records that may have one of them.
pub(super) async fn catch_up(
    (cluster, source, share): (&Cluster, &Source, &Share),
    log: &Log,
    partition: &mut Partition,
    keys: Option<&Keys>,
    mut reserve: impl FnMut(&mut Partition) -> bool,
    decoder: &mut Decoder,
) -> Result<Outcome, SqlError> {
    let (run, failed, mut text) = (&source.run, |error| source.failed(error), String::new());
    let (mode, mut classifier) = (source.layout.mode, Classifier::new(source.layout.mode));
    let (is_new, mut has_undecodable_keys) = (partition.position.is_none(), false);
    let from = partition.position.filter(|it| it.offset >= log.offsets.start).unwrap_or(log.offsets.start.into());
    run.progress.add_work((log.offsets.end.0 - from.offset.0).max(0));
    let (range, bytes) = ((from, log.offsets.end), run.user.engine.limits.fetch_bytes);
    let mut reader = RangeReader::new(cluster, source.partition(log.partition), range, bytes).to_current_end();
    while let Some(chunk) = reader.next().await.map_err(failed)? {
        if source.stored.is_some() {
            run.add_missed(&source.topic.name, log.partition, &chunk.missed);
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
                        source.prepare(&record, part, decoder).await?;
                        partition.is_provisional |= is_classified && decoder.open(part, framed).is_err();
                    }
                }
                // In Debezium mode, the key of a change is already decoded.
                let shown = (mode == Mode::Upsert).then(|| decoder.decoded_key(&record, &mut text));
                let shown = shown.filter(|text| text.is_some() || record.framed(Part::Key).is_some());
                let (change, event) = classifier.classify(&record, decoder);
                if change == Change::Truncate && source.topic.partitions.len() > 1 {
                    return Err(ambiguous_truncate(source, log.partition, record.offset));
                }
                if mode == Mode::Debezium {
                    has_undecodable_keys |= event.is_key_undecodable;
                    // Another user may be able to decode the key, so it is no problem of the table.
                    partition.observe(record.position(), change, &Event { is_key_undecodable: false, ..event });
                }
                if let Some(key) = partition.map.put(&record, change, shown, keys) {
                    let delete = Record { value: None, ..record };
                    share.check_record(source, (&delete, key), decoder, &mut text).await?;
                }
            }
            if !reserve(partition) {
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
        warn_of_undecodable_keys(source);
    }
    Ok(Outcome::Current)
}
