//! The requests of a follower, and the parts of the responses that it needs.

use protocol::{
    ErrorCode,
    messages::{
        fetch::{
            FetchPartition, FetchRequest, FetchTopic, FetchableTopicResponse, ForgottenTopic, PartitionData,
            ReplicaState,
        },
        list_offsets::{
            ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
            ListOffsetsTopic, ListOffsetsTopicResponse,
        },
        offset_for_leader_epoch::{OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic},
    },
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Offset, Timestamp, Uuid},
};
use replication::follower::{
    EpochEnd,
    fetch_size::FetchSize,
    session::{FetchData, Wanted},
};

use super::{FetcherConfig, Key};
use crate::partition::follower::LeaderResponse;

/// The timestamps that ask ListOffsets for the end and the start of a log, the first offset on the disk, and the first
/// one that is in no copy.
pub(super) const END: Timestamp = Timestamp(-1);
pub(super) const START: Timestamp = Timestamp(-2);
pub(super) const LOCAL_START: Timestamp = Timestamp(-4);
pub(super) const NEXT_TO_COPY: Timestamp = Timestamp(-6);

/// Builds the Fetch request for a session.
pub(super) fn fetch(
    data: FetchData,
    replica: BrokerId,
    replica_epoch: i64,
    size: FetchSize,
    settings: &FetcherConfig,
) -> FetchRequest<'static> {
    let limit = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
    let convert = |index: i32, wanted: &Wanted| FetchPartition {
        partition: index,
        current_leader_epoch: wanted.position.epoch,
        fetch_offset: wanted.position.offset,
        last_fetched_epoch: wanted.position.last_epoch,
        log_start_offset: wanted.log_start,
        cleaned_offset: wanted.cleaned_offset,
        compaction_basis: wanted.compaction_basis.map(Into::into).unwrap_or_default(),
        partition_max_bytes: limit(size.partition_bytes()),
        ..FetchPartition::default()
    };
    let mut topics = Vec::<FetchTopic<'_>>::new();
    for ((topic_id, index), wanted) in &data.partitions {
        if topics.last().is_none_or(|last| last.topic_id != *topic_id) {
            topics.push(FetchTopic { topic_id: *topic_id, ..FetchTopic::default() });
        }
        topics.last_mut().expect("one was added").partitions.push(convert(*index, wanted));
    }
    let mut forgotten = Vec::<ForgottenTopic<'_>>::new();
    for (topic_id, index) in &data.forgotten {
        if forgotten.last().is_none_or(|last| last.topic_id != *topic_id) {
            forgotten.push(ForgottenTopic { topic_id: *topic_id, ..ForgottenTopic::default() });
        }
        forgotten.last_mut().expect("one was added").partitions.push(*index);
    }
    FetchRequest {
        replica_state: ReplicaState { replica_id: replica, replica_epoch },
        max_wait_ms: settings.wait_ms,
        min_bytes: settings.min_bytes,
        max_bytes: limit(size.response_bytes()),
        session_id: data.id,
        session_epoch: data.epoch,
        topics,
        forgotten_topics_data: forgotten,
        ..FetchRequest::default()
    }
}

/// The leader's response for a partition.
pub(super) fn leader_response<'a>(data: &'a PartitionData<'_>) -> LeaderResponse<'a> {
    LeaderResponse {
        error: data.error_code,
        diverging: EpochEnd::from_wire(&data.diverging_epoch),
        high_watermark: data.high_watermark,
        log_start: data.log_start_offset,
        cleaned_by_all: data.cleaned_offset,
        purged: data.purged_offset,
        cleaned: data.leader_cleaned_offset,
        compaction_basis: EpochEnd::from_wire(&data.compaction_basis),
        repair_count: data.repair_count,
        records: data.records.as_ref().map_or(&[], |records| records.as_bytes()),
    }
}

/// Builds a ListOffsets request for some partitions, each with the name of its topic and the epoch of its leader.
pub(super) fn list_offsets(
    partitions: impl Iterator<Item = (String, i32, LeaderEpoch)>,
    replica: BrokerId,
    timestamp: Timestamp,
    settings: &FetcherConfig,
) -> ListOffsetsRequest<'static> {
    let mut topics = Vec::<ListOffsetsTopic<'_>>::new();
    for (name, partition_index, current_leader_epoch) in partitions {
        if topics.last().is_none_or(|last| last.name != *name) {
            topics.push(ListOffsetsTopic { name: name.into(), partitions: Vec::new() });
        }
        let partition = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp, ..Default::default() };
        topics.last_mut().expect("one was added").partitions.push(partition);
    }
    ListOffsetsRequest { replica_id: replica, isolation_level: 0, topics, timeout_ms: settings.wait_ms }
}

