//! A file in the store. It never changes.

use std::{
    io::{self, IoSlice},
    ops::Range,
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, atomic::Ordering},
};

use object_store::{ObjectStoreExt as _, path::Path as Key};
use storage::disk::{DiskError, DiskFile, Result};
use tokio::task::JoinSet;

use crate::{
    disk::Shared,
    failure::failed,
    fetched::{CHUNK, Chunk, Parts, Version},
};

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) shared: Arc<Shared>,
    pub(crate) path: PathBuf,
    pub(crate) key: Key,
    pub(crate) size: u64,
    pub(crate) version: Version,
    /// What was fetched, unless this is a segment. Other files are read once, and would push segments out of the cache.
    pub(crate) own: OnceLock<Arc<Parts>>,
}

impl Object {
    fn unsupported(&self, operation: &'static str) -> DiskError {
        DiskError::new(operation, &self.path, io::ErrorKind::Unsupported)
    }

    fn is_segment(&self) -> bool {
        self.path.extension().is_some_and(|extension| extension == "log")
    }

    /// What was fetched.
    fn parts(&self) -> Option<Arc<Parts>> {
        if self.is_segment() { self.shared.cache.find(&self.version) } else { self.own.get().cloned() }
    }

    /// Fetches the chunks with these bytes, as far as they are missing. If somebody else is fetching one, this waits
    /// for that.
    fn fetch(&self, parts: &Arc<Parts>, bytes: &Range<u64>) -> impl Future<Output = Result<()>> + Send + 'static {
        let mut fetches = Vec::new();
        for chunk in Parts::chunks(bytes).filter(|chunk| !parts.chunks[*chunk].fetched.initialized()) {
            let (shared, parts, path, key) =
                (Arc::clone(&self.shared), Arc::clone(parts), self.path.clone(), self.key.clone());
            let start = chunk as u64 * CHUNK;
            let wanted = start..self.size.min(start + CHUNK);
            fetches.push(async move {
                let fetch = async || {
                    let bytes = shared.store.get_range(&key, wanted.clone()).await;
                    let bytes = bytes.map_err(|error| failed("read", &path, &error))?;
                    if bytes.len() as u64 != wanted.end - wanted.start {
                        return Err(DiskError::new("read", &path, io::ErrorKind::UnexpectedEof));
                    }
                    parts.write(wanted.start, &bytes)
                };
                parts.chunks[chunk].fetched.get_or_try_init(fetch).await.map(drop)
            });
        }
        let shared = Arc::clone(&self.shared);
        async move {
            let results = fetches.into_iter().collect::<JoinSet<_>>().join_all().await;
            shared.cache.shrink();
            results.into_iter().collect()
        }
    }

    /// Fetches in the background what a reader needs who has got everything up to `position`.
    fn fetch_ahead(&self, parts: &Arc<Parts>, position: u64) {
        let end = self.size.min(position.saturating_add(self.shared.cache.ahead()));
        for chunk in Parts::chunks(&(position..end)) {
            let Chunk { fetched, is_ahead } = &parts.chunks[chunk];
            if fetched.initialized() || is_ahead.swap(true, Ordering::Relaxed) {
                continue;
            }
            // Each on its own, so that the next one begins as soon as the reader goes on.
            let start = chunk as u64 * CHUNK;
            let fetch = self.fetch(parts, &(start..start + 1));
            let parts = Arc::clone(parts);
            self.shared.tasks.start(async move {
                // The next read of these bytes tries again, and returns the error.
                if let Err(error) = fetch.await {
                    tracing::debug!(%error, "cannot read ahead");
                }
                parts.chunks[chunk].is_ahead.store(false, Ordering::Relaxed);
            });
        }
    }
}

impl DiskFile for Object {
    fn write_at(&self, _: u64, _: &mut [IoSlice<'_>]) -> Result<()> {
        Err(self.unsupported("change"))
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        let end = self.size.min(position.saturating_add(buffer.len() as u64));
        if position >= end {
            return Ok(0);
        }
        let len = usize::try_from(end - position).expect("it is not longer than the buffer");
        match self.parts().filter(|parts| parts.has(&(position..end))) {
            Some(parts) => parts.file.read_at(position, &mut buffer[..len]),
            None => Err(DiskError::far(&self.path, position..end)),
        }
    }

    fn size(&self) -> Result<u64> {
        Ok(self.size)
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn truncate(&self, _: u64) -> Result<()> {
        Err(self.unsupported("truncate"))
    }

    fn allocate(&self, _: u64) -> Result<()> {
        Err(self.unsupported("allocate space for"))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn near(self: Arc<Self>, position: u64, len: u64) -> Option<Arc<dyn DiskFile>> {
        let end = position.saturating_add(len);
        let parts = self.parts().filter(|parts| parts.has(&(position..end)))?;
        self.fetch_ahead(&parts, end);
        Some(Arc::clone(&parts.file))
    }

    fn bring_in(&self, position: u64, len: u64) -> Result<()> {
        let bytes = position.min(self.size)..self.size.min(position.saturating_add(len));
        if bytes.is_empty() {
            return Ok(());
        }
        let parts = match self.parts() {
            Some(parts) => parts,
            None if self.is_segment() => self.shared.cache.find_or_add(&self.version)?,
            None => {
                let parts = self.shared.cache.new_parts(self.size)?;
                Arc::clone(self.own.get_or_init(|| parts))
            }
        };
        self.shared.tasks.wait("read", &self.path, self.fetch(&parts, &bytes))
    }
}
