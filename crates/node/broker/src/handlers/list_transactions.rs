//! ListTransactions (key 66), versions 0–2: the transactional ids that this broker coordinates (KIP-664); v1 filters by
//! the age of the transaction, v2 by a pattern in the language of RE2.
//!
//! The response repeats state filters that do not exist. While one of the partitions is being loaded, the response is
//! COORDINATOR_LOAD_IN_PROGRESS and nothing else, as in ListGroups.

use std::cell::{Cell, RefCell};

use coordinator::{
    pattern::Pattern,
    transaction::{Filter, Request, Response, Status},
};
use coordinator_runtime::Gather;
use protocol::{
    ErrorCode,
    messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse, TransactionState},
    sorted::SortedSet,
    types::{Now, Str},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

/// States that Kafka has only in memory. They are valid filters, but match no transaction.
const NEVER_SEEN: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ListTransactionsRequest<'_>,
    now: Now,
) -> Reply<ListTransactionsResponse<'static>> {
    let named = |name: &Str<'_>| Status::ALL.into_iter().find(|status| *name == status.name());
    let states = request.state_filters.iter().filter_map(named).collect::<Vec<_>>();
    let is_unknown = |name: &&Str<'_>| named(name).is_none() && !NEVER_SEEN.iter().any(|known| **name == **known);
    let unknown = request.state_filters.iter().filter(is_unknown).map(|name| name.clone().into_owned());
    let unknown_state_filters = unknown.collect::<Vec<_>>();
    let producers = request.producer_id_filters.iter().copied().collect::<SortedSet<_>>();
    // Authorization has cleared it unless it is granted.
    let includes_hidden = request.include_hidden;
    let refused = |error_code| ListTransactionsResponse { error_code, ..ListTransactionsResponse::default() };
    let pattern = request.transactional_id_pattern.as_ref().filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(|pattern| Pattern::for_any_text(&pattern.to_text())).transpose() else {
        return refused(ErrorCode::INVALID_REGULAR_EXPRESSION).into();
    };
    let (matcher, is_too_complex) = (RefCell::new(pattern.as_ref().map(Pattern::matcher)), Cell::new(false));
    let matches = |id: &str| match &mut *matcher.borrow_mut() {
        None => true,
        Some(matcher) => matcher.matches(id).unwrap_or_else(|_| {
            is_too_complex.set(true);
            false
        }),
    };
    let room = |bytes| cx.budget.try_reserve(bytes);
    let filter = Filter {
        states: (!request.state_filters.is_empty()).then_some(&states),
        producers: (!producers.is_empty()).then_some(&producers),
        longer_than_ms: Some(request.duration_filter).filter(|ms| *ms >= 0),
        matches: &matches,
        room: &room,
    };
    let host = &node.coordinators.transactions.runtime;
    let pending = host.partitions().into_iter().map(|index| host.submit_to(index, Request::List(filter), now));
    let pending = pending.collect::<Vec<_>>();
    if is_too_complex.get() {
        return refused(ErrorCode::INVALID_REGULAR_EXPRESSION).into();
    }
    Gather::reply(pending, move |responses| {
        let mut merged =
            ListTransactionsResponse { unknown_state_filters, includes_hidden, ..ListTransactionsResponse::default() };
        for response in responses {
            match response {
                Response::Listed(Ok(listed)) => {
                    merged.transaction_states.extend(listed.into_iter().map(|one| TransactionState {
                        transactional_id: one.transactional_id.to_string().into(),
                        producer_id: one.producer_id,
                        transaction_state: one.status.name().into(),
                    }))
                }
                Response::Listed(Err(ErrorCode::NOT_COORDINATOR)) => {}
                Response::Listed(Err(error_code)) => {
                    return ListTransactionsResponse { error_code, ..ListTransactionsResponse::default() };
                }
                other => unreachable!("a ListTransactions was answered with {other:?}"),
            }
        }
        merged
    })
}
