//! Moves of partitions between log directories: those that a start finds, and new ones.
//!
//! `log::moving` explains the names. After all directories have begun, and before a log is opened, [`settle_moves`]
//! looks at them together. If a copy was already chosen as the log, it gets its final name. Otherwise the partition is
//! still where it was, and the move continues.
//!
//! Source: Kafka `LogManager.recoverAbandonedFutureLogs`, `ReplicaManager.maybeAddLogDirFetchers`.

use protocol::{
    bugs,
    types::{Timestamp, TopicPartition, Uuid},
};

use super::LogDir;
use crate::{
    LogConfig,
    checkpoint::Checkpoint,
    disk::{DiskError, wait_in_shortage, write_file},
    log::{DeletedDir, FutureLog, Log, OpenError, OpenWarning},
    manifest::Change,
    names::{can_be_moved, deleted_dir_name, future_dir_name, stray_dir_name},
};

/// A move that an earlier run of the node did not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnfinishedMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The directory that it is in.
    pub from: Uuid,
    /// The directory that it moves to.
    pub to: Uuid,
}

/// What the metadata says about a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The id of its topic.
    pub topic_id: Uuid,
    /// The log directory that it is in.
    pub directory_id: Uuid,
}

/// What happened to the moves that were interrupted when the last run ended.
#[derive(Debug, Default)]
pub struct SettledMoves {
    /// Moves to continue. These partitions are not compacted until the moves continue or are cancelled.
    pub unfinished: Vec<UnfinishedMove>,
    /// Copies that are no longer needed, to be deleted.
    pub stale: Vec<DeletedDir>,
}

/// Cleans up the moves that were interrupted when the last run of the node ended.
///
/// If the log of a copy is gone, the copy becomes the log if the old one was renamed for it. Otherwise it does so only
/// if all directories are online, none of them misses the partition, and the metadata places it where the copy is: that
/// is how Apache Kafka leaves such a move. The copy of a partition that no longer exists is deleted.
///
/// If a directory fails in the process, it is offline afterwards.
///
/// # Arguments
/// - `dirs`: the directories that are online, after [`LogDir::begin`].
/// - `are_all`: whether these are all directories of the node.
/// - `assigned`: the metadata of a partition, if there are any.
pub fn settle_moves(
    dirs: &[&LogDir],
    are_all: bool,
    assigned: impl Fn(&TopicPartition) -> Option<Assigned>,
) -> SettledMoves {
    let mut settled = SettledMoves::default();
    for to in dirs {
        let futures = to.shared.books.lock().futures.clone();
        for (partition, unique) in futures {
            if let Err(error) = settle(dirs, are_all, to, &partition, unique, assigned(&partition), &mut settled) {
                to.shared.fail(&error);
            }
        }
    }
    for dir in dirs {
        // A power cut may have removed the manifest's line about the removal of the partition.
        let promised: Vec<_> = dir.shared.books.lock().promised.keys().cloned().collect();
        for partition in promised.iter().filter(|partition| dirs.iter().any(|dir| dir.has_dir(partition))) {
            if let Err(error) = dir.forget_promise(partition) {
                dir.shared.fail(&error);
            }
        }
    }
    settled
}

fn settle(
    dirs: &[&LogDir],
    are_all: bool,
    to: &LogDir,
    partition: &TopicPartition,
    unique: Uuid,
    assigned: Option<Assigned>,
    settled: &mut SettledMoves,
) -> Result<(), DiskError> {
    let stored = to.topic_id_in(&future_dir_name(partition, unique))?;
    let assigned = assigned.filter(|assigned| stored.is_none_or(|stored| stored == assigned.topic_id));
    let from = dirs.iter().find(|dir| dir.has_dir(partition));
    let (Some(assigned), false) = (assigned, from.is_some_and(|from| from.directory_id() == to.directory_id())) else {
        settled.stale.extend(to.remove_future(partition)?);
        return Ok(());
    };
    if let Some(from) = from {
        from.shared.books.lock().leaving.insert(partition.clone());
        let (from, to) = (from.directory_id(), to.directory_id());
        settled.unfinished.push(UnfinishedMove { partition: partition.clone(), from, to });
        return Ok(());
    }
    let is_decided = dirs.iter().any(|dir| dir.shared.books.lock().deleted.contains(&unique));
    let is_missed = dirs.iter().any(|dir| dir.shared.books.lock().promised.contains_key(partition));
    let is_nowhere = are_all && !is_missed;
    if is_decided || is_nowhere && assigned.directory_id == to.directory_id() {
        if is_decided || stored.is_some() {
            return to.promote(partition, unique);
        }
        // Its records may belong to a deleted topic with the same name.
        return to.set_future_aside(partition, unique);
    }
    // A log without records has no directory, and is where the metadata places it.
    if let Some(from) = dirs.iter().find(|dir| is_nowhere && dir.directory_id() == assigned.directory_id) {
        let (from, to) = (from.directory_id(), to.directory_id());
        settled.unfinished.push(UnfinishedMove { partition: partition.clone(), from, to });
    }
    Ok(())
}

impl LogDir {
    /// The id of the directory in the metadata; zero if it was formatted before directories had ids.
    #[must_use]
    pub fn directory_id(&self) -> Uuid {
        self.meta.directory_id.unwrap_or_default()
    }

