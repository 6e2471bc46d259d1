//! The client's end of a login: Kafka's requests around the messages of the mechanism.
//!
//! Nodes and tools use it on a new connection, after ApiVersions and before anything else. The caller sends the frames
//! and passes on the answers.
//!
//! Source: KIP-43, KIP-152, KIP-368; Kafka `SaslClientAuthenticator`.

use std::fmt;

use protocol::{
    ErrorCode, api,
    messages::{sasl_authenticate::SaslAuthenticateRequest, sasl_handshake::SaslHandshakeRequest},
};

use crate::{
    Credentials, Mechanism,
    credentials::Source,
    sasl::{Call, Failure, Question, Reply, gssapi, oauthbearer, plain_message, scram},
};

/// The version of SaslHandshake after which SaslAuthenticate follows. Every broker since Apache Kafka 1.0 has it.
const HANDSHAKE_VERSION: i16 = 1;

/// The latest version of SaslAuthenticate.
const AUTHENTICATE_VERSION: i16 = 2;

/// What comes next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Send this frame, and pass the answer to [`Login::receive`].
    Send(Vec<u8>),
    /// Pass the reply to [`Login::resume`].
    Ask(Question),
    /// The login is over. The connection is good for so many milliseconds; `None` for as long as it lasts.
    Done { lifetime_ms: Option<u64> },
}

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The server does not have the mechanism.
    #[error("the mechanism {mechanism} is not enabled on the server; use one of {}", .enabled.join(", "))]
    Mechanism { mechanism: Mechanism, enabled: Vec<String> },
    /// The server does not know the user or the password, or refuses for another reason.
    #[error(fmt = fmt_refused)]
    Refused { code: ErrorCode, message: String },
    /// The listener wants no login.
    #[error("the listener does not use authentication: its security protocol is PLAINTEXT")]
    NotNeeded,
    /// The server does not know the password itself, or does not keep to the protocol.
    #[error("authentication failed because the server could not be verified: {0}")]
    Server(&'static str),
    /// The client gets no token or ticket.
    #[error("cannot authenticate: {0}")]
    Credential(Failure),
    /// The server has closed the connection. It does so if it cannot check the credential now.
    #[error("the server closed the connection during authentication; see the server log for the reason")]
    Closed,
}

impl LoginError {
    /// Whether a later attempt may succeed.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Credential(Failure::Unavailable(_)) | Self::Closed)
    }
}

fn fmt_refused(code: &ErrorCode, message: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match message {
        "" => write!(f, "authentication failed: {code}"),
        _ => write!(f, "cannot authenticate: {message}"),
    }
}

/// What the client waits for: a message of the server, or a reply to its question.
#[derive(Clone, Copy)]
enum State {
    Handshake,
    /// The server's last message.
    Last,
    /// SCRAM, after its first message.
    Prove,
    Token,
    /// Those of GSSAPI, in their order.
    Ticket,
    Proof,
    Trusted,
    Offer,
    Unwrapped,
    Choice,
}

/// One login.
pub struct Login<'a> {
    credentials: &'a Credentials,
    scram: Option<scram::Client>,
    state: State,
    /// The version of SaslAuthenticate.
    version: i16,
}

impl fmt::Debug for Login<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

impl<'a> Login<'a> {
    /// Begins a login, and returns the first frame to send. `nonce` must be printable, without commas, and new for each
    /// login. `version_max` is the latest version of SaslAuthenticate that the server has.
    #[must_use]
    pub fn begin(credentials: &'a Credentials, nonce: String, version_max: i16) -> (Self, Vec<u8>) {
        let is_token = matches!(credentials.source, Source::DelegationToken(_));
        let scram = match credentials.mechanism {
            Mechanism::Scram(hash) => Some(scram::Client::new(hash, &credentials.user, nonce).with_token(is_token)),
            _ => None,
        };
        let request = SaslHandshakeRequest { mechanism: credentials.mechanism.name().into() };
        let frame = api::request_frame(&request, HANDSHAKE_VERSION, 0, None).expect("a name is short");
        (Self { credentials, scram, state: State::Handshake, version: version_max.min(AUTHENTICATE_VERSION) }, frame)
    }

    fn authenticate(&self, message: Vec<u8>) -> Next {
        let request = SaslAuthenticateRequest { auth_bytes: message.into() };
        Next::Send(api::request_frame(&request, self.version, 0, None).expect("credentials are short"))
    }

