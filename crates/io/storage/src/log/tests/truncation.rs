//! Cuts logs as a follower does, also without disk space or descriptors.

use protocol::records::ControlRecordType;

use super::{
    transactions::{marker, transactional},
    *,
};
use crate::scan::{Flaw, chain::Hole};

#[test]
fn after_a_cut_within_a_batch_nothing_is_durable_that_is_not_there() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    for _ in 0..2 {
        append(&mut log, &batch(3)).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    log.truncate_to(Offset(4)).unwrap();
    assert_eq!((log.end(), log.durable()), (Offset(3), Offset(3)));
    drop(log);
    let (log, warnings) = node.try_open(small()).unwrap();
    assert_eq!((log.end(), warnings.len()), (Offset(3), 0));
}

#[test]
fn records_that_follow_a_cut_below_the_start_outlive_a_kill_and_a_power_cut() {
    for (config, to) in [small(), LogConfig::default()].into_iter().flat_map(|it| [(it, 0), (it, 10), (it, 24)]) {
        for is_power_cut in [false, true] {
            let disk = FaultDisk::new(1);
            let mut node = Node::new(&disk);
            let mut log = node.open(config);
            (0..25).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
            log.advance_start(Offset(25)).unwrap();
            node.dir.as_ref().unwrap().save_checkpoint(crate::Checkpoint::LogStart).unwrap();
            log.truncate_to(Offset(to)).unwrap();
            (0..30).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
            sync(&mut log, SyncScope::Records);
            drop(log);
            if is_power_cut {
                disk.crash()
            } else {
                disk.kill()
            }
            let log = node.open(config);
            assert_eq!((log.start().0, log.end().0), (to, to + 30));
        }
    }
}

#[test]
fn a_log_whose_records_are_all_deleted_knows_its_last_epoch_after_a_restart() {
    for is_clean in [true, false] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(small());
        append(&mut log, &batch(3)).unwrap();
        log.advance_start(Offset(3)).unwrap();
        log.roll_if_deleted(NOW, log.end()).unwrap();
        sync(&mut log, SyncScope::Checkpoint);
        log.retire_segments(NOW, log.end()).unwrap().unwrap().rename().unwrap();
        if is_clean {
            node.stop(log);
        } else {
            disk.kill();
        }
        let log = node.open(small());
        assert_eq!((log.start(), log.end(), log.epochs().latest()), (Offset(3), Offset(3), Some(EPOCH)));
    }
}

#[test]
fn a_cut_log_goes_on_where_it_was_cut() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_bytes: 600, index_interval_bytes: 1, ..small() });
    for i in 0..30 {
        log.begin_epoch(LeaderEpoch(i / 10));
        append(&mut log, &sequenced(1, 0, i, 1)).unwrap();
    }
    sync(&mut log, SyncScope::Records);
    log.truncate_to(Offset(40)).unwrap();
    assert_eq!(log.end(), Offset(30));
    log.truncate_to(Offset(12)).unwrap();
    assert_eq!((log.end(), log.durable(), log.epochs().latest()), (Offset(12), Offset(12), Some(LeaderEpoch(1))));
    assert_eq!(read_all(&log).len(), 12);
    let repeat = append(&mut log, &sequenced(1, 0, 11, 1)).unwrap();
    assert_eq!((repeat.offsets.start, repeat.duplicate_timestamp), (Offset(11), Some(NOW)));
    assert_eq!(offsets(append(&mut log, &sequenced(1, 0, 12, 1))), (12, 13));
    log.truncate_fully(Offset(100), NOW).unwrap();
    assert_eq!((log.start(), log.end(), log.epochs().latest()), (Offset(100), Offset(100), None));
    assert_eq!(offsets(append(&mut log, &batch(1))), (100, 101));
    node.stop(log);
    let log = node.open(small());
    assert_eq!((log.start(), log.end()), (Offset(100), Offset(101)));
}

/// A batch that fills one sector, so that a power cut can keep it and lose its neighbors.
fn sector_batch(timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::default());
    builder.append(Timestamp(timestamp), None, Some(&[b'x'; 442]), &[]);
    let bytes = builder.build();
    assert_eq!(bytes.len(), 512);
    bytes
}

