//! Connections to other nodes. They send the requests in the [`Outbox`](server_common::Outbox), and return the
//! responses to it.
//!
//! Each [`Link`] serves one [`Destination`], and [`run`] starts a link for every destination that has requests. A link
//! connects when it has a request to send, asks once which versions the other node supports, and keeps the connection.
//! After each failure it waits longer. When a connection ends, its pending requests fail, and their callers decide
//! whether to try again.
//!
//! The links on which a follower fetches run in a [`Pool`], and the thread that has read a response also writes its
//! records. Connections to the source of a mirror have [their own rules](source).
//!
//! Source: Kafka `NetworkClient`, `InterBrokerSendThread`.

use std::{
    collections::VecDeque,
    convert::Infallible,
    future::{pending, poll_fn},
    io,
    net::SocketAddr,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

use broker::node::Node;
use metadata::config::BrokerLayers;
use protocol::{
    api::{self, Api, ApiKey, NextFrame},
    backoff::ExponentialBackoff,
    messages::api_versions::ApiVersionsRequest,
    status::{ConnectCause, ConnectStage},
    types::Monotonic,
};
use security::{
    Credentials,
    login::{Login, LoginError, Next},
    sasl::Mechanism,
};
use server_common::{
    Destination, NoResponse, NodeApiVersions, OutgoingRequest, Purpose, RawResponse, metrics::Channel,
};
use tls::HandshakeFailure;
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    net::{
        certificates::{Certificates, CrlVersion},
        dns::Resolver,
        pool::Pool,
    },
    runtime::Clock,
};

mod failures;
mod source;
mod transport;

use failures::Attempt;
pub use failures::Failures;
use source::{SecurityLoader, SourceLink};
use transport::{Stream, Transport, receive};

/// The least time for connecting with TLS and the login. A shorter setup timeout in the configs is only for TCP.
const HANDSHAKES: Duration = Duration::from_secs(10);

/// The first and the longest wait after a failed connection. Kafka waits longer, but a node that has come back should
/// be found at once, and a refused connection costs little.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(10, 200);

/// How often the log says that a connection has ended. A controller that starts may close each at its first request.
const TOLD_EVERY_MS: u64 = 10_000;

/// The most requests in flight on one connection.
const UNDER_WAY_MAX: usize = 5;

/// The largest response to accept. A fetch returns at least one batch, however large.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// The largest response to ApiVersions or a SASL request.
const HANDSHAKE_BYTES_MAX: usize = 1 << 20;

/// The most memory to reserve at first for a response whose size is known.
const FIRST_READ: usize = 64 << 10;

/// After a response of up to this size, reserve memory for another one of the same size.
const SMALL_RESPONSE_MAX: usize = 256 << 10;

/// After which part of its login's lifetime a connection is replaced.
const RENEWED_PERCENT: u64 = 85;

/// The version of ApiVersions to send. Every node that can be part of a cluster supports it.
const API_VERSIONS_VERSION: i16 = 3;

/// Sends everything that `node` asks of other nodes, until the future is dropped.
pub async fn run(
    node: Arc<Node>,
    certificates: Arc<Certificates>,
    failures: Arc<Failures>,
    followers: Arc<Pool>,
    clock: Clock,
) {
    let (mut links, resolver) = (JoinSet::new(), Arc::<Resolver>::default());
    let security = Arc::new(SecurityLoader::new(Arc::clone(&node.config)));
    loop {
        let destination = poll_fn(|cx| node.outbox.poll_new_destination(cx.waker())).await;
        // Links to sources end, unlike the others.
        while links.try_join_next().is_some() {}
        let (node, resolver, certificates) = (Arc::clone(&node), Arc::clone(&resolver), Arc::clone(&certificates));
        if let Destination::Source(id) = destination {
            let (security, pool) = (Arc::clone(&security), Arc::clone(&followers));
            let task = followers.spawn(SourceLink { id, node, clock, resolver, security, pool }.run()).fallible();
            links.spawn(async { _ = task.await });
            continue;
        }
        let fetches = matches!(destination, Destination::Broker { purpose: Purpose::Fetch(_), .. });
        let pool = fetches.then(|| Arc::clone(&followers));
        let link =
            Link { destination, node, clock, resolver, certificates, failures: Arc::clone(&failures), pool }.run();
        if fetches {
            let task = followers.spawn(link).fallible();
            links.spawn(async { _ = task.await });
        } else {
            links.spawn(link);
        }
    }
}

