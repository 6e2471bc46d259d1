//! Java and librdkafka try to write ten times their quota, or more. They get no more than it allows, and the node
//! shows the metrics that they push.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use testkit::{
    node::{Node, Product},
    ports,
    process::{self, Background},
    wait::wait_until,
};

use super::Context;
use crate::dependencies::{KAFKA, PYTHON_CLIENTS};

const LIMIT: Duration = Duration::from_secs(120);

/// Bytes in a second.
const QUOTA: f64 = 100_000.0;

const LIBRDKAFKA: &str = "\
import sys, confluent_kafka
producer = confluent_kafka.Producer({'bootstrap.servers': sys.argv[1], 'client.id': 'librdkafka', 'batch.size': 16384})
while True:
    while len(producer) < 1000:
        producer.produce('librdkafka', bytes(1000))
    producer.poll(0.01)
";

pub fn run(cx: &mut Context) -> Result<()> {
    let (kafka, python, milena, home) = (KAFKA.kafka()?, PYTHON_CLIENTS.install()?, &cx.milena, &cx.home);
    let (port, http) = (ports::reserve(2)?, ports::free_address());
    kafka.format(home, port, &[format!("milena.http.listener={http}")])?;
    let mut node = Node::configured(Product::Milena(milena.to_owned()), home, port);
    node.start()?;
    let address = node.address();
    let run = |command: &mut Command| process::run(command, "", LIMIT)?.success();
    let ask = |words: &str| run(Command::new(milena).args(["-b", &address]).args(words.split(' ')));
    let quota = format!("--alter --entity-type clients --entity-default --add-config producer_byte_rate={QUOTA}");
    run(kafka.program("configs").args(["--bootstrap-server", &address]).args(quota.split(' ')))?;
    ask("config alter client-metrics all --set metrics=* --set interval.ms=500")?;

    let mut java = kafka.program("producer-perf-test");
    java.args("--topic java --num-records 1000000000 --record-size 1000 --throughput 1000".split(' '));
    java.args(["--bootstrap-server", &address, "--command-property", "client.id=java", "buffer.memory=1000000"]);
    let mut librdkafka = Command::new(python);
    librdkafka.args(["-c", LIBRDKAFKA, &address]);
    let throttle = |name: &str, command: &mut Command| {
        let (begin, _client) = (Instant::now(), Background::start(command)?);
        let shows = |path: &str, start: &str| {
            let is_above_zero = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok().filter(|value| *value > 0.0);
            let is_own = |line: &&str| line.starts_with(start) && line.contains(&format!("client_id=\"{name}\""));
            wait_until(start, LIMIT, || page(&http, path).ok()?.lines().filter(is_own).find_map(is_above_zero))
        };
        shows("/metrics", "kafka_server_produce_throttle_time")?;
        std::thread::sleep(Duration::from_secs(2));
        let series = format!("kafka_log_log_size{{topic=\"{name}\",partition=\"0\"}} ");
        let metrics = page(&http, "/metrics")?;
        let bytes = metrics.lines().find_map(|line| line.strip_prefix(&series)).context("no size")?.parse::<f64>()?;
        let (got, took) = (bytes / QUOTA, begin.elapsed().as_secs_f64());
        ensure!((9.0..took + 11.0).contains(&got), "{got:.1} s of its quota in {took:.1} s");
        // A Java client pushes nothing while it is throttled.
        ask(&format!("quota set --client-id {name} --produce 2MiB"))?;
        shows("/metrics/clients", "kafka_producer_")?;
        Ok(format!("{got:.1} s of its quota in {took:.1} s"))
    };
    let results = [("Java", throttle("java", &mut java)), ("librdkafka", throttle("librdkafka", &mut librdkafka))];
    cx.record_all(results);
    node.stop().map(drop)
}

fn page(address: &str, path: &str) -> Result<String> {
    let (mut stream, mut page) = (TcpStream::connect(address)?, String::new());
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    stream.read_to_string(&mut page)?;
    Ok(page)
}
