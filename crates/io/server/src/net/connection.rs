//! One connection: reads requests, and writes the responses in the same order.
//!
//! The task reads from its socket, passes each complete request to the node as soon as the [order](Pipeline)
//! allows, and sends the responses that are ready. Two more rules shape it:
//!
//! - A half-close does not cancel anything: the client still gets all responses before the connection ends. But a
//!   client that closes while a quota mutes it for long has given up, unless it writes with acks=0. Some
//!   transactional requests also [expire](has_expired).
//! - The task stops reading while the client does not take its responses, or has sent more requests than may run at
//!   once. It also waits for memory, if the [request budget](super::request_budget) is exhausted.
//!
//! On a listener with TLS, the bytes from the socket are decrypted into the buffer for requests, and responses are
//! encrypted before they are sent. Everything else is the same.
//!
//! A single timer covers whatever is due first: the deadline of the next response, or the end of an idle connection.

use std::{
    future::{Future, poll_fn},
    io,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, ready},
};

use protocol::{
    api::{FRAME_SIZE_LEN, NextFrame, next_frame},
    types::Monotonic,
};
use tokio::time::Sleep;

use super::{
    Shared,
    abandoned::Wait,
    buffers::{Buffer, BufferPool, READ_SIZE},
    certificates::CrlVersion,
    connection_quotas::QuotaPermit,
    connection_slots::ConnectionSlot,
    output::{Output, WriteStatus, load_into_page_cache},
    pool::Socket,
    request_budget::{Lane, Reservation},
    request_times::RequestTimer,
    tls::{Failure, Tls},
    unauthenticated::{CloseHandle, LoginMemory},
};
use broker::{
    authenticator::{
        self, AUTHENTICATION_FAILED_REASON, AUTHENTICATION_TIMEOUT_MS, Authenticator, UNAUTHENTICATED_REQUEST_REASON,
    },
    dispatch::{
        CUT_OFF_REASON, UNSUPPORTED_VERSION_REASON, expects_no_response, handle_request, record_handler_time,
        throttled_until,
    },
    pipeline::{Pipeline, has_expired},
};
use server_common::{Peer, ResponseAction};

mod encrypted;
mod intake;

/// A buffer with this much free space does not grow before a read.
const READ_SPARE_MIN: usize = READ_SIZE / 4;

/// A client that has sent this much has probably sent more while its requests were handled.
const STREAMING_MIN: usize = 8 * 1024;

/// How much of a TLS handshake is not counted as memory. rustls keeps what a client sends beyond the usual, such as
/// padding in its hello or in its certificates.
const USUAL_HANDSHAKE: usize = 8 * 1024;

/// How long a client may take to read why its handshake has failed. If the connection were closed at once, it might
/// only see a reset, and try again for ever.
const LINGER: std::time::Duration = std::time::Duration::from_secs(1);

/// A mute that is longer is not that of a full disk, nor of the time in handlers.
const LONG_MUTE_MS: u64 = 1000;

/// A closed connection is not kept longer for its first Produce, or a client above its quota could pile them up.
const THROTTLE_MS_MAX: u64 = 60_000;

const STALLED_REQUEST_REASON: &str = "a request stalled while other connections were waiting for its memory";

const ABANDONED_REASON: &str = "a request was waiting for a stalled disk";

const EXPIRED_REASON: &str = "the client disconnected before its transactional request started";

const TLS_ON_PLAINTEXT_REASON: &str = "the client uses TLS, but the listener does not: change its security.protocol";

/// What a connection counts for.
#[derive(Debug)]
pub struct Admission {
    pub(super) handle: Arc<CloseHandle>,
    pub(super) slot: ConnectionSlot,
    pub(super) permit: QuotaPermit,
    /// The budget for what it holds before its login.
    pub(super) login_memory: Arc<LoginMemory>,
}