    /// Takes the answer to the last frame, without its size.
    ///
    /// # Errors
    /// The login failed. Close the connection.
    pub fn receive(&mut self, frame: &[u8]) -> Result<Next, LoginError> {
        let unreadable = LoginError::Server("its response is malformed");
        if matches!(self.state, State::Handshake) {
            let answer = api::decode_response::<SaslHandshakeRequest<'_>>(frame, HANDSHAKE_VERSION);
            let (_, response) = answer.map_err(|_| unreadable)?;
            return match response.error_code {
                ErrorCode::NONE => Ok(self.first()),
                ErrorCode::UNSUPPORTED_SASL_MECHANISM => Err(LoginError::Mechanism {
                    mechanism: self.credentials.mechanism,
                    enabled: response.mechanisms.iter().map(ToString::to_string).collect(),
                }),
                ErrorCode::ILLEGAL_SASL_STATE => Err(LoginError::NotNeeded),
                code => Err(LoginError::Refused { code, message: String::new() }),
            };
        }
        let answer = api::decode_response::<SaslAuthenticateRequest<'_>>(frame, self.version);
        let (_, response) = answer.map_err(|_| unreadable)?;
        if response.error_code.is_error() {
            let message = response.error_message.map(|message| message.to_string()).unwrap_or_default();
            return Err(LoginError::Refused { code: response.error_code, message });
        }
        let (message, password) = (&*response.auth_bytes, self.password());
        let ask = |call| Next::Ask(Question::Kerberos(call, message.to_vec()));
        let next;
        (self.state, next) = match (self.state, &mut self.scram) {
            (State::Prove, Some(scram)) => {
                let mut salted = self.credentials.salted.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                let proof = scram.prove(message, password, &mut salted).map_err(LoginError::Server)?;
                (State::Last, self.authenticate(proof))
            }
            (_, Some(scram)) if !scram.trusts(message) => {
                return Err(LoginError::Server("it does not know the password"));
            }
            (State::Proof, _) => (State::Trusted, ask(Call::Continue)),
            (State::Offer, _) => (State::Unwrapped, ask(Call::Unwrap)),
            (State::Token, _) if !message.is_empty() => {
                (State::Last, self.authenticate(oauthbearer::ACKNOWLEDGEMENT.to_vec()))
            }
            _ => {
                return Ok(Next::Done {
                    lifetime_ms: u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0),
                });
            }
        };
        Ok(next)
    }

    /// Takes the reply to its last question.
    ///
    /// # Errors
    /// The login failed. Close the connection.
    pub fn resume(&mut self, reply: Reply) -> Result<Next, LoginError> {
        let bytes = reply.map_err(LoginError::Credential)?;
        let (state, next) = match (self.state, &self.credentials.source) {
            (_, Source::Provider(provider)) => {
                (State::Token, self.authenticate(oauthbearer::message(&bytes, &provider.extensions)))
            }
            (State::Ticket, _) => (State::Proof, self.authenticate(bytes)),
            (State::Trusted, _) => (State::Offer, self.authenticate(bytes)),
            (State::Unwrapped, _) if gssapi::allows_no_layer(&bytes) => {
                (State::Choice, Next::Ask(Question::Kerberos(Call::Wrap, gssapi::NO_LAYER.to_vec())))
            }
            (State::Choice, _) => (State::Last, self.authenticate(bytes)),
            _ => return Err(LoginError::Server("it requires a SASL security layer")),
        };
        self.state = state;
        Ok(next)
    }

    fn password(&self) -> &'a str {
        match &self.credentials.source {
            Source::Password(password) | Source::DelegationToken(password) => password.reveal(),
            Source::Provider(_) | Source::Kerberos(_) => "",
        }
    }

    fn first(&mut self) -> Next {
        let (state, next) = match (&self.credentials.source, &self.scram) {
            (Source::Provider(_), _) => (State::Token, Next::Ask(Question::Token)),
            // Only the caller knows the host.
            (Source::Kerberos(_), _) => (State::Ticket, Next::Ask(Question::Kerberos(Call::Initiate, Vec::new()))),
            (_, Some(scram)) => (State::Prove, self.authenticate(scram.first())),
            (_, None) => (State::Last, self.authenticate(plain_message(&self.credentials.user, self.password()))),
        };
        self.state = state;
        next
    }
}
