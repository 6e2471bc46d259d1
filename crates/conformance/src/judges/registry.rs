//! Do other people's serializers work with the schema registry? Confluent's clients for four languages and Milena's
//! commands read each other's records. Then three registries give out ids on Apache Kafka, while one is paused and
//! one is killed. `suites/registry/README.md` describes the programs.

mod programs;

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::Result;
use testkit::{
    kafka::Kafka,
    node::{Node, Product},
    process,
};

use super::{Verdicts, verdicts};
use crate::{dependencies::KAFKA, suite};

const LIMIT: Duration = Duration::from_secs(600);

/// What `exchange.py` answers.
const QUESTIONS: [&str; 13] = [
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

/// Asks the binary `milena`.
///
/// # Errors
/// A program cannot be installed, a linter finds something in it, or the judge does not answer.
pub fn judge(milena: &Path, home: &Path) -> Result<Verdicts> {
    let (kafka, python, node) = (KAFKA.kafka()?, programs::python()?, programs::node(home)?);
    let mut exchange = script(&python, "exchange.py");
    exchange.arg(milena).arg(home);
    exchange.arg(format!("Python={}\t{}", python.display(), sources("python/serializers.py").display()));
    exchange.arg(format!("Go={}", programs::go()?.display()));
    exchange.arg(format!("Node=node\t{}", node.display()));
    let class_path = programs::java(home)?;
    exchange.arg(format!("Java=java\t-XX:TieredStopAtLevel=1\t-XX:+UseSerialGC\t-cp\t{class_path}\tSerializers"));
    let mut all = verdicts(&process::run(&mut exchange, "", LIMIT)?, &QUESTIONS, &home.join("output.txt"))?;
    let raced = race(&python, milena, kafka, &home.join("kafka"));
    all.push(("three at once on Apache Kafka", raced));
    Ok(all)
}

fn race(python: &Path, milena: &Path, kafka: Kafka, home: &Path) -> Result<String> {
    // The usual fifty only make the first change slow.
    let properties = ["offsets.topic", "transaction.state.log"].map(|topic| format!("{topic}.num.partitions=1"));
    let mut node = Node::with_properties(Product::Kafka(kafka), home, &properties)?;
    node.start()?;
    let found = process::run(script(python, "race.py").arg(milena).arg(node.address()), "", LIMIT)?.success()?;
    Ok(found.trim().to_owned())
}

fn script(python: &Path, name: &str) -> Command {
    let mut command = Command::new(python);
    command.arg(sources("python").join(name));
    command
}

fn sources(path: &str) -> PathBuf {
    suite("registry").join(path)
}
