//! The disk of a node: that of this machine and, if old segments of tiered topics go there, an object store.
//!
//! Object stores need the feature `full`, because their libraries make the first build longer, and few people who build
//! Milena themselves need them.

use std::sync::Arc;

use metadata::config::ServerConfig;
use storage::disk::{Disk, OsDisk};

/// Why the remote store cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// It is an object store, and this build has none.
    #[error(
        "milena.remote.storage={url}: this build does not support object stores; use a package, or `cargo install \
         --features full`"
    )]
    NotBuilt { url: String },
    /// The URL or the environment is wrong.
    #[cfg(feature = "full")]
    #[error("milena.remote.storage: {0}")]
    Objects(objects::StoreUrlError),
}

/// Checks whether this build can use a remote store. A folder is always possible.
///
/// # Errors
/// [`StoreError::NotBuilt`]
pub fn check_store(store: &str) -> Result<(), StoreError> {
    match cfg!(feature = "full") || !store.contains("://") {
        true => Ok(()),
        false => Err(StoreError::NotBuilt { url: store.to_owned() }),
    }
}

/// The disk of a node. An object store is at its URL, as if that were a path.
#[derive(Debug)]
pub struct Disks {
    /// Everything together.
    pub all: Arc<dyn Disk>,
    #[cfg(feature = "full")]
    objects: Option<Arc<objects::ObjectDisk>>,
}

impl Disks {
    /// The disk of a node with this config.
    ///
    /// # Errors
    /// [`StoreError`]. Whether the store responds is not known yet.
    pub fn new(config: &ServerConfig) -> Result<Self, StoreError> {
        Self::with(config.remote_storage.as_deref(), Some(config))
    }

    /// The disk of this machine with a remote store, for a command that reads no segments.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn of_store(store: &str) -> Result<Self, StoreError> {
        Self::with(Some(store), None)
    }

    fn with(store: Option<&str>, config: Option<&ServerConfig>) -> Result<Self, StoreError> {
        if let Some(url) = store.filter(|store| store.contains("://")) {
            check_store(url)?;
            #[cfg(feature = "full")]
            return Self::with_objects(url, config);
        }
        _ = config;
        Ok(Self {
            all: Arc::new(OsDisk),
            #[cfg(feature = "full")]
            objects: None,
        })
    }

    #[cfg(feature = "full")]
    fn with_objects(url: &str, config: Option<&ServerConfig>) -> Result<Self, StoreError> {
        let variables = std::env::vars_os().map(|(name, value)| (name.into_string(), value.into_string()));
        let settings = objects::Settings {
            variables: variables.filter_map(|(name, value)| name.ok().zip(value.ok())).collect(),
            region: config.and_then(|config| config.remote_region.clone()),
            endpoint: config.and_then(|config| config.remote_endpoint.clone()),
            cache_bytes: config.map_or(0, |config| config.remote_cache_bytes),
            timeouts: objects::Timeouts::default(),
        };
        let objects = Arc::new(objects::ObjectDisk::new(url, &settings).map_err(StoreError::Objects)?);
        let mounted = Arc::clone(&objects) as Arc<dyn Disk>;
        let all = Arc::new(storage::disk::MountedDisk::new(Arc::new(OsDisk), url.as_ref(), mounted));
        Ok(Self { all, objects: Some(objects) })
    }

    /// Ends what still runs in an object store. An upload may take minutes, and the next start repeats it.
    pub(super) fn stop(&self) {
        #[cfg(feature = "full")]
        if let Some(objects) = &self.objects {
            objects.stop();
        }
    }
}

/// The size of the cache: as configured, but at most a quarter of the memory of the machine or the container. Earlier
/// releases kept the cache on a disk, so a config may ask for far more memory than there is.
pub(super) fn cache_bytes(config: &ServerConfig) -> u64 {
    let (configured, most) = (config.remote_cache_bytes, config.machine.remote_cache_bytes_max());
    if most < configured {
        tracing::warn!("milena.remote.cache.bytes is more than a quarter of the memory; using {most} bytes");
    }
    configured.min(most)
}
