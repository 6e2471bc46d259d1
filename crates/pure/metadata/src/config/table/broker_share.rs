//! Broker configs of share groups (KIP-932) and of the coordinator that keeps their state.
//!
//! Source: Kafka `ShareGroupConfig`, `GroupCoordinatorConfig`, `ShareCoordinatorConfig`.

use super::prelude::*;

configs! { pub(super) static SHARE, Kafka:
    "group.share.session.timeout.ms", Int, "45000", AtLeast(1), ReadOnly, Works,
        "Session timeout for share groups. A member is removed after this long without a heartbeat.";
    "group.share.min.session.timeout.ms", Int, "45000", AtLeast(1), ReadOnly, Works,
        "Minimum `share.session.timeout.ms` that a group can set.";
    "group.share.max.session.timeout.ms", Int, "60000", AtLeast(1), ReadOnly, Works,
        "Maximum `share.session.timeout.ms` that a group can set.";
    "group.share.heartbeat.interval.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "Heartbeat interval for share group members.";
    "group.share.min.heartbeat.interval.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "Minimum `share.heartbeat.interval.ms` that a group can set.";
    "group.share.max.heartbeat.interval.ms", Int, "15000", AtLeast(1), ReadOnly, Works,
        "Maximum `share.heartbeat.interval.ms` that a group can set.";
    "group.share.max.size", Int, "200", Between(1, 1_000), ReadOnly, Works,
        "Maximum number of members in a share group.";
    "group.share.max.share.sessions", Int, "2000", AtLeast(1), ReadOnly, Works,
        "Maximum number of cached share sessions.";
    "group.share.assignors", List, "simple", NonEmptyList, ReadOnly, Works,
        "Assignors available to share groups. The first is the default.";
    "group.share.delivery.count.limit", Int, "5", Between(2, 10), ReadOnly, Works,
        "Maximum number of delivery attempts for a record.";
    "group.share.min.delivery.count.limit", Int, "2", Between(2, 5), ReadOnly, Works,
        "Minimum `share.delivery.count.limit` that a group can set.";
    "group.share.max.delivery.count.limit", Int, "10", Between(5, 25), ReadOnly, Works,
        "Maximum `share.delivery.count.limit` that a group can set.";
    "group.share.record.lock.duration.ms", Int, "30000", Between(1_000, 3_600_000), ReadOnly, Works,
        "How long a delivered record is locked for its consumer.";
    "group.share.min.record.lock.duration.ms", Int, "15000", Between(1_000, 30_000), ReadOnly, Works,
        "Minimum `share.record.lock.duration.ms` that a group can set.";
    "group.share.max.record.lock.duration.ms", Int, "60000", Between(30_000, 3_600_000), ReadOnly, Works,
        "Maximum `share.record.lock.duration.ms` that a group can set.";
    "group.share.partition.max.record.locks", Int, "2000", Between(100, 10_000), ReadOnly, Works,
        "Maximum number of record locks per share partition.";
    "group.share.min.partition.max.record.locks", Int, "100", Between(100, 2_000), ReadOnly, Works,
        "Minimum `share.partition.max.record.locks` that a group can set.";
    "group.share.max.partition.max.record.locks", Int, "4000", Between(2_000, 10_000), ReadOnly, Works,
        "Maximum `share.partition.max.record.locks` that a group can set.";
    "group.share.assignment.interval.ms", Int, "1000", AtLeast(0), ClusterWide, Works,
        "Minimum interval between assignment updates for a share group.";
    "group.share.min.assignment.interval.ms", Int, "0", AtLeast(0), ReadOnly, Works,
        "Minimum `share.assignment.interval.ms` that a group can set.";
    "group.share.max.assignment.interval.ms", Int, "15000", AtLeast(0), ReadOnly, Works,
        "Maximum `share.assignment.interval.ms` that a group can set.";
    "errors.deadletterqueue.topic.name.prefix", String, "dlq.", Any, ClusterWide, Works,
        "Required prefix of dead-letter topics; empty for none.";
    "errors.deadletterqueue.auto.create.topics.enable", Boolean, "false", Any, ClusterWide, Works,
        "Whether a missing dead-letter topic is created.";
    "share.coordinator.state.topic.num.partitions", Int, "50", AtLeast(1), ReadOnly, Works,
        "Number of partitions for `__share_group_state`.";
    "share.coordinator.state.topic.replication.factor", Short, "3", AtLeast(1), ReadOnly, Works,
        "Replication factor for `__share_group_state`.";
    "share.coordinator.state.topic.min.isr", Short, "2", AtLeast(1), ReadOnly, Works,
        "`min.insync.replicas` of `__share_group_state`.";
    "share.coordinator.state.topic.segment.bytes", Int, "104857600", AtLeast(1), ReadOnly, Works,
        "Segment size of `__share_group_state`.";
    "share.coordinator.state.topic.compression.codec", Int, "0", Any, ReadOnly, Works,
        "Compression codec for `__share_group_state`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    "share.coordinator.threads", Int, "1", AtLeast(1), ReadOnly, NotNeeded,
        "Number of share coordinator threads. Milena handles each request on the thread that reads it.";
    "share.coordinator.append.linger.ms", Int, "-1", AtLeast(-1), ReadOnly, NotNeeded,
        "How long the coordinator accumulates records before writing them; -1 adapts to the load. Milena writes \
         immediately and covers all pending writes with one fsync.";
    "share.coordinator.load.buffer.size", Int, "5242880", AtLeast(1), ReadOnly, NotNeeded,
        "Bytes read at a time when a coordinator loads its partition. Milena always reads 4 MiB.";
    "share.coordinator.write.timeout.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "How long a share coordinator write waits for replication before it times out.";
    "share.coordinator.snapshot.update.records.per.snapshot", Int, "500", Between(0, 500), ReadOnly, Works,
        "Number of update records between snapshots of a share partition.";
    "share.fetch.purgatory.purge.interval.requests", Int, "1000", Any, ReadOnly, NotNeeded,
        "Purge interval of the share fetch purgatory, in requests. Milena removes completed requests immediately.";
    "share.coordinator.cached.buffer.max.bytes", Int, "1048588", AtLeast(524_288), ClusterWide, NotNeeded,
        "Maximum size of a write buffer that the coordinator caches for reuse. Milena does not cache these buffers.";
}
