//! Linux.

use std::{
    fs, io,
    os::{linux::net::SocketAddrExt as _, unix::net::SocketAddr},
};

use rustix::{io::ioctl_fionread, process::Signal};

/// Whether [`abstract_address`] can succeed.
pub(crate) const HAS_ABSTRACT_SOCKETS: bool = true;

/// The address of a Unix socket that has no file.
pub(crate) fn abstract_address(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// The signals that end a process only on this system, including the real-time signals.
pub(crate) fn extra_fatal_signals() -> impl Iterator<Item = i32> {
    [Signal::STKFLT, Signal::IO, Signal::POWER].map(Signal::as_raw).into_iter().chain(34..=64)
}

/// The signals that this process ignores or already handles, as for a profiler. The lowest bit is that of signal 1.
pub(crate) fn harmless_signals() -> u128 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let masks = status.lines().filter_map(|line| line.strip_prefix("SigIgn:").or_else(|| line.strip_prefix("SigCgt:")));
    masks.filter_map(|mask| u128::from_str_radix(mask.trim(), 16).ok()).fold(0, |all, mask| all | mask)
}

/// Whether the reader of standard output, which is a pipe, has read everything. Fails with the error of `check_reader`
/// if the reader may have exited before that.
pub(crate) fn is_stdout_drained(check_reader: impl FnOnce() -> io::Result<()>) -> io::Result<bool> {
    // In this order, a reader that reads the rest and exits in between still counts as having read it.
    let reader = check_reader();
    if ioctl_fionread(io::stdout())? == 0 { Ok(true) } else { reader.map(|()| false) }
}
