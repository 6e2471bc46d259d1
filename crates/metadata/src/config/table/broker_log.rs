//! Broker configs of the logs: where they are, how long they last, how they are synced and compacted.
//!
//! Most have a topic config of another name that overrides them: see [`super::topic`].
//!
//! Source: Kafka `ServerLogConfigs`, `ServerConfigs`, `CleanerConfig`, `RemoteLogManagerConfig`.

use super::prelude::*;

configs! { pub(super) static LOG, Kafka:
    "log.dirs", List, none, NonEmptyList, ReadOnly, Works,
        "The directories of the logs, separated by commas; replaces `log.dir`.";
    "log.dir", List, "/tmp/kafka-logs", NonEmptyList, ReadOnly, Works,
        "The directory of the logs when `log.dirs` is unset.";
    "log.dir.failure.timeout.ms", Long, "30000", AtLeast(1), ReadOnly, NotNeeded,
        "The broker stops if it cannot report a failed directory to the controller within this time. Milena reports \
         it with each heartbeat, so a broker that cannot is fenced.";
    "cordoned.log.dirs", List, "", AnyList, PerBroker, Works,
        "Log directories that get no new partitions; `*` for all.";
    "num.partitions", Int, "1", AtLeast(1), ReadOnly, Works,
        "Partitions of a new topic, unless the client says how many.";
    "default.replication.factor", Int, "1", Any, ReadOnly, Works,
        "Replicas of a new topic, unless the client says how many.";
    "auto.create.topics.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether the broker creates an unknown topic when a client asks for it.";
    "delete.topic.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether topics can be deleted.";
    "create.topic.policy.class.name", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class that may refuse the creation of a topic.";
    "alter.config.policy.class.name", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class that may refuse a change of configs.";
    "message.max.bytes", Int, "1048588", AtLeast(0), ClusterWide, Works,
        "The largest record batch accepted, after compression. Topic: `max.message.bytes`.";
    "compression.type", String, "producer", OneOf(COMPRESSION_TYPES), ClusterWide, Works,
        "The codec in which batches are stored; `producer` keeps what the producer chose.";
    "compression.gzip.level", Int, "-1", GzipLevel, ClusterWide, Works,
        "Level used when the broker compresses with gzip; -1 for gzip's own default.";
    "compression.lz4.level", Int, "9", Between(1, 17), ClusterWide, NotNeeded,
        "Has no effect: Milena's LZ4 library has only one level. Every client can read the result.";
    "compression.zstd.level", Int, "3", Between(-131_072, 22), ClusterWide, Works,
        "Level used when the broker compresses with zstd.";
    "log.segment.bytes", Int, "1073741824", AtLeast(1_048_576), ClusterWide, Works,
        "Size at which a segment is closed and the next one is started.";
    "log.roll.ms", Long, none, Any, ClusterWide, Works,
        "Age at which a segment is closed even when it is not full. Unset: `log.roll.hours`.";
    "log.roll.hours", Int, "168", AtLeast(1), ReadOnly, Works,
        "Age in hours at which a segment is closed; used when `log.roll.ms` is unset.";
    "log.roll.jitter.ms", Long, none, Any, ClusterWide, Works,
        "A random time up to this is subtracted from a segment's age limit, so that segments do not all roll at \
         once. Unset: `log.roll.jitter.hours`.";
    "log.roll.jitter.hours", Int, "0", AtLeast(0), ReadOnly, Works,
        "The jitter in hours; used when `log.roll.jitter.ms` is unset.";
    "log.retention.ms", Long, none, Any, ClusterWide, Works,
        "How long records are kept; -1 forever. Unset: `log.retention.minutes`.";
    "log.retention.minutes", Int, none, Any, ReadOnly, Works,
        "How long records are kept, in minutes; used when `log.retention.ms` is unset. Unset: \
         `log.retention.hours`.";
    "log.retention.hours", Int, "168", Any, ReadOnly, Works,
        "How long records are kept, in hours; used when neither the ms nor the minutes are set.";
    "log.retention.bytes", Long, "-1", Any, ClusterWide, Works,
        "Bytes kept per partition before its oldest segments are deleted; -1 for no limit.";
    "log.retention.check.interval.ms", Long, "300000", AtLeast(1), ReadOnly, Works,
        "How often segments are checked against retention.";
    "log.cleanup.policy", List, "delete", ListOf(&["compact", "delete"]), ClusterWide, Works,
        "What happens to old segments: `delete` them, `compact` them, both, or neither.";
    "log.index.size.max.bytes", Int, "10485760", AtLeast(4), ClusterWide, Works,
        "The largest size of an index file; a full index rolls the segment.";
    "log.index.interval.bytes", Int, "4096", AtLeast(0), ClusterWide, Works,
        "Bytes of records between two entries of an index.";
    "log.segment.delete.delay.ms", Long, "60000", AtLeast(0), ClusterWide, Works,
        "How long a deleted segment's files stay on disk.";
    "log.preallocate", Boolean, "false", Any, ClusterWide, Works,
        "Whether the file of a new segment is allocated at its full size.";
    "log.flush.interval.messages", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "A partition is synced to disk after this many records.";
    "log.flush.interval.ms", Long, none, Any, ClusterWide, Works,
        "A partition is synced to disk when its oldest unsynced record is this old. Unset: \
         `log.flush.scheduler.interval.ms`.";
    "log.flush.scheduler.interval.ms", Long, "9223372036854775807", Any, ReadOnly, Works,
        "How often the broker checks which partitions have to be synced.";
    "log.flush.offset.checkpoint.interval.ms", Int, "60000", AtLeast(0), ReadOnly, Works,
        "How often the recovery points are saved.";
    "log.flush.start.offset.checkpoint.interval.ms", Int, "60000", AtLeast(0), ReadOnly, NotNeeded,
        "How often the log start offsets are saved. Milena saves them before it answers DeleteRecords, and with its \
         checkpoints.";
    "log.message.timestamp.type", String, "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide, Works,
        "Who sets the timestamps of records: the producer (`CreateTime`) or the broker (`LogAppendTime`).";
    "log.message.timestamp.before.max.ms", Long, "9223372036854775807", AtLeast(0), ClusterWide, Works,
        "How far a producer's timestamp may be behind the broker's clock. Not used with LogAppendTime.";
    "log.message.timestamp.after.max.ms", Long, "3600000", AtLeast(0), ClusterWide, Works,
        "How far a producer's timestamp may be ahead of the broker's clock. Not used with LogAppendTime.";
    "log.local.retention.ms", Long, "-2", AtLeast(-2), ClusterWide, Works,
        "How long tiered segments also stay on the local disk; -2 for as long as `log.retention.ms`.";
    "log.local.retention.bytes", Long, "-2", AtLeast(-2), ClusterWide, Works,
        "Bytes of tiered segments that also stay on the local disk; -2 for as many as `log.retention.bytes`.";
    "log.cleaner.enable", Boolean, "true", Any, ReadOnly, Works,
        "Whether compaction runs.";
    "log.cleaner.threads", Int, "1", AtLeast(0), ClusterWide, Works,
        "Threads that compact logs.";
    "log.cleaner.dedupe.buffer.size", Long, "134217728", Any, ClusterWide, Works,
        "Memory for the key maps of all cleaner threads; each thread needs more than 1 MiB.";
    "log.cleaner.io.buffer.size", Int, "524288", AtLeast(0), ClusterWide, Works,
        "Memory for the I/O buffers of all cleaner threads.";
    "log.cleaner.io.buffer.load.factor", Double, "0.9", Any, ClusterWide, Works,
        "How full a key map may get.";
    "log.cleaner.io.max.bytes.per.second", Double, "1.7976931348623157E308", Any, ClusterWide, Works,
        "The most bytes per second that the cleaner reads and writes.";
    "log.cleaner.backoff.ms", Long, "15000", AtLeast(0), ClusterWide, Works,
        "How long the cleaner sleeps when there is nothing to do.";
    "log.cleaner.min.cleanable.ratio", Double, "0.5", Fraction(0.0, 1.0), ClusterWide, Works,
        "A log is compacted once this share of it has not been compacted yet.";
    "log.cleaner.delete.retention.ms", Long, "86400000", AtLeast(0), ClusterWide, Works,
        "How long tombstones stay in a compacted log.";
    "log.cleaner.min.compaction.lag.ms", Long, "0", AtLeast(0), ClusterWide, Works,
        "Compaction does not remove a record before this age.";
    "log.cleaner.max.compaction.lag.ms", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "At this age a record is due for compaction. The newest segment waits for the next write.";
    "num.recovery.threads.per.data.dir", Int, "2", AtLeast(1), ClusterWide, Works,
        "Threads that open the logs of one directory after a start, and recover them if the last run did not stop \
         cleanly. A change takes effect at the next start.";
}
