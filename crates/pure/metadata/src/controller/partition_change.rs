//! The leader and the eligible replicas of a partition after a change of its ISR or of the brokers.
//!
//! The leader stays if it can. Otherwise the first replica that is in the ISR leads. If the ISR is empty, the first of
//! the eligible leader replicas leads: those left the ISR while it was smaller than `min.insync.replicas`, and
//! therefore have everything that was acknowledged. If there are none, all of them have stopped uncleanly, and any may
//! have lost records: [`unclean_recovery`](super::unclean_recovery) compares their logs. With
//! `unclean.leader.election.enable`, any replica can lead then.
//!
//! An ISR that spans fewer racks than `milena.min.insync.racks` counts as too small in the same way.
//!
//! A reassignment ends with the change that brings all new replicas into the ISR. It also removes the old replicas.
//!
//! Source: KIP-455, KIP-966; Kafka `PartitionChangeBuilder`, `PartitionReassignmentReplicas`.

use protocol::{
    bugs,
    sorted::SortedSet,
    stored::metadata::PartitionChangeRecord,
    types::{BrokerId, Uuid},
};

use super::{
    Doubted, Impairments,
    leader_and_isr::ElectionConfigs,
    unclean_recovery::{has_elr, is_isr_in_doubt},
};
use crate::{
    Image,
    image::{LeaderRecoveryState, PartitionImage, directory},
    impairment::Condition,
    racks::{ReplicaRacks, rack_of},
};

pub(super) const NO_LEADER: BrokerId = BrokerId(-1);
pub(super) const NO_LEADER_CHANGE: BrokerId = BrokerId(-2);

/// How a leader is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// The preferred leader if it is in sync. Otherwise as [`Online`](Self::Online).
    Preferred,
    /// The leader stays if it can. Otherwise the first replica that is in sync.
    Online,
    /// As [`Online`](Self::Online). If no replica is in sync, the one with the longest log that is available.
    Unclean,
    /// The replica with the longest log, because all that were in sync have stopped uncleanly.
    Longest,
}

/// A change to a partition. `isr`, `replicas`, `removing`, `adding` and `recovery` are the values after it.
pub(super) struct PartitionChange<'a> {
    /// The cluster.
    pub(super) image: &'a Image,
    /// The current partition.
    pub(super) partition: &'a PartitionImage,
    /// How many replicas must be in sync for writes.
    pub(super) min_isr: usize,
    /// How many racks they must span.
    pub(super) min_racks: usize,
    /// See [`ElectionConfigs::new_rack`].
    pub(super) new_rack: Option<(BrokerId, Option<&'a str>)>,
    pub(super) election: Election,
    pub(super) isr: Vec<BrokerId>,
    pub(super) replicas: Vec<BrokerId>,
    pub(super) removing: Vec<BrokerId>,
    pub(super) adding: Vec<BrokerId>,
    pub(super) recovery: LeaderRecoveryState,
    /// A broker that can lead although the image says that it is fenced.
    pub(super) joins: Option<BrokerId>,
    /// A broker that cannot lead although the image says that it is active.
    pub(super) leaves: Option<BrokerId>,
    /// Whether the broker that leaves may have lost records.
    pub(super) is_unclean: bool,
    /// A broker whose log is gone. Its replica begins again without records.
    pub(super) emptied: Option<BrokerId>,
    /// The replicas that have said where their logs end, the one with the longest log first.
    pub(super) longest: Vec<BrokerId>,
    /// Whether the leader itself requests the change. Then it is alive, and has everything that was acknowledged.
    pub(super) is_leaders_wish: bool,
    /// Whether a reassignment may complete although its unclean leader has not reported that it has recovered.
    pub(super) trusts_leader: bool,
    /// Brokers that keep the partitions that they lead, but get no new ones.
    pub(super) doubted: &'a Doubted,
    /// Replicas that are elected only as a last resort.
    pub(super) impairments: &'a Impairments,
}

/// The new leader.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Elected {
    Clean(BrokerId),
    Unclean(BrokerId),
    Nobody,
}

impl<'a> PartitionChange<'a> {
    /// A change that elects a leader if there is none, and otherwise changes nothing.
    pub(super) fn new(image: &'a Image, partition: &'a PartitionImage, configs: ElectionConfigs<'a>) -> Self {
        Self {
            image,
            partition,
            min_isr: configs.min_isr,
            min_racks: configs.min_racks,
            new_rack: configs.new_rack,
            election: if configs.unclean { Election::Unclean } else { Election::Online },
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing_replicas.clone(),
            adding: partition.adding_replicas.clone(),
            recovery: partition.leader_recovery_state,
            joins: None,
            leaves: None,
            is_unclean: false,
            emptied: None,
            longest: Vec::new(),
            is_leaders_wish: false,
            trusts_leader: false,
            doubted: configs.doubted,
            impairments: configs.impairments,
        }
    }

