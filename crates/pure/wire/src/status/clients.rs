//! Who uses a broker, and where the controllers listen.

use crate::types::BrokerId;

/// The connections of one client to a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConnections {
    pub count: u64,
    pub principal: String,
    pub host: String,
    pub listener: String,
    /// This and the next two are `None` if the client has not sent them.
    pub client_id: Option<String>,
    pub software_name: Option<String>,
    pub software_version: Option<String>,
}

/// What the clients that share a quota have used of it in the last minute.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaUsage {
    /// As in DescribeClientQuotas, such as `producer_byte_rate`.
    pub key: String,
    pub limit: f64,
    pub rate: f64,
    /// The fraction of the time for which they were throttled.
    pub throttled: f64,
    /// Whether they were throttled in the last few seconds.
    pub is_throttled_now: Option<bool>,
    /// Who they are, as far as the quota distinguishes them.
    pub client: Vec<QuotaEntityPart>,
    /// The entity for which the quota is configured.
    pub entity: Vec<QuotaEntityPart>,
}

/// One component of a quota entity, as in DescribeClientQuotas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaEntityPart {
    /// `user`, `client-id` or `ip`.
    pub entity_type: String,
    /// `None` for the default entity.
    pub name: Option<String>,
}

/// A listener of a registered controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerEndpoint {
    pub node_id: BrokerId,
    pub listener: String,
    pub host: String,
    pub port: u16,
}
