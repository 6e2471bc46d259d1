//! What each request does in each state.

use super::*;
use protocol::sorted::SortedSet;

/// A coordinator whose transactional id is in this state, and its producer. Everything is in the protocol of this
/// version.
fn in_state(status: Status, version: i16) -> (Bench, Producer) {
    let mut bench = Bench::new();
    let producer = bench.init();
    if status == Status::Empty {
        return (bench, producer);
    }
    bench.add(producer, version).expect("it begins");
    if status == Status::Ongoing {
        return (bench, producer);
    }
    let commits = matches!(status, Status::PrepareCommit | Status::CompleteCommit);
    let next = bench.end(producer, commits, version).expect("it ends");
    if !status.is_ending() {
        bench.mark();
    }
    assert_eq!(bench.status(), status);
    (bench, next)
}

const CONCURRENT: ErrorCode = ErrorCode::CONCURRENT_TRANSACTIONS;
const STATE: ErrorCode = ErrorCode::INVALID_TXN_STATE;

#[test]
fn a_producer_gets_the_next_epoch_unless_a_transaction_is_in_the_way() {
    use Status::*;
    for (status, then, now) in [
        (Empty, Ok(producer(100, 1)), Empty),
        (Ongoing, Err(CONCURRENT), PrepareAbort),
        (PrepareCommit, Err(CONCURRENT), PrepareCommit),
        (PrepareAbort, Err(CONCURRENT), PrepareAbort),
        (CompleteCommit, Ok(producer(100, 2)), Empty),
        (CompleteAbort, Ok(producer(100, 2)), Empty),
    ] {
        let (mut bench, _) = in_state(status, 2);
        assert_eq!((bench.init_as(None), bench.status()), (then, now), "{status:?}");
    }
}

#[test]
pub(super) fn partitions_join_what_is_open_or_begin_the_next_transaction() {
    use Status::*;
    for version in [0, 2] {
        for (status, then, now) in [
            (Empty, Ok(()), Ongoing),
            (Ongoing, Ok(()), Ongoing),
            (PrepareCommit, Err(CONCURRENT), PrepareCommit),
            (PrepareAbort, Err(CONCURRENT), PrepareAbort),
            (CompleteCommit, Ok(()), Ongoing),
            (CompleteAbort, Ok(()), Ongoing),
        ] {
            let (mut bench, producer) = in_state(status, version);
            let records = bench.log.len();
            assert_eq!((bench.add(producer, version), bench.status()), (then, now), "{status:?}");
            // Before version 2, only a write shows that the open transaction is still the current one.
            let writes = then.is_ok() && (status != Ongoing || version < 2);
            assert_eq!(bench.log.len() - records, usize::from(writes), "{status:?}, version {version}");
        }
    }
}

/// Its client knows the epoch of the next transaction, or another producer id, before the coordinator has them.
#[test]
pub(super) fn the_next_transaction_waits_whatever_its_epoch() {
    let mut bench = Bench::new();
    let mut current = bench.init();
    for _ in 0..4 {
        bench.add(current, 2).expect("it begins");
        current = bench.end(current, true, 2).expect("it ends");
        assert_eq!(bench.add(current, 2), Err(CONCURRENT), "{current:?}");
        bench.mark();
    }
}

#[test]
fn a_leader_learns_whether_its_partition_is_in_the_transaction() {
    use Status::*;
    let asked = partitions(&[("t", &[1, 2]), ("u", &[0])]);
    for (status, then) in [
        (Empty, Ok(Partitions::new())),
        (Ongoing, Ok(partitions(&[("t", &[1])]))),
        (PrepareCommit, Err(CONCURRENT)),
        (CompleteCommit, Ok(Partitions::new())),
        (CompleteAbort, Ok(Partitions::new())),
    ] {
        let (mut bench, producer) = in_state(status, 0);
        assert_eq!(bench.verify(producer, asked.clone()), then, "{status:?}");
    }
}

#[test]
pub(super) fn a_transaction_ends_once_and_a_repeat_gets_the_same_answer() {
    use Status::*;
    // The epoch relative to the present one, commit or abort, the answer, and the state afterwards.
    let same = |epoch| Ok(producer(100, epoch));
    for (status, epoch, commits, then, now) in [
        (Empty, 0, true, Err(STATE), Empty),
        (Empty, 0, false, same(1), CompleteAbort),
        (Empty, -1, false, Err(ErrorCode::PRODUCER_FENCED), Empty),
        (Ongoing, 0, true, same(1), PrepareCommit),
        (Ongoing, 0, false, same(1), PrepareAbort),
        (Ongoing, -1, true, Err(ErrorCode::PRODUCER_FENCED), Ongoing),
        (PrepareCommit, 0, true, Err(CONCURRENT), PrepareCommit),
        (PrepareCommit, -1, true, Err(CONCURRENT), PrepareCommit),
        (PrepareAbort, 0, false, Err(CONCURRENT), PrepareAbort),
        (CompleteCommit, 0, true, Err(STATE), CompleteCommit),
        (CompleteCommit, 0, false, same(2), CompleteAbort),
        (CompleteCommit, -1, true, same(1), CompleteCommit),
        (CompleteCommit, -1, false, Err(STATE), CompleteCommit),
        (CompleteAbort, 0, true, Err(STATE), CompleteAbort),
        (CompleteAbort, 0, false, same(2), CompleteAbort),
        (CompleteAbort, -1, true, Err(STATE), CompleteAbort),
        (CompleteAbort, -1, false, same(1), CompleteAbort),
        (CompleteAbort, -2, false, Err(ErrorCode::PRODUCER_FENCED), CompleteAbort),
    ] {
        let (mut bench, current) = in_state(status, 2);
        let asked = Producer { epoch: ProducerEpoch(current.epoch.0 + epoch), ..current };
        let case = format!("{status:?}, epoch {epoch}, commit {commits}");
        assert_eq!((bench.end(asked, commits, 2), bench.status()), (then, now), "{case}");
    }
}

