//! Selects topics and groups by name.

use client::{escape, search::fold_case};
use regex_automata::{nfa::thompson::pikevm::PikeVM, util::syntax};
use security::pattern::{Exhausted, Pattern as JavaRegex};
use tools_common::Usage;

/// A text in which `*` stands for any text. It must match the whole name.
#[derive(Clone, Debug)]
pub struct Glob {
    text: String,
    ignores_case: bool,
}

impl Glob {
    /// Matches the names that contain `text`, ignoring case. A text with `*` wildcards must match the whole name.
    #[must_use]
    pub fn search(text: &str) -> Self {
        let text = fold_case(text);
        Self { text: if text.contains('*') { text } else { format!("*{text}*") }, ignores_case: true }
    }

    /// Like a topic name, this is case-sensitive.
    #[must_use]
    pub fn exact(text: &str) -> Self {
        Self { text: text.to_owned(), ignores_case: false }
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        match self.ignores_case {
            true => after_glob(&self.text, &fold_case(name)).is_some(),
            false => after_glob(&self.text, name).is_some(),
        }
    }
}

/// A glob or a regular expression.
#[derive(Clone, Debug)]
pub struct Pattern(Matcher);

#[derive(Clone, Debug)]
enum Matcher {
    Glob(Glob),
    Regex(PikeVM),
    Java { text: String, regex: JavaRegex },
}

impl From<Glob> for Pattern {
    fn from(glob: Glob) -> Self {
        Self(Matcher::Glob(glob))
    }
}

impl Pattern {
    /// A regular expression that must match the whole name, as in Kafka's clients.
    ///
    /// Java's syntax is only the fallback, because it gives some patterns, such as `[[:upper:]]`, another meaning, and
    /// scripts delete topics with them.
    pub fn regex(text: &str) -> Result<Self, Usage> {
        // Topic names are ASCII, so `\d` and `\w` need no Unicode tables.
        let ascii = syntax::Config::new().unicode(false).utf8(false);
        let whole = || PikeVM::builder().syntax(ascii).build(&format!("^(?:{text})$")).ok();
        // By itself first: `a)|(b` would escape from the parentheses.
        if let Some(regex) = syntax::parse_with(text, &ascii).ok().and_then(|_| whole()) {
            return Ok(Self(Matcher::Regex(regex)));
        }
        let invalid =
            |why| Usage(format!("'{text}' is not a valid regular expression, such as orders.* or .*-events: {why}"));
        let regex = JavaRegex::new(text).map_err(invalid)?;
        Ok(Self(Matcher::Java { text: text.to_owned(), regex }))
    }

    /// # Errors
    /// The search takes too many steps to decide.
    pub fn matches(&self, name: &str) -> Result<bool, Usage> {
        match &self.0 {
            Matcher::Glob(glob) => Ok(glob.matches(name)),
            Matcher::Regex(regex) => Ok(regex.is_match(&mut regex.create_cache(), name)),
            Matcher::Java { text, regex } => regex.matches(name).map_err(|Exhausted| {
                let name = escape::controls(name);
                Usage(format!("the regular expression '{text}' takes too long to match '{name}'; simplify it"))
            }),
        }
    }
}

/// Whether one of the patterns matches.
///
/// # Errors
/// As [`Pattern::matches`].
pub fn any_matches(patterns: &[Pattern], name: &str) -> Result<bool, Usage> {
    patterns.iter().try_fold(false, |found, pattern| Ok(found || pattern.matches(name)?))
}

/// The items for which `is_selected` returns true.
///
/// # Errors
/// The first error of `is_selected`.
pub fn try_filter<T>(items: Vec<T>, is_selected: impl Fn(&T) -> Result<bool, Usage>) -> Result<Vec<T>, Usage> {
    items.into_iter().filter_map(|item| is_selected(&item).map(|is| is.then_some(item)).transpose()).collect()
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
        let matching =
            |pattern: Pattern| names.into_iter().filter(|name| pattern.matches(name).unwrap()).collect::<Vec<_>>();
        assert_eq!(matching(Glob::search("").into()), names);
        assert_eq!(matching(Glob::search("bill").into()), names[..3]);
        assert_eq!(matching(Glob::search("bill*").into()), names[..2]);
        assert_eq!(matching(Glob::search("b*l*ü").into()), ["Bill-Ü"]);
        assert!(matching(Glob::search("ab*ba").into()).is_empty());
        assert_eq!(matching(Pattern::regex("bill.*|ab").unwrap()), ["billing"]);
        assert_eq!(matching(Pattern::regex(".*Ü").unwrap()), ["Bill-Ü"]);
        assert!(Pattern::regex("a)|(b").is_err());
    }
}
