//! Reads whole records from a place on.

use std::{ops::ControlFlow, time::Duration};

use client::{
    Cluster,
    admin::{AdminError, ListedOffset, OffsetSpec, Refusal, list_offsets},
    consumer::{ConsumeError, ConsumedRecord, Consumer, ConsumerOptions, Isolation},
    instant,
};
use protocol::types::{Offset, TopicPartition};
use tokio::time::Instant;
use tools::offsets;

use super::{Problem, lines::BYTES_MAX};

/// How long a partition that has records may return none.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Where reading begins.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Start {
    Offset(Offset),
    At(OffsetSpec),
}

impl Start {
    /// Reads an offset, `beginning`, `end` or a time.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        // People copy offsets from pages.
        Ok(match (text, text.replace(',', "").parse()) {
            ("" | "beginning", _) => Self::At(OffsetSpec::Earliest),
            ("end", _) => Self::At(OffsetSpec::Latest),
            (_, Ok(offset @ 0..)) => Self::Offset(Offset(offset)),
            _ => Self::At(OffsetSpec::Timestamp(instant::parse(text).map_err(|_| {
                "Specify an offset, beginning, end, or a time such as -1h or 2026-11-25T08:00:00Z.".to_owned()
            })?)),
        })
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Reading<'a> {
    pub(crate) topic: &'a str,
    /// `None` for all.
    pub(crate) partition: Option<i32>,
    pub(crate) start: Start,
    pub(crate) limit: usize,
    /// How long to wait for the first record.
    pub(crate) wait: Duration,
    pub(crate) isolation: Isolation,
}

/// Fails if any leader rejects the request, because skipping that partition would look like an empty one.
async fn offsets_at(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<offsets::PartitionOffsets, Problem> {
    let places = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let listed = list_offsets(cluster, &places, isolation).await.map_err(AdminError::from)?;
    let offset = |(partition, result): (TopicPartition, Result<ListedOffset, _>)| match result {
        Ok(listed) => Ok((partition, listed.offset)),
        Err(code) => {
            Err(AdminError::from(Refusal { code, message: format!("cannot list the offsets of {partition}") }).into())
        }
    };
    listed.into_iter().map(offset).collect()
}

impl Reading<'_> {
    /// Passes the records to `take`, one poll at a time, until that breaks.
    pub(crate) async fn read(
        &self,
        cluster: &Cluster,
        mut take: impl AsyncFnMut(Vec<ConsumedRecord>) -> Result<ControlFlow<()>, Problem>,
    ) -> Result<(), Problem> {
        let (Self { topic, partition, limit, isolation, .. }, began) = (*self, Instant::now());
        let all = cluster.topic(topic, false).await.map_err(Problem::of)?.partitions;
        let wanted = all.iter().filter(|own| partition.is_none_or(|index| index == own.index));
        let wanted = wanted.map(|own| TopicPartition::new(topic, own.index)).collect::<Vec<_>>();
        if let (Some(index), []) = (partition, &wanted[..]) {
            return Err(Problem::no_partition(topic, index));
        }
        let at = async |spec| offsets_at(cluster, &wanted, spec, isolation).await;
        let (ends, mut starts) = (at(OffsetSpec::Latest).await?, offsets::PartitionOffsets::new());
        let found = match self.start {
            Start::At(spec) => at(spec).await?,
            Start::Offset(_) if wanted.len() > 1 => return Err(Problem::invalid("An offset requires a partition.")),
            Start::Offset(offset) => wanted.iter().map(|own| (own.clone(), offset)).collect(),
        };
        for (own, end) in &ends {
            starts.insert(own.clone(), found.get(own).copied().filter(|at| *at != Offset::NONE).unwrap_or(*end));
        }
        let poll_max_bytes = if limit == 1 { 0 } else { BYTES_MAX };
        let options = ConsumerOptions {
            isolation,
            poll_max_bytes,
            max_bytes: 1 << 20,
            reset: None,
            ..ConsumerOptions::default()
        };
        let (mut consumer, mut count) = (Consumer::new(cluster.clone(), options), 0);
        let has_records = starts.iter().any(|(own, start)| *start < ends[own]);
        consumer.assign(starts);
        if !has_records {
            consumer.check_authorized().await?;
        }
        // Only a fetch tells whether an offset behind the end is out of range.
        let (mut moved, mut has_fetched) = (Instant::now(), false);
        loop {
            let before = consumer.positions().clone();
            let is_at_end = before.iter().all(|(own, at)| *at == ends[own] || *at > ends[own] && has_fetched);
            let left = self.wait.saturating_sub(began.elapsed());
            if is_at_end && (count > 0 || left.is_zero()) {
                return Ok(());
            }
            let wait = if is_at_end { left.min(STALL_TIMEOUT) } else { Duration::from_millis(500) };
            let mut records = match consumer.poll(wait).await {
                Err(ConsumeError::Memory { .. }) if count > 0 => return Ok(()),
                polled => polled?,
            };
            records.truncate(limit - count);
            count += records.len();
            if take(records).await?.is_break() || count == limit {
                return Ok(());
            }
            has_fetched = true;
            if is_at_end || *consumer.positions() != before {
                moved = Instant::now();
            } else if moved.elapsed() > STALL_TIMEOUT {
                return Err(Problem::unavailable("a partition leader returned no records"));
            }
        }
    }
}
