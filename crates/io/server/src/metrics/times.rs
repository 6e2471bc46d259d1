//! How long requests, decisions, elections and transactions take. The figures are those of about the last minute in
//! which there were any. What has never happened has no series.
//!
//! Source: Kafka `RequestMetrics`, `QuorumControllerMetrics`, `KafkaRaftMetrics`, `TransactionStateManager`.

use http::metrics::Writer;
use protocol::{api::Api, types::Monotonic};
use server_common::metrics::{Histogram, Times};

use crate::net::{Shared, request_times::STEPS};

/// As the JMX exporter spells them.
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];

const TRANSACTIONS: &str = "kafka_server_transaction_coordinator_metrics";

pub(super) fn write(shared: &Shared, now: Monotonic, out: &mut Writer) {
    write_requests(shared, now, out);
    let node = &shared.node;
    for (name, help, histogram) in [
        ("eventqueuetimems", "Milliseconds that requests wait for the controller", &node.controller.queue_times),
        (
            "eventqueueprocessingtimems",
            "Milliseconds that the controller takes to process a request",
            &node.controller.processing_times,
        ),
    ] {
        let mut family = out.gauges(&format!("kafka_controller_controllereventmanager_{name}"), help);
        let Some(times) = histogram.recent(now) else { continue };
        for (label, share) in QUANTILES {
            family.series(&[("quantile", &label)], times.quantile(share));
        }
    }
    let mut gauge = |name: &str, help: &str, histogram: &Histogram, figure: fn(&Times) -> f64| {
        let mut family = out.gauges(name, help);
        if let Some(times) = histogram.recent(now) {
            family.series(&[], figure(&times));
        }
    };
    let (longest, metrics) = (|times: &Times| times.quantile(1.0), &node.coordinators.transactions.runtime.metrics);
    for (name, help, histogram) in [
        (
            "kafka_server_raftmetrics_election_latency".to_owned(),
            "Milliseconds from this node's first request for votes until there is a leader",
            &node.quorum.election_times,
        ),
        (format!("{TRANSACTIONS}_partition_load_time"), "Milliseconds to load a partition", &metrics.load_times),
    ] {
        gauge(&format!("{name}_avg"), help, histogram, Times::average);
        gauge(&format!("{name}_max"), help, histogram, longest);
    }
    let name = format!("{TRANSACTIONS}_prepare_commit_to_complete_commit_latency");
    gauge(
        &name,
        "Milliseconds from the decision to commit until all markers are written",
        &metrics.commit_times,
        Times::average,
    );
    for (name, help, count) in [
        ("transaction_timeout_count", "Transactions aborted because they timed out", metrics.timeouts.get()),
        ("transaction_state_error_count", "Writes to __transaction_state that failed", metrics.failed_writes.get()),
        (
            "partitions_total_size",
            "Partitions of __transaction_state that this broker coordinates",
            node.coordinators.transactions.runtime.partitions().len() as u64,
        ),
    ] {
        out.gauge(&format!("{TRANSACTIONS}_{name}"), help, count);
    }
}

fn write_requests(shared: &Shared, now: Monotonic, out: &mut Writer) {
    let Some(requests) = &shared.request_metrics else { return };
    for (at, (step, help)) in STEPS.into_iter().enumerate() {
        let all = requests.times().filter_map(|(api, steps)| Some((api, steps[at].recent(now)?))).collect::<Vec<_>>();
        let name = format!("kafka_network_requestmetrics_{step}timems");
        let mut family = out.gauges(&name, &format!("Milliseconds that a request spends {help}"));
        for (api, times) in &all {
            for (label, share) in QUANTILES {
                family.series(&[("request", api), ("quantile", &label)], times.quantile(share));
            }
        }
    }
    let mut family =
        out.counters("kafka_network_requestmetrics_errors", "Errors in responses, including partition-level errors");
    for (api, error, count) in requests.errors() {
        family.series(&[("request", &Api::of(api).map_or("", |api| api.name)), ("error", &error)], count);
    }
}
