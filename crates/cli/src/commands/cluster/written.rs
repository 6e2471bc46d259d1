//! How much producers write to each partition, on average in the last hour.
//!
//! It comes from the offsets of the hour's records and their average size, which every cluster knows. So it does not
//! matter which broker has led a partition meanwhile, or when the brokers started.

use anyhow::Result;
use client::{
    Admin,
    admin::{AdminError, ListedOffset, OffsetSpec},
    cluster::ClusterError,
};
use metadata::balance::{Cluster, Plan};
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{Offset, Timestamp, TopicPartition},
};

use super::survey::Survey;
use crate::{instant, terminal::note, text};

const HOUR_MS: i64 = 3_600_000;
/// The records of a new log may all be from the last second.
const LEAST_MS: i64 = 60_000;

/// How many partitions one search by time is about, unless that would take more than so many requests.
const FEW: usize = 100;
const REQUESTS: usize = 50;

/// Bytes per second, by partition; `None` if a leader has died while it was asked.
#[derive(Default)]
pub(super) struct Written(Option<SortedMap<TopicPartition, u64>>);

impl Written {
    /// Asks the leaders.
    pub(super) async fn take(admin: &Admin, survey: &Survey) -> Result<Self> {
        match Self::ask(admin, survey).await {
            Err(AdminError::Cluster(error)) if error.is_retriable() => {
                note!("Warning: it is not known how much producers write, so the plan goes by sizes alone: {error}");
                Ok(Self(None))
            }
            rates => Ok(Self(Some(rates?))),
        }
    }

    pub(super) fn is_known(&self) -> bool {
        self.0.is_some()
    }

    async fn ask(
        admin: &Admin,
        Survey { cluster, up, .. }: &Survey,
    ) -> Result<SortedMap<TopicPartition, u64>, AdminError> {
        let now = instant::now();
        let led =
            cluster.partitions.iter().filter(|(_, one)| one.leader.is_some_and(|id| up.contains(&id)) && one.bytes > 0);
        let led = led.map(|(name, _)| name).collect::<Vec<_>>();
        let since = OffsetSpec::Timestamp(Timestamp(now.0 - HOUR_MS));
        let mut recent = SortedMap::new();
        // Brokers may read the disk for this, and answer others between two requests.
        for some in led.chunks(FEW.max(led.len() / REQUESTS)) {
            recent.extend(listed(admin, some.iter().copied(), since).await?);
        }
        recent.retain(|_, first| first.offset != Offset::NONE);
        let ends = listed(admin, recent.keys(), OffsetSpec::Latest).await?;
        let mut starts = listed(admin, recent.keys(), OffsetSpec::EarliestLocal).await?;
        // Old brokers do not know that position. They have no tiers, so it is the first record.
        let others = recent.keys().filter(|name| !starts.contains_key(*name));
        let others = listed(admin, others, OffsetSpec::Earliest).await?;
        starts.extend(others);

        let written = recent.iter().filter_map(|(name, first)| {
            let (start, end) = (starts.get(name)?.offset, ends.get(name)?.offset);
            // Of a tiered topic, new records may be only in the store. `bytes` is about those from `start` on.
            let (all, new) = (end.0 - start.0, end.0 - first.offset.0);
            // The log may be younger, or keep its records for less than an hour.
            let is_young = first.offset <= start;
            let ms = if is_young { (now.0 - first.timestamp.0).clamp(LEAST_MS, HOUR_MS) } else { HOUR_MS };
            let bytes = cluster.partitions[name].bytes as f64 * new as f64 / all.max(1) as f64;
            Some((name.clone(), (bytes * 1000.0 / ms as f64) as u64))
        });
        Ok(written.collect())
    }

    /// Adds these rates to a cluster, for the planner.
    pub(super) fn add_to(&self, cluster: &mut Cluster) {
        for (name, written) in self.0.iter().flatten() {
            if let Some(partition) = cluster.partitions.get_mut(name) {
                partition.written = *written;
            }
        }
    }
}

async fn listed(
    admin: &Admin,
    names: impl Iterator<Item = &TopicPartition>,
    place: OffsetSpec,
) -> Result<SortedMap<TopicPartition, ListedOffset>, AdminError> {
    let mut places = names.map(|name| (name.clone(), place)).collect::<SortedMap<_, _>>();
    loop {
        match admin.list_offsets(&places).await {
            // It was deleted a moment ago.
            Err(AdminError::Cluster(ClusterError::Topic { topic, code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION })) => {
                places.retain(|name, _| name.topic != topic);
            }
            found => return Ok(found?.into_iter().filter_map(|(name, found)| Some((name, found.ok()?))).collect()),
        }
    }
}

/// Warns of copies that could not keep up with producers.
pub(super) fn warn_of_busy(plan: &Plan, cluster: &Cluster, limit: u64) {
    let copied = plan.changes.iter().filter(|(_, change)| change.copies().next().is_some());
    let written = copied.map(|(name, _)| (cluster.partitions[name].written, name));
    if let Some((written, name)) = written.max().filter(|(written, _)| *written > limit / 2) {
        let (rate, needed) = (text::size(written as i64), (2 * written).div_ceil(1 << 20));
        note!(
            "Warning: producers have lately written {rate}/s to {name}. If they go on, its copy may never end: use \
             --max {needed}MiB or more."
        );
    }
}
