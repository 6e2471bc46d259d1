//! Tests how a coordinator loads its log and continues from there.

use proptest::prelude::*;
use protocol::stored::{consumer_groups::ConsumerGroupMemberMetadataValue, prefixed};

use super::*;

fn replay(records: &[(&[u8], Option<&[u8]>)]) -> Bench {
    let mut bench = Bench::new();
    bench.log =
        records.iter().map(|(key, value)| Record { key: key.to_vec(), value: value.map(<[u8]>::to_vec) }).collect();
    bench.restart();
    bench
}

#[test]
fn members_go_on_after_a_failover_in_the_generation_they_were_in() {
    let mut bench = Bench::new();
    let members = bench.stable_group(3);
    bench.restart();
    assert_eq!(bench.state(), "Stable");
    for (i, member) in members.iter().enumerate() {
        assert_eq!(bench.heartbeat(&member.member_id.to_string(), member.generation_id), OK);
        let token = bench.sync(member, &[]);
        assert_eq!(*bench.synced(token).assignment, *i.to_string().as_bytes());
    }
    bench.pass_ms(10_000);
    assert_eq!(bench.state(), "Empty", "each had its session timeout to be heard of");
}

#[test]
fn who_was_parked_is_told_that_the_coordinator_has_gone() {
    let mut bench = Bench::with(GroupConfig::default());
    let (_, token) = bench.enter(Join::default());
    bench.restart();
    assert_eq!(bench.joined(token).error_code, ErrorCode::NOT_COORDINATOR);
    assert_eq!(bench.state(), "Empty", "a generation that was never synced is forgotten");
}

#[test]
fn a_group_over_a_lowered_limit_rebalances_and_the_last_have_to_go() {
    let mut bench = Bench::new();
    let members = bench.stable_group(3);
    bench.config.max_size = 2;
    bench.restart();
    assert_eq!(bench.state(), "PreparingRebalance");
    let ids: Vec<_> = members.iter().map(|member| member.member_id.to_string()).collect();
    let tokens: Vec<_> = ids.iter().map(|id| bench.join(Join { member_id: id, ..Join::default() })).collect();
    let errors: Vec<_> = tokens.into_iter().map(|token| bench.joined(token).error_code).collect();
    assert_eq!(errors, [OK, OK, ErrorCode::GROUP_MAX_SIZE_REACHED]);
}

#[test]
fn offsets_of_before_kafka_0_9_are_read() {
    let mut bench =
        replay(&[(b"\0\0\0\x01g\0\x02t1\0\0\0\0", Some(b"\0\0\0\0\0\0\0\0\0\x07\0\x01m\0\0\0\0\0\0\0\x01"))]);
    assert_eq!(bench.fetch("t1"), (7, "m".into(), OK));
}

#[test]
fn a_group_of_a_later_protocol_is_never_taken_for_a_classic_one() {
    // A record of the group, and one for a member.
    let group: (&[u8], Option<&[u8]>) = (b"\0\x03\0\x01g", Some(b"\0\0\0\0\0\x01\0"));
    let value =
        prefixed(0, &ConsumerGroupMemberMetadataValue { classic_member_metadata: None, ..Default::default() }, 0)
            .unwrap();
    let member: (&[u8], Option<&[u8]>) = (b"\0\x05\0\x01g\0\x01m", Some(&value));
    let mut bench = replay(&[group, member]);
    assert_eq!(bench.list(&[], &[]), ["g Assigning consumer"]);
    let of_another_type = Join { protocol_type: "connect", ..Join::default() };
    assert_eq!(bench.join_now(of_another_type).error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    assert_eq!(bench.heartbeat("m", 1), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(bench.commit(Commit::default()), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(bench.state(), "Dead");
    let delete = |bench: &mut Bench| {
        let Response::DeleteGroups(results) = bench.ask(2, Body::DeleteGroups(vec!["g".into()])) else { panic!() };
        results[0].error_code
    };
    assert_eq!(delete(&mut bench), ErrorCode::NON_EMPTY_GROUP);
}

#[test]
fn unknown_and_damaged_records_take_nothing_else_with_them() {
    let mut whole = Bench::new();
    whole.stable_group(1);
    whole.commit(Commit { group: "h", ..Commit::default() });
    let mut damaged = whole.log.clone();
    for key in [&b""[..], b"\0", b"\0\x63junk", b"\0\x01\0\x7fg", b"\0\x02\xff\xffg", b"\xff\xff"] {
        damaged.push(Record { key: key.to_vec(), value: Some(vec![1, 2, 3]) });
    }
    for (key, value) in
        [(&b"\0\x02\0\x01x"[..], &b"\0\x63"[..]), (b"\0\x02\0\x01y", b""), (b"\0\x01\0\x01z\0\0\0\0\0\0", b"\0\x04\0")]
    {
        damaged.push(Record { key: key.to_vec(), value: Some(value.to_vec()) });
    }
    let expected = whole.replayed().state;
    whole.log = damaged;
    whole.is_damaged = true;
    assert_eq!(whole.replayed().state, expected);
}

proptest! {
    #[test]
    fn no_bytes_in_the_log_make_a_coordinator_fall(
        records in prop::collection::vec(
            (0i16..30, prop::collection::vec(any::<u8>(), 0..20), prop::option::of(prop::collection::vec(any::<u8>(), 0..40))),
            0..20,
        ),
    ) {
        let mut bench = Bench::new();
        let mut core = GroupCoordinator::new(bench.config.clone(), Arc::<Shared>::default());
        for (record_type, rest, value) in records {
            // Group ids of one letter, so that several records belong to the same group.
            let key = [&record_type.to_be_bytes()[..], b"\0\x01g", &rest].concat();
            core.replay(Position { offset: Offset(0), transaction: None }, &key, value.as_deref());
        }
        bench.shard = Some(Shard::new(core, Offset(0), Offset(0)));
        let now = bench.now;
        let _ = bench.shard().begin(now);
        let _ = bench.shard().tick(Now { mono: Monotonic(u64::MAX), wall: Timestamp(i64::MAX) });
    }
}

#[test]
fn a_coordinator_that_was_replaced_unawares_does_not_say_that_it_knows_no_such_member() {
    let mut bench = Bench::new();
    // No other replica has the last record, or will get it.
    bench.shard = Some(Shard::new(bench.replayed(), Offset(1), Offset(0)));
    let request =
        HeartbeatRequest { group_id: "g".into(), member_id: "of the next coordinator".into(), ..Default::default() };
    let token = bench.send(4, Body::Heartbeat(request));
    assert!(bench.answers.is_empty());
    bench.pass_ms(5_000);
    let Some(Response::Heartbeat(response)) = bench.answers.remove(&token) else { panic!() };
    assert_eq!(response.error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
}
