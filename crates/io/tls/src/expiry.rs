//! When the certificates expire on which the handshakes of a node depend.
//!
//! These are the chain in the key store, and the CAs above it in the trust store. Other CAs in the trust store do not
//! count: Java's rules ignore their dates, and the store of a system always has some that are about to end.
//!
//! Once its certificate has expired, a node can report a replacement file only over existing connections. Without one,
//! `cluster describe` and `can-stop` know only the old certificate; `server --check` on that node is reliable.

use rustls::pki_types::CertificateDer;

use crate::{certificate::Certificate, path::Trusted, signature::Algorithms};

/// The end of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// As Java writes it, without control characters.
    pub subject: String,
    /// Whether it is that of a CA above the node's own.
    pub is_authority: bool,
    /// Whether only the trust store has it.
    pub is_in_trust_store: bool,
    /// Whether nodes and Java's clients refuse it after its end. OpenSSL also checks what is in its trust store.
    pub is_checked: bool,
    /// The end of its last second, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// The ends of a node's certificate and of the CAs above it.
pub(crate) fn of_chain(chain: &[CertificateDer<'_>], trusted: &[Trusted], algorithms: Algorithms) -> Vec<Expiry> {
    let expiry = |certificate: &Certificate<'_>, is_authority, is_in_trust_store, is_checked| Expiry {
        subject: certificate.title(),
        is_authority,
        is_in_trust_store,
        is_checked,
        expires_ms: certificate.valid_until.saturating_add(1).saturating_mul(1000),
    };
    let (mut found, mut path, mut sent_root) = (Vec::new(), Vec::new(), None);
    let mut is_checked = true;
    for (at, der) in chain.iter().enumerate() {
        let Some(certificate) = Certificate::read(der) else { break };
        if at > 0 && certificate.is_self_issued() {
            sent_root = Some(certificate);
            break;
        }
        is_checked &= !trusted.iter().any(|trusted| trusted.der == *der);
        found.push(expiry(&certificate, at > 0, false, is_checked));
        path.push(certificate);
    }
    while let Some(last) = path.last().filter(|last| !last.is_self_issued()) {
        let named = trusted.iter().filter(|trusted| trusted.subject == last.issued_by);
        let issuers = named.filter_map(|trusted| Certificate::read(&trusted.der)).filter(|issuer| {
            // CAs may have signed each other.
            let is_new = path.iter().all(|used| (used.key, &used.name) != (issuer.key, &issuer.name));
            is_new && last.signed.is_by(issuer.key, algorithms)
        });
        // A CA that was renewed with its old key is often there twice.
        let Some(issuer) = issuers.max_by_key(|issuer| issuer.valid_until) else {
            found.extend(sent_root.map(|root| expiry(&root, true, false, false)));
            break;
        };
        found.push(expiry(&issuer, true, true, false));
        path.push(issuer);
        sent_root = None;
    }
    found
}
