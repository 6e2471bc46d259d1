//! The table of clients and features, and its comparison with Apache Kafka.
//!
//! A run against Apache Kafka saves its outcomes to a file in the repository, so that a diff shows any change.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::CLIENTS;
use crate::features::FEATURES;
use crate::report::{Case, Outcome, Report};

/// Features down, clients across. Empty if no client ran.
#[must_use]
pub fn render(report: &Report) -> String {
    let outcome = |client: &str, feature: &str| {
        report.cases.iter().find(|case| case.subject == client && case.name == feature).map(|case| &case.outcome)
    };
    let clients: Vec<_> =
        CLIENTS.iter().map(|client| client.name).filter(|name| outcome(name, FEATURES[0]).is_some()).collect();
    if clients.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{:<14}  {}\n", "", clients.join("  "));
    for feature in FEATURES {
        let _ = write!(text, "{feature:<14}");
        for client in &clients {
            let mark = match outcome(client, feature) {
                Some(Outcome::Ok) => "ok",
                Some(Outcome::Fail(_)) => "FAIL",
                Some(Outcome::NotOffered(_) | Outcome::Skipped(_)) => "–",
                None => "?",
            };
            let _ = write!(text, "  {mark:<width$}", width = client.len());
        }
        text.truncate(text.trim_end().len());
        text.push('\n');
    }
    text
}

/// Updates Apache Kafka's outcomes in `file`. Keeps the rows of cases that did not run.
///
/// # Errors
/// Fails if the file has another format or cannot be written.
pub fn save_baseline(report: &Report, file: &Path) -> Result<()> {
    let mut baseline = read_baseline(file)?;
    for case in executed(report) {
        baseline.insert((case.subject.clone(), case.name.clone()), case.outcome.fields().0.to_owned());
    }
    let lines = baseline.iter().map(|((subject, name), outcome)| format!("{subject}\t{name}\t{outcome}\n"));
    fs::write(file, lines.collect::<String>()).with_context(|| format!("writing {}", file.display()))
}

/// A line for each case whose outcome differs from Apache Kafka's in `file`.
///
/// # Errors
/// Fails if the file has another format.
pub fn differences(report: &Report, file: &Path) -> Result<Vec<String>> {
    let baseline = read_baseline(file)?;
    let mut lines = Vec::new();
    for Case { subject, name, outcome } in executed(report) {
        let ours = outcome.fields().0;
        match baseline.get(&(subject.clone(), name.clone())) {
            Some(theirs) if theirs == ours => {}
            Some(theirs) => lines.push(format!("{subject}, {name}: {ours} here, {theirs} on Apache Kafka")),
            None if !CLIENTS.iter().any(|client| client.name == subject) => {}
            None => lines.push(format!("{subject}, {name}: {ours} here, not yet tried with Apache Kafka")),
        }
    }
    Ok(lines)
}

fn executed(report: &Report) -> impl Iterator<Item = &Case> {
    report.cases.iter().filter(|case| !matches!(case.outcome, Outcome::Skipped(_)))
}

fn read_baseline(file: &Path) -> Result<BTreeMap<(String, String), String>> {
    let mut baseline = BTreeMap::new();
    for line in fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?.lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        ensure!(fields.len() == 3, "{}: invalid line: {line}", file.display());
        baseline.insert((fields[0].to_owned(), fields[1].to_owned()), fields[2].to_owned());
    }
    Ok(baseline)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_baseline_is_updated_case_by_case_and_compared() {
        let file = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let mut kafka = Report::default();
        kafka.add("kcat", "none", Outcome::Ok);
        kafka.add("kcat", "create", Outcome::NotOffered("no administration".into()));
        save_baseline(&kafka, &file).unwrap();
        let mut ours = Report::default();
        ours.add("kcat", "none", Outcome::Fail("no".into()));
        ours.add("kcat", "create", Outcome::NotOffered(String::new()));
        assert_eq!(differences(&ours, &file).unwrap(), ["kcat, none: fail here, ok on Apache Kafka"]);
        let mut later = Report::default();
        later.add("java", "none", Outcome::Ok);
        save_baseline(&later, &file).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "java\tnone\tok\nkcat\tcreate\tn/a\nkcat\tnone\tok\n");
    }

    #[test]
    fn the_table_shows_a_failed_feature() {
        let mut report = Report::default();
        report.add("kcat", FEATURES[0], Outcome::Fail("no".into()));
        let table = render(&report);
        assert!(table.lines().any(|line| line.split_whitespace().eq([FEATURES[0], "FAIL"])), "{table}");
    }
}
