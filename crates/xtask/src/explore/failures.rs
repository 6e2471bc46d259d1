//! What `explore` has found, and whether `crates/testing/sim/failing.tsv` lists it.
//!
//! That file has a line for each failure that is not fixed yet: `commit TAB command TAB what failed`. A seed gives
//! another run once the order of events changes, so the command is sure to fail only at that commit. Another seed with
//! the same bug has other numbers in its message; so a failure counts as listed if its message is the same without
//! them.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::package::output_of;
use crate::root;

const FILE: &str = "crates/testing/sim/failing.tsv";

#[derive(Debug)]
pub(super) struct Failure {
    /// Replays it.
    pub(super) command: String,
    pub(super) what: String,
}

#[derive(Debug)]
pub(super) struct Failures {
    commit: String,
    listed: Vec<Failure>,
    found: Vec<Failure>,
}

impl Failures {
    /// Reads the list. Nothing has been found yet.
    pub(super) fn read() -> Result<Self> {
        let text = fs::read_to_string(root().join(FILE)).with_context(|| format!("reading {FILE}"))?;
        let mut git = Command::new("git");
        git.args(["describe", "--always", "--dirty", "--exclude=*"]).current_dir(root());
        let commit = output_of(&mut git).map_or_else(|_| "unknown".to_owned(), |commit| commit.trim().to_owned());
        Self::parse(&text, commit)
    }

    fn parse(text: &str, commit: String) -> Result<Self> {
        let line = |line: &str| match line.split('\t').collect::<Vec<_>>()[..] {
            [_, command, what] => Ok(Failure { command: command.to_owned(), what: what.to_owned() }),
            _ => bail!("a line of {FILE} has a commit, a command and what failed, with tabs between them; not: {line}"),
        };
        Ok(Self { commit, listed: text.lines().map(line).collect::<Result<_>>()?, found: Vec::new() })
    }

    /// Keeps a failure, and prints it at once: the run may be interrupted.
    pub(super) fn add(&mut self, mut failure: Failure) {
        failure.what = failure.what.split_whitespace().collect::<Vec<_>>().join(" ");
        let kind = if self.is_listed(&failure) { "listed failure" } else { "NEW FAILURE" };
        println!("{kind}: {}\n  replay: {}", failure.what, failure.command);
        self.found.push(failure);
    }

    fn is_listed(&self, failure: &Failure) -> bool {
        let words = |failure: &Failure| failure.what.replace(|c: char| c.is_ascii_digit(), "");
        self.listed.iter().any(|listed| words(listed) == words(failure))
    }

    pub(super) fn has_new(&self) -> bool {
        !self.found.iter().all(|failure| self.is_listed(failure))
    }

    /// All failures, as lines for the list.
    pub(super) fn summary(&self) -> String {
        let (listed, new): (Vec<&Failure>, Vec<_>) = self.found.iter().partition(|failure| self.is_listed(failure));
        let mut text = String::new();
        for (title, failures) in [("with the message of a line in", &listed), ("new; fix them, or add them to", &new)] {
            if !failures.is_empty() {
                _ = writeln!(text, "{title} {FILE}:");
            }
            for Failure { command, what } in failures {
                _ = writeln!(text, "{}\t{command}\t{what}", self.commit);
            }
        }
        _ = writeln!(text, "{} new, {} listed; {FILE} has {} lines", new.len(), listed.len(), self.listed.len());
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_new_unless_only_its_numbers_differ_from_a_listed_one() {
        let mut failures = Failures::parse("abc\tsim --seed 1\toffset 20 is lost\n", "def".to_owned()).unwrap();
        failures.add(Failure { command: "sim --seed 2".to_owned(), what: "offset 7 is lost".to_owned() });
        assert!(!failures.has_new());
        failures.add(Failure { command: "sim --seed 3".to_owned(), what: "offset 7 is\n\tthere twice ".to_owned() });
        assert!(failures.has_new());
        let summary = failures.summary();
        assert!(summary.contains("\ndef\tsim --seed 2\toffset 7 is lost\nnew; "), "{summary}");
        assert!(summary.contains("\ndef\tsim --seed 3\toffset 7 is there twice\n1 new, 1 listed"), "{summary}");
    }

    #[test]
    fn each_line_of_the_list_has_three_fields() {
        Failures::read().unwrap();
        assert!(Failures::parse("sim --seed 1\n", String::new()).is_err());
    }
}
