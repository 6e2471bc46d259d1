//! The share coordinator: what share groups have read, for one partition of `__share_group_state` (KIP-932).
//!
//! A *share partition* is a partition of a topic as one share group reads it. Its leader keeps track of each record in
//! memory, and stores here what has to outlive it: where delivery starts, how often each record after that was
//! delivered, and with what result.
//!
//! ```text
//! snapshot ── update ── update ── … ── snapshot ── update ── …
//!   whole      what has changed          whole
//! ```
//!
//! Two epochs keep old writers out. A new leader of the partition reads the state with its *leader epoch*, and from
//! then on its predecessor cannot write. When an administrator sets the offsets of the group, the state begins again
//! with a higher *state epoch*, and the leader has to read it again.
//!
//! The topic is never compacted. Instead, the log is cut up to the oldest snapshot that is still needed. Idle
//! partitions would hold that back forever, so they get a new snapshot when the log has grown.
//!
//! Source: Kafka `ShareCoordinatorShard`, `ShareCoordinatorRecordHelpers`, `ShareCoordinatorOffsetsManager`,
//! `PersisterStateBatchCombiner`.

use std::{cmp::Ordering, convert::Infallible, sync::Arc};

use protocol::{
    DecodeError, Encode, ErrorCode,
    codec::{self, Message},
    group_status::SharePartitionStatus,
    messages::write_share_group_state::StateBatch,
    sorted::{SortedMap, SortedSet},
    stored::{
        prefixed,
        share_state::{
            ShareSnapshotKey, ShareSnapshotStateBatch, ShareSnapshotValue, ShareUpdateKey, ShareUpdateStateBatch,
            ShareUpdateValue,
        },
        split_prefix,
    },
    types::{LeaderEpoch, Monotonic, Now, Offset, Str, Timestamp, Uuid},
};

use self::{batches::Batches, status::Activity};
use crate::runtime::{self, Completion, Coordinator, Position, Record, Token};

mod batches;
mod status;

/// What the coordinator decides.
type Outcome = runtime::Outcome<ShareCoordinator>;

/// The most records in one step of a timer.
const RECORDS_MAX: usize = 1_000;

/// How many useless records the log may have before idle partitions get a new snapshot. The limit also grows with the
/// number of partitions, so each snapshot pays for itself.
const USELESS_MAX: i64 = 1_000;

