//! What to do next, as far as the error alone shows it. The command line has better hints where it matters what the
//! user has typed.

use std::error::Error;

use client::{cluster::ClusterError, connection::CallError, escape, producer::ProduceError};
use metadata::{
    config::{ResourceType, suggestion::Suggestion, table},
    controller::create_topics::PARTITIONS_MAX,
};
use protocol::{ErrorCode, api::ApiKey};

use super::{Origin, cluster_error, connection, is_denied, refusal, refused_with};
use crate::{error::chain, human};

const WHICH_ARE_DOWN: &str = "`milena cluster describe` shows which brokers are down, and what to do.";
const NOT_TAKEN: &str = "`milena cluster describe` shows which nodes do not answer, and which clients wait for a \
                         quota. Use --timeout to wait longer.";

pub(super) fn of(error: &(dyn Error + 'static), origin: &Origin) -> Option<String> {
    if is_denied(error) {
        return Some("The ACLs do not allow this user that. `milena acl add --help` shows how to allow it.".to_owned());
    }
    if chain(error).any(|cause| matches!(cause.downcast_ref(), Some(ProduceError::Held { .. }))) {
        return Some(NOT_TAKEN.to_owned());
    }
    let of_cluster = cluster_error(error).and_then(|error| of_cluster(error, origin));
    of_cluster.or_else(|| of_message(error)).or_else(|| of_code(error, origin))
}

fn of_cluster(error: &ClusterError, origin: &Origin) -> Option<String> {
    let hint = match error {
        ClusterError::Unreachable { tried } => return Some(connection::of_bootstrap(tried, origin)),
        ClusterError::Broker { error, .. } => match connection::of_settings(error, origin) {
            // A broker that dies also ends a handshake.
            Some(hint) if !error.is_retriable() => return Some(hint),
            _ if error.is_turned_away() => {
                "If this broker is up (see `milena cluster describe`), its log names the limit or the quota."
            }
            _ => {
                "The cluster answered, but this broker did not. It may be down (see `milena cluster describe`), or its \
                 advertised.listeners may name an address that does not work from here."
            }
        },
        ClusterError::UnknownBroker { .. } => "`milena cluster describe` shows all brokers.",
        ClusterError::UnknownPartition { partition, count: count @ 1.. } => {
            let name = escape::operands(&[&partition.topic]);
            let last = count - 1;
            return Some(format!("The last one is partition {last}; `milena topic describe {name}` shows all."));
        }
        ClusterError::NoLeader { .. } => WHICH_ARE_DOWN,
        ClusterError::Coordinator { code, .. } | ClusterError::TransactionCoordinator { code, .. }
            if code.is_retriable() =>
        {
            WHICH_ARE_DOWN
        }
        ClusterError::Call(CallError::Unsupported { theirs: None, .. }) => {
            let servers = origin.servers();
            return Some(format!(
                "This may be the port of a controller, or a broker that is too old. {servers} needs a broker's port."
            ));
        }
        ClusterError::Call(CallError::Closed { .. }) => "The broker may have stopped. If not, its log has the reason.",
        ClusterError::Call(CallError::TimedOut { api: ApiKey::PRODUCE, .. }) => NOT_TAKEN,
        ClusterError::Call(CallError::TimedOut { .. }) => {
            "`milena cluster describe` shows which nodes do not answer. Use --timeout to wait longer."
        }
        _ => return None,
    };
    Some(hint.to_owned())
}

/// The hint for a refusal whose code has several meanings. Milena and Apache Kafka use the same words for these.
fn of_message(error: &(dyn Error + 'static)) -> Option<String> {
    let message = refusal(error)?.message.trim_end_matches('.');
    if let Some((kind, name)) = message.strip_prefix("Unknown ").and_then(|rest| rest.split_once(" config name: ")) {
        let kind = if kind == "topic" { ResourceType::Topic } else { ResourceType::Group };
        return Some(format!("Did you mean {}?", meant(kind, name)?));
    }
    if let Some((start, _)) = message.split_once(": Not a number of type ") {
        return crate::config_units::hint(start.rsplit_once(" for configuration ")?.1);
    }
    if message.contains(" collides with existing topic") {
        return Some("In the names of topics, . and _ count as the same. Choose a name that differs in more.".into());
    }
    message.starts_with("Excessively large number of partitions").then(|| {
        let most = human::count(PARTITIONS_MAX as i64);
        format!("One command adds at most {most} partitions. `milena topic alter NAME --partitions N` adds more later.")
    })
}

/// The config that was meant. People often write the name that it has in the file of a broker.
fn meant(kind: ResourceType, name: &str) -> Option<Suggestion> {
    let same = table::described(kind).iter().find(|def| def.synonyms.iter().any(|synonym| synonym.name == name));
    Suggestion::new(kind, name, None, same.map(|def| def.name).or_else(|| table::nearest(kind, name)))
}

fn of_code(error: &(dyn Error + 'static), origin: &Origin) -> Option<String> {
    let is_of_records = chain(error).any(|cause| matches!(cause.downcast_ref(), Some(ProduceError::Refused { .. })));
    let hint = match refused_with(error)? {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "`milena topic list` shows all topics.",
        ErrorCode::TOPIC_ALREADY_EXISTS => "Use --if-not-exists to ignore this.",
        ErrorCode::INVALID_REPLICATION_FACTOR | ErrorCode::INVALID_REPLICA_ASSIGNMENT => {
            "`milena cluster describe` shows the brokers."
        }
        ErrorCode::BROKER_ID_NOT_REGISTERED => "`milena cluster describe` shows all brokers.",
        ErrorCode::GROUP_ID_NOT_FOUND => "`milena group list` shows all groups.",
        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => "`milena transaction list` shows all transactional ids.",
        ErrorCode::INVALID_TOPIC_EXCEPTION if is_of_records => "Only brokers write to internal topics.",
        ErrorCode::INVALID_TOPIC_EXCEPTION => {
            "Use 1 to 249 of the characters a-z A-Z 0-9 . _ - and neither '.' nor '..' as the whole name."
        }
        ErrorCode::REQUEST_TIMED_OUT
        | ErrorCode::NOT_ENOUGH_REPLICAS
        | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
        | ErrorCode::COORDINATOR_NOT_AVAILABLE => WHICH_ARE_DOWN,
        ErrorCode::KAFKA_STORAGE_ERROR => "`milena cluster describe` shows which disk or store fails, and what to do.",
        ErrorCode::MISMATCHED_ENDPOINT_TYPE => {
            return Some(format!("This is the port of a controller; {} needs a broker's.", origin.servers()));
        }
        ErrorCode::MESSAGE_TOO_LARGE => "The topic's max.message.bytes limits the size of a batch.",
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => "A member of the group reads the topic; stop it first.",
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => {
            "Set the same delegation.token.secret.key in the file of each node, and restart the nodes."
        }
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => {
            "Log in with SASL or a client certificate, by other means than a delegation token."
        }
        ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH => "Only its owner and its renewers can change a token.",
        ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED => {
            "An administrator can allow it with `milena acl add User:YOU create-tokens user User:OWNER`."
        }
        ErrorCode::SECURITY_DISABLED => {
            "Everybody may do everything. To change that, add \
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer to the file of each node, \
             name the nodes and administrators in super.users, and restart the nodes."
        }
        _ => return None,
    };
    Some(hint.to_owned())
}
