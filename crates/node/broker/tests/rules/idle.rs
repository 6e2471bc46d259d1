//! Background work is proportional to what changes, not to what a node holds, and still misses nothing.

use std::sync::Arc;

use protocol::{ErrorCode, sorted::SortedMap, visits};
use replica_manager::Task;
use storage::Disk;

use crate::{
    batches::{batch, keyed, sequenced},
    cluster::{Cluster, is_agreed},
    following,
    log_dirs::TWO,
    node::TestNode,
    requests::produce_request,
    topics::{delete, delete_records},
};

/// Each batch gets its own segment.
const TINY: (&str, &str) = ("internal.segment.bytes", "1");

/// Every periodic task runs at least once in this time.
const ROUND_SECONDS: u64 = 20;
const INTERVALS: &[(&str, &str)] =
    &[("log.retention.check.interval.ms", "10000"), ("log.flush.offset.checkpoint.interval.ms", "10000")];

fn run(node: &TestNode, seconds: u64) {
    (0..seconds).for_each(|_| node.pass_ms(1000));
}

/// The entries that each kind of worker visits, and their disk writes, once the node has settled. The check of the
/// files has a budget, which a small node does not use up, so it has its own test.
fn idle_work(node: &TestNode) -> (SortedMap<&'static str, usize>, u64) {
    // The search for hanging transactions visits all partitions a minute after the start, and then daily.
    run(node, 65);
    node.left_out.set("log-check");
    node.visited.take();
    let before = node.disk.changes();
    run(node, ROUND_SECONDS);
    // Unlike a real disk, the simulated one visits all files to compute its free space, which is checked every second.
    let by_disk = visits::count(|| _ = node.disk.space(&node.path(""))) * ROUND_SECONDS as usize;
    let mut visited = node.visited.take();
    let log_dir = visited.entry("log-dir").or_default();
    *log_dir = log_dir.saturating_sub(by_disk);
    (visited, node.disk.changes() - before)
}

/// A node with `count` partitions each of an empty, a written and a compacted topic, and as many segments in a fourth.
fn node_with(count: i32) -> TestNode {
    let node = TestNode::with(INTERVALS);
    node.topic("empty", count, &[]);
    node.topic("written", count, &[("flush.ms", "2000")]);
    node.topic("compacted", count, &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "86400000")]);
    node.topic("long", 1, &[TINY]);
    let written = (0..count).map(|index| ("written", index, sequenced(7, 0, 0, 1)));
    let compacted = (0..count).map(|index| ("compacted", index, keyed(&[(Some("key"), "value")])));
    let response = node.ask(11, &produce_request(-1, &written.chain(compacted).collect::<Vec<_>>()));
    let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    assert!(results.all(|result| result.error_code == ErrorCode::NONE));
    (0..count).for_each(|_| _ = node.produced("long", batch(&["value"])));
    node
}

#[test]
fn an_idle_node_does_no_more_work_with_ten_times_the_partitions_and_segments() {
    let [small, large] = [10, 100].map(|count| idle_work(&node_with(count)));
    let is_flat = large.0.iter().all(|(name, visited)| *visited <= small.0.get(name).copied().unwrap_or(0) + 10);
    assert!(is_flat && large.1 <= small.1, "{small:?}, {large:?}");
}

#[test]
fn an_idle_node_does_not_rewrite_checkpoints() {
    let node = node_with(3);
    run(&node, 2 * ROUND_SECONDS);
    node.disk.before_open("-offset-checkpoint", || panic!("a checkpoint is written"));
    run(&node, ROUND_SECONDS);
}

#[test]
fn idle_leaders_and_followers_are_not_scheduled() {
    let mut cluster = Cluster::new(3, &[INTERVALS, &[("replica.lag.time.max.ms", "8000")]].concat());
    cluster.until("a cluster of three", is_agreed);
    following::create(&mut cluster, 3, &[]);
    assert_eq!(following::produce(&mut cluster, 0, -1, &["value"]), ErrorCode::NONE);
    for _ in 0..ROUND_SECONDS + 5 {
        cluster.pass(1000);
        cluster.running().for_each(|(_, node)| assert!(node.replicas.missed_work(cluster.now).is_empty()));
    }
    for (at, node) in cluster.running() {
        for task in [Task::Flush, Task::Retention, Task::Isr, Task::FollowerCheck] {
            let scheduled = node.replicas.take_changed(task);
            assert!(scheduled.is_empty(), "{task:?} on node {at}: {scheduled:?}");
        }
    }
}

