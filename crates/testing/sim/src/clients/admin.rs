//! The administrator. It creates and deletes topics, writes records to them, changes configs, deletes records, moves
//! partitions to other log directories, and checks the result.
//!
//! It sends one request at a time and is the only client that changes the cluster. So the state of each topic and
//! config is known, or in doubt between two values. A change in doubt is repeated: "already exists" and "no such topic"
//! are answers, too, and have to stay true.

use std::borrow::Cow;

use protocol::{
    ErrorCode, api,
    codec::Records,
    messages::{
        alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest},
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        metadata::MetadataRequest,
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression},
    sorted::SortedMap,
    types::{BrokerId, Offset, Str},
};

use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::{History, TopicFact, value_bytes, value_id},
    random::chance,
};

/// The resource type for topics.
const TOPIC: i8 = 2;

/// The operation that sets a config.
const SET: i8 = 0;

/// No node has more log directories than this.
const DIRS_MAX: usize = 6;

/// How many records it writes to a topic at a time.
const RECORDS: u32 = 3;

const SETTING: &str = "max.message.bytes";

/// The topics that it creates and deletes.
const NAMES: [&str; 4] = ["come-and-go-0", "come-and-go-1", "come-and-go-2", "come-and-go-3"];

#[derive(Clone, Debug)]
enum Action {
    Create { name: String, is_power_loss: bool },
    Delete { name: String },
    Write { topic: usize, lane: usize },
    Alter { name: String, value: i64 },
    Describe { name: String },
    DeleteRecords { topic: usize, partition: usize, before: i64 },
    Move { topic: usize, partition: usize, dir: usize },
    List,
}

impl Action {
    /// Whether to repeat the action after a lost response. Only writes are not repeated: they would create duplicates.
    fn may_be_repeated(&self) -> bool {
        !matches!(self, Self::Write { .. })
    }

    /// Whether a late request has deleted the topic, so that the action would wait for a leader forever.
    fn has_lost_its_topic(&self, history: &History) -> bool {
        let (Self::Write { topic, .. } | Self::DeleteRecords { topic, .. }) = self else { return false };
        matches!(history.facts.topics.get(&history.topics[*topic].name), Some(TopicFact::Absent))
    }
}

/// Whether a topic that it creates has three replicas.
fn is_replicated(is_power_loss: bool, cx: &Cx<'_>) -> bool {
    is_power_loss && cx.nodes.len() >= 3
}

#[derive(Debug)]
pub(crate) struct Admin {
    links: Links<Action>,
    /// Whether it waits for a timer before the next request.
    is_resting: bool,
    /// The next action, if it is a repetition or had to wait for a connection.
    next: Option<Action>,
    /// Permanent topics, whose configs are changed and whose records are deleted.
    stable: Vec<usize>,
    /// The log directories of each node.
    log_dirs: Vec<Vec<String>>,
    setting: i64,
    pace_us: u64,
}

impl Admin {
    /// `log_dirs` are the log directories of each node, and `stable` are the permanent topics.
    #[must_use]
    pub(crate) fn new(
        name: String,
        stable: Vec<usize>,
        log_dirs: Vec<Vec<String>>,
        pace_us: u64,
        history: &mut History,
    ) -> Self {
        history.facts.topics.extend(NAMES.map(|name| (name.to_owned(), TopicFact::Absent)));
        Self { links: Links::new(name), is_resting: false, next: None, stable, log_dirs, setting: 1_000_000, pace_us }
    }

