//! Decides how much a connection may read, within the [request budget](crate::net::request_budget).

use std::task::{Context, Poll, ready};

use broker::dispatch::{expects_no_response, partial_throttled_until};
use protocol::{
    api::{ApiKey, FRAME_SIZE_LEN, NextFrame, next_frame},
    types::Monotonic,
};

use super::{Connection, LONG_MUTE_MS};
use crate::net::{
    buffers::READ_SIZE,
    listener::is_only_for_nodes,
    request_budget::{Lane, RECHECK_MS, Reservation, Sender, has_key},
};

/// How much is read at once from a client that has not authenticated. SASL requests are smaller.
const LOGIN_SIZE: usize = 1024;

/// What the next read may take.
pub(super) struct Allowance {
    /// The most bytes to read.
    pub(super) bytes: usize,
    /// How much the buffer grows if it is full. It at most doubles, whatever size the client has announced.
    pub(super) growth: usize,
}

impl Connection {
    /// Whether [`poll_allowance`](Self::poll_allowance) would let it read, or queue it for memory.
    pub(super) fn wants_input(&self) -> bool {
        let may_complete = || {
            matches!(next_frame(self.buffer.bytes(), self.max_frame_size()), NextFrame::Incomplete { .. })
                && (self.counts_as_unauthenticated || self.reservation.is_held() || self.may_reserve())
        };
        !self.input_closed && self.pipeline.close_reason().is_none() && (self.read_ahead() > 0 || may_complete())
    }

    /// Whether the next request could start once it is complete. Otherwise it would hold memory while it waits.
    pub(super) fn may_reserve(&self) -> bool {
        self.pipeline.may_start(self.header())
    }

    /// The received part of the next request.
    fn header(&self) -> &[u8] {
        self.buffer.bytes().get(FRAME_SIZE_LEN..).unwrap_or_default()
    }

    /// How much it may read that no reservation covers.
    fn read_ahead(&self) -> usize {
        match () {
            () if self.reservation.is_held() => 0,
            () if self.counts_as_unauthenticated => self.shared.login_buffers.read_ahead(&self.buffer).min(LOGIN_SIZE),
            () => self.shared.buffers.read_ahead(&self.buffer),
        }
    }

    /// Waits until the socket may have bytes, and there is memory for them. `None` if the buffered requests have to be
    /// handled first.
    pub(super) fn poll_allowance(
        &mut self,
        cx: &mut Context<'_>,
        now: Monotonic,
    ) -> Poll<std::io::Result<Option<Allowance>>> {
        let (received, ahead) = (self.buffer.len(), self.read_ahead());
        let size = match next_frame(self.buffer.bytes(), self.max_frame_size()) {
            NextFrame::Incomplete { needed } => needed,
            NextFrame::Whole(_) if ahead > 0 => received,
            NextFrame::Whole(_) | NextFrame::Refused { .. } => return Poll::Ready(Ok(None)),
        };
        // Neither allocate nor reserve before there is something to read.
        if !self.socket.may_read() && !self.reservation.is_waiting() {
            if self.can_start_next() {
                return Poll::Ready(Ok(None));
            }
            self.shrink_buffers();
            self.socket.wake_when_readable(cx)?;
            return Poll::Pending;
        }
        let missing = size - received;
        if self.counts_as_unauthenticated {
            let growth = missing.clamp(LOGIN_SIZE, received.max(LOGIN_SIZE));
            return Poll::Ready(Ok(Some(Allowance { bytes: missing.max(LOGIN_SIZE), growth })));
        }
        let needs_reservation = self.reservation.is_waiting() || received >= READ_SIZE || ahead == 0;
        if missing > 0
            && needs_reservation
            && !self.reservation.is_held()
            && self.may_reserve()
            && !self.mute_if_throttled(size)
        {
            ready!(self.poll_reserve(cx, size, now));
        }
        // Read a large request exactly to its end, because any bytes after it would have to be moved.
        Poll::Ready(Ok(if self.reservation.is_held() {
            Some(Allowance { bytes: missing, growth: missing.min(received.max(READ_SIZE)) })
        } else {
            let bytes = if missing > READ_SIZE / 2 { missing.min(ahead) } else { ahead };
            (bytes > 0).then_some(Allowance { bytes, growth: bytes })
        }))
    }

