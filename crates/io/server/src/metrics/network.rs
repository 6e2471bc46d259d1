//! Requests, logins, connections and certificates.
//!
//! Source: Kafka `RequestMetrics`, `Selector.SelectorMetrics`.

use std::sync::atomic::Ordering;

use broker::authenticator::Counts;
use http::metrics::Writer;

use crate::net::Shared;

pub(super) fn write(shared: &Shared, out: &mut Writer) {
    let counters = &shared.node.metrics;
    let unreadable = counters.requests_refused.get();
    out.counter("milena_network_requests_unreadable", "Malformed requests", unreadable);
    out.gauge("milena_network_request_buffer_bytes", "Memory used by request buffers", shared.buffers.used());
    let help = "Connections waiting for request memory, which queued.max.request.bytes limits";
    out.gauge("milena_network_request_memory_waiters", help, shared.request_budget.waiters());
    let mut family = out.counters("kafka_network_requestmetrics_requests", "Requests by API");
    // Fetch counts twice, as in Apache Kafka.
    let fetches =
        [("FetchConsumer", counters.consumer_fetches.get()), ("FetchFollower", counters.follower_fetches.get())];
    for (api, count) in counters.requests.iter().chain(fetches) {
        family.series(&[("request", &api)], count);
    }

    let help = "Client data points omitted from /metrics/clients because of its size limit or format";
    out.counter("milena_client_metrics_dropped_points", help, shared.node.clients.metrics.dropped());

    let logins = shared.node.clients.logins.counts();
    let mut per_listener = |name: &str, help: &str, value: fn(&Counts) -> u64| {
        let mut family = out.counters(&format!("kafka_server_socketservermetrics_{name}"), help);
        for (listener, counts) in &logins {
            family.series(&[("listener", listener)], value(counts));
        }
    };
    per_listener("successful_authentication", "Successful authentications", |counts| counts.succeeded);
    per_listener("failed_authentication", "Failed authentications", |counts| counts.failed);
    per_listener("successful_reauthentication", "Successful re-authentications", |counts| counts.renewed);
    per_listener("expired_connections_killed", "Connections closed because their SASL session expired", |counts| {
        counts.ended
    });

    let ages = shared.authorities.ages();
    let help = "Time since the identity provider's keys were fetched; +Inf before the first fetch";
    let mut family = out.gauges("milena_oauth_keys_age_seconds", help);
    for (listener, age) in &ages {
        family.series(&[("listener", listener)], age.map_or(f64::INFINITY, |age| age.as_secs_f64()));
    }

    let connections = shared.connections.load(Ordering::Relaxed);
    out.gauge("kafka_server_socketservermetrics_connection_count", "Connections", connections);
    let mut family = out.gauges("kafka_server_socket_server_metrics_connection_count", "Connections by listener");
    for (listener, connections) in shared.connections_by_listener.lock().iter() {
        family.series(&[("listener", listener)], connections.open);
    }
    let mut family = out.gauges("kafka_server_socketservermetrics_connections", "Connections by client software");
    for ((name, version), count) in counters.software.all() {
        family.series(&[("client_software_name", &name), ("client_software_version", &version)], count);
    }

    let left = shared.certificates.left_ms(shared.clock.now().wall);
    let help = "Seconds until a listener's certificate, or a CA certificate in its chain, expires";
    let mut family = out.gauges("milena_certificate_seconds_left", help);
    for (listener, left) in left {
        family.series(&[("listener", &listener)], left / 1000);
    }
}
