//! Aborted transactions: what `read_committed` readers see, whatever happened to the files in between.

use proptest::{collection::vec, option, prelude::*, sample::select};
use protocol::records::ControlRecordType;

use super::*;

pub(super) fn transactional(producer: i64, sequence: i32) -> Vec<u8> {
    transactional_in(ProducerEpoch(0), producer, sequence)
}

fn transactional_in(epoch: ProducerEpoch, producer: i64, sequence: i32) -> Vec<u8> {
    let builder = BatchBuilder::new(Compression::default());
    let mut builder = builder.producer(ProducerId(producer), epoch, sequence).transactional();
    builder.append(NOW, None, Some(&[b'x'; 300]), &[]);
    builder.build()
}

pub(super) fn marker(producer: i64, kind: ControlRecordType) -> Vec<u8> {
    // Version 0 and the coordinator's epoch.
    let value = [0, 0, 0, 0, 0, 1];
    let builder = BatchBuilder::new(Compression::default()).producer(ProducerId(producer), ProducerEpoch(0), -1);
    let mut builder = builder.transactional().control();
    builder.append_control(NOW, kind, &value);
    builder.build()
}

/// The aborted transactions that a reader of the whole log gets: producer, first offset, last offset.
pub(super) fn listed(log: &Log) -> Vec<(i64, i64, i64)> {
    let (mut found, mut offset) = (Vec::new(), log.start());
    while let Some((read, aborted)) = log.read_committed(offset, 500, log.end(), true).unwrap() {
        for entry in aborted {
            let entry = (entry.producer_id.0, entry.first_offset.0, entry.last_offset.0);
            if !found.contains(&entry) {
                found.push(entry);
            }
        }
        let bytes = read.range.read().unwrap();
        let mut rest = &bytes[..];
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            offset = batch.next_offset();
            rest = behind;
        }
    }
    found
}

/// Transactions of three producers over several segments: 1 and 3 are aborted, 2 is committed.
fn filled(node: &mut Node) -> Log {
    let mut log = node.open(small());
    for round in 0..4 {
        for producer in 1..=3 {
            append(&mut log, &transactional(producer, round)).unwrap();
        }
    }
    append(&mut log, &marker(1, ControlRecordType::Abort)).unwrap();
    append(&mut log, &marker(2, ControlRecordType::Commit)).unwrap();
    append(&mut log, &transactional(3, 4)).unwrap();
    append(&mut log, &marker(3, ControlRecordType::Abort)).unwrap();
    log
}

const ABORTED: [(i64, i64, i64); 2] = [(1, 0, 12), (3, 2, 15)];

#[test]
fn readers_of_committed_data_are_told_of_aborted_transactions_after_a_stop_and_after_a_kill() {
    for (clean, synced) in [(true, false), (false, false), (false, true)] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = filled(&mut node);
        assert_eq!(listed(&log), ABORTED);
        assert!(log.segment_bases().len() > 2, "markers are far from where their transactions begin");
        if synced {
            sync(&mut log, SyncScope::Checkpoint);
        }
        if clean {
            node.stop(log);
        } else {
            disk.kill();
        }
        let mut log = node.open(small());
        assert_eq!(listed(&log), ABORTED, "clean {clean}, synced {synced}");
        append(&mut log, &transactional(2, 4)).unwrap();
        append(&mut log, &marker(2, ControlRecordType::Abort)).unwrap();
        assert_eq!(listed(&log), [ABORTED[0], ABORTED[1], (2, 16, 17)]);
    }
}

#[test]
fn a_transaction_index_that_cannot_be_right_is_made_anew_from_the_log() {
    let damages: [fn(&mut Vec<u8>); 4] =
        [|bytes| bytes[20] ^= 0x40, Vec::clear, |bytes| bytes.fill(0), |bytes| _ = bytes.pop()];
    for (damage, later) in damages.into_iter().flat_map(|damage| [(damage, 0), (damage, 20)]) {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = filled(&mut node);
        for sequence in 0..later {
            append(&mut log, &sequenced(9, 0, sequence, 1)).unwrap();
            append(&mut log, &batch(8)).unwrap();
        }
        node.stop(log);
        let indexes: Vec<_> = node.files().into_iter().filter(|name| name.ends_with(".txnindex")).collect();
        assert!(!indexes.is_empty());
        for name in indexes {
            let mut bytes = node.file(&name);
            damage(&mut bytes);
            write_file(&disk, &node.path(&name), &bytes).unwrap();
        }
        assert_eq!(listed(&node.open(small())), ABORTED);
    }
}

