//! Records the [`EpochHistory`] of each log in the [manifest](crate::manifest).
//!
//! Changes are collected in memory. All logs share one write and one sync, before the recovery points are saved.

use std::io::IoSlice;

use protocol::types::{Offset, TopicPartition};

use super::{Books, Shared};
use crate::{
    Checkpoint,
    disk::DiskError,
    epochs::{EpochHistory, SyncedEpochs},
    manifest,
};

impl Shared {
    /// The epochs of the offsets below a log's recovery point; `None` if there is no record of them.
    pub(crate) fn epoch_history(&self, partition: &TopicPartition) -> Option<EpochHistory> {
        let books = self.books.lock();
        let mut history = books.manifest.epochs.get(partition)?.clone();
        history.epochs.truncate_end(*books.checkpoints.get(&Checkpoint::RecoveryPoint)?.get(partition)?);
        history.epochs.latest().map(|_| history)
    }

    /// Call this before the recovery point moves to the end of these epochs.
    pub(crate) fn record_epochs(&self, partition: &TopicPartition, epochs: &SyncedEpochs<'_>) {
        let Books { manifest, unsaved_epochs, .. } = &mut *self.books.lock();
        if let Some(from) = manifest.epochs.entry(partition.clone()).or_default().update(epochs) {
            let unsaved = unsaved_epochs.entry(partition.clone()).or_insert(from);
            *unsaved = from.min(*unsaved);
        }
    }

    /// Call this when a log starts over.
    pub(crate) fn forget_epochs(&self, partition: &TopicPartition) {
        let Books { manifest, unsaved_epochs, .. } = &mut *self.books.lock();
        if let Some(history) = manifest.epochs.get_mut(partition) {
            *history = EpochHistory::default();
            unsaved_epochs.insert(partition.clone(), Offset::ZERO);
        }
    }

    /// Appends the changes to the manifest, without a sync.
    pub(super) fn write_epochs(&self, books: &mut Books) -> Result<(), DiskError> {
        let Books { manifest, manifest_file: Some((file, size)), unsaved_epochs, .. } = books else { return Ok(()) };
        let line = |(partition, from): (&TopicPartition, &Offset)| {
            Some(manifest::epochs_line(partition, manifest.epochs.get(partition)?, *from))
        };
        let lines: String = unsaved_epochs.iter().filter_map(line).collect();
        if !lines.is_empty() {
            let written = self.with_reserve(|| file.write_at(*size, &mut [IoSlice::new(lines.as_bytes())]));
            // Some lines may be complete, and would be read after newer ones.
            written.inspect_err(|_| _ = file.truncate(*size))?;
            *size += lines.len() as u64;
            books.is_manifest_sync_due = true;
        }
        books.obsolete += std::mem::take(&mut books.unsaved_epochs).len();
        Ok(())
    }
}
