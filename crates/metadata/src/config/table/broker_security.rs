//! Broker configs of authorization, delegation tokens and TLS.
//!
//! Source: Kafka `ServerConfigs`, `BrokerSecurityConfigs`, `DelegationTokenManagerConfigs`, `SslConfigs`.

use super::prelude::*;

configs! { pub(super) static SECURITY, Kafka:
    "authorizer.class.name", String, "", Any, ReadOnly, Works,
        "Decides who may do what. Empty: everybody may do everything. \
         `org.apache.kafka.metadata.authorizer.StandardAuthorizer`: what ACLs allow, and everything for the principals in \
         `super.users` (`User:a;User:b`). There are no other classes.";
    "principal.builder.class", Class, "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        Any, PerBroker, WouldBreakAPromise,
        "Plugin class that derives a principal from a connection.";
    "delegation.token.secret.key", Password, none, Any, ReadOnly, Works,
        "Secret that signs delegation tokens; the same on every node.";
    "delegation.token.max.lifetime.ms", Long, "604800000", AtLeast(1), ReadOnly, Works,
        "How long a delegation token can be renewed.";
    "delegation.token.expiry.time.ms", Long, "86400000", AtLeast(1), ReadOnly, Works,
        "How long a delegation token lasts before it must be renewed.";
    "delegation.token.expiry.check.interval.ms", Long, "3600000", AtLeast(1), ReadOnly, Works,
        "How often expired delegation tokens are removed.";
    "security.providers", String, none, Any, ReadOnly, WouldBreakAPromise,
        "Java security providers to register.";
}

configs! { pub(super) static TLS, Kafka:
    "ssl.allow.dn.changes", Boolean, "false", Any, ReadOnly, Works,
        "Whether a dynamically replaced certificate may carry another distinguished name.";
    "ssl.allow.san.changes", Boolean, "false", Any, ReadOnly, Works,
        "Whether a dynamically replaced certificate may carry other alternative names.";
    "ssl.cipher.suites", List, "", AnyList, PerBroker, Works,
        "Cipher suites, by their names in Java; empty for all that Milena has.";
    "ssl.client.auth", String, "none", OneOf(&["required", "requested", "none"]), PerBroker, Works,
        "Whether clients must show a certificate: `required`, `requested` or `none`. Where they also log in, only the listener's own config counts.";
    "ssl.enabled.protocols", List, "TLSv1.2,TLSv1.3", AnyList, PerBroker, Works,
        "TLS versions: TLSv1.2 and TLSv1.3.";
    "ssl.endpoint.identification.algorithm", String, "https", Any, PerBroker, Works,
        "`https`: this node checks that the certificate of another one is for its host name. Empty: it does not.";
    "ssl.engine.factory.class", Class, none, Any, PerListener, WouldBreakAPromise,
        "Plugin class that creates TLS engines. Apache Kafka's own classes are accepted.";
    "ssl.key.password", Password, none, Any, PerListener, Works,
        "Password of the private key.";
    "ssl.keymanager.algorithm", String, "SunX509", Any, PerBroker, NotNeeded,
        "Java's key manager algorithm, which only Java needs.";
    "ssl.keystore.certificate.chain", Password, none, Any, PerListener, Works,
        "The certificate chain itself, as PEM.";
    "ssl.keystore.key", Password, none, Any, PerListener, Works,
        "The private key itself, as PEM.";
    "ssl.keystore.location", String, none, Any, PerListener, Works,
        "File of the private key and certificate.";
    "ssl.keystore.password", Password, none, Any, PerListener, Works,
        "Password of that file.";
    "ssl.keystore.type", String, "JKS", Any, PerListener, Works,
        "Format of that file: JKS, PKCS12 or PEM. The content tells the first two apart.";
    "ssl.principal.mapping.rules", String, "DEFAULT", Any, ReadOnly, Works,
        "Rules that turn the subject of a client's certificate into a principal.";
    "ssl.protocol", String, "TLSv1.3", Any, PerBroker, Works,
        "`TLSv1.2`: this node uses that version when it connects to others. Listeners go by `ssl.enabled.protocols`.";
    "ssl.provider", String, none, Any, PerBroker, NotNeeded,
        "Java's security provider, which only Java needs.";
    "ssl.secure.random.implementation", String, none, Any, PerBroker, NotNeeded,
        "Java's source of random numbers, which only Java needs.";
    "ssl.trustmanager.algorithm", String, "PKIX", Any, PerBroker, NotNeeded,
        "Java's trust manager algorithm, which only Java needs. That of a plugin is refused.";
    "ssl.truststore.certificates", Password, none, Any, PerListener, Works,
        "Trusted certificates themselves, as PEM.";
    "ssl.truststore.location", String, none, Any, PerListener, Works,
        "File of the trusted certificates.";
    "ssl.truststore.password", Password, none, Any, PerListener, Works,
        "Password of that file.";
    "ssl.truststore.type", String, "JKS", Any, PerListener, Works,
        "Format of that file: JKS, PKCS12 or PEM. The content tells the first two apart.";
}
