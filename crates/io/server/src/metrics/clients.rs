//! `/metrics/clients`: the last push of each client.

use std::fmt::Display;

use broker::node::Node;
use http::metrics::{Format, Writer};
use protocol::{otlp::OWN_LABELS, types::Monotonic};
use server_common::Push;

fn whose(push: &Push) -> impl Iterator<Item = (&str, &dyn Display)> {
    OWN_LABELS.into_iter().zip([&push.client_id as &dyn Display, &push.instance, &push.user])
}

/// The page has Prometheus' format. In OpenMetrics, a counter `a_total` and a gauge `a` would have the same name.
pub(super) fn page(node: &Node, now: Monotonic) -> (&'static str, String) {
    let (mut out, pushes) = (Writer::new(Format::Text), node.clients.metrics.pushes(now));
    // A client that moves to another broker leaves its last push here for a while.
    let mut ages = out.gauges("milena_client_push_age_seconds", "Seconds since a client last pushed metrics");
    for push in &pushes {
        ages.series(&whose(push).collect::<Vec<_>>(), now.since(push.at).as_secs_f64());
    }
    let points = pushes.iter().flat_map(|push| push.points.iter().map(move |point| (point, push)));
    let mut points = points.collect::<Vec<_>>();
    points.sort_by_key(|(point, _)| &point.name);
    for all in points.chunk_by(|(one, _), (other, _)| one.name == other.name) {
        let (name, help) = (&all[0].0.name, "Pushed by clients");
        let mut family = match name.strip_suffix("_total").filter(|_| all.iter().all(|(point, _)| point.is_counter)) {
            Some(stem) => out.counters(stem, help),
            None => out.gauges(name, help),
        };
        for (point, push) in all {
            let labels = whose(push).chain(point.labels.iter().map(|(name, value)| (&**name, value as &dyn Display)));
            family.series(&labels.collect::<Vec<_>>(), point.value);
        }
    }
    out.finish()
}
