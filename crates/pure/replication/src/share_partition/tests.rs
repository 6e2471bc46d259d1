use proptest::prelude::*;
use protocol::sorted::SortedMap;

use super::*;

const LIMITS: Limits = Limits { deliveries: 5, locks: 100, lock_ms: 30, may_renew: true, has_dead_letters: false };

fn at(ms: u64) -> Monotonic {
    Monotonic::default().plus_ms(ms)
}

/// Log batches of these lengths, from offset 0 on.
fn log(lengths: &[i64]) -> Vec<LogBatch> {
    let mut first = 0;
    let mut batches = Vec::new();
    for length in lengths {
        batches.push(LogBatch { first: Offset(first), last: Offset(first + length - 1), is_aborted: false });
        first += length;
    }
    batches
}

fn wanted(records: i64) -> Wanted {
    Wanted { records, batch: 100, is_strict: false }
}

/// Acquires as `member`, and returns (first, last, deliveries).
fn acquire(
    partition: &mut SharePartition,
    member: &str,
    wanted: Wanted,
    log: &[LogBatch],
    ms: u64,
) -> Vec<(i64, i64, i16)> {
    let from = partition.next_fetch_offset();
    let there = log.iter().filter(|batch| batch.last >= from).copied().collect::<Vec<_>>();
    let acquired = partition.acquire(&member.into(), wanted, from, &there, &LIMITS, at(ms));
    acquired.iter().map(|range| (range.first.0, range.last.0, range.deliveries)).collect()
}

fn say(first: i64, last: i64, types: &[i8]) -> Acknowledgement {
    Acknowledgement { first: Offset(first), last: Offset(last), types: types.to_vec() }
}

/// Acknowledges records, and stores the result.
fn finish(partition: &mut SharePartition, member: &str, said: Acknowledgement) {
    assert!(partition.acknowledge(member, &[said], &LIMITS, at(0)).expect("it is acquired").is_some());
    assert!(partition.take_write().is_some());
    partition.written(true, &LIMITS, at(0));
}

#[test]
fn members_get_whole_batches_and_in_record_limit_mode_no_more_than_they_ask_for() {
    let log = log(&[10, 10]);
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    assert_eq!(acquire(&mut partition, "a", wanted(3), &log, 0), [(0, 9, 1)]);
    let strict = Wanted { is_strict: true, ..wanted(3) };
    assert_eq!(acquire(&mut partition, "b", strict, &log, 0), [(10, 12, 1)]);
    assert_eq!(acquire(&mut partition, "c", wanted(100), &log, 0), [(13, 19, 1)]);
    assert_eq!(acquire(&mut partition, "d", wanted(100), &log, 0), []);
}

#[test]
fn the_start_moves_only_past_finished_records_and_only_once_that_is_stored() {
    let log = log(&[10]);
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "a", wanted(10), &log, 0);
    finish(&mut partition, "a", say(5, 9, &[1]));
    assert_eq!(partition.start(), Offset(0));
    assert_eq!(partition.acknowledge("a", &[say(0, 2, &[1, 0, 3])], &LIMITS, at(0)), Ok(Some(WriteNumber(1))));
    let write = partition.take_write().expect("something to store");
    assert_eq!((write.start, write.finished), (Offset(0), 8));
    let states = write.batches.iter().map(|batch| (batch.first_offset.0, batch.last_offset.0, batch.delivery_state));
    assert_eq!(states.collect::<Vec<_>>(), [(0, 0, 2), (1, 2, 4)]);
    assert_eq!(partition.start(), Offset(0));
    partition.written(true, &LIMITS, at(0));
    assert_eq!(partition.start(), Offset(3));
}

