//! Where keys and certificates come from: files and texts of several formats.
//!
//! Source: Kafka `DefaultSslEngineFactory`; Java's `TrustStoreUtil`.

use std::{fmt, fs::File, io::Read, path::Path};

use rustls::{crypto::KeyProvider, pki_types::CertificateDer, sign::CertifiedKey};
use security::{
    Secret,
    ssl::{KEY_FILE, KeyStore, TrustStore},
};

use crate::{
    TlsError,
    certificate::Certificate,
    der::{Reader, tag},
    encrypted, jks, key, pem, pkcs12,
};

/// No store of certificates is larger. The one of Java, with all public CAs, has 200 KiB.
const STORE_BYTES_MAX: u64 = 4 << 20;

/// The most keys and certificates in a store.
pub(crate) const ENTRIES_MAX: usize = 1000;

/// What is in a store.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    pub(crate) keys: Vec<KeyEntry>,
    /// Certificates without a key.
    pub(crate) trusted: Vec<CertificateDer<'static>>,
}

/// A private key in PKCS#8, and its certificates.
#[derive(Debug)]
pub(crate) struct KeyEntry {
    pub(crate) key: Vec<u8>,
    pub(crate) is_encrypted: bool,
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

/// What is wrong with a store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// It has more bytes or entries than it may.
    #[error("the file is larger than 4 MiB or has more than 1000 entries")]
    TooLarge,
    /// It is none of the formats, or damaged.
    #[error("the file is corrupt or is neither JKS nor PKCS#12")]
    Format,
    /// It is PEM, but configured as another type.
    #[error("the file is PEM; set the store type to PEM")]
    IsPem,
    /// It is JKS or PKCS#12, but configured as PEM.
    #[error("the file is JKS or PKCS#12, not PEM; set the store type to PKCS12, which reads both")]
    IsNotPem,
    /// A single certificate in binary form.
    #[error("the file is a DER certificate; convert it to PEM with: openssl x509 -inform DER")]
    IsDerCertificate,
    /// A single key in binary form.
    #[error("the file is a DER private key; convert it to PEM with: openssl pkey -inform DER")]
    IsDerKey,
    /// A config that takes PEM has the name of a file. This other config takes one.
    #[error(
        "expected inline PEM, not a file name; put all of the PEM data in one file and specify it in {} instead{}",
        .0, key_file_hint(.0)
    )]
    IsFileName(&'static str),
    /// JCEKS with a key that is not for TLS.
    #[error(
        "the file contains a secret key, which only Java can read; convert it with: keytool -importkeystore \
         -srcstoretype JCEKS -deststoretype PKCS12"
    )]
    SecretKey,
    /// The text is no PEM, or a part of it is missing.
    #[error("the PEM data is malformed")]
    Pem,
    /// There is neither a blank nor a line break after BEGIN.
    #[error("put a space or a line break after each -----BEGIN …-----")]
    PemInOneWord,
    /// The password does not decrypt it.
    #[error("the password is incorrect or the file is corrupt")]
    Password,
    /// The password decrypts the store, but not the key.
    #[error("the private key password is incorrect; set ssl.key.password")]
    KeyPassword,
    /// Its certificates are encrypted, and no password is configured.
    #[error("the certificates are encrypted; set the store password")]
    NeedsPassword,
    /// It is encrypted in a way that is not known here.
    #[error("the file uses unsupported encryption; convert it with: keytool -importkeystore -deststoretype PKCS12")]
    Cipher,
    /// The same for a key in PEM.
    #[error(
        "the private key uses unsupported encryption; convert it with: openssl pkcs8 -topk8 -v2 aes256 -provider \
         default -provider legacy"
    )]
    KeyCipher,
    /// Decrypting it would take too long.
    #[error("the password is hashed with more than 5000000 iterations; recreate the file with fewer iterations")]
    Rounds,
    #[error("no certificate found")]
    NoCertificate,
    /// There are certificates, but Java would not trust them.
    #[error(
        "Java trusts none of the certificates, because the file was not created by keytool; import each with: \
         keytool -importcert"
    )]
    NoneTrusted,
    #[error("no private key found")]
    NoKey,
    /// The only file of a key store in PEM has no key.
    #[error("no private key found; if the key is in a separate file, set {KEY_FILE}")]
    KeyElsewhere,
    #[error("multiple private keys found; keep only one")]
    SeveralKeys,
    /// A certificate is no X.509, or damaged.
    #[error("a certificate cannot be parsed")]
    Certificate,
    /// A chain whose next certificate is not the issuer of the one before.
    #[error("each certificate must be followed by its issuer's certificate")]
    Order,
    /// The private key is damaged.
    #[error("the private key is corrupt")]
    Key,
    /// A key in none of PKCS#8, PKCS#1 and SEC 1, or with the encryption that OpenSSL has for the last two.
    #[error("the private key uses a legacy format; convert it with: openssl pkcs8 -topk8 -nocrypt")]
    OldKeyFormat,
    /// The key has a password, but none is configured.
    #[error("the private key is encrypted; set ssl.key.password")]
    EncryptedKey,
    /// A password is configured, but the key has none.
    #[error("the private key is not encrypted; remove ssl.key.password")]
    UnencryptedKey,
    /// The algorithm or size of the key cannot be used.
    #[error("the private key is {0}; use RSA with 2048, 3072 or 4096 bits, EC with P-256, P-384 or P-521, or Ed25519")]
    UnusableKey(String),
    /// The key is not that of the certificate.
    #[error("the private key does not match the first certificate")]
    OtherKey,
}

