//! Finds the records for the holes of a log: which source to ask next, and which of its batches belong in the log.
//!
//! Sources are asked one after the other, each for whatever is still missing, so a hole can be filled even if no source
//! has all of it. Replicas roll and compact independently, so only batches are compared, and there is no majority vote.
//! An offset and a leader epoch identify a batch and everything before it. A batch with a valid CRC and the epoch that
//! this log has recorded is therefore the lost one, even from a replica that is out of sync.
//!
//! Compaction needs more care, because a tombstone or transaction marker is eventually *purged*. Two logs can only be
//! combined if neither has purged one whose records the other still has ([`Compaction`]). Otherwise the compacted part
//! is replaced as a whole, from a single source. A batch that [is known](Wanted::lost_batches) to be the lost one
//! changes nothing about compaction, and is taken from any source.
//!
//! Source: R. Alagappan and others, "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018, for the idea.

use std::{collections::VecDeque, ops::Range};

use protocol::{
    bugs,
    records::{BatchHeader, StoredBatch, next_stored},
    sorted::SortedSet,
    types::{BrokerId, LeaderEpoch, Offset, OffsetRange},
};

#[cfg(test)]
pub(crate) mod tests;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Replica {
        id: BrokerId,
        is_in_sync: bool,
    },
    RemoteStore,
    /// The cluster from which a mirror copies the log. Its batches get this log's epochs.
    Mirror,
}

/// How far compaction has gone in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// No record is left that a record or marker below this offset cancels.
    pub cleaned: Offset,
    /// Tombstones and markers below this offset may be gone.
    pub purged: Offset,
}

impl Compaction {
    /// For batches that leave a log as compacted as it was.
    const UNCHANGED: Self = Self { cleaned: Offset(i64::MAX), purged: Offset::ZERO };
}

/// What a source has at the requested offset.
#[derive(Clone, Copy, Debug)]
pub enum Response<'a> {
    Batches {
        /// The last one may be incomplete.
        bytes: &'a [u8],
        /// `None` from a source that does not verify what it sends, and may skip its own holes.
        compaction: Option<Compaction>,
    },
    /// Unverified batches of a log that it has set aside, because that has missed tombstones.
    Outdated { bytes: &'a [u8] },
    /// It has no intact records from there to `until`.
    Lacks { until: Offset },
    /// Like [`Lacks`](Self::Lacks), but it has batches there that it cannot verify, and would keep in a discard.
    Unverified { until: Offset },
    /// It has verified that the records below `log_start` were deleted on purpose.
    Trimmed { log_start: Offset },
    /// It may have them, but cannot tell now.
    Unavailable,
}

/// The leader epochs of the log under repair.
pub trait Epochs {
    /// The epoch that the log has recorded for `offset`.
    fn recorded(&self, offset: Offset) -> Option<LeaderEpoch>;
    /// Whether an intact batch at `offset` may have `epoch`. That can be another one if the record is unreliable.
    fn allows(&self, offset: Offset, epoch: LeaderEpoch) -> bool;
}

/// A part of a hole that a response fills.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub offsets: OffsetRange,
    /// Where its batches are in the response. Empty if compaction has removed them.
    pub bytes: Range<usize>,
    /// What has to be assumed about the source.
    pub source: Compaction,
}

/// The log under repair.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// In order.
    pub holes: Vec<OffsetRange>,
    pub log_start: Offset,
    /// `None` if the log has no offset gaps.
    pub compaction: Option<Compaction>,
    /// The start of the first hole, if no transaction is open there.
    pub outside_transactions: Option<Offset>,
    /// The base offsets and CRCs of those lost batches whose headers are left.
    pub lost_batches: SortedSet<(Offset, u32)>,
    /// What is not found of these offsets will be given up, so any record is *salvaged* there.
    pub discards: Vec<OffsetRange>,
}

/// Which batches of a source can be used, besides the [lost ones](Wanted::lost_batches).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trust {
    Nothing,
    /// Only those from which no record was removed.
    Complete,
    /// Those that follow each other without gaps.
    Contiguous,
    /// All, and a gap between them is the result of compaction.
    Gaps,
}

/// How the leader epoch of a source's batch compares with that of the missing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EpochMatch {
    Same,
    /// The log is not sure of its epoch there, so only a committed batch will do.
    Possible,
    Other,
}

/// What a search may assume about differences in compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The records are combined with those of the log.
    Merge,
    /// They replace the log from its start on, so they have to come from one source, and be complete.
    Replace,
}

