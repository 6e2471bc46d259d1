//! DescribeProducers (key 61), version 0: the producers that a partition remembers (KIP-664).

use metadata::topic_name;
use protocol::{
    ErrorCode,
    messages::describe_producers::{
        DescribeProducersRequest, DescribeProducersResponse, OpenTransaction, PartitionResponse, ProducerState,
        TopicResponse, UncommittedTransaction,
    },
    types::{Now, Offset, OffsetRange},
};
use replica_manager::Partition;
use replication::fetch_session::TopicKey;
use server_common::{Reply, RequestContext, ResponseBudget};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeProducersRequest<'_>,
    now: Now,
) -> Reply<DescribeProducersResponse<'static>> {
    let discarded = (request.discard_start >= Offset::ZERO).then_some(request.discard_start..request.discard_end);
    let topics = request.topics.iter().map(|topic| {
        let name = topic.name.to_text();
        let key = topic_name::check(&name).map(|()| TopicKey::Name(name.into()));
        let key = key.map_err(|_| ErrorCode::INVALID_TOPIC_EXCEPTION);
        let describe = |index| {
            let key = key.as_ref().map_err(|code| (*code, code.message()))?;
            let partition = super::find_partition(&node.replicas, cx.permissions.as_ref(), key, index);
            let response = partition.and_then(|partition| match &discarded {
                Some(offsets) => transactions(&partition, offsets),
                None => Ok(producers(&partition, now)),
            });
            let response = response.map_err(|code| (code, code.message()))?;
            let size = size_of_val(&*response.active_producers)
                + size_of_val(&*response.open_transactions)
                + size_of_val(&*response.uncommitted_transactions);
            let is_reserved = cx.budget.try_reserve(size);
            if is_reserved {
                Ok(response)
            } else {
                Err((ErrorCode::INVALID_REQUEST, ResponseBudget::EXHAUSTED_MESSAGE))
            }
        };
        let partitions = topic.partition_indexes.iter().map(|&index| match describe(index) {
            Ok(response) => PartitionResponse { partition_index: index, ..response },
            Err((error_code, message)) => PartitionResponse {
                partition_index: index,
                error_code,
                error_message: Some(message.into()),
                ..PartitionResponse::default()
            },
        });
        TopicResponse { name: topic.name.clone().into_owned(), partitions: partitions.collect() }
    });
    DescribeProducersResponse { throttle_time_ms: 0, topics: topics.collect() }.into()
}

fn producers(partition: &Partition, now: Now) -> PartitionResponse<'static> {
    let states = partition.producers(now).into_iter().map(|(producer_id, producer)| ProducerState {
        producer_id,
        producer_epoch: producer.epoch.0.into(),
        last_sequence: producer.batches().last().map_or(-1, |batch| batch.last_sequence),
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction_start.unwrap_or(Offset::NONE),
    });
    PartitionResponse { active_producers: states.collect(), ..PartitionResponse::default() }
}

fn transactions(partition: &Partition, offsets: &OffsetRange) -> Result<PartitionResponse<'static>, ErrorCode> {
    if offsets.end < offsets.start {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let report = partition.transaction_report(offsets).map_err(|error| error.code())?;
    let open = report.open.iter().map(|open| OpenTransaction {
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch,
        last_batch_offset: open.last_batch,
        is_indexed: open.is_indexed,
    });
    let uncommitted = report.uncommitted.iter().flatten().map(|it| UncommittedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
        abort_offset: it.abort_offset.unwrap_or(Offset::NONE),
    });
    Ok(PartitionResponse {
        open_transactions: open.collect(),
        uncommitted_transactions: uncommitted.collect(),
        knows_outcomes: report.uncommitted.is_some(),
        is_compacted: report.is_compacted,
        ..PartitionResponse::default()
    })
}
