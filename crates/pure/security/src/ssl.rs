//! What the configs `ssl.*` say, for a listener or a client.
//!
//! Brokers have these configs for each listener, clients in their file. Reading them opens no file: the crate `tls`
//! does that, and makes from them what a connection needs.
//!
//! Source: Kafka `SslConfigs`, `DefaultSslEngineFactory.createKeystore` and `createTruststore`.

use std::path::PathBuf;

use crate::Secret;

/// The configs `ssl.*` of a listener or a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SslConfig {
    /// The own certificate. A listener must have one.
    pub key_store: Option<KeyStore>,
    /// Whose certificates are good. Without it, those that the system trusts.
    pub trust_store: Option<TrustStore>,
    /// The file with the lists of revoked certificates.
    pub revocation_lists: Option<PathBuf>,
    /// The versions of TLS, at least one.
    pub versions: Vec<Version>,
    /// Those of them that a client offers, at least one. As in Java, `ssl.protocol` limits only clients.
    pub client_versions: Vec<Version>,
    /// Java's names of the cipher suites that may be used. If there are none, all may.
    pub cipher_suites: Vec<String>,
    /// Whether a listener asks clients for a certificate.
    pub client_auth: ClientAuth,
    /// Whether a client compares the name of the server with its certificate.
    pub checks_host_names: bool,
}

/// Where a certificate is that has a private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyStore {
    /// JKS, JCEKS or PKCS#12. The key may have a password of its own.
    File { path: PathBuf, password: Secret, key_password: Option<Secret> },
    /// A file in PEM with the certificates, and with the key unless that has a file of its own.
    PemFile { path: PathBuf, key_path: Option<PathBuf>, key_password: Option<Secret> },
    /// The same as text, from two configs.
    Pem { key: Secret, certificates: Secret, key_password: Option<Secret> },
}

/// Where the certificates are that a listener or a client trusts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustStore {
    /// JKS or PKCS#12. Without a password, its integrity is not checked.
    File {
        path: PathBuf,
        password: Option<Secret>,
    },
    PemFile {
        path: PathBuf,
    },
    /// The text of a config.
    Pem {
        certificates: Secret,
    },
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    Tls12,
    Tls13,
}

/// Whether a listener asks for a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    #[default]
    None,
    /// A client without a certificate is anonymous.
    Requested,
    Required,
}

/// What is wrong with the configs `ssl.*`. It never contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SslConfigError {
    /// The first config has no meaning without the second one.
    #[error("{config} also requires {other}")]
    Needs { config: &'static str, other: &'static str },
    /// Only one of both may be there.
    #[error("{config} and {other} are mutually exclusive; remove one")]
    Excludes { config: &'static str, other: &'static str },
    /// No such value is possible.
    #[error("{config}={value} is invalid: {hint}")]
    Value { config: &'static str, value: String, hint: &'static str },
}

/// The config for lists of revoked certificates. Apache Kafka has none.
pub const CRL: &str = "milena.ssl.crl.location";

/// The config for a private key in a file of its own, as cert-manager writes it. Apache Kafka has none.
pub const KEY_FILE: &str = "milena.ssl.key.location";

const KEY_STORE_TYPE: &str = "ssl.keystore.type";
const KEY_STORE: &str = "ssl.keystore.location";
const KEY_STORE_PASSWORD: &str = "ssl.keystore.password";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const KEY_PASSWORD: &str = "ssl.key.password";
const TRUST_STORE_TYPE: &str = "ssl.truststore.type";
const TRUST_STORE: &str = "ssl.truststore.location";
const TRUST_STORE_PASSWORD: &str = "ssl.truststore.password";
const TRUSTED: &str = "ssl.truststore.certificates";

