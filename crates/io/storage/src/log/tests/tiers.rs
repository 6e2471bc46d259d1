//! A log whose first segments are only in a remote store.

use super::*;
use crate::{Checkpoint, CopyEnd, Listing, LocalRetention, RemoteSegment};

/// A segment for each batch. Nothing stays on the disk that is also in the store.
pub(super) fn tiered() -> LogConfig {
    let tiers = Some(LocalRetention { ms: -1, bytes: 0 });
    LogConfig { segment_bytes: 1, retention_ms: -1, tiers, ..LogConfig::default() }
}

/// Removes from the disk what may go.
fn retire(log: &mut Log) -> usize {
    let Some(retired) = log.retire_segments(NOW, log.end()).unwrap() else { return 0 };
    retired.rename().unwrap();
    let count = retired.count();
    retired.remove().unwrap();
    count
}

fn copy(log: &mut Log, to: Offset) {
    log.set_copied(to);
    log.set_found(to);
}

/// A log with the offsets 0 to 12, of which those below 6 are only in the store.
fn moved(node: &mut Node) -> Log {
    let mut log = node.open(tiered());
    for _ in 0..4 {
        append(&mut log, &batch(3)).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    assert_eq!(retire(&mut log), 0, "nothing is in the store");
    log.set_copied(Offset(6));
    assert_eq!(retire(&mut log), 0, "this node has not seen the copies");
    log.set_found(Offset(6));
    assert_eq!(retire(&mut log), 2);
    assert_eq!(ends(&log), (0, 6, 12));
    log
}

fn ends(log: &Log) -> (i64, i64, i64) {
    (log.start().0, log.local_start().0, log.end().0)
}

#[test]
fn the_start_stays_where_it_is_after_a_stop_a_kill_and_a_power_cut() {
    for seed in 0..20 {
        let disk = FaultDisk::new(seed);
        let mut node = Node::new(&disk);
        let log = moved(&mut node);
        node.stop(log);
        let log = node.open(tiered());
        assert_eq!((ends(&log), log.epochs().entries()[0].start), ((0, 6, 12), Offset(0)), "stop, seed {seed}");
        drop(log);
        disk.kill();
        let mut log = node.open(tiered());
        assert_eq!(ends(&log), (0, 6, 12), "kill, seed {seed}");
        copy(&mut log, Offset(9));
        assert_eq!(retire(&mut log), 1);
        drop(log);
        disk.crash();
        let log = node.open(tiered());
        assert_eq!(ends(&log), (0, 9, 12), "power cut, seed {seed}");
    }
}

#[test]
fn a_reader_gets_nothing_from_the_disk_below_its_first_segment() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = moved(&mut node);
    let below = log.read(Offset(5), 100, log.end(), true);
    assert_eq!(below.unwrap_err(), ReadError::OutOfRange { start: Offset(6), end: Offset(12) });
    assert_eq!(log.read(Offset(6), 100, log.end(), true).unwrap().unwrap().base, Offset(6));
    log.advance_start(Offset(4)).unwrap();
    assert_eq!(ends(&log), (4, 6, 12), "records in the store can be deleted, too");
    log.advance_start(Offset(9)).unwrap();
    log.set_copied(Offset::ZERO);
    assert_eq!(retire(&mut log), 1, "nobody can read the segment, copied or not");
    assert_eq!(ends(&log), (9, 9, 12));
}

#[test]
fn a_topic_that_is_no_longer_tiered_begins_on_the_disk() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = moved(&mut node);
    log.set_config(LogConfig { tiers: None, ..tiered() });
    assert_eq!((ends(&log), log.epochs().entries()[0].start), ((6, 6, 12), Offset(6)));
    node.stop(log);
    assert_eq!(ends(&node.open(tiered())), (6, 6, 12));
    let log = moved(&mut Node::new(&FaultDisk::new(2)));
    drop(log);
}

