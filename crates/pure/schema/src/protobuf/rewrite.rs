//! Rewrites a `.proto` file so that protox accepts what Confluent's parser (Square Wire) accepts.
//!
//! Options and import paths are taken out of the text, and placeholders mark where they belong. protox would reject
//! many of them, and an option that cannot be resolved must survive as text.

use std::ops::Range;

use super::{
    options::{escaped, quoted},
    source::string_length,
};
use crate::{Invalid, Map, error::excerpt};

/// The name of the option whose value is an index into [`Rewritten::options`].
pub(super) const PLACEHOLDER: &str = "o";

#[derive(Default)]
pub(super) struct Rewritten {
    pub(super) text: String,
    /// Each is `name = value` on one line, in a form that does not depend on whitespace, quotes or separators.
    pub(super) options: Vec<String>,
    pub(super) imports: Vec<String>,
    /// The offsets in this text and in the original at which they agree again, after each replacement.
    anchors: Vec<(usize, usize)>,
}

impl Rewritten {
    /// `bare` is `original` with spaces for its comments. Its depth must have been checked, because values recurse.
    pub(super) fn new(original: &str, bare: &str) -> Result<Self, Invalid> {
        let mut rewriter = Rewriter { original, bare, at: 0, copied: 0, is_proto3: false, out: Self::default() };
        rewriter.statements()?;
        rewriter.out.text.push_str(&bare[rewriter.copied..]);
        Ok(rewriter.out)
    }

    pub(super) fn original_offset(&self, offset: usize) -> usize {
        let passed = &self.anchors[..self.anchors.partition_point(|(own, _)| *own <= offset)];
        passed.last().map_or(offset, |(own, original)| original + (offset - own))
    }
}

struct Rewriter<'a> {
    original: &'a str,
    bare: &'a str,
    /// The end of the last token that was read, and of the part that is in the output.
    at: usize,
    copied: usize,
    is_proto3: bool,
    out: Rewritten,
}

/// Names and numbers, with their dots and signs.
fn is_word_char(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '.' | '-' | '+')
}

fn is_word(token: &str) -> bool {
    !token.is_empty() && token.chars().all(is_word_char)
}

fn is_string(token: &str) -> bool {
    token.starts_with(['"', '\''])
}

impl<'a> Rewriter<'a> {
    /// The offset of the next token.
    fn start(&self) -> usize {
        self.bare.len() - self.bare[self.at..].trim_start().len()
    }

