//! Followers of a distant leader enlarge their fetches.

use protocol::{ErrorCode, messages::create_topics::CreateTopicsRequest, types::Offset};

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    requests::{led_by_each, only_produced, produce_request},
};

const BATCHES: i64 = 24;

/// The round trips of 70 ms in which a follower copies batches that each fill more than half of a default fetch.
fn round_trips(settings: &[(&'static str, &'static str)]) -> i64 {
    let mut cluster = Cluster::new(3, settings);
    cluster.until("a cluster of three", is_agreed);
    let request = CreateTopicsRequest { topics: vec![led_by_each()], timeout_ms: 1000, validate_only: false };
    assert_eq!(cluster.ask(0, 7, &request).topics[0].error_code, ErrorCode::NONE);
    cluster.pass(100);
    let controller = cluster.controller().unwrap();
    let (leader, follower) = ((controller + 1) % 3, (controller + 2) % 3);
    cluster.pause(follower, true);
    let request = produce_request(1, &[("t", leader as i32, batch(&[&"x".repeat(600_000)]))]);
    for _ in 0..BATCHES {
        assert_eq!(only_produced(cluster.ask(leader, 11, &request)).error_code, ErrorCode::NONE);
    }
    let topic = cluster.node(follower).replicas.topics.by_name("t").unwrap();
    let has_caught_up = |_: &i64| {
        // The two nodes take turns, so each message waits for half a round trip.
        for (running, paused) in [(follower, leader), (leader, follower)] {
            cluster.pause(paused, true);
            cluster.pause(running, false);
            cluster.pass(35);
        }
        topic.partition(leader as i32).unwrap().log_end() == Offset(BATCHES)
    };
    (1..100).find(has_caught_up).expect("the follower catches up")
}

#[test]
fn fetches_grow_unless_their_size_is_set() {
    let (adaptive, fixed) = (round_trips(&[]), round_trips(&[("replica.fetch.max.bytes", "1048576")]));
    assert!(fixed >= BATCHES && adaptive <= BATCHES / 2, "{adaptive} round trips, and {fixed} with a fixed size");
}
