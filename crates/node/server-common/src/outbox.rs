//! Requests from this node to other nodes, and their responses, as plain values. This module opens no sockets:
//! `server::net::peers` carries the requests over connections, the workers of the node handle those that it sends to
//! itself, and the simulator delivers them in memory.
//!
//! ```text
//! ask ──▶ OutgoingRequest ──▶ take … the other node … ──▶ complete ──▶ PendingResponse::poll
//! ```
//!
//! The caller keeps the [`PendingResponse`] and polls it; a response wakes the caller, but never calls back into it.
//! The carrier that takes a request has to complete it, if only with a [`NoResponse`]. A request is encoded when it is
//! sent, in the latest version that both nodes know.
//!
//! Source: Kafka `NodeToControllerChannelManager`, `InterBrokerSendThread`, `KafkaNetworkChannel`.

use std::{
    collections::VecDeque,
    fmt,
    net::SocketAddr,
    ops::RangeInclusive,
    sync::{Arc, LazyLock, Weak},
    task::{Poll, Waker},
};

use metadata::mirror::MirrorConfig;
use parking_lot::Mutex;
use protocol::{
    Decode, Encode, EncodeError,
    api::{self, APIS, Api, ApiKey, Request},
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Monotonic},
};

use crate::response::{PendingResult, Promise, promise};

mod loopback;
mod silence;
mod source;

pub use loopback::LoopbackRequest;
pub use source::{SourceConnection, SourceEndpoint, SourceId};

/// How many requests may wait for one destination. Each part of a broker has one in flight, so it never gets near this
/// limit.
const WAITING_MAX: usize = 1000;

impl Destination {
    /// Whether this carries a broker's requests to the controller on node `id`.
    pub(crate) fn is_controller(self, id: BrokerId) -> bool {
        self == Self::Controller(id) || self == Self::Heartbeat(id)
    }

    /// All connections to one broker, in ascending order.
    fn all_to(id: BrokerId) -> RangeInclusive<Self> {
        Self::Broker { id, purpose: Purpose::Fetch(0) }..=Self::Broker { id, purpose: Purpose::Liveness }
    }
}

/// A connection to another node. Requests to one destination arrive in order, and so do their responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// The controller listener of a node, for the metadata log itself. A fetch that waits here delays nothing else.
    Quorum(BrokerId),
    /// The controller listener of a node, for requests of brokers to the active controller.
    Controller(BrokerId),
    /// The controller listener of a node, for broker heartbeats, which must not queue behind slow requests.
    Heartbeat(BrokerId),
    /// The controller listener of a node, for changes of the voters. They may take long, and the node may not be known
    /// to the quorum yet. Each request gets a new connection, since the next one may be for another address.
    Voters(BrokerId),
    /// One of `controller.quorum.bootstrap.servers`, by its position in the list.
    Bootstrap(usize),
    /// The listener of a broker for other brokers (`inter.broker.listener.name`).
    Broker { id: BrokerId, purpose: Purpose },
    /// A broker of another cluster, from which a mirror copies. See [`Outbox::source`].
    Source(SourceId),
}

/// Why a broker connects to another one. Each purpose has a connection of its own, so that its requests do not wait for
/// those of others. Where several have something to send, the first in this list goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// A follower fetches, on several connections.
    Fetch(usize),
    /// Markers end transactions.
    Markers,
    /// The leader of a share partition reads and stores its state.
    ShareState,
    /// The leader of a share partition writes to a dead-letter topic.
    DeadLetters,
    /// A group coordinator asks how far share groups have read.
    ShareOffsets,
    /// The search for transactions that no coordinator will end.
    HangingTransactions,
    /// A leader asks whether a transaction is open, on several connections.
    Verification(usize),
    /// The metadata of the remote store. A fetch that waits must not hold up records.
    RemoteLogMetadata { writes: bool },
    /// A broker asks when the certificates of another one end.
    Certificates,
    /// The controller compares the logs of a partition without a leader, or a follower without space asks where its
    /// leader's log begins.
    LogEnds,
    /// A replica fetches records that it has lost.
    Repair,
    /// A broker polls the leaders of mirror partitions for their status.
    Mirrors,
    /// A broker checks whether another one is reachable, because its requests get no response.
    Probe,
    /// The controller asks whether a process is alive. The last purpose: [`Destination::all_to`] ends with it.
    Liveness,
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quorum(id) | Self::Controller(id) | Self::Heartbeat(id) | Self::Voters(id) => {
                write!(f, "controller {id}")
            }
            Self::Bootstrap(at) => write!(f, "bootstrap server {}", at + 1),
            Self::Broker { id, .. } => write!(f, "broker {id}"),
            Self::Source(_) => f.write_str("a source broker"),
        }
    }
}

