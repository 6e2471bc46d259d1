//! The group coordinator: groups of all types, and their offsets, for one partition of `__consumer_offsets`.
//!
//! It has two kinds of state:
//!
//! - [`State`] comes from the log: each group as of its last synced generation, and its offsets. Only [`State::replay`]
//!   changes it.
//! - [`Soft`] is everything else: groups that have members or a join in progress ([`classic`]), their timers, and
//!   parked requests. If a group is not in there, its state in the log is complete.
//!
//! A generation is written to the log when its leader's SyncGroup brings the assignment. So if a coordinator fails
//! between join and sync, it forgets that generation, and the members join again. Kafka has the same rule.
//!
//! A decision works on a copy of a single group (a [`Decision`](rebalance)), which then replaces the original. They
//! share what does not change, so a copy is cheap however many members there are.
//!
//! - [`request`]: requests and responses.
//! - [`join`], [`sync`], [`heartbeat`], [`leave`]: the four APIs of a member.
//! - [`rebalance`]: rebalances, which all four can cause.
//! - [`timers`]: what happens when time passes.
//! - [`consumer`], [`share`], [`streams`]: groups of the newer protocols, and their [`alarms`].
//! - [`commit`], [`transactional`], [`fetch`], [`expiry`]: committing, reading and expiring offsets.
//! - [`mirrored`]: offsets that a mirror copies from another cluster.
//! - [`admin`]: listing, describing and deleting groups. [`overview`]: numbers for metrics.
//! - [`state`], [`offsets`], [`records`]: the state in the log.
//! - [`invariants`]: what is always true.
//!
//! Source: Kafka `GroupCoordinatorShard`, `GroupMetadataManager`, `OffsetMetadataManager`.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    group_status::DescribedRebalance,
    internal_topic::InternalTopic,
    sorted::{SortedMap, SortedSet},
    status::legacy::groups::encode_rebalances,
    types::{Monotonic, Now, ProducerId, Str, Timestamp},
};

use self::{
    alarms::Alarms,
    classic::ClassicGroup,
    history::Histories,
    state::{LaterGroup, StoredGroup},
};
use crate::{
    event::Event,
    runtime::{self, Completion, Coordinator, Marker, Position, Token},
    schedule::Schedule,
};

mod admin;
mod alarms;
pub mod assignor;
mod classic;
mod commit;
mod consumer;
mod error;
mod expiry;
mod fetch;
mod heartbeat;
mod history;
mod invariants;
mod join;
mod leave;
mod metadata;
mod mirrored;
mod offsets;
mod overview;
mod past;
mod rebalance;
mod records;
mod request;
mod share;
mod state;
mod streams;
mod sync;
mod timers;
mod transactional;

pub use self::{
    alarms::{Alarm, Due},
    consumer::{draft::Checked, migration::Migration, target::Assignor},
    history::{Cause, RebalanceCounts},
    metadata::{ClusterMetadata, MetadataSource},
    mirrored::{Copies, MirroredOffset, NotMirrored, OffsetKey, Skipped, SourceOffset},
    past::Before,
    request::{Body, Caller, Request, Response},
    share::{
        mirrored::MirroredStart,
        offsets::{Alteration, ShareBody, ShareEffect, ShareResponse},
    },
    state::{State, share::Topics},
    streams::{Aside, task_offsets::TaskOffsets},
    transactional::{TXN_TOPIC_IDS_SINCE, refuse as refuse_txn_offset_commit},
};

/// The client id of Milena's command line. It gets details for which Kafka's messages have no fields.
pub const COMMAND_LINE: &str = "milena-cli";

/// What the coordinator decides, and how it changes the soft state.
type Outcome = runtime::Outcome<GroupCoordinator>;

