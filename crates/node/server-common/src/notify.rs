//! Wakes workers when there is something to do.
//!
//! The simulator has no sleeping threads. It uses [`Notify::take`] to see which workers have something to do.

use std::{sync::Arc, task::Wake, time::Duration};

use parking_lot::{Condvar, Mutex};
use protocol::types::Monotonic;

/// The longest a thread sleeps without being woken.
pub const NAP: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Rung {
    is_rung: bool,
    is_closed: bool,
}

/// Wakes workers that sleep until there is something to do. If none is asleep, the next one that wants to sleep returns
/// at once.
#[derive(Debug, Default)]
pub struct Notify {
    state: Mutex<Rung>,
    ready: Condvar,
    closed: Condvar,
}

impl Wake for Notify {
    fn wake(self: Arc<Self>) {
        self.notify_one();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.notify_one();
    }
}

impl Notify {
    /// Wakes a worker.
    ///
    /// # Returns
    /// Whether one was asleep.
    pub fn notify_one(&self) -> bool {
        self.state.lock().is_rung = true;
        self.ready.notify_one()
    }

    /// Whether [`notify_one`](Self::notify_one) was called since the last `take` or sleep.
    #[must_use]
    pub fn take(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_rung)
    }

    /// Sleeps until [`notify_one`](Self::notify_one) or `deadline`, at most a second.
    pub fn wait_until(&self, deadline: Option<Monotonic>, now: Monotonic) {
        let nap = deadline.map_or(NAP, |deadline| deadline.since(now).min(NAP));
        let mut state = self.state.lock();
        if !state.is_rung && !state.is_closed && !nap.is_zero() {
            self.ready.wait_for(&mut state, nap);
        }
        state.is_rung = false;
    }

    /// Sleeps for `duration`, at most a second. Only [`close`](Self::close) ends the sleep early.
    pub fn pause(&self, duration: Duration) {
        let mut state = self.state.lock();
        if !state.is_closed {
            self.closed.wait_for(&mut state, duration.min(NAP));
        }
    }

    /// Wakes all workers, and keeps them from sleeping again.
    pub fn close(&self) {
        self.state.lock().is_closed = true;
        self.ready.notify_all();
        self.closed.notify_all();
    }
}
