//! Committed offsets, the start offsets of share groups, and group configs.

use protocol::{
    messages::{
        consumer_group_heartbeat::ConsumerGroupHeartbeatRequest,
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic},
        txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    types::Offset,
};

use super::{producers::Producer, *};

fn commit(site: &Site, group: &str, topic: &str, offset: i64) {
    site.ok(&format!("group reset-offsets {group} --topic {topic} --to-offset {offset} --execute"));
}

/// -1 if there is none.
fn committed(site: &Site, group: &str, topic: &str) -> i64 {
    // A request for a coordinator creates its topic.
    site.run(&format!("group describe {group}"), "");
    let topics = Some(vec![OffsetFetchRequestTopic { name: topic.to_owned().into(), partition_indexes: vec![0] }]);
    let request = OffsetFetchRequest { group_id: group.to_owned().into(), topics, ..Default::default() };
    call(&site.address(1), 7, &request, |it| it.error_code).topics[0].partitions[0].committed_offset.0
}

#[track_caller]
fn await_offset(site: &Site, group: &str, topic: &str, offset: i64) {
    site.until(|| (committed(site, group, topic) == offset).then_some(()));
}

#[test]
fn a_share_group_continues_with_its_backlog_in_both_directions() {
    let (east, west) = (east(""), west(""));
    let work = |site: &Site, count| site.ok(&format!("consume jobs --share-group workers -n {count} --max-time 2m"));
    fill(&east, "jobs", 4);
    east.ok("config alter group workers --set share.auto.offset.reset=earliest");
    assert_eq!(work(&east, 4), numbers(0..4));
    east.produce("jobs", &numbers(4..10));
    create_mirror(&west, "dr", &east, "--topics jobs");
    create_mirror(&east, "back", &west, "");
    await_records(&west, "jobs", &numbers(0..10));
    east.ok("mirror start back --topics jobs --yes");
    assert_eq!(json(&west, "mirror stop dr --yes")["not_copied"], serde_json::json!([]));
    assert!(west.ok("config describe group workers").contains("earliest"));
    assert_eq!(work(&west, 6), numbers(4..10));

    west.produce("jobs", &numbers(10..12));
    await_records(&east, "jobs", &numbers(0..12));
    west.ok("mirror start dr --yes");
    east.ok("mirror stop back --yes");
    assert_eq!(work(&east, 2), numbers(10..12));
}

#[test]
fn a_forced_stop_repeats_the_input_whose_output_was_not_copied() {
    let (east, west) = (east(""), west(""));
    fill(&east, "in", 20);
    fill(&east, "out", 4);
    commit(&east, "job", "in", 4);
    create_mirror(&west, "dr", &east, "--topics in,out");
    await_offset(&west, "job", "in", 4);
    west.ok("mirror pause dr --topics out");
    east.produce("out", &numbers(4..10));
    commit(&east, "job", "in", 10);
    commit(&east, "newcomer", "in", 10);
    await_rounds(&west, "dr");
    let listed = json(&west, "mirror stop dr --force --yes")["not_copied"].to_string();
    assert!(listed.contains("wait until out has caught up"), "{listed}");
    assert_eq!(["job", "newcomer"].map(|group| committed(&west, group, "in")), [4, 0]);
}

#[test]
fn an_open_transaction_is_no_fault_and_delays_only_its_own_topics() {
    let (east, west) = (east(""), west(""));
    ["in", "out", "other"].into_iter().for_each(|topic| fill(&east, topic, 9));
    commit(&east, "job", "in", 2);
    commit(&east, "reader", "other", 5);
    let mut job = Producer::new(&east.address(1), Some("job"));
    job.send(&east.address(1), "out", "result");
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: Offset(7), ..Default::default() }];
    let request = TxnOffsetCommitRequest {
        transactional_id: "job".into(),
        group_id: "job".into(),
        producer_id: job.id,
        producer_epoch: job.epoch,
        topics: vec![TxnOffsetCommitRequestTopic { name: "in".into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    call(&east.address(1), 5, &request, |it| it.topics[0].partitions[0].error_code);
    create_mirror(&west, "dr", &east, "--topics in,out,other");
    await_omission(&west, "dr", "pending", "job");
    let syncs = json(&west, "mirror describe dr")["mirrors"][0]["syncs"].clone();
    assert!(syncs.as_array().unwrap().iter().all(|sync| sync["errors"] == serde_json::json!([])), "{syncs}");

    west.ok("mirror stop dr --topics other --yes");
    assert_eq!(committed(&west, "reader", "other"), 5);
    rejection(&west, "mirror stop dr --topics in --yes --timeout 12");
    job.commit(&east.address(1));
    west.ok("mirror stop dr --yes");
    assert_eq!(committed(&west, "job", "in"), 7);
}

#[test]
fn copies_follow_a_deletion_but_yield_to_commits_and_members_here() {
    let (east, west) = (east(""), west(""));
    ["a", "b"].into_iter().for_each(|topic| fill(&east, topic, 20));
    for (group, topic, offset) in [("deleted", "a", 15), ("reset", "a", 18), ("split", "a", 3), ("split", "b", 3)] {
        commit(&east, group, topic, offset);
    }
    create_mirror(&west, "dr", &east, "--topics a,b");
    [("deleted", "a", 15), ("reset", "a", 18), ("split", "b", 3)]
        .into_iter()
        .for_each(|(group, topic, offset)| await_offset(&west, group, topic, offset));

    west.ok("config alter group split --set consumer.session.timeout.ms=60000");
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "split".into(),
        member_id: "AAAAAAAAAAAAAAAAAAAAAQ".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["a".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    east.ok("group delete deleted");
    commit(&west, "reset", "a", 2);
    east.ok("config alter topic a --set retention.ms=123456789");
    call(&west.address(1), 1, &join, |it| it.error_code);
    ["a", "b"].into_iter().for_each(|topic| commit(&east, "split", topic, 17));
    west.until(|| {
        call(&west.address(1), 1, &join, |it| it.error_code);
        west.ok("config describe topic a retention.ms -o json").contains("123456789").then_some(())
    });
    await_offset(&west, "split", "b", 17);
    await_offset(&west, "deleted", "a", -1);
    await_rounds(&west, "dr");
    ["reset", "split"].into_iter().for_each(|group| _ = await_omission(&west, "dr", "differs", group));
    assert_eq!(["reset", "split"].map(|group| committed(&west, group, "a")), [2, 3]);
    commit(&east, "reset", "a", 19);
    await_offset(&west, "reset", "a", 19);
}
