//! The beginning and end of transactions in a log, and batches and markers that arrive too late.

use protocol::{
    bugs,
    records::{ControlRecordType, batch::patch_placement},
    types::LeaderEpoch,
};

use super::*;

fn record(epoch: i16, sequence: i32) -> Vec<u8> {
    let builder = BatchBuilder::new(Compression::default());
    let mut builder = builder.producer(ProducerId(1), ProducerEpoch(epoch), sequence).transactional();
    builder.append(NOW, None, Some(b"value"), &[]);
    builder.build()
}

fn abort(epoch: i16, coordinator_epoch: u8) -> Vec<u8> {
    let builder = BatchBuilder::new(Compression::default()).producer(ProducerId(1), ProducerEpoch(epoch), -1);
    let mut builder = builder.transactional().control();
    builder.append_control(NOW, ControlRecordType::Abort, &[0, 0, 0, 0, 0, coordinator_epoch]);
    builder.build()
}

fn begun(log: &mut Log, first: &[u8], adds_partition: bool) -> Option<VerificationGuard> {
    begin(log, &RecordBatch::new(first).unwrap(), adds_partition).unwrap()
}

fn refusal(appended: Result<Appended, AppendError>) -> SequenceError {
    match appended {
        Err(AppendError::Sequence(error)) => error,
        other => panic!("it was to be refused: {other:?}"),
    }
}

/// Ends a transaction of a version.
fn end(log: &mut Log, version: i8, marker: &[u8]) -> Result<Appended, AppendError> {
    append_with(log, marker, AppendOrigin::Marker(version))
}

const UNVERIFIED: SequenceError = SequenceError::Unverified { producer_id: ProducerId(1) };

#[test]
fn a_transaction_begins_only_with_a_guard_that_no_marker_has_destroyed() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let first = record(0, 0);
    assert_eq!(refusal(append_with(&mut log, &first, AppendOrigin::Client(None))), UNVERIFIED);
    let guard = begun(&mut log, &first, false);
    end(&mut log, 1, &abort(0, 0)).unwrap();
    assert_eq!(refusal(append_with(&mut log, &first, AppendOrigin::Client(guard.as_ref()))), UNVERIFIED);
    // The next transaction has begun: the late answer is not for that one.
    let next = begun(&mut log, &first, false);
    for late in [AppendOrigin::Client(guard.as_ref()), AppendOrigin::Coordinator(guard.as_ref())] {
        assert_eq!(refusal(append_with(&mut log, &first, late)), UNVERIFIED);
    }
    append_with(&mut log, &first, AppendOrigin::Client(next.as_ref())).unwrap();
    let second = record(0, 1);
    assert_eq!(begun(&mut log, &second, false), None, "it is open, and nobody has to be asked");
    append_with(&mut log, &second, AppendOrigin::Client(None)).unwrap();
    assert_eq!(log.last_stable_offset(log.end()), Offset(1));
}

#[test]
fn nothing_is_left_of_a_transaction_that_nobody_knows() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let first = record(0, 7);
    let [one, other] = [(); 2].map(|()| begun(&mut log, &first, false).unwrap());
    log.give_up_transaction(ProducerId(1), &one);
    assert_eq!(begun(&mut log, &first, false).as_ref(), Some(&other), "another batch waits with it");
    drop(one);
    log.give_up_transaction(ProducerId(1), &other);
    assert_ne!(begun(&mut log, &first, false), Some(other));
}

#[test]
fn no_batch_overtakes_one_that_may_be_sent_again() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let (first, second) = (record(0, 7), record(0, 8));
    let guard = begun(&mut log, &first, false);
    assert_eq!(begun(&mut log, &second, false), guard);
    // The coordinator could not be asked about the first, and has confirmed the second.
    let refused = refusal(append_with(&mut log, &second, AppendOrigin::Client(guard.as_ref())));
    assert!(matches!(refused, SequenceError::OutOfOrder { found: 8, expected: 7, .. }), "{refused}");
    append_with(&mut log, &first, AppendOrigin::Client(guard.as_ref())).unwrap();
    append_with(&mut log, &second, AppendOrigin::Client(guard.as_ref())).unwrap();
}

#[test]
fn a_late_repeat_does_not_hold_back_the_next_transaction() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let (first, second) = (record(0, 0), record(0, 1));
    append(&mut log, &first).unwrap();
    end(&mut log, 1, &abort(0, 0)).unwrap();
    let guard = begun(&mut log, &first, false);
    assert_eq!(append_with(&mut log, &first, AppendOrigin::Client(guard.as_ref())).unwrap().offsets.start, Offset(0));
    let guard = begun(&mut log, &second, false);
    assert_eq!(append_with(&mut log, &second, AppendOrigin::Client(guard.as_ref())).unwrap().offsets.start, Offset(2));
}

