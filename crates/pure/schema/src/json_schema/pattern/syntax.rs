//! Translates a pattern of ECMA-262 for `regex_automata`, in which `\d`, `\w` and `\b` would cover all of Unicode.
//!
//! A pattern means what it does with the flag `u`. Schemas are often written for other engines, so some syntax that
//! this flag forbids works too, such as `[\w-.]`, `\_`, `(?i)` and `(?P<name>…)`.
//!
//! Where case is ignored, two details differ: `\P{Lu}` excludes both cases, and `\b` does not count the Kelvin sign and
//! the long s as letters.

use lookaround::Special;

use super::Undecided::{self, Backreference, Malformed};

const LINE_ENDS: &str = r"\n\r\x{2028}\x{2029}";
const SPACES: &str = r"\t-\r\x{feff}\x{2028}\x{2029}\p{Zs}";
/// An empty class. The library would take milliseconds to fold the case of a negated full range.
const NOTHING: &str = "[0&&1]";

pub(super) struct Translated {
    pub(super) text: String,
    pub(super) has_lookaround: bool,
}

pub(super) fn translate(source: &str) -> Result<Translated, Undecided> {
    let mut translator = Translator { rest: source, flags: Flags::default(), outer_flags: Vec::new(), lookarounds: 0 };
    let mut text = String::new();
    while let Some(next) = take(&mut translator.rest) {
        text.push_str(&translator.token(next)?);
    }
    Ok(Translated { text, has_lookaround: translator.lookarounds > 0 })
}

/// The flags that the library cannot apply, because it knows fewer line endings.
#[derive(Clone, Copy, Default)]
struct Flags {
    is_dot_all: bool,
    is_multiline: bool,
}

struct Translator<'a> {
    rest: &'a str,
    flags: Flags,
    /// The flags around each open group.
    outer_flags: Vec<Flags>,
    lookarounds: usize,
}

impl Translator<'_> {
    /// Translates the token that starts with `first`.
    fn token(&mut self, first: char) -> Result<String, Undecided> {
        let rest = &mut self.rest;
        Ok(match first {
            '\\' if skip(rest, "b") => r"(?-u:\b)".to_owned(),
            '\\' if skip(rest, "B") => r"(?-u:\B)".to_owned(),
            '\\' if rest.starts_with(|c| matches!(c, '1'..='9')) || rest.starts_with("k<") => {
                return Err(Backreference);
            }
            '\\' => escape(rest).ok_or(Malformed)?.written(),
            '[' => class(rest).ok_or(Malformed)?,
            '(' => self.opening().ok_or(Malformed)?,
            ')' => {
                self.flags = self.outer_flags.pop().unwrap_or(self.flags);
                ")".to_owned()
            }
            '.' if self.flags.is_dot_all => "(?s:.)".to_owned(),
            '.' => format!("[^{LINE_ENDS}]"),
            '^' if self.flags.is_multiline => format!("{}[^{LINE_ENDS}])", self.lookaround(Special::NotBehind)),
            '$' if self.flags.is_multiline => format!("{}[^{LINE_ENDS}])", self.lookaround(Special::NotAhead)),
            '{' if !begins_with_count(rest) => r"\{".to_owned(),
            other => other.into(),
        })
    }

    fn lookaround(&mut self, special: Special) -> String {
        self.lookarounds += 1;
        special.opening(self.lookarounds)
    }

    /// Translates what follows a `(`. No group captures, because nothing refers to it.
    fn opening(&mut self) -> Option<String> {
        self.outer_flags.push(self.flags);
        let rest = &mut self.rest;
        let mut lookarounds = Special::ALL.into_iter().filter(|special| *special != Special::Atomic);
        if let Some(special) = lookarounds.find(|special| skip(rest, special.marker())) {
            return Some(self.lookaround(special));
        }
        if skip(rest, "?<") || skip(rest, "?P<") {
            until(rest, '>')?;
        } else if skip(rest, "?") {
            return self.modifiers();
        }
        Some("(?:".to_owned())
    }

    /// Translates the rest of `(?i-s:`, or of `(?i-s)`, which applies to the remainder of the enclosing group.
    fn modifiers(&mut self) -> Option<String> {
        let (letters, rest) = self.rest.split_at(self.rest.find(|c: char| !c.is_ascii_alphabetic() && c != '-')?);
        self.rest = rest;
        let (on, off) = letters.split_once('-').unwrap_or((letters, ""));
        for (letter, flag) in [('s', &mut self.flags.is_dot_all), ('m', &mut self.flags.is_multiline)] {
            *flag = (*flag || on.contains(letter)) && !off.contains(letter);
        }
        let end = take(&mut self.rest).filter(|end| matches!(end, ':' | ')'))?;
        if end == ')' {
            self.outer_flags.pop();
        }
        Some(format!("(?{}{end}", letters.trim_end_matches('-')))
    }
}

