//! Regular expressions in the syntax of ECMA-262. They run in linear time, so without lookaround and backreferences.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicUsize, Ordering},
};

use budget::Lease;
use regex_automata::nfa::thompson::{self, WhichCaptures, pikevm::PikeVM};

/// The memory of one automaton, and of all that a schema has.
const BYTES_MAX: usize = 2 << 20;
const ALL_BYTES_MAX: usize = 32 << 20;

/// The syntax tree takes this much for each byte of a pattern, and for each Unicode property or case-folded class.
const SYNTAX_BYTES: usize = 2 << 10;
const CLASS_BYTES: usize = 32 << 10;

const SPACES: &str = r"\t-\r\x{feff}\x{2028}\x{2029}\p{Zs}";

/// The bytes that the patterns of a schema have used.
pub(super) type Memory = Arc<AtomicUsize>;

/// It is compiled when first used: a registry parses many schemas, and validates with few.
pub(super) struct Pattern {
    pub(super) source: String,
    machine: OnceLock<(Option<PikeVM>, Lease)>,
    memory: Memory,
}

impl Pattern {
    pub(super) fn new(source: &str, memory: &Memory) -> Self {
        Self { source: source.to_owned(), machine: OnceLock::new(), memory: Arc::clone(memory) }
    }

    /// A failed reservation is not remembered, because a later one may succeed.
    fn machine(&self) -> Option<&PikeVM> {
        if self.machine.get().is_none() {
            let classes: usize = [r"\p", r"\P", "["].map(|start| self.source.matches(start).count()).iter().sum();
            let mut lease =
                budget::reserve(BYTES_MAX + self.source.len() * SYNTAX_BYTES + classes * CLASS_BYTES).ok()?;
            let machine = self.compile();
            lease.shrink_to(machine.as_ref().map_or(0, |machine| machine.get_nfa().memory_usage()));
            _ = self.machine.set((machine, lease));
        }
        self.machine.get()?.0.as_ref()
    }

    fn compile(&self) -> Option<PikeVM> {
        let limit = ALL_BYTES_MAX.checked_sub(self.memory.load(Ordering::Relaxed))?.min(BYTES_MAX);
        let config = thompson::Config::new().nfa_size_limit(Some(limit)).which_captures(WhichCaptures::Implicit);
        let machine = PikeVM::builder().thompson(config).build(&translate(&self.source)?);
        // One that is too large counts as well: finding that out took its time.
        let bytes =
            machine.as_ref().map_or_else(|error| error.size_limit().unwrap_or(0), |m| m.get_nfa().memory_usage());
        self.memory.fetch_add(bytes, Ordering::Relaxed);
        machine.ok()
    }

    /// Whether it occurs in the text; `None` if it cannot be run, or `work` does not suffice.
    pub(super) fn finds(&self, text: &str, work: &mut usize) -> Option<bool> {
        *work = work.checked_sub(1)?;
        let machine = self.machine()?;
        *work = work.saturating_sub((1 + text.len() / 16) * (1 + machine.get_nfa().states().len() / 64));
        (*work > 0).then(|| machine.is_match(&mut machine.create_cache(), text))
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

/// What an escape, or a part of a class, stands for.
enum Atom {
    Char(u32),
    Class(String),
}

impl Atom {
    fn written(self) -> String {
        match self {
            Self::Char(code) => format!(r"\x{{{code:x}}}"),
            Self::Class(class) => class,
        }
    }
}

fn take(rest: &mut &str) -> Option<char> {
    let first = rest.chars().next()?;
    *rest = &rest[first.len_utf8()..];
    Some(first)
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

/// The same expression for `regex_automata`, where `\d`, `\w` and `\b` would know all of Unicode.
fn translate(mut rest: &str) -> Option<String> {
    let (rest, mut out) = (&mut rest, String::new());
    while let Some(next) = take(rest) {
        match next {
            '\\' if skip(rest, "b") => out.push_str(r"(?-u:\b)"),
            '\\' if skip(rest, "B") => out.push_str(r"(?-u:\B)"),
            '\\' => out.push_str(&escape(rest)?.written()),
            '[' => out.push_str(&class(rest)?),
            '.' => out.push_str(r"[^\n\r\x{2028}\x{2029}]"),
            '{' if !begins_with_count(rest) => out.push_str(r"\{"),
            _ => out.push(next),
        }
    }
    Some(out)
}

fn begins_with_count(rest: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let after = rest.trim_start_matches(is_digit);
    after.len() < rest.len() && after.strip_prefix(',').unwrap_or(after).trim_start_matches(is_digit).starts_with('}')
}

fn class(rest: &mut &str) -> Option<String> {
    let atom = |rest: &mut &str| match take(rest)? {
        '\\' => escape(rest),
        other => Some(Atom::Char(other.into())),
    };
    // The inner class is empty. It makes `[]` and `[^]` legal.
    let mut out = format!(r"[{}[^\x00-\x{{10ffff}}]", if skip(rest, "^") { "^" } else { "" });
    while !skip(rest, "]") {
        let first = atom(rest)?;
        if !rest.starts_with("-]") && skip(rest, "-") {
            let last = atom(rest)?;
            let dash = if matches!((&first, &last), (Atom::Char(_), Atom::Char(_))) { "-" } else { r"\-" };
            out.extend([&first.written(), dash, &last.written()]);
        } else {
            out.push_str(&first.written());
        }
    }
    Some(out + "]")
}

fn hex(rest: &mut &str, length: usize) -> Option<u32> {
    let (digits, after) = rest.split_at_checked(length)?;
    *rest = after;
    u32::from_str_radix(digits, 16).ok()
}

fn escape(rest: &mut &str) -> Option<Atom> {
    let letter = take(rest)?;
    let class = |members| Atom::Class(format!("[{}{members}]", if letter.is_uppercase() { "^" } else { "" }));
    Some(match letter {
        'd' | 'D' => class("0-9"),
        'w' | 'W' => class("0-9A-Za-z_"),
        's' | 'S' => class(SPACES),
        'p' | 'P' => {
            let (name, after) = rest.split_once('}')?;
            *rest = after;
            Atom::Class(format!(r"\{letter}{name}}}"))
        }
        '0' => Atom::Char(0),
        'b' => Atom::Char(8),
        't' => Atom::Char(9),
        'n' => Atom::Char(10),
        'v' => Atom::Char(11),
        'f' => Atom::Char(12),
        'r' => Atom::Char(13),
        'c' => Atom::Char(u32::from(take(rest)?) % 32),
        'x' => Atom::Char(hex(rest, 2)?),
        'u' if skip(rest, "{") => {
            let code = hex(rest, rest.find('}')?)?;
            take(rest).map(|_| Atom::Char(code))?
        }
        'u' => match hex(rest, 4)? {
            high @ 0xd800..0xdc00 if skip(rest, r"\u") => {
                Atom::Char(0x10000 + ((high - 0xd800) << 10) + hex(rest, 4)?.checked_sub(0xdc00)?)
            }
            code => Atom::Char(code),
        },
        _ if letter.is_ascii_alphanumeric() => return None,
        _ => Atom::Char(letter.into()),
    })
}
