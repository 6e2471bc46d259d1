//! Resets the offsets of share groups.

use protocol::{
    messages::alter_share_group_offsets::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    },
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};

use super::{Admin, AdminError, Refusal};
use crate::cluster::{Attempt, Node};

impl Admin {
    /// Sets where a share group begins to read. It must have no members.
    ///
    /// # Errors
    /// There was no response, or an offset was refused.
    pub async fn set_share_offsets(
        &self,
        group: &str,
        offsets: &SortedMap<TopicPartition, Offset>,
    ) -> Result<(), AdminError> {
        let mut topics: Vec<AlterShareGroupOffsetsRequestTopic<'_>> = Vec::new();
        for (partition, &start_offset) in offsets {
            let start = AlterShareGroupOffsetsRequestPartition { partition_index: partition.partition, start_offset };
            match topics.last_mut() {
                Some(topic) if topic.topic_name == partition.topic.as_str() => topic.partitions.push(start),
                _ => topics.push(AlterShareGroupOffsetsRequestTopic {
                    topic_name: (&partition.topic).into(),
                    partitions: vec![start],
                }),
            }
        }
        let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics };
        let result = self
            .cluster
            .retrying(Node::Coordinator(group), async |connection| {
                let answer = connection.call(&request).await?;
                let response = answer.read::<AlterShareGroupOffsetsRequest<'_>>()?;
                let mut codes = vec![response.error_code];
                let mut result = Refusal::check(response.error_code, response.error_message.as_ref());
                for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
                    codes.push(partition.error_code);
                    result = result.and(Refusal::check(partition.error_code, partition.error_message.as_ref()));
                }
                Ok(Attempt::of(result, codes))
            })
            .await?;
        Ok(result?)
    }
}
