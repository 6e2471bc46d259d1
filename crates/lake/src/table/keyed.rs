//! Tables with one row for each key: `--mode upsert` and `--mode debezium`.
//!
//! Rows are written as in an append-only table. The same snapshot deletes, by position, the rows that they replace, so
//! every snapshot has exactly the current rows up to its offsets. Everything kept here is a cache of immutable files.
//!
//! - `changes`: the keys that one commit changes. `index`: where a data file has them.
//! - [`Keyed`] turns both into delete files. `writer` has the steps that a keyed table adds to a sync.
//! - `duplicates` finds the keys that are in two partitions. `deleted_keys` remembers recent deletes for it, in
//!   `key_files`.
//! - `snapshot_keys` finds the keys that Debezium's snapshots repeat.
//! - `stale` finds the rows that may differ from their source.
//! - `tombstones` repairs a table whose writer was away for longer than the topic keeps its tombstones.

mod changes;
mod deleted_keys;
mod duplicates;
mod index;
mod key_files;
mod snapshot_keys;
mod stale;
mod tombstones;
mod writer;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::RandomState,
    sync::Arc,
};

use futures::StreamExt as _;
use iceberg::spec::{Operation, TableMetadata};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use tools_common::human::counted;

pub(crate) use self::key_files::{KeySource, SyncedKey};
pub(super) use self::{
    changes::Changes,
    stale::Selection,
    tombstones::{Retained, Verification},
    writer::Round,
};
use self::{
    changes::{KeyHasher, LastOffsets},
    deleted_keys::DeletedKeys,
    index::{Index, PageFile},
    stale::Selected,
};
use super::{
    Entry, Offsets, Table, TableError,
    commit::{Base, Change},
    deletes::{self, DeleteFiles},
    read,
    stored_rows::{StoredRow, positions_where, row_count},
    sync::log,
    upkeep::{Sizes, delete_all},
};
use crate::{
    drift::Tracker,
    rows::{change::Mode, layout::Meta},
};

/// The table property with the mode. An append-only table does not have it.
pub(super) const MODE: &str = "milena.mode";

/// A commit that would give a data file this many delete files joins them instead.
const DELETE_FILES_MAX: usize = 8;

const UPLOADS_AT_A_TIME: usize = 8;

/// Indexing or checking this many rows takes long enough to be logged.
const LOGGED_ROWS: u64 = 2_000_000;

/// The name of a topic's table in a mode. A keyed table can stand beside the history of the same topic.
pub(crate) fn table_name(topic: &str, mode: Mode) -> String {
    super::name_of(topic) + if mode.is_keyed() { "_latest" } else { "" }
}

pub(super) fn mode_of(metadata: &TableMetadata) -> Result<Mode, TableError> {
    let Some(name) = metadata.properties().get(MODE) else { return Ok(Mode::Append) };
    Mode::parse(name)
        .ok_or_else(|| TableError::Invalid(format!("table property {MODE} has the unknown value '{name}'")))
}

impl Table {
    pub(crate) fn mode(&self) -> Result<Mode, TableError> {
        mode_of(&self.metadata)
    }

    /// Fails if a truncate event has stopped the table.
    pub(super) fn check_not_stopped(&self) -> Result<(), TableError> {
        match Offsets::of(&self.metadata)?.keyed.and_then(|progress| progress.stopped_at) {
            Some((partition, offset)) => Err(TableError::Truncate { table: self.name.clone(), partition, offset }),
            None => Ok(()),
        }
    }

    pub(crate) fn check_mode(&self, wanted: Mode) -> Result<(), TableError> {
        let (name, own) = (&self.name, self.mode()?);
        if own == wanted {
            return Ok(());
        }
        let (own, wanted) = (own.name(), wanted.name());
        Err(TableError::Invalid(format!(
            "table '{name}' was created with --mode {own}; use another --namespace for --mode {wanted}"
        )))
    }
}

