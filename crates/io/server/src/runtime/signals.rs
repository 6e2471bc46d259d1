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
            hangup: platform::may_catch_hangup().then(|| signal(SignalKind::hangup())).transpose()?,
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
