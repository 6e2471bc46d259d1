//! Opens the logs of partitions, when a client asks for one or a worker gets to it.
//!
//! [`ToOpen`] lists the logs to open after a start. The workers of `work/log_loading.rs` open them.
//!
//! Opening a log after a kill takes a little space. If there is none, not even in the reserve, the partition is offline
//! until there is. The directory notes that, and [`ReplicaManager::open_late`] tries one log after the other again: as
//! soon as more space is free than at the last try, and every 30 seconds. Requests do not try, because each would read
//! the log up to that point again. A log that finds no descriptor waits in the same way, but only for a second.
//!
//! A replicated log that lost its end or all its files stays closed until that is safe: see
//! [`crate::repair::lost_ends`].

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use metadata::topic_name::has_state_of_brokers;
use parking_lot::Mutex;
use protocol::{
    bugs,
    sorted::SortedMap,
    types::{LeaderEpoch, Now, Offset, Timestamp, TopicPartition, Uuid},
};
use replication::{lost_end::Resolution, remote_log::PartitionKey};
use server_common::MetadataCache;
use storage::{Log, LogConfig, OpenError, OpenWarning};

use crate::{
    ReplicaManager,
    log_manager::log_dirs::DataDir,
    partition::{OpenLogError, Partition, PartitionConfig, PartitionState},
    repair::lost_ends::LostEnds,
};

const LOG_TARGET: &str = "milena_broker::replicas::opening";

/// What it takes to open the log of a partition later.
pub(crate) struct LogOpener {
    pub(crate) metadata_cache: Arc<MetadataCache>,
    pub(crate) lost_ends: Arc<LostEnds>,
    pub(crate) dir: Arc<DataDir>,
    pub(crate) id: TopicPartition,
    pub(crate) topic_id: Uuid,
    pub(crate) draw: u64,
    pub(crate) unique: Uuid,
    pub(crate) now: Timestamp,
}

impl LogOpener {
    /// Opens the log, and reports what it found to the operator.
    pub(crate) fn open(&self, config: &PartitionConfig, term: &PartitionState) -> Result<Log, OpenLogError> {
        let Self { dir, id, .. } = self;
        let resolution = self.lost_ends.resolution(&self.metadata_cache, self.key(), term.epoch);
        // A leader has to compare its log with the remote store too.
        let remote = config.remote.as_ref().filter(|_| resolution == Some(Resolution::Lead));
        let truncation = config.truncation(self.key().1);
        let remote_end =
            remote.map(|remote| remote.remote_end(self.key(), truncation).ok_or(OpenLogError::LostEnd)).transpose()?;
        if resolution.is_none() && self.lost_ends.contains(self.key()) {
            return Err(OpenLogError::LostEnd);
        }
        match self.open_log(config, term, resolution, remote_end) {
            Ok((log, warnings)) => {
                self.lost_ends.remove(self.key());
                for warning in warnings {
                    match warning {
                        OpenWarning::Damaged(damage) => {
                            protocol::mark!("repair.finds-hole-at-startup");
                            tracing::error!(
                                target: LOG_TARGET,
                                partition = %id, %damage,
                                "found corrupt records; all other records remain available"
                            );
                        }
                        warning => tracing::warn!(target: LOG_TARGET, partition = %id, %warning, "opened a log"),
                    }
                }
                Ok(log)
            }
            Err(error) if error.is_full() => {
                if dir.space.is_too_little() {
                    protocol::mark!("space.defers-log");
                    tracing::error!(
                        target: LOG_TARGET,
                        partition = %id, %error,
                        "the disk is too full to open a log: this partition, and possibly others, are offline until \
                         space is freed. Delete topics, or files that do not belong to Milena; the logs are then \
                         opened without a restart"
                    );
                }
                Err(OpenLogError::NoSpace)
            }
            Err(error) if error.is_shortage() => {
                if dir.space.lacks_descriptors() {
                    protocol::mark!("files.defers-log");
                    tracing::warn!(
                        target: LOG_TARGET, partition = %id, %error,
                        "temporarily unable to open a log; retrying"
                    );
                }
                Err(OpenLogError::NoSpace)
            }
            Err(OpenError::LostEnd(lost)) => {
                if self.lost_ends.insert(self.key(), lost) {
                    protocol::mark!("lost-end.stays-offline");
                    tracing::error!(
                        target: LOG_TARGET,
                        partition = %id, end = %lost.end, expected = %lost.expected,
                        "cannot open a log that lost its end: the replica stays offline until another replica \
                         becomes leader. If none does, run `milena cluster describe`"
                    );
                }
                Err(OpenLogError::LostEnd)
            }
            Err(error) => {
                self.lost_ends.remove(self.key());
                tracing::error!(
                    target: LOG_TARGET, partition = %id, %error,
                    "cannot open a log; the partition is offline"
                );
                Err(if matches!(error, OpenError::Missing { .. }) {
                    OpenLogError::Missing
                } else {
                    OpenLogError::Failed
                })
            }
        }
    }

