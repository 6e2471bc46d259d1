//! How much a plan copies, and how long that takes.

use std::time::Duration;

use metadata::{
    balance::{Change, Cluster, Plan as Moves},
    topic_name::is_internal,
};

use super::Moved;

/// The overhead of starting a batch and noticing its completion.
const BATCH_MS: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub struct Estimate {
    pub moved: Moved,
    /// The throttle, in bytes per second for each broker.
    pub rate: u64,
    pub duration: Duration,
}

impl Estimate {
    /// Partitions of internal topics move one at a time, because their coordinators have to reload.
    pub(super) fn between_brokers(moves: &Moves, cluster: &Cluster, rate: u64) -> Self {
        let copied = moves.changes.iter().filter(|(_, change)| change.copies().next().is_some());
        Self::new(moves, cluster, rate, 1 + copied.filter(|(name, _)| is_internal(&name.topic)).count() as u64)
    }

    pub(super) fn single_batch(moves: &Moves, cluster: &Cluster, rate: u64) -> Self {
        Self::new(moves, cluster, rate, 1)
    }

    fn new(moves: &Moves, cluster: &Cluster, rate: u64, batches: u64) -> Self {
        let copy_ms = moves.bytes_of_busiest(cluster) as f64 / rate as f64 * 1000.0;
        let duration = Duration::from_millis((copy_ms as u64).saturating_add(batches * BATCH_MS));
        Self { moved: Moved { replicas: moves.copies(), bytes: moves.bytes() }, rate, duration }
    }
}

/// Whether the moves touch only internal topics and keep their leaders. No coordinator reloads then, so they can all
/// start at once.
pub(super) fn keeps_coordinators(moves: &Moves, cluster: &Cluster) -> bool {
    moves.changes.iter().all(|(name, Change { from, to, .. })| {
        let leader_stays = cluster.partitions[name].leader.is_some_and(|leader| to.contains(&leader));
        is_internal(&name.topic) && leader_stays && from[0] == to[0]
    })
}