fn key_file_hint(config: &str) -> String {
    match config {
        "ssl.keystore.location" => format!(". If the key is in a separate file, set {KEY_FILE}"),
        _ => String::new(),
    }
}

/// Reads a file, but not a very large one.
fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(STORE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| TlsError::Unreadable { path: path.to_owned(), error: error.kind(), user: user() })?;
    if bytes.len() as u64 > STORE_BYTES_MAX {
        return Err(problem(path.display())(Problem::TooLarge));
    }
    Ok(bytes)
}

/// Who this process is.
pub(crate) fn user() -> String {
    let id = rustix::process::geteuid().as_raw().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let named = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        fields.next().filter(|_| fields.nth(1) == Some(&id)).map(str::to_owned)
    });
    named.unwrap_or(id)
}

/// Adds to a problem where it is.
fn problem(place: impl fmt::Display) -> impl Fn(Problem) -> TlsError {
    let place = place.to_string();
    move |problem| TlsError::Store { place: place.clone(), problem }
}

/// Reads JKS, JCEKS or PKCS#12. Their files have all kinds of names, so the content decides.
pub(crate) fn entries(bytes: &[u8], password: Option<&str>) -> Result<Entries, Problem> {
    if jks::is_jks(bytes) {
        jks::read(bytes, password)
    } else if pkcs12::is_pkcs12(bytes) {
        pkcs12::read(bytes, password)
    } else if pem::text(bytes).contains("-----BEGIN ") {
        Err(Problem::IsPem)
    } else {
        Err(of_der(bytes).unwrap_or(Problem::Format))
    }
}

/// What a file is that has a single certificate or key in binary form.
fn of_der(bytes: &[u8]) -> Option<Problem> {
    if Certificate::read(bytes).is_some() {
        return Some(Problem::IsDerCertificate);
    }
    // PKCS#8, PKCS#1 and SEC 1 begin with their version.
    let version = Reader::new(bytes).enter(tag::SEQUENCE)?.take(tag::INTEGER)?;
    matches!(version, [0 | 1]).then_some(Problem::IsDerKey)
}

/// The text of a file that is configured as PEM.
fn read_pem(path: &Path) -> Result<String, TlsError> {
    let bytes = read(path)?;
    let is_store = jks::is_jks(&bytes) || pkcs12::is_pkcs12(&bytes);
    match is_store.then_some(Problem::IsNotPem).or_else(|| of_der(&bytes)) {
        Some(other) => Err(problem(path.display())(other)),
        None => Ok(pem::text(&bytes)),
    }
}