/// Sends the requests for one destination.
#[derive(Debug)]
pub struct Link {
    /// The destination.
    pub destination: Destination,
    /// The node that sends the requests.
    pub node: Arc<Node>,
    /// The clock of this process.
    pub clock: Clock,
    /// Resolves the other node's name.
    pub resolver: Arc<Resolver>,
    /// What this node shows and trusts.
    pub certificates: Arc<Certificates>,
    /// Where it notes why it cannot connect.
    pub failures: Arc<Failures>,
    /// The pool in which it runs, if a follower fetches on it.
    pub pool: Option<Arc<Pool>>,
}

/// While this exists, the outbox leaves the requests for a destination to its link.
struct Carried(Arc<Node>, Destination);

impl Drop for Carried {
    fn drop(&mut self) {
        self.0.outbox.release(self.1);
    }
}

/// While this exists, the outbox knows the local address of a connection.
struct Noted(Arc<Node>, SocketAddr);

impl Noted {
    fn new(node: &Arc<Node>, from: SocketAddr) -> Self {
        node.outbox.note_connection(from, true);
        Self(Arc::clone(node), from)
    }
}

impl Drop for Noted {
    fn drop(&mut self) {
        self.0.outbox.note_connection(self.1, false);
    }
}

/// A connection to another node.
struct Connected {
    stream: Stream,
    versions: NodeApiVersions,
    /// When to connect again, because the login ends soon.
    renew_at: Option<Monotonic>,
    lists_seen: CrlVersion,
    _noted: Noted,
}

/// A request in flight: its correlation id, its version, and its deadline.
type UnderWay = (i32, i16, Monotonic);

/// Why a connection ended.
enum End {
    Broken(io::Error),
    TimedOut,
    /// Nothing is in flight, and the next request needs a new connection.
    Used,
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

/// Why there is no connection, for the caller and for the log.
struct Unconnected(NoResponse, io::Error);

impl From<io::Error> for Unconnected {
    fn from(error: io::Error) -> Self {
        let unanswered = match error.kind() {
            io::ErrorKind::ConnectionRefused => NoResponse::Refused,
            io::ErrorKind::TimedOut => NoResponse::TimedOut,
            io::ErrorKind::InvalidData => NoResponse::Unreadable,
            _ => NoResponse::Disconnected,
        };
        Self(unanswered, error)
    }
}

/// A failed attempt to authenticate to another node.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
struct SaslFailure {
    mechanism: Mechanism,
    error: LoginError,
}

impl SaslFailure {
    fn connect_cause(&self) -> Option<ConnectCause> {
        match (&self.error, self.mechanism) {
            // The listeners are configured differently, so a valid ticket or token would not help.
            (LoginError::Mechanism { .. } | LoginError::NotNeeded, _) => None,
            (_, Mechanism::Gssapi) => Some(ConnectCause::Kerberos),
            (_, Mechanism::OauthBearer) => Some(ConnectCause::OAuthToken),
            (_, Mechanism::Plain | Mechanism::Scram(_)) => None,
        }
    }
}

impl Link {
    /// Sends requests until the future is dropped.
    pub fn run(self) -> impl Future<Output = ()> {
        let carried = Carried(Arc::clone(&self.node), self.destination);
        async move {
            let _carried = carried;
            self.carry().await;
        }
    }

    /// Only finds out whether a new connection works.
    pub(super) async fn try_once(self) {
        _ = self.connect(0).await;
    }

    async fn carry(&self) {
        let (mut backoff, mut quiet_until, mut failed) = (BACKOFF, Monotonic::default(), 0);
        loop {
            let outgoing = self.next().await;
            match self.connect(failed).await {
                Ok(connected) => {
                    (backoff, failed) = (BACKOFF, 0);
                    self.serve(connected, outgoing, &mut quiet_until).await;
                }
                Err(Unconnected(unanswered, error)) => {
                    tracing::debug!(to = %self.destination, %error, "another node is unreachable");
                    self.node.outbox.complete(outgoing.correlation_id, Err(unanswered));
                    if unanswered == NoResponse::NotLoggedIn {
                        self.refuse_waiting();
                    }
                    sleep(backoff.next_delay()).await;
                    failed += u32::from(error.kind() == io::ErrorKind::TimedOut);
                }
            }
        }
    }

