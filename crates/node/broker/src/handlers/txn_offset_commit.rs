//! TxnOffsetCommit (key 28), versions 0–6: stores a group's offsets as part of a transaction.
//!
//! The offsets are records of the producer in the group's partition of `__consumer_offsets`. So the transaction has to
//! include that partition before the first of them is written. From v5 on, the transaction's coordinator adds it when
//! this broker asks; before that, clients send AddOffsetsToTxn. The checks of the offsets themselves are in
//! [`coordinator::group`].
//!
//! While the transaction's coordinator cannot be asked, the response is COORDINATOR_LOAD_IN_PROGRESS, so that clients
//! retry without looking for another coordinator. v0–1 lack that error, and get COORDINATOR_NOT_AVAILABLE.
//!
//! Source: Kafka `GroupCoordinatorService.commitTransactionalOffsets`, `KafkaApis.handleTxnOffsetCommitRequest`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use coordinator::group::{Body, Response, TXN_TOPIC_IDS_SINCE, refuse_txn_offset_commit};
use coordinator_runtime::{
    GroupClient, GroupCoordinatorService, MemoryReservation, TransactionVerifier, VERIFICATION_TIMEOUT_MS,
    VerificationRequest, VerificationResults,
};
use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::{
    ErrorCode,
    messages::txn_offset_commit::{
        TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
    },
    types::{Monotonic, Now, Str},
};
use replication::fetch_session::TopicKey;
use server_common::{BrokenPromise, DelayedOperation, PendingResult, Reply, RequestContext, ResponseBudget};
use storage::VerificationGuard;

use crate::node::Node;

/// From this version on, the transaction's coordinator adds the partition when it is asked.
const ADDS_SINCE: i16 = 5;
/// From this version on, clients know TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 4;
/// From this version on, clients know COORDINATOR_LOAD_IN_PROGRESS.
const LOADING_SINCE: i16 = 2;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: TxnOffsetCommitRequest<'_>,
    now: Now,
) -> Reply<TxnOffsetCommitResponse<'static>> {
    let version = cx.version();
    let partition = node.coordinators.groups.runtime.partition_of(&request.group_id).unwrap_or(-1);
    let committing = match begin(node, version, &request, partition, now) {
        Err(code) => return refuse_txn_offset_commit(&request, told(code, version)).into(),
        Ok(Begun::Verified(guard)) => {
            let pending = node.coordinators.groups.submit_transactional(
                partition,
                cx.into(),
                Body::TxnOffsetCommit(request),
                guard.as_ref(),
                now,
            );
            Committing::Asked(pending)
        }
        Ok(Begun::Asked(verifying)) => Committing::Verifying(Box::new(Parking {
            verifying,
            groups: Arc::clone(&node.coordinators.groups),
            partition,
            client_id: cx.client_id.clone().map(Str::into_owned),
            host: cx.peer.host().into(),
            request: owned(request),
        })),
    };
    Reply::later(Waiting { version, committing })
}

/// What this broker knows of the transaction in the group's partition.
enum Begun {
    /// It is open there, or no coordinator has to be asked. If there is a guard, write the first record with it.
    Verified(Option<VerificationGuard>),
    /// This broker has asked the transaction's coordinator.
    Asked(Verifying),
}

struct Verifying {
    pending: PendingResult<VerificationResults>,
    guard: VerificationGuard,
    deadline: Monotonic,
    _memory: MemoryReservation,
}

fn begin(
    node: &Node,
    version: i16,
    request: &TxnOffsetCommitRequest<'_>,
    index: i32,
    now: Now,
) -> Result<Begun, ErrorCode> {
    let image = node.image();
    let is_known = |topic: &TxnOffsetCommitRequestTopic<'_>| {
        let known = match version {
            TXN_TOPIC_IDS_SINCE.. => image.topics.by_id(topic.topic_id),
            _ => image.topics.by_name(&topic.name.to_text()),
        };
        known.is_some_and(|known| topic.partitions.iter().any(|p| known.partitions.contains_key(&p.partition_index)))
    };
    if request.group_id.is_empty() || !request.topics.iter().any(is_known) {
        // Nothing will be written. The group's coordinator reports the reason.
        return Ok(Begun::Verified(None));
    }
    let found = node.replicas.topics.find(&TopicKey::Name(CONSUMER_OFFSETS.into()), index);
    let partition = found.map_err(|_| ErrorCode::NOT_COORDINATOR)?;
    let (producer, adds) = ((request.producer_id, request.producer_epoch), version >= ADDS_SINCE);
    let begun = partition.begin_transaction(producer, 0, adds, now).map_err(|error| match error.code() {
        ErrorCode::NOT_LEADER_OR_FOLLOWER => ErrorCode::NOT_COORDINATOR,
        code => code,
    })?;
    let Some(guard) = begun else { return Ok(Begun::Verified(None)) };
    if !TransactionVerifier::is_needed(&node.metadata_cache, adds) {
        return Ok(Begun::Verified(Some(guard)));
    }
    let offsets = request.topics.iter().flat_map(|topic| &topic.partitions);
    let bytes =
        offsets.map(|offset| size_of_val(offset) + offset.committed_metadata.as_ref().map_or(0, Str::len)).sum();
    let memory = node.coordinators.verifier.reserve_memory(bytes).ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
    let question = VerificationRequest {
        transactional_id: request.transactional_id.clone().into_owned(),
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        partitions: vec![(CONSUMER_OFFSETS.into(), index)],
        adds_partitions: adds,
    };
    let pending = node.coordinators.verifier.verify(&node.metadata_cache, question, now.mono);
    Ok(Begun::Asked(Verifying {
        pending,
        guard,
        deadline: now.mono.plus_ms(2 * VERIFICATION_TIMEOUT_MS),
        _memory: memory,
    }))
}

