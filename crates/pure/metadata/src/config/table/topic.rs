//! Topic configs, each with the broker configs it falls back to.
//!
//! The order of the broker configs counts: the first that is set wins, and hours and minutes become milliseconds.
//!
//! Source: Kafka `LogConfig`, `TopicConfig`, `ServerTopicConfigSynonyms`.

use super::prelude::*;

configs! { pub(super) static TOPIC, Kafka:
    "cleanup.policy", List, "delete", ListOf(&["compact", "delete"]), Resource, Works,
        "Cleanup policy for old segments: `delete`, `compact`, both, or neither.",
        from [Synonym::same("log.cleanup.policy")];
    "compression.gzip.level", Int, "-1", GzipLevel, Resource, Works,
        "Compression level used when the broker compresses with gzip; -1 for gzip's own default.",
        from [Synonym::same("compression.gzip.level")];
    "compression.lz4.level", Int, "9", Between(1, 17), Resource, NotNeeded,
        "Has no effect: Milena's LZ4 library has only one level. Every client can read the result.",
        from [Synonym::same("compression.lz4.level")];
    "compression.type", String, "producer", OneOf(COMPRESSION_TYPES), Resource, Works,
        "Compression codec for stored batches; `producer` retains the producer's codec.",
        from [Synonym::same("compression.type")];
    "compression.zstd.level", Int, "3", Between(-131_072, 22), Resource, Works,
        "Compression level used when the broker compresses with zstd.",
        from [Synonym::same("compression.zstd.level")];
    "delete.retention.ms", Long, "86400000", AtLeast(0), Resource, Works,
        "How long tombstones are retained in a compacted log.",
        from [Synonym::same("log.cleaner.delete.retention.ms")];
    "errors.deadletterqueue.group.enable", Boolean, "false", Any, Resource, Works,
        "Whether share groups may write dead letters to this topic.";
    "file.delete.delay.ms", Long, "60000", AtLeast(0), Resource, Works,
        "How long a deleted segment's files stay on disk.",
        from [Synonym::same("log.segment.delete.delay.ms")];
    "flush.messages", Long, "9223372036854775807", AtLeast(1), Resource, Works,
        "A partition is flushed to disk after this many records.",
        from [Synonym::same("log.flush.interval.messages")];
    "flush.ms", Long, "9223372036854775807", AtLeast(0), Resource, Works,
        "A partition is flushed to disk when its oldest unflushed record is this old.",
        from [
            Synonym::same("log.flush.interval.ms"),
            Synonym::same("log.flush.scheduler.interval.ms"),
        ];
    "follower.replication.throttled.replicas", List, "", ThrottledReplicas, Resource, Works,
        "Followers whose replication traffic is throttled, as `partition:broker` pairs; `*` for all.";
    "index.interval.bytes", Int, "4096", AtLeast(0), Resource, Works,
        "Number of bytes of records between index entries.",
        from [Synonym::same("log.index.interval.bytes")];
    "leader.replication.throttled.replicas", List, "", ThrottledReplicas, Resource, Works,
        "Leaders whose replication traffic is throttled, as `partition:broker` pairs; `*` for all.";
    "local.retention.bytes", Long, "-2", AtLeast(-2), Resource, Works,
        "Bytes per partition that a tiered topic retains on local disk; -2 uses `retention.bytes`.",
        from [Synonym::same("log.local.retention.bytes")];
    "local.retention.ms", Long, "-2", AtLeast(-2), Resource, Works,
        "How long a tiered topic retains segments on local disk; -2 uses `retention.ms`.",
        from [Synonym::same("log.local.retention.ms")];
    "max.compaction.lag.ms", Long, "9223372036854775807", AtLeast(1), Resource, Works,
        "Maximum time a record remains ineligible for compaction. The active segment is not rolled until the next \
         write.",
        from [Synonym::same("log.cleaner.max.compaction.lag.ms")];
    "max.message.bytes", Int, "1048588", AtLeast(0), Resource, Works,
        "Maximum record batch size, after compression.",
        from [Synonym::same("message.max.bytes")];
    "max.decompressed.message.bytes", Int, "2147483639", Between(1, 2_147_483_639), Resource, Works,
        "Maximum size of one record in a compressed batch, after decompression. Any other value than the default makes \
         leaders decompress every batch. Stored records are not affected.",
        from [Synonym::same("max.decompressed.message.bytes")];
    "message.timestamp.after.max.ms", Long, "3600000", AtLeast(0), Resource, Works,
        "How far a producer's timestamp may be ahead of the broker's clock. Not used with LogAppendTime.",
        from [Synonym::same("log.message.timestamp.after.max.ms")];
    "message.timestamp.before.max.ms", Long, "9223372036854775807", AtLeast(0), Resource, Works,
        "How far a producer's timestamp may be behind the broker's clock. Not used with LogAppendTime.",
        from [Synonym::same("log.message.timestamp.before.max.ms")];
    "message.timestamp.type", String, "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), Resource, Works,
        "Whether record timestamps are set by the producer (`CreateTime`) or the broker (`LogAppendTime`).",
        from [Synonym::same("log.message.timestamp.type")];
    "min.cleanable.dirty.ratio", Double, "0.5", Fraction(0.0, 1.0), Resource, Works,
        "Minimum ratio of uncompacted (dirty) bytes to total bytes for a log to be eligible for compaction.",
        from [Synonym::same("log.cleaner.min.cleanable.ratio")];
    "min.compaction.lag.ms", Long, "0", AtLeast(0), Resource, Works,
        "Minimum time a record remains uncompacted.",
        from [Synonym::same("log.cleaner.min.compaction.lag.ms")];
    "min.insync.replicas", Int, "1", AtLeast(1), Resource, Works,
        "Minimum number of in-sync replicas required for a write with acks=all to succeed. If the ISR is smaller, the \
         write is rejected.",
        from [Synonym::same("min.insync.replicas")];
    "preallocate", Boolean, "false", Any, Resource, Works,
        "Whether new segment files are preallocated at their full size.",
        from [Synonym::same("log.preallocate")];
    "remote.copy.lag.bytes", Long, "-1", AtLeast(-1), Resource, Works,
        "A closed segment is uploaded once this many bytes follow it, or after `remote.copy.lag.ms`; -1 uses \
         `local.retention.bytes`.",
        from [Synonym::same("log.remote.copy.lag.bytes")];
    "remote.copy.lag.ms", Long, "0", AtLeast(-1), Resource, Works,
        "A closed segment is uploaded once its newest record is this old, or after `remote.copy.lag.bytes`; -1 uses \
         `local.retention.ms`.",
        from [Synonym::same("log.remote.copy.lag.ms")];
    "remote.log.copy.disable", Boolean, "false", Any, Resource, Works,
        "Whether a tiered topic stops uploading segments.";
    "remote.log.delete.on.disable", Boolean, "false", Any, Resource, Works,
        "Whether disabling tiered storage deletes the topic's remote segments.";
    "remote.storage.enable", Boolean, "false", Any, Resource, Works,
        "Whether tiered storage is enabled for the topic.";
    "retention.bytes", Long, "-1", Any, Resource, Works,
        "Maximum size of a partition before its oldest segments are deleted; -1 for no limit.",
        from [Synonym::same("log.retention.bytes")];
    "retention.ms", Long, "604800000", AtLeast(-1), Resource, Works,
        "How long records are retained; -1 for no limit.",
        from [
            Synonym::same("log.retention.ms"),
            Synonym::minutes("log.retention.minutes"),
            Synonym::hours("log.retention.hours"),
        ];
    "segment.bytes", Int, "1073741824", AtLeast(1_048_576), Resource, Works,
        "Size at which a new log segment is rolled.",
        from [Synonym::same("log.segment.bytes")];
    "segment.index.bytes", Int, "10485760", AtLeast(4), Resource, Works,
        "Maximum size of an index file; a full index rolls the segment.",
        from [Synonym::same("log.index.size.max.bytes")];
    "segment.jitter.ms", Long, "0", AtLeast(0), Resource, Works,
        "Maximum random jitter subtracted from the segment roll time, so that segments do not all roll at once.",
        from [Synonym::same("log.roll.jitter.ms"), Synonym::hours("log.roll.jitter.hours")];
    "segment.ms", Long, "604800000", AtLeast(1), Resource, Works,
        "Time after which a new segment is rolled, even if the active segment is not full.",
        from [Synonym::same("log.roll.ms"), Synonym::hours("log.roll.hours")];
    "unclean.leader.election.enable", Boolean, "false", Any, Resource, Works,
        "Whether an out-of-sync replica can be elected leader, at the risk of data loss. Has no effect with a \
         replication factor of 1.",
        from [Synonym::same("unclean.leader.election.enable")];
}
