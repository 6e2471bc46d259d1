//! A follower's part of replication: where it continues to fetch, and what its leader's answers mean for its log.
//!
//! A follower asks for what comes after the end of its log, and names the epoch of its last record. If the leader has
//! other records there, it answers with the point up to which the two logs may agree, and the follower truncates its
//! log:
//!
//! ```text
//!  epochs of the leader     1 1 1 1 2 2 4 4 4        "my last epoch is 3, and I end at 8"
//!  epochs of the follower   1 1 1 1 3 3 3 3          ◀── "2 ends at 6"
//!                                  │                 the follower has no epoch 2: it agrees up to the end of epoch 1
//!                                  truncate
//! ```
//!
//! If both have records of that epoch, the shorter one decides. If the follower has none, it truncates to the end of
//! the epoch before, and asks again. So each answer brings it closer, and the common part is never truncated.
//!
//! - An answer counts only if the partition is still at the [`Position`] that the request had.
//! - The log is truncated before the high watermark moves: an answer with a diverging epoch contains nothing else.
//! - If the leader does not have the offset at all, the follower asks where the leader's log begins and ends
//!   ([`out_of_range`]).
//!
//! Source: Kafka `AbstractFetcherThread`, `PartitionFetchState`; KIP-101, KIP-279, KIP-595 (truncation on fetch).

use protocol::{
    ErrorCode, bugs,
    messages::fetch::EpochEndOffset,
    types::{LeaderEpoch, Offset, OffsetRange},
};

pub mod compacted;
pub mod fetch_size;
pub mod session;

#[cfg(test)]
pub(crate) mod tests;

/// Where a follower continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The epoch of the leader that it follows.
    pub epoch: LeaderEpoch,
    /// The end of its log.
    pub offset: Offset,
    /// The latest epoch in its log; -1 for none.
    pub last_epoch: LeaderEpoch,
}

/// The largest epoch of a log that is not above a given epoch, and where it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end: Offset,
}

impl EpochEnd {
    /// Reads a field of a Fetch request or response; `None` if it is not set.
    #[must_use]
    pub fn from_wire(field: &EpochEndOffset) -> Option<Self> {
        (field.epoch >= 0).then_some(Self { epoch: LeaderEpoch(field.epoch), end: field.end_offset })
    }

    /// Whether a log lacks some of the records up to `other`, if this is its end of `other`'s epoch.
    #[must_use]
    pub fn falls_short_of(self, other: Self) -> bool {
        self.epoch < other.epoch || self.end < other.end
    }
}

impl From<(LeaderEpoch, Offset)> for EpochEnd {
    fn from((epoch, end): (LeaderEpoch, Offset)) -> Self {
        Self { epoch, end }
    }
}

impl From<EpochEnd> for EpochEndOffset {
    fn from(EpochEnd { epoch, end }: EpochEnd) -> Self {
        Self { epoch: epoch.0, end_offset: end }
    }
}

/// What a follower has to do after an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Append the records, then take over the leader's high watermark and log start.
    Append,
    /// Truncate the log to this offset, and fetch again.
    Truncate(Offset),
    /// Delete all records, continue at this offset, and fetch again: the leader's log begins there.
    StartAt(Offset),
    /// The same, because the log [is outdated](compacted). Keep its files until it has caught up.
    CopyAgain(Offset),
    /// Ask the leader where its log begins and ends, and pass that to [`out_of_range`].
    AskForOffsets,
    /// The leader has what comes next only in the remote store. Begin behind that.
    BeginBehindCopies,
    /// Ask again after `replica.fetch.backoff.ms`.
    BackOff,
}

/// What to do after an answer to a fetch at `position`.
///
/// # Arguments
/// - `diverging`: where the follower's last epoch ends in the leader's log, if the logs differ.
/// - `own`: returns the same for the follower's log and a given epoch; `None` if the epoch is above all that the log
///   knows.
#[must_use]
pub fn fetched(
    position: Position,
    error: ErrorCode,
    diverging: Option<EpochEnd>,
    own: impl FnOnce(LeaderEpoch) -> Option<EpochEnd>,
) -> Next {
    match (error, diverging) {
        (ErrorCode::NONE, None) => Next::Append,
        (ErrorCode::NONE, Some(leader)) => truncate(position, leader, own(leader.epoch)),
        (ErrorCode::OFFSET_OUT_OF_RANGE, _) => Next::AskForOffsets,
        (ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE, _) => Next::BeginBehindCopies,
        // Including FENCED_LEADER_EPOCH and UNKNOWN_LEADER_EPOCH: one of the two nodes does not know the current leader
        // yet.
        _ => Next::BackOff,
    }
}

/// Source: Kafka `AbstractFetcherThread.getOffsetTruncationState`.
fn truncate(position: Position, leader: EpochEnd, own: Option<EpochEnd>) -> Next {
    let diverges = leader.falls_short_of(EpochEnd { epoch: position.last_epoch, end: position.offset });
    if !diverges || leader.end < Offset::ZERO {
        // The answer contradicts itself. Truncating would change nothing, and the follower would repeat it forever.
        return Next::BackOff;
    }
    Next::Truncate(match own.filter(|_| !bugs::on("only-leaders-epochs-count")) {
        // Even below the end of its epoch, the leader may have other records than the follower. The next answer shows
        // that.
        Some(own) if own.epoch != leader.epoch => own.end.min(position.offset),
        Some(own) => own.end.min(leader.end).min(position.offset),
        None => leader.end.min(position.offset),
    })
}

/// What to do after the offset was out of range, once the follower knows where its leader's log begins and ends.
///
/// Source: Kafka `AbstractFetcherThread.fetchOffsetAndTruncate`.
#[must_use]
pub fn out_of_range(position: Position, leader_start: Offset, leader_end: Offset) -> Next {
    if leader_start < Offset::ZERO || leader_end < leader_start {
        Next::BackOff
    } else if leader_end < position.offset {
        // After an unclean election.
        Next::Truncate(leader_end)
    } else if leader_start > position.offset {
        Next::StartAt(leader_start)
    } else {
        // The offset is in range again. If the leader still refuses it, the follower must not ask all the time.
        Next::BackOff
    }
}

/// Whether a log is *blank*: it is empty, and has no epoch by which a leader could compare its deleted records.
#[must_use]
pub fn is_blank(log: OffsetRange, last_epoch: LeaderEpoch) -> bool {
    log.start == log.end && last_epoch < LeaderEpoch(0)
}

/// Where a follower that cannot be elected begins again, if its log [is blank](is_blank); `None` if it need not.
///
/// The leader [decides this](crate::leader::Leader::restart_blank_follower) if it can. Apache Kafka and earlier
/// releases do not, so the follower also applies it whenever a response proves that it cannot be elected.
#[must_use]
pub fn begin_again(position: Position, start: Offset, leader_start: Offset) -> Option<Next> {
    let is_ahead = (Offset::ZERO..start).contains(&leader_start);
    (is_blank(start..position.offset, position.last_epoch) && is_ahead).then_some(Next::StartAt(leader_start))
}

/// The new high watermark of a follower whose log ends at `end`, after an answer with the high watermark of its leader.
///
/// A new leader may report a lower high watermark than its predecessor. Committed records stay committed: only
/// truncation lowers the high watermark.
#[must_use]
pub fn high_watermark(known: Offset, leaders: Offset, end: Offset) -> Offset {
    known.max(leaders).min(end)
}
