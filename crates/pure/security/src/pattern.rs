//! Regular expressions as Java writes and runs them, in bounded time.
//!
//! [`syntax`] rewrites a pattern for `regex_automata`, which compiles it. That library has no look-ahead, look-behind
//! or atomic groups, so they become groups with special names, and the search here runs them. It tries each state at
//! each position only once, and gives up after [`STEPS_MAX`] steps.
//!
//! Two edge cases differ from Java. A repeated group that can be empty, as in `(a*)*`, or a group in an abandoned
//! lookaround, captures its last text on the matching path. Under `(?iu)`, a bracketed `\w` or `\p{Alpha}` also matches
//! the Kelvin sign and the long s, because the library folds the whole class.
//!
//! Source: the documentation of `java.util.regex.Pattern`.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use regex_automata::{
    PatternID,
    nfa::thompson::{NFA, State},
    util::primitives::StateID,
};

mod syntax;

use syntax::Special;

/// The most memory for the program of one pattern.
const PROGRAM_BYTES_MAX: usize = 1 << 20;

/// A usual rule takes a few steps for each letter of a subject.
const STEPS_MAX: usize = 500_000;

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct Pattern {
    program: NFA,
    /// What each group of the program is, unless it only captures.
    specials: Arc<[Option<Special>]>,
    /// The names of the groups that Java counts, from the first on.
    names: Arc<[Option<String>]>,
}

/// A search has taken too many steps. It is not known whether the pattern matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TooSlow;

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// Why it cannot be used.
    pub fn new(pattern: &str) -> Result<Self, String> {
        let (translated, names) = syntax::translate(pattern)?;
        let config = NFA::config().nfa_size_limit(Some(PROGRAM_BYTES_MAX));
        let program = NFA::compiler().configure(config).build(&translated).map_err(|error| {
            let reason = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
            // The parser shows the pattern again, and marks the place on lines of its own.
            reason.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
        })?;
        let specials = program.group_info().pattern_names(PatternID::ZERO).map(|name| Special::of(name?)).collect();
        Ok(Self { program, specials, names: names.into() })
    }

    /// Whether it is known to match the whole text.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        self.search(text).matches_all() == Ok(true)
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
        Search { pattern: self, text, slots: vec![None; self.program.group_info().slot_len()], steps: 0 }
    }
}

/// Searches in one text, which share [`STEPS_MAX`].
pub(crate) struct Search<'a> {
    pattern: &'a Pattern,
    text: &'a str,
    /// Where each group of the program begins and ends.
    slots: Vec<Option<usize>>,
    steps: usize,
}

/// What is left to do if the current path fails.
enum Job {
    Try(StateID, usize),
    Restore(usize, Option<usize>),
}

impl<'a> Search<'a> {
    /// Whether the pattern matches the whole text.
    pub(crate) fn matches_all(&mut self) -> Result<bool, TooSlow> {
        Ok(self.run(self.pattern.program.start_anchored(), 0..1, None, Some(self.text.len()))?.is_some())
    }

    /// The first match that begins at `from` or later.
    pub(crate) fn find(&mut self, from: usize) -> Result<Option<Range<usize>>, TooSlow> {
        self.slots.fill(None);
        let end = self.run(self.pattern.program.start_anchored(), from..self.text.len() + 1, None, None)?;
        Ok(self.slots[0].zip(end).map(|(start, end)| start..end))
    }

