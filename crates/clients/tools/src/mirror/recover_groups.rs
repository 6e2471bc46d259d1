//! Finds the groups whose committed offsets would skip records after a truncation.

use client::{
    Admin,
    admin::AdminError,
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
///
/// Corrupt records cannot be read, nor can the transactions that may have ended in them. The result is then an earlier
/// offset, so that groups repeat records instead of skipping any.
async fn first_undecided(admin: &Admin, cut: &Cut) -> Result<Offset, Error> {
    let (mut offset, mut step) = (cut.from, 1);
    loop {
        let starts = aborted_starts(admin, &cut.partition, offset).await?;
        match (starts, cut.start_with_holes) {
            // While a repair is in progress, a hole has no error either.
            (Ok(None) | Err(ErrorCode::KAFKA_STORAGE_ERROR), Some(start)) if offset > start => {
                (offset, step) = (offset.plus(-step).max(start), step.saturating_mul(2));
            }
            (Err(ErrorCode::KAFKA_STORAGE_ERROR), Some(_)) => return Ok(offset),
            (Ok(starts), _) => return Ok(starts.into_iter().flatten().fold(offset, Offset::min)),
            // The cut is below the log start, so no transaction is left.
            (Err(ErrorCode::OFFSET_OUT_OF_RANGE), _) => return Ok(offset),
            (Err(code), _) => return Err(Error::request(format!("cannot read {}", cut.partition), code)),
        }
    }
}

/// Where the aborted transactions begin that overlap with the batch at `offset`; `None` if no batch can be read there.
async fn aborted_starts(
    admin: &Admin,
    partition: &TopicPartition,
    offset: Offset,
) -> Result<Result<Option<Vec<Offset>>, ErrorCode>, Error> {
    let (cluster, name) = (admin.cluster(), &*partition.topic);
    let wanted = FetchPartition {
        partition: partition.partition,
        fetch_offset: offset,
        partition_max_bytes: 1,
        ..Default::default()
    };
    let topics =
        vec![FetchTopic { topic: name.into(), topic_id: cluster.topic_id(name).await?, partitions: vec![wanted] }];
    let request = FetchRequest { isolation_level: 1, max_bytes: 1, topics, ..Default::default() };
    let answer = cluster.call(Node::Broker(cluster.leader(partition).await?), &request).await?;
    let response = answer.read::<FetchRequest<'_>>().map_err(ClusterError::from)?;
    let data = response.responses.first().and_then(|topic| topic.partitions.first());
    Ok(match data {
        Some(data) if data.error_code.is_none() => {
            let starts = data.aborted_transactions.iter().flatten().map(|transaction| transaction.first_offset);
            Ok(data.records.as_ref().filter(|records| !records.is_empty()).map(|_| starts.collect()))
        }
        data => Err(data.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |data| data.error_code)),
    })
}

/// A commit that is still in progress would otherwise take effect after the truncation, and skip records.
async fn stable_offsets(admin: &Admin, group: &str, cuts: &[Cut]) -> Result<Vec<(TopicPartition, Offset)>, Error> {
    let partitions: Vec<_> = cuts.iter().map(|cut| cut.partition.clone()).collect();
    match admin.stable_offsets(group, &partitions).await {
        Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::UNSTABLE_OFFSET_COMMIT => {
            Err(MirrorGuard::UnstableOffsets(group.to_owned()).into())
        }
        offsets => Ok(offsets.about(Resource::group(group))?.into_iter().map(|(at, it)| (at, it.offset)).collect()),
    }
}

async fn share_offsets(admin: &Admin, group: &str) -> Result<Vec<(TopicPartition, Offset)>, Error> {
    let positions = admin.group_offsets(group, true).await.about(Resource::group(group))?.positions;
    Ok(positions.into_iter().map(|(partition, position)| (partition, position.offset)).collect())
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
    let groups = group::list_stable(admin).await?;
    if groups.may_be_incomplete() {
        return Err(MirrorGuard::HiddenGroups.into());
    }
    let mut lowered = Vec::new();
    for group in groups.items {
        let is_share = group.protocol_type == "share";
        let positions = match is_share {
            true => share_offsets(admin, &group.id).await?,
            false => stable_offsets(admin, &group.id, cuts).await?,
        };
        let beyond = positions.into_iter().filter_map(|(partition, offset)| {
            let limit = *limits.get(&partition).filter(|limit| offset > **limit)?;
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
