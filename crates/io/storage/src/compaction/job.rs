//! A cleaning of a log: what it reads, in which order.

use std::{
    borrow::Cow,
    collections::VecDeque,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use protocol::{
    bugs,
    records::{RecordBatch, StoredBatch},
    sorted::SortedMap,
    types::{Offset, ProducerId, Timestamp, TopicPartition},
};

use super::{
    CleanError, CleanLimits, Cleanable, CleanedGroup, CleanedTransactions, Filter, LastWrite, OffsetMap, Pace,
    Unreadable,
    filter::{DECOMPRESSED_MAX, each_chunk},
    group::{GroupWriter, Target},
    offset_map::ENTRY_SIZE,
};
use crate::{
    LogConfig,
    cache::Slot,
    checkpoint::Checkpoint,
    disk::{DiskError, DiskFile, Open},
    epochs::EpochCheck,
    index::relative,
    names::Kind,
    producer_state::{Marker, ProducerStates},
    scan::{Step, Walk, chain::Link},
    segment::{Digest, SegmentView},
    segment_list::SegmentList,
    shared::Shared,
};

/// How far the disk reads ahead of the pass that only looks at headers.
const READ_AHEAD: u64 = 2 << 20;

/// A segment to read.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) base: Offset,
    /// The start of the next segment.
    pub(crate) next: Offset,
    pub(crate) size: u64,
    pub(crate) touched: Timestamp,
    pub(crate) file: Arc<Slot<Arc<dyn DiskFile>>>,
    pub(crate) view: SegmentView,
}

/// What a cleaning needs to know about the log.
#[derive(Debug)]
pub(crate) struct JobInput {
    pub(crate) shared: Arc<Shared>,
    pub(crate) partition: TopicPartition,
    pub(crate) dir: PathBuf,
    pub(crate) generation: u64,
    pub(crate) cancelled: Arc<AtomicBool>,
    pub(crate) list: Arc<SegmentList>,
    pub(crate) config: LogConfig,
    pub(crate) now: Timestamp,
    pub(crate) what: Cleanable,
    /// The segments to clean, oldest first, followed by those that are only read for their markers.
    pub(crate) sources: Vec<Source>,
    /// How much space it leaves to producers.
    pub(crate) floor: u64,
    pub(crate) epochs: EpochCheck,
    pub(crate) last_writes: SortedMap<ProducerId, LastWrite>,
}

/// The result of a cleaning.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Cleaned {
    /// Where it started.
    pub from: Offset,
    /// Everything below this offset is clean now.
    pub to: Offset,
    /// The bytes that were read.
    pub bytes_read: u64,
    /// The bytes that were kept.
    pub bytes_kept: u64,
    /// The share of the map's memory that was used, from 0 to 1.
    pub map_utilization: f64,
    /// See [`CleanJob::keep_tombstones`].
    pub keeps_tombstones: bool,
}

/// A cleaning of a log. It runs without the log's lock: call [`prepare`](Self::prepare), then
/// [`next_group`](Self::next_group) and [`Log::install`](crate::Log::install) until there are no more groups, and then
/// [`Log::clean_done`](crate::Log::clean_done).
#[derive(Debug)]
#[must_use = "nothing is cleaned until the job is run"]
pub struct CleanJob {
    pub(crate) input: JobInput,
    limits: CleanLimits,
    map: OffsetMap,
    transactions: CleanedTransactions,
    /// Ranges of indexes in the sources.
    groups: VecDeque<Range<usize>>,
    /// See [`keep_tombstones_from`](Self::keep_tombstones_from).
    tombstones_from: Offset,
    /// Of the segments whose headers the first pass has verified, by base offset.
    digests: SortedMap<Offset, u64>,
    pub(crate) cleaned: Cleaned,
}

impl CleanJob {
    pub(crate) fn new(input: JobInput, limits: CleanLimits) -> Self {
        let cleaned = Cleaned { from: input.what.first_dirty, to: input.what.first_dirty, ..Cleaned::default() };
        let map = OffsetMap::new(0, limits.load_factor, 0, limits.secret);
        let (transactions, groups) = (CleanedTransactions::default(), VecDeque::new());
        Self {
            input,
            limits,
            map,
            transactions,
            groups,
            tombstones_from: Offset(i64::MAX),
            digests: SortedMap::new(),
            cleaned,
        }
    }

    /// Lets all tombstones and transaction markers stay, because another replica may still need them.
    pub fn keep_tombstones(&mut self) {
        self.cleaned.keeps_tombstones = true;
    }

    /// Lets those from `offset` on stay, because another replica may still have the records that they cancel.
    pub fn keep_tombstones_from(&mut self, offset: Offset) {
        self.tombstones_from = offset;
    }

