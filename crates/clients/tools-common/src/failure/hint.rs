//! Decides what a user should do after an error. The text is in `render`.

use std::io;

use client::{
    admin,
    cluster::ClusterError,
    connection::{CallError, ConnectError, PeerResponse},
    consumer::ConsumeError,
    error_detail::ErrorDetail,
    group::{GroupError, GroupRequest},
    producer::ProduceError,
};
use metadata::config::{ResourceType, suggestion::Suggestion, table};
use protocol::{ErrorCode, api::ApiKey};
use security::{Mechanism, login::LoginError};
use tls::HandshakeFailure;

use super::Diagnosis;
use crate::error::{Activity, Error, ErrorKind, Guard, RequiredAcl, Resource, Source};

#[derive(Debug)]
pub(super) enum Hint<'a> {
    GrantAcls {
        acls: Vec<RequiredAcl>,
        is_by_regex: bool,
    },
    Connection(ConnectionHint),
    Guard(&'a dyn Guard),
    PlanAgain,
    /// The standard advice for this code, if it has any.
    Code(ErrorCode),

    ListBrokers,
    FindOfflineBrokers,
    FindSlowNodes,
    FindSlowNodesOrQuotas,
    InternalTopicMissing {
        topic: &'static str,
        brokers_up: usize,
    },

    CreateTopic {
        topic: &'a str,
        was_auto_create_tried: bool,
    },
    UseIfExists,
    UseIfNotExists {
        topic: &'a str,
    },
    LowerReplicationFactor {
        brokers_up: usize,
    },
    LastPartition {
        topic: &'a str,
        last: usize,
    },
    AvoidNameCollision,
    AddFewerPartitions,
    MeantConfig(Suggestion),
    ConfigUnits {
        config: &'a str,
    },

    RaiseMessageLimit {
        topic: &'a str,
        limit: u64,
    },
    AddKeys,
    InternalTopicIsReadOnly,
    ChooseValidOffset,
    SkipCorruptBatch,
    ChooseAnotherGroup,
    StopMembers {
        group: &'a str,
    },
}

#[derive(Debug)]
pub(super) enum ConnectionHint {
    InvalidAddress,
    UnknownHost,
    NotRunning,
    NotABroker,
    BootstrapClosed,
    BootstrapTimedOut,
    ControllerPort,
    ControllerPortOrOldBroker,
    BrokerClosed,
    BrokerUnreachable,
    WrongCluster,
    BrokerStopped,
    DuplicateAddress,

    EnableTls,
    DisableTls,
    SetTrustStore,
    HostNameMismatch,
    CheckCertificates,

    EnableSasl,
    DisableSasl,
    SetMechanism(Mechanism),
    NoSupportedMechanism,
    TokenRejected,
    CheckIdentityProvider,
    CheckCredentials,
    CheckPassword,
    ClosedDuringSasl,
    UntrustedServer,
}

impl<'a> Hint<'a> {
    /// The most specific hint. `lacks_sasl` says that the client is known not to authenticate with SASL.
    pub(super) fn of(diagnosis: &'a Diagnosis, lacks_sasl: bool) -> Option<Self> {
        let Diagnosis { error, has_duplicate_address, brokers_up, missing_topic } = diagnosis;
        if error.is_denied() {
            let is_by_regex = error.activity() == Some(Activity::Consume { is_by_regex: true });
            return Some(Self::GrantAcls { acls: error.required_acls(), is_by_regex });
        }
        if error.kind() == ErrorKind::StalePlan {
            return Some(Self::PlanAgain);
        }
        if *has_duplicate_address {
            return Some(Self::Connection(ConnectionHint::DuplicateAddress));
        }
        if let Some((topic, brokers_up)) = missing_topic.zip(*brokers_up) {
            return Some(Self::InternalTopicMissing { topic, brokers_up });
        }
        of_source(error, lacks_sasl).or_else(|| of_detail(error)).or_else(|| of_code(error, *brokers_up))
    }
}

