//! Broker configs of replication and of reading from replicas.
//!
//! Source: Kafka `ReplicationConfigs`, `ServerConfigs`.

use super::prelude::*;

configs! { pub(super) static REPLICATION, Kafka:
    "min.insync.replicas", Int, "1", AtLeast(1), ClusterWide, Works,
        "Minimum number of in-sync replicas required for a write with acks=all to succeed. If the ISR is smaller, the \
         write is rejected.";
    "unclean.leader.election.enable", Boolean, "false", Any, ClusterWide, Works,
        "Whether an out-of-sync replica can be elected leader, at the risk of data loss. Has no effect with a \
         replication factor of 1.";
    "fetch.max.bytes", Int, "57671680", AtLeast(1_024), ReadOnly, Works,
        "Maximum size of a fetch response, regardless of what the consumer requests.";
    "max.incremental.fetch.session.cache.slots", Int, "1000", AtLeast(0), ReadOnly, Works,
        "Maximum number of cached fetch sessions.";
    "broker.rack", String, none, Any, ReadOnly, Works,
        "The broker's rack, used for rack-aware replica placement, follower fetching and \
         `milena.min.insync.racks`.";
    "replica.lag.time.max.ms", Long, "30000", Any, ReadOnly, Works,
        "A follower that has not caught up for this long is removed from the ISR.";
    "replica.fetch.max.bytes", Int, "1048576", AtLeast(0), ReadOnly, Works,
        "Bytes that a follower requests per partition; a larger batch is still sent. Unless set, it grows up to 48 MiB \
         while a distant leader's responses are full.";
    "replica.fetch.min.bytes", Int, "1", Any, ReadOnly, Works,
        "Minimum bytes that a leader accumulates before responding to a follower fetch.";
    "replica.fetch.wait.max.ms", Int, "500", Any, ReadOnly, Works,
        "How long a leader may wait for `replica.fetch.min.bytes`. At most `replica.lag.time.max.ms`.";
    "replica.fetch.backoff.ms", Int, "1000", AtLeast(0), ReadOnly, Works,
        "How long a follower waits after a failed fetch.";
    "replica.fetch.response.max.bytes", Int, "10485760", AtLeast(0), ReadOnly, Works,
        "Maximum bytes that a follower requests in one fetch, across all partitions. Unless set, it grows up to 48 MiB \
         while a distant leader's responses are full.";
    "replica.socket.timeout.ms", Int, "30000", Any, ReadOnly, Works,
        "How long a follower waits for the leader's response. At least `replica.fetch.wait.max.ms`.";
    "replica.socket.receive.buffer.bytes", Int, "65536", Any, ReadOnly, Works,
        "SO_RCVBUF of the sockets that followers fetch with. Applied only above 4 MiB, because a fixed size disables \
         kernel autotuning.";
    "replica.high.watermark.checkpoint.interval.ms", Long, "5000", Any, ReadOnly, NotNeeded,
        "How often high watermarks are saved. Milena saves them with its other checkpoints.";
    "replica.selector.class", String, none, Any, ReadOnly, Works,
        "Set to `org.apache.kafka.common.replica.RackAwareReplicaSelector` to let consumers that set `client.rack` \
         fetch from a replica in the same rack. Otherwise, all consumers fetch from the leader.";
    "num.replica.fetchers", Int, "1", AtLeast(1), ClusterWide, Works,
        "Number of replica fetcher threads per source broker.";
    "num.replica.alter.log.dirs.threads", Int, none, Any, ReadOnly, Works,
        "Number of threads that move replicas between log directories. Defaults to the number of log directories.";
    "auto.leader.rebalance.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether leadership returns to the preferred replicas automatically.";
    "leader.imbalance.check.interval.seconds", Long, "300", AtLeast(1), ReadOnly, Works,
        "How often the controller checks for partitions that are not led by their preferred replica.";
    "controlled.shutdown.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether a broker transfers partition leadership before it shuts down.";
    "follower.fetch.last.tiered.offset.enable", Boolean, "false", Any, ClusterWide, Works,
        "Whether a new follower of a tiered topic starts at the last offset in remote storage.";
    "fetch.purgatory.purge.interval.requests", Int, "1000", Any, ReadOnly, NotNeeded,
        "Purge interval of the fetch purgatory, in requests. Milena removes completed requests immediately.";
    "producer.purgatory.purge.interval.requests", Int, "1000", Any, ReadOnly, NotNeeded,
        "Purge interval of the produce purgatory, in requests. Milena removes completed requests immediately.";
    "delete.records.purgatory.purge.interval.requests", Int, "1", Any, ReadOnly, NotNeeded,
        "Purge interval of the DeleteRecords purgatory, in requests. Milena removes completed requests immediately.";
}
