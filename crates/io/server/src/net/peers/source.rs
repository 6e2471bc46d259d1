//! Connections to the source cluster of a mirror.
//!
//! Unlike a [`Link`](super::Link), a source connection is never reopened, and its failures go to the mirror instead of
//! the node's peer failures. It uses only the mirror's own TLS and SASL settings, and presents no node claim.
//!
//! It runs among the `followers`, away from the quorum's threads, and yields between the reads of a large response.

use std::{
    collections::VecDeque,
    convert::Infallible,
    future::{pending, poll_fn},
    io,
    sync::Arc,
};

use broker::node::Node;
use protocol::{
    api::{self, ApiKey, FRAME_SIZE_LEN, NextFrame},
    messages::api_versions::ApiVersionsRequest,
    status::{MirrorFault, MirrorFaultKind},
    types::Monotonic,
};
use security::Credentials;
use server_common::{Destination, NoResponse, NodeApiVersions, OutgoingRequest, RawResponse, SourceEndpoint, SourceId};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{
    SaslFailure, UNDER_WAY_MAX, Unconnected, UnderWay, authenticate, is_closed, next_request, read_frame, take_frame,
    transport::{Stream, Transport, receive},
};
use crate::{
    net::{dns::Resolver, pool::Pool},
    runtime::Clock,
};

mod security_loader;

pub(super) use security_loader::SecurityLoader;

/// The largest response. It leaves a margin above the 55 MiB to which brokers limit a fetch by default.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// Every broker since Apache Kafka 0.10 supports this version, and it has no place for a node claim.
const API_VERSIONS_VERSION: i16 = 0;

/// A detail may quote the source, which chooses its length.
const DETAIL_CHARS_MAX: usize = 500;

/// Carries the requests of one [`Destination::Source`].
pub(super) struct SourceLink {
    pub(super) id: SourceId,
    pub(super) node: Arc<Node>,
    pub(super) clock: Clock,
    pub(super) resolver: Arc<Resolver>,
    pub(super) security: Arc<SecurityLoader>,
    pub(super) pool: Arc<Pool>,
}

/// An established connection.
struct Session {
    stream: Stream,
    versions: NodeApiVersions,
    credentials: Option<Arc<Credentials>>,
    reauthenticate_at: Option<Monotonic>,
}

/// The requests that have left the outbox. Dropping this fails them, and all that are still queued.
struct Taken<'a> {
    link: &'a SourceLink,
    unsent: Option<OutgoingRequest>,
    in_flight: VecDeque<UnderWay>,
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        let (outbox, unsent) = (&self.link.node.outbox, self.unsent.iter().map(|request| request.correlation_id));
        for id in self.in_flight.iter().map(|(id, ..)| *id).chain(unsent) {
            outbox.complete(id, Err(NoResponse::Disconnected));
        }
        outbox.close_source(self.link.id);
    }
}

impl SourceLink {
    /// Ends when the connection fails, or the broker drops it.
    pub(super) async fn run(self) {
        let mut taken = Taken { link: &self, unsent: None, in_flight: VecDeque::new() };
        let Some(endpoint) = self.node.outbox.source(self.id) else { return };
        tokio::select! {
            () = poll_fn(|cx| endpoint.poll_released(cx.waker())) => {}
            Err(fault) = self.carry(&endpoint, &mut taken) => {
                let (mirror, host, reason) = (&*endpoint.mirror, &*endpoint.host, &*fault.detail);
                tracing::debug!(mirror, host, port = endpoint.port, reason, "a connection to a mirror's source ended");
                endpoint.fail(fault);
            }
        }
    }