    /// Fails the requests that wait. Each refusal of a login is delayed, so they would time out, and hide the reason.
    fn refuse_waiting(&self) {
        let outbox = &self.node.outbox;
        let mut waiting = Vec::new();
        while let Poll::Ready(outgoing) = outbox.poll_take(self.destination, Waker::noop()) {
            waiting.push(outgoing.correlation_id);
        }
        waiting.into_iter().for_each(|id| outbox.complete(id, Err(NoResponse::NotLoggedIn)));
    }

    async fn next(&self) -> OutgoingRequest {
        next_request(&self.node, self.destination, self.clock).await
    }

    /// Connects, and notes how that went. So many attempts before it have timed out.
    async fn connect(&self, timed_out: u32) -> Result<Connected, Unconnected> {
        let ms = |name| u64::try_from(BrokerLayers::of_file(&self.node.config.file).long(name)).unwrap_or(0).max(1);
        const MOST: &str = "socket.connection.setup.timeout.max.ms";
        let first = ms("socket.connection.setup.timeout.ms");
        // Long attempts find a node late that has come back, so they only grow if the operator asks for it.
        let doublings = if self.node.config.file.contains_key(MOST) { timed_out } else { 0 };
        let limit = ExponentialBackoff::new(first, ms(MOST)).delay_ms(doublings);
        let connected = self.open(Duration::from_millis(limit)).await;
        match &connected {
            Ok(_) => self.failures.connected(self.destination),
            Err(failure) => {
                self.failures.failed(&self.node, self.destination, self.attempt(failure), self.clock.mono())
            }
        }
        connected
    }

    fn attempt(&self, Unconnected(unanswered, error): &Unconnected) -> Attempt {
        let (is_guard, is_closed) = (matches!(unanswered, NoResponse::NotLoggedIn), is_closed(error));
        // With TLS 1.3, a client learns only at its first read that its certificate is refused.
        let alert = error.get_ref().and_then(|inner| inner.downcast_ref()).map(tls::explain);
        let (stage, reason) = match (error.kind(), alert) {
            (_, Some(alert)) => (ConnectStage::Tls, alert),
            (io::ErrorKind::PermissionDenied, _) if is_guard => (ConnectStage::Authentication, error.to_string()),
            (io::ErrorKind::InvalidData | io::ErrorKind::Other, _) if is_guard => {
                (ConnectStage::Tls, error.to_string())
            }
            _ => {
                let address = self.node.address_of(self.destination).map(|(host, port)| format!("{host}:{port}: "));
                (ConnectStage::Network, address.unwrap_or_default() + &in_words(error))
            }
        };
        let cause = match HandshakeFailure::of(error) {
            Some(HandshakeFailure::HostnameMismatch) => Some(ConnectCause::HostnameMismatch),
            _ => error.get_ref().and_then(|inner| inner.downcast_ref::<SaslFailure>()?.connect_cause()),
        };
        Attempt { stage, cause, reason, is_closed, has_ended_handshake: is_guard && is_closed && !self.has_left() }
    }

