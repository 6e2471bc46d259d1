//! Decides how much a connection may read, within the [request budget](crate::net::request_budget).

use std::task::{Context, Poll, ready};

use protocol::{
    api::{FRAME_SIZE_LEN, NextFrame, next_frame},
    types::Monotonic,
};

use super::Connection;
use crate::net::{
    buffers::READ_SIZE,
    request_budget::{Lane, Reservation},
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
            matches!(next_frame(self.buffer.bytes(), self.frame_max()), NextFrame::Incomplete { .. })
                && (self.counts_as_unauthenticated || self.reservation.is_held() || self.may_reserve())
        };
        !self.input_closed && self.pipeline.closing().is_none() && (self.read_ahead() > 0 || may_complete())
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
        let size = match next_frame(self.buffer.bytes(), self.frame_max()) {
            NextFrame::Incomplete { needed } => needed,
            NextFrame::Whole(_) if ahead > 0 => received,
            NextFrame::Whole(_) | NextFrame::Refused { .. } => return Poll::Ready(Ok(None)),
        };
        // Neither allocate nor reserve before there is something to read.
        if !self.socket.may_read() && !self.reservation.is_waiting() {
            if self.can_start_next() {
                return Poll::Ready(Ok(None));
            }
            self.settle();
            self.socket.wake_when_readable(cx)?;
            return Poll::Pending;
        }
        let missing = size - received;
        if self.counts_as_unauthenticated {
            let growth = missing.clamp(LOGIN_SIZE, received.max(LOGIN_SIZE));
            return Poll::Ready(Ok(Some(Allowance { bytes: missing.max(LOGIN_SIZE), growth })));
        }
        let needs_reservation = self.reservation.is_waiting() || received >= READ_SIZE || ahead == 0;
        if missing > 0 && needs_reservation && !self.reservation.is_held() && self.may_reserve() {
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

    fn poll_reserve(&mut self, cx: &mut Context<'_>, size: usize, now: Monotonic) -> Poll<()> {
        let lane = Lane::of(self.peer.is_controller, self.header(), size);
        if self.reservation.poll_acquire(cx, &self.shared.request_budget, (lane, size), now).is_pending() {
            // The client is waiting for the node, so its connection must not be replaced as idle.
            self.admitted.seat.note_request();
            self.settle();
            return Poll::Pending;
        }
        self.shared.buffers.set_reserved(&mut self.buffer, size);
        self.active = now;
        Poll::Ready(())
    }

    /// Releases the reservation of a request that was handled or abandoned.
    pub(super) fn release_reservation(&mut self) {
        if self.reservation.is_held() {
            self.shared.buffers.set_reserved(&mut self.buffer, 0);
            if self.shared.buffers.is_exhausted() {
                self.shared.buffers.settle(&mut self.buffer);
            }
        }
        self.reservation = Reservation::default();
    }

    /// Shrinks the buffers before the task waits.
    fn settle(&mut self) {
        let buffers = self.buffers();
        for buffer in self.held() {
            buffers.settle(buffer);
        }
        self.count_login();
    }
}
