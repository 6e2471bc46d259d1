//! The bug switches in `protocol::bugs`.

use super::{markers, requests, time};
use protocol::bugs::are_noticed;

#[test]
fn known_bugs_are_seen() {
    are_noticed(&[
        ("epoch-outlives-transaction", requests::a_transaction_ends_once_and_a_repeat_gets_the_same_answer),
        ("abort-keeps-epoch", time::a_transaction_that_stays_open_is_aborted_and_its_producer_fenced),
        ("newer-epoch-may-end", requests::only_the_present_producer_may_act),
        ("any-end-completes", markers::only_the_end_that_was_decided_last_is_completed),
        ("last-epoch-is-used", requests::the_last_epoch_of_a_producer_is_followed_by_another_producer_id),
        ("next-producer-id-not-written", requests::the_last_epoch_of_a_producer_is_followed_by_another_producer_id),
        ("epoch-before-pending", requests::the_next_transaction_waits_whatever_its_epoch),
        ("transaction-begins-in-memory", requests::partitions_join_what_is_open_or_begin_the_next_transaction),
    ]);
}
