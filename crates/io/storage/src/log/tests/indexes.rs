//! Indexes of many pages: their content, their memory, and what a search reads.

use super::*;
use crate::{
    disk::OpenFileLimits,
    index::{OffsetEntry, SegmentIndex, TimeEntry},
};

const INDEX: &str = "00000000000000000000.index";
const TIME_INDEX: &str = "00000000000000000000.timeindex";

/// Every batch except the first has an entry, and the first segment ends after `batches`.
fn dense(batches: i64) -> LogConfig {
    LogConfig { segment_bytes: (batches * batch_size()) as u32, index_interval_bytes: 0, ..LogConfig::default() }
}

fn batch_size() -> i64 {
    batch(1).len() as i64
}

/// Batches of one record, whose timestamp is its offset.
fn placed(offsets: std::ops::Range<i64>) -> Vec<u8> {
    let placed = offsets.map(|offset| {
        let mut builder = BatchBuilder::new(Compression::default()).base_offset(Offset(offset)).leader_epoch(EPOCH);
        builder.append(Timestamp(offset), None, Some(&[b'x'; 40]), &[]);
        builder.build()
    });
    placed.collect::<Vec<_>>().concat()
}

fn grow_to(log: &mut Log, end: i64) {
    log.append_as_follower(&placed(log.end().0..end), NOW).unwrap();
}

/// Searches near all page boundaries, and at some offsets in between.
fn assert_searches_work(log: &Log) {
    let is_wanted = |offset: &i64| [512, 341].iter().any(|len| (offset + 1) % len < 4) || offset % 211 == 0;
    for offset in (0..log.end().0).filter(is_wanted).chain([log.end().0 - 1]) {
        let read = log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap();
        assert_eq!((read.base.0, read.range.len as i64), (offset, batch_size()));
        assert_eq!(log.offset_for_timestamp(Timestamp(offset)).unwrap().unwrap().offset.0, offset);
    }
}

fn assert_files_are_complete(node: &Node, batches: i64) {
    let offsets = (1..batches as u32).map(|at| OffsetEntry { relative_offset: at, position: at * batch_size() as u32 });
    let times = (1..batches as u32).map(|at| TimeEntry { timestamp: Timestamp(at.into()), relative_offset: at });
    let expected = SegmentIndex { offsets: offsets.collect(), times: times.collect() };
    assert!(node.file(INDEX) == expected.offset_bytes() && node.file(TIME_INDEX) == expected.time_bytes());
}

#[test]
fn a_large_index_survives_restarts_and_truncations() {
    let (disk, config) = (FaultDisk::new(1), dense(9000));
    let mut node = Node::new(&disk);
    let mut log = node.open(config);
    for end in [700, 1200, 1800] {
        grow_to(&mut log, end);
        sync(&mut log, SyncScope::Checkpoint);
    }
    node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
    assert_searches_work(&log);
    drop(log);
    disk.kill();
    let mut log = node.open(config);
    assert!(node.dir.as_ref().unwrap().recovered_bytes().1 <= batch_size() as u64, "the saved index was used");
    assert_searches_work(&log);
    log.truncate_to(Offset(1100)).unwrap();
    node.stop(log);
    assert_files_are_complete(&node, 1100);

    let mut log = node.open(config);
    grow_to(&mut log, 9000);
    assert_searches_work(&log);
    grow_to(&mut log, 9001);
    sync(&mut log, SyncScope::Records);
    assert_files_are_complete(&node, 9000);
    assert_searches_work(&log);
    assert!(!log.needs_reindex());
}

#[test]
fn an_index_file_that_is_corrupted_while_in_use_is_rebuilt() {
    for (is_sealed, is_deleted) in [(true, false), (true, true), (false, false), (false, true)] {
        let (disk, config) = (FaultDisk::new(1), dense(1200));
        let mut node = Node::new(&disk);
        let mut log = node.open(config);
        grow_to(&mut log, if is_sealed { 1201 } else { 1100 });
        node.stop(log);
        let mut log = node.open(config);
        log.read(Offset(3), 1, log.end(), true).unwrap();
        for path in [INDEX, TIME_INDEX].map(|name| node.path(name)) {
            if is_deleted { disk.unlink(&path).unwrap() } else { disk.flip_bit(&path, 5000, 0) }
        }
        for offset in [3, 600, 1099] {
            assert_eq!(log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap().base.0, offset);
            assert_eq!(log.offset_for_timestamp(Timestamp(offset)).unwrap().unwrap().offset.0, offset);
        }
        grow_to(&mut log, 1202);
        sync(&mut log, SyncScope::Checkpoint);
        assert!(log.needs_reindex(), "sealed: {is_sealed}, deleted: {is_deleted}");
        reindex(&mut log);
        // An active segment rolls as soon as it has lost a page.
        assert_files_are_complete(&node, if is_sealed { 1200 } else { 1100 });
    }
}

