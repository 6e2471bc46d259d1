//! DescribeCluster (key 60), versions 0–2: the brokers of a cluster, or its controllers.
//!
//! - v1: the client chooses between the two. Broker listeners describe brokers, controller listeners controllers. The
//!   wrong choice is MISMATCHED_ENDPOINT_TYPE, an unknown one UNSUPPORTED_ENDPOINT_TYPE. v0 has neither code, so there
//!   a controller listener returns INVALID_REQUEST.
//! - v2: includes fenced brokers on request.
//! - Nodes without the listener that the request came in on are left out.
//! - Milena's own command line also gets the times at which fenced brokers were fenced, in a tagged field.
//! - On a controller listener, the response names the leader of the metadata quorum as the controller. On a broker
//!   listener it names any broker, as in [Metadata](super::metadata).

use coordinator::group::COMMAND_LINE;
use protocol::{
    ErrorCode,
    messages::describe_cluster::{DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse},
    status::legacy,
    types::{BrokerId, Now},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeClusterRequest,
    _: Now,
) -> Reply<DescribeClusterResponse<'static>> {
    let here = if cx.peer.is_controller_listener { CONTROLLERS } else { BROKERS };
    let asked = request.endpoint_type;
    // The words are Kafka's: tools show them, and tests compare them.
    let mismatched = |here, asked| {
        let message =
            format!("The request was sent to an endpoint of type {here}, but we wanted an endpoint of type {asked}");
        Some((ErrorCode::MISMATCHED_ENDPOINT_TYPE, message))
    };
    let refused = match asked {
        _ if asked == here => None,
        BROKERS => mismatched("CONTROLLER", "BROKER"),
        CONTROLLERS => mismatched("BROKER", "CONTROLLER"),
        _ => Some((ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, format!("Unsupported endpoint type {asked}"))),
    };
    if let Some((error_code, message)) = refused {
        return DescribeClusterResponse {
            error_code: if cx.version() >= 1 { error_code } else { ErrorCode::INVALID_REQUEST },
            error_message: Some(message.into()),
            endpoint_type: if cx.version() >= 1 { asked } else { BROKERS },
            ..DescribeClusterResponse::default()
        }
        .into();
    }
    let image = node.image();
    let mut response = DescribeClusterResponse {
        endpoint_type: asked,
        cluster_id: node.cluster_id.clone().into(),
        ..DescribeClusterResponse::default()
    };
    if asked == CONTROLLERS {
        response.brokers = image
            .cluster
            .controllers
            .values()
            .filter_map(|controller| {
                let endpoint = controller.listeners.iter().find(|endpoint| *endpoint.name == *cx.peer.listener)?;
                Some(DescribeClusterBroker {
                    broker_id: BrokerId(controller.id),
                    host: endpoint.host.clone().into(),
                    port: endpoint.port.into(),
                    ..DescribeClusterBroker::default()
                })
            })
            .collect();
        let is_told = |id: &BrokerId| response.brokers.iter().any(|controller| controller.broker_id == *id);
        response.controller_id = node.quorum.overview().leader.filter(is_told).unwrap_or(BrokerId(-1));
    } else {
        response.controller_id = super::for_the_controller(node, &image, &cx.peer.listener);
        response.brokers = image
            .cluster
            .brokers
            .values()
            .filter(|broker| !broker.fenced || request.include_fenced_brokers)
            .filter_map(|broker| {
                let endpoint = broker.listener(&cx.peer.listener)?;
                Some(DescribeClusterBroker {
                    broker_id: broker.id,
                    host: endpoint.host.clone().into(),
                    port: endpoint.port.into(),
                    rack: broker.rack.clone().map(Into::into),
                    is_fenced: broker.fenced,
                    ..DescribeClusterBroker::default()
                })
            })
            .collect();
        if cx.client_id.as_ref().is_some_and(|id| *id == COMMAND_LINE) {
            for broker in &mut response.brokers {
                broker.fenced_at = node.metadata_cache.fenced_at(broker.broker_id).unwrap_or(broker.fenced_at);
            }
            response.error_message = Some(legacy::format_fenced_at(&response.brokers).into());
        }
    }
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = metadata::AUTHORIZED_CLUSTER;
    }
    response.into()
}
