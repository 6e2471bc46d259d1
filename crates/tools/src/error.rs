//! The errors that operations have in common.

use std::{error::Error, fmt};

use client::{admin::AdminError, cluster::ClusterError, consumer::ConsumeError};

use crate::List;

/// A request has failed. The error of the client is its source, so that a hint can follow from it.
#[derive(Debug)]
pub struct RequestError {
    /// What the request was about, such as `topic 'orders'`.
    subject: Option<String>,
    cause: Box<dyn Error + Send + Sync>,
}

impl RequestError {
    pub(crate) fn new(subject: impl Into<String>, cause: impl Error + Send + Sync + 'static) -> Self {
        Self { subject: Some(subject.into()), cause: cause.into() }
    }
}

/// Lets an error name what it is about: `.map_err(about("topic", name))`.
pub(crate) fn about<E: Error + Send + Sync + 'static>(noun: &str, name: &str) -> impl Fn(E) -> RequestError {
    move |cause| RequestError::new(format!("{noun} '{name}'"), cause)
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subject {
            Some(subject) => f.write_str(subject),
            None => self.cause.fmt(f),
        }
    }
}

impl Error for RequestError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&*self.cause)
    }
}

macro_rules! without_subject {
    ($($cause:ty),*) => {$(
        impl From<$cause> for RequestError {
            fn from(cause: $cause) -> Self {
                Self { subject: None, cause: cause.into() }
            }
        }
    )*};
}
without_subject!(AdminError, ClusterError, ConsumeError);

/// Makes an error of an enum that has a variant `Request(RequestError)`.
macro_rules! operation_error {
    ($error:ty) => {
        impl std::error::Error for $error {
            fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
                if let Self::Request(error) = self { error.source() } else { None }
            }
        }

        impl<E: Into<$crate::error::RequestError>> From<E> for $error {
            fn from(error: E) -> Self {
                Self::Request(error.into())
            }
        }
    };
}
pub(crate) use operation_error;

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
    Refused(Vec<RequestError>),
    /// A request got no answer, so the batch ended there.
    Interrupted(RequestError),
}

impl BatchError {
    pub(crate) fn refused(refused: Vec<RequestError>) -> Option<Self> {
        (!refused.is_empty()).then_some(Self::Refused(refused))
    }

    fn all(&self) -> &[RequestError] {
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
