//! Opens logs after every kind of shutdown, and with garbage in every kind of file.

use std::io::IoSlice;

use proptest::prelude::*;

use super::*;
use crate::{Checkpoint, Flaw, OpenWarning};

const BATCHES_PER_SEGMENT: usize = 3;

/// A node with ten batches of one producer in several segments, and no open log.
fn filled(disk: &FaultDisk, clean: bool) -> Node {
    let mut node = Node::new(disk);
    let segment_bytes = BATCHES_PER_SEGMENT as u32 * sequenced(1, 0, 0, 1).len() as u32;
    let mut log = node.open(LogConfig { segment_bytes, index_interval_bytes: 1, ..small() });
    for i in 0..10 {
        append(&mut log, &sequenced(1, 0, i, 1)).unwrap();
        if i == 7 {
            sync(&mut log, SyncScope::Checkpoint);
            node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
        }
    }
    assert_eq!(log.segment_bases().map(|base| base.0).collect::<Vec<_>>(), [0, 3, 6, 9]);
    if clean {
        node.stop(log);
    } else {
        drop(log);
        disk.kill();
    }
    node
}

fn active_path(node: &Node) -> PathBuf {
    let name = node.files().into_iter().rfind(|name| name.ends_with(".log")).unwrap();
    node.path(&name)
}

/// Overwrites or extends a file of a stopped node.
fn write(node: &Node, path: &Path, position: u64, bytes: &[u8]) {
    let file = node.disk.open(path, Open::OrCreate).unwrap();
    file.write_at(position, &mut [IoSlice::new(bytes)]).unwrap();
}

#[test]
fn a_truncation_forgets_no_batch_that_its_producer_may_send_again() {
    let config = LogConfig { segment_bytes: 1, ..LogConfig::default() };
    for is_restarted in [false, true] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(config);
        (0..5).for_each(|sequence| _ = append(&mut log, &sequenced(7, 0, sequence, 1)).unwrap());
        sync(&mut log, SyncScope::Records);
        log.truncate_to(Offset(4)).unwrap();
        if is_restarted {
            disk.kill();
            log = node.open(config);
        }
        for sequence in 0..5 {
            let appended = append(&mut log, &sequenced(7, 0, sequence, 1)).unwrap();
            assert_eq!(
                (appended.offsets.start.0, appended.duplicate_timestamp.is_some()),
                (sequence.into(), sequence < 4)
            );
        }
    }
}

#[test]
fn the_last_five_batches_of_a_producer_are_known_after_any_end() {
    for clean in [true, false] {
        let mut node = filled(&FaultDisk::new(1), clean);
        for _ in 0..3 {
            let mut log = node.open(small());
            for sequence in 5..10 {
                let repeat = append(&mut log, &sequenced(1, 0, sequence, 1)).unwrap();
                assert_eq!((repeat.offsets.start.0, repeat.duplicate_timestamp), (i64::from(sequence), Some(NOW)));
            }
            assert!(append(&mut log, &sequenced(1, 0, 4, 1)).is_err());
            assert!(append(&mut log, &sequenced(1, 0, 11, 1)).is_err());
        }
    }
}

#[test]
fn somebody_elses_run_makes_our_files_count_for_nothing() {
    let mut node = filled(&FaultDisk::new(1), true);
    node.starts += 1;
    let mut log = node.open(small());
    assert!(
        append(&mut log, &sequenced(1, 0, 9, 1)).unwrap().duplicate_timestamp.is_some(),
        "Kafka's snapshot has the last"
    );
    assert!(append(&mut log, &sequenced(1, 0, 5, 1)).is_err());
    assert_eq!(read_all(&log).len(), 10);
}

