//! Selects the follower that a consumer reads from instead of the leader (KIP-392).
//!
//! Source: Kafka `ReplicaManager.findPreferredReadReplica`, `RackAwareReplicaSelector`, `ReplicaView.comparator`.

use protocol::types::{BrokerId, Offset};

use super::{Follower, Isr};

impl Isr {
    /// The follower that a consumer at `offset` should read from: the nearby one with the longest log, if it is in sync
    /// and has the offset.
    pub fn select_read_replica(&self, offset: Offset, is_near: impl Fn(BrokerId) -> bool) -> Option<BrokerId> {
        let can_serve = |follower: &&Follower| {
            let has_offset = follower.log_start <= offset && follower.log_end.is_some_and(|end| end >= offset);
            follower.is_in_sync && has_offset && is_near(follower.id)
        };
        let best = self.followers.iter().filter(can_serve).max_by_key(|f| (f.log_end, f.caught_up, f.id));
        best.map(|follower| follower.id)
    }
}