    /// Connects, asks which versions the other node supports, and logs in.
    async fn open(&self, limit: Duration) -> Result<Connected, Unconnected> {
        let Some((host, port)) = self.node.address_of(self.destination) else {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the node's address is unknown").into());
        };
        let lists_seen = self.certificates.crl_version();
        let connector = self.certificates.to(self.destination, &self.node.config);
        let connector = connector.map_err(|reason| Unconnected(NoResponse::NotLoggedIn, io::Error::other(reason)))?;
        let connected = timeout(limit.max(HANDSHAKES), async {
            let addresses = self.resolver.addresses(&host, port).await;
            let addresses = addresses.map_err(|error| Unconnected(NoResponse::Unresolved, error))?;
            let stream = timeout(limit, TcpStream::connect(&*addresses)).await.map_err(io::Error::from)??;
            stream.set_nodelay(true)?;
            if self.pool.is_some() {
                super::socket_buffers::REPLICA.apply(&self.node.config, &stream)?;
            }
            let noted = Noted::new(&self.node, stream.local_addr()?);
            let stream = Transport::new(stream, self.pool.as_ref())?;
            let stream = Stream::begin(stream, connector.as_ref(), &host).await;
            let mut stream = stream.map_err(|error| Unconnected(NoResponse::NotLoggedIn, error))?;
            let versions = ask_versions(&mut stream, &self.node).await?;
            if !matches!(self.destination, Destination::Broker { .. }) && !versions.are_of_controller() {
                let error = io::Error::new(io::ErrorKind::Unsupported, "the address is not a controller listener");
                return Err(Unconnected(NoResponse::NoController, error));
            }
            let renew_at = self.log_in(&mut stream, &host, &versions).await?;
            Ok(Connected { stream, versions, renew_at, lists_seen, _noted: noted })
        });
        connected.await.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
    }

    /// Logs in, if the other node wants that. Returns when to do it again.
    async fn log_in(
        &self,
        stream: &mut Stream,
        host: &str,
        versions: &NodeApiVersions,
    ) -> Result<Option<Monotonic>, Unconnected> {
        let logins = &self.node.clients.logins;
        let credentials = logins.credentials(self.destination).map_err(|error| refused(error.to_string().into()))?;
        let Some(credentials) = credentials else {
            return Ok(None);
        };
        authenticate(stream, &credentials, logins.nonce(), host, versions, self.clock).await
    }

    /// Uses a connection until it ends.
    async fn serve(&self, connected: Connected, first: OutgoingRequest, quiet_until: &mut Monotonic) {
        let mut under_way = VecDeque::new();
        let end = self.exchange(connected, first, &mut under_way).await;
        let is_expected = matches!(&end, Err(End::Broken(error)) if is_closed(error)) && self.has_left();
        let (reason, unanswered) = match end {
            Err(End::TimedOut) => ("the request timed out".to_owned(), NoResponse::TimedOut),
            Err(End::Broken(error)) => (in_words(&error), NoResponse::Disconnected),
            Err(End::Used) => return,
            Ok(never) => match never {},
        };
        let now = self.clock.now().mono;
        if now >= *quiet_until && !is_expected {
            *quiet_until = now.plus_ms(TOLD_EVERY_MS);
            tracing::info!(to = %self.destination, reason, "a connection to another node was closed");
        } else {
            tracing::debug!(to = %self.destination, reason, "a connection to another node was closed");
        }
        for (correlation_id, ..) in under_way {
            self.node.outbox.complete(correlation_id, Err(unanswered));
        }
    }

    /// Whether the metadata say that the other node stops or is down. Then the controller has logged that already.
    fn has_left(&self) -> bool {
        let Some(id) = failures::id_of(self.destination) else { return false };
        self.node.image().cluster.broker(id).is_some_and(|broker| !broker.is_active())
    }

