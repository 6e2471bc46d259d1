//! Rebuilds the lists of aborted transactions from the batches.
//!
//! A scan begins at the last producer snapshot before its segments, so it may have to read the whole log. A short one
//! runs at once. A longer one is *deferred* to the repair worker, which runs it without the log's lock. Until then,
//! everything that needs these lists waits as it would for a repair, and appends continue.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use protocol::types::{Offset, OffsetRange};

use super::{
    AppendError, DiskError, Log,
    snapshots::{self, replay},
};
use crate::{
    cache::Slot,
    disk::{DiskFile, TolerantFile},
    names::Kind,
    producer_state::ProducerStates,
    scan::chain::Hole,
    segment::{Aborted, Segment, SegmentView},
    shared::Shared,
    txn_index::AbortedTxn,
};

/// The most that a scan reads under the lock, unless its caller cannot wait.
pub(super) const INLINE_BYTES_MAX: u64 = 1 << 20;

/// Call [`step`](Self::step) until it is done, and then [`Log::transactions_scanned`].
#[derive(Debug)]
#[must_use = "nothing is rebuilt until it is run"]
pub struct TransactionScan {
    shared: Arc<Shared>,
    dir: PathBuf,
    rewritten: u64,
    /// The offsets of the segments that get new lists.
    offsets: OffsetRange,
    /// The offset of the producer snapshot.
    from: Offset,
    /// Holes below it are never repaired.
    log_start: Offset,
    producers: ProducerStates,
    parts: Vec<Part>,
    parts_done: usize,
}

/// A segment, and what the scan has found in it.
#[derive(Debug)]
struct Part {
    view: SegmentView,
    /// Set if it was open anyway. It may have no name.
    file: Option<Arc<dyn DiskFile>>,
    aborted: Vec<AbortedTxn>,
    holes: Vec<Hole>,
}

impl TransactionScan {
    /// Reads the next segment, and returns whether the scan is done. Needs no lock.
    ///
    /// # Errors
    /// Pass them to [`Log::clean_failed`].
    pub fn step(&mut self) -> Result<bool, DiskError> {
        let Some(part) = self.parts.get_mut(self.parts_done) else { return Ok(true) };
        (part.aborted, part.holes) = part.replay(&self.shared, &self.dir, self.from, &mut self.producers)?;
        part.file = None;
        self.parts_done += 1;
        Ok(self.parts_done == self.parts.len())
    }

    /// The producer snapshot after the segments of a [`Log::snapshot_scan`]. Needs no lock.
    ///
    /// # Errors
    /// Also if they have a hole, which is then reported for repair. It may hide a marker, and the producer's next
    /// marker would decide that transaction.
    pub(super) fn snapshot(&self) -> Result<Vec<u8>, DiskError> {
        let mut producers = self.producers.clone();
        for part in &self.parts {
            let (_, found) = part.replay(&self.shared, &self.dir, self.from, &mut producers)?;
            if found.iter().chain(&part.view.holes[..]).any(|hole| hole.offsets.end > self.from.max(self.log_start)) {
                self.shared.suspect(&self.dir, Some(part.view.known.base));
                let reason = io::Error::other("it cannot be rebuilt until earlier records are repaired");
                return Err(DiskError::new("read", &Kind::Snapshot.path(&self.dir, self.offsets.end), reason));
            }
        }
        Ok(producers.to_snapshot())
    }
}

impl Part {
    /// Applies its batches from the offset `from` on. Returns the transactions that they abort, and any new holes.
    fn replay(
        &self,
        shared: &Arc<Shared>,
        dir: &Path,
        from: Offset,
        producers: &mut ProducerStates,
    ) -> Result<(Vec<AbortedTxn>, Vec<Hole>), DiskError> {
        let open = || shared.open_segment(&Kind::Log.path(dir, self.view.known.base));
        let (file, mut holes) = (TolerantFile(self.file.clone().map_or_else(open, Ok)?), Vec::new());
        let chain = self.view.chain(shared, dir, &file, self.view.start())?;
        Ok((replay(chain, from, producers, |hole| holes.push(hole))?, holes))
    }
}

impl Log {
    /// Follows the transactions over some segments, and returns the aborted ones that end in each. Returns `None` if it
    /// defers the scan, because that would read more than `bytes_max`.
    pub(super) fn follow_transactions(
        &self,
        segments: Range<usize>,
        snapshots: &[Offset],
        bytes_max: u64,
    ) -> Result<Option<Vec<Vec<AbortedTxn>>>, DiskError> {
        let mut scan = self.scan_of(segments, snapshots)?;
        let bytes: u64 = scan.parts.iter().map(|part| part.view.size).sum();
        if bytes > bytes_max && self.shared.suspect(&self.dir, None) {
            self.stale.deferred.lock().push(scan.offsets);
            return Ok(None);
        }
        while !scan.step()? {}
        Ok(Some(self.take_parts(scan).into_iter().map(|(_, part)| part.aborted).collect()))
    }

