//! How the leader of a mirror partition copies from its source.
//!
//! ```text
//!   Idle ──▶ source's start ──▶ source's end ──▶ compare ──▶ copy
//!    ▲                                              │          │
//!    └──────────── any fault, after a backoff ──────┴──────────┘
//! ```
//!
//! Copied batches get the local leader epoch, so epochs cannot show whether two logs have the same history. Instead,
//! copying always starts with a [comparison](compare) of the records, and anything unexpected leads back to it. The
//! caller must [`restart`](Copier::restart) after a new connection and after a new leader epoch on either side.
//!
//! A [`Copier`] never removes records that the source still has. After a fault, the log stays as it is.

use std::{borrow::Cow, time::Duration};

use protocol::{
    backoff::ExponentialBackoff,
    bugs,
    status::{MirrorFault, MirrorFaultKind},
    types::{Monotonic, Offset, OffsetRange},
};

use crate::repair::is_compacted;

mod batches;
mod compare;
mod progress;
mod successors;
#[cfg(test)]
pub(crate) mod tests;

use batches::Batches;
pub use batches::for_repair;
use compare::{Likeness, Search};
pub use progress::Progress;
use successors::SuccessorScan;

const MIN_BACKOFF_MS: u64 = 50;
const MAX_BACKOFF_MS: u64 = 5_000;
const DOWNLOAD_POLL_MS: u64 = 100;

/// When a fault in the records is checked again.
const RECHECK_MS: u64 = 15_000;

/// A leader change at the source costs this many attempts, and is not worth reporting.
const SILENT_RETRIES: u32 = 2;

/// Copying pauses while about this much is uncommitted, so that followers stay in sync.
const MAX_UNCOMMITTED_BYTES: usize = 64 << 20;

/// How often a partition that waits for its followers checks the high watermark.
const REFRESH_MS: u64 = 50;

/// How long the source may withhold records before the partition is fetched alone.
const STARVATION: Duration = Duration::from_secs(1);

/// With a very short `delete.retention.ms`, no initial copy could ever finish.
const MIN_TOMBSTONE_RETENTION: Duration = Duration::from_secs(300);

/// The state of the local log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Local {
    pub start: Offset,
    pub end: Offset,
    pub high_watermark: Offset,
    /// The start of the oldest open transaction.
    pub first_open: Option<Offset>,
    /// `delete.retention.ms`, if the topic is compacted.
    pub tombstone_retention: Option<Duration>,
    /// The time since the last append.
    pub idle: Duration,
}

impl Local {
    fn is_empty(&self) -> bool {
        self.start >= self.end
    }
}

/// Reads the local log.
pub trait LocalLog {
    /// The batch that contains `offset`, or the next intact one.
    ///
    /// # Errors
    /// It cannot be read at the moment.
    fn batch_from(&self, offset: Offset) -> Result<Option<Vec<u8>>, MirrorFault>;

    /// Whether the last read has failed only because its batch is still being downloaded from remote storage.
    fn is_downloading(&self) -> bool {
        false
    }

    /// Whether a read has skipped corrupt records that a repair within this cluster may restore.
    fn has_skipped_repairable(&self) -> bool {
        false
    }
}

/// What the topic's state asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Only compares a log that has a history of its own. Records that cannot be compared count as diverged.
    Align,
    Copy,
    /// Only polls the source's end.
    Track {
        interval_ms: u64,
    },
}

/// A request about one partition, apart from the regular fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Query {
    /// ListOffsets for the log start offset.
    Start,
    /// ListOffsets for the high watermark.
    End,
    /// ListOffsets for the log end offset, committed or not. It is welcome at any time.
    LogEnd,
    /// ListOffsets for a timestamp that no record has. Milena fails it if the end of its log awaits a repair, even in
    /// releases that cannot say so in response to [`Query::Alone`].
    Future,
    /// A fetch that may share its request, and with it the size limit.
    Probe { offset: Offset, bytes: usize },
    /// A fetch of this partition alone, so that no size limit can explain an empty response. It asks Milena to fail
    /// instead of waiting for a repair.
    Alone { offset: Offset },
    /// The same for a hole in the local log. A [`Copier`] neither needs nor takes it.
    Repair { offset: Offset },
}

