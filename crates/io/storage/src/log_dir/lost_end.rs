//! Opens logs that have other replicas, and lets one that [lost its end](LostEnd) continue.
//!
//! Until the loss is accepted, the recovery point and the manifest keep the evidence, so a restart finds it again.

use std::path::PathBuf;

use protocol::types::{LeaderEpoch, Offset, Timestamp, TopicPartition, Uuid};

use super::LogDir;
use crate::{
    Checkpoint, DiskError, Log, LogConfig, LostEnd, OpenError, OpenWarning,
    log::basis,
    names::{DirName, parse_dir_name},
};

impl LogDir {
    /// Like [`open_log`](Self::open_log), for a partition that has replicas on other brokers.
    ///
    /// # Errors
    /// Also [`OpenError::LostEnd`], which replaces [`OpenError::Missing`].
    pub fn open_replicated_log(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: LogConfig,
        now: Timestamp,
    ) -> Result<(Log, Vec<OpenWarning>), OpenError> {
        self.open_as(partition, topic_id, config, true, now).map_err(|error| match error {
            OpenError::Missing { .. } => {
                let expected = self.checkpoint(Checkpoint::RecoveryPoint, partition).unwrap_or(Offset::ZERO);
                OpenError::LostEnd(LostEnd { end: Offset::ZERO, epoch: LeaderEpoch::NONE, expected, was_synced: true })
            }
            error => error,
        })
    }

    /// How far a log is known to have been committed before it lost its end, and the leader epoch of the last such
    /// record, or -1. After a crash, the checkpoints lag.
    #[must_use]
    pub fn committed_before(&self, partition: &TopicPartition, lost: LostEnd) -> (LeaderEpoch, Offset) {
        let end = self.checkpoint(Checkpoint::HighWatermark, partition).unwrap_or_default().min(lost.expected);
        (self.epoch_before(partition, end), end)
    }

    /// The leader epoch of the record before `end` according to the manifest, or -1.
    #[must_use]
    pub fn epoch_before(&self, partition: &TopicPartition, end: Offset) -> LeaderEpoch {
        let is_synced = self.checkpoint(Checkpoint::RecoveryPoint, partition) >= Some(end);
        let history = self.shared.epoch_history(partition).filter(|_| is_synced);
        history.and_then(|history| history.exact_epoch_of(end.plus(-1))).unwrap_or(LeaderEpoch::NONE)
    }

    /// Lets a log open at its real end.
    ///
    /// With `may_miss_tombstones`, the log starts empty instead if compaction had already passed that end. That is for
    /// the follower of a leader that does not report which tombstones and transaction markers it has purged: appending
    /// to the old records could bring deleted keys back.
    ///
    /// # Returns
    /// The new name of the directory, if it was [set aside](Self::set_aside).
    ///
    /// # Errors
    /// The disk failed or is full. The call can be repeated.
    pub fn accept_lost_end(
        &self,
        partition: &TopicPartition,
        lost: LostEnd,
        may_miss_tombstones: bool,
        unique: Uuid,
    ) -> Result<Option<PathBuf>, DiskError> {
        let end = lost.end.min(lost.expected);
        let is_outdated = self.checkpoint(Checkpoint::Cleaner, partition).is_some_and(|cleaned| cleaned > end);
        if lost.end == Offset::ZERO || is_outdated && may_miss_tombstones {
            return self.start_empty(partition, unique);
        }
        // Compaction may have removed records in favor of the lost ones. The evidence for that changes below.
        if let committed @ (LeaderEpoch(0..), to) = self.committed_before(partition, lost)
            && end < to
            && self.checkpoint(Checkpoint::Cleaner, partition).is_some()
        {
            basis::create(&*self.shared.disk, &self.path().join(partition.to_string()), committed)?;
        }
        if !lost.was_synced {
            // Without this evidence, recovery truncates the corrupt batch.
            self.set_checkpoint(Checkpoint::HighWatermark, partition, end);
            return self.shared.save(Checkpoint::HighWatermark).map(|()| None);
        }
        self.shortened.lock().insert(partition.clone());
        if lost.end < lost.expected {
            self.corrupt_tails.lock().insert(partition.clone(), end);
        }
        // Restored segments may not be compacted yet. The recovery point is the evidence, so it only changes once
        // recovery has removed the corrupt tail.
        for (kind, limit) in [(Checkpoint::Cleaner, Offset::ZERO), (Checkpoint::HighWatermark, end)] {
            self.shared.set_checkpoint(kind, partition, self.checkpoint(kind, partition).map(|known| known.min(limit)));
            self.shared.save(kind)?;
        }
        Ok(None)
    }

    /// The directories that were [set aside](Self::set_aside), and still exist.
    ///
    /// # Errors
    /// The disk failed.
    pub fn stray_dirs(&self) -> Result<Vec<(TopicPartition, PathBuf)>, DiskError> {
        let strays = self.disk().list(self.path())?.into_iter().filter_map(|entry| {
            match [&*entry.name, entry.name.rsplit_once('.')?.0].map(parse_dir_name) {
                [DirName::Aside, DirName::Partition(partition)] => Some((partition, self.path().join(&entry.name))),
                _ => None,
            }
        });
        Ok(strays.collect())
    }

    /// Lets a closed log open empty. Returns the new name of its directory, if it had one.
    ///
    /// # Errors
    /// The disk failed or is full. The call can be repeated.
    pub fn start_empty(&self, partition: &TopicPartition, unique: Uuid) -> Result<Option<PathBuf>, DiskError> {
        self.finish_beginning()?;
        let aside = self.has_dir(partition).then(|| self.set_aside(partition, unique)).transpose()?;
        self.forget_promise(partition)?;
        Ok(aside)
    }
}
