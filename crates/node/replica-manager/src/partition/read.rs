//! Reads from a partition: the file range of some records, the offset for a timestamp, the end of an epoch.
//!
//! Source: Kafka `Partition.readRecords`, `Partition.fetchOffsetForTimestamp`, `Partition.lastOffsetForLeaderEpoch`.

use std::{fmt, sync::Arc};

use metadata::controller::unclean_recovery::LogEnd;
use protocol::{
    ErrorCode, bugs,
    records::{BatchHeader, RecordBatch, TimestampType, batch::HEADER_SIZE},
    types::{BrokerId, LeaderEpoch, Offset, Timestamp},
};
use replication::{fetch_session::Slot, follower::EpochEnd};
use server_common::LockTimeout;
use storage::{
    Scrub, TimestampOffset, WalkError,
    disk::{FileRange, read_exact},
    txn_index::AbortedTxn,
};

use super::{FetchWaiter, OpenPartition, Partition, Role, lock::Locked};
use crate::remote_log::{Download, TimestampLookup};

/// Which records a reader may see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FetchIsolation {
    /// Committed records: those below the high watermark.
    #[default]
    HighWatermark,
    /// Records that no open transaction precedes: those below the last stable offset.
    TxnCommitted,
    /// All records in the log. For followers and for this node itself.
    LogEnd,
}

/// What a reader asks for.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// The first offset to read.
    pub offset: Offset,
    /// The maximum size in bytes. Zero or less returns no records.
    pub max_bytes: i64,
    /// Returns the first batch whole, even if it exceeds `max_bytes`.
    pub min_one_batch: bool,
    /// Whether `max_bytes` is what the reader's quota has left.
    pub is_limited_by_quota: bool,
    /// Which records the reader may see.
    pub isolation: FetchIsolation,
    /// The follower that reads; `None` for other readers.
    pub follower: Option<BrokerId>,
    /// Whether only the leader may answer.
    pub only_from_leader: bool,
    /// The leader epoch that the reader knows; negative if it sent none.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the record before `offset` in the reader's own log; negative if it sent none.
    pub last_fetched_epoch: LeaderEpoch,
    /// Whether the reader's log [is blank](replication::follower::is_blank). Only matters for a follower.
    pub is_blank: bool,
    /// How far a follower has compacted its log; -1 if it does not say.
    pub cleaned_offset: Offset,
    /// A follower's [compaction basis](replication::follower::compacted), until its log has reached that.
    pub compaction_basis: Option<EpochEnd>,
    /// How long it waits for a stalled partition; `None` for as long as it takes.
    pub lock_timeout: Option<LockTimeout>,
    /// What happens at a hole.
    pub hole_policy: HolePolicy,
    /// Whether the checksums of older batches are verified first.
    pub verifies: bool,
    /// Whether the records will be encrypted. They pass through memory then, so verified ones stay there.
    pub is_encrypted: bool,
}

/// What a reader gets at a hole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HolePolicy {
    #[default]
    Error,
    /// No records while a repair is making progress, and an error otherwise.
    Wait,
    /// [`ReadError::MissingRecords`], also outside the local log. For another replica's repair.
    Report,
}

impl ReadRequest {
    /// A range that `max_bytes` cuts ends within a batch. That part is useless, but a quota counts it. If it may be a
    /// large share, this keeps only the first batch: to find the end of the others, we would have to read the disk.
    pub fn trim_partial_batch(&self, range: FileRange, first_len: u64) -> FileRange {
        let is_wasteful = self.is_limited_by_quota && range.len as i64 >= self.max_bytes && range.len < 16 * first_len;
        if is_wasteful { FileRange { len: range.len.min(first_len), ..range } } else { range }
    }
}

impl Default for ReadRequest {
    fn default() -> Self {
        Self {
            offset: Offset::ZERO,
            max_bytes: 0,
            min_one_batch: false,
            is_limited_by_quota: false,
            isolation: FetchIsolation::default(),
            follower: None,
            only_from_leader: false,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            is_blank: false,
            cleaned_offset: Offset::NONE,
            compaction_basis: None,
            lock_timeout: None,
            hole_policy: HolePolicy::default(),
            verifies: true,
            is_encrypted: false,
        }
    }
}