/// What the caller has to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Call [`Copier::begin`] if the local log is ready, and [`Copier::postpone`] otherwise.
    Begin,
    Query(Query),
    /// Keep fetching from this offset.
    Fetch(Offset),
    /// Carry out [`Copier::refresh`].
    Refresh,
    /// Nothing before [`Copier::due`].
    Nothing,
}

/// One partition of a Fetch response without an error.
#[derive(Clone, Copy, Debug)]
pub struct Fetched<'a> {
    pub high_watermark: Offset,
    /// -1 if the source does not say.
    pub last_stable: Offset,
    pub log_start: Offset,
    pub records: &'a [u8],
}

/// A change to the local log. Report its result to [`Copier::appended`], or call [`Copier::fail`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Append<'a> {
    /// Nothing may change unless the log ends here.
    pub expected_end: Offset,
    /// First removes all records, which the source has deleted too, and continues at this offset.
    pub restart_at: Option<Offset>,
    /// Verified batches in ascending order.
    pub records: Cow<'a, [u8]>,
    /// The log start follows this offset, as far as records are committed.
    pub source_start: Offset,
}

impl Append<'_> {
    /// The offsets that the source deleted before they were copied. They may be part of the first batch.
    #[must_use]
    pub fn skipped(&self) -> Option<OffsetRange> {
        let writes = self.restart_at.is_some() || !self.records.is_empty();
        (writes && self.expected_end < self.source_start).then_some(self.expected_end..self.source_start)
    }
}

#[derive(Clone, Debug)]
enum Phase {
    Idle,
    Start,
    End,
    /// The source's high watermark is below the local end. Only a fetch can tell whether its log is shorter, too.
    Beyond(Offset),
    Compare(Search),
    FindSuccessors(SuccessorScan),
    Copy(Offset),
}

/// The steps after the source has returned no records below its high watermark.
///
/// Compaction may have removed the end of its log. But a slow remote store or a repair looks the same at first, and
/// skipping those offsets would lose records. Each step holds the high watermark that all of them must see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    Alone,
    LastOffset(Offset),
    Future(Offset),
    Confirm(Offset),
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Copier {
    mode: Mode,
    phase: Phase,
    doubt: Option<Doubt>,
    /// A long scan might never end if it began again after each reconnect. Recording its finding interrupts it too.
    interrupted_scan: Option<SuccessorScan>,
    local: Local,
    source_start: Offset,
    is_aligned: bool,
    /// Whether the current comparison has skipped records that a repair may restore.
    is_partial: bool,
    fault: Option<MirrorFault>,
    /// Until a comparison passes, records that cannot be compared count as diverged.
    has_diverged: bool,
    /// Whether an earlier leader has found that tombstones or markers may be missing.
    is_incomplete: bool,
    /// Records that the source may have lost.
    unverified: Option<OffsetRange>,
    failures: u32,
    /// According to the source, transactions below this offset have their markers among the fetched batches.
    decided_below: Offset,
    /// The start of an open transaction whose marker the source no longer has.
    unfinished: Option<Offset>,
    retry_at: Monotonic,
    poll_at: Monotonic,
    refresh_at: Option<Monotonic>,
    advanced_at: Monotonic,
    /// A log end that is not committed yet, and the bytes that were appended since.
    backlog: (Offset, usize),
    /// A time, and for how long the log may have lacked records of the source by then.
    behind: Option<(Monotonic, Duration)>,
    progress: Progress,
}

fn fault(kind: MirrorFaultKind, detail: impl Into<String>) -> MirrorFault {
    MirrorFault { kind, detail: detail.into() }
}

