//! The files of a snapshot. A manifest never changes, so what it lists is read once.

use std::{collections::BTreeMap, io, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _};
use iceberg::{
    io::FileIO,
    spec::{
        DataContentType, DataFile, Datum, Manifest, ManifestContentType, ManifestEntry, ManifestFile, ManifestList,
        ManifestListWriter, ManifestStatus, ManifestWriter, ManifestWriterBuilder, PrimitiveLiteral, Schema, Snapshot,
        Struct,
    },
};
use parking_lot::Mutex;

use super::{Table, TableError, catalog::METADATA};
use crate::rows::layout::Meta;

/// How many manifests are read at a time.
const PARALLEL: usize = 4;

/// A file of a table, without most of its statistics.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) path: Arc<str>,
    pub(crate) content: DataContentType,
    pub(crate) size: u64,
    pub(crate) rows: u64,
    /// Those with a `kafka_error`, if the manifest tells.
    pub(crate) rows_with_errors: Option<u64>,
    pub(super) spec: i32,
    pub(super) partition: Struct,
    pub(super) sequence: i64,
    /// The data file of a position delete file, if it has only one.
    pub(super) target: Option<Arc<str>>,
    /// By the id of a column: the record's partition, offset and time, and what the table is partitioned by.
    pub(crate) bounds: Arc<[(i32, Datum, Datum)]>,
}

impl Entry {
    pub(crate) fn is_data(&self) -> bool {
        self.content == DataContentType::Data
    }

    /// Whether the manifest shows that all of its records have a lower timestamp.
    pub(super) fn ends_before(&self, table: &Table, timestamp: i64) -> bool {
        let id = table.metadata.current_schema().field_id_by_name(Meta::Timestamp.name());
        let upper = self.bounds.iter().find(|(column, ..)| Some(*column) == id).map(|(.., upper)| upper.literal());
        matches!(upper, Some(PrimitiveLiteral::Long(micros)) if micros / 1000 < timestamp)
    }

    /// A file that is not committed yet.
    pub(super) fn uncommitted(spec: i32, file: &DataFile) -> Self {
        Self {
            path: file.file_path().into(),
            content: file.content_type(),
            size: file.file_size_in_bytes(),
            rows: file.record_count(),
            rows_with_errors: None,
            spec,
            partition: file.partition().clone(),
            sequence: i64::MAX,
            target: super::deletes::target_of(file),
            bounds: Arc::new([]),
        }
    }
}

/// Manifests, each with the files that it has not deleted.
pub(super) type Listing = Vec<(ManifestFile, Arc<[Entry]>)>;

/// What is known about the manifests of one table.
#[derive(Debug, Default)]
pub(crate) struct Manifests(Mutex<BTreeMap<String, Arc<[Entry]>>>);

impl Manifests {
    pub(super) async fn current(&self, table: &Table) -> Result<Listing, TableError> {
        let Some(snapshot) = table.metadata.current_snapshot() else { return Ok(Vec::new()) };
        let reads = list(table, snapshot).await?.into_iter().map(|manifest| self.with_files(table, manifest));
        let listing =
            futures::stream::iter(reads.collect::<Vec<_>>()).buffered(PARALLEL).try_collect::<Listing>().await?;
        *self.0.lock() =
            listing.iter().map(|(manifest, files)| (manifest.manifest_path.clone(), Arc::clone(files))).collect();
        Ok(listing)
    }

    /// The current files, with those of deletes.
    pub(crate) async fn files(&self, table: &Table) -> Result<Vec<Entry>, TableError> {
        Ok(self.current(table).await?.iter().flat_map(|(_, files)| files.iter().cloned()).collect())
    }

    pub(super) async fn with_files(
        &self,
        table: &Table,
        manifest: ManifestFile,
    ) -> Result<(ManifestFile, Arc<[Entry]>), TableError> {
        if let Some(files) = self.0.lock().get(&manifest.manifest_path) {
            return Ok((manifest, Arc::clone(files)));
        }
        let id = |meta: Meta| table.metadata.current_schema().field_id_by_name(meta.name());
        let sources = table.metadata.default_partition_spec().fields().iter().map(|field| field.source_id);
        let mut bounded = sources
            .chain([Meta::Partition, Meta::Offset, Meta::Timestamp].into_iter().filter_map(id))
            .collect::<Vec<_>>();
        bounded.sort_unstable();
        bounded.dedup();
        let entry = |ManifestEntry { data_file: file, sequence_number, .. }| Entry {
            rows_with_errors: id(Meta::Error)
                .and_then(|id| file.record_count().checked_sub(*file.null_value_counts().get(&id)?)),
            sequence: sequence_number.unwrap_or(0),
            bounds: bounded
                .iter()
                .filter_map(|id| {
                    Some((*id, file.lower_bounds().get(id)?.clone(), file.upper_bounds().get(id)?.clone()))
                })
                .collect(),
            ..Entry::uncommitted(manifest.partition_spec_id, &file)
        };
        let files = entries(table, &manifest).await?.into_iter().map(entry).collect();
        Ok((manifest, files))
    }
}

