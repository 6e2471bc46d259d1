//! Fetches records from the leaders of partitions, over a few connections to each of them.
//!
//! ```text
//!  assigned ── leader changes ──▶ Fetchers ──▶ Link ── Fetch ──▶ outbox ──▶ a leader
//!                                                │ ◀── records ──────────────┘
//!                                                └──▶ partition: append or truncate ──▶ sync queue ──▶ the next Fetch
//! ```
//!
//! A [`Link`] is one connection to a leader, with one fetch session and one request at a time. Some partitions have
//! links of their own, because other partitions should not wait for them:
//! - those whose records have to survive a power cut: their followers sync before they fetch more;
//! - those that a reassignment copies to this node: producers do not wait for them, and they take large responses and
//!   many new files;
//! - those that get [megabytes in a second](traffic): their writes are large, and wait when the disk is behind.
//!
//! Any worker may take any link that has something to do, but one worker is kept for links of neither of the last two
//! kinds. No worker waits for a link that another one has. If one is stuck in a partition, the others are
//! [rescued](rescue).
//!
//! A driver whose thread may wait for a disk can [deliver](Fetchers::deliver) a response and [write](step_once) it
//! there. That saves two switches between threads for each fetch, and the records are still in the CPU's cache.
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

use super::{
    Replicas,
    partition::{Partition, following::Source},
};
use crate::{
    metrics::Counter,
    notify::{NAP, Notify},
    outbox::Outbox,
    pace::Step,
    published::Published,
};

mod link;
mod messages;
mod rescue;
mod settings;
mod traffic;

use link::{Link, News};
use rescue::{Progress, Watched};
pub use settings::Settings;

/// A partition by the id of its topic.
type Key = (Uuid, i32);

/// A connection to a leader: which broker, and which of the connections to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LinkId {
    leader: BrokerId,
    index: usize,
}

impl LinkId {
    /// How many kinds of links there are: with and without syncs, for each [`Load`].
    const KINDS: usize = 6;

    /// The link for a partition with this number. Partitions of one kind share up to `per_leader` links.
    fn of(source: Source, partition: i32, per_leader: usize) -> Self {
        let share = partition as usize % per_leader.max(1);
        let load = match source {
            Source { is_copied: true, .. } => Load::Copies,
            Source { is_busy: true, .. } => Load::Heavy,
            _ => Load::Light,
        };
        let kind = usize::from(source.syncs) + 2 * load as usize;
        Self { leader: source.leader, index: share * Self::KINDS + kind }
    }

    /// Whether its partitions sync records before they fetch more.
    fn syncs(self) -> bool {
        self.index & 1 > 0
    }

    fn load(self) -> Load {
        [Load::Light, Load::Copies, Load::Heavy][self.index % Self::KINDS / 2]
    }
}

/// What the partitions of a link take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    Light,
    /// A reassignment copies them.
    Copies,
    Heavy,
}

impl Load {
    /// How many workers may have such links at a time.
    fn workers_max(self, per_leader: usize) -> usize {
        match self {
            Self::Light => usize::MAX,
            Self::Copies => per_leader,
            Self::Heavy => per_leader + 1,
        }
    }
}

/// A link, and the news for the worker that takes it next.
#[derive(Debug)]
struct Slot {
    /// `None` while a worker has it.
    link: Option<Box<Link>>,
    waker: Waker,
    news: News,
    /// Whether there is something to do before `due`.
    is_woken: bool,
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
    /// How many calls of [`Fetchers::deliver`] are running.
    deliveries: usize,
}

impl Links {
    /// The links that a worker may take, once they have something to do.
    fn free(&self, per_leader: usize) -> impl Iterator<Item = (&LinkId, &Slot)> {
        let mut taken = [0; 3];
        self.slots.iter().filter(|(_, slot)| slot.link.is_none()).for_each(|(id, _)| taken[id.load() as usize] += 1);
        let has_worker = move |load: Load| taken[load as usize] < load.workers_max(per_leader);
        self.slots.iter().filter(move |(id, slot)| slot.link.is_some() && has_worker(id.load()))
    }
}

