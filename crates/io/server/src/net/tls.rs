//! TLS on a connection: decrypts what arrives, and encrypts what is sent.
//!
//! rustls has the keys and the state of the handshake. The buffers are the node's own, so that an idle connection holds
//! none, and what all of them hold is counted.
//!
//! After each [`decrypt`](Tls::decrypt), only an incomplete record is left to decrypt. So rustls never finds received
//! data while it encrypts.

use std::{io, os::fd::AsFd as _, sync::Arc};

use tls::ServerConfigs;
use tls::rustls::{
    Error, InvalidMessage, ServerConfig,
    pki_types::CertificateDer,
    server::{ServerConnectionData, UnbufferedServerConnection},
    unbuffered::{ConnectionState, EncodeError, EncodeTlsData, EncryptError, InsufficientSizeError, WriteTraffic},
};

use super::{
    buffers::{Buffer, BufferPool},
    pool::Socket,
};
use crate::platform;

/// The most bytes of a handshake that may wait for its next message. A chain of certificates takes a tenth of this.
const HANDSHAKE_MAX: usize = 64 * 1024;

/// How much is encrypted at once, before it is sent. With what encryption adds to three records, it fits into a buffer
/// of [`READ_SIZE`](super::buffers::READ_SIZE).
pub(super) const ENCRYPTED_AT_ONCE: usize = 3 * 16 * 1024;

/// Why TLS ended a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The client sends something else.
    #[error("the client does not use TLS, but the listener does: change its security.protocol")]
    NotTls,
    /// The client, or what it sent, is not acceptable.
    #[error("TLS: {}", tls::explain(.0))]
    Refused(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => Self::NotTls,
            error => Self::Refused(error),
        }
    }
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        Self::other(failure.to_string())
    }
}

/// The TLS session of one connection.
pub(super) struct Tls {
    session: UnbufferedServerConnection,
    /// The config with the slow groups, until the client's hello shows whether it needs them.
    slow: Option<Arc<ServerConfig>>,
    /// Bytes from the socket that are not decrypted yet.
    received: Buffer,
    /// Encrypted bytes for the socket.
    encrypted: Buffer,
    /// The client has said that it sends no more.
    has_ended: bool,
}

impl Tls {
    pub(super) fn new(configs: ServerConfigs) -> Result<Self, Error> {
        let (session, slow) = (UnbufferedServerConnection::new(configs.usual)?, Some(configs.slow));
        Ok(Self { session, slow, received: Buffer::default(), encrypted: Buffer::default(), has_ended: false })
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.session.is_handshaking()
    }

    /// Whether the client has said that it sends no more.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// How many encrypted bytes wait to be sent.
    pub(super) fn encrypted_len(&self) -> usize {
        self.encrypted.len()
    }

    /// The client's certificates, its own first. Empty if it has sent none.
    pub(super) fn certificates(&self) -> &[CertificateDer<'static>] {
        self.session.peer_certificates().unwrap_or_default()
    }

    /// Where the next bytes from the socket go.
    pub(super) fn received(&mut self) -> &mut Buffer {
        &mut self.received
    }

    /// All buffers, to count them or to give them back.
    pub(super) fn buffers(&mut self) -> [&mut Buffer; 2] {
        [&mut self.received, &mut self.encrypted]
    }

