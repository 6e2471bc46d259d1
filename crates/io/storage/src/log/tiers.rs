//! The log of a tiered topic: its old segments are copied to a remote store, and later deleted from the disk.
//!
//! ```text
//!  start ──── only in the store ──── local start ──── in both ──── copied ──── only on the disk ──── end
//! ```
//!
//! The log knows neither the store nor the copies. Its owner says how far the copies reach ([`Log::set_copied`]), and
//! how far it has verified them in the store ([`Log::set_found`]). Only then may retention delete a segment from the
//! disk. The start of the log is below the first segment on the disk, so only its checkpoint knows it: that is saved
//! before a segment goes.
//!
//! Source: Kafka `UnifiedLog.updateHighestOffsetInRemoteStorage`, `RemoteLogManager.RLMCopyTask`; KIP-405.

use std::{io, path::PathBuf, sync::Arc};

use protocol::types::{LeaderEpoch, Offset, OffsetRange, ProducerId, Timestamp};

use super::{
    AppendError, DiskError, Log, ReadError, ScrubCursor, TransactionScan, recovery::SMALL_FILE_MAX, snapshots,
};
use crate::{
    Reference,
    checkpoint::Checkpoint,
    disk::{DiskFile, Open, read_file, write_file},
    epochs::{self, EpochCheck, LeaderEpochs},
    names::Kind,
    producer_state::{Producer, ProducerStates},
    scan::{Found, Step, Walk},
    segment::Digest,
    shared::Shared,
};

/// What retention needs to know of a segment on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    pub offsets: OffsetRange,
    pub size: u64,
    /// The largest timestamp, or the time of the last change.
    pub newest: Timestamp,
}

/// A segment that will not change any more, to be copied. Its methods read files, and need no lock.
#[derive(Debug)]
pub struct SealedSegment {
    shared: Arc<Shared>,
    dir: PathBuf,
    pub info: SegmentInfo,
    /// The leader epochs from the start of the log to the end of the segment.
    pub epochs: LeaderEpochs,
    /// The batches.
    pub file: Arc<dyn DiskFile>,
    /// Where to [scrub](Log::scrub) to find damage in it.
    pub cursor: ScrubCursor,
    epoch_check: EpochCheck,
    digest: Option<u64>,
    /// What `.txnindex` should have.
    txn_index: Vec<u8>,
    /// Rebuilds the producer snapshot at its end, if that is missing.
    snapshot_scan: Option<TransactionScan>,
}

/// Why a sealed segment cannot be copied. The later ones wait behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A copy would replace the segments of other replicas, which may be intact.
    Damaged,
    /// Batches of formats 0 and 1 have no leader epochs, and Apache Kafka's brokers cannot read about a copy without.
    NoEpochs,
}

/// The state of a log where one of its copies ends.
#[derive(Clone, Debug)]
pub struct CopyEnd {
    at: Offset,
    epochs: LeaderEpochs,
    producers: ProducerStates,
}

impl CopyEnd {
    /// Reads the files of a copy that ends at `at`. `None` if one is damaged.
    ///
    /// # Arguments
    /// - `epochs`: the content of `.leader_epoch_checkpoint`.
    /// - `producers`: the content of `.snapshot`.
    #[must_use]
    pub fn parse(at: Offset, epochs: &[u8], producers: &[u8]) -> Option<Self> {
        let epochs = LeaderEpochs::from_bytes(epochs).ok().filter(|epochs| !epochs.entries().is_empty())?;
        Some(Self { at, epochs, producers: ProducerStates::from_snapshot(producers).ok()? })
    }

    /// Whether a replica that starts here gets the leader epochs of the local log. Their file has no checksum.
    #[must_use]
    pub fn agrees_with(&self, reference: &Reference<'_>) -> bool {
        let own = self.epochs.entries().iter().map(|entry| entry.start);
        let starts = own.chain(reference.epochs.iter().map(|(_, start)| *start));
        starts.filter(|start| (reference.log_start..reference.shared.end).contains(start)).all(|start| {
            self.epochs.epoch_of(start).zip(reference.epoch_of(start)).is_none_or(|(remote, local)| remote == local)
        })
    }
}

impl SealedSegment {
    fn read(&self, kind: Kind, offset: Offset) -> Result<Option<Vec<u8>>, DiskError> {
        match read_file(&*self.shared.disk, &kind.path(&self.dir, offset), SMALL_FILE_MAX) {
            // Deleting a segment begins with its `.log`. If that is gone, the segment may have had this file.
            Err(error) if error.is_missing() => {
                let log = Kind::Log.path(&self.dir, self.info.offsets.start);
                self.shared.disk.open(&log, Open::Existing).map(|_| None)
            }
            read => read.map(Some),
        }
    }

