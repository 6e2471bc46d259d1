use std::{collections::BTreeSet, fs, path::Path};

use tracing::Level;

use super::*;

#[test]
fn filters_with_old_names_of_modules_show_the_same_lines() {
    for (text, shown, hidden) in [
        ("warn,milena_broker::net=debug", "milena_server::net::listener", "milena_server::metrics"),
        ("warn,milena_server::net=debug", "milena_server::net", "milena_broker::node"),
        ("off,milena_broker=debug", "milena_server::metrics", "milena_raft"),
        ("off,milena_server::http=debug", "milena_server::metrics::listener", "milena_server::net"),
        ("off,milena_broker::http::pages=debug", "milena_server::metrics::listener", "milena_server::net"),
        ("off,milena_broker::node=debug", "milena_broker::work::leaving", "milena_broker::quorum"),
        ("milena_server=debug,milena_broker=warn", "milena_server::net", "milena_broker::node"),
        ("off,milena_server::net=debug", "milena_broker::replicas::checks::logs", "milena_broker::replicas"),
        ("off,milena_server=debug", "milena_broker::replicas::repair::task", "milena_broker::replicas"),
        ("off,milena_server::net::flawed_logs=debug", "milena_broker::replicas::repair::task", "milena_server"),
        ("off,milena_broker::replicas::partition=debug", "milena_broker::replicas::repair::task", "milena_broker"),
        ("off,milena_broker::request=debug", "milena_broker::dispatch::startup", "milena_broker::dispatch"),
        ("off,milena_broker::request::rights=debug", "milena_broker::dispatch::startup", "milena_broker::dispatch"),
    ] {
        let filter = Directives::parse(text).to_filter();
        assert!(filter.would_enable(shown, &Level::DEBUG), "{text}: {shown}");
        assert!(!filter.would_enable(hidden, &Level::DEBUG), "{text}: {hidden}");
    }
}

/// Adds the targets of the log statements in a source file or directory, whose module path is `module`.
fn collect_targets(path: &Path, module: &str, targets: &mut BTreeSet<String>) {
    if path.is_dir() {
        for child in fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()) {
            match child.file_stem().unwrap().to_str().unwrap() {
                "lib" => collect_targets(&child, module, targets),
                name => collect_targets(&child, &format!("{module}::{name}"), targets),
            }
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).unwrap();
        let constant = source.split_once("const LOG_TARGET: &str = \"").and_then(|(_, rest)| rest.split('"').next());
        for level in ["error", "warn", "info", "debug", "trace"] {
            for arguments in source.split(&format!("tracing::{level}!(")).skip(1).map(str::trim_start) {
                match arguments.strip_prefix("target: ") {
                    Some(target) if target.starts_with("LOG_TARGET") => targets.extend(constant.map(str::to_owned)),
                    Some(_) => {}
                    None => targets.extend([module.to_owned()]),
                }
            }
        }
    }
}

/// The targets of all crates in a subdirectory of `crates`.
fn current_targets(group: &str) -> BTreeSet<String> {
    let mut targets = BTreeSet::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(group)).unwrap().map(Result::unwrap)
    {
        let name = format!("milena_{}", entry.file_name().display()).replace('-', "_");
        collect_targets(&entry.path().join("src"), &name, &mut targets);
    }
    targets
}

#[test]
fn every_released_target_still_selects_lines() {
    let mut current: BTreeSet<_> = ["node", "io", "clients"].into_iter().flat_map(current_targets).collect();
    collect_targets(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "milena", &mut current);
    let is_lost = |target: &&str| {
        let filter = Directives::parse(&format!("off,{target}=trace")).to_filter();
        !current.iter().any(|current| filter.would_enable(current, &Level::TRACE))
    };
    let lost: Vec<_> = include_str!("released-targets.txt").lines().filter(is_lost).collect();
    assert!(lost.is_empty(), "keep these targets in a LOG_TARGET constant: {lost:#?}");
}

/// Filters and broker loggers that name `milena_broker` must reach all crates of the node.
#[test]
fn the_node_logs_as_milena_broker() {
    let mut others = current_targets("node");
    others.retain(|target| !target.starts_with("milena_broker::"));
    assert!(others.is_empty(), "the log statements of these modules need `target: LOG_TARGET`: {others:#?}");
}