/// What a reader gets.
#[derive(Clone, Debug)]
pub struct ReadInfo {
    /// One past the last committed record.
    pub high_watermark: Offset,
    /// One past the last record that no open transaction precedes.
    pub last_stable: Offset,
    /// The start of the log.
    pub log_start: Offset,
    /// One past the last record that the reader may see.
    pub readable_end: Offset,
    /// How far all replicas have compacted their logs, or for a repair this one; -1 for consumers.
    pub min_cleaned_offset: Offset,
    /// [`storage::Log::purged_offset`], for followers of a compacted log and for repairs; -1 otherwise.
    pub purged_offset: Offset,
    /// How far this replica has compacted its log, for followers below that offset; -1 otherwise.
    pub leader_cleaned_offset: Offset,
    /// [`storage::Log::compaction_basis`], for followers and repairs that read below it.
    pub compaction_basis: Option<EpochEnd>,
    /// How many repairs have changed the log, for readers below `purged_offset`.
    pub repair_count: i32,
    /// Whether `range` is in an [outdated log](storage::OutdatedLog). Only a repair gets those records.
    pub is_outdated: bool,
    /// Whether the reader has to wait for a repair, which wakes it.
    pub is_repairing: bool,
    /// Whether `range` was left unverified only because the request asked for that.
    pub is_unverified: bool,
    /// The records; `None` if there are none (yet).
    pub range: Option<FileRange>,
    /// The aborted transactions that overlap with `range`, for [`FetchIsolation::TxnCommitted`].
    pub aborted: Vec<AbortedTxn>,
    /// Whether the leader needs another fetch of this partition, even if no records arrive: the reader is a
    /// follower that may rejoin the ISR with one of its next fetches, or whose position the leader does not know yet.
    pub needs_another_fetch: bool,
    /// Whether the records are only in the remote store. Without `range`, a worker wakes the readers once it has
    /// them.
    pub is_remote: bool,
    /// What has to come from the remote store first. The reader has to ask for it.
    pub download: Option<Download>,
}

/// Why a reader gets nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// The log refused the read.
    Log(storage::ReadError),
    /// Another node leads.
    NotLeader,
    /// The reader's leader epoch is over.
    FencedEpoch,
    /// The reader's leader epoch has not begun here.
    UnknownEpoch,
    /// The reader's log has other records than this one. They agree only below this point.
    Diverging {
        /// The largest epoch here that is not above the reader's; the current one for a blank follower.
        epoch: LeaderEpoch,
        /// Where it ends here; the log start for a blank follower.
        end_offset: Offset,
        log_start: Offset,
    },
    /// The reader sent an epoch above all epochs in this log.
    EpochOutOfRange,
    /// The records are only in the remote store, which does not answer or has lost them.
    RemoteUnavailable,
    /// This replica has no intact records from the requested offset up to this one.
    MissingRecords {
        /// Where its next intact records may begin.
        until: Offset,
        /// Whether it has batches there that it cannot verify. The error code tells a repair so.
        has_unverified: bool,
    },
    /// A repair has asked for records that were deleted on purpose.
    Trimmed {
        /// The start of the log.
        log_start: Offset,
    },
    /// The follower should begin behind what is only in the remote store.
    MovedToTieredStorage {
        /// The start of the log.
        log_start: Offset,
    },
    /// The records are only in the remote store, and a worker is opening the copy. It wakes the partition's readers.
    RemotePending,
    /// The reader's [timeout](ReadRequest::lock_timeout) for the lock has expired.
    Stalled,
    /// Records of a mirror topic cannot be deleted until its mirror is stopped.
    ReadOnly,
}

