//! What the user was trying to do when a command failed. The same error code calls for different hints.

use std::{cell::RefCell, error::Error, ffi::OsString, time::Duration};

use clap::{ArgMatches, CommandFactory as _};
use client::{Admin, Cluster, ClusterOptions, cluster::ClusterError};
use metadata::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use protocol::{ErrorCode, sorted::SortedSet};
use tools::{
    consume::Topics,
    failure::{Origin, cluster_error, is_denied, refused_with},
};

/// How long a failed command looks at the cluster for the sake of its hint.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);

/// How many topics of a pattern a hint names. For more, it has a placeholder.
const MATCHES_MAX: usize = 10;

thread_local! {
    static WORDS: RefCell<Vec<OsString>> = const { RefCell::new(Vec::new()) };
}

/// Keeps the command line of this thread. It is parsed again only if the command fails.
pub(crate) fn remember(words: &[OsString]) {
    WORDS.set(words.to_vec());
}

/// A command that has failed. By default, nothing is known about it.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// Its words without arguments, such as `topic create`.
    pub(super) command: String,
    arguments: ArgMatches,
    /// The bootstrap servers, with commas between them.
    pub(super) servers: String,
    pub(super) origin: Origin,
    /// The topics that the patterns of `--regex` match, or that `--all-topics` means, if the hint needs them.
    matches: Vec<String>,
    /// The user who has logged in by SASL.
    pub(super) user: Option<String>,
    /// How many brokers are up, if the error may depend on that.
    pub(super) brokers: Option<usize>,
    /// The topic that the coordinator would need, if it does not exist.
    pub(super) missing_topic: Option<&'static str>,
}

impl Attempt {
    /// The command of this thread.
    pub(super) fn of(options: &ClusterOptions, origin: &Origin) -> Self {
        let words = WORDS.with_borrow(Vec::clone);
        let mut arguments = crate::Cli::command().try_get_matches_from(words).unwrap_or_default();
        let mut command = Vec::new();
        while let Some((name, inner)) = arguments.remove_subcommand() {
            command.push(name);
            arguments = inner;
        }
        let user = options.connect.login.as_ref().map(|login| login.user.clone());
        let (servers, origin) = (options.bootstrap.join(","), origin.clone());
        Self { command: command.join(" "), arguments, servers, origin, user, ..Self::default() }
    }

    /// Asks the cluster for what tells the causes of this error apart. Without an answer, the hint is more general.
    pub(super) async fn look_at(&mut self, cluster: &Cluster, error: &(dyn Error + 'static)) {
        if self.has_patterns() && is_denied(error) {
            self.matches = self.find_matches(cluster).await.unwrap_or_default();
        }
        if self.means_all_topics() && is_denied(error) {
            self.matches = self.find_topics_of_group(cluster).await.unwrap_or_default();
        }
        // The error knows at least one of them.
        if let Some(ClusterError::Topic { topic, .. }) = cluster_error(error).filter(|_| self.matches.is_empty()) {
            self.matches.push(topic.clone());
        }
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

    /// Whether the command takes its topics as regular expressions.
    pub(super) fn has_patterns(&self) -> bool {
        self.value("regex") == Some("true")
    }

    fn means_all_topics(&self) -> bool {
        self.value("all_topics") == Some("true")
    }

    async fn find_topics_of_group(&self, cluster: &Cluster) -> Option<Vec<String>> {
        // A file has topics of its own. It may be a pipe, which cannot be read again.
        let group = self.value("to_group").or(self.value("group")).filter(|_| self.value("from_file").is_none())?;
        let admin = Admin::new(cluster.clone());
        let found = tokio::time::timeout(LOOK_TIMEOUT, admin.committed_offsets(group, None)).await.ok()?.ok()?;
        let topics = found.into_keys().map(|partition| partition.topic).collect::<SortedSet<_>>();
        (topics.len() <= MATCHES_MAX).then(|| topics.iter().cloned().collect())
    }

    async fn find_matches(&self, cluster: &Cluster) -> Option<Vec<String>> {
        let patterns = self.values(&["topics"]).into_iter().map(str::to_owned).collect::<Vec<_>>();
        let topics = Topics::matching(&patterns).ok()?;
        let found = tokio::time::timeout(LOOK_TIMEOUT, topics.find(cluster)).await.ok()?.ok()?;
        (found.len() <= MATCHES_MAX).then(|| found.into_iter().map(|topic| topic.name).collect())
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
        if self.has_patterns() || self.means_all_topics() {
            return self.matches.iter().map(String::as_str).collect();
        }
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
