//! Errors when a connection is opened and while it is used.

use std::{fmt, io, sync::Arc, time::Duration};

use protocol::{DecodeError, EncodeError, ErrorCode, api::ApiKey};
use security::login::LoginError;

/// A timeout may be a share of another one, with nine decimal places.
fn in_millis(time: Duration) -> Duration {
    Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000)
}

/// Why a connection could not be opened.
#[derive(Clone, Debug)]
pub enum ConnectError {
    /// The address is not `host:port`.
    Address {
        /// The address.
        address: String,
    },
    /// The host name cannot be resolved.
    Resolve {
        /// `host:port`.
        address: String,
        /// The error of the resolver.
        error: Arc<io::Error>,
    },
    /// Nothing listens on the port.
    Refused {
        /// `host:port`.
        address: String,
    },
    /// There was no answer in time.
    TimedOut {
        /// `host:port`.
        address: String,
        /// How long we waited.
        after: Duration,
    },
    /// Another network error.
    Io {
        /// `host:port`.
        address: String,
        /// The error of the system.
        error: Arc<io::Error>,
    },
    /// The peer is not a Kafka broker.
    NotKafka {
        /// `host:port`.
        address: String,
        /// How it responded.
        response: PeerResponse,
    },
    /// Both ends do not agree about TLS.
    Tls {
        /// `host:port`.
        address: String,
        /// Why.
        error: Arc<io::Error>,
    },
    /// The login failed.
    Login {
        /// `host:port`.
        address: String,
        /// Why.
        error: LoginError,
    },
    /// The broker refused the ApiVersions request.
    Refusal {
        /// `host:port`.
        address: String,
        /// Its error.
        code: ErrorCode,
    },
    /// The broker cannot apply an HTTP client's ACLs to a node's connection.
    DelegationUnsupported {
        /// `host:port`.
        address: String,
    },
    /// An advertised address leads to another cluster.
    WrongCluster {
        /// `host:port`.
        address: String,
        /// The ID of the cluster that advertises the address.
        expected: Box<str>,
        /// The ID of the cluster that responded.
        found: Box<str>,
    },
    /// The broker did not report its cluster ID.
    Unverified {
        /// `host:port`.
        address: String,
        /// Why.
        error: Box<CallError>,
    },
}

/// How a peer that may not be a broker responded to the first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerResponse {
    #[error("the server closed the connection on the first request")]
    Closed,
    #[error("it looks like an HTTP server")]
    Http,
    #[error("it looks like a TLS listener, so security.protocol must be SSL or SASL_SSL")]
    TlsAlert,
    #[error("its response is not a Kafka frame")]
    InvalidFrame,
    #[error("its response to ApiVersions is invalid")]
    InvalidApiVersions,
}

