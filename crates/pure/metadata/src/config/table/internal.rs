//! Configs that DescribeConfigs shows only if they are set: Kafka's internal ones, most of them for its tests, and the
//! three replication rates, which exist only as dynamic configs.
//!
//! Source: Kafka `defineInternal` in the classes of the other tables; `QuotaConfig.brokerQuotaConfigs`.

use super::prelude::*;

configs! { pub(super) static INTERNAL, Internal:
    "remote.log.index.file.cache.ttl.ms", Long, "900000", AtLeast(-1), ReadOnly, NotNeeded,
        "How long an unused remote segment index stays cached. Milena closes unused remote segments automatically.";
    "remote.log.manager.task.retry.backoff.ms", Long, "500", AtLeast(1), ReadOnly, NotNeeded,
        "Initial backoff after a failed remote log task. Also unused in Apache Kafka.";
    "remote.log.manager.task.retry.backoff.max.ms", Long, "30000", AtLeast(1), ReadOnly, NotNeeded,
        "Maximum backoff after a failed remote log task. Also unused in Apache Kafka.";
    "remote.log.manager.task.retry.jitter", Double, "0.2", Fraction(0.0, 0.5), ReadOnly, NotNeeded,
        "Random jitter for the remote log task backoff. Also unused in Apache Kafka.";
    "unstable.api.versions.enable", Boolean, "false", Any, ReadOnly, Works,
        "Whether unstable API versions are enabled.";
    "unstable.feature.versions.enable", Boolean, "false", Any, ReadOnly, Works,
        "Whether unstable feature versions are enabled.";
    "controller.performance.sample.period.ms", Long, "60000", AtLeast(100), ReadOnly, NotNeeded,
        "How often the controller logs how long its events take. Milena exposes these timings as metrics.";
    "controller.performance.always.log.threshold.ms", Long, "2000", AtLeast(0), ReadOnly, NotNeeded,
        "Controller events longer than this are always logged. Milena exposes these timings as metrics.";
    "server.max.startup.time.ms", Long, "9223372036854775807", AtLeast(0), ReadOnly, NotNeeded,
        "Maximum startup time. Milena waits indefinitely and logs what it is waiting for.";
    "internal.metadata.log.segment.bytes", Int, none, Any, ReadOnly, NotNeeded,
        "Segment size of the metadata log, without its minimum; for tests.";
    "internal.metadata.max.batch.size.in.bytes", Int, "8388608", Any, ReadOnly, NotNeeded,
        "Maximum batch size of the metadata log; for tests.";
    "internal.metadata.delete.delay.millis", Long, "60000", Any, ReadOnly, NotNeeded,
        "How long deleted files of the metadata log are kept; for tests.";
    "unclean.leader.election.interval.ms", Long, "300000", AtLeast(1), ReadOnly, Works,
        "How often the controller checks for partitions that need an unclean election.";
    "group.consumer.regex.refresh.interval.ms", Int, "600000", AtLeast(10_000), ReadOnly, NotNeeded,
        "How often regular expression subscriptions are refreshed. Milena refreshes them whenever a topic is created \
         or deleted.";
    "group.share.initialize.retry.interval.ms", Int, "30000", AtLeast(1), ReadOnly, Works,
        "How long to wait before the initialization of a share partition is retried.";
    "group.consumer.assignor.offload.enable", Boolean, "true", Any, ClusterWide, NotNeeded,
        "Whether a background thread computes assignments. Milena computes them on the request's thread.";
    "group.share.assignor.offload.enable", Boolean, "true", Any, ClusterWide, NotNeeded,
        "Whether a background thread computes assignments. Milena computes them on the request's thread.";
    "group.streams.assignor.offload.enable", Boolean, "true", Any, ClusterWide, NotNeeded,
        "Whether a background thread computes assignments. Milena computes them on the request's thread.";
    "group.streams.acceptable.recovery.lag", Long, "10000", AtLeast(0), ReadOnly, Works,
        "Changelog lag up to which a member of a streams group counts as caught up.";
    "group.streams.task.offset.interval.ms", Int, "60000", AtLeast(1), ReadOnly, Works,
        "How often members of a streams group report their changelog offsets.";
    "group.streams.min.task.offset.interval.ms", Int, "15000", AtLeast(1), ReadOnly, Works,
        "Minimum `streams.task.offset.interval.ms` that a group can set.";
    "group.streams.num.warmup.replicas", Int, "2", AtLeast(0), ReadOnly, NotNeeded,
        "Maximum number of warm-up tasks. Like Apache Kafka 4.4, Milena assigns none.";
    "group.streams.max.warmup.replicas", Int, "20", AtLeast(0), ReadOnly, Works,
        "Maximum `streams.num.warmup.replicas` that a group can set.";
    "log.initial.task.delay.ms", Long, "30000", AtLeast(0), ReadOnly, NotNeeded,
        "Delay after startup before background log tasks begin. Milena staggers these tasks automatically.";
    "group.share.persister.class.name", String, "org.apache.kafka.server.share.persister.DefaultStatePersister",
        Any, ReadOnly, Works,
        "Class that stores the state of share groups; nothing is stored if it is empty.";
    "group.share.dlq.manager.class.name", String, "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager",
        Any, ReadOnly, WouldBreakAPromise,
        "Class that writes the dead letters of share groups.";
    "share.coordinator.state.topic.prune.interval.ms", Int, "300000", AtLeast(1), ReadOnly, Works,
        "How often obsolete records of the share state are deleted.";
    "share.coordinator.cold.partition.snapshot.interval.ms", Int, "300000", AtLeast(1), ReadOnly, Works,
        "How often idle share partitions are snapshotted.";
    "producer.id.expiration.check.interval.ms", Int, "600000", AtLeast(1), ReadOnly, NotNeeded,
        "How often expired producer IDs are removed. Milena removes them at every retention check.";
    "leader.replication.throttled.rate", Long, "9223372036854775807", AtLeast(0), ClusterWide, Works,
        "Maximum bytes per second that this leader sends to throttled replicas.";
    "follower.replication.throttled.rate", Long, "9223372036854775807", AtLeast(0), ClusterWide, Works,
        "Maximum bytes per second that throttled replicas on this broker fetch.";
    "replica.alter.log.dirs.io.max.bytes.per.second", Long, "9223372036854775807", AtLeast(0), ClusterWide, Works,
        "Maximum bytes per second moved between log directories.";
}