    async fn carry(&self, endpoint: &SourceEndpoint, taken: &mut Taken<'_>) -> Result<Infallible, MirrorFault> {
        let client_id = format!("milena-mirror-{}", endpoint.mirror);
        let deadline = taken.unsent.insert(self.next().await).deadline;
        let mut session = self.until(deadline, self.open(endpoint, &client_id)).await?;
        let (mut received, mut largest) = (Vec::new(), 0);
        loop {
            self.pool.next_turn().await;
            self.send(&mut session, taken, &endpoint.host, &client_id).await?;
            let oldest = taken.in_flight.front().map(|(.., deadline)| deadline.since(self.clock.mono()));
            let can_take = taken.unsent.is_none() && taken.in_flight.len() < UNDER_WAY_MAX;
            tokio::select! {
                request = self.next(), if can_take => taken.unsent = Some(request),
                read = receive(&mut session.stream, &mut received) => {
                    // A SASL listener serves ApiVersions to anybody, and then disconnects.
                    let explain = if largest == 0 && session.credentials.is_none() { of_handshake } else { of_io };
                    if read.map_err(|error| explain(&error))? == 0 {
                        return Err(explain(&io::ErrorKind::UnexpectedEof.into()));
                    }
                    self.deliver(&mut received, &mut largest, &mut taken.in_flight).map_err(|error| of_io(&error))?;
                }
                () = async { match oldest { Some(left) => sleep(left).await, None => pending().await } } => {
                    return Err(timed_out());
                }
            }
        }
    }

    async fn next(&self) -> OutgoingRequest {
        next_request(&self.node, Destination::Source(self.id), self.clock).await
    }

    async fn until<T>(
        &self,
        deadline: Monotonic,
        operation: impl Future<Output = Result<T, MirrorFault>>,
    ) -> Result<T, MirrorFault> {
        let left = deadline.since(self.clock.mono());
        timeout(left, operation).await.unwrap_or_else(|_| Err(timed_out()))
    }

    async fn open(&self, endpoint: &SourceEndpoint, client_id: &str) -> Result<Session, MirrorFault> {
        let addresses = self.resolver.addresses(&endpoint.host, endpoint.port).await;
        let addresses = addresses.map_err(|error| unreachable(&format!("cannot resolve the host name: {error}")))?;
        let connect = async {
            let stream = TcpStream::connect(&*addresses).await?;
            stream.set_nodelay(true)?;
            Transport::new(stream, Some(&self.pool))
        };
        let transport = connect.await.map_err(|error| of_io(&error))?;
        // Only now, so that the retries during an outage do not parse keystores.
        let (connector, credentials) = self.security.load(Arc::clone(&endpoint.security)).await?;
        let begun = Stream::begin(transport, connector.as_ref(), &endpoint.host).await;
        let mut stream = begun.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => unauthenticated(&format!("TLS handshake failed: {error}")),
            _ => of_handshake(&error),
        })?;
        let versions = negotiate(&mut stream, client_id).await.map_err(|error| of_handshake(&error))?;
        let mut session = Session { stream, versions, credentials, reauthenticate_at: None };
        self.authenticate(&mut session, &endpoint.host).await?;
        Ok(session)
    }

    async fn authenticate(&self, session: &mut Session, host: &str) -> Result<(), MirrorFault> {
        let Session { stream, versions, credentials: Some(credentials), reauthenticate_at } = session else {
            return Ok(());
        };
        let outcome =
            authenticate(stream, credentials, self.node.clients.logins.nonce(), host, versions, self.clock).await;
        *reauthenticate_at = outcome.map_err(|Unconnected(_, error)| {
            match error.get_ref().and_then(|inner| inner.downcast_ref::<SaslFailure>()) {
                Some(failure) if !failure.error.is_retriable() => unauthenticated(&failure.to_string()),
                _ => of_io(&error),
            }
        })?;
        Ok(())
    }

    /// Sends the unsent request. If the SASL session ends soon, that waits for all responses and for re-authentication
    /// (KIP-368), which keeps the connection and with it the results of the divergence check.
    async fn send(
        &self,
        session: &mut Session,
        taken: &mut Taken<'_>,
        host: &str,
        client_id: &str,
    ) -> Result<(), MirrorFault> {
        let Some(deadline) = taken.unsent.as_ref().map(|request| request.deadline) else { return Ok(()) };
        if session.reauthenticate_at.is_some_and(|at| at <= self.clock.mono()) {
            if !taken.in_flight.is_empty() {
                return Ok(());
            }
            self.until(deadline, self.authenticate(session, host)).await?;
        }
        let Some(request) = taken.unsent.take() else { return Ok(()) };
        let (frame, version) = match request.frame_as(Some(client_id), &session.versions) {
            Ok(encoded) => encoded,
            Err(unsupported) => {
                self.node.outbox.complete(request.correlation_id, Err(unsupported));
                return Ok(());
            }
        };
        taken.in_flight.push_back((request.correlation_id, version, deadline));
        let write = async {
            session.stream.write_all(&frame).await?;
            session.stream.flush().await
        };
        self.until(deadline, async { write.await.map_err(|error| of_io(&error)) }).await
    }

    /// Hands complete responses to the outbox. `largest` is the size of the largest one so far.
    fn deliver(
        &self,
        received: &mut Vec<u8>,
        largest: &mut usize,
        in_flight: &mut VecDeque<UnderWay>,
    ) -> io::Result<()> {
        loop {
            // A size is believed up to twice what the source has really sent. Then a steady stream of fetch responses
            // is read in place, without growing and copying its buffer.
            if let NextFrame::Incomplete { needed } = api::next_frame(received, RESPONSE_BYTES_MAX)
                && needed <= 2 * *largest
            {
                received.reserve_exact(needed - received.len());
            }
            let Some(frame) = take_frame(received, RESPONSE_BYTES_MAX)? else { return Ok(()) };
            let received_id = frame[FRAME_SIZE_LEN..].first_chunk().map(|id| i32::from_be_bytes(*id));
            let Some((id, version, _)) = in_flight.pop_front_if(|(id, ..)| received_id == Some(*id)) else {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the response does not match the request"));
            };
            *largest = frame.len().max(*largest);
            self.node.outbox.complete(id, Ok(RawResponse::new(frame, FRAME_SIZE_LEN, version)));
        }
    }
}

