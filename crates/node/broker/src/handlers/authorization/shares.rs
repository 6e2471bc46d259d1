//! Requests of share groups for records, and about their offsets.

use metadata::authorizer::{
    Operation::{Delete, Describe, Read},
    Resource,
};
use protocol::{
    ErrorCode,
    messages::{
        alter_share_group_offsets::{
            AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
            AlterShareGroupOffsetsResponseTopic,
        },
        delete_share_group_offsets::{
            DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic,
        },
        describe_share_group_offsets::{
            DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
            DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
            DescribeShareGroupOffsetsResponseTopic,
        },
        share_acknowledge::{
            PartitionData as AcknowledgedPartition, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
            ShareAcknowledgeTopicResponse,
        },
        share_fetch::{PartitionData, ShareFetchRequest, ShareFetchResponse, ShareFetchableTopicResponse},
    },
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, Uuid},
};
use server_common::WithFileRanges;

use super::{Authorization, AuthorizationContext, Authorize, part, take_failed, take_refused};

const REFUSED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const TOPIC_REFUSED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// Adds the errors of acknowledgements that were taken out of a request: by topic and partition.
fn add_refused(response: &mut ShareFetchResponse<'static>, refused: SortedMap<Uuid, SortedMap<i32, ErrorCode>>) {
    let mut places = response.responses.iter().zip(0..).map(|(of, at)| (of.topic_id, at)).collect::<SortedMap<_, _>>();
    // Java takes what became of the acknowledgements only from their own error.
    let refuse = |of: &mut PartitionData<'static>, code: ErrorCode, is_failed: bool| {
        (of.acknowledge_error_code, of.acknowledge_error_message) = (code, Some(code.message().into()));
        if is_failed {
            (of.error_code, of.error_message) = (code, Some(code.message().into()));
        }
    };
    for (topic_id, mut codes) in refused {
        let at = places.remove(&topic_id).unwrap_or_else(|| {
            response.responses.push(ShareFetchableTopicResponse { topic_id, partitions: Vec::new() });
            response.responses.len() - 1
        });
        let partitions = &mut response.responses[at].partitions;
        for partition in partitions.iter_mut() {
            if let Some(code) = codes.remove(&partition.partition_index) {
                let is_failed = partition.error_code.is_error();
                refuse(partition, code, is_failed);
            }
        }
        for (partition_index, code) in codes {
            let mut partition = PartitionData { partition_index, ..PartitionData::default() };
            refuse(&mut partition, code, true);
            partitions.push(partition);
        }
    }
}

/// Only acknowledgements are checked here. Sessions remember partitions, so those are checked where they are read.
impl Authorize<WithFileRanges<ShareFetchResponse<'static>>> for ShareFetchRequest<'_> {
    fn check(
        mut self,
        by: &AuthorizationContext<'_>,
    ) -> Authorization<Self, WithFileRanges<ShareFetchResponse<'static>>> {
        if let Some(group) = &self.group_id
            && !by.may_group(Read, group)
        {
            let error_message = Some(REFUSED.message().into());
            let message = ShareFetchResponse { error_code: REFUSED, error_message, ..ShareFetchResponse::default() };
            return Authorization::Denied(WithFileRanges { message, ranges: Vec::new() });
        }
        let mut refused = SortedMap::<_, SortedMap<_, _>>::new();
        for topic in &mut self.topics {
            let mut said = topic.partitions.iter_mut().filter(|of| !of.acknowledgement_batches.is_empty()).peekable();
            if said.peek().is_some()
                && let Err(code) = by.check_topic_id(Read, topic.topic_id)
            {
                for partition in said {
                    partition.acknowledgement_batches.clear();
                    refused.entry(topic.topic_id).or_default().insert(partition.partition_index, code);
                }
            }
        }
        if refused.is_empty() {
            return Authorization::Allowed(self);
        }
        let add = move |mut response: WithFileRanges<ShareFetchResponse<'static>>| {
            add_refused(&mut response.message, refused);
            response
        };
        Authorization::Partial(self, Box::new(add))
    }
}

