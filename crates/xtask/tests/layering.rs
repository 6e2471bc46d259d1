//! Checks which crate may depend on which, and which may not do I/O.
//!
//! Change the table only together with ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// Each crate's directory in `crates/`, and the crates that it may depend on.
const CRATES: &[(&str, &str)] = &[
    ("pure/protocol-derive", ""),
    // Other crates use it through `protocol`.
    ("pure/wire", "protocol-derive"),
    ("pure/bug-switches", ""),
    ("pure/collections", ""),
    ("pure/protocol", "wire bug-switches collections"),
    ("pure/raft", "protocol"),
    ("pure/replication", "protocol"),
    ("pure/lookaround", ""),
    ("pure/security", "protocol lookaround"),
    ("pure/metadata", "protocol security"),
    ("pure/coordinator", "protocol metadata"),
    ("pure/budget", ""),
    ("pure/schema", "budget lookaround"),
    ("node/server-common", "protocol security storage metadata"),
    ("node/quorum", "protocol security storage raft metadata server-common"),
    ("node/replica-manager", "protocol storage replication metadata server-common"),
    ("node/tiered-storage", "protocol storage replication metadata server-common replica-manager"),
    ("node/coordinator-runtime", "protocol storage replication metadata coordinator server-common replica-manager"),
    ("node/mirroring", "protocol replication metadata coordinator server-common replica-manager coordinator-runtime"),
    ("node/broker", "protocol security storage raft replication metadata coordinator node/"),
    ("io/storage", "protocol"),
    ("io/objects", "storage"),
    ("io/tls", "protocol security"),
    ("io/http", "security tls"),
    ("io/identity", "protocol security tls http"),
    ("io/providers", "protocol security metadata"),
    ("io/server", "protocol security tls http identity storage metadata providers coordinator objects node/"),
    ("clients/client", "budget protocol security tls identity"),
    ("clients/registry", "budget protocol schema security tls http client"),
    ("clients/tools-common", "budget protocol security tls metadata providers client schema registry"),
    ("clients/health", "protocol security tls metadata client tools-common"),
    ("clients/tools", "budget protocol security tls metadata client schema registry tools-common health"),
    ("clients/options", "client tools-common"),
    (
        "clients/web",
        "budget protocol security metadata tls identity http client schema registry tools-common health tools",
    ),
    ("testing/sim", "protocol storage raft metadata coordinator node/"),
    ("testing/fault-disk", "storage"),
    ("testing/testkit", ""),
    ("testing/conformance", "testkit"),
    ("testing/differential", ""),
    ("testing/bench", "protocol replication testkit conformance"),
    ("build-info", ""),
    ("cli", "build-info protocol security tls storage metadata providers server schema node/ clients/"),
    (
        "lake",
        "build-info protocol security tls metadata providers client schema registry tools-common options http objects",
    ),
    ("kerberos", "build-info"),
    ("xtask", "testkit conformance"),
    ("../fuzz", "protocol security tls schema"),
];

/// Libraries that use sockets or the system's random numbers.
const NETWORK_AND_ENTROPY: &[&str] =
    &["async-std", "getrandom", "hyper", "mio", "rand", "reqwest", "rustls", "socket2", "tokio"];

/// Libraries for threads, files and seeded random numbers.
const OTHER_IMPURE: &[&str] = &["crossbeam", "fastrand", "rayon", "rustix", "tempfile"];

fn is_forbidden(directory: &str, library: &str) -> bool {
    let is_pure = directory.starts_with("pure/");
    let is_simulated = is_pure || directory.starts_with("node/") || directory == "testing/sim";
    is_simulated && NETWORK_AND_ENTROPY.contains(&library) || is_pure && OTHER_IMPURE.contains(&library)
}

fn metadata(args: &[&str]) -> Value {
    let out = Command::new(env!("CARGO")).args(["metadata", "--format-version", "1"]).args(args).output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    serde_json::from_slice(&out.stdout).unwrap()
}

