//! A connection to a broker.
//!
//! Requests are numbered, and sent in the order in which they are submitted, without waiting for responses. A response
//! is matched to its request by the correlation id. Two tasks serve a connection, one per direction, so that dropping
//! the future of a call never leaves an incomplete frame on the socket. Both end when the last [`Connection`] for the
//! socket is dropped.
//!
//! A response may name a wait, during which the broker starts no request of this connection. That time does not count
//! for any timeout. Only a wait for partitions that is longer than the timeout leads to a new connection.
//!
//! A new connection first sends ApiVersions in version 4. A broker that is too old responds in version 0 with
//! UNSUPPORTED_VERSION. Then the request is repeated in version 0, which every broker supports (KIP-35, KIP-511).

use std::{
    io,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use budget::{Account, Exceeded, Lease};
use protocol::{
    Decode, Encode, ErrorCode, Reader,
    api::{self, Api, ApiKey, NextFrame, Request},
    codec::Format,
    messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse},
    sorted::SortedMap,
    types::Str,
};
use security::{
    Credentials, Mechanism, Principal,
    login::{Login, LoginError, Next},
    node_key::NodeIdentity,
    sasl::{Failure, scram::nonce as nonce_of},
};
use tls::{Connector, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf},
    net::TcpStream,
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout, timeout_at},
};

mod error;
mod last_change;
mod versions;

pub use error::{CallError, ConnectError, PeerResponse};
pub use last_change::LastChange;
pub use versions::{Feature, Versions};

/// The largest response in bytes. A Fetch asks for less, so anything larger does not come from a broker.
const ANSWER_SIZE_MAX: usize = 256 * 1024 * 1024;
/// How many requests may wait to be sent. After that, submitting a request waits.
const QUEUE_LEN: usize = 64;
/// How much to read from the socket at once.
const READ_BUFFER_SIZE: usize = 64 * 1024;
/// After which part of its login's lifetime a connection is replaced.
const RENEWED_PERCENT: u64 = 85;
/// How long a broker holds a connection that is above the quota of its address, before it closes it.
const HELD: Range<Duration> = Duration::from_millis(30)..Duration::from_millis(1500);
/// How often to connect again if the peer closes the connection sooner or later than that.
const RETRIES: u32 = 2;
/// The name of the client software in ApiVersions.
const SOFTWARE_NAME: &str = "milena";

/// The settings for connections.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The client id.
    pub client_id: String,
    /// How long connecting may take, including the first response.
    pub connect_timeout: Duration,
    /// How long a response may take, unless the caller sets another limit.
    pub request_timeout: Duration,
    /// How to use TLS, if the listener does.
    pub tls: Option<Connector>,
    /// How to log in, if the listener wants that.
    pub login: Option<Arc<Credentials>>,
    /// Set if this client runs inside a node.
    pub node: Option<NodeIdentity>,
    /// Why the node acts for an HTTP client instead of using that client's own credentials, if an ACL is the reason.
    pub host_restriction: Option<String>,
    /// Where connections note the requests that change the cluster.
    pub last_change: LastChange,
    /// Called with the address of a broker and each wait that it names.
    pub on_wait: fn(&str, Duration),
    /// The sum of these waits for each address, without those for records, and with the time that it held connections.
    pub waited: Arc<Mutex<SortedMap<String, Duration>>>,
}

impl ConnectOptions {
    /// The HTTP client that a node's connections act for.
    #[must_use]
    pub fn on_behalf_of(&self) -> Option<&Principal> {
        self.node.as_ref()?.on_behalf_of.as_ref().map(|(principal, _)| principal)
    }

    /// A copy of [`Self::waited`].
    #[must_use]
    pub fn waits(&self) -> SortedMap<String, Duration> {
        lock(&self.waited).clone()
    }
}

