//! What copying costs beside clients: the CPU time of a broker that copies segments while it serves producers and
//! consumers, next to what it needs for each of the two alone.

use std::{path::Path, thread};

use anyhow::{Context, Result};

use super::{Contender, KEEP, copy};
use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    produce,
    rows::gib,
    table::{self, Better, Column, Measured},
    usage::{Meter, sync_disk, warm_pages},
    wire::{Connection, Topic},
};

/// Measures all contenders, and prints the results.
pub(super) fn run(contenders: &[Contender], payload: &Payload, rounds: usize, volume: u64, home: &Path) -> Result<()> {
    let mut measured = Vec::<Measured>::new();
    for contender in contenders {
        let name = &contender.system.name;
        let mut passes = Vec::new();
        for round in 0..=rounds {
            let pass = contender.pass(payload, round, volume, home).with_context(|| name.clone())?;
            eprintln!("Busy {round}/{rounds} {name}: {pass:.2?}");
            // The first pass only warms the broker up.
            if round > 0 {
                passes.push(pass);
            }
        }
        measured.push((name.clone(), passes));
    }
    let column = |head| Column { head, digits: 2, better: Better::Less };
    let columns = [
        column("copying, CPU s"),
        column("clients, CPU s"),
        column("both at once, CPU s"),
        column("both / sum of the others"),
    ];
    let title = format!("Copying {0:.1} GiB while clients write and read {0:.1} GiB", gib(volume));
    table::compare(&title, &columns, &measured)?;
    Ok(())
}

impl Contender {
    fn pass(&self, payload: &Payload, round: usize, volume: u64, home: &Path) -> Result<Vec<f64>> {
        let mut connection = Connection::open(&self.system.target)?;
        let mut new = |name: &str| connection.create_topic_with(&format!("{name}-{round}"), 1, &KEEP);
        let topics = [new("alone")?, new("beside")?, new("quiet")?, new("busy")?];
        let [alone, beside, quiet, busy] = &topics;
        for topic in [alone, beside] {
            self.write(topic, payload, volume)?;
        }
        let measure = |work: &dyn Fn() -> Result<()>| {
            sync_disk();
            warm_pages(home, 2 * volume)?;
            let meter = Meter::start(self.system.pid)?;
            work()?;
            Ok::<_, anyhow::Error>(meter.stop()?.broker)
        };
        let serve = |topic: &Topic| {
            self.write(topic, payload, volume)?;
            let plan = Plan { connections: 1, in_flight: 1, fetch_bytes: 1 << 20, until: Until::Bytes(volume) };
            consume::run(&self.system.target, topic, payload, plan).map(drop)
        };
        let copying = measure(&|| copy(&self.system, &self.data, alone))?;
        let serving = measure(&|| serve(quiet))?;
        let both = measure(&|| {
            thread::scope(|scope| {
                let copying = scope.spawn(|| copy(&self.system, &self.data, beside));
                serve(busy)?;
                copying.join().expect("no panic")
            })
        })?;
        topics.iter().try_for_each(|topic| connection.delete_topic(topic))?;
        Ok(vec![copying, serving, both, both / (copying + serving)])
    }

    fn write(&self, topic: &Topic, payload: &Payload, volume: u64) -> Result<()> {
        let requests = volume.div_ceil(payload.bytes.len() as u64);
        produce::run(&self.system.target, topic, payload, 1, 4, requests).map(drop)
    }
}
