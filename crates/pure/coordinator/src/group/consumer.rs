//! Consumer groups: the coordinator assigns the partitions (KIP-848).
//!
//! A member only sends heartbeats. With them it joins, subscribes to topics, gets its assignment, confirms that it has
//! given partitions up, and leaves:
//!
//! | epoch in the heartbeat | |
//! |---|---|
//! | 0 | it joins, or joins again after an error |
//! | the member's | it stays |
//! | the one before | it did not get the last answer, and stays |
//! | any other | FENCED_MEMBER_EPOCH: it has to give up everything and to join again |
//! | -1 | it leaves |
//! | -2 | a static member leaves and will be back; its partitions wait for it |
//!
//! - [`draft`]: what follows from a change: topics of a pattern, a new epoch, new targets.
//! - [`target`]: the assignment that the group moves towards. [`reconcile`]: how a member gets there.
//! - [`offsets`]: who may commit.
//! - [`classic_members`]: members that speak the classic protocol. [`migration`]: how they come into such a group.
//! - [`describe`]: the answer to ConsumerGroupDescribe.
//!
//! Source: Kafka `GroupMetadataManager.consumerGroupHeartbeat`, `consumerGroupLeave`.

use std::{borrow::Cow, sync::Arc};

use protocol::{
    messages::consumer_group_heartbeat::{
        Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, RequestTopicPartitions,
        ResponseTopicPartitions,
    },
    types::{Now, Str, Uuid},
};

use self::{draft::Draft, error::ConsumerError};
use super::{
    Alarm, Caller, Change, ClusterMetadata, Due, Found, GroupCoordinator, Outcome,
    assignor::Partitions,
    classic::{Phase, span_ms},
    history::Cause,
    records as classic_records,
    request::Response,
    sent,
    state::{
        LaterGroup,
        consumer::{ConsumerGroup, Member, MemberState, Owned},
    },
    text, too_long,
};
use crate::runtime::Token;

mod classic_members;
mod describe;
pub(super) mod draft;
pub(super) mod error;
pub(super) mod migration;
pub(super) mod offsets;
mod patterns;
mod reconcile;
pub(super) mod records;
pub(super) mod target;

/// The epoch with which a member leaves.
const LEAVE: i32 = -1;
/// The epoch with which a static member leaves for a while.
const LEAVE_FOR_A_WHILE: i32 = -2;
/// From this version on, members choose their ids.
const OWN_ID_SINCE: i16 = 1;

impl GroupCoordinator {
    /// Handles a heartbeat.
    pub(super) fn consumer_heartbeat(
        &self,
        now: Now,
        token: Token,
        caller: &Caller<'_>,
        request: ConsumerGroupHeartbeatRequest<'_>,
    ) -> Outcome {
        let decided = self.check_heartbeat_of_consumer(caller, &request).and_then(|()| match request.member_epoch {
            LEAVE | LEAVE_FOR_A_WHILE => self.leave_consumer_group(now, caller, &request),
            _ => self.stay_in_consumer_group(now, caller, &request),
        });
        let (mut outcome, response) = decided.unwrap_or_else(|error| {
            let response = ConsumerGroupHeartbeatResponse {
                error_code: error.code(),
                error_message: Some(error.to_string().into()),
                ..ConsumerGroupHeartbeatResponse::default()
            };
            (Outcome::nothing(), response)
        });
        outcome.answer_also(token, Response::ConsumerGroupHeartbeat(response));
        outcome
    }