/// One round of requests. See the [module](self).
#[derive(Debug)]
pub struct Search {
    wanted: Wanted,
    mode: Mode,
    /// The first one is being asked.
    sources: VecDeque<Source>,
    /// It has been asked for everything below.
    cursor: Offset,
    /// Where this log has records of an open transaction only if they come from the current source.
    outside_transactions: Option<Offset>,
    /// How far the log is compacted together with the pieces found so far. The next source must be compatible with
    /// that.
    merged: Option<Compaction>,
    unavailable: Vec<Source>,
    incompatible: Vec<Source>,
    unverified: Vec<(BrokerId, OffsetRange)>,
    trimmed_to: Option<(BrokerId, Offset)>,
}

impl Search {
    /// `sources` are asked in this order.
    #[must_use]
    pub fn new(wanted: Wanted, mode: Mode, sources: Vec<Source>) -> Self {
        assert!(mode != Mode::Replace || sources.len() == 1, "a replacement has one source");
        let (cursor, outside_transactions) = (wanted.log_start, wanted.outside_transactions);
        Self {
            merged: wanted.compaction,
            wanted,
            mode,
            sources: sources.into(),
            cursor,
            outside_transactions,
            unavailable: Vec::new(),
            incompatible: Vec::new(),
            unverified: Vec::new(),
            trimmed_to: None,
        }
    }

    /// Which source to ask for which offset; `None` once the round is over.
    pub fn next_request(&mut self) -> Option<(Source, Offset)> {
        loop {
            let source = *self.sources.front()?;
            match self.wanted.holes.iter().find(|hole| hole.end > self.cursor) {
                Some(hole) => {
                    self.cursor = self.cursor.max(hole.start);
                    return Some((source, self.cursor));
                }
                None => self.next_source(),
            }
        }
    }

    /// The last offset that is still missing.
    #[must_use]
    pub fn last_missing(&self) -> Option<Offset> {
        self.wanted.holes.last().map(|hole| hole.end.plus(-1))
    }

    fn next_source(&mut self) {
        self.sources.pop_front();
        self.wanted.compaction = self.merged;
        (self.cursor, self.outside_transactions) = (self.wanted.log_start, self.wanted.outside_transactions);
    }

    /// Takes the response to the last [request](Self::next_request).
    pub fn take(&mut self, response: Response<'_>, epochs: &impl Epochs) -> Vec<Piece> {
        let Some((source, asked)) = self.next_request() else { return Vec::new() };
        let pieces = match response {
            Response::Batches { bytes, compaction } if !bytes.is_empty() => {
                self.take_batches(source, bytes, compaction, epochs)
            }
            Response::Outdated { bytes } if self.salvages(&self.requested_hole()) => {
                let pieces = self.take_batches(source, bytes, None, epochs);
                // Waiting would settle nothing, because this log never gets in sync.
                self.unavailable.retain(|other| *other != source);
                pieces
            }
            Response::Outdated { bytes } => self.take_lost_batches(bytes, epochs),
            Response::Lacks { until } | Response::Unverified { until } => {
                self.cursor = until.max(asked.plus(1));
                if let (Response::Unverified { .. }, Source::Replica { id, .. }) = (response, source) {
                    self.unverified.push((id, asked..self.cursor));
                }
                Vec::new()
            }
            Response::Trimmed { log_start } => {
                // A replica that is out of sync may have missed an unclean election, which reuses offsets.
                if let Source::Replica { id, is_in_sync: true } = source
                    && self.trimmed_to.is_none_or(|(_, known)| known < log_start)
                {
                    self.trimmed_to = Some((id, log_start));
                }
                self.cursor = log_start.max(asked.plus(1));
                Vec::new()
            }
            // The source may have the records above its high watermark.
            Response::Batches { .. } | Response::Unavailable => {
                self.unavailable.push(source);
                self.next_source();
                Vec::new()
            }
        };
        pieces.iter().for_each(|piece| self.fill(piece));
        if self.mode == Mode::Replace && self.missing().first().is_some_and(|hole| hole.start < self.cursor) {
            self.next_source();
        }
        pieces
    }

    /// The hole that the last [request](Self::next_request) is for.
    #[must_use]
    pub fn requested_hole(&self) -> OffsetRange {
        self.wanted.holes.iter().find(|hole| hole.end > self.cursor).expect("one was requested").clone()
    }

    fn salvages(&self, hole: &OffsetRange) -> bool {
        self.wanted.discards.iter().any(|offsets| offsets.start < hole.end && hole.start < offsets.end)
    }

