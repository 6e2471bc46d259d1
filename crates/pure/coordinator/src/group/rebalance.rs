//! A decision about a classic group, including any rebalance that it causes.
//!
//! A [`Decision`] has a copy of the group, which costs little, because both share the members that stay as they are.
//! Its methods change the copy, and collect the resulting records and the responses to parked requests.
//! [`Decision::done`] returns everything as an outcome; until then nothing has happened.
//!
//! Source: Kafka `GroupMetadataManager.prepareRebalance`, `completeClassicGroupJoin`, `maybeCompleteJoinPhase`,
//! `tryCompleteInitialRebalanceElseSchedule`, `expirePendingSync`.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    persistent::PersistentSet,
    types::{Monotonic, Now},
};

use super::{
    Change, GroupConfig, GroupCoordinator, Live, Outcome,
    classic::{ClassicGroup, InitialDelay, Joining, Member, Phase, Syncing, join_refused, sync_refused},
    history::{Cause, name},
    records,
    request::Response,
};
use crate::runtime::Token;

/// How long a new member may wait in its first join. It does not know its id yet and cannot send heartbeats, so the
/// coordinator could not tell otherwise whether it is gone. If a rebalance takes longer, the member gets a response and
/// joins again.
///
/// Source: Kafka `GroupCoordinatorConfig.CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`.
const NEW_MEMBER_JOIN_TIMEOUT_MS: u64 = 5 * 60 * 1_000;

/// A copy of a group, and everything that was decided.
pub(super) struct Decision<'a> {
    pub config: &'a GroupConfig,
    pub now: Now,
    pub group: ClassicGroup,
    pub outcome: Outcome,
    /// Why the next rebalance begins.
    pub cause: Option<Cause>,
}

impl GroupCoordinator {
    pub(super) fn decide(&self, group: ClassicGroup, now: Now) -> Decision<'_> {
        Decision { config: &self.config, now, group, outcome: Outcome::nothing(), cause: None }
    }
}

