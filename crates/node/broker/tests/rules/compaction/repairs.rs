//! Repairs of compacted logs lose no key, and bring back no deleted one.

use protocol::{
    ErrorCode,
    messages::{fetch::FetchRequest, produce::ProduceRequest},
    records::{BatchBuilder, Compression, CompressionType},
    status::RepairState,
    types::{Offset, ProducerEpoch, ProducerId},
};
use storage::disk::Disk;

use super::{all_of, pairs, replicated, replicated_with, segment, set_broker_config, values_of_a, write};
use crate::{
    batches::parse,
    cluster::Cluster,
    logged::logged,
    repair::{discard_in, state},
    requests::{START, bytes, fetch_partition, fetch_request, only_fetched, only_produced, produce_request},
    transactional_produce::marker,
};

fn keys(cluster: &mut Cluster, at: usize) -> Vec<String> {
    let request = |offset| fetch_request(&[("t", &[fetch_partition(0, offset)])]);
    let all = all_of(|offset| bytes(&only_fetched(cluster.ask(at, 12, &request(offset)))));
    all.into_iter().map(|(_, key, _)| key).collect()
}

/// Lets every replica run into its holes, and waits until it has repaired them.
fn repair_all(cluster: &mut Cluster) {
    (0..3).for_each(|at| _ = keys(cluster, at));
    cluster.pass(15_000);
    (0..3).for_each(|at| assert_eq!(state(cluster, at), None, "{at}"));
}

/// Discards whatever is lost, as `milena topic discard-lost` does.
fn discard_lost(cluster: &mut Cluster) {
    for _ in 0..3 {
        (0..3).for_each(|at| _ = discard_in(cluster, at, "t", 0..100));
        cluster.pass(5000);
    }
    assert!((0..3).all(|at| state(cluster, at).is_none()));
}

#[test]
fn after_a_discard_every_replica_has_the_records_that_one_could_not_verify() {
    for restored in [&[0][..], &[2], &[1, 2]] {
        let mut cluster = replicated("100");
        let request =
            produce_request(-1, &[("t", 0, pairs(CompressionType::None, &[("a", Some("1")), ("b", Some("1"))]))]);
        assert_eq!(only_produced(cluster.ask(0, 11, &request)).error_code, ErrorCode::NONE);
        let backup = storage::disk::read_file(&cluster.members[0].disk, &segment(0), 1 << 20).expect("a segment");
        (0..4).for_each(|_| write(&mut cluster, 0, "b", Some("2")));
        (0..3).rev().for_each(|at| _ = cluster.stop(at));
        (0..3).for_each(|at| cluster.members[at].disk.unlink(&segment(0)).expect("a segment"));
        for at in restored {
            storage::disk::write_file(&cluster.members[*at].disk, &segment(0), &backup).expect("space");
        }
        (0..3).for_each(|at| cluster.start(at));
        cluster.until("a loss", |cluster| (0..3).all(|at| state(cluster, at) == Some(RepairState::Lost)));
        discard_lost(&mut cluster);
        (0..3).for_each(|at| assert_eq!(values_of_a(&mut cluster, at), [Some("1".to_owned())], "{restored:?}, {at}"));
    }
}

/// Discards two segments, of which one node has a backup of the first, with a transaction that ends between them.
fn discard_around_marker(is_committed: bool) -> Cluster {
    let mut cluster = replicated("86400000");
    let mut batch = BatchBuilder::new(Compression::NONE).producer(ProducerId(1), ProducerEpoch(0), 0).transactional();
    for key in [b"a", b"b"] {
        batch.append(START.wall, Some(key), Some(b"1"), &[]);
    }
    let request =
        ProduceRequest { transactional_id: Some("tx".into()), ..produce_request(-1, &[("t", 0, batch.build())]) };
    assert_eq!(only_produced(cluster.ask(0, 11, &request)).error_code, ErrorCode::NONE);
    let backup = storage::disk::read_file(&cluster.members[0].disk, &segment(0), 1 << 20).expect("a segment");
    cluster.ask(0, 2, &marker("t", 0, 1, is_committed));
    ["lost", "b", "b", "b"].into_iter().for_each(|key| write(&mut cluster, 0, key, Some("2")));
    set_broker_config(&mut cluster, 0, "log.cleaner.backoff.ms", "86400000");
    (0..3).rev().for_each(|at| _ = cluster.stop(at));
    for member in &cluster.members {
        [0, 3].into_iter().for_each(|base| member.disk.unlink(&segment(base)).expect("a segment"));
    }
    storage::disk::write_file(&cluster.members[0].disk, &segment(0), &backup).expect("space");
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("a loss", |cluster| (0..3).all(|at| state(cluster, at) == Some(RepairState::Lost)));
    cluster.pass(3000);
    // The others wait for the replica with the backup, which then discards both segments.
    for at in [1, 2, 0] {
        assert_eq!(discard_in(&mut cluster, at, "t", 0..100), ErrorCode::NONE);
        cluster.pass(100);
    }
    discard_lost(&mut cluster);
    cluster
}

