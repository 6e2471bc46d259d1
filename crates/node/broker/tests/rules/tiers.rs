//! Tiered topics (KIP-405): old segments move to the remote store, and clients read them as before.

use std::path::{Path, PathBuf};

use protocol::{
    ErrorCode,
    messages::{
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        delete_topics::DeleteTopicsRequest,
        fetch::FetchRequest,
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
    types::Offset,
};
use replication::remote_log::Record;
use storage::{
    Disk,
    disk::{FaultRule, Open, read_file, write_file},
};

use crate::{
    batches::{batch, parse, timed, values},
    node::TestNode,
    requests::{bytes, fetch_partition, fetch_request, only_fetched, produce_request},
};

pub(crate) const SETTINGS: [(&str, &str); 3] = [
    ("milena.remote.storage", "/archive"),
    ("remote.log.manager.task.interval.ms", "100"),
    ("log.retention.check.interval.ms", "100"),
];

/// A segment for each batch, and as little as possible on the disk.
pub(crate) const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("internal.segment.bytes", "1"),
    ("local.retention.bytes", "0"),
    ("retention.ms", "-1"),
];

/// A node with a tiered topic `t` of `count` records, all but the last of which are only in the store.
pub(crate) fn moved(count: usize) -> TestNode {
    moved_with(&[], count)
}

fn moved_with(settings: &[(&'static str, &'static str)], count: usize) -> TestNode {
    let node = TestNode::with(&[&SETTINGS, settings].concat());
    node.topic("t", 1, &TIERED);
    for at in 0..count {
        assert_eq!(node.produced("t", batch(&[&format!("{at}")])), at as i64);
    }
    settle(&node);
    assert_eq!(node.segments("t"), [count as i64 - 1]);
    node
}

/// Lets the node copy and delete.
pub(crate) fn settle(node: &TestNode) {
    (0..60).for_each(|_| node.pass_ms(200));
}

/// Reads from `offset` to the end, as a consumer that waits a little.
pub(crate) fn read(node: &TestNode, offset: i64, isolation_level: i8) -> Vec<String> {
    let (mut offset, mut read) = (offset, Vec::new());
    loop {
        let request = fetch_request(&[("t", &[fetch_partition(0, offset)])]);
        let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, isolation_level, ..request };
        let data = only_fetched(node.ask(12, &request));
        assert_eq!(data.error_code, ErrorCode::NONE, "at {offset}");
        let records = bytes(&data);
        let Some(last) = parse(&records).last().map(|batch| batch.next_offset().0) else { return read };
        read.extend(values(&records));
        offset = last;
    }
}

pub(crate) fn numbers(range: std::ops::Range<i64>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

/// The offsets of the special timestamps: start, first on the disk, last in the store, next to copy.
pub(crate) fn ends(node: &TestNode) -> [i64; 4] {
    [-2, -4, -5, -6].map(|timestamp| node.list_offset(11, "t", timestamp).offset.0)
}

#[test]
fn a_consumer_reads_everything_whatever_becomes_of_the_node() {
    let mut node = moved(8);
    for life in ["first", "restart", "kill", "power cut"] {
        settle(&node);
        assert_eq!(copies(&node), 7, "{life}: nothing is copied twice");
        assert_eq!((read(&node, 0, 0), read(&node, 3, 1)), (numbers(0..8), numbers(3..8)), "{life}");
        assert_eq!(ends(&node), [0, 7, 6, 7], "{life}");
        node = match life {
            "first" => node.restart(),
            "restart" => node.kill(),
            _ => node.lose_power(),
        };
    }
}

#[test]
fn a_search_by_time_looks_into_the_store() {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 1, &TIERED);
    let begin = node.now().wall.0;
    for at in 0..6 {
        node.produced("t", timed(&[begin + 1000 * at]));
    }
    settle(&node);
    assert_eq!(node.segments("t"), [5]);
    let found = [-1, 0, 1, 2500, 4000, 4001, 5001].map(|after| node.list_offset(11, "t", begin + after).offset.0);
    assert_eq!(found, [0, 0, 1, 3, 4, 5, -1]);
}

