//! Share groups: their members and assignments (KIP-932).
//!
//! Several members may read the same partition, so no member has to wait until another gives something up: each gets
//! its new assignment at once. There are no static members or patterns.
//!
//! A [share coordinator](crate::share_state) stores what a group has read of a partition. A partition is assigned only
//! once that state exists:
//!
//! ```text
//! heartbeat ─▶ type 15: initializing ─▶ InitializeShareGroupState ─▶ type 15: initialized ─▶ next heartbeat assigns it
//! ```
//!
//! - [`offsets`]: everything about that state.
//!
//! Source: Kafka `GroupMetadataManager.shareGroupHeartbeat`, `ShareGroupAssignmentBuilder`.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    messages::{
        share_group_describe::{self, DescribedGroup, Member},
        share_group_heartbeat::{Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions},
    },
    sorted::{SortedMap, SortedSet},
    types::{Now, Str, Timestamp, Uuid},
};

use super::{
    Alarm, Caller, Change, ClusterMetadata, Due, Effect, Found, GroupCoordinator, Outcome, Response,
    assignor::{self, Partitions},
    history::{Cause, name},
    sent,
    state::{
        LaterGroup, ShareGroup,
        share::{self as records, ShareMember, Topics},
    },
    text,
};
use crate::{
    metadata_hash::{group_hash, topic_hash},
    runtime::Token,
};

pub(super) mod mirrored;
pub(super) mod offsets;

/// The most UTF-16 units of a member id: it is a UUID.
const MEMBER_ID_MAX: usize = 36;

/// The heartbeat interval of a member that has no partitions yet, because their state is being initialized, or because
/// the group waits a moment for more members. With the usual interval, it would read nothing for five seconds.
const FIRST_HEARTBEAT_MS: i32 = 500;

/// The epoch with which a member leaves.
const LEAVE: i32 = -1;

/// Why a heartbeat is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    Invalid(&'static str),
    NoSuchGroup,
    UnknownMember,
    Full,
    Fenced,
}

impl Refusal {
    const fn code(self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::INVALID_REQUEST,
            Self::NoSuchGroup => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::UnknownMember => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::Full => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Self::Fenced => ErrorCode::FENCED_MEMBER_EPOCH,
        }
    }

    const fn message(self) -> &'static str {
        match self {
            Self::Invalid(message) => message,
            Self::NoSuchGroup => "the share group does not exist",
            other => other.code().message(),
        }
    }
}

impl GroupCoordinator {
    /// Handles a heartbeat.
    pub(super) fn share_heartbeat(
        &self,
        now: Now,
        token: Token,
        caller: &Caller<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
    ) -> Outcome {
        let mut outcome = Outcome::nothing();
        let response = self.beat(now, caller, request, &mut outcome).unwrap_or_else(|refusal| {
            outcome = Outcome::nothing();
            ShareGroupHeartbeatResponse {
                error_code: refusal.code(),
                error_message: Some(refusal.message().into()),
                ..ShareGroupHeartbeatResponse::default()
            }
        });
        outcome.answer_also(token, Response::ShareGroupHeartbeat(response));
        outcome
    }

    /// The share group with this id; `None` if there is no group.
    fn share_group(&self, id: &str) -> Result<Option<&ShareGroup>, Refusal> {
        match self.find(id) {
            Found::None => Ok(None),
            Found::Later(LaterGroup::Share(group)) => Ok(Some(group)),
            Found::Classic(_) | Found::Later(_) => Err(Refusal::NoSuchGroup),
        }
    }

