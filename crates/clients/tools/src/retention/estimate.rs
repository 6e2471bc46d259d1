//! Counts the records that a policy would delete, and finds the groups that have not read them.

use std::{cmp::Reverse, ops::Range};

use client::{Admin, admin::OffsetSpec};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, Timestamp, TopicPartition},
};
use tools_common::human;

use super::{RetentionPlan, TopicLoss, step};
use crate::{
    offsets::PartitionOffsets,
    topic::readers::{self, Readers},
};

impl RetentionPlan {
    /// Fills in what the topics' policies would delete at the time `at`.
    pub(super) async fn estimate(&mut self, admin: &Admin, at: Timestamp) {
        let age = |ms: i64| OffsetSpec::Timestamp(Timestamp(at.0.saturating_sub(ms).max(0)));
        let mut lookup = Lookup { admin, topics: &self.topics, failure: None };
        let starts = lookup.offsets(|_| Some(OffsetSpec::Earliest)).await;
        // The ends come before the timestamps: if no record is recent enough, all before this end are older.
        let ends = lookup.offsets(|_| Some(OffsetSpec::Latest)).await;
        let retained = lookup.offsets(|loss| loss.policy.ms.map(age)).await;
        let uncompacted = lookup.offsets(|loss| compaction_age(loss).map(age)).await;
        let local_starts = lookup
            .offsets(|loss| loss.policy.bytes.filter(|_| loss.is_tiered).map(|_| OffsetSpec::EarliestLocal))
            .await;
        let sizes = lookup.sizes().await;
        let failure = lookup.failure;

        // The log start, the first offset that retention keeps, and the first one that compaction leaves alone too.
        let bounds = |loss: &TopicLoss, name: &TopicPartition| {
            let start = *starts.get(name)?;
            let end = start.max(*ends.get(name)?);
            let first_younger = |limit: Option<i64>, found: &PartitionOffsets| match limit {
                None => Some(start),
                Some(_) => found.get(name).map(|at| if *at == Offset::NONE { end } else { (*at).clamp(start, end) }),
            };
            let mut kept = first_younger(loss.policy.ms, &retained)?;
            if let Some(limit) = loss.policy.bytes.filter(|_| kept < end) {
                let local_start = if loss.is_tiered { *local_starts.get(name)? } else { start };
                kept = kept.max(first_within(limit, local_start..end, *sizes.get(name)?)?);
            }
            Some((start, kept, kept.max(first_younger(compaction_age(loss), &uncompacted)?)))
        };
        let (mut affected, mut unchecked) = (Vec::new(), 0);
        for loss in &mut self.topics {
            let mut ranges = Vec::new();
            for partition in &loss.topic.partitions {
                let name = TopicPartition::new(&*loss.topic.name, partition.index);
                let Some((start, kept, untouched)) = bounds(loss, &name) else {
                    loss.is_complete = false;
                    unchecked += 1;
                    continue;
                };
                loss.expired += kept.0 - start.0;
                loss.compactable += untouched.0 - kept.0;
                ranges.push((name, start..untouched));
            }
            if loss.topic.error.is_error() {
                loss.is_complete = false;
                self.unknown.push(format!("topic '{}': {}", loss.topic.name, loss.topic.error.message()));
            }
            affected.push(ranges);
        }
        if unchecked > 0 {
            let why = failure.as_deref().unwrap_or("no leader reports the offsets or the size");
            self.unknown.push(format!("cannot check {}: {why}", human::counted(unchecked, "partition")));
        }
        self.find_unread(admin, &affected).await;
        self.topics.sort_by_key(|loss| Reverse(loss.records()));
    }