    fn is_lost_batch(&self, batch: &Batch, hole: &OffsetRange, epochs: &impl Epochs) -> bool {
        let Batch { offsets, header, is_intact, .. } = batch;
        self.wanted.lost_batches.contains(&(offsets.start, header.crc))
            && (*is_intact && hole.start <= offsets.start && offsets.end <= hole.end)
            && self.match_epoch(epochs, hole, offsets.start, header.partition_leader_epoch) != EpochMatch::Other
    }

    /// Takes only the [lost batches](Wanted::lost_batches), from a source whose other records could be deleted ones.
    fn take_lost_batches(&mut self, bytes: &[u8], epochs: &impl Epochs) -> Vec<Piece> {
        let (mut rest, mut seen_to) = (self.requested_hole(), self.cursor.plus(1));
        let mut pieces = Vec::new();
        for batch in parse(bytes, self.cursor) {
            seen_to = seen_to.max(batch.offsets.end);
            if self.is_lost_batch(&batch, &rest, epochs) {
                rest.start = batch.offsets.end;
                join(&mut pieces, Piece { offsets: batch.offsets, bytes: batch.bytes, source: Compaction::UNCHANGED });
            }
        }
        let next = self.wanted.lost_batches.range((seen_to, 0)..).next();
        self.cursor = next.map_or(rest.end, |(base, _)| rest.end.min(*base));
        pieces
    }

    fn take_batches(
        &mut self,
        source: Source,
        bytes: &[u8],
        compaction: Option<Compaction>,
        epochs: &impl Epochs,
    ) -> Vec<Piece> {
        let (asked, hole) = (self.cursor, self.requested_hole());
        let trust = self.trust(&hole, compaction);
        let is_in_sync = matches!(source, Source::Replica { is_in_sync: true, .. });
        if trust == Trust::Nothing {
            self.note_incompatible(source);
            return self.take_lost_batches(bytes, epochs);
        }
        let is_committed = is_in_sync || matches!(source, Source::RemoteStore | Source::Mirror);
        let purged = if trust == Trust::Gaps { hole.end } else { Offset::ZERO };
        let mut assumed = compaction.unwrap_or(Compaction { cleaned: Offset::ZERO, purged });
        if trust == Trust::Complete || assumed.purged <= hole.start {
            // Nothing was purged from what this log takes.
            assumed.purged = Offset::ZERO;
        }
        let batches = parse(bytes, asked);
        let mut pieces = Vec::<Piece>::new();
        // Up to where the source has shown all that it has.
        let mut shown = Some(asked);
        for (at, batch) in batches.iter().enumerate() {
            let Batch { offsets, header, .. } = batch;
            let follows = shown == Some(offsets.start) || at == 0 && offsets.contains(&asked);
            let next = batches.get(at + 1).map(|next| next.offsets.start);
            // The CRC does not cover the base offset, so a neighbor has to confirm it.
            if !follows && compaction.is_none() && next.is_none() && self.cursor > asked {
                // The next response begins with this batch.
                break;
            }
            let is_placed = follows
                || compaction.is_some()
                || next == Some(offsets.end)
                || trust == Trust::Gaps && next.is_none_or(|next| next >= offsets.end);
            let epoch_match = self.match_epoch(epochs, &hole, offsets.start, header.partition_leader_epoch);
            let has_epoch = batch.is_legacy
                || epoch_match == EpochMatch::Same
                || is_committed && (offsets.start >= hole.end || epoch_match == EpochMatch::Possible)
                || bugs::on("repair-ignores-epochs");
            if !batch.is_intact || !is_placed || offsets.start < pieces.last().map_or(hole.start, |it| it.offsets.end) {
                shown = None;
                continue;
            }
            // Once the source is in sync, its batch settles the question.
            let is_undecided = !has_epoch && offsets.start < hole.end && epoch_match == EpochMatch::Possible;
            // A batch that extends beyond the hole cannot be used, but shows that its records are not lost.
            let is_across = is_committed && has_epoch && offsets.start < hole.end && hole.end < offsets.end;
            if (is_undecided || is_across) && !self.unavailable.contains(&source) {
                self.unavailable.push(source);
            }
            self.cursor = self.cursor.max(offsets.end.min(hole.end));
            let gap = shown.map(|shown| shown..offsets.start.min(hole.end)).filter(|gap| !gap.is_empty());
            let is_complete = batch.is_legacy || i64::from(header.record_count) == offsets.end.0 - offsets.start.0;
            let is_inside = offsets.end <= hole.end;
            if trust == Trust::Complete && (gap.is_some() || is_inside && !is_complete) {
                self.note_incompatible(source);
            }
            // The empty batch that ends a discard may be in the middle of a lost one, so it only goes with its gap.
            let is_adjacent = offsets.start == pieces.last().map_or(hole.start, |piece| piece.offsets.end);
            let is_stray = header.record_count == 0 && !is_adjacent && trust < Trust::Gaps;
            if let Some(gap) = gap.filter(|_| has_epoch && trust == Trust::Gaps) {
                join(&mut pieces, Piece { offsets: gap, bytes: batch.bytes.start..batch.bytes.start, source: assumed });
            }
            if has_epoch && is_inside && !is_stray && (is_complete || trust > Trust::Complete) {
                join(&mut pieces, Piece { offsets: offsets.clone(), bytes: batch.bytes.clone(), source: assumed });
            } else if self.is_lost_batch(batch, &hole, epochs) {
                let (offsets, bytes) = (offsets.clone(), batch.bytes.clone());
                join(&mut pieces, Piece { offsets, bytes, source: Compaction::UNCHANGED });
            }
            shown = has_epoch.then_some(offsets.end);
            if offsets.end >= hole.end {
                break;
            }
        }
        if self.cursor == asked {
            // Nothing was usable. The header of a corrupt batch usually still shows where the next one begins.
            let ends =
                batches.first().map(|first| first.offsets.end).filter(|end| (asked.plus(1)..hole.end).contains(end));
            self.cursor = ends.unwrap_or(hole.end);
        }
        pieces
    }

