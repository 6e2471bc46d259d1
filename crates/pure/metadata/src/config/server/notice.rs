//! Notices for the operator about a file, whether a node starts with it or not.

use std::fmt;

use super::ServerConfigError;
use crate::config::suggestion::Suggestion;
use crate::config::table::{OfAPlugin, Removed};

/// A notice about a config. Its text is one line: where the config is, its name, and what to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The line, unless it came from the command line, or the notice concerns several configs.
    pub line: Option<usize>,
    /// The config, as it was written.
    pub name: String,
    /// What to know.
    pub about: About,
}

/// The content of a [`Notice`]. Its text can follow one name or several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    /// It differs from its default, but has no effect yet.
    WithoutEffect,
    /// Apache Kafka has removed it.
    Removed(&'static Removed),
    /// It is for a plugin that comes with Apache Kafka, and that Milena does not support yet.
    OfAPlugin(&'static OfAPlugin),
    /// It is a config of neither Apache Kafka nor Milena.
    Unknown {
        /// The most similar known name.
        nearest: Option<Suggestion>,
    },
    /// It seems to stand for a config, and is safe to ignore.
    Slip {
        /// What to know.
        text: String,
        /// The same for a caller that accepts no slips.
        error: Box<ServerConfigError>,
    },
    /// Its value contains text that looks like syntax, but is not.
    Stray(&'static str),
    /// Apache Kafka reads another value.
    Encoding {
        /// As it was written.
        written: String,
        /// As Apache Kafka reads it.
        in_java: String,
    },
    /// It is a default for new topics in the file of a node that is only a broker. This is no mistake: all nodes
    /// usually have the same lines.
    ForControllersToo,
    /// It is about lines of the file, which [`Notice::name`] describes instead of a config.
    Lines(String),
    /// Anything else, in words.
    Other(String),
}

/// The notice for a value that ends with a comment, or is in quotes: the format has neither.
pub(super) fn stray(value: &str) -> Option<&'static str> {
    let value = value.trim();
    let is_quoted = |quote: char| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    if value.split_once('#').is_some_and(|(before, _)| before.is_empty() || before.ends_with([' ', '\t'])) {
        Some("the text after # is part of the value; put comments on their own line")
    } else if is_quoted('"') || is_quoted('\'') {
        Some("the quotes are part of the value; remove them")
    } else {
        None
    }
}

impl fmt::Display for About {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WithoutEffect => f.write_str("no effect in this version"),
            Self::Removed(Removed { since, instead, .. }) => {
                write!(f, "no effect since Apache Kafka {since}; {instead}")
            }
            Self::OfAPlugin(plugin) => f.write_str(plugin.purpose),
            Self::Unknown { nearest } => {
                f.write_str("unknown to Apache Kafka and Milena, ignored")?;
                nearest.map_or(Ok(()), |nearest| write!(f, "; did you mean {nearest}?"))
            }
            Self::Stray(what) => f.write_str(what),
            Self::Encoding { written, in_java } => write!(f, "read as {written}; Apache Kafka reads {in_java}"),
            Self::ForControllersToo => {
                f.write_str("on a broker, this applies only to auto-created topics; set it on the controllers too")
            }
            Self::Slip { text, .. } | Self::Lines(text) | Self::Other(text) => f.write_str(text),
        }
    }
}

impl Notice {
    /// Whether the file should be changed. Otherwise, this is only good to know.
    #[must_use]
    pub fn is_warning(&self) -> bool {
        self.about != About::ForControllersToo
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        write!(f, "{}: {}", self.name, self.about)
    }
}
