//! Rebalances a consumer group with 1,000 members and 10,000 partitions.

use std::sync::Arc;

use milena_coordinator::{
    group::{Body, Caller, ClusterMetadata, GroupConfig, GroupCoordinator, MetadataSource, Request, Response},
    runtime::{Shard, Step, Token},
};
use protocol::{
    messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, RequestTopicPartitions},
    sorted::SortedSet,
    types::{Monotonic, Now, Offset, Str, Timestamp, Uuid},
};

const MEMBERS: usize = 1_000;
const TOPICS: u8 = 10;
const PARTITIONS: i32 = 1_000;

/// Topics `t0` to `t9`.
#[derive(Debug)]
struct Topics;

impl ClusterMetadata for Topics {
    fn version(&self) -> u64 {
        1
    }

    fn names_version(&self) -> u64 {
        1
    }

    fn offset(&self) -> i64 {
        1
    }

    fn topic_id(&self, name: &str) -> Option<Uuid> {
        name.strip_prefix('t')?.parse().ok().map(|digit| Uuid([digit; 16]))
    }

    fn topic_name(&self, id: Uuid) -> Option<String> {
        Some(format!("t{}", id.0[0]))
    }

    fn has_partition(&self, _: &str, partition: i32) -> bool {
        partition < PARTITIONS
    }

    fn partition_count(&self, _: Uuid) -> i32 {
        PARTITIONS
    }

    fn racks(&self, _: Uuid, _: i32) -> Vec<String> {
        Vec::new()
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        (0..TOPICS).map(|digit| format!("t{digit}").into()).collect()
    }

    fn group_setting(&self, _: &str, name: &str) -> i32 {
        match name {
            "consumer.session.timeout.ms" => 45_000,
            "consumer.assignment.interval.ms" => 1_000,
            _ => 5_000,
        }
    }
}

impl MetadataSource for Topics {
    fn now(&self) -> Arc<dyn ClusterMetadata> {
        Arc::new(Self)
    }

    fn steady_now(&self, now: Now) -> Timestamp {
        now.wall
    }
}

struct Member {
    id: String,
    epoch: i32,
    owned: Vec<RequestTopicPartitions>,
}

impl Member {
    fn partitions(&self) -> Vec<(Uuid, i32)> {
        self.owned.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect()
    }
}

struct Group {
    shard: Shard<GroupCoordinator>,
    members: Vec<Member>,
    now: Now,
    asked: u64,
}

impl Group {
    fn heartbeat(&mut self, at: usize, epoch: i32) {
        let member = &self.members[at];
        let topics =
            (epoch == 0).then(|| Topics.topic_names().iter().map(|name| Str::from(name.to_string())).collect());
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member.id.clone().into(),
            member_epoch: epoch,
            rebalance_timeout_ms: if epoch == 0 { 300_000 } else { -1 },
            subscribed_topic_names: topics,
            topic_partitions: Some(if epoch == 0 { Vec::new() } else { member.owned.clone() }),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let caller =
            Caller { version: 1, client_id: "c", client_host: "/h", random: [0; 16], topics: &Topics, room: &|_| true };
        self.asked += 1;
        let body = Body::ConsumerGroupHeartbeat(request);
        let step = self.shard.handle(self.now, Token(self.asked), Request { caller, body });
        let mut answers = match step {
            Step::Done(released) => released.complete,
            Step::Append(append) => {
                let start = self.shard.appended_to();
                let end = start.plus(append.records().len() as i64);
                self.shard.appended(append, start..end);
                self.shard.committed(end).complete
            }
        };
        let Response::ConsumerGroupHeartbeat(response) = answers.remove(0).response else { panic!("another answer") };
        assert!(response.error_code.is_none(), "{response:?}");
        let member = &mut self.members[at];
        member.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let owned = assignment.topic_partitions.into_iter();
            let owned = owned.map(|of| RequestTopicPartitions { topic_id: of.topic_id, partitions: of.partitions });
            member.owned = owned.collect();
        }
    }

    /// Sends heartbeats until nothing changes. Then each partition must have one owner, and each member its share.
    fn assert_settles(&mut self) {
        self.now = Now { mono: self.now.mono.plus_ms(2_000), wall: Timestamp(self.now.wall.0 + 2_000) };
        let state = |group: &Self| group.members.iter().map(|it| (it.epoch, it.partitions())).collect::<Vec<_>>();
        let mut before = Vec::new();
        while before != state(self) {
            before = state(self);
            (0..self.members.len()).for_each(|at| self.heartbeat(at, self.members[at].epoch));
        }
        let total = usize::from(TOPICS) * PARTITIONS as usize;
        let share = total / self.members.len()..=total.div_ceil(self.members.len());
        assert!(self.members.iter().all(|member| share.contains(&member.partitions().len())));
        let owned: Vec<_> = self.members.iter().flat_map(Member::partitions).collect();
        assert_eq!([owned.len(), SortedSet::from_iter(owned).len()], [total; 2]);
    }
}

#[test]
fn a_large_group_stays_balanced_when_members_leave_and_join() {
    let core = GroupCoordinator::new(GroupConfig::default(), Arc::new(Topics));
    let now = Now { mono: Monotonic(0), wall: Timestamp(1_000_000) };
    let mut shard = Shard::new(core, Offset(0), Offset(0));
    assert!(shard.begin(now).complete.is_empty());
    let member = |at| Member { id: format!("m{at:05}"), epoch: 0, owned: Vec::new() };
    let mut group = Group { shard, members: (0..MEMBERS).map(member).collect(), now, asked: 0 };
    (0..MEMBERS).for_each(|at| group.heartbeat(at, 0));
    group.assert_settles();

    group.heartbeat(5, -1);
    group.members.remove(5);
    group.assert_settles();

    group.members.push(member(MEMBERS));
    group.heartbeat(MEMBERS - 1, 0);
    group.assert_settles();
}
