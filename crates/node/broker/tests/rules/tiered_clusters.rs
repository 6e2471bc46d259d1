//! Tiered topics with several replicas: followers begin behind what only the remote store has.

use std::path::Path;

use protocol::{
    ErrorCode,
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        fetch::FetchRequest,
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest},
    },
    types::{BrokerId, LeaderEpoch, Now, Offset, ProducerId, Timestamp},
};
use storage::disk::{Disk, FaultDisk, read_file, write_file};

use crate::{
    batches::{parse, sequenced, values},
    cluster::{Cluster, is_agreed},
    following::{TOPIC, create, leader, produce, replica},
    requests::{START, bytes, fetch_partition, fetch_request, only_fetched, only_produced, produce_request},
    tiers::{SETTINGS, TIERED, changed_configs},
};

/// Three nodes, and a topic with `count` records, of which the leader has only the last one on its disk.
pub(crate) fn moved(settings: &[(&'static str, &'static str)], count: i64) -> Cluster {
    let mut cluster = Cluster::new(3, &[&SETTINGS, settings].concat());
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &TIERED);
    write(&mut cluster, 0, 0..count);
    cluster.until("only the last segment is on the disk", |cluster| local_start(cluster, 0) == count - 1);
    cluster
}

pub(crate) fn write(cluster: &mut Cluster, at: usize, numbers: std::ops::Range<i64>) {
    for number in numbers {
        assert_eq!(produce(cluster, at, -1, &[&number.to_string()]), ErrorCode::NONE);
    }
}

/// Writes a batch of an idempotent producer.
pub(crate) fn send(cluster: &mut Cluster, at: usize, sequence: i32) -> (ErrorCode, i64) {
    let request = produce_request(-1, &[(TOPIC, 0, sequenced(7, 0, sequence, 1))]);
    let data = only_produced(cluster.ask(at, 9, &request));
    (data.error_code, data.base_offset.0)
}

pub(crate) fn local_start(cluster: &Cluster, at: usize) -> i64 {
    replica(cluster, at).earliest_local_offset().0.0
}

pub(crate) fn is_in_sync(cluster: &Cluster) -> bool {
    cluster
        .running()
        .all(|(_, node)| node.image().topics.by_name(TOPIC).is_some_and(|t| t.partitions[&0].isr.len() == 3))
}

/// Reads everything from a node, as a consumer does.
pub(crate) fn read(cluster: &mut Cluster, at: usize) -> Vec<String> {
    let (mut offset, mut read) = (0, Vec::new());
    loop {
        let request = fetch_request(&[(TOPIC, &[fetch_partition(0, offset)])]);
        let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, ..request };
        let data = only_fetched(cluster.ask(at, 12, &request));
        assert_eq!(data.error_code, ErrorCode::NONE, "at {offset}");
        let records = bytes(&data);
        let Some(last) = parse(&records).last().map(|batch| batch.next_offset().0) else { return read };
        read.extend(values(&records));
        offset = last;
    }
}

