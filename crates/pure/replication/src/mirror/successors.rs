//! Tells compaction from loss, if the source no longer has the last local records.
//!
//! Compaction removes a record only in favor of a later one with the same key. If the rest of the source's log has no
//! such *successor*, the source has lost the record, and has compacted away whatever took its offset. This reads ahead
//! without copying, so a new leader comes to the same result.
//!
//! A tombstone also disappears once it has expired, and takes its key's records along. Where that may have happened,
//! a missing successor is only a suspicion, which is reported but stops nothing.

use protocol::{
    records::{ControlRecordType, Record, RecordBatch},
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind},
    types::{Offset, OffsetRange},
};

use super::{
    Batches, Local, LocalLog,
    compare::{MAX_DECOMPRESSED_BYTES, parse},
    fault,
};
use crate::repair::is_compacted;

/// The scan may have to read everything that the mirror lacks.
pub(super) const PROBE_BYTES: usize = 1 << 20;

/// One key without a successor is proof, so a sample is enough.
const MAX_KEYS: usize = 1024;
const MAX_KEY_BYTES: usize = 1024;

/// What it means if a key has no successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    Proof,
    /// Its last record is a tombstone that should not have expired, but timestamps can be wrong.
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
    /// Whether compaction has removed any of the scanned records. One of them may have been an expired tombstone.
    pub(super) has_gaps: bool,
}

impl SuccessorScan {
    /// The source has none of the local records from `from` on. `None` if none of them needs a successor.
    pub(super) fn new(
        from: Offset,
        local: &Local,
        matches_to: Offset,
        log: &dyn LocalLog,
    ) -> Result<Option<Self>, MirrorFault> {
        let (mut keys, mut offset) = (Keys::new(), from);
        // By producer. Aborted records disappear without a successor, so these count only once they are committed.
        let mut uncommitted = SortedMap::<_, Keys>::new();
        while offset < local.end
            && let Some(bytes) = log.batch_from(offset)?
        {
            let batch = parse(&bytes)?;
            for_each_keyed(&batch, |key, record| {
                if batch.attributes.is_control() {
                    let ended = uncommitted.remove(&batch.producer_id).unwrap_or_default();
                    if ControlRecordType::from_key(key) == Some(ControlRecordType::Commit) {
                        keys.extend(ended.into_iter().take(MAX_KEYS.saturating_sub(keys.len())));
                    }
                    return;
                }
                if record.value.is_none() {
                    uncommitted.values_mut().chain([&mut keys]).for_each(|keys| _ = keys.remove(key));
                }
                let evidence = match record.value {
                    Some(_) => Evidence::Proof,
                    None if record.timestamp > local.tombstone_horizon => Evidence::Suspicion,
                    None => return,
                };
                let is_transactional = batch.attributes.is_transactional();
                let keys = if is_transactional { uncommitted.entry(batch.producer_id).or_default() } else { &mut keys };
                if record.offset >= from && keys.len() < MAX_KEYS && key.len() <= MAX_KEY_BYTES {
                    keys.insert(key.to_vec(), evidence);
                }
            })?;
            offset = batch.next_offset();
        }
        let (cursor, missing) = (local.end, from..local.end);
        Ok((!keys.is_empty()).then_some(Self { keys, cursor, matches_to, missing, has_gaps: false }))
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

    /// The offsets among which some record has no successor, if any has none.
    pub(super) fn unexplained(&self) -> Option<OffsetRange> {
        (!self.keys.is_empty()).then(|| self.missing.clone())
    }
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
