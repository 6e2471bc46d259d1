//! Asks the cluster for the facts that tell the causes of an error apart.

use std::time::Duration;

use client::{
    Cluster,
    cluster::{Clash, ClusterError},
};
use metadata::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use protocol::ErrorCode;

use crate::Error;

/// How long a failed operation waits for a response that only improves its hint.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// An error, and the state of the cluster as far as its hint depends on that.
#[derive(Debug)]
pub struct Diagnosis {
    pub(super) error: Error,
    /// Whether several brokers advertise one address, and that may be the cause.
    pub(super) has_duplicate_address: bool,
    pub(super) brokers_up: Option<usize>,
    /// The internal topic that the coordinator needs, if it does not exist.
    pub(super) missing_topic: Option<&'static str>,
}

impl From<Error> for Diagnosis {
    fn from(error: Error) -> Self {
        Self { error, has_duplicate_address: false, brokers_up: None, missing_topic: None }
    }
}

impl Diagnosis {
    /// Without a cluster or a response, the hint is more general.
    pub async fn new(error: Error, cluster: Option<&Cluster>) -> Self {
        let Some(cluster) = cluster else { return error.into() };
        let mut diagnosis = Self::with_clashes(error, &cluster.clashes());
        diagnosis.count_brokers(cluster).await;
        diagnosis
    }

    #[must_use]
    pub fn error(&self) -> &Error {
        &self.error
    }

    /// A retriable error persists if the requests for several brokers all reach the same one.
    pub(super) fn with_clashes(error: Error, clashes: &[Clash]) -> Self {
        let is_retriable = error.cluster_error().is_some_and(ClusterError::is_retriable)
            || error.code().is_some_and(ErrorCode::is_retriable);
        match clashes.first() {
            Some(clash) if is_retriable => Self { has_duplicate_address: true, ..error.prefixed(clash).into() },
            _ => error.into(),
        }
    }

    async fn count_brokers(&mut self, cluster: &Cluster) {
        let topic = match (self.error.cluster_error(), self.error.code()) {
            (Some(ClusterError::Coordinator { .. }), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE)) => {
                Some(CONSUMER_OFFSETS)
            }
            (Some(ClusterError::TransactionCoordinator { .. }), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE)) => {
                Some(TRANSACTION_STATE)
            }
            (_, Some(ErrorCode::INVALID_REPLICATION_FACTOR)) => None,
            _ => return,
        };
        let response = tokio::time::timeout(LOOKUP_TIMEOUT, cluster.metadata(Some(topic.as_slice()), false)).await;
        let Ok(Ok(metadata)) = response else { return };
        self.brokers_up = Some(metadata.brokers.len());
        let is_missing = metadata.topics.iter().any(|topic| topic.error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        self.missing_topic = topic.filter(|_| is_missing);
    }
}