#[test]
fn segments_that_are_restored_without_their_indexes_still_name_their_aborted_transactions() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = filled(&mut node);
    (0..40).for_each(|_| _ = append(&mut log, &batch(8)).unwrap());
    node.stop(log);
    let files = node.files();
    let lists = files.iter().filter(|name| name.ends_with(".txnindex")).map(|name| node.file(name)).collect::<Vec<_>>();
    assert!(!lists.is_empty());
    for name in files.iter().filter(|name| name.ends_with("index") || name.ends_with(".snapshot")) {
        disk.unlink(&node.path(name)).unwrap();
    }
    let mut log = node.open(super::tiers::tiered());
    assert_eq!(listed(&log), ABORTED);
    assert!(log.next_to_copy(log.end(), NOW).unwrap().is_none(), "its indexes have to be rebuilt first");
    scrub_all(&log);
    reindex(&mut log);
    let mut copied = Vec::new();
    while let Some(sealed) = log.next_to_copy(log.end(), NOW).unwrap() {
        copied.extend(sealed.txn_index());
        log.set_copied(sealed.info.offsets.end);
    }
    assert_eq!(copied, lists);
}

#[test]
fn empty_indexes_show_that_a_transaction_index_may_be_missing() {
    let disk = FaultDisk::new(1);
    let mut node = restored_without_indexes(&disk, 40);
    for name in node.files().iter().filter_map(|name| name.strip_suffix(".log")) {
        for extension in ["index", "timeindex"] {
            write_file(&disk, &node.path(&format!("{name}.{extension}")), b"").unwrap();
        }
    }
    assert_eq!(listed(&node.open(small())), ABORTED);
}

/// A stopped node whose log has many segments after those of `filled`, and only their `.log` files.
fn restored_without_indexes(disk: &FaultDisk, batches: usize) -> Node {
    let mut node = Node::new(disk);
    let mut log = filled(&mut node);
    (0..batches).for_each(|_| _ = append(&mut log, &batch(8)).unwrap());
    node.stop(log);
    unlink(&node, |name| name.ends_with("index") || name.ends_with(".snapshot"));
    node
}

#[test]
fn truncation_keeps_earlier_aborts_when_indexes_are_missing_or_corrupt() {
    // The suffixes of the affected files, and their new content; `None` deletes them.
    let faults: [(&[&str], Option<&[u8]>); 7] = [
        (&[], None),
        (&[".index"], None),
        (&[".timeindex"], None),
        (&["index", ".snapshot"], None),
        (&["index"], Some(b"")),
        (&[".txnindex"], Some(b"corrupt")),
        (&["index", ".snapshot"], Some(b"corrupt")),
    ];
    for ((suffixes, content), to) in faults.into_iter().flat_map(|fault| (0..=16).map(move |to| (fault, to))) {
        for truncate in [Log::truncate_to, Log::truncate_preserving] {
            let case = format!("{suffixes:?} replaced by {content:?}, truncated to {to}");
            let disk = FaultDisk::new(1);
            let mut node = Node::new(&disk);
            let mut log = filled(&mut node);
            (0..10).for_each(|_| _ = append(&mut log, &batch(8)).unwrap());
            node.stop(log);
            for name in node.files().iter().filter(|name| suffixes.iter().any(|suffix| name.ends_with(suffix))) {
                match content {
                    Some(content) => _ = write_file(&disk, &node.path(name), content).unwrap(),
                    None => disk.unlink(&node.path(name)).unwrap(),
                }
            }

            // Nothing may read the log first, because that would rebuild the indexes.
            let mut log = node.open(small());
            assert_eq!(truncate(&mut log, Offset(to)), Ok(()), "{case}");
            assert!(log.shared.take_damage().is_empty(), "{case}: truncated records were reported as missing");
            assert_eq!(offsets(append(&mut log, &batch(1))), (to, to + 1), "{case}");
            let expected: Vec<_> = ABORTED.into_iter().filter(|&(_, _, marker)| marker < to).collect();
            assert_eq!(listed(&log), expected, "{case}");
            node.stop(log);
            assert_eq!(listed(&node.open(small())), expected, "{case}, after a restart");
        }
    }
}

#[test]
fn the_search_for_aborts_in_restored_segments_grows_with_their_number_and_no_faster() {
    let bytes_read = |batches| {
        let disk = FaultDisk::new(1);
        let log = restored_without_indexes(&disk, batches).open(small());
        let before = disk.bytes_read();
        assert_eq!(listed(&log), ABORTED);
        disk.bytes_read() - before
    };
    let (few, many) = (bytes_read(200), bytes_read(800));
    assert!(many < 5 * few, "{few} and {many} bytes");
}

