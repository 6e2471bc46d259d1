//! The network: listeners and connections.
//!
//! Of all the code of a node, only this crate is `async`. Each connection is one task: it reads from its socket, passes
//! each complete request to [`dispatch`](broker::dispatch), and writes the responses in the order of the
//! [`pipeline`](broker::pipeline). Everything between a request and its response is plain functions on the [`Node`].
//!
//! - [`listener`]: binds ports, and accepts connections.
//! - [`connection_quotas`]: keeps connections within `max.connections` and `max.connections.per.ip`.
//! - [`creation_rate`]: limits how fast clients connect.
//! - [`connection_slots`]: keeps connections within the limit on open files.
//! - [`unauthenticated`]: which client without a login gives way at a limit, and the memory of such clients.
//! - [`pool`]: the threads that serve connections, and their sockets.
//! - [`connection`]: the task that serves a connection.
//! - [`abandoned`]: closes connections that wait for a stalled disk.
//! - [`output`]: writes responses, and sends file ranges with `sendfile`.
//! - [`request_times`]: where the time of requests goes.
//! - [`socket_buffers`]: sizes that replace those of the kernel.
//! - [`tls`]: decrypts and encrypts, on listeners with TLS.
//! - [`certificates`]: what this node shows and trusts, and when it reads that again.
//! - [`status`]: publishes the state of certificates and peers, and relays the status of other nodes.
//! - [`authorities`]: checks tokens and tickets.
//! - [`peers`]: connections to other nodes.
//! - [`peer_probes`]: tries new connections to other nodes.
//! - [`dns`]: looks up the addresses of other nodes.
//! - [`buffers`]: the memory for incoming requests.
//! - [`request_budget`]: makes connections wait for that memory.
//! - [`host`]: the name of this machine.

use broker::node::Node;
use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use std::{
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use crate::runtime::Clock;

pub mod abandoned;
pub mod authorities;
pub mod buffers;
pub mod certificates;
pub mod connection;
pub mod connection_quotas;
pub mod connection_slots;
pub mod creation_rate;
pub mod dns;
pub(crate) mod expiry;
pub mod host;
pub mod listener;
mod output;
mod peer_probes;
pub mod peers;
pub mod pool;
pub mod request_budget;
pub mod request_times;
mod restart;
mod socket_buffers;
pub(crate) mod status;
mod tls;
pub mod unauthenticated;

pub use listener::{BindError, Listener};

/// What all connections of a node share.
#[derive(Debug)]
pub struct Shared {
    /// The node that handles the requests.
    pub node: Arc<Node>,
    /// The certificates of the listeners.
    pub certificates: Arc<certificates::Certificates>,
    pub authorities: Arc<authorities::Authorities>,
    /// Closes the connections of the controller's listeners, if the configs that admitted them were outdated.
    pub outdated: Arc<tokio::sync::Notify>,
    /// The clock of this process.
    pub clock: Clock,
    /// What connections reserve before they read a large request.
    pub request_budget: request_budget::RequestBudget,
    /// The memory for incoming requests.
    pub buffers: Arc<buffers::BufferPool>,
    /// The same for clients before their login. It has no budget: [`unauthenticated::LoginMemory`] limits what they
    /// hold.
    pub login_buffers: Arc<buffers::BufferPool>,
    /// The budget for unfinished logins that all listeners for clients share.
    pub logins_of_clients: Arc<unauthenticated::LoginMemory>,
    /// The connections that count for `max.connections`.
    pub quotas: Arc<connection_quotas::ConnectionQuotas>,
    pub creation_rate: creation_rate::CreationRate,
    /// `None` if the node serves no metrics.
    pub request_metrics: Option<request_times::RequestMetrics>,
    /// The limits for each connection.
    pub limits: Limits,
    /// How many connections the limit on open files allows.
    pub connection_limits: ConnectionLimits,
    /// The seats that all listeners for clients share.
    pub seats_of_clients: Arc<connection_slots::ConnectionSlots>,
    /// The number of open connections.
    pub connections: AtomicUsize,
    /// The same by listener.
    pub connections_by_listener: Mutex<SortedMap<Arc<str>, Connections>>,
    pub waits: abandoned::Waits,
    /// The threads that serve clients.
    pub clients: Arc<pool::Pool>,
    /// The threads that serve the listeners of the controller.
    pub controllers: Arc<pool::Pool>,
    /// The threads that wait for an object store, for responses whose records have left its cache.
    pub download_runtime: tokio::runtime::Handle,
}

/// How many connections the limit on open files allows.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// To all listeners for clients together.
    pub of_clients: usize,
    /// To each listener for nodes. That of the brokers may also borrow from clients.
    pub of_nodes: usize,
    /// To the HTTP listener.
    pub of_http: usize,
}

/// The connections of a listener.
#[derive(Clone, Copy, Debug, Default)]
pub struct Connections {
    /// Those that are open now.
    pub open: u64,
    /// All since the node started.
    pub opened: u64,
}

/// Limits for a connection, from the Kafka configs named below.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `socket.request.max.bytes`: a larger frame closes the connection.
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`: how long a connection may be silent, or leave a response unread.
    pub idle: Option<Duration>,
}
