//! The remote store, under the names of Kafka's metrics (KIP-405, KIP-963).

use std::{fmt, sync::Arc};

use broker::{
    node::Node,
    replicas::{
        partition::Partition,
        remote::forecast::{Failure, forecast},
    },
};
use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};
use protocol::types::Monotonic;

use super::coordinators::label;

/// A line about what is wrong with the store; empty if nothing is.
pub(super) fn warning(node: &Node, now: Monotonic) -> String {
    let Some(Failure { reason, left, .. }) = node.replicas.remote.failure(now) else { return String::new() };
    let left = left.map(|left| format!(" ({})", forecast(left))).unwrap_or_default();
    format!("warning: the remote store fails: {reason}{left}\n")
}

/// Writes all metrics of the store. A node without one has none.
pub(super) fn encode(
    node: &Node,
    partitions: &[Arc<Partition>],
    encoder: &mut DescriptorEncoder<'_>,
) -> Result<(), fmt::Error> {
    let remote = &node.replicas.remote;
    let name = "milena_remote_storage_failure";
    let help = "1 while the remote store fails or a partition cannot be copied there, with the reason";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    if let Some(reason) = remote.activity.failure() {
        ConstGauge::new(1_i64).encode(family.encode_family(&[("reason", label(&reason))])?)?;
    }
    if !remote.is_on() {
        return Ok(());
    }
    let done = &remote.activity;
    for (name, help, counter) in [
        ("remotecopyrequests", "Segments copied to the remote store", &done.copies),
        ("remotecopybytes", "Their bytes", &done.copied_bytes),
        ("remotecopyerrors", "Copies that failed", &done.copy_errors),
        ("remotefetchrequests", "Reads of records in the remote store", &done.reads),
        ("remotefetchbytes", "Bytes of those records", &done.read_bytes),
        ("remotefetcherrors", "Reads that failed", &done.read_errors),
        ("remotedeleterequests", "Copies deleted from the remote store", &done.deletions),
        ("remotedeleteerrors", "Deletions that failed", &done.deletion_errors),
    ] {
        let name = format!("kafka_server_brokertopicmetrics_{name}");
        let metric = ConstCounter::new(counter.get());
        metric.encode(encoder.encode_descriptor(&name, help, None, MetricType::Counter)?)?;
    }
    let tiered = partitions.iter().filter(|partition| partition.config().remote.is_some() && partition.is_led());
    let values = tiered.map(|partition| {
        let ((behind, bytes_behind), (copies, bytes)) = (partition.copy_lag(), remote.size(partition.key()));
        [behind as u64, bytes_behind, copies as u64, bytes]
    });
    let sums = values.fold([0; 4], |sums: [u64; 4], values| std::array::from_fn(|i| sums[i] + values[i]));
    for ((name, help), value) in [
        ("remotecopylagsegments", "Complete segments that are not in the remote store yet"),
        ("remotecopylagbytes", "Their bytes"),
        ("remotelogmetadatacount", "Copies in the remote store"),
        ("remotelogsizebytes", "Their bytes"),
    ]
    .into_iter()
    .zip(sums)
    {
        let name = format!("kafka_server_brokertopicmetrics_{name}");
        let metric = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
        metric.encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?;
    }
    Ok(())
}
