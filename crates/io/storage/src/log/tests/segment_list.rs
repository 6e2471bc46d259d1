//! Loses the segment list together with segments, and interrupts its updates.

use super::{
    repair::{NOTHING, append_rounds, assert_no_silent_change, compact, config, content, filled, repair},
    *,
};
use crate::segment_list::FILE_NAME;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    Deleted,
    DeletedWithEpochs,
    Corrupt,
    Stale,
}

pub(super) fn open_replicated(node: &mut Node, config: LogConfig) -> Log {
    node.dir = None;
    node.start().open_replicated_log(&partition(), TOPIC_ID, config, NOW).unwrap().0
}

fn after_power_cut(node: &Node, disk: &FaultDisk) -> Node {
    let disk = disk.fork();
    disk.crash();
    Node { disk: Arc::new(disk), root: ROOT.into(), starts: node.starts, dir: None }
}

pub(super) fn delete_segment(node: &Node, base: Offset) {
    unlink(node, |name| name.starts_with(&format!("{:020}.", base.0)));
}

pub(super) fn holes(log: &Log) -> Vec<(Offset, Offset)> {
    log.damage().into_iter().map(|hole| (hole.offsets.start, hole.offsets.end)).collect()
}

fn retire_below(log: &mut Log, start: Offset) -> RetiredSegments {
    log.advance_start(start).unwrap();
    log.retire_segments(NOW, log.end()).unwrap().unwrap()
}

#[test]
fn a_log_that_was_never_synced_notices_that_its_first_segment_is_deleted() {
    for (start, is_deleted) in [(0, false), (0, true), (7, false), (7, true)] {
        let (disk, start) = (FaultDisk::new(1), Offset(start));
        let mut node = Node::new(&disk);
        let mut log = node.open(small());
        log.truncate_fully(start, NOW).unwrap();
        while log.segment_bases().len() < 3 {
            append(&mut log, &batch(1)).unwrap();
        }
        let (second, end) = (log.segment_bases().nth(1).unwrap(), log.end());
        drop(log);
        if is_deleted {
            delete_segment(&node, start);
        }
        disk.file_system(Path::new("/")).unwrap().sync().unwrap();
        drop(open_replicated(&mut node, small()));
        let log = open_replicated(&mut after_power_cut(&node, &disk), small());
        assert_eq!((log.start(), log.end()), (start, end));
        assert_eq!(holes(&log), Vec::from_iter(is_deleted.then_some((start, second))));
    }
}

#[test]
fn segments_that_are_deleted_with_the_list_are_holes() {
    for is_compacted in [false, true] {
        let disk = FaultDisk::new(1);
        let (mut node, mut log) = filled(&disk, is_compacted);
        let stale = node.file(FILE_NAME);
        append_rounds(&mut log, 14..22);
        let (before, epochs) = (content(&node, &mut log), log.epochs().clone());
        let bases: Vec<_> = log.segment_bases().collect();
        node.stop(log);
        let active = bases.len() - 1;
        for loss in [Loss::Deleted, Loss::DeletedWithEpochs, Loss::Corrupt, Loss::Stale] {
            for deleted in [0..0, 0..1, 0..active, 1..2, active - 1..active] {
                let case = format!("compacted {is_compacted}, {loss:?}, segments {deleted:?}");
                let mut node = after_power_cut(&node, &disk);
                bases[deleted.clone()].iter().for_each(|base| delete_segment(&node, *base));
                match loss {
                    Loss::Deleted => unlink(&node, |name| name == FILE_NAME),
                    Loss::DeletedWithEpochs => {
                        unlink(&node, |name| [FILE_NAME, crate::epochs::FILE_NAME].contains(&name))
                    }
                    Loss::Corrupt => drop(write_file(&*node.disk, &node.path(FILE_NAME), b"").unwrap()),
                    Loss::Stale => drop(write_file(&*node.disk, &node.path(FILE_NAME), &stale).unwrap()),
                }
                // The holes survive restarts before and after the new list is saved.
                drop(open_replicated(&mut node, config(is_compacted)));
                sync(&mut open_replicated(&mut node, config(is_compacted)), SyncScope::Checkpoint);
                let mut log = open_replicated(&mut node, config(is_compacted));
                assert!(loss == Loss::Stale || log.needs_repair() != deleted.is_empty(), "{case}");
                assert_no_silent_change(&before, &content(&node, &mut log), &case);
                repair(&mut log, &before.batches, &NOTHING, false);
                assert_eq!(content(&node, &mut log), before, "{case}");
                for (offsets, _) in &before.batches {
                    assert_eq!(log.epochs().epoch_of(offsets.start), epochs.epoch_of(offsets.start), "{case}");
                }
            }
        }
    }
}

