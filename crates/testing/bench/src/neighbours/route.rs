//! A connection to the leader of a partition. It has one request at a time, and follows the leader to another broker,
//! because a plan to balance the cluster may move any partition.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::{
    ErrorCode,
    api::decode_response,
    codec::Records,
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        metadata::{MetadataRequest, MetadataRequestTopic},
        produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData},
    },
    records::{RecordBatch, next_batch},
    types::{BrokerId, LeaderEpoch, Offset, Str, Timestamp},
};

use super::site::Site;
use crate::{
    payload::{Frame, Payload},
    wire::{Connection, Topic},
};

/// A partition without a leader for so long has failed.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two lookups of the leader. It is short, because it counts as latency.
const PAUSE: Duration = Duration::from_millis(2);
/// What brokers say while a partition gets a leader.
const PASSING: [ErrorCode; 8] = [
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::FENCED_LEADER_EPOCH,
    ErrorCode::UNKNOWN_LEADER_EPOCH,
    ErrorCode::UNKNOWN_TOPIC_ID,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::NOT_ENOUGH_REPLICAS,
];

pub(super) struct Route<'a> {
    site: &'a Site,
    topic: &'a Topic,
    partition: i32,
    leader: i32,
    /// Without it, a former leader would go on to serve a consumer as a follower.
    epoch: LeaderEpoch,
    connection: Connection,
    /// How often it has gone to another broker.
    pub(super) changes: usize,
}

impl<'a> Route<'a> {
    pub(super) fn open(site: &'a Site, topic: &'a Topic, partition: i32) -> Result<Self> {
        let (leader, connection) = (site.replicas[0], Connection::open(site.leader())?);
        let mut route = Self { site, topic, partition, leader, epoch: LeaderEpoch::NONE, connection, changes: 0 };
        route.find_leader()?;
        Ok(route)
    }

    /// Writes a batch with acks=all.
    pub(super) fn produce(&mut self, batch: &[u8]) -> Result<()> {
        let data = PartitionProduceData { index: self.partition, records: Some(Records::Bytes(batch.into())) };
        let topic = self.topic;
        let topic = TopicProduceData { name: Str::from(&topic.name), topic_id: topic.id, partition_data: vec![data] };
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, topic_data: vec![topic] };
        self.ask("Produce", |connection, _| error_of(&connection.call(&request)?))
    }

    /// Like [`produce`](Self::produce), without a copy of the batch.
    pub(super) fn produce_encoded(&mut self, frame: &mut Frame, payload: &Payload) -> Result<()> {
        self.ask("Produce", |connection, _| {
            connection.send_frame(&mut frame.head, &payload.bytes, &frame.tail)?;
            error_of(&decode_response::<ProduceRequest<'_>>(connection.receive()?, frame.version)?.1)
        })
    }

    /// Waits up to half a second for batches at `offset`, calls `each` with them, and advances `offset`.
    pub(super) fn fetch(
        &mut self,
        offset: &mut Offset,
        max_bytes: i32,
        mut each: impl FnMut(&RecordBatch<'_>) -> Result<()>,
    ) -> Result<()> {
        let (topic, partition) = (self.topic, self.partition);
        self.ask("Fetch", |connection, current_leader_epoch| {
            let asked = FetchPartition {
                partition,
                fetch_offset: *offset,
                partition_max_bytes: max_bytes,
                current_leader_epoch,
                ..FetchPartition::default()
            };
            let topics =
                vec![FetchTopic { topic: Str::from(&topic.name), topic_id: topic.id, partitions: vec![asked] }];
            let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes, topics, ..FetchRequest::default() };
            let response = connection.call(&request)?;
            ensure!(response.error_code.is_none(), "Fetch: {}", response.error_code);
            let answer = response.responses.first().and_then(|topic| topic.partitions.first());
            let answer = answer.context("Fetch: the response lacks the partition")?;
            let mut rest = answer.records.as_ref().map_or(&[][..], |records| records.as_bytes());
            // The last batch may be incomplete; then the next fetch returns it again.
            while let Ok(Some((batch, behind))) = next_batch(rest) {
                let found = batch.base_offset.0;
                ensure!(found == offset.0, "expected a batch at offset {}, found {found}", offset.0);
                each(&batch)?;
                (*offset, rest) = (batch.next_offset(), behind);
            }
            Ok(answer.error_code)
        })
    }

    /// The offset for a timestamp of ListOffsets.
    pub(super) fn offset(&mut self, timestamp: Timestamp) -> Result<Offset> {
        let (topic, partition_index, mut found) = (self.topic, self.partition, Offset(-1));
        self.ask("ListOffsets", |connection, current_leader_epoch| {
            let partitions =
                vec![ListOffsetsPartition { partition_index, current_leader_epoch, timestamp, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { name: Str::from(&topic.name), partitions }];
            let request = ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..ListOffsetsRequest::default() };
            let response = connection.call(&request)?;
            let answer = response.topics.first().and_then(|topic| topic.partitions.first());
            let answer = answer.context("ListOffsets: the response lacks the partition")?;
            found = answer.offset;
            Ok(answer.error_code)
        })?;
        Ok(found)
    }

    /// Repeats a request until the leader has accepted it.
    fn ask(
        &mut self,
        api: &str,
        mut call: impl FnMut(&mut Connection, LeaderEpoch) -> Result<ErrorCode>,
    ) -> Result<()> {
        let begin = Instant::now();
        loop {
            let error = call(&mut self.connection, self.epoch)?;
            if error.is_none() {
                return Ok(());
            }
            ensure!(PASSING.contains(&error) && begin.elapsed() < TIMEOUT, "{api} at {}: {error}", self.topic.name);
            if !self.find_leader()? {
                thread::sleep(PAUSE);
            }
        }
    }

    /// Looks up the leader; returns whether it has changed.
    fn find_leader(&mut self) -> Result<bool> {
        let topic = MetadataRequestTopic { name: Some(Str::from(&self.topic.name)), ..MetadataRequestTopic::default() };
        let request =
            MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..Default::default() };
        let response = self.connection.call(&request)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let found = partitions.find(|found| found.partition_index == self.partition && found.leader_id.0 >= 0);
        // A broker may know less than the one that sent us to it.
        let Some(found) = found.filter(|found| found.leader_epoch > self.epoch) else { return Ok(false) };
        let leader = found.leader_id.0;
        self.epoch = found.leader_epoch;
        if leader != self.leader {
            let target = self.site.targets.iter().find(|(id, _)| *id == leader);
            let (_, target) = target.with_context(|| format!("broker {leader} has taken over {}", self.topic.name))?;
            (self.leader, self.connection) = (leader, Connection::open(target)?);
            self.changes += 1;
        }
        Ok(true)
    }
}

fn error_of(response: &ProduceResponse<'_>) -> Result<ErrorCode> {
    let answer = response.responses.first().and_then(|topic| topic.partition_responses.first());
    Ok(answer.context("Produce: the response lacks the partition")?.error_code)
}
