//! What rustls asks about the other end: whether its [chain](crate::path) is good, whether a server has the right
//! [name](Certificate::is_for), and whether it has the key of its certificate.

use std::{fmt, sync::Arc};

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use security::ssl::{ClientAuth, SslConfig};

use crate::{
    TlsError,
    certificate::Certificate,
    curves,
    expiry::{self, Expiry},
    explain::Refusal,
    key::Public,
    path::{self, Purpose, Rules, Trusted},
    pss,
    revocation::ListFile,
    signature,
};

/// How many bytes the subjects may have that a listener sends. TLS allows little more.
const SUBJECTS_BYTES_MAX: usize = 60_000;

/// Judges certificates, for both ends.
#[derive(Clone)]
pub(crate) struct Verifier {
    trusted: Arc<[Trusted]>,
    pub(crate) lists: Option<Arc<ListFile>>,
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    client_auth: ClientAuth,
    pub(crate) checks_host_names: bool,
    /// The name of the server, if it is one that [rustls does not take](crate::ends_in_number).
    pub(crate) host: Option<String>,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").field("trusted", &self.trusted.len()).finish_non_exhaustive()
    }
}

impl Verifier {
    pub(crate) fn new(config: &SslConfig, store: Vec<CertificateDer<'static>>) -> Result<Self, TlsError> {
        let algorithms = *curves::ALGORITHMS;
        let (mut trusted, mut subjects) = (Vec::new(), Vec::new());
        for der in store {
            let Some(certificate) = Certificate::read(&der) else { continue };
            subjects.push(DistinguishedName::from(certificate.subject.to_vec()));
            trusted.push(Trusted { subject: certificate.name, der, has_warned: Arc::default() });
        }
        // Java clients look for the issuer of their certificate in this list, and a self-signed one is its own issuer.
        // An empty list means that any certificate will do.
        if subjects.iter().map(|subject| subject.as_ref().len() + 2).sum::<usize>() > SUBJECTS_BYTES_MAX {
            subjects.clear();
        }
        let trusted = Arc::from(trusted);
        let lists = config.revocation_lists.as_ref();
        let lists = lists.map(|path| ListFile::open(path, Arc::clone(&trusted), algorithms.all)).transpose()?;
        let (client_auth, checks_host_names) = (config.client_auth, config.checks_host_names);
        let lists = lists.map(Arc::new);
        Ok(Self { trusted, lists, subjects, algorithms, client_auth, checks_host_names, host: None })
    }

    /// When the certificates of this end expire, and those of the CAs above them.
    pub(crate) fn expiries(&self, own: &[CertificateDer<'_>]) -> Vec<Expiry> {
        expiry::of_chain(own, &self.trusted, self.algorithms.all)
    }

    fn judge(
        &self,
        der: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: Option<UnixTime>,
        purpose: Purpose,
    ) -> Result<(), Refusal> {
        let lists = self.lists.as_ref().map(|file| file.lists());
        let now = now.map(|now| i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        Rules { trusted: &self.trusted, algorithms: self.algorithms.all, lists: lists.as_deref(), purpose, now }
            .judge(der, others)
    }

    /// Whether the chain of an open connection is revoked. It may have expired by now, and that must not hide it.
    pub(crate) fn has_revoked(&self, chain: &[CertificateDer<'_>], purpose: Purpose) -> bool {
        let Some((own, others)) = chain.split_first().filter(|_| self.lists.is_some()) else { return false };
        match self.judge(own, others, None, purpose) {
            Ok(()) => false,
            Err(Refusal::Revoked | Refusal::RevokedAuthority(_)) => true,
            // Its CA may have left the trust store, too.
            Err(_) => self.lists.as_ref().map(|file| file.lists()).is_some_and(|lists| {
                chain.iter().filter_map(|der| Certificate::read(der)).any(|one| lists.name_trusted(&one))
            }),
        }
    }

    fn check_tls12(&self, message: &[u8], der: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Checked {
        let algorithms = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let (_, algorithms) = algorithms.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        match signature::is_good(&key(der)?, algorithms.iter().copied(), message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn check_tls13(&self, message: &[u8], der: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Checked {
        let key = key(der)?;
        let Some(parameters) = pss::Parameters::of_scheme(signed.scheme) else {
            return verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms);
        };
        let is_for_pss = Public::read(&key).is_some_and(|key| key.algorithm == pss::ID);
        match is_for_pss && parameters.is_good(&key, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes().into_iter().chain(pss::schemes()).collect()
    }
}

type Checked = Result<HandshakeSignatureValid, Error>;

/// The public key of a certificate of any version. If the trust store has that certificate, its key is not judged yet.
fn key<'a>(der: &'a CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'a>, Error> {
    let certificate = Certificate::read(der).ok_or(CertificateError::BadEncoding)?;
    path::check_key(&certificate)?;
    Ok(certificate.key.into())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.judge(der, intermediates, Some(now), Purpose::Server)?;
        let certificate = Certificate::read(der).ok_or(CertificateError::BadEncoding)?;
        match &self.host {
            _ if !self.checks_host_names => {}
            Some(host) if !certificate.is_for_name(host) => {
                return Err(Refusal::HostnameMismatch { names: certificate.hosts(), host: host.to_string() }.into());
            }
            None if !certificate.is_for(server) => {
                let (expected, presented) = (server.to_owned(), certificate.hosts());
                return Err(CertificateError::NotValidForNameContext { expected, presented }.into());
            }
            _ => {}
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Checked {
        self.check_tls12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Checked {
        self.check_tls13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.judge(der, intermediates, Some(now), Purpose::Client)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Checked {
        self.check_tls12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Checked {
        self.check_tls13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes()
    }
}
