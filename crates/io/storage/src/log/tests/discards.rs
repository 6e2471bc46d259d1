//! A discard on one replica gives every transaction its outcome on all of them, however far they are compacted.

use proptest::{collection::vec, option, prelude::*, sample::select};
use protocol::records::ControlRecordType;

use super::{
    repair::content,
    segment_list::open_replicated,
    transactions::{listed, marker},
    *,
};
use crate::{CleanLimits, Installed, NextRepair, Repair};

/// A record or a marker of a producer.
type Step = (i64, Option<ControlRecordType>);

/// A replica, and which of its files it loses besides the batch.
#[derive(Clone, Copy, Debug)]
struct Replica {
    /// After how many steps it is compacted.
    compacted_at: Option<usize>,
    loses_index: bool,
    loses_snapshots: bool,
}

fn config() -> LogConfig {
    LogConfig { compact: true, min_cleanable_ratio: 0.0, delete_retention_ms: i64::MAX / 2, ..small() }
}

/// Every record has a key of its own, so compaction only removes aborted ones.
fn record(producer: i64, sequence: i32, offset: Offset) -> Vec<u8> {
    let builder = BatchBuilder::new(Compression::default());
    let mut builder = builder.producer(ProducerId(producer), ProducerEpoch(0), sequence).transactional();
    builder.append(NOW, Some(&offset.0.to_be_bytes()), Some(&[b'x'; 300]), &[]);
    builder.build()
}

fn replica() -> impl Strategy<Value = Replica> {
    (option::of(4..=STEPS), any::<bool>(), any::<bool>())
        .prop_map(|(compacted_at, loses_index, loses_snapshots)| Replica { compacted_at, loses_index, loses_snapshots })
}

const STEPS: usize = 20;

/// Writes `script`, and corrupts the batches at `lost`. `None` if compaction has removed one of them.
fn open_corrupt(replica: Replica, script: &[Step], lost: &OffsetRange) -> Option<(Node, Log)> {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(config());
    let mut sequences = [0.., 0.., 0..];
    for (done, &(producer, kind)) in (1..).zip(script) {
        let mut next_record = || record(producer, sequences[producer as usize].next().unwrap(), log.end());
        let bytes = kind.map_or_else(&mut next_record, |kind| marker(producer, kind));
        append(&mut log, &bytes).unwrap();
        if replica.compacted_at == Some(done) {
            sync(&mut log, SyncScope::Checkpoint);
            let limits = CleanLimits { map_bytes_max: 1 << 16, load_factor: 0.9, io_bytes: 1, secret: [1, 2] };
            compaction::clean_with(&mut log, NOW, limits, |_| {}).unwrap();
        }
    }
    let mut corrupt = Vec::new();
    for offset in (lost.start.0..lost.end.0).map(Offset) {
        let read = log.read(offset, 1, log.end(), true).unwrap().filter(|read| read.base == offset)?;
        corrupt.push((log.segment_bases().filter(|base| *base <= offset).last()?, read.range.position));
    }
    node.stop(log);
    for (base, position) in corrupt {
        disk.flip_bit(&node.path(&format!("{:020}.log", base.0)), position as usize + 30, 0);
        unlink(&node, |name| {
            replica.loses_index && name == format!("{:020}.txnindex", base.0)
                || replica.loses_snapshots && name.ends_with(".snapshot")
        });
    }
    let log = open_replicated(&mut node, config());
    for base in log.segment_bases().collect::<Vec<_>>() {
        if let Some(mut scrub) = log.scrub(log.scrub_cursor(base)).unwrap() {
            scrub.run(u64::MAX);
            log.apply_scrub(&scrub);
        }
    }
    Some((node, log))
}

/// Lets `fill` complete each repair. Returns `false` if a discard would have to be forced.
pub(super) fn repair_with(log: &mut Log, mut fill: impl FnMut(&Log, &mut Repair)) -> bool {
    loop {
        let mut repair = match log.next_repair(Offset::ZERO, NOW).unwrap() {
            NextRepair::Job(repair) => repair,
            NextRepair::AfterSync => {
                sync(log, SyncScope::Records);
                continue;
            }
            NextRepair::Nothing => return true,
        };
        fill(log, &mut repair);
        if !repair.ambiguous().is_empty() {
            return false;
        }
        assert!(log.begin_repair(&mut repair).unwrap());
        let group = repair.write(&mut |_| true).unwrap();
        let Installed::Swap(swap) = log.install_repair(&repair, group) else { panic!("stale") };
        log.swapped(&swap, swap.run().map(drop)).unwrap();
    }
}

