//! Regular expressions as Java writes and runs them, in bounded time.
//!
//! [`syntax`] translates a pattern, and [`lookaround`] compiles and runs it.
//!
//! A few edge cases differ from Java:
//!
//! - Java ends a repetition after an empty iteration, as in `(|a)*`, whereas this search first tries the iteration's
//!   other alternatives. That can change what is captured, and where an atomic group around the repetition ends.
//! - A group in an abandoned lookaround captures its last text on the matching path.
//! - Under `(?iu)`, a bracketed `\w` or `\p{Alpha}` also matches the Kelvin sign and the long s, because the library
//!   folds the whole class.
//! - A search never stops inside a surrogate pair, and the length of a lookbehind never overflows.
//!
//! Source: the documentation of `java.util.regex.Pattern`.

use std::sync::Arc;

pub use lookaround::Exhausted;
use lookaround::{Limits, Program, Search};

mod syntax;

/// The most memory for the program of one pattern.
const PROGRAM_BYTES_MAX: usize = 1 << 20;

/// A typical rule takes a few steps for each letter of a subject.
const LIMITS: Limits = Limits { steps: 500_000, bytes: 64 << 20 };

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct Pattern {
    program: Program,
    /// The names of the groups that Java counts, from the first on.
    names: Arc<[Option<String>]>,
}

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// Why it cannot be used.
    pub fn new(pattern: &str) -> Result<Self, String> {
        let (translated, names) = syntax::translate(pattern)?;
        let program = Program::new(&translated, PROGRAM_BYTES_MAX).map_err(|error| error.to_string())?;
        Ok(Self { program, names: names.into() })
    }

    /// Whether it matches the whole text.
    ///
    /// # Errors
    /// The search takes too many steps to decide.
    pub fn matches(&self, text: &str) -> Result<bool, Exhausted> {
        self.search(text).matches_all()
    }

    /// How many groups it has, as Java counts them.
    pub(crate) fn group_count(&self) -> usize {
        self.names.len()
    }

    /// The number of the group with this name.
    pub(crate) fn group_named(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|known| known.as_deref() == Some(name)).map(|index| index + 1)
    }

    pub(crate) fn search<'a>(&'a self, text: &'a str) -> Search<'a> {
        self.program.search(text, LIMITS)
    }
}

/// What the group with Java's number, from 1 on, has captured in the last match.
pub(crate) fn captured<'a>(search: &Search<'a>, number: usize) -> Option<&'a str> {
    search.group(&syntax::group_name(number))
}
