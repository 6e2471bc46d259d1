//! A client of Iceberg's REST catalog, such as Polaris, Glue or Unity.

mod service;
mod session;
mod size;
mod storage;

use std::{collections::BTreeMap, path::Path, sync::Arc};

use async_trait::async_trait;
use iceberg::{
    TableRequirement, TableUpdate,
    spec::{MAIN_BRANCH, Operation, TableMetadata},
};
use objects::Timeouts;
use parking_lot::Mutex;
use reqwest::Method;
use serde_json::{Value, json};

use self::{
    service::lowercase_names,
    session::{Failure, Session},
};
use super::{
    Catalog, Table, TableError,
    catalog::{CommitError, NewTable},
    locations, retention,
    store::Stores,
    upkeep::delete_all,
};

/// A catalog that never ends its list must not fill the memory.
const PAGES_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct Rest {
    session: Session,
    namespace: String,
    /// By table or folder, with what the catalog has said about its store. Its connections stay while that stays.
    stores: Mutex<BTreeMap<String, (storage::Configs, Stores)>>,
    timeouts: Timeouts,
}

impl From<Failure> for CommitError {
    fn from(failure: Failure) -> Self {
        match failure.status {
            Some(409) => Self::Conflict(failure.into()),
            Some(401 | 403) => Self::Refused(failure.into()),
            // A proxy may say such things of a request that it has passed on.
            Some(400 | 404 | 422) if failure.is_of_catalog => Self::Refused(failure.into()),
            _ => Self::Unknown(failure.into()),
        }
    }
}

impl Rest {
    pub(super) async fn connect(file: &Path, namespace: &str, timeouts: Timeouts) -> Result<Self, TableError> {
        let session = Session::begin(file, namespace).await?;
        Ok(Self { session, namespace: namespace.to_owned(), stores: Mutex::default(), timeouts })
    }

    fn tables(&self) -> String {
        format!("namespaces/{}/tables", self.namespace)
    }

    fn table(&self, name: &str) -> String {
        format!("{}/{}", self.tables(), http::encoded(name))
    }

    /// The protocol has no requirement for properties, for a ref's settings, or against new refs. `base` may be minutes
    /// old, so they are compared right before a commit. Only one that `expires` something depends on more than `main`.
    async fn has_same_retention(&self, base: &Table, expires: bool) -> Result<bool, TableError> {
        let (old, new) = (&base.metadata, self.load(&base.name).await?.ok_or(TableError::Gone)?.metadata);
        if *old == new {
            Ok(true)
        } else if expires {
            retention::is_unchanged(old, &new)
        } else {
            Ok(retention::of_main(old)? == retention::of_main(&new)?)
        }
    }

    fn store(&self, name: &str, configs: storage::Configs) -> Stores {
        let mut stores = self.stores.lock();
        if let Some((_, known)) = stores.get(name).filter(|(known, _)| *known == configs) {
            return known.clone();
        }
        let same = stores.values().find(|(known, _)| *known == configs).map(|(_, store)| store.clone());
        let new = || Stores::new(configs.variables(super::store::environment()), self.timeouts);
        let store = same.unwrap_or_else(new);
        stores.insert(name.to_owned(), (configs, store.clone()));
        store
    }
}

#[async_trait]
impl Catalog for Rest {
    async fn names(&self) -> Result<Vec<String>, TableError> {
        let (mut names, mut query) = (Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let page = match self.session.call(Method::GET, &format!("{}{query}", self.tables()), None).await {
                Err(Failure { status: Some(404), .. }) => Value::Null,
                page => page?,
            };
            let listed = page["identifiers"].as_array().into_iter().flatten();
            names.extend(listed.filter_map(|table| table["name"].as_str()).map(str::to_owned));
            let Some(token) = page["next-page-token"].as_str().filter(|token| !token.is_empty()) else {
                names.retain(|name| *name == super::name_of(name));
                names.sort();
                return Ok(names);
            };
            query = format!("?pageToken={}", http::encoded(token));
        }
        Err(TableError::Catalog("the catalog's table listing has too many pages".to_owned()))
    }

    async fn load(&self, name: &str) -> Result<Option<Table>, TableError> {
        let mut answer = match self.session.load(&self.table(name)).await {
            Err(Failure { status: Some(404), is_of_catalog: true, .. }) => return Ok(None),
            answer => answer?,
        };
        let metadata =
            serde_json::from_value::<TableMetadata>(answer.get_mut("metadata").map(Value::take).unwrap_or_default());
        let metadata =
            metadata.map_err(|why| TableError::Catalog(format!("cannot read the metadata of '{name}': {why}")))?;
        let configs = |url: &str| self.session.storage.with(&answer, &[url, metadata.location()]);
        let mut store = self.store(name, configs(metadata.location()));
        for (folder, url) in locations::configured(&metadata) {
            store.folders.push((url.to_owned(), self.store(&format!("{name}/{folder}"), configs(url))));
        }
        let file = answer["metadata-location"].as_str().unwrap_or_default().to_owned();
        Ok(Some(Table {
            name: name.to_owned(),
            metadata: Arc::new(metadata),
            file,
            listed: None,
            store: Arc::new(store),
        }))
    }