fn numbers(range: std::ops::Range<i64>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

#[test]
fn a_replica_with_an_empty_disk_copies_only_what_the_leader_has_on_its_own_and_can_lead() {
    let mut cluster = moved(&[], 8);
    cluster.kill(2);
    cluster.replace_disk(2);
    cluster.start(2);
    cluster.until("all three are in sync", |cluster| is_agreed(cluster) && is_in_sync(cluster));
    let partition = replica(&cluster, 2);
    assert_eq!(
        (partition.log_start(), partition.earliest_local_offset().0, partition.log_end()),
        (Offset(0), Offset(7), Offset(8))
    );
    cluster.kill(0);
    cluster.kill(1);
    cluster.start(1);
    cluster.until("another leader", |cluster| leader(cluster).is_some_and(|at| at != 0));
    let at = leader(&cluster).unwrap();
    write(&mut cluster, at, 8..12);
    assert_eq!(read(&mut cluster, at), numbers(0..12));
    assert_eq!(read(&mut cluster, 3 - at), numbers(0..12), "followers serve consumers from the store, too");
}

#[test]
fn a_follower_that_was_away_for_long_knows_the_producers_that_wrote_meanwhile() {
    let mut cluster = moved(&[], 3);
    cluster.kill(2);
    assert_eq!(send(&mut cluster, 0, 0), (ErrorCode::NONE, 3));
    write(&mut cluster, 0, 4..8);
    cluster.until("the follower's end is only in the store", |cluster| local_start(cluster, 0) == 7);
    cluster.start(2);
    cluster.until("all three are in sync", is_in_sync);
    assert_eq!(local_start(&cluster, 2), 7);
    cluster.kill(0);
    cluster.kill(1);
    cluster.start(1);
    cluster.until("another leader", |cluster| leader(cluster).is_some_and(|at| at != 0));
    let at = leader(&cluster).unwrap();
    assert_eq!(send(&mut cluster, at, 0), (ErrorCode::NONE, 3), "the batch is already there");
    assert_eq!(send(&mut cluster, at, 1), (ErrorCode::NONE, 8));
}

#[test]
fn a_new_replica_can_begin_where_the_copies_end() {
    let mut cluster = moved(&[("follower.fetch.last.tiered.offset.enable", "true")], 4);
    let keep = [("local.retention.bytes", "-1")];
    let altered = cluster.ask(0, 1, &changed_configs(TOPIC, &keep));
    assert_eq!(altered.responses[0].error_code, ErrorCode::NONE);
    write(&mut cluster, 0, 4..8);
    cluster
        .until("all but the last is in the store", |cluster| replica(cluster, 0).first_uncopied_offset() == Offset(7));
    assert_eq!(local_start(&cluster, 0), 3);
    cluster.kill(2);
    cluster.replace_disk(2);
    cluster.start(2);
    cluster.until("all three are in sync", |cluster| is_agreed(cluster) && is_in_sync(cluster));
    assert_eq!(local_start(&cluster, 2), 7);
    assert_eq!(read(&mut cluster, 2), numbers(0..8));
}

/// Moves the topic to these nodes.
pub(crate) fn reassign(cluster: &mut Cluster, replicas: &[i32]) {
    let replicas = Some(replicas.iter().copied().map(BrokerId).collect());
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas }];
    let topics = vec![ReassignableTopic { name: TOPIC.into(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..AlterPartitionReassignmentsRequest::default() };
    let controller = cluster.controller().expect("there is one");
    let response = cluster.ask(controller, 1, &request);
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
}

pub(crate) fn replicas(cluster: &Cluster) -> Vec<i32> {
    let image = cluster.node(0).image();
    let partition = &image.topics.by_name(TOPIC).expect("it is there").partitions[&0];
    if partition.is_reassigning() { Vec::new() } else { partition.replicas.iter().map(|id| id.0).collect() }
}

#[test]
fn a_log_whose_only_disk_was_replaced_continues_behind_its_copies() {
    let mut cluster = moved(&[], 8);
    reassign(&mut cluster, &[3]);
    cluster.until("one replica", |cluster| replicas(cluster) == [3] && leader(cluster) == Some(2));
    cluster.until("it has the copies", |cluster| replica(cluster, 2).first_uncopied_offset() == Offset(7));
    cluster.kill(2);
    cluster.replace_disk(2);
    cluster.start(2);
    cluster.until("it leads again", |cluster| is_agreed(cluster) && leader(cluster) == Some(2));
    cluster.until("it knows where to continue", |cluster| replica(cluster, 2).log_end() == Offset(7));
    write(&mut cluster, 2, 100..102);
    let expected = [numbers(0..7), numbers(100..102)].concat();
    assert_eq!(read(&mut cluster, 2), expected, "only what was not copied is lost");
    cluster.kill(2);
    cluster.start(2);
    cluster.until("it leads again", |cluster| is_agreed(cluster) && leader(cluster) == Some(2));
    assert_eq!(read(&mut cluster, 2), expected);
}

#[test]
fn a_leader_with_a_new_disk_neither_writes_nor_answers_before_it_has_begun_behind_its_copies() {
    let mut cluster = moved(&[], 8);
    reassign(&mut cluster, &[3]);
    cluster.until("one replica", |cluster| replicas(cluster) == [3] && leader(cluster) == Some(2));
    // Now the copier does not look at the partition.
    let off = [("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")];
    assert_eq!(cluster.ask(0, 1, &changed_configs(TOPIC, &off)).responses[0].error_code, ErrorCode::NONE);
    cluster.kill(2);
    cluster.replace_disk(2);
    cluster.archive.rename(Path::new("/archive"), Path::new("/elsewhere")).expect("a folder can be moved");
    cluster.start(2);
    cluster.until("it leads again", |cluster| is_agreed(cluster) && leader(cluster) == Some(2));
    (0..1000).for_each(|_| cluster.step());

    let fetch = fetch_request(&[(TOPIC, &[fetch_partition(0, 5)])]);
    let end = ListOffsetsPartition {
        partition_index: 0,
        current_leader_epoch: LeaderEpoch::NONE,
        timestamp: Timestamp(-1),
        ..Default::default()
    };
    let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions: vec![end] }];
    let list = ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..Default::default() };
    let topics = vec![WritableTxnMarkerTopic { name: TOPIC.into(), partition_indexes: vec![0] }];
    let markers = vec![WritableTxnMarker { producer_id: ProducerId(7), topics, ..Default::default() }];
    let codes = [
        only_fetched(cluster.ask(2, 12, &fetch)).error_code,
        cluster.ask(2, 7, &list).topics[0].partitions[0].error_code,
        cluster.ask(2, 1, &WriteTxnMarkersRequest { markers }).markers[0].topics[0].partitions[0].error_code,
        send(&mut cluster, 2, 0).0,
    ];
    assert_eq!(codes, [ErrorCode::NOT_LEADER_OR_FOLLOWER; 4]);

    cluster.archive.rename(Path::new("/elsewhere"), Path::new("/archive")).expect("a folder can be moved");
    cluster.until("it knows where to continue", |cluster| replica(cluster, 2).log_end() == Offset(7));
    assert_eq!(read(&mut cluster, 2), numbers(0..7));
    assert_eq!(send(&mut cluster, 2, 1).0, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, "it would overtake the first");
    assert_eq!([0, 1].map(|sequence| send(&mut cluster, 2, sequence)), [(ErrorCode::NONE, 7), (ErrorCode::NONE, 8)]);
}