impl ReadError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Log(storage::ReadError::OutOfRange { .. }) | Self::EpochOutOfRange => ErrorCode::OFFSET_OUT_OF_RANGE,
            Self::Log(storage::ReadError::Corrupt { .. }) | Self::MissingRecords { has_unverified: true, .. } => {
                ErrorCode::CORRUPT_MESSAGE
            }
            Self::Log(
                storage::ReadError::Offline(_)
                | storage::ReadError::ResourceShortage(_)
                | storage::ReadError::Damaged(_)
                | storage::ReadError::Unreadable(_),
            )
            | Self::RemoteUnavailable
            | Self::MissingRecords { .. }
            | Self::Trimmed { .. }
            | Self::Stalled => ErrorCode::KAFKA_STORAGE_ERROR,
            Self::MovedToTieredStorage { .. } => ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE,
            Self::RemotePending => ErrorCode::REQUEST_TIMED_OUT,
            Self::ReadOnly => ErrorCode::POLICY_VIOLATION,
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::FencedEpoch => ErrorCode::FENCED_LEADER_EPOCH,
            Self::UnknownEpoch => ErrorCode::UNKNOWN_LEADER_EPOCH,
            Self::Diverging { .. } => ErrorCode::NONE,
        }
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => error.fmt(f),
            other => f.write_str(other.code().message()),
        }
    }
}

impl From<storage::ReadError> for ReadError {
    fn from(error: storage::ReadError) -> Self {
        Self::Log(error)
    }
}

/// So many transactions may have ended one after the other without a record of theirs that counts.
const MARKERS_MAX: usize = 10;

/// How often a read is repeated because it keeps finding new holes.
const VERIFICATIONS_MAX: usize = 4;

/// Without its saved high watermark, a replica considers all of its epochs uncommitted.
const UNCOMMITTED_EPOCHS_MAX: usize = 16;

/// Bounds the reads of [`Partition::end_before_trailing_markers`].
const TRAILING_MARKERS_MAX: usize = 100;

impl Partition {
    /// Notifies `waiter` of everything that happens from now on, under the number `slot`. Call this before you read the
    /// partition, or the waiter may miss something.
    pub fn register_waiter(&self, waiter: &Arc<FetchWaiter>, slot: Slot, is_follower: bool) {
        self.lock_log().waiters.add(waiter, slot, is_follower);
    }

    /// The same for the reader of `request`.
    ///
    /// # Errors
    /// [`ReadError::Stalled`].
    pub fn register_reader(
        &self,
        request: &ReadRequest,
        waiter: &Arc<FetchWaiter>,
        slot: Slot,
    ) -> Result<(), ReadError> {
        self.lock_log_within(request.lock_timeout)?.waiters.add(waiter, slot, request.follower.is_some());
        Ok(())
    }

