//! Members of the classic protocol in a consumer group.
//!
//! They get their assignments from the coordinator, and their generation is the epoch of a member. If a member has to
//! change something, the response to its Heartbeat is REBALANCE_IN_PROGRESS. Then it joins again, with the partitions
//! that it has, and syncs. No request is parked, and there is no leader.
//!
//! Source: Kafka `GroupMetadataManager.classicGroupJoinToConsumerGroup`, `classicGroupSyncToConsumerGroup`,
//! `classicGroupHeartbeatToConsumerGroup`, `classicGroupLeaveToConsumerGroup`.

use std::{borrow::Cow, sync::Arc};

use protocol::{
    ErrorCode,
    messages::{
        heartbeat::HeartbeatRequest,
        join_group::{JoinGroupRequest, JoinGroupResponse},
        leave_group::MemberIdentity,
        sync_group::{SyncGroupRequest, SyncGroupResponse},
    },
    sorted::SortedSet,
    types::{Now, Str},
};

use super::{
    draft::{Checked, Draft},
    error::ConsumerError,
    migration::{encoded, subscription},
    random_id,
};
use crate::{
    group::{
        Alarm, Caller, Change, Due, GroupCoordinator, Outcome,
        assignor::Partitions,
        classic::{CONSUMER, protocols, span_ms},
        history::{Cause, name},
        request::Response,
        sent,
        state::consumer::{ClassicPart, ConsumerGroup, Member, MemberState},
        text,
    },
    runtime::Token,
};

/// From this version on, a member gets its id before it joins (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;

impl ConsumerGroup {
    fn classic_member(&self, id: &Str<'_>, instance_id: Option<&Str<'_>>) -> Result<&Arc<Member>, ConsumerError> {
        let id = id.to_text();
        let Some(instance_id) = instance_id else {
            return self.members().get(&*id).ok_or(ConsumerError::UnknownMember);
        };
        let member = self.static_member(&instance_id.to_text()).ok_or(ConsumerError::UnknownMember)?;
        if *member.id == *id { Ok(member) } else { Err(ConsumerError::FencedInstance { by: Arc::clone(&member.id) }) }
    }

    /// Whether all members of the classic protocol support one of the protocols in the request.
    fn supports(&self, request: &JoinGroupRequest<'_>) -> bool {
        request.protocol_type == CONSUMER
            && request.protocols.iter().any(|protocol| self.share(&protocol.name.to_text()))
    }

    /// Whether a member waits for partitions that others still have.
    fn waits(&self, member: &Member) -> bool {
        let target = self.targets().get(&member.id);
        member.state == MemberState::Unreleased
            && target
                .into_iter()
                .flat_map(|target| target.iter())
                .any(|partition| !member.assigned.contains_key(partition) && self.owner(partition).is_some())
    }
}

