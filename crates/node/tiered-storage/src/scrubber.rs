//! Slowly reads the segments that only the remote store has, so that corruption is found while a backup or an older
//! version of the file may still exist.
//!
//! A pass covers the partitions that this node leads, in the order of their keys, and resumes after a restart. Findings
//! are reported like a consumer's failed read: see [`corruption`](super::corruption) and
//! [`unreadable`](super::unreadable). Those reports are only in memory, so after a restart the segments that the remote
//! log metadata lists as corrupt are read first.

use std::{collections::VecDeque, slice};

use protocol::types::{Monotonic, Now, Offset, OffsetRange};
use replica_manager::{ReplicaManager, ScrubProgress, ScrubSchedule};
use replication::remote_log::PartitionKey;
use server_common::{Step, Throttler};
use storage::{RemoteSegment, Verification, VerifyCursor, files};

use super::{
    RemoteLogManager,
    index_cache::{Need, SegmentRequest},
    store::{RemoteStore, SegmentName, StoreError},
    unreadable::Attempt,
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::scrubber";

/// Several downloads, because a step discards the unused part of its last one.
const STEP_BYTES: u64 = 8 << 20;
/// What a step costs at least, so that tiny segments do not cause a flood of requests.
const STEP_BYTES_MIN: u64 = 64 << 10;
/// How soon to check again if there is nothing to do: the configs may have changed.
const IDLE_MS: u64 = 1000;
/// A restarted broker leads nothing until the next preferred leader election, and would skip all its partitions.
const START_DELAY_MS: u64 = 600_000;
/// The pause after an error of the store.
const RETRY_MS: u64 = 10_000;
/// After this many errors in a row from a reachable store, a segment is reported as unreadable.
const ATTEMPTS_MAX: u32 = 3;

/// The worker. See the [module](self).
#[derive(Default)]
pub struct RemoteScrubber {
    schedule: ScrubSchedule,
    pace: Throttler,
    started: Option<Monotonic>,
    retry_at: Monotonic,
    /// `None` until the remote log metadata is loaded.
    plan: Option<Plan>,
    current: Option<SegmentScrub>,
}

impl RemoteScrubber {
    pub fn scrub(&mut self, remote: &RemoteLogManager, replicas: &ReplicaManager, now: Now) -> Step {
        let cx = Context { remote, replicas };
        let Some(store) = &cx.remote.store else { return Step::Done };
        let schedule =
            ScrubSchedule::remote(&cx.replicas.metadata_cache.config_layers(&cx.replicas.metadata_cache.image()));
        if std::mem::replace(&mut self.schedule, schedule) != schedule {
            self.pace.reset();
        }
        let begins_at = self.started.get_or_insert(now.mono).plus_ms(START_DELAY_MS.min(schedule.interval_ms));
        let later = now.mono.plus_ms(IDLE_MS);
        if !schedule.is_enabled() {
            // An open file would keep the store from being unmounted.
            self.current = None;
            return Step::SleepUntil(later);
        }
        let due = self.pace.throttled_until(now.mono).unwrap_or_default().max(begins_at).max(self.retry_at);
        if now.mono < due {
            return Step::SleepUntil(due.min(later));
        }
        if !cx.remote.segment_metadata.lock().is_all_loaded() {
            return Step::SleepUntil(later);
        }
        let plan = self.plan.get_or_insert_with(|| Plan::load(cx));
        let Some(mut scrub) = self.current.take().or_else(|| plan.next_segment(cx, schedule, now)) else {
            return Step::SleepUntil(later);
        };
        let before = scrub.bytes_read();
        let outcome = scrub.step(cx, store, now);
        let bytes = scrub.bytes_read() - before;
        cx.remote.activity.scrubbed_bytes.add(bytes);
        self.pace.record(bytes.max(STEP_BYTES_MIN), schedule.bytes_per_second as f64, now.mono);
        match outcome {
            Outcome::Unfinished => self.current = Some(scrub),
            Outcome::Failed => (self.current, self.retry_at) = (Some(scrub), now.mono.plus_ms(RETRY_MS)),
            Outcome::Done { next } => plan.advance(cx, next),
        }
        Step::Again
    }
}

#[derive(Clone, Copy)]
struct Context<'a> {
    remote: &'a RemoteLogManager,
    replicas: &'a ReplicaManager,
}

