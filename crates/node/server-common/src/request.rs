//! The context of a request: who sent it, on which listener, and which APIs are served there.
//!
//! [`SERVED_APIS`] is the single list of APIs that Milena serves. ApiVersions advertises it.
//!
//! The telemetry APIs are advertised only if the node has an HTTP listener. Produce is advertised from version 0.
//!
//! Source: Kafka `RequestContext`, `ApiVersionManager`.

use std::{
    cell::RefCell,
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
    sync::{Arc, OnceLock},
};

use metadata::{
    Image,
    authorizer::{Operation, Resource},
    image::quotas::QuotaType,
};
use protocol::{
    api::{Api, ApiKey},
    types::{BrokerId, Monotonic, Str, Uuid},
};
use security::node_key::NodeIdentity;

use crate::{
    client_metrics::ClientInstance,
    client_quotas::{ClientQuotaManager, Meter, QuotaState},
    logging::{AuditContext, truncate},
    metadata_cache::MetadataCache,
    metrics::{ConnectionRegistration, SoftwareRegistration},
    response::{RequestInfo, ResponseBudget},
};

mod authorizer;
mod log_limit;
mod outdated_clients;
mod rejected_batches;
mod shared_flag;

pub use authorizer::{Authorizer, Permissions};
pub use log_limit::LogLimit;
pub use outdated_clients::OutdatedClients;
pub use rejected_batches::RejectedBatches;
pub use security::Principal;
pub use shared_flag::SharedFlag;

/// The client id of the schema registry in a node.
pub const REGISTRY_CLIENT_ID: &str = "milena-registry";

/// Whether a connection comes from a node of the cluster.
#[derive(Debug, Default)]
pub enum Origin {
    /// It has sent no request yet.
    #[default]
    Unknown,
    Client,
    /// It has presented the key of this incarnation, but has yet to authenticate, or to appear in the metadata.
    Claimed(Box<(NodeIdentity, Uuid)>),
    Node,
    /// A node has opened it for an HTTP client, whose principal and address it now has.
    Delegated,
}

/// The other end of a connection.
#[derive(Debug)]
pub struct Peer {
    pub principal: Arc<Principal>,
    /// The address that it connected from.
    pub address: SocketAddr,
    /// The name of the listener that it connected to.
    pub listener: Arc<str>,
    /// Whether that is a controller's listener.
    pub is_controller_listener: bool,
    host: OnceLock<Box<str>>,
    acl_names: OnceLock<Arc<authorizer::AclNames>>,
    /// The program at the other end, once it has said its name.
    pub software: OnceLock<Arc<SoftwareRegistration>>,
    /// Its place in the list of connections.
    pub registration: OnceLock<Arc<ConnectionRegistration>>,
    pub origin: Origin,
    pub quota_state: RefCell<QuotaState>,
    /// Who it is for the metrics that it pushes.
    pub client_instance: RefCell<Option<ClientInstance>>,
    /// Whether its last Fetch was that of a follower.
    pub is_follower: SharedFlag,
    /// Whether its current Produce must fail instead of waiting for a stalled disk, because request memory is short.
    pub fail_on_stalled_disk: bool,
    pub rejected_batches: RefCell<RejectedBatches>,
}

impl Peer {
    /// A client that has not logged in.
    #[must_use]
    pub fn new(address: SocketAddr, listener: Arc<str>, is_controller: bool) -> Self {
        Self {
            principal: Principal::anonymous(),
            address,
            listener,
            is_controller_listener: is_controller,
            host: OnceLock::new(),
            acl_names: OnceLock::new(),
            software: OnceLock::new(),
            registration: OnceLock::new(),
            origin: Origin::default(),
            quota_state: RefCell::default(),
            client_instance: RefCell::default(),
            is_follower: SharedFlag::default(),
            fail_on_stalled_disk: false,
            rejected_batches: RefCell::default(),
        }
    }

    /// The same client, as the principal that it has logged in with.
    #[must_use]
    pub fn with_principal(mut self, principal: Principal) -> Self {
        self.set_principal(principal);
        self
    }

    /// Notes who the client is.
    pub fn set_principal(&mut self, principal: Principal) {
        (self.principal, self.acl_names) = (Arc::new(principal), OnceLock::new());
        self.quota_state.get_mut().clear_meters();
        if let Some(connected) = self.registration.get() {
            connected.log_in(&self.principal, self.address.ip());
        }
    }

