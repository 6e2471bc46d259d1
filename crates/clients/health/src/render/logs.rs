//! Corrupt, missing and inaccessible log files.

use std::fmt;

use client::escape::operands;
use metadata::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE, is_internal};
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{LogFault, LogFaultKind, RepairState, RepairStatus},
    types::BrokerId,
};
use tools_common::human;

use super::{UNKNOWN_FAULT, counted, name, partitions, topics_of, verb, when};
use crate::{
    DiscardObstacle, Part, Sentence,
    holes::{UNEXPLAINED, is_unexplained},
    log_faults::{NewLeaderWarning, Unverified, partition_of},
    problems::logs::{LogCondition, LogProblem, LogRemedy},
    sentence::say,
};

/// How many logs a problem lists.
const LISTED_MAX: usize = 3;

pub const SEE_DESCRIBE: &str = "run `milena cluster describe` for details";

pub(super) fn describe(
    LogProblem { condition, faults, has_more, blocks_consumers }: &LogProblem,
) -> (Sentence, Sentence) {
    let brokers = faults.iter().map(|(id, _)| *id).collect::<SortedSet<_>>().into_iter().collect::<Vec<_>>();
    let count = faults.iter().map(|(_, fault)| partition_of(fault)).collect::<SortedSet<_>>().len();
    let topics = topics_of(faults.iter().map(|(_, fault)| fault.topic.as_str()));
    let logs = say![when(*has_more, "at least "), partitions(count), " of ", topics];
    let records = say!["corrupt or missing records in ", logs.clone()];
    let (is, has) = (verb(&brokers, " is", " are"), verb(&brokers, " has ", " have "));
    let what = match condition {
        LogCondition::Repairing => say![brokers, is, " repairing ", records],
        LogCondition::Waiting { brokers: sources, remote_store } => {
            say![brokers, is, " waiting for ", awaited(sources, *remote_store), " to repair ", records]
        }
        LogCondition::AwaitsMirror => say![brokers, is, " waiting for the source of a mirror to repair ", records],
        LogCondition::NeedsSpace => say![brokers, is, " waiting for disk space to repair ", records],
        LogCondition::Lost { obstacle: None, .. } => say!["no intact copy is left of some records in ", logs],
        LogCondition::Lost { .. } => say![brokers, " found no intact copy of some records in ", logs],
        LogCondition::Unsupported | LogCondition::Unknown => say![brokers, has, records],
        LogCondition::Inaccessible => say![brokers, " cannot open files in ", logs]
            .then("when a broker needs those files, the whole log directory will go offline and it may shut down"),
    };
    let mut alike = SortedMap::<_, Vec<BrokerId>>::new();
    for (id, fault) in faults {
        alike.entry((partition_of(fault), effect(fault))).or_default().push(*id);
    }
    let why = alike
        .iter()
        .take(LISTED_MAX)
        .map(|((log, effect), ids)| say![name(&log.to_string()), format!(" {effect} on "), ids]);
    let why = why.collect::<Sentence>().then_if(alike.len() > LISTED_MAX, "the JSON output lists all affected logs");
    let effects = faults.iter().filter(|_| *blocks_consumers).map(|(_, fault)| match &*fault.topic {
        CONSUMER_OFFSETS => "some groups may be unable to join or commit offsets",
        TRANSACTION_STATE => "some transactions may be unable to begin or complete",
        _ => "consumers cannot read these records",
    });
    (effects.collect::<SortedSet<_>>().into_iter().fold(what, Sentence::then), why)
}

fn awaited(brokers: &[BrokerId], remote_store: bool) -> Sentence {
    match (brokers.to_vec(), remote_store) {
        (none, true) if none.is_empty() => say!["remote storage"],
        (none, false) if none.is_empty() => say!["another replica"],
        (brokers, _) => say![brokers, when(remote_store, " or remote storage")],
    }
}

/// What follows the name of the log.
fn effect(fault: &LogFault) -> String {
    match (fault.kind, &fault.repair) {
        (LogFaultKind::Inaccessible, _) => "has a file or directory that exists but cannot be opened".to_owned(),
        (LogFaultKind::Unknown, _) => format!("has {UNKNOWN_FAULT}"),
        (_, Some(RepairStatus { holes, .. })) if !holes.items.is_empty() => {
            let shown = &holes.items[..holes.items.len().min(LISTED_MAX)];
            let cause = if is_unexplained(fault) { " (cause unknown)" } else { "" };
            match holes.total() - shown.len() {
                0 => format!("lacks {}{cause}", human::offsets(shown)),
                more => format!("lacks {} and {}{cause}", human::offsets(shown), counted(more, "more range")),
            }
        }
        (LogFaultKind::Corrupt { first, end, .. } | LogFaultKind::Missing { first, end, .. }, _) => {
            format!("lacks {}", human::offsets(std::slice::from_ref(&(first..end))))
        }
        (LogFaultKind::Deleted { .. }, _) => "has lost its files".to_owned(),
    }
}

