//! The certificates of this node: what its listeners show, and what it shows and trusts as a client of other nodes.
//!
//! They are read at the start, and again when a store or its configs change. New certificates only count if a handshake
//! with them works. Otherwise the old ones stay, and the log says why.
//!
//! A node that starts has no old ones: the operator has replaced those of its file, perhaps to lock somebody out. If it
//! cannot use the stores of its dynamic configs, that listener is *closed* until it can. The node runs on, so that the
//! configs can be corrected.
//!
//! Lists of revoked certificates are read apart from the stores, and without a handshake to try them: a list counts
//! even if it names this node. Open connections [notice](CrlVersion) new lists when they next have something to do.
//!
//! Source: Kafka `SslFactory`, `DynamicBrokerConfig`.

use std::{
    cell::LazyCell,
    fmt,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

pub(crate) use metadata::config::server::{HTTP, WEB};
use metadata::config::{
    BrokerLayers, Overrides, ServerConfig,
    providers::is_of_tls,
    resolved::{Resolved, Unresolved, is_for},
    table::{self, LISTENER_PREFIX},
};
use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    status::{CertificateStatus, DAY_MS},
    types::Timestamp,
};
use security::ssl::{ClientAuth, SslConfig, SslConfigError};
use server_common::Destination;
use tls::{Acceptor, Connector, ListFile, ServerConfigs, Stamps, TlsError, rustls::pki_types::CertificateDer};

use super::{
    expiry,
    restart::{ConfigFile, Identity, Verdict},
};
use crate::runtime::Clock;

/// Why a listener cannot use TLS.
#[derive(Debug, thiserror::Error)]
pub struct CertificateError {
    /// The listener's name.
    pub listener: String,
    /// The reason.
    pub reason: Reason,
}

/// What is wrong with the TLS of a listener.
#[derive(Debug)]
pub enum Reason {
    /// The configs are.
    Config(SslConfigError),
    /// A reference in them has no value.
    Unresolved(Unresolved),
    /// A listener for HTTP does not use TLS, so this config would have no effect.
    NoHttps(String),
    /// A store is, or what is in it.
    Tls(TlsError),
    /// Other nodes would refuse a certificate that has expired.
    Expired(Box<CertificateStatus>),
    /// Nodes that have the old stores, and those that have the new ones, would refuse each other.
    Apart(TlsError),
    /// A new certificate has other names.
    Changed {
        /// What the old one says.
        old: String,
        /// What the new one says.
        new: String,
        /// The config that allows it.
        allowed_by: &'static str,
    },
}

impl CertificateError {
    /// The files or configs at fault; empty if it is not about a store.
    #[must_use]
    pub fn locations(&self) -> String {
        match &self.reason {
            Reason::Tls(TlsError::Unreadable { path, .. } | TlsError::Lists { path, .. }) => path.display().to_string(),
            Reason::Tls(TlsError::Store { place, .. }) => place.clone(),
            Reason::Expired(certificate) => certificate.location.clone(),
            _ => String::new(),
        }
    }

    /// Whether the password of a store is wrong or missing.
    #[must_use]
    pub fn is_store_password(&self) -> bool {
        use tls::Problem::{NeedsPassword, Password};
        matches!(self.reason, Reason::Tls(TlsError::Store { problem: Password | NeedsPassword, .. }))
    }
}

impl fmt::Display for CertificateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { listener, reason } = self;
        write!(f, "listener {listener} cannot use TLS: ")?;
        match reason {
            Reason::Config(error) => error.fmt(f),
            Reason::Unresolved(error) => error.fmt(f),
            Reason::NoHttps(config) => write!(
                f,
                "it has no keystore of its own, so anyone can {} despite {config}; remove that config, or set \
                 {LISTENER_PREFIX}{listener}.ssl.keystore.location in the file",
                if listener == HTTP { "read the metrics" } else { "connect without TLS" }
            ),
            Reason::Tls(error) => error.fmt(f),
            Reason::Expired(report) => {
                write!(f, "{} expired on {}: replace {}", report.name(), report.date(), report.location)
            }
            Reason::Apart(error) => {
                write!(f, "between a node with the new stores and one with the old, {error}; ")?;
                f.write_str("first add both the old and the new CA to the truststores of all nodes")
            }
            Reason::Changed { old, new, allowed_by } => {
                write!(
                    f,
                    "the certificate was for {old}, but the new one is for {new}; if this is intended and `milena \
                     cluster can-stop` succeeds, restart the node. With {allowed_by}=true in its config file, such \
                     a change does not require a restart"
                )
            }
        }
    }
}

