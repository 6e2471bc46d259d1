//! Cleanings that do not reach their end: because of the disk, a crash, or a log that changed or was deleted meanwhile.

use super::*;
use crate::CleanError;

#[test]
fn a_damaged_batch_is_never_copied() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(config());
    let mut model = Model::default();
    for key in [1, 1, 2] {
        append_model(&mut log, &mut model, 0, &[(key, false)]);
    }
    roll(&mut log);
    sync(&mut log, SyncScope::Records);
    disk.flip_bit(&node.path("00000000000000000000.log"), 90, 3);
    let mut job = log.clean_job(NOW, Offset(3), limits(9)).unwrap().unwrap();
    let error = job.prepare(&mut |_| true).unwrap_err();
    assert!(matches!(&error, CleanError::Unreadable(found) if found.base == Offset(0)), "{error:?}");
    drop(job);
    assert_eq!(log.segment_bases().len(), 2);
    assert!(!node.files().iter().any(|name| name.ends_with(".cleaned")));
}

#[test]
fn a_full_disk_ends_a_cleaning_and_the_next_one_goes_on() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(config());
    let mut model = Model::default();
    for i in 0..40u8 {
        append_model(&mut log, &mut model, 0, &[(i % 30, false)]);
    }
    roll(&mut log);
    sync(&mut log, SyncScope::Records);
    disk.set_capacity(0);
    let error = clean_with(&mut log, NOW, limits(99), |_| ()).unwrap_err();
    assert_eq!(error, CleanError::DiskFull.to_string());
    assert!(!node.files().iter().any(|name| name.ends_with(".cleaned")), "{:?}", node.files());
    model.check(&log);
    disk.set_capacity(u64::MAX);
    clean(&mut log, NOW);
    assert_eq!(records_of(&log).len(), 30);
}

#[test]
fn what_apache_kafka_left_in_the_middle_of_a_compaction_is_brought_to_its_end_or_its_beginning() {
    let make = |name: &str, files: &[(&str, &str)]| {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(config());
        for value in ["1", "2", "3"] {
            append(&mut log, &keyed(&[("a", Some(value))])).unwrap();
            roll(&mut log);
        }
        append(&mut log, &keyed(&[("b", Some("4"))])).unwrap();
        node.stop(log);
        run_earlier_release(&node);
        let mut cleaned = BatchBuilder::new(Compression::NONE).base_offset(Offset(2)).leader_epoch(EPOCH);
        cleaned.append(NOW, Some(b"a"), Some(b"3"), &[]);
        let cleaned = cleaned.build();
        for (file, content) in files {
            let bytes = if *content == "cleaned" { &cleaned[..] } else { b"" };
            write_file(&*node.disk, &node.path(file), bytes).unwrap();
        }
        let log = node.open(config());
        assert!(!node.files().iter().any(|file| file.ends_with("swap") || file.ends_with("cleaned")), "{name}");
        let bases = log.segment_bases().map(|base| base.0).collect::<Vec<_>>();
        (bases, contents(&log).into_iter().map(|(offset, ..)| offset).collect::<Vec<_>>())
    };
    let log = "00000000000000000000.log";
    let with = |suffix: &str| format!("{log}{suffix}");
    assert_eq!(make("written", &[(&with(".cleaned"), "cleaned")]), (vec![0, 1, 2, 3], vec![0, 1, 2, 3]));
    assert_eq!(make("decided", &[(&with(".swap"), "cleaned")]), (vec![0, 3], vec![2, 3]));
    let later = "00000000000000000001.log.swap";
    let undecided = [(&*with(".cleaned"), "cleaned"), (later, "cleaned")];
    assert_eq!(make("a split that was not decided", &undecided), (vec![0, 1, 2, 3], vec![0, 1, 2, 3]));
    let index = [("00000000000000000000.index.swap", ""), ("00000000000000000000.timeindex.swap", "")];
    assert_eq!(make("an index that is left", &index), (vec![0, 1, 2, 3], vec![0, 1, 2, 3]));
}

#[test]
fn a_gap_is_no_damage_even_if_the_cleaning_died_and_the_log_is_not_compacted_any_more() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(config());
    let mut model = Model::default();
    for key in [5, 1, 2, 1, 2, 3] {
        append_model(&mut log, &mut model, 0, &[(key, false)]);
    }
    roll(&mut log);
    sync(&mut log, SyncScope::Records);
    let mut job = log.clean_job(NOW, Offset(6), limits(9)).unwrap().unwrap();
    job.prepare(&mut |_| true).unwrap();
    let group = job.next_group(&mut |_| true).unwrap().unwrap();
    let Installed::Swap(swap) = log.install(group) else { panic!("nothing has changed") };
    let _ = swap.run().unwrap();
    disk.crash();
    let log = node.open(LogConfig { compact: false, ..config() });
    assert_eq!(records_of(&log).iter().map(|record| record.offset).collect::<Vec<_>>(), [0, 3, 4, 5]);
}

