//! Several log directories: where partitions are, and what becomes of everybody when one fails (KIP-112, KIP-858).

use std::path::Path;

use protocol::{
    ErrorCode,
    messages::{
        describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult},
        join_group::JoinGroupRequest,
        list_groups::ListGroupsRequest,
        metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponsePartition},
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    },
    types::{BrokerId, Now, Offset, Str},
};
use quorum::FormatError;
use storage::{
    Disk,
    disk::{FaultDisk, FaultRule, read_file, write_file},
};

use crate::{
    batches::batch,
    node::TestNode,
    requests::{START, Settings, config, fetch_partition, fetch_request, format_dirs, only_fetched},
    topics::delete_records_request,
};

pub(crate) const TWO: &[(&str, &str)] = &[("log.dirs", "/disk-a,/disk-b"), ("milena.durability", "power-loss")];

/// Whatever is done in there fails from now on.
pub(crate) fn break_dir(disk: &FaultDisk, dir: &str) {
    disk.fail(FaultRule { operation: None, path_contains: Some(dir.to_owned()), skip: 0, times: u64::MAX });
}

pub(crate) fn described(node: &TestNode) -> Vec<DescribeLogDirsResult<'static>> {
    node.ask(5, &DescribeLogDirsRequest { topics: None }).results
}

/// The partitions of a topic in each directory, as the node tells them; `None` for one that failed.
pub(crate) fn places(node: &TestNode, topic: &str) -> Vec<Option<Vec<i32>>> {
    let of = |dir: DescribeLogDirsResult<'_>| {
        let topics = dir.topics.iter().filter(|found| found.name == *topic);
        let partitions = topics.flat_map(|found| found.partitions.iter().map(|partition| partition.partition_index));
        (dir.error_code == ErrorCode::NONE).then(|| partitions.collect())
    };
    described(node).into_iter().map(of).collect()
}

fn metadata(node: &TestNode, topic: &'static str) -> Vec<MetadataResponsePartition> {
    let topics = vec![MetadataRequestTopic { name: Some(topic.into()), ..MetadataRequestTopic::default() }];
    let request = MetadataRequest { topics: Some(topics), ..MetadataRequest::default() };
    let mut partitions = node.ask(12, &request).topics.remove(0).partitions;
    partitions.sort_by_key(|partition| partition.partition_index);
    partitions
}

/// A node with a topic of four partitions in two directories, a record in each.
pub(crate) fn two_disks() -> TestNode {
    let node = TestNode::with(TWO);
    node.topic("t", 4, &[]);
    for partition in 0..4 {
        let written = node.produce_at(11, "t", partition, batch(&[&*format!("first of {partition}")]));
        assert_eq!(written.error_code, ErrorCode::NONE);
    }
    node
}

fn codes(node: &TestNode) -> [ErrorCode; 4] {
    [0, 1, 2, 3].map(|partition| node.produce_at(11, "t", partition, batch(&["more"])).error_code)
}

const BAD: ErrorCode = ErrorCode::KAFKA_STORAGE_ERROR;
const GOOD: ErrorCode = ErrorCode::NONE;

#[test]
fn new_partitions_go_where_the_fewest_are_and_stay_there() {
    let node = two_disks();
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3])]);
    assert!(node.disk.list(Path::new("/disk-b/t-1")).is_ok());
    let image = node.node.image();
    let ids = node.node.replicas.dirs.all().map(|dir| dir.id).collect::<Vec<_>>();
    let directories = image.topics.by_name("t").unwrap().partitions.values().map(|partition| partition.directories[0]);
    assert_eq!(directories.collect::<Vec<_>>(), [ids[0], ids[1], ids[0], ids[1]], "the controller has been told");
    node.topic("u", 1, &[]);
    let node = node.restart();
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3])]);
    assert_eq!(places(&node, "u"), [Some(vec![0]), Some(vec![])], "also without a record");
    assert_eq!(codes(&node), [GOOD; 4]);
}

