//! The scrubber reads all logs from end to end, slowly, and checks every checksum, so that a flipped bit is found while
//! there is still something to do about it.
//!
//! A [`pass`] reads the metadata and then one partition after the other, at the rate of its [`schedule`]. That leaves
//! the disk to clients, and keeps data that no client asked for out of the page cache. Its [`progress`] survives
//! restarts. What it finds is [repaired](crate::repair).

use parking_lot::Mutex;
use protocol::{
    status::ScrubStatus,
    types::{Monotonic, Now, Offset},
};
use server_common::{Throttler, metrics::Counter};
use storage::{LogDir, ScrubCursor, files};

use crate::{ReplicaManager, partition::Partition};

mod pass;
pub(crate) mod progress;
pub(crate) mod schedule;

use pass::Pass;
use progress::ScrubProgress;
use schedule::ScrubSchedule;

const LOG_TARGET: &str = "milena_broker::replicas::scrubber";

/// The most to read in one step: about what a disk reads in a few milliseconds.
const STEP_BYTES: u64 = 1 << 20;
/// How soon to check again if there is nothing to do: the settings may have changed.
const IDLE_MS: u64 = 1000;
/// How often a running pass saves its position.
const SAVE_MS: u64 = 30_000;
/// Measuring the rest of a pass visits each remaining partition, so a large node does it less often.
const MEASURE_MS_PER_PARTITION: u64 = 2;

/// The progress of the scrubbing.
#[derive(Debug)]
pub struct Scrubber {
    /// Locked during a whole step, which may wait for a disk.
    state: Mutex<State>,
    /// The progress after the last step, and how much of the running pass that is in percent.
    reported: Mutex<(ScrubProgress, u8)>,
    /// Bytes that were checked.
    pub bytes: Counter,
    /// Passes that were completed.
    pub passes: Counter,
    pace: Throttler,
}

#[derive(Debug, Default)]
struct State {
    schedule: ScrubSchedule,
    progress: ScrubProgress,
    pass: Option<Pass>,
    save_at: Monotonic,
    measured_at: Monotonic,
}

impl State {
    /// Starts or resumes a pass, if one is due.
    fn ensure_pass(&mut self, replicas: &ReplicaManager, now: Now) {
        let is_resumed = self.progress.is_running;
        if self.pass.is_some() || !is_resumed && !self.schedule.is_due(self.progress.started, now.wall) {
            return;
        }
        if !is_resumed {
            self.progress = self.progress.begin(now.wall);
            self.save(replicas);
        }
        let (bytes_left, _) = self.pass.insert(Pass::resume(replicas, &self.progress)).remaining(&self.progress);
        (self.save_at, self.measured_at) = (now.mono.plus_ms(SAVE_MS), now.mono);
        tracing::info!(
            target: LOG_TARGET, bytes_left,
            "{} a scrub of all logs",
            if is_resumed { "resuming" } else { "starting" }
        );
    }

    fn complete_pass(&mut self, replicas: &ReplicaManager, now: Now) {
        let seconds = self.progress.started.map(|start| now.wall.0.saturating_sub(start.0) / 1000);
        tracing::info!(
            target: LOG_TARGET, bytes = self.progress.bytes_before, seconds,
            "completed a scrub of all logs"
        );
        (self.progress, self.pass) = (self.progress.complete(now.wall), None);
        self.save(replicas);
    }

    fn remaining(&self) -> (u64, u64) {
        self.pass.as_ref().map_or((0, 0), |pass| pass.remaining(&self.progress))
    }

    fn rate(&self, now: Now) -> u64 {
        let (remaining, total) = self.remaining();
        self.schedule.rate(self.progress.started.unwrap_or(now.wall), remaining, total, now.wall)
    }

    fn percent(&self) -> u8 {
        let (remaining, total) = self.remaining();
        let done = u128::from(total.saturating_sub(remaining)) * 100;
        done.checked_div(total.into()).unwrap_or(0).min(99) as u8
    }

    /// A failure only makes the next start repeat some work.
    fn save(&self, replicas: &ReplicaManager) {
        let dir = replicas.dirs.metadata();
        if !dir.is_offline()
            && let Err(error) = self.progress.save(&dir.log_dir, files::SCRUB)
        {
            tracing::debug!(target: LOG_TARGET, %error, "cannot save the scrubber's position");
        }
    }
}

