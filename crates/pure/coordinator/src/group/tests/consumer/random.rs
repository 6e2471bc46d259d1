//! Random members, changes and losses: no partition has two owners, epochs only increase, and the group settles.

use proptest::prelude::*;
use protocol::sorted::SortedSet;

use super::*;

/// What happens to the group. Numbers select a member or a topic.
#[derive(Clone, Debug)]
enum Op {
    Join {
        member: usize,
        topics: u8,
    },
    /// A heartbeat; its answer may get lost, and it may not say what the member has.
    Beat {
        member: usize,
        is_lost: bool,
        is_short: bool,
    },
    Leave {
        member: usize,
        for_a_while: bool,
    },
    Topic {
        topic: u8,
        partitions: i32,
    },
    Pass {
        ms: u64,
    },
    Restart,
}

fn ops() -> impl Strategy<Value = Op> {
    let member = 0usize..5;
    prop_oneof![
        4 => (member.clone(), 0u8..8).prop_map(|(member, topics)| Op::Join { member, topics }),
        12 => (member.clone(), prop::bool::weighted(0.2), prop::bool::weighted(0.3))
            .prop_map(|(member, is_lost, is_short)| Op::Beat { member, is_lost, is_short }),
        1 => (member, any::<bool>()).prop_map(|(member, for_a_while)| Op::Leave { member, for_a_while }),
        1 => (1u8..4, 0i32..6).prop_map(|(topic, partitions)| Op::Topic { topic, partitions }),
        2 => prop_oneof![Just(100u64), Just(5_000), Just(50_000)].prop_map(|ms| Op::Pass { ms }),
        1 => Just(Op::Restart),
    ]
}

const INSTANCES: [Option<&str>; 5] = [None, None, None, Some("x"), Some("y")];

struct World {
    bench: Bench,
    members: Vec<Option<Consumer>>,
    joined: usize,
    epoch: i32,
}

impl World {
    fn run(&mut self, op: Op) {
        match op {
            Op::Join { member, topics } => {
                self.joined += 1;
                let mut consumer =
                    Consumer { instance: INSTANCES[member], ..Consumer::new(&format!("m{}", self.joined)) };
                let topics: Vec<_> = ["t1", "t2", "t3"]
                    .into_iter()
                    .enumerate()
                    .filter(|(i, _)| topics & 1 << i != 0)
                    .map(|(_, t)| t)
                    .collect();
                let request = consumer.join(&topics);
                // A client that takes the place of another one has given everything up.
                if self.bench.talk(&mut consumer, request) == OK {
                    self.members[member] = Some(consumer);
                }
            }
            Op::Beat { member, is_lost, is_short } => {
                let Some(consumer) = &mut self.members[member] else { return };
                let request = if is_short { consumer.short() } else { consumer.report() };
                let response = self.bench.consumer(request);
                match response.error_code {
                    ErrorCode::NONE if is_lost => {}
                    ErrorCode::NONE => {
                        consumer.epoch = response.member_epoch;
                        if let Some(assignment) = &response.assignment {
                            consumer.has = given(assignment);
                        }
                    }
                    _ => self.members[member] = None,
                }
            }
            Op::Leave { member, for_a_while } => {
                let Some(consumer) = self.members[member].take() else { return };
                let member_epoch = if for_a_while && consumer.instance.is_some() { -2 } else { -1 };
                self.bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch, ..consumer.short() });
            }
            Op::Topic { topic, partitions } => self.bench.change_topics(|topics| {
                if partitions == 0 {
                    topics.remove(&topic);
                } else {
                    let count = topics.entry(topic).or_default();
                    *count = partitions.max(*count);
                }
            }),
            Op::Pass { ms } => self.bench.pass_ms(ms),
            Op::Restart => self.bench.restart(),
        }
        self.check();
    }

    fn check(&mut self) {
        let core = self.bench.core();
        let Found::Later(LaterGroup::Consumer(group)) = core.find("g") else { return };
        assert!(group.epoch() >= self.epoch);
        self.epoch = group.epoch();
        assert_eq!(core.check(), Ok(()));
        // What clients believe: only a client that was removed and does not know it yet may have more.
        let mut believed = SortedSet::new();
        for client in self.members.iter().flatten().filter(|client| group.members().contains_key(&*client.id)) {
            for partition in &client.has {
                assert!(believed.insert(*partition), "two clients read {partition:?}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn whatever_happens_no_partition_has_two_owners(ops in prop::collection::vec(ops(), 1..80)) {
        let mut world = World { bench: Bench::new(), members: vec![None; 5], joined: 0, epoch: 0 };
        for op in ops {
            world.run(op);
        }
        // The members that are left share what there is.
        let mut members: Vec<Consumer> = world.members.into_iter().flatten().collect();
        for member in &mut members {
            let request = ConsumerGroupHeartbeatRequest {
                instance_id: None,
                ..Consumer { instance: None, ..Consumer::new(&member.id) }.join(&["t1", "t2", "t3"])
            };
            member.instance = None;
            prop_assert_eq!(world.bench.talk(member, request), OK);
        }
        if members.is_empty() {
            return Ok(());
        }
        // Those that are silent are removed.
        for _ in 0..12 {
            world.bench.pass_ms(5_000);
            for member in &mut members {
                let request = member.report();
                prop_assert_eq!(world.bench.talk(member, request), OK);
            }
        }
        world.bench.settle(&mut members);
        let all: usize = world.bench.topics.0.lock().unwrap().partitions.range(1..=3).map(|(_, count)| *count as usize).sum();
        let counts: Vec<usize> = members.iter().map(|member| member.has.len()).collect();
        prop_assert_eq!(counts.iter().sum::<usize>(), all);
        prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{:?}", counts);
    }
}
