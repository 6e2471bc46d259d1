//! What a login by OAUTHBEARER with RS256 costs a broker, with its connection. `openssl` makes the key and the token.

use std::{fs, path::Path, process::Command, time::SystemTime};

use anyhow::{Context as _, Result, ensure};
use protocol::messages::{sasl_authenticate::SaslAuthenticateRequest, sasl_handshake::SaslHandshakeRequest};

use crate::{
    pairs::{self, Aim, Rounds, Side},
    secured::{SECURITY, Secured, output},
    system::Launch,
    usage::cpu_seconds,
    wire::{Connection, Target},
};

/// How many logins a round has. Java's compiler gets three rounds first.
const LOGINS: usize = 4000;

pub(crate) fn run(launches: &mut [Launch], rounds: usize, home: &Path) -> Result<()> {
    let token = token(home)?;
    let url = format!("file:{}", home.join("keys.json").display());
    let lines = format!(
        "listener.name.sasl.sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url={url}\n\
         sasl.oauthbearer.expected.audience=kafka\nsasl.oauthbearer.expected.issuer=bench\n\
         listener.name.sasl.oauthbearer.sasl.jaas.config={SECURITY}.oauthbearer.OAuthBearerLoginModule required;\n\
         listener.name.sasl.oauthbearer.sasl.server.callback.handler.class=\
         {SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler\n"
    );
    let mut start = |is_kafka: bool| {
        let launch = launches.iter_mut().find(|launch| launch.is_kafka() == is_kafka);
        let launch = launch.context("the row logins needs --kafka")?;
        let (home, jvm) = (launch.new_home(), format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"));
        Secured::start(launch.product(), &home, &lines, &jvm)
    };
    let (ours, kafka) = (start(false)?, start(true)?);
    (0..3).try_for_each(|_| log_in(&kafka, &token).map(drop))?;
    let cost =
        Rounds::measure("logins", rounds, |side| log_in(if side == Side::Measured { &kafka } else { &ours }, &token))?;
    pairs::print("Logins", &[cost.line(0, "CPU µs for one with RS256: Apache Kafka, and Milena", Aim::AtLeast(2.0))]);
    Ok(())
}

fn log_in(node: &Secured, token: &str) -> Result<[f64; 1]> {
    let (target, pid) =
        (Target::ask(&node.address, None)?, node.node.pid().context("the node is not running")?.to_string());
    let (message, before) = (format!("n,,\x01auth=Bearer {token}\x01\x01"), cpu_seconds(&pid)?);
    for _ in 0..LOGINS {
        let mut connection = Connection::open(&target)?;
        connection.call(&SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() })?;
        let answer = connection.call(&SaslAuthenticateRequest { auth_bytes: message.as_bytes().into() })?;
        ensure!(answer.error_code.is_none() && answer.auth_bytes.is_empty(), "the token is refused: {answer:?}");
    }
    Ok([(cpu_seconds(&pid)? - before) * 1e6 / LOGINS as f64])
}

/// Writes `keys.json`, and returns a token that its key has signed.
fn token(home: &Path) -> Result<String> {
    let openssl = |words: &str, input: &[u8]| {
        fs::write(home.join("input"), input)?;
        output(Command::new("openssl").args(words.split(' ')).current_dir(home))
    };
    let encoded = |bytes: &[u8]| {
        let text = String::from_utf8(openssl("base64 -A -in input", bytes)?)?;
        anyhow::Ok(text.trim().trim_end_matches('=').replace('+', "-").replace('/', "_"))
    };
    openssl("genrsa -out key.pem 2048", b"")?;
    let modulus = String::from_utf8(openssl("rsa -in key.pem -noout -modulus", b"")?)?;
    let digits = modulus.trim().trim_start_matches("Modulus=");
    let bytes = (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16));
    let modulus = encoded(&bytes.collect::<Result<Vec<_>, _>>()?)?;
    fs::write(home.join("keys.json"), format!(r#"{{"keys":[{{"kty":"RSA","kid":"1","e":"AQAB","n":"{modulus}"}}]}}"#))?;
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let claims = format!(r#"{{"sub":"app","iss":"bench","aud":"kafka","iat":{now},"exp":{}}}"#, now + 86_400);
    let text = format!("{}.{}", encoded(br#"{"alg":"RS256","kid":"1"}"#)?, encoded(claims.as_bytes())?);
    Ok(format!("{text}.{}", encoded(&openssl("dgst -sha256 -sign key.pem input", text.as_bytes())?)?))
}
