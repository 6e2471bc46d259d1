//! The system calls that differ between Linux and macOS.

use std::{io, os::fd::OwnedFd};

/// Locks the block of ports that starts at `first`, until the result is closed. Fails with `AddrInUse` if it is locked.
#[cfg(target_os = "linux")]
pub(crate) fn lock_ports(first: u16) -> io::Result<OwnedFd> {
    use std::os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    };
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("milena-test-ports-{first}"))?).map(Into::into)
}

/// Without abstract sockets, the UDP port with the same number is the lock.
#[cfg(not(target_os = "linux"))]
pub(crate) fn lock_ports(first: u16) -> io::Result<OwnedFd> {
    std::net::UdpSocket::bind((std::net::Ipv4Addr::LOCALHOST, first)).map(Into::into)
}
