//! ListOffsets (key 2), versions 1–11: offsets by timestamp, and the ends of a log.
//!
//! A timestamp finds the first record that is not older, even inside a batch. If there is none, the offset is -1,
//! without an error. Negative timestamps have special meanings:
//!
//! | timestamp | since | meaning | response's timestamp |
//! |---|---|---|---|
//! | -1 | | one past the last committed record; with `read_committed` the last stable offset | -1 |
//! | -2 | | the start of the log | -1 |
//! | -3 | v7 | the first record with the largest timestamp | its own |
//! | -4 | v8 | the first offset on the disk | -1 |
//! | -5 | v9 | the last offset that was copied to the remote store; -1 if there is none | -1 |
//! | -6 | v11 | the first offset that will be copied there; -1 if there is none | -1 |
//!
//! From v4 on, the response has a leader epoch (KIP-320): the current one for timestamp -1, otherwise that of the
//! record. A new leader that does not know yet how much is committed returns OFFSET_NOT_AVAILABLE, or
//! LEADER_NOT_AVAILABLE before v5 (KIP-207).
//!
//! Followers get the end of the log, committed or not, so they never have to wait for the high watermark.
//!
//! A debugging client (replica id -2) gets the start and end of this broker's own log, committed or not, even if
//! another broker leads. For timestamp -1, the leader epoch is then that of the last record, or -1 if there is none.
//! Controllers compare logs by it, and go on without a replica that returns KAFKA_STORAGE_ERROR. So a log that cannot
//! be opened yet returns REPLICA_NOT_AVAILABLE. Without an epoch, so does a leader that waits for its copies in the
//! remote store.
//!
//! A search by time or for the largest timestamp may have to open copies in the remote store. Then the response waits,
//! at most for the request's timeout, and partitions that are not done get REQUEST_TIMED_OUT.
//!
//! A negative timestamp that the version or the table lacks is UNSUPPORTED_VERSION for the partition. A partition that
//! is named twice gets one result, INVALID_REQUEST.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use protocol::{
    ErrorCode,
    messages::list_offsets::{
        ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
        ListOffsetsTopicResponse,
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset, Str, Timestamp},
};
use replica_manager::{FetchIsolation, FetchWaiter, Partition, ReplicaManager};
use replication::fetch_session::TopicKey;
use server_common::{BrokenPromise, DelayedOperation, LockTimeout, Permissions, Reply, RequestContext};

use crate::node::Node;

/// The replica id of a client that inspects logs instead of consuming them.
const DEBUGGING: BrokerId = BrokerId(-2);

/// A request with no more time than this waits only a moment for a stalled partition.
const HURRY_MS: i32 = 10_000;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ListOffsetsRequest<'_>,
    now: Now,
) -> Reply<ListOffsetsResponse<'static>> {
    let isolation = match request.isolation_level {
        _ if cx.follower_id(request.replica_id).is_some() || request.replica_id == DEBUGGING => {
            Some(FetchIsolation::LogEnd)
        }
        0 => Some(FetchIsolation::HighWatermark),
        1 => Some(FetchIsolation::TxnCommitted),
        _ => None,
    };
    let (replica_id, permissions) = (request.replica_id, cx.permissions.clone());
    // Tools ask about all partitions of a broker at once, and must not take it for dead. Others get the usual time,
    // because librdkafka does not retry.
    let is_in_a_hurry = replica_id == DEBUGGING || (1..=HURRY_MS).contains(&request.timeout_ms);
    let lock_timeout = if is_in_a_hurry { LockTimeout::Long } else { LockTimeout::Request };
    let (replicas, version) = (Arc::clone(&node.replicas), cx.version());
    // For others than consumers, the isolation level has no meaning in Apache Kafka.
    let search = Search { replicas, permissions, version, isolation, replica_id, lock_timeout };
    let response = search.build_response(&request);
    if !is_incomplete(&response) {
        return response.into();
    }
    let timeout_ms = match request.timeout_ms {
        ..=0 => node.metadata_cache.long_config("remote.list.offsets.request.timeout.ms"),
        asked => asked.into(),
    };
    let mut asked = SortedMap::new();
    for (at, topic) in request.topics.iter().enumerate() {
        asked.extend(topic.partitions.iter().map(|one| ((at, one.partition_index), one.clone())));
    }
    let deadline = now.mono.plus_ms(timeout_ms.unsigned_abs());
    Reply::later(Searching { search, asked, response, deadline, waiter: None })
}

/// Whether a copy has to be opened first.
fn is_incomplete(response: &ListOffsetsResponse<'_>) -> bool {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.error_code == ErrorCode::REQUEST_TIMED_OUT)
}

