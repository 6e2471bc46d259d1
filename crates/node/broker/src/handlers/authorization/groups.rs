//! Requests of groups and about them.

use metadata::authorizer::{
    Operation::{ClusterAction, Delete, Describe, Read},
    Resource,
};
use protocol::{
    ErrorCode,
    messages::{
        consumer_group_describe as consumer,
        consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse},
        delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse},
        describe_groups as classic,
        find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse},
        heartbeat::{HeartbeatRequest, HeartbeatResponse},
        join_group::{JoinGroupRequest, JoinGroupResponse},
        leave_group::{LeaveGroupRequest, LeaveGroupResponse},
        list_groups::{ListGroupsRequest, ListGroupsResponse},
        offset_commit::{
            OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponsePartition,
            OffsetCommitResponseTopic,
        },
        offset_delete::{
            OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
        },
        offset_fetch::{
            OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse, OffsetFetchResponseGroup,
            OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
            OffsetFetchResponseTopics,
        },
        share_group_describe as share,
        share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse},
        streams_group_describe as streams,
        streams_group_heartbeat::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse},
        streams_group_topology_description_update::{
            StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
        },
        sync_group::{SyncGroupRequest, SyncGroupResponse},
    },
    types::{BrokerId, LeaderEpoch, Offset, Str, Uuid},
};
use server_common::Permissions;

use super::{Authorization, AuthorizationContext, Authorize, part, take_failed, take_refused, whole};

const REFUSED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const TOPIC_REFUSED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

whole! {
    JoinGroupRequest<'_> => JoinGroupResponse<'static>: GROUP_AUTHORIZATION_FAILED,
        |request, by| by.may_group(Read, &request.group_id);
    HeartbeatRequest<'_> => HeartbeatResponse: GROUP_AUTHORIZATION_FAILED,
        |request, by| by.may_group(Read, &request.group_id);
    LeaveGroupRequest<'_> => LeaveGroupResponse<'static>: GROUP_AUTHORIZATION_FAILED,
        |request, by| by.may_group(Read, &request.group_id);
    StreamsGroupTopologyDescriptionUpdateRequest<'_> => StreamsGroupTopologyDescriptionUpdateResponse<'static>:
        GROUP_AUTHORIZATION_FAILED, |request, by| by.may_group(Read, &request.group_id);
    SyncGroupRequest<'_> => SyncGroupResponse<'static>: GROUP_AUTHORIZATION_FAILED,
        |request, by| by.may_group(Read, &request.group_id);
}

/// A heartbeat fails as a whole, even if only one topic is refused.
macro_rules! heartbeats {
    ($($request:ident => $response:ident, $topics:expr;)*) => {$(
        impl Authorize<$response<'static>> for $request<'_> {
            fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, $response<'static>> {
                let refused = |error_code: ErrorCode, message: String| {
                    let error_message = Some(message.into());
                    Authorization::Denied($response { error_code, error_message, ..Default::default() })
                };
                if !by.may_group(Read, &self.group_id) {
                    return refused(REFUSED, REFUSED.message().to_owned());
                }
                let topics: for<'a> fn(&'a $request<'a>, &AuthorizationContext<'_>) -> Result<(), String> = $topics;
                match topics(&self, by) {
                    Ok(()) => Authorization::Allowed(self),
                    Err(message) => refused(TOPIC_REFUSED, message),
                }
            }
        }
    )*};
}

fn may_describe<'a>(
    by: &AuthorizationContext<'_>,
    mut topics: impl Iterator<Item = &'a Str<'a>>,
) -> Result<(), String> {
    match topics.all(|topic| by.may_topic(Describe, topic)) {
        true => Ok(()),
        false => Err(TOPIC_REFUSED.message().to_owned()),
    }
}

