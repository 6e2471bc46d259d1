//! Timeouts and expiration.

use super::*;

#[test]
pub(super) fn a_transaction_that_stays_open_is_aborted_and_its_producer_fenced() {
    let mut bench = Bench::new();
    let first = bench.init();
    bench.add(first, 2).expect("it begins");
    bench.pass_ms(59_999);
    assert_eq!(bench.status(), Status::Ongoing);
    // The coordinator looks for late transactions every 10 s.
    bench.pass_ms(10_000);
    assert_eq!((bench.status(), bench.transaction().producer()), (Status::PrepareAbort, producer(100, 1)));
    bench.mark();
    assert_eq!(bench.end(first, true, 2), Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(bench.end(first, true, 0), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(bench.add(first, 2), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(bench.init_as(Some(first)), Ok(producer(100, 1)), "the same producer may go on");
}

#[test]
fn more_partitions_give_a_transaction_no_more_time() {
    let mut bench = Bench::new();
    let first = bench.init();
    bench.add(first, 2).expect("it begins");
    bench.pass_ms(50_000);
    let more = partitions(&[("u", &[0])]);
    let add = Add { transactional_id: ID.into(), producer: first, partitions: more, client_version: 2 };
    assert_eq!(bench.ask(Request::Add(add)), Response::Done(Ok(())));
    bench.pass_ms(20_000);
    assert_eq!(bench.status(), Status::PrepareAbort);
}

#[test]
fn a_jump_of_the_clock_aborts_nothing() {
    const HOUR: i64 = 3_600_000;
    for jump in [HOUR, -HOUR] {
        let mut bench = Bench::new();
        let first = bench.init();
        bench.add(first, 2).expect("it begins");
        bench.now.wall.0 += jump;
        bench.pass_ms(10_000);
        assert_eq!(bench.status(), Status::Ongoing);
        bench.now.wall.0 += jump;
        bench.restart();
        bench.pass_ms(9_999);
        assert_eq!(bench.status(), Status::Ongoing, "its producer goes on after a restart");
        bench.end(first, true, 2).expect("it ends");

        let second = producer(100, 1);
        bench.mark();
        bench.add(second, 2).expect("it begins");
        bench.now.wall.0 -= jump;
        bench.restart();
        bench.pass_ms(70_000);
        assert_eq!(bench.status(), Status::PrepareAbort, "it has no more time than it asked for");
    }
}

#[test]
fn who_decides_elsewhere_has_as_much_time_as_it_takes() {
    let mut bench = Bench::with(TransactionConfig { two_phase_commit: true, ..TransactionConfig::default() });
    let (expected, fresh) = (None, ProducerId(100));
    let init = Init { transactional_id: ID.into(), timeout_ms: 1, two_phase_commit: true, expected, fresh };
    bench.ask(Request::Init(init));
    bench.add(producer(100, 0), 2).expect("it begins");
    for _ in 0..2 {
        bench.pass_ms(1 << 40);
        assert_eq!(bench.status(), Status::Ongoing);
        bench.restart();
    }
}

#[test]
fn an_id_that_nobody_uses_is_forgotten_but_no_open_transaction() {
    const WEEK: u64 = 7 * 24 * 3_600_000;
    let mut bench = Bench::new();
    let first = bench.init();
    bench.now.wall.0 += 2 * WEEK as i64;
    bench.pass_ms(3_600_000);
    assert_eq!(bench.status(), Status::Empty, "the clock has jumped, and the producer lives");
    bench.now.wall.0 -= 2 * WEEK as i64;
    bench.restart();
    bench.now.wall.0 += 2 * WEEK as i64;
    bench.pass_ms(3_600_000);
    assert_eq!(bench.add(first, 2), Ok(()), "although it has not been heard of since the coordinator moved");
    bench.end(first, true, 2).expect("it ends");
    bench.pass_ms(2 * WEEK);
    assert_eq!(bench.status(), Status::PrepareCommit, "a marker is missing");
    bench.mark();
    bench.pass_ms(WEEK - 3_600_000);
    assert_eq!(bench.status(), Status::CompleteCommit);
    bench.pass_ms(2 * 3_600_000);
    assert!(bench.shard.core().state().get(ID).is_none());
    assert_eq!(bench.end(first, true, 2), Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    assert!(bench.shard.core().soft.sessions.is_empty() && bench.log.last().is_some_and(|last| last.value.is_none()));
}
