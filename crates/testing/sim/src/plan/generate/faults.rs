//! The faults of a generated plan.
//!
//! They come as *incidents*: a fault with whatever it needs, such as the crash during which a disk is lost. The parts
//! are separate entries of the plan, so that shrinking can remove each.

use super::{
    super::{
        Death, Fault, FaultKind,
        Feature::{self, *},
        Harm, PartitionName, RESTART, StoreFault, Target, Topic,
    },
    Generator,
    configs::SHORT_SESSION_MS,
};
use crate::{checks::failover::failover_ms, mirrors::COMMAND};

/// From less than anybody notices to longer than a shortened broker session.
const DURATIONS_MS: [u64; 4] = [20, 1_000, 4_000, 8_000];

/// Brokers reject records that seem to be more than an hour ahead of them.
const CLOCK_OFFSETS_MS: [i64; 4] = [-3_000_000, -700, 0, 3_600_000];

/// A running node verifies only batches that are older than this.
const CORRUPTIBLE_AFTER_MS: u64 = 2_500;

const HARMS: [Harm; 17] = {
    use Harm::*;
    [
        Payload,
        Payload,
        BaseOffset,
        Length,
        LeaderEpoch,
        Zeros,
        Zeros,
        BadSectors,
        TruncateSegment,
        DeleteSegment,
        DeleteSegmentFiles,
        Index,
        Index,
        EpochCheckpoint,
        SegmentList,
        DeleteDirectory,
        RestoreBackup,
    ]
};

/// The marks after which a fault is worth trying, and the feature that leads to each.
const TRIGGERS: [(&str, Option<Feature>); 17] = [
    ("replication.", None),
    ("controller.", None),
    ("quorum.", None),
    ("recovery.", Some(PowerCuts)),
    ("coordinator.", Some(Transactions)),
    ("coordinator.", Some(Groups)),
    ("coordinator.", Some(ShareGroups)),
    ("compaction.", Some(Compaction)),
    ("retention.", Some(Tiers)),
    ("retention.", Some(Retention)),
    ("tiers.", Some(Tiers)),
    ("transaction.", Some(Transactions)),
    ("space.", Some(FullDisks)),
    ("dirs.", Some(LogDirs)),
    ("lost-end.", Some(LostEnds)),
    ("repair.", Some(Corruption)),
    ("mirror.", Some(Mirrors)),
];

