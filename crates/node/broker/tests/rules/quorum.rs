//! What the metadata quorum does for a cluster while a machine of its own is silent, or has no room on its disk.

use std::{
    path::Path,
    task::{Poll, Waker},
};

use broker::dispatch::dispatch;
use protocol::{
    ErrorCode, api,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        fetch::{FetchPartition, FetchRequest, FetchTopic, ReplicaState},
    },
    types::{BrokerId, LeaderEpoch, Uuid},
};
use server_common::{Destination, Peer, ResponseAction};
use storage::disk::Disk;

use crate::{
    cluster::{Cluster, is_agreed},
    node::TestNode,
    requests::DIR,
};

/// Without a reserve, so that a full disk is full, and with short sessions.
const NO_RESERVE: [(&str, &str); 3] = [
    ("milena.disk.reserve.bytes", "0"),
    ("broker.session.timeout.ms", "1000"),
    ("broker.heartbeat.interval.ms", "200"),
];

/// More than such a session.
const LONG_MS: u64 = 1500;

fn pass(cluster: &mut Cluster, ms: u64) {
    (0..ms).for_each(|_| cluster.step());
}

/// Makes a topic of a hundred partitions: 10 KB of metadata.
pub(crate) fn make(cluster: &mut Cluster, at: usize, name: &str) -> ErrorCode {
    cluster.ask(at, 7, &topic_of_hundred(name)).topics[0].error_code
}

fn topic_of_hundred(name: &str) -> CreateTopicsRequest<'static> {
    let topic = CreatableTopic {
        name: name.to_owned().into(),
        num_partitions: 100,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() }
}

/// Begins to make such a topic, which takes about a hundred records.
fn begin_to_make(cluster: &mut Cluster, at: usize, name: &str) {
    cluster.begin(at, 7, &topic_of_hundred(name));
}

fn fill(cluster: &Cluster, at: usize) {
    let disk = &cluster.members[at].disk;
    let (free, total) = disk.space(Path::new(DIR)).expect("a disk");
    disk.set_capacity(total - free);
}

fn knows(cluster: &Cluster, at: usize, topic: &str) -> bool {
    cluster.node(at).image().topics.by_name(topic).is_some()
}

#[test]
fn brokers_find_the_next_controller_when_the_machine_of_the_last_one_is_silent() {
    let mut cluster = Cluster::of_single_roles();
    cluster.until("controllers and brokers", is_agreed);
    let first = cluster.controller().expect("there is one");
    cluster.pause(first, true);
    let silent_since = cluster.now.mono;
    let next = |cluster: &Cluster| {
        let mut others = (0..3).filter(|at| *at != first);
        others.find(|at| cluster.node(*at).quorum.status().is_active).map(|at| cluster.members[at].id)
    };
    cluster.until("brokers that follow another controller", |cluster| {
        next(cluster).is_some() && [3, 4].iter().all(|at| cluster.node(*at).quorum.leader() == next(cluster))
    });
    let after = cluster.now.mono.since(silent_since).as_millis();
    assert!(after < 7000, "it took {after} ms, and their sessions end after 9000");
    assert_eq!(make(&mut cluster, 3, "t"), ErrorCode::NONE);
}

#[test]
fn a_node_without_room_for_metadata_stays_a_broker_votes_and_catches_up_later() {
    let mut cluster = Cluster::new(3, &NO_RESERVE);
    cluster.until("a cluster of three", is_agreed);
    let first = cluster.controller().expect("there is one");
    let (full, other) = ((first + 1) % 3, (first + 2) % 3);
    fill(&cluster, full);
    let mut count = 0;
    loop {
        count += 1;
        assert_eq!(make(&mut cluster, other, &format!("t{count}")), ErrorCode::NONE);
        pass(&mut cluster, 100);
        if !knows(&cluster, full, &format!("t{count}")) {
            break;
        }
        assert!(count < 200, "the disk is full at some time");
    }
    pass(&mut cluster, LONG_MS);
    assert_eq!(cluster.node(full).trouble(), None);
    assert!(cluster.node(first).image().cluster.is_active(cluster.members[full].id), "it was fenced");

    // The others need its vote.
    cluster.kill(first);
    cluster.until("another controller", |cluster| cluster.controller() == Some(other));
    cluster.start(first);
    pass(&mut cluster, 100);
    assert_eq!(cluster.node(full).trouble(), None);

    cluster.members[full].disk.set_capacity(u64::MAX);
    cluster.until("everybody knows everything", |cluster| {
        is_agreed(cluster) && (0..3).all(|at| knows(cluster, at, &format!("t{count}")))
    });
}

