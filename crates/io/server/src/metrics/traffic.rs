//! What clients write and read: in all topics, and in each. Dashboards add up the topics, or pick one.
//!
//! A topic that has been deleted takes its series along. Its part of the total stays.
//!
//! Source: Kafka `BrokerTopicMetrics`.

use std::sync::Arc;

use broker::node::Node;
use http::metrics::Writer;
use replica_manager::Topic;
use server_common::metrics::{Counter, TopicMetrics};

/// A counter of [`TopicMetrics`]: its name after `kafka_server_brokertopicmetrics_`, and what it counts.
type Of = (&'static str, &'static str, fn(&TopicMetrics) -> &Counter);

const COUNTERS: [Of; 7] = [
    ("bytesin", "Bytes of record batches produced", |of| &of.bytes_in),
    ("bytesout", "Bytes of record batches that consumers fetched", |of| &of.bytes_out),
    ("messagesin", "Records produced", |of| &of.messages_in),
    ("totalproducerequests", "Batches received from producers", |of| &of.produce_requests),
    ("failedproducerequests", "Batches rejected", |of| &of.produce_failures),
    ("totalfetchrequests", "Partition fetches, including those from followers", |of| &of.fetch_requests),
    ("failedfetchrequests", "Failed partition fetches", |of| &of.fetch_failures),
];

/// Writes the traffic of all topics, and of each that this broker holds.
pub(super) fn write(node: &Node, out: &mut Writer) {
    let topics: Vec<Arc<Topic>> = node.replicas.topics.all();
    for (name, help, counter) in COUNTERS {
        let mut family = out.counters(&format!("kafka_server_brokertopicmetrics_{name}"), help);
        for topic in &topics {
            family.series(&[("topic", &topic.name)], counter(&topic.traffic).get());
        }
        family.series(&[], counter(&node.metrics.traffic).get());
    }
}
