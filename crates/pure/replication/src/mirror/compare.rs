//! Finds out whether the local log is a prefix of the source's, and otherwise where the two diverge.
//!
//! The search compares the last few local batches. Logs that have diverged do not converge again, so a match there
//! vouches for everything before it. After a mismatch it bisects for the last match. Records that only one side has
//! prove nothing [by themselves](super::successors), because the other may have compacted them.
//!
//! It compares records instead of batches, because some products encode their batches anew for each fetch.

use std::cmp::Ordering;

use protocol::{
    records::{BatchHeader, RecordBatch},
    status::{MirrorFault, MirrorFaultKind},
    types::{Offset, OffsetRange, ProducerId},
};

use super::{Batches, Local, LocalLog, SuccessorScan, fault};

/// One batch is not enough: a producer may have retried it in the other history, and got the same offset.
const WINDOW_BATCHES: usize = 8;

/// The window ends early after this many bytes, because every reconnect fetches it again for every partition.
const WINDOW_BYTES: usize = 64 << 10;

/// The size of a strict window, which is rarely needed.
const STRICT_WINDOW_BYTES: usize = 2 << 20;

const MIN_PROBE_BYTES: usize = 16 << 10;

/// Each pair of overlapping batches costs a read of the local log.
const MAX_PAIRS_PER_PROBE: usize = 64;

pub(super) const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

