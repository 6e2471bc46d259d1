//! Any Unix system that mio supports; on macOS, it uses kqueue. See `linux.rs` for what each function does.
//!
//! Only one thread at a time can wait in mio, so the other idle threads wait for its lock. Writes need no
//! `MSG_NOSIGNAL`, because Rust programs ignore SIGPIPE.

use std::{
    io::{self, IoSlice},
    os::{
        fd::{AsRawFd as _, BorrowedFd},
        unix::process::ExitStatusExt as _,
    },
    path::PathBuf,
    process::Command,
    sync::atomic::{AtomicI32, Ordering},
    time::Duration,
};

use mio::{Poll, Registry, Token, Waker, unix::SourceFd};
use parking_lot::Mutex;
use rustix::{
    io::{Result, pread, write, writev},
    process::{Rlimit, Signal},
};
use storage::blocking::ThreadId;

use super::{EVENTS_MAX, Event, Interest, Wait, token_of};

const BELL: Token = Token(usize::MAX);

/// The bit in a socket's token that marks [`Interest::Close`]. mio reports a closed connection only to readers, so the
/// events for arriving bytes have to be dropped.
const ONLY_CLOSE: usize = 1 << (usize::BITS - 1);

/// The most bytes that [`send_file`] copies at once. Those that the socket does not accept are read again.
const COPIED_MAX: usize = 64 * 1024;

/// The open file limit that macOS always grants (`OPEN_MAX`).
const OPEN_MAX: u64 = 10_240;

pub(crate) struct Poller {
    poll: Mutex<Poll>,
    registry: Registry,
    bell: Waker,
    /// For [`is_closed`](Self::is_closed), which must neither wait for `poll` nor take its events.
    probe: Mutex<Poll>,
}

pub(crate) struct Events(mio::Events);

impl Events {
    pub(crate) fn new() -> Self {
        Self(mio::Events::with_capacity(EVENTS_MAX))
    }
}

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        let poll = Poll::new()?;
        let (registry, bell) = (poll.registry().try_clone()?, Waker::new(poll.registry(), BELL)?);
        Ok(Self { poll: Mutex::new(poll), registry, bell, probe: Mutex::new(Poll::new()?) })
    }

    /// mio has no registration without an interest, so [`arm`](Self::arm) does the work.
    pub(crate) fn add(&self, _: BorrowedFd<'_>) -> io::Result<()> {
        Ok(())
    }

    /// mio is edge-triggered, so only a new registration is certain to report a socket that is already ready. Further
    /// events may follow the requested one, which costs the task an unnecessary attempt.
    pub(crate) fn arm(&self, socket: BorrowedFd<'_>, interest: Interest) -> io::Result<()> {
        let (token, interest) = match interest {
            Interest::Read => (token_of(socket), mio::Interest::READABLE),
            Interest::Write => (token_of(socket), mio::Interest::WRITABLE),
            Interest::Close => (token_of(socket) | ONLY_CLOSE, mio::Interest::READABLE),
        };
        let mut source = SourceFd(&socket.as_raw_fd());
        match self.registry.deregister(&mut source) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.registry.register(&mut source, Token(token), interest),
        }
    }

    pub(crate) fn is_closed(&self, socket: BorrowedFd<'_>) -> io::Result<bool> {
        let mut source = SourceFd(&socket.as_raw_fd());
        let (mut probe, mut events) = (self.probe.lock(), mio::Events::with_capacity(1));
        probe.registry().register(&mut source, Token(0), mio::Interest::READABLE)?;
        let polled = poll(&mut probe, &mut events, Some(Duration::ZERO));
        probe.registry().deregister(&mut source)?;
        polled.map(|()| events.iter().any(has_ended))
    }

    pub(crate) fn ring(&self) {
        self.bell.wake().expect("the poller is ours");
    }

    pub(crate) fn wait(&self, Events(events): &mut Events, wait: Wait, mut handle: impl FnMut(Event)) {
        let (locked, timeout) = match wait {
            // If another thread has the lock, that thread receives the events.
            Wait::Never => (self.poll.try_lock(), Some(Duration::ZERO)),
            Wait::ForOne | Wait::ForMany => (Some(self.poll.lock()), None),
        };
        let Some(polled) = locked.map(|mut locked| poll(&mut locked, events, timeout)) else { return };
        polled.expect("the poller is ours");
        for event in events.iter() {
            match event.token() {
                BELL => handle(Event::Bell),
                Token(token) if token & ONLY_CLOSE != 0 && !has_ended(event) => {}
                Token(token) => handle(Event::Socket {
                    token: token & !ONLY_CLOSE,
                    is_readable: event.is_readable() || has_ended(event),
                    is_writable: event.is_writable() || event.is_write_closed() || event.is_error(),
                }),
            }
        }
    }
}

