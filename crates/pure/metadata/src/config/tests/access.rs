//! Every config of Apache Kafka 4.4 that concerns security, in every form, in a file and as a dynamic config.
//!
//! The names are those of Kafka's `BrokerSecurityConfigs.CONFIG_DEF` and `DelegationTokenManagerConfigs.CONFIG_DEF`,
//! the two that its `StandardAuthorizer` reads, and those of `KafkaConfig.configDef()` about listeners, connections,
//! providers, the authorizer and policies.

use std::fmt::Write as _;

use super::of;
use crate::config::alter::alter_incrementally;
use crate::config::properties::Properties;
use crate::config::{BrokerLayers, Change, Kind, Overrides, ResourceType, ServerConfig, Standing, table};
use security::{Mechanism, jaas::JaasFile};

/// What becomes of a config in one form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// No message names it, and it changes what the node's listeners and logins go by.
    Works,
    /// No message names it, and the crate `broker` or `server` reads it from the layers. Its tests are there.
    WorksElsewhere,
    /// An error names it.
    Refused,
    /// Apache Kafka does not read this form either. A warning names it.
    NotReadByKafka,
    /// It cannot let anybody in, for this reason. A warning names it.
    Harmless(&'static str),
    /// The same without a warning: Milena will never need it.
    NotNeeded(&'static str),
}

use Fate::{Harmless, NotNeeded, NotReadByKafka, Refused, Works, WorksElsewhere};

/// The prefixes of the three forms.
const FORMS: [&str; 3] = ["", "listener.name.in.", "listener.name.in.plain."];

const REFUSED: [Fate; 3] = [Refused; 3];
const OF_THE_NODE: [Fate; 3] = [Works, NotReadByKafka, NotReadByKafka];
const OF_THE_NODE_ELSEWHERE: [Fate; 3] = [WorksElsewhere, NotReadByKafka, NotReadByKafka];
const OF_A_LISTENER: [Fate; 3] = [Works, Works, NotReadByKafka];
const OF_A_LISTENER_ELSEWHERE: [Fate; 3] = [WorksElsewhere, WorksElsewhere, NotReadByKafka];
const OF_JAVA: [Fate; 3] = [NotNeeded(WHICH_CODE), NotNeeded(WHICH_CODE), NotReadByKafka];
const WHICH_CODE: &str = "it chooses among the algorithms and providers that come with Java; plugins are refused";
const KERBEROS: [Fate; 3] = [NotNeeded(BY_MIT), NotNeeded(BY_MIT), NotReadByKafka];
const BY_MIT: &str = "MIT's library gets and renews tickets";
/// The tests of `security` and the check `identity` see their effect.
const OAUTH: [Fate; 3] = OF_A_LISTENER_ELSEWHERE;
const TOKENS: [Fate; 3] = OF_THE_NODE_ELSEWHERE;
const OAUTH_PLUGIN: [Fate; 3] = [Harmless("a listener with OAUTHBEARER refuses it"); 3];

const OTHER_LOGIN: &str =
    r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="b" password="b" user_b="b";"#;

/// Each config with a value that is not its default, and its fate in each form.
const CONFIGS: &[(&str, &str, [Fate; 3])] = &[
    ("advertised.listeners", "IN://other:1,TLS://other:2", OF_THE_NODE),
    ("allow.everyone.if.no.acl.found", "true", OF_THE_NODE_ELSEWHERE),
    ("alter.config.policy.class.name", "com.example.Mine", REFUSED),
    ("authorizer.class.name", "com.example.StandardAuthorizer", [Refused, NotReadByKafka, NotReadByKafka]),
    ("client.quota.callback.class", "com.example.Mine", [Harmless("quotas only slow clients down"); 3]),
    ("config.providers", "file", OF_THE_NODE_ELSEWHERE),
    ("connection.failed.authentication.delay.ms", "7", OF_THE_NODE_ELSEWHERE),
    ("connections.max.idle.ms", "7000", OF_THE_NODE_ELSEWHERE),
    ("connections.max.reauth.ms", "7", [Works; 3]),
    ("controller.listener.names", "CONTROLLER,TLS", OF_THE_NODE),
    ("create.topic.policy.class.name", "com.example.Mine", REFUSED),
    ("delegation.token.expiry.check.interval.ms", "7", TOKENS),
    ("delegation.token.expiry.time.ms", "7", TOKENS),
    ("delegation.token.max.lifetime.ms", "7", TOKENS),
    ("delegation.token.secret.key", "x", TOKENS),
    (
        "early.start.listeners",
        "IN",
        [NotNeeded("it says when a listener opens, not for whom"), NotReadByKafka, NotReadByKafka],
    ),
    (
        "group.streams.topology.description.plugin.class",
        "com.example.Mine",
        [Harmless("it only keeps descriptions"); 3],
    ),
    ("inter.broker.listener.name", "TLS", OF_THE_NODE),
    ("listener.security.protocol.map", "IN:SSL,TLS:SSL,CONTROLLER:SASL_SSL", OF_THE_NODE),
    ("listeners", "IN://:1,TLS://:2,CONTROLLER://:3", OF_THE_NODE),
    ("max.connection.creation.rate", "7", OF_A_LISTENER_ELSEWHERE),
    ("max.connections", "7", OF_A_LISTENER_ELSEWHERE),
    ("max.connections.per.ip", "7", OF_THE_NODE_ELSEWHERE),
    ("max.connections.per.ip.overrides", "10.0.0.1:7,10.0.0.2:0", OF_THE_NODE_ELSEWHERE),
    ("max.connections.per.ip.overrides", "10.0.0.1:7,a.example:0", [Refused, NotReadByKafka, NotReadByKafka]),
    ("max.connections.per.ip.overrides", "a.example:7", [Harmless("a limit above 0 keeps no address out"); 3]),
    ("milena.ssl.crl.location", "/revoked.crl", [Works, Works, Refused]),
    ("milena.ssl.key.location", "/tls.key", OF_A_LISTENER),
    ("principal.builder.class", "com.example.DefaultKafkaPrincipalBuilder", REFUSED),
    ("sasl.client.callback.handler.class", "com.example.SaslClientCallbackHandler", REFUSED),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256", OF_A_LISTENER),
    ("sasl.enabled.mechanisms", "PLAIN,NTLM", [Refused, Refused, NotReadByKafka]),
    ("sasl.jaas.config", OTHER_LOGIN, [NotReadByKafka, NotReadByKafka, Works]),
    (
        "sasl.jaas.config",
        r#"com.example.PlainLoginModule required username="a" password="a" user_a="a";"#,
        [NotReadByKafka, NotReadByKafka, Refused],
    ),
    ("sasl.kerberos.kinit.cmd", "x", KERBEROS),
    ("sasl.kerberos.min.time.before.relogin", "7", KERBEROS),
    ("sasl.kerberos.principal.to.local.rules", "x", OF_A_LISTENER_ELSEWHERE),
    ("sasl.kerberos.service.name", "x", OF_A_LISTENER_ELSEWHERE),
    ("sasl.kerberos.ticket.renew.jitter", "0.1", KERBEROS),
    ("sasl.kerberos.ticket.renew.window.factor", "0.7", KERBEROS),
    ("sasl.login.callback.handler.class", "com.example.Mine", REFUSED),
    ("sasl.login.class", "com.example.DefaultLogin", REFUSED),
    ("sasl.login.connect.timeout.ms", "7", OAUTH),
    ("sasl.login.read.timeout.ms", "7", OAUTH),
    ("sasl.login.refresh.buffer.seconds", "7", OAUTH),
    ("sasl.login.refresh.min.period.seconds", "7", OAUTH),
    ("sasl.login.refresh.window.factor", "0.7", OAUTH),
    ("sasl.login.refresh.window.jitter", "0.1", OAUTH),
    ("sasl.login.retry.backoff.max.ms", "7", OAUTH),
    ("sasl.login.retry.backoff.ms", "7", OAUTH),
    ("sasl.mechanism.controller.protocol", "GSSAPI", [Refused, NotNeeded("it is the default"), NotNeeded("the same")]),
    ("sasl.mechanism.controller.protocol", "SCRAM-SHA-512", OF_THE_NODE),
    ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512", OF_THE_NODE),
    ("sasl.oauthbearer.allow.unverified.audience", "true", OAUTH),
    ("sasl.oauthbearer.allow.unverified.issuer", "true", OAUTH),
    ("sasl.oauthbearer.assertion.algorithm", "ES256", OAUTH),
    ("sasl.oauthbearer.assertion.claim.aud", "x", OAUTH),
    ("sasl.oauthbearer.assertion.claim.exp.seconds", "7", OAUTH),
    ("sasl.oauthbearer.assertion.claim.iss", "x", OAUTH),
    ("sasl.oauthbearer.assertion.claim.jti.include", "true", OAUTH),
    ("sasl.oauthbearer.assertion.claim.nbf.seconds", "7", OAUTH),
    ("sasl.oauthbearer.assertion.claim.sub", "x", OAUTH),
    ("sasl.oauthbearer.assertion.file", "x", OAUTH),
    ("sasl.oauthbearer.assertion.private.key.file", "x", OAUTH),
    ("sasl.oauthbearer.assertion.private.key.passphrase", "x", OAUTH),
    ("sasl.oauthbearer.assertion.template.file", "x", OAUTH),
    ("sasl.oauthbearer.client.credentials.client.id", "x", OAUTH),
    ("sasl.oauthbearer.client.credentials.client.secret", "x", OAUTH),
    ("sasl.oauthbearer.clock.skew.seconds", "7", OAUTH),
    ("sasl.oauthbearer.expected.audience", "x", OAUTH),
    ("sasl.oauthbearer.expected.issuer", "x", OAUTH),
    ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "7", OAUTH),
    ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "7", OAUTH),
    ("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "7", OAUTH),
    ("sasl.oauthbearer.jwks.endpoint.url", "x", OAUTH),
    ("sasl.oauthbearer.jwt.retriever.class", "com.example.Mine", OAUTH_PLUGIN),
    ("sasl.oauthbearer.jwt.validator.class", "com.example.Mine", OAUTH_PLUGIN),
    ("sasl.oauthbearer.scope", "x", OAUTH),
    ("sasl.oauthbearer.scope.claim.name", "x", OAUTH),
    ("sasl.oauthbearer.sub.claim.name", "x", OAUTH),
    ("sasl.oauthbearer.token.endpoint.url", "x", OAUTH),
    ("sasl.server.callback.handler.class", "com.example.PlainServerCallbackHandler", REFUSED),
    ("sasl.server.max.receive.size", "7", OF_A_LISTENER_ELSEWHERE),
    ("security.inter.broker.protocol", "SSL", [Refused, NotReadByKafka, NotReadByKafka]),
    ("security.providers", "com.example.Mine", REFUSED),
    ("ssl.allow.dn.changes", "true", OF_A_LISTENER_ELSEWHERE),
    ("ssl.allow.san.changes", "true", OF_A_LISTENER_ELSEWHERE),
    ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384", OF_A_LISTENER),
    ("ssl.client.auth", "required", OF_A_LISTENER),
    ("ssl.enabled.protocols", "TLSv1.3", OF_A_LISTENER),
    ("ssl.endpoint.identification.algorithm", "", OF_A_LISTENER),
    ("ssl.engine.factory.class", "com.example.DefaultSslEngineFactory", REFUSED),
    ("ssl.key.password", "x", OF_A_LISTENER),
    ("ssl.keymanager.algorithm", "PKIX", OF_JAVA),
    ("ssl.keystore.certificate.chain", "x", OF_A_LISTENER),
    ("ssl.keystore.key", "x", OF_A_LISTENER),
    ("ssl.keystore.location", "/other", OF_A_LISTENER),
    ("ssl.keystore.password", "other", OF_A_LISTENER),
    ("ssl.keystore.type", "PEM", OF_A_LISTENER),
    ("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/", OF_A_LISTENER),
    ("ssl.protocol", "TLSv1.2", OF_A_LISTENER),
    ("ssl.provider", "SunJSSE", OF_JAVA),
    ("ssl.secure.random.implementation", "SHA1PRNG", OF_JAVA),
    ("ssl.trustmanager.algorithm", "SunX509", OF_JAVA),
    ("ssl.trustmanager.algorithm", "Spiffe", REFUSED),
    ("ssl.truststore.certificates", "x", OF_A_LISTENER),
    ("ssl.truststore.location", "/other", OF_A_LISTENER),
    ("ssl.truststore.password", "x", OF_A_LISTENER),
    ("ssl.truststore.type", "PEM", OF_A_LISTENER),
    ("super.users", "User:a;User:b", OF_THE_NODE_ELSEWHERE),
];

