//! The node: all state of a broker and its controller. Sockets, threads and the clock stay outside.
//!
//! A node never runs by itself. A driver gives it the time, a disk and a seed, calls a handler for each request, and
//! calls the workers in [`work`](crate::work): on threads in `server::runtime`, in a single loop in the simulator.
//!
//! Take locks in this order: a group's shard, the metadata log, a partition. Never lock two partitions at once, and
//! never hold one of these locks while the disk syncs.
//!
//! Source: Kafka `BrokerServer`, `ControllerServer`, `BrokerMetadataPublisher`.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use coordinator_runtime::Coordinators;
use metadata::{
    Image,
    config::{BrokerLayers, ServerConfig},
};
use mirroring::Mirroring;
use parking_lot::Mutex;
use protocol::records::schema_ids::{SchemaId, SubjectNameStrategy};
use protocol::status::StatusReport;
use protocol::types::{BrokerId, Monotonic, Now, Offset};
use quorum::{AppendFailed, AutoJoin, ControllerStartError, LoadError, Quorum, QuorumController, RegistrationManager};
use replica_manager::{LogDirs, Partition, PartitionEffects, ReplicaManager};
use security::node_key::{NodeIdentity, NodeKey};
use server_common::{
    Authorizer, ClientMetricsManager, ClientQuotaManager, Destination, MetadataCache, Notify, Outbox, OutdatedClients,
    Principal, Promise, Purpose, Random, ResponseBudget, logging::AuditContext, metrics::Metrics,
};
use storage::{Disk, DiskError, LogDirError};
use tiered_storage::RemoteLogManager;

use crate::{
    authenticator::Logins,
    controller_clients::ControllerClients,
    impairments::Impairments,
    lifecycle::{self, BrokerLifecycleManager},
    loggers::Loggers,
};

mod fetch_sessions;
mod last_stop;
mod progress;
mod publisher;
mod waiting;

pub(crate) use progress::{Leaving, Start};

pub use fetch_sessions::FetchSessionCache;

/// Limits that request handlers need at hand.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `fetch.max.bytes`: roughly the most bytes in one fetch response.
    pub fetch_bytes_max: i32,
    /// The most memory that any other response may take.
    pub response_bytes_max: usize,
}

/// Why a node did not open.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Dir(#[from] LogDirError),
    #[error(transparent)]
    Metadata(#[from] LoadError),
    #[error("{0}")]
    Disk(DiskError),
    /// This node leads the metadata quorum, but its controller could not start.
    #[error(transparent)]
    Controller(#[from] ControllerStartError),
    /// This node could not be registered. Contains the reason.
    #[error("this node cannot be registered: {0}")]
    Register(String),
}

impl From<DiskError> for OpenError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// A reader of `_schemas`, for topics that check schema ids.
pub trait Schemas: Send + Sync {
    /// Whether the keys or values of a topic may have an id, as far as it has read.
    fn accepts(&self, topic: &str, is_key: bool, strategy: SubjectNameStrategy, id: SchemaId) -> bool;

    /// Reads all that has been registered by now, or says why it cannot.
    fn refresh(&self, done: Promise<Result<(), String>>);
}

/// The subsystems of one node. Public fields are what its driver uses.
pub struct Node {
    /// The configuration from the operator's file.
    pub config: Arc<ServerConfig>,
    pub settings: Settings,
    pub cluster_id: String,
    pub broker_id: BrokerId,

    pub metadata_cache: Arc<MetadataCache>,
    pub quorum: Arc<Quorum>,
    /// Active only while this node leads the quorum.
    pub controller: QuorumController,
    pub controller_clients: ControllerClients,
    pub replicas: Arc<ReplicaManager>,
    pub remote: Arc<RemoteLogManager>,
    pub coordinators: Coordinators,
    pub mirroring: Mirroring,
    pub clients: ClientServices,
    /// Requests to other nodes.
    pub outbox: Arc<Outbox>,
    pub impairments: Impairments,

    pub metrics: Arc<Metrics>,
    pub loggers: Loggers,
    /// The part of the status that only the driver knows (certificates, peers, other nodes), and when it was set.
    pub network_status: Mutex<(StatusReport, Monotonic)>,
    /// Wakes the driver when the number of [workers](crate::work::Work::workers) may have changed.
    pub workers_changed: Notify,

    pub(crate) registrar: RegistrationManager,
    /// `Some` if `controller.quorum.auto.join.enable` is set.
    pub(crate) auto_join: Option<AutoJoin>,
    pub(crate) schemas: OnceLock<Arc<dyn Schemas>>,
    pub(crate) random: Arc<Random>,
    /// Whether a log directory has no record of a clean shutdown: after a crash, and on the first start.
    pub(crate) runs_after_crash: bool,
    /// Wakes the worker that handles this node's requests to itself.
    pub(crate) loopback_requests: Arc<Notify>,
    /// For workers that run by the clock only. It never wakes them; closing it stops them when the node stops.
    pub(crate) stopping: Notify,
    pub(crate) start: Start,
    pub(crate) publisher: publisher::Publisher,
    /// How far this node has got with leaving its cluster.
    pub(crate) leaving: Mutex<Leaving>,
    key: NodeKey,
}

/// What a node keeps about its clients.
#[derive(Debug)]
pub struct ClientServices {
    /// The credentials of clients, and this node's own.
    pub logins: Logins,
    /// `None` if every request is allowed.
    pub authorizer: Option<Arc<Authorizer>>,
    pub quotas: Arc<ClientQuotaManager>,
    pub fetch_sessions: Arc<FetchSessionCache>,
    /// The metrics that clients have pushed.
    pub metrics: Arc<ClientMetricsManager>,
    pub(crate) outdated: OutdatedClients,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.broker_id).field("dirs", &self.config.log_dirs).finish_non_exhaustive()
    }
}

