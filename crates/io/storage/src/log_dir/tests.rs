use protocol::{
    records::{BatchBuilder, Compression, RecordBatch},
    types::LeaderEpoch,
};

use super::*;
use crate::{AppendOrigin, SmallSync, StoppedLog, SyncScope, disk::FaultDisk, disk::FaultRule};

mod foreign_logs;
mod name_conflicts;
mod raw_tails;
mod reused_names;

const ROOT: &str = "/var/lib/milena";
const NOW: Timestamp = Timestamp(1_000_000);
const LIMITS: LogDirLimits = LogDirLimits {
    open_files: 10,
    files_of_readers: 10,
    journal_segments: journal::SEGMENTS_MAX,
    index_bytes: 1 << 16,
};

fn meta() -> MetaProperties {
    MetaProperties { cluster_id: "c".into(), node_id: BrokerId(1), directory_id: Some(Uuid::ONE) }
}

/// A disk with a formatted directory that is already durable.
fn formatted(seed: u64) -> FaultDisk {
    let disk = FaultDisk::new(seed);
    format(&disk, Path::new(ROOT), &meta()).unwrap();
    disk.file_system(Path::new("/")).unwrap().sync().unwrap();
    disk
}

fn try_open(disk: &FaultDisk, node: i32, cluster: &str) -> Result<LogDir, LogDirError> {
    LogDir::open(Arc::new(disk.clone()), Path::new(ROOT), BrokerId(node), Some(cluster), LIMITS)
}

fn open(disk: &FaultDisk) -> LogDir {
    try_open(disk, 1, "c").unwrap()
}

fn partition(number: i32) -> TopicPartition {
    TopicPartition::new("t", number)
}

/// The directory as incarnation 2 finds it after incarnation 1.
fn restarted(disk: &FaultDisk) -> LogDir {
    let dir = open(disk);
    dir.begin(Some(Uuid([1; 16])), Uuid([2; 16])).unwrap();
    dir
}

fn open_log(dir: &LogDir, number: i32) -> Result<Log, OpenError> {
    dir.open_log(&partition(number), Uuid([5; 16]), LogConfig::default(), NOW).map(|(log, _)| log)
}

fn append(log: &mut Log) -> bool {
    let mut builder = BatchBuilder::new(Compression::default());
    builder.append(NOW, None, Some(b"value"), &[]);
    let bytes = builder.build();
    log.append_as_leader(&[RecordBatch::new(&bytes).unwrap()], AppendOrigin::Client(None), LeaderEpoch(0), NOW)[0]
        .is_ok()
}

fn sync(log: &mut Log) -> bool {
    let Ok(Some(job)) = log.sync_job(SyncScope::Records) else { return false };
    let result = job.run();
    log.sync_done(&job, result).is_ok()
}

#[test]
fn a_log_in_an_old_copy_ends_at_a_gap_unless_another_program_may_have_made_it() {
    let (points, cleaner) = (Checkpoint::RecoveryPoint.file_name(), Checkpoint::Cleaner.file_name());
    let of_kafka = [(points, "0\n1\nt 0 2\n"), (cleaner, "0\n1\nt 0 3\n"), ("t-0/00000000000000000003.index", "")];
    for (written, end) in of_kafka.map(|file| (Some(file), 4)).into_iter().chain([(None, 2)]) {
        let disk = formatted(1);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let config = LogConfig { segment_bytes: 1, compact: true, ..LogConfig::default() };
        let open_log = |dir: &LogDir| dir.open_log(&partition(0), Uuid([5; 16]), config, NOW).unwrap().0;
        let mut log = open_log(&dir);
        assert!((0..4).all(|_| append(&mut log)));
        dir.write_checkpoint(Checkpoint::RecoveryPoint).unwrap();
        drop((log, dir));
        disk.kill();
        write_file(&disk, &Path::new(ROOT).join("t-0/00000000000000000002.log"), b"").unwrap();
        written.inspect(|(name, text)| _ = write_file(&disk, &Path::new(ROOT).join(name), text.as_bytes()).unwrap());
        let dir = open(&disk);
        assert!(!dir.begin(Some(Uuid([9; 16])), Uuid([2; 16])).unwrap());
        assert_eq!(open_log(&dir).end(), Offset(end), "{written:?}");
        drop(dir);
        disk.kill();
        let dir = open(&disk);
        assert!(dir.begin(Some(Uuid([2; 16])), Uuid([3; 16])).unwrap());
        assert_eq!(open_log(&dir).end(), Offset(end), "the next start, {written:?}");
    }
}

