//! Members with a `group.instance.id`, whose tasks wait for them while they restart.
//!
//! Source: Kafka `GroupMetadataManager.getOrMaybeCreateStaticStreamsGroupMember`, `streamsGroupStaticMemberGroupLeave`.

use std::sync::Arc;

use protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;

use super::{error::StreamsError, forget_member, records};
use crate::group::{
    Alarm, Change, Due, Outcome,
    state::streams::{Member, MemberState, StreamsGroup},
    text,
};

/// The epoch with which a static member leaves temporarily.
pub(super) const LEAVE_TEMPORARILY: i32 = -2;

/// Checks the instance ID of a heartbeat. Returns the member that a joining one replaces, if any.
pub(super) fn predecessor<'a>(
    group: &'a StreamsGroup,
    request: &StreamsGroupHeartbeatRequest<'_>,
) -> Result<Option<&'a Arc<Member>>, StreamsError> {
    let Some(instance_id) = &request.instance_id else { return Ok(None) };
    let (id, joins) = (text(&request.member_id), request.member_epoch == 0);
    match group.static_member(&instance_id.to_text()) {
        None if joins => Ok(None),
        None => Err(StreamsError::UnknownMember { group: text(&request.group_id), member: id }),
        Some(owner) if owner.id == id => Ok(None),
        Some(owner) if !joins => Err(StreamsError::FencedInstance { by: Arc::clone(&owner.id) }),
        Some(owner) if owner.epoch != LEAVE_TEMPORARILY || group.members().contains_key(&id) => {
            Err(StreamsError::Unreleased { by: Arc::clone(&owner.id) })
        }
        owner => Ok(owner),
    }
}

/// Gives a member's tasks and target to a new member ID. Returns the group after that.
pub(super) fn replace(
    group_id: &Arc<str>,
    group: &StreamsGroup,
    old: &Member,
    id: Arc<str>,
    outcome: &mut Outcome,
) -> Result<StreamsGroup, StreamsError> {
    let new = Member { id, epoch: 0, previous_epoch: 0, ..old.clone() };
    let target = group.targets().get(&old.id).cloned().unwrap_or_default();
    forget_member(group_id, old, outcome);
    outcome.records.push(records::member(group_id, &new).map_err(|_| super::too_long_text())?);
    outcome.records.extend([records::target(group_id, &new.id, &target), records::current(group_id, &new)]);
    Ok(group.with_successor(&old.id, &new))
}

/// Keeps a member's tasks for its successor, until its session ends.
pub(super) fn leave(group_id: &Arc<str>, member: &Member) -> Outcome {
    // The successor starts at epoch 0, and must be able to commit for these tasks.
    let assigned = Arc::new(member.assigned.keys().map(|task| (task.clone(), 0)).collect());
    let (epoch, state, revoked) = (LEAVE_TEMPORARILY, MemberState::Stable, Arc::default());
    let mut outcome = Outcome::nothing();
    outcome.records.push(records::current(group_id, &Member { epoch, state, assigned, revoked, ..member.clone() }));
    outcome.changes.push(Change::Alarm(Alarm::new(group_id, &member.id, Due::Revocation), None));
    outcome
}

/// Whether a change of a member calls for a new assignment. The restart of a static member must not (KIP-1071).
pub(super) fn affects_assignment(before: &Member, after: &Member) -> bool {
    let inputs =
        |it: &Member| (it.topology_epoch, it.rack_id.clone(), Arc::clone(&it.tags), Arc::clone(&it.process_id));
    if after.instance_id.is_some() { inputs(before) != inputs(after) } else { before != after }
}
