//! `milena cluster describe` with more partitions and groups than a test can create: three brokers that only answer
//! what it asks.
//!
//! The brokers count requests and bytes. To measure a large cluster, build with `--release` and say how large:
//!
//!     MILENA_FAKE=100000,15000 cargo test --release --workspace --test commands -- --nocapture many

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use protocol::{
    Encode, ErrorCode,
    api::{APIS, Api, ApiKey, RequestHeader, write_response},
    codec::{Message, Reader, Writer, decode_from},
    messages::{
        api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse},
        describe_acls::{DescribeAclsRequest, DescribeAclsResponse},
        describe_cluster::{DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse},
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse, DescribeConfigsResult},
        describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup},
        describe_log_dirs::{
            DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
            DescribeLogDirsTopic,
        },
        describe_quorum::{
            DescribeQuorumRequest, DescribeQuorumResponse, ReplicaState, ResponsePartitionData, ResponseTopicData,
        },
        list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup},
        list_offsets::{
            ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
        },
        list_partition_reassignments::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse},
        list_transactions::{ListTransactionsRequest, ListTransactionsResponse},
        metadata::{
            MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
        },
        offset_fetch::{
            OffsetFetchRequest, OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
            OffsetFetchResponseTopics,
        },
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, Str},
};
use serde_json::Value;

use super::MILENA;

const PER_TOPIC: i32 = 50;
/// Broker 3 accepts connections, and never answers. The others do not know that yet.
const SILENT: i32 = 3;
/// All groups have read this far, except one.
const END: i64 = 1000;

struct Cluster {
    ports: Vec<i32>,
    partitions: i32,
    groups: i32,
    /// Requests and the bytes of the responses, by API.
    seen: Mutex<SortedMap<&'static str, (usize, usize)>>,
}

impl Cluster {
    fn start(partitions: i32, groups: i32) -> Arc<Self> {
        let sockets = [1, 2, SILENT].map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
        let ports = sockets.iter().map(|(_, socket)| socket.local_addr().unwrap().port().into()).collect();
        let cluster = Arc::new(Self { ports, partitions, groups, seen: Mutex::default() });
        for (id, socket) in sockets {
            let cluster = Arc::clone(&cluster);
            thread::spawn(move || {
                for stream in socket.incoming().map(Result::unwrap) {
                    let cluster = Arc::clone(&cluster);
                    thread::spawn(move || match id {
                        SILENT => thread::sleep(Duration::from_secs(60)),
                        id => cluster.serve(id, stream),
                    });
                }
            });
        }
        cluster
    }

    fn serve(&self, id: i32, mut stream: TcpStream) {
        let mut size = [0; 4];
        while stream.read_exact(&mut size).is_ok() {
            let mut frame = vec![0; u32::from_be_bytes(size) as usize];
            stream.read_exact(&mut frame).unwrap();
            let mut reader = Reader::new(&frame);
            let mut header = RequestHeader::decode_start(&mut reader).unwrap();
            let api = Api::of(header.api_key).unwrap();
            header.decode_rest(&mut reader, api.request_header_version(header.api_version)).unwrap();
            let mut writer = Writer::new();
            self.answer(id, &header, &mut reader, &mut writer);
            let response = writer.into_bytes();
            let mut seen = self.seen.lock().unwrap();
            let (requests, bytes) = seen.entry(api.name).or_default();
            (*requests, *bytes) = (*requests + 1, *bytes + response.len());
            drop(seen);
            if stream.write_all(&response).is_err() {
                return;
            }
        }
    }

