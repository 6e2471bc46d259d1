//! What a cleaning has to know about transactions: which records were aborted, and which markers are no longer needed.
//!
//! The batches of a transaction come before its marker, so we only learn later whether they were aborted. Apache Kafka
//! looks that up in `.txnindex`. Here, a cleaning first reads all headers and markers, and does not depend on a file.
//!
//! A marker can be removed once no records of its transaction are left before it. Because a reader may be in between,
//! it must also stay for `delete.retention.ms` after that was noticed.
//!
//! Source: Kafka `CleanedTransactionMetadata`.

use protocol::{
    records::{BatchHeader, RecordBatch},
    sorted::{SortedMap, SortedSet},
    types::{Offset, ProducerId},
};

use crate::{producer_state::Marker, txn_index::AbortedTxn};

/// Whether a marker is still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerFate {
    /// Records of its transaction are left, or it is not a marker.
    Needed,
    /// No records of its transaction are left.
    Idle,
}

/// Follows the transactions of a log during a cleaning. It gets the batches in order.
#[derive(Clone, Debug, Default)]
pub struct CleanedTransactions {
    /// The transactions that have not begun yet, by first offset.
    to_come: Vec<AbortedTxn>,
    /// For each producer, its current aborted transaction, and whether there was a batch of it.
    aborted: SortedMap<ProducerId, (AbortedTxn, bool)>,
    /// Producers with batches since their last marker that belong to no aborted transaction.
    unaborted: SortedSet<ProducerId>,
    /// Aborted transactions with remaining records, for the index.
    left: Vec<AbortedTxn>,
}

impl CleanedTransactions {
    /// Starts at the beginning of a log with these aborted transactions.
    #[must_use]
    pub fn new(mut aborted: Vec<AbortedTxn>) -> Self {
        aborted.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { to_come: aborted, ..Self::default() }
    }

    fn meet(&mut self, up_to: Offset) {
        while let Some(next) = self.to_come.pop_if(|next| next.first_offset <= up_to) {
            self.aborted.entry(next.producer_id).or_insert((next, false));
        }
    }

    /// Takes the next batch of records, and returns whether it was aborted.
    pub fn is_aborted(&mut self, header: &BatchHeader) -> bool {
        self.meet(header.last_offset());
        if !header.attributes.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some((_, met)) => {
                *met = true;
                true
            }
            None => {
                self.unaborted.insert(header.producer_id);
                false
            }
        }
    }

    /// Takes the next control batch, and returns whether it is still needed.
    pub fn marker_fate(&mut self, batch: &RecordBatch<'_>) -> MarkerFate {
        self.meet(batch.last_offset());
        if batch.resets_producers() {
            // It stays forever, because a replica that copies the log must forget the earlier producers too.
            self.aborted.clear();
            self.unaborted.clear();
            return MarkerFate::Needed;
        }
        if batch.record_count == 0 {
            // An empty batch that an earlier cleaning left.
            return MarkerFate::Idle;
        }
        let Some(marker) = Marker::of(batch) else { return MarkerFate::Needed };
        // Empty batches are in no aborted transaction, but Apache Kafka needs their abort marker to end them.
        let has_unaborted = self.unaborted.remove(&batch.producer_id);
        let aborted = if marker.commit { None } else { self.aborted.remove(&batch.producer_id) };
        let left = aborted.and_then(|(transaction, is_met)| is_met.then_some(transaction));
        let is_needed = has_unaborted || left.is_some();
        self.left.extend(left);
        if is_needed { MarkerFate::Needed } else { MarkerFate::Idle }
    }

    /// The aborted transactions with remaining records that ended since the last call.
    pub fn take_left(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.left)
    }
}