/// The settings of the coordinator, named after Kafka's broker configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members after the first join.
    pub initial_rebalance_delay_ms: u64,
    /// `group.max.size`: the most members of a group.
    pub max_size: usize,
    /// Settings of consumer groups.
    pub consumer: ConsumerConfig,
    /// `group.streams.max.size`: the most members of a streams group.
    pub streams_max_size: usize,
    /// `group.share.max.size`: the most members of a share group.
    pub share_max_size: usize,
    /// `group.share.initialize.retry.interval.ms`: how long to wait for a result from share coordinators before asking
    /// them again.
    pub share_retry_ms: u64,
    /// `offsets.commit.timeout.ms`: how long an answer waits for its records to be committed.
    pub commit_timeout_ms: u64,
    /// `offset.metadata.max.bytes`. Like Kafka, this counts UTF-16 units.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: u64,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_size: i32::MAX as usize,
            consumer: ConsumerConfig::default(),
            streams_max_size: i32::MAX as usize,
            share_max_size: 200,
            share_retry_ms: 30_000,
            commit_timeout_ms: 5_000,
            offset_metadata_max: 4_096,
            offsets_retention_ms: 7 * 24 * 3_600 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
        }
    }
}

/// The settings of consumer groups that do not depend on the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// `group.consumer.max.size`: the most members of a group.
    pub max_size: usize,
    /// `group.consumer.assignors`, the default first. Never empty.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`
    pub migration: Migration,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            max_size: i32::MAX as usize,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            migration: Migration { upgrade: true, downgrade: true },
        }
    }
}

/// The state that is not in the log.
#[derive(Debug, Default)]
pub struct Soft {
    /// Every group that has members or pending members, or is rebalancing.
    groups: SortedMap<Arc<str>, Arc<ClassicGroup>>,
    /// When to check a group again. This may be too early: a heartbeat extends the deadline, but not the entry here.
    wakeups: SortedSet<(Monotonic, Arc<str>)>,
    /// When to check for expired offsets again.
    next_expiry: Monotonic,
    /// When a check has to examine each group. A group is absent if nothing in it can expire until it changes.
    expirations: Schedule<Timestamp>,
    /// Whether the log has been loaded. Until then, `expirations` is not maintained.
    is_loaded: bool,
    /// The deadlines of members of the newer protocols.
    alarms: Alarms,
    /// The metadata version against which each consumer group was last checked.
    checked: SortedMap<Arc<str>, Checked>,
    /// The last rebalances.
    histories: Histories,
    /// When a consumer that uses `assign()` last committed in each group. The log does not record who commits.
    standalone_commits: SortedMap<Arc<str>, Timestamp>,
    /// When this coordinator took over. `standalone_commits` lacks anything earlier.
    loaded_at: Timestamp,
    /// State of streams groups that is not in their records.
    streams: SortedMap<Arc<str>, Aside>,
    task_offsets: SortedMap<Arc<str>, streams::task_offsets::GroupTaskOffsets>,
    /// Share groups in which a heartbeat changes nothing while the metadata have this version.
    shares_settled: SortedMap<Arc<str>, u64>,
    /// What each mirrored group had committed at the source.
    source_offsets: SortedMap<Arc<str>, mirrored::SourceOffsets>,
}

/// A change to [`Soft`].
#[derive(Debug)]
pub enum Change {
    /// The new state of a group.
    Group(Box<Live>),
    /// A member sent a heartbeat, and must send the next one by this time.
    Heard(Arc<str>, Arc<str>, Monotonic),
    /// The coordinator has replayed its log.
    Loaded(Timestamp),
    /// A consumer that uses `assign()` has committed offsets.
    StandaloneCommit(Arc<str>, Timestamp),
    /// The group is gone.
    Gone(Arc<str>),
    /// When to check for expired offsets next.
    NextExpiry(Monotonic),
    /// A check has examined a group, and found when its next offset expires.
    Examined(Arc<str>, Option<Timestamp>),
    /// Sets an alarm, or cancels it.
    Alarm(Alarm, Option<Monotonic>),
    /// A rebalance begins, and will give the group this epoch or generation.
    Rebalance(Arc<str>, i32, Cause, Now),
    /// A member has reached its target, or all members of a classic group have their assignments.
    Reconciled(Arc<str>, Now),
    /// A consumer group has been checked against the metadata.
    Checked(Arc<str>, Checked),
    /// State of a streams group that is not in its records.
    Streams(Arc<str>, Box<Aside>),
    /// What a member of a streams group has on its disk; `None` once it is gone.
    TaskOffsets(Arc<str>, Arc<str>, Option<TaskOffsets>),
    /// Whether heartbeats change nothing in a share group while the metadata have this version.
    ShareSettled(Arc<str>, Option<u64>),
    /// A mirror has compared a group's offset for a topic and partition with the source's.
    SourceOffset(Arc<str>, (Arc<str>, i32), SourceOffset),
    /// Something has happened that the log of the node should say.
    Event(Event),
}