impl GroupCoordinator {
    /// Handles the JoinGroup of a member of the classic protocol, in a consumer group that has members.
    pub(in crate::group) fn join_consumer_group(
        &self,
        now: Now,
        caller: &Caller<'_>,
        id: &Arc<str>,
        group: &ConsumerGroup,
        request: &JoinGroupRequest<'_>,
    ) -> Result<(Outcome, JoinGroupResponse<'static>), ConsumerError> {
        let migration = self.config.consumer.migration;
        if !migration.upgrade && !migration.downgrade {
            return Err(ConsumerError::Inconsistent);
        }
        let is_unknown = request.member_id.is_empty();
        let member_id = if is_unknown { random_id(caller) } else { text(&request.member_id) };
        let instance_id = request.group_instance_id.as_ref().map(text);
        let mut draft = self.draft(id, Cow::Borrowed(group), caller.topics, now);
        draft.check_size(&member_id, instance_id.as_deref())?;
        if !group.supports(request) {
            return Err(ConsumerError::Inconsistent);
        }
        if is_unknown && instance_id.is_none() && caller.version >= MEMBER_ID_REQUIRED_SINCE {
            let response = JoinGroupResponse {
                error_code: ErrorCode::MEMBER_ID_REQUIRED,
                protocol_name: (caller.version < 7).then_some(Str::EMPTY),
                member_id: sent(&member_id),
                ..JoinGroupResponse::default()
            };
            return Ok((Outcome::nothing(), response));
        }
        let (_, said) = subscription(&request.protocols[0].metadata)?;
        let before = instance_id.as_ref().and_then(|instance_id| group.static_member(instance_id)).cloned();
        let (member, replaced) = match &instance_id {
            Some(instance_id) if is_unknown => draft.join_static(&member_id, instance_id, true)?,
            Some(_) => {
                (Arc::clone(group.classic_member(&request.member_id, request.group_instance_id.as_ref())?), None)
            }
            None => {
                let known = group.members().get(&member_id).cloned();
                (known.unwrap_or_else(|| Arc::new(Member::new(Arc::clone(&member_id)))), None)
            }
        };
        let rebalance_timeout_ms =
            if caller.version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
        let part =
            ClassicPart { session_timeout_ms: request.session_timeout_ms, protocols: protocols(&request.protocols) };
        let updated = Member {
            instance_id: instance_id.or_else(|| member.instance_id.clone()),
            rack_id: said.rack_id.as_ref().filter(|rack| !rack.is_empty()).map(text).or_else(|| member.rack_id.clone()),
            rebalance_timeout_ms,
            topics: Arc::new(said.topics.iter().map(text).collect()),
            pattern: Some(Arc::default()),
            client_id: caller.client_id.into(),
            client_host: caller.client_host.into(),
            classic: Some(Arc::new(part)),
            ..(*member).clone()
        };
        let response = |member: &Member, generation_id| JoinGroupResponse {
            generation_id,
            protocol_type: Some(CONSUMER.into()),
            protocol_name: Some(request.protocols[0].name.clone().into_owned()),
            member_id: sent(&member.id),
            ..JoinGroupResponse::default()
        };
        // The last member of the new protocol has come back with the classic one.
        if let Some(before) = before.filter(|before| before.classic.is_none())
            && self.is_classic_without_or_alone(group, &before)
        {
            // While partitions are moving, other members do not have their targets yet, and would never learn of them.
            let is_moving =
                |member: &Arc<Member>| member.id != before.id && !member.is_reconciled_to(group.target_epoch());
            let rebalances = updated.topics != before.topics
                || group.epoch() > group.target_epoch()
                || group.members().values().any(is_moving);
            let draft = self.draft(id, Cow::Borrowed(group), caller.topics, now);
            let classic = self.classic_group(&draft, std::slice::from_ref(&before), Some((&updated, &before.id)));
            // From now on, all have the same protocol, which need not be the first one of this member.
            let protocol_name = classic.protocol.as_deref().map(sent);
            let response = JoinGroupResponse { protocol_name, ..response(&updated, classic.generation) };
            let cause = rebalances.then(|| Cause::Joined(name(&updated.client_id, &updated.id)));
            return Ok((self.downgrade(draft, classic, cause), response));
        }
        let goal = draft.update(&member, &updated, replaced.as_ref())?;
        let owned =
            said.owned_partitions.iter().filter_map(|of| Some((caller.topics.topic_id(&of.topic.to_text())?, of)));
        let reported: Partitions =
            owned.flat_map(|(topic, of)| of.partitions.iter().map(move |partition| (topic, *partition))).collect();
        let updated = draft.reconcile(updated, replaced.as_ref(), &goal, Some(&reported))?;
        draft.alarm(&updated.id, Due::Join, None);
        draft.alarm(&updated.id, Due::Heartbeat, Some(request.session_timeout_ms));
        draft.alarm(&updated.id, Due::Sync, Some(rebalance_timeout_ms));
        let response = response(&updated, updated.epoch);
        Ok((draft.outcome, response))
    }

    /// Whether a group may become a classic one once this member speaks the classic protocol.
    fn is_classic_without_or_alone(&self, group: &ConsumerGroup, member: &Arc<Member>) -> bool {
        let is_alone = group.members().len() == 1 && self.config.consumer.migration.downgrade;
        is_alone || self.is_classic_without(group, std::slice::from_ref(member))
    }

    /// Handles the SyncGroup of a member of the classic protocol.
    pub(in crate::group) fn sync_consumer_group(
        &self,
        now: Now,
        caller: &Caller<'_>,
        id: &Arc<str>,
        group: &ConsumerGroup,
        request: &SyncGroupRequest<'_>,
    ) -> Result<(Outcome, SyncGroupResponse<'static>), ConsumerError> {
        let member = group.classic_member(&request.member_id, request.group_instance_id.as_ref())?;
        let part = member.classic.as_ref().ok_or(ConsumerError::UnknownMember)?;
        if request.generation_id != member.epoch {
            return Err(ConsumerError::Generation);
        }
        // A member that gives up partitions has already joined again. Check this before the protocol: the member may
        // have joined while the group was a classic one with another protocol, and that error would make it give up for
        // good.
        if group.target_epoch() > member.epoch && member.state != MemberState::Unrevoked {
            return Err(ConsumerError::Rebalancing);
        }
        let protocol = part.protocols.iter().next().ok_or(ConsumerError::Inconsistent)?;
        let differs = |said: &Option<Str<'_>>, is: &str| said.as_ref().is_some_and(|said| said.to_text() != is);
        if differs(&request.protocol_type, CONSUMER) || differs(&request.protocol_name, &protocol.name) {
            return Err(ConsumerError::Inconsistent);
        }
        let mut draft = self.draft(id, Cow::Borrowed(group), caller.topics, now);
        draft.alarm(&member.id, Due::Sync, None);
        draft.alarm(&member.id, Due::Heartbeat, Some(part.session_timeout_ms));
        let (version, _) = subscription(&protocol.metadata)?;
        let response = SyncGroupResponse {
            protocol_type: request.protocol_type.clone().map(Str::into_owned),
            protocol_name: request.protocol_name.clone().map(Str::into_owned),
            assignment: encoded(member.assigned.keys(), version, caller.topics).to_vec().into(),
            ..SyncGroupResponse::default()
        };
        Ok((draft.outcome, response))
    }

