//! The context of a request: who sent it, on which listener, and which APIs are served there.
//!
//! [`SERVED`] is the single list of APIs that Milena serves. ApiVersions advertises it.
//!
//! The telemetry APIs are advertised only if the node has an HTTP listener. Produce is advertised from version 0.
//!
//! Source: Kafka `RequestContext`, `ApiVersionManager`.

use std::{
    cell::{Cell, RefCell},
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
    answer::{Addressed, Room},
    logging::{Asker, cut},
    metrics::{Connected, Named},
    published::Published,
    quotas::{Meter, Quotas, Tenant},
    telemetry::Instance,
};

mod authorizer;
mod log_limit;
mod outdated;

pub use authorizer::{Authorizer, Rights};
pub use log_limit::LogLimit;
pub use outdated::Outdated;
pub use security::Principal;

/// The client id of the schema registry in a node.
pub const REGISTRY: &str = "milena-registry";

/// Whether a connection comes from a node of the cluster.
#[derive(Debug, Default)]
pub(crate) enum Origin {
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
    pub is_controller: bool,
    host: OnceLock<Box<str>>,
    names: OnceLock<Arc<authorizer::Names>>,
    /// The program at the other end, once it has said its name.
    pub software: OnceLock<Arc<Named>>,
    /// Its place in the list of connections.
    pub(crate) connected: OnceLock<Arc<Connected>>,
    pub(crate) origin: Origin,
    pub(crate) tenant: RefCell<Tenant>,
    /// Who it is for the metrics that it pushes.
    pub(crate) instance: RefCell<Option<Instance>>,
    /// Whether its last Fetch was that of a follower.
    pub is_follower: Cell<bool>,
    /// Whether its current Produce must fail instead of waiting for a stalled disk, because request memory is short.
    pub avoids_stalled_disks: bool,
}

impl Peer {
    /// A client that has not logged in.
    #[must_use]
    pub fn new(address: SocketAddr, listener: Arc<str>, is_controller: bool) -> Self {
        Self {
            principal: Principal::anonymous(),
            address,
            listener,
            is_controller,
            host: OnceLock::new(),
            names: OnceLock::new(),
            software: OnceLock::new(),
            connected: OnceLock::new(),
            origin: Origin::default(),
            tenant: RefCell::default(),
            instance: RefCell::default(),
            is_follower: Cell::default(),
            avoids_stalled_disks: false,
        }
    }

    /// The same client, as the principal that it has logged in with.
    #[must_use]
    pub fn with(mut self, principal: Principal) -> Self {
        self.log_in(principal);
        self
    }

    /// Notes who the client is.
    pub(crate) fn log_in(&mut self, principal: Principal) {
        (self.principal, self.names) = (Arc::new(principal), OnceLock::new());
        self.tenant.get_mut().log_in();
        if let Some(connected) = self.connected.get() {
            connected.log_in(&self.principal, self.address.ip());
        }
    }

    /// From now on, ACLs, quotas and logs see this client instead of the node that opened the connection.
    pub(crate) fn act_for(&mut self, principal: Principal, host: IpAddr) {
        (self.address, self.host, self.origin) = (SocketAddr::new(host, 0), OnceLock::new(), Origin::Delegated);
        self.log_in(principal);
    }

    /// Until when its last request [mutes](crate::pipeline::Pipeline::mute) the connection.
    pub fn take_mute(&mut self) -> Monotonic {
        std::mem::take(&mut self.tenant.get_mut().muted_until)
    }

    /// Whether it has proved that it is a node, and acts for itself.
    #[must_use]
    pub fn is_node(&self) -> bool {
        matches!(self.origin, Origin::Node)
    }

    /// Whether it acts for an HTTP client, or will once it has authenticated.
    pub(crate) fn is_delegated(&self) -> bool {
        match &self.origin {
            Origin::Claimed(claim) => claim.0.on_behalf_of.is_some(),
            origin => matches!(origin, Origin::Delegated),
        }
    }

