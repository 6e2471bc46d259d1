//! Lets the partitions of a link go on while its worker is stuck in one of them, whose disk does not respond or whose
//! log is being recovered.
//!
//! The link is replaced by a new one without that partition, and another worker starts. The stuck one gives up the old
//! link when it returns, and the partition joins the others again. Each append checks that the log still ends where
//! the request said, so it does not matter which of the two links brings a record.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::types::Monotonic;

use super::{Key, Link, Links, ReplicaFetcherManager};

const LOG_TARGET: &str = "milena_broker::replicas::fetcher::rescue";

/// A worker counts as stuck after this long in one partition.
const STUCK_MS: u64 = 500;

/// The most workers that are replaced. If a whole disk hangs, each of its partitions may take one.
const STUCK_MAX: usize = 256;

#[derive(Debug, Default)]
struct State {
    /// How many partitions the worker has entered.
    count: u64,
    inside: Option<Key>,
    is_replaced: bool,
}

/// What the worker of a link does.
#[derive(Debug, Default)]
pub(super) struct Progress(Mutex<State>);

/// While it exists, the worker may wait for the disk of a partition.
pub(super) struct Entered(Arc<Progress>);

impl Drop for Entered {
    fn drop(&mut self) {
        self.0.0.lock().inside = None;
    }
}

impl Progress {
    /// Notes that the worker turns to a partition. `None` if it has to leave it to the new link.
    pub(super) fn enter(self: &Arc<Self>, key: Key) -> Option<Entered> {
        let mut state = self.0.lock();
        (state.count, state.inside) = (state.count + 1, Some(key));
        (!state.is_replaced).then(|| Entered(Arc::clone(self)))
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.0.lock().is_replaced
    }
}

/// The progress of a link that a worker has taken, and since when it has been the same.
#[derive(Debug, Default)]
pub(super) struct Watched {
    progress: Option<Arc<Progress>>,
    seen: Option<(u64, Monotonic)>,
}

impl Watched {
    pub(super) fn of(progress: &Arc<Progress>) -> Self {
        Self { progress: Some(Arc::clone(progress)), seen: None }
    }

    /// The partition in which the worker is stuck. The link counts as replaced from then on.
    fn give_up(&mut self, now: Monotonic) -> Option<(Key, Arc<Progress>)> {
        let progress = self.progress.as_ref()?;
        let mut state = progress.0.lock();
        let (_, since) =
            *self.seen.insert(self.seen.filter(|(count, _)| *count == state.count).unwrap_or((state.count, now)));
        let key = state.inside.filter(|_| since.plus_ms(STUCK_MS) <= now)?;
        state.is_replaced = true;
        Some((key, Arc::clone(progress)))
    }
}

impl Links {
    pub(super) fn is_stuck(&self, key: Key) -> bool {
        self.stuck.iter().any(|(stuck, _)| *stuck == key)
    }
}

impl ReplicaFetcherManager {
    /// Replaces the links whose workers are stuck. Call it at least once a second.
    ///
    /// # Returns
    /// Whether there have to be more [workers](super::fetcher_workers).
    pub fn rescue(&self, now: Monotonic) -> bool {
        let links = &mut *self.links.lock();
        let before = links.stuck.len();
        for (id, slot) in links.slots.iter_mut().filter(|(_, slot)| slot.link.is_none()) {
            let Some(stuck) = (links.stuck.len() < STUCK_MAX).then(|| slot.watched.give_up(now)).flatten() else {
                continue;
            };
            if let Some((_, partition)) = links.of.get(&stuck.0) {
                tracing::warn!(
                    target: LOG_TARGET,
                    ?partition,
                    "a follower is blocked on its disk; other partitions continue fetching from the same leader"
                );
            }
            links.stuck.push(stuck);
            let is_free = |key: &Key| links.stuck.iter().all(|(stuck, _)| stuck != key);
            let own = links.of.iter().filter(|(key, (its, _))| its == id && is_free(key));
            slot.changes = own.map(|(key, (_, partition))| (*key, Some(Arc::clone(partition)))).collect();
            (slot.link, slot.is_woken) = (Some(Box::new(Link::new(id.leader, id.index))), true);
            links.schedule.finish(*id);
            links.schedule.enqueue(*id);
            self.notify.notify_one();
        }
        links.stuck.len() > before
    }

    /// Lets a partition fetch again, after its worker has returned with a link that was replaced.
    pub(super) fn take_back(&self, links: &mut Links, progress: &Arc<Progress>) {
        let Some(at) = links.stuck.iter().position(|(_, known)| Arc::ptr_eq(known, progress)) else { return };
        let (key, _) = links.stuck.swap_remove(at);
        if let Some((id, partition)) = links.of.get(&key).cloned()
            && self.tell(links, id, key, Some(&partition))
        {
            self.notify.notify_one();
        }
    }
}