#[test]
fn an_abort_behind_damage_in_a_restored_segment_is_found() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(small());
    let before = [transactional(1, 0), batch(1)];
    let behind = [batch(1), transactional(1, 1), marker(1, ControlRecordType::Abort)];
    before.iter().chain(&behind).for_each(|bytes| _ = append(&mut log, bytes).unwrap());
    (0..40).for_each(|_| _ = append(&mut log, &batch(8)).unwrap());
    node.stop(log);
    unlink(&node, |name| name.ends_with("index"));
    let magic = before.iter().map(Vec::len).sum::<usize>() + protocol::records::batch::MAGIC_AT;
    disk.flip_bit(&node.path("00000000000000000000.log"), magic, 6);
    let log = node.open(small());
    let aborted = log.aborted_between(Offset(3), Offset(4)).unwrap();
    assert_eq!(aborted.iter().map(|one| (one.first_offset.0, one.last_offset.0)).collect::<Vec<_>>(), [(0, 4)]);
    assert!(matches!(log.aborted_between(Offset(0), Offset(1)), Err(ReadError::Damaged(_))));
}

/// One batch for each offset: a producer's record (`r`), commit (`c`) or abort (`a`), or a plain record (`-`).
const SCRIPT: [(char, i64); 16] = [
    ('-', 0),
    ('r', 1),
    ('c', 1),
    ('r', 1),
    ('r', 2),
    ('-', 0),
    ('a', 1),
    ('r', 1),
    ('c', 2),
    ('c', 1),
    ('-', 0),
    ('r', 2),
    ('a', 2),
    ('r', 2),
    ('c', 2),
    ('-', 0),
];

/// A stopped node with the log of [`SCRIPT`], in a segment for each batch.
fn scripted(disk: &FaultDisk, config: LogConfig) -> Node {
    let mut node = Node::new(disk);
    let mut log = node.open(config);
    let mut sequences = [0.., 0.., 0..];
    for (kind, producer) in SCRIPT {
        let bytes = match kind {
            'r' => transactional(producer, sequences[producer as usize].next().unwrap()),
            'c' => marker(producer, ControlRecordType::Commit),
            'a' => marker(producer, ControlRecordType::Abort),
            _ => batch(1),
        };
        append(&mut log, &bytes).unwrap();
    }
    node.stop(log);
    node
}

fn one_batch_each() -> LogConfig {
    LogConfig { segment_bytes: 1, ..LogConfig::default() }
}

/// The offset of the marker that ends the transaction of a record in [`SCRIPT`].
fn marker_of(offset: usize) -> usize {
    (offset..).find(|at| SCRIPT[*at].1 == SCRIPT[offset].1 && SCRIPT[*at].0 != 'r').unwrap()
}

/// Checks that each record of [`SCRIPT`] is served with its true fate, unless a transaction is open at `lost`.
fn check_fates(log: &Log, lost: usize, case: &str) {
    let open = (0..lost).find(|at| SCRIPT[*at].0 == 'r' && marker_of(*at) >= lost).unwrap_or(lost);
    for at in (0..SCRIPT.len()).filter(|at| *at != lost && matches!(SCRIPT[*at].0, 'r' | '-')) {
        let offset = Offset(at as i64);
        let is_undecided = SCRIPT[at].0 == 'r' && (open..lost).contains(&at);
        match log.read_committed(offset, 1, log.end(), true) {
            Ok(read) => {
                let names = |entry: &crate::txn_index::AbortedTxn| {
                    entry.producer_id.0 == SCRIPT[at].1 && (entry.first_offset..entry.last_offset).contains(&offset)
                };
                let is_aborted = SCRIPT[at].0 == 'r' && SCRIPT[marker_of(at)].0 == 'a';
                assert_eq!(read.unwrap().1.iter().any(names), is_aborted, "{case}: offset {at}");
            }
            Err(ReadError::Damaged(damage)) if is_undecided => assert_eq!(damage.offsets.start.0, lost as i64),
            Err(error) => panic!("{case}: offset {at}: {error}"),
        }
        assert!(log.read(offset, 1, log.end(), true).is_ok(), "{case}: offset {at}");
    }
}

/// A compacted log whose first segment, with all of [`SCRIPT`], was lost and then restored from a backup of its first
/// `batches`.
fn restored_from_short_backup(disk: &FaultDisk, batches: usize) -> (Node, Log) {
    const FILE: &str = "00000000000000000000.log";
    let config = LogConfig { compact: true, ..LogConfig::default() };
    let mut node = scripted(disk, config);
    let mut log = node.open(config);
    let backup = repair::content(&node, &mut log).batches.into_iter().take(batches).flat_map(|(_, bytes)| bytes);
    log.roll(log.end(), NOW).unwrap();
    for bytes in [transactional(1, 3), marker(1, ControlRecordType::Commit)] {
        append(&mut log, &bytes).unwrap();
    }
    node.stop(log);
    unlink(&node, |name| name.starts_with("00000000000000000000."));
    let log = segment_list::open_replicated(&mut node, config);
    node.stop(log);
    write_file(&*node.disk, &node.path(FILE), &backup.collect::<Vec<_>>()).unwrap();
    let log = segment_list::open_replicated(&mut node, config);
    assert_eq!(log.damage()[0].flaw, crate::Flaw::Replaced);
    (node, log)
}