impl SslConfig {
    /// Reads the configs. `get` has their values, by names such as `ssl.keystore.location`.
    ///
    /// # Errors
    /// Values are wrong, or do not go together. Apache Kafka refuses them, too.
    pub fn read<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<Self, SslConfigError> {
        let get = |config: &str| get(config).map(str::trim);
        let list = |config: &str| -> Option<Vec<&str>> {
            get(config).map(|list| list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect())
        };
        let value = |config, value: &str, hint| SslConfigError::Value { config, value: value.to_owned(), hint };

        if let Some(class) = get("ssl.engine.factory.class").filter(|class| {
            // The second one only logs more.
            let known = ["", "DefaultSslEngineFactory", "CommonNameLoggingSslEngineFactory"];
            !known.contains(&class.strip_prefix("org.apache.kafka.common.security.ssl.").unwrap_or(class))
        }) {
            return Err(value("ssl.engine.factory.class", class, "Milena cannot load Java classes; remove the config"));
        }
        let client_auth = match get("ssl.client.auth").unwrap_or_default().to_ascii_lowercase().as_str() {
            "none" | "" => ClientAuth::None,
            "requested" => ClientAuth::Requested,
            "required" => ClientAuth::Required,
            other => return Err(value("ssl.client.auth", other, "use none, requested or required")),
        };
        let checks_host_names = match get("ssl.endpoint.identification.algorithm").unwrap_or("https") {
            "" => false,
            algorithm if ["https", "ldaps"].iter().any(|known| algorithm.eq_ignore_ascii_case(known)) => true,
            other => {
                let hint = "use https, or an empty value to disable host name verification";
                return Err(value("ssl.endpoint.identification.algorithm", other, hint));
            }
        };
        let versions = versions(list("ssl.enabled.protocols").unwrap_or_default())?;
        Ok(Self {
            key_store: key_store(get)?,
            trust_store: trust_store(get)?,
            revocation_lists: get(CRL).filter(|path| !path.is_empty()).map(PathBuf::from),
            client_versions: client_versions(&versions, get("ssl.protocol").unwrap_or("TLS"))?,
            versions,
            cipher_suites: list("ssl.cipher.suites").unwrap_or_default().into_iter().map(str::to_owned).collect(),
            client_auth,
            checks_host_names,
        })
    }
}

const VERSION_HINT: &str = "use TLSv1.2 or TLSv1.3";

/// `protocol` is the name of an `SSLContext` of Java.
fn client_versions(enabled: &[Version], protocol: &str) -> Result<Vec<Version>, SslConfigError> {
    match protocol.to_ascii_uppercase().as_str() {
        "TLSV1.2" | "TLSV1.1" | "TLSV1" | "SSLV3" if enabled.contains(&Version::Tls12) => Ok(vec![Version::Tls12]),
        "TLSV1.2" | "TLSV1.1" | "TLSV1" | "SSLV3" | "TLSV1.3" | "TLS" | "SSL" => Ok(enabled.to_vec()),
        _ => Err(SslConfigError::Value { config: "ssl.protocol", value: protocol.to_owned(), hint: VERSION_HINT }),
    }
}

fn versions(enabled: Vec<&str>) -> Result<Vec<Version>, SslConfigError> {
    let hint = VERSION_HINT;
    let mut versions = Vec::new();
    for name in &enabled {
        match *name {
            "TLSv1.2" => versions.push(Version::Tls12),
            "TLSv1.3" => versions.push(Version::Tls13),
            // Java has switched them off, so they add nothing there either.
            "TLSv1" | "TLSv1.1" | "SSLv3" | "SSLv2Hello" => {}
            other => {
                let value = other.to_owned();
                return Err(SslConfigError::Value { config: "ssl.enabled.protocols", value, hint });
            }
        }
    }
    if enabled.is_empty() {
        versions = vec![Version::Tls12, Version::Tls13];
    }
    versions.sort_unstable();
    versions.dedup();
    if versions.is_empty() {
        return Err(SslConfigError::Value { config: "ssl.enabled.protocols", value: enabled.join(","), hint });
    }
    Ok(versions)
}

/// Whether the type of a store is PEM. JKS and PKCS#12 are told apart by what is in the file, as Java does it.
fn is_pem(config: &'static str, kind: Option<&str>) -> Result<bool, SslConfigError> {
    match kind.unwrap_or("JKS") {
        "PEM" => Ok(true),
        kind if ["JKS", "JCEKS", "PKCS12"].iter().any(|known| kind.eq_ignore_ascii_case(known)) => Ok(false),
        other => Err(SslConfigError::Value { config, value: other.to_owned(), hint: "use JKS, PKCS12 or PEM" }),
    }
}