/// Adds the `batches` and gaps of `source`, except at its own holes.
fn fetch(repair: &mut Repair, batches: &[(OffsetRange, Vec<u8>)], source: &Log) {
    let holes = source.damage();
    for offset in repair.remaining().into_iter().flat_map(|hole| hole.start.0..hole.end.0).map(Offset) {
        if !holes.iter().any(|hole| hole.offsets.contains(&offset)) {
            let bytes = batches.iter().find(|(offsets, _)| offsets.start == offset).map_or(&[][..], |(_, bytes)| bytes);
            repair.add(offset..offset.plus(1), bytes, (source.first_dirty(), Offset::ZERO)).unwrap();
        }
    }
}

/// Whether each record is aborted, for those of transactions that have ended.
fn outcomes(script: &[Step]) -> Vec<(i64, i64, bool)> {
    let records = (0..).zip(script).filter(|(_, (_, kind))| kind.is_none());
    let with_outcome = |(offset, &(producer, _)): (i64, &Step)| {
        let end = script[offset as usize..].iter().find_map(|(id, kind)| kind.filter(|_| *id == producer))?;
        Some((producer, offset, end == ControlRecordType::Abort))
    };
    records.filter_map(with_outcome).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_replica_that_copies_a_discard_exposes_no_aborted_record(
        script in vec((0..3i64, option::of(select(&[ControlRecordType::Commit, ControlRecordType::Abort]))), STEPS),
        (start, len) in (1..14i64, 1..6i64),
        replicas in [replica(), replica()],
    ) {
        let lost = Offset(start)..Offset(start + len);
        let [Some((node, mut log)), Some((other_node, mut other))] = replicas.map(|it| open_corrupt(it, &script, &lost))
        else {
            return Ok(());
        };
        let mut presumed = Vec::new();
        let theirs = content(&other_node, &mut other).batches;
        let is_discarded = repair_with(&mut log, |log, repair| {
            fetch(repair, &theirs, &other);
            for offsets in repair.remaining() {
                let report = other.transaction_report(&offsets).unwrap();
                log.give_up(repair, offsets, &[report], log.end()).unwrap();
            }
            presumed.extend(repair.presumed_aborted().iter().map(|(producer, _)| producer.0));
        });
        if !is_discarded {
            return Ok(());
        }
        let copy = content(&node, &mut log).batches;
        repair_with(&mut other, |_, repair| fetch(repair, &copy, &log));
        // A new replica only has the batches.
        let mut new_node = Node::new(&FaultDisk::new(2));
        let mut new = new_node.open(config());
        copy.iter().for_each(|(_, bytes)| _ = new.append_as_follower(bytes, NOW).unwrap());
        for (node, mut log) in [(node, log), (other_node, other), (new_node, new)] {
            let (aborted, batches) = (listed(&log), content(&node, &mut log).batches);
            for (producer, offset, is_aborted) in outcomes(&script) {
                let batch = batches.iter().find(|(offsets, _)| offsets.start == Offset(offset));
                if lost.contains(&Offset(offset)) || batch.is_none_or(|(_, bytes)| bytes.len() < 300) {
                    continue;
                }
                // A consumer stops skipping at the producer's next marker.
                let is_marker = |bytes: &[u8]| {
                    let header = BatchHeader::read(bytes).unwrap();
                    header.attributes.is_control() && header.producer_id.0 == producer
                };
                let marker = batches.iter().rfind(|(at, bytes)| at.start.0 < offset && is_marker(bytes));
                let begun = marker.map_or(0, |(at, _)| at.start.0);
                let is_skipped = aborted.iter().any(|&(id, from, to)| {
                    id == producer && (begun..=offset).contains(&from) && offset < to
                });
                let is_right = is_skipped == is_aborted || is_skipped && presumed.contains(&producer);
                prop_assert!(is_right, "offset {offset} with {aborted:?}");
            }
        }
        prop_assert!(presumed.is_empty() || replicas.iter().any(|it| it.loses_index), "{presumed:?}");
    }
}

