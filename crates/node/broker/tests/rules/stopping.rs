//! How a node of a cluster stops: soon, but not before another one can take over, and with a mark on its logs only if
//! they are in order.

use std::path::Path;

use protocol::{ErrorCode, messages::unregister_broker::UnregisterBrokerRequest};
use storage::disk::Disk;

use crate::{
    cluster::{Cluster, is_agreed},
    requests::DIR,
};

#[test]
fn each_node_can_be_stopped_and_started_and_nobody_waits_for_a_timeout() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    for at in [0, 1, 2] {
        let left_after = cluster.stop(at);
        assert!(left_after < 200, "node {at} took {left_after} ms to leave");
        let left_at = cluster.now.mono;
        cluster.until("a controller", |cluster| cluster.controller().is_some());
        let without = cluster.now.mono.since(left_at).as_millis();
        assert!(without < 200, "there was no controller for {without} ms");
        cluster.start(at);
        cluster.until("three nodes again", is_agreed);
    }
}

#[test]
fn a_broker_that_was_unregistered_can_still_be_stopped() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let at = (cluster.controller().expect("there is one") + 1) % 3;
    let request = UnregisterBrokerRequest { broker_id: cluster.members[at].id };
    assert_eq!(cluster.ask(at, 0, &request).error_code, ErrorCode::NONE);
    let left_after = cluster.stop(at);
    assert!(left_after < 200, "it took {left_after} ms to leave");
}

#[test]
fn the_last_node_of_a_cluster_that_ends_does_not_wait_for_a_controller_for_long() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    cluster.stop(0);
    cluster.stop(1);
    let left_after = cluster.stop(2);
    assert!(left_after < 5000, "it took {left_after} ms to leave");
}

#[test]
fn a_node_that_stops_waits_for_the_controller_while_other_voters_answer() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let controller = cluster.controller().expect("there is one");
    let (at, id) = ((controller + 1) % 3, cluster.node((controller + 1) % 3).broker_id);
    cluster.cut(at, controller, true);
    let cut_at = cluster.now.mono;
    while cluster.now.mono.since(cut_at).as_millis() < 7000 {
        assert!(!cluster.node(at).leave(cluster.now), "it left, and nobody could take over what it leads");
        cluster.step();
    }
    cluster.cut(at, controller, false);
    cluster.stop(at);
    assert!(!cluster.node(controller).image().cluster.is_active(id), "the controller does not know that it left");
}

/// What a kill leaves may be torn by the next power cut. So a node that is stopped before it has looked at its logs
/// must not say that they are in order.
#[test]
fn a_node_that_stops_before_it_is_up_does_not_mark_its_logs_as_cleanly_left() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    let has_mark = |cluster: &Cluster| {
        let files = cluster.members[0].disk.list(Path::new(DIR)).expect("the log directory");
        files.iter().any(|file| file.name == ".kafka_cleanshutdown")
    };
    for is_clean in [false, true] {
        if is_clean {
            cluster.stop(0);
        } else {
            cluster.kill(0);
        }
        [1, 2].iter().for_each(|&other| cluster.cut(0, other, true));
        cluster.start(0);
        (0..100).for_each(|_| cluster.step());
        assert!(!cluster.node(0).is_up());
        cluster.stop(0);
        assert_eq!(has_mark(&cluster), is_clean);
        [1, 2].iter().for_each(|&other| cluster.cut(0, other, false));
        cluster.start(0);
        cluster.until("three nodes again", is_agreed);
    }
}
