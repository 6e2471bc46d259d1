//! Share groups at the leaders of partitions (KIP-932).
//!
//! ```text
//! ShareFetch, ShareAcknowledge ─▶ led ─▶ persister ─▶ share coordinator ─▶ __share_group_state
//!                                  ▲         │
//!                                  └─────────┘ an acknowledgement counts once it is stored
//! ```
//!
//! - [`share_partition`]: a partition that this node leads, as one share group reads it.
//! - [`persister`]: sends requests to share coordinators, on this node or another, and repeats them until there is a
//!   response.
//! - [`dead_letters`]: writes the records that a group gives up to its dead-letter topic.
//! - [`pending_dead_letters`]: finds those that an earlier leader has left unwritten.
//! - [`config`]: the configs of a share group.
//! - [`tasks`]: the worker for all of this, and the effects of group coordinators.
//!
//! Handlers lock one share partition at a time, and lock the partition itself only while they hold that.
//!
//! Source: Kafka `SharePartitionManager`, `SharePartitionCache`, `DefaultStatePersister`.

use std::{
    net::SocketAddr,
    sync::{Arc, Weak},
};

use coordinator::share_state::{Body, Response, SharePartitionKey};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{LeaderEpoch, Monotonic, Now, Uuid},
};
use replica_manager::ReplicaManager;
use replication::{
    fetch_session::TopicKey,
    share_partition::Acknowledgement,
    share_session::{Key, Member, ShareSessions},
};
use server_common::{MetadataCache, Notify, PendingResult};

mod alarms;
pub(crate) mod config;
pub(crate) mod dead_letters;
pub(crate) mod dropped;
mod pending_dead_letters;
pub(crate) mod persister;
pub(crate) mod share_partition;
pub(crate) mod tasks;

use alarms::Alarms;
use config::ShareGroupConfig;
use dead_letters::DeadLetters;
use dropped::DroppedRecords;
use pending_dead_letters::Checks;
use persister::{Recipient, StateRequest};
use share_partition::LeaderSharePartition;
use tasks::Task;

/// How often to look for share partitions that are no longer in use.
const SWEEP_MS: u64 = 60_000;

/// The result of an acknowledgement, once it is stored.
pub type AcknowledgeResult = Result<(), (ErrorCode, &'static str)>;

/// The share partitions of the partitions that this node leads, and the sessions of their members.
pub struct SharePartitionManager {
    metadata_cache: Arc<MetadataCache>,
    replicas: Arc<ReplicaManager>,
    /// The members' sessions: which partitions each of them reads.
    pub sessions: Mutex<ShareSessions>,
    led: Mutex<SortedMap<SharePartitionKey, Arc<LeaderSharePartition>>>,
    /// When record locks expire. An entry may be too early.
    alarms: Mutex<Alarms<Weak<LeaderSharePartition>>>,
    errands: Mutex<Vec<StateRequest>>,
    tasks: Mutex<Vec<Task>>,
    swept: Mutex<Monotonic>,
    checks: Mutex<Checks>,
    /// Records that were given up without a dead letter.
    pub dropped: DroppedRecords,
    pub dead_letters: DeadLetters,
    /// Wakes the worker that calls `step`.
    pub notify: Arc<Notify>,
    /// Whether the state is stored. Kafka's tests switch that off.
    is_stored: bool,
}

impl std::fmt::Debug for SharePartitionManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharePartitionManager").field("led", &self.led.lock().len()).finish_non_exhaustive()
    }
}

impl SharePartitionManager {
    /// Starts without share groups. `sessions` is the most sessions to keep.
    pub(crate) fn new(
        sessions: usize,
        is_stored: bool,
        metadata_cache: Arc<MetadataCache>,
        replicas: Arc<ReplicaManager>,
        notify: Arc<Notify>,
    ) -> Self {
        Self {
            metadata_cache,
            replicas,
            sessions: Mutex::new(ShareSessions::new(sessions)),
            led: Mutex::default(),
            alarms: Mutex::default(),
            errands: Mutex::default(),
            tasks: Mutex::default(),
            swept: Mutex::default(),
            checks: Mutex::default(),
            dropped: DroppedRecords::default(),
            dead_letters: DeadLetters::default(),
            notify,
            is_stored,
        }
    }

    /// The configs of a share group.
    #[must_use]
    pub fn settings(&self, group: &str) -> ShareGroupConfig {
        ShareGroupConfig::of(&self.metadata_cache, group)
    }

    /// Asks the coordinator of a share partition. There is always a response, if only that there is no
    /// coordinator.
    pub fn ask(&self, key: SharePartitionKey, body: Body, now: Now) -> PendingResult<Response> {
        let (promise, pending) = server_common::promise();
        self.send(key, body, Recipient::Promise(promise), now);
        pending
    }

