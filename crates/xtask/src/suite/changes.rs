//! Works out what a change can affect, for `--changed`. When in doubt, the answer is everything.

use std::{collections::BTreeSet, process::Command};

use anyhow::{Context, Result};

use crate::{
    package::output_of,
    root,
    workspace::{Package, Workspace},
};

/// Files that the tests of a package use, although they are outside it and its dependencies.
const TEST_INPUTS: [(&str, &[&str]); 7] = [
    ("milena", &["docs/", "packaging/", "crates/node/broker/tests/released/", "crates/io/tls/tests/"]),
    ("milena-conformance", &["docs/"]),
    ("milena-fuzz", &["crates/io/tls/tests/"]),
    ("milena-identity", &["crates/io/tls/tests/"]),
    ("milena-lake", &["crates/node/broker/tests/released/"]),
    ("milena-server", &["crates/node/broker/tests/rules/"]),
    // It checks the links, comments and layering of the whole repository.
    ("xtask", &[""]),
];

/// Files that no program is compiled from. Only the tests and checks that name them are affected.
const DATA: [&str; 11] = [
    "*.md",
    ".github/",
    "deny.toml",
    "docs/",
    "examples/",
    "packaging/",
    "crates/testing/conformance/suites/containers/",
    "crates/testing/conformance/suites/identity/",
    "crates/testing/conformance/suites/mirror/",
    "crates/testing/conformance/suites/repair/",
    "crates/testing/conformance/suites/sql/",
];

/// The effects of a set of changed files.
#[derive(Debug, Default)]
pub(super) struct Changes {
    paths: Vec<String>,
    /// The packages whose libraries and programs may behave differently.
    programs: BTreeSet<&'static str>,
    /// The packages whose tests may have a different result.
    tests: BTreeSet<&'static str>,
}

/// The files that differ between `revision` and the working tree, relative to the root.
pub(super) fn paths_since(revision: &str) -> Result<Vec<String>> {
    let git = |args: &[&str]| output_of(Command::new("git").args(args).current_dir(root()));
    let tracked = git(&["diff", "--name-only", "--no-renames", "-z", "--end-of-options", revision, "--"]);
    let tracked = tracked.with_context(|| format!("cannot compare the working tree with {revision}"))?;
    let untracked = git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    Ok(tracked.split_terminator('\0').chain(untracked.split_terminator('\0')).map(str::to_owned).collect())
}

/// A pattern is the beginning of a path, or `*` and its end.
fn matches(pattern: &str, path: &str) -> bool {
    pattern.strip_prefix('*').map_or_else(|| path.starts_with(pattern), |suffix| path.ends_with(suffix))
}

impl Changes {
    /// `Err` has a path that can affect everything, such as `Cargo.lock` or the code of the suite itself.
    pub(super) fn of(paths: Vec<String>, workspace: &'static Workspace) -> Result<Self, String> {
        let mut changes = Self::default();
        for path in paths.iter().filter(|path| !DATA.iter().any(|pattern| matches(pattern, path))) {
            let file = root().join(path);
            match workspace.packages.iter().find(|package| file.starts_with(package.directory())) {
                Some(package) if file.starts_with(package.directory().join("tests")) => {
                    changes.tests.insert(&package.name)
                }
                Some(package) if package.name != "xtask" => changes.programs.insert(&package.name),
                _ => return Err(path.clone()),
            };
        }
        changes.paths = paths;
        while let Some(dependent) = workspace.packages.iter().find(|package| changes.newly_reaches(package)) {
            changes.programs.insert(&dependent.name);
        }
        for Package { name, dependencies, .. } in &workspace.packages {
            let has_changed_input =
                TEST_INPUTS.iter().any(|(reader, inputs)| reader == name && changes.has_any(inputs));
            let has_changed_dependency =
                dependencies.iter().any(|dependency| changes.affects_program(&dependency.name));
            if changes.affects_program(name) || has_changed_dependency || has_changed_input {
                changes.tests.insert(name);
            }
        }
        Ok(changes)
    }

    fn newly_reaches(&self, package: &Package) -> bool {
        let mut linked = package.dependencies.iter().filter(|dependency| !dependency.is_dev());
        !self.affects_program(&package.name) && linked.any(|dependency| self.affects_program(&dependency.name))
    }

    /// Whether a changed file [matches] one of the patterns.
    pub(super) fn has_any(&self, patterns: &[&str]) -> bool {
        self.paths.iter().any(|path| patterns.iter().any(|pattern| matches(pattern, path)))
    }

    /// The packages whose programs or tests are affected.
    pub(super) fn packages(&self) -> impl Iterator<Item = &str> {
        self.tests.iter().copied()
    }

    pub(super) fn affects_program(&self, package: &str) -> bool {
        self.programs.contains(package)
    }

    pub(super) fn affects_tests(&self, package: &str) -> bool {
        self.tests.contains(package)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::{fs, path::Path};

    use super::*;

    pub(in crate::suite) fn changes(path: &str) -> Result<Changes, String> {
        Changes::of(vec![path.to_owned()], Workspace::get().unwrap())
    }

    #[test]
    fn a_change_reaches_the_dependents_of_its_package() {
        let raft = changes("crates/pure/raft/src/lib.rs").unwrap();
        assert!(raft.affects_program("milena") && raft.affects_tests("milena-sim"));
        assert!(!raft.affects_tests("milena-storage") && !raft.affects_program("milena-lake"));
        let testkit = changes("crates/testing/testkit/src/lib.rs").unwrap();
        assert!(testkit.affects_tests("milena") && !testkit.affects_program("milena"));
    }

    #[test]
    fn a_change_to_a_test_affects_no_program() {
        let changes = changes("crates/io/storage/tests/proofs/main.rs").unwrap();
        assert_eq!((changes.programs, changes.tests), ([].into(), ["milena-storage", "xtask"].into()));
    }

    #[test]
    fn an_unknown_path_affects_everything() {
        for path in ["Cargo.lock", "lints/rustc", "crates/removed/src/lib.rs", "crates/xtask/src/suite.rs"] {
            assert_eq!(changes(path).unwrap_err(), path);
        }
    }

    #[test]
    fn an_unknown_revision_is_an_error() {
        assert!(paths_since("--no-such-revision").is_err());
    }

    /// Finds the relative paths in string literals that lead to another package or to the docs.
    #[test]
    fn every_file_that_a_test_borrows_selects_that_test() {
        let mut borrowed = 0;
        for package in &Workspace::get().unwrap().packages {
            let is_rust = |path: &Path| path.extension().is_some_and(|extension| extension == "rs");
            for source in crate::files_in(package.directory()).unwrap().into_iter().filter(|path| is_rust(path)) {
                let text = fs::read_to_string(&source).unwrap();
                for literal in text.split('"').filter(|it| it.trim_start_matches('/').starts_with("../")) {
                    // `concat!` and `format!` put the package's directory in front of a leading slash.
                    let base = if literal.starts_with('/') { package.directory() } else { source.parent().unwrap() };
                    let Ok(file) = base.join(literal.trim_start_matches('/')).canonicalize() else { continue };
                    if !file.starts_with(package.directory()) && !package.directory().starts_with(&file) {
                        let path = format!("{}/", file.strip_prefix(root()).unwrap().display());
                        let is_selected = changes(&path).map_or(true, |changes| changes.affects_tests(&package.name));
                        assert!(is_selected, "add {path} to TEST_INPUTS, because {} uses it", source.display());
                        borrowed += 1;
                    }
                }
            }
        }
        assert!(borrowed > 10);
    }
}
