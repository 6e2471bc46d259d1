//! The executors' polling loop, and running the planner off the async thread.

use std::{future::pending, panic::resume_unwind, time::Duration};

use metadata::balance::drain::Refusal;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};
use tools_common::{Error, Progress};

use super::{Event, RETRY_TIMEOUT, ReassignmentGuard};

const INTERVAL_MIN: Duration = Duration::from_millis(200);
/// Polling a large cluster is expensive, so the interval is a multiple of the time that the last poll took.
const INTERVAL_FACTOR: u32 = 4;
/// A poll that merely timed out on a frozen broker must not delay all reassignments for a minute.
const INTERVAL_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Completed,
    Interrupted { remaining: usize },
}

/// Calls `step`, which returns how many partitions remain, until none does or the caller cancels.
pub(super) async fn poll_until_done(
    progress: &dyn Progress<Event>,
    mut step: impl AsyncFnMut() -> Result<usize, Error>,
) -> Result<Ending, Error> {
    let (mut last_success, mut remaining) = (Instant::now(), 0);
    let work = Box::pin(async {
        loop {
            let started = Instant::now();
            match step().await {
                Ok(0) => return Ok(Ending::Completed),
                Ok(count) => (last_success, remaining) = (Instant::now(), count),
                Err(error) if is_transient(&error) && last_success.elapsed() <= RETRY_TIMEOUT => {}
                Err(error) => return Err(error),
            }
            sleep((started.elapsed() * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
        }
    });
    tokio::select! {
        biased;
        () = progress.cancelled() => {}
        ending = work => return ending,
    }
    Ok(Ending::Interrupted { remaining })
}

/// Includes the drain guards, since a restarting broker briefly leaves too few brokers or too little space.
fn is_transient(error: &Error) -> bool {
    error.cluster_error().is_some()
        || error.guard::<Refusal>().is_some()
        || matches!(error.guard(), Some(ReassignmentGuard::TooFewLiveBrokers { .. }))
}

/// Runs `planner` on the blocking pool and hands `state` back. Planning for a large cluster takes seconds of CPU, and
/// the console serves all its pages from the calling thread.
pub(super) async fn run_planner<S, T>(state: S, planner: impl FnOnce(&S) -> T + Send + 'static) -> (S, T)
where
    S: Send + 'static,
    T: Send + 'static,
{
    let task = spawn_blocking(move || {
        let result = planner(&state);
        (state, result)
    });
    match task.await {
        Ok(both) => both,
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        // The runtime is shutting down, and is about to drop this future.
        Err(_) => pending().await,
    }
}