#[test]
fn compaction_keeps_the_index_entry_of_an_aborted_transaction_with_an_empty_batch() {
    let (aborted, commit) = ([(1, None), (1, Some(ControlRecordType::Abort))], [(0, Some(ControlRecordType::Commit))]);
    let script = [aborted.as_slice(), &[(0, None); 8], &commit].concat();
    let replica = Replica { compacted_at: Some(script.len()), loses_index: false, loses_snapshots: false };
    let (_node, log) = open_corrupt(replica, &script, &(Offset::ZERO..Offset::ZERO)).unwrap();
    assert_eq!((log.first_dirty() > Offset(1), listed(&log)), (true, vec![(1, 0, 1)]));
}

#[test]
fn a_segment_ends_with_a_batch_after_its_last_offsets_are_discarded() {
    let replica = Replica { compacted_at: None, loses_index: false, loses_snapshots: false };
    let (node, mut log) = open_corrupt(replica, &[(0, None); 12], &(Offset(3)..Offset(5))).unwrap();
    assert!(log.segment_bases().any(|base| base == Offset(5)));
    repair_with(&mut log, |log, repair| log.give_up(repair, Offset(3)..Offset(5), &[], log.end()).unwrap());
    let bases = content(&node, &mut log).batches.into_iter().map(|(offsets, _)| offsets.start.0);
    assert_eq!(bases.take(5).collect::<Vec<_>>(), [0, 1, 2, 4, 5]);
}

#[test]
fn a_replaced_commit_marker_precedes_the_abort_of_the_next_transaction() {
    let [commit, abort] = [ControlRecordType::Commit, ControlRecordType::Abort].map(Some);
    let script = [(0, None), (1, None), (2, None), (2, commit), (2, None), (2, abort), (0, commit), (1, commit)];
    let replica = Replica { compacted_at: None, loses_index: false, loses_snapshots: false };
    let (node, mut log) = open_corrupt(replica, &script, &(Offset(3)..Offset(7))).unwrap();
    assert!(repair_with(&mut log, |log, repair| log.give_up(repair, Offset(3)..Offset(7), &[], log.end()).unwrap()));
    let mut new = Node::new(&FaultDisk::new(2)).open(config());
    content(&node, &mut log).batches.iter().for_each(|(_, bytes)| _ = new.append_as_follower(bytes, NOW).unwrap());
    assert_eq!(listed(&new), []);
}

#[test]
fn an_empty_log_reports_that_it_knows_nothing() {
    let log = Node::new(&FaultDisk::new(1)).open(small());
    assert_eq!(log.transaction_report(&(Offset(3)..Offset(5))), Ok(crate::TransactionReport::default()));
}

/// Writes `script` with one batch in each segment, and deletes those at `lost`.
fn open_without(script: &[Step], lost: &[i64]) -> (Node, Log) {
    let config = LogConfig { segment_bytes: 1, ..config() };
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config);
    let mut sequences = [0.., 0.., 0..];
    for &(producer, kind) in script {
        let mut next_record = || record(producer, sequences[producer as usize].next().unwrap(), log.end());
        let bytes = kind.map_or_else(&mut next_record, |kind| marker(producer, kind));
        append(&mut log, &bytes).unwrap();
    }
    sync(&mut log, SyncScope::Checkpoint);
    node.stop(log);
    unlink(&node, |name| lost.iter().any(|base| name == format!("{base:020}.log")));
    let log = open_replicated(&mut node, config);
    (node, log)
}

/// Takes the holes from `source` as a discard does, if that has purged everything. Returns the offsets of all records.
fn salvage(node: &Node, log: &mut Log, source: &Log, batches: &[(OffsetRange, Vec<u8>)]) -> Vec<i64> {
    log.note_purged(log.end());
    repair_with(log, |log, repair| {
        repair.set_discards(&repair.holes());
        fetch(repair, batches, source);
        while let Some(offset) = repair.unsettled().unwrap() {
            log.settle(repair, offset, &[source.transaction_report(&(offset..offset)).unwrap()]).unwrap();
        }
    });
    let headers = content(node, log).batches.into_iter().map(|(_, bytes)| BatchHeader::read(&bytes).unwrap());
    headers.filter(|it| it.record_count > 0 && !it.attributes.is_control()).map(|it| it.base_offset.0).collect()
}

