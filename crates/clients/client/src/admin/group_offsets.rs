//! Reads how far groups of any type have come, including the details that only Milena's brokers report.

use std::time::Duration;

use protocol::{
    ErrorCode,
    messages::{
        describe_share_group_offsets::{
            DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
            DescribeShareGroupOffsetsResponseGroup,
        },
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse, OffsetFetchResponseGroup},
    },
    types::{LeaderEpoch, Offset, Str, Timestamp, TopicPartition},
};

use super::{Admin, AdminError, NAMES_MAX, Refusal, topics::unmentioned};
use crate::{
    Connection,
    cluster::{Attempt, ClusterError, Node, owned},
};

/// The first version of OffsetFetch that covers several groups.
const BATCHED_MIN: i16 = 8;

/// A coordinator's response about one group.
#[derive(Debug)]
pub struct GroupOffsets {
    /// The group id.
    pub id: String,
    /// The first error, if any. Some positions are missing then.
    pub error: Option<Refusal>,
    /// The partitions in which the group has an offset.
    pub positions: Vec<(TopicPartition, GroupPosition)>,
    /// `None` for share groups, Apache Kafka and older nodes.
    pub tracking: Option<CommitTracking>,
}

/// What a coordinator knows about who commits a group's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitTracking {
    /// It does not know who made earlier commits.
    pub since: Timestamp,
    /// The last commit by a consumer that uses `assign()` instead of joining the group.
    pub last_standalone: Option<Timestamp>,
}

/// A group's position in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPosition {
    /// The committed offset, or a share partition's start offset. Everything before it is processed.
    pub offset: Offset,
    /// The leader epoch in the commit.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The metadata in the commit.
    pub metadata: String,
    /// The time of the last commit or acknowledgement, if the broker reports it.
    pub committed_at: Option<Timestamp>,
    /// Only share groups complete records out of order.
    pub share: Option<ShareCompletion>,
}

/// What a share group has completed from its start offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareCompletion {
    /// The start offset is the first unprocessed record.
    Exact {
        /// How many later records are acknowledged or archived.
        completed: i64,
        /// How many records reached the delivery limit since the share coordinator last moved.
        dropped: i64,
        /// When that last happened.
        last_dropped: Option<Timestamp>,
    },
    /// Apache Kafka and older nodes report a start offset that trails by one acknowledgement, and this lag.
    Lag(i64),
}

impl Admin {
    /// The positions of one group.
    ///
    /// # Errors
    /// There was no response, or the request was rejected.
    pub async fn group_offsets(&self, group: &str, is_share: bool) -> Result<GroupOffsets, AdminError> {
        let timeout = self.cluster.options().connect.request_timeout;
        let result = self
            .cluster
            .retrying(Node::Coordinator(group), async |connection| {
                let Some(mut found) = fetch_group_offsets(&connection, &[group], is_share, timeout).await?.pop() else {
                    return Ok(Attempt::Done(Err(unmentioned())));
                };
                let error = found.error.take();
                let code = error.as_ref().map_or(ErrorCode::NONE, |error| error.code);
                Ok(Attempt::of(error.map_or(Ok(found), Err), [code]))
            })
            .await?;
        Ok(result?)
    }
}

