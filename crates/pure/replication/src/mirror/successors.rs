//! Tells compaction from loss, if the source no longer has the last local records.
//!
//! Compaction removes a record only in favor of a later one with the same key. If the rest of the source's log has no
//! such *successor*, the source has lost the record, and has compacted away whatever took its offset. This reads ahead
//! without copying, so a new leader comes to the same result.
//!
//! A tombstone also disappears once it has expired, and takes its key's records along. Where that may have happened,
//! a missing successor is only a suspicion, which is reported but stops nothing. So is every record that the scan
//! cannot check: the source's lack of a record goes unreported only if a successor was seen.

use protocol::{
    records::{ControlRecordType, Record, RecordBatch},
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind},
    types::{Offset, OffsetRange},
};

use super::{
    Batches, LocalLog,
    compare::{MAX_DECOMPRESSED_BYTES, parse},
    fault,
};
use crate::repair::is_compacted;

/// The scan may have to read everything that the mirror lacks.
pub(super) const PROBE_BYTES: usize = 1 << 20;

/// One key without a successor is proof, so a sample can find a loss, although it cannot rule one out.
const MAX_KEYS: usize = 4096;
const MAX_KEY_BYTES: usize = 1024;

/// What it means if a key has no successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    Proof,
    /// Its last record is a tombstone, which may have expired.
    Suspicion,
}

type Keys = SortedMap<Vec<u8>, Evidence>;

#[derive(Clone, Debug)]
pub(super) struct SuccessorScan {
    /// The keys whose successors have not been seen.
    keys: Keys,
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
    /// The source has none of the local records at `missing`, of which those from `from` on are read. `None` if none
    /// of them needs a successor.
    pub(super) fn new(
        missing: OffsetRange,
        from: Offset,
        matches_to: Offset,
        log: &dyn LocalLog,
    ) -> Result<Option<Self>, MirrorFault> {
        let (mut keys, mut offset, mut is_complete) = (Keys::new(), from, from == missing.start);
        // By producer. Aborted records disappear without a successor, so these count only once they are committed.
        let mut uncommitted = SortedMap::<_, Keys>::new();
        while offset < missing.end
            && let Some(bytes) = log.batch_from(offset)?
        {
            let batch = parse(&bytes)?;
            for_each_keyed(&batch, |key, record| {
                if batch.attributes.is_control() {
                    let ended = uncommitted.remove(&batch.producer_id);
                    // The source may have lost only the marker, and ended the transaction differently.
                    is_complete &= ended.is_some();
                    if ControlRecordType::from_key(key) == Some(ControlRecordType::Commit) {
                        for (key, evidence) in ended.into_iter().flatten() {
                            is_complete &= try_insert(&mut keys, &key, evidence);
                        }
                    }
                    return;
                }
                if record.value.is_none() {
                    let earlier = uncommitted.values_mut().chain([&mut keys]).filter_map(|keys| keys.get_mut(key));
                    earlier.for_each(|evidence| *evidence = Evidence::Suspicion);
                }
                let evidence = if record.value.is_some() { Evidence::Proof } else { Evidence::Suspicion };
                let is_transactional = batch.attributes.is_transactional();
                let keys = if is_transactional { uncommitted.entry(batch.producer_id).or_default() } else { &mut keys };
                is_complete &= record.offset < from || try_insert(keys, key, evidence);
            })?;
            offset = batch.next_offset();
        }
        is_complete &= uncommitted.is_empty();
        let scan = Self { keys, cursor: missing.end, matches_to, missing, is_complete, has_gaps: false };
        Ok(scan.unexplained().map(|_| scan))
    }

    /// Whether an interrupted scan can take the place of a `new` one.
    pub(super) fn continues(&self, new: &Self, source_end: Option<Offset>) -> bool {
        (&self.missing, self.matches_to) == (&new.missing, new.matches_to) && Some(self.cursor) <= source_end
    }

    /// Takes the source's batches from the cursor on; `None` if it has no more below `end`, its high watermark. Returns
    /// whether the scan is over.
    pub(super) fn advance(&mut self, batches: Option<&Batches<'_>>, end: Offset) -> Result<bool, MirrorFault> {
        for batch in batches.into_iter().flat_map(Batches::iter).filter(|batch| !batch.attributes.is_control()) {
            for_each_keyed(&batch, |key, _| _ = self.keys.remove(key))?;
        }
        self.has_gaps |= batches.map_or(self.cursor < end, |batches| is_compacted(&batches.bytes, self.cursor));
        self.cursor = batches.map_or(end, |batches| batches.offsets.end);
        Ok(self.keys.is_empty() || self.cursor >= end)
    }

    pub(super) fn divergence(&self) -> Option<MirrorFault> {
        let offset = self.matches_to;
        let detail = format!("the source lacks records from offset {offset} on, and no later ones have their keys");
        let has_proof = self.keys.values().any(|evidence| *evidence == Evidence::Proof);
        has_proof.then(|| fault(MirrorFaultKind::Diverged { offset }, detail))
    }

    /// The offsets among which some record may have no successor.
    pub(super) fn unexplained(&self) -> Option<OffsetRange> {
        (!self.keys.is_empty() || !self.is_complete).then(|| self.missing.clone())
    }
}

/// Returns false if the key does not fit.
fn try_insert(keys: &mut Keys, key: &[u8], evidence: Evidence) -> bool {
    let fits = key.len() <= MAX_KEY_BYTES && (keys.len() < MAX_KEYS || keys.contains_key(key));
    if fits {
        keys.insert(key.to_vec(), evidence);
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
