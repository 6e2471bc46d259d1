//! Reads the partitions of a fetch, waits until there is enough, and builds the response.
//!
//! Source: Kafka `ReplicaManager.fetchMessages`, `DelayedFetch`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::authorizer::Operation;
use protocol::{
    ErrorCode,
    codec::Records,
    messages::fetch::{
        AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
        PartitionData,
    },
    sorted::SortedSet,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset},
};
use replica_manager::{
    FetchIsolation, FetchWaiter, HolePolicy, Partition, ReadError, ReadInfo, ReadRequest, ReplicaManager, Topic,
};
use replication::{
    fetch_session::{FetchPartition, SentPartitionState, Session, Slot, TopicKey},
    follower::{EpochEnd, is_blank},
};
use server_common::{
    BrokenPromise, DelayedOperation, LockTimeout, Permissions, STALLED_RETRY_MS, WithFileRanges, metrics::Metrics,
};
use storage::{disk::FileRange, txn_index::AbortedTxn};

use crate::{
    handlers::{current_leaders::CurrentLeaders, find_partition},
    node::FetchSessionCache,
};

const LOG_TARGET: &str = "milena_broker::handlers::fetch::waiting";

pub(super) type Response = WithFileRanges<FetchResponse<'static>>;

fn to_aborted_transaction(aborted: &AbortedTxn) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id, first_offset: aborted.first_offset }
}

#[derive(Clone, Copy)]
pub(super) enum SessionKind {
    Sessionless,
    /// Opens a session if the cache has a slot.
    Full,
    /// With the id of the session.
    Incremental(i32),
}

/// A fetch that may have to wait.
pub(super) struct FetchOperation {
    pub version: i16,
    pub session_kind: SessionKind,
    pub uses_topic_ids: bool,
    pub follower: Option<BrokerId>,
    /// Whether another replica wants the records for a repair.
    pub is_repair: bool,
    pub hole_policy: HolePolicy,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The consumer's rack, if it may be sent to a follower there.
    pub rack: Option<Box<str>>,
    /// The listener that the request came to.
    pub listener: Arc<str>,
    /// What a consumer may read. A session remembers its partitions, and permissions can end.
    pub permissions: Option<Permissions>,
    /// The partitions to look at, each with the slot under which `waiter` learns of its changes.
    pub partitions: Vec<(Slot, FetchPartition)>,
    /// Whether the session has other partitions, which have not changed yet.
    pub has_unchanged_partitions: bool,
    pub isolation: FetchIsolation,
    pub max_bytes: i32,
    /// Whether its quota has lowered `max_bytes`.
    pub is_limited_by_quota: bool,
    /// Whether the consumer is above its quota, and does not even get a first batch.
    pub is_over_quota: bool,
    pub min_bytes: i64,
    pub deadline: Monotonic,
    /// Woken when something happens in the partitions. The waiter of a session stays registered between requests.
    pub waiter: Arc<FetchWaiter>,
    pub is_waiting: bool,
}

/// The result of one look at all partitions.
pub(super) struct ReadResults {
    results: Vec<PartitionResult>,
    /// How many bytes were read. If those are too few, how many are there, including those that limits left out.
    bytes: i64,
    /// Whether a partition has a result that must not wait, such as an offset out of range.
    must_respond: bool,
    /// The partitions that may still get records, each with its index in `FetchOperation::partitions`.
    readable: Vec<(Arc<Partition>, usize)>,
    /// When to respond at the latest, if the replication throttle holds this follower back, or a partition is stalled.
    pub respond_by: Option<Monotonic>,
    /// Whether a copy in the remote store is being opened for this fetch.
    pub awaits_remote: bool,
}

impl ReadResults {
    pub(super) fn can_complete(&self, fetch: &FetchOperation) -> bool {
        let has_nothing_to_wait_for =
            self.readable.is_empty() && !fetch.has_unchanged_partitions && !self.is_any_stalled();
        self.must_respond || self.bytes >= fetch.min_bytes || has_nothing_to_wait_for
    }

    pub(super) fn missing_bytes(&self, fetch: &FetchOperation) -> i64 {
        fetch.min_bytes - self.bytes
    }

    fn is_any_stalled(&self) -> bool {
        self.results.iter().any(|result| result.is_stalled)
    }
}

