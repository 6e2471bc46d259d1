//! The cleaner: decides which log to compact next and how fast, and records the result.
//!
//! Each worker cleans the dirtiest log that is due, and then [selects](selection) the next. With nothing to do, it
//! rests for `log.cleaner.backoff.ms`. [`storage::compaction`] does the actual cleaning.
//!
//! A partition with a corrupt batch is compacted again once it has been repaired. If an intact batch cannot be decoded,
//! the cleaner skips the partition until the node restarts, and the metrics show it with the reason.
//!
//! Only the cleaning itself shows how much space the new segments take. If they do not fit, the cleaner skips that log
//! until clearly more space is free, or for ten minutes, and cleans the others.
//!
//! Source: Kafka `LogCleaner`, `LogCleanerManager`.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use metadata::config::{BrokerLayers, retention::RetentionPolicy};
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Now, Uuid},
};
use server_common::{LockTimeout, Notify, Step, ThrottleFn, Throttler};
use storage::{Checkpoint, CleanError, CleanJob, CleanLimits};

use crate::{ReplicaManager, log_manager::log_dirs::DataDir, partition::Partition};

mod selection;

use selection::Candidates;

const LOG_TARGET: &str = "milena_broker::replicas::cleaner";

/// The name of this work.
pub const CLEANER_WORKER_NAME: &str = "cleaner";

/// How long to skip a log whose new segments did not fit, if no more space is free. Its keys may repeat by then.
const TOO_LARGE_MS: u64 = 600_000;

/// How long a worker pauses when compactions are aborted one after another.
const ABORTED_PAUSE_MS: u64 = 100;

