//! Reads JSON (RFC 8259) piece by piece.

use std::borrow::Cow;

use crate::Invalid;

/// A scalar, or the beginning of an array or object.
pub(super) enum Token<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    Text(Cow<'a, str>),
    List,
    Object,
}

pub(super) struct Lexer<'a> {
    pub(super) text: &'a str,
    pub(super) at: usize,
    has_comments: bool,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str, has_comments: bool) -> Self {
        Self { text, at: text.len() - text.strip_prefix('\u{feff}').unwrap_or(text).len(), has_comments }
    }

    /// The string whose quote is at this byte, and the byte after it.
    pub(super) fn string_at(text: &'a str, at: usize) -> Option<(Cow<'a, str>, usize)> {
        let mut lexer = Self { text, at, has_comments: false };
        Some((lexer.string().ok()?, lexer.at))
    }

    pub(super) fn invalid(&self, at: usize, why: impl Into<String>) -> Invalid {
        Invalid::at(self.text, at, why)
    }

    fn expected(&self, what: &str) -> Invalid {
        let end = if self.at >= self.text.len() { ", but the text ends" } else { "" };
        self.invalid(self.at, format!("expected {what}{end}"))
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_there = self.byte() == Some(byte);
        self.at += usize::from(is_there);
        is_there
    }

    fn skip_spaces(&mut self) {
        loop {
            match self.byte() {
                Some(b' ' | b'\t' | b'\r' | b'\n') => self.at += 1,
                Some(b'/') if self.has_comments => {
                    let rest = &self.text[self.at..];
                    let line = rest.starts_with("//").then(|| rest.find('\n').unwrap_or(rest.len()));
                    let Some(length) = line.or_else(|| Some(rest.strip_prefix("/*")?.find("*/")? + 4)) else { return };
                    self.at += length;
                }
                _ => return,
            }
        }
    }

    /// The next value, and where it begins.
    pub(super) fn value(&mut self) -> Result<(usize, Token<'a>), Invalid> {
        self.skip_spaces();
        let (at, rest) = (self.at, &self.text[self.at..]);
        let (length, token) = match self.byte() {
            Some(b'"') => return Ok((at, Token::Text(self.string()?))),
            Some(b'-' | b'0'..=b'9') => return Ok((at, Token::Number(self.number()?))),
            Some(b'[') => (1, Token::List),
            Some(b'{') => (1, Token::Object),
            _ if rest.starts_with("null") => (4, Token::Null),
            _ if rest.starts_with("true") => (4, Token::Bool(true)),
            _ if rest.starts_with("false") => (5, Token::Bool(false)),
            _ => return Err(self.expected("a value")),
        };
        self.at += length;
        Ok((at, token))
    }

    /// Consumes this bracket or brace, if the next value starts with it.
    pub(super) fn open(&mut self, opening: u8) -> bool {
        self.skip_spaces();
        self.take(opening)
    }

    /// Whether the array goes on.
    pub(super) fn has_item(&mut self, is_first: bool) -> Result<bool, Invalid> {
        self.goes_on(is_first, b']', ", or ]")
    }

    /// The next key, unless the object ends.
    pub(super) fn key(&mut self, is_first: bool) -> Result<Option<Cow<'a, str>>, Invalid> {
        if !self.goes_on(is_first, b'}', ", or }")? {
            return Ok(None);
        }
        self.skip_spaces();
        if self.byte() != Some(b'"') {
            return Err(self.expected("a key in double quotes"));
        }
        let key = self.string()?;
        self.skip_spaces();
        if self.take(b':') { Ok(Some(key)) } else { Err(self.expected(":")) }
    }

    fn goes_on(&mut self, is_first: bool, end: u8, expected: &str) -> Result<bool, Invalid> {
        self.skip_spaces();
        if self.take(end) {
            return Ok(false);
        }
        if is_first || self.take(b',') { Ok(true) } else { Err(self.expected(expected)) }
    }

    pub(super) fn finish(&mut self) -> Result<(), Invalid> {
        self.skip_spaces();
        if self.byte().is_none() { Ok(()) } else { Err(self.invalid(self.at, "more text follows the value")) }
    }

    fn digits(&mut self) -> Result<(), Invalid> {
        let count = self.text.as_bytes()[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count > 0 { Ok(()) } else { Err(self.expected("a digit")) }
    }

    fn number(&mut self) -> Result<&'a str, Invalid> {
        let start = self.at;
        self.take(b'-');
        if !self.take(b'0') {
            self.digits()?;
        }
        if self.take(b'.') {
            self.digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            _ = self.take(b'+') || self.take(b'-');
            self.digits()?;
        }
        Ok(&self.text[start..self.at])
    }

    fn string(&mut self) -> Result<Cow<'a, str>, Invalid> {
        let (quote, mut unescaped) = (self.at, String::new());
        self.at += 1;
        loop {
            let rest = &self.text[self.at..];
            let Some(length) = rest.bytes().position(|byte| byte == b'"' || byte == b'\\' || byte < 0x20) else {
                return Err(self.invalid(quote, "this string has no end"));
            };
            self.at += length + 1;
            match rest.as_bytes()[length] {
                b'"' if unescaped.is_empty() => return Ok(Cow::Borrowed(&rest[..length])),
                b'"' => return Ok(Cow::Owned(unescaped + &rest[..length])),
                b'\\' => {
                    unescaped.push_str(&rest[..length]);
                    unescaped.push(self.escape()?);
                }
                _ => return Err(self.invalid(self.at - 1, "a line break or control character needs an escape")),
            }
        }
    }

    /// Half of a surrogate pair becomes U+FFFD.
    fn escape(&mut self) -> Result<char, Invalid> {
        let plain = match self.byte() {
            Some(byte @ (b'"' | b'\\' | b'/')) => byte.into(),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            _ => {
                let first = self.unit(self.at, "u").ok_or_else(|| self.invalid(self.at - 1, "no such escape"))?;
                let is_pair = |second: &u16| (0xd800..0xdc00).contains(&first) && (0xdc00..0xe000).contains(second);
                let second = self.unit(self.at + 5, "\\u").filter(is_pair);
                self.at += if second.is_some() { 11 } else { 5 };
                let decoded = char::decode_utf16([first].into_iter().chain(second)).next();
                return Ok(decoded.and_then(Result::ok).unwrap_or(char::REPLACEMENT_CHARACTER));
            }
        };
        self.at += 1;
        Ok(plain)
    }

    fn unit(&self, at: usize, prefix: &str) -> Option<u16> {
        let digits = self.text.get(at..)?.strip_prefix(prefix)?.get(..4)?;
        digits.bytes().all(|byte| byte.is_ascii_hexdigit()).then(|| u16::from_str_radix(digits, 16).ok())?
    }
}
