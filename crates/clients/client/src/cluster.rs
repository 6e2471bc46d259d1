//! A cluster: the addresses of its brokers, the leaders of partitions, and retries.
//!
//! The bootstrap servers are only used for the first request. After that, brokers are known by id, and reached at their
//! advertised addresses. Connections are opened when they are needed, and opened again if they fail. The metadata of
//! topics is cached until the caller finds that it is outdated, for example because a broker returns
//! NOT_LEADER_OR_FOLLOWER, and calls [`Cluster::forget_topic`].
//!
//! All retries work the same way: [`Retry`] first waits 20 ms, and then twice as long each time, up to a second, until
//! the deadline of the operation.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use protocol::{
    Encode, ErrorCode,
    api::Request,
    backoff::ExponentialBackoff,
    messages::{
        find_coordinator::FindCoordinatorRequest,
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    sorted::SortedMap,
    types::{BrokerId, Str, TopicPartition, Uuid},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::connection::{Answer, CallError, ConnectOptions, Connection};

mod bootstrap;
mod error;
pub(crate) mod identity;
mod metadata;

pub use bootstrap::BootstrapError;
pub use error::ClusterError;
pub use identity::AdvertisedBrokers;
pub use metadata::owned;
pub use metadata::{Broker, Clash, Metadata, Partition, Topic};

const RETRY_BACKOFF: ExponentialBackoff = ExponentialBackoff::new(20, 1000);
/// How long to wait for a bootstrap server before the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(500);
/// A silent node costs the time of a request and of a connection. A third part is left for the node that replaces it.
const PARTS: u32 = 3;
/// The key types in FindCoordinator.
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;

/// The settings for a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The bootstrap servers, as `host:port`, in the order in which they are tried.
    pub bootstrap: Vec<String>,
    /// The cluster ID to expect at each bootstrap server that [`Self::add_fallbacks`] has added.
    pub fallbacks: SortedMap<String, String>,
    /// The settings for connections.
    pub connect: ConnectOptions,
    /// How long to retry an operation while the cluster answers "not yet".
    pub retry_for: Duration,
    /// How long a health check waits for a broker of a small cluster, before it reports the broker as unresponsive.
    pub health_timeout: Duration,
    /// Whether the bootstrap server is known to be the only broker. Then its advertised address need not work here.
    pub has_one_broker: bool,
    /// The broker that the first bootstrap server is known to be. Its advertised address need not work here.
    pub first_is: Option<BrokerId>,
    /// Whether the listener wants a login that the file does not have. `None` if that would be an error.
    pub lacks_login: Option<bool>,
    /// What the same file says about a schema registry.
    pub registry: RegistryOptions,
}

/// The `schema.registry.*` configs of a client. Only the commands that use them check them.
#[derive(Clone, Debug, Default)]
pub struct RegistryOptions {
    /// Separated by commas. A URL may have a password.
    pub urls: Option<security::secret::Secret>,
    pub login: Option<RegistryLogin>,
    pub tls: Option<Result<tls::Connector, String>>,
    pub proxy: Option<Result<security::url::Proxy, &'static str>>,
}

/// The credentials for a schema registry.
#[derive(Clone, Debug)]
pub enum RegistryLogin {
    /// `user:password`.
    Basic(security::Secret),
    /// The same, taken from the cluster's SASL credentials.
    Inherited(security::Secret),
    /// Confluent Cloud also requires the two IDs.
    Bearer { token: security::Secret, logical_cluster: Option<String>, identity_pool: Option<String> },
}

impl ClusterOptions {
    /// The default of [`health_timeout`](Self::health_timeout).
    pub const HEALTH_TIMEOUT: Duration = Duration::from_millis(2200);

    /// The default settings, with `servers` in the format of `bootstrap.servers`: `host:port,host:port`.
    ///
    /// # Errors
    /// The list is empty, or contains an invalid address.
    pub fn bootstrap(servers: &str) -> Result<Self, BootstrapError> {
        Ok(Self {
            bootstrap: bootstrap::parse(servers)?,
            fallbacks: SortedMap::new(),
            connect: ConnectOptions::default(),
            retry_for: Duration::from_secs(60),
            health_timeout: Self::HEALTH_TIMEOUT,
            has_one_broker: false,
            first_is: None,
            lacks_login: None,
            registry: RegistryOptions::default(),
        })
    }

