//! The partitions that a node hosts, their logs, and the log directories.
//!
//! ```text
//! metadata delta ─▶ topics ─▶ Partition ◀─ handlers, fetchers, log manager, repair
//!                                 │ PartitionEffects
//!                                 └▶ ReplicaManager::apply_effects ─▶ fsync queue, ISR proposals, waiting requests
//! ```
//!
//! | Module | Owns | In Kafka |
//! |---|---|---|
//! | `partition` | [`Partition`]: a log, its role and its waiting requests, under one lock | `Partition` |
//! | `metadata_delta`, `topics` | Which partitions are here, and in which role | `ReplicaManager.applyDelta` |
//! | `fetcher` | Fetches from leaders | `ReplicaFetcherManager` |
//! | `log_manager` | Log directories, loading, flushing, retention, compaction and moves | `LogManager` |
//! | `repair`, `health_checks` | Finding and repairing corruption and other faults | |
//!
//! Tiered storage and mirroring build on this crate, which reaches them only through [`RemoteLog`] and
//! [`PartitionListener`]. Whatever the controller must learn, such as ISR proposals and failed directories, is kept
//! until the broker collects it.

use std::sync::Arc;

use metadata::config::ServerConfig;
use parking_lot::Mutex;
use protocol::types::{Monotonic, Now, Timestamp, Uuid};
use replication::remote_log::PartitionKey;
use server_common::{FailureTracker, LockTimeout, MetadataCache, Random};
use storage::DeletedDir;

mod deferred;
mod fetcher;
mod follower_wakeups;
mod health_checks;
mod led_partitions;
mod log_manager;
mod metadata_delta;
mod partition;
mod ranking;
mod remote_log;
mod repair;
mod replication_quotas;
mod topics;

use deferred::Deferred;
use fetcher::ReplicaFetcherManager;
pub use fetcher::{FetchFanout, fetcher_step, fetcher_step_once, fetcher_workers};
use follower_wakeups::FollowerWakeups;
use health_checks::HealthChecks;
pub use health_checks::{DirectoryChecker, FollowerChecker, HEALTH_CHECK_INTERVAL_MS, LogChecker};
use led_partitions::LedPartitions;
use log_manager::{
    cleaner::LogCleaner, clock::RetentionClock, dir_assignments::DirAssignments, dir_moves::LogDirMover,
    loading::ToOpen, log_start_offsets::LogStartCheckpoints, retention::UrgentRetention, withdrawal::Withdrawals,
};
pub use log_manager::{
    cleaner::{CLEANER_WORKER_NAME, CleanerWorker},
    dir_moves::{dir_move_step, dir_move_workers},
    dir_queues::DirQueues,
    dirty_partitions::Task,
    leader_log_starts::LeaderLogStarts,
    log_dirs::{DataDir, LogDirs, examine_log_dirs, is_only_offline, working_dir},
};
pub use partition::{
    AppendError, CommitStatus, DeletedRecords, FetchIsolation, FetchWaiter, HolePolicy, IntactBatch, LogView,
    MarkerResult, MirrorPosition, MirrorReadiness, MirrorTerm, NotReady, OpenTransaction, Partition, PartitionConfig,
    PartitionEffects, PartitionState, ReadError, ReadInfo, ReadRequest, RetentionView, TransactionEnd, broker_liveness,
    follower::{FetchOutcome, LeaderResponse, NextFetch},
};
pub use remote_log::{Download, RemoteLog, RepairRead, TierState, TimestampLookup};
pub use repair::{
    MirrorRead, MirrorReads, Repairer,
    scrubber::{progress::ScrubProgress, schedule::ScrubSchedule},
};
use repair::{Repairs, lost_ends::LostEnds, scrubber::Scrubber};
use replication_quotas::ReplicationQuotas;
pub use topics::Topic;
use topics::Topics;

const LOG_TARGET: &str = "milena_broker::replicas";

/// Is told about changes to the partitions that this node hosts. No partition is locked during these calls.
pub trait PartitionListener: std::fmt::Debug + Send + Sync {
    /// The partition is new, or its leader, leader epoch or config may have changed.
    fn on_changed(&self, partition: &Arc<Partition>);

    /// The partition was deleted or went offline.
    fn on_removed(&self, partition: &Partition);
}