#[test]
fn deleted_records_go_from_the_store_too() {
    let node = moved(8);
    let partitions = vec![DeleteRecordsPartition::before(0, Offset(5))];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let response = node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    assert_eq!(response.topics[0].partitions[0].low_watermark, 5);
    settle(&node);
    assert_eq!((copies(&node), ends(&node), read(&node, 5, 0)), (2, [5, 7, 6, 7], numbers(5..8)));
    let node = node.lose_power();
    assert_eq!(ends(&node), [5, 7, 6, 7]);
    let request = fetch_request(&[("t", &[fetch_partition(0, 4)])]);
    assert_eq!(only_fetched(node.ask(12, &request)).error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
}

#[test]
fn a_segment_whose_first_records_were_deleted_is_copied_too() {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 1, &TIERED);
    node.produced("t", batch(&["a", "b", "c"]));
    let partitions = vec![DeleteRecordsPartition::before(0, Offset(1))];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    node.produced("t", batch(&["d"]));
    settle(&node);
    assert_eq!((node.segments("t"), ends(&node)), (vec![3], [1, 3, 2, 3]));
    let node = node.kill();
    assert_eq!(read(&node, 1, 1), ["a", "b", "c", "d"], "a fetch returns whole batches");
}

/// How many complete copies the store has of the topic.
pub(crate) fn copies(node: &TestNode) -> usize {
    let root = Path::new("/archive/kafka-tiered-storage");
    let topics = node.disk.list(root).expect("the folder");
    let files = topics.iter().flat_map(|topic| node.disk.list(&root.join(&topic.name)).expect("its folder"));
    files.filter(|file| file.name.ends_with(".snapshot")).count()
}

pub(crate) fn alter(node: &TestNode, configs: &[(&'static str, &'static str)]) -> ErrorCode {
    node.ask(1, &changed_configs("t", configs)).responses[0].error_code
}

/// The request that sets these configs of a topic.
pub(crate) fn changed_configs(
    topic: &'static str,
    configs: &[(&'static str, &'static str)],
) -> IncrementalAlterConfigsRequest<'static> {
    let configs = configs.iter().map(|(name, value)| AlterableConfig {
        name: (*name).into(),
        config_operation: 0,
        value: Some((*value).into()),
    });
    let resource = AlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs: configs.collect() };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

#[test]
fn an_upload_waits_for_the_copy_lag() {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 1, &[TIERED[0], TIERED[1], ("remote.copy.lag.ms", "60000")]);
    let record = "x".repeat(1000);
    (0..5).for_each(|_| _ = node.produced("t", batch(&[&record])));
    settle(&node);
    assert_eq!(node.node.replicas.topics.by_name("t").unwrap().partition(0).unwrap().copy_lag().0, 4);
    assert_eq!(alter(&node, &[("remote.copy.lag.bytes", "3000")]), ErrorCode::NONE);
    settle(&node);
    assert_eq!(copies(&node), 2, "three batches follow each of them");
    node.pass_ms(60_000);
    settle(&node);
    assert_eq!(copies(&node), 4);
}

#[test]
fn retention_counts_what_is_in_the_store() {
    let node = moved(8);
    assert_eq!(alter(&node, &[("retention.ms", "1000"), ("local.retention.ms", "1000")]), ErrorCode::NONE);
    node.pass_ms(5000);
    node.produced("t", batch(&["new"]));
    settle(&node);
    assert_eq!(copies(&node), 0);
    assert!(ends(&node)[0] >= 8);
}

