//! Elections among logs that have diverged, or have lost committed records.

use super::*;
use crate::controller::unclean_recovery::LostCommit;

/// Broker 2 has left the ISR, and the others stop uncleanly. Returns the leader once all have reported their logs.
fn recover_with(in_sync: &LogEnd, earlier_leader: &LogEnd) -> Option<i32> {
    leader(&reported(in_sync, earlier_leader))
}

fn reported(in_sync: &LogEnd, earlier_leader: &LogEnd) -> World {
    let mut world = three("2");
    // Gives the partition the epochs that the logs have.
    for id in [1, 2, 3, 1, 2, 3] {
        restart(&mut world, id);
        agree(&mut world, &[1, 2, 3]);
    }
    agree(&mut world, &[1, 3]);
    [1, 2, 3].into_iter().for_each(|id| restart(&mut world, id));
    for (id, end) in [(2, earlier_leader), (1, in_sync), (3, in_sync)] {
        report(&mut world, id, end.clone());
    }
    world
}

#[test]
fn a_later_epoch_wins_unless_its_uncommitted_records_replace_those_of_the_in_sync_replicas() {
    let in_sync = LogEnd::new(LeaderEpoch(1), Offset(49));
    for (uncommitted, expected) in [
        (&[(2, 48)][..], 1),
        (&[(3, 50), (2, 48)], 1),
        // The in-sync replicas have lost unsynced records.
        (&[(2, 49), (1, 40)], 2),
        // They were restored from a backup, with a record that they had truncated later.
        (&[], 2),
    ] {
        let uncommitted = uncommitted.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect();
        let earlier_leader = LogEnd { uncommitted, ..LogEnd::new(LeaderEpoch(3), Offset(52)) };
        assert_eq!(recover_with(&in_sync, &earlier_leader), Some(expected), "{earlier_leader:?}");
    }
}

#[test]
fn a_long_log_with_other_records_does_not_hide_a_lost_commit() {
    let lost_commit = Some(LostCommit { epoch: LeaderEpoch(2), offset: Offset(55) });
    let in_sync = LogEnd { lost_commit, ..LogEnd::new(LeaderEpoch(1), Offset(40)) };
    for (epoch, uncommitted_from, expected) in [(1, 50, None), (3, 50, None), (2, 50, Some(2)), (3, 55, Some(2))] {
        let uncommitted = vec![(LeaderEpoch(epoch), Offset(uncommitted_from))];
        let other = LogEnd { uncommitted, ..LogEnd::new(LeaderEpoch(epoch), Offset(60)) };
        assert_eq!(recover_with(&in_sync, &other), expected, "{other:?}");
    }
}

#[test]
fn only_the_offsets_beyond_the_longest_log_are_lost_if_all_replicas_lose_the_same_commit() {
    let lost_commit = Some(LostCommit { epoch: LeaderEpoch(2), offset: Offset(55) });
    for epoch in [1, 2] {
        let end = |offset| LogEnd { lost_commit, ..LogEnd::new(LeaderEpoch(epoch), Offset(offset)) };
        let ends = [(BrokerId(1), end(40)), (BrokerId(2), end(30))];
        assert_eq!(ends[0].1.lost_offsets(&ends), Some(Offset(40)..Offset(55)), "epoch {epoch}");
    }
}

#[test]
fn if_every_replica_lacks_committed_records_the_one_that_keeps_most_comes_first() {
    let lost_commit = Some(LostCommit { epoch: LeaderEpoch(1), offset: Offset(100) });
    let in_sync = LogEnd { lost_commit, ..LogEnd::new(LeaderEpoch(1), Offset(60)) };
    for (diverges_at, best, kept) in [(90, 2, 90), (50, 1, 60)] {
        let uncommitted =
            [(0, 10), (1, 40), (2, diverges_at)].map(|(epoch, at)| (LeaderEpoch(epoch), Offset(at))).into();
        let world = reported(&in_sync, &LogEnd { uncommitted, ..LogEnd::new(LeaderEpoch(2), Offset(95)) });
        let [(key, lost)] = &world.controller.blocked_recoveries(&world.sessions)[..] else { panic!("not blocked") };
        assert_eq!(*lost, Offset(kept)..Offset(100));
        assert_eq!(world.controller.longest_logs(*key, &world.partition("t", 0))[0], BrokerId(best));
    }
}

#[test]
fn a_prefix_with_a_higher_high_watermark_does_not_come_before_the_longer_log() {
    let lost_commit = Some(LostCommit { epoch: LeaderEpoch(2), offset: Offset(84) });
    let end = |high_watermark, offset| LogEnd {
        uncommitted: vec![(LeaderEpoch(1), Offset(high_watermark))],
        ..LogEnd::new(LeaderEpoch(1), Offset(offset))
    };
    let emptied = LogEnd { lost_commit, ..LogEnd::new(LeaderEpoch::NONE, Offset::ZERO) };
    let ends: Vec<_> = (1..).map(BrokerId).zip([emptied, end(62, 72), end(50, 74)]).collect();
    assert_eq!([1, 2].map(|at| ends[at].1.unavoidable_loss_from(&ends)), [Some(Offset(62)); 2]);
}

#[test]
fn a_short_log_that_has_lost_a_commit_does_not_lower_what_the_others_keep() {
    let lost_commit = Some(LostCommit { epoch: LeaderEpoch(2), offset: Offset(100) });
    let end = |offset| LogEnd::new(LeaderEpoch(1), Offset(offset));
    let outdated = LogEnd { uncommitted: vec![(LeaderEpoch(1), Offset(10))], ..end(90) };
    let ends = [LogEnd { lost_commit, ..end(20) }, LogEnd { lost_commit, ..end(60) }, outdated.clone()];
    let ends: Vec<_> = (1..).map(BrokerId).zip(ends).collect();
    assert_eq!(outdated.lost_offsets(&ends), Some(Offset(60)..Offset(100)));
}
