//! The rules for a group's progress, whatever its type. Commands, the console, health checks, plans and metrics all
//! display these results instead of comparing offsets themselves.

use client::admin::{CommitTracking, GroupPosition, ShareCompletion};
use protocol::types::{Offset, Timestamp};

const HOUR_MS: i64 = 3_600_000;

/// How long after its last commit a consumer that uses `assign()` counts as running. Flink commits only at checkpoints.
pub(crate) const ACTIVE_MS: i64 = HOUR_MS;

/// How long such a consumer must be silent to count as stopped. This leaves room for daily batch jobs.
const STOPPED_MS: i64 = 48 * HOUR_MS;

/// A larger lag is assumed to include records, without checking for transaction markers.
const MARKERS_MAX: i64 = 100;

/// Whether anything consumes on behalf of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The group has members.
    Members,
    /// It has none, but a consumer that uses `assign()` has committed recently.
    Standalone,
    /// It has none, and no such consumer either.
    Stopped,
    /// It has none, and a consumer that uses `assign()` cannot be ruled out.
    Unknown,
}

/// What [`Activity`] is derived from.
#[derive(Clone, Copy, Debug)]
pub struct SignsOfLife {
    pub has_members: bool,
    pub is_share: bool,
    pub last_commit: Option<Timestamp>,
    pub tracking: Option<CommitTracking>,
}

impl Activity {
    pub fn of(signs: SignsOfLife, now: Timestamp) -> Self {
        let is_within = |at: Timestamp, ms| now.0.saturating_sub(at.0) <= ms;
        if signs.has_members {
            return Self::Members;
        }
        // Share consumers cannot read without joining.
        if signs.is_share {
            return Self::Stopped;
        }
        let Some((last_commit, tracking)) = signs.last_commit.zip(signs.tracking) else { return Self::Unknown };
        match tracking.last_standalone {
            Some(at) if is_within(at, ACTIVE_MS) => Self::Standalone,
            Some(at) if is_within(at, STOPPED_MS) => Self::Unknown,
            // The coordinator has moved since, and does not know who committed.
            _ if last_commit < tracking.since && is_within(last_commit, STOPPED_MS) => Self::Unknown,
            _ => Self::Stopped,
        }
    }

    /// The value in JSON.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Members => "members",
            Self::Standalone => "standalone",
            Self::Stopped => "stopped",
            Self::Unknown => "unknown",
        }
    }
}

/// The part of a [`GroupPosition`] that the rules need. It is small, because a snapshot holds one for each partition of
/// each group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    pub(crate) committed_at: Option<Timestamp>,
    pub(crate) share: Option<Box<ShareCompletion>>,
}

impl From<&GroupPosition> for Position {
    fn from(position: &GroupPosition) -> Self {
        Self { offset: position.offset, committed_at: position.committed_at, share: position.share.map(Box::new) }
    }
}

/// A partition's offsets, as far as its leader has reported them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogOffsets {
    pub start: Option<Offset>,
    /// The high watermark. If it were older than the group's position, a busy group would seem to be beyond it.
    pub end: Option<Offset>,
    /// Only transaction markers lie between here and the end.
    pub data_end: Option<Offset>,
}

/// Whether it is worth finding out the [`data_end`](LogOffsets::data_end) for a group at `offset`.
pub fn may_be_only_markers(offset: Offset, end: Offset) -> bool {
    (1..=MARKERS_MAX).contains(&end.0.saturating_sub(offset.0))
}

/// A group's progress in one partition. `None` means unknown or not applicable, never zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The committed offset, or a share partition's start offset.
    pub committed: Option<Offset>,
    pub committed_at: Option<Timestamp>,
    /// The first unprocessed record that still exists, or the end. Where brokers report only a share group's lag, this
    /// assumes that records were acknowledged in order.
    pub next: Option<Offset>,
    /// Unknown without a commit, where the consumer chooses its start, and beyond the end.
    pub lag: Option<i64>,
    /// The offset is below the end, but only transaction markers follow. The lag is zero then.
    pub only_markers: bool,
    /// The records in a partition without a commit.
    pub uncommitted: Option<i64>,
    /// The records that were deleted before the group processed them.
    pub deleted: Option<i64>,
    /// How far the offset lies beyond the end.
    pub beyond_end: Option<i64>,
    /// The records that reached a share group's delivery limit.
    pub dropped: Option<i64>,
    pub last_dropped: Option<Timestamp>,
    pub log: LogOffsets,
}

fn distance(from: Offset, to: Offset) -> i64 {
    to.0.saturating_sub(from.0).max(0)
}

impl Progress {
    pub fn new(position: Option<&Position>, log: LogOffsets) -> Self {
        let Some(position) = position else {
            let start = log.start.or(log.end.filter(|end| *end == Offset::ZERO));
            let uncommitted = start.zip(log.end).map(|(start, end)| distance(start, end));
            return Self { uncommitted, log, ..Self::default() };
        };
        let (offset, share) = (position.offset, position.share.as_deref().copied());
        let mut progress =
            Self { committed: Some(offset), committed_at: position.committed_at, log, ..Self::default() };
        match share {
            Some(ShareCompletion::Exact { dropped, last_dropped, .. }) => {
                (progress.dropped, progress.last_dropped) = (Some(dropped), last_dropped);
            }
            Some(ShareCompletion::Lag(lag)) => progress.lag = Some(lag),
            None => {}
        }
        let Some(end) = log.end else { return progress };
        progress.beyond_end = Some(distance(end, offset));
        if offset > end {
            return Self { lag: None, deleted: Some(0), ..progress };
        }
        // `processed` is where the group would be if it had completed its records in order.
        let (first, processed) = match share {
            None => (offset, offset),
            Some(ShareCompletion::Exact { completed, .. }) => (offset, Offset(offset.0.saturating_add(completed))),
            Some(ShareCompletion::Lag(lag)) => {
                let processed = offset.max(Offset(end.0.saturating_sub(lag)));
                (processed, processed)
            }
        };
        if processed >= end {
            return Self { committed: Some(end), next: Some(end), lag: Some(0), deleted: Some(0), ..progress };
        }
        // The start may have been read later than the end.
        let Some(start) = log.start.map(|start| start.min(end)) else { return progress };
        let first = first.max(start);
        let only_markers = first < end && log.data_end.is_some_and(|data_end| first >= data_end);
        Self {
            next: Some(if only_markers { end } else { first }),
            lag: Some(if only_markers { 0 } else { distance(processed.max(start), end) }),
            only_markers,
            deleted: Some(distance(processed, start)),
            ..progress
        }
    }

    /// What this partition adds to the group's total lag. A missing commit makes that unknown, unless the partition is
    /// empty.
    #[must_use]
    pub fn lag_in_total(&self) -> Option<i64> {
        self.lag.or(self.uncommitted.filter(|records| *records == 0))
    }

    /// Whether records were certainly deleted unread. A single offset at the end may have been a transaction marker.
    pub(crate) fn has_missed_records(&self) -> bool {
        self.deleted > Some(i64::from(self.log.start == self.log.end))
    }
}

#[cfg(test)]
mod tests;
