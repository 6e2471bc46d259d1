//! A broker whose metadata log hangs serves its healthy log directory until the controller has moved the partitions.

use std::net::{Ipv4Addr, SocketAddr};

use broker::{
    dispatch::{CUT_OFF_REASON, dispatch},
    work::LIST,
};
use protocol::{
    ErrorCode,
    api::{self, FRAME_SIZE_LEN},
};
use server_common::{Peer, ResponseAction};

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    replication_scale::create,
    requests::{only_produced, produce_request},
};

fn is_turned_away(cluster: &Cluster, at: usize, acks: i16) -> bool {
    let frame = api::request_frame(&produce_request(acks, &[("t", 1, batch(&["a"]))]), 9, 0, None).expect("a request");
    let peer = Peer::new(SocketAddr::from((Ipv4Addr::LOCALHOST, 1)), "PLAINTEXT".into(), false);
    let action = dispatch(cluster.node(at), &peer, &frame[FRAME_SIZE_LEN..], cluster.now);
    matches!(action, ResponseAction::Close(CUT_OFF_REASON))
}

#[test]
fn only_replicated_writes_continue_and_only_for_one_session() {
    let mut cluster = Cluster::new(3, &[("log.dirs", "/disk-0,/disk-1")]);
    cluster.until("all brokers are active", is_agreed);
    let at = (cluster.controller().expect("there is one") + 1) % 3;
    let replicas = Vec::from_iter((at..at + 3).map(|at| at as i32 % 3 + 1));
    create(&mut cluster, "t", &[replicas.clone(), replicas]);

    // A probe and a step that never end stand for threads that hang.
    let node = cluster.node(at).clone();
    cluster.blocked = Some((node.broker_id, "dir-probe"));
    let _probe = node.replicas.dirs.metadata().log_dir.probe();
    cluster.until("the handover begins", |_| node.impairments.is_handing_over());
    let _step = LIST.iter().find(|work| work.name == "raft").expect("it exists").begin_step(&node);
    cluster.pass(300);

    assert!(is_turned_away(&cluster, at, 1), "it may no longer be the leader");
    for _ in 0..3 {
        let response = cluster.ask(at, 9, &produce_request(-1, &[("t", 1, batch(&["a"]))]));
        assert_eq!(only_produced(response).error_code, ErrorCode::NONE);
    }
    let timeout_ms = |is_follower| {
        let before = node.impairments.abandons_before(cluster.now.mono, is_follower).expect("it is cut off");
        cluster.now.mono.since(before).as_millis()
    };
    assert_eq!([false, true].map(timeout_ms), [250, 1000]);

    // This disk would store the failover, and so end the stall.
    (1..3).for_each(|other| cluster.pause((at + other) % 3, true));
    cluster.pass(node.config.quorum.broker_session_timeout_ms + 1000);
    assert!(is_turned_away(&cluster, at, -1));
}

#[test]
fn a_directory_that_recovers_after_the_failover_starts_no_handover() {
    let mut cluster = Cluster::new(3, &[("log.dirs", "/disk-0,/disk-1")]);
    cluster.until("all brokers are active", is_agreed);
    let node = cluster.node((cluster.controller().expect("there is one") + 1) % 3).clone();
    let dirs = &node.replicas.dirs;
    let other = dirs.all().find(|dir| dir.id != dirs.metadata().id).expect("there are two");

    cluster.blocked = Some((node.broker_id, "dir-probe"));
    let (_probe, other_probe) = (dirs.metadata().log_dir.probe(), other.log_dir.probe());
    cluster.until("both are impaired", |_| dirs.all().all(|dir| dir.is_impaired()));
    cluster.pass(node.config.quorum.broker_session_timeout_ms);
    other.log_dir.end_probe(other_probe);
    cluster.until("one recovers", |_| !other.is_impaired());
    assert!(dirs.metadata().is_impaired() && !node.impairments.is_handing_over());
}
