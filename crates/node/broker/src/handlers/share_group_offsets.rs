//! Administrators' requests about the progress of share groups: DescribeShareGroupOffsets (key 90),
//! AlterShareGroupOffsets (91) and DeleteShareGroupOffsets (92).
//!
//! The progress in a partition is the offset where delivery starts. Its lag is the number of unfinished records from
//! there to the end of the log. Apache Kafka knows neither until the first record is acknowledged or released. Milena
//! stores the start earlier, but shows it only in the tagged `status`, which also has the exact start offset.
//!
//! Offsets can only be changed while the group has no members.
//!
//! Source: Kafka `GroupCoordinatorService.describeShareGroupOffsets`, `alterShareGroupOffsets`,
//! `deleteShareGroupOffsets`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use coordinator::{
    group::{ShareBody, ShareResponse, Topics},
    share_state::{Body, Response},
};
use coordinator_runtime::{Altered, Gather, ShareOffsets, all};
use protocol::{
    ErrorCode,
    messages::{
        alter_share_group_offsets::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse},
        delete_share_group_offsets::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse},
        describe_share_group_offsets::{
            DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponse,
            DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
            DescribeShareGroupOffsetsResponseTopic as Topic,
        },
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset, Str, Timestamp, Uuid},
};
use replica_manager::FetchIsolation;
use replication::{fetch_session::TopicKey, share_session::Key};
use server_common::{
    BrokenPromise, DelayedOperation, Destination, PendingResponse, Purpose, Reply, RequestContext,
    logging::{Change, join_bounded},
};

use crate::node::Node;

/// How long another broker has to say where its logs end.
const RESPONSE_TIMEOUT_MS: u64 = 10_000;

pub(crate) fn describe(
    node: &Node,
    _: &RequestContext<'_>,
    request: DescribeShareGroupOffsetsRequest<'_>,
    now: Now,
) -> Reply<DescribeShareGroupOffsetsResponse<'static>> {
    // Each costs a request for every partition, so a client cannot ask for one group thousands of times.
    let mut seen = SortedSet::new();
    let groups = request.groups.iter().map(|group| {
        if seen.insert(&group.group_id) {
            return describe_group(node, group, now);
        }
        Group {
            group_id: group.group_id.clone().into_owned(),
            error_code: ErrorCode::INVALID_REQUEST,
            error_message: Some("the group appears more than once in the request".into()),
            ..Group::default()
        }
        .into()
    });
    let groups = groups.collect::<Vec<_>>();
    all(groups).map(|groups| DescribeShareGroupOffsetsResponse { throttle_time_ms: 0, groups })
}