    fn beat(
        &self,
        now: Now,
        caller: &Caller<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
        outcome: &mut Outcome,
    ) -> Result<ShareGroupHeartbeatResponse<'static>, Refusal> {
        check(request)?;
        let (id, member_id) = (text(&request.group_id), text(&request.member_id));
        let found = self.share_group(&id)?;
        if request.member_epoch == LEAVE {
            let group = found.ok_or(Refusal::NoSuchGroup)?;
            if !group.members.contains_key(&member_id) {
                return Err(Refusal::UnknownMember);
            }
            remove_member(&id, group, &member_id, Cause::Left, now, caller.topics, outcome);
            return Ok(ShareGroupHeartbeatResponse {
                member_id: Some(sent(&member_id)),
                member_epoch: LEAVE,
                ..ShareGroupHeartbeatResponse::default()
            });
        }
        let new_group = ShareGroup::default();
        let group = match found {
            None if request.member_epoch == 0 => &new_group,
            found => found.ok_or(Refusal::NoSuchGroup)?,
        };
        let known = group.members.get(&member_id);
        if known.is_none() && group.members.len() >= self.config.share_max_size {
            return Err(Refusal::Full);
        }
        let new_member = Arc::new(ShareMember { previous_epoch: -1, ..ShareMember::default() });
        let before = match known {
            None if request.member_epoch == 0 => &new_member,
            known => known.ok_or(Refusal::UnknownMember)?,
        };
        // A member that missed the last answer still has the epoch before.
        if ![0, before.epoch, before.previous_epoch].contains(&request.member_epoch) {
            return Err(Refusal::Fenced);
        }

        let mut beat = Beat {
            id: &id,
            group,
            member_id: &member_id,
            member: updated(before, caller, request),
            topics: caller.topics,
            epoch: group.epoch(),
            has_changed: false,
            retry_ms: self.config.share_retry_ms,
        };
        if beat.member != **before {
            outcome.records.push(records::member(&id, &member_id, &beat.member));
            beat.has_changed = beat.member.topics != before.topics;
        }
        let version = caller.topics.version();
        let is_settled = !beat.has_changed && self.soft.shares_settled.get(&id) == Some(&version);
        if !is_settled {
            beat.raise_epoch(now, outcome);
        }
        let (target_epoch, target) = beat.target(now, outcome);
        beat.reconcile(target_epoch, &target, outcome);
        if !is_settled {
            beat.initialize(now, outcome);
            let is_settled = outcome.records.is_empty() && group.assignment_epoch() >= beat.epoch;
            outcome.changes.push(Change::ShareSettled(Arc::clone(&id), is_settled.then_some(version)));
        }
        let (group_epoch, member) = (beat.epoch, beat.member);
        let setting = |name| u64::try_from(caller.topics.group_setting(&id, name)).unwrap_or(0);
        let deadline = now.mono.plus_ms(setting("share.session.timeout.ms"));
        outcome.changes.push(Change::Alarm(Alarm::new(&id, &member_id, Due::Heartbeat), Some(deadline)));
        let is_full = request.member_epoch == 0 || request.subscribed_topic_names.is_some();
        let shows = is_full || member.assigned != before.assigned;
        let is_initializing = !outcome.effects.is_empty()
            || group.tracked.as_ref().is_some_and(|tracked| !tracked.initializing.is_empty());
        let is_early = is_initializing || target_epoch < group_epoch;
        let usual_ms = caller.topics.group_setting(&id, "share.heartbeat.interval.ms");
        Ok(ShareGroupHeartbeatResponse {
            member_id: Some(sent(&member_id)),
            member_epoch: member.epoch,
            heartbeat_interval_ms: match is_early && member.assigned.is_empty() {
                true => usual_ms.min(FIRST_HEARTBEAT_MS),
                false => usual_ms,
            },
            assignment: shows.then(|| assignment(&member.assigned)),
            ..ShareGroupHeartbeatResponse::default()
        })
    }

    /// Describes groups.
    pub(super) fn share_describe(&self, token: Token, caller: &Caller<'_>, ids: &[Str<'_>]) -> Outcome {
        let describe = |id: &Str<'_>| {
            let failed = |error_code, message: String| DescribedGroup {
                error_code,
                error_message: Some(message.into()),
                group_id: id.clone().into_owned(),
                ..DescribedGroup::default()
            };
            let Ok(Some(group)) = self.share_group(&id.to_text()) else {
                return failed(ErrorCode::GROUP_ID_NOT_FOUND, format!("Group {id} not found."));
            };
            let (rebalances, error_message) = self.rebalance_history(caller, &id.to_text());
            let described = DescribedGroup { error_message, rebalances, ..described(id, group, caller.topics) };
            if (caller.room)(size(&described)) {
                described
            } else {
                failed(ErrorCode::INVALID_REQUEST, "request fewer groups at a time".to_owned())
            }
        };
        Outcome::answer(token, Response::ShareGroupDescribe(ids.iter().map(describe).collect()))
    }

    /// Sets the alarms of a group after loading: each member has its whole session timeout again. Repeats
    /// initializations and deletions that have no result.
    pub(super) fn share_loaded(
        &self,
        id: &Arc<str>,
        group: &ShareGroup,
        now: Now,
        topics: &dyn ClusterMetadata,
        outcome: &mut Outcome,
    ) {
        let timeout = u64::try_from(topics.group_setting(id, "share.session.timeout.ms")).unwrap_or(0);
        let alarm = |member| Change::Alarm(Alarm::new(id, member, Due::Heartbeat), Some(now.mono.plus_ms(timeout)));
        outcome.changes.extend(group.members.keys().map(alarm));
        self.do_intents(id, group, topics, now, outcome);
    }

    /// Handles an alarm, which is already cancelled: a member was silent for too long, or it is time to look for
    /// intents without a result.
    pub(super) fn share_alarm(
        &self,
        id: &Arc<str>,
        group: &ShareGroup,
        alarm: &Alarm,
        now: Now,
        topics: &dyn ClusterMetadata,
    ) -> Outcome {
        let mut outcome = Outcome::nothing();
        if alarm.due == Due::FirstAssignment {
            self.do_intents(id, group, topics, now, &mut outcome);
        } else if group.members.contains_key(&alarm.member) {
            remove_member(id, group, &alarm.member, Cause::Silent, now, topics, &mut outcome);
        }
        outcome
    }

    /// Repeats everything that was begun and has no result.
    fn do_intents(
        &self,
        id: &Arc<str>,
        group: &ShareGroup,
        topics: &dyn ClusterMetadata,
        now: Now,
        outcome: &mut Outcome,
    ) {
        let open = offsets::open_intents(id, group, topics);
        if !open.is_empty() {
            outcome.effects.extend(open.into_iter().map(Effect::Share));
            outcome.changes.push(look_again(id, now, self.config.share_retry_ms));
        }
    }
}

