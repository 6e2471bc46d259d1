//! Does a Kafka Streams application that uses `group.protocol=streams` count right, although one of its two instances
//! is killed? There is one application for each processing guarantee (`suites/streams/WordCount.java`).

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context as _, Result, bail};
use testkit::{
    node::{Node, Product},
    process::Background,
    wait::wait_until,
};

use super::{Against, Context};
use crate::{checks::tiers, clients, dependencies::KAFKA_STREAMS, suite};

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
const GUARANTEES: [&str; 2] = ["exactly_once_v2", "at_least_once"];
/// How many tasks an application has: its topic has four partitions, and the words go through another four.
const TASKS: u32 = 8;
/// Short sessions, so that the other instance soon notices that one is gone.
const SETTINGS: [&str; 4] = [
    "group.streams.min.session.timeout.ms=10000",
    "group.streams.session.timeout.ms=10000",
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
];

pub fn run(cx: &mut Context) -> Result<()> {
    cx.record("word count", count_words(cx.product()?, &cx.home));
    // Apache Kafka ships no remote store.
    if cx.options.against == Against::Milena {
        cx.record("replay from a remote store", replay(cx.product()?, &cx.home.join("replay")));
    }
    Ok(())
}

/// Runs both applications against a node of `product` in `home`; returns what they counted.
fn count_words(product: Product, home: &Path) -> Result<String> {
    let kafka = KAFKA_STREAMS.kafka()?;
    let sources = suite("streams");
    let class_path = clients::compile(&kafka, &sources, &home.join("classes"))?;
    let node_home = home.join("node");
    // Kafka's formatter writes the properties that Milena then reads.
    let mut node = Node::with_properties(Product::Kafka(kafka.clone()), &node_home, &SETTINGS.map(str::to_owned))?;
    node.hand_over(product);
    node.start()?;
    let java = |args: &[&str]| {
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &class_path, "WordCount"]).args(args);
        Background::start(java.env("BOOTSTRAP", node.address()))
    };
    let mut check = java(&[&["check"][..], &GUARANTEES].concat())?;
    check.wait_for("topics", WAIT_TIMEOUT, |lines| lines.iter().any(|line| line == "topics").then_some(()))?;
    let start = |guarantee: &str, number: u32| {
        let folder = home.join(format!("{guarantee}-{number}"));
        java(&["run", guarantee, &folder.display().to_string()])
    };
    let mut killed = Vec::new();
    let mut left = Vec::new();
    for guarantee in GUARANTEES {
        killed.push(start(guarantee, 1)?);
        left.push(start(guarantee, 2)?);
    }
    for application in killed.iter().chain(&left) {
        wait_for_tasks(application, 1)?;
    }
    // Dropping a program kills it.
    drop(killed);
    for application in &left {
        wait_for_tasks(application, TASKS)?;
    }
    check.tell("end")?;
    let verdict = wait_for_verdict(&check)?;
    drop(left);
    node.stop()?;
    passed(&verdict)
}

/// Lets a new version of an application read a tiered topic from its first record (`suites/streams/Replay.java`);
/// returns how much it read.
fn replay(product: Product, home: &Path) -> Result<String> {
    let kafka = KAFKA_STREAMS.kafka()?;
    let sources = suite("streams");
    let class_path = clients::compile(&kafka, &sources, &home.join("classes"))?;
    let mut properties = tiers::SETTINGS.map(str::to_owned).to_vec();
    properties.push(format!("rsm.config.dir={}", home.join("archive").display()));
    let mut node = Node::with_properties(Product::Kafka(kafka), &home.join("node"), &properties)?;
    node.hand_over(product);
    node.start()?;
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &class_path, "Replay"]);
    let mut replay = Background::start(java.arg(home.join("state")).env("BOOTSTRAP", node.address()))?;
    replay.wait_for("written", WAIT_TIMEOUT, |lines| lines.iter().any(|line| line == "written").then_some(()))?;
    let partitions = (0..4).map(|partition| node.data().join(format!("orders-{partition}"))).collect::<Vec<_>>();
    wait_until("old segments leave the disk", WAIT_TIMEOUT, || {
        partitions.iter().all(|partition| tiers::segments(partition).is_ok_and(|count| count <= 1)).then_some(())
    })?;
    replay.tell("go on")?;
    let verdict = wait_for_verdict(&replay)?;
    node.stop()?;
    passed(&verdict)
}

fn wait_for_verdict(program: &Background) -> Result<String> {
    program.wait_for("verdict", WAIT_TIMEOUT, |lines| {
        lines.iter().find_map(|line| line.strip_prefix("verdict\t").map(str::to_owned))
    })
}

/// The detail of a verdict.
fn passed(verdict: &str) -> Result<String> {
    match verdict.split_once('\t').context("an incomplete verdict")? {
        ("ok", detail) => Ok(detail.to_owned()),
        (_, why) => bail!("{why}"),
    }
}

/// Waits until an instance has at least so many tasks.
fn wait_for_tasks(application: &Background, count: u32) -> Result<()> {
    application.wait_for(&format!("{count} tasks"), WAIT_TIMEOUT, |lines| {
        let last = lines.iter().rev().find_map(|line| line.strip_prefix("tasks\t"))?;
        last.parse::<u32>().is_ok_and(|tasks| tasks >= count).then_some(())
    })
}