    /// Decrypts all complete records into `plain`, which has room for them.
    ///
    /// # Errors
    /// The connection has to end, after what is [encrypted](Self::encrypted_len) has been sent: it tells the client
    /// why.
    pub(super) fn decrypt(&mut self, plain: &mut Buffer, buffers: &BufferPool) -> Result<(), Failure> {
        // Until its first record is complete, the session has read nothing, and another one can take its place.
        if self.slow.is_some()
            && let Some(is_needed) = tls::needs_slow_groups(self.received.bytes())
            && let Some(slow) = self.slow.take().filter(|_| is_needed)
        {
            self.session = UnbufferedServerConnection::new(slow)?;
        }
        let mut take = |bytes: &[u8]| {
            plain.spare_mut()[..bytes.len()].copy_from_slice(bytes);
            plain.filled(bytes.len());
        };
        if let Err(failure) = self.advance(buffers, &mut take, |_, _| Ok(())) {
            // There is an alert for the client. More calls would try to decrypt the same record again.
            let status = self.session.process_tls_records(self.received.bytes_mut());
            if let Ok(ConnectionState::EncodeTlsData(mut data)) = status.state {
                append_encoded(&mut self.encrypted, buffers, &mut data)?;
            }
            return Err(failure);
        }
        if self.received.len() > HANDSHAKE_MAX {
            return Err(Error::from(InvalidMessage::HandshakePayloadTooLarge).into());
        }
        Ok(())
    }

    /// Encrypts `plain`, at most [`ENCRYPTED_AT_ONCE`] of it, and says how much.
    pub(super) fn encrypt(&mut self, plain: &[u8], buffers: &BufferPool) -> Result<usize, Failure> {
        let plain = &plain[..plain.len().min(ENCRYPTED_AT_ONCE)];
        self.write(buffers, |traffic, into| traffic.encrypt(plain, into))?;
        Ok(plain.len())
    }

    /// Tells the client that nothing more follows.
    pub(super) fn close(&mut self, buffers: &BufferPool) {
        _ = self.write(buffers, |traffic, into| traffic.queue_close_notify(into));
    }

    fn write(
        &mut self,
        buffers: &BufferPool,
        mut write: impl FnMut(&mut WriteTraffic<'_, ServerConnectionData>, &mut [u8]) -> Result<usize, EncryptError>,
    ) -> Result<(), Failure> {
        let left = |_: &[u8]| debug_assert!(false, "a record was left to decrypt");
        let mut is_written = false;
        self.advance(buffers, left, |traffic, encrypted| {
            is_written = true;
            append(encrypted, buffers, |into| match write(traffic, into) {
                Ok(count) => Ok(count),
                Err(EncryptError::InsufficientSize(size)) => Err(Short::Of(size)),
                Err(EncryptError::EncryptExhausted) => Err(Short::Never(Error::EncryptError)),
            })
        })?;
        if is_written { Ok(()) } else { Err(Error::HandshakeNotComplete.into()) }
    }

    /// Lets rustls work until it waits for the client. `take` gets what it has decrypted. `write` may encrypt more,
    /// once the handshake is over.
    fn advance(
        &mut self,
        buffers: &BufferPool,
        mut take: impl FnMut(&[u8]),
        mut write: impl FnMut(&mut WriteTraffic<'_, ServerConnectionData>, &mut Buffer) -> Result<(), Error>,
    ) -> Result<(), Failure> {
        let Self { session, received, encrypted, has_ended, .. } = self;
        loop {
            let status = session.process_tls_records(received.bytes_mut());
            let mut done = status.discard;
            let state = match status.state {
                Ok(state) => state,
                Err(error) => {
                    received.consume(done);
                    return Err(error.into());
                }
            };
            let is_waiting = match state {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record?;
                        done += record.discard;
                        take(record.payload);
                    }
                    false
                }
                ConnectionState::EncodeTlsData(mut data) => {
                    append_encoded(encrypted, buffers, &mut data)?;
                    false
                }
                // It is in `encrypted`, and leaves before anything else.
                ConnectionState::TransmitTlsData(data) => {
                    data.done();
                    false
                }
                ConnectionState::PeerClosed => {
                    *has_ended = true;
                    false
                }
                ConnectionState::WriteTraffic(mut traffic) => {
                    write(&mut traffic, encrypted)?;
                    true
                }
                ConnectionState::BlockedHandshake => true,
                // The client has ended the session. Data in its first message are never allowed.
                _ => {
                    *has_ended = true;
                    true
                }
            };
            received.consume(done);
            if is_waiting {
                return Ok(());
            }
        }
    }