/// The versions of each API that another node serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeApiVersions(SortedMap<ApiKey, (i16, i16)>);

impl NodeApiVersions {
    /// The versions that this node serves, for a peer that runs the same program.
    #[must_use]
    pub fn own() -> &'static Self {
        static OWN: LazyLock<NodeApiVersions> =
            LazyLock::new(|| NodeApiVersions::listed(APIS.iter().map(|api| (api.key, api.min, api.max))));
        &OWN
    }

    /// The versions that a node lists: API, lowest and highest version.
    pub fn listed(apis: impl IntoIterator<Item = (ApiKey, i16, i16)>) -> Self {
        Self(apis.into_iter().map(|(key, min, max)| (key, (min, max))).collect())
    }

    /// Whether a controller listener has listed them: only those serve Vote.
    #[must_use]
    pub fn are_of_controller(&self) -> bool {
        self.0.contains_key(&ApiKey::VOTE)
    }

    /// The latest version that both nodes know, if there is one.
    #[must_use]
    pub fn common(&self, api: &Api) -> Option<i16> {
        self.common_up_to(api, api.max)
    }

    fn common_up_to(&self, api: &Api, limit: i16) -> Option<i16> {
        let &(min, max) = self.0.get(&api.key)?;
        let latest = max.min(api.max).min(limit);
        (latest >= min.max(api.min)).then_some(latest)
    }
}

/// Encodes a request in a version, with its correlation id.
type Encoder = Box<dyn Fn(i16, i32, Option<&str>) -> Result<Vec<u8>, EncodeError> + Send>;

/// A request that is on its way to another node.
pub struct OutgoingRequest {
    /// The response carries the same id.
    pub correlation_id: i32,
    pub api: &'static Api,
    /// The caller stops waiting for the response at this time.
    pub deadline: Monotonic,
    max_version: i16,
    encode: Encoder,
}

impl fmt::Debug for OutgoingRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OutgoingRequest({} {})", self.api.name, self.correlation_id)
    }
}

impl OutgoingRequest {
    /// Encodes the request for a node that serves `versions`. Returns the whole frame, and the version it is encoded
    /// in.
    ///
    /// # Errors
    /// [`NoResponse::Unsupported`]: the node does not know the API, or its latest version cannot express the request.
    pub fn frame(&self, versions: &NodeApiVersions) -> Result<(Vec<u8>, i16), NoResponse> {
        self.frame_as(None, versions)
    }

    /// The same with a client ID.
    ///
    /// # Errors
    /// As for [`Self::frame`].
    pub fn frame_as(&self, client_id: Option<&str>, versions: &NodeApiVersions) -> Result<(Vec<u8>, i16), NoResponse> {
        let version = versions.common_up_to(self.api, self.max_version).ok_or(NoResponse::Unsupported)?;
        let frame = (self.encode)(version, self.correlation_id, client_id).map_err(|_| NoResponse::Unsupported)?;
        Ok((frame, version))
    }
}

