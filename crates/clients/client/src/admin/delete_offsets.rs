//! Deletes the offsets of a group in a topic.

use protocol::messages::{
    delete_share_group_offsets::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic},
    offset_delete::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
};

use super::{Admin, AdminError, Refusal, topics::unmentioned};
use crate::cluster::{Attempt, Node};

impl Admin {
    /// Deletes committed offsets. No member of the group may read the topic.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn delete_offsets(&self, group: &str, topic: &str, partitions: &[i32]) -> Result<(), AdminError> {
        let partitions = partitions.iter().map(|&partition_index| OffsetDeleteRequestPartition { partition_index });
        let topics = vec![OffsetDeleteRequestTopic { name: topic.into(), partitions: partitions.collect() }];
        let request = OffsetDeleteRequest { group_id: group.into(), topics };
        let result = self.cluster.retrying(Node::Coordinator(group), async |connection| {
            let answer = connection.call(&request).await?;
            let response = answer.read::<OffsetDeleteRequest<'_>>()?;
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let result = Refusal::check(response.error_code, None)
                .and_then(|()| partitions.try_for_each(|partition| Refusal::check(partition.error_code, None)));
            Ok(Attempt::of(result, [response.error_code]))
        });
        Ok(result.await??)
    }

    /// Lets a share group forget how far it has read a topic. It must have no members.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn delete_share_offsets(&self, group: &str, topic: &str) -> Result<(), AdminError> {
        let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic.into() }];
        let request = DeleteShareGroupOffsetsRequest { group_id: group.into(), topics };
        let result = self.cluster.retrying(Node::Coordinator(group), async |connection| {
            let answer = connection.call(&request).await?;
            let response = answer.read::<DeleteShareGroupOffsetsRequest<'_>>()?;
            let result = Refusal::check(response.error_code, response.error_message.as_ref()).and_then(|()| {
                let topic = response.responses.first().ok_or_else(unmentioned)?;
                Refusal::check(topic.error_code, topic.error_message.as_ref())
            });
            Ok(Attempt::of(result, [response.error_code]))
        });
        Ok(result.await??)
    }
}
