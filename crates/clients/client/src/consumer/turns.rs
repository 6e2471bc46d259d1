//! The order in which a Fetch lists the partitions of a leader.
//!
//! A response has space for only some of them, and the broker fills it in the order of the request. A batch that
//! exceeds the limit of its partition is only returned if it is the first one. So a partition moves to the end after it
//! has returned records. Otherwise the partitions behind it would never have their turn.
//!
//! Source: Kafka `SubscriptionState.movePartitionToEnd`, `FetchCollector`.

use protocol::{sorted::SortedMap, types::TopicPartition};

/// When each partition last had its turn.
#[derive(Debug, Default)]
pub(super) struct Turns {
    last: SortedMap<TopicPartition, u64>,
    count: u64,
}

impl Turns {
    /// Records that this partition had its turn.
    pub(super) fn end(&mut self, partition: &TopicPartition) {
        self.count += 1;
        self.last.insert(partition.clone(), self.count);
    }

    /// Forgets all other partitions.
    pub(super) fn retain(&mut self, is_wanted: impl Fn(&TopicPartition) -> bool) {
        self.last.retain(|partition, _| is_wanted(partition));
    }

    /// Sorts the partitions that have waited longest to the front.
    pub(super) fn sort<T>(&self, asked: &mut [T], partition: impl Fn(&T) -> &TopicPartition) {
        asked.sort_by_key(|one| self.last.get(partition(one)).copied().unwrap_or(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_had_a_turn_goes_behind_the_others() {
        let all: Vec<_> = (0..4).map(|index| TopicPartition::new("t", index)).collect();
        let mut turns = Turns::default();
        let order = |turns: &Turns| {
            let mut asked = all.clone();
            turns.sort(&mut asked, |partition| partition);
            asked.iter().map(|partition| partition.partition).collect::<Vec<_>>()
        };
        assert_eq!(order(&turns), [0, 1, 2, 3]);
        turns.end(&all[1]);
        turns.end(&all[0]);
        assert_eq!(order(&turns), [2, 3, 1, 0]);
        turns.retain(|partition| partition.partition != 1);
        assert_eq!(order(&turns), [1, 2, 3, 0]);
    }
}