/// Why a request gets no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoResponse {
    /// The deadline has passed.
    #[error("the request timed out")]
    TimedOut,
    /// The host name has no address.
    #[error("the host name cannot be resolved")]
    Unresolved,
    /// The host is up, but no process listens on the port.
    #[error("the connection was refused")]
    Refused,
    /// The other node cannot be reached, or the connection was closed.
    #[error("the connection was closed without a response")]
    Disconnected,
    /// Too many requests wait for that destination already.
    #[error("too many requests are waiting to be sent")]
    Full,
    /// The other node refuses this one, or this one has no certificate, token or ticket for it.
    #[error("authentication with the other node failed")]
    NotLoggedIn,
    /// The request is for a controller, but something else listens there.
    #[error("the address is not a controller listener")]
    NoController,
    /// The other node does not know the request.
    #[error("the other node does not support the request")]
    Unsupported,
    /// The response cannot be decoded.
    #[error("the response cannot be decoded")]
    Unreadable,
}

/// An encoded response.
#[derive(Debug)]
pub struct RawResponse {
    bytes: Vec<u8>,
    start: usize,
    version: i16,
}

impl RawResponse {
    /// The response to a request that was sent in `version`. Its frame, without the size, begins at `start` of `bytes`.
    #[must_use]
    pub fn new(bytes: Vec<u8>, start: usize, version: i16) -> Self {
        Self { bytes, start, version }
    }

    /// Decodes the response. `R` is the type of the request that was sent.
    ///
    /// # Errors
    /// [`NoResponse::Unreadable`].
    pub fn read<'a, R>(&'a self) -> Result<R::Response, NoResponse>
    where
        R: Request<'a>,
        R::Response: Decode<'a>,
    {
        let decoded = api::decode_response::<R>(&self.bytes[self.start..], self.version);
        decoded.map(|(_, response)| response).map_err(|_| NoResponse::Unreadable)
    }

    /// The version of the request and of this response.
    #[must_use]
    pub fn version(&self) -> i16 {
        self.version
    }
}

/// The caller's handle to a request: it waits for the response.
pub struct PendingResponse {
    pending: PendingResult<Result<RawResponse, NoResponse>>,
    destination: Destination,
    deadline: Monotonic,
}

impl fmt::Debug for PendingResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingResponse").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}

impl PendingResponse {
    /// Returns the response, or the reason why there will be none. Until then a response wakes `waker`. The
    /// [`deadline`](Self::deadline) does not: the caller has to poll again at that time.
    pub fn poll(&mut self, now: Monotonic, waker: &Waker) -> Poll<Result<RawResponse, NoResponse>> {
        match self.pending.poll(waker) {
            Poll::Ready(response) => Poll::Ready(response.unwrap_or(Err(NoResponse::Disconnected))),
            Poll::Pending if self.deadline <= now => Poll::Ready(Err(NoResponse::TimedOut)),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Wakes `waker` when the response arrives, as [`poll`](Self::poll) does.
    pub fn register_waker(&self, waker: &Waker) {
        self.pending.register_waker(waker);
    }

    #[must_use]
    pub fn destination(&self) -> Destination {
        self.destination
    }

    /// From this time on, [`poll`](Self::poll) no longer waits.
    #[must_use]
    pub fn deadline(&self) -> Monotonic {
        self.deadline
    }
}

/// The requests that wait for one destination.
#[derive(Default)]
struct SendQueue {
    outgoing: VecDeque<OutgoingRequest>,
    /// Wakes the carrier of this destination, which takes requests by [`Outbox::poll_take`]. While it is set, the other
    /// methods take none of them.
    sender: Option<Waker>,
}

#[derive(Default)]
struct State {
    own_id: BrokerId,
    /// Wakes the worker that handles requests of this broker to itself.
    own_carrier: Option<Waker>,
    last_id: i32,
    posts: SortedMap<Destination, SendQueue>,
    /// Wakes the task that starts a carrier for each destination.
    dispatcher: Option<Waker>,
    waiting: SortedMap<i32, (Destination, Promise<Result<RawResponse, NoResponse>>)>,
    /// The brokers for which a request has ended since [`Outbox::take_silent_brokers`], and whether any got a response.
    responded: SortedMap<BrokerId, bool>,
    /// The local addresses of this node's own connections to other nodes.
    connected_from: SortedSet<SocketAddr>,
    last_source: u64,
    sources: SortedMap<SourceId, Weak<SourceEndpoint>>,
}

/// The requests of one node to others. See the [module](self).
#[derive(Default)]
pub struct Outbox(Mutex<State>);

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outbox").field("waiting", &self.0.lock().waiting.len()).finish_non_exhaustive()
    }
}