impl Reason {
    /// The same without paths and other values. With a reference in their place, a client could read a secret here.
    fn without_values(mut self) -> Self {
        const HIDDEN: &str = "${…}";
        match &mut self {
            Self::Config(SslConfigError::Value { value, .. }) => HIDDEN.clone_into(value),
            Self::Tls(TlsError::Store { place, .. }) => HIDDEN.clone_into(place),
            Self::Tls(TlsError::Unreadable { path, .. } | TlsError::Lists { path, .. }) => *path = HIDDEN.into(),
            _ => {}
        }
        self
    }
}

/// What the stores of a listener replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renew {
    /// Stores that the operator has replaced before this start. They must not stay.
    Starting,
    /// Stores that are in use. They stay unless the new ones may follow them.
    Running,
}

/// Which lists of revoked certificates a connection was last judged by. To compare it costs a request no lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CrlVersion(u64);

/// What one listener uses.
#[derive(Clone, Debug)]
pub(super) struct Kept {
    pub(super) config: SslConfig,
    stamps: Stamps,
    /// When its certificates end.
    pub(super) reports: Arc<[CertificateStatus]>,
    /// `None` if the listener is one of other nodes.
    pub(super) acceptor: Option<Acceptor>,
    connector: Connector,
    /// Why newer stores cannot be used, as the log has said.
    pub(super) refused: Option<String>,
    /// Why the node would not work after a restart with them.
    pub(super) fault: Option<Verdict>,
    /// When their certificates end, if only a restart takes them.
    pub(super) pending_end: Option<i64>,
    /// The same as `refused` for its file of revoked certificates.
    pub(super) refused_lists: Option<String>,
    /// Whether newer lists make other nodes refuse this one.
    pub(super) is_revoked: bool,
    /// The last identity with which the node has lost nothing.
    pub(super) proven: Identity,
    /// What the stores in use lack of that.
    pub(super) loss: Option<Verdict>,
    /// What to replace to give it another key store.
    pub(super) place: String,
    /// Whether these stores must not be used either.
    is_closed: bool,
}

/// The certificates of this node, by the names of the listeners.
#[derive(Debug, Default)]
pub struct Certificates {
    pub(super) of: SortedMap<Box<str>, Mutex<Kept>>,
    /// How often a listener has got other lists of revoked certificates. It grows after they are in use.
    lists_changed: AtomicU64,
    /// A clock that began with the last complete check of the files, and the fault of `server.properties`.
    pub(super) looked: Mutex<Option<(Clock, Option<Verdict>)>>,
    file: OnceLock<ConfigFile>,
}

impl Certificates {
    /// Reads the certificates that the file names, for all listeners that use TLS. If a listener cannot use them, it
    /// takes those of the `stored` dynamic configs, because a rotation to a new path leaves the file out of date.
    ///
    /// # Errors
    /// A store cannot be used, or other nodes would not accept this node's certificate.
    pub fn read(config: &ServerConfig, stored: impl FnOnce() -> Option<Resolved>) -> Result<Self, CertificateError> {
        let stored = LazyCell::new(stored);
        let own = config.listeners.iter().chain(&config.controller_listeners);
        let own = own.map(|listener| (listener.name.as_str(), listener.protocol.has_tls(), true));
        let controllers = (config.controller_listener_name.as_str(), config.controller_protocol.has_tls(), false);
        let layers = BrokerLayers::of_file(&config.file);
        let [http, web] = [HTTP, WEB].map(|name| (name, config.has_https(name), true));
        check_https(config, config.file.keys())?;
        let mut of = SortedMap::new();
        for (name, _, is_own) in own.chain([controllers, http, web]).filter(|(_, has_tls, _)| *has_tls) {
            if !of.contains_key(name) {
                let ssl = config.ssl(layers, name).map_err(Reason::Config);
                let kept = ssl.and_then(|ssl| Kept::read(config, &Overrides::new(), ssl, name, is_own));
                let overridden = || Kept::of_configs(config, stored.as_ref()?, name, is_own).ok();
                let kept = kept.or_else(|reason| overridden().ok_or(reason)).map_err(|reason| {
                    let reason = if has_references(config, name) { reason.without_values() } else { reason };
                    CertificateError { listener: name.to_owned(), reason }
                })?;
                of.insert(name.into(), Mutex::new(kept));
            }
        }
        Ok(Self { of, lists_changed: AtomicU64::new(0), looked: Mutex::default(), file: OnceLock::new() })
    }

