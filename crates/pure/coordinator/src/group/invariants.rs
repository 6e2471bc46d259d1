//! The invariants of groups, checked by tests and the simulator.
//!
//! - No partition belongs to two members of a consumer group, or is the target of two.
//! - Only members have targets, and a member that has reached its target has nothing else.
//! - The epoch of a member is never ahead of that of the targets, and that is never ahead of the group's.
//! - A live classic group has a leader among its members, and a deadline for everything it waits for.
//!
//! Source: the TLA+ specification of KIP-848 (`NoDoubleClientAssignment`, `LegalTargetAssignment`).

use std::sync::Arc;

use super::{
    GroupCoordinator,
    state::{ConsumerGroup, LaterGroup, StoredGroup},
};
use protocol::sorted::SortedMap;

impl GroupCoordinator {
    /// Checks all groups.
    ///
    /// # Errors
    /// The first invariant that is violated.
    pub fn check(&self) -> Result<(), String> {
        for (id, group) in self.state().later_groups() {
            if let LaterGroup::Consumer(group) = group {
                check(group).map_err(|problem| format!("group {id}: {problem}"))?;
            }
        }
        for (id, group) in &self.soft.groups {
            let has_leader = group.leader.as_ref().is_some_and(|leader| group.members.contains_key(leader));
            if has_leader == group.members.is_empty() {
                return Err(format!("group {id}: the leader is {:?}", group.leader));
            }
            if group.next_deadline().is_some_and(|deadline| group.wakeup.is_none_or(|at| at > deadline)) {
                return Err(format!("group {id}: no timer looks after it"));
            }
        }
        Ok(())
    }

    /// The epoch or generation of each group. It never decreases while the group exists.
    pub fn epochs(&self) -> impl Iterator<Item = (&Arc<str>, i32)> {
        self.state().groups().filter_map(|(id, group)| match group {
            StoredGroup::Classic(group) => Some((id, group.generation)),
            StoredGroup::Later(LaterGroup::Consumer(group)) => Some((id, group.epoch())),
            StoredGroup::Later(_) => None,
        })
    }

    /// A consumer group in which a member has not reached its target yet.
    #[must_use]
    pub fn unsettled(&self) -> Option<&str> {
        let mut groups = self.state().later_groups();
        let is_unsettled = |group: &LaterGroup| {
            matches!(group, LaterGroup::Consumer(_)) && !["Stable", "Empty"].contains(&group.state())
        };
        groups.find(|(_, group)| is_unsettled(group)).map(|(id, _)| &**id)
    }
}

fn check(group: &ConsumerGroup) -> Result<(), String> {
    if group.target_epoch() > group.epoch() {
        return Err(format!("its targets are of epoch {}, the group is in {}", group.target_epoch(), group.epoch()));
    }
    let mut targets = SortedMap::new();
    for (id, target) in group.targets().iter() {
        if !group.members().contains_key(id) {
            return Err(format!("{id} has a target, and is no member"));
        }
        for partition in target.iter() {
            if let Some(other) = targets.insert(*partition, id) {
                return Err(format!("{partition:?} is to belong to {other} and to {id}"));
            }
        }
    }
    let mut owners = SortedMap::new();
    for (id, member) in group.members().iter() {
        if member.epoch > group.target_epoch() {
            return Err(format!("{id} is in epoch {}, the targets are of {}", member.epoch, group.target_epoch()));
        }
        for partition in member.assigned.keys().chain(member.revoked.keys()) {
            if let Some(other) = owners.insert(*partition, id) {
                return Err(format!("{partition:?} belongs to {other} and to {id}"));
            }
            if group.owner(partition) != Some(id) {
                return Err(format!(
                    "{partition:?} belongs to {id}, and is taken for that of {:?}",
                    group.owner(partition)
                ));
            }
        }
        let has_other = |partition| targets.get(partition) != Some(&id);
        if member.is_reconciled_to(group.target_epoch()) && member.assigned.keys().any(has_other) {
            return Err(format!("{id} has reached its target, and has {:?}", member.assigned));
        }
    }
    Ok(())
}
