//! Tells compaction from loss, if the source no longer has the last local records.
//!
//! Compaction removes a record only in favor of a later one with the same key. If the rest of the source's log has no
//! such *successor*, the source has lost the record, and has compacted away whatever took its offset. This reads ahead
//! without copying, so a new leader comes to the same result.
//!
//! A tombstone also disappears once it has expired, and takes its key's records along. Where that may have happened,
//! a missing successor is only a suspicion, which is reported but stops nothing. So is every record that the scan
//! cannot check: the source's lack of a record goes unreported only if a successor or an abort was seen.

use std::hash::{DefaultHasher, Hasher};

use protocol::{
    records::{ControlRecordType, Record, RecordBatch},
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind},
    types::{Offset, OffsetRange, ProducerId},
};

use super::{
    Batches, LocalLog,
    compare::{MAX_DECOMPRESSED_BYTES, parse},
    fault,
};
use crate::repair::is_compacted;

/// The scan may have to read everything that the mirror lacks.
pub(super) const PROBE_BYTES: usize = 1 << 20;

/// A read of the local log blocks the fetcher, so a step ends after this many batches, or after [`PROBE_BYTES`].
pub(super) const STEP_BATCHES: usize = 256;

/// One key without a successor is proof, so a sample can find a loss, although it cannot rule one out.
pub(super) const MAX_KEYS: usize = 1 << 16;

/// What it means if a key has no successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    Proof,
    /// Its last record is a tombstone, which may have expired, or is in a transaction that may have been aborted.
    Suspicion,
}

/// By [`hash`], so that long keys take no more memory. A collision can hide a loss, but cannot invent one.
type Keys = SortedMap<u64, Evidence>;

#[derive(Clone, Debug)]
pub(super) struct SuccessorScan {
    /// The keys whose successors have not been seen.
    keys: Keys,
    /// The same for open transactions. Aborted records disappear without a successor, so these prove nothing yet.
    uncommitted: SortedMap<ProducerId, Keys>,
    /// Where to read the local log next.
    read_to: Offset,
    /// Where to fetch next.
    pub(super) cursor: Offset,
    /// The logs are known to match up to here.
    matches_to: Offset,
    missing: OffsetRange,
    /// Whether successors for all `keys` would explain everything that is missing.
    is_complete: bool,
    /// Whether compaction has removed any of the scanned records. One of them may have been an expired tombstone.
    pub(super) has_gaps: bool,
}

impl SuccessorScan {
    /// The source has none of the local records at `missing`.
    pub(super) fn new(missing: OffsetRange, matches_to: Offset) -> Self {
        let (keys, uncommitted, read_to, cursor) = (Keys::new(), SortedMap::new(), missing.start, missing.end);
        Self { keys, uncommitted, read_to, cursor, matches_to, missing, is_complete: true, has_gaps: false }
    }

    /// Whether [`read`](Self::read) has more to do before the source is scanned.
    pub(super) fn is_reading(&self) -> bool {
        self.read_to < self.missing.end
    }

    /// Collects the keys of the next few local batches.
    pub(super) fn read(&mut self, log: &dyn LocalLog) -> Result<(), MirrorFault> {
        let (mut count, mut bytes) = (0, 0);
        while self.is_reading() && count < STEP_BATCHES && bytes < PROBE_BYTES {
            let Some(next) = log.batch_from(self.read_to)? else {
                self.read_to = self.missing.end;
                break;
            };
            let batch = parse(&next)?;
            for_each_keyed(&batch, |key, record| self.collect(&batch, key, record))?;
            (self.read_to, count, bytes) = (batch.next_offset(), count + 1, bytes + next.len());
        }
        Ok(())
    }

