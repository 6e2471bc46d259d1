//! Reveals consecutive snapshots that have no marker between them: one snapshot has each key only once.

use serde::{Deserialize, Serialize};
use twox_hash::XxHash64;

/// Each commit repeats the sample of every partition that is still in a snapshot.
const KEYS_MAX: usize = 32;

/// Evenly spaced keys of consecutive snapshot events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeySample {
    /// The hash of each key, and the timestamp of its latest event.
    keys: Vec<(u64, i64)>,
    /// How many events had a key that was not in the sample.
    count: usize,
}

impl KeySample {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the timestamp of the key's previous event, if it is sampled. A producer's retry keeps the timestamp, and
    /// does not count.
    pub(super) fn observe(&mut self, key: &[u8], timestamp: i64) -> Option<i64> {
        let hash = XxHash64::oneshot(0, key);
        if let Some((_, latest)) = self.keys.iter_mut().find(|(sampled, _)| *sampled == hash) {
            return (*latest < timestamp).then(|| std::mem::replace(latest, timestamp));
        }
        let spacing = (self.count / KEYS_MAX + 1).next_power_of_two();
        if self.count.is_multiple_of(spacing) {
            if self.keys.len() >= KEYS_MAX {
                self.keys = self.keys.iter().copied().step_by(2).collect();
            }
            self.keys.push((hash, timestamp));
        }
        self.count += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_is_bounded_and_evenly_spaced() {
        for (count, spacing) in [(1, 1), (32, 1), (33, 2), (64, 2), (65, 4), (1000, 32)] {
            let mut sample = KeySample::default();
            for key in 0..count {
                assert_eq!(sample.observe(&i32::to_be_bytes(key), 5), None);
            }
            for key in 0..count {
                let (mut sample, is_sampled) = (sample.clone(), key % spacing == 0);
                let previous = [5, 6, 7].map(|timestamp| sample.observe(&key.to_be_bytes(), timestamp));
                assert!(!is_sampled || previous == [None, Some(5), Some(6)], "{key} of {count}");
            }
            assert_eq!(sample.keys.len(), (0..count).step_by(spacing as usize).len());
        }
    }
}
