//! Tests what a restarted process gets back: as a static member, or because of the state on its disk.

use protocol::messages::streams_group_heartbeat::TaskOffset;

use super::*;

fn as_static(request: StreamsGroupHeartbeatRequest<'static>) -> StreamsGroupHeartbeatRequest<'static> {
    StreamsGroupHeartbeatRequest { instance_id: Some("instance".into()), ..request }
}

/// A stable group of the static member `a1` and the dynamic member `b1`.
fn group() -> (Bench, [Thread; 2]) {
    let (mut bench, mut a) = (Bench::new(), Thread::new("a1"));
    let join = as_static(a.join());
    bench.run(&mut a, join);
    let mut threads = [a, bench.join_streams("b1").0];
    bench.settle_streams(&mut threads);
    (bench, threads)
}

fn leave_temporarily(bench: &mut Bench, thread: &Thread) {
    let response = bench.streams(as_static(StreamsGroupHeartbeatRequest { member_epoch: -2, ..thread.short() }));
    assert_eq!((response.error_code, response.member_epoch), (OK, -2));
}

#[test]
fn a_static_member_gets_its_tasks_back_without_a_rebalance() {
    for coordinator_restarts in [false, true] {
        let (mut bench, [old, b]) = group();
        let mut new = Thread::new("a2");
        let join = as_static(new.join());
        assert_eq!(bench.streams(join.clone()).error_code, ErrorCode::UNRELEASED_INSTANCE_ID);
        leave_temporarily(&mut bench, &old);
        if coordinator_restarts {
            bench.restart();
        }
        assert_eq!(bench.streams(b.report()).active_tasks, None);

        bench.run(&mut new, join);
        assert_eq!((new.epoch, &new.active), (old.epoch, &old.active));
        assert_eq!(bench.streams(as_static(old.short())).error_code, ErrorCode::FENCED_INSTANCE_ID);
        bench.restart();
        let group = bench.describe_streams();
        assert_eq!((&*group.group_state.to_text(), group.group_epoch, group.members.len()), ("Stable", old.epoch, 2));
    }
}

#[test]
fn a_static_member_in_a_new_process_causes_a_rebalance() {
    let (mut bench, [old, _]) = group();
    leave_temporarily(&mut bench, &old);
    assert_eq!(bench.streams(as_static(Thread::new("c1").join())).member_epoch, old.epoch + 1);
}

#[test]
fn a_task_goes_to_the_member_that_has_its_state() {
    for partition in 0..3 {
        let mut bench = Bench::new();
        bench.set("streams.initial.rebalance.delay.ms", 1000);
        let offset = |partition| TaskOffset { subtopology_id: "1".into(), partition, offset: Offset(7) };
        let (mut a, b) = (Thread::new("a"), bench.join_streams("b").0);
        let task_offsets = Some(vec![offset(partition), offset(99)]);
        let join = StreamsGroupHeartbeatRequest { task_offsets, ..a.join() };
        bench.run(&mut a, join);
        assert_eq!(bench.describe_streams().members[0].task_offsets.len(), 1, "there is no task 99");
        bench.pass_ms(1000);
        let mut threads = [a, b];
        bench.settle_streams(&mut threads);
        assert!(threads[0].active.contains(&("1".to_owned(), partition)), "{threads:?}");
    }
}
