//! A round that records the leaders' findings, lists the source's topics, reads their configs, and asks the controller
//! for what [`plan`] finds missing. The first one records the source's cluster ID instead.

use std::{
    collections::VecDeque,
    task::{Poll, ready},
};

use metadata::{
    config::ResourceType,
    image::Configs,
    mirror::{Expression, Phase, TopicMirror, TopicState, config_name, keys},
};
use protocol::{
    ErrorCode,
    messages::{
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
        metadata::{MetadataRequest, MetadataResponse},
    },
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind, SyncTask},
};
use server_common::{
    RawResponse,
    logging::{STATE, join_bounded, truncate},
};

use self::{
    absent::Probes,
    findings::Recorder,
    plan::{Destination, Local, SourceTopic},
};
use super::{
    MirrorContext,
    controller::{BATCH_MAX, ControllerCall, Write, set_configs, set_state},
    fault, omission_in,
    requests::request_metadata,
    rounds::{Round, Scope},
};
use crate::source_client::{self, SourceRequest, Target};

mod absent;
mod configs;
mod findings;
mod plan;

/// A request adds no more partitions than this, unless one topic needs them.
const PARTITIONS_MAX: i32 = 2_000;

const TIMEOUT_MS: i32 = 30_000;

type SourceTopics = SortedMap<String, SourceTopic>;

#[derive(Default)]
pub(super) enum TopicsRound {
    #[default]
    Start,
    Recording(Recorder),
    Listing(SourceRequest),
    Describing {
        topics: SourceTopics,
        undescribed: Vec<String>,
        request: Option<SourceRequest>,
        probes: Box<Probes>,
    },
    Writing(VecDeque<ControllerCall>),
}

impl Round for TopicsRound {
    const TASK: SyncTask = SyncTask::Topics;

    fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>> {
        loop {
            *self = match self {
                Self::Start => Self::Recording(Recorder::new(cx, scope)),
                Self::Recording(recorder) => {
                    ready!(recorder.poll(cx, scope));
                    let members = cx.members(&scope.mirror);
                    let follows = members.values().any(|member| member.state <= TopicState::Mirroring);
                    if scope.mirror.phase != Phase::Active && !follows {
                        return scope.idle();
                    }
                    Self::Listing(request_metadata(cx, &mut scope.client, Target::Any, None))
                }
                Self::Listing(request) => {
                    let response = ready!(cx.receive(&mut scope.client, request))?;
                    Self::listed(cx, scope, &source_client::decode::<MetadataRequest<'_>>(&response)?)?
                }
                Self::Describing { topics, undescribed, request, probes } => {
                    ready!(probes.poll(cx, scope))?;
                    while request.is_some() || !undescribed.is_empty() {
                        let sent = request.get_or_insert_with(|| {
                            let batch = undescribed.split_off(undescribed.len().saturating_sub(BATCH_MAX));
                            cx.send(&mut scope.client, Target::Any, describe(batch), i16::MAX)
                        });
                        read_configs(&ready!(cx.receive(&mut scope.client, sent))?, topics)?;
                        *request = None;
                    }
                    probes.report(scope);
                    Self::Writing(calls(cx, scope, topics, probes))
                }
                Self::Writing(calls) => return write(cx, scope, calls),
            };
        }
    }
}

impl TopicsRound {
    fn listed(cx: &MirrorContext<'_>, scope: &mut Scope, metadata: &MetadataResponse<'_>) -> Result<Self, MirrorFault> {
        scope.client.update(metadata)?;
        let mirror = &*scope.mirror;
        if mirror.source_cluster_id.is_none() {
            let id = metadata.cluster_id.as_ref().filter(|id| !id.is_empty());
            let id = id.ok_or_else(|| fault(MirrorFaultKind::Unsupported, "the source reports no cluster ID"))?;
            let config = (config_name(&mirror.name, keys::SOURCE_CLUSTER_ID), id.to_text().into_owned());
            let change = [set_configs(ResourceType::Broker, "", [config])];
            // The changed config starts the next round.
            return Ok(Self::Writing(ControllerCall::alter_configs(&change).collect()));
        }
        let (mut topics, mut names) = (SortedMap::new(), Vec::new());
        for topic in metadata.topics.iter().filter(|topic| !topic.is_internal) {
            let Some(name) = topic.name.as_ref().map(|name| name.to_text()) else { continue };
            names.push(name.clone());
            if !mirror.includes_topic(&name) && cx.member(mirror, &name).is_none() {
                continue;
            }
            let partitions = match i32::try_from(topic.partitions.len()) {
                Ok(count @ 1..) if topic.error_code.is_none() => Ok(count),
                _ if topic.error_code.is_none() => {
                    Err(source_client::rejected("Metadata", ErrorCode::LEADER_NOT_AVAILABLE))
                }
                _ => Err(source_client::rejected("Metadata", topic.error_code)),
            };
            // A reassignment adds replicas to some partitions.
            let replicas = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(0);
            let configs = Err(fault(MirrorFaultKind::Unreachable, "the source did not describe the topic's configs"));
            let id = Some(topic.topic_id).filter(|id| !id.is_zero());
            topics.insert(name.into_owned(), SourceTopic { id, partitions, replicas, configs });
        }
        let (undescribed, probes) = (topics.keys().cloned().collect(), Probes::send(cx, scope, &names, &topics));
        Ok(Self::Describing { topics, undescribed, request: None, probes: Box::new(probes) })
    }
}

fn local<'a>(cx: &MirrorContext<'a>, name: &str) -> Option<Local<'a>> {
    let topic = cx.image.topics.by_name(name)?;
    Some(Local {
        id: topic.id,
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replicas: topic.partitions.values().map(|partition| partition.replicas.len()).min().unwrap_or(0),
        member: TopicMirror::of_topic(cx.image, name),
        configs: cx.image.configs.topic(name).map(|configs| &**configs),
    })
}

