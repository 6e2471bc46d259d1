//! Broker configs of replication and of reading from replicas.
//!
//! Source: Kafka `ReplicationConfigs`, `ServerConfigs`.

use super::prelude::*;

configs! { pub(super) static REPLICATION, Kafka:
    "min.insync.replicas", Int, "1", AtLeast(1), ClusterWide, Works,
        "Replicas that must have a record before a producer with acks=all gets its answer. With fewer replicas in \
         sync, the record is refused.";
    "unclean.leader.election.enable", Boolean, "false", Any, ClusterWide, Works,
        "Whether a replica out of sync may become leader, at the risk of losing records. Has no effect while every \
         partition has one replica.";
    "fetch.max.bytes", Int, "57671680", AtLeast(1_024), ReadOnly, Works,
        "The most bytes in the answer to a fetch, whatever the consumer requests.";
    "max.incremental.fetch.session.cache.slots", Int, "1000", AtLeast(0), ReadOnly, Works,
        "Fetch sessions kept at a time.";
    "broker.rack", String, none, Any, ReadOnly, Works,
        "The broker's rack, used to place replicas and to let consumers read from a nearby one.";
    "replica.lag.time.max.ms", Long, "30000", Any, ReadOnly, Works,
        "A follower that has not caught up for this long leaves the ISR.";
    "replica.fetch.max.bytes", Int, "1048576", AtLeast(0), ReadOnly, Works,
        "Bytes that a follower requests per partition; a larger batch is still sent.";
    "replica.fetch.min.bytes", Int, "1", Any, ReadOnly, Works,
        "Bytes that a leader collects before it answers a follower.";
    "replica.fetch.wait.max.ms", Int, "500", Any, ReadOnly, Works,
        "How long a leader may wait for those bytes. At most `replica.lag.time.max.ms`.";
    "replica.fetch.backoff.ms", Int, "1000", AtLeast(0), ReadOnly, Works,
        "How long a follower waits after a failed fetch.";
    "replica.fetch.response.max.bytes", Int, "10485760", AtLeast(0), ReadOnly, Works,
        "Bytes that a follower requests in total.";
    "replica.socket.timeout.ms", Int, "30000", Any, ReadOnly, Works,
        "How long a follower waits for the leader's answer. At least `replica.fetch.wait.max.ms`.";
    "replica.socket.receive.buffer.bytes", Int, "65536", Any, ReadOnly, Works,
        "SO_RCVBUF of the sockets that followers fetch with. It counts only above 4 MiB, because a fixed size ends \
         the kernel's own tuning.";
    "replica.high.watermark.checkpoint.interval.ms", Long, "5000", Any, ReadOnly, NotNeeded,
        "How often high watermarks are saved. Milena saves them with its other checkpoints.";
    "replica.selector.class", String, none, Any, ReadOnly, Works,
        "Set it to `org.apache.kafka.common.replica.RackAwareReplicaSelector` to send consumers that name their rack \
         (`client.rack`) to a replica there. With another class or none, all read from the leader.";
    "num.replica.fetchers", Int, "1", AtLeast(1), ClusterWide, Works,
        "Fetcher threads for each broker from which this one replicates.";
    "num.replica.alter.log.dirs.threads", Int, none, Any, ReadOnly, Works,
        "Threads that move replicas between log directories; unset: as many as there are directories.";
    "auto.leader.rebalance.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether leadership returns to the preferred replicas automatically.";
    "leader.imbalance.check.interval.seconds", Long, "300", AtLeast(1), ReadOnly, Works,
        "How often the controller looks for leaders that are not the preferred ones.";
    "controlled.shutdown.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether a broker hands over its partitions before it stops.";
    "follower.fetch.last.tiered.offset.enable", Boolean, "false", Any, ClusterWide, Works,
        "Whether a new follower of a tiered topic starts at the last offset that is in the remote tier.";
    "fetch.purgatory.purge.interval.requests", Int, "1000", Any, ReadOnly, NotNeeded,
        "Waiting fetches after which finished ones are removed. Milena removes them at once.";
    "producer.purgatory.purge.interval.requests", Int, "1000", Any, ReadOnly, NotNeeded,
        "Waiting produces after which finished ones are removed. Milena removes them at once.";
    "delete.records.purgatory.purge.interval.requests", Int, "1", Any, ReadOnly, NotNeeded,
        "Waiting DeleteRecords after which finished ones are removed. Milena removes them at once.";
}
