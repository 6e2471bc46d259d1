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
use protocol::sorted::SortedMap;
use replication::fetch_session::Slot;

/// A reader that is notified when something happens in its partitions.
///
/// The reader registers with a partition before it reads there, so it misses nothing: later events are
/// [news](Self::take_news). A fetch session keeps its waiter between two requests, and looks only at partitions with
/// news.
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
    news: Vec<Slot>,
    /// How many bytes are missing. 0 if the reader does not wait.
    missing: i64,
    /// Whether the wait is over, although bytes are missing.
    has_ended: bool,
    waker: Waker,
}

/// How a reader reacts to news.
enum Heard {
    /// It waits for more.
    Waits,
    /// It has everything it waited for.
    Enough,
    /// It does not wait. It will look later, and register again.
    Noted,
}

impl Default for FetchWaiter {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let state = State { news: Vec::new(), missing: 0, has_ended: false, waker: Waker::noop().clone() };
        Self { id: NEXT.fetch_add(1, Ordering::Relaxed), owner: OnceLock::new(), state: Mutex::new(state) }
    }
}

impl FetchWaiter {
    /// Whether `client` is the first one that was asked about.
    pub fn belongs_to(&self, client: &str) -> bool {
        **self.owner.get_or_init(|| client.into()) == *client
    }

    /// The partitions with news since they were registered. Also ends the wait.
    #[must_use = "they are returned only once"]
    pub fn take_news(&self) -> Vec<Slot> {
        let mut state = self.state.lock();
        state.missing = 0;
        std::mem::take(&mut state.news)
    }

    /// Waits for `bytes` more, and then wakes `waker`. Returns `false` if there is news already.
    #[must_use]
    pub fn wait_for(&self, bytes: i64, waker: &Waker) -> bool {
        let mut state = self.state.lock();
        if !state.news.is_empty() {
            return false;
        }
        state.missing = bytes.max(1);
        state.waker.clone_from(waker);
        true
    }

    /// Whether bytes are still missing. If so, `waker` is woken once they have arrived.
    #[must_use]
    pub fn is_waiting(&self, waker: &Waker) -> bool {
        let mut state = self.state.lock();
        if !state.waker.will_wake(waker) {
            state.waker.clone_from(waker);
        }
        state.missing > 0
    }

    /// Ends the wait; if the reader does not wait, the next one.
    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        (state.missing, state.has_ended) = (0, true);
        state.waker.wake_by_ref();
    }

    /// Whether the wait was [ended](Self::end). It is only said once.
    pub(crate) fn has_ended(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_ended)
    }

    fn hear(&self, news: Option<Slot>, bytes: i64) -> Heard {
        let mut state = self.state.lock();
        state.news.extend(news);
        if state.missing == 0 {
            return Heard::Noted;
        }
        state.missing = state.missing.saturating_sub(bytes).max(0);
        if state.missing > 0 { Heard::Waits } else { Heard::Enough }
    }

    pub(super) fn wake(&self) {
        self.state.lock().waker.wake_by_ref();
    }
}

/// A reader that is registered with a partition.
#[derive(Debug)]
struct Watch {
    waiter: Weak<FetchWaiter>,
    slot: Slot,
    /// Whether the reader already has this partition in its news.
    is_noted: bool,
}

/// Watches by the id of their reader. Ids follow the order of creation, so each run of a simulation wakes readers in
/// the same order.
#[derive(Debug, Default)]
struct Watches {
    all: SortedMap<u64, Watch>,
    /// The size at which to remove watches whose readers are gone.
    sweep_at: usize,
}

impl Watches {
    fn add(&mut self, waiter: &Arc<FetchWaiter>, slot: Slot) {
        if self.all.len() >= self.sweep_at {
            self.all.retain(|_, watch| watch.waiter.strong_count() > 0);
            self.sweep_at = 2 * self.all.len() + 8;
        }
        self.all.insert(waiter.id, Watch { waiter: Arc::downgrade(waiter), slot, is_noted: false });
    }

    /// Notifies all readers. Returns those that now have enough.
    fn tell(&mut self, bytes: i64) -> Vec<Arc<FetchWaiter>> {
        let mut enough = Vec::new();
        self.all.retain(|_, watch| {
            let Some(waiter) = watch.waiter.upgrade() else { return false };
            let news = (!watch.is_noted).then_some(watch.slot);
            watch.is_noted = true;
            match waiter.hear(news, bytes) {
                Heard::Waits => return true,
                Heard::Enough => enough.push(waiter),
                Heard::Noted => {}
            }
            false
        });
        enough
    }
}

/// The readers to notify when something happens in a partition.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    /// Readers of committed records.
    readers: Watches,
    /// Followers, which read up to the end of the log.
    followers: Watches,
}

impl Waiters {
    /// Notifies `waiter` of what happens from now on, under the number `slot`.
    pub(super) fn add(&mut self, waiter: &Arc<FetchWaiter>, slot: Slot, is_follower: bool) {
        let watches = if is_follower { &mut self.followers } else { &mut self.readers };
        watches.add(waiter, slot);
    }

    /// Counts appended bytes, for readers only if they are committed at once. Returns the waiters that now have enough.
    pub(super) fn appended(&mut self, bytes: i64, is_committed: bool) -> Vec<Arc<FetchWaiter>> {
        let mut enough = self.followers.tell(bytes);
        if is_committed {
            enough.extend(self.readers.tell(bytes));
        }
        enough
    }

    /// Wakes all readers, because the number of committed bytes is unknown. Followers get the new high watermark with
    /// their next response.
    pub(super) fn committed(&mut self) -> Vec<Arc<FetchWaiter>> {
        self.followers.tell(0);
        self.readers.tell(i64::MAX)
    }

    /// Notes a change that wakes no reader, but belongs in the next response to each.
    pub(super) fn note(&mut self) {
        self.followers.tell(0);
        self.readers.tell(0);
    }

    /// Wakes all readers, so that they look again.
    pub(super) fn take_all(&mut self) -> Vec<Arc<FetchWaiter>> {
        self.appended(i64::MAX, true)
    }
}
