//! Do other people's serializers work with the schema registry? Confluent's clients for four languages and Milena's
//! commands read each other's records. Then three registries give out ids on Apache Kafka, while one is paused and
//! one is killed. `suites/registry/README.md` describes the programs.

mod programs;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use testkit::{
    kafka::Kafka,
    node::{Node, Product},
    process,
};

use super::{Context, python_script};
use crate::{
    dependencies::{KAFKA, REGISTRY_GO, REGISTRY_PYTHON},
    suite,
};

const LIMIT: Duration = Duration::from_secs(600);

/// What `exchange.py` answers.
const CASES: [&str; 13] = [
    "Python writes",
    "Python reads",
    "Python is refused",
    "Go writes",
    "Go reads",
    "Go is refused",
    "Node writes",
    "Node reads",
    "Node is refused",
    "Java writes",
    "Java reads",
    "Java is refused",
    "one id for one schema",
];

pub fn run(cx: &mut Context) -> Result<()> {
    let (milena, home) = (&cx.milena.clone(), &cx.home.clone());
    let (kafka, python, node) = (KAFKA.kafka()?, REGISTRY_PYTHON.install()?, programs::node(home)?);
    let mut exchange = python_script(&python, "registry/python/exchange.py");
    exchange.arg(milena).arg(home);
    exchange.arg(format!("Python={}\t{}", python.display(), sources("python/serializers.py").display()));
    exchange.arg(format!("Go={}", REGISTRY_GO.install()?.display()));
    exchange.arg(format!("Node=node\t{}", node.display()));
    let class_path = programs::java(home)?;
    exchange.arg(format!("Java=java\t-XX:TieredStopAtLevel=1\t-XX:+UseSerialGC\t-cp\t{class_path}\tSerializers"));
    cx.record_output(&process::run(&mut exchange, "", LIMIT)?, &CASES)?;
    cx.record("three at once on Apache Kafka", race(&python, milena, kafka, &home.join("kafka")));
    Ok(())
}

fn race(python: &Path, milena: &Path, kafka: Kafka, home: &Path) -> Result<String> {
    // The usual fifty only make the first change slow.
    let properties = ["offsets.topic", "transaction.state.log"].map(|topic| format!("{topic}.num.partitions=1"));
    let mut node = Node::with_properties(Product::Kafka(kafka), home, &properties)?;
    node.start()?;
    let found =
        process::run(python_script(python, "registry/python/race.py").arg(milena).arg(node.address()), "", LIMIT)?
            .success()?;
    Ok(found.trim().to_owned())
}

fn sources(path: &str) -> PathBuf {
    suite("registry").join(path)
}
