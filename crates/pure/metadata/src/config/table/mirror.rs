//! The keys of a mirror, which are stored as `milena.mirror.NAME.KEY` among the cluster's defaults.

use super::prelude::*;

configs! { pub(super) static OWN, Milena:
    "acls.principals", String, "", Any, ClusterWide, Works,
        "Regular expressions for the principals, such as `User:app`, whose ACLs the mirror copies.";
    "bootstrap.servers", String, none, Any, ClusterWide, Works,
        "Brokers of the source cluster, as a list of `HOST:PORT`.";
    "groups.include", String, ".*", Any, ClusterWide, Works,
        "Regular expressions for the groups whose committed offsets the mirror copies.";
    "max.bytes.per.second", Long, none, AtLeast(1), ClusterWide, Works,
        "The maximum rate at which each broker copies records from the source.";
    "phase", String, "active", OneOf(&["active", "paused", "stopped"]), ClusterWide, Works,
        "Whether the mirror adds new topics and copies ACLs. Managed by `milena mirror`.";
    "sasl.mechanism", String, "GSSAPI", Any, ClusterWide, Works,
        "The SASL mechanism for connections to the source.";
    "sasl.oauthbearer.header.urlencode", Boolean, "false", Any, ClusterWide, Works,
        "Whether the OAuth client ID and secret are URL-encoded in the authorization header.";
    "security.protocol", String, "PLAINTEXT", OneOfAnyCase(SECURITY_PROTOCOLS), ClusterWide, Works,
        "The security protocol for connections to the source.";
    "source.cluster.id", String, none, NonEmpty, ClusterWide, Works,
        "The ID of the source cluster. It is recorded at the first contact and cannot change.";
    "topic.configs", String, "", Any, ClusterWide, Works,
        "Configs for the topics that the mirror creates, as a list of `KEY=VALUE`, such as tiered storage.";
    "topics.exclude", String, "", Any, ClusterWide, Works,
        "Regular expressions for topics that the mirror skips although `topics.include` matches them.";
    "topics.include", String, "", Any, ClusterWide, Works,
        "Regular expressions for the topics that the mirror copies.";
    "topics.released", String, "", Any, ClusterWide, Works,
        "The topic names that `mirror stop --topics` has handed over to this cluster. Managed by `milena mirror`.";
}

/// The client configs that mean the same as the broker configs with these names.
///
/// Those that name a file with an OAuth token or assertion are missing on purpose: a broker would send that file's
/// contents to another host.
pub(super) const SHARED: &[&str] = &[
    "milena.ssl.crl.location",
    "milena.ssl.key.location",
    "sasl.jaas.config",
    "sasl.kerberos.service.name",
    "sasl.login.callback.handler.class",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.buffer.seconds",
    "sasl.login.refresh.min.period.seconds",
    "sasl.login.refresh.window.factor",
    "sasl.login.refresh.window.jitter",
    "sasl.login.retry.backoff.max.ms",
    "sasl.login.retry.backoff.ms",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];
