//! What to do about a handshake that failed, in words for the log.
//!
//! Both ends must read it: a client in Java or C often only says that a certificate is unknown.

use std::{fmt, sync::Arc};

use rustls::{AlertDescription, CertificateError, Error, OtherError, pki_types::ServerName};
use security::ssl::CRL;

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
    /// Any other reason, as a sentence.
    Rule(String),
}

/// rustls chooses the alert for the other end from this.
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let other = |text: String| CertificateError::Other(OtherError(Arc::new(Reason(text))));
        Self::InvalidCertificate(match refusal {
            Refusal::Damaged => CertificateError::BadEncoding,
            Refusal::Expired => CertificateError::Expired,
            Refusal::NotValidYet => CertificateError::NotValidYet,
            Refusal::UnknownIssuer => CertificateError::UnknownIssuer,
            Refusal::BadSignature => CertificateError::BadSignature,
            Refusal::Purpose => CertificateError::InvalidPurpose,
            Refusal::Revoked => CertificateError::Revoked,
            Refusal::TooLong => other("the chain of certificates is too long".to_owned()),
            Refusal::RevokedAuthority(ca) => other(format!("the CA {ca} is revoked by a list in {CRL}")),
            Refusal::Rule(text) => other(text),
        })
    }
}

/// A reason that rustls has no word for.
#[derive(Debug)]
struct Reason(String);

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Reason {}

/// Says why a handshake failed, and what to do.
#[must_use]
pub fn explain(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(error) => match error {
            CertificateError::Expired => "the certificate has expired",
            CertificateError::NotValidYet => "the certificate is not valid yet; check the clocks",
            CertificateError::UnknownIssuer => {
                "no CA in the trust store has signed the certificate; add its CA to ssl.truststore.location"
            }
            CertificateError::BadSignature => "the certificate's signature is not that of its CA or of its key",
            CertificateError::Revoked => return format!("the certificate is revoked by a list in {CRL}"),
            CertificateError::BadEncoding => "the certificate is damaged",
            CertificateError::InvalidPurpose => {
                "the certificate is for another purpose; the extended key usage of a node has serverAuth and clientAuth"
            }
            CertificateError::NotValidForNameContext { expected, presented } => {
                let host = match expected {
                    ServerName::IpAddress(address) => std::net::IpAddr::from(*address).to_string(),
                    name => name.to_str().into_owned(),
                };
                let names = if presented.is_empty() { "no host" } else { &presented.join(", ") };
                return format!("the certificate is for {names}, and not for {host}");
            }
            CertificateError::Other(reason) => return reason.to_string(),
            other => return other.to_string(),
        },
        Error::NoCertificatesPresented => "the client has sent no certificate; set its ssl.keystore.location",
        Error::AlertReceived(AlertDescription::CertificateRevoked) => {
            "the other end says that our certificate is revoked"
        }
        Error::AlertReceived(
            AlertDescription::UnknownCA | AlertDescription::CertificateUnknown | AlertDescription::BadCertificate,
        ) => "the other end does not trust our certificate; add its CA to the trust store there, or see why in its log",
        other => return other.to_string(),
    };
    text.to_owned()
}