/// The replicas of a node. See the [module](self).
#[derive(Debug)]
pub struct ReplicaManager {
    config: Arc<ServerConfig>,
    /// The metadata that the node acts on.
    pub metadata_cache: Arc<MetadataCache>,
    /// All topics, with the partitions that this node holds.
    pub topics: Topics,
    pub dirs: LogDirs,
    /// The queues of each directory, in the order of [`LogDirs::all`].
    pub dir_work: Vec<DirQueues>,
    /// Log starts that DeleteRecords has moved, and that a checkpoint has yet to record.
    pub log_starts: LogStartCheckpoints,
    /// Fetch from the leaders of partitions.
    pub fetchers: ReplicaFetcherManager,
    listener: Arc<dyn PartitionListener>,
    /// Followers that have yet to fetch partitions that this node has begun to lead.
    pub follower_wakeups: FollowerWakeups,
    led: LedPartitions,
    /// Replication throttles.
    throttles: ReplicationQuotas,
    /// Compacts logs.
    pub cleaner: LogCleaner,
    /// Moves partitions to other log directories.
    pub mover: LogDirMover,
    pub scrubber: Scrubber,
    pub repairs: Repairs,
    /// The results of the health checks.
    pub checks: HealthChecks,
    /// What the node keeps failing to do.
    pub failures: Arc<FailureTracker>,
    remote: Arc<dyn RemoteLog>,
    /// Directories of partitions that the controller does not know yet.
    pub dir_assignments: DirAssignments,
    /// Partitions that want to propose another ISR to the controller.
    proposing: Mutex<Vec<Arc<Partition>>>,
    /// Logs to open after the start.
    to_open: ToOpen,
    /// Partitions whose logs to open now, after the disk had no space for them.
    late: Mutex<Vec<Arc<Partition>>>,
    /// What is left to do for partitions that were stalled.
    stalled: Deferred,
    /// Replicas that have left the ISR to others, because the disk is full.
    giving_way: Withdrawals,
    /// Replicas that stay closed because they lost the end of their logs.
    lost_ends: Arc<LostEnds>,
    /// Logs whose retention does not wait for the next check.
    urgent: UrgentRetention,
    pub random: Arc<Random>,
    clock: Mutex<RetentionClock>,
}

impl ReplicaManager {
    /// Starts without partitions. [`begin`](Self::begin) takes them up once the metadata are published.
    ///
    /// # Arguments
    /// - `leftovers`: directories that an earlier run left for removal.
    #[must_use]
    pub fn new(
        config: Arc<ServerConfig>,
        metadata_cache: Arc<MetadataCache>,
        remote: Arc<dyn RemoteLog>,
        listener: Arc<dyn PartitionListener>,
        (dirs, leftovers): (LogDirs, Vec<DeletedDir>),
        random: Arc<Random>,
        now: Now,
    ) -> Self {
        let replicas = Self {
            remote,
            scrubber: Scrubber::new(&dirs.metadata().log_dir),
            config,
            metadata_cache,
            topics: Topics::default(),
            dir_work: dirs.all().map(DirQueues::new).collect(),
            log_starts: LogStartCheckpoints::new(&dirs),
            dirs,
            fetchers: ReplicaFetcherManager::default(),
            listener,
            follower_wakeups: FollowerWakeups::default(),
            led: LedPartitions::default(),
            throttles: ReplicationQuotas::default(),
            cleaner: LogCleaner::default(),
            mover: LogDirMover::default(),
            repairs: Repairs::default(),
            checks: HealthChecks::default(),
            failures: Arc::default(),
            dir_assignments: DirAssignments::default(),
            proposing: Mutex::default(),
            to_open: ToOpen::default(),
            late: Mutex::default(),
            stalled: Deferred::default(),
            giving_way: Withdrawals::default(),
            lost_ends: Arc::default(),
            urgent: UrgentRetention::default(),
            random,
            clock: Mutex::default(),
        };
        leftovers.into_iter().for_each(|dir| replicas.discard_leftover(dir, now));
        replicas
    }

    /// Acts on the side effects of a call to a partition: queues a sync or an ISR proposal, and completes waiting
    /// requests. Does not act on a high watermark that moved: only coordinators need that, and the leader of an
    /// internal topic passes it on.
    pub fn apply_effects(&self, partition: &Arc<Partition>, effects: PartitionEffects) {
        if effects.needs_sync {
            self.request_sync(partition);
        }
        if effects.proposes_isr {
            self.proposing.lock().push(Arc::clone(partition));
        }
        if effects.log_start_moved {
            self.log_starts.save_of_follower(partition);
            self.note_deleted_records(partition);
        }
        if effects.is_deferred {
            self.stalled.note_change(partition);
        }
        effects.complete_requests();
    }

