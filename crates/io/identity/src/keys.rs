//! The public keys of a provider, and their signatures.
//!
//! The key decides what kind of signature it checks. So no token can have its public bytes used as the secret of HS256.
//!
//! Source: RFC 7517, RFC 7518, RFC 8037.

use ring::signature::{self as ring_signature, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use security::jwt::{self, Signed};
use serde_json::Value;

/// The most keys of a provider.
const KEYS_MAX: usize = 100;

/// Fewer bits are not safe.
const RSA_BITS_MIN: usize = 2048;

#[derive(Debug)]
enum Public {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// With the names of its one algorithm.
    Curve(&'static [&'static str], UnparsedPublicKey<Vec<u8>>),
    /// An uncompressed point. `ring` lacks this curve.
    P521(Vec<u8>),
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm that it is for.
    algorithm: Option<String>,
    /// The error says why Milena cannot use it.
    public: Result<Public, &'static str>,
}

fn public(key: &Value) -> Result<Public, &'static str> {
    let number = |name: &str| key[name].as_str().and_then(jwt::decode).ok_or("the key is incomplete");
    let unpadded = |name| Ok(number(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
    let point = |size: usize| {
        let [x, y] = [unpadded("x")?, unpadded("y")?].map(|it| [vec![0; size.saturating_sub(it.len())], it].concat());
        Ok([vec![4], x, y].concat())
    };
    let curve = |names, algorithm: &'static dyn VerificationAlgorithm, bytes| {
        Ok(Public::Curve(names, UnparsedPublicKey::new(algorithm, bytes)))
    };
    match (key["kty"].as_str(), key["crv"].as_str()) {
        (Some("RSA"), _) if unpadded("n")?.len() * 8 < RSA_BITS_MIN => Err("the key has fewer than 2,048 bits"),
        (Some("RSA"), _) => Ok(Public::Rsa(RsaPublicKeyComponents { n: unpadded("n")?, e: unpadded("e")? })),
        (Some("EC"), Some("P-256")) => curve(&["ES256"], &ring_signature::ECDSA_P256_SHA256_FIXED, point(32)?),
        (Some("EC"), Some("P-384")) => curve(&["ES384"], &ring_signature::ECDSA_P384_SHA384_FIXED, point(48)?),
        (Some("EC"), Some("P-521")) => Ok(Public::P521(point(66)?)),
        (Some("OKP"), Some("Ed25519")) => curve(&["EdDSA", "Ed25519"], &ring_signature::ED25519, number("x")?),
        _ => Err("the key is not RSA, P-256, P-384, P-521 or Ed25519"),
    }
}

impl Key {
    fn check(&self, Signed { algorithm, text, signature, .. }: &Signed) -> Result<(), &'static str> {
        const OTHER: &str = "the token's algorithm does not match the key";
        if self.algorithm.as_ref().is_some_and(|own| own != algorithm) {
            return Err(OTHER);
        }
        let is_valid = match self.public.as_ref().map_err(|reason| *reason)? {
            Public::Curve(names, key) if names.contains(&&**algorithm) => {
                key.verify(text.as_bytes(), signature).is_ok()
            }
            Public::P521(point) if algorithm == "ES512" => tls::is_signed_with_p521(point, text.as_bytes(), signature),
            Public::Curve(..) | Public::P521(_) => return Err(OTHER),
            Public::Rsa(key) => {
                let parameters = match &**algorithm {
                    "RS256" => &ring_signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &ring_signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &ring_signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &ring_signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &ring_signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &ring_signature::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(OTHER),
                };
                key.verify(parameters, text.as_bytes(), signature).is_ok()
            }
        };
        is_valid.then_some(()).ok_or("the signature is invalid")
    }
}

#[derive(Debug)]
pub(crate) struct Keys(Vec<Key>);

impl Keys {
    pub(crate) fn read(json: &Value, ignores_use: bool) -> Result<Self, String> {
        let all =
            json["keys"].as_array().ok_or("the response has no \"keys\" array; is this the provider's jwks_uri?")?;
        if all.len() > KEYS_MAX {
            return Err(format!("the key set has more than {KEYS_MAX} keys"));
        }
        let key = |key: &Value| {
            let text = |name: &str| key[name].as_str().map(str::to_owned);
            let may_verify = key["key_ops"].as_array().is_none_or(|all| all.contains(&"verify".into()));
            let signs = ignores_use || may_verify && text("use").is_none_or(|purpose| purpose == "sig");
            let public = if signs { public(key) } else { Err("the key is not a signing key") };
            Key { id: text("kid"), algorithm: text("alg"), public }
        };
        Ok(Self(all.iter().map(key).collect()))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// A token without a key id may be of any key.
    pub(crate) fn check(&self, signed: &Signed) -> Result<(), String> {
        let mut reason = "there is no such key";
        for key in self.0.iter().filter(|key| signed.key_id.is_none() || key.id == signed.key_id) {
            let Err(found) = key.check(signed) else { return Ok(()) };
            reason = found;
        }
        let [id, algorithm] = [signed.key_id.clone().into(), signed.algorithm.clone().into()].map(|it| jwt::shown(&it));
        Err(format!("the token is signed by the key {id} with {algorithm}, but {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use ring::{
        hmac,
        signature::{Ed25519KeyPair, KeyPair as _},
    };
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_key_decides_what_a_signature_is() {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let public = pair.public_key().as_ref();
        let check = |more: Value, algorithm: &str, id: &str, signature: &[u8]| {
            let mut key = json!({ "kty": "OKP", "crv": "Ed25519", "kid": "a", "x": jwt::encode(public) });
            key.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            let (algorithm, key_id, signature) = (algorithm.to_owned(), Some(id.to_owned()), signature.to_vec());
            let keys = Keys::read(&json!({ "keys": [key] }), false).unwrap();
            keys.check(&Signed { algorithm, key_id, text: "text".to_owned(), signature })
        };
        let (right, mac) = (pair.sign(b"text"), hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, public), b"text"));
        assert_eq!(check(json!({}), "EdDSA", "a", right.as_ref()), Ok(()));
        for (more, algorithm, id, signature, reason) in [
            (json!({}), "EdDSA", "a", pair.sign(b"other").as_ref(), "the signature is invalid"),
            (json!({}), "EdDSA", "b", right.as_ref(), "no such key"),
            (json!({}), "HS256", "a", mac.as_ref(), "algorithm does not match"),
            (json!({ "kty": "oct", "k": jwt::encode(public) }), "HS256", "a", mac.as_ref(), "not RSA"),
            (json!({ "alg": "ES256" }), "EdDSA", "a", right.as_ref(), "algorithm does not match"),
            (json!({ "use": "enc" }), "EdDSA", "a", right.as_ref(), "not a signing key"),
        ] {
            let said = check(more, algorithm, id, signature).unwrap_err();
            assert!(said.contains(reason), "{said}");
        }
    }
}
