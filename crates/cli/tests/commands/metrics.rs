//! Generates `docs/reference/metrics.md` by scraping a node and its console.
//!
//! A scrape declares every family, even one without series, so the page does not depend on what the node has done.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
};

use testkit::dev::Dev;

use crate::{MILENA, Node, habits::words};

#[path = "../../src/reference/page.rs"]
mod page;

const INTRODUCTION: &str = "\
# Metrics reference

Milena serves Prometheus metrics without a JMX exporter. Metrics that Apache Kafka also has use the names that Strimzi's
dashboards expect, and Milena's own start with `milena_`. For scrape configs and alerts, see
[Monitoring](../guides/monitoring.md).

An unknown value has no series, instead of being 0. `milena table sync` has no metrics endpoint: monitor the
[consumer lag and `milena_table_problems`](../guides/iceberg-tables.md#monitor-the-writer).
";

const NODE: &str = "
## Node metrics

Each node serves `/metrics` on `milena.http.listener`, in OpenMetrics format if the `Accept` header prefers it.
`/metrics?names=confluent` uses the names that Confluent's dashboards expect.

- Latencies cover roughly the last minute with activity, and are accurate to 7%.
- Topic traffic counters also have a series without labels, which is the broker's total.
- Quota metrics cover only clients that have a quota, and have only the labels that the quota applies to.
- Tiered storage metrics require a remote store.
";

const CONSOLE: &str = "
## Cluster metrics

The [console](../guides/console.md) serves `/metrics` for the whole cluster, using kafka_exporter's names. Scrape only
one console. It responds with status 503 if the cluster is unreachable.
";

const CLIENTS: &str = "
## Client metrics

Each broker serves the [metrics that clients push](../guides/quotas.md#collect-client-metrics) (KIP-714) at
`/metrics/clients` on `milena.http.listener`, together with the following.
";

/// The labels of families that may have no series on an idle node, by a part of their name. The first match applies.
const LABELS: &[(&str, &str)] = &[
    ("authentication_total", "listener"),
    ("_expired_connections_killed", "listener"),
    ("_socketservermetrics_connections", "client_software_name client_software_version"),
    ("_requestmetrics_errors", "request error"),
    ("_requestmetrics_requests_total", "request"),
    ("_requestmetrics_", "request quantile"),
    ("_controllereventmanager_eventqueue", "quantile"),
    ("_broker_impaired", "cause"),
    ("_election_latency", ""),
    ("_partition_load_time", ""),
    ("_complete_commit_latency", ""),
    ("_deadletterqueue", "group"),
    ("_linux_disk_", ""),
    ("process_", ""),
    ("_fetcherlagmetrics_", "topic partition"),
    ("kafka_server_produce_", "user client_id"),
    ("kafka_server_fetch_", "user client_id"),
    ("kafka_server_request_", "user client_id"),
    ("kafka_server_controllermutation_", "user client_id"),
    ("kafka_server_connection_", "ip"),
    ("milena_certificate_seconds_left", "listener"),
    ("milena_oauth_keys_age", "listener"),
    ("milena_client_push_age", "client_id client_instance_id user"),
    ("milena_group_lag_", "group topic partition"),
    ("milena_log_cleaner_failure", "topic partition reason"),
    ("milena_log_damaged_offsets", "topic partition file first last"),
    ("milena_log_last_stable_offset_held", "topic partition offset producer_id transactional_id"),
    ("milena_mirror_sync_", "mirror task"),
    ("milena_mirror_", "mirror topic"),
    ("milena_remote_storage_failure", "reason"),
    ("milena_table_problems", "table kind cause fix"),
    ("milena_consumergroup_last_commit", "consumergroup"),
    ("milena_consumergroup_", "consumergroup topic"),
    ("kafka_consumergroup_members", "consumergroup"),
    ("kafka_consumergroup_lag_sum", "consumergroup topic"),
    ("kafka_consumergroup_current_offset_sum", "consumergroup topic"),
    ("kafka_consumergroup_", "consumergroup topic partition"),
    ("kafka_topic_partition_", "topic partition"),
];

pub(super) fn scrape(address: &str, path: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert_eq!(response.split(' ').nth(1), Some("200"), "{response}");
    response
}

fn labels<'a>(name: &str, series: &[&'a str]) -> BTreeSet<&'a str> {
    // Each label ends a piece, and the last piece is the value.
    let pieces = series.iter().flat_map(|line| line.rsplit("=\"").skip(1));
    let scraped = pieces.filter_map(|piece| piece.rsplit(['{', ',']).next()).collect::<BTreeSet<_>>();
    let Some((_, listed)) = LABELS.iter().find(|(part, _)| name.contains(part)) else {
        assert!(!series.is_empty(), "{name} has no series: add it to LABELS");
        return scraped;
    };
    let listed = listed.split_whitespace().collect::<BTreeSet<_>>();
    assert!(series.is_empty() || listed == scraped, "LABELS is wrong for {name}, which has {scraped:?}");
    listed
}

fn table(response: &str) -> String {
    let mut rows = BTreeMap::new();
    for family in response.split("# HELP ").skip(1) {
        let lines = family.lines().collect::<Vec<_>>();
        let (name, help) = lines[0].split_once(' ').unwrap();
        let (_, kind) = lines[1].rsplit_once(' ').unwrap();
        let labels = labels(name, &lines[2..]).into_iter().map(|label| format!("`{label}`")).collect::<Vec<_>>();
        let row = page::row(&[&format!("`{name}`"), kind, &labels.join(", "), &page::escape(help)]);
        assert!(rows.insert(name, row).is_none(), "{name} is declared twice");
    }
    format!("\n| Metric | Type | Labels | Description |\n|---|---|---|---|\n{}", rows.into_values().collect::<String>())
}

/// Returns the node, and the addresses of its metrics endpoint and its console.
fn start() -> (Node, [String; 2]) {
    let data = tempfile::tempdir().unwrap();
    let mut dev = Dev::command(MILENA, Path::new("data"));
    dev.args(["--remote", "remote", "--topic", "orders:1"]).current_dir(data.path());
    let Dev { process, bootstrap_servers, ready } = Dev::start(&mut dev).unwrap();
    let node = Node { process, address: bootstrap_servers, data };
    let urls = [&ready["nodes"][0]["metrics"], &ready["console"]];
    (node, urls.map(|url| url.as_str().unwrap().split('/').nth(2).unwrap().to_owned()))
}

#[test]
fn a_broker_reports_the_lag_of_a_share_group() {
    let (node, [http, _]) = start();
    node.ok_with(&["produce", "orders"], "a\nb\nc\n");
    node.ok(&words("config alter group w --set share.auto.offset.reset=earliest"));
    for (count, lag) in [(1, 2), (2, 0)] {
        node.ok(&words(&format!("consume orders --share-group w --max-time 2m -n {count}")));
        let expected = format!(r#"milena_group_lag_records{{group="w",topic="orders",partition="0"}} {lag}"#);
        let metrics = scrape(&http, "/metrics");
        assert!(metrics.lines().any(|line| line == expected), "{expected} is missing");
    }
}

#[test]
fn metrics_page() {
    let (node, [http, console]) = &start();
    node.ok_with(&["produce", "orders"], "a\n");

    let mut out = INTRODUCTION.to_owned();
    for (text, address, path) in
        [(NODE, http, "/metrics"), (CONSOLE, console, "/metrics"), (CLIENTS, http, "/metrics/clients")]
    {
        out.push_str(text);
        out.push_str(&table(&scrape(address, path)));
    }
    page::check("metrics", "crates/io/server/src/metrics and crates/clients/web/src/metrics.rs", &out);
}
