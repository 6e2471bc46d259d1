//! The copies that readers use: their indexes are in memory, and their files are open.
//!
//! A consumer that reads a topic again reads all its partitions in turn. If their copies do not fit, each fetch opens
//! its copy again, so the limits allow for some hundreds. Copies that nobody reads are closed after a while, because an
//! open file keeps a disk from being unmounted.
//!
//! Source: Kafka `RemoteIndexCache`.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Uuid},
};
use replication::remote_log::PartitionKey;
use storage::{RemoteSegment, txn_index::AbortedTxn};

use super::{
    scheduler::{Scheduler, half},
    store::{SegmentName, StoreError},
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::index_cache";

/// The memory for their indexes. Those of a segment of 1 GiB take 1.5 MiB with batches of 16 KiB, and at most 6 MiB.
const INDEXES_MAX: usize = 512 << 20;

/// The memory for the lists of aborted transactions.
const ABORTED_MAX: usize = 64 << 20;

/// A copy is closed once nobody has read it for this long, or at most twice as long.
const IDLE_MS: u64 = 60_000;

/// The pause between two tries to open a copy.
const RETRY_MS: u64 = 250;

/// A download that takes longer has stalled.
const STALLED_MS: u64 = 1_000;

/// A partition whose download takes longer is slow, and shares its workers with others that are.
const SLOW_MS: u64 = 3_000;

/// What a reader needs from the store.
#[derive(Clone, Debug)]
pub(crate) struct SegmentRequest {
    pub(crate) copy: SegmentName,
    pub(crate) need: Need,
}

/// What a worker has to do for a reader.
#[derive(Clone, Debug)]
pub(crate) enum Need {
    Open,
    /// Open the copy again, and [survey](RemoteSegment::survey) it.
    Survey,
    /// Fetch these bytes.
    Bytes(Arc<RemoteSegment>, Range<u64>),
}

impl SegmentRequest {
    fn is_same(&self, other: &Self) -> bool {
        self.copy.id == other.copy.id
            && match (&self.need, &other.need) {
                (Need::Open, Need::Open) | (Need::Survey, Need::Survey) => true,
                (Need::Bytes(_, bytes), Need::Bytes(_, others)) => bytes == others,
                _ => false,
            }
    }
}

/// What is kept of copies, within a limit on its bytes.
struct Lru<T> {
    /// Each with the number of its last use, and its bytes.
    entries: SortedMap<Uuid, (T, u64, usize)>,
    by_use: SortedMap<u64, Uuid>,
    bytes: usize,
    uses: u64,
    /// The number of uses at the last [`drop_idle`](Self::drop_idle).
    swept: u64,
}

impl<T> Default for Lru<T> {
    fn default() -> Self {
        Self { entries: SortedMap::new(), by_use: SortedMap::new(), bytes: 0, uses: 0, swept: 0 }
    }
}

impl<T: Clone> Lru<T> {
    fn get(&mut self, id: Uuid) -> Option<T> {
        let (value, used, _) = self.entries.get_mut(&id)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(used, self.uses));
        self.by_use.insert(self.uses, id);
        Some(value.clone())
    }

    /// Adds an entry, which stays whatever its size.
    fn insert(&mut self, id: Uuid, value: T, bytes: usize, (count_max, bytes_max): (usize, usize)) {
        self.remove(id);
        self.drop_while(|lru, _| lru.entries.len() >= count_max || lru.bytes + bytes > bytes_max);
        self.uses += 1;
        self.bytes += bytes;
        self.by_use.insert(self.uses, id);
        self.entries.insert(id, (value, self.uses, bytes));
    }

    fn remove(&mut self, id: Uuid) {
        if let Some((_, used, bytes)) = self.entries.remove(&id) {
            self.by_use.remove(&used);
            self.bytes -= bytes;
        }
    }

    /// Drops what was not used since the last call.
    fn drop_idle(&mut self) {
        self.drop_while(|lru, used| used <= lru.swept);
        self.swept = self.uses;
    }

    fn drop_while(&mut self, is_dropped: impl Fn(&Self, u64) -> bool) {
        while let Some((&used, &id)) = self.by_use.iter().next()
            && is_dropped(self, used)
        {
            self.remove(id);
        }
    }
}