fn timestamp_at(log: &Log, offset: i64) -> i64 {
    let bytes = log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap().range.read().unwrap();
    RecordBatch::new(&bytes).unwrap().max_timestamp.0
}

/// After a kill, a truncation may have reached only the page cache.
#[test]
fn truncated_batches_never_return_behind_their_replacements() {
    const SEGMENT_BATCHES: i64 = 4;
    let config = LogConfig { segment_bytes: 512 * SEGMENT_BATCHES as u32, ..small() };
    for (seed, to) in (0..100).flat_map(|seed| [(seed, 1), (seed, SEGMENT_BATCHES)]) {
        let disk = FaultDisk::new(seed);
        let mut node = Node::new(&disk);
        let mut log = node.open(config);
        (0..3 * SEGMENT_BATCHES).for_each(|_| _ = append(&mut log, &sector_batch(1)).unwrap());
        sync(&mut log, SyncScope::Records);
        disk.keep_history();
        log.truncate_to(Offset(to)).unwrap();

        for (step, disk) in disk.take_history().into_iter().enumerate() {
            disk.kill();
            let mut node = Node { disk: Arc::new(disk.clone()), root: ROOT.into(), starts: node.starts, dir: None };
            let mut log = node.open(config);
            // The new batches end where an old segment began.
            for _ in 0..SEGMENT_BATCHES - log.end().0 % SEGMENT_BATCHES {
                append(&mut log, &sector_batch(2)).unwrap();
            }
            disk.crash();
            let log = node.open(config);
            let timestamps: Vec<_> = (0..log.end().0).map(|offset| timestamp_at(&log, offset)).collect();
            assert!(timestamps.is_sorted(), "seed {seed}, to {to}, killed at step {step}: {timestamps:?}");
        }
    }
}

/// The scrubber continues at a position in a file, but that file may have other batches by then.
#[test]
fn a_log_that_is_cut_and_written_again_during_a_scrub_is_not_damaged() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    for _ in 0..10 {
        append(&mut log, &batch(1)).unwrap();
    }
    let mut scrub = log.scrub(None).unwrap().unwrap();
    let (_, cursor) = scrub.run(1);
    log.truncate_to(Offset(0)).unwrap();
    for _ in 0..10 {
        append(&mut log, &batch(3)).unwrap();
    }
    let (mut checked, mut cursor) = (0, Some(cursor));
    while let Some(mut scrub) = log.scrub(cursor).unwrap() {
        let (bytes, next) = scrub.run(u64::MAX);
        assert!(scrub.is_clean());
        (checked, cursor) = (checked + bytes, Some(next));
    }
    assert_eq!(checked, log.size());
}

/// A synced log of several segments, with a saved recovery point.
fn long_log(node: &mut Node) -> Log {
    let mut log = node.open(small());
    (0..40).for_each(|_| _ = append(&mut log, &batch(2)).unwrap());
    sync(&mut log, SyncScope::Checkpoint);
    node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
    log
}

#[test]
fn a_truncation_without_space_does_not_begin() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = long_log(&mut node);
    disk.set_capacity(0);
    assert_eq!(log.truncate_to(Offset(10)), Err(TruncateError::NotNow(AppendError::DiskFull)));
    assert_eq!((log.end(), log.is_usable()), (Offset(80), true));
    disk.set_capacity(u64::MAX);
    assert_eq!((log.truncate_to(Offset(10)), log.end()), (Ok(()), Offset(10)));
}

#[test]
fn a_truncation_that_runs_out_of_space_at_any_step_can_be_repeated() {
    let mut suspensions = 0;
    for changes in 0..40 {
        let disk = FaultDisk::new(changes);
        let mut node = Node::new(&disk);
        let mut log = long_log(&mut node);
        disk.fill_after(changes, u64::MAX);
        _ = log.truncate_preserving(Offset(10));
        disk.fill_after(0, 0);
        if log.is_suspended() {
            suspensions += 1;
            node.dir.as_ref().unwrap().reopen_log(&mut log, true, NOW).unwrap();
        }
        log.truncate_to(Offset(10)).unwrap();
        drop(log);
        disk.crash();
        let log = node.open(small());
        assert_eq!((log.end(), log.damage().len()), (Offset(10), 0), "after {changes} changes");
    }
    assert!(suspensions > 0);
}

