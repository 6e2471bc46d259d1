//! The login of one connection: what may come before it, and when it ends.
//!
//! ```text
//! ApiVersions (if the client wants) ─▶ SaslHandshake ─▶ SaslAuthenticate, as often as the mechanism needs ─▶ the rest
//! ```
//!
//! A connection to a listener with logins has an [`Authenticator`], which sees each request first. Any other request
//! before the login closes the connection. After a failed login, the answer waits a moment, so that nobody can try many
//! passwords, and then the connection closes.
//!
//! If logins end after a while (`connections.max.reauth.ms`), the client logs in again on the same connection, as the
//! same principal.
//!
//! Source: KIP-43, KIP-152, KIP-368; Kafka `SaslServerAuthenticator`.

use std::task::{Poll, Waker};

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
    sasl::{Refusal, Server, Step},
};

use crate::{
    answer::{Addressed, Answer, Body, Pending, Response},
    request::Peer,
};

mod configs;
mod logins;

pub use configs::{Driver, SecurityConfigs};
pub use logins::{Counts, Logins};

/// The largest request before the login. Names and passwords are short.
pub const FRAME_MAX: usize = 16 * 1024;

/// How long a login may take, a TLS handshake included.
pub const LOGIN_MS: u64 = 30_000;

/// The reason for closing a connection after a failed login, which [`Logins`] has logged.
pub const FAILED: &str = "a login has failed";

/// The same for a client that has not even tried.
pub const NO_LOGIN: &str = "a request before the login";

/// How often a client may ask for versions before its login. Once is enough, and once more if the first version was too
/// new.
const VERSIONS_MAX: u8 = 3;

/// The shortest time between two logins on one connection.
const AGAIN_MS: u64 = 1000;

#[derive(Debug)]
enum State {
    /// No mechanism is chosen yet.
    Begins {
        versions_asked: u8,
    },
    /// The client and the mechanism exchange messages.
    Exchanges {
        mechanism: Mechanism,
        server: Server,
        /// Whether the messages are in SaslAuthenticate requests. After SaslHandshake 0, they come alone.
        are_requests: bool,
        /// When the last login on this connection began.
        since: Monotonic,
    },
    LoggedIn {
        mechanism: Mechanism,
        since: Monotonic,
        ends_at: Option<Monotonic>,
    },
    /// The connection closes.
    Over,
}

/// The login of one connection.
#[derive(Debug)]
pub struct Authenticator {
    state: State,
    /// Whether the client has logged in on this connection before.
    is_again: bool,
    /// When the login must be over.
    deadline: Monotonic,
}

impl Authenticator {
    /// The authenticator of a new connection.
    #[must_use]
    pub fn new(now: Monotonic) -> Self {
        Self { state: State::Begins { versions_asked: 0 }, is_again: false, deadline: now.plus_ms(LOGIN_MS) }
    }

