//! A store that throttles some partitions, or does not answer for them, holds up only these. S3 throttles by prefix.

use std::{ops::Range, path::Path, sync::Arc};

use protocol::{
    ErrorCode,
    messages::{
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        delete_topics::DeleteTopicsRequest,
        fetch::FetchRequest,
    },
    types::Offset,
};
use storage::Disk;

use crate::{
    batches::{batch, values},
    far_store::FarStore,
    node::TestNode,
    requests::{bytes, fetch_partition, fetch_request, fetched, produce_request},
    tiers::{TIERED, changed_configs, numbers, settle},
};

/// In the paths of the copies of the topic `slow`.
const SLOW: &str = "/slow-";
/// More than there are workers of any kind.
const MANY: i32 = 12;
/// Keeps the segments on the disk.
const KEPT: [(&str, &str); 3] = [TIERED[0], TIERED[1], TIERED[3]];

/// A node with the topic `slow` of so many partitions, and `t` of one. Workers meet `slow` first.
fn node(partitions: i32, configs: &[(&'static str, &'static str)]) -> (TestNode, Arc<FarStore>) {
    let (node, store) = FarStore::node(&[("rlmm.config.remote.log.metadata.topic.num.partitions", "1")]);
    let slow = node.topic("slow", partitions, configs);
    while node.topic("t", 1, configs) < slow {
        let topic_names = vec!["t".into()];
        node.ask(5, &DeleteTopicsRequest { topic_names, timeout_ms: 1000, ..Default::default() });
    }
    settle(&node);
    (node, store)
}

/// Writes to the first partitions of a topic.
fn write(node: &TestNode, topic: &'static str, partitions: i32, numbers: Range<i64>) {
    for number in numbers {
        let batches: Vec<_> = (0..partitions).map(|index| (topic, index, batch(&[&number.to_string()]))).collect();
        node.ask(9, &produce_request(1, &batches));
    }
}

fn set(node: &TestNode, topic: &'static str, config: (&'static str, &'static str)) {
    assert_eq!(node.ask(1, &changed_configs(topic, &[config])).responses[0].error_code, ErrorCode::NONE);
}

/// How many complete copies the store has of a topic.
fn copies(node: &TestNode, topic: &str) -> usize {
    let root = Path::new("/archive/kafka-tiered-storage");
    let dirs = node.disk.list(root).expect("the folder").into_iter().filter(|dir| dir.name.starts_with(topic));
    let files = dirs.flat_map(|dir| node.disk.list(&root.join(&dir.name)).expect("its copies"));
    files.filter(|file| file.name.ends_with(".snapshot")).count()
}

fn failure(node: &TestNode) -> Option<String> {
    node.node.remote.activity.failure()
}

#[test]
fn a_partition_that_the_store_refuses_holds_up_no_other_and_is_reported_until_it_is_copied() {
    // The second also refuses to show the copy that was completed last, which proves that the store is the right one.
    for operation in ["open", ""] {
        let (node, store) = node(1, &TIERED);
        write(&node, "slow", 1, 0..2);
        settle(&node);
        *store.refused.lock() = Some((operation, SLOW));
        write(&node, "slow", 1, 2..4);
        (0..10).for_each(|_| node.pass_ms(100));
        for number in 0..30 {
            write(&node, "t", 1, number..number + 1);
            (0..10).for_each(|_| node.pass_ms(100));
            assert_eq!(node.segments("t"), [number], "{operation:?}");
            assert!(failure(&node).is_some_and(|reason| reason.contains(SLOW)), "{operation:?} at {number}");
        }
        *store.refused.lock() = None;
        settle(&node);
        assert_eq!((node.segments("slow"), failure(&node)), (vec![3], None), "{operation:?}");
    }
}

#[test]
fn many_partitions_that_fail_are_tried_once_a_second_and_all_go_on_once_one_does() {
    let (node, store) = node(60, &TIERED);
    *store.refused.lock() = Some(("open", SLOW));
    write(&node, "slow", 60, 0..2);
    (0..100).for_each(|_| node.pass_ms(1000));
    // Each try leaves a record in the remote log metadata.
    let tries = node.node.remote.activity.copy_errors.get();
    assert!((60..=2 * 60 + 100).contains(&tries), "{tries}");
    *store.refused.lock() = None;
    (0..25).for_each(|_| node.pass_ms(1000));
    assert_eq!((copies(&node, "slow"), failure(&node)), (60, None));
}

#[test]
fn copies_that_the_store_refuses_leave_the_limit_to_others() {
    let (node, store) = FarStore::node(&[("remote.log.manager.copy.max.bytes.per.second", "100")]);
    ["slow", "t"].into_iter().for_each(|topic| _ = node.topic(topic, 1, &TIERED));
    *store.refused.lock() = Some(("open", SLOW));
    (0..2).for_each(|_| _ = node.produced("slow", batch(&[&"x".repeat(10_000)])));
    settle(&node);
    write(&node, "t", 1, 0..4);
    settle(&node);
    assert_eq!(node.segments("t"), [3]);
}

#[test]
fn partitions_whose_uploads_time_out_leave_workers_for_others() {
    let (node, store) = node(MANY, &TIERED);
    *store.refused.lock() = Some(("open", SLOW));
    write(&node, "slow", MANY, 0..2);
    (0..2).for_each(|_| settle(&node));
    store.stall(&node, "remote-copier", ("open", SLOW), |second| {
        (0..40).for_each(|_| second());
        write(&node, "t", 1, 0..4);
        second();
        assert_eq!(copies(&node, "t"), 3);
    });
}

