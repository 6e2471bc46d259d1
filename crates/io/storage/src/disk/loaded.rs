//! Keeps a range of a file in memory, so that one read serves both its verification and its encryption.

use std::{fmt, io::IoSlice, mem, ops::Range, os::fd::BorrowedFd, path::Path, sync::Arc};

use parking_lot::Mutex;

use super::{DiskFile, Result, read_exact};

/// The memory of all loaded ranges of a log directory. A slow client holds its ranges for long, and further ranges
/// are then read twice.
const TOTAL_MAX: usize = 16 << 20;
/// Twice the default `max.partition.fetch.bytes`.
const RANGE_MAX: usize = 2 << 20;
/// Larger buffers are reused, because new ones have to be mapped and zeroed.
const REUSED_MIN: usize = 128 << 10;
const SPARES_MAX: usize = 2;

#[derive(Default)]
pub(crate) struct LoadBuffers(Mutex<Buffers>);

#[derive(Default)]
struct Buffers {
    bytes_in_use: usize,
    spares: Vec<Vec<u8>>,
}

impl LoadBuffers {
    /// A view of `file` with `range` in memory; `None` if that takes too much memory, or the range is unreadable.
    pub(crate) fn load(self: &Arc<Self>, file: &Arc<dyn DiskFile>, range: Range<u64>) -> Option<Arc<dyn DiskFile>> {
        let len = usize::try_from(range.end - range.start).ok().filter(|len| *len <= RANGE_MAX)?;
        let mut buffers = self.0.lock();
        let spare = buffers.spares.iter().position(|spare| len >= REUSED_MIN && spare.len() >= len);
        let size = spare.map_or(len, |at| buffers.spares[at].len());
        if buffers.bytes_in_use + size > TOTAL_MAX {
            return None;
        }
        buffers.bytes_in_use += size;
        let spare = spare.map(|at| buffers.spares.swap_remove(at));
        drop(buffers);
        let (buffer, pool) = (spare.unwrap_or_else(|| vec![0; len]), Arc::clone(self));
        let mut loaded = LoadedFile { file: Arc::clone(file), position: range.start, len, buffer, pool };
        read_exact(&**file, range.start, &mut loaded.buffer[..len]).ok()?;
        Some(Arc::new(loaded))
    }
}

impl fmt::Debug for LoadBuffers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoadBuffers").finish_non_exhaustive()
    }
}

struct LoadedFile {
    file: Arc<dyn DiskFile>,
    position: u64,
    len: usize,
    /// Beyond `len`, it has the bytes of an earlier range.
    buffer: Vec<u8>,
    pool: Arc<LoadBuffers>,
}

impl Drop for LoadedFile {
    fn drop(&mut self) {
        let (mut buffers, buffer) = (self.pool.0.lock(), mem::take(&mut self.buffer));
        buffers.bytes_in_use -= buffer.len();
        if buffer.len() >= REUSED_MIN {
            buffers.spares.push(buffer);
            buffers.spares.sort_by_key(|spare| std::cmp::Reverse(spare.len()));
            buffers.spares.truncate(SPARES_MAX);
        }
    }
}

impl fmt::Debug for LoadedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

impl DiskFile for LoadedFile {
    fn loaded(&self, position: u64) -> &[u8] {
        let start = position.checked_sub(self.position).and_then(|start| usize::try_from(start).ok());
        start.and_then(|start| self.buffer.get(start..self.len)).unwrap_or_default()
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        let loaded = self.loaded(position);
        let count = loaded.len().min(buffer.len());
        buffer[..count].copy_from_slice(&loaded[..count]);
        Ok(count + self.file.read_at(position + count as u64, &mut buffer[count..])?)
    }

    fn write_at(&self, _: u64, _: &mut [IoSlice<'_>]) -> Result<()> {
        unreachable!("only readers get a loaded file")
    }

    fn size(&self) -> Result<u64> {
        self.file.size()
    }

    fn sync(&self) -> Result<()> {
        self.file.sync()
    }

    fn truncate(&self, _: u64) -> Result<()> {
        unreachable!("only readers get a loaded file")
    }

    fn allocate(&self, size: u64) -> Result<()> {
        self.file.allocate(size)
    }

    /// None, so that the bytes that were verified are the ones that are sent.
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        self.file.path()
    }

    fn near(self: Arc<Self>, _: u64, _: u64) -> Option<Arc<dyn DiskFile>> {
        Some(self)
    }

    fn bring_in(&self, position: u64, len: u64) -> Result<()> {
        self.file.bring_in(position, len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{FaultDisk, write_file};

    #[test]
    fn loaded_ranges_have_the_files_bytes_within_a_memory_limit() {
        let content = Vec::from_iter((0..RANGE_MAX + 100).map(|at| (at % 251) as u8));
        let file = write_file(&FaultDisk::new(1), Path::new("/file"), &content).unwrap();
        let (pool, size) = (Arc::new(LoadBuffers::default()), RANGE_MAX as u64);
        assert!(pool.load(&file, 0..size + 1).is_none() && pool.load(&file, size..size + 101).is_none());
        let held = Vec::from_iter(std::iter::from_fn(|| pool.load(&file, 0..size)).take(100));
        assert_eq!(held.len(), TOTAL_MAX / RANGE_MAX);
        drop(held);

        let end = 10 + REUSED_MIN;
        let reused = pool.load(&file, 10..end as u64).unwrap();
        assert!(reused.loaded(11) == &content[11..end]);
        assert!([9, end as u64, size].into_iter().all(|position| reused.loaded(position).is_empty()));
        let mut across = [0; 20];
        read_exact(&*reused, end as u64 - 5, &mut across).unwrap();
        assert_eq!(across, content[end - 5..end + 15]);
    }
}
