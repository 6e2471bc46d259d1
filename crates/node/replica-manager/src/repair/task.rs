//! The repair of one log.
//!
//! A round first looks for deleted files and verifies suspect segments. It then repairs one segment after the other,
//! rebuilds index files, and reports what is left.

use std::sync::Arc;

use protocol::{
    backoff::ExponentialBackoff,
    sorted::SortedSet,
    status::RepairState,
    types::{BrokerId, Monotonic, Offset, OffsetRange},
};
use replication::repair::{Mode, Response, Search, Source, Wanted};
use server_common::logging::join_bounded;
use storage::{
    AppendError, Checkpoint, CleanError, DiskError, Log, NextRepair, Repair, TransactionReport, TransactionScan,
};

use super::{
    Context, Discards, Lost, Work, coalesce,
    inquiry::Inquiry,
    relapses::RELAPSES_MAX,
    sources::{LogEpochs, Polled, Request, Sources},
};
use crate::{ReplicaManager, partition::Partition};

const LOG_TARGET: &str = "milena_broker::replicas::repair::task";

/// How soon to look again whether a sync or a compaction has ended.
const BUSY_MS: u64 = 10;
/// How long to wait for that before the round ends.
const BUSY_MAX_MS: u64 = 10_000;

/// The pauses between rounds. Lost records rarely come back.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(250, 4_000);
const LOST_BACKOFF: ExponentialBackoff = ExponentialBackoff::new(250, 120_000);

/// A search installs what it has found once it has this much. One hole can span most of a log if the segment list was
/// lost, and fetched records take twice their space until they are installed.
const INSTALL_BYTES: u64 = 1 << 30;

#[derive(Debug)]
pub(super) struct Task {
    pub(super) partition: Arc<Partition>,
    /// When to take the next step.
    pub(super) due: Monotonic,
    /// How many rounds have ended since the sources last changed.
    rounds: u32,
    /// Whether a repeated round has left work. New work then waits too, or a persistent failure that reports itself
    /// would keep the worker busy.
    keeps_failing: bool,
    /// For the next round.
    work: Option<Work>,
    /// Offsets that an operator has given up, and that are still lost. They arrive one range at a time, and an
    /// unverified segment can only be rewritten with all of its ranges.
    discards: Discards,
    sources: Sources,
    round: Option<Round>,
}

#[derive(Debug, Default)]
struct Round {
    discards: Discards,
    /// The first offsets of the transactions because of which it has rejected a discard.
    ambiguous: SortedSet<Offset>,
    /// The segments below this offset are done.
    from: Offset,
    attempt: Option<Attempt>,
    scan: Option<TransactionScan>,
    /// Whether a scan has failed. The repairs continue, because it may depend on them.
    has_failed_scan: bool,
    /// Since when it has been waiting for other work on the log.
    busy_since: Option<Monotonic>,
    /// Brokers that are not asked again in this round.
    failed: SortedSet<BrokerId>,
    /// The offsets that it has not found.
    missing: Vec<OffsetRange>,
    /// See [`Lost::is_unexplained`].
    is_unexplained: bool,
    /// The segments with unverified batches that lack some of those. Their other holes stay, too.
    postponed: Vec<OffsetRange>,
    /// The sources that may have the missing offsets.
    brokers: SortedSet<BrokerId>,
    remote_store: bool,
    mirror: bool,
    needs_space: bool,
    /// Whether deleted files could not be restored. A sync would take the log directory offline.
    lacks_files: bool,
    /// Whether it has left work for another reason.
    is_incomplete: bool,
}

/// The search for the records of one segment.
#[derive(Debug)]
struct Attempt {
    repair: Box<Repair>,
    search: Search,
    request: Option<Request>,
    /// About the next offsets to discard, once the search is over.
    inquiry: Option<Inquiry>,
    /// Set while the compacted part of the log is being replaced, because the segment alone could not be repaired.
    replacing: Option<Replacing>,
}

#[derive(Debug)]
struct Replacing {
    /// The end of that segment, and what it lacks.
    end: Offset,
    missing: Vec<OffsetRange>,
    /// The sources to try next.
    sources: Vec<Source>,
}

