//! The records of one partition, and the checks that they are read once and in order.
//!
//! The partition has one producer, which numbers its records from 0, so each record's number is also its offset.

use protocol::records::{BatchBuilder, RecordBatch, batch::BatchError, next_batch};

use crate::wire::requests::now;

const VALUE_BYTES: usize = 96;

/// Evidence that the cluster broke its guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Violation {
    #[error("record {found} appears again where record {expected} belongs")]
    Duplicated { expected: i64, found: i64 },
    #[error("record {expected} is lost or out of order: record {found} is in its place")]
    Skipped { expected: i64, found: i64 },
    #[error("record {number} is at offset {offset}, so earlier records were lost or duplicated")]
    Misplaced { number: i64, offset: i64 },
    #[error("the data at offset {offset} differs from what was sent")]
    Corrupt { offset: i64 },
    #[error("{acknowledged} records were acknowledged, but {read} are readable")]
    Count { acknowledged: i64, read: i64 },
}

fn value(partition: i32, number: i64) -> Vec<u8> {
    [number.to_be_bytes(), (number ^ i64::from(partition) << 48).to_le_bytes()].concat().repeat(VALUE_BYTES / 16)
}

/// Builds a batch of the records with these numbers.
pub(super) fn batch(mut builder: BatchBuilder, partition: i32, numbers: impl IntoIterator<Item = i64>) -> Vec<u8> {
    numbers.into_iter().for_each(|number| builder.append(now(), None, Some(&value(partition, number)), &[]));
    builder.build()
}

pub(super) fn check_offset(number: i64, offset: i64) -> Result<(), Violation> {
    if number == offset { Ok(()) } else { Err(Violation::Misplaced { number, offset }) }
}

/// A reader's progress in one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ledger {
    partition: i32,
    /// The number of verified records, which is also the next offset to fetch.
    pub(super) read: i64,
}

impl Ledger {
    pub(super) fn new(partition: i32) -> Self {
        Self { partition, read: 0 }
    }

    /// Verifies the batches of a Fetch response. The last may be incomplete.
    pub(super) fn verify(&mut self, mut bytes: &[u8]) -> Result<(), Violation> {
        loop {
            match next_batch(bytes) {
                Ok(Some((batch, rest))) => {
                    self.verify_batch(&batch)?;
                    bytes = rest;
                }
                Ok(None) | Err(BatchError::Short { .. }) => return Ok(()),
                Err(_) => return Err(Violation::Corrupt { offset: self.read }),
            }
        }
    }

    fn verify_batch(&mut self, batch: &RecordBatch<'_>) -> Result<(), Violation> {
        if !batch.crc_is_valid() {
            return Err(Violation::Corrupt { offset: self.read });
        }
        for record in batch.records(batch.body()) {
            let (expected, corrupt) = (self.read, Violation::Corrupt { offset: self.read });
            let record = record.map_err(|_| corrupt)?;
            let bytes = record.value.ok_or(corrupt)?;
            match i64::from_be_bytes(*bytes.first_chunk().ok_or(corrupt)?) {
                found if bytes != value(self.partition, found) => return Err(corrupt),
                found if found < expected => return Err(Violation::Duplicated { expected, found }),
                found if found > expected => return Err(Violation::Skipped { expected, found }),
                found => check_offset(found, record.offset.0)?,
            }
            self.read += 1;
        }
        Ok(())
    }

    /// Checks that the reader has seen exactly the acknowledged records. No batch may be in flight.
    pub(super) fn close(&self, acknowledged: i64) -> Result<(), Violation> {
        if self.read == acknowledged { Ok(()) } else { Err(Violation::Count { acknowledged, read: self.read }) }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{records::Compression, types::Offset};

    use super::*;

    fn stored(partition: i32, offset: i64, numbers: &[i64]) -> Vec<u8> {
        batch(BatchBuilder::new(Compression::NONE).base_offset(Offset(offset)), partition, numbers.iter().copied())
    }

    /// Reads records 0 and 1 and then `rest` from a partition with four acknowledged records.
    fn verdict(rest: &[u8]) -> Result<(), Violation> {
        let mut ledger = Ledger::new(7);
        ledger.verify(&[&stored(7, 0, &[0, 1]), rest].concat())?;
        ledger.close(4)
    }

    #[test]
    fn lost_duplicated_reordered_and_corrupt_records_are_detected() {
        let intact = stored(7, 2, &[2, 3]);
        assert_eq!(verdict(&intact), Ok(()));
        assert_eq!(verdict(&[&intact, &stored(7, 4, &[4])[..70]].concat()), Ok(()), "an incomplete batch is ignored");

        let mut flipped = intact;
        *flipped.last_mut().unwrap() ^= 1;
        for (case, rest, violation) in [
            ("lost tail", stored(7, 2, &[2]), Violation::Count { acknowledged: 4, read: 3 }),
            ("lost record", stored(7, 2, &[3]), Violation::Skipped { expected: 2, found: 3 }),
            ("reordered", stored(7, 2, &[3, 2]), Violation::Skipped { expected: 2, found: 3 }),
            ("duplicated", stored(7, 2, &[1, 2, 3]), Violation::Duplicated { expected: 2, found: 1 }),
            ("never sent", stored(7, 2, &[2, 3, 4]), Violation::Count { acknowledged: 4, read: 5 }),
            ("offset gap", stored(7, 3, &[2, 3]), Violation::Misplaced { number: 2, offset: 3 }),
            ("another partition", stored(8, 2, &[2, 3]), Violation::Corrupt { offset: 2 }),
            ("flipped bit", flipped, Violation::Corrupt { offset: 2 }),
        ] {
            assert_eq!(verdict(&rest), Err(violation), "{case}");
        }
    }
}
