//! Metadata (key 3), versions 0–13: topics with their partitions and leaders, and the brokers.
//!
//! - A null list asks for all topics, an empty one for none. v0 has no null, so an empty list asks for all. From v10
//!   on, requests can name topics by id; if name and id disagree, the id wins (v12). An unknown name is error 3, an
//!   unknown id 100, an illegal name 17.
//! - A topic that is named twice is listed once.
//! - Brokers are listed with the address that they advertise for the listener that the request came in on. Brokers
//!   without that listener are left out. A partition whose leader lacks it is LISTENER_NOT_FOUND (v6+;
//!   LEADER_NOT_AVAILABLE before).
//! - v0 lists only replicas that are up, with REPLICA_NOT_AVAILABLE if some are missing.
//! - The controller in the response is a broker, since all brokers forward controller requests. It is this one, or
//!   another while this one is fenced.
//! - Topics are created automatically if the request (v4+; always before) and `auto.create.topics.enable` allow it. The
//!   response then waits for the topic, a second at most, because some clients do not ask again. This never happens for
//!   "all topics", nor for a name that is illegal, differs from another only in `.` and `_`, or is included in a
//!   mirror that has not been stopped.
//! - Authorized operations: of the cluster in v8–v10, of topics from v8 on.
//! - A topic that the client may not describe is TOPIC_AUTHORIZATION_FAILED, whether it exists or not. If the client
//!   asks for all topics, it is left out.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::{
    authorizer::{Operation, Resource, ResourceKind},
    image::{Image, PartitionImage, TopicImage},
    topic_name,
};
use protocol::{
    ErrorCode,
    messages::metadata::{
        MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    },
    sorted::SortedSet,
    types::{BrokerId, Monotonic, Now, Str, Uuid},
};
use server_common::{
    BrokenPromise, DelayedOperation, MetadataCache, PendingResult, Permissions, Reply, RequestContext,
};

use crate::node::Node;

/// How long a response waits for new topics.
const NEW_TOPICS_MS: u64 = 1000;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: MetadataRequest<'_>,
    now: Now,
) -> Reply<MetadataResponse<'static>> {
    let version = cx.version();
    let image = cx.image(&node.metadata_cache);
    let with_operations = request.include_topic_authorized_operations;
    let all = match &request.topics {
        None => true,
        Some(topics) => version == 0 && topics.is_empty(),
    };
    let listener = &*cx.peer.listener;
    let permissions = cx.permissions.as_ref();
    let teller = Teller { image: &image, listener, version, with_operations, permissions };
    let mut builder = TopicsBuilder { teller, topics: Vec::new(), ids: SortedSet::new() };
    let mut new = SortedSet::new();
    if all {
        let may_see = |topic: &&Arc<TopicImage>| cx.is_authorized(Operation::Describe, Resource::topic(&topic.name));
        if permissions.is_none_or(|permissions| permissions.sees_any(ResourceKind::Topic)) {
            image.topics.iter().filter(may_see).for_each(|topic| builder.known(topic));
        }
    } else {
        let may_create = (version < 4 || request.allow_auto_topic_creation) && node.config.logs.auto_create_topics;
        let mut seen = SortedSet::new();
        for asked in request.topics.unwrap_or_default() {
            if !asked.topic_id.is_zero() {
                builder.by_id(asked.topic_id, asked.name.as_ref());
                continue;
            }
            let Some(name) = asked.name else {
                let code = if version >= 12 { ErrorCode::UNKNOWN_SERVER_ERROR } else { ErrorCode::INVALID_REQUEST };
                builder.failed(code, (version < 12).then_some(Str::EMPTY), Uuid::ZERO);
                continue;
            };
            if !seen.insert(name.clone().into_owned()) {
                continue;
            }
            let text = name.to_text();
            let mut refuse = || {
                builder.failed(ErrorCode::TOPIC_AUTHORIZATION_FAILED, Some(name.clone().into_owned()), Uuid::ZERO);
            };
            if !cx.authorize(Operation::Describe, Resource::topic(&text)) {
                refuse();
            } else if let Some(topic) = image.topics.by_name(&text) {
                builder.known(topic);
            } else if topic_name::check(&text).is_err() {
                builder.missing(ErrorCode::INVALID_TOPIC_EXCEPTION, &name);
            } else if may_create
                && !cx.is_authorized(Operation::Create, Resource::CLUSTER)
                && !cx.authorize(Operation::Create, Resource::topic(&text))
            {
                refuse();
            } else {
                // Brokers create `__remote_log_metadata` themselves, with as many replicas as it needs.
                if may_create
                    && text != topic_name::REMOTE_LOG_METADATA
                    && image.topics.colliding_with(&text).is_none()
                    && node.controller_clients.auto_topic_creation.reserved.mirror_of(&image, &text).is_none()
                    && node.auto_create_topic(&image, &text, Some(cx.audit_context()))
                {
                    new.insert(text.into_owned());
                }
                builder.missing(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, &name);
            }
        }
    }
    let topics = builder.topics;
    let response = MetadataResponse {
        brokers: teller.brokers(&topics),
        cluster_id: Some(node.cluster_id.clone().into()),
        controller_id: super::for_the_controller(node, &image, listener),
        topics,
        cluster_authorized_operations: match permissions {
            _ if !request.include_cluster_authorized_operations => i32::MIN,
            None => metadata::AUTHORIZED_CLUSTER,
            Some(permissions) if permissions.authorize(Operation::Describe, Resource::CLUSTER) => {
                permissions.operations(Resource::CLUSTER, metadata::AUTHORIZED_CLUSTER)
            }
            Some(_) => 0,
        },
        ..MetadataResponse::default()
    };
    if new.is_empty() {
        return response.into();
    }
    let deadline = now.mono.plus_ms(NEW_TOPICS_MS);
    let creation = node.controller_clients.auto_topic_creation.wait_for(new, deadline);
    let Some(creation) = creation else { return response.into() };
    let (metadata_cache, listener) = (Arc::clone(&node.metadata_cache), Arc::clone(&cx.peer.listener));
    let permissions = cx.permissions.clone();
    Reply::later(Held { creation, deadline, metadata_cache, listener, version, with_operations, permissions, response })
}