#[test]
fn after_a_kill_little_is_read_of_what_is_below_the_recovery_point() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let config = LogConfig { index_interval_bytes: 1000, ..LogConfig::default() };
    let mut log = node.open(config);
    let mut sizes = Vec::new();
    for (sequence, end) in [(0, 1500), (1500, 2900), (2900, 3000)] {
        for sequence in sequence..end {
            append(&mut log, &sequenced(1, 0, sequence, 1)).unwrap();
        }
        if end < 3000 {
            sync(&mut log, SyncScope::Checkpoint);
            node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
        }
        sizes.push(log.size());
    }
    drop(log);
    disk.kill();
    let before = disk.bytes_read();
    let mut log = node.open(config);
    let (read, unsynced) = (disk.bytes_read() - before, sizes[2] - sizes[1]);
    assert!(read < 3 * unsynced + 40_000, "{read} bytes were read of {}, {unsynced} were not synced", sizes[2]);
    assert_eq!(node.dir.as_ref().unwrap().recovered_bytes().0, node.dir.as_ref().unwrap().recovered_bytes().1);
    assert_eq!(read_all(&log).len(), 3000);
    for offset in [0, 7, 1499, 1500, 2899, 2950] {
        assert_eq!(log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap().base, Offset(offset));
    }
    assert_eq!(log.offset_for_timestamp(NOW).unwrap().map(|found| found.offset), Some(Offset(0)));

    // An outdated index must not find offsets that were truncated and written again.
    log.truncate_to(Offset(1000)).unwrap();
    append(&mut log, &sequenced(1, 0, 1000, 2)).unwrap();
    sync(&mut log, SyncScope::Records);
    node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
    drop(log);
    disk.kill();
    assert_eq!(read_all(&node.open(config)).len(), 1001);
}

/// Linux marks bytes as written even if the write failed. The next process reads them, but no later sync writes them.
#[test]
fn what_a_failed_sync_left_in_memory_is_on_disk_after_the_next_one() {
    for stops in [false, true] {
        for skip in 0.. {
            let disk = FaultDisk::new(1);
            let mut node = filled(&disk, false);
            let mut log = node.open(small());
            for sequence in 10..14 {
                append(&mut log, &sequenced(1, 0, sequence, 1)).unwrap();
            }
            disk.fail(FaultRule { operation: Some("sync"), skip, times: 1, ..FaultRule::default() });
            let has_failed = if stops {
                let stopped = log.stop().unwrap();
                node.dir.take().unwrap().close(vec![stopped], 13).is_err()
            } else {
                let job = log.sync_job(SyncScope::Checkpoint).unwrap().unwrap();
                let result = job.run();
                log.sync_done(&job, result).is_err()
            };
            drop(log);
            disk.kill();
            if !has_failed {
                assert!(skip > 5, "{skip} syncs are too few");
                break;
            }

            let mut log = node.open(small());
            assert_eq!(read_all(&log).len(), 14);
            if log.durable() < log.end() {
                sync(&mut log, SyncScope::Checkpoint);
            }
            node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
            drop(log);
            disk.crash_by(&mut |_| 0);
            let (mut log, warnings) = node.try_open(small()).unwrap();
            assert_eq!((read_all(&log).len(), &warnings[..]), (14, &[][..]), "sync {skip} failed, at a stop: {stops}");
            assert!(append(&mut log, &sequenced(1, 0, 13, 1)).unwrap().duplicate_timestamp.is_some());
            assert!(!node.files().is_empty());
            node.stop(log);
            assert!(!node.disk.list(&node.root).unwrap().iter().any(|entry| entry.name == "milena.lost-writes"));
        }
    }
}

#[test]
fn garbage_behind_the_last_batch_is_cut_and_a_snapshot_stands_there() {
    let mut node = filled(&FaultDisk::new(1), false);
    let path = active_path(&node);
    let size = node.disk.size(&path).unwrap();
    write(&node, &path, size, &[0x5a; 40]);
    let (log, warnings) = node.try_open(small()).unwrap();
    let [OpenWarning::Cut { position, bytes: 40, .. }] = &warnings[..] else { panic!("{warnings:?}") };
    assert_eq!((*position, node.disk.size(&path).unwrap()), (size, size));
    assert_eq!(read_all(&log).len(), 10);
    assert!(node.files().contains(&"00000000000000000010.snapshot".to_owned()));
}