    /// Gives no verdict on a restart once this file has other configs for TLS than now.
    pub fn follow_file(&self, path: &Path) {
        self.file.get_or_init(|| ConfigFile::new(path));
    }

    /// Whether no listener uses TLS.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// What a listener of this node shows to clients; `None` if it does not use TLS. If it is closed, it has no
    /// certificate, and every handshake fails.
    #[must_use]
    pub fn server_configs(&self, listener: &str) -> Option<ServerConfigs> {
        let kept = self.of.get(listener)?.lock();
        let configs = kept.acceptor.as_ref()?.configs();
        Some(if kept.is_closed { configs.closed() } else { configs })
    }

    /// How to connect to another node; `None` if its listener does not use TLS.
    ///
    /// # Errors
    /// Why that listener is closed.
    pub fn to(&self, destination: Destination, config: &ServerConfig) -> Result<Option<Connector>, String> {
        self.to_listener(listener_of(destination, config))
    }

    /// The same for any listener.
    ///
    /// # Errors
    /// Why the stores of that listener cannot be used.
    pub fn to_listener(&self, listener: &str) -> Result<Option<Connector>, String> {
        let Some(kept) = self.of.get(listener).map(Mutex::lock) else { return Ok(None) };
        kept.why_closed().map_or_else(|| Ok(Some(kept.connector.clone())), Err)
    }

    /// The lists of now. A connection asks for this before it asks for its certificates.
    pub(super) fn crl_version(&self) -> CrlVersion {
        CrlVersion(self.lists_changed.load(Ordering::Acquire))
    }