    /// Writes the batches to `to`, and verifies their checksums on the way. Returns whether all are intact; if not,
    /// `to` is incomplete.
    ///
    /// # Errors
    /// One of the disks failed.
    pub fn copy_to(&self, to: &dyn DiskFile) -> Result<bool, DiskError> {
        let mut walk = Walk::copying(&*self.file, self.info.size, to);
        let (mut next, mut digest) = (self.info.offsets.start, Digest::default());
        loop {
            let step = match walk.step() {
                Err(error) if error.is_unreadable() && error.path == self.file.path() => return Ok(false),
                step => step?,
            };
            match step {
                Step::Batch(found) if self.fits(&found, next) && walk.crc_is_valid(&found)? => {
                    next = found.header.next_offset();
                    digest.add(&found.header);
                }
                Step::Batch(_) | Step::Flaw(_) => return Ok(false),
                Step::End => return Ok(self.digest.is_none_or(|expected| expected == digest.0)),
            }
        }
    }

    /// Verifies the fields that the CRC does not cover.
    fn fits(&self, found: &Found, next: Offset) -> bool {
        let header = &found.header;
        header.base_offset >= next
            && header.next_offset() <= self.info.offsets.end
            && (found.is_legacy || self.epoch_check.allows(header.base_offset, header.partition_leader_epoch))
    }

    /// The content of `.index`.
    ///
    /// # Errors
    /// The disk failed.
    pub fn offset_index(&self) -> Result<Vec<u8>, DiskError> {
        self.read(Kind::Index, self.info.offsets.start).map(Option::unwrap_or_default)
    }

    /// The content of `.timeindex`.
    ///
    /// # Errors
    /// The disk failed.
    pub fn time_index(&self) -> Result<Vec<u8>, DiskError> {
        self.read(Kind::TimeIndex, self.info.offsets.start).map(Option::unwrap_or_default)
    }

    /// The content of `.txnindex`; `None` if no transaction was aborted.
    #[must_use]
    pub fn txn_index(&self) -> Option<Vec<u8>> {
        Some(self.txn_index.clone()).filter(|bytes| !bytes.is_empty())
    }

    /// The producers at the end of the segment, as a `.snapshot` file. Logs from before Kafka 2.8 lack some of these
    /// files, and one may be damaged. Then the state is built from the batches.
    ///
    /// # Errors
    /// The disk failed.
    pub fn producers(&self) -> Result<Vec<u8>, DiskError> {
        let end = self.info.offsets.end;
        let is_whole = |bytes: &Vec<u8>| ProducerStates::from_snapshot(bytes).is_ok();
        if let Some(snapshot) = self.read(Kind::Snapshot, end)?.filter(is_whole) {
            return Ok(snapshot);
        }
        // If it was lost just now, the next attempt rebuilds it.
        let lost = || DiskError::new("read", &Kind::Snapshot.path(&self.dir, end), io::ErrorKind::InvalidData);
        let snapshot = self.snapshot_scan.as_ref().ok_or_else(lost)?.snapshot()?;
        // The next copy begins with it.
        snapshots::save(&self.shared, &self.dir, end, &snapshot)?;
        Ok(snapshot)
    }
}

impl Log {
    /// The first offset on the disk. It is above [`Log::start`] only if the log is tiered.
    #[must_use]
    pub fn local_start(&self) -> Offset {
        if self.config.tiers.is_none() {
            // After a compaction, the first segment may begin later.
            return self.start;
        }
        self.segments.first().map_or(self.end, |first| first.base.max(self.start))
    }

    /// Notes that all segments that end at or below `to` have copies in the remote store.
    pub fn set_copied(&mut self, to: Offset) {
        (self.copied, self.found) = (to, self.found.min(to));
    }

    /// Up to where retention would remove segments now, if their copies are in the store.
    ///
    /// # Errors
    /// [`ReadError::Offline`].
    pub fn due_to_leave(&self, now: Timestamp, high_watermark: Offset) -> Result<Offset, ReadError> {
        self.check_open().map_err(ReadError::Offline)?;
        let count = self.check_disk_result(self.count_retired(now, high_watermark, self.copied))?;
        Ok(self.segments.get(count).map_or(self.end, |kept| kept.base))
    }

    /// Notes that this node has seen the copies up to `to` in the store, so that their segments may leave the disk.
    pub fn set_found(&mut self, to: Offset) {
        self.found = to.min(self.copied);
    }

    /// See [`set_found`](Self::set_found).
    #[must_use]
    pub fn found(&self) -> Offset {
        self.found
    }

    /// Changes whenever records are removed from the end or replaced.
    #[must_use]
    pub fn rewritten(&self) -> u64 {
        self.rewritten
    }

    /// Whether the log has no segment: it never had a record, or was emptied to begin again.
    #[must_use]
    pub fn has_no_segment(&self) -> bool {
        self.segments.is_empty()
    }

