//! Certificates and their stores, made with `openssl` and `keytool` as operators make them.
//!
//! One CA has signed all of them. The client's certificate has X.509 version 1, because `openssl x509 -req` makes these
//! unless it is told about extensions, and many clusters have them.

use std::fmt::Write as _;
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::process;

const WAIT_TIMEOUT: Duration = Duration::from_secs(600);
const PASSWORD: &str = "store-secret";
/// What nodes and clients are called here. A certificate is only good for these names.
const HERE: &str = "subjectAltName=DNS:localhost,IP:127.0.0.1";
const ELSEWHERE: &str = "subjectAltName=DNS:elsewhere.example";

/// The format of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    /// Java's own, which was the default before Java 9.
    Jks,
    /// What `keytool` writes today, also into files that are called `.jks`.
    Pkcs12,
    /// Text.
    Pem,
}

/// The kind of all keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// RSA with 2,048 bits.
    Rsa,
    /// Elliptic curves: P-256.
    P256,
}

/// A folder with certificates and stores.
#[derive(Clone, Debug)]
pub struct Certificates {
    folder: PathBuf,
}

/// With what a client encrypts its connections.
#[derive(Clone, Debug)]
pub struct Tls {
    /// Whom it trusts: a file with the certificate of a CA.
    pub ca: PathBuf,
    /// Who it is: a file with a key and its certificate.
    pub certificate: Option<PathBuf>,
}

/// Encrypts connections.
#[derive(Clone, Debug)]
pub struct Connector(Arc<ClientConfig>);

/// An encrypted connection.
pub type Encrypted<S> = StreamOwned<ClientConnection, S>;

impl Connector {
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn new(tls: &Tls) -> Result<Connector> {
        let mut trusted = RootCertStore::empty();
        trusted.add(CertificateDer::from_pem_file(&tls.ca)?)?;
        #[expect(deprecated, reason = "aws-lc-rs has post-quantum algorithms, but is a large library in C")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = config.with_root_certificates(trusted);
        let mut config = match &tls.certificate {
            Some(file) => config.with_client_auth_cert(
                vec![CertificateDer::from_pem_file(file)?],
                PrivateKeyDer::from_pem_file(file)?,
            )?,
            None => config.with_no_client_auth(),
        };
        // So that each handshake is a full one.
        config.resumption = Resumption::disabled();
        Ok(Connector(Arc::new(config)))
    }

    /// Encrypts a connection to this address. The handshake takes place with the first bytes.
    ///
    /// # Errors
    /// Fails if the address has neither a name nor an IP address.
    pub fn connect<S: Read + Write>(&self, address: &str, stream: S) -> Result<Encrypted<S>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
        Ok(StreamOwned::new(ClientConnection::new(Arc::clone(&self.0), ServerName::try_from(host)?)?, stream))
    }
}

impl Certificates {
    /// Makes everything in `folder`, with RSA.
    ///
    /// # Errors
    /// Fails if `openssl` or `keytool` does.
    pub fn make(folder: &Path) -> Result<Certificates> {
        Certificates::make_with(folder, Keys::Rsa)
    }

    /// Makes everything in `folder`.
    ///
    /// # Errors
    /// Fails if `openssl` or `keytool` does.
    pub fn make_with(folder: &Path, keys: Keys) -> Result<Certificates> {
        let keys = match keys {
            Keys::Rsa => "-newkey rsa:2048 -nodes",
            Keys::P256 => "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes",
        };
        fs::create_dir_all(folder)?;
        let made = Certificates { folder: folder.to_owned() };
        for name in ["ca", "other-ca"] {
            made.openssl(&format!("req -x509 -days 30 -subj /CN={name} -keyout {name}.key -out {name}.pem {keys}"))?;
        }
        for (name, extensions) in [("node", HERE), ("elsewhere", ELSEWHERE), ("client", "")] {
            made.openssl(&format!("req -new -subj /O=Milena/CN={name} -keyout {name}.key -out {name}.csr {keys}"))?;
            let sign =
                format!("x509 -req -days 30 -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out {name}.crt");
            if extensions.is_empty() {
                made.openssl(&sign)?;
            } else {
                fs::write(folder.join("extensions"), extensions)?;
                made.openssl(&format!("{sign} -extfile extensions"))?;
            }
            let [key, certificate] = ["key", "crt"].map(|suffix| fs::read(folder.join(format!("{name}.{suffix}"))));
            fs::write(folder.join(format!("{name}.pem")), [key?, certificate?].concat())?;
        }
        made.openssl(&format!("pkcs12 -export -in node.pem -name node -out node.p12 -passout pass:{PASSWORD}"))?;
        made.keytool("-importkeystore -srckeystore node.p12 -destkeystore node.jks -deststoretype JKS")?;
        made.keytool("-importcert -noprompt -alias ca -file ca.pem -keystore trust.jks -storetype JKS")?;
        made.keytool("-importcert -noprompt -alias ca -file ca.pem -keystore trust.p12")?;
        Ok(made)
    }

    fn openssl(&self, words: &str) -> Result<()> {
        self.run(Command::new("openssl").args(words.split(' ')))
    }

    fn keytool(&self, words: &str) -> Result<()> {
        let password =
            if words.contains("-importkeystore") { &["-srcstorepass", "-deststorepass"][..] } else { &["-storepass"] };
        let mut keytool = Command::new("keytool");
        keytool.args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"]).args(words.split(' '));
        self.run(keytool.args(password.iter().flat_map(|option| [option, PASSWORD])))
    }

    fn run(&self, command: &mut Command) -> Result<()> {
        let output = process::run(command.current_dir(&self.folder), "", WAIT_TIMEOUT)?;
        output.success().with_context(|| format!("{command:?}")).map(drop)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// For a client that trusts the node, and shows its own certificate only if `is_known`.
    #[must_use]
    pub fn client(&self, is_known: bool) -> Tls {
        Tls { ca: self.path("ca.pem"), certificate: is_known.then(|| self.path("client.pem")) }
    }

    /// For a client that does not know the CA of the node.
    #[must_use]
    pub fn untrusted(&self) -> Tls {
        Tls { ca: self.path("other-ca.pem"), certificate: None }
    }

    /// The lines of a node's or Java client's configuration with which it trusts the CA. `prefix` is that of a
    /// listener, or empty.
    #[must_use]
    pub fn trust(&self, prefix: &str, store: Store) -> String {
        self.lines(prefix, "truststore", store, ["trust.jks", "trust.p12", "ca.pem"])
    }

    /// The lines of a node's configuration with which it shows its certificate.
    #[must_use]
    pub fn node(&self, prefix: &str, store: Store) -> String {
        self.lines(prefix, "keystore", store, ["node.jks", "node.p12", "node.pem"])
    }

    /// The same with a certificate for another host.
    #[must_use]
    pub fn elsewhere(&self, prefix: &str) -> String {
        self.lines(prefix, "keystore", Store::Pem, ["elsewhere.pem"; 3])
    }

    fn lines(&self, prefix: &str, which: &str, store: Store, names: [&str; 3]) -> String {
        let mut text = format!("{prefix}ssl.{which}.location={}\n", self.path(names[store as usize]).display());
        // Java sees by itself which of the two others it is.
        let _ = match store {
            Store::Pem => writeln!(text, "{prefix}ssl.{which}.type=PEM"),
            Store::Jks | Store::Pkcs12 => writeln!(text, "{prefix}ssl.{which}.password={PASSWORD}"),
        };
        text
    }
}