    /// The record for the change; `None` if nothing changes.
    pub(super) fn record(mut self, topic_id: Uuid, partition_id: i32) -> Option<PartitionChangeRecord> {
        let unchanged = PartitionChangeRecord { partition_id, topic_id, ..PartitionChangeRecord::default() };
        let mut record = unchanged.clone();
        self.complete_reassignment();
        if self.has_elr() && self.isr.iter().all(|member| self.is_passed_over(*member)) {
            // Otherwise the old leader could not return until one of them can lead. They all stay eligible.
            self.isr.clear();
        }
        let mut elr = self.target_elr();
        self.elect(&mut elr, &mut record);
        let keeps_replicas = contains_all(&self.replicas, &self.partition.replicas);
        if record.leader == NO_LEADER_CHANGE && !keeps_replicas {
            record.leader = self.partition.leader.unwrap_or(NO_LEADER);
        }
        let elr: Vec<BrokerId> = elr.into_iter().collect();
        let is_nobody_eligible = elr.is_empty() && self.isr.is_empty();
        if elr != self.partition.eligible_leader_replicas {
            record.eligible_leader_replicas = Some(elr);
        }
        // Without eligible replicas, the last replica must stay in the ISR, or no broker could ever lead again.
        let may_be_set = self.has_elr() || !self.isr.is_empty();
        if record.isr.is_none() && may_be_set && self.isr != self.partition.isr {
            record.isr = Some(self.isr.clone());
        }
        let shrinks = record.isr.as_ref().is_some_and(|isr| !contains_all(isr, &self.partition.isr));
        if shrinks && record.leader == NO_LEADER_CHANGE && self.image.metadata_version().bumps_epoch_on_shrink() {
            record.leader = self.partition.leader.unwrap_or(NO_LEADER);
        }
        if self.has_elr() {
            record.last_known_elr = self.last_known(record.leader, is_nobody_eligible);
        } else if self.leaves_doubt(&record) {
            self.recovery = LeaderRecoveryState::Recovering;
        }
        if self.recovery != self.partition.leader_recovery_state {
            record.leader_recovery_state = self.recovery.code();
        }
        self.assign(&mut record);
        (record != unchanged).then_some(record)
    }

    fn has_elr(&self) -> bool {
        has_elr(self.image, self.partition)
    }

    /// Whether a leader with the new ISR may commit records. It learns of a broker's new rack only after this change,
    /// so either rack counts.
    pub(super) fn can_commit(&self) -> bool {
        self.can_commit_with(&self.isr)
    }

    fn can_commit_with(&self, isr: &[BrokerId]) -> bool {
        let spans_enough = |new_rack: Option<(BrokerId, Option<&'a str>)>| {
            let rack = |id| new_rack.filter(|new| new.0 == id).map_or_else(|| rack_of(self.image, id), |new| new.1);
            ReplicaRacks::new(&self.replicas, &self.adding, rack).satisfy(self.min_racks, |id| isr.contains(&id))
        };
        isr.len() >= self.min_isr && (self.min_racks <= 1 || spans_enough(None) || spans_enough(self.new_rack))
    }

    /// Whether the broker is passed over in elections: it is doubted, and does not lead already.
    fn is_passed_over(&self, broker: BrokerId) -> bool {
        self.doubted.contains_key(&broker) && self.partition.leader != Some(broker)
    }

    /// Whether the broker is available and can lead.
    pub(super) fn can_lead(&self, broker: BrokerId) -> bool {
        self.leaves != Some(broker)
            && !self.is_passed_over(broker)
            && self.image.cluster.broker(broker).is_some_and(|registration| {
                (self.joins == Some(broker) || registration.is_active()) && registration.holds_online(self.partition)
            })
    }