#[test]
fn losing_the_oldest_segment_and_the_list_after_a_kill_truncates_nothing() {
    let (mut node, log) = filled(&FaultDisk::new(1), false);
    let (second, end) = (log.segment_bases().nth(1).unwrap(), log.end());
    drop(log);
    delete_segment(&node, Offset::ZERO);
    unlink(&node, |name| name == FILE_NAME);
    let log = node.open(small());
    assert_eq!((holes(&log), log.end()), (vec![(Offset::ZERO, second)], end));
}

#[test]
fn a_sole_replica_of_a_compacted_log_reports_the_gaps_that_it_cannot_verify() {
    let (mut node, log) = filled(&FaultDisk::new(1), true);
    let bases: Vec<_> = log.segment_bases().collect();
    node.stop(log);
    delete_segment(&node, bases[1]);
    unlink(&node, |name| name == FILE_NAME);
    let (log, warnings) = node.try_open(config(true)).unwrap();
    assert!(warnings.contains(&OpenWarning::UnverifiedGap(bases[1]..bases[2])), "{warnings:?}");
    assert_eq!(holes(&log), []);
}

#[test]
fn retention_on_a_full_disk_neither_looks_like_a_loss_nor_hides_one() {
    // With one failed write, the reserve helps. With two, the list is renamed.
    for (failed_writes, loses_list) in [(0, true), (1, true), (2, true), (2, false)] {
        let disk = FaultDisk::new(1);
        let (node, mut log) = filled(&disk, false);
        let bases: Vec<_> = log.segment_bases().collect();
        let retired = retire_below(&mut log, bases[1]);
        disk.fill_after(0, failed_writes);
        disk.keep_history();
        retired.rename().unwrap();
        assert_eq!(node.files().contains(&FILE_NAME.to_owned()), failed_writes < 2);
        for state in disk.take_history() {
            state.fill_after(0, 0);
            assert_eq!(holes(&after_power_cut(&node, &state).open(small())), []);
        }
        node.dir.as_ref().unwrap().save_checkpoint(crate::Checkpoint::RecoveryPoint).unwrap();
        let mut node = after_power_cut(&node, &disk);
        delete_segment(&node, bases[1]);
        unlink(&node, |name| loses_list && name.starts_with(FILE_NAME));
        let mut log = node.open(small());
        assert_eq!(holes(&log), [(bases[1], bases[2])], "{failed_writes} failed writes");
        sync(&mut log, SyncScope::Checkpoint);
        assert_eq!(
            node.files().into_iter().filter(|name| name.starts_with(FILE_NAME)).collect::<Vec<_>>(),
            [FILE_NAME]
        );
    }
}

#[test]
fn retention_records_its_deletions_as_soon_as_they_have_freed_the_space_for_that() {
    let disk = FaultDisk::new(1);
    let (node, mut log) = filled(&disk, false);
    let second = log.segment_bases().nth(1).unwrap();
    let retired = retire_below(&mut log, second);
    disk.fill_after(0, u64::MAX);
    // Nothing can be written or renamed until the segment is deleted.
    let freed = disk.clone();
    disk.before_rename("00000000000000000000.log", move || freed.fill_after(0, 2));
    retired.rename().unwrap();
    let log = after_power_cut(&node, &disk).open(small());
    assert_eq!((log.start(), holes(&log)), (second, Vec::new()));
}

