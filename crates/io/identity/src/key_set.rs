//! Keeps the keys of a provider current.
//!
//! A node starts although the provider is down, and keeps its last keys. A token that these do not fit waits for the
//! next fetch, because the provider may have a new key. Fetches are at least a second apart, whatever strangers send.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use protocol::backoff::ExponentialBackoff;
use security::{
    jwt::Signed,
    oauth::{self, Place},
    sasl::{Failure, Reply},
};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

use crate::{Task, keys::Keys, provider, spawn};

/// How often the log repeats that the provider fails.
const WARNED_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct Latest {
    /// With the time of their fetch.
    keys: Option<(Arc<Keys>, Instant)>,
    /// When the last fetch began, and why it failed.
    attempt: Option<(Instant, Option<String>)>,
}

#[derive(Debug)]
pub struct KeySet {
    config: oauth::KeySet,
    latest: watch::Receiver<Latest>,
    wanted: Arc<Notify>,
    _task: Task,
}

impl KeySet {
    /// Begins to fetch.
    #[must_use]
    pub fn new(config: &oauth::KeySet) -> Self {
        let ((sender, latest), wanted) = (watch::channel(Latest::default()), Arc::<Notify>::default());
        let task = Task(spawn(keep_current(config.clone(), sender, Arc::clone(&wanted))));
        Self { config: config.clone(), latest, wanted, _task: task }
    }

    #[must_use]
    pub fn config(&self) -> &oauth::KeySet {
        &self.config
    }

    /// How long ago its keys were fetched. `None` if it has none yet.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.latest.borrow().keys.as_ref().map(|(_, at)| at.elapsed())
    }

    /// Whether a key that it has now has made the signature.
    #[must_use]
    pub fn knows(&self, signed: &Signed) -> bool {
        let is_fresh = |at: &Instant| self.config.expiry_ms.is_none_or(|ms| at.elapsed() < Duration::from_millis(ms));
        let keys = self.latest.borrow().keys.clone();
        keys.is_some_and(|(keys, at)| is_fresh(&at) && keys.check(signed).is_ok())
    }

    /// Fetches the keys again, and checks a signature with them.
    ///
    /// # Errors
    /// None of them has made it, or the provider is down.
    pub async fn check_anew(&self, signed: &Signed) -> Reply {
        let (asked, mut latest, endpoint) = (Instant::now(), self.latest.clone(), &self.config.endpoint);
        self.wanted.notify_one();
        let fetched = latest.wait_for(|latest| latest.attempt.as_ref().is_some_and(|(began, _)| *began >= asked)).await;
        let fetched = fetched.map_err(|_| Failure::Unavailable("the node is shutting down".to_owned()))?;
        match (&fetched.attempt, &fetched.keys) {
            (Some((_, None)), Some((keys, _))) => {
                let checked = keys.check(signed).map(|()| Vec::new());
                checked.map_err(|reason| Failure::Refused(format!("{reason}; the keys are from {endpoint}")))
            }
            (attempt, _) => {
                let reason = attempt.as_ref().and_then(|(_, reason)| reason.as_deref()).unwrap_or_default();
                let own = match &fetched.keys {
                    Some((keys, _)) if keys.check(signed).is_ok() => {
                        "the cached signing key is older than oauth.jwks.expiry.seconds"
                    }
                    _ => "no known key matches the token",
                };
                Err(Failure::Unavailable(format!("{own}, and the request to {endpoint} failed: {reason}")))
            }
        }
    }
}

async fn fetch(config: &oauth::KeySet) -> Result<Keys, Failure> {
    let json = match &config.endpoint.place {
        Place::File(path) => serde_json::from_str(&provider::read_file(path).await?).unwrap_or_default(),
        Place::Http(address) => {
            let login = match &config.login {
                Some((scheme, material)) => Some(format!("{scheme} {}", provider::read(material).await?)),
                None => None,
            };
            provider::ask(address, login.as_deref(), None).await?
        }
    };
    Keys::read(&json, config.ignores_use).map_err(Failure::Unavailable)
}

async fn keep_current(config: oauth::KeySet, latest: watch::Sender<Latest>, wanted: Arc<Notify>) {
    let (from, pause) = (config.endpoint.to_string(), Duration::from_millis(config.pause_ms));
    let (mut backoff, mut warned) =
        (ExponentialBackoff::new(config.backoff_ms.0, config.backoff_ms.1), None::<Instant>);
    loop {
        let began = Instant::now();
        let wait_ms = match fetch(&config).await {
            Ok(keys) => {
                if warned.take().is_some() || latest.borrow().keys.is_none() {
                    tracing::info!(from, keys = keys.len(), "fetched identity provider keys");
                }
                latest.send_replace(Latest { keys: Some((keys.into(), began)), attempt: Some((began, None)) });
                backoff.reset();
                config.refresh_ms
            }
            Err(failure) => {
                if warned.is_none_or(|at| at.elapsed() >= WARNED_EVERY) {
                    warned = Some(began);
                    let has_old_keys = latest.borrow().keys.is_some();
                    tracing::warn!(from, reason = %failure, has_old_keys, "cannot fetch identity provider keys");
                }
                latest.send_modify(|latest| latest.attempt = Some((began, Some(failure.to_string()))));
                backoff.next_ms()
            }
        };
        _ = timeout(Duration::from_millis(wait_ms), wanted.notified()).await;
        sleep(pause.saturating_sub(began.elapsed())).await;
    }
}
