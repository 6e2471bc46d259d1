//! What a user learns about an operation that has failed: the error, what to do next, and the exit code.

use std::error::Error;

use client::{
    admin::{AdminError, Refusal},
    cluster::ClusterError,
    consumer::ConsumeError,
    group::GroupError,
    producer::ProduceError,
};
use protocol::ErrorCode;
use serde_json::{Value, json};

use crate::{
    ToJson,
    error::{BatchError, Usage, chain, message},
    schemas::SchemaError,
};

mod connection;
mod hint;
mod origin;
mod unconfirmed;

pub use origin::Origin;
pub use unconfirmed::may_take_effect;

/// The kind of a failure. Its number is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Failed = 1,
    /// The input is wrong, whatever the state of the cluster.
    Usage = 2,
    /// No broker could be reached.
    Unreachable = 3,
}

/// An error, explained.
#[derive(Debug)]
pub struct Failure {
    pub message: String,
    /// What to do next. Commands are between backticks.
    pub hint: Option<String>,
    pub status: Status,
}

impl Failure {
    #[must_use]
    pub fn of(error: &(dyn Error + 'static)) -> Self {
        Self::with_origin(error, &Origin::default())
    }

    /// The same, with a hint that names where the servers and the login come from.
    #[must_use]
    pub fn with_origin(error: &(dyn Error + 'static), origin: &Origin) -> Self {
        let status = match cluster_error(error) {
            Some(ClusterError::Unreachable { .. } | ClusterError::Broker { .. }) => Status::Unreachable,
            _ if chain(error)
                .any(|it| it.downcast_ref::<SchemaError>().is_some_and(|it| it.is(&[registry::Code::UNREACHABLE]))) =>
            {
                Status::Unreachable
            }
            _ if chain(error).any(|cause| cause.is::<Usage>()) => Status::Usage,
            _ => Status::Failed,
        };
        Self { message: message(error), hint: hint::of(first(error), origin), status }
    }
}

impl ToJson for Failure {
    fn to_json(&self) -> Value {
        json!({ "error": self.message, "hint": self.hint, "exit_code": self.status as u8 })
    }
}

/// The error that a hint is about. Of a batch with several refusals, this is the first.
#[must_use]
pub fn first<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    match chain(error).find_map(|cause| cause.downcast_ref::<BatchError>()?.all().first()) {
        Some(first) => first,
        None => error,
    }
}

/// The cluster error that caused this one, if any.
#[must_use]
pub fn cluster_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a ClusterError> {
    chain(error).find_map(|cause| {
        if let Some(AdminError::Cluster(error)) = cause.downcast_ref() {
            Some(error)
        } else if let Some(ProduceError::Cluster(error)) = cause.downcast_ref() {
            Some(error)
        } else if let Some(ConsumeError::Cluster(error)) = cause.downcast_ref() {
            Some(error)
        } else if let Some(GroupError::Cluster(error) | GroupError::Consume(ConsumeError::Cluster(error))) =
            cause.downcast_ref()
        {
            Some(error)
        } else {
            cause.downcast_ref()
        }
    })
}

/// The code that a broker refused the request with, if that caused this error.
#[must_use]
pub fn refused_with(error: &(dyn Error + 'static)) -> Option<ErrorCode> {
    if let Some(
        ClusterError::Topic { code, .. }
        | ClusterError::Coordinator { code, .. }
        | ClusterError::TransactionCoordinator { code, .. },
    ) = cluster_error(error)
    {
        return Some(*code);
    }
    refusal(error).map(|refusal| refusal.code).or_else(|| {
        chain(error).find_map(|cause| {
            if let Some(
                ProduceError::Refused { code, .. }
                | ProduceError::NoProducerId { code }
                | ProduceError::Transaction { code, .. },
            ) = cause.downcast_ref()
            {
                return Some(*code);
            }
            let of_consumer = match cause.downcast_ref() {
                Some(GroupError::Refused { code, .. }) => return Some(*code),
                Some(GroupError::Consume(error)) => Some(error),
                _ => cause.downcast_ref(),
            };
            match of_consumer {
                Some(ConsumeError::Partition { code, .. } | ConsumeError::Fetch { code }) => Some(*code),
                _ => cause.downcast_ref().copied(),
            }
        })
    })
}

/// Whether the ACLs do not allow what was asked for.
#[must_use]
pub fn is_denied(error: &(dyn Error + 'static)) -> bool {
    matches!(
        refused_with(error),
        Some(
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
                | ErrorCode::GROUP_AUTHORIZATION_FAILED
                | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        )
    )
}

/// Whether the topic or group that was asked for does not exist.
#[must_use]
pub fn is_absent(error: &(dyn Error + 'static)) -> bool {
    matches!(
        refused_with(error),
        Some(
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION | ErrorCode::GROUP_ID_NOT_FOUND
        )
    )
}

fn refusal<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Refusal> {
    chain(error).find_map(|cause| match cause.downcast_ref() {
        Some(AdminError::Refused(refusal)) => Some(refusal),
        _ => cause.downcast_ref(),
    })
}

#[cfg(test)]
mod tests {
    use client::connection::ConnectError;

    use super::*;
    use crate::error::{OperationError, about};

    #[test]
    fn the_error_of_an_operation_keeps_the_hint_and_the_exit_code_of_its_cause() {
        let tried = vec![ConnectError::Refused { address: "h:1".to_owned() }];
        let cause = AdminError::from(ClusterError::Unreachable { tried });
        let failure = Failure::of(&OperationError::from(cause.clone()));
        assert_eq!((failure.message, failure.status), (cause.to_string(), Status::Unreachable));

        let exists =
            |name| about("topic", name)(Refusal { code: ErrorCode::TOPIC_ALREADY_EXISTS, message: String::new() });
        let one = Failure::of(&BatchError::Refused(vec![exists("a")]));
        assert_eq!(one.message, "topic 'a': it already exists (TOPIC_ALREADY_EXISTS)");
        assert!(one.hint.unwrap().contains("--if-not-exists"));
        let both = Failure::of(&BatchError::Refused(vec![exists("a"), exists("b")])).message;
        assert!(both.starts_with(&one.message) && both.contains("; topic 'b': it already exists"), "{both}");
    }
}