    /// The next token, which is empty at the end.
    fn peek(&self) -> &'a str {
        let rest = &self.bare[self.start()..];
        let length = if is_string(rest) { string_length(rest) } else { rest.find(|letter| !is_word_char(letter)) };
        &rest[..rest.ceil_char_boundary(length.unwrap_or(rest.len()).max(1))]
    }

    fn next(&mut self) -> &'a str {
        let token = self.peek();
        self.at = self.start() + token.len();
        token
    }

    fn skip(&mut self, token: &str) -> bool {
        self.peek() == token && !self.next().is_empty()
    }

    fn expected(&self, what: &str) -> Invalid {
        let found = match self.peek() {
            "" => "the end of the file".to_owned(),
            token => format!("'{}'", excerpt(token)),
        };
        Invalid::at(self.original, self.start(), format!("expected {what}, but found {found}"))
    }

    fn replace(&mut self, range: Range<usize>, with: &str) {
        self.out.text.extend([&self.bare[self.copied..range.start], with]);
        self.out.anchors.push((self.out.text.len(), range.end));
        self.copied = range.end;
    }

    fn statements(&mut self) -> Result<(), Invalid> {
        // The first token of the statement, and the four most recent ones.
        let (mut first, mut recent) = ("", [""; 4]);
        let mut depth = 0_usize;
        loop {
            let (start, token) = (self.start(), self.next());
            match (first, token) {
                (_, "") => return Ok(()),
                (_, ";" | "{" | "}") => {
                    depth = (depth + usize::from(token == "{")).saturating_sub(usize::from(token == "}"));
                    (first, recent) = Default::default();
                    continue;
                }
                ("", "option") => self.option_statement()?,
                ("", "import") if depth == 0 => self.import()?,
                ("syntax", _) if depth == 0 && token.contains("proto3") => self.is_proto3 = true,
                // protox takes either numbers or names in one statement.
                ("reserved", ",") if is_string(recent[3]) != is_string(self.peek()) => {
                    self.replace(start..self.at, "; reserved ");
                }
                ("extensions", "[") => {
                    // protox takes options only after a range with two ends.
                    if recent[2] != "to" {
                        self.replace(start..start, &format!(" to {} ", recent[3]));
                    }
                    self.option_list("")?;
                }
                // A field ends with `type name = number`. An enum value has no type.
                (_, "[") => self.option_list(recent[0])?,
                _ => {}
            }
            first = if first.is_empty() { token } else { first };
            recent = [recent[1], recent[2], recent[3], token];
        }
    }

    /// protox rejects paths such as `../a.proto`. In a registry, a path is only the name of a reference.
    fn import(&mut self) -> Result<(), Invalid> {
        _ = self.skip("public") || self.skip("weak");
        let start = self.start();
        let path = String::from_utf8(self.string()?);
        self.out.imports.push(path.map_err(|_| Invalid::at(self.original, start, "the path is not UTF-8"))?);
        self.replace(start..self.at, &format!("\"{}\"", self.out.imports.len()));
        Ok(())
    }

    fn option_statement(&mut self) -> Result<(), Invalid> {
        let start = self.start();
        let (name, value) = self.option()?;
        self.take_out(start, &name, &value);
        // protox needs this one to know what `max` means in a range.
        if name == "message_set_wire_format" && value == "true" {
            self.replace(self.at..self.at, "; option message_set_wire_format = true");
        }
        Ok(())
    }

    /// Reads the options behind a `[`. `field_type` is empty unless they belong to a field.
    fn option_list(&mut self, field_type: &str) -> Result<(), Invalid> {
        let mut attributes = Vec::new();
        loop {
            let start = self.start();
            let (name, value) = self.option()?;
            // These two look like options, but are part of the field.
            if !field_type.is_empty() && (name == "json_name" || name == "default" && !self.is_proto3) {
                if attributes.contains(&name) {
                    return Err(Invalid::at(self.original, start, format!("{name} is set twice")));
                }
                // Wire does not check whether a default has quotes, and prints that of `bytes` without them.
                let word = Some(value.trim_matches('"')).filter(|word| name == "default" && is_word(word));
                let value = match word {
                    Some(word) if matches!(field_type, "string" | "bytes") => &quoted(word),
                    Some(word) if value.len() <= word.len() + 2 => word,
                    _ => &value,
                };
                self.replace(start..self.at, &format!("{name} = {value}"));
                attributes.push(name);
            } else {
                self.take_out(start, &name, &value);
            }
            if self.skip("]") {
                return Ok(());
            }
            if !self.skip(",") {
                return Err(self.expected("',' or ']'"));
            }
        }
    }

    fn take_out(&mut self, start: usize, name: &str, value: &str) {
        self.replace(start..self.at, &format!(" {PLACEHOLDER}={}", self.out.options.len()));
        self.out.options.push(format!("{name} = {value}"));
    }

    fn option(&mut self) -> Result<(String, String), Invalid> {
        let name = self.name()?;
        if !self.skip("=") {
            return Err(self.expected("'='"));
        }
        Ok((name, self.value()?))
    }

    /// The name of an option, or of a field in its value: `a`, `(a.b).c`, `[a.b]` or `[example.com/a.B]`.
    fn name(&mut self) -> Result<String, Invalid> {
        let mut name = String::new();
        loop {
            let closer = match self.peek() {
                "(" => ")",
                "[" => "]",
                _ => "",
            };
            if closer.is_empty() {
                self.dotted(&mut name)?;
            } else {
                name.push_str(self.next());
                self.dotted(&mut name)?;
                while self.skip("/") {
                    name.push('/');
                    self.dotted(&mut name)?;
                }
                if !self.skip(closer) {
                    return Err(self.expected(&format!("'{closer}'")));
                }
                name.push_str(closer);
            }
            if !name.ends_with('.') && !self.peek().starts_with('.') {
                return Ok(name);
            }
        }
    }

    /// Appends a word. There may be spaces around its dots, and after its sign.
    fn dotted(&mut self, out: &mut String) -> Result<(), Invalid> {
        if !is_word(self.peek()) {
            return Err(self.expected("a name"));
        }
        out.push_str(self.next());
        while is_word(self.peek()) && (out.ends_with(['.', '-']) || self.peek().starts_with('.')) {
            out.push_str(self.next());
        }
        Ok(())
    }

    fn value(&mut self) -> Result<String, Invalid> {
        match self.peek() {
            "{" | "<" => self.message(),
            "[" => Ok(format!("[{}]", self.list()?.join(", "))),
            token if is_string(token) => Ok(match String::from_utf8(self.string()?) {
                Ok(text) => quoted(&text),
                Err(error) => format!("\"{}\"", escaped(error.as_bytes())),
            }),
            token if is_word(token) => {
                let mut word = String::new();
                self.dotted(&mut word).map(|()| word)
            }
            _ => Err(self.expected("a value")),
        }
    }

    fn list(&mut self) -> Result<Vec<String>, Invalid> {
        let mut items = Vec::new();
        self.next();
        while !self.skip("]") {
            items.push(self.value()?);
            if !self.skip(",") && self.peek() != "]" {
                return Err(self.expected("',' or ']'"));
            }
        }
        Ok(items)
    }

    /// A repeated key becomes a list, as in the text that Confluent's registry stores, so lookups still find that.
    fn message(&mut self) -> Result<String, Invalid> {
        let closer = if self.next() == "{" { "}" } else { ">" };
        let mut fields = Map::<String, (Vec<String>, bool)>::default();
        while !self.skip(closer) {
            let (values, is_list) = fields.entry(self.name()?).or_default();
            if !self.skip(":") && !matches!(self.peek(), "{" | "<" | "[") {
                return Err(self.expected("':'"));
            }
            *is_list |= self.peek() == "[" || !values.is_empty();
            values.extend(if self.peek() == "[" { self.list()? } else { vec![self.value()?] });
            _ = self.skip(",") || self.skip(";");
        }
        let fields = fields.iter().map(|(name, (values, is_list))| match is_list {
            true => format!("{name}: [{}]", values.join(", ")),
            false => format!("{name}: {}", values.concat()),
        });
        Ok(format!("{{{}}}", fields.collect::<Vec<_>>().join(", ")))
    }

    /// Adjacent strings are one.
    fn string(&mut self) -> Result<Vec<u8>, Invalid> {
        if !is_string(self.peek()) {
            return Err(self.expected("a string"));
        }
        let mut bytes = Vec::new();
        while is_string(self.peek()) {
            let (start, token) = (self.start(), self.next());
            let unescaped = token.get(1..token.len() - 1).and_then(|inner| unescape(inner, &mut bytes));
            unescaped.ok_or_else(|| Invalid::at(self.original, start, "the string has an invalid escape sequence"))?;
        }
        Ok(bytes)
    }
}

/// As in Wire, a backslash before any other character is dropped.
fn unescape(mut text: &str, out: &mut Vec<u8>) -> Option<()> {
    fn number(text: &mut &str, radix: u32, digits_max: usize) -> Option<u32> {
        let digits;
        (digits, *text) = text.split_at(text.chars().take(digits_max).take_while(|it| it.is_digit(radix)).count());
        u32::from_str_radix(digits, radix).ok()
    }
    while let Some((plain, escape)) = text.split_once('\\') {
        out.extend(plain.as_bytes());
        let letter = escape.chars().next()?;
        text = if letter.is_digit(8) { escape } else { &escape[letter.len_utf8()..] };
        let letter = match letter {
            '0'..='7' | 'x' | 'X' => {
                let (radix, digits_max) = if letter.is_digit(8) { (8, 3) } else { (16, 2) };
                out.push(number(&mut text, radix, digits_max)?.try_into().ok()?);
                continue;
            }
            'u' => char::from_u32(number(&mut text, 16, 4)?)?,
            'U' => char::from_u32(number(&mut text, 16, 8)?)?,
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other => other,
        };
        out.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
    }
    out.extend(text.as_bytes());
    Some(())
}
