//! Each partition's average produce rate over the last hour.
//!
//! It is derived from offsets and the average record size, which any Kafka cluster reports. Unlike broker metrics,
//! these survive leader changes and restarts.

use client::{
    Admin,
    admin::{AdminError, ListedOffset, OffsetSpec},
    cluster::ClusterError,
    instant,
};
use metadata::balance::Cluster;
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{Offset, Timestamp, TopicPartition},
};
use tools_common::Progress;

use super::{Event, Warning, snapshot::Snapshot};

const HOUR_MS: i64 = 3_600_000;
/// Avoids extrapolating from a new log whose records all arrived within a second.
const WINDOW_MIN_MS: i64 = 60_000;

/// Timestamp lookups are batched. Batches grow beyond the minimum to keep the number of requests bounded.
const BATCH_MIN: usize = 100;
const REQUESTS: usize = 50;

/// Bytes per second; `None` if a leader failed during the lookup.
#[derive(Default)]
pub(super) struct WriteRates(Option<SortedMap<TopicPartition, u64>>);

impl WriteRates {
    pub(super) async fn fetch(
        admin: &Admin,
        snapshot: &Snapshot,
        progress: &dyn Progress<Event>,
    ) -> Result<Self, AdminError> {
        match Self::estimate(admin, snapshot).await {
            Err(AdminError::Cluster(error)) if error.is_retriable() => {
                progress.report(Warning::WriteRatesUnknown(error).into());
                Ok(Self(None))
            }
            rates => Ok(Self(Some(rates?))),
        }
    }

    pub(super) fn is_known(&self) -> bool {
        self.0.is_some()
    }

    async fn estimate(
        admin: &Admin,
        Snapshot { cluster, up, .. }: &Snapshot,
    ) -> Result<SortedMap<TopicPartition, u64>, AdminError> {
        let now = instant::now();
        let led =
            cluster.partitions.iter().filter(|(_, one)| one.leader.is_some_and(|id| up.contains(&id)) && one.bytes > 0);
        let led = led.map(|(name, _)| name).collect::<Vec<_>>();
        let since = OffsetSpec::Timestamp(Timestamp(now.0 - HOUR_MS));
        let mut recent = SortedMap::new();
        // A lookup may read from disk. Small batches let the broker serve other requests in between.
        for some in led.chunks(BATCH_MIN.max(led.len() / REQUESTS)) {
            recent.extend(list_offsets(admin, some.iter().copied(), since).await?);
        }
        recent.retain(|_, first| first.offset != Offset::NONE);
        let ends = list_offsets(admin, recent.keys(), OffsetSpec::Latest).await?;
        let mut starts = list_offsets(admin, recent.keys(), OffsetSpec::EarliestLocal).await?;
        // Older brokers lack EarliestLocal. They have no tiered storage, so Earliest is equivalent.
        let others = recent.keys().filter(|name| !starts.contains_key(*name));
        let others = list_offsets(admin, others, OffsetSpec::Earliest).await?;
        starts.extend(others);

        let written = recent.iter().filter_map(|(name, first)| {
            let (start, end) = (starts.get(name)?.offset, ends.get(name)?.offset);
            // With tiered storage, recent records may be remote only. `bytes` covers the local log, from `start`.
            let (all, new) = (end.0 - start.0, end.0 - first.offset.0);
            // The log's age or its retention may be less than an hour.
            let is_young = first.offset <= start;
            let ms = if is_young { (now.0 - first.timestamp.0).clamp(WINDOW_MIN_MS, HOUR_MS) } else { HOUR_MS };
            let bytes = cluster.partitions[name].bytes as f64 * new as f64 / all.max(1) as f64;
            Some((name.clone(), (bytes * 1000.0 / ms as f64) as u64))
        });
        Ok(written.collect())
    }

    pub(super) fn add_to(&self, cluster: &mut Cluster) {
        for (name, written) in self.0.iter().flatten() {
            if let Some(partition) = cluster.partitions.get_mut(name) {
                partition.written = *written;
            }
        }
    }
}

async fn list_offsets(
    admin: &Admin,
    names: impl Iterator<Item = &TopicPartition>,
    spec: OffsetSpec,
) -> Result<SortedMap<TopicPartition, ListedOffset>, AdminError> {
    let mut specs = names.map(|name| (name.clone(), spec)).collect::<SortedMap<_, _>>();
    loop {
        match admin.list_offsets(&specs).await {
            // The topic was just deleted.
            Err(AdminError::Cluster(ClusterError::Topic { topic, code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION })) => {
                specs.retain(|name, _| name.topic != topic);
            }
            found => return Ok(found?.into_iter().filter_map(|(name, found)| Some((name, found.ok()?))).collect()),
        }
    }
}
