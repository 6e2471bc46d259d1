//! Test helpers: a coordinator with its log and its clock, and short names for group requests.

use std::sync::Mutex;

use protocol::{
    messages::{
        describe_groups::DescribedGroup,
        heartbeat::HeartbeatRequest,
        join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse},
        leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity},
        list_groups::{ListGroupsRequest, ListedGroup},
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
        sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse},
    },
    sorted::{SortedMap, SortedSet},
    types::{Offset, Timestamp, Uuid},
};

use super::*;
use crate::{
    kept,
    runtime::{Record, Shard, Step},
};

mod admin;
mod committed;
mod compaction;
mod consumer;
mod expiry;
mod joining;
mod known_bugs;
mod later_groups;
mod loading;
mod mirrored;
mod offsets;
mod random;
mod share_groups;
mod static_members;
mod streams;
mod timeouts;
mod transactional;

/// Topics `t1` to `t9` of three partitions each; the id of `t1` ends in 1.
/// Tests of consumer groups change them.
#[derive(Clone, Debug)]
struct Topics {
    version: u64,
    partitions: SortedMap<u8, i32>,
    /// Topics that were deleted and made again, so that they have other ids.
    renewed: SortedSet<u8>,
    /// How far the wall clock has jumped ahead; offsets do not age by that.
    ahead_ms: i64,
    /// Settings that are not the usual ones.
    settings: SortedMap<&'static str, i32>,
    rack_aware_tags: &'static str,
    has_read_only_topics: bool,
}

impl Default for Topics {
    fn default() -> Self {
        Self {
            version: 1,
            partitions: (1..=9).map(|digit| (digit, 3)).collect(),
            renewed: SortedSet::new(),
            ahead_ms: 0,
            settings: SortedMap::new(),
            rack_aware_tags: "",
            has_read_only_topics: false,
        }
    }
}

/// The topics of a bench, for its coordinator.
#[derive(Debug, Default)]
struct Shared(Mutex<Topics>);

impl MetadataSource for Shared {
    fn now(&self) -> Arc<dyn ClusterMetadata> {
        Arc::new(self.0.lock().unwrap().clone())
    }

    fn steady_now(&self, now: Now) -> Timestamp {
        Timestamp(now.wall.0 - self.0.lock().unwrap().ahead_ms)
    }
}

impl ClusterMetadata for Topics {
    fn version(&self) -> u64 {
        self.version
    }

    fn names_version(&self) -> u64 {
        self.version
    }

    fn offset(&self) -> i64 {
        7
    }

    fn partition_count(&self, id: Uuid) -> i32 {
        let digit = id.0[15];
        self.partitions.get(&digit).copied().filter(|_| id == self.id_of(digit)).unwrap_or(0)
    }

    fn racks(&self, _: Uuid, _: i32) -> Vec<String> {
        Vec::new()
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        self.partitions.keys().map(|digit| format!("t{digit}").into()).collect()
    }

    fn mirroring_revision(&self, topic: &str) -> Option<u64> {
        (topic == "t1").then_some(1)
    }

    fn is_read_only(&self, _: &str) -> bool {
        self.has_read_only_topics
    }

    fn group_setting(&self, _: &str, name: &str) -> i32 {
        if let Some(value) = self.settings.get(name) {
            return *value;
        }
        match name.split_once('.').map_or(name, |(_, setting)| setting) {
            "session.timeout.ms" => 45_000,
            "heartbeat.interval.ms" => 5_000,
            _ => 0,
        }
    }

    fn group_text(&self, _: &str, name: &str) -> String {
        if name == "streams.rack.aware.assignment.tags" { self.rack_aware_tags } else { "" }.to_owned()
    }

    fn topic_id(&self, name: &str) -> Option<Uuid> {
        let digit = name.strip_prefix('t')?.parse::<u8>().ok()?;
        self.partitions.contains_key(&digit).then(|| self.id_of(digit))
    }

    fn topic_name(&self, id: Uuid) -> Option<String> {
        let digit = id.0[15];
        (id == self.id_of(digit) && self.partitions.contains_key(&digit)).then(|| format!("t{digit}"))
    }

    fn has_partition(&self, name: &str, partition: i32) -> bool {
        self.topic_id(name).is_some_and(|id| (0..self.partition_count(id)).contains(&partition))
    }
}

impl Topics {
    fn id_of(&self, digit: u8) -> Uuid {
        let mut id = topic_id(digit);
        id.0[0] += u8::from(self.renewed.contains(&digit));
        id
    }
}

fn topic_id(digit: u8) -> Uuid {
    let mut id = [7; 16];
    id[15] = digit;
    Uuid(id)
}

