//! A group loads the same from a partly compacted log, whichever protocols it has used.
//!
//! Compaction reorders history: offsets can precede the group that owns them, and a group can follow one of another
//! type whose tombstone is gone (KAFKA-20254).

use proptest::prelude::*;

use super::*;

/// A period in the life of the group `g`. The members of the previous period have left.
#[derive(Clone, Copy, Debug)]
enum Period {
    Classic,
    Consumer,
    Streams,
    StandaloneCommit,
    Deletion,
}

fn periods() -> impl Strategy<Value = Vec<Period>> {
    let all = [Period::Classic, Period::Consumer, Period::Streams, Period::StandaloneCommit, Period::Deletion];
    prop::collection::vec(prop::sample::select(all.to_vec()), 1..6)
}

fn live_through(periods: &[Period]) -> Bench {
    let mut bench = Bench::new();
    let mut kind = Period::Deletion;
    for (offset, &period) in (0..).zip(periods) {
        bench.pass_ms(120_000);
        match (kind, period) {
            // As in Kafka, these two protocols do not take over each other's empty groups.
            (Period::Consumer, Period::Streams) | (Period::Streams, Period::Consumer) => continue,
            (_, Period::StandaloneCommit) => {}
            _ => kind = period,
        }
        match period {
            Period::Classic => _ = bench.stable_group(2),
            Period::Consumer => bench.start_consumers(&["a", "b"]),
            Period::Streams => bench.start_threads(&["a", "b"]),
            Period::StandaloneCommit => assert_eq!(bench.commit(Commit { offset, ..Commit::default() }), OK),
            Period::Deletion => _ = bench.ask(2, Body::DeleteGroups(vec!["g".into()])),
        }
    }
    bench
}

/// Loads the log, without the records at the offsets for which `is_removed` holds.
fn load(bench: &Bench, is_removed: impl Fn(usize) -> bool) -> GroupCoordinator {
    let mut core = GroupCoordinator::new(bench.config.clone(), Arc::<Shared>::clone(&bench.topics));
    for (index, record) in bench.log.iter().enumerate().filter(|(index, _)| !is_removed(*index)) {
        core.replay(Position { offset: Offset(index as i64), transaction: None }, &record.key, record.value.as_deref());
    }
    core
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn a_partly_compacted_log_loads_the_same_state(periods in periods()) {
        let bench = live_through(&periods);
        let (log, whole) = (&bench.log, bench.replayed().state);
        for cleaned in 0..=log.len() {
            let is_superseded = |at: usize| at < cleaned && log[at + 1..cleaned].iter().any(|it| it.key == log[at].key);
            let is_expired_tombstone = |at: usize| at < cleaned && log[at].value.is_none();
            for (how, core) in [
                ("with tombstones", load(&bench, is_superseded)),
                ("without tombstones", load(&bench, |at| is_superseded(at) || is_expired_tombstone(at))),
                ("during the load", load(&bench, |at| at >= cleaned / 2 && is_superseded(at))),
            ] {
                prop_assert_eq!(&core.state, &whole, "compacted up to {}, {}", cleaned, how);
            }
        }
    }
}
