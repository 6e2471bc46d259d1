//! Remembers the passwords and tokens that were accepted, because HTTP clients send them with every request.

use std::{
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use client::instant::now;
use protocol::sorted::SortedMap;
use ring::hmac;
use tokio::time::Instant;

use super::{AuthError, Credential, User};
use crate::state::lock;

/// After this long, credentials are verified again, so that a removed user is locked out.
const TTL: Duration = Duration::from_secs(10);

/// For this long, a password that worked is exempt from the limits on guessing.
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);

const ENTRIES_MAX: usize = 10_000;

/// A keyed hash of the credentials and the client's address.
pub(super) type Key = Vec<u8>;

struct Entry {
    user: Arc<User>,
    verified_at: Instant,
}

pub(super) struct Cache {
    secret: hmac::Key,
    entries: Mutex<SortedMap<Key, Entry>>,
}

impl Default for Cache {
    fn default() -> Self {
        Self { secret: hmac::Key::new(hmac::HMAC_SHA256, &identity::random::<32>()), entries: Mutex::default() }
    }
}

impl Entry {
    fn has_expired(&self) -> bool {
        let is_token_expired =
            matches!(&*self.user, User::OfNode(user) if user.expires_at.is_some_and(|at| at <= now()));
        is_token_expired || self.verified_at.elapsed() >= TTL
    }

    fn has_password(&self) -> bool {
        match &*self.user {
            User::OfNode(user) => user.sasl.as_ref().is_some_and(|sasl| sasl.credentials.password().is_some()),
            User::OfCluster { credentials, .. } => credentials.password().is_some(),
        }
    }
}

impl Cache {
    pub(super) fn key(&self, credential: Credential<'_>, from: IpAddr) -> Key {
        let text = match credential {
            Credential::Password { user, password } => format!("{from} {} {user}{password}", user.len()),
            Credential::Token(token) => format!("{from} token {token}"),
        };
        hmac::sign(&self.secret, text.as_bytes()).as_ref().to_vec()
    }

    pub(super) fn get(&self, key: &Key) -> Option<Arc<User>> {
        lock(&self.entries).get(key).filter(|entry| !entry.has_expired()).map(|entry| Arc::clone(&entry.user))
    }

    pub(super) fn was_accepted(&self, key: &Key) -> bool {
        lock(&self.entries).get(key).is_some_and(|entry| entry.verified_at.elapsed() < REMEMBERED)
    }

    /// Records the result of a verification, and returns it.
    pub(super) fn update(&self, key: Key, result: Result<User, AuthError>) -> Result<Arc<User>, AuthError> {
        let (mut entries, result) = (lock(&self.entries), result.map(Arc::new));
        match &result {
            Ok(user) => {
                if entries.len() >= ENTRIES_MAX {
                    evict(&mut entries);
                }
                entries.insert(key, Entry { user: Arc::clone(user), verified_at: Instant::now() });
            }
            Err(error) if error.is_rejection() => _ = entries.remove(&key),
            Err(_) => {}
        }
        result
    }
}

/// Removes the older half, tokens first: one client can obtain any number of them.
fn evict(entries: &mut SortedMap<Key, Entry>) {
    let rank = |entry: &Entry| (entry.has_password(), entry.verified_at);
    let mut ranks = entries.values().map(rank).collect::<Vec<_>>();
    let median = *ranks.select_nth_unstable(entries.len() / 2).1;
    entries.retain(|_, entry| rank(entry) > median);
}