#[test]
fn a_directory_that_fails_takes_its_partitions_offline_and_everything_else_goes_on() {
    let node = two_disks();
    let fetch = fetch_request(&[("t", &[fetch_partition(3, 1)])]);
    let waits = node.start(12, &protocol::messages::fetch::FetchRequest { max_wait_ms: 60_000, ..fetch });
    assert!(waits.is_waiting());
    break_dir(&node.disk, "/disk-b");
    assert_eq!(codes(&node), [GOOD, BAD, GOOD, BAD]);
    assert_eq!(only_fetched(node.answer(waits)).error_code, BAD, "who waits is told");
    assert!(node.elapsed_ms() < 10_000);
    assert_eq!(node.fetch_from("t", 1, 0).error_code, BAD);
    assert_eq!(node.fetch_from("t", 0, 0).error_code, GOOD);
    let fetched = |version| only_fetched(node.ask(version, &fetch_request(&[("t", &[fetch_partition(1, 0)])])));
    let moved = ErrorCode::NOT_LEADER_OR_FOLLOWER;
    assert_eq!(
        [4, 5, 6].map(|version| fetched(version).error_code),
        [moved, moved, BAD],
        "old clients know no {BAD:?}"
    );
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), None]);
    let told = metadata(&node, "t").into_iter().map(|p| (p.error_code, p.leader_id.0, p.offline_replicas));
    let (there, gone) = ((GOOD, 1, vec![]), (ErrorCode::LEADER_NOT_AVAILABLE, -1, vec![BrokerId(1)]));
    assert_eq!(told.collect::<Vec<_>>(), [there.clone(), gone.clone(), there, gone]);
    assert_eq!(node.node.trouble(), None);
    // New ones go to where there is a disk.
    node.topic("u", 2, &[]);
    assert_eq!(places(&node, "u"), [Some(vec![0, 1]), None]);
    node.produced("u", batch(&["new"]));
    // The disk is well again, and the node is started.
    let node = node.restart();
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3])]);
    assert_eq!(codes(&node), [GOOD; 4]);
    assert_eq!(node.produce_at(11, "t", 1, batch(&["third"])).base_offset.0, 2, "what was refused is not there");
}

#[test]
fn records_are_called_deleted_only_where_the_disk_has_noted_it() {
    let node = two_disks();
    let path_contains = Some("/disk-b/log-start-offset-checkpoint".to_owned());
    node.disk.fail(FaultRule { operation: Some("sync"), path_contains, skip: 0, times: 1 });
    let deleted = node.ask(2, &delete_records_request("t", 0..4, 1)).topics.remove(0).partitions;
    let told = deleted.into_iter().map(|partition| (partition.error_code, partition.low_watermark));
    assert_eq!(told.collect::<Vec<_>>(), [(GOOD, 1), (BAD, -1), (GOOD, 1), (BAD, -1)]);
}

#[test]
fn a_directory_that_cannot_be_used_at_the_start_is_offline_and_nothing_of_it_is_made_anew() {
    let (disk, settings, now) = two_disks().die();
    break_dir(&disk, "/disk-b");
    let node = TestNode::open(disk, settings, now).expect("one directory is enough");
    assert_eq!(codes(&node), [GOOD, BAD, GOOD, BAD]);
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), None]);
    assert_eq!(metadata(&node, "t")[3].leader_id.0, -1);
    node.topic("u", 1, &[]);
    node.produced("u", batch(&["new"]));
    let node = node.lose_power();
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3])]);
    assert_eq!(codes(&node), [GOOD; 4]);
    assert_eq!(metadata(&node, "t")[3].leader_id.0, 1);
}

#[test]
fn the_last_directory_or_that_of_the_metadata_stops_the_node_with_its_name() {
    let node = two_disks();
    break_dir(&node.disk, "/disk-a");
    node.produce("t", batch(&["lost"]));
    let trouble = node.node.trouble().expect("the metadata log is in it");
    assert!(trouble.contains("/disk-a") && trouble.contains("metadata"), "{trouble}");

    let node = TestNode::with(&[("log.dirs", "/disk-a,/disk-b"), ("metadata.log.dir", "/disk-m")]);
    node.topic("t", 2, &[]);
    break_dir(&node.disk, "/disk-a");
    assert_eq!(node.produce_at(11, "t", 0, batch(&["lost"])).error_code, BAD);
    assert_eq!(node.node.trouble(), None);
    break_dir(&node.disk, "/disk-b");
    assert_eq!(node.produce_at(11, "t", 1, batch(&["lost"])).error_code, BAD);
    let trouble = node.node.trouble().expect("there is no other");
    assert!(trouble.contains("/disk-a: ") && trouble.contains("/disk-b: "), "{trouble}");
}