fn key_store<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<Option<KeyStore>, SslConfigError> {
    // An empty value takes back what a listener would inherit, but it is also a password.
    let empty_password = get(KEY_STORE_PASSWORD).filter(|password| password.is_empty());
    let get = |name: &str| get(name).filter(|value| !value.is_empty());
    let is_pem = is_pem(KEY_STORE_TYPE, get(KEY_STORE_TYPE))?;
    let (path, password) = (get(KEY_STORE), get(KEY_STORE_PASSWORD));
    let key_password = get(KEY_PASSWORD).map(Secret::from);
    let key_path = get(KEY_FILE).map(PathBuf::from);
    let needs = |other| Err(SslConfigError::Needs { config: KEY_FILE, other });
    match (get(KEY), get(CHAIN)) {
        (Some(_), _) if key_path.is_some() => Err(SslConfigError::Excludes { config: KEY, other: KEY_FILE }),
        _ if key_path.is_some() && !is_pem => needs("ssl.keystore.type=PEM"),
        _ if key_path.is_some() && path.is_none() => needs("the certificate file in ssl.keystore.location"),
        (Some(_), _) if !is_pem => Err(SslConfigError::Needs { config: KEY, other: "ssl.keystore.type=PEM" }),
        (Some(_), None) => Err(SslConfigError::Needs { config: KEY, other: CHAIN }),
        (None, Some(_)) => Err(SslConfigError::Needs { config: CHAIN, other: KEY }),
        (Some(_), Some(_)) if path.is_some() => Err(SslConfigError::Excludes { config: KEY, other: KEY_STORE }),
        _ if is_pem && password.is_some() => {
            Err(SslConfigError::Excludes { config: "ssl.keystore.type=PEM", other: KEY_STORE_PASSWORD })
        }
        (Some(key), Some(certificates)) => {
            Ok(Some(KeyStore::Pem { key: key.into(), certificates: certificates.into(), key_password }))
        }
        (None, None) => match (path, password.or(path.and(empty_password))) {
            (Some(path), _) if is_pem => Ok(Some(KeyStore::PemFile { path: path.into(), key_path, key_password })),
            (Some(path), Some(password)) => {
                Ok(Some(KeyStore::File { path: path.into(), password: password.into(), key_password }))
            }
            (Some(_), None) => Err(SslConfigError::Needs { config: KEY_STORE, other: KEY_STORE_PASSWORD }),
            (None, Some(_)) => Err(SslConfigError::Needs { config: KEY_STORE_PASSWORD, other: KEY_STORE }),
            (None, None) => Ok(None),
        },
    }
}

