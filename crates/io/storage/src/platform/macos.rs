//! macOS. See `linux.rs` for what each function does.

use std::os::fd::OwnedFd;

use nix::{
    fcntl::{FcntlArg, fcntl},
    libc::{F_ALLOCATEALL, F_PEOFPOSMODE, MNT_LOCAL, fstore_t, radvisory},
};
use rustix::{
    fs::{Stat, StatFs},
    io::{Errno, Result},
};

/// The unit of `st_blocks`.
const BLOCK_BYTES: i64 = 512;

pub(crate) fn file_key(stat: &Stat) -> (u64, u64) {
    (stat.st_dev.cast_unsigned().into(), stat.st_ino)
}

pub(crate) fn sync_data(file: &OwnedFd) -> Result<()> {
    sync_all(file)
}

/// `fsync` would leave the data in the drive's volatile cache.
pub(crate) fn sync_all(file: &OwnedFd) -> Result<()> {
    rustix::fs::fcntl_fullfsync(file)
}

/// There is no such call that reports errors, so the caller syncs each file.
pub(crate) fn sync_file_system(_: &OwnedFd) -> Result<bool> {
    Ok(false)
}

pub(crate) fn allocate(file: &OwnedFd, from: u64, len: u64) -> Result<()> {
    // The call adds to the space that the file already has, which may extend past its end.
    let size = i64::try_from(from + len).map_err(|_| Errno::FBIG)?;
    let missing = size - rustix::fs::fstat(file)?.st_blocks * BLOCK_BYTES;
    if missing <= 0 {
        return Ok(());
    }
    let mut request = fstore_t {
        fst_flags: F_ALLOCATEALL,
        fst_posmode: F_PEOFPOSMODE,
        fst_offset: 0,
        fst_length: missing,
        fst_bytesalloc: 0,
    };
    match fcntl(file, FcntlArg::F_PREALLOCATE(&mut request)) {
        Ok(_) | Err(nix::Error::ENOTSUP) => Ok(()),
        Err(error) => Err(Errno::from_raw_os_error(error as i32)),
    }
}

pub(crate) fn read_ahead(file: &OwnedFd, position: u64, len: u64) {
    let advice = radvisory { ra_offset: position.cast_signed(), ra_count: len.try_into().unwrap_or(i32::MAX) };
    _ = fcntl(file, FcntlArg::F_RDADVISE(advice));
}

pub(crate) fn is_local(file_system: &StatFs) -> bool {
    file_system.f_flags & MNT_LOCAL.cast_unsigned() != 0
}