impl Authorize<ShareAcknowledgeResponse<'static>> for ShareAcknowledgeRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, ShareAcknowledgeResponse<'static>> {
        if let Some(group) = &self.group_id
            && !by.may_group(Read, group)
        {
            let error_message = Some(REFUSED.message().into());
            let response = ShareAcknowledgeResponse { error_code: REFUSED, error_message, ..Default::default() };
            return Authorization::Denied(response);
        }
        let refused = take_failed(&mut self.topics, |topic| by.check_topic_id(Read, topic.topic_id));
        let refused = refused.into_iter().map(|(topic, error_code)| ShareAcknowledgeTopicResponse {
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|of| AcknowledgedPartition {
                    partition_index: of.partition_index,
                    error_code,
                    error_message: Some(error_code.message().into()),
                    ..AcknowledgedPartition::default()
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.responses)
    }
}

impl Authorize<AlterShareGroupOffsetsResponse<'static>> for AlterShareGroupOffsetsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, AlterShareGroupOffsetsResponse<'static>> {
        if !by.may_group(Read, &self.group_id) {
            let error_message = Some(REFUSED.message().into());
            let response = AlterShareGroupOffsetsResponse { error_code: REFUSED, error_message, ..Default::default() };
            return Authorization::Denied(response);
        }
        let refused = take_refused(&mut self.topics, |topic| by.may_topic(Read, &topic.topic_name));
        // Apache Kafka adds the topic's id, which shows that it exists.
        let refused = refused.into_iter().map(|topic| AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.into_owned(),
            topic_id: Uuid::ZERO,
            partitions: topic
                .partitions
                .iter()
                .map(|of| AlterShareGroupOffsetsResponsePartition {
                    partition_index: of.partition_index,
                    error_code: TOPIC_REFUSED,
                    error_message: Some(TOPIC_REFUSED.message().into()),
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.responses)
    }
}

impl Authorize<DeleteShareGroupOffsetsResponse<'static>> for DeleteShareGroupOffsetsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, DeleteShareGroupOffsetsResponse<'static>> {
        if !by.may_group(Delete, &self.group_id) {
            let error_message = Some(REFUSED.message().into());
            let response = DeleteShareGroupOffsetsResponse { error_code: REFUSED, error_message, ..Default::default() };
            return Authorization::Denied(response);
        }
        let refused = take_refused(&mut self.topics, |topic| by.may_topic(Read, &topic.topic_name));
        let refused = refused.into_iter().map(|topic| DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.into_owned(),
            topic_id: Uuid::ZERO,
            error_code: TOPIC_REFUSED,
            error_message: Some(TOPIC_REFUSED.message().into()),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.responses)
    }
}

impl Authorize<DescribeShareGroupOffsetsResponse<'static>> for DescribeShareGroupOffsetsRequest<'_> {
    fn check(
        mut self,
        by: &AuthorizationContext<'_>,
    ) -> Authorization<Self, DescribeShareGroupOffsetsResponse<'static>> {
        let refused = take_refused(&mut self.groups, |group| by.may_group(Describe, &group.group_id));
        let refused = refused.into_iter().map(|group| DescribeShareGroupOffsetsResponseGroup {
            group_id: group.group_id.into_owned(),
            error_code: REFUSED,
            error_message: Some(REFUSED.message().into()),
            ..Default::default()
        });
        let refused = refused.collect::<Vec<_>>();
        let of_groups = self.groups.iter_mut().map(|group| {
            let refused = take_refused(group.topics.as_mut()?, |topic| by.may_topic(Describe, &topic.topic_name));
            let refused = refused.into_iter().map(|topic| DescribeShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.into_owned(),
                topic_id: Uuid::ZERO,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|&partition_index| DescribeShareGroupOffsetsResponsePartition {
                        partition_index,
                        start_offset: Offset::NONE,
                        leader_epoch: LeaderEpoch(0),
                        lag: -1,
                        error_code: TOPIC_REFUSED,
                        error_message: Some(TOPIC_REFUSED.message().into()),
                        ..Default::default()
                    })
                    .collect(),
            });
            Some(refused.collect::<Vec<_>>())
        });
        let (of_groups, permissions) = (of_groups.collect::<Vec<_>>(), by.permissions.clone());
        let add = move |mut response: DescribeShareGroupOffsetsResponse<'static>| {
            for (group, refused) in response.groups.iter_mut().zip(of_groups) {
                match refused {
                    None => group
                        .topics
                        .retain(|topic| permissions.authorize(Describe, Resource::topic(&topic.topic_name.to_text()))),
                    Some(refused) if group.error_code.is_none() => group.topics.extend(refused),
                    Some(_) => {}
                }
            }
            response.groups.extend(refused);
            response
        };
        Authorization::Partial(self, Box::new(add))
    }
}
