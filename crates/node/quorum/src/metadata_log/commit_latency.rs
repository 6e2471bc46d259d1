//! How long the quorum takes to commit what this node's controller decides.

use std::{collections::VecDeque, time::Duration};

use protocol::types::{Monotonic, Offset};

/// Batches that wait to be committed, and what they took before.
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// Where each batch ends, and when it was appended.
    waiting: VecDeque<(Offset, Monotonic)>,
    count: u64,
    took: Duration,
}

impl Commits {
    pub(super) fn appended(&mut self, end: Offset, now: Monotonic) {
        self.waiting.push_back((end, now));
    }

    pub(super) fn committed(&mut self, high_watermark: Offset, now: Monotonic) {
        while let Some((_, appended)) = self.waiting.pop_front_if(|(end, _)| *end <= high_watermark) {
            self.count += 1;
            self.took += now.since(appended);
        }
    }

    /// Another node leads, and decides about what is left.
    pub(super) fn give_up(&mut self) {
        self.waiting.clear();
    }

    /// How many were committed, and how long that took them together.
    pub(super) fn sum(&self) -> (u64, Duration) {
        (self.count, self.took)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_counts_once_it_is_committed() {
        let (mut commits, at) = (Commits::default(), |ms| Monotonic::default().plus_ms(ms));
        commits.appended(Offset(3), at(0));
        commits.appended(Offset(5), at(10));
        commits.appended(Offset(9), at(20));
        commits.committed(Offset(5), at(30));
        assert_eq!(commits.sum(), (2, Duration::from_millis(50)));
        commits.give_up();
        commits.committed(Offset(9), at(90));
        assert_eq!(commits.sum().0, 2);
    }
}
