//! Durable appends: how many batches per second a broker acknowledges when they must survive a power cut. Several
//! producers write at the same time, each to its own partition with one request at a time.
//!
//! Milena runs with `milena.durability=power-loss`, and Apache Kafka with `flush.messages=1`, which gives the same
//! guarantee. For comparison we also measure the defaults of both, where the page cache is enough.

use std::time::Instant;

use anyhow::{Context, Result};

use crate::{
    payload::Payload,
    produce,
    rows::turns,
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::sync_disk,
    wire::Connection,
};

const PRODUCERS: [usize; 3] = [1, 16, 64];
const BATCH: usize = 4 << 10;
/// Batches that each producer writes first, to find out how many fit into a pass.
const PROBE: u64 = 50;
/// Approximate length of a pass.
const SECONDS: f64 = 2.0;

/// Measures the brokers in alternating passes and prints the rates.
pub(crate) fn run(launches: &mut [Launch], rounds: usize) -> Result<()> {
    let systems = launches.iter_mut().map(System::start).collect::<Result<Vec<_>>>()?;
    let payload = Payload::of_size(BATCH);
    let head = PRODUCERS.map(|producers| format!("{producers} producers"));
    let columns = head.each_ref().map(|head| Column { head, digits: 0, better: Better::More });
    let unmeasured = || systems.iter().map(|system| (system.name.clone(), Vec::new())).collect::<Vec<Measured>>();
    let mut promises = [("a power cut", true, unmeasured()), ("kill -9", false, unmeasured())];
    for round in 0..=rounds {
        for (promise, is_durable, measured) in &mut promises {
            for at in turns(round, systems.len()) {
                let system = &systems[at];
                let mut rates = Vec::new();
                for producers in PRODUCERS {
                    let name = format!("durable-{round}-{is_durable}-{producers}");
                    let rate = pass(system, &name, producers, *is_durable, &payload);
                    rates.push(rate.with_context(|| format!("{producers} producers on {}", system.name))?);
                }
                eprintln!("Durable {round}/{rounds} {}: {rates:.0?}/s survive {promise}", system.name);
                // The first pass only warms the broker up.
                if round > 0 {
                    measured[at].1.push(rates);
                }
            }
        }
    }
    for (promise, _, measured) in &promises {
        let title = format!(
            "Durable: batches of {} KiB per second, one at a time each, acknowledged when they survive {promise}",
            BATCH >> 10
        );
        table::compare(&title, &columns, measured)?;
    }
    Ok(())
}

fn pass(system: &System, name: &str, producers: usize, is_durable: bool, payload: &Payload) -> Result<f64> {
    let mut connection = Connection::open(&system.target)?;
    let partitions = i32::try_from(producers)?;
    let topic = if is_durable {
        let ours = [("milena.durability", "power-loss")];
        let made = connection.create_topic_with(name, partitions, &ours);
        made.or_else(|_| connection.create_topic_with(name, partitions, &[("flush.messages", "1")]))?
    } else {
        connection.create_topic_with(name, partitions, &[])?
    };
    sync_disk();
    let rate = |batches: u64| -> Result<f64> {
        let begin = Instant::now();
        produce::run(&system.target, &topic, payload, producers, 1, batches)?;
        Ok(batches as f64 / begin.elapsed().as_secs_f64())
    };
    let probe = PROBE * producers as u64;
    let batches = rate(probe)? * SECONDS;
    let rate = rate((batches as u64).max(probe))?;
    connection.delete_topic(&topic)?;
    Ok(rate)
}
