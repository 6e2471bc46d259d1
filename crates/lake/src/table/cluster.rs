//! Ties a table to the cluster of its topic.
//!
//! Clusters may share a warehouse, and a permission in one must not open the tables of another. While the topic exists,
//! its ID proves that the table belongs to it. After that, only the recorded cluster ID does.

use client::{cluster::Topic, escape::operands};
use iceberg::TableUpdate;

use super::{Catalog, Offsets, Table, TableError, catalog::CommitError};

const ATTEMPTS_MAX: usize = 10;

/// Each generation has its own property, because a rollback undoes a resume but does not restore properties.
fn key(topic_id: &str) -> String {
    format!("milena.cluster.{topic_id}")
}

/// The table property that names the cluster of a topic.
pub(super) fn property(topic: &Topic, cluster_id: &str) -> (String, String) {
    (key(&topic.id.to_string()), cluster_id.to_owned())
}

impl Table {
    /// The cluster of the topic that the table follows. Earlier releases did not record it.
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        let offsets = Offsets::of(&self.metadata).ok()?;
        let id = self.metadata.properties().get(&key(self.topic_ids(&offsets).last()?))?;
        Some(id.as_str()).filter(|id| !id.is_empty())
    }

    /// Fails unless the table is known to come from this cluster. The error has a hint on its second line.
    pub(crate) fn check_cluster(&self, cluster_id: &str) -> Result<(), TableError> {
        let why = match self.cluster_id() {
            Some(own) if own == cluster_id => return Ok(()),
            Some(_) => "belongs to another cluster",
            None => "was written from a topic with another ID, and does not record its cluster",
        };
        Err(TableError::Invalid(format!(
            "table '{}' {why}\nTo use it with this cluster from now on, create the topic if it does not exist, and run \
             `milena table resume {}`.",
            self.name,
            operands(&[&self.name])
        )))
    }
}

/// Records the cluster in a table that follows this topic, if it is missing, and reloads the table.
pub(super) async fn record(
    catalog: &dyn Catalog,
    table: &mut Table,
    topic: &Topic,
    cluster_id: &str,
) -> Result<(), TableError> {
    let (key, value) = property(topic, cluster_id);
    let mut failure = None;
    for _ in 0..ATTEMPTS_MAX {
        if table.metadata.properties().get(&key) == Some(&value) {
            return Ok(());
        }
        table.check(topic)?;
        let updates = [(key.clone(), value.clone())].into();
        // The reloaded table shows whether a commit with an unknown outcome has happened.
        match catalog.commit(table, vec![TableUpdate::SetProperties { updates }]).await {
            Ok(()) => {}
            Err(CommitError::Refused(error)) => return Err(error),
            Err(CommitError::Conflict(error) | CommitError::Unknown(error)) => failure = Some(error),
        }
        let reloaded = catalog.load(&table.name).await?;
        *table = reloaded.filter(|now| now.metadata.uuid() == table.metadata.uuid()).ok_or(TableError::Gone)?;
        catalog.publish(table).await?;
    }
    Err(failure.unwrap_or_else(|| TableError::Invalid("cannot record the cluster ID in the table".to_owned())))
}