#[test]
fn a_sealed_segment_can_be_read_from_its_copy() {
    let mut node = Node::new(&FaultDisk::new(1));
    let config = LogConfig { segment_bytes: 600, index_interval_bytes: 1, ..tiered() };
    let mut log = node.open(config);
    for timestamp in 0..20 {
        append(&mut log, &batch_at(&[timestamp, timestamp])).unwrap();
    }
    assert!(log.next_to_copy(log.end(), NOW).unwrap().is_none(), "nothing is synced");
    sync(&mut log, SyncScope::Records);
    let first = log.segment_bases().nth(1).unwrap();
    assert!(log.next_to_copy(first.plus(-1), NOW).unwrap().is_none(), "its end is not committed");
    let sealed = log.next_to_copy(log.end(), NOW).unwrap().unwrap();
    assert_eq!((sealed.info.offsets.clone(), sealed.txn_index()), (Offset(0)..first, None));
    assert_eq!(sealed.producers().unwrap(), node.file(&format!("{:020}.snapshot", first.0)));
    let (index, times) = (sealed.offset_index().unwrap(), sealed.time_index().unwrap());
    let zeros = [0; crate::txn_index::ENTRY_SIZE];
    let open = |index: &[u8], times: &[u8], aborted: &[u8]| {
        let listing = Listing { offsets: Offset(0)..first, size: sealed.info.size, epochs: Vec::new() };
        RemoteSegment::open(listing, Arc::clone(&sealed.file), index, times, Some(aborted)).unwrap()
    };
    assert!(open(&index, &times, &zeros).aborted().is_none());
    for (index, times) in [(&index[..], &times[..]), (&[], &[])] {
        let copy = open(index, times, &[]);
        for offset in 0..first.0 {
            let read = copy.read(Offset(offset), first, 1).unwrap();
            let there = log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap();
            assert_eq!(
                (read.base, read.range.position, read.range.len),
                (there.base, there.range.position, there.first_batch_size)
            );
        }
        assert!(copy.read(first, first.plus(1), 1).is_err());
        let all = copy.read(Offset(0), first, u64::MAX).unwrap();
        assert_eq!(all.range.len, sealed.info.size);
        let half = copy.read(Offset(0), Offset(4), u64::MAX).unwrap();
        assert_eq!(half.range.len, 2 * half.first_batch_size, "the copy has other records from there on");
        let found = copy.offset_for_timestamp(Timestamp(1), Offset(0)).unwrap();
        assert_eq!(found, log.offset_for_timestamp(Timestamp(1)).unwrap());
        assert_eq!(copy.offset_for_timestamp(Timestamp(1), Offset(3)).unwrap().unwrap().offset, Offset(3));
        assert_eq!(copy.offset_for_timestamp(Timestamp(500), Offset(0)).unwrap(), None);
    }
    copy(&mut log, first);
    assert_eq!(retire(&mut log), 1);
    assert!(sealed.offset_index().is_err(), "a segment that is gone is not one with an empty index");
}

#[test]
fn an_active_segment_that_is_too_old_for_the_disk_is_sealed() {
    let mut node = Node::new(&FaultDisk::new(1));
    let tiers = Some(LocalRetention { ms: 1000, bytes: -1 });
    let mut log = node.open(LogConfig { segment_bytes: 60_000, tiers, ..tiered() });
    append(&mut log, &batch(3)).unwrap();
    let later = Timestamp(NOW.0 + 1001);
    assert!(log.next_to_copy(log.end(), Timestamp(later.0 - 1)).unwrap().is_none());
    assert_eq!(log.segment_bases().len(), 1);
    assert!(log.next_to_copy(log.end(), later).unwrap().is_none());
    sync(&mut log, SyncScope::Records);
    assert_eq!(log.next_to_copy(log.end(), later).unwrap().unwrap().info.offsets, Offset(0)..Offset(3));
}

#[test]
fn a_log_that_begins_behind_its_copies_knows_all_of_them_or_begins_again() {
    let disk = FaultDisk::new(3);
    let mut node = Node::new(&disk);
    let mut leader = node.open(tiered());
    for _ in 0..3 {
        append(&mut leader, &batch(3)).unwrap();
    }
    sync(&mut leader, SyncScope::Records);
    let sealed = leader.next_to_copy(leader.end(), NOW).unwrap().unwrap();
    let end = |log: &Log| {
        let (epochs, producers) = (log.epochs().to_bytes(), sealed.producers().unwrap());
        CopyEnd::parse(Offset(6), &epochs, &producers).unwrap()
    };
    let copy = end(&leader);
    assert!(CopyEnd::parse(Offset(6), b"0\n0\n", &sealed.producers().unwrap()).is_none(), "no epochs");
    assert!(CopyEnd::parse(Offset(6), &leader.epochs().to_bytes(), b"?").is_none());
    disk.keep_history();
    leader.begin_behind(Offset(2), copy, NOW).unwrap();
    assert_eq!((ends(&leader), leader.epochs().entries()[0].start), ((2, 6, 6), Offset(2)));
    let mut seen = [0, 0];
    for (at, before) in disk.take_history().into_iter().enumerate() {
        for is_cut in [false, true] {
            let state = before.fork();
            if is_cut {
                state.crash_by(&mut |_| 0)
            } else {
                state.kill()
            }
            let log = Node { disk: Arc::new(state), root: ROOT.into(), starts: 1, dir: None }.open(tiered());
            let (start, local, end) = ends(&log);
            let is_behind = (start, local, end) == (2, 6, 6) && log.epochs().entries()[0].start == Offset(2);
            // Before it has begun, the old records may be there.
            assert!(is_behind || start == end || end <= 9 && start <= 2 && local <= 2, "{at}: {:?}", ends(&log));
            seen[usize::from(is_behind)] += 1;
        }
    }
    assert!(seen[0] > 0, "{seen:?}");
    assert_eq!(append(&mut leader, &batch(3)).unwrap().offsets.start, Offset(6));
    sync(&mut leader, SyncScope::Records);
    node.stop(leader);
    assert_eq!(ends(&node.open(tiered())), (2, 6, 9));
}

