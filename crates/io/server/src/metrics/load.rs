//! How busy the node is, as the dashboards of Strimzi and Confluent ask for it.
//!
//! Apache Kafka has queues between the threads that read requests, those that handle them, and those that respond.
//! Here, one thread does all three. So nothing waits in a queue, and the share of idle time is the same for all.
//!
//! Source: Kafka `SocketServer`, `RequestChannel`, `KafkaRaftMetrics`.

use http::metrics::Writer;
use protocol::sorted::SortedMap;

use super::rates::Rates;
use crate::net::Shared;

/// Metrics of steps that Milena does not have.
const NEVER: [(&str, &str); 3] = [
    ("kafka_network_requestchannel_responsequeuesize", "Responses waiting for a network thread; always 0"),
    ("kafka_network_acceptor_acceptorblockedpercent", "Time that the acceptor is blocked; always 0"),
    (
        "kafka_controller_kafkacontroller_metadataerrorcount",
        "Metadata errors; always 0, because a node shuts down on such an error",
    ),
];

/// Batches that were converted to another format: Milena stores what producers send, and consumers get that.
const CONVERSIONS: [&str; 2] = ["producemessageconversions", "fetchmessageconversions"];

/// What the names of their numbers begin with.
const FETCHES: &str = "fetches of ";

/// The states of a broker, in Kafka's numbers.
const STARTING: i64 = 1;
const RUNNING: i64 = 3;

/// Writes the metrics.
pub(super) fn write(shared: &Shared, rates: &Rates, out: &mut Writer) {
    let node = &shared.node;
    let mut numbers = SortedMap::new();
    numbers.insert("busy".to_owned(), shared.clients.busy_time().as_secs_f64());
    let quorum = node.quorum.overview().status;
    numbers.insert("metadata".to_owned(), quorum.log_end.0 as f64);
    let (commits, took) = quorum.commits;
    numbers.insert("commits".to_owned(), commits as f64);
    numbers.insert("commit ms".to_owned(), took.as_secs_f64() * 1000.0);
    numbers.insert("timeouts".to_owned(), node.coordinators.transactions.runtime.metrics.timeouts.get() as f64);
    for ((leader, index), fetches) in node.replicas.fetchers.fetches() {
        numbers.insert(format!("{FETCHES}{leader} {index}"), fetches as f64);
    }
    let listeners = shared.connections_by_listener.lock().clone();
    for (listener, connections) in &listeners {
        numbers.insert(format!("opened {listener}"), connections.opened as f64);
        numbers.insert(format!("closed {listener}"), (connections.opened - connections.open) as f64);
    }
    let rates = rates.per_second(shared.clock.now().mono, numbers);

    let idle = (1.0 - rates["busy"]).clamp(0.0, 1.0);
    let help = "Fraction of time that client threads are idle";
    out.gauge("kafka_network_socketserver_networkprocessoravgidle_percent", help, idle);
    out.gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", help, idle);
    let queued = shared.clients.queued() as f64;
    out.gauge("kafka_network_requestchannel_requestqueuesize", "Connections waiting for a thread", queued);
    for (name, help) in NEVER {
        out.gauge(name, help, 0.0);
    }
    let state = if node.is_up() { RUNNING } else { STARTING };
    out.gauge("kafka_server_kafkaserver_brokerstate", "Broker state: 1 starting, 3 running", state as f64);
    let (appended, fetched) = if quorum.is_active { (rates["metadata"], 0.0) } else { (0.0, rates["metadata"]) };
    let help = "Metadata records appended per second as the active controller";
    out.gauge("kafka_server_raftmetrics_append_records_rate", help, appended);
    let help = "Metadata records fetched per second from the active controller";
    out.gauge("kafka_server_raftmetrics_fetch_records_rate", help, fetched);

    let slowest = rates.iter().filter(|(name, _)| name.starts_with(FETCHES)).map(|(_, rate)| *rate);
    let name = "kafka_server_replicafetchermanager_minfetchrate";
    let help = "Lowest rate of replica fetch requests to any leader, per second";
    out.gauges(name, help).series(&[("clientId", &"Replica")], slowest.reduce(f64::min).unwrap_or(0.0));

    let took = if rates["commits"] > 0.0 { rates["commit ms"] / rates["commits"] } else { 0.0 };
    let help = "Metadata commit latency on the active controller, in milliseconds";
    out.gauge("kafka_server_raftmetrics_commit_latency_avg", help, took);

    let name = "kafka_server_transaction_coordinator_metrics_transaction_timeout_rate";
    out.gauge(name, "Transactions aborted per second because they timed out", rates["timeouts"]);

    let mut per_listener = |name: &str, help: &str, of: &str| {
        let name = format!("kafka_server_socket_server_metrics_connection_{name}");
        let mut family = out.gauges(&name, help);
        for listener in listeners.keys() {
            let rate = rates[&format!("{of} {listener}")];
            family.series(&[("listener", listener)], rate);
        }
    };
    per_listener("creation_rate", "Connections opened per second", "opened");
    per_listener("close_rate", "Connections closed per second", "closed");

    for name in CONVERSIONS {
        let name = format!("kafka_server_brokertopicmetrics_{name}");
        out.counter(&name, "Batches converted to another message format; always 0", 0);
    }
}