/// Why a round cannot continue now.
enum Pause {
    Until(Monotonic),
    Busy,
    NoSpace,
    /// The next round may do better.
    Failed,
}

impl From<AppendError> for Pause {
    fn from(error: AppendError) -> Self {
        if error == AppendError::DiskFull { Self::NoSpace } else { Self::Failed }
    }
}

impl Task {
    pub(super) fn new(partition: Arc<Partition>) -> Self {
        let (due, discards, sources) = (Monotonic::default(), Discards::default(), Sources::default());
        Self { partition, due, rounds: 0, keeps_failing: false, work: None, discards, sources, round: None }
    }

    pub(super) fn add(&mut self, more: Work) {
        let work = self.work.get_or_insert_default();
        work.suspects.extend(more.suspects);
        work.discards.add(more.discards);
        if !self.is_running() && !self.keeps_failing {
            self.due = Monotonic::default();
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.round.is_some()
    }

    /// Ends the pause between rounds if a replica has returned, or was added or removed.
    pub(super) fn notice_sources(&mut self, replicas: &ReplicaManager) {
        if !self.is_running() && Sources::of(replicas, &self.partition).is_some_and(|now| now != self.sources) {
            (self.due, self.rounds) = (Monotonic::default(), 0);
        }
    }

    /// Returns whether nothing is left to do.
    pub(super) fn step(&mut self, cx: &mut Context<'_>) -> bool {
        let now = cx.now.mono;
        let Some(mut round) = self.round.take().or_else(|| self.begin_round(cx)) else { return true };
        let stepped = self.advance(&mut round, cx);
        let since = round.busy_since.take().unwrap_or(now);
        self.due = match stepped {
            Ok(false) => now,
            Err(Pause::Until(at)) => at,
            Err(Pause::Busy) if now < since.plus_ms(BUSY_MAX_MS) => {
                round.busy_since = Some(since);
                now.plus_ms(BUSY_MS)
            }
            Ok(true) => return self.end_round(round, cx),
            Err(pause) => {
                (round.needs_space, round.is_incomplete) = (round.needs_space || matches!(pause, Pause::NoSpace), true);
                // Later segments may need less.
                let Some(attempt) = round.attempt.take() else { return self.end_round(round, cx) };
                round.from = attempt.repair.offsets().end;
                now
            }
        };
        self.round = Some(round);
        false
    }

    fn begin_round(&mut self, cx: &Context<'_>) -> Option<Round> {
        let (replicas, partition) = (cx.replicas, &self.partition);
        self.sources = Sources::of(replicas, partition)?;
        let Work { suspects, mut discards } = self.work.take().unwrap_or_default();
        discards.add(std::mem::take(&mut self.discards));
        let mut round = Round { discards, ..Round::default() };
        match partition.with_log(|log| log.restore_files(cx.now.wall)) {
            Ok(0) => {}
            Ok(segments) => {
                protocol::mark!("repair.restores-deleted-files");
                tracing::error!(
                    target: LOG_TARGET, ?partition, segments,
                    "files of an open log were deleted; restoring them"
                );
                replicas.request_sync(partition);
            }
            Err(error) => {
                round.needs_space = error == AppendError::DiskFull;
                (round.is_incomplete, round.lacks_files) = (true, true);
            }
        }
        for base in suspects.into_iter().collect::<SortedSet<_>>() {
            replicas.scrub_offset(partition, base);
        }
        replicas.report_corruption();
        self.save_list();
        // An earlier result stays until this round has its own.
        if replicas.repairs.state(partition.key()).is_none_or(|state| state == RepairState::Repairing) {
            replicas.repairs.publish(partition, &partition.damage(), RepairState::Repairing, None);
        }
        Some(round)
    }

    fn save_list(&self) {
        if let Ok(update) = self.partition.with_log(|log| Ok(log.list_update()))
            && let Err(error) = update.save()
        {
            tracing::warn!(
                target: LOG_TARGET, partition = ?self.partition, %error,
                "cannot save the list of corrupt records"
            );
        }
    }

    /// Does one piece of work, and returns whether the round is over.
    fn advance(&self, round: &mut Round, cx: &mut Context<'_>) -> Result<bool, Pause> {
        let partition = &self.partition;
        if round.attempt.as_ref().is_some_and(|attempt| attempt.repair.is_obsolete()) {
            // The log has moved, and its new files have other holes or none.
            *round = Round { discards: std::mem::take(&mut round.discards), ..Round::default() };
        }
        if self.needs_scan(round) {
            round.has_failed_scan = self.scan_transactions(&mut round.scan).is_err();
            return Ok(false);
        }
        if round.attempt.is_some() {
            if self.search(round, cx)? {
                // A discard may need a transaction index that has to be rebuilt first.
                self.conclude(round, cx).or_else(|pause| if self.needs_scan(round) { Ok(()) } else { Err(pause) })?;
            }
            return Ok(false);
        }
        match partition.with_log(|log| log.next_repair(round.from, cx.now.wall))? {
            NextRepair::Job(mut repair) => {
                repair.reread().map_err(|error| self.pause_after(error))?;
                round.attempt =
                    Some(self.attempt(repair, self.sources.reachable.clone(), None, &round.discards.offsets)?);
                Ok(false)
            }
            NextRepair::AfterSync => {
                // No sync succeeds if the directory was deleted since the round began.
                partition.with_log(|log| log.restore_files(cx.now.wall))?;
                cx.replicas.request_sync(partition);
                Err(Pause::Busy)
            }
            NextRepair::Nothing => {
                let Some(mut job) = partition.with_log(|log| log.reindex_job())? else { return Ok(true) };
                let result = job.run();
                let files = partition.with_log(|log| log.reindexed(job, result))?;
                if files > 0 {
                    protocol::mark!("repair.rebuilds-indexes");
                    tracing::warn!(target: LOG_TARGET, ?partition, files, "rebuilt corrupt or missing index files");
                    cx.replicas.repairs.indexes.add(files as u64);
                }
                Ok(false)
            }
        }
    }

    fn needs_scan(&self, round: &Round) -> bool {
        !round.has_failed_scan && self.partition.with_log(|log| Ok(log.needs_transaction_scan())) == Ok(true)
    }

    /// Reads the next segment for the transaction indexes that have to be rebuilt.
    fn scan_transactions(&self, running: &mut Option<TransactionScan>) -> Result<(), Pause> {
        let Some(mut scan) = running.take() else {
            *running = self.partition.with_log(Log::transaction_scan)?;
            return Ok(());
        };
        if scan.step().map_err(|error| self.pause_after(error.into()))? {
            self.partition.with_log(|log| log.transactions_scanned(scan))?;
        } else {
            *running = Some(scan);
        }
        Ok(())
    }

    fn attempt(
        &self,
        mut repair: Box<Repair>,
        sources: Vec<Source>,
        replacing: Option<Replacing>,
        discards: &[OffsetRange],
    ) -> Result<Attempt, Pause> {
        repair.set_discards(discards);
        let compaction = repair.has_gaps().then(|| self.partition.compaction());
        let (holes, outside_transactions) = (repair.holes(), repair.outside_transactions());
        let lost_batches = repair.lost_batches().map_err(|error| self.pause_after(error.into()))?;
        let wanted = Wanted {
            holes,
            log_start: repair.log_start(),
            compaction,
            outside_transactions,
            lost_batches,
            discards: discards.to_vec(),
        };
        let mode = if replacing.is_some() { Mode::Replace } else { Mode::Merge };
        Ok(Attempt { repair, search: Search::new(wanted, mode, sources), request: None, inquiry: None, replacing })
    }

    /// Sends the next request, or takes its response. Returns whether the search is over.
    fn search(&self, round: &mut Round, cx: &Context<'_>) -> Result<bool, Pause> {
        let Attempt { repair, search, request, .. } = round.attempt.as_mut().expect("there is an attempt");
        let Some((source, offset)) = search.next_request() else { return Ok(true) };
        if repair.added_bytes() > INSTALL_BYTES && repair.has_progress() && round.discards.offsets.is_empty() {
            return Ok(true);
        }
        let last_missing = search.last_missing().unwrap_or(offset);
        let (hole, epochs) = (search.requested_hole(), repair.epochs().clone());
        let mut take = |response: Response<'_>| {
            let pieces = search.take(response, &LogEpochs(&epochs));
            let (Response::Batches { bytes, .. } | Response::Outdated { bytes }) = response else { return Ok(()) };
            pieces.into_iter().try_for_each(|piece| {
                repair.add(piece.offsets, &bytes[piece.bytes], (piece.source.cleaned, piece.source.purged))
            })
        };
        let polled = match source {
            Source::Replica { id, .. } if round.failed.contains(&id) => Polled::Ready(take(Response::Unavailable)),
            _ => {
                let request =
                    request.get_or_insert_with(|| Request::send(cx, &self.partition, source, offset, last_missing));
                request.poll(cx, &self.partition, (&hole, &epochs), &mut take)
            }
        };
        let taken = match polled {
            Polled::Pending(at) => return Err(Pause::Until(at)),
            Polled::Ready(taken) => taken,
            Polled::Failed(broker, reason) => {
                if self.rounds == 0 {
                    tracing::warn!(
                        target: LOG_TARGET, partition = ?self.partition, %broker, reason,
                        "cannot fetch records for a repair"
                    );
                }
                round.failed.insert(broker);
                take(Response::Unavailable)
            }
        };
        *request = None;
        if search.next_request().is_none_or(|(next, _)| next != source) {
            repair.next_source();
        }
        taken.map(|()| false).map_err(|error| self.pause_after(error))
    }

