//! Decides about the transactions that a discard has added, and that are still open where its source's batches end.
//!
//! An outdated source may still have aborted records whose marker this log has purged. They would share the outcome of
//! the producer's next transaction. So such a transaction is left out, unless a replica that has it
//! [reports](Log::transaction_report) that it is committed or ongoing. Leaving out an aborted one is what compaction
//! does too, so that replica and this one agree either way.

use protocol::{
    sorted::SortedSet,
    types::{Offset, OffsetRange, ProducerId},
};

use super::{Piece, Repair, TransactionReport, reports::Ending};
use crate::{
    compaction::CleanError,
    log::{
        Log,
        undecided::{OpenTransactions, track_open},
    },
    scan::{Step, Walk, chain::Hole},
};

/// A producer, and the offsets within which its batches belong to one transaction.
pub(super) type Transaction = (ProducerId, OffsetRange);

impl Repair {
    /// The producer and offsets of each added transaction that [`write`](Self::write) leaves out.
    ///
    /// # Errors
    /// The added batches cannot be read.
    pub fn omitted_transactions(&self) -> Result<Vec<(ProducerId, OffsetRange)>, CleanError> {
        let mut omitted = Vec::new();
        for hole in &self.holes {
            omitted.extend(self.undecided_transactions(hole)?.into_iter().filter(|(_, offsets)| {
                let mut pieces = self.pieces.range(..offsets.end).filter(|(_, piece)| piece.end > offsets.start);
                pieces.any(|(_, piece)| self.may_lack_markers(piece))
            }));
        }
        Ok(omitted)
    }

    /// The next offset at which omitted transactions are open that have not been [settled](Log::settle).
    ///
    /// # Errors
    /// The added batches cannot be read.
    pub fn unsettled(&self) -> Result<Option<Offset>, CleanError> {
        let mut ends = self.omitted_transactions()?.into_iter().map(|(_, offsets)| offsets.end);
        Ok(ends.find(|end| !self.settled.contains_key(end)))
    }

    /// Whether the source of `piece` may still have aborted records whose markers this log has purged.
    pub(super) fn may_lack_markers(&self, piece: &Piece) -> bool {
        piece.cleaned < self.purged
    }

    /// The transactions among the batches that a discard has added to `hole` that have no marker there, and may have
    /// none after it.
    pub(super) fn undecided_transactions(&self, hole: &Hole) -> Result<Vec<Transaction>, CleanError> {
        let mut pieces = self.pieces.range(hole.offsets.clone()).peekable();
        let is_discarded = self.discards.iter().any(|it| it.start < hole.offsets.end && hole.offsets.start < it.end);
        let Some((spool, _)) = self.spool.as_ref().filter(|_| is_discarded && self.has_gaps()) else {
            return Ok(Vec::new());
        };
        let (mut undecided, mut open) = (Vec::new(), OpenTransactions::new());
        while let Some((_, piece)) = pieces.next() {
            let mut walk = Walk::headers(&**spool, piece.positions.start, piece.positions.end);
            while let Step::Batch(found) = walk.step()? {
                track_open(&mut open, &found.header);
            }
            // Another source may have purged a marker too.
            let is_continued = pieces.peek().is_some_and(|(start, next)| {
                **start == piece.end && (next.source == piece.source || next.purged <= piece.end)
            });
            if !is_continued {
                let open = std::mem::take(&mut open).into_iter().filter(|_| piece.end < self.purged);
                let is_kept = |id| self.settled.get(&piece.end).is_some_and(|kept| kept.contains(&id));
                undecided.extend(open.filter(|(id, _)| !is_kept(*id)).map(|(id, start)| (id, start..piece.end)));
            }
        }
        Ok(undecided)
    }
}

impl Log {
    /// Lets `repair` keep those of the transactions that are open at `offset` that another replica keeps too.
    ///
    /// # Arguments
    /// - `reports`: those of all other replicas about the empty range at `offset`.
    ///
    /// # Errors
    /// The log has changed, or cannot be read.
    pub fn settle(&self, repair: &mut Repair, offset: Offset, reports: &[TransactionReport]) -> Result<(), CleanError> {
        self.segment_under(repair).ok_or(CleanError::Aborted)?;
        let omitted = repair.omitted_transactions()?.into_iter().filter(|(_, offsets)| offsets.end == offset);
        let endings = self.endings(omitted.map(|(id, _)| id).collect(), offset, repair.offsets().end)?;
        let hole = repair.remaining().into_iter().find(|hole| hole.end > offset);
        let mut kept = SortedSet::new();
        for (id, own) in endings {
            let added = repair.markers.range((id, offset)..(id, Offset(i64::MAX))).next();
            let added = added.map(|((_, at), marker)| Ending::Marker { at: *at, is_commit: marker.commit });
            let first = [Some(own), added, hole.clone().map(Ending::Hole)].into_iter().flatten();
            // If compaction has purged the commit marker, later records have superseded the whole transaction.
            let may_commit = match first.min_by_key(Ending::offset) {
                Some(Ending::Marker { is_commit, .. }) => is_commit,
                Some(Ending::Hole(_)) => true,
                Some(Ending::Ongoing) | None => self.producers.open_transactions().any(|(_, open)| open == id),
            };
            if reports.iter().any(|report| report.is_ongoing(id) || may_commit && report.proves_commit(id)) {
                kept.insert(id);
            }
        }
        repair.settled.insert(offset, kept);
        Ok(())
    }
}