async fn negotiate(stream: &mut Stream, client_id: &str) -> io::Result<NodeApiVersions> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "the server did not report Kafka API versions");
    let frame = api::request_frame(&ApiVersionsRequest::default(), API_VERSIONS_VERSION, 0, Some(client_id.into()));
    stream.write_all(&frame.map_err(|_| invalid())?).await?;
    let frame = read_frame(stream).await?;
    let decoded = api::decode_response::<ApiVersionsRequest<'_>>(&frame[FRAME_SIZE_LEN..], API_VERSIONS_VERSION);
    let (_, response) = decoded.ok().filter(|(_, response)| response.error_code.is_none()).ok_or_else(invalid)?;
    Ok(NodeApiVersions::listed(
        response.api_keys.iter().map(|api| (ApiKey(api.api_key), api.min_version, api.max_version)),
    ))
}

fn fault(kind: MirrorFaultKind, detail: &str) -> MirrorFault {
    let printable = detail.chars().map(|character| if character.is_control() { ' ' } else { character });
    MirrorFault { kind, detail: printable.take(DETAIL_CHARS_MAX).collect() }
}

fn unreachable(detail: &str) -> MirrorFault {
    fault(MirrorFaultKind::Unreachable, detail)
}

fn unauthenticated(detail: &str) -> MirrorFault {
    fault(MirrorFaultKind::Authentication, detail)
}

fn timed_out() -> MirrorFault {
    unreachable("the request timed out")
}

fn of_io(error: &io::Error) -> MirrorFault {
    if is_closed(error) { unreachable("the source closed the connection") } else { unreachable(&error.to_string()) }
}

/// The fault before the first response, when a listener with another security protocol is a likely cause.
fn of_handshake(error: &io::Error) -> MirrorFault {
    // With TLS 1.3, a client learns only at its first read that its certificate was rejected.
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(alert) => unauthenticated(&format!("TLS handshake failed: {}", tls::explain(alert))),
        None => unreachable(&format!("{}; check that security.protocol matches the listener", of_io(error).detail)),
    }
}
