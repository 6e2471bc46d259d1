//! The disk of a node: that of this machine and, if old segments of tiered topics go there, an object store.
//!
//! Object stores need the feature `full`, because their libraries make the first build longer, and few people who build
//! Milena themselves need them.

use std::{fmt, path::Path, sync::Arc};

use metadata::config::ServerConfig;
use storage::disk::{Disk, OsDisk};

/// Why the remote store cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreError {
    /// It is an object store, and this build has none.
    NotBuilt { url: String },
    /// The URL or the environment is wrong.
    #[cfg(feature = "full")]
    Objects(objects::StoreUrlError),
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotBuilt { url } => write!(
                f,
                "milena.remote.storage={url}: this build has no object stores; use a package, or \
                 `cargo install --features full`"
            ),
            #[cfg(feature = "full")]
            Self::Objects(error) => write!(f, "milena.remote.storage: {error}"),
        }
    }
}

impl std::error::Error for StoreError {}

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
    /// [`StoreError`]. Whether the store answers is not known yet.
    pub fn new(config: &ServerConfig) -> Result<Self, StoreError> {
        // A log directory has room for files, which `/tmp` may not have.
        Self::of_store(config.remote_storage.as_deref(), Path::new(&config.log_dirs[0]), config.remote_cache_bytes)
    }

    /// The disk of this machine, with a remote store.
    ///
    /// # Arguments
    /// - `home`: where files that an object store sends are kept for a while.
    /// - `cache_bytes`: how much of them.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn of_store(store: Option<&str>, home: &Path, cache_bytes: u64) -> Result<Self, StoreError> {
        if let Some(url) = store.filter(|store| store.contains("://")) {
            check_store(url)?;
            #[cfg(feature = "full")]
            return Self::with_objects(url, home, cache_bytes);
        }
        _ = (home, cache_bytes);
        Ok(Self {
            all: Arc::new(OsDisk),
            #[cfg(feature = "full")]
            objects: None,
        })
    }

    #[cfg(feature = "full")]
    fn with_objects(url: &str, home: &Path, cache_bytes: u64) -> Result<Self, StoreError> {
        let objects = objects::ObjectDisk::new(url, home, cache_bytes).map_err(StoreError::Objects)?;
        let objects = Arc::new(objects);
        let mounted = Arc::clone(&objects) as Arc<dyn Disk>;
        let all = Arc::new(storage::disk::MountedDisk::new(Arc::new(OsDisk), Path::new(url), mounted));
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