#[test]
fn a_discard_ends_the_transactions_that_are_open_at_the_end_of_a_restored_segment() {
    let (_node, mut log) = restored_from_short_backup(&FaultDisk::new(1), 5);
    repair::repair(&mut log, &Vec::new(), &(Offset(0)..Offset(16)), true);
    for (offset, is_aborted) in [(1, false), (3, true), (16, false)] {
        let (_, aborted) = log.read_committed(Offset(offset), 1, log.end(), true).unwrap().unwrap();
        let mut of_producer = aborted.iter().filter(|entry| entry.producer_id.0 == 1);
        let is_listed = of_producer.any(|entry| (entry.first_offset..entry.last_offset).contains(&Offset(offset)));
        assert_eq!(is_listed, is_aborted, "offset {offset}");
    }
}

#[test]
fn a_discard_ends_the_transactions_that_begin_in_fetched_batches() {
    let mut intact = scripted(&FaultDisk::new(2), LogConfig::default());
    let mut log = intact.open(LogConfig::default());
    let copy = repair::content(&intact, &mut log).batches;
    let (_node, mut log) = restored_from_short_backup(&FaultDisk::new(1), 1);
    repair::repair(&mut log, &copy, &(Offset(6)..Offset(7)), true);
    let (_, aborted) = log.read_committed(Offset(3), 1, log.end(), true).unwrap().unwrap();
    assert!(aborted.iter().any(|entry| (entry.first_offset, entry.last_offset) == (Offset(3), Offset(6))));
}

fn bases_with_records(node: &Node, log: &mut Log) -> Vec<i64> {
    let headers = repair::content(node, log).batches.into_iter().map(|(_, bytes)| BatchHeader::read(&bytes).unwrap());
    headers.filter(|header| header.record_count > 0).map(|header| header.base_offset.0).collect()
}

#[test]
fn a_discard_drops_the_salvaged_transactions_whose_markers_may_be_purged() {
    let mut intact = scripted(&FaultDisk::new(2), LogConfig::default());
    let mut log = intact.open(LogConfig::default());
    let copy = repair::content(&intact, &mut log).batches;
    let (disk, config) = (FaultDisk::new(1), LogConfig { compact: true, ..one_batch_each() });
    let mut node = scripted(&disk, config);
    // A plain record, and one of a transaction.
    unlink(&node, |name| [0, 3].iter().any(|base| name == format!("{base:020}.log")));
    let mut log = segment_list::open_replicated(&mut node, config);
    log.note_purged(log.end());
    repair::repair(&mut log, &copy, &repair::NOTHING, true);
    assert_eq!(bases_with_records(&node, &mut log)[..4], [0, 1, 2, 4]);
}

#[test]
fn an_index_does_not_prove_the_commit_of_a_restored_transaction() {
    let (_node, mut log) = restored_from_short_backup(&FaultDisk::new(1), 5);
    let NextRepair::Job(mut repair) = log.next_repair(Offset::ZERO, NOW).unwrap() else { panic!("no repair") };
    // From a replica that has compacted the aborted records away.
    let report = crate::TransactionReport { open: Vec::new(), uncommitted: Some(Vec::new()), is_compacted: true };
    log.give_up(&mut repair, Offset(0)..Offset(16), &[report], log.end()).unwrap();
    assert_eq!(repair.presumed_aborted(), [(ProducerId(1), Offset(3)), (ProducerId(2), Offset(4))]);
}

#[test]
fn the_only_marker_of_a_discard_goes_to_the_transaction_that_ended_there() {
    use ControlRecordType::{Abort, Commit};
    for (ended, other) in [(1, 2), (2, 1)] {
        // The index has the producer's next abort, it continues in a new epoch, or the other one's marker follows.
        let cases = [
            vec![marker(other, Commit), transactional(ended, 1), marker(ended, Abort)],
            vec![transactional_in(ProducerEpoch(1), ended, 0), transactional(other, 1), marker(other, Commit)],
            vec![transactional(ended, 1), marker(other, Commit), marker(ended, Commit)],
        ];
        for (case, later) in cases.into_iter().enumerate() {
            let mut node = Node::new(&FaultDisk::new(1));
            let mut log = node.open(one_batch_each());
            for mut bytes in [transactional(1, 0), transactional(2, 0), marker(ended, Abort)].into_iter().chain(later) {
                protocol::records::batch::patch_placement(&mut bytes, log.end(), LeaderEpoch(0));
                log.append_as_follower(&bytes, NOW).unwrap();
            }
            sync(&mut log, SyncScope::Checkpoint);
            node.stop(log);
            // Without any snapshot, the later indexes would count as stale.
            let is_lost = |snapshot: &str| case > 0 || snapshot.starts_with(&format!("{:020}", 3));
            unlink(&node, |name| {
                name.starts_with(&format!("{:020}", 2)) || name.ends_with(".snapshot") && is_lost(name)
            });
            let mut log = node.open(one_batch_each());
            let crate::NextRepair::Job(mut repair) = log.next_repair(Offset::ZERO, NOW).unwrap() else { panic!() };
            log.give_up(&mut repair, Offset(2)..Offset(3), &[], log.end()).unwrap();
            assert_eq!(repair.presumed_aborted(), [(ProducerId(ended), Offset(ended - 1))], "case {case}");
            assert_eq!(repair.ambiguous(), [(ProducerId(other), Offset(other - 1))], "case {case}");
        }
    }
}

