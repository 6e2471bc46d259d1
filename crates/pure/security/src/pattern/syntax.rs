//! Rewrites a pattern of Java for `regex_automata`.
//!
//! The two differ quietly, as in `\w`, `\<`, `[[:alpha:]]` and `(?i)`. So nothing is passed on unread: each letter
//! becomes its number, and flags are applied here.

use std::fmt::Write as _;

use lookaround::Special;

/// The name of the group to which Java gives this number.
pub(super) fn group_name(number: usize) -> String {
    format!("g{number}")
}

const LINE_END: &str = r"\n\r\x{85}\x{2028}\x{2029}";
const SPACE: &str = r"\t-\r\x20";

/// The classes that have only ASCII in Java.
const POSIX: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];

/// The pattern for the library, and the name of each group that Java counts.
pub(super) fn translate(pattern: &str) -> Result<(String, Vec<Option<String>>), String> {
    let unquoted = without_quotes(pattern);
    let mut translator = Translator { rest: &unquoted, ..Translator::default() };
    translator.pattern()?;
    Ok((translator.out, translator.names))
}

/// Escapes each character between `\Q` and `\E`.
fn without_quotes(pattern: &str) -> String {
    let (mut text, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        match (c, if c == '\\' { chars.next() } else { None }) {
            (_, Some('Q')) => {
                let (quoted, rest) = chars.as_str().split_once(r"\E").unwrap_or((chars.as_str(), ""));
                text.extend(quoted.chars().map(number));
                chars = rest.chars();
            }
            (c, escaped) => text.extend([c].into_iter().chain(escaped)),
        }
    }
    text
}

fn number(c: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(c))
}

fn lacking(what: &str) -> String {
    format!("Milena's regular expressions do not support {what}")
}

/// What an escape or a character stands for.
enum Item {
    Char(char),
    Class(String),
}

#[derive(Default)]
struct Translator<'a> {
    rest: &'a str,
    out: String,
    /// The letters of the flags that are on.
    flags: String,
    names: Vec<Option<String>>,
    special_count: usize,
}

impl<'a> Translator<'a> {
    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    /// The next character that is no blank or comment of the flag `x`.
    fn token(&mut self) -> Option<char> {
        loop {
            match self.next()? {
                ' ' | '\t'..='\r' if self.has('x') => {}
                '#' if self.has('x') => self.rest = self.rest.trim_start_matches(|c| c != '\n'),
                c => return Some(c),
            }
        }
    }

    fn eat(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn until(&mut self, end: char) -> Result<&'a str, String> {
        let (text, rest) = self.rest.split_once(end).ok_or_else(|| format!("a {end} is missing"))?;
        self.rest = rest;
        Ok(text)
    }

    fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    /// The opening of a special group.
    fn special(&mut self, special: Special) -> String {
        self.special_count += 1;
        special.opening(self.special_count)
    }

    fn pattern(&mut self) -> Result<(), String> {
        // Where each open group begins in the output, with the flags around it; where the last whole item begins.
        let (mut open, mut item) = (Vec::new(), None);
        while let Some(c) = self.token() {
            let before = item.replace(self.out.len());
            let text = match c {
                '(' => {
                    let around = (self.out.len(), self.flags.clone());
                    item = None;
                    self.opening()?.inspect(|_| open.push(around)).unwrap_or_default()
                }
                ')' => {
                    let (start, flags) = open.pop().ok_or("unmatched )")?;
                    (item, self.flags) = (Some(start), flags);
                    ")".to_owned()
                }
                '|' => {
                    item = None;
                    "|".to_owned()
                }
                // Java takes a count without an item, as in `a{2}{3}`, to repeat the empty text.
                '{' if before.is_none() => {
                    let start = item.take().unwrap_or_default();
                    self.out.push_str("(?:)");
                    self.repetition(c, start)?
                }
                '*' | '+' | '?' | '{' => {
                    item = None;
                    self.repetition(c, before.ok_or_else(|| format!("a {c} has nothing to repeat"))?)?
                }
                '.' if self.has('s') => "(?s:.)".to_owned(),
                '.' => format!("[^{LINE_END}]"),
                '^' if self.has('m') => {
                    let (behind, not_ahead) = (self.special(Special::Behind), self.special(Special::NotAhead));
                    self.outside_crlf(&format!(r"(?:\A|{behind}[{LINE_END}])){not_ahead}\z)"))
                }
                '^' => r"\A".to_owned(),
                '$' if self.has('m') => self.before(&format!(r"[{LINE_END}]|\z")),
                '$' => self.last_line_end(),
                '\\' if self.eat("Z") => self.last_line_end(),
                '\\' if self.eat("b") => self.boundary([Special::NotAhead, Special::Ahead]),
                '\\' if self.eat("B") => self.boundary([Special::Ahead, Special::NotAhead]),
                '\\' if self.rest.starts_with(['A', 'z']) => format!(r"(?-u:\{})", self.next().unwrap_or(c)),
                '[' => self.class().map(|class| self.in_any_case(&class))?,
                c => match self.item(c)? {
                    Item::Char(c) => self.in_any_case(&format!("[{}]", self.range(c, c))),
                    Item::Class(class) => class,
                },
            };
            self.out.push_str(&text);
        }
        if open.is_empty() { Ok(()) } else { Err("a ) is missing".to_owned()) }
    }

