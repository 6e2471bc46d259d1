//! What a node computes from its delegation tokens, and keeps because that takes time.

use metadata::image::tokens::{TokensImage, end_of};
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Timestamp, Uuid},
};
use security::{
    Principal, delegation,
    sasl::{
        Admitted,
        scram::{Hash, Keys},
    },
};

/// How many tokens keep their keys. Others compute them again.
const KEYS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct TokenCache {
    /// By mechanism and id.
    keys: Mutex<SortedMap<(Hash, String), Keys>>,
    /// The ids of these tokens, by the [`fingerprint`] of their HMAC.
    ids: Mutex<(TokensImage, SortedMap<Vec<u8>, String>)>,
}

/// The time of a search in a map would tell a client how near its guess is to an HMAC.
fn fingerprint(key: &str, hmac: &[u8]) -> Vec<u8> {
    delegation::hmac(key, delegation::password(hmac).reveal())
}

impl TokenCache {
    /// The id of the token with this HMAC.
    pub(crate) fn find(&self, tokens: &TokensImage, key: &str, hmac: &[u8]) -> Option<String> {
        let (wanted, (known, ids)) = (fingerprint(key, hmac), &mut *self.ids.lock());
        if !ids.contains_key(&wanted) && !known.is_clone_of(tokens) {
            ids.retain(|_, id| tokens.get(id).is_some());
            let old: SortedSet<_> = known.iter().map(|(id, _)| id).collect();
            let new = tokens.iter().map(|(id, _)| id).filter(|id| !old.contains(id));
            ids.extend(new.map(|id| (fingerprint(key, &delegation::hmac(key, id)), id.clone())));
            *known = tokens.clone();
        }
        ids.get(&wanted).cloned()
    }

    /// The keys of a token, and as whom it logs in.
    pub(super) fn account(
        &self,
        tokens: &TokensImage,
        key: Option<&str>,
        (hash, id): (Hash, &str),
        now: Timestamp,
    ) -> Result<(Keys, Admitted), String> {
        let key = key.ok_or("the client uses a delegation token, but delegation.token.secret.key is not set")?;
        // People swap the id and the password.
        let shown = if id.parse::<Uuid>().is_ok() { id } else { "with this ID" };
        let token = tokens.get(id).ok_or_else(|| format!("there is no delegation token {shown}"))?;
        let owner = Principal::parse(&token.owner.to_text()).filter(|owner| &*owner.kind == Principal::USER);
        let owner = owner.ok_or_else(|| format!("the owner of delegation token {id} is not a user principal"))?;
        if end_of(token) <= now {
            let seconds = (now.0 - end_of(token).0) / 1000;
            return Err(format!("the delegation token {id} of {owner} expired {seconds} s ago"));
        }
        let known = self.keys.lock().get(&(hash, id.to_owned())).cloned();
        let keys = known.unwrap_or_else(|| {
            let (keys, mut all) = (delegation::keys(hash, key, id), self.keys.lock());
            if all.len() >= KEYS_MAX {
                all.clear();
            }
            all.insert((hash, id.to_owned()), keys.clone());
            keys
        });
        Ok((keys, Admitted { ends_at: Some(end_of(token)), by_token: true, ..Admitted::user(owner.name.into()) }))
    }
}
