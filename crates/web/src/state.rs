//! What all pages share.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use client::{
    Admin, Cluster, ClusterOptions,
    admin::{AdminError, ClusterNode},
};
use protocol::sorted::SortedMap;
use tokio::{
    sync::{Mutex, Semaphore},
    task::spawn_local,
    time::timeout,
};
use tools::cluster::{self, ClusterReport};

use crate::{Options, search::Pace};

/// For how long a snapshot is shown without asking the cluster.
const FRESH: Duration = Duration::from_secs(5);

/// For how long a snapshot is shown at most.
const STALE: Duration = Duration::from_secs(30);

/// Between two snapshots, the console rests for so many times as long as the last one took, but not longer than
/// [`STALE`].
const REST: u32 = 20;

/// How many searches may run at once.
const SEARCHES_MAX: usize = 4;

/// How long a page waits for a cluster or a broker that does not answer.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(4);

/// How long to wait for the answer to whether a snapshot still holds. Without one, the console takes another.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// A snapshot of the cluster, and what is wrong in it.
#[derive(Debug)]
pub(crate) struct CachedSnapshot {
    pub(crate) report: ClusterReport,
    /// The records that were written to each topic in a second, between the last two snapshots.
    pub(crate) rates: SortedMap<String, f64>,
    ended: Instant,
    took: Duration,
}

pub(crate) struct State {
    pub(crate) options: Options,
    pub(crate) searches: Arc<Semaphore>,
    pub(crate) pace: Pace,
    /// The connections of the last snapshot.
    cluster: std::sync::Mutex<Option<Cluster>>,
    last: std::sync::Mutex<Option<Arc<CachedSnapshot>>>,
    /// Held while a snapshot is taken. Has the last failure, and when it came.
    taking: Mutex<Option<(Instant, AdminError)>>,
}

impl State {
    pub(crate) fn new(mut options: Options) -> Self {
        options.cluster.retry_for = options.cluster.retry_for.min(CLUSTER_TIMEOUT);
        options.cluster.connect.connect_timeout = options.cluster.connect.connect_timeout.min(CLUSTER_TIMEOUT);
        // Milena's brokers tell their own command line more than Kafka's protocol has fields for.
        "milena-cli".clone_into(&mut options.cluster.connect.client_id);
        Self {
            pace: Pace::new(options.read_rate),
            options,
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
            cluster: std::sync::Mutex::default(),
            last: std::sync::Mutex::default(),
            taking: Mutex::default(),
        }
    }

    /// The registry, if pages may show schemas.
    pub(crate) fn registry(&self) -> Option<registry::Client> {
        self.options.anonymous.schemas.then(|| registry::Client::here(self.options.registry.clone()))
    }

    /// The connections that pages share, once the cluster has answered.
    pub(crate) async fn admin(&self) -> Result<Admin, AdminError> {
        let known = self.cluster.lock().expect("nothing panics while it holds this lock").clone();
        match known {
            Some(cluster) => Ok(Admin::new(cluster)),
            None => self.reconnect().await,
        }
    }

    /// Replaces the shared connections. Old ones go on working after a certificate has expired or a password has
    /// changed, and would hide that no client can connect any more.
    async fn reconnect(&self) -> Result<Admin, AdminError> {
        let mut options = self.cluster_options();
        options.connect.request_timeout = options.connect.request_timeout.min(CLUSTER_TIMEOUT);
        let cluster = Cluster::connect(options).await;
        *self.cluster.lock().expect("nothing panics while it holds this lock") = cluster.as_ref().ok().cloned();
        Ok(Admin::new(cluster?))
    }

    /// How to connect. Any broker of the last snapshot can stand in for the bootstrap servers, and those that did not
    /// answer then come last.
    fn cluster_options(&self) -> ClusterOptions {
        let mut options = self.options.cluster.clone();
        let Some(last) = self.last() else { return options };
        let (snapshot, mut silent) = (&last.report.snapshot, Vec::new());
        for node in &snapshot.cluster.nodes {
            let host = if node.host.contains(':') { format!("[{}]", node.host) } else { node.host.clone() };
            let address = format!("{host}:{}", node.port);
            if snapshot.brokers.state(node.id) != "up" {
                silent.push(address);
            } else if !options.bootstrap.contains(&address) {
                options.bootstrap.push(address);
            }
        }
        options.bootstrap.sort_by_key(|address| silent.contains(address));
        options
    }

    /// New connections, for work that can take long. A broker answers the requests of a connection one after the other,
    /// so a snapshot would have to wait for it.
    pub(crate) async fn connect(&self) -> Result<Cluster, AdminError> {
        Ok(Cluster::connect(self.cluster_options()).await?)
    }

    fn last(&self) -> Option<Arc<CachedSnapshot>> {
        self.last.lock().expect("nothing panics while it holds this lock").clone()
    }

    /// The last snapshot, or a new one if that is due. Pages wait for it: the old one may say that all is well with a
    /// cluster that is gone.
    pub(crate) async fn snapshot(self: &Arc<Self>) -> Result<Arc<CachedSnapshot>, AdminError> {
        if let Some(last) = self.last() {
            let (age, snapshot) = (last.ended.elapsed(), &last.report.snapshot);
            // A snapshot that took long because a broker is silent soon has other news.
            let may_rest = snapshot.missing.iter().all(|missing| missing.is_denied);
            let is_resting = may_rest && age < (last.took * REST).min(STALE);
            if age < FRESH || is_resting && self.has_same_brokers(&snapshot.cluster.nodes).await {
                return Ok(last);
            }
        }
        // In a task of its own, it is finished for the next page even if this one is closed.
        let this = Arc::clone(self);
        spawn_local(async move { this.take().await }).await.expect("taking a snapshot does not panic")
    }

    /// Whether the cluster answers, and the same brokers are up. That is one small request, however large it is.
    async fn has_same_brokers(&self, before: &[ClusterNode]) -> bool {
        let up =
            |nodes: &[ClusterNode]| nodes.iter().filter(|node| !node.fenced).map(|node| node.id).collect::<Vec<_>>();
        let now = timeout(CHECK_TIMEOUT, async { self.admin().await?.describe_cluster().await }).await;
        matches!(now, Ok(Ok(now)) if up(&now.nodes) == up(before))
    }

    /// Takes a snapshot, unless there is a fresh one by now.
    async fn take(&self) -> Result<Arc<CachedSnapshot>, AdminError> {
        let asked = Instant::now();
        let mut failed = self.taking.lock().await;
        if let Some(last) = self.last().filter(|last| last.ended.elapsed() < FRESH) {
            return Ok(last);
        }
        // Pages that have waited for the same snapshot need not try it one after the other.
        if let Some((_, error)) = failed.as_ref().filter(|(at, _)| *at > asked) {
            return Err(error.clone());
        }
        let began = Instant::now();
        let taken = async { cluster::describe(&self.reconnect().await?).await };
        let report = taken.await.inspect_err(|error| *failed = Some((Instant::now(), error.clone())))?;
        let rates = self.last().map(|last| report.snapshot.rates(&last.report.snapshot)).unwrap_or_default();
        let cached = Arc::new(CachedSnapshot { report, rates, ended: Instant::now(), took: began.elapsed() });
        *self.last.lock().expect("nothing panics while it holds this lock") = Some(Arc::clone(&cached));
        Ok(cached)
    }
}
