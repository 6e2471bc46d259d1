//! One connection to a leader: its partitions, their fetch session, and the request in progress.
//!
//! After a response, each partition says where it continues, and the next request waits for all of them. Some may have
//! to sync first, because the leader takes the offset in a request as an acknowledgement. Such partitions have links of
//! their own.
//!
//! After an error, a partition pauses for `replica.fetch.backoff.ms`. If a whole request fails, all partitions of the
//! link do. A change of the metadata ends the pause, because there may be a new leader, or the old one may be back. If
//! two nodes only disagree about who leads, one of them will get the newer metadata in a moment, so the first pauses
//! are short.
//!
//! A [throttled](crate::replication_quotas) replica pauses too, until its broker may fetch more.
//!
//! Truncation needs no request of its own: every broker that can join a cluster without ZooKeeper compares epochs in
//! Fetch (KIP-595), and knows topics by their ids (version 13).

use std::{sync::Arc, task::Waker};

use protocol::{
    ErrorCode, bugs,
    messages::{
        fetch::FetchRequest,
        list_offsets::ListOffsetsRequest,
        offset_for_leader_epoch::{OffsetForLeaderEpochRequest, OffsetForLeaderTopicResult},
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset},
};
use replication::follower::{
    Position,
    fetch_size::{FetchSize, Response},
    session::FetchSession,
};
use server_common::{
    Cause, Destination, NoResponse, Operation, Outbox, PendingResponse, Purpose, RawResponse, RequestSlot,
};
use storage::AppendError;

use super::{
    FetcherConfig, Key,
    messages::{self, Offsets},
    pauses::Pauses,
    rescue::Progress,
    sizing::Sizing,
    traffic::Traffic,
};
use crate::{
    ReplicaManager,
    partition::{
        Partition,
        follower::{FetchOutcome, NextFetch, PauseReason},
    },
    remote_log::TierState,
};

const LOG_TARGET: &str = "milena_broker::replicas::fetcher::link";

/// Partitions that have changed: `Some` if they use this link from now on, `None` if they no longer do.
pub(super) type PartitionChanges = SortedMap<Key, Option<Arc<Partition>>>;

/// The first version of Fetch that names topics by id.
const BY_ID: i16 = 13;

/// After how long to ask for a sync again: the disk may have had no space for the last one.
const SYNC_AGAIN_MS: u64 = 1000;

/// How long the other partitions of a link wait for the sync of one.
const SYNC_OVERDUE_MS: u64 = 500;

/// How long a partition pauses while its log directory blocks writes.
const STALL_PAUSE_MS: u64 = 250;

/// What a link needs to do its work.
pub(super) struct LinkContext<'a> {
    pub(super) replicas: &'a ReplicaManager,
    pub(super) outbox: &'a Outbox,
    pub(super) broker_epoch: i64,
    pub(super) settings: FetcherConfig,
    /// Wakes the link.
    pub(super) waker: &'a Waker,
    pub(super) now: Now,
}

impl LinkContext<'_> {
    fn initial_size(&self, leader: BrokerId) -> FetchSize {
        let leader_dirs = self.replicas.metadata_cache.image().cluster.broker(leader).map_or(1, |it| it.log_dirs.len());
        self.settings.fetch_size.shared_by(self.settings.fanout.links_per_fetcher(leader_dirs))
    }
}

/// The request in progress.
#[derive(Debug)]
enum Request {
    /// Asks for records, at this time.
    Fetch(Monotonic),
    /// Asks where the logs of these partitions end.
    Ends(SortedMap<Key, Position>),
    /// Asks where they begin. The ends are known.
    Starts(SortedMap<Key, (Position, Offset)>),
    /// Asks from which offset on the leader has these partitions on its disk.
    LocalStarts(SortedMap<Key, Moved>),
    /// Asks for the leader epoch of the record before that offset, whose own epoch is known.
    EpochsBefore(SortedMap<Key, (Moved, Offset, LeaderEpoch)>),
}

