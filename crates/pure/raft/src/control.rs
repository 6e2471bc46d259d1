//! The state of the quorum in the log and its snapshots: the voters and `kraft.version`, at every offset.
//!
//! Both are in control records between the metadata, and take effect as soon as they are *appended*, even before they
//! are committed. But a snapshot contains the values at its end, which may be older. That is why we keep their history.
//!
//! A restart and a leader use the same code: both process loaded and appended batches one by one.
//!
//! Source: Kafka `KRaftControlRecordStateMachine`, `VoterSetHistory`.

use std::ops::Bound;

use protocol::{
    records::RecordBatch,
    sorted::SortedMap,
    types::{LeaderEpoch, Offset},
};

use crate::{
    batches::{self, ControlRecord},
    snapshot::{Snapshot, SnapshotId},
    unapplied::Unapplied,
    voters::{KRAFT_VERSIONS, VoterSet},
};

/// The epoch of the last record of a log, and its end. A higher one has all committed records of a lower one.
pub type LogEnd = (LeaderEpoch, Offset);

/// The state of the quorum from the log and its snapshot, and the end of the log.
#[derive(Clone, Debug)]
pub struct ControlState {
    static_voters: VoterSet,
    /// By the offset of the record. A record from a snapshot has the last offset of the snapshot, or -1 if it comes
    /// from the bootstrap snapshot.
    voters: SortedMap<Offset, VoterSet>,
    /// The voters with which an empty disk began. They count in place of those of the log until that is whole.
    first_voters: Option<VoterSet>,
    kraft_versions: SortedMap<Offset, i16>,
    /// The first offset of each epoch. The epoch of the last snapshot starts at the snapshot's end, or lower if the log
    /// has its records.
    epochs: SortedMap<LeaderEpoch, Offset>,
    /// The log contains everything from here on.
    start: Offset,
    snapshot: Option<SnapshotId>,
    next_offset: Offset,
    last_epoch: LeaderEpoch,
    bytes_since_snapshot: u64,
    /// Everything below this offset was committed before the start.
    committed: Offset,
    unapplied: Unapplied,
}

/// How a replica's log relates to the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuation {
    /// Both logs are the same up to the replica's end.
    Same,
    /// The logs differ. This is the leader's last epoch that is not above the replica's, and its end.
    Diverging(LeaderEpoch, Offset),
    /// The log no longer has the next records, but this snapshot does.
    Snapshot(SnapshotId),
}

impl ControlState {
    /// The state before anything is loaded. `static_voters` come from `controller.quorum.voters`, and are empty if that
    /// is not set.
    #[must_use]
    pub fn new(static_voters: VoterSet) -> Self {
        Self {
            static_voters,
            voters: SortedMap::new(),
            first_voters: None,
            kraft_versions: SortedMap::new(),
            epochs: SortedMap::new(),
            start: Offset::ZERO,
            snapshot: None,
            next_offset: Offset::ZERO,
            last_epoch: LeaderEpoch(0),
            bytes_since_snapshot: 0,
            committed: Offset::ZERO,
            unapplied: Unapplied::default(),
        }
    }

    /// Starts with the latest snapshot. Call this before loading the log.
    ///
    /// # Errors
    /// [`LoadError::KRaftVersion`].
    pub fn on_snapshot(&mut self, id: SnapshotId, snapshot: &Snapshot<'_>) -> Result<(), LoadError> {
        let at = id.end_offset.plus(-1);
        if let Some(level) = snapshot.kraft_version {
            self.kraft_versions.insert(at, supported(level)?);
        }
        if let Some(voters) = &snapshot.voters {
            self.voters.insert(at, voters.clone());
        }
        self.next_offset = id.end_offset;
        self.last_epoch = id.epoch;
        self.start = id.end_offset;
        self.snapshot = Some(id);
        if id != SnapshotId::BOOTSTRAP {
            self.epochs.insert(id.epoch, id.end_offset);
        }
        Ok(())
    }

