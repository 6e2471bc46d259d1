//! Decides whether a follower gets so many records that it should leave the link of the others.
//!
//! A busy partition gets another connection, so that small ones do not queue behind its writes.

use protocol::types::Monotonic;

use super::FetcherConfig;

/// A partition is busy once it gets this much within [`WINDOW_MS`], or two full responses if those are smaller.
const BUSY_BYTES: usize = 2 << 20;

const WINDOW_MS: u64 = 500;

/// It is no longer busy if it gets less than that in this time. The difference keeps it from going to and fro.
const CALM_MS: u64 = 2000;

/// What a partition has got since some time.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    since: Option<Monotonic>,
    bytes: usize,
}

impl Traffic {
    /// Counts what was appended, and returns whether the partition is busy now.
    pub(super) fn is_busy(&mut self, bytes: usize, was_busy: bool, settings: &FetcherConfig, now: Monotonic) -> bool {
        let enough = BUSY_BYTES.min(2 * settings.fetch_size.partition_bytes());
        let until = self.since.get_or_insert(now).plus_ms(if was_busy { CALM_MS } else { WINDOW_MS });
        self.bytes += bytes;
        let is_busy = match now < until {
            true if self.bytes < enough => return was_busy,
            is_in_time => is_in_time,
        };
        *self = Self { since: Some(now), bytes: 0 };
        is_busy
    }
}
