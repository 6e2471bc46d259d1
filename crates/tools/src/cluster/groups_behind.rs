//! Finds the groups that are behind, commit nothing, or have missed records.
//!
//! If the committed offset of a group is below the offset of ten minutes ago, the group is more than ten minutes
//! behind. So the brokers look up that time once for each partition, not once for each group, and no record has to be
//! read.
//!
//! Two kinds of groups are not behind, although they seem to be: those whose unread records have expired, and those
//! that have read a topic once and do not any more. So this also asks where the logs begin.

use std::time::Duration;

use client::{
    Admin,
    cluster::{Node, Topic},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Offset, Timestamp, TopicPartition},
};
use tokio::time::{Instant, timeout_at};

use super::{
    Group, Offsets, Place,
    groups::{START, by_leader, offsets, partition},
    groups_ahead, join_all,
    record_ages::last_records,
};
use crate::group::BeyondEnd;

/// How the ids of the groups begin that show how far tables have come.
pub const TABLE_GROUPS: &str = "milena-table-";

/// If a group lacks more offsets than this, there are records among them.
const MARKERS_MAX: i64 = 100;

/// How many partitions to read in order to tell records from markers, and for how long.
const READ_MAX: usize = 200;
const READING_TIME: Duration = Duration::from_millis(500);

/// A group whose members are far behind, or cannot read a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowGroup {
    /// Its id.
    pub id: String,
    /// Its state, in the broker's words.
    pub state: String,
    /// The partitions that it reads too late.
    pub partitions: Vec<TopicPartition>,
}

/// A group that has committed nothing in partitions that its members read, and that have old records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uncommitted {
    /// Its id.
    pub id: String,
    pub partitions: Vec<TopicPartition>,
    /// These, and its other partitions without a commit, whose records are younger or still to come.
    pub all_partitions: Vec<TopicPartition>,
    /// How many records the first hold.
    pub records: i64,
    /// Whether it has committed in other partitions that it reads.
    pub commits_elsewhere: bool,
}

/// Records that were deleted before a group read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissedRecords {
    /// The id of the group.
    pub id: String,
    pub partitions: Vec<TopicPartition>,
    pub records: i64,
    pub has_members: bool,
}

/// What there is to say about all groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    /// Those of tables that are far behind.
    pub tables: Vec<String>,
    /// All of them.
    pub all: Vec<Group>,
    /// Those with members that are behind.
    pub slow: Vec<SlowGroup>,
    pub uncommitted: Vec<Uncommitted>,
    pub missed: Vec<MissedRecords>,
    /// The offsets that lie beyond the end of their partition.
    pub ahead: Vec<BeyondEnd>,
    /// The ends of these partitions, from a later moment than the offsets.
    pub(super) passed_ends: SortedMap<Place, Offset>,
    /// Those without members that have unread records.
    pub abandoned: Vec<String>,
    /// Where the partitions begin in which a group has something to read.
    pub starts: Offsets,
    /// The partitions that groups read, and whose leader has not given us all offsets.
    pub(super) unknown: Vec<TopicPartition>,
}

/// The offsets by which groups are judged.
struct Marks<'a> {
    starts: Offsets,
    /// The first records that are not overdue; -1 if there is none.
    young: Offsets,
    ends: &'a Offsets,
}

impl<'a> Marks<'a> {
    /// Asks only for partitions in which a group has something to read.
    async fn ask(
        admin: &Admin,
        groups: &[Group],
        ends: &'a Offsets,
        topics: &[Topic],
        due: Timestamp,
        by: Instant,
    ) -> Self {
        let (mut unread, mut awaited) = (SortedSet::new(), SortedSet::new());
        for group in groups {
            for (place, _) in positions(group).filter(|(place, at)| ends.get(*place).is_some_and(|end| *at < end)) {
                unread.insert(place);
                if group.is_reading(place) || group.is_of_table() {
                    awaited.insert(place);
                }
            }
        }
        let asked = by_leader(topics).into_iter().map(async |(leader, led)| {
            let of = |places: &SortedSet<Place>| {
                led.iter().copied().filter(|place| places.contains(place)).collect::<Vec<_>>()
            };
            let (unread, awaited) = (of(&unread), of(&awaited));
            if unread.is_empty() {
                return None;
            }
            let connection = timeout_at(by, admin.cluster().connection(Node::Broker(leader))).await.ok()?.ok()?;
            Some(tokio::join!(
                offsets(&connection, &unread, START, topics, by),
                offsets(&connection, &awaited, due, topics, by)
            ))
        });
        let mut marks = Self { starts: Offsets::none(topics), young: Offsets::none(topics), ends };
        for (starts, young) in join_all(asked).await.into_iter().flatten() {
            marks.starts.extend(starts.unwrap_or_default());
            marks.young.extend(young.unwrap_or_default());
        }
        marks
    }

    /// Whether a group lacks records that its members should have read by now, or any records if it has no members.
    /// `None` if that is not known.
    fn is_behind(&self, group: &Group, (place, next): (Place, Offset)) -> Option<bool> {
        if group.has_members() && !group.is_reading(place) {
            return Some(false);
        }
        let end = self.ends.get(place)?;
        if next >= end {
            return Some(false);
        }
        let young = if group.has_members() || group.is_of_table() { self.young.get(place)? } else { Offset::NONE };
        // Without later records, the last one is older.
        Some(next.max(self.starts.get(place)?) < if young.0 < 0 { end } else { young })
    }

