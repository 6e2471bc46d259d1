//! Forwards clients' requests to the active controller. The broker wraps the whole request in an Envelope, and returns
//! the controller's response unchanged.
//!
//! Requests wait here until there is a controller. If the controller does not respond, or no longer leads the quorum,
//! the broker sends them again, to the next one. The first attempt may have succeeded all the same: as with Apache
//! Kafka, a client can get TOPIC_ALREADY_EXISTS for the topic it has just created.
//!
//! No attempt begins after the broker has closed the connection, or the client has reset it. The client retries
//! elsewhere and continues, so a late attempt could delete a topic that it has since created again. An ordinary close
//! looks like a half-close, and cancels nothing.
//!
//! On the other side, the active controller unwraps the request with [`parse_envelope`]. `dispatch` connects
//! both sides to the handlers.
//!
//! Source: KIP-590; Kafka `ForwardingManager`, `NodeToControllerRequestThread`, `EnvelopeUtils`.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    task::Waker,
};

use metadata::controller::Refuse;
use parking_lot::Mutex;
use protocol::{
    EncodeError, ErrorCode,
    api::FRAME_SIZE_LEN,
    backoff::ExponentialBackoff,
    codec::{self, Reader},
    messages::envelope::{EnvelopeRequest, EnvelopeResponse},
    stored::{self, principal::DefaultPrincipalData},
    types::Monotonic,
};

use super::controller_channel::ControllerChannel;
use crate::{
    outbox::{NoResponse, RawResponse},
    request::{Principal, RequestContext},
    request_slot::RequestSlot,
    response::{PendingResult, Promise, Reply, RequestInfo, ResponseBody, ResponseFrame, promise},
};

const LOG_TARGET: &str = "milena_broker::broker::forwarding";

/// How long a request may take, including the wait for a controller.
const WAIT_MS: u64 = 60_000;

/// How long to wait before sending a request again.
const RETRY_MS: u64 = 50;

/// The most requests in flight. ISR changes share their connection and must not queue behind many of them.
const UNDER_WAY_MAX: usize = 3;

/// The most bytes that may wait here. A single request may be larger.
const BYTES_MAX: usize = 64 << 20;

/// Why the controller did not respond to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// No response came in time, or too many bytes wait already.
    TimedOut,
    /// The controller rejected the Envelope, or its response was unreadable.
    Refused,
}

/// The controller's response: a frame without its size.
type ControllerResponse = Result<Vec<u8>, Failure>;

/// A client's request.
struct Request {
    envelope: EnvelopeRequest<'static>,
    deadline: Monotonic,
    slot: RequestSlot,
    promise: Promise<ControllerResponse>,
}

impl Request {
    /// How the request ended. `None` while it is open.
    fn outcome(&mut self, channel: ControllerChannel<'_>) -> Option<Outcome> {
        if self.deadline <= channel.now {
            return Some(Outcome::RawResponse(Err(Failure::TimedOut)));
        }
        let (response, ()) = channel.poll_response(&mut self.slot)?;
        let outcome = read(response);
        if outcome.is_none() {
            self.slot.back_off(channel.now);
        }
        outcome
    }
}

/// How a request ended.
enum Outcome {
    RawResponse(ControllerResponse),
    /// The controller does not support the version that this broker advertised. The client has to reconnect and ask for
    /// the supported versions again.
    UnsupportedVersion,
}

/// Interprets a response. `None`: send the request again.
fn read(raw: Result<RawResponse, NoResponse>) -> Option<Outcome> {
    let raw = match raw {
        Ok(raw) => raw,
        Err(NoResponse::Unsupported | NoResponse::Unreadable) => {
            return Some(Outcome::RawResponse(Err(Failure::Refused)));
        }
        Err(_) => return None,
    };
    let response = raw.read::<EnvelopeRequest<'_>>();
    Some(match response {
        Ok(EnvelopeResponse { error_code: ErrorCode::NONE, response_data: Some(response) }) => {
            Outcome::RawResponse(Ok(response.into_owned()))
        }
        Ok(EnvelopeResponse { error_code: ErrorCode::NOT_CONTROLLER, .. }) => return None,
        Ok(EnvelopeResponse { error_code: ErrorCode::UNSUPPORTED_VERSION, .. }) => Outcome::UnsupportedVersion,
        Ok(EnvelopeResponse { error_code, .. }) => {
            tracing::warn!(target: LOG_TARGET, error = %error_code, "the controller rejected a forwarded request");
            Outcome::RawResponse(Err(Failure::Refused))
        }
        Err(_) => Outcome::RawResponse(Err(Failure::Refused)),
    })
}

