//! The bug switches in `protocol::bugs`, and what no other test here covers of them.

use super::{
    timeouts,
    transactional::{commit, request},
    *,
};
use protocol::bugs::are_noticed;

fn impatient() -> Bench {
    Bench::with(GroupConfig {
        initial_rebalance_delay_ms: 0,
        offsets_retention_ms: 1_000,
        offsets_retention_check_interval_ms: 2_000,
        ..GroupConfig::default()
    })
}

#[test]
fn no_offset_expires_while_members_join() {
    let mut bench = impatient();
    let member = bench.stable_group(1).remove(0);
    let id = member.member_id.to_string();
    // The members do not read this topic.
    assert_eq!(bench.commit(Commit { topic: "t2", member_id: &id, generation: 1, ..Commit::default() }), OK);
    bench.enter(Join::default());
    bench.pass_ms(5_000);
    assert_eq!((bench.state().as_str(), bench.fetch("t2").0), ("PreparingRebalance", 1));
}

#[test]
fn a_group_stays_while_a_transaction_may_commit_its_first_offset() {
    let mut bench = impatient();
    bench.has_foreign_records = true;
    assert_eq!(commit(&mut bench, request(&[("t1", 0, 8)])), [OK]);
    bench.pass_ms(5_000);
    assert_eq!(bench.list(&[], &[]).len(), 1);
}

#[test]
fn a_member_may_say_anything_about_itself() {
    for metadata in [&b""[..], b"\0", b"\0\0", b"\0\0\x7f\xff\xff\xff", b"\x80\0", b"\0\0\0\0\0\x01\x7f\xffx"] {
        let mut bench = Bench::new();
        let (_, token) = bench.enter(Join { protocols: &[("range", metadata)], ..Join::default() });
        bench.pass_ms(0);
        assert_eq!(bench.joined(token).error_code, OK, "{metadata:?}");
    }
}

#[test]
fn known_bugs_are_seen() {
    are_noticed(&[
        ("offsets-expire-in-rebalance", no_offset_expires_while_members_join),
        ("pending-offsets-do-not-count", a_group_stays_while_a_transaction_may_commit_its_first_offset),
        ("no-timer-for-sync", timeouts::a_member_that_does_not_sync_is_out_at_the_rebalance_timeout),
        ("metadata-must-parse", a_member_may_say_anything_about_itself),
    ]);
}