    fn note_incompatible(&mut self, source: Source) {
        if matches!(source, Source::Replica { is_in_sync: true, .. }) && !self.incompatible.contains(&source) {
            self.incompatible.push(source);
        }
    }

    fn match_epoch(&self, epochs: &impl Epochs, hole: &OffsetRange, base: Offset, epoch: LeaderEpoch) -> EpochMatch {
        // The log forgets the epochs below its start, which may be inside this batch.
        let first = base.max(self.wanted.log_start);
        let (recorded, after_hole) = (epochs.recorded(first), epochs.recorded(hole.end));
        // Epochs that were rebuilt around the hole do not show where in it the next one began.
        let may_have_ended = after_hole.is_some_and(|later| later > epoch && epochs.allows(first, later));
        // A copy of a compacted log only learns of an epoch with its first remaining batch.
        let may_have_begun = self.wanted.compaction.is_some() && (recorded..=after_hole).contains(&Some(epoch));
        match () {
            () if recorded == Some(epoch) && !may_have_ended => EpochMatch::Same,
            () if epochs.allows(first, epoch) || may_have_begun => EpochMatch::Possible,
            () => EpochMatch::Other,
        }
    }

    fn trust(&self, hole: &OffsetRange, source: Option<Compaction>) -> Trust {
        let Some(own) = self.wanted.compaction else { return Trust::Contiguous };
        if self.mode == Mode::Replace {
            return Trust::Gaps;
        }
        // The source may have purged a tombstone in the hole, whose record this log has. If it was a commit marker, the
        // records that superseded its transaction may be beyond the hole.
        let is_outside_transactions = self.outside_transactions == Some(hole.start);
        let limit = if is_outside_transactions { hole.end } else { Offset(i64::MAX) };
        let is_safe = |source: Compaction| source.purged <= hole.start || own.cleaned >= source.purged.min(limit);
        if self.salvages(hole) {
            // A discard gives up tombstones, but has to replace markers.
            return if is_outside_transactions || source.is_none_or(is_safe) { Trust::Gaps } else { Trust::Contiguous };
        }
        // Or it has a record in the hole, whose tombstone this log has purged.
        if own.purged > hole.start && source.is_none_or(|source| source.cleaned < own.purged) {
            return Trust::Nothing;
        }
        if source.is_some_and(is_safe) { Trust::Gaps } else { Trust::Complete }
    }

    fn fill(&mut self, Piece { offsets, source, .. }: &Piece) {
        self.merged = self.merged.map(|own| Compaction {
            cleaned: own.cleaned.min(source.cleaned.max(offsets.start)),
            purged: own.purged.max(source.purged),
        });
        let holes = &mut self.wanted.holes;
        let at = holes.partition_point(|hole| hole.end <= offsets.start);
        let hole = holes[at].clone();
        assert!(hole.start <= offsets.start && offsets.end <= hole.end, "only missing offsets are filled");
        if self.outside_transactions == Some(offsets.start) {
            self.outside_transactions = Some(offsets.end);
        }
        holes.splice(
            at..=at,
            [hole.start..offsets.start, offsets.end..hole.end].into_iter().filter(|it| !it.is_empty()),
        );
    }

