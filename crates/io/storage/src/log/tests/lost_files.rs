//! What happens to a log between the loss of its files and the end of the repair.

use super::{
    repair::{Batches, append_rounds, config, content, filled},
    segment_list::{delete_segment, holes, open_replicated},
    transactions::listed,
    *,
};
use crate::{LostEnd, segment_list::FILE_NAME};

pub(super) fn segment_name(base: Offset) -> String {
    format!("{:020}.log", base.0)
}

fn lost_end(node: &mut Node, config: LogConfig) -> LostEnd {
    node.dir = None;
    match node.start().open_replicated_log(&partition(), TOPIC_ID, config, NOW) {
        Err(OpenError::LostEnd(lost)) => lost,
        other => panic!("no lost end: {:?}", other.map(|(log, _)| log.end())),
    }
}

pub(super) fn accept(node: &Node, lost: LostEnd) {
    node.dir.as_ref().unwrap().accept_lost_end(&partition(), lost, false, TOPIC_ID).unwrap();
}

fn open_shortened(node: &mut Node, config: LogConfig) -> Log {
    let lost = lost_end(node, config);
    accept(node, lost);
    node.dir.as_ref().unwrap().open_replicated_log(&partition(), TOPIC_ID, config, NOW).unwrap().0
}

#[test]
fn a_segment_that_is_deleted_before_its_first_sync_does_not_fail_a_clean_stop() {
    let (mut node, config) = (Node::new(&FaultDisk::new(1)), LogConfig { segment_bytes: 1, ..LogConfig::default() });
    let mut log = node.open(config);
    (0..3).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    unlink(&node, |name| name == segment_name(Offset(1)));
    node.stop(log);
    let lost: Vec<_> = node.open(config).damage().into_iter().map(|hole| hole.offsets).collect();
    assert_eq!(lost, [Offset(1)..Offset(2)]);
}

#[test]
fn missing_segments_do_not_expire_with_the_segment_before_them() {
    let mut node = Node::new(&FaultDisk::new(1));
    let config = LogConfig { segment_bytes: 1, retention_ms: 1000, ..LogConfig::default() };
    let mut log = node.open(config);
    for age in [5000, 500, 400, 0] {
        append(&mut log, &batch_at(&[NOW.0 - age])).unwrap();
    }
    sync(&mut log, SyncScope::Checkpoint);
    node.stop(log);
    delete_segment(&node, Offset(1));
    unlink(&node, |name| name == FILE_NAME);
    let mut log = open_replicated(&mut node, config);
    for (later_ms, start) in [(0, 0), (700, 3)] {
        _ = log.retire_segments(Timestamp(NOW.0 + later_ms), log.end()).unwrap();
        assert_eq!(log.start(), Offset(start));
    }
}

#[test]
fn a_log_that_lost_its_last_batch_recognizes_retries_of_the_earlier_ones() {
    let mut node = Node::new(&FaultDisk::new(1));
    let config = LogConfig { segment_bytes: 1, ..LogConfig::default() };
    let mut log = node.open(config);
    let sent: Vec<_> = (0..5).map(|sequence| sequenced(1, 0, sequence, 1)).collect();
    sent.iter().for_each(|batch| _ = append(&mut log, batch).unwrap());
    sync(&mut log, SyncScope::Checkpoint);
    node.stop(log);
    node.disk.open(&node.path(&segment_name(Offset(4))), Open::Existing).unwrap().truncate(0).unwrap();
    let mut log = open_shortened(&mut node, config);
    for (offset, batch) in (0..).zip(&sent) {
        assert_eq!(append(&mut log, batch).map(|appended| appended.offsets.start), Ok(Offset(offset)));
    }
}

#[test]
fn a_restart_during_a_repair_forgets_no_aborted_transaction() {
    let (mut node, mut log) = filled(&FaultDisk::new(1), false);
    let (before, bases) = (content(&node, &mut log), log.segment_bases().collect::<Vec<_>>());
    let first = listed(&log)[0];
    node.stop(log);
    bases[..3].iter().for_each(|base| delete_segment(&node, *base));
    unlink(&node, |name| name == FILE_NAME);
    let mut log = open_replicated(&mut node, small());
    repair_part(&mut log, &before.batches, Offset::ZERO..bases[2]);
    drop(log);
    let log = open_replicated(&mut node, small());
    assert_eq!(holes(&log), [(bases[2], bases[3])]);
    let aborted = log.aborted_between(Offset(first.1), Offset(first.1 + 1)).unwrap();
    assert!(aborted.iter().any(|entry| entry.last_offset.0 == first.2), "{aborted:?}");
}

