//! The status of a Milena node.

use protocol::{
    api::ApiKey,
    messages::describe_configs::DescribeConfigsRequest,
    status::{Sections, StatusReport},
    types::BrokerId,
};

use super::{Admin, AdminError, Refusal, topics::unmentioned};
use crate::{
    Connection,
    cluster::{ClusterError, Node},
    connection::CallError,
};

impl Admin {
    /// The given sections of a broker's status. Those that it does not support are `None`: all, for Apache Kafka.
    ///
    /// # Errors
    /// There was no response, or the request was rejected. It requires `DescribeConfigs` on the cluster.
    pub async fn node_status(&self, broker: BrokerId, sections: Sections) -> Result<StatusReport, AdminError> {
        self.cluster.connection(Node::Broker(broker)).await?.node_status(broker, sections).await
    }
}

impl Connection {
    /// Like [`Admin::node_status`], for the broker at the other end. That one may be fenced.
    ///
    /// # Errors
    /// The same.
    pub async fn node_status(&self, broker: BrokerId, sections: Sections) -> Result<StatusReport, AdminError> {
        let answer = self.call(&StatusReport::request(broker, sections)).await.map_err(ClusterError::from)?;
        let response = answer.read::<DescribeConfigsRequest<'_>>().map_err(ClusterError::from)?;
        let result = response.results.first().ok_or_else(unmentioned)?;
        Refusal::check(result.error_code, result.error_message.as_ref())?;
        let malformed = |error| ClusterError::from(CallError::Decode { api: ApiKey::DESCRIBE_CONFIGS, error });
        Ok(StatusReport::from_result(broker, sections, result).map_err(malformed)?)
    }
}
