//! Restores a partition's directory from a backup, or loses the files that record its leader epochs.

use protocol::records::batch::patch_placement;

use super::{
    lost_files::{accept, segment_name},
    repair::{Batches, NOTHING, append_rounds, compact, config, content, filled, repair},
    segment_list::{delete_segment, holes, open_replicated},
    *,
};
use crate::{Flaw, epochs, segment_list};

type Backup = Vec<(PathBuf, Vec<u8>)>;

fn back_up(node: &Node) -> Backup {
    node.files().iter().map(|name| (node.path(name), node.file(name))).collect()
}

fn restore(node: &Node, backup: &Backup) {
    backup.iter().for_each(|(path, bytes)| drop(write_file(&*node.disk, path, bytes).unwrap()));
}

/// Appends one batch of each epoch, as a follower does.
fn fetch(log: &mut Log, epochs: &[i32]) {
    fetch_batches(log, epochs, &batch(1));
}

fn fetch_batches(log: &mut Log, epochs: &[i32], batch: &[u8]) {
    for epoch in epochs {
        let mut bytes = batch.to_vec();
        patch_placement(&mut bytes, log.end(), LeaderEpoch(*epoch));
        log.append_as_follower(&bytes, NOW).unwrap();
    }
    sync(log, SyncScope::Checkpoint);
}

fn save_recovery_point(node: &Node) {
    node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
}

fn open_accepting_loss(node: &mut Node, config: LogConfig) -> Log {
    node.dir = None;
    let open = |dir: &LogDir| dir.open_replicated_log(&partition(), TOPIC_ID, config, NOW);
    let mut opened = open(node.start());
    // Removing the end can uncover a hole before it.
    for _ in 0..2 {
        if let Err(OpenError::LostEnd(lost)) = opened {
            accept(node, lost);
            opened = open(node.dir.as_ref().unwrap());
        }
    }
    opened.unwrap().0
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Stop,
    KillAfterCheckpoint,
    KillBeforeCheckpoint,
}

#[test]
fn truncated_records_do_not_return_with_a_backup() {
    let size = batch(1).len() as u32;
    // The records that replace them may have a lower epoch, and may be fewer or more.
    for replacement in [&[1][..], &[1, 1, 1, 1, 1], &[4], &[4, 4, 4, 4, 4]] {
        for ending in [Ending::Stop, Ending::KillAfterCheckpoint, Ending::KillBeforeCheckpoint] {
            for (per_segment, is_copied_over) in [(2, false), (2, true), (100, false), (100, true)] {
                let case = format!("{replacement:?}, {ending:?}, {per_segment} batches, copied over: {is_copied_over}");
                let config = LogConfig { segment_bytes: per_segment * size, ..LogConfig::default() };
                let mut node = Node::new(&FaultDisk::new(1));
                let mut log = node.open(config);
                fetch(&mut log, &[1, 1, 1, 3, 3, 3]);
                let backup = back_up(&node);
                log.truncate_to(Offset(3)).unwrap();
                fetch(&mut log, replacement);
                let current = content(&node, &mut log).batches;
                match ending {
                    Ending::Stop => node.stop(log),
                    Ending::KillAfterCheckpoint => save_recovery_point(&node),
                    Ending::KillBeforeCheckpoint => {}
                }
                unlink(&node, |_| !is_copied_over);
                restore(&node, &backup);

                for _ in 0..2 {
                    let mut log = open_accepting_loss(&mut node, config);
                    let served = content(&node, &mut log).batches;
                    assert!(served.starts_with(&current[..3]), "{case}");
                    assert!(served.iter().all(|batch| current.contains(batch)), "{case}");
                    assert_ne!(log.epochs().latest(), Some(LeaderEpoch(3)), "{case}");
                }
            }
        }
    }
}