#[test]
fn the_check_of_the_files_has_a_fixed_budget_and_still_reaches_the_last_log() {
    let [small, large] = [200, 2000].map(|count| {
        let node = TestNode::new();
        node.topic("empty", count, &[]);
        node.topic("last", 1, &[]);
        node.produced("last", batch(&["value"]));
        run(&node, 3);
        let visited = visits::count(|| run(&node, 10));
        node.disk.set_denied(&node.path("last-0/00000000000000000000.log"), true);
        run(&node, 3 + count as u64 / 100);
        assert_eq!(node.node.replicas.log_check().faults.items.len(), 1, "{count}");
        node.disk.set_denied(&node.path("last-0/00000000000000000000.log"), false);
        run(&node, 1);
        assert_eq!(node.node.replicas.log_check().faults.items, [], "{count}");
        visited
    });
    assert!(large <= 2 * small, "{small}, {large}");
}

#[test]
fn time_alone_expires_producers_and_records_and_starts_compactions() {
    let node = TestNode::with(&[INTERVALS, &[("producer.id.expiration.ms", "50000")]].concat());
    let compact = ("cleanup.policy", "compact");
    node.topic("producer", 1, &[]);
    node.topic("old", 1, &[("retention.ms", "50000")]);
    node.topic("young", 1, &[TINY, compact, ("min.compaction.lag.ms", "50000")]);
    node.topic("overdue", 1, &[TINY, compact, ("max.compaction.lag.ms", "50000"), ("min.cleanable.dirty.ratio", "1")]);
    node.produced("producer", sequenced(7, 0, 0, 1));
    node.produced("old", batch(&["value"]));
    for topic in ["young", "young", "young", "overdue", "overdue", "overdue"] {
        node.produced(topic, keyed(&[(Some("key"), "value")]));
    }
    let producer = Arc::clone(node.node.replicas.topics.by_name("producer").unwrap().partition(0).unwrap());
    // With the time of the start, this call does not expire the producer itself.
    let start = node.now();
    let state = || {
        let records = ["young", "overdue"].map(|topic| node.all_values(topic, 0).len());
        (producer.producers(start).len(), node.list_offset(4, "old", -2).offset.0, records)
    };
    run(&node, 5);
    assert_eq!(state(), (1, 0, [3, 3]));
    for _ in 0..80 {
        run(&node, 1);
        node.assert_no_missed_work();
    }
    assert_eq!(state(), (0, 1, [2, 2]));
}

#[test]
fn a_full_sweep_finds_nothing_that_the_tasks_have_missed() {
    let mut node = TestNode::with(&[TWO, INTERVALS].concat());
    node.topic("deleted", 2, &[TINY, ("retention.ms", "30000"), ("milena.durability", "process-crash")]);
    node.topic("compacted", 2, &[TINY, ("cleanup.policy", "compact")]);
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..200 {
        let (topic, index) = (["deleted", "compacted"][random.usize(..2)], random.i32(0..2));
        match random.u8(..20) {
            0 => node = node.kill(),
            1 => _ = delete_records(&node, "deleted", index, -1),
            2..8 => _ = node.produce_at(11, topic, index, keyed(&[(Some("key"), "value")])),
            8..10 => _ = node.fetch_from(topic, index, 0),
            _ => node.pass_ms(random.u64(..8000)),
        }
        node.assert_no_missed_work();
    }
}

#[test]
fn a_deleted_partition_is_freed() {
    let node = node_with(3);
    run(&node, ROUND_SECONDS);
    let partitions: Vec<_> = node.node.replicas.topics.all_partitions().iter().map(Arc::downgrade).collect();
    ["empty", "written", "compacted", "long"].into_iter().for_each(|topic| delete(&node, topic));
    run(&node, 1);
    assert!(partitions.iter().all(|partition| partition.upgrade().is_none()));
}