/// Why a connection ended.
enum CloseReason {
    /// The client has closed the connection, and has all its responses.
    Finished,
    /// The client has been silent for too long.
    Idle,
    /// The node closed the connection, for this reason.
    Closed(&'static str),
    /// The client and the node do not agree about TLS.
    Tls(Failure),
    /// The network failed.
    Io(io::Error),
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<Failure> for CloseReason {
    fn from(failure: Failure) -> Self {
        Self::Tls(failure)
    }
}

/// Whether the first bytes are those of a TLS handshake, and not the size of a request.
fn tries_tls(size: i32) -> bool {
    const HANDSHAKE_TLS: i32 = 0x1603;
    size >> 16 == HANDSHAKE_TLS
}

struct Connection {
    socket: Socket,
    /// `None` on a listener without TLS.
    tls: Option<Box<Tls>>,
    crl_version: CrlVersion,
    peer: Peer,
    /// `None` if the listener has no logins. In a box, because most connections of a large cluster are idle.
    authenticator: Option<Box<Authenticator>>,
    shared: Arc<Shared>,
    buffer: Buffer,
    /// For the first request in the buffer.
    reservation: Reservation,
    pipeline: Pipeline,
    wait: Arc<Wait>,
    request_timer: RequestTimer,
    /// Until when a mute or an earlier request may have held up the next one.
    last_blocked_at: Monotonic,
    /// Until when its first Produce waits for the debt of its client.
    throttled_until: Option<Monotonic>,
    /// Whether it has had a Produce with acks=0. Such a client takes what it has sent for written.
    uses_acks_zero: bool,
    output: Output,
    timer: Pin<Box<Sleep>>,
    /// When the timer fires; `None` if it is not set. It may fire too early, but never too late.
    timer_deadline: Option<Monotonic>,
    /// When the client connected.
    opened_at: Monotonic,
    /// When bytes were last received.
    last_received: Monotonic,
    /// The client has closed its sending side.
    input_closed: bool,
    admission: Admission,
    /// Which budget has its buffers. The state of its login cannot tell: that also changes when the connection fails.
    counts_as_unauthenticated: bool,
    /// The bytes that were received during the TLS handshake.
    handshake_bytes: usize,
    /// The bytes that [`Admission::login_memory`] counts for it.
    login_bytes: usize,
}

/// Serves a connection until it ends.
pub async fn serve(socket: Socket, peer: Peer, shared: Arc<Shared>, admitted: Admission) {
    let active = shared.clock.now().mono;
    let lists_seen = shared.certificates.crl_version();
    let tls = match shared.certificates.server_configs(&peer.listener).map(Tls::new).transpose() {
        Ok(tls) => tls.map(Box::new),
        Err(error) => {
            if shared.node.clients.logins.may_log(peer.address.ip(), "cannot start TLS", shared.clock.now()) {
                tracing::error!(listener = %peer.listener, %error, "cannot start TLS");
            }
            return;
        }
    };
    shared.connections.fetch_add(1, Ordering::Relaxed);
    {
        let mut all = shared.connections_by_listener.lock();
        let connections = all.entry(Arc::clone(&peer.listener)).or_default();
        (connections.open, connections.opened) = (connections.open + 1, connections.opened + 1);
    }
    let requires_authentication = shared.node.clients.logins.requires_authentication(&peer.listener);
    let wait = Wait::new(socket.downgrade(), peer.is_follower.clone());
    if !peer.is_controller_listener {
        shared.waits.insert(admitted.handle.number, &wait);
    }
    let mut connection = Connection {
        socket,
        tls,
        crl_version: lists_seen,
        authenticator: requires_authentication.then(|| Box::new(Authenticator::new(active))),
        peer,
        shared: Arc::clone(&shared),
        buffer: Buffer::default(),
        reservation: Reservation::default(),
        pipeline: Pipeline::default(),
        wait,
        request_timer: RequestTimer::default(),
        last_blocked_at: active,
        throttled_until: None,
        uses_acks_zero: false,
        output: Output::default(),
        timer: Box::pin(tokio::time::sleep(std::time::Duration::ZERO)),
        timer_deadline: None,
        opened_at: active,
        last_received: active,
        input_closed: false,
        admission: admitted,
        counts_as_unauthenticated: false,
        handshake_bytes: 0,
        login_bytes: 0,
    };
    connection.counts_as_unauthenticated = connection.is_unauthenticated();
    let end = connection.run().await;
    let address = connection.peer.address;
    match &end {
        CloseReason::Finished => tracing::trace!(%address, "connection ended"),
        CloseReason::Idle => tracing::debug!(%address, "closed an idle connection"),
        // The log has a line about these already.
        CloseReason::Closed(
            reason @ (UNSUPPORTED_VERSION_REASON
            | CUT_OFF_REASON
            | ABANDONED_REASON
            | AUTHENTICATION_FAILED_REASON
            | UNAUTHENTICATED_REQUEST_REASON),
        ) => tracing::debug!(%address, reason, "connection closed"),
        CloseReason::Closed(reason) => {
            if shared.node.clients.logins.may_log(address.ip(), reason, shared.clock.now()) {
                tracing::info!(%address, reason, "connection closed");
            }
        }
        CloseReason::Tls(failure) => {
            let kind = if matches!(failure, Failure::NotTls) { "no TLS" } else { "failed TLS handshake" };
            shared.node.clients.logins.failed(&connection.peer, kind, &failure.to_string(), shared.clock.now());
        }
        CloseReason::Io(error) => tracing::debug!(%address, %error, "connection lost"),
    }
    connection.close(&end).await;
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.peer.is_controller_listener {
            self.shared.node.controller.connection_ended(self.peer.address, self.shared.clock.now().mono);
        } else {
            self.shared.waits.remove(self.admission.handle.number);
            self.shared.node.coordinators.share_partitions.disconnected(&self.peer.address, self.shared.clock.now());
        }
        let buffers = self.buffer_pool();
        for buffer in self.buffers_mut() {
            buffers.release(buffer);
        }
        self.update_login_bytes(0);
        self.shared.connections.fetch_sub(1, Ordering::Relaxed);
        if let Some(connections) = self.shared.connections_by_listener.lock().get_mut(&self.peer.listener) {
            connections.open -= 1;
        }
    }
}

impl Connection {
    async fn run(&mut self) -> CloseReason {
        loop {
            self.socket.pool().next_turn().await;
            if self.is_revoked() {
                return CloseReason::Closed("the peer's certificate is revoked");
            }
            self.start_requests();
            self.track_authentication_memory();
            let has_responses = self.pipeline.is_ready();
            while let Some(response) = self.pipeline.pop() {
                if let Some(metrics) = &self.shared.request_metrics {
                    self.request_timer.on_send_start(metrics, &response, self.shared.clock.mono());
                }
                if let Err(error) = self.output.push(response) {
                    return CloseReason::Io(error);
                }
            }
            if let Err(end) = self.flush().await {
                return end;
            }
            if let Some(metrics) = &self.shared.request_metrics {
                self.request_timer.on_send_end(metrics, || self.shared.clock.mono());
            }
            if has_responses || self.pipeline.is_empty() {
                self.wait.restart((!self.pipeline.is_empty()).then(|| self.shared.clock.mono()));
            }
            if self.pipeline.is_empty() {
                match self.pipeline.close_reason() {
                    Some(reason) => return CloseReason::Closed(reason),
                    None if self.input_closed && !self.has_complete_request() => {
                        return CloseReason::Finished;
                    }
                    None => {}
                }
            }
            if let Err(end) = self.next_event().await {
                return end;
            }
        }
    }

