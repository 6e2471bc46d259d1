//! The system calls that differ between Linux and macOS.

#[cfg_attr(target_os = "linux", path = "platform/linux.rs")]
#[cfg_attr(target_os = "macos", path = "platform/macos.rs")]
mod system;

pub(crate) use system::{
    HAS_ABSTRACT_SOCKETS, abstract_address, extra_fatal_signals, harmless_signals, is_stdout_drained,
    is_stdout_socket_empty,
};