#[test]
fn a_copy_counts_only_once_all_replicas_have_its_record_on_their_disks() {
    let mut cluster = moved(&[], 8);
    cluster.until("all have deleted theirs", |cluster| (0..3).all(|at| local_start(cluster, at) == 7));
    let written = |cluster: &Cluster, at| {
        let metadata = cluster.node(at).replicas.topics.by_name("__remote_log_metadata")?;
        metadata.partitions().find(|partition| partition.open() && partition.log_end() > Offset::ZERO).cloned()
    };
    let leader =
        (0..3).find(|at| written(&cluster, *at).is_some_and(|metadata| metadata.is_leader())).expect("a leader");
    let follower = (leader + 1) % 3;
    cluster.kill(follower);
    cluster.members[follower].disk.crash_by(&mut |_| 0);
    // Its leader cannot help it.
    cluster.cut(follower, leader, true);
    cluster.start(follower);
    cluster.until("it has the remote log metadata", |cluster| written(cluster, follower).is_some());
    assert_eq!(written(&cluster, follower).expect("it has").log_end(), Offset(2 * 7));
}

#[test]
fn a_tiered_topic_moves_to_other_nodes() {
    let mut cluster = moved(&[], 8);
    reassign(&mut cluster, &[1]);
    cluster.until("one replica", |cluster| replicas(cluster) == [1]);
    reassign(&mut cluster, &[2, 3]);
    cluster.until("two others", |cluster| replicas(cluster) == [2, 3] && leader(cluster).is_some_and(|at| at > 0));
    assert_eq!([1, 2].map(|at| local_start(&cluster, at)), [7, 7]);
    let at = leader(&cluster).unwrap();
    write(&mut cluster, at, 8..10);
    assert_eq!(read(&mut cluster, at), numbers(0..10));
}

#[test]
pub(crate) fn a_replica_with_a_folder_of_its_own_keeps_its_segments_and_says_why() {
    for has_owner in [false, true] {
        let mut cluster = moved(&[], 2);
        cluster.until("all have deleted the first segment", |cluster| local_start(cluster, 2) == 1);
        let own = FaultDisk::new(7);
        own.create_dir(Path::new("/archive")).expect("the disk works");
        if has_owner {
            let path = Path::new("/archive/milena.cluster");
            let owner = read_file(&cluster.archive, path, 1024).expect("there is an owner");
            write_file(&own, path, &owner).expect("the disk works");
        }
        cluster.stop(2);
        cluster.members[2].archive = Some(own);
        cluster.start(2);
        cluster.until("all three are in sync", |cluster| is_agreed(cluster) && is_in_sync(cluster));
        write(&mut cluster, 0, 2..6);
        cluster.until("the others delete theirs", |cluster| (0..2).all(|at| local_start(cluster, at) == 5));
        (0..1000).for_each(|_| cluster.step());
        assert_eq!(local_start(&cluster, 2), 1, "milena.cluster: {has_owner}");
        let failure = cluster.node(2).remote.activity.failure().expect("a reason");
        assert!(failure.contains("the same remote storage"), "{failure}");

        cluster.stop(2);
        cluster.members[2].archive = None;
        cluster.start(2);
        cluster.until("it deletes them, too", |cluster| is_agreed(cluster) && local_start(cluster, 2) == 5);
    }
}

