//! Broker configs of SASL, most of them about Kerberos and OAuth.
//!
//! Source: Kafka `BrokerSecurityConfigs`, `SaslConfigs`.

use super::prelude::*;

configs! { pub(super) static SASL, Kafka:
    "sasl.client.callback.handler.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "SASL client callback handler class for the broker's outgoing connections.";
    "sasl.enabled.mechanisms", List, "GSSAPI", AnyList, PerBroker, Works,
        "SASL mechanisms enabled for clients.";
    "sasl.jaas.config", Password, none, Any, PerBroker, Works,
        "Login module configuration, in JAAS format.";
    "sasl.kerberos.kinit.cmd", String, "/usr/bin/kinit", Any, PerBroker, NotNeeded,
        "Path to the kinit command. Milena obtains tickets through the MIT Kerberos library.";
    "sasl.kerberos.min.time.before.relogin", Long, "60000", Any, PerBroker, NotNeeded,
        "Minimum time between Kerberos ticket refresh attempts, in milliseconds.";
    "sasl.kerberos.principal.to.local.rules", List, "DEFAULT", AnyList, PerBroker, Works,
        "Rules for mapping Kerberos principals to short names.";
    "sasl.kerberos.service.name", String, none, Any, PerBroker, Works,
        "Kerberos service name of the broker.";
    "sasl.kerberos.ticket.renew.jitter", Double, "0.05", Any, PerBroker, NotNeeded,
        "Random jitter added to the ticket renewal time, as a fraction.";
    "sasl.kerberos.ticket.renew.window.factor", Double, "0.8", Any, PerBroker, NotNeeded,
        "Fraction of a ticket's lifetime after which it is renewed. The MIT Kerberos library renews tickets halfway \
         through their lifetime.";
    "sasl.login.callback.handler.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "SASL login callback handler class.";
    "sasl.login.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class that implements the Login interface.";
    "sasl.login.connect.timeout.ms", Int, none, Any, ReadOnly, Works,
        "Timeout for connecting to the identity provider.";
    "sasl.login.read.timeout.ms", Int, none, Any, ReadOnly, Works,
        "Timeout for reading a response from the identity provider.";
    "sasl.login.refresh.buffer.seconds", Short, "300", Any, PerBroker, Works,
        "How long before expiration a credential is refreshed, in seconds.";
    "sasl.login.refresh.min.period.seconds", Short, "60", Any, PerBroker, Works,
        "Minimum time between credential refreshes, in seconds.";
    "sasl.login.refresh.window.factor", Double, "0.8", Any, PerBroker, Works,
        "Fraction of a credential's lifetime after which it is refreshed.";
    "sasl.login.refresh.window.jitter", Double, "0.05", Any, PerBroker, Works,
        "Random jitter added to the credential refresh time, as a fraction.";
    "sasl.login.retry.backoff.max.ms", Long, "10000", Any, ReadOnly, Works,
        "Maximum backoff between attempts to authenticate with the identity provider.";
    "sasl.login.retry.backoff.ms", Long, "100", Any, ReadOnly, Works,
        "Initial backoff between attempts to authenticate with the identity provider.";
    "sasl.mechanism.controller.protocol", String, "GSSAPI", Any, ReadOnly, Works,
        "SASL mechanism for communication with controllers.";
    "sasl.mechanism.inter.broker.protocol", String, "GSSAPI", Any, PerBroker, Works,
        "SASL mechanism for inter-broker communication.";
    "sasl.oauthbearer.assertion.algorithm", String, "RS256", OneOfAnyCase(&["ES256", "RS256"]), ReadOnly, Works,
        "Algorithm that signs a client assertion.";
    "sasl.oauthbearer.assertion.claim.aud", String, none, Any, ReadOnly, Works,
        "Audience claim of the assertion.";
    "sasl.oauthbearer.assertion.claim.exp.seconds", Int, "300", Between(0, 86_400), ReadOnly, Works,
        "Seconds until the assertion expires.";
    "sasl.oauthbearer.assertion.claim.iss", String, none, Any, ReadOnly, Works,
        "Issuer claim of the assertion.";
    "sasl.oauthbearer.assertion.claim.jti.include", Boolean, "false", Any, ReadOnly, Works,
        "Whether the assertion carries a unique ID.";
    "sasl.oauthbearer.assertion.claim.nbf.seconds", Int, "60", Between(0, 3_600), ReadOnly, Works,
        "How long before its creation the assertion becomes valid, in seconds.";
    "sasl.oauthbearer.assertion.claim.sub", String, none, Any, ReadOnly, Works,
        "Subject claim of the assertion.";
    "sasl.oauthbearer.assertion.file", String, none, Any, ReadOnly, Works,
        "File containing a pre-generated assertion.";
    "sasl.oauthbearer.assertion.private.key.file", String, none, Any, ReadOnly, Works,
        "File containing the private key that signs the assertion.";
    "sasl.oauthbearer.assertion.private.key.passphrase", Password, none, Any, ReadOnly, Works,
        "Passphrase for the assertion's private key.";
    "sasl.oauthbearer.assertion.template.file", String, none, Any, ReadOnly, Works,
        "Template file with additional headers and claims for the assertion.";
    "sasl.oauthbearer.client.credentials.client.id", String, none, Any, ReadOnly, Works,
        "Client ID for the identity provider.";
    "sasl.oauthbearer.client.credentials.client.secret", Password, none, Any, ReadOnly, Works,
        "Client secret for the identity provider.";
    "sasl.oauthbearer.clock.skew.seconds", Int, "30", Any, ReadOnly, Works,
        "Allowed clock skew between the broker and the identity provider, in seconds.";
    "sasl.oauthbearer.expected.audience", List, "", AnyList, ReadOnly, Works,
        "Accepted token audiences.";
    "sasl.oauthbearer.expected.issuer", String, none, Any, ReadOnly, Works,
        "Issuer that a token must come from.";
    "sasl.oauthbearer.allow.unverified.audience", Boolean, "false", Any, ReadOnly, Works,
        "Whether tokens for any audience are accepted while `sasl.oauthbearer.expected.audience` is unset.";
    "sasl.oauthbearer.allow.unverified.issuer", Boolean, "false", Any, ReadOnly, Works,
        "Confirms that tokens from any issuer are accepted while `sasl.oauthbearer.expected.issuer` is unset.";
    "sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, "3600000", Any, ReadOnly, Works,
        "How often the identity provider's signing keys (JWKS) are refreshed.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, "10000", Any, ReadOnly, Works,
        "Maximum backoff between attempts to fetch the JWKS.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, "100", Any, ReadOnly, Works,
        "Initial backoff between attempts to fetch the JWKS.";
    "sasl.oauthbearer.jwks.endpoint.url", String, none, Any, ReadOnly, Works,
        "URL of the identity provider's signing keys (JWKS).";
    "sasl.oauthbearer.jwt.retriever.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        Any, ReadOnly, Works,
        "Class that retrieves tokens. Only Apache Kafka's built-in classes are supported.";
    "sasl.oauthbearer.jwt.validator.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        Any, ReadOnly, Works,
        "Class that validates tokens. Only Apache Kafka's built-in classes are supported.";
    "sasl.oauthbearer.scope", String, none, Any, ReadOnly, Works,
        "Scope requested from the identity provider.";
    "sasl.oauthbearer.scope.claim.name", String, "scope", Any, ReadOnly, NotNeeded,
        "Claim that holds a token's scope. ACLs do not use scopes.";
    "sasl.oauthbearer.sub.claim.name", String, "sub", Any, ReadOnly, Works,
        "Claim that holds a token's subject.";
    "sasl.oauthbearer.token.endpoint.url", String, none, Any, ReadOnly, Works,
        "URL of the identity provider's token endpoint.";
    "sasl.server.callback.handler.class", Class, none, Any, ReadOnly, WouldBreakAPromise,
        "Plugin class that checks credentials.";
    "sasl.server.max.receive.size", Int, "524288", Any, ReadOnly, Works,
        "Maximum request size during SASL authentication. PLAIN and SCRAM requests are limited to 16 KiB.";
}
