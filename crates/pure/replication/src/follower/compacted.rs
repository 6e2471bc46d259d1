//! Decides whether the follower of a compacted log is *outdated*, and has to copy the log again.
//!
//! A follower that ends below its leader's purged offset will never fetch some tombstones and transaction markers. It
//! may only continue if it has none of the records that those cancel. That is certain in two cases:
//!
//! - Each of its leaders was compacted as far as the current one is purged. The follower's own purged offset records
//!   this.
//! - All its records come from the same log, which has lost no tombstone since. No replica purges while another one is
//!   out of sync, so only a repair could have removed one.
//!
//! A follower is also outdated if its leader lacks the records for which the follower's log was compacted, its
//! *compaction basis*. Each source reports its basis, and a follower saves it before it accepts records with gaps.
//! Until its log reaches the basis, it sends that with each fetch, and the leader compares it like the end of a log.

use protocol::{
    bugs,
    types::{LeaderEpoch, Offset, OffsetRange},
};

/// The state of a leader's log in one fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderLog {
    pub epoch: LeaderEpoch,
    /// Tombstones and markers below this offset may be gone.
    pub purged: Offset,
    /// How many repairs have changed the log.
    pub repair_count: i32,
    /// Whether it is known to be compacted up to `purged`.
    pub is_clean: bool,
}

/// Whether a follower may append the records of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Outdated,
    /// It may, and is then as purged and as clean as the leader.
    Clean,
    /// It may, but no other log can continue them. It is purged only as far as it has copied.
    Unclean,
}

/// What a follower remembers about its copy. After a restart, an unclean one is outdated.
#[derive(Debug, Default)]
pub struct CompactedCopy {
    unclean_source: Option<(LeaderEpoch, Offset, i32)>,
}

impl CompactedCopy {
    /// Checks a response for a follower whose log has `offsets`, and is `purged` that far.
    pub fn check(&mut self, offsets: &OffsetRange, purged: Offset, leader: LeaderLog) -> Verdict {
        if offsets.end >= leader.purged || bugs::on("outdated-follower-continues") {
            self.unclean_source = None;
            return Verdict::Clean;
        }
        let source = (leader.epoch, leader.purged, leader.repair_count);
        if offsets.is_empty() {
            // The purged offset of an earlier leader would vouch for the new records.
            self.unclean_source = (!leader.is_clean && purged <= offsets.end).then_some(source);
        }
        match self.unclean_source {
            Some(known) if known == source => Verdict::Unclean,
            None if leader.is_clean && (offsets.is_empty() || purged >= leader.purged) => Verdict::Clean,
            _ => Verdict::Outdated,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    const CLEAN: LeaderLog = LeaderLog { epoch: LeaderEpoch(1), purged: Offset(10), repair_count: 0, is_clean: true };
    const UNCLEAN: LeaderLog = LeaderLog { is_clean: false, ..CLEAN };

    #[test]
    fn a_copy_continues_only_where_it_cannot_miss_a_tombstone() {
        for (first, next, expected) in [
            (CLEAN, LeaderLog { epoch: LeaderEpoch(2), ..CLEAN }, Clean),
            (CLEAN, LeaderLog { purged: Offset(11), ..CLEAN }, Outdated),
            (CLEAN, UNCLEAN, Outdated),
            (UNCLEAN, UNCLEAN, Unclean),
            (UNCLEAN, CLEAN, Unclean),
            (UNCLEAN, LeaderLog { epoch: LeaderEpoch(2), ..CLEAN }, Outdated),
            (UNCLEAN, LeaderLog { repair_count: 1, ..CLEAN }, Outdated),
            (UNCLEAN, LeaderLog { epoch: LeaderEpoch(2), purged: Offset(5), ..UNCLEAN }, Clean),
        ] {
            let mut copy = CompactedCopy::default();
            let purged = match copy.check(&(Offset(0)..Offset(0)), Offset(0), first) {
                Clean => first.purged,
                Unclean => Offset(5),
                Outdated => panic!("an empty log is not outdated"),
            };
            assert_eq!(copy.check(&(Offset(0)..Offset(5)), purged, next), expected, "{first:?} {next:?}");
        }
    }

    #[test]
    fn an_empty_log_drops_the_purged_offset_of_an_earlier_leader() {
        assert_eq!(CompactedCopy::default().check(&(Offset(0)..Offset(0)), Offset(10), UNCLEAN), Outdated);
    }
}
