//! The quotas of clients.

use protocol::messages::{
    alter_client_quotas::{AlterClientQuotasRequest, OpData, RequestEntityData, RequestEntryData},
    describe_client_quotas::DescribeClientQuotasRequest,
};

use super::{Admin, AdminError, Refusal, topics::unmentioned};
use crate::cluster::{Attempt, ClusterError, Node, owned};

/// The quotas of an entity.
#[derive(Clone, Debug, PartialEq)]
pub struct EntityQuotas {
    /// The type and the name of each part. `None` is the default.
    pub entity: Vec<(String, Option<String>)>,
    /// By key, such as `producer_byte_rate`.
    pub values: Vec<(String, f64)>,
}

impl Admin {
    /// All quotas.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn quotas(&self) -> Result<Vec<EntityQuotas>, AdminError> {
        let request = DescribeClientQuotasRequest { components: Vec::new(), strict: false };
        let answer = self.cluster.call(Node::Any, &request).await?;
        let response = answer.read::<DescribeClientQuotasRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let entries = response.entries.iter().flatten().map(|entry| EntityQuotas {
            entity: entry
                .entity
                .iter()
                .map(|it| (owned(&it.entity_type), it.entity_name.as_ref().map(owned)))
                .collect(),
            values: entry.values.iter().map(|it| (owned(&it.key), it.value)).collect(),
        });
        Ok(entries.collect())
    }

    /// Sets quotas of an entity, and removes those without a value.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn alter_quotas(
        &self,
        entity: &[(&str, Option<&str>)],
        values: &[(&str, Option<f64>)],
    ) -> Result<(), AdminError> {
        let entity = entity
            .iter()
            .map(|&(of, name)| RequestEntityData { entity_type: of.into(), entity_name: name.map(Into::into) });
        let ops = values.iter().map(|&(key, value)| OpData {
            key: key.into(),
            value: value.unwrap_or(0.0),
            remove: value.is_none(),
        });
        let entries = vec![RequestEntryData { entity: entity.collect(), ops: ops.collect() }];
        let request = AlterClientQuotasRequest { entries, validate_only: false };
        let result = self.cluster.retrying(Node::Controller, async |connection| {
            let answer = connection.call(&request).await?;
            let response = answer.read::<AlterClientQuotasRequest<'_>>()?;
            let result = response.entries.first();
            let checked =
                result.map_or(Err(unmentioned()), |of| Refusal::check(of.error_code, of.error_message.as_ref()));
            Ok(Attempt::of(checked, result.map(|result| result.error_code)))
        });
        Ok(result.await??)
    }
}