#[test]
fn zeros_behind_the_last_batch_are_cut() {
    let mut node = filled(&FaultDisk::new(1), false);
    let path = active_path(&node);
    let size = node.disk.size(&path).unwrap();
    write(&node, &path, size, &[0; 5000]);
    let log = node.open(small());
    assert_eq!((read_all(&log).len(), log.size() > size), (10, true));
    assert_eq!(node.disk.size(&path).unwrap(), size);
}

#[test]
fn a_log_that_ends_below_its_recovery_point_has_lost_something_unless_kafka_ran_last() {
    for foreign in [false, true] {
        let mut node = filled(&FaultDisk::new(1), false);
        let path = node.path("00000000000000000006.log");
        node.disk.open(&path, Open::Existing).unwrap().truncate(0).unwrap();
        for name in node.files().into_iter().filter(|name| name.starts_with("00000000000000000009")) {
            node.disk.unlink(&node.path(&name)).unwrap();
        }
        node.starts += u8::from(foreign);
        let (mut log, warnings) = node.try_open(small()).unwrap();
        if foreign {
            assert_eq!((log.end(), log.durable()), (Offset(6), Offset(6)));
            continue;
        }
        let [OpenWarning::Damaged(damage)] = &warnings[..] else { panic!("{warnings:?}") };
        assert_eq!((damage.offsets.clone(), &damage.flaw), (Offset(6)..Offset(8), &Flaw::Missing));
        assert_eq!(offsets(append(&mut log, &sequenced(1, 0, 8, 1))), (8, 9), "what was given out is not given again");
        for _ in 0..2 {
            assert_eq!(read_around(&log), [0, 1, 2, 3, 4, 5, 8]);
            assert!(matches!(log.read(Offset(7), 1, log.end(), true), Err(ReadError::Damaged(_))));
            sync(&mut log, SyncScope::Checkpoint);
            drop(log);
            log = node.open(small());
        }
    }
}

#[test]
fn a_directory_that_went_missing_is_never_an_empty_log() {
    for clean in [true, false] {
        let mut node = filled(&FaultDisk::new(1), clean);
        node.disk.rename(&node.root.join("orders-0"), &node.root.join("elsewhere")).unwrap();
        for _ in 0..2 {
            assert!(matches!(node.try_open(small()), Err(OpenError::Missing { .. })));
        }
        node.disk.rename(&node.root.join("elsewhere"), &node.root.join("orders-0")).unwrap();
        assert_eq!(read_all(&node.open(small())).len(), 10);
    }
}

#[test]
fn the_loss_of_the_oldest_segments_is_known_until_they_are_trimmed() {
    for clean in [true, false] {
        let mut node = filled(&FaultDisk::new(1), clean);
        for name in ["00000000000000000000.log", "00000000000000000003.log"] {
            node.disk.unlink(&node.path(name)).unwrap();
        }
        for (start, holes, trimmed) in [(0, 2, 0), (0, 2, 4), (4, 1, 6), (6, 0, 6)] {
            let mut log = node.open(small());
            assert_eq!((log.start(), log.damage().len()), (Offset(start), holes));
            log.advance_start(Offset(trimmed)).unwrap();
            node.stop(log);
        }
    }
}

#[test]
fn segments_that_retention_has_removed_are_no_loss() {
    for seed in 0..20 {
        let disk = FaultDisk::new(seed);
        let mut node = filled(&disk, true);
        let mut log = node.open(LogConfig { retention_bytes: 1, ..small() });
        log.retire_segments(NOW, Offset(6)).unwrap().unwrap().rename().unwrap();
        drop(log);
        disk.crash();
        let log = node.open(small());
        assert_eq!((log.start(), log.damage()), (Offset(6), Vec::new()), "seed {seed}");
        node.stop(log);
        node.disk.unlink(&node.path("00000000000000000006.log")).unwrap();
        assert_eq!(node.open(small()).damage()[0].offsets, Offset(6)..Offset(9), "seed {seed}");
    }
}