    /// Ends a reassignment if all new replicas are in sync. One that reduces the number of replicas also waits until
    /// all that stay are in sync, so that the ISR does not become smaller than it has to.
    fn complete_reassignment(&mut self) {
        // An ISR that only names the logs to compare does not show who has all records.
        let is_in_doubt = is_isr_in_doubt(self.partition) || self.emptied.is_some();
        // A leader from outside the ISR may fail before it takes over. The next one would then need the old replicas.
        let is_unconfirmed = self.recovery == LeaderRecoveryState::Recovering && !self.trusts_leader;
        if self.removing.is_empty() && self.adding.is_empty() || is_in_doubt || is_unconfirmed {
            return;
        }
        let staying = |brokers: &[BrokerId]| -> Vec<BrokerId> {
            brokers.iter().copied().filter(|broker| !self.removing.contains(broker)).collect()
        };
        let (isr, replicas) = (staying(&self.isr), staying(&self.replicas));
        let reduces = self.adding.len() < self.removing.len();
        // A later request may have given up a replica that an earlier one was adding.
        let is_any_missing = !contains_all(&isr, &staying(&self.adding)) && !bugs::on("reassignment-ends-early");
        if isr.is_empty() || is_any_missing || reduces && !contains_all(&isr, &replicas) {
            return;
        }
        // A replica that is being removed may have all records even if it is not listed as complete: a crash takes it
        // out of the ISR and the eligible replicas. It may be the only copy in a required rack.
        let racks = ReplicaRacks::new(&self.replicas, &[], |id| rack_of(self.image, id));
        let spanned = |brokers: &[BrokerId]| racks.spanned(|id| brokers.contains(&id));
        let complete = [&self.isr[..], &self.partition.isr, &self.partition.eligible_leader_replicas].concat();
        let at_stake = [&complete[..], &self.removing].concat();
        if spanned(&isr).max(1) < self.min_racks.min(spanned(&at_stake)).min(spanned(&replicas)) {
            return;
        }
        // Or one of the copies that `min.insync.replicas` promised, if a replica that stays has fallen behind.
        let has_all = |id: &&BrokerId| complete.contains(id) && !(self.is_unclean && self.leaves == Some(**id));
        let kept = replicas.iter().filter(has_all).count();
        if kept < self.min_isr.min(kept + self.removing.len()).min(replicas.len()) {
            return;
        }
        (self.isr, self.replicas) = (isr, replicas);
        self.removing.clear();
        self.adding.clear();
    }

    /// The replicas outside the new ISR that have everything that was acknowledged.
    fn target_elr(&self) -> SortedSet<BrokerId> {
        if !self.has_elr() || self.can_commit() {
            return SortedSet::new();
        }
        let lost_records = |broker| self.is_unclean && self.leaves == Some(broker);
        let held = self.partition.eligible_leader_replicas.iter().chain(&self.partition.isr).copied();
        // A broker that gives up its replica deletes it, and begins with an empty one if it ever gets another.
        let has_replica = |broker| self.replicas.contains(&broker) && self.emptied != Some(broker);
        held.filter(|&broker| has_replica(broker) && !self.isr.contains(&broker) && !lost_records(broker)).collect()
    }

    fn elect(&mut self, elr: &mut SortedSet<BrokerId>, record: &mut PartitionChangeRecord) {
        let elected = self.elected(elr);
        let leader = match elected {
            Elected::Clean(broker) | Elected::Unclean(broker) => Some(broker),
            Elected::Nobody => None,
        };
        if leader == self.partition.leader {
            return;
        }
        record.leader = leader.unwrap_or(NO_LEADER);
        if let Some(leader) = leader
            && elr.remove(&leader)
        {
            self.isr = vec![leader];
            if self.can_commit() {
                // From now on, it commits records that the others may not have.
                elr.clear();
            }
        }
        if let Elected::Unclean(leader) = elected {
            record.isr = Some(vec![leader]);
            elr.clear();
            if self.partition.leader_recovery_state != LeaderRecoveryState::Recovering {
                record.leader_recovery_state = LeaderRecoveryState::Recovering.code();
            }
        }
    }