    fn pause_after(&self, error: CleanError) -> Pause {
        match error {
            CleanError::DiskFull => Pause::NoSpace,
            CleanError::Disk(error) => {
                tracing::warn!(target: LOG_TARGET, partition = ?self.partition, %error, "a repair failed");
                self.partition.clean_failed(error);
                Pause::Failed
            }
            CleanError::Aborted | CleanError::Unreadable(_) => Pause::Failed,
        }
    }

    /// Gives up the lost offsets that an operator has discarded, in order.
    fn discard(&self, round: &mut Round, cx: &Context<'_>) -> Result<(), Pause> {
        let Attempt { repair, search, inquiry, replacing, .. } = round.attempt.as_mut().expect("there is an attempt");
        let is_lost = replacing.is_none() && search.unavailable().is_empty() && self.sources.fenced.is_empty();
        if !is_lost || search.awaits_other_discard(cx.replicas.metadata_cache.broker_id(), repair.has_unverified()) {
            return Ok(());
        }
        let partition = &self.partition;
        while let Some(lost) = repair.next_lost()
            && let Some(offsets) = round
                .discards
                .offsets
                .iter()
                .map(|it| intersection(it, &lost))
                .filter(|it| !it.is_empty())
                .min_by_key(|it| it.start)
            && partition.with_log(|log| Ok(log.can_give_up(repair, &offsets)))?
        {
            let Some(reports) = self.inquire(inquiry, &offsets, &mut round.brokers, cx)? else { break };
            partition.give_up(repair, offsets, &reports).map_err(|error| self.pause_after(error))?;
        }
        Ok(())
    }