#[test]
fn in_version_two_an_unknown_producer_begins_at_zero() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let late = record(0, 3);
    let guard = begun(&mut log, &late, true);
    let refused = refusal(append_with(&mut log, &late, AppendOrigin::Client(guard.as_ref())));
    assert!(matches!(refused, SequenceError::OutOfOrder { found: 3, expected: 0, .. }), "{refused}");
    let first = record(0, 0);
    assert_eq!(begun(&mut log, &first, true), guard);
    append_with(&mut log, &first, AppendOrigin::Client(guard.as_ref())).unwrap();
}

#[test]
fn in_version_two_a_late_marker_does_not_end_the_next_transaction() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    append(&mut log, &record(0, 0)).unwrap();
    // The client continues as soon as the end of the transaction is decided, before the marker arrives here.
    let next = record(1, 0);
    let guard = begun(&mut log, &next, true);
    end(&mut log, 2, &abort(1, 0)).unwrap();
    append_with(&mut log, &next, AppendOrigin::Client(guard.as_ref())).unwrap();
    let stale = refusal(end(&mut log, 2, &abort(1, 0)));
    assert!(matches!(stale, SequenceError::StaleEpoch { found: ProducerEpoch(1), .. }), "{stale}");
    assert_eq!(log.last_stable_offset(log.end()), Offset(2), "the transaction is open");
    end(&mut log, 2, &abort(2, 0)).unwrap();
    assert_eq!(log.last_stable_offset(log.end()), log.end());
}

#[test]
fn a_marker_may_be_repeated_but_not_come_from_the_past() {
    for version in 0..=2 {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(small());
        append(&mut log, &record(3, 0)).unwrap();
        let epoch = if version == 2 { 4 } else { 3 };
        assert!(matches!(refusal(end(&mut log, version, &abort(2, 5))), SequenceError::StaleEpoch { .. }));
        for offset in 1..4 {
            assert_eq!(offsets(end(&mut log, version, &abort(epoch, 5))), (offset, offset + 1), "each is written");
        }
        let fenced = refusal(end(&mut log, version, &abort(epoch, 4)));
        assert!(matches!(fenced, SequenceError::FencedCoordinator { found: 4, current: 5, .. }), "{fenced}");
        let (_, aborted) = log.read_committed(Offset(0), 10_000, log.end(), true).unwrap().unwrap();
        assert_eq!(aborted.len(), 1, "only the first marker has ended something: {aborted:?}");
    }
}

#[test]
fn a_producer_that_has_used_all_epochs_can_be_ended() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    append(&mut log, &record(i16::MAX, 0)).unwrap();
    end(&mut log, 2, &abort(i16::MAX, 0)).unwrap();
    assert_eq!(log.last_stable_offset(log.end()), log.end());
}

#[test]
fn a_replica_takes_what_its_leader_took() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let guard = begun(&mut log, &record(0, 0), true);
    for (offset, mut bytes) in [record(5, 9), abort(5, 8), abort(4, 7), record(1, 3)].into_iter().enumerate() {
        patch_placement(&mut bytes, Offset(offset as i64), LeaderEpoch(0));
        log.append_as_follower(&bytes, NOW).unwrap();
    }
    assert_eq!(log.last_stable_offset(log.end()), Offset(3));
    let late = append_with(&mut log, &record(2, 0), AppendOrigin::Client(guard.as_ref()));
    assert_eq!(refusal(late), UNVERIFIED, "a marker came while this node did not lead");
}

/// The bugs KAFKA-14402 and KAFKA-14920.
#[test]
fn known_bugs_are_seen() {
    bugs::are_noticed(&[
        ("late-batch-begins-transaction", a_transaction_begins_only_with_a_guard_that_no_marker_has_destroyed),
        ("later-batch-overtakes", no_batch_overtakes_one_that_may_be_sent_again),
    ]);
}

#[test]
fn a_read_is_rejected_if_its_hole_is_found_before_the_verification() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(LogConfig::default());
    (0..3).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    (0..2).for_each(|_| log.age_tail());
    disk.flip_bit(&node.path("00000000000000000000.log"), 2 * batch(1).len() - 1, 0);
    let read = log.read(Offset::ZERO, 1 << 20, log.end(), true).unwrap().unwrap();
    scrub_all(&log);
    assert!(!log.scrub_for_read(&read).unwrap().unwrap().verify());
}

#[test]
fn a_loaded_read_takes_its_bytes_from_the_disk_once_and_sends_those_that_it_has_verified() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(LogConfig::default());
    (0..100).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    (0..2).for_each(|_| log.age_tail());
    let mut read = log.read(Offset(10), 1 << 20, log.end(), true).unwrap().unwrap();
    let (intact, mut scrub) = (read.range.read().unwrap(), log.scrub_for_read(&read).unwrap().unwrap());
    let before = disk.bytes_read();
    read.range.file = scrub.load().unwrap();
    assert!(scrub.verify());
    disk.flip_bit(&node.path("00000000000000000000.log"), 50 * batch(1).len() - 1, 0);
    assert!(read.range.read().unwrap() == intact);
    assert_eq!(disk.bytes_read() - before, read.range.len);

    let mut scrub = log.scrub_for_read(&read).unwrap().unwrap();
    assert!(scrub.load().is_some() && !scrub.verify());
}