/// A response that waits for topics which are being made.
struct Held {
    creation: PendingResult<()>,
    deadline: Monotonic,
    metadata_cache: Arc<MetadataCache>,
    listener: Arc<str>,
    version: i16,
    with_operations: bool,
    permissions: Option<Permissions>,
    /// The response without them.
    response: MetadataResponse<'static>,
}

impl DelayedOperation for Held {
    type Output = MetadataResponse<'static>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        if self.creation.poll(waker).is_pending() && now.mono < self.deadline {
            return Poll::Pending;
        }
        let image = self.metadata_cache.image();
        let Self { listener, version, with_operations, permissions, .. } = self;
        let permissions = permissions.as_ref().map(|permissions| permissions.refreshed(Arc::clone(&image), now.mono));
        let (version, with_operations, permissions) = (*version, *with_operations, permissions.as_ref());
        let teller = Teller { image: &image, listener, version, with_operations, permissions };
        let mut response = std::mem::take(&mut self.response);
        response.brokers = teller.brokers(&response.topics);
        for told in response.topics.iter_mut().filter(|told| told.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
            if let Some(topic) = told.name.as_ref().and_then(|name| image.topics.by_name(&name.to_text()))
                && teller.may_describe(topic)
            {
                *told = teller.topic(topic);
            }
        }
        Poll::Ready(Ok(response))
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.deadline)
    }
}

struct TopicsBuilder<'i> {
    teller: Teller<'i>,
    topics: Vec<MetadataResponseTopic<'static>>,
    /// The ids of `topics`.
    ids: SortedSet<Uuid>,
}

impl TopicsBuilder<'_> {
    fn by_id(&mut self, id: Uuid, name: Option<&Str<'_>>) {
        if self.ids.contains(&id) {
            return;
        }
        let image = self.teller.image;
        match image.topics.by_id(id) {
            Some(topic) if self.teller.may_describe(topic) => self.known(topic),
            Some(_) => {
                let name = (self.teller.version < 12).then_some(Str::EMPTY);
                self.failed(ErrorCode::TOPIC_AUTHORIZATION_FAILED, name, id);
            }
            None => {
                let name =
                    if self.teller.version >= 12 { None } else { Some(name.cloned().unwrap_or_default().into_owned()) };
                self.failed(ErrorCode::UNKNOWN_TOPIC_ID, name, id);
            }
        }
    }

    fn known(&mut self, topic: &TopicImage) {
        self.ids.insert(topic.id);
        self.topics.push(self.teller.topic(topic));
    }

    /// Adds a name that the client may describe, and that no topic has.
    fn missing(&mut self, error_code: ErrorCode, name: &Str<'_>) {
        self.failed(error_code, Some(name.clone().into_owned()), Uuid::ZERO);
        let told = self.topics.last_mut().expect("it was just added");
        told.topic_authorized_operations = self.teller.operations(&name.to_text());
    }

    fn failed(&mut self, error_code: ErrorCode, name: Option<Str<'static>>, topic_id: Uuid) {
        let is_internal = name.as_ref().is_some_and(|name| topic_name::is_internal(&name.to_text()));
        self.ids.insert(topic_id);
        self.topics.push(MetadataResponseTopic {
            error_code,
            name,
            topic_id,
            is_internal,
            ..MetadataResponseTopic::default()
        });
    }
}

