//! Whether a node would work after a restart with the stores that it has now.
//!
//! It may not start with them, or lose something with a new certificate. Only a loss counts: if the node has run
//! without a name or a right so far, it does not need them.
//!
//! The report includes the age of the check, because `can-stop` waits for a check that began after the command started.

use std::{
    fs,
    path::{Path, PathBuf},
};

use metadata::config::{ServerConfig, properties::Properties, resolved::Resolved, server::SecurityProtocol};
use protocol::status::{KeyStoreCheck, KeyStoreFault, PendingCertificate, first_expiry};
use security::ssl::{CRL, ClientAuth, SslConfig};
use tls::{Acceptor, Connector};

use super::certificates::{CertificateError, Certificates, Kept, Reason, Renew};
use crate::runtime::Clock;

/// Why a node may not work after a restart.
#[derive(Clone, Debug)]
pub(super) enum Verdict {
    Fault(KeyStoreFault),
    /// It depends on something that the running node cannot see.
    Unknown,
}

impl Verdict {
    /// A start resolves every reference in the file, even where a dynamic config overrides it.
    pub(super) fn of_references(configs: &Resolved) -> Option<Self> {
        let config = configs.unresolved().iter().find(|config| config.is_in_file)?;
        Some(Self::Fault(KeyStoreFault {
            reason: format!("a config provider reference in server.properties cannot be resolved: {config}"),
            remedy: format!("restore the value that {} refers to", config.name),
        }))
    }
}

impl Certificates {
    /// What the last check of the files says about a restart of this node; `None` if that is not known.
    pub(super) fn key_store_check(&self) -> Option<KeyStoreCheck> {
        // First, so that the fault is not older than this says.
        let (began, of_file) = self.looked.lock().clone()?;
        let verdicts = self.of.iter().filter_map(|(listener, kept)| kept.lock().fault_at_restart(listener));
        let fault = match verdicts.chain(of_file).min_by_key(|verdict| matches!(verdict, Verdict::Unknown)) {
            Some(Verdict::Fault(fault)) => Some(fault),
            Some(Verdict::Unknown) => return None,
            None => None,
        };
        let pending = self.of.iter().filter_map(|(name, kept)| {
            Some(PendingCertificate { listener: name.to_string(), expires_ms: kept.lock().pending_end? })
        });
        Some(KeyStoreCheck { age_ms: began.mono().0.div_ceil(1_000_000), fault, pending: pending.collect() })
    }
}

impl Kept {
    /// Itself, with what it lacks of `old`.
    pub(super) fn compared_with(mut self, old: &Self, node: &ServerConfig, listener: &str) -> Self {
        if let Some(loss) = self.proven.loss(&old.proven, node, listener, &self.place) {
            (self.loss, self.proven) = (Some(loss), old.proven.clone());
        }
        self
    }

    /// What would go wrong after a restart with the stores that may not replace these now.
    pub(super) fn fault_of_refused(
        &self,
        node: &ServerConfig,
        configs: &Resolved,
        listener: &str,
        error: &CertificateError,
    ) -> Option<Verdict> {
        let (reason, remedy) = match &error.reason {
            Reason::Changed { .. } => {
                let new = self.next(node, configs, listener, Renew::Starting).ok()?.compared_with(self, node, listener);
                let now = Clock::start().now().wall;
                let Some(over) = new.reports.iter().find(|one| one.is_checked && one.is_expired(now.0)) else {
                    return new.loss;
                };
                (
                    format!("{} for {} {}", over.name(), over.listeners_phrase(), over.expiry_phrase(now.0)),
                    format!("replace {}", over.location),
                )
            }
            Reason::Apart(_) => (
                format!("the new stores of listener {listener} are incompatible with the old stores on other nodes"),
                "restore the old stores. Then add both the old and the new CA to the truststores of all nodes before \
                 you replace a certificate"
                    .to_owned(),
            ),
            _ => (error.to_string(), "fix the error, or restore the old stores".to_owned()),
        };
        Some(Verdict::Fault(KeyStoreFault { reason, remedy }))
    }

    /// When the certificates end that may not replace these only because they have other names.
    pub(super) fn end_of_refused(
        &self,
        node: &ServerConfig,
        configs: &Resolved,
        listener: &str,
        error: &CertificateError,
    ) -> Option<i64> {
        let Reason::Changed { .. } = error.reason else { return None };
        first_expiry(&self.next(node, configs, listener, Renew::Starting).ok()?.reports)
    }

    fn fault_at_restart(&self, listener: &str) -> Option<Verdict> {
        // The path of the lists may come from a reference, which messages do not show.
        let lists = self.refused_lists.as_ref().map(|_| KeyStoreFault {
            reason: format!(
                "listener {listener} cannot load its certificate revocation list; see the server log for details"
            ),
            remedy: format!("fix the file specified by {CRL}"),
        });
        // Newer stores would replace those in use, and have passed the lists.
        let is_last = self.refused.is_none();
        let revoked = (is_last && self.is_revoked).then(|| KeyStoreFault {
            reason: format!("the certificate revocation lists reject the certificate of listener {listener}"),
            remedy: format!("replace {}, or fix the file specified by {CRL}", self.place),
        });
        let (lists, revoked) = (lists.map(Verdict::Fault), revoked.map(Verdict::Fault));
        lists.or_else(|| self.fault.clone()).or(revoked).or_else(|| self.loss.clone().filter(|_| is_last))
    }
}

