//! Tests which records a cleaning removes, how far it goes, and when it is due.

use super::*;

#[test]
fn a_tombstone_goes_once_it_could_be_read_for_delete_retention_ms() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    append(&mut log, &keyed(&[("a", Some("1")), ("b", Some("2")), ("a", None)])).unwrap();
    roll(&mut log);
    append(&mut log, &keyed(&[("c", Some("3"))])).unwrap();
    let cleaned = clean(&mut log, NOW);
    assert_eq!((cleaned.from, cleaned.to), (Offset(0), Offset(3)));
    let [b, a, c] = [(1, b'b', Some(2)), (2, b'a', None), (3, b'c', Some(3))];
    assert_eq!(contents(&log), [b, a, c]);

    // There is nothing to clean, however late it is.
    assert_eq!(clean_with(&mut log, Timestamp(NOW.0 + 10 * TOMBSTONE_MS), limits(9), |_| ()), Ok(None));
    roll(&mut log);
    clean(&mut log, Timestamp(NOW.0 + TOMBSTONE_MS - 1));
    assert_eq!(contents(&log), [b, a, c]);
    append(&mut log, &keyed(&[("c", Some("4"))])).unwrap();
    roll(&mut log);
    clean(&mut log, Timestamp(NOW.0 + TOMBSTONE_MS));
    assert_eq!(contents(&log), [b, (4, b'c', Some(4))]);
}

#[test]
fn records_without_a_key_and_those_of_aborted_transactions_go_and_the_marker_stays_for_a_while() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    let mut model = Model::default();
    append_model(&mut log, &mut model, 2, &[(7, false)]);
    let (bytes, entry) = model.marker(2, false);
    assert!(append_all(&mut log, &mut model, &bytes, entry));
    append_model(&mut log, &mut model, 0, &[(8, false)]);
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(NOW, None, Some(b"no key"), &[]);
    append(&mut log, &builder.build()).unwrap();
    append(&mut log, &keyed(&[("a", Some("1"))])).unwrap();
    roll(&mut log);
    clean(&mut log, NOW);
    // The producer's last batch is there, without its record.
    let headers = headers(&log);
    let kinds: Vec<_> = headers
        .iter()
        .map(|header| (header.base_offset.0, header.record_count, header.attributes.is_control()))
        .collect();
    assert_eq!(kinds, [(0, 0, false), (1, 1, true), (2, 1, false), (4, 1, false)]);
    assert_eq!(headers[1].delete_horizon(), None, "something of its transaction is left");
}

#[test]
fn the_purged_offset_covers_the_records_that_made_a_commit_marker_obsolete() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    let mut model = Model::default();
    for _ in 0..2 {
        append_model(&mut log, &mut model, 2, &[(7, false)]);
        let (bytes, entry) = model.marker(2, true);
        assert!(append_all(&mut log, &mut model, &bytes, entry));
    }
    for round in 0..3 {
        append_model(&mut log, &mut model, 0, &[(8, false)]);
        roll(&mut log);
        clean(&mut log, Timestamp(NOW.0 + round * 2 * TOMBSTONE_MS));
    }
    let superseding = headers(&log)[0].base_offset;
    assert_eq!(superseding, Offset(2), "the first transaction and its marker are gone");
    assert!(log.purged_offset() > superseding, "{}", log.purged_offset());
}

