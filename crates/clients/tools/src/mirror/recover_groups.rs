//! Finds the groups whose committed offsets would skip records after a truncation.

use client::{
    Admin,
    cluster::{ClusterError, Node},
};
use protocol::{
    ErrorCode,
    messages::fetch::{FetchPartition, FetchRequest, FetchTopic},
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};
use tools_common::{Error, Operation, RequiredAcl, Resource, ResultExt as _};

use super::{MirrorGuard, recover::Cut};
use crate::group;

/// A group whose committed offsets are beyond records that it has to read.
#[derive(Clone, Debug)]
pub struct LoweredGroup {
    pub id: String,
    pub(super) is_share: bool,
    pub offsets: SortedMap<TopicPartition, Offset>,
}

/// The first offset whose fate the cut changes. It reopens the transactions that were aborted after it, and the source
/// may have committed them.
async fn first_undecided(admin: &Admin, Cut { partition, from, .. }: &Cut) -> Result<Offset, Error> {
    let (cluster, name) = (admin.cluster(), &*partition.topic);
    let wanted = FetchPartition {
        partition: partition.partition,
        fetch_offset: *from,
        partition_max_bytes: 1,
        ..Default::default()
    };
    let topics =
        vec![FetchTopic { topic: name.into(), topic_id: cluster.topic_id(name).await?, partitions: vec![wanted] }];
    let request = FetchRequest { isolation_level: 1, max_bytes: 1, topics, ..Default::default() };
    let answer = cluster.call(Node::Broker(cluster.leader(partition).await?), &request).await?;
    let response = answer.read::<FetchRequest<'_>>().map_err(ClusterError::from)?;
    let data = response.responses.first().and_then(|topic| topic.partitions.first());
    match data.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |data| data.error_code) {
        // The cut is below the log start, so no transaction is left.
        ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE => {
            let aborted = data.iter().flat_map(|data| data.aborted_transactions.iter().flatten());
            Ok(aborted.map(|transaction| transaction.first_offset).fold(*from, Offset::min))
        }
        code => Err(Error::request(format!("cannot read {partition}"), code)),
    }
}

pub(super) async fn groups_to_lower(admin: &Admin, cuts: &[Cut]) -> Result<Vec<LoweredGroup>, Error> {
    if cuts.is_empty() {
        return Ok(Vec::new());
    }
    let mut limits = SortedMap::new();
    for cut in cuts {
        let limit =
            first_undecided(admin, cut).await.requires([RequiredAcl::topic(Operation::Read, &cut.partition.topic)])?;
        limits.insert(&cut.partition, limit);
    }
    let groups = group::list(admin).await?;
    if groups.may_be_incomplete() {
        return Err(MirrorGuard::HiddenGroups.into());
    }
    let mut lowered = Vec::new();
    for group in groups.items {
        let is_share = group.protocol_type == "share";
        let positions = admin.group_offsets(&group.id, is_share).await.about(Resource::group(&*group.id))?.positions;
        let beyond = positions.into_iter().filter_map(|(partition, position)| {
            let limit = *limits.get(&partition).filter(|limit| position.offset > **limit)?;
            Some((partition, limit))
        });
        let offsets = beyond.collect::<SortedMap<_, _>>();
        if offsets.is_empty() {
            continue;
        }
        if !matches!(&*group.state, "Empty" | "Dead") {
            return Err(MirrorGuard::ActiveGroup(group.id).into());
        }
        lowered.push(LoweredGroup { id: group.id, is_share, offsets });
    }
    Ok(lowered)
}