    /// Finds out which of the salvaged transactions the other replicas keep. Returns whether they have all responded.
    fn settle(&self, round: &mut Round, cx: &Context<'_>) -> Result<bool, Pause> {
        let Attempt { repair, inquiry, .. } = round.attempt.as_mut().expect("there is an attempt");
        while let Some(offset) = repair.unsettled().map_err(|error| self.pause_after(error))? {
            let Some(reports) = self.inquire(inquiry, &(offset..offset), &mut round.brokers, cx)? else {
                return Ok(false);
            };
            self.partition.settle(repair, offset, &reports).map_err(|error| self.pause_after(error))?;
        }
        Ok(true)
    }

    /// The reports of all other replicas about `offsets`. `None` if one has failed, which is added to `awaited`.
    fn inquire(
        &self,
        inquiry: &mut Option<Inquiry>,
        offsets: &OffsetRange,
        awaited: &mut SortedSet<BrokerId>,
        cx: &Context<'_>,
    ) -> Result<Option<Vec<TransactionReport>>, Pause> {
        let partition = &self.partition;
        let mut asked = (inquiry.take().filter(|asked| asked.offsets == *offsets))
            .unwrap_or_else(|| Inquiry::send(cx, partition, &self.sources.reachable, offsets.clone()));
        if let Some(at) = asked.poll(cx) {
            *inquiry = Some(asked);
            return Err(Pause::Until(at));
        }
        let Some((broker, reason)) = asked.failed.first() else { return Ok(Some(asked.reports)) };
        tracing::warn!(target: LOG_TARGET, ?partition, %broker, reason, "cannot fetch the transactions for a discard");
        awaited.insert(*broker);
        Ok(None)
    }

