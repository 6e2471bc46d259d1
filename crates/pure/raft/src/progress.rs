//! The progress of the replicas as the leader sees it, and which offsets are committed as a result.
//!
//! ```text
//!            epoch start                      5 voters: what 3 of them have
//!                 │          HW               is committed
//! 1  leader  ─────┼──────────┼───────┤  synced
//! 2               ├──────────┼───┤
//! 3               ├──────────┤              ◄─ the third from the top
//! 4          ─────┤
//! 5          ─┤
//! ```
//!
//! An offset counts only beyond the start of the epoch. A record of an earlier epoch may be on a majority of the
//! replicas and still be replaced, unless a record of this epoch follows it there (figure 8 of the Raft paper).
//!
//! Source: Kafka `LeaderState.maybeUpdateHighWatermark`, `ReplicaState`.

use protocol::types::{Monotonic, Offset, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The end of its log. For a voter, the end of what it has synced.
    pub(crate) end: Offset,
    /// The time of its last fetch.
    pub(crate) fetched_at: Monotonic,
    /// The same as wall-clock time, for people.
    pub(crate) fetched: Timestamp,
    /// When it last had everything that the leader had.
    pub(crate) caught_up_at: Option<Monotonic>,
    /// The same as wall-clock time. Decisions must not use it, because that clock can jump.
    pub(crate) caught_up: Timestamp,
    /// The end of the leader's log at its last fetch.
    leader_end: Offset,
}

impl Progress {
    /// A replica that fetches for the first time.
    pub(crate) fn new() -> Self {
        Self {
            end: Offset::ZERO,
            fetched_at: Monotonic::default(),
            fetched: Timestamp::NONE,
            caught_up_at: None,
            caught_up: Timestamp::NONE,
            leader_end: Offset::NONE,
        }
    }

    /// The replica fetches from `end`, while the leader's log ends at `leader_end`.
    pub(crate) fn fetched(&mut self, end: Offset, leader_end: Offset, mono: Monotonic, wall: Timestamp) {
        if end >= leader_end {
            (self.caught_up_at, self.caught_up) = (Some(mono), self.caught_up.max(wall));
        } else if self.leader_end > Offset::ZERO && end >= self.leader_end {
            // It now has everything that existed at its previous fetch.
            (self.caught_up_at, self.caught_up) = (Some(self.fetched_at), self.caught_up.max(self.fetched));
        }
        (self.end, self.leader_end, self.fetched_at) = (end, leader_end, mono);
        self.fetched = self.fetched.max(wall);
    }

    /// Whether it has fetched within `timeout_ms`, and lagged by less than that.
    pub(crate) fn keeps_up(&self, now: Monotonic, timeout_ms: u64) -> bool {
        now < self.fetched_at.plus_ms(timeout_ms)
            && self.caught_up_at.is_some_and(|at| self.fetched_at < at.plus_ms(timeout_ms))
    }
}

/// The offset that a majority has reached, from the end of each voter's log; `None` if there are no voters.
pub(crate) fn replicated(mut ends: Vec<Offset>) -> Option<Offset> {
    ends.sort_unstable_by(|a, b| b.cmp(a));
    ends.get(ends.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_of_the_wall_clock_is_no_lag() {
        let at = |ms| Monotonic::default().plus_ms(ms);
        for jump_ms in [-3_600_000, 0, 3_600_000] {
            for (end, keeps_up) in [(9, true), (4, false)] {
                let mut progress = Progress::new();
                progress.fetched(Offset(3), Offset(9), at(0), Timestamp(5_000_000));
                progress.fetched(Offset(end), Offset(9), at(100), Timestamp(5_000_100 + jump_ms));
                assert_eq!(progress.keeps_up(at(200), 2000), keeps_up, "{jump_ms} ms, offset {end}");
                assert!(!progress.keeps_up(at(2100), 2000));
            }
        }
    }

    #[test]
    fn what_a_majority_has_is_replicated() {
        let replicated = |ends: &[i64]| super::replicated(ends.iter().copied().map(Offset).collect()).map(|end| end.0);
        assert_eq!(replicated(&[]), None);
        assert_eq!(replicated(&[7]), Some(7));
        assert_eq!(replicated(&[7, 3]), Some(3), "both of two");
        assert_eq!(replicated(&[3, 9, 5]), Some(5));
        assert_eq!(replicated(&[9, 9, 5, 3]), Some(5), "three of four");
        assert_eq!(replicated(&[0, 9, 5, 7, 8]), Some(7));
    }
}
