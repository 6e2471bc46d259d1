//! The output of a command that fails: the error, a hint what to do next, and the exit code.

use std::{fmt, io, process::ExitCode};

use anyhow::{Error, Result};
use client::{
    Cluster, ClusterOptions,
    cluster::{Clash, ClusterError},
    escape,
};
use protocol::ErrorCode;
pub(crate) use tools::error::Usage;
use tools::{
    ToJson as _,
    failure::{Failure, Origin, cluster_error, refused_with},
};

use crate::terminal;

mod attempt;
mod hint;
pub(crate) mod rights;

use attempt::Attempt;
pub(crate) use attempt::remember;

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
        true => escape::controls(&failure(error, program).to_json().to_string()).into_owned(),
        false => in_words(error, program, &[]),
    })
}

/// The same for an error about the user's own files and options, which may have several lines.
pub(crate) fn report_lines(result: Result<()>) -> ExitCode {
    print(result, |error| in_words(error, "milena", &['\n']))
}

fn print(result: Result<()>, show: impl FnOnce(&Error) -> String) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    // The reader has closed the pipe, as `head` does.
    if error.chain().any(|e| e.downcast_ref::<io::Error>().is_some_and(|e| e.kind() == io::ErrorKind::BrokenPipe)) {
        return ExitCode::SUCCESS;
    }
    terminal::to_stderr(&(show(&error) + "\n"));
    ExitCode::from(Failure::of(error.as_ref()).status as u8)
}

/// The error and its hint for people. Of the control characters in it, only those in `kept` are not escaped.
fn in_words(error: &Error, program: &str, kept: &[char]) -> String {
    let cause = |cause: &(dyn std::error::Error + 'static)| match cause.is::<Listed>() {
        true => cause.to_string(),
        false => escape::controls_except(&cause.to_string(), kept).into_owned(),
    };
    let message = tools::error::causes(error.as_ref()).map(cause).collect::<Vec<_>>().join(": ");
    let hint = failure(error, program).hint.unwrap_or_default();
    let hint = hint.lines().map(|line| format!("\n  {}", escape::controls(line))).collect::<String>();
    format!("error: {}{hint}", escape::with_program(&message, program))
}

/// The error with the best hint that is known. The commands in the hint begin with `program`.
pub(crate) fn failure(error: &Error, program: &str) -> Failure {
    let unknown = Attempt::default();
    let (error, attempt) = match error.downcast_ref::<During>() {
        Some(During { error, attempt }) => (error, attempt),
        None => (error, &unknown),
    };
    let failure = Failure::with_origin(error.as_ref(), &attempt.origin);
    // Another user has to grant rights, so that command begins differently.
    let hint = rights::hint(error, attempt).or_else(|| {
        let hint = hint::of(error, attempt).or(failure.hint)?;
        Some(escape::with_program(&hint, program))
    });
    Failure { hint, ..failure }
}

/// An error, and what the user was trying to do. Its text is that of the error.
#[derive(Debug)]
struct During {
    error: Error,
    attempt: Attempt,
}

impl fmt::Display for During {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.error)
    }
}

impl std::error::Error for During {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.error.as_ref())
    }
}

/// Adds to the error of a command what its hint depends on: the command line, the user, and the state of the cluster.
pub(crate) async fn explain(
    error: Error,
    options: &ClusterOptions,
    origin: &Origin,
    cluster: Option<Cluster>,
) -> Error {
    let error = because_of(cluster.as_ref().map(Cluster::clashes).unwrap_or_default(), error);
    let mut attempt = Attempt::of(options, origin);
    if let Some(cluster) = &cluster {
        attempt.look_at(cluster, tools::failure::first(error.as_ref())).await;
    }
    During { error, attempt }.into()
}

/// Adds to an error that the change of its command may still take effect, if that is so.
pub(crate) fn with_doubt(error: Error, options: &ClusterOptions) -> Error {
    match tools::failure::may_take_effect(&options.connect.last_change, error.as_ref()) {
        true => error.context("the change is not confirmed, and may still take effect"),
        false => error,
    }
}

/// Adds the reason to an error that did not go away with retries: requests for several brokers all went to the same
/// one.
fn because_of(clashes: Vec<Clash>, error: Error) -> Error {
    let may_pass = cluster_error(error.as_ref()).is_some_and(ClusterError::is_retriable)
        || refused_with(error.as_ref()).is_some_and(ErrorCode::is_retriable);
    match clashes.into_iter().next() {
        Some(clash) if may_pass => error.context(clash),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use client::{
        admin::{AdminError, Refusal},
        connection::ConnectError,
        producer::ProduceError,
    };
    use protocol::types::{BrokerId, TopicPartition};
    use tools::failure::Status;

    use super::*;

    fn failure(error: &Error) -> Failure {
        super::failure(error, "milena")
    }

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