#[test]
fn a_directory_of_another_topic_is_not_touched() {
    let mut node = filled(&FaultDisk::new(1), true);
    let dir = node.start();
    let refused = dir.open_log(&partition(), Uuid([8; 16]), small(), NOW);
    assert!(matches!(refused, Err(OpenError::OtherTopic { found: Some(TOPIC_ID) })));
    assert_eq!(dir.stored_topic_id(&partition()).unwrap(), Some(TOPIC_ID));
}

#[test]
fn indexes_that_kafka_preallocated_are_made_anew_after_its_kill() {
    let mut node = filled(&FaultDisk::new(1), false);
    for name in ["00000000000000000009.index", "00000000000000000009.timeindex"] {
        write_file(&*node.disk, &node.path(name), &[0; 1200]).unwrap();
    }
    node.disk.unlink(&node.path("milena.producers")).unwrap();
    node.disk.unlink(&node.root.join("milena.manifest")).unwrap();
    let log = node.open(small());
    assert_eq!(read_all(&log).len(), 10);
    node.stop(log);
    assert_eq!(node.file("00000000000000000009.index").len(), 0);
}

#[test]
fn a_corrupt_checkpoint_of_another_program_does_not_raise_the_last_epoch() {
    for clean in [false, true] {
        let mut node = filled(&FaultDisk::new(1), clean);
        let path = node.path(crate::epochs::FILE_NAME);
        let written = node.open(small()).epochs().clone();
        let [entry] = written.entries() else { panic!("{written:?}") };
        write_file(&*node.disk, &path, format!("0\n1\n{} {}\n", entry.epoch.0 + 4, entry.start).as_bytes()).unwrap();
        node.starts += 1;
        assert_eq!(node.open(small()).epochs(), &written, "{clean}");
    }
}

#[test]
fn what_was_deleted_before_the_end_was_lost_does_not_come_back() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(small());
    append(&mut log, &batch(3)).unwrap();
    sync(&mut log, SyncScope::Records);
    append(&mut log, &batch(4)).unwrap();
    log.advance_start(Offset(5)).unwrap();
    node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::LogStart).unwrap();
    let path = node.path("00000000000000000000.log");
    let size = batch(3).len() as u64;
    disk.kill();
    disk.open(&path, Open::Existing).unwrap().truncate(size + 30).unwrap();
    let mut log = node.open(small());
    assert_eq!((log.start(), log.end()), (Offset(5), Offset(5)));
    assert_eq!(offsets(append(&mut log, &batch(1))), (5, 6));
}