    /// Whether the client has logged in.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_again || matches!(self.state, State::LoggedIn { .. })
    }

    /// When the connection must close if the client has not logged in.
    #[must_use]
    pub fn deadline(&self) -> Option<Monotonic> {
        (!self.is_done()).then_some(self.deadline)
    }

    /// Handles a request of the login. `None` if it is an ordinary request that may be served.
    pub fn take(&mut self, logins: &Logins, peer: &mut Peer, frame: &[u8], now: Now) -> Option<Answer> {
        if let State::Exchanges { are_requests: false, .. } = self.state {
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
                    return is_over.then(|| self.close("its login has ended, and the client has not renewed it"));
                }
            }
            (State::Begins { versions_asked }, ApiKey::API_VERSIONS) if *versions_asked < VERSIONS_MAX => {
                *versions_asked += 1;
                return None;
            }
            (State::Begins { .. }, ApiKey::SASL_HANDSHAKE)
            | (State::Exchanges { .. }, ApiKey::SASL_AUTHENTICATE | ApiKey::API_VERSIONS) => {}
            (_, key) => {
                logins.note_unauthenticated(peer, key, now);
                return Some(self.close(NO_LOGIN));
            }
        }
        let Some(api) = Api::of(header.api_key).filter(|api| api.has_version(header.api_version)) else {
            return Some(self.close("a version that is not served"));
        };
        let version = header.api_version;
        if header.decode_rest(&mut reader, api.request_header_version(version)).is_err() {
            return Some(self.close(unreadable));
        }
        let to = Addressed { api, version, correlation_id: header.correlation_id, counts_errors: true };
        if header.api_key == ApiKey::API_VERSIONS {
            let response = ApiVersionsResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE, ..Default::default() };
            return Some(self.fail(logins, peer, "ApiVersions during a login", response.respond(to).ok(), now));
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

    fn close(&mut self, reason: &'static str) -> Answer {
        self.state = State::Over;
        Answer::Close(reason)
    }

    /// Answers SaslHandshake.
    fn choose(&mut self, logins: &Logins, peer: &Peer, name: &str, to: Addressed, now: Now) -> Answer {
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
            Some(mechanism) if !logins.knows_users(mechanism) => self.close("this node has not read its users yet"),
            Some(mechanism) => {
                let server = Server::new(mechanism, logins.nonce());
                self.state = State::Exchanges { mechanism, server, are_requests: to.version > 0, since: now.mono };
                Answer::of(response.into(), to)
            }
            None => {
                response.error_code = ErrorCode::UNSUPPORTED_SASL_MECHANISM;
                let reason = format!("the mechanism {name} is not enabled");
                self.fail(logins, peer, &reason, response.respond(to).ok(), now)
            }
        }
    }

    /// Handles a message of the mechanism. `to` is `None` if it did not come in a request.
    fn exchange(
        &mut self,
        logins: &Logins,
        peer: &mut Peer,
        message: &[u8],
        to: Option<Addressed>,
        now: Now,
    ) -> Answer {
        let State::Exchanges { mechanism, mut server, are_requests, since } =
            std::mem::replace(&mut self.state, State::Over)
        else {
            return Answer::Close("a message without a login");
        };
        let answer = |response: SaslAuthenticateResponse<'static>| match to {
            Some(to) => response.respond(to).ok(),
            None if response.error_code.is_error() => None,
            None => {
                let size = (response.auth_bytes.len() as i32).to_be_bytes();
                Some(Response { bytes: [&size[..], &response.auth_bytes].concat(), ..Response::default() })
            }
        };
        let (step, during) = (
            server.step(message, &logins.accounts(&peer.listener)),
            if self.is_again { "re-authentication" } else { "authentication" },
        );
        let (said, lifetime_ms) = match step {
            Step::Challenge(challenge) => {
                self.state = State::Exchanges { mechanism, server, are_requests, since };
                (challenge, None)
            }
            Step::Done { user, .. } if self.is_again && *user != *peer.principal.name => {
                let reason = format!("{} cannot become {user} on the same connection", peer.principal);
                return self.refuse(
                    logins,
                    peer,
                    mechanism,
                    during,
                    Refusal { reason, client_message: None },
                    answer,
                    now,
                );
            }
            Step::Done { user, last } => {
                let lifetime_ms = logins.lifetime_ms(&peer.listener, mechanism);
                let ends_at = lifetime_ms.map(|ms| now.mono.plus_ms(ms));
                self.state = State::LoggedIn { mechanism, since, ends_at };
                if !self.is_again {
                    peer.log_in(Principal::user(&user));
                }
                logins.succeeded(peer, self.is_again);
                (last, lifetime_ms)
            }
            Step::Refuse(refusal) => {
                return self.refuse(logins, peer, mechanism, during, refusal, answer, now);
            }
        };
        let response = SaslAuthenticateResponse {
            auth_bytes: said.into(),
            session_lifetime_ms: lifetime_ms.map_or(0, |ms| i64::try_from(ms).unwrap_or(i64::MAX)),
            error_message: None,
            ..SaslAuthenticateResponse::default()
        };
        answer(response).map_or(Answer::Close("cannot encode a response"), Answer::Now)
    }

    #[allow(clippy::too_many_arguments, reason = "they belong to one failed login")]
    fn refuse(
        &mut self,
        logins: &Logins,
        peer: &Peer,
        mechanism: Mechanism,
        during: &str,
        refusal: Refusal,
        answer: impl Fn(SaslAuthenticateResponse<'static>) -> Option<Response>,
        now: Now,
    ) -> Answer {
        let message = refusal.client_message.map_or_else(
            || {
                format!(
                    "Authentication failed during {during} due to invalid credentials with SASL mechanism {mechanism}"
                )
            },
            str::to_owned,
        );
        let response = SaslAuthenticateResponse {
            error_code: ErrorCode::SASL_AUTHENTICATION_FAILED,
            error_message: Some(message.into()),
            ..SaslAuthenticateResponse::default()
        };
        self.fail(logins, peer, &refusal.reason, answer(response), now)
    }

    fn fail(&mut self, logins: &Logins, peer: &Peer, reason: &str, response: Option<Response>, now: Now) -> Answer {
        self.state = State::Over;
        logins.failed(peer, "failed login", reason, now);
        let failure = DelayedFailure { response, at: now.mono.plus_ms(logins.failure_delay_ms()) };
        Answer::Last(Box::new(failure), FAILED)
    }
}

/// The answer to a failed login, which wait
struct DelayedFailure {
    response: Option<Response>,
    at: Monotonic,
}

impl Pending for DelayedFailure {
    fn poll(&mut self, now: Now, _: &Waker) -> Poll<Result<Response, &'static str>> {
        match now.mono >= self.at {
            true => Poll::Ready(Ok(self.response.take().unwrap_or_default())),
            false => Poll::Pending,
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.at)
    }

    fn is_appended(&self) -> bool {
        false
    }
}