/// The settings of the coordinator, named after Kafka's broker configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateConfig {
    /// `share.coordinator.snapshot.update.records.per.snapshot`
    pub updates_per_snapshot: u32,
    /// `share.coordinator.write.timeout.ms`
    pub write_timeout_ms: u64,
    /// `share.coordinator.state.topic.prune.interval.ms`
    pub cut_interval_ms: u64,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`
    pub cold_interval_ms: u64,
}

impl Default for ShareStateConfig {
    fn default() -> Self {
        Self { updates_per_snapshot: 500, write_timeout_ms: 5_000, cut_interval_ms: 300_000, cold_interval_ms: 300_000 }
    }
}

/// A partition as a share group reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharePartitionKey {
    /// The group.
    pub group: Arc<str>,
    /// The topic.
    pub topic: Uuid,
    /// The partition.
    pub partition: i32,
}

impl SharePartitionKey {
    /// The key by which its coordinator is found: `group:topic id:partition`.
    #[must_use]
    pub fn coordinator_key(&self) -> String {
        format!("{}:{}:{}", self.group, self.topic, self.partition)
    }

    /// The opposite of [`coordinator_key`](Self::coordinator_key).
    #[must_use]
    pub fn parse(key: &str) -> Option<Self> {
        let (rest, partition) = key.rsplit_once(':')?;
        let (group, topic) = rest.rsplit_once(':')?;
        if group.trim().is_empty() {
            return None;
        }
        Some(Self { group: group.into(), topic: topic.parse().ok()?, partition: partition.parse().ok()? })
    }
}

/// The state of a share partition.
#[derive(Clone, Debug, PartialEq)]
struct Stored {
    snapshot_epoch: i32,
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    start: Offset,
    /// How many records from `start` on are finished; -1 if unknown.
    finished: i32,
    batches: Batches,
    created: Timestamp,
    /// When the last snapshot was written.
    written: Timestamp,
    /// Where the last snapshot is.
    snapshot_at: Offset,
    updates: u32,
    /// Leaders with a lower epoch may not write.
    leader_fence: LeaderEpoch,
}

/// A request about a share partition.
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    /// Create the state, or start it again.
    Initialize {
        /// Fences leaders that have read an earlier state.
        state_epoch: i32,
        /// Where delivery starts; -1 if the leader finds out.
        start: Offset,
    },
    /// Read everything, as the leader.
    Read {
        /// Fences earlier leaders; -1 for none.
        leader_epoch: LeaderEpoch,
    },
    /// Read how far the group is.
    ReadSummary,
    /// Store what has changed.
    Write {
        /// The state epoch that the writer has read.
        state_epoch: i32,
        /// The leader epoch of the writer.
        leader_epoch: LeaderEpoch,
        /// Where delivery starts; -1 if unchanged.
        start: Offset,
        /// How many records from there on are finished; -1 if unknown.
        finished: i32,
        /// The records that have changed.
        batches: Vec<StateBatch>,
        /// How many records have reached the delivery limit since the last stored write.
        dropped: i64,
    },
    /// Forget everything.
    Delete,
}

/// A request.
#[derive(Clone, Debug)]
pub enum Request<'a> {
    /// About a share partition.
    Partition {
        /// Which one.
        key: SharePartitionKey,
        /// Whether the metadata have the partition.
        exists: bool,
        /// What is asked.
        body: Body,
    },
    /// Forget the state of deleted topics. The broker itself sends this.
    TopicsDeleted(&'a [Uuid]),
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq)]
pub struct Response {
    /// The error, or none. The fields after `message` only count without an error.
    pub error: ErrorCode,
    /// What is wrong.
    pub message: Option<&'static str>,
    /// How often the state was initialized.
    pub state_epoch: i32,
    /// The last leader that has read or written it.
    pub leader_epoch: LeaderEpoch,
    /// Where delivery starts; -1 if not known yet.
    pub start: Offset,
    /// How many records from there on are finished; -1 if unknown.
    pub finished: i32,
    /// The states of records, only for [`Body::Read`].
    pub batches: Vec<StateBatch>,
    /// The exact progress, only for [`Body::ReadSummary`].
    pub status: Option<SharePartitionStatus>,
}

impl Response {
    /// A response that is only an error.
    #[must_use]
    pub const fn error(error: ErrorCode, message: Option<&'static str>) -> Self {
        Self {
            error,
            message,
            state_epoch: 0,
            leader_epoch: LeaderEpoch(0),
            start: Offset::NONE,
            finished: -1,
            batches: Vec::new(),
            status: None,
        }
    }
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    NegativePartition,
    LongGroup,
    NotInitialized,
    FencedLeader,
    FencedState,
    UnknownPartition,
}

impl Refusal {
    const fn response(self) -> Response {
        let (error, message) = match self {
            Self::NegativePartition => (ErrorCode::INVALID_REQUEST, "the partition must not be negative"),
            Self::LongGroup => (ErrorCode::INVALID_REQUEST, "the group ID is too long"),
            Self::NotInitialized => (ErrorCode::INVALID_REQUEST, "the share partition is not initialized"),
            Self::FencedLeader => (ErrorCode::FENCED_LEADER_EPOCH, ErrorCode::FENCED_LEADER_EPOCH.message()),
            Self::FencedState => (ErrorCode::FENCED_STATE_EPOCH, ErrorCode::FENCED_STATE_EPOCH.message()),
            Self::UnknownPartition => {
                (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.message())
            }
        };
        Response::error(error, Some(message))
    }
}

/// Something to do elsewhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Delete the records of this partition of `__share_group_state` below an offset.
    CutLog(Offset),
}

/// A change to what is not in the log.
#[derive(Debug)]
pub enum Change {
    /// When to look for useless records next.
    NextCut(Monotonic),
    /// The log is cut up to here.
    Cut(Offset),
    /// Consumers have acknowledged or dropped records, or the offsets were reset.
    Activity(SharePartitionKey, Activity),
}

/// The share coordinator of a partition. [`Shard`](runtime::Shard) shows how to drive it.
#[derive(Debug)]
pub struct ShareCoordinator {
    config: ShareStateConfig,
    partitions: SortedMap<SharePartitionKey, Stored>,
    /// The keys of `partitions` by topic, so that deleting a topic visits no others.
    by_topic: SortedMap<Uuid, SortedSet<SharePartitionKey>>,
    /// The keys of `partitions` by the offset of their last snapshot.
    by_snapshot: SortedSet<(Offset, SharePartitionKey)>,
    activity: SortedMap<SharePartitionKey, Activity>,
    /// One past the last record.
    end: Offset,
    cut_to: Offset,
    next_cut: Monotonic,
}

impl ShareCoordinator {
    /// A coordinator that has yet to replay its log.
    #[must_use]
    pub const fn new(config: ShareStateConfig) -> Self {
        Self {
            config,
            partitions: SortedMap::new(),
            by_topic: SortedMap::new(),
            by_snapshot: SortedSet::new(),
            activity: SortedMap::new(),
            end: Offset::ZERO,
            cut_to: Offset::ZERO,
            next_cut: Monotonic(0),
        }
    }

    /// Whether the state from the log is the same.
    #[must_use]
    pub fn has_state_of(&self, other: &Self) -> bool {
        self.partitions == other.partitions
    }

    fn decide(&self, key: &SharePartitionKey, exists: bool, body: &Body, now: Now) -> Result<Decision, Refusal> {
        if key.partition < 0 {
            return Err(Refusal::NegativePartition);
        }
        if key.group.len() > i16::MAX as usize {
            return Err(Refusal::LongGroup);
        }
        let stored = self.partitions.get(key);
        match *body {
            Body::Initialize { state_epoch, start } => {
                if state_epoch != -1 && stored.is_some_and(|stored| stored.state_epoch > state_epoch) {
                    return Err(Refusal::FencedState);
                }
                check(exists)?;
                if start == Offset::NONE && stored.is_some_and(|stored| stored.state_epoch == state_epoch) {
                    // This request came twice, and the group may have begun to read in between.
                    return Ok(Decision { record: None, response: Response::error(ErrorCode::NONE, None) });
                }
                let snapshot = ShareSnapshotValue {
                    snapshot_epoch: stored.map_or(0, |stored| stored.snapshot_epoch.wrapping_add(1)),
                    state_epoch,
                    leader_epoch: LeaderEpoch(0),
                    start_offset: start,
                    delivery_complete_count: if start == Offset::NONE { -1 } else { 0 },
                    create_timestamp: now.wall,
                    write_timestamp: now.wall,
                    state_batches: Vec::new(),
                };
                Ok(Decision::write(snapshot_record(key, &snapshot)))
            }
            Body::Read { leader_epoch } => {
                let stored = stored.ok_or(Refusal::NotInitialized)?;
                check_leader(stored, leader_epoch)?;
                check(exists)?;
                let response = Response { batches: stored.batches.to_vec(), ..summary(stored) };
                let is_new = leader_epoch != LeaderEpoch::NONE && leader_epoch != stored.leader_fence;
                let record = is_new
                    .then(|| self.changed(key, stored, leader_epoch, stored.start, stored.finished, &[], now.wall));
                Ok(Decision { record, response })
            }
            Body::ReadSummary => {
                check(exists)?;
                let nothing = Response::error(ErrorCode::NONE, None);
                let response =
                    stored.map_or(nothing, |stored| Response { status: self.status(key, stored), ..summary(stored) });
                Ok(Decision { record: None, response })
            }
            Body::Write { state_epoch, leader_epoch, start, finished, ref batches, .. } => {
                let stored = stored.ok_or(Refusal::NotInitialized)?;
                check_leader(stored, leader_epoch)?;
                if state_epoch != -1 && stored.state_epoch > state_epoch {
                    return Err(Refusal::FencedState);
                }
                check(exists)?;
                let record = self.changed(key, stored, stored.leader_epoch, start, finished, batches, now.wall);
                Ok(Decision::write(record))
            }
            Body::Delete => {
                check(exists)?;
                let record = stored.map(|_| tombstone(key));
                Ok(Decision { record, response: Response::error(ErrorCode::NONE, None) })
            }
        }
    }

    /// The record for a change: an update, or after many of them a snapshot.
    #[expect(clippy::too_many_arguments, reason = "they are the fields of a record")]
    fn changed(
        &self,
        key: &SharePartitionKey,
        stored: &Stored,
        leader_epoch: LeaderEpoch,
        start: Offset,
        finished: i32,
        batches: &[StateBatch],
        now: Timestamp,
    ) -> Record {
        // The count is relative to the start offset, and only grows while that stays. A late write must not falsify
        // the lag.
        let finished = match start.cmp(&stored.start) {
            Ordering::Greater => finished,
            Ordering::Less if start != Offset::NONE => stored.finished,
            _ => finished.max(stored.finished),
        };
        // A late write must not bring back finished records. Replaying the log takes the last start.
        let start = if start == Offset::NONE { start } else { start.max(stored.start) };
        if stored.updates < self.config.updates_per_snapshot {
            let mut changed = Batches::default();
            changed.put_all(batches);
            if start != Offset::NONE {
                changed.cut(start);
            }
            let batches = changed.iter().map(|batch| ShareUpdateStateBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            });
            let update = ShareUpdateValue {
                snapshot_epoch: stored.snapshot_epoch,
                leader_epoch,
                start_offset: start,
                delivery_complete_count: finished,
                state_batches: batches.collect(),
            };
            let key =
                ShareUpdateKey { group_id: Str::from(&*key.group), topic_id: key.topic, partition: key.partition };
            return Record { key: encoded(ShareUpdateKey::KEY, &key), value: Some(encoded(0, &update)) };
        }
        let mut stored = stored.clone();
        stored.apply(leader_epoch, start, finished, batches);
        let snapshot = ShareSnapshotValue {
            snapshot_epoch: stored.snapshot_epoch.wrapping_add(1),
            create_timestamp: now,
            write_timestamp: now,
            ..stored.snapshot()
        };
        snapshot_record(key, &snapshot)
    }

    /// The first record that is still needed.
    fn first_needed(&self) -> Offset {
        self.by_snapshot.first().map_or(self.end, |(at, _)| *at)
    }

    fn insert(&mut self, key: SharePartitionKey, stored: Stored) {
        let snapshot_at = stored.snapshot_at;
        match self.partitions.insert(key.clone(), stored) {
            Some(before) => self.by_snapshot.remove(&(before.snapshot_at, key.clone())),
            None => self.by_topic.entry(key.topic).or_default().insert(key.clone()),
        };
        self.by_snapshot.insert((snapshot_at, key));
    }

    fn remove(&mut self, key: SharePartitionKey) {
        self.activity.remove(&key);
        let Some(before) = self.partitions.remove(&key) else { return };
        if let Some(keys) = self.by_topic.get_mut(&key.topic)
            && keys.remove(&key)
            && keys.is_empty()
        {
            self.by_topic.remove(&key.topic);
        }
        self.by_snapshot.remove(&(before.snapshot_at, key));
    }

    fn try_replay(&mut self, at: Position, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let (kind, rest) = split_prefix(key)?;
        match kind {
            ShareSnapshotKey::KEY => {
                let key: ShareSnapshotKey<'_> = codec::decode_exact(rest, 0)?;
                let key = SharePartitionKey {
                    group: key.group_id.to_text().into(),
                    topic: key.topic_id,
                    partition: key.partition,
                };
                let Some(value) = value else {
                    self.remove(key);
                    return Ok(());
                };
                let (version, rest) = split_prefix(value)?;
                let value: ShareSnapshotValue = codec::decode(rest, version)?;
                let before = self.partitions.get(&key);
                let stored = Stored::of(&value, before, at.offset);
                self.insert(key, stored);
            }
            ShareUpdateKey::KEY => {
                let key: ShareUpdateKey<'_> = codec::decode_exact(rest, 0)?;
                let key = SharePartitionKey {
                    group: key.group_id.to_text().into(),
                    topic: key.topic_id,
                    partition: key.partition,
                };
                // Without its snapshot, an update means nothing: the snapshot was cut off, because a later one follows.
                let (Some(value), Some(stored)) = (value, self.partitions.get_mut(&key)) else { return Ok(()) };
                let (version, rest) = split_prefix(value)?;
                let value: ShareUpdateValue = codec::decode(rest, version)?;
                let batches = value.state_batches.iter().map(|batch| StateBatch {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                });
                let batches = batches.collect::<Vec<_>>();
                stored.apply(value.leader_epoch, value.start_offset, value.delivery_complete_count, &batches);
                stored.updates = stored.updates.saturating_add(1);
            }
            _ => {}
        }
        Ok(())
    }
}

struct Decision {
    record: Option<Record>,
    response: Response,
}

impl Decision {
    const fn write(record: Record) -> Self {
        Self { record: Some(record), response: Response::error(ErrorCode::NONE, None) }
    }
}

const fn check(exists: bool) -> Result<(), Refusal> {
    if exists { Ok(()) } else { Err(Refusal::UnknownPartition) }
}

fn check_leader(stored: &Stored, leader_epoch: LeaderEpoch) -> Result<(), Refusal> {
    let is_old = leader_epoch != LeaderEpoch::NONE && leader_epoch < stored.leader_fence;
    if is_old { Err(Refusal::FencedLeader) } else { Ok(()) }
}

fn summary(stored: &Stored) -> Response {
    Response {
        state_epoch: stored.state_epoch,
        leader_epoch: stored.leader_epoch,
        start: stored.start,
        finished: stored.finished,
        ..Response::error(ErrorCode::NONE, None)
    }
}

impl Stored {
    fn of(value: &ShareSnapshotValue, before: Option<&Self>, at: Offset) -> Self {
        let mut batches = Batches::default();
        for batch in &value.state_batches {
            batches.put(&StateBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            });
        }
        Self {
            snapshot_epoch: value.snapshot_epoch,
            state_epoch: value.state_epoch,
            leader_epoch: value.leader_epoch,
            start: value.start_offset,
            finished: value.delivery_complete_count,
            batches,
            created: value.create_timestamp,
            written: value.write_timestamp,
            snapshot_at: at,
            updates: 0,
            leader_fence: before.map_or(value.leader_epoch, |before| before.leader_fence.max(value.leader_epoch)),
        }
    }

    fn apply(&mut self, leader_epoch: LeaderEpoch, start: Offset, finished: i32, batches: &[StateBatch]) {
        if leader_epoch != LeaderEpoch::NONE {
            self.leader_epoch = leader_epoch;
            self.leader_fence = self.leader_fence.max(leader_epoch);
        }
        // A late write must not bring back finished records.
        self.start = self.start.max(start);
        self.finished = finished;
        self.batches.put_all(batches);
        self.batches.cut(self.start);
    }

    fn snapshot(&self) -> ShareSnapshotValue {
        let batches = self.batches.iter().map(|batch| ShareSnapshotStateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        ShareSnapshotValue {
            snapshot_epoch: self.snapshot_epoch,
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start,
            delivery_complete_count: self.finished,
            create_timestamp: self.created,
            write_timestamp: self.written,
            state_batches: batches.collect(),
        }
    }
}

fn snapshot_key(key: &SharePartitionKey) -> Vec<u8> {
    let key = ShareSnapshotKey { group_id: Str::from(&*key.group), topic_id: key.topic, partition: key.partition };
    encoded(ShareSnapshotKey::KEY, &key)
}

fn snapshot_record(key: &SharePartitionKey, value: &ShareSnapshotValue) -> Record {
    Record { key: snapshot_key(key), value: Some(encoded(0, value)) }
}

fn tombstone(key: &SharePartitionKey) -> Record {
    Record { key: snapshot_key(key), value: None }
}

fn encoded<M: Message + Encode>(prefix: i16, message: &M) -> Vec<u8> {
    prefixed(prefix, message, 0).expect("group ids are checked to be storable where they come in")
}

impl Coordinator for ShareCoordinator {
    type Request<'a> = Request<'a>;
    type Response = Response;
    type Change = Change;
    type Effect = Effect;
    type Before = Infallible;

    fn commit_timeout_ms(&self) -> u64 {
        self.config.write_timeout_ms
    }

    fn loaded(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        outcome.changes.push(Change::NextCut(now.mono.plus_ms(self.config.cut_interval_ms.max(1))));
        outcome
    }

    fn handle(&self, now: Now, token: Token, request: Request<'_>) -> Outcome {
        match request {
            Request::Partition { key, exists, body } => match self.decide(&key, exists, &body, now) {
                Err(refusal) => Outcome::answer(token, refusal.response()),
                Ok(Decision { record, response }) => {
                    let mut outcome = Outcome::answer(token, response);
                    if record.is_some()
                        && let Some(activity) = self.activity_after(&key, &body, now.wall)
                    {
                        outcome.changes.push(Change::Activity(key, activity));
                    }
                    outcome.records.extend(record);
                    outcome
                }
            },
            Request::TopicsDeleted(topics) => {
                let mut outcome = Outcome::answer(token, Response::error(ErrorCode::NONE, None));
                let topics = topics.iter().collect::<SortedSet<_>>();
                let deleted = topics.into_iter().filter_map(|topic| self.by_topic.get(topic)).flat_map(SortedSet::iter);
                outcome.records = deleted.map(tombstone).collect();
                outcome
            }
        }
    }

    /// Cuts the log, and replaces old snapshots that hold it back.
    fn on_timeout(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        let mut next = now.mono.plus_ms(self.config.cut_interval_ms.max(1));
        let needed = self.first_needed();
        if needed > self.cut_to {
            outcome.effects.push(Effect::CutLog(needed));
            outcome.changes.push(Change::Cut(needed));
        }
        let partitions = i64::try_from(self.partitions.len()).unwrap_or(i64::MAX);
        if self.end.0 - needed.0 > USELESS_MAX.saturating_add(partitions.saturating_mul(2)) {
            let interval = i64::try_from(self.config.cold_interval_ms).unwrap_or(i64::MAX);
            // Snapshots in the older half of the log hold back most.
            let half = needed.0 + (self.end.0 - needed.0) / 2;
            let is_cold = |stored: &Stored| now.wall.0.saturating_sub(stored.written.0) >= interval;
            let older = self.by_snapshot.iter().take_while(|(at, _)| at.0 < half);
            for (key, stored) in
                older.map(|(_, key)| (key, &self.partitions[key])).filter(|(_, stored)| is_cold(stored))
            {
                if outcome.records.len() >= RECORDS_MAX {
                    next = now.mono.plus_ms(1);
                    break;
                }
                let snapshot = ShareSnapshotValue {
                    snapshot_epoch: stored.snapshot_epoch.wrapping_add(1),
                    write_timestamp: now.wall,
                    ..stored.snapshot()
                };
                outcome.records.push(snapshot_record(key, &snapshot));
            }
        }
        outcome.changes.push(Change::NextCut(next));
        outcome
    }

    fn poll_timeout(&self) -> Option<Monotonic> {
        Some(self.next_cut)
    }

    fn replay(&mut self, at: Position, key: &[u8], value: Option<&[u8]>) {
        self.end = self.end.max(at.offset.plus(1));
        // A record that cannot be read concerns only one share partition.
        let _ = self.try_replay(at, key, value);
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::NextCut(at) => self.next_cut = at,
            Change::Cut(to) => self.cut_to = to,
            Change::Activity(key, activity) => _ = self.activity.insert(key, activity),
        }
    }

    fn unload(self, _: ErrorCode) -> Vec<Completion<Response>> {
        Vec::new()
    }

    fn fail(response: &mut Response, error: ErrorCode) {
        *response = Response::error(error, Some(error.message()));
    }
}

#[cfg(test)]
mod tests;