/// The result for one partition.
struct PartitionResult {
    error: ErrorCode,
    high_watermark: Offset,
    last_stable: Offset,
    log_start: Offset,
    /// One past the last record that the reader may see.
    readable_end: Offset,
    min_cleaned_offset: Offset,
    purged_offset: Offset,
    leader_cleaned_offset: Offset,
    compaction_basis: Option<EpochEnd>,
    repair_count: i32,
    is_outdated: bool,
    /// For a repair: where the records that this replica lacks end.
    hole_end: Offset,
    /// Whether those records were deleted on purpose.
    is_trimmed: bool,
    diverging_epoch: EpochEndOffset,
    /// The replica to read from instead; -1 for this one.
    preferred_read_replica: BrokerId,
    /// `None` becomes null, which is not the same as an empty list: it says that transactions do not concern the
    /// reader.
    aborted: Option<Vec<AbortedTransaction>>,
    range: Option<FileRange>,
    /// Whether the records are only in the remote store.
    is_remote: bool,
    /// Whether the session's next request looks at this partition again, even if nothing happens there.
    recheck: bool,
    /// Whether the bytes count towards the leader's replication throttle.
    is_throttled: bool,
    /// Whether the partition is left for the next request. An incremental response does not name it then.
    is_stalled: bool,
}

impl PartitionResult {
    fn failed(error: ErrorCode, has_aborted_list: bool) -> Self {
        Self {
            error,
            high_watermark: Offset::NONE,
            last_stable: Offset::NONE,
            log_start: Offset::NONE,
            readable_end: Offset::NONE,
            min_cleaned_offset: Offset::NONE,
            purged_offset: Offset::NONE,
            leader_cleaned_offset: Offset::NONE,
            compaction_basis: None,
            repair_count: 0,
            is_outdated: false,
            hole_end: Offset::NONE,
            is_trimmed: false,
            diverging_epoch: EpochEndOffset::default(),
            preferred_read_replica: BrokerId(-1),
            aborted: has_aborted_list.then(Vec::new),
            range: None,
            is_remote: false,
            recheck: false,
            is_throttled: false,
            is_stalled: false,
        }
    }

    fn session_update(&self) -> SentPartitionState {
        SentPartitionState {
            error: self.error,
            high_watermark: self.high_watermark,
            log_start: self.log_start,
            has_records: self.range.is_some()
                || self.diverging_epoch.epoch >= 0
                || self.preferred_read_replica >= BrokerId(0),
            recheck: self.recheck,
        }
    }
}

/// Checks that a consumer may read a topic.
fn check_read(permissions: &Permissions, topic: &TopicKey) -> Result<(), ErrorCode> {
    match topic {
        TopicKey::Name(name) => permissions.check_topic(Operation::Read, name),
        TopicKey::Id(id) => permissions.check_topic_id(Operation::Read, *id),
    }
}

impl FetchOperation {
    /// How long a follower waits for one partition. Producers of all others wait for its fetch.
    fn lock_timeout(&self) -> Option<LockTimeout> {
        // Only an incremental response can leave a partition out. In others it gets an error.
        let lock_timeout = if matches!(self.session_kind, SessionKind::Incremental(_)) {
            LockTimeout::Short
        } else {
            LockTimeout::Long
        };
        self.follower.map(|_| lock_timeout)
    }

    /// The partition that the fetch names; `None` if it is left for the next request.
    fn find_partition(
        &self,
        replicas: &ReplicaManager,
        permissions: Option<&Permissions>,
        FetchPartition { topic, partition, .. }: &FetchPartition,
    ) -> Option<Result<Arc<Partition>, ErrorCode>> {
        let Some(lock_timeout) = self.lock_timeout() else {
            let allowed = permissions.map_or(Ok(()), |permissions| check_read(permissions, topic));
            let found = allowed.and_then(|()| find_partition(replicas, permissions, topic, *partition));
            // A consumer would wait in vain for records that this replica cannot append.
            let has_failed_over = found.as_ref().is_ok_and(|partition| partition.has_failed_over());
            return Some(if has_failed_over { Err(ErrorCode::NOT_LEADER_OR_FOLLOWER) } else { found });
        };
        let found = replicas.topics.find_within(topic, *partition, lock_timeout);
        let may_be_used = |held: Arc<Partition>| !held.is_offline() && !held.needs_space();
        let is_stalled = match &found {
            Ok(partition) => partition.would_block_reader(),
            Err(ErrorCode::KAFKA_STORAGE_ERROR) => {
                replicas.topics.find_without_opening(topic, *partition).is_ok_and(may_be_used)
            }
            Err(_) => false,
        };
        (!is_stalled).then_some(found)
    }

