//! Corrupts the files of a log, and repairs them from a list of its batches.

use protocol::records::ControlRecordType;

use super::{transactions::marker, *};
use crate::CleanLimits;

/// Each batch with its offsets.
pub(super) type Batches = Vec<(OffsetRange, Vec<u8>)>;

/// What consumers can get.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Content {
    pub(super) batches: Batches,
    /// Producer, first offset and marker of the aborted transactions.
    aborted: Vec<(i64, i64, i64)>,
    pub(super) holes: Vec<OffsetRange>,
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sizes: Vec<_> = self.batches.iter().map(|(offsets, bytes)| (offsets.start.0, bytes.len())).collect();
        write!(f, "batches {sizes:?}, aborted {:?}, holes {:?}", self.aborted, self.holes)
    }
}

pub(super) fn config(is_compacted: bool) -> LogConfig {
    LogConfig { compact: is_compacted, min_cleanable_ratio: 0.0, ..small() }
}

fn record(producer: i64, sequence: i32, key: i32) -> Vec<u8> {
    let builder = BatchBuilder::new(Compression::default());
    let mut builder = builder.producer(ProducerId(producer), ProducerEpoch(0), sequence).transactional();
    builder.append(Timestamp(NOW.0 + i64::from(sequence)), Some(&key.to_be_bytes()), Some(&[b'x'; 200]), &[]);
    builder.build()
}

/// Overlapping transactions of two producers in several epochs. Every third is aborted.
pub(super) fn append_rounds(log: &mut Log, rounds: std::ops::Range<i32>) {
    for round in rounds {
        log.begin_epoch(LeaderEpoch(2 + round / 5));
        for producer in [1, 2] {
            let key = if producer == 1 { round } else { -1 - round % 2 };
            append(log, &record(producer, round, key)).unwrap();
        }
        for producer in [1, 2] {
            let is_aborted = (round + producer) % 3 == 0;
            let kind = if is_aborted { ControlRecordType::Abort } else { ControlRecordType::Commit };
            append(log, &marker(producer.into(), kind)).unwrap();
        }
    }
    sync(log, SyncScope::Checkpoint);
}

pub(super) fn compact(log: &mut Log) {
    let limits = CleanLimits { map_bytes_max: 1 << 16, load_factor: 0.9, io_bytes: 1, secret: [1, 2] };
    super::compaction::clean_with(log, NOW, limits, |_| {}).unwrap().unwrap();
}

pub(super) fn filled(disk: &FaultDisk, is_compacted: bool) -> (Node, Log) {
    let mut node = Node::new(disk);
    let mut log = node.open(config(is_compacted));
    append_rounds(&mut log, 0..14);
    if is_compacted {
        compact(&mut log);
    }
    (0..2).for_each(|_| log.age_tail());
    (node, log)
}

/// Does what the repair worker does before it looks for records.
fn examine(node: &Node, log: &mut Log) {
    log.restore_files(NOW).unwrap();
    for base in node.dir.as_ref().unwrap().take_suspects().into_iter().flat_map(|(_, bases)| bases) {
        let mut scrub = log.scrub(log.scrub_cursor(base)).unwrap().unwrap();
        scrub.run(u64::MAX);
        log.apply_scrub(&scrub);
    }
    log.list_update().save().unwrap();
}

