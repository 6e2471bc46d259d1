//! The console as an OpenID Connect relying party: the authorization code flow with PKCE, refresh, and logout.
//!
//! Source: OpenID Connect Core 1.0, Discovery 1.0 and RP-Initiated Logout 1.0; RFC 7636, RFC 7009.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ring::digest::{SHA256, digest};
use security::{
    Secret, jwt,
    oauth::{Endpoint, Place, form_encoded},
    sasl::Failure,
    settings::Jvm,
};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::{now_ms, provider, random, spawn};

mod discovery;
mod id_token;

use discovery::Metadata;
pub use id_token::IdToken;

const ISSUER_CONFIG: &str = "milena.web.oidc.issuer";

/// How long the provider's metadata is cached. Failures are cached too, because anyone can start a login.
const METADATA_TTL: Duration = Duration::from_secs(600);
const FAILURE_TTL: Duration = Duration::from_secs(2);

/// The console's registration at a provider.
#[derive(Clone, Debug)]
pub struct Client {
    pub issuer: String,
    pub id: String,
    /// A public client has none.
    pub secret: Option<Secret>,
    pub scope: String,
    pub jvm: Jvm,
}

/// The secrets of one login, which the browser keeps until it returns from the provider.
pub struct Attempt {
    pub state: String,
    pub verifier: String,
    pub nonce: String,
}

impl Attempt {
    #[must_use]
    pub fn random() -> Self {
        let [state, verifier, nonce] = [(); 3].map(|()| jwt::encode(&random::<32>()));
        Self { state, verifier, nonce }
    }
}

/// A response of the token endpoint.
pub struct Tokens {
    /// Already validated.
    pub id: Option<IdToken>,
    pub access: Option<Secret>,
    pub refresh: Option<Secret>,
    /// When the first of the ID token and the access token expires.
    pub expires_at_ms: Option<i64>,
}

struct Cached {
    metadata: Result<Arc<Metadata>, Failure>,
    until: Instant,
}

pub struct Provider {
    client: Client,
    cached: Mutex<Option<Cached>>,
}

fn form(fields: &[(&str, &str)]) -> String {
    fields.iter().map(|(name, value)| format!("{name}={}", form_encoded(value))).collect::<Vec<_>>().join("&")
}

fn with_query(url: &str, fields: &[(&str, &str)]) -> String {
    format!("{url}{}{}", if url.contains('?') { '&' } else { '?' }, form(fields))
}

impl Client {
    fn endpoint(&self, url: &str) -> Result<Endpoint, Failure> {
        Endpoint::of_url(url, ISSUER_CONFIG, &self.jvm).map_err(|error| Failure::Refused(error.to_string()))
    }

    async fn request(&self, url: &str, authorization: Option<String>, form: Option<String>) -> Result<Value, Failure> {
        let endpoint = self.endpoint(url)?;
        let about = endpoint.to_string();
        let Place::Http(address) = endpoint.place else { return Err(Failure::Refused(format!("{about} is a file"))) };
        let response = spawn(async move { provider::ask(&address, authorization.as_deref(), form).await }).await;
        response.unwrap_or_else(|error| Err(Failure::Unavailable(error.to_string()))).map_err(|failure| match failure {
            Failure::Refused(reason) => Failure::Refused(format!("{about}: {reason}")),
            Failure::Unavailable(reason) => Failure::Unavailable(format!("{about}: {reason}")),
        })
    }

    /// Posts a form with the client's credentials.
    async fn post(&self, url: &str, fields: &[(&str, &str)]) -> Result<Value, Failure> {
        let mut fields = fields.to_vec();
        fields.extend(self.secret.is_none().then_some(("client_id", &*self.id)));
        let basic = |secret: &Secret| http::client::basic(&[&*self.id, secret.reveal()].map(form_encoded).join(":"));
        self.request(url, self.secret.as_ref().map(basic), Some(form(&fields))).await
    }
}

