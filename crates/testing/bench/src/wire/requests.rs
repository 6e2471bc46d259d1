//! Requests that several benchmarks send.

use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData},
        init_producer_id::InitProducerIdRequest,
        metadata::{MetadataRequest, MetadataRequestTopic},
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression},
    types::{Offset, ProducerEpoch, ProducerId, Str, Timestamp},
};

use super::{Connection, Topic};

pub(crate) fn now() -> Timestamp {
    Timestamp(SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64))
}

/// Turns an error code into an error.
pub(crate) fn check(api: &str, error: ErrorCode) -> Result<()> {
    ensure!(error.is_none(), "{api}: {error}");
    Ok(())
}

/// The first batch of an idempotent producer, with one small record.
pub(crate) fn first_batch((id, epoch): (ProducerId, ProducerEpoch)) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Compression::NONE).producer(id, epoch, 0);
    batch.append(now(), None, Some(b"record"), &[]);
    batch
}

/// Describes these topics, or all, without creating any.
pub(crate) fn metadata(names: Option<Vec<&str>>) -> MetadataRequest<'_> {
    let topic = |name| MetadataRequestTopic { name: Some(Str::from(name)), ..MetadataRequestTopic::default() };
    let topics = names.map(|names| names.into_iter().map(topic).collect());
    MetadataRequest { topics, allow_auto_topic_creation: false, ..MetadataRequest::default() }
}

/// Writes one batch to each of these partitions, with acks=all.
pub(crate) fn produce<'a>(topic: &'a Topic, batches: impl IntoIterator<Item = (i32, &'a [u8])>) -> ProduceRequest<'a> {
    let data =
        |(index, batch): (i32, &'a [u8])| PartitionProduceData { index, records: Some(Records::Bytes(batch.into())) };
    let partition_data = batches.into_iter().map(data).collect();
    let topic = TopicProduceData { name: Str::from(&topic.name), topic_id: topic.id, partition_data };
    ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data: vec![topic] }
}

/// Reads up to `bytes` from each of these partitions, without waiting and without a session.
pub(crate) fn fetch(topic: &Topic, offsets: impl IntoIterator<Item = (i32, i64)>, bytes: i32) -> FetchRequest<'_> {
    let partition = |(partition, offset)| FetchPartition {
        partition,
        fetch_offset: Offset(offset),
        partition_max_bytes: bytes,
        ..FetchPartition::default()
    };
    let partitions = offsets.into_iter().map(partition).collect();
    let topic = FetchTopic { topic: Str::from(&topic.name), topic_id: topic.id, partitions };
    FetchRequest { topics: vec![topic], ..FetchRequest::default() }
}

/// The only partition of a Fetch response, which must have no error.
pub(crate) fn fetched<'a, 'b>(response: &'b FetchResponse<'a>) -> Result<&'b PartitionData<'a>> {
    check("Fetch", response.error_code)?;
    let partition = response.responses.first().and_then(|topic| topic.partitions.first());
    let partition = partition.context("Fetch: the response lacks the partition")?;
    check("Fetch", partition.error_code)?;
    Ok(partition)
}

impl Connection {
    /// Sends a Produce request, which must succeed for all partitions.
    pub(crate) fn append(&mut self, request: &ProduceRequest<'_>) -> Result<()> {
        self.send(request)?;
        let response = self.response::<ProduceRequest<'_>>()?;
        ensure!(!response.responses.is_empty(), "Produce: an empty response");
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        partitions.try_for_each(|partition| check("Produce", partition.error_code))
    }

    pub(crate) fn init_producer_id(&mut self, transactional_id: Option<&str>) -> Result<(ProducerId, ProducerEpoch)> {
        let response = self.call(&InitProducerIdRequest {
            transactional_id: transactional_id.map(Str::from),
            transaction_timeout_ms: 60_000,
            ..InitProducerIdRequest::default()
        })?;
        check("InitProducerId", response.error_code)?;
        Ok((response.producer_id, response.producer_epoch))
    }

    /// Commits an offset for each partition of these topics, in a group without members.
    pub(crate) fn commit_offsets(&mut self, group: &str, topics: &[Topic]) -> Result<()> {
        let partition = |partition_index| OffsetCommitRequestPartition { partition_index, ..Default::default() };
        let topics = topics.iter().map(|topic| OffsetCommitRequestTopic {
            name: Str::from(&topic.name),
            topic_id: topic.id,
            partitions: (0..topic.partitions).map(partition).collect(),
        });
        let request = OffsetCommitRequest { group_id: group.into(), topics: topics.collect(), ..Default::default() };
        let response = self.call(&request)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| check("OffsetCommit", partition.error_code))
    }
}
