//! Which marks and pairs of features the simulator's seeds have reached.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::package::output_of;
use crate::root;

/// How many seeds have reached each.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    marks: BTreeMap<String, u64>,
    pairs: BTreeMap<(String, String), u64>,
    features: BTreeSet<String>,
}

impl Coverage {
    /// Finds the marks in the source. None has been reached yet.
    pub(super) fn of_source() -> Result<Self> {
        let mut grep = Command::new("git");
        grep.args(["grep", "--untracked", "-hoE", r#"mark!\("[^"]+"#, "--", "crates", ":!crates/xtask"]);
        let found = output_of(grep.current_dir(root()))?;
        let names = found.lines().filter_map(|line| line.split_once('"'));
        let marks: BTreeMap<_, _> = names.map(|(_, name)| (name.to_owned(), 0)).collect();
        ensure!(!marks.is_empty(), "the source has no marks");
        Ok(Self { marks, ..Self::default() })
    }

    /// Adds what the simulator has printed for one seed.
    pub(super) fn add(&mut self, output: &str) {
        for (_, mark) in output.lines().filter_map(|line| line.split_once(" mark ")) {
            self.marks.get_mut(mark).into_iter().for_each(|seeds| *seeds += 1);
        }
        let features = output.lines().find_map(|line| line.strip_prefix("reached: ")).unwrap_or_default();
        let features: BTreeSet<_> = features.split_whitespace().map(str::to_owned).collect();
        pairs(&features).for_each(|pair| *self.pairs.entry(pair).or_default() += 1);
        self.features.extend(features);
    }

    pub(super) fn unreached_marks(&self) -> impl Iterator<Item = &str> {
        self.marks.iter().filter(|(_, seeds)| **seeds == 0).map(|(mark, _)| mark.as_str())
    }

    /// A line for each pair of features, with its number of seeds.
    pub(super) fn pairs_as_tsv(&self) -> String {
        let line =
            |pair: (String, String)| format!("{}\t{}\t{}\n", pair.0, pair.1, self.pairs.get(&pair).unwrap_or(&0));
        pairs(&self.features).map(line).collect()
    }
}

fn pairs(features: &BTreeSet<String>) -> impl Iterator<Item = (String, String)> {
    let later = move |one: &'_ String| features.iter().filter(|other| *other > one).cloned().collect::<Vec<_>>();
    features.iter().flat_map(move |one| later(one).into_iter().map(move |other| (one.clone(), other)))
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:>8}  mark", "seeds")?;
        self.marks.iter().try_for_each(|(mark, seeds)| writeln!(f, "{seeds:>8}  {mark}"))?;
        let reached = self.marks.len() - self.unreached_marks().count();
        let (combined, all) = (self.pairs.len(), pairs(&self.features).count());
        let (marks, features) = (self.marks.len(), self.features.len());
        write!(f, "reached {reached} of {marks} marks, and {combined} of {all} pairs of the {features} features")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_counted_for_each_mark_of_the_source_and_each_pair() {
        let mut coverage = Coverage::of_source().unwrap();
        coverage.add(
            "features: tiers acls corruption\nreached: tiers acls\n       3 kills\n      12 mark repair.discards\n",
        );
        coverage.add("reached: tiers pauses\n       1 mark repair.discards\n");
        assert_eq!(coverage.marks["repair.discards"], 2);
        assert!(coverage.unreached_marks().any(|mark| mark == "repair.finds-hole"));
        assert_eq!(coverage.pairs_as_tsv(), "acls\tpauses\t0\nacls\ttiers\t1\npauses\ttiers\t1\n");
    }
}
