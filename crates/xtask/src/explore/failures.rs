//! What `explore` has found.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug)]
pub(super) struct Failure {
    /// Failures of one group probably have the same cause.
    pub(super) group: String,
    pub(super) what: String,
    /// Replays it.
    pub(super) command: String,
}

#[derive(Debug, Default)]
pub(super) struct Failures(BTreeMap<String, Vec<Failure>>);

impl Failures {
    /// Keeps a failure, and prints it at once, because the run may be interrupted.
    pub(super) fn add(&mut self, mut failure: Failure) {
        failure.what = failure.what.split_whitespace().collect::<Vec<_>>().join(" ");
        println!("FAILURE: {}\n  replay: {}", failure.what, failure.command);
        self.0.entry(failure.group.clone()).or_default().push(failure);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// One example of each group.
impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (group, failures) in &self.0 {
            writeln!(f, "{} × {group}\n  {}\n  replay: {}", failures.len(), failures[0].what, failures[0].command)?;
        }
        writeln!(f, "{} failures in {} groups", self.0.values().map(Vec::len).sum::<usize>(), self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_has_one_example_of_each_group() {
        let mut failures = Failures::default();
        for (group, what, command) in [("b", "lost\n\tat 7", "one"), ("a", "stuck", "two"), ("b", "lost at 9", "three")]
        {
            failures.add(Failure { group: group.into(), what: what.into(), command: command.into() });
        }
        let expected = "1 × a\n  stuck\n  replay: two\n2 × b\n  lost at 7\n  replay: one\n3 failures in 2 groups\n";
        assert_eq!(failures.to_string(), expected);
    }
}
