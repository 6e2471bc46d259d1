//! Tells the intact batches of a metadata log from corrupt ones.
//!
//! A batch's CRC covers neither its base offset nor its epoch, so its neighbors have to confirm them: offsets have no
//! gaps, and the epoch rises exactly at the batches with a LeaderChange record. The one change that this cannot detect
//! turns an epoch that has a single batch into an unused epoch between its neighbors.

use std::ops::Range;

use protocol::{
    records::{RecordBatch, next_batch},
    sorted::SortedMap,
    types::{LeaderEpoch, Offset},
};

use crate::{
    batches::{ControlRecord, control_records},
    control::LogEnd,
};

/// A batch with a valid CRC.
struct Intact {
    bytes: Range<usize>,
    base: Offset,
    end: LogEnd,
    begins_epoch: bool,
}

fn batch_at(bytes: &[u8], position: usize) -> Option<RecordBatch<'_>> {
    let (batch, _) = next_batch(&bytes[position..]).ok()??;
    // This spares a search through garbage nearly all checksums.
    (batch.record_count > 0 && batch.last_offset_delta == batch.record_count - 1).then_some(batch)
}

impl Intact {
    fn at(bytes: &[u8], position: usize) -> Option<Self> {
        let batch = batch_at(bytes, position).filter(RecordBatch::crc_is_valid)?;
        let records = control_records(&batch).unwrap_or_default();
        Some(Self {
            bytes: position..position + batch.bytes().len(),
            base: batch.base_offset,
            end: (batch.partition_leader_epoch, batch.next_offset()),
            begins_epoch: records.iter().any(|(_, record)| matches!(record, ControlRecord::LeaderChange { .. })),
        })
    }

    fn continues(&self, (epoch, offset): LogEnd) -> bool {
        self.base == offset && if self.begins_epoch { self.end.0 > epoch } else { self.end.0 == epoch }
    }
}

/// The length of the intact batches at the start of `bytes`, which should continue a log that ends at `from`.
///
/// No batch confirms the epoch of the last one. So that is compared with `known`, the ends of batches that are recorded
/// elsewhere, and with the replica's `current` epoch.
#[must_use]
pub fn intact_len(bytes: &[u8], from: LogEnd, known: &[LogEnd], current: Option<LeaderEpoch>) -> usize {
    let (mut len, mut end) = (0, from);
    let (mut confirmed_len, mut is_contradicted) = (0, false);
    while let Some(batch) = Intact::at(bytes, len) {
        if !batch.continues(end) {
            is_contradicted = batch.base == end.1;
            break;
        }
        confirmed_len = if batch.begins_epoch { len } else { batch.bytes.end };
        (len, end) = (batch.bytes.end, batch.end);
    }
    is_contradicted |= known.iter().any(|known| known.1 == end.1) || current.is_some_and(|epoch| epoch < end.0);
    if is_contradicted && !known.contains(&end) { confirmed_len } else { len }
}

/// The intact batches among the bytes that follow the first corrupt one.
#[derive(Clone, Debug, Default)]
pub struct Salvage {
    bytes: Vec<u8>,
    /// Each batch and its end, by the end of the log that it continues. The epoch is -1 where that is unknown.
    batches: SortedMap<LogEnd, (Range<usize>, LogEnd)>,
}

impl Salvage {
    /// Searches `bytes` for batches. `known` is the same as for [`intact_len`].
    #[must_use]
    pub fn new(bytes: Vec<u8>, known: &[LogEnd]) -> Self {
        let (mut found, mut position, mut previous) = (Vec::new(), 0, None);
        while position < bytes.len() {
            if let Some(batch) = Intact::at(&bytes, position) {
                position = batch.bytes.end;
                found.push((previous.replace(batch.end).filter(|end| batch.continues(*end)), batch));
            } else if let Some(corrupt) = batch_at(&bytes, position)
                && let next = position + corrupt.bytes().len()
                && Intact::at(&bytes, next).is_some_and(|next| next.base == corrupt.next_offset())
            {
                // Its header still says which log the next batch continues.
                (position, previous) = (next, Some((corrupt.partition_leader_epoch, corrupt.next_offset())));
            } else {
                (position, previous) = (position + 1, None);
            }
        }
        let mut batches = SortedMap::new();
        for (at, (previous, batch)) in found.iter().enumerate() {
            let is_continued = found.get(at + 1).is_some_and(|(previous, _)| *previous == Some(batch.end));
            if is_continued || known.contains(&batch.end) || previous.is_some() && !batch.begins_epoch {
                let epoch = if batch.begins_epoch { LeaderEpoch::NONE } else { batch.end.0 };
                batches.insert(previous.unwrap_or((epoch, batch.base)), (batch.bytes.clone(), batch.end));
            }
        }
        Self { bytes, batches }
    }

    /// All bytes, intact or not.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The end of the last intact batch.
    #[must_use]
    pub fn end(&self) -> Option<LogEnd> {
        self.batches.values().map(|(_, end)| *end).max()
    }

