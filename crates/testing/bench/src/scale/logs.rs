//! The dimensions that logs hold: lagging readers, written partitions, segments and producer IDs.

use std::{fs, path::Path, thread, time::Duration};

use anyhow::{Context, Result, ensure};
use protocol::{
    records::{BatchBuilder, Compression, RecordBatch, next_batch},
    types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId},
};

use super::site::{MICRO, Site};
use crate::{
    payload::Payload,
    table::Spread,
    usage::{anonymous_mib, sync_disk, written_bytes},
    wire::{
        Connection, Topic,
        requests::{self, first_batch, now},
    },
};

pub(super) const CHECKPOINT_SETTINGS: &[&str] = &["log.flush.offset.checkpoint.interval.ms=1000"];
/// Long enough for the checkpoint that follows a write.
const CHECKPOINT_WINDOW: Duration = Duration::from_millis(2500);

/// The partitions of each topic.
const PARTITIONS: i32 = 10;
const READ_BYTES: usize = 16 << 10;
/// These batches fill one segment of 1 MiB, which the readers read. One more starts the active segment.
const SEALED_BATCHES: usize = 64;

/// Writes one batch to each partition of a topic.
fn append_to_all(connection: &mut Connection, topic: &Topic, batch: &[u8]) -> Result<()> {
    connection.append(&requests::produce(topic, (0..topic.partitions).map(|partition| (partition, batch))))
}

/// The partition at this position when all partitions take turns.
fn in_turn(topics: &[Topic], number: usize) -> (&Topic, i32) {
    (&topics[number % topics.len()], (number / topics.len()) as i32 % PARTITIONS)
}

pub(super) fn readers(site: &mut Site, count: usize) -> Result<()> {
    let batch = Payload::of_size(READ_BYTES).bytes;
    let records = RecordBatch::new(&batch).context("an invalid batch")?.next_offset().0;
    let topics = site.fill(|site| {
        let topics = site.create_topics("read", count / 10, PARTITIONS, &[("segment.bytes", "1048576")])?;
        let mut connection = site.connect()?;
        for topic in &topics {
            (0..=SEALED_BATCHES).try_for_each(|_| append_to_all(&mut connection, topic, &batch))?;
        }
        sync_disk();
        Ok(topics)
    })?;
    let read = |node: &mut Connection, number: usize| {
        let (topic, partition) = in_turn(&topics, number);
        let offset = (number / count % SEALED_BATCHES) as i64 * records;
        let response = node.call(&requests::fetch(topic, [(partition, offset)], READ_BYTES as i32))?;
        let bytes = requests::fetched(&response)?.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        let found = next_batch(bytes)?.map(|(batch, _)| batch.base_offset.0);
        ensure!(found == Some(offset), "Fetch: expected a batch at offset {offset}, found {found:?}");
        Ok(())
    };
    // The first read of a segment may open it.
    site.in_parallel(count, read)?;
    site.settle()?;
    site.row("read 16 KiB of old records, CPU µs", |site| site.cost(MICRO, 5000, read));
    site.row("memory after reading, MiB", |site| anonymous_mib(site.pid()?));
    Ok(())
}

pub(super) fn appends(site: &mut Site, count: usize) -> Result<()> {
    let batch = Payload::of_size(1 << 10).bytes;
    let topics = site.fill(|site| {
        let topics = site.create_topics("written", count / 10, PARTITIONS, &[])?;
        site.in_parallel(topics.len(), |node, number| append_to_all(node, &topics[number], &batch))?;
        sync_disk();
        Ok(topics)
    })?;
    site.row("append 1 KiB, CPU µs", |site| {
        site.cost(MICRO, 10_000, |node, number| {
            let (topic, partition) = in_turn(&topics, number);
            node.append(&requests::produce(topic, [(partition, &batch[..])]))
        })
    });
    Ok(())
}

/// Rolling each segment would take several fsyncs, so the files are written while the node is stopped.
pub(super) fn segments(site: &mut Site, count: usize) -> Result<()> {
    let each = count as i64 / i64::from(PARTITIONS);
    let (data, topics) = (site.data(), site.create_topics("segmented", 1, PARTITIONS, &[])?);
    let batch = Payload::of_size(100).bytes;
    append_to_all(&mut site.connect()?, &topics[0], &batch)?;
    site.restart(|node| {
        node.stop()?;
        for partition in 0..PARTITIONS {
            let directory = data.join(format!("{}-{partition}", topics[0].name));
            (1..each).try_for_each(|offset| write_segment(&directory, offset))?;
        }
        // Without its manifest, Milena reads the directory as if Apache Kafka had written it.
        _ = fs::remove_file(data.join("milena.manifest"));
        sync_disk();
        Ok(())
    })?;
    let wait_writable = |site: &Site| site.retry(|| append_to_all(&mut site.connect()?, &topics[0], &batch));
    wait_writable(site)?;
    site.restart(|node| node.stop().map(drop))?;
    wait_writable(site)?;
    site.settle()?;
    let mut connection = site.connect()?;
    let response = connection.call(&requests::fetch(&topics[0], [(0, each / 2)], 1))?;
    let end = requests::fetched(&response)?.high_watermark.0;
    ensure!(end > each, "the node did not load the segments: a partition ends at offset {end}");
    site.row("start after a clean shutdown, CPU s", |site| site.cpu());
    site.row("memory, MiB", |site| anonymous_mib(site.pid()?));
    site.idle_row();
    Ok(())
}

/// Writes a segment of one record, with the indexes that Apache Kafka would give it.
fn write_segment(directory: &Path, offset: i64) -> Result<()> {
    let (mut batch, time) =
        (BatchBuilder::new(Compression::NONE).base_offset(Offset(offset)).leader_epoch(LeaderEpoch(0)), now());
    batch.append(time, None, Some(b"record"), &[]);
    let time_index = [&time.0.to_be_bytes()[..], &[0; 4]].concat();
    for (extension, bytes) in [("log", batch.build()), ("index", Vec::new()), ("timeindex", time_index)] {
        fs::write(directory.join(format!("{offset:020}.{extension}")), bytes)?;
    }
    Ok(())
}

pub(super) fn producer_ids(site: &mut Site, count: usize) -> Result<()> {
    let topic = &site.create_topics("produced", 1, PARTITIONS, &[])?.remove(0);
    // Brokers accept any producer ID whose first sequence number is 0, which saves a request for each.
    let batch = |id: usize| first_batch((ProducerId(id as i64), ProducerEpoch(0))).build();
    site.fill(|site| {
        site.in_parallel(count / 10, |node, number| {
            let batches = (number * 10..number * 10 + 10).map(batch).collect::<Vec<_>>();
            node.append(&requests::produce(topic, (0..).zip(batches.iter().map(Vec::as_slice))))
        })
    })?;
    let append = |node: &mut Connection, id: usize| node.append(&requests::produce(topic, [(0, &batch(id)[..])]));
    // Apache Kafka writes producer snapshots only when a segment rolls, and at shutdown.
    site.milena_row("written by the checkpoint after one record, kB", |site| {
        let (mut connection, pid) = (site.connect()?, site.pid()?);
        let pass = |number: usize| {
            let before = written_bytes(pid)?;
            append(&mut connection, count + number)?;
            thread::sleep(CHECKPOINT_WINDOW);
            Ok((written_bytes(pid)? - before) / 1e3)
        };
        Ok(Spread::of((0..3).map(pass).collect::<Result<Vec<_>>>()?).median)
    });
    site.row("append as a new producer, CPU µs", |site| {
        site.cost(MICRO, 500, |node, number| append(node, 2 * count + number))
    });
    Ok(())
}
