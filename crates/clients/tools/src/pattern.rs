//! Selects topics and groups by name.

use client::search::fold_case;
use regex_automata::{nfa::thompson::pikevm::PikeVM, util::syntax};
use tools_common::Usage;

#[derive(Clone, Debug)]
pub struct Pattern(Matcher);

#[derive(Clone, Debug)]
enum Matcher {
    /// Case-folded, with `*` for any text.
    Glob(String),
    Regex(PikeVM),
}

impl Pattern {
    /// Matches the names that contain `text`, ignoring case. A text with `*` wildcards must match the whole name.
    #[must_use]
    pub fn search(text: &str) -> Self {
        let text = fold_case(text);
        Self(Matcher::Glob(if text.contains('*') { text } else { format!("*{text}*") }))
    }

    /// A regular expression that must match the whole name, as in Kafka's clients.
    pub fn regex(text: &str) -> Result<Self, Usage> {
        // Topic names are ASCII, so `\d` and `\w` need no Unicode tables.
        let ascii = syntax::Config::new().unicode(false).utf8(false);
        let whole = || PikeVM::builder().syntax(ascii).build(&format!("^(?:{text})$")).ok();
        // By itself first: `a)|(b` would escape from the parentheses.
        let built = syntax::parse_with(text, &ascii).ok().and_then(|_| whole());
        let invalid = || Usage(format!("'{text}' is not a valid regular expression, such as orders.* or .*-events"));
        built.map(|regex| Self(Matcher::Regex(regex))).ok_or_else(invalid)
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        match &self.0 {
            Matcher::Glob(glob) => after_glob(glob, &fold_case(name)).is_some(),
            Matcher::Regex(regex) => regex.is_match(&mut regex.create_cache(), name),
        }
    }
}

/// The text that the last `*` matches, if `name` matches.
fn after_glob<'a>(glob: &str, name: &'a str) -> Option<&'a str> {
    let mut pieces = glob.split('*');
    let middle = name.strip_prefix(pieces.next()?)?.strip_suffix(pieces.next_back()?)?;
    pieces.try_fold(middle, |rest, piece| Some(rest.split_once(piece)?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_matches_anywhere_but_wildcards_and_regular_expressions_match_whole_names() {
        let names = ["billing", "Bill-Ü", "rebill", "aba"];
        let matching = |pattern: Pattern| names.into_iter().filter(|name| pattern.matches(name)).collect::<Vec<_>>();
        assert_eq!(matching(Pattern::search("")), names);
        assert_eq!(matching(Pattern::search("bill")), names[..3]);
        assert_eq!(matching(Pattern::search("bill*")), names[..2]);
        assert_eq!(matching(Pattern::search("b*l*ü")), ["Bill-Ü"]);
        assert!(matching(Pattern::search("ab*ba")).is_empty());
        assert_eq!(matching(Pattern::regex("bill.*|ab").unwrap()), ["billing"]);
        assert_eq!(matching(Pattern::regex(".*Ü").unwrap()), ["Bill-Ü"]);
        assert!(Pattern::regex("a)|(b").is_err());
    }
}
