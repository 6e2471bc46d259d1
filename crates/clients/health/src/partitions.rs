//! The state of partitions, and why some of their replicas are missing.

use std::ops::Range;

use client::cluster::{Partition, Topic};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

pub use super::render::states::summary;
use super::{Brokers, DiskTrouble, MinIsr, TopicSettings, replica_lag::Lag};

/// The state of a partition, from good to bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Good,
    /// It is being moved to other brokers, and all its old replicas are in sync.
    Moving,
    /// Replicas are missing, and enough are left.
    UnderReplicated,
    /// Replicas are missing, and one more failure can stop writes.
    AtMinIsr,
    /// Too few replicas or racks are left: producers with acks=all are refused.
    UnderMinIsr,
    /// It has no leader: it can be neither written nor read.
    Offline,
}

impl State {
    /// The state in JSON.
    pub fn key(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Moving => "moving",
            Self::UnderReplicated => "under_replicated",
            Self::AtMinIsr => "at_min_isr",
            Self::UnderMinIsr => "under_min_isr",
            Self::Offline => "offline",
        }
    }
}

/// Why a replica is missing, the most severe reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    Down,
    Unreachable,
    /// Its broker reports a stalled log directory, which may make it seem down or unreachable.
    DiskStalled,
    DiskFailed,
    /// Its disk is full or has failed, and the broker has not told us which.
    DiskUnusable,
    /// The broker cannot open its log.
    LogOffline,
    /// It is in a log directory that its broker no longer has, and there is no leader to copy it from.
    LogMissing,
    DiskFull,
    /// It lost the end of its log, and is withdrawing from the partition so that it is not elected.
    Withdrawing,
    /// It lost committed records from the end of its log, and no available replica has them.
    LostEnd,
    /// Its broker can make no new connection to the leader.
    CutOff,
    /// The configs of its topic name it as throttled, and a broker has a limit.
    Throttled,
    Behind,
    /// It is not in sync, and has no leader to copy from.
    Stuck,
    /// It has all records, and is in sync once its leader hears that.
    CaughtUp,
}

impl Why {
    /// Why the metadata call a replica offline, by the log directories of its broker. Milena also reports a replica as
    /// lost while its disk is full, and for a moment after that.
    fn of_offline(id: BrokerId, brokers: &Brokers) -> Self {
        match brokers.dirs(id) {
            [] => Self::DiskUnusable,
            dirs if dirs.iter().any(|dir| dir.error.is_some()) => Self::DiskFailed,
            _ if brokers.may_lack_room(id) => Self::DiskFull,
            _ => Self::Behind,
        }
    }

    /// The reason in JSON.
    pub fn key(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Unreachable => "unreachable",
            Self::DiskStalled => "disk_stalled",
            Self::DiskFailed => "disk_failed",
            Self::DiskUnusable => "disk_unusable",
            Self::LogOffline => "log_offline",
            Self::LogMissing => "log_missing",
            Self::DiskFull => "disk_full",
            Self::Withdrawing | Self::LostEnd => "lost_end",
            Self::CutOff => "cut_off",
            Self::Throttled => "throttled",
            Self::Behind | Self::Stuck => "behind",
            Self::CaughtUp => "caught_up",
        }
    }
}

/// The state of a partition, and its missing replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    pub state: State,
    /// The number of replicas, without those that the partition is being moved to.
    pub replicas: usize,
    /// The missing replicas.
    pub missing: SortedMap<BrokerId, Why>,
    /// Replicas in sync that delay producers with acks=all.
    pub slow: SortedMap<BrokerId, Why>,
    /// What the missing and the slow replicas lack, as far as this is known.
    pub lags: SortedMap<BrokerId, Lag>,
    /// Brokers that are down and may have records that the others lack, while the partition has no leader.
    pub awaited: Vec<BrokerId>,
    /// Committed offsets that no available replica has, while the partition has no leader.
    pub lost_offsets: Option<Range<i64>>,
}