    /// The requested topics that exist, or all.
    fn topics<'a>(&self, names: Option<impl Iterator<Item = Str<'a>>>) -> impl Iterator<Item = String> {
        let names = names.map(|names| names.map(|name| name.to_text().into_owned()).collect::<SortedSet<_>>());
        let all = (0..self.partitions / PER_TOPIC).map(|i| format!("topic-{i:05}"));
        all.filter(move |name| names.as_ref().is_none_or(|names| names.contains(name)))
    }

    fn answer(&self, id: i32, header: &RequestHeader<'_>, reader: &mut Reader<'_>, writer: &mut Writer) {
        fn put<M: Message + Encode>(writer: &mut Writer, header: &RequestHeader<'_>, response: &M) {
            let api = Api::of(header.api_key).unwrap();
            write_response(writer, api, header.api_version, header.correlation_id, response).unwrap();
        }
        let version = header.api_version;
        let led = || (0..PER_TOPIC).filter(|index| index % 3 + 1 == id);
        match header.api_key.0 {
            ApiVersionsRequest::KEY => {
                let range = |api: &Api| ApiVersion { api_key: api.key.0, min_version: api.min, max_version: api.max };
                let response = ApiVersionsResponse { api_keys: APIS.iter().map(range).collect(), ..Default::default() };
                put(writer, header, &response);
            }
            MetadataRequest::KEY => {
                let request: MetadataRequest<'_> = decode_from(reader, version).unwrap();
                let brokers = (1..).zip(&self.ports).map(|(id, port)| MetadataResponseBroker {
                    node_id: BrokerId(id),
                    host: "127.0.0.1".into(),
                    port: *port,
                    ..Default::default()
                });
                let all = || [1, 2, 3].map(BrokerId).to_vec();
                let partition = |index| MetadataResponsePartition {
                    partition_index: index,
                    leader_id: BrokerId(index % 3 + 1),
                    replica_nodes: all(),
                    isr_nodes: all(),
                    ..Default::default()
                };
                let topic = |name: String| MetadataResponseTopic {
                    name: Some(name.into()),
                    partitions: (0..PER_TOPIC).map(partition).collect(),
                    ..Default::default()
                };
                let names = request.topics.map(|topics| topics.into_iter().filter_map(|topic| topic.name));
                let topics = self.topics(names).map(topic).collect();
                put(writer, header, &MetadataResponse { brokers: brokers.collect(), topics, ..Default::default() });
            }
            DescribeClusterRequest::KEY => {
                let brokers = (1..).zip(&self.ports).map(|(id, port)| DescribeClusterBroker {
                    broker_id: BrokerId(id),
                    host: "127.0.0.1".into(),
                    port: *port,
                    ..Default::default()
                });
                let response = DescribeClusterResponse { brokers: brokers.collect(), ..Default::default() };
                put(writer, header, &response);
            }
            DescribeQuorumRequest::KEY => {
                let voter = ReplicaState { replica_id: BrokerId(1), ..Default::default() };
                let partition =
                    ResponsePartitionData { leader_id: BrokerId(1), current_voters: vec![voter], ..Default::default() };
                let topic = ResponseTopicData { partitions: vec![partition], ..Default::default() };
                put(writer, header, &DescribeQuorumResponse { topics: vec![topic], ..Default::default() });
            }
            ListPartitionReassignmentsRequest::KEY => {
                put(writer, header, &ListPartitionReassignmentsResponse::default());
            }
            DescribeConfigsRequest::KEY => {
                let results = vec![DescribeConfigsResult::default()];
                put(writer, header, &DescribeConfigsResponse { results, ..Default::default() })
            }
            ListTransactionsRequest::KEY => put(writer, header, &ListTransactionsResponse::default()),
            DescribeAclsRequest::KEY => {
                let response = DescribeAclsResponse { error_code: ErrorCode::SECURITY_DISABLED, ..Default::default() };
                put(writer, header, &response);
            }
            DescribeLogDirsRequest::KEY => {
                let partition = |index| DescribeLogDirsPartition {
                    partition_index: index,
                    partition_size: 1,
                    offset_lag: 0,
                    is_future_key: false,
                };
                let topic = |name: String| DescribeLogDirsTopic {
                    name: name.into(),
                    partitions: (0..PER_TOPIC).map(partition).collect(),
                };
                let request: DescribeLogDirsRequest<'_> = decode_from(reader, version).unwrap();
                let names = request.topics.map(|topics| topics.into_iter().map(|topic| topic.topic));
                let dir =
                    DescribeLogDirsResult { topics: self.topics(names).map(topic).collect(), ..Default::default() };
                put(writer, header, &DescribeLogDirsResponse { results: vec![dir], ..Default::default() });
            }
            ListGroupsRequest::KEY => {
                let group = |i| ListedGroup {
                    group_id: format!("group-{i:05}").into(),
                    protocol_type: "consumer".into(),
                    group_state: "Stable".into(),
                    group_type: "Classic".into(),
                };
                let groups = (0..self.groups).filter(|i| i % 2 + 1 == id).map(group).collect();
                put(writer, header, &ListGroupsResponse { groups, ..Default::default() });
            }
            OffsetFetchRequest::KEY => {
                let request: OffsetFetchRequest<'_> = decode_from(reader, version).unwrap();
                let group = |group: &protocol::messages::offset_fetch::OffsetFetchRequestGroup<'_>| {
                    // Only the first group has not read everything.
                    let offset = if group.group_id.to_text() == "group-00000" { 10 } else { END };
                    let partition = |index| OffsetFetchResponsePartitions {
                        partition_index: index,
                        committed_offset: Offset(offset),
                        ..Default::default()
                    };
                    let topic = OffsetFetchResponseTopics {
                        name: "topic-00000".into(),
                        partitions: (0..PER_TOPIC / 5).map(partition).collect(),
                        ..Default::default()
                    };
                    let group_id = group.group_id.to_text().into_owned().into();
                    OffsetFetchResponseGroup { group_id, topics: vec![topic], ..Default::default() }
                };
                let groups = request.groups.iter().map(group).collect();
                put(writer, header, &OffsetFetchResponse { groups, ..Default::default() });
            }
            ListOffsetsRequest::KEY => {
                let request: ListOffsetsRequest<'_> = decode_from(reader, version).unwrap();
                let topics = request.topics.iter().map(|topic| {
                    let partitions = topic.partitions.iter().map(|asked| ListOffsetsPartitionResponse {
                        partition_index: asked.partition_index,
                        error_code: match led().any(|index| index == asked.partition_index) {
                            true => ErrorCode::NONE,
                            false => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                        },
                        // Its end, its start, or no record that is younger.
                        offset: Offset(match asked.timestamp.0 {
                            -1 => END,
                            -2 => 0,
                            _ => -1,
                        }),
                        ..Default::default()
                    });
                    ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.collect() }
                });
                put(writer, header, &ListOffsetsResponse { topics: topics.collect(), ..Default::default() });
            }
            DescribeGroupsRequest::KEY => {
                let request: DescribeGroupsRequest<'_> = decode_from(reader, version).unwrap();
                let group = |id: &Str<'_>| DescribedGroup {
                    group_id: id.to_text().into_owned().into(),
                    group_state: "PreparingRebalance".into(),
                    ..Default::default()
                };
                let groups = request.groups.iter().map(group).collect();
                put(writer, header, &DescribeGroupsResponse { groups, ..Default::default() });
            }
            other => panic!("nobody asks for {:?}", ApiKey(other)),
        }
    }
}