#[test]
fn a_controller_without_room_has_another_one_decide() {
    let mut cluster = Cluster::new(3, &NO_RESERVE);
    cluster.until("a cluster of three", is_agreed);
    let first = cluster.controller().expect("there is one");
    fill(&cluster, first);
    let mut count = 0;
    while cluster.controller() == Some(first) {
        count += 1;
        assert_eq!(make(&mut cluster, (first + 1) % 3, &format!("t{count}")), ErrorCode::NONE);
        assert!(count < 200, "the disk is full at some time");
    }
    cluster.until("another controller", |cluster| cluster.controller().is_some());
    pass(&mut cluster, LONG_MS);
    assert!(cluster.controller().is_some_and(|at| at != first));
    assert_eq!(cluster.node(first).trouble(), None);
}

#[test]
fn a_broker_does_not_continue_its_log_with_that_of_controllers_that_have_begun_again() {
    for is_restarted in [true, false] {
        let mut cluster = Cluster::of_single_roles();
        cluster.until("controllers and brokers", is_agreed);
        assert_eq!(make(&mut cluster, 3, "old"), ErrorCode::NONE);
        cluster.until("all nodes have the topic", is_agreed);
        let epoch = cluster.node(3).quorum.status().epoch;
        (0..3).for_each(|at| cluster.cut(3, at, true));
        [0, 1, 2, 4].into_iter().for_each(|at| cluster.kill(at));
        cluster.pause(3, true);
        for at in [0, 1, 2, 4] {
            cluster.replace_disk(at);
            cluster.start(at);
        }
        cluster.until("a new cluster", |cluster| cluster.node(4).is_up());
        for name in ["a", "b"] {
            assert_eq!(make(&mut cluster, 4, name), ErrorCode::NONE);
        }
        let new = cluster.node(4).quorum.status();
        assert!(new.epoch == epoch && new.log_end > cluster.node(3).quorum.status().log_end, "raft sees no difference");
        cluster.pause(3, false);
        if is_restarted {
            cluster.kill(3);
            cluster.start(3);
        }
        pass(&mut cluster, LONG_MS);
        (0..3).for_each(|at| cluster.cut(3, at, false));
        let trouble = cluster.until_trouble(3);
        assert!(trouble.contains("have different records at offset"), "{trouble}");
    }
}

#[test]
fn a_broker_says_that_controllers_that_have_begun_again_are_in_an_earlier_epoch() {
    let mut cluster = Cluster::of_single_roles();
    for _ in 0..3 {
        cluster.until("controllers and brokers", is_agreed);
        let leader = cluster.controller().expect("there is one");
        cluster.reconfigure(leader, |_| ());
    }
    cluster.until("controllers and brokers", is_agreed);
    (0..5).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.replace_disk(at));
    (0..4).for_each(|at| cluster.start(at));
    cluster.until("a new quorum", |cluster| cluster.controller().is_some());
    cluster.pass(10_000);
    let said = cluster.node(3).still_missing();
    assert!(said.contains("is in an earlier epoch than this node"), "{said}");
}

#[test]
fn a_node_that_starts_without_room_waits_for_some() {
    let mut cluster = Cluster::new(3, &NO_RESERVE);
    cluster.until("a cluster of three", is_agreed);
    let full = (cluster.controller().expect("there is one") + 1) % 3;
    cluster.kill(full);
    fill(&cluster, full);
    cluster.start(full);
    pass(&mut cluster, 2 * LONG_MS);
    assert_eq!(cluster.node(full).trouble(), None);
    assert!(cluster.node(full).metadata_cache.is_loaded(), "as the active controller, it would refuse the brokers");
    assert!(cluster.node(full).still_missing().contains("is full"), "{}", cluster.node(full).still_missing());
    cluster.members[full].disk.set_capacity(u64::MAX);
    cluster.until("a cluster of three", is_agreed);
}

