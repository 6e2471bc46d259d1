//! Regular expressions for topic names and transactional IDs, in the language of RE2/J, which Apache Kafka uses.
//!
//! The `regex` crate reads another language: it refuses some of these expressions and gives a different meaning to
//! others. So [`parser`] reads RE2/J's syntax, and `regex-automata` runs the result.
//!
//! A transactional ID can be any text. Topic names are ASCII, so their classes leave out all other characters, which
//! makes the compiled expression much smaller.
//!
//! Clients choose the expressions, so time and memory are bounded: the size of an expression is limited, and matching
//! takes linear time.
//!
//! Source: RE2/J 1.8; Kafka `Utils.throwIfRegularExpressionIsInvalid`, `TopicRegexResolver`.

use regex_automata::{
    Anchored, Input,
    hybrid::dfa::{Cache, DFA},
    nfa::thompson::{self, WhichCaptures},
};

use self::{class::Alphabet, parser::Parser};

mod class;
mod parser;

/// The most memory that a compiled expression for topic names takes.
const SIZE_LIMIT: usize = 1 << 20;
/// The same for any text, where a single `\pL` takes tens of kilobytes.
const UNICODE_SIZE_LIMIT: usize = 10 << 20;
/// The memory for states that matching has visited. When it is full, it is cleared.
const CACHE_SIZE: usize = 4 << 20;
/// After this many clearings, the expression counts as too complex.
const MOST_CLEARINGS: usize = 16;

/// Why an expression is refused. The messages are those of RE2/J, which follow the expression in Kafka's error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// `[b-a]`, or a class with an unknown name.
    #[error("invalid character class range")]
    InvalidCharRange,
    /// `\y`
    #[error("invalid escape sequence")]
    InvalidEscape,
    /// `(?P<a-b>x)`
    #[error("invalid named capture")]
    InvalidNamedCapture,
    /// `(?x)a`
    #[error("invalid or unsupported Perl syntax")]
    InvalidPerlOperator,
    /// `a**`
    #[error("invalid nested repetition operator")]
    InvalidRepeatOperator,
    /// `a{2,1}`
    #[error("invalid repeat count")]
    InvalidRepeatCount,
    /// `[a`
    #[error("missing closing ]")]
    MissingBracket,
    /// `(a`
    #[error("missing closing )")]
    MissingParenthesis,
    /// `a)`
    #[error("unexpected )")]
    UnexpectedParenthesis,
    /// `*`
    #[error("missing argument to repetition operator")]
    MissingRepeatArgument,
    /// `a\`
    #[error("trailing backslash at end of expression")]
    TrailingBackslash,
    /// `(?P<a>x)(?P<a>y)`
    #[error("duplicate capture group name")]
    DuplicateNamedCapture,
    /// Too large, or too deeply nested. Apache Kafka would accept it.
    #[error("the expression is too large or too complex")]
    TooLarge,
}

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    dfa: DFA,
}

impl Pattern {
    /// Compiles an expression that is only matched against topic names.
    pub fn for_topics(expression: &str) -> Result<Self, PatternError> {
        Self::compile(expression, Alphabet::TopicNames, SIZE_LIMIT)
    }

    /// Compiles an expression for texts with any characters, such as transactional IDs.
    pub fn for_any_text(expression: &str) -> Result<Self, PatternError> {
        Self::compile(expression, Alphabet::Unicode, UNICODE_SIZE_LIMIT)
    }

    fn compile(expression: &str, alphabet: Alphabet, size_limit: usize) -> Result<Self, PatternError> {
        let parsed = Parser::parse(expression, alphabet)?;
        let config =
            thompson::Config::new().utf8(false).which_captures(WhichCaptures::None).nfa_size_limit(Some(size_limit));
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&parsed);
        let config = DFA::config()
            .cache_capacity(CACHE_SIZE)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(MOST_CLEARINGS));
        let dfa = nfa.ok().and_then(|nfa| DFA::builder().configure(config).build_from_nfa(nfa).ok());
        dfa.map(|dfa| Self { dfa }).ok_or(PatternError::TooLarge)
    }

    /// Prepares to match names. One matcher for many names is faster than many matchers.
    #[must_use]
    pub fn matcher(&self) -> Matcher<'_> {
        Matcher { pattern: self, cache: self.dfa.create_cache() }
    }
}

/// Matches names.
#[derive(Debug)]
pub struct Matcher<'a> {
    pattern: &'a Pattern,
    cache: Cache,
}

impl Matcher<'_> {
    /// Whether the whole name matches.
    ///
    /// Fails with [`PatternError::TooLarge`] if that takes too much time. Then the result of the whole expression is
    /// unknown.
    pub fn matches(&mut self, name: &str) -> Result<bool, PatternError> {
        let input = Input::new(name).anchored(Anchored::Yes).earliest(true);
        let found = self.pattern.dfa.try_search_fwd(&mut self.cache, &input);
        found.map(|found| found.is_some()).map_err(|_| PatternError::TooLarge)
    }
}

#[cfg(test)]
mod tests;
