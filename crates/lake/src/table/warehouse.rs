//! Tables without a server. A commit creates `metadata/vN+1.metadata.json`, if there is no such file.
//!
//! The highest version counts, and only a listing tells it. `version-hint.text` is for other readers: a writer that was
//! paused may put an old number there, or create a version again that was deleted long ago.

use std::{collections::BTreeMap, io, sync::Arc};

use async_trait::async_trait;
use iceberg::{
    TableUpdate,
    spec::{FormatVersion, SortOrder, TableMetadata, TableMetadataBuilder},
};
use parking_lot::Mutex;

use super::{
    Catalog, Table, TableError,
    catalog::{CommitError, DATA, FILE_PREFIX, METADATA, NewTable},
    retention::{self, DELETE_OLD_VERSIONS, PREVIOUS_VERSIONS_MAX},
    store::{Listed, Store},
};

const HINT: &str = "version-hint.text";

/// How many earlier versions stay at least, for readers and writers that are a few commits behind.
pub(super) const VERSIONS_KEPT: u64 = 100;

/// How much metadata stays parsed between two loads, by the size of its files.
const KEPT_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct Warehouse {
    store: Arc<dyn Store>,
    /// The URL of the namespace.
    folder: String,
    kept: Mutex<BTreeMap<String, Table>>,
}

fn number(file: &Listed) -> Option<u64> {
    file.name.strip_prefix('v')?.strip_suffix(".metadata.json")?.parse().ok()
}

fn is_unfinished_version(file: &Listed) -> bool {
    let number = file.name.strip_prefix('v').and_then(|rest| rest.split_once(".metadata.json"));
    file.name.ends_with(".tmp") && (file.name.starts_with(HINT) || number.is_some_and(|it| it.0.parse::<u64>().is_ok()))
}

fn versions_kept(metadata: &TableMetadata) -> u64 {
    if !retention::is_enabled(metadata, DELETE_OLD_VERSIONS) {
        return u64::MAX;
    }
    let configured = metadata.properties().get(PREVIOUS_VERSIONS_MAX).and_then(|text| text.parse().ok());
    configured.unwrap_or(0).max(VERSIONS_KEPT)
}

fn refused(error: impl Into<TableError>) -> CommitError {
    CommitError::Refused(error.into())
}

fn conflict() -> CommitError {
    CommitError::Conflict(TableError::Invalid(
        "the object store reports that the next table version exists, but does not list it".to_owned(),
    ))
}

fn unknown(error: impl Into<TableError>) -> CommitError {
    CommitError::Unknown(error.into())
}

impl Warehouse {
    pub(super) fn new(store: Arc<dyn Store>, folder: String) -> Self {
        Self { store, folder, kept: Mutex::default() }
    }

    fn url(&self, name: &str, file: &str) -> String {
        format!("{}/{name}/{METADATA}/{file}", self.folder)
    }

    fn version(&self, name: &str, number: u64) -> String {
        self.url(name, &format!("v{number}.metadata.json"))
    }

    async fn versions(&self, name: &str) -> io::Result<BTreeMap<u64, Listed>> {
        let files = self.store.files(&format!("{}/{name}/{METADATA}", self.folder), "v").await?;
        Ok(files.into_iter().filter_map(|file| Some((number(&file)?, file))).collect())
    }

    async fn read(&self, name: &str, number: u64) -> Result<Arc<TableMetadata>, TableError> {
        let file = self.version(name, number);
        let metadata = serde_json::from_slice(&self.store.read(&file, None).await?);
        metadata.map(Arc::new).map_err(|error| TableError::Invalid(format!("{file} is corrupt: {error}")))
    }