impl Scrubber {
    /// Continues with the progress that is saved in `dir`.
    pub(crate) fn new(dir: &LogDir) -> Self {
        let progress = ScrubProgress::load(dir, files::SCRUB);
        Self {
            state: Mutex::new(State { progress, ..State::default() }),
            reported: Mutex::new((progress, 0)),
            bytes: Counter::default(),
            passes: Counter::default(),
            pace: Throttler::default(),
        }
    }

    /// How much of the current pass is done, in percent; 100 between two passes.
    #[must_use]
    pub fn percent(&self) -> i64 {
        let (progress, percent) = *self.reported.lock();
        if progress.is_running { percent.into() } else { 100 }
    }
}

impl ReplicaManager {
    /// Scrubs the next part of the logs, if it is time for it. Returns when to call again.
    ///
    /// `scrub_metadata` verifies about the given number of bytes of the metadata log. It returns how many it has read,
    /// and whether it has reached the end.
    pub fn scrub(&self, scrub_metadata: &dyn Fn(u64) -> (u64, bool), now: Now) -> Monotonic {
        let (scrubber, schedule) = (&self.scrubber, self.scrub_schedule());
        let state = &mut *scrubber.state.lock();
        if std::mem::replace(&mut state.schedule, schedule) != schedule {
            scrubber.pace.reset();
        }
        let later = now.mono.plus_ms(IDLE_MS);
        if !schedule.is_enabled() {
            return later;
        }
        if let Some(until) = scrubber.pace.throttled_until(now.mono) {
            return until.min(later);
        }
        state.ensure_pass(self, now);
        let rate = state.rate(now);
        let budget = STEP_BYTES.min(rate);
        let bytes = self.continue_pass(state, scrub_metadata, budget, now);
        *scrubber.reported.lock() = (state.progress, state.percent());
        match bytes {
            Some(bytes) => scrubber.pace.record(bytes, rate as f64, now.mono).unwrap_or(now.mono).min(later),
            None => later,
        }
    }

    /// Returns how many bytes it has read; `None` if there is nothing more to do.
    fn continue_pass(
        &self,
        state: &mut State,
        scrub_metadata: &dyn Fn(u64) -> (u64, bool),
        budget: u64,
        now: Now,
    ) -> Option<u64> {
        let pass = state.pass.as_mut()?;
        let Some(bytes) = pass.step(self, scrub_metadata, &mut state.progress, budget) else {
            state.complete_pass(self, now);
            self.scrubber.passes.add(1);
            return None;
        };
        self.scrubber.bytes.add(bytes);
        let interval_ms = if pass.is_underestimated { IDLE_MS } else { SAVE_MS };
        if state.measured_at.plus_ms(interval_ms.max(pass.partitions_left() * MEASURE_MS_PER_PARTITION)) <= now.mono {
            pass.measure();
            state.measured_at = now.mono;
        }
        if state.save_at <= now.mono {
            state.save_at = now.mono.plus_ms(SAVE_MS);
            state.save(self);
        }
        Some(bytes)
    }

    /// Saves the position of a running pass, before the node stops.
    pub fn save_scrub_position(&self) {
        // The worker may be stuck on a disk.
        if let Some(state) = self.scrubber.state.try_lock().filter(|state| state.pass.is_some()) {
            state.save(self);
        }
    }

    /// The scrubber's part of the node's status.
    #[must_use]
    pub fn scrub_status(&self) -> ScrubStatus {
        let ((progress, percent), is_enabled) = (*self.scrubber.reported.lock(), self.scrub_schedule().is_enabled());
        ScrubStatus {
            percent: if progress.is_running || progress.completed.is_none() { percent } else { 100 },
            is_running: is_enabled && progress.is_running,
            is_enabled,
            last_completed_ms: progress.completed.map(|at| at.0),
        }
    }

    /// Scrubs the segment with `offset` at once.
    pub(crate) fn scrub_offset(&self, partition: &Partition, offset: Offset) {
        if let Some(cursor) = partition.scrub_cursor(offset) {
            self.scrub_segment(partition, cursor);
        }
    }

    /// Scrubs the rest of one segment at once. Returns whether it is damaged.
    pub fn scrub_segment(&self, partition: &Partition, from: ScrubCursor) -> bool {
        let Some(mut scrub) = partition.scrub(Some(from)) else { return false };
        scrub.run(u64::MAX);
        partition.scrubbed(&scrub);
        self.report_corruption();
        !scrub.is_clean()
    }

    fn scrub_schedule(&self) -> ScrubSchedule {
        ScrubSchedule::of(&self.metadata_cache.config_layers(&self.metadata_cache.image()))
    }
}
