//! `milena consume --decode`, next to `milena consume` of the same topic.

use anyhow::Result;
use protocol::records::Compression;

use super::orders::{self, BATCH, Format, Order};
use crate::{
    dev::{Dev, append},
    pairs::{Aim, Line, Rounds, Side},
};

/// 400,000 records, so that the start of the command hardly counts.
const BATCHES: usize = 2_000;

pub(super) fn run(dev: &Dev, rounds: usize) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for (format, name) in [(Format::Avro, "Avro"), (Format::Protobuf, "Protobuf"), (Format::Json, "JSON Schema")] {
        let (mut connection, (kind, schema)) = (dev.connect()?, format.schema());
        let topic = connection.create_topic(&format!("decoded-{kind}"), 1)?;
        let id = dev.http()?.register(&format!("{}-value", topic.name), kind, &schema)?;
        let batch = orders::batch(BATCH, format, id, Compression::NONE);
        (0..BATCHES).try_for_each(|_| append(&mut connection, &topic, &batch))?;

        let decoded: String = BATCH.map(|number| Order::new(number).json() + "\n").collect();
        let raw: Vec<u8> =
            BATCH.flat_map(|number| Order::new(number).value(format, id).into_iter().chain(*b"\n")).collect();
        let millions = (BATCHES * BATCH.count()) as f64 / 1e6;
        let measured = Rounds::measure(name, rounds, |side| {
            let [seconds, cpu] = match side {
                Side::Measured => dev.consume(&[&topic.name, "--decode"], decoded.as_bytes(), BATCHES)?,
                Side::Baseline => dev.consume(&[&topic.name], &raw, BATCHES)?,
            };
            Ok([millions / seconds, millions / cpu])
        })?;
        let what = format!("`consume --decode` / `consume`, {name}: million records per second");
        lines.push(measured.line(0, &what, Aim::AtLeast(0.5)));
        lines.push(measured.line(1, "… per CPU second of the command", Aim::None));
        connection.delete_topic(&topic)?;
    }
    Ok(lines)
}
