//! Generates the tables of `docs/reference/performance.md` and the README's chart from `performance.jsonl`, which
//! `milena-bench --results` writes. `UPDATE=1` rewrites both files.

mod chart;
mod results;
mod tables;

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use crate::results::Results;

const BEGIN: &str = "<!-- generated: ";
const END: &str = "<!-- end -->";

fn doc(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(path)
}

fn results() -> Results {
    Results::parse(&fs::read_to_string(doc("reference/performance.jsonl")).unwrap())
}

/// Replaces the text between each pair of markers, and keeps the prose around them.
fn fill(page: &str, results: &Results) -> String {
    let mut parts = page.split(BEGIN);
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once(" -->").expect("an unterminated marker");
        let (_, prose) = rest.split_once(END).unwrap_or_else(|| panic!("{name:?} has no end marker"));
        filled += &format!("{BEGIN}{name} -->\n{}{END}{prose}", tables::render(name, results));
    }
    filled
}

fn assert_up_to_date(path: &str, expected: &str) {
    if env::var_os("UPDATE").is_some() {
        fs::write(doc(path), expected).unwrap();
    }
    assert!(
        fs::read_to_string(doc(path)).is_ok_and(|actual| actual == expected),
        "docs/{path} is out of date; run `UPDATE=1 cargo test -p xtask --test performance`"
    );
}

#[test]
fn the_page_is_up_to_date() {
    let path = "reference/performance.md";
    assert_up_to_date(path, &fill(&fs::read_to_string(doc(path)).unwrap(), &results()));
}

#[test]
fn the_chart_is_up_to_date() {
    assert_up_to_date("images/benchmark.svg", &chart::render(&results()));
}
