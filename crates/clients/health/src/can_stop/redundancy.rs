//! Whether enough replicas and voters remain without the node.

use client::{
    admin::Quorum,
    cluster::{Partition, Topic},
};
use metadata::racks::ReplicaRacks;
use protocol::{
    sorted::SortedSet,
    types::{BrokerId, Timestamp, TopicPartition},
};

use super::{Blocker, StopCheck, UnfitReplica};
use crate::{DiskTrouble, MinIsr, node_status::CHECK_OVERDUE_MS};

/// What a partition or the quorum loses while the node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// Less or nothing, once the others have caught up.
    Avoidable,
    /// Writes with `acks=all`, however long one waits.
    Writes,
    /// All availability, however long one waits.
    Everything,
}

/// The partitions of the node, by what they lose.
#[derive(Debug, Default)]
pub(super) struct PartitionLosses {
    pub(super) avoidable: Vec<TopicPartition>,
    pub(super) under_min_isr: Vec<TopicPartition>,
    pub(super) offline: Vec<TopicPartition>,
    /// Those with too few replicas whose log the node has failed to open, so that its restart may be the remedy.
    pub(super) failed: Vec<TopicPartition>,
    /// One with a failed log that would lose committed records in an unclean election.
    unclean: Option<TopicPartition>,
    /// A replica with a bad disk, and one that is stalled, among the `avoidable` ones.
    bad_disk: Option<UnfitReplica>,
    stalled: Option<UnfitReplica>,
}

