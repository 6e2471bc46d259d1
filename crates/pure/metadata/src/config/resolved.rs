//! A node's configs of TLS and logins, with their [references](super::providers) resolved.
//!
//! The metadata and all answers keep the references. Each node resolves them for itself, with the providers of its
//! file. If that fails, the same text keeps its last value. A text that never had a value hides the layers below it all
//! the same, because the operator has replaced those.
//!
//! An unresolved reference is never used as a password.
//!
//! Source: KIP-421; Kafka `DynamicBrokerConfig.processReconfiguration`.

use security::{Mechanism, jaas::Module};

use super::{
    BrokerLayers, ConfigDef, Overrides, ServerConfig,
    access::Prefix,
    providers::{EMPTY, PROVIDERS, has_reference, is_emptied, is_of_security, is_of_tls, unclosed_provider},
    table::{self, LISTENER_PREFIX},
    value,
};

/// Replaces all references in a text, or says why it cannot. The reason must not contain a value.
pub type Resolver<'a> = dyn Fn(&str) -> Result<String, String> + 'a;

/// The layers of a node's configs. It has no `Debug`, because they contain passwords.
pub struct Resolved {
    /// What the metadata say for this node, and for all nodes.
    written: [Overrides; 2],
    /// The same and the file, with values in place of references.
    values: [Overrides; 3],
    unresolved: Vec<Unresolved>,
}

/// A config whose references could not be resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct Unresolved {
    /// Its name, with the prefix of its listener.
    pub name: String,
    /// Whether it keeps the value that it had before.
    pub is_kept: bool,
    /// Whether it is in the node's file, so that the node could not start now.
    pub is_in_file: bool,
    reason: String,
}

/// Lets only the file count for the listeners of controllers.
pub(super) const STATIC_LISTENER: &str = "milena.controller.listener.static";

/// Why other configs cannot have references.
pub(super) const ONLY_SECURITY: &str =
    "among dynamic configs, only ssl.* and sasl.* support config provider references";

impl Resolved {
    /// Resolves the references in `layers` and in the node's file. `last` is the result before this one.
    #[must_use]
    pub fn new(node: &ServerConfig, layers: BrokerLayers<'_>, last: Option<&Self>, resolver: &Resolver<'_>) -> Self {
        let written = [layers.per_broker.clone(), layers.cluster_default.clone()];
        let file = last.map_or(&node.file, |last| &last.values[2]);
        let mut values = [written[0].clone(), written[1].clone(), file.clone()];
        values[..written.len()].iter_mut().for_each(|values| values.retain(|name, _| !node.ignores_dynamic(name)));
        let is_provider = |name: &str| node.references.providers.contains_key(&format!("{PROVIDERS}.{name}.class"));
        let is_unclosed = |text: &str| unclosed_provider(text).is_some_and(is_provider);
        let mut unresolved = Vec::new();
        for (layer, texts) in written.iter().chain([&node.references.written]).enumerate() {
            let is_in_file = layer == written.len();
            for (name, text) in texts.iter().filter(|(_, text)| has_reference(text) || is_unclosed(text)) {
                let def = table::find_broker(name).filter(|_| is_in_file || !node.ignores_dynamic(name));
                let Some(def) = def else { continue };
                let mut fail =
                    |reason, is_kept| unresolved.push(Unresolved { name: name.clone(), is_kept, is_in_file, reason });
                if !is_of_security(def) {
                    if !is_in_file {
                        fail(ONLY_SECURITY.to_owned(), false);
                    }
                    continue;
                }
                match resolver(text).and_then(|value| checked(node, def, name, value)) {
                    Ok(value) => _ = values[layer].insert(name.clone(), value),
                    Err(reason) if is_in_file => fail(reason, true),
                    Err(reason) => {
                        let kept = last.and_then(|last| last.value_of(layer, name, text));
                        fail(reason, kept.is_some());
                        values[layer].insert(name.clone(), kept.unwrap_or_default().to_owned());
                    }
                }
            }
        }
        Self { written, values, unresolved }
    }

    /// The value of a dynamic config, if it had this text and a value.
    fn value_of(&self, layer: usize, name: &str, text: &str) -> Option<&str> {
        let is_missing = self.unresolved.iter().any(|config| config.name == name && !config.is_kept);
        let has_text = self.written[layer].get(name).is_some_and(|own| own == text);
        self.values[layer].get(name).filter(|_| has_text && !is_missing).map(String::as_str)
    }

