//! Contiguous ranges of each topic.
//!
//! If topics have the same number of partitions, members with the same subscription get the same partition numbers of
//! each. Joins rely on that.

use protocol::{sorted::SortedMap, types::Uuid};

use super::{Member, Partitions, alike, count, number, places, subscribed};

/// Gives each member a range of each of its topics. If the partitions do not divide evenly, the first members get one
/// more. Static members come first, by instance id, so that a restart does not change their ranges; the others follow
/// by member id.
///
/// Returns the new assignment of each member.
#[must_use]
pub fn range(members: &[Member<'_>], partitions: &SortedMap<Uuid, i32>) -> Vec<Partitions> {
    let mut order: Vec<u32> = places(members).collect();
    order.sort_by_key(|place| {
        let member = &members[*place as usize];
        (member.instance_id.is_none(), member.instance_id.unwrap_or(member.id))
    });
    // From here on, members are numbered in that order.
    let ordered: Vec<Member<'_>> = order.iter().map(|place| members[*place as usize]).collect();
    let alike = alike(&ordered, places(&ordered));
    let mut assigned = vec![Vec::new(); members.len()];
    for (topic, subscribers) in subscribed(&alike, partitions) {
        let partitions = count(partitions, topic);
        let total: usize = subscribers.iter().map(|group| alike[*group].members.len()).sum();
        // At most `partitions` members can get one.
        let firsts = subscribers.iter().flat_map(|group| alike[*group].members.iter().take(partitions));
        let mut readers: Vec<u32> = firsts.copied().collect();
        if subscribers.len() > 1 {
            readers.sort_unstable();
        }
        let (quota, extra) = (partitions / total, partitions % total);
        let mut start = 0;
        for (index, reader) in readers.into_iter().enumerate() {
            let end = start + quota + usize::from(index < extra);
            assigned[order[reader as usize] as usize].extend((start..end).map(|partition| (topic, number(partition))));
            start = end;
            if start == partitions {
                break;
            }
        }
    }
    assigned.into_iter().map(Partitions::from_iter).collect()
}