#[test]
fn replicas_that_copy_the_discard_of_several_segments_keep_its_committed_transactions() {
    let mut cluster = discard_around_marker(true);
    (0..3).for_each(|at| assert_eq!(values_of_a(&mut cluster, at), [Some("1".to_owned())], "{at}"));
}

#[test]
fn a_discard_logs_an_omitted_transaction_as_an_error() {
    let mut lines = logged(|| drop(discard_around_marker(false)));
    lines.retain(|line| line.contains("omitted a transaction"));
    assert!(!lines.is_empty() && lines.iter().all(|line| line.starts_with("ERROR")), "{lines:?}");
}

/// Node 3 is stopped, and has a backup from before a tombstone for `b`, which the other nodes have purged.
fn with_outdated_replica(batches: &[&[(&str, Option<&str>)]]) -> Cluster {
    let mut cluster = replicated("100");
    for records in batches {
        let request = produce_request(-1, &[("t", 0, pairs(CompressionType::None, records))]);
        assert_eq!(only_produced(cluster.ask(0, 11, &request)).error_code, ErrorCode::NONE);
    }
    cluster.pass(1000);
    cluster.stop(2);
    write(&mut cluster, 0, "b", None);
    let backup = cluster.members[2].disk.fork();
    cluster.start(2);
    (0..8).for_each(|_| write(&mut cluster, 0, "c", Some("2")));
    cluster.stop(2);
    cluster.members[2].disk = backup;
    cluster
}

const A: (&str, Option<&str>) = ("a", Some("1"));
const B: (&str, Option<&str>) = ("b", Some("1"));

#[test]
fn an_outdated_replica_provides_the_batches_that_compaction_has_not_changed() {
    // In the leader epoch, the attributes and the record.
    for byte in [15, 22, 65] {
        let mut cluster = with_outdated_replica(&[&[A], &[B]]);
        (0..2).for_each(|at| cluster.members[at].disk.flip_bit(&segment(0), byte, 0));
        cluster.start(2);
        repair_all(&mut cluster);
        for at in 0..3 {
            assert_eq!(keys(&mut cluster, at).iter().filter(|key| *key != "c").collect::<Vec<_>>(), ["a"], "{byte}");
        }
    }
}

#[test]
fn an_outdated_version_of_a_batch_is_not_used_without_a_discard() {
    let mut cluster = with_outdated_replica(&[&[A, B]]);
    (0..2).for_each(|at| cluster.members[at].disk.flip_bit(&segment(0), 65, 0));
    cluster.start(2);
    cluster.until("a loss", |cluster| state(cluster, 0) == Some(RepairState::Lost));
    discard_lost(&mut cluster);
    assert_eq!(values_of_a(&mut cluster, 0), [Some("1".to_owned())]);
}

#[test]
fn an_outdated_log_is_kept_if_it_may_have_the_last_copy_of_discarded_records() {
    let mut cluster = with_outdated_replica(&[&[A], &[B]]);
    (0..2).for_each(|at| cluster.members[at].disk.overwrite(&segment(0), 0, &[0; 64]));
    cluster.start(2);
    cluster.until("a loss", |cluster| state(cluster, 0) == Some(RepairState::Lost));
    cluster.stop(2);
    cluster.start(2);
    let outdated = cluster.members[2].disk.list("/data/t-0".as_ref()).expect("a directory");
    let first = outdated.iter().find(|file| file.name.starts_with("milena.outdated-00000000000000000000"));
    cluster.members[2].disk.flip_bit(&segment(0).with_file_name(&first.expect("a segment").name), 8, 7);
    discard_lost(&mut cluster);
    assert_eq!(values_of_a(&mut cluster, 2), []);
    let files = cluster.members[2].disk.list("/data/t-0".as_ref()).expect("a directory");
    assert!(files.iter().any(|file| file.name.starts_with("milena.truncated-00000000000000000000")), "{files:?}");
}

