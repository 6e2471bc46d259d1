use std::path::Path;

use protocol::{
    records::{BatchBuilder, BatchHeader, Compression, CompressionType, RecordBatch, next_batch},
    types::{BrokerId, ProducerEpoch, ProducerId},
};

use super::*;
use crate::{
    AppendOrigin, Checkpoint, LogDir, LogDirLimits, MetaProperties, OsDisk,
    disk::{Disk, FaultDisk, FaultRule, Open, read_file, write_file},
    log_dir::format,
    manifest::Manifest,
    producer_state::{SequenceError, VerificationGuard},
};

mod anchors;
mod backups;
mod compaction;
mod discards;
mod files;
mod indexes;
mod legacy;
mod lost_files;
mod model;
mod moves;
mod open_files;
mod producer_reset;
mod recovery;
mod repair;
mod retention;
mod scale;
mod segment_list;
mod tiers;
mod transactions;
mod truncation;
mod verification;

const ROOT: &str = "/data";
const NOW: Timestamp = Timestamp(1_000_000);
const EPOCH: LeaderEpoch = LeaderEpoch(0);
const TOPIC_ID: Uuid = Uuid([7; 16]);

fn partition() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

/// Small segments, and an index entry for almost every batch.
fn small() -> LogConfig {
    LogConfig { segment_bytes: 2000, index_interval_bytes: 100, ..LogConfig::default() }
}

/// A node's log directory over several starts.
struct Node {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    starts: u8,
    dir: Option<LogDir>,
}

impl Node {
    fn new(disk: &FaultDisk) -> Self {
        Self::on(Arc::new(disk.clone()), Path::new(ROOT))
    }

    fn on(disk: Arc<dyn Disk>, root: &Path) -> Self {
        let meta = MetaProperties { cluster_id: "c".into(), node_id: BrokerId(1), directory_id: Some(Uuid([9; 16])) };
        format(&*disk, root, &meta).unwrap();
        if let Some(above) = root.parent() {
            disk.sync_dir(above).unwrap();
        }
        Self { disk, root: root.to_owned(), starts: 0, dir: None }
    }

    fn start(&mut self) -> &LogDir {
        let last = (self.starts > 0).then_some(Uuid([self.starts; 16]));
        self.starts += 1;
        let limits = LogDirLimits { open_files: 2, index_bytes: 1, ..LogDirLimits::default() };
        let dir = LogDir::open(self.disk.clone(), &self.root, BrokerId(1), Some("c"), limits).unwrap();
        dir.begin(last, Uuid([self.starts; 16])).unwrap();
        self.dir.insert(dir)
    }

    fn open(&mut self, config: LogConfig) -> Log {
        self.try_open(config).unwrap().0
    }

    fn try_open(&mut self, config: LogConfig) -> Result<(Log, Vec<OpenWarning>), OpenError> {
        self.dir = None;
        let dir = self.start();
        let open = || dir.open_log(&partition(), TOPIC_ID, config, NOW);
        open().or_else(|error| match error {
            // A power cut came before the first sync.
            OpenError::OtherTopic { found: None } => {
                dir.set_aside(&partition(), Uuid::ONE).unwrap();
                open()
            }
            other => Err(other),
        })
    }

    fn stop(&mut self, mut log: Log) {
        let stopped = log.stop().unwrap();
        self.dir.take().unwrap().close(vec![stopped], 13).unwrap();
    }

    fn path(&self, file: &str) -> PathBuf {
        self.root.join("orders-0").join(file)
    }

    fn file(&self, file: &str) -> Vec<u8> {
        read_file(&*self.disk, &self.path(file), u64::MAX).unwrap()
    }

    fn files(&self) -> Vec<String> {
        self.disk.list(&self.root.join("orders-0")).unwrap().into_iter().map(|entry| entry.name).collect()
    }
}

fn unlink(node: &Node, is_gone: impl Fn(&str) -> bool) {
    node.files().iter().filter(|name| is_gone(name)).for_each(|name| node.disk.unlink(&node.path(name)).unwrap());
}