    /// A writer that was paused may add a version of a deleted table to those of a new one. That does not count.
    async fn newest(&self, name: &str) -> Result<Option<(u64, Listed, Arc<TableMetadata>)>, TableError> {
        let (mut versions, kept) = (self.versions(name).await?, self.kept.lock().get(name).cloned());
        let known = |listed: &Listed| {
            kept.as_ref().filter(|it| it.listed.as_ref() == Some(listed)).map(|it| Arc::clone(&it.metadata))
        };
        while let Some((number, listed)) = versions.pop_last() {
            if let Some(metadata) = known(&listed) {
                return Ok(Some((number, listed, metadata)));
            }
            let metadata = self.read(name, number).await?;
            let before = match versions.last_key_value() {
                Some((_, listed)) if let Some(known) = known(listed) => Some(known),
                Some((before, _)) => match self.read(name, *before).await {
                    Err(TableError::Store(error)) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(error.into());
                    }
                    before => before.ok(),
                },
                None => None,
            };
            // If the version before it is of a newer table, that may also have been created since the listing.
            if before.is_none_or(|before| before.uuid() == metadata.uuid()) {
                return Ok(Some((number, listed, metadata)));
            }
            if self.versions(name).await?.get(&number) == Some(&listed) {
                // A reader may lack the right.
                _ = self.store.delete(&self.version(name, number)).await;
            }
        }
        Ok(None)
    }

    async fn write(&self, name: &str, number: u64, metadata: &TableMetadata) -> Result<(), CommitError> {
        let bytes = serde_json::to_vec(metadata).map_err(|error| refused(TableError::Invalid(error.to_string())))?;
        let is_created = self.store.create(&self.version(name, number), bytes).await.map_err(unknown)?;
        if is_created { Ok(()) } else { Err(conflict()) }
    }

    /// Some stores that speak S3's protocol ignore the condition of a write.
    async fn check_condition(&self, name: &str) -> Result<(), CommitError> {
        let probe = self.url(name, &format!("{FILE_PREFIX}{:016x}.tmp", super::random().map_err(refused)?));
        self.store.create(&probe, vec![b'1']).await.map_err(refused)?;
        let is_ignored = self.store.create(&probe, vec![b'2']).await;
        _ = self.store.delete(&probe).await;
        let why = "the object store ignores If-None-Match, so commits would be lost; upgrade it, or use --catalog";
        if is_ignored.map_err(refused)? { Err(refused(TableError::Invalid(why.to_owned()))) } else { Ok(()) }
    }

    /// The URLs of the data files and manifests whose names begin with a text.
    async fn files(&self, name: &str, prefix: &str) -> io::Result<Vec<String>> {
        let mut urls = Vec::new();
        for folder in [DATA, METADATA].map(|folder| format!("{}/{name}/{folder}", self.folder)) {
            urls.extend(self.store.files(&folder, prefix).await?.iter().map(|file| format!("{folder}/{}", file.name)));
        }
        Ok(urls)
    }

    async fn remove(&self, name: &str, urls: &[String]) -> io::Result<()> {
        super::upkeep::delete_all(&*self.store, urls).await?;
        for folder in [&format!("/{DATA}"), &format!("/{METADATA}"), ""] {
            self.store.tidy(&format!("{}/{name}{folder}", self.folder)).await;
        }
        Ok(())
    }
}