/// Reads as a consumer does, and skips the holes.
pub(super) fn content(node: &Node, log: &mut Log) -> Content {
    let (mut content, mut offset) = (Content::default(), log.start());
    for _ in 0..1000 {
        let read = match log.read(offset, 700, log.end(), true) {
            Ok(Some(read)) => read,
            Ok(None) if content.holes.is_empty() => {
                // Compaction drops the entries of transactions that have no records left.
                let has_records = |&(id, first, marker): &(i64, i64, i64)| {
                    let mut headers = content.batches.iter().map(|(_, bytes)| BatchHeader::read(bytes).unwrap());
                    headers.any(|it| {
                        it.producer_id.0 == id && it.record_count > 0 && (first..marker).contains(&it.base_offset.0)
                    })
                };
                let aborted = transactions::listed(log).into_iter().filter(has_records).collect();
                return Content { aborted, ..content };
            }
            Ok(None) => return content,
            Err(ReadError::Damaged(hole)) => {
                offset = hole.offsets.end;
                content.holes.push(hole.offsets);
                continue;
            }
            Err(ReadError::Unreadable(_)) => {
                examine(node, log);
                continue;
            }
            Err(error) => panic!("at {offset}: {error}"),
        };
        if let Some(mut scrub) = log.scrub_for_read(&read).unwrap() {
            // Half of the reads take the path of encrypted connections.
            if offset.0 % 2 == 1 {
                scrub.load();
            }
            if !scrub.verify() {
                log.apply_scrub(&scrub);
                continue;
            }
        }
        let bytes = read.range.read().unwrap();
        let mut rest = &bytes[..];
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            content.batches.push((batch.base_offset..batch.next_offset(), batch.bytes().to_vec()));
            (offset, rest) = (batch.next_offset(), behind);
        }
    }
    panic!("no progress at {offset}")
}

/// Fills all holes from `copy`, except for the offsets `lost`. Those are given up if `gives_up` is set.
pub(super) fn repair(log: &mut Log, copy: &Batches, lost: &OffsetRange, gives_up: bool) {
    fill_holes(log, copy, lost, gives_up);
    sync(log, SyncScope::Records);
    reindex(log);
}

fn fill_holes(log: &mut Log, copy: &Batches, lost: &OffsetRange, gives_up: bool) {
    let mut from = Offset::ZERO;
    loop {
        let mut repair = match log.next_repair(from, NOW).unwrap() {
            NextRepair::Job(repair) => repair,
            NextRepair::AfterSync => {
                sync(log, SyncScope::Records);
                continue;
            }
            NextRepair::Nothing => break,
        };
        if gives_up {
            repair.set_discards(&repair.holes());
        }
        for hole in repair.holes() {
            for part in [hole.start..hole.end.min(lost.start), hole.start.max(lost.end)..hole.end] {
                let batches = copy.iter().filter(|(offsets, _)| part.contains(&offsets.start));
                let bytes: Vec<u8> = batches.flat_map(|(_, bytes)| bytes.clone()).collect();
                if !part.is_empty() {
                    repair.add(part, &bytes, (Offset::ZERO, Offset::ZERO)).unwrap();
                }
            }
        }
        for offsets in repair.remaining().into_iter().filter(|_| gives_up) {
            log.give_up(&mut repair, offsets, &[], log.end()).unwrap();
        }
        from = repair.offsets().end;
        if repair.has_progress() {
            assert!(log.begin_repair(&mut repair).unwrap());
            let group = match repair.write(&mut |_| true) {
                // The worker's next round scrubs the segment first.
                Err(crate::CleanError::Aborted) => {
                    from = repair.offsets().start;
                    let mut scrub = log.scrub(log.scrub_cursor(from)).unwrap().unwrap();
                    scrub.run(u64::MAX);
                    assert!(log.apply_scrub(&scrub), "the repair was aborted without a new hole");
                    continue;
                }
                written => written.unwrap(),
            };
            let Installed::Swap(swap) = log.install_repair(&repair, group) else { panic!("stale") };
            log.swapped(&swap, swap.run().map(drop)).unwrap();
        }
    }
}

pub(super) const NOTHING: OffsetRange = Offset(0)..Offset(0);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// A bit in this byte of the second batch: its base offset, length, epoch, attributes or records.
    Flip(usize, u8),
    /// The file ends so many bytes into the second batch.
    Truncate(u64),
    Garbage,
    Delete,
    DeleteWithIndexes,
    DeleteDirectory,
}

