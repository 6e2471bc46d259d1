//! Assigns the partitions of a share group, in which several members may read the same one.
//!
//! Each partition gets the same number of members, and each member the same number of partitions, or one more.

use std::collections::VecDeque;

use protocol::{sorted::SortedSet, types::Uuid};

use super::{Member, Partitions, alike, places};

/// Spreads the assignable partitions over the members. Members keep their partitions as far as the result stays even.
///
/// If all members have the same subscription, all partitions are spread at once, otherwise topic by topic.
///
/// Returns the new assignment of each member.
#[must_use]
pub fn simple(members: &[Member<'_>], assignable: &Partitions) -> Vec<Partitions> {
    let alike = alike(members, places(members));
    let mut assigned = vec![Partitions::new(); members.len()];
    if let [all] = &alike[..] {
        let partitions: Vec<_> = assignable.iter().filter(|(topic, _)| all.topics.contains(topic)).copied().collect();
        spread(members, &all.members, &partitions, &mut assigned);
        return assigned;
    }
    let assignable: Vec<(Uuid, i32)> = assignable.iter().copied().collect();
    for partitions in assignable.chunk_by(|(a, _), (b, _)| a == b) {
        let (topic, _) = partitions[0];
        let groups = alike.iter().filter(|group| group.topics.contains(&topic));
        let mut readers: Vec<u32> = groups.flat_map(|group| &group.members).copied().collect();
        readers.sort_unstable();
        spread(members, &readers, partitions, &mut assigned);
    }
    assigned
}

/// A member while partitions are spread.
struct Reader {
    /// Its partitions, as indexes into the list.
    has: SortedSet<usize>,
    /// How many more it gets.
    missing: usize,
}

fn spread(members: &[Member<'_>], readers: &[u32], partitions: &[(Uuid, i32)], assigned: &mut [Partitions]) {
    if readers.is_empty() || partitions.is_empty() {
        return;
    }
    let range = partitions[0]..=partitions[partitions.len() - 1];
    let sharing = readers.len().div_ceil(partitions.len());
    let quota = sharing * partitions.len() / readers.len();
    // The number of readers that get one more.
    let mut extra = sharing * partitions.len() % readers.len();

    // Readers keep what they have first.
    let mut shared = vec![0; partitions.len()];
    let mut state: Vec<Reader> = Vec::with_capacity(readers.len());
    for reader in readers {
        let most = quota + usize::from(extra > 0);
        let mut has = SortedSet::new();
        for partition in members[*reader as usize].target.range(range.clone()) {
            if let Ok(index) = partitions.binary_search(partition)
                && has.len() < most
                && shared[index] < sharing
            {
                shared[index] += 1;
                has.insert(index);
            }
        }
        extra -= usize::from(has.len() > quota);
        state.push(Reader { missing: quota.saturating_sub(has.len()), has });
    }
    // Then the others get one more, those with the fewest partitions of other topics first.
    let mut others: Vec<usize> = (0..state.len()).filter(|reader| state[*reader].has.len() <= quota).collect();
    others.sort_by_key(|reader| assigned[readers[*reader] as usize].len());
    others.iter().take(extra).for_each(|reader| state[*reader].missing += 1);

    let mut needy: VecDeque<usize> = (0..state.len()).filter(|reader| state[*reader].missing > 0).collect();
    for (partition, shared) in shared.into_iter().enumerate() {
        for _ in shared..sharing {
            let place = needy.iter().position(|reader| !state[*reader].has.contains(&partition));
            let reader = match place {
                Some(place) => {
                    needy.rotate_left(place);
                    let reader = needy[0];
                    state[reader].has.insert(partition);
                    reader
                }
                None => trade(&mut state, needy[0], partition),
            };
            state[reader].missing -= 1;
            if state[reader].missing == 0 {
                needy.pop_front();
            } else {
                needy.rotate_left(1);
            }
        }
    }
    for (reader, state) in readers.iter().zip(state) {
        assigned[*reader as usize].extend(state.has.into_iter().map(|partition| partitions[partition]));
    }
}

/// Places a partition that every reader with room already has: another reader takes it, and gives this one a different
/// partition instead.
///
/// Such a reader exists, because not all have the partition. It has one that this reader lacks, because it is full and
/// this one is not.
fn trade(state: &mut [Reader], reader: usize, partition: usize) -> usize {
    let (other, given) = state
        .iter()
        .enumerate()
        .filter(|(_, other)| !other.has.contains(&partition))
        .find_map(|(index, other)| other.has.difference(&state[reader].has).next().map(|given| (index, *given)))
        .expect("a full member has a partition that one with room lacks");
    state[other].has.remove(&given);
    state[other].has.insert(partition);
    state[reader].has.insert(given);
    reader
}
