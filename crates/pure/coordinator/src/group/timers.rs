//! What happens in a classic group when time passes.
//!
//! | what expires | what happens |
//! |---|---|
//! | a member's session | it is removed, and the others rebalance; a member with a parked request cannot expire |
//! | a new member's first join (5 min) | it is removed and gets UNKNOWN_MEMBER_ID; if it is alive, it joins again |
//! | a pending id | the group no longer waits for it |
//! | the time to join | the next delay of a first rebalance begins, or the next generation without the missing members |
//! | the time to sync | the missing members are removed, and the others rebalance |
//!
//! Source: Kafka `GroupMetadataManager.expireClassicGroupMemberHeartbeat`, `expirePendingSync`.

use std::sync::Arc;

use protocol::types::{Monotonic, Now};

use super::{
    GroupCoordinator, Outcome,
    classic::{ClassicGroup, Phase},
    history::Cause,
    rebalance::Decision,
};

impl GroupCoordinator {
    /// Handles everything that is due in a group.
    pub(super) fn wake(&self, group: &ClassicGroup, now: Now) -> Outcome {
        let mut decision = self.decide(group.clone(), now);
        decision.expire_members();
        decision.expire_phase();
        decision.done()
    }
}

impl Decision<'_> {
    fn is_over(&self, deadline: Monotonic) -> bool {
        deadline <= self.now.mono
    }

    fn expire_members(&mut self) {
        // Each step may complete a rebalance, and change the members and their deadlines.
        while let Some((deadline, id)) = self.group.members.next_deadline()
            && self.is_over(*deadline)
        {
            let id = Arc::clone(id);
            if self.group.members.forget_pending(&id) {
                self.complete_if_all_joined();
            } else if self.group.members[&id].is_excused() {
                self.group.members.change(&id, |member| member.deadline = None);
            } else {
                self.drop_member(&id, Cause::Silent);
                self.after_departure();
            }
        }
    }

    fn expire_phase(&mut self) {
        match &self.group.phase {
            Phase::PreparingRebalance(joining) if self.is_over(joining.deadline) => self.joining_expired(),
            Phase::CompletingRebalance(syncing) | Phase::Stable(Some(syncing)) if self.is_over(syncing.deadline) => {
                let missing = syncing.missing.clone();
                self.syncing_expired(&missing);
            }
            _ => {}
        }
    }
}
