//! Fetch sessions: the broker remembers what a consumer asked for, so that the next request contains only changes
//! (KIP-227).
//!
//! A request contains the id and the epoch of a session. `(0, 0)` opens a session with a full request, and the response
//! contains its id. The next requests have that id and the epochs 1, 2, 3 and so on. Each lists only partitions that
//! are new or have changed, and those to remove. The response then omits partitions without news: no records, no error,
//! and the same offsets as last time. Epoch `-1` closes a session, and is a full request without one.
//!
//! The cost of an answer depends on the number of changes, not on the number of partitions: a session remembers which
//! partitions to look at, and the driver adds those with changes ([`FetchSessions::mark_due_and_get`]).
//!
//! Two rules matter to clients. After a wrong epoch, the session continues with its own epoch. And a partition with an
//! error is in every response, so that a client that lost a response does not wait forever.
//!
//! A session identifies topics either by id (from Fetch 13 on) or by name, never both.
//!
//! A broker splits its sessions into shards. [`FetchSessions`] is one shard, and the driver enforces the total limit.
//!
//! Source: Kafka `FetchSession`, `FetchSessionCacheShard`.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use indexmap::IndexMap;
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Monotonic, Offset, Uuid},
};

/// A session that was not used for this long can be replaced by a new one (Kafka's
/// `MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`).
const EVICTION_AGE: Duration = Duration::from_secs(120);

/// How a request names a topic: by id from Fetch 13 on, by name before. The partitions of a topic share its name.
#[derive(Clone, Debug, Eq)]
pub enum TopicKey {
    /// The topic's id.
    Id(Uuid),
    /// The topic's name.
    Name(Arc<str>),
}

impl PartialEq for TopicKey {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Id(one), Self::Id(other)) => one == other,
            (Self::Name(one), Self::Name(other)) => Arc::ptr_eq(one, other) || one == other,
            _ => false,
        }
    }
}

/// The longest name of a topic. A request may contain a longer one; hashing all of it for each partition would be slow.
const HASHED_MAX: usize = 249;

impl Hash for TopicKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Id(id) => id.hash(state),
            Self::Name(name) => name.as_bytes()[..name.len().min(HASHED_MAX)].hash(state),
        }
    }
}

/// A partition in a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchPartition {
    /// The topic, as in the request.
    pub topic: TopicKey,
    /// The partition.
    pub partition: i32,
    /// The offset to start at.
    pub offset: Offset,
    /// The approximate maximum number of bytes.
    pub max_bytes: i32,
    /// The leader epoch that the client knows; -1 if it knows none.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the last record that the client has; -1 if it is not given.
    pub last_fetched_epoch: LeaderEpoch,
    /// Where the log of a follower begins; -1 for consumers.
    pub log_start: Offset,
    /// How far a follower has compacted its log; -1 if it does not say.
    pub cleaned_offset: Offset,
    /// A follower's [compaction basis](crate::follower::compacted), until its log has reached that.
    pub compaction_basis: Option<crate::follower::EpochEnd>,
}

/// The part of a partition's response on which the next response depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentPartitionState {
    /// The error.
    pub error: ErrorCode,
    /// The high watermark, -1 in an error.
    pub high_watermark: Offset,
    /// The start of the log, -1 in an error.
    pub log_start: Offset,
    /// Whether there are records.
    pub has_records: bool,
    /// Whether to look at the partition again for the next request, even if nothing changes until then.
    pub recheck: bool,
}

/// The session in the header of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionRequest {
    /// The id; 0 for none.
    pub id: i32,
    /// 0 to open a session, -1 to go without one, otherwise the next epoch.
    pub epoch: i32,
    /// Whether topics are identified by id.
    pub by_id: bool,
}

/// The number of a partition in its session.
pub type Slot = u32;

