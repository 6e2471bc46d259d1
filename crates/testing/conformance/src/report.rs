//! The results of checks. Each check runs in its own process, and passes them on in a file.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

/// An error that means a case could not run, not that it failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Skip {
    /// The user can install this. CI must have it.
    #[error("needs {0}")]
    Missing(String),
    /// No installation would help, for example without permission to mount.
    #[error("this machine lacks {0}")]
    Unsupported(String),
}

/// The result of one case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    /// With the reason.
    Fail(String),
    /// The client does not have the feature, with an explanation.
    NotOffered(String),
    Skipped(Skip),
}

impl Outcome {
    /// Its name and detail in files.
    pub(crate) fn fields(&self) -> (&'static str, &str) {
        match self {
            Outcome::Ok => ("ok", ""),
            Outcome::Fail(why) => ("fail", why),
            Outcome::NotOffered(why) => ("n/a", why),
            Outcome::Skipped(Skip::Missing(what)) => ("missing", what),
            Outcome::Skipped(Skip::Unsupported(what)) => ("unsupported", what),
        }
    }

    pub(crate) fn parse(name: &str, detail: &str) -> Option<Self> {
        let detail = detail.to_owned();
        Some(match name {
            "ok" => Outcome::Ok,
            "fail" => Outcome::Fail(detail),
            "n/a" => Outcome::NotOffered(detail),
            "missing" => Outcome::Skipped(Skip::Missing(detail)),
            "unsupported" => Outcome::Skipped(Skip::Unsupported(detail)),
            _ => return None,
        })
    }
}

/// A Rust test, a client's feature, or a part of another check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    /// The check or client.
    pub subject: String,
    pub name: String,
    pub outcome: Outcome,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub cases: Vec<Case>,
}

impl Report {
    pub fn add(&mut self, subject: &str, name: &str, outcome: Outcome) {
        self.cases.push(Case { subject: subject.to_owned(), name: name.to_owned(), outcome });
    }

    /// Prints and adds the result of a case. `Ok` has a description of what was verified.
    pub fn record(&mut self, subject: &str, name: &str, result: Result<String>) {
        let (outcome, detail) = match result.map_err(anyhow::Error::downcast::<Skip>) {
            Ok(detail) => (Outcome::Ok, format!("ok {detail}")),
            Err(Ok(skip)) => (Outcome::Skipped(skip.clone()), format!("skipped: {skip}")),
            Err(Err(error)) => (Outcome::Fail(format!("{error:#}")), format!("FAIL {error:#}")),
        };
        println!("{subject}, {name}: {}", detail.trim_end());
        self.add(subject, name, outcome);
    }

    #[must_use]
    pub fn passed(&self) -> usize {
        self.cases.iter().filter(|case| case.outcome == Outcome::Ok).count()
    }

    #[must_use]
    pub fn failed(&self) -> usize {
        self.cases.iter().filter(|case| matches!(case.outcome, Outcome::Fail(_))).count()
    }

    /// Writes a line for each case: `subject TAB name TAB outcome TAB detail`.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, file: &Path) -> Result<()> {
        let mut text = String::new();
        for Case { subject, name, outcome } in &self.cases {
            let (outcome, detail) = outcome.fields();
            let fields = [subject, name, outcome, detail].map(|field| field.replace(['\t', '\n', '\r'], " "));
            let _ = writeln!(text, "{}", fields.join("\t"));
        }
        fs::write(file, text).with_context(|| format!("writing {}", file.display()))
    }

    /// Reads what [`Report::save`] wrote.
    ///
    /// # Errors
    /// Fails if the file is missing or has another format.
    pub fn load(file: &Path) -> Result<Self> {
        let mut report = Report::default();
        for line in fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?.lines() {
            match line.split('\t').collect::<Vec<_>>()[..] {
                [subject, name, outcome, detail] if let Some(outcome) = Outcome::parse(outcome, detail) => {
                    report.add(subject, name, outcome);
                }
                _ => bail!("{}: invalid line: {line}", file.display()),
            }
        }
        Ok(report)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_skip_is_recognized_under_context_and_every_outcome_survives_the_file() {
        let (missing, unsupported) = (Skip::Missing("Go".into()), Skip::Unsupported("FUSE".into()));
        let mut report = Report::default();
        report.record("a", "passes", Ok("3 records".into()));
        report.record("a", "fails", Err(anyhow!("two\tlines\nof it")));
        report.record("a", "missing", Err(anyhow!(missing.clone()).context("installing")));
        report.record("a", "unsupported", Err(unsupported.clone().into()));
        let file = tempfile::NamedTempFile::new().unwrap();
        report.save(file.path()).unwrap();
        let outcomes: Vec<_> = Report::load(file.path()).unwrap().cases.into_iter().map(|case| case.outcome).collect();
        let failure = Outcome::Fail("two lines of it".into());
        assert_eq!(outcomes, [Outcome::Ok, failure, Outcome::Skipped(missing), Outcome::Skipped(unsupported)]);
    }
}