/// Its log is one that Kafka can load, unless a test puts damage into it.
struct Bench {
    config: GroupConfig,
    topics: Arc<Shared>,
    shard: Option<Shard<GroupCoordinator>>,
    log: Vec<Record>,
    now: Now,
    asked: u64,
    /// Requests that have no response yet.
    open: SortedSet<u64>,
    /// Whether a follower hangs, so that nothing is committed.
    is_stalled: bool,
    /// Whether the shard has replayed records that are not in `log`.
    has_foreign_records: bool,
    /// Whether a test put unreadable records into the log.
    is_damaged: bool,
    answers: SortedMap<u64, Response>,
    /// What the coordinator wants done elsewhere.
    effects: Vec<Effect>,
}

impl Drop for Bench {
    fn drop(&mut self) {
        if !self.is_damaged {
            kept::keep("__consumer_offsets", &self.log, None);
        }
    }
}

impl Bench {
    fn new() -> Self {
        Self::with(GroupConfig { initial_rebalance_delay_ms: 0, ..GroupConfig::default() })
    }

    fn with(config: GroupConfig) -> Self {
        let now = Now { mono: Monotonic(0), wall: Timestamp(1_000_000) };
        let topics = Arc::<Shared>::default();
        let core = GroupCoordinator::new(config.clone(), Arc::<Shared>::clone(&topics));
        let mut shard = Shard::new(core, Offset(0), Offset(0));
        assert_eq!(shard.begin(now).complete, []);
        let shard = Some(shard);
        Self {
            config,
            topics,
            shard,
            log: Vec::new(),
            now,
            asked: 0,
            open: SortedSet::new(),
            is_stalled: false,
            has_foreign_records: false,
            is_damaged: false,
            answers: SortedMap::new(),
            effects: Vec::new(),
        }
    }

    fn shard(&mut self) -> &mut Shard<GroupCoordinator> {
        self.shard.as_mut().unwrap()
    }

    fn core(&self) -> &GroupCoordinator {
        self.shard.as_ref().unwrap().core()
    }

    /// A coordinator that has replayed only the log.
    fn replayed(&self) -> GroupCoordinator {
        let mut core = GroupCoordinator::new(self.config.clone(), Arc::<Shared>::clone(&self.topics));
        for (offset, record) in (0..).map(Offset).zip(&self.log) {
            core.replay(Position { offset, transaction: None }, &record.key, record.value.as_deref());
        }
        core
    }

    /// The coordinator dies, and another one reads the log.
    fn restart(&mut self) {
        let ended = self.shard.take().unwrap().unload(ErrorCode::NOT_COORDINATOR);
        self.collect(ended);
        let end = Offset(self.log.len() as i64);
        let mut shard = Shard::new(self.replayed(), end, end);
        let released = shard.begin(self.now);
        assert_eq!(released.complete, []);
        self.effects = released.effects;
        self.shard = Some(shard);
    }

    fn collect(&mut self, completions: Vec<Completion<Response>>) {
        for Completion { token, response } in completions {
            assert!(self.open.remove(&token.0), "{token:?} is answered twice, or never asked");
            self.answers.insert(token.0, response);
        }
    }

    fn carry_out(&mut self, step: Step<GroupCoordinator>) {
        match step {
            Step::Done(released) => {
                self.effects.extend(released.effects);
                self.collect(released.complete);
            }
            Step::Append(append) => {
                let start = Offset(self.log.len() as i64);
                self.log.extend_from_slice(append.records());
                let end = Offset(self.log.len() as i64);
                let before = self.core().state.clone();
                self.shard().appended(append, start..end);
                if !self.is_stalled {
                    self.shard().look_at_committed(|core| {
                        assert!(core.state.groups().eq(before.groups()), "the past is as it was");
                        assert!(core.state.offsets.committed().eq(before.offsets.committed()), "the past is as it was");
                    });
                    self.commit_all();
                }
                if !self.has_foreign_records {
                    assert_eq!(self.core().state, self.replayed().state, "the state is what the log says");
                }
            }
        }
    }

    /// Everything that was appended is committed.
    fn commit_all(&mut self) {
        let end = Offset(self.log.len() as i64);
        let released = self.shard().committed(end);
        self.effects.extend(released.effects);
        self.collect(released.complete);
    }

    /// What the coordinator wants done elsewhere since the last time.
    fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Sends a request without waiting. The response will be stored under the returned number.
    fn send(&mut self, version: i16, body: Body<'_>) -> u64 {
        let token = self.asked;
        self.asked += 1;
        self.open.insert(token);
        let mut random = [0; 16];
        random[..8].copy_from_slice(&token.to_be_bytes());
        let client_host = "/127.0.0.1";
        let topics = self.topics.now();
        let caller = Caller { version, client_id: "c", client_host, random, topics: &*topics, room: &|_| true };
        let now = self.now;
        let step = self.shard().handle(now, Token(token), Request { caller, body });
        self.carry_out(step);
        token
    }

