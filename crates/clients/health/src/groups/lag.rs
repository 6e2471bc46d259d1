//! Pure rules that find the groups whose lag is overdue, that commit nothing, or that have lost records.

use client::cluster::Topic;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Offset, Timestamp, TopicPartition},
};

use super::{Group, Groups, Logs, Offsets, Place, offsets::partition};
use crate::group_progress::{ACTIVE_MS, Activity, Progress, may_be_only_markers};

/// A standalone consumer is judged as of its last commit, or a Flink job would seem behind before every checkpoint. The
/// commit's age is rounded up to one of these, because each distinct time costs a request to each leader.
const COMMIT_AGES_MS: [i64; 3] = [60_000, 15 * 60_000, ACTIVE_MS];

/// For the same reason, no more groups without commits get a lookup of their own once there are this many times.
const TIMES_MAX: usize = 32;

/// How long dropped records are reported after the last of them.
const DROPPED_MS: i64 = 24 * 3_600_000;

/// A running group whose lag is overdue, or that cannot read a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowGroup {
    pub id: String,
    /// The state from ListGroups.
    pub state: String,
    /// Whether its consumers use `assign()` instead of joining it.
    pub is_standalone: bool,
    /// The affected partitions.
    pub partitions: Vec<TopicPartition>,
}

/// A group without commits in assigned partitions that hold old records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uncommitted {
    pub id: String,
    pub partitions: Vec<TopicPartition>,
    /// These, and its other partitions without a commit.
    pub all_partitions: Vec<TopicPartition>,
    /// How many records `partitions` hold.
    pub records: i64,
    pub arrivals: Arrivals,
}

/// When those old records arrived, relative to the group's current assignment. Ordered by cause for concern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Arrivals {
    /// A consumer with `auto.offset.reset=latest` has had nothing to commit.
    BeforeAssignment,
    /// The brokers do not tell, or it was not checked because the group commits in other partitions.
    Unknown,
    /// Wherever the consumer started, it should have committed by now.
    SinceAssignment,
}

/// Records that a group will never process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRecords {
    /// The group id.
    pub id: String,
    pub partitions: Vec<TopicPartition>,
    pub records: i64,
    /// Whether the group is expected to keep up.
    pub is_running: bool,
}

/// The partitions in which the rules need offsets besides the end.
#[derive(Default)]
pub(super) struct Lookups {
    pub(super) starts: SortedSet<Place>,
    pub(super) data_ends: SortedSet<Place>,
    pub(super) times: SortedMap<Timestamp, SortedSet<Place>>,
}

/// The input of the rules.
pub(super) struct Facts<'a> {
    pub(super) topics: &'a [Topic],
    pub(super) ends: &'a Offsets,
    pub(super) now: Timestamp,
    pub(super) overdue_ms: i64,
    pub(super) logs: Logs,
    /// The first offsets from each time on; -1 if there is no such record.
    pub(super) at_time: SortedMap<Timestamp, SortedMap<Place, Offset>>,
}

/// Which of a partition's records a group should have processed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Due {
    /// It is running, but no longer consumes this partition.
    Nothing,
    Before(Timestamp),
    /// Nothing is known to consume for it, so any lag is worth a note.
    Everything,
}

impl Group {
    fn is_running(&self) -> bool {
        matches!(self.activity, Activity::Members | Activity::Standalone) || self.is_table()
    }

    /// During a rebalance, all partitions count as assigned.
    fn is_assigned(&self, place: Place) -> bool {
        self.assigned.as_ref().is_none_or(|assigned| assigned.contains(&place))
    }

    /// Since when its members have had their partitions, if they have committed in none of them.
    fn uncommitted_since(&self) -> Option<Timestamp> {
        let since = self.assigned_at.or(self.assigned_before);
        since.filter(|_| !self.positions.iter().any(|(place, _)| self.is_assigned(*place)))
    }
}

