//! What all logins of a node share: who may log in, who this node is elsewhere, and how many succeeded.

use std::{
    fmt,
    net::IpAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use metadata::{
    Image,
    config::{BrokerLayers, ServerConfig, resolved::Resolved, server},
    controller::tokens::secret_key,
};
use parking_lot::Mutex;
use protocol::{
    api::ApiKey,
    sorted::SortedMap,
    types::{Now, Timestamp},
};
use security::{
    Credentials, Mechanism, Principal,
    sasl::{
        self, Accounts, Admitted, Failure, Question, Server, Validator,
        scram::{self, Hash, Keys},
    },
};
use server_common::{
    Destination, LogLimit, MetadataCache, Peer, Reply,
    logging::{truncate, truncate_to},
};

use super::{FRAME_MAX, SecurityConfigs, tokens::TokenCache};

/// A reason may name a URL, a keytab, and two principals.
const REASON_MAX: usize = 800;

/// How many logins a listener has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub succeeded: u64,
    pub failed: u64,
    /// Renewed on the same connection.
    pub renewed: u64,
    /// Connections that were closed, because their login had ended.
    pub ended: u64,
}

/// What only the driver can do, because it talks to identity providers and to the process for Kerberos.
pub trait Authorities: Send + Sync {
    /// `login` is the same number for all questions of a login.
    fn ask(&self, listener: &str, validator: &Validator, login: u64, question: Question) -> Reply<sasl::Reply>;
}

/// With the configs that it was read from.
type Read = (Arc<Resolved>, Arc<Validator>);

/// What all logins of a node share.
pub struct Logins {
    pub(super) config: Arc<ServerConfig>,
    /// The configs of logins and of TLS.
    pub configs: SecurityConfigs,
    /// Nonces are made from this secret and a count.
    secret: OnceLock<[u8; 32]>,
    count: AtomicU64,
    counts: Mutex<SortedMap<Arc<str>, Counts>>,
    log_limit: LogLimit,
    /// Who this node is, for brokers and for controllers. Kept for the salted password, the token or the tickets.
    own: Mutex<[Option<Arc<Credentials>>; 2]>,
    authorities: OnceLock<Arc<dyn Authorities>>,
    validators: Mutex<SortedMap<(Arc<str>, Mechanism), Read>>,
    pub(crate) tokens: TokenCache,
}

impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logins").field("counts", &self.counts.lock()).finish_non_exhaustive()
    }
}

impl Logins {
    /// `on_disk` has the configs and users that count until the node has read the metadata.
    pub(crate) fn new(config: Arc<ServerConfig>, metadata_cache: Arc<MetadataCache>, on_disk: Option<Image>) -> Self {
        Self {
            configs: SecurityConfigs::new(Arc::clone(&config), metadata_cache, on_disk),
            config,
            secret: OnceLock::new(),
            count: AtomicU64::new(0),
            counts: Mutex::default(),
            log_limit: LogLimit::default(),
            own: Mutex::default(),
            authorities: OnceLock::new(),
            validators: Mutex::default(),
            tokens: TokenCache::default(),
        }
    }

    /// Makes the nonces of this node unpredictable. Without it, they are only different from each other.
    pub fn set_secret(&self, secret: [u8; 32]) {
        _ = self.secret.set(secret);
    }

    /// Without them, nobody logs in by a signed token or a ticket.
    pub fn set_authorities(&self, authorities: Arc<dyn Authorities>) {
        _ = self.authorities.set(authorities);
    }

    /// A new number each time.
    pub(super) fn number(&self) -> u64 {
        self.count.fetch_add(1, Ordering::Relaxed)
    }

    /// A new text that nobody can predict.
    #[must_use]
    pub fn nonce(&self) -> String {
        scram::nonce(self.secret.get().unwrap_or(&[0; 32]), self.number())
    }

    /// The server's end of a new login.
    pub(super) fn server(&self, listener: &Arc<str>, mechanism: Mechanism) -> Result<Server, server::LoginConfigError> {
        let (configs, key) = (self.configs.current(), (Arc::clone(listener), mechanism));
        if let Some((_, known)) = self.validators.lock().get(&key).filter(|(of, _)| Arc::ptr_eq(of, &configs)) {
            return Ok(Server::of(Arc::clone(known)));
        }
        let Some(validator) = self.config.logins(configs.layers()).validator(listener, mechanism)?.map(Arc::new) else {
            return Ok(Server::new(mechanism, self.nonce()));
        };
        self.validators.lock().insert(key, (configs, Arc::clone(&validator)));
        Ok(Server::of(validator))
    }

