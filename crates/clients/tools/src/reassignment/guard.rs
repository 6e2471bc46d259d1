//! Why a reassignment is rejected or does not complete.

use client::{
    admin::{AdminError, Refusal},
    escape::for_shell,
};
use metadata::balance::drain;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tools_common::{Error, Guard, human};

use super::{
    STALL_TIMEOUT, StallCause, StaticCordon,
    text::{abridged, counted, duration, plural, size},
};

const FAILURES_LISTED_MAX: usize = 10;
const TO_ZERO: &str = "to 0 bytes per second, so nothing would move; set a higher throttle, as in --max 64MiB";

#[derive(Debug, thiserror::Error)]
pub enum ReassignmentGuard {
    #[error("broker {0} does not exist; `milena cluster describe` lists the brokers")]
    UnknownBroker(BrokerId),
    #[error(
        "{} {} hidden from this user, so the plan would be incomplete: DESCRIBE permission on all topics is required",
        counted(*.0, "topic"), plural(*.0, "is", "are")
    )]
    HiddenTopics(usize),
    #[error("the cluster throttles reassignments {TO_ZERO}")]
    ZeroThrottle,
    #[error("broker {0} throttles moves between its log directories {TO_ZERO}")]
    ZeroLogDirThrottle(BrokerId),
    /// Unlike the planner's error, this does not suggest lowering the replication factor. `missing` brokers are needed
    /// in addition to those that are `down`.
    #[error("{cause}; {}", start_brokers(.down, *.missing))]
    TooFewLiveBrokers { cause: drain::Refusal, down: Vec<BrokerId>, missing: usize },
    #[error(
        "{partition} would span fewer racks than milena.min.insync.racks={min_racks}; keep a replica in another rack, \
         or lower that config first"
    )]
    BelowMinRacks { partition: TopicPartition, min_racks: usize },
    #[error("broker {0} is still cordoned: {1}")]
    BrokerStillCordoned(BrokerId, StaticCordon),

    #[error("interrupted; run the command again to resume")]
    Interrupted,
    #[error(
        "interrupted; reassignments in progress continue unless you cancel them with `milena cluster balance --stop`; \
         run the command again to resume"
    )]
    InterruptedWhileCopying,
    #[error("interrupted; log directory moves in progress continue; run the command again to resume")]
    LogDirMovesInterrupted,
    #[error("another command canceled the reassignment of {}", counted(*.0, "partition"))]
    CancelledElsewhere(usize),
    #[error("{} could not be moved:", counted(.0.len(), "partition"))]
    NotMoved(SortedMap<TopicPartition, MoveFailure>),
    #[error("some reassignments could not be canceled:")]
    NotCancelled(Vec<CancelFailure>),
    #[error("broker {broker} did not become the leader of {partition}: {cause}")]
    ElectionFailed { broker: BrokerId, partition: TopicPartition, cause: Refusal },

    #[error("broker {broker} has no log directory {path}; it has {}", .known.join(", "))]
    UnknownLogDir { broker: BrokerId, path: String, known: Vec<String> },
    #[error(
        "log directory {path} on broker {broker} is offline, and the broker cannot move replicas until it is fixed"
    )]
    LogDirOffline { broker: BrokerId, path: String },
    #[error(
        "broker {broker} has no other log directory that accepts new partitions; {}, or drain the whole broker with \
         `milena cluster drain {broker}`",
        provide_log_dir(*.broker, .cordoned.as_deref())
    )]
    NoOtherLogDir { broker: BrokerId, cordoned: Option<String> },
    #[error(
        "the other log directories on broker {broker} have {} available, but {} is required; add disk space, delete \
         old records with `milena topic trim TOPIC --before TIME`, or drain the whole broker with `milena cluster \
         drain {broker}`",
        size(*.available), size(*.needed)
    )]
    LogDirsFull { broker: BrokerId, available: u64, needed: u64 },
    #[error("{path} is not empty yet: broker {broker} just opened a log there. Run this command again")]
    LogDirNotEmpty { broker: BrokerId, path: String },
    #[error(
        "{path} may not be empty: broker {broker} cannot open {}, and can only move open logs. Follow the steps in \
         `milena cluster describe`, then run this command again",
        abridged(.partitions)
    )]
    UnopenedLogs { broker: BrokerId, path: String, partitions: Vec<TopicPartition> },
    #[error("{path} on broker {broker} is still cordoned: {cordon}")]
    LogDirStillCordoned { broker: BrokerId, path: String, cordon: StaticCordon },

    #[error("broker {0} is not registered; `milena cluster describe` lists the brokers")]
    BrokerNotListed(BrokerId),
    #[error(
        "broker {broker} still has {}; `milena cluster drain {broker}` moves them to other brokers",
        counted(*.replicas, "replica")
    )]
    BrokerNotEmpty { broker: BrokerId, replicas: usize },
    #[error("broker {0} is running; stop it first")]
    BrokerRunning(BrokerId),
    #[error("broker {0} is unreachable from here, but still running; stop it first")]
    BrokerNotFenced(BrokerId),
    #[error("node {0} is a voter in the metadata quorum; first run `milena controller remove {0}`")]
    DynamicVoter(BrokerId),
    #[error(
        "node {0} is a voter in a static quorum (controller.quorum.voters); start a new node with ID {0} instead, or \
         make the quorum dynamic with `milena feature upgrade kraft.version=1`"
    )]
    StaticVoter(BrokerId),
}

