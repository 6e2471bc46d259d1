//! The remote store, under the names of Kafka's metrics (KIP-405, KIP-963).

use std::sync::Arc;

use broker::node::Node;
use http::metrics::Writer;
use replica_manager::{Partition, RemoteLog};

/// Writes all metrics of the store. A node without one has none.
pub(super) fn write(node: &Node, partitions: &[Arc<Partition>], out: &mut Writer) {
    let remote = &node.remote;
    let name = "milena_remote_storage_failure";
    let help = "1 while remote storage is failing or a partition cannot be uploaded, labeled with the reason";
    let mut family = out.gauges(name, help);
    if let Some(reason) = remote.activity.failure() {
        family.series(&[("reason", &reason)], 1);
    }
    if !remote.is_enabled() {
        return;
    }
    let done = &remote.activity;
    for (name, help, counter) in [
        ("remotecopyrequests", "Segments uploaded to remote storage", &done.copies),
        ("remotecopybytes", "Bytes uploaded to remote storage", &done.copied_bytes),
        ("remotecopyerrors", "Failed uploads to remote storage", &done.copy_errors),
        ("remotefetchrequests", "Reads from remote storage", &done.reads),
        ("remotefetchbytes", "Bytes read from remote storage", &done.read_bytes),
        ("remotefetcherrors", "Failed reads from remote storage", &done.read_errors),
        ("remotedeleterequests", "Remote segments deleted", &done.deletions),
        ("remotedeleteerrors", "Failed deletions of remote segments", &done.deletion_errors),
    ] {
        out.counter(&format!("kafka_server_brokertopicmetrics_{name}"), help, counter.get());
    }
    let help = "Bytes of remote segments that the scrubber read";
    out.counter("milena_remote_scrubber_bytes", help, done.scrubbed_bytes.get());
    let tiered = partitions.iter().filter(|partition| partition.config().remote.is_some() && partition.is_leader());
    let values = tiered.map(|partition| {
        let ((behind, bytes_behind), (copies, bytes)) = (partition.copy_lag(), remote.size(partition.key()));
        [behind as u64, bytes_behind, copies as u64, bytes]
    });
    let sums = values.fold([0; 4], |sums: [u64; 4], values| std::array::from_fn(|i| sums[i] + values[i]));
    for ((name, help), value) in [
        ("remotecopylagsegments", "Closed segments that are not uploaded yet"),
        ("remotecopylagbytes", "Bytes in closed segments that are not uploaded yet"),
        ("remotelogmetadatacount", "Segments in remote storage"),
        ("remotelogsizebytes", "Bytes in remote storage"),
    ]
    .into_iter()
    .zip(sums)
    {
        out.gauge(&format!("kafka_server_brokertopicmetrics_{name}"), help, value);
    }
}
