//! What a node asks of itself can go over a connection, and nobody else can ask it in its name.

use std::sync::Arc;

use milena_server::{net::peers::Link, runtime::Clock};
use protocol::{
    ErrorCode,
    messages::{
        allocate_producer_ids::AllocateProducerIdsRequest,
        alter_partition::AlterPartitionRequest,
        assign_replicas_to_dirs::AssignReplicasToDirsRequest,
        broker_heartbeat::BrokerHeartbeatRequest,
        broker_registration::BrokerRegistrationRequest,
        init_producer_id::InitProducerIdRequest,
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    types::Uuid,
};
use server_common::Destination;

use crate::server::TestServer;

#[test]
fn what_a_node_asks_of_itself_can_go_over_a_connection() {
    let server = TestServer::with(&[]);
    let node = Arc::clone(server.server().node());
    let destination = Destination::Controller(node.broker_id);
    let link = Link {
        destination,
        node: Arc::clone(&node),
        clock: Clock::start(),
        resolver: Arc::default(),
        certificates: Arc::default(),
        failures: Arc::default(),
        pool: None,
    };
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
    let carried = runtime.spawn(link.run());
    while !node.outbox.has_sender(destination) {
        std::thread::yield_now();
    }

    // While there is a sender, nothing else answers the node's own requests.
    let mut client = server.connect();
    let given = client.ask(4, &InitProducerIdRequest { transactional_id: None, ..InitProducerIdRequest::default() });
    assert_eq!(given.error_code, ErrorCode::NONE);
    let topics = Some(vec![MetadataRequestTopic { name: Some("mentioned".into()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..MetadataRequest::default() };
    while client.ask(12, &request).topics[0].error_code != ErrorCode::NONE {}

    carried.abort();
    drop(runtime);
    assert!(!node.outbox.has_sender(destination));
}

#[test]
fn nobody_can_take_the_place_of_a_broker_that_lives() {
    let server = TestServer::with(&[]);
    let node = server.server().node();
    let mut stranger = server.connect_to(server.controller());
    let (broker_id, epoch) = (node.broker_id, node.controller_clients.lifecycle.epoch());
    let named = |cluster_id: &str| BrokerRegistrationRequest {
        broker_id,
        cluster_id: cluster_id.to_owned().into(),
        incarnation_id: Uuid([7; 16]),
        log_dirs: vec![Uuid([8; 16])],
        ..BrokerRegistrationRequest::default()
    };
    assert_eq!(stranger.ask(4, &named("another")).error_code, ErrorCode::INCONSISTENT_CLUSTER_ID);
    assert_eq!(stranger.ask(4, &named(&node.cluster_id)).error_code, ErrorCode::DUPLICATE_BROKER_REGISTRATION);
    let broker_epoch = epoch - 1;
    let heartbeat =
        BrokerHeartbeatRequest { broker_id, broker_epoch, want_shut_down: true, ..BrokerHeartbeatRequest::default() };
    assert_eq!(stranger.ask(1, &heartbeat).error_code, ErrorCode::STALE_BROKER_EPOCH);
    let ids = AllocateProducerIdsRequest { broker_id, broker_epoch };
    assert_eq!(stranger.ask(0, &ids).error_code, ErrorCode::STALE_BROKER_EPOCH);
    let isr = AlterPartitionRequest { broker_id, broker_epoch, topics: Vec::new() };
    assert_eq!(stranger.ask(3, &isr).error_code, ErrorCode::STALE_BROKER_EPOCH);
    let assignment = AssignReplicasToDirsRequest { broker_id, broker_epoch, directories: Vec::new() };
    assert_eq!(stranger.ask(0, &assignment).error_code, ErrorCode::STALE_BROKER_EPOCH);
    assert!(node.image().cluster.broker(broker_id).is_some_and(|known| known.is_active() && known.epoch == epoch));
}
