//! Turns a mirror's security settings into a TLS connector and SASL credentials.
//!
//! Every connection reads the stores and the config providers again, so renewed files apply without a config change.

use std::sync::{Arc, Weak};

use metadata::{
    config::{ConfigDef, ServerConfig, table},
    image::Configs,
    mirror::SourceSecurity,
};
use parking_lot::Mutex;
use protocol::status::MirrorFault;
use providers::Providers;
use security::Credentials;
use tls::Connector;
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::{unauthenticated, unreachable};

/// Reading from a hung mount never ends, and must not take one more thread with each retry.
const CONCURRENT_LOADS: usize = 4;

type Loaded = (Option<Connector>, Option<Arc<Credentials>>);

pub(in crate::net::peers) struct SecurityLoader {
    config: Arc<ServerConfig>,
    providers: Providers,
    permits: Arc<Semaphore>,
    /// Connections with equal credentials share one OAuth token, Kerberos process and salted password.
    in_use: Mutex<Vec<Weak<Credentials>>>,
}

impl SecurityLoader {
    pub(in crate::net::peers) fn new(config: Arc<ServerConfig>) -> Self {
        // Invalid providers were rejected when the file was read.
        let providers = Providers::new(&config.references.providers).unwrap_or_default();
        Self { config, providers, permits: Arc::new(Semaphore::new(CONCURRENT_LOADS)), in_use: Mutex::default() }
    }

    pub(super) async fn load(self: &Arc<Self>, written: Arc<Configs>) -> Result<Loaded, MirrorFault> {
        let (permit, this) = (Arc::clone(&self.permits).acquire_owned().await, Arc::clone(self));
        let loading = spawn_blocking(move || {
            let _permit = permit;
            this.read(&written)
        });
        loading.await.map_err(|_| unreachable("this node is shutting down"))?
    }

    fn read(&self, written: &Configs) -> Result<Loaded, MirrorFault> {
        let resolve = |(key, text): (&String, &String)| match self.providers.resolve(text) {
            Ok(value) => Ok((key.clone(), value)),
            Err(error) => Err(unauthenticated(&format!("{key}: {error}"))),
        };
        let values = written.iter().map(resolve).collect::<Result<Configs, _>>()?;
        // Errors repeat the values of settings that are not sensitive, but a reference may name a secret.
        let is_shown = |key: &str| !table::find_mirror(key).is_some_and(ConfigDef::is_sensitive);
        let hidden = written.keys().find(|key| is_shown(key) && written.get(*key) != values.get(*key));
        let invalid = |reason: String| match hidden {
            Some(key) => unauthenticated(&format!("the security settings are invalid; check the reference in {key}")),
            None => unauthenticated(&reason),
        };
        let mut jvm = self.config.jvm.clone();
        jvm.trust_store.clone_from(&self.config.default_trust_store);
        let security = SourceSecurity::read(&values, &jvm).map_err(|error| invalid(error.to_string()))?;
        let connector =
            security.tls.as_ref().map(tls::client).transpose().map_err(|error| invalid(error.to_string()))?;
        Ok((connector, security.credentials.map(|credentials| self.share(credentials))))
    }

    fn share(&self, credentials: Credentials) -> Arc<Credentials> {
        let mut in_use = self.in_use.lock();
        in_use.retain(|known| known.strong_count() > 0);
        let known = in_use.iter().filter_map(Weak::upgrade).find(|known| **known == credentials);
        known.unwrap_or_else(|| {
            let new = Arc::new(credentials);
            in_use.push(Arc::downgrade(&new));
            new
        })
    }
}
