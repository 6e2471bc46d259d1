//! A cluster that is stretched over racks loses no acknowledged record with one of them.

use metadata::{image::PartitionImage, racks::MIN_INSYNC_RACKS};
use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
        find_coordinator::FindCoordinatorRequest,
        produce::ProduceRequest,
    },
    types::{BrokerId, Offset},
};

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    requests::{only_produced, produce_request, set_configs},
};

/// The index of the node that only breaks ties in the quorum.
const WITNESS: usize = 4;

/// Five nodes in the racks a, a, b, b and c, and the topic `t` on the first four.
fn stretched(min_racks: &'static str) -> Cluster {
    let settings = [("replica.lag.time.max.ms", "1000"), ("min.insync.replicas", "2")];
    let mut cluster = Cluster::new(5, &settings);
    for (at, rack) in ["a", "a", "b", "b", "c"].into_iter().enumerate() {
        cluster.kill(at);
        cluster.members[at].config.rack = Some(rack.to_owned());
        cluster.start(at);
    }
    cluster.until("a cluster of five", is_agreed);
    set_min_racks(&mut cluster, min_racks);
    let broker_ids = (1..=4).map(BrokerId).collect();
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }];
    let topic =
        CreatableTopic { name: "t".into(), num_partitions: -1, replication_factor: -1, assignments, configs: vec![] };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: false };
    assert_eq!(cluster.ask(0, 7, &request).topics[0].error_code, ErrorCode::NONE);
    cluster.pass(100);
    cluster
}

fn set_min_racks(cluster: &mut Cluster, value: &'static str) {
    let request = set_configs(4, "", &[(MIN_INSYNC_RACKS, value)]);
    assert_eq!(cluster.ask(WITNESS, 1, &request).responses[0].error_code, ErrorCode::NONE);
    cluster.pass(100);
}

fn partition(cluster: &Cluster) -> PartitionImage {
    let image = cluster.node(WITNESS).image();
    PartitionImage::clone(image.topics.by_name("t").unwrap().partitions.get(&0).unwrap())
}

fn produce(cluster: &mut Cluster, leader: usize) -> ErrorCode {
    let request = ProduceRequest { timeout_ms: 3000, ..produce_request(-1, &[("t", 0, batch(&["value"]))]) };
    only_produced(cluster.ask(leader, 11, &request)).error_code
}

fn cut_off_rack_b(cluster: &mut Cluster, is_cut: bool) {
    for (inside, outside) in [2, 3].into_iter().flat_map(|inside| [0, 1, WITNESS].map(|outside| (inside, outside))) {
        cluster.cut(inside, outside, is_cut);
    }
}

/// Rack b is cut off, and later rack a is lost. Returns the results of three writes in rack a, and the cluster.
fn lose_b_then_a(min_racks: &'static str) -> ([ErrorCode; 3], Cluster) {
    let mut cluster = stretched(min_racks);
    let before = produce(&mut cluster, 0);
    cut_off_rack_b(&mut cluster, true);
    let during = produce(&mut cluster, 0);
    cluster.until("rack b leaves the ISR", |cluster| partition(cluster).isr.len() == 2);
    cluster.pass(100);
    let after = produce(&mut cluster, 0);
    [0, 1].into_iter().for_each(|at| cluster.kill(at));
    cut_off_rack_b(&mut cluster, false);
    ([before, during, after], cluster)
}

#[test]
fn by_default_one_rack_acknowledges_records_that_the_other_lacks() {
    let (results, cluster) = lose_b_then_a("1");
    assert_eq!(results[2], ErrorCode::NONE);
    assert_eq!(cluster.node(2).replicas.topics.by_name("t").unwrap().partition(0).unwrap().log_end(), Offset(1));
}

#[test]
fn with_two_racks_required_the_surviving_rack_leads_with_every_acknowledged_record() {
    let (results, mut cluster) = lose_b_then_a("2");
    assert_eq!(results, [ErrorCode::NONE, ErrorCode::REQUEST_TIMED_OUT, ErrorCode::NOT_ENOUGH_REPLICAS]);
    cluster.until("rack b takes over", |cluster| {
        let isr = partition(cluster).isr;
        isr.len() == 2 && isr.iter().all(|id| id.0 > 2)
    });
    cluster.pass(100);
    let leader = partition(&cluster).leader.unwrap().0 as usize - 1;
    assert_eq!(produce(&mut cluster, leader), ErrorCode::NOT_ENOUGH_REPLICAS);
    set_min_racks(&mut cluster, "1");
    assert_eq!(produce(&mut cluster, leader), ErrorCode::NONE);
    assert_eq!(cluster.node(leader).replicas.topics.by_name("t").unwrap().partition(0).unwrap().log_end(), Offset(2));
}

#[test]
fn a_leader_follows_the_racks_of_its_replicas_and_internal_topics_inherit_the_minimum() {
    let mut cluster = stretched("2");
    cluster.ask(0, 0, &FindCoordinatorRequest { key: "group".into(), ..FindCoordinatorRequest::default() });
    let offsets = |cluster: &Cluster| {
        let mut topics = cluster.running().filter_map(|(_, node)| node.replicas.topics.by_name("__consumer_offsets"));
        topics.find_map(|topic| Some(topic.partition(0)?.config().topic.min_insync_racks))
    };
    cluster.until("the offsets topic requires two racks", |cluster| offsets(cluster) == Some(2));

    cluster.reconfigure(2, |config| config.rack = None);
    cluster.until("broker 3 is in sync again", |cluster| partition(cluster).isr.len() == 4);
    cluster.stop(3);
    cluster.pass(100);
    assert_eq!(produce(&mut cluster, 0), ErrorCode::NOT_ENOUGH_REPLICAS, "broker 3 counts for no rack");
    cluster.members[3].config.rack = Some("a".to_owned());
    cluster.blocked = Some((BrokerId(4), "fetcher"));
    cluster.start(3);
    cluster.until("broker 4 is in rack a", |cluster| {
        cluster.node(0).image().cluster.broker(BrokerId(4)).is_some_and(|broker| broker.rack.as_deref() == Some("a"))
    });
    cluster.pass(100);
    assert_eq!(produce(&mut cluster, 0), ErrorCode::NONE, "the replicas span only one rack now");
}