fn describe(topics: Vec<String>) -> DescribeConfigsRequest<'static> {
    let resource = |name: String| DescribeConfigsResource {
        resource_type: ResourceType::Topic.code(),
        resource_name: name.into(),
        configuration_keys: Some(configs::source_keys().map(Into::into).collect()),
    };
    DescribeConfigsRequest { resources: topics.into_iter().map(resource).collect(), ..Default::default() }
}

fn read_configs(response: &RawResponse, topics: &mut SourceTopics) -> Result<(), MirrorFault> {
    for result in source_client::decode::<DescribeConfigsRequest<'_>>(response)?.results {
        let Some(topic) = topics.get_mut(&*result.resource_name.to_text()) else { continue };
        let values = result.configs.iter().filter_map(|config| {
            let key = configs::source_keys().find(|key| config.name == *key)?;
            Some((key.to_owned(), truncate(&config.value.as_ref()?.to_text())))
        });
        topic.configs = match result.error_code {
            ErrorCode::NONE => Ok(values.collect::<Configs>()),
            error => Err(source_client::rejected("DescribeConfigs", error)),
        };
    }
    Ok(())
}

/// The mirror with which the source copies this topic from this cluster.
fn copy_of_ours(cx: &MirrorContext<'_>, name: &str, source: &SourceTopic) -> Option<String> {
    let (member, id) = source.member().zip(cx.image.topics.id(name))?;
    (member.is_read_only() && member.source_topic_id == Some(id)).then_some(member.name)
}

fn destination(cx: &MirrorContext<'_>, topics: &SourceTopics) -> Destination {
    let layers = cx.metadata_cache.config_layers(cx.image);
    Destination {
        has_store: cx.has_remote_storage,
        max_replicas: (!layers.is_set("default.replication.factor")).then(|| cx.image.cluster.brokers.len()),
        min_isr: layers.int("min.insync.replicas"),
        mirrored_by: topics.iter().filter_map(|(name, source)| copy_of_ours(cx, name, source)).collect(),
    }
}