#[test]
fn a_directory_that_cannot_be_used_says_why() {
    let error = |result: Result<LogDir, LogDirError>| result.unwrap_err().to_string();
    let empty = FaultDisk::new(1);
    assert_eq!(error(try_open(&empty, 1, "c")), "/var/lib/milena is not formatted: it has no meta.properties");
    let disk = formatted(1);
    assert_eq!(error(try_open(&disk, 2, "c")), "/var/lib/milena belongs to node 1, not to node 2");
    assert_eq!(error(try_open(&disk, 1, "d")), "/var/lib/milena belongs to cluster c, not to cluster d");
    let first = open(&disk);
    assert_eq!(error(try_open(&disk, 1, "c")), "/var/lib/milena is in use by another node");
    drop(first);
    write_file(&disk, &Path::new(ROOT).join("meta.properties"), &[0xff, 0, 1]).unwrap();
    assert_eq!(error(try_open(&disk, 1, "c")), "/var/lib/milena/meta.properties: the file is not valid UTF-8");
}

#[test]
fn partitions_without_records_cost_no_directory() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let before = disk.changes();
    let logs: Vec<_> = (0..10_000).map(|number| open_log(&dir, number).unwrap()).collect();
    assert_eq!((logs.len(), disk.changes()), (10_000, before));
}

#[test]
fn a_log_begins_in_a_directory_that_holds_other_files_already() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let mut log = open_log(&dir, 0).unwrap();
    let beside = Path::new(ROOT).join(partition(0).to_string()).join("quorum-state");
    make_dirs(&disk, beside.parent().unwrap()).unwrap();
    write_file(&disk, &beside, b"{}").unwrap();
    assert!(append(&mut log) && sync(&mut log));
    disk.kill();
    let dir = open(&disk);
    assert_eq!(open_log(&dir, 0).unwrap().end(), Offset(1));
}

#[test]
fn our_files_count_only_if_the_last_registration_was_ours() {
    let disk = formatted(1);
    let ids = [Uuid([1; 16]), Uuid([2; 16]), Uuid([3; 16])];
    let begin = |last, next| {
        let dir = open(&disk);
        let trusted = dir.begin(last, next).unwrap();
        let lineage = dir.shared.lineage();
        disk.kill();
        (trusted, lineage.unwrap())
    };
    assert_eq!(begin(None, ids[0]), (false, ids[0]));
    assert_eq!(begin(Some(ids[0]), ids[1]), (true, ids[0]), "the lineage goes on");
    assert_eq!(begin(Some(ids[0]), ids[2]), (true, ids[0]), "incarnation 2 died before it registered");
    assert_eq!(begin(Some(Uuid([4; 16])), ids[1]), (false, ids[1]), "somebody else registered in between");
    assert_eq!(begin(Some(ids[1]), ids[0]), (true, ids[1]));
}

/// Like all other nodes, a broker learns of its registration from the metadata log. It may be killed before that.
#[test]
fn our_files_count_also_when_registrations_become_known_several_starts_later() {
    let disk = formatted(1);
    let id = |start: u8| Uuid([start; 16]);
    let begin = |last: Option<u8>, next| {
        let trusted = open(&disk).begin(last.map(id), id(next)).unwrap();
        disk.kill();
        trusted
    };
    assert!(!begin(None, 1));
    for (last, next) in [(1, 2), (1, 3), (1, 4), (2, 5), (4, 6), (4, 7), (7, 8)] {
        assert!(begin(Some(last), next), "{last} was the last known one");
    }
    assert!(!begin(Some(4), 9), "others have registered since");
}

