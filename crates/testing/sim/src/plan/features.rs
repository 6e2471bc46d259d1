//! Swarm testing: a seed enables each feature and kind of fault independently, and usually few of them. With all of
//! them in every run, some would always suppress others, as frequent crashes suppress transactions.
//!
//! Source: Groce et al., "Swarm Testing" (ISSTA 2012).

use std::fmt;

use clap::ValueEnum;
use fastrand::Rng;
use protocol::sorted::SortedSet;

use crate::random::{chance, pick};

/// Something that a plan may or may not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    /// Two clusters that mirror a topic from each other
    Mirrors,
    /// Restores from the remote store, and new disks for all replicas
    Restores,
    /// Racks that are cut off and destroyed
    Racks,

    /// Producers and consumers of plain topics
    Producers,
    /// Classic groups and offset commits
    Groups,
    /// Transactional producers and read_committed
    Transactions,
    /// Exactly-once copies by a consumer group
    Pipelines,
    /// Share consumers
    ShareGroups,
    /// A compacted topic with tombstones
    Compaction,
    /// Time-based retention
    Retention,
    /// Changes to topics, configs and log directories
    Admin,
    /// A permission that is granted and revoked
    Acls,
    /// Balancing and draining
    Reassignments,
    /// Tiered storage
    Tiers,
    /// Produce and fetch quotas
    Quotas,
    /// Several log directories
    LogDirs,
    /// Controllers that join the quorum by themselves
    DynamicQuorum,

    /// Killed and stopped nodes
    Crashes,
    /// Power failures
    PowerCuts,
    /// Broken connections
    Disconnects,
    /// Network partitions
    NetworkPartitions,
    /// Inter-broker listeners that do not respond
    BlockedListeners,
    /// Disks that hang
    StalledDisks,
    /// Paused processes
    Pauses,
    /// Clocks that are wrong, drift and jump
    Clocks,
    /// Full disks
    FullDisks,
    /// Failed log directories
    FailedDirs,
    /// Too few file descriptors
    OpenFiles,
    /// Disks that are replaced by empty ones or by backups
    LostDisks,
    /// Replicas that lose the end of their logs
    LostEnds,
    /// Outages that leave only a replica that is not in sync, with unclean.leader.election.enable
    UncleanElections,
    /// Rolling restarts
    RollingRestarts,
    /// Controllers that are removed from the quorum
    VoterChanges,
    /// Failures of the remote store
    StoreFaults,
    /// Corrupt and deleted files, with an intact copy left
    Corruption,
    /// Batches that are corrupt in every replica
    LostBatches,
    /// Corrupt metadata logs
    CorruptMetadata,
}

use Feature::*;

impl Feature {
    pub(super) fn is_fault(self) -> bool {
        self >= Crashes
    }

    /// How many seeds enable it, among those that can.
    fn percent(self) -> u8 {
        match self {
            Mirrors | Restores => 5,
            ShareGroups | BlockedListeners => 8,
            Acls | Quotas | Retention | OpenFiles | RollingRestarts | VoterChanges | FailedDirs | LostBatches => 10,
            UncleanElections | StalledDisks => 12,
            Groups | Transactions | Pipelines | Compaction | Admin | Clocks | Pauses | FullDisks | LostEnds => 15,
            Tiers | LogDirs | DynamicQuorum | Disconnects | LostDisks | CorruptMetadata => 20,
            Corruption | NetworkPartitions | Producers => 30,
            Racks | Reassignments | Crashes | PowerCuts | StoreFaults => 50,
        }
    }

    /// Whether a cluster of this size can have it.
    #[must_use]
    pub fn fits(self, hosts: u8) -> bool {
        match self {
            Racks => hosts == 5,
            Reassignments => hosts >= 4,
            LostDisks | LostEnds | UncleanElections | CorruptMetadata => hosts >= 3,
            DynamicQuorum | NetworkPartitions | RollingRestarts | VoterChanges => hosts >= 2,
            BlockedListeners | StalledDisks => hosts >= 2,
            _ => true,
        }
    }