#[derive(Clone, Debug)]
pub(super) struct Search {
    /// The last boundary of local batches up to which the logs match. Without one, the first offset that both have.
    low: Offset,
    /// Where the last match ends, which may be within a local batch.
    same_to: Offset,
    /// No match is left to find from here on.
    high: Offset,
    /// The current scan started here, and has reached `cursor`.
    from: Offset,
    cursor: Offset,
    /// Whether this is the first scan, of the last few local batches.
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
        let max_bytes = if is_strict { STRICT_WINDOW_BYTES } else { WINDOW_BYTES };
        let (from, bytes) = last_batches(log, low..high, WINDOW_BATCHES, max_bytes)?;
        let from = from.min(high.plus(-1)).max(low);
        Ok(Self {
            low,
            same_to: low,
            high,
            from,
            cursor: from,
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
        let mut remaining = batches.into_iter().flat_map(Batches::iter).peekable();
        for _ in 0..MAX_PAIRS_PER_PROBE {
            let Some(theirs) = remaining.peek() else { break };
            let base = theirs.base_offset.min(self.high);
            if base > self.cursor {
                self.skip_to(base, log)?;
            }
            if self.cursor >= self.high {
                break;
            }
            if self.compare_at_cursor(theirs, log)? == Likeness::Different {
                (self.differs, self.high) = (true, self.from.min(self.cursor));
                self.bisect();
                return Ok(());
            }
            remaining.next_if(|theirs| theirs.next_offset() <= self.cursor);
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

    /// Compares a batch of the source with the next local one. Unless they differ, moves on to where either ends.
    fn compare_at_cursor(&mut self, theirs: &RecordBatch<'_>, log: &dyn LocalLog) -> Result<Likeness, MirrorFault> {
        let next = log.batch_from(self.cursor)?;
        let ours = next.as_deref().map(parse).transpose()?.filter(|ours| ours.base_offset < theirs.next_offset());
        let until = ours.as_ref().map_or(theirs.next_offset(), |ours| ours.next_offset().min(theirs.next_offset()));
        let likeness = match &ours {
            Some(ours) => compare(ours, theirs),
            // The local log ends with a gap, where the source has a batch as its producer wrote it.
            None if until > self.local.end && theirs.producer_id != ProducerId::NONE => Likeness::Different,
            None => Likeness::Unknown,
        };
        match (likeness, ours) {
            (Likeness::Different, _) => return Ok(likeness),
            (Likeness::Same, Some(ours)) => {
                // A log can only be truncated between batches.
                let boundary = if until == ours.next_offset() { until } else { ours.base_offset };
                self.has_match |= boundary >= self.low;
                (self.low, self.same_to) = (self.low.max(boundary), self.same_to.max(until));
            }
            _ if next.is_none() && theirs.record_count == 0 => {}
            _ => self.unverified = self.unverified.max(until),
        }
        self.cursor = until;
        Ok(likeness)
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

    pub(super) fn matches_to(&self) -> Offset {
        if self.has_match { self.low } else { self.local.start.min(self.source_start) }
    }

    /// The scan for the records after the last match, which the source does not have.
    pub(super) fn successor_scan(&self) -> Option<SuccessorScan> {
        (self.same_to < self.local.end).then(|| SuccessorScan::new(self.same_to..self.local.end, self.matches_to()))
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

/// Where the last local batches within `offsets` begin, and their size. Stops at a gap, or once a limit is reached.
fn last_batches(
    log: &dyn LocalLog,
    offsets: OffsetRange,
    max_count: usize,
    max_bytes: usize,
) -> Result<(Offset, usize), MirrorFault> {
    let (mut from, mut bytes) = (offsets.end, 0);
    for _ in 0..max_count {
        if from <= offsets.start || bytes >= max_bytes {
            break;
        }
        let batch = log.batch_from(from.plus(-1))?.unwrap_or_default();
        let Some(header) = BatchHeader::read(&batch).ok().filter(|header| header.base_offset < from) else { break };
        (from, bytes) = (header.base_offset, bytes + batch.len());
    }
    Ok((from, bytes))
}

pub(super) fn parse(bytes: &[u8]) -> Result<RecordBatch<'_>, MirrorFault> {
    let detail = "the local log has a message format older than 2, which cannot be compared";
    RecordBatch::new(bytes).ok_or_else(|| fault(MirrorFaultKind::Unsupported, detail))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    Same,
    Different,
    /// Compaction has left nothing to compare.
    Unknown,
}

/// Compares two batches whose offsets overlap.
///
/// Compaction may remove records, compress the others again and set a delete horizon. Redpanda's also clears the
/// transactional flag.
pub(super) fn compare(ours: &RecordBatch<'_>, theirs: &RecordBatch<'_>) -> Likeness {
    let offsets = |batch: &BatchHeader| (batch.base_offset, batch.last_offset_delta);
    let producer = |batch: &BatchHeader| (batch.producer_id, batch.producer_epoch);
    let (one, other) = (ours.header(), theirs.header());
    let has_same_offsets = offsets(one) == offsets(other);
    // The producer decides which marker ends a transaction.
    if one.attributes.is_transactional() && other.attributes.is_transactional() && producer(one) != producer(other) {
        return Likeness::Different;
    }
    if has_same_offsets && ours.crc == theirs.crc && ours.body() == theirs.body() {
        return Likeness::Same;
    }
    let likeness = compare_records(ours, theirs).unwrap_or(Likeness::Different);
    if likeness != Likeness::Unknown {
        return likeness;
    }
    // Without a common record, the headers are the only evidence.
    let has_producers = one.producer_id != ProducerId::NONE && other.producer_id != ProducerId::NONE;
    let origin = |batch: &BatchHeader| {
        let first_sequence = i64::from(batch.base_sequence).wrapping_sub(batch.base_offset.0);
        (producer(batch), first_sequence & i64::from(i32::MAX))
    };
    match () {
        () if has_producers && origin(one) != origin(other) => Likeness::Different,
        () if has_same_offsets && origin(one) == origin(other) && one.max_timestamp == other.max_timestamp => {
            Likeness::Same
        }
        () => Likeness::Unknown,
    }
}

/// Compares the records that both batches have. `None` if one cannot be decoded.
fn compare_records(ours: &RecordBatch<'_>, theirs: &RecordBatch<'_>) -> Option<Likeness> {
    if ours.record_count == 0 || theirs.record_count == 0 {
        return Some(Likeness::Unknown);
    }
    let is_same_kind = ours.attributes.is_control() == theirs.attributes.is_control();
    let bodies = (ours.decompress(MAX_DECOMPRESSED_BYTES).ok()?, theirs.decompress(MAX_DECOMPRESSED_BYTES).ok()?);
    let (mut ours, mut theirs) = (ours.records(&bodies.0), theirs.records(&bodies.1));
    let (mut left, mut right, mut likeness) = (ours.next(), theirs.next(), Likeness::Unknown);
    while let (Some(one), Some(other)) = (&left, &right) {
        let (one, other) = (*one.as_ref().ok()?, *other.as_ref().ok()?);
        let order = one.offset.cmp(&other.offset);
        if order == Ordering::Equal {
            let is_same = (one.timestamp, one.key, one.value) == (other.timestamp, other.key, other.value);
            if !is_same_kind || !is_same || !Iterator::eq(one.headers, other.headers) {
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