    /// Lets brokers stand in for the bootstrap servers, provided that their addresses lead to the same cluster.
    pub fn add_fallbacks(&mut self, brokers: &AdvertisedBrokers) {
        for address in &brokers.addresses {
            if !self.bootstrap.contains(address) {
                self.bootstrap.push(address.clone());
                self.fallbacks.insert(address.clone(), brokers.cluster_id.clone());
            }
        }
    }

    /// Use this if another node can take over an operation when one is silent: each request gets only a part of the
    /// time, so that some is left to ask the other node.
    #[must_use]
    pub fn with_failover(mut self) -> Self {
        let part = self.retry_for / PARTS;
        self.connect.connect_timeout = self.connect.connect_timeout.min(part);
        self.connect.request_timeout = self.connect.request_timeout.min(part);
        self
    }
}

/// Retries with increasing pauses, until a deadline.
#[derive(Debug)]
pub struct Retry {
    deadline: Instant,
    backoff: ExponentialBackoff,
}

impl Retry {
    /// Retries for this long.
    #[must_use]
    pub fn within(time: Duration) -> Self {
        Self { deadline: Instant::now() + time, backoff: RETRY_BACKOFF }
    }

    /// Waits before the next attempt. Returns `false` if there is no time left.
    pub async fn again(&mut self) -> bool {
        let delay = Duration::from_millis(self.backoff.delay_ms(self.backoff.failures()));
        if Instant::now() + delay > self.deadline {
            return false;
        }
        sleep(self.backoff.next_delay()).await;
        true
    }
}

