//! Tiered topics whose store is on another machine: the bytes of a copy have to be fetched before they are read.

use std::{collections::VecDeque, sync::Arc};

use protocol::{
    ErrorCode,
    messages::fetch::{FetchPartition, FetchRequest},
};

use crate::{
    batches::{batch, parse, timed},
    far_store::{Cache, FarStore},
    node::TestNode,
    requests::{bytes, fetch_partition, fetch_request, fetched, only_fetched, produce_request},
    tiers::{TIERED, numbers, read, settle},
};

/// A node with a store that is far away. Its topic `t` has ten batches in each segment.
fn node() -> (TestNode, Arc<FarStore>) {
    let (node, store) = FarStore::node(&[]);
    let size = batch(&["00"]).len() * 10;
    let configs = TIERED.map(|(name, value)| match name {
        "internal.segment.bytes" => (name, &*size.to_string().leak()),
        _ => (name, value),
    });
    node.topic("t", 1, &configs);
    (node, store)
}

#[test]
fn a_consumer_reads_everything() {
    let (node, _) = node();
    for at in 10..65 {
        node.produced("t", batch(&[&at.to_string()]));
    }
    settle(&node);
    assert_eq!(node.segments("t"), [50]);
    assert_eq!((read(&node, 0, 0), read(&node, 17, 1)), (numbers(10..65), numbers(27..65)));
}

#[test]
fn a_search_by_time_fetches_what_it_needs() {
    let (node, _) = node();
    let begin = node.now().wall.0;
    for at in 0..45 {
        node.produced("t", timed(&[begin + 1000 * at]));
    }
    settle(&node);
    assert!(node.segments("t")[0] >= 20);
    let found = [-1, 0, 1, 2500, 11_000, 19_001].map(|after| node.list_offset(11, "t", begin + after).offset.0);
    assert_eq!(found, [0, 0, 1, 3, 11, 20]);
}

#[test]
fn a_consumer_gets_an_error_while_the_store_is_away_and_goes_on_afterwards() {
    let (node, store) = node();
    for at in 10..35 {
        node.produced("t", batch(&[&at.to_string()]));
    }
    settle(&node);
    let fetch = || {
        let request = fetch_request(&[("t", &[fetch_partition(0, 2)])]);
        only_fetched(node.ask(12, &FetchRequest { max_wait_ms: 500, min_bytes: 1, ..request })).error_code
    };
    *store.refused.lock() = Some(("read", ""));
    assert_eq!(fetch(), ErrorCode::KAFKA_STORAGE_ERROR);
    *store.refused.lock() = None;
    assert_eq!((fetch(), read(&node, 0, 0)), (ErrorCode::NONE, numbers(10..35)));
}

#[test]
fn a_slow_consumer_of_many_partitions_downloads_about_what_it_reads() {
    const PARTITIONS: i32 = 24;
    // Java's consumer and fetch sessions put a partition last once it has returned records. librdkafka begins each
    // fetch with the next partition.
    for is_java in [true, false] {
        let (node, store) = FarStore::node(&[]);
        let size = batch(&["a"]).len();
        let segment = ("internal.segment.bytes", &*(4 * size).to_string().leak());
        node.topic("t", PARTITIONS, &[TIERED[0], segment, TIERED[2], TIERED[3]]);
        let batches: Vec<_> = (0..PARTITIONS).map(|index| ("t", index, batch(&["a"]))).collect();
        (0..9).for_each(|_| _ = node.ask(9, &produce_request(1, &batches)));
        settle(&node);
        assert_eq!(node.segments("t"), [8]);
        *store.cache.lock() = Some(Cache::of(12));

        let partition = |index| FetchPartition { partition_max_bytes: size as i32, ..fetch_partition(index, 0) };
        let (mut wanted, mut read) = ((0..PARTITIONS).map(partition).collect::<VecDeque<_>>(), 0);
        while !wanted.is_empty() {
            let request = fetch_request(&[("t", wanted.make_contiguous())]);
            let request = FetchRequest { max_wait_ms: 500, max_bytes: 3 * size as i32, ..request };
            for data in fetched(node.ask(12, &request)) {
                assert_eq!(data.error_code, ErrorCode::NONE);
                let records = bytes(&data);
                let Some(next) = parse(&records).last().map(|batch| batch.next_offset()) else { continue };
                read += records.len() as u64;
                let at = wanted.iter().position(|one| one.partition == data.partition_index).expect("it was asked");
                wanted[at].fetch_offset = next;
                if is_java {
                    wanted.make_contiguous()[at..].rotate_left(1);
                }
            }
            wanted.retain(|one| one.fetch_offset.0 < 8);
            wanted.rotate_left(usize::from(!is_java && !wanted.is_empty()));
            assert!(node.elapsed_ms() < 60_000, "the consumer waits too often");
        }
        let downloaded = store.cache.lock().as_ref().map_or(0, |cache| cache.downloaded);
        assert!(downloaded < 2 * read, "{downloaded} bytes for {read}; like Java: {is_java}");
    }
}