    fn names(&self) -> Arc<authorizer::Names> {
        Arc::clone(self.names.get_or_init(|| Arc::new(authorizer::Names::of(self))))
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
pub struct Context<'a> {
    pub to: Addressed,
    /// The client's `client.id`.
    pub client_id: Option<Str<'a>>,
    pub peer: &'a Peer,
    /// Whether this node sent the request to itself.
    pub is_own: bool,
    /// The request as it was received, header and body.
    pub frame: &'a [u8],
    /// The Envelope around the request, if a broker forwards it for a client.
    pub envelope: Option<Addressed>,
    /// The memory that the answer may still take.
    pub room: Room,
    /// What the sender may do; `None` for everything.
    pub rights: Option<Rights>,
}

impl Context<'_> {
    #[must_use]
    pub fn version(&self) -> i16 {
        self.to.version
    }

    /// Whether the sender may do something. Logs a denial.
    #[must_use]
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.may(operation, resource))
    }

    /// The same without a log line, where a no is no error.
    #[must_use]
    pub fn sees(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.sees(operation, resource))
    }

    /// Whether a broker has sent this request to the controller in its own name, rather than for a client.
    #[must_use]
    pub fn is_from_broker(&self) -> bool {
        self.peer.is_controller && self.envelope.is_none() && self.sees(Operation::ClusterAction, Resource::CLUSTER)
    }

    /// Whether no quota counts for this request, because it begins a connection or comes from a node. As in
    /// Kafka, the APIs between nodes are exempt for any principal with ClusterAction.
    #[must_use]
    pub fn is_free(&self) -> bool {
        let is_of_node = match self.to.api.key {
            ApiKey::API_VERSIONS | ApiKey::SASL_HANDSHAKE | ApiKey::SASL_AUTHENTICATE => return true,
            _ if self.is_own => return true,
            ApiKey::FETCH if self.peer.is_controller || self.peer.is_follower.get() => true,
            ApiKey::ADD_PARTITIONS_TO_TXN if self.version() >= 4 => true,
            ApiKey::OFFSET_FOR_LEADER_EPOCH if self.peer.is_follower.get() => true,
            ApiKey::WRITE_TXN_MARKERS => true,
            key if (ApiKey::INITIALIZE_SHARE_GROUP_STATE..=ApiKey::READ_SHARE_GROUP_STATE_SUMMARY).contains(&key) => {
                true
            }
            key if !is_served(key, false) => true,
            _ => self.peer.is_node(),
        };
        is_of_node && self.sees(Operation::ClusterAction, Resource::CLUSTER)
    }

    /// The sender, as the log names it beside a change.
    pub(crate) fn asker(&self) -> Asker {
        Asker {
            principal: (!self.is_own).then(|| Arc::clone(&self.peer.principal)),
            address: self.peer.address,
            client_id: self.client_id.as_ref().map(|id| cut(&id.to_text())),
            api: self.to.api.key,
        }
    }

    /// The meter of the sender, if a quota of this type counts for its request.
    pub(crate) fn meter(&self, quotas: &Quotas, of: QuotaType, now: Monotonic) -> Option<Arc<Meter>> {
        if !quotas.are_set() || self.is_free() {
            return None;
        }
        let client = (&*self.peer.principal.name, self.client_id.as_ref().map_or(&[][..], Str::as_bytes));
        quotas.meter(&mut self.peer.tenant.borrow_mut(), of, client, now)
    }

    /// How many bytes a consumer's quota lets it fetch now: what is left, but at least its share of a second. `None`
    /// if it has yet to wait for a debt.
    pub(crate) fn fetch_bytes_max(&self, quotas: &Quotas, most: i32, now: Monotonic) -> Option<i32> {
        let Some(meter) = self.meter(quotas, QuotaType::Fetch, now) else { return Some(most) };
        let ((balance, limit), tenant) = (meter.balance(now), &mut *self.peer.tenant.borrow_mut());
        let paid_at = now.plus_ms((-balance / limit * 1000.0).min(i32::MAX.into()) as u64);
        tenant.turn_at = Some(tenant.turn_at.map_or(paid_at, |at| at.min(paid_at))).filter(|at| *at > now);
        // Each connection that uses the meter holds it, and so do the node and this function.
        let consumers = Arc::strong_count(&meter).saturating_sub(2).max(1);
        let bytes = balance.max(limit / consumers as f64).max(1.0);
        tenant.turn_at.is_none().then(|| most.min(bytes as i32))
    }

    /// The metadata to answer from: those that the sender's rights follow from.
    pub(crate) fn image(&self, published: &Published) -> Arc<Image> {
        self.rights.as_ref().map_or_else(|| published.image(), |rights| Arc::clone(rights.image()))
    }

    /// The broker that sends this request, if `replica_id` names one: a follower, not a consumer.
    ///
    /// Every listener of a broker serves followers. A follower uses the one that its own `inter.broker.listener.name`
    /// names, and while that config is being changed, brokers differ (KIP-103).
    #[must_use]
    pub fn broker(&self, replica_id: BrokerId) -> Option<BrokerId> {
        Some(replica_id).filter(|id| *id >= BrokerId(0))
    }
}

