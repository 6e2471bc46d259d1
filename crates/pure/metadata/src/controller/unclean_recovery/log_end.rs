//! What a replica reports about the end of its log, and how two such reports compare.
//!
//! A log with a later leader epoch usually counts as longer, because its leader had everything that was committed
//! before. But a leader can commit the records of its predecessors without writing any of its own:
//!
//! ```text
//! A  1 1 1    wrote the third record in epoch 1, and committed it with C in epoch 3
//! B  1 1 2    led in epoch 2, and failed before anyone had fetched its record
//! C  1 1 1
//! ```
//!
//! So a replica also reports the epochs of its uncommitted records, which show that B's log diverges from A's.
//!
//! Source: D. Ongaro and J. Ousterhout, "In Search of an Understandable Consensus Algorithm", figure 8.

use protocol::{
    messages::list_offsets::{ListOffsetsPartitionResponse, UncommittedEpoch},
    types::{BrokerId, LeaderEpoch, Offset, OffsetRange},
};

/// Where the log of a replica ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The leader epoch of its last record; negative if the broker does not know it.
    pub epoch: LeaderEpoch,
    /// One past its last record.
    pub offset: Offset,
    /// The leader epochs of the records above its high watermark, in order, each with the first such offset.
    pub uncommitted: Vec<(LeaderEpoch, Offset)>,
    pub lost_commit: Option<LostCommit>,
}

/// The last record that a replica knew to be committed, and has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostCommit {
    /// Negative if it is unknown.
    pub epoch: LeaderEpoch,
    /// One past the record.
    pub offset: Offset,
}

impl LogEnd {
    /// The end of a log that has lost nothing, and has no uncommitted records.
    #[must_use]
    pub fn new(epoch: LeaderEpoch, offset: Offset) -> Self {
        Self { epoch, offset, uncommitted: Vec::new(), lost_commit: None }
    }

    /// The key by which the logs of a partition in `leader_epoch` are compared.
    ///
    /// Apache Kafka responds with the partition's epoch, which is above that of any record. And if all records of a log
    /// have been deleted, their epoch is unknown. Both replicas were most likely in sync with the others, so only the
    /// offset counts.
    pub fn length_among(
        all: &[(BrokerId, Self)],
        leader_epoch: LeaderEpoch,
    ) -> impl Fn(&Self) -> (Option<LeaderEpoch>, Offset) + use<> {
        let is_known = move |epoch: &LeaderEpoch| (LeaderEpoch(0)..leader_epoch).contains(epoch);
        let latest = all.iter().map(|(_, end)| end.epoch).filter(is_known).max();
        move |end| match end.offset {
            Offset::ZERO => (None, end.offset),
            offset if is_known(&end.epoch) => (Some(end.epoch), offset),
            offset => (latest.or(Some(LeaderEpoch(0))), offset),
        }
    }

    /// Whether it has uncommitted records of a later leader in place of those of a log that ends at `end` in `epoch`.
    pub(super) fn diverges_from(&self, epoch: LeaderEpoch, end: Offset) -> bool {
        epoch >= LeaderEpoch(0) && self.uncommitted.iter().any(|&(later, start)| later > epoch && start < end)
    }

    /// Whether it diverges from none of the committed records that `all` have lost.
    #[must_use]
    pub fn agrees_with_commits(&self, all: &[(BrokerId, Self)]) -> bool {
        !all.iter().filter_map(|(_, other)| other.lost_commit).any(|it| self.diverges_from(it.epoch, it.offset))
    }

    /// Where the loss would begin with this leader, if each of `all` lacks committed records. The latest is best.
    #[must_use]
    pub fn unavoidable_loss_from(&self, all: &[(BrokerId, Self)]) -> Option<Offset> {
        let is_unavoidable = all.iter().all(|(_, end)| end.lost_offsets(all).is_some());
        // A shorter log that ends in the same epoch is a prefix of this one, even if it knows of more commits.
        let is_prefix =
            |end: &&Self| end.epoch == self.epoch && end.epoch >= LeaderEpoch(0) && end.offset <= self.offset;
        let prefixes = all.iter().map(|(_, end)| end).filter(is_prefix).chain([self]);
        prefixes.filter_map(|end| Some(end.lost_offsets(all)?.start)).max().filter(|_| is_unavoidable)
    }

    /// The committed offsets that would be lost if this replica became the leader of `all`.
    #[must_use]
    pub fn lost_offsets(&self, all: &[(BrokerId, Self)]) -> Option<OffsetRange> {
        let lost = all.iter().filter_map(|(_, other)| {
            let LostCommit { epoch, offset } = other.lost_commit?;
            // A log that has lost such a commit itself had nothing but committed records before it.
            let is_prefix = |end: &Self| end.lost_commit.is_some_and(|own| own.epoch >= epoch);
            let is_outdated = (LeaderEpoch(0)..epoch).contains(&self.epoch) && !is_prefix(self);
            let longest_prefix = all.iter().filter(|(_, end)| is_prefix(end)).map(|(_, end)| end.offset).max()?;
            let shared = self.offset.min(longest_prefix);
            // Records of the commit's own epoch show that all earlier ones match.
            let unconfirmed = self.uncommitted.iter().rev().take_while(|(own, _)| *own != epoch);
            let first_other = unconfirmed.map(|(_, start)| *start).min();
            let start = match first_other {
                Some(start) if self.diverges_from(epoch, offset) => start,
                _ if is_outdated => first_other.map_or(shared, |start| start.max(shared)),
                _ => self.offset,
            };
            (start < offset).then_some(start..offset)
        });
        lost.reduce(|one, other| one.start.min(other.start)..one.end.max(other.end))
    }
}

impl From<&ListOffsetsPartitionResponse> for LogEnd {
    fn from(response: &ListOffsetsPartitionResponse) -> Self {
        let commit = LostCommit { epoch: response.committed_epoch, offset: response.committed_offset };
        Self {
            epoch: response.leader_epoch,
            offset: response.offset,
            uncommitted: response.uncommitted_epochs.iter().map(|entry| (entry.epoch, entry.start_offset)).collect(),
            lost_commit: (commit.offset != Offset::NONE).then_some(commit),
        }
    }
}

impl From<LogEnd> for ListOffsetsPartitionResponse {
    fn from(end: LogEnd) -> Self {
        let uncommitted = end.uncommitted.into_iter();
        Self {
            offset: end.offset,
            leader_epoch: end.epoch,
            committed_offset: end.lost_commit.map_or(Offset::NONE, |commit| commit.offset),
            committed_epoch: end.lost_commit.map_or(LeaderEpoch::NONE, |commit| commit.epoch),
            uncommitted_epochs: uncommitted
                .map(|(epoch, start_offset)| UncommittedEpoch { epoch, start_offset })
                .collect(),
            ..Self::default()
        }
    }
}
