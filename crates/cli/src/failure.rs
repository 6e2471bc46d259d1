//! The output of a command that fails: the error, a hint what to do next, and the exit code.

use std::{fmt, io, process::ExitCode};

use anyhow::{Error, Result};
use client::{
    cluster::{Clash, ClusterError},
    consumer::ConsumeError,
    escape,
    group::GroupError,
    producer::ProduceError,
};
use metadata::balance::drain::Refusal;
use protocol::ErrorCode;
pub(crate) use tools::error::Usage;
use tools::{
    ToJson as _,
    failure::{Failure, cluster_error, refused_with},
};

use crate::terminal;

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
        true => escape::controls(&failure(error).to_json().to_string()).into_owned(),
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
    ExitCode::from(failure(&error).status as u8)
}

/// The error and its hint for people. Of the control characters in it, only those in `kept` are not escaped.
fn in_words(error: &Error, kept: &[char]) -> String {
    let cause = |cause: &(dyn std::error::Error + 'static)| match cause.is::<Listed>() {
        true => cause.to_string(),
        false => escape::controls_except(&cause.to_string(), kept).into_owned(),
    };
    let hint = failure(error).hint.map(|hint| format!("\n  {hint}")).unwrap_or_default();
    format!("error: {}{hint}", tools::error::causes(error.as_ref()).map(cause).collect::<Vec<_>>().join(": "))
}

fn failure(error: &Error) -> Failure {
    let failure = Failure::of(error.as_ref());
    Failure { hint: own_hint(error).or(failure.hint), ..failure }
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
        || cluster_error(error.as_ref()).is_some_and(ClusterError::is_retriable)
        || refused_with(error.as_ref()).is_some_and(ErrorCode::is_retriable);
    match clashes.into_iter().next() {
        Some(clash) if may_pass => error.context(clash),
        _ => error,
    }
}

/// What to do next, if the error has a meaning that only the command line knows.
fn own_hint(error: &Error) -> Option<String> {
    if let Some(Clash { .. }) = error.downcast_ref() {
        return Some(
            "So requests for all of them go to the same one. Set advertised.listeners on each broker to an address at which \
             clients and the other brokers can reach it."
                .to_owned(),
        );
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
    None
}

#[cfg(test)]
mod tests {
    use client::{
        admin::{AdminError, Refusal},
        connection::ConnectError,
    };
    use protocol::types::{BrokerId, TopicPartition};
    use tools::failure::Status;

    use super::*;

    #[test]
    fn a_broker_that_is_not_there_is_told_apart_from_one_that_refuses() {
        let refused = ConnectError::Refused { address: "h:1".to_owned() };
        let unreachable = Error::from(AdminError::from(ClusterError::Unreachable { tried: vec![refused] }));
        assert_eq!(failure(&unreachable).status, Status::Unreachable);
        assert!(failure(&unreachable).hint.unwrap().contains("--bootstrap-server"));

        let refusal = Refusal { code: ErrorCode::TOPIC_ALREADY_EXISTS, message: String::new() };
        let refused = Error::from(AdminError::from(refusal)).context("topic 'x'");
        assert_eq!(failure(&refused).status, Status::Failed);
        assert!(failure(&refused).hint.unwrap().contains("--if-not-exists"));

        assert_eq!(failure(&Error::from(Usage("no".to_owned()))).status, Status::Usage);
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
        assert!(failure(&elsewhere).hint.unwrap().contains("advertised.listeners"));
        for other in [
            because_of(Vec::new(), refused(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            because_of(clashes(), refused(ErrorCode::MESSAGE_TOO_LARGE)),
        ] {
            assert!(other.downcast_ref::<Clash>().is_none(), "{other:#}");
        }
    }
}
