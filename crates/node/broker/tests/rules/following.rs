//! Followers: their logs become that of the leader, whatever has happened to either.

use std::{path::Path, sync::Arc, time::Duration};

use broker::node::Node;
use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        fetch::{FetchPartition, FetchRequest},
        list_offsets::ListOffsetsRequest,
    },
    records::batch::patch_placement,
    types::{BrokerId, LeaderEpoch, Offset},
};
use replica_manager::{FetchIsolation, FetchOutcome, LeaderResponse, NextFetch, Partition, PartitionState};
use replication::follower::{EpochEnd, Position};
use storage::disk::{Disk, read_file};

use crate::{
    batches::{batch, sequenced, values},
    cluster::{Cluster, is_agreed},
    log_dirs::break_dir,
    requests::{
        DIR, bytes, fetch_partition, fetch_request, list_offsets_request, only_fetched, only_produced, produce_request,
    },
};

pub(crate) const TOPIC: &str = "orders";

/// Three nodes, and a topic with a replica on each of them; the first one leads.
pub(crate) fn replicated(settings: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::new(3, settings);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[]);
    cluster
}

fn topic(partitions: i32, configs: &[(&'static str, &'static str)]) -> CreatableTopic<'static> {
    let replicas = |partition_index| {
        let broker_ids = [1, 2, 3].map(BrokerId).to_vec();
        CreatableReplicaAssignment { partition_index, broker_ids }
    };
    let config = |&(name, value): &(&'static str, &'static str)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    CreatableTopic {
        name: TOPIC.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..partitions).map(replicas).collect(),
        configs: configs.iter().map(config).collect(),
    }
}

pub(crate) fn create(cluster: &mut Cluster, partitions: i32, configs: &[(&'static str, &'static str)]) {
    let request = CreateTopicsRequest {
        topics: vec![topic(partitions, configs)],
        timeout_ms: 1000,
        ..CreateTopicsRequest::default()
    };
    let controller = cluster.controller().expect("there is one");
    let created = cluster.ask(controller, 7, &request);
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE, "{created:?}");
    cluster.until("a leader", |cluster| leader(cluster).is_some());
}

/// The node that leads, if all that run agree.
pub(crate) fn leader(cluster: &Cluster) -> Option<usize> {
    let mut known = cluster.running().map(|(_, node)| {
        let image = node.image();
        image.topics.by_name(TOPIC).and_then(|topic| topic.partitions[&0].leader)
    });
    let first = known.next()??;
    let at = cluster.members.iter().position(|member| member.id == first)?;
    known.all(|leader| leader == Some(first)).then_some(at)
}

pub(crate) fn produce(cluster: &mut Cluster, at: usize, acks: i16, values: &[&str]) -> ErrorCode {
    let request = produce_request(acks, &[(TOPIC, 0, batch(values))]);
    only_produced(cluster.ask(at, 9, &request)).error_code
}

pub(crate) fn delete_records(cluster: &mut Cluster, at: usize, before: i64) {
    assert_eq!(try_to_delete_records(cluster, at, before), ErrorCode::NONE);
}