#[test]
fn a_discard_in_a_compacted_log_counts_as_a_purge_up_to_the_high_watermark() {
    for (compact, high_watermark, purged) in [(true, 10, 7), (true, 3, 3), (false, 10, 0)] {
        let config = LogConfig { compact, ..one_batch_each() };
        let mut node = scripted(&FaultDisk::new(1), config);
        unlink(&node, |name| name == format!("{:020}.log", 6));
        let mut log = segment_list::open_replicated(&mut node, config);
        discards::repair_with(&mut log, |log, repair| {
            log.give_up(repair, Offset(6)..Offset(7), &[], Offset(high_watermark)).unwrap();
        });
        drop(log);
        assert_eq!(segment_list::open_replicated(&mut node, config).purged_offset(), Offset(purged));
    }
}

/// Appends a marker or a record for each producer. Returns the producer and offset of each aborted record.
fn append_script(log: &mut Log, script: &[(i64, Option<ControlRecordType>)]) -> Vec<(i64, i64)> {
    let (mut sequences, mut open, mut aborted) = ([0.., 0.., 0..], Vec::new(), Vec::new());
    for (offset, &(producer, kind)) in (0..).zip(script) {
        if let Some(kind) = kind {
            append(log, &marker(producer, kind)).unwrap();
            aborted.extend(open.extract_if(.., |(id, _)| *id == producer).filter(|_| kind == ControlRecordType::Abort));
        } else {
            append(log, &transactional(producer, sequences[producer as usize].next().unwrap())).unwrap();
            open.push((producer, offset));
        }
    }
    append(log, &batch(1)).unwrap();
    aborted
}

