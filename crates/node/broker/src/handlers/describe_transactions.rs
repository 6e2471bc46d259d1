//! DescribeTransactions (key 65), version 0: the state of transactional ids, and the partitions of their transactions
//! (KIP-664).

use coordinator::transaction::{Request, Response, Transaction};
use coordinator_runtime::Gather;
use protocol::{
    ErrorCode,
    messages::describe_transactions::{
        DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
    },
    types::{Now, Str},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeTransactionsRequest<'_>,
    now: Now,
) -> Reply<DescribeTransactionsResponse<'static>> {
    let room = |bytes| cx.budget.try_reserve(bytes);
    let ask = |id: &Str<'_>| {
        let transactional_id = id.to_text().into_owned();
        node.coordinators.transactions.submit(Request::Describe { transactional_id, room: &room }, now)
    };
    let pending = request.transactional_ids.iter().map(ask).collect::<Vec<_>>();
    let ids = request.transactional_ids.into_iter().map(Str::into_owned).collect::<Vec<_>>();
    Gather::reply(pending, |responses| {
        let states = ids.into_iter().zip(responses).map(|(id, response)| match response {
            Response::Described(Ok(transaction)) => described(id, &transaction),
            Response::Described(Err(error_code)) => {
                TransactionState { error_code, transactional_id: id, ..TransactionState::default() }
            }
            other => unreachable!("a DescribeTransactions was answered with {other:?}"),
        });
        DescribeTransactionsResponse { transaction_states: states.collect(), ..Default::default() }
    })
}

fn described(transactional_id: Str<'static>, transaction: &Transaction) -> TransactionState<'static> {
    let topics = transaction.partitions.iter().map(|(topic, partitions)| TopicData {
        topic: topic.to_string().into(),
        partitions: partitions.iter().copied().collect(),
    });
    TransactionState {
        error_code: ErrorCode::NONE,
        transactional_id,
        transaction_state: transaction.status.name().into(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started.0,
        producer_id: transaction.producer_id,
        producer_epoch: transaction.producer_epoch,
        topics: topics.collect(),
    }
}
