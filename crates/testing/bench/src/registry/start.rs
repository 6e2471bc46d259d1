//! A start with many versions in `_schemas`, next to printing that topic.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

use super::orders::{avro_schema, keyed_batch, stored_version};
use crate::{
    dev::{Dev, append},
    http::quoted,
    pairs::{Aim, Line, Rounds, Side},
};

const SUBJECTS: u32 = 10_000;
const VERSIONS: u32 = 10;
const RECORDS_PER_BATCH: usize = 100;
/// A registry that takes longer has failed.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn run(binary: &Path, home: &Path, rounds: usize) -> Result<Vec<Line>> {
    let first = Dev::start(binary, home)?;
    let printed = fill(&first)?;
    let mut running = Some(first);
    let measured = Rounds::measure("start", rounds, |side| {
        if let (Side::Baseline, Some(dev)) = (side, &running) {
            return dev.consume(&["_schemas"], printed.as_bytes(), 1);
        }
        running = None;
        let begin = Instant::now();
        let dev = running.insert(Dev::start(binary, home)?);
        wait_for_last_id(dev)?;
        let start = [begin.elapsed().as_secs_f64(), dev.cpu_seconds()?];
        let subjects = dev.http()?.get("/subjects")?.matches("-value").count();
        ensure!(subjects == SUBJECTS as usize, "the registry has {subjects} subjects");
        Ok(start)
    })?;
    Ok(vec![
        measured.line(0, "a start with 100,000 versions / `consume _schemas`: seconds", Aim::AtMost(3.0)),
        measured.line(1, "… CPU seconds of the node / of the command", Aim::None),
    ])
}

/// Writes the records itself, because registering them would take minutes. Returns what `consume` prints for them.
fn fill(dev: &Dev) -> Result<String> {
    let mut connection = dev.connect()?;
    let topic = connection.create_topic_with("_schemas", 1, &[("cleanup.policy", "compact")])?;
    let version = |at: u32| stored_version(&format!("topic-{}-value", at % SUBJECTS), at / SUBJECTS + 1, at + 1);
    let records: Vec<_> = (0..SUBJECTS * VERSIONS).map(version).collect();
    records.chunks(RECORDS_PER_BATCH).try_for_each(|some| append(&mut connection, &topic, &keyed_batch(some)))?;
    connection.set_config(Some(&topic), "flush.messages", "1")?;
    Ok(records.iter().flat_map(|(_, value)| [value, "\n"]).collect())
}

fn wait_for_last_id(dev: &Dev) -> Result<()> {
    let (mut http, id, begin) = (dev.http()?, SUBJECTS * VERSIONS, Instant::now());
    loop {
        let (status, answer) = http.call("GET", &format!("/schemas/ids/{id}"), "")?;
        // A registry that has not reached the end after two seconds says so, and clients ask again.
        if status != 500 || begin.elapsed() > TIMEOUT {
            ensure!(status == 200 && answer.contains(&quoted(&avro_schema(id))), "the last id: {status} {answer}");
            return Ok(());
        }
    }
}