    /// Whether a partition can be moved at all. If the name of its topic has more than 213 characters, its copy cannot
    /// have a name.
    #[must_use]
    pub fn can_be_moved(partition: &TopicPartition) -> bool {
        can_be_moved(partition)
    }

    /// Whether there is a copy of a partition here that has not become the log yet.
    #[must_use]
    pub fn has_future(&self, partition: &TopicPartition) -> bool {
        self.shared.books.lock().futures.contains_key(partition)
    }

    /// Creates the directory for the copy of a partition, so that the next start knows about the move even if nothing
    /// was copied.
    ///
    /// # Errors
    /// The disk is full, there is a [`NameConflict`](super::NameConflict), or the directory is now offline.
    pub fn make_future(&self, partition: &TopicPartition, topic_id: Uuid, unique: Uuid) -> Result<(), DiskError> {
        if self.has_future(partition) {
            return Ok(());
        }
        let _waiting = wait_in_shortage();
        let _claim = self.shared.claim_name(partition).map_err(|error| match error {
            OpenError::Disk(error) => error,
            conflict => DiskError::new("create a replica in", &self.shared.root, std::io::Error::other(conflict)),
        })?;
        // These offsets belong to a log that was here before.
        for kind in Checkpoint::ALL {
            self.shared.set_checkpoint(kind, partition, None);
            self.shared.save(kind)?;
        }
        let (disk, dir) = (&*self.shared.disk, self.shared.root.join(future_dir_name(partition, unique)));
        let made = disk.create_dir(&dir).and_then(|()| {
            write_file(disk, &dir.join(crate::PARTITION_METADATA), &crate::partition_metadata(topic_id)).map(|_| ())
        });
        if let Err(error) = &made
            && !error.is_full()
        {
            self.shared.fail(error);
        }
        made?;
        self.shared.books.lock().futures.insert(partition.clone(), unique);
        Ok(())
    }

    /// The copy of a log that will replace it: the one from an earlier run if it is usable, or a new one without
    /// records. It must not be open already. This may take as long as opening a log.
    ///
    /// # Arguments
    /// - `config`: the configuration of the log.
    /// - `unique`: makes the name of its directory unique.
    ///
    /// # Errors
    /// Only [`OpenError::Disk`] and [`OpenError::NameConflict`].
    pub fn future_log(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: &LogConfig,
        unique: Uuid,
        now: Timestamp,
    ) -> Result<FutureLog, OpenError> {
        let _waiting = wait_in_shortage();
        self.finish_beginning()?;
        self.forget_clean_shutdown()?;
        self.save_if_suspended(partition)?;
        // The log handles retention, and the copy removes the same segments.
        let config = LogConfig { delete_old_segments: false, headroom: false, ..*config };
        let known = self.shared.books.lock().futures.get(partition).copied();
        if let Some(unique) = known {
            match Log::open(&self.shared, self.open_input(partition, Some(unique), topic_id, config, true, now)) {
                Ok((log, warnings)) if !warnings.iter().any(|warning| matches!(warning, OpenWarning::Damaged(_))) => {
                    return Ok(FutureLog::new(log, bugs::on("stale-future-goes-on")));
                }
                Err(error @ (OpenError::Disk(_) | OpenError::NameConflict(_))) => return Err(error),
                Ok(_) | Err(OpenError::Missing { .. } | OpenError::LostEnd(_) | OpenError::OtherTopic { .. }) => {}
            }
            if let Some(dir) = self.remove_future(partition)? {
                dir.remove_gently(&|| true)?;
            }
        }
        self.make_future(partition, topic_id, unique)?;
        let (log, _) = Log::open(&self.shared, self.open_input(partition, Some(unique), topic_id, config, true, now))?;
        Ok(FutureLog::new(log, true))
    }

    /// Deletes the copy of a partition, which must not be open.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_future(&self, partition: &TopicPartition) -> Result<Option<DeletedDir>, DiskError> {
        let Some(unique) = self.shared.books.lock().futures.remove(partition) else { return Ok(None) };
        self.shared.books.lock().suspended.remove(partition);
        let root = &self.shared.root;
        let dir = root.join(deleted_dir_name(partition, unique));
        let copy = root.join(future_dir_name(partition, unique));
        DeletedDir::of(&self.shared, &copy, dir)
    }

    fn set_future_aside(&self, partition: &TopicPartition, unique: Uuid) -> Result<(), DiskError> {
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        disk.rename(&root.join(future_dir_name(partition, unique)), &root.join(stray_dir_name(partition, unique)))?;
        self.shared.books.lock().futures.remove(partition);
        disk.sync_dir(root)
    }

    /// Turns a copy into the log of its partition.
    fn promote(&self, partition: &TopicPartition, unique: Uuid) -> Result<(), DiskError> {
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        // The journal may have records of an earlier log with this name.
        self.replay_journal()?;
        disk.rename(&root.join(future_dir_name(partition, unique)), &root.join(partition.to_string()))?;
        // Do this before the files of the old log are deleted.
        disk.sync_dir(root)?;
        self.shared.books.lock().futures.remove(partition);
        let topic_id = self.stored_topic_id(partition)?.unwrap_or_default();
        self.shared.record(Change::Made(partition, topic_id))?;
        self.shared.record(Change::Durable(partition))
    }
}
