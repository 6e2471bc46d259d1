//! What differs on a connection with TLS.

use std::task::{Context, Poll, ready};

use protocol::types::Monotonic;

use super::{CloseReason, Connection, READ_SIZE};

/// The least that is read at once after the handshake. A record can only be decrypted whole, whatever the budget is.
const READ_MIN: usize = 4096;

/// How much is read at once during a TLS handshake. A client's first message has up to 2 KiB.
const HANDSHAKE_SIZE: usize = 2048;

impl Connection {
    /// Does the same as [`poll_read`](Self::poll_read) over TLS.
    pub(super) fn poll_read_encrypted(
        &mut self,
        cx: &mut Context<'_>,
        now: Monotonic,
    ) -> Poll<Result<(), CloseReason>> {
        loop {
            let Some(allowance) = ready!(self.poll_allowance(cx, now))? else { return Poll::Ready(Ok(())) };
            let (buffers, was_unauthenticated, was_handshaking) =
                (self.buffer_pool(), self.is_unauthenticated(), self.is_handshaking());
            let Some(tls) = self.tls.as_deref_mut() else { return Poll::Ready(Ok(())) };
            let received = tls.received();
            // A record may be left from the last time.
            let most = if was_unauthenticated { HANDSHAKE_SIZE } else { allowance.bytes.max(READ_MIN) };
            buffers.grow(received, most.min(READ_SIZE / 2));
            let room = received.spare_mut();
            let most = room.len().min(most);
            match self.socket.read(&mut room[..most])? {
                Some(0) => {
                    self.input_closed = true;
                    return Poll::Ready(Ok(()));
                }
                Some(count) => {
                    received.filled(count);
                    self.handshake_bytes += if was_handshaking { count } else { 0 };
                }
                None => continue,
            }
            self.last_received = now;
            // As without TLS, memory grows with what has arrived, whatever size was announced.
            let arrived = received.len();
            if !self.buffer.ensure_spare(arrived) {
                let growth = if self.buffer.is_empty() { arrived } else { allowance.growth.max(arrived) };
                buffers.grow(&mut self.buffer, growth);
            }
            tls.decrypt(&mut self.buffer, &buffers)?;
            self.input_closed |= tls.has_ended();
            let has_response = tls.encrypted_len() > 0;
            if was_handshaking && !self.is_handshaking() {
                self.identify()?;
            }
            self.promote_if_authenticated();
            if has_response || self.input_closed {
                return Poll::Ready(Ok(()));
            }
        }
    }

    /// Whether the certificate of the client was revoked after its handshake began.
    pub(super) fn is_revoked(&mut self) -> bool {
        let Some(tls) = self.tls.as_ref().filter(|tls| !tls.is_handshaking()) else { return false };
        self.shared.certificates.has_revoked_client(&self.peer.listener, tls.certificates(), &mut self.crl_version)
    }

    /// Notes who the client is, by its certificate. If it also has to log in, only the login counts.
    fn identify(&mut self) -> Result<(), CloseReason> {
        let (None, Some(tls)) = (&self.authenticator, &self.tls) else { return Ok(()) };
        let subject = tls.certificates().first().map(|own| tls::subject(own).unwrap_or_default());
        let (logins, now) = (&self.shared.node.clients.logins, self.shared.clock.now());
        logins.certified(&mut self.peer, subject.as_deref(), now).map_err(CloseReason::Closed)
    }

    /// Tells a client with TLS that the connection ends. Returns whether it was told why its handshake has failed.
    pub(super) fn close_encrypted(&mut self, end: &CloseReason) -> bool {
        let buffers = self.buffer_pool();
        let Some(tls) = self.tls.as_deref_mut() else { return false };
        if !matches!(end, CloseReason::Tls(_)) {
            tls.close(&buffers);
        }
        let is_told = tls.send(&self.socket, &buffers).is_ok() && matches!(end, CloseReason::Tls(_));
        self.buffers_mut().for_each(|buffer| buffers.release(buffer));
        is_told
    }
}
