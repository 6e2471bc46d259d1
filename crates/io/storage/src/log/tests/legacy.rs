//! Logs that Apache Kafka wrote before 0.11, in formats that can no longer be produced.

use protocol::records::{Compression, CompressionType, StoredBatch, legacy::Crc32, next_stored};

use super::*;
use crate::{Checkpoint, CleanLimits};

#[path = "../../../../../pure/protocol/src/records/legacy/build.rs"]
mod build;

/// A node that takes over a directory with these segments, by their base offsets.
fn taken_over(disk: &FaultDisk, segments: &[(i64, Vec<u8>)]) -> Node {
    let node = Node::new(disk);
    disk.create_dir(&node.path("")).unwrap();
    write_file(disk, &node.path(crate::PARTITION_METADATA), &crate::partition_metadata(TOPIC_ID)).unwrap();
    for (base, bytes) in segments {
        write_file(disk, &node.path(&format!("{base:020}.log")), bytes).unwrap();
    }
    node
}

/// The log of [`build`] in two segments.
fn two_segments() -> [(i64, Vec<u8>); 2] {
    let batches = build::log();
    [(0, batches[..5].concat()), (9, batches[5..].concat())]
}

/// Offset, timestamp, key and value of a record.
type Read = (i64, i64, String, Option<String>);

/// All records from an offset on, as a consumer gets them, and their bytes.
fn read(log: &Log, mut offset: i64) -> (Vec<Read>, Vec<u8>) {
    let (mut records, mut all) = (Vec::new(), Vec::new());
    while let Some(read) = log.read(Offset(offset), 150, log.end(), true).unwrap() {
        let bytes = read.range.read().unwrap();
        let mut rest = &bytes[..];
        while let Ok(Some((batch, behind))) = next_stored(rest) {
            assert!(batch.crc_is_valid());
            let current = batch.to_current(1 << 20).unwrap();
            let current = RecordBatch::new(&current).unwrap();
            for record in current.records(&current.decompress(1 << 20).unwrap()) {
                let record = record.unwrap();
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                let (key, value) = (record.key.map(text).unwrap_or_default(), record.value.map(text));
                records.push((record.offset.0, record.timestamp.0, key, value));
            }
            all.extend(batch.bytes());
            offset = batch.header().next_offset().0;
            rest = behind;
        }
    }
    (records, all)
}

fn expected(offsets: impl IntoIterator<Item = i64>) -> Vec<Read> {
    let record = |offset| (offset, build::timestamp(offset), build::key(offset), build::value(offset));
    offsets.into_iter().map(record).collect()
}

#[test]
fn an_old_log_is_read_as_it_is_and_goes_on_after_any_end() {
    let disk = FaultDisk::new(1);
    let mut node = taken_over(&disk, &two_segments());
    let config = LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
    let old = build::log().concat();
    for life in 0..6 {
        let (mut log, warnings) = node.try_open(config).unwrap();
        assert_eq!((warnings, log.start(), log.end()), (vec![], Offset(0), Offset(20 + life)));
        let (records, bytes) = read(&log, 0);
        assert_eq!((&records[..20], &bytes[..old.len()]), (&expected(0..20)[..], &old[..]));
        for offset in 0..20 {
            let (records, _) = read(&log, offset);
            assert!(
                (0..=offset).contains(&records[0].0) && records.iter().any(|record| record.0 == offset),
                "{offset}"
            );
        }
        let found = |timestamp| log.offset_for_timestamp(Timestamp(timestamp)).unwrap().unwrap();
        assert_eq!([0, 1011, 1017].map(|timestamp| found(timestamp).offset.0), [8, 11, 17]);
        assert_eq!(found(1011).leader_epoch, LeaderEpoch::NONE);
        append(&mut log, &batch(1)).unwrap();
        match life % 3 {
            0 => node.stop(log),
            1 => {
                drop(log);
                disk.kill();
            }
            _ => {
                sync(&mut log, SyncScope::Checkpoint);
                node.dir.as_ref().unwrap().save_checkpoint(Checkpoint::RecoveryPoint).unwrap();
                drop(log);
                disk.kill();
            }
        }
    }
}