#[test]
fn an_old_snapshot_does_not_reopen_a_transaction_that_compaction_has_removed() {
    for log_start in [Offset(0), Offset(1)] {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(config());
        let mut model = Model::default();
        // Too large to be merged, so that the snapshot between the two segments stays.
        let [first, second] = [10..17, 20..27].map(|keys| keys.map(|key| (key, false)).collect::<Vec<_>>());
        append_model(&mut log, &mut model, 2, &[(7, false)]);
        append_model(&mut log, &mut model, 0, &first);
        roll(&mut log);
        let (bytes, entry) = model.marker(2, true);
        assert!(append_all(&mut log, &mut model, &bytes, entry));
        append_model(&mut log, &mut model, 0, &second);
        let end = log.end();
        append_model(&mut log, &mut model, 0, &[(7, false)]);
        log.producers.remove_expired(Timestamp(i64::MAX), 0);
        for round in 0..3 {
            append_model(&mut log, &mut model, 0, &[(8, false)]);
            roll(&mut log);
            clean(&mut log, Timestamp(NOW.0 + round * 2 * TOMBSTONE_MS));
        }
        assert!(headers(&log).iter().all(|header| !header.has_producer_id()));
        log.advance_start(log_start).unwrap();
        log.truncate_to(end).unwrap();
        assert_eq!(log.last_stable_offset(log.end()), end);
    }
}

fn headers(log: &Log) -> Vec<protocol::records::BatchHeader> {
    let (mut headers, mut offset) = (Vec::new(), log.start());
    while let Some(read) = log.read(offset, 1, log.end(), true).unwrap() {
        let bytes = read.range.read().unwrap();
        let batch = RecordBatch::new(&bytes).unwrap();
        headers.push(*batch.header());
        offset = batch.next_offset();
    }
    headers
}

#[test]
fn small_segments_become_one_and_none_becomes_larger_than_it_may() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_bytes: 100_000, ..config() });
    let (mut model, keys) = (Model::default(), 20);
    for i in 0..200u8 {
        append_model(&mut log, &mut model, 0, &[(i % 20, false)]);
    }
    let mut again = |log: &mut Log, segment_bytes: u32| {
        append_model(log, &mut model, 0, &[(0, false)]);
        roll(log);
        log.set_config(LogConfig { segment_bytes, ..config() });
        clean(log, NOW);
        model.check(log);
        assert_eq!(records_of(log).len(), keys);
        assert!(log.segments.iter().all(|segment| segment.size <= u64::from(segment_bytes)));
        assert!(log.segments.windows(2).all(|pair| pair[0].next_offset == pair[1].base), "they tile");
        log.segment_bases().map(|base| base.0).collect::<Vec<_>>()
    };
    let split = again(&mut log, 400);
    assert_eq!(split, [0, 184, 187, 190, 193, 196, 199, 201], "three batches of 130 bytes each, 61 for an empty one");
    assert_eq!(again(&mut log, 900), [0, 187, 193, 199, 202]);
    assert_eq!(again(&mut log, 100_000), [0, 203]);
}

#[test]
fn a_cleaning_stays_below_the_high_watermark_and_open_transactions_and_what_is_young() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    let mut model = Model::default();
    for producer in [0, 0, 2, 0] {
        append_model(&mut log, &mut model, producer, &[(1, false)]);
        roll(&mut log);
    }
    let bound = |log: &mut Log, high_watermark: i64| {
        log.cleanable(NOW, Offset(high_watermark)).unwrap().map(|cleanable| cleanable.bound.0)
    };
    assert_eq!(bound(&mut log, 4), Some(0), "nothing is synced");
    sync(&mut log, SyncScope::Records);
    assert_eq!([0, 1, 2, 3, 4].map(|hw| bound(&mut log, hw)), [0, 1, 2, 2, 2].map(Some));
    let (bytes, entry) = model.marker(2, true);
    assert!(append_all(&mut log, &mut model, &bytes, entry));
    assert_eq!(bound(&mut log, 4), Some(2), "the marker is not committed");
    assert_eq!(bound(&mut log, 5), Some(4), "and the active segment is never cleaned");
    log.set_config(LogConfig { min_compaction_lag_ms: 1, ..config() });
    assert_eq!(bound(&mut log, 5), Some(0), "they are of this millisecond");
    assert_eq!(log.cleanable(Timestamp(NOW.0 + 1), Offset(5)).unwrap().unwrap().bound, Offset(4));
    log.set_config(LogConfig { compact: false, ..config() });
    assert_eq!(bound(&mut log, 5), None);
}

