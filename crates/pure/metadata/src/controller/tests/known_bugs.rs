//! Bugs that Apache Kafka's controller had: with each of them, a test must fail.

use protocol::bugs;

use super::{
    alter_partition::{
        a_broker_that_restarted_since_the_leader_heard_it_does_not_enter_the_isr,
        a_wish_that_rests_on_the_past_or_is_not_the_leaders_is_refused,
    },
    brokers::{
        a_kill_after_a_clean_stop_took_the_partitions_strikes_the_broker_from_the_eligible_ones,
        nobody_leads_while_the_last_leader_is_fenced, producer_ids_come_in_blocks_of_a_thousand_and_never_twice,
    },
    configs::min_insync_replicas_voids_eligible_replicas_after_the_change,
    reassignments::a_partition_moves_once_its_new_brokers_are_in_sync,
    unclean_recovery::after_a_power_cut_a_broker_with_a_new_disk_empties_nobody_in_whatever_order_they_return,
};

const BUGS: [(&str, fn()); 8] = [
    ("restarted-broker-joins", a_broker_that_restarted_since_the_leader_heard_it_does_not_enter_the_isr),
    ("unclean-stop-is-clean", a_kill_after_a_clean_stop_took_the_partitions_strikes_the_broker_from_the_eligible_ones),
    ("fenced-last-leader-leads", nobody_leads_while_the_last_leader_is_fenced),
    ("eligible-despite-min-isr", min_insync_replicas_voids_eligible_replicas_after_the_change),
    ("outdated-controller-decides", a_wish_that_rests_on_the_past_or_is_not_the_leaders_is_refused),
    ("reassignment-ends-early", a_partition_moves_once_its_new_brokers_are_in_sync),
    (
        "last-leader-empties-others",
        after_a_power_cut_a_broker_with_a_new_disk_empties_nobody_in_whatever_order_they_return,
    ),
    ("producer-ids-twice", producer_ids_come_in_blocks_of_a_thousand_and_never_twice),
];

#[test]
fn each_known_bug_is_noticed() {
    bugs::are_noticed(&BUGS);
}