const FAULTS: [Fault; 13] = [
    Fault::Flip(7, 0),
    Fault::Flip(7, 1),
    Fault::Flip(10, 0),
    Fault::Flip(15, 0),
    Fault::Flip(13, 4),
    Fault::Flip(22, 4),
    Fault::Flip(69, 0),
    Fault::Truncate(0),
    Fault::Truncate(30),
    Fault::Garbage,
    Fault::Delete,
    Fault::DeleteWithIndexes,
    Fault::DeleteDirectory,
];

fn inject(node: &Node, disk: &FaultDisk, base: Offset, fault: Fault) {
    let name = format!("{:020}.log", base.0);
    let (path, bytes) = (node.path(&name), node.file(&name));
    let second = next_batch(&bytes).unwrap().unwrap().0.bytes().len();
    let file = disk.open(&path, Open::Existing).unwrap();
    match fault {
        Fault::Flip(byte, bit) => disk.flip_bit(&path, second + byte, bit),
        Fault::Truncate(more) => file.truncate(second as u64 + more).unwrap(),
        Fault::Garbage => file.write_at(bytes.len() as u64, &mut [std::io::IoSlice::new(&[7; 90])]).unwrap(),
        Fault::Delete => unlink(node, |other| other == name),
        Fault::DeleteWithIndexes => unlink(node, |other| other.starts_with(&name[..20])),
        Fault::DeleteDirectory => {
            unlink(node, |_| true);
            disk.remove_dir(&node.root.join("orders-0")).unwrap();
            return disk.sync_dir(&node.root).unwrap();
        }
    }
    file.sync().unwrap();
    disk.sync_dir(&node.root.join("orders-0")).unwrap();
}

/// Every batch is either intact or inside a hole.
pub(super) fn assert_no_silent_change(before: &Content, after: &Content, case: &str) {
    let is_reported = |offsets: &OffsetRange| after.holes.iter().any(|hole| hole.contains(&offsets.start));
    let expected: Batches = before.batches.iter().filter(|(offsets, _)| !is_reported(offsets)).cloned().collect();
    let bases = |batches: &Batches| batches.iter().map(|(offsets, _)| offsets.start.0).collect::<Vec<_>>();
    assert!(
        after.batches == expected,
        "{case}: {:?} with {:?}, not {:?}",
        bases(&after.batches),
        after.holes,
        bases(&expected)
    );
}

#[test]
fn every_fault_is_found_by_readers_and_repaired() {
    for (is_compacted, is_running) in [(false, false), (false, true), (true, false), (true, true)] {
        let count = filled(&FaultDisk::new(1), is_compacted).1.segment_bases().len();
        for (at, fault) in [0, 1, count - 1].into_iter().flat_map(|at| FAULTS.map(|fault| (at, fault))) {
            // A stopped log that has lost its end has another way back.
            if !is_running && (fault == Fault::DeleteDirectory || at == count - 1 && !matches!(fault, Fault::Flip(..)))
            {
                continue;
            }
            let case = format!("compacted {is_compacted}, running {is_running}, segment {at}, {fault:?}");
            let disk = FaultDisk::new(1);
            let (mut node, mut log) = filled(&disk, is_compacted);
            let base = log.segment_bases().nth(at).unwrap();
            let before = content(&node, &mut log);
            if is_running {
                inject(&node, &disk, base, fault);
            } else {
                node.stop(log);
                inject(&node, &disk, base, fault);
                log = node.open(config(is_compacted));
            }
            assert_no_silent_change(&before, &content(&node, &mut log), &case);
            examine(&node, &mut log);
            repair(&mut log, &before.batches, &NOTHING, false);
            assert_eq!(content(&node, &mut log), before, "{case}");
            node.stop(log);
            let (mut log, warnings) = node.try_open(config(is_compacted)).unwrap();
            scrub_all(&log);
            assert!(!log.needs_repair() || fault == Fault::Garbage, "{case}");
            assert!(content(&node, &mut log) == before, "{case}: after a restart, with {warnings:?}");
        }
    }
}

