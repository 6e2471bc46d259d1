//! Every API that a node serves has its lines in the log, or a reason to have none.

use protocol::api::ApiKey as K;
use server_common::SERVED_APIS;

/// What the log says about the requests of an API.
pub(super) enum Logged {
    /// These lines, which name the client.
    Changes(&'static [&'static str]),
    /// Nodes or members send it all the time. If it changes a role or a state, that has a line.
    States,
    /// It writes or reads records, or keeps the progress of their clients.
    Traffic,
    /// It changes nothing that outlasts the connection.
    Reads,
}

fn logged(api: K) -> Option<Logged> {
    use Logged::{Changes, Reads, States, Traffic};
    Some(match api {
        K::CREATE_TOPICS => Changes(&["created a topic"]),
        K::METADATA => Changes(&["created a topic by using it"]),
        K::DELETE_TOPICS => Changes(&["deleted a topic"]),
        K::CREATE_PARTITIONS => Changes(&["added partitions"]),
        K::DELETE_RECORDS => Changes(&["deleted records", "discarded lost offsets"]),
        K::ALTER_CONFIGS => Changes(&["changed a config"]),
        K::INCREMENTAL_ALTER_CONFIGS => Changes(&["changed a config", "changed a log level"]),
        K::ALTER_CLIENT_QUOTAS => Changes(&["changed a quota"]),
        K::CREATE_ACLS => Changes(&["added an ACL"]),
        K::DELETE_ACLS => Changes(&["removed an ACL"]),
        K::ALTER_USER_SCRAM_CREDENTIALS => {
            Changes(&["added a SCRAM password", "changed a SCRAM password", "removed a SCRAM password"])
        }
        K::ALTER_PARTITION_REASSIGNMENTS => Changes(&["reassigned partitions"]),
        K::ELECT_LEADERS => Changes(&["elected leaders"]),
        K::ALTER_REPLICA_LOG_DIRS => Changes(&["sent replicas to other log directories"]),
        K::UNREGISTER_BROKER => Changes(&["unregistered a broker"]),
        K::UPDATE_FEATURES => Changes(&["changed a feature"]),
        K::ADD_RAFT_VOTER => Changes(&["added a voter", "began to add a voter"]),
        K::REMOVE_RAFT_VOTER => Changes(&["removed a voter"]),
        K::UNREGISTER_CONTROLLER => Changes(&["unregistered a controller"]),
        K::OFFSET_COMMIT => Changes(&["set offsets of a group"]),
        K::OFFSET_DELETE => Changes(&["deleted offsets of a group"]),
        K::DELETE_GROUPS => Changes(&["deleted a group"]),
        K::LEAVE_GROUP => Changes(&["removed members of a group"]),
        K::ALTER_SHARE_GROUP_OFFSETS => Changes(&["set offsets of a share group"]),
        K::DELETE_SHARE_GROUP_OFFSETS => Changes(&["deleted offsets of a share group"]),
        K::INIT_PRODUCER_ID => Changes(&["aborted a transaction by taking over its id"]),
        K::WRITE_TXN_MARKERS => Changes(&["aborted a transaction", "committed a transaction"]),

        K::JOIN_GROUP | K::SYNC_GROUP | K::HEARTBEAT => States,
        K::CONSUMER_GROUP_HEARTBEAT | K::SHARE_GROUP_HEARTBEAT | K::STREAMS_GROUP_HEARTBEAT => States,
        K::VOTE | K::BEGIN_QUORUM_EPOCH | K::END_QUORUM_EPOCH | K::UPDATE_RAFT_VOTER => States,
        K::BROKER_REGISTRATION | K::BROKER_HEARTBEAT | K::CONTROLLER_REGISTRATION => States,
        K::ALTER_PARTITION | K::ASSIGN_REPLICAS_TO_DIRS => States,
        // The request within it has the lines. The topics of coordinators are created in the name of the broker.
        K::ENVELOPE | K::FIND_COORDINATOR => States,

        K::PRODUCE | K::FETCH | K::FETCH_SNAPSHOT | K::SHARE_FETCH | K::SHARE_ACKNOWLEDGE => Traffic,
        K::ADD_PARTITIONS_TO_TXN | K::ADD_OFFSETS_TO_TXN | K::TXN_OFFSET_COMMIT | K::END_TXN => Traffic,
        K::INITIALIZE_SHARE_GROUP_STATE | K::WRITE_SHARE_GROUP_STATE | K::DELETE_SHARE_GROUP_STATE => Traffic,
        K::READ_SHARE_GROUP_STATE | K::ALLOCATE_PRODUCER_IDS => Traffic,

        K::API_VERSIONS | K::SASL_HANDSHAKE | K::SASL_AUTHENTICATE => Reads,
        K::LIST_OFFSETS | K::OFFSET_FOR_LEADER_EPOCH | K::OFFSET_FETCH | K::DESCRIBE_PRODUCERS => Reads,
        K::LIST_GROUPS | K::DESCRIBE_GROUPS | K::CONSUMER_GROUP_DESCRIBE | K::STREAMS_GROUP_DESCRIBE => Reads,
        K::SHARE_GROUP_DESCRIBE | K::DESCRIBE_SHARE_GROUP_OFFSETS | K::READ_SHARE_GROUP_STATE_SUMMARY => Reads,
        K::DESCRIBE_ACLS | K::DESCRIBE_USER_SCRAM_CREDENTIALS | K::DESCRIBE_CLIENT_QUOTAS => Reads,
        K::DESCRIBE_CONFIGS | K::LIST_CONFIG_RESOURCES | K::DESCRIBE_TOPIC_PARTITIONS | K::DESCRIBE_LOG_DIRS => Reads,
        K::DESCRIBE_CLUSTER | K::DESCRIBE_QUORUM | K::LIST_PARTITION_REASSIGNMENTS => Reads,
        K::DESCRIBE_TRANSACTIONS | K::LIST_TRANSACTIONS | K::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE => Reads,
        K::GET_TELEMETRY_SUBSCRIPTIONS | K::PUSH_TELEMETRY | K::DESCRIBE_DELEGATION_TOKEN => Reads,
        K::CREATE_DELEGATION_TOKEN => Changes(&["created a delegation token"]),
        K::RENEW_DELEGATION_TOKEN => Changes(&["changed the expiry of a delegation token"]),
        K::EXPIRE_DELEGATION_TOKEN => Changes(&["removed a delegation token"]),
        _ => return None,
    })
}

