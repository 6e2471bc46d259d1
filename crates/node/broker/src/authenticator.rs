//! The login of one connection: what may come before it, and when it ends.
//!
//! ```text
//! ApiVersions (if the client wants) ─▶ SaslHandshake ─▶ SaslAuthenticate, as often as the mechanism needs ─▶ the rest
//! ```
//!
//! A connection to a listener with logins has an [`Authenticator`], which sees each request first. Any other request
//! before the login closes the connection. After a failed login, the response waits a moment, so that nobody can try
//! many passwords, and then the connection closes.
//!
//! A login ends with its token, or after `connections.max.reauth.ms`. Before that, the client logs in again on the same
//! connection, as the same principal.
//!
//! A login may wait for the keys of a provider, or for Kerberos. Its request then gets an empty response once the reply
//! is there, and [`Authenticator::resume`] gives the real one.
//!
//! Source: KIP-43, KIP-152, KIP-368; Kafka `SaslServerAuthenticator`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    api::{Api, ApiKey, RequestHeader},
    codec::{self, Reader},
    messages::{
        api_versions::ApiVersionsResponse,
        sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse},
        sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse},
    },
    types::{Monotonic, Now},
};
use security::{
    Mechanism, Principal,
    sasl::{self, Admitted, Refusal, Server, Step},
};
use server_common::{
    DelayedOperation, DelayedResponse, Peer, Reply, RequestInfo, ResponseAction, ResponseBody, ResponseFrame,
};

mod configs;
mod http;
mod logins;
mod tokens;

pub use configs::{Driver, SecurityConfigs};
pub use logins::{Authorities, Counts, Logins};

/// The largest request before the login, unless that is by a token or a ticket. Names and passwords are short.
pub const FRAME_MAX: usize = 16 * 1024;

/// How long a login may take, a TLS handshake included.
pub const AUTHENTICATION_TIMEOUT_MS: u64 = 30_000;

/// The reason for closing a connection after a failed login, which [`Logins`] has logged.
pub const AUTHENTICATION_FAILED_REASON: &str = "authentication failed";

/// The same for a client that has not even tried.
pub const UNAUTHENTICATED_REQUEST_REASON: &str = "unexpected request before authentication";

/// How often a client may ask for versions before its login. Once is enough, and once more if the first version was too
/// new.
const VERSIONS_MAX: u8 = 3;

/// Ten years.
const LIFETIME_MAX_MS: i64 = 10 * 365 * 86_400_000;

/// The shortest time between two logins on one connection.
const AGAIN_MS: u64 = 1000;

#[derive(Debug)]
enum State {
    /// No mechanism is chosen yet.
    Begins {
        versions_asked: u8,
    },
    /// The client and the mechanism exchange messages.
    Exchanges(Box<Exchange>),
    /// The mechanism waits for the reply to its question, which appears in this place.
    Waits(Box<Exchange>, Arc<Mutex<Option<sasl::Reply>>>),
    LoggedIn {
        mechanism: Mechanism,
        since: Monotonic,
        ends_at: Option<Monotonic>,
    },
    /// The connection closes.
    Over,
}

#[derive(Debug)]
struct Exchange {
    mechanism: Mechanism,
    server: Server,
    number: u64,
    /// Whether the messages are in SaslAuthenticate requests. After SaslHandshake 0, they come alone.
    are_requests: bool,
    /// The request with the last message.
    to: Option<RequestInfo>,
    /// When the last login on this connection began.
    since: Monotonic,
    /// Whether the client has learnt that its token is not valid.
    is_refused: bool,
}

impl Exchange {
    fn respond(&self, response: SaslAuthenticateResponse<'static>) -> Option<ResponseFrame> {
        match self.to {
            Some(to) => response.into_frame(to).ok(),
            None if response.error_code.is_error() => None,
            None => {
                let size = (response.auth_bytes.len() as i32).to_be_bytes();
                Some(ResponseFrame { bytes: [&size[..], &response.auth_bytes].concat(), ..ResponseFrame::default() })
            }
        }
    }

    /// `lifetime_ms` is 0 unless the login is over, and ends.
    fn say(&self, message: Vec<u8>, lifetime_ms: u64) -> ResponseAction {
        let response = SaslAuthenticateResponse {
            auth_bytes: message.into(),
            session_lifetime_ms: i64::try_from(lifetime_ms).unwrap_or(i64::MAX),
            error_message: None,
            ..SaslAuthenticateResponse::default()
        };
        self.respond(response).map_or(ResponseAction::Close("cannot encode a response"), ResponseAction::Send)
    }

