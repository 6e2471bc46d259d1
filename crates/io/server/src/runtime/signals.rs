//! The signals that ask a process to stop.

use std::{future::pending, io};

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::platform;

/// SIGTERM, SIGINT and SIGHUP. Apache Kafka stops cleanly on all three.
///
/// They need handlers: the first process of a container gets no signal for which it has none.
#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Begins to catch them. Call this within a runtime of tokio.
    ///
    /// # Errors
    /// The system refused a handler.
    pub fn catch() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: may_catch_hangup().then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    /// Waits for one of them, and returns its name.
    pub async fn next(&mut self) -> &'static str {
        let Self { terminate, interrupt, hangup } = self;
        let hangup = async {
            match hangup {
                Some(hangup) => hangup.recv().await,
                None => pending().await,
            }
        };
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
            _ = hangup => "SIGHUP",
        }
    }
}

/// `nohup` starts a process with SIGHUP ignored, and a handler would undo that. Where the system does not say whether
/// it is ignored, it stays as it is.
fn may_catch_hangup() -> bool {
    let status = platform::read_proc("self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit is that of signal 1.
    ignored.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 0)
}