    fn check_heartbeat_of_consumer(
        &self,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> Result<(), ConsumerError> {
        let is_blank = |text: &Str<'_>| text.to_text().trim().is_empty();
        let epoch = request.member_epoch;
        let needs_id = caller.version >= OWN_ID_SINCE || epoch > 0 || epoch == LEAVE;
        let texts = [&request.instance_id, &request.rack_id, &request.subscribed_topic_regex, &request.server_assignor];
        let texts = texts.into_iter().flatten().chain(request.subscribed_topic_names.iter().flatten());
        // These texts are Kafka's, because tools look for them.
        let invalid = if needs_id && is_blank(&request.member_id) {
            "MemberId can't be empty."
        } else if is_blank(&request.group_id) {
            "GroupId can't be empty."
        } else if request.instance_id.as_ref().is_some_and(is_blank) {
            "InstanceId can't be empty."
        } else if request.rack_id.as_ref().is_some_and(is_blank) {
            "RackId can't be empty."
        } else if epoch == 0 && request.rebalance_timeout_ms == -1 {
            "RebalanceTimeoutMs must be provided in first request."
        } else if epoch == 0 && request.topic_partitions.as_ref().is_none_or(|partitions| !partitions.is_empty()) {
            "TopicPartitions must be empty when (re-)joining."
        } else if epoch == 0 && request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
        } else if epoch == LEAVE_FOR_A_WHILE && request.instance_id.is_none() {
            "InstanceId can't be null."
        } else if epoch < LEAVE_FOR_A_WHILE {
            "MemberEpoch is invalid."
        } else if texts.chain([&request.member_id]).any(too_long)
            || caller.client_id.len().max(caller.client_host.len()) > i16::MAX as usize
        {
            "A string is too long."
        } else {
            let wanted = request.server_assignor.as_ref().map(Str::to_text);
            let offers = |name: &str| self.config.consumer.assignors.iter().any(|assignor| assignor.name() == name);
            return if wanted.is_none_or(|name| offers(&name)) { Ok(()) } else { Err(ConsumerError::Assignor) };
        };
        Err(ConsumerError::Invalid(invalid))
    }