#[test]
fn a_replica_that_lost_its_end_keeps_the_last_copy_of_an_earlier_record() {
    let mut cluster = replicated("100");
    for key in ["a", "b", "c", "d"] {
        write(&mut cluster, 0, key, Some("1"));
    }
    (0..3).rev().for_each(|at| _ = cluster.stop(at));
    (0..2).for_each(|at| cluster.members[at].disk.flip_bit(&segment(0), 65, 0));
    (2..4).for_each(|offset| cluster.members[2].disk.unlink(&segment(offset)).expect("a segment"));
    (0..3).for_each(|at| cluster.start(at));
    cluster.pass(10_000);
    values_of_a(&mut cluster, 0);
    cluster.pass(5000);
    assert_eq!(values_of_a(&mut cluster, 0), [Some("1".to_owned())]);
}

const BATCH_BYTES: usize = 70;
const KEYS: [&str; 8] = ["a", "c", "d", "b", "e", "f", "g", "h"];

/// The first segment had four batches, and compaction has removed the second.
fn with_gap() -> Cluster {
    let configs =
        [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("internal.segment.bytes", "300")];
    let mut cluster = replicated_with(&configs);
    "abcdbefgh".chars().for_each(|key| write(&mut cluster, 0, &key.to_string(), Some("1")));
    (0..3).for_each(|at| assert_eq!(keys(&mut cluster, at), KEYS));
    cluster
}

fn corrupt(cluster: &Cluster, at: usize, batch: usize) {
    cluster.members[at].disk.flip_bit(&segment(0), batch * BATCH_BYTES + 65, 0);
}

#[test]
fn no_discard_is_needed_for_a_compaction_gap_between_the_holes_of_different_replicas() {
    for zeroes_header in [false, true] {
        let mut cluster = with_gap();
        for (at, batch) in [0, 0, 1].into_iter().enumerate() {
            corrupt(&cluster, at, batch);
            if zeroes_header {
                cluster.members[at].disk.overwrite(&segment(0), batch * BATCH_BYTES, &[0; BATCH_BYTES]);
            }
        }
        repair_all(&mut cluster);
        (0..3).for_each(|at| assert_eq!(keys(&mut cluster, at), KEYS));
    }
}

#[test]
fn a_lost_batch_never_passes_for_a_compaction_gap() {
    for (lost, repairable) in [(0, 1), (1, 0), (2, 1)] {
        let mut cluster = with_gap();
        cluster.stop(2);
        [(0, lost), (1, lost), (0, repairable)].into_iter().for_each(|(at, batch)| corrupt(&cluster, at, batch));
        (0..2).for_each(|at| _ = keys(&mut cluster, at));
        cluster.pass(10_000);
        assert!(matches!(state(&cluster, 0), Some(RepairState::Waiting { .. })), "{lost}");
        cluster.start(2);
        repair_all(&mut cluster);
        (0..3).for_each(|at| assert_eq!(keys(&mut cluster, at), KEYS));
    }
}

#[test]
fn the_lost_ranges_of_a_restored_segment_can_be_discarded_one_after_the_other() {
    let mut cluster = with_gap();
    (0..3).rev().for_each(|at| _ = cluster.stop(at));
    (1..3).for_each(|at| [0, 2].into_iter().for_each(|batch| corrupt(&cluster, at, batch)));
    let disk = &cluster.members[0].disk;
    let first = storage::disk::read_file(disk, &segment(0), 1 << 20).expect("a segment");
    storage::disk::write_file(disk, &segment(0), &first[..BATCH_BYTES]).expect("space");
    disk.unlink(&segment(0).with_extension("index")).expect("an index");
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("a loss", |cluster| (0..3).all(|at| state(cluster, at) == Some(RepairState::Lost)));
    for offsets in [0..2, 3..4] {
        // A broker that has just started doubts its metadata.
        cluster.pass(3000);
        assert_eq!(discard_in(&mut cluster, 0, "t", offsets), ErrorCode::NONE);
        cluster.pass(2000);
    }
    assert_eq!(keys(&mut cluster, 0)[..3], ["a", "c", "b"]);
}

/// A topic whose segments are compacted as soon as they are sealed.
fn eagerly_compacted() -> Cluster {
    replicated_with(&[
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "700"),
    ])
}

