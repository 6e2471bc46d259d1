//! WriteTxnMarkers (key 27), versions 1–2: a transaction coordinator ends transactions in partitions that this broker
//! leads.
//!
//! - Each partition has its result once its marker is committed and on disk. In `__consumer_offsets`, the marker also
//!   has to count for the offsets that the transaction committed.
//! - The coordinator retries failed markers. A repeated marker does no harm, and a late one is INVALID_PRODUCER_EPOCH:
//!   [`storage::producer_state`] has the rules.
//! - Transaction coordinators do not expect errors of other coordinators. If the group coordinator is not ready, the
//!   error is NOT_LEADER_OR_FOLLOWER.
//! - A mirror topic takes no markers for its source's transactions. A coordinator gets a success, because it has
//!   nothing left to end there, and an operator gets POLICY_VIOLATION.
//! - v2 has the `transaction.version` that the transaction was made in (KIP-1228).

use std::task::{Poll, Waker};

use indexmap::IndexMap;
use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::{
    ErrorCode,
    messages::write_txn_markers::{
        WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
        WriteTxnMarkersRequest, WriteTxnMarkersResponse,
    },
    types::{LeaderEpoch, Monotonic, Now, ProducerId, Str},
};
use replica_manager::{MarkerResult, TransactionEnd};
use replication::fetch_session::TopicKey;
use server_common::{
    BrokenPromise, DelayedOperation, LockTimeout, Permissions, Reply, RequestContext,
    logging::{Change, PendingChanges, ids},
};

use crate::node::Node;

/// How long a marker may take to be committed. Kafka's `request.timeout.ms`.
const TIMEOUT_MS: u64 = 30_000;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: WriteTxnMarkersRequest<'_>,
    now: Now,
) -> Reply<WriteTxnMarkersResponse<'static>> {
    // Coordinators look up results by producer, so each producer gets only one entry.
    let mut producers = IndexMap::<ProducerId, usize>::new();
    let mut response = WriteTxnMarkersResponse { markers: Vec::new() };
    let mut waits = Vec::new();
    let (is_operator, mut changes) = (!is_coordinator(cx), Vec::new());
    for marker in &request.markers {
        let at = *producers.entry(marker.producer_id).or_insert_with(|| {
            let result = WritableTxnMarkerResult { producer_id: marker.producer_id, ..Default::default() };
            response.markers.push(result);
            response.markers.len() - 1
        });
        let end = end_of(marker);
        for topic in &marker.topics {
            let topics = &mut response.markers[at].topics;
            let key = TopicKey::Name(topic.name.to_text().into());
            let partitions = topic.partition_indexes.iter().enumerate().map(|(p, &partition_index)| {
                let error_code = match write(node, &key, partition_index, &end, is_operator, now) {
                    Ok(pending) => {
                        waits.push(((at, topics.len(), p), pending));
                        ErrorCode::NONE
                    }
                    Err(code) => code,
                };
                WritableTxnMarkerPartitionResult { partition_index, error_code }
            });
            let partitions = partitions.collect::<Vec<_>>();
            if is_operator {
                changes.extend(change(marker, &topic.name, &partitions));
            }
            topics.push(WritableTxnMarkerTopicResult { name: topic.name.clone().into_owned(), partitions });
        }
    }
    if waits.is_empty() {
        return response.into();
    }
    let under_way = is_operator.then(|| cx.audit_context().begin(changes));
    Reply::later(Waiting { response, waits, under_way, deadline: now.mono.plus_ms(TIMEOUT_MS) })
}

/// Whether a transaction coordinator sends the markers, as it does for every transaction. Milena's have no client id,
/// and Apache Kafka's always the same one.
fn is_coordinator(cx: &RequestContext<'_>) -> bool {
    let has_its_id = cx.client_id.as_ref().is_none_or(|id| id.as_bytes().ends_with(b"-txn-marker-sender"));
    cx.is_loopback || has_its_id && cx.permissions.as_ref().is_none_or(Permissions::is_node)
}

/// What an operator's marker has changed in a topic; `None` if all partitions have refused it.
fn change(
    marker: &WritableTxnMarker<'_>,
    topic: &Str<'_>,
    results: &[WritableTxnMarkerPartitionResult],
) -> Option<Change> {
    let written = results.iter().filter(|result| result.error_code.is_none()).map(|result| result.partition_index);
    let written = written.collect::<Vec<_>>();
    let what = if marker.transaction_result { "committed a transaction" } else { "aborted a transaction" };
    let plural = if written.len() == 1 { "" } else { "s" };
    let open = format!(
        "producer {}, epoch {}, partition{plural} {}",
        marker.producer_id,
        marker.producer_epoch,
        ids(&written)
    );
    (!written.is_empty()).then(|| Change::of(what, "topic", topic).old_value(open))
}

fn end_of(marker: &WritableTxnMarker<'_>) -> TransactionEnd {
    TransactionEnd {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        is_committed: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        version: marker.transaction_version,
    }
}

fn write(
    node: &Node,
    topic: &TopicKey,
    index: i32,
    end: &TransactionEnd,
    is_operator: bool,
    now: Now,
) -> Result<MarkerResult, ErrorCode> {
    let partition = node.replicas.topics.find_within(topic, index, LockTimeout::Long)?;
    if partition.topic() == CONSUMER_OFFSETS {
        return node.coordinators.groups.runtime.mark(index, end, now).map_err(|code| match code {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            code => code,
        });
    }
    let written = partition.end_transaction(end, LeaderEpoch::NONE, now);
    let (offsets, pending, effects) = written.map_err(|error| {
        // The coordinator retries twenty times a second, so this is not worth a warning.
        tracing::debug!(?partition, producer = %end.producer_id, %error, "a transaction marker was rejected");
        error.code()
    })?;
    node.apply_effects(&partition, effects);
    if is_operator && offsets.is_empty() { Err(ErrorCode::POLICY_VIOLATION) } else { Ok(pending) }
}

/// Markers that are in their logs, but not committed yet.
struct Waiting {
    response: WriteTxnMarkersResponse<'static>,
    /// The partitions that wait, by their place in the response: the indexes of producer, topic and partition.
    waits: Vec<((usize, usize, usize), MarkerResult)>,
    /// For the log, if an operator has asked for the markers.
    under_way: Option<PendingChanges>,
    deadline: Monotonic,
}

impl DelayedOperation for Waiting {
    type Output = WriteTxnMarkersResponse<'static>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        let Self { response, waits, under_way, deadline } = self;
        waits.retain_mut(|((producer, topic, partition), pending)| {
            let error = match pending.poll(waker) {
                Poll::Pending if now.mono >= *deadline => ErrorCode::REQUEST_TIMED_OUT,
                Poll::Pending => return true,
                Poll::Ready(Ok(Ok(()))) => return false,
                Poll::Ready(Ok(Err(code))) => code,
                Poll::Ready(Err(BrokenPromise)) => ErrorCode::KAFKA_STORAGE_ERROR,
            };
            response.markers[*producer].topics[*topic].partitions[*partition].error_code = error;
            // The marker is in the log, and may be committed later.
            *under_way = None;
            false
        });
        if !waits.is_empty() {
            return Poll::Pending;
        }
        if let Some(under_way) = under_way.take() {
            under_way.done();
        }
        Poll::Ready(Ok(std::mem::take(response)))
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.deadline)
    }
}
