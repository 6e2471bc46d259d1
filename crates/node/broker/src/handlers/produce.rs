//! Produce (key 0), versions 3–13: appends one record batch per partition to the log.
//!
//! ```text
//! frame ─▶ request ─▶ for each partition: validate ─▶ lock · check producer · place · pwritev · unlock ─▶ wake fetches
//!                                                                          └▶ acks=all: wait for the high watermark
//! ```
//!
//! - Each partition has its own result: if one is refused, the others are still written. If a partition is named twice,
//!   only its last batch is written.
//! - acks: 0 gets no response, but an error closes the connection, so that the client learns of it. 1 gets a response
//!   once the batch is in the page cache, or on the disk if `flush.messages` asks for that. -1 gets a response once the
//!   batch is committed. Anything else is INVALID_REQUIRED_ACKS.
//! - If a batch with acks=-1 is not committed within `timeout_ms`, it gets REQUEST_TIMED_OUT with its base offset: it
//!   is in the log, and may yet be committed.
//! - A retry of one of a producer's last five batches gets the offset of the first success, and the batch's own
//!   timestamp instead of the append time.
//! - If a producer's first batch gets a retriable error, its next ones get OUT_OF_ORDER_SEQUENCE_NUMBER until the first
//!   is written. Before the broker leads the partition, that holds only within a connection
//!   ([`RejectedBatches`](server_common::RejectedBatches)).
//! - When a disk is getting full, producers are slowed down as by a quota: the response has a throttle time of up to a
//!   second, and the connection's next request waits that long. When it is full, batches get KAFKA_STORAGE_ERROR, which
//!   clients retry (`milena.disk.reserve.bytes`).
//! - If requests that wait for a stalled disk have used up the request memory, further batches for that disk get
//!   KAFKA_STORAGE_ERROR at once.
//! - Mirror topics are read-only until their mirror is stopped: POLICY_VIOLATION.
//! - Clients may not write to internal topics: INVALID_TOPIC_EXCEPTION, except for the client `__admin_client`.
//! - With fewer replicas in sync than `min.insync.replicas`, acks=-1 is NOT_ENOUGH_REPLICAS. If they become too few
//!   while a batch waits, nothing is committed until enough return, and the batch may get REQUEST_TIMED_OUT. Apache
//!   Kafka sends NOT_ENOUGH_REPLICAS_AFTER_APPEND only if they leave between the commit and its response; here that is
//!   a success.
//! - v7: zstd; before it UNSUPPORTED_COMPRESSION_TYPE. v8: errors per record. v13: topics by id.
//! - v10 (KIP-951): NOT_LEADER_OR_FOLLOWER comes with the current leader and its address.
//!
//! The first batch of a transaction in a partition waits until the coordinator has confirmed that the transaction is
//! open (`produce/transaction_verification.rs`). No later request of the connection begins before that. With acks=0,
//! the client could not learn the result: that is INVALID_REQUIRED_ACKS, which closes the connection.
//!
//! In a topic that checks schema ids, a batch with an unknown one waits likewise (`produce/schema_ids.rs`).

use std::{
    borrow::Cow,
    sync::Arc,
    task::{Poll, Waker},
};

use indexmap::IndexMap;

use metadata::topic_name::is_internal;
use protocol::{
    ErrorCode,
    messages::produce::{
        BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceRequest,
        ProduceResponse, TopicProduceData, TopicProduceResponse,
    },
    records::{CompressionType, ValidatedBatch, validate::ValidateError, validate_produce},
    sorted::SortedSet,
    types::{Monotonic, Now, Offset, Str},
};
use replica_manager::{AppendError, CommitStatus, Partition, ReplicaManager};
use replication::fetch_session::TopicKey;
use server_common::{
    BrokenPromise, DelayedOperation, PendingResult, Permissions, Reply, RequestContext, ResponseBudget, Throttled,
    metrics::Metrics,
};
use storage::VerificationGuard;

use crate::{handlers::current_leaders::CurrentLeaders, node::Node};

mod schema_ids;
mod transaction_verification;

