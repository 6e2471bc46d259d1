//! What clients use of their quotas. Only clients under a quota have series; a high default quota shows everybody.
//!
//! Source: Kafka `ClientQuotaManager`, `ClientRequestQuotaManager`, `ControllerMutationQuotaManager`.

use std::fmt::Display;

use broker::{node::Node, quotas::Usage};
use http::metrics::Writer;
use metadata::image::quotas::QuotaType;
use protocol::types::Monotonic;

/// The most meters on the page: those that wait most, and then those closest to their limit.
const METERS_MAX: usize = 1000;

/// The name of each type, that of its rate, and what the rate counts.
const TYPES: [(QuotaType, &str, &str, &str); 5] = [
    (QuotaType::Produce, "produce", "byte_rate", "Bytes of Produce requests in a second"),
    (QuotaType::Fetch, "fetch", "byte_rate", "Bytes of answers to consumers in a second"),
    (QuotaType::Request, "request", "request_time", "Time in handlers; 100 is one thread"),
    (QuotaType::Mutation, "controllermutation", "mutation_rate", "Partitions created or deleted in a second"),
    (QuotaType::Connection, "connection", "accept_rate", "Connections from an address in a second"),
];

pub(super) fn write(node: &Node, now: Monotonic, out: &mut Writer) {
    let mut all = node.quotas.usage(now);
    all.truncate(METERS_MAX);
    for (of, name, rate, help) in TYPES.into_iter().filter(|(of, ..)| all.iter().any(|usage| usage.key.of == *of)) {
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
        gauges("throttle_time", "Milliseconds of an average wait", |usage| usage.wait.as_secs_f64() * 1000.0);
    }
}
