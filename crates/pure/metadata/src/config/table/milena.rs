//! The configs that Apache Kafka does not have. Their names begin with `milena.`, and they come last in every listing,
//! so that the rest looks as Kafka's tools expect.

use super::prelude::*;

configs! { pub(super) static BROKER, Milena:
    "milena.controller.listener.static", Boolean, "false", Any, ReadOnly, Works,
        "Whether this node ignores dynamic TLS and SASL configs that have a controller listener prefix. Enable it for \
         a single startup if such a config prevents the node from reaching the controllers.";
    "milena.disk.reserve.bytes", Long, "67108864", AtLeast(0), ClusterWide, Works,
        "Reserved disk space that producers cannot use. The broker keeps this much free, plus a reserve file of the \
         same size that it deletes when metadata and committed offsets need the space. Capped at 1/32 of the disk. If \
         0, producers can fill the disk completely.";
    "milena.durability", String, "auto", OneOf(&["auto", "process-crash", "machine-crash", "power-loss"]), ClusterWide, Works,
        "Which failures a record acknowledged with acks=all survives. `process-crash`: writes are acknowledged from \
         the page cache, as in Apache Kafka. `machine-crash`: the same, but a sole in-sync replica flushes every write \
         to disk. `power-loss`: all in-sync replicas flush every write. `auto`: `machine-crash` for replicated topics, \
         `process-crash` for topics with one replica.";
    "milena.http.listener", String, "", Any, ReadOnly, Works,
        "Address of the HTTP server for metrics and health checks, as `host:port`, or `:port` for all interfaces; \
         empty for none.";
    "milena.impairment.detection.enable", Boolean, "true", Any, ClusterWide, Works,
        "Whether leadership moves away from a broker that is alive, but has a stalled log directory or cannot be \
         reached by its followers. Detection takes about `broker.session.timeout.ms`.";
    "milena.metrics.per.partition", Boolean, "true", Any, ClusterWide, Works,
        "Whether `/metrics` has series for every partition: log size and offsets, replica counts, follower lag and \
         consumer lag. Disable it on brokers with many partitions. Broker and topic totals remain, as do the series \
         that report a corrupt, uncleanable or blocked partition.";
    "milena.min.insync.racks", Int, "1", AtLeast(1), ClusterWide, Works,
        "How many racks (`broker.rack`) the in-sync replicas must span. With fewer, writes with acks=all are rejected \
         and the high watermark stops. Capped at the number of racks that a partition's replicas span. The active \
         controller copies the value in its file to the cluster default, unless that is set.";
    "milena.read.verification", Boolean, "true", Any, ClusterWide, Works,
        "Whether the broker verifies the checksums of older batches on its disks before it sends them to consumers. \
         Disable it only on a file system with checksums of its own, such as ZFS. Another cluster's mirror counts \
         as a consumer. Replication, remote reads, the scrubber and reads of internal topics always verify.";
    "milena.record.validation", String, "walk", OneOf(&["header", "walk", "full"]), ClusterWide, Works,
        "How thoroughly the broker validates produced batches. `header`: lengths and checksum. `walk`: also the bounds \
         of every record in uncompressed batches. `full`: the same after decompressing compressed batches.";
    "milena.remote.cache.bytes", Long, "268435456", AtLeast(67_108_864), ReadOnly, Works,
        "Cache size for reads from an object store or file server, capped at a quarter of total memory. Each \
         concurrently read partition requires 2 MiB, or at least 4 MiB for prefetching.";
    "milena.remote.scrub.bytes.per.second", Long, "-1", AtLeast(-1), ClusterWide, Works,
        "Rate at which a leader reads remote-only segments in the background to verify checksums; 0 disables it. \
         With -1, object stores are not read, and a directory is read at 1 MiB/s or a lower \
         `milena.scrub.bytes.per.second`.";
    "milena.remote.storage", String, "", Any, ReadOnly, Works,
        "Remote storage location for topics with `remote.storage.enable=true`: a directory, or a URL such as \
         `s3://bucket/prefix`; empty for none. Must be the same on every node.";
    "milena.scrub.bytes.per.second", Long, "4194304", AtLeast(0), ClusterWide, Works,
        "Rate at which logs are read in the background to verify checksums. If set, it is a limit, and 0 disables \
         scrubbing. Otherwise the rate rises as needed to finish within `milena.scrub.interval.ms`.";
    "milena.scrub.interval.ms", Long, "604800000", AtLeast(0), ClusterWide, Works,
        "Time from the start of one scrub of all logs to the start of the next.";
    "milena.ssl.crl.location", String, "", Any, PerListener, Works,
        "Path to a file of certificate revocation lists (CRLs) in PEM or DER format; empty for none. The file must \
         contain a CRL for every CA in a chain and is reloaded when it changes.";
    "milena.ssl.key.location", String, "", Any, PerListener, Works,
        "Path to the PEM private key, if `ssl.keystore.location` contains only certificates; empty for none.";
    "milena.topic.limits", List, "", AnyList, ClusterWide, Works,
        "Limits for new and changed topics, such as \
         `partitions=..64,replication.factor=3..,retention.ms=..2592000000`. Any numeric topic config can be limited. \
         The active controller's value applies.";
    "milena.topic.name.pattern", String, "", Any, ClusterWide, Works,
        "A regular expression that the whole name of a new topic has to match; empty for none. The active controller's \
         value applies.";
    "milena.web.anonymous", String, "", Any, ReadOnly, Works,
        "What `milena.web.listener` serves without authentication: `none`, or a list of `pages`, `records`, `changes`, \
         `schemas` and `schema-changes`. These requests use the node's own credentials. If empty, defaults to `none` \
         on a node with authentication, ACLs or TLS; otherwise to everything except `changes` on loopback and \
         `pages,schemas` on other addresses.";
    "milena.web.certificate.authentication", Boolean, "false", Any, ReadOnly, Works,
        "Whether a TLS client certificate authenticates HTTP requests, with the principal from \
         `ssl.principal.mapping.rules`. Requires `listener.name.web.ssl.client.auth`.";
    "milena.web.hosts", List, "", Any, ReadOnly, Works,
        "Additional host names that browsers can use to reach the console. IP addresses, `localhost` and the machine's \
         host name are always allowed.";
    "milena.web.listener", String, "", Any, ReadOnly, Works,
        "Address of the console and the schema registry, as `host:port`, or `:port` for all interfaces; empty for \
         none.";
    "milena.web.name", String, "", Any, ReadOnly, Works,
        "Cluster name shown in the console. Defaults to the cluster ID.";
    "milena.web.oidc.client.id", String, "", Any, ReadOnly, Works,
        "The console's client ID at the OpenID provider in `milena.web.oidc.issuer`.";
    "milena.web.oidc.client.secret", Password, none, Any, ReadOnly, Works,
        "The console's OpenID client secret; empty for a public client.";
    "milena.web.oidc.issuer", String, "", Any, ReadOnly, Works,
        "URL of the OpenID Connect provider that users log in to the console with.";
    "milena.web.oidc.name", String, "", Any, ReadOnly, Works,
        "OpenID provider name shown on the login page. Defaults to the provider's host name.";
    "milena.web.oidc.principal.claim", String, "", Any, ReadOnly, Works,
        "ID token claim that contains the user name, such as `email`. If empty, users get the same principal as on \
         the OAUTHBEARER listener, or without one, the `sub` claim.";
    "milena.web.oidc.scope", String, "openid", Any, ReadOnly, Works,
        "Space-separated scopes that the console requests from the OpenID provider, in addition to `openid`.";
    "milena.web.proxies", List, "", Any, ReadOnly, Works,
        "Proxy addresses or networks, such as `10.0.0.0/8`, whose `X-Forwarded-For` and `X-Forwarded-Proto` headers \
         are trusted. From any other non-loopback address, `milena.web.listener` accepts passwords only over TLS.";
    "milena.web.read.rate", Long, "67108864", AtLeast(1), ReadOnly, Works,
        "Maximum bytes per second read by all record searches in this console combined.";
    "milena.web.readonly", Boolean, "false", Any, ReadOnly, Works,
        "Whether the console is read-only: forms and producing over HTTP are disabled, regardless of ACLs.";
    "milena.web.sasl.listeners", List, "", Any, ReadOnly, Works,
        "Listeners whose passwords and tokens authenticate HTTP requests. If empty, all SASL listeners for clients, \
         and the inter-broker listener if it is the first to support the kind of credential.";
    "milena.web.session.key", Password, none, Any, ReadOnly, Works,
        "A secret of at least 32 characters that encrypts the console's cookies. Nodes with the same secret share \
         sessions. If empty, a random secret is generated at each startup.";
}

