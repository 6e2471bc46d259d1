//! The simulator in CI: a handful of seeds, each a whole life of a node with its deaths.

use broker::work::LIST;
use milena_sim::{Options, run};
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

/// `cargo xtask test` gives other ones with each commit.
fn new_seeds(count: u64) -> std::ops::Range<u64> {
    let from = std::env::var("SEEDS_FROM").ok().and_then(|from| from.parse::<u64>().ok());
    from.map_or(0..0, |from| seeds(from, count))
}

#[test]
fn a_node_passes_the_seeds_of_this_commit() {
    check(new_seeds(8), Options::default());
}

#[test]
fn a_cluster_passes_the_seeds_of_this_commit() {
    check(new_seeds(2), Options { hosts: 3, ..Options::default() });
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

/// With several hosts, each once showed a promise that was broken, or one that nobody had made.
#[test]
fn seeds_that_failed_once_pass() {
    let seeds_of = [
        (52_000_124, 5, false),
        (43_000_466, 4, false),
        (31_000_781, 3, false),
        (74_000_028, 3, false),
        (80_000_030, 3, true),
    ];
    for (seed, hosts, lost_disks) in seeds_of {
        check(seeds(seed, 1), Options { hosts, lost_disks, ..Options::default() });
    }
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
    check(seeds(0, 2).chain(new_seeds(1)), options);
    check(seeds(0, 1).chain(new_seeds(1)), Options { hosts: 3, ..options });
}

#[test]
fn every_record_stays_readable_while_old_segments_move_to_a_folder() {
    check(seeds(0, 2).chain(new_seeds(2)), Options { tiers: true, ..Options::default() });
    // A new leader of the list of copies did not know yet how long it was.
    check(seeds(36, 1).chain(new_seeds(1)), Options { hosts: 3, tiers: true, ..Options::default() });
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
const BUGS: [(&str, usize, bool, u64); 4] = [
    ("removed-acl-counts", 1, false, 0),
    ("metadata-log-begins-behind-snapshot", 1, false, 6),
    ("incomplete-copies-count", 1, false, 16),
    ("last-leader-empties-others", 3, true, 12),
];

#[test]
fn some_run_finds_each_known_bug() {
    for (bug, hosts, lost_disks, first) in BUGS {
        // Without the bug, these seeds pass: see above.
        let fails = |seed: &u64| {
            let (tiers, acls) = (hosts == 1, hosts == 1);
            let options = Options { hosts, lost_disks, power_cuts: !lost_disks, tiers, acls, ..Options::default() };
            bugs::run(Some(bug), || run(*seed, options).map(drop).map_err(|failure| failure.to_string())).is_err()
        };
        let found = (first..first + 40).find(fails);
        println!("{bug}: seed {found:?}");
        assert!(found.is_some(), "no run finds {bug}");
    }
}