/// Whether only fetching the records again can show that a fault has ended.
fn is_in_records(fault: &MirrorFault) -> bool {
    matches!(
        fault.kind,
        MirrorFaultKind::Diverged { .. } | MirrorFaultKind::Corrupt | MirrorFaultKind::MissedCompaction
    )
}

impl Copier {
    #[must_use]
    pub fn new(mode: Mode, now: Monotonic) -> Self {
        Self {
            mode,
            phase: Phase::Idle,
            doubt: None,
            interrupted_scan: None,
            local: Local::default(),
            source_start: Offset::ZERO,
            is_aligned: false,
            is_partial: false,
            fault: None,
            has_diverged: false,
            is_incomplete: false,
            unverified: None,
            failures: 0,
            decided_below: Offset::NONE,
            unfinished: None,
            retry_at: now,
            poll_at: now,
            refresh_at: None,
            advanced_at: now,
            backlog: (Offset::ZERO, 0),
            behind: None,
            progress: Progress::new(now),
        }
    }

    /// Follows a new revision of the topic's state. Unless `is_same_log`, earlier findings no longer apply.
    pub fn change(&mut self, mode: Mode, is_same_log: bool, now: Monotonic) {
        if !is_same_log {
            (self.fault, self.unfinished, self.behind, self.is_aligned) = (None, None, None, false);
            (self.has_diverged, self.is_incomplete) = (false, false);
        }
        self.mode = mode;
        self.restart(now);
        self.interrupted_scan.take_if(|_| !is_same_log);
    }

    /// Takes what earlier leaders have found out about this log.
    pub fn inherit(&mut self, has_diverged: bool, is_incomplete: bool) {
        (self.has_diverged, self.is_incomplete) = (has_diverged, is_incomplete);
    }

    /// Returns once the offsets that the last comparison could not explain.
    pub fn take_unverified(&mut self) -> Option<OffsetRange> {
        self.unverified.take()
    }

    /// Compares the logs again before anything else is copied.
    pub fn restart(&mut self, now: Monotonic) {
        self.postpone(None, now);
        self.poll_at = now;
    }

    /// The same at a later time, because the local log is not ready.
    pub fn postpone(&mut self, reason: Option<MirrorFault>, until: Monotonic) {
        if let Phase::FindSuccessors(scan) = std::mem::replace(&mut self.phase, Phase::Idle) {
            self.interrupted_scan = Some(scan);
        }
        (self.doubt, self.refresh_at, self.retry_at) = (None, None, until);
        self.fault = reason.or(self.fault.take());
    }

    /// Stops copying, and starts over after a backoff.
    pub fn fail(&mut self, fault: MirrorFault, now: Monotonic) {
        use MirrorFaultKind::{Diverged, Unreachable};
        let backoff_ms = match is_in_records(&fault) {
            true => RECHECK_MS,
            false => ExponentialBackoff::new(MIN_BACKOFF_MS, MAX_BACKOFF_MS).delay_ms(self.failures),
        };
        self.failures = self.failures.saturating_add(1);
        self.has_diverged |= matches!(fault.kind, Diverged { .. });
        self.is_aligned &= !self.has_diverged;
        let is_minor = self.failures <= SILENT_RETRIES || self.fault.as_ref().is_some_and(is_in_records);
        self.postpone(Some(fault).filter(|fault| fault.kind != Unreachable || !is_minor), now.plus_ms(backoff_ms));
        self.poll_at = self.poll_at.max(now.plus_ms(backoff_ms.min(MAX_BACKOFF_MS)));
    }

    /// Starts the comparison.
    pub fn begin(&mut self, local: Local, now: Monotonic) {
        assert!(!matches!(self.mode, Mode::Track { .. }), "a paused partition copies nothing");
        (self.local, self.phase, self.doubt, self.is_partial) = (local, Phase::Start, None, false);
        self.behind.get_or_insert((now, local.idle));
        self.unfinished = self.unfinished.filter(|start| local.first_open == Some(*start));
        self.fault.take_if(|fault| fault.kind == MirrorFaultKind::SourceIsMirror);
        if let Some(start) = self.unfinished {
            self.fail(missed_marker(start), now);
        } else if self.is_incomplete {
            self.fail(missed_compaction(local.end), now);
        }
    }

