//! Removes the files of segments that no longer belong to a log.
//!
//! They are first renamed to `*.deleted`, and deleted a while later, so that readers can finish. Both happen without
//! the log's lock. A rename goes by name, so the log has to [finish](Retiring::finish) or [cancel](Retiring::cancel) it
//! before these names can be used again: by a log that begins again at a lower offset, or by a new topic.
//!
//! A rename may need a block for the directory. If the disk has none, not even in the reserve, the files are deleted at
//! once. Readers that have them open can still finish.
//!
//! Source: Kafka `LocalLog.deleteSegmentFiles`.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use protocol::{
    bugs,
    types::{Offset, TopicPartition},
};

use super::{DiskError, Log, RetentionReason, TransactionScan, snapshots};
use crate::{
    checkpoint::Checkpoint,
    disk::{Disk, pass_missing, wait_in_shortage},
    names::Kind,
    segment_list::SegmentList,
    shared::Shared,
};

/// Segments that no longer belong to the log, but whose files still exist.
#[derive(Debug)]
#[must_use = "the files stay until they are removed"]
pub struct RetiredSegments {
    files: Arc<Files>,
    /// How long to wait between [`rename`](Self::rename) and [`remove`](Self::remove): `file.delete.delay.ms`.
    pub delay_ms: u64,
    /// Why retention removes them, each reason once. It is empty for the segments that compaction has replaced.
    pub reasons: Vec<RetentionReason>,
}

#[derive(Debug)]
struct Files {
    shared: Arc<Shared>,
    dir: PathBuf,
    bases: Vec<Offset>,
    /// The first segment that is left, if the log is tiered. Its start is below that, and only a checkpoint knows it.
    tiered_from: Option<(TopicPartition, Offset)>,
    /// Rebuilds the producer snapshot there from these files, if it is missing.
    snapshot_scan: Option<TransactionScan>,
    /// The list that has to change first, and the first segment that is left. A swap changes the list itself.
    list: Option<(Arc<SegmentList>, Offset)>,
    /// Whether they are renamed, or must not be any more. It is locked during the rename.
    is_settled: Mutex<bool>,
}

/// The files that a log has retired last.
#[derive(Debug, Default)]
pub(super) struct Retiring(Weak<Files>);

impl Retiring {
    /// Renames them now, unless that is done.
    pub(super) fn finish(&self) -> Result<(), DiskError> {
        self.0.upgrade().map_or(Ok(()), |files| files.rename())
    }

    /// Makes sure that nothing is renamed from now on.
    pub(super) fn cancel(&self) {
        if let Some(files) = self.0.upgrade() {
            *files.is_settled.lock() = true;
        }
    }
}

impl Log {
    /// Cancels the renames of retention, unless they are running. Returns whether the log can be
    /// [deleted](Self::delete) without waiting for them. It must not be used for anything else then.
    pub fn try_cancel_renames(&mut self) -> bool {
        let cancel = |files: Arc<Files>| files.is_settled.try_lock().map(|mut is_settled| *is_settled = true).is_some();
        self.retiring.0.upgrade().is_none_or(cancel)
    }

    /// Hands over the files of its oldest segments.
    pub(super) fn retire_files(
        &mut self,
        bases: Vec<Offset>,
        tiered_from: Option<Offset>,
        snapshot_scan: Option<TransactionScan>,
        reasons: Vec<RetentionReason>,
    ) -> RetiredSegments {
        let files = Files::new(self.shared.clone(), self.dir.clone(), bases);
        let tiered_from = tiered_from.map(|first| (self.partition.clone(), first));
        let list = self.segments.first().map(|first| (Arc::clone(&self.list), first.base));
        let files = Arc::new(Files { tiered_from, snapshot_scan, list, ..files });
        self.retiring = Retiring(Arc::downgrade(&files));
        RetiredSegments { files, delay_ms: self.config.file_delete_delay_ms, reasons }
    }
}

impl RetiredSegments {
    /// The log directory that contains them.
    #[must_use]
    pub fn log_dir(&self) -> &Path {
        &self.files.shared.root
    }

