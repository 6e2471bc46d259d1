//! Reassignments: partitions on their way to other brokers.

use protocol::{
    messages::{
        alter_partition_reassignments::{
            AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignablePartitionResponse, ReassignableTopic,
        },
        list_partition_reassignments::{ListPartitionReassignmentsRequest, OngoingPartitionReassignment},
    },
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

use super::{Admin, AdminError, CHANGE_TIMEOUT_MS, Refusal};
use crate::cluster::{Attempt, ClusterError, Node};

/// A partition that is being moved to other brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reassignment {
    /// The brokers that get a replica.
    pub adding: Vec<BrokerId>,
    /// The brokers that lose theirs in the end.
    pub removing: Vec<BrokerId>,
}

impl Admin {
    /// The partitions that are being moved to other brokers.
    ///
    /// # Errors
    /// There was no response, or the request was refused. Without a controller, [`CallError::TimedOut`].
    ///
    /// [`CallError::TimedOut`]: crate::connection::CallError::TimedOut
    pub async fn reassignments(&self) -> Result<SortedMap<TopicPartition, Reassignment>, AdminError> {
        let answer = self.ask_controller(&ListPartitionReassignmentsRequest::default()).await?;
        let response = answer.read::<ListPartitionReassignmentsRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let ongoing = response.topics.iter().flat_map(|topic| {
            let name = topic.name.to_text();
            let one = |partition: &OngoingPartitionReassignment| {
                let [adding, removing] = [&partition.adding_replicas, &partition.removing_replicas].map(Vec::clone);
                (TopicPartition::new(&*name, partition.partition_index), Reassignment { adding, removing })
            };
            topic.partitions.iter().map(one).collect::<Vec<_>>()
        });
        Ok(ongoing.collect())
    }

    /// Moves partitions to other brokers, or stops moving those whose new replicas are `None`. Unless `may_resize`, the
    /// number of replicas has to stay the same. Returns what was refused.
    ///
    /// # Errors
    /// There was no response, or the whole request was refused.
    pub async fn reassign(
        &self,
        partitions: &SortedMap<TopicPartition, Option<Vec<BrokerId>>>,
        may_resize: bool,
    ) -> Result<Vec<(TopicPartition, Refusal)>, AdminError> {
        let mut topics = Vec::<ReassignableTopic<'_>>::new();
        for (partition, replicas) in partitions {
            let one = ReassignablePartition { partition_index: partition.partition, replicas: replicas.clone() };
            match topics.last_mut().filter(|topic| topic.name.to_text() == *partition.topic) {
                Some(topic) => topic.partitions.push(one),
                None => topics.push(ReassignableTopic { name: (&partition.topic).into(), partitions: vec![one] }),
            }
        }
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: CHANGE_TIMEOUT_MS,
            allow_replication_factor_change: false,
            topics,
        };
        let refused = self
            .cluster
            .retrying(Node::Controller, async |connection| {
                let version = connection.version::<AlterPartitionReassignmentsRequest<'_>>()?;
                // Version 0 has no such field.
                let request = AlterPartitionReassignmentsRequest {
                    allow_replication_factor_change: may_resize || version == 0,
                    ..request.clone()
                };
                let answer = connection.call(&request).await?;
                let response = answer.read::<AlterPartitionReassignmentsRequest<'_>>()?;
                let refused = Refusal::check(response.error_code, response.error_message.as_ref()).map(|()| {
                    let results = response.responses.iter().flat_map(|topic| {
                        let name = topic.name.to_text();
                        let refusal = |partition: &ReassignablePartitionResponse<'_>| {
                            let refusal =
                                Refusal::check(partition.error_code, partition.error_message.as_ref()).err()?;
                            Some((TopicPartition::new(&*name, partition.partition_index), refusal))
                        };
                        topic.partitions.iter().filter_map(refusal).collect::<Vec<_>>()
                    });
                    results.collect()
                });
                Ok(Attempt::of(refused, [response.error_code]))
            })
            .await?;
        Ok(refused?)
    }
}