#[test]
fn a_power_cut_during_compaction_or_truncation_loses_no_seal() {
    let disk = FaultDisk::new(1);
    let (node, mut log) = filled(&disk, true);
    append_rounds(&mut log, 14..18);
    disk.keep_history();
    compact(&mut log);
    let cut = log.segment_bases().nth(2).unwrap();
    log.truncate_to(cut).unwrap();
    for (step, state) in disk.take_history().into_iter().chain([disk.fork()]).enumerate() {
        let log = open_replicated(&mut after_power_cut(&node, &state), config(true));
        scrub_all(&log);
        assert_eq!(holes(&log), [], "step {step}");
        log.list.take_bytes(&log.shared, |listed| {
            for base in log.segment_bases().filter(|base| *base < cut) {
                let digest = listed.segments.get(&base).and_then(|seal| seal.checksums?.digest);
                assert!(digest.is_some(), "step {step}, segment {base}");
            }
        });
    }
}

#[test]
fn a_rollback_with_retention_and_compaction_is_not_a_loss() {
    for keeps_list in [true, false] {
        let (mut node, log) = filled(&FaultDisk::new(1), true);
        node.stop(log);
        let mut log = node.open(config(true));
        append_rounds(&mut log, 14..22);
        compact(&mut log);
        let bases: Vec<_> = log.segment_bases().collect();
        retire_below(&mut log, bases[1]).rename().unwrap();
        let before = content(&node, &mut log);
        node.stop(log);
        // The previous release keeps the generation, drops all other removals, and deletes the list on a full disk.
        let path = node.root.join(crate::manifest::FILE_NAME);
        let manifest = String::from_utf8(read_file(&*node.disk, &path, u64::MAX).unwrap()).unwrap();
        let kept =
            manifest.split_inclusive('\n').filter(|line| !line.starts_with("- ") || line.contains("generation:"));
        write_file(&*node.disk, &path, kept.collect::<String>().as_bytes()).unwrap();
        unlink(&node, |name| name == FILE_NAME && !keeps_list);

        let (mut log, warnings) = node.try_open(config(true)).unwrap();
        assert_eq!((content(&node, &mut log), warnings), (before, Vec::new()));
        assert_eq!(log.verified_start(), None);
        node.stop(log);
        delete_segment(&node, bases[1]);
        unlink(&node, |name| name == FILE_NAME);
        assert_eq!(holes(&node.open(config(true))), [(bases[1], bases[2])], "the files are trusted only once");
    }
}

#[test]
fn recovery_does_not_rewrite_the_synced_snapshot_of_a_segment() {
    for seed in 0..8 {
        let disk = FaultDisk::new(seed);
        let (mut node, mut log) = filled(&disk, false);
        log.roll(log.end(), NOW).unwrap();
        sync(&mut log, SyncScope::Checkpoint);
        let name = format!("{:020}.snapshot", log.end().0);
        let synced = node.file(&name);
        drop(log);
        drop(open_replicated(&mut node, config(false)));
        assert_eq!(after_power_cut(&node, &disk).file(&name), synced, "seed {seed}");
    }
}

#[test]
fn leader_epochs_are_verified_again_after_the_list_was_lost() {
    for lost in [&[FILE_NAME][..], &[FILE_NAME, crate::epochs::FILE_NAME]] {
        let disk = FaultDisk::new(1);
        let (mut node, log) = filled(&disk, false);
        node.stop(log);
        unlink(&node, |name| lost.contains(&name));
        let mut log = open_replicated(&mut node, config(false));
        disk.flip_bit(&node.path("00000000000000000000.log"), 15, 0);
        content(&node, &mut log);
        assert_eq!(holes(&log), [(Offset(0), Offset(1))], "{lost:?}");
    }
}

#[test]
fn a_log_knows_how_far_it_is_compacted_after_losing_its_list_or_its_end() {
    for loses_end in [false, true] {
        let (mut node, log) = filled(&FaultDisk::new(1), true);
        let (before, active) = ((log.first_dirty(), log.purged_offset()), log.segment_bases().last().unwrap());
        assert!(before.1 < before.0);
        node.stop(log);
        let dir = if loses_end {
            delete_segment(&node, active);
            let dir = node.start();
            let Err(OpenError::LostEnd(lost)) = dir.open_replicated_log(&partition(), TOPIC_ID, config(true), NOW)
            else {
                panic!("the end is not lost")
            };
            dir.accept_lost_end(&partition(), lost, false, TOPIC_ID).unwrap();
            dir
        } else {
            unlink(&node, |name| name == FILE_NAME);
            node.start()
        };
        let (log, _) = dir.open_replicated_log(&partition(), TOPIC_ID, config(true), NOW).unwrap();
        assert_eq!((log.first_dirty(), log.purged_offset()), before, "lost end: {loses_end}");
    }
}