    /// Processes the next batch of the log. Batches that the snapshot covers are ignored, so you can pass the whole
    /// log.
    ///
    /// # Errors
    /// The batch is damaged or does not follow the previous one, or this version does not support its content.
    pub fn on_loaded(&mut self, batch: &RecordBatch<'_>) -> Result<(), LoadError> {
        if batch.next_offset() <= self.next_offset && batch.base_offset < self.next_offset {
            self.start = self.start.min(batch.base_offset);
            self.begin_epoch(batch.partition_leader_epoch, batch.base_offset);
            return Ok(());
        }
        let at = batch.base_offset;
        if at != self.next_offset || batch.next_offset() <= at {
            return Err(LoadError::Gap { expected: self.next_offset, found: at });
        }
        if !batch.crc_is_valid() {
            return Err(LoadError::Crc { at });
        }
        // There must be a higher epoch for the next election.
        let epoch = batch.partition_leader_epoch;
        if epoch < self.last_epoch || epoch.0 == i32::MAX {
            return Err(LoadError::Epoch { at, epoch });
        }
        self.follow(batch)
    }

    /// Updates the state for a loaded or an appended batch.
    pub(crate) fn follow(&mut self, batch: &RecordBatch<'_>) -> Result<(), LoadError> {
        let at = batch.base_offset;
        let records = batches::control_records(batch).map_err(|e| LoadError::Record { at, reason: e.to_string() })?;
        for (offset, record) in records {
            match record {
                ControlRecord::KRaftVersion(level) => {
                    self.kraft_versions.insert(offset, supported(level)?);
                }
                ControlRecord::KRaftVoters(voters) => {
                    self.voters.insert(offset, voters);
                }
                ControlRecord::LeaderChange { .. }
                | ControlRecord::SnapshotHeader { .. }
                | ControlRecord::SnapshotFooter => {}
            }
        }
        self.next_offset = batch.next_offset();
        self.last_epoch = batch.partition_leader_epoch;
        self.begin_epoch(self.last_epoch, at);
        self.bytes_since_snapshot += batch.bytes().len() as u64;
        self.unapplied.push(batch);
        Ok(())
    }

    /// Records that an epoch has a record at `at`. Ignores an epoch above the last one, which can only come from a
    /// damaged batch.
    fn begin_epoch(&mut self, epoch: LeaderEpoch, at: Offset) {
        if epoch <= self.last_epoch {
            let start = self.epochs.entry(epoch).or_insert(at);
            *start = at.min(*start);
        }
    }

    /// The last epoch with records that is not above `epoch`, and its end.
    fn end_of_epoch(&self, epoch: LeaderEpoch) -> (LeaderEpoch, Offset) {
        if epoch >= self.last_epoch {
            return (self.last_epoch, self.next_offset);
        }
        let end = self.epochs.range((Bound::Excluded(epoch), Bound::Unbounded)).next();
        let found = self.epochs.range(..=epoch).next_back().map_or(epoch, |(&found, _)| found);
        (found, end.map_or(self.next_offset, |(_, &start)| start))
    }

    /// The response to a replica whose log ends at `offset` with a record of `epoch`.
    ///
    /// Source: Kafka `RaftLog.validateOffsetAndEpoch`.
    pub(crate) fn continuation(&self, offset: Offset, epoch: LeaderEpoch) -> Continuation {
        let is_empty = offset == Offset::ZERO;
        if let Some(id) = self.snapshot.filter(|id| *id != SnapshotId::BOOTSTRAP) {
            // Only the latest snapshot says which epoch came before the first record of the log.
            let is_its_end = offset == id.end_offset && epoch == id.epoch;
            let is_older = self.epochs.first_key_value().is_some_and(|(&first, _)| epoch < first);
            if is_empty || !is_its_end && (offset <= self.start && self.start > Offset::ZERO || is_older) {
                return Continuation::Snapshot(id);
            }
        } else if is_empty && epoch == LeaderEpoch(0) {
            return Continuation::Same;
        }
        let (found, end) = self.end_of_epoch(epoch);
        if found == epoch && offset <= end { Continuation::Same } else { Continuation::Diverging(found, end) }
    }

