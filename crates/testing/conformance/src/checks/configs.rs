//! Does Milena know Kafka's configs as Kafka does? A Java program (`suites/configs`) takes their definitions out of
//! Apache Kafka's jars, and asks a node and `milena server --check`:
//!
//! - `definitions`: is every config there, with Kafka's type and default, and none besides?
//! - `values`: of a few dozen values, does each config take those that Kafka takes?
//!
//! Differences that are meant are listed in `suites/configs/differences.tsv`, each with its reason; one that is none
//! any more is a failure too.

use std::{process::Command, time::Duration};

use anyhow::Result;
use testkit::{
    node::{Node, Product},
    process,
};

use super::Context;
use crate::{clients, dependencies::KAFKA, suite};

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

const CASES: [&str; 2] = ["definitions", "values"];

pub fn run(cx: &mut Context) -> Result<()> {
    let (kafka, milena, home) = (KAFKA.kafka()?, &cx.milena, &cx.home);
    let sources = suite("configs");
    let class_path = clients::compile(&kafka, &sources, &home.join("classes"))?;
    let mut node = Node::new(Product::Milena(milena.to_owned()), &home.join("node"))?;
    node.start()?;
    let mut java = Command::new("java");
    java.args(["-XX:+UseSerialGC", "-cp", &class_path, "Configs"]).arg(milena).arg(node.address());
    java.arg(sources.join("differences.tsv")).arg(home);
    let output = process::run(&mut java, "", WAIT_TIMEOUT)?;
    node.stop()?;
    cx.record_output(&output, &CASES)
}