#[test]
fn a_log_is_truncated_below_its_first_segment_by_beginning_again() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = moved(&mut node);
    log.truncate_to(Offset(4)).unwrap();
    assert_eq!(ends(&log), (0, 0, 0), "the copies have the state at their ends only");
    let mut log = moved(&mut Node::new(&FaultDisk::new(2)));
    log.truncate_to(Offset(6)).unwrap();
    assert_eq!(ends(&log), (0, 6, 6));
}

#[test]
fn records_that_replace_truncated_ones_do_not_count_as_copied() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = moved(&mut node);
    copy(&mut log, Offset(12));
    log.truncate_to(Offset(9)).unwrap();
    for _ in 0..2 {
        append(&mut log, &batch(3)).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    assert_eq!((retire(&mut log), ends(&log)), (1, (0, 9, 15)));
}

#[test]
fn a_copy_has_every_byte_wherever_the_batches_end() {
    let mut node = Node::new(&FaultDisk::new(1));
    // Reads are smaller than the segment, and end inside headers, inside records, and between batches.
    let mut log = node.open(LogConfig { segment_bytes: 3 << 20, ..tiered() });
    for count in (1..9).cycle() {
        append(&mut log, &batch(count)).unwrap();
        if log.segment_bases().count() > 1 {
            break;
        }
    }
    sync(&mut log, SyncScope::Records);
    let sealed = log.next_to_copy(log.end(), NOW).unwrap().unwrap();
    let path = std::path::Path::new("/copy");
    assert!(sealed.copy_to(&*node.disk.open(path, crate::disk::Open::New).unwrap()).unwrap());
    let copy = crate::disk::read_file(&*node.disk, path, u64::MAX).unwrap();
    assert!(copy == node.file(&format!("{:020}.log", 0)));
}

#[test]
fn a_start_that_retention_has_moved_counts_once_the_topic_is_tiered() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let plain = LogConfig { tiers: None, retention_bytes: 0, ..tiered() };
    let mut log = node.open(plain);
    for _ in 0..4 {
        append(&mut log, &batch(3)).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    log.advance_start(Offset(1)).unwrap();
    log.shared.save(Checkpoint::LogStart).unwrap();
    assert_eq!(retire(&mut log), 3);
    drop(log);
    disk.kill();
    let log = node.open(plain);
    log.shared.save(Checkpoint::LogStart).unwrap();
    drop(log);
    disk.kill();
    assert_eq!(ends(&node.open(tiered())), (9, 9, 12));
}

#[test]
fn a_disk_that_is_full_at_any_moment_only_delays_the_beginning_behind_a_copy() {
    let copy = || CopyEnd::parse(Offset(30), b"0\n1\n0 0\n", &ProducerStates::default().to_snapshot()).unwrap();
    for changes in 0..40 {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = moved(&mut node);
        disk.fill_after(changes, u64::MAX);
        let first = log.begin_behind(Offset(3), copy(), NOW);
        disk.fill_after(0, 0);
        if first.is_err() {
            assert_eq!(first, Err(AppendError::DiskFull), "after {changes} changes");
            if log.is_suspended() {
                node.dir.as_ref().unwrap().reopen_log(&mut log, true, NOW).unwrap();
            }
            log.begin_behind(Offset(3), copy(), NOW).unwrap();
        }
        assert_eq!(ends(&log), (3, 30, 30));
    }
}

#[test]
fn the_epochs_of_remote_records_survive_a_crash_and_the_loss_of_the_segment_list() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(tiered());
    for epoch in 0..4 {
        log.begin_epoch(LeaderEpoch(epoch));
        append(&mut log, &batch(3)).unwrap();
        sync(&mut log, SyncScope::Records);
        if epoch == 0 {
            log.shared.save(Checkpoint::RecoveryPoint).unwrap();
        }
    }
    copy(&mut log, Offset(9));
    assert_eq!(retire(&mut log), 3);
    let epochs = log.known_epochs();
    drop(log);
    disk.crash();
    unlink(&node, |name| name == crate::segment_list::FILE_NAME);
    assert_eq!(node.open(tiered()).known_epochs(), epochs);
}