/// A partition whose next records the leader has only in the remote store.
#[derive(Clone, Copy, Debug)]
struct Moved {
    asked: Position,
    /// The start of the leader's log.
    log_start: Offset,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Link {
    leader: BrokerId,
    destination: Destination,
    partitions: SortedMap<Key, Arc<Partition>>,
    session: FetchSession,
    /// Partitions that must say where they continue, before the next request.
    changed: SortedSet<Key>,
    /// Partitions that continue after a sync, which was asked for.
    syncing: SortedSet<Key>,
    /// Since when the link has been waiting for syncs.
    waits_since: Option<Monotonic>,
    /// Partitions whose sync takes so long that the others fetch without them.
    overdue: SortedSet<Key>,
    /// When to ask for those syncs again.
    sync_again: Monotonic,
    /// Partitions that pause until then, after an error or because of a throttle.
    resting: Pauses,
    /// How many times in a row the leader and this node have disagreed about who leads.
    disagreed: SortedMap<Key, u32>,
    /// Why partitions cannot go on. Each reason is logged once.
    stuck: SortedMap<Key, String>,
    /// Partitions whose fetch was out of range. The leader has to say where their logs begin and end.
    lost: SortedMap<Key, Position>,
    /// Partitions that have to begin behind what is only in the remote store.
    moved: SortedMap<Key, Moved>,
    /// Backs off after the leader did not respond, or rejected a request.
    slot: RequestSlot<Request>,
    /// Whether the leader refused the last request as a whole.
    is_refused: bool,
    /// Whether the leader did not respond to the last request.
    is_silent: bool,
    /// How many requests for records it has sent.
    pub(super) fetches: u64,
    /// Which partition the worker is in.
    pub(super) progress: Arc<Progress>,
    traffic: SortedMap<Key, Traffic>,
    /// `None` until the first response, and again after a request has failed.
    sizing: Option<Sizing>,
}

impl Link {
    pub(super) fn new(leader: BrokerId, index: usize) -> Self {
        Self {
            leader,
            destination: Destination::Broker { id: leader, purpose: Purpose::Fetch(index) },
            partitions: SortedMap::new(),
            session: FetchSession::default(),
            changed: SortedSet::new(),
            syncing: SortedSet::new(),
            waits_since: None,
            overdue: SortedSet::new(),
            sync_again: Monotonic::default(),
            resting: Pauses::default(),
            disagreed: SortedMap::new(),
            stuck: SortedMap::new(),
            lost: SortedMap::new(),
            moved: SortedMap::new(),
            slot: RequestSlot::default(),
            is_refused: false,
            is_silent: false,
            fetches: 0,
            progress: Arc::default(),
            traffic: SortedMap::new(),
            sizing: None,
        }
    }

    /// Whether the link has no partitions and no request in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.partitions.is_empty() && !self.slot.is_in_flight()
    }

    /// Does everything that is possible without waiting.
    ///
    /// # Returns
    /// When to call this again, unless the link is woken earlier.
    pub(super) fn step(&mut self, changes: PartitionChanges, around: &LinkContext<'_>) -> Option<Monotonic> {
        for (key, partition) in changes {
            self.clear_failure(key, around);
            match partition {
                Some(partition) => {
                    self.partitions.insert(key, partition);
                    self.slot.end_backoff();
                }
                None => {
                    self.partitions.remove(&key);
                    self.traffic.remove(&key);
                }
            }
            self.resting.remove(key);
            self.disagreed.remove(&key);
            self.changed.insert(key);
        }
        loop {
            while let Some((response, request)) = self.slot.poll(around.now.mono, around.waker) {
                self.take(request, response, around);
            }
            if !self.slot.is_ready(around.now.mono) {
                return self.slot.next_deadline(true);
            }
            if let Err(due) = self.ask_next(around) {
                return due;
            }
        }
    }