#[test]
fn a_node_without_room_says_so_while_it_finds_no_controller() {
    let mut cluster = Cluster::new(3, &NO_RESERVE);
    cluster.until("a cluster of three", is_agreed);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start(0);
    pass(&mut cluster, 4 * LONG_MS);
    fill(&cluster, 0);
    let said = cluster.node(0).still_missing();
    assert!(said.contains("active controller") && said.contains("is full"), "{said}");
}

/// Only a node that is up deletes segments, so it must not wait for more room than its start takes.
#[test]
fn a_node_starts_as_soon_as_its_files_fit() {
    let mut cluster = Cluster::new(3, &NO_RESERVE);
    cluster.until("a cluster of three", is_agreed);
    let full = (cluster.controller().expect("there is one") + 1) % 3;
    assert_eq!(make(&mut cluster, (full + 1) % 3, "many"), ErrorCode::NONE);
    pass(&mut cluster, LONG_MS);
    cluster.kill(full);
    pass(&mut cluster, LONG_MS);
    fill(&cluster, full);
    cluster.start(full);
    let (_, capacity) = cluster.members[full].disk.space(Path::new(DIR)).expect("a disk");
    // Each step lets another write of the start fail.
    let started = (0..16_000).step_by(500).find(|more| {
        cluster.members[full].disk.set_capacity(capacity + more);
        pass(&mut cluster, 600);
        assert_eq!(cluster.node(full).trouble(), None);
        cluster.node(full).is_up()
    });
    assert!(started.is_some_and(|more| more > 0), "{started:?}: {}", cluster.node(full).still_missing());
    cluster.members[full].disk.set_capacity(u64::MAX);
    cluster.until("a cluster of three", is_agreed);
}

#[test]
fn a_former_leader_without_room_keeps_its_uncommitted_records_until_there_is_some() {
    let snapshots = [("metadata.log.max.record.bytes.between.snapshots", "1"), ("metadata.max.retention.bytes", "1")];
    for more in [&[][..], &snapshots] {
        let mut cluster = Cluster::new(3, &[&NO_RESERVE[..], more].concat());
        cluster.until("a cluster of three", is_agreed);
        let first = cluster.controller().expect("there is one");
        let others = [(first + 1) % 3, (first + 2) % 3];
        others.iter().for_each(|other| cluster.cut(first, *other, true));
        begin_to_make(&mut cluster, first, "never");
        pass(&mut cluster, 100);
        let is_active = |cluster: &Cluster, at: &usize| cluster.node(*at).quorum.status().is_active;
        cluster.until("another controller", |cluster| others.iter().any(|at| is_active(cluster, at)));
        pass(&mut cluster, LONG_MS);
        assert_eq!(make(&mut cluster, others[0], "later"), ErrorCode::NONE);
        pass(&mut cluster, LONG_MS);
        let dir = Path::new(DIR).join("__cluster_metadata-0");
        cluster.members[first].disk.unlink(&dir.join("milena.spare")).expect("there is one");
        cluster.members[first].disk.set_capacity(0);
        others.iter().for_each(|other| cluster.cut(first, *other, false));
        pass(&mut cluster, 4 * LONG_MS);
        assert_eq!(cluster.node(first).trouble(), None);
        assert!(!knows(&cluster, first, "later"));
        cluster.members[first].disk.set_capacity(u64::MAX);
        cluster.until("the same metadata", |cluster| is_agreed(cluster) && knows(cluster, first, "later"));
    }
}

/// It led, and has more records than the others that were never committed: a snapshot of theirs ends in the middle of
/// its log.
#[test]
fn a_voter_starts_again_wherever_it_was_killed_while_it_took_over_a_snapshot() {
    let settings = [("metadata.log.max.record.bytes.between.snapshots", "1"), ("metadata.max.retention.bytes", "1")];
    let mut cluster = Cluster::new(3, &settings);
    cluster.until("a cluster of three", is_agreed);
    let first = cluster.controller().expect("there is one");
    let others = [(first + 1) % 3, (first + 2) % 3];
    others.iter().for_each(|&other| cluster.cut(first, other, true));
    (0..3).for_each(|count| begin_to_make(&mut cluster, first, &format!("never{count}")));
    let status = |cluster: &Cluster, at: usize| cluster.node(at).quorum.status();
    pass(&mut cluster, 100);
    let end = status(&cluster, first).log_end;
    cluster.until("another controller", |cluster| cluster.controller().is_some_and(|at| at != first));
    let next = cluster.controller().expect("there is one");
    let began_at = status(&cluster, next).log_end;
    assert_eq!(make(&mut cluster, next, "t"), ErrorCode::NONE);
    pass(&mut cluster, 100);
    let snapshot_end = status(&cluster, next).log_start;
    assert!(began_at < snapshot_end && snapshot_end < end, "{began_at} < {snapshot_end} < {end}");

    cluster.members[first].disk.keep_history();
    others.iter().for_each(|&other| cluster.cut(first, other, false));
    cluster.until("it has what the others have", |cluster| is_agreed(cluster) && knows(cluster, first, "t"));
    let disks = cluster.members[first].disk.take_history();
    for disk in disks {
        cluster.kill(first);
        disk.kill();
        cluster.members[first].disk = disk;
        cluster.start(first);
    }
    cluster.until("three nodes again", |cluster| is_agreed(cluster) && knows(cluster, first, "t"));
}

