//! Does Kafka Connect copy every line of a file to a topic exactly once, and from there to another file, although the
//! node is killed meanwhile?
//!
//! The source writes in transactions, together with its position in the file. A sink may repeat lines after a failure,
//! with Apache Kafka too, so its file only has to have all of them.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use testkit::{
    node::{Node, Product},
    ports::free_port,
    process::{self, Background},
    wait::wait_until,
};

use super::Context;
use crate::dependencies::KAFKA_CONNECT;

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// How often the node is killed.
const KILLS: u32 = 3;
/// Lines that are written before the first kill and after each.
const LINES: u32 = 1_000;

pub fn run(cx: &mut Context) -> Result<()> {
    cx.record("copied once", copy_lines(cx.product()?, &cx.home));
    Ok(())
}

/// Runs a worker with both connectors against a node of `product` in `home`; returns what was copied.
fn copy_lines(product: Product, home: &Path) -> Result<String> {
    let kafka = KAFKA_CONNECT.kafka()?;
    let mut node = Node::new(product, &home.join("node"))?;
    node.start()?;
    let (port, worker) = (free_port(), home.join("worker.properties"));
    fs::write(&worker, worker_properties(&node.address(), port))?;
    let mut connect = kafka.program("org.apache.kafka.connect.cli.ConnectDistributed");
    let _worker = Background::start(connect.arg(&worker))?;

    let (from, to) = (home.join("from"), home.join("to"));
    let mut source = File::create(&from)?;
    let source_config =
        r#""connector.class": "FileStreamSource", "topic": "lines", "exactly.once.support": "required""#;
    let sink_config = r#""connector.class": "FileStreamSink", "topics": "lines",
        "consumer.override.isolation.level": "read_committed""#;
    for (name, config, file) in [("source", source_config, &from), ("sink", sink_config, &to)] {
        let config = format!("{{{config}, \"file\": {:?}}}", file.display().to_string());
        // The worker refuses connectors while it starts and while it rebalances.
        wait_until(&format!("the connector {name}"), WAIT_TIMEOUT, || put(port, name, &config).ok())?;
    }

    let mut expected = Vec::new();
    for turn in 0..=KILLS {
        if turn > 0 {
            node.kill()?;
        }
        for number in 0..LINES {
            let line = (turn * LINES + number).to_string();
            writeln!(source, "{line}")?;
            expected.push(line);
        }
        if turn > 0 {
            node.start()?;
        }
        let copied = || {
            let text = fs::read_to_string(&to).unwrap_or_default();
            let lines = text.lines().collect::<BTreeSet<_>>();
            expected.iter().all(|line| lines.contains(line.as_str())).then_some(())
        };
        wait_until(&format!("all lines after {turn} kills"), WAIT_TIMEOUT, copied)?;
    }

    let mut consumer = kafka.program("console-consumer");
    consumer.args(["--bootstrap-server", &node.address(), "--topic", "lines", "--from-beginning"]);
    consumer.args(["--isolation-level", "read_committed", "--timeout-ms", "20000"]);
    // It ends with an error if nothing comes any more, which is what we wait for.
    let topic = process::run(&mut consumer, "", WAIT_TIMEOUT)?.stdout;
    let topic = topic.lines().collect::<Vec<_>>();
    ensure!(
        topic == expected,
        "the topic has {} lines instead of {}, or in another order",
        topic.len(),
        expected.len()
    );
    node.stop()?;
    Ok(format!("{} lines, each once and in order, among {KILLS} kills", expected.len()))
}

fn worker_properties(bootstrap: &str, port: u16) -> String {
    let mut text = format!(
        "bootstrap.servers={bootstrap}\n\
         group.id=connect\n\
         listeners=http://127.0.0.1:{port}\n\
         exactly.once.source.support=enabled\n\
         scheduled.rebalance.max.delay.ms=0\n\
         plugin.discovery=service_load\n\
         offset.flush.interval.ms=1000\n\
         key.converter=org.apache.kafka.connect.storage.StringConverter\n\
         value.converter=org.apache.kafka.connect.storage.StringConverter\n"
    );
    for storage in ["config", "offset", "status"] {
        text.push_str(&format!("{storage}.storage.topic=connect-{storage}\n{storage}.storage.replication.factor=1\n"));
    }
    text
}

/// Creates a connector through the worker's REST interface.
fn put(port: u16, name: &str, config: &str) -> Result<()> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    write!(
        stream,
        "PUT /connectors/{name}/config HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{config}",
        config.len()
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let status = answer.split(' ').nth(1).context("no answer")?;
    ensure!(status == "201" || status == "200", "{answer}");
    Ok(())
}