fn check(request: &ShareGroupHeartbeatRequest<'_>) -> Result<(), Refusal> {
    let names = || request.subscribed_topic_names.iter().flatten();
    let too_long = |string: &Str<'_>| string.to_text().len() > i16::MAX as usize;
    let problem = match request {
        _ if request.group_id.is_empty() => "the group ID is empty",
        _ if request.member_id.is_empty() => "the member ID is empty",
        _ if request.member_id.to_text().encode_utf16().count() > MEMBER_ID_MAX => "the member ID is too long",
        _ if request.rack_id.as_ref().is_some_and(Str::is_empty) => "the rack ID is empty",
        _ if request.member_epoch < LEAVE => "the member epoch is invalid",
        _ if request.member_epoch == 0 && names().next().is_none() => {
            "a joining member must specify its subscribed topics"
        }
        _ if names().chain(&request.rack_id).any(too_long) => "a string is too long",
        _ => return Ok(()),
    };
    Err(Refusal::Invalid(problem))
}

/// The member, updated with what its heartbeat says.
fn updated(before: &ShareMember, caller: &Caller<'_>, request: &ShareGroupHeartbeatRequest<'_>) -> ShareMember {
    let same = |old: &Arc<str>, new: &str| if **old == *new { Arc::clone(old) } else { Arc::from(new) };
    ShareMember {
        rack: request.rack_id.as_ref().map(text).or_else(|| before.rack.clone()),
        client_id: same(&before.client_id, caller.client_id),
        client_host: same(&before.client_host, caller.client_host),
        topics: match &request.subscribed_topic_names {
            Some(names) => names.iter().map(text).collect(),
            None => before.topics.clone(),
        },
        ..before.clone()
    }
}

