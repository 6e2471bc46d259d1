//! Fails over from brokers that are alive but cannot work.
//!
//! Every heartbeat lists the [impairments](crate::impairment) that its sender observes, so nothing here is in the log.
//! A broker reports its own stalled log directories. It counts as unreachable once all its in-sync followers report it,
//! if they are at least two: the fault of a single link could be at either end.
//!
//! | a replica that is | leads | is in the ISR |
//! |---|---|---|
//! | impaired | only if no better in-sync replica can | only if writes would be rejected without it |
//! | recovering | the same, but it keeps what it has | the same, but it stays if it is there |
//!
//! Shared storage stalls all brokers together, but their reports arrive one by one. The controller therefore waits
//! until the reports have stopped changing. If no replica is better than the others, nothing moves.
//!
//! A false alarm loses no records: only replicas with all committed records are elected, and the ISR stays large enough
//! to commit.

use protocol::{
    messages::broker_heartbeat::ImpairmentReport,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Monotonic, Uuid},
};

use super::{
    Controller, Outcome,
    leader_and_isr::ElectionConfigs,
    partition_change::{Election, NO_LEADER, PartitionChange},
};
use crate::{
    MetadataRecord,
    image::{PartitionImage, directory},
    impairment::{CHECKS_PER_SESSION, Condition, DETECTION_ENABLE, FAILED_CHECKS_MAX, RECOVERY_CHECKS_MAX},
};

/// Reports that keep changing delay an assessment by at most this many settling times.
const POSTPONEMENTS_MAX: u64 = 3;

/// What the heartbeats have reported.
#[derive(Clone, Debug, Default)]
pub(super) struct Impairments {
    /// By sender. No list is empty.
    reports: SortedMap<BrokerId, Vec<ImpairmentReport>>,
    /// As of the last assessment.
    unreachable: SortedMap<BrokerId, Unreachable>,
    /// The first change since the last assessment.
    changed_at: Option<Monotonic>,
    /// When to assess the reports next.
    pub(super) due: Option<Monotonic>,
}

#[derive(Clone, Copy, Debug)]
struct Unreachable {
    condition: Condition,
    /// When the broker's followers last agreed on it.
    agreed_at: Monotonic,
}

fn condition_of(report: &ImpairmentReport) -> Condition {
    if report.is_recovering { Condition::Recovering } else { Condition::Impaired }
}

impl Impairments {
    /// The condition of a broker's replica.
    pub(super) fn condition(&self, broker: BrokerId, partition: &PartitionImage) -> Condition {
        let covers = |report: &&ImpairmentReport| match partition.directory(broker) {
            // An old `metadata.version` does not record directories. A new replica stays unassigned while a deleted
            // topic of the same name is still in the stalled directory.
            None | Some(directory::MIGRATING | directory::UNASSIGNED) => true,
            Some(id) => report.directory_id.is_zero() || report.directory_id == id,
        };
        let stalls = self.stalls(broker).filter(covers).map(condition_of);
        stalls.chain(self.unreachable.get(&broker).map(|it| it.condition)).max().unwrap_or_default()
    }

    fn is_unreachable(&self, broker: BrokerId) -> bool {
        self.unreachable.get(&broker).is_some_and(|it| it.condition == Condition::Impaired)
    }

    /// Forgets the reports from and about a broker's previous process.
    pub(super) fn forget(&mut self, broker: BrokerId) {
        self.reports.remove(&broker);
        self.unreachable.remove(&broker);
    }

    fn stalls(&self, broker: BrokerId) -> impl Iterator<Item = &ImpairmentReport> {
        self.reports.get(&broker).into_iter().flatten().filter(move |report| report.broker_id == broker)
    }

    fn is_any_replica_impaired(&self, broker: BrokerId) -> bool {
        self.is_unreachable(broker) || self.stalls(broker).any(|report| !report.is_recovering)
    }
}

impl Controller {
    /// Whether a broker's followers cannot reach it, as of the last assessment.
    #[must_use]
    pub fn is_unreachable(&self, broker: BrokerId) -> bool {
        self.impairments.is_unreachable(broker)
    }