    /// Installs what a search has found, or moves on.
    fn conclude(&self, round: &mut Round, cx: &mut Context<'_>) -> Result<(), Pause> {
        let Attempt { repair, .. } = round.attempt.as_mut().expect("there is an attempt");
        if repair.given_up().is_empty() {
            repair.accept_own_gaps().map_err(|error| self.pause_after(error))?;
        }
        self.discard(round, cx)?;
        let Attempt { repair, .. } = round.attempt.as_ref().expect("there is an attempt");
        // Salvaged records may be outdated, so they only go in as a part of a complete discard.
        let is_discarded =
            |lost: &OffsetRange| round.discards.offsets.iter().any(|it| !intersection(it, lost).is_empty());
        let is_ready =
            repair.has_progress() && !repair.remaining().iter().any(is_discarded) && self.settle(round, cx)?;
        let Attempt { repair, search, replacing, .. } = round.attempt.as_mut().expect("there is an attempt");
        let mut missing = [&repair.remaining(), repair.given_up()].concat();
        missing.sort_by_key(|offsets| offsets.start);
        if !repair.ambiguous().is_empty() && !repair.given_up().iter().all(|it| round.discards.is_forced(it)) {
            round.ambiguous.extend(repair.ambiguous().iter().map(|(_, first_offset)| *first_offset));
        } else if is_ready {
            // The round then returns to what is left of the segment.
            self.install(repair, cx)?;
            round.attempt = None;
            return Ok(());
        }
        if let Some((source, log_start)) = search.trimmed().filter(|_| self.sources.fenced.is_empty()) {
            if let Some(effects) = self.partition.accept_trim(log_start) {
                protocol::mark!("repair.advances-log-start");
                tracing::warn!(
                    target: LOG_TARGET,
                    partition = ?self.partition, %source, %log_start,
                    "missing records had been deleted on another replica; advanced the log start offset"
                );
                cx.replicas.apply_effects(&self.partition, effects);
                round.attempt = None;
                return Ok(());
            }
            // The high watermark is outdated here, so the records are not known to be lost.
            round.brokers.insert(source);
        }
        for source in search.unavailable() {
            match source {
                Source::Replica { id, .. } => _ = round.brokers.insert(*id),
                Source::RemoteStore => round.remote_store = true,
                Source::Mirror => round.mirror = true,
            }
        }
        if replacing.is_none() && repair.has_unverified() && !missing.is_empty() {
            round.postponed.push(repair.offsets());
        }
        round.is_unexplained |= repair.is_unexplained().map_err(|error| self.pause_after(error.into()))?;
        let mut replacing = replacing.take().unwrap_or_else(|| Replacing {
            end: repair.offsets().end,
            missing,
            sources: search.incompatible().to_vec(),
        });
        round.attempt = None;
        if let Some(source) = replacing.sources.pop() {
            let end = replacing.end.max(self.partition.compaction().purged);
            if let Some(repair) = self.partition.with_log(|log| Ok(log.replacement(end)))? {
                round.attempt = Some(self.attempt(Box::new(repair), vec![source], Some(replacing), &[])?);
                return Ok(());
            }
            round.is_incomplete = true;
        }
        round.missing.extend(replacing.missing);
        round.from = replacing.end;
        Ok(())
    }