#[test]
fn a_repair_keeps_the_batches_that_overlap_the_next_segment() {
    let (mut node, mut log) = filled(&FaultDisk::new(1), false);
    let before = content(&node, &mut log);
    let [first, second] = [0, 1].map(|at| format!("{:020}.log", log.segment_bases().nth(at).unwrap().0));
    node.stop(log);
    let excess = node.file(&second);
    write_file(&*node.disk, &node.path(&first), &[node.file(&first), excess.clone()].concat()).unwrap();
    let mut log = node.open(config(false));
    repair(&mut log, &before.batches, &NOTHING, false);
    assert_eq!(content(&node, &mut log), before);
    assert!(node.file(&format!("milena.corrupt-{}.excess", &second[..20])) == excess);
}

#[test]
fn a_crash_during_a_repair_neither_loses_a_batch_nor_hides_the_hole() {
    for is_compacted in [false, true] {
        for fault in [Fault::Flip(69, 0), Fault::Truncate(0), Fault::DeleteWithIndexes] {
            let disk = FaultDisk::new(1);
            let (mut node, mut log) = filled(&disk, is_compacted);
            let base = log.segment_bases().nth(1).unwrap();
            let before = content(&node, &mut log);
            node.stop(log);
            inject(&node, &disk, base, fault);
            let mut log = node.open(config(is_compacted));
            let damaged = content(&node, &mut log);
            disk.keep_history();
            examine(&node, &mut log);
            // One batch stays missing, so the segment is split.
            let first = before.batches.iter().find(|(offsets, _)| offsets.start >= damaged.holes[0].start).unwrap();
            let lost = if matches!(fault, Fault::Flip(..)) { NOTHING } else { first.0.clone() };
            repair(&mut log, &before.batches, &lost, false);
            for (step, disk) in disk.take_history().into_iter().enumerate() {
                let case = format!("compacted {is_compacted}, {fault:?}, step {step}");
                disk.crash();
                let mut node = Node { disk: Arc::new(disk), root: ROOT.into(), starts: node.starts, dir: None };
                let mut log = node.open(config(is_compacted));
                let after = content(&node, &mut log);
                assert_no_silent_change(&before, &after, &case);
                assert!(
                    damaged.batches.iter().all(|batch| after.batches.contains(batch)),
                    "{case}: {after:?} {damaged:?}"
                );
                repair(&mut log, &before.batches, &NOTHING, false);
                assert!(content(&node, &mut log) == before, "{case}");
            }
        }
    }
}

#[test]
fn corrupt_index_files_are_not_used_and_are_rebuilt() {
    for (extension, is_active) in
        ["index", "timeindex", "txnindex"].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        for fault in ["flip", "truncate", "delete"] {
            let disk = FaultDisk::new(1);
            let (mut node, mut log) = filled(&disk, false);
            let by_time = |log: &Log| {
                (0..15).map(|ms| log.offset_for_timestamp(Timestamp(NOW.0 + ms)).unwrap()).collect::<Vec<_>>()
            };
            let before = (content(&node, &mut log), by_time(&log));
            let base = if is_active { log.segment_bases().last() } else { log.segment_bases().nth(1) };
            node.stop(log);
            let name = format!("{:020}.{extension}", base.unwrap().0);
            let bytes = node.file(&name);
            let entry =
                [("index", 8), ("timeindex", 12), ("txnindex", 34)].iter().find(|it| it.0 == extension).unwrap().1;
            match fault {
                "flip" => disk.flip_bit(&node.path(&name), 7, 0),
                "truncate" => drop(write_file(&disk, &node.path(&name), &bytes[..bytes.len() - entry]).unwrap()),
                _ => unlink(&node, |other| other == name),
            }
            let mut log = node.open(small());
            assert!((content(&node, &mut log), by_time(&log)) == before, "{name}, {fault}");
            scrub_all(&log);
            repair(&mut log, &Vec::new(), &NOTHING, false);
            node.stop(log);
            assert_eq!(node.file(&name), bytes, "{name}, {fault}");
        }
    }
}

