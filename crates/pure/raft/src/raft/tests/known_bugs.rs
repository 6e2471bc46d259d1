//! Bugs that Apache Kafka's quorum had. With each of them, a test must fail.

use protocol::bugs;

use super::{
    a_replica_stops_rather_than_lose_what_was_committed, an_observer_rests_while_its_leader_is_silent,
    storms::a_new_quorum_has_a_leader_soon_even_if_the_first_votes_are_split, transcripts::the_stories_go_as_written,
};

const BUGS: [(&str, fn()); 5] = [
    (
        "forgetful-voter-counts",
        super::storms::whichever_disks_are_lost_the_replicas_agree_and_nothing_committed_is_lost,
    ),
    ("lonely-leader-stays", the_stories_go_as_written),
    ("truncates-committed-metadata", a_replica_stops_rather_than_lose_what_was_committed),
    ("elections-in-step", a_new_quorum_has_a_leader_soon_even_if_the_first_votes_are_split),
    ("observer-never-rests", an_observer_rests_while_its_leader_is_silent),
];

#[test]
fn each_known_bug_is_noticed() {
    bugs::are_noticed(&BUGS);
}