/// Something to do elsewhere once a decision is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Create the topics that a Kafka Streams application needs.
    CreateTopics {
        /// The topics.
        topics: Vec<InternalTopic>,
        /// How long to wait before trying again to create a topic after a failure.
        rest_ms: u64,
    },
    /// For share coordinators.
    Share(ShareEffect),
}

/// A live group, opaque outside the coordinator.
#[derive(Debug)]
pub struct Live(ClassicGroup);

/// The group coordinator of a partition. [`Shard`](runtime::Shard) shows how to drive it.
#[derive(Debug)]
pub struct GroupCoordinator {
    config: GroupConfig,
    metadata: Arc<dyn MetadataSource>,
    state: State,
    soft: Soft,
    rebalances: Arc<RebalanceCounts>,
    events: Vec<Event>,
}

/// The current state of a group.
enum Found<'a> {
    /// The group does not exist.
    None,
    /// A classic group. Copy it to decide about it.
    Classic(Arc<ClassicGroup>),
    /// A group of one of the newer protocols.
    Later(&'a LaterGroup),
}

impl Found<'_> {
    /// Whether a member may be reading a topic.
    fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Later(LaterGroup::Consumer(group)) => group.wanted().contains_key(topic),
            Self::Later(LaterGroup::Streams(group)) => group.is_subscribed_to(topic),
            Self::None | Self::Later(_) => false,
        }
    }
}

impl GroupCoordinator {
    /// A coordinator without groups, which has yet to replay its log.
    #[must_use]
    pub fn new(config: GroupConfig, metadata: Arc<dyn MetadataSource>) -> Self {
        Self {
            config,
            metadata,
            state: State::default(),
            soft: Soft::default(),
            rebalances: Arc::default(),
            events: Vec::new(),
        }
    }

    /// Lets the coordinator count its rebalances in `rebalances`, which it may share with others.
    #[must_use]
    pub fn counting(self, rebalances: Arc<RebalanceCounts>) -> Self {
        Self { rebalances, ..self }
    }

    /// The state from the log.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// A group's recent rebalances, and the `error_message` in which older CLIs expect them. Other clients get neither.
    fn rebalance_history(
        &self,
        caller: &Caller<'_>,
        id: &str,
    ) -> (Vec<DescribedRebalance<'static>>, Option<Str<'static>>) {
        let Some(history) = self.soft.histories.of(id).filter(|_| caller.client_id == COMMAND_LINE) else {
            return (Vec::new(), None);
        };
        let rebalances = history.describe(&self.awaited(id));
        let legacy = encode_rebalances(&rebalances);
        (rebalances.into_iter().map(Into::into).collect(), Some(legacy.into()))
    }

