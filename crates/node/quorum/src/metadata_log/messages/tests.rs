use std::task::{Poll, Waker};

use protocol::{
    Decode, Encode, Writer,
    api::{self, Api, ApiKey, RequestHeader},
    codec::{self, Message, Reader},
    types::{Offset, Uuid},
};
use raft::{
    ReplicaKey, SnapshotId, Voter,
    message::{Fetch, FetchSnapshot, Vote},
};
use server_common::NodeApiVersions;

use super::*;

const LEADER: BrokerId = BrokerId(1);
const EPOCH: LeaderEpoch = LeaderEpoch(7);

fn here(cluster_id: &str, node_id: i32) -> LocalReplica {
    LocalReplica { cluster_id: cluster_id.into(), node_id: BrokerId(node_id), listener: "CONTROLLER".into() }
}

fn replica(id: i32) -> ReplicaKey {
    ReplicaKey { id: BrokerId(id), directory_id: Some(Uuid([id as u8; 16])) }
}

fn endpoint() -> Endpoint {
    Endpoint { name: "CONTROLLER".into(), host: "one.example".into(), port: 9093 }
}

fn requests() -> Vec<Request> {
    let vote = |is_pre_vote| Vote {
        epoch: EPOCH,
        candidate: replica(1),
        voter: replica(2),
        last_epoch: LeaderEpoch(6),
        log_end: Offset(40),
        is_pre_vote,
    };
    vec![
        Request::Vote(vote(false)),
        Request::Vote(vote(true)),
        Request::BeginQuorumEpoch { leader: LEADER, epoch: EPOCH, endpoints: vec![endpoint()], voter: replica(2) },
        Request::EndQuorumEpoch {
            leader: LEADER,
            epoch: EPOCH,
            endpoints: vec![endpoint()],
            successors: vec![replica(3), replica(2)],
        },
        Request::Fetch(Fetch {
            replica: replica(2),
            epoch: EPOCH,
            offset: Offset(40),
            last_epoch: LeaderEpoch(6),
            high_watermark: Offset(39),
            max_wait_ms: 500,
        }),
        Request::FetchSnapshot(FetchSnapshot {
            replica: replica(2),
            epoch: EPOCH,
            id: SnapshotId { end_offset: Offset(30), epoch: LeaderEpoch(5) },
            position: 1000,
        }),
        Request::UpdateVoter {
            epoch: EPOCH,
            voter: Voter { key: replica(2), endpoints: vec![endpoint()], kraft_versions: 0..=1 },
        },
    ]
}

/// The possible [`Answer`]s to a request.
fn answers(request: &Request) -> Vec<Answer> {
    let id = SnapshotId { end_offset: Offset(30), epoch: LeaderEpoch(5) };
    match request {
        Request::Vote(_) => [true, false].map(|is_granted| Answer::Vote { is_granted }).into(),
        Request::BeginQuorumEpoch { .. } | Request::EndQuorumEpoch { .. } | Request::UpdateVoter { .. } => {
            vec![Answer::Heard]
        }
        Request::Fetch(Fetch { offset: from, .. }) => vec![
            Answer::Records { bytes: b"batches".into(), from: *from, high_watermark: Some(Offset(39)) },
            Answer::Records { bytes: Vec::new(), from: *from, high_watermark: None },
            Answer::Diverging { epoch: LeaderEpoch(5), end: Offset(33) },
            Answer::Snapshot(id),
        ],
        Request::FetchSnapshot(_) => vec![Answer::Part { id, position: 1000, size: 3000, bytes: b"a piece".into() }],
    }
}

fn frame<M: Message + Encode>(message: &M, version: i16, correlation_id: i32) -> Vec<u8> {
    let api = Api::of(ApiKey(M::KEY)).expect("it is one");
    let mut writer = Writer::new();
    api::write_response(&mut writer, api, version, correlation_id, message).expect("the version says it all");
    writer.into_bytes()[api::FRAME_SIZE_LEN..].to_vec()
}

fn body<'a, M: Message + Decode<'a>>(reader: &mut Reader<'a>, version: i16) -> M {
    codec::decode_from(reader, version).expect("it can be read")
}

/// The request that the other node reads from a frame, and the frame with its response.
fn over_there(frame: &[u8], response: Response) -> (Request, Vec<u8>) {
    let there = here("mine", 2);
    let mut reader = Reader::new(frame);
    let mut header = RequestHeader::decode_start(&mut reader).expect("a header");
    let (version, id) = (header.api_version, header.correlation_id);
    let api = Api::of(header.api_key).expect("a known API");
    header.decode_rest(&mut reader, api.request_header_version(version)).expect("a header");
    let via = RequestOrigin { version, listener: "CONTROLLER".into() };
    match header.api_key {
        ApiKey::VOTE => {
            let request = there.read_vote(&body(&mut reader, version)).expect("no refusal");
            (request, self::frame(&via.vote(&response), version, id))
        }
        ApiKey::BEGIN_QUORUM_EPOCH => {
            let request = there.read_begin_quorum_epoch(&body(&mut reader, version)).expect("no refusal");
            (request, self::frame(&via.begin_quorum_epoch(&response), version, id))
        }
        ApiKey::END_QUORUM_EPOCH => {
            let request = there.read_end_quorum_epoch(&body(&mut reader, version)).expect("no refusal");
            (request, self::frame(&via.end_quorum_epoch(&response), version, id))
        }
        ApiKey::FETCH => {
            let request = there.read_fetch(&body(&mut reader, version)).expect("no refusal");
            (request, self::frame(&via.fetch(response), version, id))
        }
        ApiKey::FETCH_SNAPSHOT => {
            let request = there.read_fetch_snapshot(&body(&mut reader, version)).expect("no refusal");
            (request, self::frame(&via.fetch_snapshot(response), version, id))
        }
        ApiKey::UPDATE_RAFT_VOTER => {
            let request = there.read_update_voter(&body(&mut reader, version)).expect("no refusal");
            (request, self::frame(&via.update_voter(&response), version, id))
        }
        key => panic!("{key:?} is not one of them"),
    }
}

