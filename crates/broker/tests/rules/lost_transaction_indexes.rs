//! A lost transaction index neither blocks its partition nor changes the outcome of a transaction.

use std::path::{Path, PathBuf};

use protocol::{
    ErrorCode,
    messages::{fetch::FetchRequest, produce::ProduceRequest},
};

use crate::{
    batches::batch,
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
