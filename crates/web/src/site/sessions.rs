//! A session is a cookie with the login, so any node that has the key can serve it.

use std::cell::RefCell;

use client::instant::now;
use http::Request;
use protocol::sorted::SortedSet;
use serde_json::{Value, json};

use crate::{
    listener::Peer,
    logins::{self, Proof},
    seal::{Opened, Seal},
};

const PURPOSE: &str = "session";
const LIFETIME_MS: i64 = 12 * 3_600_000;

/// A cookie has at most 4 KiB, and a token with many groups more. All have to fit into the head of a request.
const PART_LEN: usize = 3800;
const PARTS_MAX: usize = 3;

const ENDED_MAX: usize = 100_000;

type Header = (&'static str, String);

pub(crate) struct Sessions {
    /// Cookies ignore ports, so it differs for each cluster.
    name: String,
    /// The sessions whose users have logged out, with the time at which they would end anyway.
    ended: RefCell<SortedSet<(i64, [u8; 12])>>,
}

impl Sessions {
    pub(super) fn new(realm: &str) -> Self {
        Self { name: format!("milena-{}", http::encoded(realm)), ended: RefCell::default() }
    }

    fn names(&self) -> impl Iterator<Item = String> {
        (0..PARTS_MAX).map(|part| if part == 0 { self.name.clone() } else { format!("{}.{part}", self.name) })
    }

    /// The name of the cookie for a login at the identity provider that is under way.
    pub(crate) fn name_of_attempt(&self) -> String {
        format!("{}.sso", self.name)
    }

    pub(super) fn is_in(&self, request: &Request) -> bool {
        request.cookie(&self.name).is_some()
    }

    fn open(&self, seal: &Seal, request: &Request) -> Option<Opened> {
        let text = self.names().map_while(|name| request.cookie(&name)).collect::<String>();
        seal.open(PURPOSE, &text).filter(|it| !self.ended.borrow().contains(&(it.ends_ms, it.id)))
    }

    pub(crate) fn proof(&self, seal: &Seal, request: &Request) -> Option<Proof> {
        Some(match self.open(seal, request)?.value {
            Value::String(token) => Proof::Token(token),
            login => Proof::Password { user: login[0].as_str()?.to_owned(), password: login[1].as_str()?.to_owned() },
        })
    }

    /// The headers that begin a session; `None` if the proof is too large.
    pub(crate) fn begin(&self, seal: &Seal, proof: &Proof, peer: Peer) -> Option<Vec<Header>> {
        let (value, expiry) = match proof {
            Proof::Password { user, password } => (json!([user, password]), None),
            Proof::Token(token) => {
                (json!(token), logins::claims(token).and_then(|claims| security::jwt::time(&claims, "exp").ok()?))
            }
        };
        let life_ms = expiry.map_or(LIFETIME_MS, |at| (at - now().0).min(LIFETIME_MS));
        let text = seal.close(PURPOSE, value, now().0 + life_ms);
        let mut parts = text.as_bytes().chunks(PART_LEN).map(String::from_utf8_lossy);
        let set = |name: String| match parts.next() {
            Some(part) => cookie(&name, &part, life_ms / 1000 + 1, peer.has_tls),
            None => cookie(&name, "", 0, false),
        };
        (text.len() <= PART_LEN * PARTS_MAX).then(|| self.names().map(set).collect())
    }

    /// From now on, this process refuses copies of the cookie.
    pub(crate) fn end(&self, seal: &Seal, request: &Request) {
        let Some(Opened { id, ends_ms, .. }) = self.open(seal, request) else { return };
        let mut ended = self.ended.borrow_mut();
        while ended.len() >= ENDED_MAX || ended.iter().next().is_some_and(|(ends_ms, _)| *ends_ms < now().0) {
            ended.pop_first();
        }
        ended.insert((ends_ms, id));
    }

    /// The headers that remove the cookies of a request.
    pub(crate) fn removal(&self, request: &Request) -> Vec<Header> {
        self.names().filter(|name| request.cookie(name).is_some()).map(|name| cookie(&name, "", 0, false)).collect()
    }
}

pub(crate) fn cookie(name: &str, value: &str, seconds: i64, has_tls: bool) -> Header {
    let secure = if has_tls { "; Secure" } else { "" };
    ("set-cookie", format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"))
}