#[test]
fn what_cannot_be_stored_has_not_happened() {
    let log = log(&[10]);
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "a", wanted(10), &log, 0);
    partition.acknowledge("a", &[say(0, 9, &[1])], &LIMITS, at(0)).unwrap();
    assert_eq!(partition.acknowledge("a", &[say(0, 9, &[1])], &LIMITS, at(0)), Err(AcknowledgeError::NotAcquired));
    assert!(partition.take_write().is_some() && partition.take_write().is_none());
    assert!(!partition.written(false, &LIMITS, at(29)), "it is still locked");
    partition.acknowledge("a", &[say(0, 9, &[1])], &LIMITS, at(29)).unwrap();
    assert!(partition.take_write().is_some());
    assert!(partition.written(false, &LIMITS, at(30)), "the lock has run out meanwhile");
    assert_eq!(acquire(&mut partition, "b", wanted(10), &log, 31), [(0, 9, 2)]);
}

#[test]
fn only_whoever_has_acquired_records_can_acknowledge_them_and_all_or_none_count() {
    let log = log(&[10]);
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "a", wanted(10), &log, 0);
    let mut refused =
        |member, said: &[Acknowledgement]| partition.acknowledge(member, said, &LIMITS, at(0)).unwrap_err();
    assert_eq!(refused("b", &[say(0, 9, &[1])]), AcknowledgeError::NotAcquired);
    assert_eq!(refused("a", &[say(0, 4, &[1]), say(4, 9, &[1])]), AcknowledgeError::NotAcquired);
    assert_eq!(refused("a", &[say(0, 4, &[1]), say(5, 10, &[1])]), AcknowledgeError::BeyondTheEnd);
    assert!(partition.take_write().is_none());
}

#[test]
fn a_lock_runs_out_unless_it_is_renewed() {
    let log = log(&[10]);
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "a", wanted(10), &log, 0);
    assert_eq!(partition.acknowledge("a", &[say(0, 4, &[4])], &LIMITS, at(20)), Ok(None));
    assert!(partition.next_lock().is_some_and(|time| time <= at(30)));
    assert!(partition.expire(&LIMITS, at(30)));
    assert_eq!(acquire(&mut partition, "b", wanted(10), &log, 30), [(5, 9, 2)]);
    assert_eq!(partition.next_lock(), Some(at(50)));
    assert!(partition.expire(&LIMITS, at(50)));
    assert_eq!(acquire(&mut partition, "b", wanted(10), &log, 50), [(0, 4, 2)]);
}

#[test]
fn records_that_fail_again_and_again_come_in_smaller_portions_and_the_last_time_alone() {
    let log = log(&[100]);
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    let limits = Limits { locks: 1000, ..LIMITS };
    let mut next = || {
        let from = partition.next_fetch_offset();
        let acquired = partition.acquire(&"a".into(), wanted(500), from, &log, &limits, at(0));
        for range in &acquired {
            finish(&mut partition, "a", say(range.first.0, range.last.0, &[2]));
        }
        acquired.iter().map(|range| (range.first.0, range.last.0, range.deliveries)).collect::<Vec<_>>()
    };
    let portions = (0..6).map(|_| next()).collect::<Vec<_>>();
    let expected = [(0, 99, 1), (0, 99, 2), (0, 99, 3), (0, 49, 4), (0, 0, 5), (1, 1, 5)];
    assert_eq!(portions, expected.map(|range| vec![range]));
}

#[test]
fn aborted_and_compacted_records_are_finished_without_being_delivered() {
    let mut log = log(&[5, 5, 5]);
    log[1].is_aborted = true;
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    assert_eq!(acquire(&mut partition, "a", wanted(100), &log, 0), [(0, 4, 1), (10, 14, 1)]);
    finish(&mut partition, "a", say(0, 4, &[1]));
    assert_eq!(partition.start(), Offset(10));
    finish(&mut partition, "a", say(10, 14, &[2]));
    log[2].first = Offset(12);
    assert_eq!(acquire(&mut partition, "a", wanted(100), &log[2..], 0), [(12, 14, 2)]);
    assert_eq!(partition.start(), Offset(12));
}