#[test]
fn problems_of_many_partitions_and_groups_are_found_with_few_requests_beside_a_silent_broker() {
    let size = std::env::var("MILENA_FAKE").unwrap_or_else(|_| "3000,1500".to_owned());
    let (partitions, groups) = size.split_once(',').unwrap();
    let (partitions, groups) = (partitions.parse::<i32>().unwrap(), groups.parse::<i32>().unwrap());
    let cluster = Cluster::start(partitions, groups);
    let mut describe = Command::new(MILENA);
    describe.args(["cluster", "describe", "--output", "json", "-b", &format!("127.0.0.1:{}", cluster.ports[0])]);
    // On a busy machine, other answers may be late as well. The command says so, and a user would run it again.
    let mut attempts = (0..100).map(|_| {
        cluster.seen.lock().unwrap().clear();
        let begin = Instant::now();
        let output = describe.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let described: Value = serde_json::from_slice(&output.stdout).unwrap();
        println!("unanswered: {}", described["unanswered"]);
        (described, begin.elapsed())
    });
    let is_whole = |described: &Value| described["unanswered"].as_array().unwrap().len() <= 1;
    let (described, took) = attempts.find(|(described, _)| is_whole(described)).expect("all other answers");

    let seen = cluster.seen.lock().unwrap();
    let (requests, bytes) = seen.values().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    println!("{partitions} partitions, {groups} groups: {requests} requests, {bytes} bytes, {took:?}");
    seen.iter().for_each(|(name, (requests, bytes))| println!("{name:<28} {requests:>4} {bytes:>12}"));
    let calls = requests - seen["ApiVersions"].0;
    // For each thousand groups, one request asks for their offsets, and one for their members.
    let per_thousand = 2 * (groups as usize).div_ceil(2).div_ceil(1000);
    assert!(calls <= 7 + 2 * 7 + 2 * per_thousand, "{calls} requests");

    let problems = described["problems"].as_array().unwrap();
    let found = |kind: &str| problems.iter().find(|problem| problem["kind"] == kind).expect(kind);
    assert_eq!(found("partitions_offline")["brokers"], serde_json::json!([SILENT]));
    assert_eq!(found("partitions_offline")["topics"].as_array().unwrap().len() as i32, partitions / PER_TOPIC);
    assert_eq!(found("groups_behind")["groups"], serde_json::json!(["group-00000"]));
    assert_eq!(described["unanswered"][0]["broker"], SILENT);
}

