//! Consumer lag, for the offsets that this broker stores as a group coordinator or share coordinator.
//!
//! Lag needs the partition itself, not only the coordinator. So these metrics cover the partitions that this broker
//! hosts, as leader or follower; `milena group describe` queries the leaders and covers all. The age of a record is
//! read from the log only when a group's position changes, so idle groups cost little.

use std::{cmp::Reverse, sync::Arc};

use broker::node::Node;
use http::metrics::{Family, Number, Writer};
use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    types::{Now, Offset, Timestamp, Uuid},
};
use replica_manager::Partition;

/// The most record ages to read from logs per scrape. The next scrape reads more.
const READS_MAX: usize = 100;

/// The most partitions of groups to report lag for. Clients decide how many offsets they commit, so there must be a
/// limit.
const LAGS_MAX: usize = 10_000;

/// The timestamp of a group's next record, if one could be read.
type Found = Result<Timestamp, NoRecord>;

/// Valid until the high watermark moves.
#[derive(Clone, Copy, Debug)]
struct NoRecord {
    high_watermark: Offset,
    only_markers: bool,
}

/// What groups read next, by topic id, partition and offset.
#[derive(Debug, Default)]
pub(super) struct Ages(Mutex<SortedMap<(Uuid, i32, Offset), Found>>);

/// How far a group lags in a partition.
struct Lag {
    group: Arc<str>,
    partition: Arc<Partition>,
    /// The offset that the group reads next.
    next: Offset,
    records: i64,
    ms: Option<i64>,
}

/// Writes the lag of groups in `partitions`.
pub(super) fn write(node: &Node, partitions: &[Arc<Partition>], ages: &Ages, now: Now, out: &mut Writer) {
    let mut lags = largest_lags(node, partitions);
    add_ages(&mut lags, ages, now);
    write_lag(&lags, out);
}

/// Keeps the [`LAGS_MAX`] largest of any number of values, in bounded memory.
struct Largest<T> {
    kept: Vec<(i64, T)>,
    /// The largest key that was dropped.
    floor: Option<i64>,
}

impl<T> Largest<T> {
    fn new() -> Self {
        Self { kept: Vec::new(), floor: None }
    }

    fn offer(&mut self, key: i64, value: impl FnOnce() -> T) {
        if Some(key) > self.floor {
            self.kept.push((key, value()));
            if self.kept.len() >= 2 * LAGS_MAX {
                self.trim();
            }
        }
    }

    fn trim(&mut self) {
        if self.kept.len() > LAGS_MAX {
            let (_, dropped, _) = self.kept.select_nth_unstable_by_key(LAGS_MAX, |(key, _)| Reverse(*key));
            self.floor = Some(dropped.0);
            self.kept.truncate(LAGS_MAX);
        }
    }

    fn finish(mut self) -> Vec<T> {
        self.trim();
        self.kept.into_iter().map(|(_, value)| value).collect()
    }
}