#[test]
fn a_topic_that_is_no_longer_tiered_keeps_only_what_is_on_the_disk() {
    let node = moved(8);
    assert_eq!(alter(&node, &[("remote.storage.enable", "false")]), ErrorCode::INVALID_CONFIG);
    let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    assert_eq!(alter(&node, &off), ErrorCode::NONE);
    settle(&node);
    assert_eq!((copies(&node), read(&node, 7, 0), ends(&node)), (0, numbers(7..8), [7, 7, -1, -1]));
    let node = node.kill();
    assert_eq!(ends(&node), [7, 7, -1, -1]);
}

#[test]
fn the_copies_of_a_deleted_topic_go_and_the_metadata_topic_stays() {
    let node = moved(8);
    let delete = |name: &'static str| {
        let request = DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 1000, ..Default::default() };
        node.ask(5, &request).responses[0].error_code
    };
    assert_eq!(delete("__remote_log_metadata"), ErrorCode::POLICY_VIOLATION);
    let partitions = vec![DeleteRecordsPartition::before(0, Offset(-1))];
    let topics = vec![DeleteRecordsTopic { name: "__remote_log_metadata".into(), partitions }];
    let response = node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::POLICY_VIOLATION);
    assert_eq!(delete("t"), ErrorCode::NONE);
    settle(&node);
    assert_eq!(copies(&node), 0);
    assert_eq!(delete("__remote_log_metadata"), ErrorCode::NONE);
}

#[test]
fn without_the_remote_store_consumers_get_an_error_and_nothing_is_lost() {
    let node = moved(8);
    node.disk.rename("/archive".as_ref(), "/elsewhere".as_ref()).expect("a folder can be moved");
    let node = node.kill();
    let request = fetch_request(&[("t", &[fetch_partition(0, 2)])]);
    let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, ..request };
    for _ in 0..3 {
        let before = node.elapsed_ms();
        assert_eq!(only_fetched(node.ask(12, &request)).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
        assert!(node.elapsed_ms() - before >= 500, "clients ask again at once");
    }
    assert_eq!(read(&node, 7, 0), numbers(7..8), "the disk still serves");
    node.produced("t", batch(&["8"]));
    settle(&node);
    assert_eq!(node.segments("t"), [7, 8], "nothing goes that is not in the store");
    node.disk.rename("/elsewhere".as_ref(), "/archive".as_ref()).expect("a folder can be moved");
    settle(&node);
    assert_eq!((read(&node, 0, 0), node.segments("t")), (numbers(0..9), vec![8]));
}

#[test]
fn a_folder_that_apache_kafka_began_becomes_ours() {
    let node = moved(8);
    node.disk.unlink("/archive/milena.cluster".as_ref()).expect("there is an owner");
    let node = node.kill();
    assert_eq!(read(&node, 0, 0), numbers(0..8));
    settle(&node);
    assert!(node.disk.list("/archive".as_ref()).expect("the folder").iter().any(|file| file.name == "milena.cluster"));
}

#[test]
fn a_store_whose_first_syncs_failed_is_still_used_after_a_power_cut() {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 1, &TIERED);
    let path_contains = Some("/archive".to_owned());
    node.disk.fail(FaultRule { operation: Some("sync"), path_contains, skip: 0, times: u64::MAX });
    (0..3).for_each(|at| _ = node.produced("t", batch(&[&format!("{at}")])));
    (0..7).for_each(|_| settle(&node));
    assert_eq!(node.segments("t"), [0, 1, 2]);
    let node = node.lose_all_but_synced();
    (0..7).for_each(|_| settle(&node));
    assert_eq!((read(&node, 0, 0), node.segments("t")), (numbers(0..3), vec![2]));
}

