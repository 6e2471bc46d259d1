//! Delays between retries.
//!
//! Source: Kafka `ExponentialBackoff`.

use std::time::Duration;

/// A delay that doubles after each failure, up to a maximum. It has no jitter, so that simulations replay exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExponentialBackoff {
    initial_ms: u64,
    max_ms: u64,
    failures: u32,
}

impl ExponentialBackoff {
    #[must_use]
    pub const fn new(initial_ms: u64, max_ms: u64) -> Self {
        Self { initial_ms, max_ms, failures: 0 }
    }

    /// A delay that does not grow.
    #[must_use]
    pub const fn fixed(ms: u64) -> Self {
        Self::new(ms, ms)
    }

    /// The delay after a failure that follows `failures` others.
    #[must_use]
    pub fn delay_ms(&self, failures: u32) -> u64 {
        self.initial_ms.saturating_mul(2_u64.saturating_pow(failures)).min(self.max_ms)
    }

    /// Counts a failure, and returns how long to wait.
    pub fn next_ms(&mut self) -> u64 {
        let delay_ms = self.delay_ms(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay_ms
    }

    /// Like [`next_ms`](Self::next_ms).
    pub fn next_delay(&mut self) -> Duration {
        Duration::from_millis(self.next_ms())
    }

    /// The number of failures since the last [`reset`](Self::reset).
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.failures
    }

    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_maximum_until_it_is_reset() {
        let mut backoff = ExponentialBackoff::new(10, 50);
        assert_eq!([(); 5].map(|()| backoff.next_ms()), [10, 20, 40, 50, 50]);
        assert_eq!(backoff.delay_ms(u32::MAX), 50);
        backoff.reset();
        assert_eq!(backoff.next_ms(), 10);
    }
}
