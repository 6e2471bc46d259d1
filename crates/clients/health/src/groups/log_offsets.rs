//! Collects the log offsets that the positions of groups are compared with.
//!
//! A group is more than ten minutes behind if its position is below the offset of ten minutes ago. So leaders look up a
//! time once for each partition, not for each group, and no record has to be read.

use std::time::Duration;

use client::{Admin, cluster::Topic};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Offset, Timestamp, TopicPartition},
};
use tokio::time::Instant;

use super::{
    Group, Groups, Logs, Offsets, Place, beyond_end,
    lag::Facts,
    offsets::{END, Leaders, START, locate, partition},
};
use crate::{
    group_progress::{LogOffsets, may_be_only_markers},
    join_all,
    record_ages::last_records,
};

/// How many partitions to fetch from in order to tell records from markers, and for how long.
const FETCHED_MAX: usize = 200;
const FETCH_TIMEOUT: Duration = Duration::from_millis(500);

/// Completes a snapshot's groups, and finds those that need attention. Brokers must respond by the deadline `by`.
pub(crate) async fn measure(
    admin: &Admin,
    groups: Vec<Group>,
    ends: &Offsets,
    topics: &[Topic],
    now: Timestamp,
    overdue_ms: i64,
    by: Instant,
) -> Groups {
    let leaders = Leaders { admin, topics, by };
    let mut facts = Facts { topics, ends, now, overdue_ms, logs: Logs::default(), at_time: SortedMap::new() };
    let needed = facts.needed_lookups(&groups);
    let at_time = needed.times.iter().map(async |(time, places)| (*time, leaders.offsets(places, *time).await));
    let (starts, at_time, (ahead, unknown)) = tokio::join!(
        leaders.list(&needed.starts, START, &needed.data_ends),
        join_all(at_time),
        beyond_end::find(leaders, &groups, ends),
    );
    facts.at_time = at_time.into_iter().collect();
    facts.logs.passed_ends = ahead.iter().map(|(place, one)| (*place, one.end)).collect();
    for (place, found) in starts {
        facts.logs.starts.insert(place, found.offset);
        facts.logs.data_ends.extend(reported(found.data_end_offset).map(|offset| (place, offset)));
    }
    // Fetching is limited, so the lags that would be reported as problems get a round of their own.
    let overdue = groups.iter().flat_map(|group| facts.overdue(group));
    let tails = unchecked_tails(overdue.filter_map(|(place, it)| Some((place, it.next.or(it.log.start)?, it.log))));
    facts.logs.data_ends.extend(fetch_data_ends(leaders, tails).await);
    let recent = groups.iter().flat_map(|group| facts.recent(group));
    let tails = unchecked_tails(recent.filter_map(|(place, it)| Some((place, it.next?, it.log))));
    facts.logs.data_ends.extend(fetch_data_ends(leaders, tails).await);
    let ahead = ahead.into_iter().map(|(_, one)| one).collect();
    Groups { ahead, ..facts.classify(groups, unknown.into_iter().collect()) }
}

/// The end and the data end of the partitions in which groups have these positions, as far as leaders respond by the
/// deadline. `topics` must be sorted by name.
pub async fn log_tails(
    admin: &Admin,
    topics: &[Topic],
    positions: &[(&TopicPartition, Offset)],
    by: Instant,
) -> SortedMap<TopicPartition, LogOffsets> {
    let leaders = Leaders { admin, topics, by };
    let located = || positions.iter().filter_map(|(name, offset)| Some((locate(topics, name)?, *offset)));
    let places = located().map(|(place, _)| place).collect::<SortedSet<_>>();
    let mut logs = SortedMap::new();
    for (place, found) in leaders.list(&places, END, &places).await {
        logs.insert(
            place,
            LogOffsets { start: None, end: reported(found.offset), data_end: reported(found.data_end_offset) },
        );
    }
    let tails = unchecked_tails(located().filter_map(|(place, offset)| Some((place, offset, *logs.get(&place)?))));
    for (place, data_end) in fetch_data_ends(leaders, tails).await {
        logs.entry(place).or_default().data_end = Some(data_end);
    }
    logs.into_iter().map(|(place, log)| (partition(place, topics), log)).collect()
}

fn reported(offset: Offset) -> Option<Offset> {
    (offset >= Offset::ZERO).then_some(offset)
}

/// The offset ranges that may hold only markers, where the leader has not reported that.
fn unchecked_tails(positions: impl Iterator<Item = (Place, Offset, LogOffsets)>) -> SortedMap<Place, (Offset, Offset)> {
    let mut tails = SortedMap::<Place, (Offset, Offset)>::new();
    for (place, offset, log) in positions {
        if let Some(end) = log.end.filter(|end| log.data_end.is_none() && may_be_only_markers(offset, *end))
            && (tails.len() < FETCHED_MAX || tails.contains_key(&place))
        {
            let range = tails.entry(place).or_insert((offset, end));
            range.0 = range.0.min(offset);
        }
    }
    tails
}

/// Finds the data ends by reading the logs, for Apache Kafka and older nodes.
async fn fetch_data_ends(
    Leaders { admin, topics, by }: Leaders<'_>,
    tails: SortedMap<Place, (Offset, Offset)>,
) -> Vec<(Place, Offset)> {
    let ranges = tails.iter().map(|(place, range)| (partition(*place, topics), *range)).collect();
    let last = last_records(admin.cluster().clone(), ranges, by.min(Instant::now() + FETCH_TIMEOUT)).await;
    let after_last = |place| last.get(&partition(place, topics)).map(|last| Offset(last.0.saturating_add(1)));
    tails.into_iter().filter_map(|(place, (from, _))| Some((place, from.max(after_last(place)?)))).collect()
}