#[test]
fn a_node_without_the_store_says_so_and_loses_nothing() {
    let (disk, settings, now) = moved(8).die();
    let mut without = settings.clone();
    without.remove("milena.remote.storage");
    let node = TestNode::open(disk, without, now).expect("it starts");
    let failure = node.node.remote.activity.failure().expect("a reason");
    assert!(failure.contains("milena.remote.storage") && failure.contains("topic t"), "{failure}");
    let request = fetch_request(&[("t", &[fetch_partition(0, 2)])]);
    assert_eq!(only_fetched(node.ask(12, &request)).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    node.produced("t", batch(&["8"]));
    settle(&node);
    assert_eq!(node.segments("t"), [7, 8]);
    let (disk, _, now) = node.die();
    let node = TestNode::open(disk, settings, now).expect("it starts");
    // What was not synced before the kill is synced with the next checkpoint.
    node.pass_ms(70_000);
    settle(&node);
    assert_eq!((read(&node, 0, 0), node.segments("t")), (numbers(0..9), vec![8]));
}

#[test]
fn copies_leave_room_for_the_logs() {
    let node = moved(3);
    node.produced("t", batch(&["3"]));
    let (free, all) = node.disk.space("/archive".as_ref()).expect("the disk works");
    node.disk.set_capacity(all - free + (1 << 20));
    settle(&node);
    let failure = node.node.remote.activity.failure().expect("a reason");
    assert!(failure.contains("milena.disk.reserve.bytes"), "{failure}");
    assert_eq!(node.segments("t"), [2, 3]);
    assert_eq!(alter(&node, &[("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")]), ErrorCode::NONE);
    settle(&node);
    assert_eq!(node.node.remote.activity.failure(), None, "copying is disabled");
    assert_eq!(alter(&node, &[("remote.log.copy.disable", "false"), ("local.retention.bytes", "0")]), ErrorCode::NONE);
    node.disk.set_capacity(all);
    settle(&node);
    assert_eq!((node.segments("t"), node.node.remote.activity.failure()), (vec![3], None));
}

#[test]
fn a_consumer_that_does_not_wait_gets_old_records_all_the_same() {
    let node = moved(8).kill();
    settle(&node);
    let request = fetch_request(&[("t", &[fetch_partition(0, 2)])]);
    let request = FetchRequest { max_wait_ms: 0, min_bytes: 1, ..request };
    assert_eq!(values(&bytes(&only_fetched(node.ask(12, &request)))), ["2"], "remote.fetch.max.wait.ms counts");
}

#[test]
fn copies_keep_to_their_limit() {
    let limit = ("remote.log.manager.copy.max.bytes.per.second", "10");
    let node = TestNode::with(&[&SETTINGS[..], &[limit]].concat());
    node.topic("t", 1, &TIERED);
    (0..8).for_each(|_| _ = node.produced("t", batch(&["a record"])));
    // A batch has some 77 bytes.
    settle(&node);
    assert!((1..4).contains(&copies(&node)), "{} copies in 12 s", copies(&node));
}

#[test]
fn copies_keep_to_their_limit_although_a_segment_takes_longer_than_all_windows() {
    let limit = ("remote.log.manager.copy.max.bytes.per.second", "2");
    let node = TestNode::with(&[&SETTINGS[..], &[limit]].concat());
    node.topic("t", 1, &TIERED);
    (0..12).for_each(|_| _ = node.produced("t", batch(&["a record"])));
    (0..100).for_each(|_| node.pass_ms(1000));
    // A batch has 76 bytes, which take 38 s.
    assert_eq!(copies(&node), 3);
}

/// How many copies were under way at the same time, at most. The metadata topic has only one partition.
fn copied_at_once(node: &TestNode) -> usize {
    let request = fetch_request(&[("__remote_log_metadata", &[fetch_partition(0, 0)])]);
    let records = bytes(&only_fetched(node.ask(12, &request)));
    let (mut under_way, mut most) = (0, 0);
    for batch in parse(&records) {
        let body = batch.decompress(1 << 20).expect("a batch of this node");
        for record in batch.records(&body).map(|record| record.expect("a record")) {
            match record.value.and_then(Record::decode).expect("a change").2 {
                Record::Began(_) => under_way += 1,
                Record::Changed { .. } => under_way -= 1,
                Record::Corrupt { .. } => unreachable!("nothing is corrupt"),
            }
            most = most.max(under_way);
        }
    }
    most
}

#[test]
fn as_many_partitions_are_copied_at_once_as_the_config_says() {
    const POOL: &str = "remote.log.manager.copier.thread.pool.size";
    let one_partition = ("rlmm.config.remote.log.metadata.topic.num.partitions", "1");
    let node = TestNode::with(&[&SETTINGS[..], &[one_partition, (POOL, "2")]].concat());
    node.topic("t", 8, &TIERED);
    let write = || {
        let batches = (0..8).map(|partition| ("t", partition, batch(&["a"]))).collect::<Vec<_>>();
        node.ask(9, &produce_request(1, &batches));
    };
    // The metadata topic answers only after the node has announced all copies that it may make at once.
    let copy = || {
        node.keeps_own_requests.set(true);
        write();
        (0..5).for_each(|_| node.pass_ms(200));
        node.keeps_own_requests.set(false);
        settle(&node);
    };
    write();
    copy();
    assert_eq!((copies(&node), copied_at_once(&node)), (8, 2));

    let config = AlterableConfig { name: POOL.into(), config_operation: 0, value: Some("4".into()) };
    let resource = AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    assert_eq!(node.ask(1, &request).responses[0].error_code, ErrorCode::NONE);
    copy();
    assert_eq!((copies(&node), copied_at_once(&node)), (16, 4));
}

#[test]
fn the_remote_log_metadata_topic_does_not_grow_forever() {
    let node = moved(8);
    let starts = |node: &TestNode| {
        let topic = node.node.replicas.topics.by_name("__remote_log_metadata").expect("the metadata topic");
        (0..50).filter_map(|index| topic.partition(index)).map(|partition| partition.log_start().0).max()
    };
    assert_eq!(alter(&node, &[("retention.ms", "1000"), ("local.retention.ms", "1000")]), ErrorCode::NONE);
    node.pass_ms(5000);
    node.produced("t", batch(&["8"]));
    settle(&node);
    assert_eq!((copies(&node), starts(&node)), (0, Some(0)));
    assert_eq!(alter(&node, &[("retention.ms", "-1"), ("local.retention.ms", "1000")]), ErrorCode::NONE);
    (9..12).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    settle(&node);
    let kept = copies(&node);
    node.pass_ms(24 * 3_600_000);
    settle(&node);
    assert!(starts(&node) >= Some(24), "eight copies had three records each: {:?}", starts(&node));
    let node = node.kill();
    settle(&node);
    let first = ends(&node)[0];
    assert_eq!((copies(&node), read(&node, first, 0)), (kept, numbers(first..12)));
}

#[test]
fn the_copies_of_a_deleted_topic_go_although_the_node_dies_meanwhile() {
    let one_by_one = ("remote.log.manager.expiration.thread.pool.size", "1");
    let node = moved_with(&[one_by_one], 8);
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000, ..Default::default() };
    assert_eq!(node.ask(5, &request).responses[0].error_code, ErrorCode::NONE);
    while copies(&node) == 7 {
        node.work_once();
        node.pass_ms(1);
    }
    assert!(copies(&node) > 0, "the node dies in the middle");
    let node = node.kill();
    settle(&node);
    assert_eq!(copies(&node), 0);
}