    /// Sends the next request. If it cannot, returns when to try again: some partitions may not be ready, or there are
    /// none.
    fn ask_next(&mut self, around: &LinkContext<'_>) -> Result<(), Option<Monotonic>> {
        let now = around.now.mono;
        if bugs::on("one-failure-stops-the-fetcher") && self.resting.next_end().is_some() {
            return Err(None);
        }
        while let Some(key) = self.resting.pop_ended(now) {
            self.changed.insert(key);
        }
        if self.sync_again <= now {
            self.changed.append(&mut self.syncing);
            self.sync_again = now.plus_ms(SYNC_AGAIN_MS);
        }
        for key in std::mem::take(&mut self.changed) {
            self.look_at(key, around);
        }
        if self.progress.is_replaced() {
            return Err(None);
        }
        if !self.syncing.is_empty() {
            let until = self.waits_since.get_or_insert(now).plus_ms(SYNC_OVERDUE_MS);
            if now < until {
                return Err(Some(self.sync_again.min(until)));
            }
            for key in std::mem::take(&mut self.syncing) {
                self.overdue.insert(key);
                self.rest_until_synced(key, now);
            }
        }
        self.waits_since = None;
        if !self.lost.is_empty() {
            let asked = std::mem::take(&mut self.lost);
            let request = self.list_offsets(asked.iter(), messages::END, around);
            self.slot.send(request, Request::Ends(asked));
        } else if !self.moved.is_empty() {
            let skips_all =
                |moved: &Moved| around.settings.begins_behind_all_copies && moved.asked.offset <= moved.log_start;
            // A request has one question. The others get theirs with the next one.
            let (new, old): (SortedMap<_, _>, SortedMap<_, _>) =
                std::mem::take(&mut self.moved).into_iter().partition(|(_, moved)| skips_all(moved));
            let (asked, timestamp) = if new.is_empty() {
                (old, messages::LOCAL_START)
            } else {
                self.moved = old;
                (new, messages::NEXT_TO_COPY)
            };
            let positions = asked.iter().map(|(key, moved)| (key, &moved.asked));
            let request = self.list_offsets(positions, timestamp, around);
            self.slot.send(request, Request::LocalStarts(asked));
        } else if !self.session.is_empty() {
            let replica = around.replicas.metadata_cache.broker_id();
            let size = self.sizing.as_ref().map_or_else(|| around.initial_size(self.leader), Sizing::size);
            let request = messages::fetch(self.session.request(), replica, around.broker_epoch, size, &around.settings);
            let asked = around.outbox.send(self.destination, request, around.settings.deadline(now));
            self.slot.send(asked, Request::Fetch(now));
            self.fetches += 1;
        } else {
            return Err(self.resting.next_end());
        }
        Ok(())
    }

    /// Asks a partition where it continues.
    fn look_at(&mut self, key: Key, around: &LinkContext<'_>) {
        let (is_syncing, is_overdue) = (self.syncing.remove(&key), self.overdue.remove(&key));
        let Some(partition) = self.partitions.get(&key).filter(|_| !self.resting.contains(key)) else {
            self.lost.remove(&key);
            self.moved.remove(&key);
            return self.session.leave(key);
        };
        if partition.would_block_writer() {
            return self.rest_while_stalled(key, around.now.mono);
        }
        let Some(_entered) = self.progress.enter(key) else { return };
        match partition.next_fetch() {
            NextFetch::At(wanted) => match around.replicas.record_fetched_bytes(partition, 0, around.now.mono) {
                Some(until) => {
                    self.resting.insert(key, until);
                    self.session.leave(key);
                }
                None => self.session.want(key, wanted),
            },
            NextFetch::AfterSync if is_overdue => {
                around.replicas.request_sync(partition);
                self.overdue.insert(key);
                self.rest_until_synced(key, around.now.mono);
            }
            NextFetch::AfterSync => {
                self.syncing.insert(key);
                if !is_syncing {
                    around.replicas.request_sync(partition);
                }
            }
            NextFetch::Nowhere => self.session.leave(key),
        }
    }

    /// The end of the sync notifies the link, which ends the pause.
    fn rest_until_synced(&mut self, key: Key, now: Monotonic) {
        self.resting.insert(key, now.plus_ms(SYNC_AGAIN_MS));
        self.session.leave(key);
    }

    /// Each partition of a stalled directory would block the link until it is [rescued](super::rescue).
    fn rest_while_stalled(&mut self, key: Key, now: Monotonic) {
        self.resting.insert(key, now.plus_ms(STALL_PAUSE_MS));
        self.session.leave(key);
    }