/// What a keyed table commits together with its offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Records without a key, and those that are not change events.
    pub(crate) skipped: i64,
    /// The first two lists of key fields that an earlier release has seen in Debezium mode.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) key_fields: Vec<String>,
    /// When the table last had all records of its topic, in milliseconds.
    pub(super) current_at: i64,
    /// The partitions that may have had tombstones which the writer never saw.
    pub(crate) unverified: BTreeSet<i32>,
    /// How many partitions the topic had when the table began to follow it, as far as that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_partition_count: Option<usize>,
    /// False while the table has rows from an earlier release, which only logged the keys that were in two partitions.
    #[serde(default)]
    has_checked_keys: bool,
    #[serde(default, skip_serializing_if = "DeletedKeys::is_empty")]
    pub(super) deleted_keys: DeletedKeys,
    /// The partition and offset of a truncate event that cannot be applied. The table never advances again, not even
    /// after the topic has lost the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stopped_at: Option<(i32, i64)>,
}

impl Progress {
    /// A new table has no rows, so it cannot have missed a tombstone.
    pub(super) fn new(now: i64) -> Self {
        Self { current_at: now, has_checked_keys: true, ..Self::default() }
    }

    /// For a re-created topic.
    pub(super) fn resumed(&self) -> Self {
        Self {
            unverified: BTreeSet::new(),
            first_partition_count: None,
            deleted_keys: DeletedKeys::default(),
            ..self.clone()
        }
    }
}

/// What all keyed tables of a process share.
#[derive(Clone, Debug)]
pub(super) struct Resources {
    hasher: KeyHasher,
    pages: Arc<PageFile>,
    sizes: Sizes,
}

impl Resources {
    pub(super) fn new(sizes: Sizes) -> Self {
        Self { hasher: KeyHasher(RandomState::new()), pages: Arc::default(), sizes }
    }

    /// The memory that a keyed commit needs on top of its rows. It commits early rather than exceed this.
    pub(super) fn changes_bytes(sizes: Sizes) -> usize {
        (4 * sizes.row_group).min(32 << 20)
    }

    pub(super) fn changes(&self, partitions: usize) -> Changes {
        Changes::new(self.hasher.clone(), Self::changes_bytes(self.sizes), partitions)
    }

    #[cfg(test)]
    pub(super) fn index_bytes(&self) -> u64 {
        self.pages.bytes()
    }
}

/// The union of some delete files of one data file.
#[derive(Debug, Default)]
struct KnownDeletes {
    files: BTreeSet<Arc<str>>,
    positions: RoaringBitmap,
}

/// What a writer knows about the files of one table, by their paths.
#[derive(Debug)]
pub(super) struct Keyed {
    resources: Resources,
    indexes: BTreeMap<Arc<str>, Index>,
    /// Those of the key files that a commit has needed.
    key_indexes: BTreeMap<String, Index>,
    deletes: BTreeMap<Arc<str>, KnownDeletes>,
    selected: Selected,
    /// When the table last had all records, and its offsets. An idle table does not commit that.
    caught_up: Option<(i64, Vec<i64>)>,
    /// The last snapshot that needed no maintenance.
    maintained: Option<i64>,
    /// The one that the current round has started.
    pub(super) verification: Option<Verification>,
    /// Whether it has logged that it cannot read the topic's configs.
    has_warned_of_configs: bool,
}

/// What the keys of a commit reveal about the source.
#[derive(Debug, Default)]
pub(super) struct Conflicts {
    /// A key is live in one partition, and has changed in another.
    pub(super) has_duplicates: bool,
    /// A key file cannot be read, so such a key could go unnoticed.
    pub(super) has_lost_deletes: bool,
    /// An update may have moved a row to the key of a live row.
    pub(super) reused_keys: LastOffsets,
}

