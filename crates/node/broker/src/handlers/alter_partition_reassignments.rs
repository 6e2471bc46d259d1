//! AlterPartitionReassignments (key 45), versions 0–1: changes which brokers hold partitions.
//!
//! Before `kafka-reassign-partitions` moves replicas to other log directories, it sends this request too, and then
//! [AlterReplicaLogDirs](super::alter_replica_log_dirs). The rules are the controller's:
//! [`metadata::controller::alter_partition_reassignments`].

use protocol::{
    messages::alter_partition_reassignments::{
        AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    },
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AlterPartitionReassignmentsRequest<'_>,
    now: Now,
) -> Reply<Decision<AlterPartitionReassignmentsResponse<'static>>> {
    node.controller.decide(&request, cx.audit_context(), now)
}
