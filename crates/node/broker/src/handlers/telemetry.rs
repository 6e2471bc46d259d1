//! GetTelemetrySubscriptions (key 71) and PushTelemetry (key 72), version 0: the metrics of clients (KIP-714).
//!
//! Both are always served, and advertised if the node serves metrics. Nobody waits for a subscription, because a Java
//! client that once found them missing never asks again. The broker asks for totals, so it adds nothing up.

use metadata::config::BrokerLayers;
use protocol::{
    ErrorCode,
    messages::{
        get_telemetry_subscriptions::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse},
        push_telemetry::{PushTelemetryRequest, PushTelemetryResponse},
    },
    otlp,
    records::compression::{CompressionType, DecompressError, decompress},
    types::{Monotonic, Now, Str, Uuid},
};
use server_common::{ClientInstance, EffectiveSubscription, Push, Reply, RequestContext, metrics::Client};

use crate::node::Node;

/// zstd, lz4, gzip and snappy.
const CODECS: [i8; 4] = [4, 3, 1, 2];

/// Clients count whole milliseconds, so one that is on time may seem early.
const SLACK_MS: u64 = 5;

fn bytes_max(node: &Node) -> i32 {
    BrokerLayers::of_file(&node.config.file).int("telemetry.max.bytes")
}

fn client_id(cx: &RequestContext<'_>) -> String {
    cx.client_id.as_ref().map(Str::to_text).unwrap_or_default().into_owned()
}

/// Calls `act` with the instance of a connection, which has one at a time, and with what it has to push now.
fn with_instance<R>(
    node: &Node,
    cx: &RequestContext<'_>,
    id: Uuid,
    act: impl FnOnce(&mut ClientInstance, EffectiveSubscription) -> R,
) -> R {
    let (name, version) = cx.peer.software.get().map_or(("unknown", "unknown"), |software| software.program());
    let (host, port) = (metadata::authorizer::host(cx.peer.address.ip()), cx.peer.address.port().to_string());
    let client = [id.to_string(), client_id(cx), name.to_owned(), version.to_owned(), host, port];
    let wanted = node.clients.metrics.wanted(&node.metadata_cache, &client);
    let known = &mut *cx.peer.client_instance.borrow_mut();
    known.take_if(|known| known.id != id);
    let instance = known.get_or_insert_with(|| ClientInstance::new(&node.clients.metrics, id, wanted.id));
    if std::mem::replace(&mut instance.subscription, wanted.id) != wanted.id {
        instance.heard_at = None;
    }
    act(instance, wanted)
}

fn is_early(instance: &ClientInstance, wanted: &EffectiveSubscription, now: Monotonic) -> bool {
    instance.heard_at.is_some_and(|at| now.plus_ms(SLACK_MS) < at.plus_ms(wanted.interval_ms.unsigned_abs().into()))
}

pub(crate) fn subscriptions(
    node: &Node,
    cx: &RequestContext<'_>,
    request: GetTelemetrySubscriptionsRequest,
    now: Now,
) -> Reply<GetTelemetrySubscriptionsResponse<'static>> {
    let id = Some(request.client_instance_id).filter(|id| *id != Uuid::ZERO).unwrap_or_else(|| node.random.uuid());
    let response = |instance: &mut ClientInstance, wanted: EffectiveSubscription| {
        if is_early(instance, &wanted, now.mono) {
            let error_code = ErrorCode::THROTTLING_QUOTA_EXCEEDED;
            return GetTelemetrySubscriptionsResponse { error_code, ..GetTelemetrySubscriptionsResponse::default() };
        }
        (instance.heard_at, instance.has_pushed) = (Some(now.mono), false);
        GetTelemetrySubscriptionsResponse {
            client_instance_id: id,
            subscription_id: wanted.id,
            accepted_compression_types: CODECS.to_vec(),
            push_interval_ms: wanted.interval_ms,
            telemetry_max_bytes: bytes_max(node),
            delta_temporality: false,
            requested_metrics: wanted.metrics.into_iter().map(Str::from).collect(),
            ..GetTelemetrySubscriptionsResponse::default()
        }
    };
    with_instance(node, cx, id, response).into()
}

/// librdkafka before 2.10.1 pushes null if no metric matches, which the protocol does not allow. Returns such a body
/// with empty metrics.
#[must_use]
pub(crate) fn without_null(body: &[u8]) -> Option<Vec<u8>> {
    const BEFORE_METRICS: usize = 22;
    let (before, rest) = body.split_at_checked(BEFORE_METRICS)?;
    (rest == [0, 0]).then(|| [before, &[1, 0]].concat())
}

pub(crate) fn push(
    node: &Node,
    cx: &RequestContext<'_>,
    request: PushTelemetryRequest<'_>,
    now: Now,
) -> Reply<PushTelemetryResponse> {
    let id = request.client_instance_id;
    let taken = match id {
        Uuid::ZERO | Uuid::ONE => Err(ErrorCode::INVALID_REQUEST),
        _ => with_instance(node, cx, id, |instance, wanted| take(node, cx, instance, &wanted, &request, now.mono)),
    };
    PushTelemetryResponse { error_code: taken.err().unwrap_or(ErrorCode::NONE), throttle_time_ms: 0 }.into()
}

fn take(
    node: &Node,
    cx: &RequestContext<'_>,
    instance: &mut ClientInstance,
    wanted: &EffectiveSubscription,
    request: &PushTelemetryRequest<'_>,
    now: Monotonic,
) -> Result<(), ErrorCode> {
    if instance.has_ended {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    instance.has_ended = request.terminating;
    if instance.has_pushed && !request.terminating && is_early(instance, wanted, now) {
        return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
    }
    // After these two errors, the client asks at once what to push.
    instance.heard_at = None;
    if request.subscription_id != wanted.id {
        return Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
    }
    let codec = u8::try_from(request.compression_type).ok().and_then(CompressionType::from_id);
    let codec = codec.ok_or(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)?;
    (instance.heard_at, instance.has_pushed) = (Some(now), true);
    let limit = bytes_max(node).unsigned_abs() as usize;
    let bytes = match &*request.metrics {
        packed if packed.len() > limit => return Err(ErrorCode::TELEMETRY_TOO_LARGE),
        // No right is needed to push, so only an operator's subscription may cause work, and fill the page.
        packed if packed.is_empty() || wanted.metrics.is_empty() => return Ok(()),
        packed => decompress(codec, packed, limit).map_err(|error| match error {
            DecompressError::TooLarge { .. } => ErrorCode::TELEMETRY_TOO_LARGE,
            _ => ErrorCode::INVALID_RECORD,
        })?,
    };
    let (points, dropped) =
        otlp::read(&bytes, &wanted.metrics).map_err(|otlp::Unreadable| ErrorCode::INVALID_RECORD)?;
    node.clients.metrics.drop_points(dropped);
    let (client_id, user) = (Client::shortened(&client_id(cx)), Client::shortened(&cx.peer.principal.name));
    let interval_ms = wanted.interval_ms.unsigned_abs().into();
    instance.keep(Push { instance: instance.id, client_id, user, points, at: now, interval_ms });
    Ok(())
}