    /// The current state of a group: the live one, or else the one in the log.
    fn find(&self, id: &str) -> Found<'_> {
        if let Some(group) = self.soft.groups.get(id) {
            return Found::Classic(Arc::clone(group));
        }
        match self.state.group(id) {
            None => Found::None,
            Some((id, StoredGroup::Classic(stored))) => Found::Classic(Arc::new(ClassicGroup::stored(id, stored))),
            Some((_, StoredGroup::Later(group))) => Found::Later(group),
        }
    }

    /// Whether a group has no members, pending ones included: it does not exist, or is a classic group with only
    /// offsets.
    fn is_deserted(&self, id: &str) -> bool {
        let stored = self.state.group(id).map(|(_, stored)| stored);
        let is_empty = stored.is_none_or(|group| matches!(group, StoredGroup::Classic(it) if it.members.is_empty()));
        is_empty && !self.soft.groups.contains_key(id)
    }

    /// Decides what to do about the next alarm.
    fn ring(&self, now: Now) -> Outcome {
        let Some((_, alarm)) = self.soft.alarms.first() else { return Outcome::nothing() };
        let topics = self.metadata.now();
        let mut outcome = match self.state.group(&alarm.group) {
            Some((id, StoredGroup::Later(LaterGroup::Consumer(group)))) => {
                self.consumer_alarm(id, group, alarm, now, &*topics)
            }
            Some((id, StoredGroup::Later(LaterGroup::Share(group)))) => {
                self.share_alarm(id, group, alarm, now, &*topics)
            }
            Some((id, StoredGroup::Later(LaterGroup::Streams(group)))) => {
                self.streams_alarm(id, group, alarm, now, &*topics)
            }
            Some((_, StoredGroup::Classic(_))) | None => Outcome::nothing(),
        };
        outcome.changes.insert(0, Change::Alarm(alarm.clone(), None));
        outcome
    }

    fn schedule(&mut self, id: &Arc<str>, at: Option<Monotonic>) {
        let group = Arc::make_mut(self.soft.groups.get_mut(id).expect("only a live group is scheduled"));
        if let Some(before) = group.wakeup.take() {
            self.soft.wakeups.remove(&(before, Arc::clone(id)));
        }
        group.wakeup = at;
        if let Some(at) = at {
            self.soft.wakeups.insert((at, Arc::clone(id)));
        }
    }

    fn forget(&mut self, id: &str) {
        if let Some((id, group)) = self.soft.groups.remove_entry(id)
            && let Some(at) = group.wakeup
        {
            self.soft.wakeups.remove(&(at, id));
        }
    }
}

impl Coordinator for GroupCoordinator {
    type Request<'a> = Request<'a>;
    type Response = Response;
    type Change = Change;
    type Effect = Effect;
    type Before = Before;

    fn commit_timeout_ms(&self) -> u64 {
        self.config.commit_timeout_ms
    }

    /// Each member has its whole session timeout to send a heartbeat.
    fn loaded(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        outcome.changes.push(Change::Loaded(now.wall));
        let live = self.state.classic_groups().filter(|(_, stored)| !stored.members.is_empty());
        outcome.changes.extend(live.map(|(id, stored)| {
            let group = self.decide(ClassicGroup::resume(id, stored, now), now).resume();
            Change::Group(Box::new(Live(group)))
        }));
        let topics = self.metadata.now();
        for (id, group) in self.state.later_groups() {
            match group {
                LaterGroup::Consumer(group) => self.consumer_loaded(id, group, now, &*topics, &mut outcome),
                LaterGroup::Share(group) => self.share_loaded(id, group, now, &*topics, &mut outcome),
                LaterGroup::Streams(group) => self.streams_loaded(id, group, now, &*topics, &mut outcome),
            }
        }
        outcome.changes.push(Change::NextExpiry(now.mono.plus_ms(self.config.offsets_retention_check_interval_ms)));
        outcome
    }