configs! { pub(super) static TOPIC, Milena:
    "milena.durability", String, "auto", OneOf(&["auto", "process-crash", "machine-crash", "power-loss"]), Resource, Works,
        "Which failures a record acknowledged with acks=all survives. `process-crash`: writes are acknowledged from \
         the page cache, as in Apache Kafka. `machine-crash`: the same, but a sole in-sync replica flushes every write \
         to disk. `power-loss`: all in-sync replicas flush every write. `auto`: `machine-crash` for replicated topics, \
         `process-crash` for topics with one replica.",
        from [Synonym::same("milena.durability")];
    "milena.min.insync.racks", Int, "1", AtLeast(1), Resource, Works,
        "How many racks (`broker.rack`) the in-sync replicas must span. With fewer, writes with acks=all are rejected \
         and the high watermark stops. Capped at the number of racks that a partition's replicas span.",
        from [Synonym::same("milena.min.insync.racks")];
    "milena.mirror", String, "", Any, Resource, Works,
        "The mirror that copies this topic from another cluster, and the topic's state in it; empty for none. Managed \
         by `milena mirror`.";
    "milena.record.validation", String, "walk", OneOf(&["header", "walk", "full"]), Resource, Works,
        "How thoroughly the broker validates produced batches. `header`: lengths and checksum. `walk`: also the bounds \
         of every record in uncompressed batches. `full`: the same after decompressing compressed batches.",
        from [Synonym::same("milena.record.validation")];
}

const STRATEGIES: &[&str] = &[
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

// These have the names of Confluent's brokers. Tools copy the configs that a topic lists, and Apache Kafka would refuse
// them, so they are listed only where they are set.
configs! { pub(super) static SCHEMA_IDS, Internal:
    "confluent.key.schema.validation", Boolean, "false", Any, Resource, Works,
        "Whether the broker rejects record keys without a schema ID registered for the topic.";
    "confluent.key.subject.name.strategy", String, "io.confluent.kafka.serializers.subject.TopicNameStrategy",
        OneOf(STRATEGIES), Resource, Works,
        "Subject name strategy used to validate the schema IDs of record keys.";
    "confluent.value.schema.validation", Boolean, "false", Any, Resource, Works,
        "Whether the broker rejects record values without a schema ID registered for the topic.";
    "confluent.value.subject.name.strategy", String, "io.confluent.kafka.serializers.subject.TopicNameStrategy",
        OneOf(STRATEGIES), Resource, Works,
        "Subject name strategy used to validate the schema IDs of record values.";
}