#[test]
fn groups_whose_offsets_were_in_a_directory_that_failed_have_no_coordinator_and_others_have() {
    let node = crate::groups::coordinating_with(TWO);
    assert_eq!(places(&node, "__consumer_offsets"), [Some(vec![0, 2]), Some(vec![1])]);
    let join = |group: String| {
        let request = JoinGroupRequest {
            group_id: group.into(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            protocol_type: "consumer".into(),
            ..JoinGroupRequest::default()
        };
        node.ask(9, &request).error_code
    };
    let group = |partition: i32| {
        let names = (0..).map(|i| format!("group-{i}"));
        let mut of_it = names.filter(|name| coordinator::partition_for(&Str::from(name.as_str()), 3) == partition);
        of_it.next().expect("some group is there")
    };
    let before = [0, 1, 2].map(|partition| join(group(partition)));
    assert_eq!(before, [before[0]; 3], "all are taken in, or refused for the same reason");
    break_dir(&node.disk, "/disk-b");
    node.pass_ms(120_000);
    assert_eq!([0, 1, 2].map(|p| join(group(p))), [before[0], ErrorCode::NOT_COORDINATOR, before[0]]);
}

#[test]
fn the_groups_of_a_directory_that_failed_are_missing_in_the_list_and_the_others_are_in_it() {
    let node = crate::groups::coordinating_with(TWO);
    node.topic("t", 1, &[]);
    let mut of_partition = [const { None }; 3];
    for name in (0..).map(|i| format!("group-{i}")) {
        let partition = coordinator::partition_for(&Str::from(name.as_str()), 3);
        of_partition[partition as usize].get_or_insert(name);
        if of_partition.iter().all(Option::is_some) {
            break;
        }
    }
    let names = of_partition.map(|name| name.expect("each has one"));
    for name in &names {
        let topic = OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitRequestPartition { committed_offset: Offset(1), ..Default::default() }],
            ..Default::default()
        };
        let commit = OffsetCommitRequest {
            group_id: name.clone().into(),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        assert_eq!(node.ask(8, &commit).topics[0].partitions[0].error_code, GOOD);
    }
    let listed = || {
        let answer = node.ask(4, &ListGroupsRequest::default());
        let mut groups = answer.groups.into_iter().map(|group| group.group_id.to_string()).collect::<Vec<_>>();
        groups.sort();
        (answer.error_code, groups)
    };
    let sorted = |mut names: Vec<String>| {
        names.sort();
        names
    };
    assert_eq!(listed(), (GOOD, sorted(names.to_vec())));
    break_dir(&node.disk, "/disk-b");
    node.pass_ms(120_000);
    assert_eq!(listed(), (GOOD, sorted(vec![names[0].clone(), names[2].clone()])));
}

/// What a start says of directories that were left like this.
fn refused(spoil: impl Fn(&FaultDisk, &mut Settings)) -> String {
    let (disk, mut settings, now) = two_disks().die();
    spoil(&disk, &mut settings);
    TestNode::open(disk, settings, now).map(|_| ()).expect_err("it must not start").to_string()
}

fn copy(disk: &FaultDisk, from: &str, to: &str) {
    let bytes = read_file(disk, Path::new(from), 1 << 20).expect("a file");
    write_file(disk, Path::new(to), &bytes).expect("a disk");
}

#[test]
fn directories_that_do_not_belong_together_are_refused_by_name() {
    let more = refused(|_, settings| {
        settings.insert("log.dirs", "/disk-a,/disk-b,/disk-c");
    });
    assert_eq!(more, "/disk-c is not formatted: it has no meta.properties");
    let copied = refused(|disk, _| copy(disk, "/disk-a/meta.properties", "/disk-b/meta.properties"));
    assert!(copied.starts_with("/disk-a and /disk-b have the same directory.id"), "{copied}");
    let replace = |key: &'static str, value: &'static str| {
        refused(move |disk, _| {
            let path = Path::new("/disk-b/meta.properties");
            let text = String::from_utf8(read_file(disk, path, 1 << 20).expect("a file")).expect("a text");
            let changed = text.lines().map(|line| if line.starts_with(key) { value } else { line });
            write_file(disk, path, changed.collect::<Vec<_>>().join("\n").as_bytes()).expect("a disk");
        })
    };
    assert!(replace("cluster.id", "cluster.id=other").contains("/disk-b belongs to cluster other, not to cluster"));
    assert_eq!(replace("node.id", "node.id=7"), "/disk-b belongs to node 7, not to node 1");
    let moved = refused(|_, settings| {
        settings.insert("metadata.log.dir", "/disk-b");
    });
    assert!(moved.starts_with("the metadata log is in /disk-a, not in /disk-b"), "{moved}");
    let twice = refused(|disk, settings| {
        settings.insert("log.dirs", "/disk-a,/disk-c");
        format_dirs(disk, &config(settings));
        for dir in ["/disk-a/t-1", "/disk-c/t-1"] {
            disk.create_dir(Path::new(dir)).expect("a disk");
            copy(disk, "/disk-b/t-1/partition.metadata", &format!("{dir}/partition.metadata"));
        }
    });
    assert!(twice.starts_with("t-1 is in two log directories, /disk-a and /disk-c"), "{twice}");
}

