//! Texts that a browser keeps for the console, and can neither read nor change: its session, a plan, or a message.

use client::instant::now;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use security::{Secret, jwt};
use serde_json::{Value, json};

pub(crate) struct Seal(LessSafeKey);

pub(crate) struct Opened {
    pub(crate) value: Value,
    /// No other text has it.
    pub(crate) id: [u8; NONCE_LEN],
    pub(crate) ends_ms: i64,
}

impl Seal {
    /// Without a secret, only this process can open its texts.
    pub(crate) fn new(secret: Option<&Secret>, realm: &str) -> Self {
        let drawn = identity::random::<32>();
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.map_or(&drawn, |secret| secret.reveal().as_bytes()));
        let key = UnboundKey::new(&AES_256_GCM, hmac::sign(&secret, realm.as_bytes()).as_ref());
        Self(LessSafeKey::new(key.expect("SHA-256 has the length of the key")))
    }

    /// A text that opens only for the same purpose, and only until a time.
    pub(crate) fn close(&self, purpose: &str, value: Value, ends_ms: i64) -> String {
        let (id, mut bytes) = (identity::random(), json!([ends_ms, value]).to_string().into_bytes());
        let sealed = self.0.seal_in_place_append_tag(Nonce::assume_unique_for_key(id), Aad::from(purpose), &mut bytes);
        sealed.expect("it is shorter than 64 GiB");
        jwt::encode(&[&id[..], &bytes].concat())
    }

    pub(crate) fn open(&self, purpose: &str, text: &str) -> Option<Opened> {
        let mut bytes = jwt::decode(text)?;
        let (id, sealed) = bytes.split_first_chunk_mut()?;
        let plain = self.0.open_in_place(Nonce::assume_unique_for_key(*id), Aad::from(purpose), sealed).ok()?;
        let (ends_ms, value) = serde_json::from_slice(plain).ok()?;
        (now().0 < ends_ms).then_some(Opened { value, id: *id, ends_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_opens_only_unchanged_in_time_and_with_its_key_realm_and_purpose() {
        let seal = |key: &str, realm| Seal::new(Some(&key.into()), realm);
        let text = seal("key", "one").close("session", json!("ann"), i64::MAX);
        assert_eq!(seal("key", "one").open("session", &text).unwrap().value, "ann");
        let changed = format!("{}{}", if text.starts_with('A') { 'B' } else { 'A' }, &text[1..]);
        let old = seal("key", "one").close("session", json!("ann"), now().0);
        for (seal, purpose, text) in [
            (seal("other", "one"), "session", &*text),
            (seal("key", "two"), "session", &text),
            (Seal::new(None, "one"), "session", &text),
            (seal("key", "one"), "plan", &text),
            (seal("key", "one"), "session", &changed),
            (seal("key", "one"), "session", &old),
            (seal("key", "one"), "session", ""),
        ] {
            assert!(seal.open(purpose, text).is_none());
        }
    }
}
