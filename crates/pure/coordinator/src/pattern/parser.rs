//! RE2/J's syntax.
//!
//! The parser has a stack of its own, so that no expression can exhaust the thread's.

use protocol::sorted::SortedSet;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, Look, Repetition};

use super::{
    PatternError,
    class::{Alphabet, Sets},
};

/// How deeply repetitions and alternatives may nest. Compiling is recursive.
const MOST_DEPTH: usize = 250;
/// The largest count in `a{1000}`.
const MOST_REPEATS: u32 = 1_000;

/// A part of an expression, with its nesting depth.
struct Part(Hir, usize);

#[derive(Clone, Copy, Default)]
struct Flags {
    /// `(?i)`: case is ignored.
    fold: bool,
    /// `(?m)`: `^` and `$` also match at line breaks.
    multiline: bool,
    /// `(?s)`: `.` also matches a line break.
    dot_all: bool,
}

/// An open group.
#[derive(Default)]
struct Group {
    flags_outside: Flags,
    /// The alternatives before the current one.
    alternatives: Vec<Part>,
    /// The parts of the current alternative.
    parts: Vec<Part>,
}

impl Group {
    fn end_alternative(&mut self) {
        let depth = self.parts.iter().map(|part| part.1).max().unwrap_or(0);
        self.alternatives.push(Part(Hir::concat(self.parts.drain(..).map(|part| part.0).collect()), depth));
    }

    fn end(mut self) -> Part {
        self.end_alternative();
        if self.alternatives.len() == 1 {
            return self.alternatives.remove(0);
        }
        let depth = self.alternatives.iter().map(|part| part.1).max().unwrap_or(0);
        Part(Hir::alternation(self.alternatives.into_iter().map(|part| part.0).collect()), depth + 1)
    }
}

pub(super) struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    /// Whether texts can have line breaks. If not, `(?m)` and `(?s)` make no difference, and the cheaper form is used.
    has_lines: bool,
    sets: Sets,
    /// The open groups. The first is the expression itself.
    groups: Vec<Group>,
    names: SortedSet<&'a str>,
}

impl<'a> Parser<'a> {
    /// Returns an expression that matches only whole texts.
    pub(super) fn parse(expression: &'a str, alphabet: Alphabet) -> Result<Hir, PatternError> {
        let mut parser = Self {
            rest: expression,
            flags: Flags::default(),
            has_lines: alphabet == Alphabet::Unicode,
            sets: Sets::new(alphabet),
            groups: vec![Group::default()],
            names: SortedSet::new(),
        };
        let mut after_repetition = false;
        while let Some(next) = parser.next() {
            after_repetition = parser.part(next, after_repetition)?;
        }
        let whole = parser.groups.pop().expect("the first group never ends before");
        if !parser.groups.is_empty() {
            return Err(PatternError::MissingParenthesis);
        }
        let Part(whole, _) = whole.end();
        Ok(Hir::concat(vec![Hir::look(Look::Start), whole, Hir::look(Look::End)]))
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn skip(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn group(&mut self) -> &mut Group {
        self.groups.last_mut().expect("the first group never ends before")
    }

    fn push(&mut self, part: Hir) {
        self.group().parts.push(Part(part, 0));
    }

    fn push_set(&mut self, set: ClassUnicode) {
        // Ranges of bytes take less memory.
        self.push(Hir::class(set.to_byte_class().map_or(Class::Unicode(set), Class::Bytes)));
    }

    fn literal(&mut self, code: u32) -> Result<(), PatternError> {
        let set = self.sets.range(code, code, self.flags.fold)?;
        self.push_set(set);
        Ok(())
    }

    /// Reads what begins with this character. Returns whether a repetition must not follow.
    fn part(&mut self, first: char, after_repetition: bool) -> Result<bool, PatternError> {
        match first {
            '(' if self.skip("?") => self.flags()?,
            '(' => self.open(),
            ')' => {
                if self.groups.len() == 1 {
                    return Err(PatternError::UnexpectedParenthesis);
                }
                let group = self.groups.pop().expect("there are two");
                self.flags = group.flags_outside;
                self.push_nested(group.end())?;
            }
            '|' => self.group().end_alternative(),
            '^' if self.has_lines && self.flags.multiline => self.push(Hir::look(Look::StartLF)),
            '$' if self.has_lines && self.flags.multiline => self.push(Hir::look(Look::EndLF)),
            '^' => self.push(Hir::look(Look::Start)),
            '$' => self.push(Hir::look(Look::End)),
            '.' => {
                let excluded = (self.has_lines && !self.flags.dot_all).then(|| ClassUnicodeRange::new('\n', '\n'));
                let set = self.sets.select(&ClassUnicode::new(excluded), true)?;
                self.push_set(set);
            }
            '[' => {
                let set = self.class()?;
                self.push_set(set);
            }
            '*' | '+' | '?' | '{' => {
                let range = match first {
                    '*' => Some((0, None)),
                    '+' => Some((1, None)),
                    '?' => Some((0, Some(1))),
                    _ => self.counts()?,
                };
                match range {
                    Some((min, max)) => self.repeat(min, max, after_repetition)?,
                    // RE2/J allows no repetition after it either.
                    None => self.literal('{'.into())?,
                }
                return Ok(true);
            }
            '\\' => self.escape()?,
            other => self.literal(other.into())?,
        }
        Ok(false)
    }

    fn open(&mut self) {
        self.groups.push(Group { flags_outside: self.flags, ..Group::default() });
    }

    /// Repeats the last part.
    fn repeat(&mut self, min: u32, max: Option<u32>, after_repetition: bool) -> Result<(), PatternError> {
        // For whole texts, it does not matter whether a repetition is greedy.
        self.skip("?");
        if after_repetition {
            return Err(PatternError::InvalidRepeatOperator);
        }
        let Part(sub, depth) = self.group().parts.pop().ok_or(PatternError::MissingRepeatArgument)?;
        let repetition = Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(sub) });
        self.push_nested(Part(repetition, depth + 1))
    }

