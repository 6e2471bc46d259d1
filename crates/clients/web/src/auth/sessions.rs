//! A session is an encrypted cookie, so any node that has the key can serve it.

use std::sync::{Arc, Mutex};

use client::instant::now;
use http::Request;
use protocol::sorted::SortedSet;
use serde_json::{Value, json};

use super::sso::SsoSession;
use crate::{
    listener::Peer,
    seal::{Opened, Seal},
    state::lock,
};

const PURPOSE: &str = "session";
pub(super) const LIFETIME_MS: i64 = 12 * 3_600_000;

/// A cookie holds at most 4 KiB, and all parts must fit into the head of a request.
const PART_LEN: usize = 3800;
const PARTS_MAX: usize = 3;

const ENDED_MAX: usize = 100_000;

pub(crate) type Header = (&'static str, String);

/// When a session ends at the latest, and a random ID. Both survive a renewal of its cookie.
pub(super) type SessionId = (i64, [u8; 12]);

pub(crate) enum Session {
    /// The password is verified again and again, so that changing it ends the session.
    Password {
        user: String,
        password: String,
    },
    Sso(SsoSession),
    /// Single sign-on at a Milena 0.1 node.
    AccessToken(String),
}

pub(crate) struct Sessions {
    /// Cookies ignore ports, so it differs for each cluster.
    name: String,
    seal: Arc<Seal>,
    /// The sessions whose users have logged out.
    ended: Mutex<SortedSet<SessionId>>,
}

impl Sessions {
    pub(super) fn new(realm: &str, seal: Arc<Seal>) -> Self {
        Self { name: format!("milena-{}", http::encoded(realm)), seal, ended: Mutex::default() }
    }

    fn names(&self) -> impl Iterator<Item = String> {
        (0..PARTS_MAX).map(|part| if part == 0 { self.name.clone() } else { format!("{}.{part}", self.name) })
    }

    /// The name of the cookie for a login at the identity provider that is in progress.
    pub(crate) fn name_of_attempt(&self) -> String {
        format!("{}.sso", self.name)
    }

    pub(crate) fn is_in(&self, request: &Request) -> bool {
        request.cookie(&self.name).is_some()
    }

    fn read(&self, request: &Request) -> Option<(SessionId, Session)> {
        let text = self.names().map_while(|name| request.cookie(&name)).collect::<String>();
        let Opened { value, id, ends_ms } = self.seal.open(PURPOSE, &text)?;
        let (id, session) = match value {
            Value::String(token) => ((ends_ms, id), Session::AccessToken(token)),
            Value::Array(_) => {
                let (user, password) = serde_json::from_value(value).ok()?;
                ((ends_ms, id), Session::Password { user, password })
            }
            _ => SsoSession::from_json(&value, ends_ms).map(|session| (session.id, Session::Sso(session)))?,
        };
        (!lock(&self.ended).contains(&id)).then_some((id, session))
    }

    pub(super) fn open(&self, request: &Request) -> Option<Session> {
        self.read(request).map(|(_, session)| session)
    }

    /// The headers that store a session in the browser; `None` if it is too large.
    pub(crate) fn cookies(&self, session: &Session, peer: &Peer) -> Option<Vec<Header>> {
        let ends_ms = if let Session::Sso(session) = session { session.id.0 } else { now().0 + LIFETIME_MS };
        let seal = |value| self.seal.close(PURPOSE, value, ends_ms);
        let text = match session {
            Session::Password { user, password } => seal(json!([user, password])),
            Session::AccessToken(token) => seal(json!(token)),
            // The ID token only saves a confirmation at logout, and lists of groups can make it very large.
            Session::Sso(session) => {
                let within = |session: &SsoSession, parts| {
                    Some(seal(session.to_json())).filter(|it| it.len() <= PART_LEN * parts)
                };
                let smaller = session.without_id_token();
                within(session, 1)
                    .or_else(|| within(&smaller, PARTS_MAX))
                    .unwrap_or_else(|| seal(smaller.without_access_token().to_json()))
            }
        };
        let mut parts = text.as_bytes().chunks(PART_LEN).map(String::from_utf8_lossy);
        let set = |name: String| match parts.next() {
            Some(part) => cookie(&name, &part, (ends_ms - now().0) / 1000 + 1, peer.has_tls),
            None => cookie(&name, "", 0, false),
        };
        (text.len() <= PART_LEN * PARTS_MAX).then(|| self.names().map(set).collect())
    }

    /// From now on, this process rejects copies of the request's cookie. Returns the session that has ended.
    pub(crate) fn end(&self, request: &Request) -> Option<Session> {
        let (id, session) = self.read(request)?;
        let mut ended = lock(&self.ended);
        while ended.len() >= ENDED_MAX || ended.iter().next().is_some_and(|(ends_ms, _)| *ends_ms < now().0) {
            ended.pop_first();
        }
        ended.insert(id);
        Some(session)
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
