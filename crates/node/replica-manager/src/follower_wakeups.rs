//! Calls followers, so that none is late to fetch a partition that this node begins to lead.
//!
//! A follower has one request at a time on each connection, which waits up to `replica.fetch.wait.max.ms` for records.
//! It can only add a partition after the response, and until then, producers with acks=all wait for it too. So this
//! node responds at once to the waiting fetches of a changed partition's followers. A follower may learn of the change
//! later than this node does, so its fetches wait only briefly until it has fetched the partition, for at most a
//! second. Other followers are not affected.
//!
//! Apache Kafka lets followers and producers wait.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Monotonic},
};
use replication::remote_log::PartitionKey;

use super::partition::{FetchWaiter, PartitionState};

/// How much later than this node a follower may learn of a change.
const LATE_MS: u64 = 1000;
/// How long its fetches wait meanwhile.
const WAIT_MS: u64 = 20;

#[derive(Debug, Default)]
struct Wakeup {
    until: Monotonic,
    /// The changed partitions, each with the leader epoch by which a fetch proves that the follower knows the change.
    /// A reassignment step that keeps the epoch has no such proof.
    partitions: SortedMap<PartitionKey, Option<LeaderEpoch>>,
}

#[derive(Debug, Default)]
struct State {
    calls: SortedMap<BrokerId, Wakeup>,
    /// Followers whose waiting fetches have yet to be completed.
    new: SortedSet<BrokerId>,
    /// The waiters of followers' fetches and sessions.
    waiters: Vec<(BrokerId, Weak<FetchWaiter>)>,
    /// The length at which to remove the waiters that are gone.
    sweep_at: usize,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct FollowerWakeups {
    state: Mutex<State>,
    /// When the last call ends. Later fetches do not take the lock.
    until: AtomicU64,
}

impl FollowerWakeups {
    /// Calls the followers of a partition if its new `term` requires that. `before` is `None` for a new replica.
    pub(crate) fn note_term(
        &self,
        key: PartitionKey,
        before: Option<&PartitionState>,
        term: &PartitionState,
        now: Monotonic,
    ) {
        if !term.is_leader || before.is_some_and(|before| !term.calls_followers(before)) {
            return;
        }
        let epoch = before.is_none_or(|before| before.epoch != term.epoch).then_some(term.epoch);
        let (state, until) = (&mut *self.state.lock(), now.plus_ms(LATE_MS));
        for follower in term.followers() {
            let call = state.calls.entry(follower).or_default();
            if call.until <= now {
                call.partitions.clear();
            }
            call.until = until;
            call.partitions.insert(key, epoch);
            state.new.insert(follower);
            self.until.fetch_max(until.0, Ordering::Release);
        }
    }

    /// Registers the waiter of a full fetch, which its session then keeps.
    pub fn register(&self, follower: BrokerId, waiter: &Arc<FetchWaiter>) {
        let state = &mut *self.state.lock();
        if state.waiters.len() >= state.sweep_at {
            state.waiters.retain(|(_, waiter)| waiter.strong_count() > 0);
            state.sweep_at = 2 * state.waiters.len() + 8;
        }
        state.waiters.push((follower, Arc::downgrade(waiter)));
    }

    /// Completes the waiting fetches of the followers that were just called. Use it once the change is applied.
    pub(crate) fn end_waits(&self) {
        let mut state = self.state.lock();
        let called = std::mem::take(&mut state.new);
        if called.is_empty() {
            return;
        }
        let waiters = state.waiters.iter().filter(|(follower, _)| called.contains(follower));
        let waiters = waiters.filter_map(|(_, waiter)| waiter.upgrade()).collect::<Vec<_>>();
        drop(state);
        waiters.iter().for_each(|waiter| waiter.force_complete());
    }

    /// Records that a follower has fetched these partitions, each in a leader epoch.
    pub fn note_fetch(&self, follower: BrokerId, fetched: &[(PartitionKey, LeaderEpoch)]) {
        if fetched.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        let Some(call) = state.calls.get_mut(&follower) else { return };
        for (key, epoch) in fetched {
            if call.partitions.get(key) == Some(&Some(*epoch)) {
                call.partitions.remove(key);
            }
        }
    }

    /// Until when a follower's fetch waits, if its request allows `usual`.
    pub fn deadline(&self, follower: BrokerId, usual: Monotonic, now: Monotonic) -> Monotonic {
        let is_open = |call: &Wakeup| now < call.until && !call.partitions.is_empty();
        let is_called = !self.is_idle(now) && self.state.lock().calls.get(&follower).is_some_and(is_open);
        if is_called { usual.min(now.plus_ms(WAIT_MS)) } else { usual }
    }

    /// Whether no follower is being called, so that fetches need not be noted.
    pub fn is_idle(&self, now: Monotonic) -> bool {
        self.until.load(Ordering::Acquire) <= now.0
    }
}