/// As whom a listener appears to others.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    /// `None` if the listener is one of other nodes, or if no one who uses it checks host names.
    named: Option<Acceptor>,
    /// The subject with which the node logs in at other nodes, if it does.
    subject: Option<String>,
}

impl Identity {
    pub(super) fn of(
        ssl: &SslConfig,
        acceptor: Option<&Acceptor>,
        connector: &Connector,
        is_for_nodes: bool,
        has_clients: bool,
    ) -> Self {
        let shown = acceptor.map(|acceptor| &acceptor.certificate.subject);
        let subject = shown.or_else(|| Some(&connector.expiries.first()?.subject));
        Self {
            // The config governs only this node's own connections.
            named: acceptor.filter(|_| has_clients || ssl.checks_host_names).cloned(),
            subject: subject.filter(|_| is_for_nodes && ssl.client_auth != ClientAuth::None).cloned(),
        }
    }

    /// What it lacks that `old` has. `place` names its key store.
    pub(super) fn loss(&self, old: &Self, node: &ServerConfig, listener: &str, place: &str) -> Option<Verdict> {
        let advertised = node.advertised_listeners.iter().chain(&node.advertised_controller_listeners);
        let advertised = advertised.filter(|one| one.name == listener).map(|one| one.host.as_str());
        let own = node.quorum_voters.iter().filter(|voter| voter.id == node.node_id);
        let as_voter =
            own.filter(|_| listener == node.controller_listener_name).map(|voter| voter.address.host.as_str());
        if let (Some(new), Some(old)) = (&self.named, &old.named)
            && let Some(host) = advertised.chain(as_voter).find(|host| old.is_for(host) && !new.is_for(host))
        {
            return Some(Verdict::Fault(KeyStoreFault {
                reason: format!(
                    "the new certificate of listener {listener} is not valid for its advertised host {host}, so host \
                     name verification would fail"
                ),
                remedy: format!("replace {place} with a certificate that is also valid for {host}"),
            }));
        }
        let (new, old) = (self.subject.as_ref()?, old.subject.as_ref()?);
        let (new_user, old_user) = (user(node, listener, new), user(node, listener, old)?);
        if new_user.as_ref().is_some_and(|user| *user == old_user || is_super_user(node, user)) {
            return None;
        }
        if !is_super_user(node, &old_user) {
            // Only the ACLs at the next start say whether the new user may act as a node.
            return Some(Verdict::Unknown);
        }
        Some(Verdict::Fault(KeyStoreFault {
            reason: format!(
                "the new certificate of listener {listener} is for {new}, which is not a super user, so other nodes \
                 would deny its requests"
            ),
            remedy: format!(
                "replace {place} with a certificate for {old}. To change the subject, first add the new one to \
                 super.users on all nodes"
            ),
        }))
    }
}

/// The user that a certificate with this subject makes at a listener, if an authorizer judges by it.
fn user(node: &ServerConfig, listener: &str, subject: &str) -> Option<String> {
    let protocol = match listener == node.controller_listener_name {
        true => Some(node.controller_protocol),
        false => node.listeners.iter().find(|own| own.name == listener).map(|own| own.protocol),
    };
    let has_authorizer = node.file.get("authorizer.class.name").is_some_and(|name| !name.trim().is_empty());
    let user = node.ssl_principals.get(listener)?.apply(subject)?;
    (has_authorizer && protocol == Some(SecurityProtocol::Ssl)).then_some(user)
}

fn is_super_user(node: &ServerConfig, user: &str) -> bool {
    let all = node.file.get("super.users");
    all.is_some_and(|all| all.split(';').any(|one| one.trim().strip_prefix("User:") == Some(user)))
}

/// The `server.properties` of a running node, which only the next start reads again.
#[derive(Debug)]
pub(super) struct ConfigFile {
    path: PathBuf,
    at_start: Option<Vec<(String, String)>>,
}

impl ConfigFile {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), at_start: lines_for_tls(path) }
    }

    /// Whether the next start would use other stores, passwords, names or users than this one.
    pub(super) fn has_changed(&self) -> bool {
        self.at_start.is_some() && lines_for_tls(&self.path) != self.at_start
    }
}

fn lines_for_tls(path: &Path) -> Option<Vec<(String, String)>> {
    // A pipe has its content only once.
    let file = Properties::read(&path.is_file().then(|| fs::read(path).ok())??).ok()?;
    let counts =
        |key: &str| ["ssl.", "listeners", "super.users", "quorum.voters"].iter().any(|word| key.contains(word));
    Some(file.iter().filter(|entry| counts(&entry.key)).map(|entry| (entry.key.clone(), entry.value.clone())).collect())
}