proptest! {
    #[test]
    fn a_discard_omits_only_those_transactions_of_its_source_that_are_aborted(
        script in vec((0..3i64, option::of(select(&[ControlRecordType::Commit, ControlRecordType::Abort]))), STEPS),
        lost in vec(0..STEPS as i64 - 1, 1..8),
    ) {
        let ((source_node, mut source), (node, mut log)) = (open_without(&script, &[]), open_without(&script, &lost));
        let batches = content(&source_node, &mut source).batches;
        let kept = salvage(&node, &mut log, &source, &batches);
        let aborted: Vec<_> = outcomes(&script).into_iter().filter(|it| it.2).map(|it| it.1).collect();
        for (offset, _) in (0..).zip(&script).filter(|(_, (_, kind))| kind.is_none()) {
            let is_omitted = lost.contains(&offset) && aborted.contains(&offset);
            prop_assert_eq!(kept.contains(&offset), !is_omitted, "offset {}", offset);
        }
    }
}

#[test]
fn a_discard_keeps_no_transaction_that_would_get_another_outcome() {
    let [commit, abort] = [ControlRecordType::Commit, ControlRecordType::Abort].map(Some);
    // This log has another producer's marker in place of the one that it has purged.
    let cases = [(abort, commit, false), (commit, abort, false), (commit, commit, true), (commit, None, false)];
    for (purged, next, is_kept) in cases {
        let later = next.map_or([(1, commit); 2], |_| [(0, None), (0, next)]);
        let script = |producer| [[(0, None), (producer, purged)], later, [(2, None), (2, commit)]].concat();
        let ((source_node, mut source), (node, mut log)) =
            (open_without(&script(0), &[]), open_without(&script(1), &[0]));
        log.producers = Default::default();
        let batches = content(&source_node, &mut source).batches;
        assert_eq!(salvage(&node, &mut log, &source, &batches).contains(&0), is_kept, "{purged:?}, {next:?}");
    }
}

#[test]
fn a_replica_that_has_lost_a_marker_reports_the_outcome_that_its_index_shows() {
    for (kind, is_kept) in [(ControlRecordType::Commit, true), (ControlRecordType::Abort, false)] {
        let script = [(0, None), (1, None), (0, Some(kind)), (1, Some(ControlRecordType::Commit)), (2, None)];
        let ((source_node, mut source), (node, mut log)) = (open_without(&script, &[2]), open_without(&script, &[0]));
        let batches = content(&source_node, &mut source).batches;
        assert_eq!(salvage(&node, &mut log, &source, &batches).contains(&0), is_kept, "{kind:?}");
    }
}

/// Whether the cause is unknown, for each segment with holes.
fn unexplained(log: &mut Log) -> Vec<bool> {
    let (mut found, mut from) = (Vec::new(), Offset::ZERO);
    loop {
        match log.next_repair(from, NOW).unwrap() {
            NextRepair::Job(repair) => {
                found.push(repair.is_unexplained().unwrap());
                from = repair.offsets().end;
            }
            NextRepair::AfterSync => _ = sync(log, SyncScope::Records),
            NextRepair::Nothing => return found,
        }
    }
}

#[test]
fn gaps_of_a_forgotten_compaction_have_an_unknown_cause_and_their_discard_loses_nothing() {
    for is_foreign in [true, false] {
        let config = small();
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(config);
        for offset in (0..160).step_by(2) {
            let mut bytes = batch(1);
            protocol::records::batch::patch_placement(&mut bytes, Offset(offset), EPOCH);
            log.append_as_follower(&bytes, NOW).unwrap();
        }
        sync(&mut log, SyncScope::Checkpoint);
        let before = content(&node, &mut log).batches;
        node.stop(log);
        unlink(&node, |name| name == crate::segment_list::FILE_NAME || name.ends_with("index"));
        // Apache Kafka names a copied segment after its first batch, which leaves a gap before it.
        for name in node.files().into_iter().filter(|name| name.ends_with(".log")) {
            let first = BatchHeader::read(&node.file(&name)).unwrap().base_offset;
            node.disk.rename(&node.path(&name), &node.path(&format!("{:020}.log", first.0))).unwrap();
        }
        if is_foreign {
            // It has no cleaner checkpoint for a replica that has only copied the gaps.
            node.disk.unlink(&node.root.join(Checkpoint::Cleaner.file_name())).unwrap();
            run_earlier_release(&node);
        }
        let mut log = node.open(config);
        for _ in 0..2 {
            scrub_all(&log);
            reindex(&mut log);
            let found = unexplained(&mut log);
            assert!(!found.is_empty() && !found.contains(&false), "{is_foreign}: {found:?}");
            node.stop(log);
            log = node.open(config);
        }
        scrub_all(&log);
        // An operator is shown only some of the holes at a time.
        repair_with(&mut log, |log, repair| {
            assert!(repair.is_unexplained().unwrap(), "{is_foreign}");
            log.give_up(repair, repair.remaining().remove(0), &[], log.end()).unwrap();
        });
        let mut after = content(&node, &mut log).batches;
        after.retain(|(_, bytes)| BatchHeader::read(bytes).unwrap().record_count > 0);
        assert!(after == before, "{is_foreign}: {} of {} batches", after.len(), before.len());
    }
}

