//! Tests the offsets that a mirror copies.

use protocol::types::Offset;

use super::*;
use crate::group::Copies;
use crate::group::{MirroredOffset, NotMirrored};

fn source(offset: i64, high_watermark: i64) -> MirroredOffset {
    MirroredOffset {
        group: "g".into(),
        topic: "t1".into(),
        partition: 0,
        offset: Some(Offset(offset)),
        safe: Offset(offset),
        may_be_ahead: false,
        metadata: "m".into(),
        topic_id: topic_id(1),
        high_watermark: Offset(high_watermark),
        revision: 1,
        truncated_in: None,
        replaces_before: None,
    }
}

fn skipped(bench: &mut Bench, source: MirroredOffset) -> Option<NotMirrored> {
    let Response::MirrorOffsets(Ok(skipped)) = bench.ask(0, Body::MirrorOffsets(&[source])) else { panic!() };
    skipped.first().map(|(.., reason)| *reason)
}

/// Returns the group's offset after the copy.
fn copy(bench: &mut Bench, offset: i64, high_watermark: i64) -> i64 {
    let reason = skipped(bench, source(offset, high_watermark));
    assert!(matches!(reason, None | Some(NotMirrored::Subscribed | NotMirrored::CommittedHere)), "{reason:?}");
    bench.fetch("t1").0
}

fn commit(bench: &mut Bench, offset: i64) {
    assert_eq!(bench.commit(Commit { offset, ..Commit::default() }), OK);
}

#[test]
fn a_copy_is_clamped_and_written_only_when_it_changes() {
    let mut bench = Bench::new();
    assert_eq!([10, 10, 30, 40].map(|end| copy(&mut bench, 20, end)), [10, 10, 20, 20]);
    assert_eq!((bench.log.len(), bench.fetch("t1").1.as_str()), (2, "m"));
    assert_eq!(bench.core().state.offsets.get("g", "t1", 0).unwrap().leader_epoch.0, -1);
}

#[test]
fn a_copy_follows_a_reset_at_the_source_across_a_failover() {
    let mut bench = Bench::new();
    copy(&mut bench, 20, 99);
    bench.restart();
    assert_eq!(copy(&mut bench, 3, 99), 3);
}

#[test]
fn a_consumer_that_has_moved_is_not_rewound_by_a_failover() {
    let mut bench = Bench::new();
    copy(&mut bench, 20, 99);
    commit(&mut bench, 50);
    assert_eq!([20, 25].map(|offset| copy(&mut bench, offset, 99)), [50, 50]);
    bench.restart();
    assert_eq!([25, 60].map(|offset| copy(&mut bench, offset, 99)), [50, 60]);
}

#[test]
fn a_commit_here_yields_only_to_a_change_at_the_source() {
    let mut bench = Bench::new();
    copy(&mut bench, 20, 99);
    commit(&mut bench, 5);
    assert_eq!([20, 21].map(|offset| copy(&mut bench, offset, 99)), [5, 21]);
    commit(&mut bench, 50);
    assert_eq!(copy(&mut bench, 2, 99), 2);
}

#[test]
fn a_copy_passes_a_commit_here_once_the_records_are_here() {
    let mut bench = Bench::new();
    copy(&mut bench, 20, 40);
    commit(&mut bench, 50);
    assert_eq!([40, 60, 99].map(|end| copy(&mut bench, 70, end)), [50, 60, 70]);
}

#[test]
fn a_failback_replaces_only_earlier_commits() {
    let mut bench = Bench::new();
    commit(&mut bench, 50);
    for (aligned_at, expected) in [(i64::MIN, 50), (i64::MAX, 20)] {
        let replaces_before = Some(protocol::types::Timestamp(aligned_at));
        assert_eq!(skipped(&mut bench, MirroredOffset { replaces_before, ..source(20, 99) }), None);
        assert_eq!(bench.fetch("t1").0, expected);
    }
}

#[test]
fn a_group_with_members_is_left_alone_until_they_leave() {
    let mut bench = Bench::new();
    let member = bench.stable_group(1).remove(0).member_id.to_string();
    assert_eq!(skipped(&mut bench, source(20, 99)), Some(NotMirrored::Subscribed));
    assert_eq!(bench.fetch("t1").0, -1);
    bench.leave(&[(&member, None)]);
    assert_eq!(copy(&mut bench, 20, 99), 20);
}

#[test]
fn stale_and_oversized_offsets_are_reported_and_not_written() {
    let mut bench = Bench::new();
    let cases = [
        (MirroredOffset { revision: 2, ..source(1, 9) }, NotMirrored::StateChanged),
        (MirroredOffset { topic_id: topic_id(2), ..source(1, 9) }, NotMirrored::StateChanged),
        (MirroredOffset { topic: "t2".into(), topic_id: topic_id(2), ..source(1, 9) }, NotMirrored::StateChanged),
        (MirroredOffset { metadata: "x".repeat(5_000).into(), ..source(1, 9) }, NotMirrored::TooLarge),
        (MirroredOffset { group: "x".repeat(40_000).into(), ..source(1, 9) }, NotMirrored::TooLarge),
    ];
    for (source, expected) in cases {
        assert_eq!(skipped(&mut bench, source), Some(expected));
    }
    assert!(bench.log.is_empty());
}

