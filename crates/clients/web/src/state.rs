//! What the pages of one user share.

use std::{
    net::IpAddr,
    sync::{
        Arc, MutexGuard, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use client::{
    Admin, Cluster, ClusterOptions,
    admin::{AdminError, ClusterNode, Refusal},
    cluster::{AdvertisedBrokers, ClusterError},
    connection::ConnectError,
};
use health::{ClusterReport, Total};
use metadata::config::server::Anonymous;
use protocol::{ErrorCode, sorted::SortedMap};
use security::Principal;
use tokio::{sync::Mutex, task::spawn_local, time::timeout};

use crate::{Authority, Options, auth::User, history::History, rest::Writers, search::Pace};

/// For how long a snapshot is shown without asking the cluster.
const FRESH: Duration = Duration::from_secs(5);

/// For how long a snapshot is shown at most.
const STALE: Duration = Duration::from_secs(30);

/// Between two snapshots, the console rests for so many times as long as the last one took, but not longer than
/// [`STALE`].
const REST: u32 = 20;

/// How long a page waits for a cluster or a broker that does not answer.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(4);

/// How long to wait for the answer to whether a snapshot still holds. Without one, the console takes another.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// How soon the node tries its own credentials again after they were rejected.
const NODE_RETRY: Duration = Duration::from_secs(60);

/// How many sets of connections wait for the next reader, and for how long.
const SPARE_MAX: usize = 4;
const SPARE_LIFETIME: Duration = Duration::from_secs(30);

/// About how much memory a snapshot takes for a partition and for a group, and the chart of a group.
const PARTITION_BYTES: usize = 600;
const GROUP_BYTES: usize = 2000;
const HISTORY_BYTES: usize = 4000;

pub(crate) fn lock<T>(shared: &std::sync::Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().expect("nothing panics while it holds this lock")
}

pub(crate) fn address_of(ClusterNode { host, port, .. }: &ClusterNode) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn is_login_rejected(error: &ClusterError) -> bool {
    let is_rejection =
        |it: &ConnectError| matches!(it, ConnectError::Login { .. } | ConnectError::Tls { .. }) && !it.is_retriable();
    matches!(error, ClusterError::Unreachable { tried } if tried.first().is_some_and(is_rejection))
}

/// A snapshot of the cluster, and what is wrong in it.
#[derive(Debug)]
pub(crate) struct CachedSnapshot {
    pub(crate) report: ClusterReport,
    /// The records that were written to each topic in a second, between the last two snapshots.
    pub(crate) rates: SortedMap<String, f64>,
    /// The time between those snapshots; `None` for the first one.
    pub(crate) interval_ms: Option<i64>,
    sizes: OnceLock<Vec<Option<Total>>>,
    lags: OnceLock<Vec<Option<Total>>>,
    ended: Instant,
    took: Duration,
}

impl CachedSnapshot {
    /// The size of each topic, in the snapshot's order. Pages share it, because it visits every replica.
    pub(crate) fn sizes(&self) -> &[Option<Total>] {
        self.sizes.get_or_init(|| {
            let (snapshot, sizes) = (&self.report.snapshot, self.report.snapshot.topic_sizes());
            snapshot.topics.iter().map(|topic| sizes.get(topic.name.as_str()).copied()).collect()
        })
    }

    /// The lag of each group, in the snapshot's order.
    pub(crate) fn lags(&self) -> &[Option<Total>] {
        let snapshot = &self.report.snapshot;
        self.lags.get_or_init(|| snapshot.groups.all.iter().map(|group| snapshot.lag(group, |_| true)).collect())
    }

    /// The records per second in all but internal topics, and whether each topic's rate is known.
    pub(crate) fn throughput(&self) -> (f64, bool) {
        let topics = self.report.snapshot.topics.iter().filter(|topic| !topic.internal);
        topics.fold((0.0, self.interval_ms.is_some()), |(sum, is_whole), topic| match self.rates.get(&topic.name) {
            Some(rate) => (sum + rate, is_whole),
            None => (sum, false),
        })
    }
}

pub(crate) struct State {
    pub(crate) options: Arc<Options>,
    /// All users share these.
    pub(crate) pace: Arc<Pace>,
    cluster_id: Arc<std::sync::Mutex<Option<String>>>,
    /// When the inter-broker listener last rejected the node's own credentials.
    node_rejected: Arc<std::sync::Mutex<Option<Instant>>>,
    /// Never reset, because such connections stay open after their cause is gone.
    has_used_sasl: Arc<AtomicBool>,
    /// The user with their latest credentials, and their address. `None` for the console's own state.
    client: Option<(std::sync::Mutex<Arc<User>>, IpAddr)>,
    /// Tells its user from all others. It is never shown.
    pub(crate) identity: String,
    /// The connections of the last snapshot.
    cluster: std::sync::Mutex<Option<Cluster>>,
    spare: std::sync::Mutex<Vec<(Cluster, Instant)>>,
    last: std::sync::Mutex<Option<Arc<CachedSnapshot>>>,
    /// When a form has last changed the cluster.
    changed: std::sync::Mutex<Option<Instant>>,
    /// Held while a snapshot is taken. Has the last failure, and when it came.
    taking: Mutex<Option<(Instant, AdminError)>>,
    pub(crate) history: std::sync::Mutex<History>,
    pub(crate) writers: Writers,
    own_registry: OnceLock<Option<registry::Registry>>,
}

impl State {
    /// That of the console itself.
    pub(crate) fn new(options: Arc<Options>) -> Self {
        Self {
            pace: Pace::new(options.read_rate).into(),
            options,
            cluster_id: <_>::default(),
            node_rejected: <_>::default(),
            has_used_sasl: <_>::default(),
            client: None,
            identity: String::new(),
            cluster: <_>::default(),
            spare: <_>::default(),
            last: <_>::default(),
            changed: <_>::default(),
            taking: <_>::default(),
            history: <_>::default(),
            writers: <_>::default(),
            own_registry: <_>::default(),
        }
    }

    pub(crate) fn of_user(&self, user: &Arc<User>, address: IpAddr) -> Self {
        Self {
            pace: Arc::clone(&self.pace),
            cluster_id: Arc::clone(&self.cluster_id),
            node_rejected: Arc::clone(&self.node_rejected),
            has_used_sasl: Arc::clone(&self.has_used_sasl),
            client: Some((Arc::clone(user).into(), address)),
            identity: user.id(),
            ..Self::new(Arc::clone(&self.options))
        }
    }

    /// New connections use these credentials, because an earlier token may have expired.
    pub(crate) fn set_credentials(&self, user: &Arc<User>) {
        if let Some((known, _)) = &self.client {
            *lock(known) = Arc::clone(user);
        }
    }

    /// Whether the node may have connections with this user's own credentials that this address must no longer use.
    /// Brokers do not see the address on those, so they would miss a new ACL for it.
    pub(crate) fn must_delegate(&self, principal: &Principal, address: IpAddr) -> bool {
        self.has_used_sasl.load(Ordering::Relaxed)
            && self.options.node().is_some_and(|node| node.host_restriction(principal, address).is_some())
    }

    /// The same for a long read, which must call this before it passes on what it has fetched.
    pub(crate) fn check_host(&self, cluster: &Cluster) -> Result<(), AdminError> {
        let (Some((user, address)), Some(node)) = (&self.client, self.options.node()) else { return Ok(()) };
        let principal = lock(user).principal().filter(|_| cluster.options().connect.on_behalf_of().is_none());
        let Some(reason) = principal.and_then(|it| node.host_restriction(&it, *address)) else { return Ok(()) };
        let message = format!("the permissions have changed: {reason}; try again");
        Err(Refusal { code: ErrorCode::BROKER_NOT_AVAILABLE, message }.into())
    }

    pub(crate) fn has_user(&self) -> bool {
        self.client.is_some()
    }

    /// What sentences call the user whose rights count.
    pub(crate) fn who(&self) -> &'static str {
        if self.has_user() { "you" } else { "the console's user" }
    }

    /// What the console lets through to the cluster.
    pub(crate) fn open(&self) -> Anonymous {
        if self.has_user() { Anonymous::ALL } else { self.options.anonymous }
    }

    /// The registry, if pages may show schemas.
    pub(crate) fn registry(&self) -> Option<registry::Client> {
        match self.options.own {
            Some(_) => self.open().schemas.then(|| registry::Client::here(self.options.registry.clone())),
            None => self.own_registry(),
        }
    }

    /// A registry that reads and writes `_schemas` with this login.
    pub(crate) fn own_registry(&self) -> Option<registry::Client> {
        let start = || {
            let (options, timeout) = (self.cluster_options().ok()?, Some(CLUSTER_TIMEOUT));
            Some(registry::Registry::new(move || Ok(options.clone()), registry::Options { is_eager: false, timeout }))
        };
        self.own_registry.get_or_init(start).clone().map(registry::Client::here)
    }

    /// The id that the cluster has last given to any login.
    pub(crate) async fn cluster_id(&self, may_ask: bool) -> Option<String> {
        if may_ask
            && lock(&self.cluster_id).is_none()
            && let Ok(Ok(now)) = timeout(CHECK_TIMEOUT, async { self.admin().await?.describe_cluster().await }).await
        {
            *lock(&self.cluster_id) = Some(now.id);
        }
        lock(&self.cluster_id).clone()
    }

    pub(crate) fn snapshot_bytes(&self) -> usize {
        self.last().map_or(0, |last| {
            let snapshot = &last.report.snapshot;
            let partitions: usize = snapshot.topics.iter().map(|topic| topic.partitions.len()).sum();
            partitions * PARTITION_BYTES
                + snapshot.groups.all.len() * GROUP_BYTES
                + lock(&self.history).lags.len() * HISTORY_BYTES
        })
    }

    /// After a change, the next page takes a new snapshot.
    pub(crate) fn outdate_snapshot(&self) {
        *lock(&self.changed) = Some(Instant::now());
    }

    /// The last snapshot, unless it has begun before a change.
    fn current(&self) -> Option<Arc<CachedSnapshot>> {
        self.last().filter(|last| lock(&self.changed).is_none_or(|at| at < last.ended - last.took))
    }

    pub(crate) fn drop_snapshot(&self) {
        *lock(&self.last) = None;
        lock(&self.history).lags.clear();
    }

    /// The connections that pages share, once the cluster has answered.
    pub(crate) async fn admin(&self) -> Result<Admin, AdminError> {
        let known = lock(&self.cluster).clone();
        match known {
            Some(cluster) => Ok(Admin::new(cluster)),
            None => self.reconnect().await,
        }
    }

    /// Replaces the shared connections. Old ones go on working after a certificate has expired or a password has
    /// changed, and would hide that no client can connect any more.
    async fn reconnect(&self) -> Result<Admin, AdminError> {
        let shorten =
            |it: &mut ClusterOptions| it.connect.request_timeout = it.connect.request_timeout.min(CLUSTER_TIMEOUT);
        let cluster = self.connect_with(shorten).await;
        *lock(&self.cluster) = cluster.as_ref().ok().cloned();
        Ok(Admin::new(cluster?))
    }

    /// How to connect. Any broker of the last snapshot can stand in for the bootstrap servers, and those that did not
    /// answer then come last.
    pub(crate) fn cluster_options(&self) -> Result<ClusterOptions, AdminError> {
        self.options_for(false)
    }

    /// Whether the listener at which the user authenticates has TLS.
    pub(crate) fn uses_tls(&self) -> Result<bool, AdminError> {
        Ok(self.options_for(true)?.connect.tls.is_some())
    }

    fn options_for(&self, prefers_sasl: bool) -> Result<ClusterOptions, AdminError> {
        let client = self.client.as_ref().map(|(user, address)| (Arc::clone(&lock(user)), *address));
        let client = client.as_ref().map(|(user, address)| (&**user, *address));
        let options = match (client, &self.options.authority, &self.options.own) {
            (Some((User::OfNode(user), address)), Some(Authority::Node(node)), _) => {
                let delegated = node.connect(user, address);
                let is_rejected = lock(&self.node_rejected).is_some_and(|at| at.elapsed() < NODE_RETRY);
                if delegated.is_err() {
                    *lock(&self.node_rejected) = Some(Instant::now());
                }
                let needs_sasl = prefers_sasl || is_rejected || delegated.is_err() || !node.can_delegate();
                let login = user.sasl.as_ref().filter(|_| needs_sasl);
                match (login, login.and_then(|_| node.host_restriction(&user.principal, address))) {
                    (Some(login), None) => {
                        self.has_used_sasl.store(true, Ordering::Relaxed);
                        node.connect_with_sasl(login)
                    }
                    (_, restriction) => delegated.map(|mut options| {
                        options.connect.host_restriction = restriction;
                        options
                    }),
                }
            }
            (Some((User::OfCluster { credentials, .. }, _)), Some(Authority::Cluster(cluster)), _) => {
                let mut options = ClusterOptions::clone(cluster);
                options.connect.login = Some(Arc::clone(credentials));
                Ok(options)
            }
            (None, _, Some(connect)) => connect(),
            _ => Err("the console has no credentials".to_owned()),
        };
        let mut options = options.map_err(|message| Refusal { code: ErrorCode::BROKER_NOT_AVAILABLE, message })?;
        options.retry_for = options.retry_for.min(CLUSTER_TIMEOUT);
        options.connect.connect_timeout = options.connect.connect_timeout.min(CLUSTER_TIMEOUT);
        // Milena's brokers tell their own command line more than Kafka's protocol has fields for.
        "milena-cli".clone_into(&mut options.connect.client_id);
        (options.first_is, options.connect.last_change) = (None, <_>::default());
        let Some(last) = self.last() else { return Ok(options) };
        let (snapshot, mut addresses, mut silent) = (&last.report.snapshot, Vec::new(), Vec::new());
        for node in &snapshot.cluster.nodes {
            let list = if snapshot.brokers.is_available(node.id) { &mut addresses } else { &mut silent };
            list.push(address_of(node));
        }
        options.add_fallbacks(&AdvertisedBrokers { cluster_id: snapshot.cluster.id.clone(), addresses });
        options.bootstrap.sort_by_key(|address| silent.contains(address));
        Ok(options)
    }

    /// New connections, for work that can take long. A broker answers the requests of a connection one after the other,
    /// so a snapshot would have to wait for it.
    pub(crate) async fn connect(&self) -> Result<Cluster, AdminError> {
        self.connect_with(|_| {}).await
    }

    pub(crate) async fn connect_with(&self, adjust: impl Fn(&mut ClusterOptions)) -> Result<Cluster, AdminError> {
        let options = || self.cluster_options().map(|mut options| (adjust(&mut options), options).1);
        let first = options()?;
        let is_delegated = first.connect.on_behalf_of().is_some();
        let error = match Cluster::connect(first).await {
            Err(error) if is_delegated && is_login_rejected(&error) => error,
            result => return Ok(result?),
        };
        // A single node runs even if it cannot authenticate to itself, but its users still can.
        if lock(&self.node_rejected).replace(Instant::now()).is_none_or(|at| at.elapsed() >= NODE_RETRY) {
            tracing::warn!(
                %error,
                "this node cannot authenticate to its inter-broker listener, so the console connects with its users' \
                 credentials, and ACLs see the node's address"
            );
        }
        Ok(Cluster::connect(options()?).await?)
    }

    /// The same, but the next reader can have them. If it fails or is dropped, they may be busy, and so they close.
    pub(crate) async fn reading<T, E: From<AdminError>>(
        &self,
        read: impl AsyncFnOnce(&Cluster) -> Result<T, E>,
    ) -> Result<T, E> {
        lock(&self.spare).retain(|(_, since)| since.elapsed() < SPARE_LIFETIME);
        let spare = lock(&self.spare).pop();
        let (cluster, since) = match spare {
            Some(spare) => spare,
            None => (self.connect().await?, Instant::now()),
        };
        let found = read(&cluster).await?;
        self.check_host(&cluster)?;
        let mut spare = lock(&self.spare);
        spare.truncate(SPARE_MAX - 1);
        spare.push((cluster, since));
        Ok(found)
    }

    pub(crate) fn last(&self) -> Option<Arc<CachedSnapshot>> {
        lock(&self.last).clone()
    }

    /// The last snapshot, or a new one if that is due. Pages wait for it: the old one may say that all is well with a
    /// cluster that is gone.
    pub(crate) async fn snapshot(self: &Arc<Self>) -> Result<Arc<CachedSnapshot>, AdminError> {
        if let Some(last) = self.current() {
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
        let take = budget::Account::current().attach(async move { this.take().await });
        spawn_local(take).await.expect("taking a snapshot does not panic")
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
        if let Some(last) = self.current().filter(|last| last.ended.elapsed() < FRESH) {
            return Ok(last);
        }
        // Pages that have waited for the same snapshot need not try it one after the other.
        if let Some((_, error)) = failed.as_ref().filter(|(at, _)| *at > asked) {
            return Err(error.clone());
        }
        let began = Instant::now();
        let taken = async { health::describe(&self.reconnect().await?).await };
        let report = taken.await.inspect_err(|error| *failed = Some((Instant::now(), error.clone())))?;
        let rates = self.last().map(|last| report.snapshot.rates(&last.report.snapshot)).unwrap_or_default();
        *lock(&self.cluster_id) = Some(report.snapshot.cluster.id.clone());
        let interval_ms = self.last().map(|last| report.snapshot.taken_at.0 - last.report.snapshot.taken_at.0);
        let (sizes, lags, ended) = (OnceLock::new(), OnceLock::new(), Instant::now());
        let cached = Arc::new(CachedSnapshot { report, rates, interval_ms, sizes, lags, ended, took: ended - began });
        lock(&self.history).add(&cached);
        *lock(&self.last) = Some(Arc::clone(&cached));
        Ok(cached)
    }
}
