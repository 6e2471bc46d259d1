//! Random requests in any order: the log always matches the state and could be one of Kafka's, each request gets one
//! response, no transaction ends in two ways, and none shares its id and epoch with another.

use proptest::prelude::*;
use protocol::sorted::{SortedMap, SortedSet};

use super::*;

/// An action of a producer, the clock or the test. Epochs are relative to the present one.
#[derive(Clone, Debug)]
enum Op {
    Init {
        epoch: Option<i16>,
    },
    Add {
        epoch: i16,
    },
    End {
        epoch: i16,
        commits: bool,
    },
    /// Writes the markers of one transaction, also of one that was completed before.
    Mark {
        which: usize,
    },
    Pass {
        ms: u64,
    },
    Restart,
    Fill(bool),
}

fn ops() -> impl Strategy<Value = Op> {
    let epoch = || prop_oneof![8 => Just(0), 2 => Just(-1), 1 => Just(1)];
    prop_oneof![
        3 => prop::option::of(epoch()).prop_map(|epoch| Op::Init { epoch }),
        8 => epoch().prop_map(|epoch| Op::Add { epoch }),
        8 => (epoch(), any::<bool>()).prop_map(|(epoch, commits)| Op::End { epoch, commits }),
        8 => (0usize..3).prop_map(|which| Op::Mark { which }),
        2 => prop_oneof![Just(1u64), Just(30_000), Just(100_000), Just(8 * 24 * 3_600_000)].prop_map(|ms| Op::Pass { ms }),
        1 => Just(Op::Restart),
        1 => prop::bool::weighted(0.3).prop_map(Op::Fill),
    ]
}

/// Checks the log as Kafka does before it accepts a new state, including which state may follow which.
fn check_log(log: &[Record], version: i16) {
    use Status::*;
    let (mut state, mut before) = (State::default(), None::<Transaction>);
    let mut markers = SortedMap::<ProducerId, ProducerEpoch>::new();
    for record in log.iter().filter(|record| **record != records::barrier()) {
        state.replay(&record.key, record.value.as_deref());
        let next = state.get(ID).map(|(_, transaction)| transaction.clone());
        if let (Some(before), Some(next)) = (&before, &next) {
            let may_follow: &[Status] = match next.status {
                Empty => &[Empty, CompleteCommit, CompleteAbort],
                Ongoing => &[Ongoing, Empty, CompleteCommit, CompleteAbort],
                PrepareCommit => &[Ongoing],
                PrepareAbort => &[Ongoing, Empty, CompleteCommit, CompleteAbort],
                CompleteCommit => &[PrepareCommit],
                CompleteAbort => &[PrepareAbort],
            };
            assert!(may_follow.contains(&before.status), "{before:?}\n{next:?}");
            let previous = if version >= 1 { before.producer_id } else { ProducerId::NONE };
            assert_eq!(next.previous_producer_id, previous);
            if next.status != Empty {
                assert_ne!(next.started, Timestamp::NONE, "Kafka cannot complete it");
            }
            if next.status.is_ending() {
                assert_eq!(next.partitions, before.partitions);
                let has_markers = !next.partitions.is_empty();
                let last = has_markers.then(|| markers.insert(next.producer_id, next.producer_epoch)).flatten();
                let is_later =
                    |last| if version >= 2 { last < next.producer_epoch } else { last <= next.producer_epoch };
                assert!(last.is_none_or(is_later), "two transactions have the same markers");
            } else {
                assert!(next.producer_epoch.0 < 3 || version < 2 || next.status == CompleteAbort, "{next:?}");
            }
        }
        before = next;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn whatever_producers_do_each_transaction_ends_once(
        version in prop_oneof![Just(0i16), Just(2)],
        ops in prop::collection::vec(ops(), 1..80),
    ) {
        let mut bench = Bench::new();
        bench.level.0.store(version, Ordering::Relaxed);
        let mut old = Vec::<Ending>::new();
        let mut current = producer(0, 0);
        let mut given = SortedSet::new();
        for op in ops {
            let near = |epoch| Producer { epoch: ProducerEpoch(current.epoch.0 + epoch), ..current };
            match op {
                Op::Init { epoch } => {
                    if let Ok(next) = bench.init_as(epoch.map(near)) {
                        prop_assert!(next.epoch.0 < 3, "the last epoch is for markers only");
                        prop_assert!(given.insert((next.id, next.epoch)) || epoch.is_some(), "two producers have {next:?}");
                        current = next;
                    }
                }
                Op::Add { epoch } => _ = bench.add(near(epoch), version),
                Op::End { epoch, commits } => {
                    if let Ok(next) = bench.end(near(epoch), commits, version) {
                        prop_assert!(next.epoch.0 < 3, "the last epoch is for markers only");
                        given.insert((next.id, next.epoch));
                        current = next;
                    }
                }
                Op::Mark { which } => {
                    old.append(&mut bench.endings);
                    if let Some(ending) = old.iter().rev().nth(which).cloned() {
                        bench.marked(&ending);
                    }
                }
                Op::Pass { ms } => bench.pass_ms(ms),
                Op::Restart => {
                    bench.pass_ms(1);
                    bench.restart();
                }
                Op::Fill(is_full) => bench.is_full = is_full,
            }
        }
        check_log(&bench.log, version);
        bench.is_full = false;
        bench.pass_ms(100_000);
        old.append(&mut bench.endings);
        old.iter().for_each(|ending| _ = bench.marked(ending));
        if let Some((_, transaction)) = bench.shard.core().state().get(ID) {
            prop_assert!(!transaction.status.is_ending() && transaction.status != Status::Ongoing, "{transaction:?}");
        }
    }
}
