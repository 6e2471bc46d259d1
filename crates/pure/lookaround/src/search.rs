//! Runs a program by backtracking.
//!
//! A run tries each state at each position only once, so it takes linear time. But each visit to a special group starts
//! a run of its own, and therefore a search also has [`Limits`].

use std::{collections::BTreeMap, ops::Range};

use regex_automata::{PatternID, nfa::thompson::State, util::primitives::StateID};

use crate::{Group, Program, Special};

/// The most memory for one entry of [`Tried`], in a tree node that is half empty.
const TRIED_BYTES: usize = 64;

/// What all calls of one [`Search`] may use together.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A typical pattern takes a few steps for each byte of the text.
    pub steps: usize,
    /// The memory for backtracking.
    pub bytes: usize,
}

/// A search has reached its [`Limits`]. It is not known whether the pattern matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the search takes too many steps")]
pub struct Exhausted;

/// Searches in one text.
#[derive(Debug)]
pub struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    limits: Limits,
    steps: usize,
    /// Where each group of the program starts and ends.
    slots: Vec<Option<usize>>,
    /// The jobs of all runs in progress, outermost first.
    jobs: Vec<Job>,
    /// How many entries their [`Tried`] maps have.
    remembered: usize,
}

/// What is left to do if the current path fails.
#[derive(Clone, Copy, Debug)]
enum Job {
    Try(StateID, usize),
    /// Tries the alternatives of a union from `index` on. A job for each would let one step take unlimited memory.
    Alternatives {
        union: StateID,
        index: usize,
        at: usize,
    },
    Restore(u32, Option<usize>),
}

/// Clearing this many slots takes about as long as a step.
const SLOTS_PER_STEP: usize = 16;

/// For a state and a block of 64 positions, a bit for each position at which a run has tried the state.
type Tried = BTreeMap<(StateID, usize), u64>;

/// Where a run succeeds: at the state `last` or the end of the program, and only at the position `end` if there is one.
#[derive(Clone, Copy, Default)]
struct Goal {
    last: Option<StateID>,
    end: Option<usize>,
}

impl<'a> Search<'a> {
    pub(crate) fn new(program: &'a Program, text: &'a str, limits: Limits) -> Self {
        let slots = vec![None; program.nfa.group_info().slot_len()];
        Self { program, text, limits, steps: 0, slots, jobs: Vec::new(), remembered: 0 }
    }

    /// Whether the pattern matches the whole text.
    ///
    /// # Errors
    /// The search has reached its limits.
    pub fn matches_all(&mut self) -> Result<bool, Exhausted> {
        Ok(self.start(0..1, Some(self.text.len()))?.is_some())
    }

    /// The first match that starts at `from` or later.
    ///
    /// # Errors
    /// The search has reached its limits.
    pub fn find(&mut self, from: usize) -> Result<Option<Range<usize>>, Exhausted> {
        let end = self.start(from..self.text.len() + 1, None)?;
        Ok(self.slots[0].zip(end).map(|(start, end)| start..end))
    }

