//! Why a request to a cluster failed.

use std::fmt;

use protocol::{
    ErrorCode,
    types::{BrokerId, TopicPartition},
};

use crate::connection::{CallError, ConnectError};

/// Why a cluster or its metadata is not available.
#[derive(Clone, Debug)]
pub enum ClusterError {
    /// None of the bootstrap servers can be reached.
    Unreachable {
        /// The error for each of them.
        tried: Vec<ConnectError>,
    },
    /// A broker cannot be reached at its advertised address.
    Broker {
        /// The broker.
        id: BrokerId,
        /// The error.
        error: ConnectError,
    },
    /// The cluster has no such broker, or it is down.
    UnknownBroker {
        /// The broker.
        id: BrokerId,
    },
    /// The topic cannot be used.
    Topic {
        /// Its name.
        topic: String,
        /// The error.
        code: ErrorCode,
    },
    /// The topic has no such partition.
    UnknownPartition {
        /// The partition.
        partition: TopicPartition,
        /// The number of partitions.
        count: usize,
    },
    /// The partition has no leader.
    NoLeader {
        /// The partition.
        partition: TopicPartition,
        /// The error of the partition.
        code: ErrorCode,
    },
    /// The coordinator of the group is not available.
    Coordinator {
        /// The group.
        group: String,
        /// The error.
        code: ErrorCode,
    },
    /// The coordinator of the transactional id is not available.
    TransactionCoordinator {
        /// The transactional id.
        transactional_id: String,
        /// The error.
        code: ErrorCode,
    },
    /// A request failed.
    Call(CallError),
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

impl fmt::Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable { tried } => {
                let all: Vec<String> = tried.iter().map(ToString::to_string).collect();
                f.write_str(&all.join("; "))
            }
            Self::Broker { id, error } => {
                write!(f, "broker {id} advertises {}, but is unreachable at that address: {error}", error.address())
            }
            Self::UnknownBroker { id } => write!(f, "broker {id} is down or is not part of the cluster"),
            Self::Topic { topic, code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION } => {
                write!(f, "topic '{topic}' does not exist")
            }
            Self::Topic { topic, code } => write!(f, "topic '{topic}': {} ({code})", code.message()),
            Self::UnknownPartition { partition: TopicPartition { topic, partition }, count } => {
                let s = if *count == 1 { "" } else { "s" };
                write!(f, "topic '{topic}' has {count} partition{s}, so partition {partition} does not exist")
            }
            Self::NoLeader { partition, code } => write!(f, "partition {partition} has no leader ({code})"),
            Self::Coordinator { group, code: code @ ErrorCode::GROUP_AUTHORIZATION_FAILED } => {
                write!(f, "this user is not authorized for group '{group}' ({code})")
            }
            Self::TransactionCoordinator {
                transactional_id,
                code: code @ ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            } => {
                write!(f, "this user is not authorized for transactional ID '{transactional_id}' ({code})")
            }
            Self::Coordinator { group, code: code @ ErrorCode::COORDINATOR_NOT_AVAILABLE } => {
                write!(f, "the coordinator of group '{group}' is not available ({code})")
            }
            Self::TransactionCoordinator {
                transactional_id: id,
                code: code @ ErrorCode::COORDINATOR_NOT_AVAILABLE,
            } => {
                write!(f, "the coordinator of transactional ID '{id}' is not available ({code})")
            }
            Self::Coordinator { group, code } => {
                write!(f, "the coordinator of group '{group}' is not available: {} ({code})", code.message())
            }
            Self::TransactionCoordinator { transactional_id, code } => {
                let message = code.message();
                write!(
                    f,
                    "the coordinator of transactional ID '{transactional_id}' is not available: {message} ({code})"
                )
            }
            Self::Call(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ClusterError {}

impl From<CallError> for ClusterError {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}
