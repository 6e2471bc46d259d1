//! Bytes that nobody sends by mistake: whatever comes, there is an answer or an end, and nothing breaks.

use protocol::{
    Encode, ErrorCode,
    api::{APIS, ApiKey, Request},
    messages as m,
    records::{Compression, CompressionType},
};
use server_common::{ListenerType, Random, SERVED_APIS, is_served};

use crate::{
    batches::{BODY, batch, compressed, parse, patched, sequenced},
    groups::coordinating,
    node::{Got, TestNode},
    requests::{fetch_partition, fetch_request, list_offsets_request, produce_request},
};

/// How often a good frame is damaged in another way.
const TRIES: u64 = 300;

/// A number below `limit`.
fn below(random: &Random, limit: usize) -> usize {
    (random.u64() % limit as u64) as usize
}

/// The frame of an empty request at its newest version.
fn empty<R: Request<'static> + Encode + Default>(node: &TestNode) -> Vec<u8> {
    let api = protocol::api::Api::of(ApiKey(R::KEY)).expect("an API");
    node.frame(api.max, &R::default())
}

/// A good frame for each API, some with something in it.
fn frames(node: &TestNode) -> Vec<Vec<u8>> {
    let topic = m::create_topics::CreatableTopic {
        name: "made".into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![m::create_topics::CreatableTopicConfig { name: "retention.ms".into(), value: Some("1".into()) }],
        ..Default::default()
    };
    let create = m::create_topics::CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let resource = m::describe_configs::DescribeConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        configuration_keys: None,
    };
    let describe = m::describe_configs::DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let config = m::incremental_alter_configs::AlterableConfig {
        name: "retention.ms".into(),
        config_operation: 0,
        value: Some("1".into()),
    };
    let change = m::incremental_alter_configs::AlterConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        configs: vec![config],
    };
    let alter =
        m::incremental_alter_configs::IncrementalAlterConfigsRequest { resources: vec![change], validate_only: false };
    let join = m::join_group::JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 6000,
        rebalance_timeout_ms: 2000,
        protocol_type: "consumer".into(),
        protocols: vec![m::join_group::JoinGroupRequestProtocol { name: "range".into(), metadata: b"x"[..].into() }],
        ..Default::default()
    };
    let offset =
        m::offset_commit::OffsetCommitRequestPartition { committed_metadata: Some("x".into()), ..Default::default() };
    let offsets =
        m::offset_commit::OffsetCommitRequestTopic { name: "t".into(), partitions: vec![offset], ..Default::default() };
    let commit =
        m::offset_commit::OffsetCommitRequest { group_id: "g".into(), topics: vec![offsets], ..Default::default() };
    let topic = m::alter_replica_log_dirs::AlterReplicaLogDirTopic { name: "t".into(), partitions: vec![0] };
    let dir = m::alter_replica_log_dirs::AlterReplicaLogDir { path: crate::requests::DIR.into(), topics: vec![topic] };
    let partition = m::alter_partition_reassignments::ReassignablePartition {
        replicas: Some(vec![protocol::types::BrokerId(1)]),
        ..Default::default()
    };
    let topic = m::alter_partition_reassignments::ReassignableTopic { name: "t".into(), partitions: vec![partition] };
    let reassign = m::alter_partition_reassignments::AlterPartitionReassignmentsRequest {
        topics: vec![topic],
        ..Default::default()
    };
    let topic = m::add_partitions_to_txn::AddPartitionsToTxnTopic { name: "t".into(), partitions: vec![0] };
    let transaction = m::add_partitions_to_txn::AddPartitionsToTxnTransaction {
        transactional_id: "tx".into(),
        topics: vec![topic],
        ..Default::default()
    };
    let add =
        m::add_partitions_to_txn::AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
    let topic = m::write_txn_markers::WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![0] };
    let marker = m::write_txn_markers::WritableTxnMarker { topics: vec![topic], ..Default::default() };
    let share_heartbeat = m::share_group_heartbeat::ShareGroupHeartbeatRequest {
        group_id: "s".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    let said = m::share_fetch::AcknowledgementBatch { acknowledge_types: vec![1], ..Default::default() };
    let partition = m::share_fetch::FetchPartition { acknowledgement_batches: vec![said], ..Default::default() };
    let share_fetch = m::share_fetch::ShareFetchRequest {
        group_id: Some("s".into()),
        member_id: Some("m".into()),
        topics: vec![m::share_fetch::FetchTopic { partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    };
    vec![
        node.frame(5, &add),
        node.frame(2, &m::write_txn_markers::WriteTxnMarkersRequest { markers: vec![marker] }),
        empty::<m::add_offsets_to_txn::AddOffsetsToTxnRequest<'_>>(node),
        empty::<m::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest<'_>>(node),
        empty::<m::consumer_group_describe::ConsumerGroupDescribeRequest<'_>>(node),
        empty::<m::end_txn::EndTxnRequest<'_>>(node),
        empty::<m::txn_offset_commit::TxnOffsetCommitRequest<'_>>(node),
        empty::<m::describe_transactions::DescribeTransactionsRequest<'_>>(node),
        empty::<m::list_transactions::ListTransactionsRequest<'_>>(node),
        node.frame(2, &m::alter_replica_log_dirs::AlterReplicaLogDirsRequest { dirs: vec![dir] }),
        node.frame(1, &reassign),
        node.frame(11, &produce_request(1, &[("t", 0, batch(&["a", "b"]))])),
        node.frame(12, &fetch_request(&[("t", &[fetch_partition(0, 0)])])),
        node.frame(11, &list_offsets_request(0, &[("t", &[(0, -1)])])),
        node.frame(12, &m::metadata::MetadataRequest { topics: None, ..Default::default() }),
        node.frame(9, &commit),
        node.frame(7, &create),
        node.frame(4, &describe),
        node.frame(1, &alter),
        node.frame(3, &join),
        empty::<m::offset_fetch::OffsetFetchRequest<'_>>(node),
        empty::<m::find_coordinator::FindCoordinatorRequest<'_>>(node),
        empty::<m::heartbeat::HeartbeatRequest<'_>>(node),
        empty::<m::leave_group::LeaveGroupRequest<'_>>(node),
        empty::<m::sync_group::SyncGroupRequest<'_>>(node),
        empty::<m::describe_groups::DescribeGroupsRequest<'_>>(node),
        empty::<m::list_groups::ListGroupsRequest<'_>>(node),
        empty::<m::sasl_handshake::SaslHandshakeRequest<'_>>(node),
        empty::<m::api_versions::ApiVersionsRequest<'_>>(node),
        empty::<m::delete_topics::DeleteTopicsRequest<'_>>(node),
        empty::<m::delete_records::DeleteRecordsRequest<'_>>(node),
        empty::<m::init_producer_id::InitProducerIdRequest<'_>>(node),
        empty::<m::offset_for_leader_epoch::OffsetForLeaderEpochRequest<'_>>(node),
        empty::<m::describe_acls::DescribeAclsRequest<'_>>(node),
        empty::<m::create_acls::CreateAclsRequest<'_>>(node),
        empty::<m::delete_acls::DeleteAclsRequest<'_>>(node),
        empty::<m::describe_client_quotas::DescribeClientQuotasRequest<'_>>(node),
        node.frame(1, &crate::requests::quotas("user=u,client-id", &[("request_percentage", 50.0)])),
        node.frame(1, &crate::requests::set_configs(8, "1", &[("root", "INFO")])),
        empty::<m::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest>(node),
        empty::<m::push_telemetry::PushTelemetryRequest<'_>>(node),
        empty::<m::create_delegation_token::CreateDelegationTokenRequest<'_>>(node),
        empty::<m::renew_delegation_token::RenewDelegationTokenRequest<'_>>(node),
        empty::<m::expire_delegation_token::ExpireDelegationTokenRequest<'_>>(node),
        empty::<m::describe_delegation_token::DescribeDelegationTokenRequest<'_>>(node),
        empty::<m::describe_user_scram_credentials::DescribeUserScramCredentialsRequest<'_>>(node),
        empty::<m::alter_user_scram_credentials::AlterUserScramCredentialsRequest<'_>>(node),
        empty::<m::alter_configs::AlterConfigsRequest<'_>>(node),
        empty::<m::describe_log_dirs::DescribeLogDirsRequest<'_>>(node),
        empty::<m::sasl_authenticate::SaslAuthenticateRequest<'_>>(node),
        empty::<m::create_partitions::CreatePartitionsRequest<'_>>(node),
        empty::<m::delete_groups::DeleteGroupsRequest<'_>>(node),
        empty::<m::elect_leaders::ElectLeadersRequest<'_>>(node),
        empty::<m::list_partition_reassignments::ListPartitionReassignmentsRequest<'_>>(node),
        empty::<m::update_features::UpdateFeaturesRequest<'_>>(node),
        empty::<m::unregister_broker::UnregisterBrokerRequest>(node),
        empty::<m::unregister_controller::UnregisterControllerRequest>(node),
        empty::<m::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest<'_>>(node),
        empty::<m::offset_delete::OffsetDeleteRequest<'_>>(node),
        empty::<m::describe_quorum::DescribeQuorumRequest<'_>>(node),
        empty::<m::describe_cluster::DescribeClusterRequest>(node),
        empty::<m::describe_producers::DescribeProducersRequest<'_>>(node),
        empty::<m::list_config_resources::ListConfigResourcesRequest>(node),
        empty::<m::describe_topic_partitions::DescribeTopicPartitionsRequest<'_>>(node),
        empty::<m::add_raft_voter::AddRaftVoterRequest<'_>>(node),
        empty::<m::remove_raft_voter::RemoveRaftVoterRequest<'_>>(node),
        node.frame(1, &share_heartbeat),
        node.frame(2, &share_fetch),
        empty::<m::share_group_describe::ShareGroupDescribeRequest<'_>>(node),
        empty::<m::share_acknowledge::ShareAcknowledgeRequest<'_>>(node),
        empty::<m::initialize_share_group_state::InitializeShareGroupStateRequest<'_>>(node),
        empty::<m::read_share_group_state::ReadShareGroupStateRequest<'_>>(node),
        empty::<m::write_share_group_state::WriteShareGroupStateRequest<'_>>(node),
        empty::<m::delete_share_group_state::DeleteShareGroupStateRequest<'_>>(node),
        empty::<m::read_share_group_state_summary::ReadShareGroupStateSummaryRequest<'_>>(node),
        empty::<m::describe_share_group_offsets::DescribeShareGroupOffsetsRequest<'_>>(node),
        empty::<m::alter_share_group_offsets::AlterShareGroupOffsetsRequest<'_>>(node),
        empty::<m::delete_share_group_offsets::DeleteShareGroupOffsetsRequest<'_>>(node),
        empty::<m::streams_group_heartbeat::StreamsGroupHeartbeatRequest<'_>>(node),
        empty::<m::streams_group_describe::StreamsGroupDescribeRequest<'_>>(node),
    ]
}

/// A frame for each API that only other nodes use.
fn frames_of_nodes(node: &TestNode) -> Vec<Vec<u8>> {
    vec![
        empty::<m::fetch::FetchRequest<'_>>(node),
        empty::<m::vote::VoteRequest<'_>>(node),
        empty::<m::begin_quorum_epoch::BeginQuorumEpochRequest<'_>>(node),
        empty::<m::end_quorum_epoch::EndQuorumEpochRequest<'_>>(node),
        empty::<m::alter_partition::AlterPartitionRequest>(node),
        empty::<m::envelope::EnvelopeRequest<'_>>(node),
        empty::<m::fetch_snapshot::FetchSnapshotRequest<'_>>(node),
        empty::<m::broker_registration::BrokerRegistrationRequest<'_>>(node),
        empty::<m::broker_heartbeat::BrokerHeartbeatRequest>(node),
        empty::<m::allocate_producer_ids::AllocateProducerIdsRequest>(node),
        empty::<m::controller_registration::ControllerRegistrationRequest<'_>>(node),
        empty::<m::assign_replicas_to_dirs::AssignReplicasToDirsRequest>(node),
        empty::<m::update_raft_voter::UpdateRaftVoterRequest<'_>>(node),
    ]
}

#[test]
fn every_api_is_among_those_that_are_tried() {
    let node = TestNode::new();
    let keys = frames(&node).iter().map(|frame| i16::from_be_bytes([frame[4], frame[5]])).collect::<Vec<_>>();
    for api in APIS.iter().filter(|api| is_served(api.key, false)) {
        assert!(keys.contains(&api.key.0), "{}", api.name);
    }
    for frame in frames(&node) {
        assert_ne!(node.exchange_frame(&frame), Got::Closed, "key {}", i16::from_be_bytes([frame[4], frame[5]]));
    }
}

#[test]
fn a_damaged_request_is_answered_or_closes_the_connection() {
    let node = coordinating();
    node.topic("t", 1, &[]);
    let random = Random::from_seed(7);
    for frame in frames(&node) {
        for _ in 0..TRIES {
            let mut damaged = frame.clone();
            for _ in 0..=below(&random, 3) {
                // The size in front and the key stay, so that it is this API that is asked.
                let at = 6 + below(&random, damaged.len() - 6);
                damaged[at] = match below(&random, 4) {
                    0 => 0xff,
                    1 => 0x7f,
                    2 => 0,
                    _ => random.u64() as u8,
                };
            }
            // What waits, such as a fetch for ever, is not waited for.
            drop(node.send_frame(&damaged));
        }
    }
    let response = node.produce("t", batch(&["still here"]));
    assert_eq!(response.error_code, ErrorCode::NONE);
}

#[test]
fn a_damaged_request_of_another_node_is_answered_or_closes_the_connection() {
    let node = TestNode::new().on_controller();
    let frames = frames_of_nodes(&node);
    for (key, on) in SERVED_APIS {
        let is_there = frames.iter().any(|frame| i16::from_be_bytes([frame[4], frame[5]]) == key.0);
        assert!(*on != ListenerType::Controller || is_there, "{key:?}");
    }
    let random = Random::from_seed(8);
    for frame in &frames {
        for _ in 0..TRIES {
            let mut damaged = frame.clone();
            for _ in 0..=below(&random, 3) {
                let at = 6 + below(&random, damaged.len() - 6);
                damaged[at] = random.u64() as u8;
            }
            drop(node.send_frame(&damaged));
        }
    }
    assert_eq!(node.node.trouble(), None);
}

#[test]
fn a_lying_batch_is_refused_or_harmless() {
    for policy in ["header", "walk", "full"] {
        let node = TestNode::new();
        node.topic("t", 1, &[("milena.record.validation", policy)]);
        let random = Random::from_seed(11);
        let good = [
            batch(&["a", "b", "c"]),
            compressed(Compression::of(CompressionType::Gzip), &["a", "b", "c"]),
            compressed(Compression::of(CompressionType::Lz4), &["a", "b", "c"]),
            compressed(Compression::of(CompressionType::Zstd), &["a", "b", "c"]),
            compressed(Compression::of(CompressionType::Snappy), &["a", "b", "c"]),
            sequenced(1, 0, 0, 3),
        ];
        for batch in good {
            for _ in 0..TRIES {
                let at = below(&random, batch.len());
                let lying = patched(&batch, at, &[random.u64() as u8]);
                node.produce("t", lying);
            }
        }
        // What was taken can be read: whole batches with right checksums, offsets without gaps.
        let mut next = 0;
        loop {
            let got = node.records("t", next);
            if got.is_empty() {
                break;
            }
            for batch in parse(&got) {
                assert_eq!(batch.base_offset.0, next);
                next = batch.next_offset().0;
            }
        }
        assert_eq!(next, node.fetch("t", next).high_watermark.0);
    }
}

#[test]
fn a_bomb_is_not_unpacked_beyond_the_bound() {
    let node = TestNode::new();
    node.topic("t", 1, &[("milena.record.validation", "full"), ("max.message.bytes", "2000000")]);
    // 300 MB of zeros in a body of 300 kB.
    let mut body = Vec::new();
    Compression::of(CompressionType::Gzip).compress(&vec![0; 300 * 1024 * 1024], &mut body);
    assert!(body.len() < 1_000_000);
    let bomb = crate::batches::with_body(&compressed(Compression::of(CompressionType::Gzip), &["a"])[..BODY], &body);
    assert_eq!(node.produce("t", bomb).error_code, ErrorCode::MESSAGE_TOO_LARGE);
}
