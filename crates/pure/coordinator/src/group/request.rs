//! The requests and responses of a coordinator.
//!
//! If a request contains several groups (OffsetFetch from v8 on, DescribeGroups, DeleteGroups), the handler sends each
//! shard its part and combines the responses. It converts OffsetFetch before v8 to the later form.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    messages::{
        consumer_group_describe,
        consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse},
        delete_groups::DeletableGroupResult,
        describe_groups::DescribedGroup,
        heartbeat::{HeartbeatRequest, HeartbeatResponse},
        join_group::{JoinGroupRequest, JoinGroupResponse},
        leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberResponse},
        list_groups::{ListGroupsRequest, ListedGroup},
        offset_commit::{
            OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
        },
        offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse},
        offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup},
        share_group_describe,
        share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse},
        streams_group_describe,
        streams_group_heartbeat::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse},
        sync_group::{SyncGroupRequest, SyncGroupResponse},
        txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse},
    },
    types::Str,
};

use super::{
    metadata::ClusterMetadata,
    mirrored::{Copies, MirroredOffset, Skipped},
    share::offsets::{ShareBody, ShareResponse},
    transactional,
};

pub(super) mod later;

/// The client, and everything else on which a response depends.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The version of the request.
    pub version: i16,
    /// From the request header; empty if there is none.
    pub client_id: &'a str,
    /// The address in the format of Kafka's group records: a slash and the IP address.
    pub client_host: &'a str,
    /// Sixteen random bytes for this request, used to create a member id.
    pub random: [u8; 16],
    /// The topics at the time of the request.
    pub topics: &'a dyn ClusterMetadata,
    /// Reserves this many bytes of the memory limit for the whole response. Once it returns `false`, the limit is
    /// reached, and the rest of the request has to be refused.
    pub room: &'a dyn Fn(usize) -> bool,
}

/// A request with its client.
pub struct Request<'a> {
    /// The client.
    pub caller: Caller<'a>,
    /// The content of the request.
    pub body: Body<'a>,
}

