//! Errors when a connection is opened and while it is used.

use std::{fmt, io, sync::Arc, time::Duration};

use protocol::{DecodeError, EncodeError, ErrorCode, api::ApiKey};
use security::login::LoginError;

/// A timeout may be a share of another one, with nine decimal places.
fn in_millis(time: Duration) -> Duration {
    Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000)
}

/// Why a connection could not be opened.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConnectError {
    /// The address is not `host:port`.
    #[error("invalid address '{address}'; expected host:port")]
    Address {
        /// The address.
        address: String,
    },
    /// The host name cannot be resolved.
    #[error("cannot resolve the host name in {address}: {error}")]
    Resolve {
        /// `host:port`.
        address: String,
        /// The error of the resolver.
        error: Arc<io::Error>,
    },
    /// Nothing listens on the port.
    #[error("nothing is listening on {address}")]
    Refused {
        /// `host:port`.
        address: String,
    },
    /// There was no answer in time.
    #[error("{address} did not respond within {:?}", in_millis(*after))]
    TimedOut {
        /// `host:port`.
        address: String,
        /// How long we waited.
        after: Duration,
    },
    /// Another network error.
    #[error("cannot connect to {address}: {error}")]
    Io {
        /// `host:port`.
        address: String,
        /// The error of the system.
        error: Arc<io::Error>,
    },
    /// The peer is not a Kafka broker.
    #[error(fmt = fmt_not_kafka)]
    NotKafka {
        /// `host:port`.
        address: String,
        /// How it responded.
        response: PeerResponse,
    },
    /// Both ends do not agree about TLS.
    #[error("{address}: TLS handshake failed: {error}")]
    Tls {
        /// `host:port`.
        address: String,
        /// Why.
        error: Arc<io::Error>,
    },
    /// The login failed.
    #[error("{address}: {error}")]
    Login {
        /// `host:port`.
        address: String,
        /// Why.
        error: LoginError,
    },
    /// The broker refused the ApiVersions request.
    #[error("{address} rejected the first request: {code}")]
    Refusal {
        /// `host:port`.
        address: String,
        /// Its error.
        code: ErrorCode,
    },
    /// The broker cannot apply an HTTP client's ACLs to a node's connection.
    #[error(fmt = fmt_delegation_unsupported)]
    DelegationUnsupported {
        /// `host:port`.
        address: String,
        /// The ACL that rules out the client's own credentials.
        host_restriction: Option<String>,
    },
    /// An advertised address leads to another cluster.
    #[error("{address} belongs to cluster {found}, not to cluster {expected}; check advertised.listeners")]
    WrongCluster {
        /// `host:port`.
        address: String,
        /// The ID of the cluster that advertises the address.
        expected: Box<str>,
        /// The ID of the cluster that responded.
        found: Box<str>,
    },
    /// The broker did not report its cluster ID.
    #[error("{error}")]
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
            | Self::DelegationUnsupported { address, .. }
            | Self::WrongCluster { address, .. }
            | Self::Unverified { address, .. }
            | Self::Refusal { address, .. } => address,
        }
    }
}

fn fmt_delegation_unsupported(address: &str, restriction: &Option<String>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    write!(f, "{address} runs Apache Kafka or Milena 0.1, which ")?;
    match restriction {
        Some(restriction) => write!(f, "cannot apply host ACLs to HTTP users, and {restriction}"),
        None => f.write_str("serve HTTP users only with a SASL password or token"),
    }
}

fn fmt_not_kafka(address: &str, response: &PeerResponse, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match response {
        PeerResponse::Closed => {
            write!(f, "{address}: {response}; it may not be a broker, or a connection limit or quota was reached")
        }
        _ => write!(f, "{address} does not speak the Kafka protocol: {response}"),
    }
}

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The connection was closed first. We do not know whether the broker handled the request.
    #[error(fmt = fmt_closed)]
    Closed {
        /// `host:port`.
        address: String,
        /// The error, unless the peer closed the connection normally.
        reason: Option<Arc<io::Error>>,
    },
    /// There was no response in time. We do not know whether the broker handled the request.
    #[error("{address} did not respond to {api} within {:?}", in_millis(*after))]
    TimedOut {
        /// `host:port`.
        address: String,
        /// The API.
        api: ApiKey,
        /// How long we waited.
        after: Duration,
    },
    /// The broker does not support the API, or only in versions that this client lacks.
    #[error("{address} {}", version_mismatch(*.api, *.ours, *.theirs))]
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
    #[error("cannot encode {api}: {error}")]
    Encode {
        /// The API.
        api: ApiKey,
        /// The error.
        error: EncodeError,
    },
    /// The response is malformed.
    #[error("cannot decode the response to {api}: {error}")]
    Decode {
        /// The API.
        api: ApiKey,
        /// The error.
        error: DecodeError,
    },
    /// A Fetch response was discarded, because it does not fit into the memory budget.
    #[error("cannot receive the response: {0}")]
    Memory(budget::Exceeded),
}

impl CallError {
    /// Whether the same request may succeed on a new connection.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Closed { .. } | Self::TimedOut { .. })
    }
}

fn fmt_closed(address: &str, reason: &Option<Arc<io::Error>>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match reason {
        None => write!(f, "{address} closed the connection"),
        Some(reason) => write!(f, "the connection to {address} was lost: {reason}"),
    }
}

fn version_mismatch(api: ApiKey, ours: (i16, i16), theirs: Option<(i16, i16)>) -> String {
    let Some((min, max)) = theirs else { return format!("does not support {api}") };
    format!("supports {api} versions {min}-{max}, but this client supports {}-{}", ours.0, ours.1)
}