    fn refusal(&self, message: String) -> Option<ResponseFrame> {
        self.respond(SaslAuthenticateResponse {
            error_code: ErrorCode::SASL_AUTHENTICATION_FAILED,
            error_message: Some(message.into()),
            ..SaslAuthenticateResponse::default()
        })
    }
}

/// The login of one connection.
#[derive(Debug)]
pub struct Authenticator {
    state: State,
    frame_max: usize,
    /// Whether the client has logged in on this connection before.
    is_again: bool,
    /// When the login must be over.
    deadline: Monotonic,
}

impl Authenticator {
    /// The authenticator of a new connection.
    #[must_use]
    pub fn new(now: Monotonic) -> Self {
        let state = State::Begins { versions_asked: 0 };
        Self { state, frame_max: FRAME_MAX, is_again: false, deadline: now.plus_ms(AUTHENTICATION_TIMEOUT_MS) }
    }

    /// The largest request until the client has logged in.
    #[must_use]
    pub fn frame_max(&self) -> usize {
        self.frame_max
    }

    /// Whether to call [`resume`](Self::resume).
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waits(..))
    }

    /// The response to a request that has waited, once there is one. Call it before the next request starts.
    pub fn resume(&mut self, logins: &Logins, peer: &mut Peer, now: Now) -> Option<ResponseAction> {
        let State::Waits(_, place) = &self.state else { return None };
        let reply = place.lock().take()?;
        let State::Waits(mut exchange, _) = std::mem::replace(&mut self.state, State::Over) else { return None };
        let step = exchange.server.resume(reply, now.wall);
        Some(self.follow(logins, peer, exchange, step, now))
    }

    /// Whether the client has logged in.
    #[must_use]
    pub fn is_authenticated(&self) -> bool {
        self.is_again || matches!(self.state, State::LoggedIn { .. })
    }

    /// When the connection must close if the client has not logged in.
    #[must_use]
    pub fn deadline(&self) -> Option<Monotonic> {
        (!self.is_authenticated()).then_some(self.deadline)
    }

    /// Handles a request of the login. `None` if it is an ordinary request that may be served.
    pub fn handle(&mut self, logins: &Logins, peer: &mut Peer, frame: &[u8], now: Now) -> Option<ResponseAction> {
        if matches!(&self.state, State::Exchanges(exchange) if !exchange.are_requests) {
            return Some(self.exchange(logins, peer, frame, None, now));
        }
        let mut reader = Reader::new(frame);
        let unreadable = "cannot decode a request";
        let Ok(mut header) = RequestHeader::decode_start(&mut reader) else { return Some(self.close(unreadable)) };
        match (&mut self.state, header.api_key) {
            (State::LoggedIn { ends_at, since, .. }, key) => {
                let may_log_in = ends_at.is_some() && now.mono >= since.plus_ms(AGAIN_MS);
                if key != ApiKey::SASL_HANDSHAKE || !may_log_in {
                    let is_over = ends_at.is_some_and(|ends_at| ends_at <= now.mono);
                    if is_over {
                        logins.ended(peer);
                    }
                    return is_over.then(|| self.close("the SASL session expired without re-authentication"));
                }
            }
            (State::Begins { versions_asked }, ApiKey::API_VERSIONS) if *versions_asked < VERSIONS_MAX => {
                *versions_asked += 1;
                return None;
            }
            (State::Begins { .. }, ApiKey::SASL_HANDSHAKE)
            | (State::Exchanges(_), ApiKey::SASL_AUTHENTICATE | ApiKey::API_VERSIONS) => {}
            (_, key) => {
                logins.note_unauthenticated(peer, key, now);
                return Some(self.close(UNAUTHENTICATED_REQUEST_REASON));
            }
        }
        let Some(api) = Api::of(header.api_key).filter(|api| api.has_version(header.api_version)) else {
            return Some(self.close("unsupported API version"));
        };
        let version = header.api_version;
        if header.decode_rest(&mut reader, api.request_header_version(version)).is_err() {
            return Some(self.close(unreadable));
        }
        let to = RequestInfo { api, version, correlation_id: header.correlation_id, counts_errors: true };
        if header.api_key == ApiKey::API_VERSIONS {
            let response = ApiVersionsResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE, ..Default::default() };
            return Some(self.fail(
                logins,
                peer,
                "unexpected ApiVersions request during authentication",
                response.into_frame(to).ok(),
                now,
            ));
        }
        if header.api_key == ApiKey::SASL_HANDSHAKE {
            return Some(match codec::decode_from::<SaslHandshakeRequest<'_>>(&mut reader, version) {
                Ok(request) => self.choose(logins, peer, &request.mechanism.to_text(), to, now),
                Err(_) => self.close(unreadable),
            });
        }
        Some(match codec::decode_from::<SaslAuthenticateRequest<'_>>(&mut reader, version) {
            Ok(request) => self.exchange(logins, peer, &request.auth_bytes, Some(to), now),
            Err(_) => self.close(unreadable),
        })
    }

    fn close(&mut self, reason: &'static str) -> ResponseAction {
        self.state = State::Over;
        ResponseAction::Close(reason)
    }

    /// Handles SaslHandshake.
    fn choose(&mut self, logins: &Logins, peer: &Peer, name: &str, to: RequestInfo, now: Now) -> ResponseAction {
        let enabled = logins.enabled(&peer.listener);
        let chosen = Mechanism::from_name(name).filter(|mechanism| enabled.contains(mechanism));
        let last = match self.state {
            State::LoggedIn { mechanism, .. } => Some(mechanism),
            _ => None,
        };
        self.is_again = last.is_some();
        let mechanisms = enabled.iter().map(|mechanism| mechanism.name().into()).collect();
        let mut response = SaslHandshakeResponse { error_code: ErrorCode::NONE, mechanisms };
        match chosen.filter(|mechanism| last.is_none_or(|last| last == *mechanism)) {
            // Without an error: clients give up after a failed login, but connect again after this.
            Some(mechanism) if !logins.knows_users(mechanism) => {
                self.close("this node has not loaded user credentials yet")
            }
            Some(mechanism) => match logins.server(&peer.listener, mechanism) {
                Ok(server) => {
                    let (number, are_requests, since) = (logins.number(), to.version > 0, now.mono);
                    let exchange =
                        Exchange { mechanism, server, number, are_requests, to: None, since, is_refused: false };
                    (self.state, self.frame_max) =
                        (State::Exchanges(exchange.into()), logins.frame_max(&peer.listener, mechanism));
                    ResponseAction::from_reply(response.into(), to)
                }
                Err(error) => self.give_up(logins, peer, &error.to_string(), now),
            },
            None => {
                response.error_code = ErrorCode::UNSUPPORTED_SASL_MECHANISM;
                let reason = format!("the mechanism {name} is not enabled");
                self.fail(logins, peer, &reason, response.into_frame(to).ok(), now)
            }
        }
    }

    /// Handles a message of the mechanism. `to` is `None` if it did not come in a request.
    fn exchange(
        &mut self,
        logins: &Logins,
        peer: &mut Peer,
        message: &[u8],
        to: Option<RequestInfo>,
        now: Now,
    ) -> ResponseAction {
        let State::Exchanges(mut exchange) = std::mem::replace(&mut self.state, State::Over) else {
            return ResponseAction::Close("unexpected SASL message outside of authentication");
        };
        exchange.to = to;
        if exchange.is_refused {
            return delayed(logins, exchange.refusal(Server::INVALID_TOKEN.to_owned()), now);
        }
        let step = exchange.server.step(message, &logins.accounts(&peer.listener, now), now.wall);
        self.follow(logins, peer, exchange, step, now)
    }

    /// Does what the mechanism says.
    fn follow(
        &mut self,
        logins: &Logins,
        peer: &mut Peer,
        mut exchange: Box<Exchange>,
        step: Step,
        now: Now,
    ) -> ResponseAction {
        let challenge = match step {
            Step::Challenge(challenge) => challenge,
            // The client may leave without its next message.
            Step::InvalidToken(reason) => {
                logins.failed(peer, "failed authentication", &reason, now);
                exchange.is_refused = true;
                Server::INVALID_TOKEN.into()
            }
            Step::Ask(question) => {
                return match logins.ask(&peer.listener, &exchange.server, exchange.number, question) {
                    Reply::Now(reply) => {
                        let step = exchange.server.resume(reply, now.wall);
                        self.follow(logins, peer, exchange, step, now)
                    }
                    Reply::Later(wait) => {
                        let place = Arc::default();
                        self.state = State::Waits(exchange, Arc::clone(&place));
                        ResponseAction::Delay(Box::new(Asked { wait, place }))
                    }
                    Reply::NoResponse | Reply::Close(_) => self.close("the credential check returned no result"),
                };
            }
            Step::Done(admitted) => return self.admit(logins, peer, &exchange, admitted, now),
            Step::Unavailable(reason) => return self.give_up(logins, peer, &reason, now),
            Step::Refuse(refusal) => return self.refuse(logins, peer, &exchange, &refusal, now),
        };
        let response = exchange.say(challenge, 0);
        self.state = State::Exchanges(exchange);
        response
    }

    fn admit(
        &mut self,
        logins: &Logins,
        peer: &mut Peer,
        exchange: &Exchange,
        admitted: Admitted,
        now: Now,
    ) -> ResponseAction {
        let (Admitted { user, last, ends_at, by_token }, Exchange { mechanism, since, .. }) = (admitted, exchange);
        let principal = Principal { by_token, ..Principal::user(&user) };
        if self.is_again && principal != *peer.principal {
            let reason =
                format!("cannot change the principal from {} to {user} during re-authentication", peer.principal);
            return self.refuse(logins, peer, exchange, &Refusal { reason, client_message: None }, now);
        }
        // To a client, 0 means for ever. It counts the time in nanoseconds, which must not overflow.
        let left_ms = ends_at.map(|end| end.0.saturating_sub(now.wall.0).clamp(1, LIFETIME_MAX_MS).unsigned_abs());
        let lifetime_ms = left_ms.into_iter().chain(logins.lifetime_ms(&peer.listener, *mechanism)).min();
        let ends_at = lifetime_ms.map(|ms| now.mono.plus_ms(ms));
        self.state = State::LoggedIn { mechanism: *mechanism, since: *since, ends_at };
        if !self.is_again {
            peer.set_principal(principal);
        }
        logins.succeeded(peer, self.is_again);
        match (mechanism, exchange.to) {
            // It has no last message.
            (Mechanism::Gssapi, None) => ResponseAction::Send(ResponseFrame::default()),
            _ => exchange.say(last, lifetime_ms.unwrap_or(0)),
        }
    }

    /// Closes without an error: clients give up after a failed login, but connect again after this.
    fn give_up(&mut self, logins: &Logins, peer: &Peer, reason: &str, now: Now) -> ResponseAction {
        logins.failed(peer, "cannot verify credentials", reason, now);
        self.close(AUTHENTICATION_FAILED_REASON)
    }

    fn refuse(
        &mut self,
        logins: &Logins,
        peer: &Peer,
        exchange: &Exchange,
        refusal: &Refusal,
        now: Now,
    ) -> ResponseAction {
        let (during, mechanism) =
            (if self.is_again { "re-authentication" } else { "authentication" }, exchange.mechanism);
        let usual = || {
            format!("Authentication failed during {during} due to invalid credentials with SASL mechanism {mechanism}")
        };
        let response = exchange.refusal(refusal.client_message.map_or_else(usual, str::to_owned));
        self.fail(logins, peer, &refusal.reason, response, now)
    }

    fn fail(
        &mut self,
        logins: &Logins,
        peer: &Peer,
        reason: &str,
        response: Option<ResponseFrame>,
        now: Now,
    ) -> ResponseAction {
        self.state = State::Over;
        logins.failed(peer, "failed authentication", reason, now);
        delayed(logins, response, now)
    }
}

