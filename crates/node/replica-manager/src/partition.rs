//! One partition of this node: its log, its role, and the requests that wait for either.
//!
//! ```text
//!                        ┌─ Mutex ──────────────────────────────────────┐
//!  Produce ─▶ append ───▶│ log: place, one pwritev   leader: high water-│──▶ unlock ─▶ wake waiting fetches
//!  Fetch ───▶ read ─────▶│ log: find the file range  mark, requests     │──▶ unlock ─▶ sendfile, elsewhere
//!  sync-N ──▶ sync ─────▶│ records to sync ······················· done │──▶ unlock ─▶ keep promises
//!                        └──────────────────────────────────────────────┘
//! ```
//!
//! A handler locks a partition and calls it directly: no thread, queue or message in between. Slow work (syncs,
//! renames, unlinks) runs without the lock, on another thread. No thread holds the locks of two partitions. Side
//! effects come back as a value ([`PartitionEffects`]), and the caller acts on them after the lock is released.
//!
//! Syncs, renames and unlinks run under the lock only when a log is opened, truncated, deleted or moved to another
//! directory, reuses another log's directory name, or saves the compaction basis of another replica. Compaction takes
//! the lock only to select and replace segments.
//!
//! Source: Kafka `Partition`, `ReplicaManager`.

use std::{
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering},
    },
};

use arc_swap::{ArcSwap, ArcSwapOption};
use metadata::{mirror::TopicMirror, topic_name::has_state_of_brokers};
use parking_lot::Mutex;
use protocol::{
    ErrorCode, bugs,
    types::{LeaderEpoch, Now, Offset, ProducerId, Timestamp, TopicPartition, Uuid},
};
use replication::follower::compacted::CompactedCopy;
use server_common::{DiskLock, LockTimeout};
use storage::{
    Checkpoint, DeletedDir, Log, LogConfig, RetiredSegments, StoppedLog, SyncScope,
    disk::wait_in_shortage,
    producer_state::{Producer, SequenceError},
};

use crate::{log_manager::log_dirs::DataDir, remote_log::RemoteLog};

mod compaction;
mod config;
pub(crate) mod dir_move;
mod disk_space;
mod effects;
mod fetch_waiter;
mod flush;
pub(crate) mod follower;
mod leader;
mod lock;
mod mirror_append;
mod mirror_state;
mod read;
mod repair;
mod role;
mod scheduling;
mod suspension;
mod tiering;
mod transactions;

use compaction::CleanedOffsets;
use fetch_waiter::Waiters;
use mirror_state::Mirroring;
use repair::RepairWaits;
use role::Role;

pub use config::PartitionConfig;
pub use effects::PartitionEffects;
pub use fetch_waiter::FetchWaiter;
pub use leader::{CommitStatus, DeletedRecords, broker_liveness};
pub use mirror_append::{IntactBatch, MirrorPosition, MirrorTerm, NotReady};
pub use mirror_state::MirrorReadiness;
pub use read::{FetchIsolation, HolePolicy, ReadError, ReadInfo, ReadRequest};
pub use role::PartitionState;
pub use tiering::{LogView, RetentionView};
pub use transactions::{MarkerResult, OpenTransaction, TransactionEnd};

pub(crate) use compaction::save_source_basis;
pub(crate) use effects::CommitPromise;

const LOG_TARGET: &str = "milena_broker::replicas::partition";

/// Why a batch was not appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// Another node leads, or this node leads in another epoch.
    NotLeader,
    /// Fewer replicas are in sync than `min.insync.replicas`.
    NotEnoughReplicas,
    /// The topic belongs to this mirror, which has not stopped.
    ReadOnly(Arc<TopicMirror>),
    /// The log refused the batch.
    Log(storage::AppendError),
}