#[test]
fn a_backup_from_before_the_log_was_emptied_is_not_joined_to_later_segments() {
    let config = LogConfig { segment_bytes: 2 * batch(1).len() as u32, ..LogConfig::default() };
    for (earlier_truncations, restarts) in (0..3).flat_map(|count| [(count, false), (count, true)]) {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(config);
        for _ in 0..earlier_truncations {
            fetch(&mut log, &[3, 3]);
            log.truncate_to(log.end().plus(-1)).unwrap();
        }
        fetch(&mut log, &[3, 3, 3]);
        let backup = back_up(&node);
        log.truncate_fully(Offset::ZERO, NOW).unwrap();
        if restarts {
            log = open_accepting_loss(&mut node, config);
        }
        fetch(&mut log, &[4; 9]);
        let current = content(&node, &mut log).batches;
        // The broker is killed before its next checkpoint, so only the truncation count can reveal the backup.
        restore(&node, &backup);

        let mut log = open_accepting_loss(&mut node, config);
        let served = content(&node, &mut log).batches;
        assert!(served.iter().all(|batch| current.contains(batch)), "{earlier_truncations} truncations, {restarts}");
    }
}

#[test]
fn a_backup_from_before_a_move_and_a_truncation_is_not_joined_to_later_segments() {
    for moves_empty in [false, true] {
        let config = LogConfig { segment_bytes: 2 * batch(1).len() as u32, ..LogConfig::default() };
        let mut source = Node::new(&FaultDisk::new(1));
        let mut target = Node::on(source.disk.clone(), Path::new("/other"));
        let mut log = source.open(config);
        fetch(&mut log, &[3, 3]);
        log.truncate_to(Offset(1)).unwrap();
        fetch(&mut log, &[3, 3, 3]);
        let backup = source.files().iter().map(|name| (target.path(name), source.file(name))).collect();

        if moves_empty {
            log.truncate_fully(Offset::ZERO, NOW).unwrap();
        }
        log.begin_move();
        let dir = target.start();
        dir.make_future(&partition(), TOPIC_ID, Uuid::ONE).unwrap();
        let mut future = dir.future_log(&partition(), TOPIC_ID, &config, Uuid::ONE, NOW).unwrap();
        while !log.prepare_switch(&mut future, NOW).unwrap() {
            let step = log.copy_step(&mut future, 1).unwrap();
            future.apply(step, NOW).unwrap();
        }
        future.settle().unwrap();
        log.switch(future, NOW).unwrap().run();
        log.switched().unwrap();
        if moves_empty {
            log = open_accepting_loss(&mut target, config);
        } else {
            log.truncate_fully(Offset::ZERO, NOW).unwrap();
        }
        fetch(&mut log, &[4; 9]);
        let current = content(&target, &mut log).batches;
        restore(&target, &backup);

        let mut log = open_accepting_loss(&mut target, config);
        assert!(content(&target, &mut log).batches.iter().all(|batch| current.contains(batch)), "{moves_empty}");
    }
}

#[test]
fn truncated_batches_of_a_backup_are_repaired_although_they_have_other_boundaries() {
    let is_list = |name: &str| name == segment_list::FILE_NAME;
    for (truncated, replacing) in [(2, 3), (3, 2), (5, 2)] {
        for (count, loses_list, compact) in (0..8).map(|it| ([3, 12][it & 1], it & 2 > 0, it & 4 > 0)) {
            let case = format!("{truncated} and {count} × {replacing} records, {loses_list}, {compact}");
            let config = LogConfig { segment_bytes: 2 * batch(5).len() as u32, compact, ..LogConfig::default() };
            let mut node = Node::new(&FaultDisk::new(1));
            let mut log = node.open(config);
            fetch(&mut log, &[1; 3]);
            fetch_batches(&mut log, &[3; 7], &batch(truncated));
            let backup = back_up(&node);
            log.truncate_to(Offset(3)).unwrap();
            fetch_batches(&mut log, &vec![4; count], &batch(replacing));
            let current = content(&node, &mut log).batches;
            node.stop(log);
            restore(&node, &backup);
            unlink(&node, |name| loses_list && is_list(name));

            drop(open_accepting_loss(&mut node, config));
            let mut log = open_accepting_loss(&mut node, config);
            repair(&mut log, &current, &(Offset::ZERO..Offset::ZERO), false);
            let expected = current.iter().filter(|(offsets, _)| offsets.start < log.end());
            assert_eq!(expected.cloned().collect::<Vec<_>>(), content(&node, &mut log).batches, "{case}");
            assert!(!log.needs_repair(), "{case}");
        }
    }
}

