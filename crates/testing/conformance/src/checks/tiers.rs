//! Can each broker read what the other has moved to a remote store? Milena, Apache Kafka and Milena again use one data
//! directory and one folder. Kafka uses the folder through `LocalTieredStorage`, the store of its own tests.
//!
//! The clients are those of the check [`directories`], whose topics are tiered here. A turn ends only after all but the
//! newest segments have left the disk, so the next broker has to read them from the folder.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};
use testkit::{
    node::{Node, Product},
    process::Background,
    wait::wait_until,
};

use super::Context;
use crate::{checks::directories, dependencies::KAFKA_TIERS};

const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

/// Both brokers move and delete segments all the time, and do not wait after their start.
pub const SETTINGS: [&str; 12] = [
    "remote.log.storage.system.enable=true",
    "remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "remote.log.metadata.manager.listener.name=PLAINTEXT",
    "rlmm.config.remote.log.metadata.topic.replication.factor=1",
    "remote.log.manager.task.interval.ms=100",
    "log.retention.check.interval.ms=100",
    "log.initial.task.delay.ms=100",
    "log.segment.delete.delay.ms=100",
    "log.cleaner.backoff.ms=200",
    "offsets.topic.num.partitions=4",
    "transaction.state.log.num.partitions=4",
    "share.coordinator.state.topic.num.partitions=4",
];

pub fn run(cx: &mut Context) -> Result<()> {
    cx.record("to and from Apache Kafka", take_turns(&cx.java_clients()?, cx.product()?, &cx.home));
    Ok(())
}

/// Lets `milena` and Apache Kafka take turns in `home`; returns how much was compared.
fn take_turns(class_path: &str, milena: Product, home: &Path) -> Result<String> {
    let kafka = Product::Kafka(KAFKA_TIERS.kafka()?);
    let folder = home.join("archive");
    let mut properties = SETTINGS.map(str::to_owned).to_vec();
    properties.push(format!("rsm.config.dir={}", folder.display()));
    let mut node = Node::with_properties(kafka.clone(), home, &properties)?;
    let mut java = Command::new("java");
    java.args(["-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path, "Directories"])
        .envs([("BOOTSTRAP", node.address().as_str()), ("TIERED", "1")]);
    let mut clients = Background::start(&mut java)?;
    let mut compared = String::new();
    for (turn, product) in [&milena, &kafka, &milena].into_iter().enumerate() {
        let about = || format!("turn {turn}, of {}", if turn == 1 { "Apache Kafka" } else { "Milena" });
        node.hand_over(product.clone());
        node.start().with_context(about)?;
        if turn > 0 {
            compared = directories::ask(&mut clients, "check").with_context(about)?;
        }
        if turn < 2 {
            directories::ask(&mut clients, &format!("write {turn} transactions")).with_context(about)?;
            wait_until("old segments leave the disk", WAIT_TIMEOUT, || is_moved(&node.data()).then_some(()))
                .with_context(about)?;
        }
        node.stop().with_context(about)?;
    }
    let copies = copies(&folder.join("kafka-tiered-storage"))?;
    ensure!(copies > 0, "nothing is in the folder");
    Ok(format!("{compared}, {copies} copies of segments"))
}

/// Whether each tiered partition has only one segment left on the disk. Those of an open transaction have to stay.
fn is_moved(data: &Path) -> bool {
    ["plain-0", "plain-1", "plain-2", "codecs-0", "transactions-1"]
        .iter()
        .all(|partition| segments(&data.join(partition)).is_ok_and(|count| count == 1))
}

/// How many complete copies the store has.
pub(crate) fn copies(store: &Path) -> Result<usize> {
    let mut count = 0;
    for partition in fs::read_dir(store)? {
        count += files(&partition?.path(), ".snapshot")?.len();
    }
    Ok(count)
}

/// How many segments of a partition are on the disk.
pub(crate) fn segments(partition: &Path) -> Result<usize> {
    Ok(files(partition, ".log")?.len())
}

fn files(folder: &Path, suffix: &str) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.extend(entry?.file_name().into_string().ok().filter(|name| name.ends_with(suffix)));
    }
    Ok(names)
}
