//! A remote segment that goes bad after it was verified: clients never get wrong data, and any replica replaces it.

use std::path::{Path, PathBuf};

use protocol::{
    ErrorCode,
    messages::{
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        fetch::{FetchRequest, PartitionData},
    },
    types::Offset,
};
use storage::disk::{Disk, FaultDisk, read_file, write_file};

use crate::{
    batches::{batch, timed, values},
    cluster::{Cluster, is_agreed},
    far_store::FarStore,
    following::{TOPIC, create, leader, replica},
    node::TestNode,
    requests::{DIR, bytes, fetch_partition, fetch_request, only_fetched, set_configs},
    restores::{CUT, Leader, Step, node_with},
    tiered_clusters::{self, is_in_sync, local_start, reassign, replicas, send, write},
    tiers::{SETTINGS, TIERED, changed_configs, copy_at, numbers, read, settle},
};

fn batch_size() -> usize {
    batch(&["10"]).len()
}

/// A node whose store has the values 10 to 29, in two segments of ten batches.
fn moved(is_far: bool) -> TestNode {
    let node = if is_far { FarStore::node(&[]).0 } else { TestNode::with(&SETTINGS) };
    let segment = ("internal.segment.bytes", &*(10 * batch_size()).to_string().leak());
    node.topic("t", 1, &[TIERED[0], segment, TIERED[2], TIERED[3]]);
    (10..31).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    settle(&node);
    assert_eq!(node.segments("t"), [20]);
    node
}

fn request(topic: &'static str, offset: i64) -> FetchRequest<'static> {
    FetchRequest { max_wait_ms: 500, min_bytes: 1, ..fetch_request(&[(topic, &[fetch_partition(0, offset)])]) }
}

fn fetch(node: &TestNode, offset: i64) -> PartitionData<'static> {
    only_fetched(node.ask(12, &request("t", offset)))
}

/// The offsets in the store at which a fetch fails. All others must return the right values.
fn failing(node: &TestNode) -> Vec<i64> {
    let fails = |offset: &i64| {
        let data = fetch(node, *offset);
        let values = values(&bytes(&data));
        assert_eq!(values, numbers(10 + offset..10 + offset + values.len() as i64));
        assert_eq!(data.error_code, if values.is_empty() { ErrorCode::KAFKA_STORAGE_ERROR } else { ErrorCode::NONE });
        values.is_empty()
    };
    (0..20).filter(fails).collect()
}

fn unreadable(node: &TestNode) -> Vec<(i64, i64)> {
    let all = node.node.remote.unreadable(9).into_iter();
    all.map(|(_, records)| (records.offsets.start.0, records.offsets.end.0)).collect()
}

#[test]
fn only_the_corrupt_batch_fails_until_the_file_is_restored() {
    // The base offset, the length, the leader epoch, the magic, the last offset delta and the value.
    for (at, byte) in [(0, 7), (4, 7), (4, 11), (4, 15), (4, 16), (4, 26), (4, 68), (9, 7)] {
        let node = moved(byte == 68);
        let (path, position) = (copy_at(&node, 0), at as usize * batch_size() + byte);
        node.disk.flip_bit(&path, position, 0);
        assert_eq!(failing(&node), [at], "byte {byte}");
        settle(&node);
        assert_eq!(unreadable(&node), [(at, at + 1)]);
        let failure = node.node.remote.activity.failure().expect("a reason");
        assert!(failure.contains(&format!("is corrupt at offsets {at} to {at}")), "{failure}");
        node.disk.flip_bit(&path, position, 0);
        settle(&node);
        assert_eq!((node.node.remote.activity.failure(), read(&node, 0, 1)), (None, numbers(10..31)));
    }
}

/// Lets the remote scrubber begin after a start, and run for a while.
fn scrub(node: &TestNode) {
    node.pass_ms(600_000);
    settle(node);
}

#[test]
fn the_scrubber_reports_lost_records_that_no_consumer_reads() {
    type Fault = fn(&FaultDisk, &Path);
    let faults: [(Fault, _); 4] = [
        (|disk, path| disk.flip_bit(path, 4 * batch_size() + 68, 0), (14, 15)),
        (|disk, path| disk.flip_bit(path, 4 * batch_size() + 7, 0), (14, 15)),
        (|disk, path| disk.cut_off(path, 7 * batch_size()), (17, 20)),
        (FaultDisk::delete, (10, 20)),
    ];
    for (number, (fault, lost)) in faults.into_iter().enumerate() {
        let node = moved(number == 0);
        let path = copy_at(&node, 10);
        let intact = read_file(&node.disk, &path, u64::MAX).expect("a file");
        fault(&node.disk, &path);
        scrub(&node);
        assert_eq!(unreadable(&node), [lost]);
        let remote = &node.node.remote;
        assert!(remote.unreadable(1)[0].1.is_discardable() && remote.activity.failure().is_some());
        write_file(&node.disk, &path, &intact).expect("a file");
        settle(&node);
        assert_eq!((remote.activity.failure(), read(&node, 0, 1)), (None, numbers(10..31)));
    }
}

