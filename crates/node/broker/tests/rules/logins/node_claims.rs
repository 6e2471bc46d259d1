//! Only a node of the cluster can act for an HTTP client, or is exempt from quotas.

use protocol::messages::api_versions::{ApiVersionsRequest, NodeClaim};
use security::{
    Principal,
    node_key::{NodeIdentity, NodeKey},
};

use super::*;
use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    quotas,
    requests::{produce_request, software},
};

const AUTHORIZER: (&str, &str) = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

fn for_eve(node: NodeIdentity) -> NodeClaim<'static> {
    NodeIdentity { on_behalf_of: Some((Principal::user("eve"), [192, 0, 2, 7].into())), ..node }.to_claim()
}

fn greeting(node_claim: NodeClaim<'static>) -> Vec<u8> {
    api::request_frame(&ApiVersionsRequest { node_claim, ..software("milena", "1") }, 4, 1, None).unwrap()
}

/// Whether the broker confirms a delegation. `None` if it closes the connection.
fn confirmation(answer: ResponseAction) -> Option<bool> {
    let ResponseAction::Send(response) = answer else { return None };
    Some(decode_frame::<ApiVersionsRequest<'_>>(4, response.bytes).is_delegated)
}

fn identity_of(peer: &Peer) -> String {
    format!("{} {}", peer.principal, peer.address.ip())
}

#[test]
fn a_nodes_connection_takes_the_clients_identity_after_it_has_authenticated() {
    let mut door = Door::new(&[]);
    assert_eq!(confirmation(door.send(&greeting(for_eve(door.node.node.identity())))), Some(true));
    assert_eq!(identity_of(&door.peer), "User:ANONYMOUS 10.0.0.9");
    door.log_in("ann", "a").unwrap();
    assert!(door.is_served());
    assert_eq!(identity_of(&door.peer), "User:eve 192.0.2.7");

    let mut door = Door::new(&[]);
    door.send(&greeting(for_eve(door.node.node.identity())));
    assert!(!door.is_served(), "the key is no substitute for authentication");
}

#[test]
fn not_even_a_super_user_can_assert_another_identity() {
    for settings in [&[][..], &[AUTHORIZER, ("super.users", "User:ann;User:ANONYMOUS")]] {
        let forgeries: [fn(NodeIdentity) -> NodeClaim<'static>; 4] = [
            |node| for_eve(NodeIdentity { key: NodeKey([7; 16]), ..node }),
            // The incarnation ID is no secret.
            |node| for_eve(NodeIdentity { key: NodeKey(node.key.incarnation_id().0), ..node }),
            |node| NodeClaim { key: Vec::new().into(), ..for_eve(node) },
            |node| NodeClaim { client_host: "example.com".into(), ..for_eve(node) },
        ];
        for forge in forgeries {
            let mut door = Door::new(settings);
            assert_eq!(confirmation(door.send(&greeting(forge(door.node.node.identity())))), None);
        }
        let mut door = Door::new(settings);
        door.log_in("ann", "a").unwrap();
        assert!(door.is_served());
        assert_eq!(confirmation(door.send(&greeting(for_eve(door.node.node.identity())))), Some(false));
        assert_eq!(identity_of(&door.peer), "User:ann 10.0.0.9", "only the first request counts");
    }
}

#[test]
fn another_broker_verifies_the_key_by_the_metadata_and_requires_cluster_action() {
    let mut cluster = Cluster::new(3, &[AUTHORIZER, ("super.users", "User:ANONYMOUS")]);
    cluster.until("a cluster of three", is_agreed);
    let nodes = cluster.running().map(|(_, node)| node).collect::<Vec<_>>();
    let (sender, receiver) = (nodes[0].identity(), nodes[1]);
    let as_third = NodeIdentity { node_id: nodes[2].config.node_id, ..sender.clone() };
    for (identity, user, is_controller, expected) in [
        (&sender, "ANONYMOUS", false, Some(true)),
        (&sender, "eavesdropper", false, None),
        (&sender, "ANONYMOUS", true, None),
        (&as_third, "ANONYMOUS", false, None),
    ] {
        let peer = Peer::new(SocketAddr::from(([10, 0, 0, 9], 1)), "PLAINTEXT".into(), is_controller);
        let (mut peer, frame) = (peer.with_principal(Principal::user(user)), greeting(for_eve(identity.clone())));
        let answer = handle_request(receiver, &mut peer, None, &frame[FRAME_SIZE_LEN..], crate::requests::START);
        assert_eq!(confirmation(answer), expected, "{user}, {is_controller}");
    }
}

#[test]
fn only_a_node_acting_for_itself_is_exempt_from_quotas() {
    type Claim = fn(NodeIdentity) -> NodeClaim<'static>;
    let claims: [(Claim, bool); 4] = [
        (|node| node.to_claim(), true),
        (for_eve, false),
        (|node| NodeIdentity { key: NodeKey([7; 16]), ..node }.to_claim(), false),
        (|_| NodeClaim::default(), false),
    ];
    for (number, (claim, is_exempt)) in claims.into_iter().enumerate() {
        for client_id in [None, Some(server_common::REGISTRY_CLIENT_ID)] {
            let mut door = Door::new(&[]);
            door.node.topic("t", 1, &[]);
            quotas::set(&door.node, "user", "producer_byte_rate", 1000.0);
            door.send(&greeting(claim(door.node.node.identity())));
            door.log_in("ann", "a").unwrap();
            let request = produce_request(1, &[("t", 0, batch(&[&"x".repeat(20_000)]))]);
            door.send(&api::request_frame(&request, 11, 1, client_id.map(Into::into)).unwrap());
            assert_eq!(
                door.peer.take_muted_until() <= door.node.now().mono,
                is_exempt,
                "claim {number}, {client_id:?}"
            );
        }
    }
}
