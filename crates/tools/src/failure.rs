//! What a user learns about an operation that has failed: the error, what to do next, and the exit code.

use std::error::Error;

use client::{
    admin::{AdminError, Refusal},
    cluster::ClusterError,
    connection::{CallError, ConnectError},
    consumer::ConsumeError,
    escape,
    group::GroupError,
    producer::ProduceError,
};
use metadata::config::{ResourceType, table};
use protocol::ErrorCode;
use serde_json::{Value, json};

use crate::{
    ToJson,
    error::{Usage, chain, message},
};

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
        let status = match cluster_error(error) {
            Some(ClusterError::Unreachable { .. } | ClusterError::Broker { .. }) => Status::Unreachable,
            _ if chain(error).any(|cause| cause.is::<Usage>()) => Status::Usage,
            _ => Status::Failed,
        };
        Self { message: message(error), hint: hint(error), status }
    }
}

impl ToJson for Failure {
    fn to_json(&self) -> Value {
        json!({ "error": self.message, "hint": self.hint, "exit_code": self.status as u8 })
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
        chain(error).find_map(|cause| match cause.downcast_ref() {
            Some(ProduceError::Refused { code, .. }) => Some(*code),
            _ => None,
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

/// The most similar config, if a broker refused an unknown one.
fn misspelt(error: &(dyn Error + 'static)) -> Option<&'static str> {
    let (kind, name) = refusal(error)?.message.strip_prefix("Unknown ")?.split_once(" config name: ")?;
    let kind = if kind == "topic" { ResourceType::Topic } else { ResourceType::Group };
    table::nearest(kind, name.trim_end_matches('.'))
}

/// A right that a denied request needs, in the words of `acl check`. What the error does not name is a placeholder.
fn right(error: &(dyn Error + 'static)) -> String {
    // A name that begins with a dash would be taken for an option.
    let word = |name: &str| if name.starts_with('-') { "NAME".to_owned() } else { escape::for_shell(name).to_string() };
    if let Some(ProduceError::Refused { partition, code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, .. }) =
        chain(error).find_map(|cause| cause.downcast_ref())
    {
        return format!("produce {}", word(&partition.topic));
    }
    match (cluster_error(error), refused_with(error)) {
        (Some(ClusterError::Topic { topic, .. }), _) => format!("describe topic {}", word(topic)),
        (Some(ClusterError::Coordinator { group, .. }), _) => format!("describe group {}", word(group)),
        (Some(ClusterError::TransactionCoordinator { transactional_id, .. }), _) => {
            format!("describe transactional-id {}", word(transactional_id))
        }
        (_, Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)) => "describe topic TOPIC".to_owned(),
        (_, Some(ErrorCode::GROUP_AUTHORIZATION_FAILED)) => "describe group GROUP".to_owned(),
        (_, Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)) => "describe transactional-id ID".to_owned(),
        _ => "describe cluster".to_owned(),
    }
}

fn hint(error: &(dyn Error + 'static)) -> Option<String> {
    if is_denied(error) {
        return Some(format!(
            "`milena acl check User:NAME {}` checks one right of the user NAME; `acl add --help` lists the others, \
             and how to grant them. That takes the --command-config of an administrator.",
            right(error)
        ));
    }
    match cluster_error(error) {
        Some(ClusterError::Unreachable { tried }) => return Some(connect_hint(tried)),
        Some(ClusterError::Broker { .. }) => {
            return Some(
                "The cluster answered, but this broker did not. It may be down (see `milena cluster describe`), or its \
                 advertised.listeners may name an address that does not work from here."
                    .to_owned(),
            );
        }
        Some(ClusterError::Call(CallError::Unsupported { theirs: None, .. })) => {
            return Some(
                "This may be the port of a controller; brokers and controllers support different requests.".to_owned(),
            );
        }
        Some(ClusterError::Coordinator { .. } | ClusterError::TransactionCoordinator { .. }) => {
            return Some(
                "If this does not pass, the cluster may have fewer brokers than offsets.topic.replication.factor or \
                 transaction.state.log.replication.factor asks for: see the log of a broker."
                    .to_owned(),
            );
        }
        Some(ClusterError::Call(CallError::Closed { reason: None, .. })) => {
            return Some(
                "If the listener wants a login, --command-config has to say who you are. The log of the broker has \
                 the reason."
                    .to_owned(),
            );
        }
        Some(ClusterError::Call(CallError::TimedOut { .. })) => {
            return Some(
                "Use --timeout to wait longer; `milena cluster describe` shows which nodes are down.".to_owned(),
            );
        }
        _ => {}
    }
    if let Some(meant) = misspelt(error) {
        return Some(format!("Did you mean {meant}?"));
    }
    let hint = match refused_with(error)? {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            "`milena topic list` shows all topics; `milena topic create NAME` creates one."
        }
        ErrorCode::TOPIC_ALREADY_EXISTS => "`milena topic describe NAME` shows it. Use --if-not-exists to ignore this.",
        ErrorCode::INVALID_REPLICATION_FACTOR => "`milena cluster describe` shows the brokers.",
        ErrorCode::GROUP_ID_NOT_FOUND => "`milena group list` shows all groups.",
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID => {
            "The group's members must leave first; `milena group describe GROUP` shows them."
        }
        ErrorCode::INVALID_TOPIC_EXCEPTION => {
            "Use 1 to 249 of the characters a-z A-Z 0-9 . _ - and neither '.' nor '..' as the whole name."
        }
        ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_ENOUGH_REPLICAS | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND => {
            "`milena cluster describe` shows which brokers are down, and which partitions suffer from it."
        }
        ErrorCode::MISMATCHED_ENDPOINT_TYPE => "This is the port of a controller; --bootstrap-server needs a broker's.",
        ErrorCode::MESSAGE_TOO_LARGE => "The topic's max.message.bytes limits the size of a batch.",
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => "A member of the group reads the topic; it must leave first.",
        _ => return None,
    };
    Some(hint.to_owned())
}

fn connect_hint(tried: &[ConnectError]) -> String {
    let hint = match tried.first() {
        Some(ConnectError::Address { .. }) => "Write --bootstrap-server as host:port, for example localhost:9092.",
        Some(ConnectError::NotKafka { .. } | ConnectError::Refusal { .. }) => {
            "Does the listener want TLS or a login? --command-config names the file that says how."
        }
        Some(ConnectError::Tls { .. }) => {
            "The file of --command-config says whom to trust (ssl.truststore.location), and whether to use TLS at all."
        }
        Some(ConnectError::Login { .. }) => "--command-config names the file that says who you are.",
        Some(ConnectError::TimedOut { .. }) => "Is there a firewall? Use --bootstrap-server for another address.",
        _ => "Is the broker running? Use --bootstrap-server for another address.",
    };
    hint.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{BatchError, OperationError, about};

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
