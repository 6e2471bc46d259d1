//! Observes the program that reads standard output.

use std::{
    io::{self, Write},
    time::{Duration, Instant},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{FileType, fstat},
    io::retry_on_intr,
};

use crate::platform;

/// No event signals an empty pipe, and a waiting reader drains it much sooner than the shortest timer fires.
const SPIN: Duration = Duration::from_micros(500);
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// A pipe that is ready for writing takes this much without blocking.
const WRITE_BYTES: usize = 4096;

/// What standard output is connected to.
pub(super) enum Output {
    Observable(Channel),
    /// A socket whose unread bytes are unknown, such as a TCP connection.
    OpaqueSocket,
    /// A file or terminal, which keeps what is written.
    Final,
}

/// A connection that reveals whether its reader has read everything.
#[derive(Clone, Copy)]
pub(super) enum Channel {
    Pipe,
    /// Node.js and ksh, among others, use these in place of pipes.
    UnixSocket,
}

impl Output {
    pub(super) fn detect() -> Self {
        match fstat(io::stdout()).map(|stat| FileType::from_raw_mode(stat.st_mode)) {
            Ok(FileType::Fifo) => Self::Observable(Channel::Pipe),
            Ok(FileType::Socket) if platform::is_stdout_socket_empty().is_ok() => Self::Observable(Channel::UnixSocket),
            Ok(FileType::Socket) => Self::OpaqueSocket,
            _ => Self::Final,
        }
    }
}

impl Channel {
    /// Writes to standard output without blocking the thread, and waits until the reader has read everything. Fails
    /// with `BrokenPipe` if it closes its end before that.
    pub(super) async fn deliver(self, unwritten: &mut &[u8], stdout: &mut dyn Write) -> io::Result<()> {
        write(unwritten, stdout).await?;
        until(|| self.is_drained()).await
    }

    fn is_drained(self) -> io::Result<bool> {
        match self {
            Self::Pipe => platform::is_stdout_drained(check_reader),
            Self::UnixSocket if !platform::is_stdout_socket_empty()? => Ok(false),
            // Closing a socket discards its unread bytes, but first sets an error on its peer.
            Self::UnixSocket if events()?.contains(PollFlags::ERR) => Err(io::ErrorKind::BrokenPipe.into()),
            Self::UnixSocket => Ok(true),
        }
    }
}

/// If it is cancelled, `unwritten` has the rest.
pub(super) async fn write(unwritten: &mut &[u8], stdout: &mut dyn Write) -> io::Result<()> {
    for chunk in unwritten.chunks(WRITE_BYTES) {
        // Any other event makes the write fail.
        until(|| Ok(!events()?.is_empty())).await?;
        stdout.write_all(chunk)?;
        stdout.flush()?;
        *unwritten = &unwritten[chunk.len()..];
    }
    Ok(())
}

/// Fails with `BrokenPipe` if the reader has closed its end.
pub(super) fn check_reader() -> io::Result<()> {
    let is_closed = events()?.intersects(PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL);
    if is_closed { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
}

fn events() -> io::Result<PollFlags> {
    let stdout = io::stdout();
    let mut watched = [PollFd::new(&stdout, PollFlags::OUT)];
    retry_on_intr(|| poll(&mut watched, Some(&Timespec::default())))?;
    Ok(watched[0].revents())
}

async fn until(is_ready: impl Fn() -> io::Result<bool>) -> io::Result<()> {
    let started = Instant::now();
    while !is_ready()? {
        let waited = started.elapsed();
        if waited < SPIN {
            std::thread::yield_now();
        } else {
            tokio::time::sleep(waited.min(PAUSE_MAX)).await;
        }
    }
    Ok(())
}
