//! Counts the memory that decoding and encoding allocate.
//!
//! In the two most frequent messages, Produce and Fetch, a partition may need room in a vector or in the output, but no
//! allocation of its own: names and records borrow from the received frame. No message may need more than 64 times its
//! size, and no batch more than its decompression limit. The fuzzer checks the same for everything it finds; this test
//! has the worst known cases. The counting allocator applies to the whole process, so this test has its own process.

use allocation_counter::measure;
use milena_protocol::{
    ErrorCode, Reader, Writer,
    codec::{self, Records},
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchableTopicResponse, PartitionData},
        produce::{
            PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
            TopicProduceResponse,
        },
    },
    records::{
        Compression, CompressionType,
        compression::{DecompressError, decompress},
    },
    registry,
    schema::{Kind, Reflect, Struct},
    types::{LeaderEpoch, Offset, Uuid},
};

const PARTITIONS: [i32; 3] = [1, 100, 10_000];
/// The room of the two vectors around the partitions: topics and partitions.
const VECTORS: u64 = 2;

/// Decodes and encodes the message in `$version` with each number of partitions. Like the writer of a connection, the
/// writer already has enough room.
macro_rules! costs_its_vectors_only {
    ($message:ident, $version:expr, $of:expr) => {
        for partitions in PARTITIONS {
            let bytes = codec::to_bytes::<$message<'_>>(&$of(partitions), $version).unwrap();
            let mut message = None;
            let decoding = measure(|| message = Some(codec::decode_exact::<$message<'_>>(&bytes, $version).unwrap()));
            assert_eq!(decoding.count_total, VECTORS, "decoding {partitions} partitions");
            let message = message.expect("it was decoded");
            let mut writer = Writer::over(Vec::with_capacity(bytes.len()));
            let encoding = measure(|| codec::encode(&message, &mut writer, $version).unwrap());
            assert_eq!(encoding.count_total, 0, "encoding {partitions} partitions");
            assert_eq!(writer.into_bytes(), bytes);
        }
    };
}

#[test]
fn a_fetch_request_costs_its_vectors_only() {
    costs_its_vectors_only!(FetchRequest, 12, |count| {
        let partition = |partition| FetchPartition { partition, fetch_offset: Offset(5), ..Default::default() };
        let topic = FetchTopic {
            topic: "topic".into(),
            partitions: (0..count).map(partition).collect(),
            ..FetchTopic::default()
        };
        FetchRequest { topics: vec![topic], ..FetchRequest::default() }
    });
}

#[test]
fn a_fetch_response_costs_its_vectors_only() {
    costs_its_vectors_only!(FetchResponse, 18, |count| {
        let partition = |partition_index| PartitionData {
            partition_index,
            aborted_transactions: None,
            records: Some(Records::Bytes(b"batches"[..].into())),
            ..PartitionData::default()
        };
        let topic = FetchableTopicResponse {
            topic_id: Uuid::ONE,
            partitions: (0..count).map(partition).collect(),
            ..FetchableTopicResponse::default()
        };
        FetchResponse { responses: vec![topic], ..FetchResponse::default() }
    });
}

#[test]
fn a_produce_request_costs_its_vectors_only() {
    costs_its_vectors_only!(ProduceRequest, 12, |count| {
        let partition = |index| PartitionProduceData { index, records: Some(Records::Bytes(b"batches"[..].into())) };
        let topic = TopicProduceData {
            name: "topic".into(),
            partition_data: (0..count).map(partition).collect(),
            ..TopicProduceData::default()
        };
        ProduceRequest { topic_data: vec![topic], ..ProduceRequest::default() }
    });
}

#[test]
fn a_produce_response_costs_its_vectors_only() {
    costs_its_vectors_only!(ProduceResponse, 13, |count| {
        let partition = |index| PartitionProduceResponse {
            index,
            error_code: ErrorCode::NOT_LEADER_OR_FOLLOWER,
            current_leader: milena_protocol::messages::produce::LeaderIdAndEpoch {
                leader_epoch: LeaderEpoch(3),
                ..Default::default()
            },
            ..PartitionProduceResponse::default()
        };
        let topic = TopicProduceResponse {
            topic_id: Uuid::ONE,
            partition_responses: (0..count).map(partition).collect(),
            ..TopicProduceResponse::default()
        };
        ProduceResponse { responses: vec![topic], ..ProduceResponse::default() }
    });
}

/// Fills the arrays at this `depth` with `count` default elements, which need the fewest bytes; the arrays around them
/// get one element each.
fn crowd(value: &mut dyn Struct, version: i16, depth: usize, count: usize) {
    for (i, field) in value.schema().fields.iter().enumerate() {
        if field.versions.contains(version) && field.tag.is_none() {
            crowd_value(value.field_mut(i), field.kind, version, depth, count);
        }
    }
}

fn crowd_value(value: &mut dyn Reflect, kind: Kind, version: i16, depth: usize, count: usize) {
    let Kind::Array(element) = kind else {
        if let Kind::Struct(_) = kind {
            crowd(value.struct_mut().expect("a struct is one"), version, depth, count);
        }
        return;
    };
    let list = value.list_mut().expect("an array is a list");
    list.clear();
    if depth == 0 {
        (0..count).for_each(|_| _ = list.push());
    } else {
        crowd_value(list.push(), *element, version, depth - 1, count);
    }
}

#[test]
fn a_message_full_of_small_things_costs_at_most_64_times_its_bytes() {
    for entry in registry::all() {
        let schema = entry.schema;
        for version in schema.versions.min..=schema.versions.max {
            for depth in 0..3 {
                let mut value = (schema.body.new)();
                crowd(&mut *value, version, depth, 2100);
                let mut writer = Writer::new();
                schema.encode(&*value, &mut writer, version).unwrap();
                let bytes = writer.into_bytes();
                let cost = measure(|| drop(schema.decode(&mut Reader::new(&bytes), version).unwrap())).bytes_total;
                let name = schema.name;
                assert!(cost <= 64 * (bytes.len() as u64 + 16), "{name} v{version}: {cost} for {}", bytes.len());
            }
        }
    }
}

#[test]
fn a_bomb_costs_what_it_may_become_and_no_more() {
    let (limit, constant) = (100_000, 128 * 1024);
    for codec in &CompressionType::ALL[1..] {
        let mut bomb = Vec::new();
        Compression::of(*codec).compress(&vec![0; 20 << 20], &mut bomb);
        let mut result = Ok(Default::default());
        let cost = measure(|| result = decompress(*codec, &bomb, limit)).bytes_max;
        assert_eq!(result, Err(DecompressError::TooLarge { limit }), "{codec}");
        assert!(cost <= 2 * limit as u64 + constant, "{codec}: {cost}");
    }
}
