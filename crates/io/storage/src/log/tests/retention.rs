//! Deletes records: by age, by size, on request, and with their partition.

use super::*;

#[test]
fn old_segments_go_and_only_below_the_high_watermark() {
    let mut node = Node::new(&FaultDisk::new(1));
    let config = LogConfig { segment_bytes: 1, retention_ms: 1000, ..LogConfig::default() };
    let mut log = node.open(config);
    for timestamp in [100, 200, 900] {
        append(&mut log, &batch_at(&[timestamp])).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    assert!(log.retire_segments(Timestamp(1100), log.end()).unwrap().is_none());
    let held = log.retire_segments(Timestamp(1300), Offset(1)).unwrap().unwrap();
    assert_eq!((held.count(), log.start()), (1, Offset(1)), "the second is not committed");
    held.rename().unwrap();
    assert!(node.files().contains(&"00000000000000000000.log.deleted".to_owned()));
    held.remove().unwrap();
    for start in [2, 3] {
        let rest = log.retire_segments(Timestamp(5000), log.end()).unwrap().unwrap();
        assert_eq!((rest.count(), log.start(), log.end()), (1, Offset(start), Offset(3)));
        rest.rename().unwrap();
        rest.remove().unwrap();
        sync(&mut log, SyncScope::Records);
    }
    assert!(log.retire_segments(Timestamp(5000), log.end()).unwrap().is_none());
    assert_eq!(log.segment_bases().collect::<Vec<_>>(), [Offset(3)]);
    assert_eq!(log.epochs().entries()[0].start, Offset(3));
    assert_eq!(offsets(append(&mut log, &batch(1))), (3, 4));
    assert!(node.files().iter().all(|name| !name.starts_with("00000000000000000001")));
}

#[test]
fn a_late_rename_spares_new_segments_with_the_old_names() {
    for how in ["truncated", "begun again", "deleted"] {
        let mut node = Node::new(&FaultDisk::new(1));
        let config = LogConfig { segment_bytes: 1, ..LogConfig::default() };
        let mut log = node.open(config);
        (0..3).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
        sync(&mut log, SyncScope::Records);
        log.advance_start(Offset(2)).unwrap();
        let retired = log.retire_segments(NOW, log.end()).unwrap().unwrap();
        match how {
            "truncated" => log.truncate_to(Offset::ZERO).unwrap(),
            "begun again" => log.truncate_fully(Offset::ZERO, NOW).unwrap(),
            _ => {
                log.delete(Uuid::ONE).unwrap().unwrap().remove().unwrap();
                log = node.dir.as_ref().unwrap().open_log(&partition(), Uuid([8; 16]), config, NOW).unwrap().0;
            }
        }
        assert_eq!(offsets(append(&mut log, &batch(2))), (0, 2), "{how}");
        retired.rename().unwrap();
        retired.remove().unwrap();
        assert_eq!(node.file("00000000000000000000.log").len(), batch(2).len(), "{how}");
    }
}

#[test]
fn segments_beyond_the_size_go_as_long_as_enough_is_left() {
    let mut node = Node::new(&FaultDisk::new(1));
    let size = batch(1).len() as i64;
    let mut log = node.open(LogConfig { segment_bytes: 1, retention_bytes: 2 * size + 1, ..LogConfig::default() });
    for _ in 0..5 {
        append(&mut log, &batch(1)).unwrap();
    }
    assert!(log.retire_segments(NOW, log.end()).unwrap().is_none(), "nothing is synced yet");
    sync(&mut log, SyncScope::Records);
    let retired = log.retire_segments(NOW, log.end()).unwrap().unwrap();
    assert_eq!((retired.count(), log.start()), (2, Offset(2)));
    log.set_config(LogConfig { delete_old_segments: false, retention_bytes: 0, ..*log.config() });
    assert!(log.retire_segments(NOW, log.end()).unwrap().is_none(), "the policy is not to delete");
}

#[test]
fn a_search_by_time_reads_no_index_of_segments_that_are_too_old() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let config = LogConfig { segment_bytes: 60_000, index_interval_bytes: 1, ..LogConfig::default() };
    let mut log = node.open(config);
    for timestamp in 0..2000 {
        append(&mut log, &batch_at(&[timestamp])).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    assert!(log.segment_bases().len() > 3);
    node.stop(log);
    let log = node.open(config);
    let before = disk.bytes_read();
    assert_eq!(log.offset_for_timestamp(Timestamp(1990)).unwrap().map(|found| found.offset), Some(Offset(1990)));
    let read = disk.bytes_read() - before;
    assert!(read < 10_000, "{read} bytes were read");
}

#[test]
fn what_goes_because_of_its_age_counts_for_the_size_too() {
    let mut node = Node::new(&FaultDisk::new(1));
    let (old, new) = (batch_at(&[NOW.0 - 2000; 9]), batch(1));
    let retention_bytes = (old.len() + new.len()) as i64;
    let mut log =
        node.open(LogConfig { segment_bytes: 1, retention_ms: 1000, retention_bytes, ..LogConfig::default() });
    for batch in [&old, &new, &new] {
        append(&mut log, batch).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    let retired = log.retire_segments(NOW, log.end()).unwrap().unwrap();
    assert_eq!((retired.count(), log.start()), (1, Offset(9)), "the rest is neither too old nor too much");
}

#[test]
fn deleted_records_are_gone_for_readers_at_once_and_their_segments_later() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_bytes: 1, ..small() });
    for _ in 0..4 {
        append(&mut log, &batch(3)).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    log.advance_start(Offset(7)).unwrap();
    log.advance_start(Offset(2)).unwrap();
    assert_eq!(log.start(), Offset(7), "it never goes back");
    assert!(matches!(log.read(Offset(6), 1, log.end(), true), Err(ReadError::OutOfRange { .. })));
    assert_eq!(log.read(Offset(7), 1, log.end(), true).unwrap().unwrap().base, Offset(6));
    assert_eq!(log.advance_start(Offset(13)), Err(TruncateError::OutOfRange { end: Offset(12) }));
    let retired = log.retire_segments(NOW, log.end()).unwrap().unwrap();
    assert_eq!((retired.count(), log.start()), (2, Offset(7)));
    node.stop(log);
    let mut log = node.open(small());
    assert_eq!(log.start(), Offset(7), "after a restart too");
    log.advance_start(Offset(12)).unwrap();
    assert!(log.read(Offset(12), 1, log.end(), true).unwrap().is_none());
}

