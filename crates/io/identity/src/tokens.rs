//! A client's token. A task renews it, so no login waits for the provider while the old one is good.

use std::{sync::Arc, time::Duration};

use protocol::backoff::ExponentialBackoff;
use security::{
    Secret,
    jwt::{self, Claims, Jwt},
    oauth::{Assertion, Grant, Material, Place, TokenRequest, form_encoded},
    sasl::{Failure, Reply},
};
use serde_json::Value;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::{Task, assertion, now_ms, provider, random, spawn};

/// How long a token is used if neither it nor the provider says when it expires.
const LIFE_MS: u64 = 60_000;

/// The shortest time between two requests that succeed.
const PAUSE: Duration = Duration::from_millis(500);

/// How often the log repeats that the provider fails.
const WARNED_EVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Latest {
    /// With its end by the wall clock, which also runs while the machine sleeps.
    token: Option<(Secret, i64)>,
    failure: Option<Failure>,
}

pub(crate) enum Tokens {
    Ready(Material),
    Unsigned { claims: Claims, seconds: u32 },
    Renewed { latest: watch::Receiver<Latest>, wanted: Arc<Notify>, _task: Task },
}

impl Tokens {
    pub(crate) fn new(grant: &Grant) -> Self {
        match grant.clone() {
            Grant::Ready(material) => Self::Ready(material),
            Grant::Unsigned { claims, seconds } => Self::Unsigned { claims, seconds },
            Grant::Requested(request) => {
                let ((sender, latest), wanted) = (watch::channel(Latest::default()), Arc::<Notify>::default());
                let task = Task(spawn(keep_current(request, sender, Arc::clone(&wanted))));
                Self::Renewed { latest, wanted, _task: task }
            }
        }
    }

    pub(crate) async fn get(&self) -> Reply {
        let token = match self {
            Self::Ready(material) => {
                let material = material.clone();
                let read = spawn(async move { provider::read(&material).await }).await;
                read.map_err(|error| Failure::Unavailable(error.to_string()))??
            }
            Self::Unsigned { claims, seconds } => {
                let (mut claims, now) = (claims.clone(), now_ms() as f64 / 1e3);
                claims.extend([("iat".into(), now.into()), ("exp".into(), (now + f64::from(*seconds)).into())]);
                jwt::text_to_sign(Claims::from_iter([("alg".into(), "none".into())]), claims) + "."
            }
            Self::Renewed { latest, wanted, .. } => current(latest.clone(), wanted).await?,
        };
        // It must not bring fields of its own into the message.
        match token.bytes().all(|byte| byte.is_ascii_graphic()) {
            true => Ok(token.into_bytes()),
            false => Err(Failure::Refused("the token contains spaces or line breaks".to_owned())),
        }
    }
}

async fn current(mut latest: watch::Receiver<Latest>, wanted: &Notify) -> Result<String, Failure> {
    loop {
        match &*latest.borrow_and_update() {
            Latest { token: Some((token, end)), .. } if now_ms() < *end => return Ok(token.reveal().to_owned()),
            Latest { failure: Some(failure), .. } => return Err(failure.clone()),
            Latest { token: Some(_), .. } => wanted.notify_one(),
            Latest { token: None, .. } => {}
        }
        latest.changed().await.map_err(|_| Failure::Unavailable("the process is shutting down".to_owned()))?;
    }
}

/// A new token, and for how many milliseconds it is good.
async fn fetch(request: &TokenRequest) -> Result<(Secret, u64), Failure> {
    let Place::Http(address) = &request.endpoint.place else {
        unreachable!("cannot send a token request to a file URL")
    };
    let mut form = request.form.clone();
    if let Some((field, assertion)) = &request.assertion {
        let assertion = match assertion {
            Assertion::Ready(material) => provider::read(material).await?,
            Assertion::Signed(signing) => assertion::sign(signing).await?,
        };
        form = format!("{form}&{field}={}", form_encoded(&assertion));
    }
    let about = |reason| format!("cannot obtain a token from the identity provider at {}: {reason}", request.endpoint);
    let login = request.basic.as_ref().map(|login| format!("Basic {}", login.reveal()));
    let answer = provider::ask(address, login.as_deref(), Some(form)).await.map_err(|failure| match failure {
        Failure::Refused(reason) => Failure::Refused(about(reason)),
        Failure::Unavailable(reason) => Failure::Unavailable(about(reason)),
    })?;
    let token = ["access_token", "id_token"].iter().find_map(|name| answer[name].as_str().filter(|it| !it.is_empty()));
    let token = token.ok_or_else(|| Failure::Refused(about("the response has no access_token".to_owned())))?.trim();
    let said = match &answer["expires_in"] {
        Value::String(seconds) => seconds.parse().ok(),
        seconds => seconds.as_u64(),
    };
    // By a clock that is far ahead, each token would have expired.
    let expiry = Jwt::parse(token).ok().and_then(|jwt| jwt::time(&jwt.payload.claims().ok()?, "exp").ok()?);
    let left = expiry.and_then(|expiry| u64::try_from(expiry - now_ms()).ok());
    let life_ms = [said.map(|seconds| seconds.saturating_mul(1000)), left].into_iter().flatten().filter(|ms| *ms > 0);
    Ok((token.into(), life_ms.min().unwrap_or(LIFE_MS).min(request.refresh.life_max_ms).min(u32::MAX.into())))
}

async fn keep_current(request: Box<TokenRequest>, latest: watch::Sender<Latest>, wanted: Arc<Notify>) {
    let (mut backoff, mut warned) =
        (ExponentialBackoff::new(request.backoff_ms.0, request.backoff_ms.1), None::<Instant>);
    loop {
        match fetch(&request).await {
            Ok((token, life_ms)) => {
                if warned.take().is_some() {
                    tracing::info!(from = %request.endpoint, "token renewal recovered");
                }
                latest.send_replace(Latest { token: Some((token, now_ms() + life_ms as i64)), failure: None });
                backoff.reset();
                let after =
                    Duration::from_millis(request.refresh.after_ms(life_ms, f64::from(random::<1>()[0]) / 255.0));
                sleep(PAUSE).await;
                _ = timeout(after.saturating_sub(PAUSE), wanted.notified()).await;
            }
            Err(failure) => {
                // Without an old token, the login itself fails with this reason.
                if latest.borrow().token.is_some() && warned.is_none_or(|at| at.elapsed() >= WARNED_EVERY) {
                    warned = Some(Instant::now());
                    tracing::warn!(reason = %failure, "cannot renew the token; authentication fails once it expires");
                }
                latest.send_modify(|latest| latest.failure = Some(failure));
                sleep(backoff.next_delay()).await;
            }
        }
    }
}
