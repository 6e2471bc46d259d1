//! How large a link's responses may be. A link has one fetch in flight, so only large responses fill a long link. All
//! links of a node share one budget, which bounds their memory.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

/// For all responses in flight. As much again may be waiting to be appended, and buffers grow by copying.
const BUDGET: usize = 18 << 20;

/// Four times the largest TCP window of Linux, so that waiting for a response costs at most a fifth of the time.
pub(super) const MAX: usize = 16 << 20;

const INITIAL: usize = 1 << 20;

/// The least, however many links there are and however slow.
pub(super) const MIN: usize = 16 << 10;

/// Responses have to arrive well before the source counts as unreachable.
const SLOW: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct FetchSize {
    wanted: usize,
    /// The sum of `wanted` over all links.
    demand: Arc<AtomicUsize>,
}

impl FetchSize {
    pub(super) fn new(demand: &Arc<AtomicUsize>) -> Self {
        demand.fetch_add(INITIAL, Ordering::Relaxed);
        Self { wanted: INITIAL, demand: Arc::clone(demand) }
    }

    pub(super) fn limit(&self) -> usize {
        let demand = self.demand.load(Ordering::Relaxed).max(BUDGET);
        ((self.wanted as u64 * BUDGET as u64 / demand as u64) as usize).max(MIN)
    }

    /// Adapts to a response with `bytes` of records, for a request with `limit`.
    pub(super) fn adapt(&mut self, bytes: usize, limit: usize, elapsed: Duration) {
        self.set(match () {
            () if elapsed > 2 * SLOW => (self.wanted / 2).max(MIN),
            () if bytes >= limit / 2 && elapsed < SLOW => (self.wanted * 2).min(MAX),
            () if bytes < limit / 8 => (self.wanted / 2).max(INITIAL.min(self.wanted)),
            () => self.wanted,
        });
    }

    /// Starts small again, because the last response may have been too large to arrive in time.
    pub(super) fn reset(&mut self) {
        self.set(self.wanted.min(INITIAL));
    }

    fn set(&mut self, wanted: usize) {
        if wanted != self.wanted {
            self.demand.fetch_add(wanted, Ordering::Relaxed);
            self.demand.fetch_sub(std::mem::replace(&mut self.wanted, wanted), Ordering::Relaxed);
        }
    }
}

impl Drop for FetchSize {
    fn drop(&mut self) {
        self.set(0);
    }
}