    fn handle(&self, now: Now, token: Token, request: Request<'_>) -> Outcome {
        let Request { caller, body } = request;
        if body.group_ids().any(too_long) {
            return Outcome::answer(token, body.refuse(&caller, ErrorCode::INVALID_GROUP_ID));
        }
        match body {
            Body::JoinGroup(request) => self.join(now, token, &caller, &request),
            Body::SyncGroup(request) => self.sync(now, token, &caller, &request),
            Body::Heartbeat(request) => self.heartbeat(now, token, &request),
            Body::LeaveGroup(request) => self.leave(now, token, &caller, &request),
            Body::OffsetCommit(request) => self.commit(now, token, &caller, &request),
            Body::TxnOffsetCommit(request) => self.commit_in_transaction(now, token, &caller, &request),
            Body::OffsetFetch { group, require_stable } => {
                Outcome::answer(token, Response::OffsetFetch(self.fetch(&caller, &group, require_stable)))
            }
            Body::OffsetDelete(request) => self.delete_offsets(token, &caller, &request),
            Body::ListGroups(request) => Outcome::answer(token, Response::ListGroups(self.list(&request))),
            Body::DescribeGroups(ids) => Outcome::answer(token, Response::DescribeGroups(self.describe(&caller, &ids))),
            Body::DeleteGroups(ids) => self.delete_groups(token, &ids),
            Body::TopicsDeleted(topics) => self.topics_deleted(token, topics),
            Body::MirroredOffsets(topics) => self.mirrored_offsets(token, topics),
            Body::MirrorCaughtUp(topics) => self.mirror_caught_up(token, topics),
            Body::MirrorOffsets(offsets) => self.mirror_offsets(now, token, offsets),
            Body::ConsumerGroupHeartbeat(request) => self.consumer_heartbeat(now, token, &caller, request),
            Body::ConsumerGroupDescribe(ids) => self.consumer_describe(token, &caller, ids),
            Body::ShareGroupHeartbeat(request) => self.share_heartbeat(now, token, &caller, &request),
            Body::ShareGroupDescribe(ids) => self.share_describe(token, &caller, &ids),
            Body::Share(group, body) => self.share_offsets(now, token, caller.topics, &group, &body),
            Body::StreamsGroupHeartbeat(request) => self.streams_heartbeat(now, token, &caller, request),
            Body::StreamsGroupDescribe(ids) => self.streams_describe(token, &caller, ids),
        }
    }

    fn on_timeout(&self, now: Now) -> Outcome {
        match self.soft.wakeups.first() {
            Some((at, id)) if *at <= now.mono => self.wake(&self.soft.groups[id], now),
            _ if self.soft.alarms.first().is_some_and(|(at, _)| *at <= now.mono) => self.ring(now),
            _ if self.soft.next_expiry <= now.mono => self.expire(now),
            _ => Outcome::nothing(),
        }
    }

    fn poll_timeout(&self) -> Option<Monotonic> {
        let wakeup = self.soft.wakeups.first().map(|(at, _)| *at);
        let alarm = self.soft.alarms.first().map(|(at, _)| *at);
        [wakeup, alarm, Some(self.soft.next_expiry)].into_iter().flatten().min()
    }

    fn replay(&mut self, at: Position, key: &[u8], value: Option<&[u8]>) {
        self.state.replay(at, key, value);
        if self.soft.is_loaded
            && let Ok(id) = state::group_of(key)
        {
            self.reexamine(&id.to_text());
        }
    }

    fn end_transaction(&mut self, producer: ProducerId, marker: Marker) {
        if self.soft.is_loaded {
            let groups = self.state.offsets.of_transaction(producer).map(|(group, ..)| Arc::clone(group));
            groups.collect::<SortedSet<_>>().iter().for_each(|id| self.reexamine(id));
        }
        self.state.end_transaction(producer, marker);
    }

    fn keep(&self, at: Position, key: &[u8], before: &mut Vec<Before>) {
        // A record that cannot be read replaces nothing.
        let _ = self.keep_record(at, key, before);
    }

    fn keep_transaction(&self, producer: ProducerId, marker: Marker, before: &mut Vec<Before>) {
        self.keep_offsets_of(producer, marker, before);
    }

    fn exchange(&mut self, before: &mut Before) {
        self.exchange_past(before);
    }

    fn asks_for_committed(request: &Request<'_>) -> bool {
        request.body.asks_for_committed()
    }