    /// Lets a client that tries TLS read how its handshake ends. Closing a socket with unread bytes would reset it.
    async fn close(&mut self, end: &CloseReason) {
        if self.close_encrypted(end) || matches!(end, CloseReason::Closed(TLS_ON_PLAINTEXT_REASON)) {
            _ = tokio::time::timeout(LINGER, self.socket.drain()).await;
        }
    }

    fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_handshaking())
    }

    /// Whether the client still has to log in.
    fn is_unauthenticated(&self) -> bool {
        self.is_handshaking()
            || self.authenticator.as_ref().is_some_and(|authenticator| !authenticator.is_authenticated())
    }

    /// Counts it and its buffers among those of clients that have logged in, if it just did.
    fn promote_if_authenticated(&mut self) {
        if self.counts_as_unauthenticated && !self.is_unauthenticated() {
            self.counts_as_unauthenticated = false;
            let shared = Arc::clone(&self.shared);
            for buffer in self.buffers_mut() {
                shared.buffers.transfer_from(buffer, &shared.login_buffers);
            }
            self.update_login_bytes(0);
            self.admission.permit.note_login();
            if self.authenticator.is_some() || self.tls.as_ref().is_some_and(|tls| !tls.certificates().is_empty()) {
                self.admission.slot.note_login();
            }
        }
    }

    /// Counts the memory of an unfinished login. Call it before the task waits.
    fn track_authentication_memory(&mut self) {
        if self.counts_as_unauthenticated {
            let buffers: usize = self.buffers_mut().map(|buffer| buffer.capacity()).sum();
            self.update_login_bytes(buffers + self.handshake_bytes.saturating_sub(USUAL_HANDSHAKE));
        }
    }

    fn update_login_bytes(&mut self, bytes: usize) {
        if std::mem::replace(&mut self.login_bytes, bytes) == bytes {
            return;
        }
        let (now, address) = (self.shared.clock.now(), self.peer.address);
        let closed = self.admission.login_memory.set_usage(&self.admission.handle, bytes, now.mono);
        if closed > 0 && self.shared.node.clients.logins.may_log(address.ip(), "memory of logins", now) {
            tracing::info!(
                %address, closed,
                "pending authentications reached their memory limit; closed older connections"
            );
        }
    }

    /// Its buffers.
    fn buffers_mut(&mut self) -> impl Iterator<Item = &mut Buffer> {
        std::iter::once(&mut self.buffer).chain(self.tls.iter_mut().flat_map(|tls| tls.buffers()))
    }

    /// The largest request that the client may send now.
    fn max_frame_size(&self) -> usize {
        let max = self.shared.limits.request_bytes_max;
        let login_max = self.authenticator.as_ref().map_or(authenticator::FRAME_MAX, |login| login.frame_max());
        if self.is_unauthenticated() { max.min(login_max) } else { max }
    }

    /// Where its buffers are from.
    fn buffer_pool(&self) -> Arc<BufferPool> {
        Arc::clone(if self.counts_as_unauthenticated { &self.shared.login_buffers } else { &self.shared.buffers })
    }

    fn has_complete_request(&self) -> bool {
        matches!(next_frame(self.buffer.bytes(), self.max_frame_size()), NextFrame::Whole(_))
    }

    /// Whether its buffer may have records that the client takes for written.
    fn has_acks_zero_records(&self) -> bool {
        let next = self.buffer.bytes().get(FRAME_SIZE_LEN..);
        next.is_some_and(|frame| self.uses_acks_zero || expects_no_response(frame))
    }

    /// Whether the client has closed the connection during a long mute, and no longer wants what it has sent.
    fn has_given_up(&self, cx: &Context<'_>, now: Monotonic) -> io::Result<bool> {
        let muted_until = self.pipeline.muted_until().max(self.throttled_until);
        let is_long = muted_until.is_some_and(|until| until > now.plus_ms(LONG_MUTE_MS));
        let is_hopeless = self.throttled_until.is_some_and(|until| until > now.plus_ms(THROTTLE_MS_MAX));
        if !is_long || !self.pipeline.is_empty() || self.has_acks_zero_records() && !is_hopeless {
            return Ok(false);
        }
        Ok(self.input_closed || !self.wants_input() && self.socket.poll_closed(cx)?)
    }

    fn is_closed(&self) -> bool {
        self.input_closed || self.socket.is_closed().unwrap_or(true)
    }

    /// Whether the next request is complete and may be started now.
    fn can_start_next(&self) -> bool {
        let next = next_frame(self.buffer.bytes(), self.max_frame_size());
        matches!(next, NextFrame::Whole(frame) if self.pipeline.may_start(frame))
    }

    /// Starts all complete requests that may be started.
    fn start_requests(&mut self) {
        if let Some(login) = self.authenticator.as_mut().filter(|login| login.is_waiting())
            && let Some(action) =
                login.resume(&self.shared.node.clients.logins, &mut self.peer, self.shared.clock.now())
        {
            self.pipeline.push(action);
        }
        let mut consumed = 0;
        while self.pipeline.close_reason().is_none() {
            match next_frame(&self.buffer.bytes()[consumed..], self.max_frame_size()) {
                NextFrame::Refused { size } if tries_tls(size) => self.pipeline.close(TLS_ON_PLAINTEXT_REASON),
                NextFrame::Refused { .. } => self.pipeline.close("invalid request size"),
                NextFrame::Whole(_) if self.wait.is_abandoned() => self.pipeline.close(ABANDONED_REASON),
                NextFrame::Whole(frame) if has_expired(frame, || self.is_closed()) => {
                    self.pipeline.close(EXPIRED_REASON)
                }
                NextFrame::Whole(frame) if self.pipeline.may_start(frame) => {
                    let Shared { node, clock, request_metrics: requests, .. } = &*self.shared;
                    let now = clock.now();
                    // A request with a reservation has passed this check before it reserved, and must not wait now.
                    let is_reserved = consumed == 0 && self.reservation.is_held();
                    self.throttled_until = throttled_until(node, &mut self.peer, frame, now).filter(|_| !is_reserved);
                    if let Some(until) = self.throttled_until {
                        // The quota may be raised meanwhile.
                        self.pipeline.mute(until.min(now.mono.plus_ms(LONG_MUTE_MS)));
                        break;
                    }
                    self.peer.fail_on_stalled_disk = is_reserved && self.reservation.lane() == Some(Lane::Overflow);
                    consumed += FRAME_SIZE_LEN + frame.len();
                    self.wait.note_request(now.mono);
                    let action = handle_request(node, &mut self.peer, self.authenticator.as_deref_mut(), frame, now);
                    record_handler_time(node, &mut self.peer, || clock.mono().since(now.mono), now);
                    if let Some(metrics) = requests.as_ref().filter(|_| !matches!(action, ResponseAction::Close(_))) {
                        let is_follower = self.peer.is_follower.get() || self.peer.is_controller_listener;
                        let request = (frame, is_follower, !matches!(action, ResponseAction::NoResponse));
                        self.request_timer.on_handled(
                            metrics,
                            request,
                            [self.last_received.max(self.last_blocked_at), now.mono, clock.mono()],
                        );
                    }
                    self.uses_acks_zero |= matches!(action, ResponseAction::NoResponse);
                    self.pipeline.push(action);
                    self.pipeline.mute(self.peer.take_muted_until());
                }
                NextFrame::Incomplete { .. } | NextFrame::Whole(_) => break,
            }
        }
        if consumed > 0 && !self.is_unauthenticated() {
            self.admission.slot.note_request();
        }
        if consumed >= STREAMING_MIN {
            self.socket.expect_more();
        }
        self.buffer.consume(consumed);
        if consumed > 0 || self.pipeline.close_reason().is_some() {
            self.release_reservation();
        }
        self.promote_if_authenticated();
        if self.pipeline.close_reason().is_some() {
            let buffers = self.buffer_pool();
            buffers.release(&mut self.buffer);
        }
    }

    async fn flush(&mut self) -> Result<(), CloseReason> {
        if self.output.has_files() {
            self.socket.pool().wake_idle_thread();
        }
        loop {
            let buffers = self.buffer_pool();
            let progress = match self.tls.as_deref_mut() {
                None => self.output.write_some(&self.socket)?,
                Some(tls) => self.output.write_encrypted(tls, &self.socket, &buffers)?,
            };
            match progress {
                WriteStatus::Done => return Ok(()),
                WriteStatus::WouldBlock => self.wait_until_writable().await?,
                WriteStatus::NotCached(range) => match load_into_page_cache(range, &self.shared.download_runtime).await
                {
                    Ok(read) => read?,
                    Err(_) => return Err(CloseReason::Closed("the node is shutting down")),
                },
            }
        }
    }

    /// Waits for the client to read its responses. Meanwhile, it must not keep request memory from others.
    async fn wait_until_writable(&mut self) -> Result<(), CloseReason> {
        self.reservation.stop_waiting();
        let clock = self.shared.clock;
        let idle_at = self.shared.limits.idle.map(|idle| clock.mono() + idle);
        loop {
            let now = clock.mono();
            if idle_at.is_some_and(|at| at <= now) {
                return Err(CloseReason::Closed("the client is not reading its responses"));
            }
            if self.reservation.blocks_others(self.buffer.len(), now) {
                return Err(CloseReason::Closed(STALLED_REQUEST_REASON));
            }
            let Some(deadline) = idle_at.into_iter().chain(self.reservation.deadline()).min() else {
                return Ok(self.socket.writable().await?);
            };
            if let Ok(writable) = tokio::time::timeout(deadline.since(now), self.socket.writable()).await {
                return Ok(writable?);
            }
        }
    }

    /// Waits until there is something to do.
    ///
    /// When a response that [may grow](Pipeline::may_grow) could be ready, other connections run first, so that the
    /// response includes what they have just received. Under load, followers therefore fetch many batches at once.
    async fn next_event(&mut self) -> Result<(), CloseReason> {
        loop {
            let mut is_woken = false;
            let event = poll_fn(|cx| {
                if std::mem::replace(&mut is_woken, true) && self.pipeline.may_grow() {
                    return Poll::Ready(None);
                }
                self.poll_event(cx).map(Some)
            });
            match event.await {
                Some(event) => return event,
                None => self.socket.pool().let_others_run().await,
            }
        }
    }

    /// Waits for a response to send, a request to start, or the end of the connection.
    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        loop {
            let now = self.shared.clock.now();
            if !self.pipeline.is_empty() {
                self.last_blocked_at = now.mono;
            }
            if let Err(reason) = self.pipeline.poll(now, cx.waker()) {
                return Poll::Ready(Err(CloseReason::Closed(reason)));
            }
            self.last_blocked_at = self.pipeline.muted_until().unwrap_or(self.last_blocked_at);
            if self.pipeline.is_ready() || self.can_start_next() {
                return Poll::Ready(Ok(()));
            }
            if self.has_given_up(cx, now.mono)? {
                return Poll::Ready(Err(CloseReason::Finished));
            }
            let wants_input = self.wants_input();
            if !wants_input {
                self.wait.wake_if_abandoned(cx.waker());
            }
            // This is no half-close: the client retries elsewhere, so its waiting requests have to end here.
            if self.wait.is_abandoned() {
                return Poll::Ready(Err(CloseReason::Closed(ABANDONED_REASON)));
            }
            if self.reservation.is_waiting() && !(wants_input && self.may_reserve()) {
                self.reservation.stop_waiting();
            }
            if self.pipeline.is_empty() && !(self.pipeline.is_muted() && self.has_acks_zero_records()) {
                self.admission.slot.note_idle(now.mono);
            }
            if wants_input
                && let Poll::Ready(read) = if self.tls.is_some() {
                    self.poll_read_encrypted(cx, now.mono)
                } else {
                    self.poll_read(cx, now.mono)
                }
            {
                return Poll::Ready(read);
            }
            if !self.has_complete_request() && self.reservation.blocks_others(self.buffer.len(), now.mono) {
                return Poll::Ready(Err(CloseReason::Closed(STALLED_REQUEST_REASON)));
            }
            let Some(deadline) = self.next_deadline() else { return Poll::Pending };
            if self.login_deadline().is_some_and(|deadline| deadline <= now.mono) {
                return Poll::Ready(Err(CloseReason::Closed("the client did not authenticate within 30 seconds")));
            }
            if deadline <= now.mono {
                return Poll::Ready(if self.pipeline.is_empty() { Err(CloseReason::Idle) } else { Ok(()) });
            }
            if self.timer_deadline.is_none_or(|armed| armed > deadline) {
                self.timer.as_mut().reset(tokio::time::Instant::now() + deadline.since(now.mono));
                self.timer_deadline = Some(deadline);
            }
            if self.timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
            self.timer_deadline = None;
        }
    }

    /// The earliest deadline of the pipeline. If it has nothing to wait for, when the connection counts as idle.
    fn next_deadline(&self) -> Option<Monotonic> {
        let deadline = if self.pipeline.is_empty() && !self.pipeline.is_muted() {
            let idle = self.shared.limits.idle.filter(|_| !self.reservation.is_waiting());
            idle.map(|idle| self.last_received.max(self.last_blocked_at) + idle)
        } else {
            self.pipeline.deadline()
        };
        deadline.into_iter().chain(self.login_deadline()).chain(self.reservation_deadline()).min()
    }

    /// When the client must have logged in. A failed login only waits for its response.
    fn login_deadline(&self) -> Option<Monotonic> {
        match &self.authenticator {
            Some(authenticator) => authenticator.deadline(),
            None => self.is_handshaking().then(|| self.opened_at.plus_ms(AUTHENTICATION_TIMEOUT_MS)),
        }
    }

    /// Reads from the socket until there is something to do.
    fn poll_read(&mut self, cx: &mut Context<'_>, now: Monotonic) -> Poll<Result<(), CloseReason>> {
        loop {
            let Some(allowance) = ready!(self.poll_allowance(cx, now))? else { return Poll::Ready(Ok(())) };
            if !self.buffer.ensure_spare(allowance.growth.min(READ_SPARE_MIN)) {
                self.buffer_pool().grow(&mut self.buffer, allowance.growth);
            }
            let spare = self.buffer.spare_mut();
            let most = spare.len().min(allowance.bytes);
            match self.socket.read(&mut spare[..most])? {
                Some(0) => {
                    self.input_closed = true;
                    return Poll::Ready(Ok(()));
                }
                Some(count) => {
                    self.buffer.filled(count);
                    self.last_received = now;
                }
                None => {}
            }
        }
    }
}
