//! Finds records by their text, the newest first.
//!
//! It reads the last minute of all partitions, then slices that are twice as long each, back to the time that is asked
//! for. What it does for each record is in [`client::search`], because this crate is compiled without optimisation.

use std::{sync::Mutex, time::Duration};

use client::{
    Cluster,
    admin::{AdminError, OffsetSpec},
    consumer::{ConsumeError, ConsumedRecord, Consumer, ConsumerOptions, Isolation},
    partitioner::partition_of,
    search::{Wanted, newest},
};
use protocol::{
    sorted::SortedMap,
    types::{Offset, Timestamp, TopicPartition},
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tools::offsets::{self, PartitionOffsets};

/// The length of the first slice.
const FIRST_MS: i64 = 60_000;

/// A search ends after so many records.
pub(crate) const FOUND_MAX: usize = 1000;

/// How much a broker returns at a time. Over a slow link, more would take longer than [`STALL_TIMEOUT`].
const ANSWER_MAX: i32 = 4 << 20;

/// How long a partition may return nothing before it is left out.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Limits what all searches read together, so that the cluster has time for others.
#[derive(Debug)]
pub(crate) struct Pace {
    bytes_per_second: f64,
    /// When what has been read so far would be over at this rate.
    due: Mutex<Instant>,
}

impl Pace {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1) as f64, due: Mutex::new(Instant::now()) }
    }

    /// Counts bytes, and waits if there were too many.
    async fn count(&self, bytes: usize) {
        let due = {
            let mut due = self.due.lock().expect("nothing panics while it holds this lock");
            *due = (*due).max(Instant::now()) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
            *due
        };
        sleep_until(due).await;
    }
}

/// The partitions where clients put a key: Java's by murmur2, librdkafka by CRC-32, Sarama by FNV-1a.
pub(crate) fn key_partitions(key: &[u8], partitions: i32) -> [i32; 3] {
    let crc32 = !key
        .iter()
        .fold(!0_u32, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1))));
    let fnv1a = key.iter().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
    let count = partitions.max(1);
    [partition_of(key, count), (crc32 % count.unsigned_abs()) as i32, (fnv1a as i32 % count).abs()]
}

/// What to look for.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) wanted: Wanted,
    pub(crate) partitions: Vec<TopicPartition>,
    /// How far to go back.
    pub(crate) since: Timestamp,
    /// Which records of transactions count.
    pub(crate) isolation: Isolation,
}

/// A part of the answer.
#[derive(Debug)]
pub(crate) enum Event {
    /// Records, the newest first.
    Found(Vec<ConsumedRecord>),
    /// Everything since this time has been searched.
    Reached(Timestamp),
    /// These partitions could not be read.
    LeftOut(Vec<TopicPartition>),
}

/// Where a page of results ended, so that the next one goes on there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    /// When its last record was written.
    pub(crate) at: Timestamp,
    /// How many records with that time it had, and pages before it.
    pub(crate) shown: usize,
    /// The end of the slice that was searched last. Records are not always in the order of their times, so all of the
    /// slice has to be read again.
    pub(crate) slice_end: Timestamp,
}

/// Runs a query, from the newest records or from a cursor on. Stops when the page is closed. Returns how many
/// records match, and a cursor if there may be more.
///
/// # Errors
/// The cluster does not answer.
pub(crate) async fn search(
    cluster: &Cluster,
    pace: &Pace,
    query: &Query,
    mut cursor: Option<Cursor>,
    events: &mpsc::Sender<Event>,
) -> Result<(usize, Option<Cursor>), AdminError> {
    let mut ends = offsets(cluster, query, OffsetSpec::Latest).await?;
    let unknown = without_end(query, &ends);
    if !unknown.is_empty() {
        // A closed channel is noticed below.
        _ = events.send(Event::LeftOut(unknown)).await;
    }
    if let Some(cursor) = cursor {
        ends.extend(offsets(cluster, query, OffsetSpec::Timestamp(cursor.slice_end)).await?);
    }
    let (mut to, mut length) =
        (cursor.map_or_else(client::instant::now, |cursor| Timestamp(cursor.at.0 + 1)), FIRST_MS);
    // No record is as late as that, but the clock of a producer can be ahead of ours.
    let mut slice_end = cursor.map_or(Timestamp(i64::MAX), |cursor| cursor.slice_end);
    let (mut found, mut next) = (0, None);
    // A record at the cursor may be older than the query wants, for example if its producer has set the time.
    while found < FOUND_MAX && (to > query.since || cursor.is_some()) && !events.is_closed() {
        let from = Timestamp((to.0 - length).max(query.since.0.min(to.0)));
        let mut starts = offsets(cluster, query, OffsetSpec::Timestamp(from)).await?;
        // Without later records, a partition has nothing in this slice.
        ends.iter().for_each(|(partition, end)| _ = starts.entry(partition.clone()).or_insert(*end));
        let slice = starts.iter().filter_map(|(partition, start)| {
            let end = *ends.get(partition)?;
            (*start < end).then(|| (partition.clone(), (*start, end)))
        });
        let (mut records, left_out) = read(cluster, pace, slice.collect(), query, cursor).await?;
        if let Some(cursor) = cursor {
            let shown = records.iter().take_while(|record| record.timestamp == cursor.at).count().min(cursor.shown);
            records.drain(..shown);
        }
        newest(&mut records, FOUND_MAX - found);
        found += records.len();
        if let Some(at) = records.last().map(|record| record.timestamp).filter(|_| found == FOUND_MAX) {
            let before = cursor.filter(|cursor| cursor.at == at).map_or(0, |cursor| cursor.shown);
            let shown = before + records.iter().rev().take_while(|record| record.timestamp == at).count();
            next = Some(Cursor { at, shown, slice_end });
        }
        let mut news = vec![Event::Found(records), Event::Reached(from)];
        if !left_out.is_empty() {
            news.push(Event::LeftOut(left_out));
        }
        for event in news {
            // A closed channel is noticed above.
            _ = events.send(event).await;
        }
        (ends, to, slice_end, length, cursor) = (starts, from, from, length * 2, None);
    }
    Ok((found, next))
}