    /// Where to truncate this log if the leader's epoch `epoch` ends at `end`.
    ///
    /// Source: Kafka `RaftLog.truncateToEndOffset`.
    pub(crate) fn common_end(&self, epoch: LeaderEpoch, end: Offset) -> Offset {
        let (found, own_end) = self.end_of_epoch(epoch);
        if found == epoch { own_end.min(end) } else { own_end }
    }

    /// Forgets the records from `offset` on.
    pub(crate) fn truncate_to(&mut self, offset: Offset) {
        self.unapplied.truncate(offset);
        drop(self.voters.split_off(&offset));
        drop(self.kraft_versions.split_off(&offset));
        self.epochs.retain(|_, start| *start < offset);
        if let Some(id) = self.snapshot.filter(|id| id.end_offset == offset && *id != SnapshotId::BOOTSTRAP) {
            self.epochs.entry(id.epoch).or_insert(offset);
        }
        self.next_offset = self.next_offset.min(offset);
        self.last_epoch = self.epochs.last_key_value().map_or(LeaderEpoch(0), |(&epoch, _)| epoch);
    }

    /// The log now starts at `start`. Only the latest snapshot has the earlier records.
    pub(crate) fn on_cleaned(&mut self, start: Offset) {
        self.start = self.start.max(start);
        while let Some(second) = self.epochs.values().nth(1)
            && *second <= start
        {
            self.epochs.pop_first();
        }
    }

    /// The epoch of the record before `end`; `None` if there is none or it is no longer known.
    pub(crate) fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        let is_here = end <= self.next_offset;
        self.epochs.iter().rfind(|(_, start)| is_here && **start < end).map(|(&epoch, _)| epoch)
    }

    /// The epoch of the record at `offset`; `None` below the part of the log that replicas can fetch.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epoch_before(offset.plus(1)).filter(|_| offset >= self.start)
    }

    pub(crate) fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshot
    }

    pub(crate) fn unapplied(&self) -> &Unapplied {
        &self.unapplied
    }

    pub(crate) fn on_applied(&mut self, offset: Offset) {
        self.unapplied.release(offset);
    }

    /// Whether committed records name the voters, so that the formatter's snapshot is no longer needed.
    #[must_use]
    pub fn has_committed_voters(&self) -> bool {
        self.voters.range(Offset::ZERO..self.known_committed()).next().is_some()
    }

    /// Starts again with a snapshot from the leader.
    pub(crate) fn install(&mut self, id: SnapshotId, snapshot: &Snapshot<'_>) -> Result<(), LoadError> {
        let mut state = Self::new(self.static_voters.clone());
        state.on_snapshot(id, snapshot)?;
        *self = Self { first_voters: self.first_voters.take(), ..state };
        Ok(())
    }

    /// Says that this log began empty, and may be only the start of what the quorum has. Its voters may have changed
    /// since, so those that the formatter wrote count, or else the configured ones.
    pub fn on_partly_read(&mut self, formatted: Option<VoterSet>) {
        self.first_voters = Some(formatted.unwrap_or_else(|| self.static_voters.clone()));
    }

    /// Lets the voters of the log count.
    pub(crate) fn on_wholly_read(&mut self) {
        self.first_voters = None;
    }

    /// There is a new snapshot. Forgets older values, except those that still apply at its end.
    pub(crate) fn on_snapshotted(&mut self, id: SnapshotId) {
        let end = id.end_offset;
        self.snapshot = self.snapshot.max(Some(id));
        fn forget<T>(history: &mut SortedMap<Offset, T>, end: Offset) {
            if let Some((&last, _)) = history.range(..end).next_back() {
                *history = history.split_off(&last);
            }
        }
        forget(&mut self.voters, end);
        forget(&mut self.kraft_versions, end);
    }

    /// Takes a high watermark from before the start, with the epoch of the record before it. Call this after loading
    /// the log. It is ignored if the log does not have that record, which a power cut may have taken.
    pub fn on_committed(&mut self, end: Offset, epoch: LeaderEpoch) {
        if self.epoch_before(end) == Some(epoch) {
            self.committed = end;
        }
    }

    /// The end of the latest snapshot, or the high watermark from before the start if that is higher.
    pub(crate) fn known_committed(&self) -> Offset {
        self.snapshot.map_or(Offset::ZERO, |id| id.end_offset).max(self.committed)
    }

    pub(crate) fn take_bytes_since_snapshot(&mut self) -> u64 {
        std::mem::take(&mut self.bytes_since_snapshot)
    }

    pub(crate) fn bytes_since_snapshot(&self) -> u64 {
        self.bytes_since_snapshot
    }

    /// The current voters: those of the last record, or the configured ones if there is no record. See also
    /// [`on_partly_read`](Self::on_partly_read).
    #[must_use]
    pub fn voters(&self) -> &VoterSet {
        let named = self.voters.last_key_value().map(|(_, voters)| voters);
        self.first_voters.as_ref().or(named).unwrap_or(&self.static_voters)
    }

    /// The offset of the record with the current voters; `None` if they come from no record, -1 if the formatter
    /// wrote them.
    #[must_use]
    pub fn voters_offset(&self) -> Option<Offset> {
        self.voters.last_key_value().filter(|_| self.first_voters.is_none()).map(|(&offset, _)| offset)
    }

    /// The current level of `kraft.version`; 0 if it was never set.
    #[must_use]
    pub fn kraft_version(&self) -> i16 {
        self.kraft_versions.last_key_value().map_or(0, |(_, &level)| level)
    }

    /// `kraft.version` and the voters according to the records below `end`. Configured voters have no record.
    pub(crate) fn before(&self, end: Offset) -> (i16, Option<&VoterSet>) {
        let level = self.kraft_versions.range(..end).next_back().map_or(0, |(_, &level)| level);
        (level, self.voters.range(..end).next_back().map(|(_, voters)| voters))
    }

    /// The end of the log: the offset of the next record.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The end of the log with its epoch.
    #[must_use]
    pub fn end(&self) -> LogEnd {
        (self.last_epoch, self.next_offset)
    }

    /// The end of the latest snapshot together with the records below `offset`.
    pub(crate) fn end_at(&self, offset: Offset) -> LogEnd {
        let snapshot = self.snapshot.unwrap_or(SnapshotId::BOOTSTRAP);
        let epoch = self.epoch_before(offset).filter(|_| offset > snapshot.end_offset);
        epoch.map_or((snapshot.epoch, snapshot.end_offset), |epoch| (epoch, offset))
    }

    /// The epoch of the last batch, or of the snapshot if there is no batch after it; 0 if there is neither.
    #[must_use]
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.last_epoch
    }
}