impl Facts<'_> {
    fn due(&self, group: &Group, place: Place, progress: &Progress) -> Due {
        // Negative times have special meanings in ListOffsets.
        let as_of = |age_ms: i64| Due::Before(Timestamp((self.now.0 - age_ms).saturating_sub(self.overdue_ms).max(0)));
        match group.activity {
            _ if group.is_table() => as_of(0),
            // The leader chooses a share partition's start, and Apache Kafka hides it until the first acknowledgement.
            _ if group.is_share() && progress.committed.is_none() => Due::Nothing,
            Activity::Members | Activity::Standalone if !group.is_assigned(place) => Due::Nothing,
            Activity::Members => as_of(0),
            Activity::Standalone => {
                let age_ms = progress.committed_at.map_or(i64::MAX, |at| self.now.0.saturating_sub(at.0));
                as_of(COMMIT_AGES_MS.into_iter().find(|rounded| age_ms <= *rounded).unwrap_or(ACTIVE_MS))
            }
            Activity::Stopped | Activity::Unknown => Due::Everything,
        }
    }

    /// Covers only the partitions in which a group may have lag.
    pub(super) fn needed_lookups(&self, groups: &[Group]) -> Lookups {
        let mut needed = Lookups::default();
        for group in groups {
            let since = group.uncommitted_since().filter(|_| needed.times.len() < TIMES_MAX);
            for (place, progress) in self.logs.progress(group, self.ends) {
                let Some(end) = progress.log.end.filter(|_| progress.lag_in_total() != Some(0)) else { continue };
                needed.starts.insert(place);
                if progress.committed.is_some_and(|offset| may_be_only_markers(offset, end)) {
                    needed.data_ends.insert(place);
                }
                if let Due::Before(due) = self.due(group, place, &progress) {
                    for time in since.filter(|since| *since < due).into_iter().chain([due]) {
                        needed.times.entry(time).or_default().insert(place);
                    }
                }
            }
        }
        needed
    }

    /// The first offset from `time` on, or the end.
    fn offset_at(&self, time: Timestamp, place: Place) -> Option<Offset> {
        let offset = *self.at_time.get(&time)?.get(&place)?;
        if offset < Offset::ZERO { self.ends.get(place) } else { Some(offset) }
    }

    /// Whether records that are due remain unprocessed; `None` if that is unknown.
    fn is_overdue(&self, group: &Group, place: Place, progress: &Progress) -> Option<bool> {
        let due = self.due(group, place, progress);
        if due == Due::Nothing || progress.beyond_end > Some(0) {
            return Some(false);
        }
        let backlog = progress.lag.or(progress.uncommitted)?;
        let holds_only_markers = progress.log.data_end.is_some() && progress.log.data_end <= progress.log.start;
        match due {
            _ if backlog == 0 || holds_only_markers => Some(false),
            // Comparing counts ignores the few old records that a share group is still retrying.
            Due::Before(time) => Some(backlog > progress.log.end?.0.saturating_sub(self.offset_at(time, place)?.0)),
            _ => Some(true),
        }
    }

    pub(super) fn overdue(&self, group: &Group) -> impl Iterator<Item = (Place, Progress)> {
        let all = self.logs.progress(group, self.ends);
        all.filter(move |(place, progress)| self.is_overdue(group, *place, progress) == Some(true))
    }

    /// The partitions with a lag that is not overdue.
    pub(super) fn recent(&self, group: &Group) -> impl Iterator<Item = (Place, Progress)> {
        let lagging = self.logs.progress(group, self.ends).filter(|(_, progress)| progress.lag > Some(0));
        lagging.filter(move |(place, progress)| self.is_overdue(group, *place, progress) == Some(false))
    }

    /// `unknown` has the partitions for which other lookups have failed.
    pub(super) fn classify(self, groups: Vec<Group>, mut unknown: SortedSet<Place>) -> Groups {
        let mut found = Groups::default();
        for group in &groups {
            let all = self.logs.progress(group, self.ends).collect::<Vec<_>>();
            let (mut partitions, mut uncommitted) = (Vec::new(), Vec::new());
            for &(place, progress) in &all {
                match self.is_overdue(group, place, &progress) {
                    Some(false) => {}
                    Some(true) if progress.committed.is_none() && group.has_members() => {
                        uncommitted.push((place, progress))
                    }
                    Some(true) => partitions.push(partition(place, self.topics)),
                    None => {
                        unknown.insert(place);
                        let is_offline = self.topics[place.0].partitions[place.1].leader.is_none();
                        if is_offline && group.is_running() && !group.is_table() {
                            partitions.push(partition(place, self.topics));
                        }
                    }
                }
            }
            let id = group.id.clone();
            match group.activity {
                Activity::Standalone if partitions.is_empty() && self.may_have_stopped(group, &all) => {
                    found.without_members.push(id);
                }
                _ if partitions.is_empty() => {}
                _ if group.is_table() => found.tables.push(id),
                Activity::Stopped => found.abandoned.push(id),
                Activity::Unknown => found.without_members.push(id),
                Activity::Members | Activity::Standalone => {
                    let is_standalone = group.activity == Activity::Standalone;
                    found.slow.push(SlowGroup { id, state: group.state.clone(), is_standalone, partitions });
                }
            }
            found.uncommitted.extend(self.uncommitted(group, &uncommitted));
            found.missed.extend(self.lost(group, &all, |place, it| {
                it.deleted.filter(|_| it.has_missed_records() && self.due(group, place, it) != Due::Nothing)
            }));
            let is_recent = |at: Timestamp| self.now.0.saturating_sub(at.0) <= DROPPED_MS;
            found
                .dropped
                .extend(self.lost(group, &all, |_, it| it.dropped.filter(|_| it.last_dropped.is_some_and(is_recent))));
        }
        let unknown = unknown.iter().map(|place| partition(*place, self.topics)).collect();
        Groups { all: groups, unknown, logs: self.logs, ..found }
    }

    /// A crashed standalone consumer looks like one between distant checkpoints, so its lag is worth a note.
    fn may_have_stopped(&self, group: &Group, all: &[(Place, Progress)]) -> bool {
        let last_commit = all.iter().filter_map(|(_, progress)| progress.committed_at).max();
        !group.is_table()
            && last_commit.is_some_and(|at| self.now.0.saturating_sub(at.0) > self.overdue_ms)
            && all.iter().any(|(place, progress)| group.is_assigned(*place) && progress.lag > Some(0))
    }

    fn uncommitted(&self, group: &Group, overdue: &[(Place, Progress)]) -> Option<Uncommitted> {
        let since = group.uncommitted_since();
        let arrivals = |(place, progress): &(Place, Progress)| {
            let (Some(since), Due::Before(due)) = (since, self.due(group, *place, progress)) else { return None };
            let is_since = since < due && self.offset_at(since, *place)? < self.offset_at(due, *place)?;
            if is_since {
                Some(Arrivals::SinceAssignment)
            } else {
                group.assigned_at.map(|_| Arrivals::BeforeAssignment)
            }
        };
        let arrivals = overdue.iter().map(|one| arrivals(one).unwrap_or(Arrivals::Unknown)).max()?;
        let all = group.partitions().filter(|(_, position)| position.is_none());
        Some(Uncommitted {
            id: group.id.clone(),
            partitions: overdue.iter().map(|(place, _)| partition(*place, self.topics)).collect(),
            all_partitions: all.map(|(place, _)| partition(place, self.topics)).collect(),
            records: overdue.iter().filter_map(|(_, progress)| progress.uncommitted).sum(),
            arrivals,
        })
    }

    fn lost(
        &self,
        group: &Group,
        all: &[(Place, Progress)],
        count: impl Fn(Place, &Progress) -> Option<i64>,
    ) -> Option<LostRecords> {
        let lost = all.iter().filter_map(|(place, it)| Some((count(*place, it)?, partition(*place, self.topics))));
        let (records, partitions): (Vec<i64>, Vec<_>) = lost.unzip();
        let records = records.into_iter().reduce(i64::saturating_add)?;
        Some(LostRecords { id: group.id.clone(), partitions, records, is_running: group.is_running() })
    }
}

#[cfg(test)]
mod tests;
