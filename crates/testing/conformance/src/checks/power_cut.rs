//! Acknowledged records survive power cuts on each [disk](super::disks).

use anyhow::Result;

use super::{Context, disks::Disks};
use crate::dependencies::{MKFS_EXT4, MKFS_XFS};

pub fn run(cx: &mut Context) -> Result<()> {
    for (file_system, mkfs) in [("ext4", Some(MKFS_EXT4)), ("xfs", Some(MKFS_XFS)), ("fuse", None)] {
        let data = cx.home.join(file_system);
        let installed = mkfs.map(|mkfs| mkfs.install()).transpose();
        cx.record(
            file_system,
            installed.and_then(|_| Disks::of(cx)?.cut_power(file_system, cx.options.power_cuts, &data)),
        );
        if data.exists() {
            cx.dump_log(&data, &format!("after power cuts on {file_system}"));
        }
    }
    Ok(())
}