/// A copy could not be read, and when to try it again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failed {
    /// A worker sets the time.
    JustNow,
    Until(Monotonic),
    MayRetry,
}

/// See the [module](self).
#[derive(Default)]
pub(crate) struct RemoteIndexCache {
    /// How many copies stay open.
    open_max: usize,
    segments: Lru<Arc<RemoteSegment>>,
    /// These outlive their segments: one read may need the lists of all copies that a long transaction spans.
    aborted: Lru<Arc<[AbortedTxn]>>,
    sweeps_at: Monotonic,
    wanted: SortedMap<PartitionKey, VecDeque<SegmentRequest>>,
    /// The partitions of which something is wanted.
    turns: Scheduler<SLOW_MS>,
    /// What workers are getting now, and since when.
    under_way: Vec<(SegmentRequest, Monotonic)>,
    /// How many workers let a replica begin behind its copies now.
    beginning: usize,
    /// Readers of these get an error, until another try succeeds.
    failed: SortedMap<Uuid, Failed>,
    /// Those of them whose records the store certainly lacks.
    lost: SortedSet<Uuid>,
    /// Why the last one failed. The log says so once a minute, however often clients try again.
    failure: Option<String>,
}

impl RemoteIndexCache {
    pub(crate) fn new(open_max: usize) -> Self {
        Self { open_max, ..Self::default() }
    }

    /// A copy, if it is open.
    pub(crate) fn segment(&mut self, id: Uuid) -> Result<Option<Arc<RemoteSegment>>, Failed> {
        self.failed.get(&id).copied().map_or_else(|| Ok(self.segments.get(id)), Err)
    }

    /// The aborted transactions of a copy, if it is open or was so lately.
    pub(crate) fn aborted(&mut self, id: Uuid) -> Option<Arc<[AbortedTxn]>> {
        self.aborted.get(id)
    }

    pub(crate) fn set_aborted(&mut self, id: Uuid, aborted: Arc<[AbortedTxn]>) {
        let bytes = size_of_val(&*aborted);
        self.aborted.insert(id, aborted, bytes, (usize::MAX, ABORTED_MAX));
    }

    /// Whether the last attempt to open a copy showed that its records are gone.
    pub(crate) fn is_lost(&self, id: Uuid) -> bool {
        self.lost.contains(&id)
    }

    /// Closes a copy. The next reader opens it again.
    pub(crate) fn close(&mut self, id: Uuid) {
        self.segments.remove(id);
    }

    /// Notes that a copy cannot be read, and closes it: after a restart of the store, it has to be opened again.
    pub(crate) fn fail(&mut self, copy: &SegmentName, error: &StoreError, is_lost: bool) {
        self.close(copy.id);
        _ = if is_lost { self.lost.insert(copy.id) } else { self.lost.remove(&copy.id) };
        let reason = error.to_string();
        if self.failure.as_ref() != Some(&reason) {
            tracing::error!(target: LOG_TARGET, %copy, "cannot read a remote segment: {reason}");
            self.failure = Some(reason);
        }
        self.failed.insert(copy.id, Failed::JustNow);
    }

    /// Ends the pauses after failures, and closes the copies that nobody reads any more. Returns when to call again.
    pub(crate) fn tidy(&mut self, now: Monotonic) -> Option<Monotonic> {
        if self.sweeps_at <= now {
            self.sweeps_at = now.plus_ms(IDLE_MS);
            self.segments.drop_idle();
            self.aborted.drop_idle();
            self.failed.retain(|_, failed| *failed != Failed::MayRetry);
            self.lost.retain(|id| self.failed.contains_key(id));
            self.failure = None;
            self.turns.failing.retain(|key| self.wanted.contains_key(key));
        }
        let is_idle = self.segments.entries.is_empty() && self.aborted.entries.is_empty() && self.failed.is_empty();
        let mut due = self.sweeps_at;
        for failed in self.failed.values_mut() {
            *failed = match *failed {
                Failed::JustNow => Failed::Until(now.plus_ms(RETRY_MS)),
                Failed::Until(until) if until <= now => Failed::MayRetry,
                other => other,
            };
            if let Failed::Until(until) = *failed {
                due = due.min(until);
            }
        }
        (!is_idle).then_some(due)
    }