/// The positions of groups that this broker coordinates. Brokers before Kafka 3.0 need a request for each group.
///
/// # Errors
/// A response did not arrive within `timeout`.
pub async fn fetch_group_offsets(
    connection: &Connection,
    ids: &[&str],
    is_share: bool,
    timeout: Duration,
) -> Result<Vec<GroupOffsets>, ClusterError> {
    if is_share {
        let mut request = DescribeShareGroupOffsetsRequest::default();
        request.groups.extend(ids.iter().map(|&id| DescribeShareGroupOffsetsRequestGroup {
            group_id: id.into(),
            topics: None,
            include_status: true,
        }));
        let version = connection.version::<DescribeShareGroupOffsetsRequest<'_>>()?;
        let answer = connection.call_at(&request, version, timeout).await?;
        let response = answer.read::<DescribeShareGroupOffsetsRequest<'_>>()?;
        return Ok(response.groups.iter().map(GroupOffsets::from_share).collect());
    }
    let version = connection.version_up_to::<OffsetFetchRequest<'_>>(NAMES_MAX)?;
    if version < BATCHED_MIN {
        let mut all = Vec::new();
        for &id in ids {
            let request = OffsetFetchRequest { group_id: id.into(), topics: None, ..Default::default() };
            let answer = connection.call_at(&request, version, timeout).await?;
            all.push(GroupOffsets::from_single(id, &answer.read::<OffsetFetchRequest<'_>>()?));
        }
        return Ok(all);
    }
    let mut request = OffsetFetchRequest::default();
    request.groups.extend(ids.iter().map(|&id| OffsetFetchRequestGroup {
        group_id: id.into(),
        topics: None,
        include_commit_times: true,
        ..Default::default()
    }));
    let answer = connection.call_at(&request, version, timeout).await?;
    let response = answer.read::<OffsetFetchRequest<'_>>()?;
    Ok(response.groups.iter().map(GroupOffsets::from_batched).collect())
}

fn known(time: Timestamp) -> Option<Timestamp> {
    (time.0 >= 0).then_some(time)
}

fn committed(offset: Offset, epoch: LeaderEpoch, metadata: Option<&Str<'_>>) -> GroupPosition {
    let metadata = metadata.map(owned).unwrap_or_default();
    GroupPosition { offset, leader_epoch: Some(epoch), metadata, ..GroupPosition::default() }
}

impl GroupOffsets {
    fn new(id: String, result: Result<(), Refusal>) -> Self {
        Self { id, error: result.err(), positions: Vec::new(), tracking: None }
    }

    fn add(&mut self, topic: &Str<'_>, partition: i32, result: Result<(), Refusal>, position: GroupPosition) {
        // The exact position comes from the share coordinator, so it holds even if the partition is offline.
        let is_valid = result.is_ok() || matches!(position.share, Some(ShareCompletion::Exact { .. }));
        if let Err(error) = result {
            self.error.get_or_insert(error);
        }
        if is_valid && position.offset >= Offset::ZERO {
            self.positions.push((TopicPartition::new(owned(topic), partition), position));
        }
    }

    fn from_single(id: &str, response: &OffsetFetchResponse<'_>) -> Self {
        let mut offsets = Self::new(id.to_owned(), Refusal::check(response.error_code, None));
        for topic in &response.topics {
            for p in &topic.partitions {
                let position = committed(p.committed_offset, p.committed_leader_epoch, p.metadata.as_ref());
                offsets.add(&topic.name, p.partition_index, Refusal::check(p.error_code, None), position);
            }
        }
        offsets
    }

    fn from_batched(group: &OffsetFetchResponseGroup<'_>) -> Self {
        let mut offsets = Self::new(owned(&group.group_id), Refusal::check(group.error_code, None));
        let last_standalone = known(group.last_standalone_commit);
        offsets.tracking = known(group.commits_tracked_since).map(|since| CommitTracking { since, last_standalone });
        for topic in &group.topics {
            for p in &topic.partitions {
                let mut position = committed(p.committed_offset, p.committed_leader_epoch, p.metadata.as_ref());
                position.committed_at = known(p.commit_timestamp);
                offsets.add(&topic.name, p.partition_index, Refusal::check(p.error_code, None), position);
            }
        }
        offsets
    }

    fn from_share(group: &DescribeShareGroupOffsetsResponseGroup<'_>) -> Self {
        let mut offsets =
            Self::new(owned(&group.group_id), Refusal::check(group.error_code, group.error_message.as_ref()));
        for topic in &group.topics {
            for p in &topic.partitions {
                let (offset, share) = if p.status.start_offset >= Offset::ZERO {
                    let exact = ShareCompletion::Exact {
                        completed: p.status.completed_after_start.max(0),
                        dropped: p.status.dropped_records,
                        last_dropped: known(p.status.last_dropped),
                    };
                    (p.status.start_offset, Some(exact))
                } else {
                    (p.start_offset, (p.lag >= 0).then_some(ShareCompletion::Lag(p.lag)))
                };
                let committed_at = known(p.status.last_acknowledged);
                let position = GroupPosition { offset, committed_at, share, ..GroupPosition::default() };
                let result = Refusal::check(p.error_code, p.error_message.as_ref());
                offsets.add(&topic.topic_name, p.partition_index, result, position);
            }
        }
        offsets
    }
}
