//! Records the base offset of each log's first segment in the [manifest](crate::manifest).
//!
//! Whatever deletes a partition's old segments tends to delete its [segment list](crate::segment_list) too. This record
//! is outside the partition's directory, and shows that there was a list and where it began. It follows the list, so it
//! is a lower bound: if a write is lost, the log at worst looks for records that retention has removed.

use std::io::IoSlice;

use protocol::types::{Offset, TopicPartition};

use super::Shared;
use crate::{disk::DiskError, manifest};

impl Shared {
    /// `None` if the log is not known to have had a segment list.
    pub(crate) fn first_offset(&self, partition: &TopicPartition) -> Option<Offset> {
        self.books.lock().manifest.first_offsets.get(partition).copied()
    }

    /// Changes the record, unless the disk is full, which must not stop retention.
    ///
    /// A change is synced at once, because files are about to be deleted. New records share one sync, before the
    /// recovery points are saved.
    pub(crate) fn set_first_offset(&self, partition: &TopicPartition, first: Option<Offset>) -> Result<(), DiskError> {
        let mut books = self.books.lock();
        let before = books.manifest.first_offsets.get(partition).copied();
        let Some((file, size)) = books.manifest_file.as_mut().filter(|_| before != first) else { return Ok(()) };
        let line = manifest::first_offset_line(partition, first);
        match self.with_reserve(|| file.write_at(*size, &mut [IoSlice::new(line.as_bytes())])) {
            Err(error) if error.is_full() => return Ok(()),
            written => written?,
        }
        *size += line.len() as u64;
        books.manifest.set_first_offset(partition, first);
        if before.is_none() {
            books.has_unsynced_first_offsets = true;
            return Ok(());
        }
        books.obsolete += 1;
        drop(books);
        self.sync_manifest().inspect_err(|error| _ = self.fail(error))
    }

    pub(super) fn sync_first_offsets(&self) -> Result<(), DiskError> {
        let is_needed = std::mem::take(&mut self.books.lock().has_unsynced_first_offsets);
        if is_needed { self.sync_manifest().inspect_err(|error| _ = self.fail(error)) } else { Ok(()) }
    }
}