    /// Looks at all partitions.
    ///
    /// # Arguments
    /// - `register_waiter`: whether to register for changes to the partitions.
    /// - `read`: reads from one partition.
    pub(super) fn read_partitions(
        &self,
        replicas: &ReplicaManager,
        register_waiter: bool,
        now: Monotonic,
        read: impl Fn(&Arc<Partition>, &FetchPartition, &ReadRequest) -> Result<ReadInfo, ReadError>,
    ) -> ReadResults {
        let mut read_results = ReadResults {
            results: Vec::with_capacity(self.partitions.len()),
            bytes: 0,
            must_respond: false,
            readable: Vec::new(),
            respond_by: None,
            awaits_remote: false,
        };
        protocol::visits::add(self.partitions.len());
        let (mut remaining_bytes, mut throttled_bytes) = (i64::from(self.max_bytes), 0);
        let (mut downloads, mut remote_budget) = (Vec::new(), remaining_bytes);
        let permissions =
            self.permissions.as_ref().map(|permissions| permissions.refreshed(replicas.metadata_cache.image(), now));
        for (at, (slot, requested)) in self.partitions.iter().enumerate() {
            let Some(found) = self.find_partition(replicas, permissions.as_ref(), requested) else {
                read_results.results.push(self.partition_result(Err(ReadError::Stalled)));
                continue;
            };
            let result = match found {
                Err(code @ ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                    read_results.must_respond = true;
                    PartitionResult::failed(code, true)
                }
                // The partition exists, but its leader is elsewhere or it is out of use: waiting would not help.
                Err(code @ (ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR)) => {
                    read_results.must_respond = true;
                    PartitionResult::failed(code, false)
                }
                Err(code) => PartitionResult::failed(code, true),
                // Apache Kafka returns the same error for a negative limit.
                Ok(_) if requested.max_bytes.min(self.max_bytes) < 0 => {
                    read_results.must_respond = true;
                    PartitionResult::failed(ErrorCode::UNKNOWN_SERVER_ERROR, false)
                }
                Ok(partition) => {
                    if let Some(preferred) = self.preferred_read_replica(replicas, &partition, requested) {
                        read_results.must_respond = true;
                        read_results.results.push(preferred);
                        continue;
                    }
                    let request = ReadRequest {
                        offset: requested.offset,
                        max_bytes: i64::from(requested.max_bytes).min(remaining_bytes),
                        min_one_batch: read_results.bytes == 0 && !self.is_over_quota,
                        is_limited_by_quota: self.is_limited_by_quota && remaining_bytes < requested.max_bytes.into(),
                        isolation: self.isolation,
                        follower: self.follower,
                        // Older consumers cannot read from followers.
                        only_from_leader: self.follower.is_some() || self.version < 11,
                        current_leader_epoch: requested.current_leader_epoch,
                        last_fetched_epoch: requested.last_fetched_epoch,
                        // Older versions have neither a last fetched epoch nor a diverging one.
                        is_blank: self.version >= 12
                            && is_blank(requested.log_start..requested.offset, requested.last_fetched_epoch),
                        cleaned_offset: requested.cleaned_offset,
                        compaction_basis: requested.compaction_basis,
                        lock_timeout: self.lock_timeout(),
                        hole_policy: self.hole_policy,
                        verifies: self.follower.is_some()
                            || self.is_repair
                            || partition.config().verifies_consumer_reads,
                        is_encrypted: self.is_encrypted,
                    };
                    let registered =
                        if register_waiter { partition.register_reader(&request, &self.waiter, *slot) } else { Ok(()) };
                    let mut read = registered.and_then(|()| read(&partition, requested, &request));
                    if matches!(read, Err(ReadError::Stalled)) {
                        read_results.results.push(self.partition_result(read));
                        continue;
                    }
                    if let Some(download) = read.as_mut().ok().and_then(|read| read.download.take()) {
                        downloads.push((download, request.max_bytes));
                    }
                    let is_repairing = read.as_ref().is_ok_and(|read| read.is_repairing);
                    if is_repairing
                        || matches!(
                            read,
                            Err(ReadError::MissingRecords { .. } | ReadError::Log(storage::ReadError::Damaged(_)))
                        )
                    {
                        replicas.repairs.notify.notify_one();
                    }
                    // Limits may have left out records, and some followers have to fetch again to return to the ISR.
                    let recheck = read.as_ref().is_ok_and(|read| {
                        is_repairing || read.needs_another_fetch || requested.offset < read.readable_end
                    });
                    let follower = self.follower.filter(|id| replicas.is_throttled_follower(&partition, *id));
                    if let (Some(follower), Ok(read)) = (follower, &mut read)
                        && read.range.is_some()
                        && let Some(until) =
                            replicas.follower_throttled_until(&partition, follower, throttled_bytes, now)
                    {
                        // Treat the follower as if it were at the end, so that it waits.
                        (read.range, read.readable_end) = (None, requested.offset);
                        read_results.respond_by = Some(until);
                    }
                    let result =
                        PartitionResult { recheck, is_throttled: follower.is_some(), ..self.partition_result(read) };
                    let bytes = result.range.as_ref().map_or(0, |range| range.len as i64);
                    read_results.bytes += bytes;
                    throttled_bytes += if result.is_throttled { bytes } else { 0 };
                    remaining_bytes = (remaining_bytes - bytes).max(0);
                    remote_budget -= if result.is_remote { bytes } else { 0 };
                    // An error of the store waits like a copy, or clients would ask again in a loop.
                    read_results.must_respond |=
                        result.error != ErrorCode::NONE && !result.is_remote || result.diverging_epoch.epoch >= 0;
                    // A copy never grows.
                    read_results.must_respond |= result.is_remote && result.range.is_some();
                    read_results.awaits_remote |= result.is_remote && result.range.is_none();
                    read_results.readable.push((partition, at));
                    result
                }
            };
            read_results.results.push(result);
        }
        if read_results.is_any_stalled() {
            read_results.respond_by = Some(now.plus_ms(STALLED_RETRY_MS));
        }
        replicas.download_remote(downloads, remote_budget, now);
        if !read_results.can_complete(self) {
            self.count_available_bytes(&mut read_results);
        }
        read_results
    }

