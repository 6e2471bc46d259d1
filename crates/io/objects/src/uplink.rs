//! How long an upload may take.
//!
//! The library does not tell how far a request has got, so a slow upload looks like one that has stalled. What tells
//! them apart is how long the last ones took.

use std::time::Duration;

use crate::upload::PART;

/// Shorter uploads say more about the distance to the store than about the speed of the line.
const TELLING_MIN: usize = PART / 32;

/// An upload may take this many times as long as expected, because others may begin to share the line with it.
const MARGIN: u32 = 4;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Uplink {
    /// The shortest wait.
    silence: Duration,
    /// How long a whole part has taken lately; `None` before the first one.
    part_takes: Option<Duration>,
}

impl Uplink {
    pub(crate) fn new(silence: Duration) -> Self {
        Self { silence, part_takes: None }
    }

    /// How long to wait for an upload of `len` bytes.
    pub(crate) fn timeout(&self, len: usize) -> Duration {
        let for_part = self.part_takes.map_or(self.silence * 6, |takes| takes * MARGIN);
        for_part.mul_f64(len as f64 / PART as f64).max(self.silence)
    }

    /// Notes that an upload has succeeded. A slow one counts at once, and is forgotten by and by.
    pub(crate) fn has_sent(&mut self, len: usize, took: Duration) {
        if len >= TELLING_MIN {
            let took = took.mul_f64(PART as f64 / len as f64);
            self.part_takes = Some(self.part_takes.map_or(took, |before| took.max((before + took) / 2)));
        }
    }

    /// Notes that an upload has not ended in time.
    pub(crate) fn has_waited(&mut self, len: usize, waited: Duration) {
        if len >= TELLING_MIN {
            self.part_takes = self.part_takes.max(Some(waited));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn on_a_fast_line_a_stalled_part_is_soon_repeated() {
        let mut uplink = Uplink::new(10 * SECOND);
        assert_eq!(uplink.timeout(PART), 60 * SECOND, "nothing is known yet");
        uplink.has_sent(PART, SECOND);
        assert_eq!(uplink.timeout(PART), 10 * SECOND);
    }

    #[test]
    fn on_a_line_that_has_become_slow_parts_get_the_time_that_they_need() {
        let mut uplink = Uplink::new(10 * SECOND);
        uplink.has_sent(PART, SECOND);
        uplink.has_waited(PART, 10 * SECOND);
        assert_eq!(uplink.timeout(PART), 40 * SECOND);
        uplink.has_sent(PART, 100 * SECOND);
        (0..100).for_each(|_| uplink.has_sent(100, Duration::ZERO));
        assert_eq!([PART, PART / 2, 100].map(|len| uplink.timeout(len).as_secs()), [400, 200, 10]);
        (0..10).for_each(|_| uplink.has_sent(PART, SECOND));
        assert_eq!(uplink.timeout(PART), 10 * SECOND, "it is fast again");
    }
}