    fn take(&mut self, request: Request, response: Result<RawResponse, NoResponse>, around: &LinkContext<'_>) {
        let taken = match (request, &response) {
            (Request::Fetch(sent), Ok(response)) => self.take_fetched(response, sent, around),
            (Request::Ends(asked), Ok(response)) => self.take_ends(asked, response, around),
            (Request::Starts(asked), Ok(response)) => self.take_starts(asked, response, around),
            (Request::LocalStarts(asked), Ok(response)) => self.take_local_starts(asked, response, around),
            (Request::EpochsBefore(asked), Ok(response)) => self.take_epochs_before(asked, response, around),
            (_, Err(error)) => Err(*error),
        };
        let was_silent = std::mem::replace(&mut self.is_silent, taken.is_err());
        if was_silent && taken.is_ok() {
            tracing::info!(
                target: LOG_TARGET, leader = %self.leader,
                "a leader is responding to replica fetches again"
            );
        }
        if let Err(error) = taken {
            if !was_silent {
                tracing::info!(
                    target: LOG_TARGET, leader = %self.leader, %error,
                    "a leader is not responding to replica fetches"
                );
            }
            self.session.lost();
            self.sizing = None;
            self.slot.back_off_until(around.settings.after_error(around.now.mono));
        }
    }

    fn take_fetched(&mut self, raw: &RawResponse, sent: Monotonic, around: &LinkContext<'_>) -> Result<(), NoResponse> {
        if raw.version() < BY_ID {
            return Err(NoResponse::Unsupported);
        }
        let response = raw.read::<FetchRequest<'_>>()?;
        let named = messages::by_key(&response.responses)
            .map(|(key, data)| (key, data.records.as_ref().is_some_and(|records| !records.is_empty())));
        if !self.session.answered(response.error_code, response.session_id, named) {
            tracing::debug!(
                target: LOG_TARGET, leader = %self.leader, code = %response.error_code,
                "resetting a fetch session"
            );
            // A single refusal is normal, for example after a restart of the leader.
            if std::mem::replace(&mut self.is_refused, true) {
                self.slot.back_off_until(around.settings.after_error(around.now.mono));
            }
            return Ok(());
        }
        self.is_refused = false;
        let mut received = Response { round_trip: around.now.mono.since(sent), ..Response::default() };
        for (key, data) in messages::by_key(&response.responses) {
            let Some(partition) = self.partitions.get(&key) else { continue };
            let bytes = messages::leader_response(data).records.len();
            received.bytes += bytes;
            received.partition_bytes = received.partition_bytes.max(bytes);
            if bytes > 0 && received.throttle.is_none() {
                received.throttle = around.replicas.follower_rate(partition).map(|rate| rate.unsigned_abs() as usize);
            }
            let Some(asked) = self.session.asked(key).map(|wanted| wanted.position) else { continue };
            if partition.would_block_writer() {
                self.rest_while_stalled(key, around.now.mono);
                continue;
            }
            let Some(entered) = self.progress.enter(key) else { break };
            let (fetched, effects) =
                partition.handle_fetch_response(asked, &messages::leader_response(data), around.now);
            drop(entered);
            around.replicas.apply_effects(partition, effects);
            self.note(key, asked, fetched, around);
        }
        let replicas = around.replicas;
        let initial = || Sizing::new(around.initial_size(self.leader), &replicas.fetchers.extra_bytes);
        let sizing = self.sizing.get_or_insert_with(initial);
        sizing.adapt(&received, replicas.config.machine.extra_fetch_bytes());
        Ok(())
    }

    /// The name of a partition, for the log.
    fn name(&self, key: Key) -> String {
        self.partitions.get(&key).map_or_else(String::new, |partition| format!("{}-{}", partition.topic(), key.1))
    }

