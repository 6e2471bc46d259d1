//! Brings a member closer to its target.
//!
//! ```text
//!             target − assigned                          others gave them up
//!   Stable ──────────────────────▶ Unreleased ──────────────────────────────────▶ Stable, in the epoch of the target
//!     │                                 ▲
//!     │ assigned − target               │ it reported that it gave them up
//!     └─────────────▶ Unrevoked ────────┘
//!                     stays in its epoch until then
//! ```
//!
//! A partition is free once no member has it or still has to give it up. So it never has two owners, however late a
//! member learns of its new assignment.
//!
//! Source: Kafka `CurrentAssignmentBuilder`; KIP-848.

use std::sync::Arc;

use protocol::types::Uuid;

use super::error::ConsumerError;
use crate::group::{
    assignor::Partitions,
    state::consumer::{Member, MemberState, Owned},
};

/// What the next step of a member depends on.
pub(super) struct Step<'a> {
    pub member: &'a Member,
    pub target_epoch: i32,
    pub target: &'a Partitions,
    /// Whether the member has just changed its subscription.
    pub has_resubscribed: bool,
    /// Whether the member subscribes to a topic.
    pub subscribes: &'a dyn Fn(Uuid) -> bool,
    /// Whether another member has a partition, or still has to give it up.
    pub is_taken: &'a dyn Fn(&(Uuid, i32)) -> bool,
    /// What the member says it has. `None` if it does not say, which does not mean "nothing".
    pub reported: Option<&'a Partitions>,
}

impl Step<'_> {
    /// The member after this step.
    pub(super) fn take(&self) -> Result<Member, ConsumerError> {
        let member = self.member;
        match member.state {
            MemberState::Stable if member.epoch != self.target_epoch => Ok(self.next(member.epoch)),
            MemberState::Unrevoked if !self.still_has(&member.revoked) => Ok(self.next(member.epoch)),
            MemberState::Unreleased => Ok(self.next(member.epoch)),
            MemberState::Stable | MemberState::Unrevoked if self.has_resubscribed => Ok(self.unsubscribed()),
            MemberState::Stable | MemberState::Unrevoked => Ok(member.clone()),
            // We do not know what it waits for, so it can only begin again.
            MemberState::Unknown if self.reported.is_some_and(Partitions::is_empty) => Ok(self.next(self.target_epoch)),
            MemberState::Unknown => Err(ConsumerError::Fenced { epoch: member.epoch }),
        }
    }

    fn still_has(&self, partitions: &Owned) -> bool {
        self.reported.is_none_or(|reported| reported.iter().any(|partition| partitions.contains_key(partition)))
    }

    /// Takes away the topics to which the member no longer subscribes.
    fn unsubscribed(&self) -> Member {
        let member = self.member;
        let (kept, lost) = split(&member.assigned, |partition| (self.subscribes)(partition.0));
        if lost.is_empty() {
            return member.clone();
        }
        let mut revoked = (*member.revoked).clone();
        revoked.extend(lost);
        if self.still_has(&revoked) {
            moved(member, MemberState::Unrevoked, member.epoch, kept, revoked)
        } else {
            moved(member, member.state, member.epoch, kept, (*member.revoked).clone())
        }
    }

    fn next(&self, epoch: i32) -> Member {
        let member = self.member;
        let is_wanted = |partition: &(Uuid, i32)| self.target.contains(partition) && (self.subscribes)(partition.0);
        let (mut assigned, revoked) = split(&member.assigned, is_wanted);
        if !revoked.is_empty() && self.still_has(&revoked) {
            return moved(member, MemberState::Unrevoked, epoch, assigned, revoked);
        }
        let mut waits = false;
        for partition in self.target.iter().filter(|partition| (self.subscribes)(partition.0)) {
            if assigned.contains_key(partition) {
                continue;
            }
            if (self.is_taken)(partition) {
                waits = true;
            } else {
                assigned.insert(*partition, self.target_epoch);
            }
        }
        let state = if waits { MemberState::Unreleased } else { MemberState::Stable };
        moved(member, state, self.target_epoch, assigned, Owned::new())
    }
}

fn split(owned: &Owned, keep: impl Fn(&(Uuid, i32)) -> bool) -> (Owned, Owned) {
    owned.iter().map(|(partition, epoch)| (*partition, *epoch)).partition(|(partition, _)| keep(partition))
}

fn moved(member: &Member, state: MemberState, epoch: i32, assigned: Owned, revoked: Owned) -> Member {
    let share = |before: &Arc<Owned>, now: Owned| if **before == now { Arc::clone(before) } else { Arc::new(now) };
    Member {
        state,
        epoch,
        previous_epoch: member.epoch,
        assigned: share(&member.assigned, assigned),
        revoked: share(&member.revoked, revoked),
        ..member.clone()
    }
}
