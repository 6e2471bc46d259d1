//! What a provider publishes about itself.

use std::sync::Arc;

use security::{jwt, oauth, sasl::Failure};

use super::{Client, ISSUER_CONFIG};
use crate::KeySet;

pub(super) struct Metadata {
    /// Exactly as ID tokens have it. The config may differ by a trailing slash.
    pub(super) issuer: String,
    pub(super) authorization_endpoint: String,
    pub(super) token_endpoint: String,
    pub(super) end_session_endpoint: Option<String>,
    pub(super) revocation_endpoint: Option<String>,
    pub(super) keys: Arc<KeySet>,
}

impl Metadata {
    pub(super) async fn fetch(client: &Client, previous: Option<&Self>) -> Result<Self, Failure> {
        let issuer = client.issuer.trim_end_matches('/');
        let found = client.request(&format!("{issuer}/.well-known/openid-configuration"), None, None).await?;
        let Some(reported) = found["issuer"].as_str().filter(|reported| reported.trim_end_matches('/') == issuer)
        else {
            let reported = jwt::shown(&found["issuer"]);
            return Err(Failure::Refused(format!(
                "the provider reports its issuer as {reported}, but {ISSUER_CONFIG} is {issuer}"
            )));
        };
        let is_url = |url: &&str| {
            let has_scheme = url.starts_with("https://") || url.starts_with("http://") && issuer.starts_with("http://");
            has_scheme && url.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let optional = |name: &str| found[name].as_str().filter(is_url).map(str::to_owned);
        let required = |name: &str| {
            let missing = || format!("the provider does not advertise any {name} that is as secure as {ISSUER_CONFIG}");
            optional(name).ok_or_else(|| Failure::Refused(missing()))
        };
        let keys = oauth::KeySet {
            endpoint: client.endpoint(&required("jwks_uri")?)?,
            login: None,
            refresh_ms: 3_600_000,
            pause_ms: 1000,
            backoff_ms: (1000, 60_000),
            expiry_ms: None,
            ignores_use: false,
        };
        let known = previous.map(|previous| &previous.keys).filter(|known| *known.config() == keys);
        Ok(Self {
            issuer: reported.to_owned(),
            authorization_endpoint: required("authorization_endpoint")?,
            token_endpoint: required("token_endpoint")?,
            end_session_endpoint: optional("end_session_endpoint"),
            revocation_endpoint: optional("revocation_endpoint"),
            keys: known.map_or_else(|| KeySet::new(&keys).into(), Arc::clone),
        })
    }
}