    /// `\b` or `\B`, by what follows a word character and what follows another. All letters count, as in Java 17.
    /// With only those of ASCII, as from Java 19 on, a rule could make `admin` of `adminé`.
    fn boundary(&mut self, ahead: [Special; 2]) -> String {
        let [a, b, c, d] = [Special::Behind, ahead[0], Special::NotBehind, ahead[1]]
            .map(|special| format!(r"{}[\p{{L}}\p{{Nd}}_])", self.special(special)));
        format!("(?:{a}{b}|{c}{d})")
    }

    fn last_line_end(&mut self) -> String {
        self.before(&format!(r"(?:\r\n|[{LINE_END}])?\z"))
    }

    /// An anchor that `line_end` follows.
    fn before(&mut self, line_end: &str) -> String {
        let ahead = self.special(Special::Ahead);
        self.outside_crlf(&format!("{ahead}{line_end})"))
    }

    /// `\r\n` is one line ending, so no anchor matches in its middle.
    fn outside_crlf(&mut self, anchor: &str) -> String {
        format!(r"(?:{anchor}{}\n{}\r\n)))", self.special(Special::NotAhead), self.special(Special::Behind))
    }

    /// Reads what follows a `(`. `None` if that only sets flags.
    fn opening(&mut self) -> Result<Option<String>, String> {
        if let Some(special) = Special::ALL.into_iter().find(|special| self.eat(special.marker())) {
            return Ok(Some(self.special(special)));
        }
        let name = if self.eat("?<") || self.eat("?P<") { Some(self.until('>')?.to_owned()) } else { None };
        if name.is_some() || !self.eat("?") {
            self.names.push(name);
            return Ok(Some(format!("(?P<{}>", group_name(self.names.len()))));
        }
        let mut is_on = true;
        loop {
            match self.next().ok_or("a ) is missing")? {
                ')' => return Ok(None),
                ':' => return Ok(Some("(?:".to_owned())),
                '-' => is_on = false,
                flag @ ('i' | 'm' | 's' | 'u' | 'x') => {
                    self.flags.retain(|other| other != flag);
                    self.flags.extend(is_on.then_some(flag));
                }
                flag => return Err(lacking(&format!("the flag (?{flag})"))),
            }
        }
    }

    /// Reads the repetition of the item that begins at `start` in the output.
    fn repetition(&mut self, sign: char, start: usize) -> Result<String, String> {
        let mut text = if sign == '{' { format!("{{{}}}", self.until('}')?) } else { sign.to_string() };
        let rest = self.rest;
        match self.token() {
            Some('?') => text.push('?'),
            Some('+') => {
                let opening = self.special(Special::Atomic);
                self.out.insert_str(start, &opening);
                text.push(')');
            }
            _ => self.rest = rest,
        }
        Ok(text)
    }

    /// Reads a class, with those in it, after its `[`.
    fn class(&mut self) -> Result<String, String> {
        let (mut class, mut depth, mut c) = (String::new(), 0, '[');
        loop {
            match c {
                '[' => {
                    depth += 1;
                    class.push_str(if self.eat("^") { "[^" } else { "[" });
                }
                ']' if !class.ends_with(['[', '^']) => {
                    depth -= 1;
                    class.push(']');
                    if depth == 0 {
                        return Ok(class);
                    }
                }
                '&' if self.eat("&") => class.push_str("&&"),
                c => match self.item(c)? {
                    Item::Class(inner) => class.push_str(&inner),
                    Item::Char(low)
                        if !self.rest.starts_with("-]") && !self.rest.starts_with("-[") && self.eat("-") =>
                    {
                        let high = self.next().ok_or("a ] is missing")?;
                        let Item::Char(high) = self.item(high)? else { return Err("a range has no end".to_owned()) };
                        class.push_str(&self.range(low, high));
                    }
                    Item::Char(c) => class.push_str(&self.range(c, c)),
                },
            }
            c = self.token().ok_or("a ] is missing")?;
        }
    }