impl AppendError {
    /// For a batch with a guard: whether a marker has made that worthless. The marker may be a late one of an earlier
    /// transaction, so the client should try again, and the coordinator is then asked again.
    #[must_use]
    pub fn is_guard_stale(&self) -> bool {
        matches!(self, Self::Log(storage::AppendError::Sequence(SequenceError::Unverified { .. })))
    }

    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        let error = match self {
            Self::NotLeader => return ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::NotEnoughReplicas => return ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::ReadOnly(_) => return ErrorCode::POLICY_VIOLATION,
            Self::Log(error) => error,
        };
        match error {
            storage::AppendError::Sequence(error) => sequence_error(error),
            storage::AppendError::UnexpectedOffset { .. } => ErrorCode::UNKNOWN_SERVER_ERROR,
            storage::AppendError::Malformed(_) => ErrorCode::CORRUPT_MESSAGE,
            storage::AppendError::DiskFull
            | storage::AppendError::ResourceShortage(_)
            | storage::AppendError::Offline(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

/// Kafka's code for an error of a producer or a transaction coordinator.
fn sequence_error(error: &SequenceError) -> ErrorCode {
    match error {
        SequenceError::OutOfOrder { .. } => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        SequenceError::StaleEpoch { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
        SequenceError::OpenTransaction { .. } | SequenceError::Unverified { .. } => ErrorCode::INVALID_TXN_STATE,
        SequenceError::FencedCoordinator { .. } => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
    }
}

impl fmt::Display for AppendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => error.fmt(f),
            Self::ReadOnly(mirror) => write!(f, "the topic is read-only until mirror {} is stopped", mirror.name),
            other => f.write_str(other.code().message()),
        }
    }
}

/// Opens the log of a partition, or logs why that failed. It may be called again, except after
/// [`OpenLogError::Failed`].
pub(crate) type OpenLog = Box<dyn Fn(&PartitionConfig, &PartitionState) -> Result<Log, OpenLogError> + Send>;

/// Why the log of a partition is not open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenLogError {
    /// The disk is full, or the process has no descriptor to spare.
    NoSpace,
    /// The files of the only replica are gone.
    Missing,
    /// It lost its end, and has to wait for the other replicas.
    LostEnd,
    /// Opening failed. The partition is offline until the node restarts.
    Failed,
}

enum State {
    /// No client has asked for the log since the node started, or it could not be opened yet.
    Pending(OpenLog, PartitionState),
    Open(Box<OpenPartition>),
    Failed,
}

struct OpenPartition {
    log: Log,
    state: PartitionState,
    role: Role,
    waiters: Waiters,
    /// The start of the log that a restart would find, while a follower has yet to save a higher one.
    saved_start: Option<Offset>,
    /// Whether this replica has been in sync since the first leader epoch, so that it lacks nothing even if it is
    /// empty.
    was_always_in_sync: bool,
    cleaned: CleanedOffsets,
    repair: RepairWaits,
    absence: follower::Absence,
    copy: CompactedCopy,
    /// As in the configuration.
    remote: Option<Arc<dyn RemoteLog>>,
    /// Set for mirror topics.
    mirroring: Option<Box<Mirroring>>,
    /// Whether this leader has yet to make up for a mirror's producer reset that its log lacks.
    has_missed_reset: bool,
}