    fn choose(&mut self, cx: &mut Cx<'_>) -> Action {
        // Mostly the same name, or a short run would hardly ever write to a topic that it has created again.
        let name = NAMES[if chance(cx.rng, 70) { 0 } else { cx.rng.usize(..NAMES.len()) }].to_owned();
        let stable = self.stable[cx.rng.usize(..self.stable.len())];
        match cx.rng.u8(..14) {
            0..=5 => match cx.history.facts.topics[&name] {
                TopicFact::Present(_) if cx.rng.bool() => Action::Delete { name },
                TopicFact::Present(_) => match cx.history.topic_named(&name) {
                    Some(topic) if !cx.history.topics[topic].skips_record_checks => {
                        let lane = cx.history.add_lane(topic, 0, false);
                        Action::Write { topic, lane }
                    }
                    _ => Action::List,
                },
                _ => Action::Create { name, is_power_loss: cx.rng.bool() },
            },
            6..=7 => {
                self.setting += 1;
                Action::Alter { name: cx.history.topics[stable].name.clone(), value: self.setting }
            }
            8..=9 => Action::Describe { name: cx.history.topics[stable].name.clone() },
            10 => {
                let topic = cx.rng.usize(..cx.history.topics.len());
                let log = &cx.history.topics[topic].partitions[0];
                let (start, end) = (log.start_acked, log.high_watermark);
                let is_there = !cx.history.topics[topic].skips_record_checks;
                // The high watermark of other topics may fall below the deleted records.
                if is_there && end > start && cx.history.topics[topic].is_power_loss {
                    Action::DeleteRecords { topic, partition: 0, before: cx.rng.i64(start..=end) }
                } else {
                    Action::List
                }
            }
            11..=12 => {
                let partition = cx.rng.usize(..cx.history.topics[stable].partitions.len());
                let dir = cx.rng.usize(..DIRS_MAX);
                Action::Move { topic: stable, partition, dir }
            }
            _ => Action::List,
        }
    }

    fn go_on(&mut self, cx: &mut Cx<'_>) {
        if self.links.under_way() > 0 {
            return;
        }
        let action = match self.next.take().filter(|action| !action.has_lost_its_topic(cx.history)) {
            Some(action) => action,
            None if cx.is_ending => Action::List,
            None => self.choose(cx),
        };
        let to = match action {
            Action::Write { topic, .. } => self.links.leader(cx, topic, 0),
            Action::DeleteRecords { topic, partition, .. } | Action::Move { topic, partition, .. } => {
                self.links.leader(cx, topic, partition)
            }
            _ => self.links.anybody(cx),
        };
        match to.filter(|node| self.links.reach(cx, *node)) {
            Some(to) => {
                cx.note(format_args!("{} begins {action:?}", self.links.name()));
                self.send(to, action, cx);
            }
            None => self.next = Some(action),
        }
    }