    /// Takes the reports in a registered broker's heartbeat. They replace its earlier ones.
    pub fn note_impairments(&mut self, sender: BrokerId, reports: &[ImpairmentReport], now: Monotonic) {
        // Keeping one report for each known broker and directory bounds the memory.
        let mut subjects = SortedSet::new();
        let is_valid = |report: &&ImpairmentReport| {
            self.check_epoch(report.broker_id, report.broker_epoch).is_ok_and(|broker| {
                (report.directory_id.is_zero() || broker.log_dirs.contains(&report.directory_id))
                    && subjects.insert((report.broker_id, report.directory_id))
            })
        };
        let mut reports: Vec<_> = reports.iter().filter(is_valid).cloned().collect();
        if !reports.is_empty() && !self.layers().boolean(DETECTION_ENABLE) {
            reports.clear();
        }
        if self.impairments.reports.get(&sender).map_or(&[][..], Vec::as_slice) == reports {
            return;
        }
        let settling_ms = self.settling_ms();
        let Impairments { reports: all, changed_at, due, .. } = &mut self.impairments;
        _ = if reports.is_empty() { all.remove(&sender) } else { all.insert(sender, reports) };
        let latest = changed_at.get_or_insert(now).plus_ms(POSTPONEMENTS_MAX * settling_ms);
        *due = Some(now.plus_ms(settling_ms).min(latest));
    }

    /// Counts the broker on the previous active controller's node as impaired until its first heartbeat. If a stalled
    /// disk deposed that controller, the broker can no longer send any, and its session has only just restarted.
    pub fn suspect_previous_controller(&mut self, broker_id: BrokerId, now: Monotonic) {
        if let Some(broker_epoch) = self.image().cluster.broker(broker_id).map(|broker| broker.epoch) {
            let report = ImpairmentReport { broker_id, broker_epoch, directory_id: Uuid::ZERO, is_recovering: false };
            self.note_impairments(broker_id, &[report], now);
        }
    }

    /// How long the reports must stay unchanged. Every broker sends a heartbeat within that time.
    fn settling_ms(&self) -> u64 {
        let heartbeat_ms = u64::try_from(self.layers().int("broker.heartbeat.interval.ms")).unwrap_or(0);
        self.checks_ms(CHECKS_PER_SESSION - FAILED_CHECKS_MAX).max(heartbeat_ms * 3 / 2).max(1)
    }

    /// How long a broker takes for this many checks.
    fn checks_ms(&self, checks: u32) -> u64 {
        let session_ms = u64::try_from(self.layers().int("broker.session.timeout.ms")).unwrap_or(0);
        session_ms * u64::from(checks) / u64::from(CHECKS_PER_SESSION)
    }

    /// Assesses the reports if that is due, and decides on the failover. The response lists the impaired brokers.
    ///
    /// Assessments repeat while there are reports, because a better replica may join an ISR at any time.
    pub fn assess_impairments(&mut self, now: Monotonic) -> Option<Outcome<Vec<BrokerId>>> {
        self.impairments.due.filter(|due| *due <= now)?;
        let cluster = &self.loader.image().cluster;
        // A fenced broker that returns reports again before it is unfenced.
        self.impairments.reports.retain(|sender, _| cluster.broker(*sender).is_some_and(|broker| !broker.fenced));
        self.impairments.unreachable = self.find_unreachable(now);
        self.impairments.changed_at = None;
        self.impairments.due = (!self.impairments.reports.is_empty()).then(|| now.plus_ms(self.settling_ms()));

        let brokers = self.image().cluster.brokers.keys().copied();
        let impaired: Vec<_> = brokers.filter(|id| self.impairments.is_any_replica_impaired(*id)).collect();
        let mut records = Vec::new();
        for &broker in &impaired {
            // A partition with several impaired replicas changes only once.
            let partitions = self.partitions_of(broker).filter(|(.., partition)| {
                partition.isr.iter().find(|id| self.is_impaired(**id, partition)) == Some(&broker)
            });
            for (topic, index, partition, configs) in self.with_configs(partitions) {
                let record = self.failover(partition, configs).and_then(|change| change.record(topic.id, index));
                records.extend(record.filter(|record| record.leader != NO_LEADER).map(MetadataRecord::from));
            }
        }
        Some(Outcome { atomic: false, ..Outcome::atomic(records, impaired) })
    }

