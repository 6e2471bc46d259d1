//! The configs that decide who gets in: those of TLS and of logins, as this node knows them now.
//!
//! A node needs them before it has read the metadata: its controller's listener must be open so that a quorum forms,
//! and it must log in to the other controllers. Until then, its own metadata log counts, up to the end, because the
//! node cannot know yet how far that is committed. The images that are published meanwhile are older.
//!
//! Source: Kafka `DynamicBrokerConfig.readDynamicBrokerConfigsFromSnapshot`, which reads only the snapshot.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use metadata::{
    Image,
    config::{
        BrokerLayers, ServerConfig,
        resolved::{Resolved, is_same_for},
    },
};
use parking_lot::Mutex;
use server_common::MetadataCache;

/// What only the driver can do, because it reads files.
pub trait Driver: Send + Sync {
    /// Replaces all references in a text.
    ///
    /// # Errors
    /// Why it cannot, without any value.
    fn resolve(&self, text: &str) -> Result<String, String>;

    /// Tries the certificates that the listeners would have after a change of the configs in `changed`.
    ///
    /// # Errors
    /// Why a listener could not use them.
    fn try_certificates(&self, configs: &Resolved, changed: &[String]) -> Result<(), String>;

    /// Hears that configs were set, perhaps to the same values, or that the node has read the metadata.
    fn wake(&self);
}

/// See the [module](self).
pub struct SecurityConfigs {
    config: Arc<ServerConfig>,
    metadata_cache: Arc<MetadataCache>,
    driver: OnceLock<Box<dyn Driver>>,
    /// The configs and users in this node's own log, until it has read the metadata.
    on_disk: Mutex<Option<Arc<Image>>>,
    was_behind: OnceLock<bool>,
    holds_broker: AtomicBool,
    resolved: Mutex<Option<Arc<Resolved>>>,
}

impl SecurityConfigs {
    pub(super) fn new(config: Arc<ServerConfig>, metadata_cache: Arc<MetadataCache>, on_disk: Option<Image>) -> Self {
        let on_disk = Mutex::new(on_disk.map(Arc::new));
        Self {
            config,
            metadata_cache,
            driver: OnceLock::new(),
            on_disk,
            was_behind: OnceLock::new(),
            holds_broker: AtomicBool::new(false),
            resolved: Mutex::default(),
        }
    }

    /// Without a driver, no reference has a value.
    pub fn set_driver(&self, driver: Box<dyn Driver>) {
        _ = self.driver.set(driver);
    }

    /// The image whose configs and users count.
    pub(super) fn image(&self) -> Arc<Image> {
        self.on_disk.lock().clone().unwrap_or_else(|| self.metadata_cache.image())
    }

    /// Whether this node has read the metadata.
    pub(super) fn is_loaded(&self) -> bool {
        self.metadata_cache.is_loaded()
    }

    /// Notes that configs of brokers were set.
    pub(crate) fn changed(&self) {
        if let Some(driver) = self.driver.get() {
            driver.wake();
        }
    }

    /// Notes that the node has read all metadata that were committed before its start.
    pub(crate) fn caught_up(&self) {
        let (old, new) = (self.on_disk.lock().take(), self.metadata_cache.image());
        let is_outdated = |old: Arc<Image>| {
            let layers = [&old, &new].map(|image| self.metadata_cache.config_layers(image));
            self.config.controller_listeners.iter().any(|listener| {
                let has_other_users = listener.protocol.has_logins() && old.scram != new.scram;
                has_other_users || !is_same_for(&listener.name, layers[0], layers[1])
            })
        };
        _ = self.was_behind.set(old.is_some_and(is_outdated));
        self.changed();
    }

    /// Whether a controller's listener has begun with configs or users that the metadata had replaced. `None` until the
    /// node has read the metadata.
    #[must_use]
    pub fn was_behind(&self) -> Option<bool> {
        self.was_behind.get().copied()
    }

    /// Says whether the broker must wait with its registration. With a listener that cannot open, it would lead
    /// partitions that nobody reaches there. Returns whether that has changed.
    pub fn hold_broker(&self, holds: bool) -> bool {
        self.holds_broker.swap(holds, Ordering::AcqRel) != holds
    }

    pub(crate) fn holds_broker(&self) -> bool {
        self.holds_broker.load(Ordering::Acquire)
    }

    /// The configs that count. Only the first call after a change reads what references name.
    pub(super) fn current(&self) -> Arc<Resolved> {
        let last = self.resolved.lock().clone();
        let image = self.image();
        last.filter(|last| last.is_of(self.metadata_cache.config_layers(&image))).unwrap_or_else(|| self.renew())
    }

    /// Reads again what references name, and returns the configs that count.
    pub fn renew(&self) -> Arc<Resolved> {
        let image = self.image();
        let new = Arc::new(self.resolve(self.metadata_cache.config_layers(&image)));
        let last = self.resolved.lock().replace(Arc::clone(&new));
        let is_new = |config: &&_| last.as_ref().is_none_or(|last| !last.unresolved().contains(config));
        for error in new.unresolved().iter().filter(is_new) {
            match error.is_kept {
                true => tracing::error!(%error, "cannot resolve a config; keeping its previous value"),
                false => tracing::error!(%error, "cannot resolve a dynamic config, so it has no value"),
            }
        }
        new
    }

    /// Holds no lock meanwhile: files may be on a slow disk.
    fn resolve(&self, layers: BrokerLayers<'_>) -> Resolved {
        let resolver = |text: &str| self.driver.get().ok_or("this node has no config providers")?.resolve(text);
        let last = self.resolved.lock().clone();
        Resolved::new(&self.config, layers, last.as_deref(), &resolver)
    }

    /// Checks whether this node could use `layers`, in which the configs in `changed` are new.
    pub(crate) fn try_new(&self, layers: BrokerLayers<'_>, changed: &[String]) -> Result<(), String> {
        let configs = self.resolve(layers);
        let is_set = |name: &String| changed.contains(name) && layers.per_broker.contains_key(name);
        if let Some(error) = configs.unresolved().iter().find(|config| is_set(&config.name)) {
            return Err(error.to_string());
        }
        // Open connections stay, so this would show only at the next start.
        let obstacles = |layers: BrokerLayers<'_>| {
            let validators = self.config.validators(self.config.logins(layers)).into_iter();
            let of_clients = validators.filter_map(|(_, validator)| Some(validator.err()?.to_string()));
            self.config.obstacles_to_own_logins(layers).into_iter().chain(of_clients).collect::<Vec<_>>()
        };
        let before = obstacles(self.current().layers());
        if let Some(obstacle) = obstacles(configs.layers()).into_iter().find(|obstacle| !before.contains(obstacle)) {
            return Err(obstacle);
        }
        self.driver.get().map_or(Ok(()), |driver| driver.try_certificates(&configs, changed))
    }
}