    fn send(&mut self, to: BrokerId, action: Action, cx: &mut Cx<'_>) {
        match &action {
            Action::Create { name, is_power_loss } => {
                let durability = if *is_power_loss { "power-loss" } else { "process-crash" };
                let configs =
                    vec![CreatableTopicConfig { name: "milena.durability".into(), value: Some(durability.into()) }];
                let topic = CreatableTopic {
                    name: name.clone().into(),
                    num_partitions: 1,
                    replication_factor: if is_replicated(*is_power_loss, cx) { 3 } else { 1 },
                    configs,
                    ..Default::default()
                };
                cx.history.facts.topics.insert(name.clone(), TopicFact::Doubtful);
                let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
                self.links.send(cx, to, &request, 7, action);
            }
            Action::Delete { name } => {
                cx.history.facts.topics.insert(name.clone(), TopicFact::Doubtful);
                for topic in cx.history.topics.iter_mut().filter(|topic| topic.name == *name) {
                    topic.skips_record_checks = true;
                }
                let topics = vec![DeleteTopicState { name: Some(name.clone().into()), ..Default::default() }];
                self.links.send(
                    cx,
                    to,
                    &DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() },
                    6,
                    action,
                );
            }
            Action::Write { topic, lane } => {
                let mut batch = BatchBuilder::new(Compression::NONE);
                for counter in 0..RECORDS {
                    let id = value_id(*lane, counter);
                    batch.append(cx.now.wall, Some(&id.to_be_bytes()), Some(&value_bytes(id)), &[]);
                }
                cx.history.sending(*lane, RECORDS);
                let records = Some(Records::Bytes(Cow::Owned(batch.build())));
                let topic_id = cx.history.topics[*topic].id;
                let partition_data = vec![PartitionProduceData { index: 0, records }];
                let topic_data = vec![TopicProduceData { name: Str::EMPTY, topic_id, partition_data }];
                let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, topic_data };
                self.links.send(cx, to, &request, 13, action);
            }
            Action::Alter { name, value } => {
                cx.history.facts.max_message_bytes.entry(name.clone()).or_insert(vec![1_048_588]).push(*value);
                let configs = vec![AlterableConfig {
                    name: SETTING.into(),
                    config_operation: SET,
                    value: Some(value.to_string().into()),
                }];
                let resource_name = name.clone().into();
                let resources = vec![AlterConfigsResource { resource_type: TOPIC, resource_name, configs }];
                let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
                self.links.send(cx, to, &request, 1, action);
            }
            Action::Describe { name } => {
                let resources = vec![DescribeConfigsResource {
                    resource_type: TOPIC,
                    resource_name: name.clone().into(),
                    configuration_keys: Some(vec![SETTING.into()]),
                }];
                let request = DescribeConfigsRequest { resources, ..Default::default() };
                self.links.send(cx, to, &request, 4, action);
            }
            Action::DeleteRecords { topic, partition, before } => {
                let known = &mut cx.history.topics[*topic];
                let log = &mut known.partitions[*partition];
                log.start_tried = log.start_tried.max(*before);
                let partitions = vec![DeleteRecordsPartition::before(*partition as i32, Offset(*before))];
                let topics = vec![DeleteRecordsTopic { name: known.name.clone().into(), partitions }];
                self.links.send(cx, to, &DeleteRecordsRequest { topics, timeout_ms: 60_000 }, 2, action);
            }
            Action::Move { topic, partition, dir } => {
                let name = cx.history.topics[*topic].name.clone().into();
                let topics = vec![AlterReplicaLogDirTopic { name, partitions: vec![*partition as i32] }];
                let here = &self.log_dirs[to.0 as usize - 1];
                let dirs = vec![AlterReplicaLogDir { path: here[dir % here.len()].clone().into(), topics }];
                self.links.send(cx, to, &AlterReplicaLogDirsRequest { dirs }, 2, action);
            }
            Action::List => {
                let request = MetadataRequest { topics: None, ..Default::default() };
                self.links.send(cx, to, &request, 12, action);
            }
        }
    }

    /// Handles a response. Returns `false` after an error that is allowed.
    fn take(&mut self, action: Action, body: &[u8], cx: &mut Cx<'_>) -> Result<bool, String> {
        let broken = |error: protocol::DecodeError| format!("{error:?}");
        let has_replicas = matches!(action, Action::Create { is_power_loss: true, .. } if is_replicated(true, cx));
        let history = &mut *cx.history;
        match action {
            Action::Create { name, is_power_loss } => {
                let (_, answer) = api::decode_response::<CreateTopicsRequest<'_>>(body, 7).map_err(broken)?;
                let answer = &answer.topics[0];
                let fact = match answer.error_code {
                    ErrorCode::NONE => {
                        let topic = history.add_topic(&name, answer.topic_id, 1, is_power_loss);
                        history.facts.created.push(answer.topic_id);
                        history.topics[topic].is_replicated = has_replicas;
                        Some(answer.topic_id)
                    }
                    ErrorCode::TOPIC_ALREADY_EXISTS => None,
                    // This needs three brokers, or one that is not about to stop.
                    ErrorCode::INVALID_REPLICATION_FACTOR if history.is_cluster => return Ok(false),
                    code if history.may_refuse(code) => return Ok(false),
                    other => return Err(format!("creating {name}: {other:?} {:?}", answer.error_message)),
                };
                history.facts.topics.insert(name, TopicFact::Present(fact));
            }
            Action::Delete { name } => {
                let (_, answer) = api::decode_response::<DeleteTopicsRequest<'_>>(body, 6).map_err(broken)?;
                match answer.responses[0].error_code {
                    ErrorCode::NONE | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
                    code if history.may_refuse(code) => return Ok(false),
                    other => return Err(format!("deleting {name}: {other:?}")),
                }
                history.facts.topics.insert(name, TopicFact::Absent);
            }
            Action::Write { topic, lane } => {
                let (_, answer) = api::decode_response::<ProduceRequest<'_>>(body, 13).map_err(broken)?;
                let answer = &answer.responses[0].partition_responses[0];
                match answer.error_code {
                    ErrorCode::NONE => history.acked(lane, 0, RECORDS, answer.base_offset.0, true),
                    code if history.may_refuse(code) => return Ok(false),
                    other => return Err(format!("writing into {}: {other:?}", history.topics[topic].name)),
                }
            }
            Action::Alter { name, value } => {
                let (_, answer) =
                    api::decode_response::<IncrementalAlterConfigsRequest<'_>>(body, 1).map_err(broken)?;
                match answer.responses[0].error_code {
                    ErrorCode::NONE => history.facts.setting_is(name, value),
                    code if history.may_refuse(code) => return Ok(false),
                    other => return Err(format!("setting {SETTING} of {name}: {other:?}")),
                };
            }
            // In a cluster, the node that answers may not know the last change yet.
            Action::Describe { .. } | Action::List if history.is_cluster => {}
            Action::Describe { name } => {
                let (_, answer) = api::decode_response::<DescribeConfigsRequest<'_>>(body, 4).map_err(broken)?;
                let value = answer.results[0].configs.first().and_then(|config| config.value.as_ref());
                let value = value.and_then(|value| value.to_text().parse().ok());
                let value = value.ok_or_else(|| format!("{name} has no {SETTING}: {:?}", answer.results))?;
                history.facts.compare_setting(&name, value, false)?;
            }
            Action::DeleteRecords { topic, partition, before } => {
                let (_, answer) = api::decode_response::<DeleteRecordsRequest<'_>>(body, 2).map_err(broken)?;
                let answer = &answer.topics[0].partitions[0];
                let log = &mut history.topics[topic].partitions[partition];
                match answer.error_code {
                    ErrorCode::NONE if answer.low_watermark >= before => {
                        log.start_acked = log.start_acked.max(answer.low_watermark);
                    }
                    // The records were lost in an allowed way since.
                    ErrorCode::OFFSET_OUT_OF_RANGE if before > log.high_watermark && log.losses > 0 => {}
                    code if history.may_refuse(code) => return Ok(false),
                    // A new leader may not know yet how much was committed under the last one.
                    ErrorCode::OFFSET_OUT_OF_RANGE if history.is_cluster => return Ok(false),
                    other => return Err(format!("deleting records before {before}: {other:?} {answer:?}")),
                }
            }
            Action::Move { topic, partition, dir } => {
                let (_, answer) = api::decode_response::<AlterReplicaLogDirsRequest<'_>>(body, 2).map_err(broken)?;
                match answer.results[0].partitions[0].error_code {
                    ErrorCode::NONE => {}
                    code if history.may_refuse(code) => return Ok(false),
                    // The broker is being emptied, so all its directories are cordoned.
                    ErrorCode::INVALID_REPLICA_ASSIGNMENT if history.is_cluster => return Ok(false),
                    other => return Err(format!("moving partition {partition} of {topic} to {dir}: {other:?}")),
                }
            }
            Action::List => {
                let (_, answer) = api::decode_response::<MetadataRequest<'_>>(body, 12).map_err(broken)?;
                let there = answer.topics.iter().map(|topic| {
                    let name = topic.name.as_ref().map(ToString::to_string).unwrap_or_default();
                    (name, topic.topic_id)
                });
                history.facts.compare_topics(&there.collect::<SortedMap<_, _>>(), false)?;
            }
        }
        Ok(true)
    }
}