    fn collect(&mut self, batch: &RecordBatch<'_>, key: &[u8], record: &Record<'_>) {
        if batch.attributes.is_control() {
            let ended = self.uncommitted.remove(&batch.producer_id);
            // The source may have lost only the marker, and ended the transaction differently.
            self.is_complete &= ended.is_some();
            if ControlRecordType::from_key(key) == Some(ControlRecordType::Commit) {
                for (key, evidence) in ended.into_iter().flatten() {
                    self.is_complete &= try_insert(&mut self.keys, key, evidence);
                }
            }
            return;
        }
        let key = hash(key);
        if record.value.is_none() {
            let earlier = self.all_keys().filter_map(|keys| keys.get_mut(&key));
            earlier.for_each(|evidence| *evidence = Evidence::Suspicion);
        }
        let evidence = if record.value.is_some() { Evidence::Proof } else { Evidence::Suspicion };
        let keys = match batch.attributes.is_transactional() {
            true => self.uncommitted.entry(batch.producer_id).or_default(),
            false => &mut self.keys,
        };
        self.is_complete &= record.offset < self.missing.start || try_insert(keys, key, evidence);
    }

    fn all_keys(&mut self) -> impl Iterator<Item = &mut Keys> {
        self.uncommitted.values_mut().chain([&mut self.keys])
    }

    /// Whether any key still lacks a successor.
    fn has_keys(&self) -> bool {
        self.uncommitted.values().chain([&self.keys]).any(|keys| !keys.is_empty())
    }

    /// Whether an interrupted scan can take the place of a `new` one.
    pub(super) fn continues(&self, new: &Self, source_end: Option<Offset>) -> bool {
        (&self.missing, self.matches_to) == (&new.missing, new.matches_to) && Some(self.cursor) <= source_end
    }

    /// Takes the source's batches from the cursor on; `None` if it has no more below `end`, its high watermark. Returns
    /// whether the scan is over.
    pub(super) fn advance(&mut self, batches: Option<&Batches<'_>>, end: Offset) -> Result<bool, MirrorFault> {
        for batch in batches.into_iter().flat_map(Batches::iter) {
            for_each_keyed(&batch, |key, _| {
                if !batch.attributes.is_control() {
                    let key = hash(key);
                    self.all_keys().for_each(|keys| _ = keys.remove(&key));
                } else if let Some(ended) = self.uncommitted.remove(&batch.producer_id)
                    && ControlRecordType::from_key(key) != Some(ControlRecordType::Abort)
                {
                    // This may end a later transaction, if compaction has removed an abort marker.
                    for (key, _) in ended {
                        self.keys.entry(key).or_insert(Evidence::Suspicion);
                    }
                }
            })?;
        }
        self.has_gaps |= batches.map_or(self.cursor < end, |batches| is_compacted(&batches.bytes, self.cursor));
        self.cursor = batches.map_or(end, |batches| batches.offsets.end);
        Ok(!self.has_keys() || self.cursor >= end)
    }

    pub(super) fn divergence(&self) -> Option<MirrorFault> {
        let offset = self.matches_to;
        let detail = format!("the source lacks records from offset {offset} on, and no later ones have their keys");
        let has_proof = self.keys.values().any(|evidence| *evidence == Evidence::Proof);
        has_proof.then(|| fault(MirrorFaultKind::Diverged { offset }, detail))
    }

    /// The offsets among which some record may have no successor.
    pub(super) fn unexplained(&self) -> Option<OffsetRange> {
        (self.has_keys() || !self.is_complete).then(|| self.missing.clone())
    }
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

/// Returns false if the key does not fit.
fn try_insert(keys: &mut Keys, key: u64, evidence: Evidence) -> bool {
    let fits = keys.len() < MAX_KEYS || keys.contains_key(&key);
    if fits {
        keys.insert(key, evidence);
    }
    fits
}

fn for_each_keyed(batch: &RecordBatch<'_>, mut visit: impl FnMut(&[u8], &Record<'_>)) -> Result<(), MirrorFault> {
    if batch.record_count == 0 {
        return Ok(());
    }
    let corrupt =
        || fault(MirrorFaultKind::Corrupt, format!("the batch at offset {} cannot be decoded", batch.base_offset));
    let body = batch.decompress(MAX_DECOMPRESSED_BYTES).map_err(|_| corrupt())?;
    for record in batch.records(&body) {
        let record = record.map_err(|_| corrupt())?;
        record.key.into_iter().for_each(|key| visit(key, &record));
    }
    Ok(())
}
