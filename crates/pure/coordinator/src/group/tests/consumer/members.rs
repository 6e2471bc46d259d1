//! Tests membership, timeouts, and which offsets a member may commit.

use super::*;

#[test]
fn a_silent_member_loses_its_partitions() {
    let mut bench = Bench::new();
    let mut members = [bench.join_consumer("a", &["t1"]), bench.join_consumer("b", &["t1"])];
    bench.settle(&mut members);
    let [mut a, b] = members;
    bench.pass_ms(30_000);
    let request = a.report();
    assert_eq!(bench.talk(&mut a, request), OK);
    bench.pass_ms(15_000);
    bench.settle(std::slice::from_mut(&mut a));
    assert_eq!((a.has.len(), a.epoch), (3, 4));
    assert_eq!(bench.consumer(b.short()).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    // After a restart, each member has its whole timeout again.
    bench.restart();
    bench.pass_ms(44_000);
    assert_eq!(bench.list(&[], &[]), ["g Stable consumer"]);
    bench.pass_ms(1_000);
    assert_eq!(bench.list(&[], &[]), ["g Empty consumer"]);
}

#[test]
fn a_member_that_keeps_what_it_has_to_give_up_is_removed() {
    let mut bench = Bench::new();
    let mut a = bench.join_consumer("a", &["t1"]);
    let mut b = bench.join_consumer("b", &["t1"]);
    for _ in 0..5 {
        bench.pass_ms(10_000);
        let (short, request) = (a.short(), b.short());
        assert_eq!(bench.consumer(short).error_code, OK);
        bench.talk(&mut b, request);
        assert_eq!(b.has.len(), 0);
    }
    // The time runs from the answer that said so.
    bench.pass_ms(20_000);
    assert_eq!(bench.consumer(a.short()).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    bench.settle(std::slice::from_mut(&mut b));
    assert_eq!(b.has.len(), 3);
    a.epoch = 0;
}

#[test]
fn a_static_member_comes_back_to_its_partitions() {
    let mut bench = Bench::new();
    let mut members = [Consumer::named("a", "one"), Consumer::named("b", "two")];
    for member in &mut members {
        let request = member.join(&["t1"]);
        assert_eq!(bench.talk(member, request), OK);
    }
    bench.settle(&mut members);
    let [a, _] = members;
    let mut again = Consumer::named("c", "one");
    let join = again.join(&["t1"]);
    assert_eq!(bench.consumer(join.clone()).error_code, ErrorCode::UNRELEASED_INSTANCE_ID);
    let left = bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -2, ..a.short() });
    assert_eq!((left.error_code, left.member_epoch), (OK, -2));
    assert_eq!(bench.talk(&mut again, join), OK);
    assert_eq!((&again.has, again.epoch), (&a.has, a.epoch), "nobody else notices");
    assert_eq!(bench.consumer(a.short()).error_code, ErrorCode::FENCED_INSTANCE_ID);
    let stranger = Consumer { epoch: 3, ..Consumer::named("d", "three") };
    assert_eq!(bench.consumer(stranger.short()).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn the_place_of_a_static_member_waits_even_if_it_had_to_give_something_up() {
    let mut bench = Bench::new();
    let mut a = Consumer::named("a", "one");
    let request = ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: 10_000, ..a.join(&["t1"]) };
    assert_eq!(bench.talk(&mut a, request), OK);
    bench.join_consumer("b", &["t1"]);
    assert_eq!(bench.consumer(a.short()).member_epoch, 2, "it has to give up a partition first");
    assert_eq!(bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -2, ..a.short() }).error_code, OK);
    bench.pass_ms(20_000);
    assert_eq!(bench.describe_consumers().members.len(), 2);
}

#[test]
fn a_full_group_takes_nobody_but_those_who_have_a_place() {
    let consumer = ConsumerConfig { max_size: 1, ..ConsumerConfig::default() };
    let mut bench = Bench::with(GroupConfig { consumer, ..GroupConfig::default() });
    let mut a = Consumer::named("a", "one");
    let request = a.join(&["t1"]);
    assert_eq!(bench.talk(&mut a, request), OK);
    assert_eq!(bench.consumer(Consumer::new("b").join(&["t1"])).error_code, ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -2, ..a.short() }).error_code, OK);
    assert_eq!(bench.consumer(Consumer::named("c", "one").join(&["t1"])).error_code, OK);
}

