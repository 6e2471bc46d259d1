//! The lines of the log that tell what has happened to a cluster: what clients have changed ([`AUDIT`]), and which
//! roles and states have changed ([`STATE`]).
//!
//! Clients choose many of the names. So a name is always a field of its own, which the log quotes and escapes, and
//! every text is [cut](truncate) and every list [bounded](join_bounded).

use std::{fmt, net::SocketAddr, sync::Arc};

use protocol::api::ApiKey;
use security::Principal;

/// The target of the lines about changes that a client has asked for.
pub const AUDIT: &str = "milena_broker::audit";

/// The target of the lines about changes of roles and states.
pub const STATE: &str = "milena_broker::state";

/// How much of a name or a value is logged.
const CHARS_MAX: usize = 300;

/// The most entries of a list in a line.
pub const ENTRIES_MAX: usize = 50;

/// The start of a text that a client may have chosen.
pub fn truncate(text: &str) -> String {
    truncate_to(text, CHARS_MAX)
}

pub fn truncate_to(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars) {
        Some((end, _)) => format!("{}… ({} bytes)", &text[..end], text.len()),
        None => text.to_owned(),
    }
}

/// The first `most` entries, and how many follow.
pub fn join_first(entries: impl ExactSizeIterator<Item = String>, most: usize) -> String {
    let more = entries.len().saturating_sub(most);
    let more = (more > 0).then(|| format!("and {more} more"));
    entries.take(most).chain(more).collect::<Vec<_>>().join("; ")
}

/// As many entries as a line takes, and how many follow.
pub fn join_bounded(entries: impl ExactSizeIterator<Item = String>) -> String {
    join_first(entries, ENTRIES_MAX)
}

/// Ids with commas between them, or `none`.
pub fn ids(ids: impl IntoIterator<Item: fmt::Display>) -> String {
    let ids = ids.into_iter().map(|id| id.to_string()).collect::<Vec<_>>();
    if ids.is_empty() { "none".to_owned() } else { truncate(&ids.join(",")) }
}

/// Who has sent a request. Behind an Envelope, this is the client, not the broker that has forwarded its request.
#[derive(Clone, Debug)]
pub struct AuditContext {
    /// `None` if this node has sent the request to itself.
    pub principal: Option<Arc<Principal>>,
    /// The port is 0 behind an Envelope.
    pub address: SocketAddr,
    pub client_id: Option<String>,
    pub api: ApiKey,
}

/// One thing that a request has changed.
#[derive(Clone, Debug)]
pub struct Change {
    /// The message of the line, such as `deleted a topic`.
    what: &'static str,
    /// The kind and the name of what has changed, such as `topic orders`.
    resource: String,
    config: Option<String>,
    old: Option<String>,
    new: Option<String>,
}

impl Change {
    pub fn of(what: &'static str, kind: &str, name: impl fmt::Display) -> Self {
        Self { what, resource: format!("{kind} {}", truncate(&name.to_string())), config: None, old: None, new: None }
    }

    pub fn config(self, name: &str) -> Self {
        Self { config: Some(truncate(name)), ..self }
    }

    pub fn old_value(self, old: impl Into<Option<String>>) -> Self {
        Self { old: old.into(), ..self }
    }

    pub fn new_value(self, new: impl Into<Option<String>>) -> Self {
        Self { new: new.into(), ..self }
    }
}

impl AuditContext {
    /// Logs a change that is done.
    pub fn log_change(&self, change: &Change) {
        let Change { what, resource, config, old, new } = change;
        let (principal, address, client_id) = self.fields();
        tracing::info!(target: AUDIT, resource, config, old, new, principal, address, client_id, "{what}");
    }

    /// Logs a change whose end this node will not see. No other node knows which client requested it.
    pub fn log_unconfirmed(&self, change: &Change) {
        let Change { what, resource, config, old, new } = change;
        let (principal, address, client_id) = self.fields();
        tracing::warn!(
            target: AUDIT,
            change = what,
            resource,
            config,
            old,
            new,
            principal,
            address,
            client_id,
            "a change is not confirmed, and may still take effect"
        );
    }

    fn fields(&self) -> (String, Option<String>, Option<&str>) {
        match &self.principal {
            Some(principal) => {
                let address = self.address.ip().to_canonical().to_string();
                (truncate(&principal.to_string()), Some(address), self.client_id.as_deref())
            }
            None => ("this node".to_owned(), None, None),
        }
    }

    /// Notes changes that have begun.
    pub fn begin(self, changes: Vec<Change>) -> PendingChanges {
        PendingChanges { audit: self, changes }
    }
}

/// Changes that have begun. They go on if the client leaves or the wait for them fails, so dropping this logs them as
/// not confirmed.
#[derive(Debug)]
pub struct PendingChanges {
    audit: AuditContext,
    changes: Vec<Change>,
}

impl PendingChanges {
    /// Logs that all of them are done.
    pub fn done(mut self) {
        let changes = std::mem::take(&mut self.changes);
        self.ended_with(&changes);
    }

    /// Logs what is done. The rest was refused.
    pub fn ended_with(mut self, done: &[Change]) {
        self.changes.clear();
        done.iter().for_each(|change| self.audit.log_change(change));
    }
}

impl Drop for PendingChanges {
    fn drop(&mut self) {
        self.changes.iter().for_each(|change| self.audit.log_unconfirmed(change));
    }
}
