//! How fast numbers grow. Kafka's metrics have rates of their own; Prometheus would take them from the numbers.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Monotonic};

/// A rate is that of the last minute. Between two scrapes that are further apart, it is that of the time between them.
const WINDOW: Duration = Duration::from_secs(60);

/// Samples that are closer would only take memory.
const APART: Duration = Duration::from_secs(5);

/// Numbers at some moments of the last minute.
#[derive(Debug, Default)]
pub(super) struct Rates(Mutex<VecDeque<(Monotonic, SortedMap<String, f64>)>>);

impl Rates {
    /// How much each number has grown in a second. What is new counts from 0.
    pub(super) fn per_second(&self, now: Monotonic, numbers: SortedMap<String, f64>) -> SortedMap<String, f64> {
        let mut samples = self.0.lock();
        while samples.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW) {
            samples.pop_front();
        }
        let none = SortedMap::new();
        let (since, before) = samples.front().map_or((now, &none), |(at, before)| (*at, before));
        let seconds = now.since(since).as_secs_f64();
        let rate = |(name, number): (&String, &f64)| {
            let grown = number - before.get(name).unwrap_or(&0.0);
            (name.clone(), if seconds > 0.0 { grown.max(0.0) / seconds } else { 0.0 })
        };
        let rates = numbers.iter().map(rate).collect();
        if samples.back().is_none_or(|(at, _)| now.since(*at) >= APART) {
            samples.push_back((now, numbers));
        }
        rates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_that_of_the_last_minute() {
        let rates = Rates::default();
        let at = |seconds: u64, number: f64| {
            let now = Monotonic::default().plus_ms(seconds * 1000);
            rates.per_second(now, SortedMap::from([("a".to_owned(), number)]))["a"]
        };
        assert_eq!(at(0, 100.0), 0.0);
        assert_eq!(at(10, 200.0), 10.0);
        assert_eq!(at(60, 700.0), 10.0);
        // The first ten seconds are too long ago.
        assert_eq!(at(70, 1400.0), 20.0);
        assert_eq!(at(200, 1400.0), 0.0);
    }
}