    fn looks_at(request: &Request<'_>, before: &Before) -> bool {
        before.is_seen_by(&request.body)
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Group(live) => {
                let group = live.0;
                let id = Arc::clone(&group.id);
                self.forget(&id);
                self.reexamine(&id);
                if !group.is_as_stored() {
                    let at = group.next_deadline();
                    self.soft.groups.insert(Arc::clone(&id), Arc::new(group));
                    self.schedule(&id, at);
                }
            }
            Change::Heard(id, member, deadline) => {
                let Some(group) = self.soft.groups.get_mut(&id) else { return };
                let group = Arc::make_mut(group);
                if !group.members.contains_key(&member) {
                    return;
                }
                group.members.change(&member, |member| member.deadline = Some(deadline));
                if group.wakeup.is_none_or(|at| at > deadline) {
                    self.schedule(&id, Some(deadline));
                }
            }
            Change::Gone(id) => {
                self.forget(&id);
                self.reexamine(&id);
                self.soft.alarms.forget(&id);
                self.soft.checked.remove(&id);
                if self.state.group(&id).is_none() {
                    self.soft.histories.forget(&id);
                    self.soft.standalone_commits.remove(&id);
                    self.soft.source_offsets.remove(&id);
                }
                self.soft.streams.remove(&id);
                self.soft.task_offsets.remove(&id);
                self.soft.shares_settled.remove(&id);
            }
            Change::Loaded(at) => {
                (self.soft.loaded_at, self.soft.is_loaded) = (at, true);
                let ids: Vec<_> = self.state.groups().map(|(id, _)| Arc::clone(id)).collect();
                ids.iter().for_each(|id| self.reexamine(id));
            }
            Change::Examined(id, Some(at)) => self.soft.expirations.set(&id, at),
            Change::Examined(id, None) => self.soft.expirations.remove(&id),
            Change::StandaloneCommit(id, at) => _ = self.soft.standalone_commits.insert(id, at),
            Change::NextExpiry(at) => self.soft.next_expiry = at,
            Change::Alarm(alarm, at) => self.soft.alarms.set(alarm, at),
            Change::Rebalance(id, epoch, cause, now) => {
                let later = self.state.group(&id).and_then(|(_, group)| group.later());
                self.rebalances.count(later.map_or("classic", LaterGroup::name), &cause);
                self.events.push(Event::RebalanceBegan { group: Arc::clone(&id), epoch, cause: cause.clone() });
                self.soft.histories.begin(id, epoch, cause, now);
            }
            Change::Reconciled(id, now) => {
                let is_open = self.soft.histories.is_open(&id);
                let later = self.state.group(&id).and_then(|(_, group)| group.later());
                if is_open && later.is_none() {
                    self.rebalances.count_completed_classic();
                }
                let is_done = is_open && later.is_none_or(|group| ["Stable", "Empty"].contains(&group.state()));
                if is_done && let Some((epoch, took_ms)) = self.soft.histories.end(&id, now) {
                    self.events.push(Event::RebalanceEnded { group: id, epoch, took_ms });
                }
            }
            Change::Checked(id, checked) => drop(self.soft.checked.insert(id, checked)),
            Change::Streams(id, aside) => drop(self.soft.streams.insert(id, *aside)),
            Change::TaskOffsets(id, member, Some(it)) => {
                self.soft.task_offsets.entry(id).or_default().insert(member, it);
            }
            Change::TaskOffsets(id, member, None) => {
                _ = self.soft.task_offsets.get_mut(&id).map(|it| it.remove(&member))
            }
            Change::ShareSettled(id, Some(version)) => _ = self.soft.shares_settled.insert(id, version),
            Change::ShareSettled(id, None) => _ = self.soft.shares_settled.remove(&id),
            Change::SourceOffset(id, key, it) => _ = self.soft.source_offsets.entry(id).or_default().insert(key, it),
            Change::Event(event) => self.events.push(event),
        }
    }

    fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    fn unload(self, error: ErrorCode) -> Vec<Completion<Response>> {
        self.soft.groups.values().flat_map(|group| group.abandon(error)).collect()
    }

    fn fail(response: &mut Response, error: ErrorCode) {
        response.fail(error);
    }
}

/// Whether a string is too long to be stored: its length field is an `i16`.
fn too_long(text: &Str<'_>) -> bool {
    text.to_text().len() > i16::MAX as usize
}

/// A string to keep. Invalid UTF-8 is replaced, as in Kafka.
fn text(string: &Str<'_>) -> Arc<str> {
    string.to_text().into()
}

/// A kept string, for a response.
fn sent(text: &str) -> Str<'static> {
    Str::from(text.to_owned())
}

#[cfg(test)]
mod tests;