const FILE: &str = "\
process.roles=broker,controller
node.id=1
listeners=IN://:9092,TLS://:9094,CONTROLLER://:9093
listener.security.protocol.map=IN:SASL_SSL,TLS:SSL,CONTROLLER:SASL_SSL
inter.broker.listener.name=IN
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=localhost:9093
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
ssl.keystore.location=/key.jks
ssl.keystore.password=key
ssl.truststore.location=/trust.jks
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:a;User:b
";

const JAAS_FILE: &str = r#"KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="a" user_a="a";
    org.apache.kafka.common.security.scram.ScramLoginModule required;
};"#;

/// The node of [`FILE`] with another line, and its warnings; or its errors.
fn start(line: &str) -> Result<(ServerConfig, String), String> {
    let (config, notices) = ServerConfig::from_properties(&Properties::parse(&format!("{FILE}{line}")).unwrap());
    let started = config.and_then(|config| config.with_logins(JaasFile::parse(JAAS_FILE, &|_| None).unwrap()));
    let (config, more) = started.map_err(|errors| errors.iter().map(ToString::to_string).collect::<String>())?;
    Ok((config, notices.iter().chain(&more).map(ToString::to_string).collect()))
}

/// All that the listeners and logins of a node go by.
fn effects(config: &ServerConfig, per_broker: &Overrides) -> impl PartialEq + use<> {
    let layers = BrokerLayers { per_broker, ..BrokerLayers::of_file(&config.file) };
    let logins = config.logins(layers);
    let of_listeners = ["IN", "TLS"].map(|name| {
        let principal = config.ssl_principals[name].apply("CN=ann");
        (config.ssl(layers, name), principal, logins.enabled(name), logins.lifetime_ms(name, Mechanism::Plain))
    });
    let own = [logins.credentials("IN", true), logins.credentials("CONTROLLER", false)];
    let listeners = [&config.listeners, &config.advertised_listeners, &config.controller_listeners].map(Clone::clone);
    (of_listeners, own, listeners, config.inter_broker_listener_name.clone())
}

