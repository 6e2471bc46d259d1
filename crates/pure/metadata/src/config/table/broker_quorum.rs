//! Configs of the node itself, of the metadata quorum and of its log.
//!
//! Source: Kafka `KRaftConfigs`, `QuorumConfig`, `MetadataLogConfig`.

use super::prelude::*;

configs! { pub(super) static QUORUM, Kafka:
    "process.roles", List, none, NonEmptyListOf(&["broker", "controller"]), ReadOnly, Works,
        "The node's roles: `broker`, `controller` or both.";
    "node.id", Int, none, AtLeast(0), ReadOnly, Works,
        "The node's unique ID in the cluster. Required, and must not change across restarts.";
    "broker.id", Int, "-1", Any, ReadOnly, Works,
        "Former name of `node.id`. If both are set, they must match.";
    "controller.listener.names", List, none, NonEmptyList, ReadOnly, Works,
        "Names of the controller listeners. Required.";
    "controller.quorum.voters", List, "", Voters, ReadOnly, Works,
        "The static voters of the metadata quorum, as `id@host:port`. Leave it empty when the directory was \
         formatted with voters.";
    "controller.quorum.bootstrap.servers", List, "", BootstrapServers, ReadOnly, Works,
        "Endpoints used to discover the metadata quorum, as `host:port`. Required when `controller.quorum.voters` is \
         empty.";
    "controller.quorum.election.timeout.ms", Int, "1000", AtLeast(0), ReadOnly, Works,
        "How long a candidate waits for votes before it starts a new election.";
    "controller.quorum.election.backoff.max.ms", Int, "1000", AtLeast(0), ReadOnly, Works,
        "Maximum backoff after a lost election.";
    "controller.quorum.fetch.timeout.ms", Int, "2000", AtLeast(0), ReadOnly, Works,
        "How long a follower goes without a successful fetch from the leader before it starts an election.";
    "controller.quorum.append.linger.ms", Int, "25", AtLeast(0), ReadOnly, NotNeeded,
        "How long the leader accumulates metadata records before writing them. Milena does not linger: each write \
         contains the records that arrived during the previous write.";
    "controller.quorum.request.timeout.ms", Int, "2000", AtLeast(0), ReadOnly, Works,
        "Timeout for quorum requests.";
    "controller.quorum.retry.backoff.ms", Int, "20", AtLeast(0), ReadOnly, Works,
        "Backoff before retrying a failed quorum request.";
    "controller.quorum.auto.join.enable", Boolean, "false", Any, ReadOnly, Works,
        "Whether a controller automatically joins the quorum as a voter.";
    "controller.quorum.fetch.max.bytes", Int, "1048576", AtLeast(1), ReadOnly, NotNeeded,
        "Maximum bytes requested in a quorum fetch. Milena requests 1 MiB; a larger batch is still returned in full.";
    "controller.quorum.fetch.snapshot.max.bytes", Int, "1048576", AtLeast(1), ReadOnly, NotNeeded,
        "Maximum bytes requested in a snapshot fetch. Milena requests 1 MiB.";
    "controller.socket.timeout.ms", Int, "30000", Any, ReadOnly, NotNeeded,
        "How long a broker waits for a response from the controller. Milena has a separate timeout for each request \
         type.";
    "broker.heartbeat.interval.ms", Int, "2000", Any, ReadOnly, Works,
        "How often a broker sends a heartbeat to the controller. At most half of `broker.session.timeout.ms`.";
    "broker.session.timeout.ms", Int, "9000", Any, ReadOnly, Works,
        "A broker is fenced after this long without a heartbeat.";
    "initial.broker.registration.timeout.ms", Int, "60000", Any, ReadOnly, NotNeeded,
        "How long a broker tries to register before it shuts down. Milena retries indefinitely and logs what it is \
         waiting for.";
    "metadata.log.dir", String, none, Any, ReadOnly, Works,
        "Directory for the metadata log. If unset, the first log directory is used.";
    "metadata.log.segment.bytes", Int, "1073741824", AtLeast(8_388_608), ReadOnly, Works,
        "Size at which a new metadata log segment is rolled.";
    "metadata.log.segment.ms", Long, "604800000", Any, ReadOnly, Works,
        "Time after which a new metadata log segment is rolled.";
    "metadata.log.max.record.bytes.between.snapshots", Long, "20971520", AtLeast(1), ReadOnly, Works,
        "Bytes of metadata records after which a snapshot is taken.";
    "metadata.log.max.snapshot.interval.ms", Long, "3600000", AtLeast(0), ReadOnly, Works,
        "Maximum time before a new metadata record is included in a snapshot; 0 disables time-based snapshots.";
    "metadata.max.idle.interval.ms", Int, "500", AtLeast(0), ReadOnly, NotNeeded,
        "How often the controller writes a no-op record when idle; 0 disables them. Milena writes one only when a \
         decision depends on the time.";
    "metadata.max.retention.bytes", Long, "104857600", Any, ReadOnly, Works,
        "Maximum combined size of the metadata log and snapshots before the oldest files are deleted.";
    "metadata.max.retention.ms", Long, "604800000", Any, ReadOnly, Works,
        "How long metadata log segments and snapshots are retained.";
}
