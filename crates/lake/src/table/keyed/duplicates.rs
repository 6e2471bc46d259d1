//! Finds the keys that have a row in one partition and a record in another, which cannot replace that row.
//!
//! Whichever of the two is synced later is compared with the other: within its commit, with the stored rows, or with
//! the [deleted keys](super::deleted_keys).

use roaring::RoaringBitmap;

use super::{
    Conflicts, Keyed, Resources, Selection,
    changes::{KeyHash, Keys},
    deleted_keys::{DeletedKeys, KeyFile},
    index::Index,
    key_files::{KeySource, SyncedKey, unless_lost},
};
use crate::{
    drift::Boundary,
    table::{Entry, Offsets, Table, TableError, commit::Base, deletes::DeleteFiles},
};

impl Keyed {
    /// Whether a key has live rows in two partitions. It sorts one range of hashes at a time, to bound the memory.
    pub(in crate::table) async fn has_duplicate_rows(&mut self, base: Base<'_>) -> Result<bool, TableError> {
        let (table, files) = (base.table, base.manifests.files(base.table).await?);
        let (existing, data) = (DeleteFiles::new(&files), || files.iter().filter(|file| file.is_data()));
        self.index(table, &files).await?;
        let bytes = data().map(|file| file.rows).sum::<u64>() * size_of::<KeyHash>() as u64;
        let ranges = (bytes / Resources::changes_bytes(self.resources.sizes) as u64 + 1).next_power_of_two();
        let span = u64::MAX / ranges;
        for range in (0..ranges).map(|index| index * span + index..=(index + 1) * span + index) {
            let mut hashes = Vec::new();
            for file in data() {
                self.known_deletes(table, file, &existing).await?;
                let deleted = &self.deletes[&file.path].positions;
                let add = |hash, position| hashes.extend((!deleted.contains(position)).then_some(hash));
                self.indexes[&file.path].scan(&range, add)?;
            }
            hashes.sort_unstable();
            if hashes.array_windows().any(|[one, other]| one != other && one.has_same_key(*other)) {
                return Ok(true);
            }
            tokio::task::yield_now().await;
        }
        Ok(false)
    }

    /// Leaves out the changes and rows from before a snapshot. It writes moved keys to their new partitions, and
    /// pruning then deletes their old rows, so reporting those again would undo the repair.
    pub(super) async fn exclude_stale(
        &mut self,
        (table, offsets, files): (&Table, &Offsets, &[Entry]),
        boundary: Boundary,
        keys: &mut Keys,
        duplicated: &mut [(&Entry, RoaringBitmap)],
    ) -> Result<(), TableError> {
        keys.retain(|at| !boundary.covers(Some(at)));
        if duplicated.iter().all(|(_, rows)| rows.is_empty()) {
            return Ok(());
        }
        self.selected.prepare(&Selection::Within(boundary), offsets, files);
        for (file, rows) in duplicated {
            *rows &= self.indexes[&file.path].find(keys)?.duplicated;
            *rows -= self.selected.of(table, file, offsets).await?;
        }
        Ok(())
    }

    /// Finds out whether another partition has already deleted the key of a new row.
    pub(super) async fn check_deleted_keys(
        &mut self,
        table: &Table,
        deleted: &DeletedKeys,
        keys: &Keys,
        conflicts: &mut Conflicts,
    ) -> Result<(), TableError> {
        let mut indexes = std::mem::take(&mut self.key_indexes);
        self.key_indexes = deleted.paths().filter_map(|path| indexes.remove_entry(path)).collect();
        let Some(oldest) = keys.oldest_row() else { return Ok(()) };
        for file in deleted.since(oldest) {
            if conflicts.has_duplicates {
                break;
            }
            match unless_lost(table, file, self.deletes_new_row(table, file, keys).await)? {
                Some(is_found) => conflicts.has_duplicates = is_found,
                None => conflicts.has_lost_deletes = true,
            }
        }
        Ok(())
    }

    async fn deletes_new_row(&mut self, table: &Table, file: &KeyFile, keys: &Keys) -> Result<bool, TableError> {
        let source = KeySource::new(file);
        if !self.key_indexes.contains_key(&file.path) {
            let index = Index::build(table, &source.file, &source.schema, &self.resources).await?;
            self.key_indexes.insert(file.path.clone(), index);
        }
        let mut is_found = false;
        // The index has no timestamps, but usually shows that no key is in two partitions.
        if !self.key_indexes[&file.path].find(keys)?.duplicated.is_empty() {
            let check = |SyncedKey { partition, key, timestamp }: SyncedKey<'_>| {
                is_found |= keys.has_older_row_elsewhere(self.resources.hasher.hash(partition, key), timestamp);
            };
            source.read(table, check).await?;
        }
        Ok(is_found)
    }
}