fn damaged(path: &str) -> impl Fn(iceberg::Error) -> TableError {
    move |error| TableError::Invalid(format!("cannot read {path}: {}", TableError::from(error)))
}

pub(super) async fn list(table: &Table, snapshot: &Snapshot) -> Result<Vec<ManifestFile>, TableError> {
    let (path, version) = (snapshot.manifest_list(), table.metadata.format_version());
    let list =
        ManifestList::parse_with_version(&table.store.read(path, None).await?, version).map_err(damaged(path))?;
    Ok(list.consume_entries().into_iter().collect())
}

/// The entries that are not deleted, with the numbers that they inherit.
pub(super) async fn entries(table: &Table, manifest: &ManifestFile) -> Result<Vec<ManifestEntry>, TableError> {
    let path = &manifest.manifest_path;
    let (all, _) = Manifest::parse_avro(&table.store.read(path, None).await?).map_err(damaged(path))?.into_parts();
    let mut live = all.into_iter().filter(|entry| entry.is_alive()).map(Arc::unwrap_or_clone).collect::<Vec<_>>();
    // Avro has no end mark, so a file that was cut may look whole.
    if manifest
        .added_files_count
        .zip(manifest.existing_files_count)
        .is_some_and(|it| (it.0 + it.1) as usize != live.len())
    {
        return Err(TableError::Invalid(format!("the files listed in {path} do not match its snapshot")));
    }
    for entry in &mut live {
        entry.snapshot_id.get_or_insert(manifest.added_snapshot_id);
        let own = *entry.sequence_number.get_or_insert(manifest.sequence_number);
        entry.file_sequence_number.get_or_insert(if entry.status == ManifestStatus::Added {
            manifest.sequence_number
        } else {
            own
        });
    }
    Ok(live)
}

/// The library writes to its own kind of store, so its files pass through one in memory.
const SCRATCH: &str = "memory:/scratch";

async fn store(table: &Table, scratch: &FileIO) -> Result<String, TableError> {
    let (url, bytes) = (table.new_file(METADATA, "avro")?, scratch.new_input(SCRATCH)?.read().await?);
    table.store.write(&url, Box::new(io::Cursor::new(bytes))).await?;
    Ok(url)
}

/// Writes a manifest of a snapshot, with the entries that `fill` adds.
pub(super) async fn write(
    table: &Table,
    (snapshot, schema, spec): (i64, &Arc<Schema>, i32),
    content: ManifestContentType,
    fill: impl FnOnce(&mut ManifestWriter) -> iceberg::Result<()>,
) -> Result<ManifestFile, TableError> {
    let (scratch, spec) = (FileIO::new_with_memory(), table.spec(spec)?.as_ref().clone());
    let builder = ManifestWriterBuilder::new(scratch.new_output(SCRATCH)?, Some(snapshot), Arc::clone(schema), spec);
    let mut writer = match content {
        ManifestContentType::Data => builder.build_v2_data(),
        ManifestContentType::Deletes => builder.build_v2_deletes(),
    };
    fill(&mut writer)?;
    let manifest = writer.write_manifest_file().await?;
    Ok(ManifestFile { manifest_path: store(table, &scratch).await?, ..manifest })
}

/// Writes the manifest list of the next snapshot, and returns its URL.
pub(super) async fn write_list(
    table: &Table,
    snapshot: i64,
    manifests: Vec<ManifestFile>,
) -> Result<String, TableError> {
    let (scratch, metadata) = (FileIO::new_with_memory(), &table.metadata);
    let file = scratch.new_output(SCRATCH)?.writer().await?;
    let mut writer =
        ManifestListWriter::v2(file, snapshot, metadata.current_snapshot_id(), metadata.next_sequence_number());
    writer.add_manifests(manifests.into_iter())?;
    writer.close().await?;
    store(table, &scratch).await
}