    /// Sends a request that gets an immediate response.
    fn ask(&mut self, version: i16, body: Body<'_>) -> Response {
        let token = self.send(version, body);
        self.answers.remove(&token).expect("an answer at once")
    }

    /// Lets time pass and runs every timer that expires.
    fn pass_ms(&mut self, ms: u64) {
        let end = Now { mono: self.now.mono.plus_ms(ms), wall: Timestamp(self.now.wall.0 + ms as i64) };
        while let Some(at) = self.shard().poll_timeout().filter(|at| *at <= end.mono) {
            let passed = at.since(self.now.mono).as_millis() as i64;
            self.now = Now { mono: at.max(self.now.mono), wall: Timestamp(self.now.wall.0 + passed) };
            let now = self.now;
            let step = self.shard().tick(now);
            self.carry_out(step);
        }
        self.now = end;
    }

    fn join(&mut self, join: Join<'_>) -> u64 {
        self.send(join.version, Body::JoinGroup(join.request()))
    }

    /// The response to a waiting join, which must be ready.
    fn joined(&mut self, token: u64) -> JoinGroupResponse<'static> {
        match self.answers.remove(&token) {
            Some(Response::JoinGroup(response)) => response,
            other => panic!("no answer to a join, but {other:?}"),
        }
    }

    fn join_now(&mut self, join: Join<'_>) -> JoinGroupResponse<'static> {
        let token = self.join(join);
        self.joined(token)
    }

    /// The first two requests of a dynamic member: returns its new id and its waiting join.
    fn enter(&mut self, join: Join<'_>) -> (String, u64) {
        let required = self.join_now(join);
        assert_eq!(required.error_code, ErrorCode::MEMBER_ID_REQUIRED);
        let id = required.member_id.to_string();
        let token = self.join(Join { member_id: &id, ..join });
        (id, token)
    }

    fn sync(&mut self, member: &JoinGroupResponse<'_>, assignments: &[(&str, &str)]) -> u64 {
        let assignments = assignments.iter().map(|(id, assignment)| SyncGroupRequestAssignment {
            member_id: (*id).into(),
            assignment: assignment.as_bytes().into(),
        });
        let request = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: member.generation_id,
            member_id: member.member_id.borrowed(),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: assignments.collect(),
            ..SyncGroupRequest::default()
        };
        self.send(5, Body::SyncGroup(request))
    }

    fn synced(&mut self, token: u64) -> SyncGroupResponse<'static> {
        match self.answers.remove(&token) {
            Some(Response::SyncGroup(response)) => response,
            other => panic!("no answer to a sync, but {other:?}"),
        }
    }

    fn heartbeat(&mut self, id: &str, generation: i32) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "g".into(),
            generation_id: generation,
            member_id: id.into(),
            group_instance_id: None,
        };
        let Response::Heartbeat(response) = self.ask(4, Body::Heartbeat(request)) else { panic!() };
        response.error_code
    }

    fn leave(&mut self, members: &[(&str, Option<&str>)]) -> LeaveGroupResponse<'static> {
        let members = members.iter().map(|(id, instance)| MemberIdentity {
            member_id: (*id).into(),
            group_instance_id: instance.map(Into::into),
            reason: None,
        });
        let request =
            LeaveGroupRequest { group_id: "g".into(), members: members.collect(), ..LeaveGroupRequest::default() };
        let Response::LeaveGroup(response) = self.ask(5, Body::LeaveGroup(request)) else { panic!() };
        response
    }

    /// A stable group of `n` members, leader first; each is assigned its own number.
    fn stable_group(&mut self, n: usize) -> Vec<JoinGroupResponse<'static>> {
        let mut members: Vec<JoinGroupResponse<'static>> = Vec::new();
        while members.len() < n {
            let (_, token) = self.enter(Join::default());
            let before: Vec<_> = members
                .iter()
                .map(|member| self.join(Join { member_id: &member.member_id.to_string(), ..Join::default() }))
                .collect();
            self.pass_ms(0);
            members = before.into_iter().chain([token]).map(|token| self.joined(token)).collect();
            members.sort_by_key(|member| member.member_id != member.leader);
            let assignments: Vec<_> =
                members.iter().enumerate().map(|(i, m)| (m.member_id.to_string(), i.to_string())).collect();
            let assignments: Vec<_> = assignments.iter().map(|(id, a)| (id.as_str(), a.as_str())).collect();
            let tokens: Vec<_> = members.iter().rev().map(|member| self.sync(member, &assignments)).collect();
            for (i, token) in tokens.into_iter().rev().enumerate() {
                assert_eq!(*self.synced(token).assignment, *i.to_string().as_bytes());
            }
        }
        members
    }

    fn commit(&mut self, commit: Commit<'_>) -> ErrorCode {
        let Response::OffsetCommit(response) = self.ask(commit.version, Body::OffsetCommit(commit.request())) else {
            panic!()
        };
        response.topics[0].partitions[0].error_code
    }

    /// The committed offset of group `g` for partition 0 of a topic.
    fn fetch(&mut self, topic: &str) -> (i64, String, ErrorCode) {
        let topics = Some(vec![OffsetFetchRequestTopics {
            name: topic.into(),
            partition_indexes: vec![0],
            ..OffsetFetchRequestTopics::default()
        }]);
        let group = OffsetFetchRequestGroup { group_id: "g".into(), topics, ..OffsetFetchRequestGroup::default() };
        let Response::OffsetFetch(response) = self.ask(9, Body::OffsetFetch { group, require_stable: true }) else {
            panic!()
        };
        let partition = response.topics[0].partitions[0].clone();
        (partition.committed_offset.0, partition.metadata.unwrap().to_string(), partition.error_code)
    }

    fn describe(&mut self) -> DescribedGroup<'static> {
        let Response::DescribeGroups(mut groups) = self.ask(5, Body::DescribeGroups(vec!["g".into()])) else {
            panic!()
        };
        groups.remove(0)
    }

    fn state(&mut self) -> String {
        self.describe().group_state.to_string()
    }

    fn list(&mut self, states: &[&str], types: &[&str]) -> Vec<String> {
        let request = ListGroupsRequest {
            states_filter: states.iter().map(|state| (*state).into()).collect(),
            types_filter: types.iter().map(|group_type| (*group_type).into()).collect(),
            require_stable: false,
        };
        let Response::ListGroups(groups) = self.ask(5, Body::ListGroups(request)) else { panic!() };
        let show = |group: ListedGroup<'_>| format!("{} {} {}", group.group_id, group.group_state, group.group_type);
        groups.unwrap().into_iter().map(show).collect()
    }
}

