//! Turns the options into the jobs to run and the test executables to build.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Result, ensure};
use conformance::{
    checks::{Against, Context, Options},
    dependencies::Dependency,
};

use super::{
    changes::Changes,
    scheduler::Load,
    table::{self, CHECKS, Check},
    targets::TestTarget,
};

/// A row of the table, or the installation of something that a row uses.
pub(super) struct Job {
    pub name: String,
    pub load: Load,
    /// Jobs without which it cannot run.
    pub needs: Vec<&'static str>,
    /// Jobs that it waits for, however they end.
    pub after: Vec<String>,
    work: Work,
}

enum Work {
    Check(fn(&mut Context) -> Result<()>),
    Install(&'static Dependency),
}

impl Job {
    pub(super) fn run(&self, cx: &mut Context) -> Result<()> {
        match self.work {
            Work::Check(run) => run(cx),
            Work::Install(dependency) => {
                // The checks that use it try again, and report the error.
                if let Err(error) = dependency.install() {
                    println!("{error:#}");
                }
                Ok(())
            }
        }
    }
}

/// What one run does. The jobs read it from the scratch directory, because files can change in the meantime.
#[derive(Debug, serde::Deserialize, serde::Serialize)]
pub(super) struct Plan {
    checks: BTreeSet<String>,
    /// The [IDs](TestTarget::id) of the test executables.
    tests: BTreeSet<String>,
}

impl Plan {
    const FILE: &str = "plan.json";

    /// Without `changes`, everything counts as affected.
    pub(super) fn new(options: &Options, changes: Option<&Changes>) -> Result<Self> {
        let enabled: Vec<&Check> = CHECKS.iter().filter(|check| check.is_enabled(options)).collect();
        ensure!(!enabled.is_empty(), "--quick has no check that runs against Apache Kafka");
        ensure!(!options.dist || options.against == Against::Milena, "--dist does not apply to Apache Kafka");
        for name in &options.only {
            ensure!(CHECKS.iter().any(|check| check.matches(name)), "unknown check {name:?}\n\n{}", table::help());
            ensure!(enabled.iter().any(|check| check.matches(name)), "another option excludes the check {name}");
        }
        let mut plan = Self { checks: BTreeSet::new(), tests: BTreeSet::new() };
        let mut needed = BTreeSet::<&str>::new();
        for check in enabled.into_iter().rev() {
            let is_named = options.only.is_empty() || options.only.iter().any(|name| check.matches(name));
            let is_needed = needed.contains(check.name);
            let is_wanted = |test: &TestTarget| {
                let is_affected = changes.is_none_or(|changes| changes.affects_tests(&test.package.name));
                let is_run = test.checks().contains(&check.name);
                is_needed && is_run || is_named && is_affected && (is_run || check.lints_tests())
            };
            let tests: Vec<_> = TestTarget::all()?.filter(is_wanted).collect();
            let is_affected = changes.is_none_or(|changes| check.is_affected_by(changes));
            if is_needed || is_named && is_affected || !tests.is_empty() {
                plan.checks.insert(check.name.to_owned());
                plan.tests.extend(tests.into_iter().map(TestTarget::id));
                needed.extend(check.needs);
            }
        }
        Ok(plan)
    }

    pub(super) fn save(&self, scratch: &Path) -> Result<()> {
        Ok(fs::write(scratch.join(Self::FILE), serde_json::to_vec(self)?)?)
    }

    pub(super) fn load(scratch: &Path) -> Result<Self> {
        Ok(serde_json::from_slice(&fs::read(scratch.join(Self::FILE))?)?)
    }

    pub(super) fn checks(&self) -> impl Iterator<Item = &str> {
        self.checks.iter().map(String::as_str)
    }

    pub(super) fn test_targets(&self) -> Result<impl Iterator<Item = TestTarget>> {
        Ok(TestTarget::all()?.filter(|test| self.tests.contains(&test.id())))
    }

    /// The jobs, in the order of the table.
    pub(super) fn jobs(&self, against: Against) -> Vec<Job> {
        let install = |dependency: &Dependency| format!("install-{}", dependency.name);
        let mut jobs: Vec<Job> = Vec::new();
        for check in CHECKS.iter().filter(|check| self.checks.contains(check.name)) {
            for dependency in check.uses {
                let (name, work) = (install(dependency), Work::Install(dependency));
                if jobs.iter().all(|job| job.name != name) {
                    jobs.push(Job { name, load: Load::Download, needs: Vec::new(), after: Vec::new(), work });
                }
            }
            // A new mount namespace copies the mounts of these checks, which then cannot unmount their disks.
            let mounts = ["power-cut", "failing-disk"].contains(&check.name);
            let conflicts = jobs.iter().filter(|job| mounts && ["containers", "full-disks"].contains(&&*job.name));
            let after = check.uses.iter().map(install).chain(conflicts.map(|job| job.name.clone())).collect();
            jobs.push(Job {
                name: check.name.to_owned(),
                load: check.load,
                needs: if against == Against::Kafka { Vec::new() } else { check.needs.to_vec() },
                after,
                work: Work::Check(check.run),
            });
        }
        jobs
    }
}

#[cfg(test)]
pub(super) mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;
    use crate::suite::changes::tests::changes;

