//! The producer reset: a control batch after which the log knows no producers.
//!
//! Every cluster counts producer IDs from 0. Without the reset, a former mirror topic would mistake the first batches
//! of local producers for retries by the source's, and acknowledge them without storing them.
//!
//! Apache Kafka does not know the batch. Every replica therefore rolls a segment after it, which leaves an empty
//! producer snapshot for Apache Kafka to start from.

use protocol::{
    records::{BatchBuilder, BatchHeader, Compression, ControlRecordType, RecordBatch},
    types::{LeaderEpoch, Timestamp},
};

use super::{AppendError, Log};
use crate::{AppendOrigin, log_dir::is_metadata};

/// Only a version. Compaction would treat a null value as a tombstone.
const VALUE: [u8; 2] = [0; 2];

impl Log {
    /// Appends a producer reset as the leader in `epoch`. Call [`roll_after_reset`](Self::roll_after_reset) next.
    ///
    /// # Errors
    /// As for [`append_as_leader`](Self::append_as_leader).
    ///
    /// # Panics
    /// If a transaction is open, because its records would count as committed.
    pub fn reset_producers(&mut self, epoch: LeaderEpoch, now: Timestamp) -> Result<(), AppendError> {
        assert!(self.producers.open_transactions().next().is_none(), "transactions end before a producer reset");
        let mut batch = BatchBuilder::new(Compression::NONE).control();
        batch.append_control(now, ControlRecordType::ProducerReset, &VALUE);
        let batch = batch.build();
        let view = RecordBatch::new(&batch).expect("it was built here");
        let outcome = self.append_as_leader(&[view], AppendOrigin::Coordinator(None), epoch, now).pop();
        outcome.expect("an outcome for the batch").map(drop)
    }

    /// Whether the active segment ends with a producer reset.
    #[must_use]
    pub fn must_roll_after_reset(&self) -> bool {
        self.segments.last().is_some_and(|active| active.ends_with_reset) && !is_metadata(&self.partition)
    }

    /// Starts a new segment if the active one ends with a producer reset. The next sync writes the empty snapshot.
    ///
    /// # Errors
    /// The segment cannot be created.
    pub fn roll_after_reset(&mut self, now: Timestamp) -> Result<(), AppendError> {
        if self.must_roll_after_reset() { self.roll_with_reserve(self.end, now) } else { Ok(()) }
    }

    pub(super) fn is_reset(&self, header: &BatchHeader) -> bool {
        header.resets_producers() && !is_metadata(&self.partition)
    }
}
