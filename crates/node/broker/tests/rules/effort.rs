//! What a request costs grows with its size, never with the square of it.
//!
//! Each API that is served gets requests made from what its message says of itself: one array of it after the other is
//! the one that grows, its elements alike or all different. Two sizes are sent, one sixteen times the other. What grows
//! with the size then costs sixteen times as much, what grows with its square 256 times; beyond 64 is a fault. Two
//! costs are looked at: the bytes that were allocated, and how long this thread ran. The clock is that of the thread
//! and only the ratio counts, so neither a slow machine nor a busy one changes the result; and a thread that was
//! disturbed all the same tries again.
//!
//! What an answer holds in memory is bounded too, however often a request names a thing that much is known about.

use std::time::Duration;

use protocol::{
    ErrorCode, Writer,
    api::{Api, FRAME_SIZE_LEN, RequestHeader},
    codec,
    messages::{
        fetch::{FetchRequest, ForgottenTopic},
        join_group::{JoinGroupRequest, JoinGroupRequestProtocol},
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        sync_group::SyncGroupRequest,
    },
    registry,
    schema::{FieldSchema, Kind, Reflect, Scalar, Struct},
    types::Uuid,
};
use server_common::{SERVED_APIS, is_served};

use crate::{
    batches::sequenced,
    groups::coordinating_with,
    node::TestNode,
    requests::{fetch_partition, fetch_request},
};

const SMALL: usize = 500;
const FACTOR: usize = 16;
/// Halfway, as ratios go, between what is right and what is not.
const LIMIT: u32 = 64;
const TRIES: usize = 5;

/// What a request took of the thread that served it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cost {
    pub(crate) ran: Duration,
    pub(crate) allocated: u64,
    /// At most at one time.
    pub(crate) held: u64,
}

/// How the elements of the array that grows look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Elements {
    Alike,
    Different,
    /// Alike, and what they are in has a name as long as there are elements.
    UnderALongName,
}

/// What of a request grows, and how.
struct Growth {
    version: i16,
    /// How many arrays there are around the one that grows.
    depth: usize,
    count: usize,
    elements: Elements,
    group: &'static str,
}

impl Growth {
    fn fill(&self, value: &mut dyn Struct, depth: usize, number: usize) {
        for (i, field) in value.schema().fields.iter().enumerate() {
            if field.versions.contains(self.version) && field.tag.is_none() {
                self.fill_value(value.field_mut(i), field, field.kind, depth, number);
            }
        }
    }

    /// Fills what is inside `depth` arrays, as element `number` of the innermost.
    fn fill_value(&self, value: &mut dyn Reflect, field: &FieldSchema, kind: Kind, depth: usize, number: usize) {
        let scalar = match kind {
            Kind::Array(element) => {
                let list = value.list_mut().expect("an array is a list");
                list.clear();
                for i in 0..if depth == self.depth { self.count } else { 1 } {
                    let number = if self.elements == Elements::Different { i } else { 0 };
                    self.fill_value(list.push(), field, *element, depth + 1, number);
                }
                return;
            }
            Kind::Struct(_) => return self.fill(value.struct_mut().expect("a struct is one"), depth, number),
            Kind::Bool => Scalar::Bool(field.name == "validateOnly"),
            // Topics go by their names where they can.
            Kind::Uuid if number == 0 => Scalar::Uuid(Uuid::ZERO),
            Kind::Uuid => Scalar::Uuid(Uuid((number as u128).to_be_bytes())),
            Kind::String => Scalar::Bytes(self.text(field, depth, number).into_bytes()),
            Kind::Bytes | Kind::Records => Scalar::Bytes(Vec::new()),
            Kind::Float64 => return,
            Kind::Int8 | Kind::Int16 | Kind::Uint16 | Kind::Int32 | Kind::Uint32 | Kind::Int64 => {
                Scalar::Int(match field.name {
                    "resourceType" => 2,
                    "timeoutMs" | "sessionTimeoutMs" | "rebalanceTimeoutMs" => 6000,
                    "acks" | "numPartitions" | "replicationFactor" => 1,
                    "sessionEpoch" | "generationId" | "generationIdOrMemberEpoch" | "timestamp" | "offset" => -1,
                    "maxBytes" | "partitionMaxBytes" | "responsePartitionLimit" => 1_000_000,
                    _ if depth > 0 => (number as i64).min(kind.bounds().expect("a type of whole numbers").1),
                    _ => 0,
                })
            }
        };
        value.set(scalar).expect("a value of the field's own type");
    }

