//! The real world around a [`Node`]: the clock, the seed, threads, sockets and signals.
//!
//! A node never runs by itself: this module drives it, as the simulator does in tests. No other module in this crate
//! reads the clock or asks the system for random numbers.
//!
//! | threads | do | may wait for a disk |
//! |---|---|---|
//! | `clients` | the connections to the listeners of the broker, in a [`Pool`] | yes |
//! | `controllers` | the same for the controller, so that the quorum does not queue behind clients | yes |
//! | `followers` | the connections on which this node fetches from leaders and mirror sources, and followers' writes | yes |
//! | `listeners` | accept the connections of clients, and run their timers; further ones read cold data | only those |
//! | `nodes` | all other connections to other nodes, the HTTP listener, and signals | no |
//! | `identity` | talks to identity providers, and to the process for Kerberos, if a login needs them | no |
//! | one for each worker in [`work`](broker::work) | everything else | as the list says |

use std::{
    cell::OnceCell,
    fmt, io,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use broker::node::{CloseError, Node, OpenError};
use metadata::config::{ServerConfig, server::Machine};
use parking_lot::Mutex;
use protocol::types::{Monotonic, Now, Timestamp, Uuid};
use rustix::time::{ClockId, clock_gettime};
use server_common::Random;
use storage::Disk;
use tokio::{
    runtime::{Builder, Runtime},
    sync::Notify,
};

use crate::{
    metrics,
    net::{
        BindError, Limits, Listener, Shared,
        authorities::Authorities,
        buffers::BufferPool,
        certificates::{CertificateError, Certificates},
        connection_slots::ConnectionSlots,
        host, listener, peers,
        pool::Pool,
        request_budget::RequestBudget,
        unauthenticated::LoginMemory,
    },
};

mod machine;
mod open_files;
mod preflight;
mod reconfiguration;
mod signals;
mod stores;
mod threads;

pub use crate::metrics::health::{Health, Question, Unhealthy};
pub use preflight::{Obstacle, obstacles};
use reconfiguration::Reconfiguration;
pub use signals::StopSignals;
pub use stores::{Disks, StoreError, check_store};
use threads::Threads;

/// The most threads per runtime that read cold data into the page cache for fetches. They start and end as needed.
/// Readers of other files wait only if so many read a file that does not respond.
const COLD_READS_MAX: usize = 512;

/// The most threads that download records of responses again. Each keeps up to 2 MiB in the cache meanwhile.
const DOWNLOADS_MAX: usize = 32;

/// Threads for connections to other nodes, and as many for those to the controller.
const NODE_THREADS: usize = 2;

/// How long a stop waits for each kind of threads. One that is stuck on a disk may never end.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// How often to check whether the node has joined its cluster, or left it.
const LOOKED_AT_EVERY: Duration = Duration::from_millis(5);

/// How often to log that the node still waits for its cluster.
const STILL_WAITING: Duration = Duration::from_secs(10);

/// The memory for what clients send before their login.
const UNAUTHENTICATED_BYTES: usize = 32 * 1024 * 1024;

/// Both clocks of this process: the monotonic one and the wall clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The monotonic clock's value at the start, in nanoseconds.
    start: u64,
}

impl Clock {
    /// Starts the monotonic clock at 0.
    #[must_use]
    pub fn start() -> Self {
        Self { start: monotonic() }
    }

    /// Reads the monotonic clock.
    #[must_use]
    pub fn mono(&self) -> Monotonic {
        Monotonic(monotonic().saturating_sub(self.start))
    }

    /// Reads both clocks.
    ///
    /// A small request calls this nine times, so it does no more than necessary.
    #[must_use]
    pub fn now(&self) -> Now {
        let wall = clock_gettime(ClockId::Realtime);
        Now { mono: self.mono(), wall: Timestamp((wall.tv_sec * 1_000 + wall.tv_nsec / 1_000_000).max(0)) }
    }
}

