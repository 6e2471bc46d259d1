//! What administrators do to a cluster that works: partitions get other brokers and leaders, features get other levels,
//! and a broker is removed for good.

use std::path::Path;

use broker::node::Node;
use metadata::MetadataVersion;
use protocol::{
    ErrorCode,
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        create_partitions::{CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic},
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        elect_leaders::{ElectLeadersRequest, TopicPartitions},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        list_partition_reassignments::ListPartitionReassignmentsRequest,
        remove_raft_voter::RemoveRaftVoterRequest,
        unregister_broker::UnregisterBrokerRequest,
        update_features::{FeatureUpdateKey, UpdateFeaturesRequest},
    },
    types::{BrokerId, Uuid},
};
use storage::disk::{Disk, read_file, write_file};

use crate::{
    batches::{batch, values},
    cluster::{Cluster, is_agreed},
    requests::{DIR, bytes, fetch_partition, fetch_request, only_fetched, only_produced, produce_request},
};

/// Three nodes, and the topic `t` of one partition on these brokers, the first one leading.
fn cluster(replicas: &[i32]) -> Cluster {
    cluster_with(replicas, &[])
}

fn cluster_with(replicas: &[i32], settings: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::new(3, settings);
    create(&mut cluster, replicas);
    cluster
}

fn create(cluster: &mut Cluster, replicas: &[i32]) {
    cluster.until("a cluster of three", is_agreed);
    let broker_ids = replicas.iter().copied().map(BrokerId).collect();
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }],
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    assert_eq!(cluster.ask(0, 7, &request).topics[0].error_code, ErrorCode::NONE);
    let leader = replicas[0] as usize - 1;
    cluster.until("a leader", |cluster| is_led_by(cluster, leader));
}

/// Whether a node leads the partition, as it knows itself.
fn is_led_by(cluster: &Cluster, at: usize) -> bool {
    let image = cluster.node(at).image();
    image.topics.by_name("t").is_some_and(|topic| topic.partitions[&0].leader == Some(cluster.node(at).broker_id))
}

/// The brokers of the partition, as a node knows them.
fn replicas(cluster: &Cluster, at: usize) -> Vec<i32> {
    let image = cluster.node(at).image();
    image.topics.by_name("t").expect("a topic").partitions[&0].replicas.iter().map(|broker| broker.0).collect()
}

/// Has the partition moved to these brokers, and does not wait for it.
fn reassign(cluster: &mut Cluster, replicas: &[i32]) {
    reassign_partition(cluster, 0, replicas);
}

fn reassign_partition(cluster: &mut Cluster, partition_index: i32, replicas: &[i32]) {
    let replicas = Some(replicas.iter().copied().map(BrokerId).collect());
    let partitions = vec![ReassignablePartition { partition_index, replicas }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..AlterPartitionReassignmentsRequest::default() };
    let answer = cluster.ask(1, 0, &request);
    assert_eq!(answer.responses[0].partitions[0].error_code, ErrorCode::NONE, "{answer:?}");
}

