//! What clients use of their quotas. Only clients under a quota have series; a high default quota shows everybody.
//!
//! Source: Kafka `ClientQuotaManager`, `ClientRequestQuotaManager`, `ControllerMutationQuotaManager`.

use std::fmt::Display;

use broker::node::Node;
use http::metrics::Writer;
use metadata::image::quotas::QuotaType;
use protocol::types::Monotonic;
use server_common::Usage;

/// The most meters on the page: those that wait most, and then those closest to their limit.
const METERS_MAX: usize = 1000;

/// The name of each type, that of its rate, and what the rate counts.
const TYPES: [(QuotaType, &str, &str, &str); 5] = [
    (QuotaType::Produce, "produce", "byte_rate", "Produce request bytes per second"),
    (QuotaType::Fetch, "fetch", "byte_rate", "Fetch response bytes per second"),
    (QuotaType::Request, "request", "request_time", "Request handler time, in percent of one thread"),
    (QuotaType::Mutation, "controllermutation", "mutation_rate", "Partitions created or deleted per second"),
    (QuotaType::Connection, "connection", "accept_rate", "Connections per second from an IP address"),
];

pub(super) fn write(node: &Node, now: Monotonic, out: &mut Writer) {
    let mut all = node.clients.quotas.usage(now);
    all.truncate(METERS_MAX);
    for (of, name, rate, help) in TYPES {
        let mut gauges = |part: &str, help: &str, figure: fn(&Usage) -> f64| {
            let mut family = out.gauges(&format!("kafka_server_{name}_{part}"), help);
            for usage in all.iter().filter(|usage| usage.key.of == of) {
                let names =
                    [("user", &usage.key.user), ("client_id", &usage.key.client_id), ("ip", &usage.key.address)];
                let labels = names.map(|(label, name)| name.as_ref().map(|name| (label, name as &dyn Display)));
                family.series(&labels.into_iter().flatten().collect::<Vec<_>>(), figure(usage));
            }
        };
        gauges(rate, help, |usage| usage.rate);
        gauges("throttle_time", "Average throttle time in milliseconds", |usage| usage.wait.as_secs_f64() * 1000.0);
    }
}