#[test]
fn our_files_count_too_where_the_disk_was_away_for_some_starts() {
    let disk = formatted(1);
    let other = Path::new("/mnt/other");
    format(&disk, other, &MetaProperties { directory_id: Some(Uuid([2; 16])), ..meta() }).unwrap();
    let start = |last, incarnation, has_other: bool| {
        let metadata = open(&disk);
        metadata.begin(last, incarnation).unwrap();
        let trusted = has_other.then(|| {
            let dir = LogDir::open(Arc::new(disk.clone()), other, BrokerId(1), Some("c"), LIMITS).unwrap();
            dir.begin_beside(&metadata).unwrap()
        });
        disk.kill();
        trusted
    };
    let ids = [1, 2, 3, 4, 5].map(|id| Uuid([id; 16]));
    assert_eq!(start(None, ids[0], true), Some(false));
    start(Some(ids[0]), ids[1], false);
    start(Some(ids[1]), ids[2], false);
    assert_eq!(start(Some(ids[2]), ids[3], true), Some(true));
    start(Some(Uuid([9; 16])), ids[4], false);
    assert_eq!(start(Some(ids[4]), ids[0], true), Some(false), "somebody else registered in between");
}

#[test]
fn a_new_disk_stays_new_until_one_of_its_incarnations_has_registered() {
    let disk = formatted(1);
    // Incarnation 9 ran on the old disk. 1, 2, 4 and 5 end before they register.
    for (last, next, expected) in [(9, 1, false), (9, 2, false), (9, 3, false), (3, 4, true), (3, 5, true)] {
        let dir = open(&disk);
        dir.begin(Some(Uuid([last; 16])), Uuid([next; 16])).unwrap();
        assert_eq!(dir.has_registered_before(), expected, "incarnation {next}");
        disk.kill();
    }
}

#[test]
fn a_further_directory_that_is_full_at_the_start_opens_its_logs_once_there_is_room() {
    for crashes in [false, true] {
        let (home, disk) = (formatted(1), formatted(2));
        let start = |last: Option<u8>, next: u8| {
            let (metadata, dir) = (open(&home), open(&disk));
            metadata.begin(last.map(|last| Uuid([last; 16])), Uuid([next; 16])).unwrap();
            let trusted = dir.begin_beside(&metadata).unwrap();
            home.kill();
            (dir, trusted)
        };
        let (dir, _) = start(None, 1);
        for number in 0..2 {
            let mut log = open_log(&dir, number).unwrap();
            assert!(append(&mut log) && sync(&mut log));
        }
        disk.kill();
        disk.set_capacity(0);
        let (mut dir, trusted) = start(Some(1), 2);
        assert!(trusted && dir.offline().is_none());
        assert_eq!(dir.holding(&partition(0), Uuid([5; 16])), Holding::Directory);
        for number in [0, 2] {
            assert!(open_log(&dir, number).unwrap_err().is_full());
        }
        if let Some(deleted) = dir.delete_closed(&partition(1), Uuid([7; 16])).unwrap() {
            deleted.remove_gently(&|| true).unwrap();
        }
        disk.set_capacity(u64::MAX);
        if crashes {
            disk.crash();
            let (again, trusted) = start(Some(2), 3);
            assert!(trusted);
            dir = again;
        }
        dir.look_at_space(0).unwrap();
        assert_eq!(open_log(&dir, 0).unwrap().end(), Offset(1));
        let mut log = open_log(&dir, 2).unwrap();
        assert!(append(&mut log) && sync(&mut log));
        disk.crash();
        let (dir, trusted) = start(Some(2 + u8::from(crashes)), 4);
        assert!(trusted);
        assert_eq!([0, 2].map(|number| open_log(&dir, number).unwrap().end()), [Offset(1); 2]);
    }
}

#[test]
fn garbage_in_a_checkpoint_is_a_warning() {
    let disk = formatted(1);
    write_file(&disk, &Path::new(ROOT).join("log-start-offset-checkpoint"), b"0\n7\nx").unwrap();
    write_file(&disk, &Path::new(ROOT).join("recovery-point-offset-checkpoint"), b"0\n1\nt 0 7\n").unwrap();
    write_file(&disk, &Path::new(ROOT).join("milena.manifest"), b"nonsense").unwrap();
    let dir = open(&disk);
    assert!(matches!(dir.warnings(), [OpenWarning::Ignored { .. }]));
    assert_eq!(dir.checkpoint(Checkpoint::RecoveryPoint, &partition(0)), Some(Offset(7)));
    assert!(!dir.begin(Some(Uuid::ONE), Uuid([2; 16])).unwrap());
}