heartbeats! {
    ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse,
        |request, by| may_describe(by, request.subscribed_topic_names.iter().flatten());
    ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse,
        |request, by| may_describe(by, request.subscribed_topic_names.iter().flatten());
    StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse, |request, by| {
        let parts = || request.topology.iter().flat_map(|topology| &topology.subtopologies);
        let internal = parts().flat_map(|of| of.state_changelog_topics.iter().chain(&of.repartition_source_topics));
        let others = parts().flat_map(|of| of.source_topics.iter().chain(&of.repartition_sink_topics));
        may_describe(by, others.chain(internal.map(|topic| &topic.name)))
    };
}

impl Authorize<ListGroupsResponse<'static>> for ListGroupsRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, ListGroupsResponse<'static>> {
        if by.is_authorized(Describe, Resource::CLUSTER) {
            return Authorization::Allowed(self);
        }
        let permissions = by.permissions.clone();
        let add = move |mut response: ListGroupsResponse<'static>| {
            response
                .groups
                .retain(|group| permissions.is_authorized(Describe, Resource::group(&group.group_id.to_text())));
            response
        };
        Authorization::Partial(self, Box::new(add))
    }
}

impl Authorize<DeleteGroupsResponse<'static>> for DeleteGroupsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, DeleteGroupsResponse<'static>> {
        let refused = take_refused(&mut self.groups_names, |id| by.may_group(Delete, id));
        let refused = refused.into_iter().map(|id| DeletableGroupResult {
            group_id: id.into_owned(),
            error_code: REFUSED,
            error_message: Some(REFUSED.message().into()),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.results)
    }
}

/// What the client may do with a group, if it has asked for that.
fn operations(permissions: &Permissions, group: &Str<'_>, all: i32) -> i32 {
    if all == i32::MIN { all } else { permissions.operations(Resource::group(&group.to_text()), all) }
}

/// Descriptions of groups, which are refused if they name a topic that the client may not describe. The number is that
/// of the first version with a message beside the error.
macro_rules! descriptions {
    ($($module:ident: $request:ident => $response:ident, $ids:ident, $explained_since:literal, $hidden:expr;)*) => {$(
        impl Authorize<$module::$response<'static>> for $module::$request<'_> {
            fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, $module::$response<'static>> {
                let refused = take_refused(&mut self.$ids, |id| by.may_group(Describe, id));
                let is_explained = by.version >= $explained_since;
                let refused = refused.into_iter().map(|id| $module::DescribedGroup {
                    error_code: REFUSED,
                    error_message: is_explained.then(|| REFUSED.message().into()),
                    group_id: id.into_owned(),
                    authorized_operations: i32::MIN,
                    ..Default::default()
                });
                let (refused, permissions) = (refused.collect::<Vec<_>>(), by.permissions.clone());
                let add = move |mut response: $module::$response<'static>| {
                    for group in &mut response.groups {
                        group.authorized_operations =
                            operations(&permissions, &group.group_id, group.authorized_operations);
                        let hidden: fn(&$module::DescribedGroup<'_>, &Permissions) -> Option<&'static str> = $hidden;
                        if let Some(message) = hidden(group, &permissions) {
                            *group = $module::DescribedGroup {
                                error_code: TOPIC_REFUSED,
                                error_message: Some(message.into()),
                                group_id: std::mem::take(&mut group.group_id),
                                authorized_operations: group.authorized_operations,
                                ..Default::default()
                            };
                        }
                    }
                    response.groups.extend(refused);
                    response
                };
                Authorization::Partial(self, Box::new(add))
            }
        }
    )*};
}

const HIDDEN: &str = "The group has described topic(s) that the client is not authorized to describe.";
const HIDDEN_OF_STREAMS: &str = "The described group uses topics that the client is not authorized to describe.";

fn hides<'a>(permissions: &Permissions, mut topics: impl Iterator<Item = &'a Str<'a>>) -> bool {
    topics.any(|topic| !permissions.authorize(Describe, Resource::topic(&topic.to_text())))
}