fn monotonic() -> u64 {
    let time = clock_gettime(ClockId::Monotonic);
    u64::try_from(time.tv_sec * 1_000_000_000 + time.tv_nsec).unwrap_or(0)
}

/// A random seed from the system.
///
/// # Panics
/// If the system has no random numbers.
#[allow(clippy::disallowed_methods, reason = "the one place where the system is asked for random numbers")]
#[must_use]
pub fn seed() -> u64 {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).expect("the system has random numbers");
    u64::from_le_bytes(bytes)
}

/// A random secret from the system.
fn secret<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    #[allow(clippy::disallowed_methods, reason = "passwords need true randomness")]
    getrandom::fill(&mut bytes).expect("the system has random numbers");
    bytes
}

/// A new random id. Never one that Kafka reserves.
#[must_use]
pub fn new_uuid() -> Uuid {
    Random::from_seed(seed()).uuid()
}

/// Why a server did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A listener could not be bound.
    #[error("{0}")]
    Bind(BindError),
    /// A listener cannot use TLS.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// A listener cannot accept tickets, for this reason.
    #[error("{0}")]
    Kerberos(String),
    /// A log directory is unusable, or the metadata log failed to open.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The remote store of tiered topics cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The metadata have configs for this node that decide who gets in, and that Milena cannot follow.
    #[error(
        "this node has dynamic configs that Milena does not support; start it as before and remove them:\n  {}",
        .0.join("\n  ")
    )]
    Configs(Vec<String>),
    /// The system refused threads or descriptors.
    #[error("operating system error: {0}")]
    System(io::Error),
}

impl StartError {
    /// Whether the log directory was never formatted.
    #[must_use]
    pub fn is_not_formatted(&self) -> bool {
        matches!(self, Self::Open(OpenError::Dir(storage::LogDirError::NotFormatted { .. })))
    }
}

impl From<BindError> for StartError {
    fn from(error: BindError) -> Self {
        Self::Bind(error)
    }
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::System(error)
    }
}

/// The runtimes that serve connections. See the [module](self).
struct Runtimes {
    listeners: Runtime,
    nodes: Runtime,
    pools: Pools,
    /// Only its blocking threads are used.
    downloads: Runtime,
}

/// It has to be dropped after the runtimes, which cancel its connections.
struct Pools {
    clients: Arc<Pool>,
    controllers: Arc<Pool>,
    followers: Arc<Pool>,
}

impl Pools {
    fn stop(&self) {
        self.clients.stop(STOP_TIMEOUT);
        self.controllers.stop(STOP_TIMEOUT);
        self.followers.stop(STOP_TIMEOUT);
    }
}

impl Drop for Pools {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Runtimes {
    fn new(clock: Clock, machine: Machine) -> io::Result<Self> {
        let runtime = |name, threads, blocking_max| {
            Builder::new_multi_thread()
                .worker_threads(threads)
                .thread_name(name)
                .max_blocking_threads(blocking_max)
                .enable_io()
                .enable_time()
                .build()
        };
        let listeners = runtime("listeners", 1, COLD_READS_MAX)?;
        let nodes = runtime("nodes", NODE_THREADS, COLD_READS_MAX + metrics::SCRAPES_MAX)?;
        let downloads =
            Builder::new_current_thread().thread_name("downloads").max_blocking_threads(DOWNLOADS_MAX).build()?;
        let threads = machine.client_threads();
        let clients = Pool::start("clients", threads, clock, listeners.handle().clone())?;
        let controllers = Pool::start("controllers", NODE_THREADS, clock, nodes.handle().clone())
            .inspect_err(|_| clients.stop(Duration::ZERO))?;
        let followers = Pool::start("followers", threads, clock, nodes.handle().clone())
            .inspect_err(|_| [&clients, &controllers].into_iter().for_each(|pool| pool.stop(Duration::ZERO)))?;
        Ok(Self { listeners, nodes, pools: Pools { clients, controllers, followers }, downloads })
    }
}

/// A running server: a node with its sockets and threads.
pub struct Server {
    shared: Arc<Shared>,
    runtimes: Option<Runtimes>,
    threads: Threads,
    reconfiguration: Arc<Reconfiguration>,
    disks: Disks,
    listeners: Vec<Bound>,
    /// The listeners for clients. They accept no connections until the node is up.
    closed: Vec<Listener>,
    http: Option<std::net::SocketAddr>,
    /// Caught from the first call that waits for them on, or since [`catch_signals`](Self::catch_signals).
    signals: Option<StopSignals>,
    /// The name of the signal that has asked the server to stop.
    signal: Option<&'static str>,
    /// Notified when the server should stop without a signal.
    asked: Arc<Notify>,
}

/// Why the server should stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// SIGTERM, SIGINT or SIGHUP, or [`Server::stop_at_end_of`].
    Asked,
    /// The node cannot continue. Contains the reason.
    Trouble(String),
}