#[test]
fn many_logs_are_on_the_platter_after_a_clean_stop() {
    for seed in 0..20 {
        let disk = formatted(seed);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut logs: Vec<_> = (0..50).map(|number| open_log(&dir, number).unwrap()).collect();
        assert!(logs.iter_mut().take(40).all(append));
        let stopped = logs.iter_mut().map(|log| log.stop().unwrap()).collect();
        dir.close(stopped, 7).unwrap();
        disk.crash();
        let dir = open(&disk);
        assert_eq!(dir.clean_shutdown(), Some(CleanShutdown { broker_epoch: 7 }));
        assert!(dir.begin(Some(Uuid([1; 16])), Uuid([2; 16])).unwrap());
        for number in 0..50 {
            let log = open_log(&dir, number).unwrap();
            assert_eq!(log.end().0, i64::from(number < 40));
            assert_eq!(log.durable(), log.end());
        }
    }
}

/// One run of a node: a start, two records of which the first is synced, and a clean stop. The disk may stop it at any
/// point. Returns the number of acknowledged records, the number of durable records, and whether the node registered.
fn one_run(disk: &FaultDisk, last: Option<Uuid>, incarnation: Uuid) -> (i64, i64, bool) {
    let (mut written, mut synced) = (0, 0);
    let Ok(dir) = try_open(disk, 1, "c") else { return (written, synced, false) };
    if dir.begin(last, incarnation).is_err() {
        return (written, synced, false);
    }
    let Ok(mut log) = open_log(&dir, 0) else { return (written, synced, true) };
    for round in 0..2 {
        if append(&mut log) {
            written += 1;
            if round == 0 && sync(&mut log) {
                synced = written;
            }
        }
    }
    if dir.save_checkpoint(Checkpoint::RecoveryPoint).is_ok()
        && let Ok(stopped) = log.stop()
        && dir.close(vec![stopped], 1).is_ok()
    {
        synced = written;
    }
    (written, synced, true)
}

#[test]
fn a_node_may_die_at_any_change_of_the_disk_and_keeps_what_it_promised() {
    for crash in [false, true] {
        for stop_at in 0..70 {
            for seed in 0..if crash { 20 } else { 1 } {
                let disk = formatted(seed);
                let (mut safe, mut last) = (0, None);
                // The second run dies. The first prepares what it finds, and the third finds what it leaves.
                for run in 1..=3u8 {
                    if run == 2 {
                        disk.stop_after(stop_at);
                    }
                    let (written, synced, registered) = one_run(&disk, last, Uuid([run; 16]));
                    safe += if crash { synced } else { written };
                    last = if registered { Some(Uuid([run; 16])) } else { last };
                    if run == 2 {
                        if crash { disk.crash() } else { disk.kill() }
                    }
                    if run == 3 {
                        assert_eq!(synced, 2, "a whole disk serves, stop at {stop_at}, seed {seed}");
                    }
                }
                let dir = open(&disk);
                dir.begin(last, Uuid([9; 16])).unwrap();
                let end = open_log(&dir, 0).unwrap().end().0;
                assert!((safe..=6).contains(&end), "{safe} were safe, {end} are there, stop at {stop_at}, seed {seed}");
            }
        }
    }
}

#[test]
fn a_directory_that_was_formatted_survives_a_power_cut() {
    for seed in 0..20 {
        let disk = FaultDisk::new(seed);
        format(&disk, Path::new(ROOT), &meta()).unwrap();
        disk.crash();
        open(&disk);
    }
}

/// Stops more logs than are synced one by one.
fn stop_many(dir: &LogDir) -> Vec<StoppedLog> {
    dir.begin(None, Uuid([1; 16])).unwrap();
    let stopped = (0..40).map(|number| {
        let mut log = open_log(dir, number).unwrap();
        assert!(append(&mut log));
        log.stop().unwrap()
    });
    stopped.collect()
}

#[test]
fn a_stop_with_many_files_is_not_clean_if_the_system_has_lost_a_write_since_the_start() {
    let disk = formatted(1);
    let dir = open(&disk);
    let stopped = stop_many(&dir);
    // Another program has already learned of the lost write. The system reports it once to each open handle.
    let other = write_file(&disk, Path::new("/other"), b"abc").unwrap();
    disk.fail(FaultRule { operation: Some("sync"), path_contains: Some("/other".to_owned()), skip: 0, times: 1 });
    assert!(other.sync().is_err());
    assert!(dir.close(stopped, 1).is_err());
    drop(dir);
    assert_eq!(open(&disk).clean_shutdown(), None);
}