#[test]
fn what_was_made_of_records_that_were_taken_back_is_thrown_away() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    for value in ["1", "2", "3"] {
        append(&mut log, &keyed(&[("a", Some(value))])).unwrap();
        roll(&mut log);
    }
    sync(&mut log, SyncScope::Records);
    let mut job = log.clean_job(NOW, Offset(3), limits(9)).unwrap().unwrap();
    job.prepare(&mut |_| true).unwrap();
    let group = job.next_group(&mut |_| true).unwrap().unwrap();
    // Other records replace them, with the same number of bytes.
    log.truncate_to(Offset(1)).unwrap();
    roll(&mut log);
    for value in ["7", "8"] {
        append(&mut log, &keyed(&[("a", Some(value))])).unwrap();
        roll(&mut log);
    }
    let Installed::Stale(group) = log.install(group) else { panic!("the log is another") };
    group.discard();
    assert_eq!(contents(&log), [(0, b'a', Some(1)), (1, b'a', Some(7)), (2, b'a', Some(8))]);
    assert!(!node.files().iter().any(|name| name.ends_with(".cleaned")));
    assert!(matches!(job.next_group(&mut |_| true), Ok(None) | Err(CleanError::Aborted)));
    let _ = log.clean_done(job);
    let cleaned = clean(&mut log, NOW);
    assert_eq!((cleaned.from, cleaned.to), (Offset(0), Offset(3)), "it was not cleaned");

    log.truncate_to(Offset(2)).unwrap();
    for value in ["9", "10"] {
        append(&mut log, &keyed(&[("a", Some(value))])).unwrap();
        roll(&mut log);
    }
    assert_eq!(clean(&mut log, NOW).from, Offset(2), "what is new there is not clean");
}

#[test]
fn a_deleted_log_is_not_touched_by_its_cleaning_any_more() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    let mut model = Model::default();
    for key in [1, 1] {
        append_model(&mut log, &mut model, 0, &[(key, false)]);
        roll(&mut log);
    }
    sync(&mut log, SyncScope::Records);
    let mut job = log.clean_job(NOW, Offset(2), limits(9)).unwrap().unwrap();
    job.prepare(&mut |_| true).unwrap();
    let group = job.next_group(&mut |_| true).unwrap().unwrap();
    let Installed::Swap(swap) = log.install(group) else { panic!("nothing has changed") };
    let _deleted = log.delete(Uuid::ONE).unwrap();
    let (mut again, _) = node.dir.as_ref().unwrap().open_log(&partition(), Uuid([8; 16]), config(), NOW).unwrap();
    append(&mut again, &keyed(&[("new", Some("1"))])).unwrap();
    assert!(swap.run().unwrap().is_none());
    assert_eq!(again.size(), keyed(&[("new", Some("1"))]).len() as u64);
    assert!(matches!(job.next_group(&mut |_| true), Ok(None) | Err(CleanError::Aborted)));
    assert_eq!(records_of(&again).len(), 1);
}

#[test]
fn a_topic_that_is_deleted_while_it_is_cleaned_is_no_fault_of_the_disks() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    for key in ["kept", "again", "again"] {
        append(&mut log, &keyed(&[(key, Some("value"))])).unwrap();
    }
    roll(&mut log);
    sync(&mut log, SyncScope::Records);
    let mut job = log.clean_job(NOW, Offset(3), limits(9)).unwrap().unwrap();
    job.prepare(&mut |_| true).unwrap();
    log.delete(Uuid::ONE).unwrap().expect("it had a directory").remove().unwrap();
    assert!(matches!(job.next_group(&mut |_| true), Err(CleanError::Aborted)));
}

#[test]
fn a_disk_that_fills_up_when_the_new_segments_are_written_stays_online() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(config());
    let mut model = Model::default();
    for key in [5, 1, 2, 1, 2, 3] {
        append_model(&mut log, &mut model, 0, &[(key, false)]);
    }
    roll(&mut log);
    sync(&mut log, SyncScope::Records);
    let fill = |log: &mut Log| {
        // Other logs change the checkpoints all the time.
        log.shared.set_checkpoint(Checkpoint::RecoveryPoint, &TopicPartition::new("other", 0), Some(Offset(1)));
        disk.set_capacity(0);
    };
    clean_with(&mut log, NOW, limits(9), fill).unwrap();
    assert!(log.is_usable());
    disk.set_capacity(u64::MAX);
    disk.crash();
    let log = node.open(LogConfig { compact: false, ..config() });
    assert_eq!(records_of(&log).iter().map(|record| record.offset).collect::<Vec<_>>(), [0, 3, 4, 5]);
}
