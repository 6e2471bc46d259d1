//! Single sign-on sessions: which principal a user gets, and how the refresh token keeps the session alive.

use std::sync::{Arc, Mutex};

use client::instant::now;
use identity::openid::{Client, IdToken, Provider, Tokens};
use protocol::sorted::SortedMap;
use security::{
    Principal, Secret,
    jwt::{self, NameClaim, Set},
    sasl::{Failure, TokenError},
};
use serde_json::{Value, json};

use super::{
    AuthError, Authenticated, Node, SaslLogin,
    sessions::{LIFETIME_MS, SessionId},
};
use crate::state::lock;

const CLAIM_CONFIG: &str = "milena.web.oidc.principal.claim";

/// The longest time between two refreshes, and so until a user whom the provider has disabled is logged out.
const REFRESH_MAX_MS: i64 = 300_000;

/// The time between two refreshes while the provider is unavailable.
const RETRY_MS: i64 = 5000;

const ACTIVE_MAX: usize = 10_000;

/// The settings `milena.web.oidc.*`.
#[derive(Clone)]
pub struct SingleSignOn {
    /// What the login page calls the provider.
    pub name: String,
    pub client: Client,
    pub principal_claim: Option<String>,
}

/// What the cookie contains.
#[derive(Clone)]
pub(crate) struct SsoSession {
    pub(super) id: SessionId,
    issuer: String,
    user: String,
    subject: Option<String>,
    refresh_token: Option<Secret>,
    id_token: Option<Secret>,
    /// Only while some brokers have to authenticate the user themselves.
    access_token: Option<Secret>,
    /// How often it was refreshed. Nodes that share a session compare this, because their clocks may differ.
    generation: u64,
    refresh_at_ms: i64,
    /// When the provider's tokens expire.
    expires_at_ms: i64,
}

impl SsoSession {
    pub(super) fn without_id_token(&self) -> Self {
        Self { id_token: None, ..self.clone() }
    }

    pub(super) fn without_access_token(self) -> Self {
        Self { access_token: None, ..self }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "id": jwt::encode(&self.id.1),
            "issuer": self.issuer,
            "user": self.user,
            "subject": self.subject,
            "refresh_token": self.refresh_token.as_ref().map(Secret::reveal),
            "id_token": self.id_token.as_ref().map(Secret::reveal),
            "access_token": self.access_token.as_ref().map(Secret::reveal),
            "generation": self.generation,
            "refresh_at": self.refresh_at_ms,
            "expires_at": self.expires_at_ms,
        })
    }

    pub(super) fn from_json(json: &Value, ends_ms: i64) -> Option<Self> {
        let text = |name: &str| json[name].as_str().map(str::to_owned);
        Some(Self {
            id: (ends_ms, jwt::decode(&text("id")?)?.try_into().ok()?),
            issuer: text("issuer")?,
            user: text("user")?,
            subject: text("subject"),
            refresh_token: text("refresh_token").map(Secret::from),
            id_token: text("id_token").map(Secret::from),
            access_token: text("access_token").map(Secret::from),
            generation: json["generation"].as_u64()?,
            refresh_at_ms: json["refresh_at"].as_i64()?,
            expires_at_ms: json["expires_at"].as_i64()?,
        })
    }
}

/// The newest state of a session in this process. Providers may accept a refresh token only once, so concurrent
/// requests share one refresh, and requests with an older cookie use its result.
struct Active {
    session: SsoSession,
    sasl: Option<SaslLogin>,
    /// When the provider may be asked again after an outage.
    retry_at_ms: i64,
    has_ended: bool,
}

type Shared = Arc<tokio::sync::Mutex<Active>>;

pub(crate) struct Sso {
    pub(crate) name: String,
    pub(crate) provider: Provider,
    issuer: String,
    principal_claim: Option<String>,
    node: Arc<dyn Node>,
    active: Mutex<SortedMap<SessionId, Shared>>,
}

