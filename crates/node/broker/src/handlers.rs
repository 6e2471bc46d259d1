//! One handler per API, each a plain function in a file of its own.
//!
//! A handler gets the node, the request and its context, and the time. It responds at once or returns a
//! [`DelayedOperation`](server_common::DelayedOperation). It may lock a partition, never two, and holds no
//! lock when it returns. Its header says which versions it serves, how it behaves where Apache Kafka's documentation is
//! silent, and what is still missing.

use std::sync::Arc;

use ::metadata::Image;
use protocol::{ErrorCode, types::BrokerId};
use replica_manager::{Partition, ReplicaManager};
use replication::fetch_session::TopicKey;
use server_common::{LockTimeout, Permissions};

use crate::node::Node;

/// The partition that a request names, if its topic is the one that `permissions` know by that name or id. The replicas
/// follow the metadata a moment later, so they may still have a deleted topic, or already have a newer one.
///
/// # Errors
/// As for `find` of [`ReplicaManager::topics`].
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

/// A closure that unwraps the group coordinator's response to one kind of request.
macro_rules! expect_response {
    ($kind:ident) => {
        |response| match response {
            coordinator::group::Response::$kind(response) => response,
            other => unreachable!("a {} was answered with {other:?}", stringify!($kind)),
        }
    };
}

pub(crate) mod acls;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod allocate_producer_ids;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod api_versions;
pub(crate) mod assign_replicas_to_dirs;
pub(crate) mod authorization;
pub(crate) mod broker_heartbeat;
pub(crate) mod broker_registration;
pub(crate) mod client_quotas;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod controller_registration;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
mod current_leaders;
pub(crate) mod delegation_tokens;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_topics;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
pub(crate) mod describe_quorum;
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod elect_leaders;
pub(crate) mod end_txn;
pub(crate) mod fetch;
pub(crate) mod find_coordinator;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
pub(crate) mod list_transactions;
pub(crate) mod loggers;
pub(crate) mod metadata;
pub(crate) mod mirror_configs;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod own_configs;
pub(crate) mod produce;
pub(crate) mod quorum;
pub(crate) mod raft_voters;
pub(crate) mod sasl;
pub(crate) mod scram_users;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod share_group_offsets;
pub(crate) mod share_group_state;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
pub(crate) mod streams_group_topology_description_update;
pub(crate) mod sync_group;
pub(crate) mod telemetry;
pub(crate) mod txn_offset_commit;
pub(crate) mod unregister_broker;
pub(crate) mod unregister_controller;
pub(crate) mod update_features;
pub(crate) mod write_txn_markers;