#[test]
fn giving_up_a_batch_changes_the_outcome_of_no_transaction() {
    let (node, mut log) = filled(&FaultDisk::new(1), false);
    let before = content(&node, &mut log);
    let committed = |content: &Content| {
        let headers = content.batches.iter().map(|(_, bytes)| BatchHeader::read(bytes).unwrap());
        let is_aborted = |header: &BatchHeader| {
            let covers = |&(id, first, last): &(i64, i64, i64)| {
                id == header.producer_id.0 && (first..last).contains(&header.base_offset.0)
            };
            content.aborted.iter().any(covers)
        };
        headers
            .filter(|it| it.record_count > 0 && !it.attributes.is_control() && !is_aborted(it))
            .map(|it| it.base_offset)
            .collect::<Vec<_>>()
    };
    for (lost, _) in &before.batches[8..24] {
        let disk = FaultDisk::new(1);
        let (mut node, mut log) = filled(&disk, false);
        let read = log.read(lost.start, 1, log.end(), true).unwrap().unwrap();
        disk.flip_bit(read.range.file.path(), read.range.position as usize + 69, 0);
        assert_eq!(content(&node, &mut log).holes, std::slice::from_ref(lost));
        repair(&mut log, &Vec::new(), lost, true);
        assert!(node.files().iter().any(|name| name.starts_with("milena.corrupt-")));
        // A new replica has only the batches.
        node.stop(log);
        unlink(&node, |name| !name.ends_with(".log") && name != crate::PARTITION_METADATA);
        let mut log = node.open(small());
        // Without the segment list, a gap has to be discarded again.
        repair(&mut log, &Vec::new(), lost, true);
        let expected: Vec<_> = committed(&before).into_iter().filter(|offset| *offset != lost.start).collect();
        assert_eq!(committed(&content(&node, &mut log)), expected, "without {lost:?}");
        assert_eq!(log.last_stable_offset(log.end()), log.end());
    }
}

#[test]
fn a_kill_after_the_directory_was_deleted_hides_no_hole() {
    for is_compacted in [false, true] {
        let disk = FaultDisk::new(1);
        let (mut node, mut log) = filled(&disk, is_compacted);
        let before = content(&node, &mut log);
        inject(&node, &disk, Offset::ZERO, Fault::DeleteDirectory);
        log.restore_files(NOW).unwrap();
        drop(log);
        let mut log = node.open(config(is_compacted));
        assert_no_silent_change(&before, &content(&node, &mut log), &format!("compacted {is_compacted}"));
    }
}

#[test]
fn compaction_does_not_copy_a_header_that_changes_between_its_passes() {
    for fault in [Fault::Flip(7, 0), Fault::Flip(7, 1), Fault::Flip(15, 0)] {
        let disk = FaultDisk::new(1);
        let (node, mut log) = filled(&disk, true);
        append_rounds(&mut log, 14..30);
        let limits = CleanLimits { map_bytes_max: 1 << 16, load_factor: 0.9, io_bytes: 1, secret: [1, 2] };
        let mut job = log.clean_job(NOW, log.end(), limits).unwrap().unwrap();
        job.prepare(&mut |_| true).unwrap();
        inject(&node, &disk, Offset::ZERO, fault);
        assert!(matches!(job.next_group(&mut |_| true), Err(crate::CleanError::Unreadable(_))), "{fault:?}");
    }
}

#[test]
fn a_backup_that_is_copied_over_a_compacted_log_is_not_served() {
    let disk = FaultDisk::new(1);
    let (mut node, log) = filled(&disk, true);
    node.stop(log);
    let backup: Vec<_> = node.files().into_iter().map(|name| (node.path(&name), node.file(&name))).collect();
    let mut log = node.open(config(true));
    append_rounds(&mut log, 14..30);
    compact(&mut log);
    let before = content(&node, &mut log);
    node.stop(log);
    backup.iter().for_each(|(path, bytes)| drop(write_file(&disk, path, bytes).unwrap()));
    let mut log = node.open(config(true));
    assert_no_silent_change(&before, &content(&node, &mut log), "restored");
    repair(&mut log, &before.batches, &NOTHING, false);
    assert_eq!(content(&node, &mut log), before);
}