#[test]
fn a_member_may_commit_what_it_has_had_since_that_epoch() {
    let mut bench = Bench::new();
    let mut members = [bench.join_consumer("a", &["t1"]), bench.join_consumer("b", &["t1"])];
    bench.settle(&mut members);
    let [a, b] = members;
    let (kept, new) = (a.has.first().unwrap().1, b.has.first().unwrap().1);
    let commit = |member_id, generation, partition| Commit { member_id, generation, partition, ..Commit::default() };
    assert_eq!(bench.commit(commit("a", 3, kept)), OK);
    assert_eq!(bench.commit(commit("a", 2, kept)), OK, "it was on its way when the epoch rose");
    let stale = ErrorCode::STALE_MEMBER_EPOCH;
    assert_eq!(bench.commit(commit("a", 2, new)), stale, "it belongs to `b` now");
    assert_eq!(bench.commit(commit("b", 2, new)), stale, "`b` got it in epoch 3");
    assert_eq!(bench.commit(commit("a", 4, kept)), stale);
    assert_eq!(bench.commit(commit("x", 3, kept)), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(bench.commit(commit("", -1, kept)), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(bench.commit(Commit { version: 8, ..commit("a", 3, kept) }), ErrorCode::UNSUPPORTED_VERSION);
}

#[test]
fn a_member_reads_offsets_in_its_epoch() {
    let mut bench = Bench::new();
    bench.join_consumer("a", &["t1"]);
    let mut fetch = |member: Option<&'static str>, member_epoch| {
        let group = OffsetFetchRequestGroup {
            group_id: "g".into(),
            member_id: member.map(Into::into),
            member_epoch,
            topics: None,
            ..Default::default()
        };
        let Response::OffsetFetch(response) = bench.ask(9, Body::OffsetFetch { group, require_stable: true }) else {
            panic!()
        };
        response.error_code
    };
    assert_eq!(fetch(Some("a"), 2), OK);
    assert_eq!(fetch(None, -1), OK, "an administrator");
    assert_eq!(fetch(Some("a"), 1), ErrorCode::STALE_MEMBER_EPOCH);
    assert_eq!(fetch(Some("x"), 2), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn offsets_expire_unless_members_read_the_topic() {
    let mut bench = Bench::new();
    let a = bench.join_consumer("a", &["t1"]);
    assert_eq!(bench.commit(Commit { member_id: "a", generation: 2, ..Commit::default() }), OK);
    assert_eq!(bench.commit(Commit { member_id: "a", generation: 2, topic: "t2", ..Commit::default() }), OK);
    let mut alive = || {
        for _ in 0..8 * 24 * 60 * 2 {
            bench.pass_ms(30_000);
            assert_eq!(bench.consumer(a.short()).error_code, OK);
        }
    };
    alive();
    assert_eq!((bench.fetch("t1").0, bench.fetch("t2").0), (1, -1));
    bench.pass_ms(8 * 24 * 3_600_000);
    assert!(bench.core().state.is_empty(), "nothing is left of a group without members and offsets");
}

#[test]
fn a_pattern_finds_topics_as_they_come_and_go() {
    let mut bench = Bench::new();
    let by_pattern = |consumer: &Consumer, pattern: &'static str| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(pattern.into()),
        ..consumer.join(&[])
    };
    let mut a = Consumer::new("a");
    let wrong = bench.consumer(by_pattern(&a, "["));
    assert_eq!(wrong.error_code, ErrorCode::INVALID_REGULAR_EXPRESSION);
    assert!(bench.log.is_empty());
    let request = by_pattern(&a, "t[12]|x.*");
    assert_eq!(bench.talk(&mut a, request), OK);
    assert_eq!((a.epoch, a.has.len()), (2, 6));
    bench.change_topics(|partitions| _ = partitions.remove(&2));
    bench.settle(std::slice::from_mut(&mut a));
    assert_eq!((a.epoch, a.has.len()), (3, 3));
    bench.change_topics(|partitions| _ = partitions.insert(2, 1));
    bench.settle(std::slice::from_mut(&mut a));
    assert_eq!((a.epoch, a.has.len()), (4, 4));
    // No member subscribes to it any more.
    let mut b = Consumer::new("b");
    let request = by_pattern(&b, "none");
    assert_eq!(bench.talk(&mut b, request), OK);
    assert_eq!((b.epoch, b.has.len()), (4, 0), "a pattern without topics changes nothing");
    bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..a.short() });
    let LaterGroup::Consumer(group) = bench.core().state.later_groups().next().unwrap().1 else { panic!() };
    assert_eq!(group.patterns().keys().map(|pattern| pattern.to_string()).collect::<Vec<_>>(), ["none"]);
    bench.restart();
    bench.settle(std::slice::from_mut(&mut b));
}

#[test]
fn the_last_rebalances_are_told_with_their_causes() {
    let mut bench = Bench::new();
    let mut a = bench.join_consumer("a", &["t1"]);
    bench.pass_ms(1_000);
    let b = bench.join_consumer("b", &["t1"]);
    bench.pass_ms(500);
    let mut members = [a.clone(), b];
    bench.settle(&mut members);
    a = members[0].clone();
    bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..a.short() });
    let text = crate::group::encode_rebalances(&bench.core().soft.histories.of("g").unwrap().describe(&[]));
    let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split('\t').collect()).collect();
    assert_eq!(lines[0][0], "4");
    assert_eq!(lines[0][2..], ["-", "c-a left"], "`b` does not know of it yet");
    assert_eq!(lines[1][2..], ["500", "c-b joined"]);
    assert_eq!(lines[2][2..], ["0", "c-a joined"]);
    assert_eq!(bench.describe_consumers().error_message, None, "other clients do not get it");
    assert_eq!(bench.describe_consumers().rebalances, []);
}

