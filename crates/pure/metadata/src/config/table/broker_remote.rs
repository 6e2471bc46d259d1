//! Broker configs of tiered storage (KIP-405).
//!
//! Source: Kafka `RemoteLogManagerConfig`.

use super::prelude::*;

configs! { pub(super) static REMOTE, Kafka:
    "remote.log.storage.system.enable", Boolean, "false", Any, ReadOnly, Works,
        "Whether tiered storage is enabled.";
    "remote.log.storage.manager.class.name", String, none, NonEmpty, ReadOnly, Works,
        "Remote storage manager plugin class. Milena does not load the plugin, but uses its storage layout.";
    "remote.log.storage.manager.class.path", String, none, Any, ReadOnly, NotNeeded,
        "Class path of the remote storage manager plugin. Milena does not load plugins.";
    "remote.log.storage.manager.impl.prefix", String, "rsm.config.", NonEmpty, ReadOnly, Works,
        "Prefix of the configs passed to the remote storage manager.";
    "remote.log.metadata.manager.class.name", String, "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        NonEmpty, ReadOnly, NotNeeded,
        "Remote log metadata manager plugin class. Milena always uses the `__remote_log_metadata` topic and logs a \
         warning if another class is specified.";
    "remote.log.metadata.manager.class.path", String, none, Any, ReadOnly, NotNeeded,
        "Class path of the remote log metadata manager plugin. Milena does not load plugins.";
    "remote.log.metadata.manager.impl.prefix", String, "rlmm.config.", NonEmpty, ReadOnly, Works,
        "Prefix of the configs passed to the remote log metadata manager.";
    "remote.log.metadata.manager.listener.name", String, none, NonEmpty, ReadOnly, NotNeeded,
        "Listener that the remote log metadata manager connects to. Milena uses the inter-broker listener.";
    "remote.log.metadata.custom.metadata.max.bytes", Int, "128", AtLeast(0), ReadOnly, NotNeeded,
        "Maximum bytes a storage plugin may attach to a segment. Milena does not load plugins.";
    "remote.log.manager.task.interval.ms", Long, "30000", AtLeast(1), ReadOnly, Works,
        "How often remote log tasks, such as segment upload and expiration, run.";
    "remote.log.manager.thread.pool.size", Int, "2", AtLeast(1), ReadOnly, NotNeeded,
        "Former name of `remote.log.manager.follower.thread.pool.size`.";
    "remote.log.manager.copier.thread.pool.size", Int, "10", AtLeast(1), ClusterWide, Works,
        "Number of partitions for which each broker uploads segments concurrently.";
    "remote.log.manager.expiration.thread.pool.size", Int, "10", AtLeast(1), ClusterWide, Works,
        "Number of expired remote segments that each broker deletes concurrently.";
    "remote.log.manager.follower.thread.pool.size", Int, "2", AtLeast(1), ClusterWide, NotNeeded,
        "Number of threads that followers use to track uploaded segments. Milena reads this metadata from one topic on \
         a single thread.";
    "remote.log.manager.copy.max.bytes.per.second", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "Maximum bytes per second uploaded to remote storage.";
    "remote.log.manager.copy.quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "Number of sample windows for the upload quota.";
    "remote.log.manager.copy.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one window of the upload quota.";
    "remote.log.manager.fetch.max.bytes.per.second", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "Maximum bytes per second read from remote storage.";
    "remote.log.manager.fetch.quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "Number of sample windows for the remote read quota.";
    "remote.log.manager.fetch.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one window of the remote read quota.";
    "remote.log.index.file.cache.total.size.bytes", Long, "1073741824", AtLeast(1), ClusterWide, NotNeeded,
        "Local disk space for indexes of remote segments. Milena keeps them in memory, up to 512 MiB.";
    "remote.log.reader.threads", Int, "10", AtLeast(1), ClusterWide, Works,
        "Number of threads that read remote segments.";
    "remote.log.reader.max.pending.tasks", Int, "100", AtLeast(1), ReadOnly, NotNeeded,
        "Maximum number of queued remote reads. Milena does not use a fixed-size queue for remote reads.";
    "remote.fetch.max.wait.ms", Int, "500", AtLeast(1), ClusterWide, Works,
        "How long a fetch may wait for a remote read.";
    "remote.list.offsets.request.timeout.ms", Long, "30000", AtLeast(1), ClusterWide, Works,
        "How long an offset lookup may wait for a remote read if the request does not specify a timeout.";
}