impl Client for Admin {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        if matches!(input, Input::Timer) {
            self.is_resting = false;
        }
        match self.links.on(input, cx) {
            Heard::Nothing | Heard::Leaders => {}
            Heard::Lost(_, mut lost) => {
                let is_forwarded = cx.history.is_cluster;
                for action in lost.iter().filter(|_| is_forwarded) {
                    match action {
                        Action::Alter { name, value } => cx.history.facts.setting_is_late(name, *value),
                        Action::Create { name, .. } => cx.history.facts.late_creations.push(name.clone()),
                        Action::Delete { name } => cx.history.facts.late_deletions.push(name.clone()),
                        _ => {}
                    }
                }
                self.next = lost.pop().filter(Action::may_be_repeated).or(self.next.take());
            }
            Heard::Answer(_, action, body) => {
                match self.take(action.clone(), &body, cx) {
                    Ok(true) => {}
                    Ok(false) => {
                        cx.note(format_args!("{} is refused {action:?}", self.links.name()));
                        self.links.doubt(cx);
                        // Another node may have the answer.
                        let other = cx.nodes[cx.rng.usize(..cx.nodes.len())];
                        self.links.reach(cx, other);
                        self.next = Some(action).filter(Action::may_be_repeated);
                    }
                    Err(problem) => cx.history.violated(format!("{}: {problem}", self.links.name())),
                }
                self.is_resting = true;
                // In a cluster, it may take a while until a node can do it.
                let is_patient = cx.history.is_cluster && (cx.is_ending || self.next.is_some());
                let after = cx.rng.u64(1..=if is_patient { 200_000 } else { self.pace_us });
                cx.wake(after);
            }
        }
        if !self.is_resting {
            self.go_on(cx);
        }
    }

    fn may_rest(&self) -> bool {
        true
    }

    fn is_done(&self, _: &History) -> bool {
        self.next.is_none() && self.links.under_way() == 0
    }
}