#[test]
fn a_rebalance_names_the_members_that_it_waits_for() {
    let mut bench = Bench::new();
    let mut a = bench.join_consumer("a", &["t1"]);
    bench.settle(std::slice::from_mut(&mut a));
    assert_eq!(bench.core().awaited("g"), [""; 0]);
    bench.join_consumer("b", &["t1"]);
    let awaited = bench.core().awaited("g");
    assert_eq!(awaited, ["c-a"], "`b` gets what `a` gives up");
    let text = crate::group::encode_rebalances(&bench.core().soft.histories.of("g").unwrap().describe(&awaited));
    assert!(text.lines().next().unwrap().ends_with("c-b joined; waits for c-a"), "{text}");
    assert_eq!(text.matches("waits").count(), 1, "{text}");

    let mut bench = Bench::new();
    let members = bench.stable_group(2);
    assert_eq!(bench.core().awaited("g"), [""; 0]);
    let leader = members[0].member_id.to_string();
    bench.join(Join { member_id: &leader, ..Join::default() });
    assert_eq!(bench.core().awaited("g").len(), 1, "only the other one has not joined again");
}

#[test]
fn classic_groups_tell_their_rebalances_too() {
    let mut bench = Bench::new();
    let members = bench.stable_group(1);
    bench.pass_ms(10_000);
    let text = crate::group::encode_rebalances(&bench.core().soft.histories.of("g").unwrap().describe(&[]));
    let causes: Vec<&str> = text.lines().map(|line| line.rsplit('\t').next().unwrap()).collect();
    let name = &members[0].member_id.to_string()[..6];
    assert_eq!(causes, [format!("{name} sent no heartbeat in time"), format!("{name} joined")]);
    assert!(text.lines().all(|line| line.split('\t').nth(2) == Some("0")), "{text}");
}

/// KAFKA-20434.
#[test]
fn a_rolling_restart_of_static_members_switches_the_assignor() {
    let mut bench = Bench::new();
    let join = |bench: &mut Bench, member: &mut Consumer, assignor: Option<&'static str>| {
        let server_assignor = assignor.map(Into::into);
        let request = ConsumerGroupHeartbeatRequest { server_assignor, ..member.join(&["t1", "t2"]) };
        assert_eq!(bench.talk(member, request), OK);
    };
    let mut members = [Consumer::named("a", "one"), Consumer::named("b", "two")];
    members.iter_mut().for_each(|member| join(&mut bench, member, Some("uniform")));
    bench.settle(&mut members);
    for (assignor, name, sizes, epoch) in [
        (Some("range"), "range", [4, 2], 4),
        // Removing `group.remote.assignor` returns to the broker's default.
        (None, "uniform", [3, 3], 5),
        // Naming the default changes nothing, so the group does not rebalance.
        (Some("uniform"), "uniform", [3, 3], 5),
    ] {
        for member in &mut members {
            bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -2, ..member.short() });
            member.id.push('+');
            join(&mut bench, member, assignor);
        }
        bench.settle(&mut members);
        assert_eq!(members.each_ref().map(|member| member.has.len()), sizes, "{assignor:?}");
        let group = bench.describe_consumers();
        assert_eq!((group.assignor_name, group.group_epoch), (name.into(), epoch), "{assignor:?}");
    }
}

/// KAFKA-20747.
#[test]
fn a_member_that_changes_its_instance_id_releases_the_old_one() {
    let mut bench = Bench::new();
    for (id, instance) in [("a", "one"), ("a", "two"), ("b", "one")] {
        assert_eq!(bench.consumer(Consumer::named(id, instance).join(&["t1"])).error_code, OK, "{id} as {instance}");
    }
    assert_eq!(bench.describe_consumers().members.len(), 2);
    let duplicate = bench.consumer(Consumer::named("c", "two").join(&["t1"]));
    assert_eq!(duplicate.error_code, ErrorCode::UNRELEASED_INSTANCE_ID);
}

/// KAFKA-20442.
#[test]
fn an_empty_group_has_no_pending_assignment_and_assigns_at_once() {
    let mut bench = Bench::new();
    bench.topics.0.lock().unwrap().settings.insert("consumer.assignment.interval.ms", 1_000);
    let a = bench.join_consumer("a", &["t1"]);
    bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..a.short() });
    let group = bench.describe_consumers();
    assert_eq!((group.group_epoch, group.assignment_epoch), (3, 3));
    assert_eq!(bench.join_consumer("b", &["t1"]).has.len(), 3);
}
