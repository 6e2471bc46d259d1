//! The output of a command that fails: the error, a hint what to do next, and the exit code.

use std::{fmt, io, process::ExitCode};

use anyhow::{Error, Result};
use client::{
    admin::AdminError,
    cluster::{Clash, ClusterError},
    connection::{CallError, ConnectError},
    consumer::ConsumeError,
    escape,
    group::GroupError,
    producer::ProduceError,
};
use metadata::{
    balance::drain::Refusal,
    config::{ResourceType, table},
};
use protocol::ErrorCode;
use serde_json::{Value, json};

use crate::terminal;

const FAILED: u8 = 1;
const USAGE: u8 = 2;
const UNREACHABLE: u8 = 3;

/// A mistake on the command line that clap cannot find.
#[derive(Debug)]
pub(crate) struct Usage(pub(crate) String);

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Usage {}

/// An error that names several things, each on a line of its own.
#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) title: String,
    pub(crate) items: Vec<String>,
}

impl fmt::Display for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.title)?;
        self.items.iter().try_for_each(|item| write!(f, "\n  {}", escape::controls(item)))
    }
}

impl std::error::Error for Listed {}

/// Prints the error, if there is one, and returns the exit code.
pub(crate) fn report(result: Result<()>, json: bool) -> ExitCode {
    report_as("milena", result, json)
}

/// The same for a command that talks to a cluster. The commands that it suggests begin with `program`.
pub(crate) fn report_as(program: &str, result: Result<()>, json: bool) -> ExitCode {
    print(result, |error| match json {
        true => escape::controls(&in_json(error).to_string()).into_owned(),
        false => escape::with_program(&in_words(error, &[]), program),
    })
}

/// The same for an error about the user's own files and options, which may have several lines.
pub(crate) fn report_lines(result: Result<()>) -> ExitCode {
    print(result, |error| in_words(error, &['\n']))
}

fn print(result: Result<()>, show: impl FnOnce(&Error) -> String) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    // The reader has closed the pipe, as `head` does.
    if error.chain().any(|e| e.downcast_ref::<io::Error>().is_some_and(|e| e.kind() == io::ErrorKind::BrokenPipe)) {
        return ExitCode::SUCCESS;
    }
    terminal::to_stderr(&(show(&error) + "\n"));
    ExitCode::from(exit_code(&error))
}

/// The error and its hint for people. Of the control characters in it, only those in `kept` are not escaped.
fn in_words(error: &Error, kept: &[char]) -> String {
    let cause = |cause: &(dyn std::error::Error + 'static)| match cause.is::<Listed>() {
        true => cause.to_string(),
        false => escape::controls_except(&cause.to_string(), kept).into_owned(),
    };
    let hint = hint(error).map(|hint| format!("\n  {hint}")).unwrap_or_default();
    format!("error: {}{hint}", error.chain().map(cause).collect::<Vec<_>>().join(": "))
}

/// The error for programs.
pub(crate) fn in_json(error: &Error) -> Value {
    json!({ "error": format!("{error:#}"), "hint": hint(error), "exit_code": exit_code(error) })
}

fn exit_code(error: &Error) -> u8 {
    match cluster_error(error) {
        Some(ClusterError::Unreachable { .. } | ClusterError::Broker { .. }) => UNREACHABLE,
        _ if error.downcast_ref::<Usage>().is_some() => USAGE,
        _ => FAILED,
    }
}

/// Adds the reason to an error that did not go away with retries: requests for several brokers all went to the same
/// one.
pub(crate) fn because_of(clashes: Vec<Clash>, error: Error) -> Error {
    let may_pass = error.chain().any(|cause| {
        if let Some(error) = cause.downcast_ref::<ConsumeError>() {
            return error.is_retriable();
        }
        matches!(cause.downcast_ref(), Some(GroupError::Refused { code, .. }) if code.is_retriable())
    });
    let may_pass = may_pass
        || cluster_error(&error).is_some_and(ClusterError::is_retriable)
        || refused_with(&error).is_some_and(ErrorCode::is_retriable);
    match clashes.into_iter().next() {
        Some(clash) if may_pass => error.context(clash),
        _ => error,
    }
}

