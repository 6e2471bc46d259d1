//! Why records cannot be read.

use std::ops::Range;

use protocol::{
    ErrorCode,
    types::{BrokerId, Offset, TopicPartition},
};

use crate::cluster::ClusterError;

/// Why records cannot be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConsumeError {
    /// The leader cannot be found or reached, or does not respond.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The position is not in the log.
    #[error("offset {offset} is out of range for {partition}, which {}", describe_offsets(.holds))]
    OutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The position.
        offset: Offset,
        /// The offsets in the log.
        holds: Range<Offset>,
    },
    /// The response has an error for a partition.
    #[error("cannot read {partition}: {} ({code})", .code.message())]
    Partition {
        /// The partition.
        partition: TopicPartition,
        /// The error.
        code: ErrorCode,
    },
    /// The response has an error for the whole request.
    #[error("the broker rejected the fetch: {} ({code})", .code.message())]
    Fetch {
        /// The error.
        code: ErrorCode,
    },
    /// The leader rejected the acknowledgements of a share consumer.
    #[error("the broker rejected the acknowledgement: {} ({code})", .code.message())]
    Acknowledge {
        /// The error.
        code: ErrorCode,
    },
    /// The topic was deleted and created again, so the positions mean nothing any more.
    #[error("topic '{topic}' was deleted and recreated")]
    Recreated {
        /// Its name.
        topic: String,
    },
    /// The log has lost records that it had when the reading began.
    #[error("{partition} was truncated near offset {offset} while it was being consumed")]
    Truncated {
        /// The partition.
        partition: TopicPartition,
        /// The position.
        offset: Offset,
    },
    /// The leader has the records, but sends none.
    #[error("the leader of {partition} has records from offset {offset} but returned none")]
    Stalled {
        /// The partition.
        partition: TopicPartition,
        /// The position.
        offset: Offset,
    },
    /// The next record or its batch does not fit into the memory budget. The position is unchanged.
    #[error("cannot read offset {offset} of {partition}: {error}")]
    Memory {
        /// The partition.
        partition: TopicPartition,
        /// The offset of the record.
        offset: Offset,
        /// Whether a retry can help.
        error: budget::Exceeded,
    },
    /// A batch is invalid.
    #[error("the batch at offset {offset} of {partition} from broker {broker} is invalid: {problem}")]
    Unreadable {
        /// The partition.
        partition: TopicPartition,
        /// The broker that has sent it.
        broker: BrokerId,
        /// The offset of the batch.
        offset: Offset,
        /// The error.
        problem: String,
    },
}

impl ConsumeError {
    /// Whether a retry may succeed.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Cluster(error) => error.is_retriable(),
            Self::Partition { code, .. } | Self::Fetch { code } => code.is_retriable(),
            Self::Stalled { .. } => true,
            Self::OutOfRange { .. }
            | Self::Acknowledge { .. }
            | Self::Recreated { .. }
            | Self::Truncated { .. }
            | Self::Unreadable { .. }
            | Self::Memory { .. } => false,
        }
    }

    /// Whether no broker answers at all.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        matches!(self, Self::Cluster(ClusterError::Unreachable { .. }))
    }
}

fn describe_offsets(offsets: &Range<Offset>) -> String {
    match offsets.is_empty() {
        true => format!("is empty with end offset {}", offsets.end),
        false => format!("has offsets {} to {}", offsets.start, offsets.end.0 - 1),
    }
}
