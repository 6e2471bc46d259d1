//! Alarms, ordered by time.

use protocol::{sorted::SortedMap, types::Monotonic};

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Alarms<T> {
    at: SortedMap<(Monotonic, u64), T>,
    /// Makes the keys of alarms at the same time differ.
    next: u64,
}

impl<T> Default for Alarms<T> {
    fn default() -> Self {
        Self { at: SortedMap::new(), next: 0 }
    }
}

impl<T> Alarms<T> {
    /// Sets an alarm. Returns whether it is now the first one.
    pub(super) fn set(&mut self, at: Monotonic, whom: T) -> bool {
        let is_first = self.first().is_none_or(|first| at < first);
        self.next += 1;
        self.at.insert((at, self.next), whom);
        is_first
    }

    /// Takes the alarms that are due.
    pub(super) fn take_due(&mut self, now: Monotonic) -> Vec<T> {
        let later = self.at.split_off(&(Monotonic(now.0.saturating_add(1)), 0));
        std::mem::replace(&mut self.at, later).into_values().collect()
    }

    /// When the first alarm is due.
    pub(super) fn first(&self) -> Option<Monotonic> {
        self.at.first_key_value().map(|((at, _), _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_alarms_ring_that_are_due_at_the_same_time() {
        let mut alarms = Alarms::default();
        assert!(alarms.set(Monotonic(9), "later"));
        assert!(alarms.set(Monotonic(5), "a"));
        assert!(!alarms.set(Monotonic(5), "b"));
        assert_eq!((alarms.first(), alarms.take_due(Monotonic(4))), (Some(Monotonic(5)), vec![]));
        assert_eq!(alarms.take_due(Monotonic(5)), ["a", "b"]);
        assert_eq!(alarms.take_due(Monotonic(9)), ["later"]);
    }
}