    /// From now on, ACLs, quotas and logs see this client instead of the node that opened the connection.
    pub fn act_for(&mut self, principal: Principal, host: IpAddr) {
        (self.address, self.host, self.origin) = (SocketAddr::new(host, 0), OnceLock::new(), Origin::Delegated);
        self.set_principal(principal);
    }

    /// Until when its last request mutes the connection.
    pub fn take_muted_until(&mut self) -> Monotonic {
        std::mem::take(&mut self.quota_state.get_mut().muted_until)
    }

    /// Whether it has proved that it is a node, and acts for itself.
    #[must_use]
    pub fn is_node(&self) -> bool {
        matches!(self.origin, Origin::Node)
    }

    /// Whether it acts for an HTTP client, or will once it has authenticated.
    pub fn is_delegated(&self) -> bool {
        match &self.origin {
            Origin::Claimed(claim) => claim.0.on_behalf_of.is_some(),
            origin => matches!(origin, Origin::Delegated),
        }
    }

    fn acl_names(&self) -> Arc<authorizer::AclNames> {
        Arc::clone(self.acl_names.get_or_init(|| Arc::new(authorizer::AclNames::of(self))))
    }

    /// The address as group records store it: a slash and the IP address. Formatted only once, because every group
    /// request needs it.
    #[must_use]
    pub fn host(&self) -> &str {
        self.host.get_or_init(|| format!("/{}", self.address.ip()).into())
    }
}

/// The header of a request, and where it came from.
#[derive(Debug)]
pub struct RequestContext<'a> {
    pub header: RequestInfo,
    /// The client's `client.id`.
    pub client_id: Option<Str<'a>>,
    pub peer: &'a Peer,
    /// Whether this node sent the request to itself.
    pub is_loopback: bool,
    /// The request as it was received, header and body.
    pub frame: &'a [u8],
    /// The Envelope around the request, if a broker forwards it for a client.
    pub envelope: Option<RequestInfo>,
    /// The memory that the response may still take.
    pub budget: ResponseBudget,
    /// What the sender may do; `None` for everything.
    pub permissions: Option<Permissions>,
}