    /// Handles the result of a response for one partition.
    fn note(&mut self, key: Key, asked: Position, fetched: FetchOutcome, around: &LinkContext<'_>) {
        self.changed.insert(key);
        let why = match fetched {
            FetchOutcome::Appended(bytes) => {
                around.replicas.fetchers.bytes.add(bytes as u64);
                if let Some(partition) = self.partitions.get(&key) {
                    // Before the next request, `look_at` checks whether the partition has to pause.
                    _ = around.replicas.record_fetched_bytes(partition, bytes as u64, around.now.mono);
                    let (traffic, was_busy) = (self.traffic.entry(key).or_default(), partition.is_busy());
                    if traffic.is_busy(bytes, was_busy, &around.settings, around.now.mono) != was_busy {
                        partition.set_busy(!was_busy);
                        around.replicas.fetchers.refresh(partition, around.settings.fanout);
                    }
                }
                self.disagreed.remove(&key);
                if self.clear_failure(key, around) {
                    protocol::mark!("replication.follower-resumes");
                    tracing::info!(
                        target: LOG_TARGET, partition = %self.name(key), leader = %self.leader,
                        "a follower resumed fetching"
                    );
                }
                return;
            }
            FetchOutcome::Truncated(committed) => {
                around.replicas.fetchers.revoked.add(committed);
                return;
            }
            FetchOutcome::Stale => return,
            FetchOutcome::AskForOffsets => {
                self.lost.insert(key, asked);
                return;
            }
            FetchOutcome::Moved(log_start) => {
                self.moved.insert(key, Moved { asked, log_start });
                return;
            }
            FetchOutcome::BackOff(why) => why,
        };
        let partition = self.name(key);
        let until = match why {
            PauseReason::Leader(
                ErrorCode::NOT_LEADER_OR_FOLLOWER
                | ErrorCode::FENCED_LEADER_EPOCH
                | ErrorCode::UNKNOWN_LEADER_EPOCH
                | ErrorCode::UNKNOWN_TOPIC_ID
                | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ) => {
                tracing::debug!(
                    target: LOG_TARGET, %partition, leader = %self.leader, %why,
                    "a follower is waiting for a metadata update"
                );
                let times = self.disagreed.entry(key).or_default();
                *times += 1;
                around.settings.after_disagreement(*times, around.now.mono)
            }
            _ => {
                self.record_failure(key, &why, around);
                let why = why.to_string();
                if self.stuck.get(&key) != Some(&why) {
                    tracing::warn!(
                        target: LOG_TARGET, %partition, leader = %self.leader, %why,
                        "a follower failed to replicate; retrying"
                    );
                    self.stuck.insert(key, why);
                }
                around.settings.after_error(around.now.mono)
            }
        };
        self.resting.insert(key, until);
    }

    fn record_failure(&self, key: Key, why: &PauseReason, around: &LinkContext<'_>) {
        let error = match why {
            // Full or failed disks, corrupt logs and remote storage have diagnoses of their own.
            PauseReason::Leader(ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE)
            | PauseReason::Log(AppendError::DiskFull | AppendError::Offline(_)) => return,
            PauseReason::Leader(ErrorCode::NONE) => ErrorCode::UNKNOWN_SERVER_ERROR,
            PauseReason::Leader(error) => *error,
            PauseReason::Damaged(_) => ErrorCode::CORRUPT_MESSAGE,
            PauseReason::Log(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        };
        if let Some(partition) = self.partitions.get(&key) {
            let operation = Operation::ReplicatePartition(partition.name());
            around.replicas.failures.record_failure(operation, Cause::new(error, why), around.now.mono);
        }
    }

    /// Returns whether the partition was failing.
    fn clear_failure(&mut self, key: Key, around: &LinkContext<'_>) -> bool {
        let was_failing = self.stuck.remove(&key).is_some();
        if was_failing && let Some(partition) = self.partitions.get(&key) {
            around.replicas.failures.clear(&Operation::ReplicatePartition(partition.name()));
        }
        was_failing
    }

    /// Asks the leader where logs begin or end.
    fn list_offsets<'a>(
        &self,
        positions: impl Iterator<Item = (&'a Key, &'a Position)>,
        timestamp: protocol::types::Timestamp,
        around: &LinkContext<'_>,
    ) -> PendingResponse {
        let named = positions.filter_map(|(key, position)| {
            let partition = self.partitions.get(key)?;
            Some((partition.topic().to_owned(), key.1, position.epoch))
        });
        let replica = around.replicas.metadata_cache.broker_id();
        let request = messages::list_offsets(named, replica, timestamp, &around.settings);
        around.outbox.send(self.destination, request, around.settings.deadline(around.now.mono))
    }

    fn take_ends(
        &mut self,
        asked: SortedMap<Key, Position>,
        raw: &RawResponse,
        around: &LinkContext<'_>,
    ) -> Result<(), NoResponse> {
        let response = raw.read::<ListOffsetsRequest<'_>>()?;
        let (offsets, mut ends) = (Offsets::new(&response), SortedMap::new());
        for (key, position) in asked {
            match self.partitions.get(&key).map(|partition| offsets.of(partition.topic(), partition.index())) {
                Some(Ok(end)) => _ = ends.insert(key, (position, end)),
                Some(Err(code)) => self.note(key, position, FetchOutcome::BackOff(PauseReason::Leader(code)), around),
                None => {}
            }
        }
        if !ends.is_empty() {
            let positions = ends.iter().map(|(key, (position, _))| (key, position));
            let request = self.list_offsets(positions, messages::START, around);
            self.slot.send(request, Request::Starts(ends));
        }
        Ok(())
    }

