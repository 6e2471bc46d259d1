//! The typed encoding.

use proptest::{prelude::*, sample::Index};

use super::{tagged::Value, *};
use crate::{DecodeError, ErrorCode, Reader, types::TopicPartition};

fn decode(bytes: &[u8]) -> Result<StatusReport, DecodeError> {
    StatusReport::read(&mut Reader::new(bytes))
}

/// A report with every type in it.
fn full_report() -> StatusReport {
    let mut report = legacy::tests::parse(legacy::tests::ALL_KINDS);
    report.node.recurring_failures = Some(vec![RecurringFailure {
        operation: FailedOperation::CreateInternalTopic,
        resource: "__consumer_offsets".to_owned(),
        partition: None,
        error: ErrorCode::INVALID_REPLICATION_FACTOR,
        message: Some("tabs\tand\nlines are just text".to_owned()),
        config: Some("offsets.topic.replication.factor".to_owned()),
        replication_factor: Some(3),
        available_brokers: Some(1),
        attempts: u64::MAX,
        duration_ms: 10_000,
        last_attempt_age_ms: 0,
    }]);
    let partitions = Bounded::first(2, (0..5).map(|index| TopicPartition::new("orders", index)));
    assert_eq!((partitions.items.len(), partitions.omitted), (2, 3));
    report.node.stalled_followers =
        Some(vec![StalledFollower { follower: BrokerId(3), partitions, last_fetch_age_ms: 4000 }]);
    let logs = report.node.logs.as_mut().unwrap();
    logs.repairs = Some(RepairTotals { segments: 1, bytes: 2, indexes: 3, discarded_offsets: 4 });
    logs.lost_ends = Some(vec![crate::types::TopicPartition::new("t", 1)].into());
    logs.scrub = Some(ScrubStatus { percent: 42, is_running: true, is_enabled: true, last_completed_ms: Some(9) });
    let state = RepairState::Waiting { brokers: vec![BrokerId(2)], remote_store: true };
    let (holes, ambiguous_transactions) = (Bounded::first(2, [1..2, 5..9, 11..12]), Some(Bounded::first(1, [0, 3])));
    logs.faults.items[0].repair =
        Some(RepairStatus { state, holes, ambiguous_transactions, is_unexplained: Some(true) });
    report
}

#[test]
fn every_type_round_trips() {
    let report = full_report();
    assert_eq!(decode(&report.to_bytes()), Ok(report));
}

#[test]
fn unknown_unchecked_and_healthy_stay_distinct() {
    let checked = DirectoryCheck { age_ms: Some(0), faults: Vec::new() };
    for directories in [None, Some(DirectoryCheck::default()), Some(checked)] {
        for peer_failures in [None, Some(Vec::new())] {
            let node = NodeStatus { directories: directories.clone(), peer_failures, ..NodeStatus::default() };
            let report = StatusReport { node, relayed: Vec::new() };
            assert_eq!(decode(&report.to_bytes()), Ok(report));
        }
    }
}

/// Encodes tagged fields by hand, which also pins the format.
fn section(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let mut bytes = vec![fields.len() as u8];
    for (tag, value) in fields {
        bytes.extend([*tag, value.len() as u8]);
        bytes.extend(value);
    }
    bytes
}

#[test]
fn fields_and_variants_of_a_newer_release_are_tolerated() {
    let newer = || (99, vec![0xff; 3]);
    let low_inodes = section(&[(0, b"\x02/a".to_vec()), (1, vec![6]), newer()]);
    let faults = [vec![2], vec![77], section(&[newer()]), vec![3], low_inodes].concat();
    let node = section(&[(0, vec![0, 0, 0, 7]), (1, vec![0]), (3, section(&[(1, faults), newer()])), newer()]);
    let report = decode(&section(&[(0, node), (1, vec![0]), newer()])).unwrap();

    let faults = vec![DirectoryFault::Unknown, DirectoryFault::LowInodes { dir: "/a".to_owned(), free: 3 }];
    let directories = Some(DirectoryCheck { age_ms: None, faults });
    assert_eq!(report.node, NodeStatus { directories, ..NodeStatus::new(BrokerId(7)) });
    assert_eq!(decode(&report.to_bytes()), Ok(report), "a broker relays an unknown fault as unknown");
}

#[test]
fn an_oversized_list_is_an_error() {
    for (count, is_valid) in [(super::tagged::ITEMS_MAX, true), (super::tagged::ITEMS_MAX + 1, false)] {
        let report = StatusReport { node: NodeStatus::default(), relayed: vec![NodeStatus::default(); count] };
        assert_eq!(decode(&report.to_bytes()).is_ok(), is_valid);
    }
}

#[test]
fn a_missing_required_field_is_an_error() {
    let bytes = section(&[(0, section(&[(1, vec![0])])), (1, vec![0])]);
    assert_eq!(decode(&bytes).unwrap_err().field, "node_id");
}

#[test]
fn ages_are_rounded_up_and_an_unchecked_directory_stays_unchecked() {
    let aged = |age_ms| {
        let directories = Some(DirectoryCheck { age_ms, faults: Vec::new() });
        let status = NodeStatus { directories, ..NodeStatus::default() };
        status.aged(Duration::from_micros(1001)).directories.unwrap().age_ms
    };
    assert_eq!([None, Some(5), Some(u64::MAX)].map(aged), [None, Some(7), Some(u64::MAX)]);
}

proptest! {
    #[test]
    fn truncated_bytes_are_an_error_and_corrupt_bytes_never_panic(at: Index, byte: u8) {
        let mut bytes = full_report().to_bytes();
        let at = at.index(bytes.len());
        prop_assert!(decode(&bytes[..at]).is_err());
        bytes[at] = byte;
        if let Ok(report) = decode(&bytes) {
            legacy::tests::format(&report);
        }
    }
}