/// A heartbeat that may change the group.
struct Beat<'a> {
    id: &'a Arc<str>,
    group: &'a ShareGroup,
    member_id: &'a Arc<str>,
    member: ShareMember,
    topics: &'a dyn ClusterMetadata,
    epoch: i32,
    /// The epoch was raised, or has to be.
    has_changed: bool,
    /// How long to wait for share coordinators before asking them again.
    retry_ms: u64,
}

impl Beat<'_> {
    /// The names of the topics that the members read, with the one that sends the heartbeat.
    fn subscribed(&self) -> SortedSet<&str> {
        let others = self.group.members.iter().filter(|(id, _)| *id != self.member_id);
        others.flat_map(|(_, member)| &member.topics).chain(&self.member.topics).map(|name| &**name).collect()
    }

    /// Raises the epoch of the group if its topics have changed, or there is something to assign.
    fn raise_epoch(&mut self, now: Now, outcome: &mut Outcome) {
        let metadata_hash = hash(self.topics, &self.subscribed());
        let name = name(&self.member.client_id, self.member_id);
        let cause = if self.has_changed {
            let is_known = self.group.members.contains_key(self.member_id);
            if is_known { Cause::Resubscribed(name) } else { Cause::Joined(name) }
        } else if metadata_hash != self.group.metadata_hash {
            Cause::Topics
        } else if self.group.assignment_epoch() >= self.epoch && has_unassigned(self.group, self.topics) {
            Cause::Ready
        } else {
            return;
        };
        self.has_changed = true;
        self.epoch = self.epoch.wrapping_add(1);
        outcome.records.push(records::group_epoch(self.id, self.epoch, metadata_hash));
        outcome.changes.push(Change::Rebalance(Arc::clone(self.id), self.epoch, cause, now));
    }

    /// Computes a new assignment if one is needed and the last one is old enough. If it is not, a later heartbeat does
    /// it.
    ///
    /// Returns the epoch of the assignment, and the partitions that it gives the member.
    fn target(&self, now: Now, outcome: &mut Outcome) -> (i32, Arc<Partitions>) {
        let interval = i64::from(self.topics.group_setting(self.id, "share.assignment.interval.ms"));
        // The clock may have been set back.
        let age = self.group.assigned_at().map(|at| now.wall.0.saturating_sub(at.0));
        let is_early = age.is_some_and(|age| (0..interval).contains(&age));
        if self.group.assignment_epoch() >= self.epoch || is_early {
            let target = self.group.target.get(self.member_id).cloned().unwrap_or_default();
            return (self.group.assignment_epoch(), target);
        }
        let initialized = self.group.tracked.iter().flat_map(|tracked| &tracked.initialized);
        let assignable = initialized.flat_map(|(id, (_, partitions))| partitions.iter().map(|index| (*id, *index)));
        let assignable = assignable.filter(|(id, index)| *index < self.topics.partition_count(*id)).collect();
        let mut members = self.group.members.iter().map(|(id, member)| (&**id, &**member)).collect::<SortedMap<_, _>>();
        members.insert(self.member_id, &self.member);
        // Members that subscribe alike share a set.
        let mut known = SortedMap::<&SortedSet<Arc<str>>, SortedSet<Uuid>>::new();
        for member in members.values() {
            known
                .entry(&member.topics)
                .or_insert_with(|| member.topics.iter().filter_map(|name| self.topics.topic_id(name)).collect());
        }
        let nothing = Partitions::new();
        let asked = members.iter().map(|(id, member)| assignor::Member {
            id,
            instance_id: None,
            topics: &known[&member.topics],
            target: self.group.target.get(*id).map_or(&nothing, |target| target),
        });
        let assigned = assignor::simple(&asked.collect::<Vec<_>>(), &assignable);
        let mut own = Arc::default();
        for (id, partitions) in members.keys().zip(assigned) {
            if self.group.target.get(*id).is_none_or(|target| **target != partitions) {
                outcome.records.push(records::target(self.id, id, &partitions));
            }
            if **id == **self.member_id {
                own = Arc::new(partitions);
            }
        }
        outcome.records.push(records::target_epoch(self.id, self.epoch, now.wall));
        // The others get theirs with their next heartbeats, and no member waits for another.
        outcome.changes.push(Change::Reconciled(Arc::clone(self.id), now));
        (self.epoch, own)
    }

    /// Gives the member its partitions of the assignment.
    fn reconcile(&mut self, target_epoch: i32, target: &Partitions, outcome: &mut Outcome) {
        if !self.has_changed && self.member.epoch == target_epoch {
            return;
        }
        let topics = self.member.topics.iter().filter_map(|name| self.topics.topic_id(name)).collect::<SortedSet<_>>();
        let assigned = target.iter().filter(|(topic, _)| topics.contains(topic)).copied().collect::<Partitions>();
        let is_new = target_epoch != self.member.epoch || assigned != *self.member.assigned;
        if target_epoch != self.member.epoch {
            self.member.previous_epoch = self.member.epoch;
            self.member.epoch = target_epoch;
        }
        if assigned != *self.member.assigned {
            self.member.assigned = Arc::new(assigned);
        }
        if is_new {
            outcome.records.push(records::current(self.id, self.member_id, &self.member));
        }
    }

    /// Asks the share coordinators to initialize the state of new partitions.
    fn initialize(&self, now: Now, outcome: &mut Outcome) {
        let mut tracked = self.group.tracked.clone().unwrap_or_default();
        let mut new = Topics::new();
        for name in self.subscribed() {
            let Some(id) = self.topics.topic_id(name) else { continue };
            let is_known =
                |topics: &Topics, partition: &i32| topics.get(&id).is_some_and(|(_, has)| has.contains(partition));
            let partitions = (0..self.topics.partition_count(id))
                .filter(|index| !is_known(&tracked.initialized, index) && !is_known(&tracked.initializing, index))
                .collect::<SortedSet<_>>();
            if !partitions.is_empty() {
                new.insert(id, (name.into(), partitions));
            }
        }
        if new.is_empty() {
            return;
        }
        records::add(&mut tracked.initializing, &new);
        tracked.deleting.retain(|id, _| !new.contains_key(id));
        outcome.records.push(records::tracked(self.id, &tracked));
        let effects = offsets::initializations(self.id, self.epoch, &tracked, &new);
        outcome.effects.extend(effects.into_iter().map(Effect::Share));
        outcome.changes.push(look_again(self.id, now, self.retry_ms));
    }
}

