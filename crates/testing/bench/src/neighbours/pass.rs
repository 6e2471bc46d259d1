//! One case at one system: new topics, some seconds for the load to become steady, and then the time that counts.

use std::{
    sync::atomic::Ordering,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::{records::RecordBatch, types::Timestamp};
use testkit::kafka::Kafka;

use super::{
    Case, Plan,
    large::{self, BATCH_BYTES, Neighbours},
    route::Route,
    site::Site,
    small::Flow,
};
use crate::{
    cluster::{growth::forget, mover::Mover},
    payload::Payload,
    usage::{cpu_seconds_of, disk_read_bytes, sync_disk, warm_pages},
    wire::Topic,
};

const SEGMENT: &str = "268435456";
/// The first segment goes once the second is full.
const DELETED: [(&str, &str); 2] = [("segment.bytes", SEGMENT), ("retention.bytes", SEGMENT)];
/// Segments leave the disk as they do without a store. The store has a limit too, or a long pass would fill it.
const COPIED: [(&str, &str); 4] = [
    ("segment.bytes", SEGMENT),
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", SEGMENT),
    ("retention.bytes", "2147483648"),
];
/// The most that a replica of the writer's partition has while retention keeps up: three segments.
const LOG_BYTES: u64 = 768 << 20;
/// Until the writer's first segment can be deleted.
const LEAD_IN: Duration = Duration::from_secs(3);
/// Without a writer: until connections are open and followers fetch.
const LEAD_IN_ALONE: Duration = Duration::from_secs(1);
/// Bytes a second for the moves of each broker, beyond what the writer writes: a copy of its partition has to catch up.
const MOVE_LIMIT: u64 = 64 << 20;
/// Three and four brokers can both have equal shares of so many.
const MOVED_PARTITIONS: usize = 24;
/// What ListOffsets takes for the first offset of a log, and for the first one on the broker's disk.
const EARLIEST: Timestamp = Timestamp(-2);
const EARLIEST_LOCAL: Timestamp = Timestamp(-4);

/// The results. NaN is a number that we do not know.
#[derive(Clone, Debug)]
pub(super) struct Pass {
    /// Milliseconds within which half of the records arrived, 99 %, 99.9 %, and all.
    pub(super) latency: [f64; 4],
    pub(super) seconds: f64,
    /// CPU milliseconds of all brokers in a second.
    pub(super) cpu: f64,
    /// MB/s that the writer got acknowledged.
    pub(super) written: f64,
    /// MB/s of the writer's records that the leader took off its disk.
    pub(super) deleted: f64,
    /// MB/s that the reader received.
    pub(super) read: f64,
    /// MB/s that the leader read from the disk.
    pub(super) from_disk: f64,
    /// How often the small flow got another leader.
    pub(super) changes: usize,
}

/// The counters at one moment, in seconds and bytes.
struct Counted {
    at: Instant,
    cpu: f64,
    written: f64,
    deleted: f64,
    read: f64,
    from_disk: f64,
}

/// Runs a case with the small flow at `site`, and its neighbours there or `apart`.
pub(super) fn run(case: Case, site: &Site, apart: Option<&Site>, length: Duration, plan: &Plan<'_>) -> Result<Pass> {
    let busy = apart.unwrap_or(site);
    let mut pids = site.pids.clone();
    pids.extend(apart.iter().filter(|_| case.has_writer()).flat_map(|apart| &apart.pids));
    let payload = Payload::of_size(BATCH_BYTES as usize);
    let records = RecordBatch::new(&payload.bytes).context("not a batch")?.last_offset_delta + 1;
    let small = site.topic("small", case.is_synced().then(|| site.durability()).as_slice())?;
    let (configs, first) = if case == Case::Store { (&COPIED[..], EARLIEST_LOCAL) } else { (&DELETED[..], EARLIEST) };
    let large = case.has_writer().then(|| busy.topic("large", configs)).transpose()?;
    let cold = cold_topic(case, busy, &payload, plan.volume)?;
    sync_disk();
    if case.has_writer() {
        warm_pages(plan.home, LOG_BYTES * plan.nodes as u64)?;
    }
    let mut watched = large.as_ref().map(|topic| Route::open(busy, topic, 0)).transpose()?;

    let (flow, neighbours) = (Flow::new(), Neighbours::new(busy, &payload, plan.rate));
    let mut count = || -> Result<Counted> {
        let start = watched.as_mut().map(|route| route.offset(first)).transpose()?.filter(|start| start.0 >= 0);
        Ok(Counted {
            at: Instant::now(),
            cpu: cpu_seconds_of(&pids)?,
            written: neighbours.written.load(Ordering::Relaxed) as f64,
            deleted: start.map_or(f64::NAN, |start| start.0 as f64 / f64::from(records) * BATCH_BYTES as f64),
            read: neighbours.read.load(Ordering::Relaxed) as f64,
            from_disk: disk_read_bytes(busy.pids[0]).unwrap_or(f64::NAN),
        })
    };
    let mut measure = || -> Result<[Counted; 2]> {
        thread::sleep(if case.has_writer() { LEAD_IN } else { LEAD_IN_ALONE });
        let before = count()?;
        match cold.as_ref().filter(|_| case == Case::Moves) {
            Some(topic) => add_and_drain(busy, topic, length, plan)?,
            None => thread::sleep(length),
        }
        Ok([before, count()?])
    };
    let (arrivals, [before, after]) = thread::scope(|scope| {
        let flowing = scope.spawn(|| flow.run(site, &small));
        let writing = large.as_ref().map(|topic| scope.spawn(|| neighbours.write(topic)));
        let reading =
            cold.as_ref().filter(|_| case == Case::Reader).map(|topic| scope.spawn(|| neighbours.read(topic)));
        let counted = measure();
        flow.end();
        // The neighbours go on until the last record that counts has arrived.
        let arrivals = flowing.join();
        neighbours.end();
        writing.into_iter().chain(reading).try_for_each(|thread| thread.join().expect("no panic"))?;
        anyhow::Ok((arrivals.expect("no panic")?, counted?))
    })?;

    site.delete(&small)?;
    large.iter().chain(&cold).try_for_each(|topic| busy.delete(topic))?;
    let latencies = flow.latencies(&arrivals, (before.at, after.at))?;
    ensure!(!latencies.is_empty(), "the pass is too short for a record");
    let seconds = (after.at - before.at).as_secs_f64();
    let megabytes = |of: fn(&Counted) -> f64| (of(&after) - of(&before)) / 1e6 / seconds;
    Ok(Pass {
        latency: [500, 990, 999, 1000].map(|per_mille| latencies[(latencies.len() * per_mille).div_ceil(1000) - 1]),
        seconds,
        cpu: (after.cpu - before.cpu) * 1000.0 / seconds,
        written: megabytes(|counted| counted.written),
        deleted: megabytes(|counted| counted.deleted),
        read: megabytes(|counted| counted.read),
        from_disk: megabytes(|counted| counted.from_disk),
        changes: arrivals.changes,
    })
}

/// The topic that is read or moved, if the case has one. It is only on the disk.
fn cold_topic(case: Case, site: &Site, payload: &Payload, volume: u64) -> Result<Option<Topic>> {
    let configs = [("segment.bytes", SEGMENT)];
    let topic = match case {
        Case::Reader => site.topic("cold", &configs)?,
        Case::Moves => {
            let led_by = |first: usize| site.replicas.iter().copied().cycle().skip(first).take(site.replicas.len());
            let places = (0..MOVED_PARTITIONS).map(|first| led_by(first).collect()).collect::<Vec<_>>();
            site.place("moved", &places, &configs)?
        }
        _ => return Ok(None),
    };
    large::fill(site, &topic, payload, volume)?;
    sync_disk();
    site.own.iter().flat_map(|(cluster, _)| cluster.data()).try_for_each(|data| {
        let mut logs = (0..topic.partitions).map(|partition| data.join(format!("{}-{partition}", topic.name)));
        logs.try_for_each(|log| if log.exists() { forget(&log) } else { Ok(()) })
    })?;
    Ok(Some(topic))
}

/// Gives replicas to the last broker and takes them away again, as often as it takes to fill this time. The broker runs
/// all along, so that we see what the moves cost, and not the start of a process.
fn add_and_drain(site: &Site, topic: &Topic, length: Duration, plan: &Plan<'_>) -> Result<()> {
    let (cluster, product) = site.own.as_ref().context("there is no broker to add")?;
    let tool = plan.only_by_kafka.then(Kafka::fetch).transpose()?;
    let mover = Mover::new(product, tool.as_ref(), plan.rate + MOVE_LIMIT);
    let (topics, added, begin) = (std::slice::from_ref(topic), plan.nodes + 1, Instant::now());
    while begin.elapsed() < length {
        mover.spread(cluster, topics, added)?;
        let mut replicas = cluster.seen()?.partitions.into_iter().flat_map(|partition| partition.replica_nodes);
        ensure!(replicas.any(|id| id.0 == added as i32), "nothing has moved to the new broker");
        mover.spread(cluster, topics, plan.nodes)?;
        mover.readmit(cluster, added)?;
    }
    Ok(())
}