impl ConnectError {
    /// Whether a retry may succeed. A broker that is killed also closes connections that it has not handled yet.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::NotKafka { response, .. } => *response == PeerResponse::Closed,
            Self::Login { error, .. } => error.is_retriable(),
            // Otherwise, the connection has ended during the handshake.
            Self::Tls { error, .. } => error.kind() != io::ErrorKind::InvalidData,
            Self::WrongCluster { .. } => false,
            Self::Unverified { error, .. } => error.is_retriable(),
            _ => true,
        }
    }

    /// Whether the peer has closed the connection without a word, as a broker does for a limit or a quota.
    #[must_use]
    pub fn is_turned_away(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match self {
            Self::NotKafka { response, .. } => *response == PeerResponse::Closed,
            Self::Tls { error, .. } => matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof),
            _ => false,
        }
    }

    /// The address.
    #[must_use]
    pub fn address(&self) -> &str {
        match self {
            Self::Address { address }
            | Self::Resolve { address, .. }
            | Self::Refused { address }
            | Self::TimedOut { address, .. }
            | Self::Io { address, .. }
            | Self::NotKafka { address, .. }
            | Self::Tls { address, .. }
            | Self::Login { address, .. }
            | Self::DelegationUnsupported { address }
            | Self::WrongCluster { address, .. }
            | Self::Unverified { address, .. }
            | Self::Refusal { address, .. } => address,
        }
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address { address } => write!(f, "invalid address '{address}'; expected host:port"),
            Self::Resolve { address, error } => write!(f, "cannot resolve the host name in {address}: {error}"),
            Self::Refused { address } => write!(f, "nothing is listening on {address}"),
            Self::TimedOut { address, after } => write!(f, "{address} did not respond within {:?}", in_millis(*after)),
            Self::Io { address, error } => write!(f, "cannot connect to {address}: {error}"),
            Self::NotKafka { address, response: response @ PeerResponse::Closed } => {
                write!(f, "{address}: {response}; it may not be a broker, or a connection limit or quota was reached")
            }
            Self::NotKafka { address, response } => {
                write!(f, "{address} does not speak the Kafka protocol: {response}")
            }
            Self::Tls { address, error } => write!(f, "{address}: TLS handshake failed: {error}"),
            Self::Login { address, error } => write!(f, "{address}: {error}"),
            Self::Refusal { address, code } => write!(f, "{address} rejected the first request: {code}"),
            Self::WrongCluster { address, expected, found } => {
                write!(f, "{address} belongs to cluster {found}, not to cluster {expected}; check advertised.listeners")
            }
            Self::Unverified { error, .. } => error.fmt(f),
            Self::DelegationUnsupported { address } => write!(
                f,
                "{address} runs Apache Kafka or Milena 0.1, which serve HTTP users only with a SASL password or token"
            ),
        }
    }
}

impl std::error::Error for ConnectError {}

/// Why a request failed.
#[derive(Clone, Debug)]
pub enum CallError {
    /// The connection was closed first. We do not know whether the broker handled the request.
    Closed {
        /// `host:port`.
        address: String,
        /// The error, unless the peer closed the connection normally.
        reason: Option<Arc<io::Error>>,
    },
    /// There was no response in time. We do not know whether the broker handled the request.
    TimedOut {
        /// `host:port`.
        address: String,
        /// The API.
        api: ApiKey,
        /// How long we waited.
        after: Duration,
    },
    /// The broker does not support the API, or only in versions that this client lacks.
    Unsupported {
        /// `host:port`.
        address: String,
        /// The API.
        api: ApiKey,
        /// The versions of this client.
        ours: (i16, i16),
        /// The versions of the broker; `None` if it does not have the API.
        theirs: Option<(i16, i16)>,
    },
    /// The version does not support a value in the request.
    Encode {
        /// The API.
        api: ApiKey,
        /// The error.
        error: EncodeError,
    },
    /// The response is malformed.
    Decode {
        /// The API.
        api: ApiKey,
        /// The error.
        error: DecodeError,
    },
    /// A Fetch response was discarded, because it does not fit into the memory budget.
    Memory(budget::Exceeded),
}

impl CallError {
    /// Whether the same request may succeed on a new connection.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Closed { .. } | Self::TimedOut { .. })
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed { address, reason: None } => write!(f, "{address} closed the connection"),
            Self::Closed { address, reason: Some(reason) } => {
                write!(f, "the connection to {address} was lost: {reason}")
            }
            Self::TimedOut { address, api, after } => {
                write!(f, "{address} did not respond to {api} within {:?}", in_millis(*after))
            }
            Self::Unsupported { address, api, theirs: None, .. } => write!(f, "{address} does not support {api}"),
            Self::Unsupported { address, api, ours, theirs: Some(theirs) } => write!(
                f,
                "{address} supports {api} versions {}-{}, but this client supports {}-{}",
                theirs.0, theirs.1, ours.0, ours.1
            ),
            Self::Memory(error) => write!(f, "cannot receive the response: {error}"),
            Self::Encode { api, error } => write!(f, "cannot encode {api}: {error}"),
            Self::Decode { api, error } => write!(f, "cannot decode the response to {api}: {error}"),
        }
    }
}

impl std::error::Error for CallError {}
