//! Tracks the progress of replica copies, to estimate the remaining time and to detect stalls.

use std::time::Duration;

use metadata::balance::{Cluster, Partition, Plan as Moves};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use tokio::time::Instant;

/// A copy that makes no progress for this long appears in the status.
const REPORT_AFTER: Duration = Duration::from_secs(10);

/// What is left to copy.
#[derive(Clone, Debug)]
pub struct Status {
    pub replicas: u64,
    /// Unknown while one of the partitions is offline.
    pub bytes: Option<u64>,
    pub time: Option<Duration>,
    /// From 0 to 1.
    pub fraction_done: Option<f64>,
    pub stalled: Option<StalledCopies>,
}

/// The first stalled copy, and how many others there are.
#[derive(Clone, Debug)]
pub struct StalledCopies {
    pub partition: TopicPartition,
    pub destination: Destination,
    pub others: usize,
}

#[derive(Clone, Debug)]
pub enum Destination {
    Broker(BrokerId),
    LogDir(String),
}

pub(super) struct Tracker {
    /// Paths by planner id, if the destinations are log directories.
    log_dirs: Vec<String>,
    started: Instant,
    peak_bytes: u64,
    /// The smallest lag of each copy in bytes, and when it was reached.
    best_lag: SortedMap<(TopicPartition, BrokerId), (u64, Instant)>,
}

impl Tracker {
    pub(super) fn new(log_dirs: Vec<String>, now: Instant) -> Self {
        Self { log_dirs, started: now, peak_bytes: 0, best_lag: SortedMap::new() }
    }

    pub(super) fn observe(&mut self, cluster: &Cluster, now: Instant) {
        let previous = std::mem::take(&mut self.best_lag);
        for (name, partition) in &cluster.partitions {
            for (id, lag) in &partition.arriving {
                let copy = (name.clone(), *id);
                let best = previous.get(&copy).copied().filter(|(best, _)| lag >= best);
                self.best_lag.insert(copy, best.unwrap_or((*lag, now)));
            }
        }
    }

    /// The copies whose lag has not shrunk for `time`.
    pub(super) fn stalled(&self, time: Duration, now: Instant) -> impl Iterator<Item = &(TopicPartition, BrokerId)> {
        self.best_lag.iter().filter(move |(_, (_, since))| now - *since >= time).map(|(copy, _)| copy)
    }

    /// Covers the active copies and the `pending` ones. `rate` is the throttle.
    pub(super) fn status(&mut self, cluster: &Cluster, pending: &Moves, rate: u64, now: Instant) -> Status {
        let active = || cluster.partitions.values().flat_map(|partition| &partition.arriving);
        let bytes = pending.bytes() + active().map(|(_, lag)| lag).sum::<u64>();
        self.peak_bytes = self.peak_bytes.max(bytes);
        let remains = |(name, one): &(_, &Partition)| !one.arriving.is_empty() || pending.changes.contains_key(*name);
        let is_known = cluster.partitions.iter().filter(remains).all(|(_, one)| one.leader.is_some());
        let time = (is_known && (1..self.peak_bytes).contains(&bytes)).then(|| {
            let extrapolated = (now - self.started).as_secs_f64() * bytes as f64 / (self.peak_bytes - bytes) as f64;
            // The throttle allows an initial burst, which makes the extrapolation too optimistic.
            let throttled = bytes_of_busiest(cluster, pending) as f64 / rate.max(1) as f64;
            Duration::from_millis((extrapolated.max(throttled) * 1000.0) as u64)
        });
        let mut stalled = self.stalled(REPORT_AFTER, now);
        let stalled = stalled.next().map(|(name, id)| StalledCopies {
            partition: name.clone(),
            destination: self
                .log_dirs
                .get(id.0 as usize)
                .cloned()
                .map_or(Destination::Broker(*id), Destination::LogDir),
            others: stalled.count(),
        });
        Status {
            replicas: pending.copies() + active().count() as u64,
            bytes: is_known.then_some(bytes),
            time,
            fraction_done: (self.peak_bytes > 0).then(|| 1.0 - bytes as f64 / self.peak_bytes as f64),
            stalled,
        }
    }
}

/// A lower bound on what the busiest broker still has to send or receive.
fn bytes_of_busiest(cluster: &Cluster, pending: &Moves) -> u64 {
    let (mut sent, mut received) = (SortedMap::new(), SortedMap::new());
    for partition in cluster.partitions.values() {
        for (id, lag) in &partition.arriving {
            *received.entry(*id).or_insert(0) += lag;
            *sent.entry(partition.leader).or_insert(0) += lag;
        }
    }
    sent.values().chain(received.values()).copied().max().unwrap_or(0).max(pending.bytes_of_busiest(cluster))
}
