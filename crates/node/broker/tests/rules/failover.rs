//! What becomes of partitions when brokers of a cluster die, stop and return.

use broker::node::Node;
use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        metadata::{MetadataRequest, MetadataRequestTopic},
        produce::ProduceRequest,
    },
    types::BrokerId,
};

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    requests::{led_by_each, only_produced, produce_request, quotas},
};

/// Three nodes, and the topic `t` with a partition for each of them to lead, which all of them hold.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3, &[("leader.imbalance.check.interval.seconds", "1")]);
    cluster.until("a cluster of three", is_agreed);
    let controller = cluster.controller().expect("there is one");
    let request = CreateTopicsRequest { topics: vec![led_by_each()], ..CreateTopicsRequest::default() };
    let created = cluster.ask(controller, 7, &request);
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE, "{:?}", created.topics[0].error_message);
    cluster.until("everybody knows the topic", |cluster| {
        cluster.running().all(|(_, node)| node.image().topics.by_name("t").is_some())
    });
    cluster.meet();
    cluster
}

/// Who leads the partitions of `t`, in the metadata of a node; -1 is nobody.
fn leaders_as_seen_by(node: &Node) -> Vec<i32> {
    let image = node.image();
    let partitions = image.topics.by_name("t").into_iter().flat_map(|topic| topic.partitions.values());
    partitions.map(|partition| partition.leader.map_or(-1, |leader| leader.0)).collect()
}

/// Who leads them, as a client hears it from a node.
fn told_leaders(cluster: &mut Cluster, at: usize) -> Vec<i32> {
    let topic = MetadataRequestTopic { name: Some("t".into()), ..MetadataRequestTopic::default() };
    let told = cluster.ask(at, 12, &MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() });
    told.topics[0].partitions.iter().map(|partition| partition.leader_id.0).collect()
}

/// Lets time pass until others lead what node `at` led, and returns how many milliseconds that took.
fn without_leader(cluster: &mut Cluster, at: usize) -> u128 {
    let (since, id) = (cluster.now.mono, at as i32 + 1);
    let is_moved = |cluster: &Cluster| {
        let seen = cluster.running().filter(|(other, _)| *other != at);
        let mut leaders = seen.map(|(_, node)| leaders_as_seen_by(node));
        leaders.all(|leaders| leaders.len() == 3 && !leaders.contains(&id) && !leaders.contains(&-1))
    };
    cluster.until("others lead", is_moved);
    cluster.now.mono.since(since).as_millis()
}

#[test]
fn others_lead_what_a_killed_broker_led_at_once() {
    let mut cluster = cluster();
    let controller = cluster.controller().expect("there is one");
    let dead = (controller + 1) % 3;
    let (id, next) = (dead as i32 + 1, (dead as i32 + 1) % 3 + 1);
    cluster.kill(dead);
    let without = without_leader(&mut cluster, dead);
    assert!(without < 100, "others lead after {without} ms");
    let expected = [1, 2, 3].map(|leader| if leader == id { next } else { leader });
    assert_eq!(told_leaders(&mut cluster, controller), expected);
    let is_unfenced = |cluster: &Cluster| cluster.node(controller).image().cluster.is_active(BrokerId(id));
    assert!(is_unfenced(&cluster), "its session decides");
    cluster.until("its session is over", |cluster| !is_unfenced(cluster));
    cluster.start(dead);
    cluster.until("three nodes again", is_agreed);
    assert_eq!(told_leaders(&mut cluster, controller), expected, "it has to catch up first");
}

#[test]
fn a_controller_that_dies_with_its_broker_leaves_nobody_without_a_leader_for_long() {
    let mut cluster = cluster();
    for death in 1..=10 {
        let dead = cluster.controller().expect("there is one");
        cluster.kill(dead);
        let without = without_leader(&mut cluster, dead);
        assert!(without < 500, "death {death}: others lead after {without} ms");
        cluster.start(dead);
        cluster.until("all is well again", is_whole);
    }
}