/// Makes the directory look as if a release without segment lists had run last.
fn run_earlier_release(node: &Node) {
    let path = node.root.join(crate::manifest::FILE_NAME);
    let manifest = Manifest::from_bytes(&read_file(&*node.disk, &path, u64::MAX).unwrap()).unwrap();
    write_file(
        &*node.disk,
        &path,
        &Manifest {
            generation: None,
            list_bounds: Default::default(),
            truncations: Default::default(),
            epochs: Default::default(),
            ..manifest
        }
        .to_bytes(),
    )
    .unwrap();
}

fn scrub_all(log: &Log) {
    let mut cursor = None;
    while let Some(mut scrub) = log.scrub(cursor).unwrap() {
        cursor = Some(scrub.run(u64::MAX).1);
        log.apply_scrub(&scrub);
    }
}

fn reindex(log: &mut Log) {
    write_indexes(log);
    log.list_update().save().unwrap();
}

fn write_indexes(log: &mut Log) {
    while let Some(mut job) = log.reindex_job().unwrap() {
        let result = job.run();
        log.reindexed(job, result).unwrap();
    }
}

fn batch_at(timestamps: &[i64]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::default());
    for &timestamp in timestamps {
        builder.append(Timestamp(timestamp), None, Some(&[b'x'; 40]), &[]);
    }
    builder.build()
}

fn batch(count: usize) -> Vec<u8> {
    batch_at(&vec![NOW.0; count])
}

fn sequenced(producer: i64, epoch: i16, sequence: i32, count: usize) -> Vec<u8> {
    let mut builder =
        BatchBuilder::new(Compression::default()).producer(ProducerId(producer), ProducerEpoch(epoch), sequence);
    for _ in 0..count {
        builder.append(NOW, None, Some(b"value"), &[]);
    }
    builder.build()
}

fn append(log: &mut Log, bytes: &[u8]) -> Result<Appended, AppendError> {
    let batch = RecordBatch::new(bytes).unwrap();
    // A leader asks the coordinator of the transaction first.
    let is_data = batch.attributes.is_transactional() && !batch.attributes.is_control();
    let guard = is_data.then(|| begin(log, &batch, false)).and_then(Result::ok).flatten();
    append_with(log, bytes, AppendOrigin::Client(guard.as_ref()))
}

fn append_with(log: &mut Log, bytes: &[u8], origin: AppendOrigin<'_>) -> Result<Appended, AppendError> {
    let batch = RecordBatch::new(bytes).unwrap();
    log.append_as_leader(&[batch], origin, log.epochs().latest().unwrap_or(EPOCH), NOW).remove(0)
}

/// Begins the transaction whose first batch this is.
fn begin(log: &mut Log, batch: &BatchHeader, adds_partition: bool) -> Result<Option<VerificationGuard>, SequenceError> {
    log.begin_transaction(batch.producer_id, batch.producer_epoch, batch.base_sequence, adds_partition, NOW)
}

fn sync(log: &mut Log, scope: SyncScope) -> Offset {
    let Some(job) = log.sync_job(scope).unwrap() else { return log.durable() };
    let result = job.run();
    log.sync_done(&job, result).unwrap()
}

/// Base offset and size of all batches from the log start, read by a consumer.
fn read_all(log: &Log) -> Vec<(i64, usize)> {
    let (mut batches, mut offset) = (Vec::new(), log.start());
    while let Some(read) = log.read(offset, 500, log.end(), true).unwrap() {
        let bytes = read.range.read().unwrap();
        let mut rest = &bytes[..];
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            assert!(batch.crc_is_valid());
            batches.push((batch.base_offset.0, batch.bytes().len()));
            offset = batch.next_offset();
            rest = behind;
        }
    }
    assert_eq!(offset, log.end());
    batches
}

fn offsets(appended: Result<Appended, AppendError>) -> (i64, i64) {
    let Appended { offsets, duplicate_timestamp: None } = appended.unwrap() else { panic!("a repeat") };
    (offsets.start.0, offsets.end.0)
}

