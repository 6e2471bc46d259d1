//! TCP ports for tests that run concurrently, in one process or in many.
//!
//! Binding port 0 is only safe while the listener stays open: afterwards the kernel may give the port to anyone. A test
//! that needs a port before its server starts, across a restart, or with nothing listening on it calls [`reserve`].
//!
//! A process locks a block of ports by binding an abstract Unix socket named after the block. Like ports, these names
//! are shared by all users of a network namespace, and the kernel releases them however the process exits.

use std::{
    io,
    net::{Ipv4Addr, Shutdown, TcpListener, TcpStream},
    ops::Range,
    os::fd::OwnedFd,
    sync::{Mutex, PoisonError},
};

use crate::platform::lock_ports;

/// Above the ports that `milena dev --nodes N --port 0` picks, and below the kernel's ephemeral range.
const PORTS: Range<u16> = 20_000..32_000;

/// Each block costs a file descriptor, so even the whole range stays well under an open file limit of 1,024.
const BLOCK_SIZE: u16 = 50;

pub const LOOPBACK: &str = "127.0.0.1";

/// [Reserves](reserve) one port.
///
/// # Panics
/// If no port is free.
#[must_use]
pub fn free_port() -> u16 {
    reserve(1).expect("a free port")
}

/// A loopback address with a [`free_port`].
#[must_use]
pub fn free_address() -> String {
    format!("{LOOPBACK}:{}", free_port())
}

/// Reserves ports for a program that picks its own, and returns them as `LOW-HIGH`, both inclusive.
///
/// # Errors
/// As for [`reserve`].
pub fn reserve_range(count: u16) -> io::Result<String> {
    reserve(count).map(|low| format!("{low}-{}", low + count - 1))
}

/// Returns the first of `count` consecutive free TCP ports. No other caller, in any process, gets one of them until
/// this process exits.
///
/// # Errors
/// `count` is zero, there are not that many consecutive free ports, or a socket cannot be created.
pub fn reserve(count: u16) -> io::Result<u16> {
    static POOL: Mutex<Pool> = Mutex::new(Pool::new());
    POOL.lock().unwrap_or_else(PoisonError::into_inner).reserve(count)
}

/// The blocks that one process owns.
struct Pool {
    locks: Vec<OwnedFd>,
    /// The ports of the most recently locked block that have not been handed out.
    spare: Range<u16>,
}

impl Pool {
    const fn new() -> Self {
        Self { locks: Vec::new(), spare: 0..0 }
    }

    fn reserve(&mut self, count: u16) -> io::Result<u16> {
        if count == 0 {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "cannot reserve zero ports"));
        }
        while self.spare.len() >= count.into() {
            let first = self.spare.start;
            self.spare.start += count;
            if unless_in_use(probe(first..first + count))?.is_some() {
                return Ok(first);
            }
        }
        // Processes start at different blocks, so that a stray client of a finished test rarely reaches the next test.
        let blocks = PORTS.step_by(BLOCK_SIZE.into());
        let total = blocks.len();
        let candidates = blocks.cycle().skip(std::process::id() as usize % total).take(total);
        for first in candidates.filter(|first| count <= PORTS.end - first) {
            if let Some(locks) = unless_in_use(lock(first..first + count))? {
                self.locks.extend(locks);
                self.spare = first + count..first + count.next_multiple_of(BLOCK_SIZE);
                return Ok(first);
            }
        }
        Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            format!("cannot find {count} consecutive free ports in {PORTS:?}"),
        ))
    }
}

/// Locks the blocks that cover `ports`, and checks that no unrelated program uses the ports.
fn lock(ports: Range<u16>) -> io::Result<Vec<OwnedFd>> {
    let locks = ports.clone().step_by(BLOCK_SIZE.into()).map(lock_ports).collect::<io::Result<_>>()?;
    probe(ports)?;
    Ok(locks)
}

/// Binds the wildcard address, which conflicts with a listener on any local IPv4 address.
fn probe(mut ports: Range<u16>) -> io::Result<()> {
    ports.try_for_each(|port| stop_listening(TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?))
}

/// Closing is not enough: a child that another thread has just forked keeps a copy of the socket until it calls `exec`.
/// A shutdown applies to all copies, but macOS rejects it for a listener.
fn stop_listening(listener: TcpListener) -> io::Result<()> {
    match TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both) {
        Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
        stopped => stopped,
    }
}

fn unless_in_use<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
        other => other.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn listen(port: u16) -> TcpListener {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap()
    }

    /// Pools share nothing but the kernel, so each stands for a process.
    #[test]
    fn reservations_never_overlap() {
        let mut pools = [Pool::new(), Pool::new()];
        let mut seen = BTreeSet::new();
        for count in [500, 1, 2, 47, 1, 50, 51, 12] {
            for pool in &mut pools {
                let first = pool.reserve(count).unwrap();
                assert!((first..first + count).all(|port| PORTS.contains(&port) && seen.insert(port)), "{first}");
            }
        }
    }

    #[test]
    fn small_reservations_share_a_file_descriptor() {
        let mut pool = Pool::new();
        (0..200).for_each(|_| drop(listen(pool.reserve(1).unwrap())));
        assert!(pool.locks.len() < 10);
    }

    #[test]
    fn a_port_in_use_is_skipped() {
        let mut pool = Pool::new();
        let first = pool.reserve(2).unwrap();
        pool.spare.start = first;
        let _listener = listen(first);
        assert_eq!(pool.reserve(1).unwrap(), first + 1);
    }

    #[test]
    fn an_inherited_probe_neither_accepts_connections_nor_blocks_the_port() {
        let port = reserve(1).unwrap();
        let listener = listen(port);
        let _inherited = listener.try_clone().unwrap();
        stop_listening(listener).unwrap();
        let error = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        listen(port);
    }

    #[test]
    fn impossible_counts_are_errors() {
        assert_eq!(reserve(0).unwrap_err().kind(), io::ErrorKind::InvalidInput);
        assert_eq!(reserve(u16::MAX).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
