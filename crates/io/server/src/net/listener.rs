//! Listening sockets: binds them, names the process that holds a taken port, and accepts connections within limits.
//!
//! The node binds its ports when it starts, so that a taken port is an error at once. It listens only once it can
//! serve. Until then, connections are refused, and clients turn to another broker without waiting.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs},
    sync::Arc,
};

use metadata::config::{BrokerLayers, ServerConfig};
use server_common::{Peer, TokenBucket};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::{
    Shared,
    connection::{self, Admission},
    connection_slots::{self, ConnectionSlots},
    pool, socket_buffers,
    unauthenticated::{CloseHandle, LoginMemory},
};
use crate::platform;

/// How many connections may wait to be accepted. With the usual 1,024, a storm of reconnecting clients runs into the
/// kernel's one-second retries.
const BACKLOG: i32 = 4096;

/// The memory for the unfinished logins at each listener for nodes. That of a node takes a few KiB.
const NODE_LOGINS_BYTES: usize = 8 * 1024 * 1024;

/// A bound socket that does not listen yet: the port is taken, but connections are refused.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    address: SocketAddr,
    name: Arc<str>,
    is_controller: bool,
}

/// A listening socket.
#[derive(Debug)]
pub struct Accepting {
    socket: TcpListener,
    name: Arc<str>,
    is_controller: bool,
}

/// Why a listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("listener {listener} cannot use {address}: {}", bind_failure(.source, .holder.as_deref()))]
pub struct BindError {
    /// The listener's name.
    pub listener: String,
    /// The address that it should use, as `host:port`.
    pub address: String,
    /// The process that listens there, if it can be found.
    pub holder: Option<String>,
    /// The system's error.
    pub source: io::Error,
}

impl BindError {
    fn new(listener: &str, host: &str, port: u16, source: io::Error) -> Self {
        Self {
            listener: listener.to_owned(),
            address: format!("{host}:{port}"),
            holder: if source.kind() == io::ErrorKind::AddrInUse { holder_of(port) } else { None },
            source,
        }
    }
}

fn bind_failure(error: &io::Error, holder: Option<&str>) -> String {
    if error.kind() != io::ErrorKind::AddrInUse {
        return error.to_string();
    }
    format!("{} is listening there; stop it, or choose another port", holder.unwrap_or("another process"))
}

impl Listener {
    /// Binds `host:port`. An empty host means all addresses, and port 0 any free port.
    ///
    /// # Errors
    /// The host is unknown, or the port is taken.
    pub fn bind(name: &str, host: &str, port: u16, is_controller: bool) -> Result<Self, BindError> {
        let bound = bound(host, port).and_then(|socket| {
            let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::Unsupported)?;
            Ok(Self { socket, address, name: name.into(), is_controller })
        });
        bound.map_err(|error| BindError::new(name, host, port, error))
    }

    /// Checks whether [`Self::bind`] would succeed now. Accepts no connections.
    ///
    /// # Errors
    /// The same as for [`Self::bind`].
    pub fn probe(name: &str, host: &str, port: u16) -> Result<(), BindError> {
        bound(host, port).map(drop).map_err(|error| BindError::new(name, host, port, error))
    }

    /// Starts to listen. Call it within a tokio runtime.
    ///
    /// # Errors
    /// Another process was quicker: the system allows several to bind a port as long as none of them listens.
    pub fn listen(self, config: &ServerConfig) -> Result<Accepting, BindError> {
        let Self { socket, address, name, is_controller } = self;
        let backlog = BrokerLayers::of_file(&config.file).int("socket.listen.backlog.size").max(BACKLOG);
        // Connections inherit the sizes.
        let sized =
            [&socket_buffers::SEND, &socket_buffers::RECEIVE].iter().try_for_each(|it| it.apply(config, &socket));
        let listening = sized.and_then(|()| socket.listen(backlog)).and_then(|()| TcpListener::from_std(socket.into()));
        let socket =
            listening.map_err(|error| BindError::new(&name, &address.ip().to_string(), address.port(), error))?;
        Ok(Accepting { socket, name, is_controller })
    }

    /// The address that it is bound to.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The listener's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether it belongs to the controller.
    #[must_use]
    pub fn is_controller(&self) -> bool {
        self.is_controller
    }
}