/// The base offsets of all batches, read by a consumer that skips damaged ones.
fn read_around(log: &Log) -> Vec<i64> {
    let (mut bases, mut offset) = (Vec::new(), log.start());
    loop {
        match log.read(offset, 500, log.end(), true) {
            Ok(None) => return bases,
            Ok(Some(read)) => {
                let bytes = read.range.read().unwrap();
                let mut rest = &bytes[..];
                while let Ok(Some((batch, behind))) = next_batch(rest) {
                    assert!(batch.crc_is_valid(), "a damaged batch was given out");
                    bases.push(batch.base_offset.0);
                    offset = batch.next_offset();
                    rest = behind;
                }
            }
            Err(ReadError::Damaged(damage)) => {
                assert!(damage.offsets.contains(&offset));
                offset = damage.offsets.end;
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// Scrubs the whole log in small steps. Returns `None` without damage; otherwise whether any of it was new.
fn scrub_once(log: &Log) -> Option<bool> {
    let (mut cursor, mut any) = (None, None);
    while let Some(mut scrub) = log.scrub(cursor).unwrap() {
        let (bytes, next) = scrub.run(1);
        assert!(bytes > 0 || !scrub.is_clean());
        let is_new = log.apply_scrub(&scrub);
        assert!(!(is_new && scrub.is_clean()));
        any = any.or(is_new.then_some(true));
        cursor = Some(next);
    }
    any
}

/// The other files in a partition's directory. The log must open whatever they contain.
const BESIDE: [&str; 8] = [
    "00000000000000000000.index",
    "00000000000000000003.timeindex",
    "00000000000000000009.index",
    "00000000000000000009.timeindex",
    "00000000000000000009.snapshot",
    "leader-epoch-checkpoint",
    "milena.producers",
    "../recovery-point-offset-checkpoint",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn garbage_beside_the_records_loses_no_record_and_no_producer(
        clean: bool,
        file in 0..BESIDE.len(),
        cut: Option<prop::sample::Index>,
        garbage in prop::collection::vec(any::<u8>(), 0..60),
    ) {
        let disk = FaultDisk::new(1);
        let mut node = filled(&disk, clean);
        let name = BESIDE[file];
        let path = match name.strip_prefix("../") {
            Some(name) => node.root.join(name),
            None => node.path(name),
        };
        let size = disk.size(&path).unwrap_or(0);
        let position = cut.map_or(0, |cut| cut.index(size as usize + 1) as u64);
        let changed = write_file(&disk, &path, &[]);
        prop_assert!(changed.is_ok());
        write(&node, &path, position, &garbage);
        let mut log = node.open(small());
        prop_assert_eq!(read_all(&log).len(), 10);
        for offset in 0..10 {
            prop_assert_eq!(log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap().base, Offset(offset));
        }
        prop_assert_eq!(log.offset_for_timestamp(NOW).unwrap().map(|found| found.offset), Some(Offset(0)));
        prop_assert_eq!(log.epochs().entries().len(), 1);
        let repeat = append(&mut log, &sequenced(1, 0, 9, 1)).unwrap();
        prop_assert_eq!(repeat.offsets.start, Offset(9));
        prop_assert_eq!(offsets(append(&mut log, &sequenced(1, 0, 10, 1))), (10, 11));
        node.stop(log);
        prop_assert_eq!(read_all(&node.open(small())).len(), 11);
    }

    #[test]
    fn garbage_in_the_records_never_panics_and_leaves_a_log(
        garbage in prop::collection::vec(any::<u8>(), 1..200),
        position in 0..400u64,
        segment in 0..4i64,
    ) {
        let disk = FaultDisk::new(1);
        let mut node = filled(&disk, false);
        for name in ["recovery-point-offset-checkpoint", "milena.recovery-points"] {
            disk.unlink(&node.root.join(name)).unwrap();
        }
        let path = node.path(&format!("{:020}.log", segment * 3));
        write(&node, &path, position, &garbage);
        let log = node.open(small());
        // The checksum does not cover offsets, so some garbage looks like a log with a gap.
        read_all(&log);
    }

    #[test]
    fn damage_below_the_recovery_point_is_fenced_off_and_never_cut(
        clean: bool,
        batch in 0..10usize,
        at in prop::sample::Index::arbitrary(),
        bit in 0..8u8,
    ) {
        let disk = FaultDisk::new(1);
        let mut node = filled(&disk, clean);
        let size = sequenced(1, 0, 0, 1).len();
        let path = node.path(&format!("{:020}.log", batch / BATCHES_PER_SEGMENT * BATCHES_PER_SEGMENT));
        let byte = at.index(size);
        disk.flip_bit(&path, batch % BATCHES_PER_SEGMENT * size + byte, bit);
        let before = disk.size(&path).unwrap();
        let (mut log, _) = node.try_open(small()).unwrap();
        let durable = if clean { 10 } else { 8 };
        if batch >= durable {
            // Two batches were only in the page cache. Damage there looks like the result of a power cut.
            prop_assert!(log.end() >= Offset(8));
            return Ok(());
        }
        prop_assert_eq!((log.end(), disk.size(&path).unwrap()), (Offset(10), before));
        while let Some(next) = scrub_once(&log) {
            prop_assert!(next);
        }
        let left: Vec<i64> = (0..10).filter(|offset| *offset != batch as i64).collect();
        prop_assert_eq!(read_around(&log), left.clone(), "batch {} byte {}", batch, byte);
        let damaged = vec![Offset(batch as i64)..Offset(batch as i64 + 1)];
        prop_assert_eq!(log.damage().into_iter().map(|damage| damage.offsets).collect::<Vec<_>>(), damaged.clone());
        prop_assert_eq!(offsets(append(&mut log, &sequenced(2, 0, 0, 1))), (10, 11));
        log.list_update().save().unwrap();
        sync(&mut log, SyncScope::Checkpoint);
        drop(log);
        // The next start already knows the damage, and forgets it if someone restores the file from a backup.
        for mended in [false, true] {
            if mended {
                disk.flip_bit(&path, batch % BATCHES_PER_SEGMENT * size + byte, bit);
            }
            let (log, warnings) = node.try_open(small()).unwrap();
            let told = warnings.iter().filter(|warning| matches!(warning, OpenWarning::Damaged(_))).count();
            prop_assert_eq!(told, usize::from(!mended));
            let mut left = left.clone();
            left.extend(mended.then_some(batch as i64).into_iter().chain([10]));
            left.sort_unstable();
            prop_assert_eq!(read_around(&log), left);
        }
    }
}

/// It is opened before the node knows who has used the directory last.
#[test]
fn the_metadata_log_ends_where_a_power_cut_has_left_a_gap_before_a_new_segment() {
    let disk = FaultDisk::new(1);
    let (node, bytes) = (Node::new(&disk), batch(1));
    let open = || {
        let dir = LogDir::open(node.disk.clone(), &node.root, BrokerId(1), Some("c"), LogDirLimits::default()).unwrap();
        let config = LogConfig { segment_bytes: 3 * bytes.len() as u32, ..small() };
        let log = dir.open_log(&TopicPartition::new("__cluster_metadata", 0), TOPIC_ID, config, NOW).unwrap().0;
        (dir, log)
    };
    let (dir, mut log) = open();
    (0..4).for_each(|_| _ = append(&mut log, &bytes).unwrap());
    drop((dir, log));
    disk.kill();
    let first = node.root.join("__cluster_metadata-0/00000000000000000000.log");
    disk.open(&first, Open::Existing).unwrap().truncate(2 * bytes.len() as u64).unwrap();
    assert_eq!(open().1.end(), Offset(2));
}

#[test]
fn no_single_wrong_byte_makes_a_recovery_from_the_start_panic() {
    let size = sequenced(1, 0, 0, 1).len() * BATCHES_PER_SEGMENT;
    for position in 0..size as u64 {
        let disk = FaultDisk::new(1);
        let mut node = filled(&disk, false);
        for name in ["recovery-point-offset-checkpoint", "milena.recovery-points"] {
            disk.unlink(&node.root.join(name)).unwrap();
        }
        write(&node, &node.path(&format!("{:020}.log", 0)), position, &[1]);
        assert!(node.try_open(small()).is_ok(), "byte {position}");
    }
}

#[test]
fn a_missing_directory_is_forgotten_only_if_its_partition_is_not_assigned() {
    for is_assigned in [true, false] {
        let mut node = filled(&FaultDisk::new(1), false);
        node.disk.rename(&node.root.join("orders-0"), &node.root.join("elsewhere")).unwrap();
        node.dir = None;
        let dir = node.start();
        dir.forget_unassigned(|_| is_assigned).unwrap();
        assert_eq!(dir.open_log(&partition(), TOPIC_ID, small(), NOW).is_err(), is_assigned);
    }
}