impl StopCheck<'_> {
    /// Whether the node has to wait for other voters.
    pub(crate) fn lacks_majority(&self) -> bool {
        self.quorum_loss() == Some(Loss::Avoidable)
    }

    /// Whether the node has to wait for other replicas.
    pub(crate) fn lacks_replicas(&self) -> bool {
        !self.partition_losses().avoidable.is_empty()
    }

    fn stall(&self, id: BrokerId) -> Option<DiskTrouble> {
        self.snapshot.has_stalled_dir(id).then_some(DiskTrouble::Stalled)
    }

    fn trouble_of_voter(&self, id: BrokerId) -> Option<DiskTrouble> {
        self.stall(id).or_else(|| self.snapshot.brokers.trouble_of_voter(id))
    }

    fn bad_disk(&self, id: BrokerId, topic: &Topic, partition: &Partition) -> Option<UnfitReplica> {
        let trouble =
            self.stall(id).or_else(|| self.snapshot.brokers.trouble_of_replica(id, &topic.name, partition.index))?;
        (id != self.node).then_some(UnfitReplica::Disk(id, trouble))
    }

    /// If a leader lists only some of the stalled partitions, any that it leads may be among them. A follower
    /// that fetches but cannot append looks active to its leader, so its own report counts too.
    fn is_stalled(&self, id: BrokerId, topic: &Topic, partition: &Partition) -> bool {
        let name = TopicPartition::new(&topic.name, partition.index);
        let is_this = |other: &TopicPartition| *other == name;
        let statuses = self.snapshot.statuses();
        // To an unreachable leader, all followers look stalled. A stalled directory is no such excuse: what its broker
        // still leads after the failover is in another directory, or has no other candidate.
        let is_unreachable = |id: BrokerId| self.snapshot.is_impaired(id) && !self.snapshot.has_stalled_dir(id);
        let leader = partition.leader.filter(|leader| !is_unreachable(*leader));
        let stalls = leader.into_iter().flat_map(|leader| statuses.stalled_followers(leader));
        let mut stalls = stalls.filter(|stall| stall.follower == id && id != self.node);
        stalls.any(|stall| stall.partitions.omitted > 0 || stall.partitions.items.iter().any(is_this))
            || id != self.node && (self.snapshot.is_impaired(id) || statuses.failing_replicas(id).any(is_this))
    }

    /// The members of the ISR that could acknowledge a write now.
    fn effective_isr(&self, topic: &Topic, partition: &Partition) -> Vec<BrokerId> {
        let is_unfit = |id: BrokerId| {
            self.with_file_faults.contains(&id)
                || self.is_silent(id)
                || self.bad_disk(id, topic, partition).is_some()
                || self.is_stalled(id, topic, partition)
        };
        partition.isr.iter().copied().filter(|id| !is_unfit(*id)).collect()
    }

    pub(super) fn partition_losses(&self) -> PartitionLosses {
        let (snapshot, mut losses) = (self.snapshot, PartitionLosses::default());
        for (topic, partition) in self.partitions() {
            let isr = self.effective_isr(topic, partition);
            let racks = snapshot.brokers.racks_of(&topic.name, partition);
            let Some(loss) = of_partition(partition, &racks, &isr, snapshot.min_isr(topic), self.node) else {
                continue;
            };
            let name = TopicPartition::new(topic.name.as_str(), partition.index);
            let has_failed = snapshot.brokers.has_failed_log(self.node, &topic.name, partition.index);
            // A log that failed to open may be intact, and an unclean election would discard what only it has.
            let keeps_records = isr.iter().any(|id| *id != self.node)
                || snapshot.topic_settings.get(&topic.name).is_some_and(|settings| !settings.may_elect_unclean);
            match loss {
                Loss::Everything => losses.offline.push(name),
                Loss::Writes => losses.under_min_isr.push(name),
                Loss::Avoidable if has_failed && keeps_records => losses.failed.push(name),
                Loss::Avoidable => {
                    let bad_disk = partition.replicas.iter().find_map(|id| self.bad_disk(*id, topic, partition));
                    let stalled = partition.isr.iter().copied().find(|id| self.is_stalled(*id, topic, partition));
                    // Until the failover, the followers of a leader with a stalled disk look stalled themselves.
                    let own_disk =
                        self.stall(self.node).filter(|_| stalled.is_some() && partition.leader == Some(self.node));
                    let own_disk = own_disk.map(|trouble| UnfitReplica::Disk(self.node, trouble));
                    losses.bad_disk = losses.bad_disk.or(bad_disk).or(own_disk);
                    losses.stalled = losses.stalled.or(stalled.map(UnfitReplica::Stalled));
                    losses.unclean = losses.unclean.or_else(|| has_failed.then(|| name.clone()));
                    losses.avoidable.push(name);
                }
            }
        }
        losses
    }

    fn other_voters(&self) -> impl Iterator<Item = BrokerId> {
        self.snapshot.voters().filter(|id| *id != self.node)
    }

    pub(super) fn quorum_loss(&self) -> Option<Loss> {
        let unfit = self.other_voters().filter(|id| {
            self.is_silent(*id) || self.with_file_faults.contains(id) || self.trouble_of_voter(*id).is_some()
        });
        of_quorum(self.snapshot.quorum.as_ref()?, self.node, self.voters_since, &unfit.collect::<Vec<_>>())
    }

    pub(super) fn redundancy_blockers(&self, losses: &PartitionLosses, lacks_majority: bool) -> Vec<Blocker> {
        let brokers = &self.snapshot.brokers;
        let voter_disk = self.other_voters().filter(|_| lacks_majority).find_map(|node| {
            let trouble = self.trouble_of_voter(node)?;
            let is_certain = brokers.metadata_dir(node).is_some() && trouble != DiskTrouble::Stalled;
            Some(Blocker::VoterDisk { node, trouble, is_certain })
        });
        let (partitions, cause) = (losses.avoidable.clone(), losses.bad_disk.or(losses.stalled));
        let mut too_few = (!partitions.is_empty()).then_some(Blocker::TooFewInSync { partitions, cause });
        // A disk needs an operator, so it comes before what may pass by itself.
        let replica_disk = too_few.take_if(|_| losses.bad_disk.is_some());
        let unclean = losses.unclean.clone().map(Blocker::UncleanElection);
        let majority = lacks_majority.then_some(Blocker::QuorumMajority);
        [voter_disk, replica_disk, unclean, majority, too_few].into_iter().flatten().collect()
    }

    /// The nodes that count although the state of their disks is unknown.
    pub(super) fn unknown_disks(&self, relies_on_voters: bool) -> Vec<BrokerId> {
        let brokers = &self.snapshot.brokers;
        let replicas = self.partitions().flat_map(|(topic, partition)| self.effective_isr(topic, partition));
        let mut unknown = replicas.filter(|id| *id != self.node).collect::<SortedSet<_>>();
        unknown.retain(|id| {
            let check = brokers.statuses.get(*id).and_then(|status| status.directories.as_ref());
            brokers.dirs(*id).is_empty() || check.is_some_and(|it| it.age_ms.is_none_or(|ms| ms >= CHECK_OVERDUE_MS))
        });
        let voters = self.other_voters().filter(|id| relies_on_voters && brokers.trouble_of_voter(*id).is_none());
        unknown.extend(voters.filter(|id| brokers.metadata_dir(*id).is_none()));
        unknown.into_iter().collect()
    }
}

fn of_partition(
    partition: &Partition,
    racks: &ReplicaRacks,
    isr: &[BrokerId],
    min_isr: MinIsr,
    id: BrokerId,
) -> Option<Loss> {
    let without = |ids: &[BrokerId]| ids.iter().filter(|other| **other != id).count();
    let (others, in_sync) = (without(&partition.replicas), without(isr));
    let suffice = |ids: &[BrokerId]| min_isr.is_met_without(ids, racks, |other| other == id);
    match () {
        () if others == partition.replicas.len() || suffice(isr) => None,
        // Another replica has all records, and this one is useless until its disk is repaired.
        () if in_sync > 0 && partition.offline.contains(&id) && !isr.contains(&id) => None,
        () if suffice(&partition.replicas) || in_sync < others => Some(Loss::Avoidable),
        () if others == 0 => Some(Loss::Everything),
        () => Some(Loss::Writes),
    }
}

