//! Broker configs of the logs: where they are, how long they last, how they are synced and compacted.
//!
//! Most have a topic config of another name that overrides them: see [`super::topic`].
//!
//! Source: Kafka `ServerLogConfigs`, `ServerConfigs`, `CleanerConfig`, `RemoteLogManagerConfig`.

use super::prelude::*;

configs! { pub(super) static LOG, Kafka:
    "log.dirs", List, none, NonEmptyList, ReadOnly, Works,
        "Comma-separated list of log directories. Overrides `log.dir`.";
    "log.dir", List, "/tmp/kafka-logs", NonEmptyList, ReadOnly, Works,
        "Log directory to use when `log.dirs` is unset.";
    "log.dir.failure.timeout.ms", Long, "30000", AtLeast(1), ReadOnly, NotNeeded,
        "The broker shuts down if it cannot report a failed log directory to the controller within this time. Milena \
         reports failures in every heartbeat, so a broker that cannot report them is fenced.";
    "cordoned.log.dirs", List, "", AnyList, PerBroker, Works,
        "Log directories that are not assigned new partitions; `*` for all.";
    "num.partitions", Int, "1", AtLeast(1), ReadOnly, Works,
        "Default number of partitions for new topics.";
    "default.replication.factor", Int, "1", Any, ReadOnly, Works,
        "Default replication factor for new topics.";
    "auto.create.topics.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether the broker automatically creates a nonexistent topic when a client requests it.";
    "delete.topic.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether topics can be deleted.";
    "create.topic.policy.class.name", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Policy plugin class that validates topic creation.";
    "alter.config.policy.class.name", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Policy plugin class that validates config changes.";
    "message.max.bytes", Int, "1048588", AtLeast(0), ClusterWide, Works,
        "Maximum record batch size, after compression. Topic-level config: `max.message.bytes`.";
    "max.decompressed.message.bytes", Int, "2147483639", Between(1, 2_147_483_639), ClusterWide, Works,
        "Maximum size of one record in a compressed batch, after decompression.";
    "compression.type", String, "producer", OneOf(COMPRESSION_TYPES), ClusterWide, Works,
        "Compression codec for stored batches; `producer` retains the producer's codec.";
    "compression.gzip.level", Int, "-1", GzipLevel, ClusterWide, Works,
        "Compression level used when the broker compresses with gzip; -1 for gzip's own default.";
    "compression.lz4.level", Int, "9", Between(1, 17), ClusterWide, NotNeeded,
        "Has no effect: Milena's LZ4 library has only one level. Every client can read the result.";
    "compression.zstd.level", Int, "3", Between(-131_072, 22), ClusterWide, Works,
        "Compression level used when the broker compresses with zstd.";
    "log.segment.bytes", Int, "1073741824", AtLeast(1_048_576), ClusterWide, Works,
        "Size at which a new log segment is rolled.";
    "log.roll.ms", Long, none, Any, ClusterWide, Works,
        "Time after which a new segment is rolled, even if the active segment is not full. If unset, `log.roll.hours` \
         is used.";
    "log.roll.hours", Int, "168", AtLeast(1), ReadOnly, Works,
        "Time in hours after which a new segment is rolled; used when `log.roll.ms` is unset.";
    "log.roll.jitter.ms", Long, none, Any, ClusterWide, Works,
        "Maximum random jitter subtracted from the segment roll time, so that segments do not all roll at once. If \
         unset, `log.roll.jitter.hours` is used.";
    "log.roll.jitter.hours", Int, "0", AtLeast(0), ReadOnly, Works,
        "Maximum segment roll jitter in hours; used when `log.roll.jitter.ms` is unset.";
    "log.retention.ms", Long, none, Any, ClusterWide, Works,
        "How long records are retained; -1 for no limit. If unset, `log.retention.minutes` is used.";
    "log.retention.minutes", Int, none, Any, ReadOnly, Works,
        "How long records are retained, in minutes; used when `log.retention.ms` is unset. If unset, \
         `log.retention.hours` is used.";
    "log.retention.hours", Int, "168", Any, ReadOnly, Works,
        "How long records are retained, in hours; used when `log.retention.ms` and `log.retention.minutes` are unset.";
    "log.retention.bytes", Long, "-1", Any, ClusterWide, Works,
        "Maximum size of a partition before its oldest segments are deleted; -1 for no limit.";
    "log.retention.check.interval.ms", Long, "300000", AtLeast(1), ReadOnly, Works,
        "How often the broker checks for segments that are eligible for deletion.";
    "log.cleanup.policy", List, "delete", ListOf(&["compact", "delete"]), ClusterWide, Works,
        "Cleanup policy for old segments: `delete`, `compact`, both, or neither.";
    "log.index.size.max.bytes", Int, "10485760", AtLeast(4), ClusterWide, Works,
        "Maximum size of an index file; a full index rolls the segment.";
    "log.index.interval.bytes", Int, "4096", AtLeast(0), ClusterWide, Works,
        "Number of bytes of records between index entries.";
    "log.segment.delete.delay.ms", Long, "60000", AtLeast(0), ClusterWide, Works,
        "How long a deleted segment's files stay on disk.";
    "log.preallocate", Boolean, "false", Any, ClusterWide, Works,
        "Whether new segment files are preallocated at their full size.";
    "log.flush.interval.messages", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "A partition is flushed to disk after this many records.";
    "log.flush.interval.ms", Long, none, Any, ClusterWide, Works,
        "A partition is flushed to disk when its oldest unflushed record is this old. If unset, \
         `log.flush.scheduler.interval.ms` is used.";
    "log.flush.scheduler.interval.ms", Long, "9223372036854775807", Any, ReadOnly, Works,
        "How often the broker checks which partitions have to be flushed.";
    "log.flush.offset.checkpoint.interval.ms", Int, "60000", AtLeast(0), ReadOnly, Works,
        "How often log recovery points are checkpointed.";
    "log.flush.start.offset.checkpoint.interval.ms", Int, "60000", AtLeast(0), ReadOnly, NotNeeded,
        "How often log start offsets are checkpointed. Milena persists them before responding to DeleteRecords and \
         with every checkpoint.";
    "log.message.timestamp.type", String, "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide, Works,
        "Whether record timestamps are set by the producer (`CreateTime`) or the broker (`LogAppendTime`).";
    "log.message.timestamp.before.max.ms", Long, "9223372036854775807", AtLeast(0), ClusterWide, Works,
        "How far a producer's timestamp may be behind the broker's clock. Not used with LogAppendTime.";
    "log.message.timestamp.after.max.ms", Long, "3600000", AtLeast(0), ClusterWide, Works,
        "How far a producer's timestamp may be ahead of the broker's clock. Not used with LogAppendTime.";
    "log.local.retention.ms", Long, "-2", AtLeast(-2), ClusterWide, Works,
        "How long a tiered topic retains segments on local disk; -2 uses `log.retention.ms`.";
    "log.local.retention.bytes", Long, "-2", AtLeast(-2), ClusterWide, Works,
        "Bytes per partition that a tiered topic retains on local disk; -2 uses `log.retention.bytes`.";
    "log.remote.copy.lag.ms", Long, "0", AtLeast(-1), ClusterWide, Works,
        "Age at which a closed segment of a tiered topic is uploaded; -1 uses `log.local.retention.ms`.";
    "log.remote.copy.lag.bytes", Long, "-1", AtLeast(-1), ClusterWide, Works,
        "Newer bytes after which a closed segment of a tiered topic is uploaded; -1 uses `log.local.retention.bytes`.";
    "log.cleaner.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether log compaction is enabled.";
    "log.cleaner.threads", Int, "1", AtLeast(0), ClusterWide, Works,
        "Number of log cleaner threads.";
    "log.cleaner.dedupe.buffer.size", Long, "134217728", Any, ClusterWide, Works,
        "Total deduplication buffer memory across all cleaner threads. Each thread requires more than 1 MiB.";
    "log.cleaner.io.buffer.size", Int, "524288", AtLeast(0), ClusterWide, Works,
        "Memory for the I/O buffers of all cleaner threads.";
    "log.cleaner.io.buffer.load.factor", Double, "0.9", Any, ClusterWide, Works,
        "Maximum load factor of the deduplication buffer.";
    "log.cleaner.io.max.bytes.per.second", Double, "1.7976931348623157E308", Any, ClusterWide, Works,
        "Maximum bytes per second that the cleaner reads and writes.";
    "log.cleaner.backoff.ms", Long, "15000", AtLeast(0), ClusterWide, Works,
        "How long the cleaner sleeps when there is nothing to do.";
    "log.cleaner.min.cleanable.ratio", Double, "0.5", Fraction(0.0, 1.0), ClusterWide, Works,
        "Minimum ratio of uncompacted (dirty) bytes to total bytes for a log to be eligible for compaction.";
    "log.cleaner.delete.retention.ms", Long, "86400000", AtLeast(0), ClusterWide, Works,
        "How long tombstones are retained in a compacted log.";
    "log.cleaner.min.compaction.lag.ms", Long, "0", AtLeast(0), ClusterWide, Works,
        "Minimum time a record remains uncompacted.";
    "log.cleaner.max.compaction.lag.ms", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "Maximum time a record remains ineligible for compaction. The active segment is not rolled until the next \
         write.";
    "num.recovery.threads.per.data.dir", Int, "2", AtLeast(1), ClusterWide, Works,
        "Number of threads per log directory that load logs at startup and recover them after an unclean shutdown. \
         Changes take effect at the next startup.";
}
