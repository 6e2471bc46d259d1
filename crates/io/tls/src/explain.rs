//! What to do about a handshake that failed, in words for the log.
//!
//! Both ends must read it: a client in Java or C often only says that a certificate is unknown.

use std::{io, sync::Arc};

use rustls::{
    AlertDescription, CertificateError, Error, OtherError, PeerIncompatible, PeerMisbehaved, pki_types::ServerName,
};
use security::ssl::CRL;

/// Which cipher suites there are, as the end of a sentence.
pub(crate) const SUITES: &str =
    "Milena supports the TLS 1.3 suites and TLS_ECDHE_… with GCM or CHACHA20, but not CBC, DHE or TLS_RSA_…";

const NO_SCHEME: &str = "the client supports no signature scheme that is compatible with this listener's key; an \
     RSA-PSS-only key requires TLS 1.3";

/// Why a certificate is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Damaged,
    Expired,
    NotValidYet,
    UnknownIssuer,
    BadSignature,
    Purpose,
    TooLong,
    Revoked,
    /// The CA with this subject is revoked.
    RevokedAuthority(String),
    /// The CA with this subject has expired.
    ExpiredAuthority(String),
    /// The certificate has these names instead of that of the host.
    HostnameMismatch {
        names: Vec<String>,
        host: String,
    },
    /// Any other reason, as a sentence.
    Rule(String),
}

/// rustls chooses the alert for the other end from this.
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let explained = |failure, text| CertificateError::Other(OtherError(Arc::new(Explained { failure, text })));
        let other = |text| explained(None, text);
        Self::InvalidCertificate(match refusal {
            Refusal::Damaged => CertificateError::BadEncoding,
            Refusal::Expired => CertificateError::Expired,
            Refusal::NotValidYet => CertificateError::NotValidYet,
            Refusal::UnknownIssuer => CertificateError::UnknownIssuer,
            Refusal::BadSignature => CertificateError::BadSignature,
            Refusal::Purpose => CertificateError::InvalidPurpose,
            Refusal::Revoked => CertificateError::Revoked,
            Refusal::TooLong => other("the certificate chain is too long".to_owned()),
            Refusal::RevokedAuthority(ca) => other(format!("the CA {ca} is revoked by a CRL in {CRL}")),
            Refusal::ExpiredAuthority(ca) => {
                explained(Some(HandshakeFailure::Expired), format!("the certificate of the CA {ca} has expired"))
            }
            Refusal::HostnameMismatch { names, host } => {
                explained(Some(HandshakeFailure::HostnameMismatch), other_host(&names, &host))
            }
            Refusal::Rule(text) => other(text),
        })
    }
}

/// The causes of a failed handshake that callers treat specially.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandshakeFailure {
    /// The server's certificate, or that of a CA above it, has expired.
    Expired,
    /// The server's certificate is not valid for its host name.
    HostnameMismatch,
    /// No CA in the trust store has signed the server's certificate.
    UnknownCa,
}

impl HandshakeFailure {
    /// Classifies an error of [`Stream::begin`](crate::Stream::begin).
    #[must_use]
    pub fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref::<Explained>()?.failure
    }
}

/// A failure with Milena's message for it.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Explained {
    failure: Option<HandshakeFailure>,
    text: String,
}

impl Explained {
    pub(crate) fn new(error: &Error) -> Self {
        let failure = match error {
            Error::InvalidCertificate(CertificateError::Expired) => Some(HandshakeFailure::Expired),
            Error::InvalidCertificate(CertificateError::UnknownIssuer) => Some(HandshakeFailure::UnknownCa),
            Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => {
                Some(HandshakeFailure::HostnameMismatch)
            }
            Error::InvalidCertificate(CertificateError::Other(other)) => {
                other.0.downcast_ref::<Self>().and_then(|inner| inner.failure)
            }
            _ => None,
        };
        Self { failure, text: explain(error) }
    }
}