#[test]
fn what_replicas_say_arrives_as_it_was_said() {
    let (outbox, from, destination) = (Outbox::default(), here("mine", 1), Destination::Controller(BrokerId(2)));
    for request in requests() {
        let refusal = (ErrorCode::FENCED_LEADER_EPOCH, Answer::Heard);
        let answers = answers(&request).into_iter().map(|answer| (ErrorCode::NONE, answer)).chain([refusal]);
        for ((error, answer), leader) in answers.flat_map(|answer| [(answer.clone(), Some(LEADER)), (answer, None)]) {
            let endpoints = leader.map(|_| endpoint()).into_iter().collect();
            let response = Response { error, epoch: EPOCH, leader, endpoints, answer };
            let mut asked = from.ask(&outbox, destination, &request, Monotonic(1));
            let outgoing = outbox.take(destination).expect("a letter");
            let (frame, version) = outgoing.frame(NodeApiVersions::own()).expect("it can be asked");
            let (read, answer) = over_there(&frame[api::FRAME_SIZE_LEN..], response.clone());
            assert_eq!(read, request);
            outbox.complete(outgoing.correlation_id, Ok(RawResponse::new(answer, 0, version)));
            let Poll::Ready(Ok(answered)) = asked.poll(Monotonic(0), Waker::noop()) else {
                panic!("there is an answer")
            };
            assert_eq!(from.read(&request, &answered), Ok(response));
        }
    }
}

#[test]
fn other_clusters_and_other_partitions_are_refused_as_apache_kafka_does() {
    let (there, foreign) = (here("theirs", 2), here("mine", 1));
    for request in requests() {
        let refusals = |from: &LocalReplica, partition: i32| match &request {
            Request::Vote(vote) => {
                let mut message = from.vote(vote);
                message.topics[0].partitions[0].partition_index = partition;
                there.read_vote(&message).map_err(|refusal| (refusal.error_code, refusal.topics.len()))
            }
            Request::BeginQuorumEpoch { leader, epoch, endpoints, voter } => {
                let mut message = from.begin_quorum_epoch(*leader, *epoch, endpoints, *voter);
                message.topics[0].partitions[0].partition_index = partition;
                there.read_begin_quorum_epoch(&message).map_err(|refusal| (refusal.error_code, refusal.topics.len()))
            }
            Request::EndQuorumEpoch { leader, epoch, endpoints, successors } => {
                let mut message = from.end_quorum_epoch(*leader, *epoch, endpoints, successors);
                message.topics[0].partitions[0].partition_index = partition;
                there.read_end_quorum_epoch(&message).map_err(|refusal| (refusal.error_code, refusal.topics.len()))
            }
            Request::Fetch(fetch) => {
                let mut message = from.fetch(fetch);
                message.topics[0].partitions[0].partition = partition;
                there.read_fetch(&message).map_err(|refusal| (refusal.error_code, refusal.responses.len()))
            }
            Request::FetchSnapshot(fetch) => {
                let mut message = from.fetch_snapshot(fetch);
                message.topics[0].partitions[0].partition = partition;
                there.read_fetch_snapshot(&message).map_err(|refusal| {
                    let error = refusal.topics.first().map(|topic| topic.partitions[0].error_code);
                    (error.unwrap_or(refusal.error_code), refusal.topics.len())
                })
            }
            Request::UpdateVoter { epoch, voter } => {
                let mut message = from.update_voter(*epoch, voter);
                if partition != 0 {
                    // This request has no partition, but must have the listener that other controllers use.
                    message.listeners.clear();
                }
                there.read_update_voter(&message).map_err(|refusal| (refusal.error_code, 0))
            }
        };
        assert_eq!(refusals(&there, 0), Ok(request.clone()));
        assert_eq!(refusals(&foreign, 0), Err((ErrorCode::INCONSISTENT_CLUSTER_ID, 0)));
        let other = match request {
            Request::FetchSnapshot(_) => (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, 1),
            _ => (ErrorCode::INVALID_REQUEST, 0),
        };
        assert_eq!(refusals(&there, 1), Err(other));
    }
}

#[test]
fn older_versions_have_no_address_and_name_no_receiver() {
    let response = Response {
        error: ErrorCode::NONE,
        epoch: EPOCH,
        leader: Some(LEADER),
        endpoints: vec![endpoint()],
        answer: Answer::Heard,
    };
    let via = |version| RequestOrigin { version, listener: "CONTROLLER".into() };
    frame(&via(0).vote(&response), 0, 1);
    frame(&via(0).begin_quorum_epoch(&response), 0, 1);
    frame(&via(0).end_quorum_epoch(&response), 0, 1);
    frame(&via(13).fetch(response.clone()), 13, 1);
    frame(&via(0).fetch_snapshot(response), 0, 1);

    let from = here("mine", 1);
    let Some(Request::Vote(vote)) = requests().into_iter().next() else { panic!("the first one is a vote") };
    let bytes = codec::to_bytes(&from.vote(&vote), 0).expect("it leaves out what is new");
    let Ok(Request::Vote(read)) = here("mine", 2).read_vote(&codec::decode(&bytes, 0).expect("it can be read")) else {
        panic!("it is not refused")
    };
    assert_eq!(read.voter, ReplicaKey { id: BrokerId(2), directory_id: None });
}
