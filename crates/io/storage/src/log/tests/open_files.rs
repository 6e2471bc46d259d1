//! Reads and writes with fewer open files than the log has segments.

use super::*;

#[test]
fn a_segments_file_may_be_closed_between_any_two_reads() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_bytes: 200, index_interval_bytes: 1, ..small() });
    for _ in 0..50 {
        append(&mut log, &batch(1)).unwrap();
    }
    sync(&mut log, SyncScope::Checkpoint);
    assert_eq!(read_all(&log).len(), 50);
    assert_eq!(read_all(&log).len(), 50);
}

/// A log of many segments, in a directory that caches four files and allows readers two more.
fn log_with_few_files(disk: &FaultDisk) -> (LogDir, Log) {
    Node::new(disk);
    let limits = LogDirLimits { open_files: 4, files_of_readers: 2, ..LogDirLimits::default() };
    let dir = LogDir::open(Arc::new(disk.clone()), Path::new(ROOT), BrokerId(1), Some("c"), limits).unwrap();
    dir.begin(None, Uuid::ONE).unwrap();
    let config = LogConfig { segment_bytes: 1, ..small() };
    let (mut log, _) = dir.open_log(&partition(), TOPIC_ID, config, NOW).unwrap();
    (0..20).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    sync(&mut log, SyncScope::Records);
    (dir, log)
}

#[test]
fn a_response_that_is_not_sent_leaves_the_unused_cached_files_to_other_readers() {
    let (_dir, log) = log_with_few_files(&FaultDisk::new(1));
    let read = |offset| log.read(Offset(offset), 1, log.end(), true);
    let _unsent = [read(0).unwrap(), read(1).unwrap()];
    (2..20).for_each(|offset| assert!(read(offset).unwrap().is_some()));
}

#[test]
fn consumers_leave_some_files_to_followers_and_both_keep_to_the_limit() {
    let (_dir, log) = log_with_few_files(&FaultDisk::new(1));
    let consume = |offset| {
        log.cold_lookup(Offset(offset), 1).inspect(ColdLookup::prefetch);
        log.read(Offset(offset), 1, log.end(), true).ok()
    };
    let unsent: Vec<_> = (0..10).map_while(consume).collect();
    let copied: Vec<_> = (10..20).map_while(|at| log.read_for_follower(Offset(at), 1, log.end(), true).ok()).collect();
    assert_eq!((unsent.len(), copied.len()), (5, 1));
}

#[test]
fn a_file_with_unsynced_writes_is_closed_last() {
    let disk = FaultDisk::new(1);
    let files = crate::cache::SegmentFiles::new(4, 1);
    let slots = [("/written", false), ("/synced", true)].map(|(path, is_synced)| {
        let (slot, file) = (crate::cache::Slot::empty(), write_file(&disk, Path::new(path), b"a record").unwrap());
        if is_synced {
            file.sync().unwrap();
        }
        files.put(&slot, file);
        slot
    });
    assert!(files.close_one());
    assert_eq!(slots.each_ref().map(|slot| slot.is_empty()), [false, true]);
    assert!(files.close_one() && slots[0].is_empty());
}