descriptions! {
    classic: DescribeGroupsRequest => DescribeGroupsResponse, groups, 6, |_, _| None;
    consumer: ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse, group_ids, 0, |group, permissions| {
        let assigned = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
        let topics = assigned.flat_map(|of| &of.topic_partitions).map(|topic| &topic.topic_name);
        hides(permissions, topics).then_some(HIDDEN)
    };
    share: ShareGroupDescribeRequest => ShareGroupDescribeResponse, group_ids, 0, |group, permissions| {
        let assigned = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
        hides(permissions, assigned.map(|topic| &topic.topic_name)).then_some(HIDDEN)
    };
    streams: StreamsGroupDescribeRequest => StreamsGroupDescribeResponse, group_ids, 0, |group, permissions| {
        let parts = || group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        let internal = parts().flat_map(|of| of.state_changelog_topics.iter().chain(&of.repartition_source_topics));
        let others = parts().flat_map(|of| of.source_topics.iter().chain(&of.repartition_sink_topics));
        hides(permissions, others.chain(internal.map(|topic| &topic.name))).then_some(HIDDEN_OF_STREAMS)
    };
}

impl Authorize<FindCoordinatorResponse<'static>> for FindCoordinatorRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, FindCoordinatorResponse<'static>> {
        const TRANSACTION: i8 = 1;
        const SHARE: i8 = 2;
        let (kind, version) = (self.key_type, by.version);
        let code = match kind {
            TRANSACTION => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            SHARE => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            _ => REFUSED,
        };
        let may = |key: &Str<'_>| match kind {
            TRANSACTION => by.may_transact(Describe, key),
            // Before version 6, this kind of key is not served.
            SHARE => version < 6 || by.may_cluster(ClusterAction),
            _ => by.may_group(Describe, key),
        };
        let refused = |key: Str<'_>| Coordinator {
            key: key.into_owned(),
            node_id: BrokerId(-1),
            port: -1,
            error_code: code,
            error_message: Some(code.message().into()),
            ..Coordinator::default()
        };
        if version < 4 {
            return match may(&self.key) {
                true => Authorization::Allowed(self),
                false => Authorization::Denied(FindCoordinatorResponse {
                    error_code: code,
                    error_message: Some(code.message().into()),
                    node_id: BrokerId(-1),
                    port: -1,
                    ..FindCoordinatorResponse::default()
                }),
            };
        }
        let refused = take_refused(&mut self.coordinator_keys, may).into_iter().map(refused).collect();
        part(self, refused, |response| &mut response.coordinators)
    }
}

/// From this version on, offsets are committed and fetched by the ids of topics.
const OFFSETS_BY_ID: i16 = 10;

impl Authorize<OffsetCommitResponse<'static>> for OffsetCommitRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, OffsetCommitResponse<'static>> {
        let may_group = by.may_group(Read, &self.group_id);
        let check = |topic: &OffsetCommitRequestTopic<'_>| match may_group {
            true => by.check_named(Read, &topic.name, topic.topic_id, OFFSETS_BY_ID),
            false => Err(REFUSED),
        };
        let refused = take_failed(&mut self.topics, check);
        let refused = refused.into_iter().map(|(topic, error_code)| OffsetCommitResponseTopic {
            name: topic.name.into_owned(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|of| OffsetCommitResponsePartition { partition_index: of.partition_index, error_code })
                .collect(),
        });
        let refused: Vec<_> = refused.collect();
        if !may_group {
            return Authorization::Denied(OffsetCommitResponse { topics: refused, ..Default::default() });
        }
        part(self, refused, |response| &mut response.topics)
    }
}

impl Authorize<OffsetDeleteResponse<'static>> for OffsetDeleteRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, OffsetDeleteResponse<'static>> {
        if !by.may_group(Delete, &self.group_id) {
            return Authorization::Denied(OffsetDeleteResponse { error_code: REFUSED, ..Default::default() });
        }
        let refused = take_refused(&mut self.topics, |topic| by.may_topic(Read, &topic.name));
        let refused = refused.into_iter().map(|topic| OffsetDeleteResponseTopic {
            name: topic.name.into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|of| OffsetDeleteResponsePartition {
                    partition_index: of.partition_index,
                    error_code: TOPIC_REFUSED,
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.topics)
    }
}

fn refused_offset(partition_index: i32, error_code: ErrorCode) -> OffsetFetchResponsePartitions<'static> {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: Offset::NONE,
        committed_leader_epoch: LeaderEpoch::NONE,
        metadata: Some(Str::EMPTY),
        error_code,
        ..Default::default()
    }
}

