//! EndTxn (key 26), versions 0–5: commits or aborts a transaction.
//!
//! The response comes once the decision is committed. The markers follow, and until they are written, the next
//! transaction gets CONCURRENT_TRANSACTIONS.
//!
//! - v5: each transaction has its own epoch. The response has the epoch for the next one, and a new producer id if the
//!   epochs have run out (KIP-890).
//! - A producer that was replaced gets INVALID_PRODUCER_EPOCH in v0–1, and PRODUCER_FENCED later.

use std::sync::Arc;

use coordinator::transaction::{End, Producer, Request, Response};
use protocol::{
    ErrorCode,
    messages::end_txn::{EndTxnRequest, EndTxnResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: EndTxnRequest<'_>,
    now: Now,
) -> Reply<EndTxnResponse> {
    let version = cx.version();
    let mut end = End {
        transactional_id: request.transactional_id.to_text().into_owned(),
        producer: Producer { id: request.producer_id, epoch: request.producer_epoch },
        is_committed: request.committed,
        client_version: if version >= 5 { 2 } else { 0 },
        fresh: None,
    };
    let transactions = Arc::clone(&node.coordinators.transactions);
    let reply = if version >= 5 && transactions.is_last_epoch(request.producer_epoch) {
        node.controller_clients.producer_ids.next(&node.image()).and_then(now, move |id, now| match id {
            Ok(id) => {
                end.fresh = Some(id);
                Reply::later(transactions.submit(Request::End(end), now))
            }
            Err(code) => Reply::Now(Response::Producer(Err(code))),
        })
    } else {
        Reply::later(transactions.submit(Request::End(end), now))
    };
    reply.map(move |response| match response {
        Response::Producer(Ok(next)) if version >= 5 => {
            EndTxnResponse { producer_id: next.id, producer_epoch: next.epoch, ..EndTxnResponse::default() }
        }
        Response::Producer(result) => {
            let error_code = result.err().map_or(ErrorCode::NONE, |code| super::for_producers(code, version >= 2));
            EndTxnResponse { error_code, ..EndTxnResponse::default() }
        }
        other => unreachable!("an EndTxn was answered with {other:?}"),
    })
}
