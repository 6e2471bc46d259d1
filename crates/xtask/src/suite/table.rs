//! Every build and check of `cargo xtask test`. To add one, add a row here and a line to `docs/development/testing.md`.

use anyhow::Result;
use conformance::checks::{self, Against, Context, Options};
use conformance::clients::CLIENTS;
use conformance::clusters::Scenario;
use conformance::dependencies::*;

use super::scheduler::Load::{self, Background, Build, Last, Slots};
use super::{builds, changes::Changes, chart, containers, lints, packages, rust, scripts};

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
const GROUPS: [(&str, &str); 4] = [
    (RUST, "the Rust tests, except those of milena-lake"),
    (LINT, "all builds, which run Clippy"),
    (DUMP_LOG, "the checks that verify files with Apache Kafka's kafka-dump-log"),
    (THIRD_PARTY, "the checks that run third-party software against Milena"),
];

const IDENTITY_SUITE: &str = "crates/testing/conformance/suites/identity/";
const SQL_SUITE: &str = "crates/testing/conformance/suites/sql/";

/// Rows that are ready start in this order, so long checks come before short ones.
#[rustfmt::skip]
pub(super) const CHECKS: &[Check] = &[
    check(MILENA, Build, builds::milena).groups(&[LINT]).tests(&["milena"]),
    check(KERBEROS, Build, builds::kerberos).groups(&[LINT]).tests(&["milena-kerberos"]),
    check(LAKE, Build, builds::lake).groups(&[LINT]).tests(&["milena-lake"]).builds_tests_of(&["milena-lake"]),
    check(TESTS, Build, builds::tests).groups(&[LINT]),
    check("lake", Build, rust::lake).builds_tests_of(&["milena-lake"]),
    check("doctests", Build, rust::doctests).groups(&[RUST]).tests(&["milena", "milena-sim"]),
    check("default-features", Build, builds::default_features).builds_tests_of(&["milena"]),

    check("fmt", Slots(1), lints::format).groups(&[QUICK]).reads(&["*.rs"]),
    check("commands", Slots(2), rust::commands).needs(&[TESTS]).groups(&[RUST, QUICK]),
    check("sql", Slots(1), checks::sql::run).needs(&[MILENA, LAKE]).uses(&[KAFKA, SQL_PYTHON, JDBC, PSQL])
        .reads(&[SQL_SUITE]),
    check("tables", Slots(1), checks::tables::run).needs(&[MILENA, LAKE]).uses(&[TABLES_PYTHON, MOTO])
        .reads(&[SQL_SUITE, "docs/concepts/streaming-architectures.md"]),
    check("console", Slots(2), checks::console::run).needs(&[MILENA]).uses(&[PLAYWRIGHT, CHROMIUM]),
    check("server", Slots(1), rust::run).needs(&[TESTS]).groups(&[RUST]),
    check("portable", Slots(1), rust::portable).needs(&[TESTS]).groups(&[RUST]),
    check("packages", Slots(1), packages::run).needs(&[MILENA, LAKE, KERBEROS])
        .reads(&["docs/", "examples/", "packaging/"]),
    check("containers", Slots(1), containers::run).needs(&[MILENA])
        .uses(&[PODMAN, DOCKER_COMPOSE, CURL, OPENSSL, TESTCONTAINERS_JAVA, TESTCONTAINERS_PYTHON, TESTCONTAINERS_GO,
            TESTCONTAINERS_NODE])
        .reads(&["crates/testing/conformance/suites/containers/", "docs/guides/docker.md", "packaging/"]),
    check("engines", Slots(1), checks::engines::run).needs(&[MILENA, LAKE])
        .uses(&[TABLES_PYTHON, SPARK_ICEBERG, SPARK_JAVA, MOTO, AZURITE, KAFKA_CONNECT, DEBEZIUM, POSTGRESQL,
            DEBEZIUM_MYSQL, MYSQL])
        .reads(&[SQL_SUITE, "docs/guides/change-data-capture.md"]),
    check("postgres-clients", Slots(1), checks::postgres_clients::run).needs(&[MILENA, LAKE])
        .uses(&[POSTGRESQL, POSTGRES_PYTHON, POSTGRES_NODE]).reads(&[SQL_SUITE]),
    check("directories", Slots(1), checks::directories::run).needs(&[MILENA]).uses(&[KAFKA, KAFKA_PREVIOUS, KAFKA_3]),
    check("migration", Slots(1), |cx| checks::clusters::run(cx, Scenario::Migration)).needs(&[MILENA]).uses(&[KAFKA]),
    check("takeover", Slots(1), checks::clusters::takeover).needs(&[MILENA]).uses(&[KAFKA, KAFKA_PREVIOUS, KAFKA_3]),
    check("faults", Slots(1), |cx| checks::clusters::run(cx, Scenario::Faults)).needs(&[MILENA]).uses(&[KAFKA]),
    check("mirror", Slots(1), checks::mirror::run).needs(&[MILENA])
        .uses(&[KAFKA_STREAMS, KAFKA_3, KAFKA_CONNECT, OPENSSL, PYTHON_CLIENTS])
        .reads(&["crates/testing/conformance/suites/mirror/", "docs/guides/backup-and-disaster-recovery.md",
            "docs/guides/migrate-from-kafka.md"]),
    check("repair", Slots(1), |cx| checks::clusters::run(cx, Scenario::Repair)).needs(&[MILENA])
        .uses(&[KAFKA, PYTHON_CLIENTS]).reads(&["crates/testing/conformance/suites/repair/"]),
    check("failover", Slots(1), |cx| checks::clusters::run(cx, Scenario::Failover)).needs(&[MILENA])
        .uses(&[KAFKA, PYTHON_CLIENTS, MKFS_EXT4]).reads(&["crates/testing/conformance/suites/failover/"]),
    check("identity", Slots(2), checks::identity::run).needs(&[MILENA, KERBEROS])
        .uses(&[KAFKA, KDC, KCAT, OPENSSL, PYTHON_CLIENTS, OIDC_PROVIDER]).reads(&[IDENTITY_SUITE]),
    check("http-auth", Slots(1), checks::http_auth::run).needs(&[MILENA])
        .uses(&[KAFKA, OPENSSL, HTTP_PYTHON, KEYCLOAK]).reads(&[IDENTITY_SUITE]),
    check("client-matrix", Slots(2), checks::client_matrix::run).needs(&[MILENA]).groups(&[BASELINE, DUMP_LOG])
        .uses(&[KAFKA, KCAT, KAFKA_GO, KAFKAJS, PYTHON_CLIENTS]),
    check("unit", Slots(1), rust::run).needs(&[TESTS]).groups(&[RUST, QUICK]),
    check("full-disks", Slots(1), rust::full_disks).needs(&[TESTS]).groups(&[RUST]),
    check("power-cut", Slots(1), checks::power_cut::run).needs(&[MILENA, TESTS]).groups(&[DUMP_LOG])
        .uses(&[KAFKA, PYTHON_CLIENTS, MKFS_EXT4, MKFS_XFS]).tests(&["milena-fault-disk"]),
    check("failing-disk", Slots(1), checks::failing_disk::run).needs(&[MILENA, TESTS]).uses(&[PYTHON_CLIENTS])
        .tests(&["milena-fault-disk"]),
    check("registry", Slots(1), checks::registry::run).needs(&[MILENA])
        .uses(&[KAFKA, REGISTRY_PYTHON, REGISTRY_NODE, REGISTRY_GO, REGISTRY_JAVA]),
    check("kafka-tests", Slots(1), checks::kafka_tests::run).needs(&[MILENA]).uses(&[KAFKA_TESTS]),
    check("streams", Slots(2), checks::streams::run).needs(&[MILENA]).uses(&[KAFKA_STREAMS]).groups(&[BASELINE]),
    check("connect", Slots(1), checks::connect::run).needs(&[MILENA]).uses(&[KAFKA_CONNECT]).groups(&[BASELINE]),
    check("tiers", Slots(1), checks::tiers::run).needs(&[MILENA]).uses(&[KAFKA, KAFKA_TIERS]),
    check("objects", Slots(1), checks::objects::run).needs(&[MILENA]).uses(&[MOTO, AZURITE]),
    check("logins", Slots(2), checks::logins::run).needs(&[MILENA]).groups(&[BASELINE])
        .uses(&[KAFKA, OPENSSL, KCAT, KAFKA_GO, KAFKAJS, PYTHON_CLIENTS]),
    check("application-tests", Slots(1), checks::application_tests::run).needs(&[MILENA])
        .uses(&[JUNIT, PYTHON_CLIENTS, KAFKA_GO, KCAT]).reads(&["docs/guides/application-tests.md"]),
    check("examples", Slots(1), checks::examples::run).needs(&[MILENA, LAKE]).uses(&[UV, KCAT])
        .reads(&["examples/", "README.md"]),
    check("quotas", Slots(1), checks::quotas::run).needs(&[MILENA]).uses(&[KAFKA, PYTHON_CLIENTS]),
    check("moves", Slots(1), checks::moves::run).needs(&[MILENA]).uses(&[KAFKA]).groups(&[BASELINE]),
    check("kill-9", Slots(1), checks::kill_9::run).needs(&[MILENA]).uses(&[KAFKA]).groups(&[BASELINE, DUMP_LOG]),
    check("wire", Slots(1), checks::wire::run).needs(&[MILENA]).uses(&[KAFKA]),
    check("configs", Slots(1), checks::configs::run).needs(&[MILENA]).uses(&[KAFKA]),
    check("workflows", Slots(1), lints::workflows).uses(&[ACTIONLINT]).reads(&[".github/"]),
    check("scripts", Slots(1), scripts::check).groups(&["image-scripts"])
        .uses(&[PYTHON_CLIENTS, REGISTRY_PYTHON, REGISTRY_NODE, REGISTRY_GO, SHELLCHECK])
        .reads(&["*.bash", "*.go", "*go.mod", "*.js", "*.cjs", "*.mjs", "*.py", "*.sh", "*.ts", "*.cts", "*.mts", "packaging/"]),
    check("alerts", Slots(1), lints::alerts).uses(&[PROMTOOL]).reads(&["packaging/prometheus/"]),
    check("chart", Slots(1), chart::run).uses(&[HELM])
        .reads(&["packaging/helm/", "packaging/kubernetes.yaml", "packaging/prometheus/"]),
    check("dependencies", Slots(1), lints::dependencies).uses(&[CARGO_DENY]).reads(&["*.toml"]),

    check("broker", Background, rust::run).needs(&[TESTS]).groups(&[RUST, QUICK]),
    check("seeds", Background, rust::seeds).needs(&[TESTS]).groups(&[RUST, "simulator"]),
    check("simulator", Background, rust::simulator).needs(&[TESTS]).groups(&[RUST]),
    check("jwt-validation", Background, rust::jwt_validation).needs(&[TESTS]).uses(&[KAFKA]),
    check("storage", Background, rust::run).needs(&[TESTS]).groups(&[RUST]),
    check("certificate-chains", Background, rust::certificate_chains).needs(&[TESTS]),
    check("differential", Background, rust::differential).needs(&[TESTS]).uses(rust::DIFFERENTIAL_TOOLS),
    check("deterministic", Background, rust::run).needs(&[TESTS]).groups(&[RUST, QUICK]),
    check("coordinators", Last, checks::coordinators::run).needs(&["deterministic"]).uses(&[KAFKA])
        .tests(&["milena"]),
];