impl RequestContext<'_> {
    #[must_use]
    pub fn version(&self) -> i16 {
        self.header.version
    }

    /// Whether the sender may do something. Logs a denial.
    #[must_use]
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permissions.as_ref().is_none_or(|permissions| permissions.authorize(operation, resource))
    }

    /// The same without a log line, where a no is no error.
    #[must_use]
    pub fn is_authorized(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permissions.as_ref().is_none_or(|permissions| permissions.is_authorized(operation, resource))
    }

    /// Whether a broker has sent this request to the controller in its own name, rather than for a client.
    #[must_use]
    pub fn is_from_broker(&self) -> bool {
        self.peer.is_controller_listener
            && self.envelope.is_none()
            && self.is_authorized(Operation::ClusterAction, Resource::CLUSTER)
    }

    /// Whether no quota counts for this request, because it begins a connection or comes from a node. As in
    /// Kafka, the APIs between nodes are exempt for any principal with ClusterAction.
    #[must_use]
    pub fn is_quota_exempt(&self) -> bool {
        let is_inter_node = match self.header.api.key {
            ApiKey::API_VERSIONS | ApiKey::SASL_HANDSHAKE | ApiKey::SASL_AUTHENTICATE => return true,
            _ if self.is_loopback => return true,
            ApiKey::FETCH if self.peer.is_controller_listener || self.peer.is_follower.get() => true,
            ApiKey::ADD_PARTITIONS_TO_TXN if self.version() >= 4 => true,
            ApiKey::OFFSET_FOR_LEADER_EPOCH if self.peer.is_follower.get() => true,
            ApiKey::WRITE_TXN_MARKERS => true,
            key if (ApiKey::INITIALIZE_SHARE_GROUP_STATE..=ApiKey::READ_SHARE_GROUP_STATE_SUMMARY).contains(&key) => {
                true
            }
            key if !is_served(key, false) => true,
            _ => self.peer.is_node(),
        };
        is_inter_node && self.is_authorized(Operation::ClusterAction, Resource::CLUSTER)
    }

    /// The sender, as the log names it beside a change.
    pub fn audit_context(&self) -> AuditContext {
        AuditContext {
            principal: (!self.is_loopback).then(|| Arc::clone(&self.peer.principal)),
            address: self.peer.address,
            client_id: self.client_id.as_ref().map(|id| truncate(&id.to_text())),
            api: self.header.api.key,
        }
    }

    /// The meter of the sender, if a quota of this type counts for its request.
    pub fn quota_meter(&self, quotas: &ClientQuotaManager, of: QuotaType, now: Monotonic) -> Option<Arc<Meter>> {
        if !quotas.has_any() || self.is_quota_exempt() {
            return None;
        }
        let client = (&*self.peer.principal.name, self.client_id.as_ref().map_or(&[][..], Str::as_bytes));
        quotas.meter(&mut self.peer.quota_state.borrow_mut(), of, client, now)
    }

    /// How many bytes a consumer's quota lets it fetch now: what is left, but at least its share of a second. `None`
    /// if it has yet to wait for a debt.
    pub fn fetch_bytes_max(&self, quotas: &ClientQuotaManager, max_bytes: i32, now: Monotonic) -> Option<i32> {
        let Some(meter) = self.quota_meter(quotas, QuotaType::Fetch, now) else { return Some(max_bytes) };
        let ((balance, limit), quota_state) = (meter.balance(now), &mut *self.peer.quota_state.borrow_mut());
        let paid_at = now.plus_ms((-balance / limit * 1000.0).min(i32::MAX.into()) as u64);
        quota_state.fetch_throttled_until =
            Some(quota_state.fetch_throttled_until.map_or(paid_at, |at| at.min(paid_at))).filter(|at| *at > now);
        // Each connection that uses the meter holds it, and so do the node and this function.
        let consumers = Arc::strong_count(&meter).saturating_sub(2).max(1);
        let bytes = balance.max(limit / consumers as f64).max(1.0);
        quota_state.fetch_throttled_until.is_none().then(|| max_bytes.min(bytes as i32))
    }

    /// The metadata for the response: those that the sender's permissions follow from.
    pub fn image(&self, metadata_cache: &MetadataCache) -> Arc<Image> {
        self.permissions.as_ref().map_or_else(|| metadata_cache.image(), |permissions| Arc::clone(permissions.image()))
    }

    /// The broker that sends this request, if `replica_id` names one: a follower, not a consumer.
    ///
    /// Every listener of a broker serves followers. A follower uses the one that its own `inter.broker.listener.name`
    /// names, and while that config is being changed, brokers differ (KIP-103).
    #[must_use]
    pub fn follower_id(&self, replica_id: BrokerId) -> Option<BrokerId> {
        Some(replica_id).filter(|id| *id >= BrokerId(0))
    }
}

/// Which listeners serve an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerType {
    /// The listeners for clients and brokers.
    Broker,
    /// The controller's, for other nodes.
    Controller,
    Both,
}

