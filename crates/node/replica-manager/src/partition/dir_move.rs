//! What a partition does for the [mover](crate::log_manager::dir_moves): it has its log copied to another directory,
//! and goes on there.
//!
//! All that readers and writers notice is one wait for a running sync. [`storage::Log::switch`] describes how the logs
//! change places.
//!
//! Source: Kafka `Partition.maybeReplaceCurrentWithFutureReplica`.

use std::sync::Arc;

use protocol::types::Now;
use storage::{AppendError, CopyError, CopyStep, DeletedDir, FutureLog, LogConfig, ReadError};

use super::{Partition, PartitionEffects};
use crate::log_manager::log_dirs::DataDir;

/// The result of an attempt to replace a log by its copy.
#[derive(Debug)]
pub(crate) enum Switched {
    /// The copy is now the log. The old log's directory is to be removed later.
    Done(Option<DeletedDir>),
    /// Not replaced: the copy lacked new records, or there was an error.
    NotYet(Box<FutureLog>, Option<CopyError>),
    /// The log is now in the new directory, which has failed.
    Failed(AppendError),
}

impl Partition {
    /// Begins a move, and returns the log's settings. The log is not compacted until the move ends.
    pub(crate) fn begin_move(&self) -> LogConfig {
        let mut inner = self.lock_log();
        inner.log.begin_move();
        *inner.log.config()
    }

    /// Ends a move that was given up, and asks for a sync.
    pub(crate) fn end_move(&self) -> PartitionEffects {
        self.lock_log().log.end_move();
        PartitionEffects::sync()
    }

    /// The next piece that a copy needs.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) fn copy_step(&self, future: &mut FutureLog, bytes_max: u32) -> Result<CopyStep, ReadError> {
        self.lock_log().log.copy_step(future, bytes_max)
    }

    /// Replaces the log by a copy that has everything. Waits for the disk. Always asks for a sync.
    pub(crate) fn switch(&self, mut future: FutureLog, to: &Arc<DataDir>, now: Now) -> (Switched, PartitionEffects) {
        let prepared = self.lock_log().log.prepare_switch(&mut future, now.wall);
        let settled =
            prepared.and_then(|is_ready| if is_ready { Ok(future.settle().map(|()| true)?) } else { Ok(false) });
        if !matches!(settled, Ok(true)) {
            self.lock_log().log.let_sync();
            return (Switched::NotYet(Box::new(future), settled.err()), PartitionEffects::sync());
        }
        let mut inner = self.lock_log();
        let switch = match inner.log.switch(future, now.wall) {
            Ok(switch) => switch,
            Err(refused) => return (Switched::NotYet(refused.future, refused.error), PartitionEffects::sync()),
        };
        self.left_dir.store(self.dir());
        let from = self.dir.swap(Some(Arc::clone(to)));
        self.schedule_in_new_dir();
        drop(inner);
        from.inspect(|from| from.remove_partition());
        to.add_partition();
        switch.run();
        let mut inner = self.lock_log();
        let is_switched = inner.log.switched();
        self.left_dir.store(None);
        if let Err(error) = &is_switched {
            self.on_append_error(&mut inner, error.clone());
        }
        drop(inner);
        // The sync that follows completes the requests that wait for the disk.
        let switched = match is_switched.and_then(|()| switch.finish()) {
            Ok(old) => Switched::Done(old),
            Err(error) => {
                self.on_append_error(&mut self.lock_log(), error.clone());
                Switched::Failed(error)
            }
        };
        (switched, PartitionEffects::sync())
    }
}