pub(super) struct Check {
    pub name: &'static str,
    pub load: Load,
    pub run: fn(&mut Context) -> Result<()>,
    /// Rows above this one that have to run first.
    pub needs: &'static [&'static str],
    pub uses: &'static [Dependency],
    groups: &'static [&'static str],
    /// For `--changed`: the packages that it tests, besides those of the rows that it needs.
    tests: &'static [&'static str],
    /// For `--changed`: the packages whose Rust tests it compiles by itself.
    builds_tests_of: &'static [&'static str],
    /// For `--changed`: patterns of the other files that it depends on.
    reads: &'static [&'static str],
}

const fn check(name: &'static str, load: Load, run: fn(&mut Context) -> Result<()>) -> Check {
    Check { name, load, run, needs: &[], uses: &[], groups: &[], tests: &[], builds_tests_of: &[], reads: &[] }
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

    const fn tests(self, tests: &'static [&'static str]) -> Self {
        Self { tests, ..self }
    }

    const fn builds_tests_of(self, builds_tests_of: &'static [&'static str]) -> Self {
        Self { builds_tests_of, ..self }
    }

    const fn reads(self, reads: &'static [&'static str]) -> Self {
        Self { reads, ..self }
    }

    pub(super) fn lints_tests(&self) -> bool {
        self.name == TESTS
    }

    /// Does not consider the tests that `build-tests` compiles.
    pub(super) fn is_affected_by(&self, changes: &Changes) -> bool {
        let needs = CHECKS.iter().filter(|row| self.needs.contains(&row.name));
        let harness = self.matches(THIRD_PARTY).then_some(&"milena-conformance");
        let mut packages = self.tests.iter().chain(needs.flat_map(|row| row.tests)).chain(harness);
        let has_new_tools =
            !self.uses.is_empty() && changes.has_any(&["crates/testing/conformance/src/dependencies.rs"]);
        packages.any(|package| changes.affects_program(package))
            || self.builds_tests_of.iter().any(|package| changes.affects_tests(package))
            || changes.has_any(self.reads)
            || has_new_tools
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        let is_client = || CLIENTS.iter().any(|client| client.name == name);
        self.name == name
            || self.groups.contains(&name)
            || self.name == "client-matrix" && is_client()
            || name == THIRD_PARTY && !self.uses.is_empty() && !self.needs.is_empty()
    }

    /// Whether `--only` may select it, given the other options.
    pub(super) fn is_enabled(&self, options: &Options) -> bool {
        (!options.quick || self.matches(QUICK) || self.name == TESTS)
            && (options.against == Against::Milena || self.matches(BASELINE))
            && (self.name != "kill-9" || options.kill_cycles > 0)
            && (self.name != "power-cut" || options.power_cuts > 0)
    }
}

pub(super) fn help() -> String {
    let mut checks: Vec<_> = CHECKS.iter().map(|check| check.name).collect();
    checks.sort_unstable();
    let clients: Vec<_> = CLIENTS.iter().map(|client| client.name).collect();
    format!(
        "Checks (see docs/development/testing.md): {}\n\nGroups:{}\n\nClients: {}\n\n\
         Examples:\n  cargo xtask test --quick\n  cargo xtask test --changed\n  cargo xtask test --only fmt,lint\n  \
         cargo xtask test --only kafkajs\n  cargo xtask test --against kafka",
        checks.join(", "),
        GROUPS.map(|(name, checks)| format!("\n  {name:10}{checks}")).concat(),
        clients.join(", ")
    )
}