/// Sets an alarm to check whether everything that was begun has a result.
fn look_again(id: &Arc<str>, now: Now, after_ms: u64) -> Change {
    let alarm = Alarm { group: Arc::clone(id), member: Arc::default(), due: Due::FirstAssignment };
    Change::Alarm(alarm, Some(now.mono.plus_ms(after_ms.max(1))))
}

/// Whether there is a partition that could be read, but is assigned to no member.
fn has_unassigned(group: &ShareGroup, topics: &dyn ClusterMetadata) -> bool {
    let subscribed = group.members.values().flat_map(|member| &member.topics).collect::<SortedSet<_>>();
    let assigned = group.target.values().flat_map(|target| &**target).collect::<SortedSet<_>>();
    let initialized = group.tracked.iter().flat_map(|tracked| &tracked.initialized);
    let mut read = initialized.filter(|(_, (name, _))| subscribed.contains(name));
    read.any(|(id, (_, partitions))| {
        let count = topics.partition_count(*id);
        partitions.iter().any(|index| *index < count && !assigned.contains(&(*id, *index)))
    })
}

fn hash(topics: &dyn ClusterMetadata, names: &SortedSet<&str>) -> i64 {
    group_hash(names.iter().filter_map(|name| {
        let id = topics.topic_id(name)?;
        let racks = (0..topics.partition_count(id)).map(|index| topics.racks(id, index)).collect::<Vec<_>>();
        let racks = racks.iter().map(|racks| racks.iter().map(String::as_str).collect()).collect::<Vec<_>>();
        Some(topic_hash(id, name, &racks))
    }))
}

