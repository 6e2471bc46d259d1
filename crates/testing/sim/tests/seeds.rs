//! The simulator in CI: a handful of seeds, each a whole life of a node with its deaths.
//!
//! The seeds are always the same; `cargo xtask explore` runs new ones. A bug that a seed has shown gets a scenario in
//! `broker/tests/rules`, because a seed gives another run as soon as the order of events changes.

use broker::work::LIST;
use milena_sim::{Corruption, Options, run};
use protocol::{bugs, sorted::SortedSet};

/// `SEED=N cargo test -p milena-sim --test seeds` replays one.
fn seeds(from: u64, count: u64) -> std::ops::Range<u64> {
    match std::env::var("SEED").ok().and_then(|seed| seed.parse::<u64>().ok()) {
        Some(seed) => seed..seed + 1,
        None => from..from + count,
    }
}

fn check(seeds: impl Iterator<Item = u64>, options: Options) {
    for seed in seeds {
        if let Err(failure) = run(seed, options) {
            panic!("{failure}");
        }
    }
}

#[test]
fn nothing_acknowledged_is_lost_by_kills_and_power_cuts() {
    check(seeds(0, 8), Options::default());
}

#[test]
fn nothing_acknowledged_is_lost_by_kills_whatever_the_durability() {
    check(seeds(1000, 4), Options { power_cuts: false, ..Options::default() });
}

#[test]
fn a_cluster_loses_nothing_and_agrees_again_after_kills_power_cuts_and_cut_wires() {
    check(seeds(0, 2), Options { hosts: 3, ..Options::default() });
    check(seeds(0, 1), Options { hosts: 5, ..Options::default() });
}

#[test]
fn a_cluster_whose_disks_are_lost_keeps_what_any_disk_still_has() {
    check(seeds(0, 2), Options { hosts: 3, power_cuts: false, ..Options::default() });
}

#[test]
fn a_cluster_is_balanced_and_brokers_are_emptied_whatever_happens_meanwhile() {
    let options = Options { hosts: 4, steps: 1000, moves: true, ..Options::default() };
    check(seeds(1, 1), options);
}

#[test]
fn a_right_that_is_taken_away_soon_admits_nobody() {
    let options = Options { acls: true, ..Options::default() };
    check(seeds(0, 2), options);
    check(seeds(0, 1), Options { hosts: 3, ..options });
}

#[test]
fn a_shortage_of_open_files_is_no_failed_disk() {
    let options = Options { open_files: true, ..Options::default() };
    check(seeds(0, 4), options);
    check(seeds(0, 1), Options { hosts: 3, ..options });
}

#[test]
fn every_record_stays_readable_while_old_segments_move_to_a_folder() {
    check(seeds(0, 2), Options { tiers: true, ..Options::default() });
    check(seeds(36, 1), Options { hosts: 3, tiers: true, ..Options::default() });
}

#[test]
fn transactions_end_as_a_whole_and_each_record_is_copied_once_whatever_happens_meanwhile() {
    let (mut committed, mut copied) = (0, 0);
    for (seed, hosts) in seeds(3000, 6).map(|seed| (seed, 1)).chain(seeds(3000, 3).map(|seed| (seed, 3))) {
        let options = Options { hosts, pipelines: true, ..Options::default() };
        let summary = run(seed, options).unwrap_or_else(|failure| panic!("{failure}"));
        (committed, copied) = (committed + summary.committed, copied + summary.copied);
    }
    // With SEED there is one run, and what happens there may prevent most of it.
    if std::env::var_os("SEED").is_none() {
        assert!(committed > 30 && copied > 30, "{committed} transactions were committed, and {copied} with copies");
    }
}

