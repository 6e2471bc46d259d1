//! Every way to arrive at the producer state of a log forgets the producers before a reset.

use protocol::records::ControlRecordType::{Abort, Commit};

use super::{
    transactions::{listed, marker},
    *,
};
use crate::{CleanLimits, Listing, RemoteSegment, producer_state::read_snapshot};

/// The offset after the reset in [`stopped`].
const RESET_END: Offset = Offset(5);
const SNAPSHOT: &str = "00000000000000000005.snapshot";

fn transactional(producer: i64, key: &str) -> Vec<u8> {
    let builder = BatchBuilder::new(Compression::default());
    let mut builder = builder.producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
    builder.append(NOW, Some(key.as_bytes()), Some(b"value"), &[]);
    builder.build()
}

/// The source's producers 7 and 8, its aborted transaction of producer 1, and the reset.
fn append_until_reset(log: &mut Log) {
    for bytes in [sequenced(7, 0, 0, 1), sequenced(8, 3, 0, 1), transactional(1, "source"), marker(1, Abort)] {
        append(log, &bytes).unwrap();
    }
    log.reset_producers(EPOCH, NOW).unwrap();
}

fn stopped(node: &mut Node, config: LogConfig) -> Log {
    let mut log = node.open(config);
    append_until_reset(&mut log);
    log.roll_after_reset(NOW).unwrap();
    log
}

/// Local producers with the same IDs. Without the reset, these would be two retries and a fenced epoch.
fn append_local(log: &mut Log) {
    let local = [sequenced(7, 0, 0, 1), sequenced(8, 0, 0, 1), transactional(1, "local"), marker(1, Commit)];
    for (offset, bytes) in (RESET_END.0..).zip(local) {
        assert_eq!(offsets(append(log, &bytes)), (offset, offset + 1));
    }
}

fn first_segment(node: &Node) -> Vec<u8> {
    node.file("00000000000000000000.log")
}

#[track_caller]
fn assert_no_producers(snapshot: &[u8]) {
    assert_eq!(read_snapshot(snapshot).unwrap().len(), 0);
}

#[test]
fn local_producers_can_reuse_the_ids_of_the_source() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = stopped(&mut node, small());
    assert_eq!(log.last_stable_offset(Offset(3)), Offset(2), "the abort marker is not committed yet");
    sync(&mut log, SyncScope::Records);
    assert_no_producers(&node.file(SNAPSHOT));
    append_local(&mut log);
    assert_eq!(listed(&log), [(1, 2, 3)]);
    assert!(append(&mut log, &sequenced(7, 0, 0, 1)).unwrap().duplicate_timestamp.is_some());
}

#[test]
fn followers_roll_and_snapshot_wherever_a_fetch_ends() {
    let mut leader = Node::new(&FaultDisk::new(1));
    let mut log = stopped(&mut leader, small());
    append_local(&mut log);
    let (before, after) = (first_segment(&leader), leader.file("00000000000000000005.log"));
    for fetches in [vec![before.clone()], vec![before.clone(), after.clone()], vec![[before, after].concat()]] {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut follower = node.open(small());
        fetches.iter().for_each(|bytes| _ = follower.append_as_follower(bytes, NOW).unwrap());
        sync(&mut follower, SyncScope::Records);
        assert_eq!(follower.segment_bases().collect::<Vec<_>>(), [Offset(0), RESET_END]);
        assert_no_producers(&node.file(SNAPSHOT));
        if follower.end() == RESET_END {
            append_local(&mut follower);
        }
        assert_eq!(follower.producers(), log.producers());
    }
}

#[test]
fn recovery_replays_the_reset_and_makes_up_for_a_missed_roll() {
    for case in 0..16 {
        let [is_rolled, is_synced, is_clean, loses_state] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(small());
        append_until_reset(&mut log);
        if is_rolled {
            log.roll_after_reset(NOW).unwrap();
        }
        if is_synced {
            sync(&mut log, SyncScope::Checkpoint);
        }
        if is_clean {
            node.stop(log)
        } else {
            disk.kill()
        }
        if loses_state {
            unlink(&node, |name| name.ends_with(".snapshot") || name == crate::producer_state::OWN_FILE_NAME);
        }
        let mut log = node.open(small());
        assert!(log.producers().producers().is_empty(), "case {case}");
        append_local(&mut log);
        assert_eq!(listed(&log), [(1, 2, 3)], "case {case}");
        if is_rolled || !is_synced && !is_clean {
            assert_eq!(log.segment_bases().last(), Some(RESET_END), "case {case}");
        }
    }
}

