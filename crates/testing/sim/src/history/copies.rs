//! Checks the copies: transactions copy each committed record of one topic to the partition with the same index in
//! another.
//!
//! | rule | broken by |
//! |---|---|
//! | each committed record is copied once | offsets that went back, or offsets and copies committed separately |
//! | copies have the order of the records | two members that read a partition at the same time |
//! | only committed records are copied | a read of aborted records |

use super::Transactions;
use protocol::sorted::SortedMap;

#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// By partition: the offsets of records, each with the offset of its copy.
    partitions: SortedMap<usize, SortedMap<i64, i64>>,
    /// The number of committed transactions that made copies.
    pub(crate) transactions: u64,
}

/// The value of a copy: the offset of the original record, and its value.
#[must_use]
pub(crate) fn value(offset: i64, of: &[u8]) -> Vec<u8> {
    [&offset.to_be_bytes(), of].concat()
}

impl Copies {
    /// Checks a copy that a reader with `read_committed` received. It reads each partition once, in order.
    ///
    /// # Errors
    /// The copy breaks a rule.
    pub(crate) fn was_read(
        &mut self,
        transactions: &Transactions,
        partition: usize,
        at: i64,
        bytes: &[u8],
    ) -> Result<(), String> {
        let (offset, original) = bytes.split_first_chunk().ok_or_else(|| format!("a strange copy at {at}"))?;
        let offset = i64::from_be_bytes(*offset);
        transactions.check(original).map_err(|problem| format!("the copy at {at}: {problem}"))?;
        let known = self.partitions.entry(partition).or_default();
        if let Some((last, copy)) = known.last_key_value().filter(|(last, _)| **last >= offset) {
            return Err(format!("the record at {offset} is copied to {at}, and the one at {last} to {copy}"));
        }
        known.insert(offset, at);
        Ok(())
    }

    /// The number of copies that were read.
    #[must_use]
    pub(crate) fn count(&self) -> usize {
        self.partitions.values().map(|known| known.len()).sum()
    }

    /// Describes a committed record without a copy, if there is one.
    #[must_use]
    pub(crate) fn missing(&self, transactions: &Transactions) -> Option<String> {
        let is_copied = |partition: usize, offset: i64| {
            self.partitions.get(&partition).is_some_and(|known| known.contains_key(&offset))
        };
        let (partition, offset) = transactions.offsets().find(|(partition, offset)| !is_copied(*partition, *offset))?;
        Some(format!("the record at {offset} in partition {partition} was not copied"))
    }
}