/// Refuses the name of a file in `config`, which takes PEM. `other` takes such a name.
fn check_is_pem(config: &str, value: &Secret, other: &'static str) -> Result<(), TlsError> {
    if pem::is_file_name(value.reveal()) { Err(problem(config)(Problem::IsFileName(other))) } else { Ok(()) }
}

/// The certificate and the key of a key store.
pub(crate) fn certified_key(store: &KeyStore, provider: &dyn KeyProvider) -> Result<CertifiedKey, TlsError> {
    match store {
        KeyStore::File { path, password, key_password } => {
            let bytes = read(path)?;
            let entry = entries(&bytes, Some(password.reveal())).and_then(|entries| {
                if entries.keys.len() > 1 {
                    tracing::warn!("{} has several private keys; the first one is used", path.display());
                }
                let is_empty = entries.keys.is_empty() && entries.trusted.is_empty();
                entries.keys.into_iter().next().ok_or(if is_empty { Problem::NoCertificate } else { Problem::NoKey })
            });
            let password = key_password.as_ref().unwrap_or(password);
            entry.and_then(|entry| entry.certify(password, provider)).map_err(problem(path.display()))
        }
        KeyStore::PemFile { path, key_path: None, key_password } => {
            let text = read_pem(path)?;
            from_pem(&text, &text, key_password.as_ref(), provider)
                .map_err(|found| if found == Problem::NoKey { Problem::KeyElsewhere } else { found })
                .map_err(problem(path.display()))
        }
        KeyStore::PemFile { path, key_path: Some(key_path), key_password } => {
            from_pem(&read_pem(key_path)?, &read_pem(path)?, key_password.as_ref(), provider).map_err(|found| {
                let place = match found {
                    Problem::NoCertificate | Problem::Certificate | Problem::Order => path.display().to_string(),
                    Problem::OtherKey | Problem::Pem | Problem::PemInOneWord | Problem::TooLarge => {
                        format!("{} with {}", key_path.display(), path.display())
                    }
                    _ => key_path.display().to_string(),
                };
                problem(place)(found)
            })
        }
        KeyStore::Pem { key, certificates, key_password } => {
            check_is_pem("ssl.keystore.key", key, "ssl.keystore.location")?;
            check_is_pem("ssl.keystore.certificate.chain", certificates, "ssl.keystore.location")?;
            from_pem(key.reveal(), certificates.reveal(), key_password.as_ref(), provider)
                .map_err(problem("ssl.keystore.key with ssl.keystore.certificate.chain"))
        }
    }
}

impl KeyEntry {
    fn certify(self, password: &Secret, provider: &dyn KeyProvider) -> Result<CertifiedKey, Problem> {
        let key = if self.is_encrypted {
            encrypted::decrypt_key(&self.key, password.reveal()).map_err(|problem| match problem {
                Problem::Password => Problem::KeyPassword,
                other => other,
            })?
        } else {
            self.key
        };
        certify(&key, self.chain, provider)
    }
}

fn from_pem(
    key: &str,
    certificates: &str,
    password: Option<&Secret>,
    provider: &dyn KeyProvider,
) -> Result<CertifiedKey, Problem> {
    let (key, chain) = match private_key(key, password) {
        Err(problem @ (Problem::OldKeyFormat | Problem::NoKey | Problem::SeveralKeys)) => return Err(problem),
        key => (key, certificates_of_pem(certificates)?),
    };
    certify(&key?, chain, provider)
}