#[test]
fn the_scrubber_keeps_its_rate_and_remembers_its_position_and_findings_after_a_restart() {
    let set_rate = |node: &TestNode, rate| {
        let response = node.ask(1, &set_configs(4, "", &[("milena.remote.scrub.bytes.per.second", rate)]));
        assert_eq!(response.responses[0].error_code, ErrorCode::NONE);
    };
    let node = moved(false);
    node.disk.flip_bit(&copy_at(&node, 10), 68, 0);
    // Nothing is read at the first rate, and one segment at the second.
    for rate in ["0", "1"] {
        set_rate(&node, rate);
        scrub(&node);
        assert_eq!(unreadable(&node), []);
    }
    let mut node = node;
    for _ in 0..2 {
        node = node.restart();
        node.node.replicas.open_logs();
        scrub(&node);
        assert_eq!(unreadable(&node), [(10, 11)]);
    }
}

#[test]
fn the_start_of_a_truncated_segment_stays_readable() {
    let node = moved(false);
    let (path, len) = (copy_at(&node, 0), 7 * batch_size() + 5);
    write_file(&node.disk, &path, &read_file(&node.disk, &path, u64::MAX).expect("a file")[..len]).expect("a file");
    assert_eq!((failing(&node), unreadable(&node)), (vec![7, 8, 9], vec![(7, 10)]));
}

#[test]
fn consumers_skip_only_the_lost_offsets_that_are_discarded() {
    let discard = |node: &TestNode| {
        let partitions = vec![DeleteRecordsPartition::discard(0, Offset(0)..Offset(21), false)];
        let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
        let response = node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
        assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
        settle(node);
    };
    let node = moved(false);
    let (first, second) = (copy_at(&node, 0), copy_at(&node, 10));
    node.disk.flip_bit(&first, 4 * batch_size() + 68, 0);
    node.disk.rename(&second, &second.with_extension("away")).expect("a file");
    assert_eq!(failing(&node), [4].into_iter().chain(10..20).collect::<Vec<_>>());
    discard(&node);
    let rest = [numbers(10..14), numbers(15..20), numbers(30..31)].concat();
    assert_eq!((node.node.remote.activity.failure(), read(&node, 0, 1)), (None, rest.clone()));
    let node = node.restart();
    assert_eq!(read(&node, 0, 0), rest);
    settle(&node);
    assert_eq!(node.node.remote.activity.failure(), None);

    node.disk.flip_bit(&first, 7 * batch_size() + 68, 0);
    assert_eq!(fetch(&node, 7).error_code, ErrorCode::KAFKA_STORAGE_ERROR, "it was intact at the time");
}

#[test]
fn a_bad_transaction_index_is_rebuilt_from_the_records() {
    // The producer, the first offset and the last stable offset; or no file. Then also without the previous snapshot.
    for (byte, has_snapshot) in [(Some(9), true), (Some(17), true), (Some(33), true), (None, true), (None, false)] {
        let mut node = node_with(&CUT);
        let path = copy_at(&node, 5).with_extension("txnindex");
        match byte {
            Some(byte) => node.disk.flip_bit(&path, byte, 0),
            None => node.disk.unlink(&path).expect("it has an abort"),
        }
        if !has_snapshot {
            node.disk.flip_bit(&copy_at(&node, 4).with_extension("snapshot"), 12, 0);
        }
        assert_eq!(node.committed(), ["committed", "plain"], "byte {byte:?}");
    }
}

#[test]
fn transactional_records_fail_if_the_transaction_index_cannot_be_rebuilt() {
    let mut node = node_with(&CUT);
    node.disk.flip_bit(&copy_at(&node, 5).with_extension("txnindex"), 9, 0);
    node.disk.flip_bit(&copy_at(&node, 5), 66, 0);
    let codes = [2, 4].map(|offset| node.fetch_committed(offset).error_code);
    assert_eq!(codes, [ErrorCode::KAFKA_STORAGE_ERROR, ErrorCode::NONE]);
}

