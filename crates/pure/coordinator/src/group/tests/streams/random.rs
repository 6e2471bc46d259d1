//! Random members, changes and losses: no task has two owners or is in a process twice, and the group settles.

use proptest::prelude::*;
use protocol::sorted::SortedSet;

use super::{super::super::assignor::Role, *};

/// What happens to the group. Numbers select a member.
#[derive(Clone, Debug)]
enum Op {
    Join(usize),
    /// A heartbeat; its answer may get lost, and it may not say what the member has.
    Beat {
        member: usize,
        is_lost: bool,
        is_short: bool,
    },
    Leave(usize),
    Standbys(i32),
    /// The source topic and all topics of the application get this number of partitions.
    Partitions(i32),
    Pass(u64),
    Restart,
}

const IDS: [&str; 5] = ["a1", "a2", "b1", "b2", "c1"];

fn ops() -> impl Strategy<Value = Op> {
    let member = 0..IDS.len();
    prop_oneof![
        4 => member.clone().prop_map(Op::Join),
        12 => (member.clone(), prop::bool::weighted(0.2), prop::bool::weighted(0.3))
            .prop_map(|(member, is_lost, is_short)| Op::Beat { member, is_lost, is_short }),
        1 => member.prop_map(Op::Leave),
        1 => (0i32..3).prop_map(Op::Standbys),
        1 => (0i32..5).prop_map(Op::Partitions),
        2 => prop_oneof![Just(100u64), Just(5_000), Just(50_000)].prop_map(Op::Pass),
        1 => Just(Op::Restart),
    ]
}

struct World {
    bench: Bench,
    threads: Vec<Option<Thread>>,
    epoch: i32,
}

impl World {
    fn run(&mut self, op: Op) {
        match op {
            Op::Join(member) => self.threads[member] = Some(self.bench.join_streams(IDS[member]).0),
            Op::Beat { member, is_lost, is_short } => {
                let Some(thread) = &mut self.threads[member] else { return };
                let request = if is_short { thread.short() } else { thread.report() };
                let response = self.bench.streams(request);
                match response.error_code {
                    ErrorCode::NONE if is_lost => {}
                    ErrorCode::NONE => {
                        thread.epoch = response.member_epoch;
                        if let Some(active) = &response.active_tasks {
                            thread.active = given(active);
                            thread.standby = given(response.standby_tasks.as_ref().unwrap());
                        }
                    }
                    _ => self.threads[member] = None,
                }
            }
            Op::Leave(member) => {
                let Some(thread) = self.threads[member].take() else { return };
                self.bench.streams(StreamsGroupHeartbeatRequest { member_epoch: -1, ..thread.short() });
            }
            Op::Standbys(count) => self.bench.set("streams.num.standby.replicas", count),
            Op::Partitions(count) => self.bench.change_topics(|topics| {
                for topic in [1, 8, 9] {
                    topics.remove(&topic);
                    topics.extend((count > 0).then_some((topic, count)));
                }
            }),
            Op::Pass(ms) => self.bench.pass_ms(ms),
            Op::Restart => self.bench.restart(),
        }
        self.check();
    }

    fn check(&mut self) {
        let Found::Later(LaterGroup::Streams(group)) = self.bench.core().find("g") else { return };
        assert!(group.epoch() >= self.epoch && group.target_epoch() <= group.epoch());
        self.epoch = group.epoch();
        let (mut owners, mut processes) = (SortedSet::new(), SortedSet::new());
        for member in group.members().values() {
            assert!(member.epoch <= group.target_epoch(), "{member:?}");
            for task in member.assigned.keys() {
                let place = (&task.subtopology, task.partition);
                assert!(task.role != Role::Active || owners.insert(place), "{task:?} has two owners");
                assert!(processes.insert((&member.process_id, place)), "{task:?} is in a process twice");
            }
            for task in member.revoked.keys().filter(|task| task.role == Role::Active) {
                assert!(owners.insert((&task.subtopology, task.partition)), "{task:?} has two owners");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn whatever_happens_no_task_has_two_owners(
        ops in prop::collection::vec(ops(), 1..80),
        losses in prop::collection::vec(any::<bool>(), 0..30),
    ) {
        let mut world = World { bench: Bench::new(), threads: vec![None; IDS.len()], epoch: 0 };
        for op in ops {
            world.run(op);
        }
        world.run(Op::Partitions(4));
        world.run(Op::Standbys(1));
        let stay: Vec<_> = (0..IDS.len()).filter(|member| world.threads[*member].is_some()).collect();
        if stay.is_empty() {
            return Ok(());
        }
        // Some answers still get lost, then none. Members join again only if an answer asks them to: otherwise the test
        // would not notice what a lost answer has cost. Silent members are removed meanwhile.
        let mut losses = losses.into_iter();
        for _ in 0..24 {
            world.bench.pass_ms(5_000);
            for member in &stay {
                world.run(Op::Beat { member: *member, is_lost: losses.next().unwrap_or(false), is_short: false });
                if world.threads[*member].is_none() {
                    world.run(Op::Join(*member));
                }
            }
        }
        let mut threads: Vec<Thread> = world.threads.iter().flatten().cloned().collect();
        world.bench.settle_streams(&mut threads);
        world.check();
        let all = |tasks: fn(&Thread) -> &Tasks| threads.iter().map(|thread| tasks(thread).len()).sum::<usize>();
        prop_assert_eq!(all(|thread| &thread.active), 8);
        let processes: SortedSet<&str> = threads.iter().map(|thread| &thread.id[..1]).collect();
        prop_assert_eq!(all(|thread| &thread.standby), if processes.len() > 1 { 4 } else { 0 });
    }
}
