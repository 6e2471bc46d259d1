//! A topic is deleted, and another one is created with the same name.

use super::*;

#[test]
fn the_name_of_a_directory_that_is_set_aside_is_free_for_another_topic() {
    let disk = formatted(1);
    let other = |dir: &LogDir| dir.open_log(&partition(0), Uuid([6; 16]), LogConfig::default(), NOW);
    {
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        assert!(append(&mut log) && append(&mut log));
        log.advance_start(Offset(1)).unwrap();
        dir.save_checkpoint(Checkpoint::LogStart).unwrap();
    }
    disk.kill();
    let dir = restarted(&disk);
    assert!(matches!(other(&dir), Err(OpenError::OtherTopic { .. })));
    let aside = dir.set_aside(&partition(0), Uuid([3; 16])).unwrap();
    assert!(disk.list(&aside).is_ok_and(|files| !files.is_empty()), "nothing is removed");
    drop(dir);
    disk.kill();
    let dir = open(&disk);
    dir.begin(Some(Uuid([2; 16])), Uuid([3; 16])).unwrap();
    let (log, _) = other(&dir).unwrap();
    assert_eq!((log.start(), log.end()), (Offset(0), Offset(0)), "its checkpoints went with it");
}

#[test]
fn the_checkpoints_of_a_removed_partition_say_nothing_about_the_next_of_its_name() {
    let disk = formatted(1);
    {
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        assert!(append(&mut log) && append(&mut log));
        log.advance_start(Offset(1)).unwrap();
        dir.save_checkpoint(Checkpoint::LogStart).unwrap();
        // The node dies before it saves the checkpoints again.
        log.delete(Uuid([9; 16])).unwrap();
    }
    for run in 2..=3 {
        disk.kill();
        let dir = open(&disk);
        dir.begin(Some(Uuid([run - 1; 16])), Uuid([run; 16])).unwrap();
        let (mut log, _) = dir.open_log(&partition(0), Uuid([6; 16]), LogConfig::default(), NOW).unwrap();
        assert_eq!(log.start(), Offset(0));
        assert!(append(&mut log));
    }
}

#[test]
fn the_records_of_a_deleted_topic_do_not_come_back_in_the_next_of_its_name() {
    for seed in 0..100 {
        let disk = formatted(seed);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let next = |dir: &LogDir| dir.open_log(&partition(0), Uuid([6; 16]), LogConfig::default(), NOW);
        let mut log = open_log(&dir, 0).unwrap();
        assert!(append(&mut log) && append(&mut log));
        // Syncing the next partition also makes this directory's name durable, but nothing in it.
        let mut beside = open_log(&dir, 1).unwrap();
        assert!(append(&mut beside) && sync(&mut beside));
        log.delete(Uuid([9; 16])).unwrap();
        let mut log = next(&dir).unwrap().0;
        assert!(seed % 2 == 0 || append(&mut log));
        disk.crash();
        let dir = restarted(&disk);
        // If the log opens, it must not contain records of the deleted topic.
        if let Ok((log, _)) = next(&dir) {
            assert!(log.end() <= Offset((seed % 2) as i64), "seed {seed}");
        }
    }
}

#[test]
fn what_an_earlier_topic_of_the_name_left_is_no_holding_of_the_next() {
    let disk = formatted(1);
    {
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        assert!(append(&mut log) && sync(&mut log));
    }
    let holdings = |run: u8| {
        disk.kill();
        let dir = open(&disk);
        dir.begin(Some(Uuid([run - 1; 16])), Uuid([run; 16])).unwrap();
        [5, 6].map(|topic| dir.holding(&partition(0), Uuid([topic; 16])))
    };
    assert_eq!(holdings(2), [Holding::Directory, Holding::Nothing]);
    disk.rename(&Path::new(ROOT).join("t-0"), &Path::new(ROOT).join("gone")).unwrap();
    assert_eq!(holdings(3), [Holding::Missing, Holding::Nothing]);
}

#[test]
fn a_deleted_replica_is_not_missed_after_a_checkpoint_and_a_power_failure() {
    for seed in 0..20 {
        let disk = formatted(seed);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        assert!(append(&mut log) && sync(&mut log));
        dir.save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
        log.delete(Uuid([9; 16])).unwrap();
        dir.save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
        disk.crash();
        assert_eq!(restarted(&disk).holding(&partition(0), Uuid([5; 16])), Holding::Nothing, "seed {seed}");
    }
}

#[test]
fn synced_records_of_a_recreated_topic_survive_a_power_failure() {
    let removals: [fn(&FaultDisk, &LogDir, Log); 3] = [
        |_, _, mut log| drop(log.delete(Uuid([9; 16])).unwrap()),
        |_, dir, _| drop(dir.set_aside(&partition(0), Uuid([9; 16])).unwrap()),
        // The manifest has no space for the deletion.
        |disk, dir, mut log| {
            disk.fill_after(0, 2);
            log.delete(Uuid([9; 16])).unwrap();
            dir.look_at_space(0).unwrap();
        },
    ];
    for (seed, remove) in (0..90).zip(removals.into_iter().cycle()) {
        let disk = formatted(seed);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        assert!(append(&mut log) && sync(&mut log));
        Checkpoint::ALL.into_iter().for_each(|kind| dir.save_checkpoint(kind).unwrap());
        remove(&disk, &dir, log);

        let recreated = |dir: &LogDir| dir.open_log(&partition(0), Uuid([6; 16]), LogConfig::default(), NOW);
        let mut log = recreated(&dir).unwrap().0;
        assert!(append(&mut log) && append(&mut log) && sync(&mut log));
        disk.crash();
        let dir = restarted(&disk);
        assert_eq!(dir.holding(&partition(0), Uuid([6; 16])), Holding::Directory, "seed {seed}");
        assert_eq!(recreated(&dir).unwrap().0.end(), Offset(2), "seed {seed}");
    }
}
