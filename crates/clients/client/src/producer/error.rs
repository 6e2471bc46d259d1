//! Why records were not written.

use std::{fmt, time::Duration};

use protocol::{ErrorCode, types::TopicPartition};

use crate::{admin::Refusal, cluster::ClusterError};

/// Why records were not written, or may not have been written.
#[derive(Clone, Debug)]
pub enum ProduceError {
    /// The leader cannot be found or reached, or does not respond.
    Cluster(ClusterError),
    /// The leader refused the batch.
    Refused {
        /// The partition.
        partition: TopicPartition,
        /// The error.
        code: ErrorCode,
        /// The broker's message.
        message: Option<String>,
    },
    /// The response lacks the batch.
    Unanswered {
        /// The partition.
        partition: TopicPartition,
    },
    /// With acks=0, the leader has closed the connection. That is also how it refuses a batch.
    Unconfirmed {
        /// The leader.
        leader: protocol::types::BrokerId,
    },
    /// With acks=0, the leader is silent. That is also how it makes a client wait for its quota.
    Held {
        /// The leader.
        leader: protocol::types::BrokerId,
        /// How long we waited.
        after: Duration,
    },
    /// The topic does not exist, and a rule keeps the cluster from creating it.
    NotCreated {
        /// The name.
        topic: String,
        /// What the controller says.
        refusal: Refusal,
    },
    /// The topic that has taken the earlier records is gone, and another has its name.
    Recreated {
        /// The name.
        topic: String,
    },
    /// There is no producer id.
    NoProducerId {
        /// The error.
        code: ErrorCode,
    },
    /// A newer producer with the same transactional id has taken over, or the transaction took longer than its timeout.
    /// Either way, the coordinator has aborted it.
    Fenced {
        /// The transactional id.
        transactional_id: String,
    },
    /// The coordinator refused a request of the transaction.
    Transaction {
        /// The transactional id.
        transactional_id: String,
        /// The request: `begin`, `commit`, ….
        what: &'static str,
        /// The error.
        code: ErrorCode,
    },
    /// An idempotent producer needs [`Acks::All`](super::Acks::All).
    IdempotenceNeedsAcksAll,
}

impl ProduceError {
    /// Whether a broker has said that there is no such topic.
    #[must_use]
    pub fn is_unknown_topic(&self) -> bool {
        let (Self::Refused { code, .. } | Self::Cluster(ClusterError::Topic { code, .. })) = self else { return false };
        [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::UNKNOWN_TOPIC_ID].contains(code)
    }

    /// Whether a retry may succeed.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            // A producer has reached the cluster before, so its only broker may be restarting.
            Self::Cluster(ClusterError::Unreachable { tried }) => tried.iter().all(|error| error.is_retriable()),
            Self::Cluster(error) => error.is_retriable(),
            Self::Refused { code, .. } | Self::NoProducerId { code } | Self::Transaction { code, .. } => {
                code.is_retriable()
            }
            Self::Unanswered { .. }
            | Self::Unconfirmed { .. }
            | Self::Held { .. }
            | Self::NotCreated { .. }
            | Self::Recreated { .. }
            | Self::Fenced { .. }
            | Self::IdempotenceNeedsAcksAll => false,
        }
    }
}

impl fmt::Display for ProduceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(error) => error.fmt(f),
            Self::Refused { partition, code, message } => {
                let message = message.as_deref().filter(|m| !m.is_empty()).unwrap_or(code.message());
                match *code {
                    // The leader gives these answers after it has appended the batch.
                    ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND => {
                        write!(
                            f,
                            "{partition} did not acknowledge the records, but may have written them: {message} ({code})"
                        )
                    }
                    _ => write!(f, "{partition} rejected the records: {message} ({code})"),
                }
            }
            Self::Unanswered { partition } => write!(f, "the response to Produce does not contain {partition}"),
            Self::Unconfirmed { leader } => write!(
                f,
                "broker {leader} rejected records or went down. With acks=0, brokers do not report errors; try acks=1"
            ),
            Self::Held { leader, after } => write!(
                f,
                "broker {leader} did not respond for {after:?}, but may have written the records. With acks=0, \
                 brokers cannot report throttling; try acks=all"
            ),
            Self::NotCreated { topic, refusal } => {
                write!(f, "topic '{topic}' does not exist and was not auto-created: {refusal}")
            }
            Self::Recreated { topic } => {
                write!(f, "topic {topic} was deleted and recreated, so the records produced so far are lost")
            }
            Self::NoProducerId { code } => write!(f, "cannot get a producer ID: {} ({code})", code.message()),
            Self::Fenced { transactional_id } => {
                write!(
                    f,
                    "another producer took over transactional ID '{transactional_id}', or the transaction timed out"
                )
            }
            Self::Transaction { transactional_id, what, code } => {
                write!(f, "cannot {what} the transaction of '{transactional_id}': {} ({code})", code.message())
            }
            Self::IdempotenceNeedsAcksAll => f.write_str("an idempotent producer requires acks=all"),
        }
    }
}

impl std::error::Error for ProduceError {}

impl From<ClusterError> for ProduceError {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}
