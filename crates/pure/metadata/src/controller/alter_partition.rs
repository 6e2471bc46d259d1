//! AlterPartition: the leader of a partition changes its ISR.
//!
//! The leader sends the state on which its request is based: the leader epoch and the partition epoch that it knows,
//! and the epoch of each broker in the new ISR. A request that is based on an old state is refused, so a follower that
//! has restarted since its last fetch does not enter the ISR with a log that may have become shorter.
//!
//! The change may end a reassignment. If that removes the leader, the answer is NEW_LEADER_ELECTED, although the change
//! is made.
//!
//! Source: KIP-497, KIP-841, KIP-903; Kafka `ReplicationControlManager.alterPartition`.

use protocol::{
    ErrorCode, bugs,
    messages::alter_partition::{
        AlterPartitionRequest, AlterPartitionResponse, BrokerState, RequestPartitionData, ResponsePartitionData,
        ResponseTopicData,
    },
    types::BrokerId,
};

use super::{
    Controller, Outcome,
    brokers::StaleBrokerEpoch,
    partition_change::{Election, NO_LEADER, NO_LEADER_CHANGE, PartitionChange},
};
use crate::{
    MetadataRecord,
    image::{LeaderRecoveryState, PartitionImage, TopicImage},
};

/// Why an ISR was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterPartitionError {
    /// There is no topic with this id.
    UnknownTopic,
    /// The topic has no such partition.
    UnknownPartition,
    /// The leader knows a later epoch than this controller, which therefore is not the active one any more.
    Outdated,
    /// The leader epoch has increased since.
    OldLeaderEpoch,
    /// Another broker leads.
    NotLeader,
    /// The partition has changed since.
    OldPartitionEpoch,
    /// The ISR has a broker twice, one without a replica, or not the leader.
    InvalidIsr,
    /// The recovery state does not exist, or the leader cannot be in it.
    InvalidRecoveryState,
    /// A member of the ISR is fenced, shutting down, not registered, or has restarted since the leader heard from it.
    /// Or a new one is [impaired](super::impairments).
    IneligibleReplica,
    /// The change has been made, and the leader is another one now.
    NewLeader,
}

impl AlterPartitionError {
    /// Kafka's code.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            Self::UnknownTopic => ErrorCode::UNKNOWN_TOPIC_ID,
            Self::UnknownPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Self::Outdated => ErrorCode::NOT_CONTROLLER,
            Self::OldLeaderEpoch => ErrorCode::FENCED_LEADER_EPOCH,
            Self::NotLeader | Self::InvalidIsr | Self::InvalidRecoveryState => ErrorCode::INVALID_REQUEST,
            Self::OldPartitionEpoch => ErrorCode::INVALID_UPDATE_VERSION,
            Self::IneligibleReplica => ErrorCode::INELIGIBLE_REPLICA,
            Self::NewLeader => ErrorCode::NEW_LEADER_ELECTED,
        }
    }
}

/// The ISR that a leader wants, in the order of the request.
struct Wanted {
    isr: Vec<BrokerState>,
    recovery: LeaderRecoveryState,
}

