//! ListPartitionReassignments (key 46), version 0: the partitions that are being moved to other brokers.

use metadata::controller::alter_partition_reassignments;
use protocol::{
    messages::list_partition_reassignments::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    _: &RequestContext<'_>,
    request: ListPartitionReassignmentsRequest<'_>,
    _: Now,
) -> Reply<Decision<ListPartitionReassignmentsResponse<'static>>> {
    Ok(alter_partition_reassignments::list(&node.image(), &request)).into()
}
