//! Compares Milena's own parsers and codecs with reference implementations, which the programs in `references` run.
//!
//! The tests are ignored because they install third-party software. The check `differential` runs them, and so does
//! `cargo test -p milena-differential -- --ignored`.

mod codecs;
mod json_schema;
mod regex;

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use conformance::dependencies::Dependency;
use schema::json::Node;

fn reference(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/differential/references").join(file)
}

fn output(command: &mut Command, input: &str) -> String {
    // Only for a program that hangs.
    const LIMIT: Duration = Duration::from_secs(1200);
    testkit::process::run(command, input, LIMIT).unwrap().success().unwrap()
}

/// The JSON that a Python script prints.
fn python(environment: &Dependency, script: &str) -> Node {
    Node::parse(&output(Command::new(environment.install().unwrap()).arg("-B").arg(reference(script)), "")).unwrap()
}

fn text<'a>(object: &'a Node, key: &str) -> &'a str {
    object.get(key).and_then(Node::text).unwrap()
}

fn items<'a>(object: &'a Node, key: &str) -> &'a [Node] {
    object.get(key).and_then(Node::items).unwrap()
}

/// Collects disagreements, so that one run shows the whole class of a bug.
#[derive(Default)]
struct Comparison {
    count: usize,
    disagreements: Vec<String>,
}

impl Comparison {
    fn check(&mut self, agrees: bool, describe: impl FnOnce() -> String) {
        self.count += 1;
        self.disagreements.extend((!agrees).then(describe));
    }

    /// `count_min` guards against a reference that silently produces few cases.
    fn finish(mut self, count_min: usize) {
        let (count, failed) = (self.count, self.disagreements.len());
        println!("{count} cases");
        self.disagreements.sort_by_key(String::len);
        self.disagreements.dedup();
        self.disagreements.truncate(40);
        assert!(failed == 0, "{failed} of {count} cases disagree, such as:\n{}", self.disagreements.join("\n"));
        assert!(count >= count_min, "only {count} cases");
    }
}
