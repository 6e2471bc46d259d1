//! Why a schema cannot be parsed, or a record not be decoded or encoded.

use budget::Exceeded;

use crate::Full;

/// Why a text is not a schema, or not JSON.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{why}", .place.map(|(line, column)| format!("line {line}, column {column}: ")).unwrap_or_default())]
pub struct Invalid {
    /// Line and column, both from 1, if the fault has a place.
    pub place: Option<(usize, usize)>,
    pub why: String,
}

impl Invalid {
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self { place: None, why: why.into() }
    }

    /// A fault at a byte of `text`.
    pub(crate) fn at(text: &str, offset: usize, why: impl Into<String>) -> Self {
        let before = text[..text.floor_char_boundary(offset)].trim_start_matches('\u{feff}');
        let column = before.rsplit('\n').next().map_or(0, |line| line.chars().count());
        Self { place: Some((before.matches('\n').count() + 1, column + 1)), why: why.into() }
    }
}

impl From<Exceeded> for Invalid {
    fn from(error: Exceeded) -> Self {
        Self::new(error.to_string())
    }
}

/// Why bytes cannot be decoded with a schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undecodable {
    /// They are not a value of the schema. The text says where, and why.
    #[error("{0}")]
    Malformed(String),
    /// The schema has no message with the indexes of the record.
    #[error("the record names a message that the schema does not have")]
    NoMessage,
    #[error("the value has more than {} levels", crate::VALUE_DEPTH_MAX)]
    TooDeep,
    #[error("the decoded value has more than {} MiB", crate::DECODED_BYTES_MAX >> 20)]
    TooLarge,
}

impl From<Full> for Undecodable {
    fn from(Full: Full) -> Self {
        Self::TooLarge
    }
}

/// Why JSON cannot be encoded with a schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{path}{}{why}{}",
    if .path.is_empty() { "" } else { ": " },
    if *.may_be_avro_json { ". If the input uses Avro's JSON encoding, add --avro-json" } else { "" }
)]
pub struct Unfit {
    /// The field, such as `items[2].price`; empty for the whole value.
    pub path: String,
    /// A clause that can stand alone: `expected a number, found "ten"`.
    pub why: String,
    /// Whether the value might fit if it were read in the JSON encoding of Avro.
    pub(crate) may_be_avro_json: bool,
}

impl Unfit {
    /// A fault of the whole value.
    pub fn new(why: impl Into<String>) -> Self {
        Self { path: String::new(), why: why.into(), may_be_avro_json: false }
    }

    /// The same fault, seen from the object that has this field.
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        self.path = format!("{}{dot}{}", excerpt(name), self.path);
        self
    }

    /// The same fault, seen from the array that has this item.
    pub(crate) fn in_item(self, index: usize) -> Self {
        self.in_field(&format!("[{index}]"))
    }
}

impl From<Exceeded> for Unfit {
    fn from(error: Exceeded) -> Self {
        Self::new(error.to_string())
    }
}

impl From<Invalid> for Unfit {
    fn from(Invalid { place, why }: Invalid) -> Self {
        Self::new(match place {
            Some((1, column)) => format!("not JSON at column {column}: {why}"),
            Some((line, column)) => format!("not JSON at line {line}, column {column}: {why}"),
            None => format!("not JSON: {why}"),
        })
    }
}

/// As much of a user's text as a message repeats.
pub(crate) fn excerpt(text: &str) -> String {
    const CHARS_MAX: usize = 100;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
