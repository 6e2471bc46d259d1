//! Observes the reader of standard output, if that is a pipe.

use std::{
    io,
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

pub(super) fn is_stdout() -> bool {
    fstat(io::stdout()).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo)
}

/// Fails with `BrokenPipe` if the reader has closed the pipe.
pub(super) fn check_reader() -> io::Result<()> {
    let stdout = io::stdout();
    // macOS reports a hangup only if some event is requested.
    let mut watched = [PollFd::new(&stdout, PollFlags::OUT)];
    retry_on_intr(|| poll(&mut watched, Some(&Timespec::default())))?;
    let is_closed = watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL);
    if is_closed { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
}

/// Waits until the reader has read everything. Fails with `BrokenPipe` if it closes the pipe before that.
pub(super) async fn drained() -> io::Result<()> {
    let started = Instant::now();
    while !platform::is_stdout_drained(check_reader)? {
        let waited = started.elapsed();
        if waited < SPIN {
            std::thread::yield_now();
        } else {
            tokio::time::sleep(waited.min(PAUSE_MAX)).await;
        }
    }
    Ok(())
}
