//! All cases use partitions that got a record every minute from time zero on, so offsets are also minutes.

use client::{admin::ShareCompletion, cluster::Partition};
use protocol::{
    ErrorCode,
    types::{BrokerId, LeaderEpoch, Uuid},
};

use super::*;
use crate::group_progress::Position;

const PLACE: Place = (0, 0);
const NOW: i64 = 2000;

fn minute(minute: i64) -> Timestamp {
    Timestamp(minute * 60_000)
}

fn group(kind: &str, activity: Activity, offset: i64, committed_at: i64) -> Group {
    let position = Position { offset: Offset(offset), committed_at: Some(minute(committed_at)), share: None };
    let mut group = Group {
        id: "g".to_owned(),
        kind: kind.to_owned(),
        state: if activity == Activity::Members { "Stable" } else { "Empty" }.to_owned(),
        activity,
        members: None,
        refusal: None,
        positions: vec![(PLACE, position)],
        assigned: Some([PLACE].into_iter().collect()),
        assigned_at: None,
        assigned_before: None,
        table_problems: SortedSet::new(),
    };
    if activity == Activity::Standalone {
        group.assign_active_topics(minute(NOW));
    }
    group
}

/// Provides only the offsets that the rules request. The last offset before `end` is a transaction marker.
fn classify(groups: Vec<Group>, end: i64) -> Groups {
    let (error, leader) = (ErrorCode::NONE, BrokerId(1));
    let partition = Partition {
        index: 0,
        leader: Some(leader),
        leader_epoch: LeaderEpoch(0),
        replicas: vec![leader],
        isr: vec![leader],
        offline: Vec::new(),
        error,
    };
    let partitions = vec![partition.clone(), Partition { index: 1, ..partition }];
    let topics = &[Topic { name: "t".to_owned(), id: Uuid::ZERO, internal: false, error, partitions }];
    let mut ends = Offsets::none(topics);
    ends.extend(vec![(PLACE, Offset(end)), ((0, 1), Offset(end))]);
    let (logs, at_time) = Default::default();
    let mut facts = Facts { topics, ends: &ends, now: minute(NOW), overdue_ms: 600_000, logs, at_time };
    let needed = facts.needed_lookups(&groups);
    assert!(needed.times.len() <= TIMES_MAX + COMMIT_AGES_MS.len() + 1);
    let all_at = |places: &SortedSet<Place>, offset| places.iter().map(|place| (*place, Offset(offset))).collect();
    facts.logs.starts = all_at(&needed.starts, 0);
    facts.logs.data_ends = all_at(&needed.data_ends, end - 1);
    for (time, places) in &needed.times {
        facts.at_time.insert(*time, all_at(places, if *time < minute(end) { time.0 / 60_000 } else { -1 }));
    }
    let found = facts.classify(groups, SortedSet::new());
    assert!(found.unknown.is_empty());
    found
}

#[test]
fn lag_is_reported_according_to_who_consumes() {
    // The offset, the time of its commit, the end, and how many groups are [slow, abandoned, without members].
    let cases = [
        (Activity::Members, NOW - 5, NOW, NOW, [0, 0, 0]),
        (Activity::Members, NOW - 180, NOW, NOW, [1, 0, 0]),
        (Activity::Members, 499, 500, 500, [0, 0, 0]),
        (Activity::Standalone, NOW - 180, NOW, NOW, [1, 0, 0]),
        (Activity::Standalone, NOW - 180, NOW - 30, NOW, [1, 0, 0]),
        // Caught up at its last checkpoint.
        (Activity::Standalone, NOW - 9, NOW - 9, NOW, [0, 0, 0]),
        (Activity::Standalone, NOW - 45, NOW - 45, NOW - 45, [0, 0, 0]),
        // Caught up then, but it may have crashed since.
        (Activity::Standalone, NOW - 14, NOW - 14, NOW, [0, 0, 1]),
        (Activity::Standalone, NOW - 45, NOW - 45, NOW, [0, 0, 1]),
        // The job has moved on to other topics.
        (Activity::Standalone, 100, 100, NOW, [0, 0, 0]),
        (Activity::Stopped, NOW - 5, NOW, NOW, [0, 1, 0]),
        (Activity::Stopped, NOW - 1, NOW, NOW, [0, 0, 0]),
        (Activity::Unknown, NOW - 180, NOW, NOW, [0, 0, 1]),
    ];
    for kind in ["classic", "consumer", "streams", "share"] {
        for (activity, offset, committed_at, end, expected) in cases {
            let found = classify(vec![group(kind, activity, offset, committed_at)], end);
            let counts = [found.slow.len(), found.abandoned.len(), found.without_members.len()];
            assert_eq!(counts, expected, "{kind}, {activity:?} at {offset}");
        }
    }
}

