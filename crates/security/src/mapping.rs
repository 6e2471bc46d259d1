//! How the subject of a client's certificate becomes a principal: `ssl.principal.mapping.rules`.
//!
//! ```text
//! RULE:^CN=([^,]+),OU=Sales.*$/$1@sales/L, DEFAULT
//!      └─ pattern ──────────┘ └ name ─┘ └ in lower case; U for upper case
//! ```
//!
//! The first rule whose pattern matches the whole subject counts. `DEFAULT` takes the subject as it is.
//!
//! Source: Kafka `SslPrincipalMapper`, Java `Matcher.replaceAll`.

use std::{fmt, sync::Arc};

use regex_automata::{
    Input,
    nfa::thompson::{self, pikevm::PikeVM},
    util::captures::Captures,
};

/// The most memory for the program of one pattern.
const PATTERN_MAX: usize = 1 << 20;

/// The rules of a node.
#[derive(Clone, Default)]
pub struct Rules {
    text: String,
    rules: Vec<Rule>,
}

impl PartialEq for Rules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Rules").field(&self.text).finish()
    }
}

#[derive(Clone)]
enum Rule {
    Default,
    Replace {
        /// Matches only a whole subject.
        whole: Arc<PikeVM>,
        pattern: Arc<PikeVM>,
        replacement: Vec<Piece>,
        case: Case,
    },
}

/// A part of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Literal(char),
    Group(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Same,
    Lower,
    Upper,
}

/// What is wrong with the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MappingError {
    /// It is neither `DEFAULT` nor `RULE:pattern/replacement/`, perhaps with L or U at its end.
    Form { rule: String },
    /// The pattern is not a regular expression, or has something that Milena's do not have.
    Pattern { pattern: String, reason: String },
    /// A `$` that names no group, or a backslash at the end.
    Replacement { replacement: String },
}

impl fmt::Display for MappingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Form { rule } => write!(f, "{rule} is no rule; write DEFAULT, or RULE:pattern/replacement/"),
            Self::Pattern { pattern, reason } => write!(f, "the pattern {pattern} cannot be used: {reason}"),
            Self::Replacement { replacement } => {
                write!(f, "in {replacement}, each $ needs the number of a group, or a backslash before it")
            }
        }
    }
}

impl std::error::Error for MappingError {}

impl Rules {
    /// Reads rules, with commas between them.
    ///
    /// # Errors
    /// One of them is not valid.
    pub fn parse(text: &str) -> Result<Self, MappingError> {
        let mut rules = Vec::new();
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.is_empty() {
                return Ok(Self { text: text.to_owned(), rules });
            }
            let wrong = || MappingError::Form { rule: rest.to_owned() };
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (Rule::Default, after),
                None => {
                    let (pattern, after) = rest.strip_prefix("RULE:").and_then(until_slash).ok_or_else(wrong)?;
                    let (replacement, after) = until_slash(after).ok_or_else(wrong)?;
                    let (case, after) = match after.as_bytes().first() {
                        Some(b'L') => (Case::Lower, &after[1..]),
                        Some(b'U') => (Case::Upper, &after[1..]),
                        _ => (Case::Same, after),
                    };
                    (Rule::replace(pattern, replacement, case)?, after)
                }
            };
            let after = after.trim_start();
            if !after.is_empty() && !after.starts_with(',') {
                return Err(wrong());
            }
            rules.push(rule);
            rest = after;
        }
    }

    /// The name for a subject such as `CN=app,O=Example`; `None` if no rule matches.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(subject))
    }
}

/// What is before the next slash, and what is behind it. A backslash makes the next character an ordinary one.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.find(|c| {
        let ends = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    })?;
    Some((&text[..end], &text[end + 1..]))
}

/// Writes a pattern so that `\w` and the like only match ASCII, as in Java.
fn translate(pattern: &str) -> String {
    let (mut translated, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        match (c, if c == '\\' { chars.next() } else { None }) {
            (_, Some('d')) => translated.push_str("[0-9]"),
            (_, Some('D')) => translated.push_str("[^0-9]"),
            (_, Some('w')) => translated.push_str("[0-9A-Za-z_]"),
            (_, Some('W')) => translated.push_str("[^0-9A-Za-z_]"),
            (_, Some('s')) => translated.push_str(r"[\t\n\x0B\f\r ]"),
            (_, Some('S')) => translated.push_str(r"[^\t\n\x0B\f\r ]"),
            (_, Some('b')) => translated.push_str(r"(?-u:\b)"),
            (_, Some(escaped)) => translated.extend(['\\', escaped]),
            (_, None) => translated.push(c),
        }
    }
    translated
}