#[test]
fn it_is_time_when_enough_is_dirty_or_something_waits_for_too_long() {
    let mut node = Node::new(&FaultDisk::new(1));
    let at = |ms: i64| Timestamp(NOW.0 + ms);
    let mut log = node.open(LogConfig { min_cleanable_ratio: 0.6, max_compaction_lag_ms: 5000, ..config() });
    let mut model = Model::default();
    append_model(&mut log, &mut model, 0, &[(1, false)]);
    roll(&mut log);
    let cleaned = clean(&mut log, NOW);
    assert_eq!(cleaned.to, Offset(1));
    append_model(&mut log, &mut model, 0, &[(2, false)]);
    roll(&mut log);
    sync(&mut log, SyncScope::Records);
    let mut due = |ms: i64| log.cleanable(at(ms), Offset(2)).unwrap().unwrap();
    assert_eq!((due(0).ratio(), due(0).is_due()), (0.5, false));
    assert_eq!((due(5000).overdue_ms, due(5000).is_due()), (0, false));
    assert_eq!((due(5001).overdue_ms, due(5001).is_due()), (1, true));
    log.note_purged(Offset(2));
    assert!(log.cleanable(NOW, Offset(2)).unwrap().unwrap().is_due());
}

#[test]
fn a_map_that_is_too_small_takes_several_cleanings_even_in_the_middle_of_a_batch() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig { segment_bytes: 100_000, ..config() });
    let mut model = Model::default();
    let keys: Vec<_> = (0..20u8).map(|key| (key, false)).collect();
    append_model(&mut log, &mut model, 1, &keys);
    append_model(&mut log, &mut model, 1, &keys);
    roll(&mut log);
    sync(&mut log, SyncScope::Records);
    let mut ends = Vec::new();
    while let Some(cleaned) = clean_with(&mut log, NOW, limits(7), |_| ()).unwrap() {
        ends.push(cleaned.to.0);
        model.check(&log);
    }
    assert_eq!(ends, [7, 14, 21, 28, 35, 40]);
    assert_eq!(records_of(&log).iter().map(|record| record.offset).collect::<Vec<_>>(), (20..40).collect::<Vec<_>>());
}

#[test]
fn only_a_replicated_commit_supersedes_a_record_after_a_restart() {
    use ControlRecordType::{Abort, Commit};
    for (high_watermark, outcome) in (0..=3).flat_map(|offset| [(Offset(offset), Abort), (Offset(offset), Commit)]) {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(config());
        let mut second = BatchBuilder::new(Compression::NONE).producer(ProducerId(7), ProducerEpoch(0), 0);
        second = second.transactional();
        second.append(NOW, Some(b"k"), Some(b"second"), &[]);
        for batch in [keyed(&[("k", Some("first"))]), second.build()] {
            append(&mut log, &batch).unwrap();
        }
        roll(&mut log);
        append(&mut log, &super::super::transactions::marker(7, outcome)).unwrap();
        node.stop(log);

        let mut log = node.open(config());
        if let Some(job) = log.clean_job(NOW, high_watermark, limits(10)).unwrap() {
            run(&mut log, job, |_| ()).unwrap().unwrap();
        }
        let first = log.read(Offset::ZERO, 1, log.end(), true).unwrap().unwrap().range.read().unwrap();
        let is_superseded = BatchHeader::read(&first).unwrap().base_offset > Offset::ZERO;
        assert_eq!(is_superseded, outcome == Commit && high_watermark == log.end(), "{outcome:?} {high_watermark}");
    }
}

#[test]
fn the_saved_high_watermark_covers_the_records_that_supersede_removed_ones() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(config());
    for value in ["old", "new"] {
        append(&mut log, &keyed(&[("a", Some(value))])).unwrap();
        roll(&mut log);
    }
    clean(&mut log, NOW);
    disk.kill();
    assert_eq!(node.open(config()).end(), Offset(2));
    assert_eq!(node.dir.as_ref().unwrap().checkpoint(Checkpoint::HighWatermark, &partition()), Some(Offset(2)));
}
