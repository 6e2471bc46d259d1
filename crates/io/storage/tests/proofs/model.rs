//! Compares the log with a simple list of batches with their epochs and producers, under random operations and
//! restarts. After each operation, everything visible in the log matches the list, and each offset and timestamp leads
//! to the right batch. A restart after a stop, a kill or a power cut changes only what it may.
//!
//! The operations and the list are those of [`crate::crash`], which tries every crash for a few sequences; here we try
//! many sequences. `log/tests/model.rs` covers crashes in the middle of a write, and retries of producers.

use crate::crash::{Kind, workload::run_actions};

/// Runs short cases, one per seed.
fn run(kind: Kind, cases: u64) {
    for seed in 0..cases {
        if let Err(error) = run_actions(kind, seed, 2 + seed % 7, false) {
            panic!("{error}");
        }
    }
}

#[test]
fn appended_records_are_what_a_list_of_them_is() {
    run(Kind::Append, 25_000);
}

#[test]
fn a_cut_log_is_what_a_cut_list_is() {
    run(Kind::Truncate, 25_000);
}

#[test]
fn a_log_without_its_beginning_is_what_such_a_list_is() {
    run(Kind::Delete, 25_000);
}

#[test]
fn a_compacted_log_is_what_a_compacted_list_is() {
    run(Kind::Compact, 25_000);
}

#[test]
fn a_moved_log_is_what_the_list_of_it_is() {
    run(Kind::Move, 25_000);
}