#[test]
fn a_truncation_restores_the_producers_only_if_it_removes_the_reset() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = stopped(&mut node, small());
    append_local(&mut log);
    sync(&mut log, SyncScope::Checkpoint);
    log.truncate_to(RESET_END).unwrap();
    assert!(log.producers().producers().is_empty());
    append_local(&mut log);
    assert_eq!(log.segment_bases().last(), Some(RESET_END));
    log.truncate_to(RESET_END.plus(-1)).unwrap();
    assert_eq!(log.producers().producers()[&ProducerId(8)].epoch, ProducerEpoch(3));
}

#[test]
fn rebuilt_snapshots_and_remote_segments_forget_the_producers() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = stopped(&mut node, tiers::tiered());
    sync(&mut log, SyncScope::Records);
    let mut producers = ProducerStates::default();
    while let Some(sealed) = log.next_to_copy(log.end(), NOW).unwrap() {
        let offsets = sealed.info.offsets.clone();
        let listing = Listing { offsets: offsets.clone(), size: sealed.info.size, epochs: Vec::new() };
        let mut remote = RemoteSegment::open(listing, Arc::clone(&sealed.file), &[], &[], Some(&[][..])).unwrap();
        remote.replay(offsets.end, &mut producers).unwrap();
        assert_eq!(producers.producers().is_empty(), offsets.end == RESET_END);
        log.set_copied(offsets.end);
    }
    assert_eq!(log.copied(), RESET_END);
    unlink(&node, |name| name.ends_with(".snapshot"));
    let scan = log.snapshot_scan(log.segment_of(RESET_END).unwrap()).unwrap().unwrap();
    assert_no_producers(&scan.snapshot().unwrap());
}

#[test]
fn compaction_keeps_the_reset_and_the_local_transaction() {
    let config = LogConfig { compact: true, delete_retention_ms: 0, min_cleanable_ratio: 0.0, ..small() };
    let limits = CleanLimits { map_bytes_max: 1 << 16, load_factor: 0.9, io_bytes: 1, secret: [1, 2] };
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = stopped(&mut node, config);
    append_local(&mut log);
    for round in 0..3 {
        append(&mut log, &batch(1)).unwrap();
        log.roll(log.end(), NOW).unwrap();
        sync(&mut log, SyncScope::Records);
        compaction::clean_with(&mut log, Timestamp(NOW.0 + round), limits, |_| ()).unwrap().unwrap();
    }
    let kept: Vec<_> = read_all(&log).into_iter().map(|(offset, _)| offset).take(5).collect();
    assert_eq!(kept, [4, 5, 6, 7, 8]);
    assert!(first_segment(&node).windows(5).any(|window| window == b"local"));

    let mut follower = Node::new(&FaultDisk::new(1)).open(config);
    append(&mut follower, &sequenced(9, 0, 0, 1)).unwrap();
    follower.append_as_follower(&first_segment(&node), NOW).unwrap();
    assert!(!follower.producers().producers().contains_key(&ProducerId(9)));
}

#[test]
fn truncating_committed_records_lowers_the_saved_high_watermark() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(small());
    (0..3).for_each(|_| _ = append(&mut log, &batch(2)).unwrap());
    sync(&mut log, SyncScope::Checkpoint);
    let dir = node.dir.as_ref().unwrap();
    dir.set_checkpoint(Checkpoint::HighWatermark, &partition(), Offset(6));
    dir.save_checkpoint(Checkpoint::HighWatermark).unwrap();
    log.truncate_committed(Offset(3)).unwrap();
    append(&mut log, &batch(9)).unwrap();
    disk.kill();
    assert_eq!(node.open(small()).end(), Offset(11));
    assert_eq!(node.dir.as_ref().unwrap().checkpoint(Checkpoint::HighWatermark, &partition()), Some(Offset(2)));
}

#[test]
fn a_truncation_to_the_log_start_forgets_the_transactions_of_deleted_records() {
    for truncate in [Log::truncate_committed, Log::truncate_preserving] {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(small());
        let mut open =
            BatchBuilder::new(Compression::NONE).producer(ProducerId(7), ProducerEpoch(0), 0).transactional();
        open.append(NOW, None, Some(b"another history"), &[]);
        for batch in [open.build(), batch(2)] {
            append(&mut log, &batch).unwrap();
        }
        log.advance_start(Offset(1)).unwrap();
        truncate(&mut log, Offset(1)).unwrap();
        assert_eq!((log.start(), log.end()), (Offset(1), Offset(1)));
        assert_eq!(log.producers().open_transactions().count(), 0);
    }
}
