//! The sessions of brokers: when the controller last heard from each, and how far it is with the metadata. This is not
//! in the log: a new controller begins with a session for every broker that is not fenced.
//!
//! A broker that is silent for `broker.session.timeout.ms` is fenced. A broker that shuts down may stop once every
//! active broker knows the new leaders of its partitions, so that no client is sent to it any more.
//!
//! A broker whose disk is full keeps its old metadata, and still sends heartbeats. It would not learn that it leads a
//! new partition. So if it stands still for a whole session while others make progress, it is *deaf*: it gets nothing
//! new to lead, and no shutdown waits for it. It is not fenced, because clients can still read the records that only it
//! has. Apache Kafka's nodes stop instead.
//!
//! Source: Kafka `BrokerHeartbeatTracker`, `BrokerHeartbeatManager`.

use std::sync::Arc;

use protocol::{
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Offset},
};

use super::{Controller, Doubt, Doubted, Outcome, brokers::Former};
use crate::{Image, image::BrokerRegistration};

/// What is known of a broker's current registration.
#[derive(Clone, Copy, Debug)]
struct Session {
    epoch: i64,
    heard_at: Monotonic,
    /// The last metadata record that the broker has applied; -1 before its first heartbeat.
    applied: Offset,
    /// When it last had all metadata, or more than before.
    followed_at: Monotonic,
    /// The broker shuts down, and may stop once this record is applied everywhere.
    leaves_after: Option<Offset>,
}

/// The sessions of all brokers.
#[derive(Clone, Debug)]
pub struct Sessions {
    timeout_ms: u64,
    brokers: SortedMap<BrokerId, Session>,
    /// When they began.
    began_at: Monotonic,
    /// The brokers that were allowed to stop, and when the controller last heard from each.
    left: SortedMap<BrokerId, Monotonic>,
}

impl Sessions {
    /// The sessions of a new controller: every broker that is not fenced has a fresh one.
    ///
    /// # Arguments
    /// - `timeout_ms`: `broker.session.timeout.ms`.
    #[must_use]
    pub fn begin(timeout_ms: u64, image: &Image, now: Monotonic) -> Self {
        let mut sessions = Self { timeout_ms, brokers: SortedMap::new(), began_at: now, left: SortedMap::new() };
        for broker in image.cluster.brokers.values().filter(|broker| !broker.fenced) {
            sessions.registered(broker.id, broker.epoch, now);
        }
        sessions
    }

    /// See [`recent_ms`](super::unclean_recovery::recent_ms).
    pub(super) fn recent_ms(&self) -> u64 {
        super::unclean_recovery::recent_ms(self.timeout_ms)
    }

    /// Notes that a broker registered and got this epoch.
    pub fn registered(&mut self, broker: BrokerId, epoch: i64, now: Monotonic) {
        let session = Session { epoch, heard_at: now, applied: Offset(-1), followed_at: now, leaves_after: None };
        match self.brokers.get_mut(&broker) {
            Some(same) if same.epoch == epoch => same.heard_at = same.heard_at.max(now),
            _ => _ = self.brokers.insert(broker, session),
        }
    }

    /// Notes a heartbeat: the broker has applied the metadata up to this record, and `log_end` is the offset of the
    /// next one that will be written.
    pub fn heard(&mut self, broker: BrokerId, epoch: i64, applied: Offset, log_end: Offset, now: Monotonic) {
        self.registered(broker, epoch, now);
        if let Some(session) = self.brokers.get_mut(&broker) {
            if applied > session.applied || applied.plus(1) >= log_end {
                session.followed_at = session.followed_at.max(now);
            }
            session.applied = applied;
        }
    }

    /// Extends a session without processing a heartbeat. The added time does not count as standing still, because
    /// nothing is known about the broker's progress during it.
    pub fn extend(&mut self, broker: BrokerId, epoch: i64, alive_at: Monotonic) {
        if let Some(session) = self.brokers.get_mut(&broker)
            && session.epoch == epoch
            && session.heard_at < alive_at
        {
            session.followed_at = session.followed_at + alive_at.since(session.heard_at);
            session.heard_at = alive_at;
        }
    }

    /// Notes that a broker shuts down, and that others lead its partitions as of this record. Only the first time
    /// counts.
    pub fn leaving(&mut self, broker: BrokerId, moved_at: Offset) {
        if let Some(session) = self.brokers.get_mut(&broker) {
            session.leaves_after.get_or_insert(moved_at);
        }
    }

    /// Notes that a broker may stop: no more heartbeats are expected from it.
    pub fn left(&mut self, broker: BrokerId) {
        if let Some(session) = self.brokers.remove(&broker) {
            self.left.insert(broker, session.heard_at);
        }
    }

