//! Conditions that the user should know about, but that do not stop an operation.

use std::fmt;

use client::{
    admin::{AdminError, Refusal},
    cluster::ClusterError,
};
use health::IF_RUNNING;
use protocol::types::{BrokerId, TopicPartition};
use tools_common::Error;

use super::{
    Exclusion, RETRY_TIMEOUT, RackLoss, STALL_TIMEOUT, Stall, StallCause, StaticCordon, Summary,
    text::{abridged, counted, duration, plural, size},
};

#[derive(Clone, Debug)]
pub enum Warning {
    /// `blocked` has the reassignments that wait for the broker, or is `None` if planning failed.
    BrokerDown {
        broker: BrokerId,
        state: Exclusion,
        blocked: Option<Vec<TopicPartition>>,
    },
    UnopenedLogs(Vec<TopicPartition>),
    /// Other replicas of these partitions have holes, which a drained broker may be needed to fill.
    Unrepaired(Vec<TopicPartition>),
    WriteRatesUnknown(ClusterError),
    RemoteStorageFailing {
        broker: BrokerId,
        other_brokers: usize,
        reason: String,
    },
    RackLoss(RackLoss),
    ThrottleTooLow {
        partition: TopicPartition,
        write_rate: u64,
    },
    ThrottleOverridden {
        broker: BrokerId,
        config: String,
        rate: u64,
    },
    Stalled {
        stall: Stall,
        partitions: Vec<TopicPartition>,
    },
    /// A guard fails in the middle of a drain, which is retried for a while.
    DrainBlocked(Error),
    LeadersUneven(Error),
    BrokerNotCordoned(BrokerId, Refusal),
    LogDirNotCordoned(String, Refusal),
    CordonLeftBehind(BrokerId, Refusal),
    StaticCordonUnknown(BrokerId, AdminError),
    PartlyCordoned(BrokerId, StaticCordon),
    LogDirsNotBalanced(BrokerId),
    LogDirMovesNotCancelled(BrokerId),
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BrokerDown { broker, state, blocked } => {
                write!(f, "broker {broker} {state}")?;
                match blocked.as_deref() {
                    None => Ok(()),
                    Some([]) => f.write_str(", so the command continues without it"),
                    Some([name]) => write!(f, ", which blocks the reassignment of {name}"),
                    Some(names) => write!(f, ", which blocks the reassignment of {}", abridged(names)),
                }
            }
            Self::UnopenedLogs(names) => {
                let (log, it) = if names.len() == 1 { ("log", "it") } else { ("logs", "them") };
                write!(f, "the {log} of {} cannot be opened, so the plan cannot measure or move {it}", abridged(names))
            }
            Self::Unrepaired(names) => write!(
                f,
                "other replicas of {} have corrupt or missing records, and a drained broker may have the only intact \
                 copy. Keep its disks until the drain completes",
                abridged(names)
            ),
            Self::WriteRatesUnknown(error) => {
                write!(f, "write rates are unknown, so the plan uses only sizes: {error}")
            }
            Self::RemoteStorageFailing { broker, other_brokers, reason } => {
                write!(f, "tiered storage is failing on broker {broker}")?;
                if *other_brokers > 0 {
                    write!(f, " and {}", counted(*other_brokers, "other broker"))?;
                }
                write!(f, ": {}", reason.trim_end_matches('.'))
            }
            Self::RackLoss(loss) => write!(f, "{loss}"),
            Self::ThrottleTooLow { partition, write_rate } => write!(
                f,
                "producers recently wrote {}/s to {partition}. At that rate, its new replica may never catch up: use \
                 --max {}MiB or more",
                size(*write_rate),
                write_rate.saturating_mul(2).div_ceil(1 << 20)
            ),
            Self::ThrottleOverridden { broker, rate, .. } => {
                write!(f, "broker {broker} has its own throttle of {}/s, which overrides --max", size(*rate))
            }
            Self::Stalled { stall: Stall { cause, is_copy }, partitions } => {
                let (moves, stand) =
                    (plural(partitions.len(), "reassignment", "reassignments"), plural(partitions.len(), "is", "are"));
                write!(f, "the {moves} of {} {stand} stalled: {cause}", abridged(partitions))?;
                if !is_copy && !matches!(cause, StallCause::NoLeader | StallCause::UnopenedLog(_)) {
                    f.write_str(", and a reassignment completes only when all remaining replicas are in sync")?;
                }
                Ok(())
            }
            Self::DrainBlocked(error) => write!(f, "{error}"),
            Self::LeadersUneven(error) => {
                write!(f, "leadership may be unbalanced until you run `milena cluster balance`: {error}")
            }
            Self::BrokerNotCordoned(id, error) => {
                write!(f, "broker {id} can still be assigned new partitions until you stop it: {error}")
            }
            Self::LogDirNotCordoned(path, error) => {
                write!(f, "{path} can still be assigned new partitions until you stop the broker: {error}")
            }
            Self::CordonLeftBehind(id, error) => write!(
                f,
                "if a new broker reuses ID {id}, first run `milena cluster drain {id} --undo`, because \
                 cordoned.log.dirs could not be deleted: {error}"
            ),
            Self::StaticCordonUnknown(id, error) => {
                write!(f, "cannot determine whether broker {id}'s configuration file sets cordoned.log.dirs: {error}")
            }
            Self::PartlyCordoned(id, cordon) => {
                write!(f, "some log directories on broker {id} are still cordoned: {cordon}")
            }
            Self::LogDirsNotBalanced(id) => {
                write!(f, "broker {id} is unreachable, so its log directories are skipped")
            }
            Self::LogDirMovesNotCancelled(id) => {
                write!(f, "broker {id} is unreachable, so moves between its log directories may continue")
            }
        }
    }
}

/// The warning, followed by advice.
impl Summary for Warning {
    fn summary(&self) -> Vec<String> {
        let mut lines = vec![format!("Warning: {}.", self.to_string().trim_end_matches('.'))];
        match self {
            Self::RemoteStorageFailing { .. } => lines.push(
                "Reassignments of tiered topics may stall until remote storage recovers. Run `milena cluster \
                 describe` for next steps."
                    .to_owned(),
            ),
            Self::ThrottleOverridden { broker, config, .. } => {
                lines.push(format!("To remove it, run `milena config alter broker {broker} --unset {config}`."));
            }
            Self::DrainBlocked(_) => {
                lines.push(format!("The command gives up if this persists for {}.", duration(RETRY_TIMEOUT)));
            }
            Self::Stalled { stall, .. } => {
                let stop = "`milena cluster balance --stop`";
                match stall.cause {
                    StallCause::BrokerDown(id) => lines.extend([
                        format!(
                            "Start broker {id}, or cancel all reassignments with {stop} and run this command again."
                        ),
                        IF_RUNNING.to_owned(),
                    ]),
                    _ => lines.push(format!("{stop} cancels all reassignments.")),
                }
                lines.push(match stall.is_copy {
                    true => format!(
                        "The command gives up on a replica that makes no progress for {}.",
                        duration(STALL_TIMEOUT)
                    ),
                    false => "The command waits until you interrupt it.".to_owned(),
                });
            }
            _ => {}
        }
        lines
    }
}