/// The row of the crate in this directory.
fn row(path: &Path) -> (&'static str, &'static str) {
    let row = CRATES.iter().find(|(directory, _)| path.ends_with(directory.trim_start_matches("../")));
    *row.unwrap_or_else(|| panic!("{} has no row in CRATES", path.display()))
}

fn row_of(package: &Value) -> (&'static str, &'static str) {
    row(Path::new(text(&package["manifest_path"])).parent().unwrap())
}

fn array(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

#[test]
fn every_dependency_between_our_crates_is_allowed() {
    let metadata = metadata(&["--no-deps"]);
    let packages = array(&metadata["packages"]);
    assert_eq!(packages.len(), CRATES.len(), "every crate has a row in CRATES, and every row is a crate");
    for package in packages {
        let (from, allowed) = row_of(package);
        // Tests may depend on more than the code that they test.
        let dependencies = array(&package["dependencies"]).iter().filter(|dependency| dependency["kind"] != "dev");
        for (to, _) in dependencies.filter_map(|dependency| dependency["path"].as_str()).map(Path::new).map(row) {
            // A name with a trailing slash stands for all crates in that directory.
            let matches = |name: &str| Path::new(to).ends_with(name) || name.ends_with('/') && to.starts_with(name);
            assert!(allowed.split_whitespace().any(matches), "{from} may not depend on {to}");
        }
    }
}

#[test]
fn simulated_crates_do_not_depend_on_io_libraries() {
    let metadata = metadata(&[]);
    let names: BTreeMap<&str, &str> =
        array(&metadata["packages"]).iter().map(|package| (text(&package["id"]), text(&package["name"]))).collect();
    // Normal edges only: a build script or a procedural macro runs in the compiler, a test where it likes.
    let edges: BTreeMap<&str, Vec<&str>> = array(&metadata["resolve"]["nodes"])
        .iter()
        .map(|node| {
            let normal = array(&node["deps"]).iter().filter(|dependency| {
                array(&dependency["dep_kinds"]).iter().any(|kind| kind["kind"].is_null() && kind["target"].is_null())
            });
            (text(&node["id"]), normal.map(|dependency| text(&dependency["pkg"])).collect())
        })
        .collect();
    let macros: BTreeSet<&str> = array(&metadata["packages"])
        .iter()
        .filter(|package| {
            array(&package["targets"])
                .iter()
                .any(|target| array(&target["kind"]).iter().any(|kind| kind == "proc-macro"))
        })
        .map(|package| text(&package["id"]))
        .collect();
    for package in array(&metadata["packages"]).iter().filter(|package| package["source"].is_null()) {
        let (id, (directory, _)) = (text(&package["id"]), row_of(package));
        let mut seen = BTreeSet::new();
        let mut paths = vec![vec![id]];
        while let Some(path) = paths.pop() {
            let last = path[path.len() - 1];
            if macros.contains(last) || !seen.insert(last) {
                continue;
            }
            let chain = || path.iter().map(|id| names[id]).collect::<Vec<_>>().join(" -> ");
            assert!(!is_forbidden(directory, names[last]), "forbidden dependency: {}", chain());
            for next in &edges[last] {
                paths.push([path.as_slice(), &[*next]].concat());
            }
        }
    }
}

/// Clippy reads only the nearest `clippy.toml` at or above a crate.
#[test]
fn simulated_crates_have_their_lints() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    for (directory, _) in CRATES {
        let expected = match directory.split_once('/') {
            Some((group @ ("pure" | "node"), _)) => group,
            Some(("testing", "sim")) => "node",
            _ => continue,
        };
        let nearest = crates.join(directory).ancestors().find_map(|it| it.join("clippy.toml").canonicalize().ok());
        assert_eq!(nearest, Some(crates.join(expected).join("clippy.toml").canonicalize().unwrap()), "{directory}");
    }
}
