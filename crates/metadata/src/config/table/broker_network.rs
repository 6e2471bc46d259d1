//! Broker configs of listeners, sockets, threads, metrics and quotas.
//!
//! Source: Kafka `SocketServerConfigs`, `ServerConfigs`, `ReplicationConfigs`, `MetricConfigs`, `QuotaConfig`.

use super::prelude::*;

configs! { pub(super) static NETWORK, Kafka:
    "listeners", List, "PLAINTEXT://:9092", NonEmptyList, PerBroker, Works,
        "Where the node accepts connections: `NAME://host:port`, comma separated. An empty host listens on every \
         address; port 0 picks a free one.";
    "advertised.listeners", List, none, NonEmptyList, ReadOnly, Works,
        "The addresses that clients are told to use, if they differ from `listeners`. Every name must also be in \
         `listeners`; 0.0.0.0 cannot be advertised.";
    "listener.security.protocol.map", String, "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
        Any, PerBroker, Works,
        "The security protocol of each listener name, as `NAME:PROTOCOL` pairs.";
    "inter.broker.listener.name", String, none, Any, ReadOnly, Works,
        "The listener brokers use to reach each other. Set this or `security.inter.broker.protocol`, not \
         both.";
    "security.inter.broker.protocol", String, "PLAINTEXT", OneOf(SECURITY_PROTOCOLS), ReadOnly, Works,
        "The protocol between brokers, which also names the listener when `inter.broker.listener.name` is \
         unset.";
    "early.start.listeners", List, none, AnyList, ReadOnly, NotNeeded,
        "Listeners that open before the broker is ready. Milena opens those of the controller first, and the others \
         once it can serve.";
    "num.network.threads", Int, "3", AtLeast(1), ClusterWide, NotNeeded,
        "Threads per listener that move bytes between sockets and request queues. Milena sizes its threads by the \
         cores.";
    "num.io.threads", Int, "8", AtLeast(1), ClusterWide, NotNeeded,
        "Threads that carry out requests. Milena sizes its threads by the cores.";
    "background.threads", Int, "10", AtLeast(1), ClusterWide, NotNeeded,
        "Threads for background work such as deleting files. Each kind of work has threads of its own in Milena.";
    "queued.max.requests", Int, "500", AtLeast(1), ReadOnly, NotNeeded,
        "Requests that may wait for a thread before the network stops reading. Milena has no such queue: the thread \
         that reads a request handles it.";
    "queued.max.request.bytes", Long, "-1", Any, ReadOnly, Works,
        "Bytes of requests that may wait before the network stops reading; -1 for no limit. At least \
         `socket.request.max.bytes` when positive.";
    "request.timeout.ms", Int, "30000", Any, ReadOnly, NotNeeded,
        "How long the broker waits for an answer to a request that it sends. Milena has a time limit for each kind \
         of request.";
    "socket.request.max.bytes", Int, "104857600", AtLeast(1), ReadOnly, Works,
        "The largest request accepted; a client that announces more is disconnected.";
    "socket.send.buffer.bytes", Int, "102400", Any, ReadOnly, Works,
        "SO_SNDBUF of accepted sockets. It counts only above 4 MiB, because a fixed size ends the kernel's own \
         tuning.";
    "socket.receive.buffer.bytes", Int, "102400", Any, ReadOnly, Works,
        "SO_RCVBUF of accepted sockets. It counts only above 4 MiB, because a fixed size ends the kernel's own \
         tuning.";
    "socket.listen.backlog.size", Int, "50", AtLeast(1), ReadOnly, Works,
        "Connections that the system may queue before the broker accepts them. Milena asks for at least 4,096.";
    "socket.connection.setup.timeout.ms", Long, "10000", Any, ReadOnly, Works,
        "How long the broker first waits for a connection that it opens.";
    "socket.connection.setup.timeout.max.ms", Long, "30000", Any, ReadOnly, Works,
        "If this is set, the wait doubles after each attempt that times out, up to this time.";
    "max.connections", Int, "2147483647", AtLeast(0), ClusterWide, Works,
        "The most connections that the broker accepts at a time, over all listeners. Other brokers and controllers can \
         still connect to listeners of their own. `listener.name.<listener>.max.connections` limits one listener. \
         The limit on open files may allow fewer.";
    "max.connections.per.ip", Int, "2147483647", AtLeast(0), ClusterWide, Works,
        "The most connections that the broker accepts at a time from one address. A change at run time does not apply to \
         the listener of a controller.";
    "max.connections.per.ip.overrides", String, "", Any, ClusterWide, Works,
        "Limits for single addresses that replace `max.connections.per.ip`: `address:count` pairs. Of host names, only \
         `localhost` works.";
    "max.connection.creation.rate", Int, "2147483647", AtLeast(0), ClusterWide, Works,
        "New connections accepted per second, over all listeners but those for nodes. \
         `listener.name.<listener>.max.connection.creation.rate` limits one listener. Above the rate, each \
         connection waits for up to a second.";
    "connections.max.idle.ms", Long, "600000", Any, ReadOnly, Works,
        "A connection without traffic for this long is closed. A negative value means never.";
    "connections.max.reauth.ms", Long, "0", Any, ReadOnly, Works,
        "How long a SASL session lasts before the client must authenticate again; 0 forever.";
    "connection.failed.authentication.delay.ms", Int, "100", AtLeast(0), ReadOnly, Works,
        "How long the answer to a failed authentication is delayed. Must be less than `connections.max.idle.ms`.";
    "max.request.partition.size.limit", Int, "2000", AtLeast(1), ReadOnly, Works,
        "The most partitions in an answer to DescribeTopicPartitions.";
    "config.providers", List, "", AnyList, ClusterWide, Works,
        "Names of providers that resolve `${provider:key}` references. Apache Kafka's three work: for files, \
         directories and variables of the environment. Only the file can name providers.";
    "metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter", AnyList, ClusterWide, NoEffectYet,
        "Plugin classes that export metrics. Milena serves metrics at `milena.http.listener`.";
    "kafka.metrics.reporters", List, "", AnyList, ReadOnly, NotNeeded,
        "Plugin classes that export the older kind of broker metrics. Milena loads no plugins, and warns if this is \
         set.";
    "kafka.metrics.polling.interval.secs", Int, "10", AtLeast(1), ReadOnly, NotNeeded,
        "How often the older reporters poll, in seconds. Milena loads no plugins.";
    "metrics.num.samples", Int, "2", AtLeast(1), ReadOnly, NotNeeded,
        "Sample windows over which a rate is computed. Milena's rates and times are those of about the last minute.";
    "metrics.recording.level", String, "INFO", Any, ReadOnly, NotNeeded,
        "How detailed the recorded metrics are: INFO, DEBUG or TRACE. Milena always serves all of its metrics.";
    "metrics.sample.window.ms", Long, "30000", AtLeast(1), ReadOnly, NotNeeded,
        "Length of one sample window. Milena's rates and times are those of about the last minute.";
    "telemetry.max.bytes", Int, "1048576", AtLeast(1), ReadOnly, Works,
        "The largest metrics push accepted from a client, also when it is unpacked.";
    "quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "A client that has rested may use the quota of this many windows at once, less one.";
    "quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one client quota window, and the longest wait after a fetch or for `request_percentage`.";
    "replication.quota.window.num", Int, "11", AtLeast(1), ReadOnly, NotNeeded,
        "Windows kept in memory for the replication quota. Milena spreads throttled copies evenly, and keeps no \
         windows.";
    "replication.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, NotNeeded,
        "Length of one replication quota window. Milena spreads throttled copies evenly, and keeps no windows.";
    "alter.log.dirs.replication.quota.window.num", Int, "11", AtLeast(1), ReadOnly, NotNeeded,
        "Windows kept in memory for the quota on moves between log directories. Milena spreads throttled copies \
         evenly, and keeps no windows.";
    "alter.log.dirs.replication.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, NotNeeded,
        "Length of one window of the quota on moves between log directories. Milena spreads throttled copies evenly, \
         and keeps no windows.";
    "controller.quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "A client that has rested may use the `controller_mutation_rate` of this many windows at once.";
    "controller.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one window of the quota on controller mutations.";
    "client.quota.callback.class", Class, none, Any, ReadOnly, NotNeeded,
        "Plugin class that decides which quota applies to a client. Milena loads no plugins: it warns if this is \
         set, and uses the quotas of the cluster.";
}