/// Sets a config of a topic (type 2) or a broker (type 4), as Kafka's tools do: at the broker that is concerned.
fn set(cluster: &mut Cluster, (kind, resource): (i8, &'static str), name: &'static str, value: &'static str) {
    let configs = vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resource = AlterConfigsResource { resource_type: kind, resource_name: resource.into(), configs };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let answer = cluster.ask(2, 1, &request);
    assert_eq!(answer.responses[0].error_code, ErrorCode::NONE, "{answer:?}");
}

/// Writes 80 KB into the partition, whose leader is the first node.
fn write_80_kb(cluster: &mut Cluster) {
    let value = "x".repeat(2000);
    for _ in 0..40 {
        let request = produce_request(1, &[("t", 0, batch(&[&value]))]);
        assert_eq!(only_produced(cluster.ask(0, 9, &request)).error_code, ErrorCode::NONE);
    }
}

/// How long it takes until the partition is on these brokers, and in sync on all of them.
fn seconds_until_in_sync(cluster: &mut Cluster, on: &[i32]) -> f64 {
    let begin = cluster.now.mono;
    cluster.until("the replicas are in sync", |cluster| {
        let image = cluster.node(0).image();
        let partition = &image.topics.by_name("t").expect("a topic").partitions[&0];
        let is_known = partition.replicas.iter().map(|broker| broker.0).eq(on.iter().copied());
        is_known && partition.isr.len() == on.len() && partition.adding_replicas.is_empty()
    });
    cluster.now.mono.since(begin).as_secs_f64()
}

#[test]
fn a_reassignment_goes_no_faster_than_the_limits_of_leader_and_follower_allow() {
    let mut cluster = cluster_with(&[1], &[("replica.fetch.max.bytes", "5000")]);
    write_80_kb(&mut cluster);
    let seconds_to = |cluster: &mut Cluster, to: &[i32]| {
        reassign(cluster, to);
        seconds_until_in_sync(cluster, to)
    };
    let unlimited = seconds_to(&mut cluster, &[1, 2]);
    assert!(unlimited < 1.0, "{unlimited} s");
    seconds_to(&mut cluster, &[1]);
    // 80 KB at 16 KB a second. The topic lists no replicas.
    set(&mut cluster, (4, "1"), "leader.replication.throttled.rate", "16000");
    let by_leader = seconds_to(&mut cluster, &[1, 2]);
    assert!((4.0..8.0).contains(&by_leader), "{by_leader} s");
    set(&mut cluster, (4, "1"), "leader.replication.throttled.rate", "16000000");
    set(&mut cluster, (4, "3"), "follower.replication.throttled.rate", "16000");
    let by_follower = seconds_to(&mut cluster, &[1, 3]);
    assert!((4.0..8.0).contains(&by_follower), "{by_follower} s");
}

#[test]
fn the_first_fetch_of_many_small_partitions_does_not_exceed_the_limit() {
    const COUNT: i32 = 8;
    let mut cluster = cluster(&[1]);
    let assignments = Some((1..COUNT).map(|_| CreatePartitionsAssignment { broker_ids: vec![BrokerId(1)] }).collect());
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: COUNT, assignments }];
    let more = CreatePartitionsRequest { topics, timeout_ms: 10_000, validate_only: false };
    assert_eq!(cluster.ask(0, 3, &more).results[0].error_code, ErrorCode::NONE);
    set(&mut cluster, (4, ""), "leader.replication.throttled.rate", "16000");
    cluster.pass(100);
    for index in 0..COUNT {
        let request = produce_request(1, &[("t", index, batch(&[&"x".repeat(8000)]))]);
        assert_eq!(only_produced(cluster.ask(0, 9, &request)).error_code, ErrorCode::NONE);
    }
    cluster.blocked = Some((BrokerId(2), "fetcher"));
    (0..COUNT).for_each(|index| reassign_partition(&mut cluster, index, &[1, 2]));
    cluster.pass(100);
    cluster.blocked = None;
    let begin = cluster.now.mono;
    cluster.until("the replicas are in sync", |cluster| {
        let image = cluster.node(0).image();
        image.topics.by_name("t").expect("a topic").partitions.values().all(|partition| partition.isr.len() == 2)
    });
    // 64 KB at 16 KB a second.
    let seconds = cluster.now.mono.since(begin).as_secs_f64();
    assert!((3.0..6.0).contains(&seconds), "{seconds} s");
}

#[test]
fn producers_do_not_wait_for_a_new_replica_that_has_caught_up_and_is_limited() {
    let mut cluster = cluster_with(&[1], &[("replica.fetch.max.bytes", "5000")]);
    let broker_ids = vec![BrokerId(1)];
    let assignments = Some(vec![CreatePartitionsAssignment { broker_ids }]);
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 2, assignments }];
    let more = CreatePartitionsRequest { topics, timeout_ms: 10_000, validate_only: false };
    assert_eq!(cluster.ask(0, 3, &more).results[0].error_code, ErrorCode::NONE);
    write_80_kb(&mut cluster);
    set(&mut cluster, (4, ""), "leader.replication.throttled.rate", "16000");
    set(&mut cluster, (4, ""), "follower.replication.throttled.rate", "16000");
    reassign(&mut cluster, &[1, 2]);
    // The limit is used up by the first partition when the second one follows.
    (0..1000).for_each(|_| cluster.step());
    reassign_partition(&mut cluster, 1, &[1, 2]);
    let mut longest = 0;
    for _ in 0..200 {
        let begin = cluster.now.mono;
        let request = produce_request(-1, &[("t", 1, batch(&["x"]))]);
        assert_eq!(only_produced(cluster.ask(0, 9, &request)).error_code, ErrorCode::NONE);
        longest = cluster.now.mono.since(begin).as_millis().max(longest);
    }
    let image = cluster.node(0).image();
    let partitions = &image.topics.by_name("t").expect("a topic").partitions;
    assert_eq!([partitions[&0].isr.len(), partitions[&1].isr.len()], [1, 2], "the first one is still copied");
    assert!(longest < 100, "a producer waited {longest} ms");
}

