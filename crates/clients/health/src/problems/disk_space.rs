//! Disks that are full or nearly full, and how to free space on them.

use std::cmp::Reverse;

use client::admin::LogDir;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};

use super::{
    Detail, Kind, Partitions, Problem, Remedy, Severity, distinct, remote_storage,
    replication::{Effects, Outage},
};
use crate::{
    ClusterSnapshot,
    brokers::{is_crowded, is_crowded_volume},
    partitions::State,
};

/// The largest batch that producers send by default.
const BATCH_BYTES: i64 = 1 << 20;

/// How many of the largest topics of a disk a problem lists.
const LARGEST_MAX: usize = 3;

/// In these, `disks` has the broker of each affected disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpaceProblem {
    Full { disks: Vec<BrokerId>, fullest: Box<DiskUsage>, writes: Vec<(WriteImpact, Partitions)>, effects: Effects },
    Low { disks: Vec<BrokerId>, fullest: Box<DiskUsage>, lacks_inodes: bool },
    CompactionFails { brokers: Vec<BrokerId>, partitions: Partitions },
}

/// What full disks mean for the producers of a partition, the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteImpact {
    /// No in-sync replica has any space.
    Rejected,
    /// None has space for a large batch, but a small one may still fit.
    SoonRejected,
    /// All are close to the disk reserve.
    Throttled,
    /// Another replica has space, and may become the leader.
    LeaderFull,
    FollowerFull,
}

/// What fills the disk of a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    pub broker: BrokerId,
    pub path: String,
    pub free_bytes: i64,
    /// What the broker keeps free, if the disk has reached that limit.
    pub reserve_bytes: Option<i64>,
    /// Set if the broker has closed logs, whose sizes are unknown.
    pub closed_logs: Option<ClosedLogs>,
    pub used_by: UsedBy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClosedLogs {
    WaitingForSpace,
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UsedBy {
    /// The disk lacks inodes rather than bytes.
    Inodes {
        free: u64,
    },
    /// Closed logs or other files.
    Unknown,
    OtherFiles {
        topic_bytes: i64,
        total_bytes: i64,
    },
    /// `other_bytes` is set if other files are known to take a significant share.
    Topics {
        largest: Vec<String>,
        other_bytes: Option<i64>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpaceRemedy {
    FreeInodes,
    DeleteFilesOrTopics(ClosedLogs),
    DeleteOtherFiles,
    /// Alternatives, the least destructive first.
    OneOf(Vec<FreeSpace>),
    AddSpaceForCompaction,
}

/// A way to free space on a disk that is filled by topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FreeSpace {
    DrainDir {
        broker: BrokerId,
        path: String,
    },
    DeleteOtherFiles {
        is_certain: bool,
    },
    GrowDisk,
    LowerLocalRetention {
        topic: String,
        is_copy_disabled: bool,
        is_remote_storage_failing: bool,
    },
    /// By trimming the topic if `can_trim`, and otherwise by lowering its retention.
    DeleteRecords {
        topic: String,
        can_trim: bool,
        is_compacted: bool,
    },
}

impl SpaceProblem {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Full { .. } | Self::Low { .. } => Kind::DiskFull,
            Self::CompactionFails { .. } => Kind::CompactionFails,
        }
    }
}

/// A log directory and its broker.
type Dir<'a> = (BrokerId, &'a LogDir);

/// `outages` are the partitions that lack a replica because of a full disk.
pub(super) fn problems(snapshot: &ClusterSnapshot, outages: &[Outage<'_>]) -> Vec<Problem> {
    let brokers = &snapshot.brokers;
    let is_full = |(id, dir): &Dir<'_>| {
        // An outage identifies only the broker, whose other disks may have space.
        let mut crowded = brokers.dirs(*id).iter().filter(|other| is_crowded(other));
        dir.usable_bytes == Some(0)
            || brokers.limits.get(id).is_some_and(|limits| limits.is_full(dir))
            || outages.iter().any(|outage| outage.brokers.contains(id))
                && crowded.all(|other| other.usable_bytes >= dir.usable_bytes)
    };
    let (full, low) = brokers.all_dirs().filter(|(_, dir)| is_crowded(dir)).partition::<Vec<_>, _>(is_full);
    let all = [full_disks(snapshot, &full, outages), low_disks(snapshot, &low), compaction(snapshot)];
    all.into_iter().flatten().collect()
}

fn problem(severity: Severity, detail: SpaceProblem, remedy: SpaceRemedy) -> Problem {
    Problem::new(severity, Detail::DiskSpace(detail), [Remedy::DiskSpace(remedy)])
}

fn fullest<'a>(dirs: &[Dir<'a>]) -> Option<Dir<'a>> {
    dirs.iter().copied().min_by_key(|(_, dir)| dir.usable_bytes)
}

fn reserve(snapshot: &ClusterSnapshot, (id, dir): Dir<'_>) -> Option<i64> {
    snapshot.brokers.limits.get(&id)?.reserve_in(dir).filter(|bytes| *bytes > 0)
}

