//! One handler per API, each a plain function in a file of its own.
//!
//! A handler gets the node, the request and its context, and the time. It answers at once or returns a
//! [`Wait`](server_common::response::Wait). It may lock a partition, never two, and holds no lock when it returns. Its header
//! says which versions it serves, how it behaves where Apache Kafka's documentation is silent, and what is still
//! missing.

use std::sync::Arc;

use ::metadata::Image;
use protocol::{ErrorCode, types::BrokerId};
use replica_manager::{Partition, ReplicaManager};
use replication::fetch_session::TopicKey;
use server_common::{disk_lock::LockTimeout, request::Permissions};

use crate::node::Node;

/// The partition that a request names, if its topic is the one that `permissions` know by that name or id. The replicas
/// follow the metadata a moment later, so they may still have a deleted topic, or already have a newer one.
///
/// # Errors
/// As for [`Topics::find_partition`](replica_manager::Topics::find_partition).
fn find_partition(
    replicas: &ReplicaManager,
    permissions: Option<&Permissions>,
    topic: &TopicKey,
    index: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    find_partition_within(replicas, permissions, (topic, index), LockTimeout::Request)
}

/// The same for a request that should wait less for a stalled partition.
fn find_partition_within(
    replicas: &ReplicaManager,
    permissions: Option<&Permissions>,
    (topic, index): (&TopicKey, i32),
    lock_timeout: LockTimeout,
) -> Result<Arc<Partition>, ErrorCode> {
    let Some(permissions) = permissions else { return replicas.topics.find_within(topic, index, lock_timeout) };
    let (known, unknown) = match topic {
        TopicKey::Id(id) => (permissions.topic_name(*id).ok().map(|_| *id), ErrorCode::UNKNOWN_TOPIC_ID),
        TopicKey::Name(name) => (permissions.image().topics.id(name), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    };
    let found = replicas.topics.find_within(&TopicKey::Id(known.ok_or(unknown)?), index, lock_timeout);
    found.map_err(|error| if error == ErrorCode::UNKNOWN_TOPIC_ID { unknown } else { error })
}

/// The error and its message for a question about metadata that this node has not read yet. Only a controller is asked
/// so early, and clients turn to another one after this error.
const NOT_LOADED: (ErrorCode, &str) = (ErrorCode::NOT_CONTROLLER, "this controller has not loaded the metadata yet");

/// The broker that clients of a listener should send controller requests to. Any broker forwards them, so it is this
/// one, or another while this one is fenced.
fn for_the_controller(node: &Node, image: &Image, listener: &str) -> BrokerId {
    if image.cluster.endpoint(node.broker_id, listener).is_some() {
        return node.broker_id;
    }
    image.cluster.reachable(listener).next().map_or(BrokerId(-1), |(broker, _)| broker.id)
}

/// The error code for a transactional producer. Older clients do not know PRODUCER_FENCED.
fn for_producers(code: ErrorCode, knows_fenced: bool) -> ErrorCode {
    if code == ErrorCode::PRODUCER_FENCED && !knows_fenced { ErrorCode::INVALID_PRODUCER_EPOCH } else { code }
}

pub mod acls;
pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod allocate_producer_ids;
pub mod alter_configs;
pub mod alter_partition;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod api_versions;
pub mod assign_replicas_to_dirs;
pub(crate) mod authorization;
pub mod broker_heartbeat;
pub mod broker_registration;
pub mod client_quotas;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod controller_registration;
pub mod create_partitions;
pub mod create_topics;
pub mod delegation_tokens;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_topics;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_topic_partitions;
pub mod describe_transactions;
pub mod elect_leaders;
pub mod end_txn;
pub mod fetch;
pub mod find_coordinator;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod join_group;
mod leaders;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod list_transactions;
pub(crate) mod loggers;
pub mod metadata;
pub(crate) mod mirror_configs;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub(crate) mod own_configs;
pub mod produce;
pub mod quorum;
pub mod raft_voters;
pub mod sasl;
pub mod scram_users;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod share_group_offsets;
pub mod share_group_state;
pub mod streams_group_describe;
pub mod streams_group_heartbeat;
pub mod sync_group;
pub mod telemetry;
pub mod txn_offset_commit;
pub mod unregister_broker;
pub mod update_features;
pub mod write_txn_markers;