#[test]
fn the_lowest_quotas_slow_down_neither_replication_nor_a_failover() {
    let mut cluster = cluster();
    let limits = ["producer_byte_rate", "consumer_byte_rate"].map(|key| (key, 1.0));
    let limits = [&limits[..], &[("request_percentage", 0.0001), ("controller_mutation_rate", 0.0001)]].concat();
    assert_eq!(cluster.ask(0, 1, &quotas("user", &limits)).entries[0].error_code, ErrorCode::NONE);
    cluster.until("all know the quotas", |cluster| cluster.running().all(|(_, node)| node.clients.quotas.has_any()));
    let request = ProduceRequest { timeout_ms: 20_000, ..produce_request(-1, &[("t", 0, batch(&["a"; 1000]))]) };
    let since = cluster.now.mono;
    (0..5).for_each(|_| assert_eq!(only_produced(cluster.ask(0, 11, &request)).error_code, ErrorCode::NONE));
    assert!(cluster.now.mono.since(since).as_millis() < 200);
    let dead = cluster.controller().expect("there is one");
    cluster.kill(dead);
    assert!(without_leader(&mut cluster, dead) < 500);
    cluster.start(dead);
    cluster.until("all is well again", is_whole);
    let used = cluster.running().flat_map(|(_, node)| node.clients.quotas.usage(cluster.now.mono));
    assert!(used.map(|usage| usage.key.of.key()).all(|key| key == "producer_byte_rate"), "a node has been counted");
}

#[test]
fn producers_do_not_wait_until_followers_have_waited_for_records_of_other_partitions() {
    let mut cluster = cluster();
    let controller = cluster.controller().expect("there is one");
    for name in ["u", "v", "w"] {
        let topic = CreatableTopic { name: name.into(), ..led_by_each() };
        cluster.ask(controller, 7, &CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() });
        let since = cluster.now.mono;
        let leads = |cluster: &Cluster| cluster.node(0).replicas.topics.by_name(name).is_some();
        cluster.until("the leader knows the topic", leads);
        let request = ProduceRequest { timeout_ms: 20_000, ..produce_request(-1, &[(name, 0, batch(&["a"]))]) };
        assert_eq!(only_produced(cluster.ask(0, 11, &request)).error_code, ErrorCode::NONE);
        let took = cluster.now.mono.since(since).as_millis();
        assert!(took < 100, "the first record of {name} took {took} ms");
    }
}

#[test]
fn a_silent_broker_leads_until_its_session_is_over() {
    let mut cluster = cluster();
    let silent = (cluster.controller().expect("there is one") + 1) % 3;
    [1, 2].iter().for_each(|next| cluster.cut(silent, (silent + next) % 3, true));
    // Its last heartbeat was at most two seconds before.
    let without = without_leader(&mut cluster, silent);
    assert!((7000..9100).contains(&without), "others lead after {without} ms");
    // Nobody writes, so nothing but its own fetches tells the leaders that it is back.
    [1, 2].iter().for_each(|next| cluster.cut(silent, (silent + next) % 3, false));
    cluster.until("all replicas are in sync again", is_whole);
}

#[test]
fn a_broker_that_was_thought_dead_and_then_fenced_leads_again() {
    let mut cluster = cluster();
    let controller = cluster.controller().expect("there is one");
    let away = (controller + 1) % 3;
    cluster.firewall(away, true);
    assert!(without_leader(&mut cluster, away) < 100);
    let id = BrokerId(away as i32 + 1);
    cluster.until("its session is over", |cluster| !cluster.node(controller).image().cluster.is_active(id));
    cluster.firewall(away, false);
    cluster.until("it leads again", |cluster| leaders_as_seen_by(cluster.node(controller)) == [1, 2, 3]);
    assert_eq!(cluster.controller(), Some(controller));
}

#[test]
fn a_broker_that_stops_gives_up_its_partitions_before_it_goes() {
    let mut cluster = cluster();
    let left_after = cluster.stop(0);
    assert!(left_after < 200, "it took {left_after} ms to leave");
    for (_, node) in cluster.running() {
        assert_eq!(leaders_as_seen_by(node), [2, 2, 3], "the others know");
    }
}

/// Whether every running node knows that all replicas of `t` are in sync, and the preferred ones lead.
fn is_whole(cluster: &Cluster) -> bool {
    let mut nodes = cluster.running();
    nodes.all(|(_, node)| {
        let image = node.image();
        let partitions = image.topics.by_name("t").map(|topic| topic.partitions.values());
        partitions.into_iter().flatten().all(|partition| partition.isr.len() == 3)
            && leaders_as_seen_by(node) == [1, 2, 3]
    })
}

#[test]
fn brokers_that_return_are_in_sync_again_and_lead_what_they_led() {
    let mut cluster = cluster();
    cluster.kill(0);
    without_leader(&mut cluster, 0);
    cluster.start(0);
    cluster.until("all replicas are in sync after a kill", is_whole);
    for at in [0, 1, 2] {
        cluster.stop(at);
        cluster.start(at);
        cluster.until("all replicas are in sync after a stop", is_whole);
    }
}
