//! TLS for listeners, nodes and tools: from Kafka's configs and key stores to what `rustls` needs.
//!
//! ```no_run
//! # use milena_tls as tls; fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let get = |_: &str| None;
//! let config = security::ssl::SslConfig::read(get)?; // `ssl.keystore.location` and so on
//! let server = tls::server(&config)?;
//! let client = tls::client(&config)?;
//! tls::trial(&server, &client, None)?;
//! let connection = tls::rustls::ClientConnection::new(client.config.clone(), client.server_name("one.example"))?;
//! # Ok(()) }
//! ```
//!
//! [`Stream`] is for those who connect. Listeners have their own way. `rustls` is part of this crate's interface, so
//! use it from here.
//!
//! Source: Kafka `DefaultSslEngineFactory`, `SslFactory`.

use std::{
    collections::BTreeSet,
    fmt, io,
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    sync::Arc,
};

use rustls::{
    ClientConfig, ClientConnection, ConfigBuilder, ServerConfig, ServerConnection, SupportedCipherSuite, WantsVerifier,
    client::Resumption,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, ServerName},
    server::NoServerSessionStorage,
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use security::ssl::{CRL, ClientAuth, SslConfig, Version};

mod ber;
mod certificate;
mod curves;
mod der;
mod encrypted;
pub mod expiry;
mod explain;
mod extension;
mod groups;
mod host;
mod jks;
mod key;
mod name;
mod path;
mod pem;
mod pkcs12;
mod pss;
mod renewal;
mod revocation;
mod signature;
mod store;
mod stream;
mod verifier;

pub use curves::is_signed_with_p521;
pub use explain::{HandshakeFailure, explain};
pub use groups::{ServerConfigs, needs_slow_groups};
pub use host::{ends_in_number, is_for_host};
use path::Purpose;
pub use renewal::{Stamps, renewing_client};
pub use revocation::{ListFile, ListProblem};
pub use rustls;
pub use store::{Problem, private_key};
pub use stream::{Stream, accept};
use verifier::Verifier;

/// What a listener needs for its connections.
#[derive(Clone)]
pub struct Acceptor {
    pub config: Arc<ServerConfig>,
    /// The same with the [slow groups](groups) for the key exchange.
    slow: Arc<ServerConfig>,
    /// The certificate that clients see.
    pub certificate: Certificate,
    /// The same as it is sent.
    der: CertificateDer<'static>,
    /// `None` if it asks for no certificates.
    verifier: Option<Arc<Verifier>>,
}

impl Acceptor {
    /// What a connection begins with.
    #[must_use]
    pub fn configs(&self) -> ServerConfigs {
        ServerConfigs { usual: Arc::clone(&self.config), slow: Arc::clone(&self.slow) }
    }

    /// Whether it asks clients for their certificates.
    #[must_use]
    pub fn asks_for_certificates(&self) -> bool {
        self.verifier.is_some()
    }

    /// Whether its certificate is for this host.
    #[must_use]
    pub fn is_for(&self, host: &str) -> bool {
        host::has(&self.der, host) == Some(true)
    }

    /// The file of revoked certificates, if it has one and asks clients for theirs.
    #[must_use]
    pub fn lists(&self) -> Option<&ListFile> {
        self.verifier.as_ref()?.lists.as_deref()
    }

    /// Whether the certificates with which a client got in are revoked by now.
    #[must_use]
    pub fn has_revoked(&self, chain: &[CertificateDer<'_>]) -> bool {
        self.verifier.as_ref().is_some_and(|verifier| verifier.has_revoked(chain, Purpose::Client))
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// What is in a node's own certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// As Java writes it: `CN=one.example,O=Example`.
    pub subject: String,
    /// Its other names, such as `DNS:one.example` and `IP:10.0.0.1`.
    pub names: BTreeSet<String>,
    /// The end of its last second, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// What a client needs for its connections.
#[derive(Clone)]
pub struct Connector {
    pub config: Arc<ClientConfig>,
    /// When its own certificate ends, and those of the CAs above it. Empty without a key store.
    pub expiries: Arc<[expiry::Expiry]>,
    verifier: Arc<Verifier>,
    /// `None` if it keeps the stores that it has read.
    renewal: Option<Arc<renewal::Renewal>>,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("verifier", &self.verifier).finish_non_exhaustive()
    }
}

impl Connector {
    /// The file of revoked certificates, if it has one.
    #[must_use]
    pub fn lists(&self) -> Option<&ListFile> {
        self.verifier.lists.as_deref()
    }

    /// Whether the certificates that a server has shown are revoked by now.
    #[must_use]
    pub fn has_revoked(&self, chain: &[CertificateDer<'_>]) -> bool {
        self.verifier.has_revoked(chain, Purpose::Server)
    }

    /// The name that a server's certificate must have, for a host name or an address.
    ///
    /// What is neither of both becomes the address 0.0.0.0, which no certificate has.
    #[must_use]
    pub fn server_name(&self, host: &str) -> ServerName<'static> {
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        // A link-local address may name its interface: `fe80::1%eth0`.
        let host = host.split('%').next().unwrap_or_default();
        let nowhere = ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED));
        ServerName::try_from(host.to_owned()).unwrap_or(nowhere)
    }