#[test]
fn a_wrong_epoch_below_the_log_start_costs_no_other_batch() {
    let disk = FaultDisk::new(1);
    let (node, mut log) = filled(&disk, false);
    log.advance_start(Offset(1)).unwrap();
    let before = content(&node, &mut log);
    disk.flip_bit(&node.path("00000000000000000000.log"), 15, 1);
    let mut scrub = log.scrub(None).unwrap().unwrap();
    scrub.run(u64::MAX);
    assert!(log.apply_scrub(&scrub));
    assert_eq!(content(&node, &mut log), before);
    repair(&mut log, &Vec::new(), &(Offset(0)..Offset(1)), false);
    assert_eq!((log.damage(), content(&node, &mut log).batches), (Vec::new(), before.batches));
}

#[test]
fn the_oldest_segment_is_a_hole_unless_retention_has_removed_it() {
    for (is_earlier_release, marked) in [(false, None), (true, None), (true, Some(0)), (true, Some(1))] {
        let (mut node, log) = filled(&FaultDisk::new(1), false);
        let bases: Vec<_> = log.segment_bases().collect();
        node.stop(log);
        unlink(&node, |name| name.starts_with("00000000000000000000."));
        if is_earlier_release {
            run_earlier_release(&node);
        }
        marked.into_iter().for_each(|at: usize| {
            drop(write_file(&*node.disk, &node.path(&format!("milena.start-{}", bases[at])), b""))
        });
        let is_hole = !is_earlier_release || marked == Some(0);
        for _ in 0..2 {
            let log = node.open(small());
            let holes: Vec<_> = log.damage().into_iter().map(|hole| hole.offsets).collect();
            assert_eq!(holes, Vec::from_iter(is_hole.then(|| bases[0]..bases[1])), "{marked:?}");
            assert_eq!(log.start(), bases[usize::from(!is_hole)]);
            assert!(!node.files().iter().any(|name| name.starts_with("milena.start-")));
            node.stop(log);
        }
    }
}

#[test]
fn the_scrubber_adds_checksums_to_the_segments_of_an_earlier_release() {
    let (mut node, mut log) = filled(&FaultDisk::new(1), false);
    let before = content(&node, &mut log);
    node.stop(log);
    run_earlier_release(&node);
    let mut log = node.open(small());
    scrub_all(&log);
    repair(&mut log, &Vec::new(), &NOTHING, false);
    node.stop(log);
    unlink(&node, |name| name.ends_with(".txnindex"));
    let mut log = node.open(small());
    assert_eq!(content(&node, &mut log), before);
}

#[test]
fn only_records_that_were_just_appended_are_sent_without_verification() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(small());
    append(&mut log, &batch(1)).unwrap();
    for is_verified in [false, false, true] {
        let read = log.read(Offset::ZERO, 1, log.end(), true).unwrap().unwrap();
        assert_eq!(log.scrub_for_read(&read).unwrap().is_some(), is_verified);
        log.age_tail();
    }
}

#[test]
fn corruption_of_unsynced_records_is_a_hole_but_a_power_cut_is_not() {
    for seed in 0..40 {
        let (disk, is_corrupt) = (FaultDisk::new(seed), seed < 10);
        let mut node = Node::new(&disk);
        let mut log = node.open(LogConfig::default());
        append(&mut log, &batch(1)).unwrap();
        sync(&mut log, SyncScope::Checkpoint);
        (0..12).for_each(|_| _ = append(&mut log, &batch(9)).unwrap());
        drop(log);
        let lost = Offset(1 + 9 * seed as i64);
        if is_corrupt {
            let byte = batch(1).len() + seed as usize * batch(9).len() + 100;
            disk.flip_bit(&node.path("00000000000000000000.log"), byte, 0);
            disk.kill();
        } else {
            disk.crash();
        }
        node.dir = None;
        let (log, _) = node.start().open_replicated_log(&partition(), TOPIC_ID, LogConfig::default(), NOW).unwrap();
        let holes: Vec<_> = log.damage().into_iter().map(|hole| hole.offsets).collect();
        assert_eq!(holes, Vec::from_iter(is_corrupt.then(|| lost..lost.plus(9))), "seed {seed}");
        assert!(!is_corrupt || log.end() == Offset(109));
    }
}