/// What an escape, or a part of a class, stands for.
enum Atom {
    Char(u32),
    Class(String),
}

impl Atom {
    fn written(self) -> String {
        match self {
            Self::Char(code) if char::from_u32(code).is_some() => format!(r"\x{{{code:x}}}"),
            Self::Char(code) => range(code, code),
            Self::Class(class) => class,
        }
    }
}

/// A class with a range of code points. The library rejects surrogates, which no text contains.
fn range(first: u32, last: u32) -> String {
    let is_surrogate = |code| (0xd800..0xe000).contains(&code);
    match (is_surrogate(first), is_surrogate(last)) {
        (true, true) => NOTHING.to_owned(),
        (true, false) => range(0xe000, last),
        (false, true) => range(first, 0xd7ff),
        (false, false) => format!(r"[\x{{{first:x}}}-\x{{{last:x}}}]"),
    }
}

fn take(rest: &mut &str) -> Option<char> {
    let first = rest.chars().next()?;
    *rest = &rest[first.len_utf8()..];
    Some(first)
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

fn until<'a>(rest: &mut &'a str, end: char) -> Option<&'a str> {
    let (text, after) = rest.split_once(end)?;
    *rest = after;
    Some(text)
}

fn begins_with_count(rest: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let after = rest.trim_start_matches(is_digit);
    after.len() < rest.len() && after.strip_prefix(',').unwrap_or(after).trim_start_matches(is_digit).starts_with('}')
}

fn class(rest: &mut &str) -> Option<String> {
    let atom = |rest: &mut &str| match take(rest)? {
        '\\' => escape(rest),
        other => Some(Atom::Char(other.into())),
    };
    // The inner class is empty. It makes `[]` and `[^]` legal.
    let mut out = format!("[{}{NOTHING}", if skip(rest, "^") { "^" } else { "" });
    while !skip(rest, "]") {
        let first = atom(rest)?;
        if !rest.starts_with("-]") && skip(rest, "-") {
            match (first, atom(rest)?) {
                (Atom::Char(first), Atom::Char(last)) => out.push_str(&range(first, last)),
                (first, last) => out.extend([&first.written(), r"\-", &last.written()]),
            }
        } else {
            out.push_str(&first.written());
        }
    }
    Some(out + "]")
}

fn hex(rest: &mut &str, length: usize) -> Option<u32> {
    let (digits, after) = rest.split_at_checked(length)?;
    *rest = after;
    u32::from_str_radix(digits, 16).ok()
}

/// Reads what follows `\u`. Two escapes that form a surrogate pair are one code point.
fn code_point(rest: &mut &str) -> Option<u32> {
    if skip(rest, "{") {
        let mut digits = until(rest, '}')?;
        let length = digits.len();
        return hex(&mut digits, length);
    }
    let code = hex(rest, 4)?;
    if (0xd800..0xdc00).contains(&code)
        && let Some(mut after) = rest.strip_prefix(r"\u")
        && let Some(low @ 0xdc00..0xe000) = hex(&mut after, 4)
    {
        *rest = after;
        return Some(0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00));
    }
    Some(code)
}

/// Reads the up to two octal digits that follow `\0`.
fn octal(rest: &mut &str) -> u32 {
    let length = rest.bytes().take(2).take_while(|digit| matches!(digit, b'0'..=b'7')).count();
    let (digits, after) = rest.split_at(length);
    *rest = after;
    u32::from_str_radix(digits, 8).unwrap_or(0)
}

/// Reads what follows `\p`, and returns the members of that class.
fn property(rest: &mut &str) -> Option<String> {
    let name = if skip(rest, "{") { until(rest, '}')?.to_owned() } else { take(rest)?.into() };
    let is_surrogate = matches!(name.rsplit('=').next(), Some("Cs" | "Surrogate"));
    Some(if is_surrogate { NOTHING.to_owned() } else { format!(r"\p{{{name}}}") })
}

fn escape(rest: &mut &str) -> Option<Atom> {
    let letter = take(rest)?;
    let class = |members: &str| Atom::Class(format!("[{}{members}]", if letter.is_uppercase() { "^" } else { "" }));
    Some(match letter {
        'd' | 'D' => class("0-9"),
        'w' | 'W' => class("0-9A-Za-z_"),
        's' | 'S' => class(SPACES),
        'p' | 'P' => class(&property(rest)?),
        '0' => Atom::Char(octal(rest)),
        'b' => Atom::Char(8),
        't' => Atom::Char(9),
        'n' => Atom::Char(10),
        'v' => Atom::Char(11),
        'f' => Atom::Char(12),
        'r' => Atom::Char(13),
        'c' => Atom::Char(u32::from(take(rest)?) % 32),
        'x' => Atom::Char(hex(rest, 2)?),
        'u' => Atom::Char(code_point(rest)?),
        _ if letter.is_ascii_alphanumeric() => return None,
        _ => Atom::Char(letter.into()),
    })
}
