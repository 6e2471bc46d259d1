//! Committed offsets, the start offsets of share groups, and group configs.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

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

/// Opens a transaction that writes to `out`, and commits `offset` in `in` for the group of the same name.
fn begin_job(address: &str, name: &'static str, offset: i64) -> Producer {
    let mut job = Producer::new(address, Some(name));
    job.send(address, "out", "result");
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: Offset(offset), ..Default::default() }];
    let request = TxnOffsetCommitRequest {
        transactional_id: name.into(),
        group_id: name.into(),
        producer_id: job.id,
        producer_epoch: job.epoch,
        topics: vec![TxnOffsetCommitRequestTopic { name: "in".into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    call(address, 5, &request, |it| it.topics[0].partitions[0].error_code);
    job
}

#[track_caller]
fn await_no_failures(site: &Site) {
    site.until(|| {
        let syncs = json(site, "mirror describe dr")["mirrors"][0]["syncs"].clone();
        syncs.as_array()?.iter().all(|sync| sync["errors"] == serde_json::json!([])).then_some(())
    });
}

/// Ends the threads of a scope also when the test fails.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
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
fn deleting_a_share_group_deletes_its_copy_unless_it_has_advanced_here() {
    let (east, west) = (east(""), west(""));
    let work = |site: &Site, group: &str| site.ok(&format!("consume jobs --share-group {group} -n 2 --max-time 2m"));
    let has_offsets = |group: &str| {
        let output = west.run(&format!("group describe {group} --output json"), "");
        String::from_utf8_lossy(&output.stdout).contains("\"jobs\"")
    };
    fill(&east, "jobs", 2);
    for group in ["idle", "moved"] {
        east.ok(&format!("config alter group {group} --set share.auto.offset.reset=earliest"));
        work(&east, group);
    }
    east.produce("jobs", &numbers(2..4));
    create_mirror(&west, "dr", &east, "--topics jobs");
    await_records(&west, "jobs", &numbers(0..4));
    await_copied(&west, "dr");
    assert_eq!(work(&west, "moved"), numbers(2..4));
    assert!(has_offsets("idle"));
    east.until(|| east.run("group delete idle moved", "").status.success().then_some(()));
    west.until(|| (!has_offsets("idle")).then_some(()));
    await_rounds(&west, "dr");
    assert!(has_offsets("moved"));
}

#[test]
fn a_share_group_that_was_deleted_during_a_restart_is_listed() {
    let (east, mut west) = (east(""), west(""));
    fill(&east, "jobs", 2);
    east.ok("config alter group workers --set share.auto.offset.reset=earliest");
    east.ok("consume jobs --share-group workers -n 2 --max-time 2m");
    create_mirror(&west, "dr", &east, "--topics jobs");
    await_records(&west, "jobs", &numbers(0..2));
    await_copied(&west, "dr");
    west.kill(1);
    east.until(|| east.run("group delete workers", "").status.success().then_some(()));
    west.start(1);
    west.wait_for_brokers(1);
    assert!(await_omission(&west, "dr", "differs", "workers").contains("keeps its start offsets in jobs"));
}

#[test]
fn a_failback_replaces_a_corrupt_end_that_it_cannot_compare() {
    let (mut east, west) = (east(""), west(""));
    fill(&east, "orders", 2);
    east.produce("orders", "shared\n");
    create_mirror(&west, "dr", &east, "--topics orders --groups ''");
    create_mirror(&east, "back", &west, "--groups ''");
    await_records(&west, "orders", "0\n1\nshared\n");
    west.ok("mirror stop dr --force --yes");
    west.produce("orders", "new\n");
    east.produce("orders", "stranded\n");
    commit(&east, "reader", "orders", 4);
    east.stop(1);
    let segment = east.path(1, "data/orders-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(6).position(|window| window == b"shared").unwrap();
    bytes[at] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    east.start(1);
    east.wait_for_brokers(1);

    east.ok("mirror start back --topics orders --yes");
    let recovered = json(&east, "mirror recover back --truncate --yes");
    assert_eq!(recovered["truncated_partitions"][0]["diverged_at"], 2);
    await_records(&east, "orders", "0\n1\nshared\nnew\n");
    assert!((0..=2).contains(&committed(&east, "reader", "orders")));
}

#[test]
fn jobs_that_commit_all_the_time_are_no_failure_and_their_offsets_advance() {
    let (east, west) = (east(""), west(""));
    fill(&east, "in", 9);
    fill(&east, "out", 1);
    commit(&east, "job-0", "in", 1);
    create_mirror(&west, "dr", &east, "--topics in,out");
    let (address, is_done) = (east.address(1), AtomicBool::new(false));
    let names = (0..12).map(|job| &*format!("job-{job}").leak()).collect::<Vec<_>>();
    std::thread::scope(|scope| {
        let _stop = SetOnDrop(&is_done);
        for name in &names {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    let job = begin_job(&address, name, 7);
                    std::thread::sleep(Duration::from_millis(100));
                    job.commit(&address);
                }
            });
        }
        names.iter().for_each(|name| await_offset(&west, name, "in", 7));
        await_rounds(&west, "dr");
        await_no_failures(&west);
    });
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
    // The planned stop of Milena 0.2.0 takes a recent success to mean that the offsets are current.
    let syncs = json(&west, "mirror describe dr")["mirrors"][0]["syncs"].clone();
    let offsets = syncs.as_array().unwrap().iter().find(|sync| sync["task"] == "offsets").unwrap();
    assert_ne!(offsets["last_success_age_ms"], offsets["last_round_age_ms"]);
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
    let job = begin_job(&east.address(1), "job", 7);
    create_mirror(&west, "dr", &east, "--topics in,out,other");
    await_omission(&west, "dr", "pending", "job");
    await_no_failures(&west);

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

#[test]
fn a_group_that_becomes_hidden_keeps_its_copied_offsets() {
    let (east, west) = (east(&format!("{AUTHORIZER}{ALLOW_ALL}")), west(""));
    fill(&east, "orders", 3);
    commit(&east, "billing", "orders", 2);
    create_mirror(&west, "dr", &east, "--topics orders");
    await_offset(&west, "billing", "orders", 2);
    for acl in ["all cluster", "describe group '*' --deny", "describe cluster --deny"] {
        east.ok(&format!("acl add User:ANONYMOUS {acl}"));
    }
    await_omission(&west, "dr", "authorization", ".*");
    assert_eq!(committed(&west, "billing", "orders"), 2);
}