/// The cluster error that caused this one, if any.
fn cluster_error(error: &Error) -> Option<&ClusterError> {
    error.chain().find_map(|cause| {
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
fn refused_with(error: &Error) -> Option<ErrorCode> {
    if let Some(ClusterError::Topic { code, .. }) = cluster_error(error) {
        return Some(*code);
    }
    error.chain().find_map(|cause| match cause.downcast_ref::<AdminError>() {
        Some(AdminError::Refused(refusal)) => Some(refusal.code),
        _ => match cause.downcast_ref::<ProduceError>() {
            Some(ProduceError::Refused { code, .. }) => Some(*code),
            _ => cause.downcast_ref::<client::admin::Refusal>().map(|refusal| refusal.code),
        },
    })
}

/// The most similar config, if a broker refused an unknown one.
fn misspelt(error: &Error) -> Option<&'static str> {
    let refusal = error.chain().find_map(|cause| match cause.downcast_ref::<AdminError>() {
        Some(AdminError::Refused(refusal)) => Some(refusal),
        _ => cause.downcast_ref::<client::admin::Refusal>(),
    })?;
    let (kind, name) = refusal.message.strip_prefix("Unknown ")?.split_once(" config name: ")?;
    let kind = if kind == "topic" { ResourceType::Topic } else { ResourceType::Group };
    table::nearest(kind, name.trim_end_matches('.'))
}

/// What to do next.
fn hint(error: &Error) -> Option<String> {
    if let Some(Clash { .. }) = error.downcast_ref() {
        return Some(
            "So requests for all of them go to the same one. Set advertised.listeners on each broker to an address at which \
             clients and the other brokers can reach it."
                .to_owned(),
        );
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
    if let Some(refusal) = error.downcast_ref::<Refusal>() {
        return Some(match refusal {
            Refusal::TooFewBrokers { .. } => "Start another broker first.".to_owned(),
            Refusal::NoRoom { .. } => "Start another broker first, or delete what is not needed.".to_owned(),
            Refusal::Offline { .. } => "Start that broker, or delete the topic.".to_owned(),
            Refusal::AlsoCordoned { broker, .. } => {
                format!("Drain both brokers with one command, or run `milena cluster drain {broker} --undo` first.")
            }
        });
    }
    if let Some(ConsumeError::OutOfRange { .. }) = error.downcast_ref() {
        return Some("Use --from-beginning to start at the first record, or --offset for one in that range.".into());
    }
    if let Some(GroupError::Refused {
        what: "join",
        code: ErrorCode::INCONSISTENT_GROUP_PROTOCOL | ErrorCode::GROUP_ID_NOT_FOUND,
        ..
    }) = error.downcast_ref()
    {
        return Some("Its members may be of another type: see `milena group list`.".into());
    }
    if let Some(ProduceError::Refused { code: ErrorCode::INVALID_TOPIC_EXCEPTION, .. }) = error.downcast_ref() {
        return Some("Only brokers write to internal topics.".into());
    }
    if let Some(meant) = misspelt(error) {
        return Some(format!("Did you mean {meant}?"));
    }
    let hint = match refused_with(error)? {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            "`milena topic list` shows all topics; `milena topic create NAME` creates one."
        }
        ErrorCode::TOPIC_ALREADY_EXISTS => "`milena topic describe NAME` shows it. Use --if-not-exists to ignore this.",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => {
            "`milena acl check` says who may do what, and `milena acl add` allows it."
        }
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
    use client::admin::Refusal;
    use protocol::types::{BrokerId, TopicPartition};

    use super::*;

    #[test]
    fn a_broker_that_is_not_there_is_told_apart_from_one_that_refuses() {
        let refused = ConnectError::Refused { address: "h:1".to_owned() };
        let unreachable = Error::from(AdminError::from(ClusterError::Unreachable { tried: vec![refused] }));
        assert_eq!(exit_code(&unreachable), UNREACHABLE);
        assert!(hint(&unreachable).unwrap().contains("--bootstrap-server"));

        let refusal = Refusal { code: ErrorCode::TOPIC_ALREADY_EXISTS, message: String::new() };
        let refused = Error::from(AdminError::from(refusal)).context("topic 'x'");
        assert_eq!(exit_code(&refused), FAILED);
        assert!(hint(&refused).unwrap().contains("--if-not-exists"));

        assert_eq!(exit_code(&Error::from(Usage("no".to_owned()))), USAGE);
    }

    #[test]
    fn brokers_with_the_same_address_are_named_where_they_may_be_the_reason() {
        let clashes = || Clash::among([1, 2].map(|id| (BrokerId(id), "localhost:9092".to_owned())));
        let refused = |code| {
            let partition = TopicPartition::new("t", 0);
            Error::from(ProduceError::Refused { partition, code, message: None })
        };
        let elsewhere = because_of(clashes(), refused(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        assert!(format!("{elsewhere:#}").starts_with("brokers 1, 2 all advertise localhost:9092: "), "{elsewhere:#}");
        assert!(hint(&elsewhere).unwrap().contains("advertised.listeners"));
        for other in [
            because_of(Vec::new(), refused(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            because_of(clashes(), refused(ErrorCode::MESSAGE_TOO_LARGE)),
        ] {
            assert!(other.downcast_ref::<Clash>().is_none(), "{other:#}");
        }
    }
}
