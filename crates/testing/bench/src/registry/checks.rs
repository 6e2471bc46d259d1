//! The broker's CPU time for a topic that checks ids, next to one with `milena.record.validation=full`. Both have to
//! decompress each batch and go through its records.

use anyhow::{Result, ensure};
use protocol::records::{Compression, CompressionType, RecordBatch};

use super::orders::{self, BATCH, Format};
use crate::{
    dev::{Dev, append},
    pairs::{Aim, Line, Rounds, Side},
    payload::Payload,
    produce,
    usage::warm_pages,
};

/// `/proc` counts CPU time in steps of 10 ms, so a pass has to take a few dozen of them.
const BATCHES: u64 = 6_000;
const IN_FLIGHT: usize = 5;

pub(super) fn run(dev: &Dev, rounds: usize) -> Result<Vec<Line>> {
    let (mut lines, mut passes) = (Vec::new(), 0);
    for codec in [CompressionType::None, CompressionType::Lz4, CompressionType::Zstd] {
        let measured = Rounds::measure(codec.name(), rounds, |side| {
            passes += 1;
            Ok([pass(dev, &format!("checked-{passes}"), side, Compression::of(codec))?])
        })?;
        let what = format!("checking ids / full validation, compression {}: CPU ns per record", codec.name());
        lines.push(measured.line(0, &what, Aim::AtMost(1.15)));
    }
    Ok(lines)
}

/// The broker's CPU nanoseconds for each record.
fn pass(dev: &Dev, name: &str, side: Side, compression: Compression) -> Result<f64> {
    let config = match side {
        Side::Measured => ("confluent.value.schema.validation", "true"),
        Side::Baseline => ("milena.record.validation", "full"),
    };
    let (mut connection, (kind, schema)) = (dev.connect()?, Format::Avro.schema());
    let topic = connection.create_topic_with(name, 1, &[config])?;
    let id = dev.http()?.register(&format!("{name}-value"), kind, &schema)?;
    let bytes = orders::batch(BATCH, Format::Avro, id, compression);
    let payload = Payload { crc: RecordBatch::new(&bytes).expect("a batch built here is one").crc, bytes };
    // The first batch makes the broker look the id up.
    append(&mut connection, &topic, &payload.bytes)?;
    warm_pages(&dev.home, BATCHES * payload.bytes.len() as u64)?;

    let before = dev.cpu_seconds()?;
    produce::run(&dev.target, &topic, &payload, 1, IN_FLIGHT, BATCHES)?;
    let cpu = dev.cpu_seconds()? - before;

    // A topic that checks nothing would meet the aim too.
    let foreign = dev.http()?.register("foreign-value", "AVRO", r#""string""#)?;
    let batch = orders::batch(BATCH, Format::Avro, foreign, compression);
    let is_taken = connection.produce(&vec![(&topic, vec![0])], &batch)?.is_empty();
    ensure!(is_taken == (side == Side::Baseline), "with {}, the id of another subject is taken: {is_taken}", config.0);
    connection.delete_topic(&topic)?;
    Ok(cpu * 1e9 / (BATCHES * BATCH.end) as f64)
}
