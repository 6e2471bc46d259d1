//! Counts a request for the quotas of its client, reports the throttle time in the response, and mutes the connection.
//!
//! A forwarded request is charged to its client: the controller computes the throttle time, and the broker mutes the
//! client. The controller must never mute the broker.
//!
//! The first Produce of a new connection is delayed instead of rejected, because an error could reorder records. Unlike
//! in Kafka, a muted connection that the client closes is freed early, unless it has `acks=0` records to write.
//!
//! Source: KIP-219; Kafka `RequestHandlerHelper`, `ThrottledChannel`.

use std::{sync::Arc, time::Duration};

use metadata::image::quotas::QuotaType;
use protocol::{
    Decode as _,
    api::{Api, ApiKey, FRAME_SIZE_LEN, RequestHeader},
    codec::{Message as _, Reader},
    messages::produce::ProduceRequest,
    types::{Monotonic, Now, Str},
};
use server_common::{Peer, Permissions, RequestContext, Reservation, ResponseAction, ResponseFrame};

use crate::node::Node;

/// Applies the quotas to the response to a request.
pub(super) fn apply_quotas(
    node: &Node,
    cx: &RequestContext<'_>,
    action: ResponseAction,
    now: Monotonic,
) -> ResponseAction {
    if !node.clients.quotas.has_any() || cx.is_quota_exempt() {
        return action;
    }
    let (to, meter) = (cx.header, |of| cx.quota_meter(&node.clients.quotas, of, now));
    // Nothing could tell a producer with acks=0 why it waits, and its bytes are limited anyway.
    let timed = meter(QuotaType::Request).filter(|_| !matches!(action, ResponseAction::NoResponse));
    let mut until = timed.as_ref().map_or(now, |meter| meter.throttle(node.clients.quotas.window(), now));
    if to.api.key == ApiKey::PRODUCE
        && let Some(meter) = meter(QuotaType::Produce)
    {
        until =
            until.max(node.clients.quotas.charge(&meter, (FRAME_SIZE_LEN + cx.frame.len()) as f64, now).unwrap_or(now));
    }
    let fetches = matches!(to.api.key, ApiKey::FETCH | ApiKey::SHARE_FETCH).then(|| meter(QuotaType::Fetch)).flatten();
    let tenant = &mut *cx.peer.quota_state.borrow_mut();
    (tenant.timed, tenant.muted_until) = (timed, if until > now { until } else { Monotonic::default() });
    // The controller has named the wait for these. It cannot mute the client of a broker.
    let mutates = matches!(to.api.key, ApiKey::CREATE_TOPICS | ApiKey::CREATE_PARTITIONS | ApiKey::DELETE_TOPICS);
    if until <= now && fetches.is_none() && !mutates {
        return action;
    }
    let fetches = fetches.map(|meter| (meter, Arc::clone(&node.clients.quotas), tenant.fetch_throttled_until));
    action.modify_frame(now, move |response: &mut ResponseFrame, now| {
        let for_bytes = fetches.and_then(|(meter, quotas, turn_at)| {
            // The records are locked until their acknowledgement, which needs this connection. The next fetch waits.
            if to.api.key == ApiKey::SHARE_FETCH && turn_at.is_none() {
                meter.count(response.size() as f64, now);
                return None;
            }
            // If empty responses counted, they could keep a low quota in debt for ever.
            let bytes = if turn_at.is_some() { 0.0 } else { response.size() as f64 };
            quotas.charge(&meter, bytes, now).map(|until| turn_at.map_or(until, |at| at.min(until)))
        });
        let wait = until.max(for_bytes.unwrap_or(now)).since(now);
        if !wait.is_zero() || mutates {
            let wait = response.throttle(to, wait);
            response.muted_until = response.muted_until.max(if wait.is_zero() { <_>::default() } else { now + wait });
        }
    })
}

/// Counts the time that the last request of a connection has taken in its handler. `took` is only called if a quota
/// asks for that.
pub fn record_handler_time(node: &Node, peer: &mut Peer, took: impl FnOnce() -> Duration, now: Now) {
    if let Some(meter) = peer.quota_state.get_mut().timed.take() {
        node.clients.quotas.charge(&meter, took().as_secs_f64() * 100.0, now.mono);
    }
}

fn header<'a>(reader: &mut Reader<'a>) -> Option<RequestHeader<'a>> {
    let mut header = RequestHeader::decode_start(reader).ok().filter(|header| header.api_key == ApiKey::PRODUCE)?;
    header.decode_rest(reader, Api::of(header.api_key)?.request_header_version(header.api_version)).ok()?;
    Some(header)
}

/// Until when a request may not start; `None` if it may now. A raised quota can make that sooner.
///
/// A mute holds for one connection, so a producer could escape it with a new one for each request. If its debt is
/// larger than its bucket, the first Produce of a connection waits for the difference. Then it is its turn.
#[must_use]
pub fn throttled_until(node: &Node, peer: &mut Peer, frame: &[u8], now: Now) -> Option<Monotonic> {
    partial_throttled_until(node, peer, frame, frame.len(), now)
}

/// Like [`throttled_until`], for a request of `size` bytes of which only `start` has arrived.
#[must_use]
pub fn partial_throttled_until(node: &Node, peer: &mut Peer, start: &[u8], size: usize, now: Now) -> Option<Monotonic> {
    let (tenant, now) = (peer.quota_state.get_mut(), now.mono);
    if tenant.first_produce_at.is_some_and(|at| at <= now) || !node.clients.quotas.has_any() {
        tenant.reserved = None;
        return None;
    }
    let client_id = header(&mut Reader::new(start))?.client_id;
    let client = (&*peer.principal.name, client_id.as_ref().map_or(&[][..], Str::as_bytes));
    let meter = node.clients.quotas.meter(tenant, QuotaType::Produce, client, now);
    let is_node = |authorizer| Permissions::new(authorizer, node.image(), peer, "Produce", now).is_node();
    let is_free = peer.is_node() && node.clients.authorizer.as_ref().is_none_or(is_node);
    let tenant = peer.quota_state.get_mut();
    let meter = meter.filter(|_| !is_free);
    let seconds = meter.as_ref().map_or(0.0, |meter| {
        let (balance, limit) = meter.balance(now);
        -balance / limit - node.clients.quotas.burst(QuotaType::Produce)
    });
    let due = now.plus_ms((seconds * 1000.0).min(i32::MAX.into()) as u64);
    let at = *tenant.first_produce_at.insert(tenant.first_produce_at.map_or(due, |at| at.min(due)));
    let reserve = || meter.map(|meter| Reservation::new(meter, size as f64));
    tenant.reserved = tenant.reserved.take().or_else(reserve).filter(|_| at > now);
    (at > now).then_some(at)
}

/// Whether these bytes begin a Produce with acks=0. Its client may close the connection, and still mean it.
#[must_use]
pub fn expects_no_response(frame: &[u8]) -> bool {
    produce_acks(frame) == Some(0)
}

/// `None` unless these bytes begin a Produce.
pub(super) fn produce_acks(frame: &[u8]) -> Option<i16> {
    let reader = &mut Reader::new(frame);
    let format = ProduceRequest::SCHEMA.format(header(reader)?.api_version);
    Str::decode_nullable(reader, format).ok()?;
    i16::decode(reader, format).ok()
}