#[test]
fn records_get_the_next_offsets_and_are_read_back_as_they_came() {
    let directory = tempfile::tempdir().unwrap();
    for mut node in [Node::new(&FaultDisk::new(1)), Node::on(Arc::new(OsDisk), directory.path())] {
        let mut log = node.open(small());
        let sent = [batch(2), batch(1), batch(5)];
        let views: Vec<_> = sent.iter().map(|bytes| RecordBatch::new(bytes).unwrap()).collect();
        let outcomes = log.append_as_leader(&views, AppendOrigin::Client(None), LeaderEpoch(3), NOW);
        let placed: Vec<_> = outcomes.into_iter().map(offsets).collect();
        assert_eq!(placed, [(0, 2), (2, 3), (3, 8)]);

        let read = log.read(Offset(1), 10_000, Offset(8), true).unwrap().unwrap();
        assert_eq!(read.base, Offset(0));
        let bytes = read.range.read().unwrap();
        let mut rest = &bytes[..];
        for (sent, placed) in sent.iter().zip(placed) {
            let (found, behind) = next_batch(rest).unwrap().unwrap();
            assert_eq!((found.base_offset.0, found.partition_leader_epoch), (placed.0, LeaderEpoch(3)));
            assert_eq!(found.bytes()[16..], sent[16..], "outside the placement nothing changes");
            assert!(found.crc_is_valid());
            rest = behind;
        }
        assert_eq!(rest, []);
    }
}

#[test]
fn nothing_is_on_disk_before_the_first_record() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    log.begin_epoch(LeaderEpoch(4));
    assert!(log.read(Offset(0), 100, Offset(0), true).unwrap().is_none());
    assert!(node.dir.as_ref().unwrap().partitions().is_empty());
    append(&mut log, &batch(1)).unwrap();
    assert_eq!(node.dir.as_ref().unwrap().partitions(), [partition()]);
    assert_eq!(node.files(), ["00000000000000000000.log", "leader-epoch-checkpoint", "partition.metadata"]);
    assert_eq!(node.file("leader-epoch-checkpoint"), b"0\n1\n4 0\n");
    assert_eq!(node.file("partition.metadata"), b"version: 0\ntopic_id: BwcHBwcHBwcHBwcHBwcHBw");
}

#[test]
fn a_reader_gets_the_first_batch_whole_and_nothing_beyond_his_bound() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_bytes: 1500, index_interval_bytes: 1, ..small() });
    let size = batch(2).len() as u64;
    for _ in 0..100 {
        append(&mut log, &batch(2)).unwrap();
    }
    assert!(log.segment_bases().len() > 5);
    for offset in 0..200 {
        let base = Offset(offset / 2 * 2);
        let one = log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap();
        assert_eq!((one.base, one.range.len), (base, size));
        assert_eq!(log.read(Offset(offset), 1, log.end(), false).unwrap().unwrap().range.len, 1);
        let bounded = log.read(Offset(offset), u32::MAX, base.plus(2), true).unwrap().unwrap();
        assert_eq!((bounded.base, bounded.range.len), (base, size));
        assert!(log.read(Offset(offset), u32::MAX, base, true).unwrap().is_none());
    }
    let between = log.bytes_between(Offset(10), Offset(30)).unwrap();
    assert_eq!(between, 10 * size);
    assert!(log.read(Offset(200), 1, Offset(200), true).unwrap().is_none());
    let outside = ReadError::OutOfRange { start: Offset(0), end: Offset(200) };
    assert_eq!(log.read(Offset(201), 1, Offset(200), true).unwrap_err(), outside);
    assert_eq!(log.read(Offset(-1), 1, Offset(200), true).unwrap_err(), outside);
}