    /// The group that a member joins or is in. An empty classic group becomes a consumer group.
    fn consumer_draft<'a>(
        &'a self,
        now: Now,
        topics: &'a dyn ClusterMetadata,
        id: &Arc<str>,
        joins: bool,
    ) -> Result<Draft<'a>, ConsumerError> {
        match self.find(id) {
            Found::Later(LaterGroup::Consumer(group)) => Ok(self.draft(id, Cow::Borrowed(group), topics, now)),
            Found::None if joins => Ok(self.draft(id, Cow::Owned(ConsumerGroup::default()), topics, now)),
            Found::Classic(group) if joins && group.phase == Phase::Empty => {
                let mut draft = self.draft(id, Cow::Owned(ConsumerGroup::default()), topics, now);
                draft.outcome.records.push(classic_records::group_tombstone(id));
                draft.outcome.changes.push(Change::Gone(Arc::clone(id)));
                Ok(draft)
            }
            Found::Classic(group) if joins => self.upgrade(now, topics, &group),
            Found::None => Err(ConsumerError::NoSuchGroup("the group does not exist")),
            Found::Classic(_) | Found::Later(_) => Err(ConsumerError::NoSuchGroup("the group is not a consumer group")),
        }
    }

    fn stay_in_consumer_group(
        &self,
        now: Now,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> Result<(Outcome, ConsumerGroupHeartbeatResponse<'static>), ConsumerError> {
        let joins = request.member_epoch == 0;
        let id = text(&request.group_id);
        let mut draft = self.consumer_draft(now, caller.topics, &id, joins)?;
        let member_id = if request.member_id.is_empty() { random_id(caller) } else { text(&request.member_id) };
        let instance_id = request.instance_id.as_ref().map(text);
        let reported = request.topic_partitions.as_ref().map(|topics| partitions(topics));
        draft.check_size(&member_id, instance_id.as_deref())?;
        let (member, replaced) = match &instance_id {
            Some(instance_id) if joins => draft.join_static(&member_id, instance_id, false)?,
            Some(instance_id) => (Arc::clone(draft.static_member(instance_id, &member_id)?), None),
            None => match draft.group.members().get(&member_id) {
                Some(member) => (Arc::clone(member), None),
                None if joins => (Arc::new(Member::new(Arc::clone(&member_id))), None),
                None => return Err(ConsumerError::UnknownMember),
            },
        };
        check_epoch(&member, request.member_epoch, reported.as_ref())?;
        let updated = said(&member, instance_id, caller, request);
        let goal = draft.update(&member, &updated, replaced.as_ref())?;
        let updated = draft.reconcile(updated, replaced.as_ref(), &goal, reported.as_ref())?;
        let session_ms = caller.topics.group_setting(&id, "consumer.session.timeout.ms");
        draft.alarm(&updated.id, Due::Heartbeat, Some(session_ms));
        let is_full = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
            && reported.is_some();
        let answers = joins || is_full || updated.assigned != member.assigned;
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(sent(&updated.id)),
            member_epoch: updated.epoch,
            heartbeat_interval_ms: caller.topics.group_setting(&id, "consumer.heartbeat.interval.ms"),
            assignment: answers.then(|| assignment(&updated.assigned)),
            ..ConsumerGroupHeartbeatResponse::default()
        };
        Ok((draft.outcome, response))
    }

    fn leave_consumer_group(
        &self,
        now: Now,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> Result<(Outcome, ConsumerGroupHeartbeatResponse<'static>), ConsumerError> {
        let mut draft = self.consumer_draft(now, caller.topics, &text(&request.group_id), false)?;
        let member_id = request.member_id.to_text();
        let member = match &request.instance_id {
            Some(instance_id) => draft.static_member(&instance_id.to_text(), &member_id)?,
            None => draft.group.members().get(&*member_id).ok_or(ConsumerError::UnknownMember)?,
        };
        let member = Arc::clone(member);
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone().into_owned()),
            member_epoch: request.member_epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        if request.member_epoch == LEAVE {
            return Ok((self.depart(draft, &[member], Cause::Left), response));
        }
        // The member that takes its place counts as having had the partitions since epoch 0.
        let assigned = member.assigned.keys().map(|partition| (*partition, 0)).collect::<Owned>();
        let left = Member {
            epoch: LEAVE_FOR_A_WHILE,
            assigned: Arc::new(assigned),
            revoked: Arc::default(),
            ..(*member).clone()
        };
        draft.outcome.records.push(records::current(&draft.id, &left));
        Ok((draft.outcome, response))
    }

    /// Sets the alarms of a group after loading: each member has its whole timeouts again.
    pub(super) fn consumer_loaded(
        &self,
        id: &Arc<str>,
        group: &ConsumerGroup,
        now: Now,
        topics: &dyn ClusterMetadata,
        outcome: &mut Outcome,
    ) {
        let session_ms = topics.group_setting(id, "consumer.session.timeout.ms");
        let mut alarm = |member: &Member, due, after_ms| {
            let at = Some(now.mono.plus_ms(span_ms(after_ms)));
            outcome.changes.push(Change::Alarm(Alarm::new(id, &member.id, due), at));
        };
        for member in group.members().values() {
            let session_ms = member.classic.as_ref().map_or(session_ms, |classic| classic.session_timeout_ms);
            alarm(member, Due::Heartbeat, session_ms);
            if member.state == MemberState::Unrevoked {
                alarm(member, Due::Revocation, member.rebalance_timeout_ms);
            }
        }
    }

    /// Removes a member that has missed a deadline. The alarm is already cancelled.
    pub(super) fn consumer_alarm(
        &self,
        id: &Arc<str>,
        group: &ConsumerGroup,
        alarm: &Alarm,
        now: Now,
        topics: &dyn ClusterMetadata,
    ) -> Outcome {
        let Some(member) = group.members().get(&alarm.member) else { return Outcome::nothing() };
        // A static member that has left for a while has given up everything.
        let owes = member.state == MemberState::Unrevoked && member.epoch != LEAVE_FOR_A_WHILE;
        if alarm.due == Due::Revocation && !owes {
            return Outcome::nothing();
        }
        let why = if alarm.due == Due::Heartbeat { Cause::Silent } else { Cause::Late };
        self.depart(self.draft(id, Cow::Borrowed(group), topics, now), &[Arc::clone(member)], why)
    }
}