/// The error for a client that may not commit, because a coordinator returned `code`.
fn told(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::NETWORK_EXCEPTION if version >= LOADING_SINCE => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::NETWORK_EXCEPTION => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS if version < LOADING_SINCE => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_SINCE => ErrorCode::INVALID_TXN_STATE,
        code => code,
    }
}

fn owned(request: TxnOffsetCommitRequest<'_>) -> TxnOffsetCommitRequest<'static> {
    let topics = request.topics.into_iter().map(|topic| TxnOffsetCommitRequestTopic {
        name: topic.name.into_owned(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| TxnOffsetCommitRequestPartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                committed_metadata: partition.committed_metadata.map(Str::into_owned),
            })
            .collect(),
    });
    TxnOffsetCommitRequest {
        transactional_id: request.transactional_id.into_owned(),
        group_id: request.group_id.into_owned(),
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        generation_id: request.generation_id,
        member_id: request.member_id.into_owned(),
        group_instance_id: request.group_instance_id.map(Str::into_owned),
        topics: topics.collect(),
    }
}

/// A commit that waits for the transaction's coordinator, with all that the group's coordinator will need.
struct Parking {
    verifying: Verifying,
    groups: Arc<GroupCoordinatorService>,
    partition: i32,
    client_id: Option<Str<'static>>,
    host: Box<str>,
    request: TxnOffsetCommitRequest<'static>,
}

impl Parking {
    /// Asks the group's coordinator, or returns the error that prevents it. `None` if the transaction's coordinator has
    /// not responded yet.
    fn go_on(&mut self, version: i16, now: Now, waker: &Waker) -> Option<Result<PendingResult<Response>, ErrorCode>> {
        let verdict = match self.verifying.pending.poll(waker) {
            Poll::Pending if now.mono < self.verifying.deadline => return None,
            Poll::Ready(Ok(verdicts)) => verdicts[0],
            Poll::Pending | Poll::Ready(Err(BrokenPromise)) => ErrorCode::NETWORK_EXCEPTION,
        };
        if verdict != ErrorCode::NONE {
            return Some(Err(verdict));
        }
        let (id, room) = (self.client_id.as_ref(), &ResponseBudget::new(ResponseBudget::BYTES));
        // The permissions to commit were checked before, and nothing else is asked for.
        let client = GroupClient { version, id, host: &self.host, room, permissions: None };
        let body = Body::TxnOffsetCommit(self.request.clone());
        let guard = Some(&self.verifying.guard);
        Some(Ok(self.groups.submit_transactional(self.partition, client, body, guard, now)))
    }
}

enum Committing {
    Verifying(Box<Parking>),
    /// This broker has asked the group's coordinator.
    Asked(PendingResult<Response>),
}

struct Waiting {
    version: i16,
    committing: Committing,
}

impl DelayedOperation for Waiting {
    type Output = TxnOffsetCommitResponse<'static>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        if let Committing::Verifying(parking) = &mut self.committing {
            match parking.go_on(self.version, now, waker) {
                None => return Poll::Pending,
                Some(Ok(pending)) => self.committing = Committing::Asked(pending),
                Some(Err(code)) => {
                    let refusal = refuse_txn_offset_commit(&parking.request, told(code, self.version));
                    return Poll::Ready(Ok(refusal));
                }
            }
        }
        let Committing::Asked(pending) = &mut self.committing else { return Poll::Pending };
        pending.poll(waker).map(|result| {
            let Response::TxnOffsetCommit(mut response) = result? else { return Err(BrokenPromise) };
            for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.error_code = told(partition.error_code, self.version);
            }
            Ok(response)
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        match &self.committing {
            Committing::Verifying(parking) => Some(parking.verifying.deadline),
            Committing::Asked(_) => None,
        }
    }
}
