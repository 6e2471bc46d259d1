//! JSON that keeps the order of keys, and numbers as they were written: `1.10` in a schema or a record stays `1.10`.

use std::{borrow::Cow, fmt};

use self::lexer::{Lexer, Token};
pub use self::{events::decode, reader::Reader};
use crate::{Invalid, Map, Scalar};

pub(crate) mod compact;
mod events;
mod lexer;
mod reader;
mod scan;

/// A level of an Avro schema takes three or four of JSON.
const DEPTH_MAX: usize = 512;

/// The memory of a value or key besides its text: a slot in a growing list, and the smallest allocation.
const NODE_BYTES: usize = 96;

/// A value, and the byte of the text at which it begins.
#[derive(Clone, Debug)]
pub struct Node {
    pub at: usize,
    pub value: Json,
}

#[derive(Clone, Debug)]
pub enum Json {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Node>),
    /// Keys are unique: the last value counts, at the place of the first.
    Object(Vec<(String, Node)>),
}

impl Node {
    /// Reads JSON. A byte-order mark may precede it.
    ///
    /// # Errors
    /// It is not JSON, or nests too deep.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        Self::read_all(Lexer::new(text, false))
    }

    /// The same, but it also skips comments of both kinds, as Avro's tools do.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn parse_with_comments(text: &str) -> Result<Self, Invalid> {
        Self::read_all(Lexer::new(text, true))
    }

    fn read_all(mut lexer: Lexer<'_>) -> Result<Self, Invalid> {
        let node = Self::read(&mut lexer, 0)?;
        lexer.finish().map(|()| node)
    }

    fn read(lexer: &mut Lexer<'_>, depth: usize) -> Result<Self, Invalid> {
        let (at, token) = lexer.value()?;
        budget::charge(
            NODE_BYTES
                + match &token {
                    Token::Number(text) => text.len(),
                    Token::Text(text) => text.len(),
                    // A list starts with four slots.
                    Token::List => NODE_BYTES,
                    _ => 0,
                },
        )?;
        let value = match token {
            Token::List | Token::Object if depth == DEPTH_MAX => {
                return Err(lexer.invalid(at, format!("it has more than {DEPTH_MAX} levels")));
            }
            Token::Null => Json::Null,
            Token::Bool(value) => Json::Bool(value),
            Token::Number(text) => Json::Number(text.to_owned()),
            Token::Text(text) => Json::Text(text.into_owned()),
            Token::List => {
                let mut items = Vec::new();
                while lexer.has_item(items.is_empty())? {
                    items.push(Self::read(lexer, depth + 1)?);
                }
                Json::List(items)
            }
            Token::Object => {
                let mut members = Map::<Cow<'_, str>, Self>::default();
                while let Some(key) = lexer.key(members.is_empty())? {
                    budget::charge(NODE_BYTES + key.len())?;
                    members.insert(key, Self::read(lexer, depth + 1)?);
                }
                Json::Object(members.into_iter().map(|(key, node)| (key.into_owned(), node)).collect())
            }
        };
        Ok(Self { at, value })
    }

    /// An estimate of the memory of a clone.
    pub(crate) fn footprint(&self) -> usize {
        NODE_BYTES
            + match &self.value {
                Json::Null | Json::Bool(_) => 0,
                Json::Number(text) | Json::Text(text) => text.len(),
                Json::List(items) => items.iter().map(Self::footprint).sum(),
                Json::Object(members) => {
                    members.iter().map(|(key, node)| NODE_BYTES + key.len() + node.footprint()).sum()
                }
            }
    }

    /// The member of an object. It looks at all keys.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.members()?.iter().find(|(name, _)| name == key).map(|(_, node)| node)
    }

    #[must_use]
    pub fn members(&self) -> Option<&[(String, Self)]> {
        if let Json::Object(members) = &self.value { Some(members) } else { None }
    }

    #[must_use]
    pub fn items(&self) -> Option<&[Self]> {
        if let Json::List(items) = &self.value { Some(items) } else { None }
    }

    #[must_use]
    pub fn text(&self) -> Option<&str> {
        if let Json::Text(text) = &self.value { Some(text) } else { None }
    }

    #[must_use]
    pub fn number(&self) -> Option<&str> {
        if let Json::Number(text) = &self.value { Some(text) } else { None }
    }

    /// Appends it without spaces, and with `is_sorted` also the keys of each object in order.
    pub fn write(&self, is_sorted: bool, out: &mut String) {
        self.write_at(is_sorted, None, out);
    }

    /// One member or item on each line, indented by two spaces.
    #[must_use]
    pub fn indented(&self) -> String {
        let mut out = String::new();
        self.write_at(false, Some(0), &mut out);
        out
    }

    fn write_at(&self, is_sorted: bool, indent: Option<usize>, out: &mut String) {
        let (brackets, mut parts): (_, Vec<(Option<&str>, &Self)>) = match &self.value {
            Json::Null => return out.push_str("null"),
            Json::Bool(value) => return Scalar::Bool(*value).write(out),
            Json::Number(text) => return out.push_str(text),
            Json::Text(text) => return write_text(text, out),
            Json::List(items) => (['[', ']'], items.iter().map(|item| (None, item)).collect()),
            Json::Object(members) => (['{', '}'], members.iter().map(|(key, node)| (Some(&**key), node)).collect()),
        };
        if is_sorted {
            parts.sort_by_key(|(key, _)| *key);
        }
        let new_line = |indent: Option<usize>, out: &mut String| {
            if let Some(indent) = indent
                && budget::charge(4 * indent).is_ok()
            {
                out.push('\n');
                out.extend(std::iter::repeat_n("  ", indent));
            }
        };
        let inner = indent.map(|indent| indent + 1);
        out.push(brackets[0]);
        for (index, (key, node)) in parts.iter().enumerate() {
            if index > 0 {
                out.push(',');
            }
            new_line(inner, out);
            if let Some(key) = key {
                write_text(key, out);
                out.push_str(if indent.is_some() { ": " } else { ":" });
            }
            node.write_at(is_sorted, inner, out);
        }
        new_line(indent.filter(|_| !parts.is_empty()), out);
        out.push(brackets[1]);
    }

    /// How a message names it: a scalar as it is, anything else by its type.
    pub(crate) fn described(&self) -> String {
        match &self.value {
            Json::List(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
            _ => crate::error::excerpt(&self.to_string()),
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        self.write(false, &mut out);
        f.write_str(&out)
    }
}

/// An upper bound for the length of these bytes in JSON: as a string with escaped control characters, or in base64.
#[must_use]
pub fn escaped_len(bytes: &[u8]) -> usize {
    if str::from_utf8(bytes).is_err() {
        return bytes.len().div_ceil(3) * 4;
    }
    let mut length = bytes.len();
    for byte in bytes {
        match byte {
            b'"' | b'\\' => length += 1,
            // The last four can begin a Unicode control character.
            ..0x20 | 0x7f | 0xc2 | 0xd8 | 0xe2 | 0xef => length += 5,
            _ => {}
        }
    }
    length
}

/// Appends a string with its quotes. It escapes what Jackson does, so that a schema has the text that other registries
/// store.
pub fn write_text(text: &str, out: &mut String) {
    out.push('"');
    write_unquoted(text, out);
    out.push('"');
}

/// The same without the quotes.
#[inline(always)]
pub(crate) fn write_unquoted(text: &str, out: &mut String) {
    if scan::is_plain(text.as_bytes()) { out.push_str(text) } else { write_escaped(text, out) }
}

fn write_escaped(text: &str, out: &mut String) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    let mut rest = text;
    while let Some(at) = rest.bytes().position(|byte| byte < 0x20 || byte == b'"' || byte == b'\\') {
        out.push_str(&rest[..at]);
        out.push('\\');
        match rest.as_bytes()[at] {
            byte @ (b'"' | b'\\') => out.push(byte.into()),
            b'\n' => out.push('n'),
            b'\r' => out.push('r'),
            b'\t' => out.push('t'),
            8 => out.push('b'),
            12 => out.push('f'),
            byte => {
                out.extend([b'u', b'0', b'0', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]].map(char::from))
            }
        }
        rest = &rest[at + 1..];
    }
    out.push_str(rest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Discard, PlainJson, Undecodable};

    #[test]
    fn numbers_and_the_order_of_keys_stay() {
        let text = "\u{feff}{\"b\": [1.10, -0, 1E+400],\r\n \"a\": \"\\ud83d\\ude00\\/\\u0001\", \"c\": {}}";
        let compact = r#"{"b":[1.10,-0,1E+400],"a":"😀/\u0001","c":{}}"#;
        assert_eq!(Node::parse(text).unwrap().to_string(), compact);
        assert_eq!(Node::parse(&Node::parse(text).unwrap().indented()).unwrap().to_string(), compact);
        let mut out = String::new();
        decode(text.as_bytes(), &mut PlainJson::new(&mut out)).unwrap();
        assert_eq!(out, compact);
    }

    #[test]
    fn comments_are_skipped_only_on_request() {
        let text = "// one\n{ /* two */ \"a\": \"/* three */\" } // four";
        assert_eq!(Node::parse_with_comments(text).unwrap().to_string(), r#"{"a":"/* three */"}"#);
        assert!(Node::parse(text).is_err());
    }

    #[test]
    fn what_is_not_json_is_refused_with_its_place() {
        for text in ["", "01", "1.", "-", "1e", "[1,]", "{\"a\":1,}", "{a:1}", "\"\n\"", "\"\\x\"", "tru", "1 1", "[1"]
        {
            assert!(Node::parse(text).is_err(), "{text}");
            assert!(decode(text.as_bytes(), &mut Discard).is_err(), "{text}");
        }
        let error = Node::parse("{\n  \"é\": 1 \"b\"}").unwrap_err();
        assert_eq!(error.to_string(), "line 2, column 10: expected , or }");
        assert!(Node::parse(&"[".repeat(100_000)).unwrap_err().why.contains("levels"));
        assert_eq!(decode(&[b'['; 100_000], &mut Discard), Err(Undecodable::TooDeep));
    }
}