#[test]
fn a_new_start_is_stored_before_anything_else() {
    let mut partition = SharePartition::begin(3, Offset(7));
    let write = partition.take_write().expect("the start");
    assert_eq!((write.state_epoch, write.start, write.finished, write.batches), (3, Offset(7), -1, vec![]));
    assert!(partition.is_beginning());
    partition.written(true, &LIMITS, at(0));
    assert!(!partition.is_beginning() && partition.take_write().is_none());
}

#[test]
fn a_log_that_was_cut_moves_the_start() {
    let log = log(&[10]);
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "a", wanted(10), &log, 0);
    partition.log_starts_at(Offset(4), &LIMITS);
    assert_eq!((partition.start(), partition.end()), (Offset(4), Offset(10)));
    finish(&mut partition, "a", say(0, 9, &[1]));
    partition.log_starts_at(Offset(50), &LIMITS);
    assert_eq!((partition.start(), partition.next_fetch_offset()), (Offset(50), Offset(50)));
}

/// What the share coordinator has stored.
#[derive(Clone, Debug, Default)]
struct Store {
    start: i64,
    states: SortedMap<i64, (i16, i8)>,
}

impl Store {
    fn take(&mut self, write: &Write) {
        self.start = write.start.0;
        for batch in &write.batches {
            for offset in batch.first_offset.0..=batch.last_offset.0 {
                let new = (batch.delivery_count, batch.delivery_state);
                let old = self.states.entry(offset).or_insert(new);
                *old = new.max(*old);
            }
        }
        self.states = self.states.split_off(&self.start);
    }

    fn load(&self) -> SharePartition {
        let batches = self.states.iter().map(|(offset, (delivery_count, delivery_state))| StateBatch {
            first_offset: Offset(*offset),
            last_offset: Offset(*offset),
            delivery_state: *delivery_state,
            delivery_count: *delivery_count,
        });
        SharePartition::load(0, Offset(self.start), &batches.collect::<Vec<_>>())
    }
}