    /// Mutes the connection if the next request, of `size` bytes, has to wait for its client's quota. That wait must
    /// come before the reservation, or throttled clients would hold the memory of all others.
    fn mute_if_throttled(&mut self, size: usize) -> bool {
        let (now, start) = (self.shared.clock.now(), self.buffer.bytes().get(FRAME_SIZE_LEN..).unwrap_or_default());
        let size = size.saturating_sub(FRAME_SIZE_LEN);
        self.throttled_until = partial_throttled_until(&self.shared.node, &mut self.peer, start, size, now);
        let Some(until) = self.throttled_until else { return false };
        // The quota may be raised meanwhile.
        self.pipeline.mute(until.min(now.mono.plus_ms(LONG_MUTE_MS)));
        self.reservation.stop_waiting();
        true
    }

    fn sender(&self) -> Sender {
        let peer = &self.peer;
        if peer.is_controller_listener {
            Sender::ToController
        } else if peer.is_follower.get()
            || peer.is_node()
            || is_only_for_nodes(&self.shared.node.config, &peer.listener)
        {
            Sender::Broker
        } else {
            Sender::Client
        }
    }

    /// Whether the next request may be waiting for memory that handlers hold while they are blocked on a disk.
    fn should_overflow(&self) -> bool {
        matches!(self.reservation.lane(), Some(Lane::Small | Lane::Produce))
            && has_key(self.header(), ApiKey::PRODUCE)
            && self.shared.node.replicas.dirs.is_any_stalled()
            // The overflow lane rejects batches for stalled disks, and a producer with acks=0 would never retry them.
            && !self.uses_acks_zero
            && !expects_no_response(self.header())
    }

    /// When to check the reservation again. A complete request cannot stall.
    pub(super) fn reservation_deadline(&self) -> Option<Monotonic> {
        if self.reservation.is_waiting() {
            return Some(self.shared.clock.mono().plus_ms(RECHECK_MS));
        }
        self.reservation.deadline().filter(|_| !self.has_complete_request())
    }

    fn poll_reserve(&mut self, cx: &mut Context<'_>, size: usize, now: Monotonic) -> Poll<()> {
        let (lane, budget) = (Lane::of(self.sender(), self.header(), size), &self.shared.request_budget);
        let mut acquired = self.reservation.poll_acquire(cx, budget, (lane, size), now);
        if acquired.is_pending() && self.should_overflow() {
            self.reservation.stop_waiting();
            acquired = self.reservation.poll_acquire(cx, budget, (Lane::Overflow, size), now);
        }
        if acquired.is_pending() {
            // The client is waiting for the node, so its connection must not be replaced as idle.
            self.admission.slot.note_request();
            self.shrink_buffers();
            return Poll::Pending;
        }
        self.shared.buffers.set_reserved(&mut self.buffer, size);
        self.last_received = now;
        Poll::Ready(())
    }

    /// Releases the reservation of a request that was handled or abandoned.
    pub(super) fn release_reservation(&mut self) {
        if self.reservation.is_held() {
            self.shared.buffers.set_reserved(&mut self.buffer, 0);
            if self.shared.buffers.is_exhausted() {
                self.shared.buffers.shrink_idle(&mut self.buffer);
            }
        }
        self.reservation = Reservation::default();
    }

    /// Shrinks the buffers before the task waits.
    fn shrink_buffers(&mut self) {
        let buffers = self.buffer_pool();
        for buffer in self.buffers_mut() {
            buffers.shrink_idle(buffer);
        }
        self.track_authentication_memory();
    }
}
