//! The operations on names. There are no directories in a store, only names with slashes in them.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use object_store::path::Path as Key;
use storage::disk::{Disk, DiskError, DiskFile, DiskLock, Entry, FileSystem, LockError, Open, Result};

use crate::{
    cache::Cache,
    client::Client,
    failure::Failure,
    object::Object,
    store::{self, Settings, StoreUrlError},
    tasks::{Task, Tasks},
    upload::Upload,
};

/// What the open files of a store share.
pub(crate) struct Shared {
    client: Client,
    pub(crate) tasks: Tasks,
    pub(crate) cache: Cache,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The store would show its credentials.
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

/// A name in a store.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) shared: Arc<Shared>,
    /// Its URL.
    pub(crate) path: PathBuf,
    pub(crate) key: Key,
}

impl Place {
    pub(crate) fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Begins a request.
    pub(crate) fn begin<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
        self: &Arc<Self>,
        operation: &'static str,
        request: impl FnOnce(Arc<Self>) -> F,
    ) -> Task<T> {
        let (request, path) = (request(Arc::clone(self)), self.path.clone());
        self.shared.tasks.begin(async move { request.await.map_err(|failure| failure.of(operation, &path)) })
    }

    /// Runs a request, and waits for its answer.
    pub(crate) fn ask<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
        self: &Arc<Self>,
        operation: &'static str,
        request: impl FnOnce(Arc<Self>) -> F,
    ) -> Result<T> {
        self.begin(operation, request).wait(operation, &self.path)
    }

    pub(crate) fn unsupported(&self, operation: &'static str) -> DiskError {
        unsupported(operation, &self.path)
    }
}

/// The objects in a bucket. Their paths are URLs, such as `s3://bucket/prefix/name`.
///
/// Operations block until the store has answered, except for reads: see [`DiskFile::near`].
#[derive(Debug)]
pub struct ObjectDisk {
    pub(crate) shared: Arc<Shared>,
    /// `s3://bucket`
    bucket: PathBuf,
}

impl ObjectDisk {
    /// The bucket of a URL such as `s3://bucket/prefix`. This does not connect to it yet.
    ///
    /// # Errors
    /// See [`StoreUrlError`].
    pub fn new(url: &str, settings: &Settings) -> Result<Self, StoreUrlError> {
        let (scheme, bucket) = store::parse(url)?;
        let client = Client::new(store::connect(url, settings)?, settings.timeouts);
        let tasks = Tasks::new().map_err(|error| StoreUrlError::System(error.to_string()))?;
        let shared = Shared { client, tasks, cache: Cache::new(settings.cache_bytes) };
        Ok(Self { shared: Arc::new(shared), bucket: format!("{scheme}://{bucket}").into() })
    }

    /// Ends all requests to the store, and lets later ones fail. Whoever waits for one would keep the process from
    /// stopping.
    pub fn stop(&self) {
        self.shared.tasks.stop();
    }

    fn place(&self, operation: &'static str, path: &Path) -> Result<Arc<Place>> {
        let key = path.strip_prefix(&self.bucket).ok().and_then(Path::to_str).and_then(|key| Key::parse(key).ok());
        let key = key.ok_or_else(|| DiskError::new(operation, path, io::ErrorKind::InvalidFilename))?;
        Ok(Arc::new(Place { shared: Arc::clone(&self.shared), path: path.to_owned(), key }))
    }
}

fn unsupported(operation: &'static str, path: &Path) -> DiskError {
    DiskError::new(operation, path, io::ErrorKind::Unsupported)
}

impl Disk for ObjectDisk {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        let place = self.place("open", path)?;
        match open {
            Open::Existing | Open::ReadOnly => Ok(Arc::new(Object::open(place)?)),
            Open::Empty => Ok(Arc::new(Upload::new(place))),
            Open::New | Open::OrCreate => Err(unsupported("create", path)),
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.place("list", dir)?.ask("list", |place| async move { place.client().list(&place.key).await })
    }

    fn size(&self, path: &Path) -> Result<u64> {
        self.place("stat", path)?.ask("stat", |place| async move { place.client().size(&place.key).await })
    }

    fn create_dir(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn remove_dir(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn rename(&self, from: &Path, _: &Path) -> Result<()> {
        Err(unsupported("rename", from))
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        self.place("remove", path)?.ask("remove", |place| async move { place.client().delete(&place.key).await })
    }

    fn sync_dir(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        Err(unsupported("stat the file system of", path))
    }

    fn space(&self, _: &Path) -> Result<(u64, u64)> {
        Ok((u64::MAX, u64::MAX))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        Err(unsupported("lock", path).into())
    }
}