#[test]
fn of_a_log_in_two_directories_that_counts_which_is_where_the_metadata_have_it() {
    let (disk, settings, now) = two_disks().die();
    for (from, to) in [("/disk-a/t-0", "/disk-b/t-0"), ("/disk-b/t-1", "/disk-a/t-1")] {
        disk.create_dir(Path::new(to)).expect("a disk");
        copy(&disk, &format!("{from}/partition.metadata"), &format!("{to}/partition.metadata"));
    }
    let node = TestNode::open(disk, settings, now).expect("a node starts");
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3])]);
    assert_eq!([0, 1].map(|p| node.produce_at(11, "t", p, batch(&["second"])).base_offset.0), [1, 1]);
}

fn start_with(disk: FaultDisk, mut settings: Settings, now: Now, dirs: &'static str) -> TestNode {
    settings.insert("log.dirs", dirs);
    format_dirs(&disk, &config(&settings));
    TestNode::open(disk, settings, now).expect("a node starts")
}

#[test]
fn a_directory_that_was_added_is_formatted_and_gets_the_next_partitions() {
    let (disk, settings, now) = two_disks().die();
    let node = start_with(disk, settings, now, "/disk-a,/disk-b,/disk-c");
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3]), Some(vec![])]);
    node.topic("u", 2, &[]);
    assert_eq!(places(&node, "u"), [Some(vec![]), Some(vec![]), Some(vec![0, 1])]);
    assert_eq!(codes(&node), [GOOD; 4]);
}

#[test]
fn what_was_in_a_directory_that_is_gone_is_offline_until_another_takes_its_place() {
    let (disk, settings, now) = two_disks().die();
    let node = start_with(disk, settings, now, "/disk-a");
    assert_eq!(codes(&node), [GOOD, BAD, GOOD, BAD]);
    let (disk, settings, now) = node.die();
    let node = start_with(disk, settings, now, "/disk-a,/disk-c");
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3])]);
    assert_eq!(metadata(&node, "t")[1].leader_id.0, 1);
    assert_eq!(node.produce_at(11, "t", 1, batch(&["anew"])).base_offset.0, 0, "the disk was replaced by an empty one");
    assert_eq!(node.produce_at(11, "t", 0, batch(&["more"])).base_offset.0, 2);
}

#[test]
fn a_partition_that_somebody_moved_by_hand_is_led_from_where_it_is() {
    let (disk, settings, now) = two_disks().die();
    disk.create_dir(Path::new("/disk-a/t-1")).expect("a disk");
    for entry in disk.list(Path::new("/disk-b/t-1")).expect("a directory") {
        let [from, to] = ["/disk-b", "/disk-a"].map(|dir| format!("{dir}/t-1/{}", entry.name));
        copy(&disk, &from, &to);
        disk.unlink(Path::new(&from)).expect("a disk");
    }
    disk.remove_dir(Path::new("/disk-b/t-1")).expect("a disk");
    let node = TestNode::open(disk, settings, now).expect("a node starts");
    assert_eq!(places(&node, "t"), [Some(vec![0, 1, 2]), Some(vec![3])]);
    assert_eq!(node.produce_at(11, "t", 1, batch(&["second"])).base_offset.0, 1);
}

#[test]
fn what_is_formatted_is_left_alone_and_that_of_another_cluster_refused() {
    use quorum::{Formatted, Formatter, InitialVoters, default_records, format};
    let disk = FaultDisk::new(1);
    let run = |dirs: &'static str, cluster_id: &str, ignore: bool| {
        let config = config(&Settings::from([("log.dirs", dirs)]));
        let what = Formatter { cluster_id, voters: InitialVoters::Standalone, records: default_records() };
        let done = format(&disk, &config, &what, ignore, &mut crate::requests::new_id, START.wall)?;
        Ok::<_, FormatError>(done.into_iter().map(|(dir, formatted)| (dir.to_owned(), formatted)).collect::<Vec<_>>())
    };
    run("/disk-a", "one", false).expect("an empty disk");
    let error = run("/disk-a,/disk-b", "one", false).unwrap_err().to_string();
    assert!(error.starts_with("/disk-a is already formatted, for cluster one; use --ignore-formatted"), "{error}");
    assert!(disk.list(Path::new("/disk-b")).is_err(), "nothing was written");
    let error = run("/disk-a,/disk-b", "two", true).unwrap_err().to_string();
    assert_eq!(error, "/disk-a belongs to cluster one, not to cluster two");
    let done = run("/disk-a,/disk-b", "one", true).expect("the second is empty");
    assert_eq!(done, [("/disk-a".to_owned(), Formatted::Before), ("/disk-b".to_owned(), Formatted::Now)]);
    assert!(disk.list(Path::new("/disk-b/__cluster_metadata-0")).is_err(), "the metadata log is in the other");
}