use schema_ids::{BatchAwaitingSchemas, SchemaRefresh, UnknownSchemaIds};
use transaction_verification::{TransactionVerification, UnverifiedBatch, VerificationNeed};

type Response = Throttled<ProduceResponse<'static>>;

pub(crate) fn handle(node: &Node, cx: &RequestContext<'_>, request: ProduceRequest<'_>, now: Now) -> Reply<Response> {
    let params = ProduceParams {
        version: cx.version(),
        acks: request.acks,
        allows_internal_topics: cx.client_id.as_ref().is_some_and(|id| *id == "__admin_client"),
        transactional_id: request.transactional_id.as_ref(),
        permissions: cx.permissions.as_ref(),
        fail_on_stalled_disk: cx.peer.fail_on_stalled_disk,
    };
    let mut rejected = cx.peer.rejected_batches.borrow_mut();
    rejected.remove_expired(now.mono);
    let mut builder = ResponseBuilder { acks: params.acks, ..ResponseBuilder::default() };
    let (mut unverified, mut awaiting_schemas) = (Vec::new(), Vec::new());
    let superseded = superseded_batches(&request.topic_data);
    builder.response.responses.reserve_exact(request.topic_data.len());
    for (t, topic) in request.topic_data.iter().enumerate() {
        let (key, name) = match params.version {
            13.. => (TopicKey::Id(topic.topic_id), Str::EMPTY),
            _ => (TopicKey::Name(topic.name.to_text().into()), topic.name.clone().into_owned()),
        };
        let partition_responses = Vec::with_capacity(topic.partition_data.len());
        let response = TopicProduceResponse { name, topic_id: topic.topic_id, partition_responses };
        builder.response.responses.push(response);
        for (p, data) in topic.partition_data.iter().enumerate() {
            if superseded.contains(&(t, p)) {
                continue;
            }
            let position = builder.add_partition(data.index);
            let records = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
            let outcome = find_writable(node, &params, (&key, data.index), records, now).and_then(|found| {
                if let Some(first) = rejected.take(topic, data) {
                    found.partition.record_retriable_rejection(&first, now.wall);
                }
                validate_and_append(node, &params, found, records, now)
            });
            if outcome.as_ref().is_err_and(ProduceError::is_retriable) {
                rejected.insert(topic, data, now.mono);
            }
            match outcome {
                Ok(BatchOutcome::AwaitsTransaction(pending)) => unverified.push((position, pending)),
                Ok(BatchOutcome::AwaitsSchemas(batch)) => awaiting_schemas.push((position, batch)),
                Ok(BatchOutcome::Appended(appended)) => builder.set_result(position, Ok(appended), &cx.budget),
                Err(rejection) => builder.set_result(position, Err(rejection), &cx.budget),
            }
        }
        builder.response.responses.pop_if(|topic| topic.partition_responses.is_empty());
    }
    let has_unknown_schemas =
        !awaiting_schemas.is_empty() || unverified.iter().any(|(_, pending)| pending.unknown_schemas.is_some());
    let schema_refresh = has_unknown_schemas.then(|| Box::new(SchemaRefresh::begin(node, awaiting_schemas, now)));
    let verification = TransactionVerification::begin(node, &params, unverified, &mut builder, now);
    if builder.has_errors {
        add_current_leaders(&mut builder.response, params.version, &node.replicas, &cx.peer.listener);
    }
    match request.acks {
        0 if builder.has_errors && schema_refresh.is_none() => Reply::Close("a Produce request with acks=0 failed"),
        0 if schema_refresh.is_none() => Reply::NoResponse,
        _ if builder.pending_commits.is_empty() && verification.is_none() && schema_refresh.is_none() => {
            builder.finish(now).into()
        }
        _ => {
            // The timeout applies only to waiting for other replicas, not for this node's own disk.
            let timeout_ms = (request.acks == -1).then(|| u64::try_from(request.timeout_ms).unwrap_or(0));
            Reply::later(DelayedProduce {
                builder,
                schema_refresh,
                schema_refresh_result: Ok(()),
                verification,
                timeout_ms,
                deadline: timeout_ms.map(|timeout_ms| now.mono.plus_ms(timeout_ms)),
                version: params.version,
                replicas: Arc::clone(&node.replicas),
                metrics: Arc::clone(&node.metrics),
                listener: Arc::clone(&cx.peer.listener),
            })
        }
    }
}

