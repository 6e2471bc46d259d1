//! Why records were not written.

use std::time::Duration;

use protocol::{ErrorCode, types::TopicPartition};

use crate::{admin::Refusal, cluster::ClusterError};

/// Why records were not written, or may not have been written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProduceError {
    /// The leader cannot be found or reached, or does not respond.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The leader refused the batch.
    #[error("{partition} {}", describe_rejection(*.code, .message.as_deref()))]
    Refused {
        /// The partition.
        partition: TopicPartition,
        /// The error.
        code: ErrorCode,
        /// The broker's message.
        message: Option<String>,
    },
    /// The response lacks the batch.
    #[error("the response to Produce does not contain {partition}")]
    Unanswered {
        /// The partition.
        partition: TopicPartition,
    },
    /// With acks=0, the leader has closed the connection. That is also how it refuses a batch.
    #[error("broker {leader} rejected records or went down. With acks=0, brokers do not report errors; try acks=1")]
    Unconfirmed {
        /// The leader.
        leader: protocol::types::BrokerId,
    },
    /// With acks=0, the leader is silent. That is also how it makes a client wait for its quota.
    #[error(
        "broker {leader} did not respond for {after:?}, but may have written the records. With acks=0, brokers \
         cannot report throttling; try acks=all"
    )]
    Held {
        /// The leader.
        leader: protocol::types::BrokerId,
        /// How long we waited.
        after: Duration,
    },
    /// The topic does not exist, and a rule keeps the cluster from creating it.
    #[error("topic '{topic}' does not exist and was not auto-created: {refusal}")]
    NotCreated {
        /// The name.
        topic: String,
        /// What the controller says.
        refusal: Refusal,
    },
    /// The topic that has taken the earlier records is gone, and another has its name.
    #[error("topic {topic} was deleted and recreated, so the records produced so far are lost")]
    Recreated {
        /// The name.
        topic: String,
    },
    /// There is no producer id.
    #[error("cannot get a producer ID: {} ({code})", .code.message())]
    NoProducerId {
        /// The error.
        code: ErrorCode,
    },
    /// A newer producer with the same transactional id has taken over, or the transaction took longer than its timeout.
    /// Either way, the coordinator has aborted it.
    #[error("another producer took over transactional ID '{transactional_id}', or the transaction timed out")]
    Fenced {
        /// The transactional id.
        transactional_id: String,
    },
    /// The coordinator refused a request of the transaction.
    #[error("cannot {what} the transaction of '{transactional_id}': {} ({code})", .code.message())]
    Transaction {
        /// The transactional id.
        transactional_id: String,
        /// The request: `begin`, `commit`, ….
        what: &'static str,
        /// The error.
        code: ErrorCode,
    },
    /// An idempotent producer needs [`Acks::All`](super::Acks::All).
    #[error("an idempotent producer requires acks=all")]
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

fn describe_rejection(code: ErrorCode, message: Option<&str>) -> String {
    let message = message.filter(|message| !message.is_empty()).unwrap_or(code.message());
    match code {
        // The leader returns these errors after it has appended the batch.
        ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND => {
            format!("did not acknowledge the records, but may have written them: {message} ({code})")
        }
        _ => format!("rejected the records: {message} ({code})"),
    }
}