/// Opens a log without a segment list or indexes, whose first segment has the steps of `script` at their offsets.
fn open_with_gaps(script: &[(i64, Step)]) -> (FaultDisk, Node, Log) {
    let (config, disk) = (LogConfig::default(), FaultDisk::new(1));
    let mut node = Node::new(&disk);
    let mut log = node.open(config);
    let mut sequences = [0.., 0.., 0..];
    for &(offset, (producer, kind)) in script {
        let mut next_record = || record(producer, sequences[producer as usize].next().unwrap(), Offset(offset));
        let mut bytes = kind.map_or_else(&mut next_record, |kind| marker(producer, kind));
        protocol::records::batch::patch_placement(&mut bytes, Offset(offset), EPOCH);
        log.append_as_follower(&bytes, NOW).unwrap();
    }
    // With a gap at its end, nothing confirms the offsets of the segment's batches.
    let (end, mut last) = (log.end(), batch(1));
    log.roll(end, NOW).unwrap();
    protocol::records::batch::patch_placement(&mut last, end.plus(1), EPOCH);
    log.append_as_follower(&last, NOW).unwrap();
    sync(&mut log, SyncScope::Checkpoint);
    node.stop(log);
    unlink(&node, |name| name == crate::segment_list::FILE_NAME || name.ends_with("index"));
    let [from, to] = [end.0, end.0 + 1].map(|base| node.path(&format!("{base:020}.log")));
    node.disk.rename(&from, &to).unwrap();
    node.disk.unlink(&node.root.join(Checkpoint::Cleaner.file_name())).unwrap();
    run_earlier_release(&node);
    let mut log = node.open(config);
    scrub_all(&log);
    reindex(&mut log);
    assert_eq!(unexplained(&mut log), [true]);
    (disk, node, log)
}

#[test]
fn the_discard_of_unexplained_gaps_reads_in_proportion_to_their_number() {
    let read = |count: i64| {
        // Each gap is too small for the markers of the two transactions that are open there.
        let commit = Some(ControlRecordType::Commit);
        let steps = [(0, (0, None)), (1, (1, None)), (3, (0, commit)), (4, (1, commit))];
        let script: Vec<_> = (0..count).flat_map(|at| steps.map(|(offset, step)| (5 * at + offset, step))).collect();
        let (disk, _node, mut log) = open_with_gaps(&script);
        let mut read = 0;
        repair_with(&mut log, |log, repair| {
            let (before, hole) = (disk.bytes_read(), repair.remaining().remove(0));
            // The first request has all batches added, which must not split up the rest of the hole.
            log.give_up(repair, hole.start..hole.start.plus(10), &[], log.end()).unwrap();
            while let Some(offsets) = repair.next_lost() {
                log.give_up(repair, offsets, &[], log.end()).unwrap();
            }
            assert_eq!(repair.given_up().len() as i64, count + 1);
            read += disk.bytes_read() - before;
        });
        read
    };
    let (few, many) = (read(100), read(400));
    assert!(many < 6 * few, "{few} and {many} bytes");
}

#[test]
fn the_discard_of_unexplained_gaps_applies_a_reported_commit_to_no_later_transaction() {
    let commit = Some(ControlRecordType::Commit);
    // The markers at 2 and 4 are missing. The other replica has compacted the second transaction away.
    let (_, _node, mut log) = open_with_gaps(&[(0, (0, None)), (1, (0, None)), (3, (0, None)), (5, (1, commit))]);
    repair_with(&mut log, |log, repair| {
        let offsets = Offset(2)..repair.remaining()[0].end;
        let (producer_id, producer_epoch) = (ProducerId(0), ProducerEpoch(0));
        let open =
            vec![crate::OpenTransaction { producer_id, producer_epoch, last_batch: Offset(1), is_indexed: true }];
        let report = crate::TransactionReport { open, uncommitted: Some(Vec::new()), is_compacted: true };
        log.give_up(repair, offsets, &[report], log.end()).unwrap();
        assert_eq!(repair.presumed_aborted(), [(producer_id, Offset(3))]);
    });
    assert_eq!(listed(&log), [(0, 3, 4)]);
}

