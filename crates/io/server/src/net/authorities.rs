//! Checks the tokens and tickets of the listeners, with the keys of their providers and their processes for Kerberos.

use std::{sync::Arc, time::Duration};

use broker::authenticator;
use identity::{Kerberos, KeySet};
use metadata::config::{BrokerLayers, ServerConfig};
use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use security::sasl::{self, Call, Failure, Question, Validator};
use server_common::{Reply, promise};
use tokio::{runtime::Runtime, sync::Semaphore};

/// The most logins that wait for keys, and as many for Kerberos.
const WAITING_MAX: usize = 1000;

/// One `T` for each listener. Listeners with the same settings share theirs.
#[derive(Debug)]
struct PerListener<T> {
    all: Mutex<SortedMap<String, Arc<T>>>,
    waiting: Arc<Semaphore>,
}

impl<T> Default for PerListener<T> {
    fn default() -> Self {
        Self { all: Mutex::default(), waiting: Semaphore::new(WAITING_MAX).into() }
    }
}

impl<T> PerListener<T> {
    /// Replaces one that does not fit the settings any more.
    fn get(&self, listener: &str, fits: impl Fn(&T) -> bool, new: impl FnOnce() -> T) -> Arc<T> {
        let mut all = self.all.lock();
        let found = all.values().find(|known| fits(known)).cloned().unwrap_or_else(|| Arc::new(new()));
        all.insert(listener.to_owned(), Arc::clone(&found));
        found
    }

    fn later(&self, reply: impl Future<Output = sasl::Reply> + Send + 'static) -> Reply<sasl::Reply> {
        let Ok(place) = Arc::clone(&self.waiting).try_acquire_owned() else {
            return Err(Failure::Unavailable(format!("{WAITING_MAX} authentications are already pending"))).into();
        };
        let (promise, pending) = promise();
        identity::spawn(async move {
            promise.complete(reply.await);
            drop(place);
        });
        Reply::later(pending)
    }
}

#[derive(Debug, Default)]
pub struct Authorities {
    key_sets: PerListener<KeySet>,
    processes: PerListener<Kerberos>,
}

impl Authorities {
    /// Begins to fetch keys, and tries the keytabs. It needs neither the provider nor the KDC.
    ///
    /// # Errors
    /// Why a listener could not accept tickets.
    pub fn start(config: &ServerConfig, runtime: &Runtime) -> Result<Self, String> {
        let (this, logins) = (Self::default(), config.logins(BrokerLayers::of_file(&config.file)));
        for (listener, validator) in config.validators(logins) {
            if let Validator::Tokens(validation) = validator.map_err(|error| error.to_string())? {
                _ = validation.key_set.map(|keys| this.key_set(listener, &keys));
            }
        }
        runtime.block_on(this.try_keytabs(config)).map(|()| this)
    }

    /// # Errors
    /// Why a listener could not accept tickets.
    pub async fn try_keytabs(&self, config: &ServerConfig) -> Result<(), String> {
        for (listener, validator) in config.validators(config.logins(BrokerLayers::of_file(&config.file))) {
            if let Ok(Validator::Tickets(acceptor)) = validator {
                let checked = self.process(listener, &acceptor.identity).call(u64::MAX, Call::Check, Vec::new()).await;
                checked.map_err(|failure| format!("listener {listener}: {failure}"))?;
            }
        }
        Ok(())
    }

    fn key_set(&self, listener: &str, config: &security::oauth::KeySet) -> Arc<KeySet> {
        self.key_sets.get(listener, |known| known.config() == config, || KeySet::new(config))
    }

    fn process(&self, listener: &str, identity: &security::kerberos::Identity) -> Arc<Kerberos> {
        self.processes.get(listener, |known| known.identity() == identity, || Kerberos::new(identity))
    }

    /// How old the keys of each listener are. `None` if it has not got any yet.
    #[must_use]
    pub fn ages(&self) -> Vec<(String, Option<Duration>)> {
        self.key_sets.all.lock().iter().map(|(listener, keys)| (listener.clone(), keys.age())).collect()
    }
}

impl authenticator::Authorities for Authorities {
    fn ask(&self, listener: &str, validator: &Validator, login: u64, question: Question) -> Reply<sasl::Reply> {
        match (validator, question) {
            (Validator::Tokens(validation), Question::Signature(signed)) if let Some(keys) = &validation.key_set => {
                let keys = self.key_set(listener, keys);
                match keys.knows(&signed) {
                    true => Ok(Vec::new()).into(),
                    false => self.key_sets.later(async move { keys.check_anew(&signed).await }),
                }
            }
            (Validator::Tickets(acceptor), Question::Kerberos(call, data)) => {
                let process = self.process(listener, &acceptor.identity);
                self.processes.later(async move { process.call(login, call, data).await })
            }
            (_, question) => Err(Failure::Refused(format!("this listener has no {question:?}"))).into(),
        }
    }
}
