//! Tracks the [`Foreign`] logs in the [manifest](crate::manifest).

use std::io::ErrorKind;

use protocol::types::TopicPartition;

use super::Shared;
use crate::{
    disk::DiskError,
    manifest::{self, Foreign},
};

impl Shared {
    pub(crate) fn foreign(&self, partition: &TopicPartition) -> Option<Foreign> {
        self.books.lock().manifest.foreign.get(partition).copied()
    }

    /// Durably records that a log is ours. Nothing may be appended before, or the next start would keep a gap that a
    /// power cut has left in the new records.
    pub(crate) fn adopt(&self, partition: &TopicPartition) -> Result<(), DiskError> {
        let mut books = self.books.lock();
        if !self.try_append(&mut books, &manifest::foreign_line(partition, None))? {
            return Err(DiskError::new("write", &self.root.join(manifest::FILE_NAME), ErrorKind::StorageFull));
        }
        books.manifest.foreign.remove(partition);
        books.obsolete += 1;
        drop(books);
        self.sync_manifest().inspect_err(|error| _ = self.fail(error))
    }
}
