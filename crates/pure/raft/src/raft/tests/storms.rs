//! Random failures for a while, and then none: the replicas have to agree again.

use super::{
    super::Timers,
    quorum::{Quorum, voter},
};
use crate::VoterChange;

/// What happens in addition to kills, power cuts and cut connections.
#[derive(Clone, Copy, PartialEq)]
enum Also {
    Nothing,
    /// Voters leave the quorum and join it again.
    Changes,
    /// Voters lose their disks, as long as any other disk has as much.
    LostDisks,
    /// The same, and the start of the log names fewer voters.
    LostDisksAfterGrowth,
}

/// One run with `count` voters and random failures. The checks are in [`Quorum`].
fn storm(seed: u64, count: i32, also: Also) {
    let mut chance = fastrand::Rng::with_seed(seed);
    let ids = (1..=count).collect::<Vec<_>>();
    let is_configured = also == Also::LostDisks && chance.bool();
    let mut quorum = match also {
        Also::LostDisksAfterGrowth => Quorum::grown(&ids, seed),
        _ if is_configured => Quorum::configured(&ids, seed),
        _ => Quorum::new(&ids, seed),
    };
    let loses_disks = matches!(also, Also::LostDisks | Also::LostDisksAfterGrowth);
    quorum.snapshots = chance.bool();
    quorum.latency_us = [100, 1_000, 4_000][chance.usize(..3)];
    quorum.sync_us = [100, 10_000][chance.usize(..2)];
    // With timeouts this short, replicas compete in elections all the time.
    quorum.timers = Timers {
        election_timeout_ms: 20,
        fetch_timeout_ms: 30,
        election_backoff_max_ms: 20,
        request_timeout_ms: 30,
        retry_backoff_ms: 1,
    };
    ids.iter().for_each(|id| {
        if also == Also::LostDisks {
            quorum.replace_disk(*id)
        } else {
            quorum.kill(*id, false)
        }
        quorum.start(*id);
    });
    let mut proposed = 0;
    for _ in 0..chance.u32(20..200) {
        let one = ids[chance.usize(..ids.len())];
        if loses_disks && chance.u32(..8) == 0 && quorum.is_spare(one) {
            quorum.replace_disk(one);
            if chance.bool() {
                quorum.start(one);
            }
        }
        if also == Also::Changes && chance.u32(..3) == 0 && quorum.leader().is_some() {
            let change = if chance.bool() { VoterChange::Remove(voter(one).key) } else { VoterChange::Add(voter(one)) };
            quorum.change(change);
        }
        match chance.u32(..20) {
            0 => quorum.kill(one, false),
            1 => quorum.kill(one, true),
            2 => ids.iter().for_each(|id| quorum.kill(*id, true)),
            3 | 4 => quorum.cut(one, ids[chance.usize(..ids.len())]),
            5 | 6 => ids.iter().for_each(|other| {
                quorum.cut(one, *other);
                quorum.cut(*other, one);
            }),
            7 | 8 => quorum.heal(),
            // It is back before any other node notices.
            9..12 => {
                let loses_power = chance.bool();
                quorum.kill(one, loses_power);
                quorum.start(one);
            }
            12 => {
                if let Some(leader) = quorum.leader() {
                    quorum.kill(leader, chance.bool());
                }
            }
            _ => {
                for id in &ids {
                    proposed += 1;
                    quorum.propose(*id, &proposed.to_string());
                }
            }
        }
        if chance.u32(..4) == 0 {
            let down = ids.iter().filter(|id| !quorum.is_up(**id)).copied().collect::<Vec<_>>();
            down.into_iter().for_each(|id| quorum.start(id));
        }
        quorum.run([0, 1, 10, 60][chance.usize(..4)]);
    }
    quorum.heal();
    ids.iter().for_each(|id| {
        if !quorum.is_up(*id) {
            quorum.start(*id);
        }
    });
    // By chance, some elections in a row may fail, but not many.
    for _ in 0..100 {
        quorum.run(20);
        if quorum.is_settled() {
            return;
        }
    }
    quorum.table();
    panic!("two seconds after the storm the replicas do not agree:\n{}", quorum.story);
}

fn storms(seeds: std::ops::Range<u64>, also: Also) {
    for seed in seeds {
        let count = [3, 3, 5, 2, 4][(seed % 5) as usize];
        let run = std::panic::catch_unwind(|| storm(seed, count, also));
        if let Err(panic) = run {
            let name = match also {
                Also::Nothing => "after_any_storm",
                Also::Changes => "whoever_votes",
                Also::LostDisks => "whichever_disks",
                Also::LostDisksAfterGrowth => "has_grown",
            };
            eprintln!("again: RAFT_SEED={seed} cargo test -p milena-raft {name}");
            std::panic::resume_unwind(panic);
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "the seed of a run that failed is given by hand")]
fn seeds(from: u64, count: u64) -> std::ops::Range<u64> {
    let seed = std::env::var("RAFT_SEED").ok().and_then(|seed| seed.parse::<u64>().ok());
    seed.map_or(from..from + count, |seed| seed..seed + 1)
}

#[test]
fn after_any_storm_the_replicas_agree_and_nothing_committed_is_lost() {
    storms(seeds(0, 100), Also::Nothing);
}

#[test]
fn whoever_votes_the_replicas_agree_after_a_storm_and_nothing_committed_is_lost() {
    storms(seeds(0, 100), Also::Changes);
    // A new voter lost its power after the leader had counted records that it had not synced.
    storms(seeds(341, 1), Also::Changes);
    // An observer with a silent leader asked only the other replicas, which kept naming that leader.
    storms(seeds(109, 1), Also::Changes);
}

#[test]
pub(super) fn whichever_disks_are_lost_the_replicas_agree_and_nothing_committed_is_lost() {
    storms(seeds(0, 100), Also::LostDisks);
}

#[test]
fn a_quorum_that_has_grown_loses_nothing_with_its_disks_either() {
    storms(seeds(0, 100), Also::LostDisksAfterGrowth);
}

#[test]
pub(super) fn a_new_quorum_has_a_leader_soon_even_if_the_first_votes_are_split() {
    for seed in 0..300 {
        let mut quorum = Quorum::new(&[1, 2, 3], seed);
        // Messages are so slow that several candidates ask for votes before they learn of each other.
        quorum.latency_us = 15_000;
        (1..=3).for_each(|id| quorum.replace_disk(id));
        (1..=3).for_each(|id| quorum.start(id));
        quorum.run(900);
        assert!(quorum.leader().is_some(), "seed {seed}: nobody leads after 900 ms");
    }
}