#[test]
fn a_replica_that_returns_is_only_limited_if_its_topic_lists_it() {
    let mut cluster = cluster_with(&[1, 3], &[("replica.fetch.max.bytes", "5000")]);
    set(&mut cluster, (4, ""), "leader.replication.throttled.rate", "16000");
    set(&mut cluster, (4, ""), "follower.replication.throttled.rate", "16000");
    let seconds_to_return = |cluster: &mut Cluster| {
        cluster.kill(2);
        cluster.until("the replica is out of sync", |cluster| {
            cluster.node(0).image().topics.by_name("t").expect("a topic").partitions[&0].isr.len() == 1
        });
        write_80_kb(cluster);
        cluster.start(2);
        seconds_until_in_sync(cluster, &[1, 3])
    };
    let unlisted = seconds_to_return(&mut cluster);
    assert!(unlisted < 3.0, "{unlisted} s");
    for list in ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"] {
        let replica = if list.starts_with("leader") { "0:1" } else { "0:3" };
        set(&mut cluster, (2, "t"), list, replica);
        let listed = seconds_to_return(&mut cluster);
        assert!(listed > 4.0, "{list}: {listed} s");
        set(&mut cluster, (2, "t"), list, "");
    }
}

#[test]
fn configured_voters_can_be_changed_once_kraft_version_is_raised() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let remove = |cluster: &mut Cluster| {
        let voter_directory_id = cluster.node(2).replicas.dirs.metadata().id;
        cluster.ask(0, 0, &RemoveRaftVoterRequest { cluster_id: None, voter_id: 3, voter_directory_id }).error_code
    };
    assert_eq!(remove(&mut cluster), ErrorCode::UNSUPPORTED_VERSION);
    let raise = |cluster: &mut Cluster, level, upgrade_type| {
        let feature = FeatureUpdateKey {
            feature: "kraft.version".into(),
            max_version_level: level,
            upgrade_type,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![feature], ..UpdateFeaturesRequest::default() };
        cluster.ask(1, 2, &request).error_code
    };
    // Every voter has told the leader who it is after its first fetches.
    (0..100).for_each(|_| cluster.step());
    assert_eq!(raise(&mut cluster, 2, 1), ErrorCode::INVALID_UPDATE_VERSION);
    assert_eq!(raise(&mut cluster, 1, 1), ErrorCode::NONE);
    assert_eq!(raise(&mut cluster, 1, 1), ErrorCode::NONE, "it is there already");
    assert_eq!(raise(&mut cluster, 0, 2), ErrorCode::INVALID_UPDATE_VERSION, "there is no way back");
    cluster.until("all know", |cluster| cluster.running().all(|(_, node)| node.quorum.kraft_version() == 1));
    assert_eq!(remove(&mut cluster), ErrorCode::NONE);
    for at in 0..3 {
        cluster.kill(at);
        cluster.start(at);
    }
    cluster.until("three nodes again, of which two vote", is_agreed);
    assert_ne!(cluster.controller(), Some(2));
}

#[test]
fn a_controller_that_was_replaced_does_not_say_that_a_deleted_topic_exists() {
    // The followers give up after this time, and the leader after half as much again.
    let mut cluster = cluster_with(&[1, 2, 3], &[("controller.quorum.fetch.timeout.ms", "10000")]);
    let old = cluster.controller().expect("a controller");
    let others = (0..3).filter(|at| *at != old).collect::<Vec<_>>();
    others.iter().for_each(|other| cluster.cut(old, *other, true));
    let successor = |cluster: &Cluster| others.iter().copied().find(|at| cluster.node(*at).quorum.status().is_active);
    cluster.until("another controller", |cluster| successor(cluster).is_some());
    let topics = vec![DeleteTopicState { name: Some("t".into()), ..Default::default() }];
    let delete = DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() };
    let new = successor(&cluster).expect("another controller");
    assert_eq!(cluster.ask(new, 6, &delete).responses[0].error_code, ErrorCode::NONE);

    assert!(cluster.node(old).quorum.status().is_active, "it has not noticed yet");
    let topic = CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let asked = cluster.begin(old, 7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    cluster.pass(10);
    others.iter().for_each(|other| cluster.cut(old, *other, false));
    assert_eq!(cluster.finish(asked).topics[0].error_code, ErrorCode::NONE);
}