    fn lock_log_within(&self, lock_timeout: Option<LockTimeout>) -> Result<Locked<'_, OpenPartition>, ReadError> {
        lock_timeout.map_or_else(
            || Ok(self.lock_log()),
            |lock_timeout| self.try_lock_log(lock_timeout).ok_or(ReadError::Stalled),
        )
    }

    /// Finds the records that a reader asks for.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read(&self, request: &ReadRequest) -> Result<ReadInfo, ReadError> {
        let read = match self.read_verified(request) {
            Err(ReadError::MissingRecords { until: Offset(i64::MAX), .. }) => return self.read_outdated(request),
            read => read?,
        };
        match &self.config.load().remote {
            Some(remote) if read.is_remote && request.max_bytes > 0 => remote.read(self, request, read),
            _ => Ok(read),
        }
    }

    /// Serves a repair that has asked for offsets beyond the end of the log.
    fn read_outdated(&self, request: &ReadRequest) -> Result<ReadInfo, ReadError> {
        let (outdated, empty) = {
            let inner = &mut *self.lock_log();
            (inner.log.outdated(), inner.empty_read(request))
        };
        let max_bytes = u64::try_from(request.max_bytes).unwrap_or(0);
        let found = outdated.map_or(Ok(Err(Offset(i64::MAX))), |log| log.read(request.offset, max_bytes));
        match found.map_err(|error| storage::ReadError::ResourceShortage(error.to_string().into()))? {
            Ok(range) => Ok(ReadInfo { range: Some(range), purged_offset: Offset::NONE, is_outdated: true, ..empty }),
            Err(until) => Err(ReadError::MissingRecords { until, has_unverified: false }),
        }
    }

    fn read_verified(&self, request: &ReadRequest) -> Result<ReadInfo, ReadError> {
        // After a failed verification, the log knows the hole, and the next read ends before it.
        for _ in 0..VERIFICATIONS_MAX {
            let (mut read, mut verification) = self.lock_with_warm_index(request)?.read(request)?;
            if request.is_encrypted
                && let Some((range, scrub)) = read.range.as_mut().zip(verification.as_mut())
                && let Some(loaded) = scrub.load()
            {
                range.file = loaded;
            }
            if self.verify(verification) {
                return Ok(read);
            }
        }
        let error = storage::ReadError::Unreadable("the records keep failing verification".into());
        self.lock_log().handle_hole(request, error).map(|(read, _)| read)
    }

    /// Returns whether the bytes of a read are intact. Call this without the lock.
    pub(super) fn verify(&self, verification: Option<Scrub>) -> bool {
        verification.is_none_or(|mut scrub| {
            let is_intact = scrub.verify();
            if !is_intact {
                self.scrubbed(&scrub);
            }
            is_intact
        })
    }

    /// Loads the index that a read needs, without the lock. Then locks the partition.
    pub(super) fn lock_with_warm_index(&self, request: &ReadRequest) -> Result<Locked<'_, OpenPartition>, ReadError> {
        let inner = self.lock_log_within(request.lock_timeout)?;
        let wanted = u64::try_from(request.max_bytes).unwrap_or(0);
        let Some(lookup) = inner.log.cold_lookup(request.offset, wanted) else { return Ok(inner) };
        drop(inner);
        lookup.prefetch();
        self.lock_log_within(request.lock_timeout)
    }

    /// How many bytes there are from `offset` on, for a reader that waits for more. `None` if waiting is pointless: new
    /// records could not join the same response, there is an error to return, or the partition is stalled.
    #[must_use]
    pub fn available_bytes(
        &self,
        offset: Offset,
        isolation: FetchIsolation,
        lock_timeout: Option<LockTimeout>,
    ) -> Option<i64> {
        let mut inner = self.lock_log_within(lock_timeout).ok()?;
        let until = inner.readable_end(isolation);
        let ahead = inner.log.available_bytes(offset, until).ok()??;
        Some(i64::try_from(ahead).unwrap_or(i64::MAX))
    }

    /// The first offset that may be read, and the leader epoch that wrote it, or -1.
    #[must_use]
    pub fn earliest_offset(&self) -> (Offset, LeaderEpoch) {
        self.with_epoch(self.log_start())
    }

    /// The first offset on the disk, and its leader epoch.
    #[must_use]
    pub fn earliest_local_offset(&self) -> (Offset, LeaderEpoch) {
        let start = self.lock_log().log.local_start();
        self.with_epoch(start)
    }

    /// The last offset that was copied to the remote store, and its leader epoch. `None` if there was no copy.
    #[must_use]
    pub fn latest_tiered_offset(&self) -> Option<(Offset, LeaderEpoch)> {
        let remote = self.config.load().remote.clone()?;
        let last = remote.last_copied_offset(self.key(), &self.tiering_view().epochs)?;
        Some(self.with_epoch(last))
    }

    /// The first offset that will be copied to the remote store. `None` if the topic is not tiered, or the log is
    /// empty.
    #[must_use]
    pub fn earliest_pending_upload_offset(&self) -> Option<(Offset, LeaderEpoch)> {
        let is_empty = self.log_start() == self.log_end();
        (self.config.load().remote.is_some() && !is_empty).then(|| self.with_epoch(self.first_uncopied_offset()))
    }

    fn with_epoch(&self, offset: Offset) -> (Offset, LeaderEpoch) {
        (offset, self.lock_log().log.epochs().epoch_of(offset).unwrap_or(LeaderEpoch::NONE))
    }

    /// Calls `each` with every batch from `from` on, committed or not, and without holding a lock. Returns the end of
    /// the log when the walk began, which is how far it went.
    ///
    /// # Errors
    /// As [`storage::walk`].
    pub fn walk_from(
        &self,
        from: Offset,
        each: impl FnMut(&RecordBatch<'_>) -> Result<(), String>,
    ) -> Result<Offset, WalkError> {
        let (start, end) = (from.max(self.log_start()), self.log_end());
        let mut is_at_end = false;
        let read = |offset, max_bytes: u32| {
            let request = ReadRequest {
                offset,
                max_bytes: max_bytes.into(),
                min_one_batch: true,
                isolation: FetchIsolation::LogEnd,
                ..ReadRequest::default()
            };
            let read = self.read(&request)?;
            // The last offsets were given up.
            is_at_end = read.range.is_none() && !read.is_remote && read.readable_end >= end;
            Ok::<_, ReadError>(read.range)
        };
        match storage::walk(start, end, read, each) {
            Err(error) if !is_at_end => Err(error),
            _ => Ok(end),
        }
    }

    /// The end of the log, committed or not, as unclean recovery compares it.
    #[must_use]
    pub fn log_end_for_recovery(&self) -> LogEnd {
        let inner = self.lock_log();
        let (epochs, end) = (inner.log.epochs(), inner.log.end());
        let uncommitted = epochs.within(inner.role.high_watermark()..end).rev().take(UNCOMMITTED_EPOCHS_MAX);
        LogEnd {
            uncommitted: uncommitted.map(|entry| (entry.epoch, entry.start)).collect(),
            ..LogEnd::new(epochs.epoch_of(end.plus(-1)).unwrap_or(LeaderEpoch::NONE), end)
        }
    }

    /// One past the last record that a reader may see, and whether that is certain. A new leader has yet to learn what
    /// its predecessor had committed, and may return less than clients have already seen. A mirror that has skipped to
    /// its source's log start returns less than its own start, until its followers have skipped too.
    #[must_use]
    pub fn latest_offset(&self, isolation: FetchIsolation) -> (Offset, bool) {
        let mut inner = self.lock_log();
        let is_certain = isolation == FetchIsolation::LogEnd
            || matches!(&inner.role, Role::Leader(leader) if leader.is_high_watermark_current())
                && inner.role.high_watermark() >= inner.log.start();
        (inner.readable_end(isolation), is_certain)
    }

    /// The first record with a timestamp not below `timestamp`.
    ///
    /// # Errors
    /// See [`ReadError`]. After [`ReadError::RemotePending`], try again once the partition's readers are woken.
    pub fn offset_for_timestamp(&self, timestamp: Timestamp) -> Result<Option<TimestampOffset>, ReadError> {
        let Some(remote) = &self.config.load().remote else {
            return Ok(self.lock_log().log.offset_for_timestamp(timestamp)?);
        };
        loop {
            let view = self.tiering_view();
            match remote.offset_for_timestamp(self.key(), &view, timestamp)? {
                TimestampLookup::Found(found) => return Ok(Some(found)),
                TimestampLookup::Pending => return Err(ReadError::RemotePending),
                TimestampLookup::NotFound => {}
            }
            let log = &self.lock_log().log;
            // Otherwise retention has just taken a segment that neither search would see.
            if log.local_start() == view.on_disk.start {
                return Ok(log.offset_for_timestamp(timestamp)?);
            }
        }
    }

    /// The first record with the largest timestamp.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn offset_of_max_timestamp(&self) -> Result<Option<TimestampOffset>, ReadError> {
        loop {
            let (local_start, on_disk) = {
                let log = &self.lock_log().log;
                (log.local_start(), log.max_timestamp()?)
            };
            let Some(remote) = &self.config.load().remote else { return Ok(on_disk) };
            let view = self.tiering_view();
            // Otherwise retention has just taken a segment.
            if view.on_disk.start == local_start {
                let min_timestamp = on_disk.as_ref().map_or(Timestamp(0), |found| found.timestamp);
                return match remote.offset_of_max_timestamp(self.key(), &view, min_timestamp)? {
                    TimestampLookup::Found(found) => Ok(Some(found)),
                    TimestampLookup::Pending => Err(ReadError::RemotePending),
                    TimestampLookup::NotFound => Ok(on_disk),
                };
            }
        }
    }

    /// The header of the first committed batch from `offset` on. Never reads remote storage, because monitoring calls
    /// this for every group.
    fn header_at(&self, offset: Offset) -> Option<BatchHeader> {
        let request = ReadRequest { offset, max_bytes: 1, min_one_batch: true, ..ReadRequest::default() };
        let range = self.lock_with_warm_index(&request).ok()?.read(&request).ok()?.0.range?;
        let mut header = [0; HEADER_SIZE];
        read_exact(&*range.file, range.position, &mut header).ok()?;
        BatchHeader::read(&header).ok()
    }

    /// The high watermark without the transaction markers just below it. A consumer at this offset has no lag.
    /// `None` if the last batch cannot be read here, as in an idle tiered topic. The client then has to fetch it.
    #[must_use]
    pub fn end_before_trailing_markers(&self) -> Option<Offset> {
        let (start, end) = (self.log_start(), self.high_watermark());
        let mut data_end = end;
        for offset in (start.0..end.0).rev().take(TRAILING_MARKERS_MAX).map(Offset) {
            match self.header_at(offset) {
                Some(header) if header.attributes.is_control() => data_end = offset,
                None if data_end == end => return None,
                _ => break,
            }
        }
        Some(data_end)
    }

    /// When the first record from `offset` on was written, as precisely as the header of its batch tells. `None` if
    /// there is no committed record, or it cannot be read.
    #[must_use]
    pub fn batch_timestamp_at(&self, offset: Offset) -> Option<Timestamp> {
        let mut offset = offset.max(self.log_start());
        for _ in 0..MARKERS_MAX {
            let header = self.header_at(offset)?;
            if !header.attributes.is_control() {
                let has_base_timestamp = header.attributes.timestamp_type() == TimestampType::CreateTime
                    && header.delete_horizon().is_none();
                return Some(if has_base_timestamp { header.base_timestamp } else { header.max_timestamp });
            }
            offset = header.next_offset();
        }
        None
    }

    /// The largest epoch that is not above `epoch`, with its end offset. `None` if `epoch` has not begun.
    #[must_use]
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let inner = self.lock_log();
        if epoch == inner.state.epoch {
            return Some((epoch, inner.log.end()));
        }
        inner.log.epochs().end_offset_for(epoch, inner.log.end())
    }
}

