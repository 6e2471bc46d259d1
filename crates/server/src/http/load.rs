//! How busy the node is, as the dashboards of Strimzi and Confluent ask for it.
//!
//! Apache Kafka has queues between the threads that read requests, those that handle them, and those that answer. Here,
//! one thread does all three. So nothing waits in a queue, and the share of idle time is the same for all.
//!
//! Source: Kafka `SocketServer`, `RequestChannel`, `KafkaRaftMetrics`, `LinuxIoMetricsCollector`.

use std::{fmt, fs};

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};
use protocol::sorted::SortedMap;

use super::rates::Rates;
use crate::net::Shared;

/// Metrics of steps that Milena does not have.
const NEVER: [(&str, &str); 3] = [
    ("kafka_network_requestchannel_responsequeuesize", "Responses that wait for a thread: none ever do"),
    ("kafka_network_acceptor_acceptorblockedpercent", "Time that new clients wait for a thread: none ever do"),
    ("kafka_controller_kafkacontroller_metadataerrorcount", "Unusable metadata: a node that finds any stops"),
];

/// Batches that were converted to another format: Milena stores what producers send, and consumers get that.
const CONVERSIONS: [&str; 2] = ["producemessageconversions", "fetchmessageconversions"];

/// What the names of their numbers begin with.
const FETCHES: &str = "fetches of ";

/// The states of a broker, in Kafka's numbers.
const STARTING: i64 = 1;
const RUNNING: i64 = 3;

/// Writes the metrics.
pub(super) fn encode(shared: &Shared, rates: &Rates, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
    let node = &shared.node;
    let mut numbers = SortedMap::new();
    numbers.insert("busy".to_owned(), shared.clients.busy_time().as_secs_f64());
    let quorum = node.quorum.status();
    numbers.insert("metadata".to_owned(), quorum.log_end.0 as f64);
    let (commits, took) = quorum.commits;
    numbers.insert("commits".to_owned(), commits as f64);
    numbers.insert("commit ms".to_owned(), took.as_secs_f64() * 1000.0);
    for ((leader, index), fetches) in node.replicas.fetchers.fetches() {
        numbers.insert(format!("{FETCHES}{leader} {index}"), fetches as f64);
    }
    let listeners = shared.of_listeners.lock().clone();
    for (listener, connections) in &listeners {
        numbers.insert(format!("opened {listener}"), connections.opened as f64);
        numbers.insert(format!("closed {listener}"), (connections.opened - connections.open) as f64);
    }
    let rates = rates.per_second(shared.clock.now().mono, numbers);

    let mut gauge = |name: &str, help: &str, value: f64| {
        ConstGauge::new(value).encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
    };
    let idle = (1.0 - rates["busy"]).clamp(0.0, 1.0);
    let help = "Share of their time that the threads for clients are idle";
    gauge("kafka_network_socketserver_networkprocessoravgidle_percent", help, idle)?;
    gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", help, idle)?;
    let queued = shared.clients.queued() as f64;
    gauge("kafka_network_requestchannel_requestqueuesize", "Connections that wait for a thread", queued)?;
    for (name, help) in NEVER {
        gauge(name, help, 0.0)?;
    }
    let state = if node.is_up() { RUNNING } else { STARTING };
    gauge("kafka_server_kafkaserver_brokerstate", "1 while it starts, 3 when it runs", state as f64)?;
    let (appended, fetched) = if quorum.is_active { (rates["metadata"], 0.0) } else { (0.0, rates["metadata"]) };
    let help = "Metadata records that this node writes in a second as the active controller";
    gauge("kafka_server_raftmetrics_append_records_rate", help, appended)?;
    let help = "Metadata records that this node reads in a second from the active controller";
    gauge("kafka_server_raftmetrics_fetch_records_rate", help, fetched)?;

    let slowest = rates.iter().filter(|(name, _)| name.starts_with(FETCHES)).map(|(_, rate)| *rate);
    let name = "kafka_server_replicafetchermanager_minfetchrate";
    let help = "Requests in a second to the leader that this broker asks least often";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    let slowest = ConstGauge::new(slowest.reduce(f64::min).unwrap_or(0.0));
    slowest.encode(family.encode_family(&[("clientId", "Replica")])?)?;

    let mut gauge = |name: &str, help: &str, value: f64| {
        ConstGauge::new(value).encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
    };
    let took = if rates["commits"] > 0.0 { rates["commit ms"] / rates["commits"] } else { 0.0 };
    let help = "Milliseconds until what this node decides as the active controller is committed";
    gauge("kafka_server_raftmetrics_commit_latency_avg", help, took)?;

    let mut per_listener = |name: &str, help: &str, of: &str| {
        let name = format!("kafka_server_socket_server_metrics_connection_{name}");
        let mut family = encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?;
        for listener in listeners.keys() {
            let rate = rates[&format!("{of} {listener}")];
            ConstGauge::new(rate).encode(family.encode_family(&[("listener", &**listener)])?)?;
        }
        Ok::<(), fmt::Error>(())
    };
    per_listener("creation_rate", "Connections that begin in a second", "opened")?;
    per_listener("close_rate", "Connections that end in a second", "closed")?;

    let mut counter = |name: &str, help: &str, value: u64| {
        ConstCounter::new(value).encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)
    };
    for name in CONVERSIONS {
        let name = format!("kafka_server_brokertopicmetrics_{name}");
        counter(&name, "Batches converted to another format: none ever are", 0)?;
    }
    let to_controllers = &node.metrics.to_controllers;
    for (name, help, value) in [
        ("request", "Requests to controllers", &to_controllers.requests),
        ("response", "Their responses", &to_controllers.responses),
        ("outgoing_byte", "Bytes of requests to controllers", &to_controllers.bytes_out),
        ("incoming_byte", "Bytes of their responses", &to_controllers.bytes_in),
    ] {
        counter(&format!("kafka_server_raftchannelmetrics_{name}"), help, value.get())?;
    }
    let unclean = node.metrics.unclean_elections.get();
    let name = "kafka_controller_controllerstats_uncleanleaderelections";
    counter(name, "Times that a partition got a leader that may lack records", unclean)?;
    let evictions = node.sessions.lock().evictions();
    let name = "kafka_server_fetchsessioncache_incrementalfetchsessionevictions";
    counter(name, "Fetch sessions that had to make room for others", evictions)?;
    let name = "kafka_server_socketservermetrics_connections";
    let mut family = encoder.encode_descriptor(name, "Connections by program", None, MetricType::Gauge)?;
    for ((name, version), count) in node.metrics.software.all() {
        let labels = [("client_software_name", &*name), ("client_software_version", &*version)];
        ConstGauge::new(count as i64).encode(family.encode_family(&labels)?)?;
    }
    // Other systems do not say what a process reads and writes.
    let io = fs::read_to_string("/proc/self/io").unwrap_or_default();
    for (name, field, help) in [
        ("read", "read_bytes: ", "Bytes that the process had to read from disks"),
        ("write", "write_bytes: ", "Bytes that the process wrote to disks"),
    ] {
        let bytes = io.lines().find_map(|line| line.strip_prefix(field)?.trim().parse::<u64>().ok());
        if let Some(bytes) = bytes {
            let name = format!("kafka_server_kafkaserver_linux_disk_{name}_bytes");
            let metric = ConstGauge::new(i64::try_from(bytes).unwrap_or(i64::MAX));
            metric.encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?;
        }
    }
    Ok(())
}