/// Client requests on their way to the controller.
pub struct ForwardingManager {
    requests: Mutex<Vec<Request>>,
    /// Wakes the worker that talks to the controller.
    waker: Waker,
}

impl std::fmt::Debug for ForwardingManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ForwardingManager").field("requests", &self.requests.lock().len()).finish()
    }
}

impl ForwardingManager {
    pub fn new(waker: Waker) -> Self {
        Self { requests: Mutex::default(), waker }
    }

    /// Queues a request. `None` if too many bytes wait already.
    fn add(&self, envelope: EnvelopeRequest<'static>, now: Monotonic) -> Option<PendingResult<ControllerResponse>> {
        let requests = &mut *self.requests.lock();
        let waiting = requests.iter().map(|request| request.envelope.request_data.len()).sum::<usize>();
        if waiting > 0 && waiting + envelope.request_data.len() > BYTES_MAX {
            return None;
        }
        let (promise, pending) = promise();
        requests.push(Request {
            envelope,
            deadline: now.plus_ms(WAIT_MS),
            slot: RequestSlot::new(ExponentialBackoff::fixed(RETRY_MS)),
            promise,
        });
        self.waker.wake_by_ref();
        Some(pending)
    }

    pub fn step(&self, channel: ControllerChannel<'_>) -> bool {
        let requests = &mut *self.requests.lock();
        let (mut index, mut has_response) = (0, false);
        while let Some(request) = requests.get_mut(index) {
            let Some(outcome) = request.outcome(channel) else {
                index += 1;
                continue;
            };
            has_response = true;
            let promise = requests.remove(index).promise;
            match outcome {
                Outcome::RawResponse(response) => promise.complete(response),
                // A dropped promise closes the client's connection.
                Outcome::UnsupportedVersion => drop(promise),
            }
        }
        requests.retain(|request| request.slot.is_in_flight() || !request.promise.is_abandoned());
        let free = UNDER_WAY_MAX.saturating_sub(requests.iter().filter(|request| request.slot.is_in_flight()).count());
        for request in requests.iter_mut().filter(|request| request.slot.is_ready(channel.now)).take(free) {
            match channel.send(request.envelope.clone()) {
                Some(pending) => request.slot.send(pending, ()),
                None => request.slot.back_off(channel.now),
            }
        }
        has_response
    }

    pub fn retry_at(&self) -> Option<Monotonic> {
        let requests = self.requests.lock();
        let is_full = requests.iter().filter(|request| request.slot.is_in_flight()).count() >= UNDER_WAY_MAX;
        requests
            .iter()
            .flat_map(|request| [Some(request.deadline), request.slot.next_deadline(!is_full)])
            .flatten()
            .min()
    }
}

impl ForwardingManager {
    /// Forwards a client's request to the active controller, which may be this node.
    pub fn forward<Q>(
        &self,
        cx: &RequestContext<'_>,
        request: &Q,
        now: Monotonic,
    ) -> Reply<ForwardedResponse<Q::Response>>
    where
        Q: Refuse,
        Q::Response: Send + 'static,
    {
        self.send(build_envelope(cx.frame.to_vec(), &cx.peer.principal, cx.peer.address.ip()), request, now)
    }

    /// The same for a `request` that is in its `envelope` already.
    pub fn send<Q>(
        &self,
        envelope: EnvelopeRequest<'static>,
        request: &Q,
        now: Monotonic,
    ) -> Reply<ForwardedResponse<Q::Response>>
    where
        Q: Refuse,
        Q::Response: Send + 'static,
    {
        let refuse = |error: ErrorCode| ForwardedResponse::Refused(request.refuse(error, error.message()));
        let timed_out = refuse(ErrorCode::REQUEST_TIMED_OUT);
        let refused = refuse(ErrorCode::UNKNOWN_SERVER_ERROR);
        let Some(pending) = self.add(envelope, now) else {
            tracing::warn!(target: LOG_TARGET, "rejected a request because the controller forwarding queue is full");
            return Reply::Now(timed_out);
        };
        Reply::later(pending).map(move |raw| match raw {
            Ok(response) => ForwardedResponse::RawResponse(response),
            Err(Failure::TimedOut) => timed_out,
            Err(Failure::Refused) => refused,
        })
    }
}

/// The response to a forwarded request.
pub enum ForwardedResponse<R> {
    /// The controller's response: a frame without its size, with the client's correlation id and version.
    RawResponse(Vec<u8>),
    Refused(R),
}