/// How to answer a fetch.
#[derive(Debug, PartialEq, Eq)]
pub enum FetchContext {
    /// With all partitions, without a session.
    Sessionless(Vec<FetchPartition>),
    /// With all partitions. [`Session::new`] creates the session once the response is known.
    Full(Vec<FetchPartition>),
    /// Only with changes, which [`FetchSessions::update`] selects.
    Incremental {
        /// The partitions that may have changed, starting after the ones that last returned records.
        due: Vec<(Slot, FetchPartition)>,
        /// Whether the session has others.
        has_others: bool,
    },
}

/// Why a fetch is refused as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionError {
    /// The session does not exist.
    NotFound,
    /// The epoch is not the next one. The session does not change.
    WrongEpoch,
    /// The session identifies topics by name and the request by id, or the other way round.
    TopicId {
        /// The session, which does not change.
        id: i32,
    },
}

impl SessionError {
    /// Kafka's code.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            Self::NotFound => ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
            Self::WrongEpoch => ErrorCode::INVALID_FETCH_SESSION_EPOCH,
            Self::TopicId { .. } => ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR,
        }
    }

    /// The session id for the response.
    #[must_use]
    pub fn session_id(self) -> i32 {
        if let Self::TopicId { id } = self { id } else { 0 }
    }
}

type Key = (TopicKey, i32);

#[derive(Debug)]
struct Cached {
    wanted: FetchPartition,
    /// What the last response said; `None` if there was none yet.
    told: Option<SentPartitionState>,
}

/// One session. Its watcher belongs to the driver, and learns about changes to its partitions.
#[derive(Debug)]
pub struct Session<W> {
    watcher: W,
    by_id: bool,
    is_follower: bool,
    /// The epoch that the next request must have.
    epoch: i32,
    slots: IndexMap<Key, Slot, foldhash::fast::FixedState>,
    /// By slot.
    partitions: Vec<Option<Cached>>,
    /// Slots without a partition.
    free: Vec<Slot>,
    /// The partitions that may have news.
    due: SortedSet<Slot>,
    /// Where the next response starts, so that a full response does not always omit the same partitions.
    first: Slot,
    last_used: Monotonic,
}

impl<W> Session<W> {
    /// The session for a full fetch whose response contained `answered`.
    ///
    /// The watcher does not watch these partitions yet, so the next request reads all of them.
    pub fn new(
        watcher: W,
        by_id: bool,
        is_follower: bool,
        answered: impl IntoIterator<Item = (FetchPartition, SentPartitionState)>,
        now: Monotonic,
    ) -> Self {
        let mut session = Self {
            watcher,
            by_id,
            is_follower,
            epoch: 1,
            slots: IndexMap::default(),
            partitions: Vec::new(),
            free: Vec::new(),
            due: SortedSet::new(),
            first: 0,
            last_used: now,
        };
        for (wanted, told) in answered {
            session.want(wanted);
            if let Some(Some(cached)) = session.partitions.last_mut() {
                cached.told = Some(told);
            }
        }
        session
    }

    fn want(&mut self, wanted: FetchPartition) {
        let key = (wanted.topic.clone(), wanted.partition);
        let slot = match self.slots.get(&key) {
            Some(&slot) => slot,
            None => {
                let slot = self.free.pop().unwrap_or_else(|| {
                    self.partitions.push(None);
                    Slot::try_from(self.partitions.len() - 1).expect("a request with so many partitions is too large")
                });
                self.slots.insert(key, slot);
                slot
            }
        };
        let place = &mut self.partitions[slot as usize];
        // A follower drops a response that arrives after the leader epoch has changed.
        let kept = place.take().filter(|cached| cached.wanted.current_leader_epoch == wanted.current_leader_epoch);
        let told = kept.and_then(|cached| cached.told);
        *place = Some(Cached { wanted, told });
        self.due.insert(slot);
    }

    fn forget(&mut self, key: &Key) {
        if let Some(slot) = self.slots.swap_remove(key) {
            self.partitions[slot as usize] = None;
            self.free.push(slot);
            self.due.remove(&slot);
        }
    }

