//! What the user was trying to do when a command failed. The same error code calls for different hints.

use std::{error::Error, ffi::OsString, sync::OnceLock, time::Duration};

use clap::{ArgMatches, CommandFactory as _};
use client::{Cluster, ClusterOptions, cluster::ClusterError};
use metadata::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use protocol::ErrorCode;
use tools::failure::{cluster_error, refused_with};

/// How long a failed command looks at the cluster for the sake of its hint.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);

static WORDS: OnceLock<Vec<OsString>> = OnceLock::new();

/// Keeps the command line of this process. It is parsed again only if the command fails.
pub(crate) fn remember(words: &[OsString]) {
    WORDS.get_or_init(|| words.to_vec());
}

/// A command that has failed. By default, nothing is known about it.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// Its words without arguments, such as `topic create`.
    pub(super) command: String,
    arguments: ArgMatches,
    /// The bootstrap servers, with commas between them.
    pub(super) servers: String,
    /// The user who has logged in by SASL.
    pub(super) user: Option<String>,
    /// How many brokers are up, if the error may depend on that.
    pub(super) brokers: Option<usize>,
    /// The topic that the coordinator would need, if it does not exist.
    pub(super) missing_topic: Option<&'static str>,
}

impl Attempt {
    /// The command of this process.
    pub(super) fn of(options: &ClusterOptions) -> Self {
        let words = WORDS.get().into_iter().flatten();
        let mut arguments = crate::Cli::command().try_get_matches_from(words).unwrap_or_default();
        let mut command = Vec::new();
        while let Some((name, inner)) = arguments.remove_subcommand() {
            command.push(name);
            arguments = inner;
        }
        let user = options.connect.login.as_ref().map(|login| login.user.clone());
        Self { command: command.join(" "), arguments, servers: options.bootstrap.join(","), user, ..Self::default() }
    }

    /// Asks the cluster for what tells the causes of this error apart. Without an answer, the hint is more general.
    pub(super) async fn look_at(&mut self, cluster: &Cluster, error: &(dyn Error + 'static)) {
        let topic = match (cluster_error(error), refused_with(error)) {
            (Some(ClusterError::Coordinator { .. }), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE)) => {
                Some(CONSUMER_OFFSETS)
            }
            (Some(ClusterError::TransactionCoordinator { .. }), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE)) => {
                Some(TRANSACTION_STATE)
            }
            (_, Some(ErrorCode::INVALID_REPLICATION_FACTOR)) => None,
            _ => return,
        };
        let asked = tokio::time::timeout(LOOK_TIMEOUT, cluster.metadata(Some(topic.as_slice()), false)).await;
        let Ok(Ok(metadata)) = asked else { return };
        self.brokers = Some(metadata.brokers.len());
        let is_missing = metadata.topics.iter().any(|topic| topic.error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        self.missing_topic = topic.filter(|_| is_missing);
    }

    /// The values of the arguments that have one of these fields in the struct of the command.
    pub(super) fn values(&self, fields: &[&str]) -> Vec<&str> {
        let raw = fields.iter().filter_map(|field| self.arguments.try_get_raw(field).ok().flatten());
        raw.flatten().filter_map(|value| value.to_str()).collect()
    }

    pub(super) fn value(&self, field: &str) -> Option<&str> {
        self.values(&[field]).pop()
    }

    /// The topics that the command names.
    pub(super) fn topics(&self) -> Vec<&str> {
        let is_of_topics = self.command.starts_with("topic ") || self.value("kind") == Some("topic");
        let words =
            self.values(if is_of_topics { &["topic", "topics", "name", "names"] } else { &["topic", "topics"] });
        words.into_iter().flat_map(|word| word.split(',')).collect()
    }

    /// The groups that the command names.
    pub(super) fn groups(&self) -> Vec<&str> {
        self.values(if self.value("kind") == Some("group") { &["name"] } else { &["group", "groups"] })
    }
}

/// Those of `names` that the error is about, or all of them if it names none.
pub(super) fn named<'a>(names: Vec<&'a str>, error: &(dyn Error + 'static)) -> Vec<&'a str> {
    let message = tools::error::message(error);
    let some = names.iter().copied().filter(|name| message.contains(&format!("'{name}'"))).collect::<Vec<_>>();
    if some.is_empty() { names } else { some }
}