impl OpenPartition {
    fn readable_end(&mut self, isolation: FetchIsolation) -> Offset {
        let high_watermark = self.role.high_watermark();
        match isolation {
            FetchIsolation::HighWatermark => high_watermark,
            FetchIsolation::TxnCommitted => self.log.last_stable_offset(high_watermark),
            FetchIsolation::LogEnd => self.log.end(),
        }
    }

    /// Also returns what has to be verified, without the lock, before the records are used.
    pub(super) fn read(&mut self, request: &ReadRequest) -> Result<(ReadInfo, Option<Scrub>), ReadError> {
        if request.hole_policy == HolePolicy::Report && self.log.is_usable() && !self.is_restoring_tier_state() {
            if let Some(log_start) = self.log.verified_start().filter(|start| request.offset < *start) {
                return Err(ReadError::Trimmed { log_start });
            }
            let (start, end) = (self.log.local_start(), self.log.end());
            if !(start..end).contains(&request.offset) {
                // This response allows a discard, although an outdated log may have the records.
                self.log
                    .keep_outdated()
                    .map_err(|error| storage::ReadError::ResourceShortage(error.to_string().into()))?;
                return Err(ReadError::MissingRecords {
                    until: if request.offset < start { start } else { Offset(i64::MAX) },
                    has_unverified: false,
                });
            }
        }
        match self.locate_records(request) {
            Err(ReadError::Log(error @ (storage::ReadError::Damaged(_) | storage::ReadError::Unreadable(_)))) => {
                self.handle_hole(request, error)
            }
            // The rest of the log is a gap.
            Ok((ReadInfo { range: None, .. }, _))
                if request.hole_policy == HolePolicy::Report && request.max_bytes > 0 =>
            {
                Err(ReadError::MissingRecords { until: Offset(i64::MAX), has_unverified: false })
            }
            found => found,
        }
    }

