//! JoinGroup: a client joins a group or its next generation.
//!
//! | who | what happens |
//! |---|---|
//! | no id, dynamic, v4+ | gets an id and MEMBER_ID_REQUIRED; it is *pending* until it comes back (KIP-394) |
//! | no id, dynamic, v0–v3 | a member at once |
//! | no id, static | a member at once, or takes over the place of its instance id; the one before is fenced (KIP-345) |
//! | a pending id | a member now |
//! | a member, PreparingRebalance | parked until all have joined |
//! | a member, CompletingRebalance | the same answer again if it says the same, else a rebalance |
//! | the leader, Stable | a rebalance: something it sees has changed |
//! | another member, Stable | the same answer again if it says the same, else a rebalance |
//!
//! When a client first asks to join a new group, the coordinator writes a record for the group, so that it exists.
//! Kafka does that even for a join that it refuses; here, a refused join has no effect.
//!
//! Source: Kafka `GroupMetadataManager.classicGroupJoinToClassicGroup` and what it calls; KIP-62, KIP-345, KIP-394,
//! KIP-814.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    messages::join_group::{JoinGroupRequest, JoinGroupResponse},
    types::Now,
};

use super::{
    Caller, Change, Found, GroupCoordinator, Outcome,
    classic::{ClassicGroup, Member, Phase, Protocols, Waiter, join_refused, protocols, span_ms, sync_refused},
    error::GroupError,
    history::{Cause, name},
    rebalance::Decision,
    records,
    request::Response,
    sent,
    state::LaterGroup,
    text, too_long,
};
use crate::runtime::Token;

/// From this version on, a member gets its id before it joins (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// From this version on, the response can tell a leader to keep the assignment (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

/// A join, with its values converted for storage.
struct Join<'a> {
    waiter: Waiter,
    caller: &'a Caller<'a>,
    member_id: Arc<str>,
    instance_id: Option<Arc<str>>,
    protocol_type: Arc<str>,
    protocols: Arc<Protocols>,
    rebalance_timeout_ms: i32,
    session_timeout_ms: i32,
}

impl GroupCoordinator {
    pub(super) fn join(&self, now: Now, token: Token, caller: &Caller<'_>, request: &JoinGroupRequest<'_>) -> Outcome {
        let refuse = |member_id: &str, error: GroupError| {
            Outcome::answer(token, join_refused(caller.version, member_id, error.code()))
        };
        let member_id = text(&request.member_id);
        if let Err(error) = self.check_join(caller, request) {
            return refuse(&member_id, error);
        }
        let id = request.group_id.to_text();
        let mut before = Vec::new();
        let (group, is_new_group) = match self.find(&id) {
            Found::Classic(group) => (Arc::unwrap_or_clone(group), false),
            Found::None if member_id.is_empty() => (ClassicGroup::new(text(&request.group_id), now), true),
            Found::None => return refuse(&member_id, GroupError::UnknownMember),
            // An empty group changes its type, except a share group.
            Found::Later(group @ (LaterGroup::Consumer(_) | LaterGroup::Streams(_))) if group.is_empty() => {
                if !member_id.is_empty() {
                    return refuse(&member_id, GroupError::UnknownMember);
                }
                before = group.tombstones(&id);
                (ClassicGroup::new(text(&request.group_id), now), true)
            }
            Found::Later(LaterGroup::Consumer(group)) => {
                let decided = self.join_consumer_group(now, caller, &text(&request.group_id), group, request);
                return Self::joined_consumer_group(token, decided, caller.version);
            }
            Found::Later(_) => return refuse("", GroupError::InconsistentProtocol),
        };
        let join = Join {
            waiter: Waiter { token, version: caller.version },
            caller,
            member_id,
            instance_id: request.group_instance_id.as_ref().map(text),
            protocol_type: text(&request.protocol_type),
            protocols: protocols(&request.protocols),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                // Version 0 has no such field.
                _ if caller.version == 0 => request.session_timeout_ms,
                rebalance_timeout_ms => rebalance_timeout_ms,
            },
            session_timeout_ms: request.session_timeout_ms,
        };
        let mut decision = self.decide(group, now);
        if is_new_group {
            if !before.is_empty() {
                decision.outcome.records.append(&mut before);
                decision.outcome.changes.push(Change::Gone(Arc::clone(&decision.group.id)));
            }
            decision.outcome.records.push(records::new_group(&decision.group.id, now.wall));
            decision.outcome.otherwise = Some(join_refused(caller.version, "", ErrorCode::NONE));
        }
        match decision.join(&join) {
            Ok(()) => decision.done(),
            // A member for which there is no space left is removed, so that the group does not wait for it.
            Err(GroupError::Full) if decision.group.members.knows(&join.member_id) => {
                if !decision.group.members.forget_pending(&join.member_id) {
                    decision.drop_member(&join.member_id, Cause::Left);
                }
                decision.complete_if_all_joined();
                decision.answer(token, join_refused(caller.version, "", GroupError::Full.code()));
                decision.done()
            }
            Err(error @ GroupError::Full) => refuse("", error),
            Err(error) => refuse(&join.member_id, error),
        }
    }

    fn check_join(&self, caller: &Caller<'_>, request: &JoinGroupRequest<'_>) -> Result<(), GroupError> {
        if request.group_id.is_empty() {
            return Err(GroupError::EmptyGroupId);
        }
        let allowed = self.config.min_session_timeout_ms..=self.config.max_session_timeout_ms;
        if !allowed.contains(&request.session_timeout_ms) {
            return Err(GroupError::SessionTimeout);
        }
        // The member id must fit into its record: the name, a dash and a UUID.
        let room = i16::MAX as usize - "-".len() - UUID_LENGTH;
        let instance_id = request.group_instance_id.as_ref().map_or(0, |id| id.to_text().len());
        let names = request.protocols.iter().map(|protocol| &protocol.name);
        if caller.client_id.len() > room
            || caller.client_host.len() > room
            || instance_id > room
            || names.chain([&request.protocol_type, &request.member_id]).any(too_long)
        {
            return Err(GroupError::TooLong);
        }
        Ok(())
    }
}