    /// Whether it needs several controllers, or replicas that do not all lose their disks at once.
    pub(super) fn needs_peers(self) -> bool {
        matches!(
            self,
            Racks | Reassignments | DynamicQuorum | LostDisks | UncleanElections | Corruption | CorruptMetadata
        )
    }

    fn requires(self) -> &'static [Self] {
        match self {
            Restores => &[Transactions, Tiers],
            Pipelines => &[Transactions],
            // A failed directory loses its unsynced writes.
            FailedDirs => &[LogDirs, PowerCuts],
            LostEnds | UncleanElections => &[Producers],
            VoterChanges => &[DynamicQuorum],
            StoreFaults => &[Tiers],
            LostBatches => &[Corruption],
            _ => &[],
        }
    }

    /// A restore starts a new cluster, which has no mirror. All other features combine.
    fn conflicts_with(self, other: Self) -> bool {
        (self.min(other), self.max(other)) == (Mirrors, Restores)
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// A recovery branch that needs several features and precisely timed faults. Independent draws reach each in about one
/// seed of 10,000, so a few seeds aim at one. Their other features and faults are still random.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    /// A follower returns from a backup after the tombstones that it lacks were purged.
    OutdatedFollower,
    /// A leader dies before its follower has learned that remote segments have expired.
    ExpiryDuringFailover,
    /// `milena.segments` is lost after local segments were deleted, and before the next checkpoint.
    ListLossAfterOffload,
    /// A disk fills up while recovery writes the files of a new log again.
    FullDiskAfterPowerCut,
    /// The winner of an unclean election has the records of a transaction, but not its marker.
    MarkerLostInElection,
    /// A new disk fills up while its leader resumes after the remote segments.
    FullDiskAfterDiskLoss,
    /// A repair can reach only the former leader, which still has the records that an unclean election has lost.
    RepairFromFormerLeader,
    /// An EndTxn that does not identify its transaction arrives after its connection broke.
    LateEndTxn,
}

impl Aim {
    /// With their features, and the fewest hosts.
    const ALL: [(Self, &[Feature], u8); 8] = [
        (Self::OutdatedFollower, &[Compaction, LostDisks], 3),
        (Self::ExpiryDuringFailover, &[Tiers, Retention, Crashes], 3),
        (Self::ListLossAfterOffload, &[Tiers, Producers, Corruption, Crashes], 1),
        (Self::FullDiskAfterPowerCut, &[FullDisks, PowerCuts], 1),
        (Self::MarkerLostInElection, &[UncleanElections], 3),
        (Self::FullDiskAfterDiskLoss, &[Restores, FullDisks], 2),
        (Self::RepairFromFormerLeader, &[Corruption, UncleanElections, BlockedListeners, Crashes], 3),
        (Self::LateEndTxn, &[Transactions, Disconnects], 1),
    ];

    fn excludes(self, feature: Feature) -> bool {
        match self {
            Self::FullDiskAfterDiskLoss => feature.needs_peers(),
            // Their checks expect that no transaction is lost, and they create the coordinator's topic.
            Self::MarkerLostInElection => matches!(feature, Transactions | Mirrors | Racks | Corruption),
            _ => false,
        }
    }
}

/// Limits what a seed may choose.
#[derive(Clone, Debug, Default)]
pub struct Constraints {
    pub hosts: Option<u8>,
    pub with: Vec<Feature>,
    pub without: Vec<Feature>,
    /// How long the faults last, in percent of the usual time.
    pub duration_percent: Option<u64>,
    /// Replaces `milena.min.insync.racks=2`.
    pub min_insync_racks: Option<u8>,
}

/// Constraints that no plan satisfies.
#[derive(Debug, thiserror::Error)]
#[error("no plan can have {0} together with the other options")]
pub struct ConstraintError(Feature);