    /// What rebuilds the producer snapshot for the segment at `at`; `None` if that is intact, or has to come from the
    /// remote store.
    pub(super) fn snapshot_scan(&self, at: usize) -> Result<Option<TransactionScan>, DiskError> {
        let base = self.segments[at].base;
        if snapshots::read(&self.shared, &self.dir, base)?.is_some() {
            return Ok(None);
        }
        let scan = self.scan_of(at - 1..at, &self.list_snapshots()?)?;
        Ok(self.missing_snapshot().is_none().then_some(scan))
    }

    fn scan_of(&self, segments: Range<usize>, snapshots: &[Offset]) -> Result<TransactionScan, DiskError> {
        let offsets = self.segments[segments.start].base..self.segments[segments.end - 1].next_offset;
        let (from, producers) = self.load_snapshot(snapshots, offsets.start, &mut Vec::new())?.unwrap_or_else(|| {
            self.note_no_snapshot(offsets.end);
            Default::default()
        });
        let part = |segment: &Segment| Part {
            view: segment.view(from),
            file: segment.open_file(),
            aborted: Vec::new(),
            holes: Vec::new(),
        };
        let parts = self.segments[self.segment_of(from).unwrap_or(0)..segments.end].iter().map(part).collect();
        let (shared, dir, rewritten) = (Arc::clone(&self.shared), self.dir.clone(), self.rewritten);
        Ok(TransactionScan {
            shared,
            dir,
            rewritten,
            offsets,
            from,
            log_start: self.start,
            producers,
            parts,
            parts_done: 0,
        })
    }

    /// The index of a scanned segment, if the log still has it.
    fn scanned_segment(&self, Part { view, .. }: &Part) -> Option<usize> {
        self.segment_of(view.known.base).filter(|at| Arc::ptr_eq(&self.segments[*at].flags, &view.flags))
    }

    /// Records the holes that a scan has met. Returns the parts with new lists, and the indexes of their segments.
    fn take_parts(&self, scan: TransactionScan) -> Vec<(usize, Part)> {
        let mut parts = Vec::new();
        for mut part in scan.parts {
            let Some(at) = self.scanned_segment(&part) else { continue };
            let segment = &self.segments[at];
            part.holes.drain(..).for_each(|hole| _ = segment.add_hole(&self.shared, &self.dir, hole));
            if let Some(hole) = segment.hole_in(&(scan.from.max(self.start)..segment.next_offset)) {
                self.stale.add(hole.offsets.start..scan.offsets.end);
            }
            if segment.base >= scan.offsets.start {
                parts.push((at, part));
            }
        }
        parts
    }

    /// Replaces the list of a segment. A reindex then writes it.
    pub(super) fn replace_aborted(&mut self, at: usize, list: Vec<AbortedTxn>) {
        let is_active = at + 1 == self.segments.len();
        let segment = &mut self.segments[at];
        if is_active {
            segment.aborted = Aborted::Held(list);
        } else {
            segment.aborted = Aborted::Stored { slot: Slot::empty(), rebuilt: OnceLock::from(Arc::from(list)) };
            segment.want_reindex(&self.shared, &self.dir);
        }
    }

    /// The error for a list that waits for a deferred scan. It is [repairable](Shared::is_repairable).
    pub(super) fn being_rebuilt(&self, at: usize) -> DiskError {
        let path = Kind::TxnIndex.path(&self.dir, self.segments[at].base);
        DiskError::new("read", &path, io::Error::other("it is being rebuilt"))
    }

    /// Whether [`Log::transaction_scan`] has work.
    #[must_use]
    pub fn needs_transaction_scan(&self) -> bool {
        !self.stale.deferred.lock().is_empty()
    }

    /// The oldest deferred scan. Only one may run at a time.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or a reason to try again later.
    pub fn transaction_scan(&mut self) -> Result<Option<TransactionScan>, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        while let Some(offsets) = self.stale.deferred.get_mut().first().cloned() {
            let segments = self.segments_with(&offsets);
            if !segments.is_empty() {
                let scan = self.list_snapshots().and_then(|snapshots| self.scan_of(segments, &snapshots));
                return scan.map(Some).map_err(|error| self.shared.to_append_error(&error));
            }
            self.stale.deferred.get_mut().remove(0);
        }
        Ok(None)
    }

    /// Takes the result of a scan that is done. If the log was rewritten meanwhile, the scan stays deferred.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or a reason to try again later.
    pub fn transactions_scanned(&mut self, scan: TransactionScan) -> Result<(), AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        assert_eq!(scan.parts_done, scan.parts.len(), "an incomplete list would expose aborted records");
        if scan.rewritten != self.rewritten || scan.parts.last().and_then(|last| self.scanned_segment(last)).is_none() {
            return Ok(());
        }
        for (at, Part { view, mut aborted, .. }) in self.take_parts(scan) {
            if self.segments[at].size > view.size {
                let current = self.aborted_within(at, u64::MAX).map_err(|error| self.shared.to_append_error(&error))?;
                aborted.extend(current.iter().filter(|appended| appended.last_offset >= view.known.limit));
            }
            self.replace_aborted(at, aborted);
        }
        self.stale.deferred.get_mut().remove(0);
        Ok(())
    }
}
