//! Reads a segment that is partly unreadable or truncated.

use std::{io::IoSlice, os::fd::BorrowedFd, path::Path, sync::Arc};

use super::{DiskFile, Result};

/// The unit in which disks and the page cache fail.
pub(super) const BLOCK: u64 = 4096;

/// A file whose unreadable blocks and missing end read as zeros. No batch with such bytes passes verification, and the
/// batches around them stay available.
#[derive(Debug)]
pub(crate) struct TolerantFile(pub(crate) Arc<dyn DiskFile>);

impl DiskFile for TolerantFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        if let Ok(count) = self.0.read_at(position, buffer) {
            buffer[count..].fill(0);
            return Ok(buffer.len());
        }
        let mut done = 0;
        while done < buffer.len() {
            let at = position + done as u64;
            let end = buffer.len().min(done + (BLOCK - at % BLOCK) as usize);
            let count = self.0.read_at(at, &mut buffer[done..end]).unwrap_or(0);
            buffer[done + count..end].fill(0);
            done = end;
        }
        Ok(done)
    }

    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> Result<()> {
        self.0.write_at(position, parts)
    }

    fn size(&self) -> Result<u64> {
        self.0.size()
    }

    fn sync(&self) -> Result<()> {
        self.0.sync()
    }

    fn is_dirty(&self) -> bool {
        self.0.is_dirty()
    }

    fn truncate(&self, size: u64) -> Result<()> {
        self.0.truncate(size)
    }

    fn allocate(&self, size: u64) -> Result<()> {
        self.0.allocate(size)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.0.fd()
    }

    fn is_on_file_server(&self) -> bool {
        self.0.is_on_file_server()
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn near(self: Arc<Self>, _: u64, _: u64) -> Option<Arc<dyn DiskFile>> {
        Some(self)
    }

    fn bring_in(&self, position: u64, len: u64) -> Result<()> {
        self.0.bring_in(position, len)
    }
}