#[test]
fn a_copy_does_not_expire_until_the_mirror_has_stopped() {
    let config =
        GroupConfig { offsets_retention_ms: 10_000, offsets_retention_check_interval_ms: 100, ..Default::default() };
    let mut bench = Bench::with(config);
    bench.topics.0.lock().unwrap().has_read_only_topics = true;
    copy(&mut bench, 20, 99);
    for _ in 0..10 {
        bench.pass_ms(3_000);
        assert_eq!(bench.fetch("t1"), (20, "m".to_owned(), OK));
    }
    bench.topics.0.lock().unwrap().has_read_only_topics = false;
    bench.pass_ms(4_000);
    assert_eq!(bench.fetch("t1").0, 20, "consumers have half the retention to return");
    bench.pass_ms(7_000);
    assert_eq!(bench.fetch("t1").0, -1);
}

#[test]
fn a_copy_stays_between_the_safe_offset_and_the_sources() {
    let mut bench = Bench::new();
    let copies = [(20, 3), (30, 20), (40, 3), (10, 3)].map(|(offset, safe)| {
        assert_eq!(skipped(&mut bench, MirroredOffset { safe: Offset(safe), ..source(offset, 99) }), None);
        bench.fetch("t1").0
    });
    assert_eq!(copies, [3, 20, 20, 3], "the last one follows a reset");
}

#[test]
fn a_copy_that_may_be_ahead_is_known_as_such_after_a_failover() {
    let mut bench = Bench::new();
    for (may_be_ahead, offset, expected) in [(false, 20, false), (true, 20, true), (false, 30, true)] {
        assert_eq!(skipped(&mut bench, MirroredOffset { may_be_ahead, ..source(offset, 99) }), None);
        bench.restart();
        let Response::MirroredOffsets(Ok(copies)) = bench.ask(0, Body::MirroredOffsets(&["t1".into()])) else {
            panic!()
        };
        assert_eq!(copies.may_be_ahead, expected);
    }
    for (topic, expected) in [("t2", true), ("t1", false)] {
        bench.ask(0, Body::MirrorCaughtUp(&[topic.into()]));
        bench.restart();
        let listed = bench.ask(0, Body::MirroredOffsets(&["t1".into()]));
        assert!(matches!(listed, Response::MirroredOffsets(Ok(copies)) if copies.may_be_ahead == expected), "{topic}");
    }
}

#[test]
fn only_a_copy_is_deleted_with_the_sources_offset() {
    let mut bench = Bench::new();
    let deleted = || MirroredOffset { offset: None, ..source(0, 99) };
    let copies = |bench: &mut Bench| bench.ask(0, Body::MirroredOffsets(&["t1".into()]));
    copy(&mut bench, 15, 99);
    let expected = Copies { offsets: vec![("g".into(), "t1".into(), 0)], ..Copies::default() };
    assert_eq!(copies(&mut bench), Response::MirroredOffsets(Ok(expected)));
    assert_eq!((skipped(&mut bench, deleted()), bench.fetch("t1").0), (None, -1));
    commit(&mut bench, 7);
    assert_eq!(copies(&mut bench), Response::MirroredOffsets(Ok(Copies::default())));
    assert_eq!((skipped(&mut bench, deleted()), bench.fetch("t1").0), (None, 7));
}

#[test]
fn the_report_of_a_table_here_is_not_replaced_by_that_of_the_sources_table() {
    let (mut bench, group) = (Bench::new(), "milena-table-kafka.t1");
    let stored_after = |bench: &mut Bench, offset| {
        assert_eq!(skipped(bench, MirroredOffset { group: group.into(), ..source(offset, 99) }), None);
        bench.core().state.offsets.get(group, "t1", 0).unwrap().offset.0
    };
    assert_eq!(stored_after(&mut bench, 18), 18);
    assert_eq!(bench.commit(Commit { group, offset: 2, ..Commit::default() }), OK);
    assert_eq!([18, 30, 1].map(|offset| stored_after(&mut bench, offset)), [2, 2, 2]);
}

#[test]
fn a_reset_here_survives_a_failover_and_is_listed() {
    let mut bench = Bench::new();
    copy(&mut bench, 18, 99);
    commit(&mut bench, 2);
    bench.restart();
    for _ in 0..2 {
        assert_eq!((skipped(&mut bench, source(18, 99)), bench.fetch("t1").0), (Some(NotMirrored::CommittedHere), 2));
    }
    let truncated = MirroredOffset { truncated_in: Some(protocol::types::LeaderEpoch(3)), ..source(18, 99) };
    assert_eq!((skipped(&mut bench, truncated), bench.fetch("t1").0), (None, 18));
}
