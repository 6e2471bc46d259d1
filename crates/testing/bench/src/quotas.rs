//! What quotas cost a broker, and what a throttled client costs its neighbours.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use protocol::{
    api::{ApiKey, decode_response, request_frame},
    codec::Records,
    messages::{
        alter_client_quotas::{AlterClientQuotasRequest, OpData, RequestEntityData, RequestEntryData},
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
};

use crate::{
    pairs::{self, Aim, Rounds, Side},
    payload::Payload,
    produce,
    rows::gib,
    system::{Launch, System},
    usage::{Meter, sync_disk, warm_pages},
    wire::{Connection, Target, Topic},
};

/// The client id of the load.
const LOAD: &str = "milena-bench";
const QUOTAS: usize = 10_000;
/// How long the neighbour measures, and how often it writes.
const SECONDS: u64 = 10;
const PACE: Duration = Duration::from_millis(1);
/// What a client may use at once, in seconds of its quota.
const BUCKET: u64 = 10;

pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64, home: &Path) -> Result<()> {
    let payload = Payload::of_size(16 << 10);
    for launch in launches {
        let [limited, free] = [System::start(launch)?, System::start(launch)?];
        let others = (1..QUOTAS).map(|number| format!("team-{number}")).collect::<Vec<_>>();
        for ids in others.chunks(1000).chain([&[LOAD.to_owned()][..]]) {
            set(&limited, ids, 1e12)?;
        }
        let cost = Rounds::measure("16 KiB", rounds, |side| {
            let system = if side == Side::Measured { &limited } else { &free };
            with_topic(system, home, volume, |topic| {
                let meter = Meter::start(system.pid)?;
                write(system, topic, &payload, volume)?;
                let usage = meter.stop()?;
                Ok([usage.broker / gib(volume), volume as f64 / usage.wall])
            })
        })?;
        let tenth = (cost.0.iter().map(|[_, free]| free[1]).sum::<f64>() / rounds as f64 / 10.0) as u64;
        set(&limited, &[LOAD.to_owned()], tenth as f64)?;
        let throttled = || {
            with_topic(&limited, home, (BUCKET + SECONDS) * tenth, |topic| {
                write(&limited, topic, &payload, (BUCKET + 1) * tenth)?;
                latencies_beside(&limited, || write(&limited, topic, &payload, SECONDS * tenth))
            })
        };
        let beside = Rounds::measure("neighbour", rounds, |side| match side {
            Side::Measured => throttled(),
            Side::Baseline => {
                let begin = Instant::now();
                latencies(&limited.target, || begin.elapsed().as_secs() >= SECONDS)
            }
        })?;
        let floor = Rounds::measure("floor", rounds, |side| match side {
            Side::Measured => throttled(),
            Side::Baseline => with_topic(&free, home, SECONDS * tenth, |topic| {
                latencies_beside(&free, || write_evenly(&free, topic, &payload, tenth))
            }),
        })?;
        let lines = [
            cost.line(0, "CPU seconds per GiB with 10,000 quotas, and with none", Aim::AtMost(1.02)),
            beside.line(0, "median in µs beside a throttled client, and alone", Aim::None),
            beside.line(1, "99th percentile in µs", Aim::AtMost(1.1)),
            floor.line(1, "the same, and beside a client that keeps to that rate by itself", Aim::None),
        ];
        pairs::print(
            &format!("Quotas of {}; the client is throttled to {} MB/s", limited.name, tenth / 1_000_000),
            &lines,
        );
    }
    Ok(())
}

fn set(system: &System, client_ids: &[String], limit: f64) -> Result<()> {
    let entry = |id: &String| RequestEntryData {
        entity: vec![RequestEntityData { entity_type: "client-id".into(), entity_name: Some(id.clone().into()) }],
        ops: vec![OpData { key: "producer_byte_rate".into(), value: limit, remove: false }],
    };
    let request = AlterClientQuotasRequest { entries: client_ids.iter().map(entry).collect(), validate_only: false };
    let mut connection = Connection::open(&system.target)?;
    ensure!(connection.call(&request)?.entries.iter().all(|entry| entry.error_code.is_none()), "a quota is refused");
    Ok(())
}

/// Runs a pass that writes up to `bytes` to a new topic.
fn with_topic<T>(system: &System, home: &Path, bytes: u64, pass: impl FnOnce(&Topic) -> Result<T>) -> Result<T> {
    let (mut connection, now) = (Connection::open(&system.target)?, std::time::SystemTime::UNIX_EPOCH.elapsed()?);
    let topic = connection.create_topic(&format!("bench-{}", now.as_nanos()), 8)?;
    sync_disk();
    warm_pages(home, bytes)?;
    let result = pass(&topic)?;
    connection.delete_topic(&topic)?;
    Ok(result)
}

/// The load obeys no wait.
fn write(system: &System, topic: &Topic, payload: &Payload, bytes: u64) -> Result<()> {
    produce::run(&system.target, topic, payload, 4, 5, bytes.div_ceil(payload.bytes.len() as u64)).map(drop)
}

/// Writes `rate` bytes in each second, one request at a time.
fn write_evenly(system: &System, topic: &Topic, payload: &Payload, rate: u64) -> Result<()> {
    let (mut connection, mut frames) = (Connection::open(&system.target)?, payload.frames(&system.target, topic)?);
    let (begin, size, partitions) = (Instant::now(), payload.bytes.len() as u64, frames.len());
    for number in 0..SECONDS * rate / size {
        thread::sleep(Duration::from_secs_f64((number * size) as f64 / rate as f64).saturating_sub(begin.elapsed()));
        let frame = &mut frames[number as usize % partitions];
        connection.send_frame(&mut frame.head, &payload.bytes, &frame.tail)?;
        connection.receive()?;
    }
    Ok(())
}

fn latencies_beside(system: &System, load: impl FnOnce() -> Result<()> + Send) -> Result<[f64; 2]> {
    thread::scope(|scope| {
        let load = scope.spawn(load);
        let latencies = latencies(&system.target, || load.is_finished());
        load.join().expect("no panic").and(latencies)
    })
}

/// The median and the 99th percentile of a client without a quota, in microseconds.
pub(crate) fn latencies(target: &Target, is_over: impl Fn() -> bool) -> Result<[f64; 2]> {
    let (mut connection, now) = (Connection::open(target)?, std::time::SystemTime::UNIX_EPOCH.elapsed()?);
    let topic = connection.create_topic(&format!("bench-small-{}", now.as_nanos()), 1)?;
    let records = Some(Records::Bytes(Payload::of_size(1 << 10).bytes.into()));
    let partition_data = vec![PartitionProduceData { index: 0, records }];
    let topic_data = vec![TopicProduceData { name: topic.name.clone().into(), topic_id: topic.id, partition_data }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data };
    let version = target.version(ApiKey::PRODUCE)?;
    let (mut frame, mut all) = (request_frame(&request, version, 0, Some("neighbour".into()))?, Vec::new());
    while all.is_empty() || !is_over() {
        let begin = Instant::now();
        connection.send_encoded(&mut frame)?;
        let (_, response) = decode_response::<ProduceRequest<'_>>(connection.receive()?, version)?;
        all.push(begin.elapsed().as_secs_f64() * 1e6);
        let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        ensure!(results.all(|result| result.error_code.is_none()), "the neighbour is refused");
        thread::sleep(PACE);
    }
    connection.delete_topic(&topic)?;
    all.sort_by(f64::total_cmp);
    Ok([50, 99].map(|percent| all[all.len() * percent / 100]))
}