    /// The partition.
    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        &self.input.partition
    }

    /// What it will clean.
    #[must_use]
    pub fn what(&self) -> Cleanable {
        self.input.what
    }

    /// Finds the aborted transactions, and the newest offset of each key in the part that is not clean.
    pub fn prepare(&mut self, pace: Pace<'_>) -> Result<(), CleanError> {
        let prepared = self.read(pace);
        prepared.map_err(|error| self.aborted_or(error))
    }

    /// If the log was deleted or moved in the meantime, files may be missing. That is not a disk failure.
    fn aborted_or(&self, error: CleanError) -> CleanError {
        if self.input.cancelled.load(Ordering::Acquire) { CleanError::Aborted } else { error }
    }

    fn read(&mut self, pace: Pace<'_>) -> Result<(), CleanError> {
        let (aborted, records) = self.scan_headers(pace)?;
        self.transactions = CleanedTransactions::new(aborted);
        let CleanLimits { map_bytes_max, load_factor, secret, .. } = self.limits;
        self.map = OffsetMap::new(map_bytes_max, load_factor, records, secret);
        self.cleaned.to = self.map_keys(pace)?;
        self.cleaned.map_utilization = self.map.utilization(map_bytes_max);
        self.groups = self.group();
        Ok(())
    }

    /// The aborted transactions that may have records in the cleaned part, and the number of records that are not
    /// clean.
    fn scan_headers(&mut self, pace: Pace<'_>) -> Result<(Vec<crate::txn_index::AbortedTxn>, u64), CleanError> {
        let Cleanable { first_dirty, bound, .. } = self.input.what;
        let (mut producers, mut aborted, mut records) = (ProducerStates::default(), Vec::new(), 0);
        // A cleaning may end after about this many records, because its map is full.
        let keys_max = (self.limits.map_bytes_max / ENTRY_SIZE) as u64;
        for source in &self.input.sources {
            self.go_on(pace, 0)?;
            // Segments after the bound are only read for the markers of open transactions.
            if source.base >= bound && producers.first_unstable(Offset(i64::MAX), Offset::ZERO).is_none() {
                break;
            }
            let file = self.open(source)?;
            // The new segments get new checksums, which would make a wrong offset or leader epoch permanent.
            let JobInput { shared, dir, epochs, .. } = &self.input;
            let mut chain = source.view.chain(shared, dir, &*file, source.view.start())?.with_epochs(epochs);
            let (mut end, mut digest) = (source.base, Digest::default());
            if let Some(hole) = source.view.holes.first() {
                return Err(damaged(hole.offsets.start, &hole.flaw));
            }
            let mut requested = 0;
            loop {
                // Each uncached header would be a separate disk read, and the next pass reads all bytes anyway.
                let position = chain.cursor().position;
                let is_cleaned = source.base < bound && records < keys_max;
                if is_cleaned && position + READ_AHEAD >= requested && requested < source.size {
                    let len = READ_AHEAD.min(source.size - requested);
                    // The next pass is throttled for these bytes.
                    self.go_on(pace, 0)?;
                    file.read_ahead(requested, len);
                    requested += len;
                }
                let found = match chain.step()? {
                    Link::Batch(found) => found,
                    Link::Hole(hole) => return Err(damaged(hole.offsets.start, &hole.flaw)),
                    Link::Torn { flaw } => return Err(damaged(source.base, &flaw)),
                    Link::End => break,
                };
                let header = &found.header;
                digest.add(header);
                let offsets = header.next_offset().0 - end.0;
                end = header.next_offset();
                let is_control = header.attributes.is_control();
                let marker = if is_control && header.record_count > 0 && !header.resets_producers() {
                    let marker = match chain.batch(&found)? {
                        Some(StoredBatch::Current(batch)) => Marker::of(&batch),
                        _ => None,
                    };
                    Some(marker.ok_or_else(|| damaged(header.base_offset, &"expected a transaction marker"))?)
                } else {
                    None
                };
                aborted.extend(producers.apply(header, marker));
                if !is_control && header.next_offset() > first_dirty && header.base_offset < bound {
                    // Not every batch says how many it has; at most one for each offset since the one before it.
                    let count = if found.reaches_back() { offsets } else { i64::from(header.record_count) };
                    records += u64::try_from(count).unwrap_or(0);
                }
            }
            verify_digest(source, source.view.digest(), digest)?;
            self.digests.insert(source.base, digest.0);
        }
        Ok((aborted, records))
    }

    /// Fills the map. Returns the offset up to which it is complete.
    fn map_keys(&mut self, pace: Pace<'_>) -> Result<Offset, CleanError> {
        let Cleanable { first_dirty, bound, .. } = self.input.what;
        let mut map = std::mem::replace(&mut self.map, OffsetMap::new(0, 0.5, 0, [0; 2]));
        let mut transactions = self.transactions.clone();
        let mut full_at = None;
        'sources: for source in self.input.sources.iter().filter(|source| source.base < bound) {
            let file = self.open(source)?;
            let mut walk = self.walk(source, &*file);
            while let Some(found) = next(source, &mut walk)? {
                if found.header.attributes.is_control() {
                    if let Some(StoredBatch::Current(batch)) = walk.batch(&found)? {
                        transactions.marker_fate(&batch);
                    }
                    continue;
                }
                let is_aborted = transactions.is_aborted(&found.header);
                if is_aborted || found.header.next_offset() <= first_dirty {
                    continue;
                }
                let bytes = whole(&mut walk, &found)?;
                let batch = view(&bytes);
                let base = batch.base_offset;
                let place = |offset| if bugs::on("keys-by-batch") { base } else { offset };
                each_chunk(&batch, |records| {
                    let mut keyed = records.iter().zip(map.hash_all(records.iter().map(|record| record.key)));
                    let unmapped = keyed.find(|(record, key)| {
                        record.offset >= first_dirty && key.is_some_and(|key| !map.put(key, place(record.offset)))
                    });
                    full_at =
                        unmapped.map(|(it, _)| if bugs::on("cleans-from-batch-start") { base } else { it.offset });
                    full_at.is_none()
                })?;
                if full_at.is_some() {
                    break 'sources;
                }
                self.go_on(pace, found.header.size() as u64)?;
            }
        }
        self.map = map;
        Ok(full_at.unwrap_or(bound))
    }

    /// Decides which segments to merge.
    ///
    /// Source: Kafka `Cleaner.groupSegmentsBySize`.
    fn group(&self) -> VecDeque<Range<usize>> {
        let mut groups: VecDeque<Range<usize>> = VecDeque::new();
        let mut size = 0;
        let sources = self.input.sources.iter().take_while(|source| source.base < self.cleaned.to);
        for (at, source) in sources.enumerate().filter(|(_, source)| source.base < self.input.what.bound) {
            let fits = |group: &&mut Range<usize>| {
                size + source.size <= u64::from(self.input.config.segment_bytes)
                    && relative(self.input.sources[group.start].base, source.next).is_some()
            };
            match groups.back_mut().filter(fits) {
                Some(group) => {
                    group.end = at + 1;
                    size += source.size;
                }
                None => {
                    groups.push_back(at..at + 1);
                    size = source.size;
                }
            }
        }
        groups
    }

    /// Writes the next group of segments beside the old ones; `None` if there are no more.
    ///
    /// # Errors
    /// [`CleanError`]. Everything written for the group is deleted, unless the disk fails.
    pub fn next_group(&mut self, pace: Pace<'_>) -> Result<Option<CleanedGroup>, CleanError> {
        while let Some(group) = self.groups.pop_front() {
            let sources = self.input.sources[group].to_vec();
            let JobInput { shared, dir, generation, config, floor, .. } = &self.input;
            let (shared, dir) = (Arc::clone(shared), dir.clone());
            let target = Target {
                shared,
                partition: self.input.partition.clone(),
                dir,
                generation: *generation,
                config: *config,
                floor: *floor,
                gaps: true,
            };
            let mut writer = GroupWriter::new(target, sources.clone(), self.limits.io_bytes);
            let written = self.write(&sources, &mut writer, pace);
            let group = written.and_then(|is_changed| if is_changed { writer.finish().map(Some) } else { Ok(None) });
            match group {
                Ok(Some(group)) => return Ok(Some(group)),
                Ok(None) => writer.discard(),
                Err(error) => {
                    writer.discard();
                    return Err(self.aborted_or(error));
                }
            }
        }
        let JobInput { shared, dir, list, cancelled, .. } = &self.input;
        list.note_cleaned(shared, dir, self.cleaned.to, cancelled).map_err(|error| self.aborted_or(error.into()))?;
        Ok(None)
    }

    /// Writes the remaining records of some segments. Returns whether anything changed.
    fn write(&mut self, sources: &[Source], writer: &mut GroupWriter, pace: Pace<'_>) -> Result<bool, CleanError> {
        let mut is_changed = sources.len() > 1;
        let (last, bound) = (sources.last().expect("a group has a segment").next, self.input.what.bound);
        for source in sources {
            let file = self.open(source)?;
            let (mut walk, mut digest) = (self.walk(source, &*file), Digest::default());
            while let Some(found) = next(source, &mut walk)? {
                digest.add(&found.header);
                let bytes = whole(&mut walk, &found)?;
                let batch = view(&bytes);
                let filter = Filter {
                    map: &self.map,
                    mapped: self.cleaned.to,
                    now: self.input.now,
                    delete_retention_ms: self.input.config.delete_retention_ms,
                    keeps_tombstones: self.cleaned.keeps_tombstones,
                    tombstones_from: self.tombstones_from,
                    last_writes: &self.input.last_writes,
                    compression: self.input.config.compression,
                };
                let ends = [last, bound].contains(&batch.next_offset());
                let kept = filter.apply(&batch, &mut self.transactions, ends)?;
                let written = writer.write(&batch, &kept, self.transactions.take_left())?;
                if kept != super::Kept::Whole && filter.may_purge(&batch) {
                    writer.purged = writer.purged.max(self.purged_by(&batch));
                }
                is_changed |= kept != super::Kept::Whole || found.is_legacy;
                self.cleaned.bytes_read += found.header.size() as u64;
                self.cleaned.bytes_kept += written;
                self.go_on(pace, found.header.size() as u64 + written)?;
            }
            // These bytes may have been read from the disk again since the first pass.
            verify_digest(source, self.digests.get(&source.base).copied(), digest)?;
        }
        if is_changed {
            // After a crash, a follower has to know if it truncates records for which it has removed older values.
            self.input.shared.save_for(Checkpoint::HighWatermark, &self.input.partition, self.cleaned.to)?;
        }
        Ok(is_changed)
    }

    /// How far another replica must be compacted before its records can be combined with a log that lacks `batch`.
    fn purged_by(&self, batch: &RecordBatch<'_>) -> Offset {
        let is_commit = batch.attributes.is_control() && Marker::of(batch).is_some_and(|marker| marker.commit);
        // A commit marker goes because *later* records supersede its transaction. All replicas had cleaned past them.
        let cleaned_by_all = self.tombstones_from.min(self.input.what.first_dirty);
        if is_commit { cleaned_by_all.max(batch.next_offset()) } else { batch.next_offset() }
    }

    fn walk<'a>(&self, source: &Source, file: &'a dyn DiskFile) -> Walk<'a> {
        Walk::in_chunks(file, source.size, self.limits.io_bytes)
    }

    /// Opens the file of a segment, which retention may have removed in the meantime.
    fn open(&self, source: &Source) -> Result<Arc<dyn DiskFile>, CleanError> {
        let JobInput { shared, dir, .. } = &self.input;
        let open = || shared.disk.open(&Kind::Log.path(dir, source.base), Open::Existing);
        match shared.files.get(&source.file, open) {
            Err(error) if error.is_missing() => Err(CleanError::Aborted),
            opened => Ok(opened?),
        }
    }

    fn go_on(&self, pace: Pace<'_>, bytes: u64) -> Result<(), CleanError> {
        if self.input.cancelled.load(Ordering::Acquire) || !pace(bytes) { Err(CleanError::Aborted) } else { Ok(()) }
    }
}

