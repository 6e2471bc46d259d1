//! Every build and check of `cargo xtask test`. To add one, add a row here and a line to `docs/development/testing.md`.

use anyhow::{Result, ensure};
use conformance::checks::{self, Against, Context, Options};
use conformance::clients::CLIENTS;
use conformance::clusters::Scene;
use conformance::dependencies::*;

use super::scheduler::Load::{self, Background, Build, Download, Last, Slots};
use super::{builds, lints, packages, rust};

const MILENA: &str = "build";
const TESTS: &str = "build-tests";
const LAKE: &str = "build-lake";
const KERBEROS: &str = "build-kerberos";

/// The groups that `--quick` and `--against kafka` select.
const QUICK: &str = "quick";
const BASELINE: &str = "baseline";
const RUST: &str = "rust";
const LINT: &str = "lint";
const DUMP_LOG: &str = "dump-log";
/// Every check that uses third-party software and needs a build.
const THIRD_PARTY: &str = "clients";
const GROUPS: [&str; 4] = [RUST, LINT, DUMP_LOG, THIRD_PARTY];

/// Rows that are ready start in this order, so long checks come before short ones.
#[rustfmt::skip]
const CHECKS: &[Check] = &[
    check(MILENA, Build, builds::milena).groups(&[LINT]),
    check(KERBEROS, Build, builds::kerberos).groups(&[LINT]),
    check(LAKE, Build, builds::lake).groups(&[LINT]),
    check(TESTS, Build, builds::tests).groups(&[LINT]),
    check("lake", Build, rust::lake),
    check("doctests", Build, rust::doctests).groups(&[RUST]),

    check("fmt", Slots(1), lints::format).groups(&[QUICK]),
    check("commands", Slots(2), rust::commands).needs(&[TESTS]).groups(&[RUST, QUICK]),
    check("sql", Slots(1), checks::sql).needs(&[MILENA, LAKE]).uses(&[KAFKA, SQL_PYTHON, JDBC, PSQL]),
    check("tables", Slots(1), checks::tables).needs(&[MILENA, LAKE]).uses(&[TABLES_PYTHON, MOTO]),
    check("console", Slots(2), checks::console).needs(&[MILENA]).uses(&[PLAYWRIGHT, CHROMIUM]),
    check("server", Slots(1), rust::run).needs(&[TESTS]).groups(&[RUST]),
    check("packages", Slots(1), packages::run).needs(&[MILENA, LAKE, KERBEROS]).uses(&[IP]),
    check("engines", Slots(1), checks::engines).needs(&[MILENA, LAKE])
        .uses(&[TABLES_PYTHON, SPARK_ICEBERG, MOTO, AZURITE, KAFKA_CONNECT, DEBEZIUM, POSTGRESQL]),
    check("postgres-clients", Slots(1), checks::postgres_clients).needs(&[MILENA, LAKE])
        .uses(&[POSTGRESQL, POSTGRES_PYTHON, POSTGRES_NODE]),
    check("directories", Slots(1), checks::directories).needs(&[MILENA]).uses(&[KAFKA, KAFKA_3]),
    check("takeover", Slots(1), |cx| checks::cluster(cx, Scene::Takeover)).needs(&[MILENA]).uses(&[KAFKA]),
    check("faults", Slots(1), |cx| checks::cluster(cx, Scene::Faults)).needs(&[MILENA]).uses(&[KAFKA]),
    check("mirror", Slots(1), checks::mirror).needs(&[MILENA]).uses(&[KAFKA_STREAMS, KAFKA_3, OPENSSL, PYTHON_CLIENTS]),
    check("repair", Slots(1), checks::repair).needs(&[MILENA]).uses(&[KAFKA, PYTHON_CLIENTS]),
    check("identity", Slots(2), checks::identity).needs(&[MILENA, KERBEROS])
        .uses(&[KAFKA, KDC, KCAT, OPENSSL, PYTHON_CLIENTS, OIDC_PROVIDER]),
    check("http-auth", Slots(1), checks::http_auth).needs(&[MILENA]).uses(&[KAFKA, OPENSSL, HTTP_PYTHON, KEYCLOAK]),
    check("client-matrix", Slots(2), checks::clients).needs(&[MILENA]).groups(&[BASELINE, DUMP_LOG])
        .uses(&[KAFKA, KCAT, KAFKA_GO, KAFKAJS, PYTHON_CLIENTS]),
    check("unit", Slots(1), rust::run).needs(&[TESTS]).groups(&[RUST, QUICK]),
    check("full-disks", Slots(1), rust::full_disks).needs(&[TESTS]).groups(&[RUST]),
    check("power-cut", Slots(1), checks::power_cut).needs(&[MILENA, TESTS]).groups(&[DUMP_LOG])
        .uses(&[KAFKA, PYTHON_CLIENTS, MKFS_EXT4, MKFS_XFS]),
    check("failing-disk", Slots(1), checks::failing_disk).needs(&[MILENA, TESTS]).uses(&[PYTHON_CLIENTS]),
    check("registry", Slots(1), checks::registry).needs(&[MILENA])
        .uses(&[KAFKA, REGISTRY_PYTHON, REGISTRY_NODE, REGISTRY_GO, REGISTRY_JAVA]),
    check("kafka-tests", Slots(1), checks::kafka_tests).needs(&[MILENA]).uses(&[KAFKA_TESTS]),
    check("streams", Slots(2), checks::streams).needs(&[MILENA]).uses(&[KAFKA_STREAMS]).groups(&[BASELINE]),
    check("connect", Slots(1), checks::connect).needs(&[MILENA]).uses(&[KAFKA_CONNECT]).groups(&[BASELINE]),
    check("tiers", Slots(1), checks::tiers).needs(&[MILENA]).uses(&[KAFKA, KAFKA_TIERS]),
    check("objects", Slots(1), checks::objects).needs(&[MILENA]).uses(&[MOTO, AZURITE]),
    check("logins", Slots(2), checks::logins).needs(&[MILENA]).groups(&[BASELINE])
        .uses(&[KAFKA, OPENSSL, KCAT, KAFKA_GO, KAFKAJS, PYTHON_CLIENTS]),
    check("application-tests", Slots(1), checks::application_tests).needs(&[MILENA])
        .uses(&[JUNIT, PYTHON_CLIENTS, KAFKA_GO, KCAT]),
    check("quotas", Slots(1), checks::quotas).needs(&[MILENA]).uses(&[KAFKA, PYTHON_CLIENTS]),
    check("moves", Slots(1), checks::moves).needs(&[MILENA]).uses(&[KAFKA]).groups(&[BASELINE]),
    check("kill-9", Slots(1), checks::kill_9).needs(&[MILENA]).uses(&[KAFKA]).groups(&[BASELINE, DUMP_LOG]),
    check("wire", Slots(1), checks::wire).needs(&[MILENA]).uses(&[KAFKA]),
    check("configs", Slots(1), checks::configs).needs(&[MILENA]).uses(&[KAFKA]),
    check("workflows", Slots(1), lints::workflows).uses(&[ACTIONLINT]),
    check("image-scripts", Slots(1), lints::image_scripts).uses(&[SHELLCHECK]),
    check("alerts", Slots(1), lints::alerts).uses(&[PROMTOOL]),
    check("dependencies", Slots(1), lints::dependencies).uses(&[CARGO_DENY]),

    check("default-features", Background, builds::default_features),
    check("broker", Background, rust::run).needs(&[TESTS]).groups(&[RUST]),
    check("simulator", Background, rust::run).needs(&[TESTS]).groups(&[RUST]),
    check("storage", Background, rust::run).needs(&[TESTS]).groups(&[RUST]),
    check("deterministic", Background, rust::run).needs(&[TESTS]).groups(&[RUST, QUICK]),
    check("coordinators", Last, checks::coordinators).needs(&["deterministic"]).uses(&[KAFKA]),
];

