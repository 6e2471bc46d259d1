//! Broker configs of tiered storage (KIP-405).
//!
//! Source: Kafka `RemoteLogManagerConfig`.

use super::prelude::*;

configs! { pub(super) static REMOTE, Kafka:
    "remote.log.storage.system.enable", Boolean, "false", Any, ReadOnly, Works,
        "Whether old segments can be moved to remote storage.";
    "remote.log.storage.manager.class.name", String, none, NonEmpty, ReadOnly, Works,
        "Plugin class that stores segments remotely. Milena runs no plugin, and only names its files as that one does.";
    "remote.log.storage.manager.class.path", String, none, Any, ReadOnly, NotNeeded,
        "Where that plugin is loaded from. Milena loads no plugins.";
    "remote.log.storage.manager.impl.prefix", String, "rsm.config.", NonEmpty, ReadOnly, Works,
        "Prefix of the configs handed to that plugin.";
    "remote.log.metadata.manager.class.name", String, "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        NonEmpty, ReadOnly, NotNeeded,
        "Plugin class that keeps track of remote segments. Milena always uses the topic `__remote_log_metadata`, and \
         warns if this names another class.";
    "remote.log.metadata.manager.class.path", String, none, Any, ReadOnly, NotNeeded,
        "Where that plugin is loaded from. Milena loads no plugins.";
    "remote.log.metadata.manager.impl.prefix", String, "rlmm.config.", NonEmpty, ReadOnly, Works,
        "Prefix of the configs handed to that plugin.";
    "remote.log.metadata.manager.listener.name", String, none, NonEmpty, ReadOnly, NotNeeded,
        "Listener that plugin connects to. Milena uses the listener between brokers.";
    "remote.log.metadata.custom.metadata.max.bytes", Int, "128", AtLeast(0), ReadOnly, NotNeeded,
        "The most bytes a storage plugin may attach to a segment. Milena loads no plugins.";
    "remote.log.manager.task.interval.ms", Long, "30000", AtLeast(1), ReadOnly, Works,
        "How often segments are copied, expired and followed.";
    "remote.log.manager.thread.pool.size", Int, "2", AtLeast(1), ReadOnly, NotNeeded,
        "The older name of `remote.log.manager.follower.thread.pool.size`.";
    "remote.log.manager.copier.thread.pool.size", Int, "10", AtLeast(1), ClusterWide, Works,
        "How many partitions each broker copies segments of at the same time.";
    "remote.log.manager.expiration.thread.pool.size", Int, "10", AtLeast(1), ClusterWide, Works,
        "How many copies of expired segments each broker deletes at the same time.";
    "remote.log.manager.follower.thread.pool.size", Int, "2", AtLeast(1), ClusterWide, NotNeeded,
        "Threads with which followers find out what was copied. Milena's brokers all read that from one topic, in one \
         thread.";
    "remote.log.manager.copy.max.bytes.per.second", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "The most bytes per second copied to remote storage.";
    "remote.log.manager.copy.quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "Windows kept in memory for the copy quota.";
    "remote.log.manager.copy.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one window of the copy quota.";
    "remote.log.manager.fetch.max.bytes.per.second", Long, "9223372036854775807", AtLeast(1), ClusterWide, Works,
        "The most bytes per second read from remote storage.";
    "remote.log.manager.fetch.quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "Windows kept in memory for the remote read quota.";
    "remote.log.manager.fetch.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one window of the remote read quota.";
    "remote.log.index.file.cache.total.size.bytes", Long, "1073741824", AtLeast(1), ClusterWide, NotNeeded,
        "Local disk space for indexes of remote segments. Milena keeps them in memory, up to 512 MiB.";
    "remote.log.reader.threads", Int, "10", AtLeast(1), ClusterWide, Works,
        "Threads that read remote segments.";
    "remote.log.reader.max.pending.tasks", Int, "100", AtLeast(1), ReadOnly, NotNeeded,
        "Remote reads that may wait for a thread. In Milena, a fetch waits for its copy without a place in a queue \
         of that size.";
    "remote.fetch.max.wait.ms", Int, "500", AtLeast(1), ClusterWide, Works,
        "How long a fetch may wait for a remote read.";
    "remote.list.offsets.request.timeout.ms", Long, "30000", AtLeast(1), ClusterWide, Works,
        "How long an offset lookup may wait for a remote read, if the request does not say it.";
}
