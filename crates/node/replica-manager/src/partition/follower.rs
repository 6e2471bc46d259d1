//! What a partition does while this node follows its leader: it appends what the leader has, and truncates what the
//! leader does not have.
//!
//! The [fetcher](crate::fetcher) sends the requests, and passes each response on to the partition. A response
//! counts only if the log still ends where the request said, and the leader still leads in that epoch; both are checked
//! under the lock.
//!
//! The leader counts records as copied once the follower asks for the next ones. If records have to survive a power
//! cut, the follower therefore syncs them before it fetches more.
//!
//! Source: Kafka `ReplicaFetcherThread.processPartitionData`, `Partition.appendRecordsToFollowerOrFutureReplica`,
//! `Partition.truncateTo`.

use std::sync::atomic::Ordering;

use metadata::{config::topic::Durability, topic_name::has_state_of_brokers};
use protocol::{
    ErrorCode, bugs,
    records::{BatchError, next_stored},
    types::{BrokerId, LeaderEpoch, Now, Offset, Timestamp},
};
use replication::{
    follower::{
        self, EpochEnd, Next, Position,
        compacted::{LeaderLog, Verdict},
        session::Wanted,
    },
    repair,
};
use storage::CopyEnd;

use super::{
    OpenPartition, Partition, PartitionConfig, PartitionEffects, PartitionState, State, role::Role, save_source_basis,
};

const LOG_TARGET: &str = "milena_broker::replicas::partition::following";

/// What the leader answered for one partition.
#[derive(Clone, Copy, Debug)]
pub struct LeaderResponse<'a> {
    /// The error, or none.
    pub error: ErrorCode,
    /// Where the follower's last epoch ends in the leader's log, if the logs differ.
    pub diverging: Option<EpochEnd>,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The start of the leader's log.
    pub log_start: Offset,
    /// How far all replicas have compacted their logs; -1 if the leader does not say.
    pub cleaned_by_all: Offset,
    /// How far the leader's log is purged of tombstones and markers; -1 if it does not say.
    pub purged: Offset,
    /// How far the leader's own log is compacted; -1 if it does not say. That can be below `purged` after a repair, or
    /// a copy from Apache Kafka.
    pub cleaned: Offset,
    /// See [`follower::compacted`]. Apache Kafka and earlier releases do not report it.
    pub compaction_basis: Option<EpochEnd>,
    /// See [`LeaderLog::repair_count`].
    pub repair_count: i32,
    /// Batches; the last one may be incomplete.
    pub records: &'a [u8],
}

/// Where a partition continues to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextFetch {
    /// At this position.
    At(Wanted),
    /// At the end of its log, after a sync: see [`ReplicaManager::request_sync`](crate::ReplicaManager::request_sync).
    AfterSync,
    /// Nowhere: it has no leader to follow, its log has failed, or it gives way because the disk is full.
    Nowhere,
}

/// The result of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    /// This many bytes were appended. The partition can fetch again.
    Appended(usize),
    /// The log was truncated, and lost this many committed offsets. The partition can fetch again.
    Truncated(u64),
    /// The partition has changed since it sent the request. The response does not count.
    Stale,
    /// The fetch was out of range. Ask the leader where its log begins and ends, and pass that to
    /// [`Partition::handle_out_of_range`].
    AskForOffsets,
    /// The leader has what comes next only in the remote store, and its log begins at this offset. Find out where its
    /// disk begins, and pass that to [`RemoteLog::request_tier_state`](crate::remote_log::RemoteLog).
    Moved(Offset),
    /// The partition has to wait before it fetches again.
    BackOff(PauseReason),
}

/// Why a partition has to wait before it fetches again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PauseReason {
    /// The leader returned this code. `NONE` means that its response contradicts itself.
    Leader(ErrorCode),
    /// The first batch is damaged or does not belong here.
    Damaged(String),
    /// The records cannot be written.
    Log(storage::AppendError),
}