#[test]
fn no_consumer_gets_a_record_whose_commit_is_lost_by_a_restore_or_with_all_replicas() {
    for hosts in 1..=3 {
        check(seeds(0, 2), Options { hosts, steps: 1500 * hosts as u64, restores: true, ..Options::default() });
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    for seed in seeds(0, 2) {
        let (first, second) = (run(seed, Options::default()), run(seed, Options::default()));
        match (first, second) {
            (Ok(first), Ok(second)) => assert_eq!(first, second, "seed {seed}"),
            (Err(failure), _) | (_, Err(failure)) => panic!("{failure}"),
        }
    }
}

/// The simulator makes its events from the list that the runtime makes its threads from. What is in it works here, too.
#[test]
fn all_that_runs_beside_requests_is_simulated() {
    let mut missing = LIST.iter().map(|work| work.name).collect::<SortedSet<_>>();
    let with_mirrors = run(4, mirroring()).unwrap_or_else(|failure| panic!("{failure}"));
    missing.retain(|name| !with_mirrors.worked.contains_key(name));
    // Some of it only a cluster needs, and some only a node with several log directories, which not every seed gives
    // it.
    for (seed, hosts) in seeds(0, 50).flat_map(|seed| [(seed, 1), (seed, 3)]) {
        let options = Options { hosts, tiers: hosts == 1, ..Options::default() };
        let summary = run(seed, options).unwrap_or_else(|failure| panic!("{failure}"));
        missing.retain(|name| !summary.worked.contains_key(name));
        if missing.is_empty() {
            return;
        }
    }
    panic!("these were never called: {missing:?}");
}

/// Known bugs that it takes a whole node to see, how many hosts, whether their disks are lost, and the first seed to
/// try. If disks are lost, the power stays on, so that nothing else can lose records. Without, a node has tiered
/// topics, and goes by ACLs.
const BUGS: [(&str, usize, bool, u64); 5] = [
    ("removed-acl-counts", 1, false, 0),
    ("metadata-log-begins-behind-snapshot", 1, false, 9),
    ("incomplete-copies-count", 1, false, 16),
    ("last-leader-empties-others", 3, true, 13),
    ("forgetful-voter-counts", 3, true, 53),
];

#[test]
fn some_run_finds_each_known_bug() {
    for (bug, hosts, lost_disks, first) in BUGS {
        let (tiers, acls) = (hosts == 1, hosts == 1);
        let options = Options { hosts, lost_disks, power_cuts: !lost_disks, tiers, acls, ..Options::default() };
        find(bug, first, options);
    }
}

#[test]
fn some_run_finds_a_transaction_that_is_not_aborted_behind_the_last_copy() {
    let options = Options { steps: 1500, restores: true, ..Options::default() };
    find("restore-forgets-transactions", 0, options);
    find("lost-markers-are-awaited", 0, Options { hosts: 2, steps: 3000, ..options });
}

#[test]
fn some_run_finds_corrupt_metadata_that_counts_as_a_torn_write() {
    find("corrupt-metadata-counts-as-torn", 11, Options { hosts: 3, ..Options::default() });
}

#[test]
fn some_run_finds_a_replica_that_leads_without_the_end_of_its_log() {
    let options = Options { hosts: 3, power_cuts: false, ..Options::default() };
    find("replica-with-lost-end-leads", 1, options);
    find("lost-end-is-accepted-at-once", 3, options);
}

#[test]
fn some_run_finds_a_corrupt_remote_segment_that_replaces_an_intact_local_one() {
    find("remote-segments-are-not-verified", 0, Options { tiers: true, ..Options::default() });
}

fn corrupting(mode: Corruption) -> Options {
    Options { hosts: 3, corruption: Some(mode), ..Options::default() }
}

#[test]
fn corrupt_replicas_repair_themselves_while_one_copy_of_each_batch_is_intact() {
    let options = corrupting(Corruption::Repairable);
    let run = |seed| run(seed, options).unwrap_or_else(|failure| panic!("{failure}"));
    let repaired: u64 = seeds(0, 12).filter_map(|seed| run(seed).happened.get("holes repaired").copied()).sum();
    assert!(repaired > 50 || std::env::var_os("SEED").is_some(), "only {repaired} holes were repaired");
    check(seeds(0, 6), Options { tiers: true, ..options });
}

#[test]
fn an_operator_discards_only_the_offsets_that_have_no_intact_copy() {
    check(seeds(0, 10), corrupting(Corruption::Lossy));
}

#[test]
fn some_run_finds_each_known_bug_of_repair() {
    for bug in ["reads-are-not-verified", "segment-list-is-ignored"] {
        find(bug, 0, corrupting(Corruption::Repairable));
    }
}

fn mirroring() -> Options {
    Options { mirrors: true, ..Options::default() }
}

#[test]
fn mirrors_keep_one_history_through_switchover_failover_and_failback() {
    let mut missing = vec!["switchovers completed", "commands: failover", "commands: recover"];
    for seed in seeds(2, 6) {
        let summary = run(seed, mirroring()).unwrap_or_else(|failure| panic!("{failure}"));
        missing.retain(|what| !summary.happened.contains_key(what));
    }
    assert!(missing.is_empty() || std::env::var_os("SEED").is_some(), "no run has {missing:?}");
}

#[test]
fn some_run_finds_each_known_bug_of_mirrors() {
    for (bug, first) in [("mirror-without-reset", 3), ("mirror-without-check", 4), ("mirror-without-clamp", 96)] {
        find(bug, first, mirroring());
    }
}

#[test]
fn a_destroyed_rack_loses_records_unless_two_racks_have_to_acknowledge() {
    let options = |racks| Options { hosts: 5, racks: Some(racks), ..Options::default() };
    let loses_records =
        |seed: &u64| run(*seed, options(1)).is_err_and(|failure| failure.what.contains("leads without"));
    let seed = (11..51).find(loses_records).expect("no run loses a record");
    check(seeds(seed, 1), options(2));
}

/// Looks for a seed from `first` on that fails with a bug, and passes without it.
fn find(bug: &'static str, first: u64, options: Options) {
    let run_with = |bug, seed| bugs::run(bug, || run(seed, options).map(drop).map_err(|failure| failure.to_string()));
    let found = (first..first + 40).find(|seed| run_with(Some(bug), *seed).is_err());
    let seed = found.unwrap_or_else(|| panic!("no run finds {bug}"));
    println!("{bug}: seed {seed}");
    if let Err(failure) = run_with(None, seed) {
        panic!("seed {seed} fails without {bug}, too: {failure}");
    }
}