    /// Sends requests and reads the responses, which arrive in the same order.
    async fn exchange(
        &self,
        connected: Connected,
        first: OutgoingRequest,
        under_way: &mut VecDeque<UnderWay>,
    ) -> Result<Infallible, End> {
        let (chain, mut seen) = (connected.stream.certificates().to_vec(), connected.lists_seen);
        let mut check_certificate =
            || match self.certificates.has_revoked_node(self.destination, &self.node.config, &chain, &mut seen) {
                true => Err(io::Error::other("the peer's certificate is revoked")),
                false => Ok(()),
            };
        let mut stream = connected.stream;
        let mut received = Vec::new();
        let mut to_send = Some(first);
        loop {
            if let Some(outgoing) = to_send.take() {
                match outgoing.frame(&connected.versions) {
                    Ok((frame, version)) => {
                        if let Some(metrics) = self.to_controllers() {
                            metrics.requests.add(1);
                            metrics.bytes_out.add(frame.len() as u64);
                        }
                        under_way.push_back((outgoing.correlation_id, version, outgoing.deadline));
                        check_certificate()?;
                        let left = outgoing.deadline.since(self.clock.now().mono);
                        let send = async {
                            stream.write_all(&frame).await?;
                            // TLS may keep the end of what it has encrypted.
                            stream.flush().await
                        };
                        timeout(left, send).await.map_err(|_| End::TimedOut)??;
                    }
                    Err(unsupported) => self.node.outbox.complete(outgoing.correlation_id, Err(unsupported)),
                }
            }
            // The next request about the voters may be for another address, so it must not share this connection.
            let is_ending = matches!(self.destination, Destination::Voters(_))
                || connected.renew_at.is_some_and(|at| at <= self.clock.now().mono);
            if is_ending && under_way.is_empty() {
                return Err(End::Used);
            }
            let renewal = connected.renew_at.filter(|_| !is_ending).map(|at| at.since(self.clock.now().mono));
            let oldest = under_way.front().map(|(.., deadline)| deadline.since(self.clock.now().mono));
            tokio::select! {
                outgoing = self.next(), if under_way.len() < UNDER_WAY_MAX && !is_ending => to_send = Some(outgoing),
                read = receive(&mut stream, &mut received) => {
                    if read? == 0 {
                        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                    }
                    check_certificate()?;
                    self.take_responses(&mut received, under_way)?;
                }
                () = async { match renewal { Some(left) => sleep(left).await, None => pending().await } } => {}
                () = async { match oldest { Some(left) => sleep(left).await, None => pending().await } } => {
                    return Err(End::TimedOut);
                }
            }
        }
    }

    /// The counters for what goes to controllers; `None` if this does not.
    fn to_controllers(&self) -> Option<&Channel> {
        (!matches!(self.destination, Destination::Broker { .. })).then_some(&self.node.metrics.to_controllers)
    }

    /// Hands complete responses to the outbox.
    fn take_responses(&self, received: &mut Vec<u8>, under_way: &mut VecDeque<UnderWay>) -> io::Result<()> {
        while let Some(frame) = take_frame(received, RESPONSE_BYTES_MAX)? {
            let received_id = frame[api::FRAME_SIZE_LEN..].first_chunk().map(|id| i32::from_be_bytes(*id));
            match under_way.front() {
                Some(&(correlation_id, version, _)) if received_id == Some(correlation_id) => {
                    if let Some(metrics) = self.to_controllers() {
                        metrics.responses.add(1);
                        metrics.bytes_in.add(frame.len() as u64);
                    }
                    self.deliver(correlation_id, RawResponse::new(frame, api::FRAME_SIZE_LEN, version));
                    under_way.pop_front();
                }
                _ => return Err(io::Error::new(io::ErrorKind::InvalidData, "the response does not match the request")),
            }
        }
        Ok(())
    }

    fn deliver(&self, correlation_id: i32, response: RawResponse) {
        let complete = || self.node.outbox.complete(correlation_id, Ok(response));
        let Some(pool) = &self.pool else { return complete() };
        self.node.replicas.fetchers.deliver(complete);
        // A task of its own: if a disk hangs, this connection has to serve the other partitions.
        let (node, clock, own) = (Arc::clone(&self.node), self.clock, Arc::clone(pool));
        let write = async move {
            // The last idle thread has to watch the other connections.
            if own.wake_idle_thread() {
                let epoch = node.controller_clients.lifecycle.epoch();
                replica_manager::fetcher_step_once(&node.replicas, &node.outbox, epoch, clock.now());
            } else {
                node.replicas.fetchers.notify.notify_one();
            }
        };
        pool.spawn(write).detach();
    }
}

/// The next request to `destination` whose deadline has not passed.
async fn next_request(node: &Node, destination: Destination, clock: Clock) -> OutgoingRequest {
    loop {
        let outgoing = poll_fn(|cx| node.outbox.poll_take(destination, cx.waker())).await;
        if outgoing.deadline > clock.mono() {
            return outgoing;
        }
        node.outbox.complete(outgoing.correlation_id, Err(NoResponse::TimedOut));
    }
}

fn refused(error: Box<dyn std::error::Error + Send + Sync>) -> Unconnected {
    Unconnected(NoResponse::NotLoggedIn, io::Error::new(io::ErrorKind::PermissionDenied, error))
}

/// Runs a SASL exchange while no request is in flight. Returns when to renew the session, if it expires.
async fn authenticate(
    stream: &mut Stream,
    credentials: &Credentials,
    nonce: String,
    host: &str,
    versions: &NodeApiVersions,
    clock: Clock,
) -> Result<Option<Monotonic>, Unconnected> {
    let version = Api::of(ApiKey::SASL_AUTHENTICATE).and_then(|api| versions.common(api)).unwrap_or(0);
    let (mut login, frame) = Login::begin(credentials, nonce, version);
    let (session, mut next) = (identity::Session::new(credentials, host), Ok(Next::Send(frame)));
    let mechanism = credentials.mechanism;
    loop {
        next = match next.map_err(|error| refused(Box::new(SaslFailure { mechanism, error })))? {
            Next::Send(frame) => {
                stream.write_all(&frame).await?;
                login.receive(&read_frame(stream).await?[api::FRAME_SIZE_LEN..])
            }
            Next::Ask(question) => login.resume(session.answer(question).await),
            Next::Done { lifetime_ms } => {
                return Ok(lifetime_ms.map(|ms| clock.mono().plus_ms(ms.saturating_mul(RENEWED_PERCENT) / 100)));
            }
        }
    }
}

/// Whether the other end has closed the connection.
fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}

