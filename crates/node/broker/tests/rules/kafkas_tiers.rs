//! Copies that Apache Kafka 3.9 has listed. Its records do not say whether a copy has a list of aborted transactions.

use std::path::Path;

use protocol::{
    ErrorCode,
    messages::fetch::{FetchRequest, PartitionData},
    records::{BatchBuilder, Compression},
    types::{Offset, ProducerEpoch, ProducerId},
};
use replication::remote_log::{Copy, Record, State};
use storage::{
    Disk,
    disk::{read_file, write_file},
};
use tiered_storage::Inventory;

use crate::{
    batches::{batch, parse},
    node::TestNode,
    requests::{START, bytes, fetch_partition, fetch_request, only_fetched},
    tiers::{SETTINGS, TIERED, alter, copies, copy_at, numbers, read, settle},
    transactional_produce::{began, ended, marker},
};

const REMOTE_LOG_METADATA: &str = "__remote_log_metadata";

fn node() -> TestNode {
    let one = ("rlmm.config.remote.log.metadata.topic.num.partitions", "1");
    let node = TestNode::with(&[&SETTINGS[..], &[one]].concat());
    node.topic("t", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    node
}

/// A node whose log has a transaction at 0, a record at 1, the abort marker at 2, and a record at 3.
fn with_aborted() -> TestNode {
    let node = node();
    node.topic("__transaction_state", 1, &[]);
    settle(&node);
    node.keeps_own_requests.set(true);
    began(&node, 0);
    node.keeps_own_requests.set(false);
    node.produced("t", batch(&["1"]));
    assert_eq!(ended(&node, &marker("t", 0, 1, false)), ErrorCode::NONE);
    node.produced("t", batch(&["3"]));
    // A checkpoint syncs the segments.
    node.pass_ms(70_000);
    settle(&node);
    node
}

/// Lists all copies again as Apache Kafka 3.9 does: by an idempotent producer, and without tagged fields.
fn listed_by_kafka(node: TestNode) -> TestNode {
    let mut again = BatchBuilder::new(Compression::NONE).producer(ProducerId(7), ProducerEpoch(0), 0);
    let records = node.records(REMOTE_LOG_METADATA, 0);
    for batch in parse(&records) {
        for value in batch.records(batch.body()).filter_map(|record| record.expect("a record").value) {
            let Some((key, topic, Record::Began(copy))) = Record::decode(value) else { continue };
            let value = Record::Began(Copy { checksums: None, ..copy.clone() }).encode(&topic, key, 1);
            // One tagged field, with the tag 0 and one byte: `TxnIndexEmpty` is true.
            let untagged = value.strip_suffix(&[1, 0, 1, 1]).map_or(value.clone(), |rest| [rest, &[0]].concat());
            let change = |to| Record::Changed { id: copy.id, to, at: copy.changed_at }.encode(&topic, key, 1);
            for value in [change(Some(State::Deleting)), change(None), untagged, change(Some(State::Copied))] {
                again.append(START.wall, None, Some(&value), &[]);
            }
        }
    }
    node.produced(REMOTE_LOG_METADATA, again.build());
    let node = node.restart();
    // This opens the log.
    assert_eq!(node.list_offset(11, "t", -2).offset, Offset(0));
    node
}

fn clear_disk(node: &TestNode) {
    assert_eq!(alter(node, &[TIERED[2]]), ErrorCode::NONE);
    settle(node);
}

fn committed(node: &TestNode, offset: i64) -> PartitionData<'static> {
    let request = fetch_request(&[("t", &[fetch_partition(0, offset)])]);
    only_fetched(node.ask(12, &FetchRequest { max_wait_ms: 500, isolation_level: 1, ..request }))
}

#[test]
fn its_copies_are_read_and_deleted_and_not_made_again() {
    let node = node();
    (0..6).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    settle(&node);
    let node = listed_by_kafka(node);
    clear_disk(&node);
    assert_eq!((node.segments("t"), copies(&node), node.node.remote.activity.failure()), (vec![5], 5, None));
    assert_eq!((read(&node, 0, 1), read(&node, 0, 0)), (numbers(0..6), numbers(0..6)));
    assert_eq!(alter(&node, &[("retention.ms", "1000")]), ErrorCode::NONE);
    settle(&node);
    assert_eq!(copies(&node), 0);
}

#[test]
fn records_outside_of_transactions_are_read_without_opening_all_later_copies() {
    let node = node();
    (0..4).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    settle(&node);
    let node = listed_by_kafka(node);
    clear_disk(&node);
    node.disk.unlink(&copy_at(&node, 1)).expect("the disk works");
    let data = committed(&node, 0);
    assert_eq!((data.error_code, parse(&bytes(&data)).len()), (ErrorCode::NONE, 1));
}

#[test]
fn aborted_transactions_are_found_in_its_later_copies() {
    let node = listed_by_kafka(with_aborted());
    clear_disk(&node);
    assert_eq!((node.segments("t"), copies(&node)), (vec![3], 3));
    for _ in 0..2 {
        let aborted = committed(&node, 0).aborted_transactions.expect("a list");
        assert_eq!(aborted.iter().map(|one| one.first_offset).collect::<Vec<_>>(), [Offset(0)]);
    }
}

#[test]
fn a_copy_that_milena_has_listed_gets_its_aborted_transactions_from_its_records() {
    let node = with_aborted();
    clear_disk(&node);
    node.disk.unlink(&copy_at(&node, 2).with_extension("txnindex")).expect("the disk works");
    assert_eq!(committed(&node, 0).aborted_transactions.map(|list| list.len()), Some(1));
}

#[test]
fn the_check_of_the_store_names_a_copy_whose_list_of_aborted_transactions_is_empty() {
    let node = with_aborted();
    let owner = read_file(&node.disk, Path::new("/archive/milena.cluster"), 1024).expect("the owner");
    let owner = String::from_utf8(owner).expect("text");
    let cluster = owner.lines().find_map(|line| line.strip_prefix("cluster.id=")).expect("its id");
    let missing = || {
        let mut inventory = Inventory::read(&node.disk, Path::new("/archive"), cluster).expect("a store");
        for batch in parse(&node.records(REMOTE_LOG_METADATA, 0)) {
            let values = batch.records(batch.body()).filter_map(|record| record.expect("a record").value);
            values.for_each(|value| inventory.replay(value, batch.producer_id));
        }
        let found = inventory.compare(|_| true, |_, _| {}).expect("the disk works");
        found.missing.iter().map(|copy| copy.base.0).collect::<Vec<_>>()
    };
    assert!(missing().is_empty());
    write_file(&node.disk, &copy_at(&node, 2).with_extension("txnindex"), b"").expect("the disk works");
    assert_eq!(missing(), [2]);
}

#[test]
fn a_copy_that_is_half_gone_is_not_taken_for_one_without_aborted_transactions() {
    let node = listed_by_kafka(with_aborted());
    clear_disk(&node);
    for extension in ["snapshot", "txnindex"] {
        node.disk.unlink(&copy_at(&node, 2).with_extension(extension)).expect("the disk works");
    }
    assert_eq!(committed(&node, 0).aborted_transactions.map(|list| list.len()), Some(1));
}