#[derive(Clone, Debug)]
enum Step {
    Acquire { member: usize, records: i64, is_strict: bool },
    Acknowledge { member: usize, nth: usize, kind: i8 },
    Gone { member: usize },
    Write,
    Written(bool),
    Wait(u64),
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..3usize, 1..30i64, any::<bool>())
            .prop_map(|(member, records, is_strict)| Step::Acquire { member, records, is_strict }),
        6 => (0..3usize, 0..9usize, 1..=4i8).prop_map(|(member, nth, kind)| Step::Acknowledge { member, nth, kind }),
        1 => (0..3usize).prop_map(|member| Step::Gone { member }),
        4 => Just(Step::Write),
        4 => prop::bool::weighted(0.8).prop_map(Step::Written),
        2 => (1..40u64).prop_map(Step::Wait),
        1 => Just(Step::Crash),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn nothing_finished_comes_again_and_nothing_unfinished_is_skipped(
        lengths in prop::collection::vec(1..12i64, 1..12),
        steps in prop::collection::vec(step(), 1..120),
    ) {
        const MEMBERS: [&str; 3] = ["a", "b", "c"];
        let log = log(&lengths);
        let end = log.last().map_or(0, |batch| batch.last.0 + 1);
        let (mut store, mut partition, mut now) = (Store::default(), SharePartition::load(0, Offset(0), &[]), 0);
        let mut under_way = None::<Write>;
        let mut held = [const { Vec::<(i64, i64, i16)>::new() }; 3];
        // Whether a record is permanently finished: stored and confirmed.
        let mut finished = vec![false; end as usize];
        // Deliveries since the last crash, which forgets some.
        let mut deliveries = vec![0i16; end as usize];
        for step in steps {
            match step {
                Step::Acquire { member, records, is_strict } => {
                    let acquired = acquire(&mut partition, MEMBERS[member], Wanted { is_strict, ..wanted(records) }, &log, now);
                    if is_strict {
                        prop_assert!(acquired.iter().map(|(first, last, _)| last - first + 1).sum::<i64>() <= records);
                    }
                    for (first, last, count) in &acquired {
                        prop_assert!(*count <= LIMITS.deliveries);
                        for offset in *first..=*last {
                            prop_assert!(!finished[offset as usize], "{offset} was finished");
                            prop_assert!(*count > deliveries[offset as usize], "{offset} comes for the {count}th time");
                            deliveries[offset as usize] = *count;
                        }
                    }
                    held[member].extend(acquired);
                }
                Step::Acknowledge { member, nth, kind } => {
                    if !held[member].is_empty() {
                        let nth = nth % held[member].len();
                        let (first, last, _) = held[member].remove(nth);
                        let _ = partition.acknowledge(MEMBERS[member], &[say(first, last, &[kind])], &LIMITS, at(now));
                    }
                }
                Step::Gone { member } => {
                    partition.release(MEMBERS[member], &LIMITS, at(now));
                    held[member].clear();
                }
                Step::Write => {
                    if let Some(write) = partition.take_write() {
                        store.take(&write);
                        under_way = Some(write);
                    }
                }
                Step::Written(is_stored) => {
                    if let Some(write) = under_way.take() {
                        partition.written(is_stored, &LIMITS, at(now));
                        for batch in write.batches.iter().filter(|batch| is_stored && batch.delivery_state != 0) {
                            (batch.first_offset.0..=batch.last_offset.0).for_each(|offset| finished[offset as usize] = true);
                        }
                    }
                }
                Step::Wait(ms) => {
                    now += ms;
                    partition.expire(&LIMITS, at(now));
                }
                Step::Crash => {
                    partition = store.load();
                    under_way = None;
                    held = Default::default();
                    deliveries.fill(0);
                }
            }
            let mut covered = partition.start;
            for (first, run) in &partition.runs {
                prop_assert_eq!(*first, covered);
                covered = run.end;
            }
            prop_assert_eq!(covered, partition.end);
        }
        // In the end all members have enough time, and each record is finished.
        if under_way.is_some() {
            partition.written(true, &LIMITS, at(now));
        }
        for _ in 0..2000 {
            now += 100;
            partition.expire(&LIMITS, at(now));
            for (first, last, _) in acquire(&mut partition, "z", wanted(50), &log, now) {
                partition.acknowledge("z", &[say(first, last, &[1])], &LIMITS, at(now)).unwrap();
            }
            while let Some(write) = partition.take_write() {
                store.take(&write);
                partition.written(true, &LIMITS, at(now));
            }
        }
        prop_assert_eq!(partition.start().0, end, "{:?}", partition);
    }
}

#[test]
fn only_records_that_reach_the_delivery_limit_count_as_dropped() {
    let (log, limits) = (log(&[10]), Limits { deliveries: 1, ..LIMITS });
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "a", wanted(10), &log, 0);
    partition.acknowledge("a", &[say(0, 4, &[0, 1, 2, 2, 3])], &limits, at(0)).unwrap();
    partition.expire(&limits, at(30));
    let mut stored = partition.clone();
    assert_eq!(stored.take_write().unwrap().dropped, Dropped { released: 2, expired: 5, unwritten: 0 });
    stored.written(true, &limits, at(30));
    assert_eq!(stored.dropped.total(), 0);

    assert!(partition.take_write().is_some());
    partition.written(false, &limits, at(30));
    let retried = partition.take_write().unwrap().dropped;
    assert_eq!(
        retried,
        Dropped { released: 0, expired: 10, unwritten: 0 },
        "the acknowledgements are void, and each counts once"
    );
}