/// The one private key in a text in PEM, in PKCS#8.
///
/// # Errors
/// There is none or several, or the password does not fit.
pub fn private_key(text: &str, password: Option<&Secret>) -> Result<Vec<u8>, Problem> {
    let has_old_encryption = text.contains("Proc-Type: 4,ENCRYPTED");
    if has_old_encryption {
        return Err(Problem::OldKeyFormat);
    }
    let mut keys = pem::entries(text, "PRIVATE KEY")?;
    let key = keys.pop().ok_or(Problem::NoKey)?;
    if !keys.is_empty() {
        return Err(Problem::SeveralKeys);
    }
    match (key.label, password) {
        ("PRIVATE KEY", None) => Ok(key.der),
        ("RSA PRIVATE KEY", None) => Ok(key::of_pkcs1(&key.der)),
        ("EC PRIVATE KEY", None) => key::of_sec1(&key.der).ok_or(Problem::Key),
        ("PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY", Some(_)) => Err(Problem::UnencryptedKey),
        ("ENCRYPTED PRIVATE KEY", Some(password)) => {
            encrypted::decrypt_key(&key.der, password.reveal()).map_err(|problem| match problem {
                Problem::Password => Problem::KeyPassword,
                Problem::Cipher => Problem::KeyCipher,
                other => other,
            })
        }
        ("ENCRYPTED PRIVATE KEY", None) => Err(Problem::EncryptedKey),
        _ => Err(Problem::OldKeyFormat),
    }
}

/// Joins a key and its certificates.
fn certify(
    key: &[u8],
    chain: Vec<CertificateDer<'static>>,
    provider: &dyn KeyProvider,
) -> Result<CertifiedKey, Problem> {
    let certificates = chain.iter().map(|der| Certificate::read(der).ok_or(Problem::Certificate));
    let certificates = certificates.collect::<Result<Vec<_>, _>>()?;
    let own = certificates.first().ok_or(Problem::NoCertificate)?;
    let key = key::load(key, own.key, provider)?;
    if certificates.windows(2).any(|pair| pair[0].issued_by != pair[1].name) {
        return Err(Problem::Order);
    }
    // `from_der` would read the certificate with webpki, which refuses version 1.
    Ok(CertifiedKey::new(chain, key))
}

fn certificates_of_pem(text: &str) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let entries = pem::entries(text, "CERTIFICATE")?;
    if entries.is_empty() {
        return Err(Problem::NoCertificate);
    }
    if entries.len() > ENTRIES_MAX {
        return Err(Problem::TooLarge);
    }
    Ok(entries.into_iter().map(|entry| entry.der.into()).collect())
}

/// All certificates of a trust store; without one, those that the system trusts.
pub(crate) fn trusted(store: Option<&TrustStore>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    match store {
        None => {
            let found = rustls_native_certs::load_native_certs();
            if found.certs.is_empty() { Err(TlsError::NoTrustStore) } else { Ok(found.certs) }
        }
        Some(TrustStore::File { path, password }) => {
            let bytes = read(path)?;
            let password = password.as_ref().map(Secret::reveal);
            let entries = entries(&bytes, password).or_else(|found| match (found, password) {
                // An empty value also takes back the password that a listener would inherit.
                (Problem::Password, Some("")) => entries(&bytes, None),
                (found, _) => Err(found),
            });
            let trusted = entries.and_then(|entries| {
                // A key store also trusts the first certificate of each key.
                let own = entries.keys.into_iter().filter_map(|entry| entry.chain.into_iter().next());
                let trusted: Vec<_> = own.chain(entries.trusted).collect();
                if trusted.is_empty() { Err(Problem::NoneTrusted) } else { Ok(trusted) }
            });
            trusted.map_err(problem(path.display()))
        }
        Some(TrustStore::PemFile { path }) => certificates_of_pem(&read_pem(path)?).map_err(problem(path.display())),
        Some(TrustStore::Pem { certificates }) => {
            check_is_pem("ssl.truststore.certificates", certificates, "ssl.truststore.location")?;
            certificates_of_pem(certificates.reveal()).map_err(problem("ssl.truststore.certificates"))
        }
    }
}

/// Reads a store in any format, and returns all certificates in it.
pub(crate) fn examine(
    bytes: &[u8],
    password: Option<&str>,
    provider: &dyn KeyProvider,
) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let text = pem::text(bytes);
    if text.contains("-----BEGIN ") {
        return Ok(from_pem(&text, &text, password.map(Secret::from).as_ref(), provider)?.cert);
    }
    let Entries { keys, trusted: mut certificates } = entries(bytes, password)?;
    for key in keys {
        certificates.extend(key.certify(&Secret::from(password.unwrap_or_default()), provider)?.cert);
    }
    Ok(certificates)
}
