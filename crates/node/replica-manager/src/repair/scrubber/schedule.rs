//! When a pass begins, and how fast it reads.

use metadata::config::{BrokerLayers, server::remote_storage};
use protocol::types::Timestamp;

const RATE_CONFIG: &str = "milena.scrub.bytes.per.second";

/// The default rate for remote segments in a directory.
const REMOTE_RATE: u64 = 1 << 20;

/// A pass that is late, for example after a long downtime, reads at most this many times as fast as an even pass.
const CATCH_UP_FACTOR: f64 = 4.0;

/// The share of the interval in which a pass aims to finish, because logs grow meanwhile.
const TARGET_SHARE: f64 = 0.9;

/// The scrubber's configs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubSchedule {
    pub bytes_per_second: u64,
    /// Whether an operator has set the rate.
    is_capped: bool,
    pub interval_ms: u64,
}

impl ScrubSchedule {
    pub(super) fn of(layers: &BrokerLayers<'_>) -> Self {
        let number = |name| u64::try_from(layers.long(name)).unwrap_or(0);
        Self {
            bytes_per_second: number(RATE_CONFIG),
            is_capped: layers.is_set(RATE_CONFIG),
            interval_ms: number("milena.scrub.interval.ms"),
        }
    }

    /// The schedule for remote segments. Its rate never rises, because the store may be far larger than the disks.
    pub fn remote(layers: &BrokerLayers<'_>) -> Self {
        let local = Self::of(layers);
        let is_directory = remote_storage(*layers).is_some_and(|store| !store.contains("://"));
        // Object stores charge for reads.
        let default = if is_directory { REMOTE_RATE.min(local.bytes_per_second) } else { 0 };
        let bytes_per_second = u64::try_from(layers.long("milena.remote.scrub.bytes.per.second")).unwrap_or(default);
        Self { bytes_per_second, is_capped: true, ..local }
    }

    pub fn is_enabled(self) -> bool {
        self.bytes_per_second > 0
    }

    /// Whether the next pass should begin. A start in the future comes from a wrong clock, and must not delay it.
    pub fn is_due(self, last_start: Option<Timestamp>, now: Timestamp) -> bool {
        last_start.and_then(|start| elapsed_ms(start, now)).is_none_or(|elapsed| elapsed >= self.interval_ms)
    }

    /// The rate for a pass that began at `start`, and has `remaining` of `total` bytes left.
    pub(super) fn rate(self, start: Timestamp, remaining: u64, total: u64, now: Timestamp) -> u64 {
        // No rate meets an interval of 0, which only means that passes follow each other without a pause.
        if self.is_capped || self.interval_ms == 0 {
            return self.bytes_per_second;
        }
        let interval_ms = self.interval_ms as f64;
        let left_ms = (interval_ms * TARGET_SHARE - elapsed_ms(start, now).unwrap_or(0) as f64).max(1.0);
        let bytes_per_ms = (remaining as f64 / left_ms).min(total as f64 / interval_ms * CATCH_UP_FACTOR);
        self.bytes_per_second.max((bytes_per_ms * 1000.0) as u64)
    }
}

fn elapsed_ms(start: Timestamp, now: Timestamp) -> Option<u64> {
    u64::try_from(now.0.saturating_sub(start.0)).ok()
}