    /// See [`set_copied`](Self::set_copied).
    #[must_use]
    pub fn copied(&self) -> Offset {
        self.copied
    }

    /// The topic is no longer tiered: the log begins with what is on the disk.
    pub(super) fn forget_copies(&mut self) {
        let start = self.segments.first().map_or(self.end, |first| first.base);
        self.set_copied(Offset::ZERO);
        if self.start < start {
            self.start = start;
            self.sync.epochs_changed |= self.epochs.truncate_start(start);
            self.shared.set_checkpoint(Checkpoint::LogStart, &self.partition, Some(start));
        }
    }

    /// Where each leader epoch begins. [`LeaderEpoch::NONE`] stands for remote records whose epochs the log has lost.
    #[must_use]
    pub fn known_epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        let mut known: Vec<_> = self.epochs.entries().iter().map(|entry| (entry.epoch, entry.start)).collect();
        let unknown = self.epoch_trust.unrecorded.map(|(start, end)| start..end.min(self.local_start()));
        if let Some(unknown) = unknown.filter(|unknown| !unknown.is_empty()) {
            let [from, to] = [unknown.start, unknown.end.plus(1)].map(|at| known.partition_point(|it| it.1 < at));
            let next = self.epochs.epoch_of(unknown.end).map(|epoch| (epoch, unknown.end));
            known.splice(from..to, [(LeaderEpoch::NONE, unknown.start)].into_iter().chain(next));
        }
        known
    }

    /// Moves the start below the first segment.
    pub fn begin_below(&mut self, start: Offset) {
        if start < self.start {
            self.start = start;
            self.shared.set_checkpoint(Checkpoint::LogStart, &self.partition, Some(start));
        }
    }

    /// Removes all records and continues the log at `at`: everything from `start` to there is in the remote store.
    ///
    /// The first segment is created last. Until it is on the disk, a restart finds an empty log that begins and ends at
    /// `start`, so that its owner begins again.
    ///
    /// # Errors
    /// [`AppendError::DiskFull`], or [`AppendError::Offline`]. The log then has all its records, or begins and ends at
    /// `start`, or is [suspended](Self::is_suspended).
    pub fn begin_behind(&mut self, start: Offset, copy: CopyEnd, now: Timestamp) -> Result<(), AppendError> {
        let CopyEnd { at, mut epochs, producers } = copy;
        self.check_open().map_err(AppendError::Offline)?;
        epochs.truncate_start(start);
        epochs.truncate_end(at);
        let _waiting = self.begin_cut()?;
        self.restart(start).map_err(|error| self.interrupted(&error))?;
        let written = self.make_dir().and_then(|()| {
            let disk = &*self.shared.disk;
            write_file(disk, &self.dir.join(epochs::FILE_NAME), &epochs.to_bytes())?.sync()?;
            write_file(disk, &Kind::Snapshot.path(&self.dir, at), &producers.to_snapshot())?.sync()?;
            // A power cut must not keep the segment without the snapshot, which alone names the open transactions.
            disk.sync_dir(&self.dir)
        });
        match written {
            Err(error) if error.is_full() => return Err(AppendError::DiskFull),
            written => written.map_err(|error| self.interrupted(&error))?,
        }
        self.roll(at, now)?;
        (self.end, self.sync.durable, self.sync.journaled) = (at, at, at);
        self.epoch_trust.exact_from = at;
        (self.epochs, self.producers, self.copied, self.found) = (epochs, producers, at, at);
        self.sync_at_once().map_err(|error| self.interrupted(&error))
    }

    /// The open transactions that began before the first segment on the disk, the oldest first, with their starts.
    ///
    /// Only segments below the last stable offset are copied, so each of them has had a marker. A follower has yet to
    /// fetch it. If a leader lacks it, it is lost, and no coordinator knows that.
    pub fn open_in_copies(&self) -> impl Iterator<Item = (Offset, ProducerId, &Producer)> {
        let local_start = self.local_start();
        let open = self.producers.open_transactions();
        let open = open.take_while(move |(start, _)| *start < local_start && self.start < local_start);
        open.filter_map(move |(start, id)| {
            let producer = self.producers.producers().get(&id)?;
            // If its first records were deleted, the replica that made the copies may not have known of it. Then it
            // may still be running.
            let is_on_disk = producer.batches().last().is_some_and(|last| last.last_offset >= local_start);
            (start >= self.start || !is_on_disk).then_some((start, id, producer))
        })
    }

    /// The bytes of the segments on the disk from `from` on.
    #[must_use]
    pub fn size_from(&self, from: Offset) -> u64 {
        self.segments.iter().rev().take_while(|segment| segment.base >= from).map(|segment| segment.size).sum()
    }

    /// The segments on the disk from `from` on, the oldest first.
    ///
    /// # Errors
    /// [`ReadError::Offline`].
    pub fn segments_from(&self, from: Offset) -> Result<Vec<SegmentInfo>, ReadError> {
        // The files of a deleted log have other names.
        self.check_open().map_err(ReadError::Offline)?;
        let first = self.segments.partition_point(|segment| segment.next_offset <= from);
        let info = |at: usize| self.check_disk_result(self.info(at));
        (first..self.segments.len()).map(info).collect()
    }

    fn info(&self, at: usize) -> Result<SegmentInfo, DiskError> {
        let segment = &self.segments[at];
        let next = self.segments.get(at + 1).map_or(self.end, |next| next.base);
        Ok(SegmentInfo { offsets: segment.base..next, size: segment.size, newest: self.newest_in(segment)? })
    }

    /// The first closed segment without a copy, and the size of the log after it.
    ///
    /// # Errors
    /// The segment cannot be read.
    pub fn upload_lag(&self) -> Result<Option<(SegmentInfo, u64)>, ReadError> {
        self.check_open().map_err(ReadError::Offline)?;
        let at = self.first_uncopied();
        let Some(newer) = self.segments.get(at + 1..).filter(|newer| !newer.is_empty()) else { return Ok(None) };
        Ok(Some((self.check_disk_result(self.info(at))?, newer.iter().map(|segment| segment.size).sum())))
    }

    /// The position of the first segment without a copy.
    fn first_uncopied(&self) -> usize {
        let from = self.copied.max(self.start);
        self.segments.partition_point(|segment| segment.next_offset <= from && segment.next_offset > segment.base)
    }

    /// Why the next segment cannot be copied although it is sealed, and its offsets.
    #[must_use]
    pub fn obstacle(&self) -> Option<(Obstacle, OffsetRange)> {
        let [segment, next, ..] = &self.segments[self.first_uncopied()..] else { return None };
        let obstacle = match self.epochs.epoch_of(segment.base.max(self.start)) {
            _ if segment.is_damaged() => Obstacle::Damaged,
            None => Obstacle::NoEpochs,
            Some(_) => return None,
        };
        Some((obstacle, segment.base..next.base))
    }

    /// The next segment to copy, if it is sealed, synced and whole. Seals the active segment once it is too old to stay
    /// on the disk.
    ///
    /// # Arguments
    /// - `until`: the last stable offset. Records above it may still change or be aborted.
    ///
    /// # Errors
    /// [`ReadError::Offline`].
    pub fn next_to_copy(&mut self, until: Offset, now: Timestamp) -> Result<Option<SealedSegment>, ReadError> {
        self.check_open().map_err(ReadError::Offline)?;
        let at = self.first_uncopied();
        let Some(segment) = self.segments.get(at) else { return Ok(None) };
        if at + 1 == self.segments.len() {
            let local_ms = self.config.local_retention().ms;
            if segment.size > 0
                && self.end <= until
                && self.check_disk_result(self.is_too_old(segment, local_ms, now))?
            {
                match self.roll(self.end, now) {
                    Err(AppendError::Offline(reason)) => return Err(ReadError::Offline(reason)),
                    // If the disk is full, this is tried again later.
                    _ => return Ok(None),
                }
            }
            return Ok(None);
        }
        let info = self.check_disk_result(self.info(at))?;
        if !segment.is_stored() || info.offsets.end > until || self.obstacle().is_some() {
            return Ok(None);
        }
        self.check_disk_result(segment.check_end(&self.shared, &self.dir))?;
        let txn_index = crate::txn_index::to_bytes(&self.check_disk_result(self.aborted_in(at))?);
        if let Some(checksums) = segment.checksums()
            && !self.check_disk_result(checksums.match_files(&*self.shared.disk, &self.dir, segment.base))?
        {
            segment.want_reindex(&self.shared, &self.dir);
            return Ok(None);
        }
        self.check_disk_result(self.check_snapshot(info.offsets.end))?;
        let snapshot_scan = self.check_disk_result(self.snapshot_scan(at + 1))?;
        // The checks above may have found a hole.
        if segment.is_damaged() || self.stale.overlaps(&info.offsets) {
            return Ok(None);
        }
        let mut epochs = self.epochs.clone();
        epochs.truncate_end(info.offsets.end);
        let file = self.check_disk_result(segment.file(&self.shared, &self.dir))?;
        let (shared, dir, cursor) = (Arc::clone(&self.shared), self.dir.clone(), self.cursor_at(segment.base));
        let epoch_check = self.epoch_check(&info.offsets);
        let digest = segment.checksums().and_then(|checksums| checksums.digest);
        Ok(Some(SealedSegment {
            shared,
            dir,
            epoch_check,
            digest,
            info,
            epochs,
            file,
            cursor,
            txn_index,
            snapshot_scan,
        }))
    }
}
