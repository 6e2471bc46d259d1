//! Java's properties format, which `server.properties` uses.
//!
//! ```text
//! # a comment, as is a line that begins with !
//! node.id=1
//! listeners : PLAINTEXT://:9092,\
//!             CONTROLLER://:9093        the backslash joins lines, the blanks in front are dropped
//! greeting  a\tb \u00e9                 a blank separates too; escapes are those of Java
//! ```
//!
//! Each entry knows its line, so that an error can say where it is. A file can be saved in any encoding that editors
//! use: see [`encoding`].
//!
//! Source: `java.util.Properties.load` and `store`.

mod encoding;

use std::fmt;

use security::secret;

/// The entries of a file, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    entries: Vec<Property>,
}

/// One entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The key, unescaped.
    pub key: String,
    /// The value, unescaped; it includes trailing whitespace.
    pub value: String,
    /// The value as Apache Kafka reads it, if that differs: it takes UTF-8 for Latin-1.
    pub in_java: Option<String>,
    /// The line on which it begins, counted from 1; `None` if it does not come from a file.
    pub line: Option<usize>,
}

/// Whether a message may repeat the key of an entry although it is unknown. A line of a secret that has lost the
/// backslash in front of it is an entry, too.
pub fn has_name(key: &str, value: &str) -> bool {
    secret::is_like_a_name(key) && !value.is_empty()
}

/// The lines that end with a backslash and blanks, and have another line behind them. The backslash then escapes a
/// blank, and does not join the lines. An editor does not show the difference.
pub fn blanks_after_backslashes(file: &[u8]) -> Vec<usize> {
    let text = protocol::text::decode_lossy(file);
    let lines: Vec<&str> = Lines { rest: Some(&text) }.collect();
    let has_slip = |pair: &[&str]| {
        let line = pair[0].trim_start_matches(BLANKS);
        let has_blank = line.ends_with(BLANKS) && continues(line.trim_end_matches(BLANKS));
        has_blank && !line.starts_with(['#', '!']) && !pair[1].trim().is_empty()
    };
    (1..).zip(lines.windows(2)).filter(|(_, pair)| has_slip(pair)).map(|(line, _)| line).collect()
}

/// A `\u` without four hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: \\u must be followed by four hexadecimal digits; a literal backslash is \\\\")]
pub struct MalformedEscape {
    /// The line on which the entry begins, counted from 1.
    pub line: usize,
}

impl Properties {
    /// How [`nameless`](Self::nameless) describes the location of overrides.
    pub(super) const COMMAND_LINE: &str = "the command line";

    /// Parses a text.
    ///
    /// # Errors
    /// [`MalformedEscape`]; any other text is valid in this format.
    pub fn parse(text: &str) -> Result<Self, MalformedEscape> {
        Self::read(text.as_bytes())
    }

    /// Reads a file as it was saved.
    ///
    /// # Errors
    /// [`MalformedEscape`]; nothing else is wrong in this format.
    pub fn read(file: &[u8]) -> Result<Self, MalformedEscape> {
        let (text, is_bytes) = encoding::characters(file);
        let written = |text: &str| if is_bytes { encoding::written(text) } else { text.to_owned() };
        let mut entries = Vec::new();
        let mut lines = Lines { rest: Some(&text) }.enumerate();
        while let Some((index, first)) = lines.next() {
            let first =
                first.strip_prefix(['\u{feff}']).or_else(|| first.strip_prefix(encoding::MARK)).unwrap_or(first);
            let mut logical = first.trim_start_matches(BLANKS).to_owned();
            if logical.is_empty() || logical.starts_with(['#', '!']) {
                continue;
            }
            while continues(&logical) {
                logical.pop();
                let Some((_, next)) = lines.next() else { break };
                logical.push_str(next.trim_start_matches(BLANKS));
            }
            let line = index + 1;
            let (key, in_java) = split(&logical);
            let unescaped = |text: &str| unescape(text).ok_or(MalformedEscape { line });
            let (value, in_java) = (unescaped(&written(in_java))?, unescaped(in_java)?);
            entries.push(Property {
                key: unescaped(&written(key))?,
                in_java: Some(in_java).filter(|in_java| *in_java != value),
                value,
                line: Some(line),
            });
        }
        Ok(Self { entries })
    }

