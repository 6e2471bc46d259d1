//! Frees the space of a deleted file bit by bit.
//!
//! A file system frees a whole file at its last `close`, and may tell the device about every block. With a segment,
//! that holds up all syncs on the disk for hundreds of milliseconds.
//!
//! Source: RocksDB `DeleteScheduler`, `bytes_max_delete_chunk`.

use std::os::fd::OwnedFd;

use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use rustix::{
    fs::{fstat, ftruncate},
    io::Result,
};

use crate::platform::file_key;

/// How much goes at a time. With pages of 4 KiB, no folio of the cache lies across a multiple of this. One that did
/// would be filled with zeros, also in a socket that has yet to send it.
pub(super) const STEP: u64 = 4 << 20;

/// How often this process has each file open, by device and inode.
static OPEN: Mutex<SortedMap<(u64, u64), usize>> = Mutex::new(SortedMap::new());

/// While this exists, a file keeps its content, because a response may still have to send it.
#[derive(Debug)]
pub(super) struct InUse((u64, u64));

impl InUse {
    pub(super) fn of(fd: &OwnedFd) -> Result<Self> {
        let key = file_key(&fstat(fd)?);
        *OPEN.lock().entry(key).or_default() += 1;
        Ok(Self(key))
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let mut open = OPEN.lock();
        if let Some(count) = open.remove(&self.0).filter(|count| *count > 1) {
            open.insert(self.0, count - 1);
        }
    }
}

/// Empties a file that has no name any more, and is not in use. Leaves any other as it is.
pub(super) fn shrink(fd: &OwnedFd) -> Result<()> {
    let stat = fstat(fd)?;
    if rustix::param::page_size() > 4096 || stat.st_nlink > 0 || OPEN.lock().contains_key(&file_key(&stat)) {
        return Ok(());
    }
    (0..stat.st_size.unsigned_abs().div_ceil(STEP)).rev().try_for_each(|steps| ftruncate(fd, steps * STEP))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::STEP;
    use crate::disk::{Disk, Open, OsDisk};

    #[test]
    fn a_large_file_is_emptied_unless_it_has_another_name_or_a_reader() {
        const SIZE: u64 = 2 * STEP + 1;
        let dir = tempfile::tempdir().unwrap();
        let [path, link] = ["0.log", "backup"].map(|name| dir.path().join(name));
        let size_after = |keep: &dyn Fn() -> Box<dyn std::any::Any>| {
            let file = fs::File::create(&path).unwrap();
            file.set_len(SIZE).unwrap();
            let _kept = keep();
            OsDisk.unlink_large(&path).unwrap();
            assert!(!path.exists());
            file.metadata().unwrap().len()
        };
        let emptied = if rustix::param::page_size() > 4096 { SIZE } else { 0 };
        assert_eq!(size_after(&|| Box::new(OsDisk.open(&path, Open::ReadOnly).is_ok())), emptied);
        assert_eq!(size_after(&|| Box::new(OsDisk.open(&path, Open::ReadOnly))), SIZE);
        assert_eq!(size_after(&|| Box::new(fs::hard_link(&path, &link))), SIZE);
    }
}