    /// What the group with this name has captured in the last match.
    #[must_use]
    pub fn group(&self, name: &str) -> Option<&'a str> {
        let index = self.program.nfa.group_info().to_index(PatternID::ZERO, name)?;
        self.text.get(self.slots[2 * index]?..self.slots[2 * index + 1]?)
    }

    /// The steps taken so far.
    #[must_use]
    pub fn steps(&self) -> usize {
        self.steps
    }

    fn start(&mut self, starts: Range<usize>, end: Option<usize>) -> Result<Option<usize>, Exhausted> {
        // A pattern can have thousands of groups, and a caller can search as many short texts.
        self.steps += self.slots.len() / SLOTS_PER_STEP;
        self.slots.fill(None);
        self.jobs.clear();
        self.run(self.program.nfa.start_anchored(), starts, Goal { last: None, end })
    }

    /// Goes from the state `first` to the goal, from each of `starts` in turn. Returns the position that it reaches.
    fn run(
        &mut self,
        first: StateID,
        starts: impl Iterator<Item = usize>,
        goal: Goal,
    ) -> Result<Option<usize>, Exhausted> {
        let (text, outer_jobs, mut tried) = (self.text, self.jobs.len(), Tried::new());
        let mut starts = starts.filter(|at| text.is_char_boundary(*at));
        let found = loop {
            let job = if self.jobs.len() > outer_jobs { self.jobs.pop() } else { None };
            let Some(job) = job.or_else(|| Some(Job::Try(first, starts.next()?))) else { break None };
            self.step()?;
            let Some((id, at)) = self.resume(job) else { continue };
            if goal.end.is_some_and(|end| at > end) || !self.is_first_try(&mut tried, id, at) {
                continue;
            }
            if goal.last != Some(id) && !matches!(self.program.nfa.state(id), State::Match { .. }) {
                self.advance(id, at)?;
            } else if goal.end.is_none_or(|end| at == end) {
                break Some(at);
            }
        };
        self.remembered -= tried.len();
        // Nothing backtracks into a finished run, but its captures are undone if the outer path fails.
        self.jobs.extract_if(outer_jobs.., |job| !matches!(job, Job::Restore(..))).for_each(drop);
        Ok(found)
    }

    fn step(&mut self) -> Result<(), Exhausted> {
        self.steps += 1;
        let bytes = self.jobs.capacity() * size_of::<Job>() + self.remembered * TRIED_BYTES;
        if self.steps > self.limits.steps || bytes > self.limits.bytes { Err(Exhausted) } else { Ok(()) }
    }

    /// The state and position at which a job continues, if it does.
    fn resume(&mut self, job: Job) -> Option<(StateID, usize)> {
        match job {
            Job::Try(id, at) => Some((id, at)),
            Job::Alternatives { union, index, at } => {
                let State::Union { alternates } = self.program.nfa.state(union) else { return None };
                if index + 1 < alternates.len() {
                    self.jobs.push(Job::Alternatives { union, index: index + 1, at });
                }
                Some((*alternates.get(index)?, at))
            }
            Job::Restore(slot, before) => {
                self.slots[slot as usize] = before;
                None
            }
        }
    }

    fn is_first_try(&mut self, tried: &mut Tried, id: StateID, at: usize) -> bool {
        let (positions, bit) = (tried.entry((id, at / 64)).or_default(), 1 << (at % 64));
        self.remembered += usize::from(*positions == 0);
        std::mem::replace(positions, *positions | bit) & bit == 0
    }

    /// Adds the jobs that follow from a state.
    fn advance(&mut self, id: StateID, at: usize) -> Result<(), Exhausted> {
        let (Program { nfa, groups }, bytes) = (self.program, self.text.as_bytes());
        let after_byte = |next: StateID| Job::Try(next, at + 1);
        let next = match nfa.state(id) {
            State::ByteRange { trans } => trans.matches(bytes, at).then_some(trans.next).map(after_byte),
            State::Sparse(transitions) => transitions.matches(bytes, at).map(after_byte),
            State::Dense(transitions) => transitions.matches(bytes, at).map(after_byte),
            State::Look { look, next } => nfa.look_matcher().matches(*look, bytes, at).then_some(Job::Try(*next, at)),
            State::Union { .. } => Some(Job::Alternatives { union: id, index: 0, at }),
            State::BinaryUnion { alt1, alt2 } => {
                self.jobs.push(Job::Try(*alt2, at));
                Some(Job::Try(*alt1, at))
            }
            State::Capture { next, slot, .. } => match groups.get(&id) {
                Some(group) => self.run_group(group, *next, at)?.map(|at| Job::Try(group.next, at)),
                None => {
                    self.jobs.push(Job::Restore(slot.as_u32(), self.slots[slot.as_usize()].replace(at)));
                    Some(Job::Try(*next, at))
                }
            },
            State::Fail | State::Match { .. } => None,
        };
        self.jobs.extend(next);
        Ok(())
    }

    /// Runs a special group from its first state. Returns the position at which the path continues, if it does.
    fn run_group(&mut self, group: &Group, first: StateID, at: usize) -> Result<Option<usize>, Exhausted> {
        let (earliest, end) = match group.special {
            Special::Behind | Special::NotBehind => (at.saturating_sub(group.reach), Some(at)),
            Special::Ahead | Special::NotAhead | Special::Atomic => (at, None),
        };
        let found = self.run(first, (earliest..=at).rev(), Goal { last: Some(group.last), end })?;
        Ok(match group.special {
            Special::Atomic => found,
            Special::Ahead | Special::Behind => found.map(|_| at),
            Special::NotAhead | Special::NotBehind => found.is_none().then_some(at),
        })
    }
}