/// Describes an image to clients of one listener.
#[derive(Clone, Copy)]
struct Teller<'i> {
    image: &'i Image,
    listener: &'i str,
    version: i16,
    with_operations: bool,
    permissions: Option<&'i Permissions>,
}

impl Teller<'_> {
    fn may_describe(&self, topic: &TopicImage) -> bool {
        self.permissions
            .is_none_or(|permissions| permissions.authorize(Operation::Describe, Resource::topic(&topic.name)))
    }

    fn operations(&self, topic: &str) -> i32 {
        match self.permissions {
            _ if !self.with_operations => i32::MIN,
            None => metadata::AUTHORIZED_TOPIC,
            Some(permissions) => permissions.operations(Resource::topic(topic), metadata::AUTHORIZED_TOPIC),
        }
    }

    /// The unfenced brokers or, if there are none, the fenced ones. That happens when a whole cluster shuts down.
    /// After a response with topics but no brokers, librdkafka forgets every address and never reconnects.
    fn brokers(&self, topics: &[MetadataResponseTopic<'_>]) -> Vec<MetadataResponseBroker<'static>> {
        let cluster = &self.image.cluster;
        let lists_fenced = !topics.is_empty() && cluster.reachable(self.listener).next().is_none();
        let listed = cluster.brokers.values().filter(|broker| lists_fenced || !broker.fenced);
        let listed = listed.filter_map(|broker| Some((broker, broker.listener(self.listener)?)));
        let broker = listed.map(|(broker, endpoint)| MetadataResponseBroker {
            node_id: broker.id,
            host: endpoint.host.clone().into(),
            port: endpoint.port.into(),
            rack: broker.rack.clone().map(Into::into),
        });
        broker.collect()
    }

    fn topic(&self, topic: &TopicImage) -> MetadataResponseTopic<'static> {
        let partitions = topic.partitions.iter().map(|(&index, partition)| self.partition(index, partition));
        MetadataResponseTopic {
            error_code: ErrorCode::NONE,
            name: Some(topic.name.to_string().into()),
            topic_id: topic.id,
            is_internal: topic_name::is_internal(&topic.name),
            partitions: partitions.collect(),
            topic_authorized_operations: self.operations(&topic.name),
        }
    }

    fn partition(&self, partition_index: i32, partition: &PartitionImage) -> MetadataResponsePartition {
        let is_online = |id: &BrokerId| self.image.cluster.is_reachable(*id, partition, self.listener);
        let told = |ids: &[BrokerId]| {
            let is_alive = |id: &&BrokerId| self.image.cluster.endpoint(**id, self.listener).is_some();
            if self.version > 0 { ids.to_vec() } else { ids.iter().filter(is_alive).copied().collect() }
        };
        let (replica_nodes, isr_nodes) = (told(&partition.replicas), told(&partition.isr));
        let leader = partition.leader.and_then(|id| self.image.cluster.broker(id));
        let error_code = match leader {
            None => ErrorCode::LEADER_NOT_AVAILABLE,
            Some(leader) if leader.listener(self.listener).is_none() => {
                if self.version >= 6 {
                    ErrorCode::LISTENER_NOT_FOUND
                } else {
                    ErrorCode::LEADER_NOT_AVAILABLE
                }
            }
            Some(_) if replica_nodes.len() < partition.replicas.len() || isr_nodes.len() < partition.isr.len() => {
                ErrorCode::REPLICA_NOT_AVAILABLE
            }
            Some(_) => ErrorCode::NONE,
        };
        let leader = leader.filter(|leader| leader.listener(self.listener).is_some());
        MetadataResponsePartition {
            error_code,
            partition_index,
            leader_id: leader.map_or(BrokerId(-1), |leader| leader.id),
            leader_epoch: partition.leader_epoch,
            replica_nodes,
            isr_nodes,
            offline_replicas: partition.replicas.iter().filter(|id| !is_online(id)).copied().collect(),
        }
    }
}