/// Aborts a transaction at offset 2, commits its producer's next one, and seals their segment.
///
/// # Arguments
/// - `before_abort`: runs while the first transaction is open.
fn abort_then_commit(cluster: &mut Cluster, mut before_abort: impl FnMut(&mut Cluster)) {
    for (epoch, key) in [(0, "aborted"), (1, "committed")] {
        let mut batch =
            BatchBuilder::new(Compression::NONE).producer(ProducerId(1), ProducerEpoch(epoch), 0).transactional();
        batch.append(START.wall, Some(key.as_bytes()), Some(b"1"), &[]);
        let request =
            ProduceRequest { transactional_id: Some("tx".into()), ..produce_request(-1, &[("t", 0, batch.build())]) };
        assert_eq!(only_produced(cluster.ask(0, 11, &request)).error_code, ErrorCode::NONE);
        write(cluster, 0, &format!("before-{epoch}"), Some("1"));
        if key == "aborted" {
            before_abort(cluster);
        }
        cluster.ask(0, 2, &marker("t", 0, epoch + 1, key == "committed"));
    }
    "abcdefgh".chars().for_each(|key| write(cluster, 0, &key.to_string(), Some("1")));
}

/// Corrupts the abort marker of [`abort_then_commit`] on every replica, and deletes the transaction indexes.
fn lose_abort_marker(cluster: &mut Cluster) {
    for member in &cluster.members {
        let log = storage::disk::read_file(&member.disk, &segment(0), u64::MAX).expect("a segment");
        let to_marker = parse(&log).into_iter().take_while(|batch| batch.base_offset <= Offset(2));
        member.disk.flip_bit(&segment(0), to_marker.map(|batch| batch.bytes().len()).sum::<usize>() - 2, 0);
        member.disk.delete(&segment(0).with_extension("txnindex"));
    }
    (0..3).for_each(|at| _ = keys(cluster, at));
    cluster.until("a loss", |cluster| (0..3).all(|at| state(cluster, at) == Some(RepairState::Lost)));
}

/// Whether a replica has the aborted batch at offset 0, and where it says that aborted transactions begin.
fn aborted_on(cluster: &mut Cluster, at: usize) -> (bool, Vec<Offset>) {
    let request = FetchRequest { isolation_level: 1, ..fetch_request(&[("t", &[fetch_partition(0, 0)])]) };
    let data = only_fetched(cluster.ask(at, 12, &request));
    let has_records = parse(&bytes(&data))[0].base_offset == Offset::ZERO;
    (has_records, data.aborted_transactions.expect("a list").iter().map(|it| it.first_offset).collect())
}

#[test]
fn a_discard_ends_a_transaction_that_only_a_less_compacted_replica_still_has() {
    let mut cluster = eagerly_compacted();
    set_broker_config(&mut cluster, 2, "log.cleaner.backoff.ms", "86400000");
    abort_then_commit(&mut cluster, |_| {});
    assert_eq!([0, 2].map(|at| keys(&mut cluster, at).contains(&"aborted".to_owned())), [false, true]);

    lose_abort_marker(&mut cluster);
    assert_eq!(discard_in(&mut cluster, 0, "t", 0..100), ErrorCode::NONE);
    cluster.pass(150_000);
    assert!((0..3).all(|at| state(&cluster, at).is_none()));
    assert_eq!(aborted_on(&mut cluster, 2), (true, vec![Offset::ZERO]));
}

#[test]
fn a_backup_does_not_expose_aborted_records_whose_marker_was_discarded() {
    let (mut cluster, mut backup) = (eagerly_compacted(), None);
    abort_then_commit(&mut cluster, |cluster| {
        cluster.stop(2);
        backup = Some(cluster.members[2].disk.fork());
        cluster.start(2);
        cluster.pass(5000);
    });
    assert!((0..3).all(|at| !keys(&mut cluster, at).contains(&"aborted".to_owned())));
    lose_abort_marker(&mut cluster);
    discard_lost(&mut cluster);

    cluster.stop(2);
    cluster.members[2].disk = backup.expect("it was taken");
    cluster.start(2);
    set_broker_config(&mut cluster, 2, "log.cleaner.backoff.ms", "86400000");
    cluster.pass(30_000);
    assert_eq!(keys(&mut cluster, 2), keys(&mut cluster, 0));
}