impl Outbox {
    /// The outbox of the node `id`.
    #[must_use]
    pub fn of(id: BrokerId) -> Self {
        Self(Mutex::new(State { own_id: id, ..State::default() }))
    }

    /// Sends a request to another node, or to this one.
    pub fn send<R>(&self, destination: Destination, request: R, deadline: Monotonic) -> PendingResponse
    where
        R: Request<'static> + Encode + Send + 'static,
    {
        self.send_with_max_version(destination, request, i16::MAX, deadline)
    }

    /// The same for a request whose later versions have another structure.
    pub fn send_with_max_version<R>(
        &self,
        destination: Destination,
        request: R,
        max_version: i16,
        deadline: Monotonic,
    ) -> PendingResponse
    where
        R: Request<'static> + Encode + Send + 'static,
    {
        let api = Api::of(ApiKey(R::KEY)).expect("every request has an API");
        let (promise, pending) = promise();
        let asked = PendingResponse { pending, destination, deadline };
        let state = &mut *self.0.lock();
        let post = state.posts.entry(destination).or_default();
        if post.outgoing.len() >= WAITING_MAX {
            promise.complete(Err(NoResponse::Full));
            return asked;
        }
        state.last_id = state.last_id.checked_add(1).unwrap_or(0);
        let correlation_id = state.last_id;
        let encode: Encoder = Box::new(move |version, id, client_id| {
            api::request_frame(&request, version, id, client_id.map(Into::into))
        });
        post.outgoing.push_back(OutgoingRequest { correlation_id, api, deadline, max_version, encode });
        state.waiting.insert(correlation_id, (destination, promise));
        let is_own = Destination::all_to(state.own_id).contains(&destination);
        let dispatcher = if is_own { &state.own_carrier } else { &state.dispatcher };
        if let Some(waker) = post.sender.as_ref().or(dispatcher.as_ref()) {
            waker.wake_by_ref();
        }
        asked
    }

    /// The next request that this node sends to itself as one broker to another. If there is none, the next one wakes
    /// `sender`.
    #[must_use = "somebody waits for an answer"]
    pub fn take_own(&self, sender: &Waker) -> Option<OutgoingRequest> {
        let state = &mut *self.0.lock();
        let mut posts =
            state.posts.range_mut(Destination::all_to(state.own_id)).filter(|(_, post)| post.sender.is_none());
        let outgoing = posts.find_map(|(_, post)| post.outgoing.pop_front());
        if outgoing.is_none() && !state.own_carrier.as_ref().is_some_and(|known| known.will_wake(sender)) {
            state.own_carrier = Some(sender.clone());
        }
        outgoing
    }

    /// The next request to one destination, for a driver that is called whenever there may be one.
    #[must_use = "somebody waits for an answer"]
    pub fn take(&self, destination: Destination) -> Option<OutgoingRequest> {
        let mut state = self.0.lock();
        state.posts.get_mut(&destination).filter(|post| post.sender.is_none())?.outgoing.pop_front()
    }

    /// The next request to any destination but this node's own controller, for a driver that carries them all.
    #[must_use = "somebody waits for an answer"]
    pub fn take_any(&self) -> Option<(Destination, OutgoingRequest)> {
        let mut state = self.0.lock();
        let own = state.own_id;
        let posts = state.posts.iter_mut().filter(|(to, post)| post.sender.is_none() && !to.is_controller(own));
        posts.into_iter().find_map(|(&destination, post)| Some((destination, post.outgoing.pop_front()?)))
    }

    /// The next request to one destination, for a carrier that waits for requests. From now on [`take`](Self::take)
    /// returns none of them.
    pub fn poll_take(&self, destination: Destination, sender: &Waker) -> Poll<OutgoingRequest> {
        let mut state = self.0.lock();
        let post = state.posts.entry(destination).or_default();
        post.sender = Some(sender.clone());
        post.outgoing.pop_front().map_or(Poll::Pending, Poll::Ready)
    }

