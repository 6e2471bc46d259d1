//! Recognizes connections from nodes, and lets them act for the HTTP clients that those nodes have authenticated.
//!
//! A node presents its [key](security::node_key) in the first ApiVersions request. The claim takes effect once the
//! connection has authenticated. A claim on behalf of a client either takes effect or closes the connection, because
//! the client's requests would otherwise run with the node's permissions.

use protocol::{
    api::{Api, ApiKey, RequestHeader},
    codec::{self, Reader},
    messages::api_versions::ApiVersionsRequest,
    types::{BrokerId, Now, Uuid},
};
use security::node_key::NodeIdentity;
use server_common::{Destination, Origin, Peer, Permissions, Purpose};

use crate::{authenticator::AUTHENTICATION_FAILED_REASON, node::Node};

/// Runs before each request. An error is the reason to close the connection.
pub(super) fn check(
    node: &Node,
    peer: &mut Peer,
    frame: &[u8],
    is_authenticated: bool,
    now: Now,
) -> Result<(), &'static str> {
    let reject = |peer: &Peer, reason: &str| {
        let reason = format!("a connection claims to come from a node, but {reason}");
        node.clients.logins.failed(peer, "node claim", &reason, now);
        Err(AUTHENTICATION_FAILED_REASON)
    };
    if let Origin::Unknown = peer.origin {
        peer.origin = match first_request(frame).filter(|request| request.node_claim != Default::default()) {
            None => Origin::Client,
            Some(request) => {
                let Some(identity) = NodeIdentity::from_claim(&request.node_claim) else {
                    return reject(peer, "the claim is malformed");
                };
                let incarnation_id = identity.key.incarnation_id();
                Origin::Claimed(Box::new((identity, incarnation_id)))
            }
        };
    }
    let Origin::Claimed(claim) = &peer.origin else { return Ok(()) };
    let (NodeIdentity { node_id, on_behalf_of, .. }, incarnation_id) = &**claim;
    match (is_registered(node, *node_id, *incarnation_id), on_behalf_of.clone()) {
        (false, Some(_)) => return reject(peer, &format!("its key is not that of the registered node {node_id}")),
        // Nodes connect before they have registered, so the next request checks again.
        (false, None) => {}
        (true, _) if !is_authenticated => {}
        (true, None) => peer.origin = Origin::Node,
        (true, Some(_)) if peer.is_controller_listener => return reject(peer, "controllers serve no HTTP clients"),
        (true, Some(_)) if !may_delegate(node, peer, *incarnation_id, now) => {
            return reject(peer, &format!("{} lacks ClusterAction on the cluster", peer.principal));
        }
        (true, Some((principal, host))) => peer.act_for(principal, host),
    }
    Ok(())
}

fn first_request(frame: &[u8]) -> Option<ApiVersionsRequest<'_>> {
    let reader = &mut Reader::new(frame);
    let mut header = RequestHeader::decode_start(reader).ok().filter(|it| it.api_key == ApiKey::API_VERSIONS)?;
    let api = Api::of(header.api_key).filter(|api| api.has_version(header.api_version))?;
    header.decode_rest(reader, api.request_header_version(header.api_version)).ok()?;
    codec::decode_from(reader, header.api_version).ok()
}

fn is_registered(node: &Node, id: i32, incarnation_id: Uuid) -> bool {
    let cluster = &node.image().cluster;
    incarnation_id == node.controller_clients.lifecycle.incarnation()
        || cluster.broker(BrokerId(id)).is_some_and(|broker| broker.incarnation_id == incarnation_id)
        || cluster.controllers.get(&id).is_some_and(|controller| controller.incarnation_id == incarnation_id)
}

/// Without TLS, an eavesdropper can learn a key, so the principal must be a node's too.
fn may_delegate(node: &Node, peer: &Peer, incarnation_id: Uuid, now: Now) -> bool {
    let Some(authorizer) = &node.clients.authorizer else { return true };
    Permissions::new(authorizer, node.image(), peer, "ApiVersions", now.mono).is_node()
        || incarnation_id == node.controller_clients.lifecycle.incarnation() && is_own_principal(node, peer)
}

/// A node needs no ACLs on itself: a single node may have none, and those of others may name only remote hosts.
fn is_own_principal(node: &Node, peer: &Peer) -> bool {
    let credentials =
        node.clients.logins.credentials(Destination::Broker { id: node.broker_id, purpose: Purpose::Fetch(0) });
    let own_user = credentials.ok().flatten().and_then(|credentials| node.clients.logins.own_user(&credentials));
    // The configs do not show the principal of a certificate or a token, so the connection must look local instead.
    let is_local = || peer.address.ip().to_canonical().is_loopback() || node.image().cluster.brokers.len() == 1;
    *peer.listener == *node.config.inter_broker_listener_name
        && own_user.map_or_else(is_local, |user| *peer.principal.name == *user)
}
