//! The names of metrics on Confluent's dashboards. By default, metrics have the names on Strimzi's.
//!
//! Both take Kafka's names from JMX, by different rules. So `/metrics?names=confluent` is the same page, with other
//! names for some of the metrics.

use http::metrics::Spelling;

pub(super) const CONFLUENT: Spelling =
    Spelling { metric, label: |name| if name == "clientId" { "clientid" } else { name } };

/// Counters that end in `persec` instead of `_total`: those that are meters in Kafka.
const METERS: [&str; 6] = [
    "kafka_controller_controllerstats_",
    "kafka_network_requestmetrics_",
    "kafka_server_brokertopicmetrics_",
    "kafka_server_fetchsessioncache_",
    "kafka_server_replicamanager_isrexpands",
    "kafka_server_replicamanager_isrshrinks",
];

/// Parts of names that differ.
const PARTS: [(&str, &str); 4] = [
    ("_raftmetrics_", "_raft_metrics_"),
    ("_socket_server_metrics_", "_socketservermetrics_"),
    ("_networkprocessoravgidle_percent", "_networkprocessoravgidlepercent"),
    ("_requesthandleravgidle_percent", "_requesthandleravgidlepercent_oneminuterate"),
];

/// This sum would count each connection twice, as there its name belongs to the numbers by listener.
const LEFT_OUT: &str = "kafka_server_socketservermetrics_connection_count";

fn metric(name: String) -> Option<String> {
    if let Some(meter) = name.strip_suffix("_total")
        && METERS.iter().any(|prefix| name.starts_with(prefix))
    {
        return Some(format!("{meter}persec"));
    }
    match PARTS.iter().find(|(part, _)| name.contains(part)) {
        Some((part, other)) => Some(name.replacen(part, other, 1)),
        None => (name != LEFT_OUT).then_some(name),
    }
}

#[cfg(test)]
mod tests {
    use http::metrics::Writer;

    use super::*;

    #[test]
    fn a_metric_has_the_name_that_confluents_dashboards_ask_for() {
        let mut out = Writer::spelled(CONFLUENT);
        out.counters("kafka_server_brokertopicmetrics_bytesin", "").series(&[("topic", &"a b")], 1);
        out.gauge("kafka_server_raftmetrics_current_epoch", "", 3);
        out.gauges("kafka_server_replicafetchermanager_maxlag", "").series(&[("clientId", &"Replica")], 0);
        out.gauge("kafka_server_socketservermetrics_connection_count", "", 4);
        out.gauges("kafka_server_socket_server_metrics_connection_count", "").series(&[("listener", &"A")], 4);
        out.counter("process_cpu_seconds", "", 1.5);
        let (_, page) = out.finish();
        assert!(page.contains("\n# TYPE kafka_server_brokertopicmetrics_bytesinpersec counter\n"), "{page}");
        let series = [
            r#"kafka_server_brokertopicmetrics_bytesinpersec{topic="a b"} 1"#,
            "kafka_server_raft_metrics_current_epoch 3",
            r#"kafka_server_replicafetchermanager_maxlag{clientid="Replica"} 0"#,
            r#"kafka_server_socketservermetrics_connection_count{listener="A"} 4"#,
            "process_cpu_seconds_total 1.5",
        ];
        assert_eq!(page.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>(), series);
    }
}
