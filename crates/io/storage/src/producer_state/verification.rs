//! Producers that are about to begin a transaction in a log.
//!
//! A transaction may only write to partitions that its coordinator knows, because only those get a marker. So before
//! its first batch is written, the leader asks the coordinator, which takes time:
//!
//! ```text
//! producer ── first batch ──▶ leader: begin_transaction ──▶ coordinator: "it is open, and has this partition"
//!                                     │ guard                                      │
//!             marker of an abort ──▶  ✗ the guard is worth nothing any more        ▼
//!                                                            append with the guard: refused
//! ```
//!
//! Without a guard, a late answer would let a record in behind the marker, and that transaction would never end.
//!
//! Source: Kafka `VerificationStateEntry`, `VerificationGuard`; KIP-890.

use std::sync::Arc;

use protocol::{
    records::BatchHeader,
    sorted::SortedMap,
    types::{ProducerEpoch, ProducerId, Timestamp},
};

/// Proves that the log expected a transaction before the coordinator was asked, and that no marker came since.
#[derive(Clone, Debug)]
pub struct VerificationGuard(Arc<()>);

impl PartialEq for VerificationGuard {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// A producer that is about to begin a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Verification {
    pub(crate) guard: VerificationGuard,
    /// Whether the coordinator adds the partition when the leader asks, as in the second version of transactions.
    /// There, each transaction has an epoch of its own.
    pub(crate) adds_partition: bool,
    epoch: ProducerEpoch,
    /// The lowest sequence number that the producer has tried to begin with. Later batches must not be written before
    /// it, because the client may send that batch again.
    pub(crate) lowest_sequence: i32,
    since: Timestamp,
}

/// The producers that are about to begin a transaction.
#[derive(Debug, Default)]
pub(crate) struct Verifications(SortedMap<ProducerId, Verification>);

impl Verifications {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, producer: ProducerId) -> Option<&Verification> {
        self.0.get(&producer)
    }

    pub(crate) fn begin(
        &mut self,
        (producer, epoch): (ProducerId, ProducerEpoch),
        sequence: i32,
        adds_partition: bool,
        now: Timestamp,
    ) -> VerificationGuard {
        let begun = self.0.entry(producer).or_insert_with(|| Verification {
            guard: VerificationGuard(Arc::new(())),
            adds_partition,
            epoch,
            lowest_sequence: sequence,
            since: now,
        });
        if epoch > begun.epoch || epoch == begun.epoch && comes_after(begun.lowest_sequence, sequence) {
            (begun.epoch, begun.lowest_sequence) = (epoch, sequence);
        }
        begun.guard.clone()
    }

    /// Forgets a producer whose transaction does not exist, unless another batch waits with the same guard.
    pub(crate) fn give_up(&mut self, producer: ProducerId, guard: &VerificationGuard) {
        if self.get(producer).is_some_and(|begun| begun.guard == *guard) && Arc::strong_count(&guard.0) <= 2 {
            self.0.remove(&producer);
        }
    }

    /// Takes a batch that is in the log.
    pub(crate) fn written(&mut self, header: &BatchHeader) {
        if !header.attributes.is_transactional() || self.0.is_empty() {
            return;
        }
        // In the second version, a marker has the epoch of the next transaction, which may have begun before it came.
        let is_next = |begun: &Verification| {
            begun.adds_partition && header.attributes.is_control() && header.producer_epoch == begun.epoch
        };
        if self.get(header.producer_id).is_some_and(|begun| !is_next(begun)) {
            self.0.remove(&header.producer_id);
        }
    }

    /// Forgets producers that began more than `expiration_ms` ago.
    pub(crate) fn remove_expired(&mut self, now: Timestamp, expiration_ms: i64) {
        self.0.retain(|_, begun| now.0.saturating_sub(begun.since.0) < expiration_ms);
    }
}

/// Whether a sequence number comes after another. After the largest one, they start at 0 again.
pub(crate) fn comes_after(sequence: i32, other: i32) -> bool {
    let ahead = sequence.wrapping_sub(other) & i32::MAX;
    ahead > 0 && ahead <= i32::MAX / 2
}