#[test]
fn a_partition_moves_to_other_brokers_with_all_its_records() {
    let mut cluster = cluster(&[1, 2]);
    for value in ["a", "b", "c"] {
        let request = produce_request(-1, &[("t", 0, batch(&[value]))]);
        assert_eq!(only_produced(cluster.ask(0, 9, &request)).error_code, ErrorCode::NONE);
    }
    reassign(&mut cluster, &[3, 2]);
    cluster.until("the partition has moved", |cluster| (0..3).all(|at| replicas(cluster, at) == [3, 2]));
    let ongoing = cluster.ask(1, 0, &ListPartitionReassignmentsRequest { topics: None, timeout_ms: 1000 });
    assert_eq!(ongoing.topics, []);
    cluster.until("the old leader has removed its log", |cluster| {
        let names = cluster.members[0].disk.list(Path::new(DIR)).expect("its directory");
        !names.iter().any(|entry| entry.name == "t-0")
    });
    let leader = (0..3).find(|at| is_led_by(&cluster, *at)).expect("somebody leads");
    assert_ne!(leader, 0);
    let fetched = cluster.ask(leader, 12, &fetch_request(&[("t", &[fetch_partition(0, 0)])]));
    assert_eq!(values(&bytes(&only_fetched(fetched))), ["a", "b", "c"]);
}

#[test]
fn a_dead_broker_is_removed_for_good_and_its_partitions_stay() {
    let mut cluster = cluster(&[2, 3]);
    cluster.kill(1);
    cluster.until("another one leads", |cluster| is_led_by(cluster, 2));
    let removed = cluster.ask(0, 0, &UnregisterBrokerRequest { broker_id: BrokerId(2) });
    assert_eq!(removed.error_code, ErrorCode::NONE);
    cluster.until("everybody knows", |cluster| {
        cluster.running().all(|(_, node)| node.image().cluster.broker(BrokerId(2)).is_none())
    });
    assert_eq!(replicas(&cluster, 0), [2, 3], "until they are reassigned");
    let again = cluster.ask(0, 0, &UnregisterBrokerRequest { broker_id: BrokerId(2) });
    assert_eq!(again.error_code, ErrorCode::BROKER_ID_NOT_REGISTERED);
}

#[test]
fn a_partition_is_given_back_to_the_leader_that_it_should_have() {
    let mut cluster = cluster(&[1, 2]);
    cluster.kill(0);
    cluster.until("another one leads", |cluster| is_led_by(cluster, 1));
    cluster.start(0);
    cluster.until("three nodes again", is_agreed);
    cluster.until("both are in sync", |cluster| {
        let image = cluster.node(1).image();
        image.topics.by_name("t").is_some_and(|topic| topic.partitions[&0].isr.len() == 2)
    });
    assert!(is_led_by(&cluster, 1), "nobody has asked yet");
    let partitions = vec![TopicPartitions { topic: "t".into(), partitions: vec![0] }];
    let request = ElectLeadersRequest { topic_partitions: Some(partitions), ..ElectLeadersRequest::default() };
    for expected in [ErrorCode::NONE, ErrorCode::ELECTION_NOT_NEEDED] {
        let elected = cluster.ask(2, 2, &request);
        assert_eq!(elected.replica_election_results[0].partition_result[0].error_code, expected);
    }
    cluster.until("it is back", |cluster| is_led_by(cluster, 0));
}

#[test]
fn feature_levels_change_while_the_nodes_run() {
    let mut cluster = cluster(&[1, 2]);
    let level = |node: &Node| {
        let features = node.finalized_features();
        features.iter().find(|(name, _)| name == "share.version").map_or(0, |(_, level)| *level)
    };
    assert_eq!(level(cluster.node(0)), 1);
    let update = |max_version_level, upgrade_type| UpdateFeaturesRequest {
        feature_updates: vec![FeatureUpdateKey {
            feature: "share.version".into(),
            max_version_level,
            upgrade_type,
            ..FeatureUpdateKey::default()
        }],
        ..UpdateFeaturesRequest::default()
    };
    let refused = cluster.ask(1, 2, &update(9, 1));
    assert_eq!(refused.error_code, ErrorCode::INVALID_UPDATE_VERSION, "{refused:?}");
    assert_eq!(cluster.ask(1, 2, &update(0, 2)).error_code, ErrorCode::NONE);
    cluster.until("everybody knows", |cluster| cluster.running().all(|(_, node)| level(node) == 0));
}