    /// `affected` has the offsets at risk for each of the plan's topics.
    async fn find_unread(&mut self, admin: &Admin, affected: &[Vec<(TopicPartition, Range<Offset>)>]) {
        let names: Vec<_> =
            self.topics.iter().filter(|loss| loss.records() > 0).map(|loss| &*loss.topic.name).collect();
        if names.is_empty() {
            return;
        }
        let found = step(admin, async { Ok(Readers::of(admin, &names).await) }).await;
        let Readers { groups, unknown } =
            found.unwrap_or_else(|why| Readers { unknown: vec![why], ..Readers::default() });
        self.unknown_groups = unknown;
        for (group, offsets) in &groups {
            let read: SortedSet<&str> = offsets.keys().map(|name| &*name.topic).collect();
            for (loss, ranges) in self.topics.iter_mut().zip(affected) {
                // A group without committed offsets may be reading any of the topics.
                if read.is_empty() || read.contains(&*loss.topic.name) {
                    let unread: i64 =
                        ranges.iter().map(|(name, it)| readers::unread(it.clone(), offsets.get(name))).sum();
                    loss.unread.extend((unread > 0).then(|| (group.clone(), unread)));
                }
            }
        }
    }
}

/// The age from which compaction may remove a record.
fn compaction_age(loss: &TopicLoss) -> Option<i64> {
    loss.policy.compaction_lag_ms.or(loss.policy.tombstone_ms)
}

/// The first offset that fits into `limit` bytes, if all records have the average size of the `local` ones. The result
/// may be below the log start.
fn first_within(limit: i64, local: Range<Offset>, local_bytes: i64) -> Option<Offset> {
    let records = i128::from(local.end.0) - i128::from(local.start.0);
    let fitting = (records * i128::from(limit)).checked_div(local_bytes.into())?;
    Some(Offset(local.end.0.saturating_sub(i64::try_from(fitting.max(0)).unwrap_or(i64::MAX))))
}

/// Queries the leaders of a plan's partitions, and leaves out what they do not report.
struct Lookup<'a> {
    admin: &'a Admin,
    topics: &'a [TopicLoss],
    /// After a failure, no more requests are sent: each could take as long to fail.
    failure: Option<String>,
}

impl Lookup<'_> {
    async fn offsets(&mut self, spec: impl Fn(&TopicLoss) -> Option<OffsetSpec>) -> PartitionOffsets {
        let mut wanted = SortedMap::new();
        for (loss, spec) in self.topics.iter().filter_map(|loss| Some((loss, spec(loss)?))) {
            wanted.extend(leaders(loss).map(|(name, _)| (name, spec)));
        }
        if wanted.is_empty() || self.failure.is_some() {
            return PartitionOffsets::new();
        }
        let listed = step(self.admin, self.admin.list_offsets(&wanted)).await;
        let listed = listed.map_err(|why| self.failure = Some(why)).unwrap_or_default();
        listed.into_iter().filter_map(|(name, found)| Some((name, found.ok()?.offset))).collect()
    }

    /// The bytes on the leaders' disks, for the topics with a size limit.
    async fn sizes(&mut self) -> SortedMap<TopicPartition, i64> {
        let led: SortedMap<_, _> =
            self.topics.iter().filter(|it| it.policy.bytes.is_some()).flat_map(leaders).collect();
        let mut sizes = SortedMap::new();
        for broker in led.values().copied().collect::<SortedSet<_>>() {
            if self.failure.is_some() {
                break;
            }
            let dirs = step(self.admin, self.admin.describe_log_dirs(broker)).await;
            let dirs = dirs.map_err(|why| self.failure = Some(why)).unwrap_or_default();
            let replicas = dirs.into_iter().flat_map(|dir| dir.replicas);
            let leading = replicas.filter(|replica| !replica.is_future && led.get(&replica.partition) == Some(&broker));
            sizes.extend(leading.map(|replica| (replica.partition, replica.size)));
        }
        sizes
    }
}

fn leaders(loss: &TopicLoss) -> impl Iterator<Item = (TopicPartition, BrokerId)> {
    let topic = &loss.topic;
    topic.partitions.iter().filter_map(|one| Some((TopicPartition::new(&*topic.name, one.index), one.leader?)))
}