/// Builds an OffsetForLeaderEpoch request for some partitions, each with the name of its topic, the epoch of its
/// leader, and the epoch whose end is wanted.
pub(super) fn ends_of_epochs(
    partitions: impl Iterator<Item = (String, i32, LeaderEpoch, LeaderEpoch)>,
    replica_id: BrokerId,
) -> OffsetForLeaderEpochRequest<'static> {
    let mut topics = Vec::<OffsetForLeaderTopic<'_>>::new();
    for (name, partition, current_leader_epoch, leader_epoch) in partitions {
        if topics.last().is_none_or(|last| last.topic != *name) {
            topics.push(OffsetForLeaderTopic { topic: name.into(), partitions: Vec::new() });
        }
        let partition = OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch };
        topics.last_mut().expect("one was added").partitions.push(partition);
    }
    OffsetForLeaderEpochRequest { replica_id, topics }
}

/// A ListOffsets response, indexed by topic and partition: after a disk was replaced, it may contain all partitions of
/// a node.
#[derive(Debug)]
pub(super) struct Offsets<'a>(SortedMap<(&'a [u8], i32), &'a ListOffsetsPartitionResponse>);

impl<'a> Offsets<'a> {
    pub(super) fn new(response: &'a ListOffsetsResponse<'_>) -> Self {
        let of_topic = |topic: &'a ListOffsetsTopicResponse<'_>| {
            topic.partitions.iter().map(move |data| ((topic.name.as_bytes(), data.partition_index), data))
        };
        Self(response.topics.iter().flat_map(of_topic).collect())
    }

    /// The offset of a partition.
    pub(super) fn of(&self, topic: &str, index: i32) -> Result<Offset, ErrorCode> {
        self.with_epoch(topic, index).map(|(offset, _)| offset)
    }

    /// The offset of a partition, and its leader epoch.
    pub(super) fn with_epoch(&self, topic: &str, index: i32) -> Result<(Offset, LeaderEpoch), ErrorCode> {
        match self.0.get(&(topic.as_bytes(), index)) {
            Some(data) if data.error_code == ErrorCode::NONE => Ok((data.offset, data.leader_epoch)),
            Some(data) => Err(data.error_code),
            None => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        }
    }
}

/// The partitions of a Fetch response, by key.
pub(super) fn by_key<'a, 'd>(
    topics: &'a [FetchableTopicResponse<'d>],
) -> impl Iterator<Item = (Key, &'a PartitionData<'d>)> {
    let of = |id: Uuid| move |data: &'a PartitionData<'d>| ((id, data.partition_index), data);
    topics.iter().flat_map(move |topic| topic.partitions.iter().map(of(topic.topic_id)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustix::time::{ClockId, clock_gettime};

    use super::*;

    fn response(partitions: i32) -> ListOffsetsResponse<'static> {
        let partition = |partition_index| ListOffsetsPartitionResponse {
            partition_index,
            offset: Offset(partition_index.into()),
            ..ListOffsetsPartitionResponse::default()
        };
        let partitions = (0..partitions).map(partition).collect();
        let topics = vec![ListOffsetsTopicResponse { name: "t".into(), partitions }];
        ListOffsetsResponse { throttle_time_ms: 0, topics }
    }

    /// The CPU time it takes to find each partition of a response.
    fn cost(partitions: i32) -> Duration {
        let response = response(partitions);
        let clock = || {
            let ran = clock_gettime(ClockId::ThreadCPUTime);
            Duration::new(ran.tv_sec as u64, ran.tv_nsec as u32)
        };
        let once = || {
            let before = clock();
            let offsets = Offsets::new(&response);
            for index in 0..partitions {
                assert_eq!(offsets.of("t", index), Ok(Offset(index.into())));
            }
            clock() - before
        };
        (0..5).map(|_| once()).min().expect("five")
    }

    #[test]
    fn the_offsets_of_many_partitions_are_found_as_quickly_as_those_of_few() {
        // With a linear search for each partition, the factor would be 256.
        assert!(cost(16_000) < cost(1_000) * 64);
    }

    #[test]
    fn a_partition_that_is_not_in_the_answer_has_no_offset() {
        let response = response(2);
        let offsets = Offsets::new(&response);
        assert_eq!(offsets.of("t", 2), Err(ErrorCode::UNKNOWN_SERVER_ERROR));
        assert_eq!(offsets.of("u", 0), Err(ErrorCode::UNKNOWN_SERVER_ERROR));
    }
}
