//! Limits how many threads of the controller listener can be blocked behind a slow decision.
//!
//! The server replaces blocked threads, but only up to a limit. Staying well below that limit leaves threads for Raft
//! requests and heartbeats, which need no permit.

use std::sync::atomic::{AtomicUsize, Ordering};

const PERMITS: usize = 1024;

/// Counts the requests that are inside their handlers.
#[derive(Debug, Default)]
pub struct Admission(AtomicUsize);

/// Counts one request until it is dropped.
pub struct Permit<'a>(&'a AtomicUsize);

impl Admission {
    pub fn try_acquire(&self) -> Option<Permit<'_>> {
        let (taken, permit) = (self.0.fetch_add(1, Ordering::Relaxed), Permit(&self.0));
        (taken < PERMITS).then_some(permit)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