    /// The value of a key; if there are several, the last one.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.entries.iter().rev().find(|entry| entry.key == key).map(|entry| entry.value.as_str())
    }

    /// Lets `choose` decide the value of each of these keys that Apache Kafka reads differently. It gets the entry, and
    /// the value that Kafka reads.
    pub fn settle(&mut self, keys: &[&str], mut choose: impl FnMut(&Property, &str) -> String) {
        for entry in self.entries.iter_mut().filter(|entry| keys.contains(&entry.key.as_str())) {
            if let Some(in_java) = entry.in_java.take() {
                entry.value = choose(entry, &in_java);
            }
        }
    }

    /// Sets a key, replacing all its values.
    pub fn set(&mut self, key: &str, value: &str) {
        self.entries.retain(|entry| entry.key != key);
        self.entries.push(Property { key: key.to_owned(), value: value.to_owned(), in_java: None, line: None });
    }

    /// Lets `keep` change each entry, and decide whether it stays.
    pub fn edit(&mut self, keep: impl FnMut(&mut Property) -> bool) {
        self.entries.retain_mut(keep);
    }

    /// Where the entries are whose keys no message may repeat, and what they seem to be. Neighbours come together.
    pub fn nameless(&self, is_nameless: impl Fn(&Property) -> bool) -> Vec<(String, String)> {
        let mut found = Vec::new();
        let mut before: Option<&Property> = None;
        for run in self.entries.chunk_by(|a, b| is_nameless(a) && is_nameless(b) && b.line.is_some()) {
            let (first, last) = (&run[0], &run[run.len() - 1]);
            let pem = before.replace(last).filter(|entry| entry.value.contains("-----BEGIN"));
            if !is_nameless(first) {
                continue;
            }
            let place = match (first.line, last.line) {
                (Some(first), Some(last)) if first < last => format!("lines {first} to {last}"),
                (Some(line), _) => format!("line {line}"),
                (None, _) => Self::COMMAND_LINE.to_owned(),
            };
            let what = match pem.and_then(|entry| entry.line) {
                Some(line) if first.line.is_some() => {
                    format!(
                        "continues the PEM value on line {line}; end every line of the value except the last with a \
                         backslash"
                    )
                }
                _ if run.iter().any(|entry| entry.key.starts_with("-----BEGIN")) => {
                    "ignored, because this is PEM data, not a config".to_owned()
                }
                _ => "unknown config, ignored; not shown because it may be part of a secret".to_owned(),
            };
            found.push((place, what));
        }
        found
    }

    /// The entries in order, including duplicates.
    pub fn iter(&self) -> impl Iterator<Item = &Property> {
        self.entries.iter()
    }
}

/// Writes lines of `key=value` that [`Properties::parse`] reads back unchanged.
impl fmt::Display for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Property { key, value, .. } in &self.entries {
            writeln!(f, "{}={}", escape(key, true), escape(value, false))?;
        }
        Ok(())
    }
}

/// The lines of a text, which end as on Unix, as on Windows, or as they did on old Macs.
struct Lines<'a> {
    rest: Option<&'a str>,
}

impl<'a> Iterator for Lines<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let rest = self.rest?;
        let (line, after) = match rest.split_once(['\n', '\r']) {
            Some((line, after)) if rest[line.len()..].starts_with("\r\n") => (line, Some(&after[1..])),
            Some((line, after)) => (line, Some(after)),
            None => (rest, None),
        };
        self.rest = after;
        Some(line)
    }
}

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Whether the line ends in an odd number of backslashes. The last one then escapes the end of the line.
fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits at the first separator that is not escaped: whitespace, with at most one `=` or `:`.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let separates = !escaped && (BLANKS.contains(&c) || c == '=' || c == ':');
        escaped = !escaped && c == '\\';
        separates
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    let value = rest.strip_prefix(['=', ':']).map_or(rest, |rest| rest.trim_start_matches(BLANKS));
    (key, value)
}

/// Returns `None` if a `\u` is malformed. Two escaped UTF-16 surrogates make one character.
fn unescape(text: &str) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = match c {
            '\\' => match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some('u') => {
                    let digits = chars.as_str().get(..4).filter(|digits| !digits.starts_with('+'))?;
                    units.push(u16::from_str_radix(digits, 16).ok()?);
                    chars = chars.as_str()[4..].chars();
                    continue;
                }
                Some(other) => other,
                None => break,
            },
            other => other,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

/// Escapes characters that would have a special meaning. A value may contain separators, and blanks after its start.
fn escape(text: &str, is_key: bool) -> String {
    let mut out = String::with_capacity(text.len());
    for (index, c) in text.chars().enumerate() {
        match c {
            ' ' if is_key || index == 0 => out.push_str("\\ "),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\x0c' => out.push_str("\\f"),
            '=' | ':' | '#' | '!' if is_key => out.extend(['\\', c]),
            '\\' => out.push_str("\\\\"),
            ' '..='~' => out.push(c),
            _ => out.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04X}"))),
        }
    }
    out
}