    fn options(args: &str) -> Options {
        let command = Options::augment_args(clap::Command::new("test").no_binary_name(true));
        Options::from_arg_matches(&command.get_matches_from(args.split_whitespace())).unwrap()
    }

    pub(in crate::suite) fn jobs(args: &str) -> Result<Vec<Job>> {
        let options = options(args);
        Ok(Plan::new(&options, None)?.jobs(options.against))
    }

    fn names(args: &str) -> Vec<String> {
        jobs(args).unwrap().into_iter().map(|job| job.name).collect()
    }

    fn plan_for(path: &str) -> Plan {
        Plan::new(&options(""), Some(&changes(path).unwrap())).unwrap()
    }

    fn words(set: &BTreeSet<String>) -> Vec<&str> {
        set.iter().map(String::as_str).collect()
    }

    #[test]
    fn every_check_runs_once_by_default_and_is_documented() {
        let (all, page) = (names(""), fs::read_to_string(crate::root().join("docs/development/testing.md")).unwrap());
        for Check { name, .. } in CHECKS {
            assert_eq!(all.iter().filter(|job| job == name).count(), 1, "{name}");
            assert!(page.contains(&format!("`{name}`")), "docs/development/testing.md does not describe {name}");
        }
    }

    #[test]
    fn every_test_executable_has_a_check_and_is_linted() {
        let linted = Plan::new(&options("--only lint"), None).unwrap();
        for test in TestTarget::all().unwrap() {
            assert!(test.checks().iter().all(|name| CHECKS.iter().any(|check| check.name == *name)), "{}", test.id());
            assert!(linted.tests.contains(&test.id()), "{}", test.id());
        }
    }

    #[test]
    fn a_check_brings_what_it_needs_and_nothing_else() {
        assert_eq!(names("--only coordinators"), ["build-tests", "deterministic", "install-kafka", "coordinators"]);
        assert_eq!(names("--only moves --against kafka"), ["install-kafka", "moves"]);
        assert!(jobs("--quick").unwrap().iter().all(|job| job.load != Load::Download && job.name != "build"));
        let plan = Plan::new(&options("--only broker,seeds"), None).unwrap();
        let (unit, others): (Vec<_>, Vec<_>) = words(&plan.tests).into_iter().partition(|id| id.ends_with("--lib"));
        assert_eq!(others, ["milena-broker --test=rules", "milena-sim --test=seeds"]);
        assert!(unit.contains(&"milena-replica-manager --lib") && !unit.contains(&"milena-storage --lib"), "{unit:?}");
    }

    #[test]
    fn a_change_selects_the_checks_that_it_can_affect() {
        let plan = plan_for("crates/io/storage/tests/proofs/main.rs");
        assert_eq!(words(&plan.checks), ["build-tests", "deterministic", "fmt", "storage", "unit"]);
        assert!(plan.tests.iter().all(|id| id.starts_with("milena-storage ") || id.starts_with("xtask ")), "{plan:?}");

        let plan = plan_for("crates/testing/conformance/suites/repair/cases.py");
        assert_eq!(words(&plan.checks), ["build", "build-tests", "repair", "scripts", "unit"]);

        let example = plan_for("examples/work_queue.py").checks;
        assert!(example.contains("examples") && example.contains("scripts") && !example.contains("commands"));
        assert!(["README.md", "examples/README.md"].iter().all(|page| plan_for(page).checks.contains("examples")));
        assert!(!plan_for("docs/README.md").checks.contains("examples"));

        let lake = plan_for("crates/lake/src/main.rs").checks;
        assert!(["examples", "lake", "packages", "sql"].iter().all(|name| lake.contains(*name)));
        assert!(!lake.contains("commands"));

        assert!(plan_for("crates/lake/tests/sql/new.slt").checks.contains("lake"));
        assert!(plan_for("crates/testing/conformance/src/dependencies.rs").checks.contains("scripts"));

        let (all, wire) = (Plan::new(&options(""), None).unwrap(), plan_for("crates/pure/wire/src/lib.rs"));
        let unaffected: Vec<_> = all.checks.difference(&wire.checks).collect();
        assert_eq!(unaffected, ["alerts", "chart", "dependencies", "scripts", "workflows"]);
    }

    #[test]
    fn the_names_of_earlier_releases_select_what_they_did() {
        let selected = names("--only clients");
        for name in ["client-matrix", "console", "coordinators", "kill-9", "power-cut", "sql", "wire"] {
            assert!(selected.iter().any(|job| job == name), "{name}");
        }
        assert_eq!(names("--only image-scripts"), names("--only scripts"));
        assert_eq!(names("--only simulator"), ["build-tests", "seeds", "simulator"]);
    }

    #[test]
    fn options_that_would_have_no_effect_are_errors() {
        assert!(jobs("--dist --against kafka").is_err());
        for args in
            ["--only fmt,nope", "--quick --only sql", "--only kill-9 --kill-cycles 0", "--quick --against kafka"]
        {
            assert!(jobs(args).is_err(), "{args}");
        }
    }
}
