//! The partitions that this node leads, indexed by follower. A change to a broker concerns only those that it follows.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, Uuid},
};
use replication::remote_log::PartitionKey;

use super::partition::{Partition, PartitionState};

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct LedPartitions(Mutex<SortedMap<(BrokerId, PartitionKey), Arc<Partition>>>);

impl LedPartitions {
    /// Updates the index for a partition. `None` stands for a replica that this node does not hold.
    pub(crate) fn update(
        &self,
        partition: &Arc<Partition>,
        before: Option<&PartitionState>,
        after: Option<&PartitionState>,
    ) {
        let followers = |term: Option<&PartitionState>| {
            term.filter(|term| term.is_leader).map_or_else(Vec::new, PartitionState::followers)
        };
        let (before, after) = (followers(before), followers(after));
        if before != after {
            let (mut index, key) = (self.0.lock(), partition.key());
            before.into_iter().for_each(|follower| _ = index.remove(&(follower, key)));
            index.extend(after.into_iter().map(|follower| ((follower, key), Arc::clone(partition))));
        }
    }

    /// The partitions that `follower` replicates from this node.
    pub(crate) fn followed_by(&self, follower: BrokerId) -> Vec<Arc<Partition>> {
        let all = (follower, (Uuid::ZERO, i32::MIN))..=(follower, (Uuid([u8::MAX; 16]), i32::MAX));
        self.0.lock().range(all).map(|(_, partition)| Arc::clone(partition)).collect()
    }
}
