//! Consumers that are more than a moment behind: fetches of 1 MiB from the page cache, with batches of several sizes.
//!
//! Milena verifies these batches before it sends them, and Apache Kafka does not. Milena therefore also runs with
//! `milena.read.verification=false`.

use std::{thread, time::Instant};

use anyhow::{Context, Result};

use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    produce,
    repair::FRESH,
    rows::{Load, gib, turns, verify},
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{exact_cpu_seconds, sync_disk},
    wire::{Connection, Topic},
};

const BATCH_BYTES: [usize; 4] = [500_000, 16 << 10, 1 << 10, 220];

/// More than a processor's cache. A pass reads it as often as its volume requires.
const STORED_BYTES: u64 = 128 << 20;

struct Contender<'a> {
    system: &'a System,
    /// `None` for Apache Kafka.
    verifies: Option<bool>,
}

pub(crate) fn run(launches: &mut [Launch], load: &Load<'_>) -> Result<()> {
    let systems = launches.iter_mut().map(System::start).collect::<Result<Vec<_>>>()?;
    let mut contenders = Vec::new();
    for (system, launch) in systems.iter().zip(launches) {
        let settings: &[_] = if launch.is_kafka() { &[None] } else { &[Some(true), Some(false)] };
        contenders.extend(settings.iter().map(|&verifies| Contender { system, verifies }));
    }
    for size in BATCH_BYTES {
        let (payload, name) = (Payload::of_size(size), format!("lagging-{size}"));
        for system in &systems {
            fill(system, &name, &payload, load).with_context(|| format!("writing to {}", system.name))?;
        }
        sync_disk();
        thread::sleep(FRESH);
        let measured = measure(&contenders, &name, &payload, load)?;
        let columns = [Column { head: "broker CPU s/GiB", digits: 3, better: Better::Less }];
        table::compare(&format!("Lagging reads: batches of {size} bytes, fetches of 1 MiB"), &columns, &measured)?;
        for system in &systems {
            let mut connection = Connection::open(&system.target)?;
            let topic = connection.find_topic(&name)?;
            connection.delete_topic(&topic)?;
        }
    }
    Ok(())
}

fn fill(system: &System, name: &str, payload: &Payload, load: &Load<'_>) -> Result<()> {
    let topic = Connection::open(&system.target)?.create_topic(name, load.partitions)?;
    let requests = STORED_BYTES.min(load.volume).div_ceil(payload.bytes.len() as u64);
    let written = produce::run(&system.target, &topic, payload, load.connections, load.in_flight, requests)?;
    verify(system, &topic, payload, &written, load)
}

fn measure(contenders: &[Contender<'_>], topic: &str, payload: &Payload, load: &Load<'_>) -> Result<Vec<Measured>> {
    let mut measured = contenders.iter().map(|contender| (contender.name(), Vec::new())).collect::<Vec<Measured>>();
    for contender in contenders {
        let (begin, topic) = (Instant::now(), contender.prepare(topic)?);
        while begin.elapsed() < load.warm {
            contender.pass(&topic, payload, load).with_context(|| format!("warming {}", contender.name()))?;
        }
    }
    for round in 0..load.rounds {
        for at in turns(round, contenders.len()) {
            let (contender, (name, passes)) = (&contenders[at], &mut measured[at]);
            let cost = contender.pass(&contender.prepare(topic)?, payload, load).with_context(|| name.clone())?;
            eprintln!("Lagging {topic} {}/{} {name}: {cost:.3} CPU s/GiB", round + 1, load.rounds);
            passes.push(vec![cost]);
        }
    }
    Ok(measured)
}

impl Contender<'_> {
    fn name(&self) -> String {
        let suffix = if self.verifies == Some(false) { ", unverified" } else { "" };
        format!("{}{suffix}", self.system.name)
    }

    fn prepare(&self, topic: &str) -> Result<Topic> {
        let mut connection = Connection::open(&self.system.target)?;
        if let Some(verifies) = self.verifies {
            connection.set_config(None, "milena.read.verification", &verifies.to_string())?;
        }
        connection.find_topic(topic)
    }

    /// Returns the broker's CPU seconds per GiB.
    fn pass(&self, topic: &Topic, payload: &Payload, load: &Load<'_>) -> Result<f64> {
        let until = Until::Bytes(load.volume / load.connections.min(topic.partitions as usize) as u64);
        let plan = Plan { connections: load.connections, in_flight: 1, fetch_bytes: 1 << 20, until };
        let before = exact_cpu_seconds(self.system.pid)?;
        let read = consume::run(&self.system.target, topic, payload, plan)?;
        Ok((exact_cpu_seconds(self.system.pid)? - before) / gib(read.bytes))
    }
}
