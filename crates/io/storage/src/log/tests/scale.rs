//! An operation must not cost more because of unrelated producers, logs or open files.

use protocol::visits;

use super::{compaction::clean_with, *};
use crate::{
    CleanLimits,
    cache::{ReaderKind, SegmentFiles, Slot},
    disk::OpenFileLimits,
    producer_state::OWN_FILE_NAME,
};

fn with_producers(node: &mut Node, count: i64) -> Log {
    let mut log = node.open(LogConfig::default());
    (0..count).for_each(|id| _ = append(&mut log, &sequenced(id, 0, 0, 1)).unwrap());
    sync(&mut log, SyncScope::Checkpoint);
    log
}

#[test]
fn a_checkpoint_and_expiry_do_not_visit_unchanged_producers() {
    let visited = |count| {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = with_producers(&mut node, count);
        let expiration_ms = log.config().producer_id_expiration_ms;
        let mut old = BatchBuilder::new(Compression::default()).producer(ProducerId(count), ProducerEpoch(0), 0);
        old.append(Timestamp(0), None, None, &[]);
        append(&mut log, &old.build()).unwrap();
        let checkpoint = visits::count(|| _ = sync(&mut log, SyncScope::Checkpoint));
        let expiry = visits::count(|| log.expire_producers(Timestamp(expiration_ms)));
        assert_eq!(log.producers().producers().len() as i64, count);
        (checkpoint, expiry)
    };
    assert_eq!(visited(100), visited(1000));
}

#[test]
fn recovery_replays_the_producers_that_checkpoints_did_not_save() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = with_producers(&mut node, 100);
    let (mut saved, mut saves) = (node.file(OWN_FILE_NAME), 0);
    for sequence in 1..=20 {
        (0..40).for_each(|id| _ = append(&mut log, &sequenced(id, 0, sequence, 1)).unwrap());
        sync(&mut log, SyncScope::Checkpoint);
        node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
        let expected = log.producers().clone();
        drop(log);
        disk.crash();
        log = node.open(LogConfig::default());
        assert!(*log.producers() == expected, "after sequence {sequence}");
        let file = node.file(OWN_FILE_NAME);
        saves += usize::from(std::mem::replace(&mut saved, file) != saved);
    }
    assert_eq!(saves, 2, "restarts must not postpone saving forever");
}

#[test]
fn a_round_of_compaction_writes_each_checkpoint_once() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let dir = node.start();
    let config = LogConfig { segment_bytes: 1, compact: true, min_cleanable_ratio: 0.0, ..LogConfig::default() };
    let limits = CleanLimits { map_bytes_max: 1000, load_factor: 0.9, io_bytes: 1, secret: [1, 2] };
    let open = |number| dir.open_log(&TopicPartition::new("t", number), TOPIC_ID, config, NOW).unwrap().0;
    let mut logs: Vec<_> = (0..6).map(open).collect();
    let write = |log: &mut Log| {
        let mut builder = BatchBuilder::new(Compression::default());
        (0..2).for_each(|_| builder.append(NOW, Some(b"key"), Some(b"value"), &[]));
        append(log, &builder.build()).unwrap();
        sync(log, SyncScope::Records);
    };
    let on_disk = |kind: Checkpoint| {
        crate::checkpoint::parse_offsets(&read_file(&disk, &dir.path().join(kind.file_name()), u64::MAX).unwrap())
    };
    for _ in 0..2 {
        for log in &mut logs {
            (0..2).for_each(|_| write(log));
            assert!(log.cleanable(NOW, log.end()).unwrap().unwrap().is_due());
        }
        let (mut files, mut writes) = (Checkpoint::ALL.map(on_disk), 0);
        for log in &mut logs {
            let cleaned = clean_with(log, NOW, limits, |_| ()).unwrap().unwrap();
            assert_eq!(on_disk(Checkpoint::Cleaner).unwrap()[log.partition()], cleaned.from);
            assert!(on_disk(Checkpoint::RecoveryPoint).unwrap()[log.partition()] >= cleaned.to);
            writes += usize::from(std::mem::replace(&mut files, Checkpoint::ALL.map(on_disk)) != files);
            // Producers keep changing recovery points during the round.
            write(log);
        }
        assert_eq!(writes, 1);
    }
    dir.close(logs.iter_mut().map(|log| log.stop().unwrap()).collect(), 1).unwrap();
    assert!(logs.iter().all(|log| on_disk(Checkpoint::Cleaner).unwrap()[log.partition()] == log.first_dirty()));
}

