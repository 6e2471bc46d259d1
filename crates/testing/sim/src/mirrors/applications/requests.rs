//! The requests of the applications and of their operator.
//!
//! A change of metadata is done once the newest metadata shows it. Anything else is done with its response.

use metadata::mirror::{MirrorConfig, TOPIC_CONFIG, TopicMirror, TopicState, config_name, keys};
use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        alter_share_group_offsets::{
            AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        create_topics::{CreatableTopic, CreateTopicsRequest},
        delete_topics::DeleteTopicsRequest,
        describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup},
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression},
    types::Offset,
};

use super::{APPLICATIONS, Application, MIRROR, exists, member};
use crate::{
    host::true_time,
    mirrors::{
        NAMES, Regions, Side,
        actor::{Action, Target},
        consumer::{Position, commit_offset, fetch_offset, fetched_offset, is_committed, succeeded},
        other,
    },
    world::requests::{alter_configs, answer},
};

const PRODUCE: i16 = 11;

/// The numbers are indexes of applications, and offsets.
#[derive(Clone, Debug)]
pub(super) enum Request {
    CreateTopic(&'static str),
    DeleteTopic(&'static str),
    /// With its `topics.include`.
    CreateMirror(Option<String>),
    SetConfigs(Vec<(&'static str, Option<String>)>),
    SetPaused(&'static str, bool),
    Start(&'static str),
    Stop(&'static str),
    /// To the input (0) or the output (1).
    Produce(usize, usize),
    Commit(usize, i64),
    SetStart(usize, i64),
    /// Checks that the job would skip no input if it resumed in this cluster.
    CheckJob(usize),
    /// Checks that the job or the share group resumes exactly where it stopped.
    VerifyJob(usize),
    VerifyQueue(usize),
}

fn job(index: usize) -> Position {
    (APPLICATIONS[index].job, APPLICATIONS[index].input, 0)
}

/// The end of the topic's longest replica. `None` while a host is down, whose replica may be longer.
pub(super) fn log_end(regions: &Regions, side: Side, topic: &str) -> Option<i64> {
    let of_hosts = regions.clusters[side].world.hosts.iter().map(|host| {
        let topic = host.node.as_ref().filter(|node| node.is_up())?.replicas.topics.by_name(topic);
        match topic.as_ref().and_then(|topic| topic.partition(0)) {
            Some(replica) => replica.is_open().then(|| replica.log_end().0),
            None => Some(0),
        }
    });
    of_hosts.collect::<Option<Vec<_>>>()?.into_iter().max()
}

impl Request {
    /// `None` if there is nothing left to do.
    pub(super) fn action(&self, side: Side, regions: &Regions) -> Option<Action> {
        let change = |topic: &'static str, next: TopicMirror| {
            Action::send(
                side,
                Target::AnyBroker,
                &alter_configs(Some(topic), [(TOPIC_CONFIG.to_owned(), Some(next.to_string()))]),
                1,
            )
        };
        Some(match *self {
            Self::CreateTopic(topic) if exists(regions, side, topic) => return None,
            Self::CreateTopic(topic) => create_topic(side, topic),
            Self::DeleteTopic(topic) => {
                let request =
                    DeleteTopicsRequest { topic_names: vec![topic.into()], timeout_ms: 1000, ..Default::default() };
                exists(regions, side, topic).then(|| Action::send(side, Target::AnyBroker, &request, 5))?
            }
            Self::CreateMirror(ref topics) => {
                let servers =
                    regions.clusters[other(side)].world.nodes.iter().map(|id| format!("127.0.0.{}:9092", id.0));
                let configs = vec![
                    (keys::BOOTSTRAP_SERVERS, Some(servers.collect::<Vec<_>>().join(","))),
                    (keys::TOPICS_INCLUDE, topics.clone()),
                    (keys::PHASE, topics.is_none().then(|| "stopped".to_owned())),
                ];
                return Self::SetConfigs(configs).action(side, regions);
            }
            Self::SetConfigs(ref configs) => {
                let configs =
                    Vec::from_iter(configs.iter().map(|(key, value)| (config_name(MIRROR, key), value.clone())));
                let defaults = MirrorConfig::defaults(&regions.clusters[side].image.1);
                let is_set = configs.iter().all(|(name, value)| defaults.and_then(|it| it.get(name)) == value.as_ref());
                (!is_set).then(|| Action::send(side, Target::AnyBroker, &alter_configs(None, configs), 1))?
            }
            Self::SetPaused(topic, is_paused) => {
                let states = [TopicState::Mirroring, TopicState::Paused];
                let current = member(regions, side, topic).filter(|it| it.state == states[usize::from(!is_paused)])?;
                change(topic, current.next(states[usize::from(is_paused)]))
            }
            Self::Start(topic) => {
                let current = member(regions, side, topic);
                let is_writable = current.as_ref().is_none_or(|current| !current.is_read_only());
                is_writable.then(|| change(topic, TopicMirror::joining(current.as_ref(), MIRROR)))?
            }
            Self::Stop(topic) => {
                change(topic, member(regions, side, topic).filter(TopicMirror::is_copying)?.stopping())
            }
            Self::Produce(index, which) => {
                produce(regions, side, [APPLICATIONS[index].input, APPLICATIONS[index].output][which])
            }
            Self::Commit(index, offset) => commit_offset(side, job(index), offset),
            Self::SetStart(index, offset) => {
                let partitions =
                    vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset: Offset(offset) }];
                let topics = vec![AlterShareGroupOffsetsRequestTopic {
                    topic_name: APPLICATIONS[index].input.into(),
                    partitions,
                }];
                let queue = APPLICATIONS[index].queue;
                Action::send(
                    side,
                    Target::GroupCoordinator(queue),
                    &AlterShareGroupOffsetsRequest { group_id: queue.into(), topics },
                    0,
                )
            }
            Self::CheckJob(index) | Self::VerifyJob(index) => fetch_offset(side, job(index)),
            Self::VerifyQueue(index) => {
                let queue = APPLICATIONS[index].queue;
                let group = DescribeShareGroupOffsetsRequestGroup {
                    group_id: queue.into(),
                    topics: None,
                    include_status: false,
                };
                Action::send(
                    side,
                    Target::GroupCoordinator(queue),
                    &DescribeShareGroupOffsetsRequest { groups: vec![group] },
                    0,
                )
            }
        })
    }

    /// Returns whether the response has completed the request.
    pub(super) fn accept(
        &self,
        side: Side,
        frame: &[u8],
        all: &mut [Application],
        regions: &mut Regions,
    ) -> Result<bool, String> {
        let resumes = |group: &str, found: i64, expected: i64| match found == expected {
            true => Ok(true),
            false => Err(format!("{}: {group} resumes at {found}, not {expected}, and is not listed", NAMES[side])),
        };
        match *self {
            Self::Produce(index, which) => {
                let response = answer::<ProduceRequest<'_>>(frame, PRODUCE)?;
                let result = &response.responses[0].partition_responses[0];
                if result.error_code.is_none() {
                    all[index].ends[which] = result.base_offset.0 + 1;
                }
                // The leader may not have seen the end of the stop yet.
                Ok(result.error_code != ErrorCode::POLICY_VIOLATION && succeeded("Produce", result.error_code)?)
            }
            Self::Commit(..) => is_committed(frame),
            Self::SetStart(..) => {
                let response = answer::<AlterShareGroupOffsetsRequest<'_>>(frame, 0)?;
                let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
                let mut codes = partitions.map(|it| it.error_code).chain([response.error_code]);
                succeeded("AlterShareGroupOffsets", codes.find(|code| code.is_error()).unwrap_or(ErrorCode::NONE))
            }
            Self::CheckJob(index) => {
                let names = &APPLICATIONS[index];
                let Some((offset, copied)) = fetched_offset(frame)?.zip(log_end(regions, side, names.output)) else {
                    return Ok(true);
                };
                match all[index].commits.iter().rfind(|(commit, _)| *commit <= offset) {
                    Some((_, output)) if *output > copied => Err(format!(
                        "{}: {} is at {offset}, but its output ends at {copied} instead of {output}",
                        NAMES[side], names.job
                    )),
                    _ => Ok(true),
                }
            }
            Self::VerifyJob(index) => {
                let expected = all[index].commits.last().map_or(-1, |(offset, _)| *offset);
                fetched_offset(frame)?.map_or(Ok(false), |offset| resumes(APPLICATIONS[index].job, offset, expected))
            }
            Self::VerifyQueue(index) => {
                let group = answer::<DescribeShareGroupOffsetsRequest<'_>>(frame, 0)?.groups.remove(0);
                let partition = group.topics.first().and_then(|topic| topic.partitions.first());
                let (error, start) = partition.map_or((group.error_code, -1), |it| (it.error_code, it.start_offset.0));
                let (queue, expected) = (APPLICATIONS[index].queue, all[index].start.unwrap_or(-1));
                Ok(succeeded("DescribeShareGroupOffsets", error)? && resumes(queue, start, expected)?)
            }
            _ => Ok(false),
        }
    }
}

fn create_topic(side: Side, name: &'static str) -> Action {
    let topic = CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: -1, ..Default::default() };
    Action::send(
        side,
        Target::AnyBroker,
        &CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: false },
        7,
    )
}

fn produce(regions: &Regions, side: Side, topic: &'static str) -> Action {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.append(true_time(regions.time_ns).wall, None, Some(&regions.time_ns.to_be_bytes()), &[]);
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch.build().into())) }];
    let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 5_000, topic_data };
    Action::send(side, Target::Leader(topic, 0), &request, PRODUCE)
}
