//! `milena group` for share groups and streams groups. The test is their member, so that it controls every heartbeat.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use protocol::{
    Decode, Encode, ErrorCode,
    api::{Request, decode_response, request_frame},
    messages::{
        share_group_heartbeat::ShareGroupHeartbeatRequest,
        streams_group_heartbeat::{StreamsGroupHeartbeatRequest, Subtopology, Topology},
    },
};
use serde_json::json;
use testkit::wait::assert_eventually;

use super::Node;

/// Asks until the group has a coordinator.
fn ask<'a, R>(node: &Node, version: i16, request: &R, code: impl Fn(&R::Response) -> ErrorCode)
where
    R: Request<'a> + Encode,
    R::Response: Decode<'a>,
{
    // A request for a coordinator creates its topic.
    node.run(&["group", "describe", "nobody"], "");
    assert_eventually("the request succeeds", || {
        let mut stream = TcpStream::connect(&node.address).unwrap();
        stream.write_all(&request_frame(request, version, 1, Some("reader".into())).unwrap()).unwrap();
        let mut size = [0; 4];
        stream.read_exact(&mut size).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        stream.read_exact(&mut frame).unwrap();
        let code = code(&decode_response::<R>(frame.leak(), version).unwrap().1);
        assert!(code == ErrorCode::NONE || code.is_retriable(), "{code}");
        code == ErrorCode::NONE
    });
}

pub(super) fn share_heartbeat(node: &Node, member_epoch: i32) {
    let request = ShareGroupHeartbeatRequest {
        group_id: "billing".into(),
        member_id: "AAAAAAAAAAAAAAAAAAAAAQ".into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec!["orders".into()]),
    };
    ask(node, 1, &request, |response| response.error_code);
}

#[test]
fn a_share_group_is_shown_moved_and_deleted() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "-p", "1"]);
    node.ok_with(&["produce", "orders"], "a\nb\nc\n");
    share_heartbeat(&node, 0);
    assert_eq!(
        node.json(&["group", "list"])["groups"],
        json!([{ "group": "billing", "state": "Stable", "type": "share", "protocol_type": "share", "lag": null }])
    );
    let described = || node.json(&["group", "describe", "billing"])["groups"].as_array().unwrap()[0].clone();
    // The member gets partitions once the group's progress in them is known.
    assert_eventually("the member gets a partition", || {
        let is_assigned = described()["members"][0]["assignment"] != json!([]);
        if !is_assigned {
            share_heartbeat(&node, 0);
        }
        is_assigned
    });
    let group = described();
    assert_eq!((&group["state"], &group["protocol_type"]), (&json!("Stable"), &json!("share")));
    assert_eq!(group["members"][0]["assignment"], json!([{ "topic": "orders", "partition": 0 }]));

    let to_earliest = ["group", "reset-offsets", "billing", "--topic", "orders", "--to-earliest", "--execute"];
    let (code, said) = node.fails(&to_earliest);
    assert_eq!(code, 1, "it has a member: {said}");
    assert_eq!(node.fails(&["group", "delete", "billing"]).0, 1);
    share_heartbeat(&node, -1);
    let progress = || {
        let offset = described()["offsets"][0].clone();
        [offset["committed_offset"].as_i64(), offset["lag"].as_i64()]
    };
    node.ok(&to_earliest);
    assert_eq!(progress(), [Some(0), Some(3)]);
    let shift = ["group", "reset-offsets", "billing", "--all-topics", "--shift-by", "2"];
    node.ok(&shift);
    assert_eq!(progress(), [Some(0), Some(3)], "nothing happens without --execute");
    node.ok(&[&shift[..], &["--execute"]].concat());
    assert_eq!(progress(), [Some(2), Some(1)]);
    node.ok(&["group", "delete", "billing"]);
    assert_eq!(node.json(&["group", "list"])["groups"], json!([]));
}

#[test]
fn a_kafka_streams_application_shows_its_partitions_and_rebalances() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "-p", "2"]);
    node.ok(&["config", "alter", "group", "count", "--set", "streams.initial.rebalance.delay.ms=0"]);
    let subtopology =
        Subtopology { subtopology_id: "0".into(), source_topics: vec!["orders".into()], ..Subtopology::default() };
    let request = StreamsGroupHeartbeatRequest {
        group_id: "count".into(),
        member_id: "thread-1".into(),
        rebalance_timeout_ms: 1000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process".into()),
        ..StreamsGroupHeartbeatRequest::default()
    };
    ask(&node, 0, &request, |response| response.error_code);
    let group = &node.json(&["group", "describe", "count"])["groups"][0];
    assert_eq!((&group["state"], &group["protocol_type"]), (&json!("Stable"), &json!("streams")));
    let partitions = [0, 1].map(|partition| json!({ "topic": "orders", "partition": partition }));
    assert_eq!(group["members"][0]["assignment"], json!(partitions));
    assert_eq!(group["rebalances"][0]["cause"], "reader-thre joined");
}