#[test]
fn an_abort_is_not_forgotten_with_a_snapshot_that_is_lost_both_locally_and_remotely() {
    let node =
        node_with(&[Step::Write(1, 0, 0, "aborted"), Step::Plain("intact"), Step::Plain("lost"), Step::Abort(1, 1)]);
    let lost = copy_at(&node, 2);
    [lost.with_extension("snapshot"), lost].iter().for_each(|path| node.disk.flip_bit(path, 16, 0));
    let is_state = |name: &String| name.ends_with(".snapshot") || name == "milena.producers";
    let state: Vec<_> = node.files(TOPIC).into_iter().filter(is_state).collect();
    state.iter().for_each(|name| node.disk.delete(&node.path(&format!("{TOPIC}-0/{name}"))));
    let mut node = node.kill();
    node.node.replicas.open_logs();
    settle(&node);
    let aborted = node.fetch_committed(0).aborted_transactions.unwrap_or_default();
    assert_eq!(aborted.iter().map(|entry| entry.first_offset).collect::<Vec<_>>(), [Offset(0)]);
}

#[test]
fn a_search_by_time_is_right_or_fails() {
    let size = timed(&[0]).len();
    // The offset of the first entry of each index, and the largest timestamp of the third batch.
    for (extension, byte, bit) in [("timeindex", 11, 1), ("index", 3, 0), ("log", 2 * size + 37, 0)] {
        let node = TestNode::with(&SETTINGS);
        let segment = ("internal.segment.bytes", &*(10 * size).to_string().leak());
        let interval = ("index.interval.bytes", &*(4 * size).to_string().leak());
        node.topic("t", 1, &[TIERED[0], segment, TIERED[2], TIERED[3], interval]);
        let begin = node.now().wall.0;
        (0..11).for_each(|at| _ = node.produced("t", timed(&[begin + at])));
        settle(&node);
        node.disk.flip_bit(&copy_at(&node, 0).with_extension(extension), byte, bit);
        for at in 0..10 {
            let found = node.list_offset(11, "t", begin + at);
            let may_fail = extension == "log" && (2..=5).contains(&at);
            let is_failure = found.error_code == ErrorCode::KAFKA_STORAGE_ERROR;
            assert!(found.offset.0 == at || (may_fail && is_failure), ".{extension}, {at}: {found:?}");
            assert!(is_failure || (extension, at) != ("log", 2));
        }
    }
}

/// The files of the remote segments that begin at `base`.
fn files(archive: &FaultDisk, base: i64, extension: &str) -> Vec<PathBuf> {
    let root = Path::new("/archive/kafka-tiered-storage");
    let dir = root.join(&archive.list(root).expect("the folder")[0].name);
    let names = archive.list(&dir).expect("its segments").into_iter().map(|file| file.name);
    let names = names.filter(|name| name.starts_with(&format!("{base:020}")) && name.ends_with(extension));
    names.map(|name| dir.join(name)).collect()
}

#[test]
fn a_new_replica_begins_after_a_segment_whose_snapshot_and_epochs_are_bad() {
    let mut cluster = tiered_clusters::moved(&[], 3);
    assert_eq!(send(&mut cluster, 0, 0), (ErrorCode::NONE, 3));
    write(&mut cluster, 0, 4..6);
    cluster.until("all have deleted theirs", |cluster| (0..3).all(|at| local_start(cluster, at) == 5));
    for base in [3, 4] {
        cluster.archive.unlink(&files(&cluster.archive, base, ".snapshot")[0]).expect("a file");
    }
    cluster.archive.flip_bit(&files(&cluster.archive, 4, ".leader_epoch_checkpoint")[0], 4, 0);
    cluster.kill(2);
    cluster.replace_disk(2);
    cluster.start(2);
    cluster.until("all three are in sync", |cluster| is_agreed(cluster) && is_in_sync(cluster));
    reassign(&mut cluster, &[3]);
    cluster.until("the new replica leads", |cluster| replicas(cluster) == [3] && replica(cluster, 2).is_leader());
    assert_eq!(send(&mut cluster, 2, 0), (ErrorCode::NONE, 3), "it knows the producer");
    assert_eq!(tiered_clusters::read(&mut cluster, 2).len(), 6);
}

