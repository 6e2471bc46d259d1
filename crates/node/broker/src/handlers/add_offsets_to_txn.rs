//! AddOffsetsToTxn (key 25), versions 0–4: adds a group's offsets to a transaction, before they are committed in it.
//!
//! The request adds the group's partition of `__consumer_offsets`. If that topic does not exist yet, the broker creates
//! it now, and the client has to ask again. TxnOffsetCommit from v5 on does not need this request: it adds the
//! partition itself.
//!
//! A producer that was replaced gets INVALID_PRODUCER_EPOCH in v0–1, and PRODUCER_FENCED later.

use coordinator::{
    partition_for,
    transaction::{Add, Partitions, Producer, Request, Response},
};
use coordinator_runtime::Gather;
use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::{
    ErrorCode,
    messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse},
    sorted::SortedSet,
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AddOffsetsToTxnRequest<'_>,
    now: Now,
) -> Reply<AddOffsetsToTxnResponse> {
    let image = node.image();
    let Some(topic) = image.topics.by_name(CONSUMER_OFFSETS) else {
        node.auto_create_topic(&image, CONSUMER_OFFSETS, None);
        let error_code = ErrorCode::COORDINATOR_NOT_AVAILABLE;
        return AddOffsetsToTxnResponse { error_code, ..AddOffsetsToTxnResponse::default() }.into();
    };
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let partition = partition_for(&request.group_id, count);
    let add = Add {
        transactional_id: request.transactional_id.to_text().into_owned(),
        producer: Producer { id: request.producer_id, epoch: request.producer_epoch },
        partitions: Partitions::from([(topic.name.clone(), SortedSet::from([partition]))]),
        client_version: 0,
    };
    let (version, pending) = (cx.version(), node.coordinators.transactions.submit(Request::Add(add), now));
    Gather::reply(vec![pending], move |responses| {
        let [Response::Done(result)] = &responses[..] else {
            unreachable!("an AddOffsetsToTxn was answered with {responses:?}")
        };
        let error_code = result.err().map_or(ErrorCode::NONE, |code| super::for_producers(code, version >= 2));
        AddOffsetsToTxnResponse { error_code, ..AddOffsetsToTxnResponse::default() }
    })
}
