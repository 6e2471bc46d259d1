//! What members of a group notice when another node coordinates it, or theirs was paused.

use protocol::{
    ErrorCode,
    messages::{find_coordinator::FindCoordinatorRequest, heartbeat::HeartbeatRequest, join_group::JoinGroupRequest},
};

use crate::{
    cluster::{Cluster, is_agreed},
    groups::{join, sync},
    transaction_failover::patiently,
};

/// Sessions are short, of brokers as of members.
const SETTINGS: [(&str, &str); 6] = [
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "3"),
    ("group.initial.rebalance.delay.ms", "100"),
    ("group.min.session.timeout.ms", "2000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "2000"),
];

/// The node that coordinates the group `g`, as node `at` knows it.
fn coordinator(cluster: &mut Cluster, at: usize) -> usize {
    let request = FindCoordinatorRequest { key: "g".into(), ..FindCoordinatorRequest::default() };
    let found = patiently(cluster, at, 0, &request, |answer| answer.error_code);
    cluster.members.iter().position(|member| member.id == found.node_id).expect("a node of the cluster")
}

/// It would answer with what it knew when it led.
#[test]
pub(crate) fn a_node_that_coordinates_a_group_no_longer_says_so() {
    let preferred_leads = [("leader.imbalance.check.interval.seconds", "1")];
    let mut cluster = Cluster::new(3, &[&SETTINGS[..], &preferred_leads].concat());
    cluster.until("a cluster of three", is_agreed);
    let preferred = coordinator(&mut cluster, 0);
    cluster.stop(preferred);
    let other = coordinator(&mut cluster, (preferred + 1) % 3);
    let beat = HeartbeatRequest { group_id: "g".into(), member_id: "m".into(), ..HeartbeatRequest::default() };
    let told = patiently(&mut cluster, other, 4, &beat, |answer| answer.error_code);
    assert_eq!(told.error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    cluster.start(preferred);
    let id = cluster.members[preferred].id;
    cluster.until("the preferred leader leads again", |cluster| {
        let image = cluster.node(other).image();
        image.topics.by_name("__consumer_offsets").is_some_and(|topic| topic.partitions[&0].leader == Some(id))
    });
    assert_eq!(cluster.ask(other, 4, &beat).error_code, ErrorCode::NOT_COORDINATOR);
}

#[test]
fn a_member_stays_in_its_group_when_a_paused_coordinator_goes_on() {
    let mut cluster = Cluster::new(3, &SETTINGS);
    cluster.until("a cluster of three", is_agreed);
    let paused = coordinator(&mut cluster, 0);
    patiently(&mut cluster, paused, 5, &sync(1, "nobody", &[]), |answer| answer.error_code);
    // If the sessions of all members were over, the coordinator would write that the group is empty, and wait for the
    // others.
    let joins = [2000, 60_000].map(|session_timeout_ms| JoinGroupRequest { session_timeout_ms, ..join("") });
    let joins = joins.map(|join| cluster.begin(paused, 3, &join));
    let members = joins.map(|asked| cluster.finish(asked).member_id.to_string());
    let assigned = members.each_ref().map(String::as_str);
    let syncs = assigned.map(|member| cluster.begin(paused, 5, &sync(1, member, &assigned)));
    assert_eq!(syncs.map(|asked| cluster.finish(asked).error_code), [ErrorCode::NONE; 2]);

    cluster.pause(paused, true);
    let id = cluster.members[paused].id;
    cluster.until("another node coordinates", |cluster| {
        let mut others = cluster.running().filter(|(at, _)| *at != paused);
        others.all(|(_, node)| {
            let image = node.image();
            let leader = image.topics.by_name("__consumer_offsets").and_then(|topic| topic.partitions[&0].leader);
            leader.is_some_and(|leader| leader != id)
        })
    });
    (0..1000).for_each(|_| cluster.step());
    let beat = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: 1,
        member_id: members[0].clone().into(),
        ..HeartbeatRequest::default()
    };
    let asked = cluster.begin(paused, 4, &beat);
    cluster.pause(paused, false);
    let told = cluster.finish(asked).error_code;
    assert!([ErrorCode::NONE, ErrorCode::NOT_COORDINATOR].contains(&told), "{told}");
    let next = coordinator(&mut cluster, (paused + 1) % 3);
    assert_ne!(next, paused);
    assert_eq!(cluster.ask(next, 4, &beat).error_code, ErrorCode::NONE);
}