    #[must_use]
    pub fn need(&self, now: Monotonic) -> Need {
        let poll = if self.poll_at <= now { Need::Query(Query::End) } else { Need::Nothing };
        let offset = match &self.phase {
            Phase::Idle if self.retry_at <= now && !matches!(self.mode, Mode::Track { .. }) => return Need::Begin,
            Phase::Idle => return poll,
            Phase::Start => return Need::Query(Query::Start),
            Phase::End => return Need::Query(Query::End),
            Phase::Beyond(_) => return Need::Query(Query::Probe { offset: self.local.end, bytes: 1 }),
            Phase::Compare(search) if self.doubt.is_none() => {
                return Need::Query(Query::Probe { offset: search.cursor(), bytes: search.bytes() });
            }
            Phase::Compare(search) => search.cursor(),
            // Each response allows one step, so that the fetcher serves its other partitions in between.
            Phase::FindSuccessors(scan) if scan.is_reading() => return Need::Query(Query::End),
            Phase::FindSuccessors(scan) if self.doubt.is_none() => {
                return Need::Query(Query::Probe { offset: scan.cursor, bytes: successors::PROBE_BYTES });
            }
            Phase::FindSuccessors(scan) => scan.cursor,
            Phase::Copy(position) if self.doubt.is_some() => *position,
            Phase::Copy(_) if self.refresh_at.is_some_and(|at| at <= now) => return Need::Refresh,
            Phase::Copy(_) if self.is_congested() => return poll,
            Phase::Copy(position) => *position,
        };
        match self.doubt {
            None => Need::Fetch(offset),
            Some(Doubt::Alone | Doubt::Confirm(_)) => Need::Query(Query::Alone { offset }),
            Some(Doubt::LastOffset(end)) => Need::Query(Query::Alone { offset: end.plus(-1) }),
            Some(Doubt::Future(_)) => Need::Query(Query::Future),
        }
    }

    /// The next time after `now` at which [`need`](Self::need) changes by itself.
    #[must_use]
    pub fn due(&self, now: Monotonic) -> Option<Monotonic> {
        let times = match self.phase {
            Phase::Idle => [Some(self.retry_at), Some(self.poll_at)],
            Phase::Copy(_) => [self.refresh_at, self.is_congested().then_some(self.poll_at)],
            _ => [None, None],
        };
        times.into_iter().flatten().filter(|at| *at > now).min()
    }

    /// The offset from which the partition copies, if it does.
    #[must_use]
    pub fn position(&self) -> Option<Offset> {
        match self.phase {
            Phase::Copy(position) if self.doubt.is_none() => Some(position),
            _ => None,
        }
    }

    /// The same, unless it waits for its followers.
    #[must_use]
    pub fn fetch_offset(&self) -> Option<Offset> {
        self.position().filter(|_| !self.is_congested())
    }

    /// Whether the log has passed a comparison, and no later one has failed.
    #[must_use]
    pub fn is_aligned(&self) -> bool {
        self.is_aligned
    }

    #[must_use]
    pub fn fault(&self) -> Option<&MirrorFault> {
        self.fault.as_ref()
    }