fn batch_of(keys: &[u32]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::default());
    keys.iter().for_each(|key| builder.append(NOW, Some(&key.to_be_bytes()), Some(b"value"), &[]));
    builder.build()
}

/// Writes into the existing file, as `cp` does.
fn overwrite_first_segment(node: &mut Node, mut log: Log, bytes: &[u8], is_running: bool) -> Log {
    let overwrite = |node: &Node| {
        let file = node.disk.open(&node.path(&segment_name(Offset::ZERO)), Open::Existing).unwrap();
        file.truncate(0).unwrap();
        file.write_at(0, &mut [std::io::IoSlice::new(bytes)]).unwrap();
    };
    if is_running {
        (0..2).for_each(|_| log.age_tail());
        overwrite(node);
        return log;
    }
    let config = log.config;
    node.stop(log);
    overwrite(node);
    node.open(config)
}

#[test]
fn a_compacted_segment_from_before_a_merge_does_not_pass_for_a_truncated_one() {
    // With and without index entries, and also as an incomplete copy.
    let cases = [(4096, 0), (4096, 5), (1, 0), (1, 5)];
    for ((index_interval_bytes, missing_bytes), is_running) in
        cases.into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let config = LogConfig { index_interval_bytes, segment_bytes: 1 << 20, ..config(true) };
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(config);
        // Compaction removes the key 0 from the first segment, and leaves no offset gap.
        for batches in [1..4, 4..12] {
            batches.for_each(|key| _ = append(&mut log, &batch_of(&[key, 0, 200 + key])).unwrap());
            log.roll(log.end(), NOW).unwrap();
        }
        sync(&mut log, SyncScope::Checkpoint);
        let older = node.file(&segment_name(Offset::ZERO));
        compact(&mut log);
        assert!(older.len() < node.file(&segment_name(Offset::ZERO)).len());
        let mut log = overwrite_first_segment(&mut node, log, &older[..older.len() - missing_bytes], is_running);
        let first = log.read(Offset::ZERO, 1, log.end(), true).ok().flatten();
        assert!(first.is_none_or(|read| !log.scrub_for_read(&read).unwrap().unwrap().verify()));
        assert_eq!(content(&node, &mut log).batches, [], "{index_interval_bytes}, {missing_bytes}, {is_running}");
    }
}

/// A log with one compacted segment, and the file of that segment from before the compaction.
fn compacted_once() -> (Node, Log, Vec<u8>) {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { index_interval_bytes: 4096, segment_bytes: 1 << 20, ..config(true) });
    (1..8).for_each(|key| _ = append(&mut log, &batch_of(&[key, 0, 200 + key])).unwrap());
    log.roll(log.end(), NOW).unwrap();
    sync(&mut log, SyncScope::Checkpoint);
    let older = node.file(&segment_name(Offset::ZERO));
    compact(&mut log);
    (node, log, older)
}

#[test]
fn a_segment_from_before_a_compaction_is_repaired_or_kept_whole_by_a_discard() {
    for (is_running, gives_up) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut node, mut log, older) = compacted_once();
        let current = content(&node, &mut log).batches;
        let mut log = overwrite_first_segment(&mut node, log, &older, is_running);
        assert_eq!(content(&node, &mut log).batches, [], "running: {is_running}");
        let lost = if gives_up { Offset::ZERO..log.end() } else { NOTHING };
        repair(&mut log, &current, &lost, gives_up);
        let bytes = |batches: Batches| batches.into_iter().flat_map(|(_, bytes)| bytes).collect::<Vec<_>>();
        let expected = if gives_up { older.clone() } else { bytes(current) };
        assert!(bytes(content(&node, &mut log).batches) == expected, "running: {is_running}, discard: {gives_up}");
        assert!(node.file(&format!("milena.corrupt-{:020}", 0)) == older, "running: {is_running}");
    }
}

#[test]
fn a_segment_that_is_overwritten_slowly_is_not_taken_for_an_empty_one() {
    let (mut node, log, older) = compacted_once();
    let mut log = overwrite_first_segment(&mut node, log, &[], true);
    assert_eq!(content(&node, &mut log).batches, []);
    let log = overwrite_first_segment(&mut node, log, &older, true);
    scrub_all(&log);
    assert_eq!(log.damage().into_iter().map(|hole| hole.flaw).collect::<Vec<_>>(), [Flaw::Replaced]);
}