/// What the response depends on besides the request.
struct Search {
    lock_timeout: LockTimeout,
    replicas: Arc<ReplicaManager>,
    permissions: Option<Permissions>,
    version: i16,
    isolation: Option<FetchIsolation>,
    replica_id: BrokerId,
}

impl Search {
    fn build_response(&self, request: &ListOffsetsRequest<'_>) -> ListOffsetsResponse<'static> {
        let twice = named_twice(&request.topics);
        let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
            name: topic.name.clone().into_owned(),
            partitions: self.partitions(topic, &twice[&topic.name]),
        });
        ListOffsetsResponse { throttle_time_ms: 0, topics: topics.collect() }
    }
}

/// A request that waits for copies in the remote store.
struct Searching {
    search: Search,
    /// By the position of the topic in the request, and the index.
    asked: SortedMap<(usize, i32), ListOffsetsPartition>,
    /// What is found stays: not all copies may fit into memory at once.
    response: ListOffsetsResponse<'static>,
    deadline: Monotonic,
    /// Registered with every partition. The partitions hold it weakly, so it has to stay here.
    waiter: Option<Arc<FetchWaiter>>,
}

impl DelayedOperation for Searching {
    type Output = ListOffsetsResponse<'static>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        loop {
            let waiter = Arc::<FetchWaiter>::default();
            for (at, topic) in self.response.topics.iter_mut().enumerate() {
                let key = TopicKey::Name(topic.name.to_text().into());
                for found in
                    topic.partitions.iter_mut().filter(|found| found.error_code == ErrorCode::REQUEST_TIMED_OUT)
                {
                    *found = self.search.partition(&key, &self.asked[&(at, found.partition_index)], Some(&waiter));
                }
            }
            if !is_incomplete(&self.response) || now.mono >= self.deadline {
                return Poll::Ready(Ok(std::mem::take(&mut self.response)));
            }
            if waiter.try_wait(1, waker) {
                self.waiter = Some(waiter);
                return Poll::Pending;
            }
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.deadline)
    }
}

/// The partitions of each topic that the request names more than once.
fn named_twice<'r>(topics: &'r [ListOffsetsTopic<'_>]) -> SortedMap<&'r Str<'r>, SortedSet<i32>> {
    let mut named = SortedMap::<_, (SortedSet<i32>, SortedSet<i32>)>::new();
    for topic in topics {
        let (once, twice) = named.entry(&topic.name).or_default();
        let again = |partition: &&ListOffsetsPartition| !once.insert(partition.partition_index);
        twice.extend(topic.partitions.iter().filter(again).map(|partition| partition.partition_index));
    }
    named.into_iter().map(|(name, (_, twice))| (name, twice)).collect()
}

impl Search {
    fn partitions(&self, topic: &ListOffsetsTopic<'_>, twice: &SortedSet<i32>) -> Vec<ListOffsetsPartitionResponse> {
        let key = TopicKey::Name(topic.name.to_text().into());
        let mut refused = SortedSet::new();
        let response = |asked: &ListOffsetsPartition| match asked.partition_index {
            index if twice.contains(&index) => refused.insert(index).then(|| failed(index, ErrorCode::INVALID_REQUEST)),
            _ => Some(self.partition(&key, asked, None)),
        };
        topic.partitions.iter().filter_map(response).collect()
    }

    /// Looks up one partition. `waiter` learns of its changes from now on.
    fn partition(
        &self,
        topic: &TopicKey,
        asked: &ListOffsetsPartition,
        waiter: Option<&Arc<FetchWaiter>>,
    ) -> ListOffsetsPartitionResponse {
        let partition_index = asked.partition_index;
        let permissions = self.permissions.as_ref();
        let found =
            super::find_partition_within(&self.replicas, permissions, (topic, partition_index), self.lock_timeout);
        let found = found.and_then(|partition| {
            waiter.into_iter().for_each(|waiter| partition.register_waiter(waiter, 0, false));
            let mut found = find(&partition, self, asked)?;
            if asked.include_data_end {
                found.data_end_offset = partition.end_before_trailing_markers().unwrap_or(Offset::NONE);
            }
            if asked.include_purged && partition.config().topic.cleanup_compact {
                found.purged_offset = partition.compaction().purged;
            }
            Ok(found)
        });
        let found = match found {
            Err(ErrorCode::KAFKA_STORAGE_ERROR) if self.replica_id == DEBUGGING && asked.timestamp.0 == -1 => {
                self.end_of_closed_log(topic, asked)
            }
            found => found,
        };
        match found {
            Ok(found) => {
                let leader_epoch = if self.version < 4 { LeaderEpoch::NONE } else { found.leader_epoch };
                ListOffsetsPartitionResponse { partition_index, leader_epoch, ..found }
            }
            Err(code) => failed(partition_index, code),
        }
    }