pub(super) fn advise(remedy: &LogRemedy) -> Sentence {
    match remedy {
        LogRemedy::AwaitRepair => say!["no action is required. If this happens repeatedly, check the disk"],
        LogRemedy::StartSources(ids) => say!["start ", ids, ", which may have the records"].then(
            "if a broker is permanently lost, remove it from these partitions with `milena topic replicas TOPIC -p N \
             --brokers IDS --force`, which gives up any records that only it has",
        ),
        LogRemedy::CheckSources(ids) => {
            say![ids, " may have the records, but", verb(ids, " has", " have"), " not provided them"].then(
                "if this persists, check the server logs. Apache Kafka requires READ on the topic from other brokers",
            )
        }
        LogRemedy::RestoreMirror => {
            say!["fix what `milena mirror describe` reports; if the source is lost, stop the mirror with --force"]
                .then("if a switchover cannot complete, stop the other cluster's mirror with --force instead")
        }
        LogRemedy::RestoreRemoteStorage => {
            say!["restore access to remote storage, which may have the records. The server log has the error"]
        }
        LogRemedy::FreeSpace(ids) => say!["add or free disk space on ", ids]
            .then("do not delete segment files, because they would need repair too"),
        LogRemedy::DiscardLost { topic, partitions } => {
            let command = format!("`milena topic discard-lost -p {} {}`", human::list(partitions), operands(&[topic]));
            if is_internal(topic) {
                // These topics are compacted, so a restored segment would bring deleted entries back.
                return say!["accept the loss with ", command]
                    .then("the affected groups or transactions fall back to their previous state");
            }
            say![
                "if you have a backup of these segments, restore it. If you have none, or it does not help, accept the loss with ",
                command
            ]
        }
        LogRemedy::ConsiderOtherCauses => say![UNEXPLAINED],
        LogRemedy::ResolveAmbiguousTransactions => {
            say!["the last discard was rejected, because the outcome of some transactions is unknown"].then(
                "trim the partition beyond the lost offsets instead, or add --force, which may expose aborted records",
            )
        }
        LogRemedy::ClearObstacle(obstacle) => say!["the records cannot be discarded yet: ", obstacle.to_string()],
        LogRemedy::UpgradeBrokers(ids) => say!["upgrade ", ids, " to a release of Milena that repairs its logs"]
            .then("first run `milena cluster can-stop ID`, which warns if stopping a broker would lose records"),
        LogRemedy::FixFileAccess => say![
            "look for \"file of an open log\" in the broker's server log, and fix the cause, such as incorrect file \
             ownership. No restart is required, unless the file system is read-only or the disk has failed"
        ],
    }
}

impl fmt::Display for DiscardObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoResponse(id) => write!(f, "broker {id} did not respond, and may have an intact copy"),
            Self::Unsupported(id) => write!(
                f,
                "broker {id} runs Apache Kafka or an older release, and may have an intact copy; upgrade it first"
            ),
            Self::StillChecking(id) => write!(f, "broker {id} is still checking its logs, so try again shortly"),
            Self::Unreadable(id) => write!(f, "broker {id} cannot read its log, and may have an intact copy"),
            Self::Unfinished(id, RepairState::Waiting { brokers, remote_store }) => {
                let awaited = awaited(brokers, *remote_store).0.iter().map(Part::to_string).collect::<String>();
                write!(f, "broker {id} is waiting for {awaited}, which may have an intact copy")
            }
            Self::Unfinished(id, RepairState::AwaitsMirror) => {
                write!(f, "broker {id} is waiting for the source of the topic's mirror, which may have an intact copy")
            }
            Self::Unfinished(id, RepairState::NeedsSpace) => {
                write!(f, "broker {id} is waiting for disk space to repair its replica")
            }
            Self::Unfinished(id, _) => write!(f, "broker {id} is still repairing its replica, so try again shortly"),
        }
    }
}

impl fmt::Display for Unverified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FaultsReported => f.write_str(SEE_DESCRIBE),
            Self::NoResponse(id) => write!(f, "broker {id} did not report whether its logs are intact"),
            Self::Unsupported(id) => write!(f, "broker {id} does not report whether its logs are intact"),
            Self::StillChecking(id) => {
                write!(f, "broker {id} is still checking its logs, so try again shortly")
            }
        }
    }
}

impl fmt::Display for NewLeaderWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unverified { broker, reason } => {
                write!(f, "could not verify that broker {broker} has all records: {reason}")
            }
            Self::FaultyLogs { broker, first, others } => {
                write!(f, "broker {broker} has corrupt, missing or inaccessible records in {first}")?;
                if *others > 0 {
                    write!(f, " and {}", counted(*others, "other partition"))?;
                }
                write!(f, ", so consumers may miss records or get stuck while it is the leader; {SEE_DESCRIBE}")
            }
        }
    }
}