impl Draft<'_> {
    /// Checks that the group has room for a member. One that takes the place of another always fits.
    fn check_size(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ConsumerError> {
        let takes_a_place = instance_id.is_some_and(|instance_id| self.group.static_member(instance_id).is_some());
        let fits = takes_a_place
            || self.group.members().len() < self.config.consumer.max_size
            || self.group.members().contains_key(member_id);
        if fits { Ok(()) } else { Err(ConsumerError::Full) }
    }

    /// The static member with this instance id. Fails if it has another member id.
    fn static_member(&self, instance_id: &str, member_id: &str) -> Result<&Arc<Member>, ConsumerError> {
        let member = self.group.static_member(instance_id).ok_or(ConsumerError::UnknownMember)?;
        if *member.id != *member_id {
            return Err(ConsumerError::FencedInstance { by: Arc::clone(&member.id) });
        }
        Ok(member)
    }

    /// A static member joins. If its instance id is known, it replaces the member that had it, and takes over target
    /// and partitions. Returns the member, and the id of the one that it replaces.
    fn join_static(
        &mut self,
        member_id: &Arc<str>,
        instance_id: &str,
        is_classic: bool,
    ) -> Result<(Arc<Member>, Option<Arc<str>>), ConsumerError> {
        let Some(before) = self.group.static_member(instance_id).cloned() else {
            let known = self.group.members().get(member_id).cloned();
            return Ok((known.unwrap_or_else(|| Arc::new(Member::new(Arc::clone(member_id)))), None));
        };
        if !is_classic && before.classic.is_none() && before.epoch != LEAVE_FOR_A_WHILE {
            return Err(ConsumerError::Unreleased { by: Arc::clone(&before.id) });
        }
        let member = Member { id: Arc::clone(member_id), epoch: 0, previous_epoch: 0, ..(*before).clone() };
        let target = self.group.targets().get(&before.id).cloned().unwrap_or_default();
        let records = &mut self.outcome.records;
        records.extend(records::without_member(&self.id, &before.id));
        records.push(records::member(&self.id, &member));
        records.push(records::target(&self.id, member_id, &target));
        records.push(records::current(&self.id, &member));
        if before.id != *member_id {
            self.silence(&before.id);
        }
        Ok((Arc::new(member), Some(Arc::clone(&before.id))))
    }
}

/// Checks the epoch of a member's heartbeat.
fn check_epoch(member: &Member, epoch: i32, reported: Option<&Partitions>) -> Result<(), ConsumerError> {
    // Its last answer may have been lost. Then it can have no more than what it had before or was given since.
    let missed_an_answer = || {
        epoch == member.previous_epoch
            && reported.is_some_and(|reported| reported.iter().all(|partition| member.assigned.contains_key(partition)))
    };
    if epoch == 0 || epoch == member.epoch || (epoch < member.epoch && missed_an_answer()) {
        return Ok(());
    }
    Err(ConsumerError::Fenced { epoch: member.epoch })
}

/// The member, updated with what the request says.
fn said(
    member: &Member,
    instance_id: Option<Arc<str>>,
    caller: &Caller<'_>,
    request: &ConsumerGroupHeartbeatRequest<'_>,
) -> Member {
    let mut updated = member.clone();
    let keep = |field: &mut Option<Arc<str>>, said: Option<Arc<str>>| {
        if said.is_some() {
            *field = said;
        }
    };
    keep(&mut updated.instance_id, instance_id);
    keep(&mut updated.rack_id, request.rack_id.as_ref().map(text));
    keep(&mut updated.pattern, request.subscribed_topic_regex.as_ref().map(text));
    // A join carries the client's whole configuration, so there null means "no preference" rather than "unchanged".
    if request.member_epoch == 0 || request.server_assignor.is_some() {
        updated.assignor = request.server_assignor.as_ref().map(text);
    }
    if request.rebalance_timeout_ms != -1 {
        updated.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        updated.topics = Arc::new(names.iter().map(text).collect());
    }
    if *updated.client_id != *caller.client_id {
        updated.client_id = caller.client_id.into();
    }
    if *updated.client_host != *caller.client_host {
        updated.client_host = caller.client_host.into();
    }
    updated.classic = None;
    updated
}

fn partitions(topics: &[RequestTopicPartitions]) -> Partitions {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition))).collect()
}

fn assignment(owned: &Owned) -> Assignment {
    let mut topic_partitions: Vec<ResponseTopicPartitions> = Vec::new();
    for (topic_id, partition) in owned.keys() {
        match topic_partitions.last_mut() {
            Some(last) if last.topic_id == *topic_id => last.partitions.push(*partition),
            _ => topic_partitions.push(ResponseTopicPartitions { topic_id: *topic_id, partitions: vec![*partition] }),
        }
    }
    Assignment { topic_partitions }
}

/// An id for a member that has none.
fn random_id(caller: &Caller<'_>) -> Arc<str> {
    Uuid::random_from(caller.random).unwrap_or(Uuid(caller.random)).to_string().into()
}
