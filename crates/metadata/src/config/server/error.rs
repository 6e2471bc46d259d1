//! What can be wrong with a `server.properties`.

use std::fmt;

use super::strangers::why_it_stops;
use crate::config::def::ResourceType;
use crate::config::suggestion::Suggestion;
use crate::config::value::InvalidValue;

/// A problem with a `server.properties`. Its message is one sentence, which begins with the line number, if there is
/// one.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    Rule(String),
}

impl fmt::Display for ServerConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = |f: &mut fmt::Formatter<'_>, line: &Option<usize>| match line {
            Some(line) => write!(f, "line {line}: "),
            None => Ok(()),
        };
        match self {
            Self::Unknown { name, line, nearest } => {
                at(f, line)?;
                write!(f, "unknown config {name}")?;
                let Some(nearest) = nearest else { return Ok(()) };
                write!(f, "; did you mean {nearest}?")?;
                why_it_stops(nearest.name).map_or(Ok(()), |why| write!(f, " {why}"))
            }
            Self::NotOfABroker { name, line, resource, here } => {
                at(f, line)?;
                let kind = resource.word();
                write!(f, "{name} is a {kind} config; ")?;
                let Some(here) = here else { return write!(f, "set it on the {kind}") };
                write!(f, "for every {kind}, set {here}")?;
                why_it_stops(here).map_or(Ok(()), |why| write!(f, ". {why}"))
            }
            Self::Invalid { line, error, hint } => {
                at(f, line)?;
                write!(f, "{error}")?;
                match hint {
                    Some(hint) => write!(f, "; {hint}"),
                    None => Ok(()),
                }
            }
            Self::NotSupportedYet { name, line, default } => {
                at(f, line)?;
                write!(f, "{name}: Milena has no plugins, so it would allow what this one forbids; ")?;
                match default {
                    Some("") => f.write_str("leave it empty or remove the line"),
                    Some(default) => write!(f, "leave it at {default} or remove the line"),
                    None => f.write_str("remove the line"),
                }
            }
            Self::Rule(rule) => f.write_str(rule),
        }
    }
}

impl std::error::Error for ServerConfigError {}