#[test]
pub(crate) fn a_folder_that_is_not_mounted_is_not_taken_for_a_new_one() {
    let node = moved(3);
    let partitions = vec![DeleteRecordsPartition::before(0, Offset(3))];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    settle(&node);
    assert_eq!(copies(&node), 0, "no copy is left that could be missed");
    node.disk.rename("/archive".as_ref(), "/elsewhere".as_ref()).expect("a folder can be moved");
    let node = node.kill();
    (3..6).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    settle(&node);
    assert!(node.disk.list("/archive".as_ref()).is_err(), "nothing is written beneath the mount");
    assert_eq!(node.segments("t").last_chunk(), Some(&[3, 4, 5]));
    node.disk.rename("/elsewhere".as_ref(), "/archive".as_ref()).expect("a folder can be moved");
    settle(&node);
    assert_eq!((node.segments("t"), read(&node, 3, 0)), (vec![5], numbers(3..6)));
}

#[test]
pub(crate) fn copies_survive_a_power_cut_although_the_first_attempt_failed() {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 1, &TIERED);
    let path_contains = Some("/archive/kafka-tiered-storage".to_owned());
    node.disk.fail(FaultRule { operation: Some("sync"), path_contains, skip: 0, times: 1 });
    (0..8).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    (0..3).for_each(|_| settle(&node));
    assert_eq!((copies(&node), node.segments("t")), (7, vec![7]));
    let node = node.lose_all_but_synced();
    assert_eq!(read(&node, 0, 0), numbers(0..8));
}

