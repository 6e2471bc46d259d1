//! Appends batches to the log.

use std::{io::IoSlice, sync::Arc};

use protocol::{
    bugs,
    records::{
        BatchError, BatchHeader, RecordBatch, StoredBatch,
        batch::{HEADER_PREFIX_SIZE, header_prefix},
        next_stored,
    },
    types::{LeaderEpoch, Offset, OffsetRange, Timestamp},
};

use super::{Log, sync::Sealed};
use crate::{
    checkpoint::Checkpoint,
    disk::{DiskError, wait_in_shortage, write_file},
    epochs,
    index::relative,
    log_dir::DiskCall,
    producer_state::{AppendOrigin, Marker, SequenceError, Staged},
    segment::Segment,
};

/// The most batches in one write. Each needs two slices, and the system accepts 1024.
const BATCHES_PER_WRITE_MAX: usize = 512;

/// How much space is allocated at a time for a log that must not run out of it.
const ALLOCATE_AHEAD: u64 = 256 << 10;

/// Where a batch is in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The batch's offsets.
    pub offsets: OffsetRange,
    /// If the batch is a retry of one in the log: the largest timestamp of that one. Nothing was written.
    pub duplicate_timestamp: Option<Timestamp>,
}

/// Why a batch was not appended. The log is unchanged, except after [`AppendError::Offline`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The producer's sequence number or epoch is wrong: Kafka codes 45, 47 or 48.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// The batch has an offset that does not follow the end of the log: a bug in the caller, or a faulty peer.
    #[error("a batch starts at offset {base}, but the next offset is {expected}")]
    UnexpectedOffset {
        /// The batch's offset.
        base: Offset,
        /// Where the log ends.
        expected: Offset,
    },
    /// The bytes are not valid batches.
    #[error("{0}")]
    Malformed(BatchError),
    /// The disk is full. Kafka code 56, which clients retry.
    #[error("no space is left on the disk")]
    DiskFull,
    /// The process cannot open a file at the moment. Kafka code 56, which clients retry.
    #[error("{0}")]
    ResourceShortage(Arc<str>),
    /// The disk has failed, or the log was deleted or stopped. Kafka code 56.
    #[error("the log is offline: {0}")]
    Offline(Arc<str>),
}

impl AppendError {
    /// Whether only space or a descriptor was missing, so that the same may succeed later.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::DiskFull | Self::ResourceShortage(_))
    }
}

/// A batch that will be written.
struct PlannedBatch<'a> {
    /// Its header on disk.
    header: BatchHeader,
    /// The first bytes to write instead of its own; `None` if those are right.
    header_prefix: Option<[u8; HEADER_PREFIX_SIZE]>,
    bytes: &'a [u8],
    marker: Option<Marker>,
}

impl PlannedBatch<'_> {
    /// A transaction must be able to end on a full disk, and a mirror to stop: clients wait for both.
    fn may_use_reserve(&self) -> bool {
        self.marker.is_some() || self.header.resets_producers()
    }
}

/// Batches that are written together to the active segment.
#[derive(Default)]
struct WriteGroup<'a> {
    batches: Vec<PlannedBatch<'a>>,
    bytes: u64,
    /// The state of the producers after the write.
    staged: Staged,
}

impl WriteGroup<'_> {
    /// The bytes in the order of the file.
    fn slices(&self) -> Vec<IoSlice<'_>> {
        let mut slices = Vec::with_capacity(self.batches.len() * 2);
        for batch in &self.batches {
            match &batch.header_prefix {
                Some(placement) => {
                    slices.extend([IoSlice::new(placement), IoSlice::new(&batch.bytes[HEADER_PREFIX_SIZE..])]);
                }
                None => slices.push(IoSlice::new(batch.bytes)),
            }
        }
        slices
    }
}

impl Log {
    /// Releases the reserve of the log's directory, for a write outside the log that must not fail on a full disk.
    pub fn release_reserve(&self) {
        self.shared.release_reserve();
    }

