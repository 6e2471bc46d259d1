//! A consumer group membership (KIP-848): the heartbeats, and the assignment that they bring.
//!
//! It gives up partitions only once the client has stopped reading them, and then informs the coordinator.
//!
//! Source: Kafka `AbstractMembershipManager`, `AbstractHeartbeatRequestManager`.

use fastrand::Rng;
use protocol::{
    ErrorCode,
    messages::consumer_group_heartbeat::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, RequestTopicPartitions,
    },
    sorted::SortedSet,
    types::{Monotonic, Uuid},
};

/// The version of ConsumerGroupHeartbeat in which members choose their own ids.
pub(super) const VERSION: i16 = 1;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) group: &'static str,
    name: String,
    /// How many times the client has started over as a new member.
    lives: u32,
    pub(super) epoch: i32,
    /// The partitions that it reads.
    pub(super) owned: SortedSet<usize>,
    /// The partitions that the coordinator has assigned to it.
    assigned: SortedSet<usize>,
    /// When the next heartbeat is due.
    pub(super) due: Monotonic,
    /// How long it may take to give up partitions.
    pub(super) rebalance_timeout_ms: i32,
}

impl Membership {
    pub(super) fn new(group: &'static str, name: String) -> Self {
        Self {
            group,
            name,
            lives: 0,
            epoch: 0,
            owned: SortedSet::new(),
            assigned: SortedSet::new(),
            due: Monotonic::default(),
            rebalance_timeout_ms: 5_000,
        }
    }

    pub(super) fn id(&self) -> String {
        format!("{}-{}", self.name, self.lives)
    }

    /// Starts over as a new member.
    pub(super) fn begin_again(&mut self) {
        self.lives += 1;
        self.lose();
    }

    /// Drops the assignment. The member has to join again.
    pub(super) fn lose(&mut self) {
        self.epoch = 0;
        self.owned.clear();
        self.assigned.clear();
        self.due = Monotonic::default();
    }

    /// Adopts the new assignment, and reports that at once. Call it only while the client reads nothing.
    pub(super) fn settle(&mut self) {
        if self.owned != self.assigned {
            self.owned.clone_from(&self.assigned);
            self.due = Monotonic::default();
        }
    }

    /// The next heartbeat. `is_short` leaves out what has not changed. A full heartbeat, which clients send after a
    /// missed response, returns the whole assignment.
    pub(super) fn heartbeat(&self, topic: (Uuid, &str), is_short: bool) -> ConsumerGroupHeartbeatRequest<'static> {
        let is_whole = self.epoch == 0 || !is_short;
        let partitions = self.owned.iter().map(|partition| *partition as i32).collect();
        let has =
            if self.owned.is_empty() { vec![] } else { vec![RequestTopicPartitions { topic_id: topic.0, partitions }] };
        ConsumerGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_whole { self.rebalance_timeout_ms } else { -1 },
            subscribed_topic_names: is_whole.then(|| vec![topic.1.to_owned().into()]),
            topic_partitions: is_whole.then_some(has),
            ..Default::default()
        }
    }

    /// The heartbeat that leaves the group.
    pub(super) fn farewell(&self) -> ConsumerGroupHeartbeatRequest<'static> {
        ConsumerGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id().into(),
            member_epoch: -1,
            ..Default::default()
        }
    }

    /// Takes the response to a heartbeat. Returns its error code.
    ///
    /// # Errors
    /// The member epoch went backwards.
    pub(super) fn heard(
        &mut self,
        answer: &ConsumerGroupHeartbeatResponse<'_>,
        now: Monotonic,
        rng: &mut Rng,
    ) -> Result<ErrorCode, String> {
        if answer.error_code != ErrorCode::NONE {
            return Ok(answer.error_code);
        }
        if answer.member_epoch < self.epoch {
            return Err(format!("member {}: epoch {} after {}", self.id(), answer.member_epoch, self.epoch));
        }
        self.epoch = answer.member_epoch;
        if let Some(assignment) = &answer.assignment {
            let partitions = assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions);
            self.assigned = partitions.map(|partition| *partition as usize).collect();
        }
        self.due = now.plus_ms(rng.u64(100..=answer.heartbeat_interval_ms.max(101) as u64));
        Ok(ErrorCode::NONE)
    }
}
