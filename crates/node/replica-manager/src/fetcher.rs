//! Fetches records from the leaders of partitions, over a few connections to each of them.
//!
//! ```text
//!  assigned ── leader changes ──▶ Fetchers ──▶ Link ── Fetch ──▶ outbox ──▶ a leader
//!                                                │ ◀── records ──────────────┘
//!                                                └──▶ partition: append or truncate ──▶ sync queue ──▶ the next Fetch
//! ```
//!
//! A [`Link`] is one connection to a leader, with one fetch session and one request at a time. Partitions that should
//! not wait for each other are [routed](routing) to different links.
//!
//! Any worker may take any link that has something to do. The [schedule] limits how many workers a log directory or
//! large writes occupy, so that one is always left for the others. No worker waits for a link that another one has. If
//! one is stuck in a partition, the others are [rescued](rescue).
//!
//! A driver whose thread may wait for a disk can [deliver](ReplicaFetcherManager::deliver) a response and
//! [write](fetcher_step_once) it there. That saves two switches between threads for each fetch, and the records are
//! still in the CPU's cache.
//!
//! Source: Kafka `ReplicaFetcherManager`, `AbstractFetcherManager`.

use std::{
    sync::{Arc, Weak},
    task::{Wake, Waker},
};

use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Now, Offset, Uuid},
};
use server_common::{NAP, Notify, Outbox, Step, metrics::Counter};

use super::{ReplicaManager, partition::Partition};

mod config;
mod link;
mod messages;
mod pauses;
mod rescue;
mod routing;
mod schedule;
mod sizing;
mod traffic;

use link::{Link, PartitionChanges};
use rescue::{Progress, Watched};
use routing::{LinkId, Load};
use schedule::Schedule;

pub(crate) use config::FetcherConfig;
pub use routing::FetchFanout;

/// A partition by the id of its topic.
type Key = (Uuid, i32);

/// A link, and the partition changes for the worker that takes it next.
#[derive(Debug)]
struct Slot {
    /// `None` while a worker has it.
    link: Option<Box<Link>>,
    waker: Waker,
    changes: PartitionChanges,
    /// Whether there is something to do. If so, and no worker has the link, it is queued in the schedule.
    is_woken: bool,
    /// Its timer in the schedule.
    due: Option<Monotonic>,
    fetches: u64,
    watched: Watched,
}

#[derive(Debug, Default)]
struct Links {
    slots: SortedMap<LinkId, Slot>,
    /// The link of each partition that follows a leader.
    of: SortedMap<Key, (LinkId, Arc<Partition>)>,
    /// The partitions in which workers are stuck. Their links go on without them.
    stuck: Vec<(Key, Arc<Progress>)>,
    /// How many calls of [`ReplicaFetcherManager::deliver`] are running.
    deliveries: usize,
    schedule: Schedule,
    /// The settings, and the end of the metadata that they come from. Cached, because a lookup takes longer than
    /// reading a response.
    settings: Option<(Offset, FetcherConfig)>,
}

impl Links {
    /// Marks a link as having work. Returns whether it now needs a worker: one that has the link finds the mark itself.
    fn wake(&mut self, id: LinkId) -> bool {
        let Some(slot) = self.slots.get_mut(&id) else { return false };
        let needs_worker = !std::mem::replace(&mut slot.is_woken, true) && slot.link.is_some();
        if needs_worker {
            self.schedule.enqueue(id);
        }
        needs_worker
    }

    fn settings(&mut self, replicas: &ReplicaManager) -> FetcherConfig {
        // Read the offset before the image, which is then at least as new.
        let end = replicas.metadata_cache.offset();
        match self.settings {
            Some((from, settings)) if from == end => settings,
            _ => self.settings.insert((end, FetcherConfig::of(replicas))).1,
        }
    }
}

