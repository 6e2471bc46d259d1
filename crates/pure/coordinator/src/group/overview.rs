//! Facts about groups, for metrics and `milena group describe`.

use std::sync::Arc;

use protocol::{sorted::SortedMap, types::Offset};

use super::{
    Found, GroupCoordinator,
    classic::Phase,
    history::name,
    state::{LaterGroup, StoredGroup, consumer::MemberState},
};

impl GroupCoordinator {
    /// How many groups there are of each type and state, in the words of ListGroups.
    #[must_use]
    pub fn group_counts(&self) -> SortedMap<(&'static str, &'static str), usize> {
        let mut counts = SortedMap::new();
        for (id, group) in self.state.groups() {
            let kind = match group {
                // Without members, it is only in the log.
                StoredGroup::Classic(_) => {
                    ("classic", self.soft.groups.get(id).map_or("Empty", |live| live.phase.name()))
                }
                StoredGroup::Later(group) => (group.name(), group.state()),
            };
            *counts.entry(kind).or_default() += 1;
        }
        let unwritten = self.soft.groups.iter().filter(|(id, _)| self.state.group(id).is_none());
        for (_, live) in unwritten {
            *counts.entry(("classic", live.phase.name())).or_default() += 1;
        }
        counts
    }

    /// The members that the current rebalance of a group waits for.
    pub(super) fn awaited(&self, group: &str) -> Vec<String> {
        match self.find(group) {
            Found::Classic(group) => {
                let members = group.members.values().filter(|member| match &group.phase {
                    Phase::Empty | Phase::Stable(None) => false,
                    Phase::PreparingRebalance(_) => member.joining.is_none(),
                    Phase::CompletingRebalance(syncing) | Phase::Stable(Some(syncing)) => {
                        syncing.missing.contains_key(&member.id)
                    }
                });
                members.map(|member| name(&member.client_id, &member.id)).collect()
            }
            Found::Later(LaterGroup::Consumer(group)) => {
                let target = group.target_epoch();
                // Members that wait for others do not delay the rebalance.
                let members = group.members().values().filter(|member| match member.state {
                    MemberState::Unreleased => false,
                    _ => !member.is_reconciled_to(target),
                });
                members.map(|member| name(&member.client_id, &member.id)).collect()
            }
            Found::None | Found::Later(_) => Vec::new(),
        }
    }

    /// Each committed offset, with its group, topic and partition. Those of open transactions do not count yet.
    pub fn committed_offsets(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, Offset)> {
        let committed = self.state.offsets.committed();
        committed.map(|(group, topic, partition, committed)| (group, topic, partition, committed.offset))
    }
}
