//! Can a partition move to another log directory without the clients noticing? Apache Kafka's own
//! `kafka-reassign-partitions` moves the partitions of a topic to one directory and then to the other, while a producer
//! writes to them.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use testkit::{
    kafka::Kafka,
    node::{Node, Product},
    process,
};

use super::Context;
use crate::{
    checks::numbers::{Numbers, PARTITIONS, TOPIC},
    dependencies::KAFKA,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// The minimum number of records to copy.
const ACKNOWLEDGED_MIN: u64 = 5_000;

pub fn run(cx: &mut Context) -> Result<()> {
    let result = move_under_load(&KAFKA.kafka()?, &cx.java_clients()?, cx.product()?, &cx.home);
    cx.record("kept, once, in order", result);
    Ok(())
}

/// Moves partitions of a node of `product` in `home`; returns the producer's summary after reading everything back.
fn move_under_load(kafka: &Kafka, class_path: &str, product: Product, home: &Path) -> Result<String> {
    // The first is the node's own directory. The other is empty, and Kafka formats it together with the first.
    let dirs = ["data", "other"].map(|name| home.join(name));
    let log_dirs = format!("log.dirs={},{}", dirs[0].display(), dirs[1].display());
    let mut node = Node::with_properties(Product::Kafka(kafka.clone()), home, &[log_dirs])?;
    node.hand_over(product);
    node.start()?;
    let numbers = Numbers::start_with(class_path, &node.address(), &[("RATE", "50")])?;
    for dir in &dirs {
        numbers.wait_for_more(ACKNOWLEDGED_MIN)?;
        let partitions = (0..PARTITIONS).map(|partition| {
            let dir = dir.display();
            format!(r#"{{"topic":"{TOPIC}","partition":{partition},"replicas":[1],"log_dirs":["{dir}"]}}"#)
        });
        let plan = home.join("plan.json");
        let partitions = partitions.collect::<Vec<_>>().join(",");
        fs::write(&plan, format!(r#"{{"version":1,"partitions":[{partitions}]}}"#))?;
        reassign(kafka, &node, &plan, "--execute")?;
        let begin = Instant::now();
        loop {
            let said = reassign(kafka, &node, &plan, "--verify")?;
            if said.matches("completed successfully").count() == PARTITIONS as usize {
                break;
            }
            ensure!(begin.elapsed() < WAIT_TIMEOUT, "not moved to {}: {said}", dir.display());
            thread::sleep(Duration::from_millis(100));
        }
    }
    let found = numbers.finish()?;
    node.stop()?;
    for partition in 0..PARTITIONS {
        let there = dirs[1].join(format!("{TOPIC}-{partition}"));
        ensure!(there.is_dir(), "{} does not exist, although the tool reported success", there.display());
    }
    Ok(found)
}

fn reassign(kafka: &Kafka, node: &Node, plan: &Path, what: &str) -> Result<String> {
    let mut program = kafka.program("reassign-partitions");
    program.args(["--bootstrap-server", &node.address(), "--reassignment-json-file"]).arg(plan).arg(what);
    process::run(&mut program, "", WAIT_TIMEOUT)?.success().with_context(|| format!("kafka-reassign-partitions {what}"))
}
