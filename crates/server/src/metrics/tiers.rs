//! The remote store, under the names of Kafka's metrics (KIP-405, KIP-963).

use std::sync::Arc;

use broker::{node::Node, replicas::partition::Partition};
use http::metrics::Writer;

/// Writes all metrics of the store. A node without one has none.
pub(super) fn write(node: &Node, partitions: &[Arc<Partition>], out: &mut Writer) {
    let remote = &node.replicas.remote;
    let name = "milena_remote_storage_failure";
    let help = "1 while the remote store fails or a partition cannot be copied there, with the reason";
    let mut family = out.gauges(name, help);
    if let Some(reason) = remote.activity.failure() {
        family.series(&[("reason", &reason)], 1);
    }
    if !remote.is_on() {
        return;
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
        out.counter(&format!("kafka_server_brokertopicmetrics_{name}"), help, counter.get());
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
        out.gauge(&format!("kafka_server_brokertopicmetrics_{name}"), help, value);
    }
}