/// The name and address of a bound listener.
#[derive(Clone, Debug)]
pub struct Bound {
    /// The listener's name.
    pub name: String,
    /// The address on which it listens.
    pub address: std::net::SocketAddr,
    /// Whether it belongs to the controller.
    pub is_controller: bool,
}

impl Bound {
    fn of(listener: &Listener) -> Self {
        let (name, address) = (listener.name().to_owned(), listener.address());
        Self { name, address, is_controller: listener.is_controller() }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("listeners", &self.listeners).field("http", &self.http).finish_non_exhaustive()
    }
}

impl Server {
    /// Binds the listeners, opens the node, and begins to join the cluster. Other controllers can connect from now on,
    /// clients only after [`open`](Self::open).
    ///
    /// A port of 0 in `config` is replaced by the port that was bound, also in the advertised listeners.
    ///
    /// # Errors
    /// Nothing runs then. Whatever was written so far does not get in the way of the next start.
    pub fn start(config: ServerConfig) -> Result<Self, StartError> {
        Self::start_behind(config, |disk| disk)
    }

    /// The same, with a disk in front of the real one. Tests let files hang there.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub fn start_behind(
        mut config: ServerConfig,
        in_front: impl FnOnce(Arc<dyn Disk>) -> Arc<dyn Disk>,
    ) -> Result<Self, StartError> {
        let clock = Clock::start();
        config.machine = machine::detect();
        let certificates = Arc::new(Certificates::read(&config, || reconfiguration::stored_configs(&config))?);
        if config.remote_storage.is_some() {
            config.remote_cache_bytes = stores::cache_bytes(&config);
        }
        let disks = Disks::new(&config)?;
        let connection_limits = open_files::raise(&config)?;
        let runtimes = Runtimes::new(clock, config.machine)?;
        let authorities = Arc::new(Authorities::start(&config, &runtimes.nodes).map_err(StartError::Kerberos)?);
        let entered = runtimes.nodes.enter();
        let bound = bind_all(&mut config)?;
        let http = match &config.http_listener {
            Some(address) => Some(listener::listening(&address.host, address.port).map_err(|source| BindError {
                listener: "milena.http.listener".to_owned(),
                address: format!("{}:{}", address.host, address.port),
                holder: None,
                source,
            })?),
            None => None,
        };
        let http_address = http.as_ref().map(|(_, address)| *address);
        let http = http.map(|(socket, _)| tokio::net::TcpListener::from_std(socket)).transpose()?;
        let limits = limits(&config);
        let budget = config.network.queued_max_request_bytes.unwrap_or_else(|| config.machine.request_bytes());
        let request_budget = RequestBudget::new(budget as usize);
        let (disk, key) = (in_front(Arc::clone(&disks.all)), security::node_key::NodeKey(secret()));
        let node = Arc::new(Node::open_with_key(config, disk, seed(), Some(key), clock.now())?);
        node.clients.logins.set_secret(secret());
        node.clients.logins.set_authorities(Arc::clone(&authorities) as _);
        let reconfiguration = Reconfiguration::begin(&node, &certificates);

        let (controllers, closed): (Vec<_>, Vec<_>) = bound.into_iter().partition(Listener::is_controller);
        let listeners = closed.iter().chain(&controllers).map(Bound::of).collect();
        let controllers = controllers.into_iter().map(|listener| listener.listen(&node.config));
        let controllers = controllers.collect::<Result<Vec<_>, _>>()?;
        if node.config.http_listener.is_some() {
            server_common::metrics::Stopwatch::use_clock(|| Monotonic(monotonic()));
        }
        let threads = Threads::start(&node, clock)?;
        let shared = Arc::new(Shared {
            request_metrics: node.config.http_listener.is_some().then(<_>::default),
            creation_rate: <_>::default(),
            node,
            certificates,
            authorities,
            outdated: Arc::clone(&reconfiguration.outdated),
            clock,
            buffers: BufferPool::new(request_budget.read_ahead_bytes()).into(),
            request_budget,
            login_buffers: BufferPool::new(usize::MAX).into(),
            logins_of_clients: LoginMemory::new(UNAUTHENTICATED_BYTES),
            quotas: Arc::default(),
            limits,
            connection_limits,
            seats_of_clients: ConnectionSlots::new(connection_limits.of_clients),
            connections: AtomicUsize::new(0),
            connections_by_listener: Mutex::default(),
            waits: <_>::default(),
            clients: Arc::clone(&runtimes.pools.clients),
            controllers: Arc::clone(&runtimes.pools.controllers),
            download_runtime: runtimes.downloads.handle().clone(),
        });
        for controller in controllers {
            runtimes.nodes.spawn(controller.run(Arc::clone(&shared)));
        }
        runtimes.listeners.spawn(crate::net::abandoned::run(Arc::clone(&shared)));
        let followers = Arc::clone(&runtimes.pools.followers);
        let failures = Arc::<peers::Failures>::default();
        runtimes.nodes.spawn(peers::run(
            Arc::clone(&shared.node),
            Arc::clone(&shared.certificates),
            Arc::clone(&failures),
            followers,
            clock,
        ));
        runtimes.nodes.spawn(Arc::clone(&reconfiguration).run(clock));
        runtimes.nodes.spawn(crate::net::status::run(
            Arc::clone(&shared.node),
            Arc::clone(&shared.certificates),
            failures,
            clock,
        ));
        if let Some(socket) = http {
            runtimes.nodes.spawn(metrics::serve(socket, Arc::clone(&shared)));
        }
        drop(entered);
        Ok(Self {
            shared,
            runtimes: Some(runtimes),
            threads,
            reconfiguration,
            disks,
            listeners,
            closed,
            http: http_address,
            signals: None,
            signal: None,
            asked: Arc::default(),
        })
    }

    /// Names the file with the node's configs. Once its lines for TLS change, the node gives no verdict on a restart.
    pub fn follow_file(&self, path: &std::path::Path) {
        self.shared.certificates.follow_file(path);
    }

    /// Waits until the node is up, then lets clients connect. A listener whose dynamic configs name stores that it
    /// cannot use opens once it can, and this waits for it. If the server should stop before that, returns the reason.
    ///
    /// # Errors
    /// A dynamic config that decides who gets in cannot be followed, another process has taken a port in the meantime,
    /// or signals cannot be registered.
    pub fn open(&mut self) -> Result<Option<End>, StartError> {
        let (shared, reconfiguration) = (Arc::clone(&self.shared), Arc::clone(&self.reconfiguration));
        let Shared { node, certificates, .. } = &*shared;
        if !node.is_up() {
            tracing::info!("waiting for this node to join the cluster");
        }
        let missing = || certificates.why_closed().unwrap_or_else(|| node.still_missing());
        if let Some(end) = self.wait_for(|_| node.is_up() && reconfiguration.is_current(), missing)? {
            return Ok(Some(end));
        }
        let refused = metadata::config::access::refused_in_metadata(node.metadata_cache.config_layers(&node.image()));
        if !refused.is_empty() {
            return Err(StartError::Configs(refused));
        }
        // The only voter is up even with a listener that must stay closed. Its configs can be corrected at the others.
        let may_open = |listener: &Listener| !certificates.is_closed(listener.name());
        while !self.closed.is_empty() {
            if let Some(end) = self.wait_for(|closed| closed.iter().any(may_open), missing)? {
                return Ok(Some(end));
            }
            let runtime = &self.runtimes.as_ref().expect("they are there until it is stopped").listeners;
            let _entered = runtime.enter();
            for listener in self.closed.extract_if(.., |listener| may_open(listener)) {
                runtime.spawn(listener.listen(&node.config)?.run(Arc::clone(&shared)));
            }
        }
        Ok(None)
    }

    /// Waits for a step of the start, and logs now and then what is `missing`. `is_done` gets the listeners that are
    /// still closed. Returns the reason if the server should stop before that.
    fn wait_for(
        &mut self,
        is_done: impl Fn(&[Listener]) -> bool,
        missing: impl Fn() -> String,
    ) -> Result<Option<End>, io::Error> {
        if is_done(&self.closed) {
            return Ok(None);
        }
        let (clock, closed) = (self.shared.clock, std::mem::take(&mut self.closed));
        let end = self.until(async {
            let mut told_at = clock.now().mono;
            while !is_done(&closed) {
                tokio::time::sleep(LOOKED_AT_EVERY).await;
                let now = clock.now().mono;
                if now.since(told_at) >= STILL_WAITING {
                    told_at = now;
                    tracing::warn!("still waiting: {}", missing());
                }
            }
        });
        self.closed = closed;
        end
    }

    /// The node that this server runs.
    #[must_use]
    pub fn node(&self) -> &Arc<Node> {
        &self.shared.node
    }

    /// What its listeners show, and what it shows and trusts as a client.
    #[must_use]
    pub fn certificates(&self) -> &Arc<Certificates> {
        &self.shared.certificates
    }

    /// The clock that its node goes by.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.shared.clock
    }

    /// All listeners, with those for clients first.
    #[must_use]
    pub fn listeners(&self) -> &[Bound] {
        &self.listeners
    }

    /// The address of the HTTP listener, if there is one.
    #[must_use]
    pub fn http(&self) -> Option<std::net::SocketAddr> {
        self.http
    }

    /// What `/health` says, also without an HTTP listener.
    #[must_use]
    pub fn health(&self) -> Health {
        Health(Arc::downgrade(&self.shared))
    }

    /// Stops the server, as SIGTERM does, when `input` ends: the process at the other end is gone.
    ///
    /// # Errors
    /// The system refused a thread.
    pub fn stop_at_end_of(&self, mut input: impl io::Read + Send + 'static) -> Result<(), io::Error> {
        let asked = Arc::clone(&self.asked);
        let body = move || {
            // A read error counts as the end, too.
            _ = io::copy(&mut input, &mut io::sink());
            asked.notify_one();
        };
        std::thread::Builder::new().name("input".to_owned()).spawn(body).map(drop)
    }

    /// From now on, a signal does not kill the process: it ends the next wait of the server.
    ///
    /// # Errors
    /// Signals cannot be registered.
    pub fn catch_signals(&mut self) -> Result<(), io::Error> {
        if self.signals.is_none() {
            let _entered = self.runtimes.as_ref().expect("they are there until it is stopped").nodes.enter();
            self.signals = Some(StopSignals::catch()?);
        }
        Ok(())
    }

    /// The name of the signal that has asked the server to stop, if one has.
    #[must_use]
    pub fn signal(&self) -> Option<&'static str> {
        self.signal
    }

    /// Waits until the server should stop, and returns the reason.
    ///
    /// # Errors
    /// Signals cannot be registered.
    pub fn wait(&mut self) -> Result<End, io::Error> {
        self.until(std::future::pending()).map(|end| end.expect("the server waits for nothing else"))
    }

    /// Waits for `event`. Returns the reason if the server should stop before that.
    fn until(&mut self, event: impl Future<Output = ()>) -> Result<Option<End>, io::Error> {
        self.catch_signals()?;
        let signals = self.signals.as_mut().expect("they were just caught");
        let runtimes = self.runtimes.as_ref().expect("they are there until it is stopped");
        runtimes.nodes.block_on(async {
            let mut check = tokio::time::interval(Duration::from_millis(500));
            let mut open_files = open_files::Watch::default();
            tokio::pin!(event);
            loop {
                tokio::select! {
                    () = &mut event => return Ok(None),
                    signal = signals.next() => {
                        self.signal = Some(signal);
                        return Ok(Some(End::Asked));
                    }
                    () = self.asked.notified() => return Ok(Some(End::Asked)),
                    _ = check.tick() => {
                        open_files.look(self.shared.clock.now().mono);
                        if let Some(reason) = self.shared.node.trouble() {
                            return Ok(Some(End::Trouble(reason)));
                        }
                    }
                }
            }
        })
    }

    /// Stops the server. The node first leaves its cluster, while clients are still served; then the connections end,
    /// and the node closes its logs.
    ///
    /// # Errors
    /// Something could not be written. The next start then recovers as after a crash.
    pub fn stop(mut self) -> Result<(), CloseError> {
        if let Some(Runtimes { listeners, nodes, pools, downloads }) = self.runtimes.take() {
            nodes.block_on(async {
                while !self.node().leave(self.shared.clock.now()) {
                    tokio::time::sleep(LOOKED_AT_EVERY).await;
                }
            });
            // First, because a timer panics if it is used after the end of its runtime.
            pools.stop();
            listeners.shutdown_timeout(STOP_TIMEOUT);
            nodes.shutdown_timeout(STOP_TIMEOUT);
            // Like a worker, a follower may be opening a log. That has to end before the directory is closed.
            pools.followers.stop(Duration::MAX);
            drop(pools);
            downloads.shutdown_background();
        }
        self.disks.stop();
        self.threads.stop();
        let node = &self.shared.node;
        node.close(self.shared.clock.now())?;
        // A connection's thread may outlast `STOP_TIMEOUT`, and keep the node alive.
        node.replicas.dirs.all().filter(|dir| !dir.is_offline()).for_each(|dir| dir.log_dir.unlock());
        Ok(())
    }
}

fn bind_all(config: &mut ServerConfig) -> Result<Vec<Listener>, BindError> {
    let mut bound = Vec::new();
    let this_machine = OnceCell::new();
    let broker = (&mut config.listeners, &mut config.advertised_listeners, false);
    let controller = (&mut config.controller_listeners, &mut config.advertised_controller_listeners, true);
    for (listeners, advertised, is_controller) in [broker, controller] {
        for listener in listeners.iter_mut() {
            let socket = Listener::bind(&listener.name, &listener.host, listener.port, is_controller)?;
            listener.port = socket.address().port();
            for told in advertised.iter_mut().filter(|told| told.name == listener.name) {
                if told.port == 0 {
                    told.port = listener.port;
                }
                if told.host.is_empty() {
                    told.host = this_machine.get_or_init(host::canonical_name).clone();
                }
            }
            bound.push(socket);
        }
    }
    Ok(bound)
}

fn limits(config: &ServerConfig) -> Limits {
    let network = &config.network;
    Limits {
        request_bytes_max: network.socket_request_max_bytes as usize,
        idle: network.connections_max_idle_ms.map(Duration::from_millis),
    }
}