/// Discards the holes without ambiguous transactions, as a broker does that is asked repeatedly.
fn discard_unless_ambiguous(log: &mut Log) {
    let mut from = Offset::ZERO;
    while let NextRepair::Job(mut repair) = log.next_repair(from, NOW).unwrap() {
        repair.remaining().into_iter().for_each(|offsets| log.give_up(&mut repair, offsets, &[], log.end()).unwrap());
        from = repair.offsets().end;
        if repair.ambiguous().is_empty() && repair.has_progress() {
            assert!(log.begin_repair(&mut repair).unwrap());
            let group = repair.write(&mut |_| true).unwrap();
            let crate::Installed::Swap(swap) = log.install_repair(&repair, group) else { panic!("stale") };
            log.swapped(&swap, swap.run().map(drop)).unwrap();
            sync(log, SyncScope::Records);
            from = Offset::ZERO;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_discard_exposes_no_aborted_record_unless_it_reports_ambiguous_transactions(
        script in vec((0..3i64, option::of(select(&[ControlRecordType::Commit, ControlRecordType::Abort]))), 14),
        // Each lost batch, and whether its indexes and its snapshot are lost too.
        lost in vec((1..14i64, any::<bool>()), 1..4),
        loses_producers: bool,
    ) {
        let mut node = Node::new(&FaultDisk::new(1));
        let mut log = node.open(one_batch_each());
        let mut aborted = append_script(&mut log, &script);
        aborted.retain(|(_, offset)| lost.iter().all(|(base, _)| base != offset));
        node.stop(log);
        unlink(&node, |name| {
            let is_segment = name.ends_with(".log");
            let is_lost = |&(base, is_all)| name.starts_with(&format!("{base:020}")) && (is_all || is_segment);
            let has_producers = name.ends_with(".snapshot") || name == crate::producer_state::OWN_FILE_NAME;
            lost.iter().any(is_lost) || loses_producers && has_producers
        });
        let mut log = node.open(one_batch_each());
        discard_unless_ambiguous(&mut log);
        if log.damage().is_empty() {
            // A new replica only has the batches.
            let mut replica = Node::new(&FaultDisk::new(2)).open(one_batch_each());
            for (_, bytes) in repair::content(&node, &mut log).batches {
                replica.append_as_follower(&bytes, NOW).unwrap();
            }
            for listed in [listed(&log), listed(&replica)] {
                for &(producer, offset) in &aborted {
                    let is_listed = listed.iter().any(|&(id, from, to)| id == producer && (from..to).contains(&offset));
                    prop_assert!(is_listed, "offset {offset} is exposed");
                }
            }
        }
    }
}

#[test]
fn a_discard_does_not_commit_an_open_transaction_whose_first_batch_is_lost() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(one_batch_each());
    for bytes in [batch(1), transactional(1, 0), transactional(1, 1), batch(1), batch(1)] {
        append(&mut log, &bytes).unwrap();
    }
    node.stop(log);
    unlink(&node, |name| [1, 3].iter().any(|base| name == format!("{base:020}.log")) || name.ends_with(".snapshot"));
    let mut log = node.open(one_batch_each());
    discard_unless_ambiguous(&mut log);
    assert_eq!(bases_with_records(&node, &mut log), [0, 2, 4]);
}

#[test]
fn a_restored_segment_is_kept_if_another_replica_has_discarded_its_records() {
    let (node, mut log) = restored_from_short_backup(&FaultDisk::new(1), 5);
    let restored = node.file("00000000000000000000.log");
    repair::repair(&mut log, &Vec::new(), &(Offset(16)..Offset(16)), false);
    assert!(node.files().iter().any(|name| name.starts_with("milena.corrupt-") && node.file(name) == restored));
}

#[test]
fn the_active_transaction_index_is_rebuilt_if_the_segment_list_is_older() {
    let (disk, config) = (FaultDisk::new(1), LogConfig::default());
    let mut node = scripted(&disk, config);
    let older = node.file(crate::segment_list::FILE_NAME);
    let mut log = node.open(config);
    append(&mut log, &batch(1)).unwrap();
    node.stop(log);
    write_file(&*node.disk, &node.path(crate::segment_list::FILE_NAME), &older).unwrap();
    unlink(&node, |name| name.ends_with(".txnindex"));
    let mut log = node.open(config);
    log.truncate_to(log.end().plus(-1)).unwrap();
    check_fates(&log, SCRIPT.len(), "older list");
}

#[test]
fn a_transaction_index_that_has_lost_its_checksum_is_rebuilt() {
    let (sealed, active) = ((one_batch_each(), Offset(6)), (LogConfig::default(), Offset(0)));
    for (config, base) in [sealed, active] {
        let index = format!("{:020}.txnindex", base.0);
        for byte in (0..34).map(Some).chain([None]) {
            let disk = FaultDisk::new(1);
            let mut node = scripted(&disk, config);
            unlink(&node, |name| name == crate::segment_list::FILE_NAME || byte.is_none() && name == index);
            byte.into_iter().for_each(|byte| disk.flip_bit(&node.path(&index), byte, 2));
            check_fates(&node.open(config), SCRIPT.len(), &format!("{index}, byte {byte:?}"));
        }
    }
}

#[test]
fn no_record_is_served_as_committed_whose_marker_was_in_a_deleted_segment() {
    for lost in 1..SCRIPT.len() - 1 {
        for also in ["nothing", "index", ".snapshot"] {
            let disk = FaultDisk::new(1);
            let mut node = scripted(&disk, one_batch_each());
            unlink(&node, |name| name.starts_with(&format!("{lost:020}")) || name.ends_with(also));
            check_fates(&node.open(one_batch_each()), lost, &format!("without segment {lost} and {also}"));
        }
    }
}

#[test]
fn a_marker_that_is_deleted_before_its_repair_does_not_block_consumers() {
    for lost in 1..SCRIPT.len() - 1 {
        let disk = FaultDisk::new(1);
        let mut node = scripted(&disk, one_batch_each());
        let has_producers = |name: &str| name.ends_with(".snapshot") || name == crate::producer_state::OWN_FILE_NAME;
        unlink(&node, |name| name.starts_with(&format!("{lost:020}")) || has_producers(name));
        let mut log = node.open(one_batch_each());
        log.advance_start(Offset(lost as i64 + 1)).unwrap();
        assert_eq!(log.last_stable_offset(log.end()), log.end(), "without segment {lost}");

        sync(&mut log, SyncScope::Checkpoint);
        log.retire_segments(NOW, log.end()).unwrap().unwrap().rename().unwrap();
        node.stop(log);
        let mut log = node.open(one_batch_each());
        assert_eq!(log.last_stable_offset(log.end()), log.end(), "after a restart without segment {lost}");
    }
}

#[test]
fn an_open_transaction_whose_records_are_deleted_holds_the_stable_offset_at_the_log_start() {
    let disk = FaultDisk::new(1);
    let mut log = Node::new(&disk).open(small());
    for bytes in [transactional(1, 0), transactional(1, 1), batch(1)] {
        append(&mut log, &bytes).unwrap();
    }
    // As in Kafka. Mirrors conclude from a higher offset that the transaction has ended.
    for start in 1..=3 {
        log.advance_start(Offset(start)).unwrap();
        assert_eq!(log.last_stable_offset(log.end()), Offset(start));
    }
}

#[test]
fn no_record_is_served_as_committed_whose_marker_is_damaged_in_a_restored_segment() {
    let abort = marker(1, ControlRecordType::Abort);
    for byte in protocol::records::HEADER_SIZE..abort.len() {
        let disk = FaultDisk::new(1);
        let mut node = scripted(&disk, one_batch_each());
        unlink(&node, |name| name.ends_with("index"));
        disk.flip_bit(&node.path("00000000000000000006.log"), byte, 0);
        check_fates(&node.open(one_batch_each()), 6, &format!("byte {byte}"));
    }
}

#[test]
fn a_read_ends_before_the_first_transaction_whose_marker_may_be_lost() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(LogConfig::default());
    let before = [transactional(1, 0), marker(1, ControlRecordType::Commit), batch(1)];
    before.iter().chain([&transactional(1, 1), &batch(1)]).for_each(|bytes| _ = append(&mut log, bytes).unwrap());
    node.stop(log);
    let mut log = node.open(one_batch_each());
    [marker(1, ControlRecordType::Abort), batch(1)].iter().for_each(|bytes| _ = append(&mut log, bytes).unwrap());
    node.stop(log);
    unlink(&node, |name| name.starts_with("00000000000000000005"));
    let log = node.open(one_batch_each());
    let (read, _) = log.read_committed(Offset(0), 10_000, log.end(), true).unwrap().unwrap();
    assert_eq!(read.range.len, before.iter().map(|bytes| bytes.len() as u64).sum::<u64>());
    assert!(matches!(log.read_committed(Offset(3), 10_000, log.end(), true), Err(ReadError::Damaged(_))));
}