    /// Returns a group's share partition, if this node leads the partition. The first call begins to read its state.
    ///
    /// # Errors
    /// Why this node cannot serve it.
    pub fn find(
        &self,
        group: &Arc<str>,
        (topic, partition): Key,
        now: Now,
    ) -> Result<Arc<LeaderSharePartition>, ErrorCode> {
        let held = self.replicas.topics.find(&TopicKey::Id(topic), partition)?;
        held.check_leader(LeaderEpoch::NONE).map_err(|error| error.code())?;
        let epoch = held.leader_epoch();
        let key = SharePartitionKey { group: Arc::clone(group), topic, partition };
        let mut table = self.led.lock();
        if let Some(led) = table.get(&key)
            && led.epoch == epoch
            && Arc::ptr_eq(&led.partition, &held)
            && !led.is_closed()
        {
            return Ok(Arc::clone(led));
        }
        let led = Arc::new(LeaderSharePartition::new(key.clone(), held, epoch));
        let before = table.insert(key.clone(), Arc::clone(&led));
        drop(table);
        if let Some(before) = before {
            before.close(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        self.send(key, Body::Read { leader_epoch: epoch }, Recipient::Opening(Arc::clone(&led)), now);
        Ok(led)
    }

    /// A group's share partition, if a member has fetched from it on this node.
    fn known(&self, group: &Arc<str>, (topic, partition): Key) -> Option<Arc<LeaderSharePartition>> {
        let key = SharePartitionKey { group: Arc::clone(group), topic, partition };
        self.led.lock().get(&key).cloned()
    }

    /// Acknowledges records for a member.
    ///
    /// # Errors
    /// The whole acknowledgement is void.
    pub fn acknowledge(
        &self,
        member: &Member,
        key: Key,
        said: &[Acknowledgement],
        settings: &ShareGroupConfig,
        now: Now,
    ) -> Result<Option<PendingResult<AcknowledgeResult>>, (ErrorCode, &'static str)> {
        // The topic may have been deleted since the fetch.
        let held = self.replicas.topics.find(&TopicKey::Id(key.0), key.1);
        let led = held.and_then(|_| self.known(&member.group, key).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        let led = led.map_err(|error| (error, error.message()))?;
        let pending = led.acknowledge(&member.id, said, settings, now)?;
        self.go_on(&led, now);
        Ok(pending)
    }

    /// Releases the records that a member has acquired, because it is gone or has ended its session.
    pub fn release(&self, member: &Member, partitions: &[Key], now: Now) {
        let settings = self.settings(&member.group);
        for led in partitions.iter().filter_map(|key| self.known(&member.group, *key)) {
            led.release(&member.id, &settings, now);
            self.go_on(&led, now);
        }
    }

    /// Ends the sessions of a client whose connection was closed.
    pub fn disconnected(&self, connection: &SocketAddr, now: Now) {
        let ended = self.sessions.lock().disconnected(connection);
        ended.iter().for_each(|(member, partitions)| self.release(member, partitions, now));
    }

    /// Stores what has changed, writes dead letters, and sets an alarm for the next record lock that expires.
    pub fn go_on(&self, led: &Arc<LeaderSharePartition>, now: Now) {
        if let Some(body) = led.next_write() {
            self.send(led.key.clone(), body, Recipient::Writing(Arc::clone(led)), now);
        }
        if led.needs_dead_letter_writer() {
            self.dead_letters.start(Arc::clone(led), now.mono);
        }
        if let Some(at) = led.next_alarm() {
            let is_first = self.alarms.lock().set(at, Arc::downgrade(led));
            if is_first {
                self.notify.notify_one();
            }
        }
    }

    /// Closes and removes a share partition.
    fn forget(&self, led: &Arc<LeaderSharePartition>, error: ErrorCode) {
        let mut table = self.led.lock();
        if table.get(&led.key).is_some_and(|known| Arc::ptr_eq(known, led)) {
            table.remove(&led.key);
        }
        drop(table);
        let may_have_dead_letters = led.is_busy();
        led.close(error);
        if may_have_dead_letters {
            self.check_again((led.key.topic, led.key.partition));
        }
    }

    /// Closes the share partitions of a group that begins, or comes back. Its state may have been deleted or set in the
    /// meantime, so the next fetch reads it again.
    pub fn begin_again(&self, group: &Arc<str>) {
        let first = SharePartitionKey { group: Arc::clone(group), topic: Uuid::ZERO, partition: i32::MIN };
        let known = {
            let table = self.led.lock();
            let of_group = table.range(first..).take_while(|(key, _)| key.group == *group);
            of_group.map(|(_, led)| Arc::clone(led)).collect::<Vec<_>>()
        };
        known.iter().for_each(|led| self.forget(led, ErrorCode::NOT_LEADER_OR_FOLLOWER));
    }

    /// Removes share partitions whose groups have no session here, or whose partitions have another leader by now.
    fn sweep(&self, now: Now) {
        let mut swept = self.swept.lock();
        if now.mono < swept.plus_ms(SWEEP_MS) {
            return;
        }
        *swept = now.mono;
        self.dropped.log_limit.tick(now.mono);
        let all = self.led.lock().values().cloned().collect::<Vec<_>>();
        for led in all {
            if !led.is_led() || !led.is_busy() && !self.sessions.lock().has_group(&led.key.group) {
                self.forget(&led, ErrorCode::NOT_LEADER_OR_FOLLOWER);
            }
        }
    }

    /// Whether this partition exists, according to the metadata.
    pub fn exists(&self, topic: Uuid, partition: i32) -> bool {
        self.metadata_cache.image().topics.by_id(topic).is_some_and(|topic| topic.partitions.contains_key(&partition))
    }
}