    /// Sends what is encrypted. `false` if the socket accepts no more for now.
    pub(super) fn send(&mut self, socket: &Socket, buffers: &BufferPool) -> io::Result<bool> {
        while !self.encrypted.is_empty() {
            let bytes = self.encrypted.bytes();
            match platform::send(socket.as_fd(), bytes).map_err(io::Error::from) {
                Ok(count) => self.encrypted.consume(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        buffers.release(&mut self.encrypted);
        Ok(true)
    }
}

/// Why nothing was written.
enum Short {
    Of(InsufficientSizeError),
    Never(Error),
}

fn append_encoded(
    encrypted: &mut Buffer,
    buffers: &BufferPool,
    data: &mut EncodeTlsData<'_, ServerConnectionData>,
) -> Result<(), Error> {
    append(encrypted, buffers, |into| match data.encode(into) {
        Ok(count) => Ok(count),
        Err(EncodeError::InsufficientSize(size)) => Err(Short::Of(size)),
        Err(EncodeError::AlreadyEncoded) => Ok(0),
    })
}

/// Lets `write` append to `encrypted`, with more room if it needs that. What has to be sent is bounded, so it may go
/// beyond the budget: a connection that cannot send would keep its memory.
fn append(
    encrypted: &mut Buffer,
    buffers: &BufferPool,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, Short>,
) -> Result<(), Error> {
    loop {
        match write(encrypted.spare_mut()) {
            Ok(count) => {
                encrypted.filled(count);
                return Ok(());
            }
            Err(Short::Of(size)) => buffers.grow(encrypted, size.required_size),
            Err(Short::Never(error)) => return Err(error),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::{Cursor, Read as _, Write as _};

    use security::ssl::SslConfig;
    use tls::{Acceptor, Connector, rustls::ClientConnection};

    use super::*;

    /// A listener with a new certificate, and a client that trusts it.
    pub(in crate::net) fn ends() -> (Acceptor, Connector) {
        let rcgen::CertifiedKey { cert, signing_key } =
            rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (certificate, key) = (cert.pem(), signing_key.serialize_pem());
        let read = |configs: &[(&str, &str)]| {
            let value = |name: &str| configs.iter().find(|(config, _)| *config == name).map(|(_, value)| *value);
            SslConfig::read(value).unwrap()
        };
        let own = [
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.key", &*key),
            ("ssl.keystore.certificate.chain", &*certificate),
        ];
        let trusted = [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", &*certificate)];
        (tls::server(&read(&own)).unwrap(), tls::client(&read(&trusted)).unwrap())
    }

    fn connected((acceptor, connector): &(Acceptor, Connector)) -> (Tls, ClientConnection) {
        let name = connector.server_name("localhost");
        let client = ClientConnection::new(Arc::clone(&connector.config), name).unwrap();
        (Tls::new(acceptor.configs()).unwrap(), client)
    }

    /// Hands bytes to the node, `step` at a time.
    fn deliver(tls: &mut Tls, buffers: &BufferPool, bytes: &[u8], step: usize) -> Result<Vec<u8>, Failure> {
        let mut plain = Buffer::default();
        for bytes in bytes.chunks(step) {
            buffers.grow(&mut tls.received, bytes.len());
            tls.received.spare_mut()[..bytes.len()].copy_from_slice(bytes);
            tls.received.filled(bytes.len());
            buffers.grow(&mut plain, tls.received.len());
            tls.decrypt(&mut plain, buffers)?;
        }
        Ok(plain.bytes().to_vec())
    }

    /// Lets both ends exchange all they have, and returns what each has received.
    fn exchange(tls: &mut Tls, client: &mut ClientConnection, buffers: &BufferPool, step: usize) -> (Vec<u8>, Vec<u8>) {
        let (mut at_node, mut at_client) = (Vec::new(), Vec::new());
        while client.wants_write() || tls.encrypted_len() > 0 {
            let mut sent = Vec::new();
            while client.wants_write() {
                client.write_tls(&mut sent).unwrap();
            }
            at_node.extend(deliver(tls, buffers, &sent, step).unwrap());
            let mut encrypted = Cursor::new(tls.encrypted.bytes().to_vec());
            buffers.release(&mut tls.encrypted);
            while (encrypted.position() as usize) < encrypted.get_ref().len() {
                client.read_tls(&mut encrypted).unwrap();
                client.process_new_packets().unwrap();
                let mut read = [0; 20_000];
                while let Ok(count @ 1..) = client.reader().read(&mut read) {
                    at_client.extend_from_slice(&read[..count]);
                }
            }
        }
        (at_node, at_client)
    }

    #[test]
    fn both_ends_receive_what_the_other_has_sent_however_the_network_cuts_it() {
        let (ends, buffers) = (ends(), BufferPool::new(usize::MAX));
        let sent: Vec<u8> = (0..100_000).map(|i| (i % 251) as u8).collect();
        for step in [1, 4, 5, 1000, 16_000, 200_000] {
            let (mut tls, mut client) = connected(&ends);
            exchange(&mut tls, &mut client, &buffers, step);
            assert!(!tls.is_handshaking(), "in steps of {step} bytes");
            for len in [1, 16_384, 16_385, 60_000] {
                client.writer().write_all(&sent[..len]).unwrap();
                let mut left = &sent[..];
                while !left.is_empty() {
                    left = &left[tls.encrypt(left, &buffers).unwrap()..];
                }
                let (at_node, at_client) = exchange(&mut tls, &mut client, &buffers, step);
                assert!(at_node == sent[..len] && at_client == sent, "{len} bytes in steps of {step}");
            }
            tls.buffers().into_iter().for_each(|buffer| buffers.shrink_idle(buffer));
            assert_eq!((tls.received.capacity(), tls.encrypted.capacity()), (0, 0), "while it is idle");
        }
    }

    #[test]
    fn a_client_without_tls_is_recognised() {
        let (mut tls, _) = connected(&ends());
        let request = b"\0\0\0\x14\0\x12\0\0\0\0\0\0\0\x07example";
        assert!(matches!(deliver(&mut tls, &BufferPool::new(usize::MAX), request, 100), Err(Failure::NotTls)));
        assert!(tls.encrypted_len() > 0, "the client gets an alert");
    }

    #[test]
    fn a_client_learns_why_it_is_refused() {
        let (ends, others, buffers) = (ends(), ends(), BufferPool::new(usize::MAX));
        let (mut tls, _) = connected(&ends);
        let (_, mut client) = connected(&others);
        let mut sent = Vec::new();
        client.write_tls(&mut sent).unwrap();
        deliver(&mut tls, &buffers, &sent, 1000).unwrap();
        client.read_tls(&mut tls.encrypted.bytes()).unwrap();
        client.process_new_packets().unwrap_err();
        sent.clear();
        client.write_tls(&mut sent).unwrap();
        assert!(matches!(deliver(&mut tls, &buffers, &sent, 1000), Err(Failure::Refused(Error::AlertReceived(_)))));
    }

    #[test]
    fn a_handshake_message_cannot_grow_without_bound() {
        let (mut tls, _) = connected(&ends());
        // The start of a ClientHello that says it has 16 MiB.
        let mut record = vec![22, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff];
        record.resize(5 + 0x4000, 0);
        let mut more = vec![22, 3, 1, 0x40, 0];
        more.resize(5 + 0x4000, 0);
        let buffers = BufferPool::new(usize::MAX);
        let failed =
            (0..10).find_map(|i| deliver(&mut tls, &buffers, if i == 0 { &record } else { &more }, 5000).err());
        assert!(matches!(failed, Some(Failure::Refused(_))));
        assert!(tls.received.capacity() < 2 * HANDSHAKE_MAX);
    }
}
