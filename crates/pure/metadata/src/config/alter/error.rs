//! Why a config was not changed, with Kafka's codes and messages.

use crate::config::def::ResourceType;
use crate::config::value::InvalidValue;

/// Why the configs of a resource were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterError {
    /// A name occurs twice in the request.
    #[error("Error due to duplicate config keys")]
    DuplicateName,
    /// Configs to set that have no value.
    #[error("Null value not supported for : {}", .names.join(", "))]
    NullValue {
        /// Those names.
        names: Vec<String>,
    },
    /// The resource cannot have this name.
    #[error("{reason}")]
    ResourceName {
        /// What is wrong with it.
        reason: String,
    },
    /// Kafka has no such operation.
    #[error("Unknown operations type {operation}")]
    UnknownOperation {
        /// Of which resource.
        resource: ResourceType,
        /// Its code.
        operation: i8,
    },
    /// An append or subtraction for a config that is not a list.
    #[error("Can't {operation} to key {name} because its type is not LIST.")]
    NotAList {
        /// The config.
        name: String,
        /// `APPEND` or `SUBTRACT`.
        operation: &'static str,
    },
    /// The config does not exist.
    #[error("Unknown {}: {name}", unknown_config(*.resource))]
    UnknownName {
        /// Of which resource.
        resource: ResourceType,
        /// The name.
        name: String,
    },
    /// The value does not fit the config.
    #[error("{error}")]
    Invalid {
        /// Of which resource.
        resource: ResourceType,
        /// Why.
        error: InvalidValue,
    },
    /// `interval.ms` of a client metrics subscription is out of range; Kafka has a message of its own for that.
    #[error("Invalid value {value} for interval.ms, interval must be between 100 and 3600000 (1 hour)")]
    MetricsInterval {
        /// The value.
        value: String,
    },
    /// A pattern of a client metrics subscription is not valid.
    #[error("Illegal client matching pattern: {pattern}")]
    MetricsPattern {
        /// The pattern.
        pattern: String,
    },
    /// The value conflicts with another config.
    #[error("{reason}")]
    Conflict {
        /// What is wrong.
        reason: String,
    },
    /// Milena does not support this config yet, so it can only be set to its default.
    #[error("{name} is not supported yet: {}", accepted_values(*.default))]
    NotSupportedYet {
        /// The config.
        name: String,
        /// Its default.
        default: Option<&'static str>,
    },
    /// Only a restart changes this config.
    #[error("Cannot update these configs dynamically: [{name}]")]
    ReadOnly {
        /// The config.
        name: String,
    },
    /// A config of a listener, without the listener's name.
    #[error("These security configs can be dynamically updated only per-listener using the listener prefix: [{name}]")]
    ListenerPrefixMissing {
        /// The config.
        name: String,
    },
    /// A config of a single broker, set for all brokers.
    #[error("Cannot update these configs at default cluster level, broker id must be specified: [{name}]")]
    PerBroker {
        /// The config.
        name: String,
    },
    /// The new number of threads is too far from the current one.
    #[error("{reason}")]
    Threads {
        /// What is wrong.
        reason: String,
    },
    /// The broker's configs would no longer fit together.
    #[error("{reason}")]
    BrokerRule {
        /// What is wrong.
        reason: String,
    },
    /// `min.insync.replicas` of a single broker, which has no effect when the cluster has a value.
    #[error("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")]
    MinIsrOfBroker,
    /// Removing `min.insync.replicas` of the cluster, which must always have a value.
    #[error("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")]
    MinIsrRemoval,
    /// `milena.min.insync.racks` of a single broker, which would then disagree with the controller.
    #[error("milena.min.insync.racks can be set for a topic or the cluster, but not for one broker.")]
    MinRacksOfBroker,
    /// `cordoned.log.dirs`, before the cluster has finalized the `metadata.version` that it needs.
    #[error("The cordoned.log.dirs configuration value cannot be set because it requires metadata.version >= 4.3-IV0")]
    CordonNeedsVersion,
    /// The value is longer than the metadata log can store.
    #[error("The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.")]
    TooLong,
}

const UNKNOWN_SERVER_ERROR: i16 = -1;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;

impl AlterError {
    /// Kafka's error code.
    pub fn code(&self) -> i16 {
        let outside_brokers = |resource: &ResourceType, code| match resource {
            ResourceType::Broker => INVALID_REQUEST,
            _ => code,
        };
        match self {
            Self::DuplicateName
            | Self::NullValue { .. }
            | Self::ResourceName { .. }
            | Self::MetricsInterval { .. }
            | Self::ReadOnly { .. }
            | Self::ListenerPrefixMissing { .. }
            | Self::PerBroker { .. }
            | Self::Threads { .. }
            | Self::BrokerRule { .. } => INVALID_REQUEST,
            // In Kafka this is a null pointer exception, without a message.
            Self::UnknownOperation { resource, .. } => outside_brokers(resource, UNKNOWN_SERVER_ERROR),
            Self::Invalid { resource, .. } => outside_brokers(resource, INVALID_CONFIG),
            Self::UnknownName { resource: ResourceType::ClientMetrics, .. } => INVALID_REQUEST,
            Self::UnknownName { .. }
            | Self::NotAList { .. }
            | Self::MetricsPattern { .. }
            | Self::Conflict { .. }
            | Self::NotSupportedYet { .. }
            | Self::MinIsrOfBroker
            | Self::MinIsrRemoval
            | Self::MinRacksOfBroker
            | Self::CordonNeedsVersion
            | Self::TooLong => INVALID_CONFIG,
        }
    }
}

fn unknown_config(resource: ResourceType) -> String {
    match resource {
        ResourceType::ClientMetrics => "client metrics configuration".to_owned(),
        _ => format!("{} config name", resource.word()),
    }
}

fn accepted_values(default: Option<&str>) -> String {
    match default {
        Some("") | None => "it must stay unset".to_owned(),
        Some(default) => format!("only its default, {default}, is accepted"),
    }
}