#[test]
fn before_version_5_of_end_txn_the_epoch_stays() {
    use Status::*;
    for (status, commits, then, now) in [
        (Empty, true, Err(STATE), Empty),
        (Empty, false, Err(STATE), Empty),
        (Ongoing, true, Ok(producer(100, 0)), PrepareCommit),
        (Ongoing, false, Ok(producer(100, 0)), PrepareAbort),
        (PrepareCommit, true, Err(CONCURRENT), PrepareCommit),
        (PrepareAbort, false, Err(CONCURRENT), PrepareAbort),
        (CompleteCommit, true, Ok(producer(100, 0)), CompleteCommit),
        (CompleteCommit, false, Err(STATE), CompleteCommit),
        (CompleteAbort, true, Err(STATE), CompleteAbort),
        (CompleteAbort, false, Ok(producer(100, 0)), CompleteAbort),
    ] {
        let (mut bench, producer) = in_state(status, 0);
        assert_eq!((bench.end(producer, commits, 0), bench.status()), (then, now), "{status:?}, commit {commits}");
    }
}

#[test]
pub(super) fn only_the_present_producer_may_act() {
    let unknown = Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    let mut bench = Bench::new();
    assert_eq!(bench.add(producer(100, 0), 2), unknown);
    assert_eq!(bench.end(producer(100, 0), true, 2).map(|_| ()), unknown);
    let current = bench.init();
    for version in [0, 2] {
        assert_eq!(bench.add(producer(99, 0), version), unknown);
        assert_eq!(bench.end(producer(99, 0), true, version).map(|_| ()), unknown);
    }
    let successor = bench.init();
    bench.add(successor, 2).expect("it begins");
    let future = Producer { epoch: ProducerEpoch(successor.epoch.0 + 1), ..successor };
    for (version, other) in [(0, current), (2, current), (0, future), (2, future)] {
        assert_eq!(bench.add(other, version), Err(ErrorCode::PRODUCER_FENCED));
        assert_eq!(bench.end(other, true, version), Err(ErrorCode::PRODUCER_FENCED));
    }
    // In Kafka this aborts the transaction of the successor.
    assert_eq!(bench.init_as(Some(current)), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(bench.status(), Status::Ongoing);
}

#[test]
fn a_producer_that_did_not_hear_its_new_epoch_gets_it_again() {
    let mut bench = Bench::new();
    let first = bench.init();
    let second = bench.init_as(Some(first)).expect("the next epoch");
    assert_eq!(second, producer(100, 1));
    assert_eq!(bench.init_as(Some(first)), Ok(second));
    let third = bench.init();
    assert_eq!(bench.init_as(Some(first)), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(bench.init_as(Some(second)), Err(ErrorCode::PRODUCER_FENCED), "somebody else has the next epoch");
    assert_eq!(third, producer(100, 2));
}

#[test]
fn a_late_abort_at_the_last_epoch_gives_the_producer_another_id() {
    let mut bench = Bench::new();
    let last = (0..3).map(|_| bench.init()).last().expect("there are three");
    assert_eq!(last, producer(100, 2));
    bench.add(last, 2).expect("it begins");
    bench.pass_ms(100_000);
    assert_eq!(bench.end(last, false, 2), Err(CONCURRENT), "it is aborted because it took too long");
    bench.mark();
    assert_eq!(bench.end(last, true, 2), Err(STATE));
    let next = bench.end(last, false, 2).expect("it goes on");
    assert_eq!((next.epoch, next.id != last.id), (ProducerEpoch(0), true));
    bench.restart();
    assert_eq!(bench.end(last, false, 2), Ok(next), "a repeat hears the same");
    bench.add(next, 2).expect("the next transaction begins");
}

#[test]
pub(super) fn the_last_epoch_of_a_producer_is_followed_by_another_producer_id() {
    let mut bench = Bench::new();
    let mut current = bench.init();
    for epoch in 0..3 {
        assert_eq!(current, producer(100, epoch));
        bench.add(current, 2).expect("it begins");
        let next = bench.end(current, true, 2).expect("it ends");
        let marker = &bench.endings[0].producer;
        assert_eq!(*marker, producer(100, epoch + 1), "the marker has the old id, and an epoch that no client gets");
        assert_eq!(bench.end(current, true, 2), Err(CONCURRENT));
        if epoch == 2 {
            // What a crash leaves is enough to go on.
            bench.endings.clear();
            bench.restart();
        }
        bench.mark();
        assert_eq!(bench.end(current, true, 2), Ok(next), "a repeat hears the same");
        current = next;
    }
    assert_eq!(current.epoch, ProducerEpoch(0));
    assert_ne!(current.id, ProducerId(100));
    assert_eq!(bench.init_as(Some(producer(100, 2))), Ok(current));
    bench.add(current, 2).expect("the next transaction begins at once");
    assert_eq!(bench.end(producer(100, 2), true, 2), Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    assert_eq!(bench.init_as(Some(producer(100, 2))), Err(ErrorCode::PRODUCER_FENCED));

    let mut bench = Bench::new();
    (0..3).for_each(|_| _ = bench.init());
    let next = bench.init();
    assert_eq!((next.epoch, next.id != ProducerId(100)), (ProducerEpoch(0), true));
}

#[test]
fn what_cannot_be_is_refused() {
    let mut bench = Bench::new();
    let mut ask = |transactional_id: &str, timeout_ms, two_phase_commit| {
        let (expected, fresh) = (None, ProducerId(1));
        let init = Init { transactional_id: transactional_id.into(), timeout_ms, two_phase_commit, expected, fresh };
        let Response::Producer(result) = bench.ask(Request::Init(init)) else { panic!("another answer") };
        result.map(|_| ())
    };
    assert_eq!(ask("", 1, false), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(ask(&"x".repeat(40_000), 1, false), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(ask("a", 0, false), Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT));
    assert_eq!(ask("a", 900_001, false), Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT));
    assert_eq!(ask("a", 1, true), Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED));
    assert_eq!(ask("a", 900_000, false), Ok(()));
    let unknown = bench.ask(Request::Describe { transactional_id: "b".into(), room: &|_| true });
    assert_eq!(unknown, Response::Described(Err(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)));
}

#[test]
fn a_list_has_what_matches_everything_that_is_asked_for() {
    let (mut bench, _) = in_state(Status::Ongoing, 2);
    bench.pass_ms(1_000);
    let other = Init {
        transactional_id: "other".into(),
        timeout_ms: 1,
        two_phase_commit: false,
        expected: None,
        fresh: ProducerId(7),
    };
    bench.ask(Request::Init(other));
    let others = SortedSet::from([ProducerId(7)]);
    let all = Filter { states: None, producers: None, longer_than_ms: None, matches: &|_| true, room: &|_| true };
    let mut list = |filter| {
        let Response::Listed(listed) = bench.ask(Request::List(filter)) else { panic!("another answer") };
        listed.map(|listed| listed.into_iter().map(|one| one.transactional_id.to_string()).collect::<Vec<_>>())
    };
    let found = |ids: &[&str]| Ok(ids.iter().map(ToString::to_string).collect::<Vec<_>>());
    assert_eq!(list(all), found(&["other", ID]));
    assert_eq!(list(Filter { states: Some(&[Status::Ongoing]), ..all }), found(&[ID]));
    assert_eq!(list(Filter { states: Some(&[]), ..all }), found(&[]));
    assert_eq!(list(Filter { producers: Some(&others), ..all }), found(&["other"]));
    assert_eq!(list(Filter { states: Some(&[Status::Ongoing]), longer_than_ms: Some(1_000), ..all }), found(&[]));
    assert_eq!(list(Filter { states: Some(&[Status::Ongoing]), longer_than_ms: Some(999), ..all }), found(&[ID]));
    assert_eq!(list(Filter { matches: &|id| id.starts_with('o'), ..all }), found(&["other"]));
    assert_eq!(list(Filter { room: &|_| false, ..all }), Err(ErrorCode::INVALID_REQUEST));
}

#[test]
fn a_coordinator_that_was_replaced_unawares_does_not_say_that_it_knows_no_such_producer() {
    let request = || {
        Request::Add(Add {
            transactional_id: "of the next coordinator".to_owned(),
            producer: producer(7, 0),
            partitions: partitions(&[("t", &[0])]),
            client_version: 2,
        })
    };
    for is_heard in [false, true] {
        let mut bench = Bench::new();
        let token = Token(1);
        let Step::Append(append) = bench.shard.handle(bench.now, token, request()) else {
            panic!("it answers at once")
        };
        // No other replica will get this record.
        bench.shard.appended(append, OffsetRange { start: Offset(0), end: Offset(1) });
        let (answers, error) = if is_heard {
            let core = TransactionCoordinator::new(bench.config.clone(), Arc::<Level>::clone(&bench.level));
            let old = std::mem::replace(&mut bench.shard, Shard::new(core, Offset(0), Offset(0)));
            (old.unload(ErrorCode::NOT_COORDINATOR), ErrorCode::NOT_COORDINATOR)
        } else {
            bench.now.mono = bench.now.mono.plus_ms(5_000);
            (bench.tick(), ErrorCode::COORDINATOR_NOT_AVAILABLE)
        };
        assert_eq!(answers, [Completion { token, response: Response::Done(Err(error)) }]);
    }
}