fn describe_group(node: &Node, asked: &DescribeShareGroupOffsetsRequestGroup<'_>, now: Now) -> Reply<Group<'static>> {
    let group_id = asked.group_id.clone().into_owned();
    if !node.has_share_groups() {
        return Group { group_id, error_code: ErrorCode::UNSUPPORTED_VERSION, ..Group::default() }.into();
    }
    let (shares, outbox) = (Arc::clone(&node.coordinators.share_partitions), Arc::clone(&node.outbox));
    let (metadata_cache, replicas) = (Arc::clone(&node.metadata_cache), Arc::clone(&node.replicas));
    let (known, unknown) = match &asked.topics {
        None => (node.coordinators.groups.submit_share(&asked.group_id, ShareBody::Partitions, now), Vec::new()),
        Some(topics) => {
            let image = node.image();
            let (mut known, mut unknown) = (Topics::new(), Vec::new());
            for topic in topics {
                let name = topic.topic_name.to_text();
                match image.topics.id(&name) {
                    Some(id) => {
                        let listed = known.entry(id).or_insert_with(|| (Arc::from(&*name), SortedSet::new()));
                        listed.1.extend(&topic.partitions);
                    }
                    None => unknown.push(Topic {
                        topic_name: topic.topic_name.clone().into_owned(),
                        topic_id: Uuid::ZERO,
                        partitions: topic.partitions.iter().map(|index| nothing_known(*index)).collect(),
                    }),
                }
            }
            (Reply::Now(ShareResponse::Partitions(known)), unknown)
        }
    };
    let group = Arc::<str>::from(&*asked.group_id.to_text());
    let include_status = asked.include_status;
    known.and_then(now, move |response, now| {
        let topics = match response {
            ShareResponse::Partitions(topics) => topics,
            ShareResponse::Refused(error_code, message) => {
                let error_message = Some(message.into());
                return Group { group_id, error_code, error_message, ..Group::default() }.into();
            }
            other => unreachable!("a question for partitions was answered with {other:?}"),
        };
        let pending = shares.ask_about(&group, &topics, &Body::ReadSummary, now);
        Gather::reply(pending, |summaries| summaries).and_then(now, move |summaries, now| {
            let keys = topics.iter().flat_map(|(id, (_, partitions))| partitions.iter().map(|index| (*id, *index)));
            let summaries = keys.zip(summaries).collect::<SortedMap<Key, Response>>();
            let read = summaries.iter().filter(|(_, summary)| is_known(summary)).map(|(key, _)| *key);
            let mut ends = Ends::default();
            let image = metadata_cache.image();
            let mut elsewhere = SortedMap::<BrokerId, Vec<ListOffsetsTopic<'static>>>::new();
            for (id, index) in read {
                let local = replicas.topics.find(&TopicKey::Id(id), index);
                let local = local.ok().filter(|partition| partition.check_leader(LeaderEpoch::NONE).is_ok());
                if let Some(partition) = local {
                    ends.found.insert((id, index), Ok(partition.latest_offset(FetchIsolation::HighWatermark).0));
                    continue;
                }
                let topic = image.topics.by_id(id);
                let leader = topic.and_then(|topic| topic.partitions.get(&index)?.leader);
                let (Some(topic), Some(leader)) = (topic, leader) else { continue };
                let partition = ListOffsetsPartition {
                    partition_index: index,
                    timestamp: Timestamp(-1),
                    ..ListOffsetsPartition::default()
                };
                let name = Str::from(topic.name.to_string());
                elsewhere.entry(leader).or_default().push(ListOffsetsTopic { name, partitions: vec![partition] });
            }
            for (id, topics) in elsewhere {
                let request = ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..ListOffsetsRequest::default() };
                let destination = Destination::Broker { id, purpose: Purpose::ShareOffsets };
                ends.asked.push(outbox.send(destination, request, now.mono.plus_ms(RESPONSE_TIMEOUT_MS)));
            }
            ends.names = topics.iter().map(|(id, (name, _))| (name.to_string(), *id)).collect();
            let reply = if ends.asked.is_empty() { Reply::Now(ends.found) } else { Reply::later(ends) };
            reply.map(move |ends| {
                let mut listed = topics.iter().map(|(id, (name, partitions))| Topic {
                    topic_name: Str::from(name.to_string()),
                    topic_id: *id,
                    partitions: partitions
                        .iter()
                        .map(|index| {
                            let summary = &summaries[&(*id, *index)];
                            let status = summary.status.filter(|_| include_status).unwrap_or_default();
                            Partition { status, ..described(*index, summary, ends.get(&(*id, *index))) }
                        })
                        .collect(),
                });
                let topics = listed.by_ref().chain(unknown).collect();
                Group { group_id, topics, ..Group::default() }
            })
        })
    })
}

/// Whether a record was finished or released, or an administrator has set where delivery starts.
fn is_known(summary: &Response) -> bool {
    summary.error.is_none() && summary.start != Offset::NONE && summary.finished >= 0
}

fn nothing_known(partition_index: i32) -> Partition<'static> {
    Partition {
        partition_index,
        start_offset: Offset::NONE,
        leader_epoch: LeaderEpoch(0),
        lag: -1,
        ..Partition::default()
    }
}

fn described(partition_index: i32, summary: &Response, end: Option<&Result<Offset, ErrorCode>>) -> Partition<'static> {
    if !is_known(summary) {
        return nothing_known(partition_index);
    }
    match end.copied().unwrap_or(Err(ErrorCode::LEADER_NOT_AVAILABLE)) {
        Ok(end) => Partition {
            partition_index,
            start_offset: summary.start,
            leader_epoch: summary.leader_epoch,
            lag: (end.0 - summary.start.0 - i64::from(summary.finished)).max(0),
            ..Partition::default()
        },
        Err(error_code) => Partition {
            partition_index,
            error_code,
            error_message: Some(error_code.message().into()),
            ..Partition::default()
        },
    }
}

/// Collects the ends of logs, some of them from other brokers.
#[derive(Default)]
struct Ends {
    found: SortedMap<Key, Result<Offset, ErrorCode>>,
    names: SortedMap<String, Uuid>,
    asked: Vec<PendingResponse>,
}

impl DelayedOperation for Ends {
    type Output = SortedMap<Key, Result<Offset, ErrorCode>>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        let Self { found, names, asked } = self;
        asked.retain_mut(|asked| {
            let Poll::Ready(raw) = asked.poll(now.mono, waker) else { return true };
            let response = raw.as_ref().map_err(|error| *error);
            if let Ok(response) = response.and_then(|raw| raw.read::<ListOffsetsRequest<'_>>()) {
                for topic in &response.topics {
                    let Some(id) = names.get(&*topic.name.to_text()) else { continue };
                    for of in &topic.partitions {
                        let end = if of.error_code.is_none() { Ok(of.offset) } else { Err(of.error_code) };
                        found.insert((*id, of.partition_index), end);
                    }
                }
            }
            false
        });
        if asked.is_empty() { Poll::Ready(Ok(std::mem::take(found))) } else { Poll::Pending }
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.asked.iter().map(PendingResponse::deadline).min()
    }
}