    /// What a connection to a host begins with. Without a host, names are not compared.
    fn to(&self, host: Option<&str>) -> (Arc<ClientConfig>, ServerName<'static>) {
        if let Some(renewal) = &self.renewal {
            return renewal.newest().to(host);
        }
        let mut config = Arc::clone(&self.config);
        if host.is_none_or(ends_in_number) {
            let mut verifier = Verifier::clone(&self.verifier);
            verifier.checks_host_names &= host.is_some();
            verifier.host = host.map(str::to_owned);
            Arc::make_mut(&mut config).dangerous().set_certificate_verifier(Arc::new(verifier));
        }
        (config, self.server_name(host.unwrap_or("localhost")))
    }
}

/// Why there can be no TLS. Messages name the config or file, and never contain a password.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum TlsError {
    /// A listener needs a certificate.
    #[error("TLS requires a certificate: set ssl.keystore.location")]
    NoKeyStore,
    /// No trust store is configured, and the system has no trusted certificates.
    #[error("the system has no trusted certificates: set ssl.truststore.location, or install ca-certificates")]
    NoTrustStore,
    /// A file that cannot be read.
    #[error("{} {path}: {error}", cannot_read(*.error, .user))]
    Unreadable { path: PathBuf, error: io::ErrorKind, user: String },
    /// A file or config whose content is of no use.
    #[error("{place}: {problem}")]
    Store { place: String, problem: Problem },
    /// A file of revoked certificates that is of no use.
    #[error("{CRL}={path}: {problem}")]
    Lists { path: PathBuf, problem: ListProblem },
    /// None of `ssl.cipher.suites` is there for the versions of TLS.
    #[error("none of ssl.cipher.suites can be used with ssl.enabled.protocols; {}", explain::SUITES)]
    CipherSuites,
    /// The system has no random numbers.
    #[error("the system random number generator is unavailable")]
    Random,
    /// The server refuses the client.
    #[error("the server rejected the client: {}", explain(.0))]
    ByServer(rustls::Error),
    /// The client refuses the server.
    #[error("the client rejected the server: {}", explain(.0))]
    ByClient(rustls::Error),
}

fn cannot_read(error: io::ErrorKind, user: &str) -> String {
    match error {
        io::ErrorKind::PermissionDenied => format!("user {user} does not have permission to read"),
        _ => "cannot read".to_owned(),
    }
}

#[expect(deprecated, reason = "aws-lc-rs has post-quantum algorithms, but is a large library in C")]
fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// The cryptography, with only those cipher suites that the config allows.
fn provider(config: &SslConfig) -> CryptoProvider {
    let mut provider = ring_provider();
    let is_allowed = |suite: &SupportedCipherSuite| {
        // rustls writes TLS13_ where Java writes TLS_.
        let name = format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
        config.cipher_suites.is_empty() || config.cipher_suites.contains(&name)
    };
    provider.cipher_suites.retain(is_allowed);
    provider.kx_groups =
        vec![ring::kx_group::X25519, ring::kx_group::SECP256R1, ring::kx_group::SECP384R1, &curves::P521Group];
    provider.signature_verification_algorithms = *curves::ALGORITHMS;
    provider
}

fn begin<Side: rustls::ConfigSide>(
    builder: ConfigBuilder<Side, rustls::WantsVersions>,
    versions: &[Version],
) -> Result<ConfigBuilder<Side, WantsVerifier>, TlsError> {
    let version = |version: &Version| match version {
        Version::Tls12 => &TLS12,
        Version::Tls13 => &TLS13,
    };
    let versions: Vec<_> = versions.iter().map(version).collect();
    builder.with_protocol_versions(&versions).map_err(|_| TlsError::CipherSuites)
}

/// Reads the stores of a listener.
///
/// # Errors
/// There is no certificate, or a store cannot be read or used.
pub fn server(config: &SslConfig) -> Result<Acceptor, TlsError> {
    let provider = provider(config);
    let own = store::certified_key(config.key_store.as_ref().ok_or(TlsError::NoKeyStore)?, provider.key_provider)?;
    let certificate = describe(&own).ok_or(TlsError::NoKeyStore)?;
    let der = own.cert.first().ok_or(TlsError::NoKeyStore)?.clone();
    let own = Arc::new(SingleCertAndKey::from(own));
    let verifier = match config.client_auth {
        ClientAuth::None => None,
        _ => Some(Arc::new(Verifier::new(config, store::trusted(config.trust_store.as_ref())?)?)),
    };
    let with_groups = |are_fast: bool| -> Result<_, TlsError> {
        let mut provider = provider.clone();
        provider.kx_groups.retain(|group| groups::FAST.contains(&group.name()) == are_fast);
        let builder = begin(ServerConfig::builder_with_provider(Arc::new(provider)), &config.versions)?;
        let builder = match &verifier {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(Arc::clone(verifier) as _),
        };
        let mut config = builder.with_cert_resolver(Arc::clone(&own) as _);
        if verifier.is_some() {
            // rustls does not judge the certificate of a resumed session, and gives it new tickets. So a client could
            // come back for ever, with a certificate that is revoked or has expired.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        } else {
            // Clients keep their sessions themselves, encrypted. Only old ones, such as Java 8, need a place here.
            config.ticketer = ring::Ticketer::new().map_err(|_| TlsError::Random)?;
        }
        Ok(Arc::new(config))
    };
    Ok(Acceptor { config: with_groups(true)?, slow: with_groups(false)?, certificate, der, verifier })
}

