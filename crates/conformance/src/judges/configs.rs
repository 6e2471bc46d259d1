//! Does Milena know Kafka's configs as Kafka does? A Java program (`suites/configs`) takes their definitions out of
//! Apache Kafka's jars, and asks a node and `milena server --check`:
//!
//! - `definitions`: is every config there, with Kafka's type and default, and none besides?
//! - `values`: of a few dozen values, does each config take those that Kafka takes?
//!
//! Differences that are meant are listed in `suites/configs/differences.tsv`, each with its reason; one that is none
//! any more is a failure too.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::Result;
use testkit::{
    kafka::Kafka,
    node::{Node, Product},
    process,
};

use super::{Verdicts, verdicts};
use crate::{clients, suite};

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// What is asked, in the order of the answers.
const QUESTIONS: [&str; 2] = ["definitions", "values"];

/// Asks the binary `milena`; gives each question with what was found or what is wrong.
///
/// # Errors
/// If the program cannot be compiled or does not answer, or no node starts.
pub fn judge(kafka: &Kafka, milena: &Path, scratch: &Path) -> Result<Verdicts> {
    let sources = suite("configs");
    let home = scratch.join("configs");
    fs::create_dir_all(&home)?;
    let class_path = clients::compile(kafka, &sources, &home.join("classes"))?;
    let mut node = Node::new(Product::Milena(milena.to_owned()), &home.join("node"))?;
    node.start()?;
    let mut java = Command::new("java");
    java.args(["-XX:+UseSerialGC", "-cp", &class_path, "Configs"]).arg(milena).arg(node.address());
    java.arg(sources.join("differences.tsv")).arg(&home);
    let output = process::run(&mut java, "", WAIT_TIMEOUT)?;
    node.stop()?;
    verdicts(&output, &QUESTIONS, &home.join("differences.txt"))
}
