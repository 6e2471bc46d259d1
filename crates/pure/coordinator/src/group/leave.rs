//! LeaveGroup: members leave, or are removed.
//!
//! An administrator can remove a static member by its instance id alone. When the last member leaves, the group becomes
//! empty, which is written to the log.
//!
//! Source: Kafka `GroupMetadataManager.classicGroupLeaveToClassicGroup`; KIP-345, KIP-800.

use std::{borrow::Cow, sync::Arc};

use protocol::{
    ErrorCode,
    messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse},
    types::{Now, Str, Uuid},
};

use super::{
    Caller, Change, Found, GroupCoordinator, Outcome, error::GroupError, history::Cause, rebalance::Decision,
    request::Response, state::LaterGroup, text,
};
use crate::{event::Event, runtime::Token};

/// From this version on, a request can remove several members.
const BATCH_SINCE: i16 = 3;

impl GroupCoordinator {
    pub(super) fn leave(
        &self,
        now: Now,
        token: Token,
        caller: &Caller<'_>,
        request: &LeaveGroupRequest<'_>,
    ) -> Outcome {
        if request.group_id.is_empty() {
            let error_code = GroupError::EmptyGroupId.code();
            let response = LeaveGroupResponse { error_code, ..LeaveGroupResponse::default() };
            return Outcome::answer(token, Response::LeaveGroup(response));
        }
        let one;
        let members = if caller.version >= BATCH_SINCE {
            &request.members
        } else {
            one = vec![MemberIdentity { member_id: request.member_id.clone(), ..MemberIdentity::default() }];
            &one
        };
        let id = request.group_id.to_text();
        let found = self.find(&id);
        if let Found::Later(LaterGroup::Consumer(group)) = found {
            let draft = self.draft(&text(&request.group_id), Cow::Borrowed(group), caller.topics, now);
            let (mut outcome, errors) = self.leave_as_classic(draft, members);
            outcome.answer_also(token, response(caller.version, members, &errors));
            outcome.changes.extend(removal(&id, caller, members, &errors));
            return outcome;
        }
        let Found::Classic(group) = found else {
            let errors = vec![GroupError::UnknownMember.code(); members.len()];
            return Outcome::answer(token, response(caller.version, members, &errors));
        };
        let mut decision = self.decide(Arc::unwrap_or_clone(group), now);
        let errors: Vec<ErrorCode> = members
            .iter()
            .map(|member| decision.leave(member).err().map_or(ErrorCode::NONE, |error| error.code()))
            .collect();
        if errors.contains(&ErrorCode::NONE) {
            decision.after_departure();
        }
        decision.answer(token, response(caller.version, members, &errors));
        let mut outcome = decision.done();
        outcome.changes.extend(removal(&id, caller, members, &errors));
        outcome
    }
}

/// The event for members that an administrator has removed. The request does not say who sends it. But a member that
/// leaves names only itself, by an id that begins with its client id or instance id, or is a bare UUID.
fn removal(group: &str, caller: &Caller<'_>, members: &[MemberIdentity<'_>], errors: &[ErrorCode]) -> Option<Change> {
    let is_itself = |member: &MemberIdentity<'_>| {
        let id = member.member_id.to_text();
        // This is the reason that Kafka's Admin gives.
        let is_by_admin = member.reason.as_ref().is_some_and(|reason| reason.to_text().contains("by an admin"));
        let is_own_id =
            id.starts_with(caller.client_id) || member.group_instance_id.is_some() || id.parse::<Uuid>().is_ok();
        !id.is_empty() && is_own_id && !is_by_admin
    };
    if matches!(members, [member] if is_itself(member)) {
        return None;
    }
    let removed = members.iter().zip(errors).filter(|(_, error)| error.is_none());
    let names = removed.map(|(member, _)| member.group_instance_id.as_ref().unwrap_or(&member.member_id).to_string());
    let members = names.collect::<Vec<_>>();
    (!members.is_empty()).then(|| Change::Event(Event::MembersRemoved { group: group.into(), members }))
}

impl Decision<'_> {
    fn leave(&mut self, identity: &MemberIdentity<'_>) -> Result<(), GroupError> {
        let id = identity.member_id.to_text();
        let instance_id = identity.group_instance_id.as_ref().map(Str::to_text);
        if id.is_empty() {
            let member = instance_id.and_then(|instance_id| self.group.members.with_instance(&instance_id).cloned());
            self.drop_member(&member.ok_or(GroupError::UnknownMember)?, Cause::Left);
            return Ok(());
        }
        if self.group.members.forget_pending(&id) {
            return Ok(());
        }
        self.group.check_member(&id, instance_id.as_deref())?;
        self.drop_member(&id, Cause::Left);
        Ok(())
    }
}

/// Before v3, the error of the only member is the error of the whole response.
fn response(version: i16, members: &[MemberIdentity<'_>], errors: &[ErrorCode]) -> Response {
    if version < BATCH_SINCE {
        return Response::LeaveGroup(LeaveGroupResponse { error_code: errors[0], ..LeaveGroupResponse::default() });
    }
    let members = members.iter().zip(errors).map(|(member, error)| MemberResponse {
        member_id: member.member_id.clone().into_owned(),
        group_instance_id: member.group_instance_id.clone().map(Str::into_owned),
        error_code: *error,
    });
    Response::LeaveGroup(LeaveGroupResponse { members: members.collect(), ..LeaveGroupResponse::default() })
}
