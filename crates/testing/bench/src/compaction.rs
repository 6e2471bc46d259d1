//! Compaction: what it costs a broker to clean a log in which half of the records of each batch have newer values.
//!
//! We first write the log with compaction held off. Then we let it start, and measure until the broker has recorded
//! that everything below the active segments is clean. After that we read its files: one record of each key must
//! remain. The floor reads the same files once and writes half of their bytes to another file.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write,
    path::Path,
    process, thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::records::{BatchBuilder, Compression, RecordBatch};

use crate::{
    payload::Payload,
    rows::{gib, turns},
    stored,
    system::{Launch, System},
    table::{self, Better, Column, Cost, Measured},
    usage::{Meter, sync_disk, warm_pages},
    wire::{Connection, Topic},
};

/// The default batch size of clients.
const BATCH: usize = 16 << 10;
const PARTITIONS: i32 = 4;
/// Segments per partition. The last one is active, so it is not compacted.
const SEGMENTS: u64 = 8;
/// The file in which a broker records how far its logs are clean.
const CLEANED: &str = "cleaner-offset-checkpoint";
const TIMEOUT: Duration = Duration::from_secs(600);

/// Measures the brokers in alternating passes and prints the results; returns the cost per GiB.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64, floor: bool, home: &Path) -> Result<Cost> {
    let mut systems = launches.iter_mut().map(System::start).collect::<Result<Vec<_>>>()?;
    let payload = Payload::of_size(BATCH);
    let mut measured: Vec<Measured> = systems.iter().map(|system| (system.name.clone(), Vec::new())).collect();
    let mut floors = Vec::new();
    for round in 0..=rounds {
        for at in turns(round, systems.len()) {
            let system = &mut systems[at];
            let (name, data) = (system.name.clone(), system.data()?);
            let mut connection = Connection::open(&system.target)?;
            // A cleaner with nothing to do checks again after this time.
            connection.set_config(None, "log.cleaner.backoff.ms", "100")?;
            let segment_bytes = (volume / PARTITIONS as u64 / SEGMENTS).max(1 << 20).to_string();
            // No log exceeds this ratio. Lowering it starts compaction at once; a new policy has a grace period.
            let configs =
                [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "1"), ("segment.bytes", &*segment_bytes)];
            let topic = connection.create_topic_with(&format!("compaction-{round}"), PARTITIONS, &configs)?;
            let keys = write(&mut connection, &topic, &payload, volume)?;
            sync_disk();
            let sealed = sealed(&data, &topic)?;
            if floor && at == 0 && round > 0 {
                floors.push(copy_half(&data, &topic, home)?);
            }
            warm_pages(home, sealed)?;
            let meter = Meter::start(system.pid)?;
            // So low that a segment that is still being flushed gets a pass of its own.
            connection.set_config(Some(&topic), "min.cleanable.dirty.ratio", "0.01")?;
            wait_until_clean(&data, &topic).with_context(|| format!("compaction by {name}"))?;
            let usage = meter.stop()?;
            verify(&data, &topic, keys).with_context(|| format!("compaction by {name}"))?;
            connection.delete_topic(&topic)?;
            let pass = vec![usage.broker / gib(sealed), sealed as f64 / 1e6 / usage.wall];
            eprintln!("Compaction {round}/{rounds} {name}: {:.3} CPU s/GiB, {:.0} MB/s", pass[0], pass[1]);
            // The first pass only warms the broker up.
            if round > 0 {
                measured[at].1.push(pass);
            }
        }
    }
    if floor {
        measured.push(("floor".to_owned(), floors));
    }
    let title = format!("Compaction: {:.1} GiB in batches of {} KiB, half of it overwritten", gib(volume), BATCH >> 10);
    let columns = [
        Column { head: "CPU s/GiB read", digits: 3, better: Better::Less },
        Column { head: "MB/s", digits: 0, better: Better::More },
    ];
    table::compare(&title, &columns, &measured)?;
    Ok(Cost::new("compaction", &measured, 0))
}

