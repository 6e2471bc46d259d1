//! AlterPartition (key 56), versions 2–3: the leader of a partition changes its ISR.
//!
//! The rules are the controller's: [`metadata::controller::alter_partition`].

use protocol::{
    messages::alter_partition::{AlterPartitionRequest, AlterPartitionResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    _: &RequestContext<'_>,
    request: AlterPartitionRequest,
    now: Now,
) -> Reply<AlterPartitionResponse> {
    node.controller.answer_for(&request, "requested by the partition leader".into(), now)
}