    fn open_log(
        &self,
        config: &PartitionConfig,
        term: &PartitionState,
        resolution: Option<Resolution>,
        remote_end: Option<(LeaderEpoch, Offset)>,
    ) -> Result<(Log, Vec<OpenWarning>), OpenError> {
        let Self { dir, id, topic_id, .. } = self;
        let log_config = LogConfig { headroom: has_state_of_brokers(&id.topic), ..config.log(self.draw) };
        let open = || match term.replicas.len() > 1 && !bugs::on("replica-with-lost-end-leads") {
            true => dir.log_dir.open_replicated_log(id, *topic_id, log_config, self.now),
            false => dir.log_dir.open_log(id, *topic_id, log_config, self.now),
        };
        // An election is void if the log has lost more since it reported its end.
        let resolve = |lost| {
            let valid = resolution.filter(|it| *it != Resolution::Lead || !self.lost_ends.is_new(self.key(), lost));
            valid.or(bugs::on("lost-end-is-accepted-at-once").then_some(Resolution::Lead))
        };
        match open() {
            Err(OpenError::OtherTopic { .. }) => dir.set_aside(id, self.unique),
            Err(OpenError::LostEnd(lost)) => match resolve(lost) {
                Some(Resolution::Follow) => {
                    // Keep the files if possible: they may have the last copy of a hole in the leader's log.
                    let may_miss_tombstones = !self.lost_ends.leader_reports_purged(self.key());
                    let aside = dir.log_dir.accept_lost_end(id, lost, may_miss_tombstones, self.unique)?;
                    protocol::mark!("lost-end.follows");
                    tracing::warn!(
                        target: LOG_TARGET,
                        partition = %id, end = %lost.end, expected = %lost.expected,
                        old_files = aside.as_ref().map(|path| tracing::field::display(path.display())),
                        "this replica lost the end of its log and is fetching the missing records from the leader"
                    );
                }
                Some(Resolution::Lead) => {
                    let aside = match remote_end > Some((lost.epoch, lost.end)) {
                        // A leader with an empty log continues after the last remote segment.
                        true => dir.log_dir.start_empty(id, self.unique)?,
                        false => dir.log_dir.accept_lost_end(id, lost, false, self.unique)?,
                    };
                    protocol::mark!("lost-end.leads");
                    tracing::error!(
                        target: LOG_TARGET,
                        partition = %id, end = %lost.end, expected = %lost.expected,
                        old_files = aside.as_ref().map(|path| tracing::field::display(path.display())),
                        "this replica became leader despite losing the end of its log, because no available replica \
                         has more records: acknowledged records may be lost"
                    );
                }
                Some(Resolution::Alone) | None => return Err(OpenError::LostEnd(lost)),
            },
            // A shorter unsynced end looks like a torn write, so only the report shows the loss.
            Ok((log, _))
                if resolution == Some(Resolution::Lead)
                    && let Some(reported) = self.lost_ends.get(self.key()).filter(|it| log.end() < it.end) =>
            {
                let epoch = log.epochs().epoch_of(log.end().plus(-1)).unwrap_or(LeaderEpoch::NONE);
                return Err(OpenError::LostEnd(storage::LostEnd { end: log.end(), epoch, ..reported }));
            }
            opened => return opened,
        }
        open()
    }

