//! Makes one change to a table, once or not at all, despite failures and other writers.
//!
//! A change holds only on condition that `main` and the schema are those that it has seen. After a conflict or a lost
//! answer, the table tells what has happened: it has the snapshot, the change can be tried again, or it is overtaken.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use iceberg::{
    TableUpdate,
    spec::{
        DataContentType, MAIN_BRANCH, ManifestContentType, ManifestFile, Operation, Schema, Snapshot,
        SnapshotReference, Summary, TableMetadataBuilder,
    },
};

use super::{
    Catalog, Columns, Entry, Manifests, Offsets, Table, TableError,
    catalog::CommitError,
    files::Written,
    manifests::{self, Listing},
    offsets::{SEQUENCE, SNAPSHOT, ancestry},
    retention,
    upkeep::{SWEPT_AFTER_MS, delete_all},
};

/// How often a change is tried. While the table stays as it is, it pauses a little longer each time.
const ATTEMPTS_MAX: u32 = 10;
const PAUSE: Duration = Duration::from_millis(20);

/// Manifests that are written again become one, up to this size.
const MANIFEST_BYTES_MAX: i64 = 2 << 20;

#[derive(Debug, Default)]
pub(super) struct Change {
    pub(super) operation: Operation,
    pub(super) added: Written,
    pub(super) removed: BTreeSet<Arc<str>>,
    /// Whether `removed` has to be all files.
    pub(super) removes_all: bool,
    /// Manifests that become one.
    pub(super) joined: BTreeSet<String>,
    pub(super) columns: Option<Columns>,
    pub(super) offsets: Option<Offsets>,
    pub(super) properties: Vec<(String, String)>,
    /// When its first file was begun.
    pub(super) begun: i64,
}

/// A table, with what it takes to change it.
#[derive(Clone, Copy)]
pub(super) struct Base<'a> {
    pub(super) catalog: &'a dyn Catalog,
    pub(super) manifests: &'a Manifests,
    pub(super) table: &'a Table,
}

impl Change {
    /// Deletes its files. No snapshot may have them.
    pub(super) async fn discard(&self, table: &Table) {
        let urls = self.added.iter().map(|(_, file)| file.file_path().to_owned()).collect::<Vec<_>>();
        // The sweep gets the rest.
        _ = delete_all(&*table.store, &urls).await;
    }

    /// Returns the table with the change, or `None` if another change has overtaken it.
    pub(super) async fn commit(&self, base: Base<'_>) -> Result<Option<Table>, TableError> {
        // The parents of the attempts whose answer proves nothing.
        let mut parents = BTreeSet::new();
        let mut table = base.table.clone();
        let result = self.attempts(base, &mut table, &mut parents).await;
        // An attempt can no longer succeed if another snapshot has taken its place.
        let has_lost = |parent: &Option<i64>| {
            ancestry(&table.metadata)
                .any(|it| it.parent_snapshot_id() == *parent && (parent.is_some() || it.sequence_number() == 1))
        };
        if !matches!(result, Ok(true)) && parents.iter().all(has_lost) {
            self.discard(base.table).await;
        }
        Ok(result?.then_some(table))
    }

    async fn attempts(
        &self,
        base: Base<'_>,
        table: &mut Table,
        parents: &mut BTreeSet<Option<i64>>,
    ) -> Result<bool, TableError> {
        // All attempts have one id, because an earlier one may arrive late.
        let id = (super::random()? >> 1) as i64;
        let (first, mut failure) = (base.manifests.current(base.table).await?, None);
        for attempt in 0..ATTEMPTS_MAX {
            let listing = if attempt == 0 { first.clone() } else { base.manifests.current(table).await? };
            if !self.still_holds((base.table, &first), (table, &listing))? {
                return Ok(false);
            }
            let updates = self.updates(table, &listing, id).await?;
            if !self.added.is_empty() && super::now() - self.begun > SWEPT_AFTER_MS / 2 {
                return Ok(false);
            }
            let parent = table.metadata.current_snapshot_id();
            let is_new = parents.insert(parent);
            let why = match base.catalog.commit(table, updates).await {
                Ok(()) => None,
                Err(CommitError::Refused(error)) => {
                    parents.retain(|other| !is_new || *other != parent);
                    return Err(error);
                }
                Err(CommitError::Unknown(error) | CommitError::Conflict(error)) => Some(error),
            };
            // A table that seems to be gone may only be renamed, so its files stay.
            let now = base.catalog.load(&table.name).await?.filter(|now| now.metadata.uuid() == table.metadata.uuid());
            let before = std::mem::replace(table, now.ok_or(TableError::Gone)?);
            if table.metadata.snapshot_by_id(id).is_some() {
                return Ok(true);
            }
            failure = why.filter(|_| before.metadata == table.metadata);
            // The simulation has no timers.
            if failure.is_some() && !cfg!(test) {
                tokio::time::sleep(PAUSE * (attempt + 1).pow(2)).await;
            }
        }
        failure.map_or(Ok(false), Err)
    }

