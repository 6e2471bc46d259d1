//! Why records cannot be read.

use std::{fmt, ops::Range};

use protocol::{
    ErrorCode,
    types::{BrokerId, Offset, TopicPartition},
};

use crate::cluster::ClusterError;

/// Why records cannot be read.
#[derive(Clone, Debug)]
pub enum ConsumeError {
    /// The leader cannot be found or reached, or does not respond.
    Cluster(ClusterError),
    /// The position is not in the log.
    OutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The position.
        offset: Offset,
        /// The offsets in the log.
        holds: Range<Offset>,
    },
    /// The response has an error for a partition.
    Partition {
        /// The partition.
        partition: TopicPartition,
        /// The error.
        code: ErrorCode,
    },
    /// The response has an error for the whole request.
    Fetch {
        /// The error.
        code: ErrorCode,
    },
    /// The leader rejected the acknowledgements of a share consumer.
    Acknowledge {
        /// The error.
        code: ErrorCode,
    },
    /// The topic was deleted and created again, so the positions mean nothing any more.
    Recreated {
        /// Its name.
        topic: String,
    },
    /// The log has lost records that it had when the reading began.
    Truncated {
        /// The partition.
        partition: TopicPartition,
        /// The position.
        offset: Offset,
    },
    /// The leader has the records, but sends none.
    Stalled {
        /// The partition.
        partition: TopicPartition,
        /// The position.
        offset: Offset,
    },
    /// The next record or its batch does not fit into the memory budget. The position is unchanged.
    Memory {
        /// The partition.
        partition: TopicPartition,
        /// The offset of the record.
        offset: Offset,
        /// Whether a retry can help.
        error: budget::Exceeded,
    },
    /// A batch is invalid.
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

impl fmt::Display for ConsumeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(error) => error.fmt(f),
            Self::OutOfRange { partition, offset, holds } if holds.is_empty() => {
                write!(
                    f,
                    "offset {offset} is out of range for {partition}, which is empty with end offset {}",
                    holds.end
                )
            }
            Self::OutOfRange { partition, offset, holds } => {
                write!(
                    f,
                    "offset {offset} is out of range for {partition}, which has offsets {} to {}",
                    holds.start,
                    holds.end.0 - 1
                )
            }
            Self::Partition { partition, code } => {
                write!(f, "cannot read {partition}: {} ({code})", code.message())
            }
            Self::Fetch { code } => write!(f, "the broker rejected the fetch: {} ({code})", code.message()),
            Self::Acknowledge { code } => {
                write!(f, "the broker rejected the acknowledgement: {} ({code})", code.message())
            }
            Self::Recreated { topic } => write!(f, "topic '{topic}' was deleted and recreated"),
            Self::Truncated { partition, offset } => {
                write!(f, "{partition} was truncated near offset {offset} while it was being consumed")
            }
            Self::Stalled { partition, offset } => {
                write!(f, "the leader of {partition} has records from offset {offset} but returned none")
            }
            Self::Memory { partition, offset, error } => {
                write!(f, "cannot read offset {offset} of {partition}: {error}")
            }
            Self::Unreadable { partition, broker, offset, problem } => {
                write!(f, "the batch at offset {offset} of {partition} from broker {broker} is invalid: {problem}")
            }
        }
    }
}

impl std::error::Error for ConsumeError {}

impl From<ClusterError> for ConsumeError {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}