fn try_to_delete_records(cluster: &mut Cluster, at: usize, before: i64) -> ErrorCode {
    let partitions = vec![DeleteRecordsPartition::before(0, Offset(before))];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    let deleted = cluster.ask(at, 2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    deleted.topics[0].partitions[0].error_code
}

/// Everything that the log of a node has, as bytes.
fn log(cluster: &Cluster, at: usize) -> Vec<u8> {
    let (disk, dir) = (&cluster.members[at].disk, Path::new(DIR).join(format!("{TOPIC}-0")));
    let names = disk.list(&dir).unwrap_or_default().into_iter().map(|entry| entry.name);
    let mut segments = names.filter(|name| name.ends_with(".log")).collect::<Vec<_>>();
    segments.sort_unstable();
    segments.iter().flat_map(|name| read_file(disk, &dir.join(name), 1 << 20).expect("a segment")).collect()
}

/// Whether all replicas have the same records, and `values` are what they end with.
pub(crate) fn are_equal(cluster: &Cluster, values: &[&str]) -> bool {
    let expected = log(cluster, 0);
    let has = |value: &&str| expected.windows(value.len()).any(|window| window == value.as_bytes());
    values.iter().all(has) && (1..cluster.members.len()).all(|at| log(cluster, at) == expected)
}

fn has(cluster: &Cluster, at: usize, value: &str) -> bool {
    log(cluster, at).windows(value.len()).any(|window| window == value.as_bytes())
}

/// The high watermark and the start of the log, as a node knows them.
fn watermarks(cluster: &Cluster, at: usize) -> (Offset, Offset) {
    let topic = cluster.node(at).replicas.topics.by_name(TOPIC).expect("it has the topic");
    let partition = topic.partition(0).expect("it has a replica");
    assert!(partition.open());
    (partition.high_watermark(), partition.log_start())
}

/// Moves a replica to leader epoch 9, which no other node knows.
fn enter_unknown_epoch(partition: &Partition) {
    let known = partition.current_state().expect("it is open");
    let partition_epoch = known.partition_epoch + 1;
    _ = partition.apply_state(PartitionState { epoch: LeaderEpoch(9), partition_epoch, ..known });
}

#[test]
fn only_who_looks_for_a_fault_may_ask_a_follower_where_its_log_ends() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["one"]), ErrorCode::NONE);
    let mut ask = |replica_id, end| {
        let request =
            ListOffsetsRequest { replica_id: BrokerId(replica_id), ..list_offsets_request(0, &[(TOPIC, &[(0, end)])]) };
        let found = cluster.ask(1, 7, &request).topics.remove(0).partitions.remove(0);
        (found.error_code, found.offset.0)
    };
    assert_eq!(ask(-1, -2).0, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!([ask(-2, -2), ask(-2, -1)], [(ErrorCode::NONE, 0), (ErrorCode::NONE, 1)]);
}

#[test]
fn followers_have_the_same_records_as_the_leader_and_know_what_is_committed_and_deleted() {
    let mut cluster = replicated(&[]);
    for values in [&["one"][..], &["two", "three"], &["four"]] {
        let begun = cluster.now.mono;
        assert_eq!(produce(&mut cluster, 0, -1, values), ErrorCode::NONE);
        let took = cluster.now.mono.since(begun).as_millis();
        assert!(took < 10, "it was acknowledged after {took} ms");
    }
    cluster.until("equal logs", |cluster| are_equal(cluster, &["one", "four"]));
    delete_records(&mut cluster, 0, 3);
    cluster.until("the same watermarks", |cluster| (0..3).all(|at| watermarks(cluster, at) == (Offset(4), Offset(3))));
}

#[test]
fn replication_moves_to_another_listener_while_one_broker_after_the_other_restarts() {
    let mut cluster = replicated(&[
        ("listeners", "PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:9094,CONTROLLER://127.0.0.1:9093"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ]);
    for at in 0..3 {
        cluster.reconfigure(at, |config| config.inter_broker_listener_name = "INTERNAL".to_owned());
        cluster.until("all three are in sync", |cluster| {
            let isr =
                |node: &Node| node.image().topics.by_name(TOPIC).map_or(0, |topic| topic.partitions[&0].isr.len());
            is_agreed(cluster) && cluster.running().all(|(_, node)| isr(node) == 3)
        });
    }
}

#[test]
fn a_consumer_that_waits_at_a_follower_gets_records_with_the_next_answer_of_the_leader() {
    let mut cluster = replicated(&[]);
    let request = FetchRequest { max_wait_ms: 10_000, ..fetch_request(&[(TOPIC, &[fetch_partition(0, 0)])]) };
    let waiting = cluster.begin(1, 12, &request);
    (0..100).for_each(|_| cluster.step());
    let begun = cluster.now.mono;
    assert_eq!(produce(&mut cluster, 0, -1, &["a"]), ErrorCode::NONE);
    assert_eq!(values(&bytes(&only_fetched(cluster.finish(waiting)))), ["a"]);
    let took = cluster.now.mono.since(begun).as_millis();
    // Until then the follower does not know that they are committed: `replica.fetch.wait.max.ms`.
    assert!(took <= 510, "it took {took} ms");
}

/// The replica of a node.
pub(crate) fn replica(cluster: &Cluster, at: usize) -> Arc<Partition> {
    let topic = cluster.node(at).replicas.topics.by_name(TOPIC).expect("it has the topic");
    let partition = Arc::clone(topic.partition(0).expect("it has a replica"));
    assert!(partition.open());
    partition
}

#[test]
pub(crate) fn a_follower_that_starts_again_keeps_what_it_does_not_know_to_be_committed() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["acknowledged"]), ErrorCode::NONE);
    cluster.kill(2);
    // Its leader cannot help it.
    cluster.cut(2, 0, true);
    cluster.start(2);
    cluster.until("it knows its topics", |cluster| cluster.node(2).replicas.topics.by_name(TOPIC).is_some());
    assert_eq!(replica(&cluster, 2).log_end(), Offset(1));
}