fn in_earlier_form(topic: OffsetFetchResponseTopics<'static>) -> OffsetFetchResponseTopic<'static> {
    let partitions = topic.partitions.into_iter().map(|of| OffsetFetchResponsePartition {
        partition_index: of.partition_index,
        committed_offset: of.committed_offset,
        committed_leader_epoch: of.committed_leader_epoch,
        metadata: of.metadata,
        error_code: of.error_code,
    });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}

impl Authorize<OffsetFetchResponse<'static>> for OffsetFetchRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, OffsetFetchResponse<'static>> {
        if by.version < 8 {
            return self.check_one(by);
        }
        let refused = take_refused(&mut self.groups, |group| by.may_group(Describe, &group.group_id));
        let refused = refused.into_iter().map(|group| OffsetFetchResponseGroup {
            group_id: group.group_id.into_owned(),
            error_code: REFUSED,
            ..OffsetFetchResponseGroup::default()
        });
        let refused = refused.collect::<Vec<_>>();
        let of_groups = self.groups.iter_mut().map(|group| refused_topics(group, by)).collect::<Vec<_>>();
        let permissions = by.permissions.clone();
        let add = move |mut response: OffsetFetchResponse<'static>| {
            for (group, refused) in response.groups.iter_mut().zip(of_groups) {
                match refused {
                    // The coordinator names each topic, also for versions that send only its id.
                    None => group
                        .topics
                        .retain(|topic| permissions.authorize(Describe, Resource::topic(&topic.name.to_text()))),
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

/// Takes out the topics that are refused. `None` if the request asks for all.
fn refused_topics(
    group: &mut OffsetFetchRequestGroup<'_>,
    by: &AuthorizationContext<'_>,
) -> Option<Vec<OffsetFetchResponseTopics<'static>>> {
    let topics = group.topics.as_mut()?;
    let refused = take_failed(topics, |topic| by.check_named(Describe, &topic.name, topic.topic_id, OFFSETS_BY_ID));
    let refused = refused.into_iter().map(|(topic, code)| OffsetFetchResponseTopics {
        name: topic.name.into_owned(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(|index| refused_offset(*index, code)).collect(),
    });
    Some(refused.collect())
}

trait OneGroup: Sized {
    /// The form that names one group.
    fn check_one(self, by: &AuthorizationContext<'_>) -> Authorization<Self, OffsetFetchResponse<'static>>;
}

impl OneGroup for OffsetFetchRequest<'_> {
    fn check_one(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, OffsetFetchResponse<'static>> {
        let may_group = by.may_group(Describe, &self.group_id);
        // The first version has errors only on partitions.
        if !may_group && by.version >= 2 {
            return Authorization::Denied(OffsetFetchResponse { error_code: REFUSED, ..Default::default() });
        }
        let Some(topics) = &mut self.topics else {
            let permissions = by.permissions.clone();
            let add = move |mut response: OffsetFetchResponse<'static>| {
                response.topics.retain(|topic| permissions.authorize(Describe, Resource::topic(&topic.name.to_text())));
                response
            };
            return Authorization::Partial(self, Box::new(add));
        };
        let refused = take_refused(topics, |topic| may_group && by.may_topic(Describe, &topic.name));
        let code = if may_group { TOPIC_REFUSED } else { REFUSED };
        let refused = refused.into_iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| refused_offset(*index, code)).collect();
            in_earlier_form(OffsetFetchResponseTopics {
                name: topic.name.into_owned(),
                topic_id: Uuid::ZERO,
                partitions,
            })
        });
        let refused: Vec<_> = refused.collect();
        if !may_group {
            return Authorization::Denied(OffsetFetchResponse { topics: refused, ..Default::default() });
        }
        part(self, refused, |response| &mut response.topics)
    }
}