    pub(crate) fn new(shared: Arc<Shared>, dir: PathBuf, bases: Vec<Offset>, delay_ms: u64) -> Self {
        Self { files: Arc::new(Files::new(shared, dir, bases)), delay_ms, reasons: Vec::new() }
    }

    /// The number of segments.
    #[must_use]
    pub fn count(&self) -> usize {
        self.files.bases.len()
    }

    /// Renames the files to `*.deleted`. The new names survive a power cut, and a restart then deletes the files.
    ///
    /// # Errors
    /// The disk failed. Missing files are ignored.
    pub fn rename(&self) -> Result<(), DiskError> {
        self.files.rename()
    }

    /// Deletes the renamed files.
    ///
    /// # Errors
    /// The disk failed. Missing files are ignored.
    pub fn remove(self) -> Result<(), DiskError> {
        self.remove_gently(&|| false)
    }

    /// Like [`remove`](Self::remove), but frees each file bit by bit as long as there is time for that.
    ///
    /// # Errors
    /// The disk failed. Missing files are ignored.
    pub fn remove_gently(self, has_time: &dyn Fn() -> bool) -> Result<(), DiskError> {
        self.files.each(|disk, path, deleted| {
            let path = if bugs::on("removes-reused-name") { &path } else { &deleted };
            if has_time() { disk.unlink_large(path) } else { disk.unlink(path) }
        })
    }
}

impl Files {
    fn new(shared: Arc<Shared>, dir: PathBuf, bases: Vec<Offset>) -> Self {
        Self { shared, dir, bases, tiered_from: None, snapshot_scan: None, list: None, is_settled: Mutex::new(false) }
    }

    fn rename(&self) -> Result<(), DiskError> {
        let mut is_settled = self.is_settled.lock();
        if *is_settled {
            return Ok(());
        }
        // The log has forgotten these segments, so nothing would retry this.
        let _waiting = wait_in_shortage();
        if let Some((partition, first)) = &self.tiered_from {
            // Segments that cannot be read have to go, too. The snapshot then comes from the remote store.
            if let Some(Ok(snapshot)) = self.snapshot_scan.as_ref().map(TransactionScan::snapshot) {
                snapshots::save(&self.shared, &self.dir, *first, &snapshot)?;
            }
            // This saves the leader epochs in the manifest. If the segment list is lost, only they show which remote
            // segments belong to the log.
            let epochs = self.shared.save_for(Checkpoint::RecoveryPoint, partition, *first);
            for saved in [epochs, self.shared.save(Checkpoint::LogStart)] {
                match saved {
                    // A restart then distrusts the old epochs, and finds an earlier start.
                    Err(error) if error.is_full() => {}
                    saved => saved?,
                }
            }
        }
        let unlist = || {
            let Some((list, first)) = &self.list else { return Ok(()) };
            list.release(&self.shared, &self.dir, |listed| listed.retire(*first))
        };
        unlist()?;
        let has_freed_space = Cell::new(false);
        self.each(|disk, path, deleted| match self.shared.with_reserve(|| disk.rename(&path, &deleted)) {
            Err(error) if error.is_full() => disk.unlink(&path).inspect(|()| has_freed_space.set(true)),
            renamed => renamed,
        })?;
        if has_freed_space.get() {
            // Such a disk has not saved the list either, and a restart would report these segments as missing.
            unlist()?;
        }
        pass_missing(self.shared.disk.sync_dir(&self.dir))?;
        *is_settled = true;
        Ok(())
    }

    fn each(&self, act: impl Fn(&dyn Disk, PathBuf, PathBuf) -> Result<(), DiskError>) -> Result<(), DiskError> {
        for &base in &self.bases {
            for kind in Kind::ALL {
                let path = kind.path(&self.dir, base);
                let mut deleted = path.clone().into_os_string();
                deleted.push(".deleted");
                pass_missing(act(&*self.shared.disk, path, deleted.into()))?;
            }
        }
        Ok(())
    }
}
