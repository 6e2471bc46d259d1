//! Broker configs of listeners, sockets, threads, metrics and quotas.
//!
//! Source: Kafka `SocketServerConfigs`, `ServerConfigs`, `ReplicationConfigs`, `MetricConfigs`, `QuotaConfig`.

use super::prelude::*;

configs! { pub(super) static NETWORK, Kafka:
    "listeners", List, "PLAINTEXT://:9092", NonEmptyList, PerBroker, Works,
        "Comma-separated list of listeners, as `NAME://host:port`. An empty host binds to all interfaces; port 0 picks \
         a free port.";
    "advertised.listeners", List, none, NonEmptyList, ReadOnly, Works,
        "Addresses advertised to clients, if they differ from `listeners`. Every name must also be in `listeners`; \
         0.0.0.0 cannot be advertised.";
    "listener.security.protocol.map", String, "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
        Any, PerBroker, Works,
        "The security protocol of each listener name, as `NAME:PROTOCOL` pairs.";
    "inter.broker.listener.name", String, none, Any, ReadOnly, Works,
        "The listener brokers use to reach each other. Set this or `security.inter.broker.protocol`, not \
         both.";
    "security.inter.broker.protocol", String, "PLAINTEXT", OneOf(SECURITY_PROTOCOLS), ReadOnly, Works,
        "Inter-broker security protocol. Also used as the listener name when `inter.broker.listener.name` is unset.";
    "early.start.listeners", List, none, AnyList, ReadOnly, NotNeeded,
        "Listeners that start before the broker is ready. Milena starts controller listeners first and the others once \
         it can serve requests.";
    "num.network.threads", Int, "3", AtLeast(1), ClusterWide, NotNeeded,
        "Number of network threads per listener. Milena sizes its thread pools by CPU count.";
    "num.io.threads", Int, "8", AtLeast(1), ClusterWide, NotNeeded,
        "Number of request handler threads. Milena sizes its thread pools by CPU count.";
    "background.threads", Int, "10", AtLeast(1), ClusterWide, NotNeeded,
        "Number of threads for background tasks such as file deletion. Milena uses dedicated threads for each kind of \
         task.";
    "queued.max.requests", Int, "500", AtLeast(1), ReadOnly, NotNeeded,
        "Number of requests that can be queued before the network threads stop reading. Milena has no such queue: the \
         thread that reads a request handles it.";
    "queued.max.request.bytes", Long, "-1", Any, ReadOnly, Works,
        "Memory limit for incoming requests, above which the broker stops reading new ones. In Milena, -1 means an \
         eighth of total memory, but at least 128 MiB and at most 512 MiB for every eight cores. A positive value must \
         be at least `socket.request.max.bytes`.";
    "request.timeout.ms", Int, "30000", Any, ReadOnly, NotNeeded,
        "How long the broker waits for a response to a request that it sends. Milena has a separate timeout for each \
         request type.";
    "socket.request.max.bytes", Int, "104857600", AtLeast(1), ReadOnly, Works,
        "Maximum request size. A client that exceeds it is disconnected.";
    "socket.send.buffer.bytes", Int, "102400", Any, ReadOnly, Works,
        "SO_SNDBUF of accepted sockets. Applied only above 4 MiB, because a fixed size disables kernel autotuning.";
    "socket.receive.buffer.bytes", Int, "102400", Any, ReadOnly, Works,
        "SO_RCVBUF of accepted sockets. Applied only above 4 MiB, because a fixed size disables kernel autotuning.";
    "socket.listen.backlog.size", Int, "50", AtLeast(1), ReadOnly, Works,
        "Maximum number of pending connections on a listening socket. Milena requests at least 4,096.";
    "socket.connection.setup.timeout.ms", Long, "10000", Any, ReadOnly, Works,
        "Initial timeout for establishing an outgoing connection.";
    "socket.connection.setup.timeout.max.ms", Long, "30000", Any, ReadOnly, Works,
        "If set, the connection setup timeout doubles after each attempt that times out, up to this value.";
    "max.connections", Int, "2147483647", AtLeast(0), ClusterWide, Works,
        "Maximum number of concurrent connections across all listeners. Other brokers and controllers can still \
         connect to their dedicated listeners. `listener.name.<listener>.max.connections` sets a per-listener limit. \
         The open file limit may impose a lower maximum.";
    "max.connections.per.ip", Int, "2147483647", AtLeast(0), ClusterWide, Works,
        "Maximum number of concurrent connections from one IP address. Dynamic updates do not apply to controller \
         listeners.";
    "max.connections.per.ip.overrides", String, "", Any, ClusterWide, Works,
        "Per-address overrides of `max.connections.per.ip`, as `address:count` pairs. The only supported host name is \
         `localhost`.";
    "max.connection.creation.rate", Int, "2147483647", AtLeast(0), ClusterWide, Works,
        "Maximum number of new connections per second, excluding dedicated inter-broker and controller listeners. \
         `listener.name.<listener>.max.connection.creation.rate` sets a per-listener limit. Above the rate, each \
         connection is throttled for up to one second.";
    "connections.max.idle.ms", Long, "600000", Any, ReadOnly, Works,
        "Connections that are idle for this long are closed. A negative value disables the timeout.";
    "connections.max.reauth.ms", Long, "0", Any, ReadOnly, Works,
        "How long a SASL session lasts before the client must re-authenticate; 0 for no limit.";
    "connection.failed.authentication.delay.ms", Int, "100", AtLeast(0), ReadOnly, Works,
        "How long the response to a failed authentication is delayed. Must be less than `connections.max.idle.ms`.";
    "max.request.partition.size.limit", Int, "2000", AtLeast(1), ReadOnly, Works,
        "Maximum number of partitions in a DescribeTopicPartitions response.";
    "config.providers", List, "", AnyList, ClusterWide, Works,
        "Names of the config providers that resolve `${provider:key}` references. Apache Kafka's file, directory and \
         environment variable providers are supported. Providers can only be set in the config file.";
    "metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter", AnyList, ClusterWide, NoEffectYet,
        "Plugin classes that export metrics. Milena serves metrics at `milena.http.listener`.";
    "kafka.metrics.reporters", List, "", AnyList, ReadOnly, NotNeeded,
        "Plugin classes that export Yammer metrics. Milena does not load plugins and logs a warning if this is set.";
    "kafka.metrics.polling.interval.secs", Int, "10", AtLeast(1), ReadOnly, NotNeeded,
        "How often Yammer metrics reporters poll, in seconds. Milena does not load plugins.";
    "metrics.num.samples", Int, "2", AtLeast(1), ReadOnly, NotNeeded,
        "Number of sample windows over which a rate is computed. Milena's rates and latencies cover roughly the last \
         minute.";
    "metrics.recording.level", String, "INFO", Any, ReadOnly, NotNeeded,
        "Metrics recording level: INFO, DEBUG or TRACE. Milena always serves all of its metrics.";
    "metrics.sample.window.ms", Long, "30000", AtLeast(1), ReadOnly, NotNeeded,
        "Length of one sample window. Milena's rates and latencies cover roughly the last minute.";
    "telemetry.max.bytes", Int, "1048576", AtLeast(1), ReadOnly, Works,
        "Maximum size of a client metrics push, both before and after decompression.";
    "quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "Number of client quota windows. A previously idle client can burst up to the quota of this many windows minus \
         one.";
    "quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one client quota window, and the maximum throttle time for a fetch or for `request_percentage`.";
    "replication.quota.window.num", Int, "11", AtLeast(1), ReadOnly, NotNeeded,
        "Number of sample windows for the replication quota. Milena paces throttled traffic evenly and does not use \
         windows.";
    "replication.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, NotNeeded,
        "Length of one replication quota window. Milena paces throttled traffic evenly and does not use windows.";
    "alter.log.dirs.replication.quota.window.num", Int, "11", AtLeast(1), ReadOnly, NotNeeded,
        "Number of sample windows for the quota on moves between log directories. Milena paces throttled traffic \
         evenly and does not use windows.";
    "alter.log.dirs.replication.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, NotNeeded,
        "Length of one window of the quota on moves between log directories. Milena paces throttled traffic evenly and \
         does not use windows.";
    "controller.quota.window.num", Int, "11", AtLeast(1), ReadOnly, Works,
        "Number of controller mutation quota windows. A previously idle client can burst up to this many windows of \
         `controller_mutation_rate`.";
    "controller.quota.window.size.seconds", Int, "1", AtLeast(1), ReadOnly, Works,
        "Length of one controller mutation quota window.";
    "client.quota.callback.class", Class, none, Any, ReadOnly, NotNeeded,
        "Plugin class that determines which quota applies to a client. Milena does not load plugins: it logs a warning \
         if this is set and applies the cluster's quotas.";
}