#[test]
fn a_backup_without_a_list_does_not_inherit_the_purged_offset() {
    let (mut node, mut log) = filled(&FaultDisk::new(1), true);
    let bases: Vec<_> = log.segment_bases().collect();
    log.note_purged(log.end());
    append_rounds(&mut log, 14..18);
    let later: Vec<_> = log.segment_bases().filter(|base| *base >= bases[1]).collect();
    node.stop(log);
    later.into_iter().for_each(|base| delete_segment(&node, base));
    unlink(&node, |name| name == FILE_NAME);
    let log = open_shortened(&mut node, config(true));
    assert_eq!(log.purged_offset(), log.end());
}

#[test]
fn segments_that_were_deleted_with_the_list_can_be_restored() {
    for deleted in [0..3, 1..3] {
        let (mut node, mut log) = filled(&FaultDisk::new(1), false);
        let (before, bases) = (content(&node, &mut log), log.segment_bases().collect::<Vec<_>>());
        node.stop(log);
        let backup: Vec<_> = bases[deleted].iter().map(|base| (*base, node.file(&segment_name(*base)))).collect();
        backup.iter().for_each(|(base, _)| delete_segment(&node, *base));
        unlink(&node, |name| name == FILE_NAME);
        for (base, bytes) in backup {
            let mut log = node.open(small());
            assert_eq!(holes(&log), [(base, bases[3])]);
            sync(&mut log, SyncScope::Checkpoint);
            node.stop(log);
            write_file(&*node.disk, &node.path(&segment_name(base)), &bytes).unwrap();
        }
        let mut log = node.open(small());
        assert_eq!(content(&node, &mut log), before);
    }
}

#[test]
fn a_start_that_an_earlier_release_left_stays_unverified_until_it_moves() {
    let (mut node, log) = filled(&FaultDisk::new(1), false);
    node.stop(log);
    run_earlier_release(&node);
    delete_segment(&node, Offset::ZERO);
    unlink(&node, |name| name == FILE_NAME);
    for loses_list in [false, true, false] {
        let mut log = node.open(small());
        assert_eq!(log.verified_start(), None);
        sync(&mut log, SyncScope::Checkpoint);
        node.stop(log);
        unlink(&node, |name| loses_list && name == FILE_NAME);
    }
    let mut log = node.open(small());
    log.advance_start(log.end()).unwrap();
    assert_eq!(log.verified_start(), Some(log.end()));
}

#[test]
fn a_corrupt_end_is_set_aside_even_after_a_crash_while_it_is_accepted() {
    let disk = FaultDisk::new(1);
    let (mut node, config) = (Node::new(&disk), LogConfig::default());
    let mut log = node.open(config);
    (0..2).for_each(|_| _ = append(&mut log, &batch(3)).unwrap());
    node.stop(log);
    // The leader epoch, which no CRC covers.
    disk.flip_bit(&node.path(&segment_name(Offset::ZERO)), batch(3).len() + 15, 6);
    let tail = node.file(&segment_name(Offset::ZERO)).split_off(batch(3).len());
    let lost = lost_end(&mut node, config);
    disk.keep_history();
    accept(&node, lost);
    node.dir.as_ref().unwrap().open_replicated_log(&partition(), TOPIC_ID, config, NOW).unwrap();
    assert_eq!(node.dir.as_ref().unwrap().checkpoint(Checkpoint::RecoveryPoint, &partition()), Some(Offset(3)));

    for (step, disk) in disk.take_history().into_iter().chain([disk.fork()]).enumerate() {
        disk.kill();
        let mut node = Node { disk: Arc::new(disk), root: ROOT.into(), starts: node.starts, dir: None };
        if let Err(OpenError::LostEnd(_)) = node.start().open_replicated_log(&partition(), TOPIC_ID, config, NOW) {
            open_shortened(&mut node, config);
        }
        assert_eq!(open_replicated(&mut node, config).end(), Offset(3), "killed at step {step}");
        let aside = node.files().into_iter().find(|name| name.starts_with("milena.corrupt-")).unwrap();
        assert_eq!(node.file(&aside), tail, "killed at step {step}");
    }
}