/// The content of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Body<'a> {
    /// Join a group or its next generation.
    JoinGroup(JoinGroupRequest<'a>),
    /// Get the assignment or, as the leader, also provide it.
    SyncGroup(SyncGroupRequest<'a>),
    /// Report that a member is alive.
    Heartbeat(HeartbeatRequest<'a>),
    /// Remove members, in any version.
    LeaveGroup(LeaveGroupRequest<'a>),
    /// Store offsets.
    OffsetCommit(OffsetCommitRequest<'a>),
    /// Store offsets that count once a transaction is committed.
    TxnOffsetCommit(TxnOffsetCommitRequest<'a>),
    /// Read offsets of one group.
    OffsetFetch {
        /// The group and its topics; no topics means all.
        group: OffsetFetchRequestGroup<'a>,
        /// Whether to return an error for offsets with an open transaction.
        require_stable: bool,
    },
    /// Delete offsets.
    OffsetDelete(OffsetDeleteRequest<'a>),
    /// List the groups of this partition.
    ListGroups(ListGroupsRequest<'a>),
    /// Describe groups of this partition.
    DescribeGroups(Vec<Str<'a>>),
    /// Delete groups of this partition.
    DeleteGroups(Vec<Str<'a>>),
    /// Delete the offsets of deleted topics. The broker itself sends this.
    TopicsDeleted(&'a [(String, protocol::types::Uuid)]),
    /// Copy offsets from the source of a mirror. The broker itself sends this.
    MirrorOffsets(&'a [MirroredOffset]),
    /// List the offsets that a mirror has copied for these topics. The broker itself sends this.
    MirroredOffsets(&'a [Arc<str>]),
    /// Clear [`MirroredOffset::may_be_ahead`] on the copies in these topics. The broker itself sends this.
    MirrorCaughtUp(&'a [Arc<str>]),
    /// Join a consumer group, stay in it or leave it.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest<'a>),
    /// Describe consumer groups of this partition.
    ConsumerGroupDescribe(Vec<Str<'a>>),
    /// Join a share group, stay in it or leave it.
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest<'a>),
    /// Describe share groups of this partition.
    ShareGroupDescribe(Vec<Str<'a>>),
    /// Read or change how far a share group has read.
    Share(Str<'a>, ShareBody<'a>),
    /// Join a streams group, stay in it or leave it.
    StreamsGroupHeartbeat(StreamsGroupHeartbeatRequest<'a>),
    /// Describe streams groups of this partition.
    StreamsGroupDescribe(Vec<Str<'a>>),
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// To [`Body::JoinGroup`].
    JoinGroup(JoinGroupResponse<'static>),
    /// To [`Body::SyncGroup`].
    SyncGroup(SyncGroupResponse<'static>),
    /// To [`Body::Heartbeat`].
    Heartbeat(HeartbeatResponse),
    /// To [`Body::LeaveGroup`].
    LeaveGroup(LeaveGroupResponse<'static>),
    /// To [`Body::OffsetCommit`].
    OffsetCommit(OffsetCommitResponse<'static>),
    /// To [`Body::TxnOffsetCommit`].
    TxnOffsetCommit(TxnOffsetCommitResponse<'static>),
    /// To [`Body::OffsetFetch`].
    OffsetFetch(OffsetFetchResponseGroup<'static>),
    /// To [`Body::OffsetDelete`].
    OffsetDelete(OffsetDeleteResponse<'static>),
    /// To [`Body::ListGroups`]. An error applies to the broker's whole response.
    ListGroups(Result<Vec<ListedGroup<'static>>, ErrorCode>),
    /// To [`Body::DescribeGroups`], in the order of the request.
    DescribeGroups(Vec<DescribedGroup<'static>>),
    /// To [`Body::DeleteGroups`], each group once.
    DeleteGroups(Vec<DeletableGroupResult<'static>>),
    /// To [`Body::TopicsDeleted`]: whether the offsets were deleted.
    TopicsDeleted(ErrorCode),
    /// To [`Body::MirrorOffsets`] and [`Body::MirrorCaughtUp`]: what was not copied.
    MirrorOffsets(Result<Vec<Skipped>, ErrorCode>),
    /// To [`Body::MirroredOffsets`].
    MirroredOffsets(Result<Copies, ErrorCode>),
    /// To [`Body::ConsumerGroupHeartbeat`].
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse<'static>),
    /// To [`Body::ConsumerGroupDescribe`], in the order of the request.
    ConsumerGroupDescribe(Vec<consumer_group_describe::DescribedGroup<'static>>),
    /// To [`Body::ShareGroupHeartbeat`].
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse<'static>),
    /// To [`Body::ShareGroupDescribe`], in the order of the request.
    ShareGroupDescribe(Vec<share_group_describe::DescribedGroup<'static>>),
    /// To [`Body::StreamsGroupHeartbeat`], with the topics of the application that do not exist yet. Boxed, because it
    /// is much larger than the others, and many responses may wait at a time.
    StreamsGroupHeartbeat(Box<StreamsGroupHeartbeatResponse<'static>>, Vec<Arc<str>>),
    /// To [`Body::Share`].
    Share(ShareResponse),
    /// To [`Body::StreamsGroupDescribe`], in the order of the request.
    StreamsGroupDescribe(Vec<streams_group_describe::DescribedGroup<'static>>),
}

impl<'a> Body<'a> {
    /// The groups in the request.
    pub(super) fn group_ids(&self) -> impl Iterator<Item = &Str<'a>> {
        let (one, many): (Option<&Str<'a>>, &[Str<'a>]) = match self {
            Self::JoinGroup(request) => (Some(&request.group_id), &[]),
            Self::SyncGroup(request) => (Some(&request.group_id), &[]),
            Self::Heartbeat(request) => (Some(&request.group_id), &[]),
            Self::LeaveGroup(request) => (Some(&request.group_id), &[]),
            Self::OffsetCommit(request) => (Some(&request.group_id), &[]),
            Self::TxnOffsetCommit(request) => (Some(&request.group_id), &[]),
            Self::OffsetFetch { group, .. } => (Some(&group.group_id), &[]),
            Self::OffsetDelete(request) => (Some(&request.group_id), &[]),
            Self::ConsumerGroupHeartbeat(request) => (Some(&request.group_id), &[]),
            Self::ShareGroupHeartbeat(request) => (Some(&request.group_id), &[]),
            Self::Share(id, _) => (Some(id), &[]),
            Self::StreamsGroupHeartbeat(request) => (Some(&request.group_id), &[]),
            Self::DescribeGroups(ids)
            | Self::DeleteGroups(ids)
            | Self::ConsumerGroupDescribe(ids)
            | Self::ShareGroupDescribe(ids)
            | Self::StreamsGroupDescribe(ids) => (None, ids),
            Self::ListGroups(_)
            | Self::TopicsDeleted(_)
            | Self::MirrorOffsets(_)
            | Self::MirroredOffsets(_)
            | Self::MirrorCaughtUp(_) => (None, &[]),
        };
        one.into_iter().chain(many)
    }

    /// A response that contains only this error, for a driver whose partition is loading
    /// (`COORDINATOR_LOAD_IN_PROGRESS`; as in Kafka, a Heartbeat then succeeds) or has another leader.
    #[must_use]
    pub fn refuse(&self, caller: &Caller<'_>, error: ErrorCode) -> Response {
        match self {
            Self::JoinGroup(request) => Response::JoinGroup(JoinGroupResponse {
                error_code: error,
                protocol_name: (caller.version < 7).then_some(Str::EMPTY),
                member_id: request.member_id.clone().into_owned(),
                ..JoinGroupResponse::default()
            }),
            Self::SyncGroup(_) => {
                Response::SyncGroup(SyncGroupResponse { error_code: error, ..SyncGroupResponse::default() })
            }
            Self::Heartbeat(_) => {
                let error = if error == ErrorCode::COORDINATOR_LOAD_IN_PROGRESS { ErrorCode::NONE } else { error };
                Response::Heartbeat(HeartbeatResponse { error_code: error, ..HeartbeatResponse::default() })
            }
            Self::LeaveGroup(_) => {
                Response::LeaveGroup(LeaveGroupResponse { error_code: error, ..LeaveGroupResponse::default() })
            }
            Self::OffsetCommit(request) => Response::OffsetCommit(refuse_commit(request, error)),
            Self::TxnOffsetCommit(request) => Response::TxnOffsetCommit(transactional::refuse(request, error)),
            Self::OffsetFetch { group, .. } => Response::OffsetFetch(OffsetFetchResponseGroup {
                group_id: group.group_id.clone().into_owned(),
                topics: Vec::new(),
                error_code: error,
                ..Default::default()
            }),
            Self::OffsetDelete(_) => {
                Response::OffsetDelete(OffsetDeleteResponse { error_code: error, ..OffsetDeleteResponse::default() })
            }
            Self::ListGroups(_) => Response::ListGroups(Err(error)),
            Self::DescribeGroups(ids) => Response::DescribeGroups(
                ids.iter()
                    .map(|id| DescribedGroup {
                        error_code: error,
                        group_id: id.clone().into_owned(),
                        ..DescribedGroup::default()
                    })
                    .collect(),
            ),
            Self::DeleteGroups(ids) => Response::DeleteGroups(
                ids.iter()
                    .map(|id| DeletableGroupResult {
                        group_id: id.clone().into_owned(),
                        error_code: error,
                        error_message: None,
                    })
                    .collect(),
            ),
            Self::TopicsDeleted(_) => Response::TopicsDeleted(error),
            Self::MirrorOffsets(_) | Self::MirrorCaughtUp(_) => Response::MirrorOffsets(Err(error)),
            Self::MirroredOffsets(_) => Response::MirroredOffsets(Err(error)),
            Self::ConsumerGroupHeartbeat(_) => later::consumer_heartbeat(error),
            Self::ConsumerGroupDescribe(ids) => later::consumer_describe(ids, error),
            Self::ShareGroupHeartbeat(_) => later::share_heartbeat(error),
            Self::ShareGroupDescribe(ids) => later::share_describe(ids, error),
            Self::Share(..) => Response::Share(ShareResponse::Refused(error, error.message())),
            Self::StreamsGroupHeartbeat(_) => later::streams_heartbeat(error),
            Self::StreamsGroupDescribe(ids) => later::streams_describe(ids, error),
        }
    }
}

fn refuse_commit(request: &OffsetCommitRequest<'_>, error: ErrorCode) -> OffsetCommitResponse<'static> {
    let topics = request
        .topics
        .iter()
        .map(|topic| OffsetCommitResponseTopic {
            name: topic.name.clone().into_owned(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|partition| OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error,
                })
                .collect(),
        })
        .collect();
    OffsetCommitResponse { throttle_time_ms: 0, topics }
}

impl Response {
    /// Replaces the content with this error, even if it is a refusal: that may be based on records that no other
    /// replica has.
    pub(super) fn fail(&mut self, error: ErrorCode) {
        let fail = |code: &mut ErrorCode| *code = error;
        match self {
            Self::JoinGroup(response) => {
                *response = JoinGroupResponse {
                    error_code: error,
                    // Keep what the version needs, see `Body::refuse`.
                    protocol_name: response.protocol_name.take().map(|_| Str::EMPTY),
                    member_id: std::mem::take(&mut response.member_id),
                    ..JoinGroupResponse::default()
                };
            }
            Self::SyncGroup(response) => {
                *response = SyncGroupResponse { error_code: error, ..SyncGroupResponse::default() };
            }
            Self::Heartbeat(response) => fail(&mut response.error_code),
            Self::LeaveGroup(response) => {
                fail(&mut response.error_code);
                response.members.iter_mut().for_each(|member: &mut MemberResponse<'_>| fail(&mut member.error_code));
            }
            Self::OffsetCommit(response) => {
                let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| fail(&mut partition.error_code));
            }
            Self::TxnOffsetCommit(response) => {
                let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| fail(&mut partition.error_code));
            }
            Self::OffsetFetch(response) => {
                // The usual error here makes Java consumers before 3.9 stop. With this one, they look up the
                // coordinator and ask again.
                fail(&mut response.error_code);
                if error == ErrorCode::COORDINATOR_NOT_AVAILABLE {
                    response.error_code = ErrorCode::NOT_COORDINATOR;
                }
                response.topics.clear();
            }
            Self::OffsetDelete(response) => {
                fail(&mut response.error_code);
                response.topics.clear();
            }
            Self::ListGroups(groups) => {
                *groups = Err(error);
            }
            Self::DescribeGroups(groups) => {
                for group in groups.iter_mut() {
                    let group_id = std::mem::take(&mut group.group_id);
                    *group = DescribedGroup { error_code: error, group_id, ..DescribedGroup::default() };
                }
            }
            Self::DeleteGroups(results) => results.iter_mut().for_each(|result| fail(&mut result.error_code)),
            Self::TopicsDeleted(code) => fail(code),
            Self::MirrorOffsets(result) => *result = Err(error),
            Self::MirroredOffsets(result) => *result = Err(error),
            Self::ConsumerGroupHeartbeat(_) => {
                *self = later::consumer_heartbeat(error);
            }
            Self::ShareGroupHeartbeat(_) => {
                *self = later::share_heartbeat(error);
            }
            Self::StreamsGroupHeartbeat(..) => {
                *self = later::streams_heartbeat(error);
            }
            Self::Share(response) => response.fail(error),
            Self::ConsumerGroupDescribe(groups) => groups.iter_mut().for_each(|group| fail(&mut group.error_code)),
            Self::ShareGroupDescribe(groups) => groups.iter_mut().for_each(|group| fail(&mut group.error_code)),
            Self::StreamsGroupDescribe(groups) => groups.iter_mut().for_each(|group| fail(&mut group.error_code)),
        }
    }
}
