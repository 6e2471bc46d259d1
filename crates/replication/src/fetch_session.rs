//! Fetch sessions: the broker remembers what a consumer asked for, so that the next request contains only changes
//! (KIP-227).
//!
//! A request contains the id and the epoch of a session. `(0, 0)` opens a session with a full request, and the response
//! contains its id. The next requests have that id and the epochs 1, 2, 3 and so on. Each lists only partitions that
//! are new or have changed, and those to remove. The response then omits partitions without news: no records, no error,
//! and the same offsets as last time. Epoch `-1` closes a session, and is a full request without one.
//!
//! The cost of an answer depends on the number of changes, not on the number of partitions: a session remembers which
//! partitions to look at, and the driver adds those with changes ([`FetchSessions::note`]).
//!
//! Two rules matter to clients. After a wrong epoch, the session continues with its own epoch. And a partition with an
//! error is in every response, so that a client that lost a response does not wait forever.
//!
//! A session identifies topics either by id (from Fetch 13 on) or by name, never both.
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
}

/// The part of a partition's response on which the next response depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Told {
    /// The error.
    pub error: ErrorCode,
    /// The high watermark, -1 in an error.
    pub high_watermark: Offset,
    /// The start of the log, -1 in an error.
    pub log_start: Offset,
    /// Whether there are records.
    pub has_records: bool,
    /// Whether to look at the partition again for the next request, even if nothing changes until then.
    pub again: bool,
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
pub enum Fetch {
    /// With all partitions, without a session.
    Sessionless(Vec<FetchPartition>),
    /// With all partitions. [`FetchSessions::open`] creates the session once the response is known.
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
    told: Option<Told>,
}

#[derive(Debug)]
struct Session<W> {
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
        let told = place.take().and_then(|cached| cached.told);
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

/// The fetch sessions of a broker. Each session has a watcher of the driver, which learns about changes to its
/// partitions.
#[derive(Debug)]
pub struct FetchSessions<W> {
    sessions: SortedMap<i32, Session<W>>,
    slots: usize,
    evictions: u64,
}

/// 1, 2, …, and 1 again after the largest number.
pub(crate) fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

impl<W> FetchSessions<W> {
    /// `slots` is the maximum number of sessions, `max.incremental.fetch.session.cache.slots`.
    #[must_use]
    pub fn new(slots: usize) -> Self {
        Self { sessions: SortedMap::new(), slots, evictions: 0 }
    }

    /// The number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// How many sessions had to make room for others.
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

    /// The watchers of all followers' sessions.
    pub fn of_followers(&self) -> impl Iterator<Item = &W> {
        self.sessions.values().filter(|session| session.is_follower).map(|session| &session.watcher)
    }

    /// Records that partitions of a session have changed. Returns what the session wants from them.
    pub fn note(&mut self, id: i32, news: &[Slot]) -> Vec<(Slot, FetchPartition)> {
        let Some(session) = self.sessions.get_mut(&id) else { return Vec::new() };
        let mut noted = Vec::new();
        for &slot in news {
            if let Some(wanted) = session.wanted(slot).cloned() {
                session.due.insert(slot);
                noted.push((slot, wanted));
            }
        }
        noted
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
    ) -> Result<Fetch, SessionError> {
        if request.epoch == 0 || request.epoch == -1 {
            self.sessions.remove(&request.id);
            let partitions = last_of_each(partitions);
            return Ok(if request.epoch == 0 { Fetch::Full(partitions) } else { Fetch::Sessionless(partitions) });
        }
        let session = self.sessions.get_mut(&request.id).ok_or(SessionError::NotFound)?;
        if session.epoch != request.epoch {
            return Err(SessionError::WrongEpoch);
        }
        if session.by_id != request.by_id {
            return Err(SessionError::TopicId { id: request.id });
        }
        session.epoch = next_epoch(session.epoch);
        session.last_used = now;
        partitions.into_iter().for_each(|wanted| session.want(wanted));
        forgotten.into_iter().for_each(|key| session.forget(&key));
        let wanted = |&slot: &Slot| session.wanted(slot).map(|wanted| (slot, wanted.clone()));
        let (first, due) = (session.first, &session.due);
        Ok(Fetch::Incremental {
            due: due.range(first..).chain(due.range(..first)).filter_map(wanted).collect(),
            has_others: due.len() < session.slots.len(),
        })
    }

    /// Creates a session for a full fetch that was answered with `answered`. `candidate` is its id, a positive random
    /// number. Returns the id, or 0 if there is no space; the client then sends full requests again.
    ///
    /// The watcher does not watch its partitions yet, so the next request looks at all of them.
    ///
    /// Followers fetch all the time, and many partitions. So a follower's session may replace a consumer's.
    pub fn open(
        &mut self,
        candidate: i32,
        watcher: W,
        by_id: bool,
        is_follower: bool,
        answered: impl IntoIterator<Item = (FetchPartition, Told)>,
        now: Monotonic,
    ) -> i32 {
        if candidate <= 0 || self.sessions.contains_key(&candidate) || !self.make_room(is_follower, now) {
            return 0;
        }
        let mut session = Session {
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
        self.sessions.insert(candidate, session);
        candidate
    }

    fn make_room(&mut self, is_follower: bool, now: Monotonic) -> bool {
        if self.sessions.len() < self.slots {
            return true;
        }
        let can_go =
            |session: &Session<W>| is_follower && !session.is_follower || now.since(session.last_used) >= EVICTION_AGE;
        let replaced = self.sessions.iter().filter(|(_, session)| can_go(session));
        let oldest = replaced.min_by_key(|(_, session)| session.last_used).map(|(&id, _)| id);
        let has_room = oldest.is_some_and(|id| self.sessions.remove(&id).is_some());
        self.evictions += u64::from(has_room);
        has_room
    }

    /// Remembers what an incremental response will contain, and returns for each partition whether it has to be in the
    /// response.
    ///
    /// If the session was closed or replaced in the meantime, nothing is remembered, and every partition has to be in
    /// the response.
    pub fn update(&mut self, id: i32, told: impl ExactSizeIterator<Item = (Slot, Told)>) -> Vec<bool> {
        let Some(session) = self.sessions.get_mut(&id) else { return vec![true; told.len()] };
        told.map(|(slot, now_told)| {
            let Some(Some(cached)) = session.partitions.get_mut(slot as usize) else { return true };
            if now_told.has_records {
                session.first = slot + 1;
            }
            let is_error = now_told.error != ErrorCode::NONE;
            if !(now_told.again || now_told.has_records || is_error) {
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
