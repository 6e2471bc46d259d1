//! The configuration of a node, and requests: what tests of nodes with and without sockets have in common.

use std::sync::LazyLock;

use metadata::config::{ServerConfig, properties::Properties};
use protocol::{
    Decode, ErrorCode,
    api::{self, Request},
    codec::Records,
    messages::{
        alter_client_quotas::{AlterClientQuotasRequest, OpData, RequestEntityData, RequestEntryData},
        api_versions::ApiVersionsRequest,
        create_topics::{CreatableReplicaAssignment, CreatableTopic},
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        produce::{PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData},
    },
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Now, Offset, Str, Timestamp, Uuid},
};
use quorum::{Formatter, InitialVoters};
use server_common::Random;

/// When a node starts for the first time.
pub(crate) const START: Now = Now { mono: Monotonic(0), wall: Timestamp(1_700_000_000_000) };

/// The directory of a node.
pub(crate) const DIR: &str = "/data";

/// The cluster of a node.
pub(crate) const CLUSTER: &str = "bmFtZSBvZiBhIGNsdXN0ZQ";

/// The settings of a node, as its file would have them.
pub(crate) type Settings = SortedMap<&'static str, &'static str>;

/// What stands for [`ServerConfig::producer_epoch_max`] among the settings of a test: producers get the epochs 0 to 2.
pub(crate) const FEW_EPOCHS: (&str, &str) = ("producer.epoch.max", "3");