fn compile(pattern: &str) -> Result<Arc<PikeVM>, String> {
    let built = PikeVM::builder()
        .thompson(thompson::Config::new().nfa_size_limit(Some(PATTERN_MAX)))
        .build(&translate(pattern));
    built.map(Arc::new).map_err(|error| {
        let reason = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
        // The parser shows the pattern again, and marks the place on lines of its own.
        reason.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
    })
}

/// A regular expression as Java writes it, which must match a whole text.
#[derive(Clone, Debug)]
pub struct Pattern(Arc<PikeVM>);

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// Why it cannot be used.
    pub fn new(pattern: &str) -> Result<Self, String> {
        // By itself first: in the group, `a)|(b` would be valid.
        compile(pattern).and_then(|_| compile(&format!(r"\A(?:{pattern})\z"))).map(Self)
    }

    /// Whether it matches the whole text.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(&mut self.0.create_cache(), text)
    }
}

impl Rule {
    fn replace(pattern: &str, replacement: &str, case: Case) -> Result<Self, MappingError> {
        let compiled = compile(pattern).and_then(|one| Ok((one, compile(&format!(r"\A(?:{pattern})\z"))?)));
        let (pattern, whole) =
            compiled.map_err(|reason| MappingError::Pattern { pattern: pattern.to_owned(), reason })?;
        let replacement = pieces(replacement, &pattern)
            .ok_or_else(|| MappingError::Replacement { replacement: replacement.to_owned() })?;
        Ok(Self::Replace { whole, pattern, replacement, case })
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { whole, pattern, replacement, case } = self else { return Some(subject.to_owned()) };
        if !whole.is_match(&mut whole.create_cache(), subject) {
            return None;
        }
        let (mut cache, mut groups) = (pattern.create_cache(), pattern.create_captures());
        let (mut name, mut from, mut at) = (Vec::new(), 0, 0);
        // Java replaces each match, also the empty one that `.*` finds at the end.
        while at <= subject.len() {
            pattern.search(&mut cache, &Input::new(subject).range(at..), &mut groups);
            let Some(found) = groups.get_match() else { break };
            name.extend_from_slice(&subject.as_bytes()[from..found.start()]);
            write(replacement, &groups, subject, &mut name);
            from = found.end();
            at = if found.is_empty() { found.end() + 1 } else { found.end() };
        }
        name.extend_from_slice(&subject.as_bytes()[from..]);
        let name = String::from_utf8_lossy(&name);
        Some(match case {
            Case::Same => name.into_owned(),
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        })
    }
}

fn write(replacement: &[Piece], groups: &Captures, subject: &str, name: &mut Vec<u8>) {
    for piece in replacement {
        match piece {
            Piece::Literal(c) => name.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
            Piece::Group(group) => {
                let group = groups.get_group(*group).map_or(0..0, |group| group.range());
                name.extend_from_slice(&subject.as_bytes()[group]);
            }
        }
    }
}