/// A log after a clean restart, with the first pages of its index only in the index files.
fn resumed(disk: &FaultDisk) -> (Node, Log) {
    let mut node = Node::new(disk);
    let mut log = node.open(dense(1800));
    grow_to(&mut log, 1100);
    node.stop(log);
    let log = node.open(dense(1800));
    (node, log)
}

#[test]
fn a_resumed_index_survives_a_full_disk_or_a_shortage_at_any_step_of_sealing() {
    for (step, is_full) in (0..8).flat_map(|step| [(step, true), (step, false)]) {
        let disk = FaultDisk::new(step);
        let (node, mut log) = resumed(&disk);
        grow_to(&mut log, 1801);
        if is_full {
            disk.fill_after(step, 2)
        } else {
            disk.run_short(step, 0)
        }
        if let Ok(Some(job)) = log.sync_job(SyncScope::Records) {
            let result = job.run();
            _ = log.sync_done(&job, result);
        }
        disk.end_shortage();
        disk.fill_after(0, 0);
        assert_eq!(sync(&mut log, SyncScope::Records), log.end());
        assert_files_are_complete(&node, 1800);
        assert!(!log.needs_reindex(), "step {step}, full: {is_full}");
    }
}

#[test]
fn a_resumed_index_stays_readable_while_its_files_are_rewritten() {
    for name in [INDEX, TIME_INDEX] {
        let disk = FaultDisk::new(1);
        let (node, mut log) = resumed(&disk);
        grow_to(&mut log, 1801);
        let (sender, receiver) = std::sync::mpsc::channel();
        let (before, path, reader) = (node.file(name), node.path(name), disk.clone());
        disk.before_write(name, move || sender.send(read_file(&reader, &path, u64::MAX).unwrap()).unwrap());
        sync(&mut log, SyncScope::Records);
        assert!(receiver.try_recv().unwrap() == before, "{name}");
    }
}

#[test]
fn a_sync_reads_no_index_pages_under_the_lock() {
    let disk = FaultDisk::new(1);
    let (node, mut log) = resumed(&disk);
    for end in [1700, 1801] {
        grow_to(&mut log, end);
        let before = disk.bytes_read();
        let job = log.sync_job(SyncScope::Checkpoint).unwrap().unwrap();
        assert_eq!(disk.bytes_read(), before);
        grow_to(&mut log, end + 50);
        let result = job.run();
        assert!(disk.bytes_read() > before);
        let before = disk.bytes_read();
        log.sync_done(&job, result).unwrap();
        assert_eq!(disk.bytes_read(), before);
    }
    assert_files_are_complete(&node, 1800);
    assert!(log.segments[0].checksums().unwrap().match_files(&disk, &log.dir, Offset::ZERO).unwrap());
}

#[test]
fn a_checkpoint_that_finds_a_lost_page_gets_the_index_rebuilt() {
    let disk = FaultDisk::new(1);
    let (node, mut log) = resumed(&disk);
    disk.flip_bit(&node.path(INDEX), 100, 0);
    for end in [1101, 1102] {
        grow_to(&mut log, end);
        sync(&mut log, SyncScope::Checkpoint);
    }
    assert_eq!(log.segments.len(), 2);
    let mut job = log.reindex_job().unwrap().unwrap();
    let result = job.run();
    assert!(log.reindexed(job, result).unwrap() > 0, "the broker reports replaced files");
    assert!(!log.needs_reindex());
    assert_eq!(node.file(INDEX).len(), 1100 * crate::index::OFFSET_ENTRY_SIZE);
}