fn of_source(error: &Error, lacks_sasl: bool) -> Option<Hint<'_>> {
    let is_consuming = matches!(error.activity(), Some(Activity::Consume { .. }));
    Some(match error.typed_source() {
        Source::Guard(guard) => Hint::Guard(&**guard),
        Source::Cluster(error) => of_cluster(error, lacks_sasl)?,
        Source::Consume(ConsumeError::OutOfRange { .. }) if is_consuming => Hint::ChooseValidOffset,
        Source::Consume(ConsumeError::Unreadable { .. }) if is_consuming => Hint::SkipCorruptBatch,
        Source::Group(GroupError::Refused {
            what: GroupRequest::Join,
            code: ErrorCode::INCONSISTENT_GROUP_PROTOCOL | ErrorCode::GROUP_ID_NOT_FOUND,
            ..
        }) => Hint::ChooseAnotherGroup,
        Source::Produce(ProduceError::Held { .. }) => Hint::FindSlowNodesOrQuotas,
        Source::Produce(ProduceError::Refused { code: ErrorCode::INVALID_TOPIC_EXCEPTION, .. }) => {
            Hint::InternalTopicIsReadOnly
        }
        _ => return None,
    })
}

fn of_cluster(error: &ClusterError, lacks_sasl: bool) -> Option<Hint<'_>> {
    Some(match error {
        ClusterError::Unreachable { tried } => Hint::Connection(of_bootstrap(tried)),
        ClusterError::Broker { error: ConnectError::WrongCluster { .. }, .. } => {
            Hint::Connection(ConnectionHint::WrongCluster)
        }
        ClusterError::Broker { error, .. } => Hint::Connection(match of_client_config(error) {
            // A broker that dies also ends a handshake.
            Some(hint) if !error.is_retriable() => hint,
            _ if error.is_turned_away() => ConnectionHint::BrokerClosed,
            _ => ConnectionHint::BrokerUnreachable,
        }),
        ClusterError::UnknownBroker { .. } => Hint::ListBrokers,
        ClusterError::UnknownPartition { partition, count } => {
            Hint::LastPartition { topic: &partition.topic, last: count.checked_sub(1)? }
        }
        ClusterError::NoLeader { .. } => Hint::FindOfflineBrokers,
        ClusterError::Coordinator { code, .. } | ClusterError::TransactionCoordinator { code, .. }
            if code.is_retriable() =>
        {
            Hint::FindOfflineBrokers
        }
        ClusterError::Call(CallError::Unsupported { theirs: None, .. }) => {
            Hint::Connection(ConnectionHint::ControllerPortOrOldBroker)
        }
        ClusterError::Call(CallError::Closed { .. }) if lacks_sasl => Hint::Connection(ConnectionHint::EnableSasl),
        ClusterError::Call(CallError::Closed { .. }) => Hint::Connection(ConnectionHint::BrokerStopped),
        ClusterError::Call(CallError::TimedOut { api: ApiKey::PRODUCE, .. }) => Hint::FindSlowNodesOrQuotas,
        ClusterError::Call(CallError::TimedOut { .. }) => Hint::FindSlowNodes,
        _ => return None,
    })
}

/// A bootstrap server that responded says more than one that is down.
fn of_bootstrap(tried: &[ConnectError]) -> ConnectionHint {
    tried.iter().find_map(of_client_config).unwrap_or_else(|| match tried.first() {
        Some(ConnectError::Address { .. }) => ConnectionHint::InvalidAddress,
        Some(ConnectError::Resolve { .. }) => ConnectionHint::UnknownHost,
        Some(error) if error.is_turned_away() => ConnectionHint::BootstrapClosed,
        Some(ConnectError::NotKafka { .. } | ConnectError::Refusal { .. }) => ConnectionHint::NotABroker,
        Some(ConnectError::TimedOut { .. }) => ConnectionHint::BootstrapTimedOut,
        _ => ConnectionHint::NotRunning,
    })
}

