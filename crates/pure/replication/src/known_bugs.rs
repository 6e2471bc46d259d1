//! Bugs that Apache Kafka's replication had. With each of them, a test must fail.

use protocol::bugs;

use crate::{
    follower::tests::logs_converge,
    isr::tests::{
        fetches_of_strangers_and_of_a_former_life_are_refused,
        who_lacks_what_the_last_leader_may_have_committed_does_not_join,
        who_lags_leaves_only_when_the_controller_agrees_and_returns_when_it_has_all,
        with_too_few_in_sync_nothing_is_committed,
    },
    mirror::tests::a_retried_batch_at_the_same_offset_does_not_hide_divergence,
    repair::tests::a_hole_is_filled_with_the_right_batches_if_each_is_intact_somewhere,
};

const BUGS: [(&str, fn()); 8] = [
    ("repair-ignores-epochs", a_hole_is_filled_with_the_right_batches_if_each_is_intact_somewhere),
    ("mirror-without-check", a_retried_batch_at_the_same_offset_does_not_hide_divergence),
    ("only-leaders-epochs-count", logs_converge),
    ("joins-at-high-watermark", who_lacks_what_the_last_leader_may_have_committed_does_not_join),
    ("commits-below-min-isr", with_too_few_in_sync_nothing_is_committed),
    ("fetch-from-before-restart-counts", fetches_of_strangers_and_of_a_former_life_are_refused),
    ("two-changes-of-the-isr", who_lags_leaves_only_when_the_controller_agrees_and_returns_when_it_has_all),
    ("shrunk-isr-commits-nothing", who_lags_leaves_only_when_the_controller_agrees_and_returns_when_it_has_all),
];

#[test]
fn each_known_bug_is_noticed() {
    logs_converge();
    bugs::are_noticed(&BUGS);
}