struct Check {
    name: &'static str,
    load: Load,
    run: fn(&mut Context) -> Result<()>,
    /// Rows above this one that have to run first.
    needs: &'static [&'static str],
    uses: &'static [Dependency],
    groups: &'static [&'static str],
}

const fn check(name: &'static str, load: Load, run: fn(&mut Context) -> Result<()>) -> Check {
    Check { name, load, run, needs: &[], uses: &[], groups: &[] }
}

impl Check {
    const fn needs(self, needs: &'static [&'static str]) -> Self {
        Self { needs, ..self }
    }

    const fn uses(self, uses: &'static [Dependency]) -> Self {
        Self { uses, ..self }
    }

    const fn groups(self, groups: &'static [&'static str]) -> Self {
        Self { groups, ..self }
    }

    fn matches(&self, name: &str) -> bool {
        let is_client = || CLIENTS.iter().any(|client| client.name == name);
        self.name == name
            || self.groups.contains(&name)
            || self.name == "client-matrix" && is_client()
            || name == THIRD_PARTY && !self.uses.is_empty() && !self.needs.is_empty()
    }

    /// Whether `--only` may select it, given the other options.
    fn is_enabled(&self, options: &Options) -> bool {
        (!options.quick || self.matches(QUICK) || self.name == TESTS)
            && (options.against == Against::Milena || self.matches(BASELINE))
            && (self.name != "kill-9" || options.kill_cycles > 0)
            && (self.name != "power-cut" || options.power_cuts > 0)
    }
}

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