#[test]
fn a_transaction_without_room_for_its_marker_stays_ambiguous_if_its_producer_goes_on() {
    // Offset 2 can end only one of the two transactions, and both producers write again before the next gap.
    let commit = Some(ControlRecordType::Commit);
    let script = [(0, (0, None)), (1, (1, None)), (3, (1, None)), (4, (0, None)), (7, (0, commit)), (8, (1, commit))];
    for first_end in [3, 9] {
        let (_, _node, mut log) = open_with_gaps(&script);
        repair_with(&mut log, |log, repair| {
            log.give_up(repair, repair.remaining()[0].start..Offset(first_end), &[], log.end()).unwrap();
            while let Some(offsets) = repair.next_lost() {
                log.give_up(repair, offsets, &[], log.end()).unwrap();
            }
            assert_eq!(repair.ambiguous(), [(ProducerId(1), Offset(1))], "the first request ends at {first_end}");
        });
    }
}

#[test]
fn a_later_gap_does_not_commit_a_transaction_that_an_earlier_one_may_have_aborted() {
    // Offset 2 can end only one of the two transactions, and no index shows whether it was an abort marker.
    let commit = Some(ControlRecordType::Commit);
    let script = [(0, (0, None)), (1, (1, None)), (3, (2, commit)), (5, (0, commit)), (6, (1, commit))];
    let (_, _node, mut log) = open_with_gaps(&script);
    repair_with(&mut log, |log, repair| {
        log.give_up(repair, Offset(2)..Offset(3), &[], log.end()).unwrap();
        let report = crate::TransactionReport { uncommitted: Some(Vec::new()), ..Default::default() };
        while let Some(offsets) = repair.next_lost() {
            log.give_up(repair, offsets, std::slice::from_ref(&report), log.end()).unwrap();
        }
        assert_eq!(repair.presumed_aborted(), [(ProducerId(0), Offset(0)), (ProducerId(1), Offset(1))]);
    });
    assert_eq!(listed(&log), [(0, 0, 2), (1, 1, 4)]);
}

#[test]
fn the_discard_of_an_unexplained_gap_does_not_trust_the_next_commit_marker() {
    // The gap may have had an abort marker, and the records of the transaction that is committed after it.
    let (_, _node, mut log) = open_with_gaps(&[(0, (0, None)), (3, (0, Some(ControlRecordType::Commit)))]);
    repair_with(&mut log, |log, repair| {
        log.give_up(repair, repair.remaining().remove(0), &[], log.end()).unwrap();
        assert_eq!(repair.presumed_aborted(), [(ProducerId(0), Offset(0))]);
    });
    assert_eq!(listed(&log), [(0, 0, 1)]);
}

#[test]
fn the_cause_of_a_hole_is_known_if_its_segment_is_listed_or_its_bytes_are_corrupt() {
    for (is_deleted, loses_list) in [(true, false), (true, true), (false, false), (false, true)] {
        let disk = FaultDisk::new(1);
        let (mut node, log) = super::repair::filled(&disk, false);
        let name = format!("{:020}.log", log.segment_bases().nth(1).unwrap().0);
        node.stop(log);
        // A segment that is listed again has a known content, too.
        unlink(&node, |it| it == crate::segment_list::FILE_NAME);
        let mut log = node.open(small());
        scrub_all(&log);
        reindex(&mut log);
        node.stop(log);
        disk.flip_bit(&node.path(&name), 70, 0);
        unlink(&node, |it| is_deleted && it == name || loses_list && it == crate::segment_list::FILE_NAME);
        let mut log = node.open(small());
        scrub_all(&log);
        assert_eq!(unexplained(&mut log), [is_deleted && loses_list], "{is_deleted}, {loses_list}");
    }
}

#[test]
fn segments_that_expired_on_a_disk_that_rejected_every_write_and_rename_have_an_unknown_cause() {
    let disk = FaultDisk::new(1);
    let (mut node, mut log) = super::repair::filled(&disk, false);
    let second = log.segment_bases().nth(1).unwrap();
    log.advance_start(second).unwrap();
    let retired = log.retire_segments(NOW, log.end()).unwrap().unwrap();
    disk.fill_after(0, u64::MAX);
    retired.rename().unwrap();
    drop((retired, log));
    disk.fill_after(0, 0);
    assert_eq!(unexplained(&mut node.open(small())), [true]);
}
