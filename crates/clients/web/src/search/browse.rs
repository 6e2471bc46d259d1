//! Pages through partitions in either direction. Each is read in the order of its offsets, and the times of their next
//! records decide whose turn it is. So no page repeats or skips a record, whatever its time.

use std::collections::VecDeque;

use client::{Cluster, admin::OffsetSpec, search::FoundRecord};
use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};
use tools::offsets::PartitionOffsets;

use super::{FOUND_MAX, Gaps, Pace, Query, Reader};
use crate::rest::Start;

/// How many offsets of a partition are read at a time, at most.
const LENGTH_MAX: i64 = 1 << 20;

/// Where a page begins. A list has an offset for each partition of the query, or -1 for its end.
#[derive(Clone, Debug)]
pub(crate) enum Place {
    /// These two go back.
    End,
    Before(Vec<i64>),
    Start(Start),
    From(Vec<i64>),
}

#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) records: Vec<FoundRecord>,
    pub(crate) gaps: Gaps,
    /// The lists for the pages beside it, if the logs go on there.
    pub(crate) older: Option<Vec<i64>>,
    pub(crate) newer: Option<Vec<i64>>,
}

/// A partition. Its offsets here stand between two records.
struct Lane {
    began: i64,
    /// The ends of its log: the one that it moves towards, and the other one.
    limit: i64,
    behind: i64,
    /// Up to where it was read.
    read: i64,
    length: i64,
    next: VecDeque<FoundRecord>,
}

impl Lane {
    /// Where the record begins that would be shown next.
    fn edge(&self, is_back: bool) -> i64 {
        self.next.front().map_or(self.read, |record| record.offset.0 + i64::from(is_back))
    }

    fn reach(&self) -> i64 {
        self.read + (self.limit - self.read).clamp(-self.length, self.length)
    }
}

pub(crate) async fn browse(cluster: &Cluster, pace: &Pace, query: &Query, place: &Place, count: usize) -> Window {
    let (mut reader, is_back) = (Reader::new(cluster, pace, query), matches!(place, Place::End | Place::Before(_)));
    let ends = reader.ends().await;
    let firsts = reader.offsets(&ends, OffsetSpec::Earliest).await;
    let wanted: PartitionOffsets = match place {
        Place::Start(Start::At(spec)) => reader.offsets(&ends, *spec).await,
        Place::Start(Start::Offset(offset)) => ends.keys().map(|partition| (partition.clone(), *offset)).collect(),
        Place::Before(edges) | Place::From(edges) if edges.len() == query.partitions.len() => {
            let all = query.partitions.keys().zip(edges).filter(|(_, at)| **at >= 0);
            all.map(|(partition, at)| (partition.clone(), Offset(*at))).collect()
        }
        _ => PartitionOffsets::new(),
    };
    let length = (FOUND_MAX / 2 / firsts.len().max(1)).clamp(1, count) as i64;
    let lane = |(partition, first): (&TopicPartition, &Offset)| {
        let (first, end) = (first.0, ends[partition].0.max(first.0));
        let began = wanted.get(partition).map_or(end, |at| at.0.clamp(first, end));
        let (limit, behind) = if is_back { (first, end) } else { (end, first) };
        (partition.clone(), Lane { began, limit, behind, read: began, length, next: VecDeque::new() })
    };
    let (mut lanes, mut records) = (firsts.iter().map(lane).collect::<SortedMap<_, _>>(), Vec::new());
    while records.len() < count {
        while refill(&mut reader, &mut lanes, is_back, count).await {}
        let order = |lane: &&mut Lane| (lane.next[0].timestamp, lane.next[0].offset);
        let ready = lanes.values_mut().filter(|lane| !lane.next.is_empty());
        let Some(lane) = (if is_back { ready.max_by_key(order) } else { ready.min_by_key(order) }) else { break };
        records.extend(lane.next.pop_front());
    }
    let list = |at: &dyn Fn(&Lane) -> i64, end: fn(&Lane) -> i64| {
        let own = |partition| lanes.get(partition).map(at).or(wanted.get(partition).map(|at| at.0)).unwrap_or(-1);
        let goes_on = lanes.iter().any(|(partition, lane)| at(lane) != end(lane) && !reader.has_failed(partition));
        goes_on.then(|| query.partitions.keys().map(own).collect())
    };
    let (ahead, behind) =
        (list(&|lane| lane.edge(is_back), |lane| lane.limit), list(&|lane| lane.began, |lane| lane.behind));
    let (older, newer) = if is_back { (ahead, behind) } else { (behind, ahead) };
    Window { records, gaps: reader.into_gaps(), older, newer }
}

/// Reads on in the partitions whose next record is not known. Returns whether there were any.
async fn refill(
    reader: &mut Reader<'_>,
    lanes: &mut SortedMap<TopicPartition, Lane>,
    is_back: bool,
    count: usize,
) -> bool {
    let is_hungry =
        |partition, lane: &Lane| lane.next.is_empty() && lane.read != lane.limit && !reader.has_failed(partition);
    let hungry = lanes.iter().filter(|(partition, lane)| is_hungry(*partition, lane)).take(FOUND_MAX / 2);
    let slices = |(partition, lane): (&TopicPartition, &Lane)| {
        let [start, end] = [lane.read.min(lane.reach()), lane.read.max(lane.reach())].map(Offset);
        ((partition.clone(), start), (partition.clone(), end))
    };
    let (starts, ends): (PartitionOffsets, PartitionOffsets) = hungry.map(slices).unzip();
    if starts.is_empty() {
        return false;
    }
    let mut found = reader.read(&starts, &ends, None).await;
    // It keeps only so many, so these slices were too long.
    let is_cut = found.len() >= FOUND_MAX;
    found.sort_by_key(|record| if is_back { -record.offset.0 } else { record.offset.0 });
    for record in found.into_iter().filter(|_| !is_cut) {
        let lane = lanes.get_mut(&TopicPartition::new(&*record.topic, record.partition));
        lane.into_iter().for_each(|lane| lane.next.push_back(record.clone()));
    }
    for (_, lane) in lanes.iter_mut().filter(|(partition, _)| starts.contains_key(*partition)) {
        if is_cut {
            lane.length = (lane.length.min((lane.limit - lane.read).abs()) / 8).max(1);
            continue;
        }
        // No page needs more of one partition.
        let unneeded = lane.next.get(count).map(|record| record.offset.0 + i64::from(is_back));
        lane.read = unneeded.unwrap_or(lane.reach());
        lane.next.truncate(count);
        let longer = if lane.next.is_empty() { lane.length * 4 } else { lane.length.max(count as i64) };
        lane.length = longer.min(LENGTH_MAX);
    }
    true
}