    fn push_nested(&mut self, part: Part) -> Result<(), PatternError> {
        if part.1 > MOST_DEPTH {
            return Err(PatternError::TooLarge);
        }
        self.group().parts.push(part);
        Ok(())
    }

    /// Reads `2}`, `2,}` or `2,3}`. Anything else is no repetition, and is left alone.
    fn counts(&mut self) -> Result<Option<(u32, Option<u32>)>, PatternError> {
        let Some((counts, rest)) = self.rest.split_once('}') else { return Ok(None) };
        let (min, max) = match counts.split_once(',') {
            None => (count(counts), Some(count(counts))),
            Some((min, "")) => (count(min), None),
            Some((min, max)) => (count(min), Some(count(max))),
        };
        let (Some(min), None | Some(Some(_))) = (min, max) else { return Ok(None) };
        let max = max.flatten();
        self.rest = rest;
        if min > MOST_REPEATS || max.is_some_and(|max| max > MOST_REPEATS || max < min) {
            return Err(PatternError::InvalidRepeatCount);
        }
        Ok(Some((min, max)))
    }

    /// Reads what follows `(?`: flags, a group, or both.
    fn flags(&mut self) -> Result<(), PatternError> {
        if self.skip("P<") || self.skip("<") {
            let (name, rest) = self.rest.split_once('>').ok_or(PatternError::InvalidNamedCapture)?;
            self.rest = rest;
            if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
                return Err(PatternError::InvalidNamedCapture);
            }
            self.open();
            return if self.names.insert(name) { Ok(()) } else { Err(PatternError::DuplicateNamedCapture) };
        }
        let (mut flags, mut on, mut any) = (self.flags, true, false);
        loop {
            match self.next() {
                Some('i') => (flags.fold, any) = (on, true),
                Some('m') => (flags.multiline, any) = (on, true),
                Some('s') => (flags.dot_all, any) = (on, true),
                Some('U') => any = true,
                Some('-') if on => (on, any) = (false, false),
                Some(end @ (':' | ')')) if on || any => {
                    if end == ':' {
                        self.open();
                    }
                    self.flags = flags;
                    return Ok(());
                }
                _ => return Err(PatternError::InvalidPerlOperator),
            }
        }
    }

    /// Reads what follows a backslash outside of a class.
    fn escape(&mut self) -> Result<(), PatternError> {
        if let Some(set) = self.escaped_class()? {
            self.push_set(set);
            return Ok(());
        }
        if self.skip("Q") {
            let (literal, rest) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            return literal.chars().try_for_each(|character| self.literal(character.into()));
        }
        let look = match self.rest.chars().next() {
            Some('A') => Look::Start,
            Some('z') => Look::End,
            Some('b') => Look::WordAscii,
            Some('B') => Look::WordAsciiNegate,
            _ => {
                let code = self.escaped_character()?;
                return self.literal(code);
            }
        };
        self.next();
        self.push(Hir::look(look));
        Ok(())
    }

    /// Reads `d` or `p{Greek}` after a backslash, if such a class follows.
    fn escaped_class(&mut self) -> Result<Option<ClassUnicode>, PatternError> {
        let Some(first) = self.rest.chars().next() else { return Ok(None) };
        if !matches!(first, 'p' | 'P') {
            let set = self.sets.perl(first, self.flags.fold)?;
            if set.is_some() {
                self.next();
            }
            return Ok(set);
        }
        self.next();
        let rest = self.rest;
        let name = match self.next().ok_or(PatternError::InvalidCharRange)? {
            '{' => {
                let (name, rest) = self.rest.split_once('}').ok_or(PatternError::InvalidCharRange)?;
                self.rest = rest;
                name
            }
            letter => &rest[..letter.len_utf8()],
        };
        self.sets.unicode(name, self.flags.fold, first == 'P').map(Some)
    }

    /// Reads a character after a backslash. Returns its code, which may be any up to 0x10ffff.
    fn escaped_character(&mut self) -> Result<u32, PatternError> {
        let first = self.next().ok_or(PatternError::TrailingBackslash)?;
        Ok(match first {
            '0'..='7' => {
                let octal = |character: char| character.to_digit(8);
                // A single digit other than 0 would be a reference to a group.
                if first != '0' && !self.rest.starts_with(|next| octal(next).is_some()) {
                    return Err(PatternError::InvalidEscape);
                }
                let mut code = octal(first).unwrap_or(0);
                for _ in 1..3 {
                    let Some(digit) = self.rest.chars().next().and_then(octal) else { break };
                    self.next();
                    code = code * 8 + digit;
                }
                code
            }
            'x' if self.skip("{") => {
                let (digits, rest) = self.rest.split_once('}').ok_or(PatternError::InvalidEscape)?;
                self.rest = rest;
                hexadecimal(digits)?
            }
            'x' => {
                let digits = self.rest.get(..2).ok_or(PatternError::InvalidEscape)?;
                self.rest = &self.rest[2..];
                hexadecimal(digits)?
            }
            'a' => 0x07,
            'f' => 0x0c,
            'n' => 0x0a,
            'r' => 0x0d,
            't' => 0x09,
            'v' => 0x0b,
            other if !other.is_ascii_alphanumeric() => u32::from(other),
            _ => return Err(PatternError::InvalidEscape),
        })
    }

    /// Reads what follows `[`, up to the closing bracket.
    fn class(&mut self) -> Result<ClassUnicode, PatternError> {
        let negated = self.skip("^");
        let mut set = ClassUnicode::empty();
        // A closing bracket that comes first is an ordinary character.
        let mut first = true;
        while first || !self.skip("]") {
            first = false;
            let part = self.class_part()?;
            self.sets.add(&mut set, &part)?;
        }
        self.sets.select(&set, negated)
    }

    fn class_part(&mut self) -> Result<ClassUnicode, PatternError> {
        if let Some((name, rest)) = self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]")) {
            self.rest = rest;
            return self.sets.posix(name, self.flags.fold);
        }
        let before = self.rest;
        if self.skip("\\") {
            if let Some(set) = self.escaped_class()? {
                return Ok(set);
            }
            self.rest = before;
        }
        let first = self.class_character()?;
        let last = match self.rest.strip_prefix('-') {
            Some(rest) if !rest.starts_with(']') => {
                self.rest = rest;
                self.class_character()?
            }
            _ => first,
        };
        if last < first { Err(PatternError::InvalidCharRange) } else { self.sets.range(first, last, self.flags.fold) }
    }

    fn class_character(&mut self) -> Result<u32, PatternError> {
        match self.next().ok_or(PatternError::MissingBracket)? {
            '\\' => self.escaped_character(),
            other => Ok(u32::from(other)),
        }
    }
}

/// A count without leading zeros. One that is too large stays too large.
fn count(digits: &str) -> Option<u32> {
    let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    (plain && (digits.len() == 1 || !digits.starts_with('0'))).then(|| digits.parse().unwrap_or(u32::MAX))
}

/// A code point from its digits.
fn hexadecimal(digits: &str) -> Result<u32, PatternError> {
    let plain = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let code = u32::from_str_radix(digits, 16).ok().filter(|code| plain && *code <= 0x10_ffff);
    code.ok_or(PatternError::InvalidEscape)
}
