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

use std::fmt;

use crate::pattern::{Exhausted, Pattern, captured};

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
    Replace(Substitution, Case),
}

/// A pattern, and what replaces its matches.
#[derive(Clone)]
pub(crate) struct Substitution {
    pattern: Pattern,
    replacement: Vec<Piece>,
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
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MappingError {
    /// It is neither `DEFAULT` nor `RULE:pattern/replacement/`, perhaps with L or U at its end.
    #[error("{rule} is not a valid rule; expected DEFAULT or RULE:pattern/replacement/")]
    Form { rule: String },
    /// The pattern is not a regular expression, or has something that Milena's do not have.
    #[error("the pattern {pattern} cannot be used: {reason}")]
    Pattern { pattern: String, reason: String },
    /// A `$` that names no group, or a backslash at the end.
    #[error("in {replacement}, each $ must be followed by a group number or {{name}}, or be escaped with a backslash")]
    Replacement { replacement: String },
}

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
                    (Rule::Replace(Substitution::new(pattern, replacement)?, case), after)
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

    /// The name for a subject such as `CN=app,O=Example`; `None` if no rule matches. Also if a rule takes too
    /// long: it might have matched, so the rules after it must not count.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(subject).transpose())?.ok()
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

impl Substitution {
    pub(crate) fn new(pattern: &str, replacement: &str) -> Result<Self, MappingError> {
        let pattern =
            Pattern::new(pattern).map_err(|reason| MappingError::Pattern { pattern: pattern.to_owned(), reason })?;
        let replacement = pieces(replacement, &pattern)
            .ok_or_else(|| MappingError::Replacement { replacement: replacement.to_owned() })?;
        Ok(Self { pattern, replacement })
    }

    /// Replaces all matches, or the first.
    pub(crate) fn apply(&self, text: &str, is_for_all: bool) -> Result<String, Exhausted> {
        let (mut search, mut result, mut from, mut at) = (self.pattern.search(text), String::new(), 0, 0);
        // Java replaces each match, also the empty one that `.*` finds at the end.
        while let Some(found) = search.find(at)? {
            result.push_str(&text[from..found.start]);
            for piece in &self.replacement {
                match piece {
                    Piece::Literal(c) => result.push(*c),
                    Piece::Group(0) => result.push_str(&text[found.clone()]),
                    Piece::Group(group) => result.push_str(captured(&search, *group).unwrap_or_default()),
                }
            }
            (from, at) = (found.end, found.end + usize::from(found.is_empty()));
            if !is_for_all {
                break;
            }
        }
        Ok(result + &text[from..])
    }
}

impl Rule {
    fn apply(&self, subject: &str) -> Result<Option<String>, Exhausted> {
        let Self::Replace(substitution, case) = self else { return Ok(Some(subject.to_owned())) };
        if !substitution.pattern.matches(subject)? {
            return Ok(None);
        }
        let name = substitution.apply(subject, true)?;
        Ok(Some(match case {
            Case::Same => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }))
    }
}

/// Reads a replacement. `None` if Java would fail with it at each login.
fn pieces(text: &str, pattern: &Pattern) -> Option<Vec<Piece>> {
    let groups = pattern.group_count();
    let mut pieces = Vec::new();
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        match c {
            '\\' => pieces.push(Piece::Literal(rest.next()?)),
            '$' if rest.as_str().starts_with('{') => {
                let (name, after) = rest.as_str()[1..].split_once('}')?;
                pieces.push(Piece::Group(pattern.group_named(name)?));
                rest = after.chars();
            }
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

    /// Each case also ran through Kafka's `SslPrincipalMapper`.
    #[test]
    fn patterns_mean_what_they_mean_in_java() {
        for (rule, subject, expected) in [
            ("RULE:^CN=(?!admin)([^,]+).*$/$1/", "CN=ann,O=x", Some("ann")),
            ("RULE:^CN=(?!admin)([^,]+).*$/$1/", "CN=admin,O=x", None),
            ("RULE:^(?=.*OU=([^,]+))(?=.*CN=([^,]+)).*$/$2@$1/", "CN=ann,OU=it", Some("ann@it")),
            ("RULE:^((?!test).)*$/x/", "CN=a-test", None),
            (r"RULE:^.*(?<!\\),CN=(\w+)$/$1/", r"O=a\,CN=admin", None),
            (r"RULE:^.*(?<=CN=)(\w+)$/$1/", "O=a,CN=bo", Some("bo")),
            (r"RULE:^CN=(\p{Alnum}+).*$/$1/", "CN=Jörg", Some("J")),
            (r"RULE:^CN=(\p{L}+).*$/$1/", "CN=Jörg2", Some("Jörg")),
            (r"RULE:^CN=(?<host>[\w-]+)\Q.a+b\E$/${host}/", "CN=k-1.a+b", Some("k-1")),
            (r"RULE:^CN=(\w+)\b.*$/$1/", "CN=adminé", None),
            (r"RULE:^CN=\b(\w)\B\w+\b.*$/$1/", "CN=admin x", Some("a")),
            ("RULE:^CN=a*+a$/x/", "CN=aa", None),
            (r"RULE:^CN=\<([[:alpha:]]+)\>$/$1/", "CN=<a:l>", Some("a:l")),
            ("RULE:(?i)^cn=kafka$/x/", "CN=\u{212a}afka", None),
            ("RULE:(?iu)^cn=jörg$/x/", "CN=JÖRG", Some("x")),
            ("RULE:^CN=(.*)$/$1/", "CN=a\rb", None),
        ] {
            assert_eq!(name(rule, subject).as_deref(), expected, "{rule}");
        }
    }

    #[test]
    fn corners_of_the_syntax_work_as_in_java() {
        for (rule, subject, expected) in [
            (r"RULE:^CN=a\r$\n/x/", "CN=a\r\n", None),
            (r"RULE:^CN=\uD83D\uDE00$/x/", "CN=😀", Some("x")),
            ("RULE:(?x)^CN=(a+ ?).*$/$1/", "CN=aa", Some("a")),
            ("RULE:^CN=a{2}{3}$/$0/", "CN=aa", Some("CN=aa")),
        ] {
            assert_eq!(name(rule, subject).as_deref(), expected, "{rule}");
        }
    }

    #[test]
    fn a_rule_that_takes_too_long_gives_no_name() {
        let subject = format!("CN={}", "a".repeat(2000));
        assert_eq!(name("RULE:^CN=(a+)+b$/x/,DEFAULT", &subject), Some(subject.clone()));
        assert_eq!(name("RULE:^CN=((?=.*$).)*b/x/,DEFAULT", &subject), None);
    }

    #[test]
    fn a_rule_that_is_not_valid_is_named() {
        for rule in ["default", "DEFAULT/L", "RULE:a/b", "rule:a/b/", "RULE:a/b/L/U", "RULE:a/b/LU", "RULE:a/b/ c"] {
            assert!(matches!(Rules::parse(rule), Err(MappingError::Form { .. })), "{rule}");
        }
        for rule in ["RULE:(a/b/", r"RULE:(a)\1/c/", "RULE:((a{1000}){1000}){1000}/b/", "RULE:a)|(b/c/"] {
            let error = Rules::parse(rule).unwrap_err();
            assert!(matches!(error, MappingError::Pattern { .. }), "{rule}");
            assert!(!error.to_string().contains('\n'), "{error}");
        }
        for rule in ["RULE:a/$1/", "RULE:a/$x/", "RULE:a/$/", "RULE:(a)/b$/"] {
            assert!(matches!(Rules::parse(rule), Err(MappingError::Replacement { .. })), "{rule}");
        }
    }
}