#[test]
fn a_power_cut_does_not_bring_deleted_records_back() {
    for seed in 0..20 {
        for renamed in [false, true] {
            let disk = FaultDisk::new(seed);
            let mut node = Node::new(&disk);
            let mut log = node.open(LogConfig { segment_bytes: 1, ..small() });
            for _ in 0..4 {
                append(&mut log, &batch(3)).unwrap();
            }
            sync(&mut log, SyncScope::Checkpoint);
            log.advance_start(Offset(6)).unwrap();
            let retired = log.retire_segments(NOW, log.end()).unwrap().unwrap();
            node.dir.as_ref().unwrap().save_checkpoint(crate::Checkpoint::LogStart).unwrap();
            if renamed {
                retired.rename().unwrap();
            }
            drop((retired, log));
            disk.crash();
            assert_eq!(node.open(small()).start(), Offset(6), "seed {seed}, renamed: {renamed}");
        }
    }
}

#[test]
fn a_removed_partition_is_renamed_at_once_and_its_directory_goes_later() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    assert!(log.delete(Uuid::ONE).unwrap().is_none(), "it has no directory");
    let mut log = node.open(small());
    append(&mut log, &batch(1)).unwrap();
    let range = log.read(Offset(0), 1, Offset(1), true).unwrap().unwrap().range;
    let deleted = log.delete(Uuid::ONE).unwrap().unwrap();
    assert!(matches!(append(&mut log, &batch(1)), Err(AppendError::Offline(_))));
    assert!(node.disk.list(&node.root).unwrap().iter().any(|entry| entry.name.ends_with("-delete")));
    let (mut again, _) = node.dir.as_ref().unwrap().open_log(&partition(), Uuid([8; 16]), small(), NOW).unwrap();
    assert_eq!(offsets(append(&mut again, &batch(1))), (0, 1), "a new topic of the same name");
    drop(deleted);
    node.dir = None;
    node.start();
    let leftovers = node.dir.as_mut().unwrap().take_leftovers();
    assert_eq!(leftovers.len(), 1);
    leftovers.into_iter().for_each(|dir| dir.remove().unwrap());
    assert!(!node.disk.list(&node.root).unwrap().iter().any(|entry| entry.name.ends_with("-delete")));
    assert_eq!(range.read().unwrap().len(), batch(1).len(), "who reads it has it open");
}
