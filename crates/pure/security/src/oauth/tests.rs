use std::sync::Arc;

use protocol::types::Timestamp;
use serde_json::{Value, json};

use super::*;
use crate::{
    jaas::OAUTH,
    jwt,
    sasl::{Accounts, Admitted, Failure, Server, Step, Validator, oauthbearer, scram},
    settings::Jvm,
};

const NOW: Timestamp = Timestamp(1_000_000);
const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url=https://idp.example/keys?key=hush";
const STRIMZI: &str = r#"oauth.jwks.endpoint.uri="https://idp.example/keys" oauth.valid.issuer.uri="idp""#;

/// Reads configs, one in each line, and the options of the login module.
fn read<T>(configs: &str, options: &str, read: fn(Settings<'_>) -> Result<T, SettingError>) -> Result<T, String> {
    let module = Module::parse(&format!("{OAUTH} required {options};")).unwrap();
    let get = |name: &str| configs.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    let properties = configs.lines().filter_map(|line| line.strip_prefix("-D")?.split_once('='));
    let jvm = Jvm { properties: properties.map(|(name, it)| (name.into(), it.into())).collect(), trust_store: None };
    read(Settings { configs: &get, module: &module, jvm: &jvm }).map_err(|error| error.to_string())
}

struct Nobody;

impl Accounts for Nobody {
    fn password(&self, _: &str) -> Option<String> {
        None
    }

    fn keys(&self, _: scram::Hash, _: &str) -> Option<scram::Keys> {
        None
    }

    fn any_keys(&self, _: scram::Hash) -> Option<scram::Keys> {
        None
    }

    fn delegation_token(&self, _: scram::Hash, _: &str) -> Result<(scram::Keys, Admitted), String> {
        Err(String::new())
    }
}

/// Logs in with a token whose signature is right unless it is `bad`. A null in `changes` removes a claim.
fn log_in(
    configs: &str,
    options: &str,
    (header, signature): (Value, &str),
    changes: Value,
) -> Result<Admitted, String> {
    let mut claims = json!({ "sub": "ann", "iat": 900, "exp": 2000, "iss": "idp" }).as_object().unwrap().clone();
    claims.extend(changes.as_object().unwrap().clone());
    claims.retain(|_, value| !value.is_null());
    let text = jwt::text_to_sign(header.as_object().unwrap().clone(), claims);
    let message = oauthbearer::message(format!("{text}.{}", jwt::encode(signature.as_bytes())).as_bytes(), &[]);
    let mut server = Server::of(Arc::new(Validator::Tokens(read(configs, options, Validation::read)?.into())));
    let step = match server.step(&message, &Nobody, NOW) {
        Step::Ask(_) if signature == "good" => server.resume(Ok(Vec::new()), NOW),
        Step::Ask(_) => server.resume(Err(Failure::Refused("a wrong signature".to_owned())), NOW),
        step => step,
    };
    match step {
        Step::Done(admitted) => Ok(admitted),
        Step::InvalidToken(reason) => Err(reason),
        step => panic!("{step:?}"),
    }
}

fn signed() -> (Value, &'static str) {
    (json!({ "alg": "RS256" }), "good")
}

#[test]
fn each_refused_token_has_its_reason_and_config() {
    let configs = format!("{KEYS}\nsasl.oauthbearer.expected.issuer=idp\nsasl.oauthbearer.expected.audience=a, kafka");
    let with = |mut changes: Value| {
        changes.as_object_mut().unwrap().entry("aud").or_insert(json!(["other", "kafka"]));
        log_in(&configs, "", signed(), changes)
    };
    assert_eq!(with(json!({})), Ok(Admitted { ends_at: Some(Timestamp(2_000_000)), ..Admitted::user("ann".into()) }));
    for (changes, reason) in [
        (json!({ "aud": "account" }), r#"the audience "account", but sasl.oauthbearer.expected.audience is "a,kafka""#),
        (json!({ "aud": null }), "has no aud claim"),
        (json!({ "iss": "idp/" }), r#"issuer "idp/", but sasl.oauthbearer.expected.issuer is "idp""#),
        (json!({ "iss": ["idp"] }), "expected.issuer"),
        (json!({ "exp": 970 }), "expired 30 s ago"),
        (json!({ "exp": null }), "has no exp claim"),
        (json!({ "exp": "2000" }), "exp claim is not a valid timestamp"),
        (json!({ "iat": null }), "has no iat claim"),
        (json!({ "nbf": 1031 }), "not valid for another 31 s"),
        (json!({ "sub": " " }), "sasl.oauthbearer.sub.claim.name"),
        (json!({ "sub": "ann " }), "has leading or trailing spaces"),
        (json!({ "sub": "ann\n" }), "control characters"),
    ] {
        let said = with(changes).unwrap_err();
        assert!(said.contains(reason), "{said}");
    }
    assert!(log_in(KEYS, "", signed(), json!({ "aud": "kafka" })).unwrap_err().contains("audience is not set"));

    let any_audience = "sasl.oauthbearer.allow.unverified.audience=true";
    assert!(log_in(&format!("{KEYS}\n{any_audience}"), "", signed(), json!({ "aud": "kafka" })).is_ok());
    let both = format!("{configs}\n{any_audience}");
    let error = log_in(&both, "", signed(), json!({ "iss": "idp", "aud": "account" })).unwrap_err();
    assert!(error.contains("the audience"), "an expected audience still applies: {error}");
}

#[test]
fn a_token_within_the_skew_gets_a_session_that_ends() {
    let end = |exp: f64| log_in(KEYS, "", signed(), json!({ "exp": exp })).unwrap().ends_at.unwrap().0 - NOW.0;
    assert_eq!([end(971.0), end(999.0), end(1000.2), end(1006.0)], [1000, 5000, 5000, 6000]);
}

#[test]
fn a_key_set_always_counts_and_unsigned_tokens_have_to_be_asked_for() {
    let (unsigned, asked) = (|| (json!({ "alg": "none" }), ""), r#"unsecuredLoginStringClaim_sub="node""#);
    let handler = format!("{SERVER_HANDLER}={KAFKA}internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler");
    assert!(log_in("", asked, unsigned(), json!({})).is_ok() && log_in(&handler, "", unsigned(), json!({})).is_ok());
    let of_kafka = format!("{SERVER_HANDLER}={KAFKA}OAuthBearerValidatorCallbackHandler");
    for (configs, options, token) in [
        ("", "", unsigned()),
        (&of_kafka, asked, unsigned()),
        (KEYS, asked, unsigned()),
        (&format!("{KEYS}\n{handler}"), asked, unsigned()),
        ("", &format!("{STRIMZI} {asked}"), unsigned()),
        (KEYS, "", (json!({ "alg": "none" }), "bad")),
        (KEYS, "", (json!({ "alg": "NONE" }), "")),
        (KEYS, "", (json!({ "alg": "RS256", "crit": ["b64"] }), "good")),
        ("", asked, signed()),
    ] {
        assert!(log_in(configs, options, token, json!({ "typ": "Bearer" })).is_err(), "{configs} {options}");
    }
}

#[test]
fn the_options_of_strimzi_count_or_are_refused_by_name() {
    let user = |jvm: &str, options: &str, changes| {
        log_in(jvm, &format!("{STRIMZI} {options}"), signed(), changes).map(|admitted| admitted.user)
    };
    let names = r#"oauth.username.claim="['a.b'].[name]" oauth.fallback.username.claim="sub"
        oauth.fallback.username.prefix="client-" oauth.check.access.token.type="false""#;
    assert_eq!(user("", names, json!({ "a.b": { "name": "bob" }, "aud": "any" })).unwrap(), "bob");
    assert_eq!(user("", names, json!({ "iat": null })).unwrap(), "client-ann");
    let store =
        r#"oauth.ssl.truststore.type="pem" oauth.ssl.truststore.location="ca" oauth.ssl.truststore.password="p""#;
    assert_eq!(user("", store, json!({ "typ": "Bearer" })).unwrap(), "ann");
    let bearer = || json!({ "typ": "Bearer", "aud": "account" });
    for (jvm, options, changes, reason) in [
        ("", "", json!({ "typ": "ID" }), "oauth.check.access.token.type"),
        ("", r#"oauth.check.audience=true oauth.client.id="kafka""#, bearer(), r#"oauth.client.id is "kafka""#),
        ("", r#"oauth.custom.claim.check="@.a""#, bearer(), "oauth.custom.claim.check: "),
        ("-Doauth.custom.claim.check=@.a", "", bearer(), "oauth.custom.claim.check: "),
        ("-Doauth.custom.claim.check=", r#"oauth.custom.claim.check="@.a""#, bearer(), "oauth.custom.claim.check: "),
        ("-Doauth.check.audience=", r#"oauth.check.audience=true oauth.client.id="k""#, bearer(), "oauth.client.id"),
        ("-Doauth.check.audience=", "", bearer(), "oauth.check.audience must be true or false"),
        ("-Doauth.valid.issuer.uri=other", "", bearer(), r#"oauth.valid.issuer.uri is "other""#),
        ("", r#"oauth.check.audiance="true""#, bearer(), "unknown option oauth.check.audiance"),
        ("", r#"oauth.username.claim="[*]""#, bearer(), "oauth.username.claim: "),
    ] {
        let said = user(jvm, options, changes).unwrap_err();
        assert!(said.contains(reason), "{said}");
    }
}

#[test]
fn an_endpoint_follows_the_proxy_of_java_and_hides_its_query() {
    let endpoint = |jvm: &str| read(&format!("{KEYS}\n{jvm}"), "", Validation::read).unwrap().key_set.unwrap().endpoint;
    let proxy = |jvm| {
        if let Place::Http(address) = endpoint(jvm).place { address.proxy.map(|proxy| proxy.to_string()) } else { None }
    };
    assert_eq!(endpoint("").to_string(), "https://idp.example/keys (sasl.oauthbearer.jwks.endpoint.url)");
    assert_eq!(proxy("-Dhttps.proxyHost=p\n-Dhttps.proxyPort=3128").as_deref(), Some("p:3128"));
    assert_eq!(
        [proxy("-Dhttp.proxyHost=p"), proxy("-Dhttps.proxyHost=p\n-Dhttp.nonProxyHosts=a|*.example")],
        [None, None]
    );
}

#[test]
fn a_token_is_renewed_when_java_would_renew_it() {
    let configs = "sasl.oauthbearer.token.endpoint.url=http://idp/token";
    let grant = read(configs, r#"clientId="a" clientSecret="b" scope="x y""#, Retrieval::read).unwrap().grant;
    let Grant::Requested(request) = grant else { panic!("{grant:?}") };
    assert_eq!((&*request.form, request.basic.unwrap().reveal()), ("grant_type=client_credentials&scope=x+y", "YTpi"));
    let after = |seconds: u64| request.refresh.after_ms(seconds * 1000, 0.0) / 1000;
    assert_eq!([after(10), after(300), after(600), after(3600)], [8, 240, 300, 2880]);
}

#[test]
fn a_form_value_is_encoded_as_in_java() {
    assert_eq!(form_encoded("a-_.* ~+&=/é"), "a-_.*+%7E%2B%26%3D%2F%C3%A9");
}