#[test]
fn segments_end_by_size_and_age_and_full_indexes() {
    let mut node = Node::new(&FaultDisk::new(1));
    let size = batch(1).len() as u32;
    let bases = |node: &mut Node, config: LogConfig, timestamps: &[i64]| {
        let mut log = node.open(config);
        let begin = log.end();
        for &timestamp in timestamps {
            append(&mut log, &batch_at(&[timestamp])).unwrap();
        }
        let bases: Vec<_> = log.segment_bases().map(|base| base.0 - begin.0).filter(|base| *base >= 0).collect();
        log.truncate_fully(Offset(0), NOW).unwrap();
        bases
    };
    let wide = LogConfig { segment_bytes: 1 << 20, ..LogConfig::default() };
    let by_size = LogConfig { segment_bytes: 2 * size, ..wide };
    assert_eq!(bases(&mut node, by_size, &[1, 1, 1, 1, 1]), [0, 2, 4]);
    let tiny = LogConfig { segment_bytes: 1, ..wide };
    assert_eq!(bases(&mut node, tiny, &[1, 1]), [0, 1], "a batch larger than a segment has one of its own");
    let by_age = LogConfig { segment_ms: 10, segment_jitter_ms: 2, ..wide };
    assert_eq!(bases(&mut node, by_age, &[100, 108, 90, 109, 117]), [0, 3]);
    let by_index = LogConfig { index_bytes_max: 36, index_interval_bytes: 0, ..wide };
    assert_eq!(bases(&mut node, by_index, &[1, 2, 3, 4, 5, 6, 7]), [0, 3, 6]);
    let one_entry = LogConfig { index_bytes_max: 12, ..by_index };
    assert_eq!(bases(&mut node, one_entry, &[1, 2, 3]), [0, 1, 2]);
}

#[test]
fn without_timestamps_a_segment_ends_by_the_time_since_it_was_begun() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_ms: 600_000, ..LogConfig::default() });
    let bytes = batch_at(&[-1]);
    for minute in 0..25 {
        let now = Timestamp(NOW.0 + minute * 60_000);
        log.append_as_leader(&[RecordBatch::new(&bytes).unwrap()], AppendOrigin::Client(None), EPOCH, now)
            .remove(0)
            .unwrap();
    }
    assert_eq!(log.segment_bases().collect::<Vec<_>>(), [0, 11, 22].map(Offset));
}

#[test]
fn offsets_too_far_from_the_segments_base_begin_a_new_one() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let far = i64::from(i32::MAX) + 5;
    for offset in [0, far, far + 1, 3 * far] {
        let bytes = BatchBuilder::new(Compression::default()).base_offset(Offset(offset)).leader_epoch(EPOCH);
        let mut bytes = bytes;
        bytes.append(NOW, None, None, &[]);
        log.append_as_follower(&bytes.build(), NOW).unwrap();
    }
    assert_eq!(log.segment_bases().collect::<Vec<_>>(), [Offset(0), Offset(far), Offset(3 * far)]);
    let read = log.read(Offset(17), 1, log.end(), true).unwrap().unwrap();
    assert_eq!(read.base, Offset(far), "over the gap");
    let lower = BatchBuilder::new(Compression::default()).base_offset(Offset(far));
    let mut lower = lower;
    lower.append(NOW, None, None, &[]);
    let refused = AppendError::UnexpectedOffset { base: Offset(far), expected: log.end() };
    assert_eq!(log.append_as_follower(&lower.build(), NOW), Err(refused));
}

#[test]
fn a_record_is_found_by_its_timestamp_inside_of_compressed_batches_too() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_bytes: 200, index_interval_bytes: 1, ..small() });
    // The clock sometimes goes back.
    let stamps = [10, 20, 15, 30, 40, 35, 35, 60, 55, 60, 10, 59];
    for pair in stamps.chunks(3) {
        let mut builder = BatchBuilder::new(Compression::of(CompressionType::Lz4));
        for &timestamp in pair {
            builder.append(Timestamp(timestamp), None, Some(b"v"), &[]);
        }
        append(&mut log, &builder.build()).unwrap();
    }
    assert!(log.segment_bases().len() > 1);
    for wanted in 0..70 {
        let expected = stamps.iter().position(|&timestamp| timestamp >= wanted);
        let found = log.offset_for_timestamp(Timestamp(wanted)).unwrap();
        assert_eq!(found.map(|found| found.offset.0 as usize), expected, "{wanted}");
        assert_eq!(found.map(|found| found.timestamp.0), expected.map(|at| stamps[at]));
    }
    let largest = log.max_timestamp().unwrap().unwrap();
    assert_eq!((largest.timestamp.0, largest.offset.0, largest.leader_epoch), (60, 7, EPOCH));
    log.advance_start(Offset(8)).unwrap();
    assert_eq!(log.offset_for_timestamp(Timestamp(56)).unwrap().unwrap().offset, Offset(9));
}