    fn text(&self, field: &FieldSchema, depth: usize, number: usize) -> String {
        match field.name {
            "groupId" if self.elements != Elements::UnderALongName => self.group.to_owned(),
            "memberId" | "groupInstanceId" if depth == 0 => String::new(),
            "protocolType" => "consumer".to_owned(),
            // The strings of an array, or of its elements, are what is counted; those around it have names that exist.
            _ if depth > self.depth && number > 0 => format!("n{number}"),
            _ if self.elements == Elements::UnderALongName && depth <= self.depth => "x".repeat(self.count),
            _ => "t".to_owned(),
        }
    }

    /// The frame of a request; `None` where the message has no array at this depth.
    fn frame(&self, api: &'static Api) -> Option<Vec<u8>> {
        let schema = registry::find(&format!("{}Request", api.name)).expect("a request").schema;
        if self.depth >= arrays(schema.body.fields, self.version) {
            return None;
        }
        let mut request = (schema.body.new)();
        self.fill(&mut *request, 0, 0);
        let mut writer = Writer::over(vec![0; FRAME_SIZE_LEN]);
        let header = RequestHeader {
            api_key: api.key,
            api_version: self.version,
            correlation_id: 1,
            client_id: Some("tester".into()),
        };
        codec::encode(&header, &mut writer, api.request_header_version(self.version)).expect("a header");
        schema.encode(&*request, &mut writer, self.version).expect("a request");
        Some(writer.into_bytes())
    }
}

/// How many arrays are inside each other at most.
fn arrays(fields: &[FieldSchema], version: i16) -> usize {
    fn of(kind: Kind, version: i16) -> usize {
        match kind {
            Kind::Array(element) => 1 + of(*element, version),
            Kind::Struct(schema) => arrays(schema.fields, version),
            _ => 0,
        }
    }
    let there = fields.iter().filter(|field| field.versions.contains(version) && field.tag.is_none());
    there.map(|field| of(field.kind, version)).max().unwrap_or(0)
}

/// A node with as much in it as its requests are large.
struct Scene {
    node: TestNode,
    count: usize,
}

impl Scene {
    fn new(count: usize) -> Self {
        let node = coordinating_with(&[("auto.create.topics.enable", "false")]);
        node.topic("t", count as i32, &[]);
        Self { node, count }
    }

    fn both() -> [Self; 2] {
        [Self::new(SMALL), Self::new(SMALL * FACTOR)]
    }
}

/// Whether `request` costs no more than its size allows; if not, what it costs.
fn check(scenes: &[Scene; 2], request: impl Fn(&Scene) -> Vec<u8>) -> Result<(), [Cost; 2]> {
    let mut least = [Cost { ran: Duration::MAX, allocated: u64::MAX, held: u64::MAX }; 2];
    for _ in 0..TRIES {
        for (scene, least) in scenes.iter().zip(&mut least) {
            let cost = scene.node.measure(&request(scene));
            *least = Cost {
                ran: least.ran.min(cost.ran),
                allocated: least.allocated.min(cost.allocated),
                held: least.held.min(cost.held),
            };
        }
        let [small, large] = least;
        if large.ran <= small.ran * LIMIT && large.allocated <= small.allocated * u64::from(LIMIT) {
            return Ok(());
        }
    }
    Err(least)
}

/// The versions of `api` that are tried, with how deep the array is that grows.
fn growths(api: &'static Api, elements: Elements, group: &'static str) -> Vec<Growth> {
    let versions = if api.min == api.max { vec![api.min] } else { vec![api.min, api.max] };
    let growth = move |version, depth| Growth { version, depth, count: 1, elements, group };
    let of = move |version| {
        let growths = (0..).map(move |depth| growth(version, depth));
        growths.take_while(move |growth| growth.frame(api).is_some())
    };
    versions.into_iter().flat_map(of).collect()
}

fn check_all(elements: Elements) {
    let scenes = Scene::both();
    let mut faults = Vec::new();
    for (key, _) in SERVED_APIS.iter().filter(|(key, _)| is_served(*key, false)) {
        let api = Api::of(*key).expect("what is served is known");
        for growth in growths(api, elements, api.name) {
            let request =
                |scene: &Scene| Growth { count: scene.count, ..growth }.frame(api).expect("it has this depth");
            if let Err([small, large]) = check(&scenes, request) {
                let Growth { version, depth, .. } = growth;
                faults.push(format!("{} v{version} at depth {depth}: {small:?} became {large:?}", api.name));
            }
        }
    }
    assert!(faults.is_empty(), "{FACTOR} times the size is too much for\n{}", faults.join("\n"));
}

