//! Applies retention to logs: at each check to those that have changed or reached their deadline, and at once where a
//! person waits for it.
//!
//! | case | why it cannot wait for `log.retention.check.interval.ms` |
//! |---|---|
//! | a topic's configs have changed, or a [grace period](grace) has ended | the operator expects the space |
//! | a disk becomes nearly full during a grace period | the same |
//! | the start of a log has moved, and its disk is 80% full | the same |
//! | a tiered log is on such a disk | its copies may just have been made, after an outage of the store |
//! | a check has begun a new segment | the old one can only go after the next sync |
//!
//! This decides only when a log is looked at. [`storage::Log::retire_segments`] decides what goes.
//!
//! Source: Kafka `LogManager.cleanupLogs`, which only has the checks.

use std::sync::Arc;

use metadata::config::{TopicConfig, retention::RetentionSchedule};
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Now, Uuid},
};
use replication::remote_log::PartitionKey;
use server_common::LockTimeout;

use super::{dir_queues::DirQueues, dirty_partitions::Task};
use crate::{ReplicaManager, partition::Partition};

mod grace;

pub(crate) use grace::GraceClock;

const LOG_TARGET: &str = "milena_broker::replicas::retention";

/// So many looks at a log are a second apart, and later ones [`REST_MS`].
const QUICK_LOOKS: u32 = 10;
const REST_MS: u64 = 10_000;

/// How often a tiered log is looked at after a change, in any case. Its segments first have to be closed and copied.
const TIERED_LOOKS: u32 = 20;

#[derive(Clone, Copy, Debug, Default)]
struct UrgentLog {
    /// Whether its configuration has changed.
    is_changed: bool,
    /// Whether that was after the last round. A node that catches up with the metadata passes through configs that were
    /// taken back long ago, and must not act on them.
    is_fresh: bool,
    looks: u32,
    due: Monotonic,
}

/// The logs that do not wait for the next check.
#[derive(Debug, Default)]
pub(crate) struct UrgentRetention {
    logs: Mutex<SortedMap<PartitionKey, UrgentLog>>,
    /// By topic id. Each partition's config has a copy.
    schedules: Mutex<SortedMap<Uuid, RetentionSchedule>>,
    /// When grace periods end, with the topic ids.
    grace_ends: Mutex<SortedSet<(Monotonic, Uuid)>>,
    pub(crate) grace_clock: Arc<GraceClock>,
}

impl UrgentRetention {
    /// Notes that a partition gets another configuration.
    pub(crate) fn note_config(&self, partition: &Partition, new: &TopicConfig) {
        let rules = |topic: &TopicConfig| {
            let retention = (topic.cleanup_delete, topic.retention_ms, topic.retention_bytes);
            let tiers = (topic.remote_storage, topic.copy_disabled, topic.local_retention());
            let lags = (topic.min_compaction_lag_ms, topic.max_compaction_lag_ms, topic.delete_retention_ms);
            (retention, tiers, topic.cleanup_compact, lags, topic.min_cleanable_ratio.to_bits())
        };
        if rules(&partition.config().topic) != rules(new) {
            self.logs
                .lock()
                .insert(partition.key(), UrgentLog { is_changed: true, is_fresh: true, ..UrgentLog::default() });
        }
    }

    fn note_grace_end(&self, partition: &Partition) {
        let mut logs = self.logs.lock();
        let wanted = logs.entry(partition.key()).or_default();
        *wanted = UrgentLog { is_changed: true, is_fresh: wanted.is_fresh, ..UrgentLog::default() };
    }

    fn add(&self, partition: &Partition) {
        self.logs.lock().entry(partition.key()).or_default().due = Monotonic::default();
    }
}

impl ReplicaManager {
    /// Notes that the start of a log has moved. If the disk needs the space, it gets it soon.
    pub fn note_deleted_records(&self, partition: &Partition) {
        if partition.dir().is_some_and(|dir| dir.space.is_crowded()) {
            self.urgent.add(partition);
        }
    }

    /// Takes the segments that retention deletes out of the logs of a directory. Their files are removed later.
    pub fn enforce_retention(&self, work: &DirQueues, now: Now) {
        let steady = Now { wall: self.steady_now(now), ..now };
        let due = work.retention.lock().take_up_to(steady.wall);
        due.into_iter()
            .filter_map(|key| self.open_partition(key))
            .for_each(|partition| partition.schedule(Task::Retention));
        for partition in work.dir.take_changed(Task::Retention) {
            if partition.is_stalled(LockTimeout::Long) {
                partition.schedule(Task::Retention);
            } else if self.retire_one(work, &partition, steady) {
                self.urgent.add(&partition);
            }
        }
    }

