//! The source's high watermark over time, from which lag is computed.

use std::time::Duration;

use protocol::types::{Monotonic, Offset};

/// The source's high watermark at a time.
type Sample = (Offset, Monotonic);

/// When a local offset last matched the source's end. Under load it is always a little behind, so reaching an earlier
/// sample counts for the time of that sample.
#[derive(Clone, Copy, Debug, Default)]
struct CaughtUp {
    at: Option<Monotonic>,
    goal: Option<Sample>,
}

impl CaughtUp {
    fn reach(self, offset: Offset, [previous, latest]: [Option<Sample>; 2]) -> Self {
        let reached = [self.goal, previous, latest].into_iter().flatten().filter(|(end, _)| *end <= offset);
        let goal = self.goal.filter(|(end, _)| *end > offset).or(latest);
        Self { at: reached.map(|(_, at)| at).max().max(self.at), goal }
    }
}

/// See the [module](self).
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// When tracking began.
    pub began_at: Monotonic,
    /// The last samples of the previous and the current high watermark.
    samples: [Option<Sample>; 2],
    changed_at: Monotonic,
    /// When the source last had no records above its high watermark.
    drained_at: Monotonic,
    copied: CaughtUp,
    committed: CaughtUp,
}

impl Progress {
    pub(super) fn new(now: Monotonic) -> Self {
        let never = CaughtUp::default();
        Self { began_at: now, samples: [None; 2], changed_at: now, drained_at: now, copied: never, committed: never }
    }

    pub(super) fn observe(&mut self, source_end: Offset, now: Monotonic) {
        if self.source_end() != Some(source_end) {
            (self.samples[0], self.changed_at) = (self.samples[1], now);
        }
        self.samples[1] = Some((source_end, now));
    }

    /// A stalled high watermark hides records that producers with `acks=1` consider written.
    pub(super) fn observe_log_end(&mut self, log_end: Offset, now: Monotonic) {
        match self.source_end() == Some(log_end) {
            true => self.drained_at = now,
            false => self.changed_at = now,
        }
    }

    /// Notes that the source's high watermark was still the same at this time.
    pub fn confirm(&mut self, at: Monotonic) {
        if let Some((_, seen_at)) = &mut self.samples[1] {
            *seen_at = at.max(*seen_at);
        }
    }

    /// Takes the local log's end and high watermark.
    pub fn advance(&mut self, end: Offset, high_watermark: Offset) {
        self.copied = self.copied.reach(end, self.samples);
        self.committed = self.committed.reach(high_watermark, self.samples);
    }

    /// The last known high watermark of the source.
    #[must_use]
    pub fn source_end(&self) -> Option<Offset> {
        self.samples[1].map(|(end, _)| end)
    }

    /// When the source last reported it.
    #[must_use]
    pub fn seen_at(&self) -> Option<Monotonic> {
        self.samples[1].map(|(_, at)| at)
    }

    /// For how long the source is known to have taken no records, committed or not.
    #[must_use]
    pub fn idle(&self) -> Duration {
        self.drained_at.max(self.changed_at).since(self.changed_at)
    }

    /// The last time at which the source had no records beyond `end`.
    pub(super) fn copied_at(&self, end: Offset) -> Option<Monotonic> {
        self.copied.reach(end, self.samples).at
    }

    /// The same for the local high watermark.
    #[must_use]
    pub fn committed_at(&self, high_watermark: Offset) -> Option<Monotonic> {
        self.committed.reach(high_watermark, self.samples).at
    }
}
