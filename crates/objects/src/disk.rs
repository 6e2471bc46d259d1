//! The operations on names. There are no directories in a store, only names with slashes in them.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use object_store::{ObjectStore, ObjectStoreExt as _, path::Path as Key};
use storage::disk::{Disk, DiskError, DiskFile, DiskLock, Entry, FileSystem, LockError, Open, Result};

use crate::{
    failure::failed,
    fetched::{Cache, Version, temporary},
    object::Object,
    store::{self, StoreUrlError},
    tasks::Tasks,
    upload::Upload,
};

/// What the open files of a store share.
pub(crate) struct Shared {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) tasks: Tasks,
    pub(crate) cache: Cache,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The store would show its credentials.
        f.debug_struct("Shared").finish_non_exhaustive()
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
    /// Where files on this machine are.
    local: PathBuf,
}

impl ObjectDisk {
    /// The bucket of a URL such as `s3://bucket/prefix`. This does not connect to it yet.
    ///
    /// # Arguments
    /// - `local`: a directory on this machine, for files that are being uploaded and for what was fetched. They have no
    ///   names, so nothing is left of them when the process ends.
    /// - `cached_max`: how many bytes of what was fetched to keep there.
    ///
    /// # Errors
    /// See [`StoreUrlError`].
    pub fn new(url: &str, local: &Path, cached_max: u64) -> Result<Self, StoreUrlError> {
        let store = store::connect(url)?;
        let (scheme, bucket) = store::parse(url).ok_or_else(|| StoreUrlError::Url(url.to_owned()))?;
        Self::over(store, &format!("{scheme}://{bucket}"), local, cached_max)
            .map_err(|error| StoreUrlError::System(error.to_string()))
    }

    /// Ends all requests to the store, and lets later ones fail. Whoever waits for one would keep the process from
    /// stopping.
    pub fn stop(&self) {
        self.shared.tasks.stop();
    }

    pub(crate) fn over(store: Arc<dyn ObjectStore>, bucket: &str, local: &Path, cached_max: u64) -> io::Result<Self> {
        let shared = Shared { store, tasks: Tasks::new()?, cache: Cache::new(local, cached_max) };
        Ok(Self { shared: Arc::new(shared), bucket: bucket.into(), local: local.to_owned() })
    }

    fn key(&self, operation: &'static str, path: &Path) -> Result<Key> {
        let key = path.strip_prefix(&self.bucket).ok().and_then(Path::to_str);
        key.and_then(|key| Key::parse(key).ok())
            .ok_or_else(|| DiskError::new(operation, path, io::ErrorKind::InvalidFilename))
    }

    /// Runs a request, and waits for its answer.
    fn ask<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        operation: &'static str,
        path: &Path,
        request: impl FnOnce(Arc<dyn ObjectStore>, Key) -> F,
    ) -> Result<T> {
        let request = request(Arc::clone(&self.shared.store), self.key(operation, path)?);
        let named = path.to_owned();
        let answer = async move { request.await.map_err(|error| failed(operation, &named, &error)) };
        self.shared.tasks.wait(operation, path, answer)
    }
}

fn unsupported(operation: &'static str, path: &Path) -> DiskError {
    DiskError::new(operation, path, io::ErrorKind::Unsupported)
}

impl Disk for ObjectDisk {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        let (shared, key) = (Arc::clone(&self.shared), self.key("open", path)?);
        match open {
            Open::Existing | Open::ReadOnly => {
                let object = self.ask("open", path, async |store, key| store.head(&key).await)?;
                let (size, version) = (object.size, Version::from(&object));
                Ok(Arc::new(Object { shared, path: path.to_owned(), key, size, version, own: OnceLock::new() }))
            }
            Open::Empty => Ok(Arc::new(Upload { shared, path: path.to_owned(), key, local: temporary(&self.local)? })),
            Open::New | Open::OrCreate => Err(unsupported("create", path)),
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        let found = self.ask("list", dir, async |store, key| store.list_with_delimiter(Some(&key)).await)?;
        let entry = |key: &Key, is_dir| Some(Entry { name: key.filename()?.to_owned(), is_dir });
        let files = found.objects.iter().filter_map(|object| entry(&object.location, false));
        let mut entries: Vec<_> =
            found.common_prefixes.iter().filter_map(|dir| entry(dir, true)).chain(files).collect();
        entries.sort_unstable();
        Ok(entries)
    }

    fn size(&self, path: &Path) -> Result<u64> {
        self.ask("look at", path, async |store, key| store.head(&key).await).map(|object| object.size)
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
        self.ask("remove", path, async |store, key| store.delete(&key).await)
    }

    fn sync_dir(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        Err(unsupported("look at the file system of", path))
    }

    fn space(&self, _: &Path) -> Result<(u64, u64)> {
        Ok((u64::MAX, u64::MAX))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        Err(unsupported("lock", path).into())
    }
}
