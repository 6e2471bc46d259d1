//! Requests that come a moment before the last transaction is complete.

use super::*;

fn add(producer: Producer) -> Request<'static> {
    let partitions = partitions(&[("t", &[0])]);
    Request::Add(Add { transactional_id: ID.into(), producer, partitions, client_version: 2 })
}

fn init(expected: Option<Producer>) -> Request<'static> {
    let fresh = ProducerId(900);
    Request::Init(Init { transactional_id: ID.into(), timeout_ms: 60_000, two_phase_commit: false, expected, fresh })
}

/// A coordinator that waits for the markers of a transaction, and the producer for the next one.
fn ending() -> (Bench, Producer) {
    let mut bench = Bench::new();
    let first = bench.init();
    bench.add(first, 2).expect("it begins");
    let next = bench.end(first, true, 2).expect("it ends");
    (bench, next)
}

#[test]
fn the_next_transaction_begins_as_soon_as_the_last_is_complete() {
    let (mut bench, next) = ending();
    let (token, answers) = bench.begin_to_ask(add(next));
    assert_eq!((answers, bench.tick()), (vec![], vec![]));
    bench.now.mono = bench.now.mono.plus_ms(99);
    assert_eq!(bench.tick(), []);
    bench.mark();
    assert_eq!(bench.status(), Status::CompleteCommit);
    assert_eq!(bench.tick(), [Completion { token, response: Response::Done(Ok(())) }]);
    assert_eq!((bench.status(), bench.transaction().partitions.len()), (Status::Ongoing, 1));
    assert_eq!(bench.tick(), [], "it is answered once");
}

#[test]
fn nobody_waits_for_markers_that_take_long() {
    let concurrent = Response::Done(Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    let (mut bench, next) = ending();
    let (token, _) = bench.begin_to_ask(add(next));
    bench.now.mono = bench.now.mono.plus_ms(100);
    assert_eq!(bench.tick(), [Completion { token, response: concurrent.clone() }]);
    let (token, answers) = bench.begin_to_ask(add(next));
    assert_eq!(answers, [Completion { token, response: concurrent }], "at once, as the markers are late");
}

#[test]
fn a_producer_that_replaces_another_waits_until_the_open_transaction_is_aborted() {
    let mut bench = Bench::new();
    let first = bench.init();
    bench.add(first, 2).expect("it begins");
    let (token, answers) = bench.begin_to_ask(init(None));
    assert_eq!((answers, bench.status()), (vec![], Status::PrepareAbort));
    bench.mark();
    let response = Response::Producer(Ok(producer(100, 2)));
    assert_eq!(bench.tick(), [Completion { token, response }], "epoch 1 is that of the markers");
    assert_eq!(bench.add(first, 2), Err(ErrorCode::PRODUCER_FENCED));
}

#[test]
fn those_who_wait_are_answered_when_the_coordinator_moves_and_too_many_at_once() {
    let (mut bench, next) = ending();
    for _ in 0..1_000 {
        assert_eq!(bench.begin_to_ask(add(next)).1, []);
    }
    assert_eq!(bench.begin_to_ask(add(next)).1.len(), 1, "it need not remember more");
    let core = TransactionCoordinator::new(bench.config.clone(), Arc::<Level>::clone(&bench.level));
    let refused = std::mem::replace(&mut bench.shard, Shard::new(core, Offset(0), Offset(0)));
    let refused = refused.unload(ErrorCode::NOT_COORDINATOR);
    let is_refused = |one: &Completion<Response>| one.response == Response::Done(Err(ErrorCode::NOT_COORDINATOR));
    assert!(refused.len() == 1_000 && refused.iter().all(is_refused));
}