/// Checks that share groups are switched on, and that the id is not empty.
fn check_group(node: &Node, id: &Str<'_>) -> Result<(), ErrorCode> {
    match () {
        () if !node.has_share_groups() => Err(ErrorCode::UNSUPPORTED_VERSION),
        () if id.is_empty() => Err(ErrorCode::INVALID_GROUP_ID),
        () => Ok(()),
    }
}

pub(crate) fn alter(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AlterShareGroupOffsetsRequest<'_>,
    now: Now,
) -> Reply<AlterShareGroupOffsetsResponse<'static>> {
    let failed = |error_code: ErrorCode, message: &'static str| AlterShareGroupOffsetsResponse {
        error_code,
        error_message: Some(message.into()),
        ..AlterShareGroupOffsetsResponse::default()
    };
    if let Err(error) = check_group(node, &request.group_id) {
        return failed(error, error.message()).into();
    }
    let offsets = ShareOffsets::new(&node.coordinators, request.group_id.to_text().into());
    let (group_id, audit) = (request.group_id.clone().into_owned(), cx.audit_context());
    let begun = node.coordinators.groups.submit_share(&request.group_id, ShareBody::Alter(&request.topics), now);
    begun.and_then(now, move |response, now| {
        let alteration = match response {
            ShareResponse::Alter(alteration) => alteration,
            ShareResponse::Refused(error, message) => return failed(error, message).into(),
            other => unreachable!("a change of offsets was answered with {other:?}"),
        };
        let names = alteration.response.iter().map(|topic| (topic.topic_id, topic.topic_name.to_string()));
        let names = names.collect::<SortedMap<_, _>>();
        let under_way = audit.begin(offsets_set(&group_id, &names, &alteration.starts));
        offsets.alter(alteration, now).map(move |Altered { starts, response }| {
            under_way.ended_with(&offsets_set(&group_id, &names, &starts));
            match response {
                Ok(responses) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
                Err((error, message)) => failed(error, message),
            }
        })
    })
}

/// The change for the log. It has no old offsets: only the share coordinators know them.
fn offsets_set(group: &Str<'_>, names: &SortedMap<Uuid, String>, starts: &[(Uuid, i32, Offset)]) -> Vec<Change> {
    let name = |id| names.get(id).map_or("", String::as_str);
    let new = join_bounded(starts.iter().map(|(id, index, start)| format!("{}-{index}: {start}", name(id))));
    let change = Change::of("set offsets of a share group", "group", group).new_value(new);
    if starts.is_empty() { Vec::new() } else { vec![change] }
}

/// The changes for the log: one for each topic.
fn offsets_deleted<'a>(group: &Str<'_>, topics: impl Iterator<Item = &'a (Arc<str>, SortedSet<i32>)>) -> Vec<Change> {
    let change = || Change::of("deleted offsets of a share group", "group", group);
    topics.map(|(name, _)| change().old_value(format!("offsets in {name}"))).collect()
}

pub(crate) fn delete(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DeleteShareGroupOffsetsRequest<'_>,
    now: Now,
) -> Reply<DeleteShareGroupOffsetsResponse<'static>> {
    let failed = |error_code: ErrorCode, message: &'static str| DeleteShareGroupOffsetsResponse {
        error_code,
        error_message: Some(message.into()),
        ..DeleteShareGroupOffsetsResponse::default()
    };
    if let Err(error) = check_group(node, &request.group_id) {
        return failed(error, error.message()).into();
    }
    let offsets = ShareOffsets::new(&node.coordinators, request.group_id.to_text().into());
    let (group_id, audit) = (request.group_id.clone().into_owned(), cx.audit_context());
    let names = request.topics.iter().map(|topic| topic.topic_name.clone()).collect::<Vec<_>>();
    let begun = node.coordinators.groups.submit_share(&request.group_id, ShareBody::Delete(&names), now);
    begun.and_then(now, move |response, now| {
        let (topics, mut responses) = match response {
            ShareResponse::Delete { topics, response } => (topics, response),
            ShareResponse::Refused(error, message) => return failed(error, message).into(),
            other => unreachable!("the end of offsets was answered with {other:?}"),
        };
        let under_way = audit.begin(offsets_deleted(&group_id, topics.values()));
        offsets.delete(topics.clone(), now).map(move |results| {
            let deleted = results.iter().filter(|it| it.error_code.is_none());
            under_way.ended_with(&offsets_deleted(&group_id, deleted.filter_map(|it| topics.get(&it.topic_id))));
            responses.extend(results);
            DeleteShareGroupOffsetsResponse { responses, ..DeleteShareGroupOffsetsResponse::default() }
        })
    })
}
