//! The token with which a client proves to its provider who it is.
//!
//! Source: RFC 7523; Kafka `DefaultAssertionCreator`, `LayeredAssertionJwtTemplate`.

use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair},
};
use security::{
    jwt::{self, Claims},
    oauth::Signing,
    sasl::Failure,
};
use serde_json::Value;

use crate::{now_ms, provider::read_file, random};

pub(crate) async fn sign(signing: &Signing) -> Result<String, Failure> {
    let (mut header, mut claims) = (Claims::new(), signing.claims.clone());
    if let Some(path) = &signing.template {
        let template = serde_json::from_str::<Value>(&read_file(path).await?);
        let template = template.map_err(|_| Failure::Refused(format!("{} is not JSON", path.display())))?;
        header.extend(template["header"].as_object().cloned().unwrap_or_default());
        claims.extend(template["payload"].as_object().cloned().unwrap_or_default());
    }
    let (now, (before, after)) = (now_ms() / 1000, signing.seconds);
    header.extend([("alg".into(), signing.algorithm.clone().into()), ("typ".into(), "JWT".into())]);
    let times = [("iat", now), ("nbf", now - i64::from(before)), ("exp", now + i64::from(after))];
    claims.extend(times.map(|(name, time)| (name.into(), time.into())));
    claims.extend(signing.has_id.then(|| ("jti".into(), jwt::encode(&random::<16>()).into())));

    let unusable = |reason: &dyn std::fmt::Display| {
        let config = "sasl.oauthbearer.assertion.private.key.file";
        Failure::Refused(format!(
            "{} ({config}) cannot sign with {}: {reason}",
            signing.key.display(),
            signing.algorithm
        ))
    };
    let mut pem = read_file(&signing.key).await?;
    if !pem.contains("-----BEGIN") {
        let label = if signing.passphrase.is_some() { "ENCRYPTED PRIVATE KEY" } else { "PRIVATE KEY" };
        pem = format!("-----BEGIN {label}-----\n{pem}\n-----END {label}-----\n");
    }
    let key = tls::private_key(&pem, signing.passphrase.as_ref());
    let (key, text, chance) =
        (key.map_err(|it| unusable(&it))?, jwt::text_to_sign(header, claims), SystemRandom::new());
    let signature = if signing.algorithm == "ES256" {
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key, &chance);
        let pair = pair
            .map_err(|_| unusable(&"not a P-256 key that includes its public key; `openssl ec` adds the public key"))?;
        pair.sign(&chance, text.as_bytes()).map(|signature| signature.as_ref().to_vec())
    } else {
        let pair = RsaKeyPair::from_pkcs8(&key).map_err(|_| unusable(&"not an RSA key of 2,048 to 4,096 bits"))?;
        let mut signature = vec![0; pair.public().modulus_len()];
        pair.sign(&RSA_PKCS1_SHA256, &chance, text.as_bytes(), &mut signature).map(|()| signature)
    };
    Ok(format!("{text}.{}", jwt::encode(&signature.map_err(|it| unusable(&it))?)))
}
