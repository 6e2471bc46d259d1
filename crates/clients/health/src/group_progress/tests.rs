use super::*;

#[test]
fn progress_of_every_group_type() {
    let exact = |completed| Some(ShareCompletion::Exact { completed, dropped: 0, last_dropped: None });
    let kafka = |lag| Some(ShareCompletion::Lag(lag));
    // The offset, the share state, the log's [start, data end, end], and then [committed, next, lag, deleted].
    let cases = [
        ("lagging", 4, None, [0, 10, 10], [4, 4, 6, 0]),
        ("caught up", 10, None, [0, 10, 10], [10, 10, 0, 0]),
        ("only a marker", 9, None, [0, 9, 10], [9, 10, 0, 0]),
        ("record and marker", 8, None, [0, 9, 10], [8, 8, 2, 0]),
        ("partly deleted", 1, None, [7, 10, 10], [1, 7, 3, 6]),
        ("start read later", 1, None, [12, 12, 10], [1, 10, 0, 9]),
        ("all acknowledged", 200, exact(0), [0, 200, 200], [200, 200, 0, 0]),
        ("all acknowledged", 0, kafka(0), [0, 200, 200], [200, 200, 0, 0]),
        ("three new", 200, exact(0), [0, 203, 203], [200, 200, 3, 0]),
        ("three new", 0, kafka(3), [0, 203, 203], [0, 200, 3, 0]),
        ("deleted once acknowledged", 203, exact(0), [203, 203, 203], [203, 203, 0, 0]),
        ("deleted once acknowledged", 200, kafka(0), [203, 203, 203], [203, 203, 0, 0]),
        ("deleted unread", 200, kafka(2), [203, 203, 203], [200, 203, 0, 2]),
        ("out of order", 0, exact(2), [0, 5002, 5002], [0, 0, 5000, 0]),
        ("absurd count", 1, exact(i64::MAX), [0, 5, 5], [5, 5, 0, 0]),
    ];
    for (name, offset, share, log, expected) in cases {
        let position = Position { offset: Offset(offset), committed_at: None, share: share.map(Box::new) };
        let [start, data_end, end] = log.map(|offset| Some(Offset(offset)));
        let found = Progress::new(Some(&position), LogOffsets { start, end, data_end });
        let numbers = [found.committed.map(|at| at.0), found.next.map(|at| at.0), found.lag, found.deleted];
        assert_eq!(numbers, expected.map(Some), "{name}: {share:?}");
        assert_eq!(found.only_markers, name == "only a marker", "{name}");
    }
}

#[test]
fn unknown_lag_is_not_zero() {
    let position = Position { offset: Offset(5), committed_at: None, share: None };
    let log = |start: Option<i64>, end: Option<i64>| LogOffsets {
        start: start.map(Offset),
        end: end.map(Offset),
        data_end: None,
    };
    for log in [log(None, None), log(None, Some(9)), log(Some(0), Some(4))] {
        for position in [Some(&position), None] {
            assert_eq!(Progress::new(position, log).lag_in_total(), None, "{position:?}, {log:?}");
        }
    }
    assert_eq!(Progress::new(None, log(Some(4), Some(4))).lag_in_total(), Some(0));
}

#[test]
fn a_group_counts_as_stopped_only_with_evidence() {
    let ago = |minutes: i64| Timestamp(1000 * HOUR_MS - minutes * 60_000);
    // Minutes since the last commit, the coordinator's start, and the last standalone commit.
    let cases = [
        ("rare checkpoints", Some(45), Some(9000), Some(45), Activity::Standalone),
        ("reset of a running job", Some(0), Some(9000), Some(10), Activity::Standalone),
        ("daily job", Some(1500), Some(9000), Some(1500), Activity::Unknown),
        ("removed job", Some(5000), Some(9000), Some(5000), Activity::Stopped),
        ("members left", Some(0), Some(9000), None, Activity::Stopped),
        ("failover", Some(10), Some(1), None, Activity::Unknown),
        ("failover, long silent", Some(5000), Some(1), None, Activity::Stopped),
        ("Apache Kafka", None, None, None, Activity::Unknown),
    ];
    for (name, commit, since, standalone, expected) in cases {
        let tracking = since.map(|since| CommitTracking { since: ago(since), last_standalone: standalone.map(ago) });
        let signs = SignsOfLife { has_members: false, is_share: false, last_commit: commit.map(ago), tracking };
        assert_eq!(Activity::of(signs, ago(0)), expected, "{name}");
        assert_eq!(Activity::of(SignsOfLife { has_members: true, ..signs }, ago(0)), Activity::Members);
        assert_eq!(Activity::of(SignsOfLife { is_share: true, ..signs }, ago(0)), Activity::Stopped);
    }
}
