//! Reads a `server.properties` as people write it, finds its directories, and collects warnings about it.

use std::path::Path;

use anyhow::{Context as _, Error, Result};
use metadata::config::{
    BrokerLayers, Notice, ServerConfig,
    properties::{Properties, Property, blanks_after_backslashes},
    server::{About, Listener, ServerConfigError, rule},
    value::InvalidValue,
};
use protocol::sorted::{SortedMap, SortedSet};
use providers::Redaction;
use security::{Mechanism, jaas::JaasFile};
use tools_common::{JvmOptions, Uses, small_file};

use super::{Needs, doubts};
use crate::{commands::node, terminal::note};

/// The result of reading a file.
pub(super) struct Reading {
    /// The settings, or all errors.
    pub(super) config: Result<ServerConfig, Vec<ServerConfigError>>,
    /// Warnings.
    pub(super) notices: Vec<Notice>,
    redaction: Redaction,
    /// The line of each config with a login module.
    jaas_lines: SortedMap<String, usize>,
}

/// Reads the file at `path`. `overrides` replace its settings.
fn read(path: &Path, overrides: &[(String, String)]) -> Result<Reading> {
    read_bytes(path, &small_file::read(path).map_err(Error::msg)?, overrides)
}

/// The same for the content of the file.
pub(super) fn read_bytes(path: &Path, bytes: &[u8], overrides: &[(String, String)]) -> Result<Reading> {
    let file = path.display();
    let mut properties = Properties::read(bytes).with_context(|| format!("{file} is not a valid properties file"))?;
    for (name, value) in overrides {
        properties.set(name, value);
    }
    let (mut doubts, mut undecided) = (Vec::new(), Vec::new());
    let written = properties.clone();
    let references = providers::resolve_for_node(&mut properties);
    let references = references.map_err(|error| undecided.push(rule(&[], error.to_string())));
    let dirs = if properties.get("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
    properties.settle(&[dirs, "metadata.log.dir"], |entry, in_java| {
        find_dirs(entry, in_java, &mut doubts).unwrap_or_else(|error| {
            undecided.push(error);
            entry.value.clone()
        })
    });
    let (mut config, mut notices) = ServerConfig::from_properties(&properties);
    if let (Ok(config), Ok(references)) = (&mut config, references) {
        config.references = references;
    }
    for error in config.as_mut().err().into_iter().flatten() {
        // A value from a provider is a secret, so the message has the reference instead.
        if let ServerConfigError::Invalid { line, error: InvalidValue::Value { name, value, .. }, .. } = error
            && let Some(entry) = written.iter().find(|entry| entry.line == *line && entry.key.ends_with(name.as_str()))
        {
            value.clone_from(&entry.value);
        }
    }
    if !undecided.is_empty() {
        undecided.extend(config.err().unwrap_or_default());
        config = Err(undecided);
    }
    notices.extend(doubts);
    notices.sort_by_key(|notice| notice.line.unwrap_or(usize::MAX));
    // These come first, because they cause the others.
    let slips = blanks_after_backslashes(bytes).into_iter().map(|line| Notice {
        line: None,
        name: format!("line {line}"),
        about: About::Lines(small_file::BLANK_AFTER_BACKSLASH.to_owned()),
    });
    let notices = slips.chain(notices).collect();
    let jaas = written.iter().filter(|entry| entry.key.ends_with("sasl.jaas.config"));
    let jaas_lines = jaas.filter_map(|entry| Some((entry.key.clone(), entry.line?))).collect();
    Ok(Reading { config, notices, redaction: Redaction::of(&written), jaas_lines }.without_secrets())
}

impl Reading {
    /// Adds what only a node that starts needs: logins, the options of the JVM, and a look at the files that it names.
    fn for_start(self) -> Self {
        self.for_start_with(&JvmOptions::of_node())
    }

    pub(super) fn for_start_with(self, options: &JvmOptions) -> Self {
        let Self { config, mut notices, redaction, jaas_lines } = self;
        let config = config.and_then(|config| with_options(config, options)).map(|(config, more)| {
            notices.extend(more.into_iter().chain(doubts::of(&config)));
            config
        });
        let config = config.map_err(|errors| with_lines(errors, &jaas_lines));
        Self { config, notices, redaction, jaas_lines }.without_secrets()
    }

    fn without_secrets(mut self) -> Self {
        let errors = self.config.as_mut().err().map(Vec::as_mut_slice).unwrap_or_default();
        self.redaction.hide(errors, &mut self.notices);
        self
    }
}

/// Puts the line in front of each error about a login module. A module that serves several purposes is named once.
fn with_lines(mut errors: Vec<ServerConfigError>, lines: &SortedMap<String, usize>) -> Vec<ServerConfigError> {
    let mut said = SortedSet::new();
    errors.retain(|error| said.insert(error.to_string()));
    for error in &mut errors {
        if let ServerConfigError::Rule { line: line @ None, keys, .. } = error {
            *line = keys.first().and_then(|key| lines.get(key)).copied();
        }
    }
    errors
}

/// Follows the options of the JVM, or refuses them, and checks the logins.
fn with_options(
    mut config: ServerConfig,
    options: &JvmOptions,
) -> Result<(ServerConfig, Vec<Notice>), Vec<ServerConfigError>> {
    let rule = |message: String| rule(&[], message);
    let own = config.listeners.iter().chain(&config.controller_listeners);
    let own = own.map(|Listener { name, protocol, .. }| (name.clone(), *protocol));
    let listeners: Vec<_> =
        own.chain([(config.controller_listener_name.clone(), config.controller_protocol)]).collect();
    let with_tls: Vec<_> = listeners.iter().filter(|(_, protocol)| protocol.has_tls()).collect();
    let with_logins: Vec<_> = listeners.iter().filter(|(_, protocol)| protocol.has_logins()).collect();
    // Configs of TLS that are not valid get an error of their own.
    let has_crl = |listener: &str| {
        config.ssl(BrokerLayers::of_file(&config.file), listener).ok().is_none_or(|ssl| ssl.revocation_lists.is_some())
    };
    let uses = Uses { tls: !with_tls.is_empty(), crl: with_tls.iter().all(|(name, _)| has_crl(name)) };
    let mut errors = Vec::new();
    if uses.tls || !with_logins.is_empty() {
        errors.extend(options.not_followed(uses).into_iter().map(rule));
    }
    (config.default_trust_store, config.jvm) = (options.trust_store(), options.of_logins());
    let jaas_file = if with_logins.is_empty() { Ok(JaasFile::default()) } else { options.jaas_file() };
    let (config, notices) = match jaas_file.map_err(|error| vec![rule(error)]).and_then(|file| config.with_logins(file))
    {
        Ok(checked) => checked,
        Err(more) => return Err([errors, more].concat()),
    };
    let logins = config.logins(BrokerLayers::of_file(&config.file));
    for (listener, _) in with_logins {
        for mechanism in logins.enabled(listener).iter().filter_map(|name| Mechanism::from_name(name)) {
            let modules = logins.modules(listener, mechanism).unwrap_or_default();
            errors.extend(modules.iter().filter_map(|module| options.allow_module(&module.class).err()).map(rule));
        }
    }
    errors.dedup();
    if errors.is_empty() { Ok((config, notices)) } else { Err(errors) }
}

/// The settings in the file. Prints warnings to standard error.
pub(crate) fn read_config(path: &Path, overrides: &[(String, String)]) -> Result<ServerConfig> {
    settings(read(path, overrides)?, path)
}

/// Reads the file of a node that starts, and notes in `needs` what it names, also if it has errors.
pub(super) fn read_for_start(path: &Path, overrides: &[(String, String)], needs: &mut Needs) -> Result<Reading> {
    let bytes = small_file::read(path);
    *needs = Needs::of(bytes.as_deref().unwrap_or_default(), overrides.iter().map(|(key, value)| (key, value)));
    needs.add_file(path);
    let reading = read_bytes(path, &bytes.map_err(Error::msg)?, overrides)?.for_start();
    reading.config.iter().for_each(|config| needs.add_dirs(config));
    Ok(reading)
}

/// The settings that were read. Prints warnings to standard error.
pub(super) fn settings(reading: Reading, path: &Path) -> Result<ServerConfig> {
    let Reading { config, notices, .. } = reading;
    // Print one line for all settings with the same warning.
    let mut alike = SortedMap::<String, Vec<&str>>::new();
    notices.iter().for_each(|notice| alike.entry(notice.about.to_string()).or_default().push(&notice.name));
    for notice in &notices {
        let about = notice.about.to_string();
        if let Some(mut names) = alike.remove(&about) {
            names.dedup();
            note!("{}: {}: {about}", if notice.is_warning() { "warning" } else { "note" }, names.join(", "));
        }
    }
    config.map_err(|errors| node::config_errors(&errors, Some(&path.display())))
}

/// Finds the log directories in an entry that Apache Kafka reads differently. A directory that Kafka created has the
/// name that Kafka read. So this returns the path that has data or, if neither has, the path as written.
fn find_dirs(entry: &Property, in_java: &str, doubts: &mut Vec<Notice>) -> Result<String, ServerConfigError> {
    let mut dirs = Vec::new();
    for (written, in_java) in entry.value.split(',').zip(in_java.split(',')) {
        let (written, in_java) = (written.trim(), in_java.trim());
        if written == in_java {
            dirs.push(written);
            continue;
        }
        let mut doubt = |text: String| {
            doubts.push(Notice { line: entry.line, name: entry.key.clone(), about: About::Other(text) });
        };
        dirs.push(match (has_data(written), has_data(in_java)) {
            (true, true) => {
return Err(rule(&[&entry.key], format!(
"{}: there is data in {written} and in {in_java}, which is how Apache Kafka reads this line. Use {} for the first, \
 {} for the second",
                    entry.key,
                    in_ascii(written),
                    in_ascii(in_java))).at(entry.line));
            }
            (false, true) => {
                doubt(format!("using {in_java}, which has the data: Apache Kafka reads {written} that way"));
                in_java
            }
            (true, false) => written,
            (false, false) => {
                doubt(format!(
                    "read as {written}; Apache Kafka reads {in_java}, and neither has data yet. Both read {} the same way",
                    in_ascii(written)
                ));
                written
            }
        });
    }
    Ok(dirs.join(","))
}

/// A path in ASCII, which means the same in any encoding of the file.
fn in_ascii(path: &str) -> String {
    let mut text = String::new();
    for c in path.chars() {
        match c {
            ' '..='~' => text.push(c),
            _ => text.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}"))),
        }
    }
    text
}

/// Whether a directory contains anything. If it cannot be read, we assume that it does.
fn has_data(dir: &str) -> bool {
    match std::fs::read_dir(dir) {
        Ok(entries) => entries.flatten().any(|entry| entry.file_name() != "lost+found"),
        Err(error) => error.kind() != std::io::ErrorKind::NotFound,
    }
}