impl Controller {
    /// Decides on AlterPartition.
    ///
    /// # Errors
    /// The broker is not registered with this epoch.
    pub fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
    ) -> Result<Outcome<AlterPartitionResponse>, StaleBrokerEpoch> {
        self.check_epoch(request.broker_id, request.broker_epoch)?;
        let mut outcome = Outcome { atomic: false, ..Outcome::atomic(Vec::new(), AlterPartitionResponse::default()) };
        for asked in &request.topics {
            let topic = self.image().topics.by_id(asked.topic_id);
            let partitions = asked.partitions.iter().map(|partition| {
                let altered = topic
                    .ok_or(AlterPartitionError::UnknownTopic)
                    .and_then(|topic| self.alter_isr(request.broker_id, topic, partition, &mut outcome.records));
                altered.unwrap_or_else(|error| ResponsePartitionData {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                    ..ResponsePartitionData::default()
                })
            });
            let partitions = partitions.collect();
            outcome.response.topics.push(ResponseTopicData { topic_id: asked.topic_id, partitions });
        }
        Ok(outcome)
    }

    fn alter_isr(
        &self,
        leader: BrokerId,
        topic: &TopicImage,
        request: &RequestPartitionData,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<ResponsePartitionData, AlterPartitionError> {
        let index = request.partition_index;
        let partition = topic.partitions.get(&index).ok_or(AlterPartitionError::UnknownPartition)?;
        let wanted = self.check_isr(leader, partition, request)?;
        let isr: Vec<_> = wanted.isr.iter().map(|member| member.broker_id).collect();
        let configs = self.election_configs(topic);
        if self.adds_needless_risk(partition, &isr, configs) {
            return Err(AlterPartitionError::IneligibleReplica);
        }
        let change = PartitionChange {
            isr,
            recovery: wanted.recovery,
            is_leaders_wish: true,
            // A live leader never has to give way to a replica that is out of sync.
            election: Election::Online,
            ..PartitionChange::new(self.image(), partition, configs)
        };
        let mut partition = partition.clone();
        if let Some(change) = change.record(topic.id, index) {
            let new_leader = change.leader;
            if new_leader == NO_LEADER {
                // It would complete a reassignment to doubted brokers. The leader retries.
                return Err(AlterPartitionError::IneligibleReplica);
            }
            partition.change(change.clone()).expect("the change has a valid recovery state");
            records.push(change.into());
            if new_leader != leader && new_leader != NO_LEADER_CHANGE {
                return Err(AlterPartitionError::NewLeader);
            }
        }
        Ok(ResponsePartitionData {
            partition_index: index,
            error_code: ErrorCode::NONE,
            leader_id: partition.leader.unwrap_or(NO_LEADER),
            leader_epoch: partition.leader_epoch,
            isr: partition.isr,
            leader_recovery_state: partition.leader_recovery_state.code(),
            partition_epoch: partition.partition_epoch,
        })
    }

    fn check_isr(
        &self,
        leader: BrokerId,
        partition: &PartitionImage,
        request: &RequestPartitionData,
    ) -> Result<Wanted, AlterPartitionError> {
        let is_outdated =
            request.leader_epoch > partition.leader_epoch || request.partition_epoch > partition.partition_epoch;
        if is_outdated && !bugs::on("outdated-controller-decides") {
            return Err(AlterPartitionError::Outdated);
        }
        if request.leader_epoch < partition.leader_epoch {
            return Err(AlterPartitionError::OldLeaderEpoch);
        }
        if partition.leader != Some(leader) {
            return Err(AlterPartitionError::NotLeader);
        }
        if request.partition_epoch < partition.partition_epoch {
            return Err(AlterPartitionError::OldPartitionEpoch);
        }
        // Version 2 names the brokers without their epochs.
        let without_epoch = request.new_isr.iter().map(|&broker_id| BrokerState { broker_id, broker_epoch: -1 });
        let isr: Vec<BrokerState> = without_epoch.chain(request.new_isr_with_epochs.iter().cloned()).collect();
        let mut members: Vec<BrokerId> = isr.iter().map(|member| member.broker_id).collect();
        members.sort_unstable();
        let is_twice = members.windows(2).any(|pair| pair[0] == pair[1]);
        if is_twice || !members.contains(&leader) || members.iter().any(|broker| !partition.replicas.contains(broker)) {
            return Err(AlterPartitionError::InvalidIsr);
        }
        let recovery = LeaderRecoveryState::from_code(request.leader_recovery_state);
        let recovery = recovery.ok_or(AlterPartitionError::InvalidRecoveryState)?;
        let was_recovered = partition.leader_recovery_state == LeaderRecoveryState::Recovered;
        if recovery == LeaderRecoveryState::Recovering && (isr.len() > 1 || was_recovered) {
            return Err(AlterPartitionError::InvalidRecoveryState);
        }
        if !isr.iter().all(|member| self.may_join_isr(member)) {
            return Err(AlterPartitionError::IneligibleReplica);
        }
        Ok(Wanted { isr, recovery })
    }

    /// Whether a broker is active, and still the incarnation that the leader names, if it names one.
    fn may_join_isr(&self, member: &BrokerState) -> bool {
        self.image().cluster.broker(member.broker_id).is_some_and(|broker| {
            let is_the_same = member.broker_epoch == -1 || member.broker_epoch == broker.epoch;
            broker.is_active() && (is_the_same || bugs::on("restarted-broker-joins"))
        })
    }
}
