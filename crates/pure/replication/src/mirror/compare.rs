//! Finds out whether the local log is a prefix of the source's, and otherwise where the two diverge.
//!
//! The search compares the last few local batches. Logs that have diverged do not converge again, so a match there
//! vouches for everything before it. After a mismatch it bisects for the last match. Records that only one side has
//! prove nothing [by themselves](super::successors), because the other may have compacted them.

use std::cmp::Ordering;

use protocol::{
    records::{BatchHeader, RecordBatch},
    status::{MirrorFault, MirrorFaultKind},
    types::Offset,
};

use super::{Batches, Local, LocalLog, SuccessorScan, fault};

/// One batch is not enough: a producer may have retried it in the other history, and got the same offset.
const WINDOW_BATCHES: usize = 8;

/// The window ends early after this many bytes, because every reconnect fetches it again for every partition.
const WINDOW_BYTES: usize = 64 << 10;

/// The size of a strict window, which is rarely needed.
const STRICT_WINDOW_BYTES: usize = 2 << 20;

const MIN_PROBE_BYTES: usize = 16 << 10;

/// Each batch costs a read of the local log.
const MAX_BATCHES_PER_PROBE: usize = 64;

pub(super) const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

#[derive(Clone, Debug)]
pub(super) struct Search {
    /// Where the last match ends. Without one, the first offset that both logs have.
    low: Offset,
    /// No match is left to find from here on.
    high: Offset,
    /// The current scan started here, and has reached `cursor`.
    from: Offset,
    cursor: Offset,
    /// Where the first scan, of the last few local batches, started.
    window_start: Offset,
    is_window: bool,
    bytes: usize,
    has_match: bool,
    differs: bool,
    /// The end of the last records that could not be compared.
    unverified: Offset,
    local: Local,
    source_start: Offset,
    is_strict: bool,
}

impl Search {
    /// `shorter` is the end of the source's log, if that is below the local end.
    pub(super) fn new(
        local: &Local,
        source_start: Offset,
        shorter: Option<Offset>,
        is_strict: bool,
        log: &dyn LocalLog,
    ) -> Result<Self, MirrorFault> {
        let (low, high) = (local.start.max(source_start), shorter.unwrap_or(local.end));
        let (mut from, mut bytes) = (high, 0);
        for _ in 0..WINDOW_BATCHES {
            if from <= low || bytes >= if is_strict { STRICT_WINDOW_BYTES } else { WINDOW_BYTES } {
                break;
            }
            let batch = log.batch_from(from.plus(-1))?.unwrap_or_default();
            let Some(header) = BatchHeader::read(&batch).ok().filter(|header| header.base_offset < from) else { break };
            (from, bytes) = (header.base_offset, bytes + batch.len());
        }
        let from = from.min(high.plus(-1)).max(low);
        Ok(Self {
            low,
            high,
            from,
            cursor: from,
            window_start: from,
            is_window: true,
            bytes: bytes.max(MIN_PROBE_BYTES),
            has_match: false,
            differs: shorter.is_some(),
            unverified: Offset::NONE,
            local: *local,
            source_start,
            is_strict,
        })
    }

