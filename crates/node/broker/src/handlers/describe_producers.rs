//! DescribeProducers (key 61), version 0: the producers that a partition remembers (KIP-664).

use metadata::topic_name;
use protocol::{
    ErrorCode,
    messages::describe_producers::{
        DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
    },
    types::{Now, Offset},
};
use replication::fetch_session::TopicKey;
use server_common::{Reply, RequestContext, ResponseBudget};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeProducersRequest<'_>,
    now: Now,
) -> Reply<DescribeProducersResponse<'static>> {
    let topics = request.topics.iter().map(|topic| {
        let name = topic.name.to_text();
        let key = topic_name::check(&name).map(|()| TopicKey::Name(name.into()));
        let key = key.map_err(|_| ErrorCode::INVALID_TOPIC_EXCEPTION);
        let producers = |index| {
            let key = key.as_ref().map_err(|code| (*code, code.message()))?;
            let producers = producers(node, cx, key, index, now).map_err(|code| (code, code.message()))?;
            let has_room = cx.budget.try_reserve(size_of_val(&*producers));
            if has_room { Ok(producers) } else { Err((ErrorCode::INVALID_REQUEST, ResponseBudget::EXHAUSTED_MESSAGE)) }
        };
        let partitions = topic.partition_indexes.iter().map(|&index| match producers(index) {
            Ok(active_producers) => {
                PartitionResponse { partition_index: index, active_producers, ..PartitionResponse::default() }
            }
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

fn producers(
    node: &Node,
    cx: &RequestContext<'_>,
    topic: &TopicKey,
    index: i32,
    now: Now,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let partition = super::find_partition(&node.replicas, cx.permissions.as_ref(), topic, index)?;
    let states = partition.producers(now).into_iter().map(|(producer_id, producer)| ProducerState {
        producer_id,
        producer_epoch: producer.epoch.0.into(),
        last_sequence: producer.batches().last().map_or(-1, |batch| batch.last_sequence),
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction_start.unwrap_or(Offset::NONE),
    });
    Ok(states.collect())
}
