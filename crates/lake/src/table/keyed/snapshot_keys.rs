//! Finds the keys that a commit's snapshot events repeat. They reveal a second snapshot that no marker announces.

use std::collections::BTreeSet;

use datafusion::arrow::array::{Array as _, AsArray as _};
use roaring::RoaringBitmap;

use super::changes::{KeyHash, KeyHasher};
use crate::{
    drift::{Position, Tracker},
    rows::layout::Meta,
    table::{Entry, Locator, Offsets, Reader, Table, TableError, read, stored_rows::StoredRow},
};

#[derive(Clone, Copy, Debug)]
pub(super) struct SnapshotKey {
    pub(super) hash: KeyHash,
    pub(super) at: Position,
}

/// The events of a commit that [need a key check](Tracker::needs_key_check).
#[derive(Debug)]
pub(super) struct SnapshotKeys {
    /// Sorted by hash and offset.
    keys: Vec<SnapshotKey>,
    partitions: BTreeSet<i32>,
}

impl SnapshotKeys {
    pub(super) fn new(mut keys: Vec<SnapshotKey>) -> Self {
        let mut partitions = BTreeSet::new();
        partitions.extend(keys.iter().map(|key| key.at.partition));
        keys.sort_unstable_by_key(|key| (key.hash, key.at.offset));
        Self { keys, partitions }
    }

    /// Compares the events with each other.
    pub(super) fn check_commit(&self, tracker: &mut Tracker) {
        for [earlier, later] in self.keys.array_windows().filter(|[earlier, later]| earlier.hash == later.hash) {
            tracker.observe_repeated_key(earlier.at, later.at.timestamp);
        }
    }

    /// Compares the events with the rows of an earlier commit's file whose keys the commit has `changed`.
    pub(super) async fn check_file(
        &self,
        (table, offsets): (&Table, &Offsets),
        (file, changed): (&Entry, &RoaringBitmap),
        hasher: &KeyHasher,
        tracker: &mut Tracker,
    ) -> Result<(), TableError> {
        // Otherwise each commit of a new snapshot would read all files of the previous one.
        let start = self.partitions.iter().filter_map(|partition| tracker.key_check_start(*partition)).min();
        let Some(last) = changed.max().filter(|_| start.is_some_and(|start| !file.ends_before(table, start))) else {
            return Ok(());
        };
        let columns = Locator::columns(offsets).into_iter().chain([Meta::KeyBytes.name()]).collect::<Vec<_>>();
        let (mut reader, mut positions) =
            (Reader::whole(table, file, &read::columns(table, &columns)?).await?, 0..=last);
        while !positions.is_empty()
            && let Some(batch) = reader.next().await?
        {
            let (rows, keys) = (Locator::new(offsets, &batch), batch[Meta::KeyBytes.name()].as_binary::<i64>());
            for (row, position) in (0..batch.num_rows()).zip(&mut positions) {
                if changed.contains(position)
                    && keys.is_valid(row)
                    && let Some(earlier) = rows.get(row).and_then(StoredRow::in_current_topic)
                    && let Some(timestamp) = self.latest_timestamp(hasher.hash(earlier.partition, keys.value(row)))
                {
                    tracker.observe_repeated_key(earlier, timestamp);
                }
            }
        }
        Ok(())
    }

    fn latest_timestamp(&self, hash: KeyHash) -> Option<i64> {
        let events = &self.keys[self.keys.partition_point(|key| key.hash < hash)..];
        events.iter().take_while(|key| key.hash == hash).map(|key| key.at.timestamp).max()
    }
}
