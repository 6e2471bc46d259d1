//! Decides where tombstones must go to delete their keys.
//!
//! A tombstone affects only its own partition. Clients use different partitioners, and adding partitions moves keys, so
//! only reading the whole topic reveals where a key is.

use client::{
    Cluster, Consumer,
    admin::OffsetSpec,
    consumer::{ConsumeError, ConsumedRecord, ConsumerOptions, Isolation},
    producer::NewRecord,
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::TopicPartition,
};

use crate::{Error, consume::POLL, offsets::PartitionOffsets, writer::Placed};

/// Keeps the search within the memory budget of an HTTP request.
const FETCH_BYTES: i32 = 4 << 20;

/// Ends the warning about a tombstone whose partition the search did not determine.
pub const FALLBACK: &str = "the default partitioner chooses the tombstone's partition; if a client with another \
                            partitioner wrote the key, specify the partition";

#[derive(Debug, Default)]
pub struct Placement {
    /// A copy of each tombstone for every partition in which its key has a value, or one without a
    /// partition if there is none.
    pub records: Vec<Placed>,
    /// The indexes of the tombstones whose key has no value in any partition.
    pub not_found: Vec<usize>,
}

/// Reads the topic up to its current end, and writes nothing. Dropping the future cancels the search.
///
/// After each fetch, it calls `throttle` with the size of the records and waits for the result.
///
/// # Errors
/// A partition cannot be read, so the result would be incomplete.
pub async fn place<F: Future<Output = ()>>(
    cluster: &Cluster,
    topic: &str,
    tombstones: &[NewRecord],
    throttle: impl Fn(usize) -> F,
) -> Result<Placement, Error> {
    let keys = tombstones.iter().filter_map(|record| record.key.as_deref());
    let mut holders = keys.map(|key| (key, SortedSet::new())).collect();
    // A waiting fetch would block the caller's other requests on a shared connection.
    search(&cluster.apart(), topic, &mut holders, throttle).await?;
    let mut placement = Placement::default();
    for (index, record) in tombstones.iter().enumerate() {
        match record.key.as_deref().and_then(|key| holders.get(key)).filter(|found| !found.is_empty()) {
            Some(found) => placement.records.extend(found.iter().map(|partition| (Some(*partition), record.clone()))),
            None => {
                placement.records.push((None, record.clone()));
                placement.not_found.push(index);
            }
        }
    }
    Ok(placement)
}

async fn search<F: Future<Output = ()>>(
    cluster: &Cluster,
    topic: &str,
    holders: &mut SortedMap<&[u8], SortedSet<i32>>,
    throttle: impl Fn(usize) -> F,
) -> Result<(), ConsumeError> {
    let partitions = cluster.topic(topic, false).await?.partitions;
    let all_at = |spec| partitions.iter().map(|one| (TopicPartition::new(topic, one.index), spec)).collect();
    let [committed, uncommitted] = [Isolation::ReadCommitted, Isolation::ReadUncommitted].map(|isolation| {
        let options = ConsumerOptions {
            isolation,
            max_bytes: FETCH_BYTES,
            poll_max_bytes: FETCH_BYTES as usize,
            reset: Some(OffsetSpec::Earliest),
            retry_for: cluster.options().retry_for,
            ..ConsumerOptions::default()
        };
        Consumer::new(cluster.clone(), options)
    });
    let starts = committed.locate(&all_at(OffsetSpec::Earliest)).await?;
    let stable = committed.locate(&all_at(OffsetSpec::Latest)).await?;
    let ends = uncommitted.locate(&all_at(OffsetSpec::Latest)).await?;
    // Past the last stable offset, any transaction may still commit or abort. So values count, but tombstones do not.
    for (mut consumer, from, to, is_stable) in
        [(committed, &starts, &stable, true), (uncommitted, &stable, &ends, false)]
    {
        consumer.assign(from.clone());
        while let Some(records) = next_before(&mut consumer, to).await? {
            let bytes = records.iter().map(client::search::size).sum();
            for record in records {
                let Some(found) = record.key.as_deref().and_then(|key| holders.get_mut(key)) else { continue };
                if record.value.is_some() {
                    found.insert(record.partition);
                } else if is_stable {
                    found.remove(&record.partition);
                }
            }
            throttle(bytes).await;
        }
    }
    Ok(())
}

/// The next records, or `None` once all partitions have reached their ends. The last ones may be past the end.
async fn next_before(
    consumer: &mut Consumer,
    ends: &PartitionOffsets,
) -> Result<Option<Vec<ConsumedRecord>>, ConsumeError> {
    for (partition, end) in ends {
        if consumer.positions().get(partition).is_some_and(|position| position >= end) {
            consumer.unassign(partition);
        }
    }
    if consumer.positions().is_empty() { Ok(None) } else { consumer.poll(POLL).await.map(Some) }
}