/// The lag of groups in `partitions`. If there are too many, only the largest are included.
fn largest_lags(node: &Node, partitions: &[Arc<Partition>]) -> Vec<Lag> {
    let mut has_offsets = false;
    let (groups, shares) = (&node.coordinators.groups.runtime, &node.coordinators.share_state);
    shares.for_each_loaded(|coordinator| has_offsets |= coordinator.progress().next().is_some());
    groups.for_each_loaded(|coordinator| has_offsets |= coordinator.committed_offsets().next().is_some());
    if !has_offsets || partitions.is_empty() {
        return Vec::new();
    }
    // Read the logs first: waiting for a partition under a coordinator's lock would stall its groups.
    let (mut ids, mut logs) = (SortedMap::new(), SortedMap::new());
    for partition in partitions {
        let log = (partition, partition.log_start(), partition.high_watermark());
        ids.insert(partition.topic(), partition.topic_id());
        logs.insert((partition.topic_id(), partition.index()), log);
    }
    let mut largest = Largest::new();
    // A share group may have `completed` records after `offset`.
    let mut offer = |group: &Arc<str>, key: (Uuid, i32), offset: Offset, completed: i64| {
        let Some(&(partition, start, end)) = logs.get(&key) else { return };
        // As in `milena group describe`, deleted records are not lag.
        let next = offset.max(start);
        let records = end.0.saturating_sub(offset.0.saturating_add(completed).max(start.0)).max(0);
        let ms = (records == 0).then_some(0);
        largest.offer(records, || Lag {
            group: Arc::clone(group),
            partition: Arc::clone(partition),
            next,
            records,
            ms,
        });
    };
    groups.for_each_loaded(|coordinator| {
        for (group, topic, index, committed) in coordinator.committed_offsets() {
            if let Some(id) = ids.get(&**topic) {
                offer(group, (*id, index), committed, 0);
            }
        }
    });
    shares.for_each_loaded(|coordinator| {
        for (key, status) in coordinator.progress() {
            offer(&key.group, (key.topic, key.partition), status.start_offset, status.completed_after_start);
        }
    });
    largest.finish()
}

/// Adds the age of the next record to each lag.
fn add_ages(lags: &mut [Lag], ages: &Ages, now: Now) {
    // A read may hang, so later scrapes must not wait for this one.
    let (before, mut known) = (ages.0.lock().clone(), SortedMap::new());
    let mut reads = 0;
    for lag in lags.iter_mut().filter(|lag| lag.ms.is_none()) {
        let key = (lag.partition.topic_id(), lag.partition.index(), lag.next);
        let end = lag.partition.high_watermark();
        let found = known.get(&key).or_else(|| before.get(&key)).copied();
        let found = found.filter(|found| found.err().is_none_or(|none| none.high_watermark == end)).or_else(|| {
            if lag.partition.is_in_stalled_dir() {
                return None;
            }
            reads += 1;
            let none = || NoRecord {
                high_watermark: end,
                only_markers: lag.partition.end_before_trailing_markers().is_some_and(|at| lag.next >= at),
            };
            (reads <= READS_MAX).then(|| lag.partition.batch_timestamp_at(lag.next).ok_or_else(none))
        });
        if let Some(found) = found {
            known.insert(key, found);
            lag.ms = found.ok().map(|written| now.wall.0.saturating_sub(written.0).max(0));
            if found.is_err_and(|none| none.only_markers) {
                (lag.records, lag.ms) = (0, Some(0));
            }
        }
    }
    *ages.0.lock() = known;
}

fn write_lag(lags: &[Lag], out: &mut Writer) {
    fn series(family: &mut Family<'_>, Lag { group, partition, .. }: &Lag, value: impl Number) {
        family.series(&[("group", group), ("topic", &partition.topic()), ("partition", &partition.index())], value);
    }
    let help = "Consumer lag in records, for partitions with a replica on their group or share coordinator";
    let mut family = out.gauges("milena_group_lag_records", help);
    for lag in lags {
        series(&mut family, lag, lag.records);
    }
    let help = "Consumer lag in seconds: the age of the next record that the group will consume";
    let mut family = out.gauges("milena_group_lag_seconds", help);
    for (lag, ms) in lags.iter().filter_map(|lag| Some((lag, lag.ms?))) {
        series(&mut family, lag, ms as f64 / 1000.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_lags_are_found_without_copying_all_offsets() {
        let (count, mut largest) = (10 * LAGS_MAX as i64, Largest::new());
        // 7919 is prime, so this is a permutation.
        for key in (0..count).map(|i| i * 7919 % count) {
            largest.offer(key, || key);
            assert!(largest.kept.len() < 2 * LAGS_MAX);
        }
        let mut found = largest.finish();
        found.sort_unstable();
        assert!(found.into_iter().eq(count - LAGS_MAX as i64..count));
    }
}