    async fn create(&self, name: &str, NewTable { schema, spec, mut properties }: NewTable) -> Result<(), CommitError> {
        let namespace = self.session.call(Method::GET, &format!("namespaces/{}", self.namespace), None).await;
        let namespace = match namespace {
            Err(Failure { status: Some(404), .. }) => {
                let body = json!({ "namespace": [self.namespace], "properties": {} });
                match self.session.call(Method::POST, "namespaces", Some(body)).await {
                    Err(Failure { status: Some(409), .. }) => Value::Null,
                    created => created.map_err(|failure| CommitError::Refused(failure.into()))?,
                }
            }
            // The user may lack the right to look, and still create a table.
            found => found.unwrap_or_default(),
        };
        properties.insert("format-version".to_owned(), "2".to_owned());
        let spec = spec.with_spec_id(0);
        let mut body = json!({ "name": name, "schema": schema, "partition-spec": spec, "properties": properties });
        body["stage-create"] = json!(false);
        let service = self.session.service;
        if service.needs_lowercase {
            lowercase_names(&mut body["schema"]);
            lowercase_names(&mut body["partition-spec"]);
        }
        if let Some(folder) = namespace["properties"]["location"].as_str().filter(|_| service.needs_location) {
            body["location"] = json!(format!("{}/{name}", folder.trim_end_matches('/')));
        }
        Ok(self.session.call(Method::POST, &self.tables(), Some(body)).await.map(drop)?)
    }

    async fn commit(&self, base: &Table, updates: Vec<TableUpdate>) -> Result<(), CommitError> {
        let metadata = &base.metadata;
        let appends = updates.iter().any(|update| {
            let TableUpdate::AddSnapshot { snapshot } = update else { return false };
            matches!(snapshot.summary().operation, Operation::Append | Operation::Overwrite)
        });
        if appends {
            let size = size::of(metadata).and_then(|bytes| size::check(bytes, self.session.service.metadata_bytes_max));
            for warning in size.map_err(CommitError::Refused)?.into_iter().chain(locations::warnings(metadata)) {
                super::sync::log(&base.name, &warning);
            }
        }
        let mut requirements = vec![
            TableRequirement::UuidMatch { uuid: metadata.uuid() },
            TableRequirement::RefSnapshotIdMatch {
                r#ref: MAIN_BRANCH.to_owned(),
                snapshot_id: metadata.current_snapshot_id(),
            },
            TableRequirement::CurrentSchemaIdMatch { current_schema_id: metadata.current_schema_id() },
            TableRequirement::LastAssignedFieldIdMatch { last_assigned_field_id: metadata.last_column_id() },
        ];
        if updates.iter().any(|update| matches!(update, TableUpdate::SetDefaultSpec { .. })) {
            let (default_spec_id, last_assigned_partition_id) =
                (metadata.default_partition_spec_id(), metadata.last_partition_id());
            requirements.push(TableRequirement::DefaultSpecIdMatch { default_spec_id });
            requirements.push(TableRequirement::LastAssignedPartitionIdMatch { last_assigned_partition_id });
        }
        let expires = updates
            .iter()
            .any(|it| matches!(it, TableUpdate::RemoveSnapshots { .. } | TableUpdate::RemoveSnapshotRef { .. }));
        if expires {
            let refs = retention::refs(metadata).map_err(CommitError::Refused)?;
            requirements.extend(refs.into_iter().filter(|(name, _)| name != MAIN_BRANCH).map(|(name, reference)| {
                TableRequirement::RefSnapshotIdMatch { r#ref: name, snapshot_id: Some(reference.snapshot_id) }
            }));
        }
        if !self.has_same_retention(base, expires).await.map_err(CommitError::Refused)? {
            let why = "the table's refs or retention settings changed during the commit";
            return Err(CommitError::Conflict(TableError::Catalog(why.to_owned())));
        }
        let mut updates = updates.iter().map(|update| json!(update)).collect::<Vec<_>>();
        if self.session.service.lowercases_after(metadata.current_schema()) {
            updates.iter_mut().filter_map(|update| update.get_mut("schema")).for_each(lowercase_names);
        }
        let identifier = json!({ "namespace": [self.namespace], "name": base.name });
        let body = json!({ "identifier": identifier, "requirements": requirements, "updates": updates });
        Ok(self.session.call(Method::POST, &self.table(&base.name), Some(body)).await.map(drop)?)
    }

    async fn delete(&self, table: &Table) -> Result<Option<TableError>, TableError> {
        let [purge, keep] = [true, false].map(|purges| format!("{}?purgeRequested={purges}", self.table(&table.name)));
        match self.session.call(Method::DELETE, &purge, None).await {
            // Glue and Polaris delete no files, and S3 Tables always does.
            Err(refusal @ Failure { status: Some(400 | 403), .. }) => {
                Ok(self.session.call(Method::DELETE, &keep, None).await.map(|_| Some(refusal.into()))?)
            }
            purged => {
                purged?;
                // A catalog may purge only the files that manifests list. It may also have revoked our access.
                _ = delete_all(&*table.store, &table.own_key_files()).await;
                Ok(None)
            }
        }
    }
}