/// After a restart, the high watermark of a partition may be far below its end for a while.
#[test]
fn nobody_misses_a_copy_while_the_leader_of_their_metadata_does_not_know_what_is_committed() {
    const METADATA: &str = "__remote_log_metadata";
    let mut cluster = moved(&[("rlmm.config.remote.log.metadata.topic.num.partitions", "1")], 4);
    cluster.stop(2);
    // After a crash, partitions wait for a replica that went away less than 40 seconds before.
    for _ in 0..450 {
        cluster.now = Now { mono: cluster.now.mono.plus_ms(100), wall: Timestamp(cluster.now.wall.0 + 100) };
        cluster.step();
    }
    write(&mut cluster, 0, 4..8);
    cluster.until("the others have deleted theirs", |cluster| (0..2).all(|at| local_start(cluster, at) == 7));
    // So the high watermark stays where a start finds it, until the third node is back.
    let all = changed_configs(METADATA, &[("min.insync.replicas", "3")]);
    assert_eq!(cluster.ask(0, 1, &all).responses[0].error_code, ErrorCode::NONE);
    (0..2).for_each(|at| cluster.kill(at));
    (0..2).for_each(|at| cluster.start(at));
    cluster.until("a leader", |cluster| is_agreed(cluster) && leader(cluster).is_some());
    (0..2000).for_each(|_| cluster.step());
    let metadata = cluster.node(0).replicas.topics.by_name(METADATA).and_then(|topic| topic.partition(0).cloned());
    assert!(metadata.is_some_and(|partition| partition.high_watermark() < partition.log_end()));

    let at = leader(&cluster).expect("there is one");
    let request =
        FetchRequest { max_wait_ms: 500, min_bytes: 1, ..fetch_request(&[(TOPIC, &[fetch_partition(0, 6)])]) };
    assert_eq!(only_fetched(cluster.ask(at, 12, &request)).error_code, ErrorCode::NONE);
    cluster.start(2);
    cluster.until("it has all copies", |cluster| replica(cluster, at).first_uncopied_offset() == Offset(7));
    assert_eq!(read(&mut cluster, at), numbers(0..8));
}

#[test]
pub(crate) fn a_leader_whose_clock_is_hours_ahead_copies_its_segments() {
    let mut cluster = moved(&[("rlmm.config.remote.log.metadata.topic.num.partitions", "1")], 2);
    let image = cluster.node(0).image();
    let keeper = image.topics.by_name("__remote_log_metadata").and_then(|topic| topic.partitions[&0].leader);
    let other = keeper.expect("it has a leader").0 % 3 + 1;
    reassign(&mut cluster, &[other]);
    cluster.until("another node leads the topic", |cluster| replicas(cluster) == [other]);
    let at = other as usize - 1;
    cluster.members[at].ahead_ms = 2 * 3_600_000;
    cluster.pass(100);
    write(&mut cluster, at, 2..4);
    cluster.until("the new segments are copied", |cluster| local_start(cluster, at) == 3);
}

/// Apache Kafka deletes a segment by its latest timestamp, so records without one would go with older ones.
#[test]
fn the_records_about_copies_have_the_time_of_their_writing() {
    let mut cluster = moved(&[("rlmm.config.remote.log.metadata.topic.num.partitions", "1")], 2);
    let image = cluster.node(0).image();
    let keeper = image.topics.by_name("__remote_log_metadata").and_then(|topic| topic.partitions[&0].leader);
    let request = fetch_request(&[("__remote_log_metadata", &[fetch_partition(0, 0)])]);
    let fetched = only_fetched(cluster.ask(keeper.expect("it has a leader").0 as usize - 1, 12, &request));
    let times: Vec<_> = parse(&bytes(&fetched)).iter().map(|batch| batch.max_timestamp).collect();
    assert!(!times.is_empty() && times.iter().all(|time| *time >= START.wall), "{times:?}");
}