impl Keyed {
    pub(super) fn new(resources: Resources) -> Self {
        let (indexes, key_indexes, deletes, selected) = Default::default();
        Self {
            resources,
            indexes,
            key_indexes,
            deletes,
            selected,
            caught_up: None,
            maintained: None,
            verification: None,
            has_warned_of_configs: false,
        }
    }

    /// Forgets the files that have left the table, and indexes the new ones.
    pub(super) async fn index(&mut self, table: &Table, files: &[Entry]) -> Result<(), TableError> {
        let paths = files.iter().map(|file| &file.path).collect::<BTreeSet<_>>();
        self.indexes.retain(|path, _| paths.contains(path));
        self.deletes.retain(|path, _| paths.contains(path));
        let missing = files.iter().filter(|file| file.is_data() && !self.indexes.contains_key(&file.path));
        let missing = missing.collect::<Vec<_>>();
        let rows = missing.iter().map(|file| file.rows).sum::<u64>();
        if rows >= LOGGED_ROWS {
            log(&table.name, &format!("indexing the keys of {}", counted(rows as i64, "row")));
        }
        let schema = read::columns(table, &[Meta::Partition.name(), Meta::KeyBytes.name()])?;
        for file in missing {
            let index = Index::build(table, file, &schema, &self.resources).await?;
            self.indexes.insert(Arc::clone(&file.path), index);
        }
        Ok(())
    }

    /// Adds the deletes to a change that has the new rows. After a failure, the caller discards the change.
    pub(super) async fn apply(
        &mut self,
        base: Base<'_>,
        changes: Changes,
        tracker: &mut Tracker,
        change: &mut Change,
    ) -> Result<Conflicts, TableError> {
        let (table, mut latest, files) = (base.table, changes.finish(), base.manifests.files(base.table).await?);
        let (existing, mut stale) = (DeleteFiles::new(&files), Vec::new());
        let (mut duplicated, mut replaces_live_row) = (Vec::new(), false);
        let offsets = change.offsets.as_mut().expect("an append has offsets");
        latest.snapshot_keys.check_commit(tracker);
        if latest.is_truncated {
            for file in files.iter().filter(|file| file.is_data()) {
                change.removed.insert(Arc::clone(&file.path));
                change.deleted_rows += file.rows.saturating_sub(existing.deleted_rows(file));
            }
        } else if !latest.keys.is_empty() {
            self.index(table, &files).await?;
            for file in files.iter().filter(|file| file.is_data()) {
                let index = &self.indexes[&file.path];
                let (affected, replaced) = (index.find(&latest.keys)?, index.find(&latest.moved)?.deleted);
                let elsewhere = affected.duplicated - &affected.deleted;
                if !elsewhere.is_empty() || !replaced.is_empty() {
                    let deleted = &self.known_deletes(table, file, &existing).await?.positions;
                    duplicated.push((file, elsewhere - deleted));
                    replaces_live_row |= !replaced.is_subset(deleted);
                }
                let (changed, hasher) = ((file, &affected.deleted), &self.resources.hasher);
                latest.snapshot_keys.check_file((table, offsets), changed, hasher, tracker).await?;
                stale.push((file.clone(), affected.deleted));
                tokio::task::yield_now().await;
            }
        }
        if !latest.superseded.is_empty() {
            let is_superseded =
                |row: StoredRow| latest.superseded.binary_search(&(row.at.partition, row.at.offset)).is_ok();
            let new = change.added.iter().map(|(spec, file)| Entry::uncommitted(*spec, file)).collect::<Vec<_>>();
            let mut found = 0;
            for file in new {
                let positions = positions_where(table, &file, &Offsets::default(), is_superseded).await?;
                found += positions.len();
                stale.push((file, positions));
            }
            assert_eq!(found, latest.superseded.len() as u64, "each upsert has exactly one row");
        }
        let mut reused_keys = std::mem::take(&mut latest.reused_keys);
        reused_keys.extend(latest.moved.keys.iter().filter(|_| replaces_live_row));
        if let Some(boundary) = tracker.clone().finish().0.repair_boundary() {
            self.exclude_stale((table, offsets, &files), boundary, &mut latest.keys, &mut duplicated).await?;
        }
        let has_duplicates = latest.keys.has_duplicates() || duplicated.iter().any(|(_, rows)| !rows.is_empty());
        let mut conflicts = Conflicts { has_duplicates, has_lost_deletes: false, reused_keys };
        let deleted_keys = &mut offsets.keyed.get_or_insert_default().deleted_keys;
        self.check_deleted_keys(table, deleted_keys, &latest.keys, &mut conflicts).await?;
        let new_deletes = std::mem::take(&mut latest.deletes);
        drop(latest);
        change.key_file = self.store_deleted_keys(table, deleted_keys, new_deletes).await?;
        self.delete(table, &existing, stale, change).await?;
        Ok(conflicts)
    }