    /// Returns whether more segments are due, which have to wait for a sync or for space.
    fn retire_one(&self, work: &DirQueues, partition: &Partition, steady: Now) -> bool {
        let old_start = partition.earliest_local_offset().0;
        // A grace period ends on another clock, or as soon as the disk is nearly full, so a deadline cannot cover it.
        if partition.config().is_in_grace_period(steady.mono) {
            partition.schedule(Task::Retention);
        }
        let (retired, is_more) = partition.enforce_retention(steady);
        let deadline = partition.retention_deadline();
        work.retention.lock().set(partition.key(), deadline);
        if let Some(retired) = retired {
            protocol::mark!("retention.deletes-segments");
            tracing::info!(
                target: LOG_TARGET,
                partition = %format_args!("{}-{}", partition.topic(), partition.index()),
                segments = retired.count(),
                reason = retired.reasons.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
                old_local_start = old_start.0,
                local_start = partition.earliest_local_offset().0.0,
                start = partition.log_start().0,
                "retention is deleting segments"
            );
            match retired.rename() {
                Ok(()) => self.discard(retired, steady),
                Err(error) => tracing::error!(target: LOG_TARGET, %error, "cannot rename segments to delete them"),
            }
        }
        is_more
    }

    /// Applies retention to the logs of a directory that do not wait for the next check. Call this every second.
    pub fn enforce_urgent_retention(&self, work: &DirQueues, now: Now) {
        // A broker that was cut off is fenced in the metadata that it has missed, until it has caught up.
        if !self.metadata_cache.image().cluster.is_active(self.metadata_cache.broker_id()) {
            return;
        }
        for topic in self.end_grace_periods(now.mono).into_iter().filter_map(|id| self.topics.by_id(id)) {
            topic.partitions().for_each(|partition| self.urgent.note_grace_end(partition));
        }
        self.add_crowded_logs(work, now.mono);
        let keys: Vec<_> = self.urgent.logs.lock().keys().copied().collect();
        for key in keys {
            let partition = self.open_partition(key);
            if partition.as_ref().is_some_and(|it| !it.is_in(&work.dir) || it.is_stalled(LockTimeout::Long)) {
                continue;
            }
            // Removed before the check, so that changes during the check are not lost.
            let Some(mut wanted) = self.urgent.logs.lock().remove(&key) else { continue };
            let Some(partition) = partition else { continue };
            if std::mem::take(&mut wanted.is_fresh)
                || now.mono < wanted.due
                || self.look(work, &partition, &mut wanted, now)
            {
                self.urgent.logs.lock().entry(key).or_insert(wanted);
            }
        }
    }

    fn add_crowded_logs(&self, work: &DirQueues, now: Monotonic) {
        let (dir, mut due) = (&work.dir, work.crowded_at.lock());
        if now < *due || dir.is_offline() || !dir.space.is_crowded() {
            return;
        }
        *due = now.plus_ms(REST_MS);
        let mut partitions = self.topics.tiered_partitions();
        if dir.space.is_nearly_full() {
            for topic in self.topics_in_grace().into_iter().filter_map(|id| self.topics.by_id(id)) {
                partitions.extend(topic.partitions().filter(|it| it.config().is_in_grace_period(now)).cloned());
            }
        }
        partitions.iter().filter(|it| it.is_in(dir)).for_each(|partition| self.urgent.add(partition));
    }

    /// Returns whether to look again.
    fn look(&self, work: &DirQueues, partition: &Partition, wanted: &mut UrgentLog, now: Now) -> bool {
        let config = partition.config();
        if wanted.is_changed && wanted.looks == 0 && config.topic.cleanup_compact {
            self.cleaner.hurry();
        }
        let is_tiered = wanted.is_changed && config.remote.is_some();
        if is_tiered {
            self.remote.request_tasks(partition.key(), wanted.looks == 0);
        }
        wanted.looks = wanted.looks.saturating_add(1);
        wanted.due = if wanted.looks < QUICK_LOOKS { now.mono } else { now.mono.plus_ms(REST_MS) };
        let is_more = self.retire_one(work, partition, Now { wall: self.steady_now(now), ..now });
        is_more || is_tiered && wanted.looks < TIERED_LOOKS
    }
}