#[test]
fn an_overwritten_segment_is_served_again_once_its_file_is_restored() {
    let (mut node, mut log, older) = compacted_once();
    let (before, file) = (content(&node, &mut log), node.file(&segment_name(Offset::ZERO)));
    let mut log = overwrite_first_segment(&mut node, log, &older, true);
    assert_eq!(content(&node, &mut log).batches, []);
    log.list_update().save().unwrap();
    let mut log = overwrite_first_segment(&mut node, log, &older, false);
    assert_eq!(content(&node, &mut log).batches, [], "after a restart");
    let mut log = overwrite_first_segment(&mut node, log, &file, false);
    assert_eq!(content(&node, &mut log), before);
}

#[test]
fn a_backup_from_before_the_first_compaction_is_compacted_from_its_start() {
    let (mut node, mut log) = filled(&FaultDisk::new(1), false);
    sync(&mut log, SyncScope::Checkpoint);
    node.stop(log);
    let backup = back_up(&node);
    let mut log = node.open(config(true));
    compact(&mut log);
    assert!(log.first_dirty() > Offset::ZERO);
    node.stop(log);
    unlink(&node, |_| true);
    restore(&node, &backup);
    assert_eq!(node.open(config(true)).first_dirty(), Offset::ZERO);
}

#[test]
fn a_corrupt_batch_does_not_take_along_the_next_one_whose_epoch_was_not_saved() {
    let (disk, config) = (FaultDisk::new(1), LogConfig::default());
    let mut node = Node::new(&disk);
    let mut log = node.open(config);
    fetch(&mut log, &[1, 1]);
    save_recovery_point(&node);
    fetch(&mut log, &[2]);
    drop(log);
    disk.kill();
    unlink(&node, |name| !name.ends_with(".log") && name != crate::PARTITION_METADATA);
    disk.flip_bit(&node.path(&segment_name(Offset::ZERO)), 2 * batch(1).len() - 1, 0);
    node.dir = None;
    let mut log = node.start().open_replicated_log(&partition(), TOPIC_ID, config, NOW).unwrap().0;
    (0..2).for_each(|_| log.age_tail());
    let found = content(&node, &mut log);
    assert_eq!((found.batches.len(), &found.holes[..]), (2, &[Offset(1)..Offset(2)][..]));
}

#[test]
fn a_corrupt_epoch_checkpoint_does_not_pass_for_a_backup() {
    let (mut node, config) = (Node::new(&FaultDisk::new(1)), LogConfig { segment_bytes: 1, ..LogConfig::default() });
    let mut log = node.open(config);
    fetch(&mut log, &[1; 6]);
    log.set_recovery_point(Offset(3));
    save_recovery_point(&node);
    drop(log);
    unlink(&node, |name| name == segment_list::FILE_NAME);
    write_file(&*node.disk, &node.path(epochs::FILE_NAME), b"0\n1\n5 0\n").unwrap();
    let log = open_replicated(&mut node, config);
    assert_eq!((log.end(), holes(&log)), (Offset(6), Vec::new()));
}

#[test]
fn leader_epochs_survive_the_loss_of_their_files_together_with_their_batches() {
    for is_clean in [false, true] {
        let disk = FaultDisk::new(1);
        let (mut node, config) = (Node::new(&disk), LogConfig { segment_bytes: 1, ..LogConfig::default() });
        let mut log = node.open(config);
        fetch(&mut log, &[1, 2, 2, 4, 5, 5, 5]);
        let expected = log.epochs().clone();
        if is_clean {
            node.stop(log)
        } else {
            save_recovery_point(&node)
        }
        (1..4).for_each(|base| delete_segment(&node, Offset(base)));
        unlink(&node, |name| [segment_list::FILE_NAME, epochs::FILE_NAME].contains(&name));
        disk.flip_bit(&node.path(&segment_name(Offset(4))), 15, 0);

        let log = open_replicated(&mut node, config);
        assert_eq!(log.epochs(), &expected);
        assert_eq!(holes(&log), [(Offset(1), Offset(5))]);
    }
}