/// The broker responded, but the configuration of the client does not match its listener.
fn of_client_config(error: &ConnectError) -> Option<ConnectionHint> {
    Some(match error {
        ConnectError::NotKafka { response: PeerResponse::TlsAlert, .. } => ConnectionHint::EnableTls,
        // A listener without TLS closes the connection.
        ConnectError::Tls { error, .. } if error.kind() != io::ErrorKind::InvalidData => ConnectionHint::DisableTls,
        ConnectError::Tls { error, .. } => match HandshakeFailure::of(error) {
            Some(HandshakeFailure::UnknownCa) => ConnectionHint::SetTrustStore,
            Some(HandshakeFailure::HostnameMismatch) => ConnectionHint::HostNameMismatch,
            _ => ConnectionHint::CheckCertificates,
        },
        _ if error.detail() == Some(ErrorDetail::TokenRejected) => ConnectionHint::TokenRejected,
        ConnectError::Login { error, .. } => match error {
            LoginError::Mechanism { enabled, .. } => {
                let supported = enabled.iter().find_map(|name| Mechanism::from_name(name));
                supported.map_or(ConnectionHint::NoSupportedMechanism, ConnectionHint::SetMechanism)
            }
            LoginError::NotNeeded => ConnectionHint::DisableSasl,
            LoginError::Credential(_) if error.is_retriable() => ConnectionHint::CheckIdentityProvider,
            LoginError::Credential(_) => ConnectionHint::CheckCredentials,
            LoginError::Closed => ConnectionHint::ClosedDuringSasl,
            LoginError::Refused { .. } => ConnectionHint::CheckPassword,
            LoginError::Server(_) => ConnectionHint::UntrustedServer,
        },
        _ => return None,
    })
}

fn of_detail(error: &Error) -> Option<Hint<'_>> {
    Some(match error.typed_source().detail()? {
        ErrorDetail::UnknownConfig { resource, name } => Hint::MeantConfig(meant_config(resource, name)?),
        ErrorDetail::NotANumber { config } => Hint::ConfigUnits { config },
        ErrorDetail::TopicNameCollision => Hint::AvoidNameCollision,
        ErrorDetail::TooManyPartitions => Hint::AddFewerPartitions,
        ErrorDetail::BatchTooLarge { bytes } => {
            Hint::RaiseMessageLimit { topic: topic_of(error)?, limit: bytes.checked_next_multiple_of(1 << 20)? }
        }
        ErrorDetail::MissingKey if error.activity() == Some(Activity::Produce) => Hint::AddKeys,
        _ => return None,
    })
}

/// People often use the name that a config has on the broker.
fn meant_config(resource: admin::ResourceType, name: &str) -> Option<Suggestion> {
    let kind = if resource == admin::ResourceType::Topic { ResourceType::Topic } else { ResourceType::Group };
    let same = table::described(kind).iter().find(|def| def.synonyms.iter().any(|synonym| synonym.name == name));
    Suggestion::new(kind, name, None, same.map(|def| def.name).or_else(|| table::nearest(kind, name)))
}

fn of_code(error: &Error, brokers_up: Option<usize>) -> Option<Hint<'_>> {
    let (code, topic) = (error.code()?, topic_of(error));
    let specific = match (code, error.activity()) {
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(Activity::DeleteTopic)) => Some(Hint::UseIfExists),
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(activity @ (Activity::Produce | Activity::Consume { .. }))) => {
            topic.map(|topic| Hint::CreateTopic { topic, was_auto_create_tried: activity == Activity::Produce })
        }
        (ErrorCode::TOPIC_ALREADY_EXISTS, _) => topic.map(|topic| Hint::UseIfNotExists { topic }),
        (ErrorCode::INVALID_REPLICATION_FACTOR, Some(Activity::CreateTopic { replication_factor: Some(wanted) }))
            if brokers_up.is_some_and(|up| wanted <= up as i64) =>
        {
            None
        }
        (ErrorCode::INVALID_REPLICATION_FACTOR, _) => {
            brokers_up.map(|brokers_up| Hint::LowerReplicationFactor { brokers_up })
        }
        (ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID, _) => match error.resource() {
            Some(Resource::Group(group)) => Some(Hint::StopMembers { group }),
            _ => None,
        },
        (ErrorCode::BROKER_ID_NOT_REGISTERED, _) => Some(Hint::ListBrokers),
        (ErrorCode::MISMATCHED_ENDPOINT_TYPE, _) => Some(Hint::Connection(ConnectionHint::ControllerPort)),
        (
            ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::NOT_ENOUGH_REPLICAS
            | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
            | ErrorCode::COORDINATOR_NOT_AVAILABLE,
            _,
        ) => Some(Hint::FindOfflineBrokers),
        _ => None,
    };
    specific.or(Some(Hint::Code(code)))
}

fn topic_of(error: &Error) -> Option<&str> {
    if let Some(Resource::Topic(name)) = error.resource() { Some(name) } else { error.typed_source().topic() }
}