/// Each method fails if the provider is unavailable, or rejects the request.
#[expect(clippy::missing_errors_doc, reason = "they all fail alike")]
impl Provider {
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self { client, cached: Mutex::default() }
    }

    async fn metadata(&self) -> Result<Arc<Metadata>, Failure> {
        let mut cached = self.cached.lock().await;
        if let Some(cached) = cached.as_ref().filter(|cached| Instant::now() < cached.until) {
            return cached.metadata.clone();
        }
        let previous = cached.as_ref().and_then(|cached| cached.metadata.clone().ok());
        let fetched = Metadata::fetch(&self.client, previous.as_deref()).await.map(Arc::new);
        let until = Instant::now() + if fetched.is_ok() { METADATA_TTL } else { FAILURE_TTL };
        let metadata = fetched.or_else(|failure| previous.ok_or(failure));
        cached.insert(Cached { metadata, until }).metadata.clone()
    }

    /// Where a browser logs in. It returns to `redirect_uri` with the attempt's state and a code.
    pub async fn login_url(&self, redirect_uri: &str, attempt: &Attempt) -> Result<String, Failure> {
        let others = self.client.scope.split_whitespace().filter(|scope| *scope != "openid");
        let scope = ["openid"].into_iter().chain(others).collect::<Vec<_>>().join(" ");
        let challenge = jwt::encode(digest(&SHA256, attempt.verifier.as_bytes()).as_ref());
        let fields = [
            ("response_type", "code"),
            ("client_id", &self.client.id),
            ("scope", &scope),
            ("redirect_uri", redirect_uri),
            ("state", &attempt.state),
            ("nonce", &attempt.nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        Ok(with_query(&self.metadata().await?.authorization_endpoint, &fields))
    }

    /// Exchanges an authorization code for tokens.
    pub async fn redeem(&self, redirect_uri: &str, code: &str, attempt: &Attempt) -> Result<Tokens, Failure> {
        let fields = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", &attempt.verifier),
        ];
        let tokens = self.tokens(&fields, &mut None).await?;
        tokens.id.iter().try_for_each(|id| id.expect("nonce", &attempt.nonce))?;
        Ok(tokens)
    }

    /// Renews the tokens of the user whose first ID token had this `subject`. A new refresh token replaces the old one
    /// even if the rest cannot be validated now, because the old one may be used up.
    pub async fn refresh(&self, refresh_token: &mut Option<Secret>, subject: Option<&str>) -> Result<Tokens, Failure> {
        let old = refresh_token.clone().ok_or_else(|| Failure::Refused("there is no refresh token".to_owned()))?;
        let tokens =
            self.tokens(&[("grant_type", "refresh_token"), ("refresh_token", old.reveal())], refresh_token).await?;
        tokens.id.iter().zip(subject).try_for_each(|(id, subject)| id.expect("sub", subject))?;
        Ok(tokens)
    }

    async fn tokens(&self, fields: &[(&str, &str)], refresh: &mut Option<Secret>) -> Result<Tokens, Failure> {
        let metadata = self.metadata().await?;
        let response = self.client.post(&metadata.token_endpoint, fields).await?;
        let token = |name: &str| response[name].as_str().filter(|token| !token.is_empty()).map(Secret::from);
        *refresh = token("refresh_token").or(refresh.take());
        let id = match token("id_token") {
            Some(text) => Some(IdToken::validate(text, &self.client, &metadata).await?),
            None => None,
        };
        let access = token("access_token");
        if id.is_none() && access.is_none() {
            return Err(Failure::Refused("the provider's response contains no token".to_owned()));
        }
        // Entra ID's v1 endpoint sends the number as a string.
        let seconds = response["expires_in"].as_i64().or_else(|| response["expires_in"].as_str()?.parse().ok());
        let access_expiry = seconds.filter(|it| *it > 0).map(|it| now_ms().saturating_add(it.saturating_mul(1000)));
        let expires_at_ms = id.iter().map(|id| id.expires_at_ms).chain(access_expiry).min();
        Ok(Tokens { id, access, refresh: refresh.clone(), expires_at_ms })
    }

    /// Invalidates a refresh token, if the provider supports that.
    pub async fn revoke(&self, refresh_token: &Secret) -> Result<(), Failure> {
        let Some(url) = &self.metadata().await?.revocation_endpoint else { return Ok(()) };
        self.client
            .post(url, &[("token", refresh_token.reveal()), ("token_type_hint", "refresh_token")])
            .await
            .map(drop)
    }

    /// Where a browser ends its session at the provider, if the provider supports that. Without the ID token,
    /// providers ask the user to confirm.
    pub async fn logout_url(&self, redirect_uri: &str, id_token: Option<&Secret>) -> Result<Option<String>, Failure> {
        let mut fields = vec![("client_id", &*self.client.id), ("post_logout_redirect_uri", redirect_uri)];
        fields.extend(id_token.map(|token| ("id_token_hint", token.reveal())));
        Ok(self.metadata().await?.end_session_endpoint.as_ref().map(|url| with_query(url, &fields)))
    }
}
