//! Any broker takes what is for the controller, and passes it on to the node that is it.

use std::net::SocketAddr;

use broker::dispatch::dispatch;
use protocol::{
    Encode, ErrorCode,
    api::{self, Request},
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        describe_quorum::{DescribeQuorumRequest, RequestPartitionData, RequestTopicData},
        envelope::{EnvelopeRequest, EnvelopeResponse},
        metadata::MetadataRequest,
    },
    stored::{self, principal::DefaultPrincipalData},
};
use server_common::{Peer, ResponseAction};

use crate::cluster::{Cluster, is_agreed};

fn create(name: &str) -> CreateTopicsRequest<'static> {
    let topic = CreatableTopic {
        name: name.to_owned().into(),
        num_partitions: 1,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, validate_only: false }
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    cluster
}

#[test]
fn any_broker_has_the_controller_make_topics_and_describe_the_quorum() {
    let mut cluster = cluster();
    let controller = cluster.node(cluster.controller().expect("there is one")).broker_id;
    let partitions = vec![RequestPartitionData { partition_index: 0 }];
    let quorum = RequestTopicData { topic_name: "__cluster_metadata".into(), partitions };
    for at in 0..3 {
        let name = format!("t{at}");
        let made = cluster.ask(at, 7, &create(&name)).topics.remove(0);
        assert_eq!((made.name, made.error_code, made.num_partitions), (name.clone().into(), ErrorCode::NONE, 1));
        let again = cluster.ask(at, 5, &create(&name)).topics.remove(0);
        assert_eq!(again.error_code, ErrorCode::TOPIC_ALREADY_EXISTS);
        let told = cluster.ask(at, 2, &DescribeQuorumRequest { topics: vec![quorum.clone()] });
        assert_eq!(told.topics[0].partitions[0].leader_id, controller, "{told:?}");
    }
    cluster.until("the same topics everywhere", |cluster| {
        cluster.running().all(|(_, node)| node.image().topics.iter().filter(|topic| topic.name.len() == 2).count() == 3)
    });
}

#[test]
fn the_quorum_is_described_as_its_leader_sees_it() {
    let mut cluster = cluster();
    let controller = cluster.controller().expect("there is one");
    let (dead, other) = ((controller + 1) % 3, (controller + 2) % 3);
    cluster.kill(dead);
    cluster.ask(other, 7, &create("t"));
    (0..5000).for_each(|_| cluster.step());
    let partitions = vec![RequestPartitionData { partition_index: 0 }];
    let topics = vec![RequestTopicData { topic_name: "__cluster_metadata".into(), partitions }];
    let told = cluster.ask(other, 2, &DescribeQuorumRequest { topics }).topics.remove(0).partitions.remove(0);
    let [dead, other, leader] = [dead, other, controller].map(|at| {
        let id = cluster.members[at].id;
        told.current_voters.iter().find(|voter| voter.replica_id == id).expect("a voter").clone()
    });
    assert!(dead.log_end_offset < other.log_end_offset && other.log_end_offset <= leader.log_end_offset, "{told:?}");
    assert!(leader.last_fetch_timestamp.0 - dead.last_fetch_timestamp.0 >= 5000, "{told:?}");
    assert!(leader.last_fetch_timestamp.0 - other.last_fetch_timestamp.0 < 1000, "{told:?}");
}

#[test]
fn what_is_asked_while_there_is_no_controller_is_answered_by_the_next() {
    let mut cluster = cluster();
    let first = cluster.controller().expect("there is one");
    cluster.kill(first);
    let others = [(first + 1) % 3, (first + 2) % 3];
    let asked = others.map(|at| cluster.begin(at, 7, &create(&format!("t{at}"))));
    for asked in asked {
        assert_eq!(cluster.finish(asked).topics[0].error_code, ErrorCode::NONE);
    }
}

/// A whole request, without its size.
fn frame<R: Request<'static> + Encode>(request: &R, version: i16) -> Vec<u8> {
    api::request_frame(request, version, 7, None).expect("a request").split_off(api::FRAME_SIZE_LEN)
}

/// What a node answers to an Envelope; `None` if it closes the connection.
fn open(cluster: &Cluster, at: usize, is_controller: bool, envelope: &EnvelopeRequest<'static>) -> Option<ErrorCode> {
    let listener = if is_controller { "CONTROLLER" } else { "PLAINTEXT" };
    let peer = Peer::new(SocketAddr::from(([127, 0, 0, 1], 50_000)), listener.into(), is_controller);
    match dispatch(cluster.node(at), &peer, &frame(envelope, 0), cluster.now) {
        ResponseAction::Send(response) => {
            let bytes = response.into_bytes().expect("it can be read");
            let answer = api::decode_response::<EnvelopeRequest<'_>>(&bytes[api::FRAME_SIZE_LEN..], 0);
            let EnvelopeResponse { error_code, response_data } = answer.expect("an answer").1;
            assert_eq!(response_data.is_some(), error_code == ErrorCode::NONE);
            Some(error_code)
        }
        ResponseAction::Close(_) => None,
        _ => panic!("it does not answer at once"),
    }
}

#[test]
fn an_envelope_has_to_be_right_and_to_reach_the_active_controller() {
    let cluster = cluster();
    let controller = cluster.controller().expect("there is one");
    let principal =
        DefaultPrincipalData { r#type: "User".into(), name: "ANONYMOUS".into(), token_authenticated: false };
    let check = CreateTopicsRequest { validate_only: true, ..create("never") };
    let good = EnvelopeRequest {
        request_data: frame(&check, 7).into(),
        request_principal: Some(stored::prefixed(0, &principal, 0).expect("it is short").into()),
        client_host_address: vec![10, 0, 0, 1].into(),
    };
    // Only a controller without other voters answers at once.
    let mut alone = Cluster::new(1, &[]);
    alone.until("a cluster of one", is_agreed);
    assert_eq!(open(&alone, 0, true, &good), Some(ErrorCode::NONE));
    assert_eq!(open(&cluster, controller, false, &good), None, "clients may not send any");
    assert_eq!(open(&cluster, (controller + 1) % 3, true, &good), Some(ErrorCode::NOT_CONTROLLER));

    let with = |data: Vec<u8>| EnvelopeRequest { request_data: data.into(), ..good.clone() };
    let mut unknown_version = frame(&check, 7);
    unknown_version[3] = 99;
    let wrong = [
        (EnvelopeRequest { request_principal: None, ..good.clone() }, ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE),
        (
            EnvelopeRequest { request_principal: Some(vec![0, 1, 0].into()), ..good.clone() },
            ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE,
        ),
        (EnvelopeRequest { client_host_address: vec![1; 5].into(), ..good.clone() }, ErrorCode::INVALID_REQUEST),
        (with(frame(&MetadataRequest::default(), 12)), ErrorCode::INVALID_REQUEST),
        (with(frame(&good, 0)), ErrorCode::INVALID_REQUEST),
        (with(Vec::new()), ErrorCode::UNSUPPORTED_VERSION),
        (with(unknown_version), ErrorCode::UNSUPPORTED_VERSION),
        (with(frame(&check, 7)[..20].to_vec()), ErrorCode::UNSUPPORTED_VERSION),
    ];
    for (envelope, error) in wrong {
        assert_eq!(open(&cluster, controller, true, &envelope), Some(error), "{envelope:?}");
    }
}