/// A link that a worker has taken, with what its step needs.
struct Taken {
    id: LinkId,
    link: Box<Link>,
    changes: PartitionChanges,
    waker: Waker,
    settings: FetcherConfig,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct ReplicaFetcherManager {
    links: Arc<Mutex<Links>>,
    /// Notified when a link has something to do.
    pub notify: Arc<Notify>,
    /// The bytes of record batches that came from leaders.
    pub bytes: Counter,
    /// Committed offsets that were deleted here, because a later leader does not have them.
    pub revoked: Counter,
    extra_bytes: sizing::ExtraBytes,
}

/// Wakes a link when its response has arrived.
struct LinkWaker {
    links: Weak<Mutex<Links>>,
    id: LinkId,
    notify: Arc<Notify>,
}

impl Wake for LinkWaker {
    fn wake(self: Arc<Self>) {
        let Some(links) = self.links.upgrade() else { return };
        let mut links = links.lock();
        let needs_worker = links.wake(self.id) && links.deliveries == 0;
        drop(links);
        if needs_worker {
            self.notify.notify_one();
        }
    }
}

impl ReplicaFetcherManager {
    /// Follows the current leader of a partition, or stops if this node leads it or cannot use its log. Call this
    /// whenever the partition's leader, epoch, state, directory or durability may have changed.
    pub fn follow(&self, partition: &Arc<Partition>, fanout: FetchFanout) {
        self.link(&mut self.links.lock(), partition, Some(fanout));
    }

    /// The same if it is being followed. Any thread may call this, also after the replica was deleted.
    pub fn refresh(&self, partition: &Arc<Partition>, fanout: FetchFanout) {
        let mut links = self.links.lock();
        if links.of.get(&partition.key()).is_some_and(|(_, known)| Arc::ptr_eq(known, partition)) {
            self.link(&mut links, partition, Some(fanout));
        }
    }

    /// Stops fetching for a partition that this node no longer holds.
    pub(crate) fn forget(&self, partition: &Arc<Partition>) {
        self.link(&mut self.links.lock(), partition, None);
    }

    /// Puts a partition on the right link; without `fanout`, on none.
    fn link(&self, links: &mut Links, partition: &Arc<Partition>, fanout: Option<FetchFanout>) {
        let key = partition.key();
        let wanted = fanout.and_then(|fanout| Some(LinkId::of(partition.fetch_source()?, partition.index(), fanout)));
        let known = match wanted {
            Some(id) => links.of.insert(key, (id, Arc::clone(partition))),
            None => links.of.remove(&key),
        };
        let known = known.map(|(id, _)| id);
        let old = known.filter(|known| Some(*known) != wanted);
        let old_needs_worker = old.is_some_and(|old| self.tell(links, old, key, None));
        if wanted.is_some_and(|id| self.tell(links, id, key, Some(partition))) || old_needs_worker {
            self.notify.notify_one();
        }
    }

    /// Notes that the log of a partition was synced. Its follower may have waited for that.
    pub fn synced(&self, partition: &Arc<Partition>) {
        self.look_again(partition, |id| id.syncs());
    }

    /// Notes that the start of a partition's log was saved, which its follower tells the leader.
    pub(crate) fn saved(&self, partition: &Arc<Partition>) {
        self.look_again(partition, |_| true);
    }

    fn look_again(&self, partition: &Arc<Partition>, is_concerned: fn(&LinkId) -> bool) {
        let key = (partition.topic_id(), partition.index());
        let mut links = self.links.lock();
        let Some(id) = links.of.get(&key).map(|(id, _)| *id).filter(is_concerned) else { return };
        if self.tell(&mut links, id, key, Some(partition)) {
            drop(links);
            self.notify.notify_one();
        }
    }

    /// Lets `complete` pass a response to the outbox without waking a worker. The caller has to call
    /// [`fetcher_step_once`] next, or wake one.
    pub fn deliver(&self, complete: impl FnOnce()) {
        self.links.lock().deliveries += 1;
        complete();
        self.links.lock().deliveries -= 1;
    }

    /// How many requests for records each link has sent, by its leader and number.
    #[must_use]
    pub fn fetches(&self) -> Vec<((BrokerId, usize), u64)> {
        self.links.lock().slots.iter().map(|(id, slot)| ((id.leader, id.index), slot.fetches)).collect()
    }