impl Node {
    /// Locks the log directories and opens the metadata log. [`Node::open`] does the rest.
    pub(crate) fn assemble(
        config: ServerConfig,
        disk: Arc<dyn Disk>,
        seed: u64,
        key: Option<NodeKey>,
        now: Now,
    ) -> Result<Self, OpenError> {
        let (config, random) = (Arc::new(config), Arc::new(Random::from_seed(seed)));
        let (dirs, leftovers) = LogDirs::open(&disk, &config, &random)?;
        let outbox = Arc::new(Outbox::of(BrokerId(config.node_id)));
        let trace = |is_restored| dirs.trace_of_metadata(is_restored);
        let loaded = quorum::load_quorum(&dirs.metadata().log_dir, trace, &config, Arc::clone(&outbox), now)?;
        let key = key.unwrap_or_else(|| NodeKey(random.uuid().0));
        let incarnation = key.incarnation_id();
        let runs_after_crash = dirs.all().any(|dir| dir.log_dir.clean_shutdown().is_none());
        last_stop::log(&dirs, loaded.has_run);

        let cluster_id = dirs.metadata().log_dir.meta().cluster_id.clone();
        let quorum = Arc::new(loaded.quorum);
        let registration = quorum::controller_registration(&config, incarnation);
        let controller = QuorumController::new(
            Arc::clone(&quorum),
            &config,
            cluster_id.clone(),
            registration.clone(),
            loaded.bootstrap,
            Random::from_seed(random.u64()),
        );
        let registration_request = lifecycle::registration_request(&config, &cluster_id, &dirs, incarnation);
        let metadata_cache = Arc::new(MetadataCache::new(config.node_id, incarnation, config.file.clone()));
        let joins = config.roles.controller
            && metadata_cache.config_layers(&metadata_cache.image()).boolean("controller.quorum.auto.join.enable");
        let (mark, image) = loaded.snapshot;
        let is_early = !quorum.is_alone() && config.needs_security_at_start();
        let on_disk = is_early.then(|| quorum.with_logged_access(image.clone(), mark.end)).transpose()?;
        metadata_cache.begin(mark, image);
        let remote = Arc::new(RemoteLogManager::new(dirs.metadata().log_dir.disk(), &config, &cluster_id));
        let mirroring = Mirroring::default();
        let replicas = Arc::new(ReplicaManager::new(
            Arc::clone(&config),
            Arc::clone(&metadata_cache),
            remote.clone(),
            mirroring.fetchers.clone(),
            (dirs, leftovers),
            Arc::clone(&random),
            now,
        ));
        let coordinators = Coordinators::new(&config, &metadata_cache, &replicas, &random);
        let impairments = Impairments::new(replicas.dirs.all().count());
        let publisher = publisher::Publisher::default();
        let controller_clients = ControllerClients::new(
            BrokerLifecycleManager::new(
                registration_request,
                config.quorum.broker_heartbeat_interval_ms,
                config.quorum.broker_session_timeout_ms,
            ),
            &publisher.waker(),
        );
        let clients = ClientServices {
            logins: Logins::new(Arc::clone(&config), Arc::clone(&metadata_cache), on_disk),
            authorizer: Authorizer::of_file(&config.file),
            quotas: Arc::new(ClientQuotaManager::new(Arc::clone(&metadata_cache), BrokerLayers::of_file(&config.file))),
            fetch_sessions: Arc::new(FetchSessionCache::new(
                config.network.fetch_session_cache_slots as usize,
                config.machine.cores,
                Arc::clone(&random),
            )),
            metrics: Arc::default(),
            outdated: OutdatedClients::default(),
        };
        Ok(Self {
            auto_join: joins.then(|| AutoJoin::new(cluster_id.clone())),
            settings: Settings {
                fetch_bytes_max: i32::try_from(config.network.fetch_max_bytes).unwrap_or(i32::MAX),
                response_bytes_max: ResponseBudget::BYTES,
            },
            cluster_id,
            broker_id: BrokerId(config.node_id),
            metrics: Arc::default(),
            loggers: Loggers::default(),
            network_status: Mutex::default(),
            clients,
            random,
            metadata_cache,
            replicas,
            remote,
            quorum,
            controller,
            registrar: RegistrationManager::new(registration),
            controller_clients,
            outbox,
            impairments,
            coordinators,
            mirroring,
            schemas: OnceLock::new(),
            runs_after_crash,
            loopback_requests: Arc::default(),
            workers_changed: Notify::default(),
            stopping: Notify::default(),
            key,
            start: Start::default(),
            publisher,
            leaving: Mutex::default(),
            config,
        })
    }

