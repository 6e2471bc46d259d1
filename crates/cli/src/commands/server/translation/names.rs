//! The way back from a config to its variable, so that a message names the line to change.

use std::collections::{BTreeMap, BTreeSet};

use metadata::config::{
    ServerConfig,
    table::{self, LISTENER_PREFIX},
};

use super::{
    Draft, Variables,
    variables::{OF_AUTHORIZER, is_known},
};

/// What the user has called each config.
#[derive(Clone, Default)]
pub(in super::super) struct Names {
    is_bitnami: bool,
    /// Whether only a file can add configs, because Bitnami's image ignores variables beside it.
    pub(super) is_of_file: bool,
    origins: BTreeMap<String, String>,
    /// The variables that are set.
    variables: BTreeSet<String>,
    /// The variables of the images that are set under another name, such as one with `_FILE`.
    spellings: BTreeMap<String, String>,
}

fn is_in_a_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-/<>".contains(c)
}

/// Replaces words in a text. `replace` gets a word, and the text before and after it.
fn with_words(text: &str, mut replace: impl FnMut(&str, &str, &str) -> Option<String>) -> String {
    let (mut out, mut rest) = (String::new(), text);
    while let Some(start) = rest.find(is_in_a_word) {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let end = rest.find(|c| !is_in_a_word(c)).unwrap_or(rest.len());
        let word = rest[..end].trim_end_matches('.');
        let new = replace(word, &out, &rest[word.len()..]);
        out.push_str(new.as_deref().unwrap_or(word));
        out.push_str(&rest[word.len()..end]);
        rest = &rest[end..];
    }
    out + rest
}

impl Names {
    pub(super) fn new(is_bitnami: bool, variables: &Variables) -> Self {
        Self { is_bitnami, variables: variables.keys().cloned().collect(), ..Self::default() }
    }

    /// Notes that `variable` stands for the variable `name`.
    pub(super) fn spell(&mut self, name: &str, variable: &str) {
        self.spellings.insert(name.to_owned(), variable.to_owned());
    }

    pub(super) fn set(&mut self, key: &str, origin: &str) {
        self.origins.insert(key.to_owned(), origin.to_owned());
    }

    /// What has set this config, or the variable that would.
    pub(in super::super) fn of(&self, key: &str) -> String {
        self.origins
            .get(key)
            .cloned()
            .unwrap_or_else(|| if self.is_of_file { key.to_owned() } else { self.spelled(key) })
    }

    /// What has set the node's id, or the variable that would.
    pub(in super::super) fn of_id(&self) -> String {
        let set = self.origins.get("node.id").or(self.origins.get("broker.id"));
        set.cloned().unwrap_or_else(|| self.of("node.id"))
    }

    /// What has placed a directory of the node. `None` if it is the default.
    pub(in super::super) fn that_placed(&self, dir: &str, config: &ServerConfig) -> Option<String> {
        let of_metadata = self.origins.get("metadata.log.dir").filter(|_| dir == config.metadata_log_dir);
        let is_for_logs = config.log_dirs.iter().any(|known| known == dir);
        let of_logs = self.origins.get("log.dirs").or(self.origins.get("log.dir")).filter(|_| is_for_logs);
        let has_own = config.file.get("metadata.log.dir").is_some_and(|own| !own.trim().is_empty());
        of_metadata.filter(|_| has_own).or(of_logs).cloned()
    }

    /// The same, or the variable that would.
    pub(in super::super) fn of_dir(&self, dir: &str, config: &ServerConfig) -> String {
        self.that_placed(dir, config).unwrap_or_else(|| self.of("log.dirs"))
    }

    /// A message about a directory, after the name of what has placed it.
    pub(in super::super) fn about_dir(&self, dir: &str, config: &ServerConfig, text: &str) -> String {
        self.that_placed(dir, config).map_or_else(|| text.to_owned(), |name| format!("{name}: {text}"))
    }

    /// A message with the variables of the images under the names that the user has given them.
    pub(in super::super) fn as_written(&self, text: &str) -> String {
        with_words(text, |word, _, _| self.spellings.get(word).filter(|_| !self.variables.contains(word)).cloned())
    }

    /// The same for an error. It marks each variable that is not set, unless the message says to add it.
    pub(in super::super) fn for_refusal(&self, error: &str) -> String {
        let mut seen = BTreeSet::new();
        with_words(&self.as_written(error), |word, before, after| {
            let is_clear = ["add ", "mean ", "needs ", "set ", "write "].iter().any(|end| before.ends_with(end))
                || ["=", " is missing", " is not set", " if "].iter().any(|start| after.starts_with(start));
            // The name of a listener may begin with KAFKA_, too.
            let is_unset = word.starts_with("KAFKA_") && is_known(word) && !self.variables.contains(word);
            (is_unset && seen.insert(word.to_owned()) && !is_clear).then(|| format!("{word} (not set)"))
        })
    }

    pub(super) fn spelled(&self, key: &str) -> String {
        let rest = key.replace('_', "__").replace('-', "___").replace('.', "_").to_uppercase();
        format!("KAFKA_{}{rest}", if self.is_bitnami { "CFG_" } else { "" })
    }

    /// A message with variables in place of configs.
    pub(in super::super) fn in_text(&self, text: &str) -> String {
        with_words(text, |word, before, _| self.is_a_config(word, before).then(|| self.of(word)))
    }

    /// A name without a dot is an ordinary word, too. The text `before` it decides.
    fn is_a_config(&self, word: &str, before: &str) -> bool {
        let is_set = self.origins.contains_key(word);
        match word {
            "listeners" => {
                !["the ", "all ", "advertised ", "' ", "its ", "for "].iter().any(|end| before.ends_with(end))
            }
            _ if word.contains('.') => is_set || table::find_broker(word).is_some() || OF_AUTHORIZER.contains(&word),
            _ => is_set && before.ends_with("unknown config "),
        }
    }
}

/// Finds configs of a listener or mechanism whose `_` or `-` has become a dot. Apache Kafka ignores such a config, but
/// most of them control access. Bitnami's image repairs two names of listeners.
pub(super) fn check_listeners(draft: &mut Draft<'_>) {
    let listeners: Vec<String> = draft.listeners().keys().map(|name| name.to_lowercase()).collect();
    for key in draft.out.configs.keys().filter(|key| key.starts_with(LISTENER_PREFIX)).cloned().collect::<Vec<_>>() {
        let meant = |listener: &String| {
            let dotted = format!("{LISTENER_PREFIX}{}.", listener.replace(['_', '-'], "."));
            let meant = format!("{LISTENER_PREFIX}{listener}.{}", key.strip_prefix(&dotted)?);
            (meant != key && table::find_broker(&meant).is_some()).then_some(meant)
        };
        let variable = draft.name(&key);
        let repaired = listeners.iter().find_map(meant).unwrap_or_else(|| key.clone());
        let right = repaired.replace(".scram.sha.", ".scram-sha-").replace(".scram_sha_", ".scram-sha-");
        if right == key || variable == key {
            continue;
        }
        let is_repaired = variable.starts_with("KAFKA_CFG_")
            && right == repaired
            && [".sasl_ssl.", ".sasl_plaintext."].iter().any(|listener| right.contains(listener));
        match draft.out.configs.remove(&key).filter(|_| is_repaired) {
            Some(value) => draft.set(&right, &value, &variable),
            None => draft.out.errors.push(format!(
                "{variable} would have no effect, because each single _ stands for a dot; write {}, or remove the line",
                draft.out.names.spelled(&right)
            )),
        }
    }
}