/// The jobs that the options ask for, in the order of the table.
pub(super) fn select(options: &Options) -> Result<Vec<Job>> {
    let enabled: Vec<&Check> = CHECKS.iter().filter(|check| check.is_enabled(options)).collect();
    ensure!(!enabled.is_empty(), "--quick has no check that runs against Apache Kafka");
    ensure!(!options.dist || options.against == Against::Milena, "--dist does not apply to Apache Kafka");
    for name in &options.only {
        ensure!(CHECKS.iter().any(|check| check.matches(name)), "unknown check {name:?}\n\n{}", help());
        ensure!(enabled.iter().any(|check| check.matches(name)), "another option excludes the check {name}");
    }
    let mut selected: Vec<&Check> = Vec::new();
    for &check in enabled.iter().rev() {
        let is_needed = selected.iter().any(|later| later.needs.contains(&check.name));
        if options.only.is_empty() || is_needed || options.only.iter().any(|name| check.matches(name)) {
            selected.insert(0, check);
        }
    }
    let install = |dependency: &Dependency| format!("install-{}", dependency.name);
    let mut jobs: Vec<Job> = Vec::new();
    for check in selected {
        for dependency in check.uses {
            let (name, work) = (install(dependency), Work::Install(dependency));
            if jobs.iter().all(|job| job.name != name) {
                jobs.push(Job { name, load: Download, needs: Vec::new(), after: Vec::new(), work });
            }
        }
        // A new mount namespace copies the mounts of `power-cut`, which then cannot unmount its disks.
        let conflict = jobs.iter().find(|job| check.name == "power-cut" && job.name == "full-disks");
        let after = check.uses.iter().map(install).chain(conflict.map(|job| job.name.clone())).collect();
        jobs.push(Job {
            name: check.name.to_owned(),
            load: check.load,
            needs: if options.against == Against::Kafka { Vec::new() } else { check.needs.to_vec() },
            after,
            work: Work::Check(check.run),
        });
    }
    Ok(jobs)
}

pub(super) fn help() -> String {
    let mut checks: Vec<_> = CHECKS.iter().map(|check| check.name).collect();
    checks.sort_unstable();
    let clients: Vec<_> = CLIENTS.iter().map(|client| client.name).collect();
    format!(
        "Checks (see docs/development/testing.md): {}\n\nGroups: {}\n\nClients: {}\n\n\
         Examples:\n  cargo xtask test --quick\n  cargo xtask test --only fmt,lint\n  \
         cargo xtask test --only kafkajs\n  cargo xtask test --against kafka",
        checks.join(", "),
        GROUPS.join(", "),
        clients.join(", ")
    )
}

#[cfg(test)]
pub(super) mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

    pub(in crate::suite) fn jobs(args: &str) -> Result<Vec<Job>> {
        let command = Options::augment_args(clap::Command::new("test").no_binary_name(true));
        select(&Options::from_arg_matches(&command.try_get_matches_from(args.split_whitespace())?)?)
    }

    fn names(args: &str) -> Vec<String> {
        jobs(args).unwrap().into_iter().map(|job| job.name).collect()
    }

    #[test]
    fn every_check_runs_once_by_default_and_is_documented() {
        let (all, page) =
            (names(""), std::fs::read_to_string(crate::root().join("docs/development/testing.md")).unwrap());
        for Check { name, .. } in CHECKS {
            assert_eq!(all.iter().filter(|job| job == name).count(), 1, "{name}");
            assert!(page.contains(&format!("`{name}`")), "docs/development/testing.md does not describe {name}");
        }
    }

    #[test]
    fn a_check_brings_what_it_needs_and_nothing_else() {
        assert_eq!(names("--only coordinators"), [TESTS, "deterministic", "install-kafka", "coordinators"]);
        assert_eq!(names("--only moves --against kafka"), ["install-kafka", "moves"]);
        assert!(jobs("--quick").unwrap().iter().all(|job| job.load != Download && job.name != MILENA));
    }

    #[test]
    fn the_clients_group_selects_what_it_did_in_earlier_releases() {
        let selected = names("--only clients");
        for name in ["client-matrix", "console", "coordinators", "kill-9", "power-cut", "sql", "wire"] {
            assert!(selected.iter().any(|job| job == name), "{name}");
        }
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