fn trust_store<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<Option<TrustStore>, SslConfigError> {
    let any_password = get(TRUST_STORE_PASSWORD).map(Secret::from);
    let emptied = [TRUSTED, TRUST_STORE].into_iter().find(|name| get(name).is_some_and(str::is_empty));
    let get = |name: &str| get(name).filter(|value| !value.is_empty());
    let is_pem = is_pem(TRUST_STORE_TYPE, get(TRUST_STORE_TYPE))?;
    let (path, password) = (get(TRUST_STORE), get(TRUST_STORE_PASSWORD));
    match get(TRUSTED) {
        Some(_) if !is_pem => Err(SslConfigError::Needs { config: TRUSTED, other: "ssl.truststore.type=PEM" }),
        Some(_) if path.is_some() => Err(SslConfigError::Excludes { config: TRUSTED, other: TRUST_STORE }),
        _ if is_pem && password.is_some() => {
            Err(SslConfigError::Excludes { config: "ssl.truststore.type=PEM", other: TRUST_STORE_PASSWORD })
        }
        Some(certificates) => Ok(Some(TrustStore::Pem { certificates: certificates.into() })),
        None => match path {
            Some(path) if is_pem => Ok(Some(TrustStore::PemFile { path: path.into() })),
            Some(path) => Ok(Some(TrustStore::File { path: path.into(), password: any_password })),
            None if password.is_some() => {
                Err(SslConfigError::Needs { config: TRUST_STORE_PASSWORD, other: TRUST_STORE })
            }
            // Otherwise the CAs of the system would count.
            None => emptied.map_or(Ok(None), |config| {
                Err(SslConfigError::Value { config, value: String::new(), hint: "specify a file or remove the line" })
            }),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(configs: &[(&str, &'static str)]) -> Result<SslConfig, SslConfigError> {
        SslConfig::read(|name| configs.iter().find(|(config, _)| *config == name).map(|(_, value)| *value))
    }

    #[test]
    fn an_empty_trust_store_is_not_that_of_the_system() {
        for (config, kind) in [(TRUSTED, "PEM"), (TRUSTED, "JKS"), (TRUST_STORE, "PEM"), (TRUST_STORE, "JKS")] {
            assert!(read(&[(config, ""), (TRUST_STORE_TYPE, kind)]).is_err(), "{config} with {kind}");
        }
        assert!(read(&[(TRUSTED, ""), (TRUST_STORE, "ca.jks")]).is_ok());
    }

    #[test]
    fn defaults_are_those_of_kafka() {
        let config = read(&[]).unwrap();
        assert_eq!((&config.key_store, &config.trust_store), (&None, &None));
        assert_eq!(config.versions, [Version::Tls12, Version::Tls13]);
        assert_eq!((config.client_auth, config.checks_host_names), (ClientAuth::None, true));
        assert!(config.cipher_suites.is_empty());
    }

    #[test]
    fn every_kind_of_store_is_read() {
        let config = read(&[
            (KEY_STORE, "/a.jks"),
            (KEY_STORE_PASSWORD, "secret"),
            (TRUST_STORE, "/b.jks"),
            ("ssl.enabled.protocols", "TLSv1.1, TLSv1.2"),
            ("ssl.client.auth", "required"),
            ("ssl.endpoint.identification.algorithm", ""),
        ])
        .unwrap();
        let password = Secret::from("secret");
        assert_eq!(config.key_store, Some(KeyStore::File { path: "/a.jks".into(), password, key_password: None }));
        assert_eq!(config.trust_store, Some(TrustStore::File { path: "/b.jks".into(), password: None }));
        assert_eq!(config.versions, [Version::Tls12]);
        assert_eq!((config.client_auth, config.checks_host_names), (ClientAuth::Required, false));
        assert!(!format!("{config:?}").contains("secret"), "it would appear in a log");

        let pem = [(KEY_STORE_TYPE, "PEM"), (TRUST_STORE_TYPE, "PEM")];
        let files = read(&[&pem[..], &[(KEY_STORE, "/a"), (KEY_PASSWORD, "x"), (TRUST_STORE, "/b")]].concat()).unwrap();
        assert_eq!(
            files.key_store,
            Some(KeyStore::PemFile { path: "/a".into(), key_path: None, key_password: Some("x".into()) })
        );
        assert_eq!(files.trust_store, Some(TrustStore::PemFile { path: "/b".into() }));
        // This is how one listener goes without what all others have.
        let unset = [(KEY_STORE_PASSWORD, ""), (KEY_PASSWORD, ""), (TRUST_STORE_PASSWORD, "")];
        let open = read(&[&pem[..], &[(KEY_STORE, "/a"), (TRUST_STORE, "/b")], &unset].concat()).unwrap();
        assert_eq!(open.key_store, Some(KeyStore::PemFile { path: "/a".into(), key_path: None, key_password: None }));
        let texts = read(&[&pem[..], &[(KEY, "k"), (CHAIN, "c"), (TRUSTED, "t")]].concat()).unwrap();
        let key_store = KeyStore::Pem { key: "k".into(), certificates: "c".into(), key_password: None };
        assert_eq!(texts.key_store, Some(key_store));
        assert_eq!(texts.trust_store, Some(TrustStore::Pem { certificates: "t".into() }));
    }

    #[test]
    fn a_mistake_is_named_without_the_password() {
        for (configs, message) in [
            (&[(KEY_STORE, "/a")][..], "ssl.keystore.location also requires ssl.keystore.password"),
            (&[(KEY_STORE_PASSWORD, "secret")], "ssl.keystore.password also requires ssl.keystore.location"),
            (&[(TRUST_STORE_PASSWORD, "secret")], "ssl.truststore.password also requires ssl.truststore.location"),
            (&[(KEY, "secret")], "ssl.keystore.key also requires ssl.keystore.type=PEM"),
            (
                &[(KEY, "secret"), (KEY_STORE_TYPE, "PEM")],
                "ssl.keystore.key also requires ssl.keystore.certificate.chain",
            ),
            (&[(CHAIN, "c"), (KEY_STORE_TYPE, "PEM")], "ssl.keystore.certificate.chain also requires ssl.keystore.key"),
            (
                &[(KEY_STORE, "/a"), (KEY_STORE_PASSWORD, "secret"), (KEY_STORE_TYPE, "PEM")],
                "ssl.keystore.type=PEM and ssl.keystore.password are mutually exclusive; remove one",
            ),
            (
                &[(TRUST_STORE, "/a"), (TRUSTED, "t"), (TRUST_STORE_TYPE, "PEM")],
                "ssl.truststore.certificates and ssl.truststore.location are mutually exclusive; remove one",
            ),
            (&[(KEY_FILE, "/k"), (KEY_STORE, "/a")], "milena.ssl.key.location also requires ssl.keystore.type=PEM"),
            (
                &[(KEY_FILE, "/k"), (KEY_STORE_TYPE, "PEM")],
                "milena.ssl.key.location also requires the certificate file in ssl.keystore.location",
            ),
            (
                &[(KEY_FILE, "/k"), (KEY, "secret")],
                "ssl.keystore.key and milena.ssl.key.location are mutually exclusive; remove one",
            ),
            (&[(KEY_STORE_TYPE, "BCFKS")], "ssl.keystore.type=BCFKS is invalid: use JKS, PKCS12 or PEM"),
            (
                &[("ssl.enabled.protocols", "TLSv1.1")],
                "ssl.enabled.protocols=TLSv1.1 is invalid: use TLSv1.2 or TLSv1.3",
            ),
            (&[("ssl.client.auth", "yes")], "ssl.client.auth=yes is invalid: use none, requested or required"),
            (
                &[("ssl.engine.factory.class", "com.example.Mine")],
                "ssl.engine.factory.class=com.example.Mine is invalid: Milena cannot load Java classes; remove the \
                 config",
            ),
        ] {
            assert_eq!(read(configs).unwrap_err().to_string(), message);
        }
    }
}