/// A configuration of one node, with `settings` on top.
pub(crate) fn config(settings: &Settings) -> ServerConfig {
    let mut file = Properties::default();
    let base = [
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", "127.0.0.1:9093"),
        ("log.dirs", DIR),
        ("offsets.topic.replication.factor", "1"),
        ("offsets.topic.num.partitions", "3"),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    let own = settings.iter().map(|(name, value)| (*name, *value)).filter(|setting| *setting != FEW_EPOCHS);
    for (name, value) in base.into_iter().chain(own) {
        file.set(name, value);
    }
    let mut config = ServerConfig::from_properties(&file).0.expect("a configuration that is right");
    config.producer_epoch_max = if settings.contains_key(FEW_EPOCHS.0) { 3 } else { i16::MAX };
    config
}

/// An id that no other directory of this process has.
pub(crate) fn new_id() -> Uuid {
    static IDS: LazyLock<Random> = LazyLock::new(|| Random::from_seed(1));
    IDS.uuid()
}

/// Formats the directories of `config` that are not formatted yet.
pub(crate) fn format_dirs(disk: &dyn storage::Disk, config: &ServerConfig) {
    format_dirs_of(CLUSTER, disk, config);
}

/// The same in a cluster with another ID.
pub(crate) fn format_dirs_of(cluster_id: &'static str, disk: &dyn storage::Disk, config: &ServerConfig) {
    let format = Formatter { cluster_id, voters: InitialVoters::Standalone, records: quorum::default_records() };
    quorum::format(disk, config, &format, true, &mut new_id, START.wall).expect("empty directories can be formatted");
}

/// The answer in a frame, with its size. It lives as long as the test.
pub(crate) fn decode_frame<R>(version: i16, frame: Vec<u8>) -> R::Response
where
    R: Request<'static>,
    R::Response: Decode<'static>,
{
    let frame: &'static [u8] = frame.leak();
    let (size, body) = frame.split_at(api::FRAME_SIZE_LEN);
    assert_eq!(size, (body.len() as i32).to_be_bytes());
    api::decode_response::<R>(body, version).expect("an answer").1
}

/// A Produce of these batches, by topic and partition; neighbours of one topic go together.
pub(crate) fn produce_request(acks: i16, batches: &[(&'static str, i32, Vec<u8>)]) -> ProduceRequest<'static> {
    let mut topic_data = Vec::<TopicProduceData<'static>>::new();
    for (topic, index, records) in batches {
        if topic_data.last().is_none_or(|last| last.name != *topic) {
            topic_data.push(TopicProduceData { name: (*topic).into(), ..TopicProduceData::default() });
        }
        let records = Some(Records::Bytes(records.clone().into()));
        let data = PartitionProduceData { index: *index, records };
        topic_data.last_mut().expect("just pushed").partition_data.push(data);
    }
    ProduceRequest { acks, timeout_ms: 1000, topic_data, ..ProduceRequest::default() }
}

/// The answer for the only partition.
pub(crate) fn only_produced(mut response: ProduceResponse<'static>) -> PartitionProduceResponse<'static> {
    assert_eq!(response.responses.len(), 1);
    let mut topic = response.responses.remove(0);
    assert_eq!(topic.partition_responses.len(), 1);
    topic.partition_responses.remove(0)
}

/// A partition to fetch from, with Kafka's limits.
pub(crate) fn fetch_partition(partition: i32, offset: i64) -> FetchPartition {
    FetchPartition {
        partition,
        fetch_offset: Offset(offset),
        partition_max_bytes: 1024 * 1024,
        ..FetchPartition::default()
    }
}

/// A fetch without a session that does not wait.
pub(crate) fn fetch_request(topics: &[(&'static str, &[FetchPartition])]) -> FetchRequest<'static> {
    let topics = topics.iter().map(|(topic, partitions)| FetchTopic {
        topic: (*topic).into(),
        partitions: partitions.to_vec(),
        ..FetchTopic::default()
    });
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 50 * 1024 * 1024,
        topics: topics.collect(),
        ..FetchRequest::default()
    }
}

/// All partitions of a fetch's answer, in its order.
pub(crate) fn fetched(response: FetchResponse<'static>) -> Vec<PartitionData<'static>> {
    assert_eq!(response.error_code, ErrorCode::NONE);
    response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
}

/// The only partition of a fetch's answer.
pub(crate) fn only_fetched(response: FetchResponse<'static>) -> PartitionData<'static> {
    let mut all = fetched(response);
    assert_eq!(all.len(), 1);
    all.remove(0)
}

/// The records that a fetch brought.
pub(crate) fn bytes(data: &PartitionData<'_>) -> Vec<u8> {
    data.records.as_ref().expect("records, if only empty ones").as_bytes().to_vec()
}

/// A ListOffsets of these partitions and timestamps.
pub(crate) fn list_offsets_request(
    isolation_level: i8,
    topics: &[(&'static str, &[(i32, i64)])],
) -> ListOffsetsRequest<'static> {
    let topics = topics.iter().map(|(name, partitions)| ListOffsetsTopic {
        name: Str::from(*name),
        partitions: partitions
            .iter()
            .map(|(partition_index, timestamp)| ListOffsetsPartition {
                partition_index: *partition_index,
                timestamp: Timestamp(*timestamp),
                ..ListOffsetsPartition::default()
            })
            .collect(),
    });
    ListOffsetsRequest {
        replica_id: BrokerId(-1),
        isolation_level,
        topics: topics.collect(),
        ..ListOffsetsRequest::default()
    }
}

/// The topic `t` on the brokers 1, 2 and 3. Each of them leads one partition.
pub(crate) fn led_by_each() -> CreatableTopic<'static> {
    let replicas = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map(|ids| ids.map(BrokerId).to_vec());
    let assignments = (0..).zip(replicas);
    CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments
            .map(|(partition_index, broker_ids)| CreatableReplicaAssignment { partition_index, broker_ids })
            .collect(),
        ..CreatableTopic::default()
    }
}

/// An ApiVersions from a client with this name and version.
pub(crate) fn software(name: &'static str, version: &'static str) -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: name.into(),
        client_software_version: version.into(),
        ..ApiVersionsRequest::default()
    }
}

/// Sets quotas of an entity, such as `user=etl,client-id`. A part without a name is the default, and a limit of 0
/// removes a quota.
pub(crate) fn quotas(entity: &'static str, limits: &[(&'static str, f64)]) -> AlterClientQuotasRequest<'static> {
    let part = |part: &'static str| {
        let (of, name) = part.split_once('=').map_or((part, None), |(of, name)| (of, Some(name)));
        RequestEntityData { entity_type: of.into(), entity_name: name.map(Into::into) }
    };
    let ops = limits.iter().map(|&(key, value)| OpData { key: key.into(), value, remove: value == 0.0 });
    let entry = RequestEntryData { entity: entity.split(',').map(part).collect(), ops: ops.collect() };
    AlterClientQuotasRequest { entries: vec![entry], validate_only: false }
}

/// Sets configs of a resource, and deletes those whose value is empty.
pub(crate) fn set_configs(
    resource_type: i8,
    name: &'static str,
    configs: &[(&'static str, &'static str)],
) -> IncrementalAlterConfigsRequest<'static> {
    let configs = configs.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: value.is_empty().into(),
        value: Some(value.into()),
    });
    let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs: configs.collect() };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}