#[test]
fn a_manifest_that_is_older_than_the_list_invents_no_holes() {
    let (mut node, config) = (Node::new(&FaultDisk::new(1)), LogConfig::default());
    let mut log = node.open(config);
    fetch(&mut log, &[1, 1]);
    save_recovery_point(&node);
    let path = node.root.join(crate::manifest::FILE_NAME);
    let manifest = read_file(&*node.disk, &path, u64::MAX).unwrap();
    fetch(&mut log, &[2, 2]);
    save_recovery_point(&node);
    drop(log);
    // A file-by-file copy of a running node.
    write_file(&*node.disk, &path, &manifest).unwrap();
    let mut log = open_replicated(&mut node, config);
    assert_eq!(content(&node, &mut log).batches.len(), 4);
}

#[test]
fn a_lost_end_knows_the_epoch_of_its_last_committed_record() {
    let (mut node, config) = (Node::new(&FaultDisk::new(1)), LogConfig::default());
    let mut log = node.open(config);
    fetch(&mut log, &[1, 2, 3]);
    node.dir.as_ref().unwrap().set_checkpoint(Checkpoint::HighWatermark, &partition(), Offset(2));
    node.stop(log);
    unlink(&node, |_| true);
    let dir = node.start();
    let Err(OpenError::LostEnd(lost)) = dir.open_replicated_log(&partition(), TOPIC_ID, config, NOW) else { panic!() };
    assert_eq!(dir.committed_before(&partition(), lost), (LeaderEpoch(2), Offset(2)));
}

#[test]
fn an_outdated_compacted_log_stays_clean_enough_to_exchange_records() {
    let (mut node, mut log) = filled(&FaultDisk::new(1), true);
    let list = node.file(segment_list::FILE_NAME);
    append_rounds(&mut log, 14..22);
    compact(&mut log);
    log.note_purged(log.first_dirty());
    node.stop(log);
    write_file(&*node.disk, &node.path(segment_list::FILE_NAME), &list).unwrap();
    let mut log = open_replicated(&mut node, config(true));
    assert!(log.first_dirty() >= log.purged_offset());
    assert!(content(&node, &mut log).batches.iter().all(|(offsets, _)| offsets.start >= log.purged_offset()));
}

#[test]
fn epochs_above_the_saved_recovery_point_survive_a_crash() {
    // A full disk defers the update of the list, and restoring the metadata lowers the epochs.
    for (is_deferred, later_epoch) in [(true, 7), (false, 3), (true, 3)] {
        let disk = FaultDisk::new(1);
        let (mut node, config) = (Node::new(&disk), LogConfig { segment_bytes: 1, ..LogConfig::default() });
        let mut log = node.open(config);
        fetch(&mut log, &[2, 2, 5]);
        save_recovery_point(&node);
        log.begin_epoch(LeaderEpoch(later_epoch));
        fetch(&mut log, &[later_epoch; 3]);
        if is_deferred {
            log.advance_start(Offset(1)).unwrap();
            let retired = log.retire_segments(NOW, log.end()).unwrap().unwrap();
            disk.fill_after(0, 2);
            retired.rename().unwrap();
            assert!(!node.files().contains(&segment_list::FILE_NAME.to_owned()));
        }
        let (before, epochs) = (content(&node, &mut log), log.epochs().clone());
        drop(log);
        let mut log = open_replicated(&mut node, config);
        assert_eq!((content(&node, &mut log), log.epochs()), (before, &epochs), "{is_deferred} {later_epoch}");
    }
}

#[test]
fn a_start_that_moves_back_finds_the_epochs_that_began_since_the_last_checkpoint() {
    let (mut node, config) = (Node::new(&FaultDisk::new(1)), LogConfig::default());
    let mut log = node.open(config);
    fetch(&mut log, &[1]);
    log.begin_epoch(LeaderEpoch(2));
    (0..3).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    let before = content(&node, &mut log);
    log.advance_start(Offset(3)).unwrap();
    sync(&mut log, SyncScope::Checkpoint);
    save_recovery_point(&node);
    drop(log);
    let mut log = open_replicated(&mut node, config);
    assert_eq!(content(&node, &mut log), before);
}

