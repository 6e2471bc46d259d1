//! Broker configs of SASL, most of them about Kerberos and OAuth.
//!
//! Source: Kafka `BrokerSecurityConfigs`, `SaslConfigs`.

use super::prelude::*;

configs! { pub(super) static SASL, Kafka:
    "sasl.client.callback.handler.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class for the broker's own SASL logins.";
    "sasl.enabled.mechanisms", List, "GSSAPI", AnyList, PerBroker, Works,
        "Mechanisms offered to clients.";
    "sasl.jaas.config", Password, none, Any, PerBroker, Works,
        "Login settings in JAAS form.";
    "sasl.kerberos.kinit.cmd", String, "/usr/bin/kinit", Any, PerBroker, NotNeeded,
        "Path of the kinit program. MIT's library gets tickets itself.";
    "sasl.kerberos.min.time.before.relogin", Long, "60000", Any, PerBroker, NotNeeded,
        "The fewest milliseconds between two Kerberos logins.";
    "sasl.kerberos.principal.to.local.rules", List, "DEFAULT", AnyList, PerBroker, Works,
        "Rules that turn a Kerberos principal into a short name.";
    "sasl.kerberos.service.name", String, none, Any, PerBroker, Works,
        "Kerberos service name of the broker.";
    "sasl.kerberos.ticket.renew.jitter", Double, "0.05", Any, PerBroker, NotNeeded,
        "Random share added to the time of a ticket renewal.";
    "sasl.kerberos.ticket.renew.window.factor", Double, "0.8", Any, PerBroker, NotNeeded,
        "Share of a ticket's life after which it is renewed. MIT's library does that after half of it.";
    "sasl.login.callback.handler.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class for logins.";
    "sasl.login.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class that performs logins.";
    "sasl.login.connect.timeout.ms", Int, none, Any, ReadOnly, Works,
        "How long connecting to an identity provider may take.";
    "sasl.login.read.timeout.ms", Int, none, Any, ReadOnly, Works,
        "How long an identity provider may take to answer.";
    "sasl.login.refresh.buffer.seconds", Short, "300", Any, PerBroker, Works,
        "Seconds before its expiry at which a credential is refreshed.";
    "sasl.login.refresh.min.period.seconds", Short, "60", Any, PerBroker, Works,
        "The fewest seconds between two refreshes.";
    "sasl.login.refresh.window.factor", Double, "0.8", Any, PerBroker, Works,
        "Share of a credential's life after which it is refreshed.";
    "sasl.login.refresh.window.jitter", Double, "0.05", Any, PerBroker, Works,
        "Random share added to the time of a refresh.";
    "sasl.login.retry.backoff.max.ms", Long, "10000", Any, ReadOnly, Works,
        "The longest wait between two login attempts.";
    "sasl.login.retry.backoff.ms", Long, "100", Any, ReadOnly, Works,
        "The first wait between two login attempts.";
    "sasl.mechanism.controller.protocol", String, "GSSAPI", Any, ReadOnly, Works,
        "Mechanism used towards controllers.";
    "sasl.mechanism.inter.broker.protocol", String, "GSSAPI", Any, PerBroker, Works,
        "Mechanism used between brokers.";
    "sasl.oauthbearer.assertion.algorithm", String, "RS256", OneOfAnyCase(&["ES256", "RS256"]), ReadOnly, Works,
        "Algorithm that signs a client assertion.";
    "sasl.oauthbearer.assertion.claim.aud", String, none, Any, ReadOnly, Works,
        "Audience claim of the assertion.";
    "sasl.oauthbearer.assertion.claim.exp.seconds", Int, "300", Between(0, 86_400), ReadOnly, Works,
        "Seconds until the assertion expires.";
    "sasl.oauthbearer.assertion.claim.iss", String, none, Any, ReadOnly, Works,
        "Issuer claim of the assertion.";
    "sasl.oauthbearer.assertion.claim.jti.include", Boolean, "false", Any, ReadOnly, Works,
        "Whether the assertion carries a unique id.";
    "sasl.oauthbearer.assertion.claim.nbf.seconds", Int, "60", Between(0, 3_600), ReadOnly, Works,
        "Seconds before its creation from which the assertion is valid.";
    "sasl.oauthbearer.assertion.claim.sub", String, none, Any, ReadOnly, Works,
        "Subject claim of the assertion.";
    "sasl.oauthbearer.assertion.file", String, none, Any, ReadOnly, Works,
        "File of a ready-made assertion.";
    "sasl.oauthbearer.assertion.private.key.file", String, none, Any, ReadOnly, Works,
        "File of the key that signs the assertion.";
    "sasl.oauthbearer.assertion.private.key.passphrase", Password, none, Any, ReadOnly, Works,
        "Passphrase of that key.";
    "sasl.oauthbearer.assertion.template.file", String, none, Any, ReadOnly, Works,
        "File with further headers and claims of the assertion.";
    "sasl.oauthbearer.client.credentials.client.id", String, none, Any, ReadOnly, Works,
        "Client id for the identity provider.";
    "sasl.oauthbearer.client.credentials.client.secret", Password, none, Any, ReadOnly, Works,
        "Client secret for the identity provider.";
    "sasl.oauthbearer.clock.skew.seconds", Int, "30", Any, ReadOnly, Works,
        "The difference between clocks that is tolerated.";
    "sasl.oauthbearer.expected.audience", List, "", AnyList, ReadOnly, Works,
        "Audiences that a token may name.";
    "sasl.oauthbearer.expected.issuer", String, none, Any, ReadOnly, Works,
        "Issuer that a token must come from.";
    "sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, "3600000", Any, ReadOnly, Works,
        "How often the provider's keys are fetched.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, "10000", Any, ReadOnly, Works,
        "The longest wait between two attempts to fetch the keys.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, "100", Any, ReadOnly, Works,
        "The first wait between two attempts to fetch the keys.";
    "sasl.oauthbearer.jwks.endpoint.url", String, none, Any, ReadOnly, Works,
        "Where the provider's keys are.";
    "sasl.oauthbearer.jwt.retriever.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        Any, ReadOnly, Works,
        "How tokens are obtained. Only the classes of Apache Kafka work.";
    "sasl.oauthbearer.jwt.validator.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        Any, ReadOnly, Works,
        "How tokens are checked. Only the classes of Apache Kafka work.";
    "sasl.oauthbearer.scope", String, none, Any, ReadOnly, Works,
        "Scope requested from the identity provider.";
    "sasl.oauthbearer.scope.claim.name", String, "scope", Any, ReadOnly, NotNeeded,
        "Claim that holds a token's scope. ACLs do not use scopes.";
    "sasl.oauthbearer.sub.claim.name", String, "sub", Any, ReadOnly, Works,
        "Claim that holds a token's subject.";
    "sasl.oauthbearer.token.endpoint.url", String, none, Any, ReadOnly, Works,
        "Where tokens are issued.";
    "sasl.server.callback.handler.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class that checks credentials.";
    "sasl.server.max.receive.size", Int, "524288", Any, ReadOnly, Works,
        "The largest request of a login. Those of PLAIN and SCRAM have at most 16 KiB.";
}
