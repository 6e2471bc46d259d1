//! Broker configs of authorization, delegation tokens and TLS.
//!
//! Source: Kafka `ServerConfigs`, `BrokerSecurityConfigs`, `DelegationTokenManagerConfigs`, `SslConfigs`.

use super::prelude::*;

configs! { pub(super) static SECURITY, Kafka:
    "authorizer.class.name", String, "", Any, ReadOnly, Works,
        "Authorizer class. If empty, all operations are allowed. \
         `org.apache.kafka.metadata.authorizer.StandardAuthorizer` enforces ACLs and gives full access to the \
         principals in `super.users` (`User:a;User:b`). No other class is supported.";
    "principal.builder.class", Class, "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        Any, PerBroker, WouldBreakAPromise,
        "Plugin class that derives a principal from a connection.";
    "delegation.token.secret.key", Password, none, Any, ReadOnly, Works,
        "Secret that signs delegation tokens. Must be the same on every node.";
    "delegation.token.max.lifetime.ms", Long, "604800000", AtLeast(1), ReadOnly, Works,
        "Maximum lifetime of a delegation token, after which it cannot be renewed.";
    "delegation.token.expiry.time.ms", Long, "86400000", AtLeast(1), ReadOnly, Works,
        "How long a delegation token lasts before it must be renewed.";
    "delegation.token.expiry.check.interval.ms", Long, "3600000", AtLeast(1), ReadOnly, Works,
        "How often expired delegation tokens are removed.";
    "security.providers", String, none, Any, ReadOnly, WouldBreakAPromise,
        "Java security providers to register.";
}

configs! { pub(super) static TLS, Kafka:
    "ssl.allow.dn.changes", Boolean, "false", Any, ReadOnly, Works,
        "Whether a dynamically replaced certificate may have a different distinguished name.";
    "ssl.allow.san.changes", Boolean, "false", Any, ReadOnly, Works,
        "Whether a dynamically replaced certificate may have different subject alternative names.";
    "ssl.cipher.suites", List, "", AnyList, PerBroker, Works,
        "Enabled cipher suites, using their Java names; empty for all supported suites.";
    "ssl.client.auth", String, "none", OneOf(&["required", "requested", "none"]), PerBroker, Works,
        "Whether clients must present a certificate: `required`, `requested` or `none`. On SASL_SSL listeners, only \
         the listener-prefixed config applies.";
    "ssl.enabled.protocols", List, "TLSv1.2,TLSv1.3", AnyList, PerBroker, Works,
        "Enabled TLS versions. TLSv1.2 and TLSv1.3 are supported.";
    "ssl.endpoint.identification.algorithm", String, "https", Any, PerBroker, Works,
        "`https` enables host name verification when this node connects to other nodes. An empty value disables it.";
    "ssl.engine.factory.class", Class, none, Any, PerListener, WouldBreakAPromise,
        "Plugin class that creates TLS engines. Apache Kafka's own classes are accepted.";
    "ssl.key.password", Password, none, Any, PerListener, Works,
        "Password of the private key.";
    "ssl.keymanager.algorithm", String, "SunX509", Any, PerBroker, NotNeeded,
        "Java key manager algorithm. Not used by Milena.";
    "ssl.keystore.certificate.chain", Password, none, Any, PerListener, Works,
        "Certificate chain, inline in PEM format.";
    "ssl.keystore.key", Password, none, Any, PerListener, Works,
        "Private key, inline in PEM format.";
    "ssl.keystore.location", String, none, Any, PerListener, Works,
        "Path to the keystore, which contains the private key and certificate.";
    "ssl.keystore.password", Password, none, Any, PerListener, Works,
        "Password for the keystore.";
    "ssl.keystore.type", String, "JKS", Any, PerListener, Works,
        "Keystore format: JKS, PKCS12 or PEM. JKS and PKCS12 are distinguished automatically.";
    "ssl.principal.mapping.rules", String, "DEFAULT", Any, ReadOnly, Works,
        "Rules for mapping a client certificate's distinguished name to a principal.";
    "ssl.protocol", String, "TLSv1.3", Any, PerBroker, Works,
        "If set to `TLSv1.2`, this node uses that version for outgoing connections. Listeners use \
         `ssl.enabled.protocols`.";
    "ssl.provider", String, none, Any, PerBroker, NotNeeded,
        "Java security provider. Not used by Milena.";
    "ssl.secure.random.implementation", String, none, Any, PerBroker, NotNeeded,
        "Java SecureRandom implementation. Not used by Milena.";
    "ssl.trustmanager.algorithm", String, "PKIX", Any, PerBroker, NotNeeded,
        "Java trust manager algorithm. Not used by Milena. Algorithms provided by plugins are rejected.";
    "ssl.truststore.certificates", Password, none, Any, PerListener, Works,
        "Trusted certificates, inline in PEM format.";
    "ssl.truststore.location", String, none, Any, PerListener, Works,
        "Path to the truststore.";
    "ssl.truststore.password", Password, none, Any, PerListener, Works,
        "Password for the truststore.";
    "ssl.truststore.type", String, "JKS", Any, PerListener, Works,
        "Truststore format: JKS, PKCS12 or PEM. JKS and PKCS12 are distinguished automatically.";
}
