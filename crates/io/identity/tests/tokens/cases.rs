//! Tokens, with the verdicts of Milena and of Apache Kafka's `BrokerJwtValidator`.

use ring::signature::ECDSA_P256_SHA256_ASN1_SIGNING;
use security::jwt::encode;
use serde_json::{Value, json};

use crate::{make::Key, now};

/// A user, or words from Milena's reason. `docs/reference/kafka-differences.md` lists the last two kinds.
#[derive(Clone, Copy)]
pub(crate) enum Verdict {
    Admitted(&'static str),
    Rejected(&'static str),
    /// Only Kafka admits it.
    Stricter(&'static str),
    /// Only Milena admits it.
    Laxer(&'static str),
}
use Verdict::{Admitted, Laxer, Rejected, Stricter};

pub(crate) struct Case {
    pub(crate) what: String,
    /// Separated by spaces, and without `sasl.oauthbearer.`.
    pub(crate) configs: &'static str,
    pub(crate) keys: Vec<Value>,
    pub(crate) token: String,
    pub(crate) verdict: Verdict,
}

const ANN: Verdict = Admitted("ann");
const INVALID: Verdict = Rejected("signature is invalid");
const MISMATCH: Verdict = Rejected("algorithm does not match");
const NO_JWT: Verdict = Rejected("not a signed JWT");

/// The skew is so large that the speed of the machine cannot matter.
const USUAL: &str = "expected.issuer=idp expected.audience=kafka,other clock.skew.seconds=3600";
const UNVERIFIED: &str = "allow.unverified.issuer=true allow.unverified.audience=true";
const BY_EMAIL: &str = "expected.issuer=idp expected.audience=kafka sub.claim.name=email";

/// Replaces members of an object. The value `"-"` removes one.
fn changed(mut object: Value, changes: &Value) -> Value {
    let members = object.as_object_mut().unwrap();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| value != "-");
    object
}

fn in_hours(hours: f64) -> i64 {
    now() + (hours * 3600.0) as i64
}

fn claims(changes: &Value) -> String {
    let usual = json!({ "sub": "ann", "iss": "idp", "aud": "kafka", "iat": in_hours(-9.0), "exp": in_hours(9.0) });
    changed(usual, changes).to_string()
}

fn token(key: &Key, algorithm: &str, header: &Value) -> String {
    key.sign(algorithm, &changed(json!({ "alg": algorithm, "kid": "k" }), header).to_string(), &claims(&json!({})))
}

fn case(what: impl ToString, keys: Vec<Value>, token: String, verdict: Verdict) -> Case {
    Case { what: what.to_string(), configs: USUAL, keys, token, verdict }
}

fn algorithms() -> Vec<Case> {
    let rsa = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"].map(|name| (name, Key::rsa()));
    let curves = [("ES256", Key::p256()), ("ES384", Key::p384()), ("ES512", Key::p521(1)), ("EdDSA", Key::ed25519(1))];
    let mut cases = Vec::new();
    for (name, key) in rsa.into_iter().chain(curves) {
        let valid = token(&key, name, &json!({}));
        let (text, signature) = valid.rsplit_once('.').unwrap();
        let other_claims = encode(claims(&json!({ "sub": "admin" })).as_bytes());
        let zeros = "A".repeat(signature.len());
        let other_name = if name == "ES256" { "ES512" } else { "ES256" };
        for (what, token, verdict) in [
            ("valid", valid.clone(), ANN),
            ("other claims", format!("{}.{other_claims}.{signature}", text.split('.').next().unwrap()), INVALID),
            ("a signature of zeros", format!("{text}.{zeros}"), INVALID),
            ("half a signature", format!("{text}.{}", &signature[..signature.len() / 8 * 4]), INVALID),
            ("no signature", format!("{text}."), INVALID),
            ("named as another algorithm", token(&key, name, &json!({ "alg": other_name })), MISMATCH),
        ] {
            cases.push(case(format!("{name}, {what}"), vec![key.jwk()], token, verdict));
        }
    }
    let (der, shared) = (Key::ec(&ECDSA_P256_SHA256_ASN1_SIGNING, "P-256"), Key::Shared(&[7; 32]));
    let (plain, edwards) = (json!({}), Key::ed25519(1));
    cases.extend([
        case("ES512 by another key", vec![Key::p521(1).jwk()], token(&Key::p521(2), "ES512", &plain), INVALID),
        case("ES256 in DER", vec![der.jwk()], token(&der, "ES256", &plain), INVALID),
        case("HS256 for an RSA key", vec![Key::rsa().jwk()], token(&shared, "HS256", &plain), MISMATCH),
        case("HS256 with a shared key", vec![shared.jwk()], token(&shared, "HS256", &plain), Stricter("not RSA")),
        case("RFC 9864's name for EdDSA", vec![edwards.jwk()], token(&edwards, "Ed25519", &plain), Laxer("ann")),
    ]);
    cases
}

fn key_sets() -> Vec<Case> {
    let (key, other) = (Key::p256(), Key::p256().jwk());
    let own = |changes: Value| changed(key.jwk(), &changes);
    let rows = [
        ("a key for signatures", vec![own(json!({ "use": "sig", "alg": "ES256", "key_ops": ["verify"] }))], "k", ANN),
        ("a key for encryption", vec![own(json!({ "use": "enc" }))], "k", Rejected("not a signing key")),
        (
            "a key for other operations",
            vec![own(json!({ "key_ops": ["encrypt"] }))],
            "k",
            Rejected("not a signing key"),
        ),
        ("a key for another algorithm", vec![own(json!({ "alg": "ES384" }))], "k", Stricter("does not match")),
        ("an unknown key ID", vec![key.jwk()], "unknown", Rejected("no such key")),
        ("a key without an ID", vec![own(json!({ "kid": "-" }))], "k", Rejected("no such key")),
        ("a token without a key ID", vec![key.jwk()], "-", ANN),
        ("no key ID, and the first key", vec![key.jwk(), other.clone()], "-", ANN),
        ("no key ID, and the second key", vec![other.clone(), key.jwk()], "-", Laxer("ann")),
        ("the second key", vec![changed(other, &json!({ "kid": "old" })), key.jwk()], "k", ANN),
        ("one ID for two key types", vec![Key::rsa().jwk(), key.jwk()], "k", ANN),
        ("beside an unknown key type", vec![json!({ "kty": "new", "kid": "k" }), key.jwk()], "k", ANN),
        ("no keys", vec![], "k", Rejected("no such key")),
    ];
    rows.map(|(what, keys, id, verdict)| case(what, keys, token(&key, "ES256", &json!({ "kid": id })), verdict)).into()
}

fn headers() -> Vec<Case> {
    let (key, stranger) = (Key::p256(), Key::p256());
    let rows = [
        (json!({ "typ": "at+jwt", "unknown": [1] }), ANN),
        (json!({ "alg": "-" }), Rejected("does not specify an algorithm")),
        (json!({ "alg": "es256" }), MISMATCH),
        (json!({ "alg": "none" }), MISMATCH),
        (json!({ "crit": ["exp"], "exp": 1 }), Rejected("critical headers")),
        (json!({ "kid": 1 }), Rejected("key ID")),
        (json!({ "cty": "JWT" }), Laxer("ann")),
    ];
    let of_row = |(header, verdict)| case(&header, vec![key.jwk()], token(&key, "ES256", &header), verdict);
    let embedded = token(&stranger, "ES256", &json!({ "jwk": stranger.jwk() }));
    rows.into_iter().map(of_row).chain([case("a key in the header", vec![key.jwk()], embedded, INVALID)]).collect()
}

fn forms() -> Vec<Case> {
    let (key, header, usual) = (Key::p256(), r#"{"alg":"ES256"}"#, claims(&json!({})));
    let (sign, valid) = (|header, claims: &str| key.sign("ES256", header, claims), token(&key, "ES256", &json!({})));
    let with = |member: &str| sign(header, &usual.replacen('{', &format!("{{{member},"), 1));
    let unsigned = [r#"{"alg":"none"}"#, &usual, ""].map(|part| encode(part.as_bytes())).join(".");
    let rows = [
        ("unsigned", unsigned, Rejected("not signed")),
        ("opaque", "opaque".to_owned(), NO_JWT),
        ("two parts", valid.rsplit_once('.').unwrap().0.to_owned(), NO_JWT),
        ("five parts", format!("{valid}.AAAA.AAAA"), NO_JWT),
        ("a padded signature", format!("{valid}=="), ANN),
        ("claims in an array", sign(header, &format!("[{usual}]")), NO_JWT),
        ("text after the claims", sign(header, &format!("{usual}x")), NO_JWT),
        ("whitespace in the JSON", sign(" { \"alg\" : \"ES256\" }\n", &format!("\n{usual} ")), ANN),
        ("an escaped name", sign(header, &usual.replace("ann", "\\u0061nn")), ANN),
        ("two subjects", with(r#""sub":"admin""#), Rejected("more than once")),
        ("two subjects, one escaped", with(r#""\u0073ub":"admin""#), Rejected("more than once")),
        ("two algorithms", sign(r#"{"alg":"none","alg":"ES256"}"#, &usual), Rejected("more than once")),
        ("a nested member twice", with(r#""a":[{"b":1,"b":2}]"#), Rejected("more than once")),
        ("one name in two objects", with(r#""a":{"sub":"x:\":"}"#), ANN),
    ];
    rows.map(|(what, token, verdict)| case(what, vec![key.jwk()], token, verdict)).into()
}

fn claim_rules() -> Vec<Case> {
    let (issuer, audience, no_user) = (Rejected("expected.issuer"), Rejected("expected.audience"), Rejected("no user"));
    let rows = [
        (USUAL, json!({ "iss": "-" }), issuer),
        (USUAL, json!({ "iss": "IDP" }), issuer),
        (USUAL, json!({ "iss": "idp/" }), issuer),
        (USUAL, json!({ "iss": ["idp"] }), issuer),
        (USUAL, json!({ "aud": ["account", "other"] }), ANN),
        (USUAL, json!({ "aud": "-" }), audience),
        (USUAL, json!({ "aud": null }), audience),
        (USUAL, json!({ "aud": [] }), audience),
        (USUAL, json!({ "aud": "kafka other" }), audience),
        (USUAL, json!({ "aud": "Kafka" }), audience),
        (USUAL, json!({ "aud": ["kafka", 1] }), Laxer("ann")),
        (UNVERIFIED, json!({ "iss": "any", "aud": "any" }), ANN),
        (UNVERIFIED, json!({ "iss": "-", "aud": "-" }), ANN),
        (USUAL, json!({ "exp": "-" }), Rejected("no exp claim")),
        (USUAL, json!({ "exp": null }), Rejected("exp claim")),
        (USUAL, json!({ "exp": in_hours(9.0).to_string() }), Rejected("exp claim")),
        (USUAL, json!({ "exp": in_hours(9.0) as f64 + 0.5 }), ANN),
        (USUAL, json!({ "exp": in_hours(9.0) * 1000 }), ANN),
        (USUAL, json!({ "exp": in_hours(-0.1) }), ANN),
        (USUAL, json!({ "exp": in_hours(-2.0) }), Rejected("expired")),
        (USUAL, json!({ "exp": -1 }), Rejected("exp claim")),
        (USUAL, json!({ "nbf": in_hours(0.5) }), ANN),
        (USUAL, json!({ "nbf": in_hours(2.0) }), Rejected("not valid for another")),
        (USUAL, json!({ "nbf": null }), ANN),
        (USUAL, json!({ "nbf": "0" }), Rejected("nbf claim")),
        (USUAL, json!({ "nbf": 0 }), ANN),
        (USUAL, json!({ "nbf": -62_135_596_800_i64 }), ANN),
        (USUAL, json!({ "nbf": in_hours(0.5), "exp": in_hours(0.2) }), Rejected("expires before")),
        (USUAL, json!({ "iat": "-" }), Rejected("no iat claim")),
        (USUAL, json!({ "iat": null }), Rejected("iat claim")),
        (USUAL, json!({ "iat": -1 }), Rejected("iat claim")),
        (USUAL, json!({ "iat": in_hours(5.0) }), ANN),
        (USUAL, json!({ "iat": in_hours(10.0) }), Rejected("before it was issued")),
        (USUAL, json!({ "sub": "Ann Lee, Inc." }), Admitted("Ann Lee, Inc.")),
        (USUAL, json!({ "sub": "-" }), no_user),
        (USUAL, json!({ "sub": "" }), no_user),
        (USUAL, json!({ "sub": " " }), no_user),
        (USUAL, json!({ "sub": ["ann"] }), no_user),
        (USUAL, json!({ "sub": 7 }), Laxer("7")),
        (USUAL, json!({ "sub": " ann" }), Stricter("leading or trailing spaces")),
        (USUAL, json!({ "sub": "a\nb" }), Stricter("control characters")),
        (BY_EMAIL, json!({ "email": "a@b", "sub": "-" }), Admitted("a@b")),
        (BY_EMAIL, json!({}), no_user),
        (USUAL, json!({ "jti": "1", "scope": "read write" }), ANN),
        (USUAL, json!({ "jti": 1 }), Laxer("ann")),
        (USUAL, json!({ "scope": ["read", "read"] }), Laxer("ann")),
        (USUAL, json!({ "scope": "" }), Laxer("ann")),
    ];
    let key = Key::p256();
    let of_row = |(configs, changes, verdict)| {
        let token = key.sign("ES256", r#"{"alg":"ES256"}"#, &claims(&changes));
        Case { configs, ..case(changes, vec![key.jwk()], token, verdict) }
    };
    rows.map(of_row).into()
}

pub(crate) fn all() -> Vec<Case> {
    [algorithms(), key_sets(), headers(), forms(), claim_rules()].into_iter().flatten().collect()
}
