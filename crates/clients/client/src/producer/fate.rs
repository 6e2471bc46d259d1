//! What has become of the records of a producer that has failed.

use std::ops::Range;

use protocol::{ErrorCode, types::TopicPartition};

use super::{Batch, ProduceError, Producer};
use crate::error_detail::ErrorDetail;

/// The records that no broker has confirmed, by the numbers that the caller gave them, in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unwritten {
    /// These were never sent, or were refused.
    pub certainly: Vec<Range<u64>>,
    /// These were sent, and may be in the log.
    pub perhaps: Vec<Range<u64>>,
}

impl Producer {
    /// The records that it has taken, and that no broker has confirmed.
    #[must_use]
    pub fn unwritten(&self) -> Unwritten {
        let mut unwritten = Unwritten::default();
        for Batch { numbers, open_attempts, .. } in self.full.values().flatten() {
            let list = if *open_attempts == 0 { &mut unwritten.certainly } else { &mut unwritten.perhaps };
            list.extend_from_slice(numbers);
        }
        self.filling.values().for_each(|(_, numbers)| unwritten.certainly.extend_from_slice(numbers));
        unwritten
    }

    /// Notes that the first batch of a partition was sent.
    pub(super) fn note_attempt(&mut self, partition: &TopicPartition) {
        if let Some(batch) = self.first_batch(partition) {
            batch.open_attempts += 1;
        }
    }

    /// Notes that this attempt has failed.
    pub(super) fn note_failure(&mut self, partition: &TopicPartition, error: &ProduceError) {
        if let Some(batch) = self.first_batch(partition).filter(|_| is_before_the_append(error)) {
            batch.open_attempts -= 1;
        }
    }

    fn first_batch(&mut self, partition: &TopicPartition) -> Option<&mut Batch> {
        self.full.get_mut(partition)?.front_mut()
    }
}

/// Whether a leader gives this error only for a batch that it has not appended. Other errors can also end the wait for
/// followers or for the disk.
fn is_before_the_append(error: &ProduceError) -> bool {
    let ProduceError::Refused { code, .. } = error else { return false };
    match *code {
        ErrorCode::MESSAGE_TOO_LARGE
        | ErrorCode::RECORD_LIST_TOO_LARGE
        | ErrorCode::CORRUPT_MESSAGE
        | ErrorCode::INVALID_RECORD
        | ErrorCode::INVALID_TIMESTAMP
        | ErrorCode::INVALID_TOPIC_EXCEPTION
        | ErrorCode::NOT_ENOUGH_REPLICAS
        | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
        | ErrorCode::POLICY_VIOLATION
        | ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::UNSUPPORTED_COMPRESSION_TYPE => true,
        ErrorCode::KAFKA_STORAGE_ERROR => error.detail() == Some(ErrorDetail::DiskFull),
        _ => false,
    }
}
