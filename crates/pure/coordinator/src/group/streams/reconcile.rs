//! Brings a member closer to its target.
//!
//! The steps are those of a consumer group's member, with tasks in place of partitions:
//!
//! ```text
//!             target − assigned                          others gave them up
//!   Stable ──────────────────────▶ Unreleased ──────────────────────────────────▶ Stable, in the epoch of the target
//!     │                                 ▲
//!     │ assigned − target               │ it reported that it gave them up
//!     └─────────────▶ Unrevoked ────────┘
//! ```
//!
//! Source: Kafka `streams.CurrentAssignmentBuilder`; KIP-1071.

use std::sync::Arc;

use super::error::StreamsError;
use crate::group::{
    assignor::{Role, Tasks},
    state::streams::{Member, MemberState, OwnedTasks, StreamsGroup},
};

/// What the next step of a member depends on.
pub(super) struct Step<'a> {
    pub group: &'a StreamsGroup,
    pub member: &'a Member,
    pub target_epoch: i32,
    pub target: &'a Tasks,
    /// What the member says it has. `None` if it does not say, which does not mean "nothing".
    pub reported: Option<&'a Tasks>,
}

impl Step<'_> {
    /// The member after this step.
    pub(super) fn take(&self) -> Result<Member, StreamsError> {
        let member = self.member;
        match member.state {
            MemberState::Stable if member.epoch == self.target_epoch => Ok(member.clone()),
            MemberState::Stable | MemberState::Unreleased => Ok(self.next(member.epoch)),
            MemberState::Unrevoked if self.still_has(&member.revoked) => Ok(member.clone()),
            // It has followed the group up to the next epoch, and may have to give up more for the one after that.
            MemberState::Unrevoked => Ok(self.next(member.epoch + 1)),
            MemberState::Unknown if self.reported.is_some_and(Tasks::is_empty) => Ok(self.next(self.target_epoch)),
            MemberState::Unknown => Err(StreamsError::UnknownState),
        }
    }

    fn still_has(&self, tasks: &OwnedTasks) -> bool {
        self.reported.is_none_or(|reported| reported.iter().any(|task| tasks.contains_key(task)))
    }

    fn next(&self, epoch: i32) -> Member {
        let owned = self.member.assigned.iter().map(|(task, epoch)| (task.clone(), *epoch));
        let (mut assigned, revoked): (OwnedTasks, OwnedTasks) = owned.partition(|(task, _)| self.target.contains(task));
        if !revoked.is_empty() && self.still_has(&revoked) {
            return self.moved(MemberState::Unrevoked, epoch, assigned, revoked);
        }
        let mut waits = false;
        for task in self.target {
            if assigned.contains_key(task) {
                continue;
            }
            if self.group.is_taken(task, self.member) {
                waits = true;
            } else {
                assigned.insert(task.clone(), if task.role == Role::Active { self.target_epoch } else { 0 });
            }
        }
        let state = if waits { MemberState::Unreleased } else { MemberState::Stable };
        self.moved(state, self.target_epoch, assigned, OwnedTasks::new())
    }

    /// The member with other tasks. If nothing has changed, the result equals the old member: otherwise each heartbeat
    /// of a waiting member would write a record.
    fn moved(&self, state: MemberState, epoch: i32, assigned: OwnedTasks, revoked: OwnedTasks) -> Member {
        let member = self.member;
        if (state, epoch) == (member.state, member.epoch) && assigned == *member.assigned && revoked == *member.revoked
        {
            return member.clone();
        }
        Member {
            state,
            epoch,
            previous_epoch: member.epoch,
            assigned: Arc::new(assigned),
            revoked: Arc::new(revoked),
            ..member.clone()
        }
    }
}