/// The APIs whose changes only a cluster of several nodes can show.
const OF_CLUSTERS: [K; 6] = [
    K::ALTER_PARTITION_REASSIGNMENTS,
    K::ELECT_LEADERS,
    K::UNREGISTER_BROKER,
    K::ADD_RAFT_VOTER,
    K::REMOVE_RAFT_VOTER,
    K::UNREGISTER_CONTROLLER,
];

/// Checks that a test has seen a line of each API that changes something: those that need a cluster, or the others.
pub(super) fn assert_all_are_in(logs: &super::Logs, of_clusters: bool) {
    let lines = logs.all(&serde_json::json!({ "target": super::AUDIT }));
    for (api, _) in SERVED_APIS.iter().filter(|(api, _)| OF_CLUSTERS.contains(api) == of_clusters) {
        if let Some(Logged::Changes(messages)) = logged(*api) {
            let is_seen = lines.iter().any(|line| messages.iter().any(|message| line["message"] == *message));
            assert!(is_seen, "no test makes {api} write one of {messages:?}");
        }
    }
}

#[test]
fn every_api_has_its_line_in_the_log_or_needs_none() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/logging.md")).unwrap();
    for (api, _) in SERVED_APIS {
        let logged = logged(*api).unwrap_or_else(|| panic!("decide what the log says about {api}"));
        if let Logged::Changes(messages) = logged {
            for message in messages {
                assert!(page.contains(&format!("`{message}`")), "docs/reference/logging.md lacks `{message}`");
            }
        }
    }
}