    /// Where to fetch next.
    pub(super) fn cursor(&self) -> Offset {
        self.cursor
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_done(&self) -> bool {
        self.low >= self.high
    }

    /// Takes the source's batches from the cursor on; `None` if it has no more.
    pub(super) fn advance(&mut self, batches: Option<&Batches<'_>>, log: &dyn LocalLog) -> Result<(), MirrorFault> {
        for theirs in batches.into_iter().flat_map(Batches::iter).take(MAX_BATCHES_PER_PROBE) {
            let base = theirs.base_offset.min(self.high);
            if base > self.cursor {
                self.skip_to(base, log)?;
            }
            if self.cursor >= self.high {
                break;
            }
            let ours = log.batch_from(self.cursor)?;
            let likeness = match ours.as_deref().map(parse).transpose()? {
                Some(ours) if ours.base_offset < theirs.next_offset() => compare(&ours, &theirs),
                // The local log ends with a gap, and copying cannot continue in the middle of a batch.
                _ if theirs.next_offset() > self.local.end => Likeness::Different,
                _ => Likeness::Unknown,
            };
            match likeness {
                Likeness::Same => (self.low, self.has_match) = (theirs.next_offset(), true),
                Likeness::Unknown if ours.is_none() && theirs.record_count == 0 => {}
                Likeness::Unknown => self.unverified = self.unverified.max(theirs.next_offset()),
                Likeness::Different => {
                    (self.differs, self.high) = (true, self.from.min(base));
                    self.bisect();
                    return Ok(());
                }
            }
            self.cursor = theirs.next_offset();
        }
        if batches.is_none() {
            self.skip_to(self.high, log)?;
        }
        if self.cursor >= self.high {
            self.high = self.from;
            self.bisect();
        } else if self.low > self.from && !self.is_window {
            self.bisect();
        }
        Ok(())
    }

    /// Passes a gap in the source's log.
    fn skip_to(&mut self, offset: Offset, log: &dyn LocalLog) -> Result<(), MirrorFault> {
        if let Some(ours) = log.batch_from(self.cursor)? {
            let ours = parse(&ours)?;
            let is_filler = ours.record_count == 0 && ours.next_offset() >= offset;
            if ours.base_offset < offset && !is_filler {
                self.unverified = self.unverified.max(offset);
            }
        }
        self.cursor = offset;
        Ok(())
    }

    fn bisect(&mut self) {
        self.from = self.low.plus((self.high.0 - self.low.0).max(0) / 2);
        (self.cursor, self.is_window) = (self.from, false);
    }

    fn matches_to(&self) -> Offset {
        if self.has_match { self.low } else { self.local.start.min(self.source_start) }
    }

    /// The scan for the window's records after the last match, which the source does not have.
    pub(super) fn successor_scan(&self, log: &dyn LocalLog) -> Result<Option<SuccessorScan>, MirrorFault> {
        SuccessorScan::new(self.low.max(self.window_start)..self.local.end, self.matches_to(), log)
    }

    /// The result. Removing the local records from its offset on leaves a prefix of the source's log.
    pub(super) fn divergence(&self) -> Option<MirrorFault> {
        let is_unverified = match self.has_match {
            true => self.unverified > self.low,
            // An empty log may start after records that were only ever written to the source.
            false => self.local.start.min(self.source_start) < self.local.end,
        };
        let offset = self.matches_to();
        let detail = match () {
            () if self.differs => format!("the log differs from the source's from offset {offset} on"),
            () if self.is_strict && is_unverified => {
                format!("the records from offset {offset} on cannot be compared, because one cluster has removed them")
            }
            () => return None,
        };
        Some(fault(MirrorFaultKind::Diverged { offset }, detail))
    }
}

pub(super) fn parse(bytes: &[u8]) -> Result<RecordBatch<'_>, MirrorFault> {
    let detail = "the local log has a message format older than 2, which cannot be compared";
    RecordBatch::new(bytes).ok_or_else(|| fault(MirrorFaultKind::Unsupported, detail))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Likeness {
    Same,
    Different,
    /// Compaction has left nothing to compare.
    Unknown,
}

/// Compares two batches whose offsets overlap. Compaction keeps a batch's offsets and producer, but may remove records,
/// compress the others again, and set a delete horizon.
fn compare(ours: &RecordBatch<'_>, theirs: &RecordBatch<'_>) -> Likeness {
    let identity = |batch: &BatchHeader| {
        let kind = (batch.attributes.is_control(), batch.attributes.is_transactional());
        (batch.base_offset, batch.last_offset_delta, batch.producer_id, batch.producer_epoch, batch.base_sequence, kind)
    };
    if identity(ours.header()) != identity(theirs.header()) {
        return Likeness::Different;
    }
    if ours.crc == theirs.crc && ours.body() == theirs.body() {
        return Likeness::Same;
    }
    match compare_records(ours, theirs) {
        None => Likeness::Different,
        Some(Likeness::Unknown) if ours.max_timestamp == theirs.max_timestamp => Likeness::Same,
        Some(likeness) => likeness,
    }
}

/// Compares the records that both batches have. `None` if one cannot be decoded.
fn compare_records(ours: &RecordBatch<'_>, theirs: &RecordBatch<'_>) -> Option<Likeness> {
    if ours.record_count == 0 || theirs.record_count == 0 {
        return Some(Likeness::Unknown);
    }
    let bodies = (ours.decompress(MAX_DECOMPRESSED_BYTES).ok()?, theirs.decompress(MAX_DECOMPRESSED_BYTES).ok()?);
    let (mut ours, mut theirs) = (ours.records(&bodies.0), theirs.records(&bodies.1));
    let (mut left, mut right, mut likeness) = (ours.next(), theirs.next(), Likeness::Unknown);
    while let (Some(one), Some(other)) = (&left, &right) {
        let (one, other) = (*one.as_ref().ok()?, *other.as_ref().ok()?);
        let order = one.offset.cmp(&other.offset);
        if order == Ordering::Equal {
            let is_same = (one.timestamp, one.key, one.value) == (other.timestamp, other.key, other.value);
            if !is_same || !Iterator::eq(one.headers, other.headers) {
                return Some(Likeness::Different);
            }
            likeness = Likeness::Same;
        }
        if order.is_le() {
            left = ours.next();
        }
        if order.is_ge() {
            right = theirs.next();
        }
    }
    Some(likeness)
}
