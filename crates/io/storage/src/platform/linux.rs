//! Linux.

use std::{fs, num::NonZeroU64, os::fd::OwnedFd};

use rustix::{
    fs::{Advice, FallocateFlags, Stat, StatFs},
    io::{Errno, Result},
};

/// The device and inode of a file.
pub(crate) fn file_key(stat: &Stat) -> (u64, u64) {
    (stat.st_dev, stat.st_ino)
}

/// Makes a file's content and size survive a power failure.
pub(crate) fn sync_data(file: &OwnedFd) -> Result<()> {
    rustix::fs::fdatasync(file)
}

/// Like [`sync_data`], including all metadata, such as a directory's entries.
pub(crate) fn sync_all(file: &OwnedFd) -> Result<()> {
    rustix::fs::fsync(file)
}

/// See [`FileSystem::sync`](crate::disk::FileSystem::sync).
pub(crate) fn sync_file_system(file: &OwnedFd) -> Result<bool> {
    rustix::fs::syncfs(file)?;
    let kind = rustix::fs::fstatfs(file)?.f_type;
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    Ok(syncfs_tells_errors(&release) && SYNCFS_SYNCS.iter().any(|(_, known)| *known == kind))
}

/// Reserves `len` bytes after `from`, which is the file's size and stays so. Does nothing if the file system does not
/// support that.
pub(crate) fn allocate(file: &OwnedFd, from: u64, len: u64) -> Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, from, len) {
        Err(Errno::OPNOTSUPP) => Ok(()),
        allocated => allocated,
    }
}

/// Hints that a range will be read soon. The read itself reports any error.
pub(crate) fn read_ahead(file: &OwnedFd, position: u64, len: u64) {
    _ = rustix::fs::fadvise(file, position, NonZeroU64::new(len), Advice::WillNeed);
}

/// The file systems whose `syncfs` does what `fsync` does for each file, by the number in `linux/magic.h`.
///
/// Others return success for less. FUSE does not pass `syncfs` on to most servers, and overlayfs does not return the
/// write errors of the file system below it.
const SYNCFS_SYNCS: [(&str, i64); 3] = [("ext4", 0xef53), ("XFS", 0x5846_5342), ("btrfs", 0x9123_683e)];

/// The other file systems that are known to be on this machine.
const ALSO_LOCAL: [(&str, i64); 4] =
    [("tmpfs", 0x0102_1994), ("overlayfs", 0x794c_7630), ("ZFS", 0x2fc1_2fc1), ("F2FS", 0xf2f5_2010)];

/// Whether a file system is known to be on this machine.
pub(crate) fn is_local(file_system: &StatFs) -> bool {
    SYNCFS_SYNCS.iter().chain(&ALSO_LOCAL).any(|(_, known)| *known == file_system.f_type)
}

/// Whether `syncfs` returns the write errors of files in this release of Linux: it does since 5.8.
fn syncfs_tells_errors(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(|number| number.parse::<u32>().ok());
    let (major, minor) = (numbers.next().flatten(), numbers.next().flatten());
    major.zip(minor).is_some_and(|version| version >= (5, 8))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Disk as _, OsDisk};

    #[test]
    fn syncfs_is_believed_from_linux_5_8_on() {
        let releases =
            ["6.18.44-fc-v2836", "5.8.0", "5.10", "10.0.0", "5.7.19-200.fc32", "4.18.0-553.el8_10", "5", "", "x.y"];
        let believed = releases.into_iter().filter(|release| syncfs_tells_errors(release));
        assert_eq!(believed.collect::<Vec<_>>(), releases[..4]);
    }

    #[test]
    fn syncfs_is_believed_only_on_file_systems_that_are_known() {
        // It succeeds there, although nothing can be synced.
        assert!(!OsDisk.file_system(Path::new("/proc")).unwrap().sync().unwrap());
    }
}
