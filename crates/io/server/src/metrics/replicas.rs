//! The replicas on this broker, and how they follow their leaders.
//!
//! Source: Kafka `ReplicaManager`, `ReplicaFetcherManager`, `FetchSessionCache`.

use std::sync::Arc;

use broker::node::Node;
use http::metrics::Writer;
use replica_manager::Partition;

pub(super) fn write(node: &Node, responsive: &[Arc<Partition>], per_partition: bool, out: &mut Writer) {
    let all = node.replicas.topics.all_partitions();
    let open = all.iter().filter(|partition| partition.is_open()).collect::<Vec<_>>();
    out.gauge("kafka_server_replicamanager_partitioncount", "Partitions with a replica on this broker", open.len());
    let help = "Partitions that have waited for their disk for over a second; their other metrics are missing";
    out.gauge("milena_log_stalled_partitions", help, open.len().saturating_sub(responsive.len()));
    let led = open.iter().filter(|partition| partition.with_assigned_state(|term| term.is_leader)).count();
    out.gauge("kafka_server_replicamanager_leadercount", "Partitions that this broker leads", led);
    let offline = all.iter().filter(|partition| partition.is_offline() || partition.needs_space()).count();
    out.gauge("kafka_server_replicamanager_offlinereplicacount", "Partitions whose log is offline", offline);
    let (shrinks, expands) = node.controller_clients.alter_partition.changes();
    out.counter("kafka_server_replicamanager_isrshrinks", "ISR shrinks", shrinks);
    out.counter("kafka_server_replicamanager_isrexpands", "ISR expansions", expands);

    let (fetched, sent) = (node.replicas.fetchers.bytes.get(), node.metrics.replicated_out.get());
    out.counter("kafka_server_brokertopicmetrics_replicationbytesin", "Bytes fetched from leaders", fetched);
    out.counter("kafka_server_brokertopicmetrics_replicationbytesout", "Bytes sent to followers", sent);
    let revoked = node.replicas.fetchers.revoked.get();
    out.counter("milena_replica_revoked_offsets", "Committed offsets that a later leader does not have", revoked);
    let mut family = out.gauges("kafka_server_fetcherlagmetrics_consumerlag", "Follower lag in records");
    let mut most = None;
    for (partition, lag) in responsive.iter().filter_map(|partition| Some((partition, partition.lag()?))) {
        if per_partition {
            family.series(&[("topic", &partition.topic()), ("partition", &partition.index())], lag);
        }
        most = most.max(Some(lag));
    }
    out.gauges("kafka_server_replicafetchermanager_maxlag", "Maximum lag of this broker's followers, in records")
        .series(&[("clientId", &"Replica")], most.unwrap_or(0));

    let sessions = &node.clients.fetch_sessions;
    out.gauge("kafka_server_fetchsessioncache_numincrementalfetchsessions", "Fetch sessions", sessions.count());
    let help = "Fetch sessions evicted from the cache";
    out.counter("kafka_server_fetchsessioncache_incrementalfetchsessionevictions", help, sessions.evictions());
}
