//! Keeps the listeners in step with their configs, and with the files that these name.
//!
//! | listeners | open | with the dynamic configs of |
//! |---|---|---|
//! | of the controller, and HTTP | at the start | the node's own metadata log |
//! | of the broker | once the node is up | the metadata of the cluster |
//!
//! If the cluster turns out to have replaced what a controller's listener began with, its connections are closed. Later
//! changes leave connections open, as in Apache Kafka.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use broker::{authenticator::Driver, node::Node};
use metadata::config::{
    ServerConfig,
    resolved::{Resolved, is_same_for},
};
use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use providers::Providers;
use storage::OsDisk;
use tokio::sync::Notify;

use super::Clock;
use crate::net::certificates::{Certificates, Renew};

/// How often to look whether a store has changed, or what a reference names.
const LOOKED_AT_EVERY: Duration = Duration::from_secs(5);

/// After so long, the log says that a look has not ended.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// Reads files for the node.
struct Files {
    config: Arc<ServerConfig>,
    providers: Providers,
    certificates: Arc<Certificates>,
    changed: Arc<Notify>,
}

impl Driver for Files {
    fn resolve(&self, text: &str) -> Result<String, String> {
        self.providers.resolve(text).map_err(|error| error.to_string())
    }

    fn try_certificates(&self, configs: &Resolved, changed: &[String]) -> Result<(), String> {
        self.certificates.try_new(&self.config, configs, changed).map_err(|error| error.to_string())
    }

    fn wake(&self) {
        self.changed.notify_one();
    }
}

/// The dynamic configs in the metadata log of a node that has not started; `None` if the log cannot be read.
pub(super) fn stored_configs(config: &ServerConfig) -> Option<Resolved> {
    let stored = quorum::stored_broker_configs(&OsDisk, config).ok()?;
    let providers = Providers::new(&config.references.providers).ok()?;
    let resolver = |text: &str| providers.resolve(text).map_err(|error| error.to_string());
    Some(Resolved::new(config, stored.broker_layers(config.node_id, &config.file), None, &resolver))
}

/// See the [module](self).
pub(super) struct Reconfiguration {
    node: Arc<Node>,
    certificates: Arc<Certificates>,
    changed: Arc<Notify>,
    /// Closes the connections of the controller's listeners.
    pub(super) outdated: Arc<Notify>,
    /// The configs with which the first listeners have opened.
    first: Mutex<Option<Arc<Resolved>>>,
    is_current: AtomicBool,
}

impl Reconfiguration {
    /// Applies the configs that the node knows. Call it before any listener opens.
    pub(super) fn begin(node: &Arc<Node>, certificates: &Arc<Certificates>) -> Arc<Self> {
        let (config, changed) = (Arc::clone(&node.config), Arc::<Notify>::default());
        // Invalid providers were refused when the file was read.
        let providers = Providers::new(&config.references.providers).unwrap_or_default();
        let files = Files { config, providers, certificates: Arc::clone(certificates), changed: Arc::clone(&changed) };
        node.clients.logins.configs.set_driver(Box::new(files));
        let reconfiguration = Self {
            node: Arc::clone(node),
            certificates: Arc::clone(certificates),
            changed,
            outdated: Arc::default(),
            first: Mutex::default(),
            is_current: AtomicBool::new(false),
        };
        reconfiguration.look();
        Arc::new(reconfiguration)
    }

    /// Whether the listeners follow the metadata of the cluster by now.
    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Acquire)
    }

    /// Looks again after each change and every few seconds, until the future is dropped.
    pub(super) async fn run(self: Arc<Self>, clock: Clock) {
        let has_files = !self.certificates.is_empty() || !self.node.config.references.providers.is_empty();
        let mut warned = SortedMap::new();
        loop {
            self.certificates.warn_of_expiry(clock.now().wall, &mut warned);
            tokio::select! {
                () = self.changed.notified() => {}
                () = tokio::time::sleep(LOOKED_AT_EVERY), if has_files => {}
            }
            let this = Arc::clone(&self);
            // Files may be on a slow disk.
            let mut looking = tokio::task::spawn_blocking(move || this.look());
            loop {
                match tokio::time::timeout(STUCK_AFTER, &mut looking).await {
                    Ok(Ok(())) => break,
                    Ok(Err(_)) => return,
                    Err(_) => tracing::error!(
                        "reading a certificate or secret file is blocked, so changes to these files and their \
                         configs are not applied yet; check for a hung mount"
                    ),
                }
            }
        }
    }

    fn look(&self) {
        self.apply();
        let is_closed = self.node.config.listeners.iter().any(|own| self.certificates.is_closed(&own.name));
        if self.node.clients.logins.configs.hold_broker(is_closed || !self.is_current()) {
            self.node.quorum.notify().notify_one();
        }
    }

    fn apply(&self) {
        let (config, configs) = (&self.node.config, &self.node.clients.logins.configs);
        // In this order, the configs are those of the cluster if the node has caught up.
        let was_behind = configs.was_behind();
        let now = configs.renew();
        if self.is_current() {
            return self.certificates.renew(config, &now, |_| Some(Renew::Running));
        }
        let first = self.first.lock().clone();
        self.certificates.renew(config, &now, |listener| match &first {
            _ if config.listeners.iter().any(|own| own.name == listener) => was_behind.map(|_| Renew::Starting),
            Some(first) if is_same_for(listener, first.written(), now.written()) => Some(Renew::Running),
            _ => Some(Renew::Starting),
        });
        self.first.lock().get_or_insert(now);
        if was_behind == Some(true) {
            tracing::info!(
                "the controller's authentication settings changed while it was offline; closing its connections"
            );
            self.outdated.notify_waiters();
        }
        self.is_current.store(was_behind.is_some(), Ordering::Release);
    }
}