    fn missed(&self, group: &Group, topics: &[Topic]) -> Option<MissedRecords> {
        let deleted = group.committed().filter(|(place, _)| !group.has_members() || group.is_reading(*place));
        let deleted = deleted.filter_map(|(place, next)| {
            let start = self.starts.get(place)?;
            // A group that has read everything may still lack the marker of the last transaction.
            let markers = i64::from(Some(start) == self.ends.get(place));
            (start.0 - next.0 > markers).then(|| (partition(place, topics), start.0 - next.0))
        });
        let (partitions, records): (Vec<_>, Vec<i64>) = deleted.unzip();
        let (records, has_members) = (records.iter().sum(), group.has_members() || group.is_of_table());
        (!partitions.is_empty()).then(|| MissedRecords { id: group.id.clone(), partitions, records, has_members })
    }
}

/// Where a group goes on in each partition. Without a commit, that may be the beginning.
fn positions(group: &Group) -> impl Iterator<Item = (Place, Offset)> {
    group.committed().chain(group.uncommitted().map(|place| (place, Offset(0))))
}

/// Judges groups, which should have read all records from before `due`. Brokers have until `by` to answer.
pub(super) async fn judge(
    admin: &Admin,
    groups: Vec<Group>,
    ends: &Offsets,
    topics: &[Topic],
    due: Timestamp,
    by: Instant,
) -> Groups {
    let (marks, (ahead, unknown)) = tokio::join!(
        Marks::ask(admin, &groups, ends, topics, due, by),
        groups_ahead::find(admin, &groups, ends, topics, by)
    );
    let (mut behind, mut unknown) = (Vec::new(), unknown.into_iter().collect::<SortedSet<_>>());
    for group in &groups {
        let late = positions(group).filter(|&(place, next)| {
            marks.is_behind(group, (place, next)).unwrap_or_else(|| {
                unknown.insert(place);
                // Its members wait for a leader.
                group.has_members() && topics[place.0].partitions[place.1].leader.is_none()
            })
        });
        let late = late.map(|(place, next)| (place, marks.starts.get(place).map_or(next, |start| next.max(start))));
        let late = late.collect::<Vec<_>>();
        if !late.is_empty() {
            behind.push((group, late));
        }
    }
    omit_markers(admin, &mut behind, ends, topics, by).await;
    let mut judged = Groups::default();
    for (group, late) in behind {
        if !group.has_members() {
            let ids = if group.is_of_table() { &mut judged.tables } else { &mut judged.abandoned };
            ids.push(group.id.clone());
            continue;
        }
        let new = group.uncommitted().filter(|place| !unknown.contains(place)).collect::<SortedSet<_>>();
        let (new, old) = late.into_iter().partition::<Vec<_>, _>(|(place, _)| new.contains(place));
        let names = |places: &[(Place, Offset)]| places.iter().map(|(place, _)| partition(*place, topics)).collect();
        if !old.is_empty() {
            judged.slow.push(SlowGroup { id: group.id.clone(), state: group.state.clone(), partitions: names(&old) });
        }
        if !new.is_empty() {
            judged.uncommitted.push(Uncommitted {
                id: group.id.clone(),
                partitions: names(&new),
                all_partitions: group.uncommitted().map(|place| partition(place, topics)).collect(),
                records: new.iter().filter_map(|(place, start)| Some(ends.get(*place)?.0 - start.0)).sum(),
                commits_elsewhere: group.committed().any(|(place, _)| group.is_reading(place)),
            });
        }
    }
    let missed = groups.iter().filter(|group| !group.is_share()).filter_map(|group| marks.missed(group, topics));
    let missed = missed.collect();
    let unknown = unknown.iter().map(|place| partition(*place, topics)).collect();
    let passed_ends = ahead.iter().map(|(place, one)| (*place, one.end)).collect();
    let ahead = ahead.into_iter().map(|(_, one)| one).collect();
    Groups { all: groups, missed, ahead, passed_ends, starts: marks.starts, unknown, ..judged }
}

/// Omits the partitions in which a group lacks no record, only the marker that ends a transaction. Many clients commit
/// the offset behind the last record, and not the one behind its marker.
async fn omit_markers(
    admin: &Admin,
    behind: &mut Vec<(&Group, Vec<(Place, Offset)>)>,
    ends: &Offsets,
    topics: &[Topic],
    by: Instant,
) {
    let mut few = SortedMap::<Place, (Offset, Offset)>::new();
    for &(place, offset) in behind.iter().flat_map(|(_, places)| places) {
        if let Some(end) = ends.get(place).filter(|end| end.0 - offset.0 <= MARKERS_MAX)
            && (few.len() < READ_MAX || few.contains_key(&place))
        {
            let range = few.entry(place).or_insert((offset, end));
            range.0 = range.0.min(offset);
        }
    }
    let ranges = few.iter().map(|(place, range)| (partition(*place, topics), *range)).collect();
    let last = last_records(admin.cluster().clone(), ranges, by.min(Instant::now() + READING_TIME)).await;
    let last = few.into_keys().filter_map(|place| Some((place, *last.get(&partition(place, topics))?)));
    let last = last.collect::<SortedMap<_, _>>();
    for (_, places) in &mut *behind {
        places.retain(|(place, offset)| last.get(place).is_none_or(|last| last >= offset));
    }
    behind.retain(|(_, places)| !places.is_empty());
}