#[test]
fn a_cluster_of_kafka_3_3_works_and_is_upgraded_while_it_runs() {
    let mut cluster = Cluster::of_level(MetadataVersion::MIN, 3, &[]);
    create(&mut cluster, &[1, 2]);
    cluster.kill(0);
    cluster.until("another one leads", |cluster| is_led_by(cluster, 1));
    cluster.start(0);
    cluster.until("three nodes again", is_agreed);
    for level in [8, 13, 15, 17, 30] {
        let feature_updates = vec![FeatureUpdateKey {
            feature: MetadataVersion::FEATURE.into(),
            max_version_level: level,
            upgrade_type: 1,
            ..FeatureUpdateKey::default()
        }];
        let update = UpdateFeaturesRequest { feature_updates, ..UpdateFeaturesRequest::default() };
        let mut steps = 0;
        while cluster.ask(1, 2, &update).error_code != ErrorCode::NONE {
            cluster.step();
            steps += 1;
            assert!(steps < 1000, "the controllers do not register");
        }
        let request = produce_request(-1, &[("t", 0, batch(&["a"]))]);
        assert_eq!(only_produced(cluster.ask(1, 9, &request)).error_code, ErrorCode::NONE);
    }
    cluster.until("everybody knows what the old levels had no place for", |cluster| {
        cluster.running().all(|(_, node)| {
            let image = node.image();
            let partition = &image.topics.by_name("t").expect("a topic").partitions[&0];
            image.cluster.controllers.len() == 3
                && image.cluster.brokers.values().all(|broker| broker.log_dirs.len() == 1)
                && partition.directories.iter().all(|dir| *dir != Uuid::ZERO)
                && partition.directories.len() == 2
        })
    });
}

#[test]
fn a_replica_that_is_moved_back_begins_empty_although_a_power_cut_has_hidden_its_deletion() {
    let mut cluster = cluster_with(&[1, 2], &[("milena.durability", "power-loss")]);
    write_80_kb(&mut cluster);
    let manifest = Path::new(DIR).join("milena.manifest");
    let read = |cluster: &Cluster| read_file(&cluster.members[1].disk, &manifest, 1 << 20).expect("a manifest");
    cluster.until("the replica is on the disk", |cluster| String::from_utf8_lossy(&read(cluster)).contains("= t 0"));
    let before = read(&cluster);
    reassign(&mut cluster, &[1, 3]);
    cluster.until("the replica is deleted", |cluster| read(cluster) != before);
    cluster.kill(1);
    write_file(&cluster.members[1].disk, &manifest, &before).expect("the last line is lost");
    cluster.start(1);
    cluster.until("a cluster of three", is_agreed);
    reassign(&mut cluster, &[1, 2]);
    seconds_until_in_sync(&mut cluster, &[1, 2]);
}

#[test]
fn a_replica_whose_files_are_gone_begins_empty_only_while_another_one_has_the_records() {
    for keeps_directory in [false, true] {
        // Two of five voters may be away.
        let mut cluster = Cluster::new(5, &[]);
        create(&mut cluster, &[1, 2]);
        write_80_kb(&mut cluster);
        let end = |cluster: &Cluster| {
            let partition = cluster.node(1).replicas.topics.by_name("t")?.partition(0).cloned()?;
            partition.open().then(|| partition.log_end().0)
        };
        cluster.until("the follower has all records", |cluster| end(cluster) == Some(40));
        let (disk, dir) = (cluster.members[1].disk.clone(), Path::new(DIR).join("t-0"));
        let lose_files = || {
            for file in disk.list(&dir).expect("a directory") {
                disk.unlink(&dir.join(file.name)).expect("a file");
            }
            if !keeps_directory {
                disk.remove_dir(&dir).expect("it is empty");
            }
        };
        cluster.stop(1);
        lose_files();
        cluster.start(1);
        cluster.until("the follower has all records again", |cluster| end(cluster) == Some(40));
        seconds_until_in_sync(&mut cluster, &[1, 2]);

        // Now the same happens while the leader is away.
        cluster.stop(1);
        cluster.stop(0);
        lose_files();
        cluster.start(1);
        cluster.until("the follower is up", |cluster| cluster.node(1).is_up());
        assert_eq!(end(&cluster), None, "an empty log could be elected");
        cluster.start(0);
        cluster.until("the follower has all records again", |cluster| end(cluster) == Some(40));
    }
}
