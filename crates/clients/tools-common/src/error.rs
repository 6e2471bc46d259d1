//! The one error type of all operations. The exit code, the HTTP status and the hint follow from it.
//!
//! - `classify`: the conversions, which decide the [`ErrorKind`].
//! - `acl`: the ACLs that an operation requires.
//! - `batch`: changes to several resources, each of which can fail.
//!
//! [`crate::failure`] turns an error into what a user reads.

use std::{error::Error as StdError, fmt, io};

use client::{cluster::ClusterError, connection::LastChange, escape};
pub use metadata::authorizer::Operation;
use protocol::ErrorCode;

mod acl;
mod batch;
mod classify;

pub use acl::RequiredAcl;
pub use batch::{Batch, BatchError};
pub(crate) use classify::Source;

/// Why an operation failed. It displays as the whole message, such as `topic 'orders': it already exists`.
#[derive(Clone, Debug)]
pub struct Error(Box<Inner>);

#[derive(Clone, Debug)]
struct Inner {
    kind: ErrorKind,
    resource: Option<Resource>,
    acls: Vec<RequiredAcl>,
    activity: Option<Activity>,
    may_have_applied: bool,
    /// Only for display, the outermost first.
    prefixes: Vec<String>,
    reason: String,
    source: Source,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The input is invalid, whatever the state of the cluster.
    Usage,
    /// There is no connection to the cluster, a broker or the schema registry.
    Unreachable,
    /// The topic or group does not exist.
    NotFound,
    /// The ACLs do not allow it.
    Denied,
    /// A broker returned any other error code.
    Broker(ErrorCode),
    /// The schema registry returned an error.
    Registry(registry::Code),
    /// The operation is unsafe or impossible in the current state; see [`Guard`].
    Guard,
    /// What a plan was based on has changed.
    StalePlan,
    /// A signal or a time limit ended the operation.
    Interrupted { exit_code: u8 },
    /// A timeout, a closed connection, or an error on this machine.
    Failed,
}

/// A reason for which an operation refuses to proceed. Each area has an enum of them, which `?` converts.
pub trait Guard: StdError + Send + Sync + 'static {
    /// What to do next, with commands between backticks.
    fn hint(&self) -> Option<String> {
        None
    }

    /// Lines that follow the message.
    fn items(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A mistake in the input, whatever the state of the cluster.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

/// An error that names several things, each on its own line.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{title}{}", indented(items))]
pub struct Listed {
    pub title: String,
    pub items: Vec<String>,
}

fn indented(items: &[String]) -> String {
    items.iter().flat_map(|item| ["\n  ".into(), escape::controls(item)]).collect()
}

/// What an operation was working on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    Cluster,
    Topic(String),
    Group(String),
    TransactionalId(String),
}

impl Resource {
    pub fn topic(name: impl Into<String>) -> Self {
        Self::Topic(name.into())
    }

    pub fn group(id: impl Into<String>) -> Self {
        Self::Group(id.into())
    }

    pub fn transactional_id(id: impl Into<String>) -> Self {
        Self::TransactionalId(id.into())
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Topic(name) => write!(f, "topic '{name}'"),
            Self::Group(id) => write!(f, "group '{id}'"),
            Self::TransactionalId(id) => write!(f, "transactional ID '{id}'"),
        }
    }
}

/// The operations in which an error code calls for a hint of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    CreateTopic { replication_factor: Option<i64> },
    DeleteTopic,
    Produce,
    Consume { is_by_regex: bool },
}