    /// Whether the certificates of a client were revoked since it was last judged.
    pub(super) fn has_revoked_client(
        &self,
        listener: &str,
        chain: &[CertificateDer<'_>],
        seen: &mut CrlVersion,
    ) -> bool {
        let acceptor = self.with_newer_lists(listener, seen).and_then(|kept| kept.acceptor);
        acceptor.is_some_and(|acceptor| acceptor.has_revoked(chain))
    }

    /// The same for another node, to which this one has connected.
    pub(super) fn has_revoked_node(
        &self,
        destination: Destination,
        config: &ServerConfig,
        chain: &[CertificateDer<'_>],
        seen: &mut CrlVersion,
    ) -> bool {
        self.with_newer_lists(listener_of(destination, config), seen)
            .is_some_and(|kept| kept.connector.has_revoked(chain))
    }

    fn with_newer_lists(&self, listener: &str, seen: &mut CrlVersion) -> Option<Kept> {
        let now = self.crl_version();
        if std::mem::replace(seen, now) == now {
            return None;
        }
        Some(self.of.get(listener)?.lock().clone())
    }

    /// Whether a listener has no stores that it may use.
    #[must_use]
    pub fn is_closed(&self, listener: &str) -> bool {
        self.of.get(listener).is_some_and(|kept| kept.lock().is_closed)
    }

    /// Why a listener is closed, if one is.
    #[must_use]
    pub fn why_closed(&self) -> Option<String> {
        self.of.values().find_map(|kept| kept.lock().why_closed())
    }

    /// The same as [`why_closed`](Self::why_closed) for those who have not logged in, without the reason.
    #[must_use]
    pub fn closed_listeners(&self) -> Option<String> {
        let closed = self.of.keys().find(|listener| self.is_closed(listener))?;
        Some(format!("listener {closed} cannot use TLS; see the server log for details"))
    }

    /// How many milliseconds the certificate of each listener is still valid, with the CAs above it.
    #[must_use]
    pub fn left_ms(&self, now: Timestamp) -> Vec<(&str, i64)> {
        let expiry = |kept: &Mutex<Kept>| {
            let kept = kept.lock();
            let first = kept.reports.iter().map(|report| report.expires_ms).min();
            first.filter(|_| kept.acceptor.is_some() && !kept.is_closed)
        };
        self.of.iter().filter_map(|(name, kept)| Some((&**name, expiry(kept)? - now.0))).collect()
    }

    /// When the certificates in use end, the first one first. Listeners with the same certificate share a report.
    #[must_use]
    pub fn reports(&self) -> Vec<CertificateStatus> {
        let in_use = self.of.values().map(Mutex::lock).filter(|kept| !kept.is_closed);
        let identity =
            |one: &CertificateStatus| CertificateStatus { listeners: Vec::new(), is_for_nodes: false, ..one.clone() };
        let mut all = Vec::<CertificateStatus>::new();
        for report in in_use.flat_map(|kept| kept.reports.to_vec()) {
            match all.iter_mut().find(|known| identity(known) == identity(&report)) {
                Some(known) => {
                    known.listeners.extend(report.listeners);
                    known.is_for_nodes |= report.is_for_nodes;
                }
                None => all.push(report),
            }
        }
        all.sort_by_key(|report| report.expires_ms);
        all
    }

    /// Warns before certificates expire, and once a day about an outdated list. `warned` has the last warnings.
    pub fn warn_of_expiry(&self, now: Timestamp, warned: &mut SortedMap<String, Option<i64>>) {
        expiry::warn(&self.reports(), now, warned);
        let today = Some(now.0 / DAY_MS);
        for warning in self.of.values().filter_map(|kept| kept.lock().connector.lists()?.outdated(now.0)) {
            if warned.insert(warning.clone(), today) != Some(today) {
                tracing::warn!("{warning}");
            }
        }
    }

    /// Checks whether the certificates that `configs` name could replace those in use, for the listeners that the
    /// configs in `changed` are for.
    ///
    /// # Errors
    /// The first that could not.
    pub fn try_new(&self, node: &ServerConfig, configs: &Resolved, changed: &[String]) -> Result<(), CertificateError> {
        let changed = || changed.iter().filter(|name| table::find_broker(name).is_some_and(is_of_tls));
        check_https(node, changed().filter(|name| configs.written().per_broker.contains_key(*name)))?;
        for (name, kept) in self.of.iter().filter(|(listener, _)| changed().any(|name| is_for(name, listener))) {
            let old = kept.lock().clone();
            // What is in use need not be tried again. Its files may even be broken by now.
            if !ssl(node, configs, name).is_ok_and(|config| config == old.config) {
                old.next(node, configs, name, Renew::Running)?;
            }
        }
        Ok(())
    }

    /// Replaces the certificates whose files or configs have changed, of the listeners for which `how` returns a value.
    /// What cannot be used is tried again each time: its owner may change, or the day may come from which it is valid.
    pub fn renew(&self, node: &ServerConfig, configs: &Resolved, how: impl Fn(&str) -> Option<Renew>) {
        let began = Clock::start();
        for (name, kept) in &self.of {
            self.renew_lists(node, name, kept);
            let Some(how) = how(name) else { continue };
            let old = kept.lock().clone();
            let is_same = |current: SslConfig| current == old.config && Stamps::of(&current) == old.stamps;
            if ssl(node, configs, name).is_ok_and(is_same) {
                *kept.lock() = Kept { refused: None, fault: None, pending_end: None, is_closed: false, ..old };
                continue;
            }
            match old.next(node, configs, name, how) {
                Ok(new) => {
                    *kept.lock() = new;
                    self.lists_changed.fetch_add(1, Ordering::Release);
                    tracing::info!(listener = &**name, "reloaded certificates");
                }
                Err(error) => {
                    let fault = old.fault_of_refused(node, configs, name, &error);
                    let pending_end = old.end_of_refused(node, configs, name, &error);
                    let (error, is_closed) = (error.to_string(), old.is_closed || how == Renew::Starting);
                    match is_closed {
                        _ if old.refused.as_ref() == Some(&error) && is_closed == old.is_closed => {}
                        true => tracing::error!(error, "a listener stays closed until its dynamic configs are valid"),
                        false => tracing::error!(error, "cannot reload certificates; keeping the previous ones"),
                    }
                    *kept.lock() = Kept { refused: Some(error), fault, pending_end, is_closed, ..old };
                }
            }
        }
        let is_current = self.is_empty() || !self.file.get().is_some_and(ConfigFile::has_changed);
        *self.looked.lock() = is_current.then(|| (began, Verdict::of_references(configs)));
    }

    /// Reads the revoked certificates of a listener again, if their file has changed.
    fn renew_lists(&self, node: &ServerConfig, listener: &str, kept: &Mutex<Kept>) {
        let old = kept.lock().clone();
        let files = old.acceptor.as_ref().and_then(Acceptor::lists).into_iter().chain(old.connector.lists());
        let results: Vec<_> = files.map(ListFile::renew).collect();
        let is_new = results.contains(&Ok(true));
        if is_new {
            self.lists_changed.fetch_add(1, Ordering::Release);
            // A certificate that has expired is a problem of its own.
            let now = Clock::start().now().wall;
            let is_valid = !old.reports.iter().any(|report| report.cuts_off(now.0));
            let is_revoked = is_for_nodes(node, listener) && is_valid && old.admits(&old).is_err();
            kept.lock().is_revoked = is_revoked;
        }
        let refused = results.into_iter().find_map(Result::err).map(|error| error.to_string());
        match &refused {
            Some(error) if refused != old.refused_lists => {
                tracing::error!(
                    listener,
                    error,
                    "cannot reload certificate revocation lists; keeping the previous ones"
                );
            }
            None if is_new || old.refused_lists.is_some() => {
                tracing::info!(listener, "reloaded certificate revocation lists");
            }
            _ => {}
        }
        kept.lock().refused_lists = refused;
    }
}

/// Refuses configs of TLS for a listener for HTTP without TLS.
fn check_https<'a>(node: &ServerConfig, names: impl Iterator<Item = &'a String>) -> Result<(), CertificateError> {
    let names = names.filter(|name| name.starts_with(LISTENER_PREFIX) && name.contains(".ssl.")).collect::<Vec<_>>();
    for (listener, is_there) in [(HTTP, node.http_listener.is_some()), (WEB, node.web.is_some())] {
        // A listener for Kafka's protocol may have the same name.
        let is_shared =
            node.listeners.iter().chain(&node.controller_listeners).any(|own| own.name.eq_ignore_ascii_case(listener));
        let is_plain = is_there && !node.has_https(listener) && !is_shared;
        if let Some(name) = names.iter().find(|name| is_plain && is_for(name, listener)) {
            return Err(CertificateError { listener: listener.to_owned(), reason: Reason::NoHttps((*name).clone()) });
        }
    }
    Ok(())
}

/// Whether the file has a reference for a listener's config whose value errors would show. It may name a secret.
fn has_references(node: &ServerConfig, listener: &str) -> bool {
    let is_shown = |name: &str| table::find_broker(name).is_some_and(|def| is_of_tls(def) && !def.is_sensitive());
    node.references.written.keys().any(|name| is_for(name, listener) && is_shown(name))
}

/// The configs of a listener.
fn ssl(node: &ServerConfig, configs: &Resolved, listener: &str) -> Result<SslConfig, Reason> {
    match configs.missing_for_tls(listener) {
        Some(missing) => Err(Reason::Unresolved(missing.clone())),
        None => node.ssl(configs.layers(), listener).map_err(Reason::Config),
    }
}

impl Kept {
    /// Reads the stores that `configs` name, to replace these.
    pub(super) fn next(
        &self,
        node: &ServerConfig,
        configs: &Resolved,
        listener: &str,
        how: Renew,
    ) -> Result<Self, CertificateError> {
        let new = Self::of_configs(node, configs, listener, self.acceptor.is_some());
        let is_in_use = how == Renew::Running && !self.is_closed;
        let new = new.map(|new| if is_in_use { new.compared_with(self, node, listener) } else { new });
        new.and_then(|new| if is_in_use { new.after(self, node, listener) } else { Ok(new) }).map_err(|reason| {
            let hides = configs.has_hidden_values(listener) || has_references(node, listener);
            let reason = if hides { reason.without_values() } else { reason };
            CertificateError { listener: listener.to_owned(), reason }
        })
    }

