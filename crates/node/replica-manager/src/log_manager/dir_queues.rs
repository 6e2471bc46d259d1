//! The background work of each log directory. A directory has its own queues and workers, so a disk that hangs delays
//! neither the syncs nor the deletions of another.

use std::{path::Path, sync::Arc};

use parking_lot::Mutex;
use protocol::types::{Monotonic, Now, Timestamp};
use server_common::{LockTimeout, Notify};
use storage::{Checkpoint, DeletedDir, RetiredSegments, SpaceLevel};

use super::{dirty_partitions::Task, log_dirs::DataDir, sync_queue::SyncQueue, trash::Trash};
use crate::{ReplicaManager, partition::Partition, ranking::Ranking};

const LOG_TARGET: &str = "milena_broker::replicas::dir_work";

/// The queues of one log directory. They are not part of [`DataDir`], because queued partitions refer to that.
#[derive(Debug)]
pub struct DirQueues {
    pub dir: Arc<DataDir>,
    /// Partitions whose logs need a sync.
    pub syncs: SyncQueue,
    /// Partitions with more to sync than the journal takes.
    pub large_syncs: SyncQueue,
    /// Notified when the journal needs space.
    pub full_journal: Notify,
    /// Files to remove later.
    pub trash: Trash,
    /// When retention has to visit unchanged logs.
    pub(crate) retention: Mutex<Ranking<Timestamp>>,
    /// When to apply retention early again, if the disk is crowded.
    pub(crate) crowded_at: Mutex<Monotonic>,
}

impl DirQueues {
    pub(crate) fn new(dir: &Arc<DataDir>) -> Self {
        Self {
            dir: Arc::clone(dir),
            syncs: SyncQueue::default(),
            large_syncs: SyncQueue::default(),
            full_journal: Notify::default(),
            trash: Trash::default(),
            retention: Mutex::default(),
            crowded_at: Mutex::default(),
        }
    }

    /// Saves up to where the logs are committed and durable. Only checkpoints that have changed are written.
    pub fn save_checkpoints(&self) {
        for partition in self.dir.take_changed(Task::HighWatermark) {
            if partition.is_stalled(LockTimeout::Long) {
                partition.schedule(Task::HighWatermark);
            } else {
                partition.note_high_watermark();
            }
        }
        Checkpoint::ALL.into_iter().for_each(|kind| self.dir.save_checkpoint(kind));
    }

    /// Starts the journal over, so that it does not get old.
    pub fn turn_journal(&self) {
        if !self.dir.is_offline()
            && let Err(error) = self.dir.log_dir.turn_journal()
        {
            tracing::error!(target: LOG_TARGET, %error, "cannot write a journal");
        }
        self.full_journal.notify_one();
    }
}

impl ReplicaManager {
    /// The queues of a partition's directory. A deleted partition has none, and does no disk I/O, so any will do.
    pub fn work_of(&self, partition: &Partition) -> &DirQueues {
        self.dir_work.iter().find(|work| partition.is_in(&work.dir)).unwrap_or(&self.dir_work[0])
    }

    fn trash_of(&self, log_dir: &Path) -> &Trash {
        let work = self.dir_work.iter().find(|work| work.dir.log_dir.path() == log_dir);
        &work.expect("files are in one of the node's log directories").trash
    }

    /// Queues a sync, unless one is queued.
    pub fn request_sync(&self, partition: &Arc<Partition>) {
        if partition.enter_sync_queue() {
            self.work_of(partition).syncs.push(Arc::clone(partition));
        }
    }

    /// Queues the syncs that are due by `flush.ms`, and those of logs that should get a checkpoint.
    pub fn flush(&self, work: &DirQueues, is_checkpoint_due: impl Fn(&Partition) -> bool, now: Now) {
        for partition in work.dir.take_changed(Task::Flush) {
            if partition.is_stalled(LockTimeout::Long) {
                partition.schedule(Task::Flush);
            } else if partition.tick(is_checkpoint_due(&partition), now) {
                self.request_sync(&partition);
            }
        }
    }

    /// Removes renamed segments after a delay, so that reads in progress can end.
    pub(crate) fn discard(&self, retired: RetiredSegments, now: Now) {
        self.trash_of(retired.log_dir()).add_segments(retired, now);
    }

    /// Removes the directory of a moved or deleted log after a delay, so that reads in progress can end.
    pub(crate) fn discard_dir(&self, dir: DeletedDir, partition: &Partition, now: Now) {
        let delay_ms = partition.config().topic.file_delete_delay_ms.max(0) as u64;
        self.trash_of(dir.log_dir()).add_dir(dir, delay_ms, now);
    }

    /// Removes a directory that an earlier run left behind.
    pub(crate) fn discard_leftover(&self, dir: DeletedDir, now: Now) {
        self.trash_of(dir.log_dir()).add_dir(dir, 0, now);
    }

    /// Checks the free space of a directory, if the last check is long enough ago.
    pub fn check_disk_space(&self, work: &DirQueues, now: Now) {
        let dir = &work.dir;
        if dir.is_offline() {
            return;
        }
        let Some(before) = dir.space.begin_look(now) else { return };
        let reserve = self.metadata_cache.long_config("milena.disk.reserve.bytes");
        match dir.log_dir.look_at_space(u64::try_from(reserve).unwrap_or(0)) {
            Ok(status) => dir.space.looked(before, status, dir.log_dir.path()),
            Err(error) => dir.space.could_not_look(&error),
        }
        if dir.space.status().level >= SpaceLevel::Backpressure {
            work.trash.hurry(now);
        }
    }
}
