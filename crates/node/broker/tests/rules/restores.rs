//! A log that continues behind its last copy, after a restore or on a new disk: what becomes of the transactions inside
//! which that copy ends.

use std::path::{Path, PathBuf};

use metadata::config::server::RemoteLayout;
use protocol::{
    ErrorCode, bugs,
    messages::{
        fetch::{FetchRequest, PartitionData},
        init_producer_id::InitProducerIdRequest,
        produce::ProduceRequest,
        write_txn_markers::WriteTxnMarkersRequest,
    },
    records::{BatchBuilder, Compression},
    types::{BrokerId, Now, Offset, ProducerEpoch, ProducerId, Uuid},
};
use storage::{
    Disk,
    disk::{FaultDisk, read_file, write_file},
};

use crate::{
    batches::{batch, parse, values},
    cluster::{Cluster, is_agreed},
    following::{TOPIC, create, leader, replica},
    node::TestNode,
    requests::{
        START, Settings, bytes, config, fetch_partition, fetch_request, new_id, only_fetched, only_produced,
        produce_request,
    },
    tiered_clusters::{reassign, replicas},
    tiers::{SETTINGS, TIERED, changed_configs, settle},
    transactional_produce::marker,
};

/// The tests play the coordinator, so nobody asks it.
pub(crate) const UNVERIFIED: [(&str, &str); 1] = [("transaction.partition.verification.enable", "false")];

/// What is written to the partition. Each step takes one offset and one segment, and the last one is not copied.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Plain(&'static str),
    /// A producer, its epoch, its sequence number, and the value.
    Write(i64, i16, i32, &'static str),
    /// A producer, and the epoch of the marker.
    Commit(i64, i16),
    Abort(i64, i16),
}

use Step::{Abort, Commit, Plain, Write};
use quorum::{Formatter, InitialVoters};
use tiered_storage::{AbortedTransaction, Restorable, SequentialReader};

/// The last copy ends inside a transaction of producer 1. That of producer 2 has its marker in a later copy.
pub(crate) const CUT: [Step; 8] = [
    Write(1, 0, 0, "committed"),
    Commit(1, 1),
    Write(2, 0, 0, "aborted"),
    Write(1, 1, 0, "unknown"),
    Plain("plain"),
    Abort(2, 1),
    Write(1, 1, 1, "unknown, too"),
    Abort(1, 2),
];