    /// A destination at another node that has requests waiting, but no carrier. The caller becomes its carrier.
    pub fn poll_new_destination(&self, dispatcher: &Waker) -> Poll<Destination> {
        let state = &mut *self.0.lock();
        state.dispatcher = Some(dispatcher.clone());
        let own = state.own_id;
        let is_own = |destination: Destination| {
            destination.is_controller(own) || Destination::all_to(own).contains(&destination)
        };
        let is_waiting = |destination: Destination, post: &SendQueue| {
            !is_own(destination) && post.sender.is_none() && !post.outgoing.is_empty()
        };
        let Some((&destination, post)) =
            state.posts.iter_mut().find(|(destination, post)| is_waiting(**destination, post))
        else {
            return Poll::Pending;
        };
        post.sender = Some(Waker::noop().clone());
        Poll::Ready(destination)
    }

    /// Whether a destination has a carrier.
    #[must_use]
    pub fn has_sender(&self, destination: Destination) -> bool {
        self.0.lock().posts.get(&destination).is_some_and(|post| post.sender.is_some())
    }

    /// Gives up a destination: [`take`](Self::take) returns its requests again.
    pub fn release(&self, destination: Destination) {
        self.0.lock().posts.entry(destination).or_default().sender = None;
    }

    /// Hands the response to the caller, or the reason why there is none.
    pub fn complete(&self, correlation_id: i32, response: Result<RawResponse, NoResponse>) {
        let mut state = self.0.lock();
        let Some((destination, promise)) = state.waiting.remove(&correlation_id) else { return };
        if let Destination::Broker { id, .. } = destination {
            *state.responded.entry(id).or_default() |= response.is_ok();
        }
        drop(state);
        promise.complete(response);
    }

    /// A new connection to a broker of `mirror`'s source. The driver opens it for the first request.
    #[must_use]
    pub fn connect_to_source(&self, mirror: &MirrorConfig, host: String, port: u16) -> SourceConnection {
        let state = &mut *self.0.lock();
        state.last_source += 1;
        let id = SourceId(state.last_source);
        let connection = SourceConnection::new(id, mirror.name.clone(), host, port, mirror.security.clone());
        state.sources.insert(id, connection.downgrade());
        connection
    }

    /// Where a [`Destination::Source`] leads; `None` if the broker has dropped the connection.
    #[must_use]
    pub fn source(&self, id: SourceId) -> Option<Arc<SourceEndpoint>> {
        self.0.lock().sources.get(&id)?.upgrade()
    }

    /// Fails the queued requests of a source connection that has ended, and frees its queue. The driver calls this for
    /// every such connection that it has carried, and again if another request appears.
    pub fn close_source(&self, id: SourceId) {
        let queue = {
            let mut state = self.0.lock();
            state.sources.remove(&id);
            state.posts.remove(&Destination::Source(id))
        };
        for request in queue.into_iter().flat_map(|queue| queue.outgoing) {
            self.complete(request.correlation_id, Err(NoResponse::Disconnected));
        }
    }

    /// Notes that this node has opened or closed a connection from the local address `from`.
    pub fn note_connection(&self, from: SocketAddr, is_open: bool) {
        let connections = &mut self.0.lock().connected_from;
        _ = if is_open { connections.insert(from) } else { connections.remove(&from) };
    }

    /// Whether a connection from this address comes from this node itself.
    #[must_use]
    pub fn is_own_connection(&self, from: &SocketAddr) -> bool {
        self.0.lock().connected_from.contains(from)
    }
}

