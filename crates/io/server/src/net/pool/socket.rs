//! A connected socket whose task runs in a [`Pool`].
//!
//! Each time the task waits, it [arms](platform::Poller::arm) the socket for one event.

use std::{
    future::poll_fn,
    io,
    net::{Shutdown, TcpStream},
    os::fd::{AsFd, BorrowedFd},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
};

use parking_lot::Mutex;
use rustix::{
    buffer::spare_capacity,
    io::{Errno, retry_on_intr},
    net::{RecvFlags, recv},
};

use super::Pool;
use crate::platform::{self, Interest};

/// What the poller has reported about a socket.
#[derive(Debug, Default)]
struct Readiness {
    may_read: AtomicBool,
    may_write: AtomicBool,
    /// The task, and what it waits for.
    waiting: Mutex<Option<(Waker, Interest)>>,
}

/// The sockets of a pool, by their descriptors.
#[derive(Debug, Default)]
pub(super) struct Registry(Mutex<Vec<Option<Arc<Readiness>>>>);

impl Registry {
    /// Passes an event on. If it was for an earlier socket with this descriptor, the task only tries once too often.
    pub(super) fn wake(&self, token: usize, is_readable: bool, is_writable: bool) {
        let Some(readiness) = self.0.lock().get(token).cloned().flatten() else { return };
        for (is_ready, may) in [(is_readable, &readiness.may_read), (is_writable, &readiness.may_write)] {
            if is_ready {
                may.store(true, Ordering::Release);
            }
        }
        let waiting = readiness.waiting.lock().take();
        if let Some((waker, _)) = waiting {
            waker.wake();
        }
    }

    fn set(&self, token: usize, readiness: Option<Arc<Readiness>>) {
        let mut all = self.0.lock();
        if all.len() <= token {
            all.resize(token + 1, None);
        }
        all[token] = readiness;
    }
}

/// See the [module](self). Only one task may use it.
#[derive(Debug)]
pub struct Socket {
    stream: Arc<TcpStream>,
    readiness: Arc<Readiness>,
    pool: Arc<Pool>,
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.pool.sockets.set(self.token(), None);
    }
}

impl Socket {
    /// Takes a socket that does not block.
    ///
    /// # Errors
    /// The system has no memory to watch it.
    pub fn new(stream: TcpStream, pool: &Arc<Pool>) -> io::Result<Self> {
        let socket = Self { stream: Arc::new(stream), readiness: Arc::default(), pool: Arc::clone(pool) };
        pool.sockets.set(socket.token(), Some(Arc::clone(&socket.readiness)));
        pool.poller.add(socket.as_fd())?;
        Ok(socket)
    }

    /// A handle with which another thread can shut the connection down.
    #[must_use]
    pub fn downgrade(&self) -> std::sync::Weak<TcpStream> {
        Arc::downgrade(&self.stream)
    }

    fn token(&self) -> usize {
        platform::token_of(self.as_fd())
    }

    /// The pool that watches it.
    #[must_use]
    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    /// Whether a read may find something.
    #[must_use]
    pub fn may_read(&self) -> bool {
        self.readiness.may_read.load(Ordering::Acquire)
    }

    /// Lets the next read try, although the last one emptied the socket. If more has arrived, the poller would wake
    /// another thread for it.
    pub fn expect_more(&self) {
        self.readiness.may_read.store(true, Ordering::Release);
    }

    /// Reads what has arrived: 0 bytes at the end, `None` if there is nothing now.
    ///
    /// # Errors
    /// The connection has failed.
    pub fn read(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        self.note_read(into.len(), retry_on_intr(|| recv(self, &mut *into, RecvFlags::empty())))
    }

    /// The same into the spare capacity of a vector, which need not be zeroed first.
    ///
    /// # Errors
    /// The connection has failed.
    pub fn read_to(&self, bytes: &mut Vec<u8>) -> io::Result<Option<usize>> {
        let room = bytes.capacity() - bytes.len();
        self.note_read(room, retry_on_intr(|| recv(self, spare_capacity(bytes), RecvFlags::empty())))
    }

