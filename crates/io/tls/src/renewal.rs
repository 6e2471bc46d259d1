//! Noticing that the files of the stores have changed.
//!
//! Links are followed: Kubernetes renews all files of a secret at once, by pointing the link `..data` elsewhere.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};

use security::ssl::{KeyStore, SslConfig, TrustStore};

use crate::{Connector, TlsError};

/// When each file of the stores was last written, its size, and who may read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamps(Vec<Option<(SystemTime, u64, [u32; 3])>>);

impl Stamps {
    /// Take them before the stores are read, so that a change in between is noticed.
    #[must_use]
    pub fn of(config: &SslConfig) -> Self {
        let stamp = |path| {
            let file = fs::metadata(path).ok()?;
            Some((file.modified().ok()?, file.len(), [file.mode(), file.uid(), file.gid()]))
        };
        Self(files(config).map(stamp).collect())
    }
}

fn files(config: &SslConfig) -> impl Iterator<Item = &Path> {
    let (own, key) = match &config.key_store {
        Some(KeyStore::File { path, .. }) => (Some(path), None),
        Some(KeyStore::PemFile { path, key_path, .. }) => (Some(path), key_path.as_ref()),
        Some(KeyStore::Pem { .. }) | None => (None, None),
    };
    let trusted = match &config.trust_store {
        Some(TrustStore::File { path, .. } | TrustStore::PemFile { path }) => Some(path),
        Some(TrustStore::Pem { .. }) | None => None,
    };
    [own, key, trusted].into_iter().flatten().map(|path| path.as_path())
}

/// The stores of a command, which may run for longer than its certificate is valid.
pub(crate) struct Renewal {
    config: SslConfig,
    newest: Mutex<(Stamps, Connector)>,
}

/// Reads the stores of a client, and again before a new connection if their files have changed.
///
/// # Errors
/// A store cannot be read or used now. Later, the old stores stay instead.
pub fn renewing_client(config: &SslConfig) -> Result<Connector, TlsError> {
    let stamps = Stamps::of(config);
    let first = crate::client(config)?;
    // A pipe can be read only once.
    let renewal = files(config)
        .all(Path::is_file)
        .then(|| Arc::new(Renewal { config: config.clone(), newest: Mutex::new((stamps, first.clone())) }));
    Ok(Connector { renewal, ..first })
}

impl Renewal {
    pub(crate) fn newest(&self) -> Connector {
        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        let stamps = Stamps::of(&self.config);
        if stamps != newest.0 {
            newest.0 = stamps;
            // A path may come from a reference, which messages do not show.
            match crate::client(&self.config) {
                Ok(connector) => newest.1 = connector,
                Err(TlsError::Store { problem, .. }) => {
                    tracing::warn!(
                        "a keystore or truststore changed, but the old certificates remain in use: {problem}"
                    );
                }
                Err(_) => tracing::warn!(
                    "a keystore or truststore changed but cannot be read; the old certificates remain in use"
                ),
            }
        }
        newest.1.clone()
    }
}