    fn handle_hole(
        &mut self,
        request: &ReadRequest,
        error: storage::ReadError,
    ) -> Result<(ReadInfo, Option<Scrub>), ReadError> {
        self.repair.failed_reads += 1;
        self.repair.has_failed_read = true;
        if let Some(follower) = request.follower.filter(|id| self.repair.is_stuck && self.state.may_elect(*id))
            && matches!(&error, storage::ReadError::Damaged(hole) if hole.offsets.contains(&request.offset))
        {
            self.repair.blocked_follower = Some((follower, request.offset));
        }
        match (request.hole_policy, error) {
            (HolePolicy::Report, storage::ReadError::Damaged(hole)) => {
                let is_unverified = hole.flaw == storage::Flaw::Replaced;
                // Otherwise the other replica would wait for this one to discard the gap before the hole.
                let is_ahead = is_unverified && request.offset < hole.offsets.start;
                let until = if is_ahead { hole.offsets.start } else { hole.offsets.end };
                Err(ReadError::MissingRecords { until, has_unverified: is_unverified && !is_ahead })
            }
            (HolePolicy::Wait, _) if !self.repair.is_stuck => {
                Ok((ReadInfo { readable_end: request.offset, is_repairing: true, ..self.empty_read(request) }, None))
            }
            (_, error) => Err(error.into()),
        }
    }