#[test]
fn a_search_by_time_finds_records_whose_time_index_is_empty() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let config = LogConfig { segment_bytes: 400, index_interval_bytes: 1, ..LogConfig::default() };
    let mut log = node.open(config);
    for time in (0..20).chain([0, 0]) {
        let mut builder = BatchBuilder::new(Compression::default());
        builder.append(Timestamp(time), None, Some(b"v"), &[]);
        append(&mut log, &builder.build()).unwrap();
    }
    node.stop(log);
    for name in node.files().iter().filter(|name| name.ends_with(".timeindex")) {
        write_file(&disk, &node.path(name), b"").unwrap();
    }
    let log = node.open(config);
    for time in 0..20 {
        assert_eq!(log.offset_for_timestamp(Timestamp(time)).unwrap().map(|found| found.offset.0), Some(time));
    }
}

#[test]
fn a_search_by_time_does_not_step_over_lost_records() {
    for (lost, is_deleted) in [(0, false), (1, false), (1, true), (3, false), (3, true)] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let config = LogConfig { segment_bytes: 1, ..LogConfig::default() };
        let mut log = node.open(config);
        for time in 0..5 {
            let mut builder = BatchBuilder::new(Compression::default());
            builder.append(Timestamp(time), None, Some(b"v"), &[]);
            append(&mut log, &builder.build()).unwrap();
        }
        node.stop(log);
        let path = node.path(&format!("{lost:020}.log"));
        match is_deleted {
            true => disk.unlink(&path).unwrap(),
            false => disk.flip_bit(&path, protocol::records::batch::MAGIC_AT, 6),
        }
        let log = node.open(config);
        for time in 0..5 {
            match log.offset_for_timestamp(Timestamp(time)) {
                Ok(found) => assert_eq!(found.unwrap().offset, Offset(time), "without {lost}"),
                Err(ReadError::Damaged(_)) if time == lost || time == lost + 1 => {}
                Err(error) => panic!("without {lost}, at {time}: {error}"),
            }
        }
    }
}

#[test]
fn repeats_in_one_call_and_later_get_the_first_offset() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let sent = [sequenced(1, 0, 0, 2), sequenced(1, 0, 0, 2), sequenced(1, 0, 2, 1), sequenced(1, 0, 9, 1), batch(1)];
    let views: Vec<_> = sent.iter().map(|bytes| RecordBatch::new(bytes).unwrap()).collect();
    let outcomes = log.append_as_leader(&views, AppendOrigin::Client(None), EPOCH, NOW);
    let repeat = Appended { offsets: Offset(0)..Offset(2), duplicate_timestamp: Some(NOW) };
    assert_eq!(outcomes[0], Ok(Appended { duplicate_timestamp: None, ..repeat.clone() }));
    assert_eq!(outcomes[1], Ok(repeat.clone()));
    assert_eq!(outcomes[2], Ok(Appended { offsets: Offset(2)..Offset(3), duplicate_timestamp: None }));
    assert!(matches!(outcomes[3], Err(AppendError::Sequence(SequenceError::OutOfOrder { expected: 3, .. }))));
    assert_eq!(outcomes[4], Ok(Appended { offsets: Offset(3)..Offset(4), duplicate_timestamp: None }));
    assert_eq!(append(&mut log, &sent[0]), Ok(repeat));
    assert_eq!(log.end(), Offset(4));
}

#[test]
fn only_clients_have_to_number_their_batches() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    let (first, older) = (sequenced(1, 1, 0, 1), sequenced(1, 0, 0, 1));
    let mut append = |origin: AppendOrigin<'_>, bytes: &[u8]| {
        log.append_as_leader(&[RecordBatch::new(bytes).unwrap()], origin, EPOCH, NOW).remove(0)
    };
    for offset in 0..7 {
        assert_eq!(
            offsets(append(AppendOrigin::Coordinator(None), &first)),
            (offset, offset + 1),
            "each commit is one"
        );
    }
    for origin in [AppendOrigin::Coordinator(None), AppendOrigin::Client(None)] {
        assert!(matches!(append(origin, &older), Err(AppendError::Sequence(SequenceError::StaleEpoch { .. }))));
    }
    assert!(append(AppendOrigin::Client(None), &first).unwrap().duplicate_timestamp.is_some());
}