/// How many bytes producers may still write.
fn writable(snapshot: &ClusterSnapshot, dir: Dir<'_>) -> i64 {
    dir.1.usable_bytes.map_or(i64::MAX, |free| free - reserve(snapshot, dir).unwrap_or(0))
}

/// Whether a partition accepts writes only if a full disk does.
pub(super) fn needs_full_disk(snapshot: &ClusterSnapshot, name: &TopicPartition) -> bool {
    let found = snapshot.find_partition(&name.topic, name.partition);
    found.is_some_and(|(topic, partition)| snapshot.brokers.needs_full_disk(topic, partition, snapshot.min_isr(topic)))
}

fn low_disks(snapshot: &ClusterSnapshot, dirs: &[Dir<'_>]) -> Option<Problem> {
    let (fullest, remedy) = analyze(snapshot, fullest(dirs)?, None)?;
    let lacks_inodes = dirs.iter().any(|(id, dir)| snapshot.brokers.few_inodes(*id, dir).is_some());
    let disks = dirs.iter().map(|(id, _)| *id).collect();
    Some(problem(Severity::AtRisk, SpaceProblem::Low { disks, fullest, lacks_inodes }, remedy))
}

/// One problem for all full disks and their effects.
fn full_disks(snapshot: &ClusterSnapshot, dirs: &[Dir<'_>], outages: &[Outage<'_>]) -> Option<Problem> {
    let dir = fullest(dirs)?;
    let (fullest, remedy) = analyze(snapshot, dir, reserve(snapshot, dir))?;
    let unhealthy = outages.iter().flat_map(|outage| &outage.unhealthy).copied().collect::<Vec<_>>();
    let (effects, writes) = (Effects::of(snapshot, &unhealthy), write_impacts(snapshot, dirs));
    // Just above the reserve, a broker only throttles producers, unless it has been below the reserve before.
    let rejects_writes = !writes.is_empty() && dirs.iter().any(|dir| writable(snapshot, *dir) < BATCH_BYTES);
    let severity = if rejects_writes { Severity::Stopped } else { effects.severity() };
    let disks = dirs.iter().map(|(id, _)| *id).collect();
    Some(problem(severity, SpaceProblem::Full { disks, fullest, writes, effects }, remedy))
}

/// The impact on partitions that the metadata still shows as writable.
fn write_impacts(snapshot: &ClusterSnapshot, dirs: &[Dir<'_>]) -> Vec<(WriteImpact, Partitions)> {
    let stopped = snapshot.unhealthy.iter().filter(|one| one.health.state >= State::UnderMinIsr);
    let stopped = stopped.map(|one| &one.partition).collect::<SortedSet<_>>();
    let mut space = SortedMap::<&TopicPartition, SortedMap<BrokerId, i64>>::new();
    for dir in dirs {
        for replica in dir.1.replicas.iter().filter(|one| !one.is_future && !stopped.contains(&&one.partition)) {
            space.entry(&replica.partition).or_default().insert(dir.0, writable(snapshot, *dir));
        }
    }
    let mut impacts = SortedMap::<WriteImpact, Vec<&String>>::new();
    for (name, space) in &space {
        let Some((topic, partition)) = snapshot.find_partition(&name.topic, name.partition) else { continue };
        let full = partition.isr.iter().filter_map(|id| space.get(id).copied()).collect::<Vec<_>>();
        let ids = partition.isr.iter().copied().filter(|id| space.contains_key(id)).collect::<Vec<_>>();
        // Internal topics may use the reserve.
        if topic.internal || !snapshot.brokers.cannot_give_way(&topic.name, partition, &ids, snapshot.min_isr(topic)) {
            continue;
        }
        let impact = match full.iter().max().filter(|_| full.len() == partition.isr.len()) {
            Some(..=0) => WriteImpact::Rejected,
            Some(bytes) if *bytes < BATCH_BYTES => WriteImpact::SoonRejected,
            Some(_) => WriteImpact::Throttled,
            None if partition.leader.is_some_and(|id| space.contains_key(&id)) => WriteImpact::LeaderFull,
            None => WriteImpact::FollowerFull,
        };
        impacts.entry(impact).or_default().push(&topic.name);
    }
    impacts.into_iter().filter_map(|(impact, topics)| Some((impact, Partitions::of(topics)?))).collect()
}

/// What fills a disk, and what would free it; `None` if its size is unknown.
fn analyze(
    snapshot: &ClusterSnapshot,
    (broker, dir): Dir<'_>,
    reserve_bytes: Option<i64>,
) -> Option<(Box<DiskUsage>, SpaceRemedy)> {
    let (total_bytes, free_bytes, topic_bytes) = (dir.total_bytes?, dir.usable_bytes?, dir.used_bytes());
    let is_waiting = snapshot.brokers.waiting_logs.keys().any(|(id, _)| *id == broker);
    let closed_logs = if is_waiting { ClosedLogs::WaitingForSpace } else { ClosedLogs::Failed };
    let closed_logs = snapshot.brokers.used_bytes(broker, dir).is_none().then_some(closed_logs);
    let (used_by, remedy) = if let Some(free) = snapshot.brokers.few_inodes(broker, dir) {
        (UsedBy::Inodes { free }, SpaceRemedy::FreeInodes)
    } else if topic_bytes < (total_bytes - free_bytes) / 10 {
        match closed_logs {
            Some(closed) => (UsedBy::Unknown, SpaceRemedy::DeleteFilesOrTopics(closed)),
            None => (UsedBy::OtherFiles { topic_bytes, total_bytes }, SpaceRemedy::DeleteOtherFiles),
        }
    } else {
        let (sizes, is_certain) = (topic_sizes(dir), closed_logs.is_none());
        // A file system reserves some space for itself.
        let other_bytes = Some(total_bytes - free_bytes - topic_bytes).filter(|bytes| *bytes > total_bytes / 4);
        let can_drain = is_certain && fits_elsewhere(snapshot, (broker, dir));
        let ways = [
            can_drain.then(|| FreeSpace::DrainDir { broker, path: dir.path.clone() }),
            other_bytes.map(|_| FreeSpace::DeleteOtherFiles { is_certain }),
            Some(FreeSpace::GrowDisk),
            shrink_topic(snapshot, broker, &sizes),
        ];
        let largest = sizes.iter().take(LARGEST_MAX).map(|(name, _)| (*name).to_owned()).collect();
        let other_bytes = other_bytes.filter(|_| is_certain);
        (UsedBy::Topics { largest, other_bytes }, SpaceRemedy::OneOf(ways.into_iter().flatten().collect()))
    };
    let usage = DiskUsage { broker, path: dir.path.clone(), free_bytes, reserve_bytes, closed_logs, used_by };
    Some((Box::new(usage), remedy))
}

/// How to shrink the largest topic whose records can be deleted.
fn shrink_topic(snapshot: &ClusterSnapshot, broker: BrokerId, sizes: &[(&str, i64)]) -> Option<FreeSpace> {
    // A negligible amount of space is not worth a topic's records.
    let size_min = sizes.first()?.1 / 10;
    let (topic, settings) = sizes.iter().take_while(|(_, size)| *size >= size_min).find_map(|(name, _)| {
        let settings = snapshot.topic_settings.get(*name).filter(|settings| settings.can_delete)?;
        Some((snapshot.find_topic(name).filter(|topic| !topic.internal)?, settings))
    })?;
    // Trimming a tiered topic would first delete its whole history in remote storage.
    if settings.is_tiered {
        let mut failures = snapshot.statuses().remote_failures();
        return Some(FreeSpace::LowerLocalRetention {
            topic: topic.name.clone(),
            is_copy_disabled: settings.is_copy_disabled,
            is_remote_storage_failing: failures.any(|(_, failure)| !remote_storage::is_read_failure(failure)),
        });
    }
    // A full replica that has left the ISR does not fetch, so it would not learn the leader's new log start offset.
    let can_trim = topic.partitions.iter().all(|one| one.isr.contains(&broker) || !one.replicas.contains(&broker));
    Some(FreeSpace::DeleteRecords { topic: topic.name.clone(), can_trim, is_compacted: settings.is_compacted })
}

/// Whether another log directory of the broker could take all replicas of this one without becoming nearly full.
fn fits_elsewhere(snapshot: &ClusterSnapshot, (id, dir): Dir<'_>) -> bool {
    let all = snapshot.brokers.dirs(id);
    let has_space = |other: &LogDir| {
        let volume = other.total_bytes.zip(other.usable_bytes).filter(|_| !other.is_cordoned);
        volume.is_some_and(|(total, free)| !is_crowded_volume(total, free - dir.used_bytes()))
    };
    // A broker with a failed directory moves nothing.
    all.iter().all(|other| other.error.is_none()) && all.iter().any(has_space)
}

/// The topics in a log directory with their sizes, the largest first.
fn topic_sizes(dir: &LogDir) -> Vec<(&str, i64)> {
    let mut sizes = SortedMap::<&str, i64>::new();
    for replica in &dir.replicas {
        *sizes.entry(&replica.partition.topic).or_default() += replica.size;
    }
    let mut sizes = sizes.into_iter().filter(|(_, size)| *size > 0).collect::<Vec<_>>();
    sizes.sort_by_key(|(_, size)| Reverse(*size));
    sizes
}

fn compaction(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let logs = snapshot.statuses().each(|status| Some(&status.storage.as_ref()?.uncompacted.items));
    let (brokers, names): (Vec<_>, Vec<&TopicPartition>) = logs.unzip();
    let partitions = Partitions::of(distinct(names).into_iter().map(|name| &name.topic))?;
    let detail = SpaceProblem::CompactionFails { brokers: distinct(brokers), partitions };
    Some(problem(Severity::AtRisk, detail, SpaceRemedy::AddSpaceForCompaction))
}