fn damaged(base: Offset, reason: &dyn std::fmt::Display) -> CleanError {
    Unreadable { base, reason: reason.to_string() }.into()
}

fn verify_digest(source: &Source, expected: Option<u64>, found: Digest) -> Result<(), CleanError> {
    let is_intact = expected.is_none_or(|expected| expected == found.0);
    if is_intact { Ok(()) } else { Err(damaged(source.base, &"the segment was modified")) }
}

/// The next batch of a segment.
fn next(source: &Source, walk: &mut Walk<'_>) -> Result<Option<crate::scan::Found>, CleanError> {
    match walk.step()? {
        Step::Batch(found) => {
            let header = &found.header;
            let is_placed = header.base_offset >= source.base
                && header.last_offset_delta >= 0
                && header.next_offset() <= source.next;
            if is_placed {
                Ok(Some(found))
            } else {
                Err(damaged(header.base_offset, &"its offsets are outside the segment's range"))
            }
        }
        Step::End => Ok(None),
        Step::Flaw(flaw) => Err(damaged(source.base, &format_args!("after byte {}, {flaw}", walk.position()))),
    }
}

/// Reads a batch and checks its checksum. One of an old format is converted to v2.
fn whole<'a>(walk: &'a mut Walk<'_>, found: &crate::scan::Found) -> Result<Cow<'a, [u8]>, CleanError> {
    let batch: Result<_, DiskError> = walk.batch(found);
    let batch = batch?.ok_or_else(|| damaged(found.header.base_offset, &"checksum mismatch"))?;
    batch.to_current(DECOMPRESSED_MAX).map_err(|error| damaged(found.header.base_offset, &error))
}

fn view(bytes: &[u8]) -> RecordBatch<'_> {
    RecordBatch::new(bytes).expect("it is one whole batch of v2")
}