impl Default for ConnectOptions {
    fn default() -> Self {
        Self {
            client_id: SOFTWARE_NAME.to_owned(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            tls: None,
            login: None,
            node: None,
            host_restriction: None,
            last_change: LastChange::default(),
            on_wait: |_, _| {},
            waited: Arc::default(),
        }
    }
}

/// A connection to a broker whose versions are known. Clones share the socket.
#[derive(Clone, Debug)]
pub struct Connection {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    address: String,
    options: ConnectOptions,
    versions: Versions,
    waiting: Arc<Mutex<Waiting>>,
    outgoing: mpsc::Sender<Vec<u8>>,
    reader: tokio::task::AbortHandle,
    /// When to connect again, because the login ends soon.
    renew_at: Option<Instant>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// A response frame and its memory.
type Received = Result<(Vec<u8>, Lease), Exceeded>;

/// The calls that wait for a response.
#[derive(Debug, Default)]
struct Waiting {
    next_id: i32,
    /// Each with the API, the version and the budget account of its request.
    senders: SortedMap<i32, (oneshot::Sender<Received>, ApiKey, i16, Account)>,
    /// When the last wait that the broker has named ends.
    throttled_until: Option<Instant>,
    /// Whether a response is overdue. Brokers respond in order, so later responses would have to wait for it.
    is_blocked: bool,
    closed: Option<CallError>,
}

/// The response to a request.
#[derive(Clone, Debug)]
pub struct Answer {
    api: ApiKey,
    version: i16,
    frame: Vec<u8>,
    _lease: Arc<Lease>,
}

impl Answer {
    /// The version of the request and the response.
    #[must_use]
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Decodes the response to an `R`, which borrows from this.
    ///
    /// # Errors
    /// [`CallError::Decode`].
    ///
    /// # Panics
    /// If the request was not an `R`.
    pub fn read<'a, R>(&'a self) -> Result<R::Response, CallError>
    where
        R: Request<'a>,
        R::Response: Decode<'a>,
    {
        assert_eq!(self.api.0, R::KEY, "an answer is read as the answer to what was asked");
        api::decode_response::<R>(&self.frame, self.version)
            .map(|(_, response)| response)
            .map_err(|error| CallError::Decode { api: self.api, error })
    }
}

/// A request that has been submitted.
#[derive(Debug)]
pub struct Submitted {
    api: ApiKey,
    version: i16,
    connection: Connection,
    receiver: oneshot::Receiver<Received>,
}

impl Submitted {
    /// Waits for the response.
    ///
    /// # Errors
    /// [`CallError::Closed`], [`CallError::TimedOut`].
    pub async fn answer(self, within: Duration) -> Result<Answer, CallError> {
        let Self { api, version, connection, mut receiver } = self;
        let mut answer = timeout(within, &mut receiver).await;
        while answer.is_err() {
            let until = lock(&connection.shared.waiting).throttled_until.and_then(|until| until.checked_add(within));
            let Some(until) = until.filter(|until| *until > Instant::now()) else { break };
            answer = timeout_at(until, &mut receiver).await;
        }
        match answer {
            Ok(Ok(Ok((frame, lease)))) => Ok(Answer { api, version, frame, _lease: lease.into() }),
            Ok(Ok(Err(error))) => Err(CallError::Memory(error)),
            Ok(Err(_)) => Err(connection.closed_error()),
            Err(_) => {
                lock(&connection.shared.waiting).is_blocked = true;
                Err(CallError::TimedOut { address: connection.address().to_owned(), api, after: within })
            }
        }
    }
}

impl Connection {
    /// Connects to `address` (`host:port`), and asks for the supported versions. It tries again while a quota of
    /// connections turns it away.
    ///
    /// # Errors
    /// The address cannot be reached, is not a Kafka broker, or did not respond in time.
    ///
    /// # Panics
    /// Outside a tokio runtime with IO and time.
    pub async fn connect(address: &str, options: &ConnectOptions) -> Result<Self, ConnectError> {
        let (after, mut last, mut at_once) = (options.connect_timeout, None, 0);
        let is_asking = AtomicBool::new(false);
        let attempts = async {
            loop {
                let begin = Instant::now();
                let error = match Self::connect_unbounded(address, options, &is_asking).await {
                    Err(error) if error.is_turned_away() => error,
                    result => return result,
                };
                if HELD.contains(&begin.elapsed()) {
                    *lock(&options.waited).entry(address.to_owned()).or_default() += begin.elapsed();
                } else if at_once == RETRIES {
                    return Err(error);
                } else {
                    at_once += 1;
                    sleep(HELD.start).await;
                }
                last = Some(error);
            }
        };
        let result = timeout(after, attempts).await;
        result.unwrap_or_else(|_| {
            let address = address.to_owned();
            let Some(login) = options.login.as_ref().filter(|_| is_asking.into_inner()) else {
                return Err(last.unwrap_or(ConnectError::TimedOut { address, after }));
            };
            let whom = if login.mechanism == Mechanism::Gssapi { "the KDC" } else { "the identity provider" };
            let error = LoginError::Credential(Failure::Unavailable(format!("{whom} did not respond in time")));
            Err(ConnectError::Login { address, error })
        })
    }

