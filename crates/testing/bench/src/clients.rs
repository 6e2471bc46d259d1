//! Many clients on one thread, each with a connection and one request at a time.
//!
//! With a thread for each client, every response would cost a switch of threads, and the broker would lack that CPU
//! time.

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use mio::{Events, Poll, Token};
use protocol::ErrorCode;

use crate::wire::Connection;

/// How long a client waits before it repeats a request that the broker could not serve yet.
const PAUSE: Duration = Duration::from_millis(2);
/// So many pauses in a row mean that the broker never will.
const PAUSES_MAX: u32 = 10_000;
/// A broker that takes longer has failed.
const TIMEOUT: Duration = Duration::from_secs(120);

/// What a client does after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Sends its next request.
    Ask,
    /// Sends the same request again, after a pause.
    AskAgain,
    /// Nothing more.
    End,
}

pub(crate) trait Client {
    fn connection(&mut self) -> &mut Connection;

    /// Sends a request.
    fn ask(&mut self) -> Result<()>;

    /// Reads the response, which has arrived.
    fn hear(&mut self) -> Result<Next>;
}

/// Whether a request succeeded; `false`: it has to be sent again, because the coordinator is not ready.
pub(crate) fn is_done(api: &str, error: ErrorCode) -> Result<bool> {
    let later = [
        ErrorCode::CONCURRENT_TRANSACTIONS,
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_COORDINATOR,
        ErrorCode::NOT_LEADER_OR_FOLLOWER,
        // What Apache Kafka says while its leader cannot ask the coordinator.
        ErrorCode::NOT_ENOUGH_REPLICAS,
    ];
    ensure!(error.is_none() || later.contains(&error), "{api}: {error}");
    Ok(error.is_none())
}

/// Runs all clients until the last has ended.
pub(crate) fn run(clients: &mut [impl Client]) -> Result<()> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(clients.len()));
    let mut pauses = vec![0; clients.len()];
    let mut paused = VecDeque::new();
    let mut left = clients.len();
    for (at, client) in clients.iter_mut().enumerate() {
        client.connection().register(&poll, Token(at))?;
        client.ask()?;
    }
    while left > 0 {
        let pause = paused.front().map(|(until, _): &(Instant, _)| until.saturating_duration_since(Instant::now()));
        match poll.poll(&mut events, Some(pause.unwrap_or(TIMEOUT))) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            polled => polled?,
        }
        ensure!(!events.is_empty() || !paused.is_empty(), "the broker does not respond");
        for event in &events {
            let Token(at) = event.token();
            let client = &mut clients[at];
            ensure!(client.connection().read_arrived()?, "the broker closed the connection");
            if !client.connection().has_frame() {
                continue;
            }
            match client.hear()? {
                Next::Ask => {
                    pauses[at] = 0;
                    client.ask()?;
                }
                Next::AskAgain => {
                    pauses[at] += 1;
                    ensure!(pauses[at] < PAUSES_MAX, "the coordinator is never ready");
                    paused.push_back((Instant::now() + PAUSE, at));
                }
                Next::End => left -= 1,
            }
        }
        while let Some((_, at)) = paused.pop_front_if(|(until, _)| *until <= Instant::now()) {
            clients[at].ask()?;
        }
    }
    Ok(())
}