#[test]
fn a_request_of_many_different_things_costs_what_its_size_allows() {
    check_all(Elements::Different);
}

#[test]
fn a_request_of_many_times_the_same_costs_what_its_size_allows() {
    check_all(Elements::Alike);
}

#[test]
fn a_long_name_is_not_paid_for_with_each_thing_under_it() {
    check_all(Elements::UnderALongName);
}

/// A node that knows much about the few things that requests name here.
fn knowing_much() -> TestNode {
    let node = coordinating_with(&[("auto.create.topics.enable", "false")]);
    node.topic("t", 1, &[]);
    for id in 0..100 {
        node.produced("t", sequenced(id, 0, 0, 1));
    }
    let partition = OffsetCommitRequestPartition {
        committed_metadata: Some("x".repeat(4000).into()),
        ..OffsetCommitRequestPartition::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "t".into(),
        partitions: vec![partition],
        ..OffsetCommitRequestTopic::default()
    };
    let commit = OffsetCommitRequest {
        group_id: "t".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    assert_eq!(node.ask(8, &commit).topics[0].partitions[0].error_code, ErrorCode::NONE);
    let join = JoinGroupRequest {
        group_id: "t".into(),
        session_timeout_ms: 6000,
        rebalance_timeout_ms: 6000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: vec![0; 4000].into() }],
        ..JoinGroupRequest::default()
    };
    let member_id = node.ask(3, &join).member_id;
    let sync = SyncGroupRequest { group_id: "t".into(), generation_id: 1, member_id, ..SyncGroupRequest::default() };
    assert_eq!(node.ask(3, &sync).error_code, ErrorCode::NONE);
    node
}

/// What an answer may take here.
const ROOM: usize = 256 << 10;
/// How many times its own size a request may take besides, for the things that it names and their errors.
const TIMES: usize = 400;

/// Those of these APIs whose answers take more than that, where they have so much room.
fn too_large(apis: impl Iterator<Item = &'static Api>, room: usize) -> Vec<&'static str> {
    let is_too_large = |api: &&'static Api| {
        let mut node = knowing_much();
        node.node.settings.response_bytes_max = room;
        growths(api, Elements::Alike, "t").into_iter().any(|growth| {
            let frame = Growth { count: 5000, ..growth }.frame(api).expect("it has this depth");
            node.measure(&frame).held as usize > 4 * ROOM + TIMES * frame.len()
        })
    };
    apis.filter(is_too_large).map(|api| api.name).collect()
}

#[test]
fn the_answer_to_a_small_request_takes_little_memory_however_often_it_names_a_thing() {
    let served = SERVED_APIS.iter().filter(|(key, _)| is_served(*key, false));
    let served = served.map(|(key, _)| Api::of(*key).expect("what is served is known"));
    assert_eq!(too_large(served.clone(), ROOM), [""; 0]);
    // Without the bound, these are too large, so the test would notice. The configs of a topic are too few to be seen
    // here: `configs.rs` names a broker again and again.
    let bounded = ["OffsetFetch", "DescribeGroups", "DescribeProducers"];
    assert_eq!(too_large(served.filter(|api| bounded.contains(&api.name)), usize::MAX), bounded);
}

#[test]
fn a_session_forgets_many_partitions_as_cheaply_as_few() {
    let scenes = Scene::both();
    let request = |scene: &Scene| {
        let partitions = 0..scene.count as i32;
        let wanted = partitions.clone().map(|partition| fetch_partition(partition, 0)).collect::<Vec<_>>();
        let open = FetchRequest { session_epoch: 0, ..fetch_request(&[("t", &wanted)]) };
        let session_id = scene.node.ask(12, &open).session_id;
        assert_ne!(session_id, 0);
        let forgotten = ForgottenTopic { topic: "t".into(), partitions: partitions.collect(), ..Default::default() };
        let forget =
            FetchRequest { session_id, session_epoch: 1, forgotten_topics_data: vec![forgotten], ..fetch_request(&[]) };
        scene.node.frame(12, &forget)
    };
    assert_eq!(check(&scenes, request), Ok(()));
}