    /// `is_asking` says whether it waits for a token or a ticket.
    async fn connect_unbounded(
        address: &str,
        options: &ConnectOptions,
        is_asking: &AtomicBool,
    ) -> Result<Self, ConnectError> {
        let owned = || address.to_owned();
        let host = match address.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => host,
            _ => return Err(ConnectError::Address { address: owned() }),
        };
        let resolve = |error| ConnectError::Resolve { address: owned(), error: Arc::new(error) };
        let candidates: Vec<_> = tokio::net::lookup_host(address).await.map_err(resolve)?.collect();
        let broken = |error: io::Error| match error.kind() {
            io::ErrorKind::ConnectionRefused => ConnectError::Refused { address: owned() },
            _ => ConnectError::Io { address: owned(), error: Arc::new(error) },
        };
        let stream = TcpStream::connect(&candidates[..]).await.map_err(broken)?;
        stream.set_nodelay(true).map_err(broken)?;
        let begun = Stream::begin(stream, options.tls.as_ref(), host).await;
        let mut stream = begun.map_err(|error| ConnectError::Tls { address: owned(), error: Arc::new(error) })?;
        let versions = negotiate(&mut stream, address, options).await?;
        let renew_at = match &options.login {
            Some(credentials) => log_in(&mut stream, (address, host), credentials, &versions, is_asking).await?,
            None => None,
        };

        let (read_half, write_half) = tokio::io::split(stream);
        let waiting = Arc::new(Mutex::new(Waiting::default()));
        let (outgoing, frames) = mpsc::channel(QUEUE_LEN);
        tokio::spawn(write_frames(write_half, frames, Arc::clone(&waiting), owned()));
        let reader =
            tokio::spawn(read_frames(read_half, Arc::clone(&waiting), owned(), options.clone())).abort_handle();
        let shared =
            Shared { address: owned(), options: options.clone(), versions, waiting, outgoing, reader, renew_at };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// The address of the broker, as `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    /// The versions and features of the broker.
    #[must_use]
    pub fn versions(&self) -> &Versions {
        &self.shared.versions
    }

    /// Whether it can be used for more requests, as far as we know: the socket is open, no response is overdue, and its
    /// login does not end soon.
    #[must_use]
    pub fn is_open(&self) -> bool {
        if self.shared.renew_at.is_some_and(|at| at <= Instant::now()) {
            return false;
        }
        let waiting = lock(&self.shared.waiting);
        waiting.closed.is_none() && !waiting.is_blocked
    }

    /// The newest version of `R` that both sides support.
    ///
    /// # Errors
    /// [`CallError::Unsupported`].
    pub fn version<'r, R: Request<'r>>(&self) -> Result<i16, CallError> {
        self.version_up_to::<R>(i16::MAX)
    }

    /// The newest version of `R`, up to `max`, that both sides support. For requests that are different in later
    /// versions.
    ///
    /// # Errors
    /// [`CallError::Unsupported`].
    pub fn version_up_to<'r, R: Request<'r>>(&self, max: i16) -> Result<i16, CallError> {
        let api = Api::of(ApiKey(R::KEY)).expect("every request has an API");
        let ours = (api.min, api.max.min(max));
        let theirs = self.versions().range(api.key);
        match theirs.map(|(low, high)| (low.max(ours.0), high.min(ours.1))) {
            Some((low, high)) if low <= high => Ok(high),
            _ => Err(CallError::Unsupported { address: self.address().to_owned(), api: api.key, ours, theirs }),
        }
    }

    /// Sends a request in the newest version that both sides support, and waits for the response.
    ///
    /// # Errors
    /// There is no common version or no response, or the version does not support the request.
    pub async fn call<'r, R: Request<'r> + Encode>(&self, request: &R) -> Result<Answer, CallError> {
        self.call_at(request, self.version::<R>()?, self.shared.options.request_timeout).await
    }