/// What is left to scrub.
struct Plan {
    /// Offsets that were corrupt before the restart. They come first, starting with the last one.
    suspects: Vec<(PartitionKey, Offset)>,
    progress: ScrubProgress,
    /// The remaining partitions of a running pass, starting with the current one.
    left: VecDeque<PartitionKey>,
}

impl Plan {
    fn load(cx: Context<'_>) -> Self {
        let progress = ScrubProgress::load(&cx.replicas.dirs.metadata().log_dir, files::REMOTE_SCRUB);
        let left = tiered_from(cx, progress.partition);
        let cache = cx.remote.segment_metadata.lock();
        let corrupt =
            cache.copies.iter().flat_map(|(key, copies)| copies.corrupt().map(|lost| (*key, lost.end.plus(-1))));
        Self { suspects: corrupt.collect(), progress, left }
    }

    fn next_segment(&mut self, cx: Context<'_>, schedule: ScrubSchedule, now: Now) -> Option<SegmentScrub> {
        while let Some(&(key, offset)) = self.suspects.last() {
            if let Some(scrub) = SegmentScrub::first_from(cx, key, offset) {
                return Some(scrub);
            }
            self.suspects.pop();
        }
        if !self.progress.is_running {
            if !schedule.is_due(self.progress.started, now.wall) {
                return None;
            }
            (self.progress, self.left) = (self.progress.begin(now.wall), tiered_from(cx, None));
        }
        while let Some(&key) = self.left.front() {
            if self.progress.partition.replace(key) != Some(key) {
                self.progress.offset = Offset::ZERO;
            }
            if cx.replicas.open_partition(key).is_some_and(|partition| partition.is_leader())
                && let Some(scrub) = SegmentScrub::first_from(cx, key, self.progress.offset)
            {
                return Some(scrub);
            }
            self.left.pop_front();
        }
        self.progress = self.progress.complete(now.wall);
        self.save(cx);
        None
    }

    /// Moves past the result of [`next_segment`](Self::next_segment).
    fn advance(&mut self, cx: Context<'_>, next: Offset) {
        if self.suspects.pop().is_none() {
            self.progress.offset = next;
            self.save(cx);
        }
    }

    /// A failure only makes the next start repeat some work.
    fn save(&self, cx: Context<'_>) {
        if let Err(error) = self.progress.save(&cx.replicas.dirs.metadata().log_dir, files::REMOTE_SCRUB) {
            tracing::debug!(target: LOG_TARGET, %error, "cannot save the remote scrubber's position");
        }
    }
}

fn tiered_from(cx: Context<'_>, first: Option<PartitionKey>) -> VecDeque<PartitionKey> {
    let cache = cx.remote.segment_metadata.lock();
    cache.copies.keys().copied().filter(|key| Some(*key) >= first).collect()
}

/// The result of a step in one segment.
enum Outcome {
    Unfinished,
    /// The store failed, and the step is to be repeated later.
    Failed,
    /// The partition's scrub continues at this offset.
    Done {
        next: Offset,
    },
}

/// The scrub of one remote segment.
struct SegmentScrub {
    copy: SegmentName,
    /// The offsets that consumers get from it.
    offsets: OffsetRange,
    segment: Option<RemoteSegment>,
    cursor: VerifyCursor,
    surveyed_bytes: u64,
    failures: u32,
}

