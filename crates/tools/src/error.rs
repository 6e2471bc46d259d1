//! The errors of operations.

use std::{error::Error, fmt};

use client::{admin::AdminError, cluster::ClusterError, consumer::ConsumeError};

use crate::List;

/// A mistake in the input, whatever the state of the cluster.
#[derive(Debug)]
pub struct Usage(pub String);

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for Usage {}

/// Why an operation on a cluster has failed.
#[derive(Debug)]
pub enum OperationError {
    /// It does not fit the state of the cluster: a guard stops it, or it names something that is not there.
    Rejected(String),
    /// A request has failed. The error of the client is its source, so that a hint can follow from it.
    Request {
        /// What the request was about, such as `topic 'orders'`.
        subject: Option<String>,
        cause: Box<dyn Error + Send + Sync>,
    },
}

impl OperationError {
    pub(crate) fn request(subject: impl Into<String>, cause: impl Error + Send + Sync + 'static) -> Self {
        Self::Request { subject: Some(subject.into()), cause: cause.into() }
    }
}

/// Lets an error name what it is about: `.map_err(about("topic", name))`.
pub(crate) fn about<E: Error + Send + Sync + 'static>(noun: &str, name: &str) -> impl Fn(E) -> OperationError {
    move |cause| OperationError::request(format!("{noun} '{name}'"), cause)
}

impl fmt::Display for OperationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(text) | Self::Request { subject: Some(text), .. } => f.write_str(text),
            Self::Request { subject: None, cause } => cause.fmt(f),
        }
    }
}

impl Error for OperationError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Rejected(_) => None,
            Self::Request { cause, .. } => Some(&**cause),
        }
    }
}

macro_rules! without_subject {
    ($($cause:ty),*) => {$(
        impl From<$cause> for OperationError {
            fn from(cause: $cause) -> Self {
                Self::Request { subject: None, cause: cause.into() }
            }
        }
    )*};
}
without_subject!(AdminError, ClusterError, ConsumeError);

/// The result of a change to several topics or groups, each of which can fail by itself.
#[derive(Debug)]
pub struct Batch<T> {
    /// Also has those that were refused.
    pub results: List<T>,
    pub error: Option<BatchError>,
}

/// Why a part of a [`Batch`] was not changed.
#[derive(Debug)]
pub enum BatchError {
    /// The cluster has refused these, and changed the others.
    Refused(Vec<OperationError>),
    /// A request got no answer, so the batch ended there.
    Interrupted(OperationError),
}

impl BatchError {
    /// The error for a request without an answer. Its text says what was done before, because JSON has no list then.
    ///
    /// # Arguments
    /// - `verb`: such as `deleted`.
    /// - `open`: what the request was about, such as `topic 'orders'`.
    pub(crate) fn interrupted(verb: &str, done: &[&str], open: &str, error: AdminError) -> Self {
        let was_sent = matches!(&error, AdminError::Cluster(ClusterError::Call(call)) if call.is_retriable());
        let open = if was_sent { format!("{open} may or may not have been {verb}") } else { open.to_owned() };
        let subject = if done.is_empty() { open } else { format!("{verb} only {}; {open}", done.join(", ")) };
        Self::Interrupted(OperationError::request(subject, error))
    }

    pub(crate) fn refused(refused: Vec<OperationError>) -> Option<Self> {
        (!refused.is_empty()).then_some(Self::Refused(refused))
    }

    pub(crate) fn all(&self) -> &[OperationError] {
        match self {
            Self::Refused(all) => all,
            Self::Interrupted(one) => std::slice::from_ref(one),
        }
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.all() {
            [one] => one.fmt(f),
            all => f.write_str(&all.iter().map(|one| message(one)).collect::<Vec<_>>().join("; ")),
        }
    }
}

impl Error for BatchError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        if let [one] = self.all() { one.source() } else { None }
    }
}

/// An error and its sources.
pub(crate) fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// The errors that a message consists of. One that only repeats its source is left out.
pub fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    chain(error).filter(|error| error.source().is_none_or(|source| source.to_string() != error.to_string()))
}

/// An error with its causes, such as `topic 'orders': it already exists`.
pub fn message(error: &(dyn Error + 'static)) -> String {
    causes(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