    /// Makes sure that `bytes` more can be appended even if the disk is full by then: some decisions cannot be undone.
    /// For logs with [`headroom`](crate::LogConfig::headroom). The active segment stays open from now on.
    ///
    /// # Errors
    /// The disk is full or has failed, or no file can be opened. Nothing has changed then.
    pub fn ensure_room(&mut self, bytes: u64, now: Timestamp) -> Result<(), AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let is_full = |active: &Segment| active.size + bytes > u64::from(self.config.segment_bytes);
        // By the times of its records. By the clock, each fetch of old records would begin a segment.
        let is_old =
            |active: &Segment| match (active.first_timestamp, active.largest_timestamp(&self.shared, &self.dir)) {
                (Some(first), Ok(Some((last, _)))) => first.0 >= 0 && self.is_roll_time_exceeded(first, last),
                _ => false,
            };
        if self.segments.last().is_none_or(|active| active.size > 0 && is_full(active)) {
            self.roll(self.end, now)?;
        } else if self.segments.last().is_some_and(is_old) && !self.shared.is_in_reserve() {
            // An old segment can wait for room.
            match self.try_roll(self.end, now) {
                Err(error) if !error.is_transient() => return Err(error),
                _ => {}
            }
        }
        let active = self.segments.last_mut().expect("one was begun");
        let shared = &self.shared;
        let file = active.file(shared, &self.dir).map_err(|error| shared.to_append_error(&error))?;
        active.pin(Arc::clone(&file));
        let exact = active.size + bytes;
        if exact > active.allocated {
            let size = exact + ALLOCATE_AHEAD;
            let allocated = shared.with_reserve(|| {
                // If necessary, allocate exactly what is needed.
                file.allocate(size).map(|()| size).or_else(|error| match error.is_full() {
                    true => file.allocate(exact).map(|()| exact),
                    false => Err(error),
                })
            });
            active.allocated = allocated.map_err(|error| shared.to_append_error(&error))?;
        }
        Ok(())
    }

    /// Assigns the next offsets to producers' batches, and writes them at the end of the log.
    ///
    /// The bytes are written as they arrived. Only the base offset and leader epoch are overwritten, and the CRC covers
    /// neither. The caller has already checked everything that can be checked without the log: CRC, records, timestamps
    /// and size.
    ///
    /// Afterwards the batches are in the page cache. They can be read, and survive if the process dies, but not yet a
    /// power cut ([`Log::durable`]).
    ///
    /// If a batch repeats one of its producer's last five, it is not written again and gets the same offsets as before.
    /// So a retry looks like the success that the client missed.
    ///
    /// # Arguments
    /// - `origin`: what wrote them. Only the sequence numbers of clients are checked.
    /// - `epoch`: the epoch in which this node leads.
    /// - `now`: wall clock; the start of the age of unsynced records, and of batches without timestamps.
    ///
    /// # Returns
    /// A result for each batch, in order. After a full or failed disk, no later batch is written.
    ///
    /// # Panics
    /// If `epoch` is below the last one in the log: the caller has lost leadership.
    ///
    /// Source: Kafka `UnifiedLog.appendAsLeader`; KIP-98 (sequences), KIP-101 (epochs in the log).
    pub fn append_as_leader(
        &mut self,
        batches: &[RecordBatch<'_>],
        origin: AppendOrigin<'_>,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Vec<Result<Appended, AppendError>> {
        assert!(self.epochs.latest().is_none_or(|latest| epoch >= latest), "epoch {epoch} is stale");
        let mut outcomes: Vec<Result<Appended, AppendError>> = Vec::with_capacity(batches.len());
        let mut group = WriteGroup::default();
        // There is no need to know where in `outcomes` the batches of the group begin: a batch that is not written gets
        // its result at once, and the others get their offsets at once, which are taken back if the write fails.
        let mut planned = Vec::with_capacity(batches.len());
        let mut failed = self.check_open().err().map(AppendError::Offline);
        for batch in batches {
            let outcome = match &failed {
                Some(error) => Err(error.clone()),
                None => self.plan_batch(&mut group, batch, origin, epoch, now),
            };
            match outcome {
                Ok(appended) => {
                    if appended.duplicate_timestamp.is_none() {
                        planned.push(outcomes.len());
                    }
                    outcomes.push(Ok(appended));
                }
                Err(error) => {
                    if (error.is_transient() || matches!(error, AppendError::Offline(_))) && failed.is_none() {
                        // The group before this batch was not written either.
                        fail_group(&mut outcomes, &mut planned, &group, &error);
                        group = WriteGroup::default();
                        failed = Some(error.clone());
                    }
                    outcomes.push(Err(error));
                }
            }
        }
        if failed.is_none()
            && let Err(error) = self.write(&mut group, now)
        {
            fail_group(&mut outcomes, &mut planned, &group, &error);
        }
        if matches!(origin, AppendOrigin::Client(_)) {
            for (batch, _) in
                batches.iter().zip(&outcomes).filter(|(_, at)| at.as_ref().is_err_and(AppendError::is_transient))
            {
                self.record_retriable_rejection(batch, now);
            }
        }
        outcomes
    }

    /// Records that a client's batch was refused for a temporary reason, so the client will send it again. If it is the
    /// first of its producer, no later one is written before it.
    pub fn record_retriable_rejection(&mut self, batch: &BatchHeader, now: Timestamp) {
        if batch.has_producer_id() && !self.producers.producers().contains_key(&batch.producer_id) {
            self.rejected_first_batches.note(batch, now);
        }
    }

    /// Appends batches that already have their offsets and epochs from a leader: those of a quorum, or those that a
    /// follower fetched. They may have old formats. Sequence numbers are not checked.
    ///
    /// # Errors
    /// If the disk is full, a part of the batches in `bytes` may have been written; [`Log::end`] shows how many.
    pub fn append_as_follower(&mut self, bytes: &[u8], now: Timestamp) -> Result<OffsetRange, AppendError> {
        self.append_at_offsets(bytes, None, now)
    }

    /// Like [`append_as_follower`](Self::append_as_follower), for batches from another cluster. They keep every byte
    /// except their leader epoch, which becomes `epoch`.
    ///
    /// # Errors
    /// The same as [`append_as_follower`](Self::append_as_follower). Old formats are malformed, because they have no
    /// epoch.
    ///
    /// # Panics
    /// If `epoch` is below the last one in the log.
    pub fn append_mirrored(
        &mut self,
        bytes: &[u8],
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<OffsetRange, AppendError> {
        assert!(self.epochs.latest().is_none_or(|latest| epoch >= latest), "epoch {epoch} is stale");
        self.append_at_offsets(bytes, Some(epoch), now)
    }

    /// When this replica last appended to the log.
    #[must_use]
    pub fn last_append_time(&self) -> Option<Timestamp> {
        self.segments.iter().rfind(|segment| segment.size > 0).map(|segment| segment.last_append_time)
    }

    fn append_at_offsets(
        &mut self,
        bytes: &[u8],
        epoch: Option<LeaderEpoch>,
        now: Timestamp,
    ) -> Result<OffsetRange, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let begin = self.end;
        let mut group = WriteGroup::default();
        let mut rest = bytes;
        while let Some((batch, behind)) = next_stored(rest).map_err(AppendError::Malformed)? {
            let expected = group.batches.last().map_or(self.end, |last| last.header.next_offset());
            let mut header = *batch.header();
            if let Some(epoch) = epoch {
                BatchHeader::read(batch.bytes()).map_err(AppendError::Malformed)?;
                header.partition_leader_epoch = epoch;
            }
            if header.base_offset < expected || header.last_offset_delta < 0 || header.last_offset().0 == i64::MAX {
                return Err(AppendError::UnexpectedOffset { base: header.base_offset, expected });
            }
            if header.base_offset > expected {
                self.allow_gaps()?;
            }
            let marker = match &batch {
                StoredBatch::Current(batch) if header.attributes.is_control() => Marker::of(batch),
                _ => None,
            };
            let bytes = batch.bytes();
            let placement = epoch.map(|epoch| header_prefix(header.base_offset, epoch, bytes));
            self.add_to_group(&mut group, PlannedBatch { header, header_prefix: placement, bytes, marker }, now)?;
            rest = behind;
        }
        self.write(&mut group, now)?;
        match self.roll_after_reset(now) {
            Err(error) if !error.is_transient() => Err(error),
            // The next append tries again.
            _ => Ok(begin..self.end),
        }
    }

    /// Records that batches may be missing from here on, because the leader's log was compacted, now or in the past.
    /// Without this, the next start would treat a gap as damage.
    pub(super) fn allow_gaps(&mut self) -> Result<(), AppendError> {
        if !self.may_have_gaps() {
            self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, Some(self.start));
            if let Err(error) = self.shared.save(Checkpoint::Cleaner) {
                // The next try has to save it again.
                self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, None);
                return Err(self.shared.to_append_error(&error));
            }
        }
        if let Some(active) = self.segments.last_mut() {
            active.may_have_gaps = true;
        }
        Ok(())
    }

    /// Decides what to do with a producer's batch, and adds it to the group.
    fn plan_batch<'a>(
        &mut self,
        group: &mut WriteGroup<'a>,
        batch: &RecordBatch<'a>,
        origin: AppendOrigin<'_>,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        let marker = if batch.attributes.is_control() { Marker::of(batch) } else { None };
        if let Some(marker) = marker {
            let version = if let AppendOrigin::Marker(version) = origin { version } else { 0 };
            self.producers.check_marker(&group.staged, batch, marker, version)?;
        } else if batch.has_producer_id()
            && !batch.attributes.is_control()
            && let Some(repeated) = self.producers.check(
                &group.staged,
                batch,
                origin,
                self.verifications.get(batch.producer_id),
                &self.rejected_first_batches,
            )?
        {
            let offsets = repeated.first_offset()..repeated.last_offset.plus(1);
            return Ok(Appended { offsets, duplicate_timestamp: Some(repeated.timestamp) });
        }
        let base = group.batches.last().map_or(self.end, |last| last.header.next_offset());
        let header = BatchHeader { base_offset: base, partition_leader_epoch: epoch, ..*batch.header() };
        let offsets = base..header.next_offset();
        let planned = PlannedBatch {
            header,
            header_prefix: Some(header_prefix(base, epoch, batch.bytes())),
            bytes: batch.bytes(),
            marker,
        };
        self.add_to_group(group, planned, now)?;
        if bugs::on("producers-before-write") {
            self.producers.apply(&header, None);
        } else if header.has_producer_id() {
            self.producers.stage(&mut group.staged, &header, marker);
        }
        Ok(Appended { offsets, duplicate_timestamp: None })
    }

    /// Adds a batch to the group. If it does not fit, the group is written first, and a new segment begins if
    /// necessary.
    fn add_to_group<'a>(
        &mut self,
        group: &mut WriteGroup<'a>,
        planned: PlannedBatch<'a>,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let header = &planned.header;
        let is_needed = self.config.headroom || planned.may_use_reserve();
        if !is_needed && !self.shared.space.try_reserve(planned.bytes.len() as u64) {
            return Err(AppendError::DiskFull);
        }
        if group.batches.len() == BATCHES_PER_WRITE_MAX {
            self.write(group, now)?;
        }
        if self.must_roll(group, header, now) {
            self.write(group, now)?;
            // After the group has been written, the indexes may have space after all.
            if self.must_roll(group, header, now) {
                // Avoid a roll after a gap if possible: recovery treats unsynced segments with a gap between them as a
                // torn log.
                let meets = relative(self.end, header.last_offset()).is_some();
                let base = if meets { self.end } else { header.base_offset };
                match is_needed {
                    true => self.roll_with_reserve(base, now)?,
                    false if self.shared.is_in_reserve() => return Err(AppendError::DiskFull),
                    false => self.roll(base, now)?,
                }
            }
        }
        group.bytes += planned.bytes.len() as u64;
        group.batches.push(planned);
        Ok(())
    }

    /// Whether a new segment must begin before a batch that follows the group.
    ///
    /// Source: Kafka `LogSegment.shouldRoll`.
    fn must_roll(&self, group: &WriteGroup<'_>, header: &BatchHeader, now: Timestamp) -> bool {
        let Some(active) = self.segments.last() else { return true };
        if relative(active.base, header.last_offset()).is_none() {
            return true;
        }
        let size = active.size + group.bytes;
        if size == 0 {
            return false;
        }
        if group.batches.last().map_or_else(|| self.must_roll_after_reset(), |last| self.is_reset(&last.header)) {
            return true;
        }
        let config = &self.config;
        let first = active.first_timestamp.or_else(|| group.batches.first().map(|first| first.header.max_timestamp));
        let is_old = match first {
            Some(first) if first.0 >= 0 => self.is_roll_time_exceeded(first, header.max_timestamp),
            _ => self.is_roll_time_exceeded(active.created, now),
        };
        let size = size + header.size() as u64;
        // `ensure_room` has promised that this append succeeds, and a new segment may find no room.
        let is_promised = size <= active.allocated;
        size > u64::from(config.segment_bytes)
            || (is_old || active.has_lost_page()) && !is_promised
            || active.is_index_full(group.batches.len(), config.index_bytes_max)
    }

    /// Whether a segment that began at `first` is too old for a batch of the time `next`.
    fn is_roll_time_exceeded(&self, first: Timestamp, next: Timestamp) -> bool {
        next.0.saturating_sub(first.0) > self.config.segment_age_max_ms().saturating_sub(self.config.segment_jitter_ms)
    }

    /// Seals the active segment and starts a new one at `base`.
    pub(super) fn roll(&mut self, base: Offset, now: Timestamp) -> Result<(), AppendError> {
        if self.config.headroom { self.roll_with_reserve(base, now) } else { self.try_roll(base, now) }
    }

    /// The same for what must not stop: on a full disk, it releases the reserve and tries once more.
    pub(super) fn roll_with_reserve(&mut self, base: Offset, now: Timestamp) -> Result<(), AppendError> {
        match self.try_roll(base, now) {
            Err(AppendError::DiskFull) => {
                self.shared.release_reserve();
                self.try_roll(base, now)
            }
            rolled => rolled,
        }
    }

    fn try_roll(&mut self, base: Offset, now: Timestamp) -> Result<(), AppendError> {
        let reserve = self.config.preallocate.then_some(u64::from(self.config.segment_bytes));
        let reserve =
            reserve.filter(|bytes| self.shared.space.has_spare(*bytes) && self.shared.space.try_reserve(*bytes));
        // An empty segment stays if the seal of the one before it depends on its base offset.
        let is_replaced = self.segments.last().is_some_and(|active| {
            active.size == 0 && !active.is_damaged() && (active.base == base || self.segments.len() == 1)
        });
        // The segment before one that is removed must not become the active one.
        let _waiting = is_replaced.then(wait_in_shortage);
        if self.segments.is_empty() {
            self.make_dir().map_err(|error| self.shared.to_append_error(&error))?;
        } else if is_replaced {
            if self.segments.last().is_some_and(|active| active.base != base) {
                self.list.reset(&self.shared, &self.dir).map_err(|error| self.shared.to_append_error(&error))?;
                self.sync.list_changed = true;
            }
            self.remove_active().map_err(|error| self.shared.to_append_error(&error))?;
        }
        if self.segments.is_empty() {
            self.note_first_segment(base).map_err(|error| self.shared.to_append_error(&error))?;
        }
        let segment = Segment::create(&self.shared, &self.dir, base, now, reserve);
        let mut segment = segment.map_err(|error| self.shared.to_append_error(&error))?;
        segment.may_have_gaps = self.may_have_gaps();
        if let Some(active) = self.segments.last_mut() {
            active.may_have_gaps |= segment.may_have_gaps;
            active.end_at(base);
            active.seal();
            let producers = Some(self.producers.to_snapshot());
            self.sync.sealed.push(Sealed { base: active.base, next: base, producers });
        }
        self.sync.names_changed = true;
        self.segments.push(segment);
        Ok(())
    }

    /// Creates the directory of the partition and the other files in it, if it does not exist.
    pub(super) fn make_dir(&mut self) -> Result<(), DiskError> {
        let disk = &*self.shared.disk;
        let is_new = !self.has_dir();
        if !is_new && self.restore_dir()? {
            (self.sync.epochs_changed, self.sync.lacks_topic_id) = (true, !self.topic_id.is_zero());
            self.list.distrust_file();
        }
        if is_new {
            self.shared.free_name(&self.partition)?;
            match disk.create_dir(&self.dir) {
                // The quorum keeps its state in this directory, and creates it before the first batch.
                Err(error) if error.source.kind() != std::io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
            self.note_dir_made()?;
            (self.sync.dir_made, self.sync.epochs_changed) = (true, true);
            self.sync.lacks_topic_id = !self.topic_id.is_zero();
        }
        if self.sync.lacks_topic_id {
            write_file(disk, &self.dir.join(crate::PARTITION_METADATA), &crate::partition_metadata(self.topic_id))?;
            self.sync.lacks_topic_id = false;
        }
        if is_new {
            write_file(disk, &self.dir.join(epochs::FILE_NAME), &self.epochs.to_bytes())?;
        }
        Ok(())
    }

    /// Writes the group at the end of the active segment, and empties it.
    fn write(&mut self, group: &mut WriteGroup<'_>, now: Timestamp) -> Result<(), AppendError> {
        let (Some(active), false) = (self.segments.last_mut(), group.batches.is_empty()) else { return Ok(()) };
        let file = active.file(&self.shared, &self.dir).map_err(|error| self.shared.to_append_error(&error))?;
        let write = || {
            let mut slices = group.slices();
            match file.write_at(active.size, &mut slices) {
                // Remove the incomplete batch, or it would be read.
                Err(error) if error.is_full() => file.truncate(active.size).and(Err(error)),
                written => written,
            }
        };
        let is_needed = self.config.headroom || group.batches.iter().any(PlannedBatch::may_use_reserve);
        let written = if is_needed { self.shared.with_reserve(write) } else { write() };
        written.map_err(|error| self.shared.to_append_error(&error))?;
        self.shared.progress.note_completed(DiskCall::Write);
        active.last_append_time = now;
        for batch in &group.batches {
            if batch.header.base_offset > self.end {
                (self.gapless_from, self.sync.list_changed) = (batch.header.base_offset, true);
            }
            active.track_batch(&batch.header, self.config.index_interval_bytes);
            if let Some(aborted) = self.producers.apply(&batch.header, batch.marker) {
                active.note_aborted(aborted);
            }
            self.verifications.written(&batch.header);
            self.rejected_first_batches.written(&batch.header);
            if batch.header.resets_producers() {
                (self.verifications, self.rejected_first_batches) = Default::default();
            }
            self.end = batch.header.next_offset();
            let epoch = batch.header.partition_leader_epoch;
            if epoch > self.epochs.latest().unwrap_or(LeaderEpoch::NONE) {
                self.epochs.assign(epoch, batch.header.base_offset);
                self.sync.epochs_changed = true;
            } else if Some(epoch) < self.epochs.latest() {
                (self.epoch_trust.exact_from, self.sync.epochs_changed) = (self.end, true);
            }
        }
        active.spill_index(&self.shared);
        self.sync.written(group.bytes, now);
        *group = WriteGroup::default();
        Ok(())
    }
}

/// Replaces the offsets of a group with the error because of which it could not be written.
fn fail_group(
    outcomes: &mut [Result<Appended, AppendError>],
    planned: &mut Vec<usize>,
    group: &WriteGroup<'_>,
    error: &AppendError,
) {
    for outcome in planned.split_off(planned.len() - group.batches.len()) {
        outcomes[outcome] = Err(error.clone());
    }
    // A retry of a batch that was not written fails too.
    let lost: Vec<Offset> = group.batches.iter().map(|batch| batch.header.base_offset).collect();
    for outcome in outcomes {
        if matches!(outcome, Ok(appended) if lost.contains(&appended.offsets.start)) {
            *outcome = Err(error.clone());
        }
    }
}