#[test]
fn a_marker_is_missed_also_if_its_segment_was_the_last_with_records() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(one_batch_each());
    let batches = [transactional(1, 0), marker(1, ControlRecordType::Abort)];
    batches.iter().for_each(|bytes| _ = append(&mut log, bytes).unwrap());
    log.roll(log.end(), NOW).unwrap();
    node.stop(log);
    unlink(&node, |name| name.starts_with("00000000000000000001"));
    let log = node.open(one_batch_each());
    assert!(matches!(log.read_committed(Offset(0), 1, log.end(), true), Err(ReadError::Damaged(_))));
}

#[test]
fn the_segment_before_a_deleted_one_is_not_copied_as_if_it_had_its_records() {
    let disk = FaultDisk::new(1);
    let mut node = scripted(&disk, super::tiers::tiered());
    unlink(&node, |name| name.starts_with("00000000000000000001"));
    let mut log = node.open(super::tiers::tiered());
    assert_eq!(log.next_to_copy(log.end(), NOW).unwrap().unwrap().info.offsets, Offset(0)..Offset(1));
    log.set_copied(Offset(1));
    assert!(log.next_to_copy(log.end(), NOW).unwrap().is_none());
    assert_eq!(log.obstacle(), Some((crate::Obstacle::Damaged, Offset(1)..Offset(2))));
}

#[test]
fn restored_segments_know_their_open_transactions_in_their_copies_and_once_earlier_ones_have_left() {
    let left_of_snapshot = [None, Some(&b""[..]), Some(&[0; 10])];
    for (first, left) in (1..SCRIPT.len() as i64 - 1).flat_map(|first| left_of_snapshot.map(|left| (first, left))) {
        let disk = FaultDisk::new(1);
        let mut node = scripted(&disk, super::tiers::tiered());
        let name = format!("{first:020}.snapshot");
        let (snapshot, path) = (node.file(&name), node.path(&name));
        let lose = || left.map_or_else(|| disk.unlink(&path), |left| write_file(&disk, &path, left).map(drop)).unwrap();
        let log = node.open(super::tiers::tiered());
        let mut aborted = log.aborted_between(Offset(0), log.end()).unwrap();
        aborted.retain(|entry| entry.last_offset.0 >= first);
        node.stop(log);
        unlink(&node, |other| other.ends_with("index") || other.ends_with(".snapshot") && other != name);
        lose();

        let mut log = node.open(super::tiers::tiered());
        scrub_all(&log);
        reindex(&mut log);
        log.set_copied(Offset(first - 1));
        assert_eq!(log.next_to_copy(log.end(), NOW).unwrap().unwrap().producers().unwrap(), snapshot, "at {first}");
        // A follower makes no copies.
        lose();
        log.set_copied(Offset(first));
        log.set_found(Offset(first));
        log.retire_segments(NOW, log.end()).unwrap().unwrap().rename().unwrap();
        node.stop(log);
        let log = node.open(super::tiers::tiered());
        assert_eq!(log.local_start(), Offset(first));
        assert_eq!(log.aborted_between(Offset(0), log.end()).unwrap(), aborted, "from {first} on");
    }
}