    /// Adds the session's partitions that have changed.
    fn add_changed_partitions(&mut self, sessions: &FetchSessionCache) {
        let mut changed = self.waiter.take_changed();
        if let SessionKind::Incremental(id) = self.session_kind
            && !changed.is_empty()
        {
            let known = self.partitions.iter().map(|(slot, _)| *slot).collect::<SortedSet<_>>();
            changed.retain(|slot| !known.contains(slot));
            if !changed.is_empty() {
                self.partitions.extend(sessions.with_shard(id, |shard| shard.mark_due_and_get(id, &changed)));
            }
        }
    }

    /// The response that sends a consumer to a follower in its rack, if there is one.
    fn preferred_read_replica(
        &self,
        replicas: &ReplicaManager,
        partition: &Partition,
        requested: &FetchPartition,
    ) -> Option<PartitionResult> {
        let rack = self.rack.as_deref()?;
        let image = replicas.metadata_cache.image();
        let is_in_rack = |id| {
            let broker = image.cluster.broker(id).filter(|broker| broker.rack.as_deref() == Some(rack));
            broker.is_some_and(|broker| !broker.fenced && broker.listener(&self.listener).is_some())
        };
        let (replica, read) =
            partition.preferred_replica(requested.offset, requested.current_leader_epoch, is_in_rack)?;
        Some(PartitionResult { preferred_read_replica: replica, ..self.partition_result(Ok(read)) })
    }

    /// Counts the available bytes, including those that limits left out.
    ///
    /// Source: Kafka `DelayedFetch.tryComplete`.
    fn count_available_bytes(&self, read_results: &mut ReadResults) {
        let mut bytes = 0;
        for (partition, at) in &read_results.readable {
            let ((_, requested), result) = (&self.partitions[*at], &read_results.results[*at]);
            // Most waiting readers are at the end. Others wait until a copy in the remote store is open.
            if requested.offset >= result.readable_end || result.is_remote {
                continue;
            }
            let Some(ahead) = partition.available_bytes(requested.offset, self.isolation, self.lock_timeout()) else {
                read_results.must_respond = true;
                return;
            };
            bytes += ahead.min(i64::from(requested.max_bytes));
        }
        read_results.bytes = read_results.bytes.max(bytes);
    }

