//! Reads the partitions of a query. If one of them fails, it notes the reason, and goes on with the others.

use std::time::Duration;

use client::{
    Cluster,
    admin::{OffsetSpec, list_offsets},
    cluster::ClusterError,
    consumer::{ConsumeError, Consumer, ConsumerOptions, Isolation},
    search::{FoundRecord, newest},
};
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{BrokerId, Offset, TopicPartition},
};
use tokio::time::Instant;
use tools::offsets::{self, PartitionOffsets};
use tools_common::schemas::{Counts, Selector};

use super::{Cursor, FETCH_BYTES, FOUND_MAX, Gaps, POLL_BYTES, Pace, Query};

/// How long a partition may return nothing before it is left out.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a partition may return an error. This is shorter, so that the error is the reason.
const RETRY_TIMEOUT: Duration = Duration::from_secs(4);

/// The first offset of each partition, and the one behind its last.
type Slice = SortedMap<TopicPartition, (Offset, Offset)>;

pub(super) struct Reader<'a> {
    cluster: &'a Cluster,
    pace: &'a Pace,
    query: &'a Query,
    selector: Selector,
    gaps: Gaps,
    /// The partitions that have just failed although their leader answers, and up to where they were read.
    stuck: PartitionOffsets,
}

impl<'a> Reader<'a> {
    pub(super) fn new(cluster: &'a Cluster, pace: &'a Pace, query: &'a Query) -> Self {
        Self { cluster, pace, query, selector: query.selector(), gaps: Gaps::of(query), stuck: SortedMap::new() }
    }

    pub(super) fn into_gaps(self) -> Gaps {
        Gaps { undecodable: self.selector.undecodable, ..self.gaps }
    }

    pub(super) fn has_failed(&self, partition: &TopicPartition) -> bool {
        self.gaps.left_out.contains_key(partition)
    }

    fn leave_out(&mut self, partition: TopicPartition, reason: String) {
        self.gaps.left_out.entry(partition).or_insert(reason);
    }

    /// Where the partitions end for this query.
    pub(super) async fn ends(&mut self) -> PartitionOffsets {
        let query = self.query;
        let ends = self.list(&query.partitions, OffsetSpec::Latest, Isolation::ReadUncommitted).await;
        if query.isolation == Isolation::ReadUncommitted {
            return ends;
        }
        // In this order, records that are written in between do not look like an open transaction.
        let stable = self.offsets(&ends, OffsetSpec::Latest).await;
        let held = stable.iter().filter(|(partition, stable)| **stable < ends[*partition]);
        self.gaps.open_transactions = held.map(|(partition, stable)| (partition.clone(), *stable)).collect();
        stable
    }

    /// The offsets at one place of each of these partitions that has a record there.
    pub(super) async fn offsets(&mut self, of: &PartitionOffsets, spec: OffsetSpec) -> PartitionOffsets {
        self.list(of, spec, self.query.isolation).await
    }