#[test]
fn segments_leave_the_disk_while_the_store_refuses_to_show_other_copies() {
    let (node, store) = node(MANY, &KEPT);
    for (topic, partitions) in [("t", 1), ("slow", MANY)] {
        write(&node, topic, partitions, 0..3);
        settle(&node);
    }
    *store.refused.lock() = Some(("", SLOW));
    ["slow", "t"].into_iter().for_each(|topic| set(&node, topic, TIERED[2]));
    settle(&node);
    assert_eq!((node.segments("t"), node.segments("slow")), (vec![2], vec![0, 1, 2]));
    assert!(failure(&node).is_some_and(|reason| reason.contains(SLOW)));
    *store.refused.lock() = None;
    settle(&node);
    assert_eq!((node.segments("slow"), failure(&node)), (vec![2], None));
}

#[test]
fn segments_leave_the_disk_while_the_store_does_not_answer_for_other_copies() {
    let (node, store) = node(1, &KEPT);
    for topic in ["t", "slow"] {
        write(&node, topic, 1, 0..3);
        settle(&node);
    }
    store.stall(&node, "remote-inspector", ("stat", SLOW), |second| {
        set(&node, "slow", TIERED[2]);
        (0..3).for_each(|_| second());
        set(&node, "t", TIERED[2]);
        (0..3).for_each(|_| second());
        assert_eq!((node.segments("t"), node.segments("slow")), (vec![2], vec![0, 1, 2]));
    });
}

#[test]
fn copies_are_deleted_while_the_store_refuses_or_stalls_those_of_other_partitions() {
    for (partitions, is_refused) in [(1, false), (MANY, true)] {
        let (node, store) = node(partitions, &TIERED);
        for (topic, partitions, count) in [("t", 1, 3), ("slow", partitions, 24 / i64::from(partitions) + 1)] {
            write(&node, topic, partitions, 0..count);
            settle(&node);
        }
        let expire = |topic| set(&node, topic, ("retention.ms", "1000"));
        if is_refused {
            *store.refused.lock() = Some(("remove", SLOW));
            expire("slow");
            settle(&node);
        }
        store.stall(&node, "remote-expirer", ("remove", SLOW), |second| {
            expire("slow");
            (0..2).for_each(|_| second());
            expire("t");
            (0..2).for_each(|_| second());
            assert_eq!(copies(&node, "t"), 0, "{partitions} partitions");
        });
    }
}

#[test]
fn copies_are_deleted_while_the_store_refuses_to_show_the_last_one() {
    let (node, store) = node(1, &TIERED);
    for topic in ["t", "slow"] {
        write(&node, topic, 1, 0..3);
        settle(&node);
    }
    *store.refused.lock() = Some(("", SLOW));
    let partitions = vec![DeleteRecordsPartition::before(0, Offset(2))];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    settle(&node);
    assert_eq!(copies(&node, "t"), 0);
}

#[test]
fn old_records_are_read_while_the_store_does_not_answer_for_other_partitions() {
    let (node, store) = node(1, &TIERED);
    write(&node, "slow", 1, 0..i64::from(MANY) + 1);
    write(&node, "t", 1, 0..2);
    settle(&node);
    store.stall(&node, "remote-opener", ("read", SLOW), |second| {
        // Each consumer needs another copy.
        for offset in 0..MANY.into() {
            assert!(node.start(12, &fetch_request(&[("slow", &[fetch_partition(0, offset)])])).is_waiting());
        }
        // The stalled partition comes first, and would fill the response.
        let both = fetch_request(&[("slow", &[fetch_partition(0, 0)]), ("t", &[fetch_partition(0, 0)])]);
        let both = FetchRequest { max_bytes: 1, ..both };
        let read = (0..4).find_map(|_| {
            let asked = node.start(12, &both);
            second();
            Some(values(&bytes(&fetched(node.answer(asked))[1]))).filter(|read| !read.is_empty())
        });
        assert_eq!(read, Some(numbers(0..1)));
    });
}

#[test]
fn a_topic_whose_downloads_get_no_answer_leaves_workers_for_others() {
    let (node, store) = node(MANY, &TIERED);
    write(&node, "slow", MANY, 0..2);
    write(&node, "t", 1, 0..2);
    settle(&node);
    store.stall(&node, "remote-opener", ("read", SLOW), |second| {
        for index in 0..MANY {
            assert!(node.start(12, &fetch_request(&[("slow", &[fetch_partition(index, 0)])])).is_waiting());
        }
        second();
        let read = (0..4).find_map(|_| {
            let asked = node.start(12, &fetch_request(&[("t", &[fetch_partition(0, 0)])]));
            second();
            Some(values(&bytes(&fetched(node.answer(asked))[0]))).filter(|read| !read.is_empty())
        });
        assert_eq!(read, Some(numbers(0..1)));
    });
}

#[test]
fn a_topic_whose_uploads_get_no_answer_leaves_workers_for_others() {
    let (node, store) = node(MANY, &TIERED);
    store.stall(&node, "remote-copier", ("open", SLOW), |second| {
        write(&node, "slow", MANY, 0..2);
        (0..3).for_each(|_| second());
        write(&node, "t", 1, 0..4);
        (0..2).for_each(|_| second());
        assert_eq!(copies(&node, "t"), 3);
    });
}