#[test]
fn a_log_without_segments_survives_the_deletion_of_its_directory() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(small());
    log.make_dir().unwrap();
    disk.delete(&log.dir);
    assert_eq!(offsets(append(&mut log, &batch(3))), (0, 3));
    node.stop(log);
    assert_eq!(node.open(small()).end(), Offset(3));
}

#[test]
fn a_corrupt_last_header_does_not_split_a_hole() {
    let disk = FaultDisk::new(1);
    let (mut node, config) = (Node::new(&disk), LogConfig { segment_bytes: 1, ..config(true) });
    let mut log = node.open(config);
    (0..2).for_each(|_| _ = append(&mut log, &batch(4)).unwrap());
    sync(&mut log, SyncScope::Checkpoint);
    node.stop(log);
    disk.flip_bit(&node.path(&segment_name(Offset::ZERO)), protocol::records::batch::LAST_OFFSET_DELTA_AT + 3, 1);
    unlink(&node, |name| name == FILE_NAME);
    assert_eq!(holes(&open_replicated(&mut node, config)), [(Offset(0), Offset(4))]);
}

#[test]
fn a_truncation_survives_bad_sectors_in_an_earlier_segment() {
    let disk = FaultDisk::new(1);
    let (node, mut log) = filled(&disk, false);
    unlink(&node, |name| name.ends_with(".snapshot"));
    disk.add_bad_sectors(&node.path(&segment_name(Offset::ZERO)), 100..200);
    log.truncate_to(log.end().plus(-1)).unwrap();
    assert!(log.needs_repair() && log.has_stale_producers());
}

#[test]
fn producer_state_that_has_missed_a_hole_stays_stale_after_a_kill() {
    let disk = FaultDisk::new(1);
    let (mut node, log) = filled(&disk, false);
    let second = log.segment_bases().nth(1).unwrap();
    node.stop(log);
    delete_segment(&node, second);
    unlink(&node, |name| name.ends_with(".snapshot") || name == crate::producer_state::OWN_FILE_NAME);
    for start in 0..2 {
        assert!(node.open(config(false)).has_stale_producers(), "start {start}");
        disk.kill();
    }
}

/// Fills the first hole with the batches of `copy` that are among `offsets`.
fn repair_part(log: &mut Log, copy: &Batches, offsets: OffsetRange) {
    let NextRepair::Job(mut repair) = log.next_repair(Offset::ZERO, NOW).unwrap() else { panic!("no repair") };
    for (offsets, bytes) in copy.iter().filter(|(batch, _)| offsets.contains(&batch.start)) {
        repair.add(offsets.clone(), bytes, (Offset::ZERO, Offset::ZERO)).unwrap();
    }
    assert!(log.begin_repair(&mut repair).unwrap());
    let group = repair.write(&mut |_| true).unwrap();
    let Installed::Swap(swap) = log.install_repair(&repair, group) else { panic!("no swap") };
    _ = swap.run().unwrap();
    log.swapped(&swap, Ok(())).unwrap();
}

/// A stopped log with two segments of four batches, whose first segment is deleted. Also returns its batches.
fn without_first_segment(disk: &FaultDisk, timestamps: [i64; 8]) -> (Node, Batches) {
    let mut node = Node::new(disk);
    let mut log = node.open(LogConfig::default());
    for segment in timestamps.chunks(4) {
        segment.iter().for_each(|timestamp| _ = append(&mut log, &batch_at(&[*timestamp])).unwrap());
        log.roll(log.end(), NOW).unwrap();
    }
    sync(&mut log, SyncScope::Checkpoint);
    let batches = content(&node, &mut log).batches;
    node.stop(log);
    delete_segment(&node, Offset::ZERO);
    (node, batches)
}

#[test]
fn the_hole_that_a_repair_leaves_anchors_the_batches_before_it_after_every_restart() {
    let disk = FaultDisk::new(1);
    let (mut node, batches) = without_first_segment(&disk, [1; 8]);
    let mut log = open_replicated(&mut node, LogConfig::default());
    repair_part(&mut log, &batches, Offset(0)..Offset(3));
    node.stop(log);
    disk.overwrite(&node.path(&segment_name(Offset::ZERO)), 8, &[0; 16]);
    for _ in 0..2 {
        let mut log = open_replicated(&mut node, LogConfig::default());
        assert_eq!(content(&node, &mut log).holes, [Offset(0)..Offset(1), Offset(3)..Offset(4)]);
        log.list_update().save().unwrap();
    }
}

