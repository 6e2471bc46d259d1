//! OffsetFetch in all its versions, and DescribeShareGroupOffsets, behind one interface.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    messages::{
        describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup},
    },
    status::MirrorFault,
    types::{BrokerId, Offset, Str},
};
use server_common::RawResponse;

use crate::{
    manager::MirrorContext,
    source_client::{SourceClient, SourceRequest, Target, decode},
};

/// From this version of OffsetFetch on, the source reports offsets with a pending transaction.
const STABLE_SINCE: i16 = 7;
/// From this version on, a request has several groups.
const BATCHED_SINCE: i16 = 8;
/// The next version identifies topics by the source's IDs.
const VERSION_MAX: i16 = 9;

const GROUPS_PER_REQUEST: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Query {
    /// Committed offsets, with an error for those that a transaction is about to replace.
    Stable,
    /// The same without that error.
    Committed,
    StartOffsets,
    /// The offsets of groups that may no longer exist, from a broker that may not be their coordinator.
    Unlisted {
        is_share: bool,
    },
    /// Only whether the source denies the request.
    Probe,
}

impl Query {
    pub(super) fn of_listed(is_share: bool) -> Self {
        if is_share { Self::StartOffsets } else { Self::Stable }
    }

    pub(super) fn is_share(self) -> bool {
        matches!(self, Self::StartOffsets | Self::Unlisted { is_share: true })
    }

    pub(super) fn api(self) -> &'static str {
        if self.is_share() { "DescribeShareGroupOffsets" } else { "OffsetFetch" }
    }
}

/// A partition with its error, offset and metadata.
type FetchedOffset<'a> = (i32, ErrorCode, Offset, Option<Str<'a>>);

pub(super) struct FetchedGroup<'a> {
    pub(super) id: Arc<str>,
    pub(super) error: ErrorCode,
    pub(super) topics: Vec<(Str<'a>, Vec<FetchedOffset<'a>>)>,
}

/// One request.
pub(super) struct Fetch {
    pub(super) broker: BrokerId,
    pub(super) query: Query,
    pub(super) groups: Vec<Arc<str>>,
    version: i16,
}

/// Converts the topics of an OffsetFetch response. Its versions have different types with the same fields.
macro_rules! committed_offsets {
    ($topics:expr) => {
        Vec::from_iter($topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let offsets =
                partitions.map(|it| (it.partition_index, it.error_code, it.committed_offset, it.metadata.clone()));
            (topic.name.clone(), offsets.collect())
        }))
    };
}

impl Fetch {
    /// Takes as many `groups` as fit into a request to a broker that supports OffsetFetch up to `version`.
    pub(super) fn take_from(groups: &mut Vec<Arc<str>>, broker: BrokerId, query: Query, version: i16) -> Self {
        let count = if query.is_share() || version >= BATCHED_SINCE { GROUPS_PER_REQUEST } else { 1 };
        Self {
            broker,
            query,
            groups: groups.split_off(groups.len().saturating_sub(count)),
            version: version.min(VERSION_MAX),
        }
    }

    pub(super) fn send(&self, cx: &MirrorContext<'_>, client: &mut SourceClient) -> SourceRequest {
        let (to, mut ids) = (Target::Broker(self.broker), self.groups.iter().map(|id| Str::from(id.to_string())));
        if self.query.is_share() {
            let group =
                |group_id| DescribeShareGroupOffsetsRequestGroup { group_id, topics: None, include_status: true };
            return cx.send(
                client,
                to,
                DescribeShareGroupOffsetsRequest { groups: ids.map(group).collect() },
                i16::MAX,
            );
        }
        let require_stable = self.version >= STABLE_SINCE && self.query != Query::Committed;
        let mut request = OffsetFetchRequest { require_stable, ..OffsetFetchRequest::default() };
        if self.version < BATCHED_SINCE {
            (request.group_id, request.topics) = (ids.next().unwrap_or_default(), None);
        } else {
            let group = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
            request.groups = ids.map(group).collect();
        }
        cx.send(client, to, request, self.version)
    }

    /// Calls `each` for every requested group.
    pub(super) fn read(
        &self,
        response: &RawResponse,
        mut each: impl FnMut(FetchedGroup<'_>),
    ) -> Result<(), MirrorFault> {
        let mut take = |id: &Arc<str>, found: Option<(ErrorCode, _)>| {
            let (error, topics) = found.unwrap_or((ErrorCode::UNKNOWN_SERVER_ERROR, Vec::new()));
            each(FetchedGroup { id: Arc::clone(id), error, topics });
        };
        if self.query.is_share() {
            let described = decode::<DescribeShareGroupOffsetsRequest<'_>>(response)?.groups;
            for id in &self.groups {
                let group = described.iter().find(|group| group.group_id == **id);
                let topics = group.iter().flat_map(|group| &group.topics).map(|topic| {
                    // Milena also has the start of a partition in which nothing was acknowledged yet.
                    let offsets = topic.partitions.iter().map(|it| {
                        (it.partition_index, it.error_code, it.start_offset.max(it.status.start_offset), None)
                    });
                    (topic.topic_name.clone(), offsets.collect())
                });
                take(id, group.map(|group| (group.error_code, topics.collect())));
            }
            return Ok(());
        }
        let fetched = decode::<OffsetFetchRequest<'_>>(response)?;
        for id in &self.groups {
            let group = fetched.groups.iter().find(|group| group.group_id == **id);
            let single =
                (self.version < BATCHED_SINCE).then(|| (fetched.error_code, committed_offsets!(fetched.topics)));
            take(id, single.or_else(|| group.map(|group| (group.error_code, committed_offsets!(group.topics)))));
        }
        Ok(())
    }
}