impl std::fmt::Display for PauseReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Leader(ErrorCode::NONE) => f.write_str("the leader's response is inconsistent"),
            Self::Leader(code) => write!(f, "the leader returned {code}"),
            Self::Damaged(reason) => write!(f, "invalid response from the leader: {reason}"),
            Self::Log(error) => error.fmt(f),
        }
    }
}

/// Where a replica gets its records, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchSource {
    pub leader: BrokerId,
    /// See [`PartitionState::leader_dir`].
    pub leader_dir: usize,
    /// The position of the replica's directory in `log.dirs`.
    pub dir: usize,
    /// Whether the replica syncs records before it fetches more.
    pub syncs: bool,
    /// Whether a reassignment is copying the partition to this node.
    pub is_copied: bool,
    /// Whether the replica gets megabytes in a second.
    pub is_busy: bool,
}

/// A follower that is throttled must not count as absent, or it would start over forever.
const ABSENCE_MIN_MS: i64 = 300_000;

/// Whether a follower of a compacted log has been away for longer than `delete.retention.ms`. Apache Kafka and earlier
/// releases do not say how far they have purged, so this is the only sign that it may have missed tombstones.
#[derive(Debug, Default)]
pub(super) struct Absence {
    last_response: Option<Timestamp>,
    /// Stays set until the follower has caught up.
    was_long: bool,
}

impl PartitionState {
    /// The leader to follow, if there is one and it is another broker.
    fn followed(&self) -> Option<BrokerId> {
        self.leader.filter(|_| !self.is_leader)
    }
}

impl PartitionConfig {
    /// How many unsynced records a follower may have when it fetches more. `None` means no limit.
    fn unsynced_max(&self, topic: &str) -> Option<i64> {
        let is_strict = has_state_of_brokers(topic) || self.topic.durability == Durability::PowerLoss;
        match self.topic.flush_messages {
            _ if is_strict => Some(0),
            i64::MAX => None,
            count => Some(count.max(1) - 1),
        }
    }
}

impl OpenPartition {
    /// The end of the log, if this replica has a leader to follow.
    pub(super) fn position(&self) -> Option<Position> {
        if self.state.followed().is_none() || !self.log.is_usable() {
            return None;
        }
        let last_epoch = self.log.epochs().latest().unwrap_or(LeaderEpoch::NONE);
        Some(Position { epoch: self.state.epoch, offset: self.log.end(), last_epoch })
    }

    /// Whether an answer to a fetch at `asked` still counts.
    fn is_at(&self, asked: Position) -> bool {
        self.position().is_some_and(|position| position == asked || bugs::on("late-answer-counts"))
    }

    /// Whether the records of a response may be appended to this log: see [`follower::compacted`].
    fn check_compaction(&mut self, response: &LeaderResponse<'_>, now: Now) -> Verdict {
        if !self.log.config().compact {
            return Verdict::Clean;
        }
        if response.purged < Offset::ZERO {
            return if self.has_missed_tombstones(response, now) { Verdict::Outdated } else { Verdict::Clean };
        }
        let LeaderResponse { purged, repair_count, cleaned, .. } = *response;
        let leader = LeaderLog { epoch: self.state.epoch, purged, repair_count, is_clean: cleaned >= purged };
        let offsets = self.log.start()..self.log.end();
        let verdict = self.copy.check(&offsets, self.log.purged_offset(), leader);
        if verdict == Verdict::Clean && offsets.end < purged {
            self.log.note_purged(purged);
        }
        verdict
    }

