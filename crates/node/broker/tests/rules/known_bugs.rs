//! Bugs that Apache Kafka's brokers had: with each of them, a test must fail.

use protocol::bugs;

use crate::{
    blank_replicas::a_blank_replica_deletes_no_records_that_follow_an_unclean_election,
    compaction::{
        a_replica_from_an_old_backup_does_not_bring_deleted_keys_back,
        unclean_elections::a_value_returns_to_a_replica_that_was_copying_the_log,
    },
    corrupt_remote_segments::a_corrupt_remote_segment_is_replaced_before_the_local_one_is_deleted,
    following::{
        a_follower_cuts_what_differs_before_it_takes_more_for_committed,
        a_follower_takes_no_records_of_a_leader_that_it_does_not_know_yet,
        a_follower_that_fails_in_one_partition_goes_on_in_the_others,
        a_follower_that_starts_again_keeps_what_it_does_not_know_to_be_committed,
        a_leader_knows_its_epoch_before_it_has_a_record_of_it, an_answer_from_before_an_election_changes_nothing,
        news_of_a_partition_do_not_make_its_leader_begin_again,
    },
    group_failover::a_node_that_coordinates_a_group_no_longer_says_so,
    lost_ends::{
        only_an_unclean_election_gives_up_committed_records,
        the_last_leader_waits_for_the_replica_that_has_what_it_lost,
    },
    mounts::no_record_is_lost_whenever_the_mount_goes_and_comes_back,
    moves::a_move_that_is_canceled_after_its_source_has_failed_loses_nothing,
    repair::{
        consumers_get_every_record_although_each_replica_is_corrupt,
        the_oldest_segment_comes_back_instead_of_moving_the_log_start,
    },
    replication::a_follower_with_other_records_commits_nothing,
    restores::{
        a_restore_aborts_the_transactions_whose_end_was_not_copied,
        the_next_commit_of_a_producer_does_not_count_for_what_was_open_on_the_lost_disk,
    },
    slow_controller::{
        a_replica_in_a_stalled_directory_is_deleted_only_after_the_stall,
        an_active_controller_that_is_stuck_on_a_stalled_disk_resigns_within_a_session,
    },
    tiered_clusters::{
        a_leader_whose_clock_is_hours_ahead_copies_its_segments,
        a_replica_with_a_folder_of_its_own_keeps_its_segments_and_says_why,
    },
    tiered_retention::a_copy_that_takes_hours_is_not_taken_for_an_abandoned_one,
    tiers::{
        a_folder_that_is_not_mounted_is_not_taken_for_a_new_one,
        copies_survive_a_power_cut_although_the_first_attempt_failed,
    },
    transaction_failover::{
        a_batch_that_waits_while_its_replica_moves_away_is_sent_to_the_new_leader,
        a_leader_that_has_lost_a_marker_gets_it_again,
    },
    transactions::whenever_the_disk_is_full_for_a_moment_a_transaction_is_completed,
};

const BUGS: [(&str, fn()); 32] = [
    ("reads-are-not-verified", consumers_get_every_record_although_each_replica_is_corrupt),
    ("segment-list-is-ignored", the_oldest_segment_comes_back_instead_of_moving_the_log_start),
    ("outdated-follower-continues", a_replica_from_an_old_backup_does_not_bring_deleted_keys_back),
    ("replica-with-lost-end-leads", the_last_leader_waits_for_the_replica_that_has_what_it_lost),
    ("recovery-ignores-committed-offsets", only_an_unclean_election_gives_up_committed_records),
    ("remote-segments-are-not-verified", a_corrupt_remote_segment_is_replaced_before_the_local_one_is_deleted),
    ("clocks-stop-copies", a_leader_whose_clock_is_hours_ahead_copies_its_segments),
    ("full-disk-ends-no-transaction", whenever_the_disk_is_full_for_a_moment_a_transaction_is_completed),
    ("canceled-move-deletes-last-copy", a_move_that_is_canceled_after_its_source_has_failed_loses_nothing),
    ("deleted-replica-leads", a_batch_that_waits_while_its_replica_moves_away_is_sent_to_the_new_leader),
    ("deletion-hangs-in-stalled-dir", a_replica_in_a_stalled_directory_is_deleted_only_after_the_stall),
    ("stalled-controller-stays-active", an_active_controller_that_is_stuck_on_a_stalled_disk_resigns_within_a_session),
    ("restart-cuts-to-high-watermark", a_follower_that_starts_again_keeps_what_it_does_not_know_to_be_committed),
    ("epoch-begins-with-first-record", a_leader_knows_its_epoch_before_it_has_a_record_of_it),
    ("blank-follower-keeps-start", a_blank_replica_deletes_no_records_that_follow_an_unclean_election),
    ("copy-survives-lost-basis", a_value_returns_to_a_replica_that_was_copying_the_log),
    ("other-records-count", a_follower_with_other_records_commits_nothing),
    ("commits-before-it-truncates", a_follower_cuts_what_differs_before_it_takes_more_for_committed),
    ("late-answer-counts", an_answer_from_before_an_election_changes_nothing),
    ("same-epoch-begins-again", news_of_a_partition_do_not_make_its_leader_begin_again),
    ("old-coordinator-stays", a_node_that_coordinates_a_group_no_longer_says_so),
    ("lost-markers-stay-lost", a_leader_that_has_lost_a_marker_gets_it_again),
    ("one-failure-stops-the-fetcher", a_follower_that_fails_in_one_partition_goes_on_in_the_others),
    ("answer-of-two-leaders", a_follower_takes_no_records_of_a_leader_that_it_does_not_know_yet),
    ("any-empty-folder-is-ours", a_folder_that_is_not_mounted_is_not_taken_for_a_new_one),
    ("copies-beneath-a-mount-count", no_record_is_lost_whenever_the_mount_goes_and_comes_back),
    ("old-copies-are-abandoned", a_copy_that_takes_hours_is_not_taken_for_an_abandoned_one),
    ("old-folders-count", no_record_is_lost_whenever_the_mount_goes_and_comes_back),
    ("restore-forgets-transactions", a_restore_aborts_the_transactions_whose_end_was_not_copied),
    ("lost-markers-are-awaited", the_next_commit_of_a_producer_does_not_count_for_what_was_open_on_the_lost_disk),
    ("listed-copies-are-believed", a_replica_with_a_folder_of_its_own_keeps_its_segments_and_says_why),
    ("unsynced-directories-count", copies_survive_a_power_cut_although_the_first_attempt_failed),
];

#[test]
fn each_known_bug_is_noticed() {
    bugs::are_noticed(&BUGS);
}
