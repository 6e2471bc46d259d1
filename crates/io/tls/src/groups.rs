//! Which key exchange a listener offers to a client.
//!
//! rustls takes the strongest group that both ends have. With P-384 or P-521, most connections would cost ten times as
//! much, and another round trip. So a listener has two configs, and only a client without a fast group gets the second.

use std::sync::Arc;

use rustls::{
    NamedGroup, ServerConfig,
    server::{Acceptor, ClientHello, ResolvesServerCertUsingSni},
};

/// The groups that most clients get.
pub(crate) const FAST: [NamedGroup; 2] = [NamedGroup::X25519, NamedGroup::secp256r1];

/// What a listener begins a connection with.
#[derive(Clone, Debug)]
pub struct ServerConfigs {
    /// With X25519 and P-256.
    pub usual: Arc<ServerConfig>,
    /// With P-384 and P-521.
    pub slow: Arc<ServerConfig>,
}

impl ServerConfigs {
    /// The same without a certificate, so that every handshake fails.
    #[must_use]
    pub fn closed(mut self) -> Self {
        Arc::make_mut(&mut self.usual).cert_resolver = Arc::new(ResolvesServerCertUsingSni::new());
        Self { slow: Arc::clone(&self.usual), usual: self.usual }
    }
}

pub(crate) fn lacks_fast_groups(hello: &ClientHello<'_>) -> bool {
    hello.named_groups().is_some_and(|offered| !offered.iter().any(|group| FAST.contains(group)))
}

/// Whether a client that has sent these bytes needs [`ServerConfigs::slow`]. `None` until its first record is complete.
#[must_use]
pub fn needs_slow_groups(received: &[u8]) -> Option<bool> {
    let [_, _, _, high, low] = *received.first_chunk()?;
    let mut record = received.get(..5 + usize::from(u16::from_be_bytes([high, low])))?;
    let mut acceptor = Acceptor::default();
    while !record.is_empty() && acceptor.read_tls(&mut record).is_ok_and(|count| count > 0) {}
    // The usual config finds what is wrong with it.
    Some(matches!(acceptor.accept(), Ok(Some(accepted)) if lacks_fast_groups(&accepted.client_hello())))
}