    /// Sets the reader for topics that validate schema IDs. Only the first call counts.
    pub fn set_schemas(&self, schemas: Arc<dyn Schemas>) {
        _ = self.schemas.set(schemas);
    }

    /// What this node presents to other nodes.
    #[must_use]
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity { node_id: self.config.node_id, key: self.key.clone(), on_behalf_of: None }
    }

    /// The current metadata image.
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.metadata_cache.image()
    }

    /// The offset after the last record in [`image`](Self::image).
    #[must_use]
    pub fn metadata_offset(&self) -> Offset {
        self.metadata_cache.offset()
    }

    /// The enabled features and their levels, `kraft.version` included.
    #[must_use]
    pub fn finalized_features(&self) -> Vec<(String, i16)> {
        let image = self.image();
        let levels = image.features.iter().map(|(name, level)| (name.to_owned(), level));
        let kraft = ("kraft.version".to_owned(), self.quorum.overview().kraft_version);
        levels.chain([kraft]).filter(|(_, level)| *level > 0).collect()
    }

    /// Applies the effects of a change to a partition.
    pub(crate) fn apply_effects(&self, partition: &Arc<Partition>, effects: PartitionEffects) {
        let (high_watermark, wakes) = (effects.high_watermark, effects.proposes_isr || effects.is_deferred);
        self.replicas.apply_effects(partition, effects);
        if let Some(high_watermark) = high_watermark {
            self.coordinators.on_high_watermark(partition, high_watermark);
        }
        if wakes {
            // The worker `metadata` sends the proposal at once, or catches up on the change.
            self.publisher.notify.notify_one();
        }
    }

    /// Scrubs the next part of the metadata log or of the partitions, if that is due. Returns when to call again.
    pub fn scrub(&self, now: Now) -> Monotonic {
        self.replicas.scrub(&|budget| self.quorum.scrub(budget), now)
    }

    /// Whether there are share groups in this cluster: `share.version` is at least 1.
    pub(crate) fn has_share_groups(&self) -> bool {
        self.image().features.level("share.version") > 0
    }

    /// Host and port of a destination, if they are known.
    #[must_use]
    pub fn address_of(&self, destination: Destination) -> Option<(String, u16)> {
        match destination {
            Destination::Quorum(id) | Destination::Controller(id) | Destination::Heartbeat(id) => {
                self.quorum.address_of(id)
            }
            Destination::Voters(id) => self.quorum.address_of_voter(id),
            Destination::Bootstrap(at) => {
                let server = self.config.quorum_bootstrap_servers.get(at)?;
                Some((server.host.clone(), server.port))
            }
            Destination::Broker { id, .. } => {
                let image = self.image();
                let listener = image.cluster.broker(id)?.listener(&self.config.inter_broker_listener_name)?;
                Some((listener.host.clone(), listener.port))
            }
            Destination::Source(id) => self.outbox.source(id).map(|source| (source.host.clone(), source.port)),
        }
    }

    /// Whether the configs show that no ACL can hide a transaction from this broker.
    pub(crate) fn sees_all_transactions(&self) -> bool {
        let Some(authorizer) = &self.clients.authorizer else { return true };
        let to = Destination::Broker { id: self.broker_id, purpose: Purpose::HangingTransactions };
        self.clients.logins.credentials(to).is_ok_and(|own| {
            let user = |own: Arc<_>| self.clients.logins.own_user(&own).map(|user| Arc::new(Principal::user(&user)));
            own.map_or_else(|| Some(Principal::anonymous()), user)
                .is_some_and(|own| authorizer.is_super_user(&own.to_string()))
        })
    }

    /// Has a missing topic created. Without `audit`, this broker itself needs the topic. Returns whether a request will
    /// be sent to the controller.
    pub(crate) fn auto_create_topic(&self, image: &Image, name: &str, audit: Option<AuditContext>) -> bool {
        self.controller_clients.auto_topic_creation.request_topic(self.metadata_cache.config_layers(image), name, audit)
    }
}

/// Why a shutdown was not clean.
#[derive(Debug, thiserror::Error)]
pub enum CloseError {
    #[error(transparent)]
    Append(#[from] AppendFailed),
    #[error("{0}")]
    Disk(DiskError),
}