fn describe(own: &CertifiedKey) -> Option<Certificate> {
    let der = own.cert.first()?;
    let certificate = certificate::Certificate::read(der)?;
    let (subject, names) = (subject(der)?, certificate.names());
    Some(Certificate { subject, names, expires_ms: certificate.valid_until.saturating_add(1).saturating_mul(1000) })
}

/// Reads the stores of a client, which may have none.
///
/// # Errors
/// A store cannot be read or used.
pub fn client(config: &SslConfig) -> Result<Connector, TlsError> {
    client_trusting(config, store::trusted(config.trust_store.as_ref())?)
}

/// The same for a listener to which no node connects. As in Apache Kafka, it need not trust any certificate.
///
/// # Errors
/// A store cannot be read or used.
pub fn unused_client(config: &SslConfig) -> Result<Connector, TlsError> {
    let trusted = store::trusted(config.trust_store.as_ref()).or_else(|error| match error {
        TlsError::NoTrustStore | TlsError::Store { problem: Problem::NoneTrusted | Problem::NeedsPassword, .. } => {
            Ok(Vec::new())
        }
        other => Err(other),
    });
    client_trusting(config, trusted?)
}

fn client_trusting(config: &SslConfig, trusted: Vec<CertificateDer<'static>>) -> Result<Connector, TlsError> {
    let provider = Arc::new(provider(config));
    let verifier = Arc::new(Verifier::new(config, trusted)?);
    // `ssl.protocol` must not leave a client without the only version that has cipher suites.
    let begin = |versions: &[Version]| begin(ClientConfig::builder_with_provider(Arc::clone(&provider)), versions);
    let builder = begin(&config.client_versions).or_else(|_| begin(&config.versions))?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::clone(&verifier) as _);
    let (expiries, mut config) = match &config.key_store {
        None => (Vec::new(), builder.with_no_client_auth()),
        Some(store) => {
            let own = store::certified_key(store, provider.key_provider)?;
            let expiries = verifier.expiries(&own.cert);
            (expiries, builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))))
        }
    };
    // In a resumed session, the certificate of the server would not be judged.
    config.resumption = Resumption::disabled();
    Ok(Connector { config: Arc::new(config), expiries: expiries.into(), verifier, renewal: None })
}

/// The subject of a certificate, as Java's `X500Principal.getName` writes it: `CN=app,OU=Sales,O=Example`.
///
/// `None` if the certificate is damaged.
#[must_use]
pub fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    name::write(certificate::Certificate::read(certificate)?.subject)
}

/// Connects a client to a server in memory. Without a host, names are not compared: Kafka tries its own stores like
/// that.
///
/// # Errors
/// One end refuses the other.
pub fn trial(server: &Acceptor, client: &Connector, host: Option<&str>) -> Result<(), TlsError> {
    let (config, name) = client.to(host);
    let mut client = ClientConnection::new(config, name).map_err(TlsError::ByClient)?;
    let mut server = ServerConnection::new(Arc::clone(&server.config)).map_err(TlsError::ByServer)?;
    let mut bytes = Vec::new();
    while client.wants_write() || server.wants_write() {
        // Reading from and writing to memory cannot fail.
        while client.wants_write() {
            let _ = client.write_tls(&mut bytes);
        }
        let mut sent = &bytes[..];
        while !sent.is_empty() && server.read_tls(&mut sent).is_ok() {
            server.process_new_packets().map_err(TlsError::ByServer)?;
        }
        bytes.clear();
        while server.wants_write() {
            let _ = server.write_tls(&mut bytes);
        }
        let mut sent = &bytes[..];
        while !sent.is_empty() && client.read_tls(&mut sent).is_ok() {
            client.process_new_packets().map_err(TlsError::ByClient)?;
        }
        bytes.clear();
    }
    Ok(())
}

/// Reads a store in any format, with its keys, and returns the subjects of all certificates. Only the fuzzer needs it.
///
/// # Errors
/// Something is wrong with it.
#[doc(hidden)]
pub fn examine(store: &[u8], password: Option<&str>) -> Result<Vec<Option<String>>, Problem> {
    Ok(store::examine(store, password, ring_provider().key_provider)?.iter().map(subject).collect())
}