impl Error {
    fn new(kind: ErrorKind, reason: String, source: Source) -> Self {
        let (acls, prefixes) = (Vec::new(), Vec::new());
        Self(Box::new(Inner {
            kind,
            resource: None,
            acls,
            activity: None,
            may_have_applied: false,
            prefixes,
            reason,
            source,
        }))
    }

    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Usage, message.into(), Source::None)
    }

    pub fn stale_plan(what_changed: impl fmt::Display) -> Self {
        Self::new(ErrorKind::StalePlan, what_changed.to_string(), Source::None)
    }

    pub fn interrupted(message: impl Into<String>, exit_code: u8) -> Self {
        Self::new(ErrorKind::Interrupted { exit_code }, message.into(), Source::None)
    }

    /// A failed request, after a prefix that says what it was for.
    pub fn request(prefix: impl fmt::Display, cause: impl Into<Self>) -> Self {
        cause.into().prefixed(prefix)
    }

    /// Puts `prefix` and a colon before the message.
    #[must_use]
    pub fn prefixed(mut self, prefix: impl fmt::Display) -> Self {
        self.0.prefixes.insert(0, prefix.to_string());
        self
    }

    /// Names the resource, in the message and for the hint.
    #[must_use]
    pub fn about(mut self, resource: Resource) -> Self {
        self = self.prefixed(&resource);
        self.0.resource = Some(resource);
        self
    }

    /// Names all ACLs of the operation. They replace those of its steps.
    #[must_use]
    pub fn requires(mut self, acls: impl IntoIterator<Item = RequiredAcl>) -> Self {
        self.0.acls = acls.into_iter().collect();
        self
    }

    pub fn during(mut self, activity: Activity) -> Self {
        self.0.activity = Some(activity);
        self
    }

    /// Marks the error if the last change on the connections of the operation may still take effect.
    #[must_use]
    pub fn after(mut self, change: &LastChange) -> Self {
        // A node also returns these if it has written the change, and cannot wait for its replicas any longer.
        let is_ambiguous = matches!(
            self.code(),
            Some(
                ErrorCode::REQUEST_TIMED_OUT
                    | ErrorCode::NOT_CONTROLLER
                    | ErrorCode::NOT_COORDINATOR
                    | ErrorCode::COORDINATOR_NOT_AVAILABLE
                    | ErrorCode::NOT_LEADER_OR_FOLLOWER
                    | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
            )
        );
        if self.0.may_have_applied || change.is_answered().is_none_or(|is_answered| is_answered && !is_ambiguous) {
            return self;
        }
        self.0.may_have_applied = true;
        self.prefixed("the change was not confirmed, but may still take effect")
    }

    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    #[must_use]
    pub fn resource(&self) -> Option<&Resource> {
        self.0.resource.as_ref()
    }

    #[must_use]
    pub fn is_denied(&self) -> bool {
        self.kind() == ErrorKind::Denied
    }

    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.kind() == ErrorKind::NotFound
    }

    /// Whether the reader of the output has gone, as `head` does.
    #[must_use]
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self.0.source, Source::Io(io::ErrorKind::BrokenPipe))
    }

    /// Whether a local file or stream has failed, rather than a connection to the cluster.
    #[must_use]
    pub fn is_local_io(&self) -> bool {
        matches!(self.0.source, Source::Io(_))
    }

    /// The error code that a broker returned.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        self.0.source.code()
    }

    #[must_use]
    pub fn cluster_error(&self) -> Option<&ClusterError> {
        if let Source::Cluster(error) = &self.0.source { Some(error) } else { None }
    }

    /// The guard that stopped the operation, if it is of this area.
    #[must_use]
    pub fn guard<G: Guard>(&self) -> Option<&G> {
        let Source::Guard(guard) = &self.0.source else { return None };
        let guard: &(dyn StdError + 'static) = &**guard;
        guard.downcast_ref()
    }

    pub fn typed_source(&self) -> &Source {
        &self.0.source
    }

    pub fn activity(&self) -> Option<Activity> {
        self.0.activity
    }

    /// The message without its prefixes.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.0.reason
    }

    /// The message for a terminal, with all control characters escaped except those in `kept`.
    #[must_use]
    pub fn escaped(&self, kept: &[char]) -> String {
        escape::controls_except(&self.headline(), kept).into_owned() + &indented(&self.0.source.items())
    }

    fn headline(&self) -> String {
        self.0.prefixes.iter().flat_map(|prefix| [prefix.as_str(), ": "]).chain([self.reason()]).collect()
    }

    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self.kind() {
            ErrorKind::Usage => 2,
            ErrorKind::Unreachable => 3,
            ErrorKind::Interrupted { exit_code } => exit_code,
            _ => 1,
        }
    }

    #[must_use]
    pub fn http_status(&self) -> u16 {
        match self.kind() {
            ErrorKind::Denied => 403,
            ErrorKind::Registry(_) if matches!(&self.0.source, Source::Registry(error) if error.lacks_right()) => 403,
            ErrorKind::Registry(code) => code.status(),
            ErrorKind::NotFound => 404,
            ErrorKind::StalePlan => 409,
            ErrorKind::Broker(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => 413,
            ErrorKind::Broker(code) if code.is_retriable() => 503,
            ErrorKind::Usage | ErrorKind::Guard | ErrorKind::Broker(_) => 422,
            ErrorKind::Unreachable | ErrorKind::Interrupted { .. } | ErrorKind::Failed => 503,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.headline(), indented(&self.0.source.items()))
    }
}

/// It has no `source`, because its message includes the cause.
impl StdError for Error {}

/// The builder methods of [`Error`], for results.
pub trait ResultExt<T> {
    fn prefixed(self, prefix: impl fmt::Display) -> Result<T, Error>;
    fn about(self, resource: Resource) -> Result<T, Error>;
    fn requires(self, acls: impl IntoIterator<Item = RequiredAcl>) -> Result<T, Error>;
}

impl<T, E: Into<Error>> ResultExt<T> for Result<T, E> {
    fn prefixed(self, prefix: impl fmt::Display) -> Result<T, Error> {
        self.map_err(|error| error.into().prefixed(prefix))
    }

    fn about(self, resource: Resource) -> Result<T, Error> {
        self.map_err(|error| error.into().about(resource))
    }

    fn requires(self, acls: impl IntoIterator<Item = RequiredAcl>) -> Result<T, Error> {
        self.map_err(|error| error.into().requires(acls))
    }
}

/// An error and its sources. One that only repeats its source is left out.
pub fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
        .filter(|error| error.source().is_none_or(|source| source.to_string() != error.to_string()))
}

/// The message of any error, with its causes.
pub fn message(error: &(dyn StdError + 'static)) -> String {
    causes(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