impl Generator<'_> {
    /// Returns the features that they belong to.
    pub(super) fn add_faults(&mut self) -> Vec<Feature> {
        let mut sources: Vec<_> = self.features.enabled.iter().copied().filter(|feature| feature.is_fault()).collect();
        if self.features.is_single_fault {
            // The others are only what it requires.
            sources.drain(..sources.len().saturating_sub(1));
        }
        let intensity = self.pick(&[2, 4, 8]) * if self.has(Mirrors) { 2 } else { 1 };
        sources.retain(|&source| {
            let count = self.cluster.faults.len();
            let most = match source {
                _ if self.features.is_single_fault => 1,
                RollingRestarts => 1,
                UncleanElections | BlockedListeners | StalledDisks => 2,
                Corruption => 6 * intensity,
                _ => intensity,
            };
            for _ in 0..self.rng.usize(1..=most) {
                let at_ms =
                    self.time_ms(if matches!(source, Corruption | LostBatches) { CORRUPTIBLE_AFTER_MS } else { 0 });
                self.add_incident(source, at_ms);
            }
            self.cluster.faults.len() > count
        });
        self.add_disasters(intensity);
        if let Some(aim) = self.features.aim {
            self.add_aimed_faults(aim);
        }
        self.cluster.faults.retain(|fault| fault.at_ms <= self.duration_ms);
        self.cluster.faults.sort_by_key(|fault| fault.at_ms);
        sources
    }

    /// Often shortly after another fault, while the cluster recovers from that one.
    fn time_ms(&mut self, earliest_ms: u64) -> u64 {
        let earliest_ms = earliest_ms.min(self.duration_ms / 2);
        let earlier = self.cluster.faults.iter().map(|fault| fault.at_ms + fault.for_ms * u64::from(self.rng.bool()));
        let earlier: Vec<_> = earlier.filter(|at_ms| (earliest_ms..self.duration_ms).contains(at_ms)).collect();
        match self.rng.choice(earlier).filter(|_| self.chance(40)) {
            Some(at_ms) => (at_ms + self.up_to(&[10, 100, 1_000])).min(self.duration_ms),
            None => self.rng.u64(earliest_ms..=self.duration_ms),
        }
    }

    pub(super) fn up_to(&mut self, limits: &[u64]) -> u64 {
        let limit = self.pick(limits);
        self.rng.u64(1..=limit)
    }

    pub(super) fn push(&mut self, at_ms: u64, kind: FaultKind, host: Option<Target>) -> &mut Fault {
        self.cluster.faults.push(Fault { at_ms, after: None, delay_ms: 0, kind, host, for_ms: 0 });
        self.cluster.faults.last_mut().expect("it was just added")
    }

    /// Adds a fault on one host that lasts a while. Some wait for a mark, because faults on a timer mostly hit idle
    /// nodes.
    fn push_lasting(&mut self, at_ms: u64, kind: FaultKind, for_ms: u64) {
        let (trigger, host) = (self.trigger(), self.target());
        let delay_ms = if trigger.is_some() && self.rng.bool() { self.up_to(&[5, 50, 300]) } else { 0 };
        let fault = self.push(at_ms, kind, trigger.is_none().then_some(host));
        (fault.after, fault.delay_ms, fault.for_ms) = (trigger.map(str::to_owned), delay_ms, for_ms);
    }

    fn trigger(&mut self) -> Option<&'static str> {
        if self.features.is_single_fault || self.chance(75) {
            return None;
        }
        if self.has(Mirrors) && self.chance(70) {
            return Some(COMMAND);
        }
        let is_likely = |feature: &Option<Feature>| feature.map_or(self.hosts() > 1, |feature| self.has(feature));
        let triggers: Vec<_> = TRIGGERS.iter().filter(|(_, feature)| is_likely(feature)).collect();
        self.rng.choice(triggers).map(|(prefix, _)| *prefix)
    }

    pub(super) fn partition(&mut self, is_wanted: impl Fn(&Self, &Topic) -> bool) -> Option<PartitionName> {
        let topics: Vec<_> = self.cluster.topics.iter().filter(|topic| is_wanted(self, topic)).collect();
        let topic = self.rng.choice(topics)?;
        Some(PartitionName { topic: topic.name.clone(), index: self.rng.usize(..topic.replicas.len()) })
    }

    pub(super) fn target(&mut self) -> Target {
        let partition = self.partition(|_, _| true);
        self.target_near(partition)
    }

    fn target_near(&mut self, partition: Option<PartitionName>) -> Target {
        match (self.rng.u8(..6), partition) {
            _ if self.hosts() == 1 => Target::Node(1),
            (0, _) => Target::Controller,
            (1 | 2, Some(partition)) => Target::Leader(partition),
            (3, Some(partition)) => Target::Follower(partition),
            _ => Target::Node(self.node_id()),
        }
    }

    fn add_incident(&mut self, source: Feature, at_ms: u64) {
        let for_ms = self.up_to(&DURATIONS_MS);
        match source {
            Crashes => {
                let how = self.pick(&[Death::Kill, Death::Kill, Death::Kill, Death::Stop]);
                self.add_crash(at_ms, how);
            }
            PowerCuts => self.add_crash(at_ms, Death::PowerCut),
            Disconnects => {
                for _ in 0..if self.features.is_single_fault { 1 } else { 3 } {
                    let at_ms = self.time_ms(0);
                    self.push_lasting(at_ms, FaultKind::Disconnect, 0);
                }
            }
            NetworkPartitions => {
                let (one_way, id) = (self.rng.bool(), self.node_id());
                if self.chance(60) {
                    return self.push_lasting(at_ms, FaultKind::Isolate { from: None, one_way }, for_ms);
                }
                let from = Some((id + self.rng.i32(0..self.hosts() as i32 - 1)) % self.hosts() as i32 + 1);
                self.push(at_ms, FaultKind::Isolate { from, one_way }, Some(Target::Node(id))).for_ms = for_ms;
            }
            BlockedListeners => self.add_impairment(at_ms, FaultKind::BlockListener, for_ms),
            StalledDisks => {
                let dir = (self.has(LogDirs) && self.chance(70)).then(|| self.rng.usize(..2));
                self.add_impairment(at_ms, FaultKind::StallDisk { dir }, for_ms);
            }
            Pauses => self.push_lasting(at_ms, FaultKind::Pause, for_ms),
            Clocks => {
                let offset_ms = self.pick(&CLOCK_OFFSETS_MS);
                self.push_lasting(at_ms, FaultKind::SetClock { offset_ms }, 0);
            }
            FullDisks if self.chance(30) => {
                let after_writes = self.up_to(&[4, 20]) - 1;
                self.push_lasting(at_ms, FaultKind::ExceedQuota { after_writes }, for_ms);
            }
            FullDisks => {
                let kind = FaultKind::FillDisk { free_bytes: self.pick(&[0, 1_000, 20_000]) };
                match self.chance(40) {
                    true => self.push(at_ms, kind, None).for_ms = for_ms,
                    false => self.push_lasting(at_ms, kind, for_ms),
                }
            }
            FailedDirs if self.chance(20) => {
                let host = Some(self.target());
                self.push(at_ms, FaultKind::FailDir, host.clone()).after = Some(RESTART.to_owned());
                self.add_outage(at_ms, host);
            }
            FailedDirs => self.push_lasting(at_ms, FaultKind::FailDir, 0),
            OpenFiles => {
                let left = self.pick(&[0, 0, 6, 12]);
                self.push_lasting(at_ms, FaultKind::ExhaustFiles { left }, for_ms);
            }
            LostDisks if self.has(PowerCuts) && !self.is_calm_planned() && self.chance(20) => {
                let host = Some(self.target());
                self.add_backup(at_ms, FaultKind::BackUp, 50);
                self.push(at_ms, FaultKind::ReplaceDisk, host);
            }
            LostDisks => {
                self.add_backup(at_ms, FaultKind::BackUp, 40);
                self.add_while_down(at_ms, FaultKind::LoseDisk, None);
            }
            LostEnds => {
                self.add_backup(at_ms, FaultKind::BackUp, 70);
                let partition = self.partition(|_, topic| !topic.ledger).filter(|_| self.chance(50));
                let Some(leader) = partition.map(Target::Leader) else {
                    return self.add_while_down(at_ms, FaultKind::LoseLogEnds, None);
                };
                // After a clean stop of all nodes, the controller has no reason to doubt any replica.
                self.push(at_ms, FaultKind::LoseLogEnds, Some(leader)).after = Some(RESTART.to_owned());
                self.push(at_ms, FaultKind::Crash { how: Death::Stop, after_writes: None }, None).for_ms = 1;
            }
            UncleanElections => {
                if let Some(partition) = self.partition(|_, topic| topic.allows_unclean_elections()) {
                    let lag_ms = self.up_to(&[300, 1_000]);
                    self.add_unclean_election(partition, at_ms, lag_ms);
                }
            }
            RollingRestarts => _ = self.push(at_ms, FaultKind::RollingRestart, None),
            VoterChanges => self.push_lasting(at_ms, FaultKind::RemoveVoter, 0),
            StoreFaults => self.add_store_fault(at_ms, for_ms),
            Corruption => self.add_corruption(at_ms),
            LostBatches => {
                if let Some(partition) = self.partition(Self::is_expendable) {
                    self.push(at_ms, FaultKind::DestroyBatch { partition, offset: None }, None);
                }
            }
            CorruptMetadata => match self.rng.u8(..4) {
                0 => self.push_lasting(at_ms, FaultKind::DeleteMetadataSegment, 0),
                1 => self.push_lasting(at_ms, FaultKind::CorruptOtherVoters, 5_000),
                _ => self.add_while_down(at_ms, FaultKind::CorruptMetadata, None),
            },
            other => unreachable!("{other} is not a fault"),
        }
    }

    /// Most last long enough to show whether writes resume in the meantime.
    fn add_impairment(&mut self, at_ms: u64, kind: FaultKind, short_ms: u64) {
        let for_ms = if self.chance(70) { failover_ms(SHORT_SESSION_MS) + 500 } else { short_ms };
        match self.chance(15) {
            true => self.push(at_ms, kind, None).for_ms = for_ms,
            false => self.push_lasting(at_ms, kind, for_ms),
        }
    }

    /// The follower stops and leaves the ISR. Before it is back, the leader fails for longer than a session.
    pub(super) fn add_unclean_election(&mut self, partition: PartitionName, at_ms: u64, lag_ms: u64) {
        let stop = FaultKind::Crash { how: Death::Stop, after_writes: None };
        self.push(at_ms.saturating_sub(lag_ms), stop, Some(Target::Follower(partition.clone()))).for_ms = lag_ms;
        let failure = match self.rng.u8(..4) {
            0 => FaultKind::Pause,
            1 => FaultKind::Isolate { from: None, one_way: false },
            _ => FaultKind::Crash { how: Death::Kill, after_writes: None },
        };
        self.push(at_ms, failure, Some(Target::Leader(partition))).for_ms = self.rng.u64(3_000..8_000);
    }

    /// Waiting for a healthy cluster takes long, so a plan does it at most once or twice.
    fn is_calm_planned(&self) -> bool {
        self.cluster.has_fault(|kind| matches!(kind, FaultKind::ReplaceDisk | FaultKind::RollingRestart))
    }

    fn downtime_ms(&mut self) -> u64 {
        let longest_ms = if self.hosts() == 1 && !self.has(Mirrors) { 500 } else { 5_000 };
        self.up_to(&[1, 100, 100, longest_ms])
    }

    fn add_crash(&mut self, at_ms: u64, how: Death) {
        let after_writes = self.rng.bool().then(|| self.up_to(&[2, 8, 40]) - 1);
        let (kind, for_ms) = (FaultKind::Crash { how, after_writes }, self.downtime_ms());
        if self.hosts() > 1 && self.chance(20) {
            self.push(at_ms, kind, None).for_ms = for_ms;
        } else {
            self.push_lasting(at_ms, kind, for_ms);
        }
        if !self.features.is_single_fault && self.chance(20) {
            let kind = FaultKind::Crash { how: how.max(Death::Kill), after_writes: Some(self.up_to(&[4, 20]) - 1) };
            self.push(at_ms, kind, None).after = Some(RESTART.to_owned());
        }
    }

    /// Takes one host down, or all.
    pub(super) fn add_outage(&mut self, at_ms: u64, host: Option<Target>) {
        let deaths = [Death::Stop, Death::Kill, Death::PowerCut];
        let how = self.pick(&deaths[..if self.has(PowerCuts) { 3 } else { 2 }]);
        let is_in_turn = host.is_none() && how == Death::Stop && self.rng.bool();
        let (kind, for_ms) = match is_in_turn {
            true => (FaultKind::StopInTurn, 0),
            false => (FaultKind::Crash { how, after_writes: None }, self.downtime_ms()),
        };
        self.push(at_ms, kind, host).for_ms = for_ms;
    }

    /// Adds an outage, and a fault on some of the hosts before they start again.
    fn add_while_down(&mut self, at_ms: u64, kind: FaultKind, near: Option<PartitionName>) {
        let near = near.or_else(|| self.partition(|_, _| true));
        let is_total = self.hosts() > 1 && self.rng.bool();
        let hosts = match is_total && self.rng.bool() {
            true => (1..=self.features.hosts.into()).map(Target::Node).collect(),
            false => vec![self.target_near(near)],
        };
        for host in &hosts {
            self.push(at_ms, kind.clone(), Some(host.clone())).after = Some(RESTART.to_owned());
        }
        self.add_outage(at_ms, (!is_total).then(|| hosts[0].clone()));
    }

    fn add_backup(&mut self, before_ms: u64, kind: FaultKind, percent: u8) {
        if self.chance(percent) {
            let at_ms = self.rng.u64(..=before_ms);
            self.push(at_ms, kind, None);
        }
    }

    fn add_store_fault(&mut self, at_ms: u64, for_ms: u64) {
        use StoreFault::*;
        let troubles =
            [Flaky, Unavailable, UnavailablePartitions, Full, Unmounted, PowerCut, CrashDuringUpload, CorruptUpload];
        // After a restore, or once all replicas have lost their ends, a corrupt upload would be the only copy.
        let trouble = self.pick(&troubles[..troubles.len() - usize::from(self.has_any(&[Restores, LostEnds]))]);
        let host = matches!(trouble, Unmounted | CrashDuringUpload).then(|| self.target());
        self.push(at_ms, FaultKind::Store { trouble }, host).for_ms = for_ms;
    }

    fn add_corruption(&mut self, at_ms: u64) {
        let Some(partition) = self.partition(|_, topic| topic.ledger) else { return };
        let corrupt = |harm| FaultKind::Corrupt { partition: partition.clone(), harm, offset: None };
        let may_crash = self.has_any(&[Crashes, PowerCuts]) || self.features.is_single_fault;
        let harm = match self.hosts() == 1 && !self.has(Tiers) {
            // Its records have no other copy.
            true => self.pick(&[Harm::Index, Harm::EpochCheckpoint, Harm::SegmentList]),
            false => self.pick(&HARMS[..HARMS.len() - usize::from(!may_crash)]),
        };
        if matches!(harm, Harm::RestoreBackup | Harm::SegmentList) {
            self.add_backup(
                at_ms,
                FaultKind::BackUpReplica { partition: partition.clone() },
                if harm == Harm::RestoreBackup { 100 } else { 30 },
            );
        }
        if harm == Harm::RestoreBackup || may_crash && self.chance(15) {
            self.add_while_down(at_ms, corrupt(harm), Some(partition.clone()));
        } else if self.rng.bool() {
            self.push(at_ms, corrupt(harm), None);
        } else {
            self.push_lasting(at_ms, corrupt(harm), 0);
        }
    }

    /// The faults that mirrors, racks and restores are there for.
    fn add_disasters(&mut self, intensity: usize) {
        if self.has(Mirrors) {
            for _ in 0..self.rng.usize(..=intensity / 4) {
                let (at_ms, for_ms) = (self.time_ms(0), self.up_to(&[1_000, 5_000, 20_000]));
                self.push(at_ms, FaultKind::CutMirror, None).for_ms = for_ms;
            }
        }
        if self.has(Restores) {
            for _ in 0..self.rng.u8(1..=3) {
                let keeps_first = self.has_one_controller() && self.chance(70);
                let at_ms = self.time_ms(self.duration_ms / 4);
                self.push(at_ms, if keeps_first { FaultKind::ReplaceReplicas } else { FaultKind::Restore }, None);
            }
        }
        if self.has(Racks) {
            let (at_ms, for_ms) =
                (self.rng.u64(..self.duration_ms / 3 + 1), self.rng.u64(..self.duration_ms * 2 / 3 + 1));
            let [cut, destroyed] = [(); 2].map(|()| Some(Target::Rack(self.pick(&[0, 0, 1, 1, 2]))));
            self.push(at_ms, FaultKind::Isolate { from: None, one_way: false }, cut).for_ms = for_ms + 1;
            // Just before the cut ends, the ISRs are at their smallest.
            let down_ms = self.up_to(&[5_000]);
            self.push(at_ms + for_ms, FaultKind::Destroy, destroyed).for_ms = down_ms;
        }
    }
}