    fn elected(&self, elr: &SortedSet<BrokerId>) -> Elected {
        let in_sync = |broker| self.isr.contains(&broker) || self.isr.is_empty() && elr.contains(&broker);
        let preferred = self.replicas.first().filter(|_| self.election == Election::Preferred);
        let candidates = preferred.into_iter().chain(&self.partition.leader).chain(&self.replicas);
        // An impaired leader is replaced only by an assessment, which first waits for the other brokers' reports.
        let rank = |broker: &&BrokerId| match self.partition.leader == Some(**broker) {
            true => Condition::Healthy,
            false => self.impairments.condition(**broker, self.partition),
        };
        let clean = candidates.filter(|&&broker| in_sync(broker) && self.can_lead(broker)).min_by_key(rank);
        let was_last = |broker| self.partition.leader.is_none() || self.partition.isr == [broker];
        let is_emptied = !self.has_elr() && self.emptied.is_some_and(was_last);
        if let Some(leader) = clean.filter(|_| !is_emptied && !is_isr_in_doubt(self.partition)) {
            return Elected::Clean(*leader);
        }
        let is_nobody_eligible = self.has_elr() && elr.is_empty() && self.isr.is_empty();
        // No other replica can have more records than the only one.
        if let [only] = self.replicas[..]
            && is_nobody_eligible
            && (self.can_lead(only) || bugs::on("fenced-last-leader-leads"))
        {
            return Elected::Unclean(only);
        }
        if let Some(&last) = self.partition.last_known_elr.last()
            && bugs::on("last-leader-empties-others")
            && is_nobody_eligible
            && self.can_lead(last)
        {
            return Elected::Unclean(last);
        }
        let can_lead = |broker: &BrokerId| self.replicas.contains(broker) && self.can_lead(*broker);
        let unclean = match self.election {
            Election::Unclean => self.longest.iter().chain(&self.replicas).copied().find(can_lead),
            Election::Longest => self.longest.first().copied().filter(can_lead),
            Election::Preferred | Election::Online => None,
        };
        unclean.map_or(Elected::Nobody, Elected::Unclean)
    }

    /// The brokers whose logs have to be compared if no replica certainly has everything: those that stopped uncleanly,
    /// and the last leader. See [`PartitionImage::last_known_elr`] for when they are forgotten.
    fn last_known(&self, leader: BrokerId, is_nobody_eligible: bool) -> Option<Vec<BrokerId>> {
        let before = &self.partition.last_known_elr;
        let held = |broker: &BrokerId| {
            self.partition.isr.contains(broker) || self.partition.eligible_leader_replicas.contains(broker)
        };
        let stopped = self.leaves.filter(|broker| self.is_unclean && held(broker));
        let led = self.partition.leader.filter(|_| leader == NO_LEADER);
        let mut known = before.clone();
        for broker in stopped.into_iter().chain(led) {
            known.retain(|&other| other != broker);
            known.push(broker);
        }
        // The others in the list may have stopped long before the leader, which has had no reason to change the ISR
        // since. If there are enough replicas, one outside the list may then have more than they.
        let may_be_outdated = is_nobody_eligible
            && self.emptied.is_some_and(|broker| known.contains(&broker) || held(&broker))
            && self.replicas.len() >= self.min_isr + 2;
        known.retain(|&broker| self.replicas.contains(&broker) && self.emptied != Some(broker));
        let is_led_again = leader >= BrokerId(0) && self.partition.leader.is_none();
        if may_be_outdated {
            known.clear();
        } else if is_led_again || self.is_leaders_wish {
            known.retain(|broker| self.is_needed_new_replica(*broker));
        }
        (known != *before).then_some(known)
    }

    /// Whether canceling the reassignment would delete this replica while too few others have the records.
    fn is_needed_new_replica(&self, broker: BrokerId) -> bool {
        let is_outside_isr = self.adding.contains(&broker) && !self.isr.contains(&broker);
        // Otherwise enough other replicas have all of its records.
        let is_stalled = !self.can_commit_with(&self.partition.isr) && !self.can_commit();
        is_outside_isr && is_stalled && self.election != Election::Unclean
    }

    /// Whether the partition has no leader after the change, and the replica that would lead next may have lost records
    /// that others have.
    fn leaves_doubt(&self, record: &PartitionChangeRecord) -> bool {
        let is_led = match record.leader {
            NO_LEADER_CHANGE => self.partition.leader.is_some(),
            leader => leader != NO_LEADER,
        };
        !is_led && (self.is_unclean || self.emptied.is_some()) && self.replicas.len() > 1
    }

    /// Writes down which brokers have a replica, and in which of their directories.
    fn assign(self, record: &mut PartitionChangeRecord) {
        let Self { image, partition, replicas, removing, adding, .. } = self;
        if replicas != partition.replicas {
            let directory = |broker: &BrokerId| match partition.replicas.contains(broker) {
                true => partition.directory(*broker).unwrap_or(directory::MIGRATING),
                false => image.cluster.directory_of_new_replica(*broker),
            };
            let directories: Vec<Uuid> = replicas.iter().map(directory).collect();
            if image.metadata_version().has_directories() && directories != partition.directories {
                record.directories = Some(directories);
            }
            record.replicas = Some(replicas);
        }
        if removing != partition.removing_replicas {
            record.removing_replicas = Some(removing);
        }
        if adding != partition.adding_replicas {
            record.adding_replicas = Some(adding);
        }
    }
}

fn contains_all(brokers: &[BrokerId], others: &[BrokerId]) -> bool {
    others.iter().all(|other| brokers.contains(other))
}