    fn partition_result(&self, read: Result<ReadInfo, ReadError>) -> PartitionResult {
        let committed = self.isolation == FetchIsolation::TxnCommitted;
        match read {
            Ok(read) => PartitionResult {
                error: ErrorCode::NONE,
                high_watermark: read.high_watermark,
                last_stable: read.last_stable,
                log_start: read.log_start,
                readable_end: read.readable_end,
                min_cleaned_offset: read.min_cleaned_offset,
                purged_offset: read.purged_offset,
                leader_cleaned_offset: read.leader_cleaned_offset,
                compaction_basis: read.compaction_basis,
                repair_count: read.repair_count,
                is_outdated: read.is_outdated,
                hole_end: Offset::NONE,
                is_trimmed: false,
                diverging_epoch: EpochEndOffset::default(),
                preferred_read_replica: BrokerId(-1),
                aborted: committed.then(|| read.aborted.iter().map(to_aborted_transaction).collect()),
                range: read.range,
                is_remote: read.is_remote,
                recheck: false,
                is_throttled: false,
                is_stalled: false,
            },
            Err(error @ ReadError::Stalled) => {
                PartitionResult { is_stalled: true, ..PartitionResult::failed(error.code(), false) }
            }
            Err(ReadError::Diverging { epoch: LeaderEpoch(epoch), end_offset, log_start }) => PartitionResult {
                diverging_epoch: EpochEndOffset { epoch, end_offset },
                log_start,
                ..PartitionResult::failed(ErrorCode::NONE, false)
            },
            Err(error @ ReadError::MissingRecords { until, .. }) => {
                PartitionResult { hole_end: until, ..PartitionResult::failed(error.code(), false) }
            }
            Err(error @ ReadError::Trimmed { log_start }) => PartitionResult {
                hole_end: log_start,
                is_trimmed: true,
                ..PartitionResult::failed(error.code(), false)
            },
            Err(error @ ReadError::MovedToTieredStorage { log_start }) => {
                PartitionResult { log_start, ..PartitionResult::failed(error.code(), false) }
            }
            Err(error) => PartitionResult {
                is_remote: error == ReadError::RemoteUnavailable,
                ..PartitionResult::failed(error.code(), false)
            },
        }
    }

