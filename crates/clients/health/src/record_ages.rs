//! The age of the next record that a group has to read, or a replica has to copy, and whether there is one.

use std::time::Duration;

use client::{Cluster, Consumer, admin::OffsetSpec, consumer::ConsumerOptions, instant::now};
use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};
use tokio::time::Instant;

/// How much to read of a partition at a time.
const PART_MAX: i32 = 16 << 10;

/// The console runs this inside the broker, where decompressed records must not pile up.
const POLL_BYTES: usize = 32 << 20;

/// Reads the next record of each partition, and returns how many milliseconds ago it was written. Partitions whose
/// records arrive after `by` are omitted.
pub async fn ages_ms(
    cluster: Cluster,
    next: SortedMap<TopicPartition, Offset>,
    by: Instant,
) -> SortedMap<TopicPartition, i64> {
    let mut ages = SortedMap::new();
    if next.is_empty() {
        return ages;
    }
    let now = now().0;
    let options = ConsumerOptions {
        // A broker still returns one batch per partition.
        partition_max_bytes: 1,
        poll_max_bytes: POLL_BYTES,
        reset: Some(OffsetSpec::Earliest),
        retry_for: by.saturating_duration_since(Instant::now()),
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::new(cluster, options);
    consumer.assign(next);
    while !consumer.positions().is_empty() && Instant::now() < by {
        // Without the ages, the rest of the description is still correct.
        let Ok(records) = consumer.poll(Duration::from_millis(200)).await else { break };
        for record in records {
            let partition = TopicPartition::new(record.topic.to_string(), record.partition);
            ages.entry(partition.clone()).or_insert_with(|| (now - record.timestamp.0).max(0));
            consumer.unassign(&partition);
        }
    }
    ages
}

/// Reads from the first to the second offset of each partition, and returns where the last record is:
/// [`Offset::NONE`] if there is none. Partitions that are not read by then are omitted.
pub(crate) async fn last_records(
    cluster: Cluster,
    ranges: SortedMap<TopicPartition, (Offset, Offset)>,
    by: Instant,
) -> SortedMap<TopicPartition, Offset> {
    let mut last = SortedMap::new();
    let options = ConsumerOptions {
        partition_max_bytes: PART_MAX,
        poll_max_bytes: POLL_BYTES,
        reset: Some(OffsetSpec::Earliest),
        retry_for: by.saturating_duration_since(Instant::now()),
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::new(cluster, options);
    consumer.assign(ranges.iter().map(|(partition, (start, _))| (partition.clone(), *start)).collect());
    while !consumer.positions().is_empty() && Instant::now() < by {
        let Ok(records) = consumer.poll(Duration::from_millis(100)).await else { break };
        for record in records {
            last.insert(TopicPartition::new(&*record.topic, record.partition), record.offset);
        }
        let is_read = |(partition, at): &(&TopicPartition, &Offset)| **at >= ranges[*partition].1;
        let read = consumer.positions().iter().filter(is_read).map(|(partition, _)| partition.clone());
        for partition in read.collect::<Vec<_>>() {
            consumer.unassign(&partition);
            last.entry(partition).or_insert(Offset::NONE);
        }
    }
    // Of these, only a part is known.
    consumer.positions().keys().for_each(|partition| _ = last.remove(partition));
    last
}
