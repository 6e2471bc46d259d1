//! Reads the file that `milena-bench --results` writes.

use std::collections::BTreeMap;

use serde::Deserialize;

/// One invocation of the benchmark.
#[derive(Clone, Deserialize)]
pub(crate) struct Run {
    pub(crate) arguments: String,
    pub(crate) machine: String,
    /// The checksum of the `milena` binary.
    build: String,
}

#[derive(Deserialize)]
struct Comparison {
    title: String,
    columns: Vec<String>,
    /// By system. A pass has a value for each column, unless that value is unknown.
    passes: BTreeMap<String, Vec<Vec<Option<f64>>>>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Line {
    Run(Run),
    Comparison(Comparison),
}

/// Selects a column of one comparison.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Metric {
    /// Any distinctive part of the title.
    title: &'static str,
    column: &'static str,
    /// Whether the run had `--tls`, which the titles do not show.
    tls: bool,
}

impl Metric {
    pub(crate) const fn new(title: &'static str, column: &'static str) -> Self {
        Self { title, column, tls: false }
    }

    pub(crate) const fn with_tls(self) -> Self {
        Self { tls: true, ..self }
    }
}

pub(crate) struct Results {
    pub(crate) runs: Vec<Run>,
    /// Each with whether its run used TLS.
    comparisons: Vec<(Comparison, bool)>,
}

impl Results {
    /// Panics unless all results come from one build on one machine.
    pub(crate) fn parse(text: &str) -> Self {
        let mut results = Self { runs: Vec::new(), comparisons: Vec::new() };
        for line in text.lines() {
            match serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")) {
                Line::Run(run) => {
                    let first = results.runs.first().unwrap_or(&run);
                    assert!(first.build == run.build, "`{}` measured another build", run.arguments);
                    assert!(first.machine == run.machine, "`{}` ran on another machine", run.arguments);
                    results.runs.push(run);
                }
                Line::Comparison(comparison) => {
                    let run = results.runs.last().expect("a comparison before the first run");
                    results.comparisons.push((comparison, run.arguments.split(' ').any(|word| word == "--tls")));
                }
            }
        }
        results
    }

    /// Returns `None` if the system did not take part. Panics unless exactly one comparison matches, so that a result
    /// cannot be picked from several runs.
    pub(crate) fn get(&self, metric: Metric, system: &str) -> Option<Samples> {
        let matches = |(it, tls): &&(Comparison, bool)| it.title.contains(metric.title) && *tls == metric.tls;
        let found = Vec::from_iter(self.comparisons.iter().filter(matches));
        let [(comparison, _)] = found[..] else { panic!("{} comparisons match {metric:?}", found.len()) };
        let column = comparison.columns.iter().position(|column| column == metric.column);
        let column = column.unwrap_or_else(|| panic!("{metric:?} is not among {:?}", comparison.columns));
        let value = |pass: &Vec<Option<f64>>| pass[column].unwrap_or_else(|| panic!("{metric:?} is unknown"));
        let mut values = Vec::from_iter(comparison.passes.get(system)?.iter().map(value));
        values.sort_by(f64::total_cmp);
        Some(Samples(values))
    }
}

/// The values of all passes, in ascending order.
pub(crate) struct Samples(Vec<f64>);

impl Samples {
    pub(crate) fn median(&self) -> f64 {
        f64::midpoint(self.0[(self.0.len() - 1) / 2], self.0[self.0.len() / 2])
    }

    /// The median, followed by the lowest and highest value if they differ.
    pub(crate) fn with_range(&self) -> String {
        let [median, min, max] = [self.median(), self.0[0], self.0[self.0.len() - 1]].map(rounded);
        if min == max { median } else { format!("{median} ({min}–{max})") }
    }
}

/// Prints no more digits than a benchmark can resolve.
pub(crate) fn rounded(value: f64) -> String {
    match value.round() as u64 {
        whole @ 1000.. => format!("{},{:03}", whole / 1000, whole % 1000),
        whole @ 10.. => whole.to_string(),
        _ => format!("{value:.2}"),
    }
}

#[test]
#[should_panic(expected = "measured another build")]
fn results_of_two_builds_are_rejected() {
    let run = |build| format!(r#"{{"arguments": "topics", "machine": "2 CPUs", "build": "{build}"}}"#);
    Results::parse(&[run("1"), run("2")].join("\n"));
}