fn poll(poll: &mut Poll, events: &mut mio::Events, timeout: Option<Duration>) -> io::Result<()> {
    loop {
        match poll.poll(events, timeout) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            polled => return polled,
        }
    }
}

fn has_ended(event: &mio::event::Event) -> bool {
    event.is_read_closed() || event.is_error()
}

pub(crate) fn send(socket: BorrowedFd<'_>, bytes: &[u8]) -> Result<usize> {
    write(socket, bytes)
}

pub(crate) fn send_vectored(socket: BorrowedFd<'_>, pieces: &[IoSlice<'_>], _has_more: bool) -> Result<usize> {
    writev(socket, pieces)
}

pub(crate) fn send_file(socket: BorrowedFd<'_>, file: BorrowedFd<'_>, position: u64, len: usize) -> Result<usize> {
    let mut bytes = vec![0; len.min(COPIED_MAX)];
    match pread(file, &mut bytes[..], position)? {
        0 => Ok(0),
        count => write(socket, &bytes[..count]),
    }
}

/// This may wait for the disk, in which case the pool replaces the thread.
pub(crate) fn read_cached(file: BorrowedFd<'_>, into: &mut [u8], position: u64) -> Result<usize> {
    pread(file, into, position)
}

/// [`read_cached`] never reports a range as missing, so there is nothing to load.
pub(crate) fn read_ahead(_: BorrowedFd<'_>, _position: u64, _len: u64) -> Result<()> {
    Ok(())
}

pub(crate) fn thread_id() -> ThreadId {
    static NEXT: AtomicI32 = AtomicI32::new(1);
    thread_local! {
        static ID: ThreadId = ThreadId(NEXT.fetch_add(1, Ordering::Relaxed));
    }
    ID.with(|id| *id)
}

pub(crate) fn current_cpu() -> Option<usize> {
    None
}

pub(crate) fn memory_bytes() -> Option<u64> {
    sysctl("hw.memsize")
}

/// On macOS, the hard limit is usually unlimited, but the kernel enforces a lower one.
pub(crate) fn open_files_ceiling(limit: Rlimit) -> Option<u64> {
    let known = [limit.maximum, sysctl("kern.maxfilesperproc")];
    Some(known.into_iter().flatten().min().unwrap_or(OPEN_MAX))
}

pub(crate) fn proc_path(_: &str) -> Option<PathBuf> {
    None
}

/// `sigaction` would need `unsafe` code. A child inherits an ignored signal, so this checks whether SIGHUP kills one.
pub(crate) fn may_catch_hangup() -> bool {
    let status = Command::new("/bin/sh").args(["-c", "kill -s HUP $$"]).env_clear().status();
    status.is_ok_and(|status| status.signal() == Some(Signal::HUP.as_raw()))
}

/// A kernel setting of macOS. This runs the program, because the system call would need `unsafe` code.
fn sysctl(name: &str) -> Option<u64> {
    let output = Command::new("/usr/sbin/sysctl").args(["-n", name]).output().ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
}
