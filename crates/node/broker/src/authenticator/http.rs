//! Checks the passwords and tokens of HTTP requests with the mechanisms of the SASL listeners.

use std::sync::Arc;

use protocol::types::Now;
use security::{
    Mechanism,
    jwt::{NameClaim, Set},
    sasl::{self, Admitted, Step, TokenError, Validator},
};
use server_common::{Peer, Reply};

use super::Logins;

impl Logins {
    /// The listeners whose credentials for one of these mechanisms are valid over HTTP.
    fn http_listeners(&self, is_wanted: impl Fn(Mechanism) -> bool) -> Vec<&str> {
        let chosen = self.config.web.as_ref().map_or(&[][..], |web| &web.sasl_listeners);
        let all = self.config.listeners.iter().filter(|it| it.protocol.has_logins()).map(|it| &*it.name);
        let all = all.filter(|name| self.enabled(name).into_iter().any(&is_wanted));
        if !chosen.is_empty() {
            return all.filter(|name| chosen.iter().any(|chosen| chosen == name)).collect();
        }
        // An inter-broker listener often relies on a private network, so it must not be exposed without need.
        let counts = |(index, name): &(usize, &str)| *index == 0 || *name != self.config.inter_broker_listener_name;
        all.enumerate().filter(counts).map(|(_, name)| name).collect()
    }

    /// The listeners whose passwords are valid over HTTP.
    #[must_use]
    pub fn password_listeners(&self) -> Vec<&str> {
        self.http_listeners(Mechanism::has_passwords)
    }

    /// The listener and the mechanism that accept a password. Counts and logs a failure.
    #[must_use]
    pub fn check_password(&self, peer: &Peer, user: &str, password: &str, now: Now) -> Option<(&str, Mechanism)> {
        let listeners = self.password_listeners();
        let accepted = listeners.iter().find_map(|&listener| {
            let accounts = self.accounts(listener, now);
            let accepts = |mechanism: &Mechanism| sasl::is_password(*mechanism, user, password, &accounts);
            Some((listener, self.enabled(listener).into_iter().find(accepts)?))
        });
        if listeners.is_empty() {
            self.failed(peer, "password", "no listener for HTTP users has PLAIN or SCRAM enabled", now);
        } else if accepted.is_none() {
            let name = if security::secret::is_like_a_name(user) { user } else { "a user" };
            self.failed(peer, "password", &format!("invalid username or password for {name}"), now);
        }
        accepted
    }

    /// The listeners whose tokens are valid over HTTP.
    #[must_use]
    pub fn token_listeners(&self) -> Vec<Arc<str>> {
        let mut all: Vec<Arc<str>> =
            self.http_listeners(|it| it == Mechanism::OauthBearer).into_iter().map(Arc::from).collect();
        // Anyone can make an unsigned token, so a listener that takes them would defeat all the others.
        let requires_signature =
            |listener: &Arc<str>| self.validation(listener, |it| it.key_set.is_some()) == Some(true);
        if all.iter().any(requires_signature) {
            all.retain(requires_signature);
        }
        // Between brokers, unsigned tokens rely on a private network, which the web listener is not part of.
        let is_chosen = self.config.web.as_ref().is_some_and(|web| !web.sasl_listeners.is_empty());
        if self.config.listeners.len() > 1 && !is_chosen {
            all.retain(|listener| {
                **listener != *self.config.inter_broker_listener_name || requires_signature(listener)
            });
        }
        all
    }

    /// The claims in which the listener for this issuer's tokens looks for the user name.
    #[must_use]
    pub fn name_claims(&self, issuer: &str) -> Option<Set<Vec<NameClaim>>> {
        let is_expected = |expected: &Set<String>| expected.value.trim_end_matches('/') == issuer.trim_end_matches('/');
        self.token_listeners().iter().find_map(|listener| {
            self.validation(listener, |it| {
                it.rules.issuer.as_ref().is_some_and(is_expected).then(|| it.rules.names.clone())
            })?
        })
    }

    fn validation<R>(&self, listener: &Arc<str>, read: impl FnOnce(&security::oauth::Validation) -> R) -> Option<R> {
        match &**self.server(listener, Mechanism::OauthBearer).ok()?.validator()? {
            Validator::Tokens(validation) => Some(read(validation)),
            Validator::Tickets(_) => None,
        }
    }

    /// Checks a token as the listener's OAUTHBEARER mechanism does. The caller logs a failure.
    pub fn check_token(&self, listener: &Arc<str>, token: &str, now: Now) -> Reply<Result<Admitted, TokenError>> {
        let mut server = match self.server(listener, Mechanism::OauthBearer) {
            Ok(server) => server,
            Err(error) => return Reply::Now(Err(TokenError::Unavailable(error.to_string()))),
        };
        match server.step_with_token(token, &self.accounts(listener, now), now.wall) {
            Step::Ask(question) => self.ask(listener, &server, self.number(), question).map(move |reply| {
                let is_signed = reply.is_ok();
                verdict(server.resume(reply, now.wall), is_signed)
            }),
            step => Reply::Now(verdict(step, false)),
        }
    }
}

fn verdict(step: Step, is_signed: bool) -> Result<Admitted, TokenError> {
    let reason = match step {
        Step::Done(admitted) => return Ok(admitted),
        Step::Unavailable(reason) => return Err(TokenError::Unavailable(reason)),
        Step::InvalidToken(reason) => reason,
        Step::Refuse(refusal) => refusal.reason,
        Step::Challenge(_) | Step::Ask(_) => "the mechanism did not reach a decision".to_owned(),
    };
    Err(if is_signed { TokenError::Rejected(reason) } else { TokenError::Untrusted(reason) })
}