/// A JoinGroup to group `g`.
#[derive(Clone, Copy)]
struct Join<'a> {
    version: i16,
    group: &'a str,
    member_id: &'a str,
    instance: Option<&'a str>,
    protocol_type: &'a str,
    /// The names of protocols, each with its metadata.
    protocols: &'a [(&'a str, &'a [u8])],
    session_ms: i32,
    rebalance_ms: i32,
}

impl Default for Join<'_> {
    fn default() -> Self {
        Self {
            version: 9,
            group: "g",
            member_id: "",
            instance: None,
            protocol_type: "consumer",
            protocols: &[("range", b"\0\0\0\0\0\x01\0\x02t1\xff\xff\xff\xff")],
            session_ms: 10_000,
            rebalance_ms: 60_000,
        }
    }
}

impl<'a> Join<'a> {
    fn request(self) -> JoinGroupRequest<'a> {
        let protocols = self
            .protocols
            .iter()
            .map(|(name, metadata)| JoinGroupRequestProtocol { name: (*name).into(), metadata: (*metadata).into() });
        JoinGroupRequest {
            group_id: self.group.into(),
            session_timeout_ms: self.session_ms,
            rebalance_timeout_ms: self.rebalance_ms,
            member_id: self.member_id.into(),
            group_instance_id: self.instance.map(Into::into),
            protocol_type: self.protocol_type.into(),
            protocols: protocols.collect(),
            reason: None,
        }
    }
}

/// An OffsetCommit for one partition.
#[derive(Clone, Copy)]
struct Commit<'a> {
    version: i16,
    group: &'a str,
    member_id: &'a str,
    generation: i32,
    topic: &'a str,
    topic_id: Uuid,
    partition: i32,
    offset: i64,
    metadata: Option<&'a str>,
    retention_ms: i64,
}

impl Default for Commit<'_> {
    fn default() -> Self {
        Self {
            version: 9,
            group: "g",
            member_id: "",
            generation: -1,
            topic: "t1",
            topic_id: Uuid::ZERO,
            partition: 0,
            offset: 1,
            metadata: None,
            retention_ms: -1,
        }
    }
}

impl<'a> Commit<'a> {
    fn request(self) -> OffsetCommitRequest<'a> {
        let partition = OffsetCommitRequestPartition {
            partition_index: self.partition,
            committed_offset: Offset(self.offset),
            committed_metadata: self.metadata.map(Into::into),
            ..OffsetCommitRequestPartition::default()
        };
        let topic =
            OffsetCommitRequestTopic { name: self.topic.into(), topic_id: self.topic_id, partitions: vec![partition] };
        OffsetCommitRequest {
            group_id: self.group.into(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.into(),
            group_instance_id: None,
            retention_time_ms: self.retention_ms,
            topics: vec![topic],
        }
    }
}

const OK: ErrorCode = ErrorCode::NONE;
