//! Host names: whether a node's own certificate is for the one that it advertises, and those that rustls does not take.

use rustls::pki_types::{CertificateDer, DnsName, ServerName};
use security::ssl::SslConfig;

use crate::{certificate::Certificate, provider, store};

/// Whether the certificate in the key store is for this host. `None` if the store cannot be used.
#[must_use]
pub fn is_for_host(config: &SslConfig, host: &str) -> Option<bool> {
    let own = store::certified_key(config.key_store.as_ref()?, provider(config).key_provider).ok()?;
    has(own.cert.first()?, host)
}

/// Whether a certificate is for this host. `None` if it is damaged.
pub(crate) fn has(der: &CertificateDer<'_>, host: &str) -> Option<bool> {
    let certificate = Certificate::read(der)?;
    Some(match ServerName::try_from(host) {
        Ok(host) => certificate.is_for(&host),
        Err(_) => ends_in_number(host) && certificate.is_for_name(host),
    })
}

/// Whether this is a name such as `kafka.1`. Java takes it. rustls does not, because it looks too much like an address:
/// as a client we get around that, but a listener cannot serve a client that sends it.
#[must_use]
pub fn ends_in_number(host: &str) -> bool {
    ServerName::try_from(host).is_err()
        && host.contains(|c: char| c.is_ascii_alphabetic())
        && !host.contains('_')
        && DnsName::try_from(format!("{host}.a")).is_ok()
}