    /// Asks for something. Returns whether a worker has to be woken for it.
    pub(crate) fn want(&mut self, wanted: SegmentRequest) -> bool {
        let key = wanted.copy.key;
        let under_way = self.under_way.iter().map(|(other, _)| other);
        let is_new = !self.wanted.get(&key).into_iter().flatten().chain(under_way).any(|other| other.is_same(&wanted));
        if is_new {
            self.wanted.entry(key).or_default().push_back(wanted);
            self.turns.enqueue(key);
        }
        is_new
    }

    /// Whether the store fails for a partition, or takes long.
    pub(crate) fn is_stalled(&self, key: PartitionKey, now: Monotonic) -> bool {
        let is_late =
            |(wanted, since): &(SegmentRequest, Monotonic)| wanted.copy.key == key && since.plus_ms(STALLED_MS) <= now;
        self.turns.failing.contains(&key) || self.under_way.iter().any(is_late)
    }

    /// Takes one of the workers that may let replicas begin. A replica asks again and again while the store is slow.
    pub(crate) fn take_tier_state_worker(&mut self, workers: usize) -> bool {
        let is_free = self.beginning < half(workers);
        self.beginning += usize::from(is_free);
        is_free
    }

    pub(crate) fn return_tier_state_worker(&mut self) {
        self.beginning -= 1;
    }

    /// What a worker should get next, and whether there is more.
    pub(crate) fn begin(&mut self, workers: usize, now: Monotonic) -> Option<(SegmentRequest, bool)> {
        self.turns.tick(now);
        let key = self.turns.begin(workers, |_, _| true)?;
        let mut queue = self.wanted.remove(&key).expect("a partition waits only while something is wanted of it");
        let wanted = queue.pop_front().expect("an empty queue is removed");
        if !queue.is_empty() {
            self.wanted.insert(key, queue);
            self.turns.enqueue(key);
        }
        self.under_way.push((wanted.clone(), now));
        Some((wanted, self.turns.is_awaited()))
    }

    /// Takes what a worker has got, or why it has not. `None` means that readers should look for another copy.
    pub(crate) fn end(&mut self, wanted: &SegmentRequest, opened: Result<Option<Arc<RemoteSegment>>, StoreError>) {
        let copy = &wanted.copy;
        self.under_way.retain(|(other, _)| !other.is_same(wanted));
        self.turns.end(copy.key, opened.is_err());
        match opened {
            Ok(None) => {}
            Ok(Some(segment)) => {
                self.failed.remove(&copy.id);
                self.lost.remove(&copy.id);
                if let Some(aborted) = segment.aborted().filter(|list| copy.has_aborted.unwrap_or(!list.is_empty())) {
                    self.set_aborted(copy.id, Arc::clone(aborted));
                }
                // A download that began before the survey must not undo it.
                if segment.is_surveyed() || !self.segments.get(copy.id).is_some_and(|open| open.is_surveyed()) {
                    let bytes = segment.memory();
                    self.segments.insert(copy.id, segment, bytes, (self.open_max, INDEXES_MAX));
                }
            }
            Err(error) => self.fail(copy, &error, matches!(error, StoreError::Lost { .. })),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(lru: &Lru<()>) -> Vec<u8> {
        lru.entries.keys().map(|id| id.0[0]).collect()
    }

    #[test]
    fn what_was_used_last_stays_within_the_limits() {
        let (mut lru, limits) = (Lru::default(), (3, 100));
        (1..=3).for_each(|id| lru.insert(Uuid([id; 16]), (), 10, limits));
        lru.get(Uuid([1; 16]));
        lru.insert(Uuid([4; 16]), (), 10, limits);
        assert_eq!(kept(&lru), [1, 3, 4]);
        lru.insert(Uuid([5; 16]), (), 85, limits);
        assert_eq!(kept(&lru), [4, 5]);
        lru.insert(Uuid([6; 16]), (), 500, limits);
        assert_eq!(kept(&lru), [6], "a reader needs it, however large it is");
    }

    #[test]
    fn what_nobody_uses_goes() {
        let mut lru = Lru::default();
        (1..=2).for_each(|id| lru.insert(Uuid([id; 16]), (), 10, (9, 100)));
        lru.drop_idle();
        lru.get(Uuid([1; 16]));
        lru.drop_idle();
        assert_eq!((kept(&lru), lru.bytes), (vec![1], 10));
    }
}
