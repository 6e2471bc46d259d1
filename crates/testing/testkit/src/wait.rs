//! Polls for a condition. The time limits only end a test that hangs, so no result depends on the machine's speed.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

const TEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Repeats `attempt` until it has a result, which it notices within about 1% of the elapsed time.
///
/// # Errors
/// It has none after `limit`.
pub fn wait_until<T>(what: &str, limit: Duration, attempt: impl FnMut() -> Option<T>) -> Result<T> {
    let pause = |elapsed: Duration| (elapsed / 100).max(Duration::from_millis(10));
    poll(limit, pause, attempt).with_context(|| format!("timed out after {limit:?}: {what}"))
}

/// Repeats `attempt` until it has a result.
///
/// # Panics
/// If it has none after two minutes.
#[track_caller]
pub fn eventually<T>(attempt: impl FnMut() -> Option<T>) -> T {
    eventually_or(String::new, attempt)
}

/// Like [`eventually`], for a condition.
#[track_caller]
pub fn assert_eventually(what: &str, mut is_true: impl FnMut() -> bool) {
    eventually_or(|| what.to_owned(), || is_true().then_some(()));
}

/// Like [`eventually`], but the panic has the message from `explain`.
#[track_caller]
pub fn eventually_or<T>(explain: impl FnOnce() -> String, attempt: impl FnMut() -> Option<T>) -> T {
    // Many attempts start a process, so long waits back off.
    let pause = |elapsed: Duration| (elapsed / 2).clamp(Duration::from_millis(10), Duration::from_millis(250));
    let Some(result) = poll(TEST_TIMEOUT, pause, attempt) else { panic!("timed out: {}", explain()) };
    result
}

fn poll<T>(limit: Duration, pause: fn(Duration) -> Duration, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let started = Instant::now();
    loop {
        // A slow attempt must not be the last one.
        let is_last = started.elapsed() >= limit;
        match attempt() {
            None if !is_last => thread::sleep(pause(started.elapsed())),
            result => return result,
        }
    }
}
