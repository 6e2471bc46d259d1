//! macOS. See `linux.rs` for what each function does.

use std::{io, iter, os::unix::net::SocketAddr};

use rustix::{fs::fstat, process::Signal};

pub(crate) const HAS_ABSTRACT_SOCKETS: bool = false;

pub(crate) fn abstract_address(_: &str) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "health sockets require Linux"))
}

pub(crate) fn extra_fatal_signals() -> impl Iterator<Item = i32> {
    iter::once(Signal::EMT.as_raw())
}

/// No signal is known to be harmless, because `sigaction` would need `unsafe` code.
pub(crate) fn harmless_signals() -> u128 {
    0
}

/// The write end of a pipe reports the unread bytes only as its size, and reports none once the reader has exited. So
/// the size counts only if the reader is still there afterward. Source: XNU `pipe_stat`.
pub(crate) fn is_stdout_drained(check_reader: impl FnOnce() -> io::Result<()>) -> io::Result<bool> {
    let unread = fstat(io::stdout())?.st_size;
    check_reader().map(|()| unread == 0)
}

pub(crate) fn is_stdout_socket_empty() -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}