#[test]
fn as_many_segments_stay_open_as_the_limit_allows() {
    let disk = FaultDisk::new(1);
    write_file(&disk, Path::new("/file"), b"").unwrap();
    for (limit, opens_expected) in [(65_536, 6000), (4096, 12_000)] {
        let limits = OpenFileLimits::of(limit);
        let files = SegmentFiles::new(limits.segments, limits.responses);
        let (slots, mut opens) = ((0..6000).map(|_| Slot::empty()).collect::<Vec<_>>(), 0);
        let visited = visits::count(|| {
            for slot in slots.iter().chain(&slots) {
                opens += usize::from(slot.is_empty());
                assert!(files.make_room(ReaderKind::Other));
                files.get(slot, || disk.open(Path::new("/file"), Open::Existing)).unwrap();
            }
        });
        assert_eq!(opens, opens_expected);
        assert!(visited < 20 * opens, "{visited} entries were visited");
    }
}

/// Creates a partition with a durable record.
fn create(dir: &LogDir, topic: &str) -> Log {
    let (mut log, _) = dir.open_log(&TopicPartition::new(topic, 0), TOPIC_ID, small(), NOW).unwrap();
    append(&mut log, &batch(1)).unwrap();
    sync(&mut log, SyncScope::Records);
    log
}

fn manifest_bytes(disk: &FaultDisk) -> Vec<u8> {
    read_file(disk, &Path::new(ROOT).join(crate::manifest::FILE_NAME), u64::MAX).unwrap()
}

#[test]
fn the_manifest_does_not_grow_with_deleted_partitions() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let dir = node.start();
    let _kept = create(dir, "kept");
    let sizes = (100..170).map(|number| {
        create(dir, &format!("t{number}")).delete(Uuid::ONE).unwrap().unwrap().remove().unwrap();
        manifest_bytes(&disk).len()
    });
    let sizes: Vec<_> = sizes.collect();
    assert_eq!(sizes[..35].iter().max(), sizes[35..].iter().max());
}

#[test]
fn no_crash_or_full_disk_during_a_rewrite_of_the_manifest_loses_a_partition() {
    let durable = |disk: &FaultDisk| {
        let partitions = Manifest::from_bytes(&manifest_bytes(disk)).unwrap().partitions;
        partitions.into_iter().filter(|(_, entry)| entry.durable).map(|(id, _)| id.to_string()).collect::<Vec<_>>()
    };
    for is_full in [false, true] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        node.start();
        let dir = Arc::new(node.dir.take().unwrap());
        let kept = create(&dir, "kept");
        let deleted = (0..20).map(|number| create(&dir, &format!("t{number}")).delete(Uuid::ONE).unwrap().unwrap());
        let deleted = deleted.collect::<Vec<_>>().pop().unwrap();
        kept.shared.sync_names().unwrap();
        let before = manifest_bytes(&disk).len();
        let (other_thread, its_disk) = (Arc::clone(&dir), disk.clone());
        disk.before_open("manifest.tmp", move || {
            create(&other_thread, "meanwhile");
            its_disk.fill_after(0, is_full.into());
            its_disk.keep_history();
        });
        deleted.remove().unwrap();
        assert_eq!(manifest_bytes(&disk).len() < before, !is_full);
        for state in disk.take_history().into_iter().chain([disk.fork()]) {
            assert_eq!(durable(&state), ["kept-0", "meanwhile-0"]);
            for choice in 0..4 {
                let dead = state.fork();
                dead.crash_by(&mut |limit| choice % limit);
                assert_eq!(durable(&dead)[0], "kept-0");
            }
        }
        create(&dir, "new");
        kept.shared.sync_names().unwrap();
        disk.crash_by(&mut |_| 0);
        assert_eq!(durable(&disk), ["kept-0", "meanwhile-0", "new-0"]);
    }
}

#[test]
fn no_shortage_of_descriptors_during_a_rewrite_of_the_manifest_fails_the_directory() {
    for (after, left) in (0..4).flat_map(|after| [(after, 0), (after, 1)]) {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        node.start();
        let dir = node.dir.take().unwrap();
        let deleted = (0..20).map(|number| create(&dir, &format!("t{number}")).delete(Uuid::ONE).unwrap().unwrap());
        let deleted = deleted.collect::<Vec<_>>().pop().unwrap();
        let its_disk = disk.clone();
        disk.before_open("manifest.tmp", move || its_disk.run_short(after, left));
        deleted.remove().unwrap();
        assert!(dir.offline().is_none(), "{left} descriptors are left after {after} calls");
    }
}