#[test]
fn a_repair_does_not_use_the_last_free_space() {
    let disk = FaultDisk::new(1);
    let (mut node, mut log) = filled(&disk, false);
    let before = content(&node, &mut log);
    node.stop(log);
    inject(&node, &disk, Offset::ZERO, Fault::Delete);
    let mut log = node.open(small());
    let (free, total) = disk.space(&node.root).unwrap();
    disk.set_capacity(total - free + 100);
    node.dir.as_ref().unwrap().look_at_space(0).unwrap();
    let NextRepair::Job(mut repair) = log.next_repair(Offset::ZERO, NOW).unwrap() else { panic!("no hole") };
    let (offsets, bytes) = &before.batches[0];
    assert!(matches!(
        repair.add(offsets.clone(), bytes, (Offset::ZERO, Offset::ZERO)),
        Err(crate::CleanError::DiskFull)
    ));
}

#[test]
fn a_batch_that_is_readable_again_is_kept_although_the_next_one_is_missing() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(LogConfig::default());
    (0..3).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    log.roll(log.end(), NOW).unwrap();
    node.stop(log);
    let (path, size) = (node.path("00000000000000000000.log"), batch(1).len());
    disk.cut_off(&path, 2 * size);
    let mut log = node.open(LogConfig::default());
    disk.flip_bit(&path, size + 70, 0);
    content(&node, &mut log);
    disk.flip_bit(&path, size + 70, 0);

    let NextRepair::Job(mut repair) = log.next_repair(Offset::ZERO, NOW).unwrap() else { panic!("no repair") };
    assert_eq!(repair.remaining(), [Offset(1)..Offset(3)]);
    repair.reread().unwrap();
    assert_eq!(repair.remaining(), [Offset(2)..Offset(3)]);
}

#[test]
fn a_repair_knows_whether_its_hole_begins_outside_transactions() {
    let commit = marker(1, ControlRecordType::Commit);
    let script = [record(1, 0, 1), commit.clone(), record(1, 1, 2), record(1, 2, 3), commit];
    let config = LogConfig { segment_bytes: 1, ..config(true) };
    // An earlier hole may hide the start of a transaction.
    for (lost, is_outside) in [(&[1][..], false), (&[2], true), (&[3], false), (&[0, 2], false)] {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(config);
        script.iter().for_each(|it| _ = append(&mut log, it).unwrap());
        node.stop(log);
        unlink(&node, |name| lost.iter().any(|base| name == format!("{base:020}.log")));
        let last = Offset(lost[lost.len() - 1]);
        let NextRepair::Job(repair) = node.open(config).next_repair(last, NOW).unwrap() else { panic!("no repair") };
        assert_eq!(repair.outside_transactions(), is_outside.then_some(last), "{lost:?}");
    }
}

#[test]
fn a_stop_just_after_a_repair_keeps_the_rebuilt_transaction_index() {
    let (node, mut log) = filled(&FaultDisk::new(1), false);
    let before = content(&node, &mut log);
    for (lost, _) in &before.batches[8..24] {
        let disk = FaultDisk::new(1);
        let (mut node, log) = filled(&disk, false);
        let read = log.read(lost.start, 1, log.end(), true).unwrap().unwrap();
        node.stop(log);
        disk.flip_bit(read.range.file.path(), read.range.position as usize + 69, 0);
        unlink(&node, |name| name == crate::segment_list::FILE_NAME);
        let mut log = node.open(small());
        content(&node, &mut log);
        fill_holes(&mut log, &before.batches, &NOTHING, false);
        write_indexes(&mut log);
        node.stop(log);
        let mut log = node.open(small());
        assert_eq!(content(&node, &mut log), before, "{lost:?}");
    }
}
