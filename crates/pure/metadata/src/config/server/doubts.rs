//! Warnings about well-formed values that name nothing that can exist, or that contradict another line of the file.

use super::{About, HTTP, Notice, ServerConfig, WEB, listeners::parse_protocol_map, web::OIDC_ISSUER};
use crate::config::{
    access::Prefix, layers::BrokerLayers, providers::is_of_security, resolved::STATIC_LISTENER, table,
};

const SUPER_USERS: &str = "super.users";

fn notice(name: &str, text: String) -> Notice {
    Notice { line: None, name: name.to_owned(), about: About::Other(text) }
}

impl ServerConfig {
    /// The warnings that need nothing but the file.
    pub(super) fn doubts(&self) -> Vec<Notice> {
        let mut doubts: Vec<Notice> = self.misspelt_super_users().into_iter().collect();
        if BrokerLayers::of_file(&self.file).boolean(STATIC_LISTENER) {
            let text = "dynamic updates to keystores, truststores and passwords are ignored; fix the controller \
                 listener's dynamic configs, then restart without this line";
            doubts.push(notice(STATIC_LISTENER, text.to_owned()));
        }
        let is_set = |name: &str| self.file.get(name).is_some_and(|value| !value.trim().is_empty());
        if !is_set(OIDC_ISSUER) {
            let ignored = self.file.keys().filter(|key| key.starts_with("milena.web.oidc.") && is_set(key));
            doubts.extend(ignored.map(|key| notice(key, format!("ignored, because {OIDC_ISSUER} is not set"))));
        }
        let unknown = |key: &String| Some(notice(key, format!("ignored; {}", self.lacks_listener(key)?)));
        doubts.extend(self.file.keys().filter_map(unknown));
        doubts
    }

    /// Says so if a config has the prefix of a listener that no node can have. Nodes often share a file, so a listener
    /// of another node is no mistake.
    fn lacks_listener(&self, key: &str) -> Option<String> {
        let listener = Prefix::of(key, table::find_broker(key)?.name)?.listener?;
        let map = BrokerLayers::of_file(&self.file).string("listener.security.protocol.map").unwrap_or_default();
        let map = parse_protocol_map(&map).unwrap_or_default();
        let own = self.controller_listeners.iter().map(|listener| listener.name.as_str());
        let mut all =
            map.keys().map(String::as_str).chain(own).chain([HTTP, WEB, self.controller_listener_name.as_str()]);
        let is_known = all.any(|name| name.eq_ignore_ascii_case(listener));
        (!is_known).then(|| format!("listener.security.protocol.map has no entry for {}", listener.to_uppercase()))
    }

    /// Checks the name of a config that is set for this node at run time. Apache Kafka takes any name, but success
    /// would say that a door is shut.
    ///
    /// # Errors
    /// It seems to be one of TLS or logins, and has no effect because its listener or its name is misspelt.
    pub fn check_dynamic_name(&self, key: &str) -> Result<(), String> {
        let is_like_security = |word: &str| ["ssl", "sasl"].contains(&word);
        let reason = match table::find_broker(key) {
            Some(def) => self.lacks_listener(key).filter(|_| is_of_security(def)),
            None if key.starts_with("listener") && key.split('.').any(is_like_security) => {
                Some("this config does not exist in Apache Kafka or Milena".to_owned())
            }
            None => None,
        };
        reason.map_or(Ok(()), |reason| Err(format!("{key}: {reason}")))
    }

    /// The entries of `super.users`; `None` without an authorizer.
    fn super_users(&self) -> Option<Vec<&str>> {
        self.file.get("authorizer.class.name").filter(|class| !class.trim().is_empty())?;
        let entries = self.file.get(SUPER_USERS).into_iter().flat_map(|text| text.split(';'));
        Some(entries.map(str::trim).filter(|entry| !entry.is_empty()).collect())
    }

    /// Every principal of Milena is `User:NAME`, so no other entry can match.
    fn misspelt_super_users(&self) -> Option<Notice> {
        let written = self.super_users()?;
        let meant = meant(&written);
        (meant != written).then(|| {
            let text = "entries must start with User: and be separated by semicolons, or they match no principal";
            advice(text, &meant)
        })
    }

    /// A warning if this node is a controller, and its principal needs an ACL to take part in elections.
    #[must_use]
    pub fn doubt_about_controller(&self, user: &str) -> Option<Notice> {
        let mut users = meant(&self.super_users().filter(|_| self.roles.controller)?);
        let own = format!("User:{user}");
        let allows_everyone = self.file.get("allow.everyone.if.no.acl.found");
        if users.contains(&own) || allows_everyone.is_some_and(|text| text.trim().eq_ignore_ascii_case("true")) {
            return None;
        }
        let mut text = format!(
            "controllers reject each other unless an ACL grants them ClusterAction, because this controller's \
             principal, {own}, is not a super user"
        );
        if user == "ANONYMOUS" {
            text.push_str(
                "; enable authentication on the controller listener, unless all unauthenticated clients \
                 should have full access",
            );
        }
        users.push(own);
        Some(advice(&text, &users))
    }

    /// Whether the file names other voters.
    #[must_use]
    pub fn has_several_voters(&self) -> bool {
        self.quorum_voters.len().max(self.quorum_bootstrap_servers.len()) > 1
    }
}

/// A warning with the line to write.
fn advice(text: &str, users: &[String]) -> Notice {
    notice(SUPER_USERS, format!("{text}; set {SUPER_USERS}={}", users.join(";")))
}

/// The principals that entries of `super.users` stand for. The subject of a certificate has commas, too.
fn meant(entries: &[&str]) -> Vec<String> {
    let after_kind = |text: &str| {
        let (kind, name) = text.split_once(':')?;
        kind.trim().eq_ignore_ascii_case("user").then(|| name.trim_start().to_owned())
    };
    let mut users: Vec<String> = Vec::new();
    for entry in entries {
        for (index, part) in entry.split(',').enumerate() {
            match (after_kind(part), users.last_mut()) {
                (Some(name), _) => users.push(format!("User:{name}")),
                (None, Some(last)) if index > 0 => last.extend([",", part]),
                (None, _) => users.push(format!("User:{part}")),
            }
        }
    }
    users
}