    /// Whether the change means the same on the table as it is now.
    fn still_holds(
        &self,
        (base, first): (&Table, &Listing),
        (now, listing): (&Table, &Listing),
    ) -> Result<bool, TableError> {
        // A new partition field may depend on a column that this change replaces.
        let schema = |Table { metadata, .. }: &Table| {
            (metadata.current_schema_id(), metadata.last_column_id(), metadata.last_partition_id())
        };
        let deletes = |listing: &Listing| {
            files(listing)
                .filter(|file| file.content != DataContentType::Data)
                .map(|file| Arc::clone(&file.path))
                .collect::<BTreeSet<_>>()
        };
        let (removed, others) = files(listing).partition::<Vec<_>, _>(|file| self.removed.contains(&file.path));
        Ok(schema(base) == schema(now)
            && base.metadata.format_version() == now.metadata.format_version()
            && (self.offsets.is_none() || Offsets::of(&base.metadata)? == Offsets::of(&now.metadata)?)
            && removed.len() == self.removed.len()
            && (!self.removes_all || others.is_empty())
            // A merge would bring back rows that were deleted meanwhile.
            && (self.removed.is_empty() || deletes(first) == deletes(listing)))
    }

    /// Writes the manifests of a snapshot.
    async fn updates(&self, table: &Table, listing: &Listing, id: i64) -> Result<Vec<TableUpdate>, TableError> {
        let (metadata, mut updates) = (&table.metadata, Vec::new());
        let (mut schema, mut properties) =
            (Arc::clone(metadata.current_schema()), HashMap::from_iter(self.properties.clone()));
        if let Some(columns) = self.columns.as_ref().filter(|new| new.schema.as_struct() != schema.as_struct()) {
            let next = metadata.schemas_iter().map(|schema| schema.schema_id()).max().unwrap_or(0) + 1;
            schema = Arc::new(Schema::clone(&columns.schema).into_builder().with_schema_id(next).build()?);
            updates.push(TableUpdate::AddSchema { schema: Schema::clone(&schema) });
            updates.push(TableUpdate::SetCurrentSchema { schema_id: TableMetadataBuilder::LAST_ADDED });
            properties.extend([columns.property()]);
        }
        let offsets = self.offsets.clone().map_or_else(|| Offsets::of(metadata), Ok)?.texts();
        properties.extend(offsets.clone());
        properties.insert(SEQUENCE.to_owned(), metadata.next_sequence_number().to_string());
        properties.insert(SNAPSHOT.to_owned(), id.to_string());
        let manifests = self.manifests(table, listing, (id, &schema)).await?;
        let additional_properties = self.counts(listing).into_iter().chain(offsets).collect();
        let snapshot = Snapshot::builder()
            .with_snapshot_id(id)
            .with_parent_snapshot_id(metadata.current_snapshot_id())
            .with_sequence_number(metadata.next_sequence_number())
            // Readers refuse a table whose time runs backwards, and another writer's clock may be ahead.
            .with_timestamp_ms(super::now().max(metadata.last_updated_ms() + 1))
            .with_manifest_list(manifests::write_list(table, id, manifests).await?)
            .with_summary(Summary { operation: self.operation.clone(), additional_properties })
            .with_schema_id(schema.schema_id())
            .build();
        let reference = SnapshotReference::new(id, retention::of_main(metadata)?);
        updates.push(TableUpdate::AddSnapshot { snapshot });
        updates.push(TableUpdate::SetSnapshotRef { ref_name: MAIN_BRANCH.to_owned(), reference });
        updates.push(TableUpdate::SetProperties { updates: properties });
        Ok(updates)
    }