    pub(super) fn ask(&self, listener: &str, server: &Server, login: u64, question: Question) -> Reply<sasl::Reply> {
        match self.authorities.get().zip(server.validator()) {
            Some((authorities, validator)) => authorities.ask(listener, validator, login, question),
            None => Err(Failure::Unavailable("this node cannot validate tokens or tickets".to_owned())).into(),
        }
    }

    /// The largest request of a login. Tokens and tickets with many groups are large.
    pub(super) fn frame_max(&self, listener: &str, mechanism: Mechanism) -> usize {
        let bytes = self.read(|logins| logins.request_bytes_max(listener, mechanism));
        if mechanism.has_passwords() { bytes.min(FRAME_MAX) } else { bytes }
    }

    fn read<R>(&self, f: impl FnOnce(server::Logins<'_>) -> R) -> R {
        f(self.config.logins(self.configs.current().layers()))
    }

    /// Whether clients have to log in to a listener.
    #[must_use]
    pub fn requires_authentication(&self, listener: &str) -> bool {
        self.config.protocol_of(listener).has_logins()
    }

    /// The mechanisms that a listener accepts.
    #[must_use]
    pub fn enabled(&self, listener: &str) -> Vec<Mechanism> {
        self.read(|logins| logins.enabled(listener).iter().filter_map(|name| Mechanism::from_name(name)).collect())
    }

    /// Whether this node knows the users of a mechanism. Those of SCRAM are in the metadata.
    pub(super) fn knows_users(&self, mechanism: Mechanism) -> bool {
        !matches!(mechanism, Mechanism::Scram(_)) || self.configs.is_loaded()
    }

    pub(super) fn lifetime_ms(&self, listener: &str, mechanism: Mechanism) -> Option<u64> {
        self.read(|logins| logins.lifetime_ms(listener, mechanism))
    }

    pub(super) fn failure_delay_ms(&self) -> u64 {
        let delay = BrokerLayers::of_file(&self.config.file).int("connection.failed.authentication.delay.ms");
        u64::try_from(delay).unwrap_or(0)
    }

    pub(super) fn accounts<'a>(&'a self, listener: &'a str, now: Now) -> impl Accounts + 'a {
        AccountsOf { logins: self, listener, image: self.configs.image(), now: now.wall }
    }

    /// Who this node is at another one; `None` if that wants no login.
    ///
    /// # Errors
    /// The configs do not say it.
    pub fn credentials(&self, to: Destination) -> Result<Option<Arc<Credentials>>, server::LoginConfigError> {
        let is_broker = matches!(to, Destination::Broker { .. });
        let (protocol, listener) = match is_broker {
            true => (self.config.inter_broker_protocol(), &self.config.inter_broker_listener_name),
            false => (self.config.controller_protocol, &self.config.controller_listener_name),
        };
        if !protocol.has_logins() {
            return Ok(None);
        }
        let current = self.read(|logins| logins.credentials(listener, is_broker))?;
        let known = &mut self.own.lock()[usize::from(is_broker)];
        if known.as_ref().is_none_or(|known| **known != current) {
            *known = Some(Arc::new(current));
        }
        Ok(known.clone())
    }

    /// The user as whom another broker knows this one, if the configs show that.
    pub(crate) fn own_user(&self, own: &Credentials) -> Option<String> {
        let listener = &self.config.inter_broker_listener_name;
        match self.read(|logins| logins.validator(listener, own.mechanism)).ok()? {
            Some(Validator::Tickets(acceptor)) => acceptor.rules.apply(&own.user, own.user.split_once('@')?.1).ok(),
            _ => own.password().map(|_| own.user.clone()),
        }
    }

    /// How many logins each listener has seen.
    #[must_use]
    pub fn counts(&self) -> Vec<(Arc<str>, Counts)> {
        self.counts.lock().iter().map(|(listener, counts)| (Arc::clone(listener), *counts)).collect()
    }

    fn count(&self, peer: &Peer, add: impl FnOnce(&mut Counts)) {
        add(self.counts.lock().entry(Arc::clone(&peer.listener)).or_default());
    }

    pub(super) fn succeeded(&self, peer: &Peer, is_again: bool) {
        self.count(peer, |counts| if is_again { counts.renewed += 1 } else { counts.succeeded += 1 });
        tracing::debug!(
            principal = %peer.principal, address = %peer.address, listener = %peer.listener,
            "authenticated a client"
        );
    }

    /// Notes who a client is by the subject of its certificate. Without one, it is anonymous.
    ///
    /// # Errors
    /// No rule of `ssl.principal.mapping.rules` fits.
    pub fn certified(&self, peer: &mut Peer, subject: Option<&str>, now: Now) -> Result<(), &'static str> {
        if let Some(subject) = subject {
            let rules = self.config.ssl_principals.get(&*peer.listener);
            let Some(name) = rules.and_then(|rules| rules.apply(subject)) else {
                if self.may_log(peer.address.ip(), "no mapping rule", now) {
                    let (address, subject) = (peer.address, truncate(subject));
                    tracing::info!(
                        %address, subject,
                        "no rule in ssl.principal.mapping.rules matches a client's certificate"
                    );
                }
                return Err("no rule in ssl.principal.mapping.rules matches the certificate");
            };
            peer.set_principal(Principal::user(&name));
        }
        self.succeeded(peer, false);
        Ok(())
    }