#[test]
fn a_stop_with_many_files_is_not_clean_if_one_of_them_could_not_be_written() {
    let disk = formatted(1);
    let dir = open(&disk);
    let stopped = stop_many(&dir);
    let path_contains = Some("t-30/00000000000000000000.log".to_owned());
    disk.fail(FaultRule { operation: Some("sync"), path_contains, skip: 0, times: 1 });
    assert!(dir.close(stopped, 1).is_err());
    drop(dir);
    assert_eq!(open(&disk).clean_shutdown(), None);
}

#[test]
fn a_log_for_which_the_disk_is_too_full_has_all_its_records_when_there_is_space() {
    let mut refused = 0;
    for full_at in 0.. {
        let disk = formatted(1);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        assert!(append(&mut log) && sync(&mut log) && append(&mut log));
        disk.kill();
        let dir = restarted(&disk);
        // It is written again.
        disk.unlink(&Path::new(ROOT).join("t-0").join(PARTITION_METADATA)).unwrap();
        let before = disk.changes();
        // The second time is the try with the reserve.
        disk.fill_after(full_at, 2);
        let opened = open_log(&dir, 0);
        let changes = disk.changes() - before;
        let log = opened.unwrap_or_else(|error| {
            assert!(error.is_full(), "{error}");
            refused += 1;
            open_log(&dir, 0).unwrap()
        });
        assert_eq!((log.start(), log.end()), (Offset(0), Offset(2)), "full at change {full_at}");
        if full_at > changes {
            break;
        }
    }
    assert!(refused > 0);
}

#[test]
fn a_partition_can_be_deleted_while_its_log_is_not_open() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let mut log = open_log(&dir, 0).unwrap();
    assert!(append(&mut log) && sync(&mut log));
    disk.kill();
    let dir = restarted(&disk);
    dir.delete_closed(&partition(0), Uuid([9; 16])).unwrap().expect("it has a directory").remove().unwrap();
    assert!(dir.delete_closed(&partition(1), Uuid([9; 16])).unwrap().is_none());
    assert_eq!(dir.partitions(), []);
    assert_eq!(open_log(&dir, 0).unwrap().end(), Offset(0), "a new one of that name begins with nothing");
}

fn append_value(log: &mut Log, value: &[u8]) {
    let mut builder = BatchBuilder::new(Compression::default());
    builder.append(NOW, None, Some(value), &[]);
    let bytes = builder.build();
    let batch = RecordBatch::new(&bytes).unwrap();
    log.append_as_leader(&[batch], AppendOrigin::Client(None), LeaderEpoch(0), NOW).remove(0).unwrap();
}

fn sync_in_journal(log: &mut Log) {
    let SmallSync::Job(job) = log.small_sync_job().unwrap() else { panic!("it is not small") };
    let result = job.run();
    log.sync_done(&job, result).unwrap();
    assert_eq!(log.durable(), log.end());
}

fn last_bytes(log: &Log) -> Vec<u8> {
    log.read(log.end().plus(-1), 1, log.end(), true).unwrap().expect("there is a batch").range.read().unwrap()
}

#[test]
fn what_the_journal_has_is_back_after_a_power_cut_unless_it_was_truncated() {
    let disk = formatted(1);
    let incarnations = [1, 2, 3].map(|id| Uuid([id; 16]));
    let begin = |at: usize| {
        let dir = open(&disk);
        assert_eq!(dir.begin(at.checked_sub(1).map(|at| incarnations[at]), incarnations[at]).unwrap(), at > 0);
        let logs = [0, 1].map(|number| open_log(&dir, number).unwrap());
        (dir, logs)
    };
    let (dir, mut logs) = begin(0);
    for log in &mut logs {
        append(log);
        assert!(sync(log));
        for value in [b"a", b"b"] {
            append_value(log, value);
            sync_in_journal(log);
        }
    }
    logs[1].truncate_to(Offset(2)).unwrap();
    append_value(&mut logs[1], b"c");
    assert!(sync(&mut logs[1]));
    let expected = logs.each_ref().map(last_bytes);
    drop((dir, logs));
    disk.crash_by(&mut |_| 0);

    let (dir, logs) = begin(1);
    assert_eq!(logs.each_ref().map(Log::end), [Offset(3); 2]);
    assert_eq!(logs.each_ref().map(last_bytes), expected);
    let names = disk.list(Path::new(ROOT)).unwrap();
    assert!(names.iter().all(|entry| !entry.name.starts_with("milena.journal")), "{names:?}");
    drop((dir, logs));
}