    /// A range in a class. The flag `i` adds the other case only in ASCII, so no other letter passes for one.
    fn range(&self, low: char, high: char) -> String {
        let mut range = format!("{}-{}", number(low), number(high));
        for letter in ('A'..='Z').chain('a'..='z').filter(|letter| self.has('i') && (low..=high).contains(letter)) {
            let _ = write!(range, "{}{}", letter.to_ascii_lowercase(), letter.to_ascii_uppercase());
        }
        range
    }

    /// With the flags `i` and `u`, all letters match in both cases.
    fn in_any_case(&self, class: &str) -> String {
        if self.has('i') && self.has('u') { format!("(?i:{class})") } else { class.to_owned() }
    }

    /// Reads the character or the escape that begins with `c`.
    fn item(&mut self, c: char) -> Result<Item, String> {
        if c != '\\' {
            return Ok(Item::Char(c));
        }
        let c = self.next().ok_or("the pattern ends with a backslash")?;
        let class = |members: &str| Item::Class(format!("[{}{members}]", if c.is_uppercase() { "^" } else { "" }));
        Ok(match c {
            'd' | 'D' => class("0-9"),
            'w' | 'W' => class("0-9A-Za-z_"),
            's' | 'S' => class(SPACE),
            'h' | 'H' => class(r"\t\x20\xa0\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}"),
            'v' | 'V' => class(&format!(r"\x0b\x0c{LINE_END}")),
            'p' | 'P' => class(&self.property()?),
            't' => Item::Char('\t'),
            'n' => Item::Char('\n'),
            'r' => Item::Char('\r'),
            'f' => Item::Char('\x0c'),
            'a' => Item::Char('\x07'),
            'e' => Item::Char('\x1b'),
            'x' | 'u' => {
                Item::Char(self.code(c).ok_or_else(|| format!(r"\{c} requires a hexadecimal character code"))?)
            }
            '1'..='9' | 'k' => return Err(lacking("back references, which could take unlimited time")),
            c if c.is_ascii_alphanumeric() => return Err(lacking(&format!(r"\{c}"))),
            c => Item::Char(c),
        })
    }

    /// Reads what follows `\x` or `\u`. Two escapes that form a surrogate pair are one character.
    fn code(&mut self, letter: char) -> Option<char> {
        let digits = if self.eat("{") { self.until('}').ok()? } else { self.take(if letter == 'x' { 2 } else { 4 }) };
        let code = u32::from_str_radix(digits, 16).ok()?;
        if letter == 'u' && (0xd800..0xdc00).contains(&code) && self.eat(r"\u") {
            let pair = [u16::try_from(code).ok()?, u16::from_str_radix(self.take(4), 16).ok()?];
            return char::decode_utf16(pair).next()?.ok();
        }
        char::from_u32(code)
    }

    /// The next bytes; none if there are fewer.
    fn take(&mut self, count: usize) -> &'a str {
        let (text, rest) = self.rest.split_at_checked(count).unwrap_or(("", self.rest));
        self.rest = rest;
        text
    }

    /// The members of the class that is named after `\p`.
    fn property(&mut self) -> Result<String, String> {
        let name = if self.eat("{") { self.until('}')? } else { self.take(1) };
        let category = name.strip_prefix("Is").unwrap_or(name);
        let is_category = category.len() <= 2 && category.starts_with(['L', 'M', 'N', 'P', 'S', 'Z', 'C']);
        Ok(match name {
            "Lower" | "Upper" if self.has('i') => "[:alpha:]".to_owned(),
            _ if POSIX.contains(&name) => format!("[:{}:]", name.to_ascii_lowercase()),
            _ if self.has('i') && ["Ll", "Lt", "Lu"].contains(&category) => r"\p{Ll}\p{Lt}\p{Lu}".to_owned(),
            _ if is_category => format!(r"\p{{gc={category}}}"),
            _ => return Err(lacking(&format!(r"\p{{{name}}}; use a class such as \p{{Alnum}} or \p{{L}}"))),
        })
    }
}
