//! Looks up the same position in many partitions, as Kafka's `GetOffsetShell` does.

use client::{
    Cluster,
    admin::{AdminError, OffsetSpec, list_offsets},
    consumer::Isolation,
};
use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};

/// An offset for each of some partitions.
pub type PartitionOffsets = SortedMap<TopicPartition, Offset>;

/// The offsets at a position. Leaves out the partitions that have none there, or whose leader refuses.
///
/// # Errors
/// One of the partitions does not exist, or has no leader who answers.
pub async fn at(
    cluster: &Cluster,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<PartitionOffsets, AdminError> {
    let places = partitions.into_iter().map(|partition| (partition.clone(), spec)).collect();
    let listed = list_offsets(cluster, &places, isolation).await?;
    let known = listed.into_iter().filter_map(|(partition, at)| Some((partition, at.ok()?.offset)));
    Ok(known.filter(|(_, offset)| *offset >= Offset(0)).collect())
}