#[test]
fn describing_a_topic_fetches_nothing_about_other_topics() {
    let largest_response = |cluster: Arc<Cluster>| {
        let bootstrap = format!("127.0.0.1:{}", cluster.ports[0]);
        let output =
            Command::new(MILENA).args(["topic", "describe", "topic-00000", "-b", &bootstrap]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let seen = cluster.seen.lock().unwrap();
        seen.values().map(|(requests, bytes)| bytes / requests).max().unwrap()
    };
    let [small, large] =
        [500, 5000].map(|partitions| thread::spawn(move || largest_response(Cluster::start(partitions, 0))));
    let (small, large) = (small.join().unwrap(), large.join().unwrap());
    assert!(large <= 2 * small, "responses grew from {small} to {large} bytes");
}

#[test]
fn lists_have_sizes_and_lags_after_few_requests_beside_a_silent_broker() {
    let list = |noun: &str, partitions, groups, (count, requests_max): (usize, usize)| {
        let attempt = |timeout: &str| {
            let cluster = Cluster::start(partitions, groups);
            let bootstrap = format!("127.0.0.1:{}", cluster.ports[0]);
            let arguments = [noun, "list", "-o", "json", "--timeout", timeout, "-b", bootstrap.as_str()];
            let output = Command::new(MILENA).args(arguments).output().unwrap();
            let listed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let requests = cluster.seen.lock().unwrap().values().map(|(requests, _)| requests).sum::<usize>();
            (listed[format!("{noun}s")].clone(), requests)
        };
        // On a busy machine, the short timeout may also expire for the brokers that respond.
        let (items, requests) = attempt("3s");
        let is_complete = items.as_array().is_some_and(|items| items.len() == count) && requests <= requests_max;
        if is_complete { (items, requests) } else { attempt("30s") }
    };
    let groups = thread::spawn(move || list("group", PER_TOPIC, 10_000, (10_000, 30 + 2 * 10)));
    let (topics, requests) = list("topic", 200 * PER_TOPIC, 0, (200, 30));
    assert!(topics.as_array().unwrap().len() == 200 && requests <= 30, "{requests} requests");
    assert_eq!(topics[0].get("size_bytes"), Some(&Value::Null), "the silent broker has replicas");

    // Each batch of a thousand groups needs two requests.
    let (groups, requests) = groups.join().unwrap();
    assert!(groups.as_array().unwrap().len() == 10_000 && requests <= 30 + 2 * 10, "{requests} requests");
    assert_eq!(groups[1].get("lag"), Some(&Value::Null), "the silent broker leads some of its partitions");
}