    /// The response to `request`, without records.
    fn empty_read(&mut self, request: &ReadRequest) -> ReadInfo {
        let high_watermark = self.role.high_watermark();
        let (cleaned_by_all, purged) = match request.follower {
            _ if request.hole_policy == HolePolicy::Report => (self.compaction().cleaned, self.log.purged_offset()),
            Some(_) if self.log.config().compact => (self.min_cleaned_offset(), self.log.purged_offset()),
            _ => (Offset::NONE, Offset::NONE),
        };
        // The cached offset is too low until the cleaner has looked at the log, which would restart a copy.
        let cleaned = if request.offset < purged { Some(self.log.first_dirty()) } else { self.log.cleaned_offset() };
        let leader_cleaned = request.follower.and(cleaned);
        let basis = if purged >= Offset::ZERO { self.log.compaction_basis(high_watermark) } else { None };
        ReadInfo {
            high_watermark,
            last_stable: self.log.last_stable_offset(high_watermark),
            log_start: self.log.start(),
            readable_end: self.readable_end(request.isolation),
            min_cleaned_offset: cleaned_by_all,
            purged_offset: purged,
            leader_cleaned_offset: leader_cleaned.filter(|cleaned| *cleaned > request.offset).unwrap_or(Offset::NONE),
            compaction_basis: basis.map(EpochEnd::from).filter(|basis| basis.end > request.offset),
            repair_count: if request.offset < purged { self.repair.installed } else { 0 },
            is_outdated: false,
            is_repairing: false,
            is_unverified: false,
            range: None,
            aborted: Vec::new(),
            needs_another_fetch: self.needs_another_fetch(request),
            is_remote: false,
            download: None,
        }
    }