    /// The end of a log that is not open, or REPLICA_NOT_AVAILABLE if the caller should wait for it.
    fn end_of_closed_log(
        &self,
        topic: &TopicKey,
        asked: &ListOffsetsPartition,
    ) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
        let partition = self.replicas.topics.find_without_opening(topic, asked.partition_index);
        let partition = partition.map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;
        // Only a controller sends an epoch.
        let epoch = Some(asked.current_leader_epoch).filter(|epoch| *epoch >= LeaderEpoch(0));
        if partition.has_lost_end() && (epoch.is_some() || !self.replicas.is_withdrawal_ignored(&partition)) {
            let is_current = epoch.is_none_or(|epoch| partition.with_assigned_state(|term| term.epoch == epoch));
            let end = self.replicas.reportable_end(&partition).filter(|_| is_current);
            return end.map(Into::into).ok_or(ErrorCode::REPLICA_NOT_AVAILABLE);
        }
        // The controller must learn of a failed directory first, because it waits for such a replica.
        let is_unreported = || partition.dir().is_some_and(|dir| self.replicas.is_failure_unreported(&dir));
        let may_open = !partition.is_offline() || epoch.is_some() && is_unreported();
        Err(if may_open { ErrorCode::REPLICA_NOT_AVAILABLE } else { ErrorCode::KAFKA_STORAGE_ERROR })
    }
}

fn failed(partition_index: i32, error_code: ErrorCode) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse { partition_index, error_code, ..ListOffsetsPartitionResponse::default() }
}

/// The first version in which a negative timestamp has a meaning.
fn special_since(timestamp: i64) -> Option<i16> {
    match timestamp {
        -1 | -2 => Some(1),
        -3 => Some(7),
        -4 => Some(8),
        -5 => Some(9),
        -6 => Some(11),
        _ => None,
    }
}

fn find(
    partition: &Partition,
    &Search { version, isolation, replica_id, .. }: &Search,
    asked: &ListOffsetsPartition,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let isolation = isolation.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    let Timestamp(timestamp) = asked.timestamp;
    if timestamp < 0 && special_since(timestamp).is_none_or(|since| version < since) {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    let checked = match replica_id {
        DEBUGGING => partition.check_epoch(asked.current_leader_epoch),
        _ => partition.check_leader(asked.current_leader_epoch),
    };
    checked.map_err(|error| error.code())?;
    // A client that got a higher offset before must not get a lower one now.
    let not_yet = if version >= 5 { ErrorCode::OFFSET_NOT_AVAILABLE } else { ErrorCode::LEADER_NOT_AVAILABLE };
    let end = |(offset, leader_epoch)| ListOffsetsPartitionResponse {
        offset,
        leader_epoch,
        ..ListOffsetsPartitionResponse::default()
    };
    Ok(match timestamp {
        -1 if replica_id == DEBUGGING
            && asked.current_leader_epoch < LeaderEpoch(0)
            && partition.is_restoring_tier_state() =>
        {
            return Err(ErrorCode::REPLICA_NOT_AVAILABLE);
        }
        -1 if replica_id == DEBUGGING => partition.log_end_for_recovery().into(),
        -1 => match partition.latest_offset(isolation) {
            (last, true) => end((last, partition.leader_epoch())),
            (_, false) => return Err(not_yet),
        },
        -2 => end(partition.earliest_offset()),
        -4 => end(partition.earliest_local_offset()),
        -5 => end(partition.latest_tiered_offset().unwrap_or((Offset::NONE, LeaderEpoch::NONE))),
        -6 => end(partition.earliest_pending_upload_offset().unwrap_or((Offset::NONE, LeaderEpoch::NONE))),
        _ => {
            let found = if timestamp == -3 {
                partition.offset_of_max_timestamp()
            } else {
                partition.offset_for_timestamp(asked.timestamp)
            };
            let found = found.map_err(|error| error.code())?;
            let (last, is_certain) = partition.latest_offset(isolation);
            match found {
                Some(found) if found.offset < last => ListOffsetsPartitionResponse {
                    timestamp: found.timestamp,
                    offset: found.offset,
                    leader_epoch: found.leader_epoch,
                    ..ListOffsetsPartitionResponse::default()
                },
                _ if !is_certain => return Err(not_yet),
                _ => ListOffsetsPartitionResponse::default(),
            }
        }
    })
}