pub struct Partition {
    this: Weak<Self>,
    topic: Arc<str>,
    index: i32,
    topic_id: Uuid,
    config: ArcSwap<PartitionConfig>,
    /// The directory of its log. `None` if that directory was unusable when the node started, or the replica was
    /// deleted.
    dir: ArcSwapOption<DataDir>,
    /// The previous directory, while the log's files get their final names in `dir`.
    left_dir: ArcSwapOption<DataDir>,
    state: DiskLock<State>,
    inbox: Mutex<lock::Inbox>,
    /// The flags of the [tasks](super::log_manager::dirty_partitions) that have this partition in their queues.
    scheduled: AtomicU8,
    /// Whether the inbox has changes to make.
    has_changes: AtomicBool,
    /// Whether the log is open, and its directory online.
    is_open: AtomicBool,
    /// Whether the disk had no space to open the log.
    needs_space: AtomicBool,
    /// Whether the log is closed because of [`OpenLogError::LostEnd`].
    has_lost_end: AtomicBool,
    /// Whether the disk was too full for records since `should_give_way` last looked.
    has_refused: AtomicBool,
    /// Whether this replica has left leadership and the ISR to others, because the disk is full.
    gives_way: AtomicBool,
    /// Whether the partition is queued for a sync. Cleared when a sync begins, so that later appends queue it again.
    sync_queued: AtomicBool,
    /// Whether the next sync also writes a checkpoint, which makes the next start quick.
    checkpoint_wanted: AtomicBool,
    offline: AtomicBool,
    /// Whether this follower gets so much that others should not share its link.
    is_busy: AtomicBool,
    last_size: AtomicU64,
    /// How many committed records this follower lacks.
    lag: AtomicI64,
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

impl Partition {
    /// A replica, leader or follower. [`open`](Self::open) opens its log with the given opener. Without a directory the
    /// replica is offline.
    pub(crate) fn new(
        topic: Arc<str>,
        index: i32,
        topic_id: Uuid,
        term: PartitionState,
        config: Arc<PartitionConfig>,
        log: Option<(Arc<DataDir>, OpenLog)>,
    ) -> Arc<Self> {
        let inbox = Mutex::new(lock::Inbox::new(term.clone()));
        let (dir, state) = match log {
            Some((dir, opener)) => (Some(dir), State::Pending(opener, term)),
            None => (None, State::Failed),
        };
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            scheduled: AtomicU8::new(0),
            topic,
            index,
            topic_id,
            config: ArcSwap::new(config),
            offline: AtomicBool::new(dir.is_none()),
            dir: ArcSwapOption::new(dir),
            left_dir: ArcSwapOption::empty(),
            state: DiskLock::new(state),
            inbox,
            has_changes: AtomicBool::new(false),
            is_busy: AtomicBool::new(false),
            is_open: AtomicBool::new(false),
            needs_space: AtomicBool::new(false),
            has_lost_end: AtomicBool::new(false),
            has_refused: AtomicBool::new(false),
            gives_way: AtomicBool::new(false),
            sync_queued: AtomicBool::new(false),
            checkpoint_wanted: AtomicBool::new(false),
            last_size: AtomicU64::new(0),
            lag: AtomicI64::new(0),
        })
    }

    /// Opens the log, unless it is open or the disk had no space for it. Other callers wait meanwhile: they can do
    /// nothing without the log.
    ///
    /// # Returns
    /// Whether it is open.
    pub fn open(&self) -> bool {
        if self.is_open() || self.is_delayed() {
            return self.is_open();
        }
        let mut state = self.lock();
        if let State::Pending(opener, term) = &*state
            && !self.is_delayed()
        {
            let config = self.config.load();
            let opened = opener(&config, term);
            let has_lost_end = matches!(opened, Err(OpenLogError::LostEnd));
            if has_lost_end {
                // Before `offline`, or unclean recovery could take the replica for a failed one.
                self.has_lost_end.store(true, Ordering::Release);
            }
            match opened {
                Ok(log) => {
                    self.last_size.store(log.size(), Ordering::Relaxed);
                    *state = State::Open(Box::new(self.begin(log, term.clone(), &config)));
                    self.is_open.store(true, Ordering::Release);
                    // A task that ran meanwhile has skipped the log, because it was not open.
                    self.schedule_all();
                }
                Err(OpenLogError::NoSpace) => self.needs_space.store(true, Ordering::Release),
                Err(OpenLogError::Missing | OpenLogError::LostEnd) => self.offline.store(true, Ordering::Release),
                Err(OpenLogError::Failed) => {
                    *state = State::Failed;
                    self.offline.store(true, Ordering::Release);
                }
            }
            self.has_lost_end.store(has_lost_end, Ordering::Release);
        }
        self.is_open()
    }

    /// Whether the log is closed because it lost its end.
    #[must_use]
    pub fn has_lost_end(&self) -> bool {
        self.has_lost_end.load(Ordering::Acquire)
    }

    /// Whether the log is closed for now, and a worker will open it.
    #[must_use]
    pub fn opens_later(&self) -> bool {
        self.needs_space() || self.has_lost_end()
    }

    /// Whether a log that is pending could not be opened at the last try.
    fn is_delayed(&self) -> bool {
        self.needs_space() || self.is_offline()
    }

    /// Like [`open`](Self::open), but tries again after the disk had no space, or the files were missing.
    pub(crate) fn open_again(&self) -> bool {
        if let State::Pending(..) = &*self.lock() {
            self.needs_space.store(false, Ordering::Release);
            self.offline.store(false, Ordering::Release);
        }
        self.open()
    }

    /// Whether the log is closed because there was no space or no descriptor to open it.
    /// [`ReplicaManager::open_late`](crate::ReplicaManager) tries again.
    #[must_use]
    pub fn needs_space(&self) -> bool {
        self.needs_space.load(Ordering::Acquire)
    }

    /// Takes the partition offline, because its directory failed. Waiting requests fail.
    pub(crate) fn go_offline(&self) -> PartitionEffects {
        let mark = |this: &Self| {
            this.is_open.store(false, Ordering::Release);
            this.offline.store(true, Ordering::Release);
            this.needs_space.store(false, Ordering::Release);
            this.has_lost_end.store(false, Ordering::Release);
        };
        mark(self);
        self.change_or_defer(move |this, state| {
            // It may have been opened meanwhile.
            mark(this);
            match state {
                State::Pending(..) => *state = State::Failed,
                // Callers that found the partition earlier still hold the log, which now refuses everything.
                State::Open(inner) => return inner.refuse_all(ErrorCode::KAFKA_STORAGE_ERROR),
                State::Failed => {}
            }
            PartitionEffects::default()
        })
    }

    /// For how long to throttle producers, because the disk is getting full.
    #[must_use]
    pub fn throttle_ms(&self) -> u64 {
        self.dir.load().as_ref().map_or(0, |dir| dir.space.throttle_ms())
    }

    /// The directory of its log.
    #[must_use]
    pub fn dir(&self) -> Option<Arc<DataDir>> {
        self.dir.load_full()
    }

    /// Whether its log is in `dir`.
    pub(crate) fn is_in(&self, dir: &DataDir) -> bool {
        self.dir.load().as_deref().is_some_and(|its| std::ptr::eq(its, dir))
    }

    /// The directory to report to clients, who may look for files there. While the log moves, that is the old one.
    #[must_use]
    pub fn named_dir(&self) -> Option<Arc<DataDir>> {
        // Load `dir` first: a move sets `left_dir` before it changes `dir`.
        let dir = self.dir();
        self.left_dir.load_full().or(dir)
    }

    /// Takes the partition out of its directory, after it was deleted.
    pub(crate) fn leave_dir(&self) {
        self.dir.swap(None).inspect(|dir| dir.remove_partition());
    }

    /// Whether the log is open and its directory online.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Starts to use an opened log, in the role that the metadata give this replica.
    fn begin(&self, mut log: Log, term: PartitionState, config: &PartitionConfig) -> OpenPartition {
        let id = self.name();
        let dir = self.dir.load();
        let known = dir.as_ref().and_then(|dir| dir.log_dir.checkpoint(Checkpoint::HighWatermark, &id));
        // Everything below the first segment on the disk is in the remote store, and so it is committed.
        let high_watermark = known.unwrap_or(log.start()).clamp(log.local_start(), log.end());
        if bugs::on("restart-cuts-to-high-watermark") {
            log.truncate_to(high_watermark).expect("the disk is good");
        }
        let role = if term.is_leader {
            if !bugs::on("epoch-begins-with-first-record") {
                log.begin_epoch(term.epoch);
            }
            Role::Leader(Box::new(config.leader(&self.topic, &term, &log, high_watermark)))
        } else {
            Role::Follower { high_watermark }
        };
        let was_always_in_sync = term.epoch == LeaderEpoch(0) && term.is_in_sync;
        let mut inner = OpenPartition {
            log,
            state: term,
            role,
            waiters: Waiters::default(),
            saved_start: None,
            was_always_in_sync,
            cleaned: CleanedOffsets::default(),
            repair: RepairWaits::default(),
            absence: follower::Absence::default(),
            copy: CompactedCopy::default(),
            remote: config.remote.clone(),
            mirroring: None,
            has_missed_reset: false,
        };
        inner.update_mirroring(config);
        // Records that survived a kill in the page cache may have been committed. Sync them now, or readers see the
        // high watermark fall. Only requests for this partition wait for that.
        if inner.role.wants_sync() {
            let _waiting = wait_in_shortage();
            let synced = match inner.log.sync_job(SyncScope::Records) {
                Ok(Some(job)) => {
                    let result = job.run();
                    inner.log.sync_done(&job, result)
                }
                Ok(None) => Ok(inner.log.durable()),
                Err(error) => Err(error),
            };
            let synced = match synced {
                Err(storage::AppendError::DiskFull) => inner.log.sync_only_records(),
                synced => synced,
            };
            match synced {
                Ok(durable) => {
                    if let Some(leader) = inner.role.leader() {
                        leader.synced(durable);
                    }
                }
                Err(error) => {
                    self.on_append_error(&mut inner, error);
                }
            }
        }
        inner
    }

    #[must_use]
    pub fn topic(&self) -> &str {
        &self.topic
    }

    #[must_use]
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    #[must_use]
    pub fn index(&self) -> i32 {
        self.index
    }

    #[must_use]
    pub fn config(&self) -> Arc<PartitionConfig> {
        self.config.load_full()
    }

    /// Replaces the configuration. A log that is not open yet starts with the new one.
    ///
    /// # Arguments
    /// - `term`: a term from the same metadata image, which must take effect at the same moment.
    pub fn set_config(
        &self,
        config: Arc<PartitionConfig>,
        term: Option<PartitionState>,
        draw: u64,
    ) -> PartitionEffects {
        self.change_or_defer(move |this, state| {
            this.config.store(Arc::clone(&config));
            // The cleaner reads the config without the lock, and may have cleared its flag before this store.
            this.schedule_all();
            let effects = term.map_or_else(PartitionEffects::default, |term| state.apply_state(term, this));
            let State::Open(inner) = state else { return effects };
            let headroom = has_state_of_brokers(&this.topic);
            inner.log.set_config(LogConfig { headroom, ..config.log(draw) });
            inner.set_remote(&config);
            let term = &inner.state;
            let is_moved = inner.role.leader().map(|leader| config.set(leader, &this.topic, term));
            inner.update_mirroring(&config);
            effects.merge(PartitionEffects {
                needs_sync: inner.has_mirror_work(),
                ..inner.collect_effects(is_moved == Some(true))
            })
        })
    }

    /// The first offset that may be read.
    #[must_use]
    pub fn log_start(&self) -> Offset {
        self.lock_log().log.start()
    }

    /// The offset of the next record to be written.
    #[must_use]
    pub fn log_end(&self) -> Offset {
        self.lock_log().log.end()
    }

    /// The size of the log in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.lock_log().log.size()
    }

    /// The same without waiting long: of a stalled partition, the size at the last check for syncs.
    #[must_use]
    pub fn recent_size(&self) -> u64 {
        self.try_lock_log(LockTimeout::Long)
            .map_or_else(|| self.last_size.load(Ordering::Relaxed), |inner| inner.log.size())
    }

    /// One past the last committed record.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.lock_log().role.high_watermark()
    }

    /// Records the high watermark for the next checkpoint.
    pub fn note_high_watermark(&self) {
        // Keep the lock, so that a truncation cannot lower the high watermark in between.
        let inner = self.lock_log();
        if inner.log.end() > Offset::ZERO
            && let Some(dir) = self.dir()
        {
            dir.log_dir.set_checkpoint(Checkpoint::HighWatermark, &self.name(), inner.role.high_watermark());
        }
    }

    /// The epoch of its leader, this node or another.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.lock_log().state.epoch
    }

    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic(), self.index)
    }

    /// Whether the log or its directory has failed.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    fn on_append_error(&self, inner: &mut OpenPartition, error: storage::AppendError) -> AppendError {
        if error == storage::AppendError::DiskFull {
            self.note_refusal();
        }
        if inner.log.is_suspended() {
            self.suspend(inner);
        } else if let storage::AppendError::Offline(reason) = &error
            && !self.offline.swap(true, Ordering::AcqRel)
        {
            // Work that was under way meets a replica that has just moved away, or whose topic is gone.
            if !inner.log.is_deleted() {
                let partition = format!("{}-{}", self.topic, self.index);
                tracing::error!(target: LOG_TARGET, %partition, %reason, "a log is offline");
            }
            for (promise, response) in inner.role.refuse_all(ErrorCode::KAFKA_STORAGE_ERROR) {
                promise.complete(response);
            }
        }
        AppendError::Log(error)
    }

    /// The producers that the log remembers. Those that have been silent for too long are forgotten first.
    #[must_use]
    pub fn producers(&self, now: Now) -> Vec<(ProducerId, Producer)> {
        let mut inner = self.lock_log();
        inner.log.expire_producers(now.wall);
        inner.log.producers().producers().iter().map(|(&id, producer)| (id, *producer)).collect()
    }

    /// Forgets silent producers, and takes out the segments that retention deletes. Also returns whether more are due,
    /// which have to wait for a sync or for space.
    #[must_use = "the files stay until they are removed"]
    pub fn enforce_retention(&self, now: Now) -> (Option<RetiredSegments>, bool) {
        let is_crowded = self.dir().is_some_and(|dir| dir.space.is_crowded());
        let mut guard = self.lock_log();
        let inner = guard.without_scheduling();
        let extent = |log: &Log| (log.local_start(), log.segment_bases().len(), log.active_segment());
        let before = extent(&inner.log);
        self.apply_retention_policy(inner, now.mono);
        inner.log.expire_producers(now.wall);
        let high_watermark = inner.role.high_watermark();
        // Only where space is short: Kafka Streams deletes all records of some topics twice a minute.
        let rolled = if is_crowded { inner.log.roll_if_deleted(now.wall, high_watermark) } else { Ok(()) };
        // Without space for a new segment, the older ones make room for the next try.
        let retired = inner.log.retire_segments(now.wall, high_watermark);
        let lacks_space = rolled.as_ref().is_err_and(storage::AppendError::is_transient);
        let is_more = lacks_space || inner.log.has_due_segments(now.wall, high_watermark);
        if extent(&inner.log) != before || is_more || retired.is_err() {
            self.schedule_all();
        }
        match retired {
            Ok(retired) => {
                if retired.is_some() {
                    inner.waiters.mark_changed();
                }
                (retired, is_more)
            }
            Err(error) => {
                // A full disk has a line of its own, and this is tried again every few seconds.
                let may_pass = error.is_transient();
                let error = self.on_append_error(inner, error);
                if !may_pass {
                    let partition = format!("{}-{}", self.topic, self.index);
                    tracing::warn!(target: LOG_TARGET, %partition, %error, "retention failed");
                }
                (None, is_more)
            }
        }
    }

    /// When to call [`enforce_retention`](Self::enforce_retention) again if the partition does not change.
    pub(crate) fn retention_deadline(&self) -> Option<Timestamp> {
        let inner = self.lock_log();
        inner.log.retention_deadline().filter(|_| inner.log.is_usable())
    }

    /// Stops the log cleanly.
    ///
    /// # Errors
    /// The stop is not clean, and the next start recovers.
    pub fn stop(&self) -> Result<StoppedLog, AppendError> {
        self.lock_log().log.stop().map_err(AppendError::Log)
    }

    /// Stops the log and renames its directory for deletion, because the topic or this replica was deleted. Waiting
    /// produces get `code`. A log that is not open is not recovered for that.
    ///
    /// # Returns
    /// `None` if the partition or its log directory is stalled, or a sync is running: call it again. After an error,
    /// the directory may or may not be gone after a restart.
    pub(crate) fn delete(
        &self,
        unique: Uuid,
        code: ErrorCode,
    ) -> Option<(Result<Option<DeletedDir>, String>, PartitionEffects)> {
        // The caller applies the metadata for the whole node, and the rename would hang even if the lock is free.
        if self.dir().is_some_and(|dir| dir.is_suspect()) && !bugs::on("deletion-hangs-in-stalled-dir") {
            return None;
        }
        let mut state = self.try_lock(LockTimeout::Short)?;
        let inner = match &mut *state {
            State::Open(inner) if self.is_open() || inner.log.is_suspended() => inner,
            State::Pending(..) => {
                *state = State::Failed;
                self.needs_space.store(false, Ordering::Release);
                let id = self.name();
                let deleted = self.dir().map_or(Ok(None), |dir| dir.log_dir.delete_closed(&id, unique));
                return Some((deleted.map_err(|error| error.to_string()), PartitionEffects::default()));
            }
            State::Open(_) | State::Failed => return Some((Ok(None), PartitionEffects::default())),
        };
        if !inner.log.try_cancel_renames() || !inner.log.try_cancel_sync() {
            return None;
        }
        let deleted = inner.log.delete(unique);
        Some((deleted.map_err(|error| error.to_string()), inner.retire(code)))
    }

    /// Stops leading while the [deletion](Self::delete) has to wait. Does nothing if the partition is stalled.
    pub(crate) fn retire(&self, code: ErrorCode) -> PartitionEffects {
        match self.try_lock(LockTimeout::Short).as_deref_mut() {
            Some(State::Open(inner)) => inner.retire(code),
            _ => PartitionEffects::default(),
        }
    }
}

impl OpenPartition {
    /// Ends the role of a replica that this node no longer holds.
    fn retire(&mut self, code: ErrorCode) -> PartitionEffects {
        let effects = self.refuse_all(code);
        // Requests that wait elsewhere still have this partition, and must not take it for one that has failed.
        if !bugs::on("deleted-replica-leads") {
            (self.state.is_leader, self.role) = (false, Role::Follower { high_watermark: self.role.high_watermark() });
        }
        effects
    }

    /// Ends all waiting: produces get `code`, and fetches look again and find the reason.
    fn refuse_all(&mut self, code: ErrorCode) -> PartitionEffects {
        PartitionEffects {
            produces_to_complete: self.role.refuse_all(code),
            fetches_to_wake: self.waiters.take_all(),
            ..PartitionEffects::default()
        }
    }
}
