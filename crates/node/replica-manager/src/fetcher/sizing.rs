//! Shares the node's memory for enlarged fetches among its links.

use std::sync::Arc;

use parking_lot::Mutex;
use replication::follower::fetch_size::{FetchSize, Response};

/// The bytes by which the response limits of all links exceed their initial ones.
pub(super) type ExtraBytes = Arc<Mutex<usize>>;

/// The fetch size of one link. Dropping it returns its share of the memory.
#[derive(Debug)]
pub(super) struct Sizing {
    size: FetchSize,
    in_use: ExtraBytes,
}

impl Sizing {
    pub(super) fn new(initial: FetchSize, in_use: &ExtraBytes) -> Self {
        Self { size: initial, in_use: Arc::clone(in_use) }
    }

    pub(super) fn size(&self) -> FetchSize {
        self.size
    }

    /// Adapts to a response, so that all links together stay within `budget` extra bytes.
    pub(super) fn adapt(&mut self, response: &Response, budget: usize) {
        let mut in_use = self.in_use.lock();
        let of_others = *in_use - self.size.extra_bytes();
        self.size.adapt(response, budget.saturating_sub(of_others));
        *in_use = of_others + self.size.extra_bytes();
    }
}

impl Drop for Sizing {
    fn drop(&mut self) {
        *self.in_use.lock() -= self.size.extra_bytes();
    }
}
