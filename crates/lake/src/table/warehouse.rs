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
    store::{Listed, Store},
};

const HINT: &str = "version-hint.text";

/// How many earlier versions stay. The metadata names as many.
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

fn refused(error: impl Into<TableError>) -> CommitError {
    CommitError::Refused(error.into())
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

    async fn write(&self, name: &str, number: u64, metadata: &TableMetadata) -> Result<(), CommitError> {
        let bytes = serde_json::to_vec(metadata).map_err(|error| refused(TableError::Invalid(error.to_string())))?;
        let is_created = self.store.create(&self.version(name, number), bytes).await.map_err(unknown)?;
        if is_created { Ok(()) } else { Err(CommitError::Conflict) }
    }

    /// Some stores that speak S3's protocol ignore the condition of a write.
    async fn check_condition(&self, name: &str) -> Result<(), CommitError> {
        let probe = self.url(name, &format!("{FILE_PREFIX}{:016x}.tmp", super::random().map_err(refused)?));
        self.store.create(&probe, vec![b'1']).await.map_err(refused)?;
        let is_ignored = self.store.create(&probe, vec![b'2']).await;
        _ = self.store.delete(&probe).await;
        let why = "the store overwrites a file although told not to (If-None-Match), so commits would be lost; \
                   upgrade it, or use --catalog";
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
        let Some((number, listed)) = self.versions(name).await?.pop_last() else { return Ok(None) };
        let listed = Some(listed);
        if let Some(kept) = self.kept.lock().get(name).filter(|kept| kept.listed == listed) {
            return Ok(Some(kept.clone()));
        }
        let file = self.version(name, number);
        let metadata = serde_json::from_slice::<TableMetadata>(&self.store.read(&file, None).await?);
        let metadata = metadata.map_err(|error| TableError::Invalid(format!("{file} is damaged: {error}")))?;
        let table =
            Table { name: name.to_owned(), metadata: Arc::new(metadata), file, listed, store: Arc::clone(&self.store) };
        // The upkeep of a copy would delete the files of the original.
        if table.location() != format!("{}/{name}", self.folder) {
            return Err(TableError::Invalid(format!(
                "table '{name}' was written as {}; Iceberg's paths are absolute, so it works only under that one",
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
            return Err(CommitError::Conflict);
        };
        self.write(name, last + 1, &metadata).await?;
        let versions = self.versions(name).await.map_err(unknown)?;
        if versions.get(&last) != listed {
            // Either the table was deleted, or so many commits have come that nobody needs this version.
            let own = self.store.read(&self.version(name, last + 1), None).await.ok();
            let own = own.and_then(|bytes| serde_json::from_slice::<TableMetadata>(&bytes).ok());
            let is_newest = versions.last_key_value().is_some_and(|(newest, _)| *newest == last + 1);
            if is_newest && !versions.contains_key(&last) && own.is_some_and(|own| own.uuid() == metadata.uuid()) {
                self.store.delete(&self.version(name, last + 1)).await.map_err(unknown)?;
            }
            return Err(CommitError::Conflict);
        }
        for old in versions.keys().filter(|old| *old + VERSIONS_KEPT <= last) {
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

    async fn delete(&self, table: &Table) -> Result<(), TableError> {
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
        self.delete_rest(name).await.map(drop)
    }

    async fn delete_rest(&self, name: &str) -> Result<usize, TableError> {
        // A new table has its first version before any of these.
        let urls = self.files(name, FILE_PREFIX).await?;
        if !self.versions(name).await?.is_empty() {
            return Ok(0);
        }
        self.remove(name, &urls).await?;
        Ok(urls.len())
    }
}