#[test]
pub(crate) fn a_leader_knows_its_epoch_before_it_has_a_record_of_it() {
    let mut cluster = replicated(&[]);
    let partition = FetchPartition { last_fetched_epoch: LeaderEpoch(0), ..fetch_partition(0, 0) };
    let fetched = only_fetched(cluster.ask(0, 12, &fetch_request(&[(TOPIC, &[partition])])));
    assert_eq!(fetched.error_code, ErrorCode::NONE);
}

#[test]
pub(crate) fn news_of_a_partition_do_not_make_its_leader_begin_again() {
    let mut cluster = replicated(&[]);
    [1, 2].iter().for_each(|&other| cluster.cut(0, other, true));
    assert_eq!(produce(&mut cluster, 0, 1, &["not committed"]), ErrorCode::NONE);
    let leader = replica(&cluster, 0);
    assert_eq!(leader.latest_offset(FetchIsolation::HighWatermark), (Offset(0), true));
    let known = leader.current_state().expect("it is open");
    _ = leader.apply_state(PartitionState { partition_epoch: known.partition_epoch + 1, ..known });
    assert_eq!(leader.latest_offset(FetchIsolation::HighWatermark), (Offset(0), true), "consumers are still answered");
}

/// A follower in epoch 9 of a topic without records, to which nothing happens but what a test does.
pub(crate) fn follower() -> (Cluster, Arc<Partition>) {
    follower_with(&[])
}

fn follower_with(settings: &[(&'static str, &'static str)]) -> (Cluster, Arc<Partition>) {
    let cluster = replicated(settings);
    let partition = replica(&cluster, 2);
    enter_unknown_epoch(&partition);
    (cluster, partition)
}

fn position(partition: &Partition) -> Position {
    match partition.next_fetch() {
        NextFetch::At(wanted) => wanted.position,
        other => panic!("it should follow: {other:?}"),
    }
}

/// An answer with a record of each of these epochs, from offset 0 on.
pub(crate) fn first_records(partition: &Partition, epochs: &[i32], committed: i64, cluster: &Cluster) {
    let mut records = Vec::new();
    for (offset, epoch) in (0..).zip(epochs) {
        let mut one = batch(&["value"]);
        patch_placement(&mut one, Offset(offset), LeaderEpoch(*epoch));
        records.append(&mut one);
    }
    let answer = LeaderResponse { records: &records, high_watermark: Offset(committed), ..NOTHING };
    let (fetched, _) = partition.handle_fetch_response(position(partition), &answer, cluster.now);
    assert!(matches!(fetched, FetchOutcome::Appended(1..)), "{fetched:?}");
}

const NOTHING: LeaderResponse<'static> = LeaderResponse {
    error: ErrorCode::NONE,
    diverging: None,
    high_watermark: Offset(0),
    log_start: Offset(0),
    cleaned_by_all: Offset::NONE,
    purged: Offset::NONE,
    cleaned: Offset::NONE,
    compaction_basis: None,
    repair_count: 0,
    records: &[],
};

/// The leader's epoch of this number ends there, and the follower has something else.
fn other(epoch: i32, end: i64) -> Option<EpochEnd> {
    Some(EpochEnd { epoch: LeaderEpoch(epoch), end: Offset(end) })
}

#[test]
pub(crate) fn an_answer_from_before_an_election_changes_nothing() {
    let (cluster, partition) = follower();
    first_records(&partition, &[9, 9], 2, &cluster);
    let asked = Position { epoch: LeaderEpoch(8), ..position(&partition) };
    let late = LeaderResponse { diverging: other(7, 0), ..NOTHING };
    assert_eq!(partition.handle_fetch_response(asked, &late, cluster.now).0, FetchOutcome::Stale);
    assert_eq!(partition.log_end(), Offset(2));
}

