//! Java and librdkafka write as fast as they can under a quota. They get no more than it allows, and the metrics that
//! they push say that they were told to wait.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use crate::{
    kafka::Kafka,
    node::{self, Node, Product},
    process::{self, Background},
};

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

/// Runs both clients against a node of the binary `milena`.
///
/// # Errors
/// Fails if the node or a client does not start.
pub fn judge(kafka: &Kafka, python: &Path, milena: &Path, home: &Path) -> Result<Vec<(&'static str, Result<String>)>> {
    let (port, http) = (node::free_port()?, format!("127.0.0.1:{}", node::free_port()?));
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
    java.args("--topic java --num-records 1000000000 --record-size 1000 --throughput -1".split(' '));
    java.args(["--bootstrap-server", &address, "--command-property", "client.id=java", "buffer.memory=1000000"]);
    let mut librdkafka = Command::new(python);
    librdkafka.args(["-c", LIBRDKAFKA, &address]);
    let verdict = |name: &str, command: &mut Command| {
        let (begin, _client) = (Instant::now(), Background::start(command)?);
        let has_waited = |line: &&str| {
            let value = line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok());
            line.starts_with("kafka_producer_produce_throttle_time_max{")
                && line.contains(&format!("client_id=\"{name}\""))
                && value.is_some_and(|ms| ms > 0.0)
        };
        let pushed =
            || Some(page(&http, "/metrics/clients").ok()?.lines().any(|line| has_waited(&line))).filter(|it| *it);
        process::until("a push with a throttle time", LIMIT, pushed)?;
        std::thread::sleep(Duration::from_secs(2));
        let series = format!("kafka_log_log_size{{topic=\"{name}\",partition=\"0\"}} ");
        let metrics = page(&http, "/metrics")?;
        let bytes = metrics.lines().find_map(|line| line.strip_prefix(&series)).context("no size")?.parse::<f64>()?;
        let (got, took) = (bytes / QUOTA, begin.elapsed().as_secs_f64());
        ensure!((9.0..took + 11.0).contains(&got), "{got:.1} s of its quota in {took:.1} s");
        Ok(format!("{got:.1} s of its quota in {took:.1} s"))
    };
    let verdicts = vec![("Java", verdict("java", &mut java)), ("librdkafka", verdict("librdkafka", &mut librdkafka))];
    node.stop()?;
    Ok(verdicts)
}

fn page(address: &str, path: &str) -> Result<String> {
    let (mut stream, mut page) = (TcpStream::connect(address)?, String::new());
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    stream.read_to_string(&mut page)?;
    Ok(page)
}