/// Which listeners serve an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum On {
    /// The listeners for clients and brokers.
    Broker,
    /// The controller's, for other nodes.
    Controller,
    Both,
}

/// The APIs that a node serves and their listeners, sorted by key.
pub const SERVED: &[(ApiKey, On)] = &[
    (ApiKey::PRODUCE, On::Broker),
    (ApiKey::FETCH, On::Both),
    (ApiKey::LIST_OFFSETS, On::Broker),
    (ApiKey::METADATA, On::Broker),
    (ApiKey::OFFSET_COMMIT, On::Broker),
    (ApiKey::OFFSET_FETCH, On::Broker),
    (ApiKey::FIND_COORDINATOR, On::Broker),
    (ApiKey::JOIN_GROUP, On::Broker),
    (ApiKey::HEARTBEAT, On::Broker),
    (ApiKey::LEAVE_GROUP, On::Broker),
    (ApiKey::SYNC_GROUP, On::Broker),
    (ApiKey::DESCRIBE_GROUPS, On::Broker),
    (ApiKey::LIST_GROUPS, On::Broker),
    (ApiKey::SASL_HANDSHAKE, On::Both),
    (ApiKey::API_VERSIONS, On::Both),
    (ApiKey::CREATE_TOPICS, On::Both),
    (ApiKey::DELETE_TOPICS, On::Both),
    (ApiKey::DELETE_RECORDS, On::Broker),
    (ApiKey::INIT_PRODUCER_ID, On::Broker),
    (ApiKey::OFFSET_FOR_LEADER_EPOCH, On::Broker),
    (ApiKey::ADD_PARTITIONS_TO_TXN, On::Broker),
    (ApiKey::ADD_OFFSETS_TO_TXN, On::Broker),
    (ApiKey::END_TXN, On::Broker),
    (ApiKey::WRITE_TXN_MARKERS, On::Broker),
    (ApiKey::TXN_OFFSET_COMMIT, On::Broker),
    (ApiKey::DESCRIBE_ACLS, On::Both),
    (ApiKey::CREATE_ACLS, On::Both),
    (ApiKey::DELETE_ACLS, On::Both),
    (ApiKey::DESCRIBE_CONFIGS, On::Both),
    (ApiKey::ALTER_CONFIGS, On::Both),
    (ApiKey::ALTER_REPLICA_LOG_DIRS, On::Broker),
    (ApiKey::DESCRIBE_LOG_DIRS, On::Broker),
    (ApiKey::SASL_AUTHENTICATE, On::Both),
    (ApiKey::CREATE_PARTITIONS, On::Both),
    (ApiKey::CREATE_DELEGATION_TOKEN, On::Both),
    (ApiKey::RENEW_DELEGATION_TOKEN, On::Both),
    (ApiKey::EXPIRE_DELEGATION_TOKEN, On::Both),
    (ApiKey::DESCRIBE_DELEGATION_TOKEN, On::Both),
    (ApiKey::DELETE_GROUPS, On::Broker),
    (ApiKey::ELECT_LEADERS, On::Both),
    (ApiKey::INCREMENTAL_ALTER_CONFIGS, On::Both),
    (ApiKey::ALTER_PARTITION_REASSIGNMENTS, On::Both),
    (ApiKey::LIST_PARTITION_REASSIGNMENTS, On::Both),
    (ApiKey::OFFSET_DELETE, On::Broker),
    (ApiKey::DESCRIBE_CLIENT_QUOTAS, On::Broker),
    (ApiKey::ALTER_CLIENT_QUOTAS, On::Both),
    (ApiKey::DESCRIBE_USER_SCRAM_CREDENTIALS, On::Both),
    (ApiKey::ALTER_USER_SCRAM_CREDENTIALS, On::Both),
    (ApiKey::VOTE, On::Controller),
    (ApiKey::BEGIN_QUORUM_EPOCH, On::Controller),
    (ApiKey::END_QUORUM_EPOCH, On::Controller),
    (ApiKey::DESCRIBE_QUORUM, On::Both),
    (ApiKey::ALTER_PARTITION, On::Controller),
    (ApiKey::UPDATE_FEATURES, On::Both),
    (ApiKey::ENVELOPE, On::Controller),
    (ApiKey::FETCH_SNAPSHOT, On::Controller),
    (ApiKey::DESCRIBE_CLUSTER, On::Both),
    (ApiKey::DESCRIBE_PRODUCERS, On::Broker),
    (ApiKey::BROKER_REGISTRATION, On::Controller),
    (ApiKey::BROKER_HEARTBEAT, On::Controller),
    (ApiKey::UNREGISTER_BROKER, On::Both),
    (ApiKey::DESCRIBE_TRANSACTIONS, On::Broker),
    (ApiKey::LIST_TRANSACTIONS, On::Broker),
    (ApiKey::ALLOCATE_PRODUCER_IDS, On::Controller),
    (ApiKey::CONSUMER_GROUP_HEARTBEAT, On::Broker),
    (ApiKey::CONSUMER_GROUP_DESCRIBE, On::Broker),
    (ApiKey::CONTROLLER_REGISTRATION, On::Controller),
    (ApiKey::GET_TELEMETRY_SUBSCRIPTIONS, On::Broker),
    (ApiKey::PUSH_TELEMETRY, On::Broker),
    (ApiKey::ASSIGN_REPLICAS_TO_DIRS, On::Controller),
    (ApiKey::LIST_CONFIG_RESOURCES, On::Broker),
    (ApiKey::DESCRIBE_TOPIC_PARTITIONS, On::Broker),
    (ApiKey::SHARE_GROUP_HEARTBEAT, On::Broker),
    (ApiKey::SHARE_GROUP_DESCRIBE, On::Broker),
    (ApiKey::SHARE_FETCH, On::Broker),
    (ApiKey::SHARE_ACKNOWLEDGE, On::Broker),
    (ApiKey::ADD_RAFT_VOTER, On::Both),
    (ApiKey::REMOVE_RAFT_VOTER, On::Both),
    (ApiKey::UPDATE_RAFT_VOTER, On::Controller),
    (ApiKey::INITIALIZE_SHARE_GROUP_STATE, On::Broker),
    (ApiKey::READ_SHARE_GROUP_STATE, On::Broker),
    (ApiKey::WRITE_SHARE_GROUP_STATE, On::Broker),
    (ApiKey::DELETE_SHARE_GROUP_STATE, On::Broker),
    (ApiKey::READ_SHARE_GROUP_STATE_SUMMARY, On::Broker),
    (ApiKey::STREAMS_GROUP_HEARTBEAT, On::Broker),
    (ApiKey::STREAMS_GROUP_DESCRIBE, On::Broker),
    (ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS, On::Broker),
    (ApiKey::ALTER_SHARE_GROUP_OFFSETS, On::Broker),
    (ApiKey::DELETE_SHARE_GROUP_OFFSETS, On::Broker),
];