#[test]
pub(crate) fn a_follower_cuts_what_differs_before_it_takes_more_for_committed() {
    let (cluster, partition) = follower();
    first_records(&partition, &[1, 1, 1, 1, 3, 3, 3, 3], 2, &cluster);
    // The leader's last records of epoch 1 may be others still: the next answer says so.
    let answer = LeaderResponse { diverging: other(2, 6), high_watermark: Offset(8), ..NOTHING };
    assert_eq!(
        partition.handle_fetch_response(position(&partition), &answer, cluster.now).0,
        FetchOutcome::Truncated(0)
    );
    assert_eq!((partition.log_end(), partition.high_watermark()), (Offset(4), Offset(2)));
}

/// Otherwise an unclean leader would let it keep a start that is above new records.
#[test]
fn a_blank_follower_does_not_fetch_with_an_earlier_log_start() {
    let (mut cluster, partition) = follower();
    first_records(&partition, &[9, 9], 2, &cluster);
    let trimmed = LeaderResponse { high_watermark: Offset(2), log_start: Offset(1), ..NOTHING };
    let (_, checkpoint) = partition.handle_fetch_response(position(&partition), &trimmed, cluster.now);
    _ = partition.handle_out_of_range(position(&partition), Offset(5), Offset(5), cluster.now);
    assert_eq!(partition.next_fetch(), NextFetch::Nowhere);
    cluster.node(2).replicas.apply_effects(&partition, checkpoint);
    cluster.step();
    let NextFetch::At(wanted) = partition.next_fetch() else { panic!("it follows") };
    assert_eq!((wanted.log_start, wanted.position.offset), (Offset(5), Offset(5)));
}

/// The first leader may still have a value, and the second may have purged its tombstone.
#[test]
fn a_copy_from_a_leader_that_is_purged_further_than_it_is_compacted_is_not_continued_elsewhere() {
    for (is_clean, is_next_clean) in [(true, true), (false, true), (true, false), (false, false)] {
        let (cluster, partition) = follower_with(&[("log.cleanup.policy", "compact")]);
        let fetch = |is_clean| {
            let (asked, mut records) = (position(&partition), batch(&["value"]));
            patch_placement(&mut records, asked.offset, LeaderEpoch(9));
            let (purged, cleaned, high_watermark) = (Offset(10), Offset(if is_clean { 10 } else { 9 }), Offset(20));
            let response = LeaderResponse { records: &records, purged, cleaned, high_watermark, ..NOTHING };
            _ = partition.handle_fetch_response(asked, &response, cluster.now);
            partition.log_end().0
        };
        assert_eq!([fetch(is_clean), fetch(is_clean)], [1, 2]);
        let known = partition.current_state().expect("it is open");
        let (epoch, partition_epoch) = (LeaderEpoch(10), known.partition_epoch + 1);
        _ = partition.apply_state(PartitionState { epoch, partition_epoch, ..known });
        let expected = if is_clean && is_next_clean { [3, 4] } else { [0, 1] };
        assert_eq!([fetch(is_next_clean), fetch(is_next_clean)], expected, "{is_clean} {is_next_clean}");
    }
}

#[test]
pub(crate) fn a_follower_takes_no_records_of_a_leader_that_it_does_not_know_yet() {
    let (cluster, partition) = follower();
    // The node that answers has lost its leadership meanwhile, and follows the next leader.
    first_records(&partition, &[9, 10], 0, &cluster);
    assert_eq!(partition.log_end(), Offset(1));
}

#[test]
pub(crate) fn a_follower_that_fails_in_one_partition_goes_on_in_the_others() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 2, &[]);
    let topic = cluster.node(2).replicas.topics.by_name(TOPIC).expect("it has the topic");
    let [failing, good] = [0, 1].map(|index| Arc::clone(topic.partition(index).expect("it has a replica")));
    assert!(failing.open() && good.open());
    // Its leader has never heard of such an epoch, and refuses it.
    enter_unknown_epoch(&failing);
    assert_eq!(produce(&mut cluster, 0, 1, &["refused"]), ErrorCode::NONE);
    (0..100).for_each(|_| cluster.step());
    let request = produce_request(1, &[(TOPIC, 1, batch(&["followed"]))]);
    assert_eq!(only_produced(cluster.ask(0, 9, &request)).error_code, ErrorCode::NONE);
    let begun = cluster.now.mono;
    while good.log_end() == Offset(0) && cluster.now.mono.since(begun) < Duration::from_secs(1) {
        cluster.step();
    }
    assert_eq!((failing.log_end(), good.log_end()), (Offset(0), Offset(1)));
}

