//! The group coordinators of this broker, and how handlers call them.
//!
//! Source: Kafka `GroupCoordinatorService`.

use std::sync::Arc;

use coordinator::group::{
    Assignor, Body, Caller, ConsumerConfig, GroupConfig, GroupCoordinator, Migration, MirroredOffset, RebalanceCounts,
    Request, Response, ShareBody, ShareResponse,
};
use metadata::{Delta, config::ServerConfig, topic_name::CONSUMER_OFFSETS};
use protocol::{
    ErrorCode,
    records::Compression,
    types::{Now, Str, Uuid},
};
use replica_manager::ReplicaManager;
use server_common::{
    MetadataCache, PendingResult, Permissions, Random, Reply, RequestContext, ResponseBudget, logging::AuditContext,
};
use storage::VerificationGuard;

use super::{
    gather,
    group_metadata::Current,
    runtime::{CoordinatorKind, CoordinatorRuntime, WorkerNotifiers},
    static_config,
};

impl CoordinatorKind for GroupCoordinator {
    const TOPIC: &'static str = CONSUMER_OFFSETS;
    type Settings = (GroupConfig, Arc<Current>, Arc<RebalanceCounts>);

    fn new((config, metadata, rebalances): &Self::Settings) -> Self {
        Self::new(config.clone(), Arc::<Current>::clone(metadata)).counting(Arc::clone(rebalances))
    }

    fn has_state_of(&self, other: &Self) -> bool {
        self.state() == other.state()
    }

    fn refuse(request: &Request<'_>, error: ErrorCode) -> Response {
        request.body.refuse(&request.caller, error)
    }
}

/// The client that sent a request.
#[derive(Clone, Copy, Debug)]
pub struct GroupClient<'a> {
    /// The version of the request.
    pub version: i16,
    /// Its client id.
    pub id: Option<&'a Str<'a>>,
    /// Its address: a slash and the IP address.
    pub host: &'a str,
    /// The memory left for the response.
    pub room: &'a ResponseBudget,
    /// What it may do; `None` for everything.
    pub permissions: Option<&'a Permissions>,
}

impl<'a> From<&'a RequestContext<'_>> for GroupClient<'a> {
    fn from(cx: &'a RequestContext<'_>) -> Self {
        let (version, id, host) = (cx.version(), cx.client_id.as_ref(), cx.peer.host());
        Self { version, id, host, room: &cx.budget, permissions: cx.permissions.as_ref() }
    }
}

/// The group coordinators of this broker.
#[derive(Debug)]
pub struct GroupCoordinatorService {
    /// One coordinator for each partition of `__consumer_offsets` that this broker leads.
    pub runtime: CoordinatorRuntime<GroupCoordinator>,
    /// Counts the rebalances of its groups.
    pub rebalances: Arc<RebalanceCounts>,
    metadata: Arc<Current>,
    random: Arc<Random>,
}

impl GroupCoordinatorService {
    /// Starts without coordinators.
    pub(crate) fn new(
        config: GroupConfig,
        compression: Compression,
        metadata_cache: Arc<MetadataCache>,
        replicas: Arc<ReplicaManager>,
        random: Arc<Random>,
        notifies: WorkerNotifiers,
    ) -> Self {
        let metadata = Arc::new(Current::new(Arc::clone(&metadata_cache), Arc::clone(&replicas)));
        let rebalances = Arc::<RebalanceCounts>::default();
        let settings = (config, Arc::clone(&metadata), Arc::clone(&rebalances));
        Self {
            runtime: CoordinatorRuntime::new(settings, metadata_cache, replicas, notifies).writing(compression),
            rebalances,
            metadata,
            random,
        }
    }

    /// Applies a change of the metadata. This node's partitions have applied it already.
    pub fn apply(&self, delta: &Delta, now: Now) {
        self.metadata.apply(delta);
        self.runtime.apply(delta);
        let deleted = delta.topics_deleted.iter().map(|(id, topic)| (topic.name.to_string(), *id)).collect::<Vec<_>>();
        self.topics_deleted(&deleted, now);
    }