impl Health {
    /// The state of a partition that needs `min_isr` in sync.
    pub fn of(topic: &str, partition: &Partition, min_isr: MinIsr, brokers: &Brokers) -> Self {
        let new = brokers.moves_to(topic, partition.index);
        let offline = brokers.offline_logs(topic, partition.index);
        // The controller may not have noticed yet that the leader is silent, and does not know of offline logs.
        let leader = partition.leader.filter(|id| !brokers.unreachable.contains(id) && !offline.contains(id));
        let why = |id: &BrokerId| match () {
            () if !brokers.up.contains(id) => Some(Why::Down),
            () if partition.offline.contains(id) && brokers.unreachable.contains(id) => Some(Why::Unreachable),
            () if partition.offline.contains(id) => Some(match Why::of_offline(*id, brokers) {
                Why::Behind if leader.is_none() => Why::LogMissing,
                why => why,
            }),
            () if offline.contains(id) => Some(match brokers.why_closed(*id, topic, partition.index) {
                DiskTrouble::Full => Why::DiskFull,
                DiskTrouble::Stalled => Why::DiskStalled,
                DiskTrouble::Failed | DiskTrouble::ClosedLog => Why::LogOffline,
            }),
            () if partition.isr.contains(id) && partition.leader != Some(*id) => None,
            () if brokers.unreachable.contains(id) => Some(Why::Unreachable),
            () if partition.isr.contains(id) => None,
            () if leader.is_none() => Some(Why::Stuck),
            () => Some(Why::Behind),
        };
        // A withdrawal looks like a log that cannot be opened, and for a moment like one whose directory is gone.
        let why = |id: &BrokerId| match why(id)? {
            Why::LogOffline | Why::LogMissing if brokers.statuses.has_lost_end(*id, topic, partition.index) => {
                Some(Why::Withdrawing)
            }
            why => Some(why),
        };
        let missing: SortedMap<_, _> = partition.replicas.iter().filter_map(|id| Some((*id, why(id)?))).collect();
        let (in_sync, all) =
            (partition.isr.iter().filter(|id| !offline.contains(id)).count(), partition.replicas.len());
        // A move to a replica that is offline never ends.
        let is_stuck = missing.values().any(|why| matches!(why, Why::DiskFailed | Why::DiskUnusable | Why::LogOffline));
        let replicas = partition.replicas.iter().filter(|id| !new.contains(id)).count();
        let least = min_isr.replicas.min(replicas);
        let racks = || brokers.racks_of(topic, partition);
        let is_in_sync = |id| partition.isr.contains(&id) && !offline.contains(&id);
        let state = match () {
            () if leader.is_none() => State::Offline,
            () if in_sync == all => State::Good,
            () if !racks().satisfy(min_isr.racks, is_in_sync) => State::UnderMinIsr,
            () if in_sync >= replicas && is_stuck => State::UnderReplicated,
            () if in_sync >= replicas => State::Moving,
            () if in_sync < least => State::UnderMinIsr,
            () if in_sync == least || !racks().tolerate_a_failure(min_isr.racks, &partition.isr) => State::AtMinIsr,
            () => State::UnderReplicated,
        };
        Self {
            state,
            replicas,
            missing,
            slow: SortedMap::new(),
            lags: SortedMap::new(),
            awaited: Vec::new(),
            lost_offsets: None,
        }
    }

    /// Whether all missing replicas have all records, and nothing is known to keep them out of sync.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.missing.values().all(|why| *why == Why::CaughtUp)
    }

    /// Whether the cluster has given up a broker with a replica.
    pub fn has_broker_down(&self) -> bool {
        self.missing.values().any(|why| *why == Why::Down)
    }

    /// Whether a replica that works could lead after an unclean election. A withdrawal may yet lead to a clean one.
    pub fn has_unclean_candidate(&self) -> bool {
        self.missing.values().any(|why| matches!(why, Why::Stuck | Why::LostEnd))
            && self.missing.values().all(|why| *why != Why::Withdrawing)
    }
}

/// A partition with a problem.
#[derive(Clone, Debug)]
pub struct UnhealthyPartition {
    pub partition: TopicPartition,
    pub leader: Option<BrokerId>,
    pub health: Health,
}