/// The leader of the partition.
pub(crate) trait Leader {
    fn produce(&mut self, request: &ProduceRequest<'static>) -> ErrorCode;
    fn mark(&mut self, request: &WriteTxnMarkersRequest<'static>) -> ErrorCode;
    fn fetch(&mut self, request: &FetchRequest<'static>) -> PartitionData<'static>;

    fn take(&mut self, step: Step) -> ErrorCode {
        match step {
            Plain(value) => self.produce(&produce_request(-1, &[(TOPIC, 0, batch(&[value]))])),
            Write(producer, epoch, sequence, value) => {
                let builder = BatchBuilder::new(Compression::NONE);
                let mut builder =
                    builder.producer(ProducerId(producer), ProducerEpoch(epoch), sequence).transactional();
                builder.append(START.wall, None, Some(value.as_bytes()), &[]);
                let request = produce_request(-1, &[(TOPIC, 0, builder.build())]);
                self.produce(&ProduceRequest { transactional_id: Some("tx".into()), ..request })
            }
            Commit(producer, epoch) | Abort(producer, epoch) => {
                let mut request = marker(TOPIC, 0, epoch, matches!(step, Commit(..)));
                request.markers[0].producer_id = ProducerId(producer);
                self.mark(&request)
            }
        }
    }

    fn write(&mut self, steps: &[Step]) {
        steps.iter().for_each(|step| assert_eq!(self.take(*step), ErrorCode::NONE, "{step:?}"));
    }

    /// The batch at an offset, for a consumer with `read_committed`.
    fn fetch_committed(&mut self, offset: i64) -> PartitionData<'static> {
        let request = fetch_request(&[(TOPIC, &[fetch_partition(0, offset)])]);
        let request = FetchRequest { isolation_level: 1, max_wait_ms: 500, min_bytes: 1, max_bytes: 1, ..request };
        self.fetch(&request)
    }

    /// What a consumer with `read_committed` gets. It must reach the end.
    fn committed(&mut self) -> Vec<String> {
        let mut seen = Vec::new();
        for offset in 0.. {
            let data = self.fetch_committed(offset);
            assert_eq!(data.error_code, ErrorCode::NONE, "at {offset}");
            if offset == data.high_watermark.0 {
                break;
            }
            let records = bytes(&data);
            let batch = *parse(&records).first().unwrap_or_else(|| panic!("the consumer is stuck at {offset}"));
            let mut aborted = data.aborted_transactions.iter().flatten();
            let is_aborted = aborted.any(|one| one.producer_id == batch.producer_id && one.first_offset.0 <= offset);
            if !batch.attributes.is_control() && !is_aborted {
                seen.extend(values(batch.bytes()));
            }
        }
        seen
    }
}

impl Leader for TestNode {
    fn produce(&mut self, request: &ProduceRequest<'static>) -> ErrorCode {
        only_produced(self.ask(11, request)).error_code
    }

    fn mark(&mut self, request: &WriteTxnMarkersRequest<'static>) -> ErrorCode {
        self.ask(2, request).markers[0].topics[0].partitions[0].error_code
    }

    fn fetch(&mut self, request: &FetchRequest<'static>) -> PartitionData<'static> {
        only_fetched(self.ask(12, request))
    }
}

impl Leader for Cluster {
    fn produce(&mut self, request: &ProduceRequest<'static>) -> ErrorCode {
        only_produced(self.ask(leader(self).expect("a leader"), 11, request)).error_code
    }

    fn mark(&mut self, request: &WriteTxnMarkersRequest<'static>) -> ErrorCode {
        self.ask(leader(self).expect("a leader"), 2, request).markers[0].topics[0].partitions[0].error_code
    }

    fn fetch(&mut self, request: &FetchRequest<'static>) -> PartitionData<'static> {
        only_fetched(self.ask(leader(self).expect("a leader"), 12, request))
    }
}

/// A node that has written and copied these steps.
pub(crate) fn node_with(steps: &[Step]) -> TestNode {
    let mut node = TestNode::with(&[&SETTINGS[..], &UNVERIFIED].concat());
    node.topic(TOPIC, 1, &TIERED);
    node.write(steps);
    settle(&node);
    node
}

fn find(disk: &FaultDisk) -> Restorable {
    Restorable::find(disk, Path::new("/archive"), RemoteLayout::Local, None, &SequentialReader)
        .expect("there are copies")
}

/// Ends a node, and formats `dir` with what it has copied.
fn format_restored(node: TestNode, dir: &'static str) -> (FaultDisk, Settings, Now) {
    let (disk, mut settings, now) = node.die();
    settings.insert("log.dirs", dir);
    let (found, brokers) = (find(&disk), [BrokerId(1)]);
    found.write(&disk, Path::new(dir), brokers[0], &brokers, now.wall).expect("a good disk");
    let records = [quorum::default_records(), found.records(&brokers, now.wall)].concat();
    let format = Formatter { cluster_id: &found.cluster_id, voters: InitialVoters::Standalone, records };
    quorum::format(&disk, &config(&settings), &format, false, &mut new_id, now.wall).expect("a new directory");
    (disk, settings, now)
}

/// Starts a node and opens the log, as a thread of a real one does.
fn start(disk: FaultDisk, settings: Settings, now: Now) -> TestNode {
    let node = TestNode::open(disk, settings, now).expect("a restored node starts");
    let topic = node.node.replicas.topics.by_name(TOPIC).expect("it is restored");
    assert!(topic.partition(0).is_some_and(|partition| partition.open()));
    (0..5).for_each(|_| node.pass_ms(100));
    node
}

/// A new node in `dir` with what this one has copied.
fn restore(node: TestNode, dir: &'static str) -> TestNode {
    let (disk, settings, now) = format_restored(node, dir);
    let node = start(disk, settings, now);
    assert_eq!(node.ask(1, &changed_configs(TOPIC, &TIERED)).responses[0].error_code, ErrorCode::NONE);
    settle(&node);
    node
}

/// The snapshot of the copy that begins at `base`.
fn snapshot(node: &TestNode, base: i64) -> PathBuf {
    let root = Path::new("/archive/kafka-tiered-storage");
    let dir = root.join(node.disk.list(root).expect("the folder").remove(0).name);
    let mut names = node.disk.list(&dir).expect("its copies").into_iter().map(|entry| entry.name);
    let name = names.find(|name| name.starts_with(&format!("{base:020}")) && name.ends_with(".snapshot"));
    dir.join(name.expect("a complete copy"))
}

#[test]
pub(crate) fn a_restore_aborts_the_transactions_whose_end_was_not_copied() {
    let node = node_with(&CUT);
    let aborted = AbortedTransaction { partition: 0, producer_id: ProducerId(1), start: Offset(3) };
    assert_eq!(find(&node.disk).topics()[0].aborted, [aborted]);
    let mut node = restore(node, "/second");
    assert_eq!(node.committed(), ["committed", "plain"]);
    node.write(&[Write(1, 2, 0, "new"), Commit(1, 3), Plain("last")]);
    settle(&node);
    assert_eq!(node.list_offset(11, TOPIC, -4).offset, Offset(10), "the marker is in a copy now");
    assert_eq!(node.committed(), ["committed", "plain", "new", "last"]);
}

#[test]
fn a_second_restore_hides_them_whether_the_markers_of_the_first_were_copied_or_not() {
    let mut node = restore(restore(node_with(&CUT), "/second"), "/third");
    assert_eq!(node.committed(), ["committed", "plain"]);
    node.write(&[Plain("copied"), Plain("lost")]);
    settle(&node);
    let found = find(&node.disk);
    assert_eq!((found.topics().remove(0).aborted, found.warnings), (vec![], vec![]));
    assert_eq!(restore(node, "/fourth").committed(), ["committed", "plain", "copied"]);
}

#[test]
fn each_restore_gives_out_other_producer_ids_than_those_before() {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let id = |node: &TestNode| {
        let answers = (0..10).map(|_| node.ask(4, &request)).inspect(|_| node.pass_ms(100));
        answers.filter(|answer| answer.error_code == ErrorCode::NONE).map(|answer| answer.producer_id).min()
    };
    let mut node = restore(node_with(&CUT), "/second");
    let mut last = id(&node).expect("an id");
    // The copies have a producer of the first restore, and stay the same from then on.
    node.write(&[Write(last.0, 0, 0, "copied"), Commit(last.0, 1), Plain("not copied")]);
    settle(&node);
    for dir in ["/third", "/fourth"] {
        node = restore(node, dir);
        let next = id(&node).expect("an id");
        assert!(next.0 >= last.0 + 1000, "{next:?} after {last:?}");
        last = next;
    }
}

#[test]
fn they_are_aborted_whenever_the_power_fails_during_the_first_start() {
    let steps = [Write(1, 0, 0, "unknown"), Write(2, 0, 0, "unknown, too"), Plain("plain"), Commit(1, 1), Abort(2, 1)];
    let node = node_with(&steps);
    // Two transactions are open at the end of the copy before.
    node.disk.unlink(&snapshot(&node, 3)).expect("it is there");
    let (disk, settings, now) = format_restored(node, "/second");
    disk.keep_history();
    let node = start(disk.clone(), settings.clone(), now);
    let log = PathBuf::from(format!("/second/{TOPIC}-0"));
    // One state for each thing that the partition's directory has looked like.
    let look = |disk: &FaultDisk| {
        let files = disk.list(&log).unwrap_or_default().into_iter();
        files.map(|file| (disk.size(&log.join(&file.name)).ok(), file.name)).collect::<Vec<_>>()
    };
    let mut states = disk.take_history();
    states.dedup_by_key(|state| look(state));
    assert!(states.len() > 2, "the markers are written one after the other");
    for state in states {
        state.crash();
        assert_eq!(start(state, settings.clone(), node.now()).committed(), ["plain"]);
    }
}

#[test]
fn a_restore_ends_before_a_last_copy_whose_snapshot_is_torn() {
    let node = node_with(&CUT);
    [5, 6].into_iter().for_each(|base| drop(write_file(&node.disk, &snapshot(&node, base), b"").expect("a file")));
    let found = find(&node.disk);
    assert_eq!(found.warnings.iter().filter(|warning| warning.ends_with("is corrupt and was skipped")).count(), 2);
    assert_eq!(found.topics()[0].aborted.len(), 2, "only a copy that is left out has the abort of producer 2");
    let mut node = restore(node, "/second");
    assert_eq!(node.committed(), ["committed", "plain"]);
    node.write(&[Plain("copied"), Plain("lost")]);
    settle(&node);
    assert_eq!(restore(node, "/third").committed(), ["committed", "plain", "copied"]);
}

#[test]
fn a_restore_names_the_transactions_that_an_earlier_release_has_left_without_an_end() {
    let node = node_with(&CUT);
    bugs::set(Some("restore-forgets-transactions"));
    let mut node = restore(node, "/second");
    bugs::set(None);
    node.write(&[Plain("copied"), Plain("lost")]);
    settle(&node);
    let [warning] = &find(&node.disk).warnings[..] else { panic!("{:?}", find(&node.disk).warnings) };
    assert!(warning.contains("the transaction of producer 1 from offset 3 to 7 without a marker"), "{warning}");
}

#[test]
fn a_restored_node_rebuilds_a_lost_txnindex() {
    for is_empty in [false, true] {
        let node = node_with(&CUT);
        let file = snapshot(&node, 5).with_extension("txnindex");
        node.disk.unlink(&file).expect("it has the abort of producer 2");
        if is_empty {
            write_file(&node.disk, &file, b"").expect("a file");
        }
        let warnings = find(&node.disk).warnings;
        assert_eq!(restore(node, "/second").committed(), ["committed", "plain"]);
        assert!(matches!(&warnings[..], [one] if one.starts_with(&*file.to_string_lossy())), "{warnings:?}");
    }
}

#[test]
fn a_restore_takes_aborted_transactions_from_a_second_copy_that_has_its_txnindex() {
    // The node prefers one of the two by its id.
    for id in [Uuid([1; 16]), Uuid([0xfe; 16])] {
        let node = node_with(&CUT);
        let first = snapshot(&node, 5);
        let second = first.with_file_name(format!("{:020}-{id}", 5));
        for extension in ["log", "index", "timeindex", "leader_epoch_checkpoint", "snapshot"] {
            let bytes = read_file(&node.disk, &first.with_extension(extension), u64::MAX).expect("a complete copy");
            write_file(&node.disk, &second.with_extension(extension), &bytes).expect("a file");
        }
        let mut node = restore(node, "/second");
        assert_eq!(node.committed(), ["committed", "plain"]);
    }
}

#[test]
fn a_restore_misses_no_txnindex_for_a_marker_that_aborts_nothing() {
    let node =
        node_with(&[Write(1, 0, 0, "committed"), Commit(1, 1), Abort(1, 2), Abort(2, 0), Plain("a"), Plain("b")]);
    // Then only the records say that nothing was open.
    write_file(&node.disk, &snapshot(&node, 1), b"").expect("a file");
    assert_eq!(find(&node.disk).warnings, [""; 0]);
    assert_eq!(restore(node, "/second").committed(), ["committed", "a"]);
}

/// Three nodes. The third has the only replica, and a new disk since it has copied [`CUT`].
fn with_a_new_disk() -> Cluster {
    let mut cluster = Cluster::new(3, &[&SETTINGS[..], &UNVERIFIED].concat());
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &TIERED);
    reassign(&mut cluster, &[3]);
    cluster.until("one replica", |cluster| replicas(cluster) == [3] && leader(cluster) == Some(2));
    cluster.until("it leads", |cluster| replica(cluster, 2).is_leader());
    cluster.write(&CUT);
    cluster.until("it has the copies", |cluster| replica(cluster, 2).first_uncopied_offset() == Offset(7));
    cluster.kill(2);
    cluster.replace_disk(2);
    cluster.start(2);
    cluster.until("it leads again", |cluster| is_agreed(cluster) && leader(cluster) == Some(2));
    cluster.until("it knows where to continue", |cluster| replica(cluster, 2).log_end() >= Offset(7));
    cluster
}

#[test]
pub(crate) fn the_next_commit_of_a_producer_does_not_count_for_what_was_open_on_the_lost_disk() {
    let mut cluster = with_a_new_disk();
    // The coordinator repeats a marker, and the producer goes on.
    cluster.write(&[Abort(2, 1), Write(1, 2, 0, "new"), Commit(1, 3)]);
    assert_eq!(cluster.committed(), ["committed", "plain", "new"]);

    // A new replica learns of the transaction from the last copy, and of its end from the leader.
    reassign(&mut cluster, &[1]);
    cluster.until("another replica", |cluster| replicas(cluster) == [1] && leader(cluster) == Some(0));
    cluster.until("it leads", |cluster| replica(cluster, 0).is_leader());
    assert_eq!(cluster.committed(), ["committed", "plain", "new"]);
}

#[test]
fn a_transaction_that_an_earlier_release_has_left_hanging_on_a_new_disk_is_aborted() {
    bugs::set(Some("lost-markers-are-awaited"));
    let mut cluster = with_a_new_disk();
    let data = cluster.fetch_committed(3);
    let waits = (ErrorCode::NONE, Offset(3), Vec::new());
    assert_eq!((data.error_code, data.last_stable_offset, bytes(&data)), waits, "the copy is not damaged");
    bugs::set(None);
    assert_eq!(cluster.take(Commit(1, 2)), ErrorCode::NOT_LEADER_OR_FOLLOWER, "the abort comes first");
    cluster.until("it is aborted", |cluster| replica(cluster, 2).high_watermark() == Offset(8));
    assert_eq!(cluster.committed(), ["committed", "plain"]);
}
