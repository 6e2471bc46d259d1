//! Tests a member against a coordinator that answers as the test wants.

use protocol::{
    api::{ApiKey, RequestHeader},
    codec::{self, Reader},
    messages::{
        fetch::FetchRequest,
        find_coordinator::FindCoordinatorResponse,
        join_group::{JoinGroupResponse, JoinGroupResponseMember},
        metadata::{MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
        offset_fetch::{
            OffsetFetchRequest, OffsetFetchResponse, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
        },
        sync_group::SyncGroupResponse,
    },
    sorted::SortedMap,
    types::BrokerId,
};
use tokio::net::TcpListener;

use super::*;
use crate::{
    ClusterOptions,
    connection::tests::{frame_of, serve, versions_answer},
};

/// How often the group's offset belongs to an open transaction.
const UNSTABLE: usize = 2;

/// Assigns partition `t-0` to the only member of a group. At first, a transaction on its offset is open. Until it ends,
/// the offset is 3 for requests that do not require stable offsets, and after that it is 5.
fn answer(port: i32, asked: &mut usize, header: &RequestHeader<'_>, request: &mut Reader<'_>) -> Option<Vec<u8>> {
    let (key, version, id) = (header.api_key, header.api_version, header.correlation_id);
    Some(match key {
        ApiKey::API_VERSIONS => {
            let keys = [
                (ApiKey::METADATA, 0, 9),
                (ApiKey::FIND_COORDINATOR, 0, 3),
                (ApiKey::JOIN_GROUP, 0, 5),
                (ApiKey::SYNC_GROUP, 0, 3),
                (ApiKey::OFFSET_FETCH, 1, 7),
                (ApiKey::FETCH, 4, 12),
            ];
            versions_answer(version, id, ErrorCode::NONE, &keys)
        }
        ApiKey::METADATA => {
            let partition = MetadataResponsePartition { leader_id: BrokerId(1), ..Default::default() };
            let topic =
                MetadataResponseTopic { name: Some("t".into()), partitions: vec![partition], ..Default::default() };
            let broker =
                MetadataResponseBroker { node_id: BrokerId(1), host: "127.0.0.1".into(), port, ..Default::default() };
            let response = MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() };
            frame_of(key, version, id, &response)
        }
        ApiKey::FIND_COORDINATOR => {
            let response =
                FindCoordinatorResponse { node_id: BrokerId(1), host: "127.0.0.1".into(), port, ..Default::default() };
            frame_of(key, version, id, &response)
        }
        ApiKey::JOIN_GROUP => {
            let subscription = ConsumerProtocolSubscription { topics: vec!["t".into()], ..Default::default() };
            let metadata = prefixed(0, &subscription, 0).unwrap().into();
            let member = JoinGroupResponseMember { member_id: "m".into(), metadata, ..Default::default() };
            let response = JoinGroupResponse {
                generation_id: 1,
                protocol_name: Some("range".into()),
                leader: "m".into(),
                member_id: "m".into(),
                members: vec![member],
                ..Default::default()
            };
            frame_of(key, version, id, &response)
        }
        ApiKey::SYNC_GROUP => {
            let partitions = AssignmentTopicPartition { topic: "t".into(), partitions: vec![0] };
            let assignment = ConsumerProtocolAssignment { assigned_partitions: vec![partitions], user_data: None };
            let assignment = prefixed(0, &assignment, 0).unwrap().into();
            frame_of(key, version, id, &SyncGroupResponse { assignment, ..Default::default() })
        }
        ApiKey::OFFSET_FETCH => {
            let request: OffsetFetchRequest<'_> = codec::decode_from(request, version).unwrap();
            *asked += 1;
            let (offset, error_code) = match (request.require_stable, *asked <= UNSTABLE) {
                (true, true) => (-1, ErrorCode::UNSTABLE_OFFSET_COMMIT),
                (false, true) => (3, ErrorCode::NONE),
                (_, false) => (5, ErrorCode::NONE),
            };
            let partition =
                OffsetFetchResponsePartition { committed_offset: Offset(offset), error_code, ..Default::default() };
            let topic = OffsetFetchResponseTopic { name: "t".into(), partitions: vec![partition] };
            frame_of(key, version, id, &OffsetFetchResponse { topics: vec![topic], ..Default::default() })
        }
        // Writes no response: the broker holds the request.
        key if key.0 == <FetchRequest<'_> as Message>::KEY => Vec::new(),
        other => panic!("nobody asks for {other:?}"),
    })
}

#[tokio::test]
async fn a_member_begins_where_a_transaction_leaves_the_group() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = i32::from(listener.local_addr().unwrap().port());
    let mut asked = 0;
    serve(listener, move |header, request| answer(port, &mut asked, header, request));
    let mut options = ClusterOptions::bootstrap(&format!("127.0.0.1:{port}")).unwrap();
    // A transaction may take longer than any retries.
    options.retry_for = Duration::ZERO;
    let cluster = Cluster::connect(options).await.unwrap();
    let mut member = GroupConsumer::new(cluster, GroupOptions::new("g", vec!["t".to_owned()]));
    assert_eq!(member.poll(Duration::from_millis(1)).await.unwrap(), []);
    assert!(member.generation() == 1 && !member.is_reading());
    assert_eq!(member.positions(), &SortedMap::new());
    while !member.is_reading() {
        assert_eq!(member.poll(Duration::from_millis(1)).await.unwrap(), []);
    }
    assert_eq!(member.positions(), &SortedMap::from([(TopicPartition::new("t", 0), Offset(5))]));
}
