//! Produce with lz4 and zstd batches. Apache Kafka decompresses each batch to validate its records. Milena does so only
//! with `milena.record.validation=full`, so that is the like-for-like comparison.

use std::time::Instant;

use anyhow::{Context, Result};
use protocol::records::{BatchBuilder, Compression, CompressionType, RecordBatch};

use crate::{
    payload::Payload,
    produce,
    registry::orders::Order,
    rows::{Load, gib, turns, verify},
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{exact_cpu_seconds, sync_disk, warm_pages},
    wire::{Connection, requests::now},
};

/// These records compress to roughly the default `batch.size`.
const RECORDS: u64 = 64;
/// These make a record of about 1 KiB.
const ORDERS_PER_RECORD: u64 = 5;

struct Contender<'a> {
    system: &'a System,
    configs: &'a [(&'a str, &'a str)],
}

pub(crate) fn run(launches: &mut [Launch], load: &Load<'_>) -> Result<()> {
    let systems = launches.iter_mut().map(System::start).collect::<Result<Vec<_>>>()?;
    let (mut contenders, mut names) = (Vec::new(), Vec::new());
    for (system, launch) in systems.iter().zip(launches) {
        if !launch.is_kafka() {
            contenders.push(Contender { system, configs: &[("milena.record.validation", "full")] });
            names.push(format!("{}, full validation", system.name));
        }
        contenders.push(Contender { system, configs: &[] });
        names.push(system.name.clone());
    }
    for codec in [CompressionType::Lz4, CompressionType::Zstd] {
        let (payload, size) = payload(codec)?;
        let mut measured = names.iter().map(|name| (name.clone(), Vec::new())).collect::<Vec<Measured>>();
        for (contender, name) in contenders.iter().zip(&names) {
            let (begin, short) = (Instant::now(), Load { volume: load.volume.div_ceil(4), ..*load });
            while begin.elapsed() < load.warm {
                pass(contender, &payload, size, &short).with_context(|| format!("warming {name}"))?;
            }
        }
        for round in 0..load.rounds {
            for at in turns(round, contenders.len()) {
                let (name, passes) = &mut measured[at];
                let pass = pass(&contenders[at], &payload, size, load).with_context(|| name.clone())?;
                eprintln!("Compressed {} {}/{} {name}: {pass:.3?}", codec.name(), round + 1, load.rounds);
                passes.push(pass);
            }
        }
        let title = format!(
            "Produce {}: batches of {RECORDS} JSON records, {} KiB compressed to {} KiB; per uncompressed byte",
            codec.name(),
            size >> 10,
            payload.bytes.len() >> 10,
        );
        let columns = [
            Column { head: "broker CPU s/GiB", digits: 3, better: Better::Less },
            Column { head: "MB/s", digits: 0, better: Better::More },
        ];
        table::compare(&title, &columns, &measured)?;
    }
    Ok(())
}

/// A batch and its uncompressed size.
pub(crate) fn payload(codec: CompressionType) -> Result<(Payload, u64)> {
    let (mut builder, now) = (BatchBuilder::new(Compression::of(codec)), now());
    for first in (0..RECORDS).map(|record| record * ORDERS_PER_RECORD) {
        let orders = (first..first + ORDERS_PER_RECORD).map(|number| Order::new(number).json());
        builder.append(now, None, Some(format!("[{}]", orders.collect::<Vec<_>>().join(",")).as_bytes()), &[]);
    }
    let size = builder.uncompressed_size() as u64;
    let bytes = builder.build();
    Ok((Payload { crc: RecordBatch::new(&bytes).context("an invalid batch")?.crc, bytes }, size))
}

/// Writes and verifies a new topic; returns the broker's CPU seconds per uncompressed GiB, and uncompressed MB/s.
fn pass(
    &Contender { system, configs }: &Contender<'_>,
    payload: &Payload,
    size: u64,
    load: &Load<'_>,
) -> Result<Vec<f64>> {
    let mut connection = Connection::open(&system.target)?;
    let topic = connection.create_topic_with(&format!("compressed-{}", now().0), load.partitions, configs)?;
    let requests = load.volume.div_ceil(size);
    sync_disk();
    warm_pages(load.home, requests * payload.bytes.len() as u64)?;
    let (begin, before) = (Instant::now(), exact_cpu_seconds(system.pid)?);
    let written = produce::run(&system.target, &topic, payload, load.connections, load.in_flight, requests)?;
    let (seconds, cpu) = (begin.elapsed().as_secs_f64(), exact_cpu_seconds(system.pid)? - before);
    verify(system, &topic, payload, &written, load)?;
    connection.delete_topic(&topic)?;
    Ok(vec![cpu / gib(requests * size), (requests * size) as f64 / 1e6 / seconds])
}