    /// Sends a request in this version, with a time limit.
    ///
    /// # Errors
    /// There was no response, or the version does not support the request.
    pub async fn call_at<'r, R: Request<'r> + Encode>(
        &self,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<Answer, CallError> {
        let (submitted, last_change) = (self.submit(request, version).await?, &self.shared.options.last_change);
        last_change.note(ApiKey(R::KEY), false);
        let answer = submitted.answer(within).await?;
        last_change.note(ApiKey(R::KEY), true);
        Ok(answer)
    }

    /// Like [`Self::call`], but a request that only validates does not count as a change.
    pub(crate) async fn change<'r, R: Request<'r> + Encode>(
        &self,
        request: &R,
        validate_only: bool,
    ) -> Result<Answer, CallError> {
        if !validate_only {
            return self.call(request).await;
        }
        self.submit(request, self.version::<R>()?).await?.answer(self.shared.options.request_timeout).await
    }

    /// Submits a request without waiting for the response. Requests are sent in the order of these calls, and the
    /// broker handles them in that order.
    ///
    /// # Errors
    /// The connection is closed, or the version does not support the request.
    pub async fn submit<'r, R: Request<'r> + Encode>(&self, request: &R, version: i16) -> Result<Submitted, CallError> {
        let (sender, receiver) = oneshot::channel();
        self.enqueue(request, version, Some(sender)).await?;
        Ok(Submitted { api: ApiKey(R::KEY), version, connection: self.clone(), receiver })
    }

    /// Submits a request that has no response: Produce with acks=0.
    ///
    /// # Errors
    /// The connection is closed, or the version does not support the request.
    pub async fn submit_unanswered<'r, R: Request<'r> + Encode>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<(), CallError> {
        self.enqueue(request, version, None).await
    }

    async fn enqueue<'r, R: Request<'r> + Encode>(
        &self,
        request: &R,
        version: i16,
        sender: Option<oneshot::Sender<Received>>,
    ) -> Result<(), CallError> {
        let Ok(place) = self.shared.outgoing.reserve().await else { return Err(self.closed_error()) };
        // There is no await after this point, so requests are sent in the order of their ids.
        let mut waiting = lock(&self.shared.waiting);
        if let Some(error) = &waiting.closed {
            return Err(error.clone());
        }
        let id = waiting.next_id;
        let client_id = Str::from(&self.shared.options.client_id);
        let frame = api::request_frame(request, version, id, Some(client_id))
            .map_err(|error| CallError::Encode { api: ApiKey(R::KEY), error })?;
        waiting.next_id = id.wrapping_add(1) & i32::MAX;
        if let Some(sender) = sender {
            // Only a Fetch is both large and safe to repeat if its response is discarded.
            let account = if ApiKey(R::KEY) == ApiKey::FETCH { Account::current() } else { Account::default() };
            waiting.senders.insert(id, (sender, ApiKey(R::KEY), version, account));
        }
        place.send(frame);
        Ok(())
    }

    fn closed_error(&self) -> CallError {
        lock(&self.shared.waiting)
            .closed
            .clone()
            .unwrap_or_else(|| CallError::Closed { address: self.address().to_owned(), reason: None })
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().expect("nothing panics while it holds this lock")
}

async fn write_frames(
    mut socket: WriteHalf<Stream>,
    mut frames: mpsc::Receiver<Vec<u8>>,
    waiting: Arc<Mutex<Waiting>>,
    address: String,
) {
    while let Some(frame) = frames.recv().await {
        // TLS may keep the end of what it has encrypted, until it is flushed.
        let sent = async {
            socket.write_all(&frame).await?;
            socket.flush().await
        };
        if let Err(error) = sent.await {
            return close(&waiting, address, Some(error));
        }
    }
}

async fn read_frames(socket: ReadHalf<Stream>, waiting: Arc<Mutex<Waiting>>, address: String, options: ConnectOptions) {
    let mut socket = BufReader::with_capacity(READ_BUFFER_SIZE, socket);
    loop {
        let (id, received) = match read_response(&mut socket, &waiting).await {
            Ok(Some(response)) => response,
            Ok(None) => return close(&waiting, address, None),
            Err(error) => return close(&waiting, address, Some(error.into())),
        };
        // The caller may have stopped waiting.
        let Some((sender, api, version, _)) = lock(&waiting).senders.remove(&id) else { continue };
        if let Ok((frame, _)) = &received
            && let Some(ms @ 1..) = Api::of(api).and_then(|api| api.throttle_time(frame, version))
        {
            let wait = Duration::from_millis(ms.unsigned_abs().into());
            let is_for_records = [ApiKey::PRODUCE, ApiKey::FETCH].contains(&api);
            if !is_for_records {
                *lock(&options.waited).entry(address.clone()).or_default() += wait;
            }
            match is_for_records || wait <= options.request_timeout {
                true => lock(&waiting).throttled_until = Some(Instant::now() + wait),
                // A debt for partitions can take hours, and must not keep a command beyond its timeout.
                false => lock(&waiting).is_blocked = true,
            }
            (options.on_wait)(&address, wait);
        }
        let _ = sender.send(received);
    }
}

/// Dropping the senders wakes all waiting calls.
fn close(waiting: &Mutex<Waiting>, address: String, reason: Option<io::Error>) {
    let mut waiting = lock(waiting);
    if waiting.closed.is_none() {
        waiting.closed = Some(CallError::Closed { address, reason: reason.map(Arc::new) });
    }
    waiting.senders.clear();
}

/// Why there is no next frame.
#[derive(Debug)]
enum FrameError {
    Io(io::Error),
    /// These four bytes are not a valid size.
    Size([u8; 4]),
}

impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<FrameError> for io::Error {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => error,
            FrameError::Size(bytes) => {
                let size = i32::from_be_bytes(bytes);
                Self::new(io::ErrorKind::InvalidData, format!("invalid response size {size}"))
            }
        }
    }
}

/// Reads the size of the next frame, which has at least a correlation id. `None` at the end of the stream.
async fn read_size(socket: &mut (impl AsyncReadExt + Unpin)) -> Result<Option<usize>, FrameError> {
    let mut size = [0; api::FRAME_SIZE_LEN];
    match socket.read_exact(&mut size).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error.into()),
    }
    match api::next_frame(&size, ANSWER_SIZE_MAX) {
        NextFrame::Incomplete { needed } if needed >= 2 * api::FRAME_SIZE_LEN => Ok(Some(needed - api::FRAME_SIZE_LEN)),
        _ => Err(FrameError::Size(size)),
    }
}