impl Accepting {
    /// Accepts and serves connections until the future is dropped.
    pub async fn run(self, shared: Arc<Shared>) {
        let mut tasks = JoinSet::new();
        // Clients that take all connections must not keep out other nodes that have a listener to themselves.
        let is_for_nodes = self.is_controller || is_for_nodes(&shared.node.config, &self.name);
        let seats = match is_for_nodes {
            true if self.is_controller => ConnectionSlots::new(shared.connection_limits.of_nodes),
            true => ConnectionSlots::borrowing(shared.connection_limits.of_nodes, Arc::clone(&shared.seats_of_clients)),
            false => Arc::clone(&shared.seats_of_clients),
        };
        let memory =
            if is_for_nodes { LoginMemory::new(NODE_LOGINS_BYTES) } else { Arc::clone(&shared.logins_of_clients) };
        let mut rate = TokenBucket::default();
        loop {
            let (stream, address) = match self.socket.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    if !connection_slots::make_way().await {
                        tracing::warn!(listener = %self.name, %error, "cannot accept a connection");
                    }
                    continue;
                }
            };
            // Sockets for both IPv4 and IPv6 report IPv4 clients with IPv6 addresses.
            let address = SocketAddr::new(address.ip().to_canonical(), address.port());
            let (mut now, mut max) =
                (shared.clock.now(), shared.node.metadata_cache.connections_max(&self.name, address.ip()));
            if is_for_nodes {
                max.rates[0] = None;
            } else if let Some(after) = shared.node.clients.quotas.connect(address.ip(), now.mono) {
                shared.creation_rate.refuse(&shared, stream, after);
                continue;
            }
            let pause = shared.creation_rate.pause(&shared, &mut rate, max.rates, now.mono);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
                now = shared.clock.now();
            }
            let handle = CloseHandle::new(address.ip(), now.mono);
            let needs_login = shared.node.clients.logins.requires_authentication(&self.name)
                || shared.certificates.server_configs(&self.name).is_some();
            let Some(permit) = shared.quotas.take(&self.name, is_for_nodes, max, &handle, needs_login) else {
                if shared.node.clients.logins.may_log(address.ip(), "too many connections", now) {
                    tracing::info!(%address, listener = %self.name, "rejected a connection: too many connections");
                }
                continue;
            };
            let peer = Peer::new(address, Arc::clone(&self.name), self.is_controller);
            let serve = |seat| {
                let admitted =
                    Admission { handle: Arc::clone(&handle), slot: seat, permit, login_memory: Arc::clone(&memory) };
                serve(stream, peer, Arc::clone(&shared), admitted)
            };
            if !seats.admit(&self.name, &mut tasks, &handle, serve).await {
                tracing::debug!(
                    %address, listener = %self.name,
                    "rejected a connection: no idle connection can be closed"
                );
            }
        }
    }
}

/// Whether a listener of the broker is meant for other brokers. Clients may use it all the same.
pub(crate) fn is_for_nodes(config: &ServerConfig, listener: &str) -> bool {
    config.listeners.len() > 1 && *listener == *config.inter_broker_listener_name
}

/// Whether this is the inter-broker listener, and clients have another one.
pub(super) fn is_only_for_nodes(config: &ServerConfig, listener: &str) -> bool {
    let is_for_clients = |name: &str| name != listener && *name != *config.controller_listener_name;
    is_for_nodes(config, listener) && config.listeners.iter().any(|other| is_for_clients(&other.name))
}

async fn serve(stream: TcpStream, peer: Peer, shared: Arc<Shared>, admitted: Admission) {
    let (outdated, is_controller) = (shared.outdated.notified(), peer.is_controller_listener);
    let pool = if is_controller { &shared.controllers } else { &shared.clients };
    let _ = stream.set_nodelay(true);
    let socket = match stream.into_std().and_then(|stream| pool::Socket::new(stream, pool)) {
        Ok(socket) => socket,
        Err(error) => return tracing::warn!(listener = %peer.listener, %error, "cannot accept a connection"),
    };
    // The connection ends when this future is dropped.
    let task = pool.spawn(connection::serve(socket, peer, Arc::clone(&shared), admitted));
    tokio::select! {
        biased;
        () = outdated, if is_controller => {}
        _ = task.fallible() => {}
    }
}

/// A socket that listens at once and does not block, and its address. The HTTP listener and the console use it.
///
/// # Errors
/// The host is unknown, or the port is taken.
pub fn listening(host: &str, port: u16) -> io::Result<(std::net::TcpListener, SocketAddr)> {
    let socket = bound(host, port)?;
    socket.listen(BACKLOG)?;
    let socket = std::net::TcpListener::from(socket);
    let address = socket.local_addr()?;
    Ok((socket, address))
}

/// A bound socket. Without a host, it covers all IPv4 and IPv6 addresses of the machine.
fn bound(host: &str, port: u16) -> io::Result<Socket> {
    if !host.is_empty() {
        return bound_to(resolve(host, port)?);
    }
    // The machine may have no working IPv6.
    bound_to(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))).or_else(|error| match error.kind() {
        io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied => Err(error),
        _ => bound_to(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))),
    })
}

/// The address to bind for a host name. If there are several, it is the first IPv4 address, as in Java, so that a Kafka
/// configuration means the same here.
fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("{host} has no address"));
    (host, port).to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6).ok_or_else(unknown)
}

fn bound_to(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // Do not depend on the system's default.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// The process that listens on `port`, as `name (pid 123)`, if `/proc` shows it to this user.
fn holder_of(port: u16) -> Option<String> {
    let inode = ["net/tcp", "net/tcp6"].iter().find_map(|table| {
        platform::read_proc(table)?.lines().skip(1).find_map(|line| {
            let fields = line.split_whitespace().collect::<Vec<_>>();
            let local = u16::from_str_radix(fields.get(1)?.rsplit(':').next()?, 16).ok()?;
            // 0A is LISTEN.
            (local == port && *fields.get(3)? == "0A").then(|| format!("socket:[{}]", fields.get(9).unwrap_or(&"")))
        })
    })?;
    std::fs::read_dir(platform::proc_path("")?).ok()?.filter_map(Result::ok).find_map(|process| {
        let pid = process.file_name().to_str()?.parse::<u32>().ok()?;
        let mut files = std::fs::read_dir(process.path().join("fd")).ok()?.filter_map(Result::ok);
        files.any(|fd| std::fs::read_link(fd.path()).is_ok_and(|target| target.as_os_str() == inode.as_str())).then(
            || {
                let name = std::fs::read_to_string(process.path().join("comm")).unwrap_or_default();
                format!("{} (pid {pid})", name.trim())
            },
        )
    })
}