    /// Tells a link that a partition has changed. Returns whether the caller has to wake a worker.
    #[must_use]
    fn tell(&self, links: &mut Links, id: LinkId, key: Key, partition: Option<&Arc<Partition>>) -> bool {
        let partition = partition.filter(|_| !links.is_stuck(key));
        let slot = links.slots.entry(id).or_insert_with(|| Slot {
            link: Some(Box::new(Link::new(id.leader, id.index))),
            watched: Watched::default(),
            waker: Waker::from(Arc::new(LinkWaker {
                links: Arc::downgrade(&self.links),
                id,
                notify: Arc::clone(&self.notify),
            })),
            changes: PartitionChanges::default(),
            is_woken: false,
            due: None,
            fetches: 0,
        });
        slot.changes.insert(key, partition.cloned());
        links.wake(id)
    }

    /// Takes a link that has something to do. If there is none, returns when to look again.
    fn take(&self, replicas: &ReplicaManager, now: Monotonic) -> Result<Taken, Step> {
        let links = &mut *self.links.lock();
        let settings = links.settings(replicas);
        while let Some(id) = links.schedule.pop_expired(now) {
            links.slots.get_mut(&id).expect("only links have timers").due = None;
            links.wake(id);
        }
        let Some(id) = links.schedule.start_next(settings.writers) else {
            // A worker that has a link looks again afterwards.
            return Err(links.schedule.next_timer().map_or(Step::Idle, Step::SleepUntil));
        };
        if links.schedule.can_start(settings.writers) {
            self.notify.notify_one();
        }
        let slot = links.slots.get_mut(&id).expect("only links are queued");
        slot.is_woken = false;
        let link = slot.link.take().expect("a queued link has no worker");
        slot.watched = Watched::of(&link.progress);
        Ok(Taken { id, link, changes: std::mem::take(&mut slot.changes), waker: slot.waker.clone(), settings })
    }

    fn put_back(&self, links: &mut Links, id: LinkId, link: Box<Link>, due: Option<Monotonic>) {
        if link.progress.is_replaced() {
            return self.take_back(links, &link.progress);
        }
        links.schedule.finish(id);
        let Some(slot) = links.slots.get_mut(&id) else { return };
        if link.is_idle() && slot.changes.is_empty() {
            links.schedule.move_timer(id, slot.due, None);
            links.slots.remove(&id);
            return;
        }
        links.schedule.move_timer(id, slot.due, due);
        (slot.fetches, slot.link, slot.due) = (link.fetches, Some(link), due);
        if slot.is_woken {
            links.schedule.enqueue(id);
        }
    }
}

/// How many workers to run. A node without other brokers has no leader to follow.
#[must_use]
pub fn fetcher_workers(replicas: &ReplicaManager) -> usize {
    if replicas.metadata_cache.image().cluster.brokers.len() < 2 {
        return 0;
    }
    let mut links = replicas.fetchers.links.lock();
    let settings = links.settings(replicas);
    settings.fanout.lanes * schedule::workers_per_lane(settings.writers) + links.stuck.len()
}

/// Does the next step for one of the links.
///
/// # Arguments
/// - `broker_epoch`: the epoch of this node's registration, by which leaders tell it from its earlier incarnations.
pub fn fetcher_step(replicas: &ReplicaManager, outbox: &Outbox, broker_epoch: i64, now: Now) -> Step {
    run_link(replicas, outbox, broker_epoch, now).map_or_else(|step| step, |_| Step::Again)
}

/// Does one [`fetcher_step`] on a thread that is no worker, and leaves the rest to the workers.
pub fn fetcher_step_once(replicas: &ReplicaManager, outbox: &Outbox, broker_epoch: i64, now: Now) {
    if run_link(replicas, outbox, broker_epoch, now) == Ok(true) {
        replicas.fetchers.notify.notify_one();
    }
}

/// Steps one link, and returns whether that leaves work that sleeping workers would find too late.
fn run_link(replicas: &ReplicaManager, outbox: &Outbox, broker_epoch: i64, now: Now) -> Result<bool, Step> {
    let fetchers = &replicas.fetchers;
    let Taken { id, mut link, changes, waker, settings } = fetchers.take(replicas, now.mono)?;
    let due = link.step(changes, &link::LinkContext { replicas, outbox, broker_epoch, settings, waker: &waker, now });
    let links = &mut *fetchers.links.lock();
    fetchers.put_back(links, id, link, due);
    Ok(links.schedule.can_start(settings.writers) || due.is_some_and(|due| due <= now.mono + NAP))
}