/// Removes a member. The next heartbeat of another member assigns its partitions again.
fn remove_member(
    id: &Arc<str>,
    group: &ShareGroup,
    member: &Arc<str>,
    why: fn(String) -> Cause,
    now: Now,
    topics: &dyn ClusterMetadata,
    outcome: &mut Outcome,
) {
    if let Some(of) = group.members.get(member) {
        let cause = why(name(&of.client_id, member));
        outcome.changes.push(Change::Rebalance(Arc::clone(id), group.epoch().wrapping_add(1), cause, now));
        if group.members.len() == 1 {
            outcome.changes.push(Change::Reconciled(Arc::clone(id), now));
        }
    }
    outcome.records.push(records::current_tombstone(id, member));
    outcome.records.push(records::target_tombstone(id, member));
    outcome.records.push(records::member_tombstone(id, member));
    let others = group.members.iter().filter(|(other, _)| *other != member);
    let names = others.flat_map(|(_, member)| &member.topics).map(|name| &**name).collect();
    outcome.records.push(records::group_epoch(id, group.epoch().wrapping_add(1), hash(topics, &names)));
    if group.members.len() == 1 {
        // Nothing is left to assign. Timestamp 0 spares the next member the assignment interval.
        outcome.records.push(records::target_epoch(id, group.epoch().wrapping_add(1), Timestamp(0)));
    }
    outcome.changes.push(Change::Alarm(Alarm::new(id, member, Due::Heartbeat), None));
    outcome.changes.push(Change::ShareSettled(Arc::clone(id), None));
}

fn assignment(partitions: &Partitions) -> Assignment {
    let topics = records::by_topic(partitions).into_iter();
    Assignment {
        topic_partitions: topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions }).collect(),
    }
}

fn described(id: &Str<'_>, group: &ShareGroup, topics: &dyn ClusterMetadata) -> DescribedGroup<'static> {
    let describe = |(id, member): (&Arc<str>, &Arc<ShareMember>)| {
        let assigned = records::by_topic(&member.assigned).into_iter().filter_map(|(topic_id, partitions)| {
            let topic_name = topics.topic_name(topic_id)?.into();
            Some(share_group_describe::TopicPartitions { topic_id, topic_name, partitions })
        });
        Member {
            member_id: sent(id),
            rack_id: member.rack.as_deref().map(sent),
            member_epoch: member.epoch,
            client_id: sent(&member.client_id),
            client_host: sent(&member.client_host),
            subscribed_topic_names: member.topics.iter().map(|name| sent(name)).collect(),
            assignment: share_group_describe::Assignment { topic_partitions: assigned.collect() },
        }
    };
    DescribedGroup {
        group_id: id.clone().into_owned(),
        group_state: group.state().into(),
        group_epoch: group.epoch(),
        assignment_epoch: group.assignment_epoch(),
        assignor_name: "simple".into(),
        members: group.members.iter().map(describe).collect(),
        ..DescribedGroup::default()
    }
}

/// The memory that a description takes.
fn size(group: &DescribedGroup<'_>) -> usize {
    let members = group.members.iter().map(|member| {
        let texts = member.member_id.len() + member.client_id.len() + member.client_host.len();
        let names = member.subscribed_topic_names.iter().map(|name| size_of_val(name) + name.len()).sum::<usize>();
        let assigned = member.assignment.topic_partitions.iter();
        let assigned = assigned.map(|of| size_of_val(of) + of.topic_name.len() + size_of_val(&*of.partitions));
        size_of_val(member) + texts + names + assigned.sum::<usize>()
    });
    size_of_val(group) + group.group_id.len() + members.sum::<usize>()
}