impl<R: ResponseBody> ResponseBody for ForwardedResponse<R> {
    fn into_frame(self, to: RequestInfo) -> Result<ResponseFrame, EncodeError> {
        match self {
            Self::RawResponse(response) => {
                let size = (response.len() as i32).to_be_bytes();
                let mut response = ResponseFrame { bytes: [&size[..], &response].concat(), ..ResponseFrame::default() };
                response.count_errors(to);
                Ok(response)
            }
            Self::Refused(response) => response.into_frame(to),
        }
    }
}

/// Puts a client's request into an Envelope. `frame` comes without its size.
pub fn build_envelope(frame: Vec<u8>, principal: &Principal, address: IpAddr) -> EnvelopeRequest<'static> {
    let Principal { kind, name, by_token } = principal;
    let principal =
        DefaultPrincipalData { r#type: (&**kind).into(), name: (&**name).into(), token_authenticated: *by_token };
    let principal = stored::prefixed(PRINCIPAL_VERSION, &principal, PRINCIPAL_VERSION);
    let address = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    EnvelopeRequest {
        request_data: frame.into(),
        request_principal: Some(principal.expect("it is short").into()),
        client_host_address: address.into(),
    }
}

/// The only version of [`DefaultPrincipalData`].
const PRINCIPAL_VERSION: i16 = 0;

/// Checks an Envelope, and returns who sent the request in it, and from where.
///
/// # Errors
/// The error code to respond with. The enclosed request is not checked.
pub fn parse_envelope(envelope: &EnvelopeRequest<'_>) -> Result<(Principal, SocketAddr), ErrorCode> {
    let unknown = ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE;
    let principal = envelope.request_principal.as_deref().unwrap_or_default();
    let (version, principal) = stored::split_prefix(principal).map_err(|_| unknown)?;
    if version != PRINCIPAL_VERSION {
        return Err(unknown);
    }
    let principal = codec::decode_from::<DefaultPrincipalData<'_>>(&mut Reader::new(principal), version);
    let principal = principal.map_err(|_| unknown)?;
    let principal = Principal {
        kind: principal.r#type.to_text().into(),
        name: principal.name.to_text().into(),
        by_token: principal.token_authenticated,
    };
    let address = &*envelope.client_host_address;
    let v4 = <[u8; 4]>::try_from(address).map(|octets| IpAddr::from(Ipv4Addr::from(octets)));
    let address = v4.or_else(|_| <[u8; 16]>::try_from(address).map(|octets| IpAddr::from(Ipv6Addr::from(octets))));
    Ok((principal, SocketAddr::new(address.map_err(|_| ErrorCode::INVALID_REQUEST)?, 0)))
}