/// The settings of the cleaner. All of them can change while it runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerConfig {
    /// `log.cleaner.threads`.
    pub threads: usize,
    /// One thread's share of `log.cleaner.dedupe.buffer.size`.
    pub map_bytes_max: usize,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// Half of one thread's share of `log.cleaner.io.buffer.size`: a thread has one buffer to read and one to write.
    pub io_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`, for all threads together.
    pub bytes_per_second: f64,
    /// `log.cleaner.backoff.ms`.
    pub backoff_ms: u64,
}

impl CleanerConfig {
    /// Reads the settings from the broker's configuration.
    fn new(layers: BrokerLayers<'_>) -> Self {
        let threads = usize::try_from(layers.int("log.cleaner.threads")).unwrap_or(1).max(1);
        let share = |bytes: i64| usize::try_from(bytes).unwrap_or(0) / threads;
        Self {
            threads,
            map_bytes_max: share(layers.long("log.cleaner.dedupe.buffer.size")),
            load_factor: layers.double("log.cleaner.io.buffer.load.factor"),
            io_bytes: share(layers.int("log.cleaner.io.buffer.size").into()) / 2,
            bytes_per_second: layers.double("log.cleaner.io.max.bytes.per.second"),
            backoff_ms: u64::try_from(layers.long("log.cleaner.backoff.ms")).unwrap_or(0),
        }
    }
}

/// A partition: the id of its topic, and its index.
type Key = (Uuid, i32);

/// A cleaning that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanFailure {
    pub topic: String,
    pub partition: i32,
    pub dir: String,
    pub reason: String,
}

/// The numbers of a worker's last cleaning.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct LastClean {
    seconds: f64,
    map_utilization: f64,
    bytes_read: u64,
    bytes_kept: u64,
    overdue_ms: i64,
}

/// When to try again to clean a log whose new segments did not fit.
#[derive(Clone, Copy, Debug)]
struct TooLarge {
    /// As soon as more than this many bytes are [usable](usable_bytes).
    free: u64,
    /// At this time in any case.
    until: Monotonic,
}

#[derive(Debug, Default)]
struct State {
    running: SortedSet<Key>,
    uncleanable: SortedMap<Key, CleanFailure>,
    too_large: SortedMap<Key, TooLarge>,
    failure: Option<CleanFailure>,
    last_run: Option<Monotonic>,
    candidates: Candidates,
    last: SortedMap<usize, LastClean>,
}

/// The state that all workers share.
#[derive(Debug, Default)]
pub struct LogCleaner {
    /// Serializes selections, so that a stale assessment cannot replace a newer one.
    selecting: Mutex<()>,
    state: Mutex<State>,
    pace: Throttler,
    /// Wakes the workers.
    pub notify: Notify,
    dead: AtomicU64,
    /// How often the workers were asked to end their rest.
    hurries: AtomicU64,
}

impl LogCleaner {
    /// Lets the workers look for logs now, because the rules of one have changed.
    pub(crate) fn hurry(&self) {
        self.hurries.fetch_add(1, Ordering::Relaxed);
        self.notify.notify_one();
    }
}

/// The cleaner's metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CleanerStatus {
    /// Partitions that cannot be cleaned, with the reason.
    pub uncleanable: Vec<CleanFailure>,
    /// The bytes to clean in these partitions, by log directory.
    pub uncleanable_bytes: SortedMap<String, u64>,
    /// The dirty part of the dirtiest log, from 0 to 100.
    pub max_dirty_percent: i64,
    /// Milliseconds since a worker last looked for something to do.
    pub since_last_run_ms: i64,
    /// How much of the memory for keys the last cleaning used, from 0 to 100.
    pub max_buffer_utilization_percent: i64,
    /// How much of what the last cleaning read was written again, from 0 to 100.
    pub recopy_percent: i64,
    /// How long the last cleaning took, in seconds.
    pub max_clean_time_secs: i64,
    /// How long records were overdue when the last cleaning reached them, in seconds.
    pub max_compaction_delay_secs: i64,
    /// Workers that have ended, but should not have.
    pub dead_threads: u64,
    /// The last cleaning that failed.
    pub failure: Option<CleanFailure>,
}

impl ReplicaManager {
    /// The current settings of the cleaner.
    #[must_use]
    pub fn cleaner_config(&self) -> CleanerConfig {
        CleanerConfig::new(self.metadata_cache.config_layers(&self.metadata_cache.image()))
    }
}

impl LogCleaner {
    /// Notes how many workers have ended, but should not have.
    pub fn note_dead(&self, count: usize) {
        self.dead.store(count as u64, Ordering::Relaxed);
    }

    /// The logs whose new segments did not fit at the last try.
    #[must_use]
    pub fn without_space(&self, replicas: &ReplicaManager) -> Vec<Arc<Partition>> {
        let keys = self.state.lock().too_large.keys().copied().collect::<Vec<_>>();
        keys.into_iter()
            .filter_map(|key| replicas.open_partition(key))
            .filter(|one| one.config().topic.cleanup_compact && !one.is_offline())
            .collect()
    }

    /// The current values of the metrics.
    #[must_use]
    pub fn status(&self, replicas: &ReplicaManager, now: Now) -> CleanerStatus {
        let dead_threads = self.dead.load(Ordering::Relaxed);
        let keys: Vec<_> = self.state.lock().uncleanable.keys().copied().collect();
        let mut uncleanable_bytes = SortedMap::new();
        for partition in keys.iter().filter_map(|key| replicas.open_partition(*key)) {
            if !partition.is_stalled(LockTimeout::Long)
                && let Some((cleanable, _)) = partition.cleanable(Now { wall: replicas.steady_now(now), ..now })
            {
                *uncleanable_bytes.entry(dir_name(&partition)).or_default() += cleanable.dirty_bytes;
            }
        }
        let mut state = self.state.lock();
        state.uncleanable.retain(|key, _| replicas.open_partition(*key).is_some());
        let most = |of: fn(&LastClean) -> f64| state.last.values().map(of).fold(0.0, f64::max) as i64;
        let (read, kept) =
            state.last.values().fold((0, 0), |(read, kept), last| (read + last.bytes_read, kept + last.bytes_kept));
        CleanerStatus {
            uncleanable: state.uncleanable.values().cloned().collect(),
            uncleanable_bytes,
            max_dirty_percent: (100.0 * state.candidates.dirtiest_ratio()) as i64,
            since_last_run_ms: state.last_run.map_or(0, |at| now.mono.since(at).as_millis() as i64),
            max_buffer_utilization_percent: most(|last| 100.0 * last.map_utilization),
            recopy_percent: (100 * kept).checked_div(read).unwrap_or(0) as i64,
            max_clean_time_secs: most(|last| last.seconds),
            max_compaction_delay_secs: most(|last| last.overdue_ms as f64 / 1000.0),
            dead_threads,
            failure: state.failure.clone(),
        }
    }
}

/// A cleaning can only use space that the last periodic check has seen, and that is still free.
fn usable_bytes(dir: &DataDir) -> u64 {
    dir.space.status().free.min(dir.disk_bytes().0.try_into().unwrap_or(0))
}

fn dir_name(partition: &Partition) -> String {
    partition.dir().map(|dir| dir.name.clone()).unwrap_or_default()
}

fn key(partition: &Partition) -> Key {
    (partition.topic_id(), partition.index())
}

/// A cleaning in progress.
#[derive(Debug)]
struct Running {
    partition: Arc<Partition>,
    job: CleanJob,
    /// The compaction limits that the job started with. It is aborted if the topic gets looser ones.
    policy: RetentionPolicy,
    is_prepared: bool,
    began: Monotonic,
    /// How many bytes were free then. Space that comes later may be enough, even if this cleaning still fails.
    free: u64,
}

/// One worker of the cleaner.
#[derive(Debug, Default)]
pub struct CleanerWorker {
    index: usize,
    running: Option<Running>,
    rests_until: Monotonic,
    /// Whether its last compaction was aborted.
    was_aborted: bool,
    /// The last number of [hurries](LogCleaner::hurry) and the last `log.cleaner.backoff.ms` that it has seen.
    seen: (u64, u64),
    /// The log directories in which it has compacted logs in this round. Their checkpoints list all logs, so they are
    /// saved when the round ends.
    unsaved: SortedMap<Uuid, Arc<DataDir>>,
}

impl CleanerWorker {
    #[must_use]
    pub fn new(index: usize) -> Self {
        Self { index, ..Self::default() }
    }

    fn end(&mut self, replicas: &ReplicaManager, now: Now, outcome: Result<(), CleanError>) {
        let Some(Running { partition, job, began, free, .. }) = self.running.take() else { return };
        let name = format!("{}-{}", partition.topic(), partition.index());
        let overdue_ms = job.what().overdue_ms;
        let mut failure = None;
        let is_aborted = matches!(outcome, Err(CleanError::Aborted));
        // The cause may persist, as when files were deleted and the log has not noticed yet.
        if std::mem::replace(&mut self.was_aborted, is_aborted) && is_aborted {
            self.rests_until = now.mono.plus_ms(ABORTED_PAUSE_MS);
        }
        match outcome {
            Ok(()) => {
                let cleaned = partition.clean_done(job);
                self.unsaved.extend(partition.dir().map(|dir| (dir.id, dir)));
                protocol::mark!("compaction.completes");
                tracing::info!(
                    target: LOG_TARGET,
                    partition = %name, from = cleaned.from.0, to = cleaned.to.0, read = cleaned.bytes_read,
                    kept = cleaned.bytes_kept, keeps_tombstones = cleaned.keeps_tombstones.then_some(true),
                    "compacted a log"
                );
                let last = LastClean {
                    seconds: now.mono.since(began).as_secs_f64(),
                    map_utilization: cleaned.map_utilization,
                    bytes_read: cleaned.bytes_read,
                    bytes_kept: cleaned.bytes_kept,
                    overdue_ms,
                };
                let mut state = replicas.cleaner.state.lock();
                state.last.insert(self.index, last);
                state.too_large.remove(&key(&partition));
            }
            Err(CleanError::Aborted) => tracing::debug!(target: LOG_TARGET, partition = %name, "stopped a compaction"),
            Err(CleanError::DiskFull) => {
                let again = TooLarge { free: free.saturating_add(free / 8), until: now.mono.plus_ms(TOO_LARGE_MS) };
                if replicas.cleaner.state.lock().too_large.insert(key(&partition), again).is_none() {
                    failure = Some(("not enough free disk space for the compacted segments".to_owned(), false));
                }
            }
            Err(CleanError::Unreadable(error)) => {
                replicas.scrub_offset(&partition, error.base);
                // After a repair, the log can be compacted again.
                failure = partition.damage().is_empty().then(|| (error.to_string(), true));
            }
            Err(CleanError::Disk(error)) => {
                self.rests_until = now.mono.plus_ms(replicas.cleaner_config().backoff_ms);
                failure = Some((partition.clean_failed(error).to_string(), false));
            }
        }
        let mut state = replicas.cleaner.state.lock();
        state.running.remove(&key(&partition));
        if let Some((reason, is_lasting)) = failure {
            tracing::error!(target: LOG_TARGET, partition = %name, %reason, "cannot compact a log");
            let failure = CleanFailure {
                topic: partition.topic().to_owned(),
                partition: partition.index(),
                dir: dir_name(&partition),
                reason,
            };
            if is_lasting {
                state.too_large.remove(&key(&partition));
                state.uncleanable.insert(key(&partition), failure.clone());
            }
            state.failure = Some(failure);
        }
    }

    /// Does the next step: finds a log, finds the newest offsets of its keys, or cleans a group of its segments.
    ///
    /// # Arguments
    /// - `is_in_doubt`: see [`Partition::clean_job`].
    pub fn clean(&mut self, replicas: &ReplicaManager, is_in_doubt: bool, now: Now, pay: ThrottleFn<'_>) -> Step {
        let config = replicas.cleaner_config();
        let Some(running) = &mut self.running else {
            let seen = (replicas.cleaner.hurries.load(Ordering::Relaxed), config.backoff_ms);
            if std::mem::replace(&mut self.seen, seen) == seen && now.mono < self.rests_until {
                return Step::SleepUntil(self.rests_until);
            }
            self.rests_until = now.mono;
            self.running = find(replicas, is_in_doubt, now, &config);
            if self.running.is_none() {
                std::mem::take(&mut self.unsaved).values().for_each(|dir| dir.save_checkpoint(Checkpoint::Cleaner));
                self.rests_until = now.mono.plus_ms(config.backoff_ms);
                return Step::SleepUntil(self.rests_until);
            }
            return Step::Again;
        };
        let mut pace = |bytes| pay(&replicas.cleaner.pace, bytes, config.bytes_per_second);
        let outcome = if running.policy.is_stricter_than(RetentionPolicy::of(&running.partition.config().topic)) {
            Err(CleanError::Aborted)
        } else if running.is_prepared {
            running.job.next_group(&mut pace).and_then(|group| {
                let Some(group) = group else { return Ok(false) };
                let (retired, goes_on) = running.partition.install(group);
                retired.into_iter().for_each(|retired| replicas.discard(retired, now));
                match goes_on {
                    true => Ok(true),
                    false if running.partition.needs_space() => Err(CleanError::DiskFull),
                    false => Err(CleanError::Aborted),
                }
            })
        } else {
            running.is_prepared = true;
            running.job.prepare(&mut pace).map(|()| true)
        };
        match outcome {
            Ok(true) => {}
            Ok(false) => self.end(replicas, now, Ok(())),
            Err(error) => self.end(replicas, now, Err(error)),
        }
        Step::Again
    }

    /// Gives up the cleaning in progress. The files that it has written are removed.
    pub fn give_up(&mut self, replicas: &ReplicaManager) {
        if let Some(running) = self.running.take() {
            replicas.cleaner.state.lock().running.remove(&key(&running.partition));
        }
    }
}

/// Begins to clean the dirtiest of the logs that are due.
fn find(replicas: &ReplicaManager, is_in_doubt: bool, now: Now, config: &CleanerConfig) -> Option<Running> {
    let steady = Now { wall: replicas.steady_now(now), ..now };
    let partition = selection::claim_dirtiest(replicas, steady)?;
    let limits = CleanLimits {
        map_bytes_max: config.map_bytes_max,
        load_factor: config.load_factor,
        io_bytes: config.io_bytes,
        secret: [replicas.random.u64(), replicas.random.u64()],
    };
    let policy = RetentionPolicy { ms: None, bytes: None, ..partition.retention_policy(now.mono) };
    let Some(job) = partition.clean_job(steady, limits, is_in_doubt) else {
        replicas.cleaner.state.lock().running.remove(&key(&partition));
        return None;
    };
    let free = partition.dir().map_or(0, |dir| usable_bytes(&dir));
    Some(Running { partition, job, policy, is_prepared: false, began: now.mono, free })
}
