//! Finds offline partitions whose available replicas all lack committed records. The controller elects none of them.

use client::{Admin, cluster::Partition};
use metadata::controller::unclean_recovery::LogEnd;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, OffsetRange, TopicPartition},
};
use tokio::time::timeout;

use super::{join_all, response_timeout};

pub struct LostEnd {
    pub offsets: OffsetRange,
    /// The brokers that have lost committed records, as opposed to never having fetched them.
    pub(crate) brokers: Vec<BrokerId>,
}

/// Omits a partition unless all of its available replicas respond.
pub async fn find(
    admin: &Admin,
    topics: &[&str],
    is_available: impl Fn(BrokerId) -> bool,
) -> SortedMap<TopicPartition, LostEnd> {
    let topics = admin.topics(Some(topics)).await.unwrap_or_default();
    let available = |partition: &Partition| -> Vec<BrokerId> {
        partition.replicas.iter().copied().filter(|id| is_available(*id) && !partition.offline.contains(id)).collect()
    };
    let (mut offline, mut logs) = (Vec::new(), SortedMap::<BrokerId, SortedSet<TopicPartition>>::new());
    for topic in &topics {
        for partition in topic.partitions.iter().filter(|partition| partition.leader.is_none()) {
            let name = TopicPartition::new(&*topic.name, partition.index);
            for id in available(partition) {
                logs.entry(id).or_default().insert(name.clone());
            }
            offline.push((name, partition));
        }
    }
    let requests = logs.into_iter().map(async |(id, names)| {
        Some((id, timeout(response_timeout(admin), admin.log_end_details(id, &names)).await.ok()?.ok()?))
    });
    let responses = join_all(requests).await.into_iter().flatten().collect::<SortedMap<_, _>>();
    let lost = offline.into_iter().filter_map(|(name, partition)| {
        let end_on = |id| Some((id, LogEnd::from(responses.get(&id)?.get(&name)?)));
        let ends = available(partition).into_iter().map(end_on).collect::<Option<Vec<_>>>()?;
        let length = LogEnd::length_among(&ends, partition.leader_epoch);
        let rank = |end: &&LogEnd| (end.unavoidable_loss_from(&ends), end.agrees_with_commits(&ends), length(end));
        let best = ends.iter().map(|(_, end)| end).max_by_key(rank)?;
        let brokers = ends.iter().filter(|(_, end)| end.lost_commit.is_some()).map(|(id, _)| *id).collect();
        Some((name, LostEnd { offsets: best.lost_offsets(&ends)?, brokers }))
    });
    lost.collect()
}
