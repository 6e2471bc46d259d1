//! Files on a file server, such as NFS or a FUSE mount, for readers that must not wait for it.
//!
//! Any call on such a file can hang for as long as the server is away: also `sendfile` of cached pages, and `close`. So
//! readers get only what [`DiskFile::bring_in`] has put into memory before, and nothing else opens the file.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    ops::{Range, RangeInclusive},
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::sorted::SortedMap;

use super::{Disk, DiskError, DiskFile, Open, Result, read_exact};

/// Files are read in pieces of this size.
const CHUNK: u64 = 1 << 20;

/// A piece of a file: the number of the file, and its own.
type Key = (u64, u64);

#[derive(Default)]
struct Chunks {
    by_key: SortedMap<Key, Arc<Vec<u8>>>,
    /// The oldest first. Consumers read each piece once.
    order: VecDeque<Key>,
}

/// The memory for all such files of a disk.
pub struct FarFiles {
    disk: Arc<dyn Disk>,
    chunks: Mutex<Chunks>,
    chunks_max: usize,
    opened: AtomicU64,
}

impl std::fmt::Debug for FarFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FarFiles({} chunks)", self.chunks_max)
    }
}

impl FarFiles {
    /// Keeps about `bytes` of the files of `disk`.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, bytes: u64) -> Arc<Self> {
        let chunks_max = usize::try_from(bytes / CHUNK).unwrap_or(usize::MAX);
        Arc::new(Self { disk, chunks: Mutex::default(), chunks_max, opened: AtomicU64::new(0) })
    }

    /// Opens a file that never changes. One that is not [on a file server](DiskFile::is_on_file_server) is returned as
    /// it is.
    ///
    /// # Errors
    /// It cannot be opened.
    pub fn open(self: &Arc<Self>, path: &Path) -> Result<Arc<dyn DiskFile>> {
        let file = self.disk.open(path, Open::ReadOnly)?;
        if !file.is_on_file_server() {
            return Ok(file);
        }
        let (number, size) = (self.opened.fetch_add(1, Ordering::Relaxed), file.size()?);
        Ok(Arc::new(FarFile { all: Arc::clone(self), number, path: path.to_owned(), size }))
    }
}

#[derive(Debug)]
struct FarFile {
    all: Arc<FarFiles>,
    number: u64,
    path: PathBuf,
    size: u64,
}

impl Drop for FarFile {
    fn drop(&mut self) {
        let Chunks { by_key, order } = &mut *self.all.chunks.lock();
        order.retain(|key| key.0 != self.number || by_key.remove(key).is_none());
    }
}

/// The numbers of the chunks that have these bytes, which must not be empty.
fn numbers(bytes: &Range<u64>) -> RangeInclusive<u64> {
    bytes.start / CHUNK..=(bytes.end - 1) / CHUNK
}

impl FarFile {
    /// Those of `len` bytes from `position` on that the file has; `None` if it has none of them.
    fn bytes(&self, position: u64, len: u64) -> Option<Range<u64>> {
        Some(position..position.saturating_add(len).min(self.size)).filter(|bytes| !bytes.is_empty())
    }

    fn chunk(&self, number: u64) -> Option<Arc<Vec<u8>>> {
        self.all.chunks.lock().by_key.get(&(self.number, number)).cloned()
    }

    fn read_only(&self) -> DiskError {
        DiskError::new("change", &self.path, io::ErrorKind::ReadOnlyFilesystem)
    }
}

impl DiskFile for FarFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        let Some(bytes) = self.bytes(position, buffer.len() as u64) else { return Ok(0) };
        let mut filled = 0;
        for number in numbers(&bytes) {
            let chunk = self.chunk(number).ok_or_else(|| DiskError::far(&self.path, bytes.clone()))?;
            let rest = &chunk[position.saturating_sub(number * CHUNK) as usize..];
            let len = rest.len().min(buffer.len() - filled);
            buffer[filled..filled + len].copy_from_slice(&rest[..len]);
            filled += len;
        }
        Ok(filled)
    }

    fn near(self: Arc<Self>, position: u64, len: u64) -> Option<Arc<dyn DiskFile>> {
        let wanted = self.bytes(position, len).map_or(0, |bytes| bytes.end - bytes.start);
        (self.near_len(position, len) == wanted).then_some(self)
    }

    fn near_len(&self, position: u64, len: u64) -> u64 {
        let Some(bytes) = self.bytes(position, len) else { return 0 };
        let missing = numbers(&bytes).find(|number| self.chunk(*number).is_none());
        missing.map_or(bytes.end, |number| (number * CHUNK).max(position)) - position
    }

    fn bring_in(&self, position: u64, len: u64) -> Result<()> {
        let Some(bytes) = self.bytes(position, len) else { return Ok(()) };
        let file = self.all.disk.open(&self.path, Open::ReadOnly)?;
        let read = |number| {
            let mut chunk = vec![0; CHUNK.min(self.size - number * CHUNK) as usize];
            read_exact(&*file, number * CHUNK, &mut chunk).map(|()| Arc::new(chunk))
        };
        let wanted = numbers(&bytes)
            .map(|number| Ok(((self.number, number), self.chunk(number).map_or_else(|| read(number), Ok)?)));
        let wanted = wanted.collect::<Result<Vec<_>>>()?;
        // They become the newest together, and stay even if they are more than the limit.
        let (kept, Chunks { by_key, order }) = (self.all.chunks_max.max(wanted.len()), &mut *self.all.chunks.lock());
        order.retain(|key| key.0 != self.number || !numbers(&bytes).contains(&key.1));
        order.extend(wanted.iter().map(|(key, _)| *key));
        by_key.extend(wanted);
        for old in order.drain(..order.len().saturating_sub(kept)) {
            by_key.remove(&old);
        }
        Ok(())
    }

    fn size(&self) -> Result<u64> {
        Ok(self.size)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn write_at(&self, _: u64, _: &mut [IoSlice<'_>]) -> Result<()> {
        Err(self.read_only())
    }

    fn truncate(&self, _: u64) -> Result<()> {
        Err(self.read_only())
    }

    fn allocate(&self, _: u64) -> Result<()> {
        Err(self.read_only())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::OsDisk;

    #[test]
    fn only_what_was_brought_in_last_can_be_read_and_it_is_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let (path, size) = (dir.path().join("0.log"), 5 * CHUNK + 77);
        let content = (0..size).map(|at| (at % 251) as u8).collect::<Vec<_>>();
        std::fs::write(&path, &content).unwrap();
        let all = FarFiles::new(Arc::new(OsDisk), 2 * CHUNK);
        let file = FarFile { all: Arc::clone(&all), number: 0, path, size };
        for (position, len) in [(0, 1), (CHUNK - 1, 2), (CHUNK + 5, 3 * CHUNK), (size - 10, 100), (7, 9)] {
            let mut buffer = vec![0; len as usize];
            let wanted = position..size.min(position + len);
            assert_eq!(file.read_at(position, &mut buffer).unwrap_err().missing_range(), Some(wanted.clone()));
            assert!(file.near_len(position, len) < wanted.end - position);
            file.bring_in(position, len).unwrap();
            let count = file.read_at(position, &mut buffer).unwrap();
            assert_eq!(file.near_len(position, len), count as u64);
            assert!(buffer[..count] == content[position as usize..wanted.end as usize], "{wanted:?}");
        }
        assert_eq!(all.chunks.lock().by_key.len(), 2);
        drop(file);
        assert_eq!(all.chunks.lock().by_key.len(), 0);
    }
}