/// Reads the next response and its correlation id. Skips one that does not fit into the budget of its request.
async fn read_response(
    socket: &mut (impl AsyncReadExt + Unpin),
    waiting: &Mutex<Waiting>,
) -> Result<Option<(i32, Received)>, FrameError> {
    let Some(size) = read_size(socket).await? else { return Ok(None) };
    let mut rest = socket.take(size as u64);
    let id = rest.read_i32().await?;
    let account = lock(waiting).senders.get(&id).map(|(.., account)| account.clone()).unwrap_or_default();
    let mut received = account.enter(|| budget::reserve(size)).map(|lease| (Vec::with_capacity(lease.bytes()), lease));
    if let Ok((frame, _)) = &mut received {
        frame.extend(id.to_be_bytes());
        rest.read_to_end(frame).await?;
    } else {
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await?;
    }
    Ok((rest.limit() == 0).then_some((id, received)))
}

/// Reads the next frame without its size. `None` at the end of the stream.
async fn read_frame(socket: &mut (impl AsyncReadExt + Unpin)) -> Result<Option<Vec<u8>>, FrameError> {
    let Some(needed) = read_size(socket).await? else { return Ok(None) };
    // `take` lets the buffer grow with the received bytes, whatever size was announced.
    let mut frame = Vec::new();
    socket.take(needed as u64).read_to_end(&mut frame).await?;
    Ok((frame.len() == needed).then_some(frame))
}

/// Version 5 adds nothing that this client uses. An older node would reject it, and version 0 has no features.
const API_VERSIONS_VERSION: i16 = 4;

