//! Finds the groups whose offsets lie beyond the end of a partition.

use protocol::sorted::SortedSet;
use tokio::time::timeout_at;

use super::{
    Group, Offsets, Place,
    offsets::{END, Leaders, partition},
};
use crate::beyond_end::{BeyondEnd, divergence};

/// For how many offsets to ask where the loss began. The problem shows the command for only one.
const TRACED_MAX: usize = 20;

/// The offsets beyond an end, and the partitions for which that is not known.
///
/// `ends` may be older than the offsets, and then any busy group seems to be ahead. So this asks for those ends again.
pub(super) async fn find(
    leaders: Leaders<'_>,
    groups: &[Group],
    ends: &Offsets,
) -> (Vec<(Place, BeyondEnd)>, Vec<Place>) {
    let Leaders { admin, topics, by } = leaders;
    // The writer of a table finds its place by itself.
    let all = groups.iter().filter(|group| !group.id.starts_with(super::TABLE_GROUPS));
    let all = all.flat_map(|group| group.positions.iter().map(move |(place, at)| (group, *place, at.offset)));
    let suspects = all.filter(|(_, place, next)| ends.get(*place).is_some_and(|end| *next > end)).collect::<Vec<_>>();
    let (mut ahead, mut unknown) = (Vec::new(), Vec::new());
    if suspects.is_empty() {
        return (ahead, unknown);
    }
    let places = suspects.iter().map(|(_, place, _)| *place).collect::<SortedSet<_>>();
    let later = leaders.offsets(&places, END).await;
    for (group, place, offset) in suspects {
        match later.get(&place).copied() {
            Some(end) if offset > end => {
                let partition = partition(place, topics);
                ahead.push((place, BeyondEnd { group: group.id.clone(), partition, offset, end, diverged: None }));
            }
            Some(_) => {}
            None => unknown.push(place),
        }
    }
    for (_, one) in ahead.iter_mut().take(TRACED_MAX) {
        let asked = async {
            let only = std::slice::from_ref(&one.partition);
            let committed = admin.committed_offsets(&one.group, Some(only)).await.ok()?.remove(&one.partition)?;
            divergence(admin, &one.partition, committed.leader_epoch).await
        };
        let diverged = timeout_at(by, asked).await.ok().flatten();
        one.diverged = diverged;
    }
    (ahead, unknown)
}
