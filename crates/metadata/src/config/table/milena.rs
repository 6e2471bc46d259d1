//! The configs that Apache Kafka does not have. Their names begin with `milena.`, and they come last in every listing,
//! so that the rest looks as Kafka's tools expect.

use super::prelude::*;

configs! { pub(super) static BROKER, Milena:
    "milena.controller.listener.static", Boolean, "false", Any, ReadOnly, Works,
        "Whether this node ignores the dynamic configs of TLS and logins that have the prefix of a controller's \
         listener. It is for one start, if such a config keeps the node from reaching the controllers.";
    "milena.disk.reserve.bytes", Long, "67108864", AtLeast(0), ClusterWide, Works,
        "Disk space that producers cannot use. This much stays free, and a file of the same size is deleted when \
         metadata and committed offsets need the space. At most 1/32 of the disk. With 0, producers may fill the \
         disk completely.";
    "milena.durability", String, "auto", OneOf(&["auto", "process-crash", "machine-crash", "power-loss"]), ClusterWide, Works,
        "What a record survives that was acknowledged with acks=all. `process-crash`: the page cache is enough, as in \
         Apache Kafka. `machine-crash`: the same, but a replica that is alone in sync syncs each record to disk. \
         `power-loss`: all replicas in sync do. `auto`: `machine-crash` for topics with several replicas, \
         `process-crash` for topics with one.";
    "milena.http.listener", String, "", Any, ReadOnly, Works,
        "Address of the HTTP server for metrics and health checks, as `host:port`, or `:port` for all addresses of the \
         machine; empty for none.";
    "milena.record.validation", String, "walk", OneOf(&["header", "walk", "full"]), ClusterWide, Works,
        "What the broker checks in batches from producers. `header`: lengths and checksum. `walk`: also the bounds \
         of every record in uncompressed batches. `full`: the same after decompressing compressed batches.";
    "milena.remote.cache.bytes", Long, "268435456", AtLeast(67_108_864), ReadOnly, Works,
        "Memory for what consumers read from an object store or a file server, but at most a quarter of all memory. \
         Each partition that is read at the same time needs 2 MiB, and 4 MiB or more to be fetched ahead.";
    "milena.remote.storage", String, "", Any, ReadOnly, Works,
        "The remote store for old segments of topics with `remote.storage.enable=true`: a folder, or a URL such as \
         `s3://bucket/prefix`; empty for none. Every node needs the same.";
    "milena.scrub.bytes.per.second", Long, "4194304", AtLeast(0), ClusterWide, Works,
        "How fast the logs are read in the background to verify their checksums; 0 turns this off.";
    "milena.scrub.interval.ms", Long, "604800000", AtLeast(0), ClusterWide, Works,
        "How long after the start of one such pass over all logs the next one starts.";
    "milena.ssl.crl.location", String, "", Any, PerListener, Works,
        "File with lists of revoked certificates, as PEM or DER; empty for none. Every CA of a chain needs its list in \
         it. It is read again when it changes.";
    "milena.ssl.key.location", String, "", Any, PerListener, Works,
        "File of the private key as PEM, if `ssl.keystore.location` has only the certificates; empty for none.";
    "milena.topic.limits", List, "", AnyList, ClusterWide, Works,
        "Limits for new and changed topics, such as \
         `partitions=..64,replication.factor=3..,retention.ms=..2592000000`. \
         Any numeric config of topics can have one. The value at the active controller counts.";
    "milena.topic.name.pattern", String, "", Any, ClusterWide, Works,
        "A regular expression that the whole name of a new topic has to match; empty for none. The value at the active \
         controller counts.";
    "milena.web.anonymous", String, "", Any, ReadOnly, Works,
        "What `milena.web.listener` serves without a login: `none`, or a list of `pages`, `records`, `changes`, \
         `schemas` and `schema-changes`. It runs with the node's own login. If it is empty: `none` on a node with \
         logins, ACLs or TLS; otherwise all but `changes` on loopback, and `pages,schemas` beyond it.";
    "milena.web.hosts", List, "", Any, ReadOnly, Works,
        "More names under which browsers may open the console. Addresses, `localhost` and the machine's own name always \
         work.";
    "milena.web.listener", String, "", Any, ReadOnly, Works,
        "Address of the console and the schema registry, as `host:port`, or `:port` for all addresses of the machine; \
         empty for none.";
    "milena.web.name", String, "", Any, ReadOnly, Works,
        "What the console calls this cluster on each page; empty for its id.";
    "milena.web.oidc.client.id", String, "", Any, ReadOnly, Works,
        "The console's client id at the provider of `milena.web.oidc.issuer`.";
    "milena.web.oidc.client.secret", Password, none, Any, ReadOnly, Works,
        "The secret of that client; empty for a public one.";
    "milena.web.oidc.issuer", String, "", Any, ReadOnly, Works,
        "The URL of an OpenID provider through which people log in to the console. Their access token is their login \
         to the cluster, by OAUTHBEARER.";
    "milena.web.oidc.name", String, "", Any, ReadOnly, Works,
        "What the login page calls that provider; empty for its host.";
    "milena.web.oidc.scope", String, "openid", Any, ReadOnly, Works,
        "The scopes that the console asks that provider for, with spaces between them.";
    "milena.web.proxies", List, "", Any, ReadOnly, Works,
        "Addresses or networks, such as `10.0.0.0/8`, whose `X-Forwarded-Proto: https` is believed. From all others but \
         loopback, `milena.web.listener` takes passwords only with TLS.";
    "milena.web.read.rate", Long, "67108864", AtLeast(1), ReadOnly, Works,
        "How many bytes of records all searches in this console read in a second, at most.";
    "milena.web.readonly", Boolean, "false", Any, ReadOnly, Works,
        "Whether the console has no forms, and takes no records over HTTP, whatever the ACLs allow.";
    "milena.web.session.key", Password, none, Any, ReadOnly, Works,
        "A secret of at least 32 characters that encrypts the console's cookies. Nodes with the same one share \
         sessions. If it is empty, each start draws one.";
}

configs! { pub(super) static TOPIC, Milena:
    "milena.durability", String, "auto", OneOf(&["auto", "process-crash", "machine-crash", "power-loss"]), Resource, Works,
        "What a record survives that was acknowledged with acks=all. `process-crash`: the page cache is enough, as in \
         Apache Kafka. `machine-crash`: the same, but a replica that is alone in sync syncs each record to disk. \
         `power-loss`: all replicas in sync do. `auto`: `machine-crash` for topics with several replicas, \
         `process-crash` for topics with one.",
        from [Synonym::same("milena.durability")];
    "milena.record.validation", String, "walk", OneOf(&["header", "walk", "full"]), Resource, Works,
        "What the broker checks in batches from producers. `header`: lengths and checksum. `walk`: also the bounds \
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
        "Whether the topic refuses a key without one of its schema ids.";
    "confluent.key.subject.name.strategy", String, "io.confluent.kafka.serializers.subject.TopicNameStrategy",
        OneOf(STRATEGIES), Resource, Works,
        "Which subjects have the schema ids of the topic's keys.";
    "confluent.value.schema.validation", Boolean, "false", Any, Resource, Works,
        "Whether the topic refuses a value without one of its schema ids.";
    "confluent.value.subject.name.strategy", String, "io.confluent.kafka.serializers.subject.TopicNameStrategy",
        OneOf(STRATEGIES), Resource, Works,
        "Which subjects have the schema ids of the topic's values.";
}
