//! The offsets and Iceberg tables that all queries of a transaction share.
//!
//! A query uses the snapshot that is an extension of its engine configuration, if there is one.

use std::collections::BTreeMap;

use client::{Cluster, consumer::ConsumeError};
use protocol::types::Uuid;

use super::{
    SqlError, User,
    run::{self, Log, Run},
    user,
};
use crate::table::Table;

#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    topics: tokio::sync::Mutex<BTreeMap<String, Pinned>>,
    tables: parking_lot::Mutex<BTreeMap<String, Option<Table>>>,
}

/// A topic as the transaction first saw it.
#[derive(Debug)]
struct Pinned {
    id: Option<Uuid>,
    logs: Vec<Log>,
    warning: Option<String>,
}

/// The ID of a topic and its partitions. A deleted topic has neither.
async fn describe(cluster: &Cluster, topic: &str) -> Result<(Option<Uuid>, Vec<i32>), SqlError> {
    let Some(topic) = user::topic(cluster, topic).await? else { return Ok((None, Vec::new())) };
    let mut partitions = topic.partitions.iter().map(|partition| partition.index).collect::<Vec<_>>();
    partitions.sort_unstable();
    Ok((Some(topic.id), partitions))
}

impl Snapshot {
    /// The first call for a topic fixes all of its partitions. Partitions that are added later stay invisible.
    pub(super) async fn logs(
        &self,
        run: &Run,
        cluster: &Cluster,
        topic: &str,
        wanted: &[i32],
    ) -> Result<Vec<Log>, SqlError> {
        let mut topics = self.topics.lock().await;
        let (id, partitions) = describe(cluster, topic).await?;
        if !topics.contains_key(topic) {
            let logs = run::logs(cluster, topic, &partitions).await?;
            let warning = run::held_back(cluster, topic, &logs).await?;
            topics.insert(topic.to_owned(), Pinned { id, logs, warning });
        }
        let pinned = &topics[topic];
        if pinned.id != id {
            return Err(SqlError::Read(ConsumeError::Recreated { topic: topic.to_owned() }));
        }
        run.note(pinned.warning.clone());
        let position = |partition: &i32| pinned.logs.binary_search_by_key(partition, |log| log.partition).ok();
        Ok(wanted.iter().filter_map(position).map(|index| pinned.logs[index].clone()).collect())
    }

    /// The version of a table that the transaction loaded first. A later one may have rows beyond the fixed offsets.
    pub(super) fn table(&self, name: &str, loaded: Option<Table>) -> Option<Table> {
        self.tables.lock().entry(name.to_owned()).or_insert(loaded).clone()
    }

    /// Whether a topic with this name, in any case, has fixed offsets.
    pub(crate) async fn is_pinned(&self, name: &str) -> bool {
        self.topics.lock().await.keys().any(|topic| topic.eq_ignore_ascii_case(name))
    }

    /// Whether a topic with this name, in any case, has records beyond its fixed offsets.
    pub(crate) async fn is_behind(&self, user: &User, name: &str) -> Result<bool, SqlError> {
        let (topics, lease) = (self.topics.lock().await, user.lease().await?);
        let ends = |logs: &[Log]| logs.iter().map(|log| log.offsets.end).collect::<Vec<_>>();
        let mut is_behind = false;
        for (topic, pinned) in topics.iter().filter(|(topic, _)| topic.eq_ignore_ascii_case(name)) {
            let (_, partitions) = describe(&lease.cluster, topic).await?;
            is_behind |= ends(&run::logs(&lease.cluster, topic, &partitions).await?) != ends(&pinned.logs);
        }
        lease.end();
        Ok(is_behind)
    }
}
