//! Cluster mirroring. Every operation goes to the destination cluster, whose brokers do the copying.
//!
//! - `report`: the mirrors of a cluster, with the state and lag of each partition.
//! - `settings`, `config_file`: creating, altering and deleting a mirror.
//! - `transition`: changes the states of topics, and waits for their leaders.
//! - `start`, `stop`, `recover`: the plans that do so.

use client::admin::{ConfigChange, ConfigOp, ConfigResource, ResourceType};
use metadata::mirror::{Phase, config_name, keys};
use protocol::types::BrokerId;
use tools_common::{Guard, Operation, RequiredAcl, human};

pub mod config_file;
mod json;
pub mod recover;
mod recover_groups;
pub(crate) mod report;
pub mod settings;
pub mod start;
pub mod stop;
mod transition;

pub use metadata::mirror::{Patterns, TopicState};
pub use recover_groups::LoweredGroup;
pub use report::{Mirror, MirrorPartition, MirrorTopic, PartitionState, describe, describe_one, describe_topics};
pub use transition::{Waiting, dismiss, set_paused};

/// Why a mirror operation does not proceed.
#[derive(Debug, thiserror::Error)]
pub enum MirrorGuard {
    #[error("there is no mirror named '{0}'")]
    Unknown(String),
    #[error("mirror '{0}' already exists")]
    Exists(String),
    #[error("mirrors need a newer release of Milena on broker {}", human::list(.0))]
    Unsupported(Vec<BrokerId>),
    #[error("no topic of mirror '{0}' matches")]
    NoMirrorTopics(String),
    #[error("no topic of this cluster matches")]
    NoTopics,
    #[error("topic '{topic}' is being copied by mirror '{mirror}'")]
    OtherMirror { topic: String, mirror: String },
    #[error("mirror '{mirror}' has not stopped for {}", human::abridged(topics))]
    NotStopped { mirror: String, topics: Vec<String> },
    #[error("mirror '{0}' has stopped")]
    Stopped(String),
    #[error("{} cannot be paused before its log is aligned with the source's", human::abridged(.0))]
    Aligning(Vec<String>),
    #[error("mirror '{mirror}' has not copied everything, so nothing was stopped")]
    NotCaughtUp { mirror: String, reasons: Vec<String> },
    #[error("the change was made, but some partitions have not completed it yet")]
    Unconfirmed { mirror: String, reasons: Vec<String> },
    #[error("the logs have not been compared with the source's yet, so nothing was deleted")]
    NotCompared { mirror: String, reasons: Vec<String> },
    #[error("topic '{topic}' has to be copied again, but mirror '{mirror}' would not create it")]
    WouldNotRecopy { mirror: String, topic: String },
    #[error("group '{0}' has members, and its offsets have to be lowered")]
    ActiveGroup(String),
    #[error("an open transaction has committed offsets of group '{0}', which may have to be lowered")]
    UnstableOffsets(String),
    #[error("some groups cannot be listed, and their offsets may have to be lowered")]
    HiddenGroups,
}

impl Guard for MirrorGuard {
    fn hint(&self) -> Option<String> {
        Some(match self {
            Self::Unknown(_) => "`milena mirror list` shows the mirrors; commands go to the destination cluster".into(),
            Self::Exists(mirror) => format!("change it with `milena mirror alter {mirror}`"),
            Self::NoMirrorTopics(_) | Self::NoTopics => {
                r"--topics takes regular expressions for whole names, such as 'shop\..*'".into()
            }
            Self::OtherMirror { mirror, .. } | Self::NotStopped { mirror, .. } => {
                format!("run `milena mirror stop {mirror}` first")
            }
            Self::Stopped(mirror) => format!("`milena mirror start {mirror}` makes its topics mirror topics again"),
            Self::NotCaughtUp { mirror, .. } => format!(
                "fix that and try again; to stop without what is missing, run `milena mirror stop {mirror} --force`"
            ),
            Self::Unconfirmed { mirror, .. } | Self::NotCompared { mirror, .. } => {
                format!("`milena mirror describe {mirror}` shows the progress")
            }
            Self::WouldNotRecopy { mirror, .. } => {
                format!("include it with `milena mirror alter {mirror} --topics PATTERNS`, and resume the mirror")
            }
            Self::ActiveGroup(_) => "stop its consumers, or wait until their sessions expire, and try again".into(),
            Self::UnstableOffsets(_) => {
                "find it with `milena transaction list`, and try again once it has ended".into()
            }
            Self::HiddenGroups => {
                "run this as a user who may describe all groups, once `milena cluster describe` is healthy".into()
            }
            Self::Unsupported(_) | Self::Aligning(_) => return None,
        })
    }

    fn items(&self) -> Vec<String> {
        match self {
            Self::NotCaughtUp { reasons, .. }
            | Self::Unconfirmed { reasons, .. }
            | Self::NotCompared { reasons, .. } => reasons.clone(),
            _ => Vec::new(),
        }
    }
}

fn acls_to_change() -> [RequiredAcl; 3] {
    [Operation::Alter, Operation::AlterConfigs, Operation::DescribeConfigs].map(RequiredAcl::cluster)
}

fn cluster_defaults() -> ConfigResource {
    ConfigResource { kind: ResourceType::Broker, name: String::new() }
}

/// Sets a config, or deletes it without a value.
fn config_change(name: String, value: Option<String>) -> ConfigChange {
    ConfigChange { name, op: if value.is_some() { ConfigOp::Set } else { ConfigOp::Delete }, value }
}

fn phase_change(mirror: &str, phase: Phase) -> ConfigChange {
    config_change(config_name(mirror, keys::PHASE), Some(phase.name().to_owned()))
}