/// Each config in each form: its name, its key, its value and its fate.
fn all() -> impl Iterator<Item = (&'static str, String, &'static str, Fate)> {
    CONFIGS.iter().flat_map(|&(name, value, fates)| {
        FORMS.into_iter().zip(fates).map(move |(prefix, fate)| (name, format!("{prefix}{name}"), value, fate))
    })
}

#[test]
fn in_a_file_each_works_or_is_refused_by_name_or_cannot_let_anybody_in() {
    let (unchanged, warnings) = start("").unwrap();
    assert_eq!(warnings, "");
    let nothing = Overrides::new();
    let mut wrong = String::new();
    for (name, key, value, fate) in all() {
        let started = start(&format!("{key}={value}"));
        let changes =
            started.as_ref().is_ok_and(|(config, _)| effects(config, &nothing) != effects(&unchanged, &nothing));
        let holds = match (fate, &started) {
            (Refused, Err(errors)) => errors.contains(name),
            (Works, Ok((_, warnings))) => changes && warnings.is_empty(),
            (WorksElsewhere, Ok((config, warnings))) => config.file[&key] == value && warnings.is_empty(),
            (NotReadByKafka | Harmless(_), Ok((_, warnings))) => !changes && warnings.contains(&key),
            (NotNeeded(_), Ok((_, warnings))) => !changes && warnings.is_empty(),
            // For a listener, a name that only the authorizer knows may be taken for a typing error.
            (NotReadByKafka, Err(errors)) => errors.contains(&format!("unknown config {key}")),
            _ => false,
        };
        if !holds {
            writeln!(wrong, "{key}: not {fate:?}: {:?}", started.map(|(_, warnings)| warnings)).unwrap();
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
}

#[test]
fn at_run_time_each_works_or_is_refused_by_name_or_cannot_let_anybody_in() {
    let (config, nothing) = (start("").unwrap().0, Overrides::new());
    let broker = BrokerLayers::of_file(&config.file);
    let standing = Standing { broker, elr_enabled: false, has_remote_storage: false, has_cordoned_dirs: true };
    let mut wrong = String::new();
    for (name, key, value, fate) in all() {
        for resource in ["1", ""] {
            let change = [Change { name: &key, operation: 0, value: Some(value) }];
            let answer = alter_incrementally(ResourceType::Broker, resource, &nothing, &change, standing);
            let holds = match (fate, &answer) {
                (_, Err(error)) => error.to_string().contains(name),
                (Works, Ok(_)) => {
                    resource == "1" && effects(&config, &of(&[(&key, value)])) != effects(&config, &nothing)
                }
                (WorksElsewhere, Ok(_)) => name.starts_with("max.connection") || name.starts_with("sasl."),
                (NotNeeded(_), Ok(_)) => true,
                // A broker takes every name that it does not know, as in Apache Kafka.
                (NotReadByKafka, Ok(_)) => table::find_broker(&key).is_none(),
                (Refused | Harmless(_), Ok(_)) => false,
            };
            if !holds {
                writeln!(wrong, "{key} of broker '{resource}': not {fate:?}: {answer:?}").unwrap();
            }
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
}

#[test]
fn what_a_file_must_not_have_is_refused_in_the_metadata_too() {
    let config = start("").unwrap().0;
    let refused = |key: &str, value: &str| {
        let per_broker = &of(&[(key, value)]);
        crate::config::access::refused_in_metadata(BrokerLayers { per_broker, ..BrokerLayers::of_file(&config.file) })
    };
    for (name, key, value, fate) in all() {
        let is_dynamic_in_kafka = match table::find_broker(&key) {
            Some(def) if key == name => !def.is_read_only(),
            _ => name.starts_with("sasl.") || name.starts_with("ssl.") || name == "principal.builder.class",
        };
        let differs = ["listeners", "listener.security.protocol.map"].contains(&key.as_str());
        // A mechanism that Milena lacks is not offered.
        if fate == Refused && is_dynamic_in_kafka && name != "sasl.enabled.mechanisms" || differs {
            assert!(refused(&key, value).concat().starts_with(&key), "{key}");
        } else if fate != Refused {
            assert_eq!(refused(&key, value), [""; 0], "{key}");
        }
    }
    assert!(refused("listeners", &config.file["listeners"]).is_empty());
}

/// The table of configs is compared with Kafka's jars, so a new config of Kafka shows up here.
#[test]
fn no_config_of_security_is_left_out() {
    for def in table::described(ResourceType::Broker).iter().filter(|def| !def.name.starts_with("milena.")) {
        let words = ["sasl", "ssl", "security", "delegation", "authorizer", "principal"];
        let concerns =
            matches!(def.kind, Kind::Class | Kind::Password) || words.iter().any(|w| def.name.starts_with(w));
        assert!(!concerns || CONFIGS.iter().any(|(name, ..)| *name == def.name), "{}", def.name);
    }
}

#[test]
fn a_plugin_is_refused_for_every_listener_and_mechanism_that_could_use_it() {
    let class = "sasl.server.callback.handler.class";
    let with =
        |prefix: &str, value: &str| start(&format!("listener.name.{prefix}.{class}={value}")).map(|(_, said)| said);
    for prefix in ["in.scram-sha-256", "in.scram-sha-512", "controller.plain", "with.dots.plain", "IN.PLAIN"] {
        assert!(with(prefix, "com.example.Mine").unwrap_err().contains(class), "{prefix}");
    }
    assert!(with("in.oauthbearer", "com.example.Mine").unwrap().contains("OAUTHBEARER cannot be used with this"));
    for (mechanism, module) in [
        ("oauthbearer", format!("{} required unsecuredLoginStringClaim_sub=a;", security::jaas::OAUTH)),
        ("gssapi", format!("{} required useKeyTab=true principal=a;", security::jaas::KERBEROS)),
    ] {
        let (prefix, name) = (format!("listener.name.in.{mechanism}."), mechanism.to_uppercase());
        let lines = format!("listener.name.in.sasl.enabled.mechanisms=PLAIN,{name}\n{prefix}sasl.jaas.config={module}");
        start(&lines).unwrap();
        for class in [class, "sasl.login.class", "sasl.login.callback.handler.class"] {
            let error = start(&format!("{lines}\n{prefix}{class}=com.example.Mine")).map(drop).unwrap_err();
            assert!(error.contains(class), "{error}");
        }
    }
    let kafkas = "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler";
    assert_eq!(with("in.plain", kafkas).unwrap(), "");
    assert!(with("in.scram-sha-512", kafkas).is_err());
}

#[test]
fn an_unverified_claim_gets_a_warning_unless_it_is_allowed() {
    let lines = format!(
        "listener.name.in.sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\n\
         listener.name.in.oauthbearer.sasl.jaas.config={} required;\n\
         listener.name.in.oauthbearer.sasl.server.callback.handler.class=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler\n\
         sasl.oauthbearer.jwks.endpoint.url=file:///keys.json\n",
        security::jaas::OAUTH
    );
    for claim in ["issuer", "audience"] {
        let flag = format!("sasl.oauthbearer.allow.unverified.{claim}=true");
        let warns = |line: &str| start(&format!("{lines}{line}")).unwrap().1.contains(&flag);
        assert!(warns(""), "{claim}");
        assert!(!warns(&flag) && !warns(&format!("sasl.oauthbearer.expected.{claim}=x")), "{claim}");
    }
}

#[test]
fn a_value_that_can_never_match_gets_a_warning_with_the_line_to_write() {
    let login = "listener.name.in.plain.sasl.jaas.config";
    for (line, warning) in [
        ("super.users=User:a,User:b".to_owned(), "set super.users=User:a;User:b"),
        ("super.users=a;user:b".to_owned(), "set super.users=User:a;User:b"),
        ("super.users=User:CN=x, O=y, User:a".to_owned(), "set super.users=User:CN=x, O=y;User:a"),
        ("super.users=User:b".to_owned(), "principal, User:a, is not a super user; set super.users=User:b;User:a"),
        (format!("{login}={}", OTHER_LOGIN.replace("_b=\"b", "_b=\"c")), "password differs from user_b"),
        ("listener.name.IN.ssl.client.auth=required".to_owned(), "use listener.name.in.ssl.client.auth"),
        (
            "listener.name.inn.ssl.client.auth=required".to_owned(),
            "listener.security.protocol.map has no entry for INN",
        ),
    ] {
        let warnings = start(&line).unwrap().1;
        assert!(warnings.contains(warning), "{line}: {warnings}");
    }
    assert_eq!(start("super.users=User:CN=x, O=y; User:a").unwrap().1, "");
}