    fn install(&self, repair: &mut Repair, cx: &mut Context<'_>) -> Result<(), Pause> {
        let (replicas, partition) = (cx.replicas, &self.partition);
        if !partition.with_log(|log| log.begin_repair(repair))? {
            return Err(if partition.is_compacting() { Pause::Busy } else { Pause::Failed });
        }
        let repairs = &replicas.repairs;
        let omitted = repair.omitted_transactions().map_err(|error| self.pause_after(error))?;
        let group = repair.write(&mut |bytes| (cx.pay)(&repairs.pace, bytes, f64::MAX));
        let group = group.map_err(|error| self.pause_after(error))?;
        let (retired, effects) = partition.install_repair(repair, group).ok_or(Pause::Failed)?;
        retired.into_iter().for_each(|retired| replicas.discard(retired, cx.now));
        replicas.apply_effects(partition, effects);

        for offsets in repair.given_up() {
            repairs.discarded_offsets.add(offsets.end.0.abs_diff(offsets.start.0));
            protocol::mark!("repair.discards");
            tracing::warn!(
                target: LOG_TARGET, ?partition, from = %offsets.start, to = %offsets.end,
                "discarded lost offsets as requested"
            );
        }
        if repair.has_unverified() && !repair.given_up().is_empty() {
            tracing::warn!(
                target: LOG_TARGET, ?partition, segment = %repair.offsets().start,
                "the discard kept this segment's intact batches, although their offsets cannot be verified"
            );
        }
        for (producer, first_offset) in repair.presumed_aborted() {
            protocol::mark!("repair.aborts-transaction");
            tracing::error!(
                target: LOG_TARGET,
                ?partition, %producer, %first_offset,
                "aborted a transaction that may have been committed: its marker may be among the discarded offsets, \
                 and no in-sync replica has an intact transaction index"
            );
        }
        for (producer, first_offset) in repair.ambiguous() {
            tracing::error!(
                target: LOG_TARGET,
                ?partition, %producer, %first_offset,
                "the discard was forced, so a transaction whose marker may be lost ends with its producer's next one"
            );
        }
        for (producer, offsets) in omitted {
            tracing::error!(
                target: LOG_TARGET,
                ?partition, %producer, first_offset = %offsets.start,
                "the discard omitted a transaction, because no in-sync replica shows that it was committed"
            );
        }
        let (segment, remaining) = (repair.offsets().start, repair.remaining());
        if repair.added_bytes() > 0 || repair.given_up().is_empty() {
            repairs.segments.add(1);
            repairs.bytes.add(repair.added_bytes());
            protocol::mark!("repair.replaces-segment");
            tracing::info!(
                target: LOG_TARGET,
                ?partition, %segment, fetched_bytes = repair.added_bytes(), holes_left = remaining.len(),
                "repaired a segment"
            );
        }
        let Some(dir) = partition.dir() else { return Ok(()) };
        dir.save_checkpoint(Checkpoint::Cleaner);
        if repair.is_corrupt()
            && remaining.is_empty()
            && cx.relapses.record(dir.id, (partition.key(), segment), cx.now.mono)
        {
            let reason = format!("more than {RELAPSES_MAX} repaired segments became corrupt again within an hour");
            dir.log_dir.fail(&DiskError::new("rely on", dir.log_dir.path(), std::io::Error::other(reason)));
        }
        Ok(())
    }