impl Slot {
    fn is_ready(&self, now: Monotonic) -> bool {
        self.is_woken || self.due.is_some_and(|due| due <= now)
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Fetchers {
    links: Arc<Mutex<Links>>,
    /// The settings, and the end of the metadata that they come from. Cached, because a lookup takes longer than
    /// reading a response.
    settings: Mutex<Option<(Offset, Settings)>>,
    /// Notified when a link has something to do.
    pub notify: Arc<Notify>,
    /// The bytes of record batches that came from leaders.
    pub bytes: Counter,
    /// Committed offsets that were deleted here, because a later leader does not have them.
    pub revoked: Counter,
}

/// Wakes a link when its response has arrived.
struct Knock {
    links: Weak<Mutex<Links>>,
    id: LinkId,
    notify: Arc<Notify>,
}

impl Wake for Knock {
    fn wake(self: Arc<Self>) {
        let Some(links) = self.links.upgrade() else { return };
        let mut links = links.lock();
        if let Some(slot) = links.slots.get_mut(&self.id) {
            slot.is_woken = true;
        }
        let needs_worker = links.deliveries == 0;
        drop(links);
        if needs_worker {
            self.notify.notify_one();
        }
    }
}

impl Fetchers {
    /// Follows the current leader of a partition, or stops if this node leads it or cannot use its log. Call this
    /// whenever the partition's leader, epoch, state or durability may have changed.
    ///
    /// # Arguments
    /// - `per_leader`: how many connections there may be to each leader, for either kind of partition:
    ///   `num.replica.fetchers`.
    pub(super) fn follow(&self, partition: &Arc<Partition>, per_leader: usize) {
        self.link(&mut self.links.lock(), partition, Some(per_leader));
    }

    /// The same if it is being followed. Any thread may call this, also after the replica was deleted.
    pub(crate) fn look_anew(&self, partition: &Arc<Partition>, per_leader: usize) {
        let mut links = self.links.lock();
        if links.of.get(&partition.key()).is_some_and(|(_, known)| Arc::ptr_eq(known, partition)) {
            self.link(&mut links, partition, Some(per_leader));
        }
    }

    /// Stops fetching for a partition that this node no longer holds.
    pub(super) fn forget(&self, partition: &Arc<Partition>) {
        self.link(&mut self.links.lock(), partition, None);
    }

    /// Puts a partition on the right link; without `per_leader`, on none.
    fn link(&self, links: &mut Links, partition: &Arc<Partition>, per_leader: Option<usize>) {
        let key = partition.key();
        let wanted = per_leader.and_then(|count| Some(LinkId::of(partition.follows()?, partition.index(), count)));
        let known = match wanted {
            Some(id) => links.of.insert(key, (id, Arc::clone(partition))),
            None => links.of.remove(&key),
        };
        let known = known.map(|(id, _)| id);
        if let Some(old) = known.filter(|known| Some(*known) != wanted) {
            self.tell(links, old, key, None);
        }
        if let Some(id) = wanted {
            self.tell(links, id, key, Some(partition));
        }
        if known.is_some() || wanted.is_some() {
            self.notify.notify_one();
        }
    }

    /// Notes that the log of a partition was synced. Its follower may have waited for that.
    pub fn synced(&self, partition: &Arc<Partition>) {
        self.look_again(partition, |id| id.syncs());
    }

    /// Notes that the start of a partition's log was saved, which its follower tells the leader.
    pub(super) fn saved(&self, partition: &Arc<Partition>) {
        self.look_again(partition, |_| true);
    }

    fn look_again(&self, partition: &Arc<Partition>, is_concerned: fn(&LinkId) -> bool) {
        let key = (partition.topic_id(), partition.index());
        let mut links = self.links.lock();
        let Some(id) = links.of.get(&key).map(|(id, _)| *id).filter(is_concerned) else { return };
        self.tell(&mut links, id, key, Some(partition));
        drop(links);
        self.notify.notify_one();
    }

    /// Lets `answer` pass a response to the outbox without waking a worker. The caller has to call [`step_once`] next,
    /// or wake one.
    pub fn deliver(&self, answer: impl FnOnce()) {
        self.links.lock().deliveries += 1;
        answer();
        self.links.lock().deliveries -= 1;
    }

    /// How many requests for records each link has sent, by its leader and number.
    #[must_use]
    pub fn fetches(&self) -> Vec<((BrokerId, usize), u64)> {
        self.links.lock().slots.iter().map(|(id, slot)| ((id.leader, id.index), slot.fetches)).collect()
    }

    fn settings(&self, published: &Published) -> Settings {
        // Read the offset before the image, which is then at least as new.
        let end = published.offset();
        let mut known = self.settings.lock();
        match *known {
            Some((from, settings)) if from == end => settings,
            _ => known.insert((end, Settings::of(published))).1,
        }
    }

    fn tell(&self, links: &mut Links, id: LinkId, key: Key, partition: Option<&Arc<Partition>>) {
        let partition = partition.filter(|_| !links.is_stuck(key));
        let slot = links.slots.entry(id).or_insert_with(|| Slot {
            link: Some(Box::new(Link::new(id.leader, id.index))),
            watched: Watched::default(),
            waker: Waker::from(Arc::new(Knock {
                links: Arc::downgrade(&self.links),
                id,
                notify: Arc::clone(&self.notify),
            })),
            news: News::default(),
            is_woken: false,
            due: None,
            fetches: 0,
        });
        slot.news.insert(key, partition.cloned());
        slot.is_woken = true;
    }

    /// Takes a link that has something to do. If there is none, returns when to look again.
    fn take(&self, per_leader: usize, now: Monotonic) -> Result<(LinkId, Box<Link>, News, Waker), Step> {
        let mut links = self.links.lock();
        let ready = || links.free(per_leader).filter(|(_, slot)| slot.is_ready(now)).map(|(id, _)| *id);
        let Some(id) = ready().min_by_key(|id| id.load() != Load::Light) else {
            // A worker that has a link looks again afterwards.
            let due = links.free(per_leader).filter_map(|(_, slot)| slot.due).min();
            return Err(due.map_or(Step::Wait, Step::Rest));
        };
        if ready().count() > 1 {
            // Wake another worker for it.
            self.notify.notify_one();
        }
        let slot = links.slots.get_mut(&id).expect("it was found there");
        slot.is_woken = false;
        let link = slot.link.take().expect("it is ready");
        slot.watched = Watched::of(&link.progress);
        Ok((id, link, std::mem::take(&mut slot.news), slot.waker.clone()))
    }

    fn put_back(&self, id: LinkId, link: Box<Link>, due: Option<Monotonic>) {
        let mut links = self.links.lock();
        if link.progress.is_replaced() {
            return self.take_back(&mut links, &link.progress);
        }
        let Some(slot) = links.slots.get_mut(&id) else { return };
        if link.is_idle() && slot.news.is_empty() {
            links.slots.remove(&id);
        } else {
            (slot.fetches, slot.link, slot.due) = (link.fetches, Some(link), due);
        }
    }
}

/// How many workers to run. A node without other brokers has no leader to follow.
#[must_use]
pub fn workers(replicas: &Replicas) -> usize {
    let image = replicas.published.image();
    if image.cluster.brokers.len() < 2 {
        return 0;
    }
    let per_leader = replicas.published.layers(&image).int("num.replica.fetchers");
    let others = [Load::Copies, Load::Heavy].map(|load| load.workers_max(usize::try_from(per_leader).unwrap_or(1)));
    1 + others.iter().sum::<usize>() + replicas.fetchers.links.lock().stuck.len()
}

/// Does the next step for one of the links.
///
/// # Arguments
/// - `broker_epoch`: the epoch of this node's registration, by which leaders tell it from its earlier incarnations.
pub fn step(replicas: &Replicas, outbox: &Outbox, broker_epoch: i64, now: Now) -> Step {
    let fetchers = &replicas.fetchers;
    let settings = fetchers.settings(&replicas.published);
    let (id, mut link, news, waker) = match fetchers.take(settings.per_leader, now.mono) {
        Ok(taken) => taken,
        Err(step) => return step,
    };
    let due = link.step(news, &link::Around { replicas, outbox, broker_epoch, settings, waker: &waker, now });
    fetchers.put_back(id, link, due);
    Step::Again
}

/// Does one [`step`] on a thread that is no worker, and leaves the rest to the workers.
pub fn step_once(replicas: &Replicas, outbox: &Outbox, broker_epoch: i64, now: Now) {
    step(replicas, outbox, broker_epoch, now);
    let fetchers = &replicas.fetchers;
    let per_leader = fetchers.settings(&replicas.published).per_leader;
    // Workers that sleep know nothing of this step, but they look by themselves after a nap.
    if fetchers.links.lock().free(per_leader).any(|(_, slot)| slot.is_ready(now.mono + NAP)) {
        fetchers.notify.notify_one();
    }
}
