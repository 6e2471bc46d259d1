//! Mirrors that are paused, diverged, or stopped too early.

use std::time::Duration;

use client::{Cluster, ClusterOptions, cluster::Node as At};
use protocol::{
    messages::{
        init_producer_id::InitProducerIdRequest,
        txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    types::Offset,
};
use serde_json::Value;

use super::site::Site;
use crate::{Node, console::Console};

fn partition(site: &Site) -> Value {
    let report: Value = serde_json::from_str(&site.ok("mirror describe dr --output json")).unwrap();
    report["mirrors"][0]["partitions"][0].clone()
}

/// Commits an offset of `orders-0` in a transaction that stays open. The group and the transactional ID are `name`.
async fn commit_in_transaction(address: &str, name: &str, offset: i64) -> Option<()> {
    let cluster = Cluster::connect(ClusterOptions::bootstrap(address).unwrap()).await.ok()?;
    let request = InitProducerIdRequest {
        transactional_id: Some(name.into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let response = cluster.call(At::TransactionCoordinator(name), &request).await.ok()?;
    let producer = response.read::<InitProducerIdRequest<'_>>().ok().filter(|it| it.error_code.is_none())?;
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: Offset(offset), ..Default::default() }];
    let request = TxnOffsetCommitRequest {
        transactional_id: name.into(),
        group_id: name.into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic { name: "orders".into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    let connection = cluster.connection(At::Coordinator(name)).await.ok()?;
    let response = connection.call_at(&request, 5, Duration::from_secs(30)).await.ok()?;
    response.read::<TxnOffsetCommitRequest<'_>>().ok()?.topics[0].partitions[0].error_code.is_none().then_some(())
}

#[test]
fn a_mirror_recovers_from_a_pause_and_from_writes_on_both_sides() {
    let (source, site) = (Node::start(), Site::of(&[1], &[]));
    let write = |lines| source.ok_with(&["produce", "orders"], lines);
    let has = |lines| site.until(|| (site.run("consume orders", "").stdout == str::as_bytes(lines)).then_some(()));
    write("a\n");
    site.ok(&format!("mirror create dr --source {} --topics orders", source.address));
    has("a\n");
    let rejected = site.run("produce orders", "x\n");
    assert!(!rejected.status.success() && String::from_utf8_lossy(&rejected.stderr).contains("dr"), "{rejected:?}");
    assert!(!site.run("mirror delete dr --yes", "").status.success());

    site.ok("mirror pause dr");
    write("b\n");
    let paused = site.problem("mirror_behind", "is paused");
    assert_eq!((&partition(&site)["state"], &partition(&site)["lag"]), (&"PAUSED".into(), &1.into()));
    assert!(!site.run("mirror stop dr --yes", "").status.success());
    paused.follow("mirror resume");
    has("a\nb\n");

    site.ok("mirror stop dr --force --yes");
    site.produce("orders", "stranded\n");
    let written = site.until(|| {
        write("c\n");
        site.find("mirror_source_written", "orders")
    });
    assert!(written.command("mirror delete").contains("dr"));

    site.ok("mirror start dr --yes");
    let failed = site.problem("mirror_failed", "has failed");
    assert_eq!((&partition(&site)["state"], &partition(&site)["diverged_at"]), (&"FAILED".into(), &2.into()));
    has("a\nb\nstranded\n");
    let console = Console::with(&["-b", &site.address(1)]);
    let shown = [source.address.as_str(), "■ FAILED", ">unknown<", "role=\"alert\""];
    site.until(|| {
        let page = console.answered("/console/mirrors");
        shown.iter().all(|text| page.contains(*text)).then_some(())
    });
    assert!(console.answered("/console/topic?name=orders").contains("read-only topic of mirror"));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    site.until(|| runtime.block_on(commit_in_transaction(&site.address(1), "job", 3)));
    let rejected = site.run("mirror recover dr --truncate --yes", "");
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("offsets of group 'job'"), "{rejected:?}");
    site.ok("transaction terminate job");
    site.until(|| site.run("mirror recover dr --dry-run", "").status.success().then_some(()));
    failed.follow_and_agree("mirror recover");
    has(&source.ok(&["consume", "orders"]));
    site.recovers_from("mirror_failed");
}