#[test]
fn a_follower_that_was_away_catches_up() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["before"]), ErrorCode::NONE);
    cluster.kill(2);
    for _ in 0..20 {
        assert_eq!(produce(&mut cluster, 0, 1, &["meanwhile"]), ErrorCode::NONE);
    }
    cluster.start(2);
    cluster.until("equal logs", |cluster| are_equal(cluster, &["before", "meanwhile"]));
}

#[test]
fn a_follower_that_missed_records_which_are_deleted_now_begins_where_its_leader_does() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["before"]), ErrorCode::NONE);
    cluster.kill(2);
    for _ in 0..10 {
        assert_eq!(produce(&mut cluster, 0, 1, &["mean", "while"]), ErrorCode::NONE);
    }
    cluster.until("the others commit them", |cluster| watermarks(cluster, 0).0 == Offset(21));
    cluster.until("nobody waits for it", |cluster| !cluster.node(0).image().cluster.is_active(BrokerId(3)));
    // In the middle of a batch.
    delete_records(&mut cluster, 0, 16);
    cluster.start(2);
    cluster.until("the same watermarks", |cluster| {
        cluster.node(2).is_up() && (0..3).all(|at| watermarks(cluster, at) == (Offset(21), Offset(16)))
    });
    assert!(!has(&cluster, 2, "before"));
}

#[test]
fn what_is_acknowledged_is_on_the_disks_of_all_replicas_where_a_topic_asks_for_that() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("milena.durability", "power-loss")]);
    for value in ["one", "two"] {
        assert_eq!(produce(&mut cluster, 0, -1, &[value]), ErrorCode::NONE);
    }
    for at in 0..3 {
        cluster.kill(at);
        cluster.members[at].disk.crash_by(&mut |_| 0);
    }
    // In the log itself, or in the journal from which the next start completes it.
    let journal = |at: usize| {
        let files = [0, 1].map(|file| Path::new(DIR).join(format!("milena.journal.{file}")));
        let read = |path: &std::path::PathBuf| read_file(&cluster.members[at].disk, path, 1 << 20).unwrap_or_default();
        files.iter().flat_map(read).collect::<Vec<_>>()
    };
    for at in 0..3 {
        let bytes = [log(&cluster, at), journal(at)].concat();
        let is_there = |value: &&str| bytes.windows(value.len()).any(|window| window == value.as_bytes());
        assert!(["one", "two"].iter().all(is_there), "node {at}");
    }
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("equal logs", |cluster| are_equal(cluster, &["one", "two"]));
}

#[test]
fn a_new_leader_knows_what_producers_have_sent_to_the_last_one_and_is_followed_at_once() {
    let mut cluster = replicated(&[]);
    let request = produce_request(-1, &[(TOPIC, 0, sequenced(7, 0, 0, 3))]);
    let first = only_produced(cluster.ask(0, 9, &request));
    assert_eq!((first.error_code, first.base_offset), (ErrorCode::NONE, Offset(0)));
    cluster.kill(0);
    cluster.until("another leader", |cluster| leader(cluster).is_some_and(|at| at != 0));
    let next = leader(&cluster).expect("there is one");
    let begun = cluster.now.mono;
    let again = only_produced(cluster.ask(next, 9, &request));
    assert_eq!((again.error_code, again.base_offset), (ErrorCode::NONE, Offset(0)));
    let request = produce_request(-1, &[(TOPIC, 0, sequenced(7, 0, 3, 1))]);
    let third = only_produced(cluster.ask(next, 9, &request));
    assert_eq!((third.error_code, third.base_offset), (ErrorCode::NONE, Offset(3)));
    let took = cluster.now.mono.since(begun).as_millis();
    assert!(took < 100, "it took {took} ms");
}