    /// What a group has captured in the last match.
    pub(crate) fn group(&self, number: usize) -> Option<&'a str> {
        let index = match number {
            0 => 0,
            _ => self.pattern.program.group_info().to_index(PatternID::ZERO, &syntax::group_name(number))?,
        };
        self.text.get(self.slots[2 * index]?..self.slots[2 * index + 1]?)
    }

    /// Goes from the state `first` to `last`, or to the end of the program, and returns where in the text that is.
    /// It tries each of `starts` in turn, and accepts only the position `end` if there is one.
    fn run(
        &mut self,
        first: StateID,
        starts: impl Iterator<Item = usize>,
        last: Option<StateID>,
        end: Option<usize>,
    ) -> Result<Option<usize>, TooSlow> {
        let (program, text) = (&self.pattern.program, self.text);
        let (bytes, mut tried, mut jobs) = (text.as_bytes(), BTreeSet::new(), Vec::new());
        let mut starts = starts.filter(|at| text.is_char_boundary(*at));
        while let Some(job) = jobs.pop().or_else(|| Some(Job::Try(first, starts.next()?))) {
            self.steps += 1;
            let (id, at) = match job {
                _ if self.steps > STEPS_MAX => return Err(TooSlow),
                Job::Try(id, at) if end.is_some_and(|end| at > end) || !tried.insert((id, at)) => continue,
                Job::Try(id, at) => (id, at),
                Job::Restore(slot, before) => {
                    self.slots[slot] = before;
                    continue;
                }
            };
            let after_byte = |next: StateID| (next, at + 1);
            let next = match program.state(id) {
                state if last == Some(id) || matches!(state, State::Match { .. }) => {
                    if end.is_none_or(|end| at == end) {
                        return Ok(Some(at));
                    }
                    None
                }
                State::ByteRange { trans } => trans.matches(bytes, at).then_some(trans.next).map(after_byte),
                State::Sparse(transitions) => transitions.matches(bytes, at).map(after_byte),
                State::Dense(transitions) => transitions.matches(bytes, at).map(after_byte),
                State::Look { look, next } => program.look_matcher().matches(*look, bytes, at).then_some((*next, at)),
                State::Union { alternates } => {
                    jobs.extend(alternates.iter().rev().map(|next| Job::Try(*next, at)));
                    None
                }
                State::BinaryUnion { alt1, alt2 } => {
                    jobs.push(Job::Try(*alt2, at));
                    Some((*alt1, at))
                }
                State::Capture { next, group_index, slot, .. } => match self.pattern.specials[group_index.as_usize()] {
                    Some(special) => self.run_group(special, (id, *next), at, &mut jobs)?,
                    None => {
                        jobs.push(Job::Restore(slot.as_usize(), self.slots[slot.as_usize()].replace(at)));
                        Some((*next, at))
                    }
                },
                State::Fail | State::Match { .. } => None,
            };
            jobs.extend(next.map(|(id, at)| Job::Try(id, at)));
        }
        Ok(None)
    }

    /// Runs a special group, given by the state that opens it and the first one in it. Returns where to go on.
    fn run_group(
        &mut self,
        special: Special,
        (opening, first): (StateID, StateID),
        at: usize,
        jobs: &mut Vec<Job>,
    ) -> Result<Option<(StateID, usize)>, TooSlow> {
        // The compiler numbers states in the order of the pattern, so the next one of this group closes it.
        let states = self.pattern.program.states().iter().enumerate().skip(opening.as_usize());
        let mut captures = states.filter_map(|(id, state)| match state {
            State::Capture { next, group_index, .. } => Some((*group_index, StateID::must(id), *next)),
            _ => None,
        });
        let closing = captures.next().and_then(|(group, ..)| captures.find(|(other, ..)| *other == group));
        let Some((_, last, next)) = closing else { return Ok(None) };
        self.steps += last.as_usize() - opening.as_usize() + self.slots.len();
        let before = self.slots.clone();
        let found = match special {
            Special::Behind | Special::NotBehind => self.run(first, (0..=at).rev(), Some(last), Some(at))?,
            Special::Ahead | Special::NotAhead | Special::Atomic => self.run(first, at..=at, Some(last), None)?,
        };
        let changed = before.into_iter().enumerate().filter(|(slot, before)| self.slots[*slot] != *before);
        jobs.extend(changed.map(|(slot, before)| Job::Restore(slot, before)));
        Ok(match special {
            Special::Atomic => found.map(|end| (next, end)),
            Special::Ahead | Special::Behind => found.map(|_| (next, at)),
            Special::NotAhead | Special::NotBehind => found.is_none().then_some((next, at)),
        })
    }
}