    fn wanted(&self, slot: Slot) -> Option<&FetchPartition> {
        Some(&self.partitions.get(slot as usize)?.as_ref()?.wanted)
    }
}

/// Session IDs, least recently used first.
#[derive(Debug, Default)]
struct UsageOrder {
    consumers: SortedSet<(Monotonic, i32)>,
    followers: SortedSet<(Monotonic, i32)>,
}

impl UsageOrder {
    fn of<W>(&mut self, session: &Session<W>) -> &mut SortedSet<(Monotonic, i32)> {
        if session.is_follower { &mut self.followers } else { &mut self.consumers }
    }
}

/// One shard of a broker's fetch sessions.
#[derive(Debug)]
pub struct FetchSessions<W> {
    sessions: SortedMap<i32, Session<W>>,
    usage: UsageOrder,
    evictions: u64,
}

impl<W> Default for FetchSessions<W> {
    fn default() -> Self {
        Self { sessions: SortedMap::new(), usage: UsageOrder::default(), evictions: 0 }
    }
}

impl SessionRequest {
    /// Whether the request continues its session. Any other request closes the session that it names.
    #[must_use]
    pub fn is_incremental(self) -> bool {
        self.epoch != 0 && self.epoch != -1
    }

    /// How to respond to a request that is not [incremental](Self::is_incremental).
    #[must_use]
    pub fn full(self, partitions: Vec<FetchPartition>) -> FetchContext {
        let partitions = last_of_each(partitions);
        if self.epoch == 0 { FetchContext::Full(partitions) } else { FetchContext::Sessionless(partitions) }
    }
}

/// 1, 2, …, and 1 again after the largest number.
pub(crate) fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

impl<W> FetchSessions<W> {
    /// The number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// How many sessions were evicted for new ones.
    #[must_use]
    pub fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Whether there are no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// The watcher of a session.
    #[must_use]
    pub fn watcher(&self, id: i32) -> Option<&W> {
        self.sessions.get(&id).map(|session| &session.watcher)
    }