#[test]
fn a_share_group_is_judged_by_its_unfinished_records() {
    let exact = |at| ShareCompletion::Exact { completed: NOW - 3, dropped: 20, last_dropped: Some(minute(at)) };
    let cases =
        [(ShareCompletion::Lag(3), 0, 0), (ShareCompletion::Lag(60), 1, 0), (exact(NOW), 0, 20), (exact(0), 0, 0)];
    for (share, slow, dropped) in cases {
        let mut group = group("share", Activity::Members, 0, NOW);
        group.positions[0].1.share = Some(Box::new(share));
        let found = classify(vec![group], NOW);
        assert_eq!(found.slow.len(), slow, "{share:?}");
        assert_eq!(found.dropped.iter().map(|lost| lost.records).sum::<i64>(), dropped, "{share:?}");
    }
}

fn without_commits(assigned_at: Option<i64>) -> Group {
    Group { positions: Vec::new(), assigned_at: assigned_at.map(minute), ..group("classic", Activity::Members, 0, 0) }
}

#[test]
fn a_new_consumer_owes_commits_only_for_records_that_arrived_after_it() {
    let cases = [
        (Some(600), 500, Arrivals::BeforeAssignment),
        (Some(NOW - 5), NOW, Arrivals::BeforeAssignment),
        (Some(400), 500, Arrivals::SinceAssignment),
        (None, 500, Arrivals::Unknown),
    ];
    for (assigned_at, end, expected) in cases {
        assert_eq!(classify(vec![without_commits(assigned_at)], end).uncommitted[0].arrivals, expected);
    }
}

#[test]
fn thousands_of_groups_need_few_lookups() {
    let groups = (0..NOW).flat_map(|at| [without_commits(Some(at)), group("classic", Activity::Standalone, 0, at)]);
    assert_eq!(classify(groups.collect(), NOW).uncommitted.len(), 2000);
}

#[test]
fn a_consumer_still_owes_commits_after_its_coordinator_has_moved() {
    for (moved_at, expected) in [(400, Arrivals::SinceAssignment), (600, Arrivals::Unknown)] {
        let group = Group { assigned_before: Some(minute(moved_at)), ..without_commits(None) };
        assert_eq!(classify(vec![group], 500).uncommitted[0].arrivals, expected);
    }
}

#[test]
fn a_replay_is_not_urged_on_a_consumer_that_may_be_new() {
    for (moved_at, may_be_new) in [(400, false), (600, true)] {
        let group = Group { assigned_before: Some(minute(moved_at)), ..without_commits(None) };
        let mut cluster = crate::fixtures::snapshot(&[], &[]);
        cluster.groups = classify(vec![group], 500);
        let advice = crate::problems::problems(&cluster)[0].text().helps.to_string();
        assert_eq!(advice.starts_with("No action is needed if"), may_be_new, "{advice}");
    }
}

#[test]
fn a_stuck_partition_of_a_standalone_consumer_stays_reported() {
    // A partition that was merely quiet has an old commit too, but only recent records.
    for (offset, expected) in [(100, vec![TopicPartition::new("t", 1)]), (NOW - 5, Vec::new())] {
        let mut group = group("classic", Activity::Standalone, NOW, NOW);
        let position = Position { offset: Offset(offset), committed_at: Some(minute(100)), share: None };
        group.positions.push(((0, 1), position));
        group.assign_active_topics(minute(NOW));
        let slow = classify(vec![group], NOW).slow;
        assert_eq!(slow.into_iter().flat_map(|group| group.partitions).collect::<Vec<_>>(), expected);
    }
}