#[cfg(test)]
mod tests {
    use protocol::{
        ErrorCode,
        messages::allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse},
        types::ProducerId,
    };

    use super::*;

    const OTHER: Destination = Destination::Controller(BrokerId(2));

    fn at(ms: u64) -> Monotonic {
        Monotonic::default().plus_ms(ms)
    }

    fn ask(outbox: &Outbox) -> PendingResponse {
        outbox.send(OTHER, AllocateProducerIdsRequest::default(), at(10))
    }

    fn poll(asked: &mut PendingResponse, ms: u64) -> Poll<Result<RawResponse, NoResponse>> {
        asked.poll(at(ms), Waker::noop())
    }

    #[test]
    fn an_answer_finds_who_asked_whatever_the_order() {
        let outbox = Outbox::default();
        let mut asked = [ask(&outbox), ask(&outbox)];
        let outgoing = [(); 2].map(|()| outbox.take(OTHER).expect("a request"));
        assert!(outbox.take(OTHER).is_none() && outbox.take(Destination::Controller(BrokerId(3))).is_none());
        for (outgoing, start) in outgoing.iter().zip([7, 8]).rev() {
            let response = AllocateProducerIdsResponse { producer_id_start: ProducerId(start), ..Default::default() };
            let mut writer = protocol::Writer::new();
            let (_, version) = outgoing.frame(NodeApiVersions::own()).expect("it can be asked");
            api::write_response(&mut writer, outgoing.api, version, outgoing.correlation_id, &response)
                .expect("it fits");
            outbox.complete(
                outgoing.correlation_id,
                Ok(RawResponse::new(writer.into_bytes(), api::FRAME_SIZE_LEN, version)),
            );
        }
        for (asked, start) in asked.iter_mut().zip([7, 8]) {
            let Poll::Ready(Ok(raw)) = poll(asked, 0) else { panic!("there is an answer") };
            let response = raw.read::<AllocateProducerIdsRequest>().expect("it can be read");
            assert_eq!((response.error_code, response.producer_id_start), (ErrorCode::NONE, ProducerId(start)));
        }
    }

    #[test]
    fn who_asks_does_not_wait_beyond_the_deadline_nor_behind_a_thousand_others() {
        let outbox = Outbox::default();
        let mut first = ask(&outbox);
        assert!(poll(&mut first, 9).is_pending());
        assert!(matches!(poll(&mut first, 10), Poll::Ready(Err(NoResponse::TimedOut))));
        let mut others = (0..WAITING_MAX).map(|_| ask(&outbox)).collect::<Vec<_>>();
        assert!(poll(&mut others[WAITING_MAX - 2], 0).is_pending());
        assert!(matches!(poll(&mut others[WAITING_MAX - 1], 0), Poll::Ready(Err(NoResponse::Full))));
    }

    #[test]
    fn a_request_is_written_in_the_latest_version_that_both_know() {
        let outbox = Outbox::default();
        let vote = || protocol::messages::vote::VoteRequest::default();
        let _asked = [outbox.send(OTHER, vote(), at(1)), outbox.send(OTHER, vote(), at(1))];
        let versions = |min, max| NodeApiVersions::listed([(ApiKey::VOTE, min, max)]);
        let outgoing = outbox.take(OTHER).expect("a request");
        assert_eq!(outgoing.frame(&versions(0, 1)).expect("an older node").1, 1);
        assert_eq!(outgoing.frame(&versions(0, 99)).expect("a later node").1, outgoing.api.max);
        assert_eq!(outgoing.frame(&versions(90, 99)), Err(NoResponse::Unsupported));
        assert_eq!(outgoing.frame(&NodeApiVersions::listed([])), Err(NoResponse::Unsupported));
    }

    #[test]
    fn each_line_with_letters_gets_one_carrier() {
        let outbox = Outbox::of(BrokerId(1));
        let own =
            [Destination::Controller(BrokerId(1)), Destination::Broker { id: BrokerId(1), purpose: Purpose::Fetch(7) }];
        let _own = own.map(|destination| outbox.send(destination, AllocateProducerIdsRequest::default(), at(10)));
        let _asked = ask(&outbox);
        assert_eq!(outbox.poll_new_destination(Waker::noop()), Poll::Ready(OTHER));
        assert!(outbox.poll_new_destination(Waker::noop()).is_pending() && outbox.take(OTHER).is_none());
        outbox.release(OTHER);
        assert_eq!(outbox.poll_new_destination(Waker::noop()), Poll::Ready(OTHER));
        assert!(outbox.take_own(Waker::noop()).is_some() && outbox.take_own(Waker::noop()).is_none());
    }
}