/// The parts of a request that concern every partition.
struct ProduceParams<'a> {
    version: i16,
    acks: i16,
    allows_internal_topics: bool,
    transactional_id: Option<&'a Str<'a>>,
    permissions: Option<&'a Permissions>,
    fail_on_stalled_disk: bool,
}

/// Up to this many partitions are compared with each other, which allocates nothing.
const LINEAR_SEARCH_MAX: usize = 32;

/// The places of batches that do not count, because the request names their partition again later.
fn superseded_batches(topics: &[TopicProduceData<'_>]) -> SortedSet<ResponseIndex> {
    let positions = || {
        topics
            .iter()
            .enumerate()
            .flat_map(|(t, topic)| topic.partition_data.iter().enumerate().map(move |(p, data)| ((t, p), data.index)))
    };
    let name = |t: usize| (topics[t].topic_id, &topics[t].name);
    if positions().take(LINEAR_SEARCH_MAX + 1).count() <= LINEAR_SEARCH_MAX {
        let again = |((t, p), index): (ResponseIndex, i32)| {
            let mut later = positions().skip_while(|(position, _)| *position <= (t, p));
            later.any(|((other, _), same)| same == index && name(other) == name(t)).then_some((t, p))
        };
        return positions().filter_map(again).collect();
    }
    let mut first_index_by_topic = IndexMap::<_, usize, foldhash::fast::FixedState>::default();
    let first_topic_index =
        (0..topics.len()).map(|t| *first_index_by_topic.entry(name(t)).or_insert(t)).collect::<Vec<_>>();
    let mut last = IndexMap::<_, ResponseIndex, foldhash::fast::FixedState>::default();
    positions().filter_map(|((t, p), index)| last.insert((first_topic_index[t], index), (t, p))).collect()
}

struct AppendInfo {
    base_offset: Offset,
    log_append_time: protocol::types::Timestamp,
    log_start: Offset,
    commit_status: CommitStatus,
    /// How long the producer should rest, because a disk is getting full.
    throttle_ms: u64,
}

/// What became of a valid batch.
enum BatchOutcome {
    Appended(AppendInfo),
    /// It begins a transaction, and waits for the coordinator.
    AwaitsTransaction(Box<UnverifiedBatch>),
    /// It has a schema id that is not known yet.
    AwaitsSchemas(Box<BatchAwaitingSchemas>),
}

enum ProduceError {
    /// An error without details.
    Code(ErrorCode),
    /// The batch is invalid.
    Invalid { error: ValidateError, log_start: Offset },
    /// The log did not take it.
    Append { error: AppendError, log_start: Offset },
    /// It is not confirmed that the batch's transaction is open, or that its schema ids are the topic's.
    Unverified { code: ErrorCode, reason: Cow<'static, str> },
}

impl ProduceError {
    /// Whether the producer will send a batch again that has not reached the log or failed there.
    fn is_retriable(&self) -> bool {
        match self {
            Self::Code(code) => code.is_retriable(),
            Self::Append { error, .. } => error.code().is_retriable(),
            Self::Invalid { .. } | Self::Unverified { .. } => false,
        }
    }

    fn write_to(self, response: &mut PartitionProduceResponse<'static>, budget: &ResponseBudget) {
        response.base_offset = Offset::NONE;
        match self {
            Self::Code(code) => response.error_code = code,
            Self::Invalid { error, log_start } => {
                response.error_code = error.error_code();
                if error.is_before_append() && response.error_code == ErrorCode::INVALID_RECORD {
                    return;
                }
                response.log_start_offset = if error.is_before_append() { Offset::NONE } else { log_start };
                response.error_message = Some(error.to_string().into());
                let rejected = |record: &protocol::records::validate::RejectedRecord| BatchIndexAndErrorMessage {
                    batch_index: record.index,
                    batch_index_error_message: Some(record.reason.to_string().into()),
                };
                let rejected = error.rejected().iter().map(rejected);
                let size = |error: &BatchIndexAndErrorMessage<'_>| {
                    size_of_val(error) + error.batch_index_error_message.as_ref().map_or(0, Str::len)
                };
                response.record_errors = rejected.take_while(|error| budget.try_reserve(size(error))).collect();
            }
            Self::Append { error, log_start } => {
                response.error_code = error.code();
                response.log_start_offset = log_start;
                response.error_message = Some(error.to_string().into());
            }
            Self::Unverified { code, reason } => {
                response.error_code = code;
                response.error_message = Some(reason.into_owned().into());
            }
        }
    }
}

/// A response that is being built.
#[derive(Default)]
struct ResponseBuilder {
    response: ProduceResponse<'static>,
    /// The partitions that wait for a commit, each with its pending result.
    pending_commits: Vec<(ResponseIndex, PendingResult<Result<(), ErrorCode>>)>,
    acks: i16,
    /// How long the producer should rest, because a disk is getting full.
    throttle_ms: u64,
    has_errors: bool,
}

impl ResponseBuilder {
    /// Takes the response, once it is complete.
    fn finish(&mut self, now: Now) -> Response {
        let mut message = std::mem::take(&mut self.response);
        message.throttle_time_ms = i32::try_from(self.throttle_ms).unwrap_or(i32::MAX);
        let until = if self.throttle_ms > 0 { now.mono.plus_ms(self.throttle_ms) } else { Monotonic::default() };
        Throttled { message, muted_until: until }
    }

    /// Adds a result for the next partition of the last topic, and returns its place.
    fn add_partition(&mut self, index: i32) -> ResponseIndex {
        let topic = self.response.responses.len() - 1;
        let responses = &mut self.response.responses[topic].partition_responses;
        responses.push(PartitionProduceResponse { index, ..PartitionProduceResponse::default() });
        (topic, responses.len() - 1)
    }

    /// Fills in the result of a partition's batch.
    fn set_result(
        &mut self,
        position: ResponseIndex,
        appended: Result<AppendInfo, ProduceError>,
        budget: &ResponseBudget,
    ) {
        let response = &mut self.response.responses[position.0].partition_responses[position.1];
        match appended {
            Ok(appended) => {
                self.throttle_ms = self.throttle_ms.max(appended.throttle_ms);
                response.base_offset = appended.base_offset;
                response.log_append_time_ms = appended.log_append_time;
                response.log_start_offset = appended.log_start;
                if let CommitStatus::Pending(pending) = appended.commit_status {
                    self.pending_commits.push((position, pending));
                }
            }
            Err(rejection) => {
                self.has_errors = true;
                rejection.write_to(response, budget);
            }
        }
    }
}

/// A partition that this broker leads, and that currently accepts the request's batch.
struct Writable {
    partition: Arc<Partition>,
    log_start: Offset,
}

fn find_writable(
    node: &Node,
    params: &ProduceParams<'_>,
    (topic, index): (&TopicKey, i32),
    records: &[u8],
    now: Now,
) -> Result<Writable, ProduceError> {
    if !matches!(params.acks, -1..=1) {
        return Err(ProduceError::Code(ErrorCode::INVALID_REQUIRED_ACKS));
    }
    if params.fail_on_stalled_disk
        && node.replicas.topics.find_without_opening(topic, index).is_ok_and(|partition| partition.is_in_stalled_dir())
    {
        return Err(ProduceError::Code(ErrorCode::KAFKA_STORAGE_ERROR));
    }
    let partition =
        super::find_partition(&node.replicas, params.permissions, topic, index).map_err(ProduceError::Code)?;
    if is_internal(partition.topic()) && !params.allows_internal_topics {
        return Err(ProduceError::Code(ErrorCode::INVALID_TOPIC_EXCEPTION));
    }
    let log_start = partition.check_produce(params.acks, records, now.wall).map_err(|error| match error {
        AppendError::ReadOnly(_) => ProduceError::Append { error, log_start: partition.log_start() },
        error => ProduceError::Code(error.code()),
    })?;
    Ok(Writable { partition, log_start })
}

fn validate_and_append(
    node: &Node,
    params: &ProduceParams<'_>,
    Writable { partition, log_start }: Writable,
    records: &[u8],
    now: Now,
) -> Result<BatchOutcome, ProduceError> {
    let topic_config = partition.config();
    let validated = validate_produce(records, &topic_config.rules, now.wall)
        .map_err(|error| ProduceError::Invalid { error, log_start })?;
    let attributes = validated.header.attributes;
    if params.version < 7 && attributes.compression() == Some(CompressionType::Zstd) {
        return Err(ProduceError::Code(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE));
    }
    let unknown_schemas = UnknownSchemaIds::find(node, &partition, &topic_config, &validated, now)?;
    let guard = match attributes.is_transactional() {
        true => match UnverifiedBatch::verification_need(node, params, &partition, &validated, now)? {
            VerificationNeed::NotRequired(guard) => guard,
            VerificationNeed::Required(mut pending) => {
                pending.unknown_schemas = unknown_schemas;
                return Ok(BatchOutcome::AwaitsTransaction(pending));
            }
        },
        false => None,
    };
    if let Some(unknown_schemas) = unknown_schemas {
        let memory = node.coordinators.verifier.reserve_memory(validated.bytes.len());
        let memory = memory.ok_or_else(|| {
            schema_ids::schemas_unavailable(&partition, &validated, "too many batches are waiting for validation", now)
        })?;
        let batch = ValidatedBatch { bytes: validated.bytes.into_owned().into(), ..validated };
        return Ok(BatchOutcome::AwaitsSchemas(Box::new(BatchAwaitingSchemas {
            partition,
            batch,
            guard,
            unknown_schemas,
            _memory: memory,
        })));
    }
    append(&node.replicas, &node.metrics, &partition, &validated, params.acks, guard.as_ref(), now)
        .map(BatchOutcome::Appended)
}

fn append(
    replicas: &ReplicaManager,
    metrics: &Metrics,
    partition: &Arc<Partition>,
    batch: &ValidatedBatch<'_>,
    acks: i16,
    guard: Option<&VerificationGuard>,
    now: Now,
) -> Result<AppendInfo, ProduceError> {
    let topic = replicas.topics.by_id(partition.topic_id());
    let topic = topic.as_ref().map(|topic| &*topic.traffic);
    metrics.count(topic, |traffic| traffic.produce_requests.add(1));
    let appended = partition.append_as_leader(batch, acks, guard, now).map_err(|error| {
        metrics.count(topic, |traffic| traffic.produce_failures.add(1));
        ProduceError::Append { error, log_start: partition.log_start() }
    })?;
    replicas.apply_effects(partition, appended.effects);
    metrics.count(topic, |traffic| {
        traffic.bytes_in.add(batch.bytes.len() as u64);
        traffic.messages_in.add(batch.header.record_count.max(0) as u64);
    });
    Ok(AppendInfo {
        base_offset: appended.base_offset,
        log_append_time: appended.log_append_time,
        log_start: appended.log_start,
        commit_status: appended.commit_status,
        throttle_ms: partition.throttle_ms(),
    })
}

/// Names the leaders of the partitions that this node does not lead.
fn add_current_leaders(
    response: &mut ProduceResponse<'static>,
    version: i16,
    replicas: &ReplicaManager,
    listener: &str,
) {
    if version < 10 {
        return;
    }
    let mut leaders = None::<CurrentLeaders<'_>>;
    for topic in &mut response.responses {
        let is_not_leader =
            |partition: &&mut PartitionProduceResponse<'_>| partition.error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER;
        for partition in topic.partition_responses.iter_mut().filter(is_not_leader) {
            let leaders = leaders.get_or_insert_with(|| CurrentLeaders::new(replicas.metadata_cache.image(), listener));
            let key =
                if version >= 13 { TopicKey::Id(topic.topic_id) } else { TopicKey::Name(topic.name.to_text().into()) };
            let (leader_id, leader_epoch) = leaders.leader_of(&key, partition.index);
            partition.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        }
    }
    let Some(leaders) = leaders else { return };
    response.node_endpoints = leaders.addresses(|node_id, listener, rack| NodeEndpoint {
        node_id,
        host: listener.host.clone().into(),
        port: listener.port.into(),
        rack: rack.map(Into::into),
    });
}

/// A partition's place in the response: the index of its topic, and its own index there.
type ResponseIndex = (usize, usize);

/// A Produce request that cannot complete yet.
struct DelayedProduce {
    builder: ResponseBuilder,
    /// Batches that are not written yet, because they wait for a read of `_schemas`, and how that has ended.
    schema_refresh: Option<Box<SchemaRefresh>>,
    schema_refresh_result: Result<(), String>,
    /// Those that wait for a coordinator.
    verification: Option<TransactionVerification>,
    /// How long a commit may take; `None` if no other replica has to confirm it.
    timeout_ms: Option<u64>,
    deadline: Option<Monotonic>,
    version: i16,
    replicas: Arc<ReplicaManager>,
    metrics: Arc<Metrics>,
    /// The listener that the request came to.
    listener: Arc<str>,
}

impl DelayedOperation for DelayedProduce {
    type Output = Response;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Response, BrokenPromise>> {
        let (replicas, metrics) = (&self.replicas, &self.metrics);
        if let Some(schema_refresh) = &mut self.schema_refresh {
            let write = |it: &BatchAwaitingSchemas, acks| {
                append(replicas, metrics, &it.partition, &it.batch, acks, it.guard.as_ref(), now)
            };
            self.schema_refresh_result = std::task::ready!(schema_refresh.poll(&mut self.builder, write, now, waker));
            self.schema_refresh = None;
            self.deadline = self.timeout_ms.map(|timeout_ms| now.mono.plus_ms(timeout_ms));
            if self.expects_no_response() {
                return Poll::Ready(if self.builder.has_errors {
                    Err(BrokenPromise)
                } else {
                    Ok(self.builder.finish(now))
                });
            }
        }
        if let Some(verification) = &mut self.verification {
            let write = |pending: &UnverifiedBatch, acks| pending.append(replicas, metrics, acks, now);
            if verification
                .poll(&mut self.builder, self.version, &self.schema_refresh_result, write, now, waker)
                .is_pending()
            {
                return Poll::Pending;
            }
            self.verification = None;
            self.deadline = self.timeout_ms.map(|timeout_ms| now.mono.plus_ms(timeout_ms));
        }
        let is_expired = self.deadline.is_some_and(|deadline| now.mono >= deadline);
        let ResponseBuilder { response, pending_commits, .. } = &mut self.builder;
        pending_commits.retain_mut(|((topic, partition), commit)| {
            let error = match commit.poll(waker) {
                Poll::Pending if is_expired => ErrorCode::REQUEST_TIMED_OUT,
                Poll::Pending => return true,
                Poll::Ready(Ok(Ok(()))) => return false,
                Poll::Ready(Ok(Err(code))) => code,
                Poll::Ready(Err(BrokenPromise)) => ErrorCode::KAFKA_STORAGE_ERROR,
            };
            response.responses[*topic].partition_responses[*partition].error_code = error;
            false
        });
        if pending_commits.is_empty() {
            add_current_leaders(response, self.version, &self.replicas, &self.listener);
            Poll::Ready(Ok(self.builder.finish(now)))
        } else {
            Poll::Pending
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        match (&self.schema_refresh, &self.verification) {
            (Some(schema_refresh), _) => Some(schema_refresh.deadline),
            (None, Some(verification)) => Some(verification.deadline),
            (None, None) => self.deadline,
        }
    }

    fn allows_pipelining(&self) -> bool {
        self.schema_refresh.is_none() && self.verification.is_none()
    }

    fn expects_no_response(&self) -> bool {
        self.builder.acks == 0
    }
}
