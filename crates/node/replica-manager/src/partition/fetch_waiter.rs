//! Fetches that wait for more records.
//!
//! Source: Kafka `DelayedFetch`.

use std::{
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
};

use parking_lot::Mutex;
use protocol::visits;
use replication::fetch_session::Slot;

/// A reader that is notified when something happens in its partitions.
///
/// The reader registers with a partition before it reads there, so it misses nothing: later events are
/// [changes](Self::take_changed). A fetch session keeps its waiter between two requests, and looks only at partitions
/// with changes.
#[derive(Debug)]
pub struct FetchWaiter {
    id: u64,
    /// Who may use the fetch session that keeps this waiter.
    owner: OnceLock<Box<str>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The partitions to look at, each by the slot it was registered with.
    changed: Vec<Slot>,
    /// How many bytes are missing. 0 if the reader does not wait.
    missing_bytes: i64,
    /// Whether the wait is over, although bytes are missing.
    is_force_completed: bool,
    waker: Waker,
}

/// How a reader reacts to a change.
enum WaitStatus {
    /// It waits for more.
    Waiting,
    /// It has everything it waited for.
    Satisfied,
    /// It does not wait. It will look later, and register again.
    NotWaiting,
}

impl Default for FetchWaiter {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let state =
            State { changed: Vec::new(), missing_bytes: 0, is_force_completed: false, waker: Waker::noop().clone() };
        Self { id: NEXT.fetch_add(1, Ordering::Relaxed), owner: OnceLock::new(), state: Mutex::new(state) }
    }
}

impl FetchWaiter {
    /// Whether `client` is the first one that was asked about.
    pub fn claim_or_check_owner(&self, client: &str) -> bool {
        **self.owner.get_or_init(|| client.into()) == *client
    }

    /// The partitions that have changed since they were registered. Also ends the wait.
    #[must_use = "they are returned only once"]
    pub fn take_changed(&self) -> Vec<Slot> {
        let mut state = self.state.lock();
        state.missing_bytes = 0;
        std::mem::take(&mut state.changed)
    }

    /// Waits for `bytes` more, and then wakes `waker`. Returns `false` if a partition has changed already.
    #[must_use]
    pub fn try_wait(&self, bytes: i64, waker: &Waker) -> bool {
        let mut state = self.state.lock();
        if !state.changed.is_empty() {
            return false;
        }
        state.missing_bytes = bytes.max(1);
        state.waker.clone_from(waker);
        true
    }

    /// Whether bytes are still missing. If so, `waker` is woken once they have arrived.
    #[must_use]
    pub fn refresh_waker_if_waiting(&self, waker: &Waker) -> bool {
        let mut state = self.state.lock();
        if !state.waker.will_wake(waker) {
            state.waker.clone_from(waker);
        }
        state.missing_bytes > 0
    }

    /// Ends the wait; if the reader does not wait, the next one.
    pub(crate) fn force_complete(&self) {
        let mut state = self.state.lock();
        (state.missing_bytes, state.is_force_completed) = (0, true);
        state.waker.wake_by_ref();
    }

    /// Whether the wait was [ended](Self::force_complete). It is only said once.
    pub fn take_force_completed(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_force_completed)
    }

    fn on_change(&self, unreported: Option<Slot>, bytes: i64) -> WaitStatus {
        let mut state = self.state.lock();
        state.changed.extend(unreported);
        if state.missing_bytes == 0 {
            return WaitStatus::NotWaiting;
        }
        state.missing_bytes = state.missing_bytes.saturating_sub(bytes).max(0);
        if state.missing_bytes > 0 { WaitStatus::Waiting } else { WaitStatus::Satisfied }
    }

    pub(super) fn wake(&self) {
        self.state.lock().waker.wake_by_ref();
    }
}

/// A reader that is registered with a partition.
#[derive(Debug)]
struct Watch {
    id: u64,
    waiter: Weak<FetchWaiter>,
    slot: Slot,
    /// Whether the reader already has this partition among its changes.
    is_reported: bool,
}

/// Watches, sorted by the ID of their reader. IDs follow the order of creation, so each run of a simulation wakes
/// readers in the same order.
///
/// Nearly every append empties the list, and the next fetch refills it. A map would allocate each time.
#[derive(Debug, Default)]
struct Watches {
    all: Vec<Watch>,
    /// The size at which to remove watches whose readers are gone.
    sweep_at: usize,
}

impl Watches {
    /// The capacity that is kept after many readers have left.
    const CAPACITY_KEPT: usize = 16;

    fn add(&mut self, waiter: &Arc<FetchWaiter>, slot: Slot) {
        if self.all.len() >= self.sweep_at {
            self.retain(|watch| watch.waiter.strong_count() > 0);
            self.sweep_at = 2 * self.all.len() + 8;
        }
        let watch = Watch { id: waiter.id, waiter: Arc::downgrade(waiter), slot, is_reported: false };
        match self.all.binary_search_by_key(&watch.id, |other| other.id) {
            Ok(at) => self.all[at] = watch,
            Err(at) => self.all.insert(at, watch),
        }
    }

    fn retain(&mut self, keep: impl FnMut(&mut Watch) -> bool) {
        visits::add(self.all.len());
        self.all.retain_mut(keep);
        self.all.shrink_to(Self::CAPACITY_KEPT.max(2 * self.all.len()));
    }

    /// Notifies all readers. Returns those that now have enough.
    fn notify(&mut self, bytes: i64) -> Vec<Arc<FetchWaiter>> {
        let mut satisfied = Vec::new();
        self.retain(|watch| {
            let Some(waiter) = watch.waiter.upgrade() else { return false };
            let unreported = (!watch.is_reported).then_some(watch.slot);
            watch.is_reported = true;
            match waiter.on_change(unreported, bytes) {
                WaitStatus::Waiting => return true,
                WaitStatus::Satisfied => satisfied.push(waiter),
                WaitStatus::NotWaiting => {}
            }
            false
        });
        satisfied
    }
}

/// The readers to notify when something happens in a partition.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    /// Readers of committed records.
    consumers: Watches,
    /// Followers, which read up to the end of the log.
    followers: Watches,
}

impl Waiters {
    /// Notifies `waiter` of what happens from now on, under the number `slot`.
    pub(super) fn add(&mut self, waiter: &Arc<FetchWaiter>, slot: Slot, is_follower: bool) {
        let watches = if is_follower { &mut self.followers } else { &mut self.consumers };
        watches.add(waiter, slot);
    }

    /// Counts appended bytes, for readers only if they are committed at once. Returns the waiters that now have enough.
    pub(super) fn on_append(&mut self, bytes: i64, is_committed: bool) -> Vec<Arc<FetchWaiter>> {
        let mut satisfied = self.followers.notify(bytes);
        if is_committed {
            satisfied.extend(self.consumers.notify(bytes));
        }
        satisfied
    }

    /// Wakes all readers, because the number of committed bytes is unknown. Followers get the new high watermark with
    /// their next response.
    pub(super) fn on_commit(&mut self) -> Vec<Arc<FetchWaiter>> {
        self.followers.notify(0);
        self.consumers.notify(i64::MAX)
    }

    /// Notes a change that wakes no reader, but belongs in the next response to each.
    pub(super) fn mark_changed(&mut self) {
        self.followers.notify(0);
        self.consumers.notify(0);
    }

    /// Wakes all readers, so that they look again.
    pub(super) fn take_all(&mut self) -> Vec<Arc<FetchWaiter>> {
        self.on_append(i64::MAX, true)
    }
}