/// Three nodes with six records. The leader, which is returned, has only the last one on its disk.
fn with_records_only_on_followers() -> (Cluster, usize) {
    let mut cluster = tiered_clusters::moved(&[("follower.fetch.last.tiered.offset.enable", "true")], 2);
    let keep = changed_configs(TOPIC, &[("local.retention.bytes", "-1")]);
    assert_eq!(cluster.ask(0, 1, &keep).responses[0].error_code, ErrorCode::NONE);
    reassign(&mut cluster, &[1, 2]);
    cluster.until("two replicas", |cluster| replicas(cluster) == [1, 2]);
    write(&mut cluster, 0, 2..6);
    cluster.until("five are uploaded", |cluster| replica(cluster, 0).first_uncopied_offset() == Offset(5));
    reassign(&mut cluster, &[3, 2]);
    cluster.until("a new leader", |cluster| replicas(cluster) == [3, 2] && leader(cluster) == Some(2));
    assert!(local_start(&cluster, 1) <= 1 && local_start(&cluster, 2) == 5);
    (cluster, 2)
}

#[test]
fn a_follower_replaces_a_segment_that_the_leader_cannot_read() {
    let (mut cluster, at) = with_records_only_on_followers();
    cluster.archive.flip_bit(&files(&cluster.archive, 1, ".log")[0], 67, 0);
    cluster.archive.unlink(&files(&cluster.archive, 3, ".log")[0]).expect("a file");
    for base in [1, 3] {
        let data = only_fetched(cluster.ask(at, 12, &request(TOPIC, base)));
        assert_eq!(data.error_code, ErrorCode::KAFKA_STORAGE_ERROR);
        cluster.until("it is uploaded again", |cluster| files(&cluster.archive, base, ".snapshot").len() == 2);
    }
    cluster
        .until("nothing fails", |cluster| cluster.running().all(|(_, node)| node.remote.activity.failure().is_none()));
    assert_eq!((tiered_clusters::read(&mut cluster, at), leader(&cluster)), (numbers(0..6), Some(at)));
}

#[test]
fn a_follower_replaces_a_segment_that_fails_its_own_verification() {
    let (mut cluster, at) = with_records_only_on_followers();
    cluster.archive.flip_bit(&files(&cluster.archive, 1, ".log")[0], 67, 0);
    assert_eq!(cluster.ask(at, 1, &changed_configs(TOPIC, &[TIERED[2]])).responses[0].error_code, ErrorCode::NONE);
    cluster.until("the follower has deleted its own", |cluster| local_start(cluster, 1) == 5);
    assert_eq!((tiered_clusters::read(&mut cluster, at), leader(&cluster)), (numbers(0..6), Some(at)));
}

fn local_segment(partition: &str, base: i64) -> PathBuf {
    Path::new(DIR).join(partition).join(format!("{base:020}.log"))
}

#[test]
fn a_leader_with_a_hole_in_the_same_records_is_repaired_and_the_store_gets_them_again() {
    let mut cluster = Cluster::new(3, &SETTINGS);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    write(&mut cluster, 0, 0..4);
    cluster.until("three are uploaded", |cluster| replica(cluster, 0).first_uncopied_offset() == Offset(3));
    // Bytes that were just written are not verified.
    cluster.pass(3000);
    cluster.archive.flip_bit(&files(&cluster.archive, 1, ".log")[0], 67, 0);
    cluster.members[0].disk.flip_bit(&local_segment("orders-0", 1), 67, 1);
    assert_eq!(cluster.ask(0, 1, &changed_configs(TOPIC, &[TIERED[2]])).responses[0].error_code, ErrorCode::NONE);
    cluster.until("all have deleted theirs", |cluster| (0..3).all(|at| local_start(cluster, at) == 3));
    assert_eq!(tiered_clusters::read(&mut cluster, 0), numbers(0..4));
}

#[test]
fn a_restarted_broker_loads_remote_log_metadata_that_its_leader_has_to_repair_first() {
    let mut cluster = tiered_clusters::moved(&[("rlmm.config.remote.log.metadata.topic.num.partitions", "1")], 4);
    let image = cluster.node(0).image();
    let keeper = image.topics.by_name("__remote_log_metadata").and_then(|topic| topic.partitions[&0].leader);
    let keeper = keeper.expect("it has a leader").0 as usize - 1;
    let other = (keeper + 1) % 3;
    cluster.pass(3000);
    cluster.stop(other);
    cluster.members[keeper].disk.flip_bit(&local_segment("__remote_log_metadata-0", 0), 100, 0);
    cluster.start(other);
    cluster.until("all three are in sync", |cluster| is_agreed(cluster) && is_in_sync(cluster));
    let key = replica(&cluster, other).key();
    cluster.until("it knows all segments", |cluster| cluster.node(other).remote.size(key).0 == 3);
    assert_eq!(tiered_clusters::read(&mut cluster, other), numbers(0..4));
}
