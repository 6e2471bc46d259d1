//! How long things take.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use protocol::types::Monotonic;

/// Each doubling of microseconds has eight buckets, so a figure is within 7 % of the truth. They reach 19 hours.
const PER_OCTAVE: u64 = 8;
const BUCKETS: usize = 272;

/// What is shown covers the running period, and the one before.
const PERIOD_MS: u64 = 30_000;

/// The clock of the process, if its metrics are served. No decision may depend on it.
static CLOCK: OnceLock<fn() -> Monotonic> = OnceLock::new();

/// Measures work that happens within one call, where a node does not learn the time.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Option<Monotonic>);

impl Stopwatch {
    /// Without this, stopwatches measure nothing.
    pub fn use_clock(clock: fn() -> Monotonic) {
        _ = CLOCK.set(clock);
    }

    #[must_use]
    pub fn start() -> Self {
        Self(CLOCK.get().map(|clock| clock()))
    }

    /// Records the time since the start, and starts again.
    pub fn lap(&mut self, histogram: &Histogram) {
        if let (Some(began), Some(now)) = (std::mem::replace(self, Self::start()).0, self.0) {
            histogram.record(now.since(began));
        }
    }
}

fn bucket_of(micros: u64) -> usize {
    let shift = u64::from((micros | PER_OCTAVE).ilog2() - PER_OCTAVE.ilog2());
    ((shift * PER_OCTAVE + (micros >> shift)) as usize).min(BUCKETS - 1)
}

/// The milliseconds in the middle of a bucket.
fn middle_of(bucket: usize) -> f64 {
    let shift = (bucket as u64 / PER_OCTAVE).saturating_sub(1);
    let first = (bucket as u64 - shift * PER_OCTAVE) << shift;
    (first + (1 << shift) / 2) as f64 / 1000.0
}

/// The counts at the beginnings of the last two periods.
#[derive(Debug, Default)]
struct Earlier {
    counts: [Vec<u64>; 2],
    at: Monotonic,
}

/// Counts times by their size. Recording one is a single addition.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: OnceLock<Box<[AtomicU64]>>,
    earlier: Mutex<Earlier>,
}

impl Histogram {
    pub fn record(&self, time: Duration) {
        let buckets = self.buckets.get_or_init(|| (0..BUCKETS).map(|_| AtomicU64::new(0)).collect());
        buckets[bucket_of(u64::try_from(time.as_micros()).unwrap_or(u64::MAX))].fetch_add(1, Relaxed);
    }

    /// The times of about the last minute, or else of the last minute that had any. `None` if there never was one.
    #[must_use]
    pub fn recent(&self, now: Monotonic) -> Option<Times> {
        let earlier = &mut *self.earlier.lock();
        let all = self.buckets.get()?.iter().map(|count| count.load(Relaxed)).collect::<Vec<_>>();
        if earlier.at.plus_ms(PERIOD_MS) <= now && earlier.counts[1] != all {
            earlier.counts = [std::mem::take(&mut earlier.counts[1]), all.clone()];
            earlier.at = now;
        }
        let before = earlier.counts[0].iter().chain(std::iter::repeat(&0));
        let counts = all.iter().zip(before).map(|(all, before)| all - before).collect::<Vec<_>>();
        counts.iter().any(|count| *count > 0).then_some(Times { counts })
    }
}

/// Some times of a [`Histogram`].
#[derive(Debug)]
pub struct Times {
    counts: Vec<u64>,
}

impl Times {
    /// The milliseconds that this share of them did not exceed.
    #[must_use]
    pub fn quantile(&self, share: f64) -> f64 {
        let mut left = (self.counts.iter().sum::<u64>() as f64 * share).ceil().max(1.0) as u64;
        let reaches = |count: &u64| {
            left = left.saturating_sub(*count);
            left == 0
        };
        middle_of(self.counts.iter().position(reaches).unwrap_or(BUCKETS - 1))
    }

    /// In milliseconds.
    #[must_use]
    pub fn average(&self) -> f64 {
        let sum = self.counts.iter().enumerate().map(|(bucket, count)| middle_of(bucket) * *count as f64).sum::<f64>();
        sum / self.counts.iter().sum::<u64>() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_is_within_seven_percent() {
        for micros in (0..36).flat_map(|shift| [1 << shift, (3 << shift) / 2, (2 << shift) - 1]) {
            let shown = middle_of(bucket_of(micros)) * 1000.0;
            assert!((shown / micros as f64 - 1.0).abs() < 0.07, "{micros} is shown as {shown}");
        }
    }

    #[test]
    fn old_times_give_way_to_new_ones_and_only_to_those() {
        let (histogram, at) = (Histogram::default(), |seconds: u64| Monotonic::default().plus_ms(seconds * 1000));
        let longest = |seconds| histogram.recent(at(seconds)).map(|times| times.quantile(1.0).round());
        assert_eq!(longest(30), None);
        histogram.record(Duration::from_millis(9));
        assert_eq!((longest(60), longest(900)), (Some(9.0), Some(9.0)));
        (0..99).for_each(|_| histogram.record(Duration::from_millis(1)));
        histogram.record(Duration::from_millis(5));
        assert_eq!(longest(930), Some(5.0));
        assert_eq!(histogram.recent(at(931)).map(|it| it.quantile(0.99).round()), Some(1.0));
    }
}