#[test]
fn a_suspended_log_remembers_which_markers_are_unreplicated() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(small());
    append(&mut log, &transactional(1, 0)).unwrap();
    append(&mut log, &marker(1, ControlRecordType::Commit)).unwrap();
    // The snapshots of later segments cover the marker, so recovery does not read it again.
    (0..40).for_each(|_| _ = append(&mut log, &batch(2)).unwrap());
    sync(&mut log, SyncScope::Checkpoint);
    node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();

    log.interrupted(&DiskError::new("write", Path::new("/"), std::io::ErrorKind::StorageFull));
    assert!(log.is_suspended());
    node.dir.as_ref().unwrap().reopen_log(&mut log, true, NOW).unwrap();
    assert_eq!(log.last_stable_offset(Offset(1)), Offset(0));
    assert_eq!(log.last_stable_offset(Offset(2)), Offset(2));
}

#[test]
fn a_truncation_in_a_shortage_does_not_begin_or_is_completed() {
    for after in 0..12 {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = long_log(&mut node);
        disk.run_short(after, 0);
        let cut = log.truncate_to(Offset(10));
        assert_eq!(matches!(cut, Err(TruncateError::NotNow(AppendError::ResourceShortage(_)))), after == 0, "{cut:?}");
        let end = Offset(if after == 0 { 80 } else { 10 });
        assert_eq!((log.end(), log.is_usable()), (end, true));
        drop(log);
        disk.crash();
        assert_eq!(node.open(small()).end(), end);
    }
}

#[test]
fn a_follower_behind_its_leaders_start_makes_room_on_a_full_disk() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(small());
    (0..300).for_each(|_| _ = append(&mut log, &batch(2)).unwrap());
    sync(&mut log, SyncScope::Checkpoint);
    node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
    let (free, total) = disk.space(Path::new(ROOT)).unwrap();
    disk.set_capacity(total - free);
    disk.keep_history();
    assert_eq!(log.truncate_fully(Offset(1000), NOW), Ok(()));
    assert_eq!((log.start(), log.end()), (Offset(1000), Offset(1000)));
    for before in disk.take_history() {
        before.set_capacity(u64::MAX);
        before.crash();
        let mut node = Node { disk: Arc::new(before), root: ROOT.into(), starts: node.starts, dir: None };
        let log = node.open(small());
        assert!([600, 1000].contains(&log.end().0), "{}", log.end());
        read_all(&log);
    }
}

#[test]
fn a_preserving_truncation_keeps_every_byte_that_it_removes() {
    for to in 0..20 {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(small());
        (0..10).for_each(|_| _ = append(&mut log, &batch(2)).unwrap());
        let bytes = |node: &Node| {
            let names = node.files().into_iter();
            let names = names.filter(|name| name.ends_with(".log") || name.starts_with("milena.truncated-"));
            names.flat_map(|name| node.file(&name)).collect::<Vec<_>>()
        };
        let before = bytes(&node);
        log.truncate_preserving(Offset(to)).unwrap();
        drop(log);
        assert_eq!(node.open(small()).end().0, to / 2 * 2);
        assert_eq!(bytes(&node), before, "truncated to {to}");
    }
}

/// Checks that reads fail at exactly the `corrupt` offsets of a log of single-record batches, and skip nothing.
fn assert_only_corrupt(log: &Log, corrupt: &[i64], case: &str) {
    for offset in 0..log.end().0 {
        let base = match log.read(Offset(offset), 1, log.end(), true) {
            Err(ReadError::Damaged(_)) => None,
            read => Some(read.unwrap().unwrap().base.0),
        };
        assert_eq!(base, (!corrupt.contains(&offset)).then_some(offset), "{case}: read at {offset}");
    }
    let damage: Vec<_> = log.damage().iter().flat_map(|it| it.offsets.start.0..it.offsets.end.0).collect();
    assert_eq!(damage, corrupt, "{case}");
}

