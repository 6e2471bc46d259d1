//! Configs of groups (KIP-848, KIP-932, KIP-1071) and of client metrics subscriptions (KIP-714).
//!
//! Source: Kafka `GroupConfig`, `ClientMetricsConfigs`.

use super::prelude::*;

configs! { pub(super) static GROUP, Kafka:
    "consumer.assignment.interval.ms", Int, "1000", AtLeast(0), Resource, Works,
        "Minimum interval between assignment updates for a consumer group.",
        from [Synonym::same("group.consumer.assignment.interval.ms")];
    "consumer.heartbeat.interval.ms", Int, "5000", AtLeast(1), Resource, Works,
        "Heartbeat interval for consumer group members.",
        from [Synonym::same("group.consumer.heartbeat.interval.ms")];
    "consumer.session.timeout.ms", Int, "45000", AtLeast(1), Resource, Works,
        "Session timeout for consumer groups. A member is removed after this long without a heartbeat.",
        from [Synonym::same("group.consumer.session.timeout.ms")];
    "errors.deadletterqueue.copy.record.enable", Boolean, "false", Any, Resource, Works,
        "Whether a dead letter has the key and value of its record, in addition to the headers that identify it.";
    "errors.deadletterqueue.topic.name", String, "", Any, Resource, Works,
        "Topic for the records that a share group rejects or fails to process; empty for none. Requires \
         `share.version` 2.";
    "share.assignment.interval.ms", Int, "1000", AtLeast(0), Resource, Works,
        "Minimum interval between assignment updates for a share group.",
        from [Synonym::same("group.share.assignment.interval.ms")];
    "share.auto.offset.reset", String, "latest", OffsetReset, Resource, Works,
        "Where a share group starts on a partition: `earliest`, `latest` or `by_duration:` and an ISO 8601 \
         duration.";
    "share.delivery.count.limit", Int, "5", AtLeast(2), Resource, Works,
        "Maximum number of delivery attempts for a record.",
        from [Synonym::same("group.share.delivery.count.limit")];
    "share.heartbeat.interval.ms", Int, "5000", AtLeast(1), Resource, Works,
        "Heartbeat interval for share group members.",
        from [Synonym::same("group.share.heartbeat.interval.ms")];
    "share.isolation.level", String, "read_uncommitted",
        OneOf(&["read_committed", "read_uncommitted"]), Resource, Works,
        "Whether a share group sees records of open and aborted transactions.";
    "share.partition.max.record.locks", Int, "2000", AtLeast(100), Resource, Works,
        "Maximum number of record locks per share partition.",
        from [Synonym::same("group.share.partition.max.record.locks")];
    "share.record.lock.duration.ms", Int, "30000", AtLeast(1_000), Resource, Works,
        "How long a delivered record is locked for its consumer.",
        from [Synonym::same("group.share.record.lock.duration.ms")];
    "share.renew.acknowledge.enable", Boolean, "true", Any, Resource, Works,
        "Whether a consumer may extend its lock on a record.";
    "share.session.timeout.ms", Int, "45000", AtLeast(1), Resource, Works,
        "Session timeout for share groups. A member is removed after this long without a heartbeat.",
        from [Synonym::same("group.share.session.timeout.ms")];
    "streams.assignment.interval.ms", Int, "1000", AtLeast(0), Resource, Works,
        "Minimum interval between assignment updates for a streams group.",
        from [Synonym::same("group.streams.assignment.interval.ms")];
    "streams.assignor.name", String, "sticky", OneOf(&["sticky"]), Resource, Works,
        "Task assignor of a streams group.";
    "streams.rack.aware.assignment.tags", List, "", AnyList, Resource, Works,
        "Client tags that members of a streams group should have.",
        from [Synonym::same("group.streams.rack.aware.assignment.tags")];
    "streams.heartbeat.interval.ms", Int, "5000", AtLeast(1), Resource, Works,
        "Heartbeat interval for streams group members.",
        from [Synonym::same("group.streams.heartbeat.interval.ms")];
    "streams.initial.rebalance.delay.ms", Int, "3000", AtLeast(0), Resource, Works,
        "How long an empty streams group waits for more members before its first rebalance.",
        from [Synonym::same("group.streams.initial.rebalance.delay.ms")];
    "streams.num.standby.replicas", Int, "0", AtLeast(0), Resource, Works,
        "Number of standby replicas for each task.",
        from [Synonym::same("group.streams.num.standby.replicas")];
    "streams.session.timeout.ms", Int, "45000", AtLeast(1), Resource, Works,
        "Session timeout for streams groups. A member is removed after this long without a heartbeat.",
        from [Synonym::same("group.streams.session.timeout.ms")];
}

configs! { pub(super) static CLIENT_METRICS, Kafka:
    "interval.ms", Int, "300000", Between(100, 3_600_000), Resource, Works,
        "How often matching clients push their metrics.";
    "match", List, "", AnyList, Resource, Works,
        "Clients that the subscription applies to, as `selector=pattern` pairs; empty for all.";
    "metrics", List, "", AnyList, Resource, Works,
        "Prefixes of the requested metric names; `*` for all.";
}