    fn of_configs(node: &ServerConfig, configs: &Resolved, listener: &str, is_own: bool) -> Result<Self, Reason> {
        Self::read(node, configs.written().per_broker, ssl(node, configs, listener)?, listener, is_own)
    }

    fn why_closed(&self) -> Option<String> {
        self.is_closed.then(|| self.refused.clone().unwrap_or_default())
    }

    fn read(
        config: &ServerConfig,
        dynamic: &Overrides,
        ssl: SslConfig,
        listener: &str,
        is_own: bool,
    ) -> Result<Self, Reason> {
        // Before the stores, so that a later change is noticed.
        let stamps = Stamps::of(&ssl);
        let acceptor = match is_own {
            true => Some(tls::server(&ssl).map_err(Reason::Tls)?),
            false => None,
        };
        let client = if is_for_nodes(config, listener) { tls::client } else { tls::unused_client };
        let connector = client(&ssl).map_err(Reason::Tls)?;
        let places = expiry::places(config, dynamic, listener, &ssl);
        // At the listener of other nodes, this one shows its certificate only if they ask for it.
        let is_shown = is_own || ssl.client_auth != ClientAuth::None;
        let reports = connector.expiries.iter().map(|expiry| CertificateStatus {
            subject: expiry.subject.clone(),
            expires_ms: expiry.expires_ms,
            is_authority: expiry.is_authority,
            is_in_trust_store: expiry.is_in_trust_store,
            is_checked: expiry.is_checked,
            location: places[usize::from(expiry.is_in_trust_store)].clone(),
            listeners: vec![listener.to_owned()],
            is_for_nodes: is_shown && is_for_nodes(config, listener),
        });
        let reports = reports.collect();
        let has_clients = config.listeners.iter().any(|own| own.name == listener);
        let proven = Identity::of(&ssl, acceptor.as_ref(), &connector, is_for_nodes(config, listener), has_clients);
        let [place, _] = places;
        let kept = Self {
            config: ssl,
            stamps,
            reports,
            acceptor,
            connector,
            refused: None,
            fault: None,
            pending_end: None,
            refused_lists: None,
            is_revoked: false,
            proven,
            loss: None,
            place,
            is_closed: false,
        };
        if is_for_nodes(config, listener) {
            kept.admits(&kept).map_err(|error| {
                let now = Clock::start().now().wall;
                let expired = kept.reports.iter().find(|report| report.cuts_off(now.0));
                expired.map_or(Reason::Tls(error), |report| Reason::Expired(Box::new(report.clone())))
            })?;
        }
        Ok(kept)
    }

