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
    deletes::DeleteFiles,
    files::Written,
    manifests::{self, Listing},
    offsets::{DRIFT_SEQUENCE, SEQUENCE, SNAPSHOT, ancestry},
    retention,
    rewrite::is_paused,
    rollback::{self, REWRITE_SEQUENCE},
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
    /// Data files and delete files.
    pub(super) added: Written,
    /// The position delete files of a removed data file are removed with it.
    pub(super) removed: BTreeSet<Arc<str>>,
    /// Whether `removed` has to be all data files.
    pub(super) removes_all: bool,
    /// Whether it depends on the positions of existing rows, so that no file may be added or removed meanwhile.
    pub(super) needs_same_files: bool,
    /// How many live rows of a keyed table it replaces or deletes. Only the log shows this.
    pub(super) deleted_rows: u64,
    /// A new file of deleted keys, which only `offsets` lists.
    pub(super) key_file: Option<String>,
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
        let urls = self.added.iter().map(|(_, file)| file.file_path().to_owned());
        let urls = urls.chain(self.key_file.clone()).collect::<Vec<_>>();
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
            let has_files = !self.added.is_empty() || self.key_file.is_some();
            if has_files && super::now() - self.begun > SWEPT_AFTER_MS / 2 {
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
        let paths = |listing: &Listing, wanted: fn(&Entry) -> bool| {
            files(listing).filter(|file| wanted(file)).map(|file| Arc::clone(&file.path)).collect::<BTreeSet<_>>()
        };
        let has_same = |wanted: fn(&Entry) -> bool| paths(first, wanted) == paths(listing, wanted);
        let (removed, others) = files(listing).partition::<Vec<_>, _>(|file| self.removed.contains(&file.path));
        Ok(schema(base) == schema(now)
            && base.metadata.format_version() == now.metadata.format_version()
            && (is_paused(base) || !is_paused(now))
            && (self.offsets.is_none() || Offsets::of(&base.metadata)? == Offsets::of(&now.metadata)?)
            && removed.len() == self.removed.len()
            && (!self.removes_all || !others.iter().any(|file| file.is_data()))
            && (!self.needs_same_files || has_same(|_| true))
            // A merge would bring back rows that were deleted meanwhile.
            && (self.removed.is_empty() || has_same(|file| !file.is_data())))
    }

    /// The files that leave the table: `removed`, and the position delete files that no longer apply to anything.
    fn removed_from(&self, listing: &Listing) -> BTreeSet<Arc<str>> {
        let mut removed = self.removed.clone();
        // Readers rely on an append to remove nothing.
        if self.operation != Operation::Append {
            let kept = files(listing).filter(|file| file.is_data() && !removed.contains(&file.path));
            removed.extend(DeleteFiles::new(files(listing)).dangling(&kept.collect::<Vec<_>>()));
        }
        removed
    }

    /// Writes the manifests of a snapshot.
    async fn updates(&self, table: &Table, listing: &Listing, id: i64) -> Result<Vec<TableUpdate>, TableError> {
        let (metadata, mut updates) = (&table.metadata, Vec::new());
        rollback::check(metadata)?;
        let (mut schema, mut properties) =
            (Arc::clone(metadata.current_schema()), HashMap::from_iter(self.properties.clone()));
        if let Some(columns) = self.columns.as_ref().filter(|new| new.schema.as_struct() != schema.as_struct()) {
            let next = metadata.schemas_iter().map(|schema| schema.schema_id()).max().unwrap_or(0) + 1;
            schema = Arc::new(Schema::clone(&columns.schema).into_builder().with_schema_id(next).build()?);
            updates.push(TableUpdate::AddSchema { schema: Schema::clone(&schema) });
            updates.push(TableUpdate::SetCurrentSchema { schema_id: TableMetadataBuilder::LAST_ADDED });
            properties.extend([columns.property()]);
            if columns.needs_rewrite {
                properties.insert(REWRITE_SEQUENCE.to_owned(), metadata.next_sequence_number().to_string());
            }
        }
        let offsets = self.offsets.clone().map_or_else(|| Offsets::of(metadata), Ok)?.texts();
        properties.extend(offsets.clone());
        let sequence = metadata.next_sequence_number().to_string();
        properties.extend([SEQUENCE, DRIFT_SEQUENCE].map(|key| (key.to_owned(), sequence.clone())));
        properties.insert(SNAPSHOT.to_owned(), id.to_string());
        let removed = self.removed_from(listing);
        let mut manifests = Vec::new();
        for content in [ManifestContentType::Data, ManifestContentType::Deletes] {
            manifests.extend(self.manifests(table, listing, &removed, content, (id, &schema)).await?);
        }
        let additional_properties = self.counts(listing, &removed).into_iter().chain(offsets).collect();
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

    /// The snapshot's manifests of data files, or those of delete files.
    async fn manifests(
        &self,
        table: &Table,
        listing: &Listing,
        removed: &BTreeSet<Arc<str>>,
        content: ManifestContentType,
        (id, schema): (i64, &Arc<Schema>),
    ) -> Result<Vec<ManifestFile>, TableError> {
        let (mut all, mut touched) = (Vec::new(), BTreeMap::<_, Vec<Vec<&ManifestFile>>>::new());
        let mut added = BTreeMap::<_, Vec<_>>::new();
        for (spec, file) in &self.added {
            if (file.content_type() == DataContentType::Data) == (content == ManifestContentType::Data) {
                added.entry(*spec).or_default().push(file.clone());
            }
        }
        for (spec, own) in added {
            // They inherit the sequence number of the snapshot.
            let fill = |writer: &mut iceberg::spec::ManifestWriter| {
                own.into_iter().try_for_each(|file| writer.add_file(file, -1))
            };
            all.push(manifests::write(table, (id, schema, spec), content, fill).await?);
        }
        for (manifest, files) in listing {
            if manifest.content != content || files.is_empty() {
                continue;
            }
            let is_touched =
                self.joined.contains(&manifest.manifest_path) || files.iter().any(|file| removed.contains(&file.path));
            if !is_touched {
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
                all.push(Self::rewrite(table, &group, removed, (id, schema, spec)).await?);
            }
        }
        Ok(all)
    }

    async fn rewrite(
        table: &Table,
        group: &[&ManifestFile],
        removed: &BTreeSet<Arc<str>>,
        of: (i64, &Arc<Schema>, i32),
    ) -> Result<ManifestFile, TableError> {
        let mut entries = Vec::new();
        for manifest in group {
            entries.extend(manifests::entries(table, manifest).await?);
        }
        let fill = |writer: &mut iceberg::spec::ManifestWriter| {
            entries.into_iter().try_for_each(|entry| {
                let (sequence, of_file) = (entry.sequence_number.unwrap_or(0), entry.file_sequence_number);
                match removed.contains(entry.file_path()) {
                    true => writer.add_delete_file(entry.data_file, sequence, of_file),
                    false => {
                        writer.add_existing_file(entry.data_file, entry.snapshot_id.unwrap_or(0), sequence, of_file)
                    }
                }
            })
        };
        manifests::write(table, of, group[0].content, fill).await
    }

    /// The figures of a summary, under the names of Iceberg's specification.
    fn counts(&self, listing: &Listing, removed: &BTreeSet<Arc<str>>) -> Vec<(String, String)> {
        let new = self.added.iter().map(|(spec, file)| Entry::uncommitted(*spec, file)).collect::<Vec<_>>();
        let added = Counts::of(new.iter());
        let total = Counts::of(files(listing).filter(|file| !removed.contains(&file.path)).chain(&new));
        let removed = Counts::of(files(listing).filter(|file| removed.contains(&file.path)));
        let counts = [
            ("added-data-files", added.data_files),
            ("added-records", added.records),
            ("added-files-size", added.bytes),
            ("added-delete-files", added.delete_files),
            ("added-position-delete-files", added.delete_files),
            ("added-position-deletes", added.position_deletes),
            ("deleted-data-files", removed.data_files),
            ("deleted-records", removed.records),
            ("removed-files-size", removed.bytes),
            ("removed-delete-files", removed.delete_files),
            ("removed-position-deletes", removed.position_deletes),
            ("total-data-files", total.data_files),
            ("total-records", total.records),
            ("total-files-size", total.bytes),
            ("total-delete-files", total.delete_files),
            ("total-position-deletes", total.position_deletes),
            ("total-equality-deletes", total.equality_deletes),
        ];
        let told = counts.into_iter().filter(|(name, count)| *count > 0 || name.starts_with("total-"));
        told.map(|(name, count)| (name.to_owned(), count.to_string())).collect()
    }
}

#[derive(Default)]
struct Counts {
    data_files: u64,
    records: u64,
    delete_files: u64,
    position_deletes: u64,
    equality_deletes: u64,
    bytes: u64,
}

impl Counts {
    fn of<'a>(files: impl Iterator<Item = &'a Entry>) -> Self {
        let mut counts = Self::default();
        for file in files {
            let (files, rows) = match file.content {
                DataContentType::Data => (&mut counts.data_files, &mut counts.records),
                DataContentType::PositionDeletes => (&mut counts.delete_files, &mut counts.position_deletes),
                DataContentType::EqualityDeletes => (&mut counts.delete_files, &mut counts.equality_deletes),
            };
            *files += 1;
            *rows += file.rows;
            counts.bytes += file.size;
        }
        counts
    }
}

fn files(listing: &Listing) -> impl Iterator<Item = &Entry> {
    listing.iter().flat_map(|(_, files)| files.iter())
}