    /// Records that partitions of a session have changed.
    pub fn mark_due(&mut self, id: i32, news: &[Slot]) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        for &slot in news {
            if session.wanted(slot).is_some() {
                session.due.insert(slot);
            }
        }
    }

    /// Like [`mark_due`](Self::mark_due), and returns what the session wants from these partitions.
    pub fn mark_due_and_get(&mut self, id: i32, news: &[Slot]) -> Vec<(Slot, FetchPartition)> {
        self.mark_due(id, news);
        let session = self.sessions.get(&id);
        news.iter().filter_map(|&slot| Some((slot, session?.wanted(slot)?.clone()))).collect()
    }

    /// Determines the partitions to fetch. `partitions` and `forgotten` come from the request.
    ///
    /// # Errors
    /// The whole request is refused. If there is a session, it does not change.
    pub fn fetch(
        &mut self,
        request: SessionRequest,
        partitions: Vec<FetchPartition>,
        forgotten: impl IntoIterator<Item = (TopicKey, i32)>,
        now: Monotonic,
    ) -> Result<FetchContext, SessionError> {
        if !request.is_incremental() {
            self.remove(request.id);
            return Ok(request.full(partitions));
        }
        let session = self.sessions.get_mut(&request.id).ok_or(SessionError::NotFound)?;
        if session.epoch != request.epoch {
            return Err(SessionError::WrongEpoch);
        }
        if session.by_id != request.by_id {
            return Err(SessionError::TopicId { id: request.id });
        }
        session.epoch = next_epoch(session.epoch);
        if session.last_used < now {
            // Insert first, because a set frees its memory when it becomes empty.
            let usage = self.usage.of(session);
            usage.insert((now, request.id));
            usage.remove(&(std::mem::replace(&mut session.last_used, now), request.id));
        }
        partitions.into_iter().for_each(|wanted| session.want(wanted));
        forgotten.into_iter().for_each(|key| session.forget(&key));
        let wanted = |&slot: &Slot| session.wanted(slot).map(|wanted| (slot, wanted.clone()));
        let (first, due) = (session.first, &session.due);
        Ok(FetchContext::Incremental {
            due: due.range(first..).chain(due.range(..first)).filter_map(wanted).collect(),
            has_others: due.len() < session.slots.len(),
        })
    }

    /// Adds a session. Returns `false` if its ID is in use.
    pub fn insert(&mut self, id: i32, session: Session<W>) -> bool {
        if self.sessions.contains_key(&id) {
            return false;
        }
        self.usage.of(&session).insert((session.last_used, id));
        self.sessions.insert(id, session);
        true
    }

    fn remove(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.usage.of(&session).remove(&(session.last_used, id));
        }
    }

    /// Evicts the least recently used session that a new one may replace, and returns whether there was one.
    ///
    /// Any session may replace an idle one. Followers fetch many partitions all the time, so their sessions may also
    /// replace those of active consumers.
    pub fn evict(&mut self, for_follower: bool, now: Monotonic) -> bool {
        let consumer = self.usage.consumers.first().filter(|(used, _)| for_follower || is_idle(*used, now));
        let follower = self.usage.followers.first().filter(|(used, _)| is_idle(*used, now));
        let Some(&(_, id)) = consumer.into_iter().chain(follower).min() else { return false };
        self.remove(id);
        self.evictions += 1;
        true
    }

    /// Removes the idle sessions of followers. A follower that restarts or changes leaders abandons its session, which
    /// may list most partitions of this broker.
    pub fn remove_idle_followers(&mut self, now: Monotonic) {
        while let Some(&(_, id)) = self.usage.followers.first().filter(|(used, _)| is_idle(*used, now)) {
            self.remove(id);
        }
    }

    /// Removes the sessions of all consumers.
    pub fn remove_consumers(&mut self) {
        while let Some(&(_, id)) = self.usage.consumers.first() {
            self.remove(id);
        }
    }

    /// Remembers what an incremental response will contain, and returns for each partition whether it has to be in the
    /// response.
    ///
    /// If the session was closed or replaced in the meantime, nothing is remembered, and every partition has to be in
    /// the response.
    pub fn update(&mut self, id: i32, told: impl ExactSizeIterator<Item = (Slot, SentPartitionState)>) -> Vec<bool> {
        let Some(session) = self.sessions.get_mut(&id) else { return vec![true; told.len()] };
        told.map(|(slot, now_told)| {
            let Some(Some(cached)) = session.partitions.get_mut(slot as usize) else { return true };
            if now_told.has_records {
                session.first = slot + 1;
            }
            let is_error = now_told.error != ErrorCode::NONE;
            if !(now_told.recheck || now_told.has_records || is_error) {
                session.due.remove(&slot);
            }
            let news = now_told.has_records
                || is_error
                || cached.told.is_none_or(|before| {
                    before.high_watermark != now_told.high_watermark
                        || before.log_start != now_told.log_start
                        || before.error != now_told.error
                });
            cached.told = Some(now_told);
            news
        })
        .collect()
    }
}

fn is_idle(last_used: Monotonic, now: Monotonic) -> bool {
    now.since(last_used) >= EVICTION_AGE
}

/// If a partition occurs twice, its last entry counts, at the position of the first one.
fn last_of_each(partitions: Vec<FetchPartition>) -> Vec<FetchPartition> {
    if partitions.len() <= 1 {
        return partitions;
    }
    let mut unique = IndexMap::<Key, FetchPartition, foldhash::fast::FixedState>::default();
    for wanted in partitions {
        unique.insert((wanted.topic.clone(), wanted.partition), wanted);
    }
    unique.into_values().collect()
}

#[cfg(test)]
mod tests;