    /// Judges by [`Absence`], for a leader that does not report how far it has purged.
    fn has_missed_tombstones(&mut self, response: &LeaderResponse<'_>, now: Now) -> bool {
        let (end, log) = (self.log.end(), &self.log);
        // Earlier releases keep tombstones until all replicas have them.
        if response.cleaned_by_all >= Offset::ZERO {
            return false;
        }
        let newest = || log.segments_from(log.start()).ok()?.iter().filter(|it| it.size > 0).map(|it| it.newest).max();
        let since = self.absence.last_response.replace(now.wall).or_else(newest).unwrap_or(now.wall);
        self.absence.was_long |=
            now.wall.0.saturating_sub(since.0) > log.config().delete_retention_ms.max(ABSENCE_MIN_MS);
        self.absence.was_long &= end < response.high_watermark && log.start() < end;
        self.absence.was_long && repair::is_compacted(response.records, end)
    }

    /// Advances the log start toward the leader's, as far as the log is committed. `None` if it has not moved.
    fn follow_start(&mut self, leader_start: Offset) -> Option<PartitionEffects> {
        let (start, new_start) = (self.log.start(), leader_start.min(self.role.high_watermark()));
        if new_start <= start || self.log.advance_start(new_start).is_err() {
            return None;
        }
        self.saved_start.get_or_insert(start);
        self.waiters.mark_changed();
        Some(PartitionEffects { log_start_moved: true, ..PartitionEffects::default() })
    }

    pub(super) fn must_sync(&self, config: &PartitionConfig, topic: &str) -> bool {
        config.unsynced_max(topic).is_some_and(|max| self.log.end().0 - self.log.durable().0 > max)
    }
}

/// How many of these bytes are intact batches of epochs up to `epoch`, and the flaw of the next batch, if it has one.
///
/// A leader may lose its leadership, and get records of the next leader, while it still sends a response (KAFKA-18723).
fn intact(records: &[u8], epoch: LeaderEpoch) -> (usize, Option<String>) {
    let mut rest = records;
    let flaw = loop {
        match next_stored(rest) {
            Ok(Some((batch, _)))
                if batch.header().partition_leader_epoch > epoch && !bugs::on("answer-of-two-leaders") =>
            {
                break None;
            }
            Ok(Some((batch, behind))) if batch.crc_is_valid() => rest = behind,
            Ok(Some((batch, _))) => {
                break Some(format!("checksum mismatch in the batch at offset {}", batch.header().base_offset));
            }
            Ok(None) | Err(BatchError::Short { .. }) => break None,
            Err(error) => break Some(error.to_string()),
        }
    };
    (records.len() - rest.len(), flaw)
}

