//! Broker configs of the group coordinator: offsets, classic, consumer and streams groups.
//!
//! The `min` and `max` of a pair limit the values that a group may set for itself: see [`super::group`].
//!
//! Source: Kafka `GroupCoordinatorConfig`.

use super::prelude::*;

configs! { pub(super) static GROUPS, Kafka:
    "offsets.topic.num.partitions", Int, "50", AtLeast(1), ReadOnly, Works,
        "Number of partitions for `__consumer_offsets`. Cannot be changed after the topic is created.";
    "offsets.topic.replication.factor", Short, "3", AtLeast(1), ReadOnly, Works,
        "Replication factor for `__consumer_offsets`. The topic is not created until the cluster has that many \
         brokers.";
    "offsets.topic.segment.bytes", Int, "104857600", AtLeast(1), ReadOnly, Works,
        "Segment size of `__consumer_offsets`.";
    "offsets.topic.compression.codec", Int, "0", Any, ReadOnly, Works,
        "Compression codec for `__consumer_offsets`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    "offsets.retention.minutes", Int, "10080", AtLeast(1), ReadOnly, Works,
        "How long a group's committed offsets are retained after the group becomes empty.";
    "offsets.retention.check.interval.ms", Long, "600000", AtLeast(1), ReadOnly, Works,
        "How often the coordinator checks for expired offsets.";
    "offset.metadata.max.bytes", Int, "4096", Any, ReadOnly, Works,
        "Maximum size of the metadata attached to a committed offset.";
    "offsets.commit.timeout.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "How long an offset commit waits for replication before it times out.";
    "offsets.load.buffer.size", Int, "5242880", AtLeast(1), ReadOnly, NotNeeded,
        "Bytes read at a time when a coordinator loads its partition. Milena always reads 4 MiB.";
    "group.coordinator.rebalance.protocols", List, "classic,consumer,streams",
        NonEmptyListOf(&["consumer", "classic", "share", "streams"]), ReadOnly, Works,
        "Enabled rebalance protocols. The classic protocol cannot be disabled.";
    "group.coordinator.threads", Int, "4", AtLeast(1), ReadOnly, NotNeeded,
        "Number of group coordinator threads. Milena handles each request on the thread that reads it.";
    "group.coordinator.background.threads", Int, "2", AtLeast(1), ReadOnly, NotNeeded,
        "Number of group coordinator background threads. Milena does not use any.";
    "group.coordinator.append.linger.ms", Int, "-1", AtLeast(-1), ReadOnly, NotNeeded,
        "How long the coordinator accumulates records before writing them; -1 adapts to the load. Milena writes \
         immediately and covers all pending writes with one fsync.";
    "group.coordinator.cached.buffer.max.bytes", Int, "1048588", AtLeast(524_288), ClusterWide, NotNeeded,
        "Maximum size of a write buffer that the coordinator caches for reuse. Milena does not cache these buffers.";
    "group.min.session.timeout.ms", Int, "6000", Any, ReadOnly, Works,
        "Minimum session timeout that a classic group member can request.";
    "group.max.session.timeout.ms", Int, "1800000", Any, ReadOnly, Works,
        "Maximum session timeout that a classic group member can request.";
    "group.initial.rebalance.delay.ms", Int, "3000", Any, ReadOnly, Works,
        "How long an empty classic group waits for more members before its first rebalance.";
    "group.max.size", Int, "2147483647", AtLeast(1), ReadOnly, Works,
        "Maximum number of members in a classic group.";
    "group.consumer.session.timeout.ms", Int, "45000", AtLeast(1), ReadOnly, Works,
        "Session timeout for consumer groups. A member is removed after this long without a heartbeat.";
    "group.consumer.min.session.timeout.ms", Int, "45000", AtLeast(1), ReadOnly, Works,
        "Minimum `consumer.session.timeout.ms` that a group can set.";
    "group.consumer.max.session.timeout.ms", Int, "60000", AtLeast(1), ReadOnly, Works,
        "Maximum `consumer.session.timeout.ms` that a group can set.";
    "group.consumer.heartbeat.interval.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "Heartbeat interval for consumer group members.";
    "group.consumer.min.heartbeat.interval.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "Minimum `consumer.heartbeat.interval.ms` that a group can set.";
    "group.consumer.max.heartbeat.interval.ms", Int, "15000", AtLeast(1), ReadOnly, Works,
        "Maximum `consumer.heartbeat.interval.ms` that a group can set.";
    "group.consumer.max.size", Int, "2147483647", AtLeast(1), ReadOnly, Works,
        "Maximum number of members in a consumer group.";
    "group.consumer.assignors", List, "uniform,range", NonEmptyList, ReadOnly, Works,
        "Server-side assignors available to consumer groups. The first is the default.";
    "group.consumer.migration.policy", String, "bidirectional",
        OneOfAnyCase(&["BIDIRECTIONAL", "UPGRADE", "DOWNGRADE", "DISABLED"]), ReadOnly, Works,
        "Directions in which groups can migrate between the classic and consumer protocols.";
    "group.consumer.assignment.interval.ms", Int, "1000", AtLeast(0), ClusterWide, Works,
        "Minimum interval between assignment updates for a consumer group.";
    "group.consumer.min.assignment.interval.ms", Int, "0", AtLeast(0), ReadOnly, Works,
        "Minimum `consumer.assignment.interval.ms` that a group can set.";
    "group.consumer.max.assignment.interval.ms", Int, "15000", AtLeast(0), ReadOnly, Works,
        "Maximum `consumer.assignment.interval.ms` that a group can set.";
    "group.streams.session.timeout.ms", Int, "45000", AtLeast(1), ReadOnly, Works,
        "Session timeout for streams groups. A member is removed after this long without a heartbeat.";
    "group.streams.min.session.timeout.ms", Int, "45000", AtLeast(1), ReadOnly, Works,
        "Minimum `streams.session.timeout.ms` that a group can set.";
    "group.streams.max.session.timeout.ms", Int, "60000", AtLeast(1), ReadOnly, Works,
        "Maximum `streams.session.timeout.ms` that a group can set.";
    "group.streams.heartbeat.interval.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "Heartbeat interval for streams group members.";
    "group.streams.min.heartbeat.interval.ms", Int, "5000", AtLeast(1), ReadOnly, Works,
        "Minimum `streams.heartbeat.interval.ms` that a group can set.";
    "group.streams.max.heartbeat.interval.ms", Int, "15000", AtLeast(1), ReadOnly, Works,
        "Maximum `streams.heartbeat.interval.ms` that a group can set.";
    "group.streams.max.size", Int, "2147483647", AtLeast(1), ReadOnly, Works,
        "Maximum number of members in a streams group.";
    "group.streams.num.standby.replicas", Int, "0", AtLeast(0), ReadOnly, Works,
        "Number of standby replicas for each task in a streams group.";
    "group.streams.max.standby.replicas", Int, "2", AtLeast(0), ReadOnly, Works,
        "Maximum `streams.num.standby.replicas` that a group can set.";
    "group.streams.initial.rebalance.delay.ms", Int, "3000", AtLeast(0), ReadOnly, Works,
        "How long an empty streams group waits for more members before its first rebalance.";
    "group.streams.assignment.interval.ms", Int, "1000", AtLeast(0), ClusterWide, Works,
        "Minimum interval between assignment updates for a streams group.";
    "group.streams.min.assignment.interval.ms", Int, "0", AtLeast(0), ReadOnly, Works,
        "Minimum `streams.assignment.interval.ms` that a group can set.";
    "group.streams.max.assignment.interval.ms", Int, "15000", AtLeast(0), ReadOnly, Works,
        "Maximum `streams.assignment.interval.ms` that a group can set.";
    "group.streams.assignors", List, "sticky", NonEmptyList, ReadOnly, Works,
        "Task assignors available to streams groups.";
    "group.streams.rack.aware.assignment.tags", List, "", AnyList, ReadOnly, Works,
        "Client tags that members of a streams group should have. A member that lacks one is told so; as in Apache \
         Kafka, the `sticky` assignor ignores tags.";
    "group.streams.topology.description.plugin.class", Class, none, Any, ReadOnly, NoEffectYet,
        "Java class that stores the topology descriptions of streams groups.";
}