    /// Handles the Heartbeat of a member of the classic protocol.
    pub(in crate::group) fn beat_in_consumer_group(
        &self,
        now: Now,
        id: &Arc<str>,
        group: &ConsumerGroup,
        request: &HeartbeatRequest<'_>,
    ) -> Result<(Outcome, ErrorCode), ConsumerError> {
        let member = group.classic_member(&request.member_id, request.group_instance_id.as_ref())?;
        let part = member.classic.as_ref().ok_or(ConsumerError::UnknownMember)?;
        if request.generation_id != member.epoch {
            return Err(ConsumerError::Generation);
        }
        let mut outcome = Outcome::nothing();
        let is_unassigned = self.is_unassigned(now, id, group, &mut outcome);
        let mut alarm = |due, after_ms| {
            let at = Some(now.mono.plus_ms(span_ms(after_ms)));
            outcome.changes.push(Change::Alarm(Alarm::new(id, &member.id, due), at));
        };
        alarm(Due::Heartbeat, part.session_timeout_ms);
        let must_join = is_unassigned
            || member.epoch < group.target_epoch()
            || member.state == MemberState::Unrevoked
            || (member.state == MemberState::Unreleased && !group.waits(member));
        if !must_join {
            return Ok((outcome, ErrorCode::NONE));
        }
        // The time to join runs from the first such response.
        if self.soft.alarms.get(&Alarm::new(id, &member.id, Due::Join)).is_none() {
            alarm(Due::Join, member.rebalance_timeout_ms);
        }
        Ok((outcome, ErrorCode::REBALANCE_IN_PROGRESS))
    }

    /// Whether the group needs another assignment that only a JoinGroup can bring about. That is so if all members
    /// speak the classic protocol, but the group must not become a classic one. In Kafka, the partitions then stay
    /// without a reader.
    fn is_unassigned(&self, now: Now, id: &Arc<str>, group: &ConsumerGroup, outcome: &mut Outcome) -> bool {
        if group.classic_count() < group.members().len() {
            return false;
        }
        let topics = self.metadata.now();
        let draft = self.draft(id, Cow::Borrowed(group), &*topics, now);
        let checked = Checked { version: topics.version(), names: draft.checked.and_then(|checked| checked.names) };
        let is_checked = draft.checked == Some(checked);
        if group.epoch() == group.target_epoch() && (is_checked || draft.hash(&[], None) == group.metadata_hash) {
            if !is_checked {
                outcome.changes.push(Change::Checked(Arc::clone(id), checked));
            }
            return false;
        }
        draft.may_assign()
    }

    /// Members leave a consumer group with the classic protocol, or are removed by an administrator. Returns an error
    /// code for each.
    pub(in crate::group) fn leave_as_classic(
        &self,
        draft: Draft<'_>,
        members: &[MemberIdentity<'_>],
    ) -> (Outcome, Vec<ErrorCode>) {
        let (mut leaving, mut ids): (Vec<Arc<Member>>, _) = (Vec::new(), SortedSet::new());
        let mut leave = |identity: &MemberIdentity<'_>| {
            let group = &draft.group;
            let member = match &identity.group_instance_id {
                Some(instance_id) if identity.member_id.is_empty() => {
                    group.static_member(&instance_id.to_text()).ok_or(ConsumerError::UnknownMember)?
                }
                instance_id => group.classic_member(&identity.member_id, instance_id.as_ref())?,
            };
            if ids.insert(Arc::clone(&member.id)) {
                leaving.push(Arc::clone(member));
            }
            Ok(())
        };
        let errors = members
            .iter()
            .map(|member| leave(member).map_or_else(|error: ConsumerError| error.code(), |()| ErrorCode::NONE));
        let errors = errors.collect();
        (self.depart(draft, &leaving, Cause::Left), errors)
    }

    /// The answer to a join of a consumer group. As in Kafka, one with an error names no member.
    pub(in crate::group) fn joined_consumer_group(
        token: Token,
        decided: Result<(Outcome, JoinGroupResponse<'static>), ConsumerError>,
        version: i16,
    ) -> Outcome {
        match decided {
            Ok((mut outcome, response)) => {
                outcome.answer_also(token, Response::JoinGroup(response));
                outcome
            }
            Err(error) => Outcome::answer(token, crate::group::classic::join_refused(version, "", error.code())),
        }
    }
}