    /// Whether the source still mirrors this log, so that nothing can be copied yet.
    #[must_use]
    pub fn is_source_a_mirror(&self) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.kind == MirrorFaultKind::SourceIsMirror)
    }

    #[must_use]
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    pub fn progress_mut(&mut self) -> &mut Progress {
        &mut self.progress
    }

    fn is_congested(&self) -> bool {
        self.backlog.1 > MAX_UNCOMMITTED_BYTES
    }

    /// Takes the response to a ListOffsets query. [`Query::End`] is welcome at any time.
    pub fn listed(&mut self, query: Query, offset: Offset, log: &dyn LocalLog, now: Monotonic) {
        if query == Query::LogEnd {
            return self.progress.observe_log_end(offset, now);
        }
        if query == Query::Future {
            if let Some(Doubt::Future(end)) = self.doubt {
                self.doubt = Some(Doubt::Confirm(end));
            }
            return;
        }
        if offset < Offset::ZERO {
            return self.fail(fault(MirrorFaultKind::Unreachable, "the source returned no offset"), now);
        }
        if query == Query::End {
            self.progress.observe(offset, now);
            self.poll_at = now.plus_ms(if let Mode::Track { interval_ms } = self.mode { interval_ms } else { 1_000 });
        }
        match (query, &self.phase) {
            (Query::Start, Phase::Start) => (self.source_start, self.phase) = (offset, Phase::End),
            (Query::End, Phase::End) if offset.max(self.source_start) < self.local.end => {
                self.phase = Phase::Beyond(offset.max(self.source_start));
            }
            (Query::End, Phase::End) => self.compare(None, log, now),
            (Query::End, Phase::FindSuccessors(scan)) if scan.is_reading() => self.read_keys(log, now),
            (Query::End, Phase::Idle) if matches!(self.mode, Mode::Track { .. }) => {
                self.failures = 0;
                self.fault.take_if(|fault| !is_in_records(fault));
            }
            // This wait can last for hours, in which the source's ordinary leader changes must not add up to a fault.
            (Query::End, Phase::Idle) if self.is_source_a_mirror() => self.failures = 0,
            _ => {}
        }
    }

    /// Takes OFFSET_OUT_OF_RANGE for a fetch or a probe.
    pub fn out_of_range(&mut self, log: &dyn LocalLog, now: Monotonic) {
        match self.phase {
            Phase::Beyond(end) => self.compare(Some(end), log, now),
            _ => self.fail(fault(MirrorFaultKind::Unreachable, "the source's offset range keeps changing"), now),
        }
    }

    /// `shorter`: the end of the source's log, if that is below the local end.
    fn compare(&mut self, shorter: Option<Offset>, log: &dyn LocalLog, now: Monotonic) {
        if bugs::on("mirror-without-check") {
            return self.conclude(None, now);
        }
        // Compacting the records that differed must not end a divergence.
        let is_strict = self.has_diverged || self.mode == Mode::Align && !self.is_aligned;
        let search = Search::new(&self.local, self.source_start, shorter, is_strict, log);
        if let Err(fault) = search.and_then(|search| self.resume(search, log, now)) {
            self.fail_with(log, fault, now);
        }
    }

    /// A comparison may need many downloads, one after the other, so they cause no backoff.
    fn fail_with(&mut self, log: &dyn LocalLog, fault: MirrorFault, now: Monotonic) {
        match log.is_downloading() {
            true => self.postpone(Some(fault), now.plus_ms(DOWNLOAD_POLL_MS)),
            false => self.fail(fault, now),
        }
    }

    fn resume(&mut self, search: Search, log: &dyn LocalLog, now: Monotonic) -> Result<(), MirrorFault> {
        let needs_scan = search.is_done() && search.divergence().is_none() && self.local.tombstone_retention.is_some();
        let scan = if needs_scan { search.successor_scan() } else { None };
        self.is_partial |= log.has_skipped_repairable();
        if !search.is_done() {
            (self.phase, self.doubt) = (Phase::Compare(search), None);
        } else if self.is_partial && search.matches_to() < self.local.end {
            // If the skipped records match, `mirror recover` must not delete them. If not, copying would bury that.
            return Err(awaits_repair());
        } else if let Some(scan) = scan {
            protocol::mark!("mirror.seeks-successors");
            let interrupted = self.interrupted_scan.take().filter(|it| it.continues(&scan, self.progress.source_end()));
            (self.phase, self.doubt) = (Phase::FindSuccessors(interrupted.unwrap_or(scan)), None);
        } else {
            self.conclude(search.divergence(), now);
        }
        Ok(())
    }

    fn read_keys(&mut self, log: &dyn LocalLog, now: Monotonic) {
        let Phase::FindSuccessors(scan) = &mut self.phase else { return };
        let result = scan.read(log);
        if log.has_skipped_repairable() {
            // The scan lacks the keys of those records, so it must not be resumed.
            self.phase = Phase::Idle;
            self.fail(awaits_repair(), now);
        } else if let Err(fault) = result {
            self.fail_with(log, fault, now);
        } else if !scan.is_reading() && scan.unexplained().is_none() {
            self.phase = Phase::Idle;
            self.conclude(None, now);
        }
    }

    /// Whether the source still has every tombstone that it has received after the local end.
    fn has_all_tombstones(&self, now: Monotonic) -> bool {
        self.local.tombstone_retention.is_some_and(|retention| retention >= MIN_TOMBSTONE_RETENTION)
            && !self.may_have_missed_tombstones(now)
    }

    fn conclude(&mut self, divergence: Option<MirrorFault>, now: Monotonic) {
        if let Some(divergence) = divergence {
            return self.fail(divergence, now);
        }
        self.has_diverged = false;
        if self.mode == Mode::Align {
            // Copying now would make the source's transactions indistinguishable from local ones.
            (self.is_aligned, self.fault, self.failures) = (true, None, 0);
            return self.postpone(None, now.plus_ms(RECHECK_MS));
        }
        self.fault.take_if(|fault| matches!(fault.kind, MirrorFaultKind::Diverged { .. }));
        (self.phase, self.doubt) = (Phase::Copy(self.local.end.max(self.source_start)), None);
        (self.is_aligned, self.advanced_at, self.backlog) = (true, now, (Offset::ZERO, 0));
    }

    /// Notes that a response had space for this partition, but none of its records.
    pub fn starved(&mut self, now: Monotonic) {
        if self.is_behind() && now.since(self.advanced_at) >= STARVATION {
            self.doubt = Some(Doubt::Alone);
        }
    }

    /// Whether the partition is copying, and the source has more.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.position().is_some_and(|position| self.progress.source_end().is_some_and(|end| position < end))
    }

    /// Takes the response to the fetch or the probe that [`need`](Self::need) asks for.
    pub fn fetched<'a>(&mut self, fetched: &Fetched<'a>, log: &dyn LocalLog, now: Monotonic) -> Option<Append<'a>> {
        self.try_fetched(fetched, log, now).unwrap_or_else(|fault| {
            self.fail_with(log, fault, now);
            None
        })
    }

    fn try_fetched<'a>(
        &mut self,
        fetched: &Fetched<'a>,
        log: &dyn LocalLog,
        now: Monotonic,
    ) -> Result<Option<Append<'a>>, MirrorFault> {
        let end = fetched.high_watermark;
        if end < Offset::ZERO {
            return Err(fault(MirrorFaultKind::Unreachable, "the source returned no high watermark"));
        }
        self.progress.observe(end, now);
        let offset = match &self.phase {
            Phase::Idle | Phase::Start | Phase::End => return Ok(None),
            Phase::FindSuccessors(scan) if scan.is_reading() => return Ok(None),
            Phase::Beyond(_) if end >= self.local.end => {
                self.compare(None, log, now);
                return Ok(None);
            }
            Phase::Beyond(_) => return Err(uncommitted(end)),
            Phase::Compare(search) if end <= search.cursor() => return Err(uncommitted(end)),
            Phase::Compare(search) => search.cursor(),
            Phase::FindSuccessors(scan) if end < scan.cursor => return Err(uncommitted(end)),
            Phase::FindSuccessors(scan) => scan.cursor,
            Phase::Copy(position) => *position,
        };
        if let Some(Doubt::LastOffset(known)) = self.doubt {
            if end == known && !fetched.records.is_empty() {
                return Err(withheld(offset));
            }
            self.doubt = (end == known).then_some(Doubt::Future(end));
            return Ok(None);
        }
        let batches = Batches::verify(fetched.records, offset, end)?;
        let is_withheld = batches.is_none() && offset < end;
        let is_gap = is_withheld && fetched.records.is_empty() && self.doubt == Some(Doubt::Confirm(end));
        if is_withheld && !is_gap && (self.doubt.is_some() || self.position().is_none()) {
            self.doubt = Some(match self.doubt {
                None => Doubt::Alone,
                Some(_) if self.local.tombstone_retention.is_some() && fetched.records.is_empty() => {
                    Doubt::LastOffset(end)
                }
                Some(_) => return Err(withheld(offset)),
            });
            return Ok(None);
        }
        self.doubt = None;
        if let Phase::Compare(search) = &self.phase {
            let mut search = search.clone();
            search.advance(batches.as_ref(), log)?;
            return self.resume(search, log, now).map(|()| None);
        }
        if let Phase::FindSuccessors(scan) = &mut self.phase {
            let is_done = scan.advance(batches.as_ref(), end)?;
            let (divergence, unexplained) = (scan.divergence(), scan.unexplained());
            let is_inconclusive = scan.has_gaps && !self.has_all_tombstones(now);
            // Copying up to the gap would bury a possible divergence under records that match.
            if is_inconclusive
                && divergence.is_some()
                && self.mode == Mode::Copy
                && self.may_have_missed_tombstones(now)
            {
                return Err(missed_compaction(self.local.end));
            }
            if is_done {
                let divergence = divergence.filter(|_| !is_inconclusive);
                self.unverified = unexplained.filter(|_| divergence.is_none());
                self.postpone(None, now);
                // Only a finding is worth keeping: the revision that records it starts another comparison.
                self.interrupted_scan.take_if(|_| self.unverified.is_none());
                self.conclude(divergence, now);
            }
            return Ok(None);
        }
        let batches = if is_gap { Some(Batches::filler(end)) } else { batches };
        let batches = batches.map(|batches| self.without_copied(batches, fetched.log_start, log)).transpose()?;
        self.plan(offset, batches, fetched, now).map(Some)
    }

    /// Trims a batch that straddles the local end, as a source returns it that encodes its batches anew.
    fn without_copied<'a>(
        &self,
        batches: Batches<'a>,
        source_start: Offset,
        log: &dyn LocalLog,
    ) -> Result<Batches<'a>, MirrorFault> {
        let end = self.local.end;
        if batches.offsets.start >= end || self.local.is_empty() || source_start > end {
            return Ok(batches);
        }
        if let Some((ours, theirs)) = log.batch_from(end.plus(-1))?.zip(batches.iter().next())
            && compare::compare(&compare::parse(&ours)?, &theirs) == Likeness::Different
        {
            return Err(fault(MirrorFaultKind::Unreachable, format!("the source has replaced offset {}", end.0 - 1)));
        }
        batches.starting_at(end)
    }

    fn plan<'a>(
        &mut self,
        position: Offset,
        batches: Option<Batches<'a>>,
        fetched: &Fetched<'_>,
        now: Monotonic,
    ) -> Result<Append<'a>, MirrorFault> {
        let local = self.local;
        let next = batches.as_ref().map_or(position, |batches| batches.offsets.end);
        // A source whose log starts later has to return OFFSET_OUT_OF_RANGE, which leads to a new comparison.
        self.source_start = fetched.log_start.min(next);
        // The last stable offset never falls below the log start, even if a transaction does.
        let is_conclusive = next >= fetched.high_watermark && fetched.last_stable > fetched.log_start;
        self.decided_below = if is_conclusive { fetched.last_stable.min(next) } else { Offset::NONE };
        let is_overtaken = self.source_start > local.end;
        let Some(batches) = batches else {
            // Otherwise the next batch may begin below the source's start.
            let is_empty = self.source_start >= fetched.high_watermark;
            return Ok(Append {
                restart_at: (is_overtaken && is_empty).then_some(self.source_start),
                ..self.refresh()
            });
        };
        let first = batches.offsets.start;
        let restart_at = match () {
            () if is_overtaken && first != local.end => Some(first.min(self.source_start)),
            // Only an empty log takes a batch that begins before its end.
            () if first < local.end => Some(first),
            () => None,
        };
        if restart_at.is_some() || local.is_empty() {
            self.behind = Some((now, Duration::ZERO));
        } else if self.may_have_missed_tombstones(now) && is_compacted(&batches.bytes, local.end) {
            return Err(missed_compaction(local.end));
        }
        (self.phase, self.advanced_at) = (Phase::Copy(batches.offsets.end), now);
        Ok(Append { restart_at, records: batches.bytes, ..self.refresh() })
    }

    fn may_have_missed_tombstones(&self, now: Monotonic) -> bool {
        let (Some(retention), Some((at, earlier))) = (self.local.tombstone_retention, self.behind) else {
            return false;
        };
        // A missed abort marker would let the producer's next commit cover the aborted records.
        let limit = if self.local.first_open.is_some() { retention } else { retention.max(MIN_TOMBSTONE_RETENTION) };
        let caught_up_at = self.progress.copied_at(self.local.end);
        now.since(at).saturating_add(earlier) > limit && caught_up_at.is_none_or(|at| now.since(at) > limit)
    }

    /// An append without records. It moves the log start, and returns the high watermark.
    pub fn refresh(&self) -> Append<'static> {
        let records = Cow::Borrowed(&[][..]);
        Append { expected_end: self.local.end, restart_at: None, records, source_start: self.source_start }
    }

    /// Takes the state of the log after `append`.
    pub fn appended(&mut self, append: &Append<'_>, local: Local, now: Monotonic) {
        assert!(self.position().is_some_and(|position| local.end <= position), "the log has passed the fetch offset");
        self.interrupted_scan.take_if(|_| local.end != self.local.end);
        self.local = local;
        self.progress.advance(local.end, local.high_watermark);
        let is_drained = local.high_watermark >= self.backlog.0;
        self.backlog =
            if is_drained { (local.end, 0) } else { (self.backlog.0, self.backlog.1 + append.records.len()) };
        let is_waiting = self.is_congested() || local.start < self.source_start.min(local.end);
        self.refresh_at = is_waiting.then(|| now.plus_ms(REFRESH_MS));
        if let Some(start) = local.first_open.filter(|start| *start < self.decided_below)
            && self.position() == Some(local.end)
        {
            self.unfinished = Some(start);
            self.fail(missed_marker(start), now);
        } else if !append.records.is_empty() || !self.is_behind() {
            (self.fault, self.failures) = (None, 0);
        }
    }
}

fn uncommitted(end: Offset) -> MirrorFault {
    let detail = format!("the source's high watermark is {end}, below records that it had already committed");
    fault(MirrorFaultKind::Unreachable, detail)
}

fn withheld(offset: Offset) -> MirrorFault {
    fault(MirrorFaultKind::Unreachable, format!("the source returns no records at offset {offset}"))
}

fn awaits_repair() -> MirrorFault {
    let detail = "the comparison is waiting for the repair of corrupt records; start or reassign any offline replica";
    fault(MirrorFaultKind::Destination, detail)
}

fn missed_compaction(end: Offset) -> MirrorFault {
    let detail = format!(
        "the mirror was behind for longer than delete.retention.ms, so the source may have removed tombstones or \
         transaction markers after offset {end}; delete the topic to copy it again"
    );
    fault(MirrorFaultKind::MissedCompaction, detail)
}

fn missed_marker(start: Offset) -> MirrorFault {
    let detail = format!(
        "the source has removed the marker of the transaction at offset {start}; delete the topic to copy it again"
    );
    fault(MirrorFaultKind::MissedCompaction, detail)
}