    async fn list<T>(
        &mut self,
        of: &SortedMap<TopicPartition, T>,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> PartitionOffsets {
        // A request for each leader, so that one that is down hides only its own partitions.
        let mut by_leader = SortedMap::<Option<BrokerId>, SortedMap<TopicPartition, OffsetSpec>>::new();
        for partition in of.keys().filter(|partition| !self.has_failed(partition)) {
            by_leader.entry(self.query.partitions[partition]).or_default().insert(partition.clone(), spec);
        }
        let mut found = PartitionOffsets::new();
        for places in by_leader.into_values() {
            let mut listed = list_offsets(self.cluster, &places, isolation).await;
            for partition in places.into_keys() {
                let reason = match listed.as_mut().map(|listed| listed.remove(&partition)) {
                    Ok(Some(Ok(at))) => {
                        found.extend((at.offset >= Offset(0)).then_some((partition, at.offset)));
                        continue;
                    }
                    Ok(Some(Err(code))) => {
                        self.stuck.insert(partition.clone(), Offset::NONE);
                        of_code(code)
                    }
                    Ok(None) => "missing from the leader's response".to_owned(),
                    Err(error) => error.to_string(),
                };
                self.leave_out(partition, reason);
            }
        }
        found
    }

    /// Reads each partition from its start to its end, and returns the records that match, the newest first. With a
    /// cursor, only those that are not newer.
    pub(super) async fn read(
        &mut self,
        starts: &PartitionOffsets,
        ends: &PartitionOffsets,
        cursor: Option<Cursor>,
    ) -> Vec<FoundRecord> {
        let slice = starts.iter().map(|(partition, start)| (partition.clone(), (*start, ends[partition])));
        // Those of the cursor's millisecond that were shown have to be counted once more.
        let kept = FOUND_MAX + cursor.map_or(0, |cursor| cursor.shown);
        let mut found = Vec::new();
        self.fetch(slice.filter(|(_, (start, end))| start < end).collect(), cursor, kept, &mut found).await;
        let local = self.on_the_disk(ends).await;
        self.fetch(local, cursor, kept, &mut found).await;
        newest(&mut found, kept);
        found
    }

    /// What is left to read of the partitions that have failed in the remote store.
    async fn on_the_disk(&mut self, ends: &PartitionOffsets) -> Slice {
        let mut stuck = std::mem::take(&mut self.stuck);
        stuck.retain(|partition, _| ends.contains_key(partition));
        let mut slice = Slice::new();
        if stuck.is_empty() {
            return slice;
        }
        let at = async |spec| offsets::at(self.cluster, stuck.keys(), spec, self.query.isolation).await;
        // They are left out already, so another error is no news.
        let (Ok(firsts), Ok(locals)) = (at(OffsetSpec::Earliest).await, at(OffsetSpec::EarliestLocal).await) else {
            return slice;
        };
        for (partition, local) in locals {
            if firsts.get(&partition).is_some_and(|first| *first < local) && stuck[&partition] < local {
                if let Some(reason) = self.gaps.left_out.get_mut(&partition) {
                    *reason = format!("older records are only in remote storage, which cannot be read: {reason}");
                }
                let end = ends[&partition];
                slice.extend((local < end).then_some((partition, (local, end))));
            }
        }
        slice
    }

    async fn fetch(&mut self, slice: Slice, cursor: Option<Cursor>, kept: usize, found: &mut Vec<FoundRecord>) {
        let options = ConsumerOptions {
            max_wait: Duration::from_millis(100),
            max_bytes: FETCH_BYTES,
            poll_max_bytes: POLL_BYTES,
            isolation: self.query.isolation,
            retry_for: RETRY_TIMEOUT,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(self.cluster.clone(), options);
        consumer.assign(slice.iter().map(|(partition, (start, _))| (partition.clone(), *start)).collect());
        let mut moved = Instant::now();
        loop {
            let is_read = |(partition, at): &(&TopicPartition, &Offset)| **at >= slice[*partition].1;
            let done = consumer.positions().iter().filter(is_read).map(|(partition, _)| partition.clone());
            let done = done.collect::<Vec<_>>();
            done.iter().for_each(|partition| consumer.unassign(partition));
            if consumer.positions().is_empty() {
                return;
            }
            let before = consumer.positions().clone();
            let records = match consumer.poll(Duration::from_millis(500)).await {
                Ok(records) => records,
                Err(error) => {
                    self.fail(&mut consumer, &error);
                    moved = Instant::now();
                    continue;
                }
            };
            if !done.is_empty() || *consumer.positions() != before {
                moved = Instant::now();
            } else if moved.elapsed() > STALL_TIMEOUT {
                let reason = format!("the leader returned no records for {} seconds", STALL_TIMEOUT.as_secs());
                before.keys().for_each(|partition| self.leave_out(partition.clone(), reason.clone()));
                self.stuck.extend(before);
                return;
            }
            let (rested, counts) = (Instant::now(), Counts { ranges: Some(&slice), until: cursor.map(|it| it.at) });
            let bytes = match self.selector.select(records, counts, found).await {
                Ok(bytes) => bytes,
                Err(error) => {
                    before
                        .into_keys()
                        .for_each(|partition| self.leave_out(partition, format!("the search stopped: {error}")));
                    return;
                }
            };
            if found.len() > 2 * kept {
                newest(found, kept);
            }
            self.pace.count(bytes).await;
            moved += rested.elapsed();
        }
    }

    /// Stops reading the partitions that an error is about.
    fn fail(&mut self, consumer: &mut Consumer, error: &ConsumeError) {
        let (one, reason) = match error {
            ConsumeError::Partition { partition, code } => {
                self.stuck.extend(consumer.positions().get(partition).map(|at| (partition.clone(), *at)));
                (Some(partition), of_code(*code))
            }
            ConsumeError::OutOfRange { partition, .. } => {
                (Some(partition), "records were deleted during the search".to_owned())
            }
            ConsumeError::Unreadable { partition, .. }
            | ConsumeError::Memory { partition, .. }
            | ConsumeError::Cluster(ClusterError::NoLeader { partition, .. }) => (Some(partition), error.to_string()),
            _ => (None, error.to_string()),
        };
        let failed = one.map_or_else(|| consumer.positions().keys().cloned().collect(), |one| vec![one.clone()]);
        for partition in failed {
            consumer.unassign(&partition);
            self.leave_out(partition, reason.clone());
        }
    }
}

fn of_code(code: ErrorCode) -> String {
    format!("{} ({code})", code.message())
}