#[test]
fn a_new_copy_keeps_its_purged_offset_after_a_power_cut_and_the_loss_of_its_list() {
    for seed in 0..8 {
        let disk = FaultDisk::new(seed);
        let mut node = Node::new(&disk);
        let mut log = node.open(small());
        log.begin_epoch(LeaderEpoch(2));
        while log.segment_bases().len() < 3 {
            append(&mut log, &batch(3)).unwrap();
        }
        log.note_purged(Offset(3));
        sync(&mut log, SyncScope::Checkpoint);
        let mut node = after_power_cut(&node, &disk);
        unlink(&node, |name| name == FILE_NAME);
        assert_eq!(open_replicated(&mut node, small()).purged_offset(), Offset(3), "seed {seed}");
    }
}

#[test]
fn an_incomplete_copy_stays_as_clean_as_its_least_compacted_source() {
    let (mut node, config) = (Node::new(&FaultDisk::new(1)), LogConfig { compact: true, ..small() });
    let mut log = node.open(config);
    for (source, expected) in [(50, 50), (60, 50), (40, 40), (-1, 3)] {
        log.note_source_cleaned(Offset(source)).unwrap();
        append(&mut log, &batch(1)).unwrap();
        if source >= 50 {
            node.stop(log);
        } else {
            drop(log);
        }
        log = open_replicated(&mut node, config);
        assert_eq!(log.clean_to(), Offset(expected));
    }
}

/// Restarts a log below its first segment. Returns the disk's state at each step.
fn restart_at_lower_offset(seed: u64, at: Offset) -> (Node, Vec<FaultDisk>) {
    let disk = FaultDisk::new(seed);
    let mut node = Node::new(&disk);
    let mut log = node.open(small());
    while log.segment_bases().len() < 3 {
        append(&mut log, &batch(1)).unwrap();
    }
    sync(&mut log, SyncScope::Checkpoint);
    let second = log.segment_bases().nth(1).unwrap();
    let retired = retire_below(&mut log, second);
    retired.rename().and_then(|()| retired.remove()).unwrap();
    log.advance_start(log.end()).unwrap();
    disk.file_system(Path::new("/")).unwrap().sync().unwrap();

    disk.keep_history();
    log.truncate_fully(at, NOW).unwrap();
    (node, disk.take_history().into_iter().chain([disk.fork()]).collect())
}

#[test]
fn a_power_cut_while_a_log_restarts_at_a_lower_offset_leaves_no_hole() {
    for (seed, at) in (0..8).flat_map(|seed| [(seed, Offset::ZERO), (seed, Offset(1))]) {
        let (node, states) = restart_at_lower_offset(seed, at);
        for (step, state) in states.iter().enumerate() {
            let log = open_replicated(&mut after_power_cut(&node, state), small());
            assert_eq!(holes(&log), [], "seed {seed}, step {step} of the restart at {at}");
        }
    }
}

#[test]
fn a_kill_while_a_log_restarts_and_a_later_power_cut_leave_no_hole() {
    for (seed, at) in (0..8).flat_map(|seed| [(seed, Offset::ZERO), (seed, Offset(1))]) {
        let (killed, states) = restart_at_lower_offset(seed, at);
        for (step, disk) in states.into_iter().enumerate() {
            disk.kill();
            let mut node = Node { disk: Arc::new(disk.clone()), root: ROOT.into(), starts: killed.starts, dir: None };
            let mut log = open_replicated(&mut node, small());
            disk.keep_history();
            append(&mut log, &batch(1)).unwrap();
            sync(&mut log, SyncScope::Checkpoint);
            for (later, state) in disk.take_history().iter().chain([&disk]).enumerate() {
                let log = open_replicated(&mut after_power_cut(&node, state), small());
                assert_eq!(holes(&log), [], "seed {seed}, steps {step} and {later} of the restart at {at}");
            }
        }
    }
}
