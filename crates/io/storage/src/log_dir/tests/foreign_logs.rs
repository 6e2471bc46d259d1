//! The first start after a crash of Apache Kafka, or on the snapshot of a disk.

use super::*;
use crate::{checkpoint::seal_copy, names::Kind};

const TOPIC_ID: Uuid = Uuid([5; 16]);
const KAFKA: Uuid = Uuid([9; 16]);

/// The offsets of a log's batches, by segment.
type Segments = &'static [&'static [i64]];

const GAP_BETWEEN_SEGMENTS: Segments = &[&[0, 1], &[5], &[6, 7]];
const GAP_IN_SEGMENT: Segments = &[&[0], &[1, 4, 5]];

fn put(disk: &FaultDisk, path: impl AsRef<Path>, bytes: &[u8]) {
    write_file(disk, &Path::new(ROOT).join(path), bytes).unwrap();
}

/// Two equal logs after a crash. With `is_as_left`, our own copy of the recovery points agrees with Kafka's file.
fn crashed(segments: Segments, recovery_point: i64, has_indexes: bool, is_as_left: bool) -> FaultDisk {
    let disk = formatted(1);
    for number in 0..2 {
        let dir = Path::new(ROOT).join(partition(number).to_string());
        make_dirs(&disk, &dir).unwrap();
        put(&disk, dir.join(PARTITION_METADATA), &crate::partition_metadata(TOPIC_ID));
        for offsets in segments {
            let batch = |offset: &i64| {
                let mut builder = BatchBuilder::new(Compression::NONE);
                builder.append(NOW, None, Some(b"value"), &[]);
                let mut bytes = builder.build().to_vec();
                // The checksum covers neither the base offset nor the leader epoch.
                bytes[..8].copy_from_slice(&offset.to_be_bytes());
                bytes[12..16].fill(0);
                bytes
            };
            put(&disk, Kind::Log.path(&dir, Offset(offsets[0])), &offsets.iter().flat_map(batch).collect::<Vec<_>>());
            if has_indexes {
                put(&disk, Kind::Index.path(&dir, Offset(offsets[0])), b"");
            }
        }
    }
    let points = format!("0\n2\nt 0 {recovery_point}\nt 1 {recovery_point}\n");
    put(&disk, Checkpoint::RecoveryPoint.file_name(), points.as_bytes());
    if is_as_left {
        put(&disk, Checkpoint::RecoveryPoint.copy_name().unwrap(), &seal_copy(points.as_bytes()));
    }
    disk.file_system(Path::new("/")).unwrap().sync().unwrap();
    disk
}

fn begun(disk: &FaultDisk, incarnation: u8) -> LogDir {
    let dir = open(disk);
    dir.begin(Some(KAFKA), Uuid([incarnation; 16])).unwrap();
    dir
}

fn recover(dir: &LogDir, config: LogConfig) -> [Log; 2] {
    [0, 1].map(|number| dir.open_replicated_log(&partition(number), TOPIC_ID, config, NOW).unwrap().0)
}

#[test]
fn a_first_start_can_be_interrupted_at_every_write() {
    let cases = [
        (GAP_BETWEEN_SEGMENTS, 0, false),
        (GAP_BETWEEN_SEGMENTS, 0, true),
        (GAP_BETWEEN_SEGMENTS, 2, true),
        (GAP_IN_SEGMENT, 0, false),
        (GAP_IN_SEGMENT, 3, true),
        // Apache Kafka lowers the recovery point only after a truncation.
        (&[&[0], &[1, 2]], 9, false),
    ];
    for ((segments, recovery_point, compact), is_as_left) in cases.into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let (disk, config) =
            (crashed(segments, recovery_point, true, is_as_left), LogConfig { compact, ..LogConfig::default() });
        let end = Offset(segments.concat().last().unwrap() + 1);
        disk.keep_history();
        drop(recover(&begun(&disk, 1), config));
        for (step, state) in disk.take_history().into_iter().chain([disk.fork()]).enumerate() {
            let deaths: [fn(&FaultDisk); 3] = [FaultDisk::kill, FaultDisk::crash, |disk| disk.crash_by(&mut |_| 0)];
            for (death, die) in deaths.into_iter().enumerate() {
                let case = format!("{segments:?} from {recovery_point}, {compact}, {is_as_left}: step {step}, {death}");
                let disk = state.fork();
                for incarnation in [2, 3] {
                    die(&disk);
                    for log in recover(&begun(&disk, incarnation), config) {
                        assert_eq!(log.end(), end, "{case}");
                        assert!(!compact || log.damage().is_empty(), "{case}: {:?}", log.damage());
                    }
                }
            }
        }
    }
}

#[test]
fn a_clean_stop_does_not_skip_the_recovery_of_a_log_that_was_never_opened() {
    let disk = crashed(&[&[0, 1], &[2]], 0, true, false);
    disk.cut_off(&Kind::Log.path(&Path::new(ROOT).join("t-0"), Offset(0)), 100);
    begun(&disk, 1).close(Vec::new(), 1).unwrap();
    assert_eq!(recover(&begun(&disk, 2), LogConfig::default()).map(|log| log.end()), [Offset(1), Offset(3)]);
}

#[test]
fn a_gap_in_the_snapshot_of_our_disk_is_a_loss_at_a_later_start_too() {
    let disk = crashed(GAP_BETWEEN_SEGMENTS, 0, false, true);
    drop(begun(&disk, 1));
    disk.kill();
    assert_eq!(recover(&begun(&disk, 2), LogConfig::default()).map(|log| log.end()), [Offset(2); 2]);
}

#[test]
fn a_gap_in_records_that_follow_the_recovery_is_a_loss() {
    let disk = crashed(&[&[0]], 0, true, false);
    let dir = begun(&disk, 1);
    let mut logs = recover(&dir, LogConfig { segment_bytes: 1, ..LogConfig::default() });
    assert!((0..3).all(|_| append(&mut logs[1])));
    let manifest = Path::new(ROOT).join(crate::manifest::FILE_NAME);
    let synced = disk.synced_content(&manifest).unwrap();
    drop((logs, dir));
    disk.kill();
    // A power cut may keep the last segment, but lose the one before it and the end of the manifest.
    put(&disk, manifest, &synced);
    put(&disk, Kind::Log.path(Path::new("t-1"), Offset(2)), b"");
    assert_eq!(open_log(&begun(&disk, 2), 1).unwrap().end(), Offset(2));
}