    /// Starts the downloads that the reads of one response need; see [`RemoteLog::download`].
    pub fn download_remote(&self, missing: Vec<(Download, i64)>, response_bytes: i64, now: Monotonic) {
        if !missing.is_empty() {
            self.remote.download(missing, response_bytes, now);
        }
    }

    /// The partitions that have wanted to propose another ISR since the last call.
    #[must_use]
    pub fn take_isr_proposals(&self) -> Vec<Arc<Partition>> {
        std::mem::take(&mut *self.proposing.lock())
    }

    /// Opens one by one the logs that are not open yet, including those that the disk had no space for. A log is not
    /// retained, compacted or synced before it is open.
    pub fn open_logs(&self) {
        for partition in self.topics.all_partitions() {
            partition.open_again();
        }
    }

    /// Recovers the logs that a full disk has suspended, without waiting for the next check of the free space.
    pub fn resume_logs(&self, now: Now) {
        for partition in self.topics.all_partitions() {
            if let Some(effects) = partition.resume(now) {
                self.apply_effects(&partition, effects);
            }
        }
    }

    /// How many threads open the logs of one directory.
    #[must_use]
    pub fn recovery_threads(&self) -> usize {
        let threads = self.metadata_cache.int_config("num.recovery.threads.per.data.dir");
        usize::try_from(threads).unwrap_or(1).max(1)
    }

    /// Progress of recovery after an unclean stop: the bytes checked since the start, and the bytes to check in the
    /// logs opened so far.
    #[must_use]
    pub fn recovered_bytes(&self) -> (u64, u64) {
        let dirs = self.dirs.all().map(|dir| dir.log_dir.recovered_bytes());
        dirs.fold((0, 0), |sum, dir| (sum.0 + dir.0, sum.1 + dir.1))
    }

    /// The time to compare the age of records with: the wall clock's, unless that has jumped ahead.
    #[must_use]
    pub fn steady_now(&self, now: Now) -> Timestamp {
        let (steady, jumped) = self.clock.lock().now(now);
        if let Some(ms) = jumped {
            protocol::mark!("retention.ignores-clock-jump");
            tracing::warn!(
                target: LOG_TARGET,
                seconds = ms / 1000,
                "the clock jumped ahead; retention, compaction and offset expiration ignore the jump for an hour"
            );
        }
        steady
    }

    /// By how many milliseconds the wall clock has jumped ahead of [`steady_now`](Self::steady_now).
    #[must_use]
    pub fn clock_ahead_ms(&self) -> i64 {
        self.clock.lock().ahead_ms()
    }

    /// An open partition of this node.
    pub fn open_partition(&self, (topic_id, index): PartitionKey) -> Option<Arc<Partition>> {
        let topic = self.topics.by_id(topic_id)?;
        topic.partition(index).filter(|partition| partition.is_open()).cloned()
    }

    /// The open partitions of this node whose topics are tiered, without those that are stalled.
    pub fn tiered_partitions(&self) -> Vec<Arc<Partition>> {
        let mut partitions = self.topics.tiered_partitions();
        partitions.retain(|partition| partition.config().remote.is_some() && !partition.is_stalled(LockTimeout::Long));
        partitions
    }

    /// Notes where a partition is, for the controller.
    fn placed(&self, dir: &DataDir, topic_id: Uuid, index: i32) {
        self.dir_assignments.add(topic_id, index, dir.id);
    }

    /// Whether a directory has failed, and the metadata do not say so yet.
    pub fn is_failure_unreported(&self, dir: &DataDir) -> bool {
        let image = self.metadata_cache.image();
        let own = image.cluster.broker(self.metadata_cache.broker_id());
        dir.is_offline() && own.is_some_and(|own| own.log_dirs.contains(&dir.id))
    }

    /// Takes the partitions in failed directories offline, and returns them.
    #[must_use]
    pub fn handle_failed_dirs(&self) -> Vec<Arc<Partition>> {
        let mut given_up = Vec::new();
        for dir in self.dirs.take_failed() {
            let reason = dir.log_dir.offline().unwrap_or_default();
            let mut here = self.topics.all_partitions();
            here.retain(|partition| partition.dir().is_some_and(|its| Arc::ptr_eq(&its, &dir)));
            for partition in &here {
                let effects = partition.go_offline();
                self.apply_effects(partition, effects);
                self.fetchers.forget(partition);
                self.listener.on_removed(partition);
            }
            protocol::mark!("dirs.goes-offline");
            tracing::error!(
                target: LOG_TARGET,
                dir = dir.name, %reason, partitions = here.len(),
                "a log directory failed: its partitions are offline until the node restarts"
            );
            given_up.extend(here);
        }
        given_up
    }
}
