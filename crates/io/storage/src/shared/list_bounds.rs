//! Records the [`ListBounds`] and the truncation count of each log in the [manifest](crate::manifest).
//!
//! Whatever deletes a partition's old segments tends to delete its [segment list](crate::segment_list) too. This record
//! is outside the partition's directory, and shows that there was a list and where it began. It follows the list, so it
//! is a lower bound: if a write is lost, the log at worst looks for records that retention has removed.

use std::io::IoSlice;

use protocol::types::{Offset, TopicPartition};

use super::{Books, Shared};
use crate::{
    disk::DiskError,
    manifest::{self, ListBounds},
};

impl Shared {
    /// `None` if the log was begun by a program without segment lists.
    pub(crate) fn list_bounds(&self, partition: &TopicPartition) -> Option<ListBounds> {
        self.books.lock().manifest.list_bounds.get(partition).copied()
    }

    /// Changes the record, unless the disk is full, which must not stop retention.
    ///
    /// A change is synced at once, because files are about to be deleted. New records share one sync, before the
    /// recovery points are saved.
    pub(crate) fn set_list_bounds(
        &self,
        partition: &TopicPartition,
        bounds: Option<ListBounds>,
    ) -> Result<(), DiskError> {
        let mut books = self.books.lock();
        let before = books.manifest.list_bounds.get(partition).copied();
        if before == bounds || !self.try_append(&mut books, &manifest::list_bounds_line(partition, bounds))? {
            return Ok(());
        }
        books.manifest.set_list_bounds(partition, bounds);
        books.obsolete += usize::from(before.is_some());
        // The first list adds nothing that a deletion depends on, unless it begins later.
        let is_first =
            before.is_none_or(|before| !before.has_list && bounds.is_some_and(|it| it.first == before.first));
        // Without its purged offset, a copy that leads would let outdated followers keep deleted keys.
        if is_first && bounds.is_none_or(|it| it.purged == Offset::ZERO) {
            books.is_manifest_sync_due = true;
            return Ok(());
        }
        drop(books);
        self.sync_manifest().inspect_err(|error| _ = self.fail(error))
    }

    /// See [`Manifest::truncations`](manifest::Manifest::truncations).
    pub(crate) fn truncations(&self, partition: &TopicPartition) -> u64 {
        self.books.lock().manifest.truncations.get(partition).copied().unwrap_or(0)
    }

    /// Durably changes the count, unless the disk is full. No list with a lower count may be left on disk, or it would
    /// look like a backup.
    pub(crate) fn set_truncations(&self, partition: &TopicPartition, count: u64) -> Result<(), DiskError> {
        let mut books = self.books.lock();
        let before = books.manifest.truncations.get(partition).copied().unwrap_or(0);
        if before == count || !self.try_append(&mut books, &manifest::truncations_line(partition, count))? {
            return Ok(());
        }
        books.manifest.set_truncations(partition, count);
        books.obsolete += usize::from(before > 0);
        drop(books);
        self.sync_manifest().inspect_err(|error| _ = self.fail(error))
    }

    /// Returns whether the manifest has the line.
    pub(super) fn try_append(&self, books: &mut Books, line: &str) -> Result<bool, DiskError> {
        let Some((file, size)) = &mut books.manifest_file else { return Ok(false) };
        match self.with_reserve(|| file.write_at(*size, &mut [IoSlice::new(line.as_bytes())])) {
            Err(error) if error.is_full() => return Ok(false),
            written => written?,
        }
        *size += line.len() as u64;
        Ok(true)
    }
}