/// The path of the copy that begins at `base`. There is one partition.
pub(crate) fn copy_at(node: &TestNode, base: i64) -> PathBuf {
    let root = Path::new("/archive/kafka-tiered-storage");
    let dir = root.join(&node.disk.list(root).expect("the folder")[0].name);
    let mut names = node.disk.list(&dir).expect("its copies").into_iter().map(|file| file.name);
    dir.join(names.find(|name| name.starts_with(&format!("{base:020}")) && name.ends_with(".log")).expect("a copy"))
}

#[test]
fn a_segment_whose_copy_was_lost_is_copied_again() {
    let node = moved(2);
    assert_eq!(alter(&node, &[("local.retention.bytes", "-1")]), ErrorCode::NONE);
    (2..8).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    settle(&node);
    node.disk.unlink(&copy_at(&node, 2)).expect("the disk works");
    node.disk.unlink(&copy_at(&node, 6)).expect("the disk works");
    write_file(&node.disk, &copy_at(&node, 4), b"cut").expect("the disk works");
    write_file(&node.disk, &copy_at(&node, 5).with_extension("snapshot"), b"").expect("the disk works");
    assert_eq!(alter(&node, &[("local.retention.bytes", "0")]), ErrorCode::NONE);
    settle(&node);
    assert_eq!((node.segments("t"), node.node.remote.activity.failure()), (vec![7], None));
    assert_eq!((copies(&node), read(&node, 0, 0)), (11, numbers(0..8)));
    // Which of two copies is lost is not in the remote log metadata.
    let node = node.restart();
    assert_eq!(read(&node, 0, 1), numbers(0..8));
}

#[test]
fn a_copy_that_a_consumer_has_missed_is_reported_until_it_is_back() {
    let node = moved(4);
    let (path, away) = (copy_at(&node, 0), copy_at(&node, 0).with_extension("away"));
    node.disk.rename(&path, &away).expect("the disk works");
    let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, ..fetch_request(&[("t", &[fetch_partition(0, 0)])]) };
    assert_eq!(only_fetched(node.ask(12, &request)).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    settle(&node);
    let failure = node.node.remote.activity.failure().expect("a reason");
    assert!(failure.contains(path.to_str().expect("text")), "{failure}");
    node.disk.rename(&away, &path).expect("the disk works");
    settle(&node);
    assert_eq!((node.node.remote.activity.failure(), read(&node, 0, 0)), (None, numbers(0..4)));
}

