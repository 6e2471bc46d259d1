//! Topics that were deleted, but still have a table.
//!
//! The table's store does not know the user, so the broker decides: a user sees such a table only with READ on the
//! topic's name, and only in the cluster that the table belongs to. A user without READ gets the same response as for a
//! name that never had a table.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use client::{
    Cluster,
    cluster::{ClusterError, Node, Topic},
};
use futures::StreamExt as _;
use protocol::{
    ErrorCode,
    messages::metadata::{MetadataRequest, MetadataRequestTopic},
    types::{Str, Uuid},
};

use super::{SqlError, User, View, quoted};
use crate::{
    rows::change::Mode,
    shell::warn,
    table::{Catalog, Table, TableError, table_name},
};

/// READ in a set of authorized operations (KIP-430).
const READ: i32 = 1 << 3;

/// The first version of Metadata that reports authorized operations.
const METADATA_VERSION_MIN: i16 = 8;

/// SQL clients send catalog queries in bursts, and listing an object store is slow.
const LISTING_TTL: Duration = Duration::from_secs(10);

const CONCURRENT_LOADS: usize = 8;

/// Stands in for a deleted topic: there is no log to read.
fn placeholder(name: &str) -> Topic {
    Topic { name: name.to_owned(), id: Uuid::ZERO, internal: false, error: ErrorCode::NONE, partitions: Vec::new() }
}

pub(super) fn is_deleted(topic: &Topic) -> bool {
    topic.partitions.is_empty()
}

/// Fails if neither a log nor a table has the rows of this view. An empty result would look like an empty topic.
pub(super) fn check_view(topic: &Topic, view: View, has_table: bool) -> Result<(), SqlError> {
    if has_table || !is_deleted(topic) {
        return Ok(());
    }
    let why = if view == View::Raw { "tables do not keep the raw records" } else { "no table has these rows" };
    let (schema, name) = (view.name(), quoted(&topic.name));
    Err(SqlError::Refused(format!("cannot read {schema}.{name}: the topic was deleted, and {why}")))
}

/// Where the rows of a table come from.
#[derive(Debug)]
struct Origin {
    topic: String,
    cluster_id: Option<String>,
}

impl Origin {
    /// `None` for a table that Milena did not create.
    fn of(table: &Table) -> Option<Self> {
        Some(Self { topic: table.topic()?.to_owned(), cluster_id: table.cluster_id().map(str::to_owned) })
    }

    fn is_in(&self, cluster_id: &str) -> bool {
        self.cluster_id.as_deref() == Some(cluster_id)
    }
}

/// The topics of a catalog's tables, regardless of the user.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// By table name.
    origins: BTreeMap<String, Option<Origin>>,
    refreshed_at: Option<Instant>,
}

impl Listing {
    /// A catalog that cannot be listed must not hide the topics that exist, so failures are only logged.
    async fn topics(&mut self, catalog: &dyn Catalog, cluster_id: &str) -> BTreeSet<String> {
        if self.refreshed_at.is_none_or(|at| at.elapsed() > LISTING_TTL) {
            if let Err(error) = self.refresh(catalog, cluster_id).await {
                warn(format!("tables of deleted topics may be missing from the list: {error}"));
            }
            self.refreshed_at = Some(Instant::now());
        }
        let own = self.origins.values().flatten().filter(|origin| origin.is_in(cluster_id));
        own.map(|origin| origin.topic.clone()).collect()
    }