/// The APIs that a node serves and their listeners, sorted by key.
pub const SERVED_APIS: &[(ApiKey, ListenerType)] = &[
    (ApiKey::PRODUCE, ListenerType::Broker),
    (ApiKey::FETCH, ListenerType::Both),
    (ApiKey::LIST_OFFSETS, ListenerType::Broker),
    (ApiKey::METADATA, ListenerType::Broker),
    (ApiKey::OFFSET_COMMIT, ListenerType::Broker),
    (ApiKey::OFFSET_FETCH, ListenerType::Broker),
    (ApiKey::FIND_COORDINATOR, ListenerType::Broker),
    (ApiKey::JOIN_GROUP, ListenerType::Broker),
    (ApiKey::HEARTBEAT, ListenerType::Broker),
    (ApiKey::LEAVE_GROUP, ListenerType::Broker),
    (ApiKey::SYNC_GROUP, ListenerType::Broker),
    (ApiKey::DESCRIBE_GROUPS, ListenerType::Broker),
    (ApiKey::LIST_GROUPS, ListenerType::Broker),
    (ApiKey::SASL_HANDSHAKE, ListenerType::Both),
    (ApiKey::API_VERSIONS, ListenerType::Both),
    (ApiKey::CREATE_TOPICS, ListenerType::Both),
    (ApiKey::DELETE_TOPICS, ListenerType::Both),
    (ApiKey::DELETE_RECORDS, ListenerType::Broker),
    (ApiKey::INIT_PRODUCER_ID, ListenerType::Broker),
    (ApiKey::OFFSET_FOR_LEADER_EPOCH, ListenerType::Broker),
    (ApiKey::ADD_PARTITIONS_TO_TXN, ListenerType::Broker),
    (ApiKey::ADD_OFFSETS_TO_TXN, ListenerType::Broker),
    (ApiKey::END_TXN, ListenerType::Broker),
    (ApiKey::WRITE_TXN_MARKERS, ListenerType::Broker),
    (ApiKey::TXN_OFFSET_COMMIT, ListenerType::Broker),
    (ApiKey::DESCRIBE_ACLS, ListenerType::Both),
    (ApiKey::CREATE_ACLS, ListenerType::Both),
    (ApiKey::DELETE_ACLS, ListenerType::Both),
    (ApiKey::DESCRIBE_CONFIGS, ListenerType::Both),
    (ApiKey::ALTER_CONFIGS, ListenerType::Both),
    (ApiKey::ALTER_REPLICA_LOG_DIRS, ListenerType::Broker),
    (ApiKey::DESCRIBE_LOG_DIRS, ListenerType::Broker),
    (ApiKey::SASL_AUTHENTICATE, ListenerType::Both),
    (ApiKey::CREATE_PARTITIONS, ListenerType::Both),
    (ApiKey::CREATE_DELEGATION_TOKEN, ListenerType::Both),
    (ApiKey::RENEW_DELEGATION_TOKEN, ListenerType::Both),
    (ApiKey::EXPIRE_DELEGATION_TOKEN, ListenerType::Both),
    (ApiKey::DESCRIBE_DELEGATION_TOKEN, ListenerType::Both),
    (ApiKey::DELETE_GROUPS, ListenerType::Broker),
    (ApiKey::ELECT_LEADERS, ListenerType::Both),
    (ApiKey::INCREMENTAL_ALTER_CONFIGS, ListenerType::Both),
    (ApiKey::ALTER_PARTITION_REASSIGNMENTS, ListenerType::Both),
    (ApiKey::LIST_PARTITION_REASSIGNMENTS, ListenerType::Both),
    (ApiKey::OFFSET_DELETE, ListenerType::Broker),
    (ApiKey::DESCRIBE_CLIENT_QUOTAS, ListenerType::Broker),
    (ApiKey::ALTER_CLIENT_QUOTAS, ListenerType::Both),
    (ApiKey::DESCRIBE_USER_SCRAM_CREDENTIALS, ListenerType::Both),
    (ApiKey::ALTER_USER_SCRAM_CREDENTIALS, ListenerType::Both),
    (ApiKey::VOTE, ListenerType::Controller),
    (ApiKey::BEGIN_QUORUM_EPOCH, ListenerType::Controller),
    (ApiKey::END_QUORUM_EPOCH, ListenerType::Controller),
    (ApiKey::DESCRIBE_QUORUM, ListenerType::Both),
    (ApiKey::ALTER_PARTITION, ListenerType::Controller),
    (ApiKey::UPDATE_FEATURES, ListenerType::Both),
    (ApiKey::ENVELOPE, ListenerType::Controller),
    (ApiKey::FETCH_SNAPSHOT, ListenerType::Controller),
    (ApiKey::DESCRIBE_CLUSTER, ListenerType::Both),
    (ApiKey::DESCRIBE_PRODUCERS, ListenerType::Broker),
    (ApiKey::BROKER_REGISTRATION, ListenerType::Controller),
    (ApiKey::BROKER_HEARTBEAT, ListenerType::Controller),
    (ApiKey::UNREGISTER_BROKER, ListenerType::Both),
    (ApiKey::DESCRIBE_TRANSACTIONS, ListenerType::Broker),
    (ApiKey::LIST_TRANSACTIONS, ListenerType::Broker),
    (ApiKey::ALLOCATE_PRODUCER_IDS, ListenerType::Controller),
    (ApiKey::CONSUMER_GROUP_HEARTBEAT, ListenerType::Broker),
    (ApiKey::CONSUMER_GROUP_DESCRIBE, ListenerType::Broker),
    (ApiKey::CONTROLLER_REGISTRATION, ListenerType::Controller),
    (ApiKey::GET_TELEMETRY_SUBSCRIPTIONS, ListenerType::Broker),
    (ApiKey::PUSH_TELEMETRY, ListenerType::Broker),
    (ApiKey::ASSIGN_REPLICAS_TO_DIRS, ListenerType::Controller),
    (ApiKey::LIST_CONFIG_RESOURCES, ListenerType::Broker),
    (ApiKey::DESCRIBE_TOPIC_PARTITIONS, ListenerType::Broker),
    (ApiKey::SHARE_GROUP_HEARTBEAT, ListenerType::Broker),
    (ApiKey::SHARE_GROUP_DESCRIBE, ListenerType::Broker),
    (ApiKey::SHARE_FETCH, ListenerType::Broker),
    (ApiKey::SHARE_ACKNOWLEDGE, ListenerType::Broker),
    (ApiKey::ADD_RAFT_VOTER, ListenerType::Both),
    (ApiKey::REMOVE_RAFT_VOTER, ListenerType::Both),
    (ApiKey::UPDATE_RAFT_VOTER, ListenerType::Controller),
    (ApiKey::INITIALIZE_SHARE_GROUP_STATE, ListenerType::Broker),
    (ApiKey::READ_SHARE_GROUP_STATE, ListenerType::Broker),
    (ApiKey::WRITE_SHARE_GROUP_STATE, ListenerType::Broker),
    (ApiKey::DELETE_SHARE_GROUP_STATE, ListenerType::Broker),
    (ApiKey::READ_SHARE_GROUP_STATE_SUMMARY, ListenerType::Broker),
    (ApiKey::STREAMS_GROUP_HEARTBEAT, ListenerType::Broker),
    (ApiKey::STREAMS_GROUP_DESCRIBE, ListenerType::Broker),
    (ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS, ListenerType::Broker),
    (ApiKey::ALTER_SHARE_GROUP_OFFSETS, ListenerType::Broker),
    (ApiKey::DELETE_SHARE_GROUP_OFFSETS, ListenerType::Broker),
    (ApiKey::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, ListenerType::Broker),
    (ApiKey::UNREGISTER_CONTROLLER, ListenerType::Both),
];

