//! Changes to several topics or groups, each of which can fail by itself.

use client::cluster::ClusterError;

use super::{Error, ErrorKind, Source};
use crate::List;

#[derive(Debug)]
pub struct Batch<T> {
    /// Includes those that were rejected.
    pub results: List<T>,
    pub error: Option<BatchError>,
}

impl<T> Batch<T> {
    /// For callers that have no use for a partial result.
    pub fn into_result(self) -> Result<List<T>, Error> {
        self.error.map_or(Ok(self.results), |error| Err(error.into()))
    }
}

/// Why a part of a [`Batch`] was not changed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BatchError {
    /// The cluster rejected these, and changed the others.
    #[error("{}", joined(.0))]
    Refused(Vec<Error>),
    /// A request failed as a whole, so the batch ended there.
    #[error("{0}")]
    Interrupted(Error),
}

fn joined(errors: &[Error]) -> String {
    errors.iter().map(Error::to_string).collect::<Vec<_>>().join("; ")
}

impl BatchError {
    /// The message says what was done before, because the JSON output has no list then.
    ///
    /// # Arguments
    /// - `verb`: such as `deleted`.
    /// - `open`: what the request was about, such as `topic 'orders'`.
    pub fn interrupted(verb: &str, done: &[&str], open: &str, error: impl Into<Error>) -> Self {
        let error: Error = error.into();
        let was_sent = matches!(error.cluster_error(), Some(ClusterError::Call(call)) if call.is_retriable());
        let open = if was_sent { format!("{open} may or may not have been {verb}") } else { open.to_owned() };
        let prefix = if done.is_empty() { open } else { format!("{verb} only {}; {open}", done.join(", ")) };
        Self::Interrupted(error.prefixed(prefix))
    }

    pub fn refused(refused: Vec<Error>) -> Option<Self> {
        (!refused.is_empty()).then_some(Self::Refused(refused))
    }
}

/// The first error decides the kind and the hint. The message and the ACLs cover all.
impl From<BatchError> for Error {
    fn from(error: BatchError) -> Self {
        let all = match error {
            BatchError::Interrupted(error) => return error,
            BatchError::Refused(all) => all,
        };
        let Some((first, others)) = all.split_first() else {
            return Self::new(ErrorKind::Failed, String::new(), Source::None);
        };
        let mut merged = first.clone().requires(all.iter().filter(|one| one.is_denied()).flat_map(Self::required_acls));
        others.iter().for_each(|other| merged.0.reason += &format!("; {other}"));
        merged
    }
}
