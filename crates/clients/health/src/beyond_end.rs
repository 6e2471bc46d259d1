//! An offset of a group that lies beyond the end of its partition, because the log has lost records.

use client::{
    Admin,
    cluster::Node,
    consumer::OffsetAndEpoch,
    escape::{for_shell, operands},
};
use protocol::{
    messages::offset_for_leader_epoch::{OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic},
    types::{BrokerId, LeaderEpoch, Offset, TopicPartition},
};

/// A group that would skip the next records of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeyondEnd {
    pub group: String,
    pub partition: TopicPartition,
    pub offset: Offset,
    pub end: Offset,
    /// Up to here, the log has the records that the group has read; `None` if that is not known.
    pub diverged: Option<Offset>,
}

impl BeyondEnd {
    /// The command that mends it. It never goes to the end, because records may have been written since the loss.
    #[must_use]
    pub fn command(&self) -> String {
        let Self { group, partition: TopicPartition { topic, partition }, diverged, .. } = self;
        let (topic, group) = (for_shell(topic), operands(&[group]));
        let to = diverged.map_or_else(|| "--to-earliest".to_owned(), |offset| format!("--to-offset {offset}"));
        format!("milena group reset-offsets --topic={topic} -p {partition} {to} --execute {group}")
    }

    /// What the group reads after that command.
    #[must_use]
    pub fn effect(&self) -> &'static str {
        match self.diverged {
            Some(_) => "the group resumes where the log was truncated, and consumes any resent records a second time",
            None => "the truncation point is unknown, so the group starts over and may consume records twice",
        }
    }
}

/// Where the log stops being the one that a group has read, by the leader epoch of its commit.
pub async fn divergence(admin: &Admin, of: &TopicPartition, epoch: LeaderEpoch) -> Option<Offset> {
    if epoch < LeaderEpoch(0) {
        return None;
    }
    // If the log lacks that epoch, the end of an earlier one may lie behind records that the group has never seen.
    epoch_end(admin, of, epoch).await.filter(|end| end.epoch == epoch).map(|end| end.offset)
}

/// Where an epoch ends in the log, or else the last one before it; `None` if the leader does not say.
pub async fn epoch_end(admin: &Admin, of: &TopicPartition, epoch: LeaderEpoch) -> Option<OffsetAndEpoch> {
    let topic = admin.topics(Some(&[of.topic.as_str()])).await.ok()?.pop()?;
    let partition = topic.partitions.iter().find(|one| one.index == of.partition)?;
    // The current epoch ends where the log does, which says nothing about the loss.
    let leader = partition.leader.filter(|_| epoch < partition.leader_epoch)?;
    let asked = OffsetForLeaderPartition {
        partition: of.partition,
        current_leader_epoch: partition.leader_epoch,
        leader_epoch: epoch,
    };
    let topic = OffsetForLeaderTopic { topic: (&of.topic).into(), partitions: vec![asked] };
    let request = OffsetForLeaderEpochRequest { replica_id: BrokerId(-1), topics: vec![topic] };
    let answer = admin.cluster().call(Node::Broker(leader), &request).await.ok()?;
    let response = answer.read::<OffsetForLeaderEpochRequest<'_>>().ok()?;
    let found = response.topics.first()?.partitions.first()?;
    let end = OffsetAndEpoch { offset: found.end_offset, epoch: found.leader_epoch };
    (found.error_code.is_none() && end.offset >= Offset::ZERO).then_some(end)
}