/// Says that a certificate has these names instead of that of the host.
fn other_host(names: &[String], host: &str) -> String {
    let names = if names.is_empty() { "no host" } else { &names.join(", ") };
    format!("the certificate is for {names}, and not for {host}")
}

/// Says why a handshake failed, and what to do.
#[must_use]
pub fn explain(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(error) => match error {
            CertificateError::Expired => "the certificate has expired",
            CertificateError::NotValidYet => "the certificate is not valid yet; check for clock skew",
            CertificateError::UnknownIssuer => {
                "the certificate is not signed by any CA in the truststore; add its CA to ssl.truststore.location"
            }
            CertificateError::BadSignature => "the certificate's signature does not match its CA or its key",
            CertificateError::Revoked => return format!("the certificate is revoked by a CRL in {CRL}"),
            CertificateError::BadEncoding => "the certificate is corrupt",
            CertificateError::InvalidPurpose => {
                "the certificate is for another purpose; a node's extended key usage must include serverAuth and \
                 clientAuth"
            }
            CertificateError::NotValidForNameContext { expected, presented } => {
                let host = match expected {
                    ServerName::IpAddress(address) => std::net::IpAddr::from(*address).to_string(),
                    name => name.to_str().into_owned(),
                };
                return other_host(presented, &host);
            }
            CertificateError::Other(reason) => return reason.to_string(),
            other => return other.to_string(),
        },
        Error::NoCertificatesPresented => {
            "the client sent no certificate; set ssl.keystore.location on the client. If it is already set, the \
             client's CA is not in this node's truststore, or its key is DSA, Ed448 or (with TLS 1.2) RSA-PSS-only"
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            return format!("the client offers no cipher suite that matches ssl.cipher.suites and the key; {SUITES}");
        }
        Error::PeerIncompatible(PeerIncompatible::NoKxGroupsInCommon) => {
            "the client offers none of X25519, P-256, P-384 and P-521 for the key exchange; it must support ECDHE \
             cipher suites or TLS 1.3"
        }
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => NO_SCHEME,
        // The same in TLS 1.2.
        Error::General(text) if text == "incompatible signing key" => NO_SCHEME,
        Error::PeerMisbehaved(PeerMisbehaved::SignedKxWithWrongAlgorithm) => {
            "the server's signature does not match its cipher suite; an RSA-PSS-only key requires TLS 1.3"
        }
        Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName) => {
            "the server name (SNI) sent by the client ends in a numeric label, like kafka.1, or is not a valid host \
             name; use a different host name for this node, such as kafka-1"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the peer reported that our certificate has expired or is not valid yet"
        }
        Error::AlertReceived(AlertDescription::CertificateRevoked) => {
            "the peer reported that our certificate is revoked"
        }
        Error::AlertReceived(
            AlertDescription::UnknownCA | AlertDescription::CertificateUnknown | AlertDescription::BadCertificate,
        ) => {
            "the peer does not trust our certificate: it may be missing the CA or expect a different name; see the \
             peer's log"
        }
        other => return other.to_string(),
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_classified_by_type_and_never_by_message() {
        let mismatch = Refusal::HostnameMismatch { names: Vec::new(), host: "kafka.1".to_owned() };
        let expected = ServerName::try_from("kafka").unwrap();
        let invalid_name = CertificateError::NotValidForNameContext { expected, presented: Vec::new() };
        for (error, failure) in [
            (Error::from(Refusal::Expired), HandshakeFailure::Expired),
            (Refusal::ExpiredAuthority("CN=ca".to_owned()).into(), HandshakeFailure::Expired),
            (Refusal::UnknownIssuer.into(), HandshakeFailure::UnknownCa),
            (mismatch.into(), HandshakeFailure::HostnameMismatch),
            (invalid_name.into(), HandshakeFailure::HostnameMismatch),
        ] {
            let classify = |error: &Error| HandshakeFailure::of(&io::Error::other(Explained::new(error)));
            assert_eq!(classify(&error), Some(failure), "{error}");
            assert_eq!(classify(&Refusal::Rule(explain(&error)).into()), None, "{error}");
        }
    }
}
