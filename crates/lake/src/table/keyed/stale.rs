//! Finds the live rows that may be stale.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;

use super::Keyed;
use crate::{
    drift::Boundary,
    table::{
        Entry, Offsets, Table, TableError,
        commit::{Base, Change},
        deletes::DeleteFiles,
        offsets::Origin,
        problems,
        stored_rows::{StoredRow, positions_where},
    },
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::table) enum Selection {
    Within(Boundary),
    /// The rows whose records never reached the mirror that the table continued with.
    LostInFailover,
}

impl Selection {
    fn contains(&self, row: StoredRow) -> bool {
        match self {
            Self::Within(boundary) => boundary.covers(row.in_current_topic()),
            Self::LostInFailover => row.origin == Origin::LostInFailover,
        }
    }
}

/// The selected rows of each data file, so that a file is read once however long a problem lasts.
#[derive(Debug, Default)]
pub(super) struct Selected {
    /// The selection, and the generation of the table.
    key: Option<(Selection, i32)>,
    positions: BTreeMap<Arc<str>, RoaringBitmap>,
}

impl Selected {
    pub(super) fn prepare(&mut self, selection: &Selection, offsets: &Offsets, files: &[Entry]) {
        let key = Some((selection.clone(), offsets.generation()));
        let mut known = std::mem::take(&mut self.positions);
        if self.key == key {
            self.positions.extend(files.iter().filter_map(|file| known.remove_entry(&file.path)));
        }
        self.key = key;
    }

    pub(super) async fn of(
        &mut self,
        table: &Table,
        file: &Entry,
        offsets: &Offsets,
    ) -> Result<RoaringBitmap, TableError> {
        if !self.positions.contains_key(&file.path) {
            let (selection, _) = self.key.as_ref().expect("it has been prepared");
            let mut positions = positions_where(table, file, offsets, |row| selection.contains(row)).await?;
            positions.optimize();
            self.positions.insert(Arc::clone(&file.path), positions);
        }
        Ok(self.positions[&file.path].clone())
    }
}

impl Keyed {
    /// The selected live rows of at most `files_max` files.
    pub(in crate::table) async fn select(
        &mut self,
        base: Base<'_>,
        selection: &Selection,
        files_max: usize,
    ) -> Result<Vec<(Entry, RoaringBitmap)>, TableError> {
        let (table, files) = (base.table, base.manifests.files(base.table).await?);
        let (offsets, deletes, mut found) = (Offsets::of(&table.metadata)?, DeleteFiles::new(&files), Vec::new());
        self.selected.prepare(selection, &offsets, &files);
        for file in files.iter().filter(|file| file.is_data()) {
            let mut positions = self.selected.of(table, file, &offsets).await?;
            if !positions.is_empty() {
                positions -= &self.known_deletes(table, file, &deletes).await?.positions;
            }
            found.extend((!positions.is_empty()).then(|| (file.clone(), positions)));
            if found.len() == files_max {
                break;
            }
        }
        Ok(found)
    }

    /// The change that deletes these rows and commits these offsets.
    pub(in crate::table) async fn delete_rows(
        &mut self,
        base: Base<'_>,
        rows: Vec<(Entry, RoaringBitmap)>,
        offsets: Offsets,
    ) -> Result<Change, TableError> {
        let deletes = DeleteFiles::new(&base.manifests.files(base.table).await?);
        let mut change = Change { offsets: Some(offsets), begun: crate::table::now(), ..Change::default() };
        if let Err(error) = self.delete(base.table, &deletes, rows, &mut change).await {
            change.discard(base.table).await;
            return Err(error);
        }
        Ok(change)
    }

    /// The change that records which stale rows and dismissed errors have been replaced or deleted, if any have.
    pub(in crate::table) async fn recheck(&mut self, base: Base<'_>) -> Result<Option<Change>, TableError> {
        let mut offsets = Offsets::of(&base.table.metadata)?;
        let (earlier, drift) = (offsets.drift.clone(), &mut offsets.drift);
        if drift.has_stale_rows {
            drift.has_stale_rows = !self.select(base, &Selection::Within(drift.boundary()), 1).await?.is_empty();
        } else {
            self.selected = Selected::default();
        }
        if let Some(accepted) = drift.accepted_errors {
            let left = problems::rows_with_errors(base, accepted).await?.min(accepted);
            drift.accepted_errors = (left > 0).then_some(left);
        }
        Ok((*drift != earlier).then(|| Change { offsets: Some(offsets), ..Change::default() }))
    }
}