    /// The offsets that no source has provided so far.
    #[must_use]
    pub fn missing(&self) -> Vec<OffsetRange> {
        let from_start = self.wanted.holes.iter().map(|hole| hole.start.max(self.wanted.log_start)..hole.end);
        from_start.filter(|hole| !hole.is_empty()).collect()
    }

    /// An in-sync replica that has trimmed some of the missing offsets, and the end of those. `None` while another
    /// source may still have them, because a log start that an earlier release left can also hide a loss.
    ///
    /// A mirror's source does not count. It may be gone for good, or be waiting for this log during a failback.
    #[must_use]
    pub fn trimmed(&self) -> Option<(BrokerId, Offset)> {
        let (id, start) = self.trimmed_to.filter(|_| self.unavailable.iter().all(|it| *it == Source::Mirror))?;
        let last = self.missing().into_iter().rfind(|hole| hole.start < start)?;
        Some((id, last.end.min(start)))
    }

    /// The sources that may have the missing offsets, but did not tell. Only without any are those offsets lost.
    #[must_use]
    pub fn unavailable(&self) -> &[Source] {
        &self.unavailable
    }

    /// Whether the replica `own` has to leave the missing offsets to another one, and copy the result of its discard.
    ///
    /// A discard keeps the [unverified](Response::Unverified) batches of its own log, so replicas that discarded
    /// independently would differ. One that has such batches goes first, and among several, the lowest ID.
    #[must_use]
    pub fn awaits_other_discard(&self, own: BrokerId, has_unverified: bool) -> bool {
        let mut missing = self.missing();
        if has_unverified {
            // Holes are discarded in order, so the other replica may be waiting for this one's first hole.
            missing.truncate(1);
        }
        let is_missing =
            |offsets: &OffsetRange| missing.iter().any(|it| it.start < offsets.end && offsets.start < it.end);
        self.unverified.iter().any(|(id, offsets)| (!has_unverified || *id < own) && is_missing(offsets))
    }

    /// The in-sync replicas whose records can only [replace](Mode::Replace) the compacted part of the log.
    #[must_use]
    pub fn incompatible(&self) -> &[Source] {
        &self.incompatible
    }
}

struct Batch {
    header: BatchHeader,
    offsets: OffsetRange,
    bytes: Range<usize>,
    is_legacy: bool,
    is_intact: bool,
}

/// The whole batches of a response to a request for the offset `asked`.
fn parse(bytes: &[u8], asked: Offset) -> Vec<Batch> {
    let (mut batches, mut rest) = (Vec::<Batch>::new(), bytes);
    while let Ok(Some((batch, behind))) = next_stored(rest) {
        let (header, is_legacy) = (*batch.header(), matches!(batch, StoredBatch::Legacy(_)));
        let end = Offset(header.base_offset.0.saturating_add(i64::from(header.last_offset_delta) + 1));
        // The header of a compressed batch of an old format has only its last offset.
        let before = batches.last().map_or(asked, |before| before.offsets.end);
        let start =
            if is_legacy && header.record_count < 0 { before.min(header.base_offset) } else { header.base_offset };
        let is_intact = batch.crc_is_valid() && start < end;
        let bytes = bytes.len() - rest.len()..bytes.len() - behind.len();
        batches.push(Batch { header, offsets: start..end, bytes, is_legacy, is_intact });
        rest = behind;
    }
    batches
}

fn join(pieces: &mut Vec<Piece>, piece: Piece) {
    match pieces.last_mut() {
        Some(last)
            if (last.offsets.end, last.bytes.end, last.source)
                == (piece.offsets.start, piece.bytes.start, piece.source) =>
        {
            (last.offsets.end, last.bytes.end) = (piece.offsets.end, piece.bytes.end);
        }
        _ => pieces.push(piece),
    }
}

/// Whether compaction has removed any record from `bytes`, the response to a request for the offset `asked`.
#[must_use]
pub fn is_compacted(bytes: &[u8], asked: Offset) -> bool {
    let (mut rest, mut next) = (bytes, asked);
    while let Ok(Some((batch, behind))) = next_stored(rest) {
        let header = batch.header();
        let lacks_records = header.base_offset > next || header.record_count <= header.last_offset_delta;
        if lacks_records && matches!(batch, StoredBatch::Current(_)) {
            return true;
        }
        (rest, next) = (behind, header.next_offset());
    }
    false
}