/// The newest records of some partitions.
///
/// # Errors
/// The cluster does not answer.
pub(crate) async fn last(
    cluster: &Cluster,
    pace: &Pace,
    query: &Query,
    count: usize,
) -> Result<(Vec<ConsumedRecord>, Vec<TopicPartition>), AdminError> {
    let ends = offsets(cluster, query, OffsetSpec::Latest).await?;
    let starts = offsets(cluster, query, OffsetSpec::Earliest).await?;
    let unknown = without_end(query, &ends);
    let slice = ends.into_iter().filter_map(|(partition, end)| {
        let start = (*starts.get(&partition)?).max(end.plus(-(count as i64)));
        (start < end).then_some((partition, (start, end)))
    });
    let (mut records, left_out) = read(cluster, pace, slice.collect(), query, None).await?;
    newest(&mut records, count);
    Ok((records, [unknown, left_out].concat()))
}

/// The partitions whose leader has not said where they end, so that they cannot be read.
fn without_end(query: &Query, ends: &PartitionOffsets) -> Vec<TopicPartition> {
    query.partitions.iter().filter(|partition| !ends.contains_key(*partition)).cloned().collect()
}

/// The offsets at one place of each partition that has a record there.
async fn offsets(cluster: &Cluster, query: &Query, spec: OffsetSpec) -> Result<PartitionOffsets, AdminError> {
    offsets::at(cluster, &query.partitions, spec, query.isolation).await
}

/// Reads from the first to the second offset of each partition, and returns the records that match, the newest first.
/// With a cursor, only those that are not newer. Also returns the partitions that could not be read.
async fn read(
    cluster: &Cluster,
    pace: &Pace,
    slice: SortedMap<TopicPartition, (Offset, Offset)>,
    query: &Query,
    cursor: Option<Cursor>,
) -> Result<(Vec<ConsumedRecord>, Vec<TopicPartition>), AdminError> {
    let isolation = query.isolation;
    let options = ConsumerOptions {
        max_wait: Duration::from_millis(100),
        max_bytes: ANSWER_MAX,
        isolation,
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::new(cluster.clone(), options);
    consumer.assign(slice.iter().map(|(partition, (start, _))| (partition.clone(), *start)).collect());
    // Those of the cursor's millisecond that were shown have to be counted once more.
    let kept = FOUND_MAX + cursor.map_or(0, |cursor| cursor.shown);
    let (mut found, mut left_out, mut moved) = (Vec::new(), Vec::new(), Instant::now());
    loop {
        let is_read = |(partition, at): &(&TopicPartition, &Offset)| **at >= slice[*partition].1;
        let done = consumer.positions().iter().filter(is_read).map(|(partition, _)| partition.clone());
        let done = done.collect::<Vec<_>>();
        done.iter().for_each(|partition| consumer.unassign(partition));
        if consumer.positions().is_empty() {
            newest(&mut found, kept);
            return Ok((found, left_out));
        }
        let before = consumer.positions().clone();
        let records = match consumer.poll(Duration::from_millis(500)).await {
            Ok(records) => records,
            Err(
                ConsumeError::Partition { partition, .. }
                | ConsumeError::OutOfRange { partition, .. }
                | ConsumeError::Unreadable { partition, .. },
            ) => {
                consumer.unassign(&partition);
                left_out.push(partition);
                continue;
            }
            Err(_) => {
                left_out.extend(consumer.positions().keys().cloned());
                consumer.assign(SortedMap::new());
                continue;
            }
        };
        if !done.is_empty() || *consumer.positions() != before {
            moved = Instant::now();
        } else if moved.elapsed() > STALL_TIMEOUT {
            left_out.extend(consumer.positions().keys().cloned());
            consumer.assign(SortedMap::new());
        }
        let bytes = query.wanted.select(records, &slice, cursor.map(|cursor| cursor.at), &mut found);
        if found.len() > 2 * kept {
            newest(&mut found, kept);
        }
        let rested = Instant::now();
        pace.count(bytes).await;
        moved += rested.elapsed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_looked_for_where_clients_put_it() {
        // As CRC-32 and FNV-1a of their own standards' examples.
        assert_eq!(key_partitions(b"123456789", i32::MAX)[1], (0xcbf4_3926_u32 % 0x7fff_ffff) as i32);
        assert_eq!(key_partitions(b"foobar", i32::MAX)[2], (0xbf9c_f968_u32 as i32).abs());
        assert_eq!(key_partitions(b"order-4711", 1), [0; 3]);
    }
}
