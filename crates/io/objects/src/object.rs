//! A file in the store. It never changes.
//!
//! A segment is fetched in chunks, which are in the [cache](crate::cache). The other files are read once and as a
//! whole, and would push segments out of it. So each keeps its own bytes while it is open.

use std::{
    io::IoSlice,
    ops::Range,
    os::fd::BorrowedFd,
    path::Path,
    sync::{Arc, OnceLock},
};

use storage::disk::{DiskError, DiskFile, Result};

use crate::{
    cache::{CHUNK, Chunk, SegmentId, chunks},
    disk::Place,
    failure::Failure,
};

/// How many chunks one worker fetches at a time. Each takes a connection.
const AT_ONCE_MAX: usize = 4;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Object {
    place: Arc<Place>,
    size: u64,
    content: Content,
}

enum Content {
    Segment(SegmentId),
    Whole(OnceLock<Vec<u8>>),
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Segment(id) => id.fmt(f),
            Self::Whole(_) => f.write_str("Whole"),
        }
    }
}

impl Drop for Object {
    fn drop(&mut self) {
        if let Content::Segment(id) = self.content {
            self.place.shared.cache.close(id);
        }
    }
}

/// Fetches a chunk. If somebody else is fetching it, this waits for that.
async fn fetch(place: Arc<Place>, chunk: Chunk, bytes: Range<u64>) -> Result<(), Failure> {
    chunk.get_or_try_init(|| place.client().read(&place.key, &bytes)).await.map(drop)
}

impl Object {
    pub(crate) fn open(place: Arc<Place>) -> Result<Self> {
        let (size, content) = if place.path.extension().is_some_and(|extension| extension == "log") {
            let size = place.ask("open", |place| async move { place.client().size(&place.key).await })?;
            (size, Content::Segment(place.shared.cache.open()))
        } else {
            let (size, bytes) =
                place.ask("open", |place| async move { place.client().read_if_small(&place.key).await })?;
            (size, Content::Whole(bytes.map_or_else(OnceLock::new, OnceLock::from)))
        };
        Ok(Self { place, size, content })
    }

    /// Those of `len` bytes from `position` on that the file has.
    fn bytes(&self, position: u64, len: u64) -> Range<u64> {
        position.min(self.size)..position.saturating_add(len).min(self.size)
    }

    /// Fetches in the background what a reader needs who has got everything up to `position`.
    fn fetch_ahead(&self, id: SegmentId, position: u64) {
        let place = &self.place;
        let ahead = self.bytes(position.next_multiple_of(CHUNK), place.shared.cache.ahead() * CHUNK);
        for number in chunks(&ahead).filter(|_| !ahead.is_empty()) {
            let bytes = self.bytes(number * CHUNK, CHUNK);
            let Some((chunk, permit)) = place.shared.cache.add_ahead(id, number, bytes.end - bytes.start) else {
                continue;
            };
            let (fetch, path) = (fetch(Arc::clone(place), chunk, bytes), place.path.clone());
            place.shared.tasks.start(async move {
                // The next read of these bytes tries again, and returns the error.
                if let Err(failure) = fetch.await {
                    tracing::debug!(error = %failure.of("read", &path), "cannot read ahead");
                }
                drop(permit);
            });
        }
    }
}

impl DiskFile for Object {
    fn write_at(&self, _: u64, _: &mut [IoSlice<'_>]) -> Result<()> {
        Err(self.place.unsupported("change"))
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        let bytes = self.bytes(position, buffer.len() as u64);
        if bytes.is_empty() {
            return Ok(0);
        }
        let far = || DiskError::far(self.path(), bytes.clone());
        let buffer = &mut buffer[..(bytes.end - bytes.start) as usize];
        match &self.content {
            Content::Whole(whole) => {
                buffer.copy_from_slice(&whole.get().ok_or_else(far)?[bytes.start as usize..bytes.end as usize]);
            }
            Content::Segment(id) => {
                let (mut from, mut filled) = ((bytes.start % CHUNK) as usize, 0);
                for chunk in self.place.shared.cache.find(*id, chunks(&bytes)).ok_or_else(far)? {
                    let rest = &chunk.get().ok_or_else(far)?[from..];
                    let len = rest.len().min(buffer.len() - filled);
                    buffer[filled..filled + len].copy_from_slice(&rest[..len]);
                    (from, filled) = (0, filled + len);
                }
            }
        }
        Ok(buffer.len())
    }

    fn size(&self) -> Result<u64> {
        Ok(self.size)
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn truncate(&self, _: u64) -> Result<()> {
        Err(self.place.unsupported("truncate"))
    }

    fn allocate(&self, _: u64) -> Result<()> {
        Err(self.place.unsupported("allocate space for"))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        &self.place.path
    }

    fn near(self: Arc<Self>, position: u64, len: u64) -> Option<Arc<dyn DiskFile>> {
        let bytes = self.bytes(position, len);
        match &self.content {
            _ if bytes.is_empty() => {}
            Content::Whole(whole) => _ = whole.get()?,
            Content::Segment(id) => {
                // These must not make room for those ahead.
                let _found = self.place.shared.cache.find(*id, chunks(&bytes))?;
                self.fetch_ahead(*id, bytes.end);
            }
        }
        Some(self)
    }

    fn near_len(&self, position: u64, len: u64) -> u64 {
        let bytes = self.bytes(position, len);
        let end = match &self.content {
            Content::Whole(whole) => whole.get().map_or(0, |_| self.size),
            Content::Segment(id) => self.place.shared.cache.first_missing(*id, chunks(&bytes)) * CHUNK,
        };
        end.clamp(bytes.start, bytes.end) - bytes.start
    }

    fn bring_in(&self, position: u64, len: u64) -> Result<()> {
        let (Self { place, size, content }, bytes) = (self, self.bytes(position, len));
        match content {
            _ if bytes.is_empty() => Ok(()),
            Content::Whole(whole) if whole.get().is_some() => Ok(()),
            Content::Whole(whole) => {
                let all = 0..*size;
                _ = whole.set(place.ask("read", |place| async move { place.client().read(&place.key, &all).await })?);
                Ok(())
            }
            Content::Segment(id) => {
                // None of them may go before the last one is here.
                let want = |number| {
                    let bytes = self.bytes(number * CHUNK, CHUNK);
                    (place.shared.cache.find_or_add(*id, number, bytes.end - bytes.start), bytes)
                };
                let wanted: Vec<_> = chunks(&bytes).map(want).collect();
                wanted.chunks(AT_ONCE_MAX).try_for_each(|some| {
                    let missing = some.iter().filter(|(chunk, _)| !chunk.initialized()).cloned();
                    let tasks: Vec<_> =
                        missing.map(|(chunk, bytes)| place.begin("read", |place| fetch(place, chunk, bytes))).collect();
                    tasks.into_iter().try_for_each(|task| task.wait("read", &place.path))
                })?;
                // This counts as a use. After a slow download, they would otherwise be the first to go.
                place.shared.cache.find(*id, chunks(&bytes));
                Ok(())
            }
        }
    }
}