/// Writes this many bytes of records with keys; returns the number of keys per partition.
fn write(connection: &mut Connection, topic: &Topic, payload: &Payload, volume: u64) -> Result<usize> {
    let batch = RecordBatch::new(&payload.bytes).context("a payload is a batch")?;
    let records = batch.records(batch.body()).collect::<Result<Vec<_>, _>>()?;
    let batches = volume.div_ceil(PARTITIONS as u64 * BATCH as u64) as usize;
    let partitions = vec![(topic, (0..PARTITIONS).collect())];
    for number in 0..batches {
        let mut builder = BatchBuilder::new(Compression::NONE);
        for (at, record) in records.iter().enumerate() {
            // Every other key is the same in each batch.
            let key = if at % 2 == 0 { number * records.len() + at } else { at };
            builder.append(record.timestamp, Some(&key.to_be_bytes()), record.value, &[]);
        }
        let failed = connection.produce(&partitions, &builder.build())?;
        ensure!(failed.is_empty(), "{failed:?} did not accept a batch");
    }
    Ok(batches * records.len().div_ceil(2) + records.len() / 2)
}

/// The size of all segments except the active ones.
fn sealed(data: &Path, topic: &Topic) -> Result<u64> {
    let mut bytes = 0;
    for partition in 0..PARTITIONS {
        let segments = stored::segments(data, topic, partition)?;
        bytes += segments[..segments.len() - 1].iter().map(|segment| segment.bytes).sum::<u64>();
    }
    ensure!(bytes > 0, "there is nothing to compact; use a larger --volume");
    Ok(bytes)
}

/// Waits until the broker has recorded that each partition is clean up to its active segment.
fn wait_until_clean(data: &Path, topic: &Topic) -> Result<()> {
    let begin = Instant::now();
    let mut wanted = Vec::new();
    for partition in 0..PARTITIONS {
        let active = stored::segments(data, topic, partition)?.pop().context("there is a segment")?.base;
        wanted.push(format!("{} {partition} {active}", topic.name));
    }
    loop {
        let noted = fs::read_to_string(data.join(CLEANED)).unwrap_or_default();
        if wanted.iter().all(|wanted| noted.lines().any(|line| line == wanted)) {
            return Ok(());
        }
        ensure!(begin.elapsed() < TIMEOUT, "compaction is not done after {} s", TIMEOUT.as_secs());
        thread::sleep(Duration::from_millis(5));
    }
}

/// Looks for each key in the files. All must be there, and only once in the compacted part.
fn verify(data: &Path, topic: &Topic, keys: usize) -> Result<()> {
    for partition in 0..PARTITIONS {
        let mut found = BTreeSet::new();
        let segments = stored::segments(data, topic, partition)?;
        for (at, segment) in segments.iter().enumerate() {
            segment.batches(|batch| {
                for record in batch.records(batch.body()) {
                    let record = record?;
                    let is_new = found.insert(record.key.context("a record without its key")?.to_vec());
                    ensure!(
                        is_new || at + 1 == segments.len(),
                        "the key at offset {} also has an older record",
                        record.offset.0
                    );
                }
                Ok(())
            })?;
        }
        ensure!(found.len() == keys, "partition {partition} had {keys} keys, and has {}", found.len());
    }
    Ok(())
}

/// Reads the compacted segments and writes half of their bytes, in this process.
fn copy_half(data: &Path, topic: &Topic, home: &Path) -> Result<Vec<f64>> {
    let path = home.join("half");
    let bytes = sealed(data, topic)?;
    warm_pages(home, bytes)?;
    let meter = Meter::start(process::id())?;
    let mut half = File::create(&path)?;
    for partition in 0..PARTITIONS {
        let mut segments = stored::segments(data, topic, partition)?;
        segments.pop();
        for segment in segments {
            segment.pieces(|piece| {
                half.write_all(&piece[..piece.len() / 2])?;
                Ok(0)
            })?;
        }
    }
    half.sync_data()?;
    let usage = meter.stop()?;
    fs::remove_file(&path)?;
    Ok(vec![usage.broker / gib(bytes), bytes as f64 / 1e6 / usage.wall])
}