#[test]
fn controllers_reach_each_other_on_the_first_of_controller_listener_names_wherever_it_is_among_the_listeners() {
    let node = TestNode::with(&[
        ("listeners", "PLAINTEXT://127.0.0.1:9092,LOCAL://127.0.0.1:9094,CONTROLLER://127.0.0.1:9093"),
        ("controller.listener.names", "CONTROLLER,LOCAL"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,LOCAL:PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ]);
    let (node, id) = (&node.node, node.node.broker_id);
    assert_eq!(node.address_of(Destination::Quorum(id)), Some(("127.0.0.1".to_owned(), 9093)));
}

/// Many may wait for the same large batch.
#[test]
fn what_replicas_get_of_new_metadata_comes_from_the_file_and_takes_no_memory() {
    let node = TestNode::new();
    let epochs = (LeaderEpoch(1), LeaderEpoch(0));
    let partition =
        FetchPartition { current_leader_epoch: epochs.0, last_fetched_epoch: epochs.1, ..FetchPartition::default() };
    let topic = FetchTopic { topic_id: Uuid::ONE, partitions: vec![partition], ..FetchTopic::default() };
    let request = FetchRequest {
        replica_state: ReplicaState { replica_id: BrokerId(2), ..ReplicaState::default() },
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let frame = api::request_frame(&request, 17, 0, None).expect("a request");
    let peer = Peer::new(([127, 0, 0, 1], 50_000).into(), "CONTROLLER".into(), true);
    let ResponseAction::Delay(mut pending) = dispatch(&node.node, &peer, &frame[api::FRAME_SIZE_LEN..], node.now())
    else {
        panic!("it comes from the quorum")
    };
    let Poll::Ready(Ok(response)) = pending.poll(node.now(), Waker::noop()) else { panic!("there are records") };
    let [(_, range)] = &response.ranges[..] else { panic!("the answer has {} bytes of its own", response.bytes.len()) };
    assert!(range.len > 100 && response.bytes.len() < 200, "{response:?}");
}

#[test]
fn a_node_without_room_for_metadata_gets_nothing_new_to_lead_and_holds_up_nobody_who_stops() {
    let mut cluster = Cluster::new(5, &NO_RESERVE);
    cluster.until("a cluster of five", is_agreed);
    let first = cluster.controller().expect("there is one");
    let [full, other] = [1, 2].map(|next| (first + next) % 5);
    fill(&cluster, full);
    let mut count = 0;
    while count == 0 || knows(&cluster, full, &format!("t{count}")) {
        count += 1;
        assert_eq!(make(&mut cluster, other, &format!("t{count}")), ErrorCode::NONE);
        pass(&mut cluster, 100);
        assert!(count < 200, "the disk is full at some time");
    }
    pass(&mut cluster, LONG_MS);
    assert_eq!(make(&mut cluster, other, "new"), ErrorCode::NONE);
    let image = cluster.node(first).image();
    let id = cluster.members[full].id;
    let leads = |topic: &str| {
        let topic = image.topics.by_name(topic).expect("it was made");
        topic.partitions.values().filter(|partition| partition.leader == Some(id)).count()
    };
    assert_eq!(leads("new"), 0);
    assert!(leads("t1") > 0, "nobody else has these");
    let ms = cluster.stop(other);
    assert!(ms < 1000, "it took {ms} ms to stop");
}