#[test]
fn while_the_journal_has_no_room_logs_are_synced_by_themselves() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let mut log = open_log(&dir, 0).unwrap();
    append(&mut log);
    assert!(sync(&mut log));
    let is_small = |log: &mut Log| match log.small_sync_job().unwrap() {
        SmallSync::Job(job) => {
            let result = job.run();
            log.sync_done(&job, result).unwrap();
            assert_eq!(log.durable(), log.end());
            true
        }
        _ => false,
    };
    let mut count = 0;
    for _ in 0..2 {
        loop {
            append_value(&mut log, &[7; 30_000]);
            if !is_small(&mut log) {
                break;
            }
            count += 1;
            assert!(count < 100, "there is always room");
        }
        assert!(dir.journal_is_turned());
        dir.release_journal().unwrap();
        assert!(!dir.journal_is_turned());
        assert!(is_small(&mut log), "there is room again");
    }
    let end = log.end();
    drop((dir, log));
    disk.crash_by(&mut |_| 0);
    let dir = restarted(&disk);
    assert_eq!(open_log(&dir, 0).unwrap().end(), end);
}

fn with_a_synced_record(dir: &LogDir, number: i32) -> Log {
    let mut log = open_log(dir, number).unwrap();
    assert!(append(&mut log) && sync(&mut log));
    log
}

#[test]
fn a_group_of_entries_in_the_journal_does_not_depend_on_the_one_before_it() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let mut logs = [0, 1].map(|number| with_a_synced_record(&dir, number));
    for log in &mut logs {
        append(log);
        sync_in_journal(log);
    }
    drop((dir, logs));
    disk.crash_by(&mut |_| 0);
    // As if the first write had still been in progress when the second was synced.
    disk.flip_bit(&Path::new(ROOT).join("milena.journal.1"), 4096 + 40, 3);
    let dir = restarted(&disk);
    assert_eq!([0, 1].map(|number| open_log(&dir, number).unwrap().end()), [Offset(1), Offset(2)]);
}

/// The files of the journal with their content.
fn journal_files(disk: &FaultDisk) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = [0, 1].map(|number| Path::new(ROOT).join(format!("milena.journal.{number}")));
    paths.into_iter().filter_map(|path| Some((path.clone(), read_file(disk, &path, 1 << 20).ok()?))).collect()
}

#[test]
fn a_journal_from_before_another_program_ran_changes_nothing() {
    // An earlier release does not know the journal, and ignores it. Its manifest contains its own incarnation.
    for is_apache_kafka in [false, true] {
        let disk = formatted(1);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        append_value(&mut log, b"first");
        assert!(sync(&mut log));
        append_value(&mut log, b"before");
        sync_in_journal(&mut log);
        let journal = journal_files(&disk);
        assert!(!journal.is_empty());
        drop((dir, log));
        disk.crash_by(&mut |_| 0);
        for (path, _) in &journal {
            disk.unlink(path).unwrap();
        }

        let dir = restarted(&disk);
        let mut log = open_log(&dir, 0).unwrap();
        assert_eq!(log.end(), Offset(1));
        append_value(&mut log, b"later!");
        assert!(sync(&mut log));
        let expected = last_bytes(&log);
        drop((dir, log));
        disk.kill();
        for (path, bytes) in &journal {
            write_file(&disk, path, bytes).unwrap();
        }

        let dir = open(&disk);
        let last = if is_apache_kafka { 9 } else { 2 };
        dir.begin(Some(Uuid([last; 16])), Uuid([3; 16])).unwrap();
        let log = open_log(&dir, 0).unwrap();
        assert_eq!((log.end(), last_bytes(&log)), (Offset(2), expected));
        assert!(journal_files(&disk).is_empty());
    }
}

