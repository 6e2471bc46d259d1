//! Regular expressions in the syntax of ECMA-262, without backreferences.
//!
//! A pattern without lookaround runs in linear time. The others run by backtracking, which can reach its limits.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicUsize, Ordering},
};

use budget::{Exceeded, Lease};
use lookaround::{CompileError, Exhausted, Limits, Program};
use regex_automata::nfa::thompson::{self, WhichCaptures, pikevm::PikeVM};

mod syntax;

/// The memory of one automaton, and of all that a schema has.
const BYTES_MAX: usize = 8 << 20;
const ALL_BYTES_MAX: usize = 32 << 20;

/// The syntax tree takes this much for each byte of a pattern, and for each Unicode property or case-folded class.
const SYNTAX_BYTES: usize = 2 << 10;
const CLASS_BYTES: usize = 32 << 10;

/// A linear search takes this much for each state of the automaton.
const STATE_BYTES: usize = 48;

/// Backtracking may take this much, and more for each byte of the text.
const BACKTRACKING_BYTES_MIN: usize = 4 << 20;
const BACKTRACKING_BYTES_PER_BYTE: usize = 64;

/// How many steps of backtracking count as one unit of work.
const STEPS_PER_WORK: usize = 4;

/// Why it is not known whether a pattern matches. The text follows the pattern in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Undecided {
    #[error("is malformed or has unknown syntax")]
    Malformed,
    #[error("has a backreference, which is not supported")]
    Backreference,
    #[error("is too large; reduce its repetition counts, and limit the length with maxLength instead")]
    TooLarge,
    #[error("takes too many steps")]
    Exhausted,
    #[error("cannot be run: {0}")]
    Memory(Exceeded),
}

/// The bytes that the patterns of a schema have used.
pub(super) type Memory = Arc<AtomicUsize>;

/// It is compiled when first used: a registry parses many schemas, and validates with few.
pub(super) struct Pattern {
    pub(super) source: String,
    machine: OnceLock<(Result<Machine, Undecided>, Lease)>,
    memory: Memory,
}

enum Machine {
    Linear(PikeVM),
    Backtracking(Program),
}

impl Machine {
    fn new(source: &str, bytes_max: usize) -> Result<Self, Undecided> {
        let translated = syntax::translate(source)?;
        if translated.has_lookaround {
            return Program::new(&translated.text, bytes_max).map(Self::Backtracking).map_err(|error| match error {
                CompileError::Syntax(_) => Undecided::Malformed,
                CompileError::TooLarge => Undecided::TooLarge,
            });
        }
        let config = thompson::Config::new().nfa_size_limit(Some(bytes_max)).which_captures(WhichCaptures::Implicit);
        let machine = PikeVM::builder().thompson(config).build(&translated.text);
        machine
            .map(Self::Linear)
            .map_err(|error| error.size_limit().map_or(Undecided::Malformed, |_| Undecided::TooLarge))
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Linear(machine) => machine.get_nfa().memory_usage(),
            Self::Backtracking(program) => program.memory_usage(),
        }
    }

    fn finds(&self, text: &str, work: &mut usize) -> Result<bool, Undecided> {
        match self {
            Self::Linear(machine) => {
                let states = machine.get_nfa().states().len();
                spend(work, (1 + text.len() / 16) * (1 + states / 64))?;
                let _lease = budget::reserve(states * STATE_BYTES).map_err(Undecided::Memory)?;
                Ok(machine.is_match(&mut machine.create_cache(), text))
            }
            Self::Backtracking(program) => {
                let bytes = BACKTRACKING_BYTES_MIN + text.len() * BACKTRACKING_BYTES_PER_BYTE;
                let _lease = budget::reserve(bytes).map_err(Undecided::Memory)?;
                let mut search = program.search(text, Limits { steps: work.saturating_mul(STEPS_PER_WORK), bytes });
                let found = search.find(0);
                spend(work, search.steps() / STEPS_PER_WORK)?;
                found.map(|found| found.is_some()).map_err(|Exhausted| Undecided::Exhausted)
            }
        }
    }
}

fn spend(work: &mut usize, amount: usize) -> Result<(), Undecided> {
    *work = work.saturating_sub(amount);
    if *work == 0 { Err(Undecided::Exhausted) } else { Ok(()) }
}

impl Pattern {
    pub(super) fn new(source: &str, memory: &Memory) -> Self {
        Self { source: source.to_owned(), machine: OnceLock::new(), memory: Arc::clone(memory) }
    }

    /// A failed reservation is not remembered, because a later one may succeed.
    fn machine(&self) -> Result<&Machine, Undecided> {
        let (machine, _) = match self.machine.get() {
            Some(compiled) => compiled,
            None => {
                let classes: usize = [r"\p", r"\P", "["].map(|start| self.source.matches(start).count()).iter().sum();
                // The compiler holds its own form of the automaton until the final one is complete.
                let bytes = 2 * BYTES_MAX + self.source.len() * SYNTAX_BYTES + classes * CLASS_BYTES;
                let mut lease = budget::reserve(bytes).map_err(Undecided::Memory)?;
                self.machine.get_or_init(|| {
                    let machine = self.compile();
                    lease.shrink_to(machine.as_ref().map_or(0, Machine::bytes));
                    (machine, lease)
                })
            }
        };
        machine.as_ref().map_err(|undecided| *undecided)
    }

    fn compile(&self) -> Result<Machine, Undecided> {
        let left = ALL_BYTES_MAX.checked_sub(self.memory.load(Ordering::Relaxed)).ok_or(Undecided::TooLarge)?;
        let limit = left.min(BYTES_MAX);
        let machine = Machine::new(&self.source, limit);
        let bytes = match &machine {
            Ok(machine) => machine.bytes(),
            // It counts as well, because finding that out took time.
            Err(Undecided::TooLarge) => limit,
            Err(_) => 0,
        };
        self.memory.fetch_add(bytes, Ordering::Relaxed);
        machine
    }

    /// Whether it occurs in the text.
    pub(super) fn finds(&self, text: &str, work: &mut usize) -> Result<bool, Undecided> {
        spend(work, 1)?;
        self.machine()?.finds(text, work)
    }

    /// Whether it is plain from their beginnings, such as `^x-` and `^y-`, that no text matches both.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        self.prefix().bytes().zip(other.prefix().bytes()).any(|(one, other)| one != other)
    }

    fn prefix(&self) -> &str {
        let rest = self.source.strip_prefix('^').filter(|rest| !rest.contains('|')).unwrap_or_default();
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"-_/:@".contains(c)).unwrap_or(rest.len());
        &rest[..end.saturating_sub(usize::from(rest[end..].starts_with(['?', '*', '{'])))]
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}