/// For a connection that just ends, the library for TLS gives advice to programmers.
fn in_words(error: &io::Error) -> String {
    if is_closed(error) { "the other node closed the connection".to_owned() } else { error.to_string() }
}

async fn ask_versions(stream: &mut Stream, node: &Node) -> io::Result<NodeApiVersions> {
    let unreadable =
        || io::Error::new(io::ErrorKind::InvalidData, "the other node did not report its supported API versions");
    let request = ApiVersionsRequest {
        client_software_name: "milena".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        node_claim: node.identity().to_claim(),
        ..ApiVersionsRequest::default()
    };
    let frame = api::request_frame(&request, API_VERSIONS_VERSION, 0, None).map_err(|_| unreadable())?;
    stream.write_all(&frame).await?;
    let frame = read_frame(stream).await?;
    let decoded = api::decode_response::<ApiVersionsRequest<'_>>(&frame[api::FRAME_SIZE_LEN..], API_VERSIONS_VERSION);
    let (_, response) = decoded.map_err(|_| unreadable())?;
    Ok(NodeApiVersions::listed(
        response.api_keys.iter().map(|api| (ApiKey(api.api_key), api.min_version, api.max_version)),
    ))
}

/// Reads one frame of a handshake, size included, when nothing else is in flight.
async fn read_frame(stream: &mut Stream) -> io::Result<Vec<u8>> {
    let mut received = Vec::new();
    loop {
        if let Some(frame) = take_frame(&mut received, HANDSHAKE_BYTES_MAX)? {
            return Ok(frame);
        }
        if receive(stream, &mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Takes the next complete frame, size included, from the received bytes. If it is incomplete, reserves memory for the
/// rest.
fn take_frame(received: &mut Vec<u8>, size_max: usize) -> io::Result<Option<Vec<u8>>> {
    let size = match api::next_frame(received, size_max) {
        NextFrame::Whole(frame) => api::FRAME_SIZE_LEN + frame.len(),
        NextFrame::Incomplete { needed } => {
            // Reserve as much again as has arrived, so that an announced size alone costs no memory, and in the end
            // exactly the missing part.
            received.reserve_exact((needed - received.len()).min(received.len().max(FIRST_READ)));
            return Ok(None);
        }
        NextFrame::Refused { size } => {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("invalid response size of {size} bytes")));
        }
    };
    // A follower's next response often has a similar size, and then fits into one read. After a large response, fresh
    // memory would cost more than extra reads save: the allocator can reuse this one's memory by then.
    let ahead = if size <= SMALL_RESPONSE_MAX { 2 * size } else { 0 };
    let mut next = Vec::with_capacity(ahead.max(received.len() - size));
    next.extend_from_slice(&received[size..]);
    received.truncate(size);
    Ok(Some(std::mem::replace(received, next)))
}