impl Guard for ReassignmentGuard {
    fn items(&self) -> Vec<String> {
        match self {
            Self::NotMoved(failures) => {
                failures.iter().take(FAILURES_LISTED_MAX).map(|(name, failure)| format!("{name}: {failure}")).collect()
            }
            Self::NotCancelled(failures) => {
                failures.iter().map(ToString::to_string).collect::<SortedSet<_>>().into_iter().collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Why one partition was not moved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveFailure {
    #[error("{0}")]
    Rejected(Refusal),
    #[error("another command changed its assignment")]
    ChangedElsewhere,
    #[error("its topic was deleted")]
    TopicDeleted,
    #[error("it has no leader to replicate from")]
    Offline,
    #[error("the destination broker's disk is full")]
    DiskFull,
    #[error("{}. That broker is down; run the command again", timed_out(*.0))]
    DestinationDown(BrokerId),
    #[error("{}: {}", timed_out(*.destination), StallCause::CorruptLeader(*.leader))]
    CorruptLeader { destination: BrokerId, leader: BrokerId },
    #[error("{}. Raise --max if producers write faster than the throttle", timed_out(*.0))]
    Stalled(BrokerId),
    #[error("the move was canceled or failed; check the broker log")]
    LogDirCopyAborted,
    #[error("the move made no progress for {}", duration(STALL_TIMEOUT))]
    LogDirCopyStalled,
}

/// Why some moves were not cancelled.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CancelFailure {
    #[error("still being reassigned: {}. {cause}", abridged(.partitions))]
    Reassignments { partitions: Vec<TopicPartition>, cause: Refusal },
    #[error("broker {0}: {1}")]
    Broker(BrokerId, AdminError),
    #[error(
        "broker {broker} cannot move a replica back into a cordoned log directory; run `milena cluster drain {broker} \
         --dir {} --undo`, then run this command again",
        for_shell(.path)
    )]
    CordonedLogDir { broker: BrokerId, path: String },
    #[error("{partition} on broker {broker}: {cause}")]
    LogDirMove { broker: BrokerId, partition: TopicPartition, cause: Refusal },
}

pub(super) fn check_all_moved(failures: SortedMap<TopicPartition, MoveFailure>) -> Result<(), Error> {
    if failures.is_empty() { Ok(()) } else { Err(ReassignmentGuard::NotMoved(failures).into()) }
}

fn timed_out(destination: BrokerId) -> String {
    format!("the new replica on broker {destination} made no progress for {}", duration(STALL_TIMEOUT))
}

fn start_brokers(down: &[BrokerId], missing: usize) -> String {
    let (s, is) = if down.len() == 1 { ("", "is") } else { ("s", "are") };
    let more = if missing == 0 { String::new() } else { format!(", and {}", counted(missing, "new broker")) };
    format!("start broker{s} {}, which {is} down or hung{more}", human::list(down))
}

fn provide_log_dir(broker: BrokerId, cordoned: Option<&str>) -> String {
    match cordoned {
        Some(path) => format!("uncordon one with `milena cluster drain {broker} --dir {} --undo`", for_shell(path)),
        None => "add one to its log.dirs".to_owned(),
    }
}