    fn is_impaired(&self, broker: BrokerId, partition: &PartitionImage) -> bool {
        self.impairments.condition(broker, partition) == Condition::Impaired
    }

    fn find_unreachable(&self, now: Monotonic) -> SortedMap<BrokerId, Unreachable> {
        let mut by_subject = SortedMap::<BrokerId, SortedMap<BrokerId, Condition>>::new();
        for (&sender, reports) in &self.impairments.reports {
            let is_current = |it: &&ImpairmentReport| self.check_epoch(it.broker_id, it.broker_epoch).is_ok();
            for report in reports.iter().filter(is_current).filter(|report| report.broker_id != sender) {
                by_subject.entry(report.broker_id).or_default().insert(sender, condition_of(report));
            }
        }
        let assess = |(broker, senders): (BrokerId, SortedMap<BrokerId, Condition>)| {
            let led = self.partitions_of(broker).filter(|(.., partition)| partition.leader == Some(broker));
            let followers: SortedSet<_> = led.flat_map(|(.., it)| &it.isr).filter(|id| **id != broker).collect();
            let is_agreed = |least: &Condition| {
                senders.values().filter(|condition| *condition >= least).count() >= 2
                    && followers.iter().all(|id| senders.get(*id).is_some_and(|condition| condition >= least))
            };
            let agreed = [Condition::Impaired, Condition::Recovering].into_iter().find(is_agreed);
            // A follower that restarts forgets its report, so the others alone keep the broker from leading again. That
            // has to end, or a single broken link would keep the broker out of all ISRs.
            let held = (self.impairments.unreachable.get(&broker))
                .filter(|earlier| now < earlier.agreed_at.plus_ms(self.checks_ms(RECOVERY_CHECKS_MAX)))
                .map(|earlier| Unreachable { condition: Condition::Recovering, ..*earlier });
            Some((broker, agreed.map(|condition| Unreachable { condition, agreed_at: now }).or(held)?))
        };
        by_subject.into_iter().filter_map(assess).collect()
    }

    /// The change for a partition with impaired in-sync replicas; `None` if no other replica could do better.
    fn failover<'a>(
        &'a self,
        partition: &'a PartitionImage,
        configs: ElectionConfigs<'a>,
    ) -> Option<PartitionChange<'a>> {
        let leader = partition.leader?;
        let mut change = PartitionChange::new(self.image(), partition, configs);
        change.election = Election::Online;
        change.leaves = self.is_impaired(leader, partition).then_some(leader);
        change.isr.retain(|id| !self.is_impaired(*id, partition));
        if change.isr.is_empty() {
            // The leader has already removed its followers. Those that are eligible still have all committed records.
            let mut eligible = partition.eligible_leader_replicas.iter();
            return eligible.any(|id| change.can_lead(*id) && !self.is_impaired(*id, partition)).then_some(change);
        }
        if !change.isr.iter().any(|id| change.can_lead(*id)) {
            return None;
        }
        if !change.can_commit() {
            change.isr.clone_from(&partition.isr);
        }
        Some(change)
    }

    /// Whether a leader's proposal adds a replica that is not healthy, although the ISR could commit without it. An
    /// impaired member does not count against a recovering replica, which can replace it.
    pub(super) fn adds_needless_risk(
        &self,
        partition: &PartitionImage,
        isr: &[BrokerId],
        configs: ElectionConfigs<'_>,
    ) -> bool {
        let condition = |id: &BrokerId| self.impairments.condition(*id, partition);
        let is_new = |id: &BrokerId| !partition.isr.contains(id);
        let risk = isr.iter().filter(|id| is_new(id)).map(condition).max().unwrap_or_default();
        risk != Condition::Healthy && {
            let counts = |id: &BrokerId| condition(id) <= if is_new(id) { Condition::Healthy } else { risk };
            let isr = isr.iter().copied().filter(counts).collect();
            PartitionChange { isr, ..PartitionChange::new(self.image(), partition, configs) }.can_commit()
        }
    }
}
