//! Linux.

use std::{
    fs,
    io::{self, Read as _},
    os::{linux::net::SocketAddrExt as _, unix::net::SocketAddr},
};

use rustix::{fs::fstat, io::ioctl_fionread, process::Signal};
use socket2::{Domain, Protocol, Socket, Type};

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

/// Whether the peer of standard output has no unread bytes. Fails unless that is a Unix stream socket in this network
/// namespace. The `SIOCOUTQ` ioctl would need `unsafe` code. Source: sock_diag(7).
pub(crate) fn is_stdout_socket_empty() -> io::Result<bool> {
    const AF_NETLINK: i32 = 16;
    const NETLINK_SOCK_DIAG: i32 = 4;
    const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20_u16.to_ne_bytes();
    const NLM_F_REQUEST: [u8; 2] = 1_u16.to_ne_bytes();
    const AF_UNIX: u8 = 1;
    const SOCK_STREAM: u8 = 1;
    const UDIAG_SHOW_RQLEN: [u8; 4] = 0x10_u32.to_ne_bytes();
    const UNIX_DIAG_RQLEN: [u8; 2] = 4_u16.to_ne_bytes();
    const ANY: [u8; 4] = [0xff; 4];

    let inode = u32::try_from(fstat(io::stdout())?.st_ino).map_err(io::Error::other)?;
    let nlmsghdr = [&40_u32.to_ne_bytes()[..], &SOCK_DIAG_BY_FAMILY, &NLM_F_REQUEST, &[0; 8]].concat();
    let unix_diag_req = [[AF_UNIX, 0, 0, 0], ANY, inode.to_ne_bytes(), UDIAG_SHOW_RQLEN, ANY, ANY].concat();
    let mut kernel = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, Some(Protocol::from(NETLINK_SOCK_DIAG)))?;
    kernel.send(&[nlmsghdr, unix_diag_req].concat())?;
    // An nlmsghdr and a unix_diag_msg of 16 bytes each, then the attribute with the lengths of both queues.
    let mut response = [0; 44];
    let is_short = kernel.read(&mut response)? < response.len();
    if is_short
        || response[4..6] != SOCK_DIAG_BY_FAMILY
        || response[17] != SOCK_STREAM
        || response[34..36] != UNIX_DIAG_RQLEN
    {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(response[40..] == [0; 4])
}