    /// Asks the coordinator of `group`, and converts its response with `convert`.
    pub fn submit<R: Send + 'static>(
        &self,
        client: GroupClient<'_>,
        group: &Str<'_>,
        body: Body<'_>,
        now: Now,
        convert: impl FnOnce(Response) -> R + Send + 'static,
    ) -> Reply<R> {
        gather::mapped(self.schedule(client, group, body, now), convert)
    }

    /// The same for a request whose changes appear in the audit log.
    pub fn submit_audited<R: Send + 'static>(
        &self,
        cx: &RequestContext<'_>,
        group: &Str<'_>,
        body: Body<'_>,
        now: Now,
        convert: impl FnOnce(Response) -> R + Send + 'static,
    ) -> Reply<R> {
        let audit = cx.audit_context();
        let submit = |caller: Caller<'_>| self.runtime.submit_audited(&audit, group, Request { caller, body }, now);
        gather::mapped(self.with_caller(cx.into(), submit), convert)
    }

    /// Passes a request to the coordinator of `group`. The result may be ready at once.
    pub fn schedule(
        &self,
        client: GroupClient<'_>,
        group: &Str<'_>,
        body: Body<'_>,
        now: Now,
    ) -> PendingResult<Response> {
        self.ask_in(self.runtime.partition_of(group).unwrap_or(-1), client, body, now)
    }

    /// Sends the same request to every group coordinator on this broker.
    pub fn submit_to_all(&self, client: GroupClient<'_>, body: &Body<'_>, now: Now) -> Vec<PendingResult<Response>> {
        self.runtime.partitions().into_iter().map(|index| self.ask_in(index, client, body.clone(), now)).collect()
    }

    /// Asks the coordinator of `group` on behalf of this broker, not of a client. The log names its changes with
    /// `audit`.
    pub fn submit_internal(
        &self,
        audit: Option<&AuditContext>,
        group: &Str<'_>,
        body: Body<'_>,
        now: Now,
    ) -> Reply<Response> {
        let topics = self.metadata.snapshot(None);
        let caller =
            Caller { version: 0, client_id: "", client_host: "", random: [0; 16], topics: &topics, room: &|_| true };
        let pending = match audit {
            Some(audit) => self.runtime.submit_audited(audit, group, Request { caller, body }, now),
            None => self.runtime.submit(group, Request { caller, body }, now),
        };
        gather::mapped(pending, |response| response)
    }

    /// Offers the coordinator of a partition the offsets that its groups have committed at a mirror's source.
    pub fn mirror_offsets(&self, partition: i32, offsets: &[MirroredOffset], now: Now) -> PendingResult<Response> {
        let client = GroupClient { version: 0, id: None, host: "", room: &ResponseBudget::new(0), permissions: None };
        self.ask_in(partition, client, Body::MirrorOffsets(offsets), now)
    }

    /// Asks every coordinator on this broker for the offsets that a mirror has copied in `topics`.
    pub fn mirrored_offsets(&self, topics: &[Arc<str>], now: Now) -> Vec<PendingResult<Response>> {
        let client = GroupClient { version: 0, id: None, host: "", room: &ResponseBudget::new(0), permissions: None };
        self.submit_to_all(client, &Body::MirroredOffsets(topics), now)
    }

    /// Tells every coordinator on this broker that the offsets copied in `topics` are no longer ahead of any topic.
    pub fn mirror_caught_up(&self, topics: &[Arc<str>], now: Now) -> Vec<PendingResult<Response>> {
        let client = GroupClient { version: 0, id: None, host: "", room: &ResponseBudget::new(0), permissions: None };
        self.submit_to_all(client, &Body::MirrorCaughtUp(topics), now)
    }

    /// Asks the group coordinator about what a share group has read, or reports it.
    pub fn submit_share(&self, group: &Str<'_>, body: ShareBody<'_>, now: Now) -> Reply<ShareResponse> {
        self.submit_internal(None, group, Body::Share(group.borrowed(), body), now).map(|response| match response {
            Response::Share(response) => response,
            other => unreachable!("a question about a share group was answered with {other:?}"),
        })
    }

    fn ask_in(&self, partition: i32, client: GroupClient<'_>, body: Body<'_>, now: Now) -> PendingResult<Response> {
        self.submit_transactional(partition, client, body, None, now)
    }

    /// Asks the coordinator of a partition for something that belongs to a transaction: see
    /// [`CoordinatorRuntime::submit_transactional`].
    pub fn submit_transactional(
        &self,
        partition: i32,
        client: GroupClient<'_>,
        body: Body<'_>,
        guard: Option<&VerificationGuard>,
        now: Now,
    ) -> PendingResult<Response> {
        self.with_caller(client, |caller| {
            self.runtime.submit_transactional(partition, Request { caller, body }, guard, now)
        })
    }

    fn with_caller<T>(&self, client: GroupClient<'_>, ask: impl FnOnce(Caller<'_>) -> T) -> T {
        let topics = self.metadata.snapshot(client.permissions);
        let client_id = client.id.map(Str::to_text).unwrap_or_default();
        let room = |bytes| client.room.try_reserve(bytes);
        let caller = Caller {
            version: client.version,
            client_id: &client_id,
            client_host: client.host,
            random: self.random.uuid().0,
            topics: &topics,
            room: &room,
        };
        ask(caller)
    }

    /// Deletes the committed offsets of deleted topics.
    fn topics_deleted(&self, deleted: &[(String, Uuid)], now: Now) {
        if deleted.is_empty() {
            return;
        }
        let (topics, deleted) = (Arc::new(self.metadata.snapshot(None)), Arc::<[_]>::from(deleted));
        for partition in self.runtime.partitions() {
            let (topics, deleted) = (Arc::clone(&topics), Arc::clone(&deleted));
            self.runtime.tell(partition, now, move |tell| {
                let caller = Caller {
                    version: 0,
                    client_id: "",
                    client_host: "",
                    random: [0; 16],
                    topics: &*topics,
                    room: &|_| true,
                };
                tell(Request { caller, body: Body::TopicsDeleted(&deleted) });
            });
        }
    }
}