#[test]
fn a_full_disk_refuses_and_takes_records_again_when_there_is_room() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(LogConfig::default());
    append(&mut log, &batch(1)).unwrap();
    let full = u64::MAX - disk.space(Path::new("/")).unwrap().0 + 200;
    disk.set_capacity(full);
    let sent = [sequenced(1, 0, 0, 1), sequenced(1, 0, 0, 1), sequenced(1, 0, 1, 9)];
    let views: Vec<_> = sent.iter().map(|bytes| RecordBatch::new(bytes).unwrap()).collect();
    let outcomes = log.append_as_leader(&views, AppendOrigin::Client(None), EPOCH, NOW);
    assert_eq!(outcomes, vec![Err(AppendError::DiskFull); 3], "written with one call, refused with one call");
    assert_eq!(read_all(&log).len(), 1);
    disk.set_capacity(u64::MAX);
    let early = append(&mut log, &sent[2]);
    assert!(
        matches!(early, Err(AppendError::Sequence(SequenceError::OutOfOrder { expected: 0, .. }))),
        "it would prevent the first batch from ever being written: {early:?}"
    );
    assert_eq!(offsets(append(&mut log, &sent[0])), (1, 2), "its producer had not written");
    assert_eq!(offsets(append(&mut log, &sent[2])), (2, 11));
}

#[test]
fn a_failed_write_or_sync_takes_the_directory_out_of_use_for_good() {
    for operation in ["write", "sync"] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(small());
        append(&mut log, &batch(1)).unwrap();
        disk.fail(FaultRule { operation: Some(operation), times: 1, ..FaultRule::default() });
        let failed = if operation == "write" {
            append(&mut log, &batch(1)).unwrap_err()
        } else {
            let job = log.sync_job(SyncScope::Records).unwrap().unwrap();
            let result = job.run();
            log.sync_done(&job, result).unwrap_err()
        };
        assert!(matches!(failed, AppendError::Offline(_)));
        assert_eq!(log.durable(), Offset(0));
        assert_eq!(append(&mut log, &batch(1)), Err(failed.clone()));
        assert!(matches!(log.read(Offset(0), 1, Offset(1), true), Err(ReadError::Offline(_))));
        assert!(log.sync_job(SyncScope::Records).is_err() && log.stop().is_err());
        let dir = node.dir.as_ref().unwrap();
        let (mut other, _) = dir.open_log(&TopicPartition::new("other", 0), TOPIC_ID, small(), NOW).unwrap();
        assert!(append(&mut other, &batch(1)).is_err(), "its neighbours are on the same disk");
    }
}

#[test]
fn the_first_batch_of_an_internal_topic_gets_the_reserve() {
    for left in 0..300 {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(LogConfig { headroom: true, ..small() });
        node.dir.as_ref().unwrap().look_at_space(20_000).unwrap();
        let (free, total) = disk.space(Path::new(ROOT)).unwrap();
        disk.set_capacity(total - free + left);
        assert!(append(&mut log, &batch(1)).is_ok(), "{left} bytes are free");
        sync(&mut log, SyncScope::Records);
    }
}

#[test]
fn an_append_for_which_there_was_room_needs_no_new_segment() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(LogConfig { headroom: true, segment_ms: 1000, ..LogConfig::default() });
    let append_at = |log: &mut Log, ms| {
        let batch = batch_at(&[NOW.0 + ms]);
        log.ensure_room(batch.len() as u64, Timestamp(NOW.0 + ms)).unwrap();
        append(log, &batch).unwrap();
        log.segment_bases().len()
    };
    assert_eq!(append_at(&mut log, 0), 1);
    disk.set_capacity(0);
    assert_eq!(append_at(&mut log, 2000), 1);
    disk.set_capacity(u64::MAX);
    node.dir.as_ref().unwrap().look_at_space(20_000).unwrap();
    assert_eq!(append_at(&mut log, 3000), 2);
}