    /// Tries whether another node can connect to this one.
    fn admits(&self, other: &Self) -> Result<(), TlsError> {
        self.acceptor.as_ref().map_or(Ok(()), |acceptor| tls::trial(acceptor, &other.connector, None))
    }

    /// Itself, if it may follow `old` while the node runs.
    fn after(self, old: &Self, node: &ServerConfig, listener: &str) -> Result<Self, Reason> {
        // Other nodes may still have the old stores. That does not matter if these no longer work.
        if is_for_nodes(node, listener) && old.admits(old).is_ok() {
            self.admits(old).and_then(|()| old.admits(&self)).map_err(Reason::Apart)?;
        }
        let (Some(new), Some(old)) = (&self.acceptor, &old.acceptor) else { return Ok(self) };
        let (new, old) = (&new.certificate, &old.certificate);
        let file = BrokerLayers::of_file(&node.file);
        let is_allowed = |by: &str| match file.listener_text(listener, None, by) {
            Some(own) => own.eq_ignore_ascii_case("true"),
            None => file.boolean(by),
        };
        let names = |certificate: &tls::Certificate| certificate.names.iter().cloned().collect::<Vec<_>>().join(", ");
        let has_old_subject = new.subject.eq_ignore_ascii_case(&old.subject);
        // More names do no harm.
        let has_old_names = new.names.is_superset(&old.names);
        for (is_same, old, new, allowed_by) in [
            (has_old_subject, old.subject.clone(), new.subject.clone(), "ssl.allow.dn.changes"),
            (has_old_names, names(old), names(new), "ssl.allow.san.changes"),
        ] {
            if !is_same && !is_allowed(allowed_by) {
                return Err(Reason::Changed { old, new, allowed_by });
            }
        }
        Ok(self)
    }
}

/// The listener whose configs count for a connection to another node.
pub(super) fn listener_of(destination: Destination, config: &ServerConfig) -> &str {
    match destination {
        Destination::Broker { .. } => &config.inter_broker_listener_name,
        _ => &config.controller_listener_name,
    }
}

/// Whether other nodes connect to a listener.
fn is_for_nodes(config: &ServerConfig, listener: &str) -> bool {
    [&config.inter_broker_listener_name, &config.controller_listener_name].into_iter().any(|name| name == listener)
}

#[cfg(test)]
mod tests {
    use std::{
        fs::File,
        time::{Duration, SystemTime},
    };

