//! The nodes of a cluster agree on who belongs to it, who controls it, and who is gone.

use protocol::messages::metadata::MetadataRequest;

use crate::{
    cluster::{Cluster, is_agreed},
    requests::START,
};

#[test]
fn three_nodes_find_each_other_and_tell_clients_the_same() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let ready_after = cluster.now.mono.since(START.mono).as_millis();
    assert!(ready_after < 500, "it took {ready_after} ms");
    for at in 0..3 {
        let told = cluster.ask(at, 12, &MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() });
        let brokers = told.brokers.iter().map(|broker| (broker.node_id.0, broker.port)).collect::<Vec<_>>();
        assert_eq!(brokers, [(1, 9102), (2, 9112), (3, 9122)]);
    }
}

#[test]
fn nodes_of_one_role_are_a_cluster_too() {
    let mut cluster = Cluster::of_single_roles();
    cluster.until("controllers and brokers", is_agreed);
    let told = cluster.ask(3, 12, &MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() });
    assert_eq!(told.brokers.iter().map(|broker| broker.node_id.0).collect::<Vec<_>>(), [4, 5]);
    let first = cluster.controller().expect("there is one");
    assert!(cluster.stop(first) < 200, "a controller that is no broker has nothing to give away");
    assert!(cluster.stop(4) < 200);
    cluster.start(first);
    cluster.start(4);
    cluster.until("all of them again", is_agreed);
}

#[test]
fn another_controller_takes_over_when_the_active_one_dies_and_the_dead_node_comes_back() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let first = cluster.controller().expect("there is one");
    cluster.kill(first);
    let died_at = cluster.now.mono;
    cluster.until("another controller", |cluster| cluster.controller().is_some());
    // Its machine refuses connections, so nobody waits until it could have answered.
    let without = cluster.now.mono.since(died_at).as_millis();
    assert!(without < 300, "there was no controller for {without} ms");
    cluster.start(first);
    cluster.until("three nodes again", is_agreed);
}

#[test]
fn a_controller_that_is_cut_off_gives_up_and_follows_the_next_one() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let first = cluster.controller().expect("there is one");
    let others = [(first + 1) % 3, (first + 2) % 3];
    others.iter().for_each(|&other| cluster.cut(first, other, true));
    cluster.until("another controller", |cluster| cluster.controller().is_some_and(|at| at != first));
    others.iter().for_each(|&other| cluster.cut(first, other, false));
    cluster.until("three nodes again", is_agreed);
    assert_ne!(cluster.controller(), Some(first));
}

#[test]
fn all_nodes_know_when_a_broker_was_fenced_also_after_a_restart() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let controller = cluster.controller().expect("there is one");
    let (dead, other) = ((controller + 1) % 3, (controller + 2) % 3);
    let id = cluster.members[dead].id;
    let fenced_at = |cluster: &Cluster, at: usize| cluster.node(at).metadata_cache.fenced_at(id);
    assert_eq!(fenced_at(&cluster, other), None);
    let killed_at = cluster.now.wall;
    cluster.kill(dead);
    cluster.until("its session is over", |cluster| {
        fenced_at(cluster, controller).is_some() && fenced_at(cluster, other).is_some()
    });
    let at = fenced_at(&cluster, controller).expect("it is fenced");
    assert!((killed_at..=cluster.now.wall).contains(&at));
    cluster.kill(other);
    cluster.start(other);
    cluster.until("it has read the metadata again", |cluster| fenced_at(cluster, other).is_some());
    assert_eq!(fenced_at(&cluster, other), Some(at));
    cluster.start(dead);
    cluster.until("all are back", |cluster| is_agreed(cluster) && fenced_at(cluster, other).is_none());
}
