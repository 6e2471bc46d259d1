//! Replication costs in proportion to what changed, and a follower writes for many leaders at once.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use broker::{node::Node, work::Step};
use metadata::Delta;
use protocol::{
    ErrorCode,
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
    },
    types::{BrokerId, Now},
    visits,
};
use storage::disk::FaultDisk;

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    requests::{only_produced, produce_request, set_configs},
};

fn cluster(brokers: i32, settings: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::new(brokers, settings);
    cluster.until("all brokers are active", is_agreed);
    cluster
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

/// Creates a topic with one partition for each list of replicas.
pub(crate) fn create(cluster: &mut Cluster, name: &'static str, replicas: &[Vec<i32>]) {
    let assignments = (0..).zip(replicas);
    let assignments = assignments
        .map(|(partition_index, brokers)| CreatableReplicaAssignment { partition_index, broker_ids: ids(brokers) });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: false };
    assert_eq!(cluster.ask(0, 7, &request).topics[0].error_code, ErrorCode::NONE);
    cluster.until("all brokers know the topic", |cluster| {
        cluster.running().all(|(_, node)| node.replicas.topics.by_name(name).is_some())
    });
}

pub(crate) fn reassign(cluster: &mut Cluster, name: &'static str, replicas: &[Vec<i32>]) {
    let partitions = (0..).zip(replicas);
    let partitions = partitions
        .map(|(partition_index, brokers)| ReassignablePartition { partition_index, replicas: Some(ids(brokers)) });
    let topics = vec![ReassignableTopic { name: name.into(), partitions: partitions.collect() }];
    let response = cluster.ask(0, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    assert!(response.responses[0].partitions.iter().all(|partition| partition.error_code == ErrorCode::NONE));
}

/// Produces one record to each partition of a topic with these replicas.
fn produce(cluster: &mut Cluster, name: &'static str, replicas: &[Vec<i32>], acks: i16) {
    for (index, brokers) in (0..).zip(replicas) {
        let request = produce_request(acks, &[(name, index, batch(&["value"]))]);
        assert_eq!(only_produced(cluster.ask(brokers[0] as usize - 1, 11, &request)).error_code, ErrorCode::NONE);
    }
}

fn run_fetcher(node: &Node, now: Now) {
    while replica_manager::fetcher_step(&node.replicas, &node.outbox, node.controller_clients.lifecycle.epoch(), now)
        == Step::Again
    {}
}

#[derive(Default)]
struct HeldWrites {
    current: AtomicUsize,
    most: AtomicUsize,
}

/// Holds each write to topic `t` while another fetcher runs. Nested calls stand for the threads of a real node.
fn hold_writes(node: &Arc<Node>, disk: &FaultDisk, now: Now, held: &Arc<HeldWrites>) {
    let (node, same_disk, held) = (Arc::downgrade(node), disk.clone(), Arc::clone(held));
    disk.before_write("/t-", move || {
        let Some(node) = node.upgrade() else { return };
        held.most.fetch_max(held.current.fetch_add(1, Relaxed) + 1, Relaxed);
        hold_writes(&node, &same_disk, now, &held);
        run_fetcher(&node, now);
        held.current.fetch_sub(1, Relaxed);
    });
}

/// How many writes the last broker, whose fetchers are blocked, can have in progress for the records that it lacks.
fn concurrent_writes(cluster: &mut Cluster) -> usize {
    let follower = cluster.members.len() - 1;
    cluster.pass(5);
    let (node, held) = (cluster.node(follower), Arc::default());
    hold_writes(node, &cluster.members[follower].disk, cluster.now, &held);
    run_fetcher(node, cluster.now);
    let most = held.most.load(Relaxed);
    assert!(replica_manager::fetcher_workers(&node.replicas) > most, "a worker is left for small writes");
    most
}

/// Brokers, `num.replica.fetchers`, and the writes that the last broker can have in progress.
const WRITERS: [(i32, &str, usize); 2] = [(9, "1", 8), (3, "3", 6)];

/// One partition for each writer, spread over all fetchers of all brokers but the last.
fn spread(brokers: i32, writers: usize, follower: Option<i32>) -> Vec<Vec<i32>> {
    (0..writers as i32).map(|index| [index % (brokers - 1) + 1].into_iter().chain(follower).collect()).collect()
}

#[test]
fn busy_replicas_are_written_by_the_fetchers_of_all_leaders_at_once() {
    for (brokers, fetchers, writers) in WRITERS {
        // With so small a limit, a single record makes a replica busy.
        let mut cluster = cluster(brokers, &[("num.replica.fetchers", fetchers), ("replica.fetch.max.bytes", "1")]);
        let replicas = spread(brokers, writers, Some(brokers));
        create(&mut cluster, "t", &replicas);
        produce(&mut cluster, "t", &replicas, -1);
        cluster.pass(5);
        cluster.blocked = Some((BrokerId(brokers), "fetcher"));
        produce(&mut cluster, "t", &replicas, 1);
        assert_eq!(concurrent_writes(&mut cluster), writers, "{brokers} brokers");
    }
}

#[test]
fn reassignments_are_written_by_the_fetchers_of_all_leaders_at_once() {
    for (brokers, fetchers, writers) in WRITERS {
        let mut cluster = cluster(brokers, &[("num.replica.fetchers", fetchers)]);
        create(&mut cluster, "t", &spread(brokers, writers, None));
        produce(&mut cluster, "t", &spread(brokers, writers, None), -1);
        cluster.blocked = Some((BrokerId(brokers), "fetcher"));
        reassign(&mut cluster, "t", &spread(brokers, writers, Some(brokers)));
        cluster.pass(10);
        run_fetcher(cluster.node(brokers as usize - 1), cluster.now);
        assert_eq!(concurrent_writes(&mut cluster), writers, "{brokers} brokers");
    }
}

#[test]
fn a_write_that_hangs_does_not_delay_the_other_log_directories() {
    let mut cluster = cluster(2, &[("log.dirs", "/disk-0,/disk-1,/disk-2")]);
    let replicas = vec![vec![1, 2]; 6];
    create(&mut cluster, "t", &replicas);
    produce(&mut cluster, "t", &replicas, -1);
    cluster.pass(5);
    cluster.blocked = Some((BrokerId(2), "fetcher"));
    produce(&mut cluster, "t", &replicas, 1);
    assert_eq!(concurrent_writes(&mut cluster), 3);
}

#[test]
fn each_pair_of_log_directories_gets_its_own_link_within_the_connection_limits() {
    let limits = [
        (("max.connections.per.ip", "48"), 4),
        (("max.connections.per.ip", "24"), 2),
        (("max.connections.per.ip", "10"), 1),
        (("listener.name.plaintext.max.connections", "24"), 2),
    ];
    for (limit, links) in limits {
        let mut cluster = cluster(2, &[("log.dirs", "/disk-0,/disk-1"), limit]);
        // The leader's unreplicated partition shifts its placement, so that all four pairs of directories occur.
        create(&mut cluster, "first", &[vec![1, 2], vec![1, 2]]);
        create(&mut cluster, "unreplicated", &[vec![1]]);
        create(&mut cluster, "third", &[vec![1, 2]]);
        create(&mut cluster, "fourth", &[vec![1, 2]]);
        cluster.pass(2000);
        assert_eq!(cluster.node(1).replicas.fetchers.fetches().len(), links, "{limit:?}");
    }
}

/// Visited entries and allocated bytes.
fn cost(work: impl FnOnce()) -> [usize; 2] {
    let mut visited = 0;
    let allocated = allocation_counter::measure(|| visited = visits::count(work)).bytes_total;
    [visited, allocated as usize]
}

/// What operations cost on a leader and its follower, which share `idle` other partitions.
fn costs_beside(idle: usize) -> Vec<(&'static str, [usize; 2])> {
    let (mut cluster, both) = (cluster(3, &[]), [vec![1, 2]]);
    create(&mut cluster, "idle", &vec![vec![1, 2]; idle]);
    create(&mut cluster, "t", &both);
    cluster.pass(1100);
    let (leader, follower) = (Arc::clone(cluster.node(0)), Arc::clone(cluster.node(1)));
    let mut costs = Vec::new();

    // The cheapest of several runs is one without periodic work, which has tests of its own.
    let replicate = (0..5).map(|_| cost(|| produce(&mut cluster, "t", &both, -1))).min();
    costs.push(("replicate a record", replicate.unwrap()));
    let idle_round = |cluster: &mut Cluster| loop {
        let fetches = leader.metrics.follower_fetches.get();
        let cost = cost(|| cluster.step());
        if leader.metrics.follower_fetches.get() > fetches {
            return cost;
        }
    };
    costs.push(("an idle fetch", (0..3).map(|_| idle_round(&mut cluster)).min().unwrap()));

    let mut delta = Delta::default();
    delta.brokers_changed.insert(BrokerId(3));
    delta.partitions_changed.entry(leader.image().topics.id("t").unwrap()).or_default().insert(0);
    let apply = |node: &Node| {
        node.replicas.apply_role_changes(&delta, cluster.now);
        node.replicas.apply_assignment_changes(&delta, cluster.now);
        run_fetcher(node, cluster.now);
    };
    costs.push(("apply a change", cost(|| [&leader, &follower].into_iter().for_each(|node| apply(node)))));
    costs
}

#[test]
fn replication_does_not_visit_idle_partitions() {
    for ((what, small), (_, large)) in costs_beside(50).into_iter().zip(costs_beside(500)) {
        assert!(large[0] < small[0] + 200 && large[1] < small[1] + 2000, "{what}: {small:?} became {large:?}");
    }
}

#[test]
fn a_fetch_does_not_visit_throttled_partitions() {
    let visits_beside = |throttled: usize| {
        let mut cluster = cluster(2, &[("replica.fetch.max.bytes", "1")]);
        let (mut replicas, one) = (vec![vec![1]; throttled], [vec![1]]);
        let throttle = set_configs(4, "", &[("follower.replication.throttled.rate", "1")]);
        assert_eq!(cluster.ask(0, 1, &throttle).responses[0].error_code, ErrorCode::NONE);
        create(&mut cluster, "t", &replicas);
        (0..2).for_each(|_| produce(&mut cluster, "t", &replicas, 1));
        replicas.iter_mut().for_each(|brokers| brokers.push(2));
        reassign(&mut cluster, "t", &replicas);
        cluster.pass(100);
        create(&mut cluster, "other", &one);
        cluster.blocked = Some((BrokerId(2), "fetcher"));
        reassign(&mut cluster, "other", &[vec![1, 2]]);
        cluster.pass(10);
        visits::count(|| run_fetcher(cluster.node(1), cluster.now))
    };
    let (small, large) = (visits_beside(10), visits_beside(100));
    assert!(large <= 2 * small, "{small} became {large}");
}

#[test]
fn only_followers_that_lack_a_new_partition_are_called() {
    let mut cluster = cluster(3, &[]);
    create(&mut cluster, "old", &[vec![1, 2, 3]]);
    cluster.pass(1100);
    let fetches = |cluster: &Cluster, at: usize| -> u64 {
        cluster.node(at).replicas.fetchers.fetches().iter().map(|(_, count)| count).sum()
    };
    let (before, began) = ([1, 2].map(|at| fetches(&cluster, at)), cluster.now.mono);
    cluster.blocked = Some((BrokerId(2), "metadata"));
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: ids(&[1, 2]) }],
        ..CreatableTopic::default()
    };
    _ = cluster.begin(0, 7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: false });
    cluster.pass(50);
    cluster.blocked = None;
    cluster.until("the leader has the topic", |cluster| cluster.node(0).replicas.topics.by_name("t").is_some());
    produce(&mut cluster, "t", &[vec![1, 2]], -1);
    assert!(cluster.now.mono < began.plus_ms(100), "a follower that learns of the topic late delays no producer");
    cluster.pass(900);
    let [follower, bystander] = [1, 2].map(|at| fetches(&cluster, at) - before[at - 1]);
    assert!(follower <= 12 && bystander <= 2, "{follower} and {bystander} fetches");
}