configs! { pub(super) static TOPIC, Internal:
    "internal.segment.bytes", Int, none, AtLeast(1), Resource, Works,
        "Size of a segment, without the minimum of `segment.bytes`; for tests.";
}

configs! { pub(super) static GROUP, Internal:
    "consumer.assignor.offload.enable", Boolean, "true", Any, Resource, NotNeeded,
        "Whether a background thread computes assignments. Milena computes them on the request's thread.";
    "share.assignor.offload.enable", Boolean, "true", Any, Resource, NotNeeded,
        "Whether a background thread computes assignments. Milena computes them on the request's thread.";
    "streams.assignor.offload.enable", Boolean, "true", Any, Resource, NotNeeded,
        "Whether a background thread computes assignments. Milena computes them on the request's thread.";
    "streams.acceptable.recovery.lag", Long, "10000", AtLeast(0), Resource, Works,
        "Changelog lag up to which a member of a streams group counts as caught up.",
        from [Synonym::same("group.streams.acceptable.recovery.lag")];
    "streams.task.offset.interval.ms", Int, "60000", AtLeast(1), Resource, Works,
        "How often members of a streams group report their changelog offsets.",
        from [Synonym::same("group.streams.task.offset.interval.ms")];
    "streams.num.warmup.replicas", Int, "2", AtLeast(0), Resource, NotNeeded,
        "Maximum number of warm-up tasks. Like Apache Kafka 4.4, Milena assigns none.",
        from [Synonym::same("group.streams.num.warmup.replicas")];
}