impl Decision<'_> {
    /// Whether the group has space for the member. In a rebalance, only members that have joined count, so the last
    /// ones to join are refused. A static member that returns without its id takes no more space than before; Kafka
    /// refuses it if the group is full.
    fn accepts(&self, join: &Join<'_>) -> bool {
        let (group, max) = (&self.group, self.config.max_size);
        let before = join.instance_id.as_ref().filter(|_| join.member_id.is_empty());
        let id = before.and_then(|instance_id| group.members.with_instance(instance_id)).unwrap_or(&join.member_id);
        let member = group.members.get(id);
        match group.phase {
            Phase::Empty => true,
            Phase::PreparingRebalance(_) => {
                member.is_some_and(|member| member.joining.is_some()) || group.members.joining_count() < max
            }
            Phase::CompletingRebalance(_) | Phase::Stable(_) => member.is_some() || group.members.len() < max,
        }
    }

    fn join(&mut self, join: &Join<'_>) -> Result<(), GroupError> {
        if !self.accepts(join) {
            return Err(GroupError::Full);
        }
        if !self.group.supports(&join.protocol_type, &join.protocols) {
            return Err(GroupError::InconsistentProtocol);
        }
        if !join.member_id.is_empty() { self.join_known(join) } else { self.join_unknown(join) }
    }

    fn join_unknown(&mut self, join: &Join<'_>) -> Result<(), GroupError> {
        if let Some(instance_id) = &join.instance_id {
            let new_id = member_id(instance_id, join.caller.random);
            match self.group.members.with_instance(instance_id).cloned() {
                Some(old_id) => self.take_over(join, &old_id, &new_id),
                None => self.add_joining(join, new_id),
            }
            return Ok(());
        }
        let new_id = member_id(join.caller.client_id, join.caller.random);
        if join.waiter.version < MEMBER_ID_REQUIRED_SINCE {
            self.add_joining(join, new_id);
            return Ok(());
        }
        let deadline = self.now.mono.plus_ms(span_ms(join.session_timeout_ms));
        let response = join_refused(join.waiter.version, &new_id, ErrorCode::MEMBER_ID_REQUIRED);
        self.group.members.await_pending(new_id, deadline);
        self.answer(join.waiter.token, response);
        Ok(())
    }

    fn join_known(&mut self, join: &Join<'_>) -> Result<(), GroupError> {
        let id = &join.member_id;
        if join.instance_id.is_none() && self.group.members.pending().contains_key(id) {
            self.add_joining(join, Arc::clone(id));
            return Ok(());
        }
        self.group.check_member(id, join.instance_id.as_deref())?;
        let says_the_same = self.group.members[id].protocols == join.protocols;
        let again = match self.group.phase {
            Phase::Empty | Phase::PreparingRebalance(_) => true,
            Phase::CompletingRebalance(_) => !says_the_same,
            Phase::Stable(_) => self.group.is_leader(id) || !says_the_same,
        };
        if again {
            self.update(id, join);
            self.rebalance_or_complete();
        } else {
            let response = self.group.joined(join.waiter.version, id);
            self.answer(join.waiter.token, Response::JoinGroup(response));
        }
        Ok(())
    }

    /// Adds a new member with a parked join.
    fn add_joining(&mut self, join: &Join<'_>, id: Arc<str>) {
        let member = Member {
            id,
            instance_id: join.instance_id.clone(),
            client_id: join.caller.client_id.into(),
            client_host: join.caller.client_host.into(),
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            session_timeout_ms: join.session_timeout_ms,
            protocols: Arc::clone(&join.protocols),
            assignment: Arc::default(),
            is_new: true,
            joining: Some(join.waiter),
            syncing: None,
            deadline: None,
        };
        self.add_member(&join.protocol_type, member);
    }

    /// Updates a member that joins again, and parks its join. If an earlier join of the member is still parked, that
    /// gets an error; Kafka never answers it.
    fn update(&mut self, id: &str, join: &Join<'_>) {
        self.answer_join(id, |_, version| join_refused(version, id, ErrorCode::REBALANCE_IN_PROGRESS));
        let member = &self.group.members[id];
        let name = name(&member.client_id, id);
        let subscribes_alike = member.protocols == join.protocols;
        self.group.members.change(id, |member| {
            if !subscribes_alike {
                member.protocols = Arc::clone(&join.protocols);
            }
            member.rebalance_timeout_ms = join.rebalance_timeout_ms;
            member.session_timeout_ms = join.session_timeout_ms;
            member.joining = Some(join.waiter);
        });
        self.cause = Some(if subscribes_alike { Cause::JoinedAgain(name) } else { Cause::Resubscribed(name) });
    }

    /// A static member returns without its id. The old id is fenced, and the member keeps its place.
    fn take_over(&mut self, join: &Join<'_>, old_id: &Arc<str>, new_id: &Arc<str>) {
        self.answer_join(old_id, |_, version| join_refused(version, old_id, ErrorCode::FENCED_INSTANCE_ID));
        self.answer_sync(old_id, |_, _| sync_refused(ErrorCode::FENCED_INSTANCE_ID));
        let leader_before = self.group.leader.clone();
        let was_leader = self.group.is_leader(old_id);
        let old = self.group.remove(old_id).expect("the instance id names a member");
        self.group.insert(Member { id: Arc::clone(new_id), is_new: false, deadline: None, ..(*old).clone() });
        if was_leader {
            self.group.leader = Some(Arc::clone(new_id));
        }
        self.update(new_id, join);
        self.group.members.change(new_id, |member| member.heard(self.now));
        // Only the leader can assign other topics, and without a rebalance it would not learn of them.
        let must_assign = self.group.reads_otherwise(&old, &self.group.members[new_id]);
        match self.group.phase {
            Phase::Stable(_) if !must_assign && self.group.elect_protocol() == self.group.protocol => {
                self.stay_stable(join, new_id, leader_before);
            }
            Phase::Stable(_) | Phase::CompletingRebalance(_) => self.prepare_rebalance(),
            Phase::PreparingRebalance(_) => self.complete_if_all_joined(),
            Phase::Empty => unreachable!("an empty group has no static members"),
        }
    }

    /// A static member has returned to a stable group and changes nothing. The group continues with the member's new
    /// id.
    ///
    /// Before v9, a leader that sees its own id would compute an assignment, so it gets the id of the previous leader.
    fn stay_stable(&mut self, join: &Join<'_>, id: &Arc<str>, leader_before: Option<Arc<str>>) {
        self.outcome.records.push(records::group_metadata(&self.group));
        let skips = join.waiter.version >= SKIP_ASSIGNMENT_SINCE;
        self.answer_join(id, |group, version| {
            let joined = group.joined(version, id);
            Response::JoinGroup(if skips {
                JoinGroupResponse { skip_assignment: group.is_leader(id), ..joined }
            } else {
                let leader = leader_before.as_deref().map(sent).unwrap_or_default();
                JoinGroupResponse { leader, members: Vec::new(), ..joined }
            })
        });
    }
}

const UUID_LENGTH: usize = 36;

/// Creates a member id: the client's name and a random UUID (version 4) in Java's format.
fn member_id(called: &str, mut random: [u8; 16]) -> Arc<str> {
    random[6] = (random[6] & 0x0f) | 0x40;
    random[8] = (random[8] & 0x3f) | 0x80;
    let number = u128::from_be_bytes(random);
    let hex = format!("{number:032x}");
    let id = format!("{called}-{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]);
    id.into()
}
