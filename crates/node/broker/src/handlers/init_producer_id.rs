//! InitProducerId (key 22), versions 0–5, and 6 with `unstable.api.versions.enable`: an id for an idempotent or
//! transactional producer.
//!
//! Without a transactional id, each request gets a new id with epoch 0. This holds even if the request brings an
//! earlier id and epoch (v3+), which Apache Kafka ignores too. Ids come from a block of 1,000 that the controller has
//! given to this broker. Only the first request, and each thousandth after it, waits for a new block.
//!
//! With a transactional id, the producer replaces the one that used it before, and gets the next epoch. If a
//! transaction is open, the coordinator aborts it first, and the client has to ask again: [`coordinator::transaction`].
//! A producer that was replaced gets PRODUCER_FENCED from v4 on, and INVALID_PRODUCER_EPOCH before.
//!
//! v6 is for producers whose transactions are decided by an external coordinator (KIP-939): they have no timeout. As in
//! Apache Kafka 4.3, a prepared transaction cannot be kept: that is UNSUPPORTED_VERSION.

use std::sync::Arc;

use coordinator::transaction::{Init, Producer, Request, Response};
use protocol::{
    ErrorCode,
    messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse},
    types::{Now, ProducerEpoch, ProducerId},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

/// A response without a producer.
pub(super) fn refused(error_code: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse { error_code, producer_epoch: ProducerEpoch::NONE, ..InitProducerIdResponse::default() }
}

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: InitProducerIdRequest<'_>,
    now: Now,
) -> Reply<InitProducerIdResponse> {
    let given = |producer: Producer| InitProducerIdResponse {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        ..InitProducerIdResponse::default()
    };
    let Some(transactional_id) = &request.transactional_id else {
        let given = move |id| given(Producer { id, epoch: ProducerEpoch(0) });
        return node.controller_clients.producer_ids.next(&node.image()).map(move |id| id.map_or_else(refused, given));
    };
    if transactional_id.is_empty() {
        return refused(ErrorCode::INVALID_REQUEST).into();
    }
    let expected = match (request.producer_id, request.producer_epoch) {
        (ProducerId::NONE, ProducerEpoch::NONE) => None,
        (ProducerId::NONE, _) | (_, ProducerEpoch::NONE) => return refused(ErrorCode::INVALID_REQUEST).into(),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    if request.keep_prepared_txn {
        return refused(ErrorCode::UNSUPPORTED_VERSION).into();
    }
    let two_phase_commit = request.enable2_pc;
    let (transactional_id, timeout_ms) = (transactional_id.to_text().into_owned(), request.transaction_timeout_ms);
    let (transactions, version, audit) =
        (Arc::clone(&node.coordinators.transactions), cx.version(), cx.audit_context());
    // The coordinator does not always need a new id, but only it knows when. Ids never run out, so some may be wasted.
    let asked = node.controller_clients.producer_ids.next(&node.image()).and_then(now, move |fresh, now| match fresh {
        Ok(fresh) => {
            let init = Init { transactional_id, timeout_ms, two_phase_commit, expected, fresh };
            Reply::later(transactions.submit_audited(&audit, Request::Init(init), now))
        }
        Err(code) => Reply::Now(Response::Producer(Err(code))),
    });
    asked.map(move |response| match response {
        Response::Producer(Ok(producer)) => given(producer),
        Response::Producer(Err(code)) => refused(super::for_producers(code, version >= 4)),
        other => unreachable!("an InitProducerId was answered with {other:?}"),
    })
}