#[test]
fn what_only_a_former_leader_has_is_cut() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["common"]), ErrorCode::NONE);
    cluster.until("equal logs", |cluster| are_equal(cluster, &["common"]));
    [1, 2].iter().for_each(|&other| cluster.cut(0, other, true));
    // It does not know yet that it is alone.
    assert_eq!(produce(&mut cluster, 0, 1, &["of the old leader"]), ErrorCode::NONE);
    let follows = |cluster: &Cluster, at: usize| {
        let image = cluster.node(at).image();
        image.topics.by_name(TOPIC).and_then(|topic| topic.partitions[&0].leader)
    };
    cluster.until("another leader", |cluster| follows(cluster, 1).is_some_and(|leader| leader != BrokerId(1)));
    let next = follows(&cluster, 1).expect("there is one").0 as usize - 1;
    cluster.until("it knows", |cluster| follows(cluster, next) == Some(BrokerId(next as i32 + 1)));
    assert_eq!(produce(&mut cluster, next, -1, &["of the new leader"]), ErrorCode::NONE);
    assert!(has(&cluster, 0, "of the old leader"));
    [1, 2].iter().for_each(|&other| cluster.cut(0, other, false));
    cluster.until("equal logs", |cluster| are_equal(cluster, &["common", "of the new leader"]));
    assert!(!has(&cluster, 0, "of the old leader"));
}

#[test]
fn a_topic_that_was_deleted_and_made_again_begins_empty_where_a_replica_was_away() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["of the first topic"]), ErrorCode::NONE);
    cluster.until("equal logs", |cluster| are_equal(cluster, &["of the first topic"]));
    cluster.kill(2);
    cluster.until("a controller", |cluster| cluster.controller().is_some());
    let delete = DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: Some(TOPIC.into()), ..DeleteTopicState::default() }],
        timeout_ms: 1000,
        ..DeleteTopicsRequest::default()
    };
    let controller = cluster.controller().expect("there is one");
    assert_eq!(cluster.ask(controller, 6, &delete).responses[0].error_code, ErrorCode::NONE);
    create(&mut cluster, 1, &[]);
    let leader = leader(&cluster).expect("there is one");
    assert_eq!(produce(&mut cluster, leader, 1, &["of the second topic"]), ErrorCode::NONE);
    cluster.start(2);
    cluster.until("equal logs", |cluster| are_equal(cluster, &["of the second topic"]));
    assert!((0..3).all(|at| !has(&cluster, at, "of the first topic")));
}

#[test]
fn a_follower_whose_directory_fails_goes_on_with_the_partitions_in_others() {
    let mut cluster = Cluster::new(3, &[("log.dirs", "/disk-0,/disk-1"), ("replica.lag.time.max.ms", "2000")]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 4, &[]);
    let partition = |cluster: &Cluster, at: usize, index: i32| {
        let topic = cluster.node(at).replicas.topics.by_name(TOPIC).expect("it has the topic");
        Arc::clone(topic.partition(index).expect("it has a replica"))
    };
    // The other one has the metadata log, without which a node does not go on.
    let is_in_broken = |partition: &Partition| partition.dir().is_some_and(|dir| dir.name.contains("disk-1"));
    let (broken, whole) = (0..4).partition::<Vec<_>, _>(|&index| is_in_broken(&partition(&cluster, 2, index)));
    assert!(!broken.is_empty() && !whole.is_empty());
    break_dir(&cluster.members[2].disk, "/disk-1");
    for index in 0..4 {
        let request = produce_request(1, &[(TOPIC, index, batch(&["a", "b"]))]);
        assert_eq!(only_produced(cluster.ask(0, 9, &request)).error_code, ErrorCode::NONE);
    }
    cluster.until("it follows where it can", |cluster| {
        whole.iter().all(|&index| partition(cluster, 2, index).high_watermark() == Offset(2))
    });
    cluster.until("the others do not wait for it", |cluster| {
        broken.iter().all(|&index| partition(cluster, 0, index).high_watermark() == Offset(2))
    });
    assert!(broken.iter().all(|&index| partition(&cluster, 2, index).is_offline()));
}

#[test]
fn a_follower_that_gets_more_during_a_sync_is_synced_again_at_once() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("milena.durability", "power-loss")]);
    let partition = replica(&cluster, 2);
    // A leader that nobody knows, so that nothing happens but what this test does.
    enter_unknown_epoch(&partition);
    let fetched = |offset| {
        let mut records = batch(&["value"]);
        patch_placement(&mut records, Offset(offset), LeaderEpoch(9));
        let last_epoch = LeaderEpoch(if offset == 0 { -1 } else { 9 });
        let asked = Position { epoch: LeaderEpoch(9), offset: Offset(offset), last_epoch };
        let answer = LeaderResponse { records: &records, ..NOTHING };
        assert!(matches!(partition.handle_fetch_response(asked, &answer, cluster.now).0, FetchOutcome::Appended(_)));
    };
    fetched(0);
    let job = partition.begin_sync().0.expect("there is something to sync");
    fetched(1);
    assert_eq!(partition.next_fetch(), NextFetch::AfterSync);
    // The follower asks for a sync, and there cannot be two at a time.
    assert!(partition.begin_sync().0.is_none());
    let result = job.run();
    assert!(partition.end_sync(&job, result).needs_sync, "nobody else asks for it soon");
}

