//! One flipped byte in a large segment of a leader: how long its consumer waits, and what other producers notice.
//!
//! Node 1 leads everything. Node 2 has the only other replica of the large topic and nothing else, so what it sends is
//! what the repair fetches. Node 3 follows the partitions of the other producers.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::{
    messages::fetch::{FetchPartition, FetchRequest, FetchTopic},
    records::next_batch,
    types::{LeaderEpoch, Offset, Str},
};

use super::FRESH;
use crate::{
    cluster::{
        mover::Span,
        nodes::{Cluster, Shape},
        producers::{self, Pace, waits},
    },
    payload::Payload,
    produce,
    stored::{self, Segment},
    system::Launch,
    table::{self, Better, Column, Measured},
    usage::{sync_disk, written_bytes},
    wire::{Connection, Topic},
};

const BATCH_BYTES: u64 = 128 << 10;
/// The other producers send this many records a second, each to a partition of its own.
const RATE: f64 = 1000.0;
const PARTITIONS: usize = 50;
/// The repair may still be deleting the old segment after it has served the batch.
const AFTERMATH: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn run(launches: &mut [Launch], rounds: usize, volume: u64) -> Result<()> {
    let mut measured: Vec<Measured> = Vec::new();
    for launch in launches {
        let name = launch.name.clone();
        measured.push((name.clone(), measure(launch, rounds, volume).with_context(|| format!("repairing on {name}"))?));
    }
    let column = |head, digits, better| Column { head, digits, better };
    let columns = [
        column("fetched, MiB", 2, Better::Less),
        column("served after, s", 2, Better::Less),
        column("local copy with fsync, s", 2, Better::Neither),
        column("others' p99.9, idle, ms", 1, Better::Less),
        column("during the repair", 1, Better::Less),
    ];
    table::compare(&format!("One corrupt batch of 128 KiB in a segment of {} MiB", volume >> 20), &columns, &measured)?;
    Ok(())
}

fn measure(launch: &mut Launch, rounds: usize, volume: u64) -> Result<Vec<Vec<f64>>> {
    // The consumer, not the scrubber, has to find the batch.
    let settings = &["milena.scrub.bytes.per.second=0"];
    let cluster = Cluster::shaped(launch, Shape { voters: 3, brokers: 3, has_store: false, settings })?;
    let mut connection = Connection::open(&cluster.targets[0])?;
    let others = connection.create_placed_topic("others", &vec![vec![1, 3]; PARTITIONS])?;
    let large = connection.place_topic_with("large", &[vec![1, 2]], &[("segment.bytes", &volume.to_string())])?;
    connection.wait_usable(&large, 1)?;
    // One more batch seals the segment.
    let payload = Payload::of_size(BATCH_BYTES as usize);
    produce::run(&cluster.targets[0], &large, &payload, 1, 5, volume / BATCH_BYTES + 1)?;
    let mut passes = Vec::new();
    for round in 0..rounds {
        let Some(pass) = pass(&cluster, &large, &others, (round + 1) as f64 / (rounds + 1) as f64)? else {
            eprintln!("Repair {}: serves the corrupt batch", cluster.name);
            passes = vec![vec![f64::NAN; 5]];
            break;
        };
        eprintln!("Repair {}/{rounds} {}: {pass:.2?}", round + 1, cluster.name);
        passes.push(pass);
    }
    let home = cluster.home.clone();
    drop(cluster);
    fs::remove_dir_all(home)?;
    Ok(passes)
}

