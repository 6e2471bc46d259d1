//! A member of a classic group that commits offsets, or a client that commits them without being a member.
//!
//! The group's leader divides the partitions among the members. Each member commits offsets only for its own
//! partitions, and always higher than the one it found and than any that it has sent. So one rule holds whatever
//! happens to members and nodes: a committed offset never falls.
//!
//! It sends one request at a time, to the group's coordinator once that is found. After a commit whose result is
//! unknown, it fetches the committed offsets. As in Apache Kafka, that fetch does not wait for the commit, which may
//! still take effect after it.

use fastrand::Rng;
use protocol::{
    ErrorCode, api,
    messages::{
        find_coordinator::FindCoordinatorRequest,
        heartbeat::HeartbeatRequest,
        join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse},
        leave_group::{LeaveGroupRequest, MemberIdentity},
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse},
        sync_group::{SyncGroupRequest, SyncGroupRequestAssignment},
    },
    types::{BrokerId, Offset, Str},
};

use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::History,
    random::pick,
};

const PROTOCOL: &str = "shares";
const SESSION_TIMEOUT_MS: i32 = 6_000;
const REBALANCE_TIMEOUT_MS: i32 = 6_000;

/// An assigned partition, and its committed offset as far as the member knows.
#[derive(Clone, Debug)]
struct Owned {
    partition: usize,
    committed: i64,
}

/// What the member does next.
#[derive(Clone, Debug)]
enum Stage {
    Find,
    Join,
    /// Contains the leader's assignment: members and their partitions.
    Sync(Vec<(String, Vec<u8>)>),
    Fetch,
    Steady,
}

#[derive(Debug)]
enum Kept {
    Find,
    Join,
    Sync,
    Fetch { floors: Vec<Option<i64>> },
    Heartbeat,
    Commit { i: usize, offset: i64 },
    Leave,
}

/// A client that commits offsets for a group.
#[derive(Debug)]
pub(crate) struct Member {
    links: Links<Kept>,
    coordinator: Option<BrokerId>,
    /// Whether it waits for a timer before the next request.
    is_resting: bool,
    group: String,
    topic: usize,
    partitions: usize,
    is_member: bool,
    stage: Stage,
    member_id: String,
    generation: i32,
    owned: Vec<Owned>,
    /// The highest offset that it has sent for each partition.
    sent: Vec<i64>,
    versions: Versions,
    pace_us: u64,
}

#[derive(Debug)]
struct Versions {
    find: i16,
    join: i16,
    sync: i16,
    heartbeat: i16,
    commit: i16,
    fetch: i16,
}

impl Member {
    /// Commits offsets of `topic` as a member of a group, or for a group of its own.
    #[must_use]
    pub(crate) fn new(
        name: String,
        topic: usize,
        is_member: bool,
        pace_us: u64,
        history: &History,
        rng: &mut Rng,
    ) -> Self {
        let partitions = history.topics[topic].partitions.len();
        let all = (0..partitions).map(|partition| Owned { partition, committed: -1 });
        Self {
            group: if is_member { "group".to_owned() } else { name.clone() },
            links: Links::new(name),
            coordinator: None,
            is_resting: false,
            topic,
            partitions,
            is_member,
            stage: Stage::Find,
            member_id: String::new(),
            generation: -1,
            owned: if is_member { Vec::new() } else { all.collect() },
            sent: vec![0; partitions],
            versions: Versions {
                find: pick(rng, &[0, 3, 4, 6]),
                join: pick(rng, &[2, 4, 5, 9]),
                sync: pick(rng, &[1, 3, 5]),
                heartbeat: pick(rng, &[1, 3, 4]),
                commit: pick(rng, &[2, 7, 9, 10]),
                fetch: pick(rng, &[8, 9, 10]),
            },
            pace_us,
        }
    }

