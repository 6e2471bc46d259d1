//! Selects the next log to compact. A log is assessed again only if it has changed, if a compaction lag has passed, or
//! while something temporary keeps it from being compacted.
//!
//! Source: Kafka `LogCleanerManager.grabFilthiestCompactedLog`.

use std::sync::Arc;

use protocol::types::{Now, Timestamp};
use server_common::LockTimeout;
use storage::{Cleanable, SpaceLevel};

use super::{Key, LogCleaner, TooLarge, usable_bytes};
use crate::{ReplicaManager, log_manager::dirty_partitions::Task, partition::Partition, ranking::Ranking};

/// The last assessments. Ratios are stored as bits, which sort like the ratios because none is negative.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    /// The dirty ratios above zero.
    ratios: Ranking<u64>,
    /// Those of the logs that are due.
    due: Ranking<u64>,
    deadlines: Ranking<Timestamp>,
}

impl Candidates {
    pub(super) fn dirtiest_ratio(&self) -> f64 {
        self.ratios.highest().map_or(0.0, |(bits, _)| f64::from_bits(bits))
    }

    fn set(&mut self, key: Key, assessed: Option<(Cleanable, Option<Timestamp>)>) {
        let (what, deadline) = assessed.unzip();
        let ratio = |what: Cleanable| what.ratio().to_bits();
        self.ratios.set(key, what.filter(|what| what.dirty_bytes > 0).map(ratio));
        self.due.set(key, what.filter(Cleanable::is_due).map(ratio));
        // A log that is due is assessed when its turn comes.
        self.deadlines.set(key, deadline.flatten().filter(|_| what.is_some_and(|what| !what.is_due())));
    }
}

impl LogCleaner {
    /// Frees what is known about a deleted replica.
    pub(crate) fn forget(&self, key: Key) {
        let mut state = self.state.lock();
        state.candidates.set(key, None);
        state.uncleanable.remove(&key);
        state.too_large.remove(&key);
    }

    /// Whether the next selection considers a log even if it is unchanged, or has a reason not to.
    pub(crate) fn is_candidate(&self, key: Key, now: Timestamp) -> bool {
        let state = self.state.lock();
        let Candidates { due, deadlines, .. } = &state.candidates;
        let is_excluded = state.last_run.is_none() || state.uncleanable.contains_key(&key);
        is_excluded || due.get(key).is_some() || deadlines.get(key).is_some_and(|deadline| deadline <= now)
    }
}

/// The dirtiest of the logs that are due. It counts as running afterwards.
pub(super) fn claim_dirtiest(replicas: &ReplicaManager, now: Now) -> Option<Arc<Partition>> {
    let cleaner = &replicas.cleaner;
    let _selecting = cleaner.selecting.lock();
    let due = cleaner.state.lock().candidates.deadlines.take_up_to(now.wall);
    due.into_iter()
        .filter_map(|key| replicas.open_partition(key))
        .for_each(|partition| partition.schedule(Task::Compaction));
    // Also without a cleaner, so that the queues do not keep deleted partitions.
    let changed = replicas.take_changed(Task::Compaction);
    if !replicas.config.logs.cleaner_enable {
        return None;
    }
    cleaner.state.lock().last_run = Some(now.mono);
    for partition in changed {
        let assessed = assess(replicas, &partition, now);
        cleaner.state.lock().candidates.set(partition.key(), assessed);
    }
    forget_offline(replicas);
    loop {
        let (_, key) = cleaner.state.lock().candidates.due.highest()?;
        let partition = replicas.open_partition(key);
        // The disk may have filled up since the last assessment.
        let assessed = partition.as_ref().and_then(|partition| assess(replicas, partition, now));
        let mut state = cleaner.state.lock();
        state.candidates.set(key, assessed);
        state.candidates.due.set(key, None);
        if let Some(partition) = partition.filter(|_| assessed.is_some_and(|(what, _)| what.is_due())) {
            // However the cleaning ends, the log has to be assessed again.
            partition.schedule(Task::Compaction);
            if state.running.insert(key) {
                return Some(partition);
            }
        }
    }
}

/// Keeps a log whose directory has failed out of the reported dirty ratio.
fn forget_offline(replicas: &ReplicaManager) {
    let candidates = &mut replicas.cleaner.state.lock().candidates;
    while let Some((_, key)) = candidates.ratios.highest().filter(|(_, key)| replicas.open_partition(*key).is_none()) {
        candidates.set(key, None);
    }
}

/// See [`Partition::cleanable`]. Schedules the partition again if the result can change without notice.
fn assess(replicas: &ReplicaManager, partition: &Partition, now: Now) -> Option<(Cleanable, Option<Timestamp>)> {
    let (key, config, state) = (partition.key(), partition.config(), &replicas.cleaner.state);
    if !config.topic.cleanup_compact || partition.is_offline() || state.lock().uncleanable.contains_key(&key) {
        return None;
    }
    let dir = partition.dir()?;
    let too_large = state.lock().too_large.get(&key).copied();
    let may_fit = |again: TooLarge| now.mono >= again.until || usable_bytes(&dir) > again.free;
    // Compaction needs space before it frees any.
    let has_space = dir.space.status().level != SpaceLevel::ReadOnly && too_large.is_none_or(may_fit);
    let is_blocked = !has_space || state.lock().running.contains(&key);
    if is_blocked || partition.is_stalled(LockTimeout::Long) {
        partition.schedule(Task::Compaction);
        return None;
    }
    let is_in_grace_period = config.is_in_grace_period(now.mono);
    let assessed = partition.cleanable(now);
    if (is_in_grace_period || assessed.is_none()) && partition.has_segments() {
        partition.schedule(Task::Compaction);
    }
    if assessed.is_some_and(|(what, _)| !what.is_due()) {
        state.lock().too_large.remove(&key);
    }
    assessed
}