#[async_trait]
impl Catalog for Warehouse {
    async fn names(&self) -> Result<Vec<String>, TableError> {
        let mut names = Vec::new();
        for name in self.store.folders(&self.folder).await? {
            if name == super::name_of(&name) && !self.versions(&name).await?.is_empty() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    async fn load(&self, name: &str) -> Result<Option<Table>, TableError> {
        let Some((number, listed, metadata)) = self.newest(name).await? else { return Ok(None) };
        let (file, listed) = (self.version(name, number), Some(listed));
        let table = Table { name: name.to_owned(), metadata, file, listed, store: Arc::clone(&self.store) };
        // The upkeep of a copy would delete the files of the original.
        if table.location() != format!("{}/{name}", self.folder) {
            return Err(TableError::Invalid(format!(
                "table '{name}' was created at {}; Iceberg paths are absolute, so it works only at that location",
                table.location()
            )));
        }
        let mut kept = self.kept.lock();
        if kept.values().filter_map(|table| table.listed.as_ref()).map(|file| file.size).sum::<u64>() > KEPT_BYTES_MAX {
            kept.clear();
        }
        kept.insert(name.to_owned(), table.clone());
        Ok(Some(table))
    }

    async fn create(&self, name: &str, NewTable { schema, spec, properties }: NewTable) -> Result<(), CommitError> {
        let (location, order) = (format!("{}/{name}", self.folder), SortOrder::unsorted_order());
        let new = TableMetadataBuilder::new(schema, spec, order, location, FormatVersion::V2, properties);
        let metadata = new.and_then(TableMetadataBuilder::build).map_err(refused)?.metadata;
        self.check_condition(name).await?;
        self.write(name, 1, &metadata).await
    }

    async fn commit(&self, base: &Table, updates: Vec<TableUpdate>) -> Result<(), CommitError> {
        let (name, listed) = (&base.name, base.listed.as_ref());
        let builder = TableMetadata::clone(&base.metadata).into_builder(Some(base.file.clone()));
        let builder = updates.into_iter().try_fold(builder, |builder, update| update.apply(builder));
        let metadata = builder.and_then(TableMetadataBuilder::build).map_err(refused)?.metadata;
        let newest = self.versions(name).await.map_err(refused)?.pop_last();
        let Some((last, _)) = newest.filter(|(_, newest)| Some(newest) == listed) else {
            return Err(conflict());
        };
        self.write(name, last + 1, &metadata).await?;
        let versions = self.versions(name).await.map_err(unknown)?;
        if versions.get(&last) != listed {
            // Either the table was deleted, or so many commits have come that nobody needs this version.
            // If a new table is there, the next load removes it.
            let is_alone = versions.keys().eq([&(last + 1)]);
            if is_alone && self.read(name, last + 1).await.is_ok_and(|own| own.uuid() == metadata.uuid()) {
                self.store.delete(&self.version(name, last + 1)).await.map_err(unknown)?;
            }
            return Err(conflict());
        }
        let last_deleted = last.saturating_sub(versions_kept(&metadata));
        for old in versions.keys().filter(|old| **old <= last_deleted) {
            // The next commit tries again.
            _ = self.store.delete(&self.version(name, *old)).await;
        }
        Ok(())
    }

    async fn publish(&self, table: &Table) -> Result<(), TableError> {
        let url = self.url(&table.name, HINT);
        let mut hinted = match self.store.read(&url, None).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            bytes => String::from_utf8_lossy(&bytes?).parse().ok(),
        };
        if hinted == table.listed.as_ref().and_then(number) {
            return Ok(());
        }
        // Another writer may commit and write its number in between.
        while let Some((newest, _)) = self.versions(&table.name).await?.pop_last().filter(|it| Some(it.0) != hinted) {
            // PyIceberg fails on a line break.
            self.store.write(&url, Box::new(io::Cursor::new(newest.to_string()))).await?;
            hinted = Some(newest);
        }
        Ok(())
    }

    async fn delete(&self, table: &Table) -> Result<Option<TableError>, TableError> {
        let name = &table.name;
        self.store.delete(&self.url(name, HINT)).await?;
        // The newest version goes last, so the table stays whole until it is gone. A writer may add one meanwhile.
        while let Some(now) = self.load(name).await?.filter(|now| now.metadata.uuid() == table.metadata.uuid()) {
            let newest = now.listed.as_ref().and_then(number);
            for version in self.versions(name).await?.into_keys().filter(|version| Some(*version) <= newest) {
                self.store.delete(&self.version(name, version)).await?;
            }
        }
        self.remove(name, &self.files(name, &table.mark()).await?).await?;
        self.delete_rest(name).await.map(|_| None)
    }

    async fn delete_rest(&self, name: &str) -> Result<usize, TableError> {
        // A new table has its first version before any of these.
        let mut urls = self.files(name, FILE_PREFIX).await?;
        // A writer that is killed may leave an unfinished version in a directory.
        let folder = format!("{}/{name}/{METADATA}", self.folder);
        let unfinished = self.store.files(&folder, "v").await?.into_iter().filter(is_unfinished_version);
        urls.extend(unfinished.map(|file| format!("{folder}/{}", file.name)));
        if !self.versions(name).await?.is_empty() {
            return Ok(0);
        }
        self.remove(name, &urls).await?;
        Ok(urls.len())
    }
}