impl Decision<'_> {
    /// The outcome, with the copy as the new state of the group.
    pub(super) fn done(mut self) -> Outcome {
        self.outcome.changes.push(Change::Group(Box::new(Live(self.group))));
        self.outcome
    }

    /// The group after loading. If it has become too large because `group.max.size` was reduced, it rebalances: members
    /// can still commit, and the last ones to join again are refused.
    pub(super) fn resume(mut self) -> ClassicGroup {
        if self.group.members.len() > self.config.max_size {
            self.prepare_rebalance();
        }
        assert!(self.outcome.records.is_empty(), "a rebalance with members writes nothing before its sync");
        self.group
    }

    /// Adds a response.
    pub(super) fn answer(&mut self, token: Token, response: Response) {
        self.outcome.answer_also(token, response);
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        self.group.phase = phase;
        self.group.state_since = self.now.wall;
    }

    fn in_ms(&self, milliseconds: u64) -> Monotonic {
        self.now.mono.plus_ms(milliseconds)
    }

    /// Adds a member with a parked join.
    pub(super) fn add_member(&mut self, protocol_type: &Arc<str>, mut member: Member) {
        member.deadline = Some(self.in_ms(NEW_MEMBER_JOIN_TIMEOUT_MS));
        if let Phase::PreparingRebalance(Joining { initial: Some(initial), .. }) = &mut self.group.phase {
            initial.member_added = true;
        }
        if self.group.members.is_empty() {
            self.group.protocol_type = Some(Arc::clone(protocol_type));
        }
        self.cause = Some(Cause::Joined(name(&member.client_id, &member.id)));
        self.group.insert(member);
        self.rebalance_or_complete();
    }

    /// Starts a rebalance. If one is in progress and waits for no more members, completes it.
    pub(super) fn rebalance_or_complete(&mut self) {
        match self.group.phase {
            Phase::PreparingRebalance(_) => self.complete_if_all_joined(),
            _ => self.prepare_rebalance(),
        }
    }

    /// Asks all members to join again.
    pub(super) fn prepare_rebalance(&mut self) {
        let cause = self.cause.take().unwrap_or(Cause::Topics);
        let (id, next) = (Arc::clone(&self.group.id), self.group.generation.wrapping_add(1));
        self.outcome.changes.push(Change::Rebalance(id, next, cause, self.now));
        if matches!(self.group.phase, Phase::CompletingRebalance(_)) {
            // Requests that wait for an assignment will not get one.
            for id in self.group.member_ids() {
                self.group.members.change(&id, |member| member.assignment = Arc::default());
                self.answer_sync(&id, |_, _| sync_refused(ErrorCode::REBALANCE_IN_PROGRESS));
            }
        }
        if self.group.phase == Phase::Empty {
            let delay_ms = self.config.initial_rebalance_delay_ms;
            let remaining_ms = self.group.rebalance_timeout_ms().saturating_sub(delay_ms);
            let initial = Some(InitialDelay { delay_ms, remaining_ms, member_added: false });
            self.enter(Phase::PreparingRebalance(Joining { deadline: self.in_ms(delay_ms), initial }));
            return;
        }
        let deadline = self.in_ms(self.group.rebalance_timeout_ms());
        self.enter(Phase::PreparingRebalance(Joining { deadline, initial: None }));
        self.complete_if_all_joined();
    }

    /// Completes a rebalance if all members have joined. The first one of a group always waits until its delay is over.
    pub(super) fn complete_if_all_joined(&mut self) {
        if let Phase::PreparingRebalance(Joining { initial: None, .. }) = self.group.phase
            && self.group.all_have_joined()
        {
            self.complete_join();
        }
    }

    /// The time to join is over. Starts the next delay of a first rebalance, or the next generation.
    pub(super) fn joining_expired(&mut self) {
        let Phase::PreparingRebalance(Joining { deadline, initial: Some(initial) }) = &mut self.group.phase else {
            self.complete_join();
            return;
        };
        if !initial.member_added || initial.remaining_ms == 0 {
            self.complete_join();
            return;
        }
        let delay_ms = self.config.initial_rebalance_delay_ms.min(initial.remaining_ms);
        *deadline = self.now.mono.plus_ms(delay_ms);
        *initial = InitialDelay {
            delay_ms,
            remaining_ms: initial.remaining_ms.saturating_sub(initial.delay_ms),
            member_added: false,
        };
    }

    /// Starts the next generation with the members that have joined. Static members may be late: they stay members
    /// until their session expires.
    fn complete_join(&mut self) {
        for id in self.group.member_ids() {
            let member = &self.group.members[&id];
            if member.joining.is_none() && member.instance_id.is_none() {
                self.group.remove(&id);
            }
        }
        let joined = self.group.members.values().find(|member| member.joining.is_some()).map(|m| Arc::clone(&m.id));
        match (&self.group.leader, joined) {
            (Some(leader), Some(joined)) => {
                if self.group.members[leader].joining.is_none() {
                    self.group.leader = Some(joined);
                }
            }
            // Only silent static members are left, so there is none to compute an assignment. They stay until their
            // sessions expire.
            (Some(_), None) => {
                let deadline = self.in_ms(self.group.rebalance_timeout_ms().max(1));
                self.group.phase = Phase::PreparingRebalance(Joining { deadline, initial: None });
                return;
            }
            (None, _) => {}
        }
        self.group.generation = self.group.generation.checked_add(1).unwrap_or(1);
        self.group.protocol = self.group.elect_protocol();
        self.group.subscribed_topics = self.group.read_subscriptions();
        if self.group.members.is_empty() {
            self.enter(Phase::Empty);
            self.outcome.changes.push(Change::Reconciled(Arc::clone(&self.group.id), self.now));
            self.outcome.records.push(records::group_metadata(&self.group));
            return;
        }
        let deadline = self.in_ms(self.group.rebalance_timeout_ms());
        let missing = self.group.members.keys().map(|id| (Arc::clone(id), ())).collect();
        self.enter(Phase::CompletingRebalance(Syncing { deadline, missing }));
        let now = self.now;
        for id in self.group.member_ids() {
            if let Some(waiter) = self.group.members[&id].joining {
                let response = self.group.joined(waiter.version, &id);
                self.answer(waiter.token, Response::JoinGroup(response));
            }
            self.group.members.change(&id, |member| {
                (member.joining, member.is_new) = (None, false);
                member.heard(now);
            });
        }
    }

    /// The time to sync is over. Removes the members that have not synced.
    pub(super) fn syncing_expired(&mut self, missing: &PersistentSet<Arc<str>>) {
        for id in missing.keys() {
            self.drop_member(id, Cause::Late);
        }
        self.prepare_rebalance();
    }

    /// Removes a member and answers its parked requests. The caller decides what the group does next.
    pub(super) fn drop_member(&mut self, id: &str, why: fn(String) -> Cause) {
        if let Some(member) = self.group.members.get(id) {
            self.cause = Some(why(name(&member.client_id, id)));
        }
        self.answer_join(id, |_, version| join_refused(version, "", ErrorCode::UNKNOWN_MEMBER_ID));
        self.answer_sync(id, |_, _| sync_refused(ErrorCode::UNKNOWN_MEMBER_ID));
        self.group.remove(id);
    }

    /// After members have left or timed out: rebalances the others, or continues a rebalance without them.
    pub(super) fn after_departure(&mut self) {
        match self.group.phase {
            Phase::Empty => {}
            Phase::PreparingRebalance(_) => self.complete_if_all_joined(),
            Phase::CompletingRebalance(_) | Phase::Stable(_) => self.prepare_rebalance(),
        }
    }

    /// Answers a member's parked JoinGroup, if there is one.
    pub(super) fn answer_join(&mut self, id: &str, response: impl FnOnce(&ClassicGroup, i16) -> Response) {
        if let Some(waiter) = self.group.members[id].joining {
            self.group.members.change(id, |member| member.joining = None);
            let response = response(&self.group, waiter.version);
            self.answer(waiter.token, response);
        }
    }

    /// Answers a member's parked SyncGroup, if there is one. That shows that the member is alive, so its session starts
    /// again.
    pub(super) fn answer_sync(&mut self, id: &str, response: impl FnOnce(&ClassicGroup, &Member) -> Response) {
        if let Some(waiter) = self.group.members[id].syncing {
            let now = self.now;
            self.group.members.change(id, |member| {
                member.syncing = None;
                member.heard(now);
            });
            let response = response(&self.group, &self.group.members[id]);
            self.answer(waiter.token, response);
        }
    }
}