    use metadata::config::properties::Properties;

    use super::*;

    /// A CA that nodes trust.
    struct Ca(rcgen::Issuer<'static, rcgen::KeyPair>, String);

    impl Ca {
        fn new() -> Self {
            let mut params = rcgen::CertificateParams::default();
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            let key = rcgen::KeyPair::generate().unwrap();
            let own = params.self_signed(&key).unwrap().pem();
            Self(rcgen::Issuer::new(params, key), own)
        }
    }

    /// A node's `server.properties` with its stores, which a test replaces.
    struct Home {
        dir: tempfile::TempDir,
        config: ServerConfig,
        ca: Ca,
        /// How often a store was written.
        writes: u64,
    }

    impl Home {
        fn new(more: &str) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let text = format!(
                "process.roles=broker,controller\nnode.id=1\nlisteners=SSL://:9092,CONTROLLER://:9093\n\
                 controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:9093\n\
                 listener.security.protocol.map=SSL:SSL,CONTROLLER:PLAINTEXT\ninter.broker.listener.name=SSL\n\
                 ssl.keystore.type=PEM\nssl.keystore.location={0}/node.pem\n\
                 ssl.truststore.type=PEM\nssl.truststore.location={0}/ca.pem\n{more}",
                dir.path().display()
            );
            let config = ServerConfig::from_properties(&Properties::parse(&text).unwrap()).0.unwrap();
            let mut home = Self { dir, config, ca: Ca::new(), writes: 0 };
            home.write("ca.pem", &home.ca.1.clone());
            home.certify(&["one.example"]);
            home
        }

        fn write(&mut self, file: &str, text: &str) {
            let path = self.dir.path().join(file);
            std::fs::write(&path, text).unwrap();
            // The clock of a file system can be slower than a test.
            self.writes += 1;
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(self.writes);
            File::options().write(true).open(path).unwrap().set_modified(time).unwrap();
        }

        fn certify(&mut self, names: &[&str]) {
            let key = rcgen::KeyPair::generate().unwrap();
            let names = names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
            let own = rcgen::CertificateParams::new(names).unwrap().signed_by(&key, &self.ca.0).unwrap();
            self.write("node.pem", &format!("{}{}", key.serialize_pem(), own.pem()));
        }

        /// Whether a look at the stores changes the certificate.
        fn is_renewed(&self, certificates: &Certificates) -> bool {
            let before = certificates.server_configs("SSL").unwrap().usual;
            let file = BrokerLayers::of_file(&self.config.file);
            let configs = Resolved::new(&self.config, file, None, &|text| Ok(text.to_owned()));
            certificates.renew(&self.config, &configs, |_| Some(Renew::Running));
            !Arc::ptr_eq(&before, &certificates.server_configs("SSL").unwrap().usual)
        }
    }

