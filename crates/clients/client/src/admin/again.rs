//! Repeats requests while a node dies or another one takes over.

use protocol::ErrorCode;

use super::{Admin, AdminError};
use crate::cluster::ClusterError;

impl AdminError {
    /// Whether the request went to a broker that has died, or that does not answer.
    #[must_use]
    pub fn is_of_lost_broker(&self) -> bool {
        match self {
            Self::Cluster(
                error @ (ClusterError::Broker { .. } | ClusterError::UnknownBroker { .. } | ClusterError::Call(_)),
            ) => error.is_retriable(),
            _ => false,
        }
    }
}

impl Admin {
    /// Repeats `ask` while its error may pass, for as long as the settings allow. It has to be harmless if a request is
    /// carried out twice.
    ///
    /// # Errors
    /// The last one of `ask`.
    pub async fn repeating<T>(&self, ask: impl AsyncFn() -> Result<T, AdminError>) -> Result<T, AdminError> {
        let mut retry = self.cluster.retry();
        loop {
            let error = match ask().await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let may_pass = match &error {
                AdminError::Cluster(error) => error.is_retriable(),
                AdminError::Refused(refusal) => {
                    refusal.code.is_retriable() && refusal.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                }
            };
            if !may_pass || !retry.again().await {
                return Err(error);
            }
            // This renews the list of brokers. If it fails, the next attempt says why.
            _ = self.cluster.metadata(Some(&[]), false).await;
        }
    }
}