fn supported(level: i16) -> Result<i16, LoadError> {
    if KRAFT_VERSIONS.contains(&level) { Ok(level) } else { Err(LoadError::KRaftVersion { level }) }
}

/// Why a snapshot or batch of the metadata log cannot be processed. Nothing after it can be trusted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The batch does not begin where the previous one ended.
    #[error("the log continues at offset {found} instead of {expected}")]
    Gap {
        /// The expected offset.
        expected: Offset,
        /// The actual offset.
        found: Offset,
    },
    /// The checksum of the batch is wrong.
    #[error("the batch at offset {at} is corrupt: checksum mismatch")]
    Crc {
        /// The offset of the batch.
        at: Offset,
    },
    /// The epoch decreased, or is the highest possible one.
    #[error("the batch at offset {at} has an invalid epoch, {epoch}")]
    Epoch {
        /// The offset of the batch.
        at: Offset,
        /// Its epoch.
        epoch: LeaderEpoch,
    },
    /// A record cannot be read.
    #[error("the batch at offset {at} cannot be read: {reason}")]
    Record {
        /// The offset of the batch.
        at: Offset,
        /// What is wrong.
        reason: String,
    },
    /// This version does not support the level of `kraft.version`.
    #[error("kraft.version is {level}; this version supports {} to {}", KRAFT_VERSIONS.start(), KRAFT_VERSIONS.end())]
    KRaftVersion {
        /// The level.
        level: i16,
    },
}