/// Corrupts the batch at this fraction of the segment. Returns `None` if the broker does not notice.
fn pass(cluster: &Cluster, large: &Topic, others: &Topic, fraction: f64) -> Result<Option<Vec<f64>>> {
    let segments = stored::segments(&cluster.data()[0], large, 0)?;
    let segment = segments.iter().max_by_key(|segment| segment.bytes).context("no segment")?;
    sync_disk();
    let copy_seconds = copy(cluster, segment)?;
    sync_disk();
    let (source, small, is_over) = (cluster.pids()[1], Payload::of_size(1 << 10), AtomicBool::new(false));
    thread::scope(|scope| {
        let pace = Pace::Steady(RATE, &is_over);
        let (topics, small) = (std::slice::from_ref(others), &small);
        let writing = scope.spawn(move || producers::run(&cluster.targets, topics, small, pace));
        let repair = || -> Result<Option<(Span, Span, f64)>> {
            // The producers connect first.
            thread::sleep(AFTERMATH);
            let idle = Instant::now();
            thread::sleep(FRESH);
            let offset = corrupt(segment, fraction)?;
            let (sent, begin) = (written_bytes(source)?, Instant::now());
            if !is_served_intact(cluster, large, offset)? {
                return Ok(None);
            }
            let served = Instant::now();
            thread::sleep(AFTERMATH);
            Ok(Some(((idle, begin), (begin, served), written_bytes(source)? - sent)))
        };
        let repaired = repair();
        is_over.store(true, Ordering::Relaxed);
        let writes = writing.join().expect("no panic")?;
        let p999 = |span| {
            let waits = waits(&writes, span);
            waits.get(waits.len() * 999 / 1000).copied().unwrap_or(f64::NAN)
        };
        Ok(repaired?.map(|(idle, (begin, served), fetched)| {
            let (mib, seconds) = (fetched / f64::from(1 << 20), (served - begin).as_secs_f64());
            vec![mib, seconds, copy_seconds, p999(idle), p999((begin, served + AFTERMATH))]
        }))
    })
}

/// Returns how many seconds a durable copy of the segment takes.
fn copy(cluster: &Cluster, segment: &Segment) -> Result<f64> {
    let (path, begin) = (cluster.home.join("copy"), Instant::now());
    fs::copy(&segment.path, &path)?;
    File::open(&path)?.sync_all()?;
    let seconds = begin.elapsed().as_secs_f64();
    fs::remove_file(path)?;
    Ok(seconds)
}

/// Flips a byte in a batch's records, and returns the batch's offset.
fn corrupt(segment: &Segment, fraction: f64) -> Result<Offset> {
    let position = (segment.bytes as f64 * fraction) as u64 / BATCH_BYTES * BATCH_BYTES;
    let file = File::options().read(true).write(true).open(&segment.path)?;
    let (mut offset, mut byte) = ([0; 8], [0]);
    file.read_exact_at(&mut offset, position)?;
    file.read_exact_at(&mut byte, position + BATCH_BYTES / 2)?;
    file.write_all_at(&[!byte[0]], position + BATCH_BYTES / 2)?;
    Ok(Offset(i64::from_be_bytes(offset)))
}

/// Fetches until the leader returns the batch.
fn is_served_intact(cluster: &Cluster, topic: &Topic, offset: Offset) -> Result<bool> {
    let partition = FetchPartition {
        fetch_offset: offset,
        partition_max_bytes: BATCH_BYTES as i32,
        current_leader_epoch: LeaderEpoch::NONE,
        ..FetchPartition::default()
    };
    let topics = vec![FetchTopic { topic: Str::from(&topic.name), topic_id: topic.id, partitions: vec![partition] }];
    let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, topics, ..FetchRequest::default() };
    let (mut connection, begin) = (Connection::open(&cluster.targets[0])?, Instant::now());
    loop {
        let response = connection.call(&request)?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        let partition = partition.context("Fetch: the response lacks the partition")?;
        let records = partition.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        if let Ok(Some((batch, _))) = next_batch(records) {
            return Ok(batch.base_offset == offset && batch.crc_is_valid());
        }
        ensure!(begin.elapsed() < TIMEOUT, "the batch is not repaired: {}", partition.error_code);
        thread::sleep(Duration::from_millis(10));
    }
}
