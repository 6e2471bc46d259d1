//! The faults of a plan that has an [`Aim`].

use std::ops::Range;

use metadata::impairment::DETECTION_ENABLE;

use super::{
    super::{Death, FaultKind, Harm, PartitionName, RESTART, Target, Workload, features::Aim},
    EXPIRING, Generator, KEYED, UNCLEAN_REPAIRED, UNCLEAN_TRANSACTIONS,
};

impl Generator<'_> {
    pub(super) fn add_aimed_faults(&mut self, aim: Aim) {
        // The last third leaves the clients time to write, and the nodes to compact, upload and expire.
        let at_ms = self.rng.u64(self.duration_ms * 2 / 3..=self.duration_ms);
        match aim {
            Aim::OutdatedFollower => {
                let Some(partition) = self.partition(|_, topic| topic.name == KEYED) else { return };
                let host = Some(Target::Follower(partition));
                let early_ms = self.rng.u64(self.duration_ms / 20..=self.duration_ms / 5);
                self.push(early_ms, FaultKind::BackUp, None);
                self.push(at_ms, FaultKind::LoseDisk, host.clone()).after = Some(RESTART.to_owned());
                self.add_outage(at_ms, host);
            }
            Aim::ExpiryDuringFailover => {
                let Some(partition) = self.partition(|_, topic| topic.name == EXPIRING) else { return };
                let kill = FaultKind::Crash { how: Death::Kill, after_writes: None };
                for at_ms in [at_ms / 2, at_ms] {
                    let fault = self.push(at_ms, kill.clone(), Some(Target::Leader(partition.clone())));
                    (fault.after, fault.for_ms) = (Some("tiers.announces-deletion".to_owned()), 500);
                }
                // The new leader catches up within a fraction of a second.
                self.cluster.workloads.push(Workload::Verify { pace_ms: 30 });
            }
            Aim::ListLossAfterOffload => {
                let Some(partition) = self.partition(|_, topic| topic.ledger && topic.is_tiered()) else { return };
                let host = Some(Target::Leader(partition.clone()));
                let harm = FaultKind::Corrupt { partition, harm: Harm::SegmentList, offset: None };
                let kill = FaultKind::Crash { how: Death::Kill, after_writes: None };
                let at_ms = at_ms / 2;
                self.push(at_ms, harm, host.clone()).after = Some(RESTART.to_owned());
                self.push(at_ms, kill, host).after = Some("retention.deletes-segments".to_owned());
            }
            Aim::FullDiskAfterPowerCut => {
                // Until the first checkpoint, the directory of a new log is not synced.
                let host = Some(Target::Node(self.node_id()));
                for at_ms in (200..1_400).step_by(150) {
                    self.add_quota_after(RESTART, at_ms, host.clone(), 0..100);
                    self.push(at_ms, FaultKind::Crash { how: Death::PowerCut, after_writes: None }, host.clone());
                }
            }
            Aim::MarkerLostInElection => {
                let topic = self.add_topic(UNCLEAN_TRANSACTIONS, 1, true, &[]);
                self.cluster.workloads.push(Workload::Transact { topic: topic.clone(), version: 2, pace_ms: 20 });
                // The coordinator remembers only the last transaction of each producer.
                self.add_unclean_election(PartitionName { topic, index: 0 }, 500, 40);
            }
            Aim::FullDiskAfterDiskLoss => {
                self.push(self.duration_ms / 4, FaultKind::ReplaceReplicas, None);
                // The new leaders wait until the sessions of the old ones expire, and retry whenever there is room.
                for at_ms in (self.duration_ms / 2..self.duration_ms).step_by(150) {
                    // The last of about 55 writes aborts an open transaction.
                    let writes = if self.rng.bool() { 0..64 } else { 52..58 };
                    self.add_quota_after("tiers.leader-skips-remote-records", at_ms, None, writes);
                }
            }
            Aim::RepairFromFormerLeader => self.add_repair_from_former_leader(),
            Aim::LateEndTxn => {
                self.cluster.latency_us = 5_000;
                for workload in &mut self.cluster.workloads {
                    if let Workload::Transact { version, pace_ms, .. } = workload {
                        (*version, *pace_ms) = (1, (*pace_ms).min(50));
                    }
                }
                // Each breaks a random connection, and few have that request in flight.
                for step in 0..40 {
                    self.push(at_ms * step / 40, FaultKind::Disconnect, None);
                }
            }
        }
    }

    fn add_repair_from_former_leader(&mut self) {
        // A failover or an earlier fault would replace the first leader too soon.
        let configs = [(DETECTION_ENABLE, "false"), ("replica.lag.time.max.ms", "4000")];
        self.cluster.configs.extend(configs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        self.cluster.faults.retain(|fault| fault.at_ms > 14_000);
        let topic = self.add_topic(UNCLEAN_REPAIRED, 1, true, &[("internal.segment.bytes", "800")]);
        let replicas = &self.cluster.topic(&topic).expect("it was just added").replicas[0];
        let [former, leader, follower] = [0, 1, 2].map(|at| Some(Target::Node(replicas[at])));
        self.cluster.workloads.push(Workload::Update { topic: topic.clone(), pace_ms: 300 });
        // The first leader drops its followers from the ISR, and commits records alone.
        self.push(0, FaultKind::BlockListener, former.clone()).for_ms = 13_000;
        self.push(6_000, FaultKind::Crash { how: Death::Kill, after_writes: None }, former).for_ms = 8_000;
        // When it returns, it cannot reach the new leader to truncate them.
        self.push(13_500, FaultKind::BlockListener, leader).for_ms = 7_500;
        let partition = PartitionName { topic, index: 0 };
        self.push(14_000, FaultKind::Corrupt { partition, harm: Harm::Length, offset: Some(0) }, follower);
    }

    fn add_quota_after(&mut self, mark: &str, at_ms: u64, host: Option<Target>, writes: Range<u64>) {
        let (after_writes, for_ms) = (self.rng.u64(writes), self.rng.u64(50..150));
        let fault = self.push(at_ms, FaultKind::ExceedQuota { after_writes }, host);
        (fault.after, fault.for_ms) = (Some(mark.to_owned()), for_ms);
    }
}
