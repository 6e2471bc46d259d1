//! The file system calls that differ between Linux and macOS, for [`OsDisk`](crate::OsDisk).

#[cfg_attr(target_os = "linux", path = "platform/linux.rs")]
#[cfg_attr(target_os = "macos", path = "platform/macos.rs")]
mod system;

pub(crate) use system::{allocate, file_key, is_local, read_ahead, sync_all, sync_data, sync_file_system};
