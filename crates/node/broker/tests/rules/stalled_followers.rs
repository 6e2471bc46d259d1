//! Leaders report in-sync followers that have stopped fetching, and no others.

use protocol::{
    ErrorCode,
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        create_topics::CreateTopicsRequest,
        fetch::FetchRequest,
    },
    types::{BrokerId, TopicPartition},
};

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    requests::{fetch_request, led_by_each, only_produced, produce_request, set_configs},
};

/// Three brokers. The one at index `i` leads partition `i` of the topic `t`.
fn cluster(settings: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::new(3, settings);
    cluster.until("a cluster of three", is_agreed);
    let request = CreateTopicsRequest { topics: vec![led_by_each()], timeout_ms: 1000, validate_only: false };
    assert_eq!(cluster.ask(0, 7, &request).topics[0].error_code, ErrorCode::NONE);
    assert_no_stall(&mut cluster, 2);
    cluster
}

fn produce(cluster: &mut Cluster, leader: usize) {
    let request = produce_request(1, &[("t", leader as i32, batch(&["value"]))]);
    assert_eq!(only_produced(cluster.ask(leader, 11, &request)).error_code, ErrorCode::NONE);
}

fn stalled(cluster: &Cluster, leader: usize) -> Vec<(BrokerId, Vec<TopicPartition>)> {
    let all = cluster.node(leader).replicas.checks.stalled_followers();
    all.into_iter().map(|stalled| (stalled.follower, stalled.partitions.items)).collect()
}

#[track_caller]
fn assert_no_stall(cluster: &mut Cluster, seconds: u64) {
    for _ in 0..2 * seconds {
        cluster.pass(500);
        for (leader, _) in cluster.running() {
            assert_eq!(stalled(cluster, leader), [], "leader at index {leader}");
        }
    }
}

#[test]
fn a_network_partition_between_two_brokers_is_reported_within_five_seconds() {
    let mut cluster = cluster(&[]);
    let controller = cluster.controller().unwrap();
    let (busy, idle) = ((controller + 1) % 3, (controller + 2) % 3);
    cluster.cut(busy, idle, true);
    produce(&mut cluster, busy);
    cluster.pass(4500);
    for (leader, follower) in [(busy, idle), (idle, busy)] {
        let expected = (cluster.members[follower].id, vec![TopicPartition::new("t", leader as i32)]);
        assert_eq!(stalled(&cluster, leader), [expected]);
    }
    assert_eq!(stalled(&cluster, controller), []);
    cluster.cut(busy, idle, false);
    cluster.until("the followers fetch again", |cluster| (0..3).all(|leader| stalled(cluster, leader).is_empty()));
}

#[test]
fn a_follower_that_omits_a_partition_is_reported_once_it_lacks_records_and_until_it_leaves_the_isr() {
    let mut cluster = cluster(&[("replica.lag.time.max.ms", "8000")]);
    cluster.blocked = Some((BrokerId(2), "fetcher"));
    let keep_fetching = |cluster: &mut Cluster| {
        for _ in 0..9 {
            cluster.ask(0, 12, &FetchRequest { replica_id: BrokerId(2), max_wait_ms: 0, ..fetch_request(&[]) });
            cluster.pass(500);
        }
    };
    keep_fetching(&mut cluster);
    assert_eq!(stalled(&cluster, 0), []);
    produce(&mut cluster, 0);
    keep_fetching(&mut cluster);
    assert_eq!(stalled(&cluster, 0), [(BrokerId(2), vec![TopicPartition::new("t", 0)])]);
    cluster.until("the ISR shrinks", |cluster| stalled(cluster, 0).is_empty());
}

#[test]
fn idle_partitions_long_polls_and_new_leaders_are_not_stalls() {
    let long_polls = [("replica.fetch.wait.max.ms", "8000"), ("replica.fetch.min.bytes", "100000")];
    for settings in [&[][..], &long_polls] {
        let mut cluster = cluster(settings);
        assert_no_stall(&mut cluster, 9);
        produce(&mut cluster, 0);
        assert_no_stall(&mut cluster, 9);
        cluster.stop(0);
        assert_no_stall(&mut cluster, 5);
    }
}

#[test]
fn a_leader_that_was_paused_does_not_blame_its_followers() {
    let mut cluster = cluster(&[]);
    let leader = (cluster.controller().unwrap() + 1) % 3;
    cluster.pause(leader, true);
    cluster.pass(5000);
    cluster.pause(leader, false);
    for _ in 0..8 {
        cluster.pass(500);
        assert_eq!(stalled(&cluster, leader), []);
    }
}

#[test]
fn a_throttled_reassignment_is_not_a_stall() {
    let mut cluster = cluster(&[("replica.fetch.max.bytes", "1")]);
    let throttle = set_configs(4, "", &[("follower.replication.throttled.rate", "1")]);
    assert_eq!(cluster.ask(0, 1, &throttle).responses[0].error_code, ErrorCode::NONE);
    (0..10).for_each(|_| produce(&mut cluster, 0));
    for last in [2, 3] {
        let replicas = Some((1..=last).map(BrokerId).collect());
        let partitions = vec![ReassignablePartition { partition_index: 0, replicas }];
        let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
        let response = cluster.ask(0, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
        assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
        assert_no_stall(&mut cluster, 6);
    }
    let image = cluster.node(0).image();
    assert_eq!(image.topics.by_name("t").unwrap().partitions.get(&0).unwrap().adding_replicas, [BrokerId(3)]);
}
