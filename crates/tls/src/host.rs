//! Whether a node's own certificate is for the host that it advertises.

use rustls::pki_types::ServerName;
use security::ssl::SslConfig;

use crate::{certificate::Certificate, provider, store};

/// Whether the certificate in the key store is for this host. `None` if the store cannot be used.
#[must_use]
pub fn is_for_host(config: &SslConfig, host: &str) -> Option<bool> {
    let own = store::certified_key(config.key_store.as_ref()?, provider(config).key_provider).ok()?;
    let certificate = Certificate::read(own.cert.first()?)?;
    Some(ServerName::try_from(host).is_ok_and(|host| certificate.is_for(&host)))
}