#[test]
fn a_new_partition_gets_nothing_that_the_journal_has_of_the_last_one_with_its_name() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let open_topic = |dir: &LogDir, id: u8| {
        dir.open_log(&partition(0), Uuid([id; 16]), LogConfig::default(), NOW).map(|(log, _)| log)
    };
    let mut old = open_topic(&dir, 5).unwrap();
    append_value(&mut old, b"old");
    assert!(sync(&mut old));
    append_value(&mut old, b"old, in the journal");
    sync_in_journal(&mut old);
    disk.keep_history();
    let deleted = old.delete(Uuid([8; 16])).unwrap().expect("it has a directory");
    let mut new = open_topic(&dir, 6).unwrap();
    append_value(&mut new, b"new");
    assert!(sync(&mut new));
    deleted.remove().unwrap();
    append_value(&mut new, b"new, in the journal");
    sync_in_journal(&mut new);
    let mut disks = disk.take_history();
    disks.push(disk.fork());
    let count = disks.len();
    for (at, disk) in disks.into_iter().enumerate() {
        for (way, what) in ["nothing", "a part", "everything"].into_iter().enumerate() {
            let disk = disk.fork();
            if way < 2 {
                disk.crash_by(&mut |limit| (way as u64).min(limit - 1))
            } else {
                disk.kill()
            }
            let dir = restarted(&disk);
            let log = open_topic(&dir, 6).or_else(|error| match error {
                OpenError::OtherTopic { .. } => {
                    dir.set_aside(&partition(0), Uuid([9; 16])).unwrap();
                    open_topic(&dir, 6)
                }
                other => Err(other),
            });
            let log = log.unwrap_or_else(|error| panic!("change {at} of {count}, {what} was kept: {error}"));
            assert!(at + 1 < count || log.end() == Offset(2), "{} records are left", log.end());
            if log.end() > Offset(0) {
                let bytes = log.read(Offset(0), 1000, log.end(), true).unwrap().unwrap().range.read().unwrap();
                assert!(!bytes.windows(3).any(|window| window == b"old"), "change {at} of {count}, {what} was kept");
            }
        }
    }
}

#[test]
fn a_journal_that_cannot_be_written_promises_nothing_and_loses_nothing() {
    for operation in ["write", "sync"] {
        let disk = formatted(1);
        let dir = open(&disk);
        dir.begin(None, Uuid([1; 16])).unwrap();
        let mut log = open_log(&dir, 0).unwrap();
        append(&mut log);
        assert!(sync(&mut log));
        append(&mut log);
        sync_in_journal(&mut log);
        append(&mut log);
        let path_contains = Some("milena.journal".to_owned());
        disk.fail(FaultRule { operation: Some(operation), path_contains, times: 1, ..FaultRule::default() });
        let SmallSync::Job(job) = log.small_sync_job().unwrap() else { panic!("it is not small") };
        let result = job.run();
        log.sync_done(&job, result).unwrap_err();
        assert!(dir.offline().is_some() && log.durable() == Offset(2));
        drop((dir, log));
        disk.crash_by(&mut |_| 0);
        let dir = restarted(&disk);
        assert_eq!(open_log(&dir, 0).unwrap().end(), Offset(2), "after a failed {operation}");
    }
}

#[test]
fn a_log_can_be_read_although_the_disk_is_full() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let mut log = open_log(&dir, 0).unwrap();
    assert!(append(&mut log) && sync(&mut log) && append(&mut log));
    disk.kill();
    let dir = restarted(&disk);
    disk.fill_after(0, u64::MAX);
    let mut log = open_log(&dir, 0).unwrap();
    assert_eq!((log.end(), last_bytes(&log).is_empty()), (Offset(2), false));
    assert!(!append(&mut log));
    disk.fill_after(0, 0);
    assert!(append(&mut log));
}

#[test]
fn the_journal_keeps_the_space_that_it_takes_to_copy_it_back() {
    let disk = formatted(1);
    let dir = open(&disk);
    dir.begin(None, Uuid([1; 16])).unwrap();
    let mut logs = [0, 1].map(|number| with_a_synced_record(&dir, number));
    for log in &mut logs {
        append_value(log, &[7; 20_000]);
        sync_in_journal(log);
    }
    drop((dir, logs));
    disk.crash_by(&mut |_| 0);
    // Another program uses up the free space.
    let (free, total) = disk.space(Path::new(ROOT)).unwrap();
    disk.set_capacity(total - free);
    let dir = restarted(&disk);
    assert_eq!([0, 1].map(|number| open_log(&dir, number).unwrap().end()), [Offset(2); 2]);
}