    fn locate_records(&mut self, request: &ReadRequest) -> Result<(ReadInfo, Option<Scrub>), ReadError> {
        self.check_epoch(request.current_leader_epoch)?;
        if request.only_from_leader && !self.state.is_leader || self.is_restoring_tier_state() {
            return Err(ReadError::NotLeader);
        }
        if let (Some(follower), Role::Leader(leader)) = (request.follower, &self.role)
            && !leader.isr().has_follower(follower)
        {
            // The follower may know newer metadata than this node. If it sent an epoch, Kafka returns an error that
            // makes it retry.
            let is_ahead = request.current_leader_epoch >= LeaderEpoch(0);
            return Err(if is_ahead { ReadError::UnknownEpoch } else { ReadError::NotLeader });
        }
        let end = self.log.end();
        if request.last_fetched_epoch >= LeaderEpoch(0) {
            // A leader whose disk has failed is about to be replaced, perhaps by the follower that it would truncate.
            self.log.check_open().map_err(storage::ReadError::Offline)?;
            let known = self.log.epochs().end_offset_for(request.last_fetched_epoch, end);
            let (epoch, end_offset) = known.ok_or(ReadError::EpochOutOfRange)?;
            if request.offset < self.log.start() {
                // Epochs say nothing about records below the log start.
                return Err(storage::ReadError::OutOfRange { start: self.log.start(), end }.into());
            }
            if epoch < request.last_fetched_epoch
                && let Some(hole) = self.log.hole_before(end_offset)
                && !bugs::on("replica-with-lost-end-leads")
            {
                // The reader's epoch may have been lost with those records, and then it must not truncate.
                return Err(storage::ReadError::Damaged(Box::new(hole)).into());
            }
            if epoch < request.last_fetched_epoch || end_offset < request.offset {
                return Err(ReadError::Diverging { epoch, end_offset, log_start: self.log.start() });
            }
        }
        // Every read checks this, because a delayed fetch could otherwise give the follower records and an epoch.
        if request.is_blank
            && let (Some(follower), Role::Leader(leader)) = (request.follower, &mut self.role)
            && let Some(EpochEnd { epoch, end }) =
                leader.restart_blank_follower(follower, request.offset, self.log.start())
        {
            return Err(ReadError::Diverging { epoch, end_offset: end, log_start: self.log.start() });
        }
        let lost_basis = self.find_lost_basis(request);
        // An outdated follower would set its files aside, and they may have the last copy of the hole.
        if request.follower.is_some()
            && (request.offset < self.log.purged_offset() || lost_basis.is_some())
            && let Some(hole) = self.log.damage().into_iter().next()
        {
            return Err(storage::ReadError::Damaged(Box::new(hole)).into());
        }
        if let (Some(EpochEnd { epoch, end }), Some(follower)) = (lost_basis, request.follower)
            && self.role.leader().is_some_and(|leader| leader.allow_restart(follower))
        {
            return Err(ReadError::Diverging { epoch, end_offset: end, log_start: self.log.start() });
        }
        let empty = self.empty_read(request);
        let (log_start, until) = (empty.log_start, empty.readable_end);
        if request.offset < log_start {
            return Err(storage::ReadError::OutOfRange { start: log_start, end }.into());
        }
        if request.offset < self.log.local_start() && request.follower.is_some() {
            return Err(ReadError::MovedToTieredStorage { log_start });
        }
        if request.offset < self.log.local_start() {
            // The last stable offset is in a copy until the marker behind it is committed.
            return Ok((ReadInfo { is_remote: request.offset < until, ..empty }, None));
        }
        let max_bytes = u32::try_from(request.max_bytes.clamp(0, i64::from(i32::MAX))).expect("it is in range");
        let read = if request.follower.is_some() { storage::Log::read_for_follower } else { storage::Log::read };
        let found = match request.isolation {
            FetchIsolation::TxnCommitted => {
                self.log.read_committed(request.offset, max_bytes, until, request.min_one_batch)?
            }
            _ => read(&self.log, request.offset, max_bytes, until, request.min_one_batch)?.map(|it| (it, Vec::new())),
        };
        // Only the first batch of a response may exceed the limit. Part of a batch is useless to a reader.
        let found = found.filter(|(found, _)| request.min_one_batch || found.range.len >= found.first_batch_size);
        let Some((mut found, aborted)) = found else { return Ok((empty, None)) };
        found.range = request.trim_partial_batch(found.range, found.first_batch_size);
        // Holes that are already known are never sent.
        let mut verification = self.log.scrub_for_read(&found)?;
        let is_unverified = verification.take_if(|scrub| !request.verifies && scrub.is_clean()).is_some();
        Ok((ReadInfo { range: Some(found.range), aborted, is_unverified, ..empty }, verification))
    }

    /// Where the epoch of a follower's compaction basis ends here, if this log lacks part of that basis.
    fn find_lost_basis(&self, request: &ReadRequest) -> Option<EpochEnd> {
        let basis = request.compaction_basis.filter(|_| !bugs::on("copy-survives-lost-basis"))?;
        let own = EpochEnd::from(self.log.epochs().end_offset_for(basis.epoch, self.log.end())?);
        own.falls_short_of(basis).then_some(own)
    }

    /// See [`ReadInfo::needs_another_fetch`]. The leader notes a follower's position when a request arrives. If the
    /// partition appears later, while the request waits, the leader does not know that position yet.
    pub(super) fn needs_another_fetch(&self, request: &ReadRequest) -> bool {
        match (request.follower, &self.role) {
            (Some(follower), Role::Leader(leader)) => {
                let isr = leader.isr();
                !isr.is_in_sync(follower) || !isr.has_fetched_at(follower, request.offset)
            }
            _ => false,
        }
    }
}