fn of_quorum(quorum: &Quorum, id: BrokerId, since: Timestamp, unfit: &[BrokerId]) -> Option<Loss> {
    let voters = &quorum.voters;
    let majority = voters.len() / 2 + 1;
    let others = voters.iter().filter(|voter| voter.id != id);
    let caught_up = others.clone().filter(|voter| quorum.leader == Some(voter.id) || voter.last_caught_up >= since);
    match (others.count(), caught_up.filter(|voter| !unfit.contains(&voter.id)).count()) {
        (others, _) if others == voters.len() => None,
        (_, caught_up) if caught_up >= majority => None,
        (others, _) if others >= majority => Some(Loss::Avoidable),
        _ => Some(Loss::Everything),
    }
}

#[cfg(test)]
mod tests {
    use client::admin::QuorumReplica;
    use protocol::{
        ErrorCode,
        types::{LeaderEpoch, Offset, Uuid},
    };

    use super::*;

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    /// What a partition loses without node 1.
    fn partition(replicas: &[i32], isr: &[i32], min_isr: usize) -> Option<Loss> {
        of_partition(&described(replicas, isr), &ReplicaRacks::default(), &ids(isr), MinIsr::of(min_isr), BrokerId(1))
    }

    fn described(replicas: &[i32], isr: &[i32]) -> Partition {
        Partition {
            index: 0,
            leader: isr.first().copied().map(BrokerId),
            leader_epoch: LeaderEpoch(0),
            replicas: ids(replicas),
            isr: ids(isr),
            offline: Vec::new(),
            error: ErrorCode::NONE,
        }
    }

    #[test]
    fn a_node_waits_for_replicas_that_catch_up_but_not_for_what_never_changes() {
        assert_eq!(partition(&[1, 2, 3], &[1, 2, 3], 2), None);
        assert_eq!(partition(&[1, 2, 3], &[1, 2], 2), Some(Loss::Avoidable), "until 3 is in sync");
        assert_eq!(partition(&[1, 2, 3], &[1], 1), Some(Loss::Avoidable));
        assert_eq!(partition(&[2, 3, 4], &[2], 2), None, "1 has nothing to do with it");
        assert_eq!(partition(&[1], &[1], 1), Some(Loss::Everything));
        assert_eq!(partition(&[1, 2], &[1, 2], 2), Some(Loss::Writes));
        assert_eq!(partition(&[1, 2], &[1], 2), Some(Loss::Avoidable), "then only writes are refused");
    }

    #[test]
    fn the_remaining_replicas_span_the_required_racks() {
        let loss = |replicas: &[i32], isr: &[i32]| {
            let racks = ReplicaRacks::new(&ids(replicas), &[], |id| Some(if id.0 <= 2 { "a" } else { "b" }));
            of_partition(&described(replicas, isr), &racks, &ids(isr), MinIsr { replicas: 2, racks: 2 }, BrokerId(1))
        };
        assert_eq!(loss(&[1, 2, 3, 4], &[1, 2, 3]), None);
        assert_eq!(loss(&[1, 2, 3, 4], &[1, 3, 4]), Some(Loss::Avoidable));
        assert_eq!(loss(&[1, 3, 4], &[1, 3, 4]), Some(Loss::Writes));
    }

    #[test]
    fn a_node_does_not_wait_for_partitions_in_which_its_replica_is_offline() {
        let (racks, two) = (ReplicaRacks::default(), MinIsr::of(2));
        let without = |offline| Partition { offline: ids(&[offline]), ..described(&[1, 2, 3], &[2]) };
        assert_eq!(of_partition(&without(1), &racks, &ids(&[2]), two, BrokerId(1)), None);
        assert_eq!(of_partition(&without(3), &racks, &ids(&[2]), two, BrokerId(1)), Some(Loss::Avoidable));
        let last = Partition { isr: Vec::new(), ..without(1) };
        assert_eq!(
            of_partition(&last, &racks, &[], two, BrokerId(1)),
            Some(Loss::Avoidable),
            "it may have the only records"
        );
    }

    /// What the quorum loses without node 1, if the other voters were up to date so many milliseconds ago, and the
    /// first look was a second ago.
    fn quorum(silent_ms: &[i64]) -> Option<Loss> {
        let ages = [0].iter().chain(silent_ms);
        let voters = (1..).zip(ages).map(|(id, age)| QuorumReplica {
            id: BrokerId(id),
            directory_id: Uuid::ZERO,
            log_end_offset: Offset(9),
            last_fetch: Timestamp(100_000 - age),
            last_caught_up: Timestamp(100_000 - age),
        });
        let (voters, observers) = (voters.collect(), Vec::new());
        let leader = Some(BrokerId(1));
        let quorum = Quorum { leader, leader_epoch: LeaderEpoch(1), high_watermark: Offset(9), voters, observers };
        of_quorum(&quorum, BrokerId(1), Timestamp(99_000), &[])
    }

    #[test]
    fn the_controllers_keep_their_majority() {
        assert_eq!(quorum(&[500, 500]), None);
        assert_eq!(quorum(&[500, 1500]), Some(Loss::Avoidable), "3 may have died just before the first look");
        assert_eq!(quorum(&[]), Some(Loss::Everything), "the only voter is never replaced");
        assert_eq!(quorum(&[0]), Some(Loss::Everything));
    }
}
