//! The system calls that differ between Linux and other systems.
//!
//! - `linux` is for production: epoll, `sendfile`, reads that never wait for a disk, and procfs.
//! - `portable` is for development on macOS: mio, and plain reads and writes.
//! - `switch` lets tests on Linux choose either one at run time. Only the `portable` feature compiles it.
//!
//! All three have the same functions, which `linux` documents.

use std::os::fd::{AsRawFd as _, BorrowedFd};

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
#[cfg(all(target_os = "linux", feature = "portable"))]
mod switch;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;
#[cfg(all(target_os = "linux", feature = "portable"))]
pub(crate) use switch::*;

/// The most events that one wait returns.
const EVENTS_MAX: usize = 128;

/// What a task waits for on its socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interest {
    Read,
    Write,
    /// The peer closes the connection. Unread bytes neither hide that nor count as an event.
    Close,
}

/// How a thread waits for events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// It takes only the events that are ready.
    Never,
    /// It blocks, and leaves further events to the other idle threads if the system allows that.
    ForOne,
    /// It blocks, and takes all events.
    ForMany,
}

/// What a [`Poller`] reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// [`Poller::ring`] was called.
    Bell,
    /// The token is the socket's descriptor. A failed connection is both readable and writable.
    Socket { token: usize, is_readable: bool, is_writable: bool },
}

/// Identifies a socket in an [`Event`].
pub(crate) fn token_of(socket: BorrowedFd<'_>) -> usize {
    socket.as_raw_fd().unsigned_abs() as usize
}

/// The text of a file in procfs, if the system has it.
pub(crate) fn read_proc(path: &str) -> Option<String> {
    std::fs::read_to_string(proc_path(path)?).ok()
}
