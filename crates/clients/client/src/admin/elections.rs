//! Elections of the leaders of partitions.

use protocol::{
    messages::elect_leaders::{ElectLeadersRequest, TopicPartitions},
    sorted::SortedMap,
    types::TopicPartition,
};

use super::{Admin, AdminError, CHANGE_TIMEOUT_MS, Refusal, topics::unmentioned};
use crate::cluster::{ClusterError, Node};

/// Which replica may become the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// The first one, if it is in sync.
    Preferred = 0,
    /// Any one that runs, if the partition has no leader. It may lack records.
    Unclean = 1,
}

impl Admin {
    /// Elects leaders, with a result for each partition.
    ///
    /// # Errors
    /// There was no response, or the whole request was refused.
    pub async fn elect_leaders(
        &self,
        kind: ElectionType,
        partitions: &[&TopicPartition],
    ) -> Result<SortedMap<TopicPartition, Result<(), Refusal>>, AdminError> {
        let (mut by_topic, mut results) = (SortedMap::<&str, Vec<i32>>::new(), SortedMap::new());
        for &partition in partitions {
            by_topic.entry(&*partition.topic).or_default().push(partition.partition);
            results.insert(partition.clone(), Err(unmentioned()));
        }
        let topics =
            by_topic.into_iter().map(|(topic, partitions)| TopicPartitions { topic: topic.into(), partitions });
        let request = ElectLeadersRequest {
            election_type: kind as i8,
            topic_partitions: Some(topics.collect()),
            timeout_ms: CHANGE_TIMEOUT_MS,
        };
        let answer = self.cluster.call(Node::Controller, &request).await?;
        let response = answer.read::<ElectLeadersRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, None)?;
        for topic in &response.replica_election_results {
            for partition in &topic.partition_result {
                let result = Refusal::check(partition.error_code, partition.error_message.as_ref());
                results.insert(TopicPartition::new(topic.topic.to_text(), partition.partition_id), result);
            }
        }
        Ok(results)
    }
}