    /// Reports the result, and returns whether nothing is left to do.
    fn end_round(&mut self, mut round: Round, cx: &Context<'_>) -> bool {
        let (replicas, partition) = (cx.replicas, &self.partition);
        self.save_list();
        if let Ok(Some(_)) = partition.with_log(|log| Ok(log.missing_snapshot())) {
            replicas.remote.request_producer_snapshot(partition.key());
        }
        // A repair may have added leader epochs.
        if !round.lacks_files {
            replicas.request_sync(partition);
        }
        let damage = partition.damage();
        round.brokers.extend(self.sources.fenced.iter().copied());
        let missing = coalesce(round.missing);
        let start = partition.log_start();
        // Holes that were found during the round have not been searched yet.
        let is_searched = |hole: &storage::Damage| {
            let offsets = hole.offsets.start.max(start)..hole.offsets.end;
            let mut searched = missing.iter().chain(&round.postponed);
            offsets.is_empty() || searched.any(|searched| !intersection(searched, &offsets).is_empty())
        };
        let state = match () {
            () if round.needs_space => RepairState::NeedsSpace,
            () if round.is_incomplete || missing.is_empty() || !damage.iter().all(is_searched) => {
                RepairState::Repairing
            }
            () if !round.brokers.is_empty() || round.remote_store => {
                RepairState::Waiting { brokers: round.brokers.into_iter().collect(), remote_store: round.remote_store }
            }
            () if round.mirror => RepairState::AwaitsMirror,
            () => RepairState::Lost,
        };
        let is_lost = state == RepairState::Lost && !damage.is_empty();
        // A rejected discard must not take effect later, when nobody expects it.
        if is_lost && round.ambiguous.is_empty() {
            let still_lost = |ranges: &[OffsetRange]| {
                let parts = ranges.iter().flat_map(|range| damage.iter().map(|it| intersection(range, &it.offsets)));
                parts.filter(|offsets| !offsets.is_empty()).collect()
            };
            let Discards { offsets, forced } = &round.discards;
            self.discards = Discards { offsets: still_lost(offsets), forced: still_lost(forced) };
        }
        let lost = Lost { offsets: missing, is_unexplained: round.is_unexplained };
        if !damage.is_empty() && replicas.repairs.state(partition.key()).as_ref() != Some(&state) {
            log_state(partition, &state, &lost);
        }
        replicas.apply_effects(partition, partition.set_repair_state((!damage.is_empty()).then_some(&state)));
        replicas.repairs.publish(partition, &damage, state, is_lost.then_some(&lost));
        if !round.ambiguous.is_empty() {
            tracing::warn!(
                target: LOG_TARGET,
                ?partition, first_offsets = join_bounded(round.ambiguous.iter().map(ToString::to_string)),
                "rejected a discard, because it could change the outcome of transactions"
            );
            // Otherwise a client would take this for the result of a later request.
            if self.work.as_ref().is_none_or(|work| work.discards.offsets.is_empty()) {
                replicas.repairs.publish_ambiguous(partition, round.ambiguous);
            }
        }

        let has_work = partition.with_log(|log| Ok(log.needs_repair() || log.needs_reindex())).unwrap_or(false);
        self.keeps_failing = round.is_incomplete && self.rounds > 0;
        let is_urgent = self.work.is_some() && !self.keeps_failing;
        let backoff = if is_lost { LOST_BACKOFF } else { BACKOFF };
        self.due = if is_urgent { cx.now.mono } else { cx.now.mono.plus_ms(backoff.delay_ms(self.rounds)) };
        self.rounds = self.rounds.saturating_add(1);
        !has_work && !round.is_incomplete && self.work.is_none()
    }
}

fn log_state(partition: &Partition, state: &RepairState, lost: &Lost) {
    let offsets = join_bounded(lost.offsets.iter().map(|lost| format!("{}-{}", lost.start, lost.end.0 - 1)));
    match state {
        RepairState::Lost if lost.is_unexplained => tracing::error!(
            target: LOG_TARGET,
            ?partition,
            offsets,
            "no intact copy of some offsets is left, and the cause is unknown: compaction or retention may have \
             removed them, or files were deleted; restore a backup and restart the broker, or run \
             `milena topic discard-lost`"
        ),
        RepairState::Lost => tracing::error!(
            target: LOG_TARGET,
            ?partition,
            offsets,
            "no intact copy of some records is left; restore them from a backup and restart the broker, or run \
             `milena topic discard-lost`"
        ),
        RepairState::Waiting { brokers, remote_store } => {
            protocol::mark!("repair.waits-for-source");
            let brokers = join_bounded(brokers.iter().map(ToString::to_string));
            tracing::warn!(
                target: LOG_TARGET, ?partition, offsets, brokers, remote_store,
                "a repair is waiting for other copies"
            );
        }
        RepairState::AwaitsMirror => {
            tracing::warn!(target: LOG_TARGET, ?partition, offsets, "a repair is waiting for the source of a mirror");
        }
        RepairState::NeedsSpace => {
            protocol::mark!("repair.waits-for-space");
            tracing::warn!(target: LOG_TARGET, ?partition, "a repair is waiting for free disk space")
        }
        RepairState::Repairing | RepairState::Unknown => {}
    }
}

fn intersection(one: &OffsetRange, other: &OffsetRange) -> OffsetRange {
    one.start.max(other.start)..one.end.min(other.end)
}