    /// The values. A config without one is empty: nobody logs in by it. For TLS, ask [`Self::missing_for_tls`] first.
    #[must_use]
    pub fn layers(&self) -> BrokerLayers<'_> {
        let [per_broker, cluster_default, file] = &self.values;
        BrokerLayers { per_broker, cluster_default, file }
    }

    /// The dynamic configs as the metadata have them, over the file.
    #[must_use]
    pub fn written(&self) -> BrokerLayers<'_> {
        let [per_broker, cluster_default] = &self.written;
        BrokerLayers { per_broker, cluster_default, file: &self.values[2] }
    }

    /// Whether it was made from these dynamic configs.
    #[must_use]
    pub fn is_of(&self, layers: BrokerLayers<'_>) -> bool {
        self.written[0] == *layers.per_broker && self.written[1] == *layers.cluster_default
    }

    /// The configs whose references could not be resolved.
    #[must_use]
    pub fn unresolved(&self) -> &[Unresolved] {
        &self.unresolved
    }

    /// A config of TLS that a listener would use, and that has no value.
    #[must_use]
    pub fn missing_for_tls(&self, listener: &str) -> Option<&Unresolved> {
        let is_used = |name: &str| is_for(name, listener) && table::find_broker(name).is_some_and(is_of_tls);
        self.unresolved.iter().find(|config| !config.is_kept && is_used(&config.name))
    }

    /// Whether a client has chosen a reference for a listener's config whose value errors would show, such as a path.
    #[must_use]
    pub fn has_hidden_values(&self, listener: &str) -> bool {
        let is_shown = |name: &str| table::find_broker(name).is_some_and(|def| !def.is_sensitive());
        dynamic_security(self.written(), listener).any(|(name, text)| is_shown(name) && has_reference(text))
    }
}

/// Whether a config has the prefix of this listener, or none.
#[must_use]
pub fn is_for(name: &str, listener: &str) -> bool {
    let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else { return true };
    let own = prefix(name).and_then(|prefix| prefix.listener).or_else(|| rest.split('.').next());
    own.is_some_and(|own| own.eq_ignore_ascii_case(listener))
}

fn prefix(name: &str) -> Option<Prefix<'_>> {
    Prefix::of(name, table::find_broker(name)?.name)
}

impl ServerConfig {
    /// Whether the operator has switched a dynamic config off, to bring the node back to its controllers.
    fn ignores_dynamic(&self, name: &str) -> bool {
        let own = self.controller_listeners.iter().map(|listener| &listener.name);
        BrokerLayers::of_file(&self.file).boolean(STATIC_LISTENER)
            && name.starts_with(LISTENER_PREFIX)
            && table::find_broker(name).is_some_and(is_of_security)
            && own.chain([&self.controller_listener_name]).any(|listener| is_for(name, listener))
    }
}

/// Whether a listener has the same dynamic configs of TLS and logins in both.
#[must_use]
pub fn is_same_for(listener: &str, one: BrokerLayers<'_>, other: BrokerLayers<'_>) -> bool {
    dynamic_security(one, listener).eq(dynamic_security(other, listener))
}

fn dynamic_security<'a>(layers: BrokerLayers<'a>, listener: &str) -> impl Iterator<Item = (&'a String, &'a String)> {
    let all = layers.per_broker.iter().chain(layers.cluster_default.iter());
    all.filter(move |(name, _)| is_for(name, listener) && table::find_broker(name).is_some_and(is_of_security))
}

/// The value, if it is valid. The reason why it is not would repeat parts of it, so it is left out.
fn checked(node: &ServerConfig, def: &ConfigDef, name: &str, value: String) -> Result<String, String> {
    if is_emptied(def, &value) {
        return Err(EMPTY.to_owned());
    }
    // Messages repeat the name of a mechanism that Milena lacks.
    let is_mechanism = |name: &str| Mechanism::from_name(name.trim()).is_some();
    let has_mechanisms = !def.name.contains("mechanism") || value.split(',').all(is_mechanism);
    let is_valid =
        value::parse(def, &value).is_ok() && (def.name != "sasl.jaas.config" || is_module(node, name, &value));
    if is_valid && has_mechanisms && !def.is_misplaced_secret(&value) {
        Ok(value)
    } else {
        Err("the config provider references resolve to an invalid value".to_owned())
    }
}

/// Whether `value` is a login module for the mechanism in the name of its config.
fn is_module(node: &ServerConfig, name: &str, value: &str) -> bool {
    let Prefix { listener, mechanism } = prefix(name).unwrap_or_default();
    let listener = listener.unwrap_or_default();
    match mechanism.and_then(|mechanism| Mechanism::from_name(&mechanism.to_ascii_uppercase())) {
        Some(mechanism) => {
            let alone = Overrides::from([(name.to_owned(), value.to_owned())]);
            node.logins(BrokerLayers::of_file(&alone)).modules(listener, mechanism).is_ok()
        }
        None => Module::parse(value).is_ok(),
    }
}