/// The configs of groups from the file.
pub(crate) fn group_config(config: &ServerConfig) -> GroupConfig {
    let groups = &config.groups;
    GroupConfig {
        min_session_timeout_ms: groups.min_session_timeout_ms,
        max_session_timeout_ms: groups.max_session_timeout_ms,
        initial_rebalance_delay_ms: groups.initial_rebalance_delay_ms.max(0) as u64,
        max_size: groups.max_size as usize,
        consumer: ConsumerConfig {
            max_size: groups.consumer_max_size as usize,
            assignors: groups.consumer_assignors.iter().filter_map(|name| Assignor::named(name)).collect(),
            migration: Migration {
                upgrade: ["BIDIRECTIONAL", "UPGRADE"].contains(&groups.consumer_migration_policy.as_str()),
                downgrade: ["BIDIRECTIONAL", "DOWNGRADE"].contains(&groups.consumer_migration_policy.as_str()),
            },
        },
        streams_max_size: groups.streams_max_size as usize,
        share_max_size: static_config(config, "group.share.max.size"),
        share_retry_ms: static_config(config, "group.share.initialize.retry.interval.ms") as u64,
        commit_timeout_ms: static_config(config, "offsets.commit.timeout.ms") as u64,
        offset_metadata_max: groups.offset_metadata_max_bytes as usize,
        offsets_retention_ms: groups.offsets_retention_ms,
        offsets_retention_check_interval_ms: groups.offsets_retention_check_interval_ms.max(1) as u64,
    }
}
