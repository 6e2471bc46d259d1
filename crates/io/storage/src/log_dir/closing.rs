//! The clean shutdown of a log directory. The marker comes last, because it says that everything else is on disk.
//!
//! Source: Kafka `LogManager.shutdown`, `CleanShutdownFileHandler`.

use std::sync::atomic::Ordering;

use protocol::sorted::SortedSet;

use super::{CLEAN_SHUTDOWN, CleanShutdown, LogDir, START_BYTES};
use crate::{
    checkpoint::Checkpoint,
    disk::{DiskError, Open, pass_missing, replace_file, temporary_path, wait_in_shortage},
    log::StoppedLog,
    manifest,
    shared::LOST_WRITES,
};

/// If there are more files than this, the whole file system is synced instead.
const SINGLE_SYNCS_MAX: usize = 64;

impl LogDir {
    /// Releases the reserve if the files of a clean stop may need it. Call this before the logs are stopped.
    pub fn make_room_to_stop(&self) {
        self.shared.make_room(START_BYTES);
    }

    /// Ends the use of the directory after a clean stop: syncs what the logs left, and writes the checkpoints and the
    /// marker. Unlike Apache Kafka, it leaves `.lock`: on a full XFS, the next start could not create that file.
    ///
    /// # Arguments
    /// - `stopped`: the results of [`Log::stop`] for all logs that were opened.
    /// - `broker_epoch`: the epoch of this run; -1 if it never registered.
    ///
    /// # Errors
    /// The disk failed, or the directory was already offline. The next start then recovers.
    pub fn close(&self, stopped: Vec<StoppedLog>, broker_epoch: i64) -> Result<(), DiskError> {
        let _waiting = wait_in_shortage();
        self.sync_and_close(&stopped, broker_epoch).inspect_err(|_| self.shared.note_lost_writes())
    }

    fn sync_and_close(&self, stopped: &[StoppedLog], broker_epoch: i64) -> Result<(), DiskError> {
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        if let Some(reason) = self.shared.offline() {
            return Err(DiskError::new("close", root, std::io::Error::other(&*reason)));
        }
        // The marker would keep the next start from recovering them.
        if !self.shared.books.lock().suspended.is_empty() {
            return Err(DiskError::new("recover all logs in", root, std::io::ErrorKind::StorageFull));
        }
        self.replay_journal()?;
        let many = stopped.iter().map(|log| log.unsynced.len()).sum::<usize>() > SINGLE_SYNCS_MAX;
        if !(many && self.file_system.sync()?) {
            for log in stopped {
                for path in &log.unsynced {
                    // The next start notices a deleted file, as it would after a sync of the whole file system.
                    pass_missing(disk.open(path, Open::Existing).and_then(|file| file.sync()))?;
                }
            }
        }
        for path in stopped.iter().flat_map(|log| &log.unnamed) {
            disk.rename(&temporary_path(path), path)?;
        }
        // Do this before writing the recovery points: recovery does not check the part below them for anything that an
        // outdated file lacks.
        if !(many && self.file_system.sync()?) {
            stopped.iter().filter_map(|log| log.unsynced_dir.as_ref()).try_for_each(|dir| disk.sync_dir(dir))?;
            disk.sync_dir(root)?;
        }
        self.shared.journal.close(&self.shared)?;
        for log in stopped {
            self.shared.set_checkpoint(Checkpoint::RecoveryPoint, &log.partition, Some(log.end));
            self.shared.set_checkpoint(Checkpoint::LogStart, &log.partition, log.must_save_start.then_some(log.start));
            if log.list_bounds.is_some() {
                let manifest = &mut self.shared.books.lock().manifest;
                manifest.set_list_bounds(&log.partition, log.list_bounds);
                manifest.set_truncations(&log.partition, log.truncations);
            }
        }
        for kind in [Checkpoint::RecoveryPoint, Checkpoint::HighWatermark, Checkpoint::LogStart] {
            // Write it even if nothing has changed: after its first stop, Apache Kafka's files have a line count.
            self.write_checkpoint(kind)?;
        }
        self.shared.save(Checkpoint::Cleaner)?;
        self.close_manifest()?;
        self.forget_lost_writes(stopped)?;
        replace_file(disk, &root.join(CLEAN_SHUTDOWN), CleanShutdown { broker_epoch }.to_text().as_bytes())
    }

    /// Deletes [`LOST_WRITES`], unless there is a log that was not opened, and so not written again.
    fn forget_lost_writes(&self, stopped: &[StoppedLog]) -> Result<(), DiskError> {
        if !self.shared.has_lost_writes.load(Ordering::Acquire) {
            return Ok(());
        }
        let opened: SortedSet<_> = stopped.iter().map(|log| &log.partition).collect();
        let books = self.shared.books.lock();
        if !books.futures.is_empty() || !books.dirs.iter().all(|partition| opened.contains(partition)) {
            return Ok(());
        }
        pass_missing(self.shared.disk.unlink(&self.shared.root.join(LOST_WRITES)))
    }

    /// Writes a new manifest: everything that exists now is on disk.
    fn close_manifest(&self) -> Result<(), DiskError> {
        let _syncing = self.shared.syncing_manifest.lock();
        let mut books = self.shared.books.lock();
        books.has_begun = false;
        if books.manifest_file.take().is_none() {
            return Ok(());
        }
        let mut last = std::mem::take(&mut books.manifest);
        for (partition, entry) in &mut last.partitions {
            entry.durable |= books.dirs.contains(partition);
        }
        replace_file(&*self.shared.disk, &self.shared.root.join(manifest::FILE_NAME), &last.to_bytes())
    }
}
