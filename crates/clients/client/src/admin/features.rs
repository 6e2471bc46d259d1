//! The levels of features (KIP-584).

use protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use super::{Admin, AdminError, CHANGE_TIMEOUT_MS, Refusal};
use crate::{
    Connection,
    cluster::{ClusterError, Node},
    connection::Feature,
};

/// The upgrade types. The third one, which may lose metadata, is refused by every broker so far.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

impl Admin {
    /// The features as a broker knows them now. Brokers name them at the start of a connection, so this opens one.
    ///
    /// # Errors
    /// There was no response.
    pub async fn features(&self) -> Result<Vec<Feature>, AdminError> {
        let known = self.cluster.connection(Node::Any).await?;
        let connection = Connection::connect(known.address(), &self.cluster.options().connect).await;
        let connection = connection.map_err(|error| ClusterError::Unreachable { tried: vec![error] })?;
        Ok(connection.versions().features().to_vec())
    }

    /// Raises or lowers the levels of features, or only checks whether that is possible.
    ///
    /// # Errors
    /// There was no response, or a level was refused. Apache Kafka before 4.0 may have set the others.
    pub async fn update_features(
        &self,
        levels: &[(&str, i16)],
        is_downgrade: bool,
        validate_only: bool,
    ) -> Result<(), AdminError> {
        let updates = levels.iter().map(|&(name, level)| FeatureUpdateKey {
            feature: name.into(),
            max_version_level: level,
            allow_downgrade: false,
            upgrade_type: if is_downgrade { SAFE_DOWNGRADE } else { UPGRADE },
        });
        let request =
            UpdateFeaturesRequest { timeout_ms: CHANGE_TIMEOUT_MS, feature_updates: updates.collect(), validate_only };
        let connection = self.cluster.connection(Node::Controller).await?;
        let answer = connection.change(&request, validate_only).await.map_err(ClusterError::from)?;
        let response = answer.read::<UpdateFeaturesRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let mut results = response.results.iter();
        Ok(results.try_for_each(|result| Refusal::check(result.error_code, result.error_message.as_ref()))?)
    }
}