#[test]
fn cached_transaction_indexes_stay_within_their_budget() {
    use crate::{cache::Slot, shared::Shared, txn_index::AbortedTxn};
    let limits = LogDirLimits { index_bytes: 6 << 20, ..LogDirLimits::default() };
    let shared = Shared::new(Arc::new(FaultDisk::new(1)), ROOT.into(), limits);
    let entry = AbortedTxn {
        producer_id: ProducerId(1),
        first_offset: Offset::ZERO,
        last_offset: Offset::ZERO,
        last_stable_offset: Offset::ZERO,
    };
    let list: Arc<[AbortedTxn]> = vec![entry; (300 << 10) / size_of::<AbortedTxn>()].into();
    let slots: Vec<_> = (0..10).map(|_| Slot::empty()).collect();
    slots.iter().for_each(|slot| shared.aborted.put(slot, Arc::clone(&list)));
    assert_eq!(slots.iter().filter(|slot| !slot.is_empty()).count(), 3);
}

#[test]
fn an_index_stays_in_memory_while_it_cannot_be_spilled() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(dense(1200));
    grow_to(&mut log, 1);
    disk.run_short(0, 0);
    let _in_use = log.read(Offset(0), 1, log.end(), true).unwrap();
    grow_to(&mut log, 600);
    assert_searches_work(&log);
    disk.end_shortage();
    grow_to(&mut log, 1201);
    sync(&mut log, SyncScope::Records);
    assert_files_are_complete(&node, 1200);
}

#[test]
fn indexes_take_little_memory() {
    const BATCHES: i64 = 30_000;
    // The simulated disk keeps its files on the heap.
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::on(Arc::new(OsDisk), directory.path());
    let (config, mut open) = (dense(BATCHES), None);
    let mut assert_small = |what: &str, step: &mut dyn FnMut(&mut Node, Option<Log>) -> Log| {
        let heap = allocation_counter::measure(|| open = Some(step(&mut node, open.take())));
        // Whole indexes take 24 bytes per batch.
        assert!(heap.bytes_current < 2 * BATCHES, "{what}: {} bytes", heap.bytes_current);
    };
    assert_small("appending", &mut |node, _| {
        let mut log = node.open(config);
        grow_to(&mut log, BATCHES);
        log
    });
    assert_small("recovery", &mut |node, log| {
        drop(log);
        node.open(config)
    });
    assert_small("a clean restart", &mut |node, log| {
        node.stop(log.unwrap());
        node.open(config)
    });
    assert_small("reading a sealed segment", &mut |_, log| {
        let mut log = log.unwrap();
        grow_to(&mut log, BATCHES + 1);
        sync(&mut log, SyncScope::Records);
        log.read(Offset(BATCHES / 2), 1, log.end(), true).unwrap();
        log
    });
}

#[test]
fn lagging_readers_read_as_little_beside_ten_times_the_partitions() {
    let batches = placed(0..601);
    let bytes_per_read = |partitions: i32| {
        let disk = FaultDisk::new(1);
        Node::new(&disk);
        // With a share this small, 40 partitions stand for 640.
        let limits = LogDirLimits::share(OpenFileLimits::of(1 << 20), 48 << 20, 16);
        let dir = LogDir::open(Arc::new(disk.clone()), Path::new(ROOT), BrokerId(1), Some("c"), limits).unwrap();
        dir.begin(None, Uuid::ONE).unwrap();
        let filled = |number| {
            let (mut log, _) = dir.open_log(&TopicPartition::new("t", number), TOPIC_ID, dense(600), NOW).unwrap();
            log.append_as_follower(&batches, NOW).unwrap();
            sync(&mut log, SyncScope::Records);
            log
        };
        let (logs, before) = ((0..partitions).map(filled).collect::<Vec<_>>(), disk.bytes_read());
        for offset in (0..600).step_by(20).map(Offset) {
            for log in &logs {
                log.cold_lookup(offset, 1).inspect(ColdLookup::prefetch);
                assert_eq!(log.read(offset, 1, log.end(), true).unwrap().unwrap().base, offset);
            }
        }
        (disk.bytes_read() - before) / (30 * partitions as u64)
    };
    let (few, many) = (bytes_per_read(4), bytes_per_read(40));
    assert!(2 * many <= 3 * few, "{few} and {many} bytes");
}