    fn key(&self) -> PartitionKey {
        (self.topic_id, self.id.partition)
    }
}

/// The logs to open after a start.
#[derive(Debug, Default)]
pub(crate) struct ToOpen {
    /// `None` until the first worker asks.
    left: Mutex<Option<Left>>,
    opened: AtomicUsize,
}

#[derive(Debug)]
struct Left {
    /// The partitions that are left, by log directory.
    dirs: SortedMap<Uuid, VecDeque<Arc<Partition>>>,
    /// How many there were in total.
    all: usize,
}

impl Left {
    fn new(partitions: Vec<Arc<Partition>>) -> Self {
        let mut dirs = SortedMap::<_, VecDeque<_>>::new();
        for partition in partitions {
            // A partition without a directory is offline, and has no log to open.
            if let Some(dir) = partition.dir() {
                dirs.entry(dir.id).or_default().push_back(partition);
            }
        }
        let all = dirs.values().map(VecDeque::len).sum();
        Self { dirs, all }
    }
}

impl ReplicaManager {
    fn with_left<R>(&self, f: impl FnOnce(&mut Left) -> R) -> R {
        f(self.to_open.left.lock().get_or_insert_with(|| Left::new(self.topics.all_partitions())))
    }

    /// Opens the next log after a start.
    ///
    /// # Arguments
    /// - `worker`: the number of the worker. Each directory has `num.recovery.threads.per.data.dir` of them.
    ///
    /// # Returns
    /// Whether there was a log left to open.
    pub fn open_next(&self, worker: usize) -> bool {
        let next = self.with_left(|left| {
            let dir = worker % left.dirs.len().max(1);
            left.dirs.values_mut().nth(dir)?.pop_front()
        });
        let Some(partition) = next else { return false };
        partition.open();
        self.to_open.opened.fetch_add(1, Ordering::Relaxed);
        true
    }

    /// How many logs have been opened after the start, and how many there were to open.
    pub fn opened(&self) -> (usize, usize) {
        let all = self.with_left(|left| left.all);
        (self.to_open.opened.load(Ordering::Relaxed), all)
    }

    /// Whether to try again to open logs that the disk had no space for.
    pub fn may_open_late(&self, now: Now) -> bool {
        self.dirs.all().any(|dir| dir.space.may_be_enough(now.mono))
    }

    /// Tries again to open one log that the disk had no space for.
    ///
    /// # Returns
    /// Whether there may be another one to try now.
    pub fn open_late(&self, now: Now) -> bool {
        let mut late = self.late.lock();
        if late.is_empty() {
            if !self.may_open_late(now) {
                return false;
            }
            let dirs = self.dirs.all().filter(|dir| dir.space.may_be_enough(now.mono)).collect::<Vec<_>>();
            // Before looking at the partitions, so that one that fails from now on is noted again.
            dirs.iter().for_each(|dir| dir.space.is_enough());
            *late = self.topics.all_partitions();
            late.retain(|partition| partition.needs_space());
            for dir in dirs {
                if late.iter().any(|partition| partition.dir().is_some_and(|its| Arc::ptr_eq(&its, dir))) {
                    dir.space.is_too_little();
                } else {
                    tracing::info!(target: LOG_TARGET, dir = dir.name, "all logs that had to wait are open");
                }
            }
        }
        let (partition, dir) = loop {
            let Some(partition) = late.pop() else { return false };
            if let Some(dir) = partition.dir().filter(|dir| dir.space.may_be_enough(now.mono)) {
                break (partition, dir);
            }
        };
        drop(late);
        if let Some(effects) = partition.resume(now) {
            self.apply_effects(&partition, effects);
        }
        if partition.open_again() {
            // It may have a leader to follow.
            self.fetchers.follow(&partition, self.fetch_fanout(&self.metadata_cache.image()));
        } else if partition.needs_space() {
            // Ask the disk: the last known number may be from before it was full.
            dir.space.is_still_too_little(u64::try_from(dir.disk_bytes().0).unwrap_or(0), now.mono);
        }
        true
    }
}