fn delayed(logins: &Logins, response: Option<ResponseFrame>, now: Now) -> ResponseAction {
    ResponseAction::SendAndClose(
        Box::new(DelayedFailure { response, at: now.mono.plus_ms(logins.failure_delay_ms()) }),
        AUTHENTICATION_FAILED_REASON,
    )
}

/// Waits for the reply to a question, and puts it in its place.
struct Asked {
    wait: Box<dyn DelayedOperation<Output = sasl::Reply> + Send>,
    place: Arc<Mutex<Option<sasl::Reply>>>,
}

impl DelayedResponse for Asked {
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<ResponseFrame, &'static str>> {
        self.wait.poll(now, waker).map(|reply| {
            *self.place.lock() = Some(reply.map_err(|_| "the node is shutting down")?);
            Ok(ResponseFrame::default())
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.wait.deadline()
    }

    fn allows_pipelining(&self) -> bool {
        false
    }
}

/// The response to a failed login, which waits.
struct DelayedFailure {
    response: Option<ResponseFrame>,
    at: Monotonic,
}

impl DelayedResponse for DelayedFailure {
    fn poll(&mut self, now: Now, _: &Waker) -> Poll<Result<ResponseFrame, &'static str>> {
        match now.mono >= self.at {
            true => Poll::Ready(Ok(self.response.take().unwrap_or_default())),
            false => Poll::Pending,
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.at)
    }

    fn allows_pipelining(&self) -> bool {
        false
    }
}
