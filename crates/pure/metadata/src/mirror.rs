//! Cluster mirroring: how mirrors and the states of their topics are stored.
//!
//! Both are dynamic configs, which Apache Kafka and earlier releases can load. A mirror is `milena.mirror.NAME.*` among
//! the cluster's defaults ([`MirrorConfig`]), and a mirror topic has the config `milena.mirror` ([`TopicMirror`]).

mod config;
mod findings;
mod omissions;
mod patterns;
pub mod readiness;
mod security;
mod topic;
mod transition;

pub use self::security::{SourceSecurity, SourceSecurityError};
pub use config::{MirrorConfig, MirrorConfigError, Phase, config_name, keys, split_config_name};
pub use findings::{FindingKind, Findings};
pub use omissions::Omissions;
pub use patterns::{Expression, Patterns, Released, can_be_mirrored};
pub use topic::{ParseTopicMirrorError, TOPIC_CONFIG, TopicMirror, TopicState, Truncation};
pub use transition::TransitionError;

/// The topic configs whose effective values a mirror copies, and which clients cannot change until it has stopped.
pub const COPIED_CONFIGS: &[&str] = &[
    "cleanup.policy",
    "delete.retention.ms",
    "flush.messages",
    "flush.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];
