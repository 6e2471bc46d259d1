//! Rebuilds the index files of a sealed segment from its batches, without the log's lock.
//!
//! This repairs corrupt and missing files. It also gives checksums and [anchors](crate::scan::anchors) to a segment
//! that Apache Kafka or an earlier release wrote.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use protocol::{records::RecordBatch, sorted::SortedMap, types::Offset};

use super::{AppendError, DiskError, Log, recovery::SMALL_FILE_MAX};
use crate::{
    disk::{DiskFile, pass_missing, read_file, temporary_path, write_file},
    epochs::EpochCheck,
    producer_state::{Marker, ProducerStates},
    scan::chain::Link,
    segment::{Aborted, Checksums, Segment, SegmentView},
    shared::Shared,
    txn_index::AbortedTxn,
};

/// Call [`run`](Self::run), and then [`Log::reindexed`].
#[derive(Debug)]
#[must_use = "nothing is rebuilt until it is run"]
pub struct Reindex {
    shared: Arc<Shared>,
    dir: PathBuf,
    file: Arc<dyn DiskFile>,
    view: SegmentView,
    epochs: EpochCheck,
    index_interval: u32,
    /// The producers at the start of a segment whose transaction index has no checksum, to find what that lacks.
    producers: Option<ProducerStates>,
    aborted: SortedMap<Offset, AbortedTxn>,
    /// Gets the batches.
    rebuilt: Segment,
    checksums: Option<Checksums>,
    /// The files that have to change, and whether each has new content under its temporary name.
    changes: Vec<(PathBuf, bool)>,
}

impl Reindex {
    /// Reads the segment, and writes the files that differ under temporary names.
    ///
    /// # Errors
    /// Pass them to [`Log::reindexed`].
    pub fn run(&mut self) -> Result<(), DiskError> {
        let base = self.view.known.base;
        let mut chain =
            self.view.chain(&self.shared, &self.dir, &*self.file, self.view.start())?.with_epochs(&self.epochs);
        loop {
            match chain.step()? {
                Link::Batch(found) => {
                    self.rebuilt.track_batch(&found.header, self.index_interval);
                    let Some(producers) = self.producers.as_mut().filter(|it| it.depends_on(&found.header)) else {
                        continue;
                    };
                    let marker = match found.header.attributes.is_control() {
                        true => RecordBatch::new(&chain.read(&found)?).as_ref().and_then(Marker::of),
                        false => None,
                    };
                    if let Some(entry) = producers.apply(&found.header, marker) {
                        self.aborted.entry(entry.last_offset).or_insert(entry);
                    }
                }
                Link::End => break,
                Link::Hole(_) | Link::Torn { .. } => return Ok(()),
            }
        }
        self.rebuilt.may_have_gaps = self.view.known.gaps;
        self.rebuilt.end_at(self.view.known.limit);
        self.rebuilt.aborted = Aborted::Held(self.aborted.values().copied().collect());
        let files = self.rebuilt.index_files(&self.shared, &self.dir)?.expect("a rebuilt index is held");
        let disk = &*self.shared.disk;
        for (path, bytes) in files.files(&self.dir, base) {
            let is_same = match read_file(disk, &path, SMALL_FILE_MAX) {
                Ok(found) => bytes == Some(&found[..]),
                Err(error) if error.is_unreadable() => error.is_missing() && bytes.is_none(),
                Err(error) => return Err(error),
            };
            if !is_same {
                let temporary = temporary_path(&path);
                self.changes.push((path, bytes.is_some()));
                bytes.into_iter().try_for_each(|bytes| write_file(disk, &temporary, bytes)?.sync())?;
            }
        }
        self.checksums = files.summary.seal.checksums;
        Ok(())
    }
}

impl Drop for Reindex {
    fn drop(&mut self) {
        self.changes.iter().for_each(|(path, _)| _ = self.shared.disk.unlink(&temporary_path(path)));
    }
}

impl Log {
    /// Whether any index files are waiting for [`Log::reindex_job`].
    #[must_use]
    pub fn needs_reindex(&self) -> bool {
        self.segments.iter().any(|segment| segment.needs_reindex() && !segment.is_damaged())
            || self.stale.get().is_some()
    }

    /// The next segment whose index files can be rebuilt now. A segment with holes gets new ones with its repair.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or a reason to try again later.
    pub fn reindex_job(&mut self) -> Result<Option<Reindex>, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        if !self.has_final_name() {
            return Ok(None);
        }
        self.next_reindex().map_err(|error| self.shared.to_append_error(&error))
    }

    fn next_reindex(&mut self) -> Result<Option<Reindex>, DiskError> {
        if !self.must_stay_stale() {
            // Retention or a truncation may have removed the hole.
            self.rebuild_stale()?;
        }
        for (at, segment) in self.segments.iter().enumerate() {
            if !segment.needs_reindex() || !segment.is_stored() || segment.is_damaged() || segment.is_unlinked {
                continue;
            }
            let offsets = segment.base..segment.next_offset;
            let aborted = self.aborted_in(at)?.iter().map(|entry| (entry.last_offset, *entry)).collect();
            if self.stale.overlaps(&offsets) {
                continue;
            }
            let producers = match segment.checksums() {
                Some(_) => None,
                None if at == 0 && segment.base == Offset::ZERO => Some(ProducerStates::default()),
                None => {
                    self.load_snapshot(&[segment.base], segment.base, &mut Vec::new())?.map(|(_, producers)| producers)
                }
            };
            return Ok(Some(Reindex {
                shared: Arc::clone(&self.shared),
                dir: self.dir.clone(),
                file: segment.file(&self.shared, &self.dir)?,
                view: segment.view(Offset::ZERO),
                epochs: self.epoch_check(&offsets),
                index_interval: self.config.index_interval_bytes,
                producers,
                aborted,
                rebuilt: Segment::found(segment.base, segment.last_append_time),
                checksums: None,
                changes: Vec::new(),
            }));
        }
        Ok(None)
    }

    /// Takes the result of a job, and returns how many corrupt or missing files it has replaced. Save
    /// [`Log::list_update`] afterward.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or a reason to try again later.
    pub fn reindexed(&mut self, mut job: Reindex, result: Result<(), DiskError>) -> Result<usize, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let Some(segment) = self.segments.iter_mut().find(|segment| Arc::ptr_eq(&segment.flags, &job.view.flags))
        else {
            return Ok(0);
        };
        let (shared, before) = (&self.shared, segment.checksums());
        result.map_err(|error| shared.to_append_error(&error))?;
        let digest = before.and_then(|before| before.digest);
        let is_intact = |_: &Checksums| digest.is_none() || digest == job.rebuilt.digest();
        let Some(checksums) = job.checksums.filter(is_intact) else {
            // A scrub finds the hole.
            segment.flags.needs_reindex.store(false, Ordering::Relaxed);
            shared.suspect(&self.dir, Some(segment.base));
            return Ok(0);
        };
        let changes = std::mem::take(&mut job.changes);
        for (path, has_content) in &changes {
            let changed = match has_content {
                true => shared.disk.rename(&temporary_path(path), path),
                false => pass_missing(shared.disk.unlink(path)),
            };
            changed.map_err(|error| shared.to_append_error(&error))?;
        }
        segment.reindexed(checksums);
        self.sync.names_changed |= !changes.is_empty();
        Ok(if before.is_some() && !job.view.lacks_anchors() { changes.len() } else { 0 })
    }
}