    /// When a broker was last heard from; if that is not known, when the sessions began.
    pub(super) fn last_heard(&self, broker: BrokerId) -> Monotonic {
        let heard_at = self.brokers.get(&broker).map(|session| session.heard_at);
        heard_at.or_else(|| self.left.get(&broker).copied()).unwrap_or(self.began_at)
    }

    /// Whether the registered incarnation of a broker may still be running, as far as its session says.
    #[must_use]
    pub fn former(&self, image: &Image, broker: BrokerId, now: Monotonic) -> Former {
        match image.cluster.broker(broker).and_then(|broker| self.ends_at(broker)) {
            Some(end) if now < end => Former::Unknown,
            _ => Former::Gone,
        }
    }

    /// Whether a broker that shuts down may stop: all active brokers know that it leads nothing. It does not wait for
    /// doubted ones, which may never report that.
    pub(super) fn may_leave(&self, image: &Image, doubted: &Doubted, broker: BrokerId) -> bool {
        let Some(moved_at) = self.brokers.get(&broker).and_then(|session| session.leaves_after) else { return false };
        let is_alive = |broker: &&Arc<BrokerRegistration>| broker.is_active() && !doubted.contains_key(&broker.id);
        let mut active = image.cluster.brokers.values().filter(is_alive);
        active.all(|broker| self.brokers.get(&broker.id).is_some_and(|session| session.applied >= moved_at))
    }

    /// How long a broker has stood still: from its last progress to its last heartbeat.
    fn stood_still_ms(&self, broker: &BrokerRegistration) -> u128 {
        let session = self.brokers.get(&broker.id).filter(|session| session.epoch == broker.epoch);
        session.map_or(0, |session| session.heard_at.since(session.followed_at).as_millis())
    }

    /// When the session of a registered broker ends if it stays silent; `None` if it has no session.
    fn ends_at(&self, broker: &BrokerRegistration) -> Option<Monotonic> {
        let session = self.brokers.get(&broker.id).filter(|session| session.epoch == broker.epoch)?;
        Some(session.heard_at.plus_ms(self.timeout_ms))
    }
}

impl Controller {
    /// Decides to fence the broker that has been silent for longest, if its session is over. Call this until it returns
    /// `None`, and replay each decision before the next call.
    #[must_use]
    pub fn expire(&self, sessions: &Sessions, now: Monotonic) -> Option<Outcome<BrokerId>> {
        let (end, broker) = self.next_to_expire(sessions)?;
        if end.is_some_and(|end| now < end) {
            return None;
        }
        let mut records = Vec::new();
        self.fence(broker, &mut records);
        Some(Outcome { atomic: false, ..Outcome::atomic(records, broker.id) })
    }

    /// When to call [`expire`](Self::expire) next if all brokers stay silent; `None` if there is no broker to fence.
    #[must_use]
    pub fn next_expiry(&self, sessions: &Sessions) -> Option<Monotonic> {
        self.next_to_expire(sessions).map(|(end, _)| end.unwrap_or_default())
    }

    /// Notes which brokers have become deaf, and which follow the metadata again. Each broker that it returns needs a
    /// [decision](Self::doubt_changed).
    pub fn look_who_follows(&mut self, sessions: &Sessions) -> Vec<BrokerId> {
        let still_ms = |broker: &BrokerRegistration| sessions.stood_still_ms(broker);
        let active = self.image().cluster.brokers.values().filter(|broker| broker.is_active());
        let still: Vec<_> = active.map(|broker| (broker.id, still_ms(broker))).collect();
        let timeout_ms = u128::from(sessions.timeout_ms);
        // Disks often fill up together. A deaf broker must not take over from one that was noticed a little earlier.
        let is_news = |(id, ms): &(BrokerId, u128)| *ms >= timeout_ms && !self.doubted.contains_key(id);
        let deaf_ms = if still.iter().any(is_news) { timeout_ms / 2 } else { timeout_ms };
        let changed = still.into_iter().filter(|(id, ms)| match self.doubted.get(id) {
            None => *ms >= deaf_ms,
            Some(Doubt::Deaf) => *ms < timeout_ms / 2,
            Some(Doubt::Refuses) => false,
        });
        let changed: Vec<_> = changed.map(|(id, _)| id).collect();
        for &id in &changed {
            if self.doubted.remove(&id).is_none() {
                self.doubted.insert(id, Doubt::Deaf);
            }
            self.recovery.doubt_changed();
        }
        changed
    }

    fn next_to_expire(&self, sessions: &Sessions) -> Option<(Option<Monotonic>, &BrokerRegistration)> {
        let unfenced = self.image().cluster.brokers.values().filter(|broker| !broker.fenced);
        unfenced.map(|broker| (sessions.ends_at(broker), &**broker)).min_by_key(|(end, _)| *end)
    }
}
