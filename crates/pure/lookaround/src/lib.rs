//! Regular expressions with lookaround and atomic groups, in bounded time and memory.
//!
//! `regex_automata` has neither. So a dialect, such as Java's, translates its pattern to that library's syntax and
//! writes each of these groups as a capturing group with a [special name](Special::opening). The library compiles the
//! result to a [`Program`], and a [`Search`] runs that by backtracking.

use std::{collections::BTreeMap, sync::Arc};

use regex_automata::{
    nfa::thompson::{NFA, State},
    util::primitives::StateID,
};
use regex_syntax::hir::{Hir, HirKind};

mod search;
#[cfg(test)]
mod tests;

pub use search::{Exhausted, Limits, Search};

/// A kind of group that the library does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Special {
    Ahead,
    NotAhead,
    Behind,
    NotBehind,
    Atomic,
}

impl Special {
    pub const ALL: [Self; 5] = [Self::Ahead, Self::NotAhead, Self::Behind, Self::NotBehind, Self::Atomic];

    /// What follows the opening parenthesis in Perl's syntax.
    #[must_use]
    pub fn marker(self) -> &'static str {
        match self {
            Self::Ahead => "?=",
            Self::NotAhead => "?!",
            Self::Behind => "?<=",
            Self::NotBehind => "?<!",
            Self::Atomic => "?>",
        }
    }

    /// The text that opens such a group in a translated pattern. `serial` must be unique within the pattern, and the
    /// names of other groups must not start with an underscore.
    #[must_use]
    pub fn opening(self, serial: usize) -> String {
        format!("(?P<_{}_{serial}>", self as usize)
    }

    fn of(name: &str) -> Option<Self> {
        let (index, _) = name.strip_prefix('_')?.split_once('_')?;
        Self::ALL.get(index.parse::<usize>().ok()?).copied()
    }
}

/// Why a pattern cannot be compiled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompileError {
    #[error("{0}")]
    Syntax(String),
    #[error("the compiled pattern is too large")]
    TooLarge,
}

/// A compiled pattern. Clones share it.
#[derive(Clone, Debug)]
pub struct Program {
    nfa: NFA,
    /// The special groups, by the state that opens each. A counted repetition has a copy of its groups for each count.
    groups: Arc<BTreeMap<StateID, Group>>,
}

#[derive(Clone, Copy, Debug)]
struct Group {
    special: Special,
    /// The most bytes that it can match, which is how far a lookbehind has to look.
    reach: usize,
    /// The state that closes it, and the state after that.
    last: StateID,
    next: StateID,
}

impl Program {
    /// Compiles a translated pattern to an automaton of at most `bytes_max` bytes.
    ///
    /// # Errors
    /// It is malformed or too large.
    pub fn new(pattern: &str, bytes_max: usize) -> Result<Self, CompileError> {
        let syntax = regex_syntax::parse(pattern).map_err(|error| {
            // The lines before the reason show the translated pattern, which the user has never seen.
            let text = error.to_string();
            CompileError::Syntax(text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned())
        })?;
        let config = NFA::config().nfa_size_limit(Some(bytes_max));
        let nfa = NFA::compiler().configure(config).build_from_hir(&syntax).map_err(|error| {
            error.size_limit().map_or_else(|| CompileError::Syntax(error.to_string()), |_| CompileError::TooLarge)
        })?;
        Ok(Self { groups: Arc::new(groups(&syntax, &nfa)), nfa })
    }

    #[must_use]
    pub fn memory_usage(&self) -> usize {
        self.nfa.memory_usage() + 2 * self.groups.len() * size_of::<(StateID, Group)>()
    }

    #[must_use]
    pub fn search<'a>(&'a self, text: &'a str, limits: Limits) -> Search<'a> {
        Search::new(self, text, limits)
    }
}

fn groups(syntax: &Hir, nfa: &NFA) -> BTreeMap<StateID, Group> {
    let (mut specials, mut parts) = (BTreeMap::new(), vec![syntax]);
    while let Some(part) = parts.pop() {
        if let HirKind::Capture(group) = part.kind()
            && let Some(special) = group.name.as_deref().and_then(Special::of)
        {
            specials.insert(group.index, (special, group.sub.properties().maximum_len().unwrap_or(usize::MAX)));
        }
        parts.extend(part.kind().subs());
    }
    // The compiler numbers states in the order of the pattern, so the states of a group alternately open and close it.
    let (mut groups, mut open) = (BTreeMap::new(), BTreeMap::new());
    for (id, state) in nfa.states().iter().enumerate() {
        if let State::Capture { next, group_index, .. } = *state
            && let Some(&(special, reach)) = specials.get(&group_index.as_u32())
        {
            let id = StateID::must(id);
            match open.remove(&group_index) {
                Some(opening) => _ = groups.insert(opening, Group { special, reach, last: id, next }),
                None => _ = open.insert(group_index, id),
            }
        }
    }
    groups
}
