//! Why a request to a cluster failed.

use std::fmt;

use protocol::{
    ErrorCode,
    types::{BrokerId, TopicPartition},
};

use crate::connection::{CallError, ConnectError};

/// Why a cluster or its metadata is not available.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClusterError {
    /// None of the bootstrap servers can be reached.
    #[error("{}", .tried.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Unreachable {
        /// The error for each of them.
        tried: Vec<ConnectError>,
    },
    /// A broker cannot be reached at its advertised address.
    #[error("broker {id} advertises {}, but is unreachable at that address: {error}", .error.address())]
    Broker {
        /// The broker.
        id: BrokerId,
        /// The error.
        error: ConnectError,
    },
    /// The cluster has no such broker, or it is down.
    #[error("broker {id} is down or is not part of the cluster")]
    UnknownBroker {
        /// The broker.
        id: BrokerId,
    },
    /// The topic cannot be used.
    #[error(fmt = fmt_topic)]
    Topic {
        /// Its name.
        topic: String,
        /// The error.
        code: ErrorCode,
    },
    /// The topic has no such partition.
    #[error(
        "topic '{}' has {count} partition{}, so partition {} does not exist",
        .partition.topic, if *.count == 1 { "" } else { "s" }, .partition.partition
    )]
    UnknownPartition {
        /// The partition.
        partition: TopicPartition,
        /// The number of partitions.
        count: usize,
    },
    /// The partition has no leader.
    #[error("partition {partition} has no leader ({code})")]
    NoLeader {
        /// The partition.
        partition: TopicPartition,
        /// The error of the partition.
        code: ErrorCode,
    },
    /// The coordinator of the group is not available.
    #[error("{}", no_coordinator("group", .group, *.code, ErrorCode::GROUP_AUTHORIZATION_FAILED))]
    Coordinator {
        /// The group.
        group: String,
        /// The error.
        code: ErrorCode,
    },
    /// The coordinator of the transactional id is not available.
    #[error(
        "{}",
        no_coordinator(
            "transactional ID", .transactional_id, *.code, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        )
    )]
    TransactionCoordinator {
        /// The transactional id.
        transactional_id: String,
        /// The error.
        code: ErrorCode,
    },
    /// A request failed.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl ClusterError {
    /// Whether a retry may succeed.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::UnknownPartition { .. } => false,
            Self::Broker { error, .. } => error.is_retriable(),
            Self::UnknownBroker { .. } | Self::NoLeader { .. } => true,
            Self::Topic { code, .. } | Self::Coordinator { code, .. } | Self::TransactionCoordinator { code, .. } => {
                code.is_retriable()
            }
            Self::Call(error) => error.is_retriable(),
        }
    }
}

fn fmt_topic(topic: &str, code: &ErrorCode, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match *code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => write!(f, "topic '{topic}' does not exist"),
        _ => write!(f, "topic '{topic}': {} ({code})", code.message()),
    }
}

/// Explains a failed coordinator lookup. `denied` is the authorization error for this `kind` of key.
fn no_coordinator(kind: &str, key: &str, code: ErrorCode, denied: ErrorCode) -> String {
    match code {
        _ if code == denied => format!("this user is not authorized for {kind} '{key}' ({code})"),
        ErrorCode::COORDINATOR_NOT_AVAILABLE => format!("the coordinator of {kind} '{key}' is not available ({code})"),
        _ => format!("the coordinator of {kind} '{key}' is not available: {} ({code})", code.message()),
    }
}
