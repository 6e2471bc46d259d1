//! Can each broker continue with the other's directory? Apache Kafka and Milena take turns on one directory, four turns
//! each. Each later turn compares everything that earlier turns wrote, record by record and response by response.
//!
//! Turns end with a clean stop or with `kill -9`. In Kafka's turns there are transactions, and one of them stays open,
//! so Milena takes over a last stable offset and lists of aborted transactions.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context as _, Result, bail};
use testkit::{
    kafka::Kafka,
    node::{Node, Product},
    process::Background,
};

use super::Context;
use crate::{
    checks::dump_log,
    dependencies::{KAFKA, KAFKA_3, KAFKA_PREVIOUS},
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
/// The turns of each broker, and whether a turn ends with `kill -9`. Each broker follows the other after both kinds of
/// end, and never itself.
const TURNS: [[bool; 2]; 4] = [[false, false], [true, true], [false, true], [true, false]];

pub fn run(cx: &mut Context) -> Result<()> {
    let (latest, class_path) = (KAFKA.kafka()?, cx.java_clients()?);
    for kafka in [latest.clone(), KAFKA_PREVIOUS.kafka()?, KAFKA_3.kafka()?] {
        let release = kafka.version();
        let result = take_turns(&class_path, kafka, &latest, cx.product()?, &cx.home.join(release));
        cx.record(&format!("to and from {release}"), result);
    }
    Ok(())
}

/// Lets `kafka` and `milena` take turns on a directory that `kafka` formats in `home`. The tools of the release
/// `latest` check the result. Returns how much they compared.
fn take_turns(class_path: &str, kafka: Kafka, latest: &Kafka, milena: Product, home: &Path) -> Result<String> {
    let node_is_latest = kafka.version() == latest.version();
    let kafka = Product::Kafka(kafka);
    // The cleaner runs often and the internal topics are small, because there are many starts.
    let properties = [
        "log.cleaner.backoff.ms=200",
        "log.retention.check.interval.ms=1000",
        "offsets.topic.num.partitions=4",
        "transaction.state.log.num.partitions=4",
    ];
    let mut node = Node::with_properties(kafka.clone(), home, &properties.map(str::to_owned))?;
    let mut java = Command::new("java");
    java.args(["-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path, "Directories"])
        .env("BOOTSTRAP", node.address());
    let mut clients = Background::start(&mut java)?;
    let mut turn = 0;
    // The older releases meet each kind of end once.
    for ends in if node_is_latest { &TURNS[..] } else { &TURNS[..2] } {
        for (product, is_killed) in [&kafka, &milena].into_iter().zip(*ends) {
            let is_kafka = matches!(product, Product::Kafka(_));
            let about = || format!("turn {turn}, of {}", if is_kafka { "Apache Kafka" } else { "Milena" });
            node.hand_over(product.clone());
            node.start().with_context(about)?;
            if turn > 0 {
                ask(&mut clients, "check").with_context(about)?;
            }
            let order = format!("write {turn}{}", if is_kafka { " transactions" } else { "" });
            ask(&mut clients, &order).with_context(about)?;
            if is_killed {
                node.kill().with_context(about)?;
            } else {
                node.stop().with_context(about)?;
                // After a kill, Kafka may leave preallocated, empty indexes that its own tool cannot read.
                if !is_kafka {
                    dump_log::verify(latest, milena.binary(), &node.data()).with_context(about)?;
                }
            }
            turn += 1;
        }
    }
    node.hand_over(kafka);
    node.start()?;
    let compared = ask(&mut clients, "check").context("after the last turn")?;
    node.stop()?;
    Ok(compared)
}

/// Sends a command to the clients and waits for the result.
pub(super) fn ask(clients: &mut Background, order: &str) -> Result<String> {
    let verdicts = |lines: &[String]| {
        let verdicts = lines.iter().filter_map(|line| line.strip_prefix("verdict\t")).map(str::to_owned);
        verdicts.collect::<Vec<_>>()
    };
    let before = verdicts(&clients.lines()).len();
    clients.tell(order)?;
    let verdict = clients.wait_for(order, WAIT_TIMEOUT, |lines| verdicts(lines).get(before).cloned())?;
    match verdict.split_once('\t') {
        Some(("ok", detail)) => Ok(detail.to_owned()),
        _ => bail!("{order}: {verdict}"),
    }
}