    pub(super) fn ended(&self, peer: &Peer) {
        self.count(peer, |counts| counts.ended += 1);
    }

    /// Whether there may be another log line about a connection from `address`. Every line that a client can cause
    /// without a login has to ask. Each `kind` of reason has its own limit, so that a client that fails all the time
    /// does not hide what happens to another one on the same machine.
    #[must_use]
    pub fn may_log(&self, address: IpAddr, kind: &'static str, now: Now) -> bool {
        self.log_limit.allows(&format!("{address} ({kind})"), now.mono)
    }

    /// Logs how many lines of the last second were left out.
    pub(crate) fn tick(&self, now: Now) {
        self.log_limit.tick(now.mono);
    }

    /// Counts a login or a TLS handshake that has failed, and logs it, but not too often.
    pub fn failed(&self, peer: &Peer, kind: &'static str, reason: &str, now: Now) {
        self.count(peer, |counts| counts.failed += 1);
        let (address, listener) = (peer.address, &peer.listener);
        if self.may_log(address.ip(), kind, now) {
            tracing::info!(%address, %listener, reason = truncate_to(reason, REASON_MAX), "authentication failed");
        }
    }

    /// Logs a client that sends requests without a login.
    pub(super) fn note_unauthenticated(&self, peer: &Peer, api: ApiKey, now: Now) {
        self.count(peer, |counts| counts.failed += 1);
        let (address, listener, protocol) = (peer.address, &peer.listener, self.config.protocol_of(&peer.listener));
        if self.may_log(address.ip(), "no login", now) {
            tracing::warn!(
                %address,
                %listener,
                %api,
                "a client sent a request without authenticating: set security.protocol={} in its configuration",
                protocol.name()
            );
        }
    }
}

/// The users of one listener.
struct AccountsOf<'a> {
    logins: &'a Logins,
    listener: &'a str,
    image: Arc<Image>,
    now: Timestamp,
}

impl Accounts for AccountsOf<'_> {
    fn password(&self, user: &str) -> Option<String> {
        let configs = self.logins.configs.current();
        let logins = self.logins.config.logins(configs.layers());
        logins.password(self.listener, user)
    }

    fn keys(&self, hash: Hash, user: &str) -> Option<Keys> {
        self.image.scram.scram_keys(hash, user)
    }

    fn any_keys(&self, hash: Hash) -> Option<Keys> {
        self.image.scram.any_scram_keys(hash)
    }

    fn delegation_token(&self, hash: Hash, id: &str) -> Result<(Keys, Admitted), String> {
        self.logins.tokens.account(&self.image.tokens, secret_key(&self.logins.config.file), (hash, id), self.now)
    }
}
