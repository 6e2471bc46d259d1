//! Who gets through a handshake with which chain of certificates, at both ends.

use std::sync::Arc;

use milena_tls::{
    self as tls, Acceptor, Connector, TlsError,
    rustls::{
        crypto::ring::sign::any_supported_type,
        pki_types::PrivateKeyDer,
        sign::{CertifiedKey, SingleCertAndKey},
    },
};
use security::ssl::SslConfig;

use make::{Chain, draft, pem};

mod algorithms;
mod java;
mod make;
mod revoked;

/// Configs that trust what `chain` says, and ask for a certificate. Their own is a self-signed one, which they trust.
fn config(chain: &Chain, more: &[(&str, &str)]) -> SslConfig {
    let own = draft("CN=own", &[]);
    let (key, own) = (pem("PRIVATE KEY", &own.private_key()), pem("CERTIFICATE", &own.by(&own)));
    let trusted = chain.trusted.iter().map(|der| pem("CERTIFICATE", der)).collect::<String>() + &own;
    let configs = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &key),
        ("ssl.keystore.certificate.chain", &own),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &trusted),
        ("ssl.client.auth", "required"),
    ];
    let get = |name: &str| more.iter().chain(&configs).find(|(config, _)| *config == name).map(|(_, value)| *value);
    SslConfig::read(get).unwrap()
}

/// A listener and a client with the same configs.
struct Ends(Acceptor, Connector);

impl Ends {
    fn new(config: &SslConfig) -> Result<Self, TlsError> {
        Ok(Self(tls::server(config)?, tls::client(config)?))
    }

    /// Why the listener refuses a client with this chain, and why the client refuses a server with it. A key store
    /// would not take every chain.
    fn refusals(&self, chain: &Chain) -> [Option<String>; 2] {
        let key = any_supported_type(&PrivateKeyDer::Pkcs8(chain.key.clone().into())).unwrap();
        let sent = chain.sent.iter().map(|der| der.clone().into()).collect();
        let shown = Arc::new(SingleCertAndKey::from(CertifiedKey::new(sent, key)));
        let (mut server, mut client) = (self.0.clone(), self.1.clone());
        Arc::make_mut(&mut server.config).cert_resolver = shown.clone();
        Arc::make_mut(&mut client.config).client_auth_cert_resolver = shown;
        [tls::trial(&self.0, &client, None), tls::trial(&server, &self.1, None)]
            .map(|result| result.err().map(|error| error.to_string()))
    }
}

/// Whether a refusal has these words. Without words, there must be none.
fn fits(refusal: Option<&str>, words: &str) -> bool {
    refusal.map_or(words.is_empty(), |refusal| !words.is_empty() && refusal.contains(words))
}
