//! A partition as a cluster describes it, and what a planner makes of it.

use protocol::types::BrokerId;

use super::Partition;

/// A partition as a cluster describes it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Described<'a> {
    /// Its replicas, also those that come and go.
    pub replicas: &'a [BrokerId],
    /// The replicas in sync.
    pub in_sync: &'a [BrokerId],
    /// Its leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The replicas that a reassignment adds. `replicas` may not have them yet: the controller knows of them first.
    pub adding: &'a [BrokerId],
    /// The replicas that a reassignment removes.
    pub removing: &'a [BrokerId],
    /// The size of each replica in bytes, where it is known.
    pub sizes: &'a [(BrokerId, u64)],
}

impl Described<'_> {
    /// The partition for a plan. One that is being moved counts where it will be, and stays there. So does one that
    /// lacks replicas in sync, unless it has to leave a broker: another copy would delay the others.
    #[must_use]
    pub fn planned(&self, is_drain: bool) -> Partition {
        let Self { replicas, in_sync, leader, adding, removing, sizes } = *self;
        let staying = replicas.iter().filter(|id| !removing.contains(id));
        let unheard = adding.iter().filter(|id| !replicas.contains(id) && !removing.contains(id));
        let is_moving = !(adding.is_empty() && removing.is_empty());
        let is_healthy = leader.is_some() && in_sync.len() == replicas.len();
        // Replicas differ a little. One that is not complete yet says nothing about the others.
        let bytes = sizes.iter().map(|(_, size)| *size).max().unwrap_or(0);
        let lacks = |id: &BrokerId| bytes - sizes.iter().find(|(holder, _)| holder == id).map_or(0, |(_, size)| *size);
        let lacking = adding.iter().filter(|id| !in_sync.contains(id));
        Partition {
            replicas: staying.chain(unheard).copied().collect(),
            in_sync: in_sync.to_vec(),
            leader,
            bytes,
            stays: is_moving || !is_drain && !is_healthy,
            arriving: lacking.map(|id| (*id, lacks(id))).collect(),
            ..Partition::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_moves_counts_where_it_will_be() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let sizes = [(BrokerId(1), 100), (BrokerId(2), 90), (BrokerId(4), 30)];
        // Before and after the brokers have heard of it.
        for replicas in [&[1, 2][..], &[4, 2, 1]] {
            let described = Described {
                replicas: &ids(replicas),
                in_sync: &ids(&[1, 2]),
                leader: Some(BrokerId(1)),
                adding: &ids(&[4]),
                removing: &ids(&[1]),
                sizes: &sizes,
            };
            let mut planned = described.planned(false);
            planned.replicas.sort_unstable();
            assert_eq!(planned.replicas, ids(&[2, 4]));
            assert_eq!((planned.bytes, planned.arriving, planned.stays), (100, vec![(BrokerId(4), 70)], true));
        }
    }
}