#[test]
fn a_log_that_began_on_a_full_disk_names_its_topic() {
    let mut refused = 0;
    for full_at in 0.. {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        // Internal topics do not check first whether there is space.
        let mut log = node.open(LogConfig { headroom: true, ..small() });
        let before = disk.changes();
        // The second time is the try with the reserve.
        disk.fill_after(full_at, 2);
        let is_refused = append(&mut log, &batch(1)).is_err();
        let changes = disk.changes() - before;
        disk.fill_after(0, 0);
        if is_refused {
            refused += 1;
            append(&mut log, &batch(1)).unwrap();
        }
        sync(&mut log, SyncScope::Records);
        assert_eq!(node.file("partition.metadata"), crate::partition_metadata(TOPIC_ID), "full at change {full_at}");
        if changes < full_at {
            break;
        }
    }
    assert!(refused > 2);
}

#[test]
fn a_sync_moves_the_durable_offset_unless_the_log_was_cut_meanwhile() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    append(&mut log, &batch(3)).unwrap();
    append(&mut log, &batch(2)).unwrap();
    let job = log.sync_job(SyncScope::Records).unwrap().unwrap();
    assert!(log.sync_job(SyncScope::Records).unwrap().is_none(), "one at a time");
    append(&mut log, &batch(1)).unwrap();
    let result = job.run();
    assert_eq!(log.sync_done(&job, result).unwrap(), Offset(5), "what came later is the next one's");

    let job = log.sync_job(SyncScope::Records).unwrap().unwrap();
    log.truncate_to(Offset(3)).unwrap();
    append(&mut log, &batch(3)).unwrap();
    let result = job.run();
    assert_eq!(log.sync_done(&job, result).unwrap(), Offset(3));
    assert_eq!(sync(&mut log, SyncScope::Records), Offset(6));
}

#[test]
fn a_sync_is_due_when_kafkas_settings_say_so() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { flush_messages: 3, flush_ms: 50, ..LogConfig::default() });
    assert!(!log.sync_due(NOW));
    append(&mut log, &batch(2)).unwrap();
    assert!(!log.sync_due(Timestamp(NOW.0 + 49)) && log.sync_due(Timestamp(NOW.0 + 50)));
    append(&mut log, &batch(1)).unwrap();
    assert!(log.sync_due(NOW));
    sync(&mut log, SyncScope::Records);
    assert!(!log.sync_due(Timestamp(NOW.0 + 50)));
}

#[test]
fn megabytes_are_synced_early_once_somebody_waits_for_small_syncs() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig::default());
    let large = batch(10_000);
    let is_due_soon = |log: &mut Log| {
        let is_due = (0..(5 << 20) / large.len() + 1).any(|_| append(log, &large).is_ok() && log.sync_due(NOW));
        sync(log, SyncScope::Records);
        is_due
    };
    assert!(!is_due_soon(&mut log));
    append(&mut log, &batch(1)).unwrap();
    let Ok(SmallSync::Job(job)) = log.small_sync_job() else { panic!("it is small") };
    log.sync_done(&job, job.run()).unwrap();
    assert!(is_due_soon(&mut log) && is_due_soon(&mut log));
}

#[test]
fn batches_are_found_by_the_index_alone_where_each_has_an_entry() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(LogConfig { index_interval_bytes: 200, ..LogConfig::default() });
    // A batch of one record is smaller than the interval, so the one behind it has no entry.
    let counts = (0..400).map(|number| if number < 200 && number % 7 == 3 { 1 } else { 5 + number % 3 });
    let (mut places, mut position) = (Vec::new(), 0);
    for count in counts {
        let (bytes, base) = (batch(count), log.end());
        append(&mut log, &bytes).unwrap();
        places.push((base, log.end(), position, bytes.len() as u64));
        position += bytes.len() as u64;
    }
    for (number, (base, next, position, size)) in places.into_iter().enumerate() {
        let before = disk.bytes_read();
        for offset in base.0..next.0 {
            let read = log.read(Offset(offset), 1, log.end(), true).unwrap().unwrap();
            assert_eq!((read.base, read.range.position, read.range.len), (base, position, size));
        }
        assert!(number < 205 || disk.bytes_read() == before, "a header was read to find batch {number}");
    }
}