/// Requests of clients to the active controller. Any broker forwards them.
pub const FORWARDED_APIS: &[ApiKey] = &[
    ApiKey::CREATE_ACLS,
    ApiKey::DELETE_ACLS,
    ApiKey::ALTER_CLIENT_QUOTAS,
    ApiKey::ALTER_USER_SCRAM_CREDENTIALS,
    ApiKey::CREATE_DELEGATION_TOKEN,
    ApiKey::RENEW_DELEGATION_TOKEN,
    ApiKey::EXPIRE_DELEGATION_TOKEN,
    ApiKey::CREATE_TOPICS,
    ApiKey::DELETE_TOPICS,
    ApiKey::ALTER_CONFIGS,
    ApiKey::CREATE_PARTITIONS,
    ApiKey::ELECT_LEADERS,
    ApiKey::INCREMENTAL_ALTER_CONFIGS,
    ApiKey::ALTER_PARTITION_REASSIGNMENTS,
    ApiKey::LIST_PARTITION_REASSIGNMENTS,
    ApiKey::DESCRIBE_QUORUM,
    ApiKey::UPDATE_FEATURES,
    ApiKey::UNREGISTER_BROKER,
    ApiKey::ADD_RAFT_VOTER,
    ApiKey::REMOVE_RAFT_VOTER,
    ApiKey::UNREGISTER_CONTROLLER,
];

/// The versions of an API that a node serves. `with_unstable` adds the only unstable one: InitProducerId 6, with
/// two-phase commit (KIP-939).
#[must_use]
pub fn served_versions(api: &Api, with_unstable: bool) -> RangeInclusive<i16> {
    let has_more = with_unstable && api.key == ApiKey::INIT_PRODUCER_ID;
    api.min..=api.max + i16::from(has_more)
}

/// Whether a listener serves an API.
#[must_use]
pub fn is_served(key: ApiKey, is_controller: bool) -> bool {
    let at = SERVED_APIS.binary_search_by_key(&key, |(served, _)| *served);
    at.is_ok_and(|i| match SERVED_APIS[i].1 {
        ListenerType::Broker => !is_controller,
        ListenerType::Controller => is_controller,
        ListenerType::Both => true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_that_is_served_is_known_and_listed_once() {
        assert!(SERVED_APIS.windows(2).all(|pair| pair[0].0 < pair[1].0), "ascending, so that it can be searched");
        assert!(SERVED_APIS.iter().all(|(key, _)| Api::of(*key).is_some()));
        let is_served = |key: &ApiKey| SERVED_APIS.contains(&(*key, ListenerType::Both));
        assert!(FORWARDED_APIS.iter().all(is_served), "brokers and controllers serve it");
    }
}