impl SegmentScrub {
    /// The segment that serves the first remote-only record from `offset` on.
    fn first_from(cx: Context<'_>, key: PartitionKey, offset: Offset) -> Option<Self> {
        let view = cx.replicas.open_partition(key)?.tiering_view();
        let wanted = Some(offset.max(view.start)..view.on_disk.start).filter(|wanted| !wanted.is_empty())?;
        let cache = cx.remote.segment_metadata.lock();
        let copies = cache.copies.get(&key)?;
        let mut overlapping = copies.overlapping(&view.epochs, wanted);
        let (first, serving) =
            overlapping.find_map(|(_, it)| Some(it.clone()).zip(copies.serving(&view.epochs, it.start)))?;
        let (copy, offsets) = (cache.name(key, serving.copy), first.start..serving.until);
        Some(Self { copy, offsets, segment: None, cursor: VerifyCursor::default(), surveyed_bytes: 0, failures: 0 })
    }

    fn bytes_read(&self) -> u64 {
        self.cursor.position() + self.surveyed_bytes
    }

    /// Whether consumers at `offset` depend on this segment. Retention may have deleted it, or another may be better.
    fn serves(&self, cx: Context<'_>, offset: Offset) -> bool {
        Self::first_from(cx, self.copy.key, offset).is_some_and(|first| first.copy.id == self.copy.id)
    }

    fn step(&mut self, cx: Context<'_>, store: &RemoteStore, now: Now) -> Outcome {
        let scrubbed = self.verify(store).and_then(|verification| match verification {
            Verification::Unfinished => Ok(Outcome::Unfinished),
            Verification::Intact => Ok(Outcome::Done { next: self.offsets.end }),
            Verification::Corrupt(_) => self.survey(cx, store, now),
        });
        self.failures = if scrubbed.is_err() && store.is_there() { self.failures + 1 } else { 0 };
        scrubbed.unwrap_or_else(|error| self.report(cx, store, &error, now))
    }

    fn verify(&mut self, store: &RemoteStore) -> Result<Verification, StoreError> {
        let segment = self.segment.take().map_or_else(|| store.open(&self.copy), Ok)?;
        let verification = segment.scrub(&mut self.cursor, STEP_BYTES)?;
        self.segment = Some(segment);
        Ok(verification)
    }

    /// Finds and reports the records that are lost. There are none if only an index is corrupt.
    fn survey(&mut self, cx: Context<'_>, store: &RemoteStore, now: Now) -> Result<Outcome, StoreError> {
        let (remote, copy) = (cx.remote, &self.copy);
        self.surveyed_bytes += copy.size;
        let segment = remote.get(store, &SegmentRequest { copy: copy.clone(), need: Need::Survey }, now)?;
        let mut next = self.offsets.end;
        let Some(view) = cx.replicas.open_partition(copy.key).map(|partition| partition.tiering_view()) else {
            return Ok(Outcome::Done { next });
        };
        if segment.aborted().is_none() {
            remote.note_unreadable(copy, Attempt::Aborted, &store.without_aborted(copy));
        }
        for lost in segment.corrupt().filter(|lost| lost.end > self.offsets.start && lost.start < self.offsets.end) {
            let at = lost.start.max(self.offsets.start);
            if self.serves(cx, at) {
                _ = remote.pass_lost(copy, &view, at, lost);
            } else {
                // The segment that takes over has to be verified too.
                next = next.min(at);
            }
        }
        Ok(Outcome::Done { next })
    }

    fn report(&self, cx: Context<'_>, store: &RemoteStore, error: &StoreError, now: Now) -> Outcome {
        let (remote, copy, start) = (cx.remote, &self.copy, self.offsets.start);
        let (all, is_lost) = (copy.base..copy.end, matches!(error, StoreError::Lost { .. }));
        if is_lost && self.serves(cx, start) {
            remote.set_corrupt(store, copy, slice::from_ref(&all), now);
            remote.set_missing(copy, true);
        }
        if !self.serves(cx, start) {
            return Outcome::Done { next: start };
        }
        if !is_lost && self.failures < ATTEMPTS_MAX {
            return Outcome::Failed;
        }
        let attempt = if is_lost { Attempt::Lost(all) } else { Attempt::Scrub(self.cursor) };
        remote.note_unreadable(copy, attempt, error);
        Outcome::Done { next: self.offsets.end }
    }
}
