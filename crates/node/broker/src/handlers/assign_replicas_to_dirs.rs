//! AssignReplicasToDirs (key 73): a broker reports the log directories of its replicas.
//!
//! The rules are the controller's: [`metadata::controller::log_dirs`].

use protocol::{
    messages::assign_replicas_to_dirs::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    _: &RequestContext<'_>,
    request: AssignReplicasToDirsRequest,
    now: Now,
) -> Reply<AssignReplicasToDirsResponse> {
    node.controller.answer_for(&request, "a broker reported its log directory assignments".into(), now)
}