#[test]
fn a_new_folder_is_used_once_an_operator_vouches_for_it_and_gets_what_the_disk_still_has() {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    node.topic("quiet", 1, &TIERED);
    for (topic, count) in [("t", 4), ("quiet", 2)] {
        (0..count).for_each(|number| _ = node.produced(topic, batch(&[&number.to_string()])));
        settle(&node);
    }
    let (root, owner) = (Path::new("/archive/kafka-tiered-storage"), Path::new("/archive/milena.cluster"));
    node.disk.rename(root, Path::new("/archive/lost")).expect("the disk works");
    settle(&node);
    let failure = || node.node.remote.activity.failure();
    assert!(failure().is_some_and(|reason| reason.contains("empty the file milena.cluster")), "{:?}", failure());
    write_file(&node.disk, owner, b"").expect("the disk works");
    settle(&node);
    assert_eq!((copies(&node), failure()), (3, None));
    assert!(read_file(&node.disk, owner, 1024).expect("it is there").starts_with(b"version=1"));
    // Now the last copy is a lost one again.
    assert_eq!(alter(&node, &[("retention.ms", "1000")]), ErrorCode::NONE);
    settle(&node);
    assert_eq!((copies(&node), failure()), (0, None));
}

#[test]
fn copies_can_be_named_as_by_aivens_plugin() {
    const CLASS: &str = "remote.log.storage.manager.class.name";
    let node = moved_with(&[(CLASS, "io.aiven.kafka.tieredstorage.RemoteStorageManager")], 4);
    let id = node.node.image().topics.id("t").expect("it is there");
    let extensions = |node: &TestNode| {
        let files = node.disk.list(Path::new(&format!("/archive/t-{id}/0"))).expect("the partition");
        files.iter().filter_map(|file| Some(file.name.split_once('.')?.1.to_owned())).collect::<Vec<_>>()
    };
    assert_eq!(extensions(&node), ["indexes", "log", "rsm-manifest"].repeat(3));
    assert_eq!(alter(&node, &[("local.retention.bytes", "-1")]), ErrorCode::NONE);
    node.produced("t", batch(&["4"]));
    settle(&node);
    let dir = PathBuf::from(format!("/archive/t-{id}/0"));
    let last = node.disk.list(&dir).expect("the partition").pop().expect("a manifest");
    write_file(&node.disk, &dir.join(last.name).with_extension("indexes"), b"cut").expect("the disk works");
    assert_eq!(alter(&node, &[("local.retention.bytes", "0")]), ErrorCode::NONE);
    settle(&node);
    let (disk, settings, now) = node.die();
    let mut other = settings.clone();
    other.remove(CLASS);
    let node = TestNode::open(disk, other, now).expect("it starts");
    ends(&node);
    settle(&node);
    let failure = node.node.remote.activity.failure().expect("a reason");
    assert!(failure.contains(&format!("set {CLASS}=io.aiven")), "{failure}");

    let (disk, _, now) = node.die();
    let node = TestNode::open(disk, settings, now).expect("it starts");
    assert_eq!((extensions(&node).len(), node.segments("t")), (3 * 5, vec![4]));
    assert_eq!(read(&node, 0, 1), numbers(0..5));
    assert_eq!(alter(&node, &[("retention.ms", "1000")]), ErrorCode::NONE);
    settle(&node);
    assert_eq!(extensions(&node), [""; 0]);
}

#[test]
fn a_damaged_segment_is_not_copied_and_holds_up_no_other_partition() {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 2, &[TIERED[0], TIERED[1], TIERED[3], ("remote.log.copy.disable", "true")]);
    for _ in 0..4 {
        node.ask(9, &produce_request(1, &[("t", 0, batch(&["a"])), ("t", 1, batch(&["b"]))]));
    }
    node.disk.flip_bit(&node.path("t-0/00000000000000000001.log"), 65, 0);
    assert_eq!(alter(&node, &[("remote.log.copy.disable", "false"), ("local.retention.bytes", "0")]), ErrorCode::NONE);
    (0..2).for_each(|_| settle(&node));
    assert_eq!((node.segments("t"), copies(&node)), (vec![1, 2, 3], 1 + 3));
    let failure = node.node.remote.activity.failure().expect("a reason");
    assert!(failure.contains("t-0") && failure.contains("corrupt"), "{failure}");

    let partitions = vec![DeleteRecordsPartition::before(0, Offset(2))];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    settle(&node);
    assert_eq!((node.segments("t"), node.node.remote.activity.failure()), (vec![3], None));
}

