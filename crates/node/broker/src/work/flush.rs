//! The workers that sync logs. Each one serves a single log directory.

use std::sync::Arc;

use protocol::types::Now;
use replica_manager::{DirQueues, Partition};
use storage::{DiskError, SyncJob};

use super::{Step, ThrottleFn, Worker};
use crate::node::Node;

const LOG_TARGET: &str = "milena_broker::work::syncing";

/// How many workers of a log directory sync partitions one by one. They spend most of their time asleep in the kernel,
/// and concurrent syncs share the file system's journal. With many partitions to sync, as when many groups commit,
/// twice as many workers sync nearly twice as much, and each sync takes less CPU time. More workers gain little.
const SYNCERS_MAX: usize = 16;

/// Many directories divide this number of workers between them, but each gets at least [`SYNCERS_MIN`].
const SYNCERS_TOTAL: usize = 32;
const SYNCERS_MIN: usize = 4;

/// How many workers write to the journal of each log directory. With one, clients would wait for the running sync and
/// then for their own. With more than two, fewer clients would share a sync.
const JOURNAL_SYNCERS: usize = 2;

/// The most partitions that one sync of the journal covers.
const SMALL_SYNCS_MAX: usize = 256;

pub(super) fn journal_workers(node: &Node) -> usize {
    JOURNAL_SYNCERS * node.replicas.dirs.data_count()
}

/// The directory of the `journal` worker with this index.
pub(super) fn journal_dir(node: &Node, index: usize) -> &DirQueues {
    &node.replicas.dir_work[index / JOURNAL_SYNCERS]
}

fn syncers_per_dir(node: &Node) -> usize {
    (SYNCERS_TOTAL / node.replicas.dirs.data_count()).clamp(SYNCERS_MIN, SYNCERS_MAX)
}

pub(super) fn sync_workers(node: &Node) -> usize {
    syncers_per_dir(node) * node.replicas.dirs.data_count()
}

/// The directory of the `sync` worker with this index.
pub(super) fn sync_dir(node: &Node, index: usize) -> &DirQueues {
    &node.replicas.dir_work[index / syncers_per_dir(node)]
}

/// The stages of a sync. Each is a step of its own, so that the simulator can append records, roll segments, and
/// truncate or delete the log in between.
#[derive(Debug, Default)]
pub(super) enum Stage {
    #[default]
    Nothing,
    /// The log has decided what to sync.
    Begun(SyncJob),
    /// The disk has finished, or failed. The log does not know yet.
    Run(SyncJob, Result<(), DiskError>),
}

/// Syncs many partitions with little to sync in one go.
#[derive(Debug, Default)]
pub(super) struct JournalSyncer {
    index: usize,
    begun: Vec<(Arc<Partition>, Box<SyncJob>)>,
    /// The results, once the syncs have run.
    results: Option<Vec<Result<(), DiskError>>>,
}

impl JournalSyncer {
    pub(super) fn new(index: usize) -> Self {
        Self { index, ..Self::default() }
    }
}

impl Worker for JournalSyncer {
    fn step(&mut self, node: &Node, _: Now, _: ThrottleFn<'_>) -> Step {
        let work = journal_dir(node, self.index);
        if let Some(results) = self.results.take() {
            for ((partition, job), result) in self.begun.drain(..).zip(results) {
                node.end_small_sync(&partition, job, result);
            }
        } else if self.begun.is_empty() {
            // Each job keeps its segment open.
            let count_max = SMALL_SYNCS_MAX.min(node.replicas.dirs.limits.journal_segments);
            let partitions = work.syncs.take_up_to(count_max);
            if partitions.is_empty() {
                return Step::Idle;
            }
            for partition in partitions {
                let current = node.replicas.work_of(&partition);
                if !std::ptr::eq(current, work) {
                    // The log has moved since it was queued.
                    current.syncs.push(partition);
                } else if let Some(job) = node.begin_small_sync(&partition) {
                    self.begun.push((partition, job));
                }
            }
        } else {
            self.results = Some(SyncJob::run_together(self.begun.iter().map(|(_, job)| &**job)));
            if work.dir.log_dir.journal_is_turned() {
                work.full_journal.notify_one();
            }
        }
        Step::Again
    }

    fn leave(&mut self, node: &Node, now: Now) {
        while !self.begun.is_empty() {
            self.step(node, now, &mut |_, _, _| true);
        }
    }
}

/// Syncs one partition after the other.
#[derive(Debug, Default)]
pub(super) struct Syncer {
    index: usize,
    partition: Option<Arc<Partition>>,
    stage: Stage,
}

impl Syncer {
    pub(super) fn new(index: usize) -> Self {
        Self { index, ..Self::default() }
    }
}

impl Worker for Syncer {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        if self.partition.is_none() {
            self.partition = sync_dir(node, self.index).large_syncs.take();
        }
        let Some(partition) = &self.partition else { return Step::Idle };
        match std::mem::take(&mut self.stage) {
            Stage::Nothing => match node.begin_sync(partition, now) {
                Some(job) => self.stage = Stage::Begun(job),
                None => self.partition = None,
            },
            Stage::Begun(job) => {
                let result = job.run();
                self.stage = Stage::Run(job, result);
            }
            Stage::Run(job, result) => {
                tracing::debug!(
                    target: LOG_TARGET, ?partition, end = %job.end(), ok = result.is_ok(),
                    "a log was synced"
                );
                node.end_sync(partition, &job, result);
                self.partition = None;
            }
        }
        Step::Again
    }

    fn leave(&mut self, node: &Node, now: Now) {
        while self.partition.is_some() {
            self.step(node, now, &mut |_, _, _| true);
        }
    }
}