#[test]
fn a_tiered_log_waits_for_its_first_snapshot_before_it_lists_remote_transactions() {
    let (mut node, config) = (Node::new(&FaultDisk::new(1)), tiers::tiered());
    let mut log = node.open(config);
    append(&mut log, &transactional(1, 0)).unwrap();
    let producers = log.producers().clone();
    append(&mut log, &marker(1, ControlRecordType::Abort)).unwrap();
    append(&mut log, &batch(1)).unwrap();
    sync(&mut log, SyncScope::Checkpoint);
    log.set_copied(Offset(1));
    log.set_found(Offset(1));
    log.retire_segments(NOW, log.end()).unwrap().unwrap().rename().unwrap();
    node.stop(log);
    unlink(&node, |name| name.ends_with(".snapshot") || name.ends_with(".txnindex"));

    let mut log = node.open(config);
    assert!(log.aborted_between(Offset(0), Offset(1)).is_err());
    assert!(log.next_to_copy(log.end(), NOW).unwrap().is_none());
    assert_eq!(log.missing_snapshot(), Some(Offset(1)));
    log.restore_snapshot(Offset(1), Some(producers)).unwrap();
    assert_eq!(log.aborted_between(Offset(0), Offset(1)).unwrap().len(), 1);
}

#[test]
fn the_first_snapshot_is_not_rebuilt_from_segments_that_lack_a_marker() {
    for (is_truncated, is_known) in [(true, true), (true, false), (false, true), (false, false)] {
        let disk = FaultDisk::new(1);
        let mut node = Node::new(&disk);
        let mut log = node.open(tiers::tiered());
        let commit = marker(1, ControlRecordType::Commit);
        for batch in [&transactional(1, 0), &commit, &marker(1, ControlRecordType::Abort), &batch(1)] {
            append(&mut log, batch).unwrap();
        }
        sync(&mut log, SyncScope::Checkpoint);
        let segment = node.path("00000000000000000001.log");
        if is_truncated {
            disk.cut_off(&segment, 0);
        } else {
            disk.flip_bit(&segment, commit.len() - 1, 0);
        }
        if is_known {
            scrub_all(&log);
        }
        // As in a segment that a repair has split.
        unlink(&node, |name| name == "00000000000000000002.snapshot");
        log.set_copied(Offset(2));
        log.set_found(Offset(2));
        log.retire_segments(NOW, log.end()).unwrap().unwrap().rename().unwrap();
        log.check_snapshot(Offset(2)).unwrap();
        assert_eq!(
            (log.local_start(), log.missing_snapshot()),
            (Offset(2), Some(Offset(2))),
            "{is_truncated} {is_known}"
        );
    }
}

#[test]
fn a_snapshot_below_the_first_local_segment_does_not_replace_a_lost_one() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk);
    let mut log = node.open(tiers::tiered());
    for batch in [batch(2), transactional(1, 0), batch(1)] {
        append(&mut log, &batch).unwrap();
    }
    sync(&mut log, SyncScope::Checkpoint);
    log.set_copied(Offset(3));
    log.set_found(Offset(3));
    log.retire_segments(NOW, log.end()).unwrap().unwrap().rename().unwrap();
    unlink(&node, |name| name.ends_with(".snapshot"));
    write_file(
        &disk,
        &node.path("00000000000000000001.snapshot"),
        &crate::producer_state::ProducerStates::default().to_snapshot(),
    )
    .unwrap();
    log.check_snapshot(Offset(3)).unwrap();
    assert_eq!(log.missing_snapshot(), Some(Offset(3)));
}

#[test]
fn a_deferred_scan_keeps_the_transactions_that_are_aborted_meanwhile() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(LogConfig::default());
    let abort = |log: &mut Log, producer| {
        append(log, &transactional(producer, 0)).unwrap();
        append(log, &marker(producer, ControlRecordType::Abort)).unwrap();
    };
    abort(&mut log, 1);
    append(&mut log, &batch(25_000)).unwrap();
    log.stale.add(Offset::ZERO..log.end());
    log.rebuild_stale().unwrap();
    assert!(matches!(log.read_committed(Offset::ZERO, 1, log.end(), true), Err(ReadError::Unreadable(_))));

    let mut scan = log.transaction_scan().unwrap().unwrap();
    abort(&mut log, 2);
    while !scan.step().unwrap() {}
    log.transactions_scanned(scan).unwrap();
    assert_eq!(listed(&log), [(1, 0, 1), (2, 25_002, 25_003)]);
}