    /// The deleted rows of a data file. It reads only the delete files that it has not seen.
    async fn known_deletes(
        &mut self,
        table: &Table,
        file: &Entry,
        existing: &DeleteFiles,
    ) -> Result<&mut KnownDeletes, TableError> {
        let (known, current) = (self.deletes.entry(Arc::clone(&file.path)).or_default(), existing.targeting(file));
        // After a failed commit, a rollback, or a join by another writer.
        if !known.files.iter().all(|path| current.iter().any(|deletes| deletes.path == *path)) {
            *known = KnownDeletes::default();
        }
        for deletes in current {
            if !known.files.contains(&deletes.path) {
                let mut positions = deletes::read(table, deletes).await?;
                positions.remove_range(row_count(file)?..);
                known.positions |= positions;
                known.files.insert(Arc::clone(&deletes.path));
            }
        }
        Ok(known)
    }

    /// Deletes rows by position. It never lists a position twice, so the manifests alone give the number of live rows.
    async fn delete(
        &mut self,
        table: &Table,
        existing: &DeleteFiles,
        stale: Vec<(Entry, RoaringBitmap)>,
        change: &mut Change,
    ) -> Result<(), TableError> {
        let (mut planned, mut emptied) = (Vec::new(), Vec::new());
        for (file, mut positions) in stale {
            if positions.is_empty() {
                continue;
            }
            let known = self.known_deletes(table, &file, existing).await?;
            positions -= &known.positions;
            if positions.is_empty() {
                continue;
            }
            let is_emptied = positions.len() + known.positions.len() == file.rows;
            if is_emptied && let Some(index) = change.added.iter().position(|(_, new)| new.file_path() == &*file.path) {
                change.added.remove(index);
                emptied.push(file.path.to_string());
                continue;
            }
            change.deleted_rows += positions.len();
            if is_emptied {
                change.removed.insert(file.path);
                continue;
            }
            if known.files.len() + 1 >= DELETE_FILES_MAX {
                let joined = std::mem::take(known);
                positions |= joined.positions;
                change.removed.extend(joined.files);
            }
            planned.push((file, positions));
        }
        // No snapshot ever has these files, so the sweep gets any that remain.
        _ = delete_all(&*table.store, &emptied).await;

        let uploads = planned.iter().map(|(file, positions)| deletes::write(table, file, positions));
        let uploads = futures::stream::iter(uploads.collect::<Vec<_>>()).buffered(UPLOADS_AT_A_TIME);
        let (results, mut outcome) = (uploads.collect::<Vec<_>>().await, Ok(()));
        change.needs_same_files = true;
        if !planned.is_empty() || !change.removed.is_empty() {
            change.operation = Operation::Overwrite;
        }
        for ((file, positions), result) in planned.into_iter().zip(results) {
            match result {
                Ok(written) => {
                    let known = self.deletes.entry(file.path).or_default();
                    known.positions |= positions;
                    known.files.insert(written.file_path().into());
                    change.added.push((file.spec, written));
                }
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}