#[test]
fn a_pending_dead_letter_does_not_void_the_acknowledgement_of_deleted_records() {
    let limits = Limits { has_dead_letters: true, ..LIMITS };
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "m", wanted(4), &log(&[4]), 0);
    partition.acknowledge("m", &[say(0, 0, &[REJECT])], &limits, at(0)).unwrap();
    partition.log_starts_at(Offset(2), &limits);
    assert!(partition.acknowledge("m", &[say(1, 3, &[ACCEPT])], &limits, at(0)).is_ok());
}

#[test]
fn a_record_that_is_deleted_while_a_member_holds_it_still_gets_its_dead_letter() {
    let limits = Limits { has_dead_letters: true, ..LIMITS };
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "m", wanted(4), &log(&[4]), 0);
    partition.log_starts_at(Offset(9), &limits);
    assert_eq!(partition.acknowledge("other", &[say(0, 3, &[ACCEPT])], &limits, at(0)), Ok(None));
    finish_with(&mut partition, &limits, say(0, 2, &[REJECT, ACCEPT, RELEASE]));
    partition.expire(&limits, at(30));
    let letters: Vec<_> = partition.dead_letters(&limits).collect();
    assert_eq!(letters, [DeadLetter { offset: Offset(0), deliveries: 1, cause: Cause::Rejected }]);

    // The released and the expired record cannot be delivered again.
    partition.log_starts_at(Offset(9), &limits);
    partition.archive_dead_letters(&letters, true);
    assert_eq!((partition.start(), partition.next_fetch_offset()), (Offset(9), Offset(9)));
}

#[test]
fn a_repeated_acknowledgement_of_a_deleted_record_does_not_cancel_its_dead_letter() {
    let limits = Limits { has_dead_letters: true, ..LIMITS };
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "m", wanted(1), &log(&[1]), 0);
    partition.acknowledge("m", &[say(0, 0, &[REJECT])], &limits, at(0)).unwrap();
    partition.log_starts_at(Offset(1), &limits);
    finish_with(&mut partition, &limits, say(0, 0, &[ACCEPT]));
    assert_eq!(partition.dead_letters(&limits).count(), 1);
}

fn finish_with(partition: &mut SharePartition, limits: &Limits, said: Acknowledgement) {
    partition.acknowledge("m", &[said], limits, at(0)).unwrap();
    _ = partition.take_write();
    partition.written(true, limits, at(0));
}

#[test]
fn a_record_is_finished_only_after_its_dead_letter_even_if_the_log_start_passes_it() {
    let limits = Limits { deliveries: 1, has_dead_letters: true, ..LIMITS };
    let mut partition = SharePartition::load(0, Offset(0), &[]);
    acquire(&mut partition, "m", wanted(4), &log(&[4]), 0);
    partition.acknowledge("m", &[say(0, 2, &[REJECT, RELEASE, 0])], &limits, at(0)).unwrap();
    partition.expire(&limits, at(30));
    partition.log_starts_at(Offset(9), &limits);
    assert_eq!(partition.dead_letters(&limits).count(), 0, "the state is not stored yet");
    let write = partition.take_write().unwrap();
    partition.written(true, &limits, at(30));

    let letters: Vec<_> = partition.dead_letters(&limits).collect();
    let causes = Vec::from_iter(letters.iter().map(|letter| (letter.offset.0, letter.cause)));
    assert_eq!(causes, [(0, Cause::Rejected), (1, Cause::DeliveryLimit), (3, Cause::DeliveryLimit)]);
    assert_eq!((partition.start(), write.dropped.total()), (Offset(0), 0));
    assert_eq!(SharePartition::load(0, write.start, &write.batches).dead_letters(&limits).count(), 3);

    partition.archive_dead_letters(&letters[..2], true);
    assert_eq!(partition.start(), Offset(3));
    partition.archive_dead_letters(&letters[2..], false);
    let write = partition.take_write().unwrap();
    assert_eq!((write.start, write.dropped.total()), (Offset(9), 1));
}