#[test]
fn of_an_old_log_only_a_torn_end_is_cut() {
    for cut in 1..build::log()[10].len() {
        let [first, (base, mut second)] = two_segments();
        second.truncate(second.len() - cut);
        let mut node = taken_over(&FaultDisk::new(1), &[first, (base, second)]);
        let log = node.open(LogConfig::default());
        assert_eq!((log.end(), read(&log, 0).0), (Offset(18), expected(0..18)));
    }
}

#[test]
fn damage_costs_the_batch_it_is_in_and_no_other() {
    let batches = build::log();
    let mut position = 0;
    for (at, bytes) in batches.iter().enumerate() {
        // The last byte of each batch.
        position += bytes.len();
        let disk = FaultDisk::new(1);
        let mut node = taken_over(&disk, &[(0, batches.concat())]);
        let mut log = node.open(LogConfig::default());
        sync(&mut log, SyncScope::Checkpoint);
        disk.flip_bit(&node.path("00000000000000000000.log"), position - 1, 0);
        let mut cursor = None;
        while let Some(mut scrub) = log.scrub(cursor).unwrap() {
            cursor = Some(scrub.run(1).1);
            _ = log.apply_scrub(&scrub);
        }
        let (mut next, mut damaged) = (0, Vec::new());
        for (i, bytes) in batches.iter().enumerate() {
            let end = next_stored(bytes).unwrap().unwrap().0.header().next_offset().0;
            damaged.extend((i == at).then_some(Offset(next)..Offset(end)));
            next = end;
        }
        assert_eq!(log.damage().into_iter().map(|damage| damage.offsets).collect::<Vec<_>>(), damaged, "batch {at}");
        let whole = (0..20).filter(|offset| !damaged[0].contains(&Offset(*offset)));
        for offset in whole {
            assert!(log.read(Offset(offset), 1, log.end(), true).is_ok(), "offset {offset} beside batch {at}");
        }
    }
}

#[test]
fn an_old_log_is_compacted_into_the_format_of_today() {
    let mut node = taken_over(&FaultDisk::new(1), &two_segments());
    let config = LogConfig { compact: true, min_cleanable_ratio: 0.0, ..LogConfig::default() };
    let mut log = node.open(config);
    log.roll(log.end(), NOW).unwrap();
    append(&mut log, &batch(1)).unwrap();
    sync(&mut log, SyncScope::Records);
    let limits = CleanLimits { map_bytes_max: 1 << 20, load_factor: 0.9, io_bytes: 1, secret: [1, 2] };
    let end = log.end();
    let mut job = log.clean_job(NOW, end, limits).unwrap().unwrap();
    job.prepare(&mut |_| true).unwrap();
    while let Some(group) = job.next_group(&mut |_| true).unwrap() {
        let Installed::Swap(swap) = log.install(group) else { panic!("nobody was in between") };
        let result = swap.run().map(|_| ());
        log.swapped(&swap, result).unwrap();
    }
    assert_eq!(log.clean_done(job).to, Offset(20), "with one map");
    let (records, bytes) = read(&log, 0);
    assert_eq!(records[..records.len() - 1], expected(15..20));
    let mut rest = &bytes[..];
    while let Some((batch, behind)) = next_stored(rest).unwrap() {
        assert!(matches!(batch, StoredBatch::Current(_)));
        rest = behind;
    }
}

#[test]
fn an_old_log_is_retained_by_its_timestamps() {
    let mut node = taken_over(&FaultDisk::new(1), &two_segments());
    let mut log = node.open(LogConfig { retention_ms: 100, ..LogConfig::default() });
    append(&mut log, &batch(1)).unwrap();
    sync(&mut log, SyncScope::Records);
    let end = log.end();
    // The newest record has timestamp 1008 in the first segment, and 5000 in the second.
    let retired = log.retire_segments(Timestamp(4000), end).unwrap().expect("one is old enough");
    assert_eq!((retired.count(), log.start()), (1, Offset(9)));
    retired.rename().unwrap();
    retired.remove().unwrap();
    assert_eq!(read(&log, 9).0[..11], expected(9..20));
}