/// Reads a replacement. `None` if Java would fail with it at each login.
fn pieces(text: &str, pattern: &PikeVM) -> Option<Vec<Piece>> {
    let groups = pattern.get_nfa().group_info().explicit_slot_len() / 2;
    let mut pieces = Vec::new();
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        match c {
            '\\' => pieces.push(Piece::Literal(rest.next()?)),
            '$' => {
                let digit = |rest: &std::str::Chars<'_>| rest.clone().next().and_then(|c| c.to_digit(10));
                let mut group = digit(&rest)? as usize;
                if group > groups {
                    // Kafka takes it for text if the pattern has other groups.
                    if groups == 0 {
                        return None;
                    }
                    pieces.push(Piece::Literal('$'));
                    continue;
                }
                rest.next();
                // As many digits as there are groups for.
                while let Some(next) = digit(&rest).map(|digit| group * 10 + digit as usize).filter(|n| *n <= groups) {
                    group = next;
                    rest.next();
                }
                pieces.push(Piece::Group(group));
            }
            c => pieces.push(Piece::Literal(c)),
        }
    }
    Some(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(rules: &str, subject: &str) -> Option<String> {
        Rules::parse(rules).unwrap().apply(subject)
    }

    #[test]
    fn the_first_rule_that_fits_counts() {
        let rules = "RULE:^CN=([^,]+),OU=Staff.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/U ,,DEFAULT";
        for (subject, expected) in [
            ("CN=Ann,OU=Staff,O=Example", "ann"),
            ("CN=robot,OU=Night,O=Example", "ROBOT@NIGHT"),
            ("CN=one.example", "CN=one.example"),
        ] {
            assert_eq!(name(rules, subject).as_deref(), Some(expected));
        }
        assert_eq!(name("RULE:^CN=a$/x/", "CN=b"), None);
        assert_eq!(name("", "CN=b"), None);
    }

    #[test]
    fn names_are_made_as_java_makes_them() {
        // Each was also tried with Java 17.
        for (rule, subject, expected) in [
            ("RULE:.*/x/", "CN=a", "xx"),
            ("RULE:CN=(.*)/$12/", "CN=a", "a2"),
            ("RULE:CN=(.)(.)/$2$9/", "CN=ab", "b$9"),
            (r"RULE:CN=(.*)/\$1\/$0/", "CN=a", "$1/CN=a"),
            ("RULE:CN=(\\w+).*/$1/", "CN=Jörg", "J"),
            ("RULE:CN=(a)?(.*)/<$1>$2/", "CN=b", "<>b"),
            ("RULE:^CN=([^,]+)(,.*|$)/$1/U", "CN=jörg,O=x", "JÖRG"),
            (r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/", r"CN=Doe\, Ann,O=x", r"Doe\, Ann"),
        ] {
            assert_eq!(name(rule, subject).as_deref(), Some(expected), "{rule}");
        }
    }

    /// Each case also ran through Kafka's `SslPrincipalMapper`.
    #[test]
    fn names_are_those_of_kafka() {
        for (rules, expected) in [
            ("RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/", Some("Duke")),
            ("RULE:^CN=(.*?), *OU=(.*?),.*$/$1@$2/U , DEFAULT", Some("DUKE@SERVICEUSERS")),
            ("RULE:^CN=admin$/a/,RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L,DEFAULT", Some("duke")),
            ("RULE:^cn=.*$/x/", None),
            ("RULE:.+/x/", Some("x")),
            (r"RULE:CN=(\w+),.*/$1@$4$12/", Some("Duke@$4Duke2")),
            (r"RULE:CN=(\w+),.*/a\/b\$1\\/", Some(r"a/b$1\")),
            (r"RULE:CN=(\w+),OU=(x)?.*/$0$2!/", Some("CN=Duke,OU=ServiceUsers,O=Org,C=US!")),
        ] {
            assert_eq!(name(rules, "CN=Duke,OU=ServiceUsers,O=Org,C=US").as_deref(), expected, "{rules}");
        }
    }

    #[test]
    fn patterns_may_have_other_letters_than_those_of_ascii() {
        for (rule, expected) in [
            ("RULE:^CN=([A-ZÄÖÜ]+)$/$1/L", Some("jörg")),
            ("RULE:^CN=.{4}$/x/", Some("x")),
            ("RULE:^(?i)cn=(.*)$/$1/", Some("JÖRG")),
            (r"RULE:^CN=\w+$/x/", None),
        ] {
            assert_eq!(name(rule, "CN=JÖRG").as_deref(), expected, "{rule}");
        }
    }

    #[test]
    fn a_rule_that_is_not_valid_is_named() {
        for rule in ["default", "DEFAULT/L", "RULE:a/b", "rule:a/b/", "RULE:a/b/L/U", "RULE:a/b/LU", "RULE:a/b/ c"] {
            assert!(matches!(Rules::parse(rule), Err(MappingError::Form { .. })), "{rule}");
        }
        for rule in ["RULE:(a/b/", "RULE:a(?=b)/c/", "RULE:a{1000}{1000}{1000}/b/"] {
            let error = Rules::parse(rule).unwrap_err();
            assert!(matches!(error, MappingError::Pattern { .. }), "{rule}");
            assert!(!error.to_string().contains('\n'), "{error}");
        }
        for rule in ["RULE:a/$1/", "RULE:a/$x/", "RULE:a/$/", "RULE:(a)/b$/"] {
            assert!(matches!(Rules::parse(rule), Err(MappingError::Replacement { .. })), "{rule}");
        }
    }
}