#[test]
fn a_checkpoint_that_comes_during_a_sync_is_made_after_it() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["one"]), ErrorCode::NONE);
    let leader = replica(&cluster, 0);
    let job = leader.begin_sync().0.expect("there is something to sync");
    let replicas = &cluster.node(0).replicas;
    replicas.flush(&replicas.dir_work[0], |_| true, cluster.now);
    assert!(leader.begin_sync().0.is_none());
    let result = job.run();
    assert!(leader.end_sync(&job, result).needs_sync);
}

#[test]
fn deleted_records_return_on_no_replica_after_a_power_cut() {
    let mut cluster = replicated(&[("milena.durability", "power-loss")]);
    assert_eq!(produce(&mut cluster, 0, -1, &["a", "b", "c"]), ErrorCode::NONE);
    delete_records(&mut cluster, 0, 2);
    cluster.kill(2);
    cluster.members[2].disk.crash_by(&mut |_| 0);
    // Its leader cannot help it.
    cluster.cut(2, 0, true);
    cluster.start(2);
    cluster.until("it knows its topics", |cluster| cluster.node(2).replicas.topics.by_name(TOPIC).is_some());
    assert_eq!(replica(&cluster, 2).log_start(), Offset(2));
}

#[test]
fn a_follower_reports_a_start_that_its_own_retention_has_moved_during_a_checkpoint() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("internal.segment.bytes", "1"), ("retention.ms", "3600000")]);
    for value in ["a", "b", "c", "d"] {
        assert_eq!(produce(&mut cluster, 0, -1, &[value]), ErrorCode::NONE);
    }
    cluster.pass(1000);
    let (follower, mut later) = (replica(&cluster, 2), cluster.now);
    later.wall.0 = i64::MAX / 2;
    cluster.members[2].disk.before_open("log-start-offset-checkpoint", move || drop(follower.enforce_retention(later)));
    delete_records(&mut cluster, 0, 1);
    cluster.pass(100);
    let follower = replica(&cluster, 2);
    assert!(follower.log_start() > Offset(1), "retention has come in between");
    let NextFetch::At(wanted) = follower.next_fetch() else { panic!("it follows") };
    assert_eq!(wanted.log_start, follower.log_start());
}

/// A partition with two records, whose ISR falls below `min.insync.replicas` when `stop` ends broker 3.
pub(crate) fn with_eligible_leader_replica(stop: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("min.insync.replicas", "3")]);
    assert_eq!(produce(&mut cluster, 0, -1, &["a", "b"]), ErrorCode::NONE);
    stop(&mut cluster);
    cluster.until("an ISR of two", |cluster| !replica(cluster, 0).is_in_sync(BrokerId(3)));
    cluster
}

#[test]
fn a_trim_is_not_acknowledged_while_an_eligible_leader_replica_has_the_records() {
    let mut cluster = with_eligible_leader_replica(|cluster| _ = cluster.stop(2));
    assert_eq!(try_to_delete_records(&mut cluster, 0, 1), ErrorCode::REQUEST_TIMED_OUT);
    cluster.start(2);
    cluster.until("a full ISR", |cluster| replica(cluster, 0).is_in_sync(BrokerId(3)));
    delete_records(&mut cluster, 0, 1);
}

#[test]
fn a_trim_also_waits_for_an_eligible_leader_replica_that_has_restarted_uncleanly() {
    let mut cluster = with_eligible_leader_replica(|cluster| cluster.kill(2));
    cluster.pass(100);
    // A real restart would catch up at once.
    let leader = replica(&cluster, 0);
    let known = leader.current_state().unwrap();
    let (elr, last_known_elr) = (Vec::new(), vec![BrokerId(3)]);
    _ = leader.apply_state(PartitionState { partition_epoch: known.partition_epoch + 1, elr, last_known_elr, ..known });
    assert_eq!(try_to_delete_records(&mut cluster, 0, 1), ErrorCode::REQUEST_TIMED_OUT);
}