    #[test]
    fn a_new_certificate_counts_only_if_it_works_and_has_the_old_names() {
        let mut home = Home::new("");
        let certificates = Certificates::read(&home.config, || None).unwrap();
        assert!(
            certificates.server_configs("CONTROLLER").is_none() && certificates.server_configs(HTTP).is_none(),
            "they do not use TLS"
        );
        assert!(!home.is_renewed(&certificates), "nothing has changed");
        home.certify(&["one.example"]);
        assert!(home.is_renewed(&certificates));
        home.write("node.pem", "half a file");
        assert!(!home.is_renewed(&certificates));
        home.certify(&["two.example"]);
        assert!(!home.is_renewed(&certificates));
        home.certify(&["two.example", "one.example"]);
        assert!(home.is_renewed(&certificates));
    }

    #[test]
    fn a_store_that_could_not_be_used_at_first_is_tried_again() {
        let mut home = Home::new("");
        let certificates = Certificates::read(&home.config, || None).unwrap();
        home.certify(&["one.example"]);
        let path = home.dir.path().join("node.pem");
        let whole = std::fs::read_to_string(&path).unwrap();
        home.write("node.pem", &whole.replacen("BEGIN", "BEGAN", 1));
        assert!(!home.is_renewed(&certificates));
        // As after `chown`, or on the day from which a certificate is valid, nothing shows that it works now.
        let written = std::fs::metadata(&path).unwrap().modified().unwrap();
        std::fs::write(&path, whole).unwrap();
        File::options().write(true).open(path).unwrap().set_modified(written).unwrap();
        assert!(home.is_renewed(&certificates));
    }

    #[test]
    fn a_node_keeps_a_certificate_that_others_trust_until_they_trust_the_new_one() {
        let mut home = Home::new("");
        let certificates = Certificates::read(&home.config, || None).unwrap();
        let old = std::mem::replace(&mut home.ca, Ca::new());
        let new = home.ca.1.clone();
        home.write("ca.pem", &new);
        home.certify(&["one.example"]);
        assert!(!home.is_renewed(&certificates), "nodes with the old trust store would refuse it");

        let certificate = std::fs::read_to_string(home.dir.path().join("node.pem")).unwrap();
        home.ca = old;
        home.certify(&["one.example"]);
        home.write("ca.pem", &format!("{}{new}", home.ca.1));
        assert!(home.is_renewed(&certificates), "first, all trust both");
        home.write("node.pem", &certificate);
        assert!(home.is_renewed(&certificates));
    }

    #[test]
    fn the_metrics_can_have_a_certificate_of_their_own() {
        let other = tempfile::NamedTempFile::new().unwrap();
        let own = format!("listener.name.http.ssl.keystore.location={}\n", other.path().display());
        let home = Home::new(&format!("{own}ssl.client.auth=required\n"));
        std::fs::copy(home.dir.path().join("node.pem"), other.path()).unwrap();
        assert!(Certificates::read(&home.config, || None).unwrap().server_configs(HTTP).is_some());
        let asks = |listener| home.config.ssl(BrokerLayers::of_file(&home.config.file), listener).unwrap().client_auth;
        assert_ne!(asks("SSL"), asks(HTTP), "Prometheus has no certificate");
    }

    #[test]
    fn other_names_have_to_be_allowed() {
        for config in ["ssl.allow.san.changes", "listener.name.ssl.ssl.allow.san.changes"] {
            let mut home = Home::new(&format!("{config}=true\n"));
            let certificates = Certificates::read(&home.config, || None).unwrap();
            home.certify(&["two.example"]);
            assert!(home.is_renewed(&certificates), "{config}");
        }
    }
}
