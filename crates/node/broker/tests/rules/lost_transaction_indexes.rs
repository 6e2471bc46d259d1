//! A lost transaction index neither blocks its partition nor changes the outcome of a transaction.

use std::path::{Path, PathBuf};

use protocol::{
    ErrorCode,
    messages::{
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        fetch::FetchRequest,
        produce::ProduceRequest,
    },
    status::RepairState,
    types::Offset,
};

use crate::{
    batches::{batch, parse},
    cluster::{Cluster, is_agreed},
    following::{TOPIC, create, produce},
    node::TestNode,
    requests::{DIR, bytes, fetch_partition, fetch_request, only_fetched, only_produced, produce_request},
    restores::UNVERIFIED,
    transactional_produce::{marker, records},
};

fn file(topic: &str, extension: &str) -> PathBuf {
    Path::new(DIR).join(format!("{topic}-0/{:020}.{extension}", 0))
}

/// The first record of the transaction with this producer epoch.
fn begin(topic: &'static str, epoch: i16, value: &str) -> ProduceRequest<'static> {
    let request = produce_request(-1, &[(topic, 0, records(1, epoch, 0, &[value]))]);
    ProduceRequest { transactional_id: Some("tx".into()), ..request }
}

fn read_committed(topic: &'static str) -> FetchRequest<'static> {
    let request = fetch_request(&[(topic, &[fetch_partition(0, 0)])]);
    FetchRequest { isolation_level: 1, max_wait_ms: 5000, min_bytes: 1, ..request }
}

#[test]
fn the_repair_worker_rebuilds_the_transaction_index_of_a_large_segment() {
    let node = TestNode::with(&UNVERIFIED);
    node.topic("t", 1, &[("segment.bytes", "1500000")]);
    for epoch in 0..3 {
        assert!(only_produced(node.ask(11, &begin("t", epoch, &"x".repeat(600_000)))).error_code.is_none());
        node.ask(2, &marker("t", 0, epoch + 1, epoch > 0));
    }
    let node = node.restart();
    node.disk.delete(&file("t", "txnindex"));
    node.left_out.set("repair");
    node.produced("t", batch(&["before"]));
    let before = node.disk.bytes_read();
    let fetch = node.start(12, &read_committed("t"));
    assert!(fetch.is_waiting() && node.disk.bytes_read() - before < 600_000);
    node.produced("t", batch(&["meanwhile"]));

    node.left_out.set("");
    let data = only_fetched(node.answer(fetch));
    assert!(data.error_code == ErrorCode::NONE && !bytes(&data).is_empty());
    assert_eq!(data.aborted_transactions.unwrap().len(), 1);
    assert!(node.files("t").iter().any(|name| name.ends_with(".txnindex")));
}

/// Discards the batch at `lost` on the first replica, after the first `unindexed` replicas have lost their index.
/// Returns where the aborted transactions begin.
fn aborted_after_discard(lost: usize, unindexed: usize) -> Vec<i64> {
    let mut cluster = Cluster::new(3, &UNVERIFIED);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("internal.segment.bytes", "1000")]);
    // Offsets 0 and 1 are aborted, and 2 and 3 committed. The transaction at 4 is committed in the next segment.
    for epoch in 0..3 {
        assert!(only_produced(cluster.ask(0, 11, &begin(TOPIC, epoch, "value"))).error_code.is_none());
        if epoch == 2 {
            ["plain", &"x".repeat(800)]
                .chunks(1)
                .for_each(|value| assert!(produce(&mut cluster, 0, -1, value).is_none()));
        }
        cluster.ask(0, 2, &marker(TOPIC, 0, epoch + 1, epoch > 0));
    }
    cluster.pass(3000);
    for (at, member) in cluster.members.iter().enumerate() {
        let log = storage::disk::read_file(&member.disk, &file(TOPIC, "log"), u64::MAX).unwrap();
        let end: usize = parse(&log)[..=lost].iter().map(|batch| batch.bytes().len()).sum();
        member.disk.flip_bit(&file(TOPIC, "log"), end - 2, 0);
        if at < unindexed {
            member.disk.delete(&file(TOPIC, "txnindex"));
        }
    }
    cluster.ask(0, 12, &fetch_request(&[(TOPIC, &[fetch_partition(0, 0)])]));
    let state = |cluster: &Cluster| cluster.node(0).replicas.repairs.states().pop().map(|(_, state)| state);
    cluster.until("a loss", |cluster| state(cluster) == Some(RepairState::Lost));
    let partitions = vec![DeleteRecordsPartition::discard(0, Offset(0)..Offset(6), false)];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    cluster.ask(0, 2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    cluster.until("the discard", |cluster| state(cluster).is_none());
    let aborted = only_fetched(cluster.ask(0, 12, &read_committed(TOPIC))).aborted_transactions;
    aborted.unwrap().iter().map(|entry| entry.first_offset.0).collect()
}

#[test]
fn a_discard_takes_the_outcome_of_a_lost_marker_from_another_replica() {
    assert_eq!(aborted_after_discard(1, 2), [0]);
    assert_eq!(aborted_after_discard(3, 2), [0]);
}

#[test]
fn without_any_index_a_discard_aborts_only_transactions_that_may_have_ended_there() {
    assert_eq!(aborted_after_discard(3, 3), [0, 2]);
    assert_eq!(aborted_after_discard(5, 3), [0]);
}
