//! Finds where the last N records of partitions begin.
//!
//! Offsets do not count records: markers and aborted records have offsets, too, and compaction leaves gaps. So it reads
//! backwards in growing steps, and counts.

use client::{
    Cluster, Consumer,
    admin::OffsetSpec,
    consumer::{ConsumedRecord, ConsumerOptions},
};
use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};

use super::{POLL, Printer, ReadError, by_partition, has_reached};
use crate::offsets::PartitionOffsets;

/// The largest step after the first, in offsets. It keeps the offsets of a step's records in memory.
const STEP_MAX: i64 = 1 << 20;

/// For each partition, the offset of the `count`th record before its end that `filter` takes, or of the first one.
pub(super) async fn starts(
    cluster: &Cluster,
    options: &ConsumerOptions,
    filter: &mut Printer,
    count: i64,
    [firsts, ends]: [&PartitionOffsets; 2],
) -> Result<PartitionOffsets, ReadError> {
    let options = ConsumerOptions { reset: Some(OffsetSpec::Earliest), ..options.clone() };
    let mut consumer = Consumer::new(cluster.clone(), options);
    let mut starts = ends.clone();
    // Where the search continues backwards, and how many records it still needs.
    let mut open: SortedMap<TopicPartition, (Offset, usize)> = SortedMap::new();
    for (partition, &end) in ends {
        if end.0 - firsts[partition].0 <= count {
            starts.insert(partition.clone(), firsts[partition].min(end));
        } else {
            open.insert(partition.clone(), (end, count as usize));
        }
    }
    let mut step = count;
    while !open.is_empty() {
        let uptos: PartitionOffsets = open.iter().map(|(partition, (upto, _))| (partition.clone(), *upto)).collect();
        let from = |partition: &TopicPartition| firsts[partition].max(uptos[partition].plus(-step));
        consumer.assign(uptos.keys().map(|partition| (partition.clone(), from(partition))).collect());
        let mut found: SortedMap<TopicPartition, Vec<Offset>> = SortedMap::new();
        while !has_reached(&consumer, &uptos, false)? {
            let records = consumer.poll(POLL).await?;
            filter.prepare(&records).await.map_err(ReadError::Schema)?;
            note(&records, filter, &uptos, &mut found);
            for (partition, upto) in &uptos {
                if consumer.positions().get(partition).is_some_and(|at| at >= upto) {
                    consumer.unassign(partition);
                }
            }
        }
        open.retain(|partition, (upto, missing)| {
            let found = found.get(partition).map_or(&[][..], Vec::as_slice);
            let wanted = &found[found.len().saturating_sub(*missing)..];
            starts.extend(wanted.first().map(|offset| (partition.clone(), *offset)));
            (*upto, *missing) = (from(partition), *missing - wanted.len());
            *missing > 0 && *upto > firsts[partition]
        });
        step = step.saturating_mul(8).min(STEP_MAX);
    }
    Ok(starts)
}

/// Adds the offsets of the records that count.
fn note(
    records: &[ConsumedRecord],
    filter: &mut Printer,
    uptos: &PartitionOffsets,
    found: &mut SortedMap<TopicPartition, Vec<Offset>>,
) {
    for (partition, records) in by_partition(records) {
        let upto = uptos[&partition];
        let counted = records.iter().filter(|record| record.offset < upto && filter.takes(record));
        found.entry(partition).or_default().extend(counted.map(|record| record.offset));
    }
}