/// Asks for the supported versions, on a new socket.
async fn negotiate(stream: &mut Stream, address: &str, options: &ConnectOptions) -> Result<Versions, ConnectError> {
    let request = ApiVersionsRequest {
        client_software_name: SOFTWARE_NAME.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        node_claim: options.node.as_ref().map(NodeIdentity::to_claim).unwrap_or_default(),
        ..ApiVersionsRequest::default()
    };
    let not_kafka = |response| ConnectError::NotKafka { address: address.to_owned(), response };
    for version in [API_VERSIONS_VERSION, 0] {
        let client_id = Some(Str::from(&options.client_id));
        let frame = api::request_frame(&request, version, i32::from(version), client_id)
            .expect("the request fits each of its versions");
        stream.write_all(&frame).await.map_err(|e| broken(address, e))?;
        let frame = match read_frame(stream).await {
            Ok(Some(frame)) => frame,
            Ok(None) => return Err(not_kafka(PeerResponse::Closed)),
            Err(FrameError::Size(bytes)) => return Err(not_kafka(guess(bytes))),
            Err(FrameError::Io(error)) => return Err(broken(address, error)),
        };
        // UNSUPPORTED_VERSION always comes in version 0.
        let code = ErrorCode::decode(&mut Reader::new(&frame[4..]), Format { version: 0, flexible: false });
        if version != 0 && code == Ok(ErrorCode::UNSUPPORTED_VERSION) {
            continue;
        }
        let response: ApiVersionsResponse<'_> = match api::decode_response::<ApiVersionsRequest<'_>>(&frame, version) {
            Ok((_, response)) => response,
            Err(_) => return Err(not_kafka(PeerResponse::InvalidApiVersions)),
        };
        if response.error_code.is_error() {
            return Err(ConnectError::Refusal { address: address.to_owned(), code: response.error_code });
        }
        // Otherwise, the requests would run with the node's permissions.
        if options.on_behalf_of().is_some() && !response.is_delegated {
            let host_restriction = options.host_restriction.clone();
            return Err(ConnectError::DelegationUnsupported { address: address.to_owned(), host_restriction });
        }
        return Ok(Versions::of(&response));
    }
    Err(ConnectError::Refusal { address: address.to_owned(), code: ErrorCode::UNSUPPORTED_VERSION })
}

/// Logs in. Returns when to connect again, because a login can end.
async fn log_in(
    stream: &mut Stream,
    (address, host): (&str, &str),
    credentials: &Credentials,
    versions: &Versions,
    is_asking: &AtomicBool,
) -> Result<Option<Instant>, ConnectError> {
    let failed = |error| ConnectError::Login { address: address.to_owned(), error };
    let mut nonce = [0; 32];
    getrandom::fill(&mut nonce).map_err(|error| broken(address, io::Error::other(error.to_string())))?;
    let version = versions.range(ApiKey::SASL_AUTHENTICATE).map_or(0, |(_, max)| max);
    let (mut login, frame) = Login::begin(credentials, nonce_of(&nonce, 0), version);
    let (session, mut next) = (identity::Session::new(credentials, host), Ok(Next::Send(frame)));
    loop {
        is_asking.store(matches!(next, Ok(Next::Ask(_))), Ordering::Relaxed);
        next = match next.map_err(failed)? {
            Next::Send(frame) => {
                stream.write_all(&frame).await.map_err(|error| broken(address, error))?;
                match read_frame(stream).await.map_err(|error| broken(address, error.into()))? {
                    Some(answer) => login.receive(&answer),
                    None => Err(LoginError::Closed),
                }
            }
            Next::Ask(question) => login.resume(session.answer(question).await),
            Next::Done { lifetime_ms } => {
                return Ok(lifetime_ms.map(|ms| Instant::now() + Duration::from_millis(ms * RENEWED_PERCENT / 100)));
            }
        }
    }
}

fn broken(address: &str, error: io::Error) -> ConnectError {
    match error.kind() {
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
            ConnectError::NotKafka { address: address.to_owned(), response: PeerResponse::Closed }
        }
        _ => ConnectError::Io { address: address.to_owned(), error: Arc::new(error) },
    }
}

/// Guesses what kind of peer sends these four bytes instead of a size.
fn guess(bytes: [u8; 4]) -> PeerResponse {
    const TLS_ALERT: u8 = 0x15;
    match bytes {
        [b'H', b'T', b'T', b'P'] => PeerResponse::Http,
        [TLS_ALERT, 3, ..] => PeerResponse::TlsAlert,
        _ => PeerResponse::InvalidFrame,
    }
}

#[cfg(test)]
pub(crate) mod tests;
