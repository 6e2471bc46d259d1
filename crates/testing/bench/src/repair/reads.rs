//! The CPU time of writing records, and of reading them at three ages.
//!
//! A pass writes many small topics, and reads each at once, so that these reads find recent records on any machine.
//! Every record is read once per age, because a broker might remember what it has verified.

use std::{num::NonZero, path::Path, thread, time::Instant};

use anyhow::{Context, Result, ensure};

use super::FRESH;
use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    produce,
    rows::{gib, turns},
    stored,
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{sync_disk, thread_cpu_seconds, warm_pages},
    wire::{Connection, Topic},
};

const BATCH_BYTES: usize = 128 << 10;
const TOPIC_BYTES: u64 = 32 << 20;
const READING: Plan = Plan { connections: 1, in_flight: 1, fetch_bytes: 1 << 20, until: Until::End };

pub(super) fn run(launches: &mut [Launch], rounds: usize, volume: u64, home: &Path) -> Result<()> {
    let mut systems = launches.iter_mut().map(System::start).collect::<Result<Vec<_>>>()?;
    let mut measured: Vec<Measured> = systems.iter().map(|system| (system.name.clone(), Vec::new())).collect();
    let payload = Payload::of_size(BATCH_BYTES);
    for round in 0..rounds {
        for at in turns(round, systems.len()) {
            let (name, passes) = &mut measured[at];
            sync_disk();
            warm_pages(home, volume)?;
            let pass =
                pass(&mut systems[at], &payload, round, volume).with_context(|| format!("reading from {name}"))?;
            eprintln!("Repair {}/{rounds} {name}: {pass:.3?} CPU s/GiB", round + 1);
            passes.push(pass);
        }
    }
    let heads = ["produce", "tail read", "cold read, cached", "cold read, evicted"];
    let columns = heads.map(|head| Column { head, digits: 3, better: Better::Less });
    table::compare("Broker CPU seconds per GiB: batches of 128 KiB, fetches of 1 MiB", &columns, &measured)?;
    Ok(())
}

fn pass(system: &mut System, payload: &Payload, round: usize, volume: u64) -> Result<Vec<f64>> {
    let data = system.data()?;
    let batches = TOPIC_BYTES / BATCH_BYTES as u64;
    let read = |topic: &Topic| {
        thread_cpu_seconds(system.pid, || {
            let read = consume::run(&system.target, topic, payload, READING)?;
            ensure!(read.batches == [batches], "wrote {batches} batches, found {:?}", read.batches);
            Ok(())
        })
    };
    let mut connection = Connection::open(&system.target)?;
    let (mut topics, mut written, mut tail) = (Vec::new(), 0.0, 0.0);
    for number in 0..volume.div_ceil(TOPIC_BYTES) {
        let topic = connection.create_topic(&format!("bench-{round}-{number}"), 1)?;
        let write = || produce::run(&system.target, &topic, payload, 1, 5, batches).map(drop);
        written += thread_cpu_seconds(system.pid, write)?;
        tail += read(&topic)?;
        topics.push(topic);
    }
    let last_write = Instant::now();
    sync_disk();
    thread::sleep(FRESH.saturating_sub(last_write.elapsed()));
    let cached = topics.iter().map(read).sum::<Result<f64>>()?;
    for topic in &topics {
        for segment in stored::segments(&data, topic, 0)? {
            NonZero::new(segment.bytes).map_or(Ok(()), |bytes| segment.forget(bytes))?;
        }
    }
    let evicted = topics.iter().map(read).sum::<Result<f64>>()?;
    topics.iter().try_for_each(|topic| connection.delete_topic(topic))?;
    let volume = gib(topics.len() as u64 * TOPIC_BYTES);
    Ok([written, tail, cached, evicted].map(|seconds| seconds / volume).to_vec())
}