impl Sso {
    pub(super) fn new(SingleSignOn { name, client, principal_claim }: SingleSignOn, node: Arc<dyn Node>) -> Self {
        let issuer = client.issuer.clone();
        Self { name, provider: Provider::new(client), issuer, principal_claim, node, active: Mutex::default() }
    }

    /// Starts a session with the tokens of a login.
    pub(crate) async fn begin(&self, tokens: Tokens) -> Result<SsoSession, Failure> {
        let user = self.user(&tokens).await?.ok_or_else(|| {
            Failure::Refused(
                "the provider sent no ID token, and no OAUTHBEARER listener accepts its access token".into(),
            )
        })?;
        let session = SsoSession {
            id: (now().0 + LIFETIME_MS, identity::random()),
            issuer: self.issuer.clone(),
            user: String::new(),
            subject: tokens.id.as_ref().map(|id| id.subject.clone()),
            refresh_token: None,
            id_token: None,
            access_token: None,
            generation: 0,
            refresh_at_ms: 0,
            expires_at_ms: 0,
        };
        let shared = self.active(&session);
        let mut active = shared.lock().await;
        active.update(tokens, Some(user), self.node.can_delegate());
        Ok(active.session.clone())
    }

    /// The user of these tokens. `None` if they do not say, as after some providers' refreshes.
    ///
    /// If a listener's keys signed the access token, that listener decides, so that people have the same principal as
    /// in their Kafka clients. Other access tokens are meant for the provider's own APIs.
    async fn user(&self, tokens: &Tokens) -> Result<Option<Authenticated>, Failure> {
        if let Some(token) = tokens.access.as_ref().filter(|_| self.principal_claim.is_none()) {
            match self.node.check_token(token.reveal()).await {
                Ok(user) => return Ok(Some(user)),
                Err(TokenError::Untrusted(_)) => {}
                Err(TokenError::Unavailable(reason)) => return Err(Failure::Unavailable(reason)),
                Err(TokenError::Rejected(reason)) => {
                    return Err(Failure::Refused(format!(
                        "the OAUTHBEARER listener rejects the access token: {reason}"
                    )));
                }
            }
        }
        let name = tokens.id.as_ref().map(|id| self.user_name(id)).transpose().map_err(Failure::Refused)?;
        Ok(name.map(|name| Authenticated { principal: Principal::user(&name), expires_at: None, sasl: None }))
    }

    fn user_name(&self, IdToken { claims, .. }: &IdToken) -> Result<String, String> {
        let claim = |name: &str| vec![NameClaim { path: vec![name.to_owned()], prefix: String::new() }];
        let value = match &self.principal_claim {
            Some(name) => claim(name),
            None => self.node.name_claims(&self.issuer).map_or_else(|| claim("sub"), |names| names.value),
        };
        let name = Set { value, by: CLAIM_CONFIG }.user(claims)?;
        // Some providers let users enter any address.
        let is_email = claims.get("email").and_then(Value::as_str).is_some_and(|email| name.ends_with(email));
        let is_unverified = claims.get("email_verified").is_some_and(|it| *it == false || *it == "false");
        if is_email && is_unverified {
            return Err(format!("the provider has not verified the email address {name}"));
        }
        Ok(name)
    }

    fn active(&self, session: &SsoSession) -> Shared {
        let mut all = lock(&self.active);
        if !all.contains_key(&session.id) {
            while all.len() >= ACTIVE_MAX || all.first_key_value().is_some_and(|((ends_ms, _), _)| *ends_ms < now().0) {
                all.pop_first();
            }
        }
        let new = || Active { session: session.clone(), sasl: None, retry_at_ms: 0, has_ended: false };
        Arc::clone(all.entry(session.id).or_insert_with(|| Arc::new(new().into())))
    }

