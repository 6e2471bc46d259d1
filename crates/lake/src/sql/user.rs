//! A login to the cluster, with its connections and the columns that it has seen. Users share nothing that they have
//! read, except the maps of `latest`, and each query shows its right to those again.

use std::{collections::BTreeMap, sync::Arc};

use client::{
    Cluster, ClusterOptions,
    cluster::{ClusterError, Metadata, Topic},
};
use parking_lot::Mutex;
use protocol::ErrorCode;
use tools_common::schemas::Urls;

use super::{Engine, SqlError, sampling::Slot, schemas::Schemas, stored::TableLayouts};

/// How many sets of connections wait for the next scan.
const IDLE_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct User {
    pub(crate) engine: Arc<Engine>,
    pub(super) options: ClusterOptions,
    idle: Mutex<Vec<Cluster>>,
    /// It never connects, and only knows the brokers that were there last.
    known: Mutex<Option<Cluster>>,
    pub(crate) schemas: Schemas,
    /// By the name of the topic.
    pub(super) columns: Mutex<BTreeMap<String, Arc<Slot>>>,
    pub(super) table_layouts: TableLayouts,
}

impl User {
    /// Logs in.
    pub(crate) async fn connect(
        engine: Arc<Engine>,
        options: ClusterOptions,
        registry: Option<Urls>,
    ) -> Result<Arc<Self>, SqlError> {
        let user = Self::new(engine, options, registry);
        let cluster = Cluster::connect(user.options.clone()).await?;
        Lease { user: &user, cluster }.end();
        Ok(Arc::new(user))
    }

    /// A user that connects only when a query needs the cluster.
    pub(super) fn new(engine: Arc<Engine>, options: ClusterOptions, registry: Option<Urls>) -> Self {
        let schemas = Schemas::new(options.clone(), registry, engine.is_for_tables);
        let options = options.with_failover();
        Self {
            engine,
            options,
            idle: Mutex::default(),
            known: Mutex::default(),
            schemas,
            columns: Mutex::default(),
            table_layouts: TableLayouts::default(),
        }
    }

    /// Lends connections that nobody else uses. After a failure they may still owe an answer, and are closed.
    pub(crate) async fn lease(&self) -> Result<Lease<'_>, SqlError> {
        if let Some(cluster) = self.idle.lock().pop() {
            return Ok(Lease { user: self, cluster });
        }
        let mut retry = client::cluster::Retry::within(self.options.retry_for);
        loop {
            let known = self.known.lock().as_ref().map(Cluster::apart);
            let cluster = match known {
                Some(cluster) => cluster,
                None => Cluster::connect(self.options.clone()).await?,
            };
            match cluster.metadata(Some(&[]), false).await {
                Err(error) if error.is_retriable() && retry.again().await => {}
                answer => return Ok(answer.map(|_| Lease { user: self, cluster })?),
            }
        }
    }

    /// The names of the topics that it may see, without those of the cluster itself. With a catalog, this includes
    /// deleted topics that still have a table.
    pub(crate) async fn topics(&self) -> Result<Vec<String>, SqlError> {
        let lease = self.lease().await?;
        let topics = metadata(&lease.cluster, None).await?.topics.into_iter();
        lease.end();
        let is_own = |topic: &Topic| topic.internal || topic.name == registry::TOPIC || topic.name.starts_with("__");
        let mut names = topics.filter(|topic| !is_own(topic)).map(|topic| topic.name).collect::<Vec<_>>();
        names.sort();
        names.extend(self.deleted_topics(&names).await?);
        names.sort();
        Ok(names)
    }

    pub(super) async fn cluster_id(&self) -> Result<String, SqlError> {
        let lease = self.lease().await?;
        let id = cluster_id(&lease.cluster).await?;
        lease.end();
        Ok(id)
    }

    /// A topic as it is now. It never creates one.
    pub(crate) async fn topic(&self, name: &str) -> Result<Option<Topic>, SqlError> {
        if metadata::topic_name::check(name).is_err() {
            return Ok(None);
        }
        let lease = self.lease().await?;
        let found = topic(&lease.cluster, name).await?;
        lease.end();
        Ok(found)
    }
}

pub(crate) async fn topic(cluster: &Cluster, name: &str) -> Result<Option<Topic>, SqlError> {
    let mut retry = cluster.retry();
    loop {
        let Some(topic) = metadata(cluster, Some(&[name])).await?.topics.pop() else { return Ok(None) };
        match topic.error {
            ErrorCode::NONE => return Ok(Some(topic)),
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION => return Ok(None),
            code if code.is_retriable() && retry.again().await => {}
            code => return Err(SqlError::of_topic(name, ClusterError::Topic { topic: topic.name, code })),
        }
    }
}

/// Empty if the brokers do not report one.
pub(crate) async fn cluster_id(cluster: &Cluster) -> Result<String, SqlError> {
    Ok(metadata(cluster, Some(&[])).await?.cluster_id)
}

async fn metadata(cluster: &Cluster, topics: Option<&[&str]>) -> Result<Metadata, ClusterError> {
    let mut retry = cluster.retry();
    loop {
        match cluster.metadata(topics, false).await {
            Err(error) if error.is_retriable() && retry.again().await => {}
            metadata => return metadata,
        }
    }
}

pub(crate) struct Lease<'a> {
    user: &'a User,
    pub(crate) cluster: Cluster,
}

impl Lease<'_> {
    /// Gives the connections back.
    pub(crate) fn end(self) {
        *self.user.known.lock() = Some(self.cluster.apart());
        let mut idle = self.user.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push(self.cluster);
        }
    }
}
