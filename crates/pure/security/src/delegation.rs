//! The password of a delegation token. It is in no log: each node computes it from the token's id and the shared key.
//!
//! Source: KIP-48; Kafka `DelegationTokenManager`.

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::{
    Secret,
    sasl::scram::{Hash, Keys, ROUNDS_MIN},
};

/// What requests name a token by.
#[must_use]
pub fn hmac(key: &str, id: &str) -> Vec<u8> {
    Hash::Sha512.hmac(key.as_bytes(), id.as_bytes())
}

#[must_use]
pub fn password(hmac: &[u8]) -> Secret {
    STANDARD.encode(hmac).into()
}

/// The keys with which a token logs in. They take milliseconds. Its id is random, and so serves as the salt.
#[must_use]
pub fn keys(hash: Hash, key: &str, id: &str) -> Keys {
    let salted = hash.salt(password(&hmac(key, id)).reveal(), id.as_bytes(), ROUNDS_MIN);
    Keys::new(hash, &salted, id.as_bytes().to_vec(), ROUNDS_MIN)
}