#[test]
fn a_truncation_keeps_the_intact_records_and_the_corruption_below_it() {
    type Corrupt = fn(&mut Vec<u8>, usize);
    let kinds: [(&str, std::ops::Range<i64>, Corrupt); 9] = [
        ("magic", 3..4, |file, size| file[3 * size + 16] = 9),
        ("first batch", 0..1, |file, _| file[16] = 9),
        ("long length", 3..4, |file, size| file[3 * size + 9] = 1),
        ("short length", 3..4, |file, size| file[3 * size + 11] -= 8),
        ("low offset", 3..4, |file, size| file[3 * size + 7] = 1),
        ("high offset", 3..4, |file, size| file[3 * size + 1] = 1),
        ("zeros", 3..6, |file, size| file[3 * size..6 * size].fill(0)),
        ("records", 3..5, |file, size| [4, 5].iter().for_each(|next| file[next * size - 5] ^= 1)),
        ("missing", 3..18, |file, size| file.truncate(3 * size)),
    ];
    for (kind, corrupt, apply) in kinds {
        for (to, is_scrubbed) in [0, 2, 3, 4, 5, 6, 10, 18, 20].into_iter().flat_map(|to| [(to, false), (to, true)]) {
            // Reads do not verify checksums.
            if kind == "records" && !is_scrubbed {
                continue;
            }
            let case = format!("{kind}, truncated to {to}, scrubbed: {is_scrubbed}");
            let disk = FaultDisk::new(1);
            let mut node = Node::new(&disk);
            let mut log = node.open(small());
            (0..60).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
            node.stop(log);
            let name = format!("{:020}.log", 0);
            let mut bytes = node.file(&name);
            apply(&mut bytes, batch(1).len());
            write_file(&disk, &node.path(&name), &bytes).unwrap();
            let (mut log, warnings) = node.try_open(small()).unwrap();
            if is_scrubbed && warnings.is_empty() {
                let mut scrub = log.scrub(None).unwrap().unwrap();
                scrub.run(u64::MAX);
                assert!(log.apply_scrub(&scrub), "{case}");
            }

            let stored = |node: &Node| -> Vec<u8> {
                let names = node.files().into_iter();
                let names = names.filter(|name| name.ends_with(".log") || name.starts_with("milena.truncated-"));
                names.flat_map(|name| node.file(&name)).collect()
            };
            let before = stored(&node);
            log.truncate_preserving(Offset(to)).unwrap();
            assert!(stored(&node) == before, "{case}: bytes were not preserved");
            assert_eq!(offsets(append(&mut log, &batch(1))), (to, to + 1), "{case}");
            let left: Vec<_> = (corrupt.start..corrupt.end.min(to)).collect();
            assert_only_corrupt(&log, &left, &case);
            assert!(left.is_empty() || warnings.len() + log.shared.take_damage().len() > 0, "{case}: not reported");

            log.list_update().save().unwrap();
            sync(&mut log, SyncScope::Records);
            drop(log);
            disk.kill();
            for restart in ["kill", "clean stop"] {
                let log = node.open(small());
                assert_eq!(log.end().0, to + 1, "{case}, after a {restart}");
                assert_only_corrupt(&log, &left, &format!("{case}, after a {restart}"));
                node.stop(log);
            }
        }
    }
}

#[test]
fn records_truncated_from_an_unreadable_part_do_not_come_back() {
    // Without index entries, nothing shows where the batches in the unreadable part begin.
    let config = LogConfig { index_interval_bytes: 4096, ..small() };
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(config);
    (0..60).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    node.stop(log);
    let mut log = node.open(config);
    let first = &log.segments[0];
    let positions = 3 * batch(1).len() as u64..first.size;
    first.add_hole(
        &log.shared,
        &log.dir,
        Hole { positions, offsets: Offset(3)..first.next_offset, flaw: Flaw::Unreadable },
    );
    log.truncate_to(Offset(4)).unwrap();
    assert_eq!(offsets(append(&mut log, &batch(1))), (4, 5));
    assert_only_corrupt(&log, &[3], "truncated");
    sync(&mut log, SyncScope::Records);
    drop(log);
    disk.kill();
    let log = node.open(config);
    assert_eq!(log.end(), Offset(5));
    assert_only_corrupt(&log, &[3], "restarted");
}