    /// Builds the response, and records its offsets in the session.
    pub(super) fn build_response(
        &self,
        replicas: &ReplicaManager,
        sessions: &FetchSessionCache,
        metrics: &Metrics,
        read_results: ReadResults,
        now: Now,
    ) -> Response {
        let results = read_results.results;
        let mut topic = None::<Arc<Topic>>;
        for (partition, at) in &read_results.readable {
            if topic.as_ref().is_none_or(|topic| topic.id != partition.topic_id()) {
                topic = replicas.topics.by_id(partition.topic_id());
            }
            let PartitionResult { error, range, .. } = &results[*at];
            metrics.count(topic.as_ref().map(|topic| &*topic.traffic), |traffic| {
                traffic.fetch_requests.add(1);
                traffic.fetch_failures.add(u64::from(error.is_error()));
                if self.follower.is_none() && !self.is_repair {
                    traffic.bytes_out.add(range.as_ref().map_or(0, |range| range.len));
                }
            });
        }
        let (session_id, included) = match self.session_kind {
            SessionKind::Sessionless => (0, None),
            SessionKind::Full => {
                let updates = results.iter().map(PartitionResult::session_update);
                let returned = self.partitions.iter().map(|(_, requested)| requested.clone()).zip(updates);
                let is_follower = self.follower.is_some();
                let create =
                    || Session::new(Arc::clone(&self.waiter), self.uses_topic_ids, is_follower, returned, now.mono);
                (sessions.open(is_follower, now.mono, create), None)
            }
            SessionKind::Incremental(id) => {
                let updates =
                    self.partitions.iter().zip(&results).map(|((slot, _), result)| (*slot, result.session_update()));
                // A stalled partition counts as one with an error, so that the next request looks at it again.
                (id, Some(sessions.with_shard(id, |shard| shard.update(id, updates))))
            }
        };
        let (mut responses, mut ranges) = (Vec::<FetchableTopicResponse<'static>>::new(), Vec::new());
        let (mut last_topic, mut leaders) = (None, None::<CurrentLeaders<'_>>);
        for (i, ((_, requested), result)) in self.partitions.iter().zip(results).enumerate() {
            if included.as_ref().is_some_and(|included| !included[i] || result.is_stalled) {
                continue;
            }
            if last_topic != Some(&requested.topic) {
                last_topic = Some(&requested.topic);
                let mut response = FetchableTopicResponse::default();
                match &requested.topic {
                    TopicKey::Id(id) => response.topic_id = *id,
                    TopicKey::Name(name) => response.topic = name.to_string().into(),
                }
                responses.push(response);
            }
            let records =
                result.range.as_ref().map_or_else(Records::default, |range| Records::Elsewhere(range.len as usize));
            let mut current_leader = LeaderIdAndEpoch::default();
            if self.version >= 16
                && matches!(result.error, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH)
            {
                let leaders =
                    leaders.get_or_insert_with(|| CurrentLeaders::new(replicas.metadata_cache.image(), &self.listener));
                (current_leader.leader_id, current_leader.leader_epoch) =
                    leaders.leader_of(&requested.topic, requested.partition);
            }
            let partition = PartitionData {
                partition_index: requested.partition,
                error_code: match result.error {
                    ErrorCode::KAFKA_STORAGE_ERROR if self.version <= 5 => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                    error => error,
                },
                high_watermark: result.high_watermark,
                last_stable_offset: result.last_stable,
                log_start_offset: result.log_start,
                cleaned_offset: result.min_cleaned_offset,
                purged_offset: result.purged_offset,
                leader_cleaned_offset: result.leader_cleaned_offset,
                compaction_basis: result.compaction_basis.map(Into::into).unwrap_or_default(),
                repair_count: result.repair_count,
                is_outdated: result.is_outdated,
                hole_end: result.hole_end,
                is_trimmed: result.is_trimmed,
                diverging_epoch: result.diverging_epoch,
                current_leader,
                preferred_read_replica: result.preferred_read_replica,
                aborted_transactions: result.aborted,
                records: Some(records),
                ..PartitionData::default()
            };
            if let Some(range) = result.range {
                if self.follower.is_some() {
                    metrics.replicated_out.add(range.len);
                }
                if result.is_throttled {
                    _ = replicas.record_sent_bytes(range.len, now.mono);
                }
                if result.is_remote {
                    let (copy, offset) = (range.file.path().display(), requested.offset);
                    tracing::debug!(target: LOG_TARGET, %copy, %offset, "sending records from remote storage");
                }
                ranges.push(range);
            }
            responses.last_mut().expect("pushed above").partitions.push(partition);
        }
        let node_endpoints = leaders.map_or_else(Vec::new, |leaders| {
            leaders.addresses(|node_id, listener, rack| NodeEndpoint {
                node_id,
                host: listener.host.clone().into(),
                port: listener.port.into(),
                rack: rack.map(Into::into),
            })
        });
        let message = FetchResponse { session_id, responses, node_endpoints, ..FetchResponse::default() };
        WithFileRanges { message, ranges }
    }
}

/// A fetch that waits, with everything needed to build its response.
pub(super) struct DelayedFetch {
    pub fetch: FetchOperation,
    /// What the first attempt lacked, if it registered with the partitions. The wait can then start without a read.
    pub missing_bytes: Option<i64>,
    pub replicas: Arc<ReplicaManager>,
    pub sessions: Arc<FetchSessionCache>,
    pub metrics: Arc<Metrics>,
}

impl DelayedOperation for DelayedFetch {
    type Output = Response;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Response, BrokenPromise>> {
        let Self { fetch, missing_bytes, replicas, sessions, metrics } = self;
        let due = now.mono >= fetch.deadline || fetch.waiter.take_force_completed();
        if !due && fetch.is_waiting && fetch.waiter.refresh_waker_if_waiting(waker) {
            return Poll::Pending;
        }
        if missing_bytes.take().is_some_and(|bytes| !due && fetch.waiter.try_wait(bytes, waker)) {
            fetch.is_waiting = true;
            return Poll::Pending;
        }
        loop {
            fetch.add_changed_partitions(sessions);
            // A session stays registered after this request completes.
            let register_waiter = !due || matches!(fetch.session_kind, SessionKind::Incremental(_));
            let read_results =
                fetch.read_partitions(replicas, register_waiter, now.mono, |partition, _, read| partition.read(read));
            if due || read_results.can_complete(fetch) {
                return Poll::Ready(Ok(fetch.build_response(replicas, sessions, metrics, read_results, now)));
            }
            if read_results.is_any_stalled() {
                fetch.deadline = read_results.respond_by.map_or(fetch.deadline, |until| until.min(fetch.deadline));
            }
            // If something has happened since that look, there is no wait, but another look.
            fetch.is_waiting = fetch.waiter.try_wait(read_results.missing_bytes(fetch), waker);
            if fetch.is_waiting {
                return Poll::Pending;
            }
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.fetch.deadline)
    }

    fn may_grow(&self) -> bool {
        true
    }
}