#[test]
fn the_file_that_names_the_owner_may_be_torn_or_edited() {
    let mut node = moved(8);
    let path = Path::new("/archive/milena.cluster");
    let whole = read_file(&node.disk, path, 1024).expect("there is an owner");
    let edited = format!("\u{feff}{}", String::from_utf8_lossy(&whole).replace('\n', " \r\n"));
    for (end, text) in (8..).zip([&[][..], &whole[..12], &whole[..whole.len() - 3], b"\r\n", edited.as_bytes()]) {
        write_file(&node.disk, path, text).expect("the disk works");
        node = node.kill();
        node.produced("t", batch(&[&end.to_string()]));
        node.pass_ms(70_000);
        settle(&node);
        assert_eq!((node.segments("t"), read(&node, 0, 0)), (vec![end], numbers(0..end + 1)), "{text:?}");
    }
}

#[test]
fn a_copy_that_could_not_be_read_is_opened_again() {
    let node = moved(3);
    assert_eq!(read(&node, 0, 0), numbers(0..3));
    // As after a restart of a file server: what was open is of no use any more, and the files are there.
    let root = Path::new("/archive/kafka-tiered-storage");
    let dir = root.join(&node.disk.list(root).expect("the folder")[0].name);
    for file in node.disk.list(&dir).expect("its copies").iter().filter(|file| file.name.ends_with(".log")) {
        let path = dir.join(&file.name);
        let bytes = read_file(&node.disk, &path, 1 << 20).expect("a copy");
        node.disk.open(&path, Open::Existing).and_then(|file| file.truncate(0)).expect("the disk works");
        node.disk.unlink(&path).and_then(|()| write_file(&node.disk, &path, &bytes)).expect("the disk works");
    }
    let fetch = |offset| {
        let request = fetch_request(&[("t", &[fetch_partition(0, offset)])]);
        only_fetched(node.ask(12, &FetchRequest { max_wait_ms: 500, min_bytes: 1, ..request })).error_code
    };
    assert_eq!([fetch(0), fetch(1)], [ErrorCode::KAFKA_STORAGE_ERROR; 2]);
    assert_eq!(read(&node, 0, 0), numbers(0..3));
}

#[test]
fn reads_from_the_store_keep_to_their_limit() {
    let limit = ("remote.log.manager.fetch.max.bytes.per.second", "100");
    let node = TestNode::with(&[&SETTINGS[..], &[limit]].concat());
    node.topic("t", 1, &TIERED);
    (0..41).for_each(|number| _ = node.produced("t", batch(&[&format!("{number}")])));
    (0..3).for_each(|_| settle(&node));
    assert_eq!(node.segments("t"), [40]);
    let fetch = |offset| {
        let request = fetch_request(&[("t", &[fetch_partition(0, offset)])]);
        let data = only_fetched(node.ask(12, &FetchRequest { max_wait_ms: 500, min_bytes: 1, ..request }));
        assert_eq!(data.error_code, ErrorCode::NONE);
        bytes(&data)
    };
    let (begin, mut offset, mut sent, mut empty) = (node.now().mono, 0, 0, 0);
    while offset < 40 {
        let records = fetch(offset);
        offset += parse(&records).len() as i64;
        sent += records.len();
        empty += usize::from(records.is_empty());
        assert_eq!(values(&fetch(40)), ["40"], "records on the disk have no limit");
    }
    let seconds = node.now().mono.since(begin).as_secs_f64();
    let rate = sent as f64 / seconds;
    assert!((70.0..110.0).contains(&rate) && empty > 0, "{sent} bytes in {seconds} s, {empty} answers without records");
}
