//! AddPartitionsToTxn (key 24), versions 0–5: adds partitions to transactions.
//!
//! - v0–3 come from clients, which add the partitions of one transaction before they write to them.
//! - v4–5 come from partition leaders, for several transactions at once. They add partitions, or only check whether
//!   these were added (KIP-890).
//!
//! If one of a transaction's partitions does not exist, none is added: it gets UNKNOWN_TOPIC_OR_PARTITION, and the
//! others OPERATION_NOT_ATTEMPTED. A producer that was replaced gets INVALID_PRODUCER_EPOCH in v0–1, and
//! PRODUCER_FENCED later.

use std::sync::Arc;

use coordinator::transaction::{Add, Partitions, Producer, Request, Response};
use coordinator_runtime::Gather;
use metadata::Image;
use protocol::{
    ErrorCode,
    messages::add_partitions_to_txn::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
        AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
        AddPartitionsToTxnTransaction,
    },
    sorted::SortedSet,
    types::{Now, ProducerEpoch, Str},
};
use server_common::{PendingResult, Reply, RequestContext, promise};

use crate::node::Node;

/// One transaction of the request, kept to make its part of the response.
struct Asked {
    transactional_id: Str<'static>,
    topics: Vec<AddPartitionsToTxnTopic<'static>>,
    /// Partitions that do not exist, each with the index of its topic in the request.
    unknown: SortedSet<(usize, i32)>,
}

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AddPartitionsToTxnRequest<'_>,
    now: Now,
) -> Reply<AddPartitionsToTxnResponse<'static>> {
    let version = cx.version();
    let transactions = if version >= 4 {
        request.transactions
    } else {
        vec![AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: ProducerEpoch(request.v3_and_below_producer_epoch),
            verify_only: false,
            topics: request.v3_and_below_topics,
        }]
    };
    let image = node.image();
    let client_version = if version >= 4 { 2 } else { 0 };
    let asked = transactions.into_iter().map(|transaction| ask(node, &image, transaction, client_version, now));
    let (pending, asked) = asked.unzip::<_, _, Vec<_>, Vec<_>>();
    Gather::reply(pending, move |responses| {
        let results = asked.into_iter().zip(responses).map(|(asked, response)| result(asked, &response, version));
        if version >= 4 {
            return AddPartitionsToTxnResponse { results_by_transaction: results.collect(), ..Default::default() };
        }
        let results_by_topic_v3_and_below = results.flat_map(|result| result.topic_results).collect();
        AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() }
    })
}

fn ask(
    node: &Node,
    image: &Image,
    transaction: AddPartitionsToTxnTransaction<'_>,
    client_version: i16,
    now: Now,
) -> (PendingResult<Response>, Asked) {
    let (mut partitions, mut unknown) = (Partitions::new(), SortedSet::new());
    for (at, asked) in transaction.topics.iter().enumerate() {
        let name = asked.name.to_text();
        let topic = image.topics.by_name(&name);
        for &index in &asked.partitions {
            match topic.filter(|topic| topic.partitions.contains_key(&index)) {
                Some(topic) => _ = partitions.entry(Arc::clone(&topic.name)).or_default().insert(index),
                None => _ = unknown.insert((at, index)),
            }
        }
    }
    let pending = if unknown.is_empty() {
        let producer = Producer { id: transaction.producer_id, epoch: transaction.producer_epoch };
        let transactional_id = transaction.transactional_id.to_text().into_owned();
        let add = Add { transactional_id, producer, partitions, client_version };
        node.coordinators
            .transactions
            .submit(if transaction.verify_only { Request::Verify(add) } else { Request::Add(add) }, now)
    } else {
        let (kept, pending) = promise();
        kept.complete(Response::Done(Err(ErrorCode::OPERATION_NOT_ATTEMPTED)));
        pending
    };
    let topics = transaction
        .topics
        .into_iter()
        .map(|topic| AddPartitionsToTxnTopic { name: topic.name.into_owned(), partitions: topic.partitions });
    let transactional_id = transaction.transactional_id.into_owned();
    (pending, Asked { transactional_id, topics: topics.collect(), unknown })
}

fn result(asked: Asked, response: &Response, version: i16) -> AddPartitionsToTxnResult<'static> {
    let code = |at: usize, verified: Option<&SortedSet<i32>>, partition: i32| {
        if asked.unknown.contains(&(at, partition)) {
            return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        }
        match response {
            Response::Done(Ok(())) => ErrorCode::NONE,
            Response::Verified(Ok(_)) => {
                let is_in = verified.is_some_and(|partitions| partitions.contains(&partition));
                if is_in { ErrorCode::NONE } else { ErrorCode::TRANSACTION_ABORTABLE }
            }
            Response::Done(Err(code)) | Response::Verified(Err(code)) => super::for_producers(*code, version >= 2),
            other => unreachable!("an AddPartitionsToTxn was answered with {other:?}"),
        }
    };
    let topics = asked.topics.iter().enumerate().map(|(at, topic)| {
        let verified = match response {
            Response::Verified(Ok(found)) => found.get(&*topic.name.to_text()),
            _ => None,
        };
        let partitions = topic.partitions.iter().map(|&partition_index| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: code(at, verified, partition_index),
        });
        AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition: partitions.collect() }
    });
    let topic_results = topics.collect();
    AddPartitionsToTxnResult { transactional_id: asked.transactional_id, topic_results }
}