#[test]
fn a_deferred_list_does_not_bring_back_truncated_epochs() {
    for replacement in [1, 3] {
        let disk = FaultDisk::new(1);
        let (mut node, config) = (Node::new(&disk), LogConfig::default());
        let mut log = node.open(config);
        fetch(&mut log, &[1, 1, 2]);
        log.truncate_to(Offset(2 - i64::from(replacement == 3))).unwrap();
        let list = node.file(segment_list::FILE_NAME);
        fetch(&mut log, &[replacement; 2]);
        save_recovery_point(&node);
        append(&mut log, &batch(1)).unwrap();
        let before = content(&node, &mut log);
        drop(log);
        unlink(&node, |name| name == segment_list::FILE_NAME);
        write_file(&disk, &segment_list::path(&node.path(""), Some(Offset::ZERO)), &list).unwrap();
        let mut log = open_replicated(&mut node, config);
        assert_eq!(content(&node, &mut log), before, "epoch {replacement}");
    }
}

#[test]
fn an_unverifiable_end_is_removed_wherever_the_recovery_point_is() {
    for (recovery_point, emptied) in (1..6).flat_map(|point| [(point, None), (point, Some(point / 2 * 2))]) {
        let config = LogConfig { segment_bytes: 2 * batch(1).len() as u32, ..LogConfig::default() };
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(config);
        fetch(&mut log, &[1; 6]);
        log.roll(log.end(), NOW).unwrap();
        log.set_recovery_point(Offset(recovery_point));
        save_recovery_point(&node);
        drop(log);
        unlink(&node, |name| name == segment_list::FILE_NAME);
        write_file(&*node.disk, &node.path(epochs::FILE_NAME), b"0\n1\n5 0\n").unwrap();
        disk.flip_bit(&node.path(&segment_name(Offset::ZERO)), 15, 2);
        emptied.inspect(|base| drop(write_file(&*node.disk, &node.path(&segment_name(Offset(*base))), b"").unwrap()));
        let log = open_accepting_loss(&mut node, config);
        // The first batch has the wrong epoch.
        let end = Some(emptied.unwrap_or(recovery_point)).filter(|end| *end > 1).unwrap_or_default();
        assert_eq!(log.end(), Offset(end), "{recovery_point} {emptied:?}");
    }
}

#[test]
fn a_hole_above_the_recovery_point_leaves_the_other_epochs_verified() {
    let disk = FaultDisk::new(1);
    let (mut node, config) = (Node::new(&disk), LogConfig::default());
    let (mut log, size) = (node.open(config), batch(1).len());
    fetch(&mut log, &[1, 2]);
    save_recovery_point(&node);
    for epoch in [2, 3, 4, 4] {
        let mut bytes = batch(1);
        patch_placement(&mut bytes, log.end(), LeaderEpoch(epoch));
        log.append_as_follower(&bytes, NOW).unwrap();
    }
    let before = content(&node, &mut log);
    drop(log);
    let path = node.path(&segment_name(Offset::ZERO));
    // The only batch of an epoch that no file has recorded.
    disk.flip_bit(&path, 3 * size + 70, 0);
    let log = open_replicated(&mut node, config);
    node.stop(log);

    disk.flip_bit(&path, 15, 0);
    let mut log = open_replicated(&mut node, config);
    content(&node, &mut log);
    assert_eq!(holes(&log), [(Offset(0), Offset(1)), (Offset(3), Offset(4))]);
    repair(&mut log, &before.batches, &NOTHING, false);
    assert_eq!(content(&node, &mut log), before);
    assert_eq!(log.epoch_trust, Default::default());
}

#[test]
fn the_epochs_of_a_log_that_was_killed_before_its_first_sync_are_verified() {
    let disk = FaultDisk::new(1);
    let (mut node, config) = (Node::new(&disk), LogConfig::default());
    let mut log = node.open(config);
    let mut bytes = batch(1);
    patch_placement(&mut bytes, Offset::ZERO, LeaderEpoch(1));
    log.append_as_follower(&bytes, NOW).unwrap();
    drop(log);
    let mut log = open_replicated(&mut node, config);
    disk.flip_bit(&node.path(&segment_name(Offset::ZERO)), 15, 0);
    assert_eq!(content(&node, &mut log).holes, [Offset(0)..Offset(1)]);
}
