//! Linux. All idle threads of a pool wait on one epoll instance, and the kernel wakes one for each ready socket.

use std::{
    fs,
    io::{self, IoSlice, IoSliceMut},
    num::NonZeroU64,
    os::fd::{BorrowedFd, OwnedFd},
    path::{Path, PathBuf},
};

use rustix::{
    buffer::spare_capacity,
    event::{
        EventfdFlags, PollFd, PollFlags, Timespec,
        epoll::{self, EventData, EventFlags},
        eventfd, poll,
    },
    fs::{Advice, fadvise, sendfile},
    io::{Errno, ReadWriteFlags, Result, pread, preadv2, retry_on_intr},
    net::{SendAncillaryBuffer, SendFlags, sendmsg},
    process::Rlimit,
};
use storage::blocking::ThreadId;

use super::{EVENTS_MAX, Event, Interest, Wait, token_of};

/// The token of the eventfd.
const BELL: u64 = u64::MAX;

/// The memory limits of cgroup v2 and v1. Without a limit, they contain `max` or a huge number.
const MEMORY_LIMITS: [&str; 2] = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];

/// Watches sockets for any number of threads.
pub(crate) struct Poller {
    epoll: OwnedFd,
    bell: OwnedFd,
}

/// A thread's memory for [`Poller::wait`].
pub(crate) struct Events {
    one: Vec<epoll::Event>,
    many: Vec<epoll::Event>,
}

impl Events {
    pub(crate) fn new() -> Self {
        Self { one: Vec::with_capacity(1), many: Vec::with_capacity(EVENTS_MAX) }
    }
}

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let bell = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        // Each write is an edge, so nobody has to read the counter.
        epoll::add(&epoll, &bell, EventData::new_u64(BELL), EventFlags::IN | EventFlags::ET)?;
        Ok(Self { epoll, bell })
    }

    /// Adds a socket until it is closed.
    pub(crate) fn add(&self, socket: BorrowedFd<'_>) -> io::Result<()> {
        Ok(epoll::add(&self.epoll, socket, EventData::new_u64(token_of(socket) as u64), EventFlags::ONESHOT)?)
    }

    /// Requests an event as soon as the socket is ready, even if it already is. This replaces the previous request.
    ///
    /// With `EPOLLONESHOT`, bytes that arrive while the socket's task runs wake no other thread.
    pub(crate) fn arm(&self, socket: BorrowedFd<'_>, interest: Interest) -> io::Result<()> {
        let flags = match interest {
            Interest::Read => EventFlags::IN,
            Interest::Write => EventFlags::OUT,
            Interest::Close => EventFlags::RDHUP,
        };
        let token = EventData::new_u64(token_of(socket) as u64);
        Ok(epoll::modify(&self.epoll, socket, token, flags | EventFlags::ONESHOT)?)
    }

    /// Whether the peer has closed the connection, even behind unread bytes.
    pub(crate) fn is_closed(&self, socket: BorrowedFd<'_>) -> io::Result<bool> {
        let mut watched = [PollFd::new(&socket, PollFlags::RDHUP)];
        Ok(retry_on_intr(|| poll(&mut watched, Some(&Timespec::default())))? > 0)
    }

    /// Wakes one waiting thread, or else the next one that waits.
    pub(crate) fn ring(&self) {
        rustix::io::write(&self.bell, &1_u64.to_ne_bytes()).expect("the counter has 64 bits");
    }

    /// Calls `handle` for each event. It may return without any.
    pub(crate) fn wait(&self, events: &mut Events, wait: Wait, mut handle: impl FnMut(Event)) {
        let events = if wait == Wait::ForOne { &mut events.one } else { &mut events.many };
        let timeout = (wait == Wait::Never).then(Timespec::default);
        retry_on_intr(|| epoll::wait(&self.epoll, spare_capacity(events), timeout.as_ref()))
            .expect("the epoll instance is ours");
        for epoll::Event { flags, data, .. } in events.drain(..) {
            let has = |flag| flags.intersects(flag | EventFlags::HUP | EventFlags::ERR);
            handle(match data.u64() {
                BELL => Event::Bell,
                token => Event::Socket {
                    token: token as usize,
                    is_readable: has(EventFlags::IN),
                    is_writable: has(EventFlags::OUT),
                },
            });
        }
    }
}

pub(crate) fn send(socket: BorrowedFd<'_>, bytes: &[u8]) -> Result<usize> {
    rustix::net::send(socket, bytes, SendFlags::NOSIGNAL)
}

/// If `has_more` is set, the kernel may hold the bytes back to send them together with the next ones.
pub(crate) fn send_vectored(socket: BorrowedFd<'_>, pieces: &[IoSlice<'_>], has_more: bool) -> Result<usize> {
    let flags = if has_more { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL };
    sendmsg(socket, pieces, &mut SendAncillaryBuffer::default(), flags)
}

/// Sends up to `len` bytes of a file. Returns 0 at the end of the file.
pub(crate) fn send_file(socket: BorrowedFd<'_>, file: BorrowedFd<'_>, mut position: u64, len: usize) -> Result<usize> {
    sendfile(socket, file, Some(&mut position), len)
}

/// Reads from the page cache, or fails with `EAGAIN`. If the file system does not support that, it waits for the disk.
pub(crate) fn read_cached(file: BorrowedFd<'_>, into: &mut [u8], position: u64) -> Result<usize> {
    match preadv2(file, &mut [IoSliceMut::new(into)], position, ReadWriteFlags::NOWAIT) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => pread(file, into, position),
        read => read,
    }
}

/// Starts to load a range into the page cache.
pub(crate) fn read_ahead(file: BorrowedFd<'_>, position: u64, len: u64) -> Result<()> {
    fadvise(file, position, NonZeroU64::new(len), Advice::WillNeed)
}

/// The ID of the calling thread.
pub(crate) fn thread_id() -> ThreadId {
    ThreadId(rustix::thread::gettid().as_raw_nonzero().get())
}

/// The CPU that runs the calling thread, if known.
pub(crate) fn current_cpu() -> Option<usize> {
    Some(rustix::thread::sched_getcpu())
}

/// The physical memory that the process may use, if known.
pub(crate) fn memory_bytes() -> Option<u64> {
    let host = rustix::system::sysinfo();
    let limits = MEMORY_LIMITS.iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    Some(limits.fold(host.totalram.saturating_mul(host.mem_unit.into()), u64::min))
}

/// The highest open file limit that the process can give itself. As in `Rlimit`, `None` means unlimited.
pub(crate) fn open_files_ceiling(limit: Rlimit) -> Option<u64> {
    limit.maximum
}

/// The path of a file or directory in procfs, if the system has one.
pub(crate) fn proc_path(path: &str) -> Option<PathBuf> {
    Some(Path::new("/proc").join(path))
}

/// Whether SIGHUP is known not to be ignored. `nohup` starts a process with it ignored, and a handler would undo that.
pub(crate) fn may_catch_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit is that of signal 1.
    ignored.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 0)
}