/// The node for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node<'a> {
    /// Any node with an open connection.
    Any,
    /// The controller, or a broker that forwards requests to it.
    Controller,
    /// This broker.
    Broker(BrokerId),
    /// The coordinator of this group.
    Coordinator(&'a str),
    /// The coordinator of this transactional id.
    TransactionCoordinator(&'a str),
}

/// A connection to a cluster. Clones share its connections and cached metadata.
#[derive(Clone, Debug)]
pub struct Cluster {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: ClusterOptions,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// From the latest Metadata response.
    cluster_id: Option<String>,
    /// The connection to a bootstrap server whose broker id is unknown.
    entry: Option<Connection>,
    connections: SortedMap<BrokerId, Connection>,
    brokers: SortedMap<BrokerId, Broker>,
    controller: Option<BrokerId>,
    topics: SortedMap<String, Topic>,
    /// The coordinators, by key type and key.
    coordinators: SortedMap<(i8, String), BrokerId>,
}

impl Cluster {
    /// Connects to the first bootstrap server that can be reached.
    ///
    /// # Errors
    /// [`ClusterError::Unreachable`].
    pub async fn connect(options: ClusterOptions) -> Result<Self, ClusterError> {
        let cluster = Self { shared: Arc::new(Shared { options, state: Mutex::default() }) };
        cluster.any().await?;
        Ok(cluster)
    }

    /// The same cluster without connections. It knows the same brokers, so it needs no bootstrap server.
    #[must_use]
    pub fn apart(&self) -> Self {
        let State { cluster_id, brokers, .. } = &*self.state();
        let state = Mutex::new(State { cluster_id: cluster_id.clone(), brokers: brokers.clone(), ..State::default() });
        Self { shared: Arc::new(Shared { options: self.shared.options.clone(), state }) }
    }

    /// The addresses of the brokers that it knows.
    #[must_use]
    pub fn advertised(&self) -> AdvertisedBrokers {
        let state = self.state();
        let Some(cluster_id) = state.cluster_id.clone() else { return AdvertisedBrokers::default() };
        AdvertisedBrokers { cluster_id, addresses: state.brokers.values().map(Broker::address).collect() }
    }

    /// The cluster ID, from the cache if possible.
    pub(crate) async fn id(&self) -> Result<String, ClusterError> {
        let known = self.state().cluster_id.clone();
        match known {
            Some(id) => Ok(id),
            None => Ok(self.metadata(Some(&[]), false).await?.cluster_id),
        }
    }

    /// The settings.
    #[must_use]
    pub fn options(&self) -> &ClusterOptions {
        &self.shared.options
    }

    /// Starts retries, limited by the settings.
    #[must_use]
    pub fn retry(&self) -> Retry {
        Retry::within(self.shared.options.retry_for)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock().expect("nothing panics while it holds this lock")
    }

    /// Sends a request in the newest version that both sides support, and waits for the response. The caller has to
    /// check it for errors.
    ///
    /// # Errors
    /// The node cannot be found or reached, or does not respond.
    pub async fn call<'r, R: Request<'r> + Encode>(&self, node: Node<'_>, request: &R) -> Result<Answer, ClusterError> {
        Ok(self.connection(node).await?.call(request).await?)
    }

    /// A connection to a node.
    ///
    /// # Errors
    /// The node cannot be found or reached.
    pub async fn connection(&self, node: Node<'_>) -> Result<Connection, ClusterError> {
        match node {
            Node::Any => self.any().await,
            Node::Broker(id) => self.broker(id).await,
            Node::Coordinator(group) => {
                let id = self.coordinator(KEY_TYPE_GROUP, group).await?;
                self.broker(id).await
            }
            Node::TransactionCoordinator(id) => {
                let id = self.coordinator(KEY_TYPE_TRANSACTION, id).await?;
                self.broker(id).await
            }
            Node::Controller => {
                let known = self.state().controller;
                let id = match known {
                    Some(id) => Some(id),
                    None => self.metadata(Some(&[]), false).await?.controller,
                };
                match id {
                    Some(id) => self.broker(id).await,
                    None => self.any().await,
                }
            }
        }
    }

    async fn any(&self) -> Result<Connection, ClusterError> {
        let known = {
            let state = self.state();
            state.entry.iter().chain(state.connections.values()).find(|c| c.is_open()).cloned()
        };
        if let Some(connection) = known {
            return Ok(connection);
        }
        let mut options = self.shared.options.clone();
        options.add_fallbacks(&self.advertised());
        let connection = first_to_answer(&options).await?;
        self.state().entry = Some(connection.clone());
        Ok(connection)
    }

    async fn broker(&self, id: BrokerId) -> Result<Connection, ClusterError> {
        if self.shared.options.has_one_broker {
            return self.any().await;
        }
        if let Some(connection) = self.state().connections.get(&id).filter(|c| c.is_open()) {
            return Ok(connection.clone());
        }
        if !self.state().brokers.contains_key(&id) {
            self.metadata(Some(&[]), false).await?;
        }
        let first = self.shared.options.bootstrap.first().filter(|_| self.shared.options.first_is == Some(id));
        let address = first.cloned().or_else(|| self.state().brokers.get(&id).map(Broker::address));
        let Some(address) = address else {
            self.forget_broker(id);
            return Err(ClusterError::UnknownBroker { id });
        };
        // If this is the address of the bootstrap server, use that connection.
        let entry = self.state().entry.clone().filter(|c| c.is_open() && c.address() == address);
        let connection = match entry {
            Some(connection) => connection,
            None => {
                let cluster_id = self.id().await?;
                identity::connect(&address, Some(&cluster_id), &self.shared.options.connect).await.map_err(|error| {
                    self.forget_broker(id);
                    ClusterError::Broker { id, error }
                })?
            }
        };
        self.state().connections.insert(id, connection.clone());
        Ok(connection)
    }

    /// Fetches the metadata of the brokers and of all topics, or of those in `topics`, and caches them.
    ///
    /// # Errors
    /// There was no response. Each topic has its own error.
    pub async fn metadata(&self, topics: Option<&[&str]>, create: bool) -> Result<Metadata, ClusterError> {
        let connection = self.any().await?;
        let version = connection.version::<MetadataRequest<'_>>()?;
        let named = |name| MetadataRequestTopic { name: Some(Str::from(name)), ..Default::default() };
        let mut list = topics.map(|topics| topics.iter().copied().map(named).collect::<Vec<_>>());
        if version == 0 {
            // Version 0 has no null; an empty list means all topics.
            list = Some(list.unwrap_or_default());
        }
        let request = MetadataRequest {
            topics: list,
            // Before version 4, the broker decides that itself.
            allow_auto_topic_creation: create || version < 4,
            ..MetadataRequest::default()
        };
        let within = self.shared.options.connect.request_timeout;
        let answer = connection.call_at(&request, version, within).await?;
        let metadata = Metadata::of(&answer.read::<MetadataRequest<'_>>()?);
        let mut state = self.state();
        state.cluster_id = Some(metadata.cluster_id.clone());
        state.brokers = metadata.brokers.iter().map(|broker| (broker.id, broker.clone())).collect();
        state.controller = metadata.controller;
        for topic in &metadata.topics {
            state.topics.remove(&topic.name);
            if topic.error.is_none() {
                state.topics.insert(topic.name.clone(), topic.clone());
            }
        }
        Ok(metadata)
    }

    /// A topic, once all its partitions have a leader. Uses cached metadata if possible. With `create`, a missing topic
    /// is created if the cluster allows it.
    ///
    /// # Errors
    /// The topic does not exist, or was not ready within the time for retries.
    pub async fn topic(&self, name: &str, create: bool) -> Result<Topic, ClusterError> {
        if let Some(topic) = self.state().topics.get(name) {
            return Ok(topic.clone());
        }
        let (mut retry, mut last_code) = (self.retry(), None);
        loop {
            let previous_code = last_code.take();
            let metadata = match self.metadata(Some(&[name]), create).await {
                Err(error) if error.is_retriable() && retry.again().await => continue,
                // One slow response at the deadline must not hide why the previous attempt failed.
                Err(error)
                    if error.is_retriable()
                        && let Some(code) = previous_code =>
                {
                    return Err(ClusterError::Topic { topic: name.to_owned(), code });
                }
                metadata => metadata?,
            };
            let Some(topic) = metadata.topics.into_iter().find(|topic| topic.name == name) else {
                return Err(ClusterError::Topic {
                    topic: name.to_owned(),
                    code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                });
            };
            let waits = match topic.error {
                ErrorCode::NONE => topic.partitions.iter().any(|p| p.leader.is_none()),
                // If a missing topic is being created, it will appear soon.
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => create,
                code => code.is_retriable(),
            };
            if !waits || !retry.again().await {
                return match topic.error {
                    ErrorCode::NONE => Ok(topic),
                    code => Err(ClusterError::Topic { topic: topic.name, code }),
                };
            }
            last_code = Some(topic.error).filter(|code| !code.is_none());
        }
    }

    /// The leader of a partition.
    ///
    /// # Errors
    /// The topic or partition does not exist, or has no leader.
    pub async fn leader(&self, of: &TopicPartition) -> Result<BrokerId, ClusterError> {
        // Callers ask this for each partition, so a known topic must not be copied every time.
        let known = self.state().topics.get(&of.topic).map(|topic| leader_in(topic, of));
        let found = match known {
            Some(found) => found,
            None => leader_in(&self.topic(&of.topic, false).await?, of),
        };
        found.inspect_err(|error| {
            if matches!(error, ClusterError::NoLeader { .. }) {
                self.forget_topic(&of.topic);
            }
        })
    }

    /// The leader of a partition, without waiting until it has one. The topic stays in the cache, so that other calls
    /// do not wait for its partitions either.
    ///
    /// # Errors
    /// The partition does not exist, or has no leader.
    pub async fn leader_at_once(&self, of: &TopicPartition) -> Result<BrokerId, ClusterError> {
        if let Some(found) = self.state().topics.get(&of.topic).map(|topic| leader_in(topic, of)) {
            return found;
        }
        let refused = |code| ClusterError::Topic { topic: of.topic.clone(), code };
        match self.metadata(Some(&[&of.topic]), false).await?.topics.first() {
            Some(topic) if topic.error.is_none() => leader_in(topic, of),
            Some(topic) => Err(refused(topic.error)),
            None => Err(refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
        }
    }

    /// The id of a topic; zero if the cluster gives topics none.
    ///
    /// # Errors
    /// The topic does not exist.
    pub async fn topic_id(&self, name: &str) -> Result<Uuid, ClusterError> {
        match self.cached_topic_id(name) {
            Some(id) => Ok(id),
            None => Ok(self.topic(name, false).await?.id),
        }
    }

    pub(crate) fn cached_topic_id(&self, name: &str) -> Option<Uuid> {
        self.state().topics.get(name).map(|topic| topic.id)
    }

    pub(crate) fn cached_leader_epoch(&self, of: &TopicPartition) -> Option<protocol::types::LeaderEpoch> {
        Some(self.state().topics.get(&of.topic)?.partitions.iter().find(|it| it.index == of.partition)?.leader_epoch)
    }

    /// The addresses that several known brokers advertise.
    #[must_use]
    pub fn clashes(&self) -> Vec<Clash> {
        Clash::among(self.state().brokers.values().map(|broker| (broker.id, broker.address())))
    }

    /// Removes a topic from the cache.
    pub fn forget_topic(&self, topic: &str) {
        self.state().topics.remove(topic);
    }

    /// Removes what a broker leads and coordinates from the cache: if it is down, other brokers have taken over.
    fn forget_broker(&self, id: BrokerId) {
        let mut state = self.state();
        state.topics.retain(|_, topic| topic.partitions.iter().all(|partition| partition.leader != Some(id)));
        state.coordinators.retain(|_, coordinator| *coordinator != id);
        state.controller = state.controller.filter(|controller| *controller != id);
    }

    /// Removes the coordinator of a group from the cache.
    pub fn forget_coordinator(&self, group: &str) {
        self.forget(Node::Coordinator(group));
    }

    /// Removes the broker with this role from the cache.
    pub fn forget(&self, node: Node<'_>) {
        let mut state = self.state();
        match node {
            Node::Coordinator(group) => {
                state.coordinators.remove(&(KEY_TYPE_GROUP, group.to_owned()));
            }
            Node::TransactionCoordinator(id) => {
                state.coordinators.remove(&(KEY_TYPE_TRANSACTION, id.to_owned()));
            }
            Node::Controller => state.controller = None,
            Node::Any | Node::Broker(_) => {}
        }
    }

    async fn coordinator(&self, key_type: i8, key: &str) -> Result<BrokerId, ClusterError> {
        let cached = (key_type, key.to_owned());
        if let Some(&id) = self.state().coordinators.get(&cached) {
            return Ok(id);
        }
        let request = |version: i16| {
            let key = Str::from(key);
            match version {
                0..=3 => FindCoordinatorRequest { key, key_type, ..Default::default() },
                _ => FindCoordinatorRequest { key_type, coordinator_keys: vec![key], ..Default::default() },
            }
        };
        let mut retry = self.retry();
        loop {
            let connection = self.any().await?;
            let version = connection.version::<FindCoordinatorRequest<'_>>()?;
            let within = self.shared.options.connect.request_timeout;
            let answer = connection.call_at(&request(version), version, within).await?;
            let response = answer.read::<FindCoordinatorRequest<'_>>()?;
            let (code, id, host, port) = match response.coordinators.into_iter().next() {
                Some(found) => (found.error_code, found.node_id, owned(&found.host), found.port),
                None => (response.error_code, response.node_id, owned(&response.host), response.port),
            };
            if code.is_none() {
                let mut state = self.state();
                state.brokers.entry(id).or_insert(Broker { id, host, port, rack: None });
                state.coordinators.insert(cached, id);
                return Ok(id);
            }
            if !code.is_retriable() || !retry.again().await {
                let key = key.to_owned();
                return Err(match key_type {
                    KEY_TYPE_TRANSACTION => ClusterError::TransactionCoordinator { transactional_id: key, code },
                    _ => ClusterError::Coordinator { group: key, code },
                });
            }
        }
    }

    /// Sends a request to a node, and repeats it while the result is "not here" or "not yet" and there is time.
    ///
    /// # Errors
    /// Those of `attempt`, or the node cannot be found or reached.
    pub(crate) async fn retrying<T>(
        &self,
        node: Node<'_>,
        mut attempt: impl AsyncFnMut(Connection) -> Result<Attempt<T>, ClusterError>,
    ) -> Result<T, ClusterError> {
        let mut retry = self.retry();
        loop {
            let connection = match self.connection(node).await {
                Err(error @ ClusterError::Broker { .. }) if error.is_retriable() && retry.again().await => continue,
                connection => connection?,
            };
            match attempt(connection).await? {
                Attempt::Done(value) => return Ok(value),
                Attempt::Again(value) => {
                    self.forget(node);
                    if !retry.again().await {
                        return Ok(value);
                    }
                }
            }
        }
    }
}

/// Connects to the first address that answers. A silent one delays the next by [`HEAD_START`] only.
///
/// A broker whose metadata is stuck completes the handshake, and closes the connection at the first request. It is
/// chosen only if all others fail too, so that the caller gets that error.
async fn first_to_answer(options: &ClusterOptions) -> Result<Connection, ClusterError> {
    let (mut waiting, mut running, mut tried) = (options.bootstrap.clone().into_iter(), JoinSet::new(), Vec::new());
    let (has_choice, mut closed) = (options.bootstrap.len() > 1, None);
    loop {
        if let Some(address) = waiting.next() {
            let (expected, options) = (options.fallbacks.get(&address).cloned(), options.connect.clone());
            running.spawn(async move {
                let connection = identity::connect(&address, expected.as_deref(), &options).await?;
                let is_closed = has_choice
                    && expected.is_none()
                    && matches!(identity::cluster_id(&connection, &options).await, Err(CallError::Closed { .. }));
                Ok((connection, is_closed))
            });
        }
        let ended = match waiting.len() {
            0 => Ok(running.join_next().await),
            _ => timeout(HEAD_START, running.join_next()).await,
        };
        match ended {
            Ok(Some(Ok(Ok((connection, false))))) => return Ok(connection),
            Ok(Some(Ok(Ok((connection, true))))) => closed = closed.or(Some(connection)),
            Ok(Some(Ok(Err(error)))) => tried.push(error),
            Ok(None) => return closed.ok_or(ClusterError::Unreachable { tried }),
            // Time for the next one; or the task was cancelled, because the program ends.
            Err(_) | Ok(Some(Err(_))) => {}
        }
    }
}

/// The result of an attempt.
#[derive(Debug)]
pub(crate) enum Attempt<T> {
    /// The final result.
    Done(T),
    /// A result that only counts if there is no time for another attempt.
    Again(T),
}

impl<T> Attempt<T> {
    /// `Again` if one of the codes can be retried.
    pub(crate) fn of(value: T, codes: impl IntoIterator<Item = ErrorCode>) -> Self {
        if codes.into_iter().any(|code| code.is_retriable()) { Self::Again(value) } else { Self::Done(value) }
    }
}

/// The leader of a partition of this topic.
fn leader_in(topic: &Topic, of: &TopicPartition) -> Result<BrokerId, ClusterError> {
    let is_it = |partition: &&Partition| partition.index == of.partition;
    let usual = usize::try_from(of.partition).ok().and_then(|index| topic.partitions.get(index)).filter(is_it);
    let Some(partition) = usual.or_else(|| topic.partitions.iter().find(is_it)) else {
        return Err(ClusterError::UnknownPartition { partition: of.clone(), count: topic.partitions.len() });
    };
    partition.leader.ok_or_else(|| ClusterError::NoLeader { partition: of.clone(), code: partition.error })
}

#[cfg(test)]
mod tests {
    use protocol::{
        api::ApiKey,
        messages::metadata::{MetadataResponse, MetadataResponseBroker, MetadataResponseTopic},
    };

    use super::*;
    use crate::connection::tests::{frame_of, serve, versions_answer};

    #[tokio::test]
    async fn a_failure_of_the_last_attempt_does_not_hide_that_a_topic_is_missing() {
        const RETRY_FOR: Duration = Duration::from_millis(300);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, mut has_reported) = (listener.local_addr().unwrap(), false);
        serve(listener, move |header, body| {
            let (version, id) = (header.api_version, header.correlation_id);
            if header.api_key == ApiKey::API_VERSIONS {
                return Some(versions_answer(version, id, ErrorCode::NONE, &[(ApiKey::METADATA, 4, 4)]));
            }
            if has_reported {
                std::thread::sleep(RETRY_FOR);
                return None;
            }
            // The request begins with its number of topics.
            has_reported = body.take(4).unwrap() != [0; 4];
            let (host, port) = ("127.0.0.1".into(), address.port().into());
            let brokers = vec![MetadataResponseBroker { host, port, ..Default::default() }];
            let (name, error_code) = (Some("orders".into()), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            let topics = vec![MetadataResponseTopic { name, error_code, ..Default::default() }];
            Some(frame_of(ApiKey::METADATA, version, id, &MetadataResponse { brokers, topics, ..Default::default() }))
        });
        let mut options = ClusterOptions::bootstrap(&address.to_string()).unwrap();
        options.retry_for = RETRY_FOR;
        let error = Cluster::connect(options).await.unwrap().topic("orders", true).await.unwrap_err();
        assert!(matches!(error, ClusterError::Topic { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, .. }), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn trying_again_takes_longer_each_time_and_ends() {
        let (started, mut retry) = (Instant::now(), Retry::within(Duration::from_secs(5)));
        let mut tries = 0;
        while retry.again().await {
            tries += 1;
        }
        assert_eq!(tries, 9, "20 ms doubling to 1 s, and what of 5 s is left");
        assert!(started.elapsed() <= Duration::from_secs(5));
    }

    #[tokio::test]
    async fn whoever_leads_instead_of_a_broker_that_is_down_has_to_be_asked_for() {
        let free = std::net::SocketAddr::from(([127, 0, 0, 1], testkit::ports::free_port()));
        let options = ClusterOptions::bootstrap("127.0.0.1:1").unwrap();
        let cluster = Cluster { shared: Arc::new(Shared { options, state: Mutex::default() }) };
        let topic = |name: &str, leader| Topic {
            name: name.to_owned(),
            id: protocol::types::Uuid::ZERO,
            internal: false,
            error: ErrorCode::NONE,
            partitions: vec![Partition {
                index: 0,
                leader: Some(BrokerId(leader)),
                leader_epoch: protocol::types::LeaderEpoch(0),
                replicas: vec![],
                isr: vec![],
                offline: vec![],
                error: ErrorCode::NONE,
            }],
        };
        {
            let mut state = cluster.state();
            state.topics = [("a", 1), ("b", 2)].map(|(name, leader)| (name.to_owned(), topic(name, leader))).into();
            state.coordinators = [("g", 1), ("h", 2)].map(|(group, id)| ((0, group.to_owned()), BrokerId(id))).into();
            (state.cluster_id, state.controller) = (Some("cluster".to_owned()), Some(BrokerId(1)));
            let (host, port) = (free.ip().to_string(), free.port().into());
            state.brokers.insert(BrokerId(1), Broker { id: BrokerId(1), host, port, rack: None });
        }
        assert!(matches!(cluster.broker(BrokerId(1)).await, Err(ClusterError::Broker { .. })));
        let state = cluster.state();
        assert_eq!(state.topics.keys().collect::<Vec<_>>(), ["b"]);
        assert_eq!(state.coordinators.keys().collect::<Vec<_>>(), [&(0, "h".to_owned())]);
        assert_eq!(state.controller, None);
    }

    #[test]
    fn one_silent_node_leaves_time_to_ask_another() {
        for seconds in [1, 15, 3600] {
            let mut options = ClusterOptions::bootstrap("localhost").unwrap();
            options.retry_for = Duration::from_secs(seconds);
            options.connect.request_timeout = options.retry_for;
            let options = options.with_failover();
            let silent = options.connect.request_timeout + options.connect.connect_timeout;
            assert!(silent < options.retry_for, "{options:?}");
        }
    }

    #[tokio::test]
    async fn a_bootstrap_server_that_closes_at_the_first_request_is_skipped() {
        let mut addresses = Vec::new();
        for is_serving in [false, true] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap().to_string());
            serve(listener, move |header, _| {
                let (version, id) = (header.api_version, header.correlation_id);
                if header.api_key == ApiKey::API_VERSIONS {
                    return Some(versions_answer(version, id, ErrorCode::NONE, &[(ApiKey::METADATA, 4, 4)]));
                }
                is_serving.then(|| frame_of(ApiKey::METADATA, version, id, &MetadataResponse::default()))
            });
        }
        let cluster = Cluster::connect(ClusterOptions::bootstrap(&addresses.join(",")).unwrap()).await.unwrap();
        assert_eq!(cluster.any().await.unwrap().address(), addresses[1]);
    }

    #[tokio::test]
    async fn every_bootstrap_server_that_failed_is_named() {
        let free = std::net::SocketAddr::from(([127, 0, 0, 1], testkit::ports::free_port()));
        let error =
            Cluster::connect(ClusterOptions::bootstrap(&format!("{free},no.such.host.invalid:1")).unwrap()).await;
        let ClusterError::Unreachable { tried } = error.unwrap_err() else { panic!() };
        assert_eq!(tried.len(), 2);
        assert_eq!(tried[0].address(), free.to_string());
    }
}
