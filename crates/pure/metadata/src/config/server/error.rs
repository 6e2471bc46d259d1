//! What can be wrong with a `server.properties`.

use std::fmt;

use super::strangers::why_it_stops;
use crate::config::def::ResourceType;
use crate::config::suggestion::Suggestion;
use crate::config::value::InvalidValue;

/// A problem with a `server.properties`. Its message is one sentence, which begins with the line number, if there is
/// one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerConfigError {
    /// The name is misspelt and unsafe to ignore, or begins with `milena.` but does not exist.
    Unknown {
        /// The name in the file.
        name: String,
        /// The line, unless it came from the command line.
        line: Option<usize>,
        /// The most similar name.
        nearest: Option<Suggestion>,
    },
    /// A config of topics or groups, which brokers have under another name or not at all.
    NotOfABroker {
        /// The name in the file.
        name: String,
        /// The line, unless it came from the command line.
        line: Option<usize>,
        /// The type of resource that has the config.
        resource: ResourceType,
        /// The broker's name for it, if it has one.
        here: Option<&'static str>,
    },
    /// The value is not valid.
    Invalid {
        /// The line, unless it came from the command line.
        line: Option<usize>,
        /// Why, and what would be valid.
        error: InvalidValue,
        /// A possible cause.
        hint: Option<&'static str>,
    },
    /// The config names a plugin, and ignoring it would be unsafe.
    NotSupportedYet {
        /// The config.
        name: String,
        /// The line, unless it came from the command line.
        line: Option<usize>,
        /// The value that is accepted.
        default: Option<&'static str>,
    },
    /// Several configs conflict, or one is missing.
    Rule {
        /// The line, if the error is about a single one.
        line: Option<usize>,
        /// The configs involved. The first is the subject of the message.
        keys: Vec<String>,
        /// The config that the message reports as missing, or asks the user to set.
        asks_for: Option<&'static str>,
        /// The text, without the line number.
        message: String,
    },
}

/// A violated rule that involves the configs `keys`. The first is the subject of the message.
pub fn rule(keys: &[&str], message: impl Into<String>) -> ServerConfigError {
    let keys = keys.iter().map(|key| (*key).to_owned()).collect();
    ServerConfigError::Rule { line: None, keys, asks_for: None, message: message.into() }
}

impl ServerConfigError {
    /// Sets the line of a rule.
    #[must_use]
    pub fn at(mut self, number: Option<usize>) -> Self {
        if let Self::Rule { line, .. } = &mut self {
            *line = number;
        }
        self
    }

    pub(super) fn asking_for(mut self, key: &'static str) -> Self {
        if let Self::Rule { asks_for, .. } = &mut self {
            *asks_for = Some(key);
        }
        self
    }

    /// The same facts with another message.
    #[must_use]
    pub fn with_message(&self, message: String) -> Self {
        let keys = self.keys().into_iter().map(str::to_owned).collect();
        Self::Rule { line: self.line(), keys, asks_for: self.asks_for(), message }
    }

    /// The line in the file, if the error is about a single one.
    #[must_use]
    pub fn line(&self) -> Option<usize> {
        match self {
            Self::Unknown { line, .. }
            | Self::NotOfABroker { line, .. }
            | Self::Invalid { line, .. }
            | Self::NotSupportedYet { line, .. }
            | Self::Rule { line, .. } => *line,
        }
    }

    /// The configs involved. The first is the subject of the message.
    #[must_use]
    pub fn keys(&self) -> Vec<&str> {
        match self {
            Self::Unknown { name, .. }
            | Self::NotOfABroker { name, .. }
            | Self::NotSupportedYet { name, .. }
            | Self::Invalid { error: InvalidValue::Value { name, .. } | InvalidValue::List { name, .. }, .. } => {
                vec![name]
            }
            Self::Rule { keys, .. } => keys.iter().map(String::as_str).collect(),
        }
    }

    /// The config that the message reports as missing, or asks the user to set.
    #[must_use]
    pub fn asks_for(&self) -> Option<&'static str> {
        match self {
            Self::Unknown { nearest, .. } => nearest.map(|nearest| nearest.name),
            Self::NotOfABroker { here: key, .. } | Self::Rule { asks_for: key, .. } => *key,
            Self::Invalid { .. } | Self::NotSupportedYet { .. } => None,
        }
    }

    /// The text without the line number.
    #[must_use]
    pub fn message(&self) -> String {
        let mut message = String::new();
        _ = self.write_message(&mut message);
        message
    }

    fn write_message(&self, f: &mut dyn fmt::Write) -> fmt::Result {
        match self {
            Self::Unknown { name, nearest, .. } => {
                write!(f, "unknown config {name}")?;
                let Some(nearest) = nearest else { return Ok(()) };
                write!(f, "; did you mean {nearest}?")?;
                why_it_stops(nearest.name).map_or(Ok(()), |why| write!(f, " {why}"))
            }
            Self::NotOfABroker { name, resource, here, .. } => {
                let kind = resource.word();
                write!(f, "{name} is a {kind} config; ")?;
                let Some(here) = here else { return write!(f, "set it on the {kind}") };
                write!(f, "to apply it to every {kind}, set {here}")?;
                why_it_stops(here).map_or(Ok(()), |why| write!(f, ". {why}"))
            }
            Self::Invalid { error, hint, .. } => {
                write!(f, "{error}")?;
                match hint {
                    Some(hint) => write!(f, "; {hint}"),
                    None => Ok(()),
                }
            }
            Self::NotSupportedYet { name, default, .. } => {
                write!(
                    f,
                    "{name}: Milena does not support plugins, so this plugin's restrictions would not be enforced; "
                )?;
                match default {
                    Some("") => f.write_str("leave it empty or remove the line"),
                    Some(default) => write!(f, "leave it at {default} or remove the line"),
                    None => f.write_str("remove the line"),
                }
            }
            Self::Rule { message, .. } => f.write_str(message),
        }
    }
}

impl fmt::Display for ServerConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line() {
            write!(f, "line {line}: ")?;
        }
        self.write_message(f)
    }
}
