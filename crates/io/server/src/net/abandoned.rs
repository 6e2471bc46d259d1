//! Closes connections whose requests hang on a [stalled disk](broker::impairments).
//!
//! The connection's own thread may be blocked in the kernel, so another one shuts the socket down. The client then
//! refreshes its metadata, and finds the new leader.

use std::{
    net::{Shutdown, TcpStream},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::Waker,
    time::Duration,
};

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Monotonic};
use server_common::SharedFlag;

use super::Shared;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const HANDOVER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Stands for the time since which a connection has waited, while it has no request in progress.
const IDLE: u64 = u64::MAX;

/// The connections of the broker's listeners, by their numbers.
#[derive(Debug, Default)]
pub struct Waits(Mutex<SortedMap<u64, Arc<Wait>>>);

/// How long one connection has waited for its next response.
#[derive(Debug)]
pub(super) struct Wait {
    since: AtomicU64,
    is_follower: SharedFlag,
    is_abandoned: AtomicBool,
    stream: Weak<TcpStream>,
    waker: Mutex<Option<Waker>>,
}

impl Wait {
    pub(super) fn new(stream: Weak<TcpStream>, is_follower: SharedFlag) -> Arc<Self> {
        let (since, is_abandoned) = (AtomicU64::new(IDLE), AtomicBool::new(false));
        Arc::new(Self { since, is_follower, is_abandoned, stream, waker: Mutex::default() })
    }

    pub(super) fn note_request(&self, now: Monotonic) {
        if self.since.load(Ordering::Relaxed) == IDLE {
            self.since.store(now.0, Ordering::Relaxed);
        }
    }

    /// Restarts the wait after responses were sent. `None` if no request is left.
    pub(super) fn restart(&self, now: Option<Monotonic>) {
        self.since.store(now.map_or(IDLE, |now| now.0), Ordering::Relaxed);
    }

    /// Whether the client has been disconnected. It has probably sent its remaining requests again since.
    pub(super) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Relaxed)
    }

    /// For a task that is not reading, and so would miss the shutdown. Check [`Self::is_abandoned`] afterward.
    pub(super) fn wake_if_abandoned(&self, waker: &Waker) {
        *self.waker.lock() = Some(waker.clone());
    }

    /// Returns whether it has shut the socket down.
    fn abandon(&self) -> bool {
        if self.is_abandoned.swap(true, Ordering::Relaxed) {
            return false;
        }
        let is_shut_down = self.stream.upgrade().is_some_and(|stream| stream.shutdown(Shutdown::Both).is_ok());
        if let Some(waker) = self.waker.lock().take() {
            waker.wake();
        }
        is_shut_down
    }
}

impl Waits {
    pub(super) fn insert(&self, number: u64, wait: &Arc<Wait>) {
        self.0.lock().insert(number, Arc::clone(wait));
    }

    pub(super) fn remove(&self, number: u64) {
        self.0.lock().remove(&number);
    }

    /// Returns how many connections it has closed.
    fn abandon(&self, before: Monotonic, is_affected: impl Fn(&Wait) -> bool) -> usize {
        let all = self.0.lock();
        let overdue = all.values().filter(|wait| wait.since.load(Ordering::Relaxed) <= before.0 && is_affected(wait));
        overdue.filter(|wait| wait.abandon()).count()
    }
}

/// Runs until the future is dropped.
pub(crate) async fn run(shared: Arc<Shared>) {
    loop {
        let is_handing_over = shared.node.impairments.is_handing_over();
        tokio::time::sleep(if is_handing_over { HANDOVER_CHECK_INTERVAL } else { CHECK_INTERVAL }).await;
        let (Shared { node, waits, .. }, now) = (&*shared, shared.clock.mono());
        let is_follower = |wait: &Wait| wait.is_follower.get();
        let before = node.impairments.abandons_followers_before(now);
        if let Some(connections @ 1..) = before.map(|before| waits.abandon(before, is_follower)) {
            node.replicas.dirs.note_hung_fetch();
            tracing::warn!(connections, "closed connections of followers, so that they can replicate the other disks");
        }
        let abandon = |of_followers| {
            let before = node.impairments.abandons_before(now, of_followers);
            before.map_or(0, |before| waits.abandon(before, |wait| is_follower(wait) == of_followers))
        };
        if let connections @ 1.. = abandon(false) + abandon(true) {
            tracing::warn!(connections, "closed connections whose requests were waiting for a stalled disk");
        }
    }
}