    fn note_read(&self, room: usize, read: Result<(usize, usize), Errno>) -> io::Result<Option<usize>> {
        let read = match read {
            Ok((count, _)) => Some(count),
            Err(Errno::AGAIN) => None,
            Err(error) => return Err(error.into()),
        };
        if read.is_none_or(|count| (1..room).contains(&count)) {
            self.readiness.may_read.store(false, Ordering::Release);
        }
        Ok(read)
    }

    /// Calls `read` if that may find something, and otherwise wakes the task once it may.
    pub fn poll_read(
        &self,
        cx: &Context<'_>,
        read: impl FnOnce(&Self) -> io::Result<Option<usize>>,
    ) -> Poll<io::Result<usize>> {
        if self.may_read()
            && let Some(count) = read(self)?
        {
            return Poll::Ready(Ok(count));
        }
        self.wake_when_readable(cx)?;
        Poll::Pending
    }

    /// Writes as much as the socket takes, or wakes the task once it takes something.
    pub fn poll_write(&self, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match retry_on_intr(|| platform::send(self.as_fd(), bytes)) {
            Err(Errno::AGAIN) => self.wake_at(Interest::Write, cx)?,
            sent => return Poll::Ready(Ok(sent?)),
        }
        Poll::Pending
    }

    /// Wakes the task once there is something to read.
    ///
    /// # Errors
    /// The system has no memory to watch the socket.
    pub fn wake_when_readable(&self, cx: &Context<'_>) -> io::Result<()> {
        self.wake_at(Interest::Read, cx)
    }

    /// Whether the other side has closed, also behind bytes that are not read yet.
    ///
    /// # Errors
    /// The same.
    pub fn is_closed(&self) -> io::Result<bool> {
        self.pool.poller.is_closed(self.as_fd())
    }

    /// Like [`is_closed`](Self::is_closed). If the other side closes later, that wakes the task.
    ///
    /// # Errors
    /// The same.
    pub fn poll_closed(&self, cx: &Context<'_>) -> io::Result<bool> {
        let is_closed = self.is_closed()?;
        if !is_closed {
            self.wake_at(Interest::Close, cx)?;
        }
        Ok(is_closed)
    }

    /// Waits until a socket that was full takes more.
    ///
    /// # Errors
    /// The same.
    pub async fn writable(&self) -> io::Result<()> {
        self.readiness.may_write.store(false, Ordering::Release);
        poll_fn(|cx| match self.readiness.may_write.load(Ordering::Acquire) {
            true => Poll::Ready(Ok(())),
            false => self.wake_at(Interest::Write, cx).map_or_else(|error| Poll::Ready(Err(error)), |()| Poll::Pending),
        })
        .await
    }

    /// Sends the end of the stream, and reads until the other side has ended too.
    ///
    /// # Errors
    /// The connection has failed.
    pub async fn drain(&self) -> io::Result<()> {
        self.stream.shutdown(Shutdown::Write)?;
        poll_fn(|cx| match self.read(&mut [0; 4096])? {
            Some(0) => Poll::Ready(Ok(())),
            _ => self.wake_when_readable(cx).map_or_else(|error| Poll::Ready(Err(error)), |()| Poll::Pending),
        })
        .await
    }

    /// The poller also reports a socket that is already ready, so no event can be missed.
    fn wake_at(&self, event: Interest, cx: &Context<'_>) -> io::Result<()> {
        {
            let mut waiting = self.readiness.waiting.lock();
            if waiting.as_ref().is_some_and(|(_, asked)| *asked == event) {
                return Ok(());
            }
            *waiting = Some((cx.waker().clone(), event));
        }
        self.pool.poller.arm(self.as_fd(), event)
    }
}