    /// Whether an intact batch shows a quorum with several voters.
    #[must_use]
    pub fn has_several_voters(&self) -> bool {
        let batches = self.batches.values().filter_map(|(range, _)| batch_at(&self.bytes, range.start));
        batches.flat_map(|batch| control_records(&batch).unwrap_or_default()).any(|(_, record)| match record {
            ControlRecord::LeaderChange { voters, .. } => voters.len() > 1,
            ControlRecord::KRaftVoters(voters) => voters.iter().count() > 1,
            _ => false,
        })
    }

    /// The length of `batches` up to the first one at whose offsets the salvaged log already had a later epoch. That
    /// one is from a former leader's branch, which the salvage cannot continue.
    #[must_use]
    pub fn compatible_len(&self, batches: &[u8]) -> usize {
        let mut len = 0;
        while let Some(batch) = batch_at(batches, len) {
            let epoch_end = (batch.partition_leader_epoch, Offset(i64::MAX));
            // The CRC leaves out the epoch, so it only counts where two batches agree on it.
            let later = self.batches.range::<LogEnd>(epoch_end..).find(|(from, (_, end))| {
                from.0 == end.0 && self.batches.get(end).is_some_and(|(_, next)| next.0 == end.0)
            });
            if later.is_some_and(|(end, _)| end.1 <= batch.next_offset()) {
                break;
            }
            len += batch.bytes().len();
        }
        len
    }

    /// Lets an epoch that begins right after a snapshot continue it, although the batch before is unreadable.
    pub fn attach_to_snapshot(&mut self, end: LogEnd) {
        if let Some(batch) = self.batches.remove(&(LeaderEpoch::NONE, end.1)).filter(|(_, own)| own.0 > end.0) {
            self.batches.insert(end, batch);
        }
    }

    /// The batches that continue a log which ends at `end`. Only the last one exceeds `bytes_max`.
    #[must_use]
    pub fn continuing(&self, mut end: LogEnd, bytes_max: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        while let Some((range, next)) = self.batches.get(&end).filter(|_| bytes.len() < bytes_max) {
            bytes.extend_from_slice(&self.bytes[range.clone()]);
            end = *next;
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::{BrokerId, Timestamp};

    use super::*;
    use crate::batches::{Place, control_batch, data_batch};

    #[test]
    fn batches_of_a_stale_branch_are_incompatible() {
        let batch = |epoch, offset| {
            let place = Place { base_offset: Offset(offset), epoch: LeaderEpoch(epoch), timestamp: Timestamp(0) };
            data_batch(place, &["x"])
        };
        let salvage = Salvage::new([batch(2, 5), batch(2, 6)].concat(), &[]);
        for (epoch, count) in [(1, 1), (2, 2), (3, 2)] {
            assert_eq!(salvage.compatible_len(&[batch(1, 3), batch(epoch, 4)].concat()), count * batch(1, 3).len());
        }
        let place = Place { base_offset: Offset(6), epoch: LeaderEpoch(4), timestamp: Timestamp(0) };
        let change = ControlRecord::LeaderChange { leader: BrokerId(1), voters: vec![], granting: vec![] };
        let flipped = Salvage::new([batch(3, 5), control_batch(place, &[change]), batch(4, 7)].concat(), &[]);
        assert_eq!(flipped.compatible_len(&batch(2, 5)), batch(2, 5).len(), "one flipped epoch is no evidence");
    }

    #[test]
    fn every_flipped_bit_is_found_and_only_unchanged_batches_are_salvaged() {
        let (mut log, mut ends) = (Vec::new(), vec![(0, (LeaderEpoch(0), Offset(0)))]);
        for (offset, epoch) in (0..).zip([1, 1, 1, 4, 4, 5, 6, 6, 6, 9].map(LeaderEpoch)) {
            let place = Place { base_offset: Offset(offset), epoch, timestamp: Timestamp(0) };
            let change = ControlRecord::LeaderChange { leader: BrokerId(1), voters: vec![], granting: vec![] };
            let begins_epoch = ends.iter().all(|(_, end)| end.0 < epoch);
            log.extend(if begins_epoch { control_batch(place, &[change]) } else { data_batch(place, &["x"]) });
            ends.push((log.len(), (epoch, Offset(offset + 1))));
        }
        let (from, known) = (ends[0].1, [ends[10].1]);
        assert_eq!(intact_len(&log, from, &known, None), log.len());
        for (byte, bit) in (0..log.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
            let mut bytes = log.clone();
            bytes[byte] ^= 1 << bit;
            let batch = ends.iter().rposition(|(position, _)| *position <= byte).unwrap();
            let len = intact_len(&bytes, from, &known, None);
            assert!((ends[batch.saturating_sub(1)].0..=ends[batch].0).contains(&len), "bit {bit} of byte {byte}");
            let salvage = Salvage::new(bytes.split_off(len), &known);
            for (at, (position, end)) in ends.iter().enumerate() {
                let (saved, rest) = (salvage.continuing(*end, usize::MAX), &log[*position..]);
                assert!(rest.starts_with(&saved) && (at <= batch + 1 || saved == rest), "bit {bit} of byte {byte}");
            }
        }
    }
}
