//! Selects the records of transactions that a consumer gets.
//!
//! For a reader of committed records, a broker stops at the first open transaction. The records before that may still
//! belong to aborted transactions. The broker lists these transactions, and the consumer skips their records: all
//! transactional batches of the producer, from the first offset of the transaction to the marker that aborted it.
//!
//! Source: Kafka `CompletedFetch`; KIP-98.

use protocol::{
    messages::fetch::AbortedTransaction,
    records::{BatchHeader, ControlRecordType},
    sorted::SortedSet,
    types::ProducerId,
};

/// The records of transactions that a consumer gets; Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All records, including those of open and aborted transactions.
    #[default]
    ReadUncommitted,
    /// Only records of committed transactions, and records without a transaction.
    ReadCommitted,
}

impl Isolation {
    /// Its number in Fetch and ListOffsets.
    pub(crate) fn code(self) -> i8 {
        match self {
            Self::ReadUncommitted => 0,
            Self::ReadCommitted => 1,
        }
    }
}

/// Finds the batches of aborted transactions in a response.
#[derive(Debug)]
pub(super) struct Aborted {
    /// Aborted transactions that begin after the batches seen so far, the next one last.
    coming: Vec<AbortedTransaction>,
    /// Producers with an aborted transaction whose marker has not been seen yet.
    producers: SortedSet<ProducerId>,
}

impl Aborted {
    /// Starts with the list in the response.
    pub(super) fn new(listed: &[AbortedTransaction]) -> Self {
        let mut coming = listed.to_vec();
        coming.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { coming, producers: SortedSet::new() }
    }

    /// Whether this batch, the next one in the response, belongs to an aborted transaction. `key` is the key of its
    /// first record if it is a control batch.
    pub(super) fn includes(&mut self, batch: &BatchHeader, key: Option<&[u8]>) -> bool {
        while let Some(begun) = self.coming.pop_if(|next| next.first_offset <= batch.last_offset()) {
            self.producers.insert(begun.producer_id);
        }
        if key.and_then(ControlRecordType::from_key) == Some(ControlRecordType::Abort) {
            self.producers.remove(&batch.producer_id);
        }
        batch.attributes.is_transactional() && self.producers.contains(&batch.producer_id)
    }
}