/// Wraps the response to a client's request for the way back. It is `None` if this node is not the active controller.
pub fn envelope_response<R: ResponseBody>(response: Option<R>, to: RequestInfo) -> EnvelopeResponse<'static> {
    let failed = |error_code| EnvelopeResponse { response_data: None, error_code };
    let Some(response) = response else { return failed(ErrorCode::NOT_CONTROLLER) };
    let framed = response.into_frame(to).map_err(|error| error.to_string());
    match framed.and_then(|response| response.into_bytes().map_err(|error| error.to_string())) {
        Ok(mut frame) => {
            let response = frame.split_off(FRAME_SIZE_LEN);
            EnvelopeResponse { response_data: Some(response.into()), error_code: ErrorCode::NONE }
        }
        Err(error) => {
            tracing::error!(target: LOG_TARGET, api = to.api.name, error, "cannot encode a response");
            failed(ErrorCode::UNKNOWN_SERVER_ERROR)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use protocol::{
        Writer, api,
        types::{BrokerId, Offset},
    };

    use super::*;
    use crate::outbox::{Destination, NodeApiVersions, Outbox};

    const NODES: [BrokerId; 2] = [BrokerId(1), BrokerId(2)];

    fn at(ms: u64) -> Monotonic {
        Monotonic::default().plus_ms(ms)
    }

    /// Calls `step`, and returns how many requests went to a controller.
    fn step(forwarding: &ForwardingManager, outbox: &Outbox, controller: Option<BrokerId>, ms: u64) -> Vec<i32> {
        let (id, waker) = (BrokerId(1), Waker::noop());
        forwarding.step(ControllerChannel { outbox, controller, id, epoch: 1, applied: Offset(0), now: at(ms), waker });
        let outgoing = std::iter::from_fn(|| outbox.take(Destination::Controller(controller?)));
        outgoing.map(|outgoing| outgoing.correlation_id).collect()
    }

    fn respond(outbox: &Outbox, outgoing: i32, response_data: Option<&'static [u8]>, error_code: ErrorCode) {
        let response = EnvelopeResponse { response_data: response_data.map(Into::into), error_code };
        let (api, version) = (api::Api::of(api::ApiKey::ENVELOPE).expect("it is known"), 0);
        assert_eq!(NodeApiVersions::own().common(api), Some(version));
        let mut writer = Writer::new();
        api::write_response(&mut writer, api, version, outgoing, &response).expect("it fits");
        outbox.complete(outgoing, Ok(RawResponse::new(writer.into_bytes(), FRAME_SIZE_LEN, version)));
    }

    fn request(bytes: usize) -> EnvelopeRequest<'static> {
        EnvelopeRequest { request_data: vec![0; bytes].into(), ..EnvelopeRequest::default() }
    }

    fn poll(pending: &mut PendingResult<ControllerResponse>) -> Option<ControllerResponse> {
        match pending.poll(Waker::noop()) {
            Poll::Ready(response) => Some(response.expect("a kept promise")),
            Poll::Pending => None,
        }
    }

    #[test]
    fn a_request_waits_for_a_controller_and_goes_to_the_next_if_that_has_no_answer() {
        let (forwarding, outbox) = (ForwardingManager::new(Waker::noop().clone()), Outbox::default());
        let mut pending = forwarding.add(request(1), at(0)).expect("there is room");
        assert_eq!(step(&forwarding, &outbox, None, 0), [0; 0]);
        let asked = step(&forwarding, &outbox, Some(NODES[0]), RETRY_MS);
        assert_eq!(asked.len(), 1);
        outbox.complete(asked[0], Err(NoResponse::Disconnected));
        assert_eq!(step(&forwarding, &outbox, Some(NODES[0]), 60), [0; 0], "not at once");
        assert_eq!(forwarding.retry_at(), Some(at(60 + RETRY_MS)));
        let asked = step(&forwarding, &outbox, Some(NODES[0]), 200);
        respond(&outbox, asked[0], None, ErrorCode::NOT_CONTROLLER);
        step(&forwarding, &outbox, Some(NODES[0]), 201);
        let asked = step(&forwarding, &outbox, Some(NODES[1]), 300);
        respond(&outbox, asked[0], Some(b"response"), ErrorCode::NONE);
        assert_eq!(poll(&mut pending), None);
        step(&forwarding, &outbox, Some(NODES[1]), 301);
        assert_eq!(poll(&mut pending), Some(Ok(b"response".to_vec())));
        assert_eq!(forwarding.retry_at(), None);
    }

    #[test]
    fn a_request_is_not_sent_after_its_connection_has_ended() {
        for controller in [None, Some(NODES[0])] {
            let (forwarding, outbox) = (ForwardingManager::new(Waker::noop().clone()), Outbox::default());
            let pending = forwarding.add(request(1), at(0)).expect("the queue is empty");
            for sent in step(&forwarding, &outbox, controller, 0) {
                respond(&outbox, sent, None, ErrorCode::NOT_CONTROLLER);
            }
            step(&forwarding, &outbox, controller, 1);
            drop(pending);
            assert_eq!(step(&forwarding, &outbox, Some(NODES[1]), 1000), [0; 0]);
            assert_eq!(forwarding.retry_at(), None);
        }
    }

    #[test]
    fn nobody_waits_longer_than_a_minute() {
        let (forwarding, outbox) = (ForwardingManager::new(Waker::noop().clone()), Outbox::default());
        let mut forwarded = [(); 2].map(|()| forwarding.add(request(1), at(0)).expect("there is room"));
        step(&forwarding, &outbox, None, WAIT_MS - 1);
        assert!(forwarded.iter_mut().all(|pending| poll(pending).is_none()));
        step(&forwarding, &outbox, None, WAIT_MS);
        assert!(forwarded.iter_mut().all(|pending| poll(pending) == Some(Err(Failure::TimedOut))));
    }

    #[test]
    fn only_a_few_are_under_way_and_not_everything_can_wait() {
        let (forwarding, outbox) = (ForwardingManager::new(Waker::noop().clone()), Outbox::default());
        let mut pending = (0..5).map(|_| forwarding.add(request(BYTES_MAX / 5), at(0))).collect::<Vec<_>>();
        assert!(pending.iter().all(Option::is_some) && forwarding.add(request(BYTES_MAX / 5), at(0)).is_none());
        let asked = step(&forwarding, &outbox, Some(NODES[0]), 0);
        assert_eq!(asked.len(), UNDER_WAY_MAX);
        respond(&outbox, asked[0], None, ErrorCode::INVALID_REQUEST);
        assert_eq!(step(&forwarding, &outbox, Some(NODES[0]), 1).len(), 1);
        assert_eq!(pending[0].as_mut().and_then(poll), Some(Err(Failure::Refused)));
    }
}