/// Requests of clients to the active controller. Any broker forwards them.
pub const FORWARDED: &[ApiKey] = &[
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
];

/// The versions of an API that a node serves. `with_unstable` adds the only unstable one: InitProducerId 6, with
/// two-phase commit (KIP-939).
#[must_use]
pub fn versions(api: &Api, with_unstable: bool) -> RangeInclusive<i16> {
    let has_more = with_unstable && api.key == ApiKey::INIT_PRODUCER_ID;
    api.min..=api.max + i16::from(has_more)
}

/// Whether a listener serves an API.
#[must_use]
pub fn is_served(key: ApiKey, is_controller: bool) -> bool {
    let at = SERVED.binary_search_by_key(&key, |(served, _)| *served);
    at.is_ok_and(|i| match SERVED[i].1 {
        On::Broker => !is_controller,
        On::Controller => is_controller,
        On::Both => true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_that_is_served_is_known_and_listed_once() {
        assert!(SERVED.windows(2).all(|pair| pair[0].0 < pair[1].0), "ascending, so that it can be searched");
        assert!(SERVED.iter().all(|(key, _)| Api::of(*key).is_some()));
        let is_served = |key: &ApiKey| SERVED.contains(&(*key, On::Both));
        assert!(FORWARDED.iter().all(is_served), "brokers and controllers serve it");
    }
}