    async fn manifests(
        &self,
        table: &Table,
        listing: &Listing,
        (id, schema): (i64, &Arc<Schema>),
    ) -> Result<Vec<ManifestFile>, TableError> {
        let (mut all, mut touched) = (Vec::new(), BTreeMap::<_, Vec<Vec<&ManifestFile>>>::new());
        for spec in self.added.iter().map(|(spec, _)| *spec).collect::<BTreeSet<_>>() {
            let own = self
                .added
                .iter()
                .filter(move |(own, _)| *own == spec)
                .map(|(_, file)| file.clone())
                .collect::<Vec<_>>();
            // They inherit the sequence number of the snapshot.
            let fill = |writer: &mut iceberg::spec::ManifestWriter| {
                own.into_iter().try_for_each(|file| writer.add_file(file, -1))
            };
            all.push(manifests::write(table, (id, schema, spec), fill).await?);
        }
        for (manifest, files) in listing.iter().filter(|(_, files)| !files.is_empty()) {
            let is_touched = self.joined.contains(&manifest.manifest_path)
                || files.iter().any(|file| self.removed.contains(&file.path));
            if !is_touched || manifest.content != ManifestContentType::Data {
                all.push(manifest.clone());
                continue;
            }
            let groups = touched.entry(manifest.partition_spec_id).or_default();
            let has_room = |group: &&mut Vec<&ManifestFile>| {
                group.iter().chain([&manifest]).map(|it| it.manifest_length).sum::<i64>() <= MANIFEST_BYTES_MAX
            };
            match groups.last_mut().filter(has_room) {
                Some(group) => group.push(manifest),
                None => groups.push(vec![manifest]),
            }
        }
        for (spec, groups) in touched {
            for group in groups {
                all.push(self.rewrite(table, &group, (id, schema, spec)).await?);
            }
        }
        Ok(all)
    }

    async fn rewrite(
        &self,
        table: &Table,
        group: &[&ManifestFile],
        of: (i64, &Arc<Schema>, i32),
    ) -> Result<ManifestFile, TableError> {
        let mut entries = Vec::new();
        for manifest in group {
            entries.extend(manifests::entries(table, manifest).await?);
        }
        let fill = |writer: &mut iceberg::spec::ManifestWriter| {
            entries.into_iter().try_for_each(|entry| {
                let (sequence, of_file) = (entry.sequence_number.unwrap_or(0), entry.file_sequence_number);
                match self.removed.contains(entry.file_path()) {
                    true => writer.add_delete_file(entry.data_file, sequence, of_file),
                    false => {
                        writer.add_existing_file(entry.data_file, entry.snapshot_id.unwrap_or(0), sequence, of_file)
                    }
                }
            })
        };
        manifests::write(table, of, fill).await
    }

    /// The figures of a summary, under the names of Iceberg's specification.
    fn counts(&self, listing: &Listing) -> Vec<(String, String)> {
        fn sum(files: impl Iterator<Item = (u64, u64)>) -> [u64; 3] {
            files.fold([0; 3], |[count, rows, bytes], file| [count + 1, rows + file.0, bytes + file.1])
        }
        let of = |content, is_removed| {
            let own =
                files(listing).filter(|it| it.content == content && self.removed.contains(&it.path) == is_removed);
            sum(own.map(|file| (file.rows, file.size)))
        };
        let added = sum(self.added.iter().map(|(_, file)| (file.record_count(), file.file_size_in_bytes())));
        let (removed, kept) = (of(DataContentType::Data, true), of(DataContentType::Data, false));
        let (positions, equalities) =
            (of(DataContentType::PositionDeletes, false), of(DataContentType::EqualityDeletes, false));
        let counts = [
            ("added-data-files", added[0]),
            ("added-records", added[1]),
            ("added-files-size", added[2]),
            ("deleted-data-files", removed[0]),
            ("deleted-records", removed[1]),
            ("removed-files-size", removed[2]),
            ("total-data-files", kept[0] + added[0]),
            ("total-records", kept[1] + added[1]),
            ("total-files-size", kept[2] + added[2] + positions[2] + equalities[2]),
            ("total-delete-files", positions[0] + equalities[0]),
            ("total-position-deletes", positions[1]),
            ("total-equality-deletes", equalities[1]),
        ];
        let told = counts.into_iter().filter(|(name, count)| *count > 0 || name.starts_with("total-"));
        told.map(|(name, count)| (name.to_owned(), count.to_string())).collect()
    }
}

fn files(listing: &Listing) -> impl Iterator<Item = &Entry> {
    listing.iter().flat_map(|(_, files)| files.iter())
}