    fn group(&self) -> Str<'static> {
        self.group.clone().into()
    }

    fn me(&self) -> Str<'static> {
        self.member_id.clone().into()
    }

    fn go_on(&mut self, cx: &mut Cx<'_>) {
        if self.links.under_way() > 0 {
            return;
        }
        let Some(to) = (match self.coordinator {
            Some(coordinator) => Some(coordinator).filter(|node| self.links.reach(cx, *node)),
            None => self.links.anybody(cx),
        }) else {
            return;
        };
        match self.stage.clone() {
            Stage::Find => {
                let version = self.versions.find;
                let mut request = FindCoordinatorRequest::default();
                if version >= 4 {
                    request.coordinator_keys.push(self.group());
                } else {
                    request.key = self.group();
                }
                self.links.send(cx, to, &request, version, Kept::Find);
            }
            Stage::Join => {
                let protocols = vec![JoinGroupRequestProtocol { name: PROTOCOL.into(), ..Default::default() }];
                let request = JoinGroupRequest {
                    group_id: self.group(),
                    session_timeout_ms: SESSION_TIMEOUT_MS,
                    rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
                    member_id: self.me(),
                    protocol_type: "consumer".into(),
                    protocols,
                    ..Default::default()
                };
                self.links.send(cx, to, &request, self.versions.join, Kept::Join);
            }
            Stage::Sync(shares) => {
                let assignment = |(member, share): (String, Vec<u8>)| SyncGroupRequestAssignment {
                    member_id: member.into(),
                    assignment: share.into(),
                };
                let request = SyncGroupRequest {
                    group_id: self.group(),
                    generation_id: self.generation,
                    member_id: self.me(),
                    protocol_type: Some("consumer".into()),
                    protocol_name: Some(PROTOCOL.into()),
                    assignments: shares.into_iter().map(assignment).collect(),
                    ..Default::default()
                };
                self.links.send(cx, to, &request, self.versions.sync, Kept::Sync);
            }
            Stage::Fetch => self.fetch(to, cx),
            Stage::Steady => match cx.rng.u8(..20) {
                _ if cx.is_ending => self.fetch(to, cx),
                0 if self.is_member => self.leave(to, cx),
                1 => self.fetch(to, cx),
                2..=9 if self.is_member => {
                    let request = HeartbeatRequest {
                        group_id: self.group(),
                        generation_id: self.generation,
                        member_id: self.me(),
                        ..Default::default()
                    };
                    self.links.send(cx, to, &request, self.versions.heartbeat, Kept::Heartbeat);
                }
                _ => self.commit(to, cx),
            },
        }
    }

    fn find(&mut self) {
        (self.stage, self.coordinator) = (Stage::Find, None);
    }

    fn leave(&mut self, to: BrokerId, cx: &mut Cx<'_>) {
        let members = vec![MemberIdentity { member_id: self.me(), ..Default::default() }];
        let request = LeaveGroupRequest { group_id: self.group(), members, ..Default::default() };
        self.links.send(cx, to, &request, 4, Kept::Leave);
    }

    fn fetch(&mut self, to: BrokerId, cx: &mut Cx<'_>) {
        let topic = &cx.history.topics[self.topic];
        let asked = OffsetFetchRequestTopics {
            name: topic.name.clone().into(),
            topic_id: topic.id,
            partition_indexes: (0..self.partitions as i32).collect(),
        };
        // A coordinator that is cut off cannot tell its own replacement from an outage of the other nodes. It has to
        // serve offsets during the outage, so it may return old ones after the replacement.
        let is_current = !cx.is_replaced_coordinator(to, &self.group);
        let floor = |partition| cx.history.committed_floor(&self.group, self.topic, partition).filter(|_| is_current);
        let floors = (0..self.partitions).map(floor);
        let kept = Kept::Fetch { floors: floors.collect() };
        let group = OffsetFetchRequestGroup { group_id: self.group(), topics: Some(vec![asked]), ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
        self.links.send(cx, to, &request, self.versions.fetch, kept);
    }

    fn commit(&mut self, to: BrokerId, cx: &mut Cx<'_>) {
        if self.owned.is_empty() {
            self.is_resting = true;
            return cx.wake(self.pace_us);
        }
        let i = cx.rng.usize(..self.owned.len());
        let partition = self.owned[i].partition;
        let offset = self.owned[i].committed.max(self.sent[partition]) + cx.rng.i64(1..10);
        self.sent[partition] = offset;
        cx.history.committing(&self.group, self.topic, partition, offset);
        let topic = &cx.history.topics[self.topic];
        let committed = OffsetCommitRequestPartition {
            partition_index: partition as i32,
            committed_offset: Offset(offset),
            committed_metadata: Some(Str::EMPTY),
            ..Default::default()
        };
        let topics = vec![OffsetCommitRequestTopic {
            name: topic.name.clone().into(),
            topic_id: topic.id,
            partitions: vec![committed],
        }];
        let request = OffsetCommitRequest {
            group_id: self.group(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.me(),
            topics,
            ..Default::default()
        };
        self.links.send(cx, to, &request, self.versions.commit, Kept::Commit { i, offset });
    }

    /// Handles a response. Returns whether the request succeeded.
    fn answered(&mut self, kept: Kept, body: &[u8], cx: &mut Cx<'_>) -> bool {
        match self.take(kept, body, cx) {
            Ok(ErrorCode::NONE) => return true,
            Ok(code) => self.refused(code, cx),
            Err(error) => cx.history.violated(format!("{}: {error:?}", self.links.name())),
        }
        false
    }

    /// Handles a response. Returns its error code.
    fn take(&mut self, kept: Kept, body: &[u8], cx: &mut Cx<'_>) -> Result<ErrorCode, protocol::DecodeError> {
        Ok(match kept {
            Kept::Find => {
                let (_, answer) = api::decode_response::<FindCoordinatorRequest<'_>>(body, self.versions.find)?;
                let found = answer.coordinators.first();
                let (code, node) =
                    found.map_or((answer.error_code, answer.node_id), |found| (found.error_code, found.node_id));
                if code == ErrorCode::NONE {
                    self.coordinator = Some(node);
                    self.stage = if self.is_member { Stage::Join } else { Stage::Fetch };
                }
                code
            }
            Kept::Join => {
                let (_, answer) = api::decode_response::<JoinGroupRequest<'_>>(body, self.versions.join)?;
                if matches!(answer.error_code, ErrorCode::NONE | ErrorCode::MEMBER_ID_REQUIRED) {
                    self.member_id = answer.member_id.to_string();
                }
                if answer.error_code == ErrorCode::NONE {
                    self.joined(&answer, cx);
                }
                answer.error_code
            }
            Kept::Sync => {
                let (_, answer) = api::decode_response::<SyncGroupRequest<'_>>(body, self.versions.sync)?;
                if answer.error_code == ErrorCode::NONE {
                    let own = |partition: &u8| Owned { partition: usize::from(*partition), committed: -1 };
                    self.owned = answer.assignment.iter().map(own).collect();
                    self.stage = Stage::Fetch;
                }
                answer.error_code
            }
            Kept::Fetch { floors } => {
                let (_, answer) = api::decode_response::<OffsetFetchRequest<'_>>(body, self.versions.fetch)?;
                self.fetched(&answer, &floors, cx)
            }
            Kept::Heartbeat => {
                api::decode_response::<HeartbeatRequest<'_>>(body, self.versions.heartbeat)?.1.error_code
            }
            Kept::Commit { i, offset } => {
                let (_, answer) = api::decode_response::<OffsetCommitRequest<'_>>(body, self.versions.commit)?;
                let code = answer.topics[0].partitions[0].error_code;
                if code == ErrorCode::NONE {
                    let owned = &mut self.owned[i];
                    owned.committed = offset;
                    cx.history.was_committed(&self.group, self.topic, owned.partition, offset);
                    cx.note(format_args!("{} committed {offset} for {}", self.links.name(), owned.partition));
                }
                code
            }
            Kept::Leave => {
                self.stage = Stage::Join;
                self.member_id.clear();
                self.owned.clear();
                api::decode_response::<LeaveGroupRequest<'_>>(body, 4)?.1.error_code
            }
        })
    }

    fn joined(&mut self, answer: &JoinGroupResponse<'_>, cx: &mut Cx<'_>) {
        self.generation = answer.generation_id;
        cx.note(format_args!("{} is in generation {}", self.links.name(), self.generation));
        let mut shares = Vec::new();
        if answer.leader == answer.member_id {
            let members = answer.members.len();
            for (i, member) in answer.members.iter().enumerate() {
                let share = (0..self.partitions).filter(|partition| partition % members == i);
                shares.push((member.member_id.to_string(), share.map(|partition| partition as u8).collect()));
            }
        }
        self.stage = Stage::Sync(shares);
    }

    fn fetched(&mut self, answer: &OffsetFetchResponse<'_>, floors: &[Option<i64>], cx: &mut Cx<'_>) -> ErrorCode {
        let Some(group) = answer.groups.first() else { return ErrorCode::UNKNOWN_SERVER_ERROR };
        if group.error_code != ErrorCode::NONE {
            return group.error_code;
        }
        for found in group.topics.iter().flat_map(|topic| &topic.partitions) {
            if found.error_code != ErrorCode::NONE {
                return found.error_code;
            }
            let (partition, offset) = (found.partition_index as usize, found.committed_offset.0);
            let told = (offset >= 0).then_some(offset);
            cx.history.offset_fetched(&self.group, self.topic, partition, floors[partition], told);
            if let Some(owned) = self.owned.iter_mut().find(|owned| owned.partition == partition) {
                owned.committed = offset;
            }
        }
        self.stage = Stage::Steady;
        ErrorCode::NONE
    }

    fn refused(&mut self, code: ErrorCode, cx: &mut Cx<'_>) {
        cx.note(format_args!("{} is told {code:?}", self.links.name()));
        match code {
            ErrorCode::COORDINATOR_NOT_AVAILABLE if cx.history.is_cluster => self.find(),
            ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::MEMBER_ID_REQUIRED => {}
            // The group's offsets were on a disk that failed, or their partition has a new leader.
            code if cx.history.may_refuse(code) => self.find(),
            ErrorCode::REBALANCE_IN_PROGRESS if self.is_member => self.stage = Stage::Join,
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION if self.is_member => {
                self.stage = Stage::Join;
                self.member_id.clear();
            }
            other => cx.history.violated(format!("{}: in {:?}: {other:?}", self.links.name(), self.stage)),
        }
    }
}

impl Client for Member {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        if matches!(input, Input::Timer) {
            self.is_resting = false;
        }
        match self.links.on(input, cx) {
            Heard::Nothing | Heard::Leaders => {}
            Heard::Lost(node, lost) => {
                if matches!(self.stage, Stage::Steady) && !lost.is_empty() {
                    self.stage = Stage::Fetch;
                }
                if lost.iter().any(|kept| matches!(kept, Kept::Leave)) {
                    self.stage = Stage::Join;
                    self.member_id.clear();
                    self.owned.clear();
                }
                if cx.history.is_cluster && self.coordinator == Some(node) {
                    self.find();
                }
            }
            Heard::Answer(_, kept, body) => {
                let is_good = self.answered(kept, &body, cx);
                if !is_good || !matches!(self.stage, Stage::Sync(_)) {
                    self.is_resting = true;
                    let after = cx.rng.u64(1..=self.pace_us);
                    cx.wake(after);
                }
            }
        }
        if !self.is_resting {
            self.go_on(cx);
        }
    }

    fn is_done(&self, _: &History) -> bool {
        matches!(self.stage, Stage::Steady)
    }
}