impl Partition {
    /// How many committed records this replica lacked at the leader's last response. `None` if it has no leader to
    /// follow.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        self.fetch_source().map(|_| self.lag.load(Ordering::Relaxed))
    }

    /// The leader to follow; `None` if there is none.
    #[must_use]
    pub fn fetch_source(&self) -> Option<FetchSource> {
        let (leader, leader_dir, is_copied) =
            self.with_assigned_state(|term| (term.followed(), term.leader_dir, term.is_added));
        let (syncs, is_busy) = (self.config.load().unsynced_max(&self.topic).is_some(), self.is_busy());
        let dir = self.dir.load().as_ref().and_then(|dir| dir.position).unwrap_or(0);
        Some(FetchSource { leader: leader.filter(|_| !self.is_offline())?, leader_dir, dir, syncs, is_copied, is_busy })
    }

    /// See [`FetchSource::is_busy`].
    pub(crate) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    pub(crate) fn set_busy(&self, is_busy: bool) {
        self.is_busy.store(is_busy, Ordering::Relaxed);
    }

    /// Where to continue to fetch.
    #[must_use]
    pub fn next_fetch(&self) -> NextFetch {
        self.open();
        let config = self.config.load();
        let state = self.lock();
        let State::Open(inner) = &*state else { return NextFetch::Nowhere };
        match inner.position() {
            _ if self.is_offline() || self.is_withdrawn() => NextFetch::Nowhere,
            None => NextFetch::Nowhere,
            Some(_) if inner.must_sync(&config, &self.topic) => NextFetch::AfterSync,
            // With its saved start, the leader would not see that the log is blank. The checkpoint wakes the fetcher.
            Some(Position { offset, last_epoch, .. })
                if inner.saved_start.is_some() && follower::is_blank(inner.log.start()..offset, last_epoch) =>
            {
                NextFetch::Nowhere
            }
            Some(position) => {
                // The leader answers DeleteRecords by it.
                let log_start = inner.saved_start.into_iter().fold(inner.log.start(), Offset::min);
                let (cleaned_offset, compaction_basis) = (inner.cleaned_offset(), inner.unreached_basis());
                NextFetch::At(Wanted { position, log_start, cleaned_offset, compaction_basis })
            }
        }
    }

    /// Notes that a checkpoint has this start of the log. Returns `false` if the start has moved on meanwhile.
    pub(crate) fn start_is_saved(&self, start: Offset) -> bool {
        let mut inner = self.lock_log();
        inner.saved_start = inner.saved_start.map(|_| start).filter(|start| *start < inner.log.start());
        inner.saved_start.is_none()
    }

    /// Takes the leader's answer to a fetch at `asked`.
    pub fn handle_fetch_response(
        &self,
        asked: Position,
        response: &LeaderResponse<'_>,
        now: Now,
    ) -> (FetchOutcome, PartitionEffects) {
        // Check the batches before taking the lock, because it takes time.
        let (size, flaw) = intact(response.records, asked.epoch);
        let mut guard = self.lock_log();
        let inner = &mut *guard;
        if !inner.is_at(asked) {
            return (FetchOutcome::Stale, PartitionEffects::default());
        }
        if bugs::on("commits-before-it-truncates") {
            _ = self.take_watermarks(inner, response);
        }
        let own = |epoch| inner.log.epochs().end_offset_for(epoch, inner.log.end()).map(EpochEnd::from);
        let is_basis_lost =
            response.diverging.zip(inner.unreached_basis()).is_some_and(|(leader, basis)| leader.falls_short_of(basis));
        let next = match follower::fetched(asked, response.error, response.diverging, own) {
            // The leader no longer has the epochs that would show the divergence.
            Next::Append if asked.offset == response.log_start && inner.has_missed_truncation() => {
                Next::StartAt(response.log_start)
            }
            // A replica that lacks committed records cannot be elected, so its end may go back.
            Next::Append if response.high_watermark > asked.offset => {
                follower::begin_again(asked, inner.log.start(), response.log_start).unwrap_or(Next::Append)
            }
            // A blank log has no committed records to preserve or report.
            cut @ Next::Truncate(_) => {
                follower::begin_again(asked, inner.log.start(), response.log_start).unwrap_or(cut)
            }
            // The logs diverge only after the end of this one.
            Next::BackOff if is_basis_lost => Next::CopyAgain(response.log_start),
            next => next,
        };
        match next {
            Next::Append => match inner.check_compaction(response, now) {
                Verdict::Outdated => {
                    self.truncate_fetched(inner, Next::CopyAgain(response.log_start), response.error, now)
                }
                _ if size == 0 && flaw.is_some() => {
                    (FetchOutcome::BackOff(PauseReason::Damaged(flaw.unwrap_or_default())), PartitionEffects::default())
                }
                verdict => self.append_fetched(inner, &response.records[..size], response, verdict, now),
            },
            Next::BeginBehindCopies => (FetchOutcome::Moved(response.log_start), PartitionEffects::default()),
            Next::Truncate(to) if to <= response.log_start && inner.may_truncate_committed(to) => {
                // The mirror could not compare the records that the leader has deleted, so their producer state must
                // go too. A follower that was down may not have seen that deletion.
                _ = inner.log.advance_start(to);
                self.truncate_fetched(inner, next, response.error, now)
            }
            next => self.truncate_fetched(inner, next, response.error, now),
        }
    }

    /// Takes the start and end of the leader's log, after a fetch at `asked` that was out of range.
    pub fn handle_out_of_range(
        &self,
        asked: Position,
        start: Offset,
        end: Offset,
        now: Now,
    ) -> (FetchOutcome, PartitionEffects) {
        let mut inner = self.lock_log();
        if !inner.is_at(asked) {
            return (FetchOutcome::Stale, PartitionEffects::default());
        }
        let next = match follower::out_of_range(asked, start, end) {
            cut @ Next::Truncate(_) => follower::begin_again(asked, inner.log.start(), start).unwrap_or(cut),
            // No leader has had that epoch yet, so it is from a corrupt header, and the leader can never compare it.
            Next::BackOff if asked.last_epoch > asked.epoch => {
                inner.log.epochs().entries().last().map_or(Next::BackOff, |last| Next::Truncate(last.start))
            }
            next => next,
        };
        self.truncate_fetched(&mut inner, next, ErrorCode::OFFSET_OUT_OF_RANGE, now)
    }

    /// Continues the log behind a copy in the remote store, if it is still where it was.
    ///
    /// # Errors
    /// Why it cannot, for the log.
    pub fn apply_tier_state(
        &self,
        asked: Option<Position>,
        start: Offset,
        copy: CopyEnd,
        now: Now,
    ) -> Result<PartitionEffects, String> {
        let config = self.config.load();
        let mut guard = self.lock_log();
        let inner = &mut *guard;
        if !asked.map_or_else(|| inner.lacks_records(), |asked| inner.is_at(asked)) {
            return Ok(PartitionEffects::default());
        }
        if let Err(error) = inner.log.begin_behind(start, copy, now.wall) {
            self.on_append_error(inner, error.clone());
            return Err(error.to_string());
        }
        let end = inner.log.end();
        protocol::mark!("tiers.follower-skips-remote-records");
        tracing::info!(
            target: LOG_TARGET,
            partition = ?self, %start, %end,
            "the local log now starts after the records that are only in remote storage"
        );
        if asked.is_none() {
            tracing::warn!(
                target: LOG_TARGET,
                partition = ?self, from = %end,
                "the leader has only the remote segments: any later records are lost, including acknowledged ones"
            );
        }
        // Only committed records are copied.
        let answered = match &mut inner.role {
            Role::Follower { high_watermark, .. } => {
                *high_watermark = end;
                Vec::new()
            }
            Role::Leader(_) => {
                let answered = inner.role.refuse_all(ErrorCode::NOT_LEADER_OR_FOLLOWER);
                inner.log.begin_epoch(inner.state.epoch);
                inner.role = Role::Leader(Box::new(config.leader(&self.topic, &inner.state, &inner.log, end)));
                inner.check_for_missed_reset();
                answered
            }
        };
        Ok(PartitionEffects {
            fetches_to_wake: inner.waiters.take_all(),
            produces_to_complete: answered,
            needs_sync: inner.has_mirror_work(),
            ..PartitionEffects::default()
        })
    }

    fn append_fetched(
        &self,
        inner: &mut OpenPartition,
        records: &[u8],
        response: &LeaderResponse<'_>,
        verdict: Verdict,
        now: Now,
    ) -> (FetchOutcome, PartitionEffects) {
        if let Some(leader) = inner.state.leader {
            inner.note_cleaned(leader, response.cleaned_by_all);
        }
        let may_be_purged = response.purged < Offset::ZERO
            && inner.log.config().compact
            && repair::is_compacted(records, inner.log.end());
        let from = inner.log.end();
        // Without records, the log may not have a directory yet.
        let noted = if records.is_empty() { Ok(()) } else { inner.log.note_source_cleaned(response.cleaned) };
        let noted = noted.and_then(|()| save_source_basis(&mut inner.log, response.compaction_basis, records, from));
        let mut appended = noted.and_then(|()| inner.log.append_as_follower(records, now.wall));
        if let Err(storage::AppendError::UnexpectedOffset { base, expected }) = &appended
            && inner.log.start() == inner.log.end()
            && *base >= Offset::ZERO
            && base < expected
        {
            // The leader's log begins in the middle of a batch, because of DeleteRecords.
            appended = match inner.log.truncate_fully(*base, now.wall) {
                Ok(()) => inner.log.append_as_follower(records, now.wall),
                Err(error) => Err(error.into()),
            };
        }
        let purged = response.purged.min(inner.log.end());
        if verdict == Verdict::Unclean {
            inner.log.note_purged(purged);
        } else if response.cleaned >= response.purged {
            inner.log.note_copied_clean(from..purged);
        }
        if may_be_purged {
            inner.log.note_purged(inner.log.end());
        }
        if inner.log.end() >= response.high_watermark {
            inner.log.remove_outdated();
        }
        // Also after an error: some batches may have been written.
        let effects =
            PartitionEffects { needs_sync: inner.log.sync_due(now.wall), ..self.take_watermarks(inner, response) };
        match appended {
            Ok(_) => (FetchOutcome::Appended(records.len()), effects),
            Err(error @ (storage::AppendError::UnexpectedOffset { .. } | storage::AppendError::Malformed(_))) => {
                (FetchOutcome::BackOff(PauseReason::Damaged(error.to_string())), effects)
            }
            Err(error) => {
                self.on_append_error(inner, error.clone());
                (FetchOutcome::BackOff(PauseReason::Log(error)), effects)
            }
        }
    }

    /// Takes over the leader's high watermark and log start, as far as the log has the records.
    fn take_watermarks(&self, inner: &mut OpenPartition, response: &LeaderResponse<'_>) -> PartitionEffects {
        let end = inner.log.end();
        self.lag.store((response.high_watermark.0 - end.0).max(0), Ordering::Relaxed);
        let Role::Follower { high_watermark, .. } = &mut inner.role else { return PartitionEffects::default() };
        let before = *high_watermark;
        *high_watermark = follower::high_watermark(before, response.high_watermark, end);
        let high_watermark = *high_watermark;
        // The new start is never above the log's end, so this fails only if the log is offline. The next append reports
        // that.
        let (start, new_start) = (inner.log.start(), response.log_start.min(high_watermark));
        if new_start > start {
            _ = inner.log.advance_start(new_start);
            inner.saved_start.get_or_insert(start);
            inner.waiters.mark_changed();
        }
        PartitionEffects { log_start_moved: new_start > start, ..inner.collect_effects(high_watermark != before) }
    }

    /// Takes over the start of the leader's log, for a replica that [does not fetch](Self::is_withdrawn).
    pub(crate) fn take_start(&self, leader_start: Offset, epoch: LeaderEpoch, now: Now) -> PartitionEffects {
        let mut guard = self.lock_log();
        let inner = &mut *guard;
        if !matches!(inner.role, Role::Follower { .. }) || inner.state.epoch != epoch || !self.is_withdrawn() {
            return PartitionEffects::default();
        }
        // Its high watermark is usually behind its last records, which would keep the last segment for good.
        if leader_start >= inner.log.end() && inner.log.size() > 0 {
            return self.truncate_fetched(inner, Next::StartAt(leader_start), ErrorCode::NONE, now).1;
        }
        inner.follow_start(leader_start).unwrap_or_default()
    }

    /// Takes over the log start that an in-sync replica has reported to a repair. A leader can lag too, if it was
    /// elected before it heard of a trim. `None` if the start has not moved.
    pub(crate) fn accept_trim(&self, log_start: Offset) -> Option<PartitionEffects> {
        self.lock_log().follow_start(log_start)
    }

    /// Truncates the log to where it agrees with the leader's, or begins it again at the leader's start. Waits for the
    /// disk.
    fn truncate_fetched(
        &self,
        inner: &mut OpenPartition,
        next: Next,
        error: ErrorCode,
        now: Now,
    ) -> (FetchOutcome, PartitionEffects) {
        let (start, end) = (inner.log.start(), inner.log.end());
        // This log, or one that it was copied from, may have compacted records away in favor of those that are lost.
        let starts_over = inner.log.config().compact && !inner.state.is_in_sync;
        // The saved high watermark can be behind the compacted records.
        let basis = inner.log.saved_basis().map_or(Offset::ZERO, |(_, end)| end);
        let cleaned = if starts_over { inner.log.clean_to().max(basis) } else { Offset::ZERO };
        let committed = inner.role.high_watermark().max(cleaned.min(end));
        let mut lost = 0;
        let truncated = match next {
            Next::Append => return (FetchOutcome::Appended(0), PartitionEffects::default()),
            Next::AskForOffsets => return (FetchOutcome::AskForOffsets, PartitionEffects::default()),
            Next::BeginBehindCopies => {
                return (FetchOutcome::BackOff(PauseReason::Leader(error)), PartitionEffects::default());
            }
            Next::BackOff => return (FetchOutcome::BackOff(PauseReason::Leader(error)), PartitionEffects::default()),
            Next::Truncate(to) if inner.may_truncate_committed(to) => {
                protocol::mark!("mirror.follower-truncates");
                tracing::info!(
                    target: LOG_TARGET, partition = ?self, from = %to, to = %end,
                    "truncating a mirror topic like its leader"
                );
                inner.log.truncate_committed(to)
            }
            Next::Truncate(to) if to < committed => {
                let truncated = if starts_over {
                    inner.log.restart_preserving(to.min(start), now.wall)
                } else {
                    inner.log.truncate_preserving(to)
                };
                truncated.inspect(|()| {
                    lost = committed.0.abs_diff(to.0);
                    protocol::mark!("replication.truncates-committed");
                    tracing::error!(
                        target: LOG_TARGET,
                        partition = ?self,
                        from = %to,
                        to = %end,
                        known_committed_to = %committed,
                        copies_log_again = starts_over.then_some(true),
                        "truncating records that the leader does not have, including committed ones; they are saved \
                         in the partition's directory as milena.truncated-*"
                    );
                })
            }
            Next::Truncate(to) => {
                if to < end {
                    protocol::mark!("replication.truncates-divergence");
                    tracing::info!(
                        target: LOG_TARGET,
                        partition = ?self,
                        from = %to,
                        to = %end,
                        "the log diverges from the leader's at these offsets; truncating this replica"
                    );
                }
                inner.log.truncate_to(to)
            }
            Next::StartAt(at) => {
                let why = if at < end { "this log is empty" } else { "the leader has deleted all these records" };
                protocol::mark!("replication.restarts-log");
                tracing::info!(
                    target: LOG_TARGET,
                    partition = ?self,
                    %end,
                    leaders = %at,
                    "{why}: restarting the log at the leader's log start offset"
                );
                inner.log.truncate_fully(at, now.wall)
            }
            Next::CopyAgain(at) => {
                protocol::mark!("compaction.follower-copies-again");
                tracing::warn!(
                    target: LOG_TARGET,
                    partition = ?self, %end,
                    "the leader may have removed tombstones that this replica never fetched, or lost records that \
                     replaced compacted ones; copying the log again"
                );
                inner.log.restart_outdated(at, now.wall)
            }
        };
        let end = inner.log.end();
        if let Role::Follower { high_watermark, .. } = &mut inner.role {
            *high_watermark = match next {
                Next::StartAt(at) | Next::CopyAgain(at) if truncated.is_ok() => at.min(end),
                // The log may have deleted its first segments to make room.
                _ => (*high_watermark).max(inner.log.start()).min(end),
            };
        }
        match truncated {
            Ok(()) => (
                FetchOutcome::Truncated(lost),
                PartitionEffects { fetches_to_wake: inner.waiters.take_all(), ..PartitionEffects::default() },
            ),
            Err(error) => {
                let error = storage::AppendError::from(error);
                self.on_append_error(inner, error.clone());
                (FetchOutcome::BackOff(PauseReason::Log(error)), PartitionEffects::default())
            }
        }
    }
}
