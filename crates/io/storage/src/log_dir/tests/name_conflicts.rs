//! Topic names that differ only in case, on a case-insensitive file system.

use super::*;

const LOWER: (&str, Uuid) = ("orders", Uuid([5; 16]));
const UPPER: (&str, Uuid) = ("Orders", Uuid([6; 16]));

fn case_insensitive() -> (FaultDisk, LogDir) {
    let disk = formatted(1);
    disk.ignore_case();
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    (disk, dir)
}

fn open_topic(dir: &LogDir, (name, id): (&str, Uuid), index: i32) -> Result<Log, OpenError> {
    dir.open_log(&TopicPartition::new(name, index), id, LogConfig::default(), NOW).map(|(log, _)| log)
}

fn with_record(dir: &LogDir, topic: (&str, Uuid), index: i32) -> Log {
    let mut log = open_topic(dir, topic, index).unwrap();
    assert!(append(&mut log) && sync(&mut log));
    log
}

#[track_caller]
fn assert_conflict<T>(result: Result<T, impl ToString>) {
    let message = result.err().expect("the name is taken").to_string();
    assert!(["Orders-0", "orders-0", "case-insensitive"].iter().all(|part| message.contains(part)), "{message}");
}

#[test]
fn only_the_new_partition_fails() {
    let (disk, dir) = case_insensitive();
    let mut first = with_record(&dir, LOWER, 0);
    let before = disk.digest();
    assert_conflict(open_topic(&dir, UPPER, 0));
    assert!(dir.delete_closed(&TopicPartition::new(UPPER.0, 0), Uuid([9; 16])).unwrap().is_none());
    assert_eq!(disk.digest(), before);
    assert!(append(&mut first) && sync(&mut first));
    with_record(&dir, UPPER, 1);
}

#[test]
fn an_empty_log_reserves_its_directory_name() {
    let (_disk, dir) = case_insensitive();
    let mut first = open_topic(&dir, LOWER, 0).unwrap();
    assert_conflict(open_topic(&dir, UPPER, 0));
    assert!(append(&mut first));
}

#[test]
fn a_directory_keeps_its_owner_after_a_restart() {
    let (disk, dir) = case_insensitive();
    with_record(&dir, LOWER, 0);
    disk.crash();
    let dir = restarted(&disk);
    assert_conflict(open_topic(&dir, UPPER, 0));
    assert_eq!(open_topic(&dir, LOWER, 0).unwrap().end(), Offset(1));
}

#[test]
fn a_move_between_log_directories_needs_the_name_too() {
    let (disk, dir) = case_insensitive();
    let make_future =
        |(name, id): (&str, Uuid), index| dir.make_future(&TopicPartition::new(name, index), id, Uuid([9; 16]));
    with_record(&dir, UPPER, 1);
    assert!(make_future(LOWER, 1).is_err());
    assert_eq!(dir.offline(), None);

    make_future(LOWER, 0).unwrap();
    assert_conflict(open_topic(&dir, UPPER, 0));
    disk.kill();
    assert_conflict(open_topic(&restarted(&disk), UPPER, 0));
}

#[test]
fn a_deleted_topic_frees_the_name_and_leaves_no_records_in_the_journal() {
    let (disk, dir) = case_insensitive();
    let mut deleted = with_record(&dir, LOWER, 0);
    assert!(append(&mut deleted));
    sync_in_journal(&mut deleted);
    deleted.delete(Uuid([9; 16])).unwrap();
    with_record(&dir, UPPER, 0);
    disk.crash();
    assert_eq!(open_topic(&restarted(&disk), UPPER, 0).unwrap().end(), Offset(1));
}

#[test]
fn a_case_sensitive_file_system_holds_both() {
    let dir = open(&formatted(1));
    dir.begin(None, Uuid([1; 16])).unwrap();
    let logs = [LOWER, UPPER].map(|topic| with_record(&dir, topic, 0));
    assert_eq!(logs.map(|log| log.end()), [Offset(1); 2]);
}

#[test]
fn a_restore_does_not_merge_two_partitions() {
    let make_both = |disk: &FaultDisk| {
        let mut dirs = NewPartitionDirs::default();
        dirs.make(disk, Path::new(ROOT), &TopicPartition::new(LOWER.0, 0)).unwrap();
        dirs.make(disk, Path::new(ROOT), &TopicPartition::new(UPPER.0, 0))
    };
    make_both(&formatted(1)).unwrap();
    assert_conflict(make_both(&case_insensitive().0));
}