/// The partitions with a problem, the worst first. `settings` has those of the topics that lack replicas.
pub(crate) fn unhealthy(
    topics: &[Topic],
    settings: &SortedMap<String, TopicSettings>,
    brokers: &Brokers,
) -> Vec<UnhealthyPartition> {
    let mut all = Vec::new();
    for topic in topics {
        let min_isr = settings.get(&topic.name).map_or(MinIsr::of(1), TopicSettings::minimum);
        for partition in &topic.partitions {
            let health = Health::of(&topic.name, partition, min_isr, brokers);
            if health.state != State::Good {
                let place = TopicPartition::new(topic.name.as_str(), partition.index);
                all.push(UnhealthyPartition { partition: place, leader: partition.leader, health });
            }
        }
    }
    all.sort_by_key(|one| std::cmp::Reverse(one.health.state));
    all
}

/// Groups the partitions of each topic that have the same problem, in the order of `unhealthy`. Adds up what their
/// replicas lack.
pub fn alike(unhealthy: &[UnhealthyPartition]) -> Vec<(&str, Health, Vec<i32>)> {
    let mut groups = Vec::<(&str, Health, Vec<i32>)>::new();
    for UnhealthyPartition { partition: TopicPartition { topic, partition }, health, .. } in unhealthy {
        let is_alike = |other: &Health| {
            (other.state, &other.missing, &other.awaited) == (health.state, &health.missing, &health.awaited)
        };
        // The partitions of a topic that are in the same state follow each other.
        let mut of_topic = groups.iter_mut().rev().take_while(|(name, ..)| name == topic);
        match of_topic.find(|(_, other, _)| is_alike(other)) {
            Some((_, sum, partitions)) => {
                partitions.push(*partition);
                health.lags.iter().for_each(|(id, lag)| sum.lags.entry(*id).or_default().add(lag));
            }
            None => groups.push((topic, health.clone(), vec![*partition])),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use client::admin::LogDir;
    use protocol::{ErrorCode, types::LeaderEpoch};

    use super::*;

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn health(
        leader: Option<i32>,
        isr: &[i32],
        offline: &[i32],
        fenced: &[i32],
        unreachable: &[i32],
    ) -> (State, String) {
        let partition = Partition {
            index: 0,
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(0),
            replicas: ids(&[1, 2, 3]),
            isr: ids(isr),
            offline: ids(offline),
            error: ErrorCode::NONE,
        };
        let is_up = |id: &BrokerId| !fenced.contains(&id.0);
        let up = ids(&[1, 2, 3]).into_iter().filter(is_up).collect();
        let brokers = Brokers { up, unreachable: ids(unreachable).into_iter().collect(), ..Brokers::default() };
        let health = Health::of("t", &partition, MinIsr::of(2), &brokers);
        (health.state, health.reasons())
    }

    #[test]
    fn a_partition_is_as_bad_as_its_replicas_and_says_why() {
        assert_eq!(health(Some(1), &[1, 2, 3], &[], &[], &[2]), (State::Good, String::new()));
        assert_eq!(health(Some(1), &[1, 2], &[3], &[3], &[]), (State::AtMinIsr, "broker 3 is down".to_owned()));
        let reasons = "a disk on broker 2 is full or has failed, broker 3 is lagging".to_owned();
        assert_eq!(health(Some(1), &[1], &[2], &[], &[]), (State::UnderMinIsr, reasons));
        assert_eq!(health(Some(1), &[1], &[], &[], &[2, 3]).1, "brokers 2 and 3 are unreachable from this machine");
        let reasons = "broker 3 is down, brokers 1 and 2 may be missing the latest records".to_owned();
        assert_eq!(health(None, &[3], &[3], &[3], &[]), (State::Offline, reasons));
        let reasons = "broker 1 is unreachable from this machine".to_owned();
        assert_eq!(health(Some(1), &[1, 2, 3], &[], &[], &[1]), (State::Offline, reasons));
    }

    #[test]
    fn a_disk_that_works_is_not_called_failed_and_one_with_room_is_not_called_full() {
        let why = |free_mib: i64| {
            let dir = LogDir {
                path: "/data".to_owned(),
                error: None,
                total_bytes: Some(100 << 30),
                usable_bytes: Some(free_mib << 20),
                is_cordoned: false,
                replicas: Vec::new(),
            };
            let mut brokers = Brokers::default();
            brokers.dirs.insert(BrokerId(1), vec![dir]);
            Why::of_offline(BrokerId(1), &brokers)
        };
        assert_eq!([0, 60].map(why), [Why::DiskFull; 2]);
        assert_eq!([1_000, 10_000, 90_000].map(why), [Why::Behind; 3]);
    }

    #[test]
    fn an_offline_replica_is_a_problem_whether_it_leads_is_in_sync_or_is_the_target_of_a_move() {
        let place = TopicPartition::new("t", 0);
        let judge = |offline: i32, isr: &[i32], moves_to: &[i32]| {
            let partition = Partition {
                index: 0,
                leader: Some(BrokerId(1)),
                leader_epoch: LeaderEpoch(0),
                replicas: ids(&[1, 2, 3]),
                isr: ids(isr),
                offline: Vec::new(),
                error: ErrorCode::NONE,
            };
            let brokers = Brokers {
                up: ids(&[1, 2, 3]).into_iter().collect(),
                offline_logs: [(place.clone(), ids(&[offline]))].into_iter().collect(),
                moves: [(place.clone(), ids(moves_to))].into_iter().collect(),
                ..Brokers::default()
            };
            let health = Health::of("t", &partition, MinIsr::of(1), &brokers);
            assert_eq!(health.reasons(), format!("broker {offline} cannot open the log"));
            health.state
        };
        assert_eq!(judge(1, &[1, 2, 3], &[]), State::Offline);
        assert_eq!(judge(3, &[1, 2, 3], &[]), State::UnderReplicated);
        assert_eq!(judge(3, &[1, 2], &[3]), State::UnderReplicated);
    }

    #[test]
    fn partitions_with_the_same_trouble_are_told_together_with_all_that_their_replicas_lack() {
        let lag = |records| Lag { records, bytes: Some(1024 * records), age_ms: Some(1000 * records) };
        let unhealthy = |partition, why, records| {
            let (missing, lags) = ([(BrokerId(3), why)], [(BrokerId(3), lag(records))]);
            let (missing, lags) = (missing.into_iter().collect(), lags.into_iter().collect());
            UnhealthyPartition {
                partition: TopicPartition::new("orders", partition),
                leader: None,
                health: Health {
                    state: State::AtMinIsr,
                    replicas: 3,
                    missing,
                    slow: SortedMap::new(),
                    lags,
                    awaited: Vec::new(),
                    lost_offsets: None,
                },
            }
        };
        let unhealthy =
            [unhealthy(0, Why::Throttled, 2), unhealthy(1, Why::Behind, 1), unhealthy(2, Why::Throttled, 3)];
        let told = alike(&unhealthy).into_iter().map(|(_, health, partitions)| (health.reasons(), partitions));
        let throttled = "broker 3 is throttled and lagging by 5 records (5.0 KiB, 3.0 s)".to_owned();
        let behind = "broker 3 is lagging by 1 record (1.0 KiB, 1.0 s)".to_owned();
        assert_eq!(told.collect::<Vec<_>>(), [(throttled, vec![0, 2]), (behind, vec![1])]);
    }

    #[test]
    fn a_partition_that_is_being_moved_lacks_nothing_until_one_of_its_own_replicas_does() {
        let partition = |isr: &[i32]| Partition {
            index: 0,
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(0),
            replicas: ids(&[1, 2, 3]),
            isr: ids(isr),
            offline: Vec::new(),
            error: ErrorCode::NONE,
        };
        let moves = [(TopicPartition::new("t", 0), ids(&[3]))].into_iter().collect();
        let brokers = Brokers { up: ids(&[1, 2, 3]).into_iter().collect(), moves, ..Brokers::default() };
        let state = |isr: &[i32]| Health::of("t", &partition(isr), MinIsr::of(1), &brokers).state;
        assert_eq!([state(&[1, 2]), state(&[1, 2, 3]), state(&[1])], [State::Moving, State::Good, State::AtMinIsr]);
        assert_eq!(Health::of("u", &partition(&[1, 2]), MinIsr::of(1), &brokers).state, State::UnderReplicated);
        // The list of topics counts partitions that lack a replica.
        let lacks = |topic, isr: &[i32]| brokers.lacks_replicas(topic, &partition(isr));
        assert_eq!([lacks("t", &[1, 2]), lacks("t", &[1, 3]), lacks("u", &[1, 2])], [false, true, true]);
    }
}