/// What a seed has chosen.
#[derive(Clone, Debug)]
pub(super) struct Features {
    pub(super) hosts: u8,
    pub(super) enabled: SortedSet<Feature>,
    /// Whether only one thing goes wrong, which is what users usually meet.
    pub(super) is_single_fault: bool,
    pub(super) aim: Option<Aim>,
}

impl Features {
    pub(super) fn draw(rng: &mut Rng, constraints: &Constraints) -> Result<Self, ConstraintError> {
        let fits = |hosts: &u8| constraints.with.iter().all(|feature| feature.fits(*hosts));
        let sizes: Vec<u8> = [1, 1, 1, 1, 1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5].into_iter().filter(fits).collect();
        let hosts = constraints.hosts.or(rng.choice(sizes)).unwrap_or(1);
        let required_faults = constraints.with.iter().filter(|feature| feature.is_fault()).count();
        let is_single_fault = chance(rng, 25) && required_faults <= 1;
        let mut features = Self { hosts, enabled: SortedSet::new(), is_single_fault, aim: None };
        for &feature in &constraints.with {
            features.enable(feature, constraints).then_some(()).ok_or(ConstraintError(feature))?;
        }
        let (aim, needed, hosts_min) = pick(rng, &Aim::ALL);
        if chance(rng, 8) && constraints.with.is_empty() && !is_single_fault && hosts >= hosts_min {
            features.aim = needed.iter().all(|feature| features.enable(*feature, constraints)).then_some(aim);
        }

        let (mut faults, others): (Vec<_>, Vec<_>) = Feature::value_variants().iter().partition(|it| it.is_fault());
        for feature in others {
            if chance(rng, Self::percent(feature, &features)) {
                features.enable(feature, constraints);
            }
        }
        rng.shuffle(&mut faults);
        let is_chosen: Vec<_> = faults.iter().map(|fault| chance(rng, Self::percent(*fault, &features))).collect();
        for (&fault, is_chosen) in faults.iter().zip(is_chosen) {
            if is_chosen && !(is_single_fault && features.has_fault()) {
                features.enable(fault, constraints);
            }
        }
        if !features.has_fault() {
            features.enable_one(&faults, constraints);
        }

        // Tiers and corruption need records to work on.
        let mut writers = vec![Producers, Transactions, ShareGroups, Retention];
        writers.extend([Compaction, Groups].into_iter().filter(|_| !features.has(Tiers)));
        if !features.has(Mirrors) && !writers.iter().any(|writer| features.has(*writer)) {
            writers.insert(0, pick(rng, &[Producers, Producers, writers[writers.len() - 1], Transactions]));
            features.enable_one(&writers, constraints);
        }
        Ok(features)
    }

    /// The same for a cluster of another size.
    pub(super) fn for_hosts(&self, hosts: u8) -> Self {
        let enabled = self.enabled.iter().copied().filter(|feature| feature.fits(hosts)).collect();
        Self { hosts, enabled, aim: None, ..*self }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.enabled.contains(&feature)
    }

    fn has_fault(&self) -> bool {
        self.enabled.iter().any(|feature| feature.is_fault())
    }

    /// Store faults are common wherever there is a store, but should not be the usual reason for having one.
    fn percent(feature: Feature, chosen: &Self) -> u8 {
        if feature == StoreFaults && !chosen.has(Tiers) { 0 } else { feature.percent() }
    }

    /// Enables a feature with its requirements. Returns whether that is possible.
    fn enable(&mut self, feature: Feature, constraints: &Constraints) -> bool {
        let added = || feature.requires().iter().copied().chain([feature]);
        let is_possible = added().all(|new| {
            new.fits(self.hosts)
                && !self.aim.is_some_and(|aim| aim.excludes(new))
                && !constraints.without.contains(&new)
                && !self.enabled.iter().any(|old| old.conflicts_with(new))
        });
        self.enabled.extend(added().filter(|_| is_possible));
        is_possible
    }

    fn enable_one(&mut self, candidates: &[Feature], constraints: &Constraints) {
        _ = candidates.iter().any(|feature| self.enable(*feature, constraints));
    }
}