#[test]
fn trimmed_offsets_that_a_repair_skips_are_a_hole_again_if_the_start_moves_back() {
    let (mut node, batches) = without_first_segment(&FaultDisk::new(1), [1; 8]);
    let mut log = open_replicated(&mut node, LogConfig::default());
    log.advance_start(Offset(2)).unwrap();
    repair_part(&mut log, &batches, Offset(2)..Offset(4));
    assert!(!log.needs_repair());
    drop(log);
    assert_eq!(holes(&open_replicated(&mut node, LogConfig::default())), [(Offset(0), Offset(2))]);
}

#[test]
fn a_search_by_time_passes_a_hole_only_if_its_timestamps_are_known_to_be_earlier() {
    for (loses_list, is_repaired_in_part) in [(false, false), (true, false), (false, true), (true, true)] {
        let (mut node, batches) = without_first_segment(&FaultDisk::new(1), [1, 2, 3, 50, 5, 6, 60, 70]);
        unlink(&node, |name| loses_list && name == FILE_NAME);
        let mut log = open_replicated(&mut node, LogConfig::default());
        if is_repaired_in_part {
            repair_part(&mut log, &batches, Offset(0)..Offset(2));
        }
        let search = |timestamp| log.offset_for_timestamp(Timestamp(timestamp)).map(|found| found.unwrap().offset);
        assert!(matches!(search(50), Err(ReadError::Damaged(_))), "{loses_list} {is_repaired_in_part}");
        assert_eq!(search(65).ok(), (!loses_list && !is_repaired_in_part).then_some(Offset(7)));
    }
}

#[test]
fn a_transaction_index_that_a_repair_left_stale_is_rebuilt_without_the_current_list() {
    for is_restored in [false, true] {
        let (mut node, mut log) = filled(&FaultDisk::new(1), false);
        let (before, second) = (content(&node, &mut log), log.segment_bases().nth(1).unwrap());
        node.stop(log);
        let backup = node.file(FILE_NAME);
        delete_segment(&node, Offset::ZERO);
        let mut log = open_replicated(&mut node, small());
        repair_part(&mut log, &before.batches, Offset::ZERO..second);
        drop(log);
        unlink(&node, |name| name == FILE_NAME);
        if is_restored {
            write_file(&*node.disk, &node.path(FILE_NAME), &backup).unwrap();
        }
        let mut log = open_replicated(&mut node, small());
        assert_eq!(content(&node, &mut log), before, "restored: {is_restored}");
    }
}

#[test]
fn a_deleted_segment_after_corrupt_batches_of_a_compacted_log_stays_a_hole() {
    let config = LogConfig { segment_bytes: 4 * batch(1).len() as u32, compact: true, ..LogConfig::default() };
    let size = batch(1).len();
    // A leader epoch, a length and a payload in every combination of the first three batches.
    for faults in (0..27).map(|case| [case % 3, case / 3 % 3, case / 9].map(|kind| [15, 11, size - 1][kind])) {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(config);
        (0..13).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
        sync(&mut log, SyncScope::Checkpoint);
        node.stop(log);
        delete_segment(&node, Offset(4));
        unlink(&node, |name| name == FILE_NAME || name.ends_with("index"));
        for (at, byte) in faults.into_iter().enumerate() {
            disk.flip_bit(&node.path(&segment_name(Offset::ZERO)), at * size + byte, 2);
        }
        for start in 0..3 {
            let log = open_replicated(&mut node, config);
            let is_missing = |&(from, to): &(Offset, Offset)| from <= Offset(4) && to == Offset(8);
            assert!(holes(&log).iter().any(is_missing), "{faults:?}, start {start}: {:?}", holes(&log));
            node.stop(log);
        }
    }
}

#[test]
fn a_batch_that_has_moved_to_the_recovery_point_does_not_end_a_hole() {
    let (config, size) = (LogConfig { compact: true, ..LogConfig::default() }, batch(1).len());
    // The payload or the leader epoch of the first batch.
    for byte in [size - 1, 15] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(config);
        (0..3).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
        sync(&mut log, SyncScope::Checkpoint);
        node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
        drop(log);
        unlink(&node, |name| name.ends_with("index"));
        // The other two batches move to the offsets 3 and 34.
        for (byte, bit) in [(byte, 2), (size + 7, 1), (2 * size + 7, 5)] {
            disk.flip_bit(&node.path(&segment_name(Offset::ZERO)), byte, bit);
        }
        assert!(lost_end(&mut node, config).end <= Offset(1), "byte {byte}");
    }
}