    fn take_starts(
        &mut self,
        asked: SortedMap<Key, (Position, Offset)>,
        raw: &RawResponse,
        around: &LinkContext<'_>,
    ) -> Result<(), NoResponse> {
        let response = raw.read::<ListOffsetsRequest<'_>>()?;
        let offsets = Offsets::new(&response);
        for (key, (position, end)) in asked {
            let Some(partition) = self.partitions.get(&key) else { continue };
            let fetched = match offsets.of(partition.topic(), partition.index()) {
                Ok(start) => {
                    let Some(_entered) = self.progress.enter(key) else { break };
                    let (fetched, effects) = partition.handle_out_of_range(position, start, end, around.now);
                    around.replicas.apply_effects(partition, effects);
                    fetched
                }
                Err(code) => FetchOutcome::BackOff(PauseReason::Leader(code)),
            };
            self.note(key, position, fetched, around);
        }
        Ok(())
    }

    fn take_local_starts(
        &mut self,
        asked: SortedMap<Key, Moved>,
        raw: &RawResponse,
        around: &LinkContext<'_>,
    ) -> Result<(), NoResponse> {
        let response = raw.read::<ListOffsetsRequest<'_>>()?;
        let (offsets, mut starts) = (Offsets::new(&response), SortedMap::new());
        for (key, moved) in asked {
            let Some(partition) = self.partitions.get(&key) else { continue };
            match offsets.with_epoch(partition.topic(), partition.index()) {
                Ok((from, epoch)) => _ = starts.insert(key, (moved, from, epoch)),
                Err(code) => self.note(key, moved.asked, FetchOutcome::BackOff(PauseReason::Leader(code)), around),
            }
        }
        if !starts.is_empty() {
            let named = starts.iter().filter_map(|(key, (moved, _, epoch))| {
                let partition = self.partitions.get(key)?;
                Some((partition.topic().to_owned(), key.1, moved.asked.epoch, LeaderEpoch(epoch.0 - 1)))
            });
            let request = messages::ends_of_epochs(named, around.replicas.metadata_cache.broker_id());
            let deadline = around.settings.deadline(around.now.mono);
            let request = around.outbox.send(self.destination, request, deadline);
            self.slot.send(request, Request::EpochsBefore(starts));
        }
        Ok(())
    }

    fn take_epochs_before(
        &mut self,
        asked: SortedMap<Key, (Moved, Offset, LeaderEpoch)>,
        raw: &RawResponse,
        around: &LinkContext<'_>,
    ) -> Result<(), NoResponse> {
        let response = raw.read::<OffsetForLeaderEpochRequest<'_>>()?;
        let of_topic = |topic: &OffsetForLeaderTopicResult<'_>| {
            let name = topic.topic.to_text().into_owned();
            topic.partitions.clone().into_iter().map(move |end| ((name.clone(), end.partition), end))
        };
        let ends = response.topics.iter().flat_map(of_topic).collect::<SortedMap<_, _>>();
        for (key, (Moved { asked, log_start }, from, epoch)) in asked {
            let Some(partition) = self.partitions.get(&key) else { continue };
            let Some(before) = ends.get(&(partition.topic().to_owned(), key.1)) else { continue };
            if before.error_code != ErrorCode::NONE {
                self.note(key, asked, FetchOutcome::BackOff(PauseReason::Leader(before.error_code)), around);
                continue;
            }
            // The epoch before ends where this one begins. If that is further back, the record before is of this epoch,
            // too.
            let epoch = if before.end_offset == from && before.leader_epoch >= LeaderEpoch(0) {
                before.leader_epoch
            } else {
                epoch
            };
            let state = TierState { asked: Some(asked), log_start, from, epoch };
            around.replicas.remote.request_tier_state(partition.key(), state);
            // It is woken once it has begun.
            self.resting.insert(key, around.settings.after_error(around.now.mono));
            self.changed.insert(key);
        }
        Ok(())
    }
}
