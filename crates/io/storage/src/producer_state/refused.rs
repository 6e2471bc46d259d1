//! Producers whose first batch was refused, and which have to send it again.
//!
//! A producer that a log does not know may begin with any sequence number. Its client has up to five requests in
//! flight, though, and the reason to refuse a batch can pass between two of them:
//!
//! ```text
//! batch 0–2   refused: too few replicas are in sync
//! batch 3–5   refused
//!             a replica returns
//! batch 6–8   would be written, and 0–5 could never follow
//! ```
//!
//! So the log remembers the lowest sequence number that it refused, and the producer may not begin with a higher one.

use protocol::{
    records::BatchHeader,
    sorted::SortedMap,
    types::{ProducerEpoch, ProducerId, Timestamp},
};

use super::comes_after;

/// How many producers are remembered. Beyond that, a producer may begin anywhere, as in Kafka.
const PRODUCERS_MAX: usize = 1000;

#[derive(Clone, Copy, Debug)]
struct First {
    epoch: ProducerEpoch,
    sequence: i32,
    since: Timestamp,
}

/// The producers whose first batch was refused and will be sent again.
#[derive(Debug, Default)]
pub(crate) struct RejectedFirstBatches(SortedMap<ProducerId, First>);

impl RejectedFirstBatches {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the refused batch of a producer without state.
    pub(crate) fn note(&mut self, header: &BatchHeader, now: Timestamp) {
        let found = First { epoch: header.producer_epoch, sequence: header.base_sequence, since: now };
        let has_room = self.0.len() < PRODUCERS_MAX;
        let is_earlier = |first: &First| {
            found.epoch > first.epoch || found.epoch == first.epoch && comes_after(first.sequence, found.sequence)
        };
        match self.0.get_mut(&header.producer_id) {
            Some(first) if is_earlier(first) => *first = found,
            None if has_room => {
                self.0.insert(header.producer_id, found);
            }
            _ => {}
        }
    }

    /// The sequence number with which the producer has to begin, if one is known.
    pub(crate) fn first(&self, header: &BatchHeader) -> Option<i32> {
        let first = self.0.get(&header.producer_id)?;
        (first.epoch == header.producer_epoch).then_some(first.sequence)
    }

    /// Forgets a producer that has written.
    pub(crate) fn written(&mut self, header: &BatchHeader) {
        if !self.0.is_empty() {
            self.0.remove(&header.producer_id);
        }
    }

    /// Forgets producers whose batch was refused more than `expiration_ms` ago.
    pub(crate) fn remove_expired(&mut self, now: Timestamp, expiration_ms: i64) {
        self.0.retain(|_, first| now.0.saturating_sub(first.since.0) < expiration_ms);
    }
}