    /// Loads the new tables, and those that a writer or a resume may have tied to this cluster since.
    async fn refresh(&mut self, catalog: &dyn Catalog, cluster_id: &str) -> Result<(), TableError> {
        let names = catalog.names().await?.into_iter().collect::<BTreeSet<_>>();
        self.origins
            .retain(|name, origin| names.contains(name) && origin.as_ref().is_none_or(|it| it.is_in(cluster_id)));
        let new = names.into_iter().filter(|name| !self.origins.contains_key(name));
        let loads = new.map(|name| async move { catalog.load(&name).await }).collect::<Vec<_>>();
        let mut loads = futures::stream::iter(loads).buffer_unordered(CONCURRENT_LOADS);
        let mut result = Ok(());
        while let Some(loaded) = loads.next().await {
            match loaded {
                Ok(Some(table)) => _ = self.origins.insert(table.name.clone(), Origin::of(&table)),
                Ok(None) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

impl User {
    /// The topic with this name, or a placeholder without partitions if only its table is left.
    pub(super) async fn topic_or_table(&self, name: &str) -> Result<Option<Topic>, SqlError> {
        let topic = self.topic(name).await?;
        let Some(tables) = self.engine.tables.as_ref().filter(|_| topic.is_none()) else { return Ok(topic) };
        if !self.may_read_name(name).await? {
            return Ok(None);
        }
        let (cluster_id, mut refusal) = (self.cluster_id().await?, None);
        // Both keyed modes use the same table name.
        for mode in [Mode::Append, Mode::Upsert] {
            let table = tables.catalog.load(&table_name(name, mode)).await?;
            match table.filter(|table| table.topic() == Some(name)).map(|table| table.check_cluster(&cluster_id)) {
                Some(Ok(())) => return Ok(Some(placeholder(name))),
                Some(Err(why)) => _ = refusal.get_or_insert(why),
                None => {}
            }
        }
        refusal.map_or(Ok(None), |why| Err(SqlError::Refused(format!("topic '{name}' does not exist, and {why}"))))
    }

    /// The topics that this user may read, and that have a table but are not among the sorted `existing` ones.
    pub(super) async fn deleted_topics(&self, existing: &[String]) -> Result<Vec<String>, SqlError> {
        let Some(tables) = &self.engine.tables else { return Ok(Vec::new()) };
        let cluster_id = self.cluster_id().await?;
        let mut names = tables.listing.lock().await.topics(&*tables.catalog, &cluster_id).await;
        names.retain(|name| existing.binary_search(name).is_err());
        self.readable_names(names).await
    }

    pub(super) async fn may_read_name(&self, name: &str) -> Result<bool, SqlError> {
        Ok(self.readable_names([name.to_owned()].into()).await? == [name])
    }

    /// The names on which the user has READ, among those that no topic has.
    async fn readable_names(&self, mut names: BTreeSet<String>) -> Result<Vec<String>, SqlError> {
        names.retain(|name| metadata::topic_name::check(name).is_ok());
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let lease = self.lease().await?;
        let mut retry = lease.cluster.retry();
        let readable = loop {
            match request_readable(&lease.cluster, &names).await {
                Err(error) if error.is_retriable() && retry.again().await => {}
                readable => break readable?,
            }
        };
        lease.end();
        Ok(readable)
    }
}

/// Metadata reports the authorized operations on a name even if there is no such topic. Unlike the absence of an
/// authorization error, that is positive proof: a broker that does not support it grants nothing.
async fn request_readable(cluster: &Cluster, names: &BTreeSet<String>) -> Result<Vec<String>, ClusterError> {
    let connection = cluster.connection(Node::Any).await?;
    if connection.version::<MetadataRequest<'_>>()? < METADATA_VERSION_MIN {
        return Ok(Vec::new());
    }
    let topics =
        names.iter().map(|name| MetadataRequestTopic { name: Some(Str::from(name.as_str())), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..MetadataRequest::default()
    };
    let answer = connection.call(&request).await?;
    let response = answer.read::<MetadataRequest<'_>>()?;
    let readable = response.topics.iter().filter(|it| proves_read(it.error_code, it.topic_authorized_operations));
    Ok(readable.filter_map(|topic| Some(topic.name.as_ref()?.to_text().into_owned())).collect())
}

/// A negative set of operations means that the broker did not report any.
fn proves_read(error: ErrorCode, operations: i32) -> bool {
    error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION && operations >= 0 && operations & READ != 0
}

#[cfg(test)]
mod tests {
    use super::{ErrorCode, READ, proves_read};

    #[test]
    fn only_a_reported_read_permission_on_a_missing_topic_grants_access() {
        let (missing, all) = (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, metadata::AUTHORIZED_TOPIC);
        assert!(proves_read(missing, all));
        for operations in [all & !READ, 0, -1, i32::MIN] {
            assert!(!proves_read(missing, operations), "{operations}");
        }
        assert!(!proves_read(ErrorCode::TOPIC_AUTHORIZATION_FAILED, all));
    }
}
