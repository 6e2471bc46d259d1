//! Answers the [questions](security::sasl::Question) of logins by OAUTHBEARER and GSSAPI, for clients and for nodes.
//!
//! - `key_set`, `keys`: the public keys of an identity provider, and the signatures that they have made.
//! - `tokens`, `assertion`: a client's token, which a task renews.
//! - [`openid`]: single sign-on for people in a browser.
//! - `provider`: requests to the provider.
//! - `kerberos`: the child process with MIT's library.
//!
//! All of this runs on a thread of its own, which starts with its first use. So callers may be on any runtime, and a
//! provider that hangs holds up nothing else.

mod assertion;
mod kerberos;
mod key_set;
mod keys;
pub mod openid;
mod provider;
mod tokens;

use std::{
    net::ToSocketAddrs as _,
    sync::LazyLock,
    time::{Duration, SystemTime},
};

pub use kerberos::{Kerberos, new_login};
pub use key_set::KeySet;
use ring::rand::{SecureRandom as _, SystemRandom};
use security::{
    Credentials,
    credentials::Source,
    sasl::{Call, Failure, Question, Reply},
};
use tokens::Tokens;
use tokio::{
    runtime,
    task::{JoinHandle, spawn_blocking},
    time::timeout,
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a task on the thread of this crate.
///
/// # Panics
/// If the system has no thread for it.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    static RUNTIME: LazyLock<runtime::Handle> = LazyLock::new(|| {
        let runtime = runtime::Builder::new_current_thread().enable_all().thread_name("identity").build();
        let runtime = runtime.expect("the system has descriptors for a runtime");
        let (handle, thread) = (runtime.handle().clone(), std::thread::Builder::new().name("identity".to_owned()));
        thread.spawn(move || runtime.block_on(std::future::pending::<()>())).expect("the system has a thread");
        handle
    });
    RUNTIME.spawn(task)
}

/// A task that ends when this is dropped.
#[derive(Debug)]
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64)
}

/// # Panics
/// If the system has no random numbers.
#[must_use]
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    bytes
}

/// As in Java, an address stands for its name, if that leads back to it.
async fn name_of(host: &str) -> String {
    let host = host.trim_matches(['[', ']']);
    let Ok(address) = host.parse() else { return host.to_lowercase() };
    let lookup = move || {
        let name = dns_lookup::lookup_addr(&address).ok()?;
        (&*name, 0).to_socket_addrs().ok()?.any(|own| own.ip() == address).then_some(name)
    };
    let name = spawn(async move { timeout(LOOKUP_TIMEOUT, spawn_blocking(lookup)).await.ok()?.ok()? }).await;
    name.ok().flatten().as_deref().unwrap_or(host).to_lowercase()
}

/// One login of a client.
#[derive(Debug)]
pub struct Session<'a> {
    credentials: &'a Credentials,
    host: &'a str,
    login: u64,
}

impl<'a> Session<'a> {
    /// `host` is that of the broker.
    #[must_use]
    pub fn new(credentials: &'a Credentials, host: &'a str) -> Self {
        Self { credentials, host, login: new_login() }
    }

    fn kept<T: Send + Sync + 'static>(&self, start: impl FnOnce() -> T) -> &T {
        self.credentials.kept.get_or_init(|| Box::new(start())).downcast_ref().expect("their source does not change")
    }

    /// # Errors
    /// There is no token or ticket, or the broker's proof is wrong.
    pub async fn answer(&self, question: Question) -> Reply {
        match (question, &self.credentials.source) {
            (Question::Token, Source::Provider(retrieval)) => self.kept(|| Tokens::new(&retrieval.grant)).get().await,
            (Question::Kerberos(call, data), Source::Kerberos(initiator)) => {
                let data = match call {
                    Call::Initiate => format!("{}/{}", initiator.service, name_of(self.host).await).into_bytes(),
                    _ => data,
                };
                self.kept(|| Kerberos::new(&initiator.identity)).call(self.login, call, data).await
            }
            (question, _) => Err(Failure::Refused(format!("these credentials do not support {question:?}"))),
        }
    }
}
