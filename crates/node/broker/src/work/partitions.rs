//! Work on the partitions of a node: its workers sync logs, check for followers that lag, and give up partitions in log
//! directories that have failed.

use std::sync::Arc;

use metadata::config::cordoned_log_dirs;
use protocol::types::{Monotonic, Now};
use replica_manager::{Partition, PartitionListener, Task, working_dir};
use server_common::STALLED_RETRY_MS;
use storage::{DiskError, SmallSync, SyncJob};

use crate::node::Node;

const LOG_TARGET: &str = "milena_broker::work::following";

impl Node {
    /// Checks for followers that lag for too long.
    pub(super) fn look_at_followers(&self, now: Now) {
        for partition in self.replicas.take_changed(Task::Isr) {
            self.apply_effects(&partition, partition.maybe_shrink_isr(now.mono));
        }
    }

    /// Begins to sync a partition that has little to sync. Leaves one with more to the worker `sync`.
    pub(super) fn begin_small_sync(&self, partition: &Arc<Partition>) -> Option<Box<SyncJob>> {
        let (begun, effects) = partition.begin_small_sync();
        self.apply_effects(partition, effects);
        match begun {
            SmallSync::Job(job) => Some(job),
            SmallSync::Large => {
                self.replicas.work_of(partition).large_syncs.push(Arc::clone(partition));
                None
            }
            SmallSync::Nothing => None,
        }
    }

    /// Begins to sync a partition. The caller runs the job and passes the result to [`end_sync`](Self::end_sync).
    /// `None` if everything is synced.
    pub(super) fn begin_sync(&self, partition: &Arc<Partition>, now: Now) -> Option<SyncJob> {
        self.apply_effects(partition, partition.do_mirror_work(now));
        let (job, effects) = partition.begin_sync();
        self.apply_effects(partition, effects);
        job
    }

    /// Takes the result of a sync, and completes what waited for it.
    pub(super) fn end_sync(&self, partition: &Arc<Partition>, job: &SyncJob, result: Result<(), DiskError>) {
        let is_synced = result.is_ok();
        self.apply_effects(partition, partition.end_sync(job, result));
        self.resume_fetching(partition, is_synced);
    }

    /// The same for a sync of the journal.
    pub(super) fn end_small_sync(&self, partition: &Arc<Partition>, job: Box<SyncJob>, result: Result<(), DiskError>) {
        let is_synced = result.is_ok();
        self.apply_effects(partition, partition.end_small_sync(job, result));
        self.resume_fetching(partition, is_synced);
    }

    /// After a sync that lacked disk space or a file descriptor, the fetcher keeps its backoff. Otherwise it would
    /// request the next sync at once, and spin until the shortage ends.
    fn resume_fetching(&self, partition: &Arc<Partition>, is_synced: bool) {
        if is_synced || partition.is_offline() {
            self.replicas.fetchers.synced(partition);
        }
    }

    /// Does what was left because partitions were [stalled](server_common::DiskLock). Returns when to do it again.
    pub(super) fn catch_up(&self, now: Now) -> Option<Monotonic> {
        for (partition, effects) in self.replicas.catch_up() {
            effects.into_iter().for_each(|effects| self.apply_effects(&partition, effects));
            self.replicas.fetchers.refresh(&partition, self.replicas.fetch_fanout(&self.image()));
            if partition.dir().is_some() {
                self.mirroring.fetchers.on_changed(&partition);
            }
            if let Some(dir) = partition.dir().filter(|_| partition.config().remote.is_some()) {
                // It may just have become tiered: see `ReplicaManager::reconfigure`.
                drop(self.replicas.log_starts.save(&dir));
            }
        }
        if self.replicas.delete_late(now) {
            self.begin_coordinating();
        }
        if self.replicas.fetchers.rescue(now.mono) {
            self.workers_changed.notify_one();
        }
        self.replicas.is_behind().then(|| now.mono.plus_ms(STALLED_RETRY_MS))
    }

    /// Queues new replica directories for the broker's next report to the controller. Returns whether there were any.
    pub(super) fn note_places(&self) -> bool {
        let placed = self.replicas.dir_assignments.take();
        let is_any = !placed.is_empty();
        for ((topic_id, index), dir) in placed {
            self.controller_clients.assignments.placed(dir, topic_id, index);
        }
        is_any
    }

    /// Follows `cordoned.log.dirs`, and reports these directories to the controller. The config has no effect before
    /// the cluster has the `metadata.version` for it.
    pub(super) fn cordon_dirs(&self, now: Now) {
        let image = self.image();
        let is_possible = image.metadata_version().has_cordoned_dirs();
        let layers = self.metadata_cache.config_layers(&image);
        let wanted = if is_possible { cordoned_log_dirs(layers, &working_dir()) } else { Ok(Vec::new()) };
        match wanted {
            Ok(paths) => self.replicas.dirs.cordon(&paths),
            // It was set while the file still had the directory.
            Err(error) => tracing::error!(target: LOG_TARGET, %error, "cannot apply cordoned.log.dirs"),
        }
        let dirs = is_possible.then(|| self.replicas.dirs.cordoned_ids());
        self.controller_clients.lifecycle.directories_cordoned(dirs, now.mono);
    }

    /// Gives up partitions in log directories that have failed, and reports these directories to the controller.
    pub(super) fn follow_failures(&self, now: Now) {
        self.give_up_coordinators(&self.replicas.handle_failed_dirs());
        let failed = self.replicas.dirs.failed_ids();
        if failed.is_empty() || self.replicas.dirs.trouble().is_some() {
            return;
        }
        let image = self.image();
        let registered = image.cluster.broker(self.broker_id).map_or(&[][..], |broker| &broker.log_dirs);
        if failed.iter().any(|id| registered.contains(id)) {
            self.controller_clients.lifecycle.directories_failed(failed, now.mono);
        }
    }
}
