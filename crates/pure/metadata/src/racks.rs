//! `milena.min.insync.racks`: how many racks the ISR must span before records are committed.
//!
//! Leaders, the controller, metrics and tools all decide with [`ReplicaRacks::satisfy`]. The first two must agree: a
//! replica outside the ISR stays eligible to lead only while its leader commits nothing.
//!
//! - A broker without `broker.rack`, or without a registration, counts for no rack, because it could be in any.
//! - As with `min.insync.replicas`, the minimum is capped at what the assignment can provide. The health report has
//!   such partitions as `too_few_racks`.
//! - Replicas that a reassignment adds do not raise that cap, or writes would stop until they had caught up.
//!
//! Source: KIP-1290.

use protocol::types::BrokerId;

use crate::{Image, image::PartitionImage};

/// The name of the config, for topics and for the cluster.
pub const MIN_INSYNC_RACKS: &str = "milena.min.insync.racks";

/// Which replicas of a partition share a rack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaRacks {
    /// The replicas that have a rack, each after a number that identifies it. Sorted.
    members: Box<[(usize, BrokerId)]>,
    assigned: usize,
}

impl ReplicaRacks {
    /// Groups `replicas` by rack. `adding` are those of them that a reassignment is adding.
    pub fn new<'a>(replicas: &[BrokerId], adding: &[BrokerId], rack_of: impl Fn(BrokerId) -> Option<&'a str>) -> Self {
        let (mut names, mut members) = (Vec::new(), Vec::new());
        for &id in replicas {
            let Some(rack) = rack_of(id).filter(|rack| !rack.is_empty()) else { continue };
            let number = names.iter().position(|name| *name == rack).unwrap_or_else(|| {
                names.push(rack);
                names.len() - 1
            });
            members.push((number, id));
        }
        members.sort_unstable();
        let racks = Self { members: members.into(), assigned: 0 };
        Self { assigned: racks.spanned(|id| !adding.contains(&id)), ..racks }
    }

    /// The racks of a partition in the metadata.
    #[must_use]
    pub fn of(image: &Image, partition: &PartitionImage) -> Self {
        Self::new(&partition.replicas, &partition.adding_replicas, |id| rack_of(image, id))
    }

    /// How many racks the replicas span, without those that a reassignment is adding.
    #[must_use]
    pub fn assigned(&self) -> usize {
        self.assigned
    }

    /// How many racks the selected replicas span.
    pub fn spanned(&self, is_selected: impl Fn(BrokerId) -> bool) -> usize {
        let racks = self.members.chunk_by(|one, other| one.0 == other.0);
        racks.filter(|rack| rack.iter().any(|(_, id)| is_selected(*id))).count()
    }

    /// The largest number of replicas in one rack.
    #[must_use]
    pub fn most_in_one_rack(&self) -> usize {
        self.members.chunk_by(|one, other| one.0 == other.0).map(<[_]>::len).max().unwrap_or(0)
    }

    /// Whether the in-sync replicas span enough racks to commit records.
    pub fn satisfy(&self, min_racks: usize, is_in_sync: impl Fn(BrokerId) -> bool) -> bool {
        let required = min_racks.min(self.assigned);
        required <= 1 || self.spanned(is_in_sync) >= required
    }

    /// Whether `isr` still spans enough racks after losing any one member.
    #[must_use]
    pub fn tolerate_a_failure(&self, min_racks: usize, isr: &[BrokerId]) -> bool {
        isr.iter().all(|lost| self.satisfy(min_racks, |id| id != *lost && isr.contains(&id)))
    }

    /// Whether replacing these replicas with `target` would lower the effective minimum.
    #[must_use]
    pub fn is_weakened_by(&self, target: &Self, min_racks: usize) -> bool {
        target.assigned.max(1) < min_racks.min(self.assigned)
    }
}

/// The `broker.rack` of a registered broker.
pub(crate) fn rack_of(image: &Image, id: BrokerId) -> Option<&str> {
    image.cluster.broker(id)?.rack.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Broker `i` is in the rack named by letter `i` of `layout`; `-` is none.
    fn racks(layout: &str, adding: &[BrokerId]) -> ReplicaRacks {
        let replicas = (0..layout.len() as i32).map(BrokerId).collect::<Vec<_>>();
        ReplicaRacks::new(&replicas, adding, |id| layout.get(id.0 as usize..=id.0 as usize).filter(|rack| *rack != "-"))
    }

    #[test]
    fn the_isr_spans_the_minimum_or_all_assigned_racks() {
        for (layout, min_racks, isr, expected) in [
            ("aabb", 1, &[0][..], true),
            ("aabb", 2, &[0, 1], false),
            ("abab", 2, &[0, 2], false),
            ("aabb", 2, &[1, 2], true),
            ("aabb", 3, &[1, 2], true),
            ("aabb", 3, &[2, 3], false),
            ("abc", 3, &[0, 1], false),
            ("ab-", 2, &[0, 2], false),
            ("aa-", 2, &[2], true),
            ("---", 2, &[0], true),
        ] {
            let is_met = racks(layout, &[]).satisfy(min_racks, |id| isr.contains(&id.0));
            assert_eq!(is_met, expected, "{layout}, minimum {min_racks}, ISR {isr:?}");
        }
    }

    #[test]
    fn a_replica_being_added_counts_in_the_isr_but_does_not_raise_the_minimum() {
        assert!(racks("aab", &[BrokerId(2)]).satisfy(2, |id| id.0 < 2));
        assert!(racks("abc", &[BrokerId(2)]).satisfy(2, |id| id.0 != 1));
    }
}