    /// The user of a cookie, and the session that replaces the cookie if it is outdated.
    pub(super) async fn resume(
        self: &Arc<Self>,
        cookie: SsoSession,
    ) -> Result<(Authenticated, Option<SsoSession>), AuthError> {
        if cookie.issuer != self.issuer {
            return Err(AuthError::SessionEnded);
        }
        let (generation, mut active) = (cookie.generation, self.active(&cookie).lock_owned().await);
        if active.session.generation < generation {
            (active.session, active.sasl, active.has_ended) = (cookie, None, false);
        }
        if !active.has_ended && now().0 >= active.session.refresh_at_ms.max(active.retry_at_ms) {
            // In a task of its own, so that the new refresh token is not lost if the browser disconnects.
            let this = Arc::clone(self);
            let refresh = tokio::spawn(async move {
                this.refresh(&mut active).await;
                active
            });
            active = refresh.await.expect("a refresh does not panic");
        }
        if let (None, Some(token)) = (&active.sasl, &active.session.access_token) {
            active.sasl = self.node.check_token(token.reveal()).await.ok().and_then(|user| user.sasl);
        }
        let Active { session, sasl, has_ended, .. } = &*active;
        if *has_ended {
            return Err(AuthError::SessionEnded);
        }
        if now().0 >= session.expires_at_ms {
            return Err(AuthError::ProviderUnavailable);
        }
        let user = Authenticated { principal: Principal::user(&session.user), expires_at: None, sasl: sasl.clone() };
        Ok((user, (session.generation > generation).then(|| session.clone())))
    }

    async fn refresh(&self, active: &mut Active) {
        let result = async {
            let SsoSession { refresh_token, subject, .. } = &mut active.session;
            let tokens = self.provider.refresh(refresh_token, subject.as_deref()).await?;
            let user = self.user(&tokens).await?;
            active.update(tokens, user, self.node.can_delegate());
            Ok(())
        };
        match result.await {
            Ok(()) => {}
            Err(Failure::Unavailable(reason)) => {
                tracing::warn!(user = active.session.user, reason, "cannot refresh a single sign-on session");
                active.retry_at_ms = now().0 + RETRY_MS;
            }
            Err(Failure::Refused(reason)) => {
                tracing::info!(user = active.session.user, reason, "a single sign-on session ended");
                active.has_ended = true;
            }
        }
    }

    /// Revokes the session's refresh token. Returns the URL at which the browser logs out of the provider, if any.
    pub(crate) async fn end(&self, cookie: SsoSession, redirect_uri: &str) -> Result<Option<String>, Failure> {
        let active = lock(&self.active).remove(&cookie.id);
        let known = match active {
            Some(active) => Some(active.lock().await.session.clone()),
            None => None,
        };
        let session = known.filter(|known| known.generation >= cookie.generation).unwrap_or(cookie);
        if let Some(token) = &session.refresh_token
            && let Err(reason) = self.provider.revoke(token).await
        {
            tracing::warn!(user = session.user, %reason, "cannot revoke a refresh token");
        }
        self.provider.logout_url(redirect_uri, session.id_token.as_ref()).await
    }
}

impl Active {
    fn update(&mut self, tokens: Tokens, user: Option<Authenticated>, can_delegate: bool) {
        let (session, now_ms) = (&mut self.session, now().0);
        let expiries = tokens.expires_at_ms.into_iter().chain(user.iter().filter_map(|it| Some(it.expires_at?.0)));
        session.expires_at_ms = expiries.min().unwrap_or(now_ms + REFRESH_MAX_MS);
        session.refresh_token = tokens.refresh;
        session.id_token = tokens.id.map(|id| id.text).or(session.id_token.take());
        session.refresh_at_ms = match session.refresh_token {
            Some(_) => now_ms + ((session.expires_at_ms - now_ms) / 5 * 4).min(REFRESH_MAX_MS),
            None => session.expires_at_ms,
        };
        session.generation += 1;
        self.sasl = user.as_ref().and_then(|user| user.sasl.clone());
        session.access_token = tokens.access.filter(|_| self.sasl.is_some() && !can_delegate);
        if let Some(user) = user {
            session.user = user.principal.name.into();
        }
    }
}