fn calls(
    cx: &MirrorContext<'_>,
    scope: &mut Scope,
    topics: &SourceTopics,
    probes: &Probes,
) -> VecDeque<ControllerCall> {
    let (mut created, mut grown, mut altered) = (Vec::new(), Vec::new(), Vec::new());
    let destination = destination(cx, topics);
    for (name, source) in topics {
        let local = local(cx, name);
        let plan = plan::plan(&scope.mirror, name, source, local.as_ref(), &destination);
        scope.omissions.extend(plan.fault.map(|fault| omission_in(name, name, fault)));
        if let Some(local) = local {
            let topic = |count| CreatePartitionsTopic { name: name.clone().into(), count, assignments: None };
            grown.extend(plan.partitions.map(|count| (count - local.partitions, topic(count))));
            altered.extend((!plan.configs.is_empty()).then(|| set_configs(ResourceType::Topic, name, plan.configs)));
        } else if let Some(count) = plan.partitions {
            let configs = plan.configs.into_iter();
            let configs =
                configs.map(|(key, value)| CreatableTopicConfig { name: key.into(), value: Some(value.into()) });
            let topic = CreatableTopic {
                name: name.clone().into(),
                num_partitions: count,
                replication_factor: plan.replication_factor.unwrap_or(-1),
                assignments: Vec::new(),
                configs: configs.collect(),
            };
            created.push((count, topic));
        }
    }
    let members = cx.members(&scope.mirror);
    // During a switchover, the source's own mirror may be about to create a topic that has only just joined. That is
    // over once the topics that were selected along with it flow only this way.
    let is_reversed = |expression: &Expression| {
        let mut copies = topics.iter().filter(|(name, source)| copy_of_ours(cx, name, source).is_some());
        let mut mirroring = members.iter().filter(|(_, member)| member.state == TopicState::Mirroring);
        !copies.any(|(name, _)| expression.matches(name)) && mirroring.any(|(name, _)| expression.matches(name))
    };
    for (name, member) in members.iter().filter(|(name, _)| probes.is_absent(name)) {
        scope.omissions.push(findings::orphan(name, member));
        let mut selecting = scope.mirror.topics_include.iter().filter(|expression| expression.matches(name));
        if (member.state != TopicState::LogAlignment || selecting.any(is_reversed)) && cx.is_upgraded() {
            protocol::mark!("mirror.keeps-orphan");
            altered.push(set_state(name, &TopicMirror { is_orphan: true, ..member.next(member.state) }));
        }
    }
    let (timeout_ms, validate_only) = (TIMEOUT_MS, false);
    let created =
        batches(created).map(|topics| Write::CreateTopics(CreateTopicsRequest { topics, timeout_ms, validate_only }));
    let grown = batches(grown)
        .map(|topics| Write::CreatePartitions(CreatePartitionsRequest { topics, timeout_ms, validate_only }));
    created.chain(grown).map(ControllerCall::new).chain(ControllerCall::alter_configs(&altered)).collect()
}

/// Splits topics, each with the number of partitions that it adds, into requests.
fn batches<T>(topics: Vec<(i32, T)>) -> impl Iterator<Item = Vec<T>> {
    let mut topics = topics.into_iter().peekable();
    std::iter::from_fn(move || {
        let (mut total, first) = topics.next()?;
        let mut batch = vec![first];
        while batch.len() < BATCH_MAX
            && let Some((count, topic)) = topics.next_if(|(count, _)| total.saturating_add(*count) <= PARTITIONS_MAX)
        {
            total += count;
            batch.push(topic);
        }
        Some(batch)
    })
}

fn write(
    cx: &MirrorContext<'_>,
    scope: &mut Scope,
    calls: &mut VecDeque<ControllerCall>,
) -> Poll<Result<(), MirrorFault>> {
    while let Some(call) = calls.front_mut() {
        let results = ready!(call.poll(cx))?;
        if scope.mirror.source_cluster_id.is_none() {
            // This round has copied nothing, so it must not count as a success.
            let rejection = results.iter().find_map(|written| written.fault());
            return Poll::Ready(rejection.map_or_else(|| super::require_cluster_id(&scope.mirror), Err));
        }
        scope
            .omissions
            .extend(results.iter().filter_map(|it| Some(omission_in(&it.resource, &it.resource, it.fault()?))));
        let done = results.into_iter().filter(|it| it.error.is_none()).map(|it| it.resource).collect::<Vec<_>>();
        if !done.is_empty() {
            let (mirror, topics) = (&*scope.mirror.name, join_bounded(done.into_iter()));
            match call.write {
                Write::CreateTopics(_) => tracing::info!(target: STATE, mirror, topics, "created mirror topics"),
                _ => tracing::info!(target: STATE, mirror, topics, "updated mirror topics from their source"),
            }
        }
        calls.pop_front();
    }
    Poll::Ready(Ok(()))
}
